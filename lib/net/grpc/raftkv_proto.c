#include "lib/net/grpc/raftkv_proto.h"

static const struct protobuf_field put_request_fields[] = {
    PROTOBUF_FIELD(1, BYTES, proto_put_request, key),
    PROTOBUF_FIELD(2, BYTES, proto_put_request, value),
    PROTOBUF_FIELD(3, OPTIONAL, proto_put_request, if_version),
    PROTOBUF_FIELD(4, BOOL, proto_put_request, if_absent),
    PROTOBUF_FIELD(5, STRING, proto_put_request, client),
    PROTOBUF_FIELD(6, UINT, proto_put_request, seq),
    PROTOBUF_FIELD(7, UINT, proto_put_request, ttl_ms),
    PROTOBUF_FIELD(8, UINT, proto_put_request, lease),
    PROTOBUF_FIELD(9, OPTIONAL, proto_put_request, wait_ms)};
static const struct protobuf_field delete_request_fields[] = {
    PROTOBUF_FIELD(1, BYTES, proto_delete_request, key),
    PROTOBUF_FIELD(2, OPTIONAL, proto_delete_request, if_version),
    PROTOBUF_FIELD(3, STRING, proto_delete_request, client),
    PROTOBUF_FIELD(4, UINT, proto_delete_request, seq)};
static const struct protobuf_field put_response_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_written, version),
    PROTOBUF_FIELD(2, UINT, proto_written, timestamp),
    PROTOBUF_FIELD(3, BOOL, proto_written, replayed), PROTOBUF_FIELD(4, UINT, proto_written, lease),
    PROTOBUF_FIELD(5, BOOL, proto_written, results_gone)};
static const struct protobuf_field delete_response_fields[] = {
    PROTOBUF_FIELD(1, BOOL, proto_written, deleted),
    PROTOBUF_FIELD(2, UINT, proto_written, version),
    PROTOBUF_FIELD(3, BOOL, proto_written, replayed),
    PROTOBUF_FIELD(4, BOOL, proto_written, results_gone)};
static const struct protobuf_field get_request_fields[] = {
    PROTOBUF_FIELD(1, BYTES, proto_get_request, key),
    PROTOBUF_FIELD(2, UINT, proto_get_request, consistency),
    PROTOBUF_FIELD(3, UINT, proto_get_request, min_index),
    PROTOBUF_FIELD(4, OPTIONAL, proto_get_request, at),
    PROTOBUF_FIELD(5, BOOL, proto_get_request, at_now),
    PROTOBUF_FIELD(6, STRING, proto_get_request, at_time)};
static const struct protobuf_field get_response_fields[] = {
    PROTOBUF_FIELD(1, BOOL, proto_item, found),   PROTOBUF_FIELD(2, BYTES, proto_item, value),
    PROTOBUF_FIELD(3, UINT, proto_item, version), PROTOBUF_FIELD(4, UINT, proto_item, timestamp),
    PROTOBUF_FIELD(5, UINT, proto_item, index),   PROTOBUF_FIELD(6, UINT, proto_item, created),
    PROTOBUF_FIELD(7, UINT, proto_item, writes),  PROTOBUF_FIELD(8, UINT, proto_item, lease)};
static const struct protobuf_field scan_request_fields[] = {
    PROTOBUF_FIELD(1, BYTES, proto_scan_request, prefix),
    PROTOBUF_FIELD(2, BYTES, proto_scan_request, start),
    PROTOBUF_FIELD(3, BYTES, proto_scan_request, end),
    PROTOBUF_FIELD(4, UINT, proto_scan_request, limit),
    PROTOBUF_FIELD(5, STRING, proto_scan_request, cursor),
    PROTOBUF_FIELD(6, BOOL, proto_scan_request, reverse),
    PROTOBUF_FIELD(7, BOOL, proto_scan_request, keys_only),
    PROTOBUF_FIELD(8, UINT, proto_scan_request, consistency),
    PROTOBUF_FIELD(9, UINT, proto_scan_request, min_index),
    PROTOBUF_FIELD(10, OPTIONAL, proto_scan_request, at),
    PROTOBUF_FIELD(11, BOOL, proto_scan_request, at_now),
    PROTOBUF_FIELD(12, BOOL, proto_scan_request, count),
    PROTOBUF_FIELD(13, STRING, proto_scan_request, index),
    PROTOBUF_FIELD(14, STRING, proto_scan_request, eq),
    PROTOBUF_FIELD(15, STRING, proto_scan_request, gt),
    PROTOBUF_FIELD(16, STRING, proto_scan_request, gte),
    PROTOBUF_FIELD(17, STRING, proto_scan_request, lt),
    PROTOBUF_FIELD(18, STRING, proto_scan_request, lte),
    PROTOBUF_FIELD(19, STRING, proto_scan_request, at_time),
    PROTOBUF_FIELD(20, STRING, proto_scan_request, delimiter),
    PROTOBUF_FIELD(21, BOOL, proto_scan_request, no_snapshot)};
static const struct protobuf_field page_end_fields[] = {
    PROTOBUF_FIELD(2, STRING, proto_page_end, next), PROTOBUF_FIELD(3, UINT, proto_page_end, index),
    PROTOBUF_FIELD(4, UINT, proto_page_end, count)};
static const struct protobuf_field member_fields[] = {
    PROTOBUF_FIELD(1, STRING, proto_member, name),
    PROTOBUF_FIELD(2, STRING, proto_member, id),
    PROTOBUF_FIELD(3, STRING, proto_member, url),
    PROTOBUF_FIELD(4, STRING, proto_member, role),
    PROTOBUF_FIELD(5, STRING, proto_member, state),
    PROTOBUF_FIELD(6, BOOL, proto_member, reachable),
    PROTOBUF_FIELD(7, UINT, proto_member, match),
    PROTOBUF_FIELD(8, STRING, proto_member, zone)};
static const struct protobuf_field mirror_fields[] = {
    PROTOBUF_FIELD(1, STRING, proto_mirror, role),
    PROTOBUF_FIELD(2, STRING, proto_mirror, cluster),
    PROTOBUF_FIELD(3, STRING, proto_mirror, partner),
    PROTOBUF_FIELD(5, UINT, proto_mirror, epoch),
    PROTOBUF_FIELD(6, UINT, proto_mirror, version),
    PROTOBUF_FIELD(7, UINT, proto_mirror, copied),
    PROTOBUF_FIELD(8, UINT, proto_mirror, parted),
    PROTOBUF_FIELD(9, STRING, proto_mirror, partner_role),
    PROTOBUF_FIELD(10, UINT, proto_mirror, partner_version),
    PROTOBUF_FIELD(11, UINT, proto_mirror, silent_ms),
    PROTOBUF_FIELD(12, UINT, proto_mirror, lag_ms),
    PROTOBUF_FIELD(13, BOOL, proto_mirror, lag_known),
    PROTOBUF_FIELD(14, BOOL, proto_mirror, broken),
    PROTOBUF_FIELD(15, STRING, proto_mirror, problem)};
static const struct protobuf_field cluster_fields[] = {
    PROTOBUF_FIELD(1, STRING, proto_cluster, id),
    PROTOBUF_FIELD(2, STRING, proto_cluster, leader),
    PROTOBUF_FIELD(3, UINT, proto_cluster, term),
    PROTOBUF_FIELD(4, UINT, proto_cluster, commit),
    PROTOBUF_FIELD(5, UINT, proto_cluster, applied),
    PROTOBUF_FIELD(6, UINT, proto_cluster, fault_tolerance),
    PROTOBUF_FIELD(8, UINT, proto_cluster, format),
    PROTOBUF_FIELD(9, STRING, proto_cluster, preferred_zone)};
static const struct protobuf_field node_info_fields[] = {
    PROTOBUF_FIELD(1, STRING, proto_node_info, name),
    PROTOBUF_FIELD(2, STRING, proto_node_info, id),
    PROTOBUF_FIELD(3, STRING, proto_node_info, version),
    PROTOBUF_FIELD(4, STRING, proto_node_info, state),
    PROTOBUF_FIELD(5, STRING, proto_node_info, leader),
    PROTOBUF_FIELD(6, UINT, proto_node_info, term),
    PROTOBUF_FIELD(7, BOOL, proto_node_info, ready),
    PROTOBUF_FIELD(8, UINT, proto_node_info, uptime_ms),
    PROTOBUF_FIELD(9, UINT, proto_node_info, last),
    PROTOBUF_FIELD(10, UINT, proto_node_info, commit),
    PROTOBUF_FIELD(11, UINT, proto_node_info, applied),
    PROTOBUF_FIELD(12, UINT, proto_node_info, keys),
    PROTOBUF_FIELD(13, UINT, proto_node_info, index)};

/* Item, Result and Event begin alike. */
#define ITEM_FIELDS                                                                                \
    PROTOBUF_FIELD(1, BYTES, proto_item, key), PROTOBUF_FIELD(2, BYTES, proto_item, value),        \
        PROTOBUF_FIELD(3, UINT, proto_item, version),                                              \
        PROTOBUF_FIELD(4, UINT, proto_item, timestamp),                                            \
        PROTOBUF_FIELD(5, UINT, proto_item, created), PROTOBUF_FIELD(6, UINT, proto_item, writes), \
        PROTOBUF_FIELD(7, UINT, proto_item, lease)
static const struct protobuf_field item_fields[] = {ITEM_FIELDS,
                                                    PROTOBUF_FIELD(8, BOOL, proto_item, folder)};
static const struct protobuf_field guards_fields[] = {
    PROTOBUF_FIELD(14, OPTIONAL, proto_guards, since),
    PROTOBUF_FIELD(PROTO_FENCES, REPEATED, proto_guards, fences)};
static const struct protobuf_field fence_fields[] = {PROTOBUF_FIELD(1, BYTES, proto_fence, key),
                                                     PROTOBUF_FIELD(2, UINT, proto_fence, version)};
static const struct protobuf_field condition_fields[] = {
    PROTOBUF_FIELD(1, BYTES, proto_condition, key),
    PROTOBUF_FIELD(2, OPTIONAL, proto_condition, version),
    PROTOBUF_FIELD(3, OPTIONAL, proto_condition, absent),
    PROTOBUF_FIELD(4, OPTIONAL, proto_condition, present),
    PROTOBUF_FIELD(5, BYTES, proto_condition, value)};
static const struct protobuf_field operation_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_operation, op),
    PROTOBUF_FIELD(2, BYTES, proto_operation, key),
    PROTOBUF_FIELD(3, BYTES, proto_operation, value),
    PROTOBUF_FIELD(4, UINT, proto_operation, by),
    PROTOBUF_FIELD(5, UINT, proto_operation, ttl_ms),
    PROTOBUF_FIELD(6, UINT, proto_operation, lease),
    PROTOBUF_FIELD(7, OPTIONAL, proto_operation, keep_lease)};
static const struct protobuf_field txn_request_fields[] = {
    PROTOBUF_FIELD(PROTO_TXN_IF, REPEATED, proto_txn_request, if_all),
    PROTOBUF_FIELD(PROTO_TXN_THEN, REPEATED, proto_txn_request, then_ops),
    PROTOBUF_FIELD(PROTO_TXN_ELSE, REPEATED, proto_txn_request, else_ops),
    PROTOBUF_FIELD(4, BOOL, proto_txn_request, else_nothing),
    PROTOBUF_FIELD(5, UINT, proto_txn_request, consistency),
    PROTOBUF_FIELD(6, UINT, proto_txn_request, min_index),
    PROTOBUF_FIELD(12, STRING, proto_txn_request, client),
    PROTOBUF_FIELD(13, UINT, proto_txn_request, seq)};
static const struct protobuf_field result_fields[] = {
    ITEM_FIELDS, PROTOBUF_FIELD(8, UINT, proto_item, op),
    PROTOBUF_FIELD(9, BOOL, proto_item, found), PROTOBUF_FIELD(10, BOOL, proto_item, deleted)};
static const struct protobuf_field txn_response_fields[] = {
    PROTOBUF_FIELD(1, BOOL, proto_written, succeeded),
    PROTOBUF_FIELD(2, UINT, proto_written, version),
    PROTOBUF_FIELD(3, BOOL, proto_written, replayed),
    PROTOBUF_FIELD(4, BOOL, proto_written, results_gone)};
static const struct protobuf_field add_request_fields[] = {
    PROTOBUF_FIELD(1, BYTES, proto_put_request, key),
    PROTOBUF_FIELD(2, UINT, proto_put_request, by),
    PROTOBUF_FIELD(3, OPTIONAL, proto_put_request, if_version),
    PROTOBUF_FIELD(4, BOOL, proto_put_request, if_absent),
    PROTOBUF_FIELD(7, UINT, proto_put_request, ttl_ms),
    PROTOBUF_FIELD(8, UINT, proto_put_request, lease),
    PROTOBUF_FIELD(9, OPTIONAL, proto_put_request, keep_lease),
    PROTOBUF_FIELD(12, STRING, proto_put_request, client),
    PROTOBUF_FIELD(13, UINT, proto_put_request, seq)};
static const struct protobuf_field add_response_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_written, version),
    PROTOBUF_FIELD(2, UINT, proto_written, timestamp),
    PROTOBUF_FIELD(3, BOOL, proto_written, replayed),
    PROTOBUF_FIELD(4, UINT, proto_written, lease),
    PROTOBUF_FIELD(5, BOOL, proto_written, results_gone),
    PROTOBUF_FIELD(6, UINT, proto_written, number),
    PROTOBUF_FIELD(7, UINT, proto_written, created),
    PROTOBUF_FIELD(8, UINT, proto_written, writes)};
static const struct protobuf_field range_request_fields[] = {
    PROTOBUF_FIELD(1, BYTES, proto_range_request, prefix),
    PROTOBUF_FIELD(2, BYTES, proto_range_request, start),
    PROTOBUF_FIELD(3, BYTES, proto_range_request, end),
    PROTOBUF_FIELD(12, STRING, proto_range_request, client),
    PROTOBUF_FIELD(13, UINT, proto_range_request, seq)};
static const struct protobuf_field range_response_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_written, number), PROTOBUF_FIELD(2, UINT, proto_written, version),
    PROTOBUF_FIELD(3, BOOL, proto_written, replayed),
    PROTOBUF_FIELD(4, BOOL, proto_written, results_gone),
    PROTOBUF_FIELD(5, BOOL, proto_written, more)};
static const struct protobuf_field watch_request_fields[] = {
    PROTOBUF_FIELD(1, BYTES, proto_watch_request, key),
    PROTOBUF_FIELD(2, BYTES, proto_watch_request, prefix),
    PROTOBUF_FIELD(3, BYTES, proto_watch_request, start),
    PROTOBUF_FIELD(4, BYTES, proto_watch_request, end),
    PROTOBUF_FIELD(5, OPTIONAL, proto_watch_request, from_version),
    PROTOBUF_FIELD(6, BOOL, proto_watch_request, keys_only),
    PROTOBUF_FIELD(7, BOOL, proto_watch_request, before),
    PROTOBUF_FIELD(8, OPTIONAL, proto_watch_request, wait_ms)};
static const struct protobuf_field event_fields[] = {ITEM_FIELDS,
                                                     PROTOBUF_FIELD(8, UINT, proto_item, op),
                                                     PROTOBUF_FIELD(9, BOOL, proto_item, expired)};
static const struct protobuf_field watch_end_fields[] = {
    PROTOBUF_FIELD(PROTO_WATCH_NEXT, UINT, proto_watch_end, next),
    PROTOBUF_FIELD(PROTO_WATCH_INDEX, UINT, proto_watch_end, index),
    PROTOBUF_FIELD(PROTO_WATCH_INITIAL, BOOL, proto_watch_end, initial),
    PROTOBUF_FIELD(PROTO_WATCH_PARTIAL, BOOL, proto_watch_end, partial)};
static const struct protobuf_field grant_request_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_lease_request, ttl_ms),
    PROTOBUF_FIELD(2, BYTES, proto_lease_request, key),
    PROTOBUF_FIELD(12, STRING, proto_lease_request, client),
    PROTOBUF_FIELD(13, UINT, proto_lease_request, seq)};
static const struct protobuf_field lease_request_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_lease_request, lease),
    PROTOBUF_FIELD(12, STRING, proto_lease_request, client),
    PROTOBUF_FIELD(13, UINT, proto_lease_request, seq)};
static const struct protobuf_field lease_response_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_written, lease), PROTOBUF_FIELD(2, UINT, proto_written, number),
    PROTOBUF_FIELD(3, BOOL, proto_written, replayed),
    PROTOBUF_FIELD(4, BOOL, proto_written, results_gone)};
static const struct protobuf_field lease_list_request_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_lease_request, limit),
    PROTOBUF_FIELD(2, STRING, proto_lease_request, cursor),
    PROTOBUF_FIELD(3, UINT, proto_lease_request, consistency),
    PROTOBUF_FIELD(4, UINT, proto_lease_request, min_index)};
static const struct protobuf_field lease_show_request_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_lease_request, limit),
    PROTOBUF_FIELD(2, STRING, proto_lease_request, cursor),
    PROTOBUF_FIELD(3, UINT, proto_lease_request, consistency),
    PROTOBUF_FIELD(4, UINT, proto_lease_request, min_index),
    PROTOBUF_FIELD(5, UINT, proto_lease_request, lease)};
static const struct protobuf_field lease_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_lease, lease), PROTOBUF_FIELD(2, UINT, proto_lease, ttl_ms),
    PROTOBUF_FIELD(3, UINT, proto_lease, remaining_ms)};
static const struct protobuf_field lease_key_fields[] = {
    PROTOBUF_FIELD(1, BYTES, proto_lease_key, key),
    PROTOBUF_FIELD(2, UINT, proto_lease_key, waiters)};
static const struct protobuf_field index_fields[] = {
    PROTOBUF_FIELD(1, STRING, proto_index, name), PROTOBUF_FIELD(2, BYTES, proto_index, prefix),
    PROTOBUF_FIELD(3, STRING, proto_index, path), PROTOBUF_FIELD(4, UINT, proto_index, type),
    PROTOBUF_FIELD(5, UINT, proto_index, id),     PROTOBUF_FIELD(6, UINT, proto_index, state),
    PROTOBUF_FIELD(7, UINT, proto_index, done),   PROTOBUF_FIELD(8, UINT, proto_index, truncated)};
static const struct protobuf_field index_create_request_fields[] = {
    PROTOBUF_FIELD(1, STRING, proto_index, name),    PROTOBUF_FIELD(2, BYTES, proto_index, prefix),
    PROTOBUF_FIELD(3, STRING, proto_index, path),    PROTOBUF_FIELD(4, UINT, proto_index, type),
    PROTOBUF_FIELD(12, STRING, proto_index, client), PROTOBUF_FIELD(13, UINT, proto_index, seq)};
static const struct protobuf_field index_drop_request_fields[] = {
    PROTOBUF_FIELD(1, STRING, proto_index, name), PROTOBUF_FIELD(12, STRING, proto_index, client),
    PROTOBUF_FIELD(13, UINT, proto_index, seq)};
static const struct protobuf_field index_list_request_fields[] = {
    PROTOBUF_FIELD(1, STRING, proto_index, name), PROTOBUF_FIELD(3, UINT, proto_index, consistency),
    PROTOBUF_FIELD(4, UINT, proto_index, min_index)};
static const struct protobuf_field index_response_fields[] = {
    PROTOBUF_FIELD(1, UINT, proto_written, number), PROTOBUF_FIELD(2, UINT, proto_written, version),
    PROTOBUF_FIELD(3, BOOL, proto_written, replayed), PROTOBUF_FIELD(4, BOOL, proto_written, more)};

const struct protobuf_message
    proto_put_request = PROTOBUF_MESSAGE(put_request_fields),
    proto_put_response = PROTOBUF_MESSAGE(put_response_fields),
    proto_get_request = PROTOBUF_MESSAGE(get_request_fields),
    proto_get_response = PROTOBUF_MESSAGE(get_response_fields),
    proto_delete_request = PROTOBUF_MESSAGE(delete_request_fields),
    proto_delete_response = PROTOBUF_MESSAGE(delete_response_fields),
    proto_scan_request = PROTOBUF_MESSAGE(scan_request_fields),
    proto_item = PROTOBUF_MESSAGE(item_fields), proto_page_end = PROTOBUF_MESSAGE(page_end_fields),
    proto_member = PROTOBUF_MESSAGE(member_fields), proto_mirror = PROTOBUF_MESSAGE(mirror_fields),
    proto_cluster = PROTOBUF_MESSAGE(cluster_fields),
    proto_node_info = PROTOBUF_MESSAGE(node_info_fields),
    proto_guards = PROTOBUF_MESSAGE(guards_fields), proto_fence = PROTOBUF_MESSAGE(fence_fields),
    proto_condition = PROTOBUF_MESSAGE(condition_fields),
    proto_operation = PROTOBUF_MESSAGE(operation_fields),
    proto_txn_request = PROTOBUF_MESSAGE(txn_request_fields),
    proto_result = PROTOBUF_MESSAGE(result_fields),
    proto_txn_response = PROTOBUF_MESSAGE(txn_response_fields),
    proto_add_request = PROTOBUF_MESSAGE(add_request_fields),
    proto_add_response = PROTOBUF_MESSAGE(add_response_fields),
    proto_range_request = PROTOBUF_MESSAGE(range_request_fields),
    proto_range_response = PROTOBUF_MESSAGE(range_response_fields),
    proto_watch_request = PROTOBUF_MESSAGE(watch_request_fields),
    proto_event = PROTOBUF_MESSAGE(event_fields),
    proto_watch_end = PROTOBUF_MESSAGE(watch_end_fields),
    proto_grant_request = PROTOBUF_MESSAGE(grant_request_fields),
    proto_lease_request = PROTOBUF_MESSAGE(lease_request_fields),
    proto_lease_response = PROTOBUF_MESSAGE(lease_response_fields),
    proto_lease_list_request = PROTOBUF_MESSAGE(lease_list_request_fields),
    proto_lease_show_request = PROTOBUF_MESSAGE(lease_show_request_fields),
    proto_lease = PROTOBUF_MESSAGE(lease_fields),
    proto_lease_key = PROTOBUF_MESSAGE(lease_key_fields),
    proto_index = PROTOBUF_MESSAGE(index_fields),
    proto_index_create_request = PROTOBUF_MESSAGE(index_create_request_fields),
    proto_index_drop_request = PROTOBUF_MESSAGE(index_drop_request_fields),
    proto_index_list_request = PROTOBUF_MESSAGE(index_list_request_fields),
    proto_index_response = PROTOBUF_MESSAGE(index_response_fields);

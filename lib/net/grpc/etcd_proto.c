#include "lib/net/grpc/etcd_proto.h"

/* MESSAGE(x, rows) defines etcd_x_message. In the rows, `m` is that x. */
#define MESSAGE(m, ...)                                                                            \
    static const struct protobuf_field m##_fields[] = {__VA_ARGS__};                               \
    const struct protobuf_message etcd_##m##_message = PROTOBUF_MESSAGE(m##_fields)
#define ROW(n, k, m, member, ...)     PROTOBUF_FIELD_WITH(n, k, etcd_##m, member, __VA_ARGS__)
#define PLAIN(n, k, m, member)        ROW(n, k, m, member, .name = #member)
#define NAMED(n, k, m, member, text)  ROW(n, k, m, member, .name = (text))
#define NAMES(n, k, m, member, names) ROW(n, k, m, member, .name = #member, .values = (names))
#define INNER(n, k, m, member, inner)                                                              \
    ROW(n, k, m, member, .name = #member, .message = &etcd_##inner##_message)
#define ONEOF(n, k, m, member, table)                                                              \
    ROW(n, k, m, member, .name = #member, .message = (table), .oneof = true)
#define HEADER(m) INNER(ETCD_HEADER, NESTED, m, header, response_header)

/* ---- KV ---- */

static const char *const sort_orders[] = {"NONE", "ASCEND", "DESCEND", nullptr};
static const char *const sort_targets[] = {"KEY", "VERSION", "CREATE", "MOD", "VALUE", nullptr};
static const char *const compare_results[] = {"EQUAL", "GREATER", "LESS", "NOT_EQUAL", nullptr};
static const char *const compare_targets[] = {"VERSION", "CREATE", "MOD",
                                              "VALUE",   "LEASE",  nullptr};

MESSAGE(response_header, PLAIN(1, UINT, response_header, cluster_id),
        PLAIN(2, UINT, response_header, member_id), PLAIN(3, INT, response_header, revision),
        PLAIN(4, UINT, response_header, raft_term));
MESSAGE(key_value, PLAIN(1, BYTES, key_value, key), PLAIN(2, INT, key_value, create_revision),
        PLAIN(3, INT, key_value, mod_revision), PLAIN(4, INT, key_value, version),
        PLAIN(5, BYTES, key_value, value), PLAIN(6, INT, key_value, lease));
MESSAGE(range_request, PLAIN(1, BYTES, range_request, key),
        PLAIN(2, BYTES, range_request, range_end), PLAIN(3, INT, range_request, limit),
        PLAIN(4, INT, range_request, revision),
        NAMES(5, ENUM, range_request, sort_order, sort_orders),
        NAMES(6, ENUM, range_request, sort_target, sort_targets),
        PLAIN(7, BOOL, range_request, serializable), PLAIN(8, BOOL, range_request, keys_only),
        PLAIN(9, BOOL, range_request, count_only), PLAIN(10, INT, range_request, min_mod_revision),
        PLAIN(11, INT, range_request, max_mod_revision),
        PLAIN(12, INT, range_request, min_create_revision),
        PLAIN(13, INT, range_request, max_create_revision));
MESSAGE(range_response, HEADER(range_response), INNER(2, REPEATED, range_response, kvs, key_value),
        PLAIN(3, BOOL, range_response, more), PLAIN(4, INT, range_response, count));
MESSAGE(range_stream_response,
        INNER(1, NESTED, range_stream_response, range_response, range_response));
MESSAGE(put_request, PLAIN(1, BYTES, put_request, key), PLAIN(2, BYTES, put_request, value),
        PLAIN(3, INT, put_request, lease), PLAIN(4, BOOL, put_request, prev_kv),
        PLAIN(5, BOOL, put_request, ignore_value), PLAIN(6, BOOL, put_request, ignore_lease));
MESSAGE(put_response, HEADER(put_response), INNER(2, NESTED, put_response, prev_kv, key_value));
MESSAGE(delete_range_request, PLAIN(1, BYTES, delete_range_request, key),
        PLAIN(2, BYTES, delete_range_request, range_end),
        PLAIN(3, BOOL, delete_range_request, prev_kv));
MESSAGE(delete_range_response, HEADER(delete_range_response),
        PLAIN(2, INT, delete_range_response, deleted),
        INNER(3, REPEATED, delete_range_response, prev_kvs, key_value));
MESSAGE(request_op, ONEOF(1, NESTED, request_op, request_range, &etcd_range_request_message),
        ONEOF(2, NESTED, request_op, request_put, &etcd_put_request_message),
        ONEOF(3, NESTED, request_op, request_delete_range, &etcd_delete_range_request_message),
        ONEOF(4, NESTED, request_op, request_txn, &etcd_txn_request_message));
MESSAGE(response_op, ONEOF(1, NESTED, response_op, response_range, &etcd_range_response_message),
        ONEOF(2, NESTED, response_op, response_put, &etcd_put_response_message),
        ONEOF(3, NESTED, response_op, response_delete_range, &etcd_delete_range_response_message),
        ONEOF(4, NESTED, response_op, response_txn, &etcd_txn_response_message));
MESSAGE(compare, NAMES(1, ENUM, compare, result, compare_results),
        NAMES(2, ENUM, compare, target, compare_targets), PLAIN(3, BYTES, compare, key),
        ONEOF(4, INT, compare, version, nullptr), ONEOF(5, INT, compare, create_revision, nullptr),
        ONEOF(6, INT, compare, mod_revision, nullptr), ONEOF(7, BYTES, compare, value, nullptr),
        ONEOF(8, INT, compare, lease, nullptr), PLAIN(64, BYTES, compare, range_end));
MESSAGE(txn_request, INNER(1, REPEATED, txn_request, compare, compare),
        INNER(2, REPEATED, txn_request, success, request_op),
        INNER(3, REPEATED, txn_request, failure, request_op));
MESSAGE(txn_response, HEADER(txn_response), PLAIN(2, BOOL, txn_response, succeeded),
        INNER(3, REPEATED, txn_response, responses, response_op));
MESSAGE(compaction_request, PLAIN(1, INT, compaction_request, revision),
        PLAIN(2, BOOL, compaction_request, physical));
MESSAGE(compaction_response, HEADER(compaction_response));

/* ---- Watch ---- */

static const char *const filter_types[] = {"NOPUT", "NODELETE", nullptr};
static const char *const event_types[] = {"PUT", "DELETE", nullptr};

MESSAGE(watch_request,
        ONEOF(1, NESTED, watch_request, create_request, &etcd_watch_create_request_message),
        ONEOF(2, NESTED, watch_request, cancel_request, &etcd_watch_cancel_request_message),
        ONEOF(3, NESTED, watch_request, progress_request, &etcd_watch_progress_request_message));
MESSAGE(watch_create_request, PLAIN(1, BYTES, watch_create_request, key),
        PLAIN(2, BYTES, watch_create_request, range_end),
        PLAIN(3, INT, watch_create_request, start_revision),
        PLAIN(4, BOOL, watch_create_request, progress_notify),
        NAMES(5, ENUM_SET, watch_create_request, filters, filter_types),
        PLAIN(6, BOOL, watch_create_request, prev_kv),
        PLAIN(7, INT, watch_create_request, watch_id),
        PLAIN(8, BOOL, watch_create_request, fragment));
MESSAGE(watch_cancel_request, PLAIN(1, INT, watch_cancel_request, watch_id));
const struct protobuf_message etcd_watch_progress_request_message = {nullptr, 0};
MESSAGE(event, NAMES(1, ENUM, event, type, event_types), INNER(2, NESTED, event, kv, key_value),
        INNER(3, NESTED, event, prev_kv, key_value));
MESSAGE(watch_response, HEADER(watch_response), PLAIN(2, INT, watch_response, watch_id),
        PLAIN(3, BOOL, watch_response, created), PLAIN(4, BOOL, watch_response, canceled),
        PLAIN(5, INT, watch_response, compact_revision),
        PLAIN(6, STRING, watch_response, cancel_reason), PLAIN(7, BOOL, watch_response, fragment),
        INNER(11, REPEATED, watch_response, events, event));

/* ---- Lease ---- */

MESSAGE(lease_grant_request, NAMED(1, INT, lease_grant_request, ttl, "TTL"),
        NAMED(2, INT, lease_grant_request, id, "ID"));
MESSAGE(lease_grant_response, HEADER(lease_grant_response),
        NAMED(2, INT, lease_grant_response, id, "ID"),
        NAMED(3, INT, lease_grant_response, ttl, "TTL"),
        PLAIN(4, STRING, lease_grant_response, error));
MESSAGE(lease_revoke_request, NAMED(1, INT, lease_revoke_request, id, "ID"));
MESSAGE(lease_revoke_response, HEADER(lease_revoke_response));
MESSAGE(lease_keep_alive_request, NAMED(1, INT, lease_keep_alive_request, id, "ID"));
MESSAGE(lease_keep_alive_response, HEADER(lease_keep_alive_response),
        NAMED(2, INT, lease_keep_alive_response, id, "ID"),
        NAMED(3, INT, lease_keep_alive_response, ttl, "TTL"));
MESSAGE(lease_time_to_live_request, NAMED(1, INT, lease_time_to_live_request, id, "ID"),
        PLAIN(2, BOOL, lease_time_to_live_request, keys));
MESSAGE(lease_time_to_live_response, HEADER(lease_time_to_live_response),
        NAMED(2, INT, lease_time_to_live_response, id, "ID"),
        NAMED(3, INT, lease_time_to_live_response, ttl, "TTL"),
        NAMED(4, INT, lease_time_to_live_response, granted_ttl, "grantedTTL"),
        PLAIN(5, REPEATED_BYTES, lease_time_to_live_response, keys));
const struct protobuf_message etcd_lease_leases_request_message = {nullptr, 0};
MESSAGE(lease_status, NAMED(1, INT, lease_status, id, "ID"));
MESSAGE(lease_leases_response, HEADER(lease_leases_response),
        INNER(2, REPEATED, lease_leases_response, leases, lease_status));

/* ---- Cluster and Maintenance ---- */

static const char *const alarm_actions[] = {"GET", "ACTIVATE", "DEACTIVATE", nullptr};
static const char *const alarm_types[] = {"NONE", "NOSPACE", "CORRUPT", nullptr};
static const char *const no_names[] = {"0", nullptr}; /* see struct etcd_hash_response */

MESSAGE(member, NAMED(1, UINT, member, id, "ID"), PLAIN(2, STRING, member, name),
        NAMED(3, REPEATED_STRING, member, peer_urls, "peerURLs"),
        NAMED(4, REPEATED_STRING, member, client_urls, "clientURLs"),
        NAMED(5, BOOL, member, is_learner, "isLearner"));
MESSAGE(member_list_request, PLAIN(1, BOOL, member_list_request, linearizable));
MESSAGE(member_list_response, HEADER(member_list_response),
        INNER(2, REPEATED, member_list_response, members, member));
MESSAGE(member_add_request, NAMED(1, REPEATED_STRING, member_add_request, peer_urls, "peerURLs"),
        NAMED(2, BOOL, member_add_request, is_learner, "isLearner"));
MESSAGE(member_add_response, HEADER(member_add_response),
        INNER(2, NESTED, member_add_response, member, member),
        INNER(3, REPEATED, member_add_response, members, member));
MESSAGE(member_request, NAMED(1, UINT, member_update_request, id, "ID"));
MESSAGE(member_update_request, NAMED(1, UINT, member_update_request, id, "ID"),
        NAMED(2, REPEATED_STRING, member_update_request, peer_urls, "peerURLs"));
const struct protobuf_message etcd_status_request_message = {nullptr, 0};
MESSAGE(status_response, HEADER(status_response), PLAIN(2, STRING, status_response, version),
        NAMED(3, INT, status_response, db_size, "dbSize"), PLAIN(4, UINT, status_response, leader),
        NAMED(5, UINT, status_response, raft_index, "raftIndex"),
        NAMED(6, UINT, status_response, raft_term, "raftTerm"),
        NAMED(7, UINT, status_response, raft_applied_index, "raftAppliedIndex"),
        PLAIN(8, REPEATED_STRING, status_response, errors),
        NAMED(9, INT, status_response, db_size_in_use, "dbSizeInUse"),
        NAMED(10, BOOL, status_response, is_learner, "isLearner"),
        NAMED(11, STRING, status_response, storage_version, "storageVersion"),
        NAMED(12, INT, status_response, db_size_quota, "dbSizeQuota"),
        ROW(ETCD_STATUS_DOWNGRADE, NESTED, status_response, downgrade_info, .name = "downgradeInfo",
            .message = &etcd_status_request_message));
MESSAGE(alarm_request, NAMES(1, ENUM, alarm_request, action, alarm_actions),
        NAMED(2, UINT, alarm_request, member_id, "memberID"),
        NAMES(3, ENUM, alarm_request, alarm, alarm_types));
MESSAGE(alarm_member, NAMED(1, UINT, alarm_member, member_id, "memberID"),
        NAMES(2, ENUM, alarm_member, alarm, alarm_types));
MESSAGE(alarm_response, HEADER(alarm_response),
        INNER(2, REPEATED, alarm_response, alarms, alarm_member));
MESSAGE(move_leader_request, NAMED(1, UINT, move_leader_request, target_id, "targetID"));
MESSAGE(move_leader_response, HEADER(move_leader_response));
const struct protobuf_message etcd_snapshot_request_message = {nullptr, 0};
MESSAGE(snapshot_response, HEADER(snapshot_response),
        PLAIN(2, UINT, snapshot_response, remaining_bytes),
        PLAIN(3, BYTES, snapshot_response, blob), PLAIN(4, STRING, snapshot_response, version));
const struct protobuf_message etcd_hash_request_message = {nullptr, 0};
MESSAGE(hash_response, HEADER(hash_response), NAMES(2, ENUM, hash_response, hash, no_names));
MESSAGE(hash_kv_request, PLAIN(1, INT, hash_kv_request, revision));
MESSAGE(hash_kv_response, HEADER(hash_response), NAMES(2, ENUM, hash_response, hash, no_names),
        PLAIN(3, INT, hash_response, compact_revision),
        PLAIN(4, INT, hash_response, hash_revision));
const struct protobuf_message etcd_defragment_request_message = {nullptr, 0};
MESSAGE(defragment_response, HEADER(hash_response));

/* ---- Lock and Election ---- */

MESSAGE(lock_request, PLAIN(1, BYTES, lock_request, name), PLAIN(2, INT, lock_request, lease));
MESSAGE(lock_response, HEADER(lock_response), PLAIN(2, BYTES, lock_response, key));
MESSAGE(unlock_request, PLAIN(1, BYTES, unlock_request, key));
MESSAGE(unlock_response, HEADER(unlock_response));
MESSAGE(leader_key, PLAIN(1, BYTES, leader_key, name), PLAIN(2, BYTES, leader_key, key),
        PLAIN(3, INT, leader_key, rev), PLAIN(4, INT, leader_key, lease));
MESSAGE(campaign_request, PLAIN(1, BYTES, campaign_request, name),
        PLAIN(2, INT, campaign_request, lease), PLAIN(3, BYTES, campaign_request, value));
MESSAGE(campaign_response, HEADER(campaign_response),
        INNER(2, NESTED, campaign_response, leader, leader_key));
MESSAGE(proclaim_request, INNER(1, NESTED, proclaim_request, leader, leader_key),
        PLAIN(2, BYTES, proclaim_request, value));
MESSAGE(proclaim_response, HEADER(proclaim_response));
MESSAGE(leader_request, PLAIN(1, BYTES, leader_request, name));
MESSAGE(leader_response, HEADER(leader_response), INNER(2, NESTED, leader_response, kv, key_value));
MESSAGE(resign_request, INNER(1, NESTED, resign_request, leader, leader_key));
MESSAGE(resign_response, HEADER(resign_response));

/* ---- Auth ---- */

static const char *const permission_types[] = {"READ", "WRITE", "READWRITE", nullptr};

MESSAGE(user_options, PLAIN(1, BOOL, user_options, no_password));
MESSAGE(permission, ROW(1, ENUM, permission, type, .name = "permType", .values = permission_types),
        PLAIN(2, BYTES, permission, key), PLAIN(3, BYTES, permission, range_end));
const struct protobuf_message etcd_auth_empty_request_message = {nullptr, 0};
MESSAGE(password_request, NAMED(1, STRING, auth_request, user, "name"),
        PLAIN(2, STRING, auth_request, password),
        NAMED(3, STRING, auth_request, hashed_password, "hashedPassword"));
MESSAGE(user_request, NAMED(1, STRING, auth_request, user, "name"));
MESSAGE(user_add_request, NAMED(1, STRING, auth_request, user, "name"),
        PLAIN(2, STRING, auth_request, password),
        INNER(3, NESTED, auth_request, options, user_options),
        NAMED(4, STRING, auth_request, hashed_password, "hashedPassword"));
MESSAGE(user_grant_request, PLAIN(1, STRING, auth_request, user),
        PLAIN(2, STRING, auth_request, role));
MESSAGE(user_revoke_request, NAMED(1, STRING, auth_request, user, "name"),
        PLAIN(2, STRING, auth_request, role));
MESSAGE(role_request, PLAIN(1, STRING, auth_request, role));
MESSAGE(role_add_request, NAMED(1, STRING, auth_request, role, "name"));
MESSAGE(role_grant_request, NAMED(1, STRING, auth_request, role, "name"),
        INNER(2, NESTED, auth_request, perm, permission));
MESSAGE(role_revoke_request, PLAIN(1, STRING, auth_request, role),
        PLAIN(2, BYTES, auth_request, key), PLAIN(3, BYTES, auth_request, range_end));
MESSAGE(auth_empty_response, HEADER(auth_response));
MESSAGE(auth_status_response, HEADER(auth_response), PLAIN(2, BOOL, auth_response, enabled),
        NAMED(3, UINT, auth_response, revision, "authRevision"));
MESSAGE(token_response, HEADER(auth_response), PLAIN(2, STRING, auth_response, token));
MESSAGE(users_response, HEADER(auth_response),
        NAMED(2, REPEATED_STRING, auth_response, list, "users"));
MESSAGE(roles_response, HEADER(auth_response),
        NAMED(2, REPEATED_STRING, auth_response, list, "roles"));
MESSAGE(permissions_response, HEADER(auth_response),
        ROW(2, REPEATED, auth_response, list, .name = "perm", .message = &etcd_permission_message));

/* The table of gRPC methods, and the encoders for the responses of raftkv.proto. */
#include <stdlib.h>
#include <string.h>

#include "lib/api_grpc/grpc_internal.h"
#include "lib/net/grpc/raftkv_proto.h"

enum { GET_OVERHEAD_BYTES = 96 }; /* the size of a GetResponse without its value */

static int nest(uint32_t number, const struct protobuf_message *m, const void *in, struct buf *out)
{
    struct buf one;
    buf_init(&one, out->max);
    int code = protobuf_encode(m, in, &one);
    if (code == 0)
        code = protobuf_nest(number, slice_of(one.data, one.len), out);
    buf_release(&one);
    return code;
}

/* ---- rows, on the state machine's thread ---- */

static struct proto_item item_of(const struct row *row, bool with_value)
{
    return (struct proto_item){.key = row->key,
                               .value = with_value ? row->value : slice_str(""),
                               .version = row->version,
                               .timestamp = row->timestamp_ms,
                               .created = row->created,
                               .writes = row->writes,
                               .lease = row->lease};
}

static int page_row(struct buf *out, const struct row *row, bool keys_only, bool)
{
    struct proto_item item = item_of(row, !keys_only);
    item.folder = row->version == 0;
    return nest(PROTO_PAGE_ITEMS, &proto_item, &item, out);
}

static int page_end(const struct api_page_end *end, struct buf *out)
{
    const struct proto_page_end message = {.next = slice_str(end->next ? end->next : ""),
                                           .index = end->index};
    return protobuf_encode(&proto_page_end, &message, out);
}

const struct api_row_encoder grpc_rows = {.page_row = page_row, .page_end = page_end};

int grpc_encode_event(const struct event *event, unsigned parts, struct buf *out)
{
    struct proto_item item = item_of(&event->row, parts & EVENT_VALUE);
    struct buf one;
    item.op = event->deleted ? PROTO_DELETE : PROTO_PUT;
    item.expired = event->expired;
    buf_init(&one, out->max);
    int code = protobuf_encode(&proto_event, &item, &one);
    if (code == 0 && (parts & EVENT_FORMER) && event->former.version != 0) {
        item = item_of(&event->former, parts & EVENT_VALUE);
        code = nest(PROTO_EVENT_BEFORE, &proto_item, &item, &one);
    }
    code = code ? code : protobuf_nest(PROTO_WATCH_EVENTS, slice_of(one.data, one.len), out);
    buf_release(&one);
    return code;
}

static int decode_nothing(struct grpc_exchange *, struct slice, struct err *)
{
    return 0;
}

/* ---- responses ---- */

/* The value of a key to which a number has been added. */
static uint64_t sum_of(struct slice value)
{
    char digits[24] = "";
    if (value.len > 0 && value.len < sizeof(digits))
        memcpy(digits, value.data, value.len);
    return (uint64_t)strtoll(digits, nullptr, 10);
}

static int encode_written(const struct grpc_exchange *x, const struct api_response *response,
                          struct buf *out)
{
    const struct txn_result *first = response->first;
    struct proto_written w = {.version = response->written->version,
                              .timestamp = response->written->timestamp_ms,
                              .deleted = response->written->existed && !response->results_gone,
                              .succeeded = response->written->existed,
                              .replayed = response->replayed,
                              .results_gone = response->results_gone};
    if (first) {
        w.created = first->row.created;
        w.writes = first->row.writes;
        w.lease = first->row.lease;
        w.number = first->kind == TXN_ADD ? sum_of(first->row.value) : first->number;
        w.more = first->flag;
    }
    return protobuf_encode(x->method->response, &w, out);
}

static int encode_txn(const struct grpc_exchange *x, const struct api_response *response,
                      struct buf *out)
{
    static const enum proto_op ops[TXN_KINDS] = {[TXN_PUT] = PROTO_PUT,
                                                 [TXN_DELETE] = PROTO_DELETE,
                                                 [TXN_ADD] = PROTO_ADD,
                                                 [TXN_GET] = PROTO_GET};
    struct slice rest = response->results;
    struct txn_result result;
    int code = encode_written(x, response, out);
    while (code == 0 && !response->results_gone && txn_result_next(&rest, &result)) {
        struct proto_item item = item_of(&result.row, true);
        item.op = ops[result.kind];
        item.found = result.kind == TXN_GET && result.flag;
        item.deleted = result.kind == TXN_DELETE && result.flag;
        code = nest(PROTO_TXN_RESULTS, &proto_result, &item, out);
    }
    return code;
}

/* LeaseShow has one lease in the field in which LeaseList has a page of them. */
static int encode_leases(const struct grpc_exchange *, const struct api_response *response,
                         struct buf *out)
{
    const struct api_leases *page = response->leases;
    int code = page_end(&(struct api_page_end){.next = page->next, .index = response->index}, out);
    for (size_t i = 0; code == 0 && i < page->count; i++) {
        const struct api_lease *l = &page->leases[i];
        code = nest(PROTO_PAGE_ITEMS, &proto_lease,
                    &(struct proto_lease){l->id, l->ttl_ms, l->remaining_ms}, out);
    }
    for (size_t i = 0; code == 0 && i < page->key_count; i++) {
        const struct proto_lease_key key = {page->keys[i].key, page->keys[i].waiters};
        code = nest(PROTO_LEASE_KEYS, &proto_lease_key, &key, out);
    }
    return code;
}

static int encode_get(const struct grpc_exchange *, const struct api_response *response,
                      struct buf *out)
{
    struct proto_item item = {.found = !response->error, .index = response->index};
    if (item.found) {
        item.value = slice_of(response->item.encoded->data, response->item.encoded->len);
        item.version = response->item.version;
        item.timestamp = response->item.timestamp_ms;
        item.created = response->item.created;
        item.writes = response->item.writes;
        item.lease = response->item.lease;
        buf_reserve(out, item.value.len + GET_OVERHEAD_BYTES);
    }
    return protobuf_encode(&proto_get_response, &item, out);
}

static int encode_scan(const struct grpc_exchange *x, const struct api_response *response,
                       struct buf *out)
{
    if (x->call.request.op == API_COUNT) {
        const struct proto_page_end end = {.index = response->index, .count = response->count};
        return protobuf_encode(&proto_page_end, &end, out);
    }
    *out = *response->page;
    buf_init(response->page, 0);
    return 0;
}

struct slice grpc_cluster_id(struct digest id, char text[HEX128_BYTES])
{
    return slice_str(digest_equal(id, (struct digest){}) ? "" : hex128(id, text));
}

int grpc_put_urls(uint32_t number, const char *urls, struct buf *out)
{
    int code = 0;
    for (const char *url = urls; code == 0 && *url; url += *url == ',') {
        size_t len = strcspn(url, ",");
        code = protobuf_nest(number, slice_of(url, len), out);
        url += len;
    }
    return code;
}

static int encode_cluster(const struct grpc_exchange *, const struct api_response *response,
                          struct buf *out)
{
    const struct api_status *s = response->status;
    char id[HEX128_BYTES], member_id[HEX64_BYTES];
    const struct proto_cluster c = {.id = slice_str(s->has_cluster ? hex128(s->cluster, id) : ""),
                                    .leader = slice_str(s->leader),
                                    .term = s->term,
                                    .commit = s->commit,
                                    .applied = s->applied,
                                    .fault_tolerance = (uint64_t)s->fault_tolerance,
                                    .format = s->format,
                                    .preferred_zone = slice_str(s->preferred_zone)};
    int code = protobuf_encode(&proto_cluster, &c, out);
    for (uint32_t i = 0; i < s->member_count && code == 0; i++) {
        const struct api_member *from = &s->members[i];
        const struct proto_member m = {.name = slice_str(from->name),
                                       .id = slice_str(hex64(from->id, member_id)),
                                       .url = slice_str(from->url),
                                       .role = slice_str(from->role),
                                       .state = slice_str(from->state),
                                       .reachable = from->reachable,
                                       .match = from->match,
                                       .zone = slice_str(from->zone)};
        code = nest(7, &proto_member, &m, out);
    }
    return code;
}

static int encode_node(const struct grpc_exchange *, const struct api_response *response,
                       struct buf *out)
{
    const struct api_node *n = response->node;
    char id[HEX64_BYTES];
    const struct proto_node_info info = {.name = slice_str(n->name),
                                         .id = slice_str(hex64(n->id, id)),
                                         .version = slice_str(n->version),
                                         .state = slice_str(n->state),
                                         .leader = slice_str(n->leader),
                                         .term = n->term,
                                         .ready = n->ready,
                                         .uptime_ms = n->uptime_ms,
                                         .last = n->last,
                                         .commit = n->commit,
                                         .applied = n->applied,
                                         .keys = n->keys,
                                         .index = response->index};
    return protobuf_encode(&proto_node_info, &info, out);
}

static int encode_index(const struct grpc_exchange *, const struct api_response *response,
                        struct buf *out)
{
    return protobuf_encode(&proto_node_info, &(struct proto_node_info){.index = response->index},
                           out);
}

#define RAFTKV "/raftkv.v1.RaftKVService/"
#define AUTH   "/raftkv.v1.AuthService/"
#define HEALTH "/grpc.health.v1.Health/"

/* clang-format off */
const struct grpc_method grpc_methods[] = {
    {RAFTKV "Put", API_PUT,
        .decode = grpc_decode_put, .request = &proto_put_request,
        .encode = encode_written, .response = &proto_put_response},
    {RAFTKV "Get", API_GET,
        .decode = grpc_decode_get,
        .encode = encode_get, .answered_error = ERR_NOT_FOUND},
    {RAFTKV "Delete", API_DELETE,
        .decode = grpc_decode_delete,
        .encode = encode_written, .response = &proto_delete_response},
    {RAFTKV "Scan", API_SCAN,
        .decode = grpc_decode_scan,
        .encode = encode_scan},
    {RAFTKV "Txn", API_TXN,
        .decode = grpc_decode_txn,
        .encode = encode_txn, .response = &proto_txn_response},
    {RAFTKV "Add", API_ADD,
        .decode = grpc_decode_put, .request = &proto_add_request,
        .encode = encode_written, .response = &proto_add_response},
    {RAFTKV "DeleteRange", API_DELETE_RANGE,
        .decode = grpc_decode_range,
        .encode = encode_written, .response = &proto_range_response},
    {RAFTKV "Watch", API_WATCH,
        .decode = grpc_decode_watch,
        .streams = true},
    {RAFTKV "LeaseGrant", API_LEASE_GRANT,
        .decode = grpc_decode_lease, .request = &proto_grant_request,
        .encode = encode_written, .response = &proto_lease_response},
    {RAFTKV "LeaseRenew", API_LEASE_RENEW,
        .decode = grpc_decode_lease, .request = &proto_lease_request,
        .encode = encode_written, .response = &proto_lease_response},
    {RAFTKV "LeaseRevoke", API_LEASE_REVOKE,
        .decode = grpc_decode_lease, .request = &proto_lease_request,
        .encode = encode_written, .response = &proto_range_response},
    {RAFTKV "LeaseList", API_LEASE_LIST,
        .decode = grpc_decode_lease, .request = &proto_lease_list_request,
        .encode = encode_leases},
    {RAFTKV "LeaseShow", API_LEASE_SHOW,
        .decode = grpc_decode_lease, .request = &proto_lease_show_request,
        .encode = encode_leases},
    {RAFTKV "IndexCreate", API_INDEX_CREATE,
        .decode = grpc_decode_index_change, .request = &proto_index_create_request,
        .encode = encode_written, .response = &proto_index_response},
    {RAFTKV "IndexDrop", API_INDEX_DROP,
        .decode = grpc_decode_index_change, .request = &proto_index_drop_request,
        .encode = encode_written, .response = &proto_index_response},
    {RAFTKV "IndexList", API_INDEX_LIST,
        .decode = grpc_decode_index_list,
        .encode = grpc_encode_indexes},
    {RAFTKV "GetClusterStatus", API_STATUS,
        .decode = decode_nothing,
        .encode = encode_cluster},
    {RAFTKV "GetNodeInfo", API_NODE,
        .decode = decode_nothing,
        .encode = encode_node},
    {RAFTKV "GetMirrorStatus", API_MIRROR_STATUS,
        .decode = decode_nothing,
        .encode = grpc_encode_mirror},
    {RAFTKV "GetShards", API_SHARDS,
        .decode = decode_nothing,
        .encode = grpc_encode_shards},
    {RAFTKV "GetWriters", API_WRITERS,
        .decode = decode_nothing,
        .encode = grpc_encode_writers},
    {RAFTKV "GetIndex", API_READY,
        .decode = decode_nothing,
        .encode = encode_index},
    {AUTH "Login", API_AUTH_CHANGE,
        .decode = grpc_decode_login,
        .encode = grpc_encode_auth_change},
    {AUTH "Read", API_AUTH_READ,
        .decode = grpc_decode_auth_read,
        .encode = grpc_encode_auth_read},
    {AUTH "Change", API_AUTH_CHANGE,
        .decode = grpc_decode_auth_change,
        .encode = grpc_encode_auth_change},
    {HEALTH "Check", API_READY,
        .decode = grpc_decode_health_check,
        .encode = grpc_encode_health, .answered_error = ERR_SHUTTING_DOWN},
    {HEALTH "Watch", API_READY_WATCH,
        .decode = grpc_decode_health_watch,
        .encode = grpc_encode_health, .streams = true},
};
/* clang-format on */
const size_t grpc_method_count = sizeof(grpc_methods) / sizeof(grpc_methods[0]);

const struct grpc_method *grpc_method_find(const char *name)
{
    for (size_t i = 0; i < grpc_method_count; i++)
        if (strcmp(grpc_methods[i].name, name) == 0)
            return &grpc_methods[i];
    return nullptr;
}

/* The table of gRPC methods, and the decoders and encoders for the messages of raftkv.proto. */
#include <inttypes.h>
#include <string.h>

#include "lib/api_grpc/grpc_internal.h"
#include "lib/net/raftkv_proto.h"

enum { GET_OVERHEAD_BYTES = 64 }; /* the size of a GetResponse without its value */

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

static int page_row(struct buf *out, const struct row *row, bool keys_only, bool first)
{
    const struct proto_item item = {.key = row->key,
                                    .value = row->value,
                                    .version = row->version,
                                    .timestamp = row->timestamp_ms};
    (void)keys_only; /* with keys_only, the row's value is already empty */
    (void)first;
    return nest(PROTO_PAGE_ITEMS, &proto_item, &item, out);
}

static int page_end(const struct api_page_end *end, struct buf *out)
{
    const struct proto_page_end message = {.next = slice_str(end->next ? end->next : ""),
                                           .index = end->index};
    return protobuf_encode(&proto_page_end, &message, out);
}

static const struct api_row_encoder rows_as_protobuf = {.page_row = page_row, .page_end = page_end};

/* ---- requests ---- */

static int take_read_options(struct grpc_exchange *x, uint64_t consistency, uint64_t min_index,
                             struct err *err)
{
    static const enum api_consistency modes[] = {API_CONSISTENCY_DEFAULT, API_LINEARIZABLE,
                                                 API_READ_LEASE, API_STALE};
    if (consistency >= sizeof(modes) / sizeof(modes[0]))
        return err_set(err, ERR_BAD_REQUEST, "consistency %" PRIu64 " is not known", consistency);
    if (min_index > API_NUMBER_MAX)
        return err_set(err, ERR_BAD_REQUEST,
                       "min_index=%" PRIu64 ": must be a number up to %" PRIu64, min_index,
                       API_NUMBER_MAX);
    x->call.request.read =
        (struct api_read_options){.consistency = modes[consistency], .min_index = min_index};
    x->call.rows = &rows_as_protobuf;
    return 0;
}

static int take_session(struct api_session *session, struct slice client, uint64_t seq,
                        struct err *err)
{
    if (client.len == 0 && seq == 0)
        return 0;
    if (!api_client_valid(client))
        return err_set(err, ERR_BAD_REQUEST, "client must be 1 to %d printable characters",
                       COMMAND_CLIENT_BYTES);
    if (seq == 0 || seq > API_NUMBER_MAX)
        return err_set(err, ERR_BAD_REQUEST, "seq must be a number from 1 to %" PRIu64,
                       API_NUMBER_MAX);
    memcpy(session->client, client.data, client.len);
    session->seq = seq;
    return 0;
}

/* A version of 0 means that the key must not exist. */
static int take_condition(struct api_request *q, const struct protobuf_optional *version,
                          bool absent, struct err *err)
{
    bool by_version = version->has && version->value > 0;
    if (by_version && absent)
        return err_set(err, ERR_BAD_REQUEST, "if_version and if_absent cannot be combined");
    if (by_version) {
        q->condition.kind = CONDITION_VERSION;
        q->condition.version = version->value;
    } else if (absent || version->has) {
        q->condition.kind = CONDITION_ABSENT;
    }
    return 0;
}

static int decode_put(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct proto_put_request m = {.seq = 0};
    int code = protobuf_decode(message, &proto_put_request, &m, err);
    q->key = m.key;
    q->value = m.value;
    code = code ? code : take_session(&q->session, m.client, m.seq, err);
    return code ? code : take_condition(q, &m.if_version, m.if_absent, err);
}

static int decode_delete(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct proto_delete_request m = {.seq = 0};
    int code = protobuf_decode(message, &proto_delete_request, &m, err);
    q->key = m.key;
    code = code ? code : take_session(&q->session, m.client, m.seq, err);
    if (code == 0 && m.if_version.has && m.if_version.value == 0)
        return err_set(
            err, ERR_BAD_REQUEST,
            "if_version must not be 0 in a Delete, because an absent key cannot be deleted");
    return code ? code : take_condition(q, &m.if_version, false, err);
}

static int decode_get(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct proto_get_request m = {.min_index = 0};
    int code = protobuf_decode(message, &proto_get_request, &m, err);
    x->call.request.key = m.key;
    return code ? code : take_read_options(x, m.consistency, m.min_index, err);
}

/* In proto3, a field with its default value is the same as an absent one. */
static struct slice if_given(struct slice bytes)
{
    return bytes.len > 0 ? bytes : (struct slice){0};
}

static int decode_scan(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct proto_scan_request m = {.limit = 0};
    if (message.len > LIMIT_QUERY_BYTES)
        return err_set(err, ERR_TOO_LARGE, "the Scan request is too large; the limit is %d bytes",
                       LIMIT_QUERY_BYTES);
    int code = protobuf_decode(message, &proto_scan_request, &m, err);
    x->call.request.scan = (struct api_scan){.prefix = if_given(m.prefix),
                                             .start = if_given(m.start),
                                             .end = if_given(m.end),
                                             .cursor = if_given(m.cursor),
                                             .reverse = m.reverse ? API_YES : API_UNSET,
                                             .keys_only = m.keys_only ? API_YES : API_UNSET,
                                             .limit = m.limit};
    return code ? code : take_read_options(x, m.consistency, m.min_index, err);
}

static int decode_nothing(struct grpc_exchange *x, struct slice message, struct err *err)
{
    (void)x;
    (void)message;
    (void)err;
    return 0;
}

/* ---- responses ---- */

static int encode_written(const struct grpc_exchange *x, const struct api_response *response,
                          struct buf *out)
{
    const struct proto_written w = {.version = response->written->version,
                                    .timestamp = response->written->timestamp_ms,
                                    .deleted = response->written->existed,
                                    .replayed = response->replayed};
    return protobuf_encode(x->method->op == API_PUT ? &proto_put_response : &proto_delete_response,
                           &w, out);
}

static int encode_get(const struct grpc_exchange *x, const struct api_response *response,
                      struct buf *out)
{
    struct proto_item item = {.found = !response->error, .index = response->index};
    (void)x;
    if (item.found) {
        item.value = slice_of(response->item.encoded->data, response->item.encoded->len);
        item.version = response->item.version;
        item.timestamp = response->item.timestamp_ms;
        buf_reserve(out, item.value.len + GET_OVERHEAD_BYTES);
    }
    return protobuf_encode(&proto_get_response, &item, out);
}

static int encode_scan(const struct grpc_exchange *x, const struct api_response *response,
                       struct buf *out)
{
    (void)x;
    *out = *response->page;
    buf_init(response->page, 0);
    return 0;
}

static int encode_cluster(const struct grpc_exchange *x, const struct api_response *response,
                          struct buf *out)
{
    const struct api_status *s = response->status;
    char id[HEX128_BYTES], member_id[HEX64_BYTES];
    const struct proto_cluster c = {.id = slice_str(s->has_cluster ? hex128(s->cluster, id) : ""),
                                    .leader = slice_str(s->leader),
                                    .term = s->term,
                                    .commit = s->commit,
                                    .applied = s->applied,
                                    .fault_tolerance = (uint64_t)s->fault_tolerance};
    (void)x;
    int code = protobuf_encode(&proto_cluster, &c, out);
    for (uint32_t i = 0; i < s->member_count && code == 0; i++) {
        const struct api_member *from = &s->members[i];
        const struct proto_member m = {.name = slice_str(from->name),
                                       .id = slice_str(hex64(from->id, member_id)),
                                       .url = slice_str(from->url),
                                       .role = slice_str(from->role),
                                       .state = slice_str(from->state),
                                       .reachable = from->reachable,
                                       .match = from->match};
        code = nest(7, &proto_member, &m, out);
    }
    return code;
}

static int encode_node(const struct grpc_exchange *x, const struct api_response *response,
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
                                         .keys = n->keys};
    (void)x;
    return protobuf_encode(&proto_node_info, &info, out);
}

#define RAFTKV "/raftkv.v1.RaftKVService/"
#define HEALTH "/grpc.health.v1.Health/"

static const struct grpc_method methods[] = {
    {RAFTKV "Put", API_PUT, decode_put, encode_written, 0, false},
    {RAFTKV "Get", API_GET, decode_get, encode_get, ERR_NOT_FOUND, false},
    {RAFTKV "Delete", API_DELETE, decode_delete, encode_written, 0, false},
    {RAFTKV "Scan", API_SCAN, decode_scan, encode_scan, 0, false},
    {RAFTKV "GetClusterStatus", API_STATUS, decode_nothing, encode_cluster, 0, false},
    {RAFTKV "GetNodeInfo", API_NODE, decode_nothing, encode_node, 0, false},
    {HEALTH "Check", API_READY, grpc_decode_health_check, grpc_encode_health, ERR_SHUTTING_DOWN,
     false},
    {HEALTH "Watch", API_READY_WATCH, grpc_decode_health_watch, grpc_encode_health, 0, true},
};

const struct grpc_method *grpc_method_find(const char *name)
{
    for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]); i++)
        if (strcmp(methods[i].name, name) == 0)
            return &methods[i];
    return NULL;
}

/* gRPC for the client; see grpc_internal.h. */
#include "lib/client/grpc_internal.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/net/grpc/raftkv_proto.h"

/* ---- frames ---- */

void grpc_frame_begin(struct buf *body)
{
    static const uint8_t prefix[FRAME_BYTES];
    buf_clear(body);
    ASSERT(buf_append(body, prefix, sizeof(prefix)) == 0);
}

void grpc_frame_end(struct buf *body)
{
    size_t len = body->len - FRAME_BYTES;
    for (unsigned i = 0; i < 4; i++)
        body->data[1 + i] = (uint8_t)(len >> (24 - 8 * i));
}

size_t grpc_frame_bytes(struct slice body)
{
    uint32_t len = 0;
    if (body.len < FRAME_BYTES)
        return 0;
    for (unsigned i = 1; i < FRAME_BYTES; i++)
        len = len << 8 | body.data[i];
    return len <= body.len - FRAME_BYTES ? FRAME_BYTES + (size_t)len : 0;
}

bool grpc_frame_message(struct slice body, struct slice *message)
{
    size_t bytes = grpc_frame_bytes(body);
    if (bytes == 0 || body.data[0] != 0)
        return false;
    *message = slice_of(body.data + FRAME_BYTES, bytes - FRAME_BYTES);
    return true;
}

/* ---- requests ---- */

static uint64_t consistency_number(const char *word)
{
    static const char *const words[] = {"linearizable", "lease", "stale"};
    for (size_t i = 0; word && i < sizeof(words) / sizeof(words[0]); i++)
        if (strcmp(words[i], word) == 0)
            return i + 1;
    return 0;
}

static struct protobuf_optional version_wanted(const struct call *call)
{
    return (struct protobuf_optional){.has = call->condition == CONDITION_VERSION,
                                      .value = call->expected};
}

static const char *ask_scan(const struct call *call, const char *consistency, struct buf *out)
{
    const struct client_scan *s = call->scan;
    struct proto_scan_request q = {.limit = s->limit,
                                   .consistency = consistency_number(consistency)};
    if (s->cursor) {
        q.cursor = slice_str(s->cursor);
    } else {
        q.prefix = s->prefix;
        q.start = s->start;
        q.end = s->end;
        q.reverse = s->reverse;
        q.keys_only = s->keys_only;
    }
    ASSERT(protobuf_encode(&proto_scan_request, &q, out) == 0);
    return "/raftkv.v1.RaftKVService/Scan";
}

static const char *ask_get(const struct call *call, const char *consistency, struct buf *out)
{
    struct proto_get_request q = {.key = call->key, .consistency = consistency_number(consistency)};
    ASSERT(protobuf_encode(&proto_get_request, &q, out) == 0);
    return "/raftkv.v1.RaftKVService/Get";
}

static const char *ask_put(const struct call *call, struct slice session, uint64_t seq,
                           struct buf *out)
{
    struct proto_put_request q = {.key = call->key,
                                  .value = call->body,
                                  .if_version = version_wanted(call),
                                  .if_absent = call->condition == CONDITION_ABSENT,
                                  .client = session,
                                  .seq = seq};
    ASSERT(protobuf_encode(&proto_put_request, &q, out) == 0);
    return "/raftkv.v1.RaftKVService/Put";
}

static const char *ask_delete(const struct call *call, struct slice session, uint64_t seq,
                              struct buf *out)
{
    struct proto_delete_request q = {
        .key = call->key, .if_version = version_wanted(call), .client = session, .seq = seq};
    ASSERT(protobuf_encode(&proto_delete_request, &q, out) == 0);
    return "/raftkv.v1.RaftKVService/Delete";
}

static const char *ask(const struct call *call, const char *consistency, struct slice session,
                       uint64_t seq, struct buf *out)
{
    if (call->scan)
        return ask_scan(call, consistency, out);
    ASSERT(call->key.data); /* only scans and single-key calls are supported */
    if (call->kind == CALL_READ)
        return ask_get(call, consistency, out);
    return call->body.data ? ask_put(call, session, seq, out) : ask_delete(call, session, seq, out);
}

const char *grpc_ask(const struct call *call, const char *consistency, const char *session,
                     uint64_t seq, uint64_t since, struct buf *body)
{
    grpc_frame_begin(body);
    const char *method = ask(call, consistency, slice_str(session ? session : ""), seq, body);
    ASSERT(protobuf_encode(&proto_guards, &(struct proto_guards){.since = {since, since != 0}},
                           body) == 0);
    grpc_frame_end(body);
    return method;
}

/* ---- replies ---- */

static int tell_page(struct slice message, struct buf *json, struct err *err)
{
    struct proto_page_end end = {.index = 0};
    struct slice rest = message, one;
    char next[LIMIT_CURSOR_BYTES + 1];
    int code = protobuf_decode(message, &proto_page_end, &end, err);
    if (code == 0 && end.next.len >= sizeof(next))
        code = err_set(err, ERR_TOO_LARGE, "a cursor of %zu bytes is too long", end.next.len);
    if (code == 0)
        code = api_page_begin(json);
    for (bool first = true; code == 0 && protobuf_next(&rest, PROTO_PAGE_ITEMS, &one);
         first = false) {
        struct proto_item item = {.version = 0};
        code = protobuf_decode(one, &proto_item, &item, err);
        struct row row = {.key = item.key,
                          .value = item.value.data ? item.value : slice_str(""),
                          .version = item.version,
                          .timestamp_ms = item.timestamp};
        if (code == 0)
            code = api_page_row(json, &row, false, first);
    }
    if (code != 0)
        return code;
    memcpy(next, end.next.data ? (const char *)end.next.data : "", end.next.len);
    next[end.next.len] = '\0';
    return api_page_end(json, end.next.len ? next : nullptr, end.index);
}

/* gRPC reports a missing key as a success, so convert that to the HTTP API's not_found error. */
static int tell_item(const struct call *call, struct slice message, struct wire_reply *reply,
                     struct buf *json, struct err *err)
{
    struct proto_item item = {.version = 0};
    int code = protobuf_decode(message, &proto_get_response, &item, err);
    if (code != 0)
        return code;
    reply->has_index = true;
    reply->index = item.index;
    if (!item.found) {
        struct api_error e = {.code = ERR_NOT_FOUND, .message = "no such key"};
        reply->exchange.status = err_http_status(e.code);
        return api_error_encode(&e, json);
    }
    reply->has_version = true;
    reply->version = item.version;
    if (call->raw)
        return buf_append(json, item.value.data, item.value.len);
    struct row row = {.key = call->key,
                      .value = item.value.data ? item.value : slice_str(""),
                      .version = item.version,
                      .timestamp_ms = item.timestamp};
    return api_item_encode(&row, true, json);
}

static int tell_written(const struct call *call, struct slice message, struct wire_reply *reply,
                        struct buf *json, struct err *err)
{
    struct proto_written w = {.version = 0};
    bool put = call->body.data != nullptr;
    int code =
        protobuf_decode(message, put ? &proto_put_response : &proto_delete_response, &w, err);
    if (code != 0)
        return code;
    reply->has_version = true;
    reply->version = w.version;
    reply->replayed = w.replayed;
    struct row row = {.key = call->key, .version = w.version, .timestamp_ms = w.timestamp};
    return put ? api_item_encode(&row, false, json)
               : api_deleted_encode(call->key, w.deleted, w.version, json);
}

static int tell(const struct call *call, struct wire_reply *reply, struct buf *json,
                struct err *err)
{
    struct slice body = reply->exchange.body;
    if (body.len < FRAME_BYTES || body.data[0] != 0)
        return err_set(err, ERR_BAD_REQUEST, "the reply has no message, or a compressed one");
    body = slice_of(body.data + FRAME_BYTES, body.len - FRAME_BYTES);
    if (call->scan)
        return tell_page(body, json, err);
    return call->kind == CALL_READ ? tell_item(call, body, reply, json, err)
                                   : tell_written(call, body, reply, json, err);
}

/* Without the raftkv-error trailer, the status comes from a gRPC library or a proxy, and is
 * mapped to the nearest error code. */
static int error_code(const struct wire_grpc *g)
{
    int code = g->error[0] ? err_by_name(g->error) : 0;
    if (code)
        return code;
    switch (g->status) {
    case STATUS_INVALID_ARGUMENT: return ERR_BAD_REQUEST;
    case STATUS_UNAUTHENTICATED: return ERR_UNAUTHENTICATED;
    case STATUS_PERMISSION_DENIED: return ERR_FORBIDDEN;
    case STATUS_RESOURCE_EXHAUSTED: return ERR_TOO_LARGE;
    case STATUS_UNAVAILABLE: return ERR_NO_LEADER;
    default: return ERR_INTERNAL;
    }
}

static void tell_error(const struct call *call, struct wire_reply *reply, struct buf *json)
{
    const struct wire_grpc *g = &reply->grpc;
    bool repeated = g->status == STATUS_UNAVAILABLE;
    bool denied = g->status == STATUS_UNAUTHENTICATED || g->status == STATUS_PERMISSION_DENIED;
    bool refused = (denied && strcmp(g->outcome, "unknown") != 0) || (repeated && g->error[0]) ||
                   strcmp(g->outcome, "not_applied") == 0;
    struct api_error e = {
        .code = error_code(g), .has_version = g->has_version, .version = g->version};
    e.retryable =
        repeated || e.code == ERR_TIMEOUT || e.code == ERR_DISK_FULL || e.code == ERR_STANDBY;
    snprintf(e.message, sizeof(e.message), "%s", g->message);
    if (call->kind != CALL_READ)
        e.outcome = refused ? OUTCOME_NOT_APPLIED : OUTCOME_UNKNOWN;
    reply->exchange.status = err_http_status(e.code);
    buf_clear(json);
    ASSERT(api_error_encode(&e, json) == 0);
}

void grpc_told_index(struct wire_reply *reply)
{
    const struct slice body = reply->exchange.body;
    struct proto_node_info info = {.index = 0};
    reply->has_index = reply->grpc.status == STATUS_OK && body.len >= FRAME_BYTES &&
                       protobuf_decode(slice_of(body.data + FRAME_BYTES, body.len - FRAME_BYTES),
                                       &proto_node_info, &info, nullptr) == 0;
    reply->index = info.index;
}

void grpc_told(const struct call *call, struct wire_reply *reply, struct buf *json)
{
    struct exchange *x = &reply->exchange;
    struct err err = {};
    buf_clear(json);
    if (x->end != EXCHANGE_REPLIED)
        return;
    x->from_node = reply->grpc.status >= 0;
    if (!x->from_node) {
        x->end = EXCHANGE_BROKEN;
        x->detail = "the reply has no grpc-status";
    } else if (reply->grpc.status != STATUS_OK) {
        tell_error(call, reply, json);
    } else if (tell(call, reply, json, &err) != 0) {
        x->end = EXCHANGE_BROKEN;
        x->detail = "the reply is not a valid message of raftkv.proto";
    }
    x->body = slice_of(json->data, json->len);
}

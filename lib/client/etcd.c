/* etcd's API for the client; see etcd.h and etcd_internal.h. */
#include "lib/client/etcd.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/client/etcd_internal.h"
#include "lib/client/grpc_internal.h"

/* ---- cursors: the revision of the scan, a colon, and the last key in hexadecimal ---- */

enum { CURSOR_BYTES = 24 + 2 * LIMIT_KEY_BYTES };

static void cursor_write(uint64_t revision, struct slice key, char cursor[CURSOR_BYTES])
{
    size_t len = (size_t)snprintf(cursor, CURSOR_BYTES, "%" PRIu64 ":", revision);
    for (size_t i = 0; i < key.len; i++)
        len += (size_t)snprintf(cursor + len, CURSOR_BYTES - len, "%02x", key.data[i]);
}

/* Returns the first key that can follow the cursor's. */
static struct slice cursor_key(const char *cursor, uint8_t space[LIMIT_KEY_BYTES + 1])
{
    size_t len = 0;
    const char *at = strchr(cursor, ':');
    ASSERT(at);
    for (at++; at[0] && at[1] && len < LIMIT_KEY_BYTES; at += 2)
        space[len++] = (uint8_t)strtoul((const char[]){at[0], at[1], '\0'}, nullptr, 16);
    space[len] = 0;
    return slice_of(space, len + 1);
}

/* Returns the revision that the scan reads, or 0 for the present. */
static uint64_t scan_revision(const struct client_scan *s)
{
    return s->cursor ? strtoull(s->cursor, nullptr, 10) : s->at == CLIENT_NOW ? 0 : s->at;
}

/* ---- requests ---- */

static void ask_scan(const struct client_scan *s, bool serializable, struct buf *body)
{
    uint8_t first[LIMIT_KEY_BYTES + 1], last[LIMIT_KEY_BYTES];
    struct etcd_range_request q = {.limit = s->limit,
                                   .revision = (int64_t)scan_revision(s),
                                   .serializable = serializable,
                                   .keys_only = s->keys_only};
    ASSERT(!s->reverse && s->prefix.len <= sizeof(last));
    ASSERT(s->prefix.len == 0 || (!s->start.data && !s->end.data));
    etcd_rpc_prefix(s->prefix, last, &q.key, &q.range_end);
    q.key = s->start.len > 0 ? s->start : q.key;
    q.range_end = s->end.len > 0 ? s->end : q.range_end;
    if (s->cursor)
        q.key = cursor_key(s->cursor, first);
    etcd_rpc_encode(&etcd_range_request_message, &q, body);
}

static enum etcd_rpc method_of(const struct call *call)
{
    if (call->rpc != ETCD_RPC_NONE)
        return call->rpc;
    ASSERT(call->scan || call->key.data);
    if (call->kind == CALL_READ)
        return ETCD_RPC_RANGE;
    if (call->body.data)
        return call->condition == CONDITION_NONE ? ETCD_RPC_PUT : ETCD_RPC_TXN;
    ASSERT(call->condition == CONDITION_NONE);
    return ETCD_RPC_DELETE;
}

enum etcd_rpc etcd_ask(const struct call *call, bool serializable, struct buf *body)
{
    const struct etcd_range_request get = {.key = call->key, .serializable = serializable};
    const struct etcd_put_request put = {.key = call->key, .value = call->body};
    const struct etcd_delete_range_request delete = {.key = call->key};
    enum etcd_rpc method = method_of(call);
    etcd_rpc_begin(body);
    if (call->rpc != ETCD_RPC_NONE)
        ASSERT(buf_append(body, call->body.data, call->body.len) == 0);
    else if (call->scan)
        ask_scan(call->scan, serializable, body);
    else if (method == ETCD_RPC_RANGE)
        etcd_rpc_encode(&etcd_range_request_message, &get, body);
    else if (method == ETCD_RPC_PUT)
        etcd_rpc_encode(&etcd_put_request_message, &put, body);
    else if (method == ETCD_RPC_DELETE)
        etcd_rpc_encode(&etcd_delete_range_request_message, &delete, body);
    else
        etcd_rpc_swap(call->key, call->condition == CONDITION_VERSION ? call->expected : 0,
                      call->body, body);
    etcd_rpc_end(body);
    return method;
}

/* ---- replies; each function returns false if the message is not valid ---- */

static struct row row_of(const struct etcd_key_value *kv)
{
    return (struct row){.key = kv->key,
                        .value = kv->value,
                        .version = (uint64_t)kv->mod_revision,
                        .lease = (uint64_t)kv->lease};
}

static bool tell_error(const struct api_error *e, struct wire_reply *reply, struct buf *json)
{
    reply->exchange.status = err_http_status(e->code);
    reply->exchange.cause = e->cause;
    return api_error_encode(e, json) == 0;
}

/* Converts a Range response to a page in JSON. The page gets the scan's revision, because the
 * response's header has the present one even if an earlier one was read. */
static bool tell_page(const struct client_scan *s, struct slice message, struct wire_reply *reply,
                      struct buf *json)
{
    struct etcd_range_response range = {.more = false};
    struct etcd_key_value kv = {.version = 0};
    struct slice one;
    char cursor[CURSOR_BYTES];
    if (scan_revision(s) > 0)
        reply->index = scan_revision(s);
    bool good = protobuf_decode(message, &etcd_range_response_message, &range, nullptr) == 0 &&
                api_page_begin(json) == 0;
    for (bool first = true; good && protobuf_next(&message, ETCD_RANGE_KVS, &one); first = false) {
        good = etcd_rpc_key_value(one, &kv);
        const struct row row = row_of(&kv);
        good = good && api_page_row(json, &row, s->keys_only, first) == 0;
    }
    if (!good || (range.more && (range.kvs == 0 || kv.key.len > LIMIT_KEY_BYTES)))
        return false;
    if (range.more)
        cursor_write(reply->index, kv.key, cursor);
    return api_page_end(json, range.more ? cursor : nullptr, reply->index) == 0;
}

static bool tell_item(const struct call *call, struct slice message, struct wire_reply *reply,
                      struct buf *json)
{
    static const struct api_error absent = {.code = ERR_NOT_FOUND, .message = "no such key"};
    struct etcd_rpc_result got;
    if (!etcd_rpc_result(ETCD_OP_RANGE, message, &got))
        return false;
    if (!got.existed)
        return tell_error(&absent, reply, json);
    const struct row row = row_of(&got.kv);
    reply->has_version = true;
    reply->version = row.version;
    return (call->raw ? buf_append(json, row.value.data, row.value.len)
                      : api_item_encode(&row, true, json)) == 0;
}

/* In etcd, a delete that finds no key has no revision of its own. */
static bool tell_deleted(const struct call *call, struct slice message, struct wire_reply *reply,
                         struct buf *json)
{
    struct etcd_rpc_result gone;
    return etcd_rpc_result(ETCD_OP_DELETE_RANGE, message, &gone) &&
           api_deleted_encode(call->key, gone.existed, gone.existed ? reply->index : 0, json) == 0;
}

static bool tell_put(const struct call *call, const struct etcd_rpc_reply *told,
                     struct wire_reply *reply, struct buf *json)
{
    struct api_error unmet = {.code = ERR_PRECONDITION_FAILED,
                              .message = "the key has another version",
                              .outcome = OUTCOME_NOT_APPLIED,
                              .has_version = true};
    struct row row = {.key = call->key, .version = reply->index};
    bool succeeded = true;
    if (call->condition != CONDITION_NONE && !etcd_rpc_swapped(told, &succeeded, &row.version))
        return false;
    unmet.version = row.version;
    return succeeded ? api_item_encode(&row, false, json) == 0 : tell_error(&unmet, reply, json);
}

static bool tell(const struct call *call, const struct etcd_rpc_reply *told,
                 struct wire_reply *reply, struct buf *json)
{
    reply->has_index = true;
    reply->index = (uint64_t)told->header.revision;
    if (call->rpc != ETCD_RPC_NONE)
        return buf_append(json, told->message.data, told->message.len) == 0;
    if (call->scan)
        return tell_page(call->scan, told->message, reply, json);
    if (call->kind == CALL_READ)
        return tell_item(call, told->message, reply, json);
    return call->body.data ? tell_put(call, told, reply, json)
                           : tell_deleted(call, told->message, reply, json);
}

void etcd_told(const struct call *call, uint64_t cluster, struct wire_reply *reply,
               struct buf *json)
{
    struct exchange *x = &reply->exchange;
    struct etcd_rpc_reply told;
    struct api_error e;
    const char *wrong = nullptr;
    buf_clear(json);
    if (x->end != EXCHANGE_REPLIED)
        return;
    bool opened = etcd_rpc_open(x->body, &told);
    if (reply->grpc.status < 0 && !(call->stream && opened)) {
        wrong = "the reply has no grpc-status";
    } else if (reply->grpc.status > STATUS_OK) {
        etcd_rpc_error(reply->grpc.status, reply->grpc.message, &e);
        ASSERT(tell_error(&e, reply, json));
    } else if (opened && cluster != 0 && told.header.cluster_id != cluster) {
        wrong = "the reply comes from another cluster";
    } else if (!opened || !tell(call, &told, reply, json)) {
        wrong = "the reply is not a valid message of etcd's API";
    }
    x->from_node = !wrong;
    x->body = slice_of(json->data, json->len);
    if (wrong) {
        x->end = EXCHANGE_BROKEN;
        x->detail = wrong;
    }
}

/* ---- calls ---- */

int client_etcd_call(struct client *c, enum etcd_rpc method, bool writes, struct slice message,
                     struct client_reply *reply, struct err *err)
{
    const struct call call = {
        .kind = writes ? CALL_CHANGE : CALL_READ, .target = "", .rpc = method, .body = message};
    return client_call(c, &call, reply, err);
}

int client_etcd_ping(struct client *c, uint64_t *cluster, struct err *err)
{
    return client_etcd_ping_key(c, slice_str("health"), cluster, err);
}

int client_etcd_ping_key(struct client *c, struct slice key, uint64_t *cluster, struct err *err)
{
    const struct etcd_range_request q = {.key = key, .count_only = true};
    struct etcd_response_header header = {.cluster_id = 0};
    struct client_reply reply;
    struct buf message;
    struct slice bytes;
    buf_init(&message, 64);
    etcd_rpc_encode(&etcd_range_request_message, &q, &message);
    client_reply_init(&reply);
    int code = client_etcd_call(c, ETCD_RPC_RANGE, false, slice_of(message.data, message.len),
                                &reply, err);
    struct slice rest = reply_body(&reply);
    if (code == ERR_UNREACHABLE)
        err_prefix(err, "etcd's API does not answer (with RaftKV, use the node's --etcd-port)");
    if (code == 0 && protobuf_next(&rest, ETCD_HEADER, &bytes))
        code = protobuf_decode(bytes, &etcd_response_header_message, &header, err);
    *cluster = header.cluster_id;
    client_reply_release(&reply);
    buf_release(&message);
    return code;
}

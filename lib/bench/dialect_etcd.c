/* The steps of a client as calls of etcd's gRPC API. */
#include "lib/base/check.h"
#include "lib/bench/bench_internal.h"
#include "lib/client/etcd_rpc.h"

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

/* ---- requests ---- */

static void ask_range(struct bench_client *c, struct buf *out)
{
    const struct bench_options *o = c->worker->phase->options;
    struct etcd_range_request q = {.key = bytes_of(&c->key),
                                   .serializable = etcd_rpc_serializable(o->consistency)};
    if (c->step == STEP_SCAN) {
        q.range_end = slice_of("", 1); /* no end */
        q.limit = 1 + (int64_t)prng_below(&c->worker->prng, o->scan_max);
    }
    etcd_rpc_encode(&etcd_range_request_message, &q, out);
}

static enum etcd_rpc ask_message(struct bench_client *c, struct buf *out)
{
    const struct slice key = bytes_of(&c->key), own = bytes_of(&c->own_key),
                       value = bytes_of(&c->value);
    switch (c->step) {
    case STEP_GET:
    case STEP_SCAN: ask_range(c, out); return ETCD_RPC_RANGE;
    case STEP_PUT:
        etcd_rpc_encode(&etcd_put_request_message,
                        &(struct etcd_put_request){.key = key, .value = value}, out);
        return ETCD_RPC_PUT;
    case STEP_DELETE:
        etcd_rpc_encode(&etcd_delete_range_request_message,
                        &(struct etcd_delete_range_request){.key = key}, out);
        return ETCD_RPC_DELETE;
    case STEP_SWAP: etcd_rpc_swap(key, c->version, value, out); return ETCD_RPC_TXN;
    case STEP_TXN:
        etcd_rpc_swap(own, c->version, value, out);
        etcd_rpc_then_put(ETCD_TXN_SUCCESS, key, value, 0, out);
        return ETCD_RPC_TXN;
    case STEP_GRANT:
        etcd_rpc_encode(&etcd_lease_grant_request_message,
                        &(struct etcd_lease_grant_request){.ttl = LOCK_TTL_S}, out);
        return ETCD_RPC_GRANT;
    case STEP_ACQUIRE:
        etcd_rpc_encode(&etcd_lock_request_message,
                        &(struct etcd_lock_request){key, (int64_t)c->lease}, out);
        return ETCD_RPC_LOCK;
    case STEP_RELEASE:
        etcd_rpc_encode(&etcd_unlock_request_message, &(struct etcd_unlock_request){own}, out);
        return ETCD_RPC_UNLOCK;
    case STEP_ADD: break; /* etcd's API has no additions */
    }
    return ETCD_RPC_NONE;
}

static void finish(enum etcd_rpc method, struct buf *body, struct channel_request *request)
{
    etcd_rpc_end(body);
    *request = (struct channel_request){
        .method = CHANNEL_POST, .target = etcd_rpc_path(method), .body = bytes_of(body)};
}

static void ask(struct bench_client *c, struct channel_request *request)
{
    etcd_rpc_begin(&c->body);
    finish(ask_message(c, &c->body), &c->body, request);
}

static void ask_watch(struct slice prefix, struct buf *space, struct channel_request *request)
{
    struct etcd_watch_create_request q = {.start_revision = 0};
    uint8_t end[KEYS_PREFIX_BYTES];
    etcd_rpc_prefix(prefix, end, &q.key, &q.range_end);
    etcd_rpc_begin(space);
    ASSERT(protobuf_put(ETCD_WATCH_CREATE, &etcd_watch_create_request_message, &q, space) == 0);
    finish(ETCD_RPC_WATCH, space, request);
}

/* ---- responses; each function returns false if the message is not valid ---- */

static bool read_key(enum step step, const struct etcd_rpc_reply *told, struct bench_stats_end *end,
                     struct record_result *result)
{
    struct etcd_rpc_result r;
    if (!etcd_rpc_result(step == STEP_DELETE ? ETCD_OP_DELETE_RANGE : ETCD_OP_RANGE, told->message,
                         &r))
        return false;
    end->absent = !r.existed;
    result->has_deleted = step == STEP_DELETE;
    result->deleted = r.existed;
    result->has_version = r.existed; /* a delete that finds no key has no revision */
    result->version = step == STEP_DELETE ? result->index : (uint64_t)r.kv.mod_revision;
    result->value = r.kv.value;
    return true;
}

static bool read_lock(struct bench_client *c, struct slice message)
{
    struct etcd_lease_grant_response lease = {.id = 0};
    struct etcd_lock_response lock = {.key = {}};
    if (c->step == STEP_GRANT) {
        int code = protobuf_decode(message, &etcd_lease_grant_response_message, &lease, nullptr);
        c->lease = code == 0 ? (uint64_t)lease.id : 0;
        return c->lease != 0;
    }
    buf_clear(&c->own_key);
    return protobuf_decode(message, &etcd_lock_response_message, &lock, nullptr) == 0 &&
           buf_append(&c->own_key, lock.key.data, lock.key.len) == 0;
}

static bool read_message(struct bench_client *c, const struct etcd_rpc_reply *told,
                         struct bench_stats_end *end, struct record_result *result)
{
    bool succeeded;
    result->has_index = result->has_version = true;
    result->index = result->version = (uint64_t)told->header.revision;
    switch (c->step) {
    case STEP_GET:
    case STEP_SCAN:
    case STEP_DELETE: return read_key(c->step, told, end, result);
    case STEP_GRANT:
    case STEP_ACQUIRE: return read_lock(c, told->message);
    case STEP_SWAP:
    case STEP_TXN:
        if (!etcd_rpc_swapped(told, &succeeded, &result->version))
            return false;
        c->version = result->version;
        end->unmet = !succeeded;
        return true;
    default: return true;
    }
}

static void read_reply(struct bench_client *c, const struct channel_reply *reply,
                       struct bench_stats_end *end, struct record_result *result)
{
    struct etcd_rpc_reply told;
    struct api_error e = {.outcome = OUTCOME_UNKNOWN};
    if (reply->code != 0) {
        end->code = reply->code;
    } else if (reply->grpc_status > 0) {
        etcd_rpc_error(reply->grpc_status, reply->grpc_message, &e);
        end->code = e.code;
    } else if (reply->grpc_status < 0 || !etcd_rpc_open(reply->body, &told) ||
               !read_message(c, &told, end, result)) {
        end->code = ERR_CORRUPT;
    }
    /* Lock makes several requests, and its error describes only the last one. */
    bool refused = e.outcome == OUTCOME_NOT_APPLIED && c->step != STEP_ACQUIRE;
    end->unknown = end->code != 0 && step_writes(c->step) && reply->sent && !refused;
}

const struct dialect dialect_etcd = {true, ask, read_reply, ask_watch};

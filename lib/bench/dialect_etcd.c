/*
 * The steps of coordination.c as calls of etcd's gRPC API. The field numbers are those of its files
 * rpc.proto, kv.proto and v3lock.proto.
 */
#include "lib/base/check.h"
#include "lib/bench/bench_internal.h"
#include "lib/kv/state.h"
#include "lib/net/protobuf.h"

enum {
    FRAME_BYTES = 5, /* before each message: a compression flag and the length */
    COMPARE_MOD_REVISION = 2,
    TXN_COMPARE = 1,
    TXN_SUCCESS = 2,
    TXN_FAILURE = 3,
    OP_RANGE = 1,
    OP_PUT = 2,
    WATCH_CREATE = 1,
};

/* Holds the fields of any of the messages below. */
struct fields {
    struct slice key, value, inner;
    uint64_t number;
    struct protobuf_optional revision;
    bool succeeded;
};

#define MESSAGE(name, ...)                                                                         \
    static const struct protobuf_field name##_fields[] = {__VA_ARGS__};                            \
    static const struct protobuf_message name = PROTOBUF_MESSAGE(name##_fields)
#define FIELD(number, kind, member) PROTOBUF_FIELD(number, kind, fields, member)

/* PutRequest; RangeRequest and UnlockRequest (no value); WatchCreateRequest (the end of the range) */
MESSAGE(pair, FIELD(1, BYTES, key), FIELD(2, BYTES, value));
MESSAGE(compare, FIELD(2, UINT, number), FIELD(3, BYTES, key), FIELD(6, OPTIONAL, revision));
MESSAGE(grant_request, FIELD(1, UINT, number));
MESSAGE(grant_response, FIELD(2, UINT, number));
MESSAGE(lock_request, FIELD(1, BYTES, key), FIELD(2, UINT, number));
MESSAGE(lock_response, FIELD(2, BYTES, key));
MESSAGE(txn_response, FIELD(1, BYTES, value), FIELD(2, BOOL, succeeded), FIELD(3, BYTES, inner));
MESSAGE(response_op, FIELD(1, BYTES, inner));
MESSAGE(range_response, FIELD(2, BYTES, inner));
MESSAGE(revision, FIELD(3, UINT, number)); /* of a ResponseHeader; mod_revision of a KeyValue */

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

/* ---- requests ---- */

/* Appends a message as the field `outer`, and within that as the field `inner`, unless these are 0. */
static void put(struct buf *out, uint32_t outer, uint32_t inner, const struct protobuf_message *m,
                const struct fields *f)
{
    struct buf within;
    if (outer == 0) {
        ASSERT(protobuf_encode(m, f, out) == 0);
        return;
    }
    buf_init(&within, out->max);
    put(&within, inner, 0, m, f);
    ASSERT(protobuf_nest(outer, bytes_of(&within), out) == 0);
    buf_release(&within);
}

static void begin_frame(struct buf *body)
{
    static const uint8_t frame[FRAME_BYTES];
    ASSERT(buf_append(body, frame, sizeof(frame)) == 0);
}

static void end_frame(struct buf *body, const char *method, struct channel_request *request)
{
    for (unsigned i = 0; i < 4; i++)
        body->data[1 + i] = (uint8_t)((body->len - FRAME_BYTES) >> (24 - 8 * i));
    *request =
        (struct channel_request){.method = CHANNEL_POST, .target = method, .body = bytes_of(body)};
}

static void ask(struct bench_client *c, struct channel_request *request)
{
    static const char *const methods[] = {[STEP_PUT] = "/etcdserverpb.KV/Put",
                                          [STEP_TXN] = "/etcdserverpb.KV/Txn",
                                          [STEP_GRANT] = "/etcdserverpb.Lease/LeaseGrant",
                                          [STEP_ACQUIRE] = "/v3lockpb.Lock/Lock",
                                          [STEP_RELEASE] = "/v3lockpb.Lock/Unlock"};
    const struct slice key = bytes_of(&c->key), own = bytes_of(&c->own_key),
                       value = bytes_of(&c->value);
    struct buf *out = &c->body;
    begin_frame(out);
    switch (c->step) {
    case STEP_PUT: put(out, 0, 0, &pair, &(struct fields){.key = key, .value = value}); break;
    case STEP_TXN:
        put(out, TXN_COMPARE, 0, &compare,
            &(struct fields){
                .key = own, .number = COMPARE_MOD_REVISION, .revision = {c->version, true}});
        put(out, TXN_SUCCESS, OP_PUT, &pair, &(struct fields){.key = own, .value = value});
        put(out, TXN_SUCCESS, OP_PUT, &pair, &(struct fields){.key = key, .value = value});
        put(out, TXN_FAILURE, OP_RANGE, &pair, &(struct fields){.key = own});
        break;
    case STEP_GRANT: put(out, 0, 0, &grant_request, &(struct fields){.number = LOCK_TTL_S}); break;
    case STEP_ACQUIRE:
        put(out, 0, 0, &lock_request, &(struct fields){.key = key, .number = c->lease});
        break;
    case STEP_RELEASE: put(out, 0, 0, &pair, &(struct fields){.key = own}); break;
    case STEP_ADD: ASSERT(false);
    }
    end_frame(out, methods[c->step], request);
}

/* The range from "\0" to "\0" has all keys. */
static void ask_watch(struct slice prefix, struct buf *space, struct channel_request *request)
{
    const struct slice zero = slice_of("", 1);
    uint8_t bytes[KEYS_PREFIX_BYTES];
    const struct slice end = prefix_end(prefix, bytes);
    begin_frame(space);
    put(space, WATCH_CREATE, 0, &pair,
        &(struct fields){.key = prefix.len ? prefix : zero, .value = end.len ? end : zero});
    end_frame(space, "/etcdserverpb.Watch/Watch", request);
}

/* ---- responses ---- */

/* Replaces the contents of `f`. */
static bool take(struct slice bytes, const struct protobuf_message *m, struct fields *f)
{
    *f = (struct fields){.number = 0};
    return protobuf_decode(bytes, m, f, NULL) == 0;
}

static bool read_txn(struct bench_client *c, struct slice message, struct bench_stats_end *end)
{
    struct fields f;
    if (!take(message, &txn_response, &f))
        return false;
    end->unmet = !f.succeeded;
    bool valid = f.succeeded
                     ? take(f.value, &revision, &f)
                     : take(f.inner, &response_op, &f) && take(f.inner, &range_response, &f) &&
                           take(f.inner, &revision, &f);
    c->version = f.number;
    return valid;
}

static bool read_message(struct bench_client *c, struct slice message, struct bench_stats_end *end)
{
    struct fields f;
    if (c->step == STEP_TXN)
        return read_txn(c, message, end);
    if (c->step == STEP_GRANT) {
        c->lease = take(message, &grant_response, &f) ? f.number : 0;
        return c->lease != 0;
    }
    if (c->step != STEP_ACQUIRE)
        return true;
    buf_clear(&c->own_key);
    return take(message, &lock_response, &f) && buf_append(&c->own_key, f.key.data, f.key.len) == 0;
}

static void read_reply(struct bench_client *c, const struct channel_reply *reply,
                       struct bench_stats_end *end)
{
    const struct slice body = reply->body;
    if (reply->code != 0)
        end->code = reply->code;
    else if (!reply->grpc_ok)
        end->code = ERR_INTERNAL;
    else if (body.len < FRAME_BYTES ||
             !read_message(c, slice_of(body.data + FRAME_BYTES, body.len - FRAME_BYTES), end))
        end->code = ERR_CORRUPT;
    end->unknown = end->code != 0 && reply->sent;
}

const struct dialect dialect_etcd = {true, ask, read_reply, ask_watch};

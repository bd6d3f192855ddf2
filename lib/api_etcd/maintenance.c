/* The calls of etcd's Maintenance service that concern one member's data. */
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/task_internal.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"

/* ---- Snapshot ---- */

enum {
    BLOB_BYTES = 128 << 10,
    ENVELOPE_BYTES = 128,
    BUFFERED_BYTES = 1 << 20, /* no piece is taken while this much waits for the client */
};

struct snapshot {
    struct etcd_task task;
    struct api_responder responder;
    struct api_flow flow;
    bool begun, local; /* the second: it no longer waits for a majority */
};

static void send_blob(struct snapshot *s, struct slice blob, uint64_t left, kv_version revision)
{
    struct etcd_snapshot_response r = {.remaining_bytes = left, .blob = blob};
    struct buf out;
    buf_init(&out, blob.len + ENVELOPE_BYTES);
    buf_reserve(&out, out.max);
    if (!s->begun) {
        etcd_header(s->task.x->api, revision, &out);
        r.version = slice_str(ETCD_CLUSTER_VERSION);
    }
    s->begun = true;
    protobuf_encode(&etcd_snapshot_response_message, &r, &out);
    etcd_send(s->task.x, &out);
}

static bool take_piece(struct api_call *call, const struct api_response *event)
{
    struct snapshot *s = (struct snapshot *)call;
    if (etcd_buffered(s->task.x) >= BUFFERED_BYTES)
        return false;
    for (struct slice rest = event->exported.bytes; rest.len > 0;) {
        struct slice blob = slice_of(rest.data, rest.len < BLOB_BYTES ? rest.len : BLOB_BYTES);
        rest = slice_of(rest.data + blob.len, rest.len - blob.len);
        send_blob(s, blob, event->exported.left + rest.len, event->index);
    }
    return true;
}

static void snapshot_begin(struct etcd_task *t);

/* Like a unary call, it waits out an election. After that it sends what this member has, as etcd does,
 * because that is how the data of a cluster without a majority is saved. */
static void snapshot_ended(struct etcd_task *t, const struct api_response *response)
{
    struct snapshot *s = (struct snapshot *)t;
    const struct api_error *e = response->error;
    bool early = clock_now_us() < t->x->received_us + API_TIMEOUT_DEFAULT_MS * UINT64_C(1000);
    if (e && e->code == ERR_NO_LEADER && early && !etcd_gone(t->x) &&
        etcd_task_retry(t, e, snapshot_begin))
        return;
    if (e && (e->code == ERR_NO_LEADER || e->code == ERR_TIMEOUT) && !s->begun && !s->local &&
        !etcd_gone(t->x)) {
        log_warn("no majority",
                 "what=\"the snapshot has only the writes that this member knows of\"");
        s->local = true;
        etcd_task_continue(t, snapshot_begin);
        return;
    }
    if (e && e->code == ERR_TIMEOUT && etcd_buffered(t->x) > 0)
        t->x->transport->abort(t->x); /* the client would not read the error either */
    if (e)
        etcd_task_fail_error(t, e);
    else
        etcd_task_fail(t, GRPC_OK, nullptr); /* a stream ends without a response */
}

static void snapshot_begin(struct etcd_task *t)
{
    struct snapshot *s = (struct snapshot *)t;
    struct api_request *q = etcd_task_prepare(t, API_EXPORT);
    q->flow = &s->flow;
    q->read.consistency = s->local ? API_STALE : API_LINEARIZABLE;
    s->responder = *t->call.responder;
    s->responder.event = take_piece;
    t->call.responder = &s->responder;
    etcd_task_submit(t, snapshot_ended);
}

static void snapshot_drained(struct etcd_exchange *x)
{
    const struct snapshot *s = x->handler;
    if (s->flow.wake)
        s->flow.wake(s->flow.self);
}

static void snapshot_left(struct etcd_exchange *x)
{
    struct etcd_task *t = x->handler;
    if (t->calling)
        snapshot_drained(x);
    else
        etcd_task_fail(t, GRPC_CANCELLED, "context canceled");
}

void etcd_snapshot(struct etcd_exchange *x, struct slice)
{
    static const struct etcd_follower follower = {.drained = snapshot_drained,
                                                  .left = snapshot_left};
    x->follower = &follower;
    snapshot_begin(etcd_task_new(x, sizeof(struct snapshot)));
}

/* ---- Hash and HashKV ---- */

static void hashed(struct etcd_task *t, const struct api_response *response)
{
    if (!response->error) {
        const uint32_t hash = response->hash.crc & INT32_MAX; /* see struct etcd_hash_response */
        const struct etcd_hash_response r = {
            .hash = hash != 0 ? hash : 1, /* JSON would leave out the 0 of an empty store */
            .compact_revision = response->hash.compacted ? (int64_t)response->hash.compacted : -1,
            .hash_revision = (int64_t)response->hash.at};
        protobuf_encode(t->x->method->response, &r, &t->reply);
    }
    etcd_task_acknowledge(t, response);
}

void etcd_hash(struct etcd_exchange *x, struct slice request)
{
    struct etcd_hash_kv_request r = {};
    if (!etcd_decoded(x, request, x->method->request, &r))
        return;
    struct etcd_task *t = etcd_task_new(x, sizeof(*t));
    struct api_request *q = etcd_task_prepare(t, API_HASH);
    q->version = r.revision > 0 ? (kv_version)r.revision : 0;
    if (x->timeout_ms == 0)
        q->timeout_ms = API_TIMEOUT_MAX_MS;
    etcd_task_submit(t, hashed);
}

/* ---- Defragment ---- */

/* The server notices by itself that the client has gone, and then ends the call. */
static void defragment_left(struct etcd_exchange *)
{
}

void etcd_defragment(struct etcd_exchange *x, struct slice)
{
    static const struct etcd_follower follower = {.left = defragment_left};
    struct etcd_task *t = etcd_task_new(x, sizeof(*t));
    x->follower = &follower;
    etcd_task_prepare(t, API_DEFRAGMENT);
    etcd_task_submit(t, etcd_task_acknowledge);
}

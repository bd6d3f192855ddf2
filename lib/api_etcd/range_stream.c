/*
 * RangeStream: a Range whose keys are sent in chunks. Each chunk is a read of its own at the revision of the first, and
 * is made only when the client has taken the others, so a slow client holds no more than its buffered chunks.
 */
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/kv_messages.h"
#include "lib/api_etcd/task_internal.h"
#include "lib/base/clock.h"
#include "lib/base/tuning.h"

enum {
    ENVELOPE_BYTES = 128,
    CHUNK_ROWS = 1 << 16,
    /* The factor by which the limit on rows is lowered if they are too large. Another shard knows
     * only that limit. */
    SHRINK = 16,
};

struct range_stream {
    struct etcd_task task;    /* its `reply` has the keys that have not been sent */
    struct range_query query; /* its span points into `start` and `end` */
    struct buf start, end;
    bool serializable;
    bool waits;          /* for the client */
    kv_version revision; /* for the header; 0 before the first chunk */
    uint64_t count, chunk_rows;
};

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

/* ---- messages ---- */

/* Only the last message has a header, `more` and `count`. */
static void send_keys(struct range_stream *s, struct slice keys,
                      const struct etcd_range_response *last)
{
    struct buf out;
    size_t mark;
    buf_init(&out, keys.len + ENVELOPE_BYTES);
    buf_reserve(&out, out.max);
    protobuf_open(ETCD_STREAM_RANGE, &mark, &out);
    buf_append(&out, keys.data, keys.len);
    if (last) {
        etcd_header(s->task.x->api, s->revision, &out);
        protobuf_encode(&etcd_range_response_message, last, &out);
    }
    protobuf_close(mark, &out);
    etcd_send(s->task.x, &out);
}

/* Kubernetes takes `more` without any key for an error, so the last keys travel with it. */
static void finish(struct range_stream *s, struct slice keys, uint64_t left)
{
    const struct etcd_range_response last = {.count = (int64_t)(s->count + left),
                                             .more = left > 0 && s->count > 0};
    s->task.x->api->operations[TXN_RANGE]++;
    send_keys(s, keys, &last);
    etcd_task_fail(&s->task, GRPC_OK, nullptr); /* a stream ends without a response */
}

/* Counts the keys and moves the start of the span past them. Sends those that fill a chunk, and returns the rest. */
static struct slice pass_keys(struct range_stream *s, struct slice keys)
{
    struct slice rest = keys, last = {};
    for (const uint8_t *at = rest.data; protobuf_next(&rest, ETCD_RANGE_KVS, &last);
         at = rest.data) {
        s->count++;
        if ((size_t)(at - keys.data) < tuning_default.range_chunk_bytes)
            continue;
        send_keys(s, slice_of(keys.data, (size_t)(at - keys.data)), nullptr);
        keys = slice_of(at, keys.len - (size_t)(at - keys.data));
    }
    struct etcd_key_value kv = {};
    if (last.data && protobuf_decode(last, &etcd_key_value_message, &kv, nullptr) == 0) {
        buf_clear(&s->start);
        buf_append(&s->start, kv.key.data, kv.key.len);
        buf_append_byte(&s->start, 0);
    }
    return keys;
}

/* ---- reads ---- */

static void read_next(struct etcd_task *t);

static bool has_limit_reached(const struct range_stream *s)
{
    return s->query.count_only || (s->query.limit > 0 && s->count == s->query.limit);
}

/* Like a unary call, the stream waits out an election. */
static void failed(struct range_stream *s, const struct api_error *e)
{
    struct etcd_task *t = &s->task;
    bool early = clock_now_us() < t->x->received_us + API_TIMEOUT_DEFAULT_MS * UINT64_C(1000);
    if (e->code == ERR_TOO_LARGE && s->chunk_rows > 1) {
        s->chunk_rows /= SHRINK;
        etcd_task_continue(t, read_next);
    } else if (!(s->revision > 0 || (early && e->code == ERR_NO_LEADER)) ||
               !etcd_task_retry(t, e, read_next)) {
        etcd_task_fail_error(t, e);
    }
}

static void chunk_read(struct etcd_task *t, const struct api_response *response)
{
    struct range_stream *s = (struct range_stream *)t;
    if (response->error) {
        failed(s, response->error);
        return;
    }
    s->revision = s->revision ? s->revision : response->index;
    s->query.at = s->query.at ? s->query.at : s->revision;
    if (has_limit_reached(s)) {
        finish(s, contents(&t->reply), response->range.count);
        return;
    }
    const struct slice keys = pass_keys(s, contents(response->range.rows));
    if (!response->range.more) {
        finish(s, keys, 0);
        return;
    }
    if (has_limit_reached(s))
        buf_append(&t->reply, keys.data, keys.len);
    else
        send_keys(s, keys, nullptr);
    etcd_task_continue(t, read_next);
}

static void read_next(struct etcd_task *t)
{
    struct range_stream *s = (struct range_stream *)t;
    if (etcd_gone(t->x)) {
        etcd_task_fail(t, GRPC_CANCELLED, "context canceled");
        return;
    }
    s->waits = etcd_buffered(t->x) > tuning_default.range_chunk_bytes;
    if (s->waits)
        return;
    struct api_request *q = etcd_task_prepare(t, API_RANGE);
    const uint64_t wanted = s->query.limit > 0 ? s->query.limit - s->count : UINT64_MAX;
    t->call.rows = &etcd_range_rows;
    q->range = s->query;
    q->range.span = (struct span){contents(&s->start), contents(&s->end)};
    q->range.count_only = has_limit_reached(s);
    q->range.limit = wanted < s->chunk_rows ? wanted : s->chunk_rows;
    q->range.chunk_bytes = q->range.count_only ? 0 : tuning_default.range_chunk_bytes;
    q->timeout_ms = q->range.count_only ? API_TIMEOUT_MAX_MS : 0;
    q->read.monotonic = s->revision == 0;
    q->read.consistency = s->serializable || s->revision > 0
                              ? API_STALE
                              : server_strong_consistency(t->x->api->server);
    etcd_task_submit(t, chunk_read);
}

/* ---- the call ---- */

static void drained(struct etcd_exchange *x)
{
    struct range_stream *s = x->handler;
    if (s->waits && !x->api->quiet) {
        s->waits = false;
        etcd_task_continue(&s->task, read_next);
    }
}

/* A read that is in flight ends by itself. */
static void left(struct etcd_exchange *x)
{
    struct etcd_task *t = x->handler;
    if (!t->calling)
        etcd_task_fail(t, GRPC_CANCELLED, "context canceled");
}

static void release(struct etcd_task *t)
{
    buf_release(&((struct range_stream *)t)->start);
    buf_release(&((struct range_stream *)t)->end);
}

/* Without a sort order, etcd accepts any sort target, and still divides the range in the order of its keys. */
static bool has_sort_order(struct slice request)
{
    struct etcd_range_request r = {};
    return protobuf_decode(request, &etcd_range_request_message, &r, nullptr) == 0 &&
           r.sort_order != 0;
}

static const char *unsupported(const struct range_query *q)
{
    if (!range_in_key_order(q))
        return "RangeStream does not support custom sort orders";
    if ((q->min_version | q->max_version | q->min_created | q->max_created) != 0)
        return "RangeStream does not support revision filters";
    return nullptr;
}

void etcd_range_stream(struct etcd_exchange *x, struct slice request)
{
    static const struct etcd_follower follower = {.drained = drained, .left = left};
    struct range_query query;
    bool serializable;
    struct err err;
    if (etcd_range_query(request, &query, &serializable, &err) != 0) {
        etcd_fail(x, GRPC_INVALID_ARGUMENT, err.text);
        return;
    }
    if (!has_sort_order(request))
        query.order = FIELD_KEY;
    if (unsupported(&query)) {
        etcd_fail(x, GRPC_UNIMPLEMENTED, unsupported(&query));
        return;
    }
    struct range_stream *s = etcd_task_new(x, sizeof(*s));
    s->task.release = release;
    s->query = query;
    s->serializable = serializable;
    s->chunk_rows = CHUNK_ROWS;
    buf_init(&s->start, SPAN_BOUND_BYTES);
    buf_init(&s->end, SPAN_BOUND_BYTES);
    buf_append(&s->start, query.span.key.data, query.span.key.len);
    buf_append(&s->end, query.span.end.data, query.span.end.len);
    x->follower = &follower;
    read_next(&s->task);
}

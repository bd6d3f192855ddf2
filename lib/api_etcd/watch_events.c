/*
 * The responses of a watch that carry events.
 *
 * The server offers the events of a revision in key order, and etcd's clients expect them in the order
 * of the operations and in one response, so a watch gathers each revision completely. Fragments are
 * sent back to back, because clientv3 loses them if another response comes between them.
 *
 * Some programs read only the first event of a response, which works with etcd as long as they keep up.
 * Revisions therefore share a response only if they are older than the watch.
 *
 * A watch begins no revision while its stream's queue is full. A revision that outgrows the watch's
 * share takes memory from a budget for the whole port. When that is used up, one revision at a time
 * may exceed it, the others wait, and the streams of clients that do not read are ended.
 */
#include <stdlib.h>

#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/watch_internal.h"
#include "lib/base/budget.h"
#include "lib/base/check.h"

enum {
    WATCH_ID_FIELD = 2, /* of a WatchResponse */
    QUEUE_BYTES_MAX = 1 << 20,
    BUDGET_BYTES = 64 << 20,
    EVICT_LOOK_US = 250000,
    /* While others wait for memory, a client has this time to read its queue, and 1 µs for each byte. */
    EVICT_GRACE_US = 1000000,
};

/* Consecutive events that one operation has caused. */
struct step_run {
    uint32_t step, begins, ends;
};

int etcd_event_encode(const struct event *e, unsigned parts, struct buf *out)
{
    const struct row tombstone = {.key = e->row.key, .version = e->row.version};
    struct row former = e->former;
    size_t mark;
    former.key = e->row.key;
    int code = protobuf_open(ETCD_WATCH_EVENTS, &mark, out);
    if (code == 0 && e->deleted)
        code = protobuf_encode(&etcd_event_message, &(struct etcd_event){.type = ETCD_EVENT_DELETE},
                               out);
    code = code ? code : etcd_key_value(ETCD_EVENT_KV, e->deleted ? &tombstone : &e->row, out);
    if (code == 0 && (parts & EVENT_FORMER) && former.version > 0)
        code = etcd_key_value(ETCD_EVENT_PREV_KV, &former, out);
    if (code == 0)
        protobuf_close(mark, out);
    return code;
}

/* ---- waiting ---- */

static void unpause(struct etcd_watcher *w)
{
    if (w->paused)
        TAILQ_REMOVE(w->paused, w, link);
    w->paused = nullptr;
}

static void pause_in(struct etcd_watcher *w, struct etcd_watch_list *list)
{
    unpause(w);
    w->paused = list;
    TAILQ_INSERT_TAIL(list, w, link);
}

/* The first watch had the first turn last time, so it goes last. Otherwise it could starve the rest. */
static void resume_all(struct etcd_watch_list *list)
{
    struct etcd_watcher *w = TAILQ_FIRST(list);
    if (w)
        pause_in(w, list);
    while ((w = TAILQ_FIRST(list)) != nullptr) {
        unpause(w);
        server_watch_resume(&w->watch);
    }
}

void etcd_stream_resume(struct etcd_stream *s)
{
    resume_all(&s->paused);
}

/* ---- memory ---- */

static void memory_freed(struct etcd_watches *all)
{
    if (all->bytes < budget_scaled(BUDGET_BYTES) / 2 || (!all->borrower && !all->debtor))
        resume_all(&all->waiting);
}

void etcd_stream_count_queue(struct etcd_stream *s)
{
    struct etcd_watches *all = s->all;
    size_t queued = s->x ? etcd_buffered(s->x) : 0;
    if (s->queued == 0)
        s->queued_us = loop_now_us(all->api->loop);
    all->bytes = all->bytes - s->queued + queued;
    s->queued = queued;
    if (queued > 0)
        return;
    if (all->debtor == s)
        all->debtor = nullptr;
    memory_freed(all);
}

static bool may_grow(struct etcd_watcher *w, size_t bytes)
{
    struct etcd_watches *all = w->stream->all;
    if (all->bytes + bytes <= budget_scaled(BUDGET_BYTES) ||
        w->events.len + bytes <= server_watch_share(&w->watch))
        return true;
    if (!all->borrower && !all->debtor)
        all->borrower = w;
    if (all->borrower == w)
        return true;
    if (!all->timer_set)
        loop_timer_at(all->timer, loop_now_us(all->api->loop) + EVICT_LOOK_US);
    all->timer_set = true;
    return false;
}

/* The watches that are resumed set the timer again if they still find no memory. Closing the last
 * stream frees `all`. */
void etcd_watches_evict(void *watches)
{
    struct etcd_watches *all = watches;
    uint64_t now_us = loop_now_us(all->api->loop);
    all->timer_set = false;
    if (TAILQ_EMPTY(&all->waiting))
        return;
    resume_all(&all->waiting);
    for (struct etcd_stream *s = LIST_FIRST(&all->streams), *next; s; s = next) {
        next = LIST_NEXT(s, link);
        if (s->queued > 0 && now_us > s->queued_us + EVICT_GRACE_US + s->queued) {
            etcd_abort(s->x);
            etcd_stream_close(s);
        }
    }
}

/* ---- responses ---- */

void etcd_watches_init_output(struct etcd_watches *all)
{
    buf_init(&all->batch, ETCD_WATCH_RESPONSE_BYTES);
    buf_init(&all->series, ETCD_WATCH_RESPONSE_BYTES);
    for (size_t i = 0; i < ETCD_WATCH_HEADERS; i++)
        buf_init(&all->headers[i].bytes, ETCD_WATCH_TAIL_BYTES);
}

void etcd_watches_release_output(struct etcd_watches *all)
{
    buf_release(&all->series);
    for (size_t i = 0; i < ETCD_WATCH_HEADERS; i++)
        buf_release(&all->headers[i].bytes);
}

/* Adds the other fields to the events in `out`, and sends and releases it. */
static void send_response(struct etcd_stream *s, kv_version revision,
                          const struct etcd_watch_response *r, struct buf *out)
{
    ASSERT(etcd_header(s->all->api, revision, out) == 0);
    ASSERT(protobuf_encode(&etcd_watch_response_message, r, out) == 0);
    etcd_send(s->x, out);
    etcd_stream_count_queue(s);
}

void etcd_stream_tell(struct etcd_stream *s, kv_version revision, struct etcd_watch_response r)
{
    struct buf out;
    buf_init(&out, ETCD_WATCH_TAIL_BYTES);
    send_response(s, revision, &r, &out);
}

/* Sends all but the last fragment, and leaves that in `events`. An event is never divided. */
static void send_fragments(struct etcd_watcher *w, kv_version revision, struct buf *events)
{
    const struct etcd_watch_response r = {.watch_id = w->id, .fragment = true};
    struct slice rest = slice_of(events->data, events->len), event;
    size_t sent = 0, fits = 0;
    while (protobuf_next(&rest, ETCD_WATCH_EVENTS, &event)) {
        size_t ends = events->len - rest.len;
        if (fits > sent && ends - sent > etcd_fragment_bytes) {
            struct buf out;
            buf_init(&out, fits - sent + ETCD_WATCH_TAIL_BYTES);
            buf_append(&out, events->data + sent, fits - sent);
            send_response(w->stream, revision, &r, &out);
            sent = fits;
        }
        fits = ends;
    }
    buf_consume(events, sent);
}

/* The header has the last event's revision and not the node's, so a client may resume from either. */
static void send_batch(struct etcd_watcher *w)
{
    struct etcd_watches *all = w->stream->all;
    if (all->batch.len == 0)
        return;
    if (w->fragments && all->batch.len > etcd_fragment_bytes)
        send_fragments(w, all->batch_revision, &all->batch);
    send_response(w->stream, all->batch_revision, &(struct etcd_watch_response){.watch_id = w->id},
                  &all->batch);
    w->told = all->batch_revision;
    w->busy = true;
}

static void send_series(struct etcd_watcher *w)
{
    struct etcd_watches *all = w->stream->all;
    if (all->series.len == 0)
        return;
    etcd_send_series(w->stream->x, slice_of(all->series.data, all->series.len));
    buf_clear(&all->series);
    etcd_stream_count_queue(w->stream);
    w->told = all->batch_revision;
    w->busy = true;
}

static const struct buf *shared_header(struct etcd_watches *all, kv_version revision)
{
    struct etcd_watch_header *h = &all->headers[revision % ETCD_WATCH_HEADERS];
    uint64_t iteration_us = loop_now_us(all->api->loop);
    if (h->revision != revision || h->iteration_us != iteration_us) {
        h->revision = revision;
        h->iteration_us = iteration_us;
        buf_clear(&h->bytes);
        ASSERT(etcd_header(all->api, revision, &h->bytes) == 0);
    }
    return &h->bytes;
}

/* ---- revisions ---- */

static void end_step(struct etcd_watcher *w)
{
    const struct step_run run = {w->step, w->step_begins, (uint32_t)w->events.len};
    ASSERT(buf_append(&w->steps, &run, sizeof(run)) == 0);
    w->step_begins = run.ends;
}

static int compare_runs(const void *left, const void *right)
{
    const struct step_run *a = left, *b = right;
    if (a->step != b->step)
        return a->step < b->step ? -1 : 1;
    return (a->begins > b->begins) - (a->begins < b->begins);
}

static void append_in_order(struct etcd_watcher *w, struct buf *out)
{
    end_step(w);
    struct step_run *runs = (void *)w->steps.data;
    size_t count = w->steps.len / sizeof(*runs);
    qsort(runs, count, sizeof(*runs), compare_runs);
    for (size_t i = 0; i < count; i++)
        ASSERT(buf_append(out, w->events.data + runs[i].begins, runs[i].ends - runs[i].begins) ==
               0);
}

static void forget_revision(struct etcd_watcher *w)
{
    w->stream->all->bytes -= w->events.len;
    buf_release(&w->events);
    buf_release(&w->steps);
    w->step_begins = 0;
}

/* Makes the revision a response of the series. The buffer of its events is kept until the run ends. */
static void add_to_series(struct etcd_watcher *w, size_t share)
{
    struct etcd_watches *all = w->stream->all;
    const struct buf *header = shared_header(all, w->revision);
    size_t mark = grpc_series_open(&all->series);
    buf_append(&all->series, header->data, header->len);
    if (w->id != 0)
        protobuf_put_number(WATCH_ID_FIELD, (uint64_t)w->id, &all->series);
    buf_append(&all->series, w->events.data, w->events.len);
    grpc_series_close(mark, &all->series);
    all->bytes -= w->events.len;
    buf_clear(&w->events);
    all->batch_revision = w->revision;
    if (all->series.len > share)
        send_series(w);
}

/* Moves the revision to the batch. A revision that exceeds the share is sent alone and at once. */
static void add_to_batch(struct etcd_watcher *w, size_t share)
{
    struct etcd_watches *all = w->stream->all;
    if (all->batch.len + w->events.len > share)
        send_batch(w);
    if (w->steps.len > 0) {
        append_in_order(w, &all->batch);
    } else if (all->batch.len > 0) {
        ASSERT(buf_append(&all->batch, w->events.data, w->events.len) == 0);
    } else {
        all->bytes -= w->events.len;
        all->batch = w->events;
        buf_init(&w->events, ETCD_WATCH_RESPONSE_BYTES);
    }
    forget_revision(w);
    all->batch_revision = w->revision;
    if (all->borrower == w) {
        all->borrower = nullptr;
        all->debtor = w->stream;
    }
    if (all->batch.len > share || all->debtor == w->stream || w->revision > w->began)
        send_batch(w);
}

/* The series is a shortcut for the usual revision, which is small and needs no sorting. */
static void complete_revision(struct etcd_watcher *w, size_t share)
{
    bool alone = w->revision > w->began;
    bool plain = w->events.len <= share && w->events.len <= etcd_fragment_bytes &&
                 w->steps.len == 0 && w->stream->all->borrower != w;
    if (alone)
        send_batch(w);
    if (alone && plain) {
        add_to_series(w, share);
    } else {
        send_series(w);
        add_to_batch(w, share);
    }
}

/* ---- the sink ---- */

void etcd_events_init(struct etcd_watcher *w)
{
    buf_init(&w->events, ETCD_WATCH_RESPONSE_BYTES);
    buf_init(&w->steps, ETCD_WATCH_RESPONSE_BYTES);
}

static bool may_begin(const struct etcd_stream *s, kv_version revision, size_t share)
{
    if (s->task == ETCD_STREAM_REACHING && revision > s->goal)
        return false;
    return s->queued < QUEUE_BYTES_MAX && s->queued < share * s->count;
}

/* A revision is copied on its way, and the event loop translates it to JSON in one go. JSON therefore gets more than
 * the least only for the puts of a long transaction. */
static size_t revision_bytes_max(const struct etcd_stream *s)
{
    enum { LEAST_BYTES = 64 << 20, MEMORY_SHARE = 8, EVENT_OVERHEAD_BYTES = 64 };
    const struct etcd_api *api = s->x->api;
    const uint64_t largest_txn =
        api->message_bytes + (uint64_t)api->settings.txn_ops * EVENT_OVERHEAD_BYTES;
    const uint64_t most = s->x->transport->json ? largest_txn : ETCD_REVISION_BYTES_MAX;
    const uint64_t share = budget_limit() / MEMORY_SHARE, bytes = share < most ? share : most;
    return bytes < LEAST_BYTES ? LEAST_BYTES : bytes;
}

bool etcd_events_take(struct api_call *call, const struct api_watch_event *e)
{
    struct etcd_watcher *w = (struct etcd_watcher *)call;
    struct etcd_stream *s = w->stream;
    size_t share = server_watch_share(&w->watch);
    if (!s->x)
        return false;
    if (w->events.len > 0 && e->version != w->revision)
        complete_revision(w, share);
    if (w->filters & 1u << (e->deleted ? ETCD_FILTER_NODELETE : ETCD_FILTER_NOPUT))
        return true;
    if (w->events.len == 0 && !may_begin(s, e->version, share)) {
        pause_in(w, &s->paused);
        return false;
    }
    w->revision = e->version;
    w->overflowed = w->events.len + e->encoded.len > revision_bytes_max(s);
    if (w->overflowed)
        return false;
    if (!may_grow(w, e->encoded.len)) {
        pause_in(w, &s->all->waiting);
        return false;
    }
    if (w->events.len > 0 && e->step != w->step)
        end_step(w);
    w->step = e->step;
    ASSERT(buf_append(&w->events, e->encoded.data, e->encoded.len) == 0);
    s->all->bytes += e->encoded.len;
    return true;
}

void etcd_events_flush(struct etcd_watcher *w)
{
    if (w->events.len > 0 && w->watch.position.next > w->revision)
        complete_revision(w, w->watch.watcher ? server_watch_share(&w->watch) : 0);
    send_series(w);
    send_batch(w);
    if (w->events.len == 0)
        buf_release(&w->events);
}

void etcd_events_release(struct etcd_watcher *w)
{
    struct etcd_watches *all = w->stream->all;
    unpause(w);
    forget_revision(w);
    if (all->borrower == w)
        all->borrower = nullptr;
    memory_freed(all);
}

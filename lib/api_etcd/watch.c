/*
 * The requests of a Watch stream, and the beginning and end of its watches; see watch_internal.h.
 *
 * etcd's clients treat a cancelled watch as final, and resume all watches of a stream that has ended
 * with Unavailable. A watch is therefore cancelled only if no other member could continue it. Any other
 * failure ends the stream. That includes the revocation of a token, because clientv3 logs in again for
 * each new stream.
 */
#include <stdio.h>
#include <string.h>

#include "lib/api_etcd/errors_internal.h"
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/watch_internal.h"
#include "lib/base/budget.h"
#include "lib/base/mem.h"

enum { REPLIES_BYTES_MAX = 2 << 20 }; /* beyond this in its queue, a stream takes no request */

const uint32_t etcd_fragment_bytes = API_ETCD_BYTES - ETCD_WATCH_TAIL_BYTES;

static bool is_clogged(const struct etcd_stream *s)
{
    return s->queued > REPLIES_BYTES_MAX || !budget_allows_message(s->queued, 0);
}

/* ---- streams ---- */

static kv_version present(const struct etcd_stream *s)
{
    return server_present(s->all->api->server);
}

static void set_task(struct etcd_stream *s, enum etcd_stream_task task)
{
    bool held = task != ETCD_STREAM_IDLE || is_clogged(s);
    s->task = task;
    if (s->x && held != s->held)
        etcd_hold(s->x, held);
    s->held = held;
}

static void free_if_unused(struct etcd_stream *s)
{
    struct etcd_watches *all = s->all;
    if (s->x || s->count > 0 || s->closing)
        return;
    LIST_REMOVE(s, link);
    mem_free(s->slots);
    mem_free(s);
    if (!LIST_EMPTY(&all->streams))
        return;
    all->api->watches = nullptr;
    loop_timer_free(all->progress_timer);
    loop_timer_free(all->timer);
    etcd_watches_release_output(all);
    mem_free(all);
}

/* Notes that the exchange has ended. The remaining watches end when the server asks whether their
 * client is gone. */
static void abandon(struct etcd_stream *s)
{
    s->x = nullptr;
    etcd_stream_count_queue(s);
}

void etcd_stream_close(struct etcd_stream *s)
{
    abandon(s);
    s->closing = true;
    while (s->count > 0)
        server_watch_cancel(&s->watchers[s->count - 1]->watch);
    s->closing = false;
    free_if_unused(s);
}

/* Returns the place of the watch with this id, or the place that it would get. */
static size_t place_of(const struct etcd_stream *s, int64_t id)
{
    size_t low = 0, high = s->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (s->watchers[middle]->id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct etcd_watcher *find(const struct etcd_stream *s, int64_t id)
{
    size_t at = place_of(s, id);
    return at < s->count && s->watchers[at]->id == id ? s->watchers[at] : nullptr;
}

static void insert(struct etcd_stream *s, struct etcd_watcher *w)
{
    const size_t each = sizeof(struct etcd_watcher *);
    size_t at = place_of(s, w->id);
    if (s->count == s->space) {
        s->space = 2 * s->count + 1;
        struct etcd_watcher **slots = mem_alloc(s->space * each);
        if (s->count > 0)
            memcpy(slots, s->watchers, s->count * each);
        mem_free(s->slots);
        s->watchers = s->slots = slots;
    }
    memmove(s->watchers + at + 1, s->watchers + at, (s->count++ - at) * each);
    s->watchers[at] = w;
}

/* Removes a watcher from its stream's array. Ending all watches of a stream must not take quadratic
 * time. The shorter side of the array therefore moves, and a stream that has ended only counts its
 * watchers, unless it is cancelling them itself. */
static void take_out(struct etcd_stream *s, const struct etcd_watcher *w)
{
    const size_t each = sizeof(struct etcd_watcher *);
    const size_t at = s->x || s->closing ? place_of(s, w->id) : s->count - 1;
    s->count--;
    s->reached -= at < s->reached;
    if (at < s->count / 2) {
        memmove(s->watchers + 1, s->watchers, at * each);
        s->watchers++;
        s->space--;
    } else {
        memmove(s->watchers + at, s->watchers + at + 1, (s->count - at) * each);
    }
}

/* Patroni would go on waiting on a JSON stream whose only watch has been cancelled. */
static void close_if_spent(struct etcd_stream *s)
{
    if (s->x && s->x->transport->json && s->half_closed && s->has_lost && s->count == 0) {
        etcd_reply(s->x, nullptr);
        abandon(s);
    }
}

/* ---- progress ---- */

/* Returns the revision up to which the watch has sent all events. */
static kv_version sent_up_to(struct etcd_watcher *w)
{
    if (w->watch.watcher)
        server_watch_refresh(&w->watch);
    return (w->events.len > 0 ? w->revision : w->watch.position.next) - 1;
}

/* A watch that begins in the future gets no notification, because its client would resume from there. */
static void notify(struct etcd_watcher *w)
{
    kv_version revision = sent_up_to(w);
    if (revision > w->watch.position.index || revision == 0)
        return;
    w->told = revision;
    etcd_stream_tell(w->stream, revision, (struct etcd_watch_response){.watch_id = w->id});
}

static void notify_if_idle(struct etcd_watcher *w)
{
    const struct etcd_stream *s = w->stream;
    if (w->notifies && w->created && !w->busy && s->task != ETCD_STREAM_REACHING && !is_clogged(s))
        notify(w);
    w->busy = false;
}

static void await_progress(struct etcd_watches *all)
{
    loop_timer_at(all->progress_timer,
                  loop_now_us(all->api->loop) + all->api->settings.progress_ms * 1000);
}

static void progress_due(void *watches)
{
    struct etcd_watches *all = watches;
    struct etcd_stream *s;
    await_progress(all);
    LIST_FOREACH(s, &all->streams, link)
    for (size_t i = 0; s->x && i < s->count; i++)
        notify_if_idle(s->watchers[i]);
}

/* clientv3 panics if a reply for all watches follows soon after a cancellation that it has not asked
 * for. After such a cancellation, each remaining watch therefore gets a reply of its own. */
static void tell_progress(struct etcd_stream *s, kv_version revision)
{
    for (size_t i = 0; i < s->count; i++) {
        struct etcd_watcher *w = s->watchers[i];
        w->told = revision;
        if (s->revoked)
            etcd_stream_tell(s, revision, (struct etcd_watch_response){.watch_id = w->id});
    }
    if (!s->revoked)
        etcd_stream_tell(s, revision, (struct etcd_watch_response){.watch_id = ETCD_WATCH_ID_NONE});
}

/* Clients resume every watch of the stream from the reply, so it must be neither ahead of any watch nor
 * behind it. There is no such revision while a watch begins in the future, and the request is then
 * dropped, as it is by etcd. */
static void check_progress(struct etcd_stream *s)
{
    if (s->task != ETCD_STREAM_REACHING)
        return;
    while (s->reached < s->count && sent_up_to(s->watchers[s->reached]) >= s->goal)
        s->reached++;
    if (s->reached < s->count)
        return;
    tell_progress(s, s->goal);
    s->confirmer = nullptr;
    set_task(s, ETCD_STREAM_IDLE);
    etcd_stream_resume(s);
}

static bool confirmed(struct api_call *call, kv_version version)
{
    const struct etcd_watcher *w = (struct etcd_watcher *)call;
    struct etcd_stream *s = w->stream;
    if (!s->x || s->confirmer != w)
        return true;
    if (s->task == ETCD_STREAM_CONFIRMING) {
        s->goal = version;
        s->reached = 0;
        set_task(s, ETCD_STREAM_REACHING);
        for (size_t i = 0; i < s->count && s->confirmer; i++) {
            if (s->watchers[i]->watch.from > version + 1) {
                s->confirmer = nullptr;
                set_task(s, ETCD_STREAM_IDLE);
            }
        }
    }
    check_progress(s);
    return s->confirmer == nullptr;
}

static void request_progress(struct etcd_stream *s)
{
    if (s->count == 0) {
        s->confirmer = nullptr;
        tell_progress(s, present(s));
        set_task(s, ETCD_STREAM_IDLE);
        return;
    }
    s->confirmer = s->watchers[0];
    server_watch_confirm(&s->confirmer->watch, confirmed);
    set_task(s, ETCD_STREAM_CONFIRMING);
    etcd_stream_resume(s);
}

/* ---- the server's calls ---- */

static void tell_created(struct etcd_watcher *w, kv_version revision)
{
    w->created = true;
    w->began = revision;
    w->told = w->watch.from > 0 ? w->watch.from - 1 : revision;
    etcd_stream_tell(w->stream, revision,
                     (struct etcd_watch_response){.watch_id = w->id, .created = true});
    set_task(w->stream, ETCD_STREAM_IDLE);
}

static enum api_watch_demand flush(struct api_call *call, enum api_watch_flush why)
{
    struct etcd_watcher *w = (struct etcd_watcher *)call;
    struct etcd_stream *s = w->stream;
    const struct api_watch_position *at = &w->watch.position;
    if (!s->x)
        return API_WATCH_END;
    if (why == API_WATCH_BEGIN)
        tell_created(w, w->watch.from > 0 ? at->index : at->next - 1);
    etcd_events_flush(w);
    if (why == API_WATCH_PROGRESS && !s->all->progress_timer)
        notify_if_idle(w);
    check_progress(s);
    return w->overflowed ? API_WATCH_END : w->paused ? API_WATCH_PAUSE : API_WATCH_MORE;
}

/* A client resumes from the last revision that it was told. If that has left the history, it would get
 * a response without events anyway, namely the cancellation, so an unrequested notification is safe. */
static void part_with(struct etcd_watcher *w)
{
    bool helps = w->notifies || w->told <= server_watch_floor(w->stream->all->api->server);
    if (w->created && helps && sent_up_to(w) > w->told)
        notify(w);
}

/* clientv3 gives up at "no leader", which only a client that requires a leader expects. */
static void fail_stream(struct etcd_stream *s, const struct api_error *e)
{
    for (size_t i = 0; i < s->count; i++)
        part_with(s->watchers[i]);
    if (e->code == ERR_NO_LEADER && s->x->needs_leader)
        etcd_fail_error(s->x, e);
    else
        etcd_fail(s->x, GRPC_UNAVAILABLE, e->message);
    abandon(s);
}

/* A revision that is too large is reported as compacted, because that makes clients read the keys
 * again and watch from a later revision. */
static void tell_cancelled(struct etcd_watcher *w, const struct api_error *compacted)
{
    struct etcd_stream *s = w->stream;
    struct etcd_watch_response r = {.watch_id = w->id, .canceled = true};
    if (!w->created)
        tell_created(w, present(s));
    if (compacted) {
        r.compact_revision = (int64_t)compacted->oldest;
    } else if (w->overflowed) {
        r.compact_revision = (int64_t)w->revision + 1;
        r.cancel_reason =
            slice_str("the events of one revision are too large; read the keys again, "
                      "and watch from compact_revision or later");
    }
    etcd_stream_tell(s, present(s), r);
}

/* The reply to a request that creates no watch. */
static void tell_refused(struct etcd_stream *s, const char *why)
{
    etcd_stream_tell(s, present(s),
                     (struct etcd_watch_response){.watch_id = ETCD_WATCH_ID_NONE,
                                                  .created = true,
                                                  .canceled = true,
                                                  .cancel_reason = slice_str(why)});
    s->has_lost = true;
}

/* Clients compare the reason with the form in which Go prints a status. */
static void tell_denied(const struct etcd_watcher *w, const struct api_error *e)
{
    struct etcd_stream *s = w->stream;
    const char *text;
    char why[ERR_TEXT_BYTES];
    const char *status = grpc_status_name(etcd_status_for(s->x, e, &text));
    snprintf(why, sizeof(why), "rpc error: code = %s desc = %s", status, text);
    if (w->created) {
        s->revoked = true;
        etcd_stream_tell(s, present(s),
                         (struct etcd_watch_response){
                             .watch_id = w->id, .canceled = true, .cancel_reason = slice_str(why)});
        return;
    }
    if (w->numbered)
        s->next_id = w->id;
    set_task(s, ETCD_STREAM_IDLE);
    tell_refused(s, why);
}

/* No member of this cluster would serve the watch. */
static bool is_denied(const struct etcd_watcher *w, const struct api_error *e)
{
    return e->code == ERR_FORBIDDEN || e->code == ERR_WRONG_SHARD || e->code == ERR_CROSS_SHARD ||
           e->code == ERR_CORRUPT || (e->code == ERR_UNAUTHENTICATED && !w->created);
}

static bool done(struct api_call *call, const struct api_response *response)
{
    struct etcd_watcher *w = (struct etcd_watcher *)call;
    struct etcd_stream *s = w->stream;
    const struct api_error *e = response->error;
    if (s->x)
        etcd_events_flush(w);
    if (s->x && e && is_denied(w, e))
        tell_denied(w, e);
    else if (s->x && e && e->code != ERR_COMPACTED)
        fail_stream(s, e);
    else if (s->x)
        tell_cancelled(w, e);
    etcd_events_release(w);
    take_out(s, w);
    if (s->x && s->confirmer == w)
        request_progress(s);
    else if (s->x)
        check_progress(s);
    mem_free(w);
    s->has_lost = true;
    close_if_spent(s);
    free_if_unused(s);
    return true;
}

static bool gone(const struct api_call *call)
{
    return !((const struct etcd_watcher *)call)->stream->x;
}

/* ---- requests ---- */

static bool to_the_end(struct slice range_end)
{
    return range_end.len == 1 && range_end.data[0] == 0;
}

/* Returns why the watch cannot be created, or NULL. */
static const char *refusal(const struct etcd_stream *s, const struct etcd_watch_create_request *q)
{
    if (q->start_revision < 0)
        return etcd_errors[ETCD_COMPACTED].text;
    if (q->range_end.len > 0 && !to_the_end(q->range_end) &&
        slice_compare(q->key, q->range_end) >= 0)
        return "mvcc: watcher range is empty";
    if (q->watch_id != 0 && find(s, q->watch_id))
        return "mvcc: duplicate watch ID provided on the WatchStream";
    if (q->watch_id == ETCD_WATCH_ID_NONE)
        return "the watch ID -1 is reserved for responses that concern no single watch";
    return nullptr;
}

/* Bounds that are equal once they are cut select no key, and neither does the first of them alone. */
static void select_keys(struct api_watch *watch, struct span span)
{
    if (span.end.len == 0 || (!to_the_end(span.end) && slice_compare(span.key, span.end) == 0)) {
        watch->key = span.key;
        return;
    }
    watch->start = span.key;
    if (!to_the_end(span.end))
        watch->end = span.end;
}

static void create(struct etcd_stream *s, const struct etcd_watch_create_request *q)
{
    static const struct api_responder responder = {.done = done, .gone = gone};
    static const struct api_watch_sink sink = {etcd_events_take, flush};
    kv_version from = (kv_version)q->start_revision;
    struct etcd_watcher *w = mem_zalloc(sizeof(*w));
    while (q->watch_id == 0 && find(s, s->next_id))
        s->next_id++;
    w->stream = s;
    w->numbered = q->watch_id == 0;
    w->id = w->numbered ? s->next_id++ : q->watch_id;
    w->filters = q->filters;
    w->fragments = q->fragment;
    w->notifies = q->progress_notify;
    w->watch = (struct api_watch){.begin = from > 0 ? API_WATCH_VERSION : API_WATCH_NOW,
                                  .from = from < API_NUMBER_MAX ? from : API_NUMBER_MAX,
                                  .values = true,
                                  .before = q->prev_kv,
                                  .ignores_puts = q->filters >> ETCD_FILTER_NOPUT & 1,
                                  .wait_ms = API_WATCH_FOREVER,
                                  .etcd = true,
                                  .patient = !s->x->needs_leader,
                                  .serializable = !s->x->needs_leader && from > 0,
                                  .encoder = etcd_event_encode,
                                  .sink = &sink};
    select_keys(&w->watch, span_of(q->key, q->range_end));
    etcd_events_init(w);
    etcd_call_init(&w->call, s->x, API_WATCH, &responder);
    w->call.request.watch = &w->watch;
    w->call.request.caller.holds_login = false; /* as in etcd, a new watch needs a current login */
    insert(s, w);
    set_task(s, ETCD_STREAM_CREATING);
    server_submit(s->all->api->server, &w->call);
}

/* The stream may have been freed when these return 0. */
static int serve_create(struct etcd_stream *s, struct slice message, struct err *err)
{
    struct etcd_watch_create_request q = {};
    int code = protobuf_decode(message, &etcd_watch_create_request_message, &q, err);
    if (code != 0)
        return code;
    if (q.key.len == 0)
        q.key = slice_of("", 1); /* the least key */
    const char *why = refusal(s, &q);
    if (why)
        tell_refused(s, why);
    else
        create(s, &q);
    return 0;
}

static int serve_cancel(struct etcd_stream *s, struct slice message, struct err *err)
{
    struct etcd_watch_cancel_request q = {};
    int code = protobuf_decode(message, &etcd_watch_cancel_request_message, &q, err);
    struct etcd_watcher *w = code == 0 ? find(s, q.watch_id) : nullptr;
    if (w)
        server_watch_cancel(&w->watch);
    return code;
}

/* As in etcd, a request of an unknown kind, or for an unknown watch, gets no reply. */
static void serve_request(struct etcd_exchange *x, struct slice message)
{
    struct etcd_stream *s = x->handler;
    struct etcd_watch_request q = {};
    struct err err;
    set_task(s, ETCD_STREAM_IDLE); /* this holds the stream if its client reads no replies */
    int code = protobuf_decode(message, &etcd_watch_request_message, &q, &err);
    if (code == 0 && q.which == ETCD_WATCH_CREATE)
        code = serve_create(s, q.create_request, &err);
    else if (code == 0 && q.which == ETCD_WATCH_CANCEL)
        code = serve_cancel(s, q.cancel_request, &err);
    else if (code == 0 && q.which == ETCD_WATCH_PROGRESS)
        request_progress(s);
    if (code != 0) {
        etcd_fail(x, GRPC_INVALID_ARGUMENT, err.text);
        etcd_stream_close(s);
    }
}

static void half_closed(struct etcd_exchange *x)
{
    struct etcd_stream *s = x->handler;
    s->half_closed = true;
    close_if_spent(s);
    free_if_unused(s);
}

static void drained(struct etcd_exchange *x)
{
    struct etcd_stream *s = x->handler;
    etcd_stream_count_queue(s);
    set_task(s, s->task);
    etcd_stream_resume(s);
}

static void left(struct etcd_exchange *x)
{
    struct etcd_stream *s = x->handler;
    etcd_reply(x, nullptr);
    etcd_stream_close(s);
}

static struct etcd_watches *watches_of(struct etcd_api *api)
{
    if (!api->watches) {
        api->watches = mem_zalloc(sizeof(*api->watches));
        api->watches->api = api;
        api->watches->timer = loop_timer_new(api->loop, etcd_watches_evict, api->watches);
        etcd_watches_init_output(api->watches);
        TAILQ_INIT(&api->watches->waiting);
        if (api->settings.progress_ms > 0) {
            api->watches->progress_timer = loop_timer_new(api->loop, progress_due, api->watches);
            await_progress(api->watches);
        }
    }
    return api->watches;
}

void etcd_watch(struct etcd_exchange *x, struct slice)
{
    static const struct etcd_follower follower = {
        .request = serve_request, .half_closed = half_closed, .drained = drained, .left = left};
    struct etcd_stream *s = mem_zalloc(sizeof(*s));
    s->x = x;
    s->all = watches_of(x->api);
    TAILQ_INIT(&s->paused);
    LIST_INSERT_HEAD(&s->all->streams, s, link);
    x->handler = s;
    x->follower = &follower;
}

/* The beginning and the end of watches; see watch_feed_internal.h. */
#include <inttypes.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/server/watch/watch_feed_internal.h"

enum {
    SWEEP_US = 100000,
    SWEEP_ETCD_WATCHES = 8192, /* in one sweep; only memory bounds their number */
    CHECK_US = 1000000,        /* between the checks of a watch for a token that has expired */
    SHARE_MAX_BYTES = 128 << 10,
};

static struct watchers *kind_of(const struct watcher *w)
{
    return w->call->request.watch->etcd ? &w->watches->etcd : &w->watches->native;
}

/* ---- the end ---- */

void watcher_end(struct watcher *w, const struct api_error *e)
{
    struct watches *ws = w->watches;
    struct api_call *call = w->call;
    watcher_detach(w);
    watcher_move(w, nullptr);
    watch_read_index_forget(w);
    TAILQ_REMOVE(&ws->all, w, all_link);
    TAILQ_REMOVE(kind_of(w), w, kind_link);
    ws->open--;
    ws->etcd_open -= call->request.watch->etcd;
    ASSERT(TAILQ_EMPTY(&ws->all) == (ws->open == 0) && ws->etcd_open <= ws->open);
    buf_release(&w->at.key);
    mem_free(w);
    call->request.watch->watcher = nullptr;
    api_finish(call, &(struct api_response){.error = e,
                                            .index = e ? 0 : call->request.watch->position.index});
}

void watcher_fail(struct watcher *w, int code, const char *why)
{
    struct api_error e;
    api_error_set(&e, code, OUTCOME_NONE, "%s", why);
    e.retryable |= code == ERR_TIMEOUT;
    watcher_end(w, &e);
}

void watcher_end_compacted(struct watcher *w, kv_version needed, kv_version oldest,
                           const char *cause)
{
    struct api_error e;
    api_error_set(&e, ERR_COMPACTED, OUTCOME_NONE,
                  "the watch needs version %" PRIu64 ", but %sthe history begins at %" PRIu64
                  "; begin again with from=0",
                  needed, cause, oldest);
    e.has_oldest = true;
    e.oldest = oldest;
    w->watches->compacted++;
    watcher_end(w, &e);
}

void watcher_end_trimmed(struct watcher *w)
{
    const struct watch_pass *p = &w->watches->pass;
    const struct kv_restored *restored = member_restored(w->watches->server->member);
    /* etcd names the revision of the compaction, which can be read, even if the history lacks its events. */
    const bool below_request = w->at.version < p->floor && p->compacted_by_request == p->floor;
    watcher_end_compacted(w, w->at.version,
                          !w->call->request.watch->etcd ? p->floor + 1
                          : below_request               ? p->floor
                                                        : p->compacted,
                          w->at.version <= restored->begins
                              ? "this cluster has since been restored from a backup, and "
                              : "");
}

static void end_all(struct watches *ws, int code, const char *why)
{
    while (!TAILQ_EMPTY(&ws->all))
        watcher_fail(TAILQ_FIRST(&ws->all), code, why);
}

static bool has_joined_another(const struct watches *ws, const struct replica *replica)
{
    return !mirror_owns(replica_header(replica)->mirror_role) ||
           (ws->shards && !digest_equal(ws->shards->store, ws->shards->self));
}

/* Ends a watch whose position is from before this cluster joined another. A client that resumed at
 * the other cluster, from a position of this one, would miss the other's first events. */
static void end_void(struct watcher *w, kv_version from, const struct state_header *h)
{
    watcher_end_compacted(w, from, MAX(from, MAX(h->floor, h->joined_version)) + 1,
                          "that is from before this cluster joined another, so ");
}

static void end_void_resumptions(struct watches *ws, const struct state_header *h)
{
    for (struct watcher *w = TAILQ_FIRST(&ws->starting); w && h->joined_version > 0;) {
        const struct api_watch *q = w->call->request.watch;
        if (q->begin != API_WATCH_VERSION || !join_voids(h, q->from)) {
            w = TAILQ_NEXT(w, link);
            continue;
        }
        end_void(w, q->from, h);
        w = TAILQ_FIRST(&ws->starting);
    }
}

static void end_former_history(struct watches *ws, const struct state_header *h)
{
    for (struct watcher *w = TAILQ_FIRST(&ws->all); w;) {
        if (w->list == &ws->starting) {
            w = TAILQ_NEXT(w, all_link);
            continue;
        }
        end_void(w, w->at.version, h);
        w = TAILQ_FIRST(&ws->all); /* ending one watch can end others of its stream */
    }
}

void watches_end_if_unfit(struct watches *ws)
{
    const struct replica *replica = member_replica(ws->server->member);
    if (replica && ws->is_empty && has_joined_another(ws, replica))
        end_former_history(ws, replica_header(replica));
    if (replica)
        end_void_resumptions(ws, replica_header(replica));
    if (replica && replica_removed(replica)) {
        end_all(ws, ERR_REMOVED, "this node was removed from the cluster");
    } else if (replica && replica_refuses_clients(replica)) {
        end_all(ws, ERR_NO_LEADER, REPLICA_UNUSABLE);
    } else if (replica && replica_diverged(replica)) {
        end_all(ws, ERR_NO_LEADER,
                "this node's state differs from that of a majority, so it serves no watches; use "
                "another node");
    } else if (replica && !mirror_owns(replica_header(replica)->mirror_role)) {
        end_all(ws, ERR_STANDBY, "this cluster does not own the keys");
    }
}

struct state_scan watcher_keys(const struct watcher *w)
{
    return (struct state_scan){.start = w->feed->selection.low, .end = w->feed->selection.high};
}

/* Ends the watches that the guard now refuses. Ending one watch can end others of its stream, so
 * the refused ones are first moved to a list. Returns whether there were any. */
static bool end_refused(struct watches *ws, bool only_native)
{
    struct watchers refused = TAILQ_HEAD_INITIALIZER(refused);
    struct watcher *w;
    struct err err;
    for (w = TAILQ_FIRST(only_native ? &ws->native : &ws->all); w;
         w = only_native ? TAILQ_NEXT(w, kind_link) : TAILQ_NEXT(w, all_link)) {
        if (guard_check_again(ws->server, w->call, nullptr) != 0)
            watcher_move(w, &refused);
    }
    bool any = !TAILQ_EMPTY(&refused);
    while ((w = TAILQ_FIRST(&refused)) != nullptr) {
        err_set(&err, ERR_UNAUTHENTICATED, "the token has expired");
        guard_check_again(ws->server, w->call, &err);
        watcher_fail(w, err.code, err.text);
    }
    return any;
}

static bool needs_rights(const struct watches *ws)
{
    return server_auth_enabled(ws->server) || exposure_is_closed(ws->server);
}

/* The check is repeated, because ending one watch can also resume a refused one, which thereby
 * leaves the list of end_refused. */
void watches_check_rights(struct watches *ws, bool only_evictions)
{
    bool again = needs_rights(ws);
    while (again)
        again = end_refused(ws, only_evictions);
}

/* ---- the beginning ---- */

void watch_serve(struct server *s, struct api_call *call)
{
    struct watches *ws = s->watches;
    uint64_t now_us = loop_now_us(s->loop);
    uint8_t space[WATCH_BOUND_BYTES];
    struct watch_selection selection;
    struct err err;
    if (watch_admit(ws, call->request.watch, space, &selection, &err) != 0) {
        api_refuse_err(call, &err);
        return;
    }
    struct watcher *w = mem_zalloc(sizeof(*w));
    call->request.watch->watcher = w;
    w->watches = ws;
    w->call = call;
    w->round = ws->asked + 1;
    w->until = WATCH_ENDLESS;
    w->deadline_us =
        call->request.watch->patient ? UINT64_MAX : now_us + call->request.timeout_ms * 1000;
    buf_init(&w->at.key, LIMIT_KEY_BYTES);
    watcher_attach(w, &selection);
    watcher_move(w, &ws->starting);
    TAILQ_INSERT_TAIL(&ws->all, w, all_link);
    TAILQ_INSERT_TAIL(kind_of(w), w, kind_link);
    ws->etcd_open += call->request.watch->etcd;
    if (ws->open++ == 0)
        loop_timer_at(ws->sweep, now_us + SWEEP_US);
    ws->read_index_wanted = ws->local_due = true;
}

void watcher_begin(struct watcher *w, uint64_t now_us)
{
    const struct watch_pass *p = &w->watches->pass;
    const struct api_watch *q = w->call->request.watch;
    enum watch_place place = w->watches->shards ? watch_shard_admit(w) : WATCH_HERE;
    if (place == WATCH_UNDECIDED) { /* the next sweep asks for another read index */
        w->round = w->watches->asked + 1;
        watcher_move(w, &w->watches->starting);
    }
    if (place != WATCH_HERE)
        return;
    w->began = p->version;
    w->began_us = now_us;
    w->at.version = q->begin == API_WATCH_VERSION ? q->from : p->version + 1;
    if (w->at.version <= w->watches->cut)
        w->watches->began_us = now_us;
    w->at.initial = q->begin == API_WATCH_STATE;
    w->deadline_us = q->wait_ms == API_WATCH_FOREVER ? UINT64_MAX : now_us + q->wait_ms * 1000;
    w->progress_us = now_us + API_WATCH_PROGRESS_MS * UINT64_C(1000);
    w->why = API_WATCH_BEGIN;
    bool refused = q->etcd && w->at.version < p->compacted_by_request;
    if ((q->etcd && w->at.version == p->floor && p->compacted == p->floor) ||
        (w->at.version == STATE_FIRST_VERSION && p->begun == STATE_FIRST_VERSION))
        w->at.version++;
    if (refused)
        watcher_end_trimmed(w);
    else if (w->at.version <= p->floor) /* it is accepted only once it has passed the floor */
        watcher_move(w, &w->watches->behind);
    else
        watcher_wake(w);
}

/* ---- time ---- */

static int check_if_due(struct watcher *w, uint64_t now_us, struct err *err)
{
    if (now_us < w->check_us)
        return 0;
    w->check_us = now_us + CHECK_US;
    return needs_rights(w->watches) ? guard_check_again(w->watches->server, w->call, err) : 0;
}

static void sweep_watcher(struct watcher *w, uint64_t now_us)
{
    const struct watches *ws = w->watches;
    bool patient = w->call->request.watch->patient;
    struct err err;
    if (check_if_due(w, now_us, &err) != 0) {
        watcher_fail(w, err.code, err.text);
    } else if (w->list == &ws->starting) {
        if (now_us >= w->deadline_us)
            watcher_fail(w, ERR_TIMEOUT,
                         "this node could not confirm in time that it is up to date");
        else if (patient && w->call->responder->gone(w->call))
            watcher_end(w, nullptr);
    } else if (!patient && watch_read_index_overdue(ws, now_us)) {
        watcher_fail(
            w, ERR_NO_LEADER,
            "this node cannot confirm with a leader that it is up to date; use another node");
    } else if (w->why != API_WATCH_BEGIN && w->call->responder->gone(w->call)) {
        watcher_end(w, nullptr);
    } else if (watcher_holds_too_much(w, now_us)) {
        watcher_fall_behind(w);
    } else if (now_us >= w->progress_us && w->why != API_WATCH_BEGIN) {
        w->progress_us = now_us + API_WATCH_PROGRESS_MS * UINT64_C(1000);
        w->why = API_WATCH_PROGRESS;
        watcher_wake(w);
    } else if (now_us >= w->deadline_us && w->feed->shared) {
        watcher_wake(w);
    }
}

/* Sweeps `count` watchers of one API. Each watcher that is visited goes to the end of the list, so
 * the next sweep continues with the others. */
static void sweep_some(struct watchers *kind, uint64_t count, uint64_t now_us)
{
    for (struct watcher *w; count > 0 && (w = TAILQ_FIRST(kind)) != nullptr; count--) {
        TAILQ_REMOVE(kind, w, kind_link);
        TAILQ_INSERT_TAIL(kind, w, kind_link);
        sweep_watcher(w, now_us);
    }
}

static void sweep(void *watches)
{
    struct watches *ws = watches;
    uint64_t now_us = clock_now_us();
    watches_end_if_unfit(ws);
    sweep_some(&ws->native, ws->open - ws->etcd_open, now_us);
    sweep_some(&ws->etcd, MIN(ws->etcd_open, SWEEP_ETCD_WATCHES), now_us);
    if (ws->open == 0)
        return;
    watch_read_index_tick(ws, now_us);
    ws->local_due = true;
    loop_timer_at(ws->sweep, now_us + SWEEP_US);
    loop_wake_send(ws->wake);
}

/* ---- for the front ends ---- */

void server_watch_resume(struct api_watch *watch)
{
    struct watcher *w = watch->watcher;
    if (!w || !w->paused)
        return;
    w->paused = false;
    watcher_wake(w);
    loop_wake_send(w->watches->wake);
}

void server_watch_cancel(struct api_watch *watch)
{
    if (watch->waiting)
        guard_cancel(watch->waiting);
    else
        watcher_end(watch->watcher, nullptr);
}

size_t server_watch_share(const struct api_watch *watch)
{
    size_t bytes = WATCH_SHARES_BYTES / (watch->watcher->watches->open + 1);
    return bytes < WATCH_SHARE_MIN_BYTES ? WATCH_SHARE_MIN_BYTES
           : bytes > SHARE_MAX_BYTES     ? SHARE_MAX_BYTES
                                         : bytes;
}

kv_version server_watch_floor(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    return replica ? replica_header(replica)->floor : 0;
}

/* ---- life cycle ---- */

static void woken([[maybe_unused]] void *watches)
{
    /* the work is done at the end of the loop iteration */
}

struct watches *watches_new(struct server *s)
{
    struct watches *ws = mem_zalloc(sizeof(*ws));
    ws->server = s;
    ws->pass.member = s->member;
    ws->sweep = loop_timer_new(s->loop, sweep, ws);
    ws->gathered = loop_timer_new(s->loop, woken, ws);
    ws->wake = loop_wake_new(s->loop, woken, ws);
    prng_seed(&ws->prng, random_id());
    TAILQ_INIT(&ws->all);
    TAILQ_INIT(&ws->native);
    TAILQ_INIT(&ws->etcd);
    TAILQ_INIT(&ws->starting);
    TAILQ_INIT(&ws->ready);
    TAILQ_INIT(&ws->behind);
    TAILQ_INIT(&ws->gathering);
    TAILQ_INIT(&ws->large);
    TAILQ_INIT(&ws->confirming);
    return ws;
}

void watches_stop(struct watches *ws)
{
    ws->stopped = true;
    end_all(ws, ERR_SHUTTING_DOWN, "this node is shutting down");
}

void watches_free(struct watches *ws)
{
    ASSERT(ws->open > 0 || (ws->sharing == 0 && ws->held_bytes == 0 && ws->private_bytes == 0));
    watch_feeds_prune(ws);
    loop_timer_free(ws->sweep);
    loop_timer_free(ws->gathered);
    loop_wake_free(ws->wake);
    mem_free(ws->shards);
    mem_free(ws);
}

struct watch_stats watches_stats(const struct watches *ws)
{
    return (struct watch_stats){.open = ws->open,
                                .behind = ws->open - ws->sharing,
                                .etcd = ws->etcd_open,
                                .events = ws->events,
                                .compacted = ws->compacted};
}

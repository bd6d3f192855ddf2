/* The loop's side of a pass: which watchers it reads for, and what becomes of its results. */
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/server/watch/watch_feed_internal.h"

enum {
    ITERATION_DELIVERIES = 128, /* in one loop iteration; each may cost a system call at its end */
    ITERATION_US = 1000,
    ARRIVAL_US = 10000, /* more watches are expected for this long after one has begun */
    GATHER_US = 40000,
    PATIENCE_US = 500000, /* a watcher that has begun this long ago waits for no others */
};

static void copy_position(struct event_position *to, const struct event_position *from)
{
    to->version = from->version;
    to->key_len = from->key_len;
    memcpy(to->key, from->key, from->key_len);
}

/* Publishes the events of a pass to the feeds that it has touched. A feed whose last version is
 * unfinished stays in the list, so that its watchers learn of the end of that version even if no
 * more of it matches. After an error, each watcher reads for itself, because the error need not
 * concern one whose position lies in the future. */
static void publish_live(struct watches *ws, bool read, uint64_t now_us)
{
    struct watch_pass *p = &ws->pass;
    struct watch_feed *f, *next;
    bool good = read && p->live_code == 0;
    if (good)
        copy_position(&ws->live, &p->live);
    for (f = LIST_FIRST(&p->touched); f; f = next) {
        next = LIST_NEXT(f, touched_link);
        watch_feed_publish(ws, f, good, now_us);
        f->touched = f->touched_version == ws->live.version;
        if (!f->touched)
            LIST_REMOVE(f, touched_link);
    }
    for (struct watcher *w = good ? nullptr : TAILQ_FIRST(&ws->all); w; w = TAILQ_NEXT(w, all_link))
        if (w->feed->shared)
            watcher_fall_behind(w);
    watch_feeds_prune(ws);
    if (!ws->tree) {
        ws->live.version = ws->version + 1;
        ws->live.key_len = 0;
    }
}

static void put_first(struct watcher *w)
{
    watcher_move(w, nullptr);
    w->list = &w->watches->behind;
    TAILQ_INSERT_HEAD(w->list, w, link);
}

/* The watchers whose turn did not come return to the front, in their order. */
static void publish_slices(struct watches *ws, uint64_t now_us)
{
    const struct watch_pass *p = &ws->pass;
    for (uint32_t i = p->slice_count; i-- > 0;) {
        struct watch_feed *f = p->slices[i];
        struct watcher *w = f->owner;
        f->reading = false;
        bool bridging = f->bridge && f->end.version <= f->until;
        f->has_end = f->was_read && f->code == 0 && !bridging;
        if (f->was_read)
            watch_feed_publish(ws, f, f->has_end, now_us);
        if (!w) {
            watch_feed_free(f);
        } else if (!f->was_read || f->code == ERR_AGAIN) {
            put_first(w);
        } else if (f->code == ERR_COMPACTED) {
            watcher_end_trimmed(w);
        } else if (f->code != 0) {
            watcher_fail(w, f->code, p->err.text);
        } else if (bridging) {
            watcher_move(w, &ws->behind);
        }
    }
}

static void take_shards(struct watches *ws)
{
    struct watch_pass *p = &ws->pass;
    mem_free(ws->shards);
    ws->shards = p->shards;
    p->shards = nullptr;
    p->shard_revision = ws->shards->revision;
    if (p->shard_revision == 0) {
        mem_free(ws->shards);
        ws->shards = nullptr;
    }
    watch_shards_changed(ws);
}

/* ---- watches that begin without a leader ---- */

/* The conditions are those of a serializable read. Returns whether any watcher needs a pass. */
static bool choose_local(struct watches *ws)
{
    const struct server *s = ws->server;
    struct watcher *w;
    bool due = ws->local_due, any = false;
    ws->local_due = false;
    if (!due || member_leader(s->member) || server_catches_up(s) || monotonic_reads_need_index(s))
        return false;
    TAILQ_FOREACH(w, &ws->starting, link)
    {
        w->local = w->call->request.watch->serializable;
        any |= w->local;
    }
    return any;
}

/* Begins the waiting watches that this node's own state can serve. The state may be outdated, so a
 * watch that it would send elsewhere goes on waiting. */
static void begin_local(struct watches *ws, uint64_t now_us)
{
    struct watchers chosen = TAILQ_HEAD_INITIALIZER(chosen);
    struct watcher *w, *next;
    for (w = TAILQ_FIRST(&ws->starting); w; w = next) {
        next = TAILQ_NEXT(w, link);
        if (w->local && w->call->request.watch->from <= ws->version + 1 &&
            (!ws->shards || watch_shard_is_here(w)))
            watcher_move(w, &chosen);
        w->local = false;
    }
    while ((w = TAILQ_FIRST(&chosen)) != nullptr)
        watcher_begin(w, now_us);
}

/* ---- passes ---- */

static void passed(struct work *work)
{
    struct watches *ws = ((struct machine_read *)work)->owner;
    const struct watch_pass *p = &ws->pass;
    uint64_t now_us = clock_now_us();
    struct watcher *w;
    ws->passing = false;
    if (p->work.skipped)
        watches_stop(ws);
    if (p->shards)
        take_shards(ws);
    watches_end_if_unfit(ws);
    ws->is_empty = p->is_empty;
    ws->version = p->version;
    if (p->cut > 0) {
        ws->cut = p->cut;
        ws->cut_us = now_us;
    }
    publish_live(ws, !p->work.skipped, now_us);
    publish_slices(ws, now_us);
    watch_feeds_shed(ws, now_us);
    watch_read_index_passed(ws, now_us);
    while ((w = TAILQ_FIRST(&ws->starting)) != nullptr && w->round <= ws->served)
        watcher_begin(w, now_us);
    if (p->local)
        begin_local(ws, now_us);
}

/* The watches of a stream begin one after the other, so each would have a long scan to itself. While more are
 * arriving, such a scan therefore pauses between its steps. Returns the last version that it concerns, or 0. */
static kv_version gather(struct watches *ws, uint64_t now_us)
{
    uint64_t arrivals_end_us = ws->began_us + ARRIVAL_US, pause_end_us = ws->cut_us + GATHER_US;
    uint64_t until_us = arrivals_end_us < pause_end_us ? arrivals_end_us : pause_end_us;
    if (now_us < until_us) {
        loop_timer_at(ws->gathered, until_us);
        return ws->cut;
    }
    while (!TAILQ_EMPTY(&ws->gathering))
        put_first(TAILQ_LAST(&ws->gathering, watchers));
    return 0;
}

static void choose_slices(struct watches *ws, uint64_t now_us)
{
    struct watch_pass *p = &ws->pass;
    struct watcher *w;
    kv_version paused = gather(ws, now_us);
    p->slice_count = 0;
    p->cut = 0;
    p->most_bytes = budget_scaled(WATCH_SHARES_BYTES);
    p->has_space = ws->private_bytes <= budget_scaled(WATCH_PRIVATE_BYTES);
    if (p->has_space && !TAILQ_EMPTY(&ws->large))
        put_first(TAILQ_FIRST(&ws->large));
    while (p->slice_count < WATCH_PASS_SLICES && (w = TAILQ_FIRST(&ws->behind)) != nullptr) {
        watcher_move(w, nullptr);
        if (w->until == WATCH_ENDLESS && w->at.version > p->floor && watcher_share(w))
            continue;
        if (w->at.version <= paused && now_us < w->began_us + PATIENCE_US) {
            watcher_move(w, &ws->gathering);
            continue;
        }
        struct watch_feed *f = w->feed;
        watch_cursor_set(&f->end, w->at.version, slice_of(w->at.key.data, w->at.key.len));
        f->end.initial = w->at.initial;
        f->needs_space = f->was_read = false;
        f->priority = prng_next(&ws->prng);
        f->etcd = w->call->request.watch->etcd;
        f->ignores_puts = w->call->request.watch->ignores_puts;
        f->until = w->until;
        f->reading = true;
        p->slices[p->slice_count++] = f;
    }
    p->slice_bytes = p->most_bytes / (ws->open - ws->sharing + 1);
    p->slice_bytes =
        p->slice_bytes < WATCH_SHARE_MIN_BYTES ? WATCH_SHARE_MIN_BYTES : p->slice_bytes;
}

static void post_pass(struct watches *ws, uint64_t now_us)
{
    struct watch_pass *p = &ws->pass;
    watch_feeds_prune(ws);
    choose_slices(ws, now_us);
    bool unread = ws->tree && (ws->advanced || ws->live.version <= ws->version);
    p->local = choose_local(ws);
    if (!unread && !p->local && p->slice_count == 0 && ws->indexed == ws->served)
        return;
    ws->passing = true;
    ws->advanced = false;
    p->round = ws->indexed;
    p->tree = ws->tree;
    copy_position(&p->live, &ws->live);
    p->work = (struct machine_read){
        .work.done = passed, .owner = ws, .request = &p->handle, .evaluate = watch_pass_evaluate};
    machine_post_read(member_machine(p->member), &p->work);
}

void watches_applied(struct watches *ws)
{
    ws->advanced = true;
}

/* The state machine accepts no work while a snapshot replaces its file. */
void watches_iterate(struct watches *ws, uint64_t now_us)
{
    struct replica *replica = member_replica(ws->server->member);
    struct watcher *w;
    if (ws->open == 0 && ws->read_index_state == WATCH_READ_INDEX_IDLE && !ws->read_index_wanted &&
        !ws->tree && locks_waiting(ws->server->locks) == 0)
        return;
    replica_note_demand(replica, now_us);
    watch_read_index_iterate(ws, replica, now_us);
    for (int n = 0; (w = TAILQ_FIRST(&ws->ready)) != nullptr; n++) {
        if (n == ITERATION_DELIVERIES || (n > 0 && clock_now_us() > now_us + ITERATION_US)) {
            loop_wake_send(ws->wake);
            break;
        }
        watcher_deliver(w, now_us);
    }
    if (replica_refuses_clients(replica))
        watches_end_if_unfit(ws);
    else if (!ws->passing && !ws->stopped && !replica_installing(replica))
        post_pass(ws, now_us);
}

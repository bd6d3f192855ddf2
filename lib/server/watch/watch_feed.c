/* Feeds: the queues between the passes and the front ends; see watch_feed_internal.h. */
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/server/watch/watch_feed_internal.h"

enum {
    HOLD_US = 1000000,   /* a watcher may keep an event this long, unless memory is short */
    STALL_US = 100000,   /* or until its client has taken nothing for this long, if others wait */
    LAG_BYTES = 1 << 20, /* after HOLD_US, a shared feed keeps no more than this for it */
};

void watch_cursor_set(struct watch_cursor *c, kv_version version, struct slice key)
{
    c->version = version;
    buf_clear(&c->key);
    buf_append(&c->key, key.data, key.len);
}

void watcher_move(struct watcher *w, struct watchers *list)
{
    if (w->list)
        TAILQ_REMOVE(w->list, w, link);
    w->list = list;
    if (list)
        TAILQ_INSERT_TAIL(list, w, link);
}

void watcher_wake(struct watcher *w)
{
    if (!w->paused && !w->feed->reading && w->list != &w->watches->ready)
        watcher_move(w, &w->watches->ready);
}

/* ---- queues ---- */

static void link_free(struct watches *ws, struct watch_feed *f, struct watch_link *link)
{
    struct watch_note *n = link->note;
    size_t bytes = sizeof(*link);
    if (f->last == link)
        f->last = nullptr;
    mem_free(link);
    if (--n->links == 0) {
        bytes += n->bytes;
        if (ws->largest == n)
            ws->largest = nullptr;
        mem_free(n->text);
        mem_free(n);
    }
    ws->held_bytes -= bytes;
    ws->private_bytes -= f->shared ? 0 : bytes;
}

static void count_link(struct watches *ws, struct watch_feed *f, struct watch_link *link)
{
    struct watch_note *n = link->note;
    size_t bytes = sizeof(*link) + (n->counted ? 0 : n->bytes);
    n->counted = true;
    ws->held_bytes += bytes;
    ws->private_bytes += f->shared ? 0 : bytes;
    if (!ws->largest || n->bytes > ws->largest->bytes)
        ws->largest = n;
    f->appended += sizeof(*link) + n->bytes;
    link->offset = f->appended;
}

void watch_feed_publish(struct watches *ws, struct watch_feed *f, bool keep, uint64_t now_us)
{
    struct watch_link *first = keep && f->members > 0 ? f->fresh : nullptr, *next;
    struct watcher *w;
    for (struct watch_link *link = f->fresh; link; link = next) {
        next = link->next;
        link->since_us = now_us;
        link->readers = f->members;
        count_link(ws, f, link);
        if (!first)
            link_free(ws, f, link);
    }
    f->fresh = nullptr;
    if (first && f->last)
        f->last->next = first;
    if (first)
        f->last = f->fresh_last;
    if (f->owner) {
        f->owner->head = first;
        watcher_wake(f->owner);
    }
    for (w = TAILQ_FIRST(&f->idle); w; w = TAILQ_NEXT(w, idle_link)) {
        w->head = first;
        watcher_wake(w);
    }
    if (first)
        TAILQ_INIT(&f->idle);
}

static void pass_link(struct watcher *w)
{
    struct watch_link *link = w->head;
    w->head = link->next;
    if (--link->readers == 0)
        link_free(w->watches, w->feed, link);
    if (!w->head && w->feed->shared)
        TAILQ_INSERT_TAIL(&w->feed->idle, w, idle_link);
}

/* Advances the position over everything that the feed has found not to match. */
static void catch_up(struct watcher *w)
{
    const struct event_position *live = &w->watches->live;
    struct watch_feed *f = w->feed;
    if (w->head) {
        const struct api_watch_event *e = &w->head->note->event;
        if (!e->initial && e->version > w->at.version)
            watch_cursor_set(&w->at, e->version, slice_str(""));
    } else if (f->shared && live->version >= w->at.version) {
        watch_cursor_set(&w->at, live->version, slice_of(live->key, live->key_len));
    } else if (f->has_end) {
        watch_cursor_set(&w->at, f->end.version, slice_of(f->end.key.data, f->end.key.len));
        w->at.initial = f->end.initial;
        f->has_end = false;
    }
}

static void show_position(const struct watcher *w)
{
    w->call->request.watch->position = (struct api_watch_position){
        .next = w->at.initial ? 0 : w->at.version,
        .index = w->at.initial                    ? w->at.version - 1
                 : w->until < w->watches->version ? w->until
                                                  : w->watches->version};
}

void server_watch_refresh(struct api_watch *watch)
{
    catch_up(watch->watcher);
    show_position(watch->watcher);
}

/* ---- membership of feeds ---- */

static struct watch_feed *feed_new(const struct watch_selection *s)
{
    struct watch_feed *f = mem_zalloc(sizeof(*f) + s->low.len + s->high.len);
    f->selection = *s;
    f->selection.low.data = memcpy(f->bounds, s->low.data, s->low.len);
    f->selection.high.data = memcpy(f->bounds + s->low.len, s->high.data, s->high.len);
    buf_init(&f->end.key, LIMIT_KEY_BYTES);
    TAILQ_INIT(&f->idle);
    return f;
}

void watch_feed_free(struct watch_feed *f)
{
    ASSERT(f->members == 0 && !f->last && !f->fresh);
    buf_release(&f->end.key);
    bridge_free(f->bridge);
    mem_free(f);
}

static void enter_private(struct watcher *w, struct watch_feed *f)
{
    w->feed = f;
    f->owner = w;
    f->members = 1;
}

void watcher_attach(struct watcher *w, const struct watch_selection *selection)
{
    enter_private(w, feed_new(selection));
}

/* Takes a watcher out of its feed. A feed that a pass may be using is freed after that pass. */
static void leave(struct watcher *w)
{
    struct watch_feed *f = w->feed;
    while (w->head)
        pass_link(w);
    w->feed = nullptr;
    f->owner = nullptr;
    f->members--;
    if (f->shared) {
        TAILQ_REMOVE(&f->idle, w, idle_link);
        w->watches->sharing--;
        if (f->members == 0)
            SLIST_INSERT_HEAD(&w->watches->unused, f, unused_link);
    } else if (!f->reading) {
        watch_feed_free(f);
    }
}

void watcher_detach(struct watcher *w)
{
    catch_up(w);
    show_position(w);
    leave(w);
}

void watch_feeds_prune(struct watches *ws)
{
    struct watch_feed *f;
    while ((f = SLIST_FIRST(&ws->unused)) != nullptr) {
        SLIST_REMOVE_HEAD(&ws->unused, unused_link);
        if (f->touched)
            LIST_REMOVE(f, touched_link);
        ws->tree = watch_index_remove(ws->tree, f);
        watch_feed_free(f);
    }
}

bool watcher_share(struct watcher *w)
{
    struct watches *ws = w->watches;
    kv_version unread = ws->live.version + (ws->live.key_len > 0);
    if (w->at.initial || w->at.key.len > 0 || w->at.version < unread)
        return false;
    struct watch_feed *f = watch_index_find(ws->tree, &w->feed->selection);
    if (!f) {
        f = feed_new(&w->feed->selection);
        f->shared = true;
        f->priority = prng_next(&ws->prng);
        ws->tree = watch_index_insert(ws->tree, f);
    }
    leave(w);
    w->feed = f;
    f->members++;
    ws->sharing++;
    TAILQ_INSERT_TAIL(&f->idle, w, idle_link);
    return true;
}

/* ---- slow watchers ---- */

void watcher_fall_behind(struct watcher *w)
{
    struct watch_feed *own = feed_new(&w->feed->selection);
    catch_up(w);
    leave(w);
    enter_private(w, own);
    watcher_wake(w);
}

bool watcher_holds_too_much(const struct watcher *w, uint64_t now_us)
{
    if (!w->head)
        return false;
    bool overdue = now_us >= w->head->since_us + HOLD_US;
    if (w->feed->shared)
        return overdue && w->feed->appended - w->head->offset > LAG_BYTES;
    bool stalled = w->paused && now_us >= w->delivered_us + STALL_US;
    return (overdue || stalled) && !TAILQ_EMPTY(&w->watches->large);
}

/* The largest event is exempt, because it may exceed the limit by itself. */
static bool over_limit(const struct watches *ws)
{
    return ws->held_bytes >
           budget_scaled(WATCH_HELD_BYTES) + (ws->largest ? ws->largest->bytes : 0);
}

static bool holds_largest_only(const struct watcher *w)
{
    const struct watch_note *largest = w->watches->largest;
    return largest && w->head->note == largest && !w->head->next;
}

/* The watchers whose events have waited longest go first. */
void watch_feeds_shed(struct watches *ws, uint64_t now_us)
{
    for (uint64_t age_us = HOLD_US; over_limit(ws); age_us /= 4) {
        for (struct watcher *w = TAILQ_FIRST(&ws->all); w && over_limit(ws);
             w = TAILQ_NEXT(w, all_link)) {
            if (w->head && w->head->since_us + age_us <= now_us && !holds_largest_only(w))
                watcher_fall_behind(w);
        }
        if (age_us == 0)
            break;
    }
}

/* ---- delivery ---- */

/* A shared feed also has the events before a position that lies in the future. */
static void offer_events(struct watcher *w)
{
    const struct api_watch_sink *sink = w->call->request.watch->sink;
    for (catch_up(w); w->head; catch_up(w)) {
        const struct watch_note *n = w->head->note;
        if (n->event.initial || n->event.version == w->at.version) {
            w->refused = !sink->event(w->call, &n->event);
            if (w->refused)
                return;
            watch_cursor_set(&w->at, w->at.version, n->key);
            w->watches->events++;
        }
        pass_link(w);
    }
}

static bool wait_is_over(const struct watcher *w, uint64_t now_us)
{
    return now_us >= w->deadline_us && w->at.version > w->began && !w->at.initial &&
           w->at.key.len == 0 && !w->refused;
}

void watcher_deliver(struct watcher *w, uint64_t now_us)
{
    struct watches *ws = w->watches;
    enum api_watch_flush why = w->why;
    w->why = API_WATCH_EVENTS;
    if (why != API_WATCH_BEGIN)
        offer_events(w);
    catch_up(w);
    show_position(w);
    enum api_watch_demand demand = w->call->request.watch->sink->flush(w->call, why);
    if (demand == API_WATCH_END || wait_is_over(w, now_us)) {
        watcher_end(w, nullptr);
        return;
    }
    if (w->at.version > w->until && !w->head && watch_shard_leave(w))
        return;
    w->delivered_us = now_us;
    w->paused = demand == API_WATCH_PAUSE;
    if (w->paused || (w->feed->shared && !w->head))
        watcher_move(w, nullptr);
    else
        watcher_move(w, w->head ? &ws->ready : w->feed->needs_space ? &ws->large : &ws->behind);
}

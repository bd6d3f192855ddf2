/*
 * Simulated watchers. A watcher is a position, with which it reads the state of any running node
 * from time to time. It pauses after a few events, also within a version, and often continues on
 * another node, which may be behind its position.
 *
 * The stream must be the model's: complete, in order, without repetition, and with the right
 * former rows. It may end only when the position is not above that node's floor.
 */
#include "lib/check/sim/watch/watchers.h"

#include <inttypes.h>

#include "lib/check/sim/sim_internal.h"

enum { SIM_WATCH_US = 60000, SIM_WATCH_AWAY_US = 3000000 };

/* ---- the expected stream ---- */

static bool is_before(const struct sim_change *c, const struct event_position *at)
{
    return c->version < at->version ||
           (c->version == at->version && at->key_len > 0 &&
            slice_compare(sim_key(c->key), slice_of(at->key, at->key_len)) <= 0);
}

[[noreturn]] static void blame(const struct sim_watcher *w, const struct sim_change *c,
                               const char *deed)
{
    sim_violated(w->sim, "n%" PRIu64 " %s: k%02u at version %" PRIu64, w->node, deed, c->key,
                 c->version);
}

/* Passes the events that are before the watcher's position. It must not have wanted them. */
static void pass(struct sim_watcher *w)
{
    const struct sim_history *h = &w->sim->model.history;
    if (w->next > 0 && !is_before(&h->changes[w->next - 1], &w->at))
        blame(w, &h->changes[w->next - 1], "gives a watcher a position that repeats an event");
    for (; w->next < h->count && is_before(&h->changes[w->next], &w->at); w->next++)
        if (w->keys >> h->changes[w->next].key & 1)
            blame(w, &h->changes[w->next], "moves a watcher past an event that it has not had");
}

static bool event_is(const struct sim_watcher *w, const struct event *e, const struct sim_change *c)
{
    const struct sim *s = w->sim;
    const struct sim_version row = sim_model_version(s, c->key, c->version);
    const struct sim_version former = sim_model_version(s, c->key, c->version - 1);
    unsigned counts = w->parts & EVENT_ROW ? SIM_ROW_COUNTS : 0;
    if (e->deleted != (row.value.record == 0) || e->expired != row.expired || e->step != row.step ||
        e->row.timestamp_ms != row.timestamp_ms)
        return false;
    if (!e->deleted &&
        !sim_row_is(s, &e->row, &row, counts | (w->parts & EVENT_VALUE ? SIM_ROW_VALUE : 0)))
        return false;
    if (!(w->parts & (EVENT_ROW | EVENT_FORMER)))
        return true;
    if (former.value.record == 0)
        return e->former.version == 0;
    return sim_row_is(s, &e->former, &former,
                      counts | (w->parts & EVENT_FORMER ? SIM_ROW_VALUE : 0));
}

static unsigned wants(void *self, struct slice key)
{
    const struct sim_watcher *w = self;
    return w->keys >> sim_key_number(key) & 1 ? w->parts : EVENT_SKIP;
}

static bool take(void *self, const struct event *e)
{
    struct sim_watcher *w = self;
    const struct sim_history *h = &w->sim->model.history;
    const struct sim_change got = {.version = e->row.version, .key = sim_key_number(e->row.key)};
    while (w->next < h->count && !(w->keys >> h->changes[w->next].key & 1))
        w->next++;
    const struct sim_change *want = w->next < h->count ? &h->changes[w->next] : nullptr;
    if (!want || w->paused || got.version < want->version || got.version < w->at.version)
        blame(w, &got, "sends a watcher an event that is not due");
    else if (got.version != want->version || got.key != want->key)
        blame(w, want, "does not send a watcher its next event");
    else if (!event_is(w, e, want))
        blame(w, want, "sends a watcher a wrong event or former row");
    w->next++;
    w->sim->result->watched++;
    w->paused = --w->takes == 0;
    return !w->paused;
}

/* ---- reading ---- */

static void rewind_to_position(struct sim_watcher *w)
{
    while (w->next > 0 && !is_before(&w->sim->model.history.changes[w->next - 1], &w->at))
        w->next--;
}

/* Begins with the oldest event that the node must have, at the present, or in the future. */
static void begin(struct sim_watcher *w, const struct state *state)
{
    struct prng *g = &w->sim->watchers.prng;
    kv_version first = state_header(state)->floor + 1, now = state_version(state);
    const kv_version from[] = {first, first, sim_draw(g, first, now + 1 - first),
                               now + 1 + prng_below(g, 8)};
    w->at.version = from[prng_below(g, sizeof(from) / sizeof(from[0]))];
    w->at.key_len = 0;
    w->keys = (uint32_t)(prng_chance(g, 1, 2) ? UINT32_MAX : prng_next(g));
    w->parts = EVENT_KEY | (unsigned)prng_below(g, 8) * EVENT_ROW;
    w->next = w->sim->model.history.count;
    rewind_to_position(w);
}

static void check_position(const struct sim_watcher *w, const struct sim_node *n, kv_version from,
                           bool limited)
{
    const struct sim_history *h = &w->sim->model.history;
    kv_version end = state_version(n->state) + 1;
    SIM_MUST(n, w->at.version >= from && w->at.version <= sim_max(from, end),
             "moves a watcher backwards, or beyond the entries that it has applied");
    SIM_MUST(n, limited || w->paused || w->at.version >= end,
             "does not bring a watcher up to the present");
    SIM_MUST(n,
             w->at.key_len == 0 ||
                 (w->next < h->count && h->changes[w->next].version == w->at.version),
             "does not tell a watcher that a version is complete");
}

static void read_events(struct sim_watcher *w, uint32_t takes, uint32_t visits)
{
    struct sim *s = w->sim;
    struct sim_node *n = &s->nodes[w->node];
    const struct event_reader reader = {
        .self = w, .wants = wants, .take = take, .visits_max = visits};
    if (w->at.version == 0)
        begin(w, n->state);
    kv_version from = w->at.version;
    int want = from <= state_header(n->state)->floor ? ERR_COMPACTED : 0;
    /* A watcher that began in the future has not passed the events since then. */
    while (w->next < s->model.history.count && s->model.history.changes[w->next].version < from)
        w->next++;
    w->takes = takes;
    w->paused = false;
    sim_base_risk(n);
    int code = state_events(n->state, &w->at, &reader, nullptr);
    if (sim_base_failed(n, code)) { /* the stream ends, and the watcher repeats its last version */
        w->at.key_len = 0;
        rewind_to_position(w);
        pass(w);
        return;
    }
    pass(w);
    SIM_MUST(n, code == want, "misjudges whether it has the events that a watcher asks for");
    if (code == ERR_COMPACTED) {
        MARK(WATCHER_COMPACTED);
        w->at.version = 0;
    } else if (code == 0) {
        check_position(w, n, from, visits < UINT32_MAX);
    }
}

static void move(struct sim_watcher *w)
{
    raft_id to = sim_any(w->sim, &w->sim->watchers.prng);
    if (to != w->node && w->at.version > 0 && w->at.key_len > 0)
        MARK(WATCHER_MOVES);
    w->node = to;
}

void sim_watcher_event(struct sim *s, uint32_t number)
{
    struct sim_watcher *w = &s->watchers.all[number];
    struct prng *g = &s->watchers.prng;
    if (s->calm)
        return;
    if (!s->nodes[w->node].replica || prng_chance(g, 1, 4))
        move(w);
    if (prng_chance(g, 1, 32))
        w->at.version = 0;
    const struct sim_node *n = &s->nodes[w->node];
    if (sim_runs(n) && !n->installing && (w->at.version > 0 || state_header(n->state)->floor > 0)) {
        uint32_t visits = prng_chance(g, 1, 4) ? 1 + (uint32_t)prng_below(g, 8) : UINT32_MAX;
        read_events(w, prng_chance(g, 1, 3) ? 1 + (uint32_t)prng_below(g, 4) : UINT32_MAX, visits);
    }
    uint64_t away_us = prng_chance(g, 1, 50) ? SIM_WATCH_AWAY_US : SIM_WATCH_US;
    sim_push(s, sim_draw(g, s->now_us, away_us), SIM_WATCH, number, 0);
}

void sim_watchers_make(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.watchers; i++) {
        s->watchers.all[i].sim = s;
        sim_push(s, s->now_us, SIM_WATCH, i, 0);
    }
}

void sim_watchers_catch_up(struct sim *s, raft_id node)
{
    for (uint32_t i = 0; i < s->plan.watchers; i++) {
        s->watchers.all[i].node = node;
        read_events(&s->watchers.all[i], UINT32_MAX, UINT32_MAX);
    }
}

/*
 * A run with shards: makes a store of the sites, has a thread move ranges between them during the faults,
 * and checks their maps at the end. The clients' history shows whether a move lost anything.
 *
 * Like the leaders, the driver derives each request from the maps, so a lost request or reply needs no
 * handling of its own.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/check/run/admin.h"
#include "lib/check/run/run_internal.h"

enum {
    AGAIN_MS = 20,
    APART_MAX_MS = 300, /* between the beginnings of two moves */
    LULL_EVERY = 40,
    CANCEL_ONE_OF = 6,
    CANCEL_MAX_MS = 40, /* after the target was told; a move takes about that long */
    FINAL_MOVES = 3,
    PROBLEM_BYTES = 100,
};

/* The newest that the driver has heard from a site. */
struct view {
    struct shard_map *map;
    struct api_shards shards;
    bool answers;     /* it has answered the last request */
    uint64_t counted; /* the id of its last move as a source whose outcome has been counted */
};

/* A move that is yet to be offered. */
struct choice {
    unsigned source, target;
    struct shard_border start, end;
    bool forced;
};

enum cancelling { CANCEL_NEVER, CANCEL_SOMETIMES, CANCEL_AT_ONCE };

struct run_moves {
    struct run *run;
    struct prng prng;
    struct view views[FLEET_SITES_MAX];
    struct shard_map *spare;
    pthread_t thread;
    bool started;
    atomic_bool stop;
    uint64_t outcomes[MOVE_OUTCOMES];
    uint64_t final_count; /* the number of completed moves at which the run ends */
    struct err last;      /* the last refusal */
    /* The move that run_shards_move drives, and the number of moves that had ended before it. */
    struct choice next;
    enum cancelling cancelling;
    uint64_t ended_before;
};

/* ---- the sites ---- */

static unsigned site_count(const struct run_moves *m)
{
    return m->run->fleet.sites;
}

static unsigned site_of(const struct run_moves *m, struct digest id)
{
    char hex[HEX128_BYTES];
    unsigned site = 0;
    hex128(id, hex);
    while (site + 1 < site_count(m) && strcmp(m->run->fleet.clusters[site], hex) != 0)
        site++;
    return site;
}

/* Reads the site's map, after asking for `step` unless that is NULL. A member that lags is ignored. */
static int ask(struct run_moves *m, unsigned site, const struct shard_step *step)
{
    struct view *v = &m->views[site];
    const struct shard_move *move = &v->map->move;
    struct api_shards shards;
    struct err err;
    int code = admin_shards(&m->run->fleet, site, step, &shards, m->spare, &err);
    if (!step)
        v->answers = code == 0;
    else if (code != 0)
        m->last = err;
    if (code != 0 || m->spare->revision < v->map->revision)
        return code;
    shard_map_copy(v->map, m->spare);
    v->shards = shards;
    if (move->gives && move->outcome != MOVE_OPEN && move->id != v->counted) {
        v->counted = move->id;
        m->outcomes[move->outcome]++;
    }
    return 0;
}

static bool is_idle(const struct run_moves *m, unsigned site)
{
    return m->views[site].answers && m->views[site].map->move.state == MOVE_IDLE;
}

/* A site that has not joined the store owns nothing, except for the first. */
static bool owns(const struct run_moves *m, unsigned site, struct slice key)
{
    const struct shard_map *map = m->views[site].map;
    return map->revision > 0 ? shard_owns(map, key) : site == 0;
}

/* Returns the first site that owns the key, or the number of sites. */
static unsigned owner_of(const struct run_moves *m, struct slice key)
{
    unsigned site = 0;
    while (site < site_count(m) && !owns(m, site, key))
        site++;
    return site;
}

static struct key_range run_around(const struct run_moves *m, unsigned site, struct slice key)
{
    const struct shard_map *map = m->views[site].map;
    return map->revision > 0 ? shard_run_of(map, shard_row_of(map, key)) : (struct key_range){};
}

/* ---- one move ---- */

static int offer(struct run_moves *m, unsigned source, unsigned target, struct key_range range,
                 bool forced)
{
    char urls[SHARD_URLS_BYTES];
    return ask(
        m, source,
        &(struct shard_step){.kind = SHARD_OFFER,
                             .forced = forced,
                             .partner = m->views[target].map->self,
                             .urls = fleet_peer_urls(&m->run->fleet, target, urls, sizeof(urls)),
                             .start = range.low,
                             .end = range.high});
}

static void cancel(struct run_moves *m, unsigned source)
{
    ask(m, source, &(struct shard_step){.kind = SHARD_CANCEL, .id = m->views[source].map->move.id});
}

static int expect(struct run_moves *m, unsigned source, unsigned target)
{
    const struct shard_map *map = m->views[source].map;
    char urls[SHARD_URLS_BYTES];
    return ask(
        m, target,
        &(struct shard_step){.kind = SHARD_EXPECT,
                             .id = map->move.id,
                             .store = map->store,
                             .partner = map->self,
                             .urls = fleet_peer_urls(&m->run->fleet, source, urls, sizeof(urls)),
                             .start = shard_key(&map->move.start),
                             .end = shard_key(&map->move.end)});
}

/* Does what an operator must do for a move that its source has offered. */
static void attend(struct run_moves *m, unsigned source, enum cancelling cancelling)
{
    const struct view *v = &m->views[source];
    const struct shard_move *move = &v->map->move;
    if (!v->answers || move->state != MOVE_OFFERED)
        return;
    unsigned target = site_of(m, move->partner);
    const struct shard_move *theirs = &m->views[target].map->move;
    if (!theirs->gives && theirs->id == move->id && digest_equal(theirs->partner, v->map->self)) {
        if (v->shards.crossings > 0 && !move->forced)
            offer(m, source, target, shard_move_range(move), true);
        return;
    }
    int code = expect(m, source, target);
    bool on_a_whim =
        code == 0 && cancelling == CANCEL_SOMETIMES && prng_chance(&m->prng, 1, CANCEL_ONE_OF);
    if (on_a_whim)
        worker_rest((uint32_t)prng_below(&m->prng, CANCEL_MAX_MS));
    /* After a conflict, two sources may be waiting for each other. */
    if (on_a_whim || cancelling == CANCEL_AT_ONCE || code == ERR_CONFLICT)
        cancel(m, source);
}

/* Returns whether no site takes part in a move. */
static bool attend_all(struct run_moves *m, enum cancelling cancelling)
{
    bool rests = true;
    for (unsigned site = 0; site < site_count(m); site++)
        ask(m, site, nullptr);
    for (unsigned site = 0; site < site_count(m); site++) {
        rests &= is_idle(m, site);
        attend(m, site, cancelling);
    }
    return rests;
}

/* ---- choosing moves ---- */

static struct slice draw_border(struct run_moves *m, char out[WORKLOAD_KEY_BYTES])
{
    struct load *l = &m->run->load;
    l->workload->border(l, &m->prng, out);
    return slice_str(out);
}

/* Chooses all that the owner of a random key has around that key, or a part of it. */
static bool choose_any(struct run_moves *m, unsigned target, struct choice *c)
{
    char one[WORKLOAD_KEY_BYTES], other[WORKLOAD_KEY_BYTES];
    const struct slice a = draw_border(m, one), b = draw_border(m, other);
    unsigned source = owner_of(m, a);
    if (source == site_count(m) || source == target || !is_idle(m, source) || !is_idle(m, target))
        return false;
    struct key_range range = run_around(m, source, a);
    if (prng_chance(&m->prng, 1, 3))
        range.low = a;
    if (prng_chance(&m->prng, 1, 3) && slice_compare(range.low, b) < 0 && key_range_has(range, b))
        range.high = b;
    *c = (struct choice){source, target, .forced = prng_chance(&m->prng, 1, 2)};
    shard_border_set(&c->start, range.low);
    shard_border_set(&c->end, range.high);
    return true;
}

static int offer_choice(struct run_moves *m, const struct choice *c)
{
    return offer(m, c->source, c->target,
                 (struct key_range){shard_key(&c->start), shard_key(&c->end)}, c->forced);
}

static bool offer_any(struct run_moves *m, unsigned target)
{
    struct choice c;
    if (!choose_any(m, target, &c))
        return false;
    offer_choice(m, &c);
    return true;
}

static bool offer_to_any(struct run_moves *m)
{
    return offer_any(m, (unsigned)prng_below(&m->prng, site_count(m)));
}

static void *move_at_random(void *moves)
{
    struct run_moves *m = moves;
    bool has_leases = m->run->options->workload->watchers > 0;
    uint64_t due_us = 0, offered = 0;
    while (!atomic_load(&m->stop)) {
        attend_all(m, CANCEL_SOMETIMES);
        if (clock_now_us() >= due_us && offer_to_any(m)) {
            bool lull = ++offered % LULL_EVERY == 0 && has_leases;
            due_us =
                clock_now_us() + (lull ? RUN_LULL_MS : prng_below(&m->prng, APART_MAX_MS)) * 1000;
        }
        worker_rest(AGAIN_MS);
    }
    return nullptr;
}

/* ---- goals without faults ---- */

/* Returns whether each key has exactly one owner. The owner can change only where some map has a border. */
static bool owners_fit(struct run_moves *m, struct err *why)
{
    for (const struct view *v = m->views; v < m->views + site_count(m); v++)
        for (uint32_t i = 0; i < v->map->row_count; i++) {
            const struct slice key = shard_key(&v->map->rows[i].start);
            unsigned owners = 0;
            for (unsigned site = 0; site < site_count(m); site++)
                owners += owns(m, site, key);
            if (owners == 0)
                return !err_set(why, ERR_CORRUPT, "the range that begins at '%.*s' has no owner",
                                (int)key.len, (const char *)key.data);
            if (owners > 1)
                return !err_set(why, ERR_CORRUPT, "%u clusters own the keys from '%.*s' on", owners,
                                (int)key.len, (const char *)key.data);
        }
    return true;
}

/* A range without an owner matters more than the last refusal, but only present maps can show one. */
static void give_up(struct run_moves *m, const char *goal)
{
    char states[RUN_WHY_BYTES] = "";
    bool all_answer = true;
    for (unsigned site = 0; site < site_count(m); site++) {
        const struct view *v = &m->views[site];
        size_t len = strlen(states);
        snprintf(states + len, sizeof(states) - len, "; shard %u %s%s%.*s", site + 1,
                 v->answers ? move_state_names[v->map->move.state] : "does not answer",
                 v->shards.trouble[0] ? ": " : "", PROBLEM_BYTES, v->shards.trouble);
        all_answer &= v->answers;
    }
    if (all_answer)
        owners_fit(m, &m->last);
    run_judge(m->run->report, RUN_VIOLATED, "%s did not complete within %d s%s%s%s", goal,
              RUN_REACH_MS / 1000, states, m->last.code ? "; " : "", m->last.text);
}

/* Calls `is_reached` whenever all moves have ended and the maps fit. It may offer another move. Maps that
 * were read one after the other need not fit, so that is a violation only if it lasts. */
static bool reach(struct run_moves *m, bool (*is_reached)(struct run_moves *m), const char *goal)
{
    uint64_t until_us = 0, moves = UINT64_MAX;
    m->last = (struct err){};
    while (!attend_all(m, CANCEL_NEVER) || !owners_fit(m, &m->last) || !is_reached(m)) {
        if (moves != m->outcomes[MOVE_DONE])
            until_us = clock_now_us() + (uint64_t)RUN_REACH_MS * 1000;
        moves = m->outcomes[MOVE_DONE];
        if (clock_now_us() >= until_us) {
            give_up(m, goal);
            return false;
        }
        if (!fleet_wait(&m->run->fleet, AGAIN_MS))
            return false;
    }
    return true;
}

static bool have_all_joined(struct run_moves *m)
{
    for (unsigned site = 1; site < site_count(m); site++)
        if (m->views[site].shards.catalog == 0) {
            offer_any(m, site);
            return false;
        }
    return true;
}

static bool have_final_moves_ended(struct run_moves *m)
{
    if (m->outcomes[MOVE_DONE] >= m->final_count)
        return true;
    offer_to_any(m);
    return false;
}

/* Merges the ranges from the left, until one cluster has all keys of the workload. */
static bool are_keys_gathered(struct run_moves *m)
{
    const struct slice prefix = slice_str(m->run->load.prefix);
    unsigned first = owner_of(m, prefix);
    const struct slice next = run_around(m, first, prefix).high;
    if (next.len < prefix.len || slice_compare(slice_of(next.data, prefix.len), prefix) != 0)
        return true;
    unsigned source = owner_of(m, next);
    offer(m, source, first, run_around(m, source, next), true);
    return false;
}

/* ---- one move at a time ---- */

static uint64_t ended_moves(const struct run_moves *m)
{
    uint64_t count = 0;
    for (int outcome = 0; outcome < MOVE_OUTCOMES; outcome++)
        count += m->outcomes[outcome];
    return count;
}

static bool has_chosen_next(struct run_moves *m)
{
    return choose_any(m, (unsigned)prng_below(&m->prng, site_count(m)), &m->next);
}

static bool choose_move(struct run *r, const struct strike_plan *plan, unsigned sites[STRIKE_SIDES])
{
    struct run_moves *m = r->moves;
    if (!reach(m, has_chosen_next, "between two faults, a move"))
        return false;
    m->cancelling = plan->cancels ? CANCEL_AT_ONCE : CANCEL_NEVER;
    m->ended_before = ended_moves(m);
    sites[STRIKE_SOURCE] = m->next.source;
    sites[STRIKE_TARGET] = m->next.target;
    return true;
}

/* An offer that was lost is repeated. One that is refused, as at the limit of ranges, ends the attempt. */
static bool advance_move(struct run *r)
{
    struct run_moves *m = r->moves;
    if (!attend_all(m, m->cancelling) || !owners_fit(m, &m->last))
        return false;
    if (ended_moves(m) > m->ended_before || offer_choice(m, &m->next) == ERR_CONFLICT)
        return true;
    attend(m, m->next.source, m->cancelling);
    return false;
}

static uint64_t completed_moves(const struct run *r)
{
    return r->moves->outcomes[MOVE_DONE];
}

static void give_up_move(struct run *r, const char *goal)
{
    give_up(r->moves, goal);
}

const struct run_hand_over run_shards_move = {"move", choose_move, advance_move, completed_moves,
                                              give_up_move};

/* ---- the phases ---- */

bool run_shards_join(struct run *r)
{
    struct run_moves *m = r->moves = mem_zalloc(sizeof(*m));
    m->run = r;
    m->spare = shard_map_new();
    prng_seed(&m->prng, r->options->seed);
    for (unsigned site = 0; site < site_count(m); site++)
        m->views[site].map = shard_map_new();
    return reach(m, have_all_joined, "before the load, a move");
}

bool run_shards_start(struct run *r)
{
    struct run_moves *m = r->moves;
    m->started = pthread_create(&m->thread, nullptr, move_at_random, m) == 0;
    if (!m->started)
        run_judge(r->report, RUN_INCONCLUSIVE, "cannot start the thread that moves ranges");
    return m->started;
}

void run_shards_stop(struct run *r)
{
    if (!r->moves || !r->moves->started)
        return;
    atomic_store(&r->moves->stop, true);
    pthread_join(r->moves->thread, nullptr);
}

bool run_shards_settle(struct run *r)
{
    static const char goal[] = "after all faults were removed, a move";
    struct run_moves *m = r->moves;
    r->fault = "moving";
    m->final_count = 0;
    if (!reach(m, have_final_moves_ended, goal))
        return false;
    load_set_calm(&r->load, true);
    m->final_count = m->outcomes[MOVE_DONE] + FINAL_MOVES;
    return reach(m, have_final_moves_ended, goal) &&
           (!r->options->workload->needs_one_owner || reach(m, are_keys_gathered, goal));
}

void run_shards_end(struct run *r, bool settled)
{
    struct run_moves *m = r->moves;
    if (!m)
        return;
    uint64_t failed = 0;
    for (int outcome = MOVE_CANCELLED + 1; outcome < MOVE_OUTCOMES; outcome++)
        failed += m->outcomes[outcome];
    r->report->moves = (struct run_move_counts){.done = m->outcomes[MOVE_DONE],
                                                .cancelled = m->outcomes[MOVE_CANCELLED],
                                                .failed = failed,
                                                .pause_us = r->load.calm_write_us,
                                                .one_owner = settled};
    for (unsigned site = 0; site < site_count(m); site++)
        mem_free(m->views[site].map);
    mem_free(m->spare);
    mem_free(m);
}

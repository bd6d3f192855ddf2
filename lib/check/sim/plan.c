/*
 * Derives the plan of a run from its seed: sizes, speeds, probabilities and the fault schedule.
 *
 * This is swarm testing (Groce et al., 2012): each run omits some kinds of faults and some
 * traits, because many bugs appear only when something else is absent.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

static const char *const fault_words[] = {
#define WORD_(id, word, sentence) word,
    SIM_FAULT_TABLE(WORD_)
#undef WORD_
};

static const char *const fault_sentences[] = {
#define SENTENCE_(id, word, sentence) sentence,
    SIM_FAULT_TABLE(SENTENCE_)
#undef SENTENCE_
};

static const char *const trait_words[] = {
#define WORD_(id, word, sentence) word,
    SIM_TRAIT_TABLE(WORD_)
#undef WORD_
};

static const char *const trait_sentences[] = {
#define SENTENCE_(id, word, sentence) sentence,
    SIM_TRAIT_TABLE(SENTENCE_)
#undef SENTENCE_
};

const char *sim_fault_word(enum sim_fault_kind kind)
{
    ASSERT(kind < SIM_FAULT_KINDS);
    return fault_words[kind];
}

const char *sim_trait_word(enum sim_trait trait)
{
    ASSERT(trait < SIM_TRAITS);
    return trait_words[trait];
}

/* Picks one of the arguments, each with the same probability. */
#define ONE_OF(p, ...)                                                                             \
    one_of(p, (const uint64_t[]){__VA_ARGS__},                                                     \
           sizeof((const uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))

static uint64_t one_of(struct prng *p, const uint64_t *values, size_t count)
{
    return values[prng_below(p, count)];
}

static void draw_core(struct sim_plan *p, struct prng *g)
{
    p->election_us = ONE_OF(g, 150000, 300000, 500000);
    p->heartbeat_us = p->election_us / ONE_OF(g, 4, 6, 10);
    p->inflight = (uint32_t)ONE_OF(g, 1, 2, 8, 64);
    p->append_entries = (uint32_t)ONE_OF(g, 1, 3, 20, 1000);
    p->uncommitted = (uint32_t)ONE_OF(g, 16, 1000, 65536);
    p->append_bytes = ONE_OF(g, 200, 1000, 1 << 20);
    p->wire_inflight = (uint32_t)ONE_OF(g, 1, 3, 8, 64);
    p->cache_bytes = ONE_OF(g, 0, 1000, 1 << 20);
    p->apply_ahead_bytes = ONE_OF(g, 1, 2000, 1 << 20);
    p->pending_writes = (uint32_t)ONE_OF(g, 3, 1000);
    p->pending_reads = (uint32_t)ONE_OF(g, 3, 1000);
    p->sending_bytes = ONE_OF(g, 3000, 1 << 20);
    p->trailing = ONE_OF(g, 0, 0, 10, 100);
}

static void draw_speeds(struct sim_plan *p, struct prng *g)
{
    p->link_min_us = ONE_OF(g, 50, 500, 5000);
    p->link_range_us = ONE_OF(g, 100, 1000, 20000);
    p->link_slow = (uint32_t)ONE_OF(g, 2, 20, 100);
    p->link_slow_us = ONE_OF(g, 50000, 400000, 1500000);
    p->loss = (uint32_t)ONE_OF(g, 1, 10, 50);
    p->duplicate = (uint32_t)ONE_OF(g, 1, 10, 100);
    p->disk_min_us = ONE_OF(g, 50, 500, 5000);
    p->disk_range_us = ONE_OF(g, 100, 2000, 20000);
    p->disk_slow = (uint32_t)ONE_OF(g, 2, 20);
    p->disk_slow_us = ONE_OF(g, 50000, 500000);
    p->state_range_us = ONE_OF(g, 20, 500, 20000);
    p->iteration_range_us = ONE_OF(g, 0, 100, 2000);
    /* In many runs the log is compacted every 10 to 100 entries or so, because most snapshot
     * bugs need many snapshots to appear. */
    p->flush_us = ONE_OF(g, 30000, 200000, 1000000);
    p->memtable_rows = (uint32_t)ONE_OF(g, 1, 8, 1000);
    p->index_stride = (uint32_t)ONE_OF(g, 8, 32, 256);
    p->drift_ppm = (uint32_t)ONE_OF(g, 100, 4000);
}

static void draw_clients(struct sim_plan *p, struct prng *g)
{
    p->clients = 1 + (uint32_t)prng_below(g, 10);
    p->call_us = 2000;
    p->keys = (uint32_t)sim_min(1 + prng_below(g, SIM_KEYS_MAX + 8), SIM_KEYS_MAX);
    p->think_us = ONE_OF(g, 2000, 20000, 100000);
    p->timeout_us = ONE_OF(g, 300000, 1000000, 3000000);
    p->tries = 1 + (uint32_t)prng_below(g, 6);
    p->value_bytes = (uint32_t)ONE_OF(g, 0, 20, 600);
    p->read_share = (uint32_t)ONE_OF(g, 200, 500, 800);
    p->scan_share = (uint32_t)ONE_OF(g, 50, 300);
    p->condition_share = (uint32_t)ONE_OF(g, 100, 500);
    p->session_share = (uint32_t)ONE_OF(g, 500, 900, 1000);
    p->session_ttl_ms = ONE_OF(g, SIM_SESSION_MS, 3600000);
}

/* Picks the kinds of faults for this run (many or few, but at least one), then schedules them. */
static void draw_faults(struct sim_plan *p, struct prng *g)
{
    uint32_t kinds[2 * SIM_FAULT_KINDS], kind_count = 0;
    uint64_t mean_us = ONE_OF(g, 150000, 300000, 700000, 1500000);
    uint32_t one_in = (uint32_t)ONE_OF(g, 2, 3, 6);
    bool of_members = prng_chance(g, 1, 3);
    uint64_t at_us = SIM_START_US + 3 * p->election_us;
    uint64_t long_us = ONE_OF(g, 500000, 2000000, 5000000);
    for (uint32_t i = 0; i < SIM_FAULT_KINDS; i++)
        if (prng_chance(g, 1, one_in))
            kinds[kind_count++] = i;
    for (uint32_t i = SIM_ADD; of_members && i <= SIM_TRANSFER; i++)
        kinds[kind_count++] = i;
    if (kind_count == 0)
        kinds[kind_count++] = (uint32_t)prng_below(g, SIM_FAULT_KINDS);
    while (p->fault_count < SIM_FAULTS_MAX) {
        struct sim_fault *f = &p->faults[p->fault_count];
        at_us += prng_below(g, 2 * mean_us);
        if (at_us >= SIM_START_US + p->chaos_us)
            return;
        f->at_us = at_us;
        f->for_us = 1000 + prng_below(g, prng_chance(g, 1, 4) ? 20000 : long_us);
        f->kind = (enum sim_fault_kind)kinds[prng_below(g, kind_count)];
        f->pick = prng_next(g);
        if (f->kind == SIM_DIVERGE || f->kind == SIM_DISK_FULL) /* these take long to show */
            f->for_us *= ONE_OF(g, 1, 8);
        p->loses_unsynced |=
            f->kind == SIM_POWER || f->kind == SIM_POWER_ALL || sim_fault_breaks_state(f);
        p->fault_count++;
    }
}

static void draw_trait(struct sim_plan *p, struct prng *g, const struct sim_setup *setup,
                       uint32_t trait)
{
    bool seldom = trait == SIM_WITH_LINES || trait == SIM_WITH_OPTIONS ||
                  trait == SIM_WITH_RETURNS || trait == SIM_WITH_NEWCOMERS ||
                  trait == SIM_WITH_LAGGARD || trait == SIM_WITH_MOVES;
    bool often = trait == SIM_WITH_LIMITS || trait == SIM_WITH_PAIRS || trait == SIM_WITH_COPIES ||
                 trait >= SIM_WITH_AMBUSHES;
    bool on = trait == SIM_WITH_CODEC    ? prng_chance(g, 1, 32)
              : seldom                   ? prng_chance(g, 1, 8)
              : trait >= SIM_WITH_RIVALS ? prng_chance(g, 1, 4)
              : often                    ? prng_chance(g, 1, 2)
                                         : prng_chance(g, 3, 4);
    if (on && !(setup->without >> trait & 1))
        p->traits |= UINT64_C(1) << trait;
}

/* Picks limits that are far smaller than in production. */
static void draw_limits(struct sim_plan *p, struct prng *g, const struct sim_setup *setup)
{
    uint32_t sessions = (uint32_t)ONE_OF(g, 1, 3, 6, SIM_SESSIONS);
    uint32_t writes = (uint32_t)ONE_OF(g, 1, 2, 5, 0);
    uint64_t trailing_bytes = ONE_OF(g, 300, 3000, UINT64_MAX);
    uint64_t pending_bytes = ONE_OF(g, 1500, 1 << 20);
    uint64_t write_buffer_bytes = ONE_OF(g, 4000, 40000, 1 << 20);
    uint64_t session_ttl_ms = ONE_OF(g, 300, 2000, p->session_ttl_ms, p->session_ttl_ms);
    draw_trait(p, g, setup, SIM_WITH_LIMITS);
    bool small = p->traits >> SIM_WITH_LIMITS & 1;
    p->sessions_max = small ? sessions : SIM_SESSIONS;
    p->writes_max = small ? writes : 0;
    p->trailing_bytes = small ? trailing_bytes : UINT64_MAX;
    p->pending_bytes = small ? pending_bytes : 1 << 20;
    p->write_buffer_bytes = small ? write_buffer_bytes : 1 << 20;
    p->session_ttl_ms = small ? session_ttl_ms : p->session_ttl_ms;
}

/* Moves every second fault close to the one before it, because many bugs need two events in
 * quick succession. */
static void draw_pairs(struct sim_plan *p, struct prng *g, const struct sim_setup *setup)
{
    uint64_t apart_us = ONE_OF(g, 2000, 20000, 200000);
    draw_trait(p, g, setup, SIM_WITH_PAIRS);
    if (!(p->traits >> SIM_WITH_PAIRS & 1))
        return;
    for (uint32_t i = 1; i < p->fault_count; i += 2) {
        uint64_t at_us = p->faults[i - 1].at_us + prng_below(g, apart_us);
        if (at_us < p->faults[i].at_us)
            p->faults[i].at_us = at_us;
    }
}

/* Only a few runs model sizes. Their values are as large as possible, so that links saturate and
 * the limits of some members are exceeded. */
static void draw_sizes(struct sim_plan *p, struct prng *g, const struct sim_setup *setup)
{
    uint64_t line_bytes_ms = ONE_OF(g, 4000, 12500); /* 32 and 100 Mbit/s */
    uint64_t value_scale = ONE_OF(g, 64, 512);       /* values of up to 64 and 512 KiB */
    draw_trait(p, g, setup, SIM_WITH_LINES);
    draw_trait(p, g, setup, SIM_WITH_OPTIONS);
    bool lines = p->traits >> SIM_WITH_LINES & 1, options = p->traits >> SIM_WITH_OPTIONS & 1;
    if (lines && prng_chance(g, 1, 2)) { /* a value then takes up to half a second */
        line_bytes_ms = ONE_OF(g, 20, 160);
        value_scale = line_bytes_ms * 2 / 5;
    }
    p->line_bytes_ms = lines ? line_bytes_ms : 0;
    p->line_queue_us = lines ? ONE_OF(g, 0, 200000, 1000000) : 0;
    p->uplinks = lines && prng_chance(g, 1, 2);
    p->value_scale = lines ? value_scale : options ? 4096 : 1; /* 4096: up to 4 MiB */
    if (lines || options) {
        p->value_bytes = SIM_VALUE_BYTES - sizeof(uint64_t);
        p->wire_inflight = (uint32_t)sim_min(p->wire_inflight, 8);
    }
    if (lines) /* one value from each client takes a second to transmit */
        p->timeout_us = 3000000;
}

/* The slow disk's delay ranges from a tenth of an election timeout, which only slows the node,
 * to two election timeouts, which stalls it. */
static void draw_laggard(struct sim_plan *p, struct prng *g, const struct sim_setup *setup)
{
    draw_trait(p, g, setup, SIM_WITH_LAGGARD);
    uint32_t node = 1 + (uint32_t)prng_below(g, p->voters);
    p->laggard = p->traits >> SIM_WITH_LAGGARD & 1 ? node : 0;
    p->lagging = prng_chance(g, 1, 2) ? SIM_LOG_FILE : SIM_STATE_FILE;
    p->lag_us = p->election_us * ONE_OF(g, 1, 3, 9, 20) / 10;
}

/* Runs with both lasting faults and small limits also get tables that are small enough to fill up. */
static void draw_hardships(struct sim_plan *p, struct prng *g, const struct sim_setup *setup)
{
    draw_trait(p, g, setup, SIM_WITH_HARDSHIPS);
    if (!(p->traits >> SIM_WITH_HARDSHIPS & 1) || !(p->traits >> SIM_WITH_LIMITS & 1))
        return;
    p->configurations_max = (uint32_t)ONE_OF(g, 3, 4, 0);
    p->append_runs_max = (uint32_t)ONE_OF(g, 1, 2, 0);
}

/* The smallest cache has four sets. The lowest connection limit allows one forwarded write at a
 * time. */
static void draw_serving(struct sim_plan *p, struct prng *g)
{
    p->read_cache_bytes = ONE_OF(g, 0, 2048, 4096, 16384, 16384);
    p->connections = ONE_OF(g, 8, 32, 4096, 4096);
}

static void draw_bounds(struct state_options *b, struct prng *g)
{
    b->txn_rows_max = (uint32_t)ONE_OF(g, 1, 3, 8, 100);
    b->txn_bytes_max = ONE_OF(g, 30, 700, 1 << 20);
    b->tick_rows_max = (uint32_t)ONE_OF(g, 1, 2, 5, 100);
    b->leases_max = (uint32_t)ONE_OF(g, 3, 10, SIM_LEASES_MAX);
    b->waiters_max = (uint32_t)ONE_OF(g, 2, SIM_WAITERS_MAX, SIM_WAITERS_MAX);
    b->waiter_ms = ONE_OF(g, 300, 1500);
    b->group_ms = ONE_OF(g, 30, 300, 1000);
    b->group_bytes = ONE_OF(g, 300, 3000, 1 << 20);
    b->history_min_ms = ONE_OF(g, 100, 500);
    b->span_rows_max = 2 * b->txn_rows_max;
    b->pack_bytes = (uint32_t)b->group_ms / 5; /* up to four deletes */
}

static bool draw_later_trait(struct sim_plan *p, struct prng *g, const struct sim_setup *setup,
                             enum sim_trait trait, uint32_t quarters)
{
    bool on = prng_chance(g, quarters, 4) && !(setup->without >> trait & 1);
    p->traits |= (uint64_t)on << trait;
    return on;
}

/* Draws the traits beyond plain writes and reads. A quarter of the runs have only those, so for
 * them all traits from SIM_WITH_SHIFT on are added to setup->without. */
static void draw_features(struct sim_plan *p, struct prng *g, struct sim_setup *setup)
{
    p->upgrade_us = SIM_START_US + prng_chance(g, 2, 3) * prng_below(g, p->chaos_us / 2);
    uint64_t shift = ONE_OF(g, 5, 1000, UINT64_C(1) << 40);
    uint32_t lockers = 2 + (uint32_t)prng_below(g, 3);
    uint32_t watchers = 1 + (uint32_t)prng_below(g, SIM_WATCHERS_MAX);
    if (!prng_chance(g, 3, 4))
        setup->without |= UINT64_MAX << SIM_WITH_SHIFT;
    p->shift = draw_later_trait(p, g, setup, SIM_WITH_SHIFT, 1) ? shift : 0;
    draw_later_trait(p, g, setup, SIM_WITH_TRANSACTIONS, 3);
    draw_later_trait(p, g, setup, SIM_WITH_LEASES, 2);
    if (draw_later_trait(p, g, setup, SIM_WITH_LOCKS, 2))
        p->lockers = (uint32_t)sim_min(lockers, p->clients - 1);
    p->watchers = draw_later_trait(p, g, setup, SIM_WITH_HISTORY, 3) ? watchers : 0;
    p->txn_share = (uint32_t)ONE_OF(g, 200, 700);
    p->ttl_ms = ONE_OF(g, 200, 1000, 3000);
    p->history_ms = ONE_OF(g, 200, 1500, 3600000);
    p->history_bytes = ONE_OF(g, 1000, 20000, 1 << 30);
    draw_bounds(&p->bounds, g);
    if (draw_later_trait(p, g, setup, SIM_WITH_ADVANCE, 1))
        p->advance_us = SIM_START_US + prng_below(g, p->chaos_us / 2);
    p->keeps_values = prng_chance(g, 1, 2) && p->traits >> SIM_WITH_TRANSACTIONS & 1;
    p->advance_elections = 1 + prng_below(g, 4);
}

/* The first span has all keys. Each of the others begins at a key of its own, often where the one before
 * it ends. */
static void draw_users(struct sim_plan *p, struct prng *g, const struct sim_setup *setup)
{
    uint32_t key = 0, stride = 1 + p->keys / SIM_SPANS;
    draw_later_trait(p, g, setup, SIM_WITH_USERS, 2);
    p->auth_share = (uint32_t)ONE_OF(g, 20, 100, 250);
    for (uint32_t i = 1; i < SIM_SPANS; i++) {
        uint32_t next = key + 1 + (uint32_t)prng_below(g, sim_min(stride, 4));
        p->spans[i].key = key;
        p->spans[i].end =
            (uint32_t)ONE_OF(g, SIM_NO_KEY, next, next, next, next + 2, key > 0 ? 0 : next);
        key = next;
    }
}

/* Only a few runs have more names than there can be indexes, or values with hundreds of fields, because
 * both are slow. */
static void draw_indexes(struct sim_plan *p, struct prng *g, const struct sim_setup *setup)
{
    p->bounds.index_rows_max = (uint32_t)ONE_OF(g, 1, 4, 20, 65536);
    p->bounds.index_rows_step = (uint32_t)sim_min((p->bounds.index_rows_max + 1) / 2, 4096);
    p->bounds.index_rows_ceiling = 2 * p->bounds.index_rows_max;
    p->bounds.index_visits_max = (uint32_t)ONE_OF(g, 1, 1, 2, 5, 2048);
    if (!draw_later_trait(p, g, setup, SIM_WITH_INDEXES, 1))
        return;
    bool many = prng_chance(g, 1, 16);
    bool crowds = !many && p->value_scale == 1 && p->bounds.tick_rows_max > 5;
    p->index_names = many ? 2 * INDEXES_MAX : (uint32_t)ONE_OF(g, 1, 2, 4);
    p->index_share = many ? 300 : (uint32_t)ONE_OF(g, 10, 40, 150);
    p->crowd_share = crowds ? 30 : 0;
    p->index_pause_us = ONE_OF(g, 0, 5000, 80000, 300000);
    p->value_bytes = (uint32_t)sim_max(p->value_bytes, 60);
}

static void draw_mirror(struct sim_plan *p, struct prng *g, const struct sim_setup *setup)
{
    p->mirror_share = (uint32_t)ONE_OF(g, 3, 20, 100);
    p->standby_bytes = ONE_OF(g, 3000, 1 << 30);
    if (prng_chance(g, 1, 2))
        draw_later_trait(p, g, setup, SIM_WITH_MIRROR, 1);
}

/* A run with shards has many plain puts and cached reads. Returns the traits that it must lack, because their model
 * does not cover moves. This comes before those are drawn, so it has a generator of its own. */
static uint64_t draw_border(struct sim_plan *p, const struct sim_setup *setup)
{
    static const enum sim_trait excluded[] = {SIM_WITH_TRANSACTIONS, SIM_WITH_LEASES,
                                              SIM_WITH_LOCKS,        SIM_WITH_ADVANCE,
                                              SIM_WITH_INDEXES,      SIM_WITH_MIRROR};
    uint64_t without = 0;
    struct prng g;
    prng_seed(&g, ~setup->seed);
    if (setup->without >> SIM_WITH_SHARDS & 1 || p->keys < 2 || !prng_chance(&g, 1, 10))
        return 0;
    p->border = 1 + (uint32_t)prng_below(&g, p->keys - 1);
    p->read_cache_bytes = 16384;
    p->cache_bytes = 1 << 20;
    p->session_share = 300;
    p->think_us = sim_min(p->think_us, 10000);
    for (size_t i = 0; i < sizeof(excluded) / sizeof(excluded[0]); i++)
        without |= UINT64_C(1) << excluded[i];
    return without;
}

struct state_header sim_first_header(const struct sim_plan *p)
{
    return (struct state_header){.format = p->format,
                                 .shift = p->shift,
                                 .floor = p->shift,
                                 .history_start = p->shift,
                                 .next_expiry_ms = UINT64_MAX};
}

void sim_plan_make(struct sim_plan *p, const struct sim_setup *setup)
{
    struct prng g;
    memset(p, 0, sizeof(*p));
    prng_seed(&g, setup->seed);
    p->voters = (uint32_t)ONE_OF(&g, 1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 7);
    if (setup->voters > 0)
        p->voters = (uint32_t)setup->voters;
    p->chaos_us = 1000000 * ONE_OF(&g, 5, 10, 20);
    draw_core(p, &g);
    draw_speeds(p, &g);
    draw_clients(p, &g);
    for (uint32_t i = 0; i < SIM_WITH_BATCHES; i++)
        draw_trait(p, &g, setup, i);
    draw_faults(p, &g);
    /* after the faults, so that old seeds keep their schedules */
    draw_trait(p, &g, setup, SIM_WITH_BATCHES);
    draw_sizes(p, &g, setup);
    draw_trait(p, &g, setup, SIM_WITH_RETURNS);
    if (p->traits >> SIM_WITH_RETURNS & 1)
        p->session_ttl_ms = SIM_SESSION_MS;
    draw_trait(p, &g, setup, SIM_WITH_RESTARTS);
    draw_trait(p, &g, setup, SIM_WITH_COPIES);
    draw_limits(p, &g, setup);
    draw_pairs(p, &g, setup);
    for (uint32_t i = SIM_WITH_NEWCOMERS; i < SIM_WITH_LAGGARD; i++)
        draw_trait(p, &g, setup, i);
    draw_laggard(p, &g, setup);
    draw_trait(p, &g, setup, SIM_WITH_BURSTS);
    draw_hardships(p, &g, setup);
    draw_serving(p, &g);
    draw_trait(p, &g, setup, SIM_WITH_MOVES);
    if (setup->clients > 0 && setup->clients < p->clients)
        p->clients = (uint32_t)setup->clients;
    struct sim_setup later = *setup;
    later.without |= draw_border(p, setup);
    draw_features(p, &g, &later);
    draw_users(p, &g, &later);
    draw_indexes(p, &g, &later);
    draw_later_trait(p, &g, &later, SIM_WITH_ZONES, 1);
    draw_mirror(p, &g, &later);
    draw_later_trait(p, &g, &later, SIM_WITH_SHARDS, p->border > 0 ? 4 : 0);
    if (prng_chance(&g, 1, 2) && !(setup->without >> SIM_WITH_LAZINESS & 1))
        p->traits |= (uint64_t)1 << SIM_WITH_LAZINESS;
    p->format = ONE_OF(&g, STATE_FORMAT_6, STATE_FORMAT_7);
    draw_later_trait(p, &g, setup, SIM_WITH_UPGRADE, p->format == STATE_FORMAT_6 ? 2 : 0);
}

/* ---- descriptions ---- */

uint32_t sim_fault_count(const struct sim_setup *setup)
{
    struct sim_plan p;
    sim_plan_make(&p, setup);
    return p.fault_count;
}

void sim_fault_text(const struct sim_setup *setup, uint32_t fault, char *out, size_t bytes)
{
    struct sim_plan p;
    sim_plan_make(&p, setup);
    ASSERT(fault < p.fault_count);
    const struct sim_fault *f = &p.faults[fault];
    uint64_t at_ms = (f->at_us - SIM_START_US) / 1000, for_ms = f->for_us / 1000;
    snprintf(out, bytes, "%2u  at %" PRIu64 ".%03" PRIu64 " s, for %" PRIu64 ".%03" PRIu64 " s: %s",
             fault, at_ms / 1000, at_ms % 1000, for_ms / 1000, for_ms % 1000,
             fault_sentences[f->kind]);
}

size_t sim_describe(const struct sim_setup *setup, char *out, size_t bytes)
{
    struct sim_plan p;
    size_t len = 0;
    sim_plan_make(&p, setup);
    uint32_t faults = 0;
    for (uint32_t i = 0; i < p.fault_count; i++)
        faults += !setup->fewer_faults || setup->faults_kept >> i & 1;
#define LINE(...)                                                                                  \
    len += (size_t)snprintf(len < bytes ? out + len : nullptr, len < bytes ? bytes - len : 0,      \
                            __VA_ARGS__)
    LINE("%u voters, %u clients on %u keys, a fault phase of %" PRIu64 " s with %u faults\n",
         p.voters, p.clients, p.keys, p.chaos_us / 1000000, faults);
    LINE("election timeout %" PRIu64 " ms, heartbeat %" PRIu64 " ms; link latency %" PRIu64
         " to %" PRIu64 " us; disk latency %" PRIu64 " to %" PRIu64 " us\n",
         p.election_us / 1000, p.heartbeat_us / 1000, p.link_min_us,
         p.link_min_us + p.link_range_us, p.disk_min_us, p.disk_min_us + p.disk_range_us);
    LINE("appends of up to %u entries or %" PRIu64
         " bytes; in flight at most %u in the transport and %u in the core; a flush every %" PRIu64
         " ms or %u rows; %" PRIu64 " trailing entries kept\n",
         p.append_entries, p.append_bytes, p.wire_inflight, p.inflight, p.flush_us / 1000,
         p.memtable_rows, p.trailing);
    if (p.laggard > 0)
        LINE("the disk with the %s of n%u takes %" PRIu64 " ms longer\n",
             p.lagging == SIM_LOG_FILE ? "log" : "state", p.laggard, p.lag_us / 1000);
    if (p.line_bytes_ms > 0)
        LINE("%s carry %" PRIu64 " bytes per ms and queue for %" PRIu64 " ms; ",
             p.uplinks ? "uplinks" : "links", p.line_bytes_ms, p.line_queue_us / 1000);
    if (p.value_scale > 1)
        LINE("each byte of a value represents %" PRIu64 " bytes\n", p.value_scale);
    LINE("format %" PRIu64 ", with a shift of %" PRIu64 "; TTLs of up to %" PRIu64
         " ms; a history of %" PRIu64 " ms or %" PRIu64 " bytes\n",
         p.format, p.shift, p.ttl_ms, p.history_ms, p.history_bytes);
    for (uint32_t i = 0; i < SIM_TRAITS; i++)
        if (p.traits >> i & 1)
            LINE("%s%s", trait_sentences[i], p.traits >> i >> 1 ? ", " : "\n");
#undef LINE
    return len;
}

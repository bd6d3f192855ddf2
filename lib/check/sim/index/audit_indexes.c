/* Checks that the steps with which a leader builds and drops indexes neither spin nor starve. */
#include <inttypes.h>

#include "lib/check/sim/sim_internal.h"

enum {
    SIM_RUSH_US = 3000000,
    SIM_LOADED_STEPS = 6,
    SIM_LOAD_THINK_US = 1000,
};

/* ---- each step ---- */

void audit_index_step(struct sim_node *n, raft_index index)
{
    struct ledger *l = &n->ledger;
    const struct state_header *h = &n->sim->model.after[l->applied].header;
    const bool drops = h->indexes_dropping > 0;
    SIM_MUST(n, h->indexes_building + h->indexes_dropping > 0,
             "proposes a step although no index needs one");
    SIM_MUST(n, l->index_step <= l->applied,
             "proposes a step of an index before it has applied the last one");
    SIM_MUST(n,
             l->index_step == 0 || index == l->index_step + 1 ||
                 sim_clock(n) >= l->index_step_us + n->options.index_pause_us,
             "does not pause between the steps of an index while clients write");
    SIM_MUST(n,
             (drops ? l->delete_space : l->space) > 0 && !audit_others_lack_space(n, drops, true),
             "proposes a step of an index for which there is no disk space");
    if (l->index_step == 0 &&
        sim_catalog_at(n->sim, l->applied).term < raft_term_current(n->before))
        MARK(INDEX_WORK_INHERITED);
    l->index_step = index;
    l->index_step_us = sim_clock(n);
}

/* ---- progress ---- */

static bool has_no_work(struct sim *s)
{
    return s->model.now.header.indexes_building + s->model.now.header.indexes_dropping == 0;
}

static bool has_no_drops(struct sim *s)
{
    return s->model.now.header.indexes_dropping == 0;
}

static bool has_stepped(struct sim *s)
{
    return s->model.catalogs.steps > s->indexes.steps_before || has_no_work(s);
}

static void await_step(struct sim *s, uint64_t for_us, const char *when)
{
    s->indexes.steps_before = s->model.catalogs.steps;
    sim_run_until(s, s->now_us + for_us, has_stepped);
    if (!has_stepped(s))
        sim_violated(s, "Liveness: no index is built or dropped any further for %" PRIu64 " ms%s",
                     for_us / 1000, when);
}

void sim_indexes_finish(struct sim *s, uint64_t for_us, const char *when)
{
    if (has_no_work(s))
        return;
    while (!has_no_work(s))
        await_step(s, for_us, when);
    sim_everybody_agrees(s);
}

/* ---- constant writes and full disks ---- */

static bool has_both_kinds_of_work(struct sim *s)
{
    return s->model.now.header.indexes_building > 0 && s->model.now.header.indexes_dropping > 0;
}

static void make_work(struct sim *s)
{
    s->indexes.rush = s->only_writes = true;
    s->quiet = false;
    sim_clients_go_on(s);
    sim_run_until(s, s->now_us + SIM_RUSH_US, has_both_kinds_of_work);
    s->indexes.rush = false;
}

/* Flushes may be slower than the writes, so that the write buffer is never empty. */
static void constant_writes(struct sim *s)
{
    const uint64_t think_us = s->plan.think_us;
    make_work(s);
    s->plan.think_us = SIM_LOAD_THINK_US;
    s->flush_lag_us = prng_below(&s->indexes.prng, 2) * s->plan.election_us;
    for (uint32_t i = 0; i < SIM_LOADED_STEPS; i++)
        await_step(s, sim_progress_us(s), ", while clients write");
    s->plan.think_us = think_us;
    s->flush_lag_us = 0;
}

static void set_space(struct sim *s, uint64_t space, uint64_t delete_space)
{
    for (raft_id id = 1; id <= s->node_count; id++) {
        struct sim_node *n = &s->nodes[id];
        n->space = space;
        n->delete_space = delete_space;
        if (sim_runs(n))
            sim_node_space(n);
        sim_node_after(n);
    }
}

/* A leader that tries again at once, instead of waiting for space, stops virtual time. */
static void full_disks(struct sim *s)
{
    sim_note(s, 0, "all disks are full");
    MARK(INDEX_WITHOUT_SPACE);
    set_space(s, 0, 0);
    sim_run_until(s, s->now_us + 2 * s->plan.election_us, nullptr);
    set_space(s, 0, UINT64_MAX);
    while (!has_no_drops(s))
        await_step(s, sim_progress_us(s), ", while there is disk space for deletes");
    sim_run_until(s, s->now_us + 2 * s->plan.election_us, nullptr);
    set_space(s, UINT64_MAX, UINT64_MAX);
}

void sim_indexes_end(struct sim *s)
{
    if (!sim_has(s, SIM_WITH_INDEXES))
        return;
    sim_indexes_finish(s, sim_progress_us(s), "");
    if (prng_chance(&s->indexes.prng, 1, 2))
        return;
    constant_writes(s);
    make_work(s);
    s->quiet = true;
    if (!has_no_work(s))
        full_disks(s);
    sim_everybody_agrees(s);
    sim_indexes_finish(s, sim_progress_us(s), ", after the disks were full");
}

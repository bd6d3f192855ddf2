/*
 * The model of the history and of the state's header.
 *
 * The model keeps every event, and computes most of the header. It does not repeat how events are
 * grouped for trimming. Instead, the first node that applies an entry shows where the floor went.
 * That must be allowed by the age and size of the events, and all other nodes must agree.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/sim/sim_internal.h"

enum {
    SIM_LATE_MS = 20, /* the time for a tick to be noticed, proposed and applied */
    SIM_LEFTOVERS_US = 20000000,
    SIM_TRIMS = 6,
};

void sim_model_history_settle(struct sim *s)
{
    struct sim_history *h = &s->model.history;
    const struct sim_moment *now = &s->model.entry;
    for (uint32_t left = now->changed; left != 0; left &= left - 1) {
        h->changes = sim_space(h->changes, &h->space, h->count + 1, sizeof(*h->changes));
        h->changes[h->count++] =
            (struct sim_change){now->version, (uint32_t)__builtin_ctz(left), now->time_ms};
    }
}

/* Returns the last event up to this version, or NULL. */
static const struct sim_change *last_change(const struct sim_history *h, kv_version version)
{
    size_t i = h->count;
    while (i > 0 && h->changes[i - 1].version > version)
        i--;
    return i > 0 ? &h->changes[i - 1] : NULL;
}

/* ---- the header ---- */

static void check_trimming(const struct sim_node *n, const struct state_header *h, raft_index index)
{
    const struct sim *s = n->sim;
    const struct sim_after *now = &s->model.after[index];
    const struct state_header *before = &s->model.history.header;
    kv_version floor = sim_max(before->floor, now->header.floor), version = index + s->plan.shift;
    const struct sim_change *last = last_change(&s->model.history, version);
    SIM_MUST(n, (h->history_bytes > before->history_bytes) == (last && last->version == version),
             "miscounts the size of its history");
    if (h->floor == floor)
        return;
    SIM_MUST(n, now->is_tick && h->floor > floor && h->floor <= version,
             "moves its floor without a tick, backwards, or into the future");
    last = last_change(&s->model.history, h->floor);
    uint64_t age_ms = last ? now->time_ms - last->time_ms : UINT64_MAX;
    SIM_MUST(n,
             age_ms >= s->plan.bounds.history_min_ms &&
                 (age_ms >= s->plan.history_ms ||
                  h->history_bytes - before->floor_bytes > now->keep_bytes),
             "trims events that it must keep");
}

void sim_model_header(const struct sim_node *n, const struct state_header *h, raft_index index)
{
    struct sim_history *history = &n->sim->model.history;
    struct sim_after *want = &n->sim->model.after[index];
    const struct state_header *w = &want->header;
    SIM_MUST(n, h->format == w->format && h->shift == w->shift, "has the wrong format or shift");
    if (!state_upgraded(w))
        return;
    SIM_MUST(n, h->forgotten == w->forgotten, "misjudges which sessions it has forgotten");
    SIM_MUST(n,
             h->leases == w->leases && h->waiters == w->waiters && h->last_lease == w->last_lease,
             "has leases or waiters that do not follow from the log");
    SIM_MUST(n, w->leases + w->waiters == 0 || h->due_ms <= w->due_ms,
             "does not know when its next lease or waiter is due");
    uint64_t sum = hash64(h, sizeof(*h), 0);
    if (index > history->checked) {
        check_trimming(n, h, index);
        history->checked = index;
        history->header = *h;
        want->header_sum = sum;
    }
    SIM_MUST(n, sum == want->header_sum, "has a different header than another node had there");
}

/* ---- the calm phase ---- */

/* A short history must become empty, and a long one must shrink to its size. */
static bool has_too_much_history(const struct sim *s)
{
    const struct sim_history *h = &s->model.history;
    return s->plan.history_ms < SIM_LEFTOVERS_US / 1000
               ? h->count > 0 && h->changes[h->count - 1].version > h->header.floor
               : h->header.history_bytes - h->header.floor_bytes > s->plan.history_bytes;
}

/* While there are leases, the leader must also record its time in the log, or an election would
 * lose all of it. */
static bool has_no_leases(struct sim *s)
{
    const struct sim_after *now = &s->model.now;
    const struct sim_node *n = &s->nodes[sim_leader(s)];
    if (now->header.leases + now->header.waiters == 0)
        return true;
    uint64_t time_ms = replica_cluster_time_ms(n->replica, sim_clock(n));
    uint64_t pause_ms = s->plan.bounds.history_min_ms; /* between two ticks of an idle leader */
    uint64_t due_ms = sim_max(now->header.due_ms, now->time_ms);
    SIM_MUST(n, time_ms <= due_ms + SIM_LATE_MS, "does not end a lease or a waiter on time");
    SIM_MUST(
        n, time_ms <= now->time_ms + sim_max(pause_ms, (due_ms - now->time_ms) / 10) + SIM_LATE_MS,
        "does not record the cluster time while there are leases");
    return false;
}

static bool has_trimmed(struct sim *s)
{
    return s->model.history.header.floor > s->model.history.floor_before;
}

/* One tick trims only a few groups, so a long history is followed for a few ticks only. */
static void history_ends(struct sim *s)
{
    const struct sim_plan *p = &s->plan;
    struct sim_history *h = &s->model.history;
    uint64_t keep_ms = p->history_ms < SIM_LEFTOVERS_US / 1000 ? p->history_ms : 0;
    uint64_t for_ms = keep_ms + p->bounds.group_ms + 2 * p->bounds.history_min_ms + SIM_LATE_MS;
    for (uint32_t i = 0; i < SIM_TRIMS && has_too_much_history(s); i++) {
        h->floor_before = h->header.floor;
        sim_run_until(s, s->now_us + 1000 * for_ms, has_trimmed);
        SIM_MUST(&s->nodes[sim_leader(s)], has_trimmed(s), "does not trim its history on time");
    }
}

void sim_leftovers_end(struct sim *s)
{
    if (!sim_model_upgraded(s))
        return;
    sim_run_until(s, s->now_us + SIM_LEFTOVERS_US, has_no_leases);
    SIM_MUST(&s->nodes[sim_leader(s)], has_no_leases(s), "does not end all leases and waiters");
    history_ends(s);
    sim_everybody_agrees(s);
}

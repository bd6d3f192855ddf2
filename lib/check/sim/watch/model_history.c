/*
 * The model of the history and of the state's header.
 *
 * The model keeps every event, and computes most of the header. The floor decides whether a
 * transaction may read the past, so the grouping of events for trimming is part of the format, and is
 * repeated here. That no event is trimmed too early is checked apart from the groups.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/check/sim/sim_internal.h"

enum {
    SIM_LATE_MS = 20, /* the time for a tick to be noticed, proposed and applied */
    SIM_LEFTOVERS_US = 20000000,
    SIM_TRIMS = 6,
    SIM_EVENT_BYTES = 48,   /* what an event counts besides its key and value */
    SIM_COPIED_BYTES = 400, /* a value up to this size counts twice */
};

static uint64_t event_bytes(const struct sim *s, uint32_t key)
{
    uint8_t text[SIM_VALUE_BYTES];
    size_t len = sim_value_text(s, sim_model_version(s, key, UINT64_MAX).value, text).len;
    return SIM_EVENT_BYTES + sim_key(key).len + (len <= SIM_COPIED_BYTES ? 2 * len : len);
}

static void group_add(struct sim *s, uint64_t bytes)
{
    struct sim_history *h = &s->model.history;
    const struct sim_moment *now = &s->model.entry;
    h->groups = sim_space(h->groups, &h->group_space, h->group_count + 1, sizeof(*h->groups));
    bool any = h->group_count > h->trimmed;
    struct sim_group *g = &h->groups[h->group_count - any];
    if (any)
        g->closed |= now->time_ms - g->first_ms >= s->plan.bounds.group_ms;
    if (!any || g->closed) {
        g = &h->groups[h->group_count++];
        *g = (struct sim_group){.first_ms = now->time_ms};
    }
    g->last = now->version;
    g->last_ms = now->time_ms;
    g->bytes += bytes;
    g->closed = g->bytes >= s->plan.bounds.group_bytes;
    s->model.now.header.history_bytes += bytes;
}

void sim_model_history_settle(struct sim *s)
{
    struct sim_history *h = &s->model.history;
    const struct sim_moment *now = &s->model.entry;
    uint64_t bytes = 0;
    for (uint32_t left = now->changed; left != 0; left &= left - 1) {
        uint32_t key = (uint32_t)__builtin_ctz(left);
        h->changes = sim_space(h->changes, &h->space, h->count + 1, sizeof(*h->changes));
        h->changes[h->count++] = (struct sim_change){now->version, key, now->time_ms};
        bytes += event_bytes(s, key);
    }
    if (bytes == 0)
        return;
    group_add(s, bytes);
    struct state_header *header = &s->model.now.header;
    if (header->timeline_last_ms > now->wall_ms + TIMELINE_SLACK_MS)
        header->timeline_start_ms = header->timeline_last_ms = now->wall_ms;
    header->timeline_last_ms = sim_max(header->timeline_last_ms, now->wall_ms);
}

void sim_model_trim(struct sim *s, uint64_t keep_bytes)
{
    struct sim_history *h = &s->model.history;
    struct state_header *header = &s->model.now.header;
    const struct state_options *b = &s->plan.bounds;
    for (uint32_t i = 0; h->trimmed < h->group_count; i++, h->trimmed++) {
        const struct sim_group *g = &h->groups[h->trimmed];
        uint64_t age_ms = s->model.entry.time_ms - g->last_ms;
        bool too_large = header->history_bytes - header->floor_bytes > keep_bytes;
        bool awaited = header->is_move_source && g->last > s->model.now.standby_version &&
                       header->history_bytes - header->floor_bytes <= s->model.now.standby_bytes;
        if (awaited || (g->closed && i == b->tick_rows_max) || age_ms < b->history_min_ms ||
            (age_ms < s->plan.history_ms && !too_large))
            return;
        header->floor = g->last;
        if (header->timeline_start_ms > 0 && s->model.entry.wall_ms > age_ms)
            header->timeline_start_ms =
                sim_max(header->timeline_start_ms, s->model.entry.wall_ms - age_ms);
        header->floor_bytes += g->bytes;
    }
}

/* Returns the last event up to this version, or NULL. */
static const struct sim_change *last_change(const struct sim_history *h, kv_version version)
{
    size_t i = h->count;
    while (i > 0 && h->changes[i - 1].version > version)
        i--;
    return i > 0 ? &h->changes[i - 1] : nullptr;
}

/* ---- the header ---- */

static void check_trimming(const struct sim_node *n, const struct state_header *h, raft_index index)
{
    const struct sim *s = n->sim;
    const struct sim_after *now = &s->model.after[index];
    const struct state_header *before = &s->model.history.header;
    SIM_MUST(n,
             now->header.mirror_revision == 0 || h->floor == before->floor ||
                 (now->is_tick && h->floor > before->floor),
             "moves its floor backwards, or without a tick");
    if (!now->is_tick || h->floor == before->floor)
        return;
    kv_version has = now->standby_version;
    SIM_MUST(n,
             !mirror_is_source(h->mirror_role) || h->floor <= has ||
                 (has > 0 && has < before->floor) ||
                 h->history_bytes - before->floor_bytes > now->standby_bytes,
             "trims events that its standby lacks");
    const struct sim_change *last = last_change(&s->model.history, h->floor);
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
    SIM_MUST(n,
             h->mirror_role == w->mirror_role && h->mirror_revision == w->mirror_revision &&
                 h->frozen_version == w->frozen_version && h->lease_grace_ms == w->lease_grace_ms,
             "has a role in its mirror, or a version, that does not follow from the log");
    SIM_MUST(n,
             h->shard_revision == w->shard_revision && h->is_move_source == w->is_move_source &&
                 h->shared_sessions_index == w->shared_sessions_index,
             "has taken steps of a move that do not follow from the log");
    bool counted = w->mirror_revision == 0; /* the model has no journal, which counts as history */
    SIM_MUST(n, !counted || h->history_bytes == w->history_bytes,
             "miscounts the size of its history");
    SIM_MUST(n,
             (!counted || (h->floor == w->floor && h->history_start == w->history_start &&
                           h->floor_bytes == w->floor_bytes)) &&
                 h->compacted == w->compacted,
             "has a floor or a compaction that does not follow from the log");
    SIM_MUST(n, !counted || w->shard_revision > 0 || h->timeline_start_ms == w->timeline_start_ms,
             "misjudges the time at which its history begins");
    SIM_MUST(n, h->session_floor == w->session_floor, "misjudges which sessions it has forgotten");
    SIM_MUST(n,
             h->leases == w->leases && h->waiters == w->waiters &&
                 h->last_lease_id == w->last_lease_id,
             "has leases or waiters that do not follow from the log");
    SIM_MUST(n, w->leases + w->waiters == 0 || h->next_expiry_ms <= w->next_expiry_ms,
             "does not know when its next lease or waiter is due");
    SIM_MUST(n,
             h->indexes == w->indexes && h->indexes_building == w->indexes_building &&
                 h->indexes_dropping == w->indexes_dropping,
             "has indexes, or states of them, that do not follow from the log");
    SIM_MUST(n, memcmp(h->preferred_zone, w->preferred_zone, sizeof(h->preferred_zone)) == 0,
             "prefers a zone that does not follow from the log");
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
    uint64_t due_ms =
        sim_max(sim_max(now->header.next_expiry_ms, now->header.lease_grace_ms), now->time_ms);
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
    sim_run_until(s, s->now_us + SIM_LEFTOVERS_US, has_no_leases);
    SIM_MUST(&s->nodes[sim_leader(s)], has_no_leases(s), "does not end all leases and waiters");
    history_ends(s);
    sim_everybody_agrees(s);
}

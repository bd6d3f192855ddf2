/*
 * The entries that a leader proposes because time has passed: the removal of expired sessions, and
 * ticks. A tick is due
 *
 *   - when a lease or a waiter may have reached its deadline;
 *   - when the history has grown too old or too large, has been compacted, or disk space is short;
 *   - when the journal of a mirror has rows that are no longer needed;
 *   - when leases exist and the log has been idle for a tenth of the time to the next deadline, or
 *     of the time that this leader has been in office. An election loses the time since the last
 *     entry, and this bounds how much later leases then end, unless terms last under a second.
 *
 * Usually only one tick is in the log unapplied, because the state that it leaves decides about the next. If a tick has left
 * leases behind that were due, the next ones follow at the pace of the state machine, and do not wait for a commit.
 */
#include "lib/replica/ticks.h"

#include <string.h>

#include "lib/kv/mirror/mirror.h"
#include "lib/replica/replica_internal.h"

enum {
    IDLE_SHARE = 10,
    /* A history that clients compact gives way only once it is larger than the space that is left. A member needs that
     * much to receive a snapshot beside its state. */
    COMPACTED_HISTORY_SHARE = 2,
    /* Ticks for deadlines, and those that continue a trim, are at most this many times as frequent as
     * the others, so that one of them ends many leases. */
    DEADLINE_TICKS = 100,
    /* Ticks that follow each other leave a third of the state machine's time to other entries. */
    TICK_PACE_PERCENT = 150,
    /* Ticks that wait for their commit are applied in a row, and may delay a renewal by this much. */
    TICK_BACKLOG_US = 250000,
    TICK_SPACE_BYTES = 16 << 20, /* the free space that a majority needs for each pending tick */
};

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t sooner(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

bool replica_in_office(const struct replica *replica)
{
    return raft_leader_ready(replica->raft) && !raft_handing_over(replica->raft) &&
           replica->install == INSTALL_NONE && !replica_refuses_clients(replica);
}

bool replica_may_propose(const struct replica *replica)
{
    return replica_in_office(replica) && !replica_gated(replica);
}

void replica_sessions_expired(struct replica *replica, char (*ids)[COMMAND_CLIENT_BYTES + 1],
                              size_t count, uint64_t now_us)
{
    struct command command = {.op = COMMAND_EXPIRE_SESSIONS};
    if (count == 0 || !replica_may_propose(replica) || replica->expire_index > replica->applied)
        return;
    command.expire_count = (uint32_t)(count < COMMAND_EXPIRE_MAX ? count : COMMAND_EXPIRE_MAX);
    for (uint32_t i = 0; i < command.expire_count; i++)
        command.expire[i] = slice_str(ids[i]);
    /* If it is refused, the next periodic check retries. */
    replica->expire_index = replica_propose_own(replica, &command, now_us);
}

/* ---- ticks ---- */

void replica_header_changed(struct replica *replica, const struct state_header *header)
{
    if (!state_feeds(header))
        replica->standby_version = 0;
    bool shifts = header->shift != replica->header.shift ||
                  header->frozen_version != replica->header.frozen_version ||
                  state_is_dense(header) != state_is_dense(&replica->header);
    replica->header = *header;
    if (shifts)
        replica_reads_follow_shift(replica);
    replica_zones_header(replica);
}

void replica_complete_compaction(struct replica *replica)
{
    replica->complete_compaction = replica->header.compacted;
}

kv_version replica_compaction_floor(const struct replica *replica)
{
    const struct state_header *h = &replica->header;
    return h->compacted - (state_is_dense(h) && h->compacted > h->floor && !h->over_quota &&
                           h->compacted != replica->complete_compaction);
}

const struct state_header *replica_header(const struct replica *replica)
{
    return &replica->header;
}

kv_version replica_applied_version(const struct replica *replica)
{
    return replica->version;
}

void replica_standby_has(struct replica *replica, kv_version version)
{
    replica->standby_version = version;
}

void replica_ticks_begin(struct replica *replica)
{
    replica->standby_version = 0;
    replica->ticks = (struct replica_ticks){};
    replica->ticked_ms = replica->index_step = replica->allowed_floor = 0;
    replica->tick_refused = false;
    replica->last_put = 0;
    replica->wanted_floor_bytes = 0;
    replica->elected_ms = replica->cluster_time_ms;
    replica->may_change_rules = raft_last_index(replica->raft) - 1; /* the last one is its no-op */
    replica->may_change_administrators = replica->may_change_rules;
}

/* A value that was replaced or deleted takes disk space until it leaves the history. The history
 * therefore gives way to new writes, but only if a majority needs the space. */
static uint64_t affordable_bytes(const struct replica *replica, uint64_t wanted, unsigned parts)
{
    uint64_t space = replica_lasting_space(replica);
    uint64_t bytes = replica->header.history_bytes - replica->header.floor_bytes;
    if (space == 0 || replica->header.floor_bytes < replica->wanted_floor_bytes)
        return 0;
    return sooner(wanted, space / parts + bytes / parts);
}

uint64_t replica_standby_bytes(const struct replica *replica)
{
    return affordable_bytes(replica, replica->options.standby_bytes, LIMIT_HISTORY_SHARE);
}

static uint64_t history_bytes(const struct replica *replica)
{
    return affordable_bytes(replica, replica->options.history_bytes,
                            replica->options.follows_compaction ? COMPACTED_HISTORY_SHARE
                                                                : LIMIT_HISTORY_SHARE);
}

/* Returns the cluster time from which a tick finds a lease or a waiter to end, or UINT64_MAX. */
static uint64_t expiry_ms(const struct state_header *h)
{
    return h->leases + h->waiters == 0 || h->frozen_version > 0
               ? UINT64_MAX
               : later(h->next_expiry_ms, h->lease_grace_ms);
}

uint64_t replica_leases_overdue_ms(const struct replica *replica, uint64_t now_us)
{
    const uint64_t due = later(expiry_ms(&replica->header), replica->header.leases_renewed_ms);
    const uint64_t now_ms = raft_leader_ready(replica->raft)
                                ? replica_cluster_time_ms(replica, now_us)
                                : replica->cluster_time_ms;
    return replica_cluster_time_paused(replica) ? 0 : now_ms - sooner(now_ms, due);
}

/* Removes the applied ticks from the pending ones, and notes how long the last took. The entries of
 * one call share its time by their weights. */
void replica_ticks_applied(struct replica *replica, const struct replica_applied_entry *results,
                           size_t count, uint64_t now_us)
{
    struct replica_ticks *t = &replica->ticks;
    const uint64_t took_us = now_us - sooner(now_us, replica->apply_since_us);
    uint64_t bytes = 1;
    for (size_t i = 0; i < count && t->count > 0; i++)
        bytes += results[i].bytes;
    for (size_t i = 0; i < count && t->count > 0; i++) {
        if (results[i].result.index < t->pending[0])
            continue;
        memmove(t->pending, t->pending + 1, --t->count * sizeof(t->pending[0]));
        t->applied_ms = results[i].cluster_time_ms;
        t->work_us = took_us * results[i].bytes / bytes;
    }
}

/* Returns when another tick may follow the pending ones, or UINT64_MAX. The last part of the write buffer is left to
 * renewals. */
static uint64_t further_due_ms(const struct replica *replica)
{
    const struct state_header *h = &replica->header;
    const struct replica_ticks *t = &replica->ticks;
    uint64_t uncommitted = 0;
    if (expiry_ms(h) > t->applied_ms || replica->tick_refused ||
        t->count >= sooner(REPLICA_TICKS_MAX, h->leases + h->waiters))
        return UINT64_MAX;
    for (uint32_t i = 0; i < t->count; i++)
        uncommitted += t->pending[i] > raft_commit_index(replica->raft);
    if ((uncommitted + 1) * t->work_us > TICK_BACKLOG_US ||
        replica_write_buffer_nearly_full(replica) ||
        replica_lasting_space(replica) / TICK_SPACE_BYTES <= t->count)
        return UINT64_MAX;
    return replica->ticked_ms + later(t->work_us * TICK_PACE_PERCENT / 100 / 1000, 1);
}

/* Returns the cluster time at which the next tick is due, or UINT64_MAX. */
static uint64_t due_ms(const struct replica *replica)
{
    const struct state_header *h = &replica->header;
    const struct replica_options *o = &replica->options;
    if (!replica_may_propose(replica) || replica->stalled || replica->shutting_down ||
        replica_cluster_time_paused(replica))
        return UINT64_MAX;
    if (replica->ticks.count > 0)
        return further_due_ms(replica);
    uint64_t pause_ms = later(o->history_min_ms, 1), short_ms = later(pause_ms / DEADLINE_TICKS, 1);
    uint64_t due = state_trim_due_ms(h, o->history_ms, history_bytes(replica), o->history_min_ms);
    if (replica->allowed_floor > h->floor)
        due = sooner(due, replica->allowed_ms);
    bool awaited = state_feeds(h) && h->floor == replica->ticked_floor;
    /* One tick passes a bounded number of groups, so what was due before it may still be due. */
    bool unfinished = due == 0 || (due <= replica->ticked_ms && !replica->tick_refused);
    due = later(due, replica->ticked_ms + (unfinished && !awaited ? short_ms : pause_ms));
    if (h->journal_rows > 0 &&
        h->journal_first_version <= state_journal_needless(h, replica->standby_version))
        due = sooner(due, replica->ticked_ms +
                              (h->journal_rows > COMMAND_TICK_ROWS ? short_ms : pause_ms));
    if (h->leases + h->waiters == 0 || h->frozen_version > 0)
        return due;
    if (h->lease_grace_ms > later(replica->cluster_time_ms, replica->ticked_ms))
        return sooner(due, sooner(h->lease_grace_ms, replica->ticked_ms + pause_ms));
    if (h->next_expiry_ms <= replica->ticked_ms && !replica->tick_refused)
        return 0; /* the last tick left work behind */
    uint64_t last_ms = later(replica->cluster_time_ms, replica->ticked_ms);
    if (h->next_expiry_ms > last_ms) {
        uint64_t span_ms = sooner(h->next_expiry_ms - last_ms, last_ms - replica->elected_ms);
        due = sooner(due, last_ms + later(pause_ms, span_ms / IDLE_SHARE));
    }
    return sooner(due, later(h->next_expiry_ms, replica->ticked_ms + short_ms));
}

uint64_t replica_ticks_wake_us(const struct replica *replica)
{
    uint64_t due = due_ms(replica);
    if (due <= replica->cluster_time_ms)
        return 0;
    uint64_t wait_ms = due - sooner(due, replica->cluster_base_ms);
    uint64_t wake_us =
        wait_ms < UINT64_MAX / 2000 ? replica->cluster_base_us + wait_ms * 1000 : UINT64_MAX;
    return wake_us <= replica->time_stops_us ? wake_us : UINT64_MAX;
}

static bool would_trim(const struct replica *replica, uint64_t keep_bytes)
{
    const struct replica_options *o = &replica->options;
    return state_trim_due_ms(&replica->header, o->history_ms, keep_bytes, o->history_min_ms) <=
           replica->ticked_ms;
}

static void note_compaction(struct replica *replica, uint64_t now_us)
{
    const struct state_header *h = &replica->header;
    if (!replica->options.follows_compaction || replica->allowed_floor > h->floor ||
        replica_compaction_floor(replica) <= h->floor || !replica_may_propose(replica))
        return;
    replica->allowed_floor = replica_compaction_floor(replica);
    replica->allowed_ms =
        replica_cluster_time_ms(replica, now_us) + replica->options.history_min_ms;
}

void replica_ticks_iterate(struct replica *replica, uint64_t now_us)
{
    struct replica_ticks *t = &replica->ticks;
    if (t->count > 0 && t->pending[t->count - 1] <= replica->applied)
        t->count = 0; /* a new state has taken their place */
    note_compaction(replica, now_us);
    uint64_t due = due_ms(replica);
    if (replica_cluster_time_paused(replica)) {
        replica->cluster_base_ms = replica->cluster_time_ms;
        replica->cluster_base_us = now_us;
    }
    if (due == UINT64_MAX || due > replica_cluster_time_ms(replica, now_us))
        return;
    struct command tick = {.op = COMMAND_TICK,
                           .keep_ms = replica->options.history_ms,
                           .keep_bytes = history_bytes(replica),
                           .standby_version = replica->standby_version,
                           .standby_bytes = replica_standby_bytes(replica)};
    replica->ticked_floor = replica->header.floor;
    replica->ticked_ms = replica_cluster_time_ms(replica, now_us);
    tick.floor =
        replica->ticked_ms >= replica->allowed_ms && replica->allowed_floor > replica->header.floor
            ? replica->allowed_floor
            : 0;
    const raft_index index = replica_has_space(replica, command_encoded_bytes(&tick), true) &&
                                     replica_others_have_space(replica, true)
                                 ? replica_propose_own(replica, &tick, now_us)
                                 : 0;
    if (index > 0)
        t->pending[t->count++] = index;
    replica->tick_refused = index == 0;
    replica->stats.history_cuts += !replica->tick_refused && would_trim(replica, tick.keep_bytes) &&
                                   !would_trim(replica, replica->options.history_bytes);
}

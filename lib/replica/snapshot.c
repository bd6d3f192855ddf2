/*
 * Log compaction, and sending and installing snapshots. An installation has these states:
 *
 *     NONE --received--> DRAINING --no write or apply in flight--> SWITCHING --installed--> NONE
 *                           '--overtaken by the log, or elected leader--> NONE
 *
 * While draining, no new entries are handed to the state machine and no append is accepted.
 * While switching, the core is paused: it gets no messages, ticks or proposals. No decision made
 * before the installation can therefore reach the disk or the state machine after it.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/replica/replica_internal.h"

/* ---- log compaction ---- */

static bool has_many_terms(const struct replica *replica)
{
    return raft_runs_left(replica->raft) < RAFT_RUNS_MAX / 4;
}

/* Returns the index after which the log is retained for the receivers of snapshots, or
 * UINT64_MAX. Retention ends at sending_bytes_max, so that a slow receiver cannot fill the disk.
 * Such a receiver will need another snapshot. */
raft_index replica_retention_floor(const struct replica *replica)
{
    raft_index floor = UINT64_MAX;
    if (replica->retained_index > 0 && !has_many_terms(replica) &&
        log_marks_behind(&replica->marks, replica->retained_index) <=
            replica->options.sending_bytes_max)
        floor = replica->retained_index;
    for (uint32_t i = 0; i < replica->peer_count; i++) {
        const struct replica_peer *p = &replica->peers[i];
        if (p->sending > 0 && p->sending < floor &&
            replica->marks.bytes - p->sending_from <= replica->options.sending_bytes_max)
            floor = p->sending;
    }
    return floor;
}

/*
 * Returns the index up to which the log should be compacted, or 0 if that is not worthwhile. The
 * upper bound is what kv.db durably holds. A trailing part, limited in entries and bytes, is
 * retained for slow followers. So is the log after a snapshot that is being sent, because its
 * receiver continues from there. No trailing part is retained if the log has too many terms, or
 * if only a member without disk space needs it.
 */
static raft_index where_to_cut(const struct replica *replica)
{
    raft_index began = raft_snapshot_index(replica->raft), floor = replica_retention_floor(replica);
    raft_index trailing = has_many_terms(replica) ? 0 : replica->options.trailing_entries;
    raft_index end =
        replica->checkpointed < replica->applied ? replica->checkpointed : replica->applied;
    raft_index by_count = end > trailing ? end - trailing : 0;
    raft_index by_bytes = log_marks_find(&replica->marks, end, replica->options.trailing_bytes);
    if (replica->holds_log && !has_many_terms(replica) &&
        log_marks_behind(&replica->marks, began) <= replica->options.sending_bytes_max)
        return 0;
    const bool drops = replica->trailing_dropped > began && replica->trailing_dropped <= end;
    if (drops && replica->trailing_dropped > by_bytes)
        by_bytes = replica->trailing_dropped;
    if (replica->hold_first > 0 && replica->hold_first <= floor && !has_many_terms(replica))
        floor = replica->hold_first - 1;
    if (replica->repair_index > 0 && replica->repair_index < floor && !has_many_terms(replica))
        floor = replica->repair_index; /* the transfer itself ends if the disk fills */
    by_count = by_count < floor ? by_count : floor;
    by_bytes = by_bytes < floor ? by_bytes : floor;
    if ((drops || by_bytes > by_count) && by_bytes > began)
        return by_bytes;
    end = replica_space_compaction_index(replica, end < floor ? end : floor);
    if (end > began)
        return end;
    return by_count >= began + tuning_default.compaction_entries ? by_count : 0;
}

static constexpr raft_index founding_entries = 64;

static void cut(struct replica *replica, uint64_t now_us)
{
    struct raft_snapshot snapshot;
    struct raft_event event = {.type = RAFT_COMPACTED, .now_us = now_us, .snapshot = &snapshot};
    struct membership m;
    raft_index index = replica->install == INSTALL_NONE ? where_to_cut(replica) : 0;
    /* A gated member keeps the first entries of its log, because only they show that the cluster is
     * new and may begin in the latest format. */
    if (index == 0 || (replica_gated(replica) && index < founding_entries))
        return;
    const struct raft_configuration *configuration = raft_configuration_at(replica->raft, index);
    if (!configuration)
        return;
    snapshot.index = index;
    snapshot.term = raft_term_at(replica->raft, index);
    snapshot.configuration = *configuration;
    replica_membership_of(replica, configuration, &m);
    replica->io.compact(replica->io.self, index, snapshot.term, &m);
    log_marks_cut(&replica->marks, index);
    replica_step(replica, &event, nullptr, 0);
}

void replica_checkpointed(struct replica *replica, raft_index index, uint64_t now_us)
{
    replica->checkpointed = index;
    cut(replica, now_us);
}

void replica_drop_trailing(struct replica *replica, raft_index index)
{
    replica->trailing_dropped = index;
}

void replica_hold_log(struct replica *replica, raft_index first)
{
    replica->hold_first = first;
}

uint64_t replica_log_after(const struct replica *replica, raft_index index)
{
    return replica->marks.bytes -
           log_marks_until(&replica->marks, index, raft_last_index(replica->raft));
}

void replica_set_trailing_bytes(struct replica *replica, uint64_t bytes, uint64_t now_us)
{
    replica->options.trailing_bytes = bytes;
    cut(replica, now_us);
}

/* ---- sending ---- */

void replica_log_space(struct replica *replica, uint64_t bytes)
{
    replica->options.sending_bytes_max = bytes;
}

void replica_retain_log(struct replica *replica, raft_index index)
{
    replica->retained_index = index;
}

raft_index replica_log_retained(const struct replica *replica)
{
    raft_index floor = replica_retention_floor(replica);
    return floor == UINT64_MAX ? 0 : floor;
}

bool replica_caught_up(const struct replica *replica, raft_index match)
{
    return match + replica->options.trailing_entries / 2 >= raft_last_index(replica->raft) &&
           log_marks_behind(&replica->marks, match) <=
               replica->options.trailing_bytes / 2 + replica->marks.step;
}

void replica_snapshot_sending(struct replica *replica, raft_id peer, raft_index index)
{
    struct replica_peer *p = replica_peer(replica, peer, true);
    if (p) {
        if (p->sending == 0)
            p->sending_from = replica->marks.bytes;
        p->sending = index;
    }
}

static void sending_over(struct replica *replica, raft_id peer, bool ok, raft_index index,
                         uint64_t now_us)
{
    struct raft_snapshot snapshot = {.index = index};
    struct raft_event event = {.type = RAFT_SNAPSHOT_SENT,
                               .now_us = now_us,
                               .peer = peer,
                               .ok = ok,
                               .snapshot = &snapshot};
    struct replica_peer *p = replica_peer(replica, peer, false);
    const bool core_is_paused = replica->install == INSTALL_SWITCHING;
    if (p) {
        p->sending = core_is_paused ? p->sending : 0;
        p->sending_ended = core_is_paused;
    }
    if (!core_is_paused)
        replica_step(replica, &event, nullptr, 0);
}

/* A leader that repairs its state keeps leading, and its core sends a peer nothing until that peer's transfer has ended.
 * After a failure it probes the peer, so a success need not be remembered. */
static void report_ended_sendings(struct replica *replica, uint64_t now_us)
{
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (replica->peers[i].sending_ended)
            sending_over(replica, replica->peers[i].id, false, 0, now_us);
}

void replica_snapshot_sent(struct replica *replica, raft_id peer, bool ok, raft_index index,
                           uint64_t now_us)
{
    replica->stats.snapshots_sent += ok;
    sending_over(replica, peer, ok, index, now_us);
}

void replica_snapshot_needless(struct replica *replica, raft_id peer, raft_index index,
                               uint64_t now_us)
{
    sending_over(replica, peer, true, index, now_us);
}

/* ---- receiving and installing ---- */

int replica_snapshot_wanted(struct replica *replica, raft_id from, raft_term term, raft_index index)
{
    if (term < raft_term_current(replica->raft) ||
        (term == raft_term_current(replica->raft) && raft_leader(replica->raft) != 0 &&
         raft_leader(replica->raft) != from))
        return ERR_FORBIDDEN; /* a former leader */
    if (replica->install != INSTALL_NONE)
        return ERR_AGAIN;
    return replica_needs_snapshot(replica, index) ? 0 : ERR_NOT_FOUND;
}

/* Only a repair installs a snapshot whose entries are all committed here. The log must then continue it. */
static bool may_install(const struct replica *replica, const struct snapshot_cut *cut)
{
    if (cut->index > raft_commit_index(replica->raft))
        return raft_state(replica->raft) != RAFT_LEADER;
    return replica_needs_snapshot(replica, cut->index) &&
           raft_term_at(replica->raft, cut->index) == cut->term;
}

int replica_snapshot_received(struct replica *replica, uint64_t generation,
                              const struct snapshot_cut *cut, uint64_t now_us)
{
    if (replica->install != INSTALL_NONE)
        return ERR_AGAIN;
    if (cut->term == 0 || cut->membership.configuration.index > cut->index ||
        !raft_configuration_valid(&cut->membership.configuration))
        return ERR_CORRUPT;
    replica_held_deliver(replica, now_us); /* no append is accepted from now on */
    if (!may_install(replica, cut) || replica->commit_conflict)
        return ERR_NOT_FOUND;
    replica->install = INSTALL_DRAINING;
    replica->install_generation = generation;
    replica->install_cut = *cut;
    replica_install_continue(replica);
    return 0;
}

/* If the installation is dropped, the caller must hand out the entries that waited for it. */
void replica_install_continue(struct replica *replica)
{
    if (replica->install != INSTALL_DRAINING)
        return;
    if (!may_install(replica, &replica->install_cut)) {
        MARK(INSTALL_OVERTAKEN);
        replica->install = INSTALL_NONE; /* no longer needed; the next start deletes the file */
        return;
    }
    if (replica->persist_done < replica->persist_issued || replica->applied < replica->applying)
        return;
    replica->install = INSTALL_SWITCHING;
    replica->io.install(replica->io.self, replica->install_generation, &replica->install_cut);
}

void replica_installed(struct replica *replica, bool kept_tail, uint64_t now_us)
{
    struct raft_snapshot snapshot = {
        .index = replica->install_cut.index,
        .term = replica->install_cut.term,
        .configuration = replica->install_cut.membership.configuration,
    };
    struct raft_event event = {
        .type = RAFT_SNAPSHOT_INSTALLED, .now_us = now_us, .snapshot = &snapshot};
    ASSERT(replica->install == INSTALL_SWITCHING && replica->applying == replica->applied &&
           replica->applying_bytes == 0);
    /* The core and raft.db decide by the same rule whether to keep the tail of the log: the term
     * at the snapshot's index must match. */
    ASSERT(kept_tail == (raft_term_at(replica->raft, snapshot.index) == snapshot.term));
    if (!kept_tail) {
        log_cache_reset(&replica->cache, snapshot.index + 1);
        log_marks_truncate(&replica->marks, 0);
        replica_members_reset(replica, &replica->install_cut.membership);
    }
    const bool was_unfit = replica->diverged || replica->halted;
    if (replica->applied > replica->replays_to)
        replica->replays_to = replica->applied;
    if (snapshot.index < replica->replays_to)
        MARK(REPAIR_REPLAYS);
    replica->halted = false;
    replica->repair_index = replica->large_applying = 0;
    replica->applying = replica->applied = replica->checkpointed = snapshot.index;
    replica->version = state_version_at(&replica->header, snapshot.index);
    replica->write_buffer_bytes = 0; /* the write buffer was discarded with the old state */
    replica->apply_read = 0;
    replica->install = INSTALL_NONE;
    replica->stats.snapshots_installed++;
    replica_writes_superseded(replica, snapshot.index);
    replica_step(replica, &event, nullptr, 0);
    replica_digests_forget(replica);
    if (was_unfit)
        replica_note_fitness(replica, now_us);
    replica_note_members(replica);
    replica->io.membership(replica->io.self, &replica->membership);
    replica->answered_footprint = 0; /* this node will never apply the entries of the snapshot */
    report_ended_sendings(replica, now_us);
    replica_check_stall(replica, now_us);
}

bool replica_installing(const struct replica *replica)
{
    return replica->install != INSTALL_NONE;
}

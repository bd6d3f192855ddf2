/*
 * Judges whether this member's disk responds, records what the other members report about
 * theirs, and judges whether a leader can commit writes. The node's health endpoints report the
 * results, and the replica acts on them: peers.c neither sends nor accepts entries for a log
 * that hangs, and space.c transfers leadership away from a member whose flush hangs.
 */
#include <sys/param.h>

#include "lib/kv/lease/lease.h"
#include "lib/replica/hand_over.h"
#include "lib/replica/replica_internal.h"

enum {
    REPLICA_COMMIT_TIMEOUTS = 2, /* election timeouts without a commit while entries wait */
    REPLICA_ROLL_SYNCS = 16,     /* a write that rolls the log takes fewer */
    LATE_SYNCS = 3,              /* a single sync may take as long as so many usual ones */
    SHARED_SYNC_PART = 8,
};

/* ---- this member ---- */

/* Writes that share a sync end almost together, and count as one. */
static void time_sync(struct replica *replica, uint64_t took_us, uint64_t now_us)
{
    if (now_us < replica->synced_us + replica->syncs_us[1] / SHARED_SYNC_PART)
        return;
    replica->syncs_us[0] = replica->syncs_us[1];
    replica->syncs_us[1] = took_us;
    replica->synced_us = now_us;
}

static uint64_t usual_sync_us(const struct replica *replica)
{
    return MIN(replica->syncs_us[0], replica->syncs_us[1]);
}

uint64_t replica_sync_us(const struct replica *replica, uint64_t now_us)
{
    const bool writes = replica->persist_done < replica->persist_issued;
    const uint64_t so_far_us = writes ? now_us - MIN(replica->persist_since_us, now_us) : 0;
    return MAX(usual_sync_us(replica), so_far_us);
}

/* A disk counts as slow after a write that takes longer than an election timeout, until a write
 * takes less than half of that. Writes that share an fsync end together, so a fast write that
 * ends soon after a slow one is ignored. */
void replica_note_write(struct replica *replica, uint64_t now_us)
{
    uint64_t since_us = replica->persist_since_us;
    uint64_t took_us = now_us > since_us ? now_us - since_us : 0;
    uint64_t timeout_us = replica->options.raft.election_timeout_us;
    time_sync(replica, took_us, now_us);
    if (took_us > 0)
        replica_admission_synced(replica, took_us);
    if (took_us > timeout_us) {
        replica->disk_state = replica->disk_state == DISK_QUICK ? DISK_WAS_LATE : DISK_SLOW;
        replica->slow_ended_us = now_us;
    } else if (took_us < timeout_us / 2 && now_us > replica->slow_ended_us + timeout_us / 2) {
        replica->disk_state = DISK_QUICK;
    }
}

void replica_log_moved(struct replica *replica, uint64_t at_us)
{
    replica->log_moved_us = at_us;
}

/* Returns how long after the start of the present write the latest sync has ended, or 0. */
static uint64_t moved_us(const struct replica *replica)
{
    return replica->log_moved_us - MIN(replica->persist_since_us, replica->log_moved_us);
}

/* Returns the time for the present write on a disk that is only as slow as those of the other members. The write may wait for
 * a roll of the log, but only for as long as single syncs keep ending. */
static uint64_t shared_limit_us(const struct replica *replica, uint64_t least_us)
{
    const struct timing_comparison disks =
        timing_compare(replica_timings(replica), raft_self(replica->raft), TIMING_DISK);
    const uint64_t sync_us = MIN(usual_sync_us(replica), disks.peers_us);
    return MIN(REPLICA_ROLL_SYNCS * sync_us,
               moved_us(replica) + MAX(least_us, LATE_SYNCS * sync_us));
}

/* Returns how long the present write to the log may take. A slow disk is given more time, or it
 * would appear to fail and recover with every write, or with every roll of the log. A roll may also
 * be the first write that finds it slow, so each sync that ends renews the time. */
uint64_t replica_write_limit_us(const struct replica *replica)
{
    const uint64_t timeout_us = replica->options.raft.election_timeout_us;
    const uint64_t most_us = REPLICA_SLOW_TIMEOUTS * timeout_us;
    if (REPLICA_ROLL_SYNCS * usual_sync_us(replica) > most_us)
        return MAX(most_us, shared_limit_us(replica, most_us));
    if (replica->disk_state != DISK_QUICK)
        return most_us;
    return MIN(MAX(moved_us(replica) + timeout_us, REPLICA_ROLL_SYNCS * usual_sync_us(replica)),
               most_us);
}

bool replica_log_hangs(const struct replica *replica, uint64_t now_us)
{
    return replica->persist_done < replica->persist_issued &&
           now_us > replica->persist_since_us + replica_write_limit_us(replica);
}

void replica_flush_pending(struct replica *replica, bool pending, uint64_t now_us)
{
    if (!pending)
        replica->flush_since_us = 0;
    else if (replica->flush_since_us == 0)
        replica->flush_since_us = now_us;
}

void replica_flush_busy(struct replica *replica, uint64_t now_us)
{
    replica->write_buffer_since_us = replica->flush_since_us = now_us;
}

static bool owes_snapshot(const struct replica *replica)
{
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (replica->peers[i].sending > 0)
            return replica->seen_state == RAFT_LEADER;
    return false;
}

/* A flush may take seconds on a busy disk, and no client notices that while the write buffer has
 * space. A slow flush therefore counts only once the leader would have to slow writes down, or
 * while a follower waits for a snapshot, which may in turn wait for the flush. */
bool replica_flush_hangs(const struct replica *replica, uint64_t now_us)
{
    uint64_t limit_us = replica->options.flush_timeout_us;
    if (replica_write_buffer_nearly_full(replica) &&
        now_us > replica->write_buffer_since_us + limit_us)
        return true;
    return replica->flush_since_us > 0 && now_us > replica->flush_since_us + limit_us &&
           owes_snapshot(replica);
}

bool replica_apply_blocked(const struct replica *replica, uint64_t now_us)
{
    return replica_flush_hangs(replica, now_us) && replica_write_buffer_full(replica) &&
           replica->applying < raft_commit_index(replica->raft);
}

enum peer_condition replica_condition(const struct replica *replica, uint64_t now_us)
{
    bool apply_hangs = now_us >= replica_apply_overdue_us(replica);
    if (replica_log_hangs(replica, now_us))
        return PEER_LOG_HANGS;
    if (apply_hangs || replica_flush_hangs(replica, now_us))
        return PEER_STATE_HANGS;
    if (replica->diverged)
        return PEER_DIVERGED;
    if (replica->disk_state == DISK_SLOW)
        return PEER_LOG_SLOW;
    return replica->damaged || replica->halted ? PEER_DAMAGED : PEER_SOUND;
}

/* A disk that is nearly full is not probed, because the disk probe could fail for lack of space. */
void replica_probe_disk(struct replica *replica, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_PROBE_DISK, .now_us = now_us};
    if (replica->persist_done == replica->persist_issued && replica->install == INSTALL_NONE &&
        replica->space > 0 &&
        now_us >= replica->persist_since_us + replica->options.probe_idle_us) {
        replica->persist_disk_probe = replica->persist_issued + 1;
        replica_step(replica, &event, nullptr, 0);
    }
}

bool replica_only_probes_disk(const struct replica *replica)
{
    return replica->persist_done < replica->persist_issued &&
           replica->persist_issued == replica->persist_disk_probe;
}

/* No client waits for a disk probe, so it is given time: the other members may be about to find that
 * their disks are just as slow. */
bool replica_disk_unfit(const struct replica *replica, uint64_t now_us)
{
    uint64_t limit_us = REPLICA_SLOW_TIMEOUTS * replica->options.raft.election_timeout_us;
    return replica_flush_hangs(replica, now_us) ||
           (replica_only_probes_disk(replica) && now_us > replica->persist_since_us + limit_us);
}

/* ---- other members ---- */

void replica_peer_condition(struct replica *replica, raft_id peer, enum peer_condition condition)
{
    struct replica_peer *p = replica_peer(replica, peer, condition != PEER_SOUND);
    if (p)
        p->condition = condition;
}

enum peer_condition replica_condition_of(const struct replica *replica, raft_id id, uint64_t now_us)
{
    if (id == raft_self(replica->raft))
        return replica_condition(replica, now_us);
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (replica->peer_ids[i] == id)
            return replica->peers[i].condition;
    return PEER_SOUND;
}

/* ---- a leader ---- */

void replica_note_commit(struct replica *replica, uint64_t now_us)
{
    raft_index commit = raft_commit_index(replica->raft);
    if (commit != replica->commit_seen && replica->commit_waits_us > 0) {
        replica->commits_took_us[1] = replica->commits_took_us[0];
        replica->commits_took_us[0] = now_us - MIN(replica->commit_waits_us, now_us);
    }
    if (commit == raft_last_index(replica->raft))
        replica->commit_waits_us = 0;
    else if (commit != replica->commit_seen || replica->commit_waits_us == 0)
        replica->commit_waits_us = now_us;
    replica->commit_seen = commit;
}

/* Returns whether the disks of the other voters hang too. A follower reports its disk only after
 * its own limit. Until then, it is presumed to hang unless it has stored the whole log. A silent
 * voter may still reach the others, and so counts as one whose disk works. */
static bool other_disks_hang(const struct replica *replica, uint64_t now_us)
{
    const uint64_t timeout_us = replica->options.raft.election_timeout_us;
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const uint32_t count = raft_progress(replica->raft, views);
    bool presumed = now_us < replica->stalled_us + REPLICA_SLOW_TIMEOUTS * timeout_us;
    uint32_t others = 0, working = 0;
    for (const struct raft_progress_view *v = views; v < views + count; v++) {
        if (!(v->flags & RAFT_VOTER) || v->id == raft_self(replica->raft))
            continue;
        others++;
        if (now_us >= v->last_contact_us + timeout_us ||
            replica_condition_of(replica, v->id, now_us) != PEER_LOG_HANGS)
            working++;
        presumed &= v->match < raft_last_index(replica->raft);
    }
    return others > 0 && (presumed || 2 * working <= others + 1);
}

/* Disks that have paused together do not resume at the same moment. An excuse therefore outlasts its reason by as long as the
 * entries have waited, up to half an election timeout. */
bool replica_stall_is_excused(struct replica *replica, uint64_t now_us)
{
    const uint64_t grace_us = replica->options.raft.election_timeout_us / 2;
    const uint64_t waited_us = now_us - MIN(replica->commit_waits_us, now_us);
    if (replica->seen_state != RAFT_LEADER || replica->core_stalled)
        return false;
    /* A leader that keeps appending nearly always has a write outstanding, so only a late one is a sign of a pause. */
    const bool is_late =
        replica_sync_us(replica, now_us) > MAX(grace_us, 2 * usual_sync_us(replica));
    if (replica->commit_waits_us > 0 && (replica->stalled || (is_late && waited_us >= grace_us)) &&
        other_disks_hang(replica, now_us))
        replica->excused_until_us =
            MAX(replica->excused_until_us, now_us + MIN(waited_us + 1, grace_us));
    return now_us < replica->excused_until_us;
}

static uint64_t commit_limit_us(const struct replica *replica)
{
    uint64_t timeouts = REPLICA_COMMIT_TIMEOUTS;
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (replica->peers[i].condition == PEER_LOG_SLOW)
            timeouts = REPLICA_SLOW_TIMEOUTS;
    return timeouts * replica->options.raft.election_timeout_us;
}

/* A renewal is answered once it is committed, on this member's disk, and applied. replica_apply_busy covers a long apply.
 * The holder of the shortest lease must have time left for its next renewal. */
uint64_t replica_renewals_stop_us(const struct replica *replica)
{
    if (replica->seen_state != RAFT_LEADER)
        return UINT64_MAX;
    if (replica->stalled || !replica_in_office(replica))
        return 0;
    if (replica->header.leases > 0 &&
        (!replica_has_space(replica, 0, true) || !replica_others_have_space(replica, true) ||
         replica_write_buffer_full(replica)))
        return 0;
    uint64_t since_us = replica->commit_waits_us > 0 ? replica->commit_waits_us : UINT64_MAX;
    if (replica->persist_done < replica->persist_issued && !replica_only_probes_disk(replica))
        since_us = MIN(since_us, replica->persist_since_us);
    const uint64_t usual_us =
        MAX(MIN(replica->commits_took_us[0], replica->commits_took_us[1]), usual_sync_us(replica));
    const uint64_t limit_us = MIN(commit_limit_us(replica), usual_us + LEASE_TTL_MIN_MS * 1000 / 2);
    return since_us == UINT64_MAX ? since_us : since_us + limit_us;
}

/* Followers learn only from this that their leader refuses writes. Every lasting refusal in
 * replica_route_write, except for disk space, therefore needs its counterpart here. */
enum replica_obstacle replica_obstacle(const struct replica *replica, uint64_t now_us)
{
    const struct replica_options *o = &replica->options;
    if (replica->seen_state != RAFT_LEADER)
        return REPLICA_NO_OBSTACLE;
    if (raft_handing_over(replica->raft))
        return REPLICA_HANDS_OVER;
    if (replica->shutting_down)
        return REPLICA_STOPPING;
    if (replica->stalled)
        return REPLICA_STALLED;
    if (replica_refuses_clients(replica))
        return REPLICA_REPAIRS;
    if (!raft_leader_ready(replica->raft))
        return REPLICA_NOT_READY;
    if (replica_stuck_us(replica, now_us) > commit_limit_us(replica))
        return REPLICA_NO_COMMIT;
    if (replica->write_buffer_bytes > o->write_buffer_bytes_max)
        return REPLICA_BUFFER_FULL;
    if (replica_backlog(replica) >= o->pending_bytes_max ||
        replica->write_buffer_bytes + replica_backlog(replica) > o->write_buffer_bytes_max)
        return REPLICA_BACKLOG;
    return REPLICA_NO_OBSTACLE;
}

/*
 * Whether this member's disk answers, what the other members report about theirs, and whether a
 * leader can commit writes. The health endpoints of the node report these judgements, and the
 * replica acts on them: peers.c neither sends nor accepts entries for a log that hangs, and room.c
 * transfers leadership away from a flush that hangs.
 */
#include "lib/replica/replica_internal.h"

enum { REPLICA_COMMIT_TIMEOUTS = 2 }; /* election timeouts without a commit while entries wait */

/* ---- this member ---- */

bool replica_log_hangs(const struct replica *c, uint64_t now_us)
{
    return c->persist_done < c->persist_issued &&
           now_us > c->persist_since_us + c->options.raft.election_timeout_us;
}

/* A flush may take seconds on a busy disk, and no client notices that while the write buffer has
 * space. A slow flush therefore counts only once the leader would have to slow writes down. */
bool replica_flush_hangs(const struct replica *c, uint64_t now_us)
{
    return replica_overlay_nearly_full(c) &&
           now_us > c->overlay_since_us + c->options.flush_timeout_us;
}

bool replica_apply_blocked(const struct replica *c, uint64_t now_us)
{
    return replica_flush_hangs(c, now_us) && c->overlay_bytes > c->options.overlay_bytes_max &&
           c->handed < raft_commit_index(c->raft);
}

enum peer_condition replica_condition(const struct replica *c, uint64_t now_us)
{
    bool apply_hangs =
        c->applied < c->handed && now_us > c->apply_since_us + c->options.raft.election_timeout_us;
    if (replica_log_hangs(c, now_us))
        return PEER_LOG_HANGS;
    if (apply_hangs || replica_flush_hangs(c, now_us))
        return PEER_STATE_HANGS;
    return c->fenced ? PEER_DIVERGED : PEER_SOUND;
}

/* A disk that is nearly full is left alone, because the probe could fail for lack of space. */
void replica_probe_disk(struct replica *c, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_PROBE_DISK, .now_us = now_us};
    if (c->persist_done == c->persist_issued && c->install == INSTALL_NONE && c->room > 0 &&
        now_us >= c->persist_since_us + c->options.probe_idle_us)
        replica_step(c, &event, NULL, 0);
}

/* ---- the others ---- */

void replica_peer_condition(struct replica *c, raft_id peer, enum peer_condition condition)
{
    struct replica_peer *p = replica_peer(c, peer, condition != PEER_SOUND);
    if (p)
        p->condition = condition;
}

enum peer_condition replica_condition_of(const struct replica *c, raft_id id, uint64_t now_us)
{
    if (id == raft_self(c->raft))
        return replica_condition(c, now_us);
    for (uint32_t i = 0; i < c->peer_count; i++)
        if (c->peer_ids[i] == id)
            return c->peers[i].condition;
    return PEER_SOUND;
}

/* ---- a leader ---- */

void replica_note_commit(struct replica *c, uint64_t now_us)
{
    raft_index commit = raft_commit_index(c->raft);
    if (commit == raft_last_index(c->raft))
        c->commit_waits_us = 0;
    else if (commit != c->commit_seen || c->commit_waits_us == 0)
        c->commit_waits_us = now_us;
    c->commit_seen = commit;
}

enum replica_obstacle replica_obstacle(const struct replica *c, uint64_t now_us)
{
    const struct replica_options *o = &c->options;
    if (c->seen_state != RAFT_LEADER)
        return REPLICA_NO_OBSTACLE;
    if (raft_handing_over(c->raft))
        return REPLICA_HANDS_OVER;
    if (!raft_leader_ready(c->raft))
        return REPLICA_NOT_READY;
    if (c->commit_waits_us > 0 &&
        now_us > c->commit_waits_us + REPLICA_COMMIT_TIMEOUTS * o->raft.election_timeout_us)
        return REPLICA_NO_COMMIT;
    if (c->overlay_bytes > o->overlay_bytes_max)
        return REPLICA_BUFFER_FULL;
    if (replica_backlog(c) >= o->pending_bytes_max ||
        c->overlay_bytes + replica_backlog(c) > o->overlay_bytes_max)
        return REPLICA_BACKLOG;
    return REPLICA_NO_OBSTACLE;
}

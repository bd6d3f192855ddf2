/*
 * Retains the log after a snapshot until the receiver has caught up. If those entries were
 * compacted, the receiver would need another snapshot.
 *
 * Only the leader knows the receiver's progress. Its heartbeats carry the index from which it
 * retains the log, and the followers retain the same entries so that the next leader can
 * continue. That leader does not know which member needs them, so it keeps a hold for every
 * member until each has shown its position.
 */
#include "lib/base/clock.h"
#include "lib/member/snapshots_internal.h"

static void keep_log(struct snapshots *s)
{
    raft_index from = 0;
    for (uint32_t i = 0; i < s->hold_count; i++)
        if (from == 0 || s->holds[i].from < from)
            from = s->holds[i].from;
    replica_retain_log(s->member->replica, from);
}

/* Creates a new leader's holds. A silent member gets one, because it may be installing its
 * snapshot. If this node has taken over the same index before, it skips members that are silent
 * or full, so that alternating leaders do not retain the log forever for a dead member. */
static void take_over(struct snapshots *s, uint64_t now_us)
{
    const struct raft *raft = replica_raft(s->member->replica);
    const struct raft_configuration *c = raft_configuration_latest(raft);
    raft_index from = replica_log_retained(s->member->replica);
    if (s->holds_term == raft_term_current(raft))
        return;
    s->holds_term = raft_term_current(raft);
    s->hold_count = 0;
    for (uint32_t i = 0; i < c->count && from > 0; i++) {
        raft_id id = c->members[i].id;
        if (id != s->member->id && (from != s->taken_over || availability_takes(s->member, id)))
            s->holds[s->hold_count++] = (struct snapshot_hold){id, from, now_us};
    }
    s->taken_over = from;
}

/* Advances a hold. Returns false if the member has caught up, was removed, or makes no progress. */
static bool follow(const struct member *me, struct snapshot_hold *h, uint64_t now_us)
{
    const struct raft *raft = replica_raft(me->replica);
    raft_index match = raft_match_index(raft, h->peer);
    if (match > h->from) {
        h->from = match;
        h->moved_us = now_us;
    }
    return raft_configuration_find(raft_configuration_latest(raft), h->peer) &&
           !replica_caught_up(me->replica, match) && now_us <= h->moved_us + SNAPSHOT_PATIENCE_US;
}

static bool leads(const struct member *me)
{
    return member_has_replica(me) && raft_state(replica_raft(me->replica)) == RAFT_LEADER;
}

void snapshots_hold_poll(struct snapshots *s, uint64_t now_us)
{
    uint32_t left = 0;
    if (!leads(s->member))
        return;
    take_over(s, now_us);
    for (uint32_t i = 0; i < s->hold_count; i++)
        if (follow(s->member, &s->holds[i], now_us))
            s->holds[left++] = s->holds[i];
    s->hold_count = left;
    keep_log(s);
}

void snapshots_hold(struct snapshots *s, raft_id peer, raft_index from)
{
    uint64_t now_us = clock_now_us();
    uint32_t at = 0;
    if (!leads(s->member))
        return;
    snapshots_hold_poll(s, now_us); /* drops the holds of former members, so a slot is free */
    while (at < s->hold_count && s->holds[at].peer != peer)
        at++;
    s->hold_count += at == s->hold_count;
    s->holds[at] = (struct snapshot_hold){peer, from, now_us};
    keep_log(s);
}

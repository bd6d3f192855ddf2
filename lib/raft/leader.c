/*
 * The leader: its initial no-op, heartbeats, check-quorum, proposals, and the work that follows
 * every event.
 */
#include <string.h>

#include "lib/raft/raft_internal.h"

/* A diverged leader has this many election timeouts to commit its no-op. The limit is needed
 * because a follower may require a snapshot, which only another leader can send. */
enum { DIVERGED_TIMEOUTS = 4 };

static void follow_previous_configuration(struct raft *r)
{
    /* Members that the latest configuration removes may not have been notified by the previous
     * leader. */
    const struct raft_configurations *all = &r->configurations;
    if (all->count > 1 && raft_latest(r)->index > r->commit)
        raft_progress_sync(r, &all->items[all->count - 2]);
}

/* Makes a candidate the leader, and appends its no-op. Committing a no-op of our own term also
 * commits all earlier entries (§3.6.2, §6.4). */
void raft_leader_start(struct raft *r)
{
    ASSERT(r->state == RAFT_CANDIDATE && r->vote == r->options.id);
    raft_trace_add(r, TRACE_LEADS, 0, r->terms.last + 1, r->commit, 0, 0);
    r->state = RAFT_LEADER;
    r->leader = r->term_leader = r->options.id;
    r->votes_granted = r->votes_doubted = r->votes_refused = 0;
    r->transferring = false;
    r->noop = r->terms.last + 1;
    r->heartbeat_due_us = r->now_us + r->options.heartbeat_interval_us;
    follow_previous_configuration(r);
    raft_progress_sync(r, raft_latest(r));
    raft_leader_await_quorum(r);
    raft_append_internal(r, RAFT_NOOP);
    raft_transfer_leader_known(r);
    if (r->diverged && !raft_configuration_sole_voter(raft_latest(r), r->options.id)) {
        MARK(LEADS_DIVERGED);
        r->step_down_due_us = r->now_us + DIVERGED_TIMEOUTS * r->options.election_timeout_us;
    }
}

void raft_leader_stop(struct raft *r)
{
    raft_trace_add(r, TRACE_LEADS_NO_MORE, 0, r->terms.last, r->commit, 0, 0);
    if (r->read_count > 0)
        MARK(STOPS_READING);
    if (raft_latest(r)->joint)
        MARK(STOPS_JOINT);
    if (r->transfer_to != 0)
        MARK(STOPS_TRANSFER);
    /* Reads may still be in progress under our read lease, and our own vote was part of that
     * lease. We must therefore not vote until it expires (§6.4.1). */
    uint64_t read_lease_until_us = raft_read_lease_until_us(r);
    if (read_lease_until_us != UINT64_MAX && read_lease_until_us > r->promise_until_us) {
        r->promise_until_us = read_lease_until_us;
        r->promise_to = 0;
    }
    raft_read_index_drop(r);
    raft_transfer_stopped(r);
    memset(r->followers, 0, r->follower_count * sizeof(r->followers[0]));
    r->follower_count = 0;
    r->noop = 0;
    r->round = 0;
    r->heartbeat_due_us = r->quorum_due_us = r->step_down_due_us = 0;
    r->batch_due_us = r->commit_due_us = r->round_trip_us = 0;
    r->read_lease_void = false;
    r->leader = 0;
    r->leaderless_timeouts = 0;
    if (r->diverged) /* It campaigns again only if the other members still need its log. */
        r->needed_as_leader = false;
}

/* A heartbeat may overtake appends, so its commit index never exceeds what this follower is
 * known to have (§3.5). */
void raft_leader_heartbeat(struct raft *r, struct raft_follower *f)
{
    struct raft_message *m = raft_send(r, RAFT_HEARTBEAT, f->id);
    m->commit = r->commit < f->match ? r->commit : f->match;
    m->round = r->round;
    m->lost_up_to = f->lost_up_to;
    if (f->leaving_index != 0 && !f->removal_sent && m->commit >= f->leaving_index) {
        f->removal_sent = true;
        f->removal_sent_us = r->now_us;
    }
}

static void heartbeat_all(struct raft *r)
{
    raft_read_index_start_round(r);
    for (uint32_t i = r->follower_count; i > 0; i--) {
        struct raft_follower *f = &r->followers[i - 1];
        if (raft_id_is_self(r, f->id) || raft_progress_addition_pending(r, f))
            continue;
        if (f->leaving_index != 0 && r->now_us >= f->leaving_until_us) {
            raft_trace_add(r, TRACE_LEAVING_GIVEN_UP, f->id, f->leaving_index, f->match, 0, 0);
            raft_progress_remove(r, f);
            continue;
        }
        raft_leader_heartbeat(r, f);
    }
    r->read_due_us = 0; /* the round has now been sent to every follower */
    r->heartbeat_due_us = r->now_us + r->options.heartbeat_interval_us;
}

/* The check is due when a majority has not replied for an election timeout. It is never due if
 * the leader alone is a majority. */
void raft_leader_await_quorum(struct raft *r)
{
    uint64_t heard = raft_quorum(r, RAFT_QUORUM_CONTACT);
    r->quorum_due_us = heard == UINT64_MAX ? heard : heard + r->options.election_timeout_us;
}

/* §6.2: a leader that has lost contact with a majority steps down. The deadline is recomputed
 * first, because replies may have arrived since it was set. */
static bool has_quorum(struct raft *r)
{
    if (r->now_us >= r->quorum_due_us)
        raft_leader_await_quorum(r);
    if (r->now_us < r->quorum_due_us)
        return true;
    raft_trace_add(r, TRACE_NO_QUORUM, 0,
                   r->now_us - r->quorum_due_us + r->options.election_timeout_us, 0, 0, 0);
    return false;
}

void raft_leader_tick(struct raft *r)
{
    if (!has_quorum(r)) {
        raft_election_become_follower(r, r->term, 0);
        return;
    }
    raft_transfer_tick(r);
    if (r->now_us >= r->heartbeat_due_us)
        heartbeat_all(r);
    raft_read_index_tick(r);
}

static bool is_alone(const struct raft *r)
{
    return r->follower_count == 1 && raft_id_is_self(r, r->followers[0].id);
}

uint64_t raft_leader_wake_us(const struct raft *r)
{
    if (r->out.sends_left)
        return r->now_us + 1;
    if (is_alone(r))
        return UINT64_MAX;
    uint64_t wake = r->heartbeat_due_us;
    if (r->quorum_due_us < wake)
        wake = r->quorum_due_us;
    const uint64_t timers[] = {r->read_due_us, r->transfer_to != 0 ? r->transfer_due_us : 0,
                               r->step_down_due_us, r->batch_due_us, r->commit_due_us};
    for (size_t i = 0; i < sizeof(timers) / sizeof(timers[0]); i++)
        if (timers[i] != 0 && timers[i] < wake)
            wake = timers[i];
    return wake;
}

int raft_leader_propose(struct raft *r, uint32_t count)
{
    if (r->state != RAFT_LEADER)
        return ERR_NO_LEADER;
    if (count == 0)
        return ERR_BAD_REQUEST;
    /* Refuse proposals during a leadership transfer (§3.10), and while we lead only to commit
     * our own removal (§4.2.2), because the outcome of a new entry would be unknown. */
    if (raft_handing_over(r) || !raft_configuration_is_voter(raft_latest(r), r->options.id))
        return ERR_AGAIN;
    uint64_t waiting = r->terms.last - r->commit;
    if (r->options.uncommitted_max != 0 && waiting + count > r->options.uncommitted_max)
        return ERR_OVERLOADED;
    r->out.proposed_first = r->terms.last + 1;
    r->out.proposed_term = r->term;
    raft_terms_append(&r->terms, r->term, count);
    raft_persist_write(r, r->out.proposed_first, r->terms.last);
    raft_progress_new_entries(r);
    return 0;
}

/* A leader must not keep serving with a hung disk or a diverged state, so it transfers
 * leadership to the best voter within one heartbeat interval. A sole voter has no successor and
 * stays leader. */
void raft_leader_resign(struct raft *r)
{
    if (r->state == RAFT_FOLLOWER)
        return;
    if (r->state != RAFT_LEADER)
        raft_election_become_follower(r, r->term, 0);
    else if (!raft_configuration_sole_voter(raft_latest(r), r->options.id))
        r->step_down_due_us = r->now_us + r->options.heartbeat_interval_us;
}

/* Notifies each removed member as soon as the configuration that removes it is committed and the
 * member has stored it. */
static void tell_leaving(struct raft *r)
{
    for (uint32_t i = raft_latest(r)->count; i < r->follower_count; i++) {
        struct raft_follower *f = &r->followers[i];
        if (!f->removal_sent && r->commit >= f->leaving_index && f->match >= f->leaving_index)
            raft_leader_heartbeat(r, f);
    }
}

void raft_leader_advance(struct raft *r)
{
    bool moved;
    do {
        moved = r->commit < r->terms.last && raft_quorum_advance(r);
        moved = raft_membership_advance(r) || moved;
    } while (moved && r->state == RAFT_LEADER);
    if (r->state != RAFT_LEADER)
        return;
    tell_leaving(r);
    if (r->step_down_due_us != 0)
        raft_transfer_resign(r);
    if (r->state != RAFT_LEADER)
        return;
    raft_transfer_advance(r);
    raft_read_index_advance(r);
    raft_replication_send_all(r);
}

/*
 * Leadership transfer (§3.10): the leader brings the target's log up to date, and then tells it
 * to campaign immediately.
 */
#include "lib/raft/raft_internal.h"

/* Returns the responsive voter of C_new that has the highest match index, or NULL. */
struct raft_follower *raft_transfer_best_target(struct raft *r)
{
    const struct raft_configuration *c = raft_latest(r);
    struct raft_follower *best = nullptr;
    for (uint32_t i = 0; i < c->count; i++) {
        struct raft_follower *f = &r->followers[i];
        if (!(c->members[i].flags & RAFT_VOTER) || raft_id_is_self(r, f->id) ||
            !raft_progress_recently_active(r, f))
            continue;
        if (!best || f->match > best->match)
            best = f;
    }
    return best;
}

/* Voters will grant the target's vote requests regardless of any promise that they have made or
 * will make to us, so there can be no read lease for the rest of this term (§6.4.1). */
static void send_timeout_now(struct raft *r, raft_id to)
{
    r->read_lease_void = true;
    raft_send(r, RAFT_TIMEOUT_NOW, to);
    raft_trace_add(r, TRACE_TIMEOUT_NOW, to, r->terms.last, 0, 0, 0);
}

void raft_transfer_to_best_target(struct raft *r)
{
    const struct raft_follower *best = raft_transfer_best_target(r);
    if (best)
        send_timeout_now(r, best->id);
}

/* A voter that has not answered yet has an election timeout to do so. */
static bool voter_lacks_entries(const struct raft *r)
{
    const struct raft_configuration *c = raft_latest(r);
    for (uint32_t i = 0; i < c->count; i++) {
        const struct raft_follower *f = &r->followers[i];
        if (c->members[i].flags & RAFT_VOTER && !raft_id_is_self(r, f->id) &&
            f->match < r->terms.last && r->now_us - f->contact_us <= r->options.election_timeout_us)
            return true;
    }
    return false;
}

/*
 * Transfers leadership away from a stalled or diverged leader. A voter that has our whole log
 * can be elected whatever the others have. A voter that merely has the highest match index may
 * be behind another by entries that are still in flight, and that other voter would refuse its
 * vote. The leader therefore waits for those entries, but only until step_down_due_us.
 *
 * A diverged leader that was elected to replicate its log first commits its no-op, and brings all
 * voters that answer up to date. The quickest majority may consist of damaged members alone, and each
 * of their terms would leave the sound one a further entry behind.
 */
void raft_transfer_resign(struct raft *r)
{
    const struct raft_follower *best = raft_transfer_best_target(r);
    if (r->diverged && r->needed_as_leader && (!raft_leader_ready(r) || voter_lacks_entries(r)) &&
        r->now_us < r->step_down_due_us)
        return;
    if (best && best->match < r->terms.last && r->now_us < r->step_down_due_us) {
        MARK(WITHHELD_WAITS);
        return;
    }
    raft_transfer_to_best_target(r);
    raft_election_become_follower(r, r->term, 0);
}

static bool is_target(const struct raft *r, raft_id id)
{
    const struct raft_member *m = raft_configuration_find(raft_latest(r), id);
    return m && (m->flags & RAFT_VOTER) && !raft_id_is_self(r, id);
}

int raft_transfer_start(struct raft *r, raft_id to)
{
    if (r->state != RAFT_LEADER)
        return ERR_NO_LEADER;
    if (raft_handing_over(r))
        return ERR_AGAIN;
    if (to == 0) {
        const struct raft_follower *best = raft_transfer_best_target(r);
        if (!best)
            return ERR_NOT_FOUND;
        to = best->id;
    } else if (!raft_configuration_find(raft_latest(r), to)) {
        return ERR_NOT_FOUND;
    } else if (!is_target(r, to)) {
        return ERR_BAD_REQUEST;
    }
    r->transfer_to = to;
    r->timeout_now_sent = false;
    r->transfer_result_pending = false;
    r->transfer_due_us = r->now_us + r->options.election_timeout_us;
    raft_trace_add(r, TRACE_TRANSFER, to, raft_progress_find(r, to)->match, r->terms.last, 0, 0);
    return 0;
}

static void finish(struct raft *r, int status)
{
    raft_trace_add(r, status == 1 ? TRACE_TRANSFER_DONE : TRACE_TRANSFER_FAILED, r->transfer_to, 0,
                   0, 0, 0);
    r->transfer_to = 0;
    r->transfer_due_us = 0;
    r->timeout_now_sent = r->transfer_result_pending = false;
    r->out.transfer_status = status;
}

void raft_transfer_advance(struct raft *r)
{
    if (r->transfer_to == 0 || r->timeout_now_sent)
        return;
    if (raft_progress_find(r, r->transfer_to)->match < r->terms.last)
        return;
    r->timeout_now_sent = true;
    send_timeout_now(r, r->transfer_to);
}

/* A transfer that takes longer than an election timeout is abandoned, and we continue to lead
 * (§3.10). */
void raft_transfer_tick(struct raft *r)
{
    if (r->transfer_to == 0)
        return;
    if (r->now_us >= r->transfer_due_us) {
        MARK(TRANSFER_TIMEOUT);
        finish(r, ERR_TIMEOUT);
    } else if (r->timeout_now_sent && r->state == RAFT_LEADER && r->now_us >= r->heartbeat_due_us) {
        send_timeout_now(r, r->transfer_to); /* the first one may have been lost */
    }
}

/* We stepped down during a transfer. Its result is known only once a new leader is. */
void raft_transfer_stopped(struct raft *r)
{
    if (r->transfer_to == 0)
        return;
    r->transfer_result_pending = true;
    r->transfer_due_us = r->now_us + r->options.election_timeout_us;
}

void raft_transfer_leader_known(struct raft *r)
{
    if (r->transfer_result_pending)
        finish(r, raft_id_is_self(r, r->leader) ? ERR_TIMEOUT : 1);
}

/* Fails the transfer if its target is no longer a voter. */
void raft_transfer_check(struct raft *r)
{
    if (r->transfer_to != 0 && !is_target(r, r->transfer_to))
        finish(r, ERR_CONFLICT);
}

/* The leader of our term asks us to campaign immediately. No pre-vote is needed, because the
 * leader itself wants the election, and voters waive their promises to it (§3.10, §4.2.3). */
void raft_transfer_timeout_now(struct raft *r, const struct raft_message *m)
{
    raft_election_become_follower(r, m->term, m->from);
    bool willing = raft_election_eligible(r);
    raft_reply(r, m)->granted = willing;
    raft_trace_add(r, TRACE_TOLD_TO_CAMPAIGN, m->from, willing, 0, 0, 0);
    if (willing)
        raft_election_start(r, true);
}

/* If the target cannot campaign, for example because it is stalled or diverged, the transfer
 * fails without waiting for its timeout. */
void raft_transfer_reply(struct raft *r, const struct raft_message *m)
{
    uint64_t since_us = r->transfer_due_us - r->options.election_timeout_us;
    if (r->state == RAFT_LEADER && r->timeout_now_sent && r->transfer_to == m->from &&
        !m->granted && raft_request_sent_since(m, since_us))
        finish(r, ERR_AGAIN);
}

/*
 * Elections: pre-vote (§9.6), voting (§3.4, §3.6.1), refusing votes while in contact with a
 * leader (§4.2.3), and becoming a follower (§3.3).
 */
#include "lib/raft/raft_internal.h"

/* ---- terms and followers ---- */

/* Deferred replies and reads in progress are valid only in the term in which they began, so they
 * are refused and dropped here. */
static void enter_term(struct raft *r, raft_term term, raft_id vote)
{
    ASSERT(term > r->term);
    raft_persist_refuse_all(r);
    raft_read_index_drop(r);
    r->term = term;
    r->vote = vote;
    r->out.hard_state = true;
    r->leader = r->term_leader = 0;
    r->verified = r->commit;
}

static void forget_leader(struct raft *r)
{
    r->leader = 0;
    raft_read_index_drop(r);
}

static void forget_votes(struct raft *r)
{
    r->votes_granted = r->votes_doubted = r->votes_refused = 0;
    r->waits_for_vote = r->transferring = false;
}

/* Becomes a follower of `leader` (0 if unknown) in `term`, which is the current term or a later
 * one (§3.3). */
void raft_election_become_follower(struct raft *r, raft_term term, raft_id leader)
{
    bool was_follower = r->state == RAFT_FOLLOWER;
    if (r->state == RAFT_LEADER)
        raft_leader_stop(r);
    if (term > r->term)
        enter_term(r, term, 0);
    r->state = RAFT_FOLLOWER;
    forget_votes(r);
    if (!was_follower)
        raft_election_reset_timer(r);
    if (leader == r->leader)
        return;
    forget_leader(r);
    if (leader == 0)
        return;
    r->leader = r->term_leader = leader;
    r->needed_as_leader = false;
    r->leaderless_timeouts = 0;
    raft_trace_add(r, TRACE_FOLLOWS, leader, 0, 0, 0, 0);
    raft_transfer_leader_known(r);
}

/* Each timeout is drawn afresh from [1, 2) times the minimum, which makes split votes rare
 * (§3.4). */
void raft_election_reset_timer(struct raft *r)
{
    uint64_t minimum = r->options.election_timeout_us;
    r->election_timeout_us = minimum + prng_below(&r->prng, minimum);
    r->election_due_us = r->now_us + r->election_timeout_us;
}

/* Restarts the election timer, unless the member is waiting longer for the result of an election. */
void raft_election_postpone(struct raft *r)
{
    uint64_t due_us = r->election_due_us;
    raft_election_reset_timer(r);
    if (due_us > r->now_us + 2 * r->options.election_timeout_us)
        r->election_due_us = due_us;
}

/* Records contact with the leader of our term. For one minimum election timeout from now, this
 * node neither campaigns nor votes for another node (§4.2.3). The leader may base its read lease
 * on this promise (§6.4.1). */
void raft_election_note_leader_contact(struct raft *r, raft_id leader)
{
    r->contact_us = r->now_us;
    r->promise_to = leader;
    r->promise_until_us = r->now_us + r->options.election_timeout_us;
    r->election_due_us = r->now_us + r->election_timeout_us;
    /* A leader of a later term shows that every lease of the earlier ones has ended. */
    if (r->term > r->former_promise_term)
        r->former_promise_until_us = r->former_promise_term = 0;
    if (r->promise_until_us < r->former_promise_until_us)
        r->promise_until_us = r->former_promise_until_us;
}

void raft_election_keep_former_promise(struct raft *r, uint64_t timeout_us)
{
    r->promise_until_us = r->former_promise_until_us = r->now_us + timeout_us;
    r->former_promise_term = r->term;
}

/* Returns true if granting this vote would break the promise that we made by answering a leader,
 * or may have made before we restarted (§4.2.3). An election that the leader itself requested is
 * exempt, because the leader gives up its read lease first (§6.4.1). */
bool raft_election_breaks_promise(const struct raft *r, const struct raft_message *request)
{
    if (request->type == RAFT_VOTE && request->transfer)
        return false;
    /* Check-quorum ensures that a leader has heard from a majority recently (§6.2). */
    if (r->state == RAFT_LEADER)
        return true;
    return r->now_us < r->promise_until_us && request->from != r->promise_to;
}

/* ---- entries lost by a rolled-back disk ---- */

static bool is_shorter(raft_term term, raft_index index, raft_term than_term, raft_index than_index)
{
    return term < than_term || (term == than_term && index < than_index);
}

bool raft_election_is_behind(const struct raft *r, const struct raft_message *m)
{
    return is_shorter(raft_terms_last(&r->terms), r->terms.last, m->last_term, m->last_index);
}

/* The leader reports that our disk no longer has entries that we acknowledged, and it may have
 * committed them on the strength of that acknowledgement. We must therefore vote as if we still
 * had them. Any log that contains them all ends at or after lost_up_to in the leader's term, or
 * in a later term, so we refuse candidates whose logs are less up to date than that. */
void raft_election_note_lost_entries(struct raft *r, const struct raft_message *m)
{
    raft_term term = raft_terms_at(&r->terms, r->durable);
    if (m->lost_up_to == 0 || !is_shorter(term, r->durable, m->term, m->lost_up_to) ||
        !is_shorter(r->lost_term, r->lost_index, m->term, m->lost_up_to))
        return;
    r->lost_term = m->term;
    r->lost_index = m->lost_up_to;
    r->out.hard_state = true; /* the restriction must survive a restart */
    raft_trace_add(r, TRACE_OWES, m->from, m->lost_up_to, r->terms.last, 0, 0);
}

void raft_election_clear_lost_entries(struct raft *r)
{
    if (r->reported_commit <= r->terms.last)
        r->reported_commit = 0;
    if (r->lost_index == 0 ||
        is_shorter(raft_terms_at(&r->terms, r->durable), r->durable, r->lost_term, r->lost_index))
        return;
    raft_trace_add(r, TRACE_REPAID, 0, r->lost_index, r->durable, 0, 0);
    r->lost_term = 0;
    r->lost_index = 0;
    r->out.hard_state = true;
}

/* ---- eligibility to campaign ---- */

/*
 * Returns true if the configurations allow this node to campaign. There are three cases:
 * - It is a voter in the latest configuration.
 * - It is a learner, and a candidate whose log is behind ours needs our vote. That candidate
 *   uses a configuration that we do not have, or no longer have, in which we are a voter.
 * - It is a voter in the previous configuration, and the latest one, which removes it, is not
 *   known to be committed. We may be the only node with that entry. Candidates that need our
 *   vote under the previous configuration then cannot get it, because their logs are behind
 *   ours.
 *
 * In the last two cases the node leads only to commit its entries, and does not count itself in
 * majorities (§4.2.2, figure 4.6).
 */
static bool is_needed(const struct raft *r)
{
    const struct raft_configurations *all = &r->configurations;
    if (raft_configuration_is_voter(raft_latest(r), r->options.id))
        return true;
    if (r->needed_as_leader && raft_configuration_find(raft_latest(r), r->options.id))
        return true;
    return all->count > 1 && raft_latest(r)->index > r->commit &&
           raft_configuration_is_voter(&all->items[all->count - 2], r->options.id);
}

/* A member does not campaign if it was removed, cannot write, lacks entries that it once had or
 * knows to be committed, or has no space for the run of a new term. A member whose state has
 * diverged campaigns only to replicate its log to the others: see count_on. */
bool raft_election_eligible(const struct raft *r)
{
    return is_needed(r) && !raft_removed(r) && !r->stalled &&
           (!r->diverged || r->needed_as_leader) &&
           !is_shorter(raft_terms_last(&r->terms), r->terms.last, r->lost_term, r->lost_index) &&
           r->terms.last >= r->reported_commit && r->terms.run_count < RAFT_RUNS_MAX;
}

/* ---- campaigning ---- */

static void count_vote(struct raft *r, raft_id from, bool granted, bool doubted)
{
    const struct raft_configuration *c = raft_latest(r);
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].id != from)
            continue;
        r->votes_doubted |= (uint32_t)(granted && doubted) << i;
        if (granted)
            r->votes_granted |= 1u << i;
        else
            r->votes_refused |= 1u << i;
    }
}

static void ask_voters(struct raft *r, enum raft_message_type type, raft_term term)
{
    const struct raft_configuration *c = raft_latest(r);
    for (uint32_t i = 0; i < c->count; i++) {
        const struct raft_member *voter = &c->members[i];
        if (raft_id_is_self(r, voter->id) || !(voter->flags & (RAFT_VOTER | RAFT_VOTER_OLD)))
            continue;
        struct raft_message *m = raft_send(r, type, voter->id);
        m->term = term;
        m->last_index = r->terms.last;
        m->last_term = raft_terms_last(&r->terms);
        m->transfer = r->transferring;
    }
}

/* Asks whether a majority would vote for us. Our term does not increase until it would (§9.6). */
static void start_pre_vote(struct raft *r)
{
    r->state = RAFT_PRE_CANDIDATE;
    forget_votes(r);
    raft_election_reset_timer(r);
    raft_trace_add(r, TRACE_PRE_VOTE_STARTS, 0, r->term + 1, r->terms.last,
                   raft_terms_last(&r->terms), 0);
    count_vote(r, r->options.id, true, r->doubted);
    if (raft_quorum_votes(r) == RAFT_VOTE_WON)
        raft_election_start(r, false);
    else
        ask_voters(r, RAFT_PRE_VOTE, r->term + 1);
}

/* A majority has just answered a pre-vote, so silence now probably means that votes are being
 * synced. Another election would only queue more syncs behind those. The wait ends early when a
 * leader is heard, or when a refusal shows that the vote may be split. */
static void await_result(struct raft *r)
{
    r->election_due_us = r->now_us + r->election_timeout_us + r->options.vote_wait_us;
}

/* Starts a new term and votes for ourselves (§3.4). The vote counts, and other votes are
 * requested, only once it is durable. Otherwise a candidate could crash, forget its term,
 * campaign in it again with a shorter log, and be elected by a vote that was granted before the
 * crash (§3.8). */
void raft_election_start(struct raft *r, bool transfer)
{
    ASSERT(r->state != RAFT_LEADER);
    forget_votes(r);
    enter_term(r, r->term + 1, r->options.id);
    r->state = RAFT_CANDIDATE;
    r->waits_for_vote = true;
    r->transferring = transfer;
    raft_election_reset_timer(r);
    await_result(r);
    raft_trace_add(r, TRACE_CAMPAIGNS, 0, r->terms.last, raft_terms_last(&r->terms), transfer, 0);
}

void raft_election_persisted(struct raft *r)
{
    if (r->state != RAFT_CANDIDATE || !r->waits_for_vote || !raft_persist_hard_durable(r))
        return;
    r->waits_for_vote = false;
    count_vote(r, r->options.id, true, r->doubted);
    if (raft_quorum_votes(r) == RAFT_VOTE_WON) {
        raft_leader_start(r);
    } else {
        await_result(r);
        ask_voters(r, RAFT_VOTE, r->term);
    }
}

/* A member that knows that it lacks committed entries does not campaign. A diverged member that
 * has those entries may thus never be asked for its vote, and cannot learn in count_on that its
 * log is needed. It therefore assumes so when no leader has been elected for several election
 * timeouts. */
static void count_leaderless(struct raft *r)
{
    enum { PATIENCE_TIMEOUTS = 6 };
    if (!r->diverged || r->needed_as_leader ||
        !raft_configuration_is_voter(raft_latest(r), r->options.id))
        return;
    r->needed_as_leader = ++r->leaderless_timeouts >= PATIENCE_TIMEOUTS;
}

void raft_election_tick(struct raft *r)
{
    if (r->now_us < r->election_due_us)
        return;
    if (r->state == RAFT_PRE_CANDIDATE && !r->doubted)
        raft_relay_offer(r);
    if (r->leader != 0) {
        raft_trace_add(r, TRACE_LEADER_SILENT, r->leader, r->now_us - r->contact_us, 0, 0, 0);
        forget_leader(r);
    }
    count_leaderless(r);
    if (raft_election_eligible(r) && r->now_us >= r->former_promise_until_us) {
        if (!raft_configuration_find(raft_latest(r), r->options.id))
            MARK(STANDS_DROPPED);
        start_pre_vote(r);
        return;
    }
    if (r->state != RAFT_FOLLOWER)
        raft_election_become_follower(r, r->term, 0);
    else
        raft_election_reset_timer(r);
}

/* ---- answering vote requests ---- */

/* §3.6.1: the voter's log must not be more up to date than the candidate's. */
static bool is_up_to_date(const struct raft *r, const struct raft_message *m)
{
    raft_term own = raft_terms_last(&r->terms);
    return m->last_term > own || (m->last_term == own && m->last_index >= r->terms.last);
}

/* We have refused a candidate because its log is behind ours. If no candidate can win without our
 * vote, we must campaign ourselves, even as a learner or with a state that has diverged. */
static void count_on(struct raft *r, raft_id candidate)
{
    const struct raft_configuration *c = raft_latest(r);
    bool votes = raft_configuration_is_voter(c, r->options.id);
    if (r->needed_as_leader || r->leader != 0 || !raft_configuration_find(c, r->options.id) ||
        (votes && !r->diverged))
        return;
    r->needed_as_leader = true;
    if (!votes)
        MARK(COUNTED_ON);
    raft_trace_add(r, votes ? TRACE_LOG_NEEDED : TRACE_COUNTED_ON, candidate, 0, 0, 0, 0);
}

static bool judge(struct raft *r, const struct raft_message *m, bool is_free)
{
    if (raft_election_breaks_promise(r, m)) {
        raft_trace_add(r, TRACE_VOTE_PROMISED, m->from, m->term,
                       r->state == RAFT_LEADER ? r->options.id : r->promise_to, 0, 0);
    } else if (!is_free) {
        raft_trace_add(r, TRACE_VOTE_GIVEN, m->from, m->term, r->vote ? r->vote : r->leader, 0, 0);
    } else if (is_shorter(m->last_term, m->last_index, r->lost_term, r->lost_index)) {
        MARK(VOTE_LOST_ENTRIES);
        raft_trace_add(r, TRACE_VOTE_OWED, m->from, m->last_index, m->last_term, r->lost_index,
                       r->lost_term);
    } else if (m->last_index < r->reported_commit) {
        raft_trace_add(r, TRACE_VOTE_OWED, m->from, m->last_index, m->last_term, r->reported_commit,
                       0);
    } else if (!is_up_to_date(r, m)) {
        raft_trace_add(r, TRACE_VOTE_BEHIND, m->from, m->last_index, m->last_term, r->terms.last,
                       raft_terms_last(&r->terms));
        count_on(r, m->from);
        /* A lazy follower cannot win, so its timeout takes the place of ours. */
        if (r->options.lazy_us > 0 && m->type == RAFT_PRE_VOTE && r->state == RAFT_FOLLOWER &&
            r->leader != 0 && r->leader != m->from && r->election_due_us > r->now_us)
            r->election_due_us = r->now_us + 1;
    } else {
        return true;
    }
    return false;
}

/* Granting a pre-vote changes neither our term, our vote nor our timer (§9.6). A refusal carries
 * our term, so that a candidate in an earlier term can adopt it. */
void raft_election_pre_vote(struct raft *r, const struct raft_message *m)
{
    bool is_free = m->term > r->term ||
                   (m->term == r->term && r->leader == 0 && (r->vote == 0 || r->vote == m->from));
    bool granted = judge(r, m, is_free);
    struct raft_message *reply = raft_reply(r, m);
    reply->granted = granted;
    if (granted) {
        reply->term = m->term;
        raft_trace_add(r, TRACE_PRE_VOTE_GRANTED, m->from, m->term, m->last_index, m->last_term, 0);
    }
}

/* Handles a vote request. A node grants one vote per term, to the first acceptable candidate,
 * and grants it again if that candidate repeats the request (§3.4). A non-voter answers too,
 * because a configuration that it has not seen yet may have made it a voter (§4.1). */
void raft_election_vote(struct raft *r, const struct raft_message *m)
{
    bool is_free = r->vote == m->from || (r->vote == 0 && r->leader == 0);
    if (!judge(r, m, is_free)) {
        raft_refuse(r, m); /* a refusal promises nothing, so it need not wait for the disk */
        return;
    }
    if (r->vote == 0) {
        r->vote = m->from;
        r->out.hard_state = true;
    } else {
        MARK(ONE_VOTE_TWICE);
    }
    raft_trace_add(r, TRACE_VOTE_GRANTED, m->from, m->last_index, m->last_term, r->terms.last,
                   raft_terms_last(&r->terms));
    if (r->state != RAFT_FOLLOWER)
        raft_election_become_follower(r, r->term, 0);
    raft_election_reset_timer(r); /* §3.4: granting a vote postpones our own campaign */
    await_result(r);
    raft_persist_defer(r, m, 0);
}

/* ---- counting votes ---- */

static bool tally(struct raft *r, const struct raft_message *m)
{
    count_vote(r, m->from, m->granted, m->doubted);
    enum raft_vote_result result = raft_quorum_votes(r);
    raft_trace_add(r, TRACE_VOTE_COUNTED, m->from, m->granted, result, r->state, 0);
    if (result == RAFT_VOTE_LOST)
        raft_election_become_follower(r, r->term, 0);
    return result == RAFT_VOTE_WON;
}

/* A granted pre-vote carries the term that we proposed, which is ours plus one. A refusal
 * carries the voter's term, which equals ours if it gets this far. Several pre-vote rounds can
 * occur in one term, each with a new timer, so replies to requests sent before the current timer
 * started are ignored. */
void raft_election_pre_vote_reply(struct raft *r, const struct raft_message *m)
{
    raft_term expected = m->granted ? r->term + 1 : r->term;
    if (r->state != RAFT_PRE_CANDIDATE || m->term != expected || m->request_term != r->term + 1 ||
        !raft_request_sent_since(m, r->election_due_us - r->election_timeout_us))
        return;
    if (tally(r, m))
        raft_election_start(r, false);
}

void raft_election_vote_reply(struct raft *r, const struct raft_message *m)
{
    if (r->state != RAFT_CANDIDATE || r->waits_for_vote)
        return;
    if (!m->granted && r->election_due_us > r->now_us + r->election_timeout_us)
        r->election_due_us = r->now_us + r->election_timeout_us;
    if (tally(r, m))
        raft_leader_start(r);
}

/* Witness of a core: campaigns, votes and election results. */
#include "lib/check/sim/sim_internal.h"

static struct witness_place end_of(const struct raft *r)
{
    return (struct witness_place){raft_term_at(r, raft_last_index(r)), raft_last_index(r)};
}

static bool has_vote(const struct witness_sets *sets, raft_id id)
{
    return (sets->voters | sets->old) & witness_bit(id);
}

/* Restarts the node's election timeout. */
static void rests(const struct witness_step *x)
{
    x->w->not_before_us = x->now_us + x->n->election_us;
    x->w->not_after_us = x->now_us + 2 * x->n->election_us;
}

/* It has voted, and waits longer for the result. */
static void awaits_result(const struct witness_step *x)
{
    rests(x);
    x->w->not_after_us += 3 * x->n->election_us;
}

/* ---- a voter (§3.4, §3.6.1, §4.2.3, §9.6) ---- */

static bool is_free(const struct witness_step *x)
{
    raft_id vote = raft_vote(x->before);
    if (x->m->term != raft_term_current(x->before))
        return x->m->term > raft_term_current(x->before);
    if (raft_leader(x->before) != 0)
        return x->heard == RAFT_VOTE && vote == x->m->from;
    return vote == 0 || vote == x->m->from;
}

static void check_voter(const struct witness_step *x)
{
    const struct raft_message *m = x->m, *reply = witness_reply(x);
    struct witness *w = x->w;
    struct witness_place theirs = {m->last_term, m->last_index};
    bool real = x->heard == RAFT_VOTE, wished = real && m->transfer;
    bool bound = !wished && (x->led || (x->now_us < w->promised_us && m->from != w->promised_to));
    bool may_be_bound = bound || (!wished && x->now_us < w->may_refuse_us);
    bool owed = witness_is_behind(theirs, w->lost_up_to) || m->last_index < w->reported_commit;
    bool behind = witness_is_behind(theirs, end_of(x->before));
    SIM_MUST(
        x->n, (real && !bound) || (!x->u->state_changed && !x->u->hard_state),
        "changes its state for a pre-vote, or for a vote request that it has promised to refuse");
    SIM_MUST(x->n, !real || may_be_bound || raft_term_current(x->after) == m->term,
             "does not adopt the term of a candidate");
    if (reply && !reply->granted) {
        SIM_MUST(x->n,
                 may_be_bound || !is_free(x) || owed || behind || w->unanswered >= RAFT_REPLIES_MAX,
                 "refuses its vote without a reason");
        SIM_MUST(x->n, reply->term == raft_term_current(x->after),
                 "refuses its vote with a term that is not its own");
        if (real && raft_vote(x->after) ==
                        /* The vote may have been recorded although the table of pending replies
                         * was full. */
                        m->from)
            w->not_after_us = x->now_us + 5 * x->n->election_us;
        if (witness_is_behind(theirs, w->lost_up_to) && theirs.index >= w->lost_up_to.index &&
            !may_be_bound)
            MARK(VOTE_LOST_TERM);
        if (!real && behind && !bound && x->n->options.raft.lazy_us > 0) /* it may have been lazy */
            w->not_before_us = sim_min(w->not_before_us, x->now_us);
        bool stands_back = w->sets.members & witness_bit(x->n->id) &&
                           (!has_vote(&w->sets, x->n->id) || w->diverged);
        w->may_count |= stands_back && behind && !bound && raft_leader(x->after) == 0;
        w->needed_as_leader |= w->may_count && behind && stands_back && !may_be_bound &&
                               is_free(x) && !owed && raft_leader(x->after) == 0;
        return;
    }
    SIM_MUST(x->n, !bound, "grants a vote that it has promised a leader not to give");
    SIM_MUST(x->n, is_free(x),
             "grants a vote in a term in which it has already voted or knows a leader");
    SIM_MUST(
        x->n, !owed,
        "votes for a candidate that lacks entries known to be committed, or lost in a rollback");
    SIM_MUST(x->n, !behind, "votes for a candidate whose log is behind its own");
    if (real) {
        SIM_MUST(x->n, raft_state(x->after) == RAFT_FOLLOWER,
                 "votes for another node, but continues its own campaign");
        awaits_result(x);
    }
}

static void hears_leader(const struct witness_step *x)
{
    struct witness *w = x->w;
    w->may_count = w->needed_as_leader = false;
    if (x->heard == RAFT_TIMEOUT_NOW)
        return;
    w->led_us = x->now_us;
    w->promised_to = raft_leader(x->after);
    w->promised_us = x->now_us + x->n->election_us;
    rests(x);
}

/* A former leader's own vote was part of its read lease (§6.4.1), so it must withhold that vote
 * until the lease ends, unless it gave the lease up. */
static void led_until_now(const struct witness_step *x)
{
    struct witness *w = x->w;
    w->led_us = x->now_us;
    if (w->diverged)
        w->may_count = w->needed_as_leader = false;
    for (raft_id id = 1; id <= SIM_NODES_MAX; id++)
        w->may_refuse_us = sim_max(w->may_refuse_us, w->peers[id].promised_us);
    if (w->read_lease_us > w->promised_us && !(x->sent & witness_bit(RAFT_TIMEOUT_NOW)) &&
        !x->u->configuration_changed) {
        w->promised_us = w->read_lease_us;
        w->promised_to = 0;
    }
}

/* ---- a candidate ---- */

/* Whether the node may campaign. `needed_as_leader` means that a candidate that lacks some of the
 * node's entries has asked for its vote. */
static bool is_fit(const struct witness_step *x, bool needed_as_leader)
{
    const struct witness *w = x->w;
    return !w->stalled && (!w->diverged || needed_as_leader) && !raft_removed(x->after) &&
           w->reported_commit == 0 && !witness_is_behind(end_of(x->after), w->lost_up_to);
}

/* A diverged member also campaigns when it has had no leader for long. */
static bool may_be_needed(const struct witness_step *x)
{
    return x->w->may_count || x->now_us >= x->w->led_us + 5 * x->n->election_us;
}

/* Whether the node's vote is needed in the latest configuration, or in the previous one while
 * the latest may still be rolled back (§4.2.2). */
static bool is_needed(const struct witness_step *x)
{
    raft_index latest = raft_configuration_latest(x->after)->index;
    if (has_vote(&x->w->sets, x->n->id) ||
        (x->w->needed_as_leader && x->w->sets.members & witness_bit(x->n->id)))
        return true;
    if (latest <= x->u->commit)
        return false;
    struct witness_sets earlier = witness_sets_of(raft_configuration_at(x->after, latest - 1));
    return has_vote(&earlier, x->n->id);
}

static void check_requests(const struct witness_step *x, enum raft_message_type type)
{
    const struct sim_node *n = x->n;
    const struct witness *w = x->w;
    struct witness_place end = end_of(x->after);
    raft_term term = raft_term_current(x->after);
    SIM_MUST(n,
             witness_receivers(x, type) == ((w->sets.voters | w->sets.old) & ~witness_bit(n->id)),
             "does not request votes from exactly the other voters");
    SIM_MUST(n, type == RAFT_PRE_VOTE || (n->disk.hard.term == term && n->disk.hard.vote == n->id),
             "requests votes before its own vote is on its disk");
    for (uint32_t i = 0; i < x->u->message_count; i++) {
        const struct raft_message *m = &x->u->messages[i];
        if (m->type != type)
            continue;
        SIM_MUST(n,
                 m->term == term + (type == RAFT_PRE_VOTE) && m->last_index == end.index &&
                     m->last_term == end.term,
                 "requests votes with a term or log position that is not its own");
        SIM_MUST(n, type == RAFT_PRE_VOTE || m->transfer == w->told_to_stand,
                 "misreports whether its leader requested this election");
    }
}

static void stands(const struct witness_step *x)
{
    struct witness *w = x->w;
    SIM_MUST(x->n, is_fit(x, may_be_needed(x)),
             "campaigns although it is stalled, diverged, removed or missing entries");
    SIM_MUST(x->n, is_needed(x) || (w->may_count && w->sets.members & witness_bit(x->n->id)),
             "campaigns although its vote is not needed");
    w->votes = witness_bit(x->n->id);
    w->stood_us = x->now_us;
    w->told_to_stand = x->heard == RAFT_TIMEOUT_NOW;
    rests(x);
}

static void check_timeout(const struct witness_step *x)
{
    struct witness *w = x->w;
    uint64_t timeout_us = x->u->wake_us - x->now_us;
    if (x->sent & witness_bit(RAFT_PRE_VOTE) || !x->same_term) {
        SIM_MUST(x->n, x->now_us >= w->not_before_us,
                 "campaigns before its election timeout has expired");
        SIM_MUST(x->n, timeout_us != w->timeouts_us[0] || timeout_us != w->timeouts_us[1],
                 "does not randomize its election timeout again");
        w->timeouts_us[1] = w->timeouts_us[0];
        w->timeouts_us[0] = timeout_us;
        stands(x);
    } else if (raft_leader(x->after) == 0 && !(is_fit(x, w->needed_as_leader) && is_needed(x))) {
        w->not_after_us = sim_max(w->not_after_us, x->now_us + 2 * x->n->election_us);
    }
}

static void check_candidate(const struct witness_step *x)
{
    struct witness *w = x->w;
    enum raft_state was = raft_state(x->before), is = raft_state(x->after);
    bool may_stand = may_be_needed(x) && x->event->type != RAFT_DIVERGED;
    bool campaigns = is == RAFT_CANDIDATE && !x->same_term;
    if (((was == RAFT_PRE_CANDIDATE && x->heard == RAFT_PRE_VOTE_REPLY) ||
         (was == RAFT_CANDIDATE && x->heard == RAFT_VOTE_REPLY)) &&
        x->m->granted && x->m->sent_us >= w->stood_us) {
        w->votes |= witness_bit(x->m->from);
        SIM_MUST(x->n, is > was || !witness_majority(&w->sets, w->votes),
                 "has the votes of a majority, but does not proceed");
    }
    if (campaigns) {
        SIM_MUST(x->n, x->heard == RAFT_TIMEOUT_NOW || witness_majority(&w->sets, w->votes),
                 "begins a term without the pre-votes of a majority");
        stands(x);
        awaits_result(x);
    }
    SIM_MUST(x->n, !x->leads || witness_majority(&w->sets, w->votes),
             "becomes leader without the votes of a majority");
    SIM_MUST(x->n, !w->stalled && (!w->diverged || may_stand),
             "keeps campaigning although it is stalled or has diverged");
    if (x->sent & witness_bit(RAFT_PRE_VOTE))
        check_requests(x, RAFT_PRE_VOTE);
    if (x->sent & witness_bit(RAFT_VOTE)) {
        check_requests(x, RAFT_VOTE);
        awaits_result(x);
    }
}

static void check_told_to_stand(const struct witness_step *x)
{
    const struct raft_message *reply = witness_reply(x);
    bool does = raft_state(x->after) == RAFT_CANDIDATE;
    SIM_MUST(x->n, reply && reply->granted == does && (does || !is_fit(x, false) || !is_needed(x)),
             "does not campaign when its leader tells it to, or misreports whether it does");
}

void witness_votes(const struct witness_step *x)
{
    struct witness *w = x->w;
    enum raft_event_type type = x->event->type;
    bool follows = raft_state(x->after) == RAFT_FOLLOWER;
    if (x->heard == RAFT_PRE_VOTE || x->heard == RAFT_VOTE)
        check_voter(x);
    if (x->led && x->leads)
        return;
    if (x->led)
        led_until_now(x);
    if (x->heard == RAFT_APPEND || x->heard == RAFT_HEARTBEAT || x->heard == RAFT_TIMEOUT_NOW ||
        (type == RAFT_CONTACT && follows && raft_leader(x->before) != 0))
        hears_leader(x);
    if (x->heard == RAFT_TIMEOUT_NOW)
        check_told_to_stand(x);
    if (type == RAFT_TICK && !x->led)
        check_timeout(x);
    bool voted = x->heard == RAFT_VOTE && raft_vote(x->after) == x->m->from;
    if (!follows) {
        check_candidate(x);
    } else if (raft_state(x->before) != RAFT_FOLLOWER && !voted) {
        rests(x);
    } else if ((type == RAFT_STALL || type == RAFT_DIVERGED) && !x->event->ok) {
        uint64_t awaited_us = w->not_after_us;
        rests(x);
        w->not_after_us = sim_max(w->not_after_us, awaited_us);
    }
    SIM_MUST(x->n, x->leads || x->u->wake_us <= w->not_after_us,
             "postpones its campaign without a reason");
}

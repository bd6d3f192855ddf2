/* Witness of a core: terms, persistence, and the follower's side of replication. */
#include <string.h>

#include "lib/check/sim/sim_internal.h"

/* ---- sets and messages ---- */

struct witness_sets witness_sets_of(const struct raft_configuration *c)
{
    struct witness_sets sets = {};
    for (uint32_t i = 0; i < c->count; i++) {
        uint32_t bit = witness_bit(c->members[i].id);
        sets.members |= bit;
        sets.voters |= c->members[i].flags & RAFT_VOTER ? bit : 0;
        sets.old |= c->members[i].flags & RAFT_VOTER_OLD ? bit : 0;
    }
    return sets;
}

static bool most_of(uint32_t voters, uint32_t nodes)
{
    return __builtin_popcount(voters & nodes) > __builtin_popcount(voters & ~nodes);
}

bool witness_majority(const struct witness_sets *sets, uint32_t nodes)
{
    return most_of(sets->voters, nodes) && (sets->old == 0 || most_of(sets->old, nodes));
}

static bool is_reply(enum raft_message_type type)
{
    return type >= RAFT_PRE_VOTE_REPLY && type != RAFT_SEND_SNAPSHOT;
}

const struct raft_message *witness_reply(const struct witness_step *x)
{
    for (uint32_t i = 0; i < x->u->message_count; i++)
        if (x->u->messages[i].context == x->m->context)
            return &x->u->messages[i];
    return nullptr;
}

uint32_t witness_receivers(const struct witness_step *x, enum raft_message_type type)
{
    uint32_t nodes = 0;
    for (uint32_t i = 0; i < x->u->message_count; i++)
        if (x->u->messages[i].type == type)
            nodes |= witness_bit(x->u->messages[i].to);
    return nodes;
}

/* ---- terms (§3.3) ---- */

/* Checks the handling of the message's term, and returns whether the message is valid in the
 * current term. Votes are checked in witness_votes.c. */
static bool check_term(const struct witness_step *x)
{
    const struct raft_message *m = x->m;
    raft_term term = raft_term_current(x->before);
    SIM_MUST(x->n, x->status == 0 && !x->u->commit_conflict,
             "rejects a valid message from a peer as invalid");
    if (m->type == RAFT_PRE_VOTE)
        return true;
    if (m->type == RAFT_PRE_VOTE_REPLY && m->granted)
        return m->request_term == term + 1;
    if (m->term < term) {
        const struct raft_message *reply = is_reply(m->type) ? nullptr : witness_reply(x);
        SIM_MUST(x->n,
                 is_reply(m->type) || (reply && reply->term == term && !reply->granted &&
                                       !reply->accepted && reply->promise_us == 0),
                 "does not refuse a request from an earlier term with its current term");
        return false;
    }
    SIM_MUST(x->n, m->type == RAFT_VOTE || raft_term_current(x->after) >= m->term,
             "sees a later term, but stays in its own");
    return !is_reply(m->type) ||
           (m->term == term && m->request_term == term + (m->type == RAFT_PRE_VOTE_REPLY));
}

/* ---- a follower (§3.5) ---- */

static raft_term term_sent(const struct raft_message *m, raft_index index)
{
    raft_term term = m->prev_term;
    for (uint32_t i = 0; i < m->run_count && m->runs[i].first <= index; i++)
        term = m->runs[i].term;
    return term;
}

static void check_hint(const struct witness_step *x, const struct raft_message *reply)
{
    raft_index hint = sim_min(x->m->prev_index, raft_last_index(x->after));
    while (hint > raft_commit_index(x->after) && raft_term_at(x->after, hint) > x->m->prev_term)
        hint--;
    SIM_MUST(x->n,
             reply->reject_index == x->m->prev_index && reply->hint_index == hint &&
                 reply->hint_term == raft_term_at(x->after, hint),
             "refuses an append with a wrong hint about where the logs may match");
}

/* Checks the handling of an append, and returns whether it matches the log. */
static bool check_append(const struct witness_step *x)
{
    const struct raft_message *m = x->m, *reply = witness_reply(x);
    raft_index had = raft_last_index(x->before), base = raft_snapshot_index(x->before);
    raft_index last = m->prev_index + m->entry_count, cut = x->u->truncate_from;
    bool fits = m->prev_index < base ||
                (m->prev_index <= had && raft_term_at(x->before, m->prev_index) == m->prev_term);
    if (m->commit > had)
        x->w->reported_commit = sim_max(x->w->reported_commit, m->commit);
    if (reply && !reply->accepted) {
        SIM_MUST(x->n, !fits, "refuses an append that matches its log");
        check_hint(x, reply);
        return false;
    }
    SIM_MUST(x->n, fits, "accepts an append that does not match its log");
    SIM_MUST(x->n, last < base || raft_term_at(x->after, last) == term_sent(m, last),
             "accepts an append, but does not store its entries");
    SIM_MUST(x->n, cut == 0 || (cut <= last && raft_term_at(x->before, cut) != term_sent(m, cut)),
             "truncates entries that conflict with nothing");
    x->w->verified = sim_max(x->w->verified, last);
    return true;
}

/* Checks how a core handles a relay. A relay may change the log only of a member that has no leader
 * and is behind, and must change it if the entries fit. */
static void check_relay(const struct witness_step *x)
{
    const struct raft_message *m = x->m;
    const raft_index had = raft_last_index(x->before), cut = x->u->truncate_from;
    const raft_index last = m->prev_index + m->entry_count;
    const bool later = m->term > raft_term_current(x->before);
    const bool wanted =
        (later || (raft_leader(x->before) == 0 && raft_state(x->before) != RAFT_CANDIDATE)) &&
        witness_is_behind((struct witness_place){raft_term_at(x->before, had), had},
                          (struct witness_place){m->last_term, m->last_index}) &&
        m->prev_index >= raft_commit_index(x->before) && m->prev_index <= had &&
        raft_term_at(x->before, m->prev_index) == m->prev_term;
    SIM_MUST(x->n, wanted || (cut == 0 && x->u->write_first == 0),
             "takes relayed entries although it has a leader, is not behind, or they do not fit");
    SIM_MUST(x->n, !wanted || raft_term_at(x->after, last) == term_sent(m, last),
             "does not take the relayed entries that it lacks");
    SIM_MUST(x->n, cut == 0 || (cut <= last && raft_term_at(x->before, cut) != term_sent(m, cut)),
             "truncates entries that conflict with nothing");
    SIM_MUST(x->n, raft_term_current(x->after) == m->term + (cut > 0 && m->last_term < m->term),
             "misjudges whether a relay makes it leave its term");
}

static void check_follower(const struct witness_step *x)
{
    const struct raft_message *m = x->m;
    struct witness *w = x->w;
    raft_index commit = raft_commit_index(x->before), told = 0;
    if (x->heard == RAFT_APPEND || x->heard == RAFT_HEARTBEAT) {
        SIM_MUST(x->n, raft_leader(x->after) == m->from, "does not follow the leader of its term");
        told = x->heard == RAFT_HEARTBEAT || check_append(x) ? m->commit : 0;
    } else if (x->heard == RAFT_RELAY) {
        check_relay(x);
    } else if (x->heard == RAFT_READ_INDEX_REPLY) {
        told = m->granted && raft_leader(x->after) == m->from ? m->commit : 0;
    } else if (x->event->type == RAFT_SNAPSHOT_INSTALLED) {
        told = x->event->snapshot->index;
        w->verified = sim_max(told, sim_min(w->verified, raft_last_index(x->after)));
    } else if (x->led || x->leads) {
        return;
    } else if (x->event->type == RAFT_COMMITTED) {
        /* An entry of the reporter's term shows that the logs are equal up to there. */
        raft_index held = sim_min(x->event->index, raft_last_index(x->before));
        if (held > commit && raft_term_at(x->before, held) == x->event->term)
            commit = held;
    }
    commit = sim_max(commit, sim_min(told, w->verified));
    SIM_MUST(x->n, x->u->commit <= commit,
             "commits beyond what its leader has verified and announced");
    SIM_MUST(x->n, x->u->commit == commit,
             "does not commit what its leader has verified and announced");
}

/* ---- the disk (§3.8) ---- */

static void check_debt(const struct witness_step *x)
{
    struct witness *w = x->w;
    if (x->heard == RAFT_HEARTBEAT && x->m->lost_up_to > 0) {
        struct witness_place told = {x->m->term, x->m->lost_up_to};
        w->lost_up_to = witness_is_behind(w->lost_up_to, told) ? told : w->lost_up_to;
    }
    if (w->lost_up_to.index > 0) {
        raft_index durable = raft_durable_index(x->after);
        struct witness_place has = {raft_term_at(x->after, durable), durable};
        if (!witness_is_behind(has, w->lost_up_to))
            w->lost_up_to = (struct witness_place){};
    }
    if (w->reported_commit <= raft_last_index(x->after))
        w->reported_commit = 0;
    SIM_MUST(x->n,
             x->u->hard.lost_index == w->lost_up_to.index &&
                 x->u->hard.lost_term == w->lost_up_to.term,
             "keeps a wrong record of the acknowledged entries that its rolled-back disk lost");
}

static void check_saved(const struct witness_step *x)
{
    struct witness *w = x->w;
    SIM_MUST(
        x->n,
        x->u->hard_state || (x->same_term && raft_vote(x->before) == raft_vote(x->after) &&
                             raft_removed_index(x->before) == raft_removed_index(x->after) &&
                             raft_lost_index(x->before) == raft_lost_index(x->after)),
        "changes its term, vote, removal index or record of lost entries without persisting it");
    if (x->event->type == RAFT_PERSISTED) {
        uint64_t took_us = x->now_us - w->write_us, timeout_us = x->n->election_us;
        w->slow_us = took_us > timeout_us ? x->now_us : w->slow_us;
        bool quick = took_us < timeout_us / 2 && x->now_us > w->slow_us + timeout_us / 2;
        w->slow_writes = quick ? 0 : w->slow_writes + (took_us > timeout_us);
        if (x->now_us >= w->synced_us + w->syncs_us[1] / 8) {
            w->syncs_us[0] = w->syncs_us[1];
            w->syncs_us[1] = took_us;
            w->synced_us = x->now_us;
        }
    }
    if (x->event->type == RAFT_PERSISTED || w->durable == w->issued)
        w->write_us = x->now_us;
    if (x->event->type == RAFT_PERSISTED)
        w->durable = x->event->persist;
    if (w->unanswered == RAFT_REPLIES_MAX)
        MARK(REPLIES_FULL);
    if (x->event->type == RAFT_PROBE_DISK)
        w->probe = x->u->persist;
    w->issued = sim_max(w->issued, x->u->persist);
    SIM_MUST(x->n, w->unanswered == 0 || x->leads || w->durable < w->issued,
             "delays a reply although no disk write is pending");
}

/* ---- a step ---- */

void witness_start(struct sim_node *n, bool fresh)
{
    struct witness *w = &n->witness;
    const struct raft *r = replica_raft(n->replica);
    const struct entry *last = sim_disk_entry(n, sim_disk_last(n));
    uint64_t now_us = sim_clock(n);
    memset(w, 0, sizeof(*w));
    w->sets = witness_sets_of(raft_configuration_latest(r));
    w->lost_up_to = (struct witness_place){n->disk.hard.lost_term, n->disk.hard.lost_index};
    w->verified = last && last->term == n->disk.hard.term ? last->index : n->handed;
    w->wake_us = UINT64_MAX;
    w->not_after_us = now_us + 2 * n->election_us;
    SIM_MUST(n, raft_commit_index(r) == n->handed,
             "starts with a commit index that differs from its applied index");
    if (fresh)
        return;
    /* after a restart, it no longer knows which leader it promised */
    w->promised_us = now_us + n->election_us;
    if ((w->sets.voters | w->sets.old) != witness_bit(n->id) ||
        raft_configuration_latest(r)->index > n->handed)
        w->not_before_us = w->promised_us;
}

void witness_step(struct sim_node *n, const struct raft_event *event, const struct raft_update *u,
                  int status)
{
    struct witness *w = &n->witness;
    const struct raft *r = replica_raft(n->replica);
    struct witness_step x = {
        .n = n,
        .w = w,
        .before = n->before,
        .after = r,
        .event = event,
        .u = u,
        .status = status,
        .now_us = event->now_us,
        .m = event->type == RAFT_MESSAGE ? event->message : nullptr,
        .heard = RAFT_MESSAGE_TYPES,
        .sent = 0,
        .led = raft_state(n->before) == RAFT_LEADER,
        .leads = raft_state(r) == RAFT_LEADER,
        .same_term = raft_term_current(n->before) == raft_term_current(r),
    };
    if (x.m && check_term(&x))
        x.heard = x.m->type;
    w->unanswered += x.m && !is_reply(x.m->type);
    for (uint32_t i = 0; i < u->message_count; i++) {
        x.sent |= witness_bit(u->messages[i].type);
        w->unanswered -= is_reply(u->messages[i].type);
    }
    w->stalled = event->type == RAFT_STALL ? event->ok : w->stalled;
    w->diverged = event->type == RAFT_DIVERGED ? event->ok : w->diverged;
    if (!x.same_term)
        w->verified = raft_commit_index(n->before);
    if (u->configuration_changed)
        w->sets = witness_sets_of(raft_configuration_latest(r));
    SIM_MUST(n,
             u->state_changed || (x.same_term && raft_state(n->before) == raft_state(r) &&
                                  raft_leader(n->before) == raft_leader(r)),
             "does not report that its state, term or leader has changed");
    check_follower(&x);
    check_debt(&x);
    check_saved(&x);
    witness_votes(&x);
    witness_leader(&x);
    if (x.leads || x.led || u->configuration_changed || u->hard_state ||
        event->type == RAFT_REMOVED)
        witness_members(&x);
    witness_reads(&x);
    w->wake_us = u->wake_us;
}

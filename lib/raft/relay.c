/*
 * Relays, in which a member without a leader passes its log on to a voter whose log is behind. That voter may be the only one
 * that reaches a majority, and cannot be elected without the entries. README.md gives the argument for safety.
 *
 * Neither side keeps any state. The first relay has no entries, and each reply says where the next one should begin.
 */
#include "lib/raft/raft_internal.h"

/* Returns whether this member has no leader and is no candidate. A member that has a leader needs
 * no relays, and the log of a candidate must stay as its vote requests describe it. */
static bool is_leaderless(const struct raft *r)
{
    return r->leader == 0 && r->state != RAFT_CANDIDATE;
}

/* ---- the sender ---- */

static void send_relay(struct raft *r, raft_id to, raft_index prev)
{
    const raft_index left = r->terms.last - prev;
    struct raft_message *m = raft_send(r, RAFT_RELAY, to);
    m->last_index = r->terms.last;
    m->last_term = raft_terms_last(&r->terms);
    m->prev_index = prev;
    m->prev_term = raft_terms_at(&r->terms, prev);
    m->entry_count =
        left < r->options.append_entries_max ? (uint32_t)left : r->options.append_entries_max;
}

void raft_relay_offer(struct raft *r)
{
    const struct raft_configuration *c = raft_latest(r);
    for (uint32_t i = 0; i < c->count; i++)
        if (r->votes_granted >> i & 1 && !raft_id_is_self(r, c->members[i].id))
            send_relay(r, c->members[i].id, r->terms.last);
}

void raft_relay_reply(struct raft *r, const struct raft_message *m)
{
    raft_index meet = 0;
    if (!m->granted || !is_leaderless(r) || r->stalled)
        return;
    if (!raft_terms_find(&r->terms, m->hint_index, m->hint_term, &meet))
        raft_trace_add(r, TRACE_RELAY_COMPACTED, m->from, m->hint_index, m->hint_term,
                       r->terms.snapshot_index, 0);
    else if (meet < r->terms.last)
        send_relay(r, m->from, meet);
}

/* ---- the receiver ---- */

static bool is_welcome(const struct raft *r, const struct raft_message *m)
{
    return is_leaderless(r) && m->prev_index >= r->commit && raft_election_is_behind(r, m);
}

static void ask_for_earlier(struct raft *r, const struct raft_message *m)
{
    struct raft_message *reply = raft_reply(r, m);
    reply->granted = raft_terms_find(&r->terms, m->prev_index, m->prev_term, &reply->hint_index);
    reply->hint_term = raft_terms_at(&r->terms, reply->hint_index);
}

/* Stores the entries that the log lacks, and returns the last index that it then shares with the message. */
static raft_index take_relayed(struct raft *r, const struct raft_message *m)
{
    const raft_index last = m->prev_index + m->entry_count;
    const raft_index conflict =
        raft_terms_conflict(&r->terms, m->prev_index + 1, last, m->runs, m->run_count);
    if (conflict > last)
        return last;
    /* If the sender has no entry of our term, a leader of that term may count on those that we drop. */
    const bool leaves_term = conflict <= r->terms.last && m->last_term < r->term;
    if (conflict <= r->configurations.items[0].index || (conflict <= r->verified && !leaves_term))
        return m->prev_index;
    if (conflict <= r->terms.last)
        MARK(RELAY_TRUNCATES);
    raft_election_become_follower(r, r->term + leaves_term, 0);
    MARK(RELAY_TAKEN);
    raft_trace_add(r, TRACE_RELAY_TAKEN, m->from, conflict, last, m->last_index, m->last_term);
    return raft_append_from(r, m, conflict);
}

int raft_relay_receive(struct raft *r, const struct raft_message *m)
{
    if (!raft_append_is_well_formed(m) || m->last_term > m->term ||
        m->last_index < m->prev_index + m->entry_count) {
        raft_reply(r, m);
        return ERR_BAD_REQUEST;
    }
    if (!is_welcome(r, m)) {
        raft_reply(r, m);
    } else if (m->prev_index > r->terms.last ||
               raft_terms_at(&r->terms, m->prev_index) != m->prev_term) {
        ask_for_earlier(r, m);
    } else {
        const raft_index shared = m->entry_count > 0 ? take_relayed(r, m) : m->prev_index;
        if (shared > m->prev_index)
            raft_persist_defer(r, m, shared); /* so that the sender keeps to our disk's pace */
        else
            raft_reply(r, m);
    }
    return 0;
}

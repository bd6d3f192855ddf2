/*
 * Finds out that this member has committed entries which the cluster has lost, and keeps every other state away from it.
 * README.md has the reasons.
 */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/clock.h"
#include "lib/base/mark.h"
#include "lib/base/prng.h"
#include "lib/member/heal/heal_internal.h"

enum { HEARTBEAT_RUNS = 4 }; /* heartbeats are frequent, so they carry only the last terms */
static_assert((3 * HEARTBEAT_RUNS + 2) * 17 < PEER_TERMS_BYTES, "the header holds those runs");

/* ---- the term history ---- */

void conflict_recall_terms(struct healing *h)
{
    const struct log_store_state *s = &h->member->stored;
    if (!s->has_cluster || s->unnamed)
        return;
    term_history_decode(members_file_read(h->terms_file), s->member_id, &h->terms);
    if (s->snapshot_index > h->terms.last && s->snapshot_term > 0)
        term_history_end_at(&h->terms, s->snapshot_index, s->snapshot_term);
}

static const char *abridged_text(const struct healing *h, uint32_t runs,
                                 char out[TERM_HISTORY_BYTES])
{
    struct term_history abridged = h->terms;
    term_history_abridge(&abridged, runs);
    term_history_encode(&abridged, h->member->id, out);
    return out;
}

/* Brings the term history up to date, and returns it. Only the leader of a term draws its nonce,
 * and no process leads a term that it has not won itself. */
const struct term_history *heal_terms(struct member *me)
{
    struct healing *h = me->healing;
    char text[TERM_HISTORY_BYTES];
    if (!member_has_replica(me))
        return &h->terms;
    const struct raft *raft = replica_raft(me->replica);
    term_history_follow(&h->terms, raft);
    struct term_run *run = h->terms.count > 0 ? &h->terms.runs[h->terms.count - 1] : nullptr;
    if (run && run->nonce == 0 && run->term == raft_term_current(raft) &&
        raft_state(raft) == RAFT_LEADER) {
        run->nonce = (uint32_t)random_id() | 1;
        peer_transport_terms(me->transport, abridged_text(h, HEARTBEAT_RUNS, text));
        heal_store_terms(me);
    }
    return &h->terms;
}

void heal_store_terms(struct member *me)
{
    char text[TERM_HISTORY_BYTES];
    if (member_has_replica(me) && heal_terms(me)->count > 0)
        members_file_write(me->healing->terms_file,
                           abridged_text(me->healing, TERM_HISTORY_RUNS, text));
}

const char *heal_terms_text(struct member *me, char out[TERM_HISTORY_BYTES])
{
    term_history_encode(heal_terms(me), me->id, out);
    return out;
}

/* ---- the conflict ---- */

bool heal_has_conflict(const struct member *me)
{
    return me->healing->record.need == REPAIR_CONFLICT;
}

void conflict_begin(struct healing *h, const char *other)
{
    struct member *me = h->member;
    char cause[ERR_TEXT_BYTES];
    snprintf(cause, sizeof(cause),
             "%s lacks entries that this member has committed, up to index %" PRIu64, other,
             h->terms.last);
    findings_note(h, REPAIR_CONFLICT, cause);
    findings_store(h);
    heal_log(LOG_ERROR, "commit conflict", MEMBER_CONFLICT, cause);
    replica_mark_diverged(me->replica, clock_now_us());
    machine_flush_soon(me->machine, replica_applied_index(me->replica));
}

void heal_iterate(struct member *me)
{
    struct healing *h = me->healing;
    heal_terms(me);
    findings_iterate(h);
    if (replica_commit_conflict(me->replica) && !heal_has_conflict(me)) {
        MARK(LEADER_LACKS_COMMITTED);
        conflict_begin(h, "the leader");
    }
    /* An installation that was under way when the conflict showed has ended the quarantine. */
    if (heal_has_conflict(me) && !replica_diverged(me->replica))
        replica_mark_diverged(me->replica, clock_now_us());
}

void heal_terms_told(struct member *me, raft_id leader, const char *text)
{
    struct healing *h = me->healing;
    struct term_history leaders;
    term_history_decode(text, leader, &leaders);
    heal_iterate(me);
    if (heal_has_conflict(me))
        return;
    if (term_history_conflicts(&h->terms, &leaders)) {
        MARK(HEARTBEAT_LACKS_COMMITTED);
        conflict_begin(h, "the leader");
        return;
    }
    if (term_history_adopt_nonces(&h->terms, &leaders))
        heal_store_terms(me);
}

bool heal_admits_snapshot(struct member *me, const struct term_history *senders)
{
    struct healing *h = me->healing;
    heal_iterate(me);
    if (!heal_has_conflict(me) && term_history_conflicts(&h->terms, senders)) {
        MARK(SNAPSHOT_LACKS_COMMITTED);
        conflict_begin(h, "the leader's snapshot");
    }
    /* Store the findings now, or a start could take the later state beside a missing one for a
     * rollback of the log. */
    findings_store(h);
    return !heal_has_conflict(me);
}

/*
 * Finds out that this member has committed entries which the cluster has lost, and keeps every other state away from it.
 * README.md has the reasons.
 */
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "lib/base/clock.h"
#include "lib/base/mark.h"
#include "lib/member/heal/heal_internal.h"

/* ---- the term history ---- */

/* The log decides wherever it has the entry, because the file may be older or newer. */
void conflict_recall_terms(struct healing *h)
{
    const struct log_store_state *s = &h->member->stored;
    if (s->snapshot_index == 0 || s->snapshot_term == 0 || s->unnamed)
        return;
    term_history_decode(members_file_read(h->terms_file), s->member_id, &h->terms);
    term_history_end_at(&h->terms, s->snapshot_index, s->snapshot_term);
}

/* The mark names an entry of the leader of its term. The log equals that leader's as far as it has that term. */
void conflict_recall_commit(struct healing *h)
{
    const struct log_store_state *s = &h->member->stored;
    for (uint32_t i = 0; i < s->run_count; i++) {
        const raft_index last = i + 1 < s->run_count ? s->runs[i + 1].first - 1 : s->last_index;
        if (s->runs[i].term != s->commit.term || s->runs[i].first > s->commit.index)
            continue;
        for (uint32_t k = 0; k <= i; k++) {
            const raft_index end = k < i ? s->runs[k + 1].first - 1 : MIN(last, s->commit.index);
            term_history_end_at(&h->terms, s->runs[k].first, s->runs[k].term);
            term_history_end_at(&h->terms, end, s->runs[k].term);
        }
    }
}

static const struct term_history *current_terms(struct member *me)
{
    if (me->replica)
        term_history_follow(&me->healing->terms, replica_raft(me->replica));
    return &me->healing->terms;
}

/* The file ends with the first entry of the last term, so that it changes only when the term does. */
void heal_store_terms(struct member *me)
{
    struct term_history stored = *current_terms(me);
    char text[TERM_HISTORY_BYTES];
    if (stored.count == 0)
        return;
    stored.last = stored.runs[stored.count - 1].first;
    term_history_encode(&stored, me->id, text);
    members_file_write(me->healing->terms_file, text);
}

const char *heal_terms_text(struct member *me, char out[TERM_HISTORY_BYTES])
{
    term_history_encode(current_terms(me), me->id, out);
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
    heal_record(h, &h->record, NULL); /* findings.c repeats this if it fails */
    heal_log(LOG_ERROR, "commit conflict", MEMBER_CONFLICT, cause);
    if (!me->replica)
        return;
    replica_mark_diverged(me->replica, clock_now_us());
    machine_flush_soon(me->machine, replica_applied_index(me->replica));
}

void heal_turn(struct member *me)
{
    struct healing *h = me->healing;
    current_terms(me);
    if (replica_commit_conflict(me->replica) && !heal_has_conflict(me)) {
        MARK(LEADER_LACKS_COMMITTED);
        conflict_begin(h, "the leader");
    }
}

bool heal_admits_snapshot(struct member *me, const struct term_history *senders)
{
    struct healing *h = me->healing;
    heal_turn(me);
    if (!heal_has_conflict(me) && term_history_conflicts(&h->terms, senders)) {
        MARK(SNAPSHOT_LACKS_COMMITTED);
        conflict_begin(h, "the leader's snapshot");
    }
    return !heal_has_conflict(me);
}

void heal_snapshot_installed(struct member *me, const struct term_history *senders)
{
    me->healing->terms = *senders;
    heal_store_terms(me);
}

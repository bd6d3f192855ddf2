/*
 * Lazy followers. A voter that the last commit did not need, and that has said that it may lag, gets its entries in
 * batches, which saves both sides most of their messages and syncs. This only delays appends, so safety is unaffected.
 *
 *                  a commit without it
 *     eager ---------------------------------> lazy
 *       ^------------------------------------------'
 *          a commit with it, an overdue commit, a read index, a change of members, a transfer
 *
 * The eager voters thus always include the majority that was fastest last time.
 */
#include "lib/raft/raft_internal.h"

/* A commit is overdue after this many round trips, plus a share of options.lazy_us for the jitter of short ones. */
enum { OVERDUE_ROUND_TRIPS = 2, OVERDUE_SHARE = 16, SMOOTHING = 8 };

void raft_lazy_reply(struct raft *r, struct raft_follower *f, const struct raft_message *m)
{
    f->may_lag = m->may_lag && r->options.lazy_us > 0;
    f->lazy &= f->may_lag;
    if (r->options.lazy_us > 0 && m->type == RAFT_APPEND_REPLY && m->accepted && !f->lazy &&
        m->match_index > r->commit && m->sent_us > 0 && m->sent_us <= r->now_us)
        r->round_trip_us += (r->now_us - m->sent_us) / SMOOTHING - r->round_trip_us / SMOOTHING;
}

void raft_lazy_committed(struct raft *r)
{
    const struct raft_configuration *c = raft_latest(r);
    for (uint32_t i = 0; i < c->count; i++) {
        struct raft_follower *f = &r->followers[i];
        f->lazy = f->may_lag && f->match < r->commit && c->members[i].flags & RAFT_VOTER;
    }
    r->commit_due_us = 0;
}

/* Returns whether a timer that runs while `runs` is true has expired. */
static bool expires(const struct raft *r, uint64_t *due_us, bool runs, uint64_t period_us)
{
    bool expired = runs && *due_us != 0 && r->now_us >= *due_us;
    *due_us = !runs || expired ? 0 : *due_us != 0 ? *due_us : r->now_us + period_us;
    return expired;
}

bool raft_lazy_holds(struct raft *r)
{
    raft_index unsent = 0;
    bool any = false;
    for (uint32_t i = 0; i < r->follower_count; i++) {
        const struct raft_follower *f = &r->followers[i];
        any |= f->lazy;
        if (f->lazy && f->state == RAFT_PIPELINE && r->terms.last + 1 - f->next > unsent)
            unsent = r->terms.last + 1 - f->next;
    }
    bool settled =
        !raft_latest(r)->joint && raft_latest(r)->index <= r->commit && !raft_handing_over(r);
    bool overdue =
        expires(r, &r->commit_due_us, any && settled && r->commit < r->terms.last,
                OVERDUE_ROUND_TRIPS * r->round_trip_us + r->options.lazy_us / OVERDUE_SHARE);
    if (overdue)
        MARK(COMMIT_OVERDUE);
    for (uint32_t i = 0; any && (overdue || !settled) && i < r->follower_count; i++)
        r->followers[i].lazy = false;
    bool waits = settled && !overdue && unsent > 0 && unsent < r->options.lazy_entries;
    return !expires(r, &r->batch_due_us, waits, r->options.lazy_us) && waits;
}

/*
 * Limits the leader's rate of writes while a joiner, which is a learner that is to become a voter, replays the log too
 * slowly. A joiner that is hardly faster than the clients would otherwise never vote.
 *
 * Once in each period of options.backpressure_us, the leader compares what the joiner has stored with what was appended. The
 * result is an allowance for the next period, which admission.c enforces.
 */
#include "lib/replica/replica_internal.h"

enum {
    PERCENT = 100,
    WANTED_SPEED = 200,  /* of the joiner, in percent of the log's growth */
    GAINING_SPEED = 125, /* a limit that achieves less is lifted */
    CLIENTS_SHARE = 4,   /* clients keep at least 1/N of their rate */
    PATIENT_PERIODS = 8, /* a joiner that will have caught up in so many needs no help */
    /* One period in so many has no limit, and shows whether the demand has changed. */
    PROBE_PERIODS = 8,
    FAILURES_MAX = 7, /* after N limits in a row that have not helped, 2^(N-1) periods have none */
    ENTRY_COST = 256, /* storing an entry takes about as long as storing so many more bytes */
};

/* Returns a measure of the work that it takes to store the log up to `index`. */
static uint64_t work_until(const struct replica *replica, raft_index index)
{
    return log_marks_until(&replica->marks, index, raft_last_index(replica->raft)) +
           index * ENTRY_COST;
}

/* Returns the joiner that is nearest to becoming a voter, or 0. Slower writes would not help one that waits for a
 * snapshot or does not answer. */
static raft_id find_joiner(const struct raft *raft)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const struct raft_progress_view *best = nullptr;
    uint32_t count = raft_progress(raft, views);
    for (const struct raft_progress_view *v = views; v < views + count; v++)
        if (v->flags & RAFT_AUTO_PROMOTE && v->state == RAFT_PIPELINE &&
            v->match + 1 >= raft_first_index(raft) && (!best || v->match > best->match))
            best = v;
    return best ? best->id : 0;
}

/* A lag of less than one period's writes may be the latency of a link, which no limit removes. */
static bool needs_help(uint64_t lag, uint64_t stored, uint64_t appended)
{
    return lag > appended && lag + PATIENT_PERIODS * appended > PATIENT_PERIODS * stored;
}

/* Returns the limit that follows from the period between `last` and `next`, or 0. */
static uint64_t helpful_limit(const struct replica_join *next, const struct replica_join *last)
{
    if (next->match <= last->match || next->appended <= last->appended ||
        next->stored <= last->stored)
        return 0;
    uint64_t appended = next->appended - last->appended, stored = next->stored - last->stored;
    uint64_t speed = PERCENT * stored / appended;
    uint64_t limit = last->proposed * speed / WANTED_SPEED, least = next->demand / CLIENTS_SHARE;
    if (last->allowance > 0)
        return speed >= GAINING_SPEED && limit >= least ? limit : 0;
    if (last->periods == 0 && !needs_help(next->appended - next->stored, stored, appended))
        return 0;
    /* The writes themselves may be what slows it down, which only a trial shows. */
    return limit > least ? limit : least;
}

static void set_allowance(struct replica_join *next, const struct replica_join *last)
{
    bool limited = last->allowance > 0;
    next->demand = limited ? last->demand : last->proposed;
    uint64_t limit = helpful_limit(next, last);
    next->failures = limited && limit > 0 ? 0 : last->failures;
    if (last->pause_periods > 0) {
        next->pause_periods = last->pause_periods - 1;
    } else if (limited && limit == 0) {
        next->failures += next->failures < FAILURES_MAX;
        next->pause_periods = (1U << next->failures) / 2 - 1;
    } else if (limit > 0 && limit < next->demand) {
        next->periods = last->periods + 1;
        next->allowance = next->periods % PROBE_PERIODS != 0 ? limit : 0;
    }
}

static bool still_joins(const struct raft *raft, raft_id id)
{
    const struct raft_member *m = raft_configuration_find(raft_configuration_latest(raft), id);
    return raft_state(raft) == RAFT_LEADER && m && m->flags & RAFT_AUTO_PROMOTE;
}

void replica_join_iterate(struct replica *replica, uint64_t now_us)
{
    const struct raft *raft = replica->raft;
    struct replica_join *last = &replica->join;
    if (last->id != 0 && !still_joins(raft, last->id))
        *last = (struct replica_join){};
    if (replica->options.backpressure_us == 0 || now_us < last->ends_us)
        return;
    struct replica_join next = {.id = find_joiner(raft),
                                .ends_us = now_us + replica->options.backpressure_us};
    if (next.id != 0) {
        next.appended = work_until(replica, raft_last_index(raft));
        next.match = raft_match_index(raft, next.id);
        next.stored = work_until(replica, next.match);
        if (next.id == last->id)
            set_allowance(&next, last);
    }
    *last = next;
}

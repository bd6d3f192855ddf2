/* Whether a leader gives up its office; see leadership.h. */
#include "lib/replica/leadership.h"

#include <string.h>
#include <sys/param.h>

enum {
    ZONE_ROUNDS = 10,
    SLOW_US = 6000000, /* longer than the usual pause of a disk */
    SLOW_ROUNDS_MIN = 3,
    FORGIVEN_ROUNDS = 2, /* by each good one, because losses make the timings waver */
    STUCK_US = 5000000,  /* an append has been silent and repeated twice by then */
    STUCK_ROUNDS_MIN = 4,
    PATIENCE_FACTOR = 4,
    PATIENCE_DOUBLINGS_MAX = 4,
};

static uint32_t rounds_for_speed(const struct leadership_facts *f)
{
    return (uint32_t)MAX(SLOW_US / f->round_us, SLOW_ROUNDS_MIN);
}

/* Returns the rounds for which a slow leader passes over the members that rest. One that has been quick for a while has shown that
 * the slowness does not come with the office. */
static uint32_t patience(const struct leadership_facts *f, const struct leadership_memory *m)
{
    const uint32_t rounds = PATIENCE_FACTOR * rounds_for_speed(f);
    return m->quick_rounds >= rounds ? rounds : rounds << MIN(f->own_rests, PATIENCE_DOUBLINGS_MAX);
}

static uint32_t count_round(uint32_t rounds, bool counts)
{
    return counts ? rounds + 1 : rounds - MIN(rounds, FORGIVEN_ROUNDS);
}

static uint32_t own_position(const struct leadership_facts *f)
{
    uint32_t at = 0;
    while (at < f->members->count && f->members->members[at].id != f->self)
        at++;
    return at;
}

/* Returns how long a commit would take under `leader`, or TIMING_NEVER. A leader that cannot commit
 * also counts the voters that only its successor would reach. */
static uint64_t commit_us(const struct leadership_facts *f, raft_id leader)
{
    const bool is_cut_off =
        timing_commit_us(f->timings, f->members, f->able, f->self) == TIMING_NEVER;
    const uint32_t able = leader != f->self && is_cut_off ? f->able | f->silent : f->able;
    const uint64_t time_us = timing_commit_us(f->timings, f->members, able, leader);
    return time_us == TIMING_NEVER ? time_us
                                   : time_us + timing_inherited_us(f->timings, f->self, leader);
}

/* Distance is no fault, because the operator has chosen the zone knowing it. */
static bool is_at_fault(const struct leadership_facts *f, raft_id id, raft_id other)
{
    const struct timing_row *row = timing_row_of(f->timings, id);
    const uint64_t own_us = commit_us(f, id) == TIMING_NEVER ? TIMING_NEVER
                            : row                            ? row->sync_us + row->pause_us
                                                             : 0;
    return timing_far_exceeds(own_us, commit_us(f, other));
}

/* Returns whether commits would be far faster under the member `id`. A member without a row of
 * timings cannot be compared, and qualifies only if this leader cannot commit at all. */
static bool would_be_faster(const struct leadership_facts *f, raft_id id, bool leaves_zone)
{
    if (!timing_row_of(f->timings, id) && commit_us(f, f->self) != TIMING_NEVER)
        return false;
    return leaves_zone ? is_at_fault(f, f->self, id)
                       : timing_far_exceeds(commit_us(f, f->self), commit_us(f, id));
}

static enum leadership_reason reason_for(const struct leadership_facts *f, uint32_t at)
{
    const struct raft_member *m = &f->members->members[at];
    const bool leads_in_zone = f->preferred >> own_position(f) & 1,
               in_zone = f->preferred >> at & 1;
    if (m->id == f->self || !(m->flags & RAFT_VOTER) || !(f->able >> at & 1))
        return LEADERSHIP_NO_REASON;
    if (!f->by_speed)
        return in_zone && !leads_in_zone ? LEADERSHIP_ZONE : LEADERSHIP_NO_REASON;
    /* If this leader's links are broken or slow, a member's lag is not its own fault. */
    const bool reaches = timing_link_of(f->timings, m->id, f->self).state != LINK_DOWN &&
                         !f->timings->suspect.confirmed;
    if (reaches && !timing_keeps_up(f->timings, m->id, f->self))
        return LEADERSHIP_NO_REASON;
    if (would_be_faster(f, m->id, leads_in_zone && !in_zone))
        return LEADERSHIP_SLOW;
    return in_zone && !leads_in_zone && !is_at_fault(f, m->id, f->self) ? LEADERSHIP_ZONE
                                                                        : LEADERSHIP_NO_REASON;
}

static bool rests(const struct leadership_facts *f, raft_id id)
{
    const struct timing_row *row = timing_row_of(f->timings, id);
    return f->by_speed && row && row->rests;
}

/* Returns whether the other voters could elect one of themselves, and commit without this leader. */
static bool others_can_commit(const struct leadership_facts *f)
{
    const uint32_t others = f->able & ~(1U << own_position(f));
    for (uint32_t i = 0; i < f->members->count; i++) {
        const struct raft_member *m = &f->members->members[i];
        if (others >> i & 1 && m->flags & RAFT_VOTER &&
            timing_commit_us(f->timings, f->members, others, m->id) != TIMING_NEVER)
            return true;
    }
    return false;
}

static bool is_better(const struct leadership_facts *f, uint32_t at, uint32_t than)
{
    const bool in_zone = f->preferred >> at & 1;
    return in_zone != (f->preferred >> than & 1) ? in_zone : f->match[at] > f->match[than];
}

struct leadership_decision leadership_decide(const struct leadership_facts *f,
                                             const struct leadership_memory *before)
{
    const uint32_t needed[] = {[LEADERSHIP_NO_REASON] = UINT32_MAX,
                               [LEADERSHIP_ZONE] = (uint32_t)ZONE_ROUNDS << f->zone_failures,
                               [LEADERSHIP_SLOW] = rounds_for_speed(f)};
    struct leadership_decision d = {.reason = LEADERSHIP_NO_REASON};
    const bool is_patient = before->rested_rounds < patience(f, before);
    bool is_slow = false, rested_is_faster = false;
    uint32_t best = RAFT_MEMBERS_MAX;
    for (uint32_t i = 0; i < f->members->count; i++) {
        const struct leadership_candidate *last = &before->candidates[i];
        struct leadership_candidate *c = &d.memory.candidates[i];
        *c = (struct leadership_candidate){f->members->members[i].id, reason_for(f, i), 0};
        if (rests(f, c->id)) {
            rested_is_faster |= c->reason == LEADERSHIP_SLOW;
            if (is_patient || c->reason != LEADERSHIP_SLOW)
                c->reason = LEADERSHIP_NO_REASON;
        }
        is_slow |= c->reason == LEADERSHIP_SLOW;
        if (f->fit >> i & 1)
            c->rounds = (last->id == c->id && last->reason == c->reason ? last->rounds : 0) + 1;
        if (c->rounds >= needed[c->reason] && (best == RAFT_MEMBERS_MAX || is_better(f, i, best)))
            best = i;
    }
    d.memory.slow_rounds = count_round(before->slow_rounds, is_slow);
    d.memory.rested_rounds = count_round(before->rested_rounds, rested_is_faster);
    d.memory.quick_rounds = before->quick_rounds + (is_slow || rested_is_faster ? 0 : 1);
    const bool stuck = f->stuck_us > MAX(STUCK_US, STUCK_ROUNDS_MIN * f->round_us);
    const bool overdue =
        is_slow && f->may_transfer && d.memory.slow_rounds > needed[LEADERSHIP_SLOW] * 3 / 2;
    if (f->by_speed && (stuck || overdue) && others_can_commit(f))
        return (struct leadership_decision){.reason = stuck ? LEADERSHIP_STUCK : LEADERSHIP_SLOW};
    if (best == RAFT_MEMBERS_MAX || !f->may_transfer)
        return d;
    d.reason = d.memory.candidates[best].reason;
    d.successor = d.memory.candidates[best].id;
    memset(d.memory.candidates, 0, sizeof(d.memory.candidates));
    return d;
}

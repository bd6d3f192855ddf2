/* Witness of a core: configuration changes (§4). */
#include "lib/check/sim/sim_internal.h"

/* A learner has caught up if it answers, and lacks no entry that is older than two rounds of
 * catching up, each of one election timeout (§4.2.1). */
static bool has_caught_up(const struct witness_step *x, raft_id id)
{
    const struct sim *s = x->n->sim;
    raft_index lacks = x->w->peers[id].acknowledged + 1;
    uint64_t age_us = sim_check_age_us(s, lacks, raft_term_at(x->after, lacks));
    return witness_answering(x->n, x->now_us) & witness_bit(id) && lacks > x->w->first &&
           age_us <= 2 * x->n->election_us + sim_drift_us(s, age_us);
}

static void check_voters(const struct witness_step *x, const struct raft_configuration *from,
                         const struct witness_sets *is, const struct raft_change *wish)
{
    struct witness_sets was = witness_sets_of(from);
    uint32_t come = is->voters & ~was.voters;
    uint32_t go = wish && wish->kind == RAFT_REMOVE ? witness_bit(wish->id) : 0;
    SIM_MUST(x->n, is->old == (is->voters == was.voters ? 0 : was.voters),
             "changes the voters without a joint configuration of the old and the new");
    while (come != 0) {
        const struct raft_member *m = raft_configuration_find(from, witness_take(&come));
        SIM_MUST(x->n,
                 m && (m->flags & RAFT_AUTO_PROMOTE ||
                       (wish && wish->kind == RAFT_PROMOTE && wish->id == m->id)),
                 "makes a member a voter although its promotion was not requested");
        SIM_MUST(x->n, has_caught_up(x, m->id), "promotes a learner that has not caught up");
        go |= witness_bit(m->replaces);
    }
    SIM_MUST(x->n, (was.voters & ~is->voters) == (was.voters & go),
             "removes different voters than were requested");
}

/* Learners that the change does not name must stay as they are, or become voters. */
static void check_learners(const struct witness_step *x, const struct raft_configuration *from,
                           const struct raft_configuration *to, const struct raft_change *wish)
{
    for (uint32_t i = 0; i < from->count; i++) {
        const struct raft_member *was = &from->members[i],
                                 *is = raft_configuration_find(to, was->id);
        if (was->flags & (RAFT_VOTER | RAFT_VOTER_OLD) || (is && is->flags & RAFT_VOTER) ||
            (wish && wish->kind != RAFT_MOVE && (wish->id == was->id || wish->new_id == was->id)))
            continue;
        SIM_MUST(x->n,
                 is && is->flags == was->flags &&
                     is->replaces ==
                         (raft_configuration_find(to, was->replaces) ? was->replaces : 0),
                 "changes a learner that the request did not name");
    }
}

static bool is_fulfilled(const struct raft_change *wish, const struct raft_configuration *from,
                         const struct raft_configuration *to)
{
    const struct raft_member *was = raft_configuration_find(from, wish->id);
    const struct raft_member *is = raft_configuration_find(to, wish->id);
    const struct raft_member *heir = raft_configuration_find(to, wish->new_id);
    switch (wish->kind) {
    case RAFT_ADD_LEARNER: return is && is->flags == (wish->auto_promote ? RAFT_AUTO_PROMOTE : 0u);
    case RAFT_PROMOTE: return is && is->flags & (RAFT_VOTER | RAFT_AUTO_PROMOTE);
    case RAFT_REMOVE: return !is || is->flags == RAFT_VOTER_OLD;
    case RAFT_REPLACE:
        if (!was || !heir)
            return false;
        return was->flags & RAFT_VOTER
                   ? heir->replaces == wish->id
                   : !is && heir->replaces == was->replaces && !(was->flags & ~heir->flags);
    case RAFT_MOVE: break;
    }
    return is != nullptr;
}

static void check_made(const struct witness_step *x, const struct raft_configuration *to,
                       const struct raft_change *wish)
{
    const struct raft_configuration *from = raft_configuration_at(x->after, to->index - 1);
    struct witness_sets was = witness_sets_of(from), is = witness_sets_of(to);
    uint32_t replaced = 0;
    SIM_MUST(x->n, from->index <= x->u->commit && x->w->first <= x->u->commit,
             "changes the membership before the previous change and its own no-op are committed");
    if (from->joint) {
        SIM_MUST(x->n,
                 !wish && is.old == 0 && is.voters == was.voters &&
                     is.members == (was.members & ~(was.old & ~was.voters)),
                 "follows a joint configuration with something other than its new half");
    } else {
        SIM_MUST(x->n, !raft_handing_over(x->after),
                 "changes the membership during a leadership transfer");
        check_voters(x, from, &is, wish);
    }
    check_learners(x, from, to, wish);
    for (uint32_t i = 0; i < to->count; i++) {
        raft_id id = to->members[i].replaces;
        SIM_MUST(x->n, id == 0 || !(replaced & witness_bit(id)),
                 "lets two members replace the same member");
        replaced |= witness_bit(id);
    }
    SIM_MUST(x->n,
             !wish || (is_fulfilled(wish, from, to) && (wish->configuration_index == 0 ||
                                                        wish->configuration_index == from->index)),
             "makes a different membership change than was requested");
}

static void check_removal(const struct witness_step *x)
{
    const struct sim_node *n = x->n;
    const struct raft_configuration *committed = raft_configuration_committed(x->after);
    raft_index removed = raft_removed_index(x->after);
    bool was_in = raft_configuration_find(raft_configuration_committed(x->before), n->id);
    bool is_in = x->w->sets.members & witness_bit(n->id);
    if (removed != raft_removed_index(x->before))
        SIM_MUST(n,
                 removed <= n->sim->check.commit && n->was_member &&
                     (!is_in || raft_configuration_latest(x->after)->index < removed),
                 "considers itself removed although it is not");
    if (was_in && !is_in && !raft_configuration_find(committed, n->id))
        SIM_MUST(n, raft_removed(x->after) && !x->leads, "does not notice that it was removed");
    if (was_in && x->event->type == RAFT_REMOVED &&
        x->event->index >= raft_configuration_latest(x->after)->index + is_in)
        SIM_MUST(n, raft_removed(x->after), "ignores the news that it was removed");
}

/* ---- a removed member is notified, but only for a limited time ---- */

static void note_dropped(const struct witness_step *x, const struct raft_configuration *by)
{
    const struct raft_configuration *from = raft_configuration_at(x->after, by->index - 1);
    uint32_t gone =
        witness_sets_of(from).members & ~witness_sets_of(by).members & ~witness_bit(x->n->id);
    x->w->leaving = (x->w->leaving | gone) & ~x->w->sets.members;
    while (gone != 0) {
        struct witness_peer *p = &x->w->peers[witness_take(&gone)];
        p->dropped = by->index;
        p->dropped_us = x->now_us;
        p->told_us = UINT64_MAX;
    }
}

static void check_leaving(const struct witness_step *x)
{
    uint64_t heartbeat_us = x->n->sim->plan.heartbeat_us;
    for (uint32_t left = x->w->leaving; left != 0;) {
        raft_id id = witness_take(&left);
        struct witness_peer *p = &x->w->peers[id];
        if (sim_min(p->acknowledged, x->u->commit) >= p->dropped)
            p->told_us = sim_min(p->told_us, x->now_us);
        if (p->confirmed_us >= p->told_us || x->now_us >= p->dropped_us + 2 * x->n->election_us)
            x->w->leaving &= ~witness_bit(id);
        else
            SIM_MUST(x->n, x->u->wake_us <= p->heartbeat_us + heartbeat_us,
                     "does not tell a member that it was removed");
    }
    if (x->event->type == RAFT_TICK)
        SIM_MUST(x->n,
                 !(witness_receivers(x, RAFT_HEARTBEAT) & ~(x->w->sets.members | x->w->leaving)),
                 "keeps sending heartbeats to a member that has left");
}

/* ---- changes that the leader must make ---- */

static bool may_change(const struct raft *r)
{
    const struct raft_configuration *c = raft_configuration_latest(r);
    return raft_leader_ready(r) && !raft_handing_over(r) && !c->joint &&
           c->index <= raft_commit_index(r);
}

static void check_refusal(const struct witness_step *x)
{
    const struct raft_change *wish = x->event->change;
    const struct raft_configuration *c = raft_configuration_latest(x->before);
    struct witness_sets sets = witness_sets_of(c);
    uint32_t one = witness_bit(wish->id), replaced = 0;
    for (uint32_t i = 0; i < c->count; i++)
        replaced |= witness_bit(c->members[i].replaces);
    const bool possible[] = {
        [RAFT_ADD_LEARNER] = !(sets.members & one),
        [RAFT_PROMOTE] = sets.members & ~sets.voters & one,
        [RAFT_REMOVE] = sets.members & one && sets.voters != one,
        [RAFT_REPLACE] =
            sets.members & ~replaced & one && !(sets.members & witness_bit(wish->new_id)),
        [RAFT_MOVE] = sets.members & one,
    };
    SIM_MUST(x->n,
             !may_change(x->before) || !possible[wish->kind] ||
                 (wish->configuration_index != 0 && wish->configuration_index != c->index),
             "refuses a membership change without a reason");
}

static void check_promotion(const struct witness_step *x)
{
    const struct raft_member *m =
        raft_configuration_find(raft_configuration_latest(x->after), x->m->from);
    SIM_MUST(x->n,
             !m || !(m->flags & RAFT_AUTO_PROMOTE) || !may_change(x->after) ||
                 x->w->peers[m->id].acknowledged < raft_last_index(x->after),
             "does not promote a learner that has the whole log");
}

void witness_members(const struct witness_step *x)
{
    const struct raft_change *wish =
        x->event->type == RAFT_CHANGE && x->status == 0 ? x->event->change : nullptr;
    if (x->leads && !x->led) {
        x->w->leaving = 0;
        if (raft_configuration_latest(x->after)->index > x->u->commit)
            note_dropped(x, raft_configuration_latest(x->after));
    }
    for (uint32_t i = 0; i < x->u->internal_count; i++) {
        if (x->u->internal_entries[i].kind != RAFT_CONFIGURATION)
            continue;
        check_made(x, x->u->internal_entries[i].configuration, i == 0 ? wish : nullptr);
        note_dropped(x, x->u->internal_entries[i].configuration);
    }
    if (x->leads)
        check_leaving(x);
    if (x->event->type == RAFT_CHANGE && x->status != 0)
        check_refusal(x);
    if (x->heard == RAFT_APPEND_REPLY && !(x->w->sets.voters & witness_bit(x->m->from)))
        check_promotion(x);
    if (wish && x->u->internal_count == 0) {
        const struct raft_configuration *latest = raft_configuration_latest(x->after);
        SIM_MUST(x->n, is_fulfilled(wish, latest, latest),
                 "accepts a membership change, but does not make it");
    }
    if (x->u->configuration_changed || x->u->hard_state || x->event->type == RAFT_REMOVED)
        check_removal(x);
}

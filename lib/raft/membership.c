/*
 * The configuration in effect, as given by the log and the snapshot, and how it changes (§4).
 *
 *     adding, removing or marking a learner:     C ------------------------> C'
 *     adding or removing a voter:                C --> C_old,new (joint) --> C_new
 *
 * PROMOTE of a learner that has not caught up only marks it with RAFT_AUTO_PROMOTE.
 *
 * A configuration takes effect when it is appended (§4.1). It records all remaining steps of a
 * change (`joint`, RAFT_AUTO_PROMOTE and `replaces`), so the leader of any later term can
 * complete the change.
 */
#include <string.h>

#include "lib/raft/raft_internal.h"

/* ---- the configurations of the log ---- */

static void drop_oldest(struct raft_configurations *all, uint32_t count)
{
    uint32_t kept = all->count - count;
    memmove(&all->items[0], &all->items[count], kept * sizeof(all->items[0]));
    memset(&all->items[kept], 0, count * sizeof(all->items[0]));
    all->count = kept;
}

static void note_self(struct raft *r, const struct raft_configuration *c)
{
    if (raft_configuration_find(c, r->options.id))
        r->was_member = true;
}

void raft_membership_reset(struct raft *r, const struct raft_configuration *c)
{
    struct raft_configurations *all = &r->configurations;
    memset(all->items, 0, all->count * sizeof(all->items[0]));
    raft_configuration_copy(&all->items[0], c);
    all->count = 1;
    note_self(r, c);
}

/* A leader appends a configuration only when all earlier ones are committed (§4.1). Only the
 * last configuration in a log can therefore be rolled back, and it is safe to drop the oldest. */
void raft_membership_push(struct raft *r, const struct raft_configuration *c)
{
    struct raft_configurations *all = &r->configurations;
    ASSERT(c->index > raft_latest(r)->index);
    if (all->count == RAFT_CONFIGURATIONS_MAX ||
        (r->options.configurations_max > 0 && all->count == r->options.configurations_max)) {
        MARK(CONFIGURATIONS_FULL);
        drop_oldest(all, 1);
    }
    raft_configuration_copy(&all->items[all->count++], c);
    note_self(r, c);
    r->out.configuration_changed = true;
    raft_trace_add(r, TRACE_CONFIGURATION, 0, c->index, raft_configuration_voters(c, RAFT_VOTER),
                   raft_configuration_voters(c, RAFT_VOTER_OLD), c->count);
}

/* §4.1: when a configuration entry is truncated, the previous configuration takes effect again.
 * A node that appeared only in the truncated configuration was never a member. was_member is
 * therefore recomputed, or the node would mistake a committed configuration without it for its
 * removal. */
void raft_membership_truncate(struct raft *r, raft_index from)
{
    struct raft_configurations *all = &r->configurations;
    if (raft_latest(r)->index < from)
        return;
    while (raft_latest(r)->index >= from) {
        ASSERT(all->count > 1);
        MARK(ROLLED_BACK);
        if (raft_latest(r)->joint)
            MARK(ROLLED_BACK_JOINT);
        raft_trace_add(r, TRACE_ROLLBACK, 0, raft_latest(r)->index,
                       all->items[all->count - 2].index, 0, 0);
        memset(&all->items[--all->count], 0, sizeof(all->items[0]));
        r->out.configuration_changed = true;
    }
    r->was_member = r->removed != 0;
    for (uint32_t i = 0; i < all->count; i++)
        note_self(r, &all->items[i]);
}

void raft_membership_compact(struct raft *r, raft_index index)
{
    struct raft_configurations *all = &r->configurations;
    uint32_t old = 0;
    while (old + 1 < all->count && all->items[old + 1].index <= index)
        old++;
    if (old > 0)
        drop_oldest(all, old);
}

const struct raft_configuration *raft_configuration_latest(const struct raft *r)
{
    return raft_latest(r);
}

const struct raft_configuration *raft_configuration_at(const struct raft *r, raft_index index)
{
    for (uint32_t i = r->configurations.count; i > 0; i--)
        if (r->configurations.items[i - 1].index <= index)
            return &r->configurations.items[i - 1];
    return nullptr;
}

/* After a restart, the commit index may be lower than the index of every retained configuration.
 * The oldest is committed nevertheless, because later ones exist. */
const struct raft_configuration *raft_configuration_committed(const struct raft *r)
{
    const struct raft_configuration *c = raft_configuration_at(r, r->commit);
    return c ? c : &r->configurations.items[0];
}

bool raft_change_pending(const struct raft *r)
{
    return raft_latest(r)->joint || raft_latest(r)->index > r->commit;
}

/* ---- removal of this node ---- */

/* A later configuration that includes this node cancels the removal, even if the latest
 * configuration excludes it again. The latest cannot be known to be committed, or r->removed
 * would already point to it. */
bool raft_removed(const struct raft *r)
{
    const struct raft_configurations *all = &r->configurations;
    if (r->removed == 0)
        return false;
    for (uint32_t i = all->count; i > 0 && all->items[i - 1].index > r->removed; i--)
        if (raft_configuration_find(&all->items[i - 1], r->options.id))
            return false;
    return true;
}

raft_index raft_removed_index(const struct raft *r)
{
    return r->removed;
}

static void set_removed(struct raft *r, raft_index index, bool told)
{
    r->removed = index;
    r->out.hard_state = true;
    raft_trace_add(r, TRACE_REMOVED, 0, index, told, 0, 0);
    if (r->state != RAFT_FOLLOWER)
        raft_election_become_follower(r, r->term, 0);
}

/* A node that replays the log from its beginning sees configurations from before it was added.
 * Those do not imply a removal, so only a node that has been a member can be removed. */
void raft_membership_check_removed(struct raft *r)
{
    if (!r->was_member || raft_configuration_find(raft_latest(r), r->options.id))
        return;
    const struct raft_configuration *c = raft_configuration_committed(r);
    if (c->index > r->removed && !raft_configuration_find(c, r->options.id))
        set_removed(r, c->index, false);
}

/* A better-informed peer reports our removal; we had missed either the entry or its commit. The
 * cluster no longer needs us, because a majority of the remaining voters has that entry
 * (§4.2.2). The report is ignored if we know a later configuration. */
int raft_membership_removal_reported(struct raft *r, raft_index index)
{
    const struct raft_configuration *latest = raft_latest(r);
    if (index == 0 || index >> 62 != 0)
        return ERR_BAD_REQUEST;
    bool is_ours =
        latest->index == index && raft_configuration_find(latest, r->options.id) != nullptr;
    if (r->was_member && latest->index <= index && !is_ours && index > r->removed)
        set_removed(r, index, true);
    return 0;
}

/* ---- changes requested of the leader ---- */

static void append_configuration(struct raft *r, struct raft_configuration *c)
{
    c->index = r->terms.last + 1;
    ASSERT(raft_configuration_valid(c));
    raft_membership_push(r, c);
    raft_progress_sync(r, raft_latest(r));
    raft_leader_await_quorum(r);
    raft_append_internal(r, RAFT_CONFIGURATION);
    raft_transfer_check(r);
}

/* Appends the joint configuration that makes the learner a voter and takes the vote from the
 * member that it replaces, if any. */
static void promote(struct raft *r, raft_id id)
{
    struct raft_configuration c = *raft_latest(r);
    struct raft_member *learner = raft_configuration_member(&c, id);
    raft_id replaced = learner->replaces;
    raft_configuration_enter_joint(&c);
    learner->flags = RAFT_VOTER;
    learner->replaces = 0;
    struct raft_member *leaves = raft_configuration_member(&c, replaced);
    if (leaves)
        leaves->flags &= ~(uint32_t)RAFT_VOTER;
    raft_trace_add(r, TRACE_PROMOTES, id, replaced, c.index, 0, 0);
    append_configuration(r, &c);
}

static int add_learner(struct raft *r, struct raft_configuration *c,
                       const struct raft_change *change)
{
    struct raft_member member = {.id = change->id,
                                 .flags = change->auto_promote ? RAFT_AUTO_PROMOTE : 0u};
    if (raft_configuration_find(c, change->id))
        return ERR_CONFLICT;
    if (!raft_configuration_insert(c, member))
        return ERR_OVERLOADED;
    append_configuration(r, c);
    return 0;
}

static int promote_learner(struct raft *r, struct raft_configuration *c,
                           const struct raft_change *change)
{
    struct raft_member *member = raft_configuration_member(c, change->id);
    if (!member)
        return ERR_NOT_FOUND;
    if (member->flags & RAFT_VOTER)
        return ERR_CONFLICT;
    if (raft_progress_caught_up(r, raft_progress_find(r, change->id))) {
        promote(r, change->id);
        return 0;
    }
    if (member->flags & RAFT_AUTO_PROMOTE)
        return 0; /* it is already marked to become a voter */
    member->flags |= RAFT_AUTO_PROMOTE;
    append_configuration(r, c);
    return 0;
}

static int remove_member(struct raft *r, struct raft_configuration *c,
                         const struct raft_change *change)
{
    struct raft_member *member = raft_configuration_member(c, change->id);
    if (!member)
        return ERR_NOT_FOUND;
    if (member->flags & RAFT_VOTER) {
        if (raft_configuration_voters(c, RAFT_VOTER) == 1)
            return ERR_BAD_REQUEST; /* no voter would remain */
        raft_configuration_enter_joint(c);
        member->flags &= ~(uint32_t)RAFT_VOTER;
    } else {
        raft_configuration_remove(c, change->id);
    }
    append_configuration(r, c);
    return 0;
}

/* Begins the replacement of a member. The new member first catches up as a learner. A single joint
 * change then swaps the two (§4.2.1, §4.3). */
static int replace_member(struct raft *r, struct raft_configuration *c,
                          const struct raft_change *change)
{
    struct raft_member *old = raft_configuration_member(c, change->id);
    struct raft_member *new = raft_configuration_member(c, change->new_id);
    if (!old)
        return ERR_NOT_FOUND;
    if (change->new_id == 0 || change->new_id == change->id)
        return ERR_BAD_REQUEST;
    /* If the new member is already due to replace another one, accepting this change would
     * silently cancel that removal. */
    if (new && ((new->flags & RAFT_VOTER) || (new->replaces != 0 && new->replaces != change->id)))
        return ERR_CONFLICT;
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].replaces != change->id)
            continue;
        return c->members[i].id == change->new_id ? 0 : ERR_CONFLICT;
    }
    struct raft_member member = {
        .id = change->new_id, .replaces = change->id, .flags = RAFT_AUTO_PROMOTE};
    if (!(old->flags & RAFT_VOTER)) { /* a learner is swapped without a joint change */
        member.replaces = old->replaces;
        member.flags = old->flags | (new ? new->flags : 0);
        raft_configuration_remove(c, change->id);
        new = raft_configuration_member(c, change->new_id);
    }
    if (new)
        *new = member;
    else if (!raft_configuration_insert(c, member))
        return ERR_OVERLOADED;
    append_configuration(r, c);
    return 0;
}

/* The replica keeps the addresses, so the new configuration looks unchanged to the core. */
static int move_member(struct raft *r, struct raft_configuration *c,
                       const struct raft_change *change)
{
    if (!raft_configuration_find(c, change->id))
        return ERR_NOT_FOUND;
    append_configuration(r, c);
    return 0;
}

int raft_membership_change(struct raft *r, const struct raft_change *change)
{
    if (r->state != RAFT_LEADER)
        return ERR_NO_LEADER;
    if (change->id == 0)
        return ERR_BAD_REQUEST;
    /* No change may start before an entry of our own term is committed. An earlier leader may
     * have appended a change that our log lacks, whose majority does not overlap with ours
     * (Ongaro, raft-dev, 2015). */
    if (r->commit < r->noop || raft_handing_over(r))
        return ERR_AGAIN;
    if (raft_change_pending(r))
        return ERR_CONFLICT;
    if (change->configuration_index != 0 && change->configuration_index != raft_latest(r)->index)
        return ERR_CONFLICT;
    struct raft_configuration c = *raft_latest(r);
    switch (change->kind) {
    case RAFT_ADD_LEARNER: return add_learner(r, &c, change);
    case RAFT_PROMOTE: return promote_learner(r, &c, change);
    case RAFT_REMOVE: return remove_member(r, &c, change);
    case RAFT_REPLACE: return replace_member(r, &c, change);
    case RAFT_MOVE: return move_member(r, &c, change);
    }
    return ERR_BAD_REQUEST;
}

/* ---- completing changes that the log records ---- */

/* A leader that is not a voter in the latest configuration leads only until that configuration
 * is committed. It then transfers leadership to the best voter (§4.2.2). */
static void retire(struct raft *r)
{
    bool learner = raft_configuration_find(raft_latest(r), r->options.id) != nullptr;
    raft_trace_add(r, TRACE_RETIRES, 0, raft_latest(r)->index, r->commit, learner, 0);
    for (uint32_t i = 0; i < r->follower_count; i++)
        if (!raft_id_is_self(r, r->followers[i].id))
            raft_leader_heartbeat(r, &r->followers[i]);
    raft_transfer_to_best_target(r);
    raft_election_become_follower(r, r->term, 0);
}

static bool promote_next(struct raft *r)
{
    const struct raft_configuration *c = raft_latest(r);
    for (uint32_t i = 0; i < c->count; i++) {
        if (!(c->members[i].flags & RAFT_AUTO_PROMOTE) ||
            !raft_progress_caught_up(r, &r->followers[i]))
            continue;
        promote(r, c->members[i].id);
        return true;
    }
    return false;
}

bool raft_membership_advance(struct raft *r)
{
    if (r->commit < r->noop || raft_latest(r)->index > r->commit)
        return false;
    if (raft_latest(r)->joint) { /* C_old,new is committed, so append C_new (§4.3) */
        struct raft_configuration c = *raft_latest(r);
        raft_configuration_leave_joint(&c);
        append_configuration(r, &c);
        return true;
    }
    if (!raft_configuration_is_voter(raft_latest(r), r->options.id)) {
        retire(r);
        return true;
    }
    return !raft_handing_over(r) && promote_next(r);
}

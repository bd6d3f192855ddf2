#include "lib/policy/health.h"

#include "lib/base/mark.h"
#include "lib/replica/hand_over.h"

void health_init(struct health_view *h, const struct replica *replica, raft_id id,
                 uint64_t election_timeout_us)
{
    *h = (struct health_view){
        .replica = replica, .id = id, .election_timeout_us = election_timeout_us};
}

static const struct raft_configuration *members(const struct health_view *h)
{
    return raft_configuration_latest(replica_raft(h->replica));
}

static bool leads(const struct health_view *h)
{
    return raft_state(replica_raft(h->replica)) == RAFT_LEADER;
}

static bool confirms(const struct health_view *h, raft_id id)
{
    enum peer_trouble what = peer_trouble_of(&h->troubles, id);
    return what == PEER_FLAWED || what == PEER_WELL || what == PEER_SLOW || what == PEER_LAGS ||
           what == PEER_DIFFERS;
}

/* Returns whether the leader and a majority of the voters can confirm writes. */
static bool can_commit(const struct health_view *h)
{
    const struct raft_configuration *c = members(h);
    raft_id leader = raft_leader(replica_raft(h->replica));
    uint32_t voters = 0, able = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].flags & RAFT_VOTER) {
            voters++;
            able += confirms(h, c->members[i].id);
        }
    }
    return leader != 0 && confirms(h, leader) && able > voters / 2;
}

/* ---- determining troubles on the leader ---- */

static const enum peer_trouble condition_troubles[PEER_CONDITIONS] = {
    [PEER_DIVERGED] = PEER_DIFFERS, [PEER_STATE_HANGS] = PEER_SLOW, [PEER_LOG_HANGS] = PEER_STALLED,
    [PEER_LOG_SLOW] = PEER_LAGS,    [PEER_DAMAGED] = PEER_FLAWED,
};

static bool needs_snapshot(const struct health_view *h, const struct raft_progress_view *v)
{
    return v->next < raft_first_index(replica_raft(h->replica));
}

/* Returns whether so many voters' disks are full that no majority is left. */
static bool majority_full(const struct health_view *h)
{
    const struct raft_configuration *c = members(h);
    uint32_t voters = 0, with_space = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].flags & RAFT_VOTER) {
            voters++;
            if (replica_space_of(h->replica, c->members[i].id) == PEER_SPACE)
                with_space++;
        }
    }
    return with_space <= voters / 2;
}

/* If a member has several troubles, this returns the one that most hinders it from confirming
 * writes. */
static enum peer_trouble trouble_of(const struct health_view *h, const struct raft_progress_view *v,
                                    uint64_t now_us)
{
    enum peer_trouble told = condition_troubles[replica_condition_of(h->replica, v->id, now_us)];
    bool is_self = v->id == h->id;
    if (!is_self && now_us > v->awaited_us + h->election_timeout_us)
        return PEER_SILENT;
    if (!is_self && v->last_contact_us == 0) { /* no contact yet, so keep the last report */
        enum peer_trouble before = peer_trouble_of(&h->troubles, v->id);
        return before == PEER_BLOCKED ? PEER_WELL : before;
    }
    if (replica_space_of(h->replica, v->id) != PEER_SPACE)
        return PEER_FULL;
    if (told == PEER_STALLED)
        return told;
    /* Full disks are reported for their members, and already explain why nothing commits. */
    if (is_self)
        return h->obstacle != REPLICA_NO_OBSTACLE && !majority_full(h) ? PEER_BLOCKED : told;
    return needs_snapshot(h, v) ? PEER_BEHIND : told;
}

/* Only a leader can be PEER_BLOCKED, so that trouble is dropped once another member leads. */
static void forget_former_leader(struct health_view *h)
{
    struct peer_troubles *t = &h->troubles;
    raft_id leader = raft_leader(replica_raft(h->replica));
    uint32_t kept = 0;
    for (uint32_t i = 0; i < t->count; i++)
        if (t->of[i].what != PEER_BLOCKED || leader == 0 || t->of[i].id == leader)
            t->of[kept++] = t->of[i];
    t->count = kept;
}

/* Returns whether a member that hears the troubles lacks the latest configuration, and so counts
 * them against other voters. Before a member has acknowledged anything, `next` is all that is known. */
static bool member_lacks_configuration(const struct health_view *h,
                                       const struct raft_progress_view *views, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct raft_progress_view *v = &views[i];
        if (v->id != h->id && health_answers(h, v->id) &&
            (v->match > 0 ? v->match + 1 : v->next) <= members(h)->index)
            return true;
    }
    return false;
}

static void report_blocked(struct health_view *h)
{
    struct peer_troubles *t = &h->troubles;
    uint32_t at = 0;
    while (at < t->count && t->of[at].id != h->id)
        at++;
    if (at == RAFT_MEMBERS_MAX)
        return;
    if (at == t->count)
        t->count++;
    t->of[at].id = h->id;
    t->of[at].what = PEER_BLOCKED;
}

bool health_poll(struct health_view *h, uint64_t now_us)
{
    if (!leads(h)) {
        forget_former_leader(h);
        return false;
    }
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(replica_raft(h->replica), views);
    struct peer_troubles found = {};
    h->obstacle = replica_obstacle(h->replica, now_us);
    for (uint32_t i = 0; i < count; i++) {
        enum peer_trouble what = trouble_of(h, &views[i], now_us);
        if (what != PEER_WELL) {
            found.of[found.count].id = views[i].id;
            found.of[found.count++].what = what;
        }
    }
    h->troubles = found;
    /* A leader that is removing itself is not among the members. */
    if (h->obstacle != REPLICA_NO_OBSTACLE && !raft_configuration_find(members(h), h->id)) {
        MARK(LEAVING_BLOCKED);
        report_blocked(h);
    }
    if (confirms(h, h->id) && !can_commit(h) && member_lacks_configuration(h, views, count))
        report_blocked(h);
    return true;
}

/* A change of the obstacle is published at once. It may last only milliseconds, and followers
 * would otherwise report it for a second. */
bool health_iterate(struct health_view *h, uint64_t now_us)
{
    return leads(h) && replica_obstacle(h->replica, now_us) != h->obstacle &&
           health_poll(h, now_us);
}

void health_told(struct health_view *h, const struct peer_troubles *troubles)
{
    if (troubles)
        h->troubles = *troubles;
    else
        h->troubles.count = 0;
}

/* ---- conclusions from the troubles ---- */

bool health_answers(const struct health_view *h, raft_id id)
{
    return peer_trouble_of(&h->troubles, id) != PEER_SILENT;
}

bool health_takes(const struct health_view *h, raft_id id)
{
    return health_answers(h, id) && peer_trouble_of(&h->troubles, id) != PEER_FULL;
}

bool health_counts(const struct health_view *h, raft_id id)
{
    enum peer_trouble what = peer_trouble_of(&h->troubles, id);
    return what != PEER_SILENT && what != PEER_BEHIND && what != PEER_STALLED;
}

/* A member trails if its timings show that it does not keep up. Those of a member that has just
 * started may be missing or outdated, so it suffices that such a member has the whole committed
 * log. */
bool health_trails(const struct health_view *h, raft_id id)
{
    const struct raft *raft = replica_raft(h->replica);
    const struct timing_table *timings = replica_timings(h->replica);
    const struct timing_row *row = timing_row_of(timings, id);
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const uint32_t count =
        id != h->id && (!row || row->lag_us == TIMING_NEVER) ? raft_progress(raft, views) : 0;
    for (uint32_t i = 0; i < count; i++)
        if (views[i].id == id)
            return views[i].match < raft_commit_index(raft);
    return !timing_keeps_up(timings, id, raft_leader(raft));
}

bool health_omits_damage(const struct health_view *h, uint64_t now_us)
{
    return replica_condition_of(h->replica, h->id, now_us) == PEER_DAMAGED &&
           peer_trouble_of(&h->troubles, h->id) == PEER_WELL;
}

static bool lacks_state(const struct health_view *h)
{
    raft_id leader = raft_leader(replica_raft(h->replica));
    return leader != 0 && leader != h->id && peer_trouble_of(&h->troubles, h->id) == PEER_BEHIND;
}

/* ---- fault tolerance ---- */

/* Returns whether the voter can confirm this leader's writes soon. A voter that first needs a
 * snapshot cannot, since that may take minutes. */
static bool counts_now(const struct health_view *h, const struct health_facts *facts,
                       const struct raft_progress_view *v, uint64_t now_us)
{
    for (uint32_t i = 0; i < facts->refusing_count; i++)
        if (facts->refusing[i] == v->id)
            return false;
    bool answers = v->id == h->id ||
                   (v->last_contact_us > 0 && now_us < v->last_contact_us + h->election_timeout_us);
    return answers && !needs_snapshot(h, v) &&
           replica_condition_of(h->replica, v->id, now_us) != PEER_LOG_HANGS;
}

static int fault_tolerance(const struct health_view *h, const struct health_facts *facts,
                           uint64_t now_us)
{
    const struct raft *raft = replica_raft(h->replica);
    const struct raft_configuration *c = members(h);
    struct raft_progress_view views[RAFT_MEMBERS_MAX]; /* in the order of the configuration */
    bool has_views = raft_progress(raft, views) > 0;
    int damaged = 0, sound = 0;
    uint32_t able = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        const bool flawed = peer_trouble_of(&h->troubles, c->members[i].id) == PEER_FLAWED;
        if (flawed)
            damaged++;
        if (!flawed && health_counts(h, c->members[i].id))
            sound++;
        const bool counts = has_views
                                ? counts_now(h, facts, &views[i], now_us)
                                : raft_leader(raft) != 0 && health_counts(h, c->members[i].id);
        able |= counts && !health_trails(h, c->members[i].id) ? 1U << i : 0;
    }
    int spare = timing_tolerance(replica_timings(h->replica), c, able, h->election_timeout_us);
    if (damaged > 0 &&
        spare >= sound) /* a damaged member votes, but a sound state must remain too */
        spare = sound - 1;
    return spare > 0 ? spare : 0;
}

/* ---- the verdict ---- */

static bool member_in_trouble(const struct health_view *h)
{
    for (uint32_t i = 0; i < h->troubles.count; i++)
        if (raft_configuration_find(members(h), h->troubles.of[i].id))
            return true;
    return false;
}

struct health_verdict health_judge(const struct health_view *h, const struct health_facts *facts,
                                   uint64_t now_us)
{
    const struct replica *replica = h->replica;
    raft_id leader = raft_leader(replica_raft(replica));
    struct health_verdict v = {
        .fails =
            {
                [HEALTH_PAUSED] = facts->paused,
                [HEALTH_STOPPING] = facts->stopping,
                [HEALTH_REMOVED] = replica_removed(replica),
                [HEALTH_LEADER_MISSED] = facts->leader_missed,
                /* A node that is far behind may not know its leader's address yet. */
                [HEALTH_NO_LEADER] = leader == 0 || !replica_address(replica, leader),
                [HEALTH_NOTHING_APPLIED] = replica_applied_index(replica) == 0,
                [HEALTH_INSTALLING] = replica_installing(replica),
                [HEALTH_LACKS_SPACE] = facts->lacks_space,
                [HEALTH_LACKS_STATE] = lacks_state(h),
                [HEALTH_DIVERGED] = replica_diverged(replica),
                [HEALTH_WRITE_HANGS] = replica_stalled(replica),
                [HEALTH_FLUSH_HANGS] = replica_apply_blocked(replica, now_us),
                [HEALTH_READ_HANGS] = facts->reads_hang,
            },
        .full = replica_space(replica) != PEER_SPACE,
        .fault_tolerance = fault_tolerance(h, facts, now_us),
    };
    for (int i = 0; i < HEALTH_FAILURES; i++)
        if (v.fails[i])
            return v;
    v.fails[HEALTH_LAGS] = facts->lags;
    if (facts->lags)
        return v;
    v.ready = !v.full;
    v.writable = can_commit(h);
    bool at_risk = v.fault_tolerance == 0 && members(h)->count > 1;
    bool trouble =
        facts->refusals || member_in_trouble(h) || health_omits_damage(h, now_us) || at_risk;
    v.status = trouble || !v.writable ? HEALTH_DEGRADED : HEALTH_OK;
    return v;
}

/* The transitions between the states of a member, and the invariants of each state; see states.h. */
#include "lib/member/states.h"

#include "lib/base/check.h"
#include "lib/member/heal/heal_internal.h"

/* ---- transitions ---- */

#define TO(state) (1U << MEMBER_##state)

static const unsigned transitions[MEMBER_STATES] = {
    [MEMBER_STARTING] =
        TO(LOG_LOST) | TO(HELD) | TO(FORMING) | TO(STATELESS) | TO(RUNNING) | TO(LEFT),
    [MEMBER_LOG_LOST] = TO(LEFT),
    [MEMBER_HELD] = TO(STARTING) | TO(LEFT),
    [MEMBER_FORMING] = TO(RUNNING) | TO(LEFT),
    [MEMBER_STATELESS] = TO(RUNNING) | TO(LEFT),
    [MEMBER_RUNNING] = TO(STATELESS) | TO(LEFT),
};

bool member_may_enter(enum member_state from, enum member_state to)
{
    return transitions[from] >> to & 1;
}

void member_enter(struct member *me, enum member_state to)
{
    ASSERT(member_may_enter(me->state, to));
    me->state = to;
    ASSERT(member_has_replica(me) == (me->replica != nullptr));
}

/* ---- questions ---- */

enum member_state member_state(const struct member *me)
{
    return me->state;
}

enum member_service member_service(const struct member *me)
{
    if (me->state == MEMBER_HELD)
        return SERVICE_HELD;
    if (heal_refuses_clients(me))
        return SERVICE_REPAIRING;
    if (!member_has_replica(me))
        return SERVICE_NO_CLUSTER;
    if (dropin_closed(me))
        return SERVICE_CLOSED;
    return upgrade_awaited(me) ? SERVICE_GATED : SERVICE_FULL;
}

bool member_has_replica(const struct member *me)
{
    return me->state == MEMBER_RUNNING || me->state == MEMBER_STATELESS;
}

bool member_is_active(const struct member *me)
{
    return member_has_replica(me) && !me->stopping;
}

bool member_is_ending(const struct member *me)
{
    return me->stopping || me->failed;
}

bool member_knows_cluster(const struct member *me)
{
    return me->site.cluster[0] != '\0';
}

/* ---- invariants ---- */

#define REQUIRE(condition, name)                                                                   \
    do {                                                                                           \
        if (!(condition))                                                                          \
            return name;                                                                           \
    } while (0)

static const char *check_parts(const struct member *me)
{
    REQUIRE(me->state != MEMBER_STARTING, "a start ends within one iteration");
    REQUIRE(member_has_replica(me) == (me->replica != nullptr),
            "there is a replica exactly in RUNNING and STATELESS");
    if (me->state == MEMBER_LOG_LOST)
        REQUIRE(!me->log_store && !me->disk && !me->machine, "a lost log has no store open");
    else
        REQUIRE(me->log_store && me->disk && me->machine && me->snapshots,
                "the log is open and the threads run");
    REQUIRE((me->forming != nullptr) == (me->state == MEMBER_FORMING && !me->dropin),
            "raftkv-node looks for a cluster exactly in FORMING");
    return nullptr;
}

static const char *check_identity(const struct member *me)
{
    REQUIRE(me->state == MEMBER_LOG_LOST ||
                member_knows_cluster(me) == (me->state != MEMBER_FORMING),
            "the cluster is known except in FORMING");
    REQUIRE(me->state != MEMBER_LOG_LOST || me->id == 0, "a lost log takes the id with it");
    REQUIRE(!me->replica || raft_self(replica_raft(me->replica)) == me->id,
            "the replica has the member's id");
    return nullptr;
}

static const char *check_tasks(const struct member *me)
{
    const struct healing *h = me->healing;
    REQUIRE((h->task == TASK_LOST_LOG) == (me->state == MEMBER_LOG_LOST),
            "the log is being given up exactly in LOG_LOST");
    REQUIRE(h->task != TASK_REPAIR || me->replica, "a repair needs a replica");
    REQUIRE(!h->transfer.from || h->task == TASK_REPAIR, "only a repair fetches a state");
    return nullptr;
}

static const char *check_damage(const struct member *me)
{
    const struct healing *h = me->healing;
    if (!me->replica)
        return nullptr;
    REQUIRE((h->extent == EXTENT_ABSENT) == (me->state == MEMBER_STATELESS),
            "the state is absent exactly in STATELESS");
    REQUIRE((h->extent != EXTENT_USABLE) == replica_halted(me->replica),
            "the replica halts exactly while the state is unusable");
    REQUIRE(h->extent == EXTENT_USABLE || h->record.need != REPAIR_NOTHING,
            "an unusable state has a finding");
    REQUIRE(!h->hidden || me->state == MEMBER_STATELESS, "only an absent state is hidden");
    REQUIRE(h->record.need != REPAIR_MOVING, "no replica runs while files are being moved");
    return nullptr;
}

/* A member that has failed may be half way through a transition, and runs no further iteration. */
const char *member_invariants(const struct member *me)
{
    static const char *(*const checks[])(const struct member *) = {check_parts, check_identity,
                                                                   check_tasks, check_damage};
    const char *broken = nullptr;
    if (me->failed || me->state == MEMBER_LEFT)
        return nullptr;
    for (size_t i = 0; !broken && i < sizeof(checks) / sizeof(checks[0]); i++)
        broken = checks[i](me);
    return broken;
}

/* The plans of the faults that are aimed at hand-overs. */
#include "lib/check/run/strike_plan.h"

#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard.h"
#include "tests/support/cases.h"

enum { PLANS = 2000 };

static void every_plan_replaces_a_leader(void)
{
    for (uint32_t i = 0; i < PLANS; i++) {
        const struct strike_plan p = strike_plan_draw(i % 2, 1, i / 2);
        REQUIRE(p.actions[p.late] != STRIKE_SPARE);
    }
}

static void check_actions_at(bool sharded, unsigned step)
{
    bool seen[STRIKE_ACTIONS][STRIKE_ACTIONS] = {{false}};
    for (uint32_t i = 0; i < PLANS; i++) {
        const struct strike_plan p = strike_plan_draw(sharded, 1, i);
        seen[p.actions[STRIKE_SOURCE]][p.actions[STRIKE_TARGET]] |= p.step == step;
    }
    for (int source = 0; source < STRIKE_ACTIONS; source++)
        for (int target = 0; target < STRIKE_ACTIONS; target++)
            CHECK(seen[source][target] == (source != STRIKE_SPARE || target != STRIKE_SPARE));
}

static void a_change_of_owner_meets_every_pair_of_actions(void)
{
    check_actions_at(true, SHARD_GIVE);
    check_actions_at(true, SHARD_OPEN);
    check_actions_at(false, MIRROR_GIVE);
    check_actions_at(false, MIRROR_OPEN);
}

static const struct test_case cases[] = {
    {"every_plan_replaces_a_leader", every_plan_replaces_a_leader},
    {"a_change_of_owner_meets_every_pair_of_actions",
     a_change_of_owner_meets_every_pair_of_actions},
};

CASES_MAIN(cases)

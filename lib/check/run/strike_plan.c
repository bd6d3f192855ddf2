/* Chooses the moments and the actions of strikes; see strike_plan.h. */
#include "lib/check/run/strike_plan.h"

#include "lib/base/prng.h"
#include "lib/check/run/fault/fault.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard.h"

enum {
    /* An undisturbed hand-over takes about this long. */
    MOVE_MS = 30,
    SWITCH_MS = 250,
    OUTAGE_ONE_OF = 25,
    OUTAGE_MS = 2500, /* a sealed source takes writes again after two seconds */
    LINGER_MAX_MS = 200,
};

const char *const strike_side_names[STRIKE_SIDES] = {"source", "target"};

struct moment {
    enum strike_side side;
    unsigned step; /* 0: a random moment */
};

/* The keys have no owner between GIVE and OPEN, so those steps have several turns. */
static const struct moment of_moves[] = {
    {STRIKE_SOURCE, SHARD_GIVE},    {STRIKE_TARGET, SHARD_OPEN},
    {STRIKE_SOURCE, SHARD_SEAL},    {},
    {STRIKE_SOURCE, SHARD_GIVE},    {STRIKE_TARGET, SHARD_IMPORT},
    {STRIKE_SOURCE, SHARD_RELEASE}, {STRIKE_SOURCE, SHARD_CANCEL},
    {STRIKE_SOURCE, SHARD_GIVE},    {STRIKE_SOURCE, SHARD_OFFER},
    {STRIKE_TARGET, SHARD_EXPECT},  {},
    {STRIKE_SOURCE, SHARD_GIVE},    {STRIKE_TARGET, SHARD_OPEN},
    {STRIKE_SOURCE, SHARD_PURGE},   {STRIKE_TARGET, SHARD_DROP},
};
static const struct moment of_switches[] = {
    {STRIKE_SOURCE, MIRROR_GIVE}, {STRIKE_TARGET, MIRROR_OPEN}, {STRIKE_SOURCE, MIRROR_SEAL},   {},
    {STRIKE_SOURCE, MIRROR_GIVE}, {STRIKE_TARGET, MIRROR_OPEN}, {STRIKE_TARGET, MIRROR_IMPORT}, {},
};

static struct moment moment_of(bool sharded, uint32_t number)
{
    return sharded ? of_moves[number % (sizeof(of_moves) / sizeof(of_moves[0]))]
                   : of_switches[number % (sizeof(of_switches) / sizeof(of_switches[0]))];
}

struct strike_plan strike_plan_draw(bool sharded, uint64_t seed, uint32_t number)
{
    const struct moment moment = moment_of(sharded, number);
    struct strike_plan plan = {.step = moment.step, .side = moment.side};
    struct prng p;
    prng_seed(&p, seed);
    prng_seed(&p, prng_next(&p) + number);
    plan.point = fault_draw_point(&p);
    plan.delay_ms = (uint32_t)prng_below(&p, sharded ? MOVE_MS : SWITCH_MS);
    plan.cancels = sharded && (plan.step == SHARD_CANCEL || plan.step == SHARD_DROP);
    plan.late = (enum strike_side)prng_below(&p, STRIKE_SIDES);
    plan.actions[plan.late] = (enum strike_action)(1 + prng_below(&p, STRIKE_ACTIONS - 1));
    plan.actions[!plan.late] = (enum strike_action)prng_below(&p, STRIKE_ACTIONS);
    plan.outage_ms = prng_chance(&p, 1, OUTAGE_ONE_OF) ? OUTAGE_MS : 0;
    plan.linger_ms = (uint32_t)prng_below(&p, LINGER_MAX_MS);
    return plan;
}

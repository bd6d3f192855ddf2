/* Kills and pauses the leaders of a hand-over; see strike.h. */
#include "lib/check/run/strike.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>

#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/check/run/admin.h"
#include "lib/check/run/fault/fault.h"
#include "lib/kv/shard/shard.h"

enum {
    JSON_BYTES = 160,
    AGAIN_MS = 5,
    STEP_MS = 5000,     /* the time that the hand-over gets to reach the step */
    ELECTION_MS = 3000, /* a strike ends after this time even without a new leader */
    RECOVER_MS = 20000, /* the time that a node or a cluster gets when there is no fault */
    HOLD_SYNC_MS = 10,  /* keeps a leader at a step until the trigger's exit has been noticed */
    LATE_SYNC_MS = 50,
};
static_assert(2 * (HOLD_SYNC_MS + LATE_SYNC_MS) < STRIKE_ELECTION_TIMEOUT_MS,
              "a slow disk does not count as stalled");

/* ---- nodes ---- */

static uint32_t nodes_of(const struct strike *s, enum strike_side side)
{
    return fleet_site_members(s->fleet, s->sites[side]);
}

static uint32_t followers_of(const struct strike *s, enum strike_side side)
{
    return nodes_of(s, side) & ~(1U << s->leaders[side].place);
}

static struct fleet_member *first_of(const struct strike *s, uint32_t nodes)
{
    return &s->fleet->members[__builtin_ctz(nodes)];
}

static bool may_wait(struct strike *s, uint64_t since_us, uint32_t limit_ms)
{
    return clock_now_us() - since_us < (uint64_t)limit_ms * 1000 && fleet_wait(s->fleet, AGAIN_MS);
}

static void fail(struct strike *s, const struct fleet_member *m, const char *what)
{
    if (!s->fleet->interrupted)
        fleet_fail(s->fleet, "%s %s within %d s", m->name, what, RECOVER_MS / 1000);
}

static void restart(struct strike *s, uint32_t nodes)
{
    struct err err;
    for (; nodes; nodes &= nodes - 1) {
        struct fleet_member *m = first_of(s, nodes);
        if (m->state == MEMBER_DOWN && fleet_member_start(s->fleet, m, &err) != 0)
            fleet_fail(s->fleet, "%s cannot be restarted: %s", m->name, err.text);
    }
}

/* Gives a fault to those of the nodes that run, or clears their faults if `json` is NULL. The request is repeated,
 * because a node may still be starting. */
static void set_fault(struct strike *s, uint32_t nodes, const char *json)
{
    uint64_t since_us = clock_now_us();
    for (; nodes; nodes &= nodes - 1) {
        const struct fleet_member *m = first_of(s, nodes);
        while (fleet_member_answers(m) && admin_fault(m, json, nullptr) != 0)
            if (!may_wait(s, since_us, RECOVER_MS)) {
                fail(s, m, "did not accept a request to /faults");
                return;
            }
    }
}

static void slow_disks(struct strike *s, uint32_t nodes, int delay_ms)
{
    s->slowed |= nodes;
    set_fault(s, nodes,
              JSON_SHORT("kind", "fsync-delay", "file", "raft.db", "delay_ms", (int64_t)delay_ms));
}

/* ---- before the moment ---- */

static bool find_leader(struct strike *s, enum strike_side side)
{
    observer_view(s->observers[s->sites[side]], &s->leaders[side]);
    return s->leaders[side].leads;
}

static void arm_trigger(struct strike *s)
{
    const struct strike_plan *p = &s->plan;
    char json[JSON_BYTES];
    if (p->actions[p->side] == STRIKE_KILL || p->actions[p->side] == STRIKE_KILL_ALL) {
        s->trigger = &s->fleet->members[s->leaders[p->side].place];
    } else {
        s->trigger = first_of(s, followers_of(s, p->side));
        slow_disks(s, nodes_of(s, p->side) & ~(1U << s->trigger->place), HOLD_SYNC_MS);
    }
    fault_crash_at_step(s->fleet, p->point, p->step, json, sizeof(json));
    s->trigger->may_end = true;
    set_fault(s, 1U << s->trigger->place, json);
}

bool strike_arm(struct strike *s)
{
    uint64_t since_us = clock_now_us();
    for (enum strike_side side = 0; side < STRIKE_SIDES; side++)
        while (!find_leader(s, side))
            if (!may_wait(s, since_us, RECOVER_MS)) {
                fail(s, first_of(s, nodes_of(s, side)), "and its peers did not elect a leader");
                return false;
            }
    if (s->plan.step != 0)
        arm_trigger(s);
    return fleet_wait(s->fleet, 0);
}

bool strike_await(struct strike *s, const atomic_bool *ended)
{
    const struct fleet_member *m = s->trigger;
    char text[64];
    if (!m)
        return fleet_wait(s->fleet, s->plan.delay_ms) && !atomic_load(ended);
    for (int left_ms = STEP_MS; !m->crashed; left_ms -= AGAIN_MS)
        if (left_ms <= 0 || atomic_load(ended) || !fleet_await_exit(s->fleet, AGAIN_MS))
            return false;
    if (!WIFSIGNALED(m->status) || WTERMSIG(m->status) != SIGKILL) {
        describe_status(m->status, text, sizeof(text));
        fleet_fail(s->fleet, "%s exited unexpectedly with %s", m->name, text);
        return false;
    }
    s->fleet->crashed_steps |= 1U << s->plan.step;
    return !atomic_load(ended);
}

/* ---- the strike ---- */

static uint32_t victims_of(const struct strike *s, enum strike_side side)
{
    enum strike_action action = s->plan.actions[side];
    if (action == STRIKE_SPARE)
        return 0;
    return action == STRIKE_KILL_ALL ? nodes_of(s, side) : 1U << s->leaders[side].place;
}

/* Killing a node waits for its exit, so all victims are suspended first, which stops them at one moment. */
static void stop_victims(struct strike *s)
{
    uint32_t killed = 0;
    for (enum strike_side side = 0; side < STRIKE_SIDES; side++) {
        find_leader(s, side);
        for (uint32_t left = victims_of(s, side); left; left &= left - 1)
            fleet_member_stop(s->fleet, first_of(s, left));
        if (s->plan.actions[side] != STRIKE_PAUSE)
            killed |= victims_of(s, side);
    }
    for (; killed; killed &= killed - 1)
        fleet_member_end(s->fleet, first_of(s, killed), SIGKILL, 0);
}

/* Restarts the nodes that are to take part in the election, and returns those. */
static uint32_t restart_voters(struct strike *s, enum strike_side side)
{
    uint32_t voters =
        s->plan.actions[side] == STRIKE_KILL_ALL ? nodes_of(s, side) : followers_of(s, side);
    uint32_t down = 0;
    for (; voters; voters &= voters - 1)
        if (first_of(s, voters)->state == MEMBER_DOWN)
            down |= 1U << first_of(s, voters)->place;
    restart(s, down);
    return down;
}

static void await_successor(struct strike *s, enum strike_side side)
{
    uint64_t since_us = clock_now_us();
    while (s->plan.actions[side] != STRIKE_SPARE &&
           observer_leader_after(s->observers[s->sites[side]], s->leaders[side].term) == 0 &&
           may_wait(s, since_us, ELECTION_MS))
        continue;
}

void strike_execute(struct strike *s)
{
    const enum strike_side late = s->plan.late, early = !late;
    stop_victims(s);
    slow_disks(s, nodes_of(s, late), LATE_SYNC_MS);
    if (!fleet_wait(s->fleet, s->plan.outage_ms))
        return;
    restart_voters(s, early);
    await_successor(s, early);
    slow_disks(s, restart_voters(s, late), LATE_SYNC_MS);
    await_successor(s, late);
    fleet_wait(s->fleet, s->plan.linger_ms);
}

void strike_heal(struct strike *s)
{
    const uint32_t all = nodes_of(s, STRIKE_SOURCE) | nodes_of(s, STRIKE_TARGET);
    if (!fleet_wait(s->fleet, 0))
        return;
    /* A trigger that is still armed could crash even while its fault is being cleared. */
    if (s->trigger && s->trigger->may_end)
        fleet_member_end(s->fleet, s->trigger, SIGKILL, 0);
    for (uint32_t left = all; left; left &= left - 1)
        fleet_member_continue(s->fleet, first_of(s, left));
    set_fault(s, s->slowed, nullptr);
    restart(s, all);
    for (uint32_t left = all; left; left &= left - 1)
        if (!fleet_await_ready(s->fleet, first_of(s, left), RECOVER_MS))
            fail(s, first_of(s, left), "was free of faults, but did not become ready");
}

/* ---- for the report ---- */

const char *strike_moment_name(const struct strike *s)
{
    const char *const *names = s->fleet->sharded ? shard_step_names : mirror_step_names;
    return s->plan.step != 0 ? names[s->plan.step] : "random";
}

void strike_describe(const struct strike *s, char *out, size_t bytes)
{
    static const char *const verbs[STRIKE_ACTIONS] = {"spared", "killed", "paused",
                                                      "killed with its followers"};
    const struct strike_plan *p = &s->plan;
    char moment[LIMIT_NAME_BYTES + 32];
    if (s->trigger)
        snprintf(moment, sizeof(moment), "%s at %s", p->point, s->trigger->name);
    else
        snprintf(moment, sizeof(moment), "after %" PRIu32 " ms", p->delay_ms);
    snprintf(out, bytes, "%s: source %s %s, target %s %s, slow disks at the %s", moment,
             s->leaders[STRIKE_SOURCE].leader, verbs[p->actions[STRIKE_SOURCE]],
             s->leaders[STRIKE_TARGET].leader, verbs[p->actions[STRIKE_TARGET]],
             strike_side_names[p->late]);
}

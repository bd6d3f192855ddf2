/*
 * Faults that nodes with --enable-faults inject into themselves: disks, clocks, crashes and name
 * lookups; see fault.h.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/json_writer.h"
#include "lib/check/run/admin.h"
#include "lib/check/run/fault/fault.h"
#include "lib/kv/shard/shard.h"

enum {
    JSON_BYTES = 160,
    SYNC_DELAY_MAX_MS = 400,
    JUMP_MAX_MS = 3600000,
    DRIFT_MAX_PPM = 200000,
    CLEAR_MS = 3000,
    CLEAR_PAUSE_MS = 50,
    STEP_MS = 5000, /* how long a crash at a step waits for a leader, and for its step */
};

/* Sends the fault to all targets, skipping those that a concurrent fault has killed or
 * suspended. */
static void give(struct fault_run *f, const char *json, bool may_end)
{
    struct err err;
    fault_say_members(f, f->targets);
    fault_say(f, ": %s", json);
    for (unsigned i = 0; i < f->fleet->count; i++) {
        struct fleet_member *m = &f->fleet->members[i];
        if (!(f->targets >> i & 1) || !fleet_member_answers(m))
            continue;
        m->may_end = m->may_end || may_end;
        if (admin_fault(m, json, &err) != 0 && !may_end)
            fault_say(f, " (%s: %.60s)", m->name, err.text);
    }
}

/* Clears the targets' faults and restarts those that exited. The request is retried, because a
 * node with a stalled disk may not answer at once. */
static void take_back(struct fault_run *f)
{
    struct err err;
    for (unsigned i = 0; i < f->fleet->count; i++) {
        struct fleet_member *m = &f->fleet->members[i];
        for (int left = CLEAR_MS; f->targets >> i & 1 && fleet_member_answers(m) && left > 0;
             left -= CLEAR_PAUSE_MS)
            if (admin_fault(m, nullptr, &err) == 0 || !fleet_wait(f->fleet, CLEAR_PAUSE_MS))
                break;
    }
    if (f->fleet->program)
        fault_restart(f, f->targets);
    for (unsigned i = 0; i < f->fleet->count; i++)
        if (f->targets >> i & 1 && fleet_member_answers(&f->fleet->members[i]))
            f->fleet->members[i].may_end = false;
}

static void begin_disk_stall(struct fault_run *f)
{
    char json[JSON_BYTES] = "{\"kind\":\"disk-stall\"}";
    f->targets = fault_minority(f);
    if (prng_chance(&f->prng, 1, 2))
        json_into(json, sizeof(json), "kind", "fsync-delay", "delay_ms",
                  20 + prng_below(&f->prng, SYNC_DELAY_MAX_MS));
    give(f, json, false);
}

static void begin_disk_error(struct fault_run *f)
{
    f->targets = fault_minority(f);
    give(f, "{\"kind\":\"fsync-error\"}", true);
}

static void begin_disk_full(struct fault_run *f)
{
    f->targets = fault_minority(f);
    give(f, "{\"kind\":\"disk-full\"}", false);
}

static int64_t either_way(struct fault_run *f, uint64_t most)
{
    int64_t much = (int64_t)prng_below(&f->prng, most) + 1;
    return prng_chance(&f->prng, 1, 2) ? much : -much;
}

static void begin_clock_jump(struct fault_run *f)
{
    f->targets = fault_minority(f);
    give(f, JSON_SHORT("kind", "clock-offset", "offset_ms", either_way(f, JUMP_MAX_MS)), false);
}

static void begin_clock_drift(struct fault_run *f)
{
    f->targets = fault_minority(f);
    give(f, JSON_SHORT("kind", "clock-rate", "ppm", either_way(f, DRIFT_MAX_PPM)), false);
}

const char *fault_draw_point(struct prng *p)
{
    static const char *const points[] = {"before-persist", "after-persist", "before-apply",
                                         "after-apply"};
    return points[prng_below(p, sizeof(points) / sizeof(points[0]))];
}

static void begin_crash(struct fault_run *f)
{
    f->targets = fault_minority(f);
    give(f, JSON_SHORT("kind", "crash", "point", fault_draw_point(&f->prng)), true);
}

/* Chooses among the steps that recur during a run, and prefers those that have had no crash yet. */
static unsigned draw_step(struct fault_run *f)
{
    uint32_t all = 1U << MIRROR_IMPORT | 1U << MIRROR_SEAL | 1U << MIRROR_GIVE | 1U << MIRROR_OPEN;
    if (f->fleet->sharded)
        all = 1U << SHARD_OFFER | 1U << SHARD_EXPECT | 1U << SHARD_IMPORT | 1U << SHARD_SEAL |
              1U << SHARD_GIVE | 1U << SHARD_OPEN | 1U << SHARD_RELEASE | 1U << SHARD_PURGE |
              1U << SHARD_CANCEL | 1U << SHARD_DROP;
    uint32_t fresh = all & ~f->fleet->crashed_steps;
    return (unsigned)fault_pick(f, fresh ? fresh : all);
}

void fault_crash_at_step(const struct fleet *c, const char *point, unsigned step, char *json,
                         size_t bytes)
{
    json_into(json, bytes, "kind", "crash", "point", point, "step",
              JSON_FORMAT("%s%s", c->sharded ? "shard-" : "",
                          (c->sharded ? shard_step_names : mirror_step_names)[step]));
}

static void begin_crash_at_step(struct fault_run *f)
{
    char json[JSON_BYTES];
    struct observer_view view;
    observer_view(f->observer, &view);
    for (int left = STEP_MS; !view.leads && left > 0 && fleet_wait(f->fleet, CLEAR_PAUSE_MS);
         left -= CLEAR_PAUSE_MS)
        observer_view(f->observer, &view);
    if (!view.leads) {
        fault_say(f, "no leader");
        return;
    }
    if (f->step == 0)
        f->step = draw_step(f);
    f->targets = 1U << view.place;
    fault_crash_at_step(f->fleet, fault_draw_point(&f->prng), f->step, json, sizeof(json));
    give(f, json, true);
}

/* The site may take the step only after some more switches or moves, so this waits for the crash. */
static void end_crash_at_step(struct fault_run *f)
{
    if (f->targets == 0)
        return;
    const struct fleet_member *m = &f->fleet->members[__builtin_ctz(f->targets)];
    for (int left = STEP_MS; m->state == MEMBER_RUNS && left > 0; left -= CLEAR_PAUSE_MS)
        if (!fleet_wait(f->fleet, CLEAR_PAUSE_MS))
            break;
    if (m->crashed)
        f->fleet->crashed_steps |= 1U << f->step;
    else
        fault_say(f, " (not reached)");
    take_back(f);
}

/* Established connections need no name lookups, so this has an effect only together with other
 * faults. */
static void begin_names(struct fault_run *f)
{
    f->targets = fault_candidates(f);
    give(f, "{\"kind\":\"names\"}", false);
}

const struct fault fault_names = {
    "names",  "make host name lookups fail", FAULT_OF_NODE | FAULT_OF_NAMES, begin_names, nullptr,
    take_back};
const struct fault fault_disk_stall = {"disk-stall",  "delay or block the disk syncs of a minority",
                                       FAULT_OF_NODE, begin_disk_stall,
                                       nullptr,       take_back};
const struct fault fault_disk_error = {
    "disk-error",
    "fail the disk syncs of a minority, which makes those nodes exit",
    FAULT_OF_NODE | FAULT_OF_PROCESS,
    begin_disk_error,
    nullptr,
    take_back};
const struct fault fault_disk_full = {"disk-full",   "make the disks of a minority appear full",
                                      FAULT_OF_NODE, begin_disk_full,
                                      nullptr,       take_back};
const struct fault fault_clock_jump = {"clock-jump",  "shift the wall clocks of a minority",
                                       FAULT_OF_NODE, begin_clock_jump,
                                       nullptr,       take_back};
const struct fault fault_clock_drift = {
    "clock-drift", "speed up or slow down the clocks of a minority",
    FAULT_OF_NODE, begin_clock_drift,
    nullptr,       take_back};
const struct fault fault_crash = {"crash",
                                  "crash a minority before or after a persist or an apply",
                                  FAULT_OF_NODE | FAULT_OF_PROCESS,
                                  begin_crash,
                                  nullptr,
                                  take_back};
const struct fault fault_crash_mirror = {"crash-mirror",
                                         "crash a leader at a step of a mirror",
                                         FAULT_OF_NODE | FAULT_OF_PROCESS | FAULT_OF_MIRROR,
                                         begin_crash_at_step,
                                         nullptr,
                                         end_crash_at_step};
const struct fault fault_crash_shard = {"crash-shard",
                                        "crash a leader at a step of a move",
                                        FAULT_OF_NODE | FAULT_OF_PROCESS | FAULT_OF_SHARDS,
                                        begin_crash_at_step,
                                        nullptr,
                                        end_crash_at_step};

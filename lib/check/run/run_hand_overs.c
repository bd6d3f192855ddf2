/*
 * A run that ends after a number of hand-overs has rounds instead of a schedule of faults. In each round, a thread
 * drives one move or switch as an operator would, while the main thread strikes at it (strike.h) and then removes
 * all faults. The hand-over must end before the next round begins, so no later election can free one that is stuck.
 */
#include <inttypes.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/check/run/run_internal.h"
#include "lib/check/run/strike.h"

enum {
    AGAIN_MS = 20,
    LOOK_US = 5000,
    LOAD_ANSWERS = 30,
    LOAD_US = 1000000,
    LULL_EVERY = 40,
    FRUITLESS_MAX = 20, /* consecutive rounds that complete no hand-over */
};

struct driver {
    struct run *run;
    const struct run_hand_over *kind;
    pthread_t thread;
    atomic_bool stop, ended;
};

static void *drive(void *driver)
{
    struct driver *d = driver;
    while (!d->kind->advance(d->run)) {
        if (atomic_load(&d->stop))
            return nullptr;
        worker_rest(AGAIN_MS);
    }
    atomic_store(&d->ended, true);
    return nullptr;
}

/* Ends the thread. Returns whether the hand-over has ended in time. */
static bool await_end(struct driver *d)
{
    struct run *r = d->run;
    char goal[RUN_TEXT_BYTES];
    uint64_t until_us = clock_now_us() + (uint64_t)RUN_REACH_MS * 1000;
    bool goes_on;
    do
        goes_on = run_wait(r, clock_now_us() + LOOK_US, nullptr, 0);
    while (goes_on && !atomic_load(&d->ended) && clock_now_us() < until_us);
    atomic_store(&d->stop, true);
    pthread_join(d->thread, nullptr);
    if (!goes_on || atomic_load(&d->ended))
        return goes_on;
    snprintf(goal, sizeof(goal), "%s %" PRIu64 " is stuck: after all faults were removed, it",
             d->kind->name, r->report->hand_overs.done + 1);
    d->kind->give_up(r, goal);
    return false;
}

static void record(struct run *r, const struct strike *s, uint64_t from_us)
{
    struct run_report *report = r->report;
    report->events =
        mem_realloc(report->events, (report->event_count + 1) * sizeof(report->events[0]));
    struct run_event *e = &report->events[report->event_count++];
    *e = (struct run_event){.from_us = from_us,
                            .to_us = recorder_now_us(&r->recorder),
                            .site = s->sites[s->plan.late],
                            .term = s->leaders[s->plan.late].term,
                            .had_leader = true,
                            .hit_leader = true};
    snprintf(e->name, sizeof(e->name), "at-%s", strike_moment_name(s));
    strike_describe(s, e->text, sizeof(e->text));
    for (enum strike_side side = 0; side < STRIKE_SIDES; side++)
        if (s->plan.actions[side] == STRIKE_PAUSE)
            report->hand_overs.paused[side]++;
        else if (s->plan.actions[side] != STRIKE_SPARE)
            report->hand_overs.killed[side]++;
}

/* Clients pause after failures, so the next hand-over could otherwise meet no requests. */
static bool await_load(struct run *r)
{
    uint64_t unknown, wanted = run_answered(r, &unknown) + LOAD_ANSWERS;
    uint64_t until_us = clock_now_us() + LOAD_US;
    while (run_answered(r, &unknown) < wanted && clock_now_us() < until_us)
        if (!run_wait(r, clock_now_us() + LOOK_US, nullptr, 0))
            return false;
    return true;
}

/* Returns whether the run goes on. */
static bool run_round(struct run *r, const struct run_hand_over *kind, uint32_t number)
{
    struct driver d = {.run = r, .kind = kind};
    struct strike s = {.plan = strike_plan_draw(r->fleet.sharded, r->options->seed, number),
                       .fleet = &r->fleet,
                       .observers = r->observers};
    if (!kind->choose(r, &s.plan, s.sites) || !strike_arm(&s))
        return false;
    uint64_t before = kind->completed(r);
    r->site = s.sites[STRIKE_SOURCE];
    if (pthread_create(&d.thread, nullptr, drive, &d) != 0) {
        run_judge(r->report, RUN_INCONCLUSIVE, "cannot start the thread that drives a %s",
                  kind->name);
        return false;
    }
    bool strikes = strike_await(&s, &d.ended);
    uint64_t from_us = recorder_now_us(&r->recorder);
    if (strikes)
        strike_execute(&s);
    strike_heal(&s);
    if (strikes)
        record(r, &s, from_us);
    if (!await_end(&d))
        return false;
    r->report->hand_overs.done += strikes && kind->completed(r) > before;
    return true;
}

static bool run_rounds(struct run *r, const struct run_hand_over *kind)
{
    const struct run_hand_over_counts *counts = &r->report->hand_overs;
    bool has_leases = r->options->workload->watchers > 0;
    for (uint32_t number = 0, fruitless = 0; counts->done < r->options->hand_overs; number++) {
        uint64_t before = counts->done;
        bool lull = has_leases && (number + 1) % LULL_EVERY == 0;
        if (lull && !run_wait(r, clock_now_us() + (uint64_t)RUN_LULL_MS * 1000, nullptr, 0))
            return false;
        if (!await_load(r) || !run_round(r, kind, number))
            return false;
        fruitless = counts->done > before ? 0 : fruitless + 1;
        if (fruitless == FRUITLESS_MAX) {
            run_judge(r->report, RUN_INCONCLUSIVE,
                      "%d attempts in a row did not complete a %s under a fault", FRUITLESS_MAX,
                      kind->name);
            return false;
        }
    }
    return true;
}

bool run_hand_overs(struct run *r)
{
    r->began_us = clock_now_us();
    load_set_calm(&r->load, false);
    bool completed = run_rounds(r, r->fleet.sharded ? &run_shards_move : &run_mirror_switch);
    r->report->measured_us = recorder_now_us(&r->recorder);
    return completed;
}

/* Injects faults according to the schedule, and removes all of them at the end; see run.h. */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/check/run/admin.h"
#include "lib/check/run/run_internal.h"

enum {
    SHOW_EVERY_US = 200000,
    HEALED_MS = 20000,   /* time allowed for all nodes to become ready */
    PROGRESS_MS = 15000, /* time allowed until a client gets an answer */
    STEP_MS = 20,
};

/* ---- waiting and progress ---- */

uint64_t run_answered(struct run *r, uint64_t *unknown)
{
    pthread_mutex_lock(&r->recorder.lock);
    const uint64_t *totals = r->recorder.stats.totals;
    uint64_t count = totals[STATS_OK] + totals[STATS_UNMET];
    *unknown = totals[STATS_UNKNOWN];
    pthread_mutex_unlock(&r->recorder.lock);
    return count;
}

static void show(struct run *r)
{
    uint64_t now = clock_now_us(), unknown;
    if (!r->options->show || now < r->shown_us + SHOW_EVERY_US)
        return;
    struct observer_view view;
    observer_view(r->observers[r->site], &view);
    uint64_t count = run_answered(r, &unknown);
    struct run_progress p = {
        .elapsed_ms = (now - r->began_us) / 1000,
        .time_ms = r->options->time_ms,
        .hand_overs = r->report->hand_overs.done,
        .answered = count,
        .unknown = unknown,
        .answered_a_s =
            r->shown_us ? (count - r->shown_answered) * 1000000 / (now - r->shown_us) : 0,
        .fault = r->fault,
        .leader = view.leads ? view.leader : "",
        .term = view.term,
    };
    r->shown_us = now;
    r->shown_answered = count;
    r->options->show(r->options->argument, &p);
}

bool run_wait(struct run *r, uint64_t until_us, struct fault_run *faults, unsigned count)
{
    uint64_t tick_us = clock_now_us() + FAULT_TICK_MS * 1000;
    for (;;) {
        uint64_t now = clock_now_us();
        if (now >= until_us)
            return true;
        uint64_t next = until_us < tick_us ? until_us : tick_us;
        if (!fleet_wait(&r->fleet, next > now ? (uint32_t)((next - now) / 1000 + 1) : 0))
            return false;
        show(r);
        run_upgrade_poll(r);
        if (clock_now_us() < tick_us)
            continue;
        tick_us += FAULT_TICK_MS * 1000;
        for (unsigned i = 0; i < count; i++)
            fault_tick(&faults[i]);
    }
}

/* ---- one entry of the schedule ---- */

/* A fault that damages a member lasts until the cluster has healed, even beyond the end of the run's time. */
static bool await_healing(struct run *r, struct fault_run *f)
{
    while (f->heals) {
        if (!run_wait(r, clock_now_us() + FAULT_TICK_MS * 1000, nullptr, 0))
            return false;
        fault_tick(f);
    }
    return true;
}

static uint64_t sample_start_us(uint64_t end_us)
{
    const uint64_t length_us = RUN_SAMPLE_MS * UINT64_C(1000);
    return end_us > length_us ? end_us - length_us : 0;
}

static struct run_latency latency_of(const struct load_writes *w)
{
    return (struct run_latency){.answered = w->answered.count,
                                .unanswered = w->unanswered,
                                .median_us = hist_quantile(&w->answered, 0.5),
                                .p99_us = hist_quantile(&w->answered, 0.99)};
}

/* Returns the latency since the last call, and adds those writes to `sum`, which may be NULL. */
static struct run_latency take_latency(struct run *r, struct load_writes *sum)
{
    struct load_writes taken;
    load_take_writes(&r->load, &taken);
    if (sum) {
        hist_merge(&sum->answered, &taken.answered);
        sum->unanswered += taken.unanswered;
    }
    return latency_of(&taken);
}

/* Waits for the end of a gray fault, and meanwhile observes how the cluster reacts. */
static bool observe_gray(struct run *r, struct run_event *e, uint64_t until_us,
                         struct fault_run *faults, unsigned count)
{
    struct load_writes all = {};
    struct culprit_search *search = nullptr;
    for (unsigned i = 0; i < count && !search; i++)
        search = culprit_search_start(&faults[i].culprit, &r->fleet);
    e->has_culprit = search != nullptr;
    bool goes_on = run_wait(r, sample_start_us(until_us), faults, count);
    take_latency(r, &all);
    goes_on = goes_on && run_wait(r, until_us, faults, count);
    e->at_end = take_latency(r, &all);
    e->during = latency_of(&all);
    e->named = culprit_search_stop(search);
    return goes_on;
}

static bool run_entry(struct run *r, const struct schedule_entry *entry, uint64_t end_us)
{
    const struct fault_set *set = &r->options->sets[entry->set];
    struct fault_group group;
    struct fault_run *faults = group.parts;
    struct observer_view view;
    struct run_event *e = &r->report->events[r->report->event_count++];
    r->site = (unsigned)(entry->seed >> 1) % r->fleet.sites;
    observer_view(r->observers[r->site], &view);
    *e = (struct run_event){.from_us = recorder_now_us(&r->recorder),
                            .site = r->site,
                            .term = view.term,
                            .had_leader = view.leads};
    snprintf(e->name, sizeof(e->name), "%s", set->name);
    e->gray = fault_set_needs(set) & FAULT_OF_TIME;
    e->before = take_latency(r, nullptr);
    r->fault = set->name;
    load_set_calm(&r->load, false);
    const bool damages = fault_set_needs(set) & FAULT_OF_HEALING;
    r->fleet.damage_sequence += damages;
    uint64_t until = clock_now_us() + (uint64_t)entry->for_ms * 1000;
    until = until < end_us ? until : end_us;
    fault_group_begin(&group, set, &r->fleet, r->site, r->observers[r->site], entry->seed);
    for (unsigned i = 0; i < set->count; i++) {
        /* A fault without targets, such as slow or transfer, affects the whole cluster. */
        if (view.leads && (faults[i].targets == 0 || faults[i].targets >> view.place & 1))
            e->hit_leader = true;
    }
    bool goes_on = damages   ? await_healing(r, &faults[0])
                   : e->gray ? observe_gray(r, e, until, faults, set->count)
                             : run_wait(r, until, faults, set->count);
    if (!e->gray)
        e->during = take_latency(r, nullptr);
    r->fleet.damage_sequence += damages;
    fault_group_end(&group);
    fault_group_describe(&group, e->text, sizeof(e->text));
    e->to_us = recorder_now_us(&r->recorder);
    r->fault = "";
    return goes_on && !r->fleet.failed && !r->fleet.interrupted;
}

/* Waits for the start of a fault, and keeps only the latest writes for its `before`. */
static bool await_entry(struct run *r, uint64_t at_us)
{
    if (!run_wait(r, sample_start_us(at_us), nullptr, 0))
        return false;
    load_take_writes(&r->load, nullptr);
    return run_wait(r, at_us, nullptr, 0);
}

void run_drive(struct run *r)
{
    bool goes_on = true;
    r->report->events = mem_calloc(r->schedule.count + 1, sizeof(r->report->events[0]));
    r->began_us = clock_now_us();
    uint64_t end = r->began_us + (uint64_t)r->options->time_ms * 1000;
    r->upgrade_us = r->options->upgrade_format ? r->began_us + (end - r->began_us) / 3 : 0;
    for (uint32_t i = 0; goes_on && i < r->schedule.count; i++) {
        const struct schedule_entry *entry = &r->schedule.entries[i];
        uint64_t at = r->began_us + (uint64_t)entry->at_ms * 1000;
        /* If earlier faults took longer than planned, this one may be shortened or skipped. */
        if (clock_now_us() >= end)
            break;
        goes_on = await_entry(r, at) && run_entry(r, entry, end);
    }
    if (goes_on)
        run_wait(r, end, nullptr, 0);
    r->report->measured_us = recorder_now_us(&r->recorder);
}

/* ---- healing ---- */

static void end_all_faults(struct run *r)
{
    struct err err;
    struct fleet *c = &r->fleet;
    if (!c->program)
        return; /* on an external cluster, each fault has already been cleared */
    proxy_heal(c->proxy);
    for (unsigned i = 0; i < c->count; i++) {
        struct fleet_member *m = &c->members[i];
        fleet_member_continue(c, m);
        if (c->faults && fleet_member_answers(m))
            admin_fault(m, nullptr, &err);
        if (m->state == MEMBER_DOWN && fleet_member_start(c, m, &err) != 0)
            fleet_fail(c, "%s cannot be restarted: %s", m->name, err.text);
    }
}

/* Waits until all members are ready. A waiting node that was never added is not a member. */
static bool all_ready(struct run *r)
{
    uint64_t until = clock_now_us() + (uint64_t)HEALED_MS * 1000;
    for (unsigned i = 0; i < r->fleet.count; i++) {
        const struct fleet_member *m = &r->fleet.members[i];
        uint64_t now = clock_now_us();
        if (!m->votes || m->state == MEMBER_GONE)
            continue;
        if (!fleet_await_ready(&r->fleet, m, now < until ? (uint32_t)((until - now) / 1000) : 0)) {
            if (!r->fleet.interrupted && !r->fleet.failed)
                run_judge(r->report, RUN_VIOLATED,
                          "%s is not ready %d s after all faults were removed", m->name,
                          HEALED_MS / 1000);
            return false;
        }
    }
    return true;
}

/* Reads the final member list, because requested changes may or may not have taken effect. */
static void settle_members(struct run *r, unsigned site)
{
    struct api_status status;
    if (!r->fleet.program || r->fleet.runs_etcd ||
        admin_members(&r->fleet, site, &status, nullptr) != 0)
        return;
    for (unsigned i = 0; i < r->fleet.count; i++) {
        struct fleet_member *m = &r->fleet.members[i];
        if (m->site != site)
            continue;
        m->votes = false;
        for (uint32_t k = 0; k < status.member_count; k++)
            m->votes = m->votes || strcmp(status.members[k].name, m->name) == 0;
    }
}

bool run_heal(struct run *r)
{
    uint64_t unknown, from = clock_now_us(), before = run_answered(r, &unknown);
    r->fault = "healing";
    end_all_faults(r);
    for (;;) {
        uint64_t now = clock_now_us();
        if (run_answered(r, &unknown) > before) {
            r->report->recovery_us = now - from;
            break;
        }
        if (run_is_shut_out(r))
            return false;
        if (now > from + (uint64_t)PROGRESS_MS * 1000) {
            run_judge(r->report, RUN_VIOLATED,
                      "no client got an answer within %d s after all faults were removed",
                      PROGRESS_MS / 1000);
            return false;
        }
        if (!run_wait(r, now + STEP_MS * 1000, nullptr, 0))
            return false;
    }
    for (unsigned site = 0; site < r->fleet.sites; site++)
        settle_members(r, site);
    return all_ready(r) && run_upgrade_finish(r, HEALED_MS);
}

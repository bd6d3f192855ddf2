/*
 * Shrinks a failing run. It applies delta debugging (Zeller and Hildebrandt, 2002) to the
 * faults, and also reduces nodes, clients, requests and traits. Each part of the simulator has
 * its own random number generator, so most of a run stays the same when something is left out.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

struct search {
    struct sim_setup *best;
    struct sim_result *result;
    bool (*run)(void *, const struct sim_setup *, struct sim_result *);
    void *argument;
    uint32_t runs;
    bool over;
};

/* Whether two violation messages are equal apart from their numbers (times, nodes and indexes). */
static bool says_the_same(const char *a, const char *b)
{
    static const char numbers[] = " 0123456789";
    do {
        a += strspn(a, numbers);
        b += strspn(b, numbers);
        if (*a != *b++)
            return false;
    } while (*a++ != '\0');
    return true;
}

/* Tries a smaller run. If it fails in the same way, it becomes the best one so far. */
static bool try(struct search *f, const struct sim_setup *smaller)
{
    static struct sim_result result;
    if (f->over)
        return false;
    f->runs++;
    if (!f->run(f->argument, smaller, &result)) {
        f->over = true;
        return false;
    }
    if (!result.violated || !says_the_same(result.what, f->result->what))
        return false;
    *f->best = *smaller;
    *f->result = result;
    return true;
}

/* Ends the run shortly after the violation, since later events are irrelevant. This does not
 * work for liveness violations, which need the final phases. */
static bool cut_time(struct search *f, uint64_t spare_ms)
{
    struct sim_setup s = *f->best;
    uint64_t until_us = (f->result->virtual_us / 1000 + spare_ms) * 1000;
    if (s.until_us == until_us)
        return false;
    s.until_us = until_us;
    return try(f, &s);
}

static uint32_t kept(uint64_t faults, uint32_t *list)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < SIM_FAULTS_MAX; i++)
        if (faults >> i & 1)
            list[count++] = i;
    return count;
}

/* Tries the run without `chunk` of the remaining faults, starting at position `from`. */
static bool without_faults(struct search *f, uint32_t from, uint32_t chunk)
{
    uint32_t list[SIM_FAULTS_MAX], count = kept(f->best->faults_kept, list);
    struct sim_setup s = *f->best;
    for (uint32_t i = from; i < from + chunk && i < count; i++)
        s.faults_kept &= ~((uint64_t)1 << list[i]);
    return try(f, &s);
}

static void fewer_faults(struct search *f)
{
    uint32_t list[SIM_FAULTS_MAX], chunk = kept(f->best->faults_kept, list);
    while (chunk > 0) {
        uint32_t from = 0;
        while (from < kept(f->best->faults_kept, list))
            if (!without_faults(f, from, chunk))
                from += chunk;
        chunk = chunk > 1 ? (chunk + 1) / 2 : 0;
    }
}

static void fewer_traits(struct search *f)
{
    struct sim_plan p;
    sim_plan_make(&p, f->best);
    for (uint32_t i = 0; i < SIM_TRAITS; i++) {
        struct sim_setup s = *f->best;
        s.without |= (uint64_t)1 << i;
        if (p.traits >> i & 1)
            try(f, &s);
    }
}

static void fewer_clients(struct search *f)
{
    struct sim_plan p;
    sim_plan_make(&p, f->best);
    for (uint32_t clients = 1; clients < p.clients; clients *= 2) {
        struct sim_setup s = *f->best;
        s.clients = clients;
        if (try(f, &s))
            return;
    }
}

static void fewer_nodes(struct search *f)
{
    struct sim_plan p;
    struct sim_setup s = *f->best;
    sim_plan_make(&p, f->best);
    for (s.voters = 1; s.voters < p.voters && !try(f, &s);)
        s.voters++;
}

/* Starts the clients as late as possible, and then limits their number of requests. */
static void fewer_requests(struct search *f)
{
    struct sim_setup s = *f->best;
    uint64_t end_ms = f->result->virtual_us / 1000;
    for (uint64_t before_ms = 1; before_ms < end_ms; before_ms *= 4) {
        s.from_us = (end_ms - before_ms) * 1000;
        if (try(f, &s))
            break;
    }
    s = *f->best;
    for (s.requests = 1; s.requests < f->result->requests && !try(f, &s);)
        s.requests *= 2;
}

uint32_t sim_minimise(struct sim_setup *setup, struct sim_result *result,
                      bool (*run)(void *argument, const struct sim_setup *, struct sim_result *),
                      void *argument)
{
    struct search f = {.best = setup, .result = result, .run = run, .argument = argument};
    uint32_t count = sim_fault_count(setup);
    if (!setup->fewer_faults) {
        setup->fewer_faults = true;
        setup->faults_kept = count == SIM_FAULTS_MAX ? UINT64_MAX : ((uint64_t)1 << count) - 1;
    }
    ASSERT(result->violated);
    cut_time(&f, 2000); /* a smaller run may fail a little later */
    fewer_nodes(&f);
    fewer_clients(&f);
    fewer_faults(&f);
    fewer_requests(&f);
    fewer_traits(&f);
    fewer_nodes(&f);
    fewer_clients(&f);
    fewer_faults(&f);
    cut_time(&f, 1);
    return f.runs;
}

/*
 * Reduces a failing run by leaving out ever smaller groups of its items (Zeller and Hildebrandt, "Simplifying and
 * isolating failure-inducing input", 2002). An item's draws do not depend on the others, but its timing does, so the
 * result is small and not minimal.
 */
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/world_internal.h"

struct reduction {
    struct nodes_setup *setup, trial;
    struct nodes_result *result, outcome;
    uint64_t until_us;
    struct err *err;
};

static size_t used_among(const struct nodes_result *r, size_t first, size_t end, size_t *items)
{
    size_t count = 0;
    for (size_t i = first; i < end; i++)
        if (r->used[i])
            items[count++] = i;
    return count;
}

/* Items that the run has not reached are left out too, so that no later trial brings them in. */
static int try_without(struct reduction *r, const size_t *items, size_t count, bool *fails)
{
    r->trial = *r->setup;
    for (size_t i = 0; i < NODES_ITEMS; i++)
        r->trial.skipped[i] = !r->result->used[i];
    for (size_t i = 0; i < count; i++)
        r->trial.skipped[items[i]] = true;
    int code = nodes_run(&r->trial, &r->outcome, r->err);
    *fails = code == 0 && r->outcome.broken == r->result->broken;
    if (*fails) {
        *r->setup = r->trial;
        *r->result = r->outcome;
    }
    return code;
}

/* Tries each of about `parts` groups of one class of items, the latest first. */
static int try_groups(struct reduction *r, size_t first, size_t end, size_t parts, bool *more)
{
    size_t items[NODES_ITEMS], count = used_among(r->result, first, end, items);
    size_t size = (count + parts - 1) / parts;
    int code = 0;
    *more |= size > 1;
    while (count > 0 && code == 0 && clock_now_us() < r->until_us) {
        size_t group = size < count ? size : count;
        bool fails;
        count -= group;
        code = try_without(r, items + count, group, &fails);
    }
    return code;
}

int nodes_reduce(struct nodes_setup *setup, struct nodes_result *result, uint64_t time_ms,
                 struct err *err)
{
    static const size_t classes[] = {ITEM_FAULTS, ITEM_ACTS, ITEM_WATCHERS, ITEM_REQUESTS,
                                     NODES_ITEMS};
    struct reduction *r = mem_alloc(sizeof(*r));
    int code = 0;
    bool more = true;
    *r = (struct reduction){
        .setup = setup, .result = result, .until_us = clock_now_us() + time_ms * 1000, .err = err};
    for (size_t parts = 1; more && code == 0 && clock_now_us() < r->until_us; parts *= 2) {
        more = false;
        for (size_t i = 0; i + 1 < COUNT(classes) && code == 0; i++)
            code = try_groups(r, classes[i], classes[i + 1], parts, &more);
    }
    mem_free(r);
    return code;
}

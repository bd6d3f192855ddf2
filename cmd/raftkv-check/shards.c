/* raftkv-check shards: simulates or searches the moves of ranges between three clusters (see lib/check/trio/trio.h). */
#include "cmd/raftkv-check/clusters.h"
#include "lib/check/trio/trio.h"

static struct clusters_options chosen;
static struct trio_bounds bounds = {
    .budgets = {[TRIO_WRITES] = 1,
                [TRIO_OFFERS] = 1,
                [TRIO_TIMEOUTS] = 1,
                [TRIO_CANCELS] = 1,
                [TRIO_DELAYS] = 1},
    .states_max = CLUSTERS_STATES_MAX,
};

static const struct opt options[] = {
    CLUSTERS_OPTIONS(chosen, bounds.states_max),
    CLUSTERS_BUDGET("writes", bounds.budgets[TRIO_WRITES], "maximum writes in the search", "1"),
    CLUSTERS_BUDGET("moves", bounds.budgets[TRIO_OFFERS], "maximum moves that begin in the search",
                    "1"),
    CLUSTERS_BUDGET("thaws", bounds.budgets[TRIO_TIMEOUTS],
                    "maximum seals that are given up in the search", "1"),
    CLUSTERS_BUDGET("cancels", bounds.budgets[TRIO_CANCELS], "maximum cancels in the search", "1"),
    CLUSTERS_BUDGET("delays", bounds.budgets[TRIO_DELAYS],
                    "maximum messages and steps that are kept for later in the search", "1"),
};

static void search(pair_tracer *trace, struct pair_report *report)
{
    trio_search(&bounds, trace, report);
}

static int run(int operand_count, const char *const *operands)
{
    (void)operand_count;
    (void)operands;
    return clusters_run(&shards_command, search, &chosen);
}

const struct program_command shards_command = {
    .name = "shards",
    .usage = "[options]",
    .summary = "simulate or search the moves of ranges between three clusters",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer = CLUSTERS_FOOTER,
    .run = run,
};

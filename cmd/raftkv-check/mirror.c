/* raftkv-check mirror: simulates or searches the two clusters of a mirror (see lib/check/pair/pair.h). */
#include "cmd/raftkv-check/clusters.h"
#include "lib/check/pair/pair.h"

static struct clusters_options chosen;
static struct pair_bounds bounds = {
    .budgets = {[PAIR_WRITES] = 1, [PAIR_SEALS] = 2, [PAIR_STOPS] = 1, [PAIR_PROMOTES] = 2},
    .states_max = CLUSTERS_STATES_MAX,
};

static const struct opt options[] = {
    CLUSTERS_OPTIONS(chosen, bounds.states_max),
    CLUSTERS_BUDGET("writes", bounds.budgets[PAIR_WRITES], "maximum writes in the search", "1"),
    CLUSTERS_BUDGET("switches", bounds.budgets[PAIR_SEALS],
                    "maximum switches that begin in the search", "2"),
    CLUSTERS_BUDGET("stops", bounds.budgets[PAIR_STOPS], "maximum stops in the search", "1"),
    CLUSTERS_BUDGET("promotions", bounds.budgets[PAIR_PROMOTES], "maximum promotions in the search",
                    "2"),
};

static void search(pair_tracer *trace, struct pair_report *report)
{
    pair_search(&bounds, trace, report);
}

static int run(int operand_count, const char *const *operands)
{
    (void)operand_count;
    (void)operands;
    return clusters_run(&mirror_command, search, &chosen);
}

const struct program_command mirror_command = {
    .name = "mirror",
    .usage = "[options]",
    .summary = "simulate or search the two clusters of a mirror",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer = CLUSTERS_FOOTER,
    .run = run,
};

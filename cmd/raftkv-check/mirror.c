/* raftkv-check mirror: simulates or searches the two clusters of a mirror (see lib/check/mirror_search/mirror_search.h). */
#include "cmd/raftkv-check/clusters.h"
#include "lib/check/mirror_search/mirror_search.h"

static struct clusters_options chosen;
static struct mirror_search_bounds bounds = {
    .budgets = {[MIRROR_SEARCH_WRITES] = 1,
                [MIRROR_SEARCH_SEALS] = 2,
                [MIRROR_SEARCH_STOPS] = 1,
                [MIRROR_SEARCH_PROMOTES] = 2},
    .states_max = CLUSTERS_STATES_MAX,
};

static const struct opt options[] = {
    CLUSTERS_OPTIONS(chosen, bounds.states_max),
    CLUSTERS_BUDGET("writes", bounds.budgets[MIRROR_SEARCH_WRITES], "maximum writes in the search",
                    "1"),
    CLUSTERS_BUDGET("switches", bounds.budgets[MIRROR_SEARCH_SEALS],
                    "maximum switches that begin in the search", "2"),
    CLUSTERS_BUDGET("stops", bounds.budgets[MIRROR_SEARCH_STOPS], "maximum stops in the search",
                    "1"),
    CLUSTERS_BUDGET("promotions", bounds.budgets[MIRROR_SEARCH_PROMOTES],
                    "maximum promotions in the search", "2"),
};

static void search(mirror_search_tracer *trace, struct mirror_search_report *report)
{
    mirror_search(&bounds, trace, report);
}

static int run(int, const char *const *)
{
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

/* raftkv-check shards: simulates or searches the moves of ranges between three clusters (see lib/check/shard_search/shard_search.h). */
#include "cmd/raftkv-check/clusters.h"
#include "lib/check/shard_search/shard_search.h"

static struct clusters_options chosen;
static struct shard_search_bounds bounds = {
    .budgets = {[SHARD_SEARCH_WRITES] = 1,
                [SHARD_SEARCH_OFFERS] = 1,
                [SHARD_SEARCH_TIMEOUTS] = 1,
                [SHARD_SEARCH_CANCELS] = 1,
                [SHARD_SEARCH_DELAYS] = 1},
    .states_max = CLUSTERS_STATES_MAX,
};

static const struct opt options[] = {
    CLUSTERS_OPTIONS(chosen, bounds.states_max),
    CLUSTERS_BUDGET("writes", bounds.budgets[SHARD_SEARCH_WRITES], "maximum writes in the search",
                    "1"),
    CLUSTERS_BUDGET("moves", bounds.budgets[SHARD_SEARCH_OFFERS],
                    "maximum moves that begin in the search", "1"),
    CLUSTERS_BUDGET("thaws", bounds.budgets[SHARD_SEARCH_TIMEOUTS],
                    "maximum seals that are given up in the search", "1"),
    CLUSTERS_BUDGET("cancels", bounds.budgets[SHARD_SEARCH_CANCELS],
                    "maximum cancels in the search", "1"),
    CLUSTERS_BUDGET("delays", bounds.budgets[SHARD_SEARCH_DELAYS],
                    "maximum messages and steps that are kept for later in the search", "1"),
};

static void search(mirror_search_tracer *trace, struct mirror_search_report *report)
{
    shard_search(&bounds, trace, report);
}

static int run(int, const char *const *)
{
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

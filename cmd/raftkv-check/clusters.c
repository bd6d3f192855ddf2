/* Runs the search of a check of several clusters and prints the result, or leaves its seeds to raftkv-sim. */
#include "cmd/raftkv-check/clusters.h"

#include <inttypes.h>
#include <stdio.h>

enum { OPTION_BYTES = 64 };

static void print_line(const char *line)
{
    puts(line);
}

static int run_search(clusters_search *search)
{
    struct mirror_search_report report;
    search(print_line, &report);
    if (report.violation[0])
        printf("VIOLATED: %s\n", report.violation);
    printf("states        %" PRIu64 " distinct, depth %" PRIu32 ", %" PRIu64 " transitions\n",
           report.states, report.depth, report.transitions);
    if (report.violation[0])
        return EXIT_VIOLATED;
    printf(
        "result        %s\n",
        report.complete
            ? "no violation in any state within the bounds"
            : "inconclusive: the --states limit was reached; no violation was found before that");
    return report.complete ? EXIT_DONE : EXIT_INCONCLUSIVE;
}

/* Runs raftkv-sim with the seeds from `first` to `last`. That program reports the coverage only of
 * a range, and traces only a single seed. */
static int run_seeds(const struct program_command *command, const struct clusters_options *o,
                     uint64_t first, uint64_t last)
{
    char layout[OPTION_BYTES], seeds[OPTION_BYTES], trace[] = "--trace", coverage[] = "--coverage";
    bool traces = o->seed > 0 && !o->coverage;
    snprintf(layout, sizeof(layout), "--layout=%s", command->name);
    if (traces)
        snprintf(seeds, sizeof(seeds), "--seed=%" PRIu64, first);
    else
        snprintf(seeds, sizeof(seeds), "--seeds=%" PRIu64 "..%" PRIu64, first, last);
    char *const options[] = {layout, seeds,
                             traces        ? trace
                             : o->coverage ? coverage
                                           : nullptr,
                             nullptr};
    return nodes_execute(command, options);
}

int clusters_run(const struct program_command *command, clusters_search *search,
                 const struct clusters_options *o)
{
    uint64_t first = o->seed > 0 ? o->seed : 1, last = o->seed > 0 ? o->seed : 100;
    if ((o->seed > 0) + (o->seeds != nullptr) + o->search > 1)
        return command_usage(command, "use only one of --seed, --seeds and --search");
    if (o->seeds && !seeds_parse(o->seeds, &first, &last))
        return command_usage(command, "--seeds: '%s' is not a range like 1..100", o->seeds);
    return o->search ? run_search(search) : run_seeds(command, o, first, last);
}

/* Runs the seeds or the search of a check of several clusters, and prints the result. */
#include "cmd/raftkv-check/clusters.h"

#include <inttypes.h>
#include <stdio.h>

#include "lib/base/mem.h"

static void print_line(const char *line)
{
    puts(line);
}

static int run_search(const struct clusters_check *check)
{
    struct pair_report report;
    check->search(print_line, &report);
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

static int run_seeds(const struct clusters_check *check, const struct clusters_options *o,
                     uint64_t *counts, uint64_t first, uint64_t last)
{
    char violation[PAIR_VIOLATION_BYTES];
    bool reached_all = true;
    for (uint64_t seed = first; seed <= last; seed++) {
        if (check->simulate(seed, o->seed > 0 ? print_line : NULL, counts, violation))
            continue;
        printf("VIOLATED with seed %" PRIu64 ": %s\n", seed, violation);
        if (o->seed == 0)
            printf("To see its log entries: raftkv-check %s --seed %" PRIu64 "\n",
                   check->command->name, seed);
        return EXIT_VIOLATED;
    }
    for (size_t i = 0; i < check->count; i++) {
        printf("%10" PRIu64 " %s\n", counts[i], check->count_texts[i]);
        reached_all &= counts[i] > 0;
    }
    printf("no violation with the seeds %" PRIu64 " to %" PRIu64 "\n", first, last);
    if (reached_all || !o->coverage)
        return EXIT_DONE;
    printf("inconclusive: no seed reached the situations that are counted as 0\n");
    return EXIT_INCONCLUSIVE;
}

int clusters_run(const struct clusters_check *check, const struct clusters_options *o)
{
    uint64_t first = o->seed > 0 ? o->seed : 1, last = o->seed > 0 ? o->seed : 100;
    if ((o->seed > 0) + (o->seeds != NULL) + o->search > 1)
        return command_usage(check->command, "use only one of --seed, --seeds and --search");
    if (o->seeds && !seeds_parse(o->seeds, &first, &last))
        return command_usage(check->command, "--seeds: '%s' is not a range like 1..100", o->seeds);
    uint64_t *counts = mem_calloc(check->count, sizeof(*counts));
    int code = o->search ? run_search(check) : run_seeds(check, o, counts, first, last);
    mem_free(counts);
    return code;
}

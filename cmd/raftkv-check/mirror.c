/* raftkv-check mirror: simulates or searches the two clusters of a mirror (see lib/pair/pair.h). */
#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-check/check.h"
#include "lib/pair/pair.h"

static const char *seeds_text;
static uint64_t one_seed;
static bool coverage, search;
static struct pair_bounds bounds = {
    .budgets = {[PAIR_WRITES] = 1, [PAIR_SEALS] = 2, [PAIR_STOPS] = 1, [PAIR_PROMOTES] = 2},
    .states_max = 20000000,
};

#define BUDGET(name, which, text, shown)                                                           \
    {                                                                                              \
        name, 0, OPT_UINT, &bounds.budgets[which], "N", text, 0, PAIR_BUDGET_MAX, NULL, shown      \
    }

static const struct opt options[] = {
    {"seeds", 0, OPT_STRING, &seeds_text, "A..B", "simulate the seeds from A to B", 0, 0, NULL,
     "1..100"},
    {"seed", 0, OPT_UINT, &one_seed, "N", "simulate this seed, and print each log entry", 1,
     UINT64_MAX - 1, NULL, NULL},
    {"coverage", 0, OPT_FLAG, &coverage, NULL,
     "be inconclusive unless every counted situation was reached", 0, 0, NULL, NULL},
    {"search", 0, OPT_FLAG, &search, NULL, "search all states of the protocol instead", 0, 0, NULL,
     NULL},
    BUDGET("writes", PAIR_WRITES, "maximum writes in the search", "1"),
    BUDGET("switches", PAIR_SEALS, "maximum switches that begin in the search", "2"),
    BUDGET("stops", PAIR_STOPS, "maximum stops in the search", "1"),
    BUDGET("promotions", PAIR_PROMOTES, "maximum promotions in the search", "2"),
    {"states", 0, OPT_UINT, &bounds.states_max, "N", "maximum distinct states of the search", 1,
     UINT32_MAX / 4, NULL, "20000000"},
};

static void print_line(const char *line)
{
    puts(line);
}

static int run_search(void)
{
    struct pair_report report;
    pair_search(&bounds, print_line, &report);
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

static int run_seeds(uint64_t first, uint64_t last)
{
#define PAIR_COUNT_TEXT_(id, text) text,
    static const char *const texts[PAIR_COUNTS] = {PAIR_COUNT_TABLE(PAIR_COUNT_TEXT_)};
    uint64_t counts[PAIR_COUNTS] = {0};
    char violation[PAIR_VIOLATION_BYTES];
    bool reached_all = true;
    for (uint64_t seed = first; seed <= last; seed++) {
        if (pair_simulate(seed, one_seed > 0 ? print_line : NULL, counts, violation))
            continue;
        printf("VIOLATED with seed %" PRIu64 ": %s\n", seed, violation);
        if (one_seed == 0)
            printf("To see its log entries: raftkv-check mirror --seed %" PRIu64 "\n", seed);
        return EXIT_VIOLATED;
    }
    for (size_t i = 0; i < PAIR_COUNTS; i++) {
        printf("%10" PRIu64 " %s\n", counts[i], texts[i]);
        reached_all &= counts[i] > 0;
    }
    printf("no violation with the seeds %" PRIu64 " to %" PRIu64 "\n", first, last);
    if (reached_all || !coverage)
        return EXIT_DONE;
    printf("inconclusive: no seed reached the situations that are counted as 0\n");
    return EXIT_INCONCLUSIVE;
}

static int run(int operand_count, const char *const *operands)
{
    uint64_t first = one_seed > 0 ? one_seed : 1, last = one_seed > 0 ? one_seed : 100;
    (void)operand_count;
    (void)operands;
    if ((one_seed > 0) + (seeds_text != NULL) + search > 1)
        return command_usage(&mirror_command, "use only one of --seed, --seeds and --search");
    if (seeds_text && !seeds_parse(seeds_text, &first, &last))
        return command_usage(&mirror_command, "--seeds: '%s' is not a range like 1..100",
                             seeds_text);
    return search ? run_search() : run_seeds(first, last);
}

const struct program_command mirror_command = {
    .name = "mirror",
    .usage = "[options]",
    .summary = "simulate or search the two clusters of a mirror",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer =
        "Exit codes: 0 no violation, 9 a violation was found, 10 the search reached --states, or\n"
        "--coverage found a situation that was not reached.\n",
    .run = run,
};

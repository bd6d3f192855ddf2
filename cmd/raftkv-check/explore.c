/*
 * raftkv-check explore: a bounded exhaustive search of the Raft core's states (see
 * lib/check/explore/explore.h).
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-check/check.h"
#include "lib/check/explore/explore.h"

static struct explore_options settings = {
    .nodes = 3,
    .budgets = {[EXPLORE_TIMEOUTS] = 3, [EXPLORE_PROPOSALS] = 1},
    .messages = 3,
    .batch = 1,
    .symmetry = true,
    .memory_bytes = UINT64_C(2) << 30,
};

static const char *const disk_words[] = {"quick", "slow", nullptr};
static const char *const followers_words[] = {"eager", "lazy", nullptr};
static const char *const switch_words[] = {"on", "off", nullptr};
static int disk_word, symmetry_word, followers_word, progress_word = 1;

#define BUDGET(name, which, text, shown)                                                           \
    {name, 0, OPT_UINT, &settings.budgets[which], "N", text, 0, EXPLORE_BUDGET_MAX, nullptr, shown}

static const struct opt options[] = {
    {"nodes", 0, OPT_UINT, &settings.nodes, "N", "number of initial voters", 1, EXPLORE_NODES_MAX,
     nullptr, "3"},
    {"spares", 0, OPT_UINT, &settings.spares, "N", "number of waiting nodes that can be added", 0,
     EXPLORE_NODES_MAX - 1, nullptr, "0"},
    BUDGET("timeouts", EXPLORE_TIMEOUTS,
           "maximum election timeouts, including leaders losing their quorum", "3"),
    BUDGET("heartbeats", EXPLORE_HEARTBEATS, "maximum heartbeat rounds", "0"),
    BUDGET("crashes", EXPLORE_CRASHES, "maximum crashes, each followed by a restart", "0"),
    {"messages", 0, OPT_UINT, &settings.messages, "N",
     "maximum messages in flight; any excess is lost", 1, EXPLORE_IN_FLIGHT_MAX, nullptr, "3"},
    {"batch", 0, OPT_UINT, &settings.batch, "N", "maximum entries in one append message", 1,
     EXPLORE_LOG_MAX, nullptr, "1"},
    BUDGET("losses", EXPLORE_LOSSES, "maximum additional lost messages", "0"),
    BUDGET("duplicates", EXPLORE_DUPLICATES, "maximum duplicated messages", "0"),
    BUDGET("proposals", EXPLORE_PROPOSALS, "maximum proposed entries", "1"),
    BUDGET("changes", EXPLORE_CHANGES, "maximum membership changes", "0"),
    BUDGET("transfers", EXPLORE_TRANSFERS, "maximum leadership transfers", "0"),
    BUDGET("compactions", EXPLORE_COMPACTIONS, "maximum log compactions", "0"),
    BUDGET("reads", EXPLORE_READS, "maximum read requests", "0"),
    BUDGET("relays", EXPLORE_RELAYS, "maximum relays that begin without a failed election", "0"),
    {"progress", 0, OPT_WORD, &progress_word, "on|off",
     "check that every majority with a hub can elect a leader", 0, 0, switch_words, "off"},
    {"disk", 0, OPT_WORD, &disk_word, "quick|slow",
     "quick: writes are durable at once; slow: a crash can lose them", 0, 0, disk_words, "quick"},
    {"followers", 0, OPT_WORD, &followers_word, "eager|lazy",
     "lazy: a follower that a commit did not need gets its entries later", 0, 0, followers_words,
     "eager"},
    {"symmetry", 0, OPT_WORD, &symmetry_word, "on|off",
     "merge states that differ only in node names", 0, 0, switch_words, "on"},
    {"depth", 0, OPT_UINT, &settings.depth, "N",
     "maximum steps from the initial state; 0 means no limit", 0, UINT32_MAX, nullptr, "0"},
    {"states", 0, OPT_UINT, &settings.states, "N", "maximum distinct states; 0 means no limit", 0,
     UINT32_MAX / 2, nullptr, "0"},
    {"memory", 0, OPT_BYTES, &settings.memory_bytes, "SIZE", "memory limit", UINT64_C(16) << 20,
     UINT64_C(1) << 40, nullptr, "2GiB"},
    {"time", 0, OPT_DURATION, &settings.time_ms, "DUR", "time limit; 0 means no limit", 0,
     UINT64_MAX / 2, nullptr, "0"},
    {"jobs", 0, OPT_UINT, &settings.jobs, "N", "number of threads; 0 means one per processor", 0,
     EXPLORE_JOBS_MAX, nullptr, "0"},
};

/* ---- progress ---- */

static uint64_t shown_ms;

static void show_progress(const struct explore_progress *p)
{
    if (p->elapsed_ms < shown_ms + 200)
        return;
    shown_ms = p->elapsed_ms;
    fprintf(stderr,
            "\r%" PRIu64 " states, depth %" PRIu32 ", %" PRIu64 " left at this depth, %" PRIu64
            " states/s, %" PRIu64 " MiB\x1b[K",
            p->states, p->depth, p->queued, p->states * 1000 / (p->elapsed_ms + 1),
            p->memory_bytes >> 20);
    fflush(stderr);
}

/* ---- the report ---- */

/* Prints each line of `text`, preceded by `indent`. */
static void print_lines(const char *text, const char *indent)
{
    while (*text) {
        size_t len = strcspn(text, "\n");
        printf("%s%.*s\n", indent, (int)len, text);
        text += len + (text[len] == '\n');
    }
}

static void print_counterexample(const struct explore_report *r)
{
    printf("VIOLATED: %s\n", r->violation);
    for (size_t i = 0; i < r->step_count; i++) {
        printf("%3zu. %s\n", i + 1, r->steps[i].text);
        print_lines(r->steps[i].trace, "       ");
    }
    printf("The same options reproduce this violation, with any value of --jobs.\n\n");
}

static void print_bounds(void)
{
    printf("bounds        %" PRIu64 " nodes", settings.nodes);
    if (settings.spares > 0)
        printf(" and %" PRIu64 " waiting nodes", settings.spares);
    printf(", %" PRIu64 " messages in flight, disk %s", settings.messages, disk_words[disk_word]);
    for (uint32_t b = 0; b < EXPLORE_BUDGETS; b++)
        if (settings.budgets[b] > 0)
            printf(", %" PRIu64 " %s", settings.budgets[b], explore_budget_name(b));
    printf("\n");
}

static void print_counts(const struct explore_report *r)
{
    printf("transitions  ");
    for (uint32_t k = 0; k < EXPLORE_KINDS; k++)
        if (r->per_kind[k] > 0)
            printf(" %" PRIu64 " %s,", r->per_kind[k], explore_kind_name(k));
    printf(" %" PRIu64 " in total\n", r->transitions);
    printf("per depth    ");
    for (uint32_t d = 0; d <= r->depth && d < EXPLORE_DEPTHS; d++)
        printf(" %" PRIu64, r->per_depth[d]);
    printf("\n");
}

static const char *end_text(enum explore_end end)
{
    switch (end) {
    case EXPLORE_WHOLE: return "no violation in any state within the bounds";
    case EXPLORE_VIOLATED: return "violated";
    case EXPLORE_DEPTH:
        return "inconclusive: the --depth limit was reached; no violation was found before that";
    case EXPLORE_STATES:
        return "inconclusive: the --states limit was reached; no violation was found before that";
    case EXPLORE_MEMORY:
        return "inconclusive: the --memory limit was reached; no violation was found before that";
    case EXPLORE_TIME:
        return "inconclusive: the --time limit was reached; no violation was found before that";
    case EXPLORE_CUT:
        return "inconclusive: steps were left out (see the line \"cut\"); no violation was found "
               "in the rest";
    }
    return "";
}

static void print_report(const struct explore_report *r)
{
    print_bounds();
    printf("states        %" PRIu64 " distinct (%" PRIu32
           " permutations of node names count as one state), "
           "depth %" PRIu32 "\n",
           r->states, r->permutations, r->depth);
    print_counts(r);
    printf("cores         %" PRIu64 " node states, %" PRIu64 " messages, %" PRIu64
           " distinct steps of the Raft core\n",
           r->node_states, r->message_kinds, r->core_steps);
    if (r->cut > 0)
        printf("cut           %" PRIu64 " steps were skipped because they need more pending writes "
               "or log entries than a state can hold\n",
               r->cut);
    printf("speed         %.2f s, %.0f states/s, %.0f transitions/s\n", r->seconds,
           (double)r->states / r->seconds, (double)r->transitions / r->seconds);
    printf("memory        %" PRIu64 " MiB of at most %" PRIu64 " MiB\n", r->memory_bytes >> 20,
           settings.memory_bytes >> 20);
    printf("collisions    probability that two different states had the same hash: %.1e\n",
           r->collision_odds);
    printf("result        %s\n", end_text(r->end));
}

static int run(int, const char *const *)
{
    struct explore_report report;
    struct err err;
    settings.slow_disk = disk_word == 1;
    settings.lazy = followers_word == 1;
    settings.hubs = progress_word == 0;
    settings.symmetry = symmetry_word == 0;
    if (settings.jobs == 0) {
        long processors = sysconf(_SC_NPROCESSORS_ONLN);
        settings.jobs = processors < 1 ? 1 : (uint64_t)processors;
        if (settings.jobs > EXPLORE_JOBS_MAX)
            settings.jobs = EXPLORE_JOBS_MAX;
    }
    if (isatty(STDERR_FILENO))
        settings.progress = show_progress;
    if (explore_run(&settings, &report, &err) != 0)
        return command_usage(&explore_command, "%s", err.text);
    if (settings.progress)
        fprintf(stderr, "\r\x1b[K");
    if (report.end == EXPLORE_VIOLATED)
        print_counterexample(&report);
    print_report(&report);
    enum explore_end end = report.end;
    explore_report_release(&report);
    if (end == EXPLORE_WHOLE)
        return EXIT_DONE;
    return end == EXPLORE_VIOLATED ? EXIT_VIOLATED : EXIT_INCONCLUSIVE;
}

const struct program_command explore_command = {
    .name = "explore",
    .usage = "[options]",
    .summary = "search every state that a small cluster can reach",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer =
        "Exit codes: 0 no violation in any state, 9 a violation was found, 10 the search is\n"
        "incomplete (it reached --depth, --states, --memory or --time, or steps were left out).\n",
    .run = run,
};

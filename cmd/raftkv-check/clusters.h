/* What the commands mirror and shards share. Each simulates seeds or searches a protocol. */
#ifndef RAFTKV_CHECK_CLUSTERS_H
#define RAFTKV_CHECK_CLUSTERS_H

#include "cmd/raftkv-check/check.h"
#include "lib/check/pair/pair.h"

struct clusters_options {
    const char *seeds;
    uint64_t seed;
    bool coverage, search;
};

#define CLUSTERS_OPTIONS(o, states_max)                                                            \
    {"seeds", 0, OPT_STRING, &(o).seeds, "A..B", "simulate the seeds from A to B",                 \
     0,       0, NULL,       "1..100"},                                                            \
        {"seed",   0,                                                                              \
         OPT_UINT, &(o).seed,                                                                      \
         "N",      "simulate this seed, and print each log entry",                                 \
         1,        UINT64_MAX - 1,                                                                 \
         NULL,     NULL},                                                                          \
        {"coverage", 0,                                                                            \
         OPT_FLAG,   &(o).coverage,                                                                \
         NULL,       "be inconclusive unless every counted situation was reached",                 \
         0,          0,                                                                            \
         NULL,       NULL},                                                                        \
        {"search", 0, OPT_FLAG, &(o).search, NULL, "search all states of the protocol instead",    \
         0,        0, NULL,     NULL},                                                             \
    {                                                                                              \
        "states", 0, OPT_UINT, &(states_max), "N", "maximum distinct states of the search", 1,     \
            UINT32_MAX / 4, NULL, "20000000"                                                       \
    }
#define CLUSTERS_STATES_MAX 20000000
#define CLUSTERS_BUDGET(name, budget, text, shown)                                                 \
    {                                                                                              \
        name, 0, OPT_UINT, &(budget), "N", text, 0, PAIR_BUDGET_MAX, NULL, shown                   \
    }
#define CLUSTERS_COUNT_TEXT(id, text) text,
#define CLUSTERS_FOOTER                                                                            \
    "Exit codes: 0 no violation, 9 a violation was found, 10 the search reached --states, or\n"    \
    "--coverage found a situation that was not reached.\n"

struct clusters_check {
    const struct program_command *command;
    bool (*simulate)(uint64_t seed, pair_tracer *trace, uint64_t *counts, char *violation);
    void (*search)(pair_tracer *trace, struct pair_report *report);
    const char *const *count_texts;
    size_t count;
};

int clusters_run(const struct clusters_check *check,
                 const struct clusters_options *o); /* returns the exit code */

#endif

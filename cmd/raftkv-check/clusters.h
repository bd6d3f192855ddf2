/* What the commands mirror and shards share. Each searches a protocol, or simulates whole nodes in its layout. */
#ifndef RAFTKV_CHECK_CLUSTERS_H
#define RAFTKV_CHECK_CLUSTERS_H

#include "cmd/raftkv-check/check.h"
#include "lib/check/mirror_search/mirror_search.h"

struct clusters_options {
    const char *seeds;
    uint64_t seed;
    bool coverage, search;
};

#define CLUSTERS_OPTIONS(o, states_max)                                                            \
    {"seeds", 0, OPT_STRING, &(o).seeds, "A..B", "simulate the seeds from A to B",                 \
     0,       0, nullptr,    "1..100"},                                                            \
        {"seed",   0,                                                                              \
         OPT_UINT, &(o).seed,                                                                      \
         "N",      "simulate this seed, and print each log entry",                                 \
         1,        UINT64_MAX - 1,                                                                 \
         nullptr,  nullptr},                                                                       \
        {"coverage", 0,                                                                            \
         OPT_FLAG,   &(o).coverage,                                                                \
         nullptr,    "be inconclusive unless the operator performed each act of the layout",       \
         0,          0,                                                                            \
         nullptr,    nullptr},                                                                     \
        {"search", 0, OPT_FLAG, &(o).search, nullptr, "search all states of the protocol instead", \
         0,        0, nullptr,  nullptr},                                                          \
        {"states", 0,                                                                              \
         OPT_UINT, &(states_max),                                                                  \
         "N",      "maximum distinct states of the search",                                        \
         1,        UINT32_MAX / 4,                                                                 \
         nullptr,  "20000000"}
#define CLUSTERS_STATES_MAX 20000000
#define CLUSTERS_BUDGET(name, budget, text, shown)                                                 \
    {name, 0, OPT_UINT, &(budget), "N", text, 0, MIRROR_SEARCH_BUDGET_MAX, nullptr, shown}
#define CLUSTERS_FOOTER                                                                            \
    "Exit codes: 0 no violation, 9 a violation was found, 10 the search reached --states, or\n"    \
    "--coverage found a situation that was not reached.\n"

typedef void clusters_search(mirror_search_tracer *trace, struct mirror_search_report *report);

/* The command's name is that of the layout. Returns the exit code. */
int clusters_run(const struct program_command *command, clusters_search *search,
                 const struct clusters_options *o);

#endif

/*
 * Checks of a pair of clusters that form a mirror (lib/kv/mirror/mirror.h). Each cluster is an atomic log, because
 * lib/check/sim and lib/check/explore check that Raft provides one. Between the two, messages are lost, late and
 * repeated, and so are the steps that leaders derive from them.
 *
 * The simulation runs the real state machine with tiny limits, and so checks the data. The search runs only
 * the protocol, on numbers that stand for the data, and so can visit all interleavings. Both are
 * deterministic, and do no I/O.
 */
#ifndef RAFTKV_PAIR_PAIR_H
#define RAFTKV_PAIR_PAIR_H

#include "lib/kv/mirror/mirror.h"

enum { PAIR_VIOLATION_BYTES = 1024 };

typedef void pair_tracer(const char *line);

/* ---- the simulation ---- */

/* What the runs have reached. A long campaign must reach all of it. */
#define PAIR_COUNT_TABLE(X)                                                                        \
    X(ENTRIES, "log entries")                                                                      \
    X(RESTARTS, "restarts from a base and the log")                                                \
    X(COMPARED, "states of a standby compared with its source")                                    \
    X(COPIES, "copies that became whole")                                                          \
    X(PARTS, "pages with a part of a version")                                                     \
    X(LATE_STEPS, "late or repeated steps that were refused")                                      \
    X(SWITCHES, "switches")                                                                        \
    X(THAWS, "switches that were given up")                                                        \
    X(RETRIES, "retries that the other cluster answered")                                          \
    X(EXPIRIES, "leases that the other cluster ended")                                             \
    X(PROMOTIONS, "promotions")                                                                    \
    X(LOSSES, "deposed clusters with lost writes")                                                 \
    X(BROKEN, "mirrors that reported a lost history")

enum pair_count {
#define PAIR_COUNT_ENUM_(id, text) PAIR_##id,
    PAIR_COUNT_TABLE(PAIR_COUNT_ENUM_)
#undef PAIR_COUNT_ENUM_
        PAIR_COUNTS
};

/* Runs one seed, and adds to `counts`. Returns false and describes the violation if there is one. A failed
 * assertion is a violation too, after which the run's memory is not freed. `trace` may be NULL. */
bool pair_simulate(uint64_t seed, pair_tracer *trace, uint64_t counts[PAIR_COUNTS],
                   char violation[PAIR_VIOLATION_BYTES]);

/* ---- the search ---- */

/* The events that a path may have only a limited number of. Leaders and the network are not limited. */
enum pair_budget { PAIR_WRITES, PAIR_SEALS, PAIR_STOPS, PAIR_PROMOTES, PAIR_BUDGETS };
enum { PAIR_BUDGET_MAX = 8 };

struct pair_bounds {
    uint64_t budgets[PAIR_BUDGETS];
    uint64_t states_max;
};

struct pair_report {
    uint64_t states, transitions;
    uint32_t depth;
    bool complete;                        /* it has visited every state within the budgets */
    char violation[PAIR_VIOLATION_BYTES]; /* empty if there is none */
};

/* After a violation, `trace` receives the moves of a shortest path to it. */
void pair_search(const struct pair_bounds *bounds, pair_tracer *trace, struct pair_report *report);

#endif

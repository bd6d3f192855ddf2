/*
 * Checks of three clusters between which ranges of keys move (lib/kv/shard/shard.h). As in lib/check/pair, each cluster is an
 * atomic log, and the messages between clusters and the steps of their leaders are lost, late and repeated.
 *
 * The simulation runs the real state machine with tiny limits, and so checks the data. The search runs only the
 * protocol, and so can visit all interleavings. Both are deterministic, and do no I/O.
 */
#ifndef RAFTKV_TRIO_TRIO_H
#define RAFTKV_TRIO_TRIO_H

#include "lib/check/pair/pair.h"

/* ---- the simulation ---- */

/* What the runs have reached. A long campaign must reach all of it. */
#define TRIO_COUNT_TABLE(X)                                                                        \
    X(ENTRIES, "log entries")                                                                      \
    X(RESTARTS, "restarts from a base and the log")                                                \
    X(PAGES, "imported pages")                                                                     \
    X(CATALOGS, "imported catalogs")                                                               \
    X(LATE_STEPS, "late or repeated steps that were refused")                                      \
    X(MOVES, "ranges that changed hands")                                                          \
    X(RETURNS, "ranges that returned to their former owner")                                       \
    X(THAWS, "seals that were given up")                                                           \
    X(DROPS, "copies that were dropped")                                                           \
    X(RECLAIMS, "ranges that their source took back")                                              \
    X(REHOMES, "moves that gave a lease another home")                                             \
    X(SPANS, "moves that a lease across a border ended")                                           \
    X(TAKEN, "moves that the id of a lease ended")                                                 \
    X(LOST, "moves that a lost history ended")                                                     \
    X(RETRIES, "retries that another shard answered")                                              \
    X(EXPIRIES, "leases that another shard ended")                                                 \
    X(FORMER_EVENTS, "events that were read from a former owner")

enum trio_count {
#define TRIO_COUNT_ENUM_(id, text) TRIO_##id,
    TRIO_COUNT_TABLE(TRIO_COUNT_ENUM_)
#undef TRIO_COUNT_ENUM_
        TRIO_COUNTS
};

/* This is used in the same way as pair_simulate. */
bool trio_simulate(uint64_t seed, pair_tracer *trace, uint64_t counts[TRIO_COUNTS],
                   char violation[PAIR_VIOLATION_BYTES]);

/* ---- the search ---- */

/* The events that a path may have only a limited number of. Fresh messages are not limited. */
enum trio_budget {
    TRIO_WRITES,
    TRIO_OFFERS,
    TRIO_TIMEOUTS,
    TRIO_CANCELS,
    TRIO_DELAYS,
    TRIO_BUDGETS
};

struct trio_bounds {
    uint64_t budgets[TRIO_BUDGETS];
    uint64_t states_max;
};

/* After a violation, `trace` receives the events of a shortest path to it. */
void trio_search(const struct trio_bounds *bounds, pair_tracer *trace, struct pair_report *report);

#endif

/*
 * The search of three clusters between which ranges of keys move (lib/kv/shard/shard.h). As in lib/check/pair, each
 * cluster is an atomic log, and the messages between clusters and the steps of their leaders are lost, late and repeated.
 *
 * The search runs only the protocol, and so can visit all interleavings. It is deterministic, and does no I/O.
 */
#ifndef RAFTKV_TRIO_TRIO_H
#define RAFTKV_TRIO_TRIO_H

#include "lib/check/pair/pair.h"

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

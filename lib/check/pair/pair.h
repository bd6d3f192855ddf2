/*
 * The search of a pair of clusters that form a mirror (lib/kv/mirror/mirror.h). Each cluster is an atomic log, because
 * lib/check/sim and lib/check/explore check that Raft provides one. Between the two, messages are lost, late and
 * repeated, and so are the steps that leaders derive from them.
 *
 * The search runs only the protocol, on numbers that stand for the data, and so can visit all interleavings. It is
 * deterministic, and does no I/O.
 */
#ifndef RAFTKV_PAIR_PAIR_H
#define RAFTKV_PAIR_PAIR_H

#include "lib/kv/mirror/mirror.h"

enum { PAIR_VIOLATION_BYTES = 1024 };

typedef void pair_tracer(const char *line);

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

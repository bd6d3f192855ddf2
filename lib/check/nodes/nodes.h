/*
 * The simulation of whole nodes: real raftkv-node and raftkv-ctl processes in the simulated operating system, with
 * clients, an operator and faults, and a judge of all that the clients see. README.md describes it.
 */
#ifndef RAFTKV_NODES_NODES_H
#define RAFTKV_NODES_NODES_H

#include "lib/base/err.h"
#include "lib/check/os/os.h"

#define NODES_PROMISE_TABLE(X)                                                                     \
    X(LINEARIZABILITY, "linearizability")                                                          \
    X(WATCHES, "watch streams")                                                                    \
    X(FENCES, "fences and leases")                                                                 \
    X(RIGHTS, "rights")                                                                            \
    X(OWN_WRITES, "own writes")                                                                    \
    X(MEMORY, "memory bounds")                                                                     \
    X(PROGRESS, "progress")                                                                        \
    X(HEALING, "self-healing")                                                                     \
    X(ARCHIVE, "continuous backup")                                                                \
    X(BUSY, "busy loops")                                                                          \
    X(PROTOCOL, "well-formed responses")                                                           \
    X(INVARIANTS, "invariants of a member")                                                        \
    X(CRASH, "no crash")

enum promise {
    PROMISE_KEPT,
#define NODES_PROMISE_(id, name) PROMISE_##id,
    NODES_PROMISE_TABLE(NODES_PROMISE_)
#undef NODES_PROMISE_
        PROMISES
};
extern const char *const promise_names[PROMISES];

enum layout {
    LAYOUT_ANY,
    LAYOUT_CLUSTER,
    LAYOUT_MIRROR,
    LAYOUT_SHARDS,
    LAYOUT_QUIET,
    LAYOUT_ETCD,
    LAYOUT_CONVERSION,
    LAYOUT_SPACE,
    LAYOUT_HEALING, /* a plan has one of the others instead, and is `unattended` */
    LAYOUT_ARCHIVE, /* likewise, and has `archives` */
    LAYOUT_NARROW,
    LAYOUT_SIGNALS,
    LAYOUT_CLONES,
    LAYOUT_FORMATS,
    LAYOUT_LOAD,
    LAYOUTS
};

/* The faults, the operator's acts, the watchers and the requests of a run are its items. Each has a number. */
enum { NODES_ITEMS = 4096, NODES_TEXT_BYTES = 4096, NODES_SITUATIONS = 2048 };

enum telling {
    TELL_NOTHING,
    TELL_STORY, /* the plan, faults, acts, nodes' warnings, and the calls that concern `focus` */
    TELL_ALL,
};

struct nodes_setup {
    uint64_t seed;
    enum layout layout;
    bool skipped[NODES_ITEMS];
    enum telling telling;
    uint32_t focus;                   /* a set of keys */
    uint64_t focus_from, focus_until; /* no call or log line is told outside this time */
    const char *verdict;              /* but the calls that this names are; may be NULL */
};

struct nodes_result {
    enum promise broken;
    char text[NODES_TEXT_BYTES];
    uint32_t keys; /* those that the violation concerns */
    uint64_t at;   /* its time */
    bool used[NODES_ITEMS];
    uint64_t trace, virtual_us, calls, commits, events, faults, acts;
    uint32_t situations[NODES_SITUATIONS]; /* how often each was reached */
};

struct nodes_programs {
    struct os_program node, ctl, etcd, libraries;
};

/* ---- seeds.c ---- */

/* Prepares the runs, and creates the directory for their files. nodes_release removes it. */
int nodes_init(struct nodes_programs *programs, struct err *err);
void nodes_release(void);
/* Runs one seed in a process of its own. A crash of that process is a violation. */
int nodes_run(const struct nodes_setup *setup, struct nodes_result *result, struct err *err);

struct nodes_series {
    uint64_t first, last;
    uint64_t time_ms; /* no run starts after this time; 0: no limit */
    uint64_t jobs;
    /* Unless this is NULL, it receives each violation, and the series goes on. */
    void (*goes_on)(uint64_t seed, const struct nodes_result *result);
};

struct nodes_totals {
    uint64_t seeds, virtual_us, cpu_us, calls, commits, events, faults, acts;
    uint64_t situations[NODES_SITUATIONS]; /* the number of seeds that reached each */
};

/* Runs the seeds until one fails. `setup` then has the lowest one that failed, and `result` its violation. */
int nodes_run_series(const struct nodes_series *series, struct nodes_setup *setup,
                     struct nodes_result *result, struct nodes_totals *totals, struct err *err);

/* ---- reduce.c ---- */

/* Skips as many items as it can in that time while the same promise is broken, and updates both arguments. */
int nodes_reduce(struct nodes_setup *setup, struct nodes_result *result, uint64_t time_ms,
                 struct err *err);

/* ---- coverage.c ---- */

/* Returns the name of a situation, or NULL after the last. `required` says that many seeds of the layout must reach it. */
const char *nodes_situation(size_t number, enum layout layout, bool *required);

#endif

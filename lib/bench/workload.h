/*
 * The table of workloads. Each is a named mix of operations with a default key order. Workloads
 * a to f are those of YCSB (Cooper et al., 2010).
 */
#ifndef RAFTKV_BENCH_WORKLOAD_H
#define RAFTKV_BENCH_WORKLOAD_H

#include "lib/base/err.h"
#include "lib/base/prng.h"
#include "lib/bench/keys.h"

enum bench_op {
    BENCH_PUT,
    BENCH_GET,
    BENCH_DELETE,
    BENCH_SCAN,
    BENCH_CONDITIONAL, /* a get, then a put conditional on the version that was read */
    /* The remaining operations have workloads of their own, and cannot be mixed. */
    BENCH_TXN, /* two puts, on the condition that the client's own key is unchanged */
    BENCH_ADD,
    BENCH_WATCH,    /* the delivery of one put to one watcher */
    BENCH_LOCK,     /* taking a lock and releasing it */
    BENCH_HANDOVER, /* from the release of a lock until a waiting client has it */
    BENCH_OPS,
    BENCH_MIXED_OPS = BENCH_TXN
};

enum { BENCH_WORKLOAD_NAME_BYTES = 16 };

struct bench_workload {
    char name[BENCH_WORKLOAD_NAME_BYTES];
    const char *summary;
    enum keys_order order;     /* default for --key-order */
    unsigned ratio[BENCH_OPS]; /* relative weight of each operation */
    unsigned inserts;          /* weight of puts of a new key, in addition to `ratio` */
    bool watched;              /* watchers follow the puts */
};

const struct bench_workload *bench_workload_at(unsigned i); /* NULL after the last one */
const struct bench_workload *bench_workload_find(const char *name);
/* Parses weights such as "get=95,put=5" into `ratio`. The name "insert" sets `inserts`. */
int bench_workload_parse_ratio(struct bench_workload *w, const char *text, struct err *err);
/* Chooses a random operation. Sets *insert if it is a put of a new key. */
enum bench_op bench_workload_draw(const struct bench_workload *w, struct prng *p, bool *insert);

const char *bench_op_name(enum bench_op op);
/* Returns whether the workload has any operation besides gets and scans. */
bool bench_workload_writes(const struct bench_workload *w);
/* Returns whether the workload has an operation that expects its key to exist. */
bool bench_workload_needs_keys(const struct bench_workload *w);
/* Returns whether the workload has an operation that creates keys. */
bool bench_workload_creates_keys(const struct bench_workload *w);
bool bench_workload_is_ycsb(const struct bench_workload *w);
/* Returns whether this is one of the workloads txn, counter, watch and lock. */
bool bench_workload_coordinates(const struct bench_workload *w);

#endif

/*
 * The statistics of a measurement: latencies by operation, failures by kind, and one row per
 * second for charts. There is no locking here; callers that share statistics provide it.
 */
#ifndef RAFTKV_BENCH_STATS_H
#define RAFTKV_BENCH_STATS_H

#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hist.h"
#include "lib/bench/workload.h"

enum {
    BENCH_STATS_NOT_BEGUN = 0, /* error kind of a request that was due but never started */
    BENCH_STATS_KINDS = -ERR_FIRST_,
    BENCH_STATS_ALL = BENCH_OPS, /* used as an operation number: all operations together */
};

struct bench_stats_op {
    struct hist latency; /* answered operations that started in the measured period, in µs */
    uint64_t rated;      /* operations answered in the measured period, for the throughput */
    uint64_t absent;     /* answered: no such key */
    uint64_t unmet;      /* answered: the condition did not hold */
    uint64_t errors[BENCH_STATS_KINDS], unknown[BENCH_STATS_KINDS];
};

struct bench_stats {
    struct bench_stats_op ops[BENCH_OPS];
};

/* How an operation ended. */
struct bench_stats_end {
    enum bench_op op;
    int code;     /* enum err_code; 0: answered */
    bool unknown; /* it failed, but may have been applied */
    bool absent, unmet;
    bool early; /* started outside the measured period: counts only for the throughput */
    bool late;  /* ended outside the measured period: does not count for the throughput */
    bool begun; /* false: counted as BENCH_STATS_NOT_BEGUN */
    uint64_t latency_us;
};

void bench_stats_add(struct bench_stats *f, const struct bench_stats_end *end);
void bench_stats_merge(struct bench_stats *into, const struct bench_stats *from);
/* Copies the statistics of one operation to `out`, or their sum if `op` is BENCH_STATS_ALL. */
void stats_of(const struct bench_stats *f, unsigned op, struct bench_stats_op *out);
uint64_t bench_stats_errors(const struct bench_stats_op *f);
uint64_t bench_stats_unknown(const struct bench_stats_op *f);
double bench_stats_rate(const struct bench_stats_op *f,
                        uint64_t measured_us);              /* answers per second */
uint64_t bench_stats_total(const struct bench_stats_op *f); /* answered + errors + unknown */
/* "timeout", "no_reply", "not_begun", … */
const char *bench_stats_kind_name(unsigned kind);
const char *bench_stats_op_name(unsigned op); /* "all" for BENCH_STATS_ALL */

/* The statistics of one second. The last row may be shorter. */
struct bench_stats_row {
    double from_s, seconds; /* start since the load began, and length */
    const char *phase;      /* "ramp", "warm-up", "measured", "last answers" */
    uint64_t answered, errors, unknown;
    uint64_t p50_us, p95_us, p99_us, p999_us, max_us;
};

/* Accumulates the operations that have finished since the last row. */
struct bench_stats_second {
    struct hist latency;
    uint64_t errors, unknown;
};
void bench_stats_second_add(struct bench_stats_second *s, const struct bench_stats_end *end);
void bench_stats_second_merge(struct bench_stats_second *into,
                              const struct bench_stats_second *from);
void bench_stats_second_row(const struct bench_stats_second *s, struct bench_stats_row *row);

#endif

/*
 * What is counted: latencies by operation, and what was not answered by kind. And rows, one a
 * second, for curves. No locks: who shares them has one.
 */
#ifndef RAFTKV_BENCH_STATS_H
#define RAFTKV_BENCH_STATS_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hist.h"
#include "lib/bench/workload.h"

enum {
    BENCH_STATS_NOT_BEGUN = 0, /* the kind of what was due and could not begin before the end */
    BENCH_STATS_KINDS = -ERR_FIRST_,
    BENCH_STATS_ALL = BENCH_OPS, /* in place of an operation: all together */
};

struct bench_stats_op {
    struct hist latency; /* of what began in the measured time and was answered, in µs */
    uint64_t rated;      /* answered in the measured time, whenever they began: the rate */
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
    bool unknown; /* it failed, and may have been applied */
    bool absent, unmet;
    bool early; /* it began before the measured time: it counts for the rate alone */
    bool late;  /* it ended after the measured time: not for the rate */
    bool begun; /* false: FIGURES_NOT_BEGUN */
    uint64_t latency_us;
};

void bench_stats_add(struct bench_stats *f, const struct bench_stats_end *end);
void bench_stats_merge(struct bench_stats *into, const struct bench_stats *from);
/* The sum of all operations, or one; `op` up to FIGURES_ALL. */
void stats_of(const struct bench_stats *f, unsigned op, struct bench_stats_op *out);
uint64_t bench_stats_errors(const struct bench_stats_op *f);
uint64_t bench_stats_unknown(const struct bench_stats_op *f);
double bench_stats_rate(const struct bench_stats_op *f,
                        uint64_t measured_us);              /* answers a second */
uint64_t bench_stats_total(const struct bench_stats_op *f); /* answered, errors, unknown */
/* "timeout", "no_reply", "not_begun", … */
const char *bench_stats_kind_name(unsigned kind);
const char *bench_stats_op_name(unsigned op); /* "all" too */

/* A second, or what is left of one at the end. */
struct bench_stats_row {
    double from_s, seconds; /* since the beginning of the load */
    const char *phase;      /* "ramp", "warm-up", "measured", "last answers" */
    uint64_t answered, errors, unknown;
    uint64_t p50_us, p95_us, p99_us, p999_us, max_us;
};

/* What ended since the last row. */
struct bench_stats_second {
    struct hist latency;
    uint64_t errors, unknown;
};
void bench_stats_second_add(struct bench_stats_second *s, const struct bench_stats_end *end);
void bench_stats_second_merge(struct bench_stats_second *into,
                              const struct bench_stats_second *from);
void bench_stats_second_row(const struct bench_stats_second *s, struct bench_stats_row *row);

#endif

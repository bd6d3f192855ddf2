/*
 * Parses and evaluates service level objectives, such as "put.p99<10ms,get.p99<5ms,errors<0.1%".
 *
 *     [OPERATION.]METRIC<VALUE    or <=, >, >=; without OPERATION, all operations together
 *
 *     p50, p99, p99.9, …    latency percentile, in us, ms or s; an unanswered operation counts
 *                           as slower than any answered one
 *     max, mean             latency of the answered operations
 *     rate                  answers per second
 *     errors                unanswered operations, including unknown outcomes, in %
 *     unknown               writes with an unknown outcome, in %
 *
 * An objective for an operation that never ran is inconclusive. So is a percentile that falls
 * among the unanswered operations, unless the slowest answer already decides it.
 */
#ifndef RAFTKV_BENCH_SLO_H
#define RAFTKV_BENCH_SLO_H

#include "lib/base/err.h"
#include "lib/bench/stats.h"

enum { SLO_MAX = 32, SLO_TEXT_BYTES = 64 };

enum slo_verdict { SLO_HELD, SLO_INCONCLUSIVE, SLO_VIOLATED };
enum slo_metric { SLO_QUANTILE, SLO_MAX_LATENCY, SLO_MEAN, SLO_RATE, SLO_ERRORS, SLO_UNKNOWN };

struct slo {
    char text[SLO_TEXT_BYTES];
    unsigned op; /* enum bench_op, or BENCH_STATS_ALL */
    enum slo_metric metric;
    double quantile; /* 0 … 1 */
    bool below, or_equal;
    double limit; /* in µs, per second, or per cent, depending on the metric */
    enum slo_verdict verdict;
    double value; /* the measured value, in the unit of `limit` */
};

struct slo_set {
    struct slo list[SLO_MAX];
    unsigned count;
};

int slo_parse(struct slo_set *s, const char *text, struct err *err); /* fails with ERR_USAGE */
/* Sets the verdict and value of each objective, and returns the worst verdict. */
enum slo_verdict slo_judge(struct slo_set *s, const struct bench_stats *f, uint64_t measured_us);
const char *slo_verdict_word(enum slo_verdict v); /* "held", "inconclusive", "violated" */
/* Formats the measured value, as in "3.1ms", "0.02%" or "1204/s", or "-" if it is inconclusive. */
void slo_value_text(const struct slo *s, char *out, size_t bytes);

#endif

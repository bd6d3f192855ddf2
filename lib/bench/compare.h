/* Compares two results of `raftkv-bench -o json`, statistic by statistic. */
#ifndef RAFTKV_BENCH_COMPARE_H
#define RAFTKV_BENCH_COMPARE_H

#include <stdio.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/bench/stats.h"

enum compare_figure {
    COMPARE_RATE,
    COMPARE_MEAN,
    COMPARE_P50,
    COMPARE_P95,
    COMPARE_P99,
    COMPARE_P999,
    COMPARE_MAX,
    COMPARE_ANSWERED,
    COMPARE_ERRORS,
    COMPARE_UNKNOWN,
    COMPARE_STATS
};

enum { COMPARE_SETTINGS = 13, COMPARE_SETTING_BYTES = 64 };

struct compare_side {
    bool is_result;
    bool has[BENCH_STATS_ALL + 1][COMPARE_STATS];
    double value[BENCH_STATS_ALL + 1]
                [COMPARE_STATS]; /* in µs, per second, or a count, as in the file */
    char settings[COMPARE_SETTINGS][COMPARE_SETTING_BYTES]; /* the options of the measurement */
};

/* Returns ERR_BAD_REQUEST if the text is not a result of raftkv-bench. */
int compare_read(struct compare_side *s, struct slice json, struct err *err);
/* Prints a line for each setting that differs, and one for each statistic that either result
 * has. */
void compare_print(FILE *out, const struct compare_side *a, const struct compare_side *b);
/* Returns the largest regression of b relative to a, in per cent, considering throughput and P50
 * to P99.9. Writes its name, such as "put P99", to `where`. The result is infinite if too few
 * operations of b were answered to reach a percentile. If nothing is worse or comparable, the
 * result is 0 and `where` is empty. */
double compare_worst(const struct compare_side *a, const struct compare_side *b, char *where,
                     size_t bytes);

#endif

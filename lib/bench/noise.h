/*
 * The noise of a statistic: its spread over repeated runs, and whether two sets of runs differ by
 * more than that.
 *
 * The test is Student's t-test on the logarithms of the values. Rates and latencies vary by a factor
 * rather than by an amount, so their logarithms have about the same variance at any level.
 */
#ifndef RAFTKV_BENCH_NOISE_H
#define RAFTKV_BENCH_NOISE_H

struct noise { /* all zero: no values */
    unsigned count;
    double min, max;
    struct noise_moments {
        double mean, squares; /* `squares` sums the squared distances from the mean */
    } plain, logarithmic;
};

void noise_add(struct noise *n, double value); /* value >= 0 */
double noise_deviation(const struct noise *n); /* the standard deviation; 0 for a single value */
/* Returns the probability that runs of one distribution differ at least as much as these, in the
 * direction in which they differ. Each set needs a value, and one of them needs two. */
double noise_chance(const struct noise *a, const struct noise *b);

#endif

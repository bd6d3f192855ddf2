/*
 * A latency histogram of fixed size, which allocates nothing. It has 128 buckets for each power
 * of two and covers 1 µs to over an hour, with a relative error below 0.8 %. Only one thread may
 * write to it; readers work on a copy.
 */
#ifndef RAFTKV_BASE_HIST_H
#define RAFTKV_BASE_HIST_H

#include <stdint.h>

enum { HIST_SUB_BITS = 7, HIST_BUCKETS = (33 - HIST_SUB_BITS) << HIST_SUB_BITS };

/* A zeroed histogram is empty. */
struct hist {
    uint64_t count;
    uint64_t sum_us;
    uint64_t max_us;
    uint64_t buckets[HIST_BUCKETS];
};

void hist_record(struct hist *h, uint64_t us);
void hist_merge(struct hist *into, const struct hist *from);
/* Returns quantile `q` (0 to 1) in µs: the upper edge of its bucket, but no more than max_us. */
uint64_t hist_quantile(const struct hist *h, double q);
uint64_t hist_count_below(const struct hist *h, uint64_t us); /* counts values up to `us` */
/* Returns the largest value that falls into the bucket. The last bucket also counts all larger
 * values. */
uint64_t hist_upper_edge(unsigned bucket);

#endif

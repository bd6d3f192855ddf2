/*
 * The start times of requests in an open loop. The schedule does not depend on responses. The
 * rate rises linearly during the ramp and is constant afterwards. Intervals are either equal or
 * exponentially distributed (a Poisson process), which models many independent users.
 *
 * Each of `parts` threads generates an equal share of the total rate.
 */
#ifndef RAFTKV_BENCH_ARRIVALS_H
#define RAFTKV_BENCH_ARRIVALS_H

#include <stdint.h>

#include "lib/base/prng.h"

enum arrivals_kind { ARRIVALS_EVEN, ARRIVALS_POISSON };

struct arrivals {
    enum arrivals_kind kind;
    double per_us; /* this thread's rate after the ramp */
    double ramp_us;
    double position; /* arrivals so far, as a real number */
    struct prng prng;
};

void arrivals_init(struct arrivals *a, enum arrivals_kind kind, double rate, uint64_t ramp_us,
                   unsigned part, unsigned parts, uint64_t seed);
/* Returns the time of the next arrival, in µs from the start of the schedule. It never
 * decreases. */
uint64_t arrivals_next(struct arrivals *a);

#endif

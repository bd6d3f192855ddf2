/* Bounds the time that a server spends on the requests of clients in one loop iteration. */
#ifndef RAFTKV_NET_DECODE_BUDGET_H
#define RAFTKV_NET_DECODE_BUDGET_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/clock.h"

enum {
    DECODE_BUDGET_ITERATION_US = 5000,
    DECODE_BUDGET_FREE_BYTES = 2048, /* a smaller request does not wait */
};

/* The time until which this loop iteration may decode requests. The server zeroes it to begin a new
 * iteration. */
struct decode_budget {
    uint64_t until_us;
};

/* Returns whether a request may be decoded now. The first of each loop iteration always may. */
static inline bool decode_budget_allows(struct decode_budget *d, size_t bytes)
{
    if (bytes < DECODE_BUDGET_FREE_BYTES)
        return true;
    uint64_t now_us = clock_now_us();
    if (d->until_us == 0)
        d->until_us = now_us + DECODE_BUDGET_ITERATION_US;
    return now_us < d->until_us;
}

#endif

/*
 * Generates random numbers that follow Zipf's law: k between 1 and n has a probability
 * proportional to 1 / k^exponent. The method is rejection-inversion (Hörmann and Derflinger,
 * 1996), which takes constant time and lets n grow at any moment.
 */
#ifndef RAFTKV_BENCH_ZIPF_H
#define RAFTKV_BENCH_ZIPF_H

#include <stdint.h>

#include "lib/base/prng.h"

struct zipf {
    uint64_t n;
    double exponent;
    double integral_first, integral_last, shortcut;
};

void zipf_init(struct zipf *z, uint64_t n, double exponent); /* n and exponent > 0 */
void zipf_grow(struct zipf *z, uint64_t n);                  /* changes n */
uint64_t zipf_draw(const struct zipf *z, struct prng *p);    /* 1 … n */

#endif

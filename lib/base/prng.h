/*
 * Seeded pseudo-random numbers from xoshiro256** (Blackman and Vigna, 2018). The sequence is the
 * same on every machine and with every compiler. It is not suitable for secrets. There is no
 * global state: a generator is a plain value that can be copied and compared.
 */
#ifndef RAFTKV_BASE_PRNG_H
#define RAFTKV_BASE_PRNG_H

#include <stddef.h>
#include <stdint.h>

struct prng {
    uint64_t s[4];
};

void prng_seed(struct prng *p, uint64_t seed); /* expands the seed with splitmix64 */
uint64_t prng_next(struct prng *p);
uint64_t prng_below(struct prng *p, uint64_t bound); /* 0 … bound-1, unbiased; bound > 0 */
bool prng_chance(struct prng *p, uint32_t num, uint32_t den);
void prng_fill(struct prng *p, void *out, size_t len);

/* Returns a nonzero random number from the operating system (getrandom). */
uint64_t random_id(void);

#endif

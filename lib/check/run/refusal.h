/*
 * Checks that a conditional write was refused for a valid reason. The write expected the version
 * that was read just before it, the refusal names the version that the key had instead, and
 * another read follows. Versions are log indexes, so a key's version only grows, and an
 * overwritten version never returns.
 */
#ifndef RAFTKV_RUN_REFUSAL_H
#define RAFTKV_RUN_REFUSAL_H

#include <stdint.h>

enum { REFUSAL_WHY_BYTES = 160 };

struct refusal { /* a version of 0 means that the key does not exist */
    uint64_t expected;
    bool has_named, has_after;
    uint64_t named; /* the version named in the refusal */
    uint64_t after; /* the version read after the refusal */
};

/* Returns false if the refusal is impossible, with the reason in `why`. */
bool refusal_fits(const struct refusal *r, char why[REFUSAL_WHY_BYTES]);

#endif

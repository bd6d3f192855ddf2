/*
 * A client that sends large writes to one node. Their condition never holds, so they pass through
 * the log and the links like any write, but change no key and need no place in the history.
 */
#ifndef RAFTKV_RUN_NOISE_H
#define RAFTKV_RUN_NOISE_H

#include "lib/check/run/fleet.h"

struct noise;

struct noise_options {
    unsigned writes; /* that are in flight at once */
    size_t value_bytes;
    bool repeats; /* each write is followed by another */
};

struct noise *noise_start(struct fleet *c, unsigned place, const struct noise_options *options);
/* Abandons the writes in flight, frees `n`, and returns the number of those that were answered. */
uint64_t noise_stop(struct noise *n);

#endif

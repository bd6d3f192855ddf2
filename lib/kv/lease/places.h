/*
 * The step TXN_KEEP_PLACES, with which a node keeps the places of many waiters in one entry. Its value is
 *
 *     places = { waiter u64, lease u64 }…
 *
 * The integers are little endian. The lease is the one that the waiter's put names, or 0.
 *
 * The step adds no waiter to a queue and removes none. It keeps a place for another state_options.waiter_ms unless the
 * waiter must repeat its own command, because it has lost its place, its turn has come, or its lease has ended. The number of
 * the result then has the waiter's bit. Several waiters share a bit, and a needless repetition does no harm.
 */
#ifndef RAFTKV_KV_LEASE_PLACES_H
#define RAFTKV_KV_LEASE_PLACES_H

#include "lib/kv/state.h"

enum { PLACE_BYTES = 2 * 8, PLACES_MAX = 1024 };

void places_append(struct buf *places, uint64_t waiter, uint64_t lease);

static inline bool places_valid(struct slice places)
{
    return places.len > 0 && places.len % PLACE_BYTES == 0 &&
           places.len / PLACE_BYTES <= PLACES_MAX;
}

static inline uint64_t places_bit(size_t position)
{
    return UINT64_C(1) << position % 64;
}

struct draft;
/* Runs the step, and returns the number of its result. */
uint64_t places_keep(struct draft *d, struct slice places);

#endif

/*
 * A summary of the deletes that have been removed from the history of a state file. A tombstone is a span of
 * keys with the version of the last delete in it. Neighbours are merged to bound the size, so the summary may
 * report a delete that did not happen, but it never omits one. Each member has its own, and no entry depends on it.
 *
 *     tombstone = version u64, length u8, length u8, first key, last key      (in key order)
 */
#ifndef RAFTKV_STORE_TOMBSTONES_H
#define RAFTKV_STORE_TOMBSTONES_H

#include "lib/kv/state.h"

enum {
    TOMBSTONES_MAX = 1024,
    TOMBSTONES_BYTES = 32 << 10,
    TOMBSTONE_KEY_BYTES = 255, /* longer keys are cut */
};

struct tombstones;

bool tombstones_valid(struct slice encoded); /* the other functions require this */
/* Returns a version after which no key from `low` up to `high` (exclusive; empty: unbounded) was deleted. */
kv_version tombstones_last(struct slice encoded, struct slice low, struct slice high);

/* Encodes a summary that reports a delete of every key at this version. */
enum { TOMBSTONES_ALL_BYTES = 8 + 2 + 1 + TOMBSTONE_KEY_BYTES };
struct slice tombstones_all(kv_version version, uint8_t out[TOMBSTONES_ALL_BYTES]);

struct tombstones *tombstones_new(struct slice encoded);
void tombstones_free(struct tombstones *t); /* accepts NULL */
void tombstones_add(struct tombstones *t, struct slice key, kv_version version);
struct slice tombstones_encode(struct tombstones *t); /* the result belongs to `t` */

#endif

/*
 * The read cache: responses to GETs that can be repeated without asking the state machine.
 *
 * Invariant: the cached response for a key is what the state machine would answer after applying
 * all entries that have been passed to it. The owner announces entries here before it passes
 * them on, and the keys that they may write are invalidated, even if their condition later
 * fails. Any read that may be evaluated now may therefore be answered from the cache. A result
 * from the state machine is cached only if no entry announced since then writes its key.
 * The entries that end leases do not name their keys, so a key with a lease is never cached. A range
 * delete invalidates the whole cache.
 *
 * The cache is set-associative. Each 64-byte set has four items, most recently used first, and a
 * full set evicts its last item. Above `bytes_max`, the sets take turns to evict their last
 * item. A key that would evict another is admitted only when it is offered for the second time.
 * The cache is used only on the event loop's thread, does no I/O and reads no clock.
 */
#ifndef RAFTKV_POLICY_READ_CACHE_H
#define RAFTKV_POLICY_READ_CACHE_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/kv/entry.h"

struct read_cache;

struct read_cache *read_cache_new(size_t bytes_max); /* 0 disables the cache at no cost */
void read_cache_free(struct read_cache *c);

/* Invalidates the keys that these entries may write. Called before the entries go to the state
 * machine. */
void read_cache_handed(struct read_cache *c, struct entry *const *entries, size_t count);
/* Empties the cache because the state machine restarts from `index`, at startup or after a
 * snapshot. */
void read_cache_reset(struct read_cache *c, raft_index index);

/* A response has two forms. With `raw` it is the bare value, and otherwise an encoded item. */
struct read_answer {
    bool raw;
    bool leased; /* the key has a lease, so the response is not cached */
    uint64_t version, timestamp_ms, created, writes;
    raft_index index; /* the log index of the state that the response reflects */
};

/* Prefetches memory for a key that will be looked up soon. This affects only speed. */
void read_cache_expect(struct read_cache *c, struct slice key);
/* Looks up the key in the form that a->raw selects. On a hit, fills the rest of `a`, appends the
 * response to `body` and returns true. */
bool read_cache_find(struct read_cache *c, struct slice key, struct read_answer *a,
                     struct buf *body);
/* Offers the cache a response that the state machine produced at a->index. */
void read_cache_keep(struct read_cache *c, struct slice key, const struct read_answer *a,
                     struct slice body);

struct read_cache_stats {
    uint64_t hits, misses;
    size_t bytes;
};
void read_cache_stats(const struct read_cache *c, struct read_cache_stats *out);

#endif

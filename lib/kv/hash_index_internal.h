/*
 * An intrusive hash table. Each element has a struct hash_link as its first field, and the owner
 * walks the chains and compares keys. Links store the full 64-bit hash, so growing the table and
 * most failed lookups never touch the elements' keys.
 *
 * The table never shrinks, and doubles when it reaches two elements per bucket. At 100,000
 * elements that takes a few milliseconds, so the owner should start with the size that it
 * expects.
 */
#ifndef RAFTKV_KV_HASH_INDEX_INTERNAL_H
#define RAFTKV_KV_HASH_INDEX_INTERNAL_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"

struct hash_link {
    struct hash_link *next;
    uint64_t hash;
};

struct hash_index {
    struct hash_link **buckets;
    size_t bucket_count; /* a power of two */
    size_t count;
    uint64_t seed;
};

void hash_index_init(struct hash_index *h, size_t expected);
void hash_index_release(struct hash_index *h); /* does not free the elements */
uint64_t hash_index_hash(const struct hash_index *h, struct slice key);
/* The caller must have set link->hash. */
void hash_index_insert(struct hash_index *h, struct hash_link *link);
void hash_index_remove(struct hash_index *h, struct hash_link *link);
/* Replaces `old` with `link`, which has the same hash. */
void hash_index_replace(struct hash_index *h, struct hash_link *old, struct hash_link *link);

/* Returns the head of the chain for `hash`. The chain also holds elements with other hashes. */
static inline struct hash_link *hash_index_chain(const struct hash_index *h, uint64_t hash)
{
    return h->buckets[hash & (h->bucket_count - 1)];
}

#endif

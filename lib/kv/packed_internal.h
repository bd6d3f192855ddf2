/*
 * A sorted set of deleted keys that takes a few bytes for each. It consists of small blocks, in which
 * a key is stored without the prefix that it shares with the block's first key.
 *
 * `bytes` decides how much one entry may delete, so it belongs to the meaning of the log. A struct of
 * zeros is an empty set.
 */
#ifndef RAFTKV_KV_PACKED_INTERNAL_H
#define RAFTKV_KV_PACKED_INTERNAL_H

#include "lib/kv/state.h"

struct packed_key {
    struct slice key;
    uint16_t step; /* these two are as in struct event */
    bool expired;
};

struct packed {
    struct packed_block **blocks;
    uint32_t block_count, space;
    uint32_t count; /* of the keys */
    uint64_t bytes; /* the memory that it takes */
};

void packed_release(struct packed *p);                            /* leaves it empty */
void packed_append(struct packed *p, const struct packed_key *k); /* `k` must be above all others */
bool packed_has(const struct packed *p, struct slice key);
/* These two free blocks as they read them, so they need no second copy. The first empties `from`. */
void packed_merge(struct packed *p, struct packed *from);
void packed_remove(struct packed *p, bool (*unwanted)(void *, struct slice key), void *argument);

/* `at` is valid until the cursor moves, and its key is empty at the end. */
struct packed_cursor {
    const struct packed *set;
    uint32_t block, offset; /* of the next key */
    struct packed_key at;
    uint8_t space[SYSTEM_KEY_BYTES];
};
/* Finds the first key that is not below `from`. */
void packed_seek(struct packed_cursor *c, const struct packed *p, struct slice from);
void packed_step(struct packed_cursor *c);

#endif

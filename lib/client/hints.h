/*
 * What a client has been told about the owners of key ranges in a sharded store. Hints may overlap, and the
 * one with the highest epoch counts. A wrong hint is harmless, because a shard checks each request.
 */
#ifndef RAFTKV_CLIENT_HINTS_H
#define RAFTKV_CLIENT_HINTS_H

#include "lib/kv/shard/shard.h"

struct hint {
    struct shard_border start, end; /* an empty `end` is unbounded */
    kv_version epoch;
    void *owner; /* the caller's record of the shard; may be NULL */
};

struct hints {
    size_t count;
    struct hint list[SHARD_ROWS_MAX];
};

bool hint_has(const struct hint *h, struct slice key);
const struct hint *hints_find(const struct hints *all, struct slice key); /* or NULL */
/* If the table is full, it forgets all other hints. */
void hints_add(struct hints *all, const struct hint *fresh);
void hints_forget(struct hints *all, const void *owner);

#endif

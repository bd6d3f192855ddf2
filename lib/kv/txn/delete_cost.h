/*
 * Measures the disk space that the flush of a transaction's range deletes and revocations needs. This
 * only reads the state. A leader does it before it proposes a delete for which the worst case does not fit.
 */
#ifndef RAFTKV_KV_DELETE_COST_H
#define RAFTKV_KV_DELETE_COST_H

#include "lib/kv/state.h"

struct delete_cost {
    uint64_t size;  /* at least what the deletes count against command.delete_limit */
    uint64_t bytes; /* of the WAL, and by which kv.db grows */
    bool large;     /* they exceed the bounds that hold without a delete limit */
    bool divisible; /* only revocations do, which can end their leases in steps instead */
};

/* Both branches are counted, whatever the conditions are. */
int delete_cost_measure(struct state *s, struct slice steps, struct delete_cost *out,
                        struct err *err);

struct draft;
/* Returns `bytes` for one step of a purge, which deletes the rows that `scan` finds, or 0 if it finds
 * none. Unless they are keys, they must be leases and their lists of keys. */
uint64_t delete_cost_of_scan(struct draft *d, bool of_keys, const struct state_scan *scan);

/* Returns `bytes` for the keys that `next` yields until it returns false. They must remain valid. */
uint64_t delete_cost_of_keys(struct draft *d, bool (*next)(void *self, struct slice *key),
                             void *self);

#endif

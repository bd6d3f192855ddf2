/*
 * A bridge takes a watch from a position that has left the history to one within it, by proving that its keys
 * have not changed in between. A put leaves its version in a row until the key is deleted, and a delete leaves a
 * tombstone in the base. The proof proceeds in short steps, between which the state may change.
 */
#ifndef RAFTKV_KV_BRIDGE_H
#define RAFTKV_KV_BRIDGE_H

#include "lib/kv/watch/history.h"

struct bridge_query {
    struct slice low,
        high;     /* they must outlive the bridge; `high` is exclusive; empty: unbounded */
    bool one_key; /* no key but `low` lies between them */
    bool ignores_puts;
    bool takes_row;      /* a single put at `from` may be replaced by its row */
    kv_version from;     /* the first version that the watch lacks; not above the floor */
    uint32_t visits_max; /* events, and keys, in one step */
};

struct bridge_end {
    kv_version next; /* the watch continues here */
    struct row row; /* see `takes_row`; its version is 0 if there is none; valid as for state_get */
};

struct bridge;

struct bridge *bridge_new(const struct bridge_query *query);
void bridge_free(struct bridge *b); /* accepts NULL */
/* Returns 0 and sets `*end`, ERR_AGAIN if another step is needed, ERR_COMPACTED if the watch may have missed
 * an event, or an error from the base. Only the last sets `err`. In a shard, the caller must make sure that
 * the cluster has owned the keys since `from`. */
int bridge_step(struct bridge *b, struct state *s, struct bridge_end *end, struct err *err);

#endif

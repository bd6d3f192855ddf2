/* The node's own write that keeps the places of its waiters; see lib/kv/lease/places.h. */
#ifndef RAFTKV_SERVER_LEASE_KEEPER_INTERNAL_H
#define RAFTKV_SERVER_LEASE_KEEPER_INTERNAL_H

#include "lib/server/server_internal.h"

struct keeper_result {
    uint64_t number;  /* as given to keeper_submit */
    raft_index index; /* of the entry */
    /* The bits of the waiters that must repeat their command. All are set after a failure. */
    uint64_t repeats;
};

typedef void keeper_ended(struct server *s, const struct keeper_result *result);

/* Submits the write that keeps `places`. Calls `ended` once, possibly before it returns. */
void keeper_submit(struct server *s, uint64_t number, struct slice places, uint64_t timeout_ms,
                   keeper_ended *ended);

#endif

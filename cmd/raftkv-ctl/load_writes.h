/* Sends the puts of a load, which may have a TTL or a condition, and gives copied keys their leases. */
#ifndef RAFTKV_CMD_CTL_LOAD_WRITES_H
#define RAFTKV_CMD_CTL_LOAD_WRITES_H

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/lease_ends.h"

/* How a key is written. A zeroed one stands for a plain put. */
struct load_terms {
    uint64_t ttl_ms;     /* of a lease of its own */
    uint64_t expires_ms; /* of the lease that it had in its source, since 1970 */
    uint64_t group;      /* identifies that lease */
    enum command_condition condition;
    uint64_t version; /* for CONDITION_VERSION */
};

/* The cluster into which keys are loaded. Set `c`, and leave the rest 0. */
struct load_target {
    struct ctl *c;
    struct number_map leases; /* for each group, the lease that it has here */
    struct lease_ends ends;
};

/* Reads as many of the first keys as one transaction can, and at least one. The caller releases `found`. */
[[nodiscard]] int load_writes_read(struct load_target *t, const struct slice *keys, size_t count,
                                   struct reply_txn *found, struct err *err);

/* What the target has under the key of a copy. */
enum load_finding : uint8_t {
    FOUND_NO_LEASE, /* nothing, or a permanent key */
    FOUND_COPY,     /* the same value, for at least as long */
    FOUND_OTHER,    /* another key with a lease, which may be a lock that somebody holds */
};
/* Compares the item with the target's key `now`, which is zeroed if the key is missing. For
 * FOUND_NO_LEASE, also sets the condition in `terms` under which that finding stays true. */
[[nodiscard]] int load_writes_examine(struct load_target *t, const struct reply_item *item,
                                      const struct reply_item *now, struct load_terms *terms,
                                      enum load_finding *finding, struct err *err);

/* Sends `count` encoded puts as one write, and sets the version in the reply of t->c. */
[[nodiscard]] int load_writes_send(struct load_target *t, struct slice writes,
                                   const struct load_terms *terms, uint32_t count, struct err *err);

#endif

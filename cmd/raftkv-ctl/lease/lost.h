/* The warning that a write has made an expiring key permanent. */
#ifndef RAFTKV_CTL_LEASE_LOST_H
#define RAFTKV_CTL_LEASE_LOST_H

#include "cmd/raftkv-ctl/rights.h"

/* Set `c`, and leave the rest 0. */
struct lost_leases {
    struct ctl *c;
    struct reply_auth caller;
    bool knows_caller, has_failed;
    uint64_t until_us;
    uint64_t count;
    char first[SHOWN_KEY_BYTES];
};

/* Examines the write whose reply is c->reply, and overwrites that. `keys` are those that it has put. They are reordered. */
void lost_leases_find(struct lost_leases *l, struct slice *keys, size_t count);
/* The same for the encoded writes of a batch. */
void lost_leases_find_in_batch(struct lost_leases *l, struct slice writes);
/* Prints the warning, if any, and releases `l`. `advice` ends the warning, and may be NULL. */
void lost_leases_report(struct lost_leases *l, const char *advice);
/* Both steps for a write of one key. */
void warn_of_lost_lease(struct ctl *c, const char *key, const char *advice);

#endif

/* The warning that a write has made an expiring key permanent. */
#ifndef RAFTKV_CTL_LEASE_LOST_H
#define RAFTKV_CTL_LEASE_LOST_H

#include "cmd/raftkv-ctl/undo/receipt.h"

/* Call it after a write of `key` without a lease, whose reply it replaces. `advice` ends the warning. */
void warn_of_lost_lease(struct ctl *c, const char *key, const char *advice);
/* The same for the puts that a receipt records. */
void warn_of_lost_leases(struct ctl *c, const struct receipt *puts);

#endif

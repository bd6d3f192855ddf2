/*
 * The leader puts the renewals of one user and one loop iteration into one transaction, called a group.
 * A transaction is refused as a whole, for example if one of its leases has ended. Each renewal is then proposed alone.
 */
#ifndef RAFTKV_SERVER_LEASE_RENEWAL_GROUPS_INTERNAL_H
#define RAFTKV_SERVER_LEASE_RENEWAL_GROUPS_INTERNAL_H

#include "lib/server/server_internal.h"

struct renewal_groups *renewal_groups_new(struct server *s);
/* Refuses the renewals that are not proposed yet. */
void renewal_groups_stop(struct renewal_groups *all);
void renewal_groups_free(struct renewal_groups *all);

/* Returns true if the write is a renewal that can share an entry, and takes the call in that case. */
bool renewal_groups_take(struct renewal_groups *all, struct api_call *call, uint64_t deadline_us);

#endif

/* What the owner of a replica can learn about its ticks. */
#ifndef RAFTKV_REPLICA_TICKS_H
#define RAFTKV_REPLICA_TICKS_H

#include "lib/replica/replica.h"

/* Returns for how long the oldest lease or waiter that has not ended has been due, or 0. A follower goes by the
 * cluster time of its last applied entry. */
uint64_t replica_leases_overdue_ms(const struct replica *replica, uint64_t now_us);

#endif

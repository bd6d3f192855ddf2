/* When a leader accepts a write whose trial has failed; see kv/txn/trial.h. */
#ifndef RAFTKV_REPLICA_CEILING_H
#define RAFTKV_REPLICA_CEILING_H

#include "lib/replica/replica.h"

/* Returns false while another such write is pending, and during the rest after it. */
bool replica_admits_large(const struct replica *replica, uint64_t now_us);

#endif

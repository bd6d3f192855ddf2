/* What a replica knows of the links that its appends fill; see contact.c. */
#ifndef RAFTKV_REPLICA_CONTACT_H
#define RAFTKV_REPLICA_CONTACT_H

#include "lib/replica/replica.h"

/* Returns whether a slow append has lately been under way between this node and `peer`. A small request may then be late or
 * lost although both nodes work. */
bool replica_link_is_full(struct replica *replica, raft_id peer, uint64_t now_us);
/* Reports that the leader's next heartbeat may be so much late, because its link has a long queue. */
void replica_leader_is_delayed(struct replica *replica, uint64_t delay_us, uint64_t now_us);

#endif

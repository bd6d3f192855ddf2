/* What a replica knows of the links that its appends fill; see contact.c. */
#ifndef RAFTKV_REPLICA_CONTACT_H
#define RAFTKV_REPLICA_CONTACT_H

#include "lib/replica/replica.h"

struct replica_peer;

/* Returns whether the peer has neither replied nor taken a part of an append for an election timeout. */
bool replica_peer_was_away(const struct replica *replica, const struct replica_peer *p,
                           uint64_t now_us);
/* Returns whether a slow append has lately been under way between this node and `peer`. A small request may then be late or
 * lost although both nodes work. */
bool replica_link_is_full(struct replica *replica, raft_id peer, uint64_t now_us);
/* Reports that the leader's next heartbeat may be so much late, because its link has a long queue. */
void replica_leader_is_delayed(struct replica *replica, uint64_t delay_us, uint64_t now_us);

#endif

/* What the queue before the log (server/txn/write_queue.c) asks of a replica; see writes.c. */
#ifndef RAFTKV_REPLICA_WRITES_H
#define RAFTKV_REPLICA_WRITES_H

#include "lib/replica/replica.h"

/* Like replica_route_write, for a write that may wait instead of being refused. A refusal appears in the statistics only
 * if the caller reports it with replica_count_refusal. */
enum replica_route replica_preview_route(struct replica *replica, size_t bytes,
                                         enum command_need need, bool forwarded, raft_id *leader,
                                         struct replica_answer *a);
void replica_count_refusal(struct replica *replica);

/* On the leader, returns whether every entry that may change an administrator has been applied. Logins and the changes that other
 * users make to their own credentials do not count, so those users cannot delay a change that waits for this. */
bool replica_administrators_settled(const struct replica *replica);

/* These return the used bytes and the limit of the write buffer. The used bytes include what is
 * reserved for the writes that are not applied yet. */
uint64_t replica_buffer_used(const struct replica *replica);
uint64_t replica_buffer_max(const struct replica *replica);

#endif

/*
 * Decides when a leader accepts a large write, which is one that has exceeded the usual bounds in
 * its trial run; see kv/txn/trial.h. Also decides what a delete is charged when disk space is short.
 */
#ifndef RAFTKV_REPLICA_DELETE_LIMIT_H
#define RAFTKV_REPLICA_DELETE_LIMIT_H

#include "lib/kv/txn/delete_cost.h"
#include "lib/replica/replica.h"

/* Returns false while another such write is pending, and during the pause that follows it. */
bool replica_admits_large(const struct replica *replica, uint64_t now_us);

/* Returns true if the command's deletes must be measured, because their worst case does not fit. */
bool replica_wants_cost(const struct replica *replica, const struct command *command, bool large);
/* Like replica_admits, for a command that has been measured. It sets command->delete_limit. A refusal
 * with ERR_DISK_FULL may have no message. */
bool replica_admits_cost(struct replica *replica, struct command *command,
                         const struct delete_cost *cost, struct replica_answer *a);

#endif

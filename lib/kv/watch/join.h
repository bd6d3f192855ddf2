/*
 * An empty cluster can join another, as a standby or a shard. The positions that it has given to watches until then are also
 * versions of the other cluster, where they would skip events. It therefore keeps the version of the join, and refuses them.
 */
#ifndef RAFTKV_KV_JOIN_H
#define RAFTKV_KV_JOIN_H

#include "lib/kv/state.h"

/* Returns whether the cluster has had no event, and is neither part of a mirror nor a shard. */
bool join_is_possible(const struct state_header *h);
/* Updates the header that a step of a mirror or of a shard leaves. `version` is the one that the step would take. */
void join_note(const struct state_header *before, struct state_header *after, kv_version version);
/* Returns whether a watch from this version may have begun before the join, and would miss events. */
bool join_voids(const struct state_header *h, kv_version from);
/* Returns 0, or ERR_UPGRADE_PENDING if the cluster could join another but its format cannot keep the version. */
int join_judge(const struct state_header *h, struct err *err);

#endif

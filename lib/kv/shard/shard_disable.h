/* What a cluster that has ceased to be a shard (SHARD_DISABLE) still owes to the clusters of its former store. */
#ifndef RAFTKV_KV_SHARD_DISABLE_H
#define RAFTKV_KV_SHARD_DISABLE_H

#include "lib/kv/shard/shard.h"
#include "lib/kv/state.h"

/* Returns true if `store` has ended in this cluster, and then fills `out`, which must be new, with a map in which the
 * cluster owns all keys. A replaced shard that gets this map is detached, and the target of a cancelled move drops its copy. */
bool shard_final_map(const struct state_header *h, const struct shard_map *present,
                     struct digest self, struct slice own_urls, struct digest store,
                     struct shard_map *out);

#endif

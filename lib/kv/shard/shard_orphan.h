/*
 * An orphan is a range that no cluster owns. Every range is one for a moment of its move, between GIVE and OPEN. It
 * stays one if its target drops the copy instead of opening, as version 0.2.0 can after an election and as a forced
 * CANCEL does, or if its owner is detached. These functions are pure.
 */
#ifndef RAFTKV_KV_SHARD_ORPHAN_H
#define RAFTKV_KV_SHARD_ORPHAN_H

#include "lib/kv/shard/shard.h"

/* Returns the epoch of a range whose latest owner, by the two maps, is one of the two clusters and does not claim
 * it, or 0 if there is none. */
kv_version shard_orphan_epoch(const struct shard_map *mine, const struct shard_map *theirs);

/* Returns whether `theirs` has a later owner for a part of the range of this cluster's move. */
bool shard_move_overtaken(const struct shard_map *mine, const struct shard_map *theirs);

/*
 * Returns the step by which a source takes back a range that it has given, or SHARD_NO_STEP unless its target has
 * ended the move without opening. `theirs` must come from a linearizable read that began after `mine` was read,
 * because a map from before the move looks the same. The step's data is appended to `data`, which must be empty and
 * allow SHARD_MAP_BYTES_MAX.
 */
struct shard_step shard_reclaim(const struct shard_map *mine, const struct shard_map *theirs,
                                struct buf *data);

#endif

/* The changes of a map that only the protocol makes. */
#ifndef RAFTKV_KV_SHARD_MAP_INTERNAL_H
#define RAFTKV_KV_SHARD_MAP_INTERNAL_H

#include "lib/kv/shard/shard.h"

#define SHARD_NUMBER_MAX                                                                           \
    (UINT64_C(1) << 62) /* of versions and times, so that no sum of them overflows */

/* Returns whether the map can take the new borders of its move. A merge needs none. */
bool shard_map_has_space(const struct shard_map *map);
/* Returns whether the source's move leaves the store within its limits, or no further beyond them. */
bool shard_map_allows_move(const struct shard_map *map);
/* Replaces the rows of a range by one. The map must have space for that. */
void shard_map_assign(struct shard_map *map, struct key_range range, const struct shard_row *row);
/* Records a cluster's URLs, and forgets the clusters that nothing names. Returns false if there is no space. */
bool shard_map_address(struct shard_map *map, struct digest id, kv_version stamp,
                       struct slice urls);

#endif

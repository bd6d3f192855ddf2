/*
 * What data format 4 adds to the steps of operators. raftkv-ctl decides on a step from the maps of all
 * shards, so the step may name the revision that it has read. An adoption consists of steps in several
 * clusters, so the adopted one records that the last of them is outstanding. The functions are pure.
 *
 *           ADOPT (stage: begin)          LEARN (stage: end)                  CATALOG
 *     NONE ----------------------> BEGUN ----------------------> LACKS_USERS ---------> NONE
 *
 * A shard that has the latest users passes over ADOPTION_LACKS_USERS.
 */
#ifndef RAFTKV_KV_SHARD_ADOPT_H
#define RAFTKV_KV_SHARD_ADOPT_H

#include "lib/kv/shard/shard.h"
#include "lib/kv/state.h"

extern const char *const shard_adoption_names[ADOPTION_LACKS_USERS + 1]; /* as in the API */
enum shard_adoption shard_adoption_of(const struct state_header *h);

/* Like shard_take, but in format 4 it also heeds the step's `revision` and `stage`, and updates `h`. */
enum shard_refusal shard_take_staged(struct state_header *h, struct shard_map *map,
                                     const struct shard_step *step, kv_version sealed,
                                     kv_version *version);

#endif

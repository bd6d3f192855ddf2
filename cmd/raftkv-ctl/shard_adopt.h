/*
 * Declarations shared by the files of raftkv-ctl shard adopt.
 *
 *   shard_adopt.c            the steps that both forms of the subcommand take
 *   shard_adopt_restored.c   returns restored clusters to their store
 *   shard_adopt_range.c      gives a range of a lost shard to a shard that serves (--start)
 */
#ifndef RAFTKV_CMD_CTL_SHARD_ADOPT_H
#define RAFTKV_CMD_CTL_SHARD_ADOPT_H

#include "cmd/raftkv-ctl/shard.h"

/* Asks every cluster that may have keys of a lost shard. */
int adopt_survey(struct survey *v, struct err *err);

/* Fails if a shard other than `lost` could not be asked, unless --ignore-silent allows it. */
int adopt_check_others(const struct survey *v, const struct shard *lost, struct err *err);

/* Returns whether the shard has the range of an unfinished move with the lost one, which owns all of it. */
bool adopt_has_copy(const struct survey *v, const struct shard *s, struct digest lost);

/* Returns an epoch above every version that a lost shard can have reached, by the rule of a restore. That
 * shard has raised its versions to those of the others, which may be ahead of the clock. */
kv_version adopt_epoch(const struct survey *v, kv_version least);

/* Returns the latest catalog that the cluster can fetch from those in the map. */
kv_version adopt_catalog(const struct survey *v, const struct shard_map *map);

/* Tells the other shards of the adoption. */
int adopt_introduce(struct survey *v, const struct shard *adopted, struct err *err);

void adopt_print(const struct ctl *c, const struct shard *s);

/* Gives the map to the shard, and prints the ranges that it then owns. */
int adopt_send(struct survey *v, struct shard *s, struct shard_map *map, kv_version catalog,
               struct err *err);

/* Waits up to --timeout until an adopted shard has that catalog. */
int adopt_await_catalog(struct ctl *c, struct shard *s, kv_version catalog, struct err *err);

/* These are the two forms of the subcommand. `map` is an empty map for their use. */
int adopt_restored(struct survey *v, struct shard_map *map, struct err *err);
int adopt_range(struct survey *v, struct shard_map *map, struct err *err);

#endif

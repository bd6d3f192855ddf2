/*
 * Declarations shared by the files of raftkv-ctl shard adopt.
 *
 *   shard_adopt_survey.c     finds the shards that are lost, and the restored clusters that replace them
 *   shard_adopt.c            the steps that both forms of the subcommand take
 *   shard_adopt_restored.c   returns restored clusters to their store
 *   shard_adopt_range.c      gives a range of a lost shard to a shard that serves (--start)
 *
 * After its survey, an adoption takes these steps. It can be repeated after any of them.
 *
 *   1. Every serving shard but one confirms that its map is as it was read, and raises its revision.
 *   2. The remaining one, the witness, records the new owners on the same condition. With --start, it is
 *      the new owner itself. Of two rival commands, one therefore fails, or has seen the other's result.
 *   3. Each restored cluster takes the map. The store thus knows an owner before that serves.
 *   4. The other shards are told, the new owners record the end, and they fetch the latest catalog.
 */
#ifndef RAFTKV_CMD_CTL_SHARD_ADOPT_H
#define RAFTKV_CMD_CTL_SHARD_ADOPT_H

#include "cmd/raftkv-ctl/shard/shard.h"

/* ---- shard_adopt_survey.c ---- */

/* Asks every cluster that may have keys of a lost shard, and sets the successors. */
int adopt_survey(struct survey *v, struct err *err);

/* Fails if a shard other than `lost` could not be asked, unless --ignore-silent allows it. */
int adopt_check_others(const struct survey *v, const struct shard *lost, struct err *err);

/* Returns whether the cluster does not answer, or is detached and awaits no adoption. */
bool adopt_is_lost(const struct shard *s);

/* Returns whether the shard has the range of an unfinished move with the lost one, which owns all of it. */
bool adopt_has_copy(const struct survey *v, const struct shard *s, struct digest lost);

/* These return the restored cluster that replaces `id`, and the one whose backup owned the key last, or NULL. */
const struct shard *adopt_successor(const struct survey *v, struct digest id);
const struct shard *adopt_claimant(const struct survey *v, struct slice key);

/* Advances to the next range in which neither the view nor a backup has a border. Returns false after the
 * last one. Initialise `piece` with zeros. */
struct adopt_piece {
    struct key_range range;
    const struct shard_row *row;  /* of the view */
    const struct shard *claimant; /* or NULL */
};
bool adopt_next_piece(const struct survey *v, struct adopt_piece *piece);

/* ---- shard_adopt.c ---- */

/* Chooses an epoch above every version that a lost shard can have reached. Call it after the survey,
 * because that shard may have run until then. */
int adopt_epoch(const struct survey *v, kv_version *epoch, struct err *err);

/* Step 1. */
int adopt_confirm(struct survey *v, const struct shard *witness, struct err *err);
/* Steps 1 and 2 for restored clusters. */
int adopt_announce(struct survey *v, const struct shard_map *map, struct err *err);
/* Makes the shard the owner of the ranges that the map gives it. */
int adopt_send(struct survey *v, struct shard *s, const struct shard_map *map, struct err *err);
/* Step 4, for the shards at the endpoints that have just been adopted, or whose adoption is unfinished. It
 * prints their ranges, and fails if there are no such shards. */
int adopt_finish(struct survey *v, struct err *err);

/* Returns whether the row's owner has got the range by an adoption. */
static inline bool adopt_made_row(const struct shard_row *row)
{
    return row->epoch > 1 && row->former_epoch == 0;
}

/* These are the two forms of the subcommand. `map` is an empty map for their use. */
int adopt_restored(struct survey *v, struct shard_map *map, struct err *err);
int adopt_range(struct survey *v, struct shard_map *map, struct err *err);

#endif

/*
 * A gap is an interval of versions that a jump (version_jump.h) has skipped. A lost cluster may have given
 * them to writes that the store lacks, so a read that demands one of them must fail. Each gap belongs
 * to a range of keys, because other shards use the same versions for writes that are not lost.
 *
 * From format 4 on, the system row GAPS_ROW lists a state's gaps, and pages pass them on with the keys.
 * In any format a state also knows the gap in its header, and that of the restore that created its
 * cluster. The latter is not part of the digest, so only reads and exports use it.
 */
#ifndef RAFTKV_KV_GAPS_H
#define RAFTKV_KV_GAPS_H

#include "lib/kv/shard/shard.h"
#include "lib/kv/state.h"

#define GAPS_ROW "v"
enum { GAPS_BYTES_MAX = 16 << 10 }; /* of a list; a gap takes 21 bytes and its two borders */

struct gap {
    kv_version after, before; /* the lost versions lie strictly between these */
    struct key_range keys;
    bool pending; /* a restored shard learns the keys and the end at its adoption */
};

/* ---- lists, which are kept encoded in a buffer with the limit GAPS_BYTES_MAX ---- */

/* Returns false at the end and at a malformed gap, and only in the former case is `*rest` empty. The
 * keys are borrowed from the list. */
bool gaps_next(struct slice *rest, struct gap *gap);
bool gaps_valid(struct slice list);
/* Adds a gap unless the list covers it. A full list forgets its oldest gaps. The keys must not point
 * into the list. */
void gaps_add(struct buf *list, struct gap gap);
/* Adds the parts of the gaps in `from` that concern these keys. */
void gaps_merge(struct buf *list, struct slice from, struct key_range keys);
/* Returns whether the gap concerns one of the keys. An empty range counts as its first key. */
bool gap_touches(const struct gap *gap, struct key_range keys);

/* ---- states ---- */

/* Initializes `list` with all known gaps of the keys that the cluster has. The caller releases it, also
 * after an error from the base. */
int state_gaps(struct state *s, struct buf *list, struct err *err);
/* Returns false if the version lies in no gap of a state with this header and origin. */
bool gaps_may_hold(const struct state_header *h, struct kv_restored origin, kv_version version);
/* Updates the stored list of a backup with this header and origin for its `restore`. */
void gaps_restore(struct buf *list, const struct state_header *h, struct kv_restored origin,
                  struct kv_restored restore);

/* ---- the state machine; the last three change nothing before format 4 ---- */

struct draft;
struct shard_position;

void draft_gaps(struct draft *d, struct buf *list); /* as state_gaps */
/* Stores the gap in the header, which may then be replaced, and those of a page. */
void gaps_record(struct draft *d, struct slice more);
void gaps_forget(struct draft *d);
/* Stores the gaps that follow from the map of the shards and from a restore, so that the map is no longer needed. */
void gaps_settle(struct draft *d);
/* Records what an adoption or a take-over has lost. `map` is the map after that step, and `at` the
 * position before it. */
void gaps_adopt(struct draft *d, const struct shard_map *map, const struct shard_position *at);

#endif

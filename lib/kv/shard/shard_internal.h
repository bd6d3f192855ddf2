/*
 * What the files about shards share:
 *
 *   shard.c          the protocol; shard_map.c has the map
 *   shard_wire.c     the encoding of maps, steps, positions, pages and messages
 *   shard_run.c      applying a step, and purging
 *   shard_adopt.c    the conditions of steps, and the record of an unfinished adoption
 *   shard_disable.c  making an ordinary cluster of the last shard
 *   shard_admit.c    whether a command belongs to this shard
 *   shard_session.c  whether it may continue its session here
 *   shard_grace.c    the ranges whose leases may not end yet
 *   shard_export.c   making a page; shard_import.c applies one
 *   shard_catalog.c  copying users, roles, tokens and the definitions of indexes
 *
 * They have these rows in the system table:
 *
 *   key     value
 *   's' 0   the map
 *   's' 1   the position
 *   's' 2   the ranges of shard_grace.c
 */
#ifndef RAFTKV_KV_SHARD_INTERNAL_H
#define RAFTKV_KV_SHARD_INTERNAL_H

#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/shard/shard_map_internal.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/kv/wire_internal.h"

enum { SHARD_ROW_MAP = 0, SHARD_ROW_POSITION = 1, SHARD_ROW_GRACES = 2 };
enum {
    SHARD_GRACE_MS = 5000,   /* the time in which holders of leases find the owner */
    SHARD_RECHECK_MS = 1000, /* a lease that is due, but may not end yet, is put off by this much */
};

/* ---- shard_wire.c ---- */

enum { SHARD_POSITION_BYTES = 9 * 8 + 2 * 4 + LIMIT_KEY_BYTES + SHARD_CURSOR_BYTES };
int shard_position_append(struct buf *out, const struct shard_position *at);
bool shard_position_read(struct reader *r, struct shard_position *at);

/* Its items and sessions are encoded as for a mirror. The deadline in the row of a lease is the time that is left. */
struct shard_page {
    kv_version version, forgotten; /* of the source */
    struct slice items, sessions;
    struct shard_position next;
    struct slice gaps; /* those of the range; empty for a target in format 3 */
};
/* A page is its items, its sessions, and this tail, which the sizes of the first two end. */
void shard_page_end(struct buf *out, const struct shard_page *p);
bool shard_page_decode(struct slice in,
                       struct shard_page *p); /* does not look into items and sessions */
uint32_t shard_step_rows(struct slice step);  /* for command_weight; it need not be valid */
bool shard_step_adds(struct slice step);      /* it brings keys */

/* ---- shard_run.c ---- */

/* Returns the map as of the state before the entry. After an error it is that of an unsharded store. */
const struct shard_map *draft_shards(struct draft *d);
void shard_position_load(struct draft *d, struct shard_position *at);
/* Makes the entry's version higher than this one. */
void shard_raise_above(struct draft *d, kv_version version);
enum shard_refusal shard_run(struct draft *d, struct slice step, raft_index index);

/* ---- shard_disable.c ---- */

enum shard_refusal shard_disable(struct draft *d, const struct shard_step *step);
/* Adapts a map that has just been founded to the one that the cluster has had before, if any. */
void shard_continue_former_map(const struct state_header *h, struct shard_map *map);

/* ---- shard_admit.c ---- */

/* Returns 0, or the status with which this shard refuses the command. */
int shard_admit(struct draft *d, const struct command *c, bool writes);
/* Returns whether the state has the history of a transaction that was applied at this version. */
bool shard_has_history(struct draft *d, struct slice steps, kv_version version);
/* Returns the first part of the range in which the cluster takes writes, or false if there is none. */
bool shard_served_part(const struct shard_map *map, struct key_range range, struct key_range *part);
bool shard_serves_range(const struct shard_map *map, struct key_range range);

/* ---- shard_session.c ---- */

enum session_tag { SESSION_BASED = 0x80, SESSION_FORKED = 0x81 };

/* Returns whether a write that is no replay may follow this state of its session. */
bool shard_session_continues(struct draft *d, const struct command *c, const struct session *s);
/* Completes the state that a write leaves in its session. `before` is NULL if the write opens that. */
void shard_session_follow(struct draft *d, const struct command *c, const struct session *before,
                          struct session *next);
/* Copies `batch_existed` as it was in the result. */
void shard_session_result(const struct session *s, uint8_t out[BATCH_EXISTED_BYTES]);

/* ---- shard_grace.c ---- */

void shard_grace_begin(struct draft *d, struct key_range range);
bool shard_lease_may_end(struct draft *d, struct slice home);

/* ---- lease_rows.c ---- */

/* Gives each of these leases a home on the side of the range's borders where its keys are, as far as one entry may.
 * Returns false if one has keys on both sides. `ids` is as in struct shard_failure. */
bool leases_rehome(struct draft *d, struct slice ids, struct key_range range);

/* ---- shard_import.c, shard_catalog.c ---- */

enum shard_refusal shard_import(struct draft *d, struct shard_position *at, struct slice page,
                                raft_index index);
enum shard_refusal shard_catalog_import(struct draft *d, struct slice data);

#endif

/*
 * Another shard, as a script. As for a mirror (partner.h), clients propose the steps, which race with their other
 * writes. The keys from the plan's border on are offered, sealed, thawed, given away and purged, and later come back.
 * The partner writes no key, but its versions raise the shift.
 *
 * This checks the shortcuts of the replica: puts that are answered at their commit, the read cache, and the map after a
 * restart or a snapshot. Transactions, leases and indexes in moves are left to lib/check/nodes.
 */
#ifndef RAFTKV_SIM_SHARDS_H
#define RAFTKV_SIM_SHARDS_H

#include "lib/kv/shard/shard.h"

struct sim;
struct sim_node;
struct sim_record;
struct sim_expected;
struct state;

/* The model of the range and of its last move. */
struct sim_range {
    enum move_state state;
    bool foreign;
    uint64_t id, pages;
    kv_version sealed, epoch;
};

struct sim_shard_step {
    enum shard_step_kind kind;
    struct sim_range seen; /* what it was chosen for */
    kv_version version;    /* the partner's */
};

/* Returns true if it has made the request a step. After the faults, the steps only end an offer. */
bool sim_draw_shard(struct sim *s, struct sim_record *r);
void sim_shard_encode(const struct sim *s, const struct sim_shard_step *step, struct buf *out);
/* Returns the number of keys that new requests use. After the faults, those are the ones that never move. */
uint32_t sim_keys_in_use(const struct sim *s);
/* Returns what the server would give the replica as `served_revision`. Its copy of the map may be behind. */
uint64_t sim_served_revision(struct sim_node *n, const struct sim_record *r);

void sim_model_shard(struct sim *s, const struct sim_shard_step *step, struct sim_expected *out);
/* These describe the state after the entry. The second returns the error with which it refuses the write, or 0. */
bool sim_model_owns(const struct sim *s, raft_index index, uint32_t key);
int sim_model_misplaced(const struct sim *s, raft_index index, const struct sim_record *r);
/* Compares the node's map with the model. Returns 0, or an error from the base. */
int sim_model_map(struct sim_node *n);

#endif

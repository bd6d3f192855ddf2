/*
 * The state of one simulated run, shared by these files:
 *
 *   world.c    the settings of a run, its random phase, and the operator
 *   shard.c    a cluster: its log, and the state that applies it, flushes and restarts
 *   link.c     what leaders do for moves, and the network between them
 *   clients.c  the writes, their retries, and the check of their answers
 *   model.c    the store as one cluster would hold it, and the checks against that
 *   ending.c   the phase without faults, in which everything must come to an end
 */
#ifndef RAFTKV_TRIO_TRIO_INTERNAL_H
#define RAFTKV_TRIO_TRIO_INTERNAL_H

#include "lib/base/prng.h"
#include "lib/check/pair/parts.h"
#include "lib/check/sim/base_map.h"
#include "lib/check/trio/trio.h"
#include "lib/kv/auth/auth.h"
#include "lib/kv/shard/shard_page.h"

enum {
    SHARDS = 3,
    CLIENTS = 6,
    KEYS_MAX = 30,
    LEASES_MAX = 8, /* in a shard that has imported none */
    LEASES_SPACE = 256,
    TTL_MAX_MS = 12000,
    PARCELS_MAX = 12,
    TEXT_BYTES_MAX = 1 << 30,
};

struct logged {
    struct entry *entry;
    uint64_t outcome; /* a hash of the result and the state, which a restart must reproduce */
};

struct shard {
    const char *name;
    struct digest id;
    struct base_map *base;
    struct state *state;
    struct auth *auth; /* follows state_auth_changes, as the server's copy does */
    bool
        base_ahead; /* the base has the oldest frozen memtable, and the state does not know that yet */
    struct logged *log; /* entry i is log[i - 1] */
    raft_index last;
    uint64_t clock_ms; /* cluster time */
    /* These are as of the last entry that has been checked. */
    struct shard_map *map;
    kv_version version;
    /* The present leader remembers these. */
    kv_version target_version;
    enum move_outcome failure;
    bool wants_whole_catalog;
};

/* A message on its way to a cluster, or a step on its way into that cluster's log. */
struct parcel {
    enum parcel_kind { PARCEL_REQUEST, PARCEL_REPLY, PARCEL_STEP } kind;
    struct shard *from, *to;
    uint64_t revision; /* of the map in the request */
    struct buf bytes;
};

struct request {
    struct entry *command;       /* encoded */
    const struct shard *applied; /* NULL: nowhere yet */
    bool may_fork; /* it can run in two shards, and format 3 then continues its session in both */
    struct apply_result result;
};

struct client {
    kv_version version; /* of the last write of its session */
    uint32_t session;
    uint64_t seq;
    uint64_t near;  /* the number of a key around which it writes */
    size_t request; /* the last one, if seq > 0 */
    bool answered;
};

/* An event. Keys and values are represented by hashes of the rows. */
struct change {
    kv_version version, created;
    uint64_t writes, lease;
    uint64_t row;   /* 0 after a delete */
    uint64_t event; /* also covers the former row */
};

struct model_key {
    uint8_t name[LIMIT_KEY_BYTES];
    size_t name_len;
    struct change *changes; /* the first stands for the time before any event */
    size_t count;
};

struct model_lease {
    uint64_t id, ttl_ms;
    uint64_t renewed_ms; /* in true time */
    const struct shard *renewed_at;
    struct slice home;
    uint64_t spared_ms; /* it must not end before this time, because its range was not served */
};

/* What differs between runs. */
struct settings {
    struct state_options state;
    struct shard_page_limits pages;
    uint32_t keys, actions;
    uint32_t fault_percent; /* of the messages and steps that are delayed, repeated or lost */
    uint32_t lease_percent; /* of the calls that could use a lease */
    uint64_t keep_ms, keep_bytes, target_bytes;
    bool forgets_sessions, cancels;
    bool mixed; /* some clusters use format 3, which gives fewer guarantees */
};

struct trio {
    struct prng prng;
    struct settings settings;
    uint64_t now_ms; /* true time */
    struct shard shards[SHARDS];
    struct parcel parcels[PARCELS_MAX];
    size_t parcel_count;
    struct client clients[CLIENTS];
    uint32_t sessions;
    struct request *requests;
    size_t request_count;

    struct model_key keys[KEYS_MAX]; /* in order */
    struct model_lease leases[LEASES_SPACE];
    size_t lease_count;
    uint64_t catalog; /* a hash */

    pair_tracer *trace;
    uint64_t *counts;
    char *violation;
};

#define ONE_OF(t, ...)                                                                             \
    ((const uint32_t[]){__VA_ARGS__})[pick(t, sizeof((uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t))]

static inline uint64_t pick(struct trio *t, uint64_t bound)
{
    return prng_below(&t->prng, bound);
}

static inline bool one_in(struct trio *t, uint32_t n)
{
    return prng_chance(&t->prng, 1, n);
}

static inline struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static inline struct slice name_of(const struct model_key *key)
{
    return slice_of(key->name, key->name_len);
}

/* Until they have joined the store, the other clusters have none of its keys. */
static inline bool in_store(const struct trio *t, const struct shard *s)
{
    return s == t->shards || s->map->revision > 0;
}

static inline struct shard *shard_named(struct trio *t, struct digest id)
{
    for (struct shard *s = t->shards; s < t->shards + SHARDS; s++)
        if (digest_equal(s->id, id))
            return s;
    return NULL;
}

/* ---- world.c ---- */

/* Records a violation, unless there is one already. The run ends after the present action. */
void trio_fail(struct trio *t, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void trio_trace(struct trio *t, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Records a violation if a call of the state has failed, and returns whether it has succeeded. */
bool trio_expect(struct trio *t, int code, const struct err *err);
void trio_pass_time(struct trio *t, uint64_t ms);
struct shard *trio_owner(struct trio *t, struct slice key); /* NULL while the key changes hands */
void trio_begin_move(struct trio *t, struct shard *source, struct shard *target,
                     struct key_range range);

/* ---- shard.c ---- */

void trio_shard_init(struct trio *t, struct shard *s);
void trio_shard_release(struct shard *s);
/* Adds the times to a command, appends it to the log, and checks the state that follows. */
struct apply_result trio_commit(struct trio *t, struct shard *s, struct command c);
void trio_elect(struct trio *t, struct shard *s);
void trio_tick(struct trio *t, struct shard *s); /* with the leader's other housekeeping */
void trio_restart(struct trio *t, struct shard *s);
void trio_flush(struct shard *s); /* the base then has the whole log */

/* ---- link.c ---- */

void trio_poll(struct trio *t, struct shard *from, struct shard *to);
void trio_propose(struct trio *t, struct shard *s,
                  const struct shard_step *step); /* now or later */
void trio_deliver_one(struct trio *t);            /* one of the parcels that were delayed */

/* ---- clients.c ---- */

void trio_write(struct trio *t);
void trio_retry(struct trio *t); /* each client repeats its last request */
void trio_repeat_old(struct trio *t);
void trio_change_users(struct trio *t, struct shard *s);

/* ---- model.c ---- */

void trio_model_init(struct trio *t);
void trio_model_release(struct trio *t);
/* Takes the effects of a cluster's last entry into the model, and checks the cluster against that. */
void trio_follow(struct trio *t, struct shard *s, const struct command *c,
                 const struct apply_result *result);
void trio_audit(struct trio *t, struct shard *s); /* also checks the histories that its map names */
uint64_t trio_catalog(struct trio *t, struct shard *s); /* returns a hash */

/* ---- ending.c ---- */

void trio_end(struct trio *t);

#endif

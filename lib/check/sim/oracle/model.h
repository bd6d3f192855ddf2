/*
 * The clients' requests, and the reference model of the state that the committed log produces.
 *
 * - model.c: applies the log, and checks results and responses
 * - model_state.c: compares states, reads and files with the model
 * - model_txn.h: transactions, leases, locks and history
 * - auth.h: users, roles and tokens
 * - indexes.h: secondary indexes
 * - partner.h: the steps of a mirror
 * - shards.h: the steps of a shard
 */
#ifndef RAFTKV_SIM_MODEL_H
#define RAFTKV_SIM_MODEL_H

#include "lib/check/sim/index/indexes.h"
#include "lib/check/sim/mirror/partner.h"
#include "lib/check/sim/shard/shards.h"
#include "lib/check/sim/sim.h"
#include "lib/check/sim/txn/model_txn.h"
#include "lib/replica/replica.h"

struct sim;
struct sim_node;
struct sim_op;

enum { SIM_VALUE_BYTES = 1024 }; /* maximum size of a value */

enum sim_op_kind {
    SIM_PUT,
    SIM_DELETE,
    SIM_BATCH,
    SIM_TXN,
    SIM_UPGRADE,
    SIM_PREFER, /* `key` is the number of the zone */
    SIM_MIRROR,
    SIM_SHARD,
    SIM_GET,
    SIM_SCAN,
    SIM_LOOK,   /* a transaction that only reads */
    SIM_LEASES, /* reads all leases and queues */
    SIM_LOOKUP, /* in an index */
};

static inline bool sim_kind_writes(enum sim_op_kind kind)
{
    return kind < SIM_GET;
}

static inline bool sim_kind_is_step(enum sim_op_kind kind)
{
    return kind == SIM_MIRROR || kind == SIM_SHARD;
}

static inline bool sim_is_session_error(int status)
{
    return status == ERR_SESSION_UNKNOWN || status == ERR_SEQ_OLD || status == ERR_SEQ_REUSED;
}

enum { SIM_SPAN_MAX = 12 }; /* maximum keys in a batch; their flags need more than one byte */

static inline uint32_t sim_batch_bits(const uint8_t existed[BATCH_EXISTED_BYTES])
{
    return existed[0] | (uint32_t)existed[1] << 8;
}

struct sim_scan {
    uint8_t prefix, start, end, after; /* key numbers, or SIM_NO_KEY */
    bool reverse, keys_only;
    bool sliced; /* it reads the whole range, in slices of `limit` present or absent keys */
    uint32_t limit, bytes_max;
};

struct sim_command { /* a command with the memory that it points to; release `writes` after use */
    struct command command;
    char client[COMMAND_CLIENT_BYTES];
    uint8_t value[SIM_VALUE_BYTES];
    struct buf writes;
};

/* A client's logical request, which may take several attempts. Records are numbered from 1. */
struct sim_record {
    enum sim_op_kind kind;
    uint32_t client, key;
    struct identity who;
    uint32_t span;    /* SIM_BATCH: the number of consecutive keys, starting at `key` */
    uint32_t deletes; /* SIM_BATCH: bit i means that key + i is deleted */
    uint32_t session; /* 0: none */
    uint64_t seq;
    bool has_since;
    kv_version since;
    struct sim_txn *txn; /* SIM_TXN and SIM_LOOK */
    enum command_condition condition;
    uint64_t expected;
    enum replica_read_mode mode;
    uint64_t max_stale_us;
    raft_index min_index;
    kv_version at; /* not 0: it reads the past */
    struct sim_scan scan;
    struct sim_query query;
    struct sim_mirror_step step;
    struct sim_shard_step shard;
    uint32_t value_bytes;
    struct sim_document *document; /* its value, or NULL */
    raft_index floor;              /* the model's floor when the request began */
    uint64_t asked_us;
    raft_index applied; /* the first entry that contains the request; 0: none yet */
    bool told_failed;   /* the client was told that it was not applied */
};

/* ---- the reference model ---- */

struct sim_expected { /* the expected result of an entry */
    uint64_t timestamp_ms;
    raft_term term;
    uint32_t crc;
    int32_t status;
    bool replayed, existed;
    uint32_t batch_existed; /* bit i: write i is a delete, and the key existed */
    uint64_t version;
    uint64_t turn;
    bool is_txn;
    uint32_t refused_step;
    kv_version oldest;                     /* the oldest version that its results show */
    uint32_t first_outcome, outcome_count; /* in sim_model.outcomes */
};

struct sim_versions {
    struct sim_version *items;
    size_t count, space;
};

struct sim_session {
    uint64_t user; /* 0 also stands for a member */
    uint32_t name; /* its client id is c<name>, which other users may have too */
    char stored[COMMAND_CLIENT_BYTES + 1]; /* what a state calls it */
    bool lives;
    uint64_t seq, record;
    uint64_t used_ms;
    kv_version base;            /* see lib/kv/shard/shard_session.c */
    raft_index used;            /* the last entry that used it */
    struct sim_expected result; /* the result for sequence number `seq` */
};

struct sim_after { /* the state after an entry, except for the rows */
    uint64_t time_ms, sessions_sum, members_sum;
    uint64_t record; /* the last write that had a session */
    uint32_t sessions;
    uint32_t auth_changes, index_changes; /* so far */
    struct state_header header; /* the part that the model computes; see sim_model_header */
    uint64_t header_sum, leases_sum;
    bool is_tick;
    uint64_t keep_bytes, standby_bytes, standby_version; /* those of that tick */
    uint64_t epoch;                                      /* of the mirror */
    struct sim_range range;
};

struct sim_model {
    raft_index applied;
    raft_index advanced;          /* the last entry that has changed the shift or the role */
    struct sim_after now, *after; /* by index */
    size_t after_space;
    uint32_t members;                  /* set of members */
    uint32_t ports[SIM_NODES_MAX + 1]; /* the port in each member's address */
    struct sim_expected *results;      /* by index */
    size_t results_space;
    struct sim_versions keys[SIM_KEYS_MAX];
    struct sim_moment entry;
    struct sim_outcomes outcomes;
    struct sim_leases leases;
    struct sim_history history;
    struct sim_auth auth;
    struct sim_catalogs catalogs;
    struct sim_session *sessions; /* by number */
    uint32_t session_count, sessions_space;
    struct sim_record *records; /* by number */
    uint64_t record_count, records_space;
    raft_index floor; /* the highest index that any response has revealed to a client */
};

/* keys.c */
struct slice sim_key(uint32_t key); /* empty for SIM_NO_KEY */
bool sim_key_is(struct slice text, uint32_t key);
uint32_t sim_key_number(struct slice text); /* SIM_NO_KEY if no client uses that key */
struct slice sim_value_text(const struct sim *s, struct sim_value value,
                            uint8_t out[SIM_VALUE_BYTES]);
bool sim_value_is(const struct sim *s, struct slice text, struct sim_value value);
struct slice sim_client_id(uint32_t name, char out[COMMAND_CLIENT_BYTES]);
enum command_need sim_need(const struct sim_record *r);
void sim_command_make(const struct sim *s, struct sim_command *out, const struct sim_record *r,
                      uint64_t record);

/* model.c */
void sim_model_apply(struct sim *s, const struct entry *e);
void sim_model_result(struct sim_node *n, const struct entry *e, const struct apply_result *r);
/* returns the record's number */
uint64_t sim_model_record(struct sim *s, const struct sim_record *r);
uint32_t sim_model_session(struct sim *s, uint64_t user);
void sim_model_told(struct sim *s, const struct sim_op *op, bool replayed);
void sim_model_answered(const struct sim_node *n, const struct sim_op *op,
                        const struct apply_result *r);
uint32_t sim_model_session_of(struct sim *s, struct slice stored);
struct sim_version sim_model_version(const struct sim *s, uint32_t key, kv_version at);
kv_version sim_model_version_of(const struct sim *s, raft_index index); /* of an applied entry */
/* These change a key in the entry that is being applied. The latter returns whether it existed. */
struct sim_version sim_model_put(struct sim *s, uint32_t key, struct sim_value value,
                                 uint64_t lease);
bool sim_model_delete(struct sim *s, uint32_t key, bool expired);
/* Takes back the entry's changes of keys, and returns the leases to what they were `before`. */
void sim_model_undo(struct sim *s, const struct sim_leases *before);
void sim_model_end(struct sim *s);
void sim_model_free(struct sim *s);

/* model_state.c */
extern const struct sim_scan sim_scan_all;
uint64_t sim_members_sum(const struct membership *m);
uint64_t sim_session_sum(uint32_t number, const struct sim_session *one);
/* Compares a row's version and timestamp, and the given parts. */
enum { SIM_ROW_VALUE = 1, SIM_ROW_COUNTS = 2 };
bool sim_row_is(const struct sim *s, const struct row *row, const struct sim_version *want,
                unsigned parts);
/* These read from the state machine, check the result, and return its code. A refusal that the
 * model expects is not an error. `at` is 0 for the present, which the model has at `index`. */
int sim_model_get(struct sim_node *n, uint32_t key, kv_version at);
int sim_model_scan(struct sim *s, struct state *state, raft_index index, const struct sim_scan *q,
                   kv_version at);
void sim_model_state(struct sim_node *n); /* checks all rows against the model */
void sim_model_image(const struct sim_node *n, const struct state_image *image,
                     struct digest sessions);
void sim_model_expired(const struct sim_node *n, uint64_t time_ms, size_t count);

#endif

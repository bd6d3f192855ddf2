/*
 * The model's part for transactions, leases and the history.
 *
 * - model_txn.c: what transactions decide and write
 * - model_spans.c: comparisons and range reads
 * - model_results.c: compares the results of transactions with the model's
 * - model_leases.c: leases, the queues of locks, and ticks
 * - model_history.c: events, the state's header, and trimming
 */
#ifndef RAFTKV_SIM_MODEL_TXN_H
#define RAFTKV_SIM_MODEL_TXN_H

#include "lib/check/sim/txn/txn.h"

struct sim_node;
struct sim_expected;

enum { SIM_KEYS_MAX = 24, SIM_NO_KEY = SIM_KEYS_MAX };

/* A key as it is from `version` on. */
struct sim_version {
    kv_version version;     /* 0: it was never written */
    struct sim_value value; /* none: it is absent */
    uint64_t timestamp_ms;
    kv_version created;
    uint64_t writes, lease;
    bool expired;
    uint16_t step; /* as in struct event */
};

/* The entry that the model is applying. */
struct sim_moment {
    raft_index index;
    raft_term term;
    kv_version version;
    uint64_t time_ms, wall_ms;
    uint64_t asked_us, written_us; /* when its request reached the leader, and it reached a disk */
    uint32_t changed;              /* the set of keys that it has changed so far */
    uint16_t step;                 /* the number of its operations that have done so */
    uint32_t index_rows;           /* the entries and lists of indexes that it has changed */
    struct identity who;
    uint64_t owner; /* of the leases that it grants */
    /* Whether the delete limit lifts the bounds on deleting. No run has enough keys to reach such a
     * limit. */
    bool has_room;
};

/* ---- transactions ---- */

/* The state as of version `at`, in which the keys of the set `own` are those of the next version. */
struct sim_view {
    kv_version at;
    uint32_t own;
};

struct sim_rows {
    struct sim_view view;
    uint8_t count, keys[SIM_KEYS_MAX];
};

struct sim_outcome { /* the expected result of one step */
    const struct sim_step *step;
    bool flag;
    uint64_t number;
    struct sim_version row;
    struct sim_rows rows;
};

struct sim_outcomes {
    struct sim_outcome *items;
    size_t count, space;
};

void sim_model_txn(struct sim *s, const struct command *c, const struct sim_txn *t,
                   struct sim_expected *out);
/* Evaluates a transaction that only reads, after an applied entry. The caller drops its outcomes. */
void sim_model_txn_read(struct sim *s, const struct sim_txn *t, raft_index index,
                        struct sim_expected *out);

uint32_t sim_span_keys(const struct sim_step *step); /* the set of all keys in its span */
struct sim_version sim_view_find(const struct sim *s, struct sim_view view,
                                 uint32_t key); /* or zeroes */
struct sim_rows sim_view_rows(const struct sim *s, struct sim_view view, uint32_t keys);
bool sim_rows_compare(const struct sim *s, const struct sim_rows *rows,
                      const struct sim_step *step);
/* Reduces the rows of a span to the answer of a range read. Returns whether the limit has cut it. */
bool sim_rows_select(const struct sim *s, struct sim_rows *rows, const struct range_query *q);

/* These compute results with the state machine, check them, and return its code. */
int sim_model_txn_results(struct sim_node *n, const struct entry *e, const struct apply_result *r);
int sim_model_look(struct sim_node *n, const struct sim_txn *t);

/* ---- leases and waiters ---- */

struct sim_lease {
    uint64_t id, ttl_ms, deadline_ms;
    uint64_t owner;      /* a user, or 0 */
    uint64_t safe_us;    /* in true time, it must not run out before this */
    uint32_t keys;       /* the set of keys that were given it; a plain put may have taken some */
    bool own;            /* it ends with its only key */
    bool urgent;         /* a tick ends it before the others */
    bool ended, expired; /* it has ended, but some of its keys are left */
};

struct sim_waiter {
    uint64_t id, deadline_ms;
    uint32_t key;
    uint64_t turn_us; /* since when it is first and its key is free; 0: that is not so */
    bool urgent;
};

enum { SIM_LEASES_MAX = 32, SIM_WAITERS_MAX = 16 };

struct sim_leases {
    size_t count, waiter_count;
    uint64_t last;
    struct sim_lease items[SIM_LEASES_MAX];     /* by id */
    struct sim_waiter waiters[SIM_WAITERS_MAX]; /* in order of arrival */
};

struct sim_lease *sim_model_lease(struct sim *s, uint64_t id); /* NULL if it has ended */
/* `id` is 0 unless the client has chosen it. Returns 0, or the status that refuses the lease. */
int sim_model_grant(struct sim *s, uint64_t id, uint64_t ttl_ms, struct sim_lease **out);
void sim_model_renew(struct sim *s, struct sim_lease *l);
/* Returns the number of keys that it deleted, and sets *more if some are left for ticks. */
uint32_t sim_model_revoke(struct sim *s, struct sim_lease *l, bool *more);
void sim_model_attach(struct sim_lease *l, uint32_t key);
/* Called when a key that has this lease, or 0, is deleted or gets another one. */
void sim_model_detach(struct sim *s, uint64_t id, uint32_t key);
bool sim_model_is_first(struct sim *s, uint32_t key, uint64_t waiter);
bool sim_model_wait(struct sim *s, uint32_t key, uint64_t waiter); /* false: too many waiters */
/* Runs the step TXN_KEEP_PLACES, and returns the number of its result. */
uint64_t sim_model_keep_places(struct sim *s, const struct sim_step *step);
void sim_model_leave(struct sim *s, uint32_t key, uint64_t waiter);
bool sim_model_has_urgency(const struct sim *s); /* the format has an order of urgent deadlines */
void sim_model_tick(struct sim *s);
/* Ends an entry. Returns what apply_result.turn must be. */
uint64_t sim_model_leases_settle(struct sim *s);
uint64_t sim_model_turn_us(struct sim *s, uint32_t key, uint64_t waiter); /* or UINT64_MAX */
/* Reads all leases, their keys and all queues, checks them, and returns the state machine's code. */
int sim_model_read_leases(struct sim *s, struct state *state, raft_index index);

/* ---- history ---- */

struct sim_change { /* an event */
    kv_version version;
    uint32_t key;
    uint64_t time_ms;
};

struct sim_group { /* of events that are trimmed together */
    kv_version last;
    uint64_t first_ms, last_ms, bytes;
    bool closed;
};

struct sim_history {
    struct sim_change *changes;
    size_t count, space;
    struct sim_group *groups;
    size_t group_count, group_space, trimmed;
    raft_index checked;         /* the last entry that some node has applied */
    struct state_header header; /* that node's header afterwards */
    kv_version floor_before;    /* the floor when the wait for the next trimming began */
};

void sim_model_trim(struct sim *s, uint64_t keep_bytes);
void sim_model_history_settle(struct sim *s); /* ends an entry */
void sim_model_header(const struct sim_node *n, const struct state_header *h, raft_index index);
/* In the calm phase, checks that leases and waiters end and the history is trimmed on time. */
void sim_leftovers_end(struct sim *s);

#endif

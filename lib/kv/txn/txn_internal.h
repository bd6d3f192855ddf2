/* What the files about transactions share with each other and with the encoding of commands. */
#ifndef RAFTKV_KV_TXN_INTERNAL_H
#define RAFTKV_KV_TXN_INTERNAL_H

#include <bsd/sys/tree.h>

#include "lib/kv/auth/auth.h"
#include "lib/kv/txn/txn.h"

enum { TXN_RANGE_ROWS = 10000, TXN_NUMBER_BYTES = 24 /* an int64_t as text */ };

/* ---- txn.c ---- */

enum txn_trait {
    CONDITION = 1 << 0,
    WRITES = 1 << 1, /* its key, or its span */
    ALONE = 1 << 2,
    NEEDS_KEY = 1 << 3,
    HAS_BOUNDS = 1 << 4, /* in `key` and `value` */
    HAS_SPAN = 1 << 5,   /* in `key` and `end` */
    HAS_VALUE = 1 << 6,
    HAS_NUMBER = 1 << 7,
    HAS_LEASE = 1 << 8,
    HAS_TTL = 1 << 9,
    HAS_HOME = 1 << 10, /* an optional key */
};
struct txn_traits {
    unsigned has;   /* enum txn_trait */
    unsigned flags; /* those of enum txn_flag that it may have */
};
extern const struct txn_traits txn_traits[TXN_KINDS];

/* The size that is assumed for a value that a put keeps. */
enum { TXN_KEPT_BYTES = LIMIT_VALUE_BYTES_DEFAULT };

static inline bool txn_step_writes_key(const struct txn_step *s)
{
    return (txn_traits[s->kind].has & WRITES) && s->end.len == 0;
}

static inline bool txn_step_deletes_range(const struct txn_step *s)
{
    return s->kind == TXN_DELETE_RANGE || (s->kind == TXN_CLEAR && s->end.len > 0);
}

enum { TXN_RANGE_BYTES = 5 * 8 + 2 };
bool txn_range_valid(struct slice options); /* the value of a TXN_RANGE */
uint32_t txn_rows(struct slice steps);      /* for command_weight; the steps need not be checked */
bool txn_is_lock(struct slice steps); /* they have the form that enum command_queue requires */

/* ---- txn_pack.c ---- */

enum { TXN_PACKED = 128 }; /* the lowest first byte of a packed step */
bool txn_packed_next(struct slice *rest, struct txn_step *step); /* as txn_step_next */

/* ---- auth_change.c ---- */

/* Decodes the value of a TXN_AUTH, and returns whether it is a valid change. */
bool auth_change_decode(struct slice value, struct auth_change *c);

/* ---- txn_condition.c; these ignore the draft's own writes, and `at` 0 is the present ---- */

struct draft;

/* Calls `emit` for the rows of a span, and returns its first result that is not 0. */
int txn_visit(struct draft *d, struct span span, kv_version at, unsigned parts, range_emitter *emit,
              void *argument);

/* What a transaction has read. */
struct txn_budget {
    const struct state_options *options;
    uint64_t rows, bytes;
    bool wide; /* format 4, which counts the following apart */
    uint64_t span_rows, span_bytes, returned_bytes;
};
/* Adds a row that the step reads. Returns ERR_TOO_LARGE if a bound is then exceeded. */
int txn_charge(struct txn_budget *b, const struct txn_step *s, const struct row *row);
/* The same for the rows that a range returns, each of which has txn_returned_bytes. */
int txn_charge_returned(struct txn_budget *b, uint64_t bytes);
static inline uint64_t txn_returned_bytes(const struct row *row)
{
    return LIMIT_RETURNED_ROW_BYTES + row->key.len + row->value.len;
}

struct txn_finding {
    bool held;
    kv_version version; /* of the last key of the condition's span; 0 if there is none */
};
/* These test one condition, or all those of a nested transaction. They return 0, or ERR_TOO_LARGE if
 * they have a budget and exceed it. */
int txn_test(struct draft *d, const struct txn_step *s, kv_version at, struct txn_budget *budget,
             struct txn_finding *found);
int txn_test_nested(struct draft *d, struct slice steps, kv_version at, struct txn_budget *budget,
                    bool *held);

/* ---- txn_view.c ---- */

/* The keys as an operation of a transaction saw them, rebuilt from the history. */
struct txn_view {
    struct draft *draft;      /* for reading */
    kv_version before, after; /* the versions before and after the transaction */
    /* What the operations have written so far: single keys, and spans that do not overlap. */
    RB_HEAD(written_spans, written_span) keys, cleared;
};
void txn_view_add(struct txn_view *v, struct span written); /* borrows its bounds */
void txn_view_release(struct txn_view *v);
/* Like txn_visit. */
int txn_view_visit(struct txn_view *v, struct span span, unsigned parts, range_emitter *emit,
                   void *argument);

/* ---- txn_run.c, txn_result.c ---- */

struct slice txn_number_text(uint64_t number, char out[TXN_NUMBER_BYTES]);

/*
 * The numbers that a transaction leaves in apply_result.batch_existed, and so in its session. The
 * first byte is 1 if they did not all fit, or if a nested transaction ran. The rest are base-128
 * varints:
 *
 *   refusal by a step     its position
 *   refused TXN_AUTH      the reason
 *   failed condition      for each fence and condition: the version found * 2 + whether it held
 *   grant                 the lease; the same for a put that has a TTL or keeps its lease
 *   clear                 the number of keys
 *   delete                whether the key existed
 *   add                   the sum, created, writes, lease
 *   range delete, revoke  the number of keys, whether there are more
 *   renew                 the TTL
 *   index                 its id, whether anything has changed
 */
struct txn_numbers {
    uint8_t *bytes;
    size_t len;
};
struct txn_numbers txn_numbers_begin(struct apply_result *result);
void txn_numbers_add(struct txn_numbers *n, uint64_t number);
/* The flags in the byte before the numbers. With either of the first two, the numbers are incomplete. */
enum {
    NUMBERS_OVERFLOW = 1 << 0,
    NUMBERS_CUT_BY_BASE = 1 << 1, /* see shard/shard_session.c */
    /* The entry has taken no version, so its result has the version before it. */
    NUMBERS_UNVERSIONED = 1 << 2,
};
void txn_numbers_give_up(struct txn_numbers *n); /* the results will come from the history */

static inline bool txn_put_learns_lease(const struct txn_step *put)
{
    return put->ttl_ms != 0 || (put->flags & TXN_KEEP_LEASE);
}

/* Appends results, reading the state before the transaction as of version `before`. `d` is a draft
 * for reading, or NULL as the state may be for txn_results. */
int txn_results_at(struct draft *d, struct slice steps, const struct apply_result *result,
                   kv_version before, struct buf *out, struct err *err);

#endif

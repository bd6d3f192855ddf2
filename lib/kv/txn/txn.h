/*
 * Transactions, and their results.
 *
 * A transaction is a list of steps: fences, conditions, and the operations of two branches. Every
 * write that is more than a lone put, delete or batch is a transaction: a put with a lease, an
 * addition, a range delete, a call on a lease, and any write behind a fence.
 *
 * All fences and conditions see the state before the transaction. If a fence does not hold, the
 * transaction is refused with ERR_PRECONDITION_FAILED. Otherwise the operations of TXN_THEN run if
 * all conditions hold, and those of TXN_ELSE if not. A failed condition without an else branch is
 * a refusal too. A transaction that is refused changes nothing.
 *
 * An operation may be a nested transaction. Its conditions too see the state before the outermost
 * one, it has no fences, and a failed condition never refuses it.
 */
#ifndef RAFTKV_KV_TXN_H
#define RAFTKV_KV_TXN_H

#include "lib/kv/range.h"

enum txn_part { TXN_FENCE = 0, TXN_IF = 1, TXN_THEN = 2, TXN_ELSE = 3, TXN_PARTS };

/* The comments name the fields of struct txn_step that a kind uses. The others must be zero. */
enum txn_kind {
    /* Fences and conditions. */
    TXN_VERSION = 1, /* key, number: the key has this version; 0 means that it is absent */
    TXN_PRESENT = 2, /* key */
    TXN_VALUE = 3,   /* key, value: the key exists and has this value */
    /* key, end, field, relation, and value or number (an int64_t): the relation holds between the
     * field and the operand, for each key of the span. If the span has no key, the numeric fields
     * count as 0, and a comparison of the value does not hold. */
    TXN_COMPARE = 4,
    /* The branch has no operations. It must be the only step of TXN_ELSE. */
    TXN_NOTHING = 5,
    /* Operations. If two of them can both run, they must not write the same key, unless both delete
     * it and one of them is a TXN_CLEAR. */
    TXN_GET = 6, /* key; it sees the operations before it */
    /* key, value, and at most one of lease and ttl_ms. With ttl_ms the key gets a lease of its own,
     * which also ends when the key, while it has that lease, is deleted or gets another one. It stops
     * being the key's own once a second key is attached to it. It may have any flags. */
    TXN_PUT = 7,
    TXN_DELETE = 8, /* key */
    TXN_ADD = 9,    /* key, number (an int64_t), lease or ttl_ms as for a put, and a flag */
    TXN_RANGE = 10, /* see txn_range_append; unless it has `at`, it sees the operations before it */
    TXN_CLEAR = 11, /* key, end, the flag TXN_FORMER: deletes all keys of the span */
    TXN_NESTED = 12, /* value: the encoded steps of a transaction, which may be none */
    /* Each of the following must be the only step of its transaction, apart from fences. From format 4 on, there may
     * be several renewals. */
    TXN_DELETE_RANGE = 13, /* from key up to, but not including, value; empty means unbounded */
    TXN_GRANT = 14,  /* ttl_ms; lease, if the client chooses the id; key, which selects its shard */
    TXN_RENEW = 15,  /* lease */
    TXN_REVOKE = 16, /* lease */
    /* number: clients of etcd can no longer read or watch older versions. It removes no history. */
    TXN_COMPACT = 17,
    /* number: this entry gets that version, unless its own is higher, and the history begins there.
     * It is refused if a key exists, or if one has ever been written in format 3. */
    TXN_ADVANCE = 18,
    TXN_AUTH = 19,  /* see auth_change_append; it cannot have fences either */
    TXN_INDEX = 20, /* see index_create_append */
    /* Format 4. Sets state_header.over_quota if `number` is not 0, and clears it otherwise. */
    TXN_ALARM = 21,
    TXN_KEEP_PLACES = 22, /* format 7; value: the waiters of locks, as lease/places.h describes */
    TXN_KINDS
};

enum txn_flag {
    TXN_FORMER = 1 << 0, /* the result has the rows that were replaced or deleted */
    /* A put with one of these needs the key to exist, and must not give that part itself. */
    TXN_KEEP_VALUE = 1 << 1,
    TXN_KEEP_LEASE = 1 << 2,
    /* An addition keeps the lease of its key, and a key without a lease gets `ttl_ms`. The flag
     * needs format 7, and an addition without `lease`. */
    TXN_INHERIT_LEASE = 1 << 3,
};

enum txn_relation { TXN_EQUAL = 0, TXN_GREATER = 1, TXN_LESS = 2, TXN_UNEQUAL = 3, TXN_RELATIONS };

struct txn_step {
    enum txn_part part;
    enum txn_kind kind;
    struct slice key, value;
    uint64_t number;
    uint64_t lease;
    uint64_t ttl_ms;
    struct slice end;     /* with `key`, as in struct span */
    unsigned flags;       /* enum txn_flag */
    enum row_field field; /* any but FIELD_KEY in a comparison */
    enum txn_relation relation;
    bool packed; /* it was decoded from the output of txn_pack */
};

static inline struct span txn_span_of(const struct txn_step *step)
{
    return (struct span){step->key, step->end};
}

extern const char *const txn_part_names[TXN_PARTS]; /* as in the API */

enum {
    TXN_FENCES_MAX = 16,
    /* The most steps in each of the other parts, with all that is nested in that part. */
    TXN_STEPS_MAX = LIMIT_BATCH_WRITES,
    TXN_DEPTH_MAX = 32,                                     /* of nested transactions */
    TXN_BYTES_MAX = LIMIT_VALUE_BYTES_CEILING + (60 << 10), /* of the encoded steps */
    /* The encoded results: the values that a transaction may read, and the key of each step. */
    TXN_RESULTS_BYTES_MAX = 2 * TXN_BYTES_MAX + (1 << 20),
    /* The same for a long transaction, whose parts may have LIMIT_LONG_STEPS. */
    TXN_STEP_OVERHEAD_BYTES = 78, /* the most that a step has besides its key, end and value */
    TXN_LONG_BYTES_MAX = LIMIT_LONG_ENTRY_BYTES - (4 << 10),
    TXN_LONG_RESULTS_BYTES_MAX = TXN_LONG_BYTES_MAX + TXN_RESULTS_BYTES_MAX,
};

/* Appends a step to `out`. Steps must be appended in the order of their parts. Returns
 * ERR_TOO_LARGE if the buffer's limit is exceeded, or if the key or `end` is longer than
 * SPAN_BOUND_BYTES. */
int txn_step_append(struct buf *out, const struct txn_step *step);
/* The same for a step of the kind TXN_RANGE. txn_range_of returns the query of such a step. */
int txn_range_append(struct buf *out, enum txn_part part, const struct range_query *query);
struct range_query txn_range_of(const struct txn_step *step);
/* Makes all that follows it in `out` the value of the TXN_NESTED that was appended, without one, at `offset`. */
void txn_nested_close(struct buf *out, size_t offset);
/* Checks encoded steps from any source, and describes a flaw by naming the step as the API does, such
 * as "then[2]: ...". Returns ERR_CONFLICT if a key is written twice, ERR_TOO_LARGE if there are too
 * many steps or levels, and otherwise ERR_BAD_REQUEST. All functions below require checked steps. */
int txn_check(struct slice steps, struct err *err);
/* A transaction is long if it has more steps or bytes than txn_check allows. The steps need not be checked. */
bool txn_is_long(struct slice steps);
int txn_check_long(struct slice steps, struct err *err); /* also accepts a long one */
/* Decodes the next step of one level and advances `*rest`. Returns false at the end. */
bool txn_step_next(struct slice *rest, struct txn_step *step);

/* Initialises `out` with a shorter encoding of the steps, which all functions here understand. Only entries of format 4
 * may have it, and only those without a session, because a session identifies a retry by the bytes of its steps. */
void txn_pack(struct slice steps, struct buf *out);

/* Visits the steps of all levels and branches, each TXN_NESTED before those in it. Initialise it as
 * {.rest = {steps}}. It is also safe for steps that were not checked. */
struct txn_walk {
    struct slice rest[TXN_DEPTH_MAX + 1];
    uint32_t depth;
};
bool txn_walk_next(struct txn_walk *walk, struct txn_step *step);

/* The hash by which a session recognizes a retry. It ignores TXN_INHERIT_LEASE, because an earlier attempt may have
 * been made in format 6. */
uint64_t txn_fingerprint(struct slice steps);

uint32_t txn_step_count(struct slice steps); /* of all levels and branches */
bool txn_only_reads(struct slice steps);
/* What TXN_THEN or TXN_ELSE may do, with all that is nested in it. */
struct txn_branch {
    bool writes, returns_rows;
};
struct txn_branch txn_branch_of(struct slice steps, enum txn_part part);
/* Returns step number `position` of the outermost level, counted from 0 over all parts, and writes its
 * name in the API, such as "then[2]". */
enum { TXN_NAME_BYTES = 24 };
struct txn_step txn_step_at(struct slice steps, uint32_t position, char name[TXN_NAME_BYTES]);

/*
 * ---- results ----
 *
 * What a transaction reads is bounded. It is charged the values that its gets and comparisons see, and
 * those that it keeps or returns as former ones. A range is charged all rows of its span that existed
 * before the transaction, and those that earlier operations have put there, whatever its limit and
 * filters are; their values count unless it does not need them. A row also costs its key, and counts
 * as a row, if its span has an `end`. The first row that costs any bytes always fits. The spans of
 * the ranges of the past may also have at most 10,000 keys in the present.
 *
 * In format 4, those bounds remain only for TXN_GET, TXN_VALUE and TXN_KEEP_VALUE. The other charges
 * count against span_rows_max and LIMIT_SPAN_BYTES, and the rows that may be returned against
 * LIMIT_RETURNED_BYTES. A TXN_CLEAR or a revocation goes beyond the bounds on deleting, which follow, as far
 * as command.delete_limit and the LIMIT_BULK_ constants allow.
 *
 * The apply_result of a transaction has one of these statuses, besides those of sessions and
 * of the checks in auth.h:
 *
 *   0                        `existed` says whether the conditions held. There is one result for
 *                            each operation of the branch that ran. That of a TXN_NESTED is
 *                            followed by those of its own branch that ran.
 *   ERR_PRECONDITION_FAILED  There is one result for each fence and condition.
 *
 * With the following ones there are no results, and txn_refused_step names the step of the outermost
 * level that is the cause, or contains it:
 *
 *   ERR_LEASE_UNKNOWN, ERR_LEASE_EXISTS, ERR_NOT_A_NUMBER, ERR_OVERFLOW
 *   ERR_NOT_FOUND            A put is to keep a part of a key that does not exist.
 *   ERR_COMPACTED            A range is below state_compacted, a compaction is not above the last
 *                            one, or TXN_ADVANCE comes too late.
 *   ERR_FUTURE_VERSION       A range or a compaction names a version that does not exist yet.
 *   ERR_TOO_LARGE            The transaction would read or delete more than state_options.txn_rows_max
 *                            keys in spans, read more than txn_bytes_max, delete more than
 *                            COMMAND_DELETED_BYTES of keys, go on with the span of a TXN_CLEAR after it has
 *                            changed index_rows_max rows of indexes, write a key after index_rows_ceiling
 *                            such rows, or exceed the number of leases or waiters. A range delete or a
 *                            revocation is not refused: it stops at index_rows_step, and sets `flag`.
 *
 * In each case `version` is the version of the state after the entry.
 */
struct txn_result {
    enum txn_part part;
    enum txn_kind kind;
    /* Fence or condition: it held. Get or delete: the key existed. Range delete: the range has more
     * keys. Revoke: the lease has more keys, which later ticks delete. Range: its limit has cut it.
     * Nested transaction: its conditions held. */
    bool flag;
    /* Range delete, clear or revoke: the number of keys deleted. Grant or renew: the TTL in ms. Range:
     * the number of keys in its span. TXN_KEEP_PLACES: see lease/places.h. */
    uint64_t number;
    struct slice rows; /* for row_next: those of a range, or the former ones with TXN_FORMER */
    /* The key is set for each step that has one.
     *   fence, condition  version: the one that was found; 0 if the key was absent. For a span it is that of
     *                     the last key.
     *   get, add          the whole row
     *   put               version, timestamp_ms and lease
     *   delete            version and timestamp_ms
     *   calls on a lease  lease */
    struct row row;
};

uint32_t txn_refused_step(const struct apply_result *result); /* a position, for txn_step_at */
void txn_set_refused_step(struct apply_result *result, uint32_t position);
/* Returns true if txn_results must read the state. That is the case for gets, ranges and former rows, and for more
 * numbers than an apply_result can hold. */
bool txn_results_need_state(struct slice steps, const struct apply_result *result);
/* Appends the encoded results of a transaction that was applied. `s` may be NULL, and any thread
 * may then call this, unless txn_results_need_state is true. Returns ERR_COMPACTED if the history
 * no longer reaches back to the transaction, or an error from the base. */
int txn_results(struct state *s, struct slice steps, const struct apply_result *result,
                struct buf *out, struct err *err);
/* Evaluates a transaction that only reads against the present state, whose version the result
 * gets, and appends its encoded results. */
int txn_read(struct state *s, struct slice steps, struct apply_result *result, struct buf *out,
             struct err *err);
/* Decodes the next result and advances `*rest`. The input may be untrusted: this returns false at
 * the end and at a malformed result, and only in the former case is `*rest` empty. */
bool txn_result_next(struct slice *rest, struct txn_result *result);
/* Returns whether untrusted results are well formed, and are those that the steps call for. */
bool txn_results_fit(struct slice steps, const struct apply_result *result, struct slice results);

#endif

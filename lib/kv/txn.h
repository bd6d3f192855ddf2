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
 */
#ifndef RAFTKV_KV_TXN_H
#define RAFTKV_KV_TXN_H

#include "lib/kv/state.h"

enum txn_part { TXN_FENCE, TXN_IF, TXN_THEN, TXN_ELSE, TXN_PARTS };

/* The comments name the fields of struct txn_step that a kind uses. The others must be zero. */
enum txn_kind {
    /* Fences and conditions. */
    TXN_VERSION = 1, /* key, number: the key has this version; 0 means that it is absent */
    TXN_PRESENT,     /* key */
    TXN_VALUE,       /* key, value: the key exists and has this value */
    /* The branch has no operations. It must be the only step of TXN_ELSE. */
    TXN_NOTHING,
    /* Operations. A branch may write each key only once. */
    TXN_GET, /* key; it sees the operations before it */
    /* key, value, and at most one of lease and ttl_ms. With ttl_ms the key gets a lease of its own,
     * which also ends when the key, while it has that lease, is deleted or gets another one. It stops
     * being the key's own once a second key is attached to it. */
    TXN_PUT,
    TXN_DELETE, /* key */
    TXN_ADD,    /* key, number (an int64_t), and lease or ttl_ms as for a put */
    /* Each of the following must be the only step of its transaction, apart from fences. */
    TXN_DELETE_RANGE, /* from key up to, but not including, value; empty means unbounded */
    TXN_GRANT,        /* ttl_ms */
    TXN_RENEW,        /* lease */
    TXN_REVOKE,       /* lease */
    TXN_KINDS
};

struct txn_step {
    enum txn_part part;
    enum txn_kind kind;
    struct slice key, value;
    uint64_t number;
    uint64_t lease;
    uint64_t ttl_ms;
};

enum {
    TXN_FENCES_MAX = 16,
    TXN_STEPS_MAX = LIMIT_BATCH_WRITES,                     /* in each of the other parts */
    TXN_BYTES_MAX = LIMIT_VALUE_BYTES_CEILING + (60 << 10), /* of the encoded steps */
    /* The encoded results: the values that a transaction may read, and the key of each step. */
    TXN_RESULTS_BYTES_MAX = 2 * TXN_BYTES_MAX + (1 << 20),
};

/* Appends a step to `out`. Steps must be appended in the order of their parts. Returns
 * ERR_TOO_LARGE if the buffer's limit is exceeded, or if the key is longer than LIMIT_KEY_BYTES. */
int txn_step_append(struct buf *out, const struct txn_step *step);
/* Checks encoded steps from any source. Returns ERR_BAD_REQUEST with a message that names the step
 * as the API does, such as "then[2]: ...". All functions below require checked steps. */
int txn_check(struct slice steps, struct err *err);
/* Decodes the next step and advances `*rest`. Returns false at the end. */
bool txn_step_next(struct slice *rest, struct txn_step *step);
bool txn_only_reads(struct slice steps);
/* Returns step number `position`, counted from 0 over all parts, and writes its name in the API,
 * such as "then[2]". */
enum { TXN_NAME_BYTES = 24 };
struct txn_step txn_step_at(struct slice steps, uint32_t position, char name[TXN_NAME_BYTES]);

/*
 * ---- results ----
 *
 * The apply_result of a transaction has one of these statuses, besides those of sessions:
 *
 *   0                        `existed` says whether the conditions held. There is one result for
 *                            each operation of the branch that ran.
 *   ERR_PRECONDITION_FAILED  There is one result for each fence and condition.
 *   ERR_LEASE_UNKNOWN, ERR_NOT_A_NUMBER, ERR_OVERFLOW, ERR_TOO_LARGE (a get or TXN_VALUE would
 *   read more than state_options.txn_bytes_max; any other step would exceed the number of leases
 *   or waiters)
 *                            There are no results, and txn_refused_step names the cause.
 *
 * In each case `version` is the version of the entry.
 */
struct txn_result {
    enum txn_part part;
    enum txn_kind kind;
    /* Fence or condition: it held. Get or delete: the key existed. Range delete: the range has more
     * keys. Revoke: the lease has more keys, which later ticks delete. */
    bool flag;
    /* Range delete or revoke: the number of keys deleted. Grant or renew: the TTL in ms. */
    uint64_t number;
    /* The key is set for each step that has one.
     *   fence, condition  version: the one that was found; 0 if the key was absent
     *   get, add          the whole row
     *   put               version, timestamp_ms and lease
     *   delete            version and timestamp_ms
     *   calls on a lease  lease */
    struct row row;
};

uint32_t txn_refused_step(const struct apply_result *result); /* a position, for txn_step_at */
/* Returns true if txn_results must read the state. That is the case for gets, and for more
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

#endif

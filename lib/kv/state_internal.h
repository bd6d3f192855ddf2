/*
 * The private state of the state machine, shared by these files:
 *
 *   state.c    the life cycle of the state and of its memtables
 *   apply.c    entries, sessions, and lone puts and deletes; batch.c has batches
 *   txn_run.c  transactions, which work on a draft (draft.c); txn_condition.c has what they
 *              read, and txn_result.c rebuilds their results with the help of txn_view.c
 *   bulk.c     the deletes of a very large entry, which packed.c stores
 *   lease.c    leases, and the deadlines that they share with the waiters of lock.c
 *   auth*.c    users, roles and tokens, and the check of each write
 *   index*.c   secondary indexes
 *   mirror*.c  mirrors, with journal.c; see mirror_internal.h
 *   shard*.c   shards; see shard_internal.h
 *   gaps.c     the versions that recoveries have lost
 *   trim.c     the groups in which the history is trimmed
 *   bridge.c   watches that resume from the trimmed history
 *   row.c      one key, now or in the past; scan.c reads ranges, and events.c the history
 *   past.c     the passes over the events that speed up scans of the past
 *   vacancy.c  the ranges of deleted keys that scans skip
 */
#ifndef RAFTKV_KV_STATE_INTERNAL_H
#define RAFTKV_KV_STATE_INTERNAL_H

#include <bsd/sys/queue.h>
#include <stdatomic.h>

#include "lib/kv/bulk_internal.h"
#include "lib/kv/draft_internal.h"
#include "lib/kv/index/index_internal.h"
#include "lib/kv/memtable_internal.h"
#include "lib/kv/past_internal.h"
#include "lib/kv/session_internal.h"
#include "lib/kv/state.h"
#include "lib/kv/vacancy_internal.h"

TAILQ_HEAD(memtable_queue, memtable);

struct state {
    struct state_options options, usual; /* the latter without state_memtable_rows */
    const struct state_base *base;

    raft_index applied;
    raft_term applied_term;
    uint64_t cluster_time_ms;
    struct state_header header;
    struct kv_restored origin; /* no entry may depend on it; see gaps.h */
    struct shared_membership *membership;

    struct memtable_queue tables; /* newest first: the active one, then the frozen ones */
    uint64_t table_number;        /* the active memtable's number; increases even across resets */
    uint32_t frozen;
    uint64_t frozen_bytes, frozen_rows, frozen_overflow, frozen_bulk, frozen_data;
    uint32_t frozen_rows_most; /* the rows in the largest frozen memtable */
    raft_index flushed;
    kv_version flushed_version;
    raft_index ends[STATE_ENDS_MAX]; /* see state_end_at; a ring */
    uint32_t ends_next;
    struct memtable *retired; /* a flushed memtable that each apply shrinks; may be NULL */
    struct hash_index row_hash[TABLES]; /* the newest row of each key in the memtables */
    struct session_table sessions;
    struct {
        struct auth *copy;
        bool loaded;
        bool followed;      /* state_auth_changes has been called */
        struct buf changes; /* the rows that it will return next */
    } auth;
    struct index_catalog indexes;
    /* A copy of the stored map, which is valid if it has the header's revision. It may be NULL. */
    struct shard_map *shards;
    struct draft draft; /* the changes of the entry that is being applied */

    bool viewed;             /* the present operation has called the base's `view` */
    kv_version base_version; /* the version that the base then showed */
    uint32_t steps_back;     /* the events that it has looked up to read the past */
    uint32_t past_keys;      /* the keys whose past it has looked up in the base */
    /* If not 0, a read fails once the sum of those two, or the cost of its passes, exceeds this. They differ
     * between members, so it is never set while an entry is applied. */
    uint32_t past_effort_max;
    struct passes passes;
    struct vacancies vacancies[TABLES];
    uint64_t keys_visited; /* the keys that all scans have visited, even absent ones; for tests */

    struct { /* read by state_limits on other threads */
        _Atomic uint64_t bytes, rows, overflow, bulk, data, applied, flushed;
        _Atomic uint32_t frozen, rows_most;
    } published;
    uint64_t leases_expired;        /* see state_take_expired_leases; it is no part of the state */
    kv_version measured_compaction; /* see state_large_compaction; nor are these three */
    bool compaction_is_large, compaction_is_unreadable;
};

static inline struct memtable *state_active(const struct state *s)
{
    return TAILQ_FIRST(&s->tables);
}

/* Writes a row into the active memtable. */
static inline void state_write(struct state *s, const struct memwrite *w)
{
    if (!w->deleted && !RB_EMPTY(&s->vacancies[w->table].tree))
        vacancies_note_put(&s->vacancies[w->table], w->row.key);
    memtable_write(state_active(s), s->row_hash, w);
}

/* ---- apply.c ---- */

/* Applies an entry, but does not advance the applied index. An error changes nothing. */
int apply_entry(struct state *s, struct entry *e, struct apply_result *result, struct err *err);

/* ---- batch.c, txn_run.c ---- */

/* Applies all writes of a batch, or none of them if the draft fails. */
void batch_apply(struct draft *d, const struct command *c, struct apply_result *result);
/* Puts the changes of a transaction into the draft. */
void txn_apply(struct draft *d, const struct command *c, struct apply_result *result);

/* ---- auth_state.c ---- */

#define STATE_AUTH_BYTES_MAX (SIZE_MAX / 8)
void state_auth_write(struct state *s, const struct memwrite *w); /* a row has been committed */

/* ---- row.c ---- */

/* Every public function that may read the base begins with this. */
static inline void state_begin(struct state *s)
{
    s->viewed = false;
    s->steps_back = s->past_keys = s->passes.steps = 0;
    s->passes.operation++;
}
/* Must precede the first use of the base after state_begin. It sets `base_version`. */
int state_view(struct state *s, struct err *err);

static inline const struct state_base *state_base_of(const struct state *s, enum table table)
{
    return table == TABLE_KEYS ? s->base : s->base->system;
}

static inline struct memrow *state_newest(const struct state *s, enum table table, struct slice key)
{
    return row_hash_find(&s->row_hash[table], key, hash_index_hash(&s->row_hash[table], key));
}

/* How much of a row is needed. Its key, version, timestamp and lease are always set. */
enum row_parts { ROW_BARE = 0, ROW_VALUE = 1 << 0, ROW_COUNTS = 1 << 1 /* created and writes */ };

struct lookup {
    enum table table;
    struct slice key;
    struct memrow *newest;         /* the result of state_newest */
    kv_version at;                 /* 0: the present */
    unsigned parts;                /* enum row_parts */
    const struct scan_range *scan; /* that which has come to the key; may be NULL */
};
/* Finds a row, which is valid until the next lookup. If the key is absent, the row is all zeros. */
int state_lookup(struct state *s, const struct lookup *l, struct row *row, struct err *err);
/* Returns the errors of state_get_at for a version that cannot be read. */
int state_check_past(const struct state *s, kv_version at, struct err *err);
/* Turns the result of a call of the base, in which ERR_NOT_FOUND is no error, into 0 or an error. */
int base_result(int code, const struct err *detail, struct err *err);

/* ---- scan.c ---- */

/* Like state_scan, for either table, and within an operation that has begun. */
int table_scan(struct state *s, enum table table, unsigned parts, const struct state_scan *scan,
               int (*emit)(void *, const struct row *), void *argument, bool *more,
               struct err *err);

/* ---- events.c ---- */

struct event_position;
struct event_reader;
/* Like state_events, within an operation that has begun. Up to the floor, it reads the events that have not
 * been removed yet, of which only EVENT_KEY may be wanted. */
int state_stored_events(struct state *s, struct event_position *at,
                        const struct event_reader *reader, struct err *err);

/* ---- trim.c ---- */

/* Returns the size that an event counts for. It estimates the space in kv.db. */
uint64_t trim_event_bytes(const struct row *row);
/* Adds the events of the draft's entry, which take `bytes`, to the open group. It cannot fail. */
void trim_note(struct draft *d, uint64_t bytes);
/* Lets the last group end at `to` if it ends at `from`. No event may lie between the two. */
void trim_lower_last_group(struct draft *d, kv_version from, kv_version to);
/* These keep the header's numbers for reads at a time, for each command and for each event's timestamp. */
void timeline_note_command(struct state_header *h, kv_version version, uint64_t wall_ms);
void timeline_note_event(struct state_header *h, kv_version version, uint64_t wall_ms);
/* Raises the floor past the groups that are too old, or too many. */
void trim_history(struct draft *d, const struct command *tick);

/* ---- dense.c; the functions that take a draft do nothing unless versions are dense ---- */

/* Returns false while the version stands still, or if forgetting the session would cost a version. */
bool session_may_expire(const struct state *s, const struct session *session);
/* Gives the result of a write that changes no key the version before its entry. */
void dense_settle_result(const struct draft *d, const struct command *c, bool opens_session,
                         struct apply_result *result);
/* Takes the entry's version back unless it is needed. This is the last step before the commit. */
void dense_settle(struct draft *d, struct apply_result *result);

#endif

/*
 * The state machine, which applies committed entries and returns their results. It is
 * deterministic and does no I/O of its own.
 *
 * Changes that are applied but not yet in kv.db are held in memtables, each of which covers a
 * consecutive range of log indexes. Together they form the write buffer. The newest memtable is
 * active. A frozen one never changes again: the flusher writes it in one transaction that ends
 * at its last index, and it is then dropped. A read consults the active memtable, the frozen
 * ones from newest to oldest, and finally the base, which is kv.db. The file therefore always
 * holds exactly the state at one index, and no reader sees a partial flush.
 *
 *     applied entries -> [active] -> freeze -> [frozen n … frozen 1] -> flusher -> base (kv.db)
 *
 * All functions must be called on the state machine thread, with two exceptions. The flusher may
 * read a frozen memtable concurrently (`memtable_*`), and any thread may call state_limits.
 */
#ifndef RAFTKV_KV_STATE_H
#define RAFTKV_KV_STATE_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/kv/command.h"
#include "lib/kv/entry.h"
#include "lib/kv/formats.h"

/* A row of the store. Its slices are borrowed; the function that returns a row says for how
 * long. */
struct row {
    struct slice key;
    struct slice value;
    kv_version version;    /* that of the last write */
    uint64_t timestamp_ms; /* the wall clock of the leader that accepted that write */
    /* The remaining fields are 0 in format 2. */
    kv_version created; /* the version that created the key */
    uint64_t writes;    /* the number of writes since then, including that one */
    uint64_t lease;     /* 0: none */
};

/* Returns what one version of a key, or a delete, adds to the data size, which the quota of raftkv-etcd limits. etcd
 * stores at least 36 bytes besides the key and the value, so no data counts as larger here than there. */
static inline uint64_t row_data_bytes(size_t key_len, size_t value_len)
{
    return (uint64_t)key_len + value_len + 32;
}

/* The longest key in the system table, which holds rows that clients cannot see; see draft_internal.h. */
enum { SYSTEM_KEY_BYTES = LIMIT_KEY_BYTES + 288 };

/* The message of ERR_UPGRADE_PENDING. */
#define STATE_UPGRADE_ADVICE                                                                       \
    "this needs data format 3, but the cluster still uses format 2; run 'raftkv-ctl upgrade'"

enum { STATE_ZONE_WORDS = LIMIT_ZONE_BYTES / 8 };

/* The replicated numbers of a state. In format 2 they are all 0. header.c has their stored order. */
struct state_header {
    uint64_t format;  /* see state_format */
    uint64_t shift;   /* the difference between serial numbers and log indexes */
    kv_version floor; /* the oldest version that can be read; all later events are kept */
    /* Every session that has been removed was last used at or before this version. An unknown session
     * that began at or after it is therefore new, and not the retry of a removed one. */
    kv_version session_floor;

    /* Leases and locks. */
    uint64_t last_lease_id;   /* the highest id that the cluster has chosen for a lease */
    uint64_t leases, waiters; /* the numbers of leases, and of requests that wait for a lock */
    uint64_t next_expiry_ms;  /* while there are any, none ends before this cluster time */

    /* The history is trimmed in groups of events. New events join the open group. */
    uint64_t history_bytes;          /* the total size of all events that were ever written */
    uint64_t floor_bytes;            /* the part of that size which lies at or below the floor */
    kv_version open_group_version;   /* the version of its last event; 0 if it is empty */
    uint64_t open_group_first_ms;    /* the cluster time of its first event */
    uint64_t open_group_last_ms;     /* the cluster time of its last event */
    uint64_t open_group_start_bytes; /* history_bytes before its first event */
    /* The cluster time at which the oldest closed group ended. It is valid only if there is such a
     * group, that is, if open_group_start_bytes > floor_bytes. */
    uint64_t oldest_group_end_ms;
    kv_version compacted; /* the argument of the last TXN_COMPACT; see state_compacted */

    /* The number of all secondary indexes, and of those that are being built or dropped. */
    uint64_t indexes, indexes_building, indexes_dropping;

    /* Mirrors; see mirror.h. */
    uint64_t mirror_role;     /* enum mirror_role */
    uint64_t mirror_revision; /* the number of steps of the protocol that this cluster has taken */
    /* While the role takes no writes, the state's version does not follow the log index, and is kept
     * here. Otherwise this is 0. */
    kv_version frozen_version;
    /* The versions between these two were skipped by a promotion (gaps.h). A standby has the last such
     * gap of its primary here. */
    kv_version gap_after, gap_before;
    /* No lease or waiter ends before this cluster time, so that holders can renew after a switch. */
    uint64_t lease_grace_ms;
    uint64_t leases_renewed_ms; /* unless it is 0, all leases count as renewed at this time */
    /* The sessions that came from another cluster were last used at or before this version. */
    kv_version imported_sessions_version;
    /* The journal records the changes of system rows until a standby has them; see journal.c. */
    uint64_t journal_rows;
    kv_version journal_first_version; /* the version of its first row */
    kv_version journal_floor;         /* it has all changes after this version */

    /* The name of the zone that should have the leader, padded with zeros; see zone.h. */
    uint64_t preferred_zone[STATE_ZONE_WORDS];

    /* Shards; see shard.h. Format 3 stores these numbers only if shard_revision is not 0. */
    uint64_t shard_revision; /* the number of changes of this cluster's map of the shards */
    uint64_t detached;       /* 1 if it was restored, retired or replaced, and serves no keys */
    uint64_t is_move_source; /* 1 while it keeps its changes for the target of a move */
    /* The number of writes since a move began that the new border would have refused. */
    uint64_t cross_border_writes;
    /* The catalog consists of the users, roles, tokens and definitions of secondary indexes. This is
     * the version of the last change of it that this shard has. */
    kv_version catalog_version;
    kv_version catalog_users_version; /* that of the catalog whose users it has, or waits for */
    uint64_t move_grace_ms; /* no lease in the range of the last move ends before this time */
    /* A session that was last used at or before this log index may have copies in other shards. */
    raft_index shared_sessions_index;
    /* This is 1 from an adoption until the shard has the users of the latest catalog. Format 3 stores
     * it only then. */
    uint64_t lacks_users;

    /* The rest is 0 before format 4, which stores all numbers up to the last one that is not 0. */
    uint64_t adopting; /* not 0 while an adoption is unfinished */
    /* Every change of a key after this version has been an event of this state, although it may have
     * been trimmed since; see bridge.h. In a cluster that began in format 4 this is
     * STATE_FIRST_VERSION, which has no events. */
    kv_version history_start;
    uint64_t stage;      /* enum state_stage */
    uint64_t over_quota; /* 1 while writes that add data are refused; see TXN_ALARM */
    /* The timeline is the part of the history that can be searched by time (timeline.c). It has every
     * change of a key after the wall time timeline_start_ms, and the timestamps of the events after
     * timeline_start_version ascend. If that time is 0, the next command sets both. */
    uint64_t timeline_start_ms;
    kv_version timeline_start_version;
    uint64_t timeline_last_ms; /* the latest of those timestamps */

    /* Format 5: the number of entries that have taken no version. It is 0 unless versions are dense. */
    uint64_t unversioned;

    /* Format 6: 1 if etcd's member list, status and alarms need a login. The opening decides that. */
    uint64_t closed_status;
    uint64_t ended_shard_revision; /* shard_revision when the cluster last ceased to be a shard */
    struct digest ended_store;     /* the id of that store, unless it was the cluster's own */

    /* Format 7: the version of the step by which the cluster became a standby or a shard of another; see join.h. */
    kv_version joined_version;
    /* How often AUTH_TOKEN_REVOKE has ended a login, and the id of the last one. A node can thus tell a login that was revoked
     * from one that a later login has evicted. */
    uint64_t login_revocations, revoked_login;
};

enum { STATE_FIRST_VERSION = 1 };

static inline bool state_has(const struct state_header *h, enum format_feature feature)
{
    return format_has(h->format, feature);
}

/* A cluster of raftkv-etcd serves no client until it is open, because it may first have to convert
 * etcd's data. Other clusters stay in the first stage. The numbers are stored. */
enum state_stage { STAGE_NEW = 0, STAGE_OPEN = 1, STAGE_ABANDONED = 2, STAGES };

/* Must follow each change of the floor other than by trimming. */
static inline void state_history_begins(struct state_header *h)
{
    h->history_start = state_has(h, FEATURE_HISTORY_START) ? h->floor : 0;
    h->timeline_start_ms = h->timeline_last_ms = 0;
}

/* Gives up all events at once. Later ticks delete the rows of their groups. */
static inline void state_history_discard(struct state_header *h, kv_version present)
{
    h->floor = present;
    h->floor_bytes = h->open_group_start_bytes = h->history_bytes;
    h->open_group_version = 0;
    state_history_begins(h);
}

/* Returns whether only the entries that change keys take a version, as in etcd; see README.md. */
bool state_is_dense(const struct state_header *h);

/* Returns the serial number of the entry at `index`. It numbers system rows, users, roles, tokens and indexes. */
static inline uint64_t state_serial_at(const struct state_header *h, raft_index index)
{
    return h->frozen_version > 0 ? h->frozen_version : index + h->shift;
}

/* Returns the version of the state that has this header at log index `index`. For a later index, the result is the
 * version that the state has there if each entry in between takes one. */
static inline kv_version state_version_at(const struct state_header *h, raft_index index)
{
    return state_serial_at(h, index) - h->unversioned;
}

/* Returns whether the cluster keeps its history and a journal for a standby, or for the target of a move. */
bool state_feeds(const struct state_header *h);

enum { STATE_HEADER_BYTES = sizeof(struct state_header) }; /* at most */
/* These describe the numbers of a header by their position in the stored order. The format is first. */
const char *state_header_name(size_t position);
uint64_t state_header_number(const struct state_header *h, size_t position);
/* Fills all of `out`, and returns how many of its bytes are to be stored. */
size_t state_header_encode(const struct state_header *h, uint8_t out[STATE_HEADER_BYTES]);
int state_header_decode(struct slice in, struct state_header *h, struct err *err);
static inline uint64_t state_format(const struct state_header *h)
{
    return h->format > 0 ? h->format : STATE_FORMAT_2;
}
static inline bool state_upgraded(const struct state_header *h)
{
    return state_has(h, FEATURE_SYSTEM_TABLE);
}
/* Returns the revision of compaction that clients of etcd see: the lowest version that they may read.
 * Transactions depend on it, so it is part of the format. It does not tell whether that version's events
 * are still there; watch/floor.h does. */
static inline kv_version state_compacted(const struct state_header *h)
{
    kv_version whole = h->floor + (h->floor_bytes > 0);
    return h->compacted > whole ? h->compacted : whole;
}
/* Returns the lowest version that they may read. The floor of raftkv-etcd follows compaction, and the state
 * at the floor is known although its events are gone. */
static inline kv_version state_readable(const struct state_header *h)
{
    if (state_is_dense(h)) /* the floor may be the present version */
        return h->compacted > h->floor ? h->compacted : h->floor;
    return h->stage == STAGE_OPEN && h->compacted == h->floor ? h->floor : state_compacted(h);
}
/* Returns the cluster time from which a tick that keeps this much history would trim some, or
 * UINT64_MAX. `min_ms` is state_options.history_min_ms. */
uint64_t state_trim_due_ms(const struct state_header *h, uint64_t keep_ms, uint64_t keep_bytes,
                           uint64_t min_ms);
/* Returns the version up to which a tick with this `standby_version` removes the rows of the journal. */
kv_version state_journal_needless(const struct state_header *h, kv_version standby_version);
/* Adjusts the header of a state that is restored at log index `begins`, without its sessions: the
 * history then begins there. The caller may delete all events. The state may lack renewals, so every
 * lease counts as renewed at the cluster time `now_ms`. */
void state_header_restore(struct state_header *h, raft_index begins, uint64_t now_ms);

enum { BATCH_EXISTED_BYTES = LIMIT_BATCH_WRITES / 8 };

/* The status of a session whose last request waits for a lock, and so has no result yet. */
enum { SESSION_WAITS = ERR_CONFLICT };

/* A client session, which holds what is needed to give a retry the same answer as the first
 * attempt. */
struct session {
    char client[COMMAND_CLIENT_BYTES + 1];
    uint64_t seq;         /* the last sequence number applied */
    uint64_t fingerprint; /* the fingerprint of that request */
    int32_t status;       /* its result: 0, or a refusal such as ERR_PRECONDITION_FAILED */
    bool existed;         /* as in apply_result */
    kv_version version;   /* its result's version */
    uint64_t timestamp_ms;
    uint64_t used_ms;    /* the cluster time of its last use */
    uint64_t used_index; /* the log index of its last use, which orders eviction */
    uint8_t batch_existed[BATCH_EXISTED_BYTES]; /* as in apply_result */
};

/* Returns a digest of all fields of a session. The digests of a state's sessions are summed,
 * like those of its rows. */
struct digest session_digest(const struct session *s);

typedef bool state_has_newer(const void *argument, struct slice key, kv_version version);

struct history_base;

/* The base is the store below the memtables: kv.db in a node, and a map in the simulator. The
 * state machine thread calls all of its functions. A row from `get` is valid until the next `get`,
 * and a row from `next` until the next `seek` or `next`; `view` ends both. A `get` does not disturb
 * the cursor. `created` and `writes` may be 0 in a row that was written in format 2. */
struct state_base {
    void *self;
    /* Begins an operation of the state, and returns the log index whose state the base shows until
     * the next call, through all of its functions. That index may be ahead of state_flushed,
     * because the flusher commits on another thread. */
    int (*view)(void *self, raft_index *applied, struct err *err);
    /* Returns 0 and fills in *row, or returns ERR_NOT_FOUND or a disk error. */
    int (*get)(void *self, struct slice key, bool with_value, struct row *row, struct err *err);
    /* Positions the cursor at the first key >= `from`. If `reverse`, positions it at the last
     * key < `from`, or at the last key of all if `from` is empty. */
    int (*seek)(void *self, struct slice from, bool reverse, bool with_value, struct err *err);
    /* Returns the cursor's next row, or ERR_NOT_FOUND at the end. */
    int (*next)(void *self, struct row *row, struct err *err);
    /* May be NULL. It is called before a seek and affects only that seek. If `has` reports a
     * newer row or a delete for a key, `next` leaves a long value empty instead of reading it. */
    void (*hide)(void *self, state_has_newer *has, const void *argument);
    /* The system table, which has its own `self`, `get`, `seek` and `next`, and the events. Both
     * are empty while the base is in format 2. */
    const struct state_base *system;
    const struct history_base *history;
};

/* The origin of a restored cluster. It has the former cluster's writes up to version `after`,
 * and continues at `begins`, which is both a version and a log index. Both are zero in a cluster
 * that began empty. */
struct kv_restored {
    kv_version after, begins;
};

/* The initial contents of a state: what kv.db records as of its applied index. */
struct state_image {
    raft_index applied;
    raft_term applied_term;
    uint64_t cluster_time_ms;
    struct state_header header;
    struct membership membership; /* as of `applied` */
    const struct session *sessions;
    size_t session_count;
    struct kv_restored origin;
};

struct state_options {
    uint32_t memtable_rows_max;  /* freeze a memtable at this many rows (default 65,536) */
    uint64_t memtable_bytes_max; /* freeze a memtable at this size */
    /* Also freeze it when the applied index is a multiple of this (default 65,536), so that all
     * nodes flush at common indexes. 0 disables this. */
    uint32_t index_stride;
    uint32_t tally_stride;   /* the keys in a block of a tally (tally.h) */
    uint32_t sessions_max;   /* default 100,000 */
    uint64_t session_ttl_ms; /* in cluster time; default 24 h */
    uint32_t txn_rows_max;   /* the keys that the ranges of an entry delete, and that they read */
    uint64_t txn_bytes_max;  /* the values that a transaction reads; one is always allowed */
    /* The leases, waiters and keys that one tick ends, or that one step indexes. */
    uint32_t tick_rows_max;
    uint32_t leases_max, waiters_max;
    uint64_t waiter_ms; /* a waiter that is not heard from for this long loses its place */
    /* A group of events is closed after this time or at this size. */
    uint64_t group_ms, group_bytes;
    uint64_t history_min_ms; /* events are kept this long, unless they are far too large */
    /* A range delete, the end of a lease and a tick stop once they have changed this many rows of
     * indexes, and leave the rest to a later entry. A key can have hundreds in each index. A row
     * counts once more for each INDEX_ROW_KEY_BYTES of its key. */
    uint32_t index_rows_step;
    /* A TXN_CLEAR cannot stop, so it is refused if its span has a further key after this many. */
    uint32_t index_rows_max;
    /* A batch or transaction is refused if it names a further key to write after this many. */
    uint32_t index_rows_ceiling;
    uint32_t index_visits_max; /* the entries that one call of a lookup passes */
    /* In format 4, command.delete_limit lifts the bounds on deleting, and txn.h describes those on reading. */
    uint32_t span_rows_max; /* the keys that the ranges and comparisons of a transaction pass */
    uint32_t pack_bytes;    /* deletes of this size become part of a bulk delete */
};

/* The options that nodes use. All nodes must apply an entry in the same way, so the options from
 * `sessions_max` on are part of the meaning of the log. */
extern const struct state_options state_options_default;

struct apply_result {
    raft_index index;
    kv_version present; /* the version of the state after this entry; only state_apply sets it */
    /* 0, ERR_PRECONDITION_FAILED, ERR_SEQ_OLD, ERR_SEQ_REUSED, ERR_SESSION_UNKNOWN, a status
     * of a transaction (txn.h), ERR_AGAIN (QUEUE_WAIT), ERR_UPGRADE_PENDING,
     * ERR_UNAUTHENTICATED, ERR_FORBIDDEN, ERR_STANDBY, ERR_MOVING, or an error from the base. A step of a
     * mirror has ERR_CONFLICT if the role or the revision does not allow it, ERR_COMPACTED if the cluster
     * is not empty enough to follow, and ERR_BAD_REQUEST if its page does not fit the standby. In a sharded
     * store, a write may also have ERR_WRONG_SHARD or ERR_CROSS_SHARD. A step of a shard has ERR_CONFLICT if it
     * is refused, and then the first byte of `batch_existed` is the enum shard_refusal. */
    int status;
    bool replayed; /* this is the stored answer to an earlier attempt */
    bool existed;  /* delete: the key existed; transaction: the conditions held */
    /* The version of this write, even if it deletes a missing key; if it takes none, the one before it. For the
     * failed condition of a put or delete, the key's current version, or 0 if it does not exist. */
    kv_version version;
    uint64_t timestamp_ms;
    /* The waiter that may take its lock after this entry; 0: none; APPLY_TURN_MANY: several. */
    uint64_t turn;
    /* Batch: bit i % 8 of byte i / 8 is set if write i, in key order, deleted a key that
     * existed. Transaction: numbers that txn_results decodes. */
    uint8_t batch_existed[BATCH_EXISTED_BYTES];
};
#define APPLY_TURN_MANY UINT64_MAX

static inline bool batch_existed(const uint8_t bits[BATCH_EXISTED_BYTES], uint32_t i)
{
    return bits[i / 8] >> i % 8 & 1;
}

enum { STATE_ENDS_MAX = 4 };

struct state;
struct memtable;

/* `base` and what it points to must outlive the state. */
struct state *state_new(const struct state_options *options, const struct state_base *base,
                        const struct state_image *image);
void state_free(struct state *s);
/* Returns the version of the last compaction if the history still has its events, and they hold much space or cannot be
 * read. Otherwise it returns 0. Members may differ in this, so it is only advice, and no entry depends on it. */
kv_version state_large_compaction(struct state *s, bool *unreadable);
/* Sets the row limit of memtables, from the next entry on. A flush with fewer rows needs less
 * disk space. A multiple of the limit in the options multiplies their bytes and their index stride too. */
void state_memtable_rows(struct state *s, uint32_t max);

/* Verifies an entry's CRC and applies it. Entries must be passed in order, without gaps.
 * ERR_CORRUPT and errors from the base leave the state unchanged, so the same entry may be tried
 * again. */
int state_apply(struct state *s, struct entry *e, struct apply_result *result, struct err *err);

raft_index state_applied(const struct state *s);
kv_version state_version(const struct state *s); /* the version of the applied index */
const struct state_header *state_header(const struct state *s);
raft_term state_applied_term(const struct state *s);
uint64_t state_cluster_time_ms(const struct state *s);
const struct membership *state_membership(const struct state *s); /* as of the applied index */
size_t state_session_count(const struct state *s);
/* Returns the digest of all sessions as of the end of the newest frozen memtable, or as of the
 * initial state. */
struct digest state_sessions_digest(const struct state *s);
/* Copies the ids of the sessions that have expired at `cluster_time_ms`, oldest first and at
 * most COMMAND_EXPIRE_MAX, and returns their number. The leader proposes their removal. */
size_t state_sessions_expired(const struct state *s, uint64_t cluster_time_ms,
                              char ids[COMMAND_EXPIRE_MAX][COMMAND_CLIENT_BYTES + 1]);

/* Returns 0, ERR_NOT_FOUND, or an error from the base. The row's slices are valid until the next
 * call that changes or reads the state. */
int state_get(struct state *s, struct slice key, struct row *row, struct err *err);

struct state_scan {
    struct slice prefix;     /* empty matches all keys */
    struct slice start, end; /* start is inclusive, end is exclusive; empty means unbounded */
    /* The cursor: continue after this key, in the direction of the scan. If it is empty, start
     * at the beginning. */
    struct slice after;
    bool reverse, keys_only;
    uint32_t limit;     /* limit on rows; must be > 0 */
    uint64_t bytes_max; /* limit on keys and values; one row is always allowed */
    /* If not 0, the state as of this version is scanned, with the errors of state_get_at. */
    kv_version at;
    /* May be NULL. Otherwise absent keys that the scan passes count against `limit` too, and it
     * ends early if the past takes long to read. This receives the key after which it continues. */
    struct buf *visited;
};
/* Writes to `out`, which has prefix.len bytes, the first key after all keys that begin with
 * `prefix`. Returns an empty slice if there is none. */
struct slice prefix_end(struct slice prefix, uint8_t *out);
/* Calls `emit`, which must not call the state, for each row in order, and stops if it returns
 * nonzero. Sets `*more` if the page
 * ended before the range did. */
int state_scan(struct state *s, const struct state_scan *scan,
               int (*emit)(void *, const struct row *), void *argument, bool *more,
               struct err *err);

/* ---- flushing ---- */

/* Freezes the active memtable if it covers any entry, even one without rows. Returns the oldest
 * frozen memtable that is not flushed, or NULL. The result is valid until state_flushed. */
const struct memtable *state_freeze(struct state *s);
const struct memtable *state_oldest_frozen(const struct state *s);
/* Requests that a memtable end at `index`, so that the digest of the state there becomes
 * available. The memtable is frozen immediately if that is the applied index, and otherwise when
 * that index is applied. An earlier index is ignored. Only the last STATE_ENDS_MAX requests are
 * remembered. */
void state_end_at(struct state *s, raft_index index);
/* Reports that the base now contains `m`, which must not be used afterwards. Its rows are
 * dropped a few at a time by each state_apply, or all at once by the next state_freeze. */
void state_flushed(struct state *s, const struct memtable *m);
/* Discards the whole state, after the installation of a snapshot has replaced the base. */
void state_reset(struct state *s, const struct state_image *image);

struct state_limits {
    uint64_t write_buffer_bytes, write_buffer_rows; /* in all memtables */
    uint64_t overflow_bytes; /* what their long keys add to kv.db; see growth.h */
    uint64_t bulk_size;      /* the sum of memtable_bulk_size; such deletes do not count as rows */
    uint64_t data_bytes;     /* the sum of memtable_data_bytes */
    uint32_t frozen;
    uint32_t memtable_rows; /* the rows in the largest memtable */
    raft_index applied, flushed;
};
void state_limits(const struct state *s, struct state_limits *out); /* safe on any thread */

/* ---- a frozen memtable, for the flusher ---- */

struct memtable_change {
    /* It belongs to the memtable. An event's `created` and `writes` are not set; see row_follow. */
    const struct row *row;
    bool deleted;      /* if true, row->value is empty and row->version is that of the delete */
    bool expired;      /* as in struct event */
    uint16_t step;     /* as in struct event */
    uint32_t position; /* of an event: its place in their order, from 0 */
    /* If false, it is the key's only change, and its row is stored with the fields that it has. That is the case in
     * format 2, for system rows, and for rows that are copied from another cluster. */
    bool event;
    const struct entry *entry; /* it may have a frame for the value; NULL in a bulk delete */
};
/* Returns the state's header as of the memtable's last index. */
const struct state_header *memtable_header(const struct memtable *m);
/* Returns the number of its changes that are events. A key may have several of those. */
uint32_t memtable_event_count(const struct memtable *m);
/* Returns whether all its changes of keys are events, and the sum of row_data_bytes over those that are. Both include a
 * bulk delete. */
bool memtable_has_only_events(const struct memtable *m);
uint64_t memtable_data_bytes(const struct memtable *m);
raft_index memtable_first_index(const struct memtable *m);
raft_index memtable_last_index(const struct memtable *m);
raft_term memtable_last_term(const struct memtable *m);
uint64_t memtable_cluster_time_ms(const struct memtable *m);
/* Returns the digest of the state's sessions as of the memtable's last index. */
struct digest memtable_sessions_digest(const struct memtable *m);
const struct membership *memtable_membership(const struct memtable *m); /* as of its last index */
uint32_t memtable_row_count(const struct memtable *m);
/* Returns all memtable_row_count changes, sorted by key and then by version, in an array that
 * the caller frees with mem_free. Unless `rest` is NULL, it is called after about every millisecond of sorting. */
struct memtable_change *memtable_changes(const struct memtable *m, void (*rest)(void *),
                                         void *argument);
/* The same for the system table, whose rows have only a key, a value and a version. Each key has
 * one change, which may delete a row that the base does not have. */
uint32_t memtable_system_count(const struct memtable *m);
struct memtable_change *memtable_system_changes(const struct memtable *m);
/* A memtable may end with a bulk delete, which the functions above leave out. It follows their changes of
 * the same keys. Its size is counted as the history counts events, and is 0 if there is none. */
uint64_t memtable_bulk_size(const struct memtable *m);
uint32_t memtable_bulk_events(const struct memtable *m);
/* Visits its keys or its system rows in order, and returns the first result that is not 0. The position of
 * each is memtable_event_count; the caller merges them with the other events by event_precedes. */
typedef int memtable_visitor(void *argument, const struct memtable_change *c, struct err *err);
int memtable_bulk_visit(const struct memtable *m, bool system, memtable_visitor *visit,
                        void *argument, struct err *err);
static inline bool event_precedes(const struct row *a, const struct row *b)
{
    return a->version != b->version ? a->version < b->version : slice_compare(a->key, b->key) < 0;
}
/* The sessions that changed in the memtable's range, as of its last index. `*gone` is set for a
 * session that must be deleted. */
uint32_t memtable_session_count(const struct memtable *m);
const struct session *memtable_session(const struct memtable *m, uint32_t i, bool *gone);

#endif

/*
 * The contents of log entries, and their binary encoding. The encoding is little endian,
 * versioned and strict: one byte too many or too few is ERR_CORRUPT. A normal entry holds a
 * command, which is either one client write (a put, a delete, a batch or a transaction) or
 * housekeeping by the leader. A configuration entry holds a membership.
 */
#ifndef RAFTKV_KV_COMMAND_H
#define RAFTKV_KV_COMMAND_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/limits.h"
#include "lib/kv/entry.h"
#include "lib/raft/raft.h"

/* A version identifies a state of the keys, and is what clients see of the log. It is the index of
 * an entry plus the cluster's shift (state_header.shift). */
typedef uint64_t kv_version;

enum command_op {
    COMMAND_PUT = 1,
    COMMAND_DELETE = 2,
    COMMAND_EXPIRE_SESSIONS = 3,
    COMMAND_BATCH = 4,
    COMMAND_UPGRADE = 5, /* raises the data format; the following kinds need format 3 */
    COMMAND_TXN = 6,     /* see txn.h */
    /* Records the cluster time, ends the leases and waiters that are due by then, and trims the
     * history. */
    COMMAND_TICK = 7,
    COMMAND_INDEX_STEP = 8, /* builds or drops a part of an index; see index.h */
    COMMAND_MIRROR = 9,     /* see mirror.h */
    COMMAND_PREFER = 10,    /* sets the zone that should have the leader; see zone.h */
    COMMAND_SHARD = 11,     /* see shard.h */
    COMMAND_STAGE = 12,     /* format 4: ends the first stage; see enum state_stage */
};

/*
 * How a transaction waits for a lock. Its only condition must be that a key is absent, and its only
 * operation a put of that key. The condition then also requires that no other waiter is ahead in
 * the key's queue. If it holds, the waiter leaves the queue. This table says what happens if not.
 */
enum command_queue {
    QUEUE_NONE = 0,
    /* The waiter joins the queue, or keeps its place there for another state_options.waiter_ms. The
     * result is ERR_AGAIN, and the same command may be sent again, because its session records only
     * that it waits. Any other result of the transaction removes the waiter from the queue. */
    QUEUE_WAIT = 1,
    QUEUE_LAST = 2,  /* the waiter leaves the queue, and the result is ERR_PRECONDITION_FAILED */
    QUEUE_LEAVE = 3, /* as QUEUE_LAST, even if the key is free */
};

enum command_condition {
    CONDITION_NONE = 0,
    CONDITION_VERSION = 1, /* the key's version must equal `expected`, which is > 0 */
    CONDITION_ABSENT = 2,  /* the key must not exist */
};

enum { COMMAND_CLIENT_BYTES = 64, COMMAND_EXPIRE_MAX = 64 };

/* Who has sent a request; see auth.h. */
struct identity {
    uint64_t user; /* 0: anonymous */
    /* The token, or the version of the password, that proves the identity; 0 for a certificate. */
    uint64_t credential;
};

/* One put or delete in a batch. */
struct command_write {
    enum command_op op; /* COMMAND_PUT or COMMAND_DELETE */
    struct slice key, value;
};

/* A decoded command. Its slices are borrowed from the entry. */
struct command {
    enum command_op op;
    uint64_t wall_ms; /* the leader's wall clock, which becomes the item's `timestamp` */
    /* The clock by which sessions expire; never decreases along the log. */
    uint64_t cluster_time_ms;
    struct slice client; /* the session id; empty if there is no session */
    uint64_t seq;        /* the sequence number, from 1; 0 if there is no session */
    /* Format 3, with sequence number 1: a version that the client saw before its first attempt. No
     * session is opened if one that was used after that version has been forgotten. */
    bool has_since;
    kv_version since;
    struct identity who; /* format 3: the sender of a client's write */
    struct slice key;
    struct slice value; /* COMMAND_PUT */
    enum command_condition condition;
    kv_version expected;      /* CONDITION_VERSION */
    uint32_t write_count;     /* COMMAND_BATCH: 1 to LIMIT_BATCH_WRITES */
    struct slice writes;      /* COMMAND_BATCH: encoded; see command_write_next */
    struct slice steps;       /* COMMAND_TXN: encoded; must pass txn_check */
    struct slice mirror;      /* COMMAND_MIRROR: an encoded step */
    struct slice shard;       /* COMMAND_SHARD: an encoded step */
    struct slice zone;        /* COMMAND_PREFER: empty to prefer none */
    uint8_t format;           /* COMMAND_UPGRADE: the new format from 4 on; 0 means 3 */
    raft_index blank_index;   /* with `format`: no entry up to this one is a command; may be 0 */
    enum command_queue queue; /* COMMAND_TXN */
    uint64_t waiter;          /* identifies the waiter, unless `queue` is QUEUE_NONE; 1 to 2^63-1 */
    uint64_t keep_ms, keep_bytes; /* COMMAND_TICK: the history to keep */
    /* COMMAND_TICK: the version that a source's standby has. Later events are kept for it, unless the
     * history is larger than `standby_bytes`. */
    kv_version standby_version;
    uint64_t standby_bytes;
    /* COMMAND_TICK, format 4: the floor rises to this version, unless it is above state_header.compacted. */
    kv_version floor;
    /* COMMAND_STAGE: the next stage. It has no effect unless the mirror still has this revision. */
    uint8_t stage;
    bool closes_status; /* format 6, with STAGE_OPEN: it sets state_header.closed_status */
    uint64_t mirror_revision;
    /* COMMAND_STAGE, format 5: the version at which a converted state opens, if that is below its own; otherwise 0. */
    kv_version opening_version;
    /* Format 4, if command_passes_keys: the entry may delete more than the bounds of state_options
     * allow, while state_header.history_bytes plus the size of its deletes stays below this. Entries
     * that are pending together thus share the room. The leader sets it; 0 means none. */
    uint64_t delete_limit;
    uint32_t expire_count; /* COMMAND_EXPIRE_SESSIONS: the number of ids in `expire` */
    struct slice expire[COMMAND_EXPIRE_MAX];
};

/* Returns NULL if the command may be encoded, and otherwise a description of the problem. */
const char *command_flaw(const struct command *c);
size_t command_encoded_bytes(const struct command *c);
/* Writes exactly command_encoded_bytes(c) bytes. */
void command_encode(const struct command *c, uint8_t *out);
int command_decode(struct slice in, struct command *c, struct err *err);
/* Like command_decode, but it leaves the steps of a long transaction unchecked, which would delay the event loop. They may
 * only be walked. */
int command_decode_quickly(const struct entry *e, struct command *c);
/* Format 5: calls entry_compress for the span from the first of the command's large values to the last. */
struct entry *command_compress(struct entry *e);
/* The weight of an entry is entry_held_bytes plus, for each row that it may write besides a lone key,
 * the size of that row in memory. A row can be twenty times as large as its encoded write. */
enum { COMMAND_ROW_BYTES = 192, COMMAND_TICK_ROWS = 1024 };
/* A range delete, a revocation or a tick also stops at this many bytes of keys. */
enum { COMMAND_DELETED_BYTES = 1 << 20 };
uint32_t command_weight(const struct entry *e);
enum { COMMAND_NO_ROOM = 1 }; /* a delete limit that allows nothing */
/* Returns whether the command may read or delete any number of keys that it does not name. */
bool command_passes_keys(const struct command *c);
bool command_is_put(const struct entry *e);
bool command_has_delete_limit(const struct entry *e);
/* The writes of a batch are encoded consecutively, in strictly ascending order of keys. Each key
 * therefore appears once, and equal batches have equal bytes. */
size_t command_write_bytes(const struct command_write *w); /* the encoded size */
/* Appends a write to `out`. Returns ERR_TOO_LARGE if it exceeds the buffer's limit. */
int command_write_append(struct buf *out, const struct command_write *w);
/* Decodes the next write and advances `*rest`, which starts as command.writes. Returns false at
 * the end. The bytes must have been accepted by command_decode or produced by
 * command_write_append. */
bool command_write_next(struct slice *rest, struct command_write *w);

/* A part of the key space that an entry may change. Callers switch on `kind` without a default, so
 * that the compiler finds each of them when a kind is added. */
enum command_change_kind { COMMAND_CHANGES_KEY, COMMAND_CHANGES_ANY };

struct command_change {
    enum command_change_kind kind;
    struct slice key; /* borrowed from the entry */
};

typedef void command_change_visitor(void *argument, const struct command_change *change);

/* Reports everything that applying the entry may change, whether or not its condition holds,
 * except for the keys that end with their lease. An entry that cannot be decoded changes nothing, because applying it stops the node. */
void command_changes(const struct entry *e, command_change_visitor *visit, void *argument);

/* What a command needs, which decides whether it is admitted while resources are short. */
enum command_need {
    COMMAND_ADDS,
    COMMAND_FREES,  /* it only removes keys, leases, waiters or sessions */
    COMMAND_RENEWS, /* it renews a lease; neither load nor a nearly full disk may hold it back */
};
enum command_need command_need(const struct command *c);

/* Returns a hash that identifies a request, for exactly-once retries. It covers the operation,
 * key, value and condition, or all writes or steps, but not the times, the session or the queue. */
uint64_t command_fingerprint(const struct command *c);

/* Returns the name under which the command's session is stored, which is empty if it has none. Each user
 * has names of their own, so that nobody can obtain or disturb the results of another. */
struct slice command_session(const struct command *c, char space[COMMAND_CLIENT_BYTES + 1]);

/* Returns true if `id` is valid for `client` and `expire`: 1 to 64 printable ASCII characters.
 * Callers must check every id that they receive from outside. */
bool client_id_valid(const void *id, size_t len);

/* A membership is the core's configuration plus the members' names and addresses, which the core
 * does not know. */
struct member_address {
    raft_id id;
    char name[LIMIT_NAME_BYTES + 1];
    char url[LIMIT_URL_BYTES + 1];
};

struct membership {
    struct raft_configuration configuration;
    /* addresses[i] belongs to configuration.members[i] */
    struct member_address addresses[RAFT_MEMBERS_MAX];
};

/* Copies a membership without its unused addresses, which make up most of the struct. */
void membership_copy(struct membership *to, const struct membership *from);
/* Encodes everything but configuration.index. Returns the number of bytes written. */
size_t membership_encode(const struct membership *m, struct buf *out);
int membership_decode(struct slice in, raft_index index, struct membership *m, struct err *err);
const struct member_address *membership_by_id(const struct membership *m, raft_id id);
/* While a member is being replaced by another of the same name, returns the voter. */
const struct member_address *membership_by_name(const struct membership *m, const char *name);
/* Returns the cluster id, which is the hash of the first membership (entry 1). */
struct digest membership_cluster_id(const struct membership *m);

/* raftkv-etcd lists a member before a node runs as it. Until then, its name is derived from its id. */
#define MEMBER_UNSTARTED "unstarted"
void membership_unclaim(struct member_address *a);
bool membership_unclaimed(const struct member_address *a);

bool member_name_valid(const char *name, size_t len); /* [A-Za-z0-9._-]{1,64} */

#endif

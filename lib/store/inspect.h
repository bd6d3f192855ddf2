/*
 * Offline inspection of a data directory that no node is using. An inspection reports every
 * problem that it finds instead of stopping at the first, and it repairs nothing.
 *
 * Opening a database merges its WAL into it, so the files are copied first and only the copy is
 * opened. Nothing is written or created in the original directory. A shared lock on the
 * directory is held during the copy: several inspections may run at once, but a node cannot
 * start meanwhile, and the directory of a running node cannot be copied.
 */
#ifndef RAFTKV_STORE_INSPECT_H
#define RAFTKV_STORE_INSPECT_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/kv/entry.h"
#include "lib/kv/state.h"
#include "lib/kv/watch/history.h"
#include "lib/store/log/log_store.h"

enum finding {
    FINDING_FACT,    /* neutral information */
    FINDING_NOTE,    /* unusual but legal, such as a torn WAL tail or files left by a crash */
    FINDING_WRONG,   /* corruption, or a violated invariant */
    FINDING_UNKNOWN, /* something could not be checked */
    FINDING_LOSS,    /* acknowledged writes are or may be missing: a clause for the result line */
    FINDING_LOST,    /* the same for a recovery whose result is known to be incomplete */
};

/* Receives findings. Each is one line without a newline, and begins with the file concerned. */
struct finding_sink {
    void (*tell)(void *self, enum finding kind, const char *text);
    void *self;
};

/* The copy of a directory that is being inspected, and the name to use for it in findings. */
struct inspection {
    struct data_dir *copy;
    const char *shown; /* the path of the original, as the user named it; borrowed */
    struct finding_sink sink;
};

/* Returns 0 if the directory contains a raft.db or a kv.<generation>.db, ERR_NOT_FOUND if it
 * does not exist or contains neither, and ERR_IO if it cannot be read. */
int data_dir_recognise(const char *path, struct err *err);
/* Returns `code` if the lock, ballast or journal file in `dir` was not created by a node. */
int data_dir_refuse_foreign(const char *dir, int code, struct err *err);
/*
 * Copies raft.db, its segments and the state files, with their -wal and -journal files, and the finished
 * snapshot files into the new directory `to`, and opens that directory. The caller releases it
 * with data_dir_close and then temp_dir_erase. After an error, `to` may exist and must be erased
 * too.
 *
 * Errors: ERR_LOCKED (the message names the process that uses `from`), ERR_DISK_FULL (it gives
 * the space needed and available), ERR_NOT_FOUND, ERR_IO.
 */
int data_dir_copy(const char *from, const char *to, struct data_dir **copy, struct err *err);
/* Copies a state file or a snapshot, with its -wal file if it has one, into `to` as
 * kv.<generation>.db. Errors: ERR_NOT_FOUND, ERR_IO, ERR_DISK_FULL. */
int state_file_copy(const char *from, struct data_dir *to, uint64_t generation, struct err *err);

/* ---- raft.db ---- */

/* Flags for the rows of table meta that could be read and are intact. */
enum log_fact {
    LOG_HAS_MEMBER_ID = 1 << 0,
    LOG_HAS_NAME = 1 << 1,
    LOG_HAS_CLUSTER = 1 << 2,
    LOG_HAS_TERM = 1 << 3,
    LOG_HAS_VOTE = 1 << 4,
    LOG_HAS_REMOVED = 1 << 5,
    LOG_HAS_BASE = 1 << 6, /* index, term and membership of the snapshot */
    LOG_HAS_GENERATION = 1 << 7,
};

struct log_facts {
    unsigned has; /* mask of enum log_fact; 0 if raft.db could not be opened */
    raft_id member_id;
    char name[LIMIT_NAME_BYTES + 1];
    struct digest cluster_id; /* zero if the node is not in a cluster yet */
    struct raft_hard_state hard;
    raft_index base; /* the log begins after this index */
    raft_term base_term;
    struct membership base_membership;
    uint64_t kv_generation;
    raft_index last; /* the last entry that follows `base` without a gap */
    uint64_t rows;   /* entries in all files, including compacted ones that await deletion */
    bool whole;      /* every row is readable, in sequence, and has a correct CRC */
    /* raft.db is in WAL mode but has no WAL, so its newest entries may be missing */
    bool lacks_wal;
    bool empty_wal; /* the WAL has no header, so it may have replaced one that was not copied */
    /* An acknowledged entry that the log lacks (log_end.h); 0 if none is known. */
    raft_index lost_end;
};

/* Checks raft.db and its segments: its WAL, pages, format and meta rows, and the log. The log is checked for
 * wrong CRCs, gaps, terms that contradict each other or the hard state, and payloads or
 * memberships that do not decode. If `entry` is not NULL, it is called in order for each intact
 * entry after the base; the entry is borrowed. */
void log_inspect(const struct inspection *in, void (*entry)(void *self, const struct entry *e),
                 void *self, struct log_facts *out);
/* Completes or undoes an interrupted roll, and sets only `lacks_wal` and `empty_wal`. Call it before raft.db is
 * opened, which creates a WAL. */
int log_inspect_wal_presence(struct data_dir *dir, struct log_facts *facts, struct err *err);

/* ---- kv.<generation>.db and snapshot files ---- */

enum kv_fact {
    KV_HAS_APPLIED = 1 << 0, /* index and term */
    KV_HAS_CLUSTER = 1 << 1,
    KV_HAS_TIME = 1 << 2,
    KV_HAS_MEMBERSHIP = 1 << 3,
    KV_HAS_DIGEST = 1 << 4,
    KV_HAS_KEYS = 1 << 5,
    KV_HAS_HEADER = 1 << 6, /* also set in format 2, where the header is all zero */
};

struct kv_facts {
    unsigned has; /* mask of enum kv_fact; 0 if the file could not be opened */
    raft_index applied;
    raft_term applied_term;
    uint64_t cluster_time_ms;
    struct membership membership;
    struct digest cluster_id;
    struct digest digest; /* as stored in table meta */
    uint64_t keys;        /* as stored in table meta */
    uint64_t format;      /* as state_format returns it */
    struct state_header header;
    uint64_t rows, sessions, system_rows;
    uint64_t events; /* those after the floor */
    bool whole;      /* every row could be read, and the tables of format 3 are intact */
};

/* Callbacks that receive the contents of a state file: first the rows in key order, then the
 * system rows in key order, the events after the floor in their order and with both values, and
 * the sessions in no particular order. Their arguments are borrowed. In format 3, row_complete has
 * been applied to all rows. */
struct kv_eyes {
    void (*row)(void *self, const struct row *row);
    void (*session)(void *self, const struct session *session);
    void *self;
    void (*system)(void *self, const struct row *row);    /* may be NULL */
    void (*event)(void *self, const struct event *event); /* may be NULL */
};

/* Checks a state file: its pages, format, meta rows, and all other tables. Keys must be in order
 * and within the limits, versions and times must be possible, sessions must have correct CRCs,
 * the digest of the contents must equal the stored digest, indexes must match the keys, and
 * the rows of a mirror must match the header. */
void kv_inspect(const struct inspection *in, const char *name, const struct kv_eyes *eyes,
                struct kv_facts *out);

/* Calls `visit` for each state file (including its -wal and other companions) and each snapshot
 * file, in no particular order. `generation` is that of the state file, or 0 for a snapshot. */
int inspect_files(const struct inspection *in,
                  void (*visit)(void *self, const char *name, uint64_t generation), void *self,
                  struct err *err);
/* Returns the index in a name of the form "snapshot.<index>.db", or 0 for any other name. */
raft_index inspect_snapshot_index(const char *name);

/* Formats a key for a message: in quotes if it is printable ASCII, otherwise in hexadecimal as
 * x'…'. A long key is truncated. */
void inspect_show_key(struct slice key, struct buf *out);
/* Reports a finding about `file`, prefixed with the file's path in the original directory. */
[[gnu::format(printf, 4, 5)]] void inspect_tell(const struct inspection *in, enum finding kind,
                                                const char *file, const char *fmt, ...);
/* Makes the message name `shown` in place of the path `copy`, which the user does not know. */
void inspect_name_original(struct err *err, const char *copy, const char *shown);
/* Reports an error as a finding, replacing the path of the copy with that of the original. */
void inspect_tell_err(const struct inspection *in, enum finding kind, const struct err *err);

#endif

/*
 * The log store, raft.db: the Raft log, the hard state and this member's identity, stored in
 * SQLite.
 *
 * lib/store contains everything that is kept on disk (see kv_store.h for the state), and is the
 * only layer that uses SQLite. lib/threads decides when, and on which thread, data is written.
 *
 * There is one connection (WAL mode, synchronous=FULL, locking_mode=EXCLUSIVE), used only by the
 * disk thread. Each write is one transaction with one fsync, however many Raft writes it
 * contains (group commit).
 *
 * A write error is fatal. The store refuses further writes and does not sync on close, so a
 * failed fsync is never retried; the caller aborts, and rereads everything at the next startup.
 * The only exception is ERR_DISK_FULL, after which nothing has been written and the same batch
 * may be retried.
 *
 *   log(idx INTEGER PRIMARY KEY, term, kind, crc, data BLOB)
 *   meta(name TEXT PRIMARY KEY, value, crc) WITHOUT ROWID, with the rows
 *       member_id, name, cluster_id, term, vote, removed, kv_generation,
 *       snapshot_index, snapshot_term, snapshot_membership, snapshot_membership_index,
 *       owes_term, owes_index, segments
 *
 * The two rows named "owes" hold lost_term and lost_index of the hard state. They exist only if the
 * member has ever lost entries that it had acknowledged. The database's user_version is the
 * format version, and its application_id identifies the kind of file.
 *
 * A row may hold a whole append (log_rows.h), and older entries lie in former files, called segments (log_dir.h), which
 * the row `segments` lists (log_segments.h). The schema cookie of a file that a roll has made is its id plus 2.
 *
 * That is version 3. Version 2 has no frames (entry.h) and no pages of 1 KiB, and version 1 also lacks runs and segments.
 * All have the same tables, so the first transaction in such a file raises its version.
 */
#ifndef RAFTKV_STORE_LOG_STORE_H
#define RAFTKV_STORE_LOG_STORE_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/kv/command.h"
#include "lib/kv/entry.h"
#include "lib/raft/raft.h"

/* ---- the data directory ---- */

struct data_dir;
/* Creates the directory (mode 0700) if necessary, and locks its lock file with flock. Errors:
 * ERR_LOCKED, which names the process that holds the lock; ERR_CORRUPT if a user's file has the
 * name of the lock or of another auxiliary file; ERR_IO. */
int data_dir_open(const char *path, struct data_dir **out, struct err *err);
void data_dir_close(struct data_dir *d);
const char *data_dir_path(const struct data_dir *d);
/* From now on, kv_store_clean logs each file that it deletes. */
void data_dir_log_deletions(struct data_dir *d);
/* Returns the free space according to statvfs, or what remained of the quota at the last
 * data_dir_ask_quota if that is less. */
int data_dir_free_bytes(const struct data_dir *d, uint64_t *bytes, struct err *err);
/* Refreshes the remaining quota. This blocks while the file system is frozen, for example during
 * a backup, so do not call it on a thread that others wait for. */
void data_dir_ask_quota(struct data_dir *d);
/* Returns the free space on the file system of raft.db, which may be a link to another disk. */
uint64_t data_dir_log_free_bytes(const struct data_dir *d);
uint64_t data_dir_disk_bytes(const struct data_dir *d); /* size of the file system */

/* The ballast file only reserves disk space. data_dir_ballast_make allocates `bytes` for it, and
 * returns ERR_DISK_FULL if the disk or the quota lacks the space, or ERR_IO if the file system
 * cannot allocate such a file. data_dir_ballast_drop deletes it when a small write must succeed
 * on a full disk, and returns whether it existed. */
int data_dir_ballast_make(struct data_dir *d, uint64_t bytes);
bool data_dir_ballast_drop(struct data_dir *d);
uint64_t data_dir_ballast_bytes(const struct data_dir *d); /* 0 if there is no such file */

/* ---- the log store ---- */

struct log_store;

/* The placeholder node name in a restored directory. The first startup replaces it (restore.h). */
#define LOG_STORE_UNNAMED "-"

/* An entry that is committed. Its index is 0 if none is known. */
struct log_commit {
    raft_index index;
    raft_term term;
};

/* What log_store_open found in the file. */
struct log_store_state {
    raft_id member_id;          /* random, chosen when the file is created */
    bool created;               /* the file is new, so no other node knows this member id */
    bool unnamed;               /* see LOG_STORE_UNNAMED */
    unsigned wal_bits_restored; /* flipped bits repaired in the last commit (wal_scan.h) */
    bool has_cluster;
    struct digest cluster_id;
    struct raft_hard_state hard;
    raft_index snapshot_index; /* the log begins after this index */
    raft_term snapshot_term;
    struct membership snapshot_membership; /* at snapshot_index; empty when that is 0 */
    raft_index last_index;
    struct log_commit commit; /* as last noted; the log need not have that entry */
    uint64_t kv_generation;
    /* The remaining fields describe the log's entries. The store owns the arrays, and frees them
     * in log_store_forget_start. */
    const struct raft_run *runs;
    uint32_t run_count;
    const struct entry_mark *marks; /* cumulative sizes; the last mark is at the end of the log */
    uint32_t mark_count;
    const struct membership *memberships; /* of the configuration entries in the log, in order */
    uint32_t membership_count;
};

/*
 * Opens or creates raft.db. An existing file is checked first: its WAL is scanned for corruption
 * (see wal_scan.h) and checkpointed with TRUNCATE, and then every row is read and checked for a
 * wrong CRC, a gap or an impossible term. A torn last transaction is discarded, and a single
 * flipped bit in it is repaired. The log must reach the end mark (log_end.h).
 *
 * Corruption, a foreign application id or a newer format gives ERR_CORRUPT, with the file and
 * row in the message, and nothing is deleted.
 *
 * `name` is the node's name. It is stored when the file is created, and a different name later
 * gives ERR_CORRUPT. If `name` is NULL, any name is accepted and the file must exist.
 */
int log_store_open(struct data_dir *dir, const char *name, struct log_store **out,
                   struct log_store_state *state, struct err *err);
void log_store_forget_start(struct log_store *s); /* frees the arrays that `state` points to */
/* Checkpoints and deletes the WAL, and closes the store. */
int log_store_close(struct log_store *s, struct err *err);

/* One write requested by the Raft core: hard state, a truncation, and consecutive entries. */
struct log_write {
    bool hard_state; /* forces a write and a sync even if `hard` is unchanged */
    struct raft_hard_state hard;
    raft_index truncate_from; /* first index to delete; 0 for no truncation */
    struct entry *const *entries;
    size_t entry_count;
    /* Whether to update the end mark (log_end.h). Other members will rely on the write, so its loss
     * must be noticed. */
    bool marks_end;
    /* Set only in the first write that a member makes in a cluster, and zero otherwise. */
    bool set_cluster;
    struct digest cluster_id;
    raft_id member_id; /* if not 0, it replaces the random one */
};

/*
 * Performs the writes in order, in one transaction with one fsync. The transaction also deletes
 * a slice of the rows that log_store_compact made obsolete, which spreads the cost of compaction
 * over many batches.
 *
 * Returns 0, ERR_DISK_FULL (nothing was written), or ERR_IO or ERR_CORRUPT (both fatal). The
 * same holds for the other functions below that write.
 */
int log_store_write(struct log_store *s, const struct log_write *writes, size_t count,
                    struct err *err);

/* The size of a compaction slice. It is small because writes wait for the slice, and each of its
 * pages may have to be read from a busy disk. */
enum { LOG_SLICE_BYTES = 256 << 10 };

/* Compacts the log up to `index`. The new base and the membership at `index` are durable on
 * return, and reading a compacted entry gives ERR_NOT_FOUND from then on. The rows and segments are
 * deleted later, in slices. */
int log_store_compact(struct log_store *s, raft_index index, raft_term term,
                      const struct membership *membership, struct err *err);
bool log_store_compacting(const struct log_store *s); /* whether any remain to be deleted */
/* Deletes one segment, or one slice of rows. Called when there is nothing else to write. */
int log_store_compact_slice(struct log_store *s, struct err *err);

/* log_store_has_space says whether the file has more free pages than upcoming writes need. If
 * so, log_store_give_space returns a slice of them to the file system; it is called when the
 * disk thread is idle. */
bool log_store_has_space(const struct log_store *s);
int log_store_give_space(struct log_store *s, struct err *err);

/* A request for the entries `first` to `last`. The first entry is always read, and further ones
 * as far as the limits allow. Byte counts refer to payloads. */
struct log_read {
    raft_index first, last;
    uint64_t bytes_max;
    uint64_t until_us;  /* deadline after which the read ends early; 0 for none */
    uint64_t bytes_min; /* the deadline applies only once this many bytes are read */
};

static inline struct log_read log_range(raft_index first, raft_index last, uint64_t bytes_max)
{
    return (struct log_read){.first = first, .last = last, .bytes_max = bytes_max};
}

/* Reads entries and verifies their CRCs. The caller owns a reference to each entry, and frees
 * the array with mem_free. Returns ERR_NOT_FOUND if `first` is compacted, ERR_AGAIN if it is not
 * written yet or its file cannot be opened for now, and ERR_CORRUPT if a row is damaged. */
int log_store_read(struct log_store *s, struct log_read read, struct entry ***entries,
                   size_t *count, struct err *err);

/* The position of a scrub, which verifies a store a step at a time. A step returns 0, ERR_AGAIN if it cannot run now,
 * ERR_IO if it cannot read, or ERR_CORRUPT for damage, which it then passes over. The pass ends when `next` is `end`. */
struct scrub_step {
    uint64_t first, next, end; /* pages of the state, or entries of the log */
    uint64_t bytes;            /* that the last step has read */
};
enum { SCRUB_STEP_BYTES = 256 << 10 };

/* Begins a pass if `step` is all zeros. */
int log_store_scrub(struct log_store *s, struct scrub_step *step, struct err *err);

struct log_damage {
    raft_index entry; /* the one that could not be read */
    /* The last entry of the damaged file. A compaction up to here deletes that file without reading
     * it. */
    raft_index last;
};
/* Describes the ERR_CORRUPT of the last read or scrub. A damaged raft.db becomes a segment at the next log_store_tidy. */
struct log_damage log_store_isolate(struct log_store *s);

/* The commit point of a snapshot installation. One transaction stores the state file's
 * generation and the snapshot's index, term and membership. The entries after `index` are kept
 * if the entry at `index` has `term`, and are deleted otherwise. `index` must not be below the log's base. */
int log_store_install(struct log_store *s, uint64_t kv_generation, raft_index index, raft_term term,
                      const struct membership *membership, bool *kept_tail, struct err *err);

/* The commit point of a restore. Turns an empty store into that of a member of a new cluster,
 * whose initial state is the state file of `kv_generation`. */
int log_store_found(struct log_store *s, struct digest cluster_id, uint64_t kv_generation,
                    raft_index index, raft_term term, const struct membership *membership,
                    struct err *err);
/* Gives a restored store its node name. `membership` replaces the membership at the log's base. */
int log_store_name(struct log_store *s, const char *name, const struct membership *membership,
                   struct err *err);

/* Does what is due between two writes. It deletes an obsolete segment, turns raft.db into a segment
 * if that has `segment_bytes`, and runs a checkpoint if that pays or disk space is `scarce`.
 * ERR_DISK_FULL may be retried. */
int log_store_tidy(struct log_store *s, uint64_t segment_bytes, bool scarce, struct err *err);
extern const uint32_t log_segment_bytes_default;

/* Notes the entry for the next start, without a sync (log_end.h). */
void log_store_note_commit(struct log_store *s, struct log_commit commit);

/* Copies WAL frames into the database file. `*done` is set if all frames were copied, in which case the next write restarts the
 * WAL from its beginning. ERR_DISK_FULL may be retried. */
int log_store_checkpoint(struct log_store *s, bool *done, struct err *err);

struct log_store_stats {
    uint64_t file_bytes, wal_bytes; /* as of the last checkpoint; with segments, without holes */
    uint64_t wal_pages;             /* not checkpointed yet */
    uint32_t page_bytes;
    raft_index first, last;
    raft_index oldest_end; /* the last entry of the oldest segment, or 0 if there is none */
};
/* Any thread may call this. It never blocks. */
void log_store_stats(struct log_store *s, struct log_store_stats *out);
struct data_dir *log_store_dir(const struct log_store *s);

#endif

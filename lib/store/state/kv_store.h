/*
 * The state file, kv.<generation>.db: the replicated state as of one log index, stored in SQLite
 * (WAL mode, synchronous=NORMAL). Installing a snapshot starts a new generation, and raft.db
 * records which generation is current.
 *
 *   kv(key BLOB PRIMARY KEY, version, timestamp, value BLOB) WITHOUT ROWID
 *   sessions(client TEXT PRIMARY KEY, seq, fingerprint, status, existed, batch_existed, version,
 *            timestamp, used_ms, used_index, crc) WITHOUT ROWID
 *   meta(name TEXT PRIMARY KEY, value, crc) WITHOUT ROWID: cluster_id, applied_index, applied_term,
 *            membership, membership_index, cluster_time_ms, digest, keys; and, in a cluster that
 *            began with a restored state, restored_after and restored_begins
 *
 * The database's user_version is the format version, and its application_id identifies the kind
 * of file.
 *
 * A new file has format 2, which is shown above. The flush of the first memtable whose header has
 * format 3 switches the file, by adding columns and empty tables; no row is rewritten.
 *
 *   kv gains created, writes, lease, value_id, value_hash. They are 0 or empty in older rows.
 *   large(id INTEGER PRIMARY KEY, value BLOB): the values of more than KV_INLINE_BYTES. A row with
 *            such a value has its id and hash, and an empty `value`. Events refer to it in the same
 *            way, and it is deleted with the event that replaced or deleted the row, or with the
 *            row itself if that change is not an event (memtable_change.event).
 *   system(key BLOB PRIMARY KEY, version, value BLOB) WITHOUT ROWID
 *   history(id INTEGER PRIMARY KEY, events BLOB): the events in order, in blocks (kv_block.h)
 *   history_starts(version, key, block, PRIMARY KEY(version, key)) WITHOUT ROWID: the first event
 *            of each block
 *   landmarks(key, version, PRIMARY KEY(key, version)) WITHOUT ROWID: see event_is_landmark
 *   meta gains header (state_header_encode); events_ever and events_trimmed, the sums of the
 *            digests of all events and of those that were removed; and unmoved, the key from which
 *            rows of format 2 may still hold large values themselves, or empty if none does
 *
 * A new file has SQLite's pointer map (auto_vacuum=INCREMENTAL), so that it can shrink on a full disk;
 * see kv_shrink.c. The files of releases up to 0.2.0 lack it. Every release reads both kinds.
 *
 * In format 4, meta also has the row tombstones (tombstones.h), which is not part of the digest.
 *
 * Format 5 adds the tables blocks and block_starts (kv_sorted.h). They hold the rows of kv, system and
 * landmarks, unless the file still has those in the SQL tables; see kv_rows.h. A block of events may
 * span several pages, and history_starts has the version of its first event with any key that
 * separates it from the block before. Table large gains a column for compressed values (kv_large.h).
 *
 * The digest of a file is the sum of the digests of its rows and, in format 3, of its system rows,
 * its header and events_ever. Value ids, the layout, the borders of blocks, and the progress of trimming
 * and moving differ between members, and are not part of it.
 *
 * A flush changes rows, sessions, applied index and digest in one transaction. After a crash the
 * file may therefore be out of date but is always consistent, and the missing entries are
 * replayed from the log.
 *
 * Only the writer's connection writes or checkpoints, and readers are read-only. This avoids the
 * WAL-reset bug of SQLite 3.7.0 to 3.51.2, which requires two connections that write or
 * checkpoint.
 */
#ifndef RAFTKV_STORE_KV_STORE_H
#define RAFTKV_STORE_KV_STORE_H

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/kv/state.h"
#include "lib/kv/watch/history.h"
#include "lib/store/log/log_store.h"
#include "lib/store/sqlite/cold_read.h"

enum { KV_INLINE_BYTES = 400 };

/* These return the terms whose sum (digest_add) is the digest of a state. A row that has no lease
 * and was created by its last write has the same digest in both formats, whether or not
 * row_complete was applied to it. An event must have both of its values. */
struct digest kv_row_digest(const struct row *row);
struct digest kv_system_digest(const struct row *row);
struct digest kv_event_digest(const struct event *event);
struct digest kv_header_digest(const struct state_header *header); /* zero in format 2 */

/* Ensures that the state file of `generation` exists. A missing file is created, and the
 * directory synced, if `may_create` is set; otherwise the result is ERR_CORRUPT. */
int kv_store_ready(struct data_dir *dir, uint64_t generation, bool may_create, struct err *err);
/* Deletes all other generations with their -wal and -shm files, and all snapshot files, finished
 * or not. None of them may be open. The file of `generation` may be open, and is not touched.
 * Deleting gigabytes takes a long time, so this returns ERR_AGAIN once `cancelled` (may be NULL)
 * is set. */
int kv_store_clean(struct data_dir *dir, uint64_t generation, const volatile bool *cancelled,
                   struct err *err);
/* Calls kv_store_ready, then kv_store_clean. Nothing is deleted if a required file is missing. */
int kv_store_prepare(struct data_dir *dir, uint64_t generation, bool may_create, struct err *err);
/* Deletes a state file that was received as a snapshot but will not be installed. */
int kv_store_delete(struct data_dir *dir, uint64_t generation, const volatile bool *cancelled,
                    struct err *err);

/*
 * Repairs page checksums after another program has written to the state file. Call it before
 * opening the file.
 *
 * Other programs do not maintain our checksums. For example, the sqlite3 shell checkpoints the
 * WAL when it opens the file of a killed node. If there are signs of such a write, every page is
 * checked. If some checksums are wrong but the contents match the stored digest, the checksums
 * are rewritten and `*pages` is set to their number. If the contents do not match, the result is
 * ERR_CORRUPT and nothing is changed.
 */
int kv_store_repair_checksums(struct data_dir *dir, uint64_t generation, uint64_t *pages,
                              struct err *err);

/* ---- the writer: the flusher thread ---- */

struct kv_writer;
/*
 * Opens the writer, recovers the WAL, and checks the format and the cluster id (NULL or zero if
 * it is not known). The writer must be opened before any reader or snapshot_take, and closed
 * after them.
 *
 * If the file has no cluster id yet, the given one is stored, disk space permitting. This is
 * needed because raft.db gets the id first, and a power loss soon afterwards can leave the state
 * file without it.
 */
int kv_writer_open(struct data_dir *dir, uint64_t generation, const struct digest *cluster_id,
                   struct kv_writer **out, struct err *err);
/* Checkpoints the WAL and closes the file, which other programs can then read without modifying
 * it. The checkpoint is skipped after kv_writer_give_up. */
void kv_writer_close(struct kv_writer *w);
/* Performs the part of kv_writer_close that may take long, which is the checkpoint. */
void kv_writer_settle(struct kv_writer *w);
/* Aborts the writer's current operation, and makes all later ones fail. They return ERR_AGAIN
 * and change nothing. This is meant for shutdown, and loses no data because the log has every
 * entry. Any thread may call it while the writer is open. */
void kv_writer_give_up(struct kv_writer *w);

/* The metadata and sessions in the file. The caller frees `sessions` with mem_free. */
struct kv_image {
    struct state_image image; /* image.sessions points to `sessions` */
    struct session *sessions;
    struct digest digest;
    uint64_t keys;
};
int kv_writer_image(struct kv_writer *w, struct kv_image *out, struct err *err);
/* Stores the cluster id. Returns ERR_CORRUPT if the file already has a different one. */
int kv_writer_set_cluster(struct kv_writer *w, struct digest cluster_id, struct err *err);

/* Turns throttling on or off. A throttled (calm) writer works in small steps with pauses between
 * them, to leave the CPU core and the disk to other threads. Throttling is off at first. Any
 * thread may call this. */
void kv_writer_calm(struct kv_writer *w, bool calm);
bool kv_writer_is_calm(const struct kv_writer *w);
/*
 * Writes a frozen memtable in key order, in one transaction, and sets `digest` and `keys` to
 * their new values. A failed flush has no visible effect: the transaction is rolled back, unless
 * SQLite has done that already (sqlite3_get_autocommit). In format 3 the flush first removes a
 * bounded number of the events up to the memtable's floor; kv_writer_cleanup removes the rest.
 *
 * After ERR_DISK_FULL the caller retries the whole memtable. ERR_IO and ERR_CORRUPT are fatal,
 * as for raft.db: the writer refuses all further work, and the next startup rewrites the
 * contents of the WAL.
 */
int kv_writer_flush(struct kv_writer *w, const struct memtable *m, struct digest *digest,
                    uint64_t *keys, struct err *err);
/*
 * Call this before kv_writer_flush to bound the WAL that the flush needs. An event keeps the value
 * that it replaces, so a flush must copy each such value that a row of format 2 still holds itself;
 * a small memtable of deletes could thus write gigabytes. This moves a bounded part of those values
 * beforehand. If it returns ERR_AGAIN, the caller checkpoints and calls it again. Other errors are
 * those of kv_writer_flush.
 */
int kv_writer_make_way(struct kv_writer *w, const struct memtable *m, struct err *err);
/*
 * Returns true if the file needs work that changes neither the state nor its digest: events up to
 * the floor remain to be removed, large values of format 2 remain to be moved to their own
 * table, or the file is shrinking. Values are not moved while disk space is scarce. Any thread may call this.
 */
bool kv_writer_needs_cleanup(const struct kv_writer *w);
/* Returns the version of the file's oldest event if that is due for removal, and otherwise 0. Any
 * thread may call this. */
kv_version kv_writer_untrimmed(const struct kv_writer *w);
/* Does a bounded part of that work. It does nothing unless the WAL has been checkpointed completely,
 * so that the WAL stays small. Each reader must be refreshed between two calls, because one call may
 * replace the file and the next one destroy the old file. Errors are those of kv_writer_flush. */
int kv_writer_cleanup(struct kv_writer *w, struct err *err);

/*
 * Cleanup returns unused space to the file system: it copies the rows into a new file, which then
 * replaces the old one. It does so by itself if enough is gained. Any thread may call the functions below.
 */

/* Returns true if cleanup must have its turn before the next flush, so that the copy ends under any load. */
bool kv_writer_cleanup_first(const struct kv_writer *w);
/* Says how much disk space a copy may take; a negative amount is lacking even without one. There is no
 * limit at first. data_dir_free_bytes counts the space of the copy as free. */
void kv_writer_room(struct kv_writer *w, int64_t bytes);
/* Returns true if the copy exceeds that. The next flush, checkpoint or cleanup then deletes it. */
bool kv_writer_crowded(const struct kv_writer *w);
/* Asks for a copy however little it gains, and returns the number of the request. */
uint64_t kv_writer_shrink(struct kv_writer *w);
/* Returns ERR_AGAIN until a copy that began after the request has ended, and then its outcome.
 * ERR_DISK_FULL names the missing bytes. */
int kv_writer_shrunk(struct kv_writer *w, uint64_t request, struct err *err);
struct kv_shrink_stats {
    uint64_t ended, abandoned; /* how often the file has shrunk, and a copy was given up */
    uint64_t copy_bytes, expected_bytes; /* of the copy in progress; 0 if there is none */
    bool asked;                          /* a request waits */
};
void kv_writer_shrink_stats(const struct kv_writer *w, struct kv_shrink_stats *out);

/*
 * Copies WAL frames into the database file. If all frames were copied (nLog == nCkpt),
 * `*checkpointed` is set to the applied index that is now durable in the file itself, and the
 * log may be compacted up to that index. Otherwise it is left unchanged.
 *
 * Two things can prevent a complete checkpoint: a reader that has not been refreshed since the
 * flush, and a snapshot that is being copied. Errors are those of kv_writer_flush. No frame
 * counts as copied until all are written and synced.
 *
 * A large backlog that a reader has left behind takes several calls, with or without flushes
 * between them. kv_writer_catching_up, which any thread may call, is true until the last.
 */
int kv_writer_checkpoint(struct kv_writer *w, raft_index *checkpointed, struct err *err);
bool kv_writer_catching_up(const struct kv_writer *w);
/* Tells the writer whether disk space is scarce. Normally the WAL file keeps its size between
 * flushes. While space is scarce, a fully checkpointed WAL is truncated before each flush and
 * each checkpoint. Any thread may call this. */
void kv_writer_scarce(struct kv_writer *w, bool scarce);
/* The data size of the file (data_size.h) is unknown until it has been asked for, and flushes or cleanup have
 * counted it. It can become unknown again. Any thread may call these functions. */
struct kv_data_size {
    bool known;
    uint64_t bytes;
    kv_version trimmed; /* it includes no event up to this version */
};
void kv_writer_count_data(struct kv_writer *w);
struct kv_data_size kv_writer_data_size(const struct kv_writer *w);
/* Returns how long the commit of the last flush took. Any thread may call it. */
uint64_t kv_writer_commit_us(const struct kv_writer *w);
/* Sizes, which any thread may read. kv_writer_wal_bytes counts the frames that have not been
 * checkpointed. */
uint64_t kv_writer_file_bytes(const struct kv_writer *w);
uint64_t kv_writer_wal_bytes(const struct kv_writer *w);
uint64_t kv_writer_free_bytes(const struct kv_writer *w); /* in free pages of the file */
uint64_t kv_writer_wal_space(const struct kv_writer *w);  /* size of the WAL file */
uint64_t kv_writer_owed_bytes(const struct kv_writer *w); /* growth at the next checkpoint */
/* Returns true while each flush shrinks the WAL by a step. The writer must be idle. */
bool kv_writer_wal_oversized(const struct kv_writer *w);

/* From now on, a damaged page that the writer meets is no error at first. Cleanup copies the live data into a new
 * file, and a flush may return ERR_AGAIN until then, or ERR_DISK_FULL if the copy does not fit (kv_damage.c). */
void kv_writer_watch_damage(struct kv_writer *w);
/* Starts that copy for the error of a snapshot or a backup. Returns false if the copy cannot remedy the error. Any
 * thread may call these two. */
bool kv_store_outlives(struct data_dir *dir, const struct err *err);
/* Verifies the next pages of the file on the disk, and passes a damaged one to kv_store_outlives. */
int kv_writer_scrub(struct kv_writer *w, struct scrub_step *step, struct err *err);
struct kv_damage_stats {
    uint64_t found;
    bool present;
};
struct kv_damage_stats kv_writer_damage(const struct kv_writer *w);

/* ---- a reader: the state machine thread ---- */

struct kv_reader;
int kv_reader_open(struct data_dir *dir, uint64_t generation, struct kv_reader **out,
                   struct err *err);
void kv_reader_close(struct kv_reader *r);
/* Fills in the interface through which the state machine reads the file's rows, system rows and
 * events, in either format. The reader keeps one read transaction open between reads, and renews
 * it at the first `view` after a flush or a checkpoint. A read without a `view` begins a
 * transaction only if none is open. */
void kv_reader_base(struct kv_reader *r, struct state_base *base);
/* Ends the read transaction until the next read. Call this after each flush and before the
 * following checkpoint. Otherwise an idle reader would keep that checkpoint from completing. */
void kv_reader_refresh(struct kv_reader *r);

/* A page that the kernel's page cache lacked. */
struct kv_miss {
    struct cold_range range;
    uint64_t connection;
};
/* Between these two calls, the reader notices if a row or an event needs the disk. If `yields` is
 * set, the reader then only begins that read, and fails with ERR_IO. The second call returns
 * whether any read has needed the disk, and the last such page. Both accept NULL for `r`. */
void kv_reader_watch(struct kv_reader *r, bool yields);
bool kv_reader_unwatch(struct kv_reader *r, struct kv_miss *miss);
/* Waits until the page has arrived, and returns false if it cannot be read. Any thread may call this while the reader is open. */
bool kv_reader_await(struct kv_reader *r, const struct kv_miss *miss);

/* ---- snapshots: run on a helper thread, with their own connections and files ---- */

struct snapshot_info {
    raft_index index; /* as read from the copy */
    raft_term term;
    struct membership membership;
    struct digest cluster_id;
    struct digest state_digest;
    uint64_t bytes;
    uint32_t crc; /* CRC32C of the file */
};

/* Lets another thread cancel work on a snapshot. */
struct snapshot_cancel {
    bool set; /* the flag to pass to functions that take `cancelled` */
    pthread_mutex_t mutex;
    struct sqlite3 *db; /* the database being verified, if any */
};
void snapshot_cancel_init(struct snapshot_cancel *c);
void snapshot_cancel_release(struct snapshot_cancel *c);
/* Any thread may call this. Repeat the call until the work has ended, because SQLite ignores an
 * interrupt that arrives between two statements. */
void snapshot_cancel(struct snapshot_cancel *c);

/*
 * Copies kv.<generation>.db, within one read transaction, to a temporary file, then syncs it and
 * renames it to snapshot.<index>.db. Only one snapshot may be taken at a time.
 *
 * Returns ERR_AGAIN if another thread sets `cancelled` (with an atomic store). The partial copy
 * is then deleted, unless `hurried` is also set, which leaves that to the next startup.
 */
int snapshot_take(struct data_dir *dir, uint64_t generation, const volatile bool *cancelled,
                  const volatile bool *hurried, struct snapshot_info *info, struct err *err);
/* Estimates the size of a snapshot. Free pages are omitted if they are a large part of the file. */
uint64_t snapshot_bytes(uint64_t file_bytes, uint64_t free_bytes);
/* Reads part of a local snapshot for sending. `*len` is the buffer size on entry and the number
 * of bytes read on return (0 at the end). Returns ERR_NOT_FOUND if there is no such snapshot. */
int snapshot_read(struct data_dir *dir, raft_index index, uint64_t offset, uint8_t *out,
                  size_t *len, struct err *err);
void snapshot_delete(struct data_dir *dir, raft_index index, const volatile bool *cancelled);

/*
 * A receiver writes the chunks of a snapshot, in order, to
 * incoming.<index>.<term>.<bytes>.<crc>.db. A transfer can resume at snapshot_receive_offset if
 * index, term, size and CRC are unchanged and kv_store_clean has not run since. Opening a
 * receiver deletes partial files of other snapshots, unless `hurried` is set, which leaves that
 * to the next startup. Only one receiver may be open at a time.
 */
struct snapshot_receiver;
int snapshot_receive_open(struct data_dir *dir, const struct snapshot_info *expected,
                          const volatile bool *hurried, struct snapshot_receiver **out,
                          struct err *err);
uint64_t snapshot_receive_offset(const struct snapshot_receiver *r);
/* Returns ERR_BAD_REQUEST if the chunk is not at the current offset or exceeds the announced
 * size. */
int snapshot_receive_chunk(struct snapshot_receiver *r, uint64_t offset, const uint8_t *data,
                           size_t len, struct err *err);
/*
 * Verifies the received file, syncs it, renames it to kv.<generation>.db and syncs the
 * directory. The file becomes the current state only with log_store_install.
 *
 * The checks cover the CRC, format, integrity, cluster id, digest, number of rows, index,
 * term, and the membership if one was announced. A backup, which is announced with term 0, has no
 * CRC; all its pages are checked instead.
 *
 * Errors: ERR_BAD_REQUEST if bytes are missing; ERR_WRONG_CLUSTER or ERR_CORRUPT, which discard
 * the data and reset the offset to 0; ERR_AGAIN if cancelled through `cancel` (may be NULL).
 */
int snapshot_receive_finish(struct snapshot_receiver *r, uint64_t generation,
                            struct snapshot_cancel *cancel, struct snapshot_info *info,
                            struct err *err);
void snapshot_receive_close(struct snapshot_receiver *r, bool keep_file);

#endif

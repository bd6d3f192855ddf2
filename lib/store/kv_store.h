/*
 * kv.<generation>.db: the replicated state as of one log index, in SQLite (WAL,
 * synchronous=NORMAL).
 *
 *   kv(key BLOB PRIMARY KEY, version, timestamp, value BLOB) WITHOUT ROWID
 *   sessions(client TEXT PRIMARY KEY, seq, fingerprint, status, existed, batch_existed, version,
 *            timestamp, used_ms, used_index, crc) WITHOUT ROWID
 *   meta(name TEXT PRIMARY KEY, value, crc) WITHOUT ROWID: cluster_id, applied_index, applied_term,
 *            membership, membership_index, cluster_time_ms, digest, keys; and where the cluster began
 *            with a restored state, restored_after, restored_begins
 *
 * The format is the database's user_version, the kind of file its application_id.
 * Rows, sessions, applied index and digest of a flush change in one transaction. After a crash the
 * file is behind, never torn, and the log replays the rest. Only the writer writes, and only the
 * writer checkpoints (the WAL-reset bug of SQLite 3.7.0 to 3.51.2 needs two connections that do);
 * readers are read-only.
 */
#ifndef RAFTKV_STORE_KV_STORE_H
#define RAFTKV_STORE_KV_STORE_H

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/kv/state.h"
#include "lib/store/log_store.h"

/* A cluster that began with the state of another one lacks what that had written after `after`; its
 * own log goes on at `begins`. Zero: it began with nothing. */
struct kv_restored {
    raft_index after, begins;
};

/* Of one row; the digest of a state is the sum (digest_add) of those of its rows. */
struct digest kv_row_digest(const struct row *row);

/* Creates the file of `generation` if it does not exist and `may_create`; ERR_CORRUPT if it must
 * exist and does not. Directory synced. */
int kv_store_ready(struct data_dir *dir, uint64_t generation, bool may_create, struct err *err);
/* Deletes every other generation with its -wal and -shm, and all snapshot files, finished or not;
 * nothing of them is open. The file of `generation` may be, and is not touched. Takes long where
 * there are gigabytes; `cancelled` (may be NULL) set: ERR_AGAIN. */
int kv_store_clean(struct data_dir *dir, uint64_t generation, const volatile bool *cancelled,
                   struct err *err);
/* kv_store_ready and kv_store_clean; nothing is deleted if the file must exist and does not. */
int kv_store_prepare(struct data_dir *dir, uint64_t generation, bool may_create, struct err *err);
/* One that was received and is not to be in force. */
int kv_store_delete(struct data_dir *dir, uint64_t generation, const volatile bool *cancelled,
                    struct err *err);

/*
 * Before the file is opened. Another program that writes to it, as sqlite3 does when it looks into
 * what a killed node has left and takes the WAL in, knows nothing of our checksums. Where that may
 * have happened all pages are looked at; if some are wrong, but the whole agrees with its digest,
 * they get them again: `*pages` so many. ERR_CORRUPT: it does not; nothing is changed.
 */
int kv_store_reseal(struct data_dir *dir, uint64_t generation, uint64_t *pages, struct err *err);

/* ---- the writer: the flusher thread ---- */

struct kv_writer;
/* Opened before any reader or snapshot_take, closed after them. Recovers the WAL, checks format
 * and cluster id (NULL or zero: not known). A file that knows none takes it, if there is room:
 * raft.db is the first to have it, and a loss of power in the moments after may take it from the
 * file. */
int kv_writer_open(struct data_dir *dir, uint64_t generation, const struct digest *cluster_id,
                   struct kv_writer **out, struct err *err);
/* Moves the WAL into the file, which others can read then without harm; not after
 * kv_writer_give_up. */
void kv_writer_close(struct kv_writer *w);
/* The first half of kv_writer_close, all of it that may take long. */
void kv_writer_settle(struct kv_writer *w);
/* Any thread, while the writer is open: what it is at ends soon, without having changed anything,
 * and so does all that is still asked of it. ERR_AGAIN. For a process that ends: the log has it. */
void kv_writer_give_up(struct kv_writer *w);

/* What the file says; sessions (array, mem_free) go to the caller. */
struct kv_image {
    struct state_image image; /* image.sessions points to `sessions` */
    struct session *sessions;
    struct digest digest;
    uint64_t keys;
    struct kv_restored restored;
};
int kv_writer_image(struct kv_writer *w, struct kv_image *out, struct err *err);
/* ERR_CORRUPT if the file knows another cluster already. */
int kv_writer_set_cluster(struct kv_writer *w, struct digest cluster_id, struct err *err);

/*
 * Any thread. A calm writer works in small pieces with rests between them, for the sake of those
 * who need the same core and disk; otherwise, and at first, it hurries.
 */
void kv_writer_calm(struct kv_writer *w, bool calm);
/*
 * Writes a frozen memtable in key order in one transaction. One that fails changes nothing that
 * anybody saw: the transaction is rolled back (or found to be gone, sqlite3_get_autocommit). Behind
 * ERR_DISK_FULL the caller tries the whole memtable again. ERR_IO and ERR_CORRUPT are final, as for
 * raft.db: the writer refuses everything then, and the next start writes again what the WAL has.
 * `digest` and `keys` are those after it.
 */
int kv_writer_flush(struct kv_writer *w, const struct memtable *m, struct digest *digest,
                    uint64_t *keys, struct err *err);
/* Moves frames into the file. `*checkpointed` = the applied index that is now in the file itself
 * and synced, if every frame was moved (nLog == nCkpt); unchanged otherwise. The log may be cut up
 * to it. Errors as above: nothing counts as moved until all is written and synced. A reader that
 * has not been refreshed since the flush is in its way, and so is a snapshot being taken, until its
 * copy is made. */
int kv_writer_checkpoint(struct kv_writer *w, raft_index *checkpointed, struct err *err);
/* Any thread. Usually the file of the WAL keeps its size from flush to flush; where room is scarce
 * it is given back before each flush and each checkpoint that finds all of it moved. */
void kv_writer_scarce(struct kv_writer *w, bool scarce);
/* These may be called by any thread. The WAL's bytes: what is not in the file yet. */
uint64_t kv_writer_file_bytes(const struct kv_writer *w);
uint64_t kv_writer_wal_bytes(const struct kv_writer *w);
uint64_t kv_writer_free_bytes(const struct kv_writer *w); /* free pages of the file */
uint64_t kv_writer_wal_space(const struct kv_writer *w);  /* what the file of the WAL has taken */
uint64_t kv_writer_owed_bytes(const struct kv_writer *w); /* the next checkpoint adds to the file */

/* ---- a reader: the state machine thread ---- */

struct kv_reader;
int kv_reader_open(struct data_dir *dir, uint64_t generation, struct kv_reader **out,
                   struct err *err);
void kv_reader_close(struct kv_reader *r);
/* Its view of the rows underneath. A seek or a get ends the cursor of an earlier seek. One read
 * transaction is kept between reads; it is renewed by itself at the first read after a flush or a
 * checkpoint. */
void kv_reader_base(struct kv_reader *r, struct state_base *base);
/* Gives the transaction up until the next read. To be called after each flush, before the
 * checkpoint after it: else, while nothing is read, that one cannot move all frames. */
void kv_reader_refresh(struct kv_reader *r);

/* ---- snapshots: a helper's work, on connections and files of its own ---- */

struct snapshot_info {
    raft_index index; /* as read inside the copy */
    raft_term term;
    struct membership membership;
    struct digest cluster_id;
    struct digest state_digest;
    uint64_t bytes;
    uint32_t crc; /* CRC32C of the file */
};

/* By which another thread ends what is done to a snapshot. */
struct snapshot_cancel {
    bool set; /* what others take as `cancelled` */
    pthread_mutex_t mutex;
    struct sqlite3 *db; /* being verified */
};
void snapshot_cancel_init(struct snapshot_cancel *c);
void snapshot_cancel_release(struct snapshot_cancel *c);
/* Any thread. To be repeated until the work has ended: SQLite forgets it between two statements. */
void snapshot_cancel(struct snapshot_cancel *c);

/* Copies kv.<generation>.db inside one read transaction into snapshot.<index>.db (by way of a
 * temporary name), syncs and closes it. `cancelled` may be set by another thread (an atomic store):
 * ERR_AGAIN. What there was is deleted then, unless `hurried` is set, too: the next start does
 * that. One at a time. */
int snapshot_take(struct data_dir *dir, uint64_t generation, const volatile bool *cancelled,
                  const volatile bool *hurried, struct snapshot_info *info, struct err *err);
/* What it comes to, about: much that is free in the file is left out. */
uint64_t snapshot_bytes(uint64_t file_bytes, uint64_t free_bytes);
/* Reads one of ours, for sending. `len` in: room, out: bytes read (0 at the end). ERR_NOT_FOUND. */
int snapshot_read(struct data_dir *dir, raft_index index, uint64_t offset, uint8_t *out,
                  size_t *len, struct err *err);
void snapshot_delete(struct data_dir *dir, raft_index index, const volatile bool *cancelled);

/* Receiving one: chunks in order into incoming.<index>.<term>.<bytes>.<crc>.db; resumable at
 * snapshot_receive_offset as long as the same (index, term, bytes, crc) is sent and no
 * kv_store_clean came in between. What came of any other one is deleted, unless `hurried` is set:
 * the next start does that. One at a time. */
struct snapshot_receiver;
int snapshot_receive_open(struct data_dir *dir, const struct snapshot_info *expected,
                          const volatile bool *hurried, struct snapshot_receiver **out,
                          struct err *err);
uint64_t snapshot_receive_offset(const struct snapshot_receiver *r);
/* ERR_BAD_REQUEST: not at our offset, or over the announced end. */
int snapshot_receive_chunk(struct snapshot_receiver *r, uint64_t offset, const uint8_t *data,
                           size_t len, struct err *err);
/* All bytes there (else ERR_BAD_REQUEST): verifies CRC, format, integrity, cluster id
 * (ERR_WRONG_CLUSTER), digest and number of the rows, index, term and (if it was announced)
 * membership inside; syncs; renames to kv.<generation>.db and syncs the directory. Not yet in
 * force: that is log_store_install. ERR_CORRUPT: what came is thrown away, the offset is 0 again.
 * ERR_AGAIN: cancelled (`cancel` may be NULL). */
int snapshot_receive_finish(struct snapshot_receiver *r, uint64_t generation,
                            struct snapshot_cancel *cancel, struct snapshot_info *info,
                            struct err *err);
void snapshot_receive_close(struct snapshot_receiver *r, bool keep_file);

#endif

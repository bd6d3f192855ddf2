/* Details of the state file (kv.<generation>.db) that the writer, reader and snapshots share. */
#ifndef RAFTKV_STORE_KV_FILE_INTERNAL_H
#define RAFTKV_STORE_KV_FILE_INTERNAL_H

#include "lib/store/sqlite/page_sum.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "lib/store/state/kv_digest.h"
#include "lib/store/state/kv_large.h"
#include "lib/store/state/kv_rows.h"
#include "lib/store/state/kv_store.h"
#include "lib/store/state/tombstones.h"
#include "lib/store/store_internal.h"

enum { KV_NAME_BYTES = 64 };

extern const struct sq_format kv_format;

/* The contents of table meta. */
struct kv_head {
    raft_index applied;
    raft_term applied_term;
    uint64_t cluster_time_ms;
    struct membership membership;
    struct digest cluster_id;
    struct digest digest;
    uint64_t keys;
    struct kv_restored restored;
    /* The remaining fields are zero in format 2. */
    struct state_header header;
    struct digest events_ever, events_trimmed;
    size_t unmoved_len;
    uint8_t unmoved[LIMIT_KEY_BYTES];
};

void kv_file_name(uint64_t generation, char out[KV_NAME_BYTES]);
/* Returns the highest generation that has a file or a link in the directory, or 0. */
uint64_t kv_file_latest(struct data_dir *dir);
/* Creates an empty state of format 2. The directory is not synced. */
int kv_file_create(struct data_dir *dir, const char *name, struct err *err);
int kv_head_read(struct sq_meta *meta, struct kv_head *out, struct err *err);
/* These read and write only the fields that format 3 adds. */
int kv_head_read_format(struct sq_meta *meta, struct kv_head *out, struct err *err);
int kv_head_write_format(struct sq_meta *meta, const struct kv_head *head, struct err *err);
/* Replaces the header, and its part of the digest. */
void kv_head_set_header(struct kv_head *head, const struct state_header *header);
/* Verifies the whole file: SQLite's structure, the order, number and digest of the rows, the other
 * tables (kv_audit.h), and the sessions. Fills in `head`. Returns ERR_CORRUPT if a check fails. */
int kv_file_verify(sqlite3 *db, struct kv_head *head, struct err *err);
/* A faster, single-pass form of kv_file_verify (see kv_walk.h), for a file that has no WAL and
 * whose page checksums are known to be correct. If it returns false, kv_file_verify must decide. */
bool kv_file_is_whole(sqlite3 *db, const struct kv_head *head);
/* Verifies how such a file of format 5 or later stores its rows, but not what they contain. The caller reads all
 * blocks with KV_PARTS_ALL, and verifies a copy of the rows. */
int kv_file_verify_structure(sqlite3 *db, const struct state_header *header, struct err *err);
/* Returns the value of the session's batch_existed column, borrowed from `s`. */
struct slice kv_session_batch(const struct session *s);
uint32_t kv_session_crc(const struct session *s);
#define KV_SESSIONS_SELECT                                                                         \
    "SELECT client, seq, fingerprint, status, existed, batch_existed, version, timestamp, "        \
    "used_ms, used_index, crc FROM sessions"
/* Decodes the current row of a KV_SESSIONS_SELECT statement, and verifies its CRC. */
int kv_session_read(sqlite3_stmt *st, struct session *s, struct err *err);
/* Reads all sessions, in no particular order, and verifies their CRCs. The caller frees the
 * array with mem_free. */
int kv_sessions_read(sqlite3 *db, struct session **out, size_t *out_count, struct err *err);
/* Checks the application id, format and schema of an open database. Returns ERR_CORRUPT if one
 * is wrong, or if the database is empty. */
int kv_file_check(sqlite3 *db, struct err *err);
int kv_cache_set(sqlite3 *db, int kib, struct err *err);
/* Opens a connection and starts a read transaction (snapshot.c). The caller closes `*db`, even
 * after an error. */
int kv_file_view(struct data_dir *dir, uint64_t generation, sqlite3 **db, struct err *err);
/* Makes a reader of a connection that is open already. It takes `db` over, even after an error. */
int kv_reader_adopt(struct data_dir *dir, sqlite3 *db, struct kv_reader **out, struct err *err);
/* While this is on, the reader gives each value of table large only its length, and NULL as data. */
void kv_reader_measure(struct kv_reader *r, bool on);
/* Fills in `info` from table meta, and sets its `bytes` and `crc` to 0. */
int snapshot_info_read(sqlite3 *db, struct snapshot_info *info, struct err *err);
/* Opens a new file that is used only once it is complete and synced, and so needs no journal file. */
int kv_copy_open(const char *path, sqlite3 **db, struct err *err);
/* Begins the first transaction of such a file, and creates the empty tables of a format. */
int kv_copy_begin(sqlite3 *db, uint64_t format, struct err *err);
/* Makes such a file, which SQLite has closed, say whether it is in WAL mode. */
int kv_copy_set_wal(struct plain_file *f, bool wal, struct err *err);
/* Changes page 1 to say that the database has no WAL, as a copy needs, and updates its checksum. */
void kv_page_without_wal(uint8_t first[PAGE_BYTES]);

/* Whether this is the name of a snapshot or a temporary file, which a node deletes at startup. */
bool kv_file_is_left_over(const char *name);

/* ---- kv_wal_check.c ---- */

/* Returns ERR_CORRUPT if the WAL does not fit the file any more. Call it before the first checkpoint. `cut` says
 * that SQLite's recovery has ended at an unreadable sector. */
int kv_file_check_wal(struct data_dir *dir, sqlite3 *db, raft_index applied, bool cut,
                      struct err *err);

/* ---- kv_writer.c ---- */

/* Runs kv_file_verify on the state of a writer that has just been opened. After a success, that state is durable in the
 * file itself. Returns ERR_DISK_FULL if the file lacks the space for its WAL. */
int kv_writer_prove(struct kv_writer *w, struct err *err);
const struct kv_head *kv_writer_head(const struct kv_writer *w);

/* ---- kv_shrink.c ---- */

bool kv_file_has_map(sqlite3 *db);
/* Estimates from a sample how many bytes of a page in use are unused, on average. The file must have a
 * pointer map and this many pages, none of them in the WAL. */
uint32_t kv_file_slack(sqlite3 *db, uint64_t pages);

/* ---- kv_views.c ---- */

/* Opens a read-only connection, which is a view: no copy replaces the file until it is closed. The
 * caller closes `*db`, even after an error. */
int kv_file_connect(struct data_dir *dir, uint64_t generation, sqlite3 **db, struct err *err);
/* Lets the file be replaced although the connection stays open. It must have read from the file. */
int kv_file_end_view(sqlite3 *db, struct err *err);
/* Returns false if a view is open. Otherwise new ones wait until kv_file_admit_views. */
bool kv_file_exclude_views(struct data_dir *dir);
void kv_file_admit_views(struct data_dir *dir);

/* ---- kv_format.c ---- */

int kv_file_format(sqlite3 *db, uint64_t *format, struct err *err);
/* These set and return ERR_CORRUPT. */
int kv_damaged(sqlite3 *db, const char *table, const char *what, struct err *err);
int kv_value_missing(sqlite3 *db, uint64_t id, struct err *err);

/* Checks and decodes the hash of a row's large value, once the other fields are set. Returns false
 * if the reference to that value is malformed. */
bool kv_stored_hash(struct kv_stored *s, struct slice hash);

/* Like kv_unpacker_next, with a message for ERR_CORRUPT. */
int kv_block_next(sqlite3 *db, struct kv_unpacker *u, struct kv_event *e, struct err *err);

/* Needs format 4. The result is valid until the caller resets meta->get. */
int kv_tombstones_read(struct sq_meta *meta, struct slice *encoded, struct err *err);

#endif

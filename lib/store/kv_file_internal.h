/* Details of the state file (kv.<generation>.db) that the writer, reader and snapshots share. */
#ifndef RAFTKV_STORE_KV_FILE_INTERNAL_H
#define RAFTKV_STORE_KV_FILE_INTERNAL_H

#include "lib/store/kv_store.h"
#include "lib/store/page_sum.h"
#include "lib/store/sqlite_util.h"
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
};

void kv_file_name(uint64_t generation, char out[KV_NAME_BYTES]);
int kv_head_read(struct sq_meta *meta, struct kv_head *out, struct err *err);
/* Checks that the rows are in key order and match the digest and key count in `head`. Returns
 * ERR_CORRUPT if they do not. */
int kv_rows_verify(sqlite3 *db, const struct kv_head *head, struct err *err);
/* Verifies the whole file: SQLite's structure, the order, number and digest of the rows, and the
 * sessions. Fills in `head`. Returns ERR_CORRUPT if a check fails. */
int kv_file_prove(sqlite3 *db, struct kv_head *head, struct err *err);
/* A faster, single-pass form of kv_file_prove (see kv_walk.h), for a file that has no WAL and
 * whose page checksums are known to be correct. If it returns false, kv_file_prove must decide. */
bool kv_file_is_whole(sqlite3 *db, const struct kv_head *head);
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
/* Fills in `info` from table meta, and sets its `bytes` and `crc` to 0. */
int snapshot_info_read(sqlite3 *db, struct snapshot_info *info, struct err *err);
/* Changes page 1 to say that the database has no WAL, as a copy needs, and updates its checksum. */
void kv_page_without_wal(uint8_t first[PAGE_BYTES]);

/* Whether this is the name of a snapshot or a temporary file, which a node deletes at startup. */
bool kv_file_is_left_over(const char *name);

#endif

/* What writer, reader and snapshots know of a kv.<generation>.db. */
#ifndef RAFTKV_STORE_KV_FILE_INTERNAL_H
#define RAFTKV_STORE_KV_FILE_INTERNAL_H

#include "lib/store/kv_store.h"
#include "lib/store/page_sum.h"
#include "lib/store/sqlite_util.h"
#include "lib/store/store_internal.h"

enum { KV_NAME_BYTES = 64 };

extern const struct sq_format kv_format;

/* The rows of its table meta. */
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
/* All rows against digest and number in `head`; ERR_CORRUPT names the file. */
int kv_rows_verify(sqlite3 *db, const struct kv_head *head, struct err *err);
/* All that the file says of itself: SQLite's structure, order, number and digest of the rows, the
 * sessions. `head` is filled in; ERR_CORRUPT names the file. */
int kv_file_prove(sqlite3 *db, struct kv_head *head, struct err *err);
/* The same in one pass (kv_walk.h), for a file without a WAL whose checksums were found right. false:
 * kv_file_prove must say. */
bool kv_file_is_whole(sqlite3 *db, const struct kv_head *head);
/* What its column batch_existed holds; borrowed. */
struct slice kv_session_batch(const struct session *s);
uint32_t kv_session_crc(const struct session *s);
#define KV_SESSIONS_SELECT                                                                         \
    "SELECT client, seq, fingerprint, status, existed, batch_existed, version, timestamp, "        \
    "used_ms, used_index, crc FROM sessions"
/* The row that a statement of that text stands on; its CRC verified. */
int kv_session_read(sqlite3_stmt *st, struct session *s, struct err *err);
/* An array (mem_free) in no particular order; each CRC verified. */
int kv_sessions_read(sqlite3 *db, struct session **out, size_t *out_count, struct err *err);
/* Names the file and checks application id, format and schema of an open connection; a database
 * without anything is ERR_CORRUPT too. */
int kv_file_check(sqlite3 *db, struct err *err);
int kv_cache_set(sqlite3 *db, int kib, struct err *err);
/* snapshot.c: a connection in a read transaction, to be closed also after an error. */
int kv_file_view(struct data_dir *dir, uint64_t generation, sqlite3 **db, struct err *err);
/* What the table meta says of the state; `bytes` and `crc` are set to 0. */
int snapshot_info_read(sqlite3 *db, struct snapshot_info *info, struct err *err);
/* Makes page 1 that of a copy, which has no WAL. */
void kv_page_without_wal(uint8_t first[PAGE_BYTES]);

/* The name of a snapshot, or of a file that is being made: a start deletes it. */
bool kv_file_is_left_over(const char *name);

#endif

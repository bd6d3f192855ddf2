/*
 * Reads and changes the three ordered tables of a state file, whatever their layout. Up to format 4
 * each is an SQL table. A file of format 5 keeps all three either in those tables or in blocks
 * (kv_sorted.h), and uses blocks as soon as the SQL tables are empty. Rows that are written to a new
 * file of format 5 therefore go into blocks.
 *
 * Cursors and writers work on any connection, and find the layout themselves. They must be freed
 * before the connection is closed. They never touch table large.
 */
#ifndef RAFTKV_STORE_KV_ROWS_H
#define RAFTKV_STORE_KV_ROWS_H

#include <sqlite3.h>

#include "lib/store/state/kv_row_block.h"

/* Blocks store these numbers. In format 2, the last two tables read as empty. */
enum kv_table {
    KV_TABLE_KEYS,
    KV_TABLE_SYSTEM,    /* a row has only a key, a version and a value */
    KV_TABLE_LANDMARKS, /* a row has only a key and a version, and is ordered by both */
    KV_TABLES
};

/* Returns true if the file has format 5 but still keeps its rows in SQL tables. A copy of its rows
 * into a new file gives it blocks. */
bool kv_rows_want_blocks(sqlite3 *db);

/* Moves all rows of a file of format 5 to the other layout, inside the caller's transaction. */
int kv_rows_convert(sqlite3 *db, bool to_blocks, struct err *err);
/* Makes other programs fail at table kv, or lets them query it. This does nothing before format 6. */
int kv_file_guard(sqlite3 *db, bool guarded, struct err *err);
/* Checks that a file of format 5 has no rows or blocks that a scan would miss. */
int kv_rows_audit(sqlite3 *db, struct err *err);

/* ---- a cursor ---- */

enum kv_parts {
    KV_PARTS_BARE,  /* the value and the reference to it may be missing */
    KV_PARTS_VALUE, /* the hash of a large value may be missing */
    KV_PARTS_ALL,   /* everything; types, references and blocks are checked too */
};

struct kv_rows;
struct kv_rows *kv_rows_new(sqlite3 *db, enum kv_table table);
void kv_rows_free(struct kv_rows *c); /* accepts NULL */
/* Ends the cursor's statements, which hold a read transaction. Call it whenever the connection's
 * transaction ends. */
void kv_rows_reset(struct kv_rows *c);
void kv_rows_end(struct kv_rows *c); /* ends only the scan; the last block is still remembered */

/* Positions the cursor at the first key >= `from`. If `reverse`, positions it at the last key
 * < `from`, or at the last key of all if `from` is empty. `from` may be the key of the cursor's row.
 * Errors are reported by kv_rows_next. */
void kv_rows_seek(struct kv_rows *c, struct slice from, bool reverse, enum kv_parts parts);
/* Positions a cursor of landmarks at the first that is not before (key, version). */
void kv_rows_seek_landmark(struct kv_rows *c, struct slice key, kv_version version);
/* Returns the next row, which is valid until the cursor is used again, or ERR_NOT_FOUND at the end.
 * After a change of the table, the cursor needs a new seek. */
int kv_rows_next(struct kv_rows *c, struct kv_stored *s, struct err *err);
/* Returns the row of a key or ERR_NOT_FOUND, and ends a scan. Landmarks do not support it. */
int kv_rows_get(struct kv_rows *c, struct slice key, enum kv_parts parts, struct kv_stored *s,
                struct err *err);
/* From now on, a scan with KV_PARTS_VALUE may leave a long value empty if `has` returns true. */
void kv_rows_hide(struct kv_rows *c, state_has_newer *has, const void *argument);
/* If kv_rows_next has returned ERR_CORRUPT for one malformed row of an SQL table, this says what is
 * wrong with it. The row has been filled in, and the scan can go on. Otherwise it returns NULL. */
const char *kv_rows_flaw(const struct kv_rows *c);

/* ---- a writer ---- */

/* Receives the row that a change replaces or deletes, which is valid only during the call. It may
 * alter `created` and `writes` in the row that is being put. It must not use the connection. */
typedef void kv_rows_replaced(void *self, const struct kv_stored *old);

/* Changes may come in any order, but those of one table are much cheaper in ascending order. Rows
 * that are appended to a table fill their blocks completely, also over several transactions. */
struct kv_rows_writer;
struct kv_rows_writer *kv_rows_writer_new(sqlite3 *db);
void kv_rows_writer_free(struct kv_rows_writer *w); /* accepts NULL */
/* `replaced` may be NULL, and is not called for landmarks. */
int kv_rows_put(struct kv_rows_writer *w, enum kv_table table, const struct kv_stored *s,
                kv_rows_replaced *replaced, void *self, struct err *err);
/* Uses the key of `row` and, for a landmark, its version. The row need not exist. */
int kv_rows_delete(struct kv_rows_writer *w, enum kv_table table, const struct row *row,
                   kv_rows_replaced *replaced, void *self, struct err *err);
/* Reports each change that has succeeded from now on. `observer` may be NULL. */
typedef void kv_rows_observer(void *self, enum kv_table table, const struct kv_stored *s,
                              bool deleted);
void kv_rows_writer_observe(struct kv_rows_writer *w, kv_rows_observer *observer, void *self);
/* Writes the changes that the writer has held back, or drops them if `code` is not 0, and returns
 * the outcome. Call it before the transaction ends, and before a cursor is to see the changes. */
int kv_rows_finish(struct kv_rows_writer *w, int code, struct err *err);

/* ---- the rows of one block, as kv_rows_internal.h describes them ---- */

/* `key` has at most LIMIT_KEY_BYTES. */
struct slice kv_landmark_encode(struct slice key, kv_version version,
                                uint8_t out[KV_SORTED_KEY_BYTES]);
/* Replaces the contents of `out`. Returns ERR_TOO_LARGE if the value does not fit. */
int kv_payload_encode(enum kv_table table, const struct kv_stored *s, struct buf *out);
/* Returns false if the row is malformed. The key of a landmark is put into `space`. */
bool kv_payload_decode(enum kv_table table, struct slice key, struct slice payload,
                       uint8_t space[LIMIT_KEY_BYTES], struct kv_stored *s);

#endif

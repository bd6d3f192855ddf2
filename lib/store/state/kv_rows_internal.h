/*
 * What the cursor and the writer of kv_rows.h share. In blocks, a row has this key and payload:
 *
 *   keys:       the key; one byte of flags, the version, the timestamp, version - created and writes
 *               (flag 1; otherwise they are 0 and 1), the lease (flag 2), and then either the value or
 *               (flag 4) its id in table large and its hash
 *   system:     the key; the version and the value
 *   landmarks:  the key with a byte 1 after each byte 0, two bytes 0, and the version (8 bytes,
 *               big-endian), which sorts like the pair; nothing
 *
 * The id and the hash say nothing about the form in which table large stores a value.
 */
#ifndef RAFTKV_STORE_KV_ROWS_INTERNAL_H
#define RAFTKV_STORE_KV_ROWS_INTERNAL_H

#include "lib/store/state/kv_file_internal.h"
#include "lib/store/state/kv_rows.h"
#include "lib/store/state/kv_sorted.h"

enum kv_layout { KV_LAYOUT_UNKNOWN, KV_LAYOUT_2, KV_LAYOUT_TABLES, KV_LAYOUT_BLOCKS };
int kv_layout_find(sqlite3 *db, enum kv_layout *layout, struct err *err);
/* Makes a cursor or a writer use this layout until it is reset or finished. */
void kv_rows_assume(struct kv_rows *c, enum kv_layout layout);
void kv_rows_writer_assume(struct kv_rows_writer *w, enum kv_layout layout);

/* The columns of the SQL tables. A query returns the first few of KV_COLUMNS. */
#define KV_COLUMNS_2      "key, version, timestamp, value"
#define KV_COLUMNS        KV_COLUMNS_2 ", created, writes, lease, value_id, value_hash"
#define KV_SYSTEM_COLUMNS "key, version, 0, value"
enum { KV_COLUMN_COUNT = 9 };
#define KV_REFERENCE_WRONG "the reference to a large value is malformed"
/* Decodes the first `count` of those. Returns false if the reference to a large value is malformed. */
bool kv_stored_from(sqlite3_value **columns, int count, struct kv_stored *s);

extern const char *const kv_table_names[KV_TABLES];

/* Defines an SQL function unless the connection has it. Its first argument is a pointer that was
 * bound with kv_rows_bind_self, so that several cursors and writers can share it. */
int kv_rows_define(sqlite3 *db, const char *name,
                   void (*call)(sqlite3_context *, int, sqlite3_value **), struct err *err);
void kv_rows_bind_self(sqlite3_stmt *st, void *self); /* to the parameter :self, if there is one */
void *kv_rows_self(sqlite3_value *argument);

#endif

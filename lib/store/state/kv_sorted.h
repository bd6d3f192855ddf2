/*
 * Sorted maps from keys to payloads, stored as blocks (kv_row_block.h) in two tables of a state file:
 *
 *   blocks(id INTEGER PRIMARY KEY, rows BLOB)
 *   block_starts(tab, key, block, PRIMARY KEY(tab, key)) WITHOUT ROWID
 *
 * `tab` is the number of a map. Each block has one row in block_starts, whose key is the block's
 * separator: it lies behind all keys of the block before, and not behind the block's first key. The
 * first block of a map has the empty separator, and an empty map has no block.
 */
#ifndef RAFTKV_STORE_KV_SORTED_H
#define RAFTKV_STORE_KV_SORTED_H

#include <sqlite3.h>

#include "lib/store/state/kv_row_block.h"

/* Checks that each block has a separator in one of the first `maps` maps, and that those maps begin
 * with the empty one. A scan with `checks` finds the remaining faults. */
int kv_sorted_audit(sqlite3 *db, unsigned maps, struct err *err);
int kv_sorted_damaged(sqlite3 *db, uint64_t block, const char *what, struct err *err);

/* ---- reading ---- */

enum kv_sorted_query {
    KV_SORTED_AT,
    KV_SORTED_AFTER,
    KV_SORTED_BEFORE,
    KV_SORTED_LAST,
    KV_SORTED_NEXT_START,
    KV_SORTED_QUERIES
};

/* A cursor keeps its last block, and uses it again if that has the wanted key. It thereby holds a
 * read transaction until kv_sorted_reset. Set `db` and `map` in a zeroed one. */
struct kv_sorted {
    sqlite3 *db;
    uint8_t map;
    bool checks; /* each block is checked completely when it is read */
    sqlite3_stmt *queries[KV_SORTED_QUERIES];
    sqlite3_stmt *open; /* the query whose row is the block, or NULL */
    int changes;        /* those of the connection when the block was read */
    uint64_t id;
    struct slice bytes, start;
    struct kv_row_unpacker block; /* has the cursor's key and payload */
};
void kv_sorted_reset(struct kv_sorted *c);
void kv_sorted_release(struct kv_sorted *c);

/* These move to a row, and return 0, ERR_NOT_FOUND or an error. */
int kv_sorted_get(struct kv_sorted *c, struct slice key, struct err *err);
int kv_sorted_seek(struct kv_sorted *c, struct slice from, bool reverse,
                   struct err *err); /* like kv_rows_seek */
int kv_sorted_step(struct kv_sorted *c, bool reverse, struct err *err);

/* Reads the block whose range has `key`, and stops before its first row. */
int kv_sorted_load(struct kv_sorted *c, struct slice key, struct err *err);
/* Replaces `key` with the first separator behind it. */
int kv_sorted_next_start(struct kv_sorted *c, struct buf *key, struct err *err);

/* ---- writing (kv_sorted_writer.c) ---- */

struct kv_sorted_writer;
struct kv_sorted_writer *kv_sorted_writer_new(sqlite3 *db, uint8_t map);
void kv_sorted_writer_free(struct kv_sorted_writer *w); /* accepts NULL */
/* Removes a key and returns its payload, which is valid until the next call, or ERR_NOT_FOUND. */
int kv_sorted_remove(struct kv_sorted_writer *w, struct slice key, struct slice *payload,
                     struct err *err);
/* Adds the key for which kv_sorted_remove was called last. */
int kv_sorted_add(struct kv_sorted_writer *w, struct slice key, struct slice payload,
                  struct err *err);
int kv_sorted_finish(struct kv_sorted_writer *w, int code,
                     struct err *err); /* see kv_rows_finish */

#endif

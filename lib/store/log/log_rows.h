/*
 * The rows of table log. A row holds one entry, or, from version 2 of the file on, a run: consecutive entries of one
 * append. A run has the index and the term of its last entry, the kind -1, the CRC 0, and as its data the output of
 * entries_encode, which includes each entry's CRC. The first row with an index of at least N therefore holds entry N.
 * An entry with a frame is always stored in a run.
 */
#ifndef RAFTKV_STORE_LOG_ROWS_H
#define RAFTKV_STORE_LOG_ROWS_H

#include "lib/kv/entry.h"
#include "lib/store/sqlite/sqlite_util.h"

#define LOG_ROW_INSERT "INSERT INTO log(idx, term, kind, crc, data) VALUES(?1, ?2, ?3, ?4, ?5)"
#define LOG_ROWS_FROM  "SELECT idx, term, kind, crc, data FROM log WHERE idx>=?1 ORDER BY idx"

struct log_row {
    struct entry **entries;
    size_t count;
};

/* Decodes and verifies the present row of LOG_ROWS_FROM. Returns 0 or ERR_CORRUPT. */
int log_row_decode(sqlite3_stmt *st, struct log_row *row, struct err *err);
void log_row_release(struct log_row *row);

/* Finds the last entry that the key or the contents of the last row name, although that row may be damaged; or 0. */
int log_rows_last(sqlite3 *db, raft_index *last, struct err *err);

/* Runs LOG_ROW_INSERT until the entries are stored. */
int log_rows_insert(sqlite3_stmt *insert, struct entry *const *entries, size_t count,
                    struct err *err);

/* A walk through consecutive entries, which may lie in several files. */
struct log_walk {
    raft_index next;
    /* The entry is borrowed. A result other than 0 ends the walk, and is returned. */
    int (*visit)(void *self, struct entry *e, struct err *err);
    void *self;
};
enum { LOG_WALK_TO_END = 0 };

/* Walks through the file of the statement LOG_ROWS_FROM, up to the entry `last` or LOG_WALK_TO_END. A missing entry is
 * ERR_CORRUPT. */
int log_rows_walk(sqlite3_stmt *st, struct log_walk *walk, raft_index last, struct err *err);

#endif

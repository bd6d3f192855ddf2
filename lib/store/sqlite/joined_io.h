/*
 * Joins the adjacent reads and writes of a state file and its WAL into larger system calls. SQLite makes two calls to write
 * a frame, and two more to copy it in a checkpoint, which together cost more than merging the rows of that page.
 *
 * A write that waits in memory can fail later than the call that has made it. It may therefore wait only if SQLite is sure to
 * make another call before it relies on that write, and to heed its result. The functions return SQLite's codes.
 */
#ifndef RAFTKV_STORE_JOINED_IO_H
#define RAFTKV_STORE_JOINED_IO_H

#include <sqlite3.h>
#include <stdint.h>

enum { JOINED_BYTES = 124 << 10 }; /* SQLite's unixWrite accepts less than 128 KiB */

/* A copy of a range of a file. It is empty if all its fields are zero. */
struct joined_range {
    uint8_t *bytes;
    sqlite3_int64 offset;
    int len;
};

bool joined_range_takes(const struct joined_range *r, int len, sqlite3_int64 offset);
/* The range must take the bytes. */
void joined_range_append(struct joined_range *r, const void *data, int len, sqlite3_int64 offset);
/* Writes the range to the file, and empties it, also after an error. */
int joined_range_write(struct joined_range *r, sqlite3_file *file);
void joined_range_release(struct joined_range *r);

/* Returns whether the checkpoint that has just begun on this database file will copy the whole WAL. Only then does SQLite
 * truncate and sync the file afterwards. No other connection may write during the checkpoint. */
bool joined_checkpoint_is_whole(sqlite3_file *file);

/* One connection's handle of a WAL, to which at most one connection ever writes. It starts with all fields zero. */
struct joined_wal {
    struct joined_range unwritten, read_ahead;
    sqlite3_int64 write_end, read_end; /* of the last call; write_end is 0 until the first write */
    bool in_commit_frame;              /* the last header that was written ends a transaction */
};

/* These replace xWrite and xRead. All frames of a transaction are in the file when its commit returns. */
int joined_wal_write(struct joined_wal *w, sqlite3_file *file, const void *data, int len,
                     sqlite3_int64 offset);
int joined_wal_read(struct joined_wal *w, sqlite3_file *file, void *out, int len,
                    sqlite3_int64 offset);
/* Writes what waits, and forgets what was read ahead. Call it before any other use of the file. */
int joined_wal_flush(struct joined_wal *w, sqlite3_file *file);
void joined_wal_release(struct joined_wal *w);

#endif

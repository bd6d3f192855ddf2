/*
 * Wrappers around SQLite that return our error codes. SQLITE_FULL becomes ERR_DISK_FULL,
 * SQLITE_CORRUPT, SQLITE_NOTADB and an unreadable sector become ERR_CORRUPT, and SQLITE_BUSY (another
 * connection has locked the file) becomes ERR_LOCKED. Running out of memory aborts the process, and
 * any other error is ERR_IO. Messages begin with the path of the file.
 */
#ifndef RAFTKV_STORE_SQLITE_UTIL_H
#define RAFTKV_STORE_SQLITE_UTIL_H

#include <sqlite3.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/hash.h"

enum {
    SQ_READ = SQLITE_OPEN_READONLY,
    SQ_WRITE = SQLITE_OPEN_READWRITE,
    SQ_CREATE = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE,
    SQ_SHARED = 1 << 30, /* shared by connections of this process (the unix-excl VFS) */
    SQ_SUMS = 1 << 29,   /* a state file, whose pages have checksums (page_sum.h) */
    SQ_SEALS = 1 << 28,  /* the log, with sealed commits (wal_seal.h); excludes the other two */
};

/* Opens a connection, which one thread at a time may use. It never checkpoints automatically,
 * neither after a commit nor on close. */
int sq_open(const char *path, int flags, sqlite3 **db, struct err *err);
/* Opens a state file read-only, without creating a -wal or -shm file. No process may write to
 * the file meanwhile. */
int sq_open_immutable(const char *path, sqlite3 **db, struct err *err);
/* Like sq_open_immutable, but page checksums are not verified. */
int sq_open_unsummed(const char *path, sqlite3 **db, struct err *err);
/* Opens a state file without a WAL for writing, with neither locks nor a journal. No other process may use it, and an error
 * leaves it unusable. The caller closes `*db` in any case. */
int sq_open_disposable(const char *path, sqlite3 **db, struct err *err);
/* Opens a database that lies in memory, read-only. The image must outlast the connection, and must not ask for a WAL. */
int sq_open_image(uint8_t *image, size_t bytes, sqlite3 **db, struct err *err);
/* Switches the database to WAL mode, unless it is in that mode already. */
int sq_use_wal(sqlite3 *db, struct err *err);
/* Checkpoints and deletes the WAL, and leaves WAL mode, so that other programs can read the file
 * without modifying it. Returns ERR_LOCKED if another connection is open or a statement is
 * active. */
int sq_drop_wal(sqlite3 *db, struct err *err);
void sq_close(sqlite3 *db); /* finalize all statements first; accepts NULL */

/* Translates the SQLite error that the connection has just returned, and returns our code. */
int sq_fail(sqlite3 *db, int code, struct err *err);
int sq_exec(sqlite3 *db, const char *sql, struct err *err);
int sq_prepare(sqlite3 *db, const char *sql, sqlite3_stmt **out, struct err *err);
/* Steps the statement, and returns 0 if there is a row. At the end it returns ERR_NOT_FOUND
 * without setting `err`. The statement is reset at the end and after an error. */
int sq_row(sqlite3_stmt *st, struct err *err);
/* Runs a statement that returns no rows, and resets it. */
int sq_done(sqlite3_stmt *st, struct err *err);
/* These return the first column of the first row, or ERR_NOT_FOUND with a message if there is no
 * row. */
int sq_integer(sqlite3 *db, const char *sql, int64_t *out, struct err *err);
int sq_text(sqlite3 *db, const char *sql, char *out, size_t out_bytes, struct err *err);
/* Rolls back the current transaction, unless an error has ended it already. */
void sq_rollback(sqlite3 *db);
/* Runs a checkpoint in `mode` (SQLITE_CHECKPOINT_…). `*frames` is set to the number of frames in
 * the WAL, and `*moved` to how many of them are now in the database file. */
int sq_checkpoint(sqlite3 *db, int mode, int *frames, int *moved, struct err *err);
/* Checkpoints the whole WAL, syncs the database file, and empties the WAL durably. This matters
 * if a sync failed in an earlier process: the page cache may then hold data that the disk lacks,
 * and a WAL that reappeared after a power loss could be older than the file. No other connection
 * may be open. Returns ERR_DISK_FULL, with the WAL unchanged, if the file cannot grow. */
int sq_take_wal_in(sqlite3 *db, struct err *err);

void sq_bind_u64(sqlite3_stmt *st, int column, uint64_t v);
void sq_bind_bytes(sqlite3_stmt *st, int column, struct slice bytes); /* borrowed until reset */
uint64_t sq_column_u64(sqlite3_stmt *st, int column);
struct slice sq_column_bytes(sqlite3_stmt *st, int column); /* valid until the next step or reset */
struct slice sq_value_bytes(sqlite3_value *value);          /* for arguments of our SQL functions */

/* The format of a log or state file. Both kinds have an application id, a format version, a
 * schema whose text must match exactly, and a table `meta(name, value, crc)` in which each row
 * has a CRC32C of its name and value. */
struct sq_format {
    uint32_t application_id;
    uint32_t version;
    const char *schema;       /* statements, in order of name, each ended by ";\n" */
    const char *other_schema; /* NULL, or one that is valid too */
    /* The next version, or NULL. A file may have any of them, but is created with the first. */
    const struct sq_format *newer;
};

/* Only our connections know this collation. Its name appears in the errors of other programs. */
#define SQ_PRIVATE_COLLATION "the_keys_are_packed_so_query_a_file_from_raftkv_ctl_backup"

#define SQ_META_SCHEMA                                                                             \
    "CREATE TABLE meta(name TEXT PRIMARY KEY NOT NULL, value, crc INTEGER NOT NULL) "              \
    "WITHOUT ROWID"

/* Checks the 100-byte file header without SQLite, so that no files are created beside a file
 * that is not ours. Sets `*empty` if the file is missing or has length 0. */
int sq_format_check_header(const char *path, const struct sq_format *format, bool *empty,
                           struct err *err);
/* Sets `*empty` if the database has no contents and still has to be created. Otherwise returns
 * ERR_CORRUPT unless it has the given format. */
int sq_format_check(sqlite3 *db, const struct sq_format *format, bool *empty, struct err *err);
/* Creates the schema. Call it inside the transaction that first fills the file. */
int sq_format_create(sqlite3 *db, const struct sq_format *format, struct err *err);

struct sq_meta {
    sqlite3 *db;
    sqlite3_stmt *get, *set;
};
int sq_meta_open(struct sq_meta *m, sqlite3 *db, struct err *err);
void sq_meta_close(struct sq_meta *m);
/* The functions that read a row return ERR_CORRUPT if it is missing or damaged. */
int sq_meta_u64_or_0(struct sq_meta *m, const char *name, uint64_t *v,
                     struct err *err); /* for a row that older files lack; 0 if missing */
int sq_meta_u64(struct sq_meta *m, const char *name, uint64_t *v, struct err *err);
int sq_meta_digest(struct sq_meta *m, const char *name, struct digest *d, struct err *err);
/* The bytes are valid until the next call. */
int sq_meta_bytes(struct sq_meta *m, const char *name, struct slice *bytes, struct err *err);
int sq_meta_set_u64(struct sq_meta *m, const char *name, uint64_t v, struct err *err);
int sq_meta_set_digest(struct sq_meta *m, const char *name, struct digest d, struct err *err);
int sq_meta_set_bytes(struct sq_meta *m, const char *name, struct slice bytes, struct err *err);

#endif

/* SQLite connections and statements with our error codes. */
#include "lib/store/sqlite/sqlite_util.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/fault/fault_internal.h"
#include "lib/store/sectors.h"
#include "lib/store/sqlite/cold_read.h"
#include "lib/store/sqlite/page_cache.h"
#include "lib/store/sqlite/page_sum.h"
#include "lib/store/sqlite/wal_seal.h"
#include "lib/store/sqlite/wal_sums.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/store_internal.h"

static void start_once(void)
{
    /* Turn memory statistics off, because they take a global mutex for every allocation. */
    int code = sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
    ASSERT(code == SQLITE_OK || code == SQLITE_MISUSE); /* MISUSE: SQLite was already initialized */
    page_cache_install();
    write_pace_install();
    cold_read_install();
    if (fault_vfs_on())
        ASSERT(fault_vfs_register(nullptr) == 0);
    code = sqlite3_initialize();
    ASSERT(code == SQLITE_OK);
    page_sum_register(store_vfs_shared());
    wal_seal_register();
}

int sq_fail(sqlite3 *db, int rc, struct err *err)
{
    int code;
    switch (rc & 0xff) {
    case SQLITE_NOMEM: check_failed("out of memory", __FILE__, __LINE__);
    case SQLITE_MISUSE: check_failed("misuse of SQLite", __FILE__, __LINE__);
    case SQLITE_FULL: code = ERR_DISK_FULL; break;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB: code = ERR_CORRUPT; break;
    case SQLITE_BUSY:
    case SQLITE_LOCKED: code = ERR_LOCKED; break;
    default: code = ERR_IO; break;
    }
    const char *path = db ? sqlite3_db_filename(db, "main") : nullptr;
    if (rc == SQLITE_IOERR_DATA)
        return page_sum_fail_read(path ? path : "database", err);
    if (rc == SQLITE_IOERR_CORRUPTFS) /* a statement that runs gets SQLITE_CORRUPT instead */
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: a sector of it or of its WAL is damaged: " SECTORS_UNREADABLE,
                          path ? path : "database");
    if (rc == WAL_SUMS_WRONG)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s-wal: a frame is damaged",
                          path ? path : "database");
    const char *text = db && sqlite3_errcode(db) != SQLITE_OK ? sqlite3_errmsg(db) : nullptr;
    int errnum = db ? sqlite3_system_errno(db) : 0;
    if ((rc & 0xff) == SQLITE_IOERR && errnum)
        return err_errno(err, code, errnum, "%s: %s (%d)", path ? path : "database",
                         sqlite3_errstr(rc), rc);
    return err_caused(err, code, code == ERR_CORRUPT ? CAUSE_DAMAGED : CAUSE_NONE, "%s: %s (%d)",
                      path ? path : "database", text ? text : sqlite3_errstr(rc), rc);
}

static int compare_text(void *, int a_len, const void *a, int b_len, const void *b)
{
    return slice_compare(slice_of(a, (size_t)a_len), slice_of(b, (size_t)b_len));
}

static int open_with(const char *name, const char *path, int flags, const char *vfs, sqlite3 **db,
                     struct err *err)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, start_once);
    *db = nullptr;
    int rc = sqlite3_open_v2(name, db, flags | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, vfs);
    if (rc == SQLITE_OK)
        rc = sqlite3_db_config(*db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
    if (rc == SQLITE_OK)
        rc = sqlite3_db_config(*db, SQLITE_DBCONFIG_DEFENSIVE, 1, nullptr);
    if (rc == SQLITE_OK)
        rc = sqlite3_db_config(*db, SQLITE_DBCONFIG_TRUSTED_SCHEMA, 0, nullptr);
    if (rc == SQLITE_OK)
        rc =
            sqlite3_create_collation(*db, SQ_PRIVATE_COLLATION, SQLITE_UTF8, nullptr, compare_text);
    if (rc == SQLITE_OK)
        rc = sqlite3_wal_autocheckpoint(*db, 0);
    if (rc == SQLITE_OK)
        return 0;
    int code = sq_fail(*db, rc, err);
    if (code == ERR_IO)
        code = err_set(err, code, "%s: cannot open: %s", path, sqlite3_errstr(rc));
    sq_close(*db);
    *db = nullptr;
    return code;
}

enum { OURS = SQ_SHARED | SQ_SUMS | SQ_SEALS };

static const char *vfs_of(int flags)
{
    if (flags & SQ_SUMS)
        return page_sum_vfs(flags & SQ_SHARED);
    if (flags & SQ_SEALS)
        return wal_seal_vfs();
    return flags & SQ_SHARED ? store_vfs_shared() : nullptr;
}

/* Reserves space for the checksum in each page. This affects only an empty file, since an
 * existing file records its reserved space in its header. */
static void reserve(sqlite3 *db)
{
    int bytes = PAGE_SUM_BYTES;
    int code = sqlite3_file_control(db, "main", SQLITE_FCNTL_RESERVE_BYTES, &bytes);
    ASSERT(code == SQLITE_OK);
}

/* SQLite gives ":memory:" and names that begin with "file:" a special meaning, unless "./" is in
 * front of them. */
static const char *prefix_of(const char *path)
{
    return *path == '/' ? "" : "./";
}

int sq_open(const char *path, int flags, sqlite3 **db, struct err *err)
{
    size_t space = strlen(path) + sizeof("./");
    char *name = mem_alloc(space);
    snprintf(name, space, "%s%s", prefix_of(path), path);
    int code = open_with(name, path, flags & ~OURS, vfs_of(flags), db, err);
    mem_free(name);
    if (code == 0 && (flags & SQ_SUMS) && (flags & SQLITE_OPEN_READWRITE))
        reserve(*db);
    /* SQLite silently opens a write-protected file read-only. */
    if (code == 0 && !(flags & SQLITE_OPEN_READONLY) && sqlite3_db_readonly(*db, "main")) {
        code = err_set(err, ERR_IO, "%s: cannot be written", path);
        sq_close(*db);
        *db = nullptr;
    }
    return code;
}

/* A file that is only read counts as immutable. Neither kind is locked. */
static int open_private(const char *path, int flags, const char *vfs, sqlite3 **db, struct err *err)
{
    /* In a URI, the characters %, ? and # of a path have to be escaped, and // begins a host. */
    size_t len = strlen(path), at = 0;
    char *uri = mem_alloc(len * 3 + 32);
    at += (size_t)sprintf(uri, "file:%s", prefix_of(path));
    for (size_t i = 0; i < len; i++) {
        if (strchr("%?#/", path[i]))
            at += (size_t)sprintf(uri + at, "%%%02x", (unsigned)(unsigned char)path[i]);
        else
            uri[at++] = path[i];
    }
    snprintf(uri + at, len * 3 + 32 - at, "?%s=1",
             flags == SQLITE_OPEN_READONLY ? "immutable" : "nolock");
    int code = open_with(uri, path, flags | SQLITE_OPEN_URI, vfs, db, err);
    mem_free(uri);
    return code;
}

int sq_open_immutable(const char *path, sqlite3 **db, struct err *err)
{
    return open_private(path, SQLITE_OPEN_READONLY, page_sum_vfs(false), db, err);
}

int sq_open_disposable(const char *path, sqlite3 **db, struct err *err)
{
    int code = open_private(path, SQLITE_OPEN_READWRITE, page_sum_vfs(false), db, err);
    if (code != 0)
        return code;
    reserve(*db);
    /* The defensive mode would ignore journal_mode=OFF. */
    sqlite3_db_config(*db, SQLITE_DBCONFIG_DEFENSIVE, 0, nullptr);
    code = sq_exec(*db, "PRAGMA journal_mode=OFF", err);
    sqlite3_db_config(*db, SQLITE_DBCONFIG_DEFENSIVE, 1, nullptr);
    return code;
}

int sq_open_unsummed(const char *path, sqlite3 **db, struct err *err)
{
    return open_private(path, SQLITE_OPEN_READONLY, nullptr, db, err);
}

int sq_open_image(uint8_t *image, size_t bytes, sqlite3 **db, struct err *err)
{
    int code = open_with(":memory:", "an image in memory", SQ_WRITE, nullptr, db, err);
    if (code != 0)
        return code;
    const int rc = sqlite3_deserialize(*db, "main", image, (sqlite3_int64)bytes,
                                       (sqlite3_int64)bytes, SQLITE_DESERIALIZE_READONLY);
    if (rc == SQLITE_OK)
        return 0;
    sq_close(*db);
    *db = nullptr;
    return err_set(err, ERR_IO, "an image in memory: cannot open: %s", sqlite3_errstr(rc));
}

void sq_close(sqlite3 *db)
{
    int code = sqlite3_close(db);
    ASSERT(code != SQLITE_BUSY); /* a statement was not finalized */
}

int sq_exec(sqlite3 *db, const char *sql, struct err *err)
{
    int code = sqlite3_exec(db, sql, nullptr, nullptr, nullptr);
    return code == SQLITE_OK ? 0 : sq_fail(db, code, err);
}

int sq_prepare(sqlite3 *db, const char *sql, sqlite3_stmt **out, struct err *err)
{
    int code = sqlite3_prepare_v3(db, sql, -1, SQLITE_PREPARE_PERSISTENT, out, nullptr);
    return code == SQLITE_OK ? 0 : sq_fail(db, code, err);
}

int sq_row(sqlite3_stmt *st, struct err *err)
{
    int rc = sqlite3_step(st);
    if (rc == SQLITE_ROW)
        return 0;
    int code = rc == SQLITE_DONE ? ERR_NOT_FOUND : sq_fail(sqlite3_db_handle(st), rc, err);
    sqlite3_reset(st);
    return code;
}

int sq_done(sqlite3_stmt *st, struct err *err)
{
    int rc = sqlite3_step(st);
    int code = rc == SQLITE_DONE ? 0 : sq_fail(sqlite3_db_handle(st), rc, err);
    sqlite3_reset(st);
    return code;
}

/* Steps once more after the first row. A PRAGMA commits its change only then, and the commit may
 * fail. */
static int finish(sqlite3_stmt *st, struct err *err)
{
    int code = sqlite3_step(st);
    return code == SQLITE_DONE || code == SQLITE_ROW ? 0
                                                     : sq_fail(sqlite3_db_handle(st), code, err);
}

int sq_integer(sqlite3 *db, const char *sql, int64_t *out, struct err *err)
{
    sqlite3_stmt *st;
    int code = sq_prepare(db, sql, &st, err);
    if (code)
        return code;
    code = sq_row(st, err);
    if (code == 0) {
        *out = sqlite3_column_int64(st, 0);
        code = finish(st, err);
    } else if (code == ERR_NOT_FOUND) {
        err_set(err, code, "%s: the query returned no row", sql);
    }
    sqlite3_finalize(st);
    return code;
}

int sq_text(sqlite3 *db, const char *sql, char *out, size_t out_bytes, struct err *err)
{
    sqlite3_stmt *st;
    int code = sq_prepare(db, sql, &st, err);
    if (code)
        return code;
    code = sq_row(st, err);
    if (code == 0) {
        const char *text = (const char *)sqlite3_column_text(st, 0);
        snprintf(out, out_bytes, "%s", text ? text : "");
        code = finish(st, err);
    } else if (code == ERR_NOT_FOUND) {
        err_set(err, code, "%s: the query returned no row", sql);
    }
    sqlite3_finalize(st);
    return code;
}

void sq_rollback(sqlite3 *db)
{
    /* An interrupt also stops a ROLLBACK, and stays in effect while any statement is running. */
    while (!sqlite3_get_autocommit(db) &&
           sqlite3_exec(db, "ROLLBACK", nullptr, nullptr, nullptr) == SQLITE_INTERRUPT)
        for (sqlite3_stmt *st = nullptr; (st = sqlite3_next_stmt(db, st)) != nullptr;)
            sqlite3_reset(st);
    /* Otherwise a ROLLBACK fails only when there is nothing to roll back. */
    ASSERT(sqlite3_get_autocommit(db));
}

int sq_checkpoint(sqlite3 *db, int mode, int *frames, int *moved, struct err *err)
{
    ASSERT(sqlite3_get_autocommit(db)); /* a checkpoint would fail inside a transaction */
    *frames = *moved = -1;
    int code = sqlite3_wal_checkpoint_v2(db, "main", mode, frames, moved);
    /* A blocked passive checkpoint is not an error; it only copies fewer frames. If another
     * connection is checkpointing, SQLite sets neither count, so make the counts show an
     * incomplete checkpoint. */
    if (code == SQLITE_BUSY && mode == SQLITE_CHECKPOINT_PASSIVE) {
        code = SQLITE_OK;
        if (*frames < 0)
            *frames = *moved + 1;
    }
    if (code != SQLITE_OK)
        return sq_fail(db, code, err);
    return 0;
}

int sq_take_wal_in(sqlite3 *db, struct err *err)
{
    sqlite3_file *wal = nullptr;
    int frames, moved;
    int code = sq_checkpoint(db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, err);
    if (code)
        return code;
    code = sqlite3_file_control(db, "main", SQLITE_FCNTL_JOURNAL_POINTER, &wal);
    ASSERT(code == SQLITE_OK && wal);
    if (!wal->pMethods) /* there is no WAL */
        return 0;
    code = wal->pMethods->xSync(wal, SQLITE_SYNC_NORMAL);
    return code == SQLITE_OK ? 0
                             : err_set(err, ERR_IO, "%s-wal: cannot sync: %s (%d)",
                                       sqlite3_db_filename(db, "main"), sqlite3_errstr(code), code);
}

/*
 * Changes the journal mode. Entering or leaving WAL mode changes only a few bytes of page 1.
 * With the rollback journal in memory this needs no disk space, so a node can start on a full
 * disk.
 *
 * A journal on disk is unnecessary because those bytes lie in one sector. If a power loss leaves
 * the page with a stale checksum, the next startup repairs it (kv_checksum_repair.c).
 */
static int mode_set(sqlite3 *db, const char *sql, const char *wanted, struct err *err)
{
    char mode[16];
    int code = sq_text(db, sql, mode, sizeof(mode), err);
    if (code == 0 && strcmp(mode, wanted) != 0)
        code = err_set(err, ERR_IO, "%s: cannot change its journal mode",
                       sqlite3_db_filename(db, "main"));
    return code;
}

int sq_use_wal(sqlite3 *db, struct err *err)
{
    char mode[16];
    int64_t pages = 0;
    int code = sq_text(db, "PRAGMA journal_mode", mode, sizeof(mode), err);
    if (code == 0)
        code = sq_integer(db, "PRAGMA page_count", &pages, err);
    /* A database without pages is created directly in WAL mode. */
    if (code == 0 && pages > 0 && strcmp(mode, "wal") != 0)
        code = mode_set(db, "PRAGMA journal_mode=MEMORY", "memory", err);
    return code ? code : mode_set(db, "PRAGMA journal_mode=WAL", "wal", err);
}

int sq_drop_wal(sqlite3 *db, struct err *err)
{
    int frames, moved;
    /* Empty the WAL first: if its name is a symbolic link, SQLite deletes only the link. */
    int code = sq_checkpoint(db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, err);
    return code ? code : mode_set(db, "PRAGMA journal_mode=MEMORY", "memory", err);
}

void sq_bind_u64(sqlite3_stmt *st, int column, uint64_t v)
{
    int code = sqlite3_bind_int64(st, column, (sqlite3_int64)v);
    ASSERT(code == SQLITE_OK);
}

void sq_bind_bytes(sqlite3_stmt *st, int column, struct slice bytes)
{
    /* A null pointer would bind SQL NULL instead of an empty blob. */
    int code = sqlite3_bind_blob64(st, column, bytes.len ? (const void *)bytes.data : "", bytes.len,
                                   SQLITE_STATIC);
    ASSERT(code == SQLITE_OK);
}

uint64_t sq_column_u64(sqlite3_stmt *st, int column)
{
    return (uint64_t)sqlite3_column_int64(st, column);
}

struct slice sq_value_bytes(sqlite3_value *value)
{
    const void *data = sqlite3_value_blob(value);
    return slice_of(data, data ? (size_t)sqlite3_value_bytes(value) : 0);
}

struct slice sq_column_bytes(sqlite3_stmt *st, int column)
{
    const void *data = sqlite3_column_blob(st, column);
    return slice_of(data, data ? (size_t)sqlite3_column_bytes(st, column) : 0);
}

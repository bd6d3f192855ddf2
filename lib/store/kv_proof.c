/*
 * Verifies that a state file is intact. Received snapshots, backups, and files that another
 * program has written to must pass these checks.
 */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/kv_file_internal.h"
#include "lib/store/kv_walk.h"

/* The order is checked because a lookup would not find a key that is out of order. */
int kv_rows_verify(sqlite3 *db, const struct kv_head *head, struct err *err)
{
    const char *path = sqlite3_db_filename(db, "main");
    sqlite3_stmt *st = NULL;
    struct digest digest = {0};
    uint64_t keys = 0;
    struct buf before;
    bool ordered = true;
    buf_init(&before, LIMIT_KEY_BYTES);
    int code =
        sq_prepare(db, "SELECT key, version, timestamp, value FROM kv ORDER BY key", &st, err);
    while (code == 0 && (code = sq_row(st, err)) == 0) {
        struct row row = {.key = sq_column_bytes(st, 0),
                          .version = sq_column_u64(st, 1),
                          .timestamp_ms = sq_column_u64(st, 2),
                          .value = sq_column_bytes(st, 3)};
        digest = digest_add(digest, kv_row_digest(&row));
        ordered = ordered && slice_compare(slice_of(before.data, before.len), row.key) < 0;
        buf_clear(&before);
        ordered = ordered && buf_append(&before, row.key.data, row.key.len) == 0;
        keys++;
    }
    buf_release(&before);
    sqlite3_finalize(st);
    if (code != ERR_NOT_FOUND)
        return code;
    if (!ordered)
        return err_set(err, ERR_CORRUPT, "%s: its keys are not in order", path);
    if (keys != head->keys || !digest_equal(digest, head->digest))
        return err_set(err, ERR_CORRUPT, "%s: its rows do not match its stored digest or key count",
                       path);
    return 0;
}

int kv_file_prove(sqlite3 *db, struct kv_head *head, struct err *err)
{
    struct sq_meta meta = {0};
    struct session *sessions = NULL;
    size_t count;
    char result[256];
    int code = kv_cache_set(db, LIMIT_HELPER_CACHE_KIB, err);
    if (code == 0)
        code = kv_file_check(db, err);
    if (code == 0)
        code = sq_text(db, "PRAGMA integrity_check(1)", result, sizeof(result), err);
    if (code == 0 && strcmp(result, "ok") != 0)
        code = err_set(err, ERR_CORRUPT, "%s: %s", sqlite3_db_filename(db, "main"), result);
    if (code == 0)
        code = sq_meta_open(&meta, db, err);
    if (code == 0)
        code = kv_head_read(&meta, head, err);
    if (code == 0)
        code = kv_rows_verify(db, head, err);
    if (code == 0)
        code = kv_sessions_read(db, &sessions, &count, err);
    mem_free(sessions);
    sq_meta_close(&meta);
    return code;
}

static bool read_pages(void *db, uint64_t offset, void *out, size_t len)
{
    return page_sum_read_raw(db, offset, out, len, NULL) == 0;
}

static uint32_t number_or_0(sqlite3 *db, const char *sql)
{
    int64_t number = 0;
    return sq_integer(db, sql, &number, NULL) == 0 ? (uint32_t)number : 0;
}

static bool says_ok(sqlite3 *db, const char *sql)
{
    char result[8];
    return sq_text(db, sql, result, sizeof(result), NULL) == 0 && strcmp(result, "ok") == 0;
}

static bool small_tables_are_whole(sqlite3 *db)
{
    struct session *sessions = NULL;
    size_t count;
    bool whole = says_ok(db, "PRAGMA integrity_check(sqlite_schema)") &&
                 says_ok(db, "PRAGMA integrity_check(meta)") &&
                 says_ok(db, "PRAGMA integrity_check(sessions)") &&
                 kv_sessions_read(db, &sessions, &count, NULL) == 0;
    mem_free(sessions);
    return whole;
}

#define ROOT_OF(table) "SELECT rootpage FROM sqlite_schema WHERE name = '" table "'"

bool kv_file_is_whole(sqlite3 *db, const struct kv_head *head)
{
    struct kv_walk file = {.read = read_pages,
                           .self = db,
                           .pages = number_or_0(db, "PRAGMA page_count"),
                           .roots = {number_or_0(db, ROOT_OF("kv")),
                                     number_or_0(db, ROOT_OF("meta")),
                                     number_or_0(db, ROOT_OF("sessions"))}};
    return kv_walk(&file) && file.keys == head->keys && digest_equal(file.digest, head->digest) &&
           small_tables_are_whole(db);
}

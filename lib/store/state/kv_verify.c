/*
 * Verifies that a state file is intact. Received snapshots, backups, and files that another
 * program has written to must pass these checks.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/store/state/kv_audit.h"
#include "lib/store/state/kv_walk.h"

/* The order is checked because a lookup would not find a key that is out of order. */
static int rows_audit(struct kv_audit *a, struct err *err)
{
    struct kv_rows *c = kv_rows_new(a->db, KV_TABLE_KEYS);
    struct kv_stored s;
    struct buf before;
    int code;
    bool ordered = true;
    buf_init(&before, LIMIT_KEY_BYTES);
    kv_rows_seek(c, (struct slice){}, false, KV_PARTS_ALL);
    while ((code = kv_rows_next(c, &s, err)) == 0) {
        kv_audit_row(a, &s);
        ordered = ordered && slice_compare(slice_of(before.data, before.len), s.row.key) < 0;
        buf_clear(&before);
        ordered = ordered && buf_append(&before, s.row.key.data, s.row.key.len) == 0;
    }
    buf_release(&before);
    kv_rows_free(c);
    if (code != ERR_NOT_FOUND)
        return code;
    return ordered ? 0
                   : err_set(err, ERR_CORRUPT, "%s: its keys are not in order",
                             sqlite3_db_filename(a->db, "main"));
}

/* Completes an audit that has all rows of table kv. */
static int audit_finish(struct kv_audit *a, struct err *err)
{
    int code = 0;
    for (size_t i = 0; i < KV_AUDIT_TABLES && code == 0 && state_upgraded(&a->head->header); i++)
        code = kv_audit_tables[i](a, err);
    if (code == 0 &&
        (a->keys != a->head->keys || !digest_equal(kv_audit_digest(a), a->head->digest)))
        return err_set(err, ERR_CORRUPT, "%s: its rows do not match its stored digest or key count",
                       sqlite3_db_filename(a->db, "main"));
    return code;
}

static int kv_rows_verify(sqlite3 *db, const struct kv_head *head, struct err *err)
{
    struct kv_audit audit = {.db = db, .head = head};
    int code = rows_audit(&audit, err);
    return code ? code : audit_finish(&audit, err);
}

int kv_file_verify(sqlite3 *db, struct kv_head *head, struct err *err)
{
    struct sq_meta meta = {};
    struct session *sessions = nullptr;
    size_t count;
    char result[256];
    int code = kv_cache_set(db, LIMIT_HELPER_CACHE_KIB, err);
    if (code == 0)
        code = kv_file_check(db, err);
    if (code == 0)
        code = sq_text(db, "PRAGMA integrity_check(1)", result, sizeof(result), err);
    if (code == 0 && strcmp(result, "ok") != 0)
        code = err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s: %s",
                          sqlite3_db_filename(db, "main"), result);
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
    return page_sum_read_raw(db, offset, out, len, nullptr) == 0;
}

static uint32_t number_or_0(sqlite3 *db, const char *sql)
{
    int64_t number = 0;
    return sq_integer(db, sql, &number, nullptr) == 0 ? (uint32_t)number : 0;
}

static bool says_ok(sqlite3 *db, const char *sql)
{
    char result[8];
    return sq_text(db, sql, result, sizeof(result), nullptr) == 0 && strcmp(result, "ok") == 0;
}

static bool small_tables_are_whole(sqlite3 *db)
{
    struct session *sessions = nullptr;
    size_t count;
    bool whole = says_ok(db, "PRAGMA integrity_check(sqlite_schema)") &&
                 says_ok(db, "PRAGMA integrity_check(meta)") &&
                 says_ok(db, "PRAGMA integrity_check(sessions)") &&
                 kv_sessions_read(db, &sessions, &count, nullptr) == 0;
    mem_free(sessions);
    return whole;
}

static bool walk(sqlite3 *db, const struct state_header *header, struct kv_walk *file)
{
    static const char *const tables[KV_WALK_TREES] = {[KV_TREE_ROWS] = "kv",
                                                      [KV_TREE_META] = "meta",
                                                      [KV_TREE_SESSIONS] = "sessions",
                                                      [KV_TREE_SYSTEM] = "system",
                                                      [KV_TREE_STARTS] = "history_starts",
                                                      [KV_TREE_LANDMARKS] = "landmarks",
                                                      [KV_TREE_HISTORY] = "history",
                                                      [KV_TREE_LARGE] = "large",
                                                      [KV_TREE_BLOCKS] = "blocks",
                                                      [KV_TREE_BLOCK_STARTS] = "block_starts"};
    *file = (struct kv_walk){.read = read_pages,
                             .self = db,
                             .pages = number_or_0(db, "PRAGMA page_count"),
                             .upgraded = state_upgraded(header),
                             .has_blocks = state_has(header, FEATURE_ROW_BLOCKS)};
    for (size_t i = 0; i < KV_WALK_TREES; i++) {
        char sql[96];
        snprintf(sql, sizeof(sql), "SELECT rootpage FROM sqlite_schema WHERE name='%s'", tables[i]);
        file->roots[i] = number_or_0(db, sql);
    }
    return kv_walk(file);
}

int kv_file_verify_structure(sqlite3 *db, const struct state_header *header, struct err *err)
{
    struct kv_walk file;
    if (walk(db, header, &file) && small_tables_are_whole(db))
        return kv_rows_audit(db, err);
    struct kv_head *head = mem_zalloc(sizeof(*head));
    const int code = kv_file_verify(db, head, err);
    mem_free(head);
    return code;
}

bool kv_file_is_whole(sqlite3 *db, const struct kv_head *head)
{
    struct kv_walk file;
    if (!walk(db, &head->header, &file))
        return false;
    struct kv_audit audit = {.db = db,
                             .head = head,
                             .keys = file.keys,
                             .rows = file.digest,
                             .values = file.values,
                             .values_counted = true};
    if (file.has_blocks && file.keys == 0 && rows_audit(&audit, nullptr) != 0)
        return false;
    return audit_finish(&audit, nullptr) == 0 && small_tables_are_whole(db);
}

/*
 * Gives a backup of format 5 or later the layout of the earlier formats, which SQL can query; see backup_expand.
 *
 * The rows are read once and copied to a new file. The original is verified as far as the copy
 * cannot show its faults: its checksums, its B-trees and its blocks. The contents are verified in the copy.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/base/durable_file.h"
#include "lib/base/mem.h"
#include "lib/store/backup/backup.h"
#include "lib/store/sqlite/tree_writer.h"
#include "lib/store/state/kv_rows_internal.h"

struct expansion {
    sqlite3 *from;
    struct tree_writer *to;
};

/* ---- tables ---- */

static struct tree_column integer(uint64_t number)
{
    return (struct tree_column){.type = COLUMN_INTEGER, .number = number};
}

static struct tree_column blob(struct slice bytes)
{
    return (struct tree_column){.type = COLUMN_BLOB, .bytes = bytes};
}

static int add_stored(struct expansion *x, enum kv_table table, const struct kv_stored *s,
                      struct err *err)
{
    const struct row *row = &s->row;
    uint8_t hash[KV_HASH_BYTES];
    if (table != KV_TABLE_KEYS) {
        const struct tree_column columns[] = {blob(row->key), integer(row->version),
                                              blob(row->value)};
        return tree_writer_add(x->to, columns, table == KV_TABLE_SYSTEM ? 3 : 2, err);
    }
    kv_hash_encode(s->hash, hash);
    const struct tree_column columns[KV_COLUMN_COUNT] = {
        blob(row->key),
        integer(row->version),
        integer(row->timestamp_ms),
        blob(row->value),
        integer(row->created),
        integer(row->writes),
        integer(row->lease),
        integer(s->value_id),
        blob(slice_of(hash, s->value_id ? sizeof(hash) : 0))};
    return tree_writer_add(x->to, columns, KV_COLUMN_COUNT, err);
}

static int copy_rows(struct expansion *x, enum kv_table table, struct err *err)
{
    struct kv_rows *c = kv_rows_new(x->from, table);
    struct kv_stored s;
    int code = 0;
    kv_rows_seek(c, (struct slice){}, false, KV_PARTS_ALL);
    while (code == 0 && (code = kv_rows_next(c, &s, err)) == 0)
        code = add_stored(x, table, &s, err);
    kv_rows_free(c);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int add_large(struct expansion *x, sqlite3_stmt *st, struct err *err)
{
    struct kv_large stored;
    struct tree_column columns[3] = {integer(sq_column_u64(st, 0)), {.type = COLUMN_BLOB}};
    uint8_t *memory = nullptr;
    const int code =
        kv_large_of_row(st, &stored) && kv_large_expand(stored, &columns[1].bytes, &memory)
            ? tree_writer_add(x->to, columns, 3, err)
            : kv_damaged(x->from, "large", "a value cannot be decoded", err);
    mem_free(memory);
    return code;
}

static int add_unchanged(struct expansion *x, sqlite3_stmt *st, struct err *err)
{
    struct tree_column columns[TREE_COLUMNS_MAX];
    const int count = sqlite3_column_count(st);
    for (int i = 0; i < count; i++) {
        switch (sqlite3_column_type(st, i)) {
        case SQLITE_NULL: columns[i] = (struct tree_column){}; break;
        case SQLITE_INTEGER: columns[i] = integer(sq_column_u64(st, i)); break;
        case SQLITE_BLOB: columns[i] = blob(sq_column_bytes(st, i)); break;
        case SQLITE_TEXT:
            columns[i] = (struct tree_column){.type = COLUMN_TEXT, .bytes = sq_column_bytes(st, i)};
            break;
        default:
            return err_set(err, ERR_CORRUPT, "%s: a column has the wrong type",
                           sqlite3_db_filename(x->from, "main"));
        }
    }
    return tree_writer_add(x->to, columns, (size_t)count, err);
}

/* The tables that are copied. The tables of the blocks stay empty. */
static const struct table {
    const char *name;
    int (*add)(struct expansion *x, sqlite3_stmt *st, struct err *err);
    enum kv_table rows; /* the rows to copy if there is no `add` */
    bool has_rowids;
} tables[] = {
    {"meta", .add = add_unchanged},
    {"sessions", .add = add_unchanged},
    {"system", .rows = KV_TABLE_SYSTEM},
    {"kv", .rows = KV_TABLE_KEYS},
    {"large", .add = add_large, .has_rowids = true},
    {"landmarks", .rows = KV_TABLE_LANDMARKS},
    {"history_starts", .add = add_unchanged},
    {"history", .add = add_unchanged, .has_rowids = true},
};
enum { TABLES = sizeof(tables) / sizeof(tables[0]) };

/* Copies one table. No table has an index, so SQLite returns the rows in the order of its tree. */
static int copy_table(struct expansion *x, const struct table *t, struct err *err)
{
    sqlite3_stmt *st = nullptr;
    char sql[48];
    if (!t->add)
        return copy_rows(x, t->rows, err);
    snprintf(sql, sizeof(sql), "SELECT * FROM %s", t->name);
    int code = sq_prepare(x->from, sql, &st, err);
    while (code == 0 && (code = sq_row(st, err)) == 0)
        code = t->add(x, st, err);
    sqlite3_finalize(st);
    return code == ERR_NOT_FOUND ? 0 : code;
}

/* ---- files ---- */

static int create_tables(const char *path, uint64_t format, int64_t roots[TABLES], int64_t *pages,
                         struct err *err)
{
    sqlite3 *db = nullptr;
    int code = sq_open_disposable(path, &db, err);
    code = code ? code : sq_exec(db, "PRAGMA synchronous=OFF", err);
    code = code ? code : kv_copy_begin(db, format, err);
    code = code ? code : kv_file_guard(db, false, err);
    for (size_t i = 0; i < TABLES && code == 0; i++) {
        char sql[80];
        snprintf(sql, sizeof(sql), "SELECT rootpage FROM sqlite_schema WHERE name='%s'",
                 tables[i].name);
        code = sq_integer(db, sql, &roots[i], err);
    }
    code = code ? code : sq_exec(db, "COMMIT", err);
    code = code ? code : sq_integer(db, "PRAGMA page_count", pages, err);
    sq_close(db);
    return code;
}

static int write_copy(sqlite3 *from, uint64_t format, const char *path, struct err *err)
{
    struct plain_file file = {.fd = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600)};
    int64_t roots[TABLES] = {}, pages = 0;
    if (file.fd < 0)
        return err_errno(err, ERR_IO, errno, "%s: cannot open", path);
    file.path = mem_strdup(path);
    int code = create_tables(path, format, roots, &pages, err);
    struct expansion x = {from, tree_writer_new(&file, (uint32_t)pages)};
    for (size_t i = 0; i < TABLES && code == 0; i++) {
        tree_writer_begin(x.to, (uint32_t)roots[i], tables[i].has_rowids);
        code = copy_table(&x, &tables[i], err);
        tree_writer_end(x.to);
    }
    code = tree_writer_finish(x.to, code, err);
    code = code ? code : plain_sync(&file, err);
    plain_close(&file);
    return code;
}

static int convert(const char *path, const char *spare, struct backup_facts *facts, struct err *err)
{
    const struct digest digest = facts->digest;
    sqlite3 *db = nullptr;
    uint64_t wrong = 0;
    int code = sq_open_immutable(path, &db, err);
    code = code ? code : page_sum_first_wrong(db, &wrong, err);
    if (code == 0 && wrong > 0)
        code = page_sum_fail(path, wrong, err);
    code = code ? code : kv_file_verify_structure(db, &facts->header, err);
    code = code ? code : write_copy(db, facts->header.format, spare, err);
    sq_close(db);
    code = code ? code : backup_prove(spare, facts, err);
    if (code == 0 && (facts->sqlite_copy || !digest_equal(facts->digest, digest)))
        code = err_set(err, ERR_IO, "%s: it was not written correctly", spare);
    return code;
}

/* Renames the copy to `path`, and deletes the sum list of the original, which does not fit the
 * copy. */
static int replace(const char *path, const char *spare, struct err *err)
{
    char sums[PATH_MAX + sizeof(SUM_LIST_SUFFIX)];
    snprintf(sums, sizeof(sums), "%s" SUM_LIST_SUFFIX, path);
    (void)unlink(sums);
    return durable_rename(AT_FDCWD, spare, path, true)
               ? 0
               : err_errno(err, ERR_IO, errno, "%s: cannot rename", spare);
}

int backup_expand(const char *path, const char *spare, struct backup_facts *facts, struct err *err)
{
    struct err why;
    if (backup_read(path, facts, nullptr) != 0 || facts->sqlite_copy ||
        !format_has(facts->header.format, FEATURE_ROW_BLOCKS))
        return backup_prove(path, facts, err);
    int code = convert(path, spare, facts, &why);
    code = code ? code : replace(path, spare, &why);
    if (code == 0)
        return 0;
    /* Only backup_prove on the original tells damage in it from a failure of the copy. */
    if (backup_prove(path, facts, err) == ERR_CORRUPT)
        return ERR_CORRUPT;
    err_prefix(&why, "cannot convert the backup for SQL queries (--compact skips that step)");
    return err_copy(err, code == ERR_CORRUPT ? ERR_IO : code, &why);
}

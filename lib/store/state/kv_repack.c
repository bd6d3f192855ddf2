/*
 * The tables of kv_rows.h are copied row by row, so that the copy gets the layout of a new file, and
 * their writer reports the changes. The other tables are copied verbatim, and temporary triggers report
 * the changes.
 *
 * The copy is written in one transaction. SQLite journals only pages that existed before a transaction,
 * so the journal stays empty.
 */
#include "lib/store/state/kv_repack.h"
#include "lib/store/migrate/migrate_internal.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

enum {
    ROW_BYTES = 64, /* what a row counts in addition to its key and value */
    COLUMNS_MAX = 11,
    KEY_COLUMNS_MAX = 2,
    SQL_BYTES = 4096,
};

const uint32_t kv_repack_step_bytes_default = 4 << 20;

/* The primary key of each table consists of its first columns. */
static const struct verbatim {
    const char *name, *key;
    int key_columns;
    bool upgraded;            /* format 2 lacks the table */
    kv_repack_counter *count; /* NULL if each row has a CRC */
} verbatim[] = {
    {"large", "id", 1, true, kv_repack_count_large},
    {"history", "id", 1, true, kv_repack_count_block},
    {"history_starts", "version, key", 2, true, kv_repack_count_start},
    {"sessions", "client", 1, false, nullptr},
    {"meta", "name", 1, false, nullptr},
};
enum { LARGE, HISTORY, STARTS }; /* their places in that list */
enum { VERBATIM = sizeof(verbatim) / sizeof(verbatim[0]), TABLES = KV_TABLES + VERBATIM };

struct kv_repack {
    struct kv_tables *source;
    struct data_dir *dir;
    char *path;
    struct plain_file file;
    sqlite3 *db;
    struct kv_rows_writer *rows;
    struct statements {
        sqlite3_stmt *find, *insert, *remove; /* NULL if the file lacks the table */
    } st[VERBATIM];
    /* The table that is being copied, as an enum kv_table or as KV_TABLES plus its index in `verbatim`,
     * and the last row that has been copied from it. */
    size_t table;
    struct row last;
    uint8_t last_key[SYSTEM_KEY_BYTES];
    sqlite3_value *last_columns[KEY_COLUMNS_MAX];
    struct kv_live *live; /* if not NULL, it fills the tables of the history */
    struct kv_repack_sums sums;
    uint64_t added_bytes;
    struct err failure;
};

/* ---- the tables of kv_rows.h ---- */

static uint64_t row_bytes(const struct kv_stored *s)
{
    return ROW_BYTES + s->row.key.len + s->row.value.len;
}

static bool has_row(const struct kv_repack *c, enum kv_table table, const struct row *row)
{
    if (c->live && table == KV_TABLE_LANDMARKS)
        return false;
    if (table != c->table)
        return table < c->table;
    int order = slice_compare(row->key, c->last.key);
    return order < 0 ||
           (order == 0 && (table != KV_TABLE_LANDMARKS || row->version <= c->last.version));
}

static void key_replaced(void *sums, const struct kv_stored *old)
{
    kv_repack_count_row(sums, KV_TABLE_KEYS, old, true);
}

static void system_row_replaced(void *sums, const struct kv_stored *old)
{
    kv_repack_count_row(sums, KV_TABLE_SYSTEM, old, true);
}

static int row_write(struct kv_repack *c, enum kv_table table, const struct kv_stored *s,
                     bool deleted, struct err *err)
{
    static kv_rows_replaced *const replaced[KV_TABLES] = {[KV_TABLE_KEYS] = key_replaced,
                                                          [KV_TABLE_SYSTEM] = system_row_replaced};
    if (!deleted || !replaced[table])
        kv_repack_count_row(&c->sums, table, s, deleted);
    return deleted ? kv_rows_delete(c->rows, table, &s->row, replaced[table], &c->sums, err)
                   : kv_rows_put(c->rows, table, s, replaced[table], &c->sums, err);
}

static void row_changed(void *copy, enum kv_table table, const struct kv_stored *s, bool deleted)
{
    struct kv_repack *c = copy;
    if (!has_row(c, table, &s->row))
        c->added_bytes += deleted ? 0 : row_bytes(s);
    else if (c->failure.code == 0)
        c->failure.code = row_write(c, table, s, deleted, &c->failure);
}

static int row_copy(struct kv_repack *c, const struct kv_stored *s, uint64_t *budget,
                    struct err *err)
{
    if (s->row.key.len > sizeof(c->last_key))
        return kv_damaged(c->source->db, "kv", "the length of a key is out of range", err);
    c->last.key = slice_of(memcpy(c->last_key, s->row.key.data, s->row.key.len), s->row.key.len);
    c->last.version = s->row.version;
    *budget -= row_bytes(s) < *budget ? row_bytes(s) : *budget;
    int code = row_write(c, (enum kv_table)c->table, s, false, err);
    if (code == 0 && c->live)
        code = kv_live_value(c->live, s->value_id, budget, err);
    return code ? code : kv_tables_pace(c->source, s->row.value.len, err);
}

/* This and verbatim_copy return ERR_NOT_FOUND at the end of the table. */
static int rows_copy(struct kv_repack *c, uint64_t *budget, struct err *err)
{
    enum kv_table table = (enum kv_table)c->table;
    if (c->live && table == KV_TABLE_LANDMARKS)
        return ERR_NOT_FOUND;
    struct kv_rows *rows = kv_rows_new(c->source->db, table);
    struct kv_stored s;
    int code = 0;
    if (table == KV_TABLE_LANDMARKS)
        kv_rows_seek_landmark(rows, c->last.key, c->last.version);
    else
        kv_rows_seek(rows, c->last.key, false, KV_PARTS_ALL);
    while (code == 0 && *budget > 0 && (code = kv_rows_next(rows, &s, err)) == 0)
        if (!has_row(c, table, &s.row))
            code = row_copy(c, &s, budget, err);
    kv_rows_free(rows);
    return code;
}

/* ---- the other tables ---- */

/* A compressed value is decompressed for the sums, so it counts with its plain size. */
static uint64_t columns_bytes(size_t which, sqlite3_value **columns, int count)
{
    uint64_t bytes = ROW_BYTES;
    struct kv_large stored;
    if (which == LARGE && kv_large_of_columns(columns, &stored))
        return bytes + kv_large_work_bytes(stored);
    for (int i = 0; i < count; i++)
        if (sqlite3_value_type(columns[i]) == SQLITE_BLOB)
            bytes += sq_value_bytes(columns[i]).len;
    return bytes;
}

static bool has_columns(const struct kv_repack *c, size_t which, sqlite3_value **columns)
{
    if (c->live && which <= STARTS) /* every new value is live */
        return which == LARGE;
    if (KV_TABLES + which != c->table || !c->last_columns[0])
        return KV_TABLES + which < c->table;
    int order = 0;
    for (int i = 0; order == 0 && i < verbatim[which].key_columns; i++) {
        sqlite3_value *a = columns[i], *b = c->last_columns[i];
        if (sqlite3_value_type(a) == SQLITE_INTEGER)
            order = (sqlite3_value_int64(a) > sqlite3_value_int64(b)) -
                    (sqlite3_value_int64(a) < sqlite3_value_int64(b));
        else
            order = slice_compare(sq_value_bytes(a), sq_value_bytes(b));
    }
    return order <= 0;
}

static void bind_columns(sqlite3_stmt *st, sqlite3_value **columns)
{
    for (int i = 0; i < sqlite3_bind_parameter_count(st); i++)
        ASSERT(sqlite3_bind_value(st, i + 1, columns[i]) == SQLITE_OK);
}

static int columns_of(sqlite3_stmt *st, sqlite3_value *out[COLUMNS_MAX])
{
    int count = sqlite3_column_count(st);
    ASSERT(count >= KEY_COLUMNS_MAX && count <= COLUMNS_MAX);
    for (int i = 0; i < count; i++)
        out[i] = sqlite3_column_value(st, i);
    return count;
}

static int count_columns(struct kv_repack *c, size_t which, sqlite3_value **columns, bool gone,
                         struct err *err)
{
    const struct verbatim *t = &verbatim[which];
    if (!t->count || t->count(&c->sums, columns, gone))
        return 0;
    return kv_damaged(c->source->db, t->name, "a row cannot be decoded", err);
}

static int columns_insert(struct kv_repack *c, size_t which, sqlite3_value **columns,
                          struct err *err)
{
    int code = count_columns(c, which, columns, false, err);
    bind_columns(c->st[which].insert, columns);
    return code ? code : sq_done(c->st[which].insert, err);
}

/* The row need not exist. */
static int columns_remove(struct kv_repack *c, size_t which, sqlite3_value **key, struct err *err)
{
    const struct statements *st = &c->st[which];
    sqlite3_value *old[COLUMNS_MAX] = {};
    bind_columns(st->find, key);
    int code = sq_row(st->find, err);
    if (code)
        return code == ERR_NOT_FOUND ? 0 : code;
    columns_of(st->find, old);
    code = count_columns(c, which, old, true, err);
    sqlite3_reset(st->find);
    bind_columns(st->remove, key);
    return code ? code : sq_done(st->remove, err);
}

/* The SQL function repack_follow(table, columns...). It gets a new row, or the key of a deleted one. */
static void columns_changed(sqlite3_context *call, int count, sqlite3_value **values)
{
    struct kv_repack *c = *(struct kv_repack **)sqlite3_user_data(call);
    size_t which = (size_t)sqlite3_value_int(values[0]);
    bool deleted = count - 1 == verbatim[which].key_columns;
    sqlite3_value *columns[COLUMNS_MAX] = {};
    if (!c || c->failure.code != 0)
        return;
    ASSERT(count - 1 <= COLUMNS_MAX);
    memcpy(columns, values + 1, (size_t)(count - 1) * sizeof(sqlite3_value *));
    if (!has_columns(c, which, columns)) {
        c->added_bytes += deleted ? 0 : columns_bytes(which, columns, count - 1);
        return;
    }
    c->failure.code = columns_remove(c, which, columns, &c->failure);
    if (c->failure.code == 0 && !deleted)
        c->failure.code = columns_insert(c, which, columns, &c->failure);
}

static void clear_last_columns(struct kv_repack *c)
{
    for (int i = 0; i < KEY_COLUMNS_MAX; i++) {
        sqlite3_value_free(c->last_columns[i]);
        c->last_columns[i] = nullptr;
    }
}

static void set_last_columns(struct kv_repack *c, sqlite3_value **columns, int count)
{
    clear_last_columns(c);
    for (int i = 0; i < count; i++) {
        c->last_columns[i] = sqlite3_value_dup(columns[i]);
        ASSERT(c->last_columns[i]);
    }
}

static const char *parameters(int count)
{
    static const char all[] = "?,?,?,?,?,?,?,?,?,?,?";
    static_assert(sizeof(all) / 2 == COLUMNS_MAX, "one for each column");
    return all + 2 * (size_t)(COLUMNS_MAX - count);
}

/* Takes over a result of sqlite3_mprintf. */
static int prepare_take(sqlite3 *db, char *sql, sqlite3_stmt **st, struct err *err)
{
    ASSERT(sql);
    int code = sq_prepare(db, sql, st, err);
    sqlite3_free(sql);
    return code;
}

static int verbatim_copy(struct kv_repack *c, uint64_t *budget, struct err *err)
{
    size_t which = c->table - KV_TABLES;
    const struct verbatim *t = &verbatim[which];
    sqlite3_value *columns[COLUMNS_MAX] = {};
    sqlite3_stmt *st = nullptr;
    if (c->live && which <= STARTS)
        return which == HISTORY ? kv_live_history(c->live, budget, err) : ERR_NOT_FOUND;
    if (!c->st[which].insert)
        return ERR_NOT_FOUND;
    char *sql = c->last_columns[0]
                    ? sqlite3_mprintf("SELECT * FROM %s WHERE (%s)>(%s) ORDER BY %s", t->name,
                                      t->key, parameters(t->key_columns), t->key)
                    : sqlite3_mprintf("SELECT * FROM %s ORDER BY %s", t->name, t->key);
    int code = prepare_take(c->source->db, sql, &st, err);
    if (code == 0)
        bind_columns(st, c->last_columns);
    while (code == 0 && *budget > 0 && (code = sq_row(st, err)) == 0) {
        uint64_t bytes = columns_bytes(which, columns, columns_of(st, columns));
        *budget -= bytes < *budget ? bytes : *budget;
        if (*budget == 0)
            set_last_columns(c, columns, t->key_columns);
        code = columns_insert(c, which, columns, err);
        code = code ? code : kv_tables_pace(c->source, bytes, err);
    }
    sqlite3_finalize(st);
    return code;
}

/* ---- triggers ---- */

/* An update keeps the key, and a row that an insert replaces is removed from the copy anyway. */
static const char *const trigger_events[] = {"INSERT", "UPDATE", "DELETE"};
enum { TRIGGER_EVENTS = 3, TRIGGER_DELETE = 2 };

static int trigger_create(struct kv_repack *c, size_t which, int event, struct err *err)
{
    const struct verbatim *t = &verbatim[which];
    sqlite3_stmt *find = c->st[which].find;
    bool deletes = event == TRIGGER_DELETE;
    struct buf sql;
    buf_init(&sql, SQL_BYTES);
    buf_printf(&sql, "CREATE TEMP TRIGGER repack_%s_%s AFTER %s ON main.%s ", t->name,
               trigger_events[event], trigger_events[event], t->name);
    buf_printf(&sql, "BEGIN SELECT repack_follow(%zu", which);
    for (int i = 0; i < (deletes ? t->key_columns : sqlite3_column_count(find)); i++)
        buf_printf(&sql, ", %s.%s", deletes ? "old" : "new", sqlite3_column_name(find, i));
    ASSERT(buf_append(&sql, "); END", sizeof("); END")) == 0);
    int code = sq_exec(c->source->db, (const char *)sql.data, err);
    buf_release(&sql);
    return code;
}

/* A trigger that cannot be dropped does nothing, and makes the next copy fail. */
static void stop_following(struct kv_repack *c)
{
    c->source->repack = nullptr;
    kv_rows_writer_observe(c->source->rows, nullptr, nullptr);
    for (size_t i = 0; i < (size_t)VERBATIM * TRIGGER_EVENTS; i++) {
        char sql[96];
        sqlite3_snprintf(sizeof(sql), sql, "DROP TRIGGER IF EXISTS temp.repack_%s_%s",
                         verbatim[i / TRIGGER_EVENTS].name, trigger_events[i % TRIGGER_EVENTS]);
        sq_exec(c->source->db, sql, nullptr);
    }
}

static int verbatim_follow(struct kv_repack *c, size_t which, struct err *err)
{
    const struct verbatim *t = &verbatim[which];
    const char *key = parameters(t->key_columns);
    struct statements *st = &c->st[which];
    char *sql = sqlite3_mprintf("SELECT * FROM %s WHERE (%s)=(%s)", t->name, t->key, key);
    int code = prepare_take(c->db, sql, &st->find, err);
    if (code)
        return code;
    sql = sqlite3_mprintf("INSERT INTO %s VALUES(%s)", t->name,
                          parameters(sqlite3_column_count(st->find)));
    code = prepare_take(c->db, sql, &st->insert, err);
    if (code)
        return code;
    sql = sqlite3_mprintf("DELETE FROM %s WHERE (%s)=(%s)", t->name, t->key, key);
    code = prepare_take(c->db, sql, &st->remove, err);
    for (int event = 0; code == 0 && event < TRIGGER_EVENTS; event++)
        code = trigger_create(c, which, event, err);
    return code;
}

static int follow(struct kv_repack *c, bool upgraded, struct err *err)
{
    sqlite3 *db = c->source->db;
    int rc = sqlite3_create_function(db, "repack_follow", -1, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                     &c->source->repack, columns_changed, nullptr, nullptr);
    int code = rc == SQLITE_OK ? 0 : sq_fail(db, rc, err);
    for (size_t i = 0; code == 0 && i < VERBATIM; i++)
        if (upgraded || !verbatim[i].upgraded)
            code = verbatim_follow(c, i, err);
    c->source->repack = c;
    kv_rows_writer_observe(c->source->rows, row_changed, c);
    return code;
}

/* ---- the life cycle ---- */

/* Without secure_delete, SQLite would not write a page that is freed in the transaction that has added
 * it, and that page would have no checksum. */
int kv_copy_begin(sqlite3 *db, uint64_t format, struct err *err)
{
    int code = sq_exec(db,
                       "PRAGMA secure_delete=ON; PRAGMA page_size=4096; "
                       "BEGIN; PRAGMA auto_vacuum=INCREMENTAL",
                       err);
    if (code == 0)
        code = sq_format_create(db, &kv_format, err);
    if (code == 0 && format_has(format, FEATURE_SYSTEM_TABLE))
        code = migrate_schema(db, STATE_FORMAT_2, format, err);
    return code;
}

static int create(struct kv_repack *c, uint64_t format, struct err *err)
{
    int code = data_dir_unlink(c->dir, c->path, err);
    if (code == 0)
        code = plain_open(&c->file, c->dir, c->path, true, err);
    if (code == 0)
        code = kv_copy_open(c->file.path, &c->db, err);
    if (code == 0)
        code = kv_copy_begin(c->db, format, err);
    if (code == 0)
        c->rows = kv_rows_writer_new(c->db);
    return code;
}

int kv_repack_new(struct kv_tables *source, struct data_dir *dir, const char *path,
                  const struct kv_head *live, struct kv_repack **out, struct err *err)
{
    struct kv_repack *c = mem_zalloc(sizeof(*c));
    uint64_t format = 0;
    c->source = source;
    c->dir = dir;
    c->path = mem_strdup(path);
    c->file.fd = -1;
    int code = kv_file_format(source->db, &format, err);
    if (code == 0)
        code = create(c, format, err);
    if (code == 0 && live && format_has(format, FEATURE_SYSTEM_TABLE))
        code = kv_live_new(&(struct kv_live_copy){source, live, c->db, c->rows, &c->sums}, &c->live,
                           err);
    if (code == 0)
        code = follow(c, format_has(format, FEATURE_SYSTEM_TABLE), err);
    if (code == 0)
        *out = c;
    else
        kv_repack_free(c);
    return code;
}

static void disconnect(struct kv_repack *c)
{
    stop_following(c);
    kv_live_free(c->live);
    kv_rows_writer_free(c->rows);
    for (size_t i = 0; i < VERBATIM; i++) {
        sqlite3_finalize(c->st[i].find);
        sqlite3_finalize(c->st[i].insert);
        sqlite3_finalize(c->st[i].remove);
    }
    sq_close(c->db);
    c->db = nullptr;
}

void kv_repack_free(struct kv_repack *c)
{
    if (!c)
        return;
    if (c->db)
        disconnect(c);
    plain_close(&c->file);
    data_dir_unlink(c->dir, c->path, nullptr);
    clear_last_columns(c);
    mem_free(c->path);
    mem_free(c);
}

const char *kv_repack_filename(const struct kv_repack *c)
{
    return sqlite3_db_filename(c->db, "main");
}

int kv_repack_failure(const struct kv_repack *c, struct err *err)
{
    return c->failure.code ? err_copy(err, c->failure.code, &c->failure) : 0;
}

bool kv_repack_in_history(const struct kv_repack *c)
{
    return c->table == KV_TABLES + HISTORY;
}

bool kv_repack_complete(const struct kv_repack *c)
{
    return c->table == TABLES;
}

uint64_t kv_repack_take_added(struct kv_repack *c)
{
    uint64_t bytes = c->added_bytes;
    c->added_bytes = 0;
    return bytes;
}

int kv_repack_step(struct kv_repack *c, uint64_t bytes, struct err *err)
{
    int code = kv_repack_failure(c, err);
    code = code ? code : sq_exec(c->source->db, "BEGIN", err);
    while (code == 0 && bytes > 0 && c->table < TABLES) {
        code = c->table < KV_TABLES ? rows_copy(c, &bytes, err) : verbatim_copy(c, &bytes, err);
        if (code == ERR_NOT_FOUND) {
            c->table++;
            c->last = (struct row){};
            clear_last_columns(c);
            code = 0;
        }
    }
    sq_rollback(c->source->db);
    plain_write_back(&c->file);
    return code;
}

static int check(struct kv_repack *c, const struct kv_head *head, struct err *err)
{
    static const char sessions[] = "SELECT count(*) FROM sessions";
    struct kv_head *own = mem_zalloc(sizeof(*own));
    struct sq_meta meta = {};
    int64_t expected = 0, found = 0;
    int code = kv_file_check(c->db, err);
    code = code ? code : sq_meta_open(&meta, c->db, err);
    code = code ? code : kv_head_read(&meta, own, err);
    code = code ? code : sq_integer(c->source->db, sessions, &expected, err);
    code = code ? code : sq_integer(c->db, sessions, &found, err);
    const char *fault = kv_repack_sums_fault(&c->sums, own);
    if (own->applied != head->applied || !digest_equal(own->digest, head->digest) ||
        found != expected)
        fault = "its copy differs from it";
    if (code == 0 && fault)
        code =
            err_set(err, ERR_CORRUPT, "%s: %s", sqlite3_db_filename(c->source->db, "main"), fault);
    sq_meta_close(&meta);
    mem_free(own);
    return code;
}

int kv_repack_finish(struct kv_repack *c, const struct kv_head *head, struct err *err)
{
    ASSERT(kv_repack_complete(c));
    int code = kv_repack_failure(c, err);
    if (code == 0 && c->live)
        code = kv_live_finish(c->live, err);
    code = kv_rows_finish(c->rows, code, err);
    code = code ? code : check(c, head, err);
    code = code ? code : sq_exec(c->db, "COMMIT", err);
    disconnect(c);
    code = code ? code : kv_copy_set_wal(&c->file, true, err);
    code = code ? code : plain_sync(&c->file, err);
    plain_close(&c->file); /* closing it later would release the locks of SQLite */
    return code;
}

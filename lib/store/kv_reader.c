/*
 * The state machine's reader of the state file: a read-only connection that keeps one read
 * transaction open across statements.
 *
 * A read transaction pins a position in the WAL, and the WAL can restart only when no reader
 * holds one. The transaction is therefore renewed at the first read after a flush or a complete
 * checkpoint, which the writer signals by incrementing the data directory's kv_epoch.
 * kv_reader_refresh ends the transaction for a state machine that is not reading.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/kv_file_internal.h"

enum { FORWARD, REVERSE, REVERSE_FROM_END, DIRECTIONS };

/* Values longer than this many bytes have overflow pages. Asking whether the write buffer
 * supersedes such a value is cheaper than reading them. */
#define LONG_VALUE "1000"

struct kv_reader {
    struct data_dir *dir;
    sqlite3 *db;
    sqlite3_stmt *begin, *commit;
    sqlite3_stmt *get[2]; /* indexed by with_value */
    sqlite3_stmt *seek[DIRECTIONS][2];
    sqlite3_stmt *open; /* the get or seek that returned the last row, or NULL */
    bool cursor;        /* `open` is a seek that may have more rows */
    bool with_value;
    bool in_transaction;
    uint64_t epoch; /* kv_epoch when the transaction began */
    struct hiding {
        state_has_newer *has; /* NULL if no values are to be skipped */
        const void *argument;
    } hiding, hiding_next; /* for the current seek and for the next one */
};

/* The SQL function superseded(key, version): whether the write buffer has a newer row or a
 * delete. */
static void superseded(sqlite3_context *context, int count, sqlite3_value **values)
{
    const struct kv_reader *r = sqlite3_user_data(context);
    (void)count;
    const void *key = sqlite3_value_blob(values[0]); /* must precede sqlite3_value_bytes */
    size_t len = (size_t)sqlite3_value_bytes(values[0]);
    uint64_t version = (uint64_t)sqlite3_value_int64(values[1]);
    sqlite3_result_int(context, r->hiding.has &&
                                    r->hiding.has(r->hiding.argument, slice_of(key, len), version));
}

static int add_function(struct kv_reader *r, struct err *err)
{
    int code = sqlite3_create_function_v2(r->db, "superseded", 2, SQLITE_UTF8, r, superseded, NULL,
                                          NULL, NULL);
    return code == SQLITE_OK ? 0 : sq_fail(r->db, code, err);
}

static int prepare_statements(struct kv_reader *r, struct err *err)
{
    const struct {
        sqlite3_stmt **st;
        const char *sql;
    } all[] = {
        {&r->begin, "BEGIN"},
        {&r->commit, "COMMIT"},
        {&r->get[0], "SELECT key, version, timestamp FROM kv WHERE key=?1"},
        {&r->get[1], "SELECT key, version, timestamp, value FROM kv WHERE key=?1"},
#define SEEK(direction, rest)                                                                      \
    {&r->seek[direction][0], "SELECT key, version, timestamp FROM kv " rest},                      \
        {&r->seek[direction][1],                                                                   \
         "SELECT key, version, timestamp, CASE WHEN length(value)>" LONG_VALUE                     \
         " AND superseded(key, version) THEN x'' ELSE value END FROM kv " rest}
        SEEK(FORWARD, "WHERE key>=?1 ORDER BY key"),
        SEEK(REVERSE, "WHERE key<?1 ORDER BY key DESC"),
        SEEK(REVERSE_FROM_END, "ORDER BY key DESC"),
#undef SEEK
    };
    int code = 0;
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]) && code == 0; i++)
        code = sq_prepare(r->db, all[i].sql, all[i].st, err);
    return code;
}

int kv_reader_open(struct data_dir *dir, uint64_t generation, struct kv_reader **out,
                   struct err *err)
{
    struct kv_reader *r = mem_zalloc(sizeof(*r));
    char name[KV_NAME_BYTES];
    kv_file_name(generation, name);
    char *path = data_dir_join(dir, name);
    r->dir = dir;
    int code = sq_open(path, SQ_READ | SQ_SHARED | SQ_SUMS, &r->db, err);
    if (code == 0)
        code = kv_file_check(r->db, err);
    if (code == 0)
        code = kv_cache_set(r->db, LIMIT_READER_CACHE_KIB, err);
    if (code == 0)
        code = add_function(r, err);
    if (code == 0)
        code = prepare_statements(r, err);
    mem_free(path);
    if (code) {
        kv_reader_close(r);
        return code;
    }
    *out = r;
    return 0;
}

/* Invalidates the row that was returned last. */
static void close_row(struct kv_reader *r)
{
    if (r->open)
        sqlite3_reset(r->open);
    r->open = NULL;
    r->cursor = false;
}

void kv_reader_close(struct kv_reader *r)
{
    if (!r)
        return;
    kv_reader_refresh(r);
    sqlite3_finalize(r->begin);
    sqlite3_finalize(r->commit);
    for (int v = 0; v < 2; v++) {
        sqlite3_finalize(r->get[v]);
        for (int d = 0; d < DIRECTIONS; d++)
            sqlite3_finalize(r->seek[d][v]);
    }
    sq_close(r->db);
    mem_free(r);
}

void kv_reader_refresh(struct kv_reader *r)
{
    close_row(r);
    if (r->in_transaction && !sqlite3_get_autocommit(r->db)) {
        sqlite3_step(r->commit);
        sqlite3_reset(r->commit);
        sq_rollback(r->db); /* in case the commit failed */
    }
    r->in_transaction = false;
}

/* Before a read, ensures that a transaction of the current epoch is open. */
static int renew(struct kv_reader *r, struct err *err)
{
    close_row(r);
    uint64_t epoch = atomic_load_explicit(&r->dir->kv_epoch, memory_order_acquire);
    if (r->in_transaction && r->epoch == epoch)
        return 0;
    kv_reader_refresh(r);
    int code = sq_done(r->begin, err);
    r->in_transaction = code == 0;
    r->epoch = epoch;
    return code;
}

static int step(struct kv_reader *r, sqlite3_stmt *st, struct row *row, struct err *err)
{
    int code = sq_row(st, err);
    if (code) {
        r->open = NULL;
        r->cursor = false;
        if (code != ERR_NOT_FOUND)
            kv_reader_refresh(r); /* the next read starts a new transaction */
        return code;
    }
    r->open = st;
    *row = (struct row){.key = sq_column_bytes(st, 0),
                        .version = sq_column_u64(st, 1),
                        .timestamp_ms = sq_column_u64(st, 2)};
    if (r->with_value)
        row->value = sq_column_bytes(st, 3);
    return 0;
}

static int reader_get(void *self, struct slice key, bool with_value, struct row *row,
                      struct err *err)
{
    struct kv_reader *r = self;
    int code = renew(r, err);
    if (code)
        return code;
    r->with_value = with_value;
    sq_bind_bytes(r->get[with_value], 1, key);
    return step(r, r->get[with_value], row, err);
}

static int reader_seek(void *self, struct slice from, bool reverse, bool with_value,
                       struct err *err)
{
    struct kv_reader *r = self;
    r->hiding = r->hiding_next;
    r->hiding_next = (struct hiding){0};
    int code = renew(r, err);
    if (code)
        return code;
    int direction = !reverse ? FORWARD : from.len ? REVERSE : REVERSE_FROM_END;
    sqlite3_stmt *st = r->seek[direction][with_value];
    if (direction != REVERSE_FROM_END) {
        /* SQLite must copy the key, because the cursor outlives this call. */
        code = sqlite3_bind_blob64(st, 1, from.len ? (const void *)from.data : "", from.len,
                                   SQLITE_TRANSIENT);
        ASSERT(code == SQLITE_OK);
    }
    r->with_value = with_value;
    r->open = st;
    r->cursor = true;
    return 0;
}

static int reader_next(void *self, struct row *row, struct err *err)
{
    struct kv_reader *r = self;
    if (!r->cursor)
        return ERR_NOT_FOUND; /* at the end, or there was no seek */
    return step(r, r->open, row, err);
}

static void reader_hide(void *self, state_has_newer *has, const void *argument)
{
    struct kv_reader *r = self;
    r->hiding_next = (struct hiding){has, argument};
}

void kv_reader_base(struct kv_reader *r, struct state_base *base)
{
    *base = (struct state_base){.self = r,
                                .get = reader_get,
                                .seek = reader_seek,
                                .next = reader_next,
                                .hide = reader_hide};
}

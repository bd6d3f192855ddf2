/*
 * The state machine's reader of the state file: a read-only connection that keeps one read
 * transaction open across statements.
 *
 * A read transaction pins a position in the WAL, and the WAL can restart only when no reader
 * holds one. The transaction is therefore renewed at the first `view` after a flush or a complete
 * checkpoint, which the writer signals by incrementing the data directory's kv_epoch.
 * kv_reader_refresh ends the transaction for a state machine that is not reading.
 *
 * Each transaction begins by reading the applied index and the format. If the writer has switched
 * the file, the statements are prepared anew.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/page_cache.h"
#include "lib/store/state/kv_file_internal.h"

enum { GET, FORWARD, REVERSE, REVERSE_FROM_END, QUERIES };
enum { BLOCKS, LANDMARK, KEY_FORWARD, KEY_REVERSE, KEY_LAST, HISTORY_QUERIES };

/* A statement stays open while the row that it returned is in use. */
struct lookup {
    sqlite3_stmt *open;  /* a query of the table, or NULL */
    sqlite3_stmt *large; /* for the value of its row */
    bool with_value;
};

/* Table kv or system. The statements are NULL while the file lacks the table. */
struct table {
    struct kv_reader *reader;
    sqlite3_stmt *queries[QUERIES][2]; /* the second index is with_value */
    struct lookup point, cursor;
    struct hiding {
        state_has_newer *has; /* NULL if no values are to be skipped */
        const void *argument;
    } hiding, hiding_next; /* for the current seek and for the next one */
};

struct events {
    sqlite3_stmt *queries[HISTORY_QUERIES];
    sqlite3_stmt *large, *large_former;
    bool open;    /* `unpacker` has a block of the query BLOCKS */
    bool waiting; /* `event` was found by a seek, and has not been returned */
    struct kv_event event;
    struct kv_unpacker unpacker;
    uint8_t key[LIMIT_KEY_BYTES]; /* the result of landmark_key */
};

struct kv_reader {
    struct data_dir *dir;
    sqlite3 *db;
    struct sq_meta meta;
    sqlite3_stmt *begin, *commit;
    sqlite3_stmt *length; /* of a large value */
    bool measures;        /* see kv_reader_measure */
    bool in_transaction;
    uint64_t epoch;     /* kv_epoch when the transaction began */
    raft_index applied; /* as the transaction sees it */
    uint64_t format;    /* that for which the statements are prepared; 0: none */
    struct table rows, system;
    struct events events;
    struct state_base system_base;
    struct history_base history_base;
};

/* ---- statements ---- */

static bool is_hidden(const struct table *t, struct slice key, kv_version version)
{
    return t->hiding.has && t->hiding.has(t->hiding.argument, key, version);
}

/* The SQL function superseded(key, version): whether the write buffer has a newer row or a
 * delete. */
static void superseded(sqlite3_context *context, int count, sqlite3_value **values)
{
    (void)count;
    sqlite3_result_int(context, is_hidden(sqlite3_user_data(context), sq_value_bytes(values[0]),
                                          (uint64_t)sqlite3_value_int64(values[1])));
}

/* The result of each query has the first of the columns KV_COLUMNS. */
struct columns {
    const char *table, *bare, *get, *seek;
};

/* A row of format 2 with a value of more than 1000 bytes has overflow pages. Asking whether the
 * write buffer supersedes it is cheaper than reading them. */
#define UNLESS_HIDDEN                                                                              \
    "CASE WHEN length(value)>1000 AND superseded(key, version) THEN x'' ELSE value END"

static const struct columns rows_2 = {"kv", "timestamp", "timestamp, value",
                                      "timestamp, " UNLESS_HIDDEN};
static const struct columns rows_3 = {"kv", "timestamp, x'', created, writes, lease",
                                      "timestamp, value, created, writes, lease, value_id",
                                      "timestamp, " UNLESS_HIDDEN
                                      ", created, writes, lease, value_id"};
static const struct columns system_3 = {"system", "0", "0, value", "0, value"};

static int table_prepare(struct table *t, const struct columns *c, struct err *err)
{
    static const char *const ends[QUERIES] = {[GET] = "WHERE key=?1",
                                              [FORWARD] = "WHERE key>=?1 ORDER BY key",
                                              [REVERSE] = "WHERE key<?1 ORDER BY key DESC",
                                              [REVERSE_FROM_END] = "ORDER BY key DESC"};
    int code = 0;
    for (int i = 0; i < 2 * QUERIES && code == 0; i++) {
        int query = i / 2, with_value = i % 2;
        const char *valued = query == GET ? c->get : c->seek;
        char sql[320];
        snprintf(sql, sizeof(sql), "SELECT key, version, %s FROM %s %s",
                 with_value ? valued : c->bare, c->table, ends[query]);
        code = sq_prepare(t->reader->db, sql, &t->queries[query][with_value], err);
    }
    return code;
}

static int prepare_format_3(struct kv_reader *r, struct err *err)
{
    static const char *const sql[HISTORY_QUERIES] = {
        [BLOCKS] =
            "SELECT events FROM history WHERE id>=coalesce((SELECT block FROM history_starts "
            "WHERE (version, key)<=(?2, ?1) ORDER BY version DESC, key DESC LIMIT 1), 0) "
            "ORDER BY id",
        [LANDMARK] = "SELECT version FROM landmarks WHERE key=?1 AND version>?2 ORDER BY version",
        [KEY_FORWARD] = "SELECT key FROM landmarks WHERE key>=?1 ORDER BY key",
        [KEY_REVERSE] = "SELECT key FROM landmarks WHERE key<?1 ORDER BY key DESC",
        [KEY_LAST] = "SELECT key FROM landmarks ORDER BY key DESC",
    };
    sqlite3_stmt **large[] = {&r->rows.point.large, &r->rows.cursor.large, &r->events.large,
                              &r->events.large_former};
    int code = table_prepare(&r->rows, &rows_3, err);
    if (code == 0)
        code = table_prepare(&r->system, &system_3, err);
    for (size_t i = 0; i < HISTORY_QUERIES && code == 0; i++)
        code = sq_prepare(r->db, sql[i], &r->events.queries[i], err);
    for (size_t i = 0; i < sizeof(large) / sizeof(large[0]) && code == 0; i++)
        code = sq_prepare(r->db, KV_LARGE_SELECT, large[i], err);
    return code ? code
                : sq_prepare(r->db, "SELECT length(value) FROM large WHERE id=?1", &r->length, err);
}

static void finalize(sqlite3_stmt **st)
{
    sqlite3_finalize(*st);
    *st = NULL;
}

static void finalize_all(struct kv_reader *r)
{
    for (int i = 0; i < 2 * QUERIES; i++) {
        finalize(&r->rows.queries[i / 2][i % 2]);
        finalize(&r->system.queries[i / 2][i % 2]);
    }
    for (int i = 0; i < HISTORY_QUERIES; i++)
        finalize(&r->events.queries[i]);
    finalize(&r->rows.point.large);
    finalize(&r->rows.cursor.large);
    finalize(&r->events.large);
    finalize(&r->events.large_former);
    finalize(&r->length);
    r->format = 0;
}

static int follow_format(struct kv_reader *r, struct err *err)
{
    uint64_t format = 0;
    int code = kv_file_format(r->db, &format, err);
    if (code || format == r->format)
        return code;
    finalize_all(r);
    code = kv_file_check(r->db, err);
    if (code == 0)
        code = format == STATE_FORMAT_2 ? table_prepare(&r->rows, &rows_2, err)
                                        : prepare_format_3(r, err);
    if (code == 0)
        r->format = format;
    return code;
}

/* ---- the transaction ---- */

static void lookup_close(struct lookup *l)
{
    if (!l->open)
        return;
    sqlite3_reset(l->open);
    sqlite3_reset(l->large);
    l->open = NULL;
}

static void events_close(struct events *e)
{
    if (!e->open)
        return;
    sqlite3_reset(e->queries[BLOCKS]);
    sqlite3_reset(e->large);
    sqlite3_reset(e->large_former);
    e->open = e->waiting = false;
}

/* Invalidates all rows, events and cursors. */
static void close_all(struct kv_reader *r)
{
    lookup_close(&r->rows.point);
    lookup_close(&r->rows.cursor);
    lookup_close(&r->system.point);
    lookup_close(&r->system.cursor);
    events_close(&r->events);
}

void kv_reader_refresh(struct kv_reader *r)
{
    close_all(r);
    if (r->in_transaction && !sqlite3_get_autocommit(r->db)) {
        sqlite3_step(r->commit);
        sqlite3_reset(r->commit);
        sq_rollback(r->db); /* in case the commit failed */
    }
    r->in_transaction = false;
}

/* After an error, the next read starts a new transaction. */
static int outcome(struct kv_reader *r, int code)
{
    if (code != 0 && code != ERR_NOT_FOUND)
        kv_reader_refresh(r);
    return code;
}

static int ensure_transaction(struct kv_reader *r, struct err *err)
{
    if (r->in_transaction)
        return 0;
    r->epoch = atomic_load_explicit(&r->dir->kv_epoch, memory_order_acquire);
    int code = sq_done(r->begin, err);
    r->in_transaction = code == 0;
    if (code == 0) /* this first read fixes what the transaction sees */
        code = sq_meta_u64(&r->meta, "applied_index", &r->applied, err);
    if (code == 0 && r->format < STATE_FORMAT_3)
        code = follow_format(r, err);
    return outcome(r, code);
}

static int reader_view(void *self, raft_index *applied, struct err *err)
{
    struct kv_reader *r = ((struct table *)self)->reader;
    if (r->epoch == atomic_load_explicit(&r->dir->kv_epoch, memory_order_acquire))
        close_all(r);
    else
        kv_reader_refresh(r);
    int code = ensure_transaction(r, err);
    *applied = r->applied;
    return code;
}

int kv_reader_adopt(struct data_dir *dir, sqlite3 *db, struct kv_reader **out, struct err *err)
{
    struct kv_reader *r = mem_zalloc(sizeof(*r));
    r->dir = dir;
    r->db = db;
    r->rows.reader = r->system.reader = r;
    int rc =
        sqlite3_create_function(db, "superseded", 2, SQLITE_UTF8, &r->rows, superseded, NULL, NULL);
    int code = rc == SQLITE_OK ? sq_meta_open(&r->meta, db, err) : sq_fail(db, rc, err);
    if (code == 0)
        code = sq_prepare(db, "BEGIN", &r->begin, err);
    if (code == 0)
        code = sq_prepare(db, "COMMIT", &r->commit, err);
    if (code) {
        kv_reader_close(r);
        return code;
    }
    *out = r;
    return 0;
}

int kv_reader_open(struct data_dir *dir, uint64_t generation, struct kv_reader **out,
                   struct err *err)
{
    sqlite3 *db = NULL;
    char name[KV_NAME_BYTES];
    kv_file_name(generation, name);
    char *path = data_dir_join(dir, name);
    int code = sq_open(path, SQ_READ | SQ_SHARED | SQ_SUMS, &db, err);
    mem_free(path);
    if (code == 0)
        code = kv_file_check(db, err);
    if (code == 0) {
        page_cache_selective(true);
        code = kv_cache_set(db, (int)budget_scaled(LIMIT_READER_CACHE_KIB), err);
        page_cache_selective(false);
    }
    if (code) {
        sq_close(db);
        return code;
    }
    return kv_reader_adopt(dir, db, out, err);
}

void kv_reader_close(struct kv_reader *r)
{
    if (!r)
        return;
    kv_reader_refresh(r);
    finalize_all(r);
    sq_meta_close(&r->meta);
    sqlite3_finalize(r->begin);
    sqlite3_finalize(r->commit);
    sq_close(r->db);
    mem_free(r);
}

/* ---- rows ---- */

void kv_reader_measure(struct kv_reader *r, bool on)
{
    r->measures = on;
}

static int large_read(struct kv_reader *r, sqlite3_stmt *st, uint64_t id, struct slice *value,
                      struct err *err)
{
    if (!r->measures)
        return kv_value_read(st, id, value, err);
    sq_bind_u64(r->length, 1, id);
    int code = sq_row(r->length, err);
    if (code)
        return code == ERR_NOT_FOUND ? kv_value_missing(r->db, id, err) : code;
    *value = (struct slice){NULL, (size_t)sq_column_u64(r->length, 0)};
    sqlite3_reset(r->length);
    return 0;
}

static int step(struct table *t, struct lookup *l, struct row *row, struct err *err)
{
    enum { VALUE = 3, CREATED, WRITES, LEASE, VALUE_ID };
    sqlite3_stmt *st = l->open;
    int code = st ? sq_row(st, err) : ERR_NOT_FOUND;
    if (code) {
        lookup_close(l);
        return outcome(t->reader, code);
    }
    *row = (struct row){.key = sq_column_bytes(st, 0),
                        .version = sq_column_u64(st, 1),
                        .timestamp_ms = sq_column_u64(st, 2)};
    if (l->with_value)
        row->value = sq_column_bytes(st, VALUE);
    if (!l->large) /* format 2, or table system */
        return 0;
    row->created = sq_column_u64(st, CREATED);
    row->writes = sq_column_u64(st, WRITES);
    row->lease = sq_column_u64(st, LEASE);
    uint64_t id = l->with_value && row->value.len == 0 ? sq_column_u64(st, VALUE_ID) : 0;
    if (id == 0 || (l == &t->cursor && is_hidden(t, row->key, row->version)))
        return 0;
    return outcome(t->reader, large_read(t->reader, l->large, id, &row->value, err));
}

static int reader_get(void *self, struct slice key, bool with_value, struct row *row,
                      struct err *err)
{
    struct table *t = self;
    lookup_close(&t->point);
    int code = ensure_transaction(t->reader, err);
    if (code)
        return code;
    t->point.open = t->queries[GET][with_value];
    t->point.with_value = with_value;
    if (t->point.open)
        sq_bind_bytes(t->point.open, 1, key);
    return step(t, &t->point, row, err);
}

/* SQLite must copy the key of a cursor, which outlives the call that begins it. */
static void bind_copy(sqlite3_stmt *st, struct slice key)
{
    int code = sqlite3_bind_blob64(st, 1, key.len ? (const void *)key.data : "", key.len,
                                   SQLITE_TRANSIENT);
    ASSERT(code == SQLITE_OK);
}

static int reader_seek(void *self, struct slice from, bool reverse, bool with_value,
                       struct err *err)
{
    struct table *t = self;
    t->hiding = t->hiding_next;
    t->hiding_next = (struct hiding){0};
    lookup_close(&t->cursor);
    int code = ensure_transaction(t->reader, err);
    if (code)
        return code;
    int query = !reverse ? FORWARD : from.len ? REVERSE : REVERSE_FROM_END;
    t->cursor.open = t->queries[query][with_value];
    t->cursor.with_value = with_value;
    if (t->cursor.open && query != REVERSE_FROM_END)
        bind_copy(t->cursor.open, from);
    return 0;
}

static int reader_next(void *self, struct row *row, struct err *err)
{
    struct table *t = self;
    return step(t, &t->cursor, row, err);
}

static void reader_hide(void *self, state_has_newer *has, const void *argument)
{
    struct table *t = self;
    t->hiding_next = (struct hiding){has, argument};
}

/* ---- events ---- */

/* SQLite's integers are signed. */
static void bind_version(sqlite3_stmt *st, kv_version version)
{
    sq_bind_u64(st, 2, version < INT64_MAX ? version : INT64_MAX);
}

static int next_block(struct kv_reader *r, struct err *err)
{
    struct events *e = &r->events;
    int code = sq_row(e->queries[BLOCKS], err);
    if (code) {
        events_close(e);
        return code;
    }
    kv_unpacker_init(&e->unpacker, sq_column_bytes(e->queries[BLOCKS], 0));
    return kv_block_next(r->db, &e->unpacker, &e->event, err);
}

static int next_event(struct kv_reader *r, struct err *err)
{
    int code = kv_block_next(r->db, &r->events.unpacker, &r->events.event, err);
    return code == ERR_NOT_FOUND ? next_block(r, err) : code;
}

static int history_seek(void *self, kv_version version, struct slice key, struct err *err)
{
    struct kv_reader *r = self;
    struct events *e = &r->events;
    uint8_t copy[LIMIT_KEY_BYTES + 1]; /* the key may be that of the cursor's event */
    key.len = key.len < sizeof(copy) ? key.len : sizeof(copy); /* this keeps its place */
    key.data = key.len ? memcpy(copy, key.data, key.len) : NULL;
    events_close(e);
    int code = ensure_transaction(r, err);
    if (code || r->format < STATE_FORMAT_3)
        return code;
    bind_copy(e->queries[BLOCKS], key);
    bind_version(e->queries[BLOCKS], version);
    e->open = true;
    code = next_block(r, err);
    const struct row *row = &e->event.now.row;
    while (code == 0 && kv_event_order(row->version, row->key, version, key) < 0)
        code = next_event(r, err);
    e->waiting = code == 0;
    return code == ERR_NOT_FOUND ? 0 : outcome(r, code);
}

static int history_next(void *self, struct event *event, struct err *err)
{
    struct kv_reader *r = self;
    struct events *e = &r->events;
    if (!e->open)
        return ERR_NOT_FOUND;
    int code = e->waiting ? 0 : next_event(r, err);
    e->waiting = false;
    if (code == 0)
        *event = kv_event_plain(&e->event);
    return outcome(r, code);
}

static int history_values(void *self, unsigned parts, struct event *event, struct err *err)
{
    struct kv_reader *r = self;
    struct events *e = &r->events;
    int code = 0;
    ASSERT(e->open && !e->waiting);
    if ((parts & EVENT_VALUE) && e->event.now.value_id)
        code = large_read(r, e->large, e->event.now.value_id, &event->row.value, err);
    if (code == 0 && (parts & EVENT_FORMER) && e->event.former.value_id)
        code = large_read(r, e->large_former, e->event.former.value_id, &event->former.value, err);
    return outcome(r, code);
}

static int history_landmark(void *self, struct slice key, kv_version after, kv_version *version,
                            struct err *err)
{
    struct kv_reader *r = self;
    int code = ensure_transaction(r, err);
    if (code || r->format < STATE_FORMAT_3)
        return code ? code : ERR_NOT_FOUND;
    sqlite3_stmt *st = r->events.queries[LANDMARK];
    sq_bind_bytes(st, 1, key);
    bind_version(st, after);
    code = sq_row(st, err);
    if (code == 0)
        *version = sq_column_u64(st, 0);
    sqlite3_reset(st);
    return outcome(r, code);
}

static int history_landmark_key(void *self, struct slice from, bool reverse, struct slice *key,
                                struct err *err)
{
    struct kv_reader *r = self;
    int code = ensure_transaction(r, err);
    if (code || r->format < STATE_FORMAT_3)
        return code ? code : ERR_NOT_FOUND;
    int query = !reverse ? KEY_FORWARD : from.len ? KEY_REVERSE : KEY_LAST;
    sqlite3_stmt *st = r->events.queries[query];
    if (query != KEY_LAST)
        sq_bind_bytes(st, 1, from);
    code = sq_row(st, err);
    if (code == 0) {
        struct slice found = sq_column_bytes(st, 0);
        if (found.len == 0 || found.len > sizeof(r->events.key))
            code = kv_damaged(r->db, "landmarks", "the length of a key is out of range", err);
        else
            *key = slice_of(memcpy(r->events.key, found.data, found.len), found.len);
    }
    sqlite3_reset(st);
    return outcome(r, code);
}

static int history_last_delete(void *self, struct slice low, struct slice high, kv_version *version,
                               struct err *err)
{
    struct kv_reader *r = self;
    struct slice encoded = {0};
    int code = ensure_transaction(r, err);
    if (code)
        return code;
    uint64_t format = 0; /* r->format does not follow a switch that keeps the tables */
    code = kv_file_format(r->db, &format, err);
    if (code == 0 && format >= STATE_FORMAT_4)
        code = kv_tombstones_read(&r->meta, &encoded, err);
    if (code == 0)
        *version = tombstones_last(encoded, low, high);
    sqlite3_reset(r->meta.get);
    return outcome(r, code);
}

void kv_reader_base(struct kv_reader *r, struct state_base *base)
{
    r->system_base = (struct state_base){
        .self = &r->system, .get = reader_get, .seek = reader_seek, .next = reader_next};
    r->history_base = (struct history_base){.self = r,
                                            .seek = history_seek,
                                            .next = history_next,
                                            .values = history_values,
                                            .landmark = history_landmark,
                                            .landmark_key = history_landmark_key,
                                            .last_delete = history_last_delete};
    *base = (struct state_base){.self = &r->rows,
                                .view = reader_view,
                                .get = reader_get,
                                .seek = reader_seek,
                                .next = reader_next,
                                .hide = reader_hide,
                                .system = &r->system_base,
                                .history = &r->history_base};
}

/*
 * The state machine's reader of the state file: a read-only connection that keeps one read
 * transaction open across statements.
 *
 * A read transaction pins a position in the WAL, and the WAL can restart only when no reader
 * holds one. The transaction is therefore renewed at the first `view` after a flush or a complete
 * checkpoint, which the writer signals by incrementing the data directory's kv_epoch.
 * kv_reader_refresh ends the transaction for a state machine that is not reading.
 *
 * When a copy replaces the file, the reader goes on with the old one, which holds the same state, until
 * its transaction ends. It then connects to the new one.
 *
 * Each transaction begins by reading the applied index. Until the file has a history it also reads
 * the format, and the cursors find the layout of the rows again.
 */
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/store/sqlite/page_cache.h"
#include "lib/store/state/kv_file_internal.h"

/* A statement stays open while the row that it returned is in use. */
struct lookup {
    struct kv_rows *rows;
    struct kv_large_reader large; /* for the value of its row */
    bool with_value;
    bool has_large; /* that reader has a value */
};

/* The keys or the system rows. */
struct table {
    struct kv_reader *reader;
    struct lookup point, cursor;
    struct hiding {
        state_has_newer *has; /* NULL if no values are to be skipped */
        const void *argument;
    } hiding, hiding_next; /* for the current seek and for the next one */
};

struct events {
    sqlite3_stmt *blocks;
    struct kv_rows *landmarks;
    struct kv_large_reader large, large_former;
    bool open;    /* `unpacker` has a block of the query `blocks` */
    bool waiting; /* `event` was found by a seek, and has not been returned */
    struct kv_event event;
    struct kv_unpacker unpacker;
    uint8_t key[LIMIT_KEY_BYTES]; /* the result of landmark_key */
};

struct kv_reader {
    struct data_dir *dir;
    sqlite3 *db;           /* NULL if the new file could not be opened yet */
    uint64_t generation;   /* 0 if the connection was adopted */
    uint64_t replacements; /* kv_replacements when the file was opened */
    struct sq_meta meta;
    sqlite3_stmt *begin, *commit;
    sqlite3_stmt *length; /* of a large value */
    bool measures;        /* see kv_reader_measure */
    bool in_transaction;
    uint64_t epoch;       /* kv_epoch when the transaction began */
    raft_index applied;   /* as the transaction sees it */
    uint64_t format;      /* the format for which the statements are prepared; 0: none */
    bool watches, missed; /* see kv_reader_watch */
    struct kv_miss miss;
    struct cold_watch cold; /* the watch of one call */
    pthread_mutex_t files;  /* held while another thread uses a descriptor of `db` */
    uint64_t connection;    /* counts the closed connections; changes under `files` */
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

static int prepare_format_3(struct kv_reader *r, struct err *err)
{
    static const char blocks[] =
        "SELECT events FROM history WHERE id>=coalesce((SELECT block FROM history_starts "
        "WHERE (version, key)<=(?2, ?1) ORDER BY version DESC, key DESC LIMIT 1), 0) ORDER BY id";
    struct kv_large_reader *large[] = {&r->rows.point.large, &r->rows.cursor.large,
                                       &r->events.large, &r->events.large_former};
    int code = sq_prepare(r->db, blocks, &r->events.blocks, err);
    for (size_t i = 0; i < sizeof(large) / sizeof(large[0]) && code == 0; i++)
        code = kv_large_open(large[i], r->db, err);
    return code ? code : sq_prepare(r->db, KV_LARGE_LENGTH, &r->length, err);
}

static void finalize(sqlite3_stmt **st)
{
    sqlite3_finalize(*st);
    *st = nullptr;
}

static void finalize_all(struct kv_reader *r)
{
    finalize(&r->events.blocks);
    kv_large_close(&r->rows.point.large);
    kv_large_close(&r->rows.cursor.large);
    kv_large_close(&r->events.large);
    kv_large_close(&r->events.large_former);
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
    if (code == 0 && format_has(format, FEATURE_SYSTEM_TABLE))
        code = prepare_format_3(r, err);
    if (code == 0)
        r->format = format;
    return code;
}

static void each_cursor(struct kv_reader *r, void (*call)(struct kv_rows *c))
{
    call(r->rows.point.rows);
    call(r->rows.cursor.rows);
    call(r->system.point.rows);
    call(r->system.cursor.rows);
    call(r->events.landmarks);
}

/* ---- the transaction ---- */

static void lookup_close(struct lookup *l)
{
    if (l->has_large)
        kv_large_reset(&l->large);
    l->has_large = false;
}

static void events_close(struct events *e)
{
    if (!e->open)
        return;
    sqlite3_reset(e->blocks);
    kv_large_reset(&e->large);
    kv_large_reset(&e->large_former);
    e->open = e->waiting = false;
}

/* Invalidates all rows, events and cursors. */
static void close_all(struct kv_reader *r)
{
    lookup_close(&r->rows.point);
    lookup_close(&r->rows.cursor);
    each_cursor(r, kv_rows_end);
    events_close(&r->events);
}

static void end_transaction(struct kv_reader *r)
{
    if (!r->db)
        return;
    close_all(r);
    each_cursor(r, kv_rows_reset);
    if (r->in_transaction && !sqlite3_get_autocommit(r->db)) {
        sqlite3_step(r->commit);
        sqlite3_reset(r->commit);
        sq_rollback(r->db); /* in case the commit failed */
    }
    r->in_transaction = false;
}

static int attach(struct kv_reader *r, sqlite3 *db, struct err *err)
{
    r->db = db;
    r->rows.reader = r->system.reader = r;
    r->rows.point.rows = kv_rows_new(db, KV_TABLE_KEYS);
    r->rows.cursor.rows = kv_rows_new(db, KV_TABLE_KEYS);
    r->system.point.rows = kv_rows_new(db, KV_TABLE_SYSTEM);
    r->system.cursor.rows = kv_rows_new(db, KV_TABLE_SYSTEM);
    r->events.landmarks = kv_rows_new(db, KV_TABLE_LANDMARKS);
    int code = sq_meta_open(&r->meta, db, err);
    if (code == 0)
        code = sq_prepare(db, "BEGIN", &r->begin, err);
    if (code == 0)
        code = sq_prepare(db, "COMMIT", &r->commit, err);
    return code;
}

static void detach(struct kv_reader *r)
{
    if (!r->db)
        return;
    end_transaction(r);
    finalize_all(r);
    each_cursor(r, kv_rows_free);
    sq_meta_close(&r->meta);
    r->meta = (struct sq_meta){};
    finalize(&r->begin);
    finalize(&r->commit);
    pthread_mutex_lock(&r->files);
    r->connection++;
    pthread_mutex_unlock(&r->files);
    sq_close(r->db);
    r->db = nullptr;
}

/* Connects to the present state file, unless the reader is connected to it already. */
static int follow_file(struct kv_reader *r, struct err *err)
{
    sqlite3 *db = nullptr;
    if (r->db && (r->generation == 0 || r->replacements == atomic_load(&r->dir->kv_replacements)))
        return 0;
    detach(r);
    int code = kv_file_connect(r->dir, r->generation, &db, err);
    r->replacements = atomic_load(&r->dir->kv_replacements);
    if (code == 0)
        code = kv_file_check(db, err);
    if (code == 0) {
        page_cache_selective(true);
        code = kv_cache_set(db, (int)budget_scaled(tuning_default.reader_cache_kib), err);
        page_cache_selective(false);
    }
    if (code == 0)
        code = kv_file_end_view(db, err);
    if (code) {
        sq_close(db);
        return code;
    }
    code = attach(r, db, err);
    if (code)
        detach(r);
    return code;
}

/* If the new file cannot be opened, the next read tries again and reports the error. */
void kv_reader_refresh(struct kv_reader *r)
{
    end_transaction(r);
    follow_file(r, nullptr);
}

/* After an error, the next read starts a new transaction. */
static int outcome(struct kv_reader *r, int code)
{
    if (code != 0 && code != ERR_NOT_FOUND)
        end_transaction(r);
    return code;
}

static int ensure_transaction(struct kv_reader *r, struct err *err)
{
    if (r->in_transaction)
        return 0;
    r->epoch = atomic_load_explicit(&r->dir->kv_epoch, memory_order_acquire);
    int code = follow_file(r, err);
    code = code ? code : sq_done(r->begin, err);
    r->in_transaction = code == 0;
    if (code == 0) /* this first read fixes what the transaction sees */
        code = sq_meta_u64(&r->meta, "applied_index", &r->applied, err);
    if (code == 0 && !format_has(r->format, FEATURE_SYSTEM_TABLE))
        code = follow_format(r, err);
    return outcome(r, code);
}

static int reader_view(void *self, raft_index *applied, struct err *err)
{
    struct kv_reader *r = ((struct table *)self)->reader;
    if (r->db && r->epoch == atomic_load_explicit(&r->dir->kv_epoch, memory_order_acquire))
        close_all(r);
    else
        end_transaction(r);
    int code = ensure_transaction(r, err);
    *applied = r->applied;
    return code;
}

/* Frees the reader unless `code` is 0. */
static int opened(struct kv_reader *r, int code, struct kv_reader **out)
{
    if (code == 0)
        *out = r;
    else
        kv_reader_close(r);
    return code;
}

static struct kv_reader *reader_new(struct data_dir *dir)
{
    struct kv_reader *r = mem_zalloc(sizeof(*r));
    r->dir = dir;
    pthread_mutex_init(&r->files, nullptr);
    return r;
}

int kv_reader_adopt(struct data_dir *dir, sqlite3 *db, struct kv_reader **out, struct err *err)
{
    struct kv_reader *r = reader_new(dir);
    return opened(r, attach(r, db, err), out);
}

int kv_reader_open(struct data_dir *dir, uint64_t generation, struct kv_reader **out,
                   struct err *err)
{
    struct kv_reader *r = reader_new(dir);
    r->generation = generation;
    return opened(r, follow_file(r, err), out);
}

void kv_reader_close(struct kv_reader *r)
{
    if (!r)
        return;
    detach(r);
    pthread_mutex_destroy(&r->files);
    mem_free(r);
}

/* ---- reads that need the disk ---- */

void kv_reader_watch(struct kv_reader *r, bool yields)
{
    if (!r)
        return;
    r->cold.yields = yields;
    r->watches = true;
    r->missed = false;
}

bool kv_reader_unwatch(struct kv_reader *r, struct kv_miss *miss)
{
    if (!r)
        return false;
    r->watches = false;
    *miss = r->miss;
    return r->missed;
}

/* The wait uses SQLite's own descriptor, because closing a duplicate would release SQLite's POSIX
 * locks. */
bool kv_reader_await(struct kv_reader *r, const struct kv_miss *miss)
{
    pthread_mutex_lock(&r->files);
    const bool readable = miss->connection != r->connection || cold_read_await(miss->range);
    pthread_mutex_unlock(&r->files);
    return readable;
}

static void watch_begin(struct kv_reader *r)
{
    r->cold.met = false;
    cold_read_watch(r->watches ? &r->cold : nullptr);
}

/* Ends the watch of one call, records a cold read, and returns the call's result. A read that has
 * yielded keeps the transaction, because beginning one costs several times as much as finding a
 * key. */
static int watch_end(struct kv_reader *r, int code, struct err *err)
{
    cold_read_watch(nullptr);
    if (!r->cold.met)
        return outcome(r, code);
    r->missed = true;
    r->miss = (struct kv_miss){r->cold.range, r->connection};
    if (!r->cold.yields)
        return outcome(r, code);
    if (code == ERR_IO && !sqlite3_get_autocommit(r->db))
        close_all(r);
    else
        end_transaction(r);
    return err_set(err, ERR_IO, "a page of the state has not been read yet");
}

/* ---- rows ---- */

void kv_reader_measure(struct kv_reader *r, bool on)
{
    r->measures = on;
}

static int large_read(struct kv_reader *r, struct kv_large_reader *large, uint64_t id,
                      struct slice *value, struct err *err)
{
    if (!r->measures)
        return kv_large_read(large, id, value, err);
    sq_bind_u64(r->length, 1, id);
    int code = sq_row(r->length, err);
    if (code)
        return code == ERR_NOT_FOUND ? kv_value_missing(r->db, id, err) : code;
    *value = (struct slice){nullptr, (size_t)sq_column_u64(r->length, 0)};
    sqlite3_reset(r->length);
    return 0;
}

/* Completes a read whose result so far is `code` and `s`. */
static int row_give(struct table *t, struct lookup *l, int code, const struct kv_stored *s,
                    struct row *row, struct err *err)
{
    if (code)
        return code;
    *row = s->row;
    if (!l->with_value)
        row->value = (struct slice){};
    if (!l->with_value || s->value_id == 0 ||
        (l == &t->cursor && is_hidden(t, row->key, row->version)))
        return 0;
    l->has_large = true;
    return large_read(t->reader, &l->large, s->value_id, &row->value, err);
}

static int reader_get(void *self, struct slice key, bool with_value, struct row *row,
                      struct err *err)
{
    struct table *t = self;
    struct kv_stored s;
    lookup_close(&t->point);
    int code = ensure_transaction(t->reader, err);
    if (code)
        return code;
    t->point.with_value = with_value;
    watch_begin(t->reader);
    code = kv_rows_get(t->point.rows, key, with_value ? KV_PARTS_VALUE : KV_PARTS_BARE, &s, err);
    return watch_end(t->reader, row_give(t, &t->point, code, &s, row, err), err);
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
    t->hiding_next = (struct hiding){};
    lookup_close(&t->cursor);
    int code = ensure_transaction(t->reader, err);
    if (code)
        return code;
    t->cursor.with_value = with_value;
    kv_rows_hide(t->cursor.rows, t->hiding.has, t->hiding.argument);
    kv_rows_seek(t->cursor.rows, from, reverse, with_value ? KV_PARTS_VALUE : KV_PARTS_BARE);
    return 0;
}

static int reader_next(void *self, struct row *row, struct err *err)
{
    struct table *t = self;
    struct kv_stored s;
    watch_begin(t->reader);
    int code = kv_rows_next(t->cursor.rows, &s, err);
    return watch_end(t->reader, row_give(t, &t->cursor, code, &s, row, err), err);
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
    int code = sq_row(e->blocks, err);
    if (code) {
        events_close(e);
        return code;
    }
    kv_unpacker_init(&e->unpacker, sq_column_bytes(e->blocks, 0));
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
    key.data = key.len ? memcpy(copy, key.data, key.len) : nullptr;
    events_close(e);
    int code = ensure_transaction(r, err);
    if (code || !format_has(r->format, FEATURE_SYSTEM_TABLE))
        return code;
    bind_copy(e->blocks, key);
    bind_version(e->blocks, version);
    e->open = true;
    watch_begin(r);
    code = next_block(r, err);
    const struct row *row = &e->event.now.row;
    while (code == 0 && kv_event_order(row->version, row->key, version, key) < 0)
        code = next_event(r, err);
    e->waiting = code == 0;
    code = watch_end(r, code, err);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int history_next(void *self, struct event *event, struct err *err)
{
    struct kv_reader *r = self;
    struct events *e = &r->events;
    if (!e->open)
        return ERR_NOT_FOUND;
    watch_begin(r);
    int code = e->waiting ? 0 : next_event(r, err);
    e->waiting = false;
    if (code == 0)
        *event = kv_event_plain(&e->event);
    return watch_end(r, code, err);
}

static int history_values(void *self, unsigned parts, struct event *event, struct err *err)
{
    struct kv_reader *r = self;
    struct events *e = &r->events;
    int code = 0;
    ASSERT(e->open && !e->waiting);
    watch_begin(r);
    if ((parts & EVENT_VALUE) && e->event.now.value_id)
        code = large_read(r, &e->large, e->event.now.value_id, &event->row.value, err);
    if (code == 0 && (parts & EVENT_FORMER) && e->event.former.value_id)
        code = large_read(r, &e->large_former, e->event.former.value_id, &event->former.value, err);
    return watch_end(r, code, err);
}

static int history_landmark(void *self, struct slice key, kv_version after, kv_version *version,
                            struct err *err)
{
    struct kv_reader *r = self;
    int code = ensure_transaction(r, err);
    if (code || !format_has(r->format, FEATURE_SYSTEM_TABLE))
        return code ? code : ERR_NOT_FOUND;
    if (after >= INT64_MAX)
        return ERR_NOT_FOUND;
    struct kv_stored s;
    watch_begin(r);
    kv_rows_seek_landmark(r->events.landmarks, key, after + 1);
    code = kv_rows_next(r->events.landmarks, &s, err);
    if (code == 0 && slice_compare(s.row.key, key) != 0)
        code = ERR_NOT_FOUND;
    if (code == 0)
        *version = s.row.version;
    return watch_end(r, code, err);
}

static int history_landmark_key(void *self, struct slice from, bool reverse, struct slice *key,
                                struct err *err)
{
    struct kv_reader *r = self;
    int code = ensure_transaction(r, err);
    if (code || !format_has(r->format, FEATURE_SYSTEM_TABLE))
        return code ? code : ERR_NOT_FOUND;
    struct kv_stored s;
    watch_begin(r);
    kv_rows_seek(r->events.landmarks, from, reverse, KV_PARTS_BARE);
    code = kv_rows_next(r->events.landmarks, &s, err);
    if (code == 0) {
        struct slice found = s.row.key;
        if (found.len == 0 || found.len > sizeof(r->events.key))
            code = kv_damaged(r->db, "landmarks", "the length of a key is out of range", err);
        else
            *key = slice_of(memcpy(r->events.key, found.data, found.len), found.len);
    }
    return watch_end(r, code, err);
}

static int history_last_delete(void *self, struct slice low, struct slice high, kv_version *version,
                               struct err *err)
{
    struct kv_reader *r = self;
    struct slice encoded = {};
    int code = ensure_transaction(r, err);
    if (code)
        return code;
    uint64_t format = 0; /* r->format does not follow a switch that keeps the tables */
    code = kv_file_format(r->db, &format, err);
    if (code == 0 && format_has(format, FEATURE_TOMBSTONES))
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

/* The writer of kv_rows.h. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/state/kv_rows_internal.h"

enum { FORMAT_2_KEYS = KV_TABLES, TARGETS };

/* The SQL functions let the statement that changes a row also report the previous contents; a
 * separate SELECT would search the tree a second time. SQLite evaluates WHERE before SET. */
#define NOTE_OLD(columns) "note_old(:self, " columns ")"

/* The parameters are the columns KV_COLUMNS. The second statement deletes. */
static const char *const statements[TARGETS][2] = {
    [FORMAT_2_KEYS] = {"INSERT INTO kv(" KV_COLUMNS_2 ") VALUES(?1, ?2, ?3, ?4) ON CONFLICT(key) "
                       "DO UPDATE SET version=?2, timestamp=?3, value=?4 "
                       "WHERE " NOTE_OLD(KV_COLUMNS_2),
                       "DELETE FROM kv WHERE key=?1 AND " NOTE_OLD(KV_COLUMNS_2)},
    [KV_TABLE_KEYS] = {"INSERT INTO kv(" KV_COLUMNS ") VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9) "
                       "ON CONFLICT(key) DO UPDATE SET version=?2, timestamp=?3, value=?4, "
                       "created=new_created(:self), writes=new_writes(:self), lease=?7, "
                       "value_id=?8, value_hash=?9 WHERE " NOTE_OLD(KV_COLUMNS),
                       "DELETE FROM kv WHERE key=?1 AND " NOTE_OLD(KV_COLUMNS)},
    [KV_TABLE_SYSTEM] = {"INSERT INTO system(key, version, value) VALUES(?1, ?2, ?4) "
                         "ON CONFLICT(key) DO UPDATE SET version=?2, value=?4 "
                         "WHERE " NOTE_OLD(KV_SYSTEM_COLUMNS),
                         "DELETE FROM system WHERE key=?1 AND " NOTE_OLD(KV_SYSTEM_COLUMNS)},
    [KV_TABLE_LANDMARKS] = {"REPLACE INTO landmarks(key, version) VALUES(?1, ?2)",
                            "DELETE FROM landmarks WHERE key=?1 AND version=?2"},
};

struct change {
    enum kv_table table;
    const struct kv_stored *s;
    bool deletes;
    kv_rows_replaced *replaced;
    void *self;
};

struct kv_rows_writer {
    sqlite3 *db;
    enum kv_layout layout;
    bool has_functions;
    sqlite3_stmt *statements[TARGETS][2];
    const struct change *change; /* that of the running statement */
    bool malformed;              /* the row that it replaces */
    struct kv_sorted_writer *sorted[KV_TABLES];
    struct buf payload;
    kv_rows_observer *observer;
    void *observer_self;
};

struct kv_rows_writer *kv_rows_writer_new(sqlite3 *db)
{
    struct kv_rows_writer *w = mem_zalloc(sizeof(*w));
    w->db = db;
    buf_init(&w->payload, LIMIT_VALUE_BYTES_CEILING + KV_WIDE_BYTES);
    return w;
}

void kv_rows_writer_free(struct kv_rows_writer *w)
{
    if (!w)
        return;
    for (size_t i = 0; i < (size_t)2 * TARGETS; i++)
        sqlite3_finalize(w->statements[i / 2][i % 2]);
    for (size_t i = 0; i < KV_TABLES; i++)
        kv_sorted_writer_free(w->sorted[i]);
    buf_release(&w->payload);
    mem_free(w);
}

void kv_rows_writer_assume(struct kv_rows_writer *w, enum kv_layout layout)
{
    w->layout = layout;
}

/* ---- SQL tables ---- */

static void note_old(sqlite3_context *call, int count, sqlite3_value **values)
{
    struct kv_rows_writer *w = kv_rows_self(values[0]);
    struct kv_stored old;
    w->malformed = !kv_stored_from(values + 1, count - 1, &old);
    if (w->change->replaced && !w->malformed)
        w->change->replaced(w->change->self, &old);
    sqlite3_result_int(call, 1);
}

static const struct row *new_row(sqlite3_value *self)
{
    return &((const struct kv_rows_writer *)kv_rows_self(self))->change->s->row;
}

static void new_created(sqlite3_context *call, int, sqlite3_value **values)
{
    sqlite3_result_int64(call, (sqlite3_int64)new_row(values[0])->created);
}

static void new_writes(sqlite3_context *call, int, sqlite3_value **values)
{
    sqlite3_result_int64(call, (sqlite3_int64)new_row(values[0])->writes);
}

static int prepare(struct kv_rows_writer *w, const char *sql, sqlite3_stmt **st, struct err *err)
{
    int code = 0;
    if (!w->has_functions) {
        code = kv_rows_define(w->db, "note_old", note_old, err);
        code = code ? code : kv_rows_define(w->db, "new_created", new_created, err);
        code = code ? code : kv_rows_define(w->db, "new_writes", new_writes, err);
        w->has_functions = code == 0;
    }
    code = code ? code : sq_prepare(w->db, sql, st, err);
    if (code == 0)
        kv_rows_bind_self(*st, w);
    return code;
}

static int table_change(struct kv_rows_writer *w, const struct change *c, struct err *err)
{
    ASSERT(w->layout != KV_LAYOUT_2 || c->table == KV_TABLE_KEYS);
    const unsigned target = w->layout == KV_LAYOUT_2 ? FORMAT_2_KEYS : c->table;
    const struct row *row = &c->s->row;
    sqlite3_stmt **slot = &w->statements[target][c->deletes];
    uint8_t hash[KV_HASH_BYTES];
    int code = *slot ? 0 : prepare(w, statements[target][c->deletes], slot, err);
    if (code)
        return code;
    sqlite3_stmt *st = *slot;
    sq_bind_bytes(st, 1, row->key);
    if (!c->deletes || target == KV_TABLE_LANDMARKS)
        sq_bind_u64(st, 2, row->version);
    if (!c->deletes && target != KV_TABLE_LANDMARKS) {
        sq_bind_u64(st, 3, row->timestamp_ms);
        sq_bind_bytes(st, 4, slice_of(row->value.data, c->s->value_id ? 0 : row->value.len));
    }
    if (!c->deletes && target == KV_TABLE_KEYS) {
        kv_hash_encode(c->s->hash, hash);
        sq_bind_u64(st, 5, row->created);
        sq_bind_u64(st, 6, row->writes);
        sq_bind_u64(st, 7, row->lease);
        sq_bind_u64(st, 8, c->s->value_id);
        sq_bind_bytes(st, 9, slice_of(hash, c->s->value_id ? sizeof(hash) : 0));
    }
    w->change = c;
    w->malformed = false;
    code = sq_done(st, err);
    w->change = nullptr;
    return code == 0 && w->malformed ? kv_damaged(w->db, "kv", KV_REFERENCE_WRONG, err) : code;
}

/* ---- blocks ---- */

static int block_change(struct kv_rows_writer *w, const struct change *c, struct err *err)
{
    uint8_t encoded[KV_SORTED_KEY_BYTES];
    const char *name = kv_table_names[c->table];
    struct slice key = c->s->row.key, payload;
    struct kv_stored old;
    if (key.len == 0 ||
        key.len > (c->table == KV_TABLE_SYSTEM ? SYSTEM_KEY_BYTES : LIMIT_KEY_BYTES))
        return kv_damaged(w->db, name, "the length of a key is out of range", err);
    if (c->table == KV_TABLE_LANDMARKS)
        key = kv_landmark_encode(key, c->s->row.version, encoded);
    if (!w->sorted[c->table])
        w->sorted[c->table] = kv_sorted_writer_new(w->db, (uint8_t)c->table);
    int code = kv_sorted_remove(w->sorted[c->table], key, &payload, err);
    if (code == 0 && c->replaced && c->table != KV_TABLE_LANDMARKS) {
        if (!kv_payload_decode(c->table, key, payload, nullptr, &old))
            return kv_damaged(w->db, "blocks", "a row is malformed", err);
        c->replaced(c->self, &old);
    }
    code = code == ERR_NOT_FOUND ? 0 : code;
    if (code || c->deletes)
        return code;
    if (kv_payload_encode(c->table, c->s, &w->payload) != 0)
        return kv_damaged(w->db, name, "the length of a value is out of range", err);
    return kv_sorted_add(w->sorted[c->table], key, slice_of(w->payload.data, w->payload.len), err);
}

/* ---- changes ---- */

static int change(struct kv_rows_writer *w, const struct change *c, struct err *err)
{
    int code = w->layout != KV_LAYOUT_UNKNOWN ? 0 : kv_layout_find(w->db, &w->layout, err);
    if (code)
        return code;
    code = w->layout == KV_LAYOUT_BLOCKS ? block_change(w, c, err) : table_change(w, c, err);
    if (code == 0 && w->observer)
        w->observer(w->observer_self, c->table, c->s, c->deletes);
    return code;
}

void kv_rows_writer_observe(struct kv_rows_writer *w, kv_rows_observer *observer, void *self)
{
    w->observer = observer;
    w->observer_self = self;
}

int kv_rows_put(struct kv_rows_writer *w, enum kv_table table, const struct kv_stored *s,
                kv_rows_replaced *replaced, void *self, struct err *err)
{
    return change(w, &(struct change){table, s, false, replaced, self}, err);
}

int kv_rows_delete(struct kv_rows_writer *w, enum kv_table table, const struct row *row,
                   kv_rows_replaced *replaced, void *self, struct err *err)
{
    const struct kv_stored s = {.row = *row};
    return change(w, &(struct change){table, &s, true, replaced, self}, err);
}

int kv_rows_finish(struct kv_rows_writer *w, int code, struct err *err)
{
    for (size_t i = 0; i < KV_TABLES; i++)
        if (w->sorted[i])
            code = kv_sorted_finish(w->sorted[i], code, err);
    w->layout = KV_LAYOUT_UNKNOWN;
    return code;
}

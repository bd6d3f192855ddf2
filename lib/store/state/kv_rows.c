/* The cursor of kv_rows.h. */
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/state/kv_rows_internal.h"

enum query { GET, FORWARD, FORWARD_FROM_START, REVERSE, REVERSE_FROM_END, QUERIES };
enum { PARTS = KV_PARTS_ALL + 1 };

enum scan { SCAN_ENDED, SCAN_SOUGHT /* the first row is still to be found */, SCAN_RUNNING };

struct kv_rows {
    sqlite3 *db;
    enum kv_table table;
    enum kv_layout layout, prepared; /* `prepared` is that of the queries */
    sqlite3_stmt *queries[QUERIES][PARTS];
    sqlite3_stmt *open;
    state_has_newer *hides;
    const void *hides_argument;
    const char *flaw;
    enum scan scan;
    bool reverse;
    enum kv_parts parts;
    struct buf from;
    kv_version from_version; /* of a landmark */
    struct kv_sorted sorted;
    uint8_t key[LIMIT_KEY_BYTES]; /* of a landmark in a block */
};

struct kv_rows *kv_rows_new(sqlite3 *db, enum kv_table table)
{
    struct kv_rows *c = mem_zalloc(sizeof(*c));
    c->db = c->sorted.db = db;
    c->table = table;
    c->sorted.map = (uint8_t)table;
    buf_init(&c->from, SYSTEM_KEY_BYTES + 1);
    return c;
}

static void queries_finalize(struct kv_rows *c)
{
    for (size_t i = 0; i < (size_t)QUERIES * PARTS; i++)
        sqlite3_finalize(c->queries[i / PARTS][i % PARTS]);
    memset(c->queries, 0, sizeof(c->queries));
}

void kv_rows_free(struct kv_rows *c)
{
    if (!c)
        return;
    queries_finalize(c);
    kv_sorted_release(&c->sorted);
    buf_release(&c->from);
    mem_free(c);
}

void kv_rows_end(struct kv_rows *c)
{
    if (c->open)
        sqlite3_reset(c->open);
    c->open = nullptr;
    c->scan = SCAN_ENDED;
}

void kv_rows_reset(struct kv_rows *c)
{
    kv_rows_end(c);
    kv_sorted_reset(&c->sorted);
    c->layout = KV_LAYOUT_UNKNOWN;
}

void kv_rows_assume(struct kv_rows *c, enum kv_layout layout)
{
    c->layout = layout;
}

void kv_rows_hide(struct kv_rows *c, state_has_newer *has, const void *argument)
{
    c->hides = has;
    c->hides_argument = argument;
}

const char *kv_rows_flaw(const struct kv_rows *c)
{
    return c->flaw;
}

static struct slice contents(const struct buf *b)
{
    return (struct slice){b->data, b->len};
}

/* No key is as long as a truncated one, which therefore keeps its place among them. */
static void assign(struct buf *b, struct slice key)
{
    buf_clear(b);
    int code = buf_append(b, key.data, key.len < b->max ? key.len : b->max);
    ASSERT(code == 0);
}

/* ---- SQL tables ---- */

/* The SQL function superseded(:self, key, version). */
static void superseded(sqlite3_context *call, int, sqlite3_value **values)
{
    const struct kv_rows *c = kv_rows_self(values[0]);
    sqlite3_result_int(call, c->hides && c->hides(c->hides_argument, sq_value_bytes(values[1]),
                                                  (uint64_t)sqlite3_value_int64(values[2])));
}

/* A row of format 2 with a value of more than 1000 bytes has overflow pages. Asking whether the
 * write buffer supersedes it is cheaper than reading them. */
#define UNLESS_HIDDEN                                                                              \
    "CASE WHEN length(value)>1000 AND superseded(:self, key, version) THEN x'' ELSE value END"

static void columns_list(const struct kv_rows *c, enum query query, enum kv_parts parts, char *out,
                         size_t bytes)
{
    static const char *const added[PARTS] = {", created, writes, lease",
                                             ", created, writes, lease, value_id",
                                             ", created, writes, lease, value_id, value_hash"};
    const bool keys = c->table == KV_TABLE_KEYS;
    const char *value = parts == KV_PARTS_BARE ? "x''" : "value";
    if (keys && parts == KV_PARTS_VALUE && query != GET)
        value = UNLESS_HIDDEN;
    if (c->table == KV_TABLE_LANDMARKS)
        snprintf(out, bytes, "key, version");
    else
        snprintf(out, bytes, "key, version, %s, %s%s", keys ? "timestamp" : "0", value,
                 keys && c->layout != KV_LAYOUT_2 ? added[parts] : "");
}

static int query_prepare(struct kv_rows *c, enum query query, enum kv_parts parts, struct err *err)
{
    static const char *const ends[QUERIES][2] = {
        [GET] = {"WHERE key=:key"},
        [FORWARD] = {"WHERE key>=:key ORDER BY key",
                     "WHERE (key, version)>=(:key, :version) ORDER BY key, version"},
        [FORWARD_FROM_START] = {"ORDER BY key", "ORDER BY key, version"},
        [REVERSE] = {"WHERE key<:key ORDER BY key DESC",
                     "WHERE key<:key ORDER BY key DESC, version DESC"},
        [REVERSE_FROM_END] = {"ORDER BY key DESC", "ORDER BY key DESC, version DESC"}};
    sqlite3_stmt **st = &c->queries[query][parts];
    char columns[200], sql[320];
    columns_list(c, query, parts, columns, sizeof(columns));
    snprintf(sql, sizeof(sql), "SELECT %s FROM %s %s", columns, kv_table_names[c->table],
             ends[query][c->table == KV_TABLE_LANDMARKS]);
    int code = strstr(sql, ":self") ? kv_rows_define(c->db, "superseded", superseded, err) : 0;
    if (code == 0)
        code = sq_prepare(c->db, sql, st, err);
    if (code == 0)
        kv_rows_bind_self(*st, c);
    return code;
}

static int query_open(struct kv_rows *c, enum query query, struct slice key, struct err *err)
{
    if (c->layout == KV_LAYOUT_2 && c->table != KV_TABLE_KEYS)
        return ERR_NOT_FOUND;
    if (c->prepared != c->layout)
        queries_finalize(c);
    c->prepared = c->layout;
    int code = c->queries[query][c->parts] ? 0 : query_prepare(c, query, c->parts, err);
    c->open = c->queries[query][c->parts];
    if (code || query == FORWARD_FROM_START || query == REVERSE_FROM_END)
        return code;
    int last = sqlite3_bind_parameter_count(c->open);
    if (c->table == KV_TABLE_LANDMARKS && query == FORWARD) /* SQLite's integers are signed */
        sq_bind_u64(c->open, last--, c->from_version < INT64_MAX ? c->from_version : INT64_MAX);
    sq_bind_bytes(c->open, last, key);
    return 0;
}

/* The values that sqlite3_column_value returns are unprotected, which matters only if several
 * threads use a connection at once (https://www.sqlite.org/c3ref/value.html). */
static int query_step(struct kv_rows *c, struct kv_stored *s, struct err *err)
{
    static const char types[] = "biibiiiib"; /* blobs and integers, as in KV_COLUMNS */
    sqlite3_value *columns[KV_COLUMN_COUNT] = {};
    int code = sq_row(c->open, err);
    if (code)
        return code;
    const int count = sqlite3_column_count(c->open);
    for (int i = 0; i < count && i < KV_COLUMN_COUNT; i++) {
        columns[i] = sqlite3_column_value(c->open, i);
        if (c->parts == KV_PARTS_ALL &&
            sqlite3_value_type(columns[i]) != (types[i] == 'b' ? SQLITE_BLOB : SQLITE_INTEGER))
            c->flaw = "a column has the wrong type";
    }
    if (!kv_stored_from(columns, count, s) && !c->flaw)
        c->flaw = KV_REFERENCE_WRONG;
    return c->flaw ? kv_damaged(c->db, kv_table_names[c->table], c->flaw, err) : 0;
}

/* ---- blocks ---- */

static int block_row(struct kv_rows *c, int code, struct kv_stored *s, struct err *err)
{
    const struct kv_row_unpacker *u = &c->sorted.block;
    if (code == 0 && !kv_payload_decode(c->table, u->key, u->payload, c->key, s))
        return kv_sorted_damaged(c->db, c->sorted.id, "has a malformed row", err);
    return code;
}

static int block_seek(struct kv_rows *c, struct err *err)
{
    uint8_t encoded[KV_SORTED_KEY_BYTES];
    struct slice from = contents(&c->from);
    if (c->table == KV_TABLE_LANDMARKS && from.len > LIMIT_KEY_BYTES)
        from = kv_landmark_encode(slice_of(from.data, LIMIT_KEY_BYTES), UINT64_MAX, encoded);
    else if (c->table == KV_TABLE_LANDMARKS && from.len > 0)
        from = kv_landmark_encode(from, c->from_version, encoded);
    return kv_sorted_seek(&c->sorted, from, c->reverse, err);
}

/* ---- reading ---- */

static int layout_know(struct kv_rows *c, struct err *err)
{
    c->sorted.checks = c->parts == KV_PARTS_ALL;
    return c->layout != KV_LAYOUT_UNKNOWN ? 0 : kv_layout_find(c->db, &c->layout, err);
}

void kv_rows_seek(struct kv_rows *c, struct slice from, bool reverse, enum kv_parts parts)
{
    assign(&c->from, from);
    kv_rows_end(c);
    c->scan = SCAN_SOUGHT;
    c->from_version = 0;
    c->reverse = reverse;
    c->parts = parts;
}

void kv_rows_seek_landmark(struct kv_rows *c, struct slice key, kv_version version)
{
    kv_rows_seek(c, key, false, KV_PARTS_BARE);
    c->from_version = version;
}

static int first_row(struct kv_rows *c, struct kv_stored *s, struct err *err)
{
    int code = layout_know(c, err);
    if (code == 0 && c->layout == KV_LAYOUT_BLOCKS)
        return block_row(c, block_seek(c, err), s, err);
    /* A key of the wrong type would precede even the empty one. */
    const enum query forward = c->from.len > 0 ? FORWARD : FORWARD_FROM_START;
    const enum query backward = c->from.len > 0 ? REVERSE : REVERSE_FROM_END;
    if (code == 0)
        code = query_open(c, c->reverse ? backward : forward, contents(&c->from), err);
    return code ? code : query_step(c, s, err);
}

int kv_rows_next(struct kv_rows *c, struct kv_stored *s, struct err *err)
{
    int code;
    c->flaw = nullptr;
    if (c->scan == SCAN_ENDED)
        return ERR_NOT_FOUND;
    if (c->scan == SCAN_SOUGHT)
        code = first_row(c, s, err);
    else if (c->layout == KV_LAYOUT_BLOCKS)
        code = block_row(c, kv_sorted_step(&c->sorted, c->reverse, err), s, err);
    else
        code = query_step(c, s, err);
    c->scan = SCAN_RUNNING;
    if (code != 0 && !c->flaw)
        kv_rows_end(c);
    return code;
}

int kv_rows_get(struct kv_rows *c, struct slice key, enum kv_parts parts, struct kv_stored *s,
                struct err *err)
{
    ASSERT(c->table != KV_TABLE_LANDMARKS);
    kv_rows_end(c);
    c->flaw = nullptr;
    c->parts = parts;
    int code = layout_know(c, err);
    if (code == 0 && c->layout == KV_LAYOUT_BLOCKS) {
        assign(&c->from, key); /* it may be the key of the cursor's row */
        return block_row(c, kv_sorted_get(&c->sorted, contents(&c->from), err), s, err);
    }
    if (code == 0)
        code = query_open(c, GET, key, err);
    return code ? code : query_step(c, s, err);
}

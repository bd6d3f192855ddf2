/*
 * Each row is staged with two flags, which say whether a hole directly precedes or follows it in its fragment. Once the
 * rows of all fragments are in order, every lost row lies between two neighbours of which one has such a flag.
 */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/salvage/collect_internal.h"
#include "lib/store/state/kv_rows_internal.h"

enum { TREE_KEYS, TREE_SYSTEM, TREE_META, TREE_SESSIONS, TREE_LARGE, TREE_STARTS, TREE_BLOCKS };
static const struct tree trees[] = {
    [TREE_KEYS] = {"kv", {"biib", "biibiiiib"}, .order = 0},
    [TREE_SYSTEM] = {"system", {"bib"}, .order = 7},
    [TREE_META] = STAGE_META_TREE,
    [TREE_SESSIONS] = {"sessions", {"tiiiibiiiii"}, .order = 2, .checked = true},
    [TREE_LARGE] = {"large", {"rb", "rbr", "rib"}, .order = 6, .checked = true, .hashed = true},
    [TREE_STARTS] = {"block_starts", {"ibi"}, .order = 8, .by_map = true},
    [TREE_BLOCKS] = {"blocks", {"rb"}, .order = 9, .by_map = true},
    {},
};

static const char schema[] =
    "CREATE TABLE rows(tbl, key, version, timestamp, value, created, writes, lease, value_id, "
    "value_hash, readable, hole_before, hole_after, UNIQUE(tbl, key));"
    "CREATE TABLE large(id, place, PRIMARY KEY(id, place)) WITHOUT ROWID;"
    "CREATE TABLE blocks(id INTEGER PRIMARY KEY, place, taken);"
    "CREATE TABLE repaired(key PRIMARY KEY, version, value) WITHOUT ROWID;"
    "CREATE TABLE sessions(client PRIMARY KEY, seq, fingerprint, status, existed, batch_existed, "
    "version, timestamp, used_ms, used_index, crc)";
enum { AT_READABLE = 9, AT_HOLE_BEFORE, AT_HOLE_AFTER }; /* the columns after `tbl`, from 0 */

/* ---- rows ---- */

struct gathering {
    struct collection *collection;
    enum kv_table table;
    int64_t previous; /* the rowid of the fragment's last row, or 0 */
    bool after_hole;
    bool passed; /* the fragment of table block_starts has reached a later table */
};

static void take_fragment(void *self)
{
    struct gathering *g = self;
    g->previous = 0;
    g->after_hole = g->passed = false;
}

static void take_hole(void *self)
{
    struct gathering *g = self;
    struct salvage_stage *stage = g->collection->stage;
    sqlite3_stmt *st = stage_statement(stage, "UPDATE rows SET hole_after=1 WHERE rowid=?1");
    if (g->passed)
        return;
    if (st && !g->after_hole) {
        sq_bind_u64(st, 1, (uint64_t)g->previous);
        stage_step(stage, st);
    }
    g->after_hole = g->collection->holed[g->table] = true;
}

/* A file in which old and new pages are mixed may have a key twice. */
static void take_stored(struct gathering *g, const struct kv_stored *s, bool readable)
{
    struct collection *c = g->collection;
    const size_t key_max = g->table == KV_TABLE_KEYS ? LIMIT_KEY_BYTES : SYSTEM_KEY_BYTES;
    const uint64_t numbers[] = {g->table,       s->row.version, s->row.timestamp_ms,
                                s->row.created, s->row.writes,  s->row.lease,
                                s->value_id,    readable,       g->after_hole};
    uint8_t hash[KV_HASH_BYTES];
    sqlite3_stmt *st = stage_statement(
        c->stage,
        "INSERT INTO rows VALUES(?1, ?10, ?2, ?3, ?11, ?4, ?5, ?6, ?7, ?12, ?8, ?9, 0) "
        "ON CONFLICT(tbl, key) DO UPDATE SET version=?2, timestamp=?3, value=?11, created=?4, "
        "writes=?5, lease=?6, value_id=?7, value_hash=?12, readable=?8, hole_before=hole_before|?9 "
        "WHERE version<?2");
    if (!st || s->row.key.len == 0 || s->row.key.len > key_max) {
        take_hole(g);
        return;
    }
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        sq_bind_u64(st, (int)i + 1, numbers[i]);
    kv_hash_encode(s->hash, hash);
    sq_bind_bytes(st, 10, s->row.key);
    sq_bind_bytes(st, 11, s->row.value);
    sq_bind_bytes(st, 12, slice_of(hash, sizeof(hash)));
    stage_step(c->stage, st);
    g->previous = sqlite3_last_insert_rowid(c->stage->db);
    g->after_hole = false;
    c->upgraded |= g->table == KV_TABLE_SYSTEM || s->row.writes > 0 || s->value_id > 0;
    if (c->highest < s->row.version)
        c->highest = s->row.version;
}

/* The columns that cannot be read are empty. A row without a key counts as a hole. */
static void take_row(void *self, const struct record *r)
{
    struct gathering *g = self;
    const struct column *c = r->columns;
    struct kv_stored s = {.row = {.key = c[0].bytes, .version = c[1].number}};
    bool readable = r->whole;
    if (g->table == KV_TABLE_SYSTEM) {
        s.row.value = c[2].bytes;
        s.row.key.len = readable ? s.row.key.len : 0;
    } else {
        s.row = (struct row){s.row.key,   c[3].bytes,  s.row.version, c[2].number,
                             c[4].number, c[5].number, c[6].number};
        s.value_id = c[7].number;
        readable = readable && kv_stored_hash(&s, c[8].bytes);
    }
    take_stored(g, &s, readable);
}

/* ---- rows in blocks ---- */

/* Gives the start of a block the end that a decoder needs. The remains must not reach the block's own list of
 * offsets, which could pass for a row. That list has two bytes for KV_RESTART_ROWS rows of at least four. */
static struct slice block_complete(const struct record *r, enum kv_table table, struct buf *out)
{
    const uint8_t end[] = {0, 0, 1, 0, (uint8_t)table};
    const uint64_t others = r->len / (2 * (uint64_t)KV_RESTART_ROWS) + 16;
    const uint64_t rows = r->len > others ? r->len - others : 0;
    buf_append(out, r->remains.data, r->remains.len < rows ? r->remains.len : (size_t)rows);
    buf_append(out, end, sizeof(end));
    return slice_of(out->data, out->len);
}

/* A block that lacks its end does not name its table, so it is used only if table block_starts `lists` it. */
static void block_take(struct gathering *g, uint64_t place, bool lists)
{
    struct kv_row_unpacker u;
    struct record r;
    struct kv_stored s;
    struct buf start;
    uint8_t space[LIMIT_KEY_BYTES];
    buf_init(&start, KV_ROW_BLOCK_BYTES_MAX);
    const bool whole = trees_record_at(g->collection->trees, place, &r);
    int code =
        kv_row_unpacker_init(&u, whole ? r.columns[1].bytes : block_complete(&r, g->table, &start));
    if (lists || (whole && code == 0 && u.table == g->table)) {
        if (!lists) {
            take_fragment(g);
            take_hole(g);
        }
        while (code == 0 && u.table == g->table && (code = kv_row_unpacker_next(&u)) == 0 &&
               kv_payload_decode(g->table, u.key, u.payload, space, &s))
            take_stored(g, &s, true);
        if (!lists || !whole || code != ERR_NOT_FOUND)
            take_hole(g);
    }
    buf_release(&start);
}

static void take_start(void *self, const struct record *r)
{
    struct gathering *g = self;
    struct salvage_stage *stage = g->collection->stage;
    g->passed = r->columns[0].number > g->table;
    if (r->columns[0].number != g->table)
        return;
    sqlite3_stmt *st =
        stage_statement(stage, "UPDATE blocks SET taken=1 WHERE id=?1 RETURNING place");
    if (st)
        sq_bind_u64(st, 1, r->columns[2].number);
    const uint64_t place = r->whole && stage_step(stage, st) ? sq_column_u64(st, 0) : 0;
    sqlite3_reset(st);
    if (place != 0)
        block_take(g, place, true);
    else
        take_hole(g);
}

struct block_survey {
    struct salvage_stage *stage;
    bool found, whole;
};

static void lose_block(void *self)
{
    ((struct block_survey *)self)->whole = false;
}

static void note_start(void *self, const struct record *)
{
    ((struct block_survey *)self)->found = true;
}

static void note_block(void *self, const struct record *r)
{
    struct block_survey *s = self;
    sqlite3_stmt *st = stage_statement(s->stage, "INSERT OR IGNORE INTO blocks VALUES(?1, ?2, 0)");
    s->found = true;
    s->whole &= r->whole;
    if (!st)
        return;
    sq_bind_u64(st, 1, r->columns[0].number);
    sq_bind_u64(st, 2, r->place);
    stage_step(s->stage, st);
}

/* Table block_starts gives the order of the blocks. Without it, rows may be missing on both sides of each. */
static void blocks_gather(struct gathering *g)
{
    struct salvage_stage *stage = g->collection->stage;
    trees_walk(g->collection->trees, TREE_STARTS,
               &(struct tree_visitor){take_start, take_hole, take_fragment, g});
    sqlite3_stmt *st = stage_statement(stage, "SELECT place FROM blocks WHERE taken=0");
    while (stage_step(stage, st))
        block_take(g, sq_column_u64(st, 0), false);
}

/* A file has rows in only one of the two layouts, so damage to the tables of the other one costs nothing. */
static void rows_gather(struct collection *c)
{
    struct block_survey blocks = {.stage = c->stage, .whole = true}, starts = blocks;
    trees_walk(c->trees, TREE_BLOCKS,
               &(struct tree_visitor){note_block, lose_block, nullptr, &blocks});
    trees_walk(c->trees, TREE_STARTS,
               &(struct tree_visitor){note_start, lose_block, nullptr, &starts});
    for (enum kv_table table = 0; table <= KV_TABLE_SYSTEM; table++) {
        struct gathering g = {.collection = c, .table = table};
        if (blocks.found || starts.found) {
            blocks_gather(&g);
            c->holed[table] &= !blocks.whole;
        } else {
            trees_walk(c->trees, table == KV_TABLE_KEYS ? TREE_KEYS : TREE_SYSTEM,
                       &(struct tree_visitor){take_row, take_hole, take_fragment, &g});
            c->holed[table] |= c->highest == 0 && !blocks.whole && !starts.whole;
        }
    }
}

/* ---- other tables ---- */

/* Large values stay in the file until they are needed. */
static void take_value(void *self, const struct record *r)
{
    struct collection *c = self;
    sqlite3_stmt *st = stage_statement(c->stage, "INSERT OR IGNORE INTO large VALUES(?1, ?2)");
    if (!st)
        return;
    sq_bind_u64(st, 1, r->columns[0].number);
    sq_bind_u64(st, 2, r->place);
    stage_step(c->stage, st);
}

static void lose_session(void *self)
{
    ((struct collection *)self)->sessions_whole = false;
}

static void take_session(void *self, const struct record *r)
{
    struct collection *c = self;
    sqlite3_stmt *st = stage_statement(
        c->stage, "INSERT OR IGNORE INTO sessions VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)");
    c->sessions_whole &= r->whole;
    if (!st || !r->whole)
        return;
    record_bind(r, st);
    stage_step(c->stage, st);
}

int collection_open(struct collection *c, struct data_dir *dir, const char *name, struct err *err)
{
    *c = (struct collection){.sessions_whole = true};
    int code = pages_open(&c->pages, dir, name, true, WAL_VALID, err);
    if (code)
        return code;
    c->stage = stage_new(dir, "salvaged-state", schema);
    c->trees = trees_new(&c->pages, trees);
    c->meta_whole = stage_meta(c->stage, c->trees, TREE_META);
    trees_walk(c->trees, TREE_SESSIONS,
               &(struct tree_visitor){take_session, lose_session, nullptr, c});
    trees_walk(c->trees, TREE_LARGE, &(struct tree_visitor){.record = take_value, .self = c});
    rows_gather(c);
    return stage_result(c->stage, c->pages.code, err);
}

void collection_close(struct collection *c)
{
    mem_free(c->expanded);
    trees_free(c->trees);
    stage_free(c->stage);
    pages_close(&c->pages);
}

/* ---- reading the stage ---- */

static bool value_of_record(struct collection *c, const struct record *r, struct slice *value)
{
    const struct kv_large stored =
        r->shape[1] == 'i' ? (struct kv_large){r->columns[2].bytes, r->columns[1].number}
                           : (struct kv_large){r->columns[1].bytes, 0};
    mem_free(c->expanded);
    return kv_large_expand(stored, value, &c->expanded);
}

/* Several records may have the value's id, if subtrees of other tables could not be told apart. */
static bool value_fetch(struct collection *c, uint64_t id, struct digest hash, struct slice *value)
{
    sqlite3_stmt *st = stage_statement(c->stage, "SELECT place FROM large WHERE id=?1");
    struct record r;
    struct slice found;
    if (st)
        sq_bind_u64(st, 1, id);
    while (stage_step(c->stage, st)) {
        if (trees_record_at(c->trees, sq_column_u64(st, 0), &r) && value_of_record(c, &r, &found) &&
            digest_equal(kv_value_hash(found), hash)) {
            *value = found;
            return true;
        }
    }
    return false;
}

static void row_visit(struct collection *c, sqlite3_stmt *st, const struct collection_visitor *v)
{
    struct kv_stored s = {.row = {sq_column_bytes(st, 0), sq_column_bytes(st, 3),
                                  sq_column_u64(st, 1), sq_column_u64(st, 2), sq_column_u64(st, 4),
                                  sq_column_u64(st, 5), sq_column_u64(st, 6)}};
    const uint64_t id = sq_column_u64(st, 7);
    bool readable = sq_column_u64(st, AT_READABLE) != 0;
    if (readable && id != 0)
        readable = value_fetch(c, id, kv_hash_decode(sq_column_bytes(st, 8).data), &s.row.value);
    v->row(v->self, &s, readable);
}

void collection_visit(struct collection *c, enum kv_table table, const struct collection_visitor *v)
{
    sqlite3_stmt *st = stage_statement(
        c->stage, "SELECT key, version, timestamp, value, created, writes, lease, value_id, "
                  "value_hash, readable, hole_before, hole_after FROM rows WHERE tbl=?1 "
                  "ORDER BY key");
    struct buf last;
    bool open = false;
    buf_init(&last, SYSTEM_KEY_BYTES);
    if (st)
        sq_bind_u64(st, 1, table);
    while (stage_step(c->stage, st)) {
        const struct slice key = sq_column_bytes(st, 0);
        if (v->hole && c->holed[table] && (open || sq_column_u64(st, AT_HOLE_BEFORE) != 0))
            v->hole(v->self, slice_of(last.data, last.len), key);
        if (v->row)
            row_visit(c, st, v);
        open = sq_column_u64(st, AT_HOLE_AFTER) != 0;
        buf_clear(&last);
        buf_append(&last, key.data, key.len);
    }
    if (v->hole && c->holed[table] && (open || last.len == 0))
        v->hole(v->self, slice_of(last.data, last.len), slice_of(nullptr, 0));
    buf_release(&last);
}

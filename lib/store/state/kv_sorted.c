/* Finds and reads the blocks of a sorted map. */
#include "lib/store/state/kv_sorted.h"

#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/store/state/kv_file_internal.h"

/* A missing block appears as NULL, which cannot be decoded. */
#define BLOCKS                                                                                     \
    "SELECT key, block, rows FROM block_starts LEFT JOIN blocks ON id=block WHERE tab=?2 "

static const char *const queries[KV_SORTED_QUERIES] = {
    [KV_SORTED_AT] = BLOCKS "AND key<=?1 ORDER BY key DESC",
    [KV_SORTED_AFTER] = BLOCKS "AND key>?1 ORDER BY key",
    [KV_SORTED_BEFORE] = BLOCKS "AND key<?1 ORDER BY key DESC",
    [KV_SORTED_LAST] = BLOCKS "ORDER BY key DESC",
    [KV_SORTED_NEXT_START] = "SELECT key FROM block_starts WHERE tab=?2 AND key>?1 ORDER BY key",
};

int kv_sorted_damaged(sqlite3 *db, uint64_t block, const char *what, struct err *err)
{
    struct err text;
    err_set(&text, ERR_CORRUPT, "block %" PRIu64 " %s", block, what);
    return kv_damaged(db, "blocks", text.text, err);
}

void kv_sorted_reset(struct kv_sorted *c)
{
    sqlite3_reset(c->open);
    c->open = nullptr;
}

void kv_sorted_release(struct kv_sorted *c)
{
    for (size_t i = 0; i < KV_SORTED_QUERIES; i++) {
        sqlite3_finalize(c->queries[i]);
        c->queries[i] = nullptr;
    }
    c->open = nullptr;
}

static int prepare(struct kv_sorted *c, enum kv_sorted_query query, struct err *err)
{
    if (c->queries[query])
        return 0;
    int code = sq_prepare(c->db, queries[query], &c->queries[query], err);
    if (code == 0)
        sq_bind_u64(c->queries[query], 2, c->map);
    return code;
}

static int refuse(struct kv_sorted *c, const char *what, struct err *err)
{
    kv_sorted_reset(c);
    return kv_sorted_damaged(c->db, c->id, what, err);
}

static int decoded(struct kv_sorted *c, int code, struct err *err)
{
    return code == ERR_CORRUPT ? refuse(c, "cannot be decoded", err) : code;
}

/* Takes the next block of the open query. */
static int block_read(struct kv_sorted *c, struct err *err)
{
    int code = sq_row(c->open, err);
    if (code) {
        c->open = nullptr;
        return code;
    }
    c->changes = sqlite3_total_changes(c->db);
    if (c->checks && (sqlite3_column_type(c->open, 0) != SQLITE_BLOB ||
                      sqlite3_column_type(c->open, 1) != SQLITE_INTEGER)) {
        kv_sorted_reset(c);
        return kv_damaged(c->db, "block_starts", "a column has the wrong type", err);
    }
    c->start = sq_column_bytes(c->open, 0);
    c->id = sq_column_u64(c->open, 1);
    if (sqlite3_column_type(c->open, 2) != SQLITE_BLOB)
        return refuse(c, "is missing or has the wrong type", err);
    c->bytes = sq_column_bytes(c->open, 2);
    code = kv_row_unpacker_init(&c->block, c->bytes);
    if (code == 0 && c->checks)
        code = kv_row_unpacker_check(&c->block);
    if (code == 0 && c->checks)
        code = kv_row_unpacker_init(&c->block, c->bytes);
    if (code == 0 && (c->block.table != c->map || c->start.len > KV_SORTED_KEY_BYTES ||
                      slice_compare(c->start, c->block.first) > 0))
        return refuse(c, "is misplaced", err);
    return decoded(c, code, err);
}

/* `key` may belong to the open query, unless that is the same one. */
static int block_find(struct kv_sorted *c, enum kv_sorted_query query, struct slice key,
                      struct err *err)
{
    int code = prepare(c, query, err);
    sqlite3_stmt *st = c->queries[query];
    if (code == 0) {
        sqlite3_reset(st);
        /* The query KV_SORTED_AT is never continued, so it needs no copy. */
        int rc = sqlite3_bind_blob64(st, 1, key.len ? (const void *)key.data : "", key.len,
                                     query == KV_SORTED_AT ? SQLITE_STATIC : SQLITE_TRANSIENT);
        ASSERT(rc == SQLITE_OK);
    }
    kv_sorted_reset(c);
    c->open = st;
    return code ? code : block_read(c, err);
}

int kv_sorted_load(struct kv_sorted *c, struct slice key, struct err *err)
{
    return block_find(c, KV_SORTED_AT, key, err);
}

/* Moves to the first row of the next block, or to the last row of the block before. */
static int block_step(struct kv_sorted *c, bool reverse, struct err *err)
{
    const enum kv_sorted_query query = reverse ? KV_SORTED_BEFORE : KV_SORTED_AFTER;
    uint8_t passed[KV_SORTED_KEY_BYTES];
    struct slice key = reverse ? c->block.first : c->block.key;
    key.data = memcpy(passed, key.data, key.len);
    int code =
        c->open == c->queries[query] ? block_read(c, err) : block_find(c, query, c->start, err);
    if (code)
        return code;
    code = reverse ? kv_row_unpacker_last(&c->block) : kv_row_unpacker_next(&c->block);
    if (code == 0 &&
        (reverse ? slice_compare(c->block.key, key) : slice_compare(key, c->start)) >= 0)
        return refuse(c, "overlaps its neighbour, or is misplaced", err);
    return decoded(c, code, err);
}

int kv_sorted_step(struct kv_sorted *c, bool reverse, struct err *err)
{
    if (!c->open)
        return ERR_NOT_FOUND;
    int code = reverse ? kv_row_unpacker_previous(&c->block) : kv_row_unpacker_next(&c->block);
    return code == ERR_NOT_FOUND ? block_step(c, reverse, err) : decoded(c, code, err);
}

/* Finds the first row >= `key` within the block whose range has `key`. Without any such block, it
 * returns ERR_NOT_FOUND and c->open is NULL. */
static int search(struct kv_sorted *c, struct slice key, struct err *err)
{
    if (c->open && !c->checks && c->changes == sqlite3_total_changes(c->db) &&
        slice_compare(c->start, key) <= 0 && kv_row_unpacker_seek(&c->block, key) == 0)
        return 0;
    int code = kv_sorted_load(c, key, err);
    return code ? code : decoded(c, kv_row_unpacker_seek(&c->block, key), err);
}

int kv_sorted_get(struct kv_sorted *c, struct slice key, struct err *err)
{
    int code = search(c, key, err);
    return code == 0 && slice_compare(c->block.key, key) != 0 ? ERR_NOT_FOUND : code;
}

int kv_sorted_seek(struct kv_sorted *c, struct slice from, bool reverse, struct err *err)
{
    int code;
    if (reverse && from.len == 0) {
        code = block_find(c, KV_SORTED_LAST, from, err);
        return code ? code : decoded(c, kv_row_unpacker_last(&c->block), err);
    }
    code = search(c, from, err);
    return code == ERR_NOT_FOUND || (code == 0 && reverse) ? kv_sorted_step(c, reverse, err) : code;
}

int kv_sorted_next_start(struct kv_sorted *c, struct buf *key, struct err *err)
{
    int code = prepare(c, KV_SORTED_NEXT_START, err);
    sqlite3_stmt *st = c->queries[KV_SORTED_NEXT_START];
    if (code)
        return code;
    sq_bind_bytes(st, 1, slice_of(key->data, key->len));
    code = sq_row(st, err);
    if (code)
        return code;
    const struct slice start = sq_column_bytes(st, 0);
    if (start.len > KV_SORTED_KEY_BYTES ||
        slice_compare(start, slice_of(key->data, key->len)) <= 0) {
        code = kv_damaged(c->db, "block_starts", "its rows are not in order", err);
    } else {
        buf_clear(key);
        code = buf_append(key, start.data, start.len);
    }
    sqlite3_reset(st);
    return code;
}

int kv_sorted_audit(sqlite3 *db, unsigned maps, struct err *err)
{
    sqlite3_stmt *st = nullptr;
    int code = sq_prepare(db,
                          "SELECT (SELECT count(*) FROM blocks)=count(*) AND "
                          "total(typeof(tab)='integer' AND tab>=0 AND tab<?1)=count(*) AND "
                          "total(key=x'')=count(DISTINCT tab) FROM block_starts",
                          &st, err);
    if (code == 0) {
        sq_bind_u64(st, 1, maps);
        code = sq_row(st, err);
    }
    if (code == 0 && sq_column_u64(st, 0) == 0)
        code = kv_damaged(db, "block_starts", "its rows do not match the blocks", err);
    sqlite3_finalize(st);
    return code;
}

/*
 * The changes to a state file that each member makes at its own pace, because they change neither
 * the state nor its digest: removing events up to the floor, and moving the large values of
 * format 2 to table large.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/state/kv_tables_internal.h"

/* The WAL grows by a page for each block, landmark or value that is changed. Deleting a long value
 * and passing a row write next to nothing, and are charged only to bound the time. */
enum { DELETED_BYTES_SHARE = 8, PASSED_ROW_BYTES = 128 };

static void spend(uint64_t *budget, uint64_t bytes)
{
    *budget -= bytes < *budget ? bytes : *budget;
}

/* ---- trimming ---- */

static int value_delete(struct kv_tables *t, const struct kv_event *e, uint64_t *budget,
                        struct err *err)
{
    const uint64_t id = e->former.value_id;
    sqlite3_stmt *length = t->st[SQL_LARGE_LENGTH];
    sq_bind_u64(length, 1, id);
    int code = sq_row(length, err);
    if (code)
        return code == ERR_NOT_FOUND ? kv_value_missing(t->db, id, err) : code;
    size_t bytes = (size_t)sq_column_u64(length, 0);
    sqlite3_reset(length);
    data_size_remove(&t->data_size, e, bytes);
    spend(budget, PAGE_BYTES + bytes / DELETED_BYTES_SHARE);
    code = kv_tables_delete_value(t, id, err);
    return code ? code : kv_tables_pace(t, bytes, err);
}

static int tombstone_add(struct kv_tables *t, const struct row *deleted, uint64_t *budget,
                         struct err *err)
{
    if (!t->tombstones) {
        struct slice encoded = {};
        int code = kv_tombstones_read(t->meta, &encoded, err);
        t->tombstones = code == 0 ? tombstones_new(encoded) : nullptr;
        sqlite3_reset(t->meta->get);
        if (code)
            return code;
        spend(budget, encoded.len);
    }
    tombstones_add(t->tombstones, deleted->key, deleted->version);
    return 0;
}

static int event_remove(struct kv_tables *t, struct kv_head *head, const struct kv_event *e,
                        uint64_t *budget, struct err *err)
{
    const struct event plain = kv_event_plain(e);
    int code = kv_tables_pace(t, 0, err);
    head->events_trimmed = digest_add(head->events_trimmed, kv_stored_event_digest(e));
    if (code == 0 && event_is_landmark(&plain)) {
        spend(budget, PAGE_BYTES);
        code = kv_rows_delete(t->rows, KV_TABLE_LANDMARKS, &plain.row, nullptr, nullptr, err);
    }
    if (code == 0 && plain.deleted && state_has(&head->header, FEATURE_TOMBSTONES))
        code = tombstone_add(t, &plain.row, budget, err);
    if (code == 0 && e->former.value_id)
        code = value_delete(t, e, budget, err);
    else if (code == 0)
        data_size_remove(&t->data_size, e, e->former.row.value.len);
    return code;
}

/* Copies the oldest block, because it is changed while its events are in use. */
static int block_fetch(struct kv_tables *t, uint64_t *id, uint8_t block[KV_WIDE_BYTES],
                       struct kv_unpacker *u, struct err *err)
{
    sqlite3_stmt *st = t->st[SQL_BLOCK_FIRST];
    int code = sq_row(st, err);
    if (code)
        return code;
    *id = sq_column_u64(st, 0);
    struct slice found = sq_column_bytes(st, 1);
    size_t len = found.len <= KV_WIDE_BYTES ? found.len : 0; /* the decoder refuses 0 */
    if (len > 0)
        memcpy(block, found.data, len);
    sqlite3_reset(st);
    kv_unpacker_init(u, slice_of(block, len));
    return 0;
}

/* Removes events from the start of the oldest block, and packs the others anew. They still fit,
 * because the head of the new first event is no longer than all heads up to it were together.
 * Returns ERR_NOT_FOUND if no event is left to remove. */
static int block_trim(struct kv_tables *t, struct kv_head *head, uint64_t *budget, struct err *err)
{
    uint8_t block[KV_WIDE_BYTES];
    struct kv_unpacker u;
    struct kv_event e = {};
    uint64_t id = 0;
    int code = block_fetch(t, &id, block, &u, err);
    if (code == 0)
        code = kv_block_next(t->db, &u, &e, err);
    if (code || e.now.row.version > head->header.floor)
        return code ? code : ERR_NOT_FOUND;
    code = kv_tables_run(t, SQL_START_DELETE, &e.now.row, err);
    while (code == 0 && *budget > 0 && e.now.row.version <= head->header.floor) {
        code = event_remove(t, head, &e, budget, err);
        if (code == 0)
            code = kv_block_next(t->db, &u, &e, err);
    }
    spend(budget, PAGE_BYTES);
    if (code == ERR_NOT_FOUND) {
        sq_bind_u64(t->st[SQL_BLOCK_DELETE], 1, id);
        return sq_done(t->st[SQL_BLOCK_DELETE], err);
    }
    kv_packer_clear(&t->packer);
    t->start_len = state_has(&head->header, FEATURE_LONG_HISTORY_BLOCKS) ? 0 : SIZE_MAX;
    for (; code == 0; code = kv_block_next(t->db, &u, &e, err)) {
        bool fits = kv_packer_fill(&t->packer, &e.now.row, u.body, KV_FILL_ALL);
        ASSERT(fits);
    }
    return code == ERR_NOT_FOUND ? kv_tables_store_block(t, id, err) : code;
}

int kv_tables_trim(struct kv_tables *t, struct kv_head *head, uint64_t budget, struct err *err)
{
    int code = 0;
    while (code == 0 && budget > 0)
        code = block_trim(t, head, &budget, err);
    if ((code == 0 || code == ERR_NOT_FOUND) && t->tombstones)
        code = sq_meta_set_bytes(t->meta, "tombstones", tombstones_encode(t->tombstones), err);
    tombstones_free(t->tombstones);
    t->tombstones = nullptr;
    return kv_rows_finish(t->rows, code == ERR_NOT_FOUND ? 0 : code, err);
}

/* ---- moving large values ---- */

/* Does nothing unless the key exists and holds a large value itself. */
static int value_move(struct kv_tables *t, struct kv_rows *c, struct slice key, uint64_t *budget,
                      struct err *err)
{
    struct kv_stored s;
    int code = kv_rows_get(c, key, KV_PARTS_VALUE, &s, err);
    if (code == ERR_NOT_FOUND || (code == 0 && s.row.value.len <= KV_INLINE_BYTES))
        return kv_tables_pace(t, 0, err);
    if (code)
        return code;
    size_t bytes = s.row.value.len;
    spend(budget, PAGE_BYTES + key.len + bytes);
    code = kv_tables_store_value(t, &s, err);
    s.row.key = key;
    kv_rows_end(c);
    if (code == 0)
        code = kv_rows_put(t->rows, KV_TABLE_KEYS, &s, nullptr, nullptr, err);
    code = kv_rows_finish(t->rows, code, err);
    return code ? code : kv_tables_pace(t, bytes, err);
}

/* Advances head->unmoved to the next row that holds a large value, or as far as the budget goes. */
static int unmoved_advance(struct kv_tables *t, struct kv_rows *c, struct kv_head *head,
                           uint64_t *budget, struct err *err)
{
    struct kv_stored s;
    int code;
    kv_rows_seek(c, slice_of(head->unmoved, head->unmoved_len), false, KV_PARTS_VALUE);
    while ((code = kv_rows_next(c, &s, err)) == 0 && *budget > 0 &&
           s.row.value.len <= KV_INLINE_BYTES && (code = kv_tables_pace(t, 0, err)) == 0)
        spend(budget, PASSED_ROW_BYTES + s.row.key.len);
    struct slice key = code == 0 ? s.row.key : (struct slice){};
    if (code == 0 && (key.len == 0 || key.len > sizeof(head->unmoved)))
        code = kv_damaged(t->db, "kv", "the length of a key is out of range", err);
    else if (code == 0)
        memcpy(head->unmoved, key.data, key.len);
    head->unmoved_len = code == 0 ? key.len : 0;
    return code;
}

int kv_tables_move(struct kv_tables *t, struct kv_head *head, uint64_t budget, struct err *err)
{
    struct kv_rows *c = kv_rows_new(t->db, KV_TABLE_KEYS);
    int code = 0;
    while (code == 0 && budget > 0 && head->unmoved_len > 0) {
        code = unmoved_advance(t, c, head, &budget, err);
        if (code == 0)
            code = value_move(t, c, slice_of(head->unmoved, head->unmoved_len), &budget, err);
    }
    kv_rows_free(c);
    return code == ERR_NOT_FOUND ? 0 : code;
}

int kv_tables_move_for(struct kv_tables *t, const struct memtable *m, uint32_t *done,
                       uint64_t budget, struct err *err)
{
    struct memtable_change *changes = memtable_changes(m, t->pace.rest, t->pace.self);
    struct kv_rows *c = kv_rows_new(t->db, KV_TABLE_KEYS);
    int code = 0;
    while (code == 0 && budget > 0 && *done < memtable_row_count(m))
        code = value_move(t, c, changes[(*done)++].row->key, &budget, err);
    kv_rows_free(c);
    mem_free(changes);
    return code;
}

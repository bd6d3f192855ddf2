/* Removes the events up to the floor. Each member does so at its own pace, because it changes neither the state nor its digest. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/store/state/kv_tables_internal.h"

/* A deleted value is charged its size divided by this number. The WAL grows by a page for each
 * block, landmark or value that is changed. Deleting a long value writes next to nothing, and is
 * charged only to bound the time. */
enum { DELETED_BYTES_SHARE = 8 };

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
    kv_spend(budget, PAGE_BYTES + bytes / DELETED_BYTES_SHARE);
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
        kv_spend(budget, encoded.len);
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
        kv_spend(budget, PAGE_BYTES);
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
    kv_spend(budget, PAGE_BYTES);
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

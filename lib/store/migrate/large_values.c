/* Moves the large values that rows of format 2 hold themselves to table large. That changes neither the state nor its digest. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/migrate/migrate_internal.h"
#include "lib/store/state/kv_writer_internal.h"

/* The charge for a row that is only passed. Passing writes nothing, and is charged only to bound
 * the time. */
enum { PASSED_ROW_BYTES = 128 };

/* Moves the value of a key to table large. Does nothing unless the key exists and its row holds a
 * large value itself. */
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
    kv_spend(budget, PAGE_BYTES + key.len + bytes);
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
        kv_spend(budget, PASSED_ROW_BYTES + s.row.key.len);
    struct slice key = code == 0 ? s.row.key : (struct slice){};
    if (code == 0 && (key.len == 0 || key.len > sizeof(head->unmoved)))
        code = kv_damaged(t->db, "kv", "the length of a key is out of range", err);
    else if (code == 0)
        memcpy(head->unmoved, key.data, key.len);
    head->unmoved_len = code == 0 ? key.len : 0;
    return code;
}

int migrate_large_values(struct kv_tables *t, struct kv_head *head, uint64_t budget,
                         struct err *err)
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

/* Moves the values of the keys that a memtable changes, from its change `*done` on, and advances `*done`. */
static int changed_move(struct kv_tables *t, const struct memtable *m, uint32_t *done,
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

int kv_writer_make_way(struct kv_writer *w, const struct memtable *m, struct err *err)
{
    uint32_t done = w->way_made, count = memtable_row_count(m);
    int code = writer_may_flush(w, err);
    if (code || w->head.unmoved_len == 0 || done == count)
        return code;
    code = writer_begin_flush(w, err);
    if (code == 0)
        code = changed_move(&w->tables, m, &done, writer_cleanup_budget(w), err);
    code = writer_end_flush(w, mem_dup(&w->head, sizeof(w->head)), code, err);
    if (code)
        return code;
    w->way_made = done;
    return done < count ? err_set(err, ERR_AGAIN, "%s: more values must be moved", w->name) : 0;
}

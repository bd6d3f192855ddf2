/* Estimates the size of kv.db after a conversion; see image_size.h. */
#include "lib/etcd_files/image_size.h"

#include "lib/kv/watch/history.h"
#include "lib/store/state/kv_block.h"

enum {
    PAGE = 4096,
    PAGE_CELLS = PAGE - 12,    /* the bytes that a page of a tree has for its cells */
    PAGE_OVERFLOW = PAGE - 4,  /* the same for the rest of a record */
    LOCAL_MIN = 489,           /* the part of a longer record that stays in its cell, at least */
    LOCAL_MAX_KEYED = 1002,    /* the longest whole record in a table without row ids */
    LOCAL_MAX_NUMBERED = 4061, /* the same in a table with row ids */
    CELL_FIELDS = 8,         /* the pointer to a cell, and its length and row id or overflow page */
    KEYED_FILL_PERCENT = 85, /* of pages whose rows do not arrive in the order of their keys */

    ROW_FIELDS = 20,                     /* the other columns of table kv, without a lease */
    ID_BYTES = 8,                        /* of a lease */
    REFERENCE_BYTES = KV_HASH_BYTES + 5, /* stands for a value in table large */
    EVENT_FIELDS = 12,                   /* of each of the two rows of an event */
    INDEX_FIELDS = 20,   /* what a landmark, the start of a block or a system row adds to a key */
    HISTORY_FIELDS = 64, /* what the size of the history counts for an event besides its bytes */
    RECORD_BYTES = 256,

    /* The member's reserve and ballast, and the least with which the Raft log and the WAL of kv.db make good progress. */
    WORKING_BYTES = 256 << 20,
    WORKING_SHARE = 4, /* those two also take this part of the size of kv.db */
};

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Returns the size of a record's cell, and adds its overflow pages to `*bytes`. */
static uint64_t cell_of(uint64_t record, uint64_t local_max, uint64_t *bytes)
{
    if (record <= local_max)
        return record + CELL_FIELDS;
    uint64_t local = LOCAL_MIN + (record - LOCAL_MIN) % PAGE_OVERFLOW;
    local = local <= local_max ? local : LOCAL_MIN;
    *bytes += (record - local + PAGE_OVERFLOW - 1) / PAGE_OVERFLOW * PAGE;
    return local + CELL_FIELDS;
}

static uint64_t keyed_bytes(uint64_t record)
{
    uint64_t overflow = 0, cell = cell_of(record, LOCAL_MAX_KEYED, &overflow);
    return overflow + (uint64_t)PAGE * 100 / KEYED_FILL_PERCENT / (PAGE_CELLS / cell);
}

/* A table with row ids is filled page by page. Returns whether the item begins a page. */
static bool append(struct image_size *s, uint64_t *room, uint64_t item, uint64_t capacity)
{
    bool begins = item > *room;
    if (begins) {
        s->page_bytes += (item / (capacity + 1) + 1) * PAGE;
        *room = capacity;
    }
    *room -= item < *room ? item : *room;
    return begins;
}

static uint64_t fields_of(const struct scratch_row *row)
{
    return (row->value.len <= KV_INLINE_BYTES ? row->value.len : REFERENCE_BYTES) +
           (row->lease ? ID_BYTES : 0U);
}

void image_size_next_key(struct image_size *s)
{
    s->key_bytes = 0;
}

/* A key counts with its largest row, even if it is deleted later, because its page may stay in use. */
void image_size_add_row(struct image_size *s, const struct scratch_row *row)
{
    uint64_t bytes = keyed_bytes(row->key.len + fields_of(row) + ROW_FIELDS) +
                     (row->lease ? keyed_bytes(row->key.len + INDEX_FIELDS) : 0);
    s->page_bytes += larger(bytes, s->key_bytes) - s->key_bytes;
    s->key_bytes = larger(bytes, s->key_bytes);
    if (row->value.len > KV_INLINE_BYTES)
        append(s, &s->large_room, cell_of(row->value.len + 4, LOCAL_MAX_NUMBERED, &s->page_bytes),
               PAGE_CELLS);
    s->data_bytes += row_data_bytes(row->key.len, row->value.len);
}

void image_size_add_event(struct image_size *s, const struct scratch_row *row,
                          const struct scratch_row *former)
{
    const struct event e = {.deleted = row->writes == 0, .row.writes = row->writes};
    const uint64_t indexed = keyed_bytes(row->key.len + INDEX_FIELDS);
    const uint64_t bytes = row->key.len + EVENT_FIELDS + fields_of(row) +
                           (former->writes > 0 ? EVENT_FIELDS + fields_of(former) : 0);
    image_size_add_row(s, row);
    if (append(s, &s->history_room, bytes, KV_BLOCK_BYTES))
        s->page_bytes += indexed;
    if (event_is_landmark(&e))
        s->page_bytes += indexed;
    s->history_bytes += HISTORY_FIELDS + row->key.len + row->value.len + fields_of(row);
}

void image_size_add_records(struct image_size *s, uint64_t count)
{
    s->page_bytes += count * RECORD_BYTES;
}

/* A leader shortens a history that is larger than the space that is left (replica/ticks.c). */
uint64_t image_size_needed(const struct image_size *s)
{
    return s->page_bytes + WORKING_BYTES + s->page_bytes / WORKING_SHARE + s->history_bytes;
}

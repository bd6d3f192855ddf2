/* Estimates of the overflow pages that rows take in a state file. */
#include "lib/kv/growth.h"

#include <string.h>

#include "lib/kv/index/index_internal.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/txn/txn_internal.h"

/* The numbers are rounded towards more pages. */
enum {
    GROWTH_PAGE = 4096,
    GROWTH_PAGE_HOLDS = 4040,  /* the contents of an overflow page, or of a block of events */
    GROWTH_LOCAL_MAX = 990,    /* a longer record overflows */
    GROWTH_LOCAL_MIN = 480,    /* the part of such a record that stays in the tree */
    GROWTH_INLINE_BYTES = 400, /* a longer value is not stored with its key */
    GROWTH_ROW_FIELDS = 72,    /* the other columns of a key's row */
    GROWTH_INDEX_FIELDS = 24,  /* those of any other record */
    GROWTH_EVENT_FIELDS = 512, /* the rest of an event, including the former row */
    GROWTH_SYSTEM_FIELDS = 48, /* what a system row adds to a key that it contains */
    GROWTH_KEPT_VALUES = 4,    /* no transaction may read more values of that size */
    GROWTH_WAITER_ROWS = 2,    /* the system rows of a waiter that contain the key */
};

static uint64_t overflow(size_t record_bytes)
{
    if (record_bytes <= GROWTH_LOCAL_MAX)
        return 0;
    return ((record_bytes - GROWTH_LOCAL_MIN) / GROWTH_PAGE_HOLDS + 1) * GROWTH_PAGE;
}

/* The key is stored in its row, possibly in a landmark, and in the index of blocks if its event is
 * the first of a block. */
uint64_t growth_of_key(size_t key_len, size_t value_len, bool deleted)
{
    size_t row = key_len + (value_len <= GROWTH_INLINE_BYTES ? value_len : 0);
    uint64_t own = deleted ? 0 : overflow(row + GROWTH_ROW_FIELDS);
    uint64_t indexed = overflow(key_len + GROWTH_INDEX_FIELDS);
    if (indexed == 0)
        return own;
    uint64_t in_block = GROWTH_PAGE_HOLDS / (row + GROWTH_EVENT_FIELDS);
    return own + indexed + indexed / (in_block > 0 ? in_block : 1);
}

uint64_t growth_of_system_row(size_t key_len, size_t value_len)
{
    return overflow(key_len + value_len + GROWTH_INDEX_FIELDS);
}

struct indexing {
    uint64_t indexes;
    uint64_t field_bytes;
    uint64_t row_bytes;          /* without the fields */
    uint64_t row_most, key_most; /* the most of those for one counted row, and for one key */
};

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* A value has several fields only if it has an array, and a comma lies between any two of them. Each
 * field is stored with the key in an entry, and again in the key's list. */
static void add_indexing(struct indexing *x, size_t key_len, struct slice value)
{
    if (x->indexes == 0 || value.len == 0)
        return;
    const uint8_t *at = memchr(value.data, '[', value.len), *end = value.data + value.len;
    uint64_t fields = 1;
    while (at && fields < INDEX_ELEMENTS_MAX && (at = memchr(at + 1, ',', (size_t)(end - at - 1))))
        fields++;
    size_t field_len = value.len < INDEX_FIELD_BYTES ? value.len : INDEX_FIELD_BYTES;
    uint64_t row = key_len + GROWTH_SYSTEM_FIELDS + growth_of_system_row(key_len, field_len);
    uint64_t all_fields = fields * field_len < value.len ? fields * field_len : value.len;
    uint64_t row_bytes = x->indexes * (fields + 1) * row;
    x->field_bytes += x->indexes * 2 * all_fields;
    x->row_bytes += row_bytes;
    x->row_most = larger(x->row_most, row / (1 + key_len / INDEX_ROW_KEY_BYTES) + 1);
    x->key_most = larger(x->key_most, row_bytes);
}

/* An entry that would write more rows than the ceiling is refused. */
static uint64_t growth_of_indexing(const struct indexing *x)
{
    uint64_t most = state_options_default.index_rows_ceiling * x->row_most + x->key_most;
    return x->field_bytes + (x->row_bytes < most ? x->row_bytes : most);
}

static uint64_t growth_of_write(struct slice key, struct slice value, bool deleted,
                                struct indexing *x)
{
    add_indexing(x, key.len, value);
    return growth_of_key(key.len, value.len, deleted);
}

static struct growth growth_of_shard_step(struct slice encoded, struct indexing *x)
{
    struct growth g = {};
    struct shard_step step;
    struct shard_page page;
    if (!shard_step_decode(encoded, &step))
        return g;
    g.sweeps = step.kind == SHARD_PURGE;
    if (step.kind != SHARD_IMPORT || !shard_page_decode(step.data, &page))
        return g;
    for (struct item item; item_next(&page.items, &item);) {
        const struct row *row = &item.row;
        g.overflow_bytes +=
            item.flags & ITEM_SYSTEM
                ? growth_of_system_row(row->key.len, row->value.len)
                : growth_of_write(row->key, row->value, item.flags & ITEM_DELETED, x);
    }
    return g;
}

/* Both branches of a transaction are counted. */
static struct growth growth_of_writes(const struct command *c, struct indexing *x)
{
    struct growth g = {};
    struct command_write w;
    struct txn_step s;
    struct mirror_step step;
    struct mirror_page_facts facts;
    unsigned kept = 0;
    struct slice writes = c->writes;
    if (c->op == COMMAND_PUT || c->op == COMMAND_DELETE)
        g.overflow_bytes = growth_of_write(c->key, c->value, c->op == COMMAND_DELETE, x);
    while (c->op == COMMAND_BATCH && command_write_next(&writes, &w))
        g.overflow_bytes += growth_of_write(w.key, w.value, w.op == COMMAND_DELETE, x);
    if (c->op == COMMAND_MIRROR && mirror_step_decode(c->mirror, &step) &&
        mirror_page_check(step.page, &facts))
        g.overflow_bytes = facts.overflow_bytes;
    if (c->op == COMMAND_SHARD)
        g = growth_of_shard_step(c->shard, x);
    if (c->op != COMMAND_TXN)
        return g;
    for (struct txn_walk walk = {.rest = {c->steps}}; txn_walk_next(&walk, &s);) {
        if (txn_step_deletes_range(&s) || s.kind == TXN_REVOKE)
            g.sweeps = 1; /* all ranges of an entry share one bound */
        if (!txn_step_writes_key(&s))
            continue;
        if ((s.flags & TXN_KEEP_VALUE) && kept++ < GROWTH_KEPT_VALUES)
            g.overflow_bytes += TXN_KEPT_BYTES;
        uint64_t system_rows = s.lease > 0 || s.ttl_ms > 0 || (s.flags & TXN_KEEP_LEASE);
        if (c->queue == QUEUE_WAIT)
            system_rows += GROWTH_WAITER_ROWS;
        g.overflow_bytes +=
            growth_of_write(s.key, s.value, s.kind == TXN_DELETE || s.kind == TXN_CLEAR, x) +
            system_rows * growth_of_system_row(s.key.len, GROWTH_SYSTEM_FIELDS);
    }
    return g;
}

struct growth growth_of_command(const struct command *c, uint64_t indexes)
{
    struct indexing x = {.indexes = indexes};
    struct growth g = growth_of_writes(c, &x);
    g.overflow_bytes += growth_of_indexing(&x);
    return g;
}

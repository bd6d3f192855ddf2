/*
 * Copies the catalog from a cluster that has a later one. The data is the catalog's version as a u64, and items:
 * all rows of users, roles and tokens, and then the indexes that are not being dropped. A row that the receiver
 * has already is marked ITEM_COPIED, and lacks its value. Each shard builds and drops its indexes itself.
 */
#include <string.h>

#include "lib/kv/auth/auth_internal.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"

static const uint8_t auth_kind = SYSTEM_AUTH;
static const struct state_scan auth_rows = {
    .prefix = {&auth_kind, 1}, .limit = UINT32_MAX, .bytes_max = UINT64_MAX};

/* ---- the sender ---- */

struct export {
    struct buf *out;
    size_t end; /* the most that `out` may hold */
    kv_version since;
};

static int add_row(void *export, const struct row *row)
{
    const struct export *x = export;
    struct item item = {.flags = ITEM_SYSTEM, .row = *row};
    if (row->key.data[0] == SYSTEM_AUTH && row->version <= x->since) {
        item.flags |= ITEM_COPIED;
        item.row.value.len = 0;
    }
    if (x->out->len + item_bytes(&item) > x->end)
        return 1;
    item_append(x->out, &item);
    return 0;
}

int state_shard_catalog(struct state *s, kv_version since, struct buf *out, struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    struct export x = {out, out->len + SHARD_CATALOG_BYTES_MAX, since};
    uint8_t version[sizeof(kv_version)];
    uint32_t count;
    bool more;
    const struct index *indexes = draft_indexes(d, &count);
    le64enc(version, s->header.catalog_version);
    buf_append(out, version, sizeof(version));
    int code = d->code
                   ? d->code
                   : table_scan(s, TABLE_SYSTEM, ROW_VALUE, &auth_rows, add_row, &x, &more, err);
    for (uint32_t i = 0; i < count && code == 0; i++)
        if (indexes[i].state != INDEX_DROPPING)
            code = add_row(&x, &s->indexes.rows.rows[i]);
    return code <= 0
               ? code
               : err_set(err, ERR_TOO_LARGE,
                         "the users, roles and tokens take more than the 8 MiB that a sharded "
                         "store can copy; remove some");
}

/* ---- the receiver ---- */

/* Merges the rows at the beginning of `*rest` with this cluster's own. Returns false unless they are a valid whole. */
static bool take_users(struct draft *d, struct slice *rest, kv_version version)
{
    struct row_list own = draft_scan(d, TABLE_SYSTEM, ROW_VALUE, &auth_rows);
    struct auth *whole = auth_new();
    struct slice next = *rest, last = {nullptr, 0};
    uint32_t i = 0;
    bool valid = true;
    for (struct item item; valid && item_next(&next, &item) && item.row.key.data[0] == SYSTEM_AUTH;
         *rest = next) {
        const struct row *row = &item.row;
        for (; i < own.count && slice_compare(own.rows[i].key, row->key) < 0; i++)
            draft_delete(d, TABLE_SYSTEM, own.rows[i].key, false);
        bool has = i < own.count && slice_compare(own.rows[i].key, row->key) == 0;
        if (item.flags == ITEM_SYSTEM)
            draft_stage(d, (struct memwrite){.table = TABLE_SYSTEM, .row = *row});
        else if (item.flags == (ITEM_SYSTEM | ITEM_COPIED) && has &&
                 own.rows[i].version == row->version)
            row = &own.rows[i];
        else
            valid = false;
        valid = valid && row->version <= version && slice_compare(last, row->key) < 0 &&
                auth_take_row(whole, row);
        last = item.row.key;
        i += has;
    }
    for (; i < own.count; i++)
        draft_delete(d, TABLE_SYSTEM, own.rows[i].key, false);
    auth_free(whole);
    row_list_release(&own);
    return valid;
}

static bool read_indexes(struct slice rest, struct index wanted[INDEXES_MAX], uint32_t *count)
{
    struct item item;
    for (*count = 0; *count < INDEXES_MAX && item_next(&rest, &item); ++*count)
        if (item.flags != ITEM_SYSTEM || item.row.key.data[0] != SYSTEM_INDEX ||
            !index_decode(&item.row, &wanted[*count]) ||
            (*count > 0 && wanted[*count].id <= wanted[*count - 1].id))
            return false;
    return rest.len == 0;
}

static bool has_index(const struct index *list, uint32_t count, uint64_t id)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].id == id)
            return true;
    return false;
}

/* Returns false if the new indexes must wait until others have been dropped. */
static bool take_indexes(struct draft *d, const struct index *wanted, uint32_t wanted_count)
{
    struct state_header *h = &d->header;
    uint32_t count, added = 0;
    const struct index *own = draft_indexes(d, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (own[i].state == INDEX_DROPPING || has_index(wanted, wanted_count, own[i].id))
            continue;
        h->indexes_building -= own[i].state == INDEX_BUILDING;
        h->indexes_dropping++;
        index_store(d, &(struct index){.id = own[i].id,
                                       .definition = own[i].definition,
                                       .state = INDEX_DROPPING});
    }
    for (uint32_t i = 0; i < wanted_count; i++)
        added += !has_index(own, count, wanted[i].id);
    if (count + added > INDEXES_MAX)
        return false;
    for (uint32_t i = 0; i < wanted_count; i++)
        if (!has_index(own, count, wanted[i].id))
            index_store(d, &(struct index){.id = wanted[i].id,
                                           .definition = wanted[i].definition,
                                           .state = INDEX_BUILDING});
    h->indexes += added;
    h->indexes_building += added;
    return true;
}

/* Users never wait for indexes, but the cluster then asks for this catalog again. */
enum shard_refusal shard_catalog_import(struct draft *d, struct slice data)
{
    struct reader r = reader_of(data);
    struct index wanted[INDEXES_MAX];
    uint32_t count;
    kv_version version = reader_u64(&r);
    struct slice rest = reader_bytes(&r, r.left);
    if (r.failed || version > SHARD_NUMBER_MAX)
        return SHARD_BAD_DATA;
    if (version <= d->header.catalog_version || version < d->header.catalog_users_version)
        return SHARD_LATE;
    shard_raise_above(d, version);
    if (!take_users(d, &rest, version) || !read_indexes(rest, wanted, &count))
        return SHARD_BAD_DATA;
    d->header.catalog_users_version = version;
    d->header.lacks_users = 0;
    if (take_indexes(d, wanted, count))
        d->header.catalog_version = version;
    return SHARD_TAKEN;
}

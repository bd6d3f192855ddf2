/*
 * A flush writes every page that it changes to the WAL. Neighbouring rows share their pages, so they
 * are charged by their bytes. A row that lies apart from the others is charged a page in each table.
 * The events and landmarks of the deletes take new pages. Those that the rows leave are used first.
 */
#include "lib/kv/txn/delete_cost.h"

#include "lib/kv/growth.h"
#include "lib/kv/index/index_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"

enum {
    COST_PAGE = 4096,
    COST_FIXED_PAGES = 16,   /* the header, a session, and the paths to the ends of the trees */
    COST_APART_PAGES = 2,    /* for a key without a deleted neighbour: its row and its landmark */
    COST_LEASE_PAGES = 3,    /* for a lease: its row, its deadline and its list of keys */
    COST_LEASE_SIZE = 160,   /* the size of the deletes of the first two */
    COST_INLINE_BYTES = 400, /* of a longer value, only a reference is in the row and the event */
    COST_LOCAL_BYTES = 1000, /* the most of a row that lies on its tree's page */
    COST_FIELDS = 48,        /* the rest of a row or an event */
    COST_LANDMARK_FIELDS = 16,
    /* Once this much of longer values has been read, values are assumed to be the worst. */
    COST_READ_BYTES = 16 << 20,
};

struct measure {
    struct draft *draft;
    struct delete_cost *cost;
    uint64_t changed, added; /* bytes of the pages with the rows, and of new pages */
    uint64_t apart;          /* pages that are changed for a single row */
    uint64_t rows, name_bytes, index_rows;
    uint64_t lease_changes, last_lease;
    uint64_t read_bytes;
};

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static unsigned parts_of(const struct measure *m)
{
    return m->read_bytes < COST_READ_BYTES || m->draft->header.indexes > 0 ? ROW_VALUE : ROW_BARE;
}

/* Pages are taken to be half full. */
static void add_system_row(struct measure *m, uint64_t name_bytes)
{
    m->cost->size += COST_FIELDS + name_bytes;
    m->changed += 2 * min_u64(name_bytes + COST_FIELDS, COST_LOCAL_BYTES);
}

/* The lists of a range's keys are neighbours, but their entries are sorted by field. */
static void add_index_rows(struct measure *m, const struct row *row)
{
    uint32_t count = 0;
    const struct index *all =
        m->draft->header.indexes > 0 ? draft_indexes(m->draft, &count) : nullptr;
    uint64_t fields = 1, field_bytes = min_u64(row->value.len, INDEX_FIELD_BYTES);
    bool has_array = false;
    for (size_t i = 0; count > 0 && i < row->value.len && fields < INDEX_ELEMENTS_MAX; i++) {
        has_array |= row->value.data[i] == '[';
        fields += has_array && row->value.data[i] == ',';
    }
    for (uint32_t i = 0; i < count; i++) {
        if (!index_covers(&all[i], row->key))
            continue;
        for (uint64_t k = 0; k <= fields; k++)
            add_system_row(m, COST_FIELDS + row->key.len + field_bytes);
        m->apart += fields;
        m->index_rows += (fields + 1) * (1 + row->key.len / INDEX_ROW_KEY_BYTES);
    }
}

static void add_key(struct measure *m, const struct row *row, unsigned parts)
{
    uint64_t key = row->key.len, value = parts == ROW_BARE ? COST_INLINE_BYTES : row->value.len;
    if (value > COST_INLINE_BYTES) {
        m->read_bytes += value;
        value = COST_FIELDS;
    }
    m->rows++;
    m->name_bytes += key;
    m->cost->size += trim_event_bytes(&(struct row){.key = row->key});
    m->changed += 2 * min_u64(key + value + COST_FIELDS, COST_LOCAL_BYTES);
    m->added += key + value + COST_FIELDS + growth_of_key(key, 0, true) +
                min_u64(key + COST_LANDMARK_FIELDS, COST_LOCAL_BYTES) * 3 / 2;
    if (row->lease != 0) {
        add_system_row(m, 1 + sizeof(row->lease) + key);
        m->lease_changes += row->lease != m->last_lease;
        m->last_lease = row->lease;
    }
    add_index_rows(m, row);
}

static bool exceeds_step(const struct measure *m)
{
    const struct state_options *o = &m->draft->state->options;
    return m->rows > o->txn_rows_max || m->name_bytes > COMMAND_DELETED_BYTES;
}

/* Returns whether the state machine could delete further keys. `unbounded` says that a delete limit
 * lifts the bounds of this step. */
static bool goes_on(const struct measure *m, bool unbounded)
{
    return m->draft->code == 0 && m->rows <= LIMIT_BULK_ROWS && (!exceeds_step(m) || unbounded);
}

static void add_range(struct measure *m, struct state_scan scan, bool unbounded)
{
    struct row_list keys = {.more = true};
    scan.limit = COMMAND_TICK_ROWS;
    m->apart += COST_APART_PAGES;
    while (keys.more && goes_on(m, unbounded)) {
        const unsigned parts = parts_of(m);
        const struct row_list next = draft_scan(m->draft, TABLE_KEYS, parts, &scan);
        row_list_release(&keys);
        keys = next;
        for (uint32_t i = 0; i < keys.count && goes_on(m, unbounded); i++) {
            add_key(m, &keys.rows[i], parts);
            scan.after = keys.rows[i].key;
        }
    }
    row_list_release(&keys);
}

/* The key lies apart unless it directly follows `before`, which is deleted too. */
static void add_named_key(struct measure *m, struct slice before, struct slice key)
{
    const unsigned parts = parts_of(m);
    struct row_list next = draft_scan(m->draft, TABLE_KEYS, ROW_BARE,
                                      &(struct state_scan){.after = before, .limit = 1});
    if (next.count == 0 || slice_compare(next.rows[0].key, key) != 0)
        m->apart += COST_APART_PAGES;
    row_list_release(&next);
    struct row row = draft_get(m->draft, TABLE_KEYS, key, parts);
    row.key = key;
    struct entry *copy = row_copy(&row); /* reading the indexes may overwrite the row */
    add_key(m, &row, parts);
    entry_unref(copy);
}

static void add_lease(struct measure *m, uint64_t id)
{
    struct system_bytes prefix;
    struct state_scan scan = {.prefix =
                                  system_name(&prefix, SYSTEM_LEASE_KEY, id, slice_of(nullptr, 0)),
                              .limit = COMMAND_TICK_ROWS};
    struct row_list names = {.more = true};
    struct slice before = {};
    m->lease_changes++;
    while (names.more && goes_on(m, true)) {
        struct row_list next = draft_scan(m->draft, TABLE_SYSTEM, ROW_BARE, &scan);
        for (uint32_t i = 0; i < next.count && goes_on(m, true); i++) {
            scan.after = next.rows[i].key;
            const struct slice key =
                slice_of(scan.after.data + prefix.len, scan.after.len - prefix.len);
            add_named_key(m, before, key);
            before = key;
        }
        row_list_release(&names);
        names = next;
    }
    row_list_release(&names);
}

static uint64_t leases_of(const struct measure *m)
{
    return min_u64(m->lease_changes, m->draft->header.leases);
}

static uint64_t bytes_of(const struct measure *m)
{
    uint64_t pages = COST_FIXED_PAGES + m->apart + leases_of(m) * COST_LEASE_PAGES;
    return pages * COST_PAGE + m->added + (m->added > m->changed ? m->added : m->changed);
}

uint64_t delete_cost_of_scan(struct draft *d, bool of_keys, const struct state_scan *scan)
{
    struct measure m = {.draft = d, .cost = &(struct delete_cost){}, .apart = COST_APART_PAGES};
    const unsigned parts = of_keys && d->header.indexes > 0 ? ROW_VALUE : ROW_BARE;
    struct row_list list = draft_scan(d, of_keys ? TABLE_KEYS : TABLE_SYSTEM, parts, scan);
    const uint32_t count = list.count;
    for (uint32_t i = 0; i < count && m.index_rows < d->state->options.index_rows_step; i++) {
        if (of_keys) {
            add_key(&m, &list.rows[i], parts);
        } else {
            add_system_row(&m, list.rows[i].key.len);
            m.apart += list.rows[i].key.data[0] == SYSTEM_LEASE; /* its deadline */
        }
    }
    row_list_release(&list);
    return count > 0 ? bytes_of(&m) : 0;
}

uint64_t delete_cost_of_keys(struct draft *d, bool (*next)(void *self, struct slice *key),
                             void *self)
{
    struct measure m = {.draft = d, .cost = &(struct delete_cost){}};
    for (struct slice before = {}, key; d->code == 0 && next(self, &key); before = key)
        add_named_key(&m, before, key);
    return bytes_of(&m);
}

int delete_cost_measure(struct state *s, struct slice steps, struct delete_cost *out,
                        struct err *err)
{
    struct measure m = {.draft = draft_for_reading(s, err), .cost = out};
    struct txn_step step;
    bool clears = false, revokes = false;
    *out = (struct delete_cost){};
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &step);) {
        if (step.kind == TXN_REVOKE) {
            revokes = true;
            add_lease(&m, step.lease);
        } else if (step.kind == TXN_DELETE_RANGE) {
            add_range(&m, (struct state_scan){.start = step.key, .end = step.value}, false);
        } else if (txn_step_deletes_range(&step)) {
            clears = true;
            add_range(&m, span_scan(txn_span_of(&step)), true);
        } else if ((step.kind == TXN_DELETE || step.kind == TXN_CLEAR) &&
                   step.key.len <= LIMIT_KEY_BYTES) {
            add_named_key(&m, step.key, step.key);
        }
    }
    out->size += leases_of(&m) * COST_LEASE_SIZE;
    out->bytes = bytes_of(&m);
    out->large =
        (clears || revokes) && (exceeds_step(&m) || m.index_rows > s->options.index_rows_ceiling);
    out->divisible = !clears;
    return m.draft->code;
}

/* The draft of an entry's changes, and the form of system rows. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

enum { DRAFT_ROWS_EXPECTED = 16, LOOKUPS_AHEAD = 32 };

struct draft_row {
    struct hash_link link; /* must be the first field */
    struct memwrite write;
    struct draft_row *next_put;
    RB_ENTRY(draft_row) node;
};

static int compare_rows(const struct draft_row *a, const struct draft_row *b)
{
    return slice_compare(a->write.row.key, b->write.row.key);
}

RB_GENERATE_INTERNAL(draft_puts, draft_row, node, compare_rows, [[maybe_unused]] static)

void draft_init(struct draft *d, struct state *s)
{
    *d = (struct draft){.state = s};
    hash_index_init(&d->index, DRAFT_ROWS_EXPECTED);
}

void draft_release(struct draft *d)
{
    ASSERT(d->count == 0);
    hash_index_release(&d->index);
    mem_free(d->rows);
}

static void row_free(struct draft *d, struct draft_row *r)
{
    hash_index_remove(&d->index, &r->link);
    entry_unref(r->write.entry);
    mem_free(r);
}

void draft_discard(struct draft *d)
{
    for (size_t i = 0; i < d->count; i++)
        row_free(d, d->rows[i]);
    bulk_free(d->bulk);
    d->bulk = nullptr;
    d->deletes = d->loose_size = 0;
    d->count = d->step = 0;
    d->unsorted_puts = nullptr;
    RB_INIT(&d->puts);
    d->step_changes = false;
    d->header = d->state->header;
    d->turn = d->event_bytes = d->index_rows = 0;
}

struct draft *draft_begin(struct state *s, kv_version version, struct err *err)
{
    struct draft *d = &s->draft;
    draft_discard(d);
    d->entry = nullptr;
    d->version = version;
    d->now_ms = s->cluster_time_ms;
    d->wall_ms = d->delete_limit = 0;
    d->who = (struct identity){};
    d->crosses = d->ends_memtable = false;
    d->code = 0;
    d->err = err;
    return d;
}

struct draft *draft_for_reading(struct state *s, struct err *err)
{
    struct draft *d = draft_begin(s, state_version(s), err);
    state_begin(s);
    d->code = state_check_past(s, d->version, err);
    return d;
}

/* ---- reading ---- */

static struct draft_row *find(const struct draft *d, enum table table, struct slice key,
                              uint64_t hash)
{
    for (struct hash_link *link = hash_index_chain(&d->index, hash); link; link = link->next) {
        struct draft_row *r = (struct draft_row *)link;
        if (link->hash == hash && r->write.table == table &&
            slice_compare(r->write.row.key, key) == 0)
            return r;
    }
    return nullptr;
}

struct row draft_lookup(struct draft *d, const struct lookup *l)
{
    struct row row;
    if (d->code == 0)
        d->code = state_lookup(d->state, l, &row, d->err);
    return d->code == 0 ? row : (struct row){};
}

struct row draft_get(struct draft *d, enum table table, struct slice key, unsigned parts)
{
    const struct draft_row *own = d->count > 0 && d->code == 0
                                      ? find(d, table, key, hash_index_hash(&d->index, key))
                                      : nullptr;
    if (own && own->write.deleted)
        return (struct row){};
    if (own)
        return own->write.row;
    if (d->bulk && bulk_has_collected(d->bulk, table, key))
        return (struct row){};
    return draft_lookup(
        d, &(struct lookup){table, key, state_newest(d->state, table, key), 0, parts, nullptr});
}

static struct entry *row_copy_framed(struct row *row, struct slice frame)
{
    struct entry *own = entry_alloc_framed(RAFT_NORMAL, row->key.len + row->value.len, row->key.len,
                                           row->value.len, frame);
    memcpy(own->data, row->key.data, row->key.len);
    if (row->value.len > 0)
        memcpy(own->data + row->key.len, row->value.data, row->value.len);
    row->key.data = own->data;
    row->value.data = own->data + row->key.len;
    return own;
}

struct entry *row_copy(struct row *row)
{
    return row_copy_framed(row, (struct slice){});
}

struct entry *draft_row_copy(const struct draft *d, struct row *row)
{
    return row_copy_framed(row, d->entry ? entry_frame_of(d->entry, row->value) : (struct slice){});
}

int row_list_add(void *argument, const struct row *row)
{
    struct row_list *list = argument;
    if (list->count == list->space) {
        list->space = list->space ? 2 * list->space : 4;
        list->rows = mem_realloc(list->rows, list->space * sizeof(*list->rows));
        list->copies = mem_realloc(list->copies, list->space * sizeof(struct entry *));
    }
    list->rows[list->count] = *row;
    list->copies[list->count] = row_copy(&list->rows[list->count]);
    list->count++;
    return 0;
}

struct row_list draft_scan(struct draft *d, enum table table, unsigned parts,
                           const struct state_scan *scan)
{
    struct row_list list = {};
    struct state_scan bounded = *scan;
    if (bounded.bytes_max == 0)
        bounded.bytes_max = COMMAND_DELETED_BYTES;
    if (d->code == 0)
        d->code =
            table_scan(d->state, table, parts, &bounded, row_list_add, &list, &list.more, d->err);
    return list;
}

void row_list_release(struct row_list *list)
{
    for (uint32_t i = 0; i < list->count; i++)
        entry_unref(list->copies[i]);
    mem_free(list->rows);
    mem_free(list->copies);
}

int draft_visit_puts(struct draft *d, struct span span, range_emitter *emit, void *argument)
{
    struct draft_row first = {.write.row.key = span.key};
    int status = 0;
    for (; d->unsorted_puts; d->unsorted_puts = d->unsorted_puts->next_put)
        RB_INSERT(draft_puts, &d->puts, d->unsorted_puts);
    for (struct draft_row *r = RB_NFIND(draft_puts, &d->puts, &first);
         status == 0 && r && span_has(span, r->write.row.key); r = RB_NEXT(draft_puts, &d->puts, r))
        status = emit(argument, &r->write.row);
    return status;
}

/* ---- writing ---- */

void draft_next_step(struct draft *d)
{
    d->step += d->step_changes;
    d->step_changes = false;
}

/* The keys that are written through count as events at once. */
bool draft_changes_keys(const struct draft *d)
{
    return d->step > 0 || d->step_changes || d->event_bytes > 0 ||
           (d->bulk && d->bulk->sizes[TABLE_KEYS] > 0);
}

/* An event has 16 bits for its step, which a long transaction can exhaust. The events of one step are ordered by key, so
 * its later operations share a step while their keys ascend. */
static uint16_t event_step(struct draft *d, const struct memwrite *w)
{
    if (d->step < TXN_STEPS_MAX - 1)
        return (uint16_t)d->step;
    if (d->step < TXN_STEPS_MAX)
        d->last_step = (uint16_t)d->step;
    if (w->table != TABLE_KEYS)
        return d->last_step;
    if (d->step >= TXN_STEPS_MAX && d->last_step < UINT16_MAX &&
        slice_compare(w->row.key, slice_of(d->last_key, d->last_key_len)) < 0)
        d->last_step++;
    ASSERT(w->row.key.len <= sizeof(d->last_key));
    memcpy(d->last_key, w->row.key.data, w->row.key.len);
    d->last_key_len = w->row.key.len;
    return d->last_step;
}

void draft_stage(struct draft *d, struct memwrite w)
{
    uint64_t hash = hash_index_hash(&d->index, w.row.key);
    struct draft_row *r = find(d, w.table, w.row.key, hash);
    if (w.row.version == 0)
        w.row.version = w.table == TABLE_KEYS ? d->version : draft_serial(d);
    w.step = event_step(d, &w);
    d->step_changes |= w.table == TABLE_KEYS;
    d->deletes += w.deleted;
    d->loose_size += w.deleted ? trim_event_bytes(&w.row) : 0;
    /* This comes first, because the row may point into the one that it replaces. */
    w.entry = draft_row_copy(d, &w.row);
    if (r) {
        ASSERT(w.table == TABLE_SYSTEM); /* a version has one event for each key */
        entry_unref(r->write.entry);
        r->write = w;
        return;
    }
    if (d->count == d->space) {
        d->space = d->space ? 2 * d->space : DRAFT_ROWS_EXPECTED;
        d->rows = mem_realloc(d->rows, d->space * sizeof(struct draft_row *));
    }
    r = d->rows[d->count++] = mem_alloc(sizeof(*r));
    *r = (struct draft_row){.link.hash = hash, .write = w};
    hash_index_insert(&d->index, &r->link);
    if (w.table == TABLE_KEYS && !w.deleted) {
        r->next_put = d->unsorted_puts;
        d->unsorted_puts = r;
    }
    if (w.table == TABLE_KEYS)
        draft_index_key(d, w.row.key, w.row.value);
}

void draft_put(struct draft *d, enum table table, struct slice key, struct slice value,
               uint64_t lease)
{
    draft_stage(
        d, (struct memwrite){.table = table, .row = {.key = key, .value = value, .lease = lease}});
}

void draft_delete(struct draft *d, enum table table, struct slice key, bool expired)
{
    draft_stage(
        d, (struct memwrite){.table = table, .row.key = key, .deleted = true, .expired = expired});
}

void draft_key_goes(struct draft *d, struct slice key, uint64_t lease)
{
    if (lease != 0)
        lease_detach(d, lease, key);
    lock_freed(d, key);
}

void draft_write_through(struct draft *d, struct memwrite *w)
{
    if (w->row.version == 0)
        w->row.version = d->version;
    if (w->table == TABLE_KEYS) {
        w->row.timestamp_ms = d->wall_ms;
        d->event_bytes += trim_event_bytes(&w->row);
    }
    state_write(d->state, w);
}

static int by_key(const void *one, const void *other)
{
    const struct draft_row *const *a = one, *const *b = other;
    return compare_rows(*a, *b);
}

/* Sorts rows by key, unless they are in order. The keys of a range are in order already, and
 * checking that takes one comparison for each. */
static void sort_rows(struct draft_row **rows, size_t count)
{
    size_t ordered = 1;
    while (ordered < count && compare_rows(rows[ordered - 1], rows[ordered]) <= 0)
        ordered++;
    if (ordered < count)
        qsort(rows, count, sizeof(struct draft_row *), by_key);
}

/* ---- bulk deletes ---- */

static bool keeps_journal(const struct draft *d)
{
    return d->header.mirror_role == MIRROR_SOURCE || d->header.is_move_source;
}

bool draft_has_room(const struct draft *d)
{
    const struct bulk *b = d->bulk;
    uint64_t size = d->loose_size + (b ? b->sizes[TABLE_KEYS] + b->sizes[TABLE_SYSTEM] : 0);
    uint64_t memory = b ? b->bytes + (keeps_journal(d) ? b->sizes[TABLE_SYSTEM] : 0) : 0;
    return d->delete_limit > COMMAND_NO_ROOM && d->header.history_bytes + size < d->delete_limit &&
           d->deletes < LIMIT_BULK_ROWS && size < LIMIT_BULK_SIZE_BYTES &&
           memory < LIMIT_BULK_MEMORY_BYTES;
}

struct bulk *draft_bulk(struct draft *d)
{
    if (!d->bulk) {
        d->bulk = mem_zalloc(sizeof(*d->bulk));
        d->bulk->version = d->version;
        d->bulk->timestamp_ms = d->wall_ms;
    }
    return d->bulk;
}

/* Sorts the deleted rows, and returns the position before which there are none. Sorting the other rows too determines the
 * order of the journal, which is frozen, but would take too long for the many puts of a long transaction. */
static size_t sort_deletes(struct draft *d)
{
    size_t first = 0;
    for (size_t i = 0; d->step > TXN_STEPS_MAX && i < d->count; i++) {
        struct draft_row *r = d->rows[i];
        if (!r->write.deleted) {
            d->rows[i] = d->rows[first];
            d->rows[first++] = r;
        }
    }
    sort_rows(d->rows + first, d->count - first);
    return first;
}

void draft_pack(struct draft *d)
{
    struct packed runs[TABLES] = {};
    if (d->loose_size <= d->state->options.pack_bytes)
        return;
    struct bulk *b = draft_bulk(d);
    size_t kept = sort_deletes(d);
    for (size_t i = kept; i < d->count; i++) {
        struct draft_row *r = d->rows[i];
        if (r->write.deleted) {
            bulk_append(b, &runs[r->write.table], &r->write);
            row_free(d, r);
        } else {
            d->rows[kept++] = r;
        }
    }
    d->count = kept;
    d->loose_size = 0;
    bulk_add(b, TABLE_KEYS, &runs[TABLE_KEYS]);
    bulk_add(b, TABLE_SYSTEM, &runs[TABLE_SYSTEM]);
}

static bool is_written_again(void *draft, struct slice name)
{
    const struct draft *d = draft;
    return find(d, TABLE_SYSTEM, name, hash_index_hash(&d->index, name)) != nullptr;
}

static void write_bulk(struct draft *d)
{
    struct memtable *m = state_active(d->state);
    ASSERT(!m->bulk);
    m->bulk = d->bulk;
    d->bulk = nullptr;
    bulk_finish(m->bulk);
    packed_remove(&m->bulk->rows[TABLE_SYSTEM], is_written_again, d);
    m->bytes += m->bulk->bytes;
    d->event_bytes += m->keeps_history ? m->bulk->sizes[TABLE_KEYS] : 0;
    m->data_bytes += m->keeps_history ? m->bulk->data_bytes : 0;
    d->ends_memtable = true;
}

/* ---- committing ---- */

/* Hashes the next rows of the draft, and prefetches their chains in the row hash. A lookup misses
 * the cache for its bucket, and again for each row of the chain, and prefetching lets those misses
 * overlap. */
static void prepare_lookups(struct draft *d, enum table table, size_t first)
{
    const struct hash_index *row_hash = &d->state->row_hash[table];
    const struct hash_link *chains[LOOKUPS_AHEAD];
    uint64_t hashes[LOOKUPS_AHEAD];
    size_t count = 0;
    for (size_t i = first; i < d->count && i < first + LOOKUPS_AHEAD; i++) {
        struct memwrite *w = &d->rows[i]->write;
        if (w->table == table)
            hashes[count++] = w->hash = hash_index_hash(row_hash, w->row.key);
    }
    for (size_t i = 0; i < count; i++)
        __builtin_prefetch(chains[i] = hash_index_chain(row_hash, hashes[i]));
    for (size_t i = 0; i < count; i++)
        if (chains[i])
            __builtin_prefetch(chains[i]->next);
}

static void write_table(struct draft *d, enum table table)
{
    const struct hash_index *row_hash = &d->state->row_hash[table];
    for (size_t i = 0; i < d->count; i++) {
        struct memwrite *w = &d->rows[i]->write;
        if (i % LOOKUPS_AHEAD == 0)
            prepare_lookups(d, table, i);
        if (w->table == table) {
            w->newest = row_hash_find(row_hash, w->row.key, w->hash);
            draft_write_through(d, w);
            if (table == TABLE_SYSTEM && w->row.key.data[0] == SYSTEM_AUTH)
                state_auth_write(d->state, w);
            if (table == TABLE_SYSTEM && w->row.key.data[0] == SYSTEM_INDEX)
                index_catalog_forget(&d->state->indexes);
            if (table == TABLE_SYSTEM)
                index_truncated_note(&d->state->indexes, &w->row, w->deleted);
        }
    }
}

static int keep_delete(void *journal, const struct memtable_change *c, struct err *)
{
    journal_add(journal,
                &(struct memwrite){.table = TABLE_SYSTEM, .row = *c->row, .deleted = true});
    return 0;
}

static int note_delete(void *indexes, const struct memtable_change *c, struct err *)
{
    index_truncated_note(indexes, c->row, true);
    return 0;
}

/* The journal counts as history, so that its size is bounded in the same way. */
static void keep_for_standby(struct draft *d)
{
    struct journal j = {.draft = d};
    for (size_t i = 0, count = d->count; i < count; i++)
        journal_add(&j, &d->rows[i]->write);
    memtable_bulk_visit(state_active(d->state), true, keep_delete, &j, nullptr);
    d->event_bytes += journal_end(&j);
}

void draft_commit(struct draft *d)
{
    ASSERT(d->code == 0);
    if (d->bulk)
        write_bulk(d);
    if (keeps_journal(d))
        keep_for_standby(d);
    sort_rows(d->rows, d->count); /* the events of one version are ordered by key */
    write_table(d, TABLE_KEYS);
    if (d->event_bytes > 0 && state_upgraded(&d->header))
        trim_note(d, d->event_bytes);
    if (d->event_bytes > 0 &&
        d->header.frozen_version == 0) /* a standby's events have its source's timestamps */
        timeline_note_event(&d->header, d->version, d->wall_ms);
    write_table(d, TABLE_SYSTEM);
    if (d->state->indexes.truncated[0])
        memtable_bulk_visit(state_active(d->state), true, note_delete, &d->state->indexes, nullptr);
    d->state->header = d->header;
    d->state->cluster_time_ms = d->now_ms;
    draft_discard(d);
}

/* ---- system rows ---- */

struct slice system_append(struct system_bytes *b, struct slice tail)
{
    ASSERT(b->len + tail.len <= sizeof(b->data));
    if (tail.len > 0)
        memcpy(b->data + b->len, tail.data, tail.len);
    b->len += tail.len;
    return slice_of(b->data, b->len);
}

struct slice system_name(struct system_bytes *b, enum system_kind kind, uint64_t number,
                         struct slice tail)
{
    b->data[0] = (uint8_t)kind;
    be64enc(b->data + 1, number);
    b->len = kind == SYSTEM_QUEUE ? 1 : 1 + sizeof(number);
    return system_append(b, tail);
}

void system_put(struct draft *d, struct slice name, const uint64_t *numbers, size_t count,
                struct slice tail)
{
    struct system_bytes value;
    for (size_t i = 0; i < count; i++)
        le64enc(value.data + i * sizeof(*numbers), numbers[i]);
    value.len = count * sizeof(*numbers);
    draft_put(d, TABLE_SYSTEM, name, system_append(&value, tail), 0);
}

void system_broken(struct draft *d, const char *what)
{
    if (d->code == 0)
        d->code = err_set(d->err, ERR_CORRUPT, "the system table is inconsistent: %s", what);
}

bool system_decode(struct draft *d, const struct row *row, uint64_t *numbers, size_t count,
                   struct slice *tail)
{
    struct reader r = reader_of(row->value);
    for (size_t i = 0; i < count; i++)
        numbers[i] = reader_u64(&r);
    if (tail)
        *tail = reader_bytes(&r, r.left < LIMIT_KEY_BYTES ? r.left : LIMIT_KEY_BYTES);
    if (row->version > 0 && (r.failed || r.left > 0))
        system_broken(d, "a row has the wrong size");
    return row->version > 0 && d->code == 0;
}

bool system_get(struct draft *d, struct slice name, uint64_t *numbers, size_t count,
                struct slice *tail)
{
    struct row row = draft_get(d, TABLE_SYSTEM, name, ROW_VALUE);
    return system_decode(d, &row, numbers, count, tail);
}

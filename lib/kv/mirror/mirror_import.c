/*
 * Applies a page to a standby, in three passes over its items. The first checks that they fit. The second puts the
 * system rows into the draft, and may fail to read the base. The third writes the keys, and cannot fail.
 *
 * Stored parts are read one at a time, and their deletes become a bulk delete, as they were at the source.
 */
#include <string.h>

#include "lib/kv/gaps.h"
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/delete_cost.h"
#include "lib/kv/watch/history.h"
#include "lib/kv/wire_internal.h"

enum {
    NUMBER_BYTES = 8,
    WAITER_HEAD_BYTES = 3 * NUMBER_BYTES, /* its key follows */
    DEADLINE_ROW_BYTES = LEASE_HEAD_BYTES + LIMIT_KEY_BYTES,
};

static const struct slice nothing = {nullptr, 0};

struct import {
    struct draft *draft;
    struct mirror *mirror;
    struct page page;
    bool copying;
    uint64_t parts;               /* the stored ones, if this page completes their version */
    bool packs;                   /* it has parts, and changes no key in a later version */
    struct packed deletes;        /* the keys that it has packed */
    struct buf keys;              /* the items that are left for the third pass */
    struct item last;             /* the last change of a key that has been checked */
    struct system_bytes last_key; /* its key, which outlives its part */
    struct item copied;           /* the last row that is copied */
};

typedef bool item_visitor(struct import *x, const struct item *item);

/* These return false if `visit` does so, or if a stored part is malformed. */
static bool each_of(struct import *x, struct slice items, item_visitor *visit)
{
    for (struct item item; item_next(&items, &item);)
        if (!visit(x, &item))
            return false;
    return items.len == 0;
}

static bool each_item(struct import *x, item_visitor *visit)
{
    bool fine = true;
    for (uint64_t i = 0; i < x->parts && fine; i++) {
        struct system_bytes name;
        struct row part = draft_get(x->draft, TABLE_SYSTEM,
                                    system_name(&name, SYSTEM_PART, i, nothing), ROW_VALUE);
        if (part.version == 0) {
            system_broken(x->draft, "a part of a version is missing");
            return false;
        }
        struct entry *copy = row_copy(&part);
        fine = each_of(x, part.value, visit);
        entry_unref(copy);
    }
    return fine && each_of(x, x->page.items, visit);
}

/* ---- checks ---- */

static bool has_deadline(const struct row *row)
{
    return row->key.data[0] == SYSTEM_LEASE || row->key.data[0] == SYSTEM_WAITER;
}

static bool system_row_fits(const struct item *item)
{
    const struct row *row = &item->row;
    bool deleted = item->flags & ITEM_DELETED;
    struct index index;
    size_t len = row->value.len;
    if (has_deadline(row) && row->key.len != 1 + NUMBER_BYTES)
        return false;
    if (row->key.data[0] == SYSTEM_LEASE)
        return deleted || (len >= LEASE_HEAD_BYTES && len <= DEADLINE_ROW_BYTES);
    if (row->key.data[0] == SYSTEM_WAITER)
        return deleted || (len > WAITER_HEAD_BYTES && len <= WAITER_HEAD_BYTES + LIMIT_KEY_BYTES);
    return row->key.data[0] != SYSTEM_INDEX || deleted || index_decode(row, &index);
}

/* Returns whether `b` comes after `a` in the order of the initial copy. */
static bool is_copied_after(const struct item *a, const struct item *b)
{
    if (a->row.version == 0 || (a->flags & ITEM_SYSTEM) != (b->flags & ITEM_SYSTEM))
        return a->row.version == 0 || (a->flags & ITEM_SYSTEM);
    return slice_compare(a->row.key, b->row.key) < 0;
}

static bool check_item(struct import *x, const struct item *item)
{
    const struct row *row = &item->row, *last = &x->last.row;
    bool system = item->flags & ITEM_SYSTEM, partial = x->page.flags & PAGE_PARTIAL;
    bool counts = x->copying && !system && !(item->flags & ITEM_DELETED);
    if (row->version > x->page.version + partial || counts != !!(item->flags & ITEM_COUNTS) ||
        (system && !system_row_fits(item)))
        return false;
    if (item->flags & ITEM_COPIED) {
        bool in_order = is_copied_after(&x->copied, item);
        x->copied = *item;
        return x->copying && !partial && in_order &&
               !cursor_covers(&x->mirror->position, system, row->key);
    }
    if (row->version <= (partial ? x->page.version : x->page.from) || x->copied.row.version > 0)
        return false;
    if (system)
        return true;
    bool in_order = last->version < row->version ||
                    (last->version == row->version && slice_compare(last->key, row->key) < 0);
    x->last = *item;
    x->last_key.len = 0;
    x->last.row.key = system_append(&x->last_key, row->key);
    return in_order;
}

static bool page_fits(struct import *x)
{
    const struct mirror *m = x->mirror;
    const struct page *p = &x->page;
    bool first = x->copying && m->position.cursor_len == 0;
    return p->from == (first ? 0 : m->side.version) && (x->copying || p->epoch == m->side.epoch) &&
           (x->copying || !(p->flags & PAGE_WHOLE)) && !(first && (p->flags & PAGE_PARTIAL)) &&
           (m->parts == 0 || (p->version == p->from) == !!(p->flags & PAGE_PARTIAL)) &&
           each_item(x, check_item);
}

/* ---- system rows ---- */

/* The time that was left when the page was made begins now, so a lease ends later than at the source, and
 * never earlier. */
static uint64_t own_deadline(const struct import *x, const struct row *row)
{
    uint64_t deadline_ms = le64dec(row->value.data), now_ms = x->page.now_ms;
    if (row->key.data[0] == SYSTEM_LEASE)
        deadline_ms = lease_deadline_of(row->value, x->page.renewed_ms);
    uint64_t left_ms = deadline_ms > now_ms ? deadline_ms - now_ms : 1;
    return x->draft->now_ms + (left_ms < INT64_MAX / 2 ? left_ms : INT64_MAX / 2);
}

static void count_index(struct state_header *h, const struct row *row, int sign)
{
    struct index index;
    if (row->version == 0 || !index_decode(row, &index))
        return;
    h->indexes += (uint64_t)sign;
    h->indexes_building += index.state == INDEX_BUILDING ? (uint64_t)sign : 0;
    h->indexes_dropping += index.state == INDEX_DROPPING ? (uint64_t)sign : 0;
}

/* A change beyond the cursor is left out, because the row will be copied later. */
static bool is_wanted(const struct import *x, const struct item *item)
{
    return !x->copying || (item->flags & ITEM_COPIED) ||
           cursor_covers(&x->mirror->position, item->flags & ITEM_SYSTEM, item->row.key);
}

static void take_system_row(struct import *x, const struct item *item)
{
    struct draft *d = x->draft;
    struct row row = item->row;
    bool deleted = item->flags & ITEM_DELETED;
    uint8_t value[DEADLINE_ROW_BYTES];
    if (row.key.data[0] == SYSTEM_INDEX) {
        const struct row former = draft_get(d, TABLE_SYSTEM, row.key, ROW_VALUE);
        count_index(&d->header, &former, -1);
        count_index(&d->header, &row, 1);
    } else if (has_deadline(&row)) {
        const struct row former = draft_get(d, TABLE_SYSTEM, row.key, ROW_VALUE);
        uint64_t from_ms = former.value.len >= NUMBER_BYTES ? le64dec(former.value.data) : 0;
        uint64_t to_ms = deleted ? 0 : own_deadline(x, &row);
        deadline_move(d, (enum system_kind)row.key.data[0], be64dec(row.key.data + 1), from_ms,
                      to_ms);
        if (!deleted) {
            row.value.data = memcpy(value, row.value.data, row.value.len);
            le64enc(value, to_ms);
        }
    }
    draft_stage(d, (struct memwrite){.table = TABLE_SYSTEM, .row = row, .deleted = deleted});
    if (x->packs)
        draft_pack(d);
}

/* The standby's own users protect it until the first page replaces them. */
static void drop_users(struct draft *d)
{
    static const uint8_t kind = SYSTEM_AUTH;
    const struct state_scan scan = {
        .prefix = slice_of(&kind, 1), .limit = UINT32_MAX, .bytes_max = UINT64_MAX};
    struct row_list users = draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
    for (uint32_t i = 0; i < users.count; i++)
        draft_delete(d, TABLE_SYSTEM, users.rows[i].key, false);
    row_list_release(&users);
}

/* ---- keys, sessions and numbers ---- */

static struct memwrite write_of(const struct item *item)
{
    return (struct memwrite){.row = item->row,
                             .deleted = item->flags & ITEM_DELETED,
                             .expired = item->flags & ITEM_EXPIRED,
                             .step = item->step};
}

static bool stage_item(struct import *x, const struct item *item)
{
    const struct memwrite w = write_of(item);
    if (!is_wanted(x, item))
        return true;
    if (!x->copying && !(item->flags & ITEM_SYSTEM))
        timeline_note_event(&x->draft->header, w.row.version, w.row.timestamp_ms);
    if (item->flags & ITEM_SYSTEM)
        take_system_row(x, item);
    else if (x->packs && w.deleted && w.row.timestamp_ms == x->last.row.timestamp_ms)
        bulk_append(draft_bulk(x->draft), &x->deletes, &w);
    else
        item_append(&x->keys, item);
    return true;
}

static bool take_key(struct import *x, const struct item *item)
{
    struct state *s = x->draft->state;
    struct memwrite w = write_of(item);
    w.hash = hash_index_hash(&s->row_hash[TABLE_KEYS], w.row.key);
    w.newest = row_hash_find(&s->row_hash[TABLE_KEYS], w.row.key, w.hash);
    w.entry = row_copy(&w.row);
    state_write(s, &w);
    entry_unref(w.entry);
    x->draft->event_bytes += x->copying ? 0 : trim_event_bytes(&item->row);
    x->mirror->copied += !!(item->flags & ITEM_COPIED);
    return true;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* A session that is pushed out here may have been used at any version that the source had reached. */
static void take_sessions(struct import *x, raft_index index)
{
    struct draft *d = x->draft;
    struct session_table *t = &d->state->sessions;
    struct memtable *active = state_active(d->state);
    struct slice rest = x->page.sessions;
    if (x->page.flags & PAGE_DROPS_SESSIONS)
        sessions_clear(t, active);
    t->forgotten = 0;
    for (struct session s; page_session_next(&rest, &s);) {
        s.used_ms = d->now_ms;
        s.used_index = index;
        sessions_put(t, active, sessions_find(t, slice_str(s.client)), &s);
    }
    d->header.session_floor = larger(x->page.from > 0 ? d->header.session_floor : 0,
                                     t->forgotten > 0 ? x->page.present : x->page.forgotten);
    t->forgotten = 0;
    x->mirror->side.sessions_at = x->page.sessions_at;
}

static void take_numbers(struct import *x)
{
    struct state_header *h = &x->draft->header;
    const struct page *p = &x->page;
    h->frozen_version = p->version;
    h->last_lease_id = larger(h->last_lease_id, p->last_lease);
    h->compacted = p->compacted < p->version ? p->compacted : p->from > 0 ? h->compacted : 0;
    if (x->copying) {
        h->floor = p->version;
        state_history_begins(h);
    }
    x->mirror->side.epoch = p->epoch;
}

static void take_gaps(struct import *x)
{
    x->draft->header.gap_after = x->page.parted;
    x->draft->header.gap_before = x->page.rejoined;
    gaps_record(x->draft, x->page.gaps);
}

static void move_cursor(struct import *x)
{
    struct mirror_position *at = &x->mirror->position;
    const struct row *last = &x->copied.row;
    if (x->page.flags & PAGE_WHOLE) {
        x->mirror->side.role = MIRROR_STANDBY;
        at->cursor_len = 0;
    } else if (last->version > 0) {
        at->cursor[0] = x->copied.flags & ITEM_SYSTEM ? CURSOR_SYSTEM : CURSOR_KEYS;
        memcpy(at->cursor + 1, last->key.data, last->key.len);
        at->cursor_len = 1 + (uint32_t)last->key.len;
    } else if (x->copying && at->cursor_len == 0) {
        at->cursor[at->cursor_len++] = CURSOR_SYSTEM;
    }
}

/* ---- the page ---- */

static void store_part(struct import *x)
{
    struct mirror *m = x->mirror;
    struct system_bytes name;
    draft_put(x->draft, TABLE_SYSTEM, system_name(&name, SYSTEM_PART, m->parts++, nothing),
              x->page.items, 0);
    m->position.journal_rows = (uint32_t)x->page.journal_rows;
    m->position.events = (uint32_t)x->page.events;
}

static void take_items(struct import *x)
{
    struct draft *d = x->draft;
    if (x->page.from == 0)
        drop_users(d);
    x->packs = x->parts > 0 && x->last.row.version == x->page.from + 1;
    buf_init(&x->keys, (x->parts + 1) * MIRROR_PAGE_BYTES_MAX);
    each_item(x, stage_item);
    mirror_drop_parts(d, x->mirror);
    if (d->bulk) {
        d->bulk->version = x->last.row.version;
        d->bulk->timestamp_ms = x->last.row.timestamp_ms;
        bulk_add(d->bulk, TABLE_KEYS, &x->deletes);
    }
    if (d->code == 0)
        each_of(x, slice_of(x->keys.data, x->keys.len), take_key);
    buf_release(&x->keys);
    move_cursor(x);
}

int mirror_import(struct draft *d, struct mirror *m, struct slice page, raft_index index)
{
    struct import x = {.draft = d, .mirror = m, .copying = m->side.role == MIRROR_COPYING};
    page_decode(page, &x.page);
    bool partial = x.page.flags & PAGE_PARTIAL;
    x.parts = partial ? 0 : m->parts;
    bool fits = d->code == 0 && page_fits(&x);
    if (fits) {
        d->version = x.page.version;
        take_gaps(&x);
        (partial ? store_part : take_items)(&x);
    }
    if (fits && d->code == 0) {
        take_sessions(&x, index);
        take_numbers(&x);
    }
    return fits ? 0 : ERR_BAD_REQUEST;
}

/* ---- its cost ---- */

struct deletes {
    struct slice rest;
    int64_t freed; /* the keys that are deleted, less those that are written */
};

static bool next_delete(void *deletes, struct slice *key)
{
    struct deletes *all = deletes;
    for (struct item item; item_next(&all->rest, &item);) {
        if (item.flags & ITEM_SYSTEM)
            continue;
        all->freed += item.flags & ITEM_DELETED ? 1 : -1;
        *key = item.row.key;
        if (item.flags & ITEM_DELETED)
            return true;
    }
    return false;
}

int state_page_cost(struct state *s, struct slice page, struct mirror_page_cost *out,
                    struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    struct page p;
    *out = (struct mirror_page_cost){.known = page_decode(page, &p) && !(p.flags & PAGE_PARTIAL)};
    if (out->known) {
        struct deletes all = {.rest = p.items};
        out->bytes = delete_cost_of_keys(d, next_delete, &all);
        out->frees = all.freed > 0;
    }
    return d->code;
}

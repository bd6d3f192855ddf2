/* Makes a page for the target of a move; see shard_page.h. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/gaps.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"

enum {
    PAGE_TAIL_BYTES = 4 * 8 + SHARD_POSITION_BYTES,
    INDEXED_SHARE = 16, /* a page of keys that the target must index is smaller by this factor */
};

const struct shard_page_limits shard_page_limits_default = {
    .bytes = 1 << 20, .items = 2048, .events = 32768, .sessions = 1024};

struct export {
    struct draft *draft;
    struct key_range range;
    const struct shard_position *at;
    struct shard_page_limits limits;
    struct shard_page page;
    struct buf *out;
    size_t start; /* of the page in `out` */
    uint32_t work;
    struct shard_failure *failure;
    struct buf gaps;
    struct row_list changed; /* the keys and versions of events; `writes` is 0 for a delete */
};

static size_t used(const struct export *x)
{
    return x->out->len - x->start;
}

static bool is_full(const struct export *x)
{
    return used(x) >= x->limits.bytes || x->work >= x->limits.items || x->draft->code != 0;
}

/* Returns false if the item must wait for another page. */
static bool add(struct export *x, unsigned flags, struct row row)
{
    const struct item item = {.flags = flags, .row = row};
    if (used(x) + item_bytes(&item) + PAGE_TAIL_BYTES > SHARD_PAGE_BYTES_MAX)
        return false;
    item_append(x->out, &item);
    return true;
}

static bool add_delete(struct export *x, unsigned table, struct slice key)
{
    return add(x, table | ITEM_DELETED, (struct row){.key = key, .version = x->draft->version});
}

/* A row beyond the cursor needs no change, because it will be copied later. */
static bool is_copied(const struct shard_position *at, uint8_t table, struct slice key)
{
    if (at->whole || at->cursor_len == 0 || at->cursor[0] != table)
        return at->whole || (at->cursor_len > 0 && at->cursor[0] > table);
    return slice_compare(key, slice_of(at->cursor + 1, at->cursor_len - 1)) <= 0;
}

/* ---- leases ---- */

static void note_spanning(struct shard_failure *f, uint64_t id)
{
    f->outcome = MOVE_LEASE_SPANS;
    for (size_t at = 0; at < f->leases_len; at += sizeof(id))
        if (le64dec(f->leases + at) == id)
            return;
    if (f->leases_len < sizeof(f->leases)) {
        le64enc(f->leases + f->leases_len, id);
        f->leases_len += sizeof(id);
    }
}

struct shard_step shard_failure_step(const struct shard_move *move,
                                     const struct shard_failure *failure)
{
    return (struct shard_step){SHARD_CANCEL, failure->outcome, .id = move->id,
                               .partner = move->partner,
                               .data = slice_of(failure->leases, failure->leases_len)};
}

/* Adds the present state of a lease, or of an entry in its list of keys. What does not move is sent as a delete if
 * the target may have it. Every attachment passes here, so this also finds the leases that span a border. */
static bool add_lease_row(struct export *x, struct slice name, bool changed)
{
    struct draft *d = x->draft;
    struct system_bytes home, value;
    uint64_t id = lease_id_of(d, name);
    bool moves = lease_home(d, id, &home) && key_range_has(x->range, slice_of(home.data, home.len));
    const struct slice key = lease_key_of(name);
    x->work++;
    if (key.len > 0 && key_range_has(x->range, key) != moves &&
        draft_get(d, TABLE_KEYS, key, ROW_BARE).lease == id)
        note_spanning(x->failure, id);
    struct row row = moves ? draft_get(d, TABLE_SYSTEM, name, ROW_VALUE) : (struct row){};
    if (row.version == 0)
        return !changed || add_delete(x, ITEM_SYSTEM, name);
    if (name.data[0] == SYSTEM_LEASE)
        row.value = lease_with_time_left(d, row.value, &value);
    row.key = name;
    return add(x, ITEM_SYSTEM, row);
}

/* Each of the three parts of a page returns true if it has left nothing for a later one. */
static bool add_changed_leases(struct export *x)
{
    struct shard_position *next = &x->page.next;
    struct row_list journal = journal_read(x->draft, next->journal_version, next->journal_row,
                                           x->limits.items, x->limits.bytes);
    uint32_t done = 0;
    for (bool fits = true; done < journal.count && fits && !is_full(x); done += fits) {
        const struct row *row = &journal.rows[done];
        struct slice rest = row->value;
        for (struct item item; fits && item_next(&rest, &item);)
            if (lease_is_row(item.row.key))
                fits = add_lease_row(x, item.row.key, true);
        if (fits) {
            next->journal_row = row->version == next->journal_version ? next->journal_row + 1 : 1;
            next->journal_version = row->version;
        }
    }
    bool all = done == journal.count && !journal.more;
    row_list_release(&journal);
    if (all) {
        next->journal_version = x->draft->version + 1;
        next->journal_row = 0;
    }
    return all;
}

/* ---- changed keys ---- */

static unsigned wants(void *export, struct slice key)
{
    const struct export *x = export;
    return key_range_has(x->range, key) && is_copied(x->at, CURSOR_KEYS, key) ? EVENT_KEY
                                                                              : EVENT_SKIP;
}

static bool note_event(void *export, const struct event *e)
{
    struct export *x = export;
    row_list_add(
        &x->changed,
        &(struct row){.key = e->row.key, .version = e->row.version, .writes = !e->deleted});
    return x->changed.count < x->limits.items;
}

/* A key that has been written again is left to its later event. */
static bool add_changed_key(struct export *x, const struct row *event)
{
    kv_version version = draft_get(x->draft, TABLE_KEYS, event->key, ROW_BARE).version;
    x->work++;
    if (event->writes == 0)
        return version > 0 || add_delete(x, 0, event->key);
    return version != event->version ||
           add(x, ITEM_COUNTS, draft_get(x->draft, TABLE_KEYS, event->key, ROW_VALUE | ROW_COUNTS));
}

static bool add_changed_keys(struct export *x)
{
    const struct event_reader reader = {x, wants, note_event, x->limits.events};
    struct event_position *at = &x->page.next.events, end = *at;
    struct draft *d = x->draft;
    uint32_t done = 0;
    if (d->code == 0)
        d->code = state_events(d->state, &end, &reader, d->err);
    while (done < x->changed.count && !is_full(x) && add_changed_key(x, &x->changed.rows[done]))
        done++;
    if (done == x->changed.count) {
        *at = end;
    } else if (done > 0) {
        const struct row *last = &x->changed.rows[done - 1];
        at->version = last->version;
        at->key_len = (uint32_t)last->key.len;
        memcpy(at->key, last->key.data, last->key.len);
    }
    row_list_release(&x->changed);
    return at->version > d->version;
}

/* ---- the initial copy ---- */

/* Returns true if it has reached the end of the table's rows. */
static bool add_rows_of(struct export *x, uint8_t table, struct state_scan scan)
{
    struct shard_position *next = &x->page.next;
    bool keys = table == CURSOR_KEYS;
    uint32_t done = 0;
    scan.limit = x->limits.items;
    scan.bytes_max = x->limits.bytes;
    if (next->cursor_len > 0 && next->cursor[0] == table)
        scan.after = slice_of(next->cursor + 1, next->cursor_len - 1);
    struct row_list list = keys ? draft_scan(x->draft, TABLE_KEYS, ROW_VALUE | ROW_COUNTS, &scan)
                                : draft_scan(x->draft, TABLE_SYSTEM, ROW_BARE, &scan);
    for (; done < list.count && !is_full(x); done++) {
        const struct row *row = &list.rows[done];
        if (!(keys ? add(x, ITEM_COUNTS, *row) : add_lease_row(x, row->key, false)))
            break;
        x->work += keys;
        next->copied += keys;
        next->cursor[0] = table;
        memcpy(next->cursor + 1, row->key.data, row->key.len);
        next->cursor_len = 1 + (uint32_t)row->key.len;
    }
    row_list_release(&list);
    return done == list.count && !list.more;
}

static bool add_rows(struct export *x)
{
    static const uint8_t first = SYSTEM_LEASE_KEY, end = SYSTEM_LEASE + 1;
    const struct state_scan leases = {.start = slice_of(&first, 1), .end = slice_of(&end, 1)};
    struct shard_position *next = &x->page.next;
    if (!next->whole &&
        (is_copied(next, CURSOR_SYSTEM, leases.end) || add_rows_of(x, CURSOR_SYSTEM, leases)))
        next->whole = add_rows_of(x, CURSOR_KEYS,
                                  (struct state_scan){.start = x->range.low, .end = x->range.high});
    return next->whole;
}

/* ---- the page ---- */

/* Returns false if they must wait for another page. */
static bool add_gaps(struct export *x)
{
    struct buf all;
    draft_gaps(x->draft, &all);
    gaps_merge(&x->gaps, slice_of(all.data, all.len), x->range);
    buf_release(&all);
    if (used(x) + x->gaps.len + PAGE_TAIL_BYTES > SHARD_PAGE_BYTES_MAX)
        return false;
    x->page.gaps = slice_of(x->gaps.data, x->gaps.len);
    return true;
}

static void fill(struct export *x)
{
    static bool (*const parts[])(struct export *) = {add_changed_leases, add_changed_keys,
                                                     add_rows};
    enum { PARTS = sizeof(parts) / sizeof(parts[0]) };
    const struct shard_move *move = &draft_shards(x->draft)->move;
    struct shard_position *next = &x->page.next;
    bool all = true;
    /* The parts take turns at being first, so that a large value finds an empty page. */
    for (uint64_t i = 0; i < PARTS; i++)
        all &= parts[(x->at->pages + i) % PARTS](x);
    x->page.items.len = used(x);
    all &= page_sessions_append(x->draft, &next->sessions_at, x->limits.sessions,
                                SHARD_PAGE_BYTES_MAX - PAGE_TAIL_BYTES - used(x), x->out, nullptr);
    x->page.sessions.len = used(x) - x->page.items.len;
    all = all && (!x->limits.with_gaps || add_gaps(x));
    next->pages++;
    next->current = all;
    if (all && move->state == MOVE_SEALED)
        next->sealed = move->sealed;
}

int state_shard_export(struct state *s, const struct shard_position *at,
                       const struct shard_page_limits *limits, struct buf *page,
                       struct shard_failure *failure, struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    const struct state_header *h = &d->header;
    struct export x = {.draft = d,
                       .range = shard_move_range(&draft_shards(d)->move),
                       .at = at,
                       .limits = *limits,
                       .page = {.version = d->version, .forgotten = h->session_floor, .next = *at},
                       .out = page,
                       .failure = failure,
                       .start = page->len};
    struct shard_position *next = &x.page.next;
    ASSERT(page->max - page->len >= SHARD_PAGE_BYTES_MAX);
    *failure = (struct shard_failure){.outcome = MOVE_OPEN};
    if (at->pages == 0)
        next->events.version = next->journal_version = d->version + 1;
    if (next->events.version > d->version + 1 || next->journal_version > d->version + 1)
        return err_set(err, ERR_FUTURE_VERSION, "the target has pages from a later state");
    if (shard_position_version(next) < h->floor || next->journal_version <= h->journal_floor) {
        failure->outcome = MOVE_HISTORY_LOST;
        return d->code;
    }
    if (h->indexes > 0) {
        x.limits.bytes = limits->bytes / (uint32_t)(INDEXED_SHARE * h->indexes) + 1;
        x.limits.items = limits->items / (uint32_t)(2 * h->indexes) + 1;
    }
    buf_init(&x.gaps, GAPS_BYTES_MAX);
    fill(&x);
    if (failure->outcome == MOVE_OPEN)
        shard_page_end(page, &x.page);
    else
        page->len = x.start;
    buf_release(&x.gaps);
    return d->code;
}

/*
 * Makes the page for a standby. The changes form one stream in the order of their versions, in which the journal's
 * rows of a version precede its events.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/gaps.h"
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/watch/history.h"
#include "lib/kv/wire_internal.h"

enum { PAGE_IS_FULL = 1 };

const struct mirror_page_limits mirror_page_limits_default = {
    .bytes = 1 << 20, .items = 8192, .sessions = 1024};

/* How much a page holds. `work` also counts the events that are left out. */
struct fill {
    size_t end; /* in the buffer */
    uint32_t count, work;
};

struct export {
    struct draft *draft;
    const struct mirror_position *at;
    const struct mirror_page_limits *limits;
    bool copying;
    struct page page;
    struct buf *out;
    size_t start; /* of the items in `out` */
    uint32_t work;

    struct row_list journal;
    uint32_t journal_next;
    uint32_t skipped;   /* the events that the standby has stored and that have been passed */
    kv_version version; /* that of the last change; page.journal_rows and page.events count in it */
    struct fill before; /* the page without that version */
    kv_version stop;    /* the version of the first change that did not fit, or 0 */

    bool in_keys;  /* the rows that are being copied are keys */
    uint32_t rows; /* the number of copied rows */
};

static size_t used(const struct export *x)
{
    return x->out->len - x->start;
}

static bool is_full(const struct export *x)
{
    return used(x) >= x->limits->bytes || x->work >= x->limits->items;
}

static bool would_overflow(const struct export *x, size_t bytes, uint32_t count)
{
    return used(x) + bytes > 2 * (size_t)x->limits->bytes || x->work + count > 2 * x->limits->items;
}

static void cut_back(struct export *x, struct fill to)
{
    x->out->len = to.end;
    x->page.count = to.count;
    x->work = to.work;
}

/* ---- changes ---- */

/* Returns whether the next changes, which belong to `version`, go into the page. */
static bool admit(struct export *x, kv_version version, size_t bytes, uint32_t count)
{
    bool begins = version > x->version;
    bool has_parts = x->at->journal_rows + x->at->events > 0; /* a bulk delete must end its entry */
    if (x->work > 0 && (would_overflow(x, bytes, count) || (begins && (is_full(x) || has_parts)))) {
        x->stop = version;
        return false;
    }
    if (begins) {
        x->version = version;
        x->before = (struct fill){x->out->len, (uint32_t)x->page.count, x->work};
        x->page.journal_rows = x->page.events = 0;
    }
    x->work += count;
    return true;
}

/* If the journal has more rows than were read, the last of them only says where the page ends. */
static bool add_journal(struct export *x, kv_version up_to)
{
    for (; x->journal_next < x->journal.count; x->journal_next++) {
        const struct row *row = &x->journal.rows[x->journal_next];
        struct slice rest = row->value;
        uint32_t count = 0;
        if (row->version > up_to)
            break;
        for (struct item item; item_next(&rest, &item);)
            count++;
        if (rest.len > 0 || count == 0)
            system_broken(x->draft, "a row of the journal is malformed");
        if (x->draft->code != 0 || (x->journal.more && x->journal_next + 1 == x->journal.count))
            x->stop = row->version;
        if (x->stop > 0 || !admit(x, row->version, row->value.len, count))
            return false;
        buf_append(x->out, row->value.data, row->value.len);
        x->page.count += count;
        x->page.journal_rows++;
    }
    return true;
}

static bool is_wanted(const struct export *x, struct slice key)
{
    return !x->copying || cursor_covers(x->at, false, key);
}

static unsigned wants(void *export, struct slice key)
{
    struct export *x = export;
    if (x->skipped < x->at->events) {
        x->skipped++;
        return EVENT_SKIP;
    }
    return !is_wanted(x, key) ? EVENT_KEY : x->copying ? EVENT_ROW | EVENT_VALUE : EVENT_VALUE;
}

/* A standby that keeps a history derives `created` and `writes` as the source does. */
static bool add_event(void *export, const struct event *e)
{
    struct export *x = export;
    bool wanted = is_wanted(x, e->row.key);
    struct item item = {.step = e->step, .row = e->row};
    if (e->deleted) {
        item.flags = ITEM_DELETED | (e->expired ? ITEM_EXPIRED : 0U);
        item.row.value.len = item.row.lease = 0;
    } else if (x->copying) {
        item.flags = ITEM_COUNTS;
    }
    if (!add_journal(x, e->row.version) ||
        !admit(x, e->row.version, wanted ? item_bytes(&item) : 0, 1))
        return false;
    if (wanted)
        item_append(x->out, &item);
    x->page.count += wanted;
    x->page.events++;
    return true;
}

static void add_changes(struct export *x)
{
    const struct event_reader reader = {x, wants, add_event, UINT32_MAX};
    struct draft *d = x->draft;
    struct page *p = &x->page;
    struct event_position from = {.version = p->from + 1};
    x->version = from.version;
    x->before = (struct fill){.end = x->start};
    p->journal_rows = x->at->journal_rows;
    p->events = x->at->events;
    x->journal = journal_read(d, from.version, x->at->journal_rows, x->limits->items + 2,
                              x->limits->bytes + 2 * (uint64_t)JOURNAL_ROW_BYTES);
    if (d->code == 0)
        d->code = state_events(d->state, &from, &reader, d->err);
    if (x->stop == 0)
        add_journal(x, UINT64_MAX);
    row_list_release(&x->journal);
    if (x->stop > 0)
        p->version = x->stop - 1;
    if (x->stop == x->version && x->before.work == 0) {
        p->flags |= PAGE_PARTIAL;
        return;
    }
    if (x->stop == x->version)
        cut_back(x, x->before);
    p->journal_rows = p->events = 0;
}

/* ---- the initial copy ---- */

static int add_row(void *export, const struct row *row)
{
    struct export *x = export;
    const struct item item = {.flags = ITEM_COPIED | (x->in_keys ? ITEM_COUNTS : ITEM_SYSTEM),
                              .row = *row};
    size_t bytes = item_bytes(&item);
    if (x->rows > 0 ? is_full(x) || would_overflow(x, bytes, 1)
                    : PAGE_HEAD_BYTES + used(x) + bytes > MIRROR_PAGE_BYTES_MAX)
        return PAGE_IS_FULL;
    item_append(x->out, &item);
    x->page.count++;
    x->work++;
    x->rows++;
    return 0;
}

/* Returns true if it has reached the end of the rows that begin with `prefix`. */
static bool add_rows_of(struct export *x, struct slice prefix, kv_version as_of)
{
    const struct mirror_position *at = x->at;
    struct draft *d = x->draft;
    struct state_scan scan = {
        .prefix = prefix, .limit = x->limits->items + 1, .bytes_max = UINT64_MAX, .at = as_of};
    bool more = false;
    if (at->cursor_len > 0 && at->cursor[0] == (x->in_keys ? CURSOR_KEYS : CURSOR_SYSTEM))
        scan.after = slice_of(at->cursor + 1, at->cursor_len - 1);
    int code = table_scan(d->state, x->in_keys ? TABLE_KEYS : TABLE_SYSTEM,
                          x->in_keys ? ROW_VALUE | ROW_COUNTS : ROW_VALUE, &scan, add_row, x, &more,
                          d->err);
    d->code = code < 0 ? code : 0;
    return code == 0 && !more;
}

static void add_rows(struct export *x)
{
    static const char kinds[] = MIRROR_CARRIED;
    const struct mirror_position *at = x->at;
    bool whole = true;
    for (size_t i = 0; kinds[i] && whole && (at->cursor_len == 0 || at->cursor[0] == CURSOR_SYSTEM);
         i++)
        whole = (at->cursor_len > 1 && at->cursor[1] > kinds[i]) ||
                add_rows_of(x, slice_of(&kinds[i], 1), 0);
    if (!whole)
        return;
    x->in_keys = true;
    whole = add_rows_of(x, slice_of(nullptr, 0), 0);
    /* The next value is too large to share a page with the changes, of which there may always be some. */
    if (!whole && x->rows == 0 && x->draft->code == 0 && x->page.from > 0 &&
        at->journal_rows + at->events == 0) {
        cut_back(x, (struct fill){.end = x->start});
        x->page.version = x->page.from;
        whole = add_rows_of(x, slice_of(nullptr, 0), x->page.from);
    }
    x->page.flags |= whole ? PAGE_WHOLE : 0U;
}

/* ---- sessions ---- */

static int by_client(const void *one, const void *other)
{
    const struct session *const *a = one, *const *b = other;
    return strcmp((*a)->client, (*b)->client);
}

/* Returns the number of sessions from `first` on that go into the page. Those that one entry has used stay
 * together. */
static uint32_t count_sessions(const struct live_session *first, uint32_t limit)
{
    uint32_t seen = 0, count = 0;
    for (const struct live_session *live = first, *next; live; live = next) {
        next = TAILQ_NEXT(live, uses);
        if (++seen > limit && count > 0)
            break;
        if (!next || next->session.used_index > live->session.used_index)
            count = seen;
    }
    return count;
}

bool page_sessions_append(struct draft *d, raft_index *at, uint32_t limit, size_t space,
                          struct buf *out, bool *all)
{
    struct session_list *list = &d->state->sessions.used;
    const struct live_session *live = TAILQ_FIRST(list);
    bool none_older = !live || live->session.used_index > *at;
    if (all)
        *all = none_older;
    if (!none_older) {
        const struct live_session *earlier = TAILQ_LAST(list, session_list);
        for (live = nullptr; earlier->session.used_index > *at;) {
            live = earlier;
            earlier = TAILQ_PREV(earlier, session_list, uses);
        }
    }
    uint32_t count = count_sessions(live, limit);
    if (count == 0 || (size_t)count * PAGE_SESSION_BYTES > space)
        return !live;
    const struct session **chosen = mem_calloc(count, sizeof(const struct session *));
    for (uint32_t i = 0; i < count && live; i++, live = TAILQ_NEXT(live, uses)) {
        chosen[i] = &live->session;
        *at = live->session.used_index;
    }
    qsort(chosen, count, sizeof(const struct session *), by_client);
    for (uint32_t i = 0; i < count; i++)
        page_session_append(out, chosen[i]);
    mem_free(chosen);
    return !live;
}

/* Sessions are removed in the order of their last use. If the oldest is not newer than the standby's position, none
 * was removed before the standby got it. Otherwise all that the standby has are obsolete. Returns true if none is
 * left for a later page. */
static bool add_sessions(struct export *x)
{
    size_t start = x->out->len, taken = PAGE_HEAD_BYTES + used(x);
    struct session s;
    bool replace;
    bool done = page_sessions_append(
        x->draft, &x->page.sessions_at, x->limits->sessions,
        taken < MIRROR_PAGE_BYTES_MAX ? MIRROR_PAGE_BYTES_MAX - taken : 0, x->out, &replace);
    x->page.flags |= replace ? PAGE_DROPS_SESSIONS : 0U;
    for (struct slice rest = slice_of(x->out->data + start, x->out->len - start);
         page_session_next(&rest, &s);)
        x->page.count++;
    return done;
}

/* ---- the page ---- */

/* The head has the newest gap, which a standby in any format keeps. Every page repeats the whole list, so one that
 * is full can leave it out. */
static void add_gaps(struct export *x)
{
    uint8_t size[sizeof(uint32_t)];
    struct buf list;
    draft_gaps(x->draft, &list);
    struct slice rest = slice_of(list.data, list.len);
    for (struct gap gap; gaps_next(&rest, &gap);) {
        if (gap.before > x->page.rejoined) {
            x->page.parted = gap.after;
            x->page.rejoined = gap.before;
        }
    }
    if (x->limits->with_gaps && list.len > 0 &&
        PAGE_HEAD_BYTES + used(x) + list.len + sizeof(size) <= MIRROR_PAGE_BYTES_MAX) {
        le32enc(size, (uint32_t)list.len);
        buf_append(x->out, list.data, list.len);
        buf_append(x->out, size, sizeof(size));
        x->page.flags |= PAGE_GAPS;
    }
    buf_release(&list);
}

static int check_position(const struct draft *d, kv_version version, struct err *err)
{
    const struct state_header *h = &d->header;
    kv_version oldest = h->floor > h->journal_floor ? h->floor : h->journal_floor;
    if (version > d->version)
        return err_set(err, ERR_FUTURE_VERSION,
                       "the standby has version %" PRIu64 ", but the primary only %" PRIu64,
                       version, d->version);
    if (version < oldest)
        return err_set(err, ERR_COMPACTED,
                       "the standby has version %" PRIu64
                       ", but the primary keeps only the changes after %" PRIu64,
                       version, oldest);
    return 0;
}

static struct page page_of(struct draft *d, const struct mirror_side *side, bool first)
{
    const struct state_header *h = &d->header;
    struct mirror *own = mem_alloc(sizeof(*own));
    mirror_load(d, own);
    const struct page p = {.from = first ? 0 : side->version,
                           .version = d->version,
                           .epoch = own->side.epoch,
                           .sessions_at = side->sessions_at,
                           .present = d->version,
                           .now_ms = d->now_ms,
                           .renewed_ms = h->leases_renewed_ms,
                           .last_lease = h->last_lease_id,
                           .forgotten = h->session_floor,
                           .compacted = h->compacted,
                           .parted = h->gap_after,
                           .rejoined = h->gap_before};
    mem_free(own);
    return p;
}

int state_export(struct state *s, const struct mirror_side *side, const struct mirror_position *at,
                 const struct mirror_page_limits *limits, struct buf *page, struct err *err)
{
    static const uint8_t head[PAGE_HEAD_BYTES];
    struct draft *d = draft_for_reading(s, err);
    struct export x = {.draft = d,
                       .at = at,
                       .limits = limits,
                       .copying = side->role == MIRROR_COPYING,
                       .out = page};
    bool first = x.copying && at->cursor_len == 0;
    ASSERT(page->max - page->len >= MIRROR_PAGE_BYTES_MAX);
    if (d->code == 0 && !first)
        d->code = check_position(d, side->version, err);
    if (d->code != 0)
        return d->code;
    x.page = page_of(d, side, first);
    buf_append(page, head, sizeof(head));
    x.start = page->len;
    if (!first)
        add_changes(&x);
    if (x.copying && x.stop == 0 && d->code == 0)
        add_rows(&x);
    x.page.items.len = used(&x);
    if (add_sessions(&x) && x.page.version == x.page.present &&
        (!x.copying || (x.page.flags & PAGE_WHOLE)))
        x.page.flags |= PAGE_CURRENT;
    add_gaps(&x);
    page_head_encode(&x.page, page->data + x.start - PAGE_HEAD_BYTES);
    return d->code;
}

/* Reads the history in order: first the events in the base, and then those of the memtables. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/watch/history.h"

struct walk {
    struct state *state;
    struct event_position *at;
    const struct event_reader *reader;
    uint32_t visits;
    bool pausing; /* the walk ends at the next event, which shows whether a version is complete */
    bool ended;
};

static void move_to(struct event_position *at, kv_version version)
{
    at->version = version;
    at->key_len = 0;
}

/* Decides about the next event. Returns the parts that the reader wants of it. */
static unsigned visit(struct walk *w, const struct row *row)
{
    struct event_position *at = w->at;
    if (row->version > at->version) {
        move_to(at, row->version);
    } else if (slice_compare(row->key, slice_of(at->key, at->key_len)) <= 0) {
        return EVENT_SKIP; /* it is the last one that was read before */
    }
    w->ended = w->pausing;
    if (w->ended)
        return EVENT_SKIP;
    ASSERT(row->key.len <= sizeof(at->key));
    memcpy(at->key, row->key.data, row->key.len);
    at->key_len = (uint32_t)row->key.len;
    w->pausing = ++w->visits >= w->reader->visits_max;
    return w->reader->wants(w->reader->self, row->key);
}

static void deliver(struct walk *w, struct event *e)
{
    if (e->former.version > 0)
        e->former.key = e->row.key;
    row_complete(&e->former);
    if (!w->reader->take(w->reader->self, e))
        w->pausing = true;
}

static int read_base(struct walk *w, struct err *err)
{
    const struct history_base *history = w->state->base->history;
    struct event e;
    struct err detail;
    int code =
        history->seek(history->self, w->at->version, slice_of(w->at->key, w->at->key_len), &detail);
    while (code == 0 && !w->ended && (code = history->next(history->self, &e, &detail)) == 0) {
        unsigned parts = visit(w, &e.row), values = parts & (EVENT_VALUE | EVENT_FORMER);
        if (values != 0 && (code = history->values(history->self, values, &e, err)) != 0)
            return code;
        if (parts != EVENT_SKIP)
            deliver(w, &e);
    }
    return base_result(code, &detail, err);
}

/* The counts of the new row are looked up first, because they may need a row of the base, which
 * would invalidate the former row. `r` is NULL for an event of a bulk delete. */
static int read_event(struct walk *w, struct event e, struct memrow *r, struct err *err)
{
    unsigned parts = visit(w, &e.row);
    if (parts == EVENT_SKIP)
        return 0;
    struct lookup l = {.key = e.row.key,
                       .newest = r ? r : state_newest(w->state, TABLE_KEYS, e.row.key),
                       .at = e.row.version,
                       .parts = ROW_COUNTS};
    int code = 0;
    if ((parts & EVENT_ROW) && !e.deleted)
        code = state_lookup(w->state, &l, &e.row, err);
    if (code == 0 && (parts & (EVENT_ROW | EVENT_FORMER))) {
        l.at--;
        l.parts |= parts & EVENT_FORMER ? ROW_VALUE : ROW_BARE;
        code = state_lookup(w->state, &l, &e.former, err);
    }
    if (code == 0)
        deliver(w, &e);
    return code;
}

/* Reads the events from (version, key) on. */
static int read_memtable(struct walk *w, struct memtable *m, kv_version version, struct slice key,
                         struct err *err)
{
    struct memevent at = memtable_event_seek(m, version, key);
    struct event gone = {.deleted = true};
    struct packed_cursor bulk;
    int code = 0;
    bulk.at = (struct packed_key){};
    if (memtable_bulk_events(m) > 0 && version <= m->bulk->version) {
        gone.row = (struct row){.version = m->bulk->version, .timestamp_ms = m->bulk->timestamp_ms};
        packed_seek(&bulk, &m->bulk->rows[TABLE_KEYS],
                    version == gone.row.version ? key : slice_of(nullptr, 0));
    }
    while ((at.chunk || bulk.at.key.len > 0) && code == 0 && !w->ended) {
        struct memrow *r = at.chunk ? &at.chunk->rows[at.at] : nullptr;
        gone.row.key = bulk.at.key;
        if (r && (gone.row.key.len == 0 || event_precedes(&r->row, &gone.row))) {
            const struct event e = {
                .row = r->row, .deleted = r->deleted, .expired = r->expired, .step = r->step};
            code = read_event(w, e, r, err);
            at = memtable_event_step(at);
        } else {
            gone.expired = bulk.at.expired;
            gone.step = bulk.at.step;
            code = read_event(w, gone, nullptr, err);
            packed_step(&bulk);
        }
    }
    return code;
}

int state_stored_events(struct state *s, struct event_position *at,
                        const struct event_reader *reader, struct err *err)
{
    struct walk w = {.state = s, .at = at, .reader = reader};
    struct memtable *m;
    int code = state_view(s, err);
    if (code == 0 && at->version <= s->base_version)
        code = read_base(&w, err);
    if (code == 0 && !w.ended && at->version <= s->base_version)
        move_to(at, s->base_version + 1);
    TAILQ_FOREACH_REVERSE(m, &s->tables, memtable_queue, tables)
    {
        if (code == 0 && !w.ended)
            code = read_memtable(&w, m, at->version, slice_of(at->key, at->key_len), err);
    }
    if (code == 0 && !w.ended)
        move_to(at, state_version(s) + 1);
    return code;
}

const uint32_t event_visits_default = 512;

int state_events(struct state *s, struct event_position *at, const struct event_reader *reader,
                 struct err *err)
{
    ASSERT(reader->visits_max > 0);
    int code = state_check_past(s, at->version > 0 ? at->version - 1 : 0, err);
    if (code != 0 || at->version > state_version(s))
        return code;
    state_begin(s);
    return state_stored_events(s, at, reader, err);
}

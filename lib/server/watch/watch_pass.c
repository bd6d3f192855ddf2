/*
 * A pass: the part of the watches that runs on the state machine thread. It is limited in time and in
 * bytes, so that entries do not wait for it. It touches no watcher.
 */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/kv/watch/floor.h"
#include "lib/server/watch/watch_pass_internal.h"

struct reading reading_of(struct watch_pass *p, struct state *state, struct event_position *at)
{
    return (struct reading){
        .pass = p, .state = state, .began_us = clock_now_us(), .bytes_max = PASS_BYTES, .at = at};
}

bool reading_is_late(const struct reading *r)
{
    return r->at && r->at->version < r->due;
}

static bool has_room(const struct reading *r)
{
    return r->code == 0 &&
           (r->bytes < r->bytes_max || (reading_is_late(r) && r->bytes < r->pass->most_bytes));
}

bool reading_goes_on(const struct reading *r)
{
    return has_room(r) &&
           clock_now_us() < r->began_us + (reading_is_late(r) ? PASS_OVERTIME * PASS_US : PASS_US);
}

bool reading_takes_more(struct reading *r)
{
    return ++r->taken % PASS_TAKES == 0 ? reading_goes_on(r) : has_room(r);
}

void reading_keep_pace(struct reading *r, kv_version from, kv_version seen)
{
    kv_version now = r->pass->version;
    kv_version due = seen > 0 && seen < now ? from + PASS_PACE * (now - seen) : 0;
    r->due = due > r->due ? due : r->due;
}

/* Returns NULL if the encoder has failed. */
static struct watch_note *note_new(struct reading *r, const struct watch_selection *s,
                                   const struct event *e, bool initial)
{
    struct buf text;
    size_t len, key_len = e->row.key.len;
    buf_init(&text, NOTE_BYTES_MAX);
    buf_append(&text, e->row.key.data, key_len);
    int code = s->encoder(e, s->parts, &text);
    if (code != 0) {
        r->code = err_set(&r->pass->err, ERR_INTERNAL, "an event could not be encoded: %s",
                          err_name(code));
        buf_release(&text);
        return nullptr;
    }
    struct watch_note *n = mem_zalloc(sizeof(*n));
    n->text = buf_take(&text, &len);
    n->text = mem_realloc(n->text, len);
    n->key = slice_of(n->text, key_len);
    n->event = (struct api_watch_event){.version = e->row.version,
                                        .timestamp_ms = e->row.timestamp_ms,
                                        .step = e->step,
                                        .deleted = e->deleted,
                                        .initial = initial,
                                        .encoded = slice_of(n->text + key_len, len - key_len)};
    n->bytes = sizeof(*n) + mem_footprint(len);
    r->bytes += n->bytes;
    return n;
}

void reading_next_event(struct reading *r, const struct event *e)
{
    r->event = e;
    r->form_count = 0;
}

static struct watch_note *note_for(struct reading *r, const struct watch_selection *s, bool initial)
{
    for (size_t i = 0; i < r->form_count; i++)
        if (r->forms[i].of->encoder == s->encoder && r->forms[i].of->parts == s->parts)
            return r->forms[i].note;
    struct watch_note *n = note_new(r, s, r->event, initial);
    if (r->form_count < PASS_FORMS) {
        r->forms[r->form_count].of = s;
        r->forms[r->form_count++].note = n;
    }
    return n;
}

static void append(struct reading *r, struct watch_feed *f, struct watch_note *n)
{
    struct watch_link *link = mem_zalloc(sizeof(*link));
    link->note = n;
    n->links++;
    *(f->fresh ? &f->fresh_last->next : &f->fresh) = link;
    f->fresh_last = link;
    r->bytes += sizeof(*link);
}

/* ---- the live read ---- */

static void add_parts(void *reading, struct watch_feed *f)
{
    ((struct reading *)reading)->parts |= f->selection.parts;
}

static unsigned live_wants(void *reading, struct slice key)
{
    struct reading *r = reading;
    r->parts = EVENT_SKIP;
    watch_index_visit(r->pass->tree, key, add_parts, r);
    return r->parts;
}

static void give_event(void *reading, struct watch_feed *f)
{
    struct reading *r = reading;
    struct watch_note *n = note_for(r, &f->selection, false);
    if (!n)
        return;
    append(r, f, n);
    if (!f->touched)
        LIST_INSERT_HEAD(&r->pass->touched, f, touched_link);
    f->touched = true;
    f->touched_version = n->event.version;
}

static bool live_take(void *reading, const struct event *e)
{
    struct reading *r = reading;
    reading_next_event(r, e);
    watch_index_visit(r->pass->tree, e->row.key, give_event, r);
    return reading_takes_more(r);
}

static int read_live(struct watch_pass *p, struct state *state, kv_version seen)
{
    struct reading r = reading_of(p, state, &p->live);
    const struct event_reader reader = {&r, live_wants, live_take, event_visits_default};
    int code = 0;
    reading_keep_pace(&r, p->live.version, seen);
    for (bool more = true; more && code == 0 && p->live.version <= p->version;
         more = reading_goes_on(&r))
        code = state_events(state, &p->live, &reader, &p->err);
    return code ? code : r.code;
}

/* ---- slices ---- */

int pass_report(struct watch_pass *p, int code)
{
    return code == ERR_CORRUPT ? member_read_damaged(p->member, &p->err) : code;
}

void pass_slice_begin(const struct watch_pass *p, struct watch_feed *f)
{
    f->was_read = true;
    f->seen = p->version;
    f->slice_bytes = 0;
    f->code = 0;
}

bool pass_slice_add(struct reading *r, struct watch_feed *f)
{
    const struct event *e = r->event;
    unsigned parts = f->selection.parts;
    size_t bytes = (parts & EVENT_VALUE ? e->row.value.len : 0) +
                   (parts & EVENT_FORMER ? e->former.value.len : 0);
    if (!f->end.initial && e->row.version > f->end.version)
        watch_cursor_set(&f->end, e->row.version, slice_str(""));
    f->needs_space = !r->pass->has_space && bytes > LARGE_BYTES;
    struct watch_note *n = f->needs_space ? nullptr : note_for(r, &f->selection, f->end.initial);
    if (!n)
        return false;
    append(r, f, n);
    f->slice_bytes += n->bytes + sizeof(struct watch_link);
    watch_cursor_set(&f->end, f->end.version, e->row.key);
    return true;
}

/* ---- the slices that are read alone ---- */

static int take_row(void *reading, const struct row *row)
{
    struct reading *r = reading;
    const struct event e = {.row = *row};
    reading_next_event(r, &e);
    bool taken = pass_slice_add(r, r->feed);
    r->event = nullptr;
    return taken ? 0 : ERR_AGAIN;
}

static struct bridge *bridge_for(const struct watch_feed *f)
{
    const struct watch_selection *s = &f->selection;
    return bridge_new(&(struct bridge_query){.low = s->low,
                                             .high = s->high,
                                             .one_key = watch_selects_one_key(s),
                                             .ignores_puts = f->ignores_puts,
                                             .takes_row = f->etcd,
                                             .from = f->end.version,
                                             .visits_max = PASS_VISITS});
}

/* Moves a position past the floor. A former owner of the keys cannot, because it purges their rows. */
static int read_trimmed(struct reading *r)
{
    struct watch_feed *f = r->feed;
    struct bridge_end end;
    int code = ERR_AGAIN;
    if (f->until != WATCH_ENDLESS)
        return ERR_COMPACTED;
    if (!f->bridge)
        f->bridge = bridge_for(f);
    for (bool more = true; more && code == ERR_AGAIN; more = reading_goes_on(r))
        code = bridge_step(f->bridge, r->state, &end, &r->pass->err);
    if (code != 0)
        return code == ERR_AGAIN ? 0 : code;
    const struct slice passed = slice_of(f->end.key.data, f->end.key.len);
    bool owed = end.row.version > 0 && slice_compare(end.row.key, passed) > 0;
    if (owed && (f->selection.parts & EVENT_FORMER) && end.row.created != end.row.version)
        return ERR_COMPACTED;
    if (!owed || take_row(r, &end.row) == 0)
        watch_cursor_set(&f->end, end.next, slice_str(""));
    bridge_free(f->bridge);
    f->bridge = nullptr;
    return 0;
}

/* Reads a page of the initial state. */
static int read_state(struct reading *r)
{
    struct watch_feed *f = r->feed;
    const struct watch_selection *s = &f->selection;
    uint8_t after[LIMIT_KEY_BYTES];
    struct buf visited;
    struct row row;
    bool more = false;
    int code;
    buf_init(&visited, LIMIT_KEY_BYTES);
    memcpy(after, f->end.key.data, f->end.key.len);
    const struct state_scan scan = {.start = s->low,
                                    .end = s->high,
                                    .after = slice_of(after, f->end.key.len),
                                    .keys_only = !(s->parts & EVENT_VALUE),
                                    .limit = PASS_VISITS,
                                    .bytes_max = (r->bytes_max - r->bytes) / 2,
                                    .at = f->end.version - 1,
                                    .visited = &visited};
    if (watch_selects_one_key(s)) { /* its upper bound may be too long for a scan */
        code = state_get_at(r->state, s->low, scan.at, &row, &r->pass->err);
        code = code == 0 ? take_row(r, &row) : code == ERR_NOT_FOUND ? 0 : code;
    } else {
        code = state_scan(r->state, &scan, take_row, r, &more, &r->pass->err);
    }
    if (code == 0 && !f->needs_space) {
        watch_cursor_set(&f->end, f->end.version, slice_of(visited.data, more ? visited.len : 0));
        f->end.initial = more;
    }
    buf_release(&visited);
    return f->needs_space ? 0 : code;
}

static void read_others(struct watch_pass *p, struct state *state)
{
    struct reading r = reading_of(p, state, nullptr);
    for (uint32_t i = 0; i < p->slice_count; i++) {
        struct watch_feed *f = p->slices[i];
        if (f->was_read || scan_concerns(p, f))
            continue;
        pass_slice_begin(p, f);
        r.feed = f;
        r.code = 0;
        r.bytes_max = r.bytes + (p->slice_bytes < PASS_BYTES ? p->slice_bytes : PASS_BYTES);
        int code = f->end.version > f->until    ? 0
                   : f->end.initial             ? read_state(&r)
                   : f->end.version <= p->floor ? read_trimmed(&r)
                                                : 0;
        f->code = pass_report(p, r.code ? r.code : code);
        if (r.bytes >= PASS_BYTES || clock_now_us() >= r.began_us + PASS_US)
            return;
    }
}

/* Returns false if the slices must wait for another pass. Without the map, a pass yields nothing at all. */
static bool read_shards(struct watch_pass *p, struct state *state)
{
    struct shard_side side = {.map = state_shards(state, &p->err)};
    struct shard_position at;
    if (!side.map || (side.map->move.state == MOVE_INCOMING &&
                      state_shard_side(state, &side, &at, &p->err) != 0)) {
        p->live_code = pass_report(p, p->err.code);
        p->round = 0;
        p->local = false;
        return false;
    }
    p->expecting = side.sealed > 0;
    if (side.map->revision == p->shard_revision)
        return true;
    p->shards = shard_map_new();
    shard_map_copy(p->shards, side.map);
    return false;
}

void watch_pass_evaluate(struct replica_request *handle, struct state *state)
{
    struct watch_pass *p = (struct watch_pass *)handle;
    kv_version seen = p->version;
    p->version = state_version(state);
    p->floor = state_header(state)->floor;
    p->begun = state_header(state)->history_start;
    p->compacted = floor_first_watchable(state_header(state));
    p->compacted_by_request = state_header(state)->compacted;
    p->is_empty = join_is_possible(state_header(state));
    p->live_code = p->tree ? pass_report(p, read_live(p, state, seen)) : 0;
    const bool unsharded = state_header(state)->shard_revision == 0 && p->shard_revision == 0;
    if (unsharded || read_shards(p, state)) {
        scan_read(p, state);
        read_others(p, state);
    }
}

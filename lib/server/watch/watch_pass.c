/*
 * A pass: the part of the watches that runs on the state machine thread. It is limited in time and in
 * bytes, so that entries do not wait for it. It touches no watcher.
 */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/server/watch/watch_feed_internal.h"

enum {
    /* The live read has these limits, and all slices together have them again. */
    PASS_US = 2000,
    PASS_BYTES = 1 << 20,
    PASS_VISITS = 512, /* events or keys between looks at the clock, if none of them is wanted */
    PASS_TAKES = 32,   /* the same for events that are wanted */
    PASS_FORMS = 16,   /* the forms of one event that are remembered, to be shared */
    LARGE_BYTES = 16 << 10,
    NOTE_BYTES_MAX = 13 * LIMIT_VALUE_BYTES_CEILING, /* two values, with every byte escaped */
};

struct reading {
    struct watch_pass *pass;
    struct state *state;
    uint64_t until_us;
    size_t bytes, bytes_max;
    unsigned taken;
    int code; /* of an encoder */

    struct watch_feed *feed; /* that of a slice */
    const struct event *event;
    unsigned parts;
    size_t form_count;
    struct {
        const struct watch_selection *of;
        struct watch_note *note;
    } forms[PASS_FORMS];
};

static bool goes_on(const struct reading *r)
{
    return r->code == 0 && r->bytes < r->bytes_max && clock_now_us() < r->until_us;
}

static bool takes_more(struct reading *r)
{
    return ++r->taken % PASS_TAKES == 0 ? goes_on(r) : r->code == 0 && r->bytes < r->bytes_max;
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
        return NULL;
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

static struct watch_note *note_for(struct reading *r, const struct watch_selection *s)
{
    for (size_t i = 0; i < r->form_count; i++)
        if (r->forms[i].of->encoder == s->encoder && r->forms[i].of->parts == s->parts)
            return r->forms[i].note;
    struct watch_note *n = note_new(r, s, r->event, false);
    if (r->form_count < PASS_FORMS) {
        r->forms[r->form_count].of = s;
        r->forms[r->form_count++].note = n;
    }
    return n;
}

static void give_event(void *reading, struct watch_feed *f)
{
    struct reading *r = reading;
    struct watch_note *n = note_for(r, &f->selection);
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
    r->event = e;
    r->form_count = 0;
    watch_index_visit(r->pass->tree, e->row.key, give_event, r);
    return takes_more(r);
}

static int read_live(struct reading *r)
{
    const struct event_reader reader = {r, live_wants, live_take, PASS_VISITS};
    struct watch_pass *p = r->pass;
    int code = 0;
    for (bool more = true; more && code == 0 && p->live.version <= p->version; more = goes_on(r))
        code = state_events(r->state, &p->live, &reader, &p->err);
    return code ? code : r->code;
}

/* ---- slices ---- */

/* Returns false if the event was not taken. */
static bool slice_add(struct reading *r, const struct event *e)
{
    struct watch_feed *f = r->feed;
    unsigned parts = f->selection.parts;
    size_t bytes = (parts & EVENT_VALUE ? e->row.value.len : 0) +
                   (parts & EVENT_FORMER ? e->former.value.len : 0);
    if (!f->end.initial && e->row.version > f->end.version)
        watch_cursor_set(&f->end, e->row.version, slice_str(""));
    f->needs_space = !r->pass->has_space && bytes > LARGE_BYTES;
    struct watch_note *n = f->needs_space ? NULL : note_new(r, &f->selection, e, f->end.initial);
    if (!n)
        return false;
    append(r, f, n);
    watch_cursor_set(&f->end, f->end.version, e->row.key);
    return true;
}

static unsigned slice_wants(void *reading, struct slice key)
{
    const struct watch_selection *s = &((struct reading *)reading)->feed->selection;
    return watch_selects(s, key) ? s->parts : EVENT_SKIP;
}

static bool slice_take(void *reading, const struct event *e)
{
    struct reading *r = reading;
    return e->row.version <= r->feed->until && slice_add(r, e) && takes_more(r);
}

static int read_history(struct reading *r)
{
    const struct event_reader reader = {r, slice_wants, slice_take, PASS_VISITS};
    struct watch_feed *f = r->feed;
    kv_version last = f->until < r->pass->version ? f->until : r->pass->version;
    struct event_position at;
    int code = 0;
    at.version = f->end.version;
    at.key_len = (uint32_t)f->end.key.len;
    memcpy(at.key, f->end.key.data, at.key_len);
    for (bool more = true; more && code == 0 && at.version <= last;
         more = !f->needs_space && goes_on(r))
        code = state_events(r->state, &at, &reader, &r->pass->err);
    if (at.version > f->until)
        at = (struct event_position){.version = f->until + 1};
    if (code == 0 && !f->needs_space)
        watch_cursor_set(&f->end, at.version, slice_of(at.key, at.key_len));
    return code;
}

static int take_row(void *reading, const struct row *row)
{
    return slice_add(reading, &(struct event){.row = *row}) ? 0 : ERR_AGAIN;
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
    for (bool more = true; more && code == ERR_AGAIN; more = goes_on(r))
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
    f->bridge = NULL;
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
                                    .bytes_max = r->pass->slice_bytes / 2,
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

static void check_fatal(struct watch_pass *p, int code)
{
    if (code == ERR_CORRUPT)
        member_fatal(p->member, &p->err);
}

static void read_slices(struct reading *r)
{
    struct watch_pass *p = r->pass;
    for (bool more = true; more && p->slices_read < p->slice_count;
         more = r->bytes < PASS_BYTES && clock_now_us() < r->until_us) {
        struct watch_feed *f = p->slices[p->slices_read++];
        r->feed = f;
        r->code = 0;
        r->taken = 0;
        r->bytes_max = r->bytes + p->slice_bytes;
        int code = f->end.version > f->until    ? 0
                   : f->end.initial             ? read_state(r)
                   : f->end.version <= p->floor ? read_trimmed(r)
                                                : read_history(r);
        f->code = r->code ? r->code : code;
        check_fatal(p, f->code);
    }
}

/* Returns false if the slices must wait for another pass. Without the map, a pass yields nothing at all. */
static bool read_shards(struct watch_pass *p, struct state *state)
{
    struct shard_side side = {.map = state_shards(state, &p->err)};
    struct shard_position at;
    if (!side.map || (side.map->move.state == MOVE_INCOMING &&
                      state_shard_side(state, &side, &at, &p->err) != 0)) {
        p->live_code = p->err.code;
        p->round = 0;
        check_fatal(p, p->live_code);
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
    struct reading r = {.pass = p, .state = state, .bytes_max = PASS_BYTES};
    p->version = state_version(state);
    p->floor = state_header(state)->floor;
    p->begun = state_header(state)->begun;
    p->compacted = state_compacted(state_header(state));
    /* A standby's history begins at the version of its copy, which may have had events at the source. */
    if (state_header(state)->revision > 0 && p->compacted == p->floor)
        p->compacted++;
    p->compacted_by_request = state_header(state)->compacted;
    p->upgraded = state_upgraded(state_header(state));
    r.until_us = clock_now_us() + PASS_US;
    p->live_code = p->tree ? read_live(&r) : 0;
    check_fatal(p, p->live_code);
    r.bytes = 0;
    r.until_us = clock_now_us() + PASS_US;
    if (state_header(state)->shard_revision == 0 || read_shards(p, state))
        read_slices(&r);
}

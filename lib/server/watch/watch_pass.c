/*
 * A pass: the part of the watches that runs on the state machine thread. It is limited in time and in
 * bytes, so that entries do not wait for it. It touches no watcher.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/server/watch/watch_feed_internal.h"

enum {
    /* Each of the three parts of a pass has these limits. */
    PASS_US = 2000,
    PASS_BYTES = 1 << 20,
    /* A scan must pass this many versions for each that was written since its last turn, or else it would never
     * catch up. Until it has, it may take this many times as long, and `most_bytes`. */
    PASS_PACE = 2,
    PASS_OVERTIME = 8,
    PASS_FAIRNESS = 4, /* one in so many scans begins with the feed that has waited longest */
    CUT_SHARE = 16,    /* a scan has found little if it has filled less than this part of a pass */
    PASS_VISITS = 512, /* events or keys between looks at the clock, if none of them is wanted */
    PASS_TAKES = 32,   /* the same for events that are wanted */
    PASS_FORMS = 16,   /* the forms of one event that are remembered, to be shared */
    LARGE_BYTES = 16 << 10,
    NOTE_BYTES_MAX = 13 * LIMIT_VALUE_BYTES_CEILING, /* two values, with every byte escaped */
};

struct reading {
    struct watch_pass *pass;
    struct state *state;
    uint64_t began_us;
    size_t bytes, bytes_max;
    unsigned taken;
    int code; /* of an encoder */

    struct event_position *at; /* of a scan; otherwise NULL */
    kv_version due;            /* the version that it must reach */
    /* The private feeds of a scan, in the order of their positions. Those before `joined` are in the tree. */
    struct watch_feed **feeds, *tree;
    uint32_t count, joined, scanning;

    struct watch_feed *feed; /* that of a slice which is read alone */
    const struct event *event;
    unsigned parts;
    size_t form_count;
    struct {
        const struct watch_selection *of;
        struct watch_note *note;
    } forms[PASS_FORMS];
};

static struct reading reading_of(struct watch_pass *p, struct state *state,
                                 struct event_position *at)
{
    return (struct reading){
        .pass = p, .state = state, .began_us = clock_now_us(), .bytes_max = PASS_BYTES, .at = at};
}

static bool is_late(const struct reading *r)
{
    return r->at && r->at->version < r->due;
}

static bool has_room(const struct reading *r)
{
    return r->code == 0 &&
           (r->bytes < r->bytes_max || (is_late(r) && r->bytes < r->pass->most_bytes));
}

static bool goes_on(const struct reading *r)
{
    return has_room(r) &&
           clock_now_us() < r->began_us + (is_late(r) ? PASS_OVERTIME * PASS_US : PASS_US);
}

static bool takes_more(struct reading *r)
{
    return ++r->taken % PASS_TAKES == 0 ? goes_on(r) : has_room(r);
}

/* `seen` is the state's version at the reader's last turn, or 0. */
static void keep_pace(struct reading *r, kv_version from, kv_version seen)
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

static void next_event(struct reading *r, const struct event *e)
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
    next_event(r, e);
    watch_index_visit(r->pass->tree, e->row.key, give_event, r);
    return takes_more(r);
}

static int read_live(struct watch_pass *p, struct state *state, kv_version seen)
{
    struct reading r = reading_of(p, state, &p->live);
    const struct event_reader reader = {&r, live_wants, live_take, PASS_VISITS};
    int code = 0;
    keep_pace(&r, p->live.version, seen);
    for (bool more = true; more && code == 0 && p->live.version <= p->version; more = goes_on(&r))
        code = state_events(state, &p->live, &reader, &p->err);
    return code ? code : r.code;
}

/* ---- slices ---- */

static void check_fatal(struct watch_pass *p, int code)
{
    if (code == ERR_CORRUPT)
        member_fatal(p->member, &p->err);
}

static void slice_begin(const struct watch_pass *p, struct watch_feed *f)
{
    f->was_read = true;
    f->seen = p->version;
    f->slice_bytes = 0;
    f->code = 0;
}

/* Returns false if the present event was not taken. */
static bool slice_add(struct reading *r, struct watch_feed *f)
{
    const struct event *e = r->event;
    unsigned parts = f->selection.parts;
    size_t bytes = (parts & EVENT_VALUE ? e->row.value.len : 0) +
                   (parts & EVENT_FORMER ? e->former.value.len : 0);
    if (!f->end.initial && e->row.version > f->end.version)
        watch_cursor_set(&f->end, e->row.version, slice_str(""));
    f->needs_space = !r->pass->has_space && bytes > LARGE_BYTES;
    struct watch_note *n = f->needs_space ? NULL : note_for(r, &f->selection, f->end.initial);
    if (!n)
        return false;
    append(r, f, n);
    f->slice_bytes += n->bytes + sizeof(struct watch_link);
    watch_cursor_set(&f->end, f->end.version, e->row.key);
    return true;
}

/* ---- slices of the history, which one scan reads for all feeds ---- */

static int compare_position(const struct watch_cursor *c, kv_version version, struct slice key)
{
    if (c->version != version)
        return c->version < version ? -1 : 1;
    return slice_compare(slice_of(c->key.data, c->key.len), key);
}

static int by_position(const void *one, const void *other)
{
    const struct watch_feed *a = *(struct watch_feed *const *)one,
                            *b = *(struct watch_feed *const *)other;
    return compare_position(&a->end, b->end.version, slice_of(b->end.key.data, b->end.key.len));
}

/* Adds the feeds whose position lies before that of the scan, and if `also_at`, those at it. */
static void join_scan(struct reading *r, bool also_at)
{
    const struct slice key = slice_of(r->at->key, r->at->key_len);
    for (; r->joined < r->count; r->joined++) {
        struct watch_feed *f = r->feeds[r->joined];
        if (compare_position(&f->end, r->at->version, key) >= (also_at ? 1 : 0))
            return;
        keep_pace(r, f->end.version, f->seen);
        slice_begin(r->pass, f);
        f->scanning = true;
        r->scanning++;
        r->tree = watch_index_insert(r->tree, f);
    }
}

/* The feed has all events before the scan's version, and those of that version up to `key`. */
static void leave_scan(struct reading *r, struct watch_feed *f, struct slice key)
{
    if (r->at->version > f->until)
        watch_cursor_set(&f->end, f->until + 1, slice_str(""));
    else if (compare_position(&f->end, r->at->version, key) < 0)
        watch_cursor_set(&f->end, r->at->version, key);
    f->scanning = false;
    r->scanning--;
}

static void feed_wants(void *reading, struct watch_feed *f)
{
    struct reading *r = reading;
    if (f->scanning && (r->at->version > f->until || f->slice_bytes >= r->pass->slice_bytes))
        leave_scan(r, f, slice_str(""));
    r->parts |= f->scanning ? f->selection.parts : EVENT_SKIP;
}

static unsigned scan_wants(void *reading, struct slice key)
{
    struct reading *r = reading;
    join_scan(r, false);
    r->parts = EVENT_SKIP;
    watch_index_visit(r->tree, key, feed_wants, r);
    return r->parts;
}

static void feed_takes(void *reading, struct watch_feed *f)
{
    struct reading *r = reading;
    if (f->scanning && !slice_add(r, f) && f->needs_space)
        leave_scan(r, f, slice_str(""));
}

static bool scan_take(void *reading, const struct event *e)
{
    struct reading *r = reading;
    next_event(r, e);
    watch_index_visit(r->tree, e->row.key, feed_takes, r);
    return takes_more(r);
}

/* The scan jumps to the next feed whenever it has none left. */
static int scan_history(struct reading *r)
{
    const struct event_reader reader = {r, scan_wants, scan_take, PASS_VISITS};
    int code = 0;
    do {
        if (r->scanning == 0) {
            const struct watch_cursor *next = &r->feeds[r->joined]->end;
            r->at->version = next->version;
            r->at->key_len = (uint32_t)next->key.len;
            memcpy(r->at->key, next->key.data, next->key.len);
            join_scan(r, true);
        }
        code = state_events(r->state, r->at, &reader, &r->pass->err);
        if (code == 0)
            join_scan(r, true);
    } while (code == 0 && r->at->version <= r->pass->version &&
             (r->scanning > 0 || r->joined < r->count) && goes_on(r));
    return r->code ? r->code : code;
}

static bool is_in_history(const struct watch_pass *p, const struct watch_feed *f)
{
    return !f->end.initial && f->end.version > p->floor && f->end.version <= f->until &&
           f->end.version <= p->version;
}

/* Most scans begin with the feed that is furthest behind, so that it reaches the others, and shares their scans. */
static void read_history(struct watch_pass *p, struct state *state)
{
    struct watch_feed *feeds[WATCH_PASS_SLICES];
    struct event_position at;
    struct reading r = reading_of(p, state, &at);
    r.feeds = feeds;
    for (uint32_t i = 0; i < p->slice_count; i++)
        if (is_in_history(p, p->slices[i]))
            feeds[r.count++] = p->slices[i];
    if (r.count == 0)
        return;
    struct watch_feed *oldest = feeds[0];
    qsort(feeds, r.count, sizeof(struct watch_feed *), by_position);
    if (++p->scans % PASS_FAIRNESS == 0)
        while (by_position(&feeds[r.joined], &oldest) < 0)
            r.joined++;
    int code = scan_history(&r);
    check_fatal(p, code);
    if (code == 0 && r.scanning > 0 && at.version <= p->version && !is_late(&r) &&
        r.bytes < PASS_BYTES / CUT_SHARE)
        p->cut = at.version;
    for (uint32_t i = 0; i < r.joined; i++) {
        if (!feeds[i]->scanning)
            continue;
        feeds[i]->code = code;
        feeds[i]->scanning = false;
        if (code == 0)
            leave_scan(&r, feeds[i], slice_of(at.key, at.key_len));
    }
}

/* ---- the slices that are read alone ---- */

static int take_row(void *reading, const struct row *row)
{
    struct reading *r = reading;
    const struct event e = {.row = *row};
    next_event(r, &e);
    return slice_add(r, r->feed) ? 0 : ERR_AGAIN;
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
    struct reading r = reading_of(p, state, NULL);
    for (uint32_t i = 0; i < p->slice_count; i++) {
        struct watch_feed *f = p->slices[i];
        if (f->was_read || is_in_history(p, f))
            continue;
        slice_begin(p, f);
        r.feed = f;
        r.code = 0;
        r.bytes_max = r.bytes + (p->slice_bytes < PASS_BYTES ? p->slice_bytes : PASS_BYTES);
        int code = f->end.version > f->until    ? 0
                   : f->end.initial             ? read_state(&r)
                   : f->end.version <= p->floor ? read_trimmed(&r)
                                                : 0;
        f->code = r.code ? r.code : code;
        check_fatal(p, f->code);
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
    kv_version seen = p->version;
    p->version = state_version(state);
    p->floor = state_header(state)->floor;
    p->begun = state_header(state)->begun;
    p->compacted = state_compacted(state_header(state));
    /* A standby's history begins at the version of its copy, which may have had events at the source. */
    if (state_header(state)->revision > 0 && p->compacted == p->floor)
        p->compacted++;
    p->compacted_by_request = state_header(state)->compacted;
    p->upgraded = state_upgraded(state_header(state));
    p->live_code = p->tree ? read_live(p, state, seen) : 0;
    check_fatal(p, p->live_code);
    if (state_header(state)->shard_revision == 0 || read_shards(p, state)) {
        read_history(p, state);
        read_others(p, state);
    }
}

/* Reads the slices of the history for all private feeds of a pass, in one scan. */
#include <stdlib.h>
#include <string.h>

#include "lib/server/watch/watch_pass_internal.h"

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
        reading_keep_pace(r, f->end.version, f->seen);
        pass_slice_begin(r->pass, f);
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
    if (f->scanning && !pass_slice_add(r, f) && f->needs_space)
        leave_scan(r, f, slice_str(""));
}

static bool scan_take(void *reading, const struct event *e)
{
    struct reading *r = reading;
    reading_next_event(r, e);
    watch_index_visit(r->tree, e->row.key, feed_takes, r);
    return reading_takes_more(r);
}

/* The scan jumps to the next feed whenever it has none left. */
static int scan_history(struct reading *r)
{
    const struct event_reader reader = {r, scan_wants, scan_take, event_visits_default};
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
             (r->scanning > 0 || r->joined < r->count) && reading_goes_on(r));
    return r->code ? r->code : code;
}

bool scan_concerns(const struct watch_pass *p, const struct watch_feed *f)
{
    return !f->end.initial && f->end.version > p->floor && f->end.version <= f->until &&
           f->end.version <= p->version;
}

void scan_read(struct watch_pass *p, struct state *state)
{
    struct watch_feed *feeds[WATCH_PASS_SLICES];
    struct event_position at;
    struct reading r = reading_of(p, state, &at);
    r.feeds = feeds;
    struct watch_feed *oldest = nullptr;
    for (uint32_t i = 0; i < p->slice_count; i++) {
        if (!scan_concerns(p, p->slices[i]))
            continue;
        if (oldest && (oldest->scans_alone || p->slices[i]->scans_alone))
            continue;
        oldest = oldest ? oldest : p->slices[i];
        feeds[r.count++] = p->slices[i];
    }
    if (!oldest)
        return;
    qsort(feeds, r.count, sizeof(struct watch_feed *), by_position);
    if (++p->scans % PASS_FAIRNESS == 0)
        while (by_position(&feeds[r.joined], &oldest) < 0)
            r.joined++;
    int code = scan_history(&r);
    const bool spoilt =
        code == ERR_CORRUPT && r.joined > 1; /* perhaps by a value that only one wants */
    code = pass_report(p, code);
    if (code == 0 && r.scanning > 0 && at.version <= p->version && !reading_is_late(&r) &&
        r.bytes < PASS_BYTES / CUT_SHARE)
        p->cut = at.version;
    for (uint32_t i = 0; i < r.joined; i++) {
        if (!feeds[i]->scanning)
            continue;
        feeds[i]->code = spoilt ? ERR_AGAIN : code;
        feeds[i]->scans_alone |= spoilt;
        feeds[i]->scanning = false;
        if (code == 0)
            leave_scan(&r, feeds[i], slice_of(at.key, at.key_len));
    }
}

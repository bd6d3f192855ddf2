#include "lib/archive/time_search.h"

#include <sys/param.h>

#include "lib/archive/log_object.h"
#include "lib/kv/watch/history.h"

/* A cut whose two readings of the clock are far further apart than those of another was made by a jump of that clock. */
enum { JUMP_FACTOR = 4, JUMP_MARGIN_MS = 60000 };

/* The cut with the closest readings. */
struct closest_cut {
    raft_index index;                   /* 0 if the clock has yet to reach the time there */
    uint64_t spread_ms, next_spread_ms; /* its own, and the smallest of the other cuts */
};

struct search {
    uint64_t time_ms;
    struct time_cuts *cuts;
    struct closest_cut *closest;
    uint64_t last_ms;   /* the latest reading */
    raft_index index;   /* the entries up to here have been passed */
    uint64_t newest_ms; /* the highest time among them */
    bool before;        /* the clock had not passed `time_ms` there */
    bool changed;       /* the state may differ from that at the last cut */
};

/* `next_ms` is the reading after the cut, or 0 at the end of the log. */
static void add_cut(struct search *s, uint64_t next_ms)
{
    struct closest_cut *c = s->closest;
    const uint64_t spread_ms = MAX(next_ms, s->time_ms) - MIN(s->last_ms, s->time_ms);
    c->next_spread_ms = MIN(c->next_spread_ms, MAX(c->spread_ms, spread_ms));
    if (spread_ms < c->spread_ms) {
        c->index = next_ms > 0 ? s->index : 0;
        c->spread_ms = spread_ms;
    }
    if (s->cuts->count < TIME_CUTS_MAX)
        s->cuts->indexes[s->cuts->count] = s->index;
    s->cuts->count++;
    s->before = s->changed = false;
}

/* Takes a reading of the clock that follows s->index. Two leaders may differ by TIMELINE_SLACK_MS, as in the history. */
static void pass_time(struct search *s, uint64_t time_ms)
{
    if (time_ms > s->time_ms && s->before)
        add_cut(s, time_ms);
    else if (time_ms > 0 && time_ms <= s->time_ms)
        s->before |= s->newest_ms <= s->time_ms ||
                     (s->changed && s->newest_ms > time_ms + TIMELINE_SLACK_MS);
    s->newest_ms = MAX(s->newest_ms, time_ms);
    s->last_ms = time_ms > 0 ? time_ms : s->last_ms;
}

static int pass_entries(struct search *s, struct archive *a, struct object *o, struct err *err)
{
    struct log_reader reader = {};
    struct entry *e;
    int code = log_reader_open(&reader, a, o, err);
    code = code ? code : log_reader_skip(&reader, s->index, err);
    while (code == 0 && (code = log_reader_next(&reader, &e, err)) == 0 && e) {
        const uint64_t time_ms = log_entry_time_ms(e);
        s->changed |= time_ms > 0;
        pass_time(s, time_ms);
        s->changed |= time_ms > 0;
        s->index = e->index;
    }
    pass_time(s, reader.complete_ms);
    log_reader_release(&reader);
    return code;
}

static int pass_object(struct search *s, struct archive *a, struct object *o, struct err *err)
{
    if (s->before ? o->latest_ms > s->time_ms : o->earliest_ms <= s->time_ms)
        return pass_entries(s, a, o, err);
    s->changed |= o->last > s->index;
    s->index = o->last;
    s->last_ms = o->latest_ms > 0 ? o->latest_ms : s->last_ms;
    s->newest_ms = MAX(s->newest_ms, o->latest_ms);
    return 0;
}

static int search_window(struct archive *a, const struct recovery_window *w, uint64_t time_ms,
                         struct time_cuts *cuts, struct closest_cut *closest, struct err *err)
{
    const size_t earlier_cuts = cuts->count;
    struct search s = {.time_ms = time_ms,
                       .cuts = cuts,
                       .closest = closest,
                       .last_ms = w->from_ms,
                       .index = w->bases.at->index,
                       .before = w->from_ms <= time_ms,
                       .changed = true};
    int code = 0;
    for (struct object *o = w->logs.at; code == 0 && o < w->logs.at + w->logs.count; o++)
        if (!o->unusable && o->last >= s.index)
            code = pass_object(&s, a, o, err);
    if (s.before && cuts->count > earlier_cuts) /* the clock has yet to reach the time again */
        add_cut(&s, 0);
    return code;
}

int time_search(struct archive *a, const struct line *l, uint64_t time_ms, struct time_cuts *out,
                struct err *err)
{
    struct closest_cut closest = {0, UINT64_MAX, UINT64_MAX};
    int code = 0;
    out->count = 0;
    for (size_t i = 0; code == 0 && i < l->window_count; i++)
        if (l->windows[i].from_ms <= MAX(time_ms, l->windows[i].bases.at->latest_ms))
            code = search_window(a, &l->windows[i], time_ms, out, &closest, err);
    if (out->count > 1 && closest.next_spread_ms > JUMP_FACTOR * closest.spread_ms + JUMP_MARGIN_MS)
        *out = (struct time_cuts){closest.index > 0, {closest.index}};
    return code;
}

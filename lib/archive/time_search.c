#include "lib/archive/time_search.h"

#include <sys/param.h>

#include "lib/archive/log_object.h"
#include "lib/kv/watch/history.h"

struct search {
    uint64_t time_ms;
    struct time_cuts *cuts;
    raft_index index;   /* the entries up to here have been passed */
    uint64_t newest_ms; /* the highest time among them */
    bool before;        /* the clock had not passed `time_ms` there */
    bool changed;       /* the state may differ from that at the last cut */
};

static void add_cut(struct search *s)
{
    if (s->cuts->count < TIME_CUTS_MAX)
        s->cuts->indexes[s->cuts->count] = s->index;
    s->cuts->count++;
    s->before = s->changed = false;
}

/* Takes a reading of the clock that follows s->index. Two leaders may differ by TIMELINE_SLACK_MS, as in the history. */
static void pass_time(struct search *s, uint64_t time_ms)
{
    if (time_ms > s->time_ms && s->before)
        add_cut(s);
    else if (time_ms > 0 && time_ms <= s->time_ms)
        s->before |= s->newest_ms <= s->time_ms ||
                     (s->changed && s->newest_ms > time_ms + TIMELINE_SLACK_MS);
    s->newest_ms = MAX(s->newest_ms, time_ms);
}

static int pass_entries(struct search *s, struct archive *a, struct object *o, struct err *err)
{
    struct log_reader reader = {0};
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
    s->newest_ms = MAX(s->newest_ms, o->latest_ms);
    return 0;
}

static int search_window(struct archive *a, const struct window *w, uint64_t time_ms,
                         struct time_cuts *cuts, struct err *err)
{
    const size_t earlier_cuts = cuts->count;
    struct search s = {.time_ms = time_ms,
                       .cuts = cuts,
                       .index = w->bases.at->index,
                       .before = w->bases.at->latest_ms <= time_ms,
                       .changed = true};
    int code = 0;
    for (struct object *o = w->logs.at; code == 0 && o < w->logs.at + w->logs.count; o++)
        if (!o->unusable && o->last >= s.index)
            code = pass_object(&s, a, o, err);
    if (s.before && cuts->count > earlier_cuts) /* the clock has yet to reach the time again */
        add_cut(&s);
    return code;
}

int time_search(struct archive *a, const struct line *l, uint64_t time_ms, struct time_cuts *out,
                struct err *err)
{
    int code = 0;
    out->count = 0;
    for (size_t i = 0; code == 0 && i < l->window_count; i++)
        code = search_window(a, &l->windows[i], time_ms, out, err);
    return code;
}

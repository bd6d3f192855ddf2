/*
 * What the entries between two states change, no comparison can judge: a condition may have failed,
 * a write may be a retry. So each state is built again from the nearest earlier one.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/verify/data_internal.h"

struct step {
    const struct data_directory *from, *to;
    const struct finding_sink *sink;
};

static bool is_whole(const struct data_directory *d)
{
    return d->has_state && d->states[0].facts.whole && d->log.whole;
}

/* NULL: there is none, or one before it in `all` has the same state, and stands for it. */
static const struct data_directory *nearest_earlier(const struct data_directory *all, size_t count,
                                                    const struct data_directory *d)
{
    const struct data_directory *nearest = NULL;
    for (const struct data_directory *x = all; x < all + count; x++) {
        if (!is_whole(x) || data_clusters_differ(x, d))
            continue;
        if (x < d && data_applied(x) == data_applied(d) && x->log.base <= d->log.base)
            return NULL;
        if (data_applied(x) < data_applied(d) &&
            (!nearest || data_applied(x) > data_applied(nearest)))
            nearest = x;
    }
    return nearest;
}

static bool changes_between(const struct step *s)
{
    for (raft_index at = data_applied(s->from) + 1; at <= data_applied(s->to); at++) {
        const struct data_line *line = data_line_at(s->to, at);
        if (!line || line->name_count > 0)
            return true;
    }
    return false;
}

static void tell(void *step, enum finding kind, const char *text)
{
    const struct step *s = step;
    if (kind == FINDING_WRONG)
        data_tell(s->sink, kind, "%s; begun with the state of %s", text, s->from->in.shown);
    else if (kind == FINDING_UNKNOWN)
        data_tell(s->sink, FINDING_NOTE,
                  "%s and %s: what the entries between their states change is not compared: %s",
                  s->from->in.shown, s->to->in.shown, text);
}

static void replay(struct step *s, const char *scratch)
{
    const struct finding_sink sink = {.tell = tell, .self = s};
    struct err err = {0};
    if (data_applied(s->from) < s->to->log.base) {
        tell(s, FINDING_UNKNOWN, "the log of the second does not have them all");
        return;
    }
    size_t room = strlen(s->from->in.shown) + sizeof(s->from->states[0].file) + 1;
    char *file = mem_alloc(room);
    snprintf(file, room, "%s/%s", s->from->in.shown, s->from->states[0].file);
    if (verify_replay(s->to->in.shown, file, scratch, &sink, &err) != 0)
        tell(s, FINDING_UNKNOWN, err.text);
    mem_free(file);
}

void data_replay_between(const struct data_directory *all, size_t count, const char *scratch,
                         const struct finding_sink *sink)
{
    for (const struct data_directory *d = all; d < all + count; d++) {
        struct step s = {.from = nearest_earlier(all, count, d), .to = d, .sink = sink};
        if (is_whole(d) && s.from && changes_between(&s))
            replay(&s, scratch);
    }
}

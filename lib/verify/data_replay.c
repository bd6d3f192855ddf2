/*
 * Checks each state by replaying the log. Comparing two states cannot check the keys that the
 * entries between them touch, because a condition may have failed or a write may have been a
 * retry, nor the leases, lock queues and history. Each state is therefore rebuilt from the nearest earlier one, and the earliest from an
 * empty state, using any log that has the entries.
 */
#include "lib/base/mem.h"
#include "lib/verify/data_internal.h"
#include "lib/verify/replay_internal.h"
#include "lib/verify/scratch_internal.h"

struct step {
    const struct data_directory *all, *end;
    const struct data_directory *from, *to; /* `from` is NULL for the empty state */
    const struct finding_sink *sink;
};

static bool is_usable(const struct step *s, const struct data_directory *d)
{
    return d->has_state && d->states[0].facts.whole && d->log.whole &&
           !data_clusters_differ(d, s->to);
}

/* Sets `s->from` to the nearest earlier state. Returns false if no replay is needed, because a
 * preceding directory has a state at the same index, with which this one was compared. */
static bool find_earlier(struct step *s)
{
    for (const struct data_directory *d = s->all; d < s->end; d++) {
        if (!is_usable(s, d))
            continue;
        if (d < s->to && data_applied(d) == data_applied(s->to))
            return false;
        if (data_applied(d) < data_applied(s->to) &&
            data_applied(d) > (s->from ? data_applied(s->from) : 0))
            s->from = d;
    }
    return true;
}

static raft_index begin_of(const struct step *s)
{
    return s->from ? data_applied(s->from) : 0;
}

static bool has_entries(const struct step *s, const struct data_directory *d)
{
    const struct kv_facts *to = &s->to->states[0].facts;
    return is_usable(s, d) && d->log.base <= begin_of(s) && data_line_at(d, to->applied) &&
           data_term_at(d, to->applied) == to->applied_term;
}

/* Returns a directory whose log has the entries, or NULL. The state's own directory is
 * preferred, because that saves a copy. */
static const struct data_directory *find_log(const struct step *s)
{
    if (has_entries(s, s->to))
        return s->to;
    for (const struct data_directory *d = s->all; d < s->end; d++)
        if (has_entries(s, d))
            return d;
    return nullptr;
}

static bool changes_anything(const struct step *s, const struct data_directory *log)
{
    for (raft_index at = begin_of(s) + 1; at <= data_applied(s->to); at++) {
        const struct data_line *line = data_line_at(log, at);
        if (!line || line->is_command)
            return true;
    }
    return false;
}

static void tell(void *step, enum finding kind, const char *text)
{
    const struct step *s = step;
    if (kind == FINDING_WRONG && s->from)
        data_tell(s->sink, kind,
                  "%s; the replay began with the state of %s, which may be the wrong one instead",
                  text, s->from->in.shown);
    else if (kind == FINDING_WRONG)
        s->sink->tell(s->sink->self, kind, text);
    else if (kind == FINDING_UNKNOWN)
        data_tell(s->sink, FINDING_NOTE, "%s: its state could not be checked by replay: %s",
                  s->to->in.shown, text);
}

static void replay(struct step *s, const struct data_directory *log, const char *scratch)
{
    const struct finding_sink sink = {.tell = tell, .self = s};
    struct replay_inputs inputs = {.path = log->in.shown};
    struct err err = {};
    char *from = s->from ? path_join(s->from->in.shown, s->from->states[0].file) : nullptr;
    inputs.from = from;
    if (log != s->to) {
        inputs.found_path = s->to->in.shown;
        inputs.found_file = s->to->states[0].file;
    }
    if (replay_run(&inputs, scratch, &sink, &err) != 0)
        tell(s, FINDING_UNKNOWN, err.text);
    mem_free(from);
}

void data_replay(const struct data_directory *all, size_t count, const char *scratch,
                 const struct finding_sink *sink)
{
    for (size_t i = 0; i < count; i++) {
        struct step s = {.all = all, .end = all + count, .to = &all[i], .sink = sink};
        if (!is_usable(&s, s.to) || !find_earlier(&s))
            continue;
        const struct data_directory *log = find_log(&s);
        if (log && changes_anything(&s, log))
            replay(&s, log, scratch);
    }
}

#include "lib/archive/changes.h"

#include <sys/param.h>

#include "lib/archive/rebuild.h"
#include "lib/base/history_point.h"
#include "lib/kv/auth/auth.h"
#include "lib/kv/watch/history.h"

struct lister {
    const struct changes_request *request;
    struct rebuild rebuild;
    struct auth *users;
    struct buf user_changes;
    struct archived_change change; /* of the present entry */
    struct event_position position;
    int code;
    struct err *err;
};

static bool precedes(kv_version version, uint64_t time_ms, uint64_t point)
{
    return history_point_is_time(point) ? time_ms < history_point_ms(point) : version < point;
}

static bool follows(kv_version version, uint64_t time_ms, uint64_t point)
{
    return point > 0 && !precedes(version, time_ms, point + 1);
}

static void report(struct lister *l, const char *op, struct slice key)
{
    const struct changes_request *q = l->request;
    struct archived_change *c = &l->change;
    c->op = op;
    c->key = key;
    if (l->code == 0 && slice_has_prefix(key, q->prefix) &&
        !precedes(c->version, c->time_ms, q->from) && !follows(c->version, c->time_ms, q->to))
        l->code = q->visit(q->self, c, l->err);
}

/* Format 2 has no events, but each of its commands names its keys. */
static void report_command(struct lister *l, const struct command *c,
                           const struct apply_result *result)
{
    struct slice rest = c->op == COMMAND_BATCH ? c->writes : slice_of(nullptr, 0);
    struct command_write w;
    if (result->status != 0 || result->replayed)
        return;
    if (c->op == COMMAND_PUT || (c->op == COMMAND_DELETE && result->existed))
        report(l, c->op == COMMAND_PUT ? "put" : "delete", c->key);
    for (uint32_t i = 0; command_write_next(&rest, &w); i++)
        if (w.op == COMMAND_PUT || batch_existed(result->batch_existed, i))
            report(l, w.op == COMMAND_PUT ? "put" : "delete", w.key);
}

static unsigned wants_key(void *, struct slice)
{
    return EVENT_KEY;
}

static bool report_event(void *lister, const struct event *e)
{
    struct lister *l = lister;
    l->change.version = e->row.version;
    report(l, e->expired ? "expire" : e->deleted ? "delete" : "put", e->row.key);
    return l->code == 0;
}

static int report_events(struct lister *l, struct state *state, const struct command *c,
                         struct err *err)
{
    const struct event_reader reader = {l, wants_key, report_event, UINT32_MAX};
    buf_clear(&l->user_changes);
    int code = state_auth_changes(state, &l->user_changes, err);
    if (code != 0)
        return code;
    auth_update(l->users, slice_of(l->user_changes.data, l->user_changes.len));
    const struct auth_user *user = auth_user(l->users, c->who.user);
    l->change.user = user ? user->name : "";
    l->position.version = MAX(l->rebuild.version, state_header(state)->floor) + 1;
    l->position.key_len = 0;
    while (code == 0 && l->code == 0 && l->position.version <= state_version(state))
        code = state_events(state, &l->position, &reader, err);
    return code;
}

/* The keys that a shard deletes after a move still exist in the store. */
static int list_entry(void *lister, struct state *state, const struct entry *e,
                      const struct apply_result *result, bool *enough, struct err *err)
{
    struct lister *l = lister;
    struct command c;
    int code = 0;
    if (e->kind != RAFT_NORMAL || command_decode(slice_of(e->data, e->size), &c, nullptr) != 0 ||
        c.op == COMMAND_SHARD)
        return 0;
    l->change = (struct archived_change){result->present, c.wall_ms, .user = ""};
    if (state_upgraded(state_header(state)))
        code = report_events(l, state, &c, err);
    else
        report_command(l, &c, result);
    *enough = follows(result->present, 0, l->request->to);
    return code ? code : l->code;
}

/* Returns the end of the last object that may have an entry up to a time. */
static raft_index last_wanted(const struct recovery_window *w, uint64_t to)
{
    raft_index last = 0;
    for (const struct object *o = w->logs.at; o < w->logs.at + w->logs.count; o++)
        if (!follows(w->bases.at->version, o->earliest_ms, to))
            last = MAX(last, o->last);
    return last;
}

bool archive_changes_overlap(const struct recovery_window *w, const struct changes_request *request)
{
    return last_wanted(w, request->to) >= w->bases.at->index &&
           !precedes(w->last_version + (w->last - w->versioned), w->until_ms + 1, request->from);
}

int archive_changes_visit(struct archive *a, const struct line *l, const struct recovery_window *w,
                          const struct changes_request *request, struct err *err)
{
    struct lister lister = {.request = request, .users = auth_new(), .err = err};
    struct object *base = w->bases.at;
    for (struct object *o = base;
         o < w->bases.at + w->bases.count && precedes(o->version, o->latest_ms, request->from); o++)
        base = o->unusable ? base : o;
    lister.rebuild =
        (struct rebuild){.archive = a, .line = l, .applied = list_entry, .self = &lister};
    buf_init(&lister.user_changes, SIZE_MAX / 8);
    int code = rebuild_open(&lister.rebuild, base, err);
    code = code ? code : rebuild_advance(&lister.rebuild, last_wanted(w, request->to), err);
    rebuild_close(&lister.rebuild);
    buf_release(&lister.user_changes);
    auth_free(lister.users);
    return code;
}

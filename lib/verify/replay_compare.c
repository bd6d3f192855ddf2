/*
 * Compares the contents of two state files at the same index. Both are read as the state machine
 * reads them, because each member decides for itself where it stores a large value, how it packs
 * events, and when it removes those that are not after the floor.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/watch/history.h"
#include "lib/verify/header_internal.h"
#include "lib/verify/replay_internal.h"

enum { TOLD_MAX = 10 };

struct comparison {
    const struct inspection *in;
    const char *file;
    const char *table;  /* the table that is being compared */
    uint64_t differing; /* in that table */
};

/* ---- rows ---- */

[[gnu::format(printf, 3, 4)]] static void key_differs(struct comparison *c, struct slice key,
                                                      const char *fmt, ...);

static void key_differs(struct comparison *c, struct slice key, const char *fmt, ...)
{
    struct err what;
    struct buf shown;
    va_list ap;
    if (c->differing++ >= TOLD_MAX)
        return;
    va_start(ap, fmt);
    err_vset(&what, ERR_CORRUPT, fmt, ap);
    va_end(ap);
    buf_init(&shown, 512);
    inspect_show_key(key, &shown);
    inspect_tell(c->in, FINDING_WRONG, c->file, "table %s, key %s: %s", c->table,
                 (const char *)shown.data, what.text);
    buf_release(&shown);
}

/* Reports the total if not all differences were listed, and the error that ended the comparison. */
static void table_end(struct comparison *c, const char *things, int code, const struct err *err)
{
    if (c->differing > TOLD_MAX)
        inspect_tell(c->in, FINDING_WRONG, c->file, "table %s: %" PRIu64 " %s differ in total",
                     c->table, c->differing, things);
    if (code)
        inspect_tell_err(c->in, code == ERR_CORRUPT ? FINDING_WRONG : FINDING_UNKNOWN, err);
    c->differing = 0;
}

/* Returns whether two rows differ, and describes the first difference in `how`. */
static bool rows_differ(struct row found, struct row built, struct err *how)
{
    row_complete(&found);
    row_complete(&built);
    const struct {
        const char *name;
        uint64_t found, built;
    } numbers[] = {
        {"the version", found.version, built.version},
        {"the timestamp", found.timestamp_ms, built.timestamp_ms},
        {"'created'", found.created, built.created},
        {"'writes'", found.writes, built.writes},
        {"the lease", found.lease, built.lease},
    };
    if (found.version == built.version && slice_compare(found.value, built.value) != 0)
        return err_set(
            how, ERR_CORRUPT,
            "the value (%zu bytes) differs from the value (%zu bytes) that version %" PRIu64 " put",
            found.value.len, built.value.len, built.version);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        if (numbers[i].found != numbers[i].built)
            return err_set(how, ERR_CORRUPT,
                           "%s is %" PRIu64 ", but replaying the log gives %" PRIu64,
                           numbers[i].name, numbers[i].found, numbers[i].built);
    return false;
}

/* A cursor over all rows. */
struct walk {
    const struct state_base *base;
    struct row row;
    bool there;
};

static int walk_next(struct walk *w, struct err *err)
{
    int code = w->base->next(w->base->self, &w->row, err);
    w->there = code == 0;
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int walk_begin(struct walk *w, const struct state_base *base, struct err *err)
{
    *w = (struct walk){.base = base};
    int code = base->seek(base->self, (struct slice){}, false, true, err);
    return code ? code : walk_next(w, err);
}

static void rows_compare(struct comparison *c, const char *table, const struct state_base *found,
                         const struct state_base *built)
{
    struct walk x, y;
    struct err err = {}, how;
    int code = walk_begin(&x, found, &err);
    if (code == 0)
        code = walk_begin(&y, built, &err);
    c->table = table;
    while (code == 0 && (x.there || y.there)) {
        int order = !x.there ? 1 : !y.there ? -1 : slice_compare(x.row.key, y.row.key);
        if (order < 0)
            key_differs(c, x.row.key,
                        "exists with version %" PRIu64 ", but replaying the log gives no such key",
                        x.row.version);
        else if (order > 0)
            key_differs(c, y.row.key, "missing, although version %" PRIu64 " puts it",
                        y.row.version);
        else if (rows_differ(x.row, y.row, &how))
            key_differs(c, x.row.key, "%s", how.text);
        if (order <= 0)
            code = walk_next(&x, &err);
        if (code == 0 && order >= 0)
            code = walk_next(&y, &err);
    }
    table_end(c, "rows", code, &err);
}

/* ---- events ---- */

/* A cursor over the events after a version. */
struct event_walk {
    const struct history_base *base;
    struct event event;
    bool there;
};

static int event_next(struct event_walk *w, struct err *err)
{
    int code = w->base->next(w->base->self, &w->event, err);
    w->there = code == 0;
    if (w->there)
        return w->base->values(w->base->self, EVENT_VALUE | EVENT_FORMER, &w->event, err);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int event_begin(struct event_walk *w, const struct history_base *base, kv_version after,
                       struct err *err)
{
    *w = (struct event_walk){.base = base};
    int code = base->seek(base->self, after + 1, (struct slice){}, err);
    return code == ERR_NOT_FOUND ? 0 : code ? code : event_next(w, err);
}

static int event_order(const struct event_walk *x, const struct event_walk *y)
{
    const struct row *a = &x->event.row, *b = &y->event.row;
    if (!x->there || !y->there)
        return x->there ? -1 : 1;
    if (a->version != b->version)
        return a->version < b->version ? -1 : 1;
    return slice_compare(a->key, b->key);
}

static const char *event_kind(const struct event *e)
{
    return e->expired ? "an expiry" : e->deleted ? "a delete" : "a put";
}

static int event_compare(struct comparison *c, const struct event_walk *w,
                         const struct event *built, struct err *err)
{
    const struct event *found = &w->event;
    const struct slice key = built->row.key;
    kv_version version = built->row.version, landmark = 0;
    struct err how;
    if (found->deleted != built->deleted || found->expired != built->expired)
        key_differs(c, key,
                    "the event of version %" PRIu64 " is %s, but replaying the log gives %s",
                    version, event_kind(found), event_kind(built));
    else if (found->step != built->step)
        key_differs(c, key,
                    "the event of version %" PRIu64
                    " is of step %u, but replaying the log gives %u",
                    version, found->step, built->step);
    else if (rows_differ(found->row, built->row, &how))
        key_differs(c, key, "the event of version %" PRIu64 ": %s", version, how.text);
    else if (rows_differ(found->former, built->former, &how))
        key_differs(c, key, "the row that version %" PRIu64 " replaced: %s", version, how.text);
    if (!event_is_landmark(built))
        return 0;
    int code = w->base->landmark(w->base->self, key, version - 1, &landmark, err);
    if (code == ERR_NOT_FOUND || (code == 0 && landmark != version))
        key_differs(c, key, "the event of version %" PRIu64 " has no landmark", version);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static void events_compare(struct comparison *c, const struct history_base *found,
                           const struct history_base *built, kv_version floor)
{
    struct event_walk x, y;
    struct err err = {};
    int code = event_begin(&x, found, floor, &err);
    if (code == 0)
        code = event_begin(&y, built, floor, &err);
    c->table = "history";
    while (code == 0 && (x.there || y.there)) {
        int order = event_order(&x, &y);
        if (order < 0)
            key_differs(c, x.event.row.key,
                        "has an event of version %" PRIu64 ", but replaying the log gives none",
                        x.event.row.version);
        else if (order > 0)
            key_differs(c, y.event.row.key, "the event of version %" PRIu64 " is missing",
                        y.event.row.version);
        else
            code = event_compare(c, &x, &y.event, &err);
        if (code == 0 && order <= 0)
            code = event_next(&x, &err);
        if (code == 0 && order >= 0)
            code = event_next(&y, &err);
    }
    table_end(c, "events", code, &err);
}

/* ---- sessions ---- */

static int by_client(const void *a, const void *b)
{
    return strcmp(((const struct session *)a)->client, ((const struct session *)b)->client);
}

static bool session_same(const struct session *a, const struct session *b)
{
    return a->seq == b->seq && a->fingerprint == b->fingerprint && a->status == b->status &&
           a->existed == b->existed && a->version == b->version &&
           a->timestamp_ms == b->timestamp_ms && a->used_ms == b->used_ms &&
           a->used_index == b->used_index &&
           memcmp(a->batch_existed, b->batch_existed, sizeof(a->batch_existed)) == 0;
}

static void session_differs(const struct comparison *c, const struct session *s, const char *how,
                            unsigned *told)
{
    if ((*told)++ < TOLD_MAX)
        inspect_tell(c->in, FINDING_WRONG, c->file,
                     "table sessions, client '%s', sequence %" PRIu64 ": %s", s->client, s->seq,
                     how);
}

static void sessions_compare(const struct comparison *c, struct kv_image *found,
                             struct kv_image *built)
{
    size_t x = 0, y = 0, xs = found->image.session_count, ys = built->image.session_count;
    unsigned told = 0;
    if (xs)
        qsort(found->sessions, xs, sizeof(found->sessions[0]), by_client);
    if (ys)
        qsort(built->sessions, ys, sizeof(built->sessions[0]), by_client);
    while (x < xs || y < ys) {
        int order = x == xs   ? 1
                    : y == ys ? -1
                              : by_client(&found->sessions[x], &built->sessions[y]);
        if (order < 0)
            session_differs(c, &found->sessions[x], "replaying the log gives no such session",
                            &told);
        else if (order > 0)
            session_differs(c, &built->sessions[y], "missing", &told);
        else if (!session_same(&found->sessions[x], &built->sessions[y]))
            session_differs(c, &found->sessions[x], "differs from the result of replaying the log",
                            &told);
        x += order <= 0;
        y += order >= 0;
    }
}

/* ---- meta ---- */

static void number_compare(const struct comparison *c, const char *name, uint64_t found,
                           uint64_t built)
{
    if (found != built)
        inspect_tell(c->in, FINDING_WRONG, c->file,
                     "row '%s' of table meta is %" PRIu64 ", but replaying the log gives %" PRIu64,
                     name, found, built);
}

static void meta_compare(const struct comparison *c, const struct kv_image *found,
                         const struct kv_image *built)
{
    const struct state_image *x = &found->image, *y = &built->image;
    char a[HEX128_BYTES], b[HEX128_BYTES];
    number_compare(c, "applied_index", x->applied, y->applied);
    number_compare(c, "applied_term", x->applied_term, y->applied_term);
    number_compare(c, "cluster_time_ms", x->cluster_time_ms, y->cluster_time_ms);
    number_compare(c, "membership_index", x->membership.configuration.index,
                   y->membership.configuration.index);
    number_compare(c, "keys", found->keys, built->keys);
    if (!digest_equal(membership_cluster_id(&x->membership), membership_cluster_id(&y->membership)))
        inspect_tell(c->in, FINDING_WRONG, c->file,
                     "row 'membership' of table meta differs from the result of replaying the log");
    if (!digest_equal(found->digest, built->digest))
        inspect_tell(c->in, FINDING_WRONG, c->file,
                     "row 'digest' of table meta is %s, but replaying the log gives %s",
                     hex128(found->digest, a), hex128(built->digest, b));
}

static void headers_compare(const struct comparison *c, const struct state_header *found,
                            const struct state_header *built)
{
    struct header_difference all[HEADER_FIELDS];
    size_t count = header_compare(found, built, all);
    for (size_t i = 0; i < count; i++)
        inspect_tell(c->in, FINDING_WRONG, c->file,
                     "'%s' in the state's header is %" PRIu64
                     ", but replaying the log gives %" PRIu64,
                     all[i].field, all[i].first, all[i].second);
}

void replay_compare(const struct inspection *in, const char *file, struct replay_side *found,
                    struct replay_side *built)
{
    const struct state_header *header = &built->image.image.header;
    struct comparison c = {.in = in, .file = file};
    struct err err = {};
    raft_index applied;
    if (found->base.view(found->base.self, &applied, &err) != 0 ||
        built->base.view(built->base.self, &applied, &err) != 0) {
        table_end(&c, "rows", err.code, &err);
        return;
    }
    rows_compare(&c, "kv", &found->base, &built->base);
    rows_compare(&c, "system", found->base.system, built->base.system);
    events_compare(&c, found->base.history, built->base.history, header->floor);
    headers_compare(&c, &found->image.image.header, header);
    sessions_compare(&c, &found->image, &built->image);
    meta_compare(&c, &found->image, &built->image);
}

/*
 * A watch refuses a version whose events exceed the size of a reply. Only a delete can be that large. Its events are
 * then derived from the states before and after it, which are read a page at a time.
 */
#include "cmd/raftkv-ctl/undo/changes.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/client/watch.h"

/* Advances `*next`, the first version that has not been visited. Sets it beyond `last` if the visitor has had enough. */
static int watch_changes(struct ctl *c, struct changes *changes, uint64_t *next, struct err *err)
{
    const struct selection *keys = &changes->keys;
    struct client_watch_options options = {.from = *next,
                                           .no_values = !changes->with_values,
                                           .before = changes->with_replaced_rows,
                                           .catches_up = true};
    if (keys->is_key)
        options.key = keys->name;
    else
        options.range = (struct client_range){keys->name, keys->start, keys->end};
    struct client_watch *watch = client_watch_new(c->client, &options);
    struct reply_events line;
    int code = 0;
    while (*next <= changes->last &&
           (code = client_watch_next(watch, &c->reply, &line, err)) == 0) {
        const bool is_wanted = line.count > 0 && line.events->item.version <= changes->last;
        const bool goes_on = !is_wanted || changes->visit(changes->argument, &line);
        *next = goes_on ? line.next : changes->last + 1;
        reply_events_release(&line);
    }
    const struct slice border = client_watch_border(watch);
    changes->border_len = code == ERR_CROSS_SHARD ? border.len : 0;
    if (changes->border_len > 0)
        memcpy(changes->border, border.data, border.len);
    client_watch_free(watch);
    return code;
}

/* ---- a version that is too large for a watch ---- */

enum { ENOUGH = 1 }; /* a rows_visitor ends the merge with this, which is not an error */

struct large_write {
    struct changes *changes;
    struct reply_event event; /* of one of its keys; the version is 0 while none is known */
    struct buf key;
};

static int compare_states(struct ctl *c, struct selection keys, uint64_t from, uint64_t to,
                          rows_visitor *visit, struct large_write *w, struct err *err)
{
    struct rows before = {.c = c, .keys = keys, .at = from, .keys_only = true},
                after = {.c = c, .keys = keys, .at = to, .keys_only = true};
    int code = rows_merge(&before, &after, visit, w, err);
    rows_release(&before);
    rows_release(&after);
    return code;
}

static int stop_at_changed_key(void *write, const struct row *before, const struct row *after,
                               struct err *)
{
    struct large_write *w = write;
    if (!before || (after && after->version == before->version))
        return 0;
    buf_clear(&w->key);
    buf_append(&w->key, before->key.data, before->key.len);
    return ENOUGH;
}

static bool take_first_event(void *write, const struct reply_events *version)
{
    const struct reply_event *e = version->events;
    ((struct large_write *)write)->event = (struct reply_event){
        .expired = e->expired,
        .item = {.version = e->item.version, .timestamp_ms = e->item.timestamp_ms}};
    return false;
}

/* The refusal names no version. The write is the first from `next` on, so it is the earliest change of any key that
 * existed then. Each changed key that is found lowers the bound for the remaining ones. */
static int find_large_write(struct ctl *c, struct large_write *w, uint64_t next, struct err *err)
{
    struct selection rest = w->changes->keys;
    uint8_t start[LIMIT_KEY_BYTES];
    for (uint64_t last = w->changes->last; last >= next; last = w->event.item.version - 1) {
        int code = compare_states(c, rest, next - 1, last, stop_at_changed_key, w, err);
        if (code != ENOUGH)
            return code;
        rest.start = slice_of(memcpy(start, w->key.data, w->key.len), w->key.len);
        struct changes of_key = {{.name = rest.start, .is_key = true},
                                 next,
                                 last,
                                 .visit = take_first_event,
                                 .argument = w};
        code = watch_changes(c, &of_key, &(uint64_t){next}, err);
        if (code != 0)
            return code;
        if (w->event.item.version < next || w->event.item.version > last)
            return err_set(err, ERR_INTERNAL,
                           "a key has changed, but the history has no event of it");
    }
    return 0;
}

static int visit_changed_key(void *write, const struct row *before, const struct row *after,
                             struct err *)
{
    struct large_write *w = write;
    const struct row *either = before ? before : after;
    struct reply_event e = w->event;
    ASSERT(either);
    if (before && after && before->version == after->version)
        return 0;
    buf_clear(&w->key);
    buf_append(&w->key, either->key.data, either->key.len);
    e.item.key = w->key;
    e.deleted = !after;
    const struct reply_events piece = {.events = &e, .count = 1};
    return w->changes->visit(w->changes->argument, &piece) ? 0 : ENOUGH;
}

/* Like watch_changes, for only the first write from `*next` on. */
static int read_large_write(struct ctl *c, struct changes *changes, uint64_t *next, struct err *err)
{
    struct large_write w = {.changes = changes};
    buf_init(&w.key, LIMIT_KEY_BYTES);
    int code =
        find_large_write(c, &w, *next > STATE_FIRST_VERSION ? *next : STATE_FIRST_VERSION + 1, err);
    const uint64_t version = w.event.item.version;
    if (code == 0 && version > 0)
        code = compare_states(c, changes->keys, version - 1, version, visit_changed_key, &w, err);
    *next = (code == 0 && version > 0 ? version : changes->last) + 1;
    buf_release(&w.key);
    return code == ENOUGH ? 0 : code;
}

/* ---- all versions ---- */

int changes_read(struct ctl *c, struct changes *changes, struct err *err)
{
    uint64_t next = changes->first;
    int code = 0;
    while (code == 0 && next <= changes->last) {
        code = watch_changes(c, changes, &next, err);
        code = code == ERR_TOO_LARGE ? read_large_write(c, changes, &next, err) : code;
    }
    return code;
}

/* A refusal says where the history begins, and that may move on while it is read. */
int changes_read_retained(struct ctl *c, struct changes *changes, struct err *err)
{
    for (;; changes->first = c->reply.oldest) {
        int code = changes_read(c, changes, err);
        if (code != ERR_COMPACTED || c->reply.oldest <= changes->first)
            return code;
    }
}

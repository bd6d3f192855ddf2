#include "cmd/raftkv-ctl/undo/series.h"

#include <sys/param.h>

#include "cmd/raftkv-ctl/undo/changes.h"

enum {
    OVERHEAD_BYTES = 64
}; /* the most that a writer counts for a key, besides its name and value */

struct shape {
    uint64_t version, time_ms;
    size_t keys, deletes, bytes;
};

struct search {
    uint64_t version;  /* whose series is wanted */
    uint64_t pause_ms; /* the longest that this series can have */
    /* The current series up to its last write that is full or large. It is of zeros before the first. */
    struct series series;
    uint64_t began_ms;
    bool has_version;
    struct shape full;   /* its last full write */
    struct buf last_key; /* of that write */
    uint64_t tail;       /* the later write that begins with the lowest key above that one, or 0 */
    struct buf tail_key;
    uint64_t previous; /* the version of the last visit */
};

static struct shape shape_of(const struct reply_events *write)
{
    const struct reply_item *item = &write->events->item;
    struct shape s = {item->version, item->timestamp_ms, .keys = write->count};
    for (const struct reply_event *e = write->events; e < write->events + write->count; e++) {
        s.deletes += e->deleted;
        s.bytes += e->item.key.len + e->item.value.len + OVERHEAD_BYTES;
    }
    return s;
}

/* A batch that a node refuses is sent in halves, so its size is still a power of two. */
static bool is_full(const struct shape *s)
{
    return s->bytes >= SERIES_FULL_BYTES ||
           (s->keys >= SERIES_KEYS_MIN &&
            (s->deletes == s->keys || (s->keys & (s->keys - 1)) == 0));
}

static bool is_large(const struct shape *s)
{
    return s->keys >= SERIES_KEYS_MIN || s->bytes >= SERIES_LARGE_BYTES;
}

static bool continues_load(const struct search *s, const struct shape *next)
{
    return s->series.last > 0 && next->time_ms - s->full.time_ms < s->pause_ms &&
           s->full.deletes + next->deletes == 0 && is_large(next);
}

/* Only a plan, whose writes are batches, goes on from deletes to puts. Nothing is left to follow a load's last write. */
static bool continues_order(const struct search *s, const struct shape *next, struct slice key)
{
    const struct shape *full = &s->full;
    const bool may_be_plan = full->keys == LIMIT_BATCH_WRITES || full->deletes < full->keys;
    const bool are_two_puts =
        full->keys == 1 && next->keys == 1 && key.data[0] != s->last_key.data[0];
    return s->series.last > 0 && s->series.last == full->version && !are_two_puts &&
           next->time_ms - full->time_ms < SERIES_PAUSE_MS &&
           (may_be_plan || next->deletes == next->keys) &&
           slice_compare(key, slice_of(s->last_key.data, s->last_key.len)) > 0 &&
           (s->tail == 0 || slice_compare(key, slice_of(s->tail_key.data, s->tail_key.len)) < 0);
}

static void set_key(struct buf *to, const struct buf *key)
{
    buf_clear(to);
    buf_append(to, key->data, key->len);
}

static bool includes_version(const struct search *s)
{
    return s->has_version || s->tail == s->version;
}

static bool take_write(void *search, const struct reply_events *write)
{
    struct search *s = search;
    const struct shape shape = shape_of(write);
    const struct buf *first = &write->events->item.key;
    const bool is_repeated = shape.version == s->previous;
    s->previous = shape.version;
    if (is_repeated || write->events->expired)
        return true;
    const bool of_load = continues_load(s, &shape),
               in_order = continues_order(s, &shape, slice_of(first->data, first->len)),
               begins = is_full(&shape) && !of_load && !in_order && shape.version <= s->version;
    if (begins) {
        s->series.first = shape.version;
        s->began_ms = shape.time_ms;
    }
    if (begins || of_load || (in_order && is_full(&shape))) {
        s->has_version |= shape.version == s->version;
        s->series.last = shape.version;
        s->tail = 0;
    } else if (in_order) {
        s->tail = shape.version;
        set_key(&s->tail_key, first);
    }
    if (s->series.last == shape.version && is_full(&shape)) {
        s->full = shape;
        set_key(&s->last_key, &write->events[write->count - 1].item.key);
    }
    return shape.version < s->version ||
           (includes_version(s) && shape.time_ms - s->full.time_ms < s->pause_ms);
}

/* Reads the writes since `since_ms`, or all if the node cannot place that time. */
static int search_since(struct ctl *c, struct changes *changes, uint64_t since_ms, struct err *err)
{
    const struct search *s = changes->argument;
    uint64_t before = 0;
    int code = selection_version_at(c, &changes->keys, HISTORY_POINT_TIME | since_ms, &before,
                                    nullptr, err);
    if (code != 0 && !selection_lacks_moment(code))
        return code;
    changes->first = before < s->version ? before + 1 : 1;
    return changes_read_retained(c, changes, err);
}

static int search_around(struct ctl *c, const struct selection *keys, uint64_t version,
                         uint64_t time_ms, uint64_t pause_ms, uint64_t present, struct series *out,
                         struct err *err)
{
    enum { WIDENING = 8 };
    int code = 0;
    *out = (struct series){version, version};
    /* A series that begins near the start of the period may have begun before it. */
    bool is_whole = false;
    for (uint64_t period_ms = 2 * pause_ms; code == 0 && !is_whole && period_ms < time_ms;
         period_ms *= WIDENING) {
        struct search s = {.version = version, .pause_ms = pause_ms};
        struct changes changes = {*keys, .last = present, .with_values = true, .visit = take_write,
                                  .argument = &s};
        buf_init(&s.last_key, LIMIT_KEY_BYTES);
        buf_init(&s.tail_key, LIMIT_KEY_BYTES);
        code = search_since(c, &changes, time_ms - period_ms, err);
        buf_release(&s.last_key);
        buf_release(&s.tail_key);
        if (includes_version(&s))
            *out = (struct series){s.series.first, MAX(s.series.last, s.tail)};
        is_whole = !includes_version(&s) || s.began_ms >= time_ms - period_ms + pause_ms;
    }
    return code;
}

static bool take_shape(void *shape, const struct reply_events *write)
{
    *(struct shape *)shape = shape_of(write);
    return false;
}

/* A prefix hides the shape of a write, so a large one is examined among all keys, if those can be read. A small one can only be the
 * end of a delete or a plan, so its search is shorter and narrower. */
int series_find(struct ctl *c, const struct selection *keys, bool may_read_all, uint64_t version,
                uint64_t time_ms, uint64_t present, struct series *out, struct err *err)
{
    struct shape shape = {};
    const struct selection all = {.name = slice_str("")};
    struct changes own = {
        may_read_all ? all : *keys, version,           version, .with_values = true,
        .visit = take_shape,        .argument = &shape};
    int code = changes_read(c, &own, err);
    if (code == 0)
        code = is_large(&shape)
                   ? search_around(c, &own.keys, version, time_ms, SERIES_LOAD_PAUSE_MS, present,
                                   out, err)
                   : search_around(c, keys, version, time_ms, SERIES_PAUSE_MS, present, out, err);
    return code == ERR_CROSS_SHARD && may_read_all
               ? series_find(c, keys, false, version, time_ms, present, out, err)
               : code;
}

#include "cmd/raftkv-ctl/undo/series.h"

#include <sys/param.h>

#include "cmd/raftkv-ctl/undo/changes.h"

enum { FULL_BYTES = 1 << 19 }; /* half of what load and revert put into one write */

struct shape {
    uint64_t version, time_ms;
    size_t keys, deletes, bytes;
};

struct search {
    uint64_t version;     /* whose series is wanted */
    struct series series; /* the current one; 0 before the first */
    uint64_t began_ms;
    bool has_version;
    /* The last write of the series, if that is not full, shares so many bytes with `last_key`, plus one. Otherwise it is 0. */
    size_t likeness;
    size_t last_keys;    /* of that write */
    struct shape full;   /* its last full write */
    struct buf last_key; /* of that write */
    uint64_t previous;   /* the version of the last visit */
};

static struct shape shape_of(const struct reply_events *write)
{
    const struct reply_item *item = &write->events->item;
    struct shape s = {item->version, item->timestamp_ms, .keys = write->count};
    for (const struct reply_event *e = write->events; e < write->events + write->count; e++) {
        s.deletes += e->deleted;
        s.bytes += e->item.key.len + e->item.value.len;
    }
    return s;
}

/* A batch that a node refuses is sent in halves, so its size is still a power of two. */
static bool is_full(const struct shape *s)
{
    return (s->keys > 1 && s->bytes >= FULL_BYTES) ||
           (s->keys >= SERIES_KEYS_MIN &&
            (s->deletes == s->keys || (s->keys & (s->keys - 1)) == 0));
}

static size_t likeness_of(const struct search *s, struct slice key)
{
    size_t len = 0;
    while (len < key.len && len < s->last_key.len && key.data[len] == s->last_key.data[len])
        len++;
    return len + 1;
}

static bool is_open(const struct search *s, uint64_t time_ms)
{
    return s->series.last > 0 && time_ms - s->full.time_ms < SERIES_PAUSE_MS;
}

/* A load only puts, in any order. The other commands proceed in the order of the keys, and only a plan, whose writes
 * are batches, goes on from deletes to puts. A write that is not full may be the last one or somebody else's, so a later
 * one takes its place if that resembles the series more. A single key must resemble it in any case. */
static bool continues(const struct search *s, const struct shape *next, struct slice first_key)
{
    const struct shape *full = &s->full;
    const bool ascends = slice_compare(first_key, slice_of(s->last_key.data, s->last_key.len)) > 0;
    const bool may_be_plan = full->keys == LIMIT_BATCH_WRITES || full->deletes < full->keys;
    const size_t likeness = likeness_of(s, first_key) + (is_full(next) && s->last_keys == 1);
    if (!is_open(s, next->time_ms) || likeness <= MAX(s->likeness, next->keys == 1))
        return false;
    return full->deletes + next->deletes == 0 ||
           (ascends && (may_be_plan || next->deletes == next->keys));
}

static void add_full(struct search *s, const struct shape *shape, const struct buf *last_key)
{
    s->full = *shape;
    s->likeness = 0;
    buf_clear(&s->last_key);
    buf_append(&s->last_key, last_key->data, last_key->len);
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
    const struct slice first_key = slice_of(first->data, first->len);
    const bool joins = continues(s, &shape, first_key);
    if (shape.version > s->version && !joins && !is_open(s, shape.time_ms))
        return false;
    if (!joins && is_full(&shape)) {
        if (shape.version > s->version) /* another client's, which may lie between two of these */
            return true;
        s->series.first = shape.version;
        s->began_ms = shape.time_ms;
    }
    if (joins || is_full(&shape)) {
        s->has_version &= s->series.last != s->version || s->full.version == s->version;
        s->has_version |= shape.version == s->version;
        s->series.last = shape.version;
        s->likeness = likeness_of(s, first_key);
        s->last_keys = shape.keys;
    }
    if (is_full(&shape))
        add_full(s, &shape, &write->events[write->count - 1].item.key);
    return shape.version < s->version || s->has_version;
}

/* Reads the writes since `since_ms`, or all if the node cannot place that time. */
static int search_since(struct ctl *c, struct changes *changes, uint64_t since_ms, struct err *err)
{
    const struct search *s = changes->argument;
    uint64_t before = 0;
    int code =
        selection_probe(c, &changes->keys, HISTORY_POINT_TIME | since_ms, &before, NULL, err);
    if (code != 0 && !selection_lacks_moment(code))
        return code;
    changes->first = before < s->version ? before + 1 : 1;
    return changes_read_retained(c, changes, err);
}

int series_find(struct ctl *c, const struct selection *keys, uint64_t version, uint64_t time_ms,
                uint64_t present, struct series *out, struct err *err)
{
    enum { WIDENING = 8 };
    int code = 0;
    *out = (struct series){version, version};
    /* A series that begins near the start of the period may have begun before it. */
    bool is_whole = false;
    for (uint64_t period_ms = 2 * (uint64_t)SERIES_PAUSE_MS;
         code == 0 && !is_whole && period_ms < time_ms; period_ms *= WIDENING) {
        struct search s = {.version = version};
        struct changes changes = {*keys, .last = present, .with_values = true, .visit = take_write,
                                  .argument = &s};
        buf_init(&s.last_key, LIMIT_KEY_BYTES);
        code = search_since(c, &changes, time_ms - period_ms, err);
        buf_release(&s.last_key);
        *out = s.has_version ? s.series : *out;
        is_whole = !s.has_version || s.began_ms >= time_ms - period_ms + SERIES_PAUSE_MS;
    }
    return code;
}

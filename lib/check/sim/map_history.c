/* The events of the in-memory base: an array in their order, and a tree of the landmarks. */
#include <bsd/sys/tree.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/map_history_internal.h"

struct map_event {
    RB_ENTRY(map_event) node;
    struct event event; /* its key and values are in `bytes` */
    uint8_t bytes[];
};

RB_HEAD(map_landmarks, map_event);

struct map_history {
    struct history_base base;
    /* The events from `first` to `end` are visible. Earlier ones are kept only for the mark. */
    struct map_event **events;
    size_t first, end, space;
    size_t extension; /* where the last extension begins */
    struct map_landmarks landmarks;
    bool marked;
    size_t marked_end;
    size_t cursor;
};

static int landmark_compare(const struct map_event *a, const struct map_event *b)
{
    int order = slice_compare(a->event.row.key, b->event.row.key);
    kv_version one = a->event.row.version, other = b->event.row.version;
    return order != 0 ? order : one < other ? -1 : one > other;
}

RB_GENERATE_INTERNAL(map_landmarks, map_event, node, landmark_compare, [[maybe_unused]] static)

/* ---- the functions of struct history_base ---- */

static int seek(void *self, kv_version version, struct slice key, struct err *)
{
    struct map_history *h = self;
    size_t low = h->first, high = h->end;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const struct row *row = &h->events[middle]->event.row;
        if (row->version != version ? row->version < version : slice_compare(row->key, key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    h->cursor = low;
    return 0;
}

/* The values are withheld, as kv.db withholds large ones. */
static int next(void *self, struct event *event, struct err *err)
{
    struct map_history *h = self;
    if (h->cursor >= h->end)
        return err_set(err, ERR_NOT_FOUND, "no more events");
    *event = h->events[h->cursor++]->event;
    event->row.value = event->former.value = (struct slice){nullptr, 0};
    return 0;
}

static int values(void *self, unsigned parts, struct event *event, struct err *)
{
    const struct map_history *h = self;
    const struct event *stored = &h->events[h->cursor - 1]->event;
    if (parts & EVENT_VALUE)
        event->row.value = stored->row.value;
    if (parts & EVENT_FORMER)
        event->former.value = stored->former.value;
    return 0;
}

static int landmark(void *self, struct slice key, kv_version after, kv_version *version,
                    struct err *err)
{
    struct map_history *h = self;
    struct map_event probe = {.event.row = {.key = key, .version = after + 1}};
    const struct map_event *at = RB_NFIND(map_landmarks, &h->landmarks, &probe);
    if (!at || slice_compare(at->event.row.key, key) != 0)
        return err_set(err, ERR_NOT_FOUND, "no such landmark");
    *version = at->event.row.version;
    return 0;
}

static int landmark_key(void *self, struct slice from, bool reverse, struct slice *key,
                        struct err *err)
{
    struct map_history *h = self;
    struct map_event probe = {.event.row.key = from};
    struct map_event *at =
        from.len > 0 || !reverse ? RB_NFIND(map_landmarks, &h->landmarks, &probe) : nullptr;
    if (reverse)
        at = at ? RB_PREV(map_landmarks, &h->landmarks, at) : RB_MAX(map_landmarks, &h->landmarks);
    if (!at)
        return err_set(err, ERR_NOT_FOUND, "no more landmarks");
    *key = at->event.row.key;
    return 0;
}

const struct history_base *map_history_base(struct map_history *h)
{
    return &h->base;
}

/* ---- changes ---- */

static void show(struct map_history *h, struct map_event *e)
{
    if (event_is_landmark(&e->event))
        RB_INSERT(map_landmarks, &h->landmarks, e);
}

static void hide(struct map_history *h, struct map_event *e)
{
    if (event_is_landmark(&e->event))
        RB_REMOVE(map_landmarks, &h->landmarks, e);
}

void map_history_extend(struct map_history *h, uint32_t count)
{
    h->extension = h->end;
    h->end += count;
    if (h->end > h->space) {
        h->space = 2 * h->end;
        h->events = mem_realloc(h->events, h->space * sizeof(struct map_event *));
    }
}

static struct slice copy_to(uint8_t **at, struct slice bytes)
{
    if (bytes.len > 0)
        memcpy(*at, bytes.data, bytes.len);
    *at += bytes.len;
    return slice_of(*at - bytes.len, bytes.len);
}

void map_history_set(struct map_history *h, uint32_t position, const struct event *event)
{
    struct map_event *e =
        mem_alloc(sizeof(*e) + event->row.key.len + event->row.value.len + event->former.value.len);
    uint8_t *at = e->bytes;
    ASSERT(h->extension + position < h->end);
    e->event = *event;
    e->event.row.key = e->event.former.key = copy_to(&at, event->row.key);
    e->event.row.value = copy_to(&at, event->row.value);
    e->event.former.value = copy_to(&at, event->former.value);
    h->events[h->extension + position] = e;
    show(h, e);
}

static void free_hidden(struct map_history *h)
{
    if (h->first == 0)
        return;
    for (size_t i = 0; i < h->first; i++)
        mem_free(h->events[i]);
    h->end -= h->first;
    memmove(h->events, h->events + h->first, h->end * sizeof(struct map_event *));
    h->first = 0;
}

void map_history_trim(struct map_history *h, kv_version floor)
{
    while (h->first < h->end && h->events[h->first]->event.row.version <= floor)
        hide(h, h->events[h->first++]);
    if (!h->marked)
        free_hidden(h);
}

void map_history_mark(struct map_history *h)
{
    free_hidden(h);
    h->marked = true;
    h->marked_end = h->end;
}

void map_history_return(struct map_history *h)
{
    while (h->first > 0)
        show(h, h->events[--h->first]);
    while (h->end > h->marked_end) {
        hide(h, h->events[--h->end]);
        mem_free(h->events[h->end]);
    }
}

/* ---- creation ---- */

struct map_history *map_history_new(void)
{
    struct map_history *h = mem_zalloc(sizeof(*h));
    h->base = (struct history_base){h, seek, next, values, landmark, landmark_key, nullptr};
    RB_INIT(&h->landmarks);
    return h;
}

struct map_history *map_history_clone(const struct map_history *h)
{
    struct map_history *clone = map_history_new();
    map_history_extend(clone, (uint32_t)(h->end - h->first));
    for (size_t i = h->first; i < h->end; i++)
        map_history_set(clone, (uint32_t)(i - h->first), &h->events[i]->event);
    return clone;
}

void map_history_free(struct map_history *h)
{
    for (size_t i = 0; i < h->end; i++)
        mem_free(h->events[i]);
    mem_free(h->events);
    mem_free(h);
}

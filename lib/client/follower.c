/* The keys of a prefix in memory; see follower.h. */
#include "lib/client/follower.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/client/retry_internal.h"

enum {
    RETRY_MS = 250,
    DRAIN_US = 100 * 1000, /* a stream that never pauses is applied at this interval */
    FIRST_READS_MAX = 3,
};

struct follower_update {
    struct reply_item *item;
    bool deleted;
};

static struct slice key_of(const struct reply_item *item)
{
    return slice_of(item->key.data, item->key.len);
}

static void item_free(struct reply_item *item)
{
    if (item)
        reply_item_release(item);
    mem_free(item);
}

/* ---- the state ---- */

/* Returns the first position from `low` on whose key is not below `key`. */
static size_t position_of(const struct follower *f, size_t low, struct slice key)
{
    for (size_t high = f->count; low < high;) {
        const size_t middle = low + (high - low) / 2;
        if (slice_compare(key_of(f->items[middle]), key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool has_at(const struct follower *f, size_t position, struct slice key)
{
    return position < f->count && slice_compare(key_of(f->items[position]), key) == 0;
}

const struct reply_item *follower_find(const struct follower *f, struct slice key)
{
    const size_t position = position_of(f, 0, key);
    return has_at(f, position, key) ? f->items[position] : nullptr;
}

void follower_forget_changes(struct follower *f)
{
    for (size_t i = 0; i < f->change_count; i++)
        item_free(f->changes[i].before);
    mem_free(f->changes);
    f->changes = nullptr;
    f->change_count = 0;
}

static int compare_updates(const void *left, const void *right)
{
    const struct reply_item *a = ((const struct follower_update *)left)->item;
    const struct reply_item *b = ((const struct follower_update *)right)->item;
    const int order = slice_compare(key_of(a), key_of(b));
    return order != 0 ? order : (a->version > b->version) - (a->version < b->version);
}

/* The next state, while it is built from the present one. */
struct merge {
    struct follower *f;
    bool replaces; /* the updates are a whole state, so a key that they lack has been deleted */
    struct reply_item **items;
    size_t count;
    size_t taken; /* of the present items */
};

static void merge_up_to(struct merge *m, size_t end)
{
    struct follower *f = m->f;
    for (; m->taken < end; m->taken++) {
        if (m->replaces)
            f->changes[f->change_count++] = (struct follower_change){.before = f->items[m->taken]};
        else
            m->items[m->count++] = f->items[m->taken];
    }
}

static void merge_update(struct merge *m, struct follower_update update)
{
    struct follower *f = m->f;
    const struct slice key = key_of(update.item);
    merge_up_to(m, position_of(f, m->taken, key));
    struct reply_item *before = has_at(f, m->taken, key) ? f->items[m->taken++] : nullptr;
    struct reply_item *after = update.item;
    if (update.deleted || (before && before->version == after->version)) {
        item_free(after);
        after = update.deleted ? nullptr : before;
    }
    if (after)
        m->items[m->count++] = after;
    if (before != after)
        f->changes[f->change_count++] = (struct follower_change){before, after};
}

/* Merges the collected updates into the state. All memory is allocated before any key changes,
 * because libraftkv goes on after a failed allocation. */
static void apply(struct follower *f, uint64_t version, bool replaces)
{
    const size_t count = f->update_count;
    follower_forget_changes(f);
    f->changes = mem_calloc(count + (replaces ? f->count : 0) + 1, sizeof(*f->changes));
    struct merge m = {.f = f,
                      .replaces = replaces,
                      .items = mem_alloc((f->count + count + 1) * sizeof(struct reply_item *))};
    if (count > 1)
        qsort(f->updates, count, sizeof(*f->updates), compare_updates);
    for (size_t i = 0; i < count; i++) {
        struct reply_item *item = f->updates[i].item;
        if (i + 1 < count && slice_compare(key_of(item), key_of(f->updates[i + 1].item)) == 0)
            item_free(item);
        else
            merge_update(&m, f->updates[i]);
    }
    merge_up_to(&m, f->count);
    mem_free(f->items);
    f->items = m.items;
    f->count = m.count;
    f->version = version;
    f->update_count = 0;
}

/* ---- the watch ---- */

static void collect_take(struct follower *f, struct reply_events *events)
{
    const size_t needed = f->update_count + events->count;
    if (needed > f->update_capacity) {
        f->updates = mem_realloc(f->updates, 2 * needed * sizeof(*f->updates));
        f->update_capacity = 2 * needed;
    }
    for (struct reply_event *e = events->events; f->update_count < needed; e++) {
        struct reply_item *item = mem_dup(&e->item, sizeof(e->item));
        f->updates[f->update_count++] = (struct follower_update){item, e->deleted};
        e->item = (struct reply_item){};
    }
    reply_events_release(events);
}

/* Waits for events, and applies them. Returns ERR_AGAIN unless there is a new state. */
static int receive(struct follower *f, uint64_t until_us, struct client_reply *reply,
                   struct err *err)
{
    struct reply_events events;
    const int code = client_watch_next_until(f->watch, until_us, reply, &events, err);
    if (code != 0)
        return code;
    const bool is_first = !f->items, initial = events.initial;
    const uint64_t end_us = clock_now_us() + DRAIN_US;
    uint64_t next;
    do {
        next = events.next;
        collect_take(f, &events);
    } while (!initial && clock_now_us() < end_us && client_watch_poll(f->watch, reply, &events));
    if (next == 0)
        return ERR_AGAIN;
    if (initial || f->update_count > 0)
        apply(f, next - 1, initial);
    if (f->is_interrupted && f->interrupted)
        f->interrupted(nullptr);
    f->is_interrupted = false;
    return is_first || f->change_count > 0 ? 0 : ERR_AGAIN;
}

static void note_interruption(struct follower *f, const struct err *why)
{
    if (!f->is_interrupted && f->interrupted)
        f->interrupted(why);
    f->is_interrupted = true;
}

int follower_next(struct follower *f, struct client *c, uint64_t until_us,
                  struct client_reply *reply, struct err *err)
{
    const struct client_watch_options options = {.key =
                                                     f->one_key ? f->prefix : slice_of(nullptr, 0),
                                                 .range.prefix = f->prefix,
                                                 .no_values = f->no_values};
    follower_forget_changes(f);
    for (unsigned reads = 1;;) {
        if (!f->watch) {
            client_read_latest(c);
            f->watch = client_watch_new(c, &options);
        }
        int code = receive(f, until_us, reply, err);
        if (code == 0 || (code != ERR_AGAIN && client_is_stopped(c)))
            return code;
        bool rests = code != ERR_AGAIN;
        if (code == ERR_COMPACTED && (f->items || reads < FIRST_READS_MAX)) {
            note_interruption(f, err);
            follower_disconnect(f);
            rests = reads++ > 1;
            code = ERR_AGAIN;
        } else if (code != ERR_AGAIN) {
            if (!f->items || !client_is_outage(code, reply))
                return code;
            note_interruption(f, err);
        }
        const uint64_t now_us = clock_now_us();
        if (now_us >= until_us)
            return code == ERR_AGAIN ? err_set(err, code, "no key has changed") : code;
        if (rests)
            client_rest(c, (uint32_t)MIN(RETRY_MS, (until_us - now_us) / 1000));
    }
}

void follower_disconnect(struct follower *f)
{
    struct client_watch *watch = f->watch;
    while (f->update_count > 0)
        item_free(f->updates[--f->update_count].item);
    f->watch = nullptr;
    client_watch_free(watch);
}

void follower_release(struct follower *f)
{
    follower_disconnect(f);
    follower_forget_changes(f);
    for (size_t i = 0; i < f->count; i++)
        item_free(f->items[i]);
    mem_free(f->items);
    mem_free(f->updates);
    *f = (struct follower){};
}

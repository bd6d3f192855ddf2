/*
 * The queues of locks. A queue is a doubly linked list of system rows, so that no step needs a
 * scan, which would have to pass the deleted rows of all earlier waiters.
 */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/kv/lease/lease.h"
#include "lib/kv/lease/places.h"
#include "lib/kv/state_internal.h"

enum { QUEUE_FIRST = 0, QUEUE_END = 1, QUEUE_LENGTH = 2, QUEUE_NUMBERS };
enum { WAITER_DEADLINE = 0, WAITER_PREVIOUS = 1, WAITER_NEXT = 2, WAITER_NUMBERS };

static const struct slice nothing = {nullptr, 0};

struct waiter {
    uint64_t numbers[WAITER_NUMBERS];
    struct slice key;
    uint8_t key_bytes[LIMIT_KEY_BYTES];
};

/* A queue that does not exist reads as zeros. */
static void queue_load(struct draft *d, struct slice key, uint64_t queue[QUEUE_NUMBERS])
{
    struct system_bytes name;
    memset(queue, 0, QUEUE_NUMBERS * sizeof(*queue));
    if (d->header.waiters > 0)
        system_get(d, system_name(&name, SYSTEM_QUEUE, 0, key), queue, QUEUE_NUMBERS, nullptr);
}

static void queue_store(struct draft *d, struct slice key, const uint64_t queue[QUEUE_NUMBERS])
{
    struct system_bytes bytes;
    struct slice name = system_name(&bytes, SYSTEM_QUEUE, 0, key);
    if (queue[QUEUE_LENGTH] > 0)
        system_put(d, name, queue, QUEUE_NUMBERS, nothing);
    else
        draft_delete(d, TABLE_SYSTEM, name, false);
}

static bool waiter_load(struct draft *d, uint64_t id, struct waiter *w)
{
    struct system_bytes name;
    if (d->header.waiters == 0 || !system_get(d, system_name(&name, SYSTEM_WAITER, id, nothing),
                                              w->numbers, WAITER_NUMBERS, &w->key))
        return false;
    memcpy(w->key_bytes, w->key.data, w->key.len);
    w->key.data = w->key_bytes;
    return true;
}

static void waiter_store(struct draft *d, uint64_t id, const struct waiter *w)
{
    struct system_bytes name;
    system_put(d, system_name(&name, SYSTEM_WAITER, id, nothing), w->numbers, WAITER_NUMBERS,
               w->key);
}

/* Sets a link of the waiter `id` or, if that is 0, the end of the queue that stands for it. */
static void relink(struct draft *d, uint64_t queue[QUEUE_NUMBERS], uint64_t id, int link,
                   uint64_t to)
{
    struct waiter w;
    if (id == 0) {
        queue[link == WAITER_NEXT ? QUEUE_FIRST : QUEUE_END] = to;
    } else if (waiter_load(d, id, &w)) {
        w.numbers[link] = to;
        waiter_store(d, id, &w);
    } else {
        system_broken(d, "a queue names a waiter that does not exist");
    }
}

bool lock_is_next(struct draft *d, struct slice key, uint64_t waiter)
{
    uint64_t queue[QUEUE_NUMBERS];
    queue_load(d, key, queue);
    return queue[QUEUE_FIRST] == 0 || queue[QUEUE_FIRST] == waiter;
}

bool lock_is_waiting(struct draft *d, uint64_t waiter)
{
    struct waiter w;
    return waiter_load(d, waiter, &w);
}

void lock_freed(struct draft *d, struct slice key)
{
    uint64_t queue[QUEUE_NUMBERS];
    queue_load(d, key, queue);
    if (queue[QUEUE_FIRST] != 0)
        d->turn = d->turn == 0 ? queue[QUEUE_FIRST] : APPLY_TURN_MANY;
}

void lock_leave(struct draft *d, uint64_t waiter)
{
    struct waiter w;
    struct system_bytes name;
    uint64_t queue[QUEUE_NUMBERS];
    if (!waiter_load(d, waiter, &w))
        return;
    uint64_t previous = w.numbers[WAITER_PREVIOUS], next = w.numbers[WAITER_NEXT];
    queue_load(d, w.key, queue);
    relink(d, queue, previous, WAITER_NEXT, next);
    relink(d, queue, next, WAITER_PREVIOUS, previous);
    queue[QUEUE_LENGTH]--;
    queue_store(d, w.key, queue);
    draft_delete(d, TABLE_SYSTEM, system_name(&name, SYSTEM_WAITER, waiter, nothing), false);
    deadline_move(d, SYSTEM_WAITER, waiter, w.numbers[WAITER_DEADLINE], 0);
    if (d->turn == waiter)
        d->turn = 0;
    if (previous == 0 && next != 0 && draft_get(d, TABLE_KEYS, w.key, ROW_BARE).version == 0)
        lock_freed(d, w.key);
}

static void keep_place(struct draft *d, uint64_t id, struct waiter *w)
{
    const uint64_t deadline_ms = d->now_ms + d->state->options.waiter_ms;
    deadline_move(d, SYSTEM_WAITER, id, w->numbers[WAITER_DEADLINE], deadline_ms);
    w->numbers[WAITER_DEADLINE] = deadline_ms;
    waiter_store(d, id, w);
}

int lock_wait(struct draft *d, struct slice key, uint64_t waiter)
{
    struct waiter w;
    uint64_t queue[QUEUE_NUMBERS];
    if (!waiter_load(d, waiter, &w) || slice_compare(w.key, key) != 0) {
        lock_leave(d, waiter); /* it may have waited for another key */
        if (d->header.waiters >= d->state->options.waiters_max)
            return ERR_TOO_LARGE;
        queue_load(d, key, queue);
        w.key = key;
        w.numbers[WAITER_DEADLINE] = w.numbers[WAITER_NEXT] = 0;
        w.numbers[WAITER_PREVIOUS] = queue[QUEUE_END];
        relink(d, queue, queue[QUEUE_END], WAITER_NEXT, waiter);
        queue[QUEUE_END] = waiter;
        queue[QUEUE_LENGTH]++;
        queue_store(d, key, queue);
    }
    keep_place(d, waiter, &w);
    return 0;
}

void places_append(struct buf *places, uint64_t waiter, uint64_t lease)
{
    uint8_t place[PLACE_BYTES];
    le64enc(place, waiter);
    le64enc(place + 8, lease);
    buf_append(places, place, sizeof(place));
}

static bool has_turn(struct draft *d, const struct waiter *w)
{
    return w->numbers[WAITER_PREVIOUS] == 0 &&
           draft_get(d, TABLE_KEYS, w->key, ROW_BARE).version == 0;
}

uint64_t places_keep(struct draft *d, struct slice places)
{
    uint64_t repeats = 0;
    for (size_t i = 0; i < places.len / PLACE_BYTES; i++) {
        const uint8_t *place = places.data + i * PLACE_BYTES;
        const uint64_t id = le64dec(place), lease = le64dec(place + 8);
        struct waiter w;
        if (!waiter_load(d, id, &w) || has_turn(d, &w) || (lease != 0 && !lease_is_live(d, lease)))
            repeats |= places_bit(i);
        else
            keep_place(d, id, &w);
    }
    return repeats;
}

int state_lock_queue(struct state *s, struct slice key, struct lock_queue *out, struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    uint64_t queue[QUEUE_NUMBERS];
    queue_load(d, key, queue);
    *out = (struct lock_queue){queue[QUEUE_FIRST], queue[QUEUE_LENGTH]};
    return d->code;
}

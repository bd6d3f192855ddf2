/*
 * The model of leases, of the queues of locks, and of ticks: two plain arrays, searched in full.
 *
 * All members must end a lease in the same entry, so its deadline and the order of a tick's work
 * are part of the format, and are repeated here. That no lease ends early is checked apart from
 * them, in true time.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/check/sim/sim_internal.h"
#include "lib/kv/lease/lease.h"

/* ---- leases ---- */

bool sim_model_has_urgency(const struct sim *s)
{
    return s->model.now.header.format >= STATE_FORMAT_7;
}

static struct sim_lease *lease_of(struct sim *s, uint64_t id)
{
    struct sim_leases *all = &s->model.leases;
    for (size_t i = 0; i < all->count; i++)
        if (all->items[i].id == id)
            return &all->items[i];
    return nullptr;
}

static void lease_remove(struct sim *s, struct sim_lease *l)
{
    struct sim_leases *all = &s->model.leases;
    memmove(l, l + 1, (size_t)(&all->items[--all->count] - l) * sizeof(*l));
}

struct sim_lease *sim_model_lease(struct sim *s, uint64_t id)
{
    struct sim_lease *l = lease_of(s, id);
    return l && !l->ended ? l : nullptr;
}

void sim_model_renew(struct sim *s, struct sim_lease *l)
{
    l->deadline_ms = s->model.entry.time_ms + l->ttl_ms + l->ttl_ms / 100 + 2;
    l->safe_us = sim_max(l->safe_us, s->model.entry.asked_us + 1000 * l->ttl_ms);
}

static uint64_t next_id(struct sim *s)
{
    struct sim_leases *all = &s->model.leases;
    for (all->last = sim_max(all->last + 1, s->model.entry.version); lease_of(s, all->last);
         all->last++)
        MARK(LEASE_ID_SKIPPED);
    return all->last;
}

int sim_model_grant(struct sim *s, uint64_t id, uint64_t ttl_ms, struct sim_lease **out)
{
    struct sim_leases *all = &s->model.leases;
    if (lease_of(s, id))
        return ERR_LEASE_EXISTS;
    if (all->count == s->plan.bounds.leases_max)
        return ERR_TOO_LARGE;
    id = id > 0 ? id : next_id(s);
    struct sim_lease *l = &all->items[all->count++];
    for (; l > all->items && l[-1].id > id; l--)
        *l = l[-1];
    *l = (struct sim_lease){.id = id, .ttl_ms = ttl_ms, .owner = s->model.entry.owner};
    sim_model_renew(s, l);
    *out = l;
    return 0;
}

void sim_model_attach(struct sim_lease *l, uint32_t key)
{
    l->keys |= 1u << key;
    l->own &= l->keys == 1u << key;
}

void sim_model_detach(struct sim *s, uint64_t id, uint32_t key)
{
    struct sim_lease *l = id > 0 ? lease_of(s, id) : nullptr;
    if (l && l->own)
        lease_remove(s, l);
    else if (l)
        l->keys &= ~(1u << key);
}

/* Ends the lease, and goes through up to `most` of its keys, or all if the entry has room.
 * Returns how many it deleted. */
static uint32_t lease_end(struct sim *s, struct sim_lease *l, uint32_t most)
{
    const uint32_t rows_before = s->model.entry.index_rows;
    uint32_t deleted = 0;
    l->ended = true;
    l->own = false;
    most = s->model.entry.has_room ? UINT32_MAX : most;
    for (; l->keys != 0 && most > 0; most--) {
        if (!s->model.entry.has_room && sim_model_indexed_a_step(s, rows_before)) {
            MARK(INDEX_STOPS_LEASE);
            break;
        }
        uint32_t key = (uint32_t)__builtin_ctz(l->keys);
        l->keys &= l->keys - 1;
        if (sim_model_version(s, key, UINT64_MAX).lease == l->id)
            deleted += sim_model_delete(s, key, l->expired);
        else
            MARK(LEASE_DETACHED);
    }
    l->deadline_ms = sim_max(s->model.entry.time_ms, 1);
    if (l->keys != 0)
        MARK(LEASE_IN_STEPS);
    else
        lease_remove(s, l);
    return deleted;
}

uint32_t sim_model_revoke(struct sim *s, struct sim_lease *l, bool *more)
{
    const uint64_t id = l->id;
    uint32_t deleted = lease_end(s, l, s->plan.bounds.txn_rows_max);
    *more = lease_of(s, id) != nullptr;
    return deleted;
}

/* ---- queues ---- */

/* Returns the waiter with this id or, for id 0, the first waiter for the key. */
static struct sim_waiter *waiter_of(struct sim *s, uint32_t key, uint64_t id)
{
    struct sim_leases *all = &s->model.leases;
    for (struct sim_waiter *w = all->waiters; w < all->waiters + all->waiter_count; w++)
        if (w->key == key && (id == 0 || w->id == id))
            return w;
    return nullptr;
}

bool sim_model_is_first(struct sim *s, uint32_t key, uint64_t waiter)
{
    const struct sim_waiter *first = waiter_of(s, key, 0);
    return !first || first->id == waiter;
}

bool sim_model_wait(struct sim *s, uint32_t key, uint64_t waiter)
{
    struct sim_leases *all = &s->model.leases;
    struct sim_waiter *w = waiter_of(s, key, waiter);
    if (!w && all->waiter_count == s->plan.bounds.waiters_max)
        return false;
    if (!w) {
        w = &all->waiters[all->waiter_count++];
        *w = (struct sim_waiter){.id = waiter, .key = key};
    }
    w->deadline_ms = s->model.entry.time_ms + s->plan.bounds.waiter_ms;
    w->urgent = sim_model_has_urgency(s);
    return true;
}

uint64_t sim_model_keep_places(struct sim *s, const struct sim_step *step)
{
    const struct sim_txn *requests[SIM_PLACES];
    const size_t count = sim_locks_places(s, step->number, requests);
    uint64_t repeats = 0;
    for (size_t i = 0; i < count; i++) {
        const uint64_t id = requests[i]->waiter;
        const struct sim_step *put = &requests[i]->steps[requests[i]->count - 1];
        const bool has_turn = sim_model_is_first(s, put->key, id) &&
                              sim_model_version(s, put->key, UINT64_MAX).value.record == 0;
        if (!waiter_of(s, put->key, id) || has_turn ||
            (put->lease > 0 && !sim_model_lease(s, put->lease))) {
            repeats |= UINT64_C(1) << i;
        } else {
            sim_model_wait(s, put->key, id);
        }
    }
    return repeats;
}

void sim_model_leave(struct sim *s, uint32_t key, uint64_t waiter)
{
    struct sim_leases *all = &s->model.leases;
    struct sim_waiter *w = waiter_of(s, key, waiter);
    if (w)
        memmove(w, w + 1, (size_t)(&all->waiters[--all->waiter_count] - w) * sizeof(*w));
}

uint64_t sim_model_turn_us(struct sim *s, uint32_t key, uint64_t waiter)
{
    const struct sim_waiter *w = waiter_of(s, key, waiter);
    return w && w->turn_us > 0 ? w->turn_us : UINT64_MAX;
}

/* ---- ticks ---- */

/* Finds the lease or waiter that ends next in one of the two orders: by deadline, then leases
 * before waiters, then by id. At most one of `*lease` and `*waiter` is set. Returns the deadline,
 * or UINT64_MAX. */
static uint64_t next_due(struct sim_leases *all, bool urgent, struct sim_lease **lease,
                         struct sim_waiter **waiter)
{
    struct sim_lease *l = nullptr;
    struct sim_waiter *w = nullptr;
    for (struct sim_lease *x = all->items; x < all->items + all->count; x++)
        if (x->urgent == urgent && (!l || x->deadline_ms < l->deadline_ms))
            l = x;
    for (struct sim_waiter *x = all->waiters; x < all->waiters + all->waiter_count; x++)
        if (x->urgent == urgent && (!w || x->deadline_ms < w->deadline_ms ||
                                    (x->deadline_ms == w->deadline_ms && x->id < w->id)))
            w = x;
    *waiter = w && (!l || w->deadline_ms < l->deadline_ms) ? w : nullptr;
    *lease = *waiter ? nullptr : l;
    return *waiter ? w->deadline_ms : l ? l->deadline_ms : UINT64_MAX;
}

static void run_out(struct sim *s, struct sim_lease *l)
{
    uint64_t at_us = s->model.entry.written_us;
    sim_note(s, 0, "entry %" PRIu64 " ends lease %" PRIu64, s->model.entry.index, l->id);
    l->expired = true;
    if (at_us < l->safe_us)
        sim_violated(s,
                     "entry %" PRIu64 " ends lease %" PRIu64 " %" PRIu64
                     " us before its TTL of %" PRIu64 " ms has passed",
                     s->model.entry.index, l->id, l->safe_us - at_us, l->ttl_ms);
}

/* Returns whether the first ordinary lease goes before the urgent ones. It does if it has several
 * keys and is over a second late, and no urgent deadline is that late. */
static bool is_starved(struct sim *s)
{
    constexpr uint64_t patience_ms = 1000;
    const uint64_t late_ms = s->model.entry.time_ms - sim_min(s->model.entry.time_ms, patience_ms);
    struct sim_lease *l;
    struct sim_waiter *w;
    return next_due(&s->model.leases, true, &l, &w) >= late_ms &&
           next_due(&s->model.leases, false, &l, &w) < late_ms && l &&
           __builtin_popcount(l->keys) > 1;
}

/* Ends the leases and waiters that are due. A tick divides the keys of a lease only if that lease
 * is its first work, or has too many rows of indexes by itself. In format 7, the remaining keys of
 * a lease that has ended take what is left of any tick. */
void sim_model_tick(struct sim *s)
{
    const uint32_t most = s->plan.bounds.tick_rows_max;
    struct sim_lease *l;
    struct sim_waiter *w;
    for (uint32_t left = most;
         left > 0 && !sim_model_indexed_a_step(s, 0) &&
         ((!(left == most && is_starved(s)) &&
           next_due(&s->model.leases, true, &l, &w) <= s->model.entry.time_ms) ||
          next_due(&s->model.leases, false, &l, &w) <= s->model.entry.time_ms);) {
        uint32_t rows = l && l->keys != 0 ? (uint32_t)__builtin_popcount(l->keys) : 1;
        if (rows > left && left < most && !(l && l->ended && sim_model_has_urgency(s)))
            return;
        if (w) {
            MARK(WAITER_EXPIRES);
            sim_model_leave(s, w->key, w->id);
        } else if (l) {
            if (!l->ended)
                run_out(s, l);
            lease_end(s, l, left);
        }
        left -= (uint32_t)sim_min(rows, left);
    }
}

/* ---- checksums of what readers see ---- */

static uint64_t sum_of(uint64_t a, uint64_t b, uint64_t c)
{
    const uint64_t numbers[] = {a, b, c};
    return hash64(numbers, sizeof(numbers), 0);
}

static uint64_t queues_settle(struct sim *s, uint64_t *turn)
{
    struct sim_leases *all = &s->model.leases;
    uint64_t sum = 0;
    for (struct sim_waiter *w = all->waiters; w < all->waiters + all->waiter_count; w++) {
        bool first = waiter_of(s, w->key, 0) == w;
        sum += sum_of(w->key, 0, 0) + (first ? sum_of(w->key, w->id, 0) : 0);
        if (!first || sim_model_version(s, w->key, UINT64_MAX).value.record > 0) {
            w->turn_us = 0;
        } else if (w->turn_us == 0) {
            w->turn_us = s->now_us;
            *turn = *turn == 0 ? w->id : APPLY_TURN_MANY;
        }
    }
    return sum;
}

uint64_t sim_model_leases_settle(struct sim *s)
{
    struct sim_leases *all = &s->model.leases;
    struct sim_after *now = &s->model.now;
    struct sim_lease *lease;
    struct sim_waiter *waiter;
    uint64_t turn = 0;
    now->header.leases = all->count;
    now->header.waiters = all->waiter_count;
    now->header.last_lease_id = all->last;
    now->header.next_expiry_ms =
        sim_min(next_due(all, true, &lease, &waiter), next_due(all, false, &lease, &waiter));
    now->leases_sum = queues_settle(s, &turn);
    for (const struct sim_lease *l = all->items; l < all->items + all->count; l++)
        now->leases_sum += l->ended ? 0 : sum_of(l->id, l->ttl_ms, l->deadline_ms);
    return turn;
}

/* ---- reads ---- */

enum { SIM_LEASE_PAGE = 3 };

struct listing {
    struct lease leases[SIM_LEASES_MAX];
    uint32_t count;
    uint32_t keys, last_key; /* of one lease */
};

static void list_lease(void *argument, const struct lease *l)
{
    struct listing *x = argument;
    x->leases[sim_min(x->count++, SIM_LEASES_MAX - 1)] = *l;
}

static void list_key(void *argument, struct slice key)
{
    struct listing *x = argument;
    x->last_key = sim_key_number(key);
    x->keys += 1u << x->last_key;
}

static int read_lease(struct sim *s, struct state *state, kv_version at, const struct lease *listed)
{
    struct listing x = {.last_key = SIM_NO_KEY};
    struct lease one;
    uint32_t keys = 0;
    int code = state_lease(state, listed->id, &one, nullptr);
    uint8_t after[LIMIT_KEY_BYTES];
    struct buf next;
    buf_init(&next, LIMIT_KEY_BYTES);
    for (uint32_t page = 0; code == 0 && (page == 0 || next.len > 0) && page < SIM_KEYS_MAX;
         page++) {
        memcpy(after, next.data, next.len);
        code = state_lease_keys(state, listed->id, slice_of(after, next.len), SIM_LEASE_PAGE,
                                list_key, &x, &next, nullptr);
    }
    buf_release(&next);
    for (uint32_t key = 0; key < SIM_KEYS_MAX; key++)
        keys |= (uint32_t)(sim_model_version(s, key, at).lease == listed->id) << key;
    if (code == 0 &&
        (x.keys != keys || one.ttl_ms != listed->ttl_ms || one.deadline_ms != listed->deadline_ms))
        sim_violated(s, "lease %" PRIu64 " has the wrong keys or times at version %" PRIu64,
                     listed->id, at);
    return code;
}

int sim_model_read_leases(struct sim *s, struct state *state, raft_index index)
{
    struct listing x = {};
    uint64_t sum = 0;
    int code = 0;
    for (bool more = true; code == 0 && more && x.count < SIM_LEASES_MAX;)
        code = state_leases(state, x.count > 0 ? x.leases[x.count - 1].id : 0, SIM_LEASE_PAGE,
                            list_lease, &x, &more, nullptr);
    for (uint32_t i = 0; code == 0 && i < sim_min(x.count, SIM_LEASES_MAX); i++) {
        sum += sum_of(x.leases[i].id, x.leases[i].ttl_ms, x.leases[i].deadline_ms);
        code = read_lease(s, state, sim_model_version_of(s, index), &x.leases[i]);
    }
    for (uint32_t key = 0; code == 0 && key < SIM_KEYS_MAX; key++) {
        struct lock_queue q;
        code = state_lock_queue(state, sim_key(key), &q, nullptr);
        if (code == 0 && q.length > 0)
            sum += q.length * sum_of(key, 0, 0) + sum_of(key, q.first, 0);
    }
    if (code == 0 && sum != (index > 0 ? s->model.after[index].leases_sum : 0))
        sim_violated(s, "the leases or queues at index %" PRIu64 " do not follow from the log",
                     index);
    return code;
}

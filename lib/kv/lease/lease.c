/*
 * Leases, and the order of deadlines in which a tick finds the leases and waiters that are due.
 *
 * The rows that list a lease's keys are only hints, because a plain put replaces a key without
 * reading it. A key belongs to the lease only if its own row says so.
 *
 * Format 7 has a second order, of urgent deadlines, which a tick serves first so that a lock does not wait behind the keys
 * of a cache. All waiters are urgent. A lease becomes so when it is renewed, or when a transaction with a condition puts
 * a key with it. Only the place of the deadline records that, so a lease's row is the same in each format.
 */
#include "lib/kv/lease/lease.h"

#include <inttypes.h>

#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"

enum { LEASE_DEADLINE = 0, LEASE_TTL = 1, LEASE_FLAGS = 2, LEASE_OWNER = 3, LEASE_NUMBERS };
enum {
    LEASE_OWN = 1 << 0, /* it was made for its only key, and ends with it */
    /* It has ended, but had too many keys for one entry. Ticks delete the rest. */
    LEASE_REVOKED = 1 << 1,
    LEASE_EXPIRED = 1 << 2,
    LEASE_ENDED = LEASE_REVOKED | LEASE_EXPIRED,
};
enum {
    NAME_BYTES = 1 + 8,
    DEADLINE_BYTES = 2 * NAME_BYTES,
    DRIFT_SHARE = 100,
    DRIFT_MAX_MS = 1000,
    PATIENCE_MS = 1000 /* see starved_lease */
};

static const struct slice nothing = {nullptr, 0};

/* The margin covers a leader's clock that runs fast, and the rounding to milliseconds. */
static uint64_t deadline_after(uint64_t renewed_ms, uint64_t ttl_ms)
{
    uint64_t drift_ms = ttl_ms / DRIFT_SHARE;
    return renewed_ms + ttl_ms + (drift_ms < DRIFT_MAX_MS ? drift_ms : DRIFT_MAX_MS) + 2;
}

/* A promotion renews all leases without changing their rows. */
static uint64_t deadline_of(const uint64_t lease[LEASE_NUMBERS], uint64_t renewed_ms)
{
    bool renewed = renewed_ms > 0 && !(lease[LEASE_FLAGS] & LEASE_ENDED);
    uint64_t later_ms = renewed ? deadline_after(renewed_ms, lease[LEASE_TTL]) : 0;
    return later_ms > lease[LEASE_DEADLINE] ? later_ms : lease[LEASE_DEADLINE];
}

uint64_t lease_deadline_of(struct slice value, uint64_t renewed_ms)
{
    struct reader r = reader_of(value);
    uint64_t lease[LEASE_NUMBERS];
    for (size_t i = 0; i < LEASE_NUMBERS; i++)
        lease[i] = reader_u64(&r);
    return deadline_of(lease, renewed_ms);
}

static struct slice deadline_name(struct system_bytes *b, bool urgent, uint64_t ms,
                                  enum system_kind kind, uint64_t id)
{
    uint8_t holder[NAME_BYTES] = {(uint8_t)kind};
    be64enc(holder + 1, id);
    return system_name(b, urgent ? SYSTEM_URGENT : SYSTEM_DEADLINE, ms,
                       slice_of(holder, sizeof(holder)));
}

static bool has_urgent_order(const struct draft *d)
{
    return state_has(&d->header, FEATURE_URGENT_DEADLINES);
}

static bool is_urgent(struct draft *d, enum system_kind kind, uint64_t id, uint64_t ms)
{
    struct system_bytes name;
    return ms > 0 && has_urgent_order(d) &&
           draft_get(d, TABLE_SYSTEM, deadline_name(&name, true, ms, kind, id), ROW_BARE).version >
               0;
}

/* Moves the deadline of a lease or waiter from `from_ms` to `to_ms`, where 0 means none. A deadline
 * that is urgent stays urgent. */
static void move(struct draft *d, enum system_kind kind, uint64_t id, uint64_t from_ms,
                 uint64_t to_ms, bool becomes_urgent)
{
    struct state_header *h = &d->header;
    uint64_t *count = kind == SYSTEM_LEASE ? &h->leases : &h->waiters;
    const bool was_urgent = is_urgent(d, kind, id, from_ms);
    struct system_bytes name;
    if (from_ms > 0) {
        draft_delete(d, TABLE_SYSTEM, deadline_name(&name, was_urgent, from_ms, kind, id), false);
        --*count;
    }
    if (h->leases + h->waiters == 0)
        h->next_expiry_ms = UINT64_MAX;
    if (to_ms > 0) {
        draft_put(d, TABLE_SYSTEM,
                  deadline_name(&name, was_urgent || becomes_urgent, to_ms, kind, id), nothing, 0);
        ++*count;
        if (h->next_expiry_ms > to_ms)
            h->next_expiry_ms = to_ms;
    }
}

void deadline_move(struct draft *d, enum system_kind kind, uint64_t id, uint64_t from_ms,
                   uint64_t to_ms)
{
    move(d, kind, id, from_ms, to_ms, kind == SYSTEM_WAITER && has_urgent_order(d));
}

/* ---- one lease ---- */

struct stored {
    uint64_t numbers[LEASE_NUMBERS];
    struct system_bytes home;
};
static_assert(LEASE_NUMBERS * sizeof(uint64_t) == LEASE_HEAD_BYTES, "the home follows the numbers");

static struct slice home_of(const struct stored *lease)
{
    return slice_of(lease->home.data, lease->home.len);
}

static void set_home(struct stored *lease, struct slice home)
{
    lease->home.len = 0;
    system_append(&lease->home, home);
}

static bool load(struct draft *d, uint64_t id, struct stored *lease)
{
    struct system_bytes name;
    struct slice home;
    bool found = system_get(d, system_name(&name, SYSTEM_LEASE, id, nothing), lease->numbers,
                            LEASE_NUMBERS, &home);
    set_home(lease, home);
    return found;
}

/* Clients do not see the leases that are on their way to or from another shard. */
static bool is_live(struct draft *d, const uint64_t numbers[LEASE_NUMBERS], struct slice home)
{
    return !(numbers[LEASE_FLAGS] & LEASE_ENDED) && shard_owns(draft_shards(d), home);
}

static bool load_live(struct draft *d, uint64_t id, struct stored *lease)
{
    return load(d, id, lease) && is_live(d, lease->numbers, home_of(lease));
}

/* Stores the lease with a new deadline, or removes it if that is 0. */
static void store(struct draft *d, uint64_t id, struct stored *lease, uint64_t deadline_ms)
{
    struct system_bytes bytes;
    struct slice name = system_name(&bytes, SYSTEM_LEASE, id, nothing);
    if (deadline_ms != lease->numbers[LEASE_DEADLINE])
        deadline_move(d, SYSTEM_LEASE, id, lease->numbers[LEASE_DEADLINE], deadline_ms);
    lease->numbers[LEASE_DEADLINE] = deadline_ms;
    if (deadline_ms > 0)
        system_put(d, name, lease->numbers, LEASE_NUMBERS, home_of(lease));
    else
        draft_delete(d, TABLE_SYSTEM, name, false);
}

/* The versions of shards overlap, so there the ids are spread over numbers that no version reaches. */
static uint64_t next_id(struct draft *d)
{
    const uint64_t spread = UINT64_C(1) << 52;
    const struct shard_map *map = draft_shards(d);
    struct state_header *h = &d->header;
    uint8_t count[sizeof(h->last_lease_id)];
    /* Dense versions stand still during grants, and etcd's snapshots do not record the last id. */
    const uint64_t clock = state_is_dense(h) ? d->wall_ms * 1000 % spread : 0,
                   least = clock > d->version ? clock : d->version;
    h->last_lease_id = h->last_lease_id < least ? least : h->last_lease_id + 1;
    le64enc(count, h->last_lease_id);
    return map->revision == 0 ? h->last_lease_id
                              : spread + hash64(count, sizeof(count), map->self.hi) % spread;
}

int lease_grant(struct draft *d, uint64_t ttl_ms, struct slice home, bool own, uint64_t *id)
{
    struct stored lease = {.numbers = {0, ttl_ms, own ? LEASE_OWN : 0, auth_lease_owner(d)}}, taken;
    struct system_bytes name;
    if (*id != 0 && load(d, *id, &taken))
        return ERR_LEASE_EXISTS;
    if (d->header.leases >= d->state->options.leases_max)
        return ERR_TOO_LARGE;
    while (*id == 0) {
        *id = next_id(d);
        *id = load(d, *id, &taken) ? 0 : *id;
    }
    set_home(&lease, home);
    store(d, *id, &lease, deadline_after(d->now_ms, ttl_ms));
    if (own)
        draft_put(d, TABLE_SYSTEM, system_name(&name, SYSTEM_LEASE_KEY, *id, home), nothing, 0);
    return 0;
}

int lease_renew(struct draft *d, uint64_t id, uint64_t *ttl_ms)
{
    struct stored lease;
    if (!load_live(d, id, &lease))
        return ERR_LEASE_UNKNOWN;
    *ttl_ms = lease.numbers[LEASE_TTL];
    const uint64_t deadline_ms = deadline_after(d->now_ms, *ttl_ms);
    if (has_urgent_order(d)) {
        move(d, SYSTEM_LEASE, id, lease.numbers[LEASE_DEADLINE], deadline_ms, true);
        lease.numbers[LEASE_DEADLINE] = deadline_ms;
    }
    store(d, id, &lease, deadline_ms);
    return 0;
}

void lease_make_urgent(struct draft *d, uint64_t id)
{
    struct stored lease;
    if (!has_urgent_order(d) || !load(d, id, &lease))
        return;
    const uint64_t deadline_ms = lease.numbers[LEASE_DEADLINE];
    if (!is_urgent(d, SYSTEM_LEASE, id, deadline_ms))
        move(d, SYSTEM_LEASE, id, deadline_ms, deadline_ms, true);
}

bool lease_is_live(struct draft *d, uint64_t id)
{
    struct stored lease;
    return load_live(d, id, &lease);
}

bool lease_owner(struct draft *d, uint64_t id, uint64_t *owner)
{
    struct stored lease;
    bool live = load_live(d, id, &lease);
    *owner = lease.numbers[LEASE_OWNER];
    return live;
}

bool lease_home(struct draft *d, uint64_t id, struct system_bytes *home)
{
    struct stored lease;
    bool found = load(d, id, &lease);
    home->len = 0;
    system_append(home, home_of(&lease));
    return found;
}

/* A lease keeps its home for as long as its list has any key, so that the two stay in one shard. */
static bool has_listed_keys(struct draft *d, uint64_t id, struct slice home)
{
    struct system_bytes name;
    if (home.len > 0 &&
        draft_get(d, TABLE_SYSTEM, system_name(&name, SYSTEM_LEASE_KEY, id, home), ROW_BARE)
                .version > 0)
        return true;
    const struct state_scan scan = {.prefix = system_name(&name, SYSTEM_LEASE_KEY, id, nothing),
                                    .limit = 1};
    struct row_list list = draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
    row_list_release(&list);
    return list.count > 0;
}

int lease_attach(struct draft *d, uint64_t id, struct slice key)
{
    struct stored lease;
    struct system_bytes bytes;
    struct slice name = system_name(&bytes, SYSTEM_LEASE_KEY, id, key);
    if (!load_live(d, id, &lease))
        return ERR_LEASE_UNKNOWN;
    if ((lease.numbers[LEASE_FLAGS] & LEASE_OWN) &&
        draft_get(d, TABLE_SYSTEM, name, ROW_BARE).version == 0) {
        lease.numbers[LEASE_FLAGS] &= ~(uint64_t)LEASE_OWN;
        store(d, id, &lease, lease.numbers[LEASE_DEADLINE]);
    } else if (slice_compare(home_of(&lease), key) != 0 &&
               !has_listed_keys(d, id, home_of(&lease))) {
        set_home(&lease, key);
        store(d, id, &lease, lease.numbers[LEASE_DEADLINE]);
    }
    draft_put(d, TABLE_SYSTEM, name, nothing, 0);
    return 0;
}

void lease_detach(struct draft *d, uint64_t id, struct slice key)
{
    struct stored lease;
    struct system_bytes name;
    draft_delete(d, TABLE_SYSTEM, system_name(&name, SYSTEM_LEASE_KEY, id, key), false);
    if (load(d, id, &lease) && (lease.numbers[LEASE_FLAGS] & LEASE_OWN))
        store(d, id, &lease, 0);
}

/* ---- the end of a lease ---- */

/* What an entry may still delete. */
struct budget {
    uint32_t rows;
    uint64_t bytes;
};

static struct row_list hints(struct draft *d, uint64_t id, struct slice after, struct budget limit)
{
    struct system_bytes prefix, last;
    const struct state_scan scan = {
        .prefix = system_name(&prefix, SYSTEM_LEASE_KEY, id, nothing),
        .after = after.len > 0 ? system_name(&last, SYSTEM_LEASE_KEY, id, after) : nothing,
        .limit = limit.rows,
        .bytes_max = limit.bytes};
    return draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
}

/* Returns the key that a hint names if it has that lease, and otherwise an empty slice. */
static struct slice hinted_key(struct draft *d, uint64_t id, const struct row *hint)
{
    struct slice key = slice_of(hint->key.data + NAME_BYTES, hint->key.len - NAME_BYTES);
    return key.len > 0 && draft_get(d, TABLE_KEYS, key, ROW_BARE).lease == id ? key : nothing;
}

bool lease_first_key(struct draft *d, uint64_t id, struct slice from, struct system_bytes *key)
{
    struct system_bytes prefix, start, last = {};
    struct state_scan scan = {.prefix = system_name(&prefix, SYSTEM_LEASE_KEY, id, nothing),
                              .start = system_name(&start, SYSTEM_LEASE_KEY, id, from),
                              .limit = 1};
    bool more = true;
    for (key->len = 0; key->len == 0 && more; scan.limit += scan.limit < 1024 ? scan.limit : 0) {
        struct row_list list = draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
        for (uint32_t i = 0; i < list.count && key->len == 0; i++)
            system_append(key, hinted_key(d, id, &list.rows[i]));
        last.len = 0;
        if (list.count > 0)
            scan.after = system_append(&last, list.rows[list.count - 1].key);
        more = list.more;
        row_list_release(&list);
    }
    return key->len > 0;
}

/* Deletes the listed keys, and the lease too unless it has more. Returns the number of keys. While the
 * entry has room, it replaces the list with the next ones. If it stops early, it sets keys->more. Only this
 * lease's rows in indexes count for that, so that a tick does not divide the keys of a small one. */
static uint64_t end(struct draft *d, uint64_t id, struct stored *lease, struct row_list *keys)
{
    const uint64_t rows_before = d->index_rows;
    uint64_t deleted = 0;
    for (uint32_t i = 0; i < keys->count;) {
        bool has_room = draft_has_room(d);
        if (has_room) {
            draft_pack(d);
        } else if (draft_indexed_a_step(d, rows_before)) {
            keys->more = true;
            break;
        }
        struct slice key = hinted_key(d, id, &keys->rows[i]);
        draft_delete(d, TABLE_SYSTEM, keys->rows[i].key, false);
        if (key.len > 0) {
            draft_delete(d, TABLE_KEYS, key, lease->numbers[LEASE_FLAGS] & LEASE_EXPIRED);
            lock_freed(d, key);
            deleted++;
        }
        if (++i == keys->count && keys->more && has_room) {
            const struct budget page = {d->state->options.tick_rows_max, COMMAND_DELETED_BYTES};
            const struct row_list next = hints(d, id, lease_key_of(keys->rows[i - 1].key), page);
            row_list_release(keys);
            *keys = next;
            i = 0;
        }
    }
    /* The rest is due at once, but after the other leases that are. */
    store(d, id, lease, !keys->more ? 0 : d->now_ms > 0 ? d->now_ms : 1);
    return deleted;
}

int lease_revoke(struct draft *d, uint64_t id, uint64_t *deleted, bool *more)
{
    struct stored lease;
    if (!load_live(d, id, &lease))
        return ERR_LEASE_UNKNOWN;
    struct row_list keys = hints(
        d, id, nothing, (struct budget){d->state->options.txn_rows_max, COMMAND_DELETED_BYTES});
    lease.numbers[LEASE_FLAGS] |= LEASE_REVOKED;
    *deleted = end(d, id, &lease, &keys);
    *more = keys.more;
    row_list_release(&keys);
    return 0;
}

/* Ends a lease that is due, and charges that to the tick's `*budget`. Returns false instead if the
 * lease must wait for the next tick, which keeps its keys together where that is possible. */
static bool expire(struct draft *d, uint64_t id, bool first, struct budget *budget)
{
    struct stored lease;
    if (!load(d, id, &lease)) {
        system_broken(d, "a deadline belongs to no lease");
        return false;
    }
    uint64_t deadline_ms = deadline_of(lease.numbers, d->header.leases_renewed_ms);
    if (deadline_ms <= d->now_ms && !shard_lease_may_end(d, home_of(&lease)))
        deadline_ms = d->now_ms + SHARD_RECHECK_MS;
    if (deadline_ms > d->now_ms) {
        store(d, id, &lease, deadline_ms);
        budget->rows--;
        return true;
    }
    struct row_list keys = hints(d, id, nothing, *budget);
    const bool is_rest = has_urgent_order(d) && (lease.numbers[LEASE_FLAGS] & LEASE_ENDED);
    bool is_large = keys.more, fits = first || !is_large || is_rest;
    if (fits) {
        if (!(lease.numbers[LEASE_FLAGS] & LEASE_ENDED)) {
            lease.numbers[LEASE_FLAGS] |= LEASE_EXPIRED;
            d->state->leases_expired++;
        }
        end(d, id, &lease, &keys);
        if (keys.more) /* its deadline may not have moved, and the tick is past that */
            d->header.next_expiry_ms = lease.numbers[LEASE_DEADLINE];
        budget->rows -= keys.count > 0 ? keys.count : 1;
        for (uint32_t i = 0; i < keys.count; i++)
            budget->bytes -=
                keys.rows[i].key.len < budget->bytes ? keys.rows[i].key.len : budget->bytes;
        if (is_large || keys.more || draft_indexed_a_step(d, 0))
            budget->rows = 0;
    }
    row_list_release(&keys);
    return fits;
}

uint64_t state_take_expired_leases(struct state *s)
{
    uint64_t count = s->leases_expired;
    s->leases_expired = 0;
    return count;
}

/* Ends what is due in one order of deadlines, and lowers `next_expiry_ms` to the first deadline
 * that remains there. The scans begin at `from_ms`, because the rows before it are all deleted.
 * They do not see the tick's own writes, so `first_is_served` says that the first row belongs to a
 * lease that the tick has already handled. */
static void expire_in_order(struct draft *d, enum system_kind order, uint64_t from_ms,
                            bool first_is_served, struct budget *budget)
{
    const uint8_t kind = (uint8_t)order;
    const uint32_t most = d->state->options.tick_rows_max;
    struct system_bytes from, to;
    struct state_scan scan = {.prefix = slice_of(&kind, 1),
                              .start = system_name(&from, order, from_ms, nothing),
                              .end = system_name(&to, order, d->now_ms + 1, nothing),
                              .limit = most};
    struct row_list due = draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
    uint32_t done = first_is_served && due.count > 0;
    for (; done < due.count && budget->rows > 0 && budget->bytes > 0; done++) {
        struct slice name = due.rows[done].key;
        if (name.len != DEADLINE_BYTES) {
            system_broken(d, "a deadline has the wrong size");
            break;
        }
        uint64_t id = be64dec(name.data + NAME_BYTES + 1);
        if (name.data[NAME_BYTES] == SYSTEM_WAITER) {
            lock_leave(d, id);
            budget->rows--;
        } else if (!expire(d, id, budget->rows == most, budget)) {
            budget->rows = 0;
            break;
        }
    }
    scan.after = done > 0 ? due.rows[done - 1].key : nothing;
    scan.end = nothing;
    scan.limit = 1;
    struct row_list next = draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
    if (next.count > 0 && next.rows[0].key.len == DEADLINE_BYTES &&
        d->header.next_expiry_ms > be64dec(next.rows[0].key.data + 1))
        d->header.next_expiry_ms = be64dec(next.rows[0].key.data + 1);
    row_list_release(&next);
    row_list_release(&due);
}

/* Returns the first deadline of an order if it has passed more than PATIENCE_MS ago. */
static struct row_list first_overdue(struct draft *d, enum system_kind order, uint64_t from_ms)
{
    const uint8_t kind = (uint8_t)order;
    struct system_bytes from, to;
    const struct state_scan scan = {.prefix = slice_of(&kind, 1),
                                    .start = system_name(&from, order, from_ms, nothing),
                                    .end =
                                        system_name(&to, order, d->now_ms - PATIENCE_MS, nothing),
                                    .limit = 1};
    return draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
}

/* Returns the lease that goes before the urgent ones, or 0. A lease with several keys may need a whole tick, and would hold up
 * the ordinary order for as long as each tick has urgent work. It therefore goes first once it is overdue, unless an urgent
 * deadline is overdue too. */
static uint64_t starved_lease(struct draft *d, uint64_t from_ms)
{
    if (d->now_ms - from_ms <= PATIENCE_MS)
        return 0;
    struct row_list urgent = first_overdue(d, SYSTEM_URGENT, from_ms);
    struct row_list ordinary = first_overdue(d, SYSTEM_DEADLINE, from_ms);
    const struct slice name =
        urgent.count == 0 && ordinary.count > 0 ? ordinary.rows[0].key : nothing;
    uint64_t id = 0;
    if (name.len == DEADLINE_BYTES && name.data[NAME_BYTES] == SYSTEM_LEASE) {
        id = be64dec(name.data + NAME_BYTES + 1);
        struct row_list keys = hints(d, id, nothing, (struct budget){2, COMMAND_DELETED_BYTES});
        id = keys.count > 1 ? id : 0;
        row_list_release(&keys);
    }
    row_list_release(&ordinary);
    row_list_release(&urgent);
    return id;
}

void deadlines_expire(struct draft *d)
{
    struct budget budget = {d->state->options.tick_rows_max, COMMAND_DELETED_BYTES};
    const uint64_t from_ms = d->header.next_expiry_ms;
    if (from_ms > d->now_ms || d->header.lease_grace_ms > d->now_ms || d->header.frozen_version > 0)
        return;
    d->header.next_expiry_ms = UINT64_MAX;
    const uint64_t starved = has_urgent_order(d) ? starved_lease(d, from_ms) : 0;
    if (starved > 0)
        expire(d, starved, true, &budget);
    if (has_urgent_order(d))
        expire_in_order(d, SYSTEM_URGENT, from_ms, false, &budget);
    expire_in_order(d, SYSTEM_DEADLINE, from_ms, starved > 0, &budget);
}

/* ---- reads ---- */

static struct lease lease_of(const struct draft *d, uint64_t id,
                             const uint64_t lease[LEASE_NUMBERS])
{
    return (struct lease){id, lease[LEASE_TTL], deadline_of(lease, d->header.leases_renewed_ms)};
}

int state_lease(struct state *s, uint64_t id, struct lease *out, struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    struct stored lease;
    if (load_live(d, id, &lease))
        *out = lease_of(d, id, lease.numbers);
    else if (d->code == 0)
        return err_set(err, ERR_LEASE_UNKNOWN, "lease %" PRIu64 " does not exist, or has ended",
                       id);
    return d->code;
}

int state_lease_home(struct state *s, uint64_t id, struct buf *home, struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    struct stored lease;
    buf_clear(home);
    if (load_live(d, id, &lease))
        buf_append(home, lease.home.data, lease.home.len);
    else if (d->code == 0)
        return err_set(err, ERR_LEASE_UNKNOWN, "lease %" PRIu64 " does not exist, or has ended",
                       id);
    return d->code;
}

int state_leases(struct state *s, uint64_t after, uint32_t limit,
                 void (*emit)(void *, const struct lease *), void *argument, bool *more,
                 struct err *err)
{
    static const uint8_t kind = SYSTEM_LEASE;
    struct draft *d = draft_for_reading(s, err);
    struct system_bytes last;
    uint32_t emitted = 0;
    do { /* leases that have ended are left out, and do not count */
        const struct state_scan scan = {.prefix = slice_of(&kind, 1),
                                        .after = system_name(&last, SYSTEM_LEASE, after, nothing),
                                        .limit = limit - emitted};
        struct row_list list = draft_scan(d, TABLE_SYSTEM, ROW_VALUE, &scan);
        for (uint32_t i = 0; i < list.count && d->code == 0; i++) {
            uint64_t lease[LEASE_NUMBERS];
            struct slice home;
            if (list.rows[i].key.len != NAME_BYTES)
                system_broken(d, "a lease has the wrong name");
            if (!system_decode(d, &list.rows[i], lease, LEASE_NUMBERS, &home))
                break;
            after = be64dec(list.rows[i].key.data + 1);
            if (is_live(d, lease, home)) {
                struct lease live = lease_of(d, after, lease);
                emit(argument, &live);
                emitted++;
            }
        }
        *more = list.more;
        row_list_release(&list);
    } while (*more && emitted < limit && d->code == 0);
    return d->code;
}

int state_lease_keys(struct state *s, uint64_t id, struct slice after, uint32_t limit,
                     void (*emit)(void *, struct slice key), void *argument, struct buf *next,
                     struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    struct row_list list = hints(d, id, after, (struct budget){limit, COMMAND_DELETED_BYTES});
    buf_clear(next);
    for (uint32_t i = 0; i < list.count; i++) {
        const struct row *hint = &list.rows[i];
        struct slice key = hinted_key(d, id, hint);
        if (key.len > 0)
            emit(argument, key);
        if (list.more && i + 1 == list.count)
            buf_append(next, hint->key.data + NAME_BYTES, hint->key.len - NAME_BYTES);
    }
    row_list_release(&list);
    return d->code;
}

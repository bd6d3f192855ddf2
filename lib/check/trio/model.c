/*
 * The store as one cluster would hold it. lib/check/sim checks what a command does to the keys, so this model takes the
 * events of whichever cluster may write a key. It derives the rest of the rows itself, and all owners must show them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/trio/trio_internal.h"
#include "lib/kv/index/index.h"
#include "lib/kv/lease/lease.h"

enum { ALL = 1 << 20, NAME_BYTES = 3, LONG_KEY = 7, SPARED_MS = 5000 };

/* ---- keys ---- */

void trio_model_init(struct trio *t)
{
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        struct model_key *key = &t->keys[i];
        memset(key->name, 0xff, sizeof(key->name));
        snprintf((char *)key->name, sizeof(key->name), "k%02" PRIu32, i);
        key->name_len = i == LONG_KEY ? sizeof(key->name) : NAME_BYTES;
        key->changes = mem_zalloc(sizeof(*key->changes));
        key->count = 1;
    }
}

void trio_model_release(struct trio *t)
{
    for (uint32_t i = 0; i < KEYS_MAX; i++)
        mem_free(t->keys[i].changes);
}

static struct model_key *key_named(struct trio *t, struct slice name)
{
    return &t->keys[(name.data[1] - '0') * 10 + name.data[2] - '0'];
}

static const struct change *change_at(const struct model_key *key, kv_version version)
{
    const struct change *c = &key->changes[key->count - 1];
    while (c->version > version)
        c--;
    return c;
}

static uint64_t row_hash(const struct row *row)
{
    const uint64_t numbers[] = {row->version, row->timestamp_ms,
                                row->created, row->writes,
                                row->lease,   hash64(row->key.data, row->key.len, 0)};
    return row->version == 0
               ? 0
               : hash64(row->value.data, row->value.len, hash64(numbers, sizeof(numbers), 0));
}

static uint64_t event_hash(const struct event *e)
{
    const uint64_t numbers[] = {e->row.version, e->deleted ? 0 : row_hash(&e->row),
                                row_hash(&e->former), e->expired, e->step};
    return hash64(numbers, sizeof(numbers), 0);
}

static unsigned wants_all(void *self, struct slice key)
{
    (void)self;
    (void)key;
    return EVENT_KEY | EVENT_ROW | EVENT_VALUE | EVENT_FORMER;
}

static void read_events(struct trio *t, struct shard *s, kv_version after,
                        bool (*take)(void *, const struct event *), void *self)
{
    struct event_position at = {.version = after + 1};
    struct err err;
    trio_expect(
        t, state_events(s->state, &at, &(struct event_reader){self, wants_all, take, ALL}, &err),
        &err);
}

/* The rows that a cluster shows of the keys in a range, as of a version or, if that is 0, now. */
static void check_rows(struct trio *t, struct shard *s, struct key_range range, kv_version at)
{
    for (const struct model_key *key = t->keys; key < t->keys + t->settings.keys; key++) {
        struct row row = {0};
        struct err err;
        if (!key_range_has(range, name_of(key)))
            continue;
        const struct change *c = change_at(key, at > 0 ? at : UINT64_MAX);
        int code = state_get_at(s->state, name_of(key), at > 0 ? at : s->version, &row, &err);
        if (trio_expect(t, code == ERR_NOT_FOUND ? 0 : code, &err) &&
            c->row != (code == 0 ? row_hash(&row) : 0))
            trio_fail(t,
                      "%s has a wrong row for %.3s as of %" PRIu64 ": version %" PRIu64
                      ", created %" PRIu64 ", %" PRIu64 " writes, instead of %" PRIu64 ", %" PRIu64
                      ", %" PRIu64,
                      s->name, (const char *)key->name, at > 0 ? at : s->version, row.version,
                      row.created, row.writes, c->version, c->created, c->writes);
    }
}

/* ---- leases ---- */

struct lease_list {
    struct lease leases[LEASES_SPACE];
    size_t count;
};

static void list_lease(void *argument, const struct lease *lease)
{
    struct lease_list *list = argument;
    list->leases[list->count++] = *lease;
}

static struct model_lease *lease_at(struct trio *t, const struct shard *s, uint64_t id)
{
    for (struct model_lease *l = t->leases; l < t->leases + t->lease_count; l++)
        if (l->id == id && shard_owns(s->map, l->home))
            return l;
    return NULL;
}

static void count_key(void *count, struct slice key)
{
    (void)key;
    ++*(uint32_t *)count;
}

static void set_home(struct model_lease *l, struct slice home)
{
    l->spared_ms = slice_compare(l->home, home) == 0 ? l->spared_ms : 0;
    l->home = home;
}

/* Only a client's write can make a lease. A source can also make one of its keys its home. */
static void follow_lease(struct trio *t, struct shard *s, const struct lease *found, bool written)
{
    struct model_lease *l = lease_at(t, s, found->id);
    struct buf bytes;
    struct err err;
    uint32_t listed = 0, attached = 0;
    buf_init(&bytes, LIMIT_KEY_BYTES);
    trio_expect(t, state_lease_home(s->state, found->id, &bytes, &err), &err);
    const struct slice home =
        bytes.len > 0 ? name_of(key_named(t, bytes_of(&bytes))) : slice_str("");
    trio_expect(
        t,
        state_lease_keys(s->state, found->id, slice_str(""), ALL, count_key, &listed, &bytes, &err),
        &err);
    buf_release(&bytes);
    if (!l && written) {
        ASSERT(t->lease_count < LEASES_SPACE);
        l = &t->leases[t->lease_count++];
        *l = (struct model_lease){found->id, found->ttl_ms, t->now_ms, s, .home = home};
    }
    if (l && (written || (s->map->move.gives && home.len > 0 &&
                          change_at(key_named(t, home), UINT64_MAX)->lease == l->id)))
        set_home(l, home);
    for (const struct model_key *key = t->keys; key < t->keys + t->settings.keys; key++)
        attached +=
            key->changes[key->count - 1].lease == found->id && shard_owns(s->map, name_of(key));
    if (!l || l->ttl_ms != found->ttl_ms || slice_compare(l->home, home) != 0)
        trio_fail(t, "%s has a lease %" PRIu64 " that no client has made so", s->name, found->id);
    else if (listed != attached)
        trio_fail(t, "%s lists %" PRIu32 " keys of lease %" PRIu64 " instead of %" PRIu32, s->name,
                  listed, found->id, attached);
}

static void follow_leases(struct trio *t, struct shard *s, const struct command *c, bool written)
{
    struct lease_list list;
    struct err err;
    bool more;
    list.count = 0;
    trio_expect(t, state_leases(s->state, 0, LEASES_SPACE, list_lease, &list, &more, &err), &err);
    for (size_t i = 0; i < list.count; i++)
        follow_lease(t, s, &list.leases[i], written);
    for (size_t i = t->lease_count; i-- > 0;) {
        struct model_lease *l = &t->leases[i];
        bool lives = !shard_owns(s->map, l->home);
        for (size_t j = 0; j < list.count; j++)
            lives |= list.leases[j].id == l->id;
        if (lives)
            continue;
        if (!written && (c->op != COMMAND_TICK || t->now_ms < l->renewed_ms + l->ttl_ms))
            trio_fail(t, "lease %" PRIu64 " ends early, or is lost, at %s", l->id, s->name);
        if (!shard_serves(s->map, l->home))
            trio_fail(t, "lease %" PRIu64 " ends at %s while its range is sealed", l->id, s->name);
        if (!written && !t->settings.mixed && t->now_ms < l->spared_ms)
            trio_fail(t, "lease %" PRIu64 " ends at %s before its holder can have found it", l->id,
                      s->name);
        t->counts[TRIO_EXPIRIES] += !written && l->renewed_at != s;
        *l = t->leases[--t->lease_count];
    }
}

static void follow_renewal(struct trio *t, struct shard *s, struct slice steps)
{
    struct txn_step step;
    struct model_lease *l =
        txn_step_next(&steps, &step) && step.kind == TXN_RENEW ? lease_at(t, s, step.lease) : NULL;
    if (l) {
        l->renewed_ms = t->now_ms;
        l->renewed_at = s;
    }
}

/* A lease that has ended may still have keys, so this only rules out a live one in another shard. */
static void check_leases_stay_whole(struct trio *t, struct shard *s)
{
    const struct key_range range = shard_move_range(&s->map->move);
    for (const struct model_key *key = t->keys; key < t->keys + t->settings.keys; key++) {
        const struct model_lease *l = lease_at(t, s, key->changes[key->count - 1].lease);
        if (l && shard_owns(s->map, name_of(key)) &&
            key_range_has(range, name_of(key)) != key_range_has(range, l->home))
            trio_fail(t, "%s gives away a part of lease %" PRIu64, s->name, l->id);
    }
}

/* ---- the catalog ---- */

static void add_index(void *text, const struct index *index)
{
    const struct index_definition *d = &index->definition;
    if (index->state == INDEX_DROPPING)
        return;
    buf_append(text, &index->id, sizeof(index->id));
    buf_append(text, d->name.data, d->name.len);
    buf_append(text, d->prefix.data, d->prefix.len);
    buf_append(text, d->path.data, d->path.len);
}

uint64_t trio_catalog(struct trio *t, struct shard *s)
{
    struct buf text;
    struct err err;
    buf_init(&text, TEXT_BYTES_MAX);
    if (trio_expect(t, state_auth_changes(s->state, &text, &err), &err))
        auth_update(s->auth, bytes_of(&text));
    buf_clear(&text);
    picture_users(s->auth, &text);
    trio_expect(t,
                state_indexes(s->state, (struct identity){AUTH_MEMBER, 0}, add_index, &text, &err),
                &err);
    uint64_t hash = hash64(text.data, text.len, 0);
    buf_release(&text);
    return hash;
}

static void follow_catalog(struct trio *t, struct shard *s, bool written)
{
    uint64_t hash = trio_catalog(t, s);
    if (!written && t->catalog != 0 && hash != t->catalog)
        trio_fail(t, "%s owns the first range, but has other users or indexes than its last owner",
                  s->name);
    t->catalog = hash;
}

/* ---- an entry ---- */

struct follower {
    struct trio *t;
    struct shard *s;
    bool may_write;
};

/* The cluster's map is still that from before the entry. */
static bool take_event(void *follower, const struct event *e)
{
    const struct follower *f = follower;
    struct model_key *key = key_named(f->t, e->row.key);
    const struct change last = key->changes[key->count - 1];
    struct row row = e->row;
    const char *fault = NULL;
    if (e->deleted && f->s->map->move.state == MOVE_PURGING && !shard_owns(f->s->map, row.key))
        return true;
    row.created = last.row != 0 ? last.created : row.version;
    row.writes = last.writes + 1;
    if (!f->may_write || !shard_serves(f->s->map, row.key))
        fault = "changes a key that it must not change";
    else if (row.version <= last.version)
        fault = "makes a version go back";
    else if (row_hash(&e->former) != last.row)
        fault = "has an event with a wrong former row";
    if (fault)
        trio_fail(f->t, "%s %s: %.3s", f->s->name, fault, (const char *)key->name);
    key->changes = array_grow(key->changes, key->count, sizeof(last));
    key->changes[key->count++] = e->deleted
                                     ? (struct change){row.version, .event = event_hash(e)}
                                     : (struct change){row.version, row.created,    row.writes,
                                                       row.lease,   row_hash(&row), event_hash(e)};
    return true;
}

static void check_owners(struct trio *t, struct slice key)
{
    uint32_t owners = 0, givers = 0;
    for (const struct shard *s = t->shards; s < t->shards + SHARDS; s++) {
        owners += in_store(t, s) && shard_owns(s->map, key);
        givers +=
            s->map->move.state == MOVE_GIVEN && key_range_has(shard_move_range(&s->map->move), key);
    }
    if (owners > 1 || owners + givers == 0)
        trio_fail(t, "the key \"%.*s\" has %" PRIu32 " owners", key.len > 0 ? NAME_BYTES : 0,
                  (const char *)key.data, owners);
}

static void trace_entry(struct trio *t, const struct shard *s, const struct command *c,
                        const struct apply_result *r)
{
    static const char *const ops[] = {
        "",        "put",         "delete", "expiry of sessions", "batch",
        "upgrade", "transaction", "tick",   "step of an index"};
    const struct shard_move *move = &s->map->move;
    struct slice key = c->op == COMMAND_TXN ? shard_key_of_steps(c->steps) : c->key;
    trio_trace(
        t, "%s at %" PRIu64 ": %s %.*s %.*s/%" PRIu64 ": %s%s; move %" PRIu64 " [%.*s, %.*s) is %s",
        s->name, s->version,
        c->op == COMMAND_SHARD ? shard_step_names[c->shard.data[0]] : ops[c->op],
        key.len > 0 ? NAME_BYTES : 0, (const char *)key.data, (int)c->client.len,
        (const char *)c->client.data, c->seq, err_name(r->status), r->replayed ? " again" : "",
        move->id, move->start.len, (const char *)move->start.data, move->end.len,
        (const char *)move->end.data, move_state_names[move->state]);
}

void trio_follow(struct trio *t, struct shard *s, const struct command *c,
                 const struct apply_result *result)
{
    bool by_client = c->op == COMMAND_PUT || c->op == COMMAND_DELETE || c->op == COMMAND_BATCH ||
                     c->op == COMMAND_TXN;
    bool written = by_client && result->status == 0 && !result->replayed;
    struct err err;
    if (c->op != COMMAND_UPGRADE)
        read_events(t, s, s->version, take_event,
                    &(struct follower){t, s, written || c->op == COMMAND_TICK});
    if (written && c->op == COMMAND_PUT &&
        change_at(key_named(t, c->key), UINT64_MAX)->version != result->version)
        trio_fail(t, "%s acknowledges a put that it has not applied", s->name);
    if (state_version(s->state) <= s->version)
        trio_fail(t, "the version of %s goes back", s->name);
    const struct shard_map *map = state_shards(s->state, &err);
    if (!map) {
        trio_expect(t, ERR_CORRUPT, &err);
        return;
    }
    if (map->move.state == MOVE_GIVEN && s->map->move.state == MOVE_SEALED)
        check_leases_stay_whole(t, s);
    for (struct model_lease *l = t->leases; l < t->leases + t->lease_count; l++)
        if (!shard_serves(s->map, l->home) && shard_serves(map, l->home))
            l->spared_ms = t->now_ms + SPARED_MS;
    shard_map_copy(s->map, map);
    s->version = state_version(s->state);
    trace_entry(t, s, c, result);
    if (!in_store(t, s))
        return;
    if (s->map->detached)
        trio_fail(t, "%s takes itself for replaced", s->name);
    check_owners(t, slice_str(""));
    for (const struct model_key *key = t->keys; key < t->keys + t->settings.keys; key++)
        check_owners(t, name_of(key));
    for (const struct shard_row *row = s->map->rows; row < s->map->rows + s->map->row_count; row++)
        if (shard_owns_row(s->map, row))
            check_rows(t, s, shard_row_range(s->map, row), 0);
    follow_leases(t, s, c, written);
    if (written && c->op == COMMAND_TXN)
        follow_renewal(t, s, c->steps);
    if (shard_owns(s->map, slice_str("")))
        follow_catalog(t, s, written);
}

/* ---- histories ---- */

/* The events of a range with the versions after `after`, up to `last`. */
struct window {
    struct key_range range;
    kv_version after, last;
    uint64_t count, sum;
};

static bool add_to_window(void *window, const struct event *e)
{
    struct window *w = window;
    if (key_range_has(w->range, e->row.key) && e->row.version <= w->last) {
        w->count++;
        w->sum += event_hash(e);
    }
    return true;
}

/* Returns the number of events that it has compared. */
static uint64_t check_history(struct trio *t, struct shard *s, struct window found, bool owns)
{
    kv_version floor = state_header(s->state)->floor;
    uint64_t count = 0, sum = 0;
    found.after = found.after > floor ? found.after : floor;
    if (found.after > found.last)
        return 0;
    read_events(t, s, found.after, add_to_window, &found);
    for (const struct model_key *key = t->keys; key < t->keys + t->settings.keys; key++)
        for (const struct change *c = change_at(key, found.last);
             c->version > found.after && key_range_has(found.range, name_of(key)); c--) {
            count++;
            sum += c->event;
        }
    if (found.count != count || found.sum != sum)
        trio_fail(t,
                  "%s has a wrong history from %" PRIu64 " to %" PRIu64 ", with %" PRIu64
                  " events for %" PRIu64,
                  s->name, found.after, found.last, found.count, count);
    if (owns) /* a former owner may be importing the keys again, and so has only their events */
        check_rows(t, s, found.range, found.after + pick(t, found.last - found.after + 1));
    return count;
}

/* Hints name histories too, and stay true when the range moves on. */
void trio_audit(struct trio *t, struct shard *s)
{
    for (const struct shard_row *row = s->map->rows; row < s->map->rows + s->map->row_count;
         row++) {
        const struct key_range range = shard_row_range(s->map, row);
        struct shard *former = shard_named(t, row->former);
        if (shard_owns_row(s->map, row))
            check_history(t, s, (struct window){range, row->epoch, .last = s->version}, true);
        if (former)
            t->counts[TRIO_FORMER_EVENTS] += check_history(
                t, former, (struct window){range, row->former_epoch, .last = row->epoch}, false);
    }
}

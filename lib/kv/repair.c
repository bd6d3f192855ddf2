#include "lib/kv/repair.h"

#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/auth/auth_internal.h"
#include "lib/kv/gaps.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"

enum {
    NAME_BYTES = 1 + 8,
    AT_INDEX_TRUNCATED = 1 + 8, /* in the row of an index; see index_internal.h */
};

static const struct slice nothing = {nullptr, 0};

struct repair {
    struct repair_plan plan;
    kv_version version;
    bool holed[UINT8_MAX + 1]; /* the kinds of which rows may be missing */
    bool switch_holed, has_map;
    struct auth *auth;
    struct row_list definitions;
    struct index indexes[INDEXES_MAX]; /* one for each definition */
    struct index_parser parser;
};

[[gnu::format(printf, 2, 3)]] static void lost(const struct repair *r, const char *fmt, ...);

static void lost(const struct repair *r, const char *fmt, ...)
{
    struct err line;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&line, 0, fmt, ap);
    va_end(ap);
    r->plan.lost(r->plan.self, line.text);
}

static bool put(const struct repair *r, struct slice name, struct slice value, kv_version version)
{
    return r->plan.put(r->plan.self, &(struct row){name, value, .version = version});
}

struct repair *repair_new(const struct repair_plan *plan)
{
    struct repair *r = mem_zalloc(sizeof(*r));
    r->plan = *plan;
    r->version = state_serial_at(plan->header, plan->applied);
    r->auth = auth_new();
    index_parser_init(&r->parser);
    plan->header->leases = plan->header->waiters = 0;
    plan->header->next_expiry_ms = UINT64_MAX;
    return r;
}

/* ---- holes ---- */

static uint64_t number_in(struct slice name, uint8_t kind, uint64_t otherwise)
{
    return name.len >= NAME_BYTES && name.data[0] == kind ? be64dec(name.data + 1) : otherwise;
}

void repair_hole(struct repair *r, struct slice after, struct slice before)
{
    static const struct {
        uint8_t kind;
        const char *things;
    } numbered[] = {{SYSTEM_AUTH, "users and roles, or their tokens and rights,"},
                    {SYSTEM_INDEX, "indexes"},
                    {SYSTEM_LEASE, "leases"}};
    const unsigned first = after.len ? after.data[0] : 0;
    const unsigned last = before.len ? before.data[0] : UINT8_MAX;
    for (unsigned kind = first; kind <= last; kind++)
        r->holed[kind] = true;
    r->switch_holed |= after.len == 0; /* no row precedes the switch */
    for (size_t i = 0; i < sizeof(numbered) / sizeof(numbered[0]); i++) {
        const uint8_t kind = numbered[i].kind;
        const uint64_t low = number_in(after, kind, 0), high = number_in(before, kind, UINT64_MAX);
        if (kind < first || kind > last)
            continue;
        if (high == UINT64_MAX)
            lost(r, "any %s with ids from %" PRIu64 " on", numbered[i].things, low);
        else
            lost(r, "any %s with ids from %" PRIu64 " to %" PRIu64, numbered[i].things, low, high);
    }
}

/* ---- system rows ---- */

/* Enters a lease or a waiter, whose value begins with its deadline, in the order of deadlines. */
static void deadline_put(struct repair *r, const struct row *holder)
{
    struct state_header *h = r->plan.header;
    struct system_bytes name;
    const uint64_t deadline_ms = le64dec(holder->value.data);
    put(r, system_name(&name, SYSTEM_DEADLINE, deadline_ms, holder->key), nothing, holder->version);
    if (holder->key.data[0] == SYSTEM_LEASE)
        h->leases++;
    else
        h->waiters++;
    if (h->next_expiry_ms > deadline_ms)
        h->next_expiry_ms = deadline_ms;
}

static bool take_lease(struct repair *r, const struct row *row)
{
    if (row->key.len != NAME_BYTES || row->value.len < LEASE_HEAD_BYTES)
        return false;
    /* For a renewal at time 1, this is the whole lifetime of the lease, and a millisecond. */
    uint8_t fresh[LEASE_HEAD_BYTES] = {};
    memcpy(fresh + sizeof(uint64_t), row->value.data + sizeof(uint64_t), sizeof(uint64_t));
    const uint64_t life_ms = lease_deadline_of(slice_of(fresh, sizeof(fresh)), 1);
    const uint64_t deadline_ms = le64dec(row->value.data);
    if (deadline_ms > life_ms && *r->plan.cluster_time_ms < deadline_ms - life_ms)
        *r->plan.cluster_time_ms = deadline_ms - life_ms;
    deadline_put(r, row);
    return true;
}

/* A queue is a linked list, so one that may lack a row is useless. */
static bool keeps_queues(const struct repair *r)
{
    return !r->holed[SYSTEM_QUEUE] && !r->holed[SYSTEM_WAITER];
}

static bool keeps_mirror(const struct repair *r)
{
    return r->plan.header->mirror_revision > 0 && !r->holed[SYSTEM_MIRROR] &&
           !r->holed[SYSTEM_PART];
}

static void take_definition(struct repair *r, const struct row *row)
{
    const uint32_t count = r->definitions.count;
    struct index index;
    if (count == INDEXES_MAX || !index_decode(row, &index) || index.state == INDEX_DROPPING)
        return;
    row_list_add(&r->definitions, row);
    index_decode(&r->definitions.rows[count], &r->indexes[count]);
    r->indexes[count].truncated = 0;
}

/* The map comes first, and decides about the other rows of a shard. */
static bool take_shard_row(struct repair *r, const struct row *row)
{
    if (number_in(row->key, SYSTEM_SHARD, UINT64_MAX) != SHARD_ROW_MAP)
        return r->has_map;
    struct state_header *h = r->plan.header;
    struct shard_map *map = shard_map_new();
    r->has_map = shard_map_decode(row->value, map);
    if (r->has_map && h->shard_revision != map->revision) {
        h->shard_revision = map->revision;
        h->detached = 1;
        h->is_move_source = 0;
    }
    mem_free(map);
    return r->has_map;
}

static bool keeps(struct repair *r, const struct row *row)
{
    switch (row->key.data[0]) {
    case SYSTEM_AUTH: return auth_take_row(r->auth, row); /* not if its user or role is lost */
    case SYSTEM_LEASE: return take_lease(r, row);
    case SYSTEM_QUEUE: return keeps_queues(r);
    case SYSTEM_WAITER:
        if (!keeps_queues(r) || row->key.len != NAME_BYTES || row->value.len < sizeof(uint64_t))
            return false;
        deadline_put(r, row);
        return true;
    case SYSTEM_INDEX: take_definition(r, row); return false;
    case SYSTEM_MIRROR:
    case SYSTEM_PART: return keeps_mirror(r);
    case SYSTEM_SHARD: return take_shard_row(r, row);
    case SYSTEM_DEADLINE:
    case SYSTEM_URGENT:
    case SYSTEM_GROUP:
    case SYSTEM_INDEXED:
    case SYSTEM_JOURNAL: return false;
    default: return true;
    }
}

void repair_system_row(struct repair *r, const struct row *row)
{
    if (row->key.len > 0 && keeps(r, row))
        put(r, row->key, row->value, row->version);
}

/* ---- keys ---- */

/* A TTL that is too short could give a lock to two clients, so a lost lease gets a long one. */
static void lease_renew_lost(struct repair *r, const struct row *key)
{
    const uint64_t ttl_ms = (uint64_t)REPAIR_LEASE_TTL_S * 1000;
    struct system_bytes name, value = {.len = LEASE_HEAD_BYTES};
    le64enc(value.data, *r->plan.cluster_time_ms + ttl_ms);
    le64enc(value.data + sizeof(uint64_t), ttl_ms);
    const struct row lease = {system_name(&name, SYSTEM_LEASE, key->lease, nothing),
                              system_append(&value, key->key), .version = r->version};
    if (!put(r, lease.key, lease.value, lease.version))
        return;
    deadline_put(r, &lease);
    lost(r, "the TTL and the owner of lease %" PRIu64 ", which keeps its keys with a TTL of %d s",
         key->lease, REPAIR_LEASE_TTL_S);
}

static void index_fill(struct repair *r, struct index *index, const struct row *key)
{
    const struct slice bytes = index_list_of(&r->parser, &index->definition, key->value);
    struct index_list list = index_list_read(bytes);
    uint8_t value[INDEX_ENTRY_VALUE_BYTES] = {[2] = list.single};
    struct system_bytes name;
    if (bytes.len == 0)
        return;
    index->truncated += list.truncated;
    put(r, index_row_name(&name, index->id, INDEX_LISTS, key->key), bytes, key->version);
    le16enc(value, (uint16_t)key->key.len);
    for (struct slice field; index_list_next(&list, &field);) {
        index_row_name(&name, index->id, INDEX_ENTRIES, field);
        put(r, system_append(&name, key->key), slice_of(value, sizeof(value)), key->version);
    }
}

void repair_key(struct repair *r, const struct row *row)
{
    struct system_bytes name;
    if (row->lease != 0 && r->holed[SYSTEM_LEASE])
        lease_renew_lost(r, row);
    if (row->lease != 0 && r->holed[SYSTEM_LEASE_KEY])
        put(r, system_name(&name, SYSTEM_LEASE_KEY, row->lease, row->key), nothing, row->version);
    for (uint32_t i = 0; i < r->definitions.count; i++)
        if (index_covers(&r->indexes[i], row->key))
            index_fill(r, &r->indexes[i], row);
}

/* ---- the end ---- */

static void finish_auth(struct repair *r)
{
    struct system_bytes name;
    uint8_t enabled[sizeof(uint64_t)] = {1};
    if (r->switch_holed && !r->plan.without_auth &&
        put(r, auth_row_name(&name, 0, ROW_SWITCH, nothing), slice_of(enabled, sizeof(enabled)),
            r->version))
        lost(r, "whether authentication was enabled, so it is enabled now. If you know that it was "
                "not, repeat the command with --without-auth");
}

static void finish_indexes(struct repair *r)
{
    struct state_header *h = r->plan.header;
    for (uint32_t i = 0; i < r->definitions.count; i++) {
        const struct row *row = &r->definitions.rows[i];
        uint8_t *value = mem_dup(row->value.data, row->value.len);
        value[0] = INDEX_READY;
        le64enc(value + AT_INDEX_TRUNCATED, r->indexes[i].truncated);
        put(r, row->key, slice_of(value, row->value.len - r->indexes[i].position.len),
            row->version);
        mem_free(value);
    }
    h->indexes = r->definitions.count;
    h->indexes_building = h->indexes_dropping = 0;
}

static void finish_mirror(struct repair *r)
{
    struct state_header *h = r->plan.header;
    h->journal_rows = 0;
    h->journal_floor = state_version_at(h, r->plan.applied);
    if (keeps_mirror(r))
        return;
    if (h->mirror_role != MIRROR_NONE)
        lost(r, "the record of the mirror");
    if (h->frozen_version > r->plan.applied + h->shift)
        h->shift = h->frozen_version - r->plan.applied;
    h->mirror_role = MIRROR_NONE;
    h->mirror_revision = h->frozen_version = 0;
}

static void finish_shard(struct repair *r)
{
    struct state_header *h = r->plan.header;
    struct system_bytes name;
    if (r->has_map) {
        struct shard_position *none = mem_zalloc(sizeof(*none));
        struct buf bytes;
        buf_init(&bytes, SHARD_POSITION_BYTES);
        shard_position_append(&bytes, none);
        if (put(r, system_name(&name, SYSTEM_SHARD, SHARD_ROW_POSITION, nothing),
                slice_of(bytes.data, bytes.len), r->version))
            lost(r, "the shard's position in its last move");
        buf_release(&bytes);
        mem_free(none);
    } else if (h->shard_revision > 0) {
        lost(r,
             "the map of the shards, so the result is a store of its own with this shard's keys");
        h->shard_revision = h->detached = h->is_move_source = h->lacks_users = h->adopting = 0;
    }
}

static void finish_history(const struct repair *r)
{
    struct state_header *h = r->plan.header;
    h->floor = state_version_at(h, r->plan.applied);
    h->floor_bytes = h->open_group_start_bytes = h->history_bytes;
    h->open_group_version = 0;
    if (h->stage == STAGE_OPEN)
        h->compacted = h->floor;
    state_history_begins(h);
}

void repair_finish(struct repair *r)
{
    if (!keeps_queues(r))
        lost(r, "any requests that were waiting for locks");
    if (r->holed[(uint8_t)GAPS_ROW[0]] && state_has(r->plan.header, FEATURE_GAPS))
        lost(r, "any list of the versions that earlier recoveries have lost");
    finish_auth(r);
    finish_indexes(r);
    finish_mirror(r);
    finish_shard(r);
    finish_history(r);
    row_list_release(&r->definitions);
    index_parser_release(&r->parser);
    auth_free(r->auth);
    mem_free(r);
}

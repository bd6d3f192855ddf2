/* The entries and reads for the state file of state_file_internal.h, and its model. Each version is a log index. */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/offline/state_file_internal.h"
#include "lib/kv/index/index.h"
#include "lib/kv/txn/delete_cost.h"

enum { KEYS_BYTES = 60000, WRITTEN_BYTES = 300000, BATCH_BYTES = 50000, LEASE_MS = 3600000 };
#define WALL_MS UINT64_C(1700000000000)

static const struct state_header *header_of(const struct state_file *f)
{
    return state_header(f->state);
}

/* ---- the model ---- */

static const struct row *row_at(const struct model_key *key, kv_version version)
{
    const struct model_change *c = key->latest;
    while (c && c->row.version > version)
        c = c->former;
    return c && !c->deleted ? &c->row : nullptr;
}

/* A row from format 2 counts as created by its last write. `value` is NULL for a delete. */
static void note_change(struct state_file *f, struct model_key *key, const struct slice *value,
                        uint64_t lease)
{
    const kv_version version = state_version(f->state);
    const struct row *was = row_at(key, version);
    const bool is_event = state_upgraded(header_of(f));
    if (!value && !was)
        return;
    struct model_change *c = mem_alloc(sizeof(*c));
    *c = (struct model_change){
        key->latest, {key->name, slice_str(""), version, WALL_MS + f->now_ms, 0, 0, lease}, !value};
    if (value) {
        c->row.value = *value;
        c->row.created = was && is_event ? was->created : version;
        c->row.writes = was && is_event ? was->writes + 1 : 1;
    }
    key->latest = c;
    f->written_bytes += key->name.len + c->row.value.len;
    if (!is_event)
        return;
    if ((f->event_count & (f->event_count + 1)) == 0)
        f->events = mem_realloc(f->events, (2 * f->event_count + 1) * sizeof(void *));
    f->events[f->event_count++] = c;
}

static const struct row *former_of(const struct model_change *c)
{
    return c->former && !c->former->deleted ? &c->former->row : nullptr;
}

static bool is_right(const struct state_file *f, const struct row *row, const struct row *due)
{
    return due && (state_upgraded(header_of(f)) ? row_same(row, due) : row_same_write(row, due));
}

uint64_t model_keys_at(const struct state_file *f, kv_version version)
{
    uint64_t count = 0;
    for (size_t i = 0; i < f->key_count; i++)
        count += row_at(&f->keys[i], version) != nullptr;
    return count;
}

uint64_t model_data_bytes(const struct state_file *f)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < f->key_count; i++) {
        const struct row *row = row_at(&f->keys[i], UINT64_MAX);
        bytes += row ? row_data_bytes(row->key.len, row->value.len) : 0;
    }
    for (size_t i = 0; i < f->event_count; i++) {
        const struct model_change *c = f->events[i];
        if (c->row.version <= header_of(f)->floor)
            continue;
        bytes += former_of(c) ? row_data_bytes(c->row.key.len, former_of(c)->value.len) : 0;
        bytes += c->deleted ? row_data_bytes(c->row.key.len, 0) : 0;
    }
    return bytes;
}

/* The size of an event is part of the data format, because it decides what a tick trims. */
static uint64_t event_bytes(const struct row *row)
{
    return 48 + row->key.len + row->value.len * (row->value.len <= 400 ? 2 : 1);
}

void model_compare(const struct state_file *f, const struct contents *c)
{
    const struct state_header *h = header_of(f);
    uint64_t all_bytes = 0, floor_bytes = 0;
    size_t at = 0;
    REQUIRE(c->keys.count == model_keys_at(f, UINT64_MAX) &&
                memcmp(h, &c->facts.header, sizeof(*h)) == 0,
            "a state file has a wrong number of keys, or a wrong header");
    for (size_t i = 0; i < f->key_count; i++) {
        const struct row *due = row_at(&f->keys[i], UINT64_MAX);
        REQUIRE(!due || is_right(f, &c->keys.list[at++], due), "a state file has a wrong row");
    }
    at = 0;
    for (size_t i = 0; i < f->event_count; i++) {
        const struct model_change *due = f->events[i];
        all_bytes += event_bytes(&due->row);
        floor_bytes = due->row.version <= h->floor ? all_bytes : floor_bytes;
        if (due->row.version <= h->floor)
            continue;
        const struct event *e = at < c->event_count ? &c->events[at++] : nullptr;
        REQUIRE(
            e && e->deleted == due->deleted && row_same(&e->row, &due->row) &&
                (former_of(due) ? row_same(&e->former, former_of(due)) : e->former.version == 0),
            "a state file has a wrong event of version %" PRIu64, due->row.version);
    }
    REQUIRE(at == c->event_count && all_bytes == h->history_bytes && floor_bytes == h->floor_bytes,
            "a state file has a history of the wrong size");
}

/* ---- entries ---- */

static int apply(struct state_file *f, struct entry *e)
{
    struct apply_result result;
    entry_place(e, state_applied(f->state) + 1, 1);
    MUST(state_apply(f->state, e, &result, &offline_err));
    entry_unref(e);
    return result.status;
}

static int try_command(struct state_file *f, struct command *c)
{
    c->cluster_time_ms = f->now_ms += prng_below(f->p, 300);
    c->wall_ms = WALL_MS + f->now_ms;
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(c));
    command_encode(c, e->data);
    entry_seal(e);
    return apply(f, e);
}

static void run_command(struct state_file *f, struct command *c)
{
    int status = try_command(f, c);
    REQUIRE(status == 0, "an entry of kind %d has the status %d", (int)c->op, status);
}

/* The keys have a common prefix, their number, and a tail of any bytes. */
void model_begin(struct state_file *f)
{
    struct prng *p = f->p;
    const size_t prefix = ONE_OF(p, 0, 0, 30, 700, 2500), tail = ONE_OF(p, 0, 0, 40, 1500);
    const size_t most = KEYS_BYTES / (prefix + 2 + tail / 2), wanted = ONE_OF(p, 30, 200, 600);
    const struct membership m = offline_membership();
    struct buf encoded = {.max = BUFFER_BYTES};
    f->key_count = wanted < most ? wanted : most;
    f->keys = mem_calloc(f->key_count, sizeof(*f->keys));
    f->value_bytes = ONE_OF(p, 10, 60, 200, KV_INLINE_BYTES, 1200);
    for (size_t i = 0; i < f->key_count; i++) {
        const size_t len = prefix + 2 + prng_below(p, tail + 1);
        uint8_t *name = mem_alloc(len);
        prng_fill(p, name, len);
        memset(name, 'p', prefix);
        be16enc(name + prefix, (uint16_t)(i + 1));
        f->keys[i].name = slice_of(name, len);
    }
    tell("check", "a state file of %zu keys with a prefix of %zu bytes and tails of up to %zu",
         f->key_count, prefix, tail);
    membership_encode(&m, &encoded);
    apply(f, entry_new(RAFT_CONFIGURATION, encoded.data, encoded.len));
}

/* A value often resembles the former one, of which an event then stores only a part. */
static struct slice draw_value(struct state_file *f, const struct model_key *key)
{
    struct prng *p = f->p;
    const struct row *was = row_at(key, UINT64_MAX);
    size_t len = one_in(p, 40) ? ONE_OF(p, 0, 4000, 9000) : f->value_bytes - 2 + prng_below(p, 5);
    len = one_in(p, 4) ? prng_below(p, len + 1) : len;
    uint8_t *value = mem_alloc(len + 1);
    const char *head = text("{\"f\":[\"%" PRIu64 "\",\"same\"],\"g\":\"", prng_below(p, 20));
    memset(value, 'a' + (int)prng_below(p, 26), len);
    if (was && one_in(p, 2))
        memcpy(value, was->value.data, was->value.len < len / 2 ? was->value.len : len / 2);
    if (len >= strlen(head) + 2 && one_in(p, 2)) {
        memmove(value, head, strlen(head));
        value[len - 2] = '"';
        value[len - 1] = '}';
    }
    return slice_of(value, len);
}

void model_write_batch(struct state_file *f)
{
    struct prng *p = f->p;
    struct buf writes = {.max = BUFFER_BYTES};
    struct command c = {.op = COMMAND_BATCH};
    struct model_key *chosen[LIMIT_BATCH_WRITES];
    struct slice values[LIMIT_BATCH_WRITES];
    const unsigned odds = (unsigned)ONE_OF(p, 1, 1, 3, 20), deletes = (unsigned)ONE_OF(p, 0, 2, 9);
    size_t i = one_in(p, 3) ? 0 : prng_below(p, f->key_count);
    const size_t end = f->written_bytes > WRITTEN_BYTES ? i + 3 : between(p, i + 1, f->key_count);
    for (; i < end && i < f->key_count && writes.len < BATCH_BYTES; i++) {
        if (c.write_count > 0 && !one_in(p, odds))
            continue;
        struct command_write w = {COMMAND_DELETE, f->keys[i].name, {nullptr, 0}};
        if (prng_below(p, 10) >= deletes)
            w = (struct command_write){COMMAND_PUT, w.key, draw_value(f, &f->keys[i])};
        command_write_append(&writes, &w);
        chosen[c.write_count] = &f->keys[i];
        values[c.write_count++] = w.value;
    }
    c.writes = slice_of(writes.data, writes.len);
    run_command(f, &c);
    for (i = 0; i < c.write_count; i++)
        note_change(f, chosen[i], values[i].data ? &values[i] : nullptr, 0);
    buf_release(&writes);
}

/* Some keys are written so often that they get landmarks. */
void model_write_one_key(struct state_file *f)
{
    struct model_key *key = &f->keys[prng_below(f->p, f->key_count)];
    uint64_t count = f->written_bytes > WRITTEN_BYTES ? 1 : ONE_OF(f->p, 1, 2, 3, LANDMARK_WRITES);
    while (count-- > 0) {
        struct command c = {.op = COMMAND_PUT, .key = key->name, .value = draw_value(f, key)};
        run_command(f, &c);
        note_change(f, key, &c.value, 0);
    }
}

static struct command transaction(const struct txn_step *step)
{
    struct buf steps = {.max = BUFFER_BYTES};
    txn_step_append(&steps, step);
    return (struct command){.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)};
}

void model_write_leased(struct state_file *f)
{
    struct model_key *key = &f->keys[prng_below(f->p, f->key_count)];
    const struct slice value = draw_value(f, key);
    struct command c = transaction(&(struct txn_step){
        .part = TXN_THEN, .kind = TXN_PUT, .key = key->name, .value = value, .ttl_ms = LEASE_MS});
    struct row row;
    if (!state_upgraded(header_of(f)))
        return;
    run_command(f, &c);
    MUST(state_get(f->state, key->name, &row, &offline_err));
    note_change(f, key, &value, row.lease);
}

/* The delete limit is the one that a leader derives from its measurement, so it must suffice. The measurement also
 * counts the rows of leases and indexes. */
static void run_delete(struct state_file *f, struct command c, bool is_divisible)
{
    const struct state_header before = *header_of(f);
    struct delete_cost cost;
    MUST(delete_cost_measure(f->state, c.steps, &cost, &offline_err));
    c.delete_limit = before.history_bytes + cost.size + 1024;
    run_command(f, &c);
    const uint64_t added = header_of(f)->history_bytes - before.history_bytes;
    const bool is_exact = !f->has_index && before.leases == 0;
    REQUIRE(cost.divisible == is_divisible && cost.size >= added &&
                cost.size <= (is_exact ? added : 100 * added) && cost.bytes > cost.size &&
                cost.bytes < (1 << 17) + 1000 * added,
            "a delete of the size %" PRIu64 " was measured as %" PRIu64 ", and %" PRIu64 " on disk",
            added, cost.size, cost.bytes);
}

void model_clear_range(struct state_file *f)
{
    const size_t first = prng_below(f->p, f->key_count - 1);
    const size_t end = between(f->p, first + 1, f->key_count - 1);
    if (header_of(f)->format < STATE_FORMAT_4)
        return;
    run_delete(f,
               transaction(&(struct txn_step){.part = TXN_THEN,
                                              .kind = TXN_CLEAR,
                                              .key = f->keys[first].name,
                                              .end = f->keys[end].name}),
               false);
    for (size_t i = first; i < end; i++)
        note_change(f, &f->keys[i], nullptr, 0);
}

void model_delete(struct state_file *f)
{
    struct model_key *key = &f->keys[prng_below(f->p, f->key_count)];
    if (header_of(f)->format < STATE_FORMAT_4 || !row_at(key, UINT64_MAX))
        return;
    run_delete(
        f, transaction(&(struct txn_step){.part = TXN_THEN, .kind = TXN_DELETE, .key = key->name}),
        true);
    note_change(f, key, nullptr, 0);
}

void model_revoke(struct state_file *f)
{
    for (size_t i = 0; i < f->key_count && header_of(f)->format >= STATE_FORMAT_4; i++) {
        const struct row *row = row_at(&f->keys[i], UINT64_MAX);
        if (!row || row->lease == 0)
            continue;
        run_delete(f,
                   transaction(&(struct txn_step){
                       .part = TXN_THEN, .kind = TXN_REVOKE, .lease = row->lease}),
                   true);
        note_change(f, &f->keys[i], nullptr, 0);
        return;
    }
}

/* No event may go before its time, and the oldest must go some time after it. */
void model_tick(struct state_file *f)
{
    struct command c = {
        .op = COMMAND_TICK, .keep_ms = ONE_OF(f->p, 0, 2000, 6000), .keep_bytes = UINT64_MAX / 2};
    const struct state_options *o = &state_options_default;
    const uint64_t kept_ms = c.keep_ms > o->history_min_ms ? c.keep_ms : o->history_min_ms;
    const kv_version floor = header_of(f)->floor;
    if (!state_upgraded(header_of(f)))
        return;
    run_command(f, &c);
    for (size_t i = 0; i < f->event_count; i++) {
        const struct row *row = &f->events[i]->row;
        const uint64_t age_ms = WALL_MS + f->now_ms - row->timestamp_ms;
        if (row->version > floor)
            REQUIRE(row->version <= header_of(f)->floor
                        ? age_ms >= kept_ms
                        : age_ms < kept_ms + o->group_ms || header_of(f)->floor > floor,
                    "a tick that keeps %" PRIu64 " ms is wrong about an event that is %" PRIu64
                    " ms old",
                    kept_ms, age_ms);
    }
}

void model_upgrade(struct state_file *f)
{
    uint64_t format = between(f->p, STATE_FORMAT_3, STATE_FORMAT_LATEST);
    run_command(f, &(struct command){.op = COMMAND_UPGRADE,
                                     .format = format > STATE_FORMAT_3 ? (uint8_t)format : 0});
}

/* The inspection of the file compares the index with the keys. */
void model_index(struct state_file *f)
{
    const struct index_definition d = {slice_str("f"), slice_str(""), slice_str("/f"),
                                       INDEX_STRING};
    struct buf steps = {.max = BUFFER_BYTES};
    if (!state_upgraded(header_of(f)))
        return;
    if (f->has_index) {
        run_command(f, &(struct command){.op = COMMAND_INDEX_STEP});
        return;
    }
    MUST(index_create_append(&steps, &d, &offline_err));
    run_command(f, &(struct command){.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)});
    f->has_index = true;
}

/* ---- reads ---- */

struct reading {
    const struct state_file *f;
    kv_version version;
    size_t low, high; /* the keys that remain */
    bool reverse;
};

static const struct row *next_row(struct reading *r)
{
    const struct row *row = nullptr;
    while (!row && r->low < r->high)
        row = row_at(&r->f->keys[r->reverse ? --r->high : r->low++], r->version);
    return row;
}

static int take_row(void *reading, const struct row *row)
{
    struct reading *r = reading;
    REQUIRE(is_right(r->f, row, next_row(r)), "a scan of version %" PRIu64 " gives a wrong row",
            r->version);
    return 0;
}

void model_read(struct state_file *f)
{
    struct prng *p = f->p;
    const bool is_past = state_upgraded(header_of(f)) && one_in(p, 2);
    const kv_version now = state_version(f->state);
    struct reading r = {.f = f, .version = is_past ? between(p, header_of(f)->floor, now) : now};
    r.low = prng_below(p, f->key_count);
    r.high = between(p, r.low + 1, f->key_count);
    r.reverse = one_in(p, 2);
    const struct model_key *key = &f->keys[r.low];
    const struct state_scan scan = {.start = key->name,
                                    .end = r.high < f->key_count ? f->keys[r.high].name
                                                                 : slice_str(""),
                                    .reverse = r.reverse,
                                    .limit = (uint32_t)ONE_OF(p, 1, 20, 100),
                                    .bytes_max = UINT64_MAX,
                                    .at = is_past ? r.version : 0};
    struct row row;
    bool more;
    MUST(state_scan(f->state, &scan, take_row, &r, &more, &offline_err));
    REQUIRE(more || !next_row(&r), "a scan of version %" PRIu64 " lacks a row", r.version);
    int code = is_past ? state_get_at(f->state, key->name, r.version, &row, &offline_err)
                       : state_get(f->state, key->name, &row, &offline_err);
    REQUIRE(code == 0 ? is_right(f, &row, row_at(key, r.version))
                      : code == ERR_NOT_FOUND && !row_at(key, r.version),
            "a read of version %" PRIu64 " gives a wrong row", r.version);
}

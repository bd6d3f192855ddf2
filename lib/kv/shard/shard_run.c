/* Applies the steps of shards, keeps the map and the position, and deletes what a cluster does not own. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/gaps.h"
#include "lib/kv/shard/shard_adopt.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/delete_cost.h"

static const struct slice nothing = {nullptr, 0};

/* ---- the rows ---- */

static struct slice stored(struct draft *d, uint64_t number)
{
    struct system_bytes name;
    return draft_get(d, TABLE_SYSTEM, system_name(&name, SYSTEM_SHARD, number, nothing), ROW_VALUE)
        .value;
}

static void store(struct draft *d, uint64_t number, struct buf *value)
{
    struct system_bytes name;
    draft_put(d, TABLE_SYSTEM, system_name(&name, SYSTEM_SHARD, number, nothing),
              slice_of(value->data, value->len), 0);
    buf_release(value);
}

/* A restore changes only the header, so that says whether the cluster is detached. */
const struct shard_map *draft_shards(struct draft *d)
{
    static const struct shard_map unsharded;
    struct state *s = d->state;
    uint64_t revision = s->header.shard_revision;
    if (revision == 0 || d->code != 0)
        return &unsharded;
    if (!s->shards)
        s->shards = shard_map_new();
    if (s->shards->revision != revision &&
        (!shard_map_decode(stored(d, SHARD_ROW_MAP), s->shards) ||
         s->shards->revision != revision)) {
        s->shards->revision = 0;
        system_broken(d, "the map of the shards is missing or malformed");
        return &unsharded;
    }
    s->shards->detached = s->header.detached;
    return s->shards;
}

static void map_store(struct draft *d, const struct shard_map *map)
{
    struct state_header *h = &d->header;
    struct buf value;
    buf_init(&value, SHARD_MAP_BYTES_MAX);
    int code = shard_map_append(&value, map);
    ASSERT(code == 0);
    store(d, SHARD_ROW_MAP, &value);
    h->shard_revision = map->revision;
    h->detached = map->detached;
    h->is_move_source =
        !map->detached && (map->move.state == MOVE_OFFERED || map->move.state == MOVE_SEALED);
}

void shard_position_load(struct draft *d, struct shard_position *at)
{
    struct reader r = reader_of(stored(d, SHARD_ROW_POSITION));
    memset(at, 0, sizeof(*at));
    if (r.left > 0 && (!shard_position_read(&r, at) || r.left > 0))
        system_broken(d, "the position of a move is malformed");
}

static void position_store(struct draft *d, const struct shard_position *at)
{
    struct buf value;
    buf_init(&value, SHARD_POSITION_BYTES);
    int code = shard_position_append(&value, at);
    ASSERT(code == 0);
    store(d, SHARD_ROW_POSITION, &value);
}

const struct shard_map *state_shards(struct state *s, struct err *err)
{
    struct draft *d = draft_begin(s, state_version(s), err);
    state_begin(s);
    const struct shard_map *map = draft_shards(d);
    return d->code == 0 ? map : nullptr;
}

int state_shard_side(struct state *s, struct shard_side *side, struct shard_position *at,
                     struct err *err)
{
    *side = (struct shard_side){.map = state_shards(s, err),
                                .version = state_version(s),
                                .catalog = s->header.catalog_version,
                                .crossings = s->header.cross_border_writes};
    memset(at, 0, sizeof(*at));
    if (s->header.shard_revision > 0)
        shard_position_load(&s->draft, at);
    side->current = at->current;
    side->sealed = at->sealed;
    return s->draft.code;
}

void shard_raise_above(struct draft *d, kv_version version)
{
    if (d->version > version)
        return;
    d->header.shift += version + 1 - d->version;
    d->version = version + 1;
}

/* ---- purging ---- */

static void move_cursor(struct shard_position *at, uint8_t table, struct slice key)
{
    at->cursor[0] = table;
    if (key.len > 0)
        memcpy(at->cursor + 1, key.data, key.len);
    at->cursor_len = 1 + (uint32_t)key.len;
}

/* The deletes are events, like any others, because the history shares large values with the rows. Watches do not
 * show them. Returns true if no foreign key is left. */
static bool purge_keys(struct draft *d, const struct shard_map *map, struct shard_position *at)
{
    struct state_scan scan = {.after = slice_of(at->cursor + 1, at->cursor_len - 1),
                              .limit = d->state->options.tick_rows_max};
    for (const struct shard_row *row = shard_row_of(map, scan.after);
         row < map->rows + map->row_count; row++) {
        const struct key_range range = shard_row_range(map, row);
        if (shard_owns_row(map, row))
            continue;
        scan.start = range.low;
        scan.end = range.high;
        struct row_list keys = draft_scan(d, TABLE_KEYS, ROW_BARE, &scan);
        uint32_t done = 0;
        for (; done < keys.count && !draft_indexed_a_step(d, 0); done++)
            draft_delete(d, TABLE_KEYS, keys.rows[done].key, false);
        if (done > 0)
            move_cursor(at, CURSOR_KEYS, keys.rows[done - 1].key);
        row_list_release(&keys);
        if (done > 0)
            return false;
    }
    return true;
}

static struct state_scan lease_scan(const struct draft *d, struct slice after)
{
    static const uint8_t first = SYSTEM_LEASE_KEY, end = SYSTEM_LEASE + 1;
    return (struct state_scan){.start = slice_of(&first, 1),
                               .end = slice_of(&end, 1),
                               .after = after,
                               .limit = d->state->options.tick_rows_max};
}

/* The lists of keys sort before the leases, which say whom they belong to. Returns true if none is left. */
static bool purge_leases(struct draft *d, const struct shard_map *map, struct shard_position *at)
{
    const struct state_scan scan = lease_scan(d, slice_of(at->cursor + 1, at->cursor_len - 1));
    struct row_list list = draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
    struct system_bytes home;
    for (uint32_t i = 0; i < list.count; i++) {
        const struct row *row = &list.rows[i];
        uint64_t id = lease_id_of(d, row->key);
        if (lease_home(d, id, &home) && shard_owns(map, slice_of(home.data, home.len)))
            continue;
        if (row->key.data[0] == SYSTEM_LEASE)
            lease_replace(d, id, nothing);
        else
            draft_delete(d, TABLE_SYSTEM, row->key, false);
    }
    if (list.count > 0)
        move_cursor(at, CURSOR_SYSTEM, list.rows[list.count - 1].key);
    row_list_release(&list);
    return !list.more;
}

static void purge(struct draft *d, struct shard_map *map, struct shard_position *at)
{
    if (at->cursor_len == 0)
        move_cursor(at, CURSOR_KEYS, nothing);
    if (at->cursor[0] == CURSOR_KEYS && purge_keys(d, map, at))
        move_cursor(at, CURSOR_SYSTEM, nothing);
    if (at->cursor[0] == CURSOR_SYSTEM && purge_leases(d, map, at)) {
        shard_purged(map);
        map_store(d, map);
    }
}

int state_purge_cost(struct state *s, uint64_t *bytes, struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    struct shard_position at;
    shard_position_load(d, &at);
    const struct shard_map *map = draft_shards(d);
    const bool in_keys = at.cursor_len == 0 || at.cursor[0] == CURSOR_KEYS;
    const struct slice after = at.cursor_len ? slice_of(at.cursor + 1, at.cursor_len - 1) : nothing;
    struct state_scan scan = {.after = after, .limit = s->options.tick_rows_max};
    *bytes = 0;
    for (uint32_t i = 0; d->code == 0 && in_keys && i < map->row_count && *bytes == 0; i++) {
        const struct key_range range = shard_row_range(map, &map->rows[i]);
        scan.start = range.low;
        scan.end = range.high;
        if (!shard_owns_row(map, &map->rows[i]))
            *bytes = delete_cost_of_scan(d, true, &scan);
    }
    scan = lease_scan(d, in_keys ? nothing : after);
    if (*bytes == 0)
        *bytes = delete_cost_of_scan(d, false, &scan);
    return d->code;
}

/* ---- steps ---- */

/* What follows from a move's change of state. */
static void follow_move(struct draft *d, const struct shard_move *before,
                        const struct shard_move *move, struct shard_position *at)
{
    struct state_header *h = &d->header;
    if (before->state == MOVE_IDLE && move->state == MOVE_OFFERED) {
        h->journal_floor = d->version;
        h->cross_border_writes = 0;
    }
    if (before->state == MOVE_SEALED || before->state == MOVE_INCOMING)
        shard_grace_begin(d, shard_move_range(before));
    /* A memtable must not have both an imported row and an event of the same key. */
    d->ends_memtable = before->state == MOVE_INCOMING || move->state == MOVE_INCOMING;
    if (before->state == MOVE_INCOMING && move->state == MOVE_IDLE)
        *at = (struct shard_position){.copied = at->copied, .whole = true}; /* for the operator */
    else if (before->state == MOVE_IDLE || move->state == MOVE_PURGING)
        memset(at, 0, sizeof(*at));
}

/* The former owner may have renewed any lease that an adoption brings, as after a promotion. */
static void renew_adopted_leases(struct draft *d, const struct shard_move *before, bool forced)
{
    if (!state_has(&d->header, FEATURE_MOVED_LEASES) || (forced && before->state == MOVE_IDLE))
        return;
    d->header.leases_renewed_ms = d->now_ms > 0 ? d->now_ms : 1;
    shard_grace_begin(d, forced ? shard_move_range(before) : (struct key_range){nothing, nothing});
}

/* Checks the facts that a step was chosen for, beyond those that shard_take checks in every format. */
static enum shard_refusal check_again(const struct state_header *h, const struct shard_move *move,
                                      const struct shard_step *step)
{
    bool is_for_another = !digest_equal(step->partner, (struct digest){}) &&
                          !digest_equal(step->partner, move->partner);
    switch (state_has(h, FEATURE_GUARDED_SHARD_STEPS) && !h->detached ? step->kind
                                                                      : SHARD_NO_STEP) {
    case SHARD_OFFER: return h->lacks_users ? SHARD_BUSY : SHARD_TAKEN;
    case SHARD_SEAL: return h->cross_border_writes > 0 && !move->forced ? SHARD_LATE : SHARD_TAKEN;
    case SHARD_CANCEL:
    case SHARD_IMPORT: return is_for_another ? SHARD_LATE : SHARD_TAKEN;
    default: return SHARD_TAKEN;
    }
}

/* Returns whether the move goes on, because none of the leases that were to end it has keys on both sides. */
static bool spares_move(struct draft *d, const struct shard_move *move,
                        const struct shard_step *step)
{
    return state_has(&d->header, FEATURE_MOVED_LEASES) && d->header.is_move_source &&
           step->kind == SHARD_CANCEL && step->outcome == MOVE_LEASE_SPANS && step->data.len > 0 &&
           leases_rehome(d, step->data, shard_move_range(move));
}

static enum shard_refusal run_step(struct draft *d, struct shard_map *map,
                                   struct shard_position *at, const struct shard_step *step,
                                   raft_index index)
{
    const struct shard_move before = map->move;
    kv_version version = d->version;
    bool founds = map->revision == 0;
    if (d->header.mirror_role != MIRROR_NONE)
        return SHARD_MIRRORED;
    if (founds && step->kind == SHARD_EXPECT && !mirror_is_unused(d))
        return SHARD_NOT_EMPTY;
    /* A new owner needs the store's users, and only a current copy equals a state that the source had. */
    if (step->kind == SHARD_ADOPT && step->forced && !founds &&
        (d->header.catalog_version == 0 || (before.state == MOVE_INCOMING && !at->current)))
        return SHARD_BUSY;
    enum shard_refusal refusal = check_again(&d->header, &before, step);
    if (refusal == SHARD_TAKEN)
        refusal = shard_take_staged(&d->header, map, step, at->sealed, &version);
    if (refusal != SHARD_TAKEN || spares_move(d, &before, step))
        return refusal;
    if (step->kind == SHARD_IMPORT || d->header.is_move_source)
        d->header.shared_sessions_index = index;
    if (step->kind == SHARD_IMPORT)
        return shard_import(d, at, step->data, index);
    if (step->kind == SHARD_CATALOG)
        return shard_catalog_import(d, step->data);
    if (step->kind == SHARD_PURGE) {
        purge(d, map, at);
        return SHARD_TAKEN;
    }
    shard_raise_above(d, version - 1);
    if (founds)
        shard_continue_former_map(&d->header, map);
    if (founds && step->kind == SHARD_OFFER)
        d->header.catalog_version = d->version;
    if (step->kind == SHARD_ADOPT) {
        gaps_adopt(d, map, at);
        d->header.lacks_users = step->epoch > d->header.catalog_version;
        d->header.catalog_users_version =
            d->header.lacks_users ? step->epoch : d->header.catalog_version;
    }
    if (map->move.state != before.state || step->kind == SHARD_ADOPT)
        follow_move(d, &before, &map->move, at);
    if (step->kind == SHARD_ADOPT)
        renew_adopted_leases(d, &before, step->forced);
    map_store(d, map);
    return SHARD_TAKEN;
}

enum shard_refusal shard_run(struct draft *d, struct slice encoded, raft_index index)
{
    struct shard_position at;
    struct shard_step step;
    kv_version version = d->version;
    bool valid = shard_step_decode(encoded, &step);
    ASSERT(valid);
    if (step.kind == SHARD_DISABLE)
        return shard_disable(d, &step);
    struct shard_map *map = shard_map_new();
    shard_map_copy(map, draft_shards(d));
    shard_position_load(d, &at);
    kv_version arrival = shard_last_arrival(map);
    enum shard_refusal refusal = d->code == 0 ? run_step(d, map, &at, &step, index) : SHARD_LATE;
    if (refusal == SHARD_TAKEN) {
        position_store(d, &at);
        if (shard_last_arrival(map) > arrival)
            d->header.timeline_start_ms = 0;
    } else {
        draft_discard(d);
        d->version = version;
    }
    mem_free(map);
    return refusal;
}

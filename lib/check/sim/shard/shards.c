/* The scripted partner of a shard, and the model of its steps; see shards.h. */
#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"
#include "lib/kv/shard/shard_page.h"

enum { SIM_MAP_LAG = 4 }; /* the entries by which a server's map may be behind */

static struct sim_range range_at(const struct sim *s, raft_index index)
{
    return index > 0 ? s->model.after[index].range : (struct sim_range){};
}

/* ---- the script ---- */

/* The states before and after GIVE last longest, so that reads fill the cache and come back to it. */
static const struct {
    uint32_t share; /* of the requests, the steps */
    enum shard_step_kind kinds[4];
} script[MOVE_STATES] = {
    [MOVE_IDLE] = {200, {SHARD_OFFER, SHARD_OFFER, SHARD_OFFER, SHARD_OFFER}},
    [MOVE_OFFERED] = {200, {SHARD_CANCEL, SHARD_SEAL, SHARD_SEAL, SHARD_SEAL}},
    [MOVE_SEALED] = {40, {SHARD_CANCEL, SHARD_THAW, SHARD_GIVE, SHARD_GIVE}},
    [MOVE_GIVEN] = {30, {SHARD_RELEASE, SHARD_RELEASE, SHARD_RELEASE, SHARD_RELEASE}},
    [MOVE_PURGING] = {400, {SHARD_PURGE, SHARD_PURGE, SHARD_PURGE, SHARD_PURGE}},
    [MOVE_INCOMING] = {400, {SHARD_DROP, SHARD_IMPORT, SHARD_OPEN, SHARD_OPEN}},
};

bool sim_draw_shard(struct sim *s, struct sim_record *r)
{
    const struct sim_range *now = &s->model.now.range;
    struct prng *g = &s->partner;
    if (!sim_has(s, SIM_WITH_SHARDS) ||
        !(s->calm ? s->model.now.header.is_move_source : sim_chance(g, script[now->state].share)))
        return false;
    enum shard_step_kind kind = script[now->state].kinds[s->calm ? 0 : prng_below(g, 4)];
    if (kind == SHARD_OFFER && now->foreign)
        kind = SHARD_EXPECT;
    else if (now->state == MOVE_INCOMING && now->pages == 0)
        kind = SHARD_IMPORT;
    kv_version last = sim_max(now->epoch, sim_max(now->id, now->sealed));
    if (prng_chance(g, 3, 4)) /* the partner is ahead */
        last = sim_max(last, sim_model_version_of(s, s->model.applied));
    r->kind = SIM_SHARD;
    r->who = (struct identity){};
    r->shard = (struct sim_shard_step){kind, *now, last + (UINT64_C(1) << prng_below(g, 12))};
    return true;
}

void sim_shard_encode(const struct sim *s, const struct sim_shard_step *step, struct buf *out)
{
    /* Each page is one from a sealed source. */
    const struct shard_position next = {.pages = step->seen.pages + 1, .sealed = step->version};
    struct buf page;
    buf_init(&page, SIM_VALUE_BYTES);
    if (step->kind == SHARD_IMPORT)
        shard_page_append_empty(&page, step->version, &next);
    const struct shard_step made = {
        .kind = step->kind,
        .outcome = MOVE_CANCELLED,
        .forced = step->kind == SHARD_OFFER, /* batches cross the border */
        .id = step->kind == SHARD_EXPECT ? step->version : step->seen.id,
        .sealed = step->seen.sealed,
        .epoch = step->version,
        .former_epoch = step->seen.epoch,
        .self.lo = 1,
        .store.lo = 1,
        .partner.lo = 2,
        .own_urls = slice_str("http://self"),
        .urls = slice_str("http://partner"),
        .start = sim_key(s->plan.border),
        .data = slice_of(page.data, page.len)};
    ASSERT(shard_step_append(out, &made) == 0);
    buf_release(&page);
}

uint32_t sim_keys_in_use(const struct sim *s)
{
    return s->calm && sim_has(s, SIM_WITH_SHARDS) ? s->plan.border : s->plan.keys;
}

uint64_t sim_served_revision(struct sim_node *n, const struct sim_record *r)
{
    struct sim *s = n->sim;
    raft_index at = n->ledger.applied;
    if (!sim_has(s, SIM_WITH_SHARDS))
        return 0;
    at -=
        prng_chance(&s->partner, 1, 4) ? sim_min(at, prng_below(&s->partner, SIM_MAP_LAG + 1)) : 0;
    return at > 0 && sim_model_misplaced(s, at, r) == 0 ? s->model.after[at].header.shard_revision
                                                        : 0;
}

/* ---- the model ---- */

static bool is_taken(const struct sim_after *now, const struct sim_shard_step *step)
{
    const struct sim_range *range = &now->range;
    bool idle = range->state == MOVE_IDLE, incoming = range->state == MOVE_INCOMING;
    bool same = range->state == step->seen.state && range->id == step->seen.id;
    switch (step->kind) {
    case SHARD_OFFER: return !range->foreign;
    case SHARD_EXPECT:
        return step->version == range->id ? incoming
                                          : idle && range->foreign && step->version >= range->epoch;
    case SHARD_CANCEL: return now->header.is_move_source && range->id == step->seen.id;
    case SHARD_PURGE: return range->state == MOVE_PURGING;
    case SHARD_IMPORT: return same && range->pages == step->seen.pages;
    case SHARD_THAW:
    case SHARD_GIVE:
    case SHARD_OPEN: return same && range->sealed == step->seen.sealed;
    default: return same;
    }
}

static void raise_above(struct sim_model *m, kv_version version)
{
    if (m->entry.version > version)
        return;
    MARK(SHARD_SHIFTS);
    m->advanced = m->entry.index;
    m->entry.version = version + 1;
    m->now.header.shift = m->entry.version - m->entry.index;
}

/* Returns whether it has found a key to delete. */
static bool purge(struct sim *s)
{
    uint32_t deleted = 0;
    for (uint32_t key = s->plan.border;
         key < SIM_KEYS_MAX && deleted < s->plan.bounds.tick_rows_max; key++)
        deleted += sim_model_delete(s, key, false);
    return deleted > 0;
}

/* Returns whether the step changes the map. */
static bool take(struct sim *s, const struct sim_shard_step *step)
{
    struct sim_model *m = &s->model;
    struct sim_range *range = &m->now.range;
    bool gives = step->kind == SHARD_GIVE;
    switch (step->kind) {
    case SHARD_OFFER:
        if (range->state == MOVE_IDLE)
            *range = (struct sim_range){MOVE_OFFERED, .id = m->entry.version,
                                        .epoch = sim_max(range->epoch, 1)};
        return true;
    case SHARD_EXPECT:
        if (range->state == MOVE_IDLE)
            *range = (struct sim_range){MOVE_INCOMING, true, step->version, .epoch = range->epoch};
        return true;
    case SHARD_SEAL:
        range->state = MOVE_SEALED;
        range->sealed = m->entry.version;
        return true;
    case SHARD_IMPORT:
        raise_above(m, step->version);
        range->pages++;
        range->sealed = step->version;
        return false;
    case SHARD_GIVE:
    case SHARD_OPEN:
        raise_above(m, step->version);
        range->state = gives ? MOVE_GIVEN : MOVE_IDLE;
        range->foreign = gives;
        range->epoch = gives ? m->entry.version : step->version;
        return true;
    case SHARD_PURGE:
        range->state = purge(s) ? MOVE_PURGING : MOVE_IDLE;
        return range->state == MOVE_IDLE;
    case SHARD_THAW: range->state = MOVE_OFFERED; return true;
    case SHARD_CANCEL: range->state = MOVE_IDLE; return true;
    default: range->state = MOVE_PURGING; return true;
    }
}

void sim_model_shard(struct sim *s, const struct sim_shard_step *step, struct sim_expected *out)
{
    struct sim_after *now = &s->model.now;
    out->status = is_taken(now, step) ? 0 : ERR_CONFLICT;
    if (out->status == 0 && (now->header.is_move_source || step->kind == SHARD_IMPORT))
        now->header.shared_sessions_index = s->model.entry.index;
    if (out->status == 0)
        now->header.shard_revision += take(s, step);
    now->header.is_move_source =
        now->range.state == MOVE_OFFERED || now->range.state == MOVE_SEALED;
    out->version = s->model.entry.version;
    out->timestamp_ms = 0;
}

bool sim_model_owns(const struct sim *s, raft_index index, uint32_t key)
{
    return key < s->plan.border || !range_at(s, index).foreign;
}

int sim_model_misplaced(const struct sim *s, raft_index index, const struct sim_record *r)
{
    const struct sim_range range = range_at(s, index);
    uint32_t last = r->key + (r->kind == SIM_BATCH ? r->span - 1 : 0);
    if (r->kind > SIM_BATCH || last < s->plan.border ||
        (!range.foreign && range.state != MOVE_SEALED))
        return 0;
    return !range.foreign            ? ERR_MOVING
           : r->key < s->plan.border ? ERR_CROSS_SHARD
                                     : ERR_WRONG_SHARD;
}

int sim_model_map(struct sim_node *n)
{
    const struct sim *s = n->sim;
    const struct slice border = sim_key(s->plan.border);
    struct err err;
    if (state_header(n->state)->shard_revision == 0)
        return 0;
    const struct sim_range want = range_at(s, state_applied(n->state));
    const struct shard_map *map = state_shards(n->state, &err);
    if (!map)
        return err.code;
    SIM_MUST(n,
             map->move.state == want.state && map->move.id == want.id &&
                 shard_owns(map, sim_key(s->plan.border - 1)) &&
                 shard_owns(map, border) != want.foreign &&
                 shard_row_of(map, border)->epoch == want.epoch,
             "has a map of the shards that does not follow from the log");
    return 0;
}

/* Turns the last shard of a store into an ordinary cluster, which has no map. */
#include "lib/kv/shard/shard_disable.h"

#include "lib/base/mark.h"
#include "lib/kv/gaps.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"

static enum shard_refusal judge(const struct state_header *h, const struct shard_map *map,
                                const struct shard_step *step)
{
    struct shard_reach all = {.map = map};
    if (map->revision == 0)
        return SHARD_NOT_SHARDED;
    if (map->detached)
        return SHARD_DETACHED;
    if (step->revision > 0 && step->revision != map->revision)
        return SHARD_OUTDATED;
    shard_reach_range(&all, (struct key_range){{nullptr, 0}, {nullptr, 0}});
    if (all.foreign)
        return SHARD_NOT_LAST;
    if (map->move.state != MOVE_IDLE)
        return SHARD_BUSY;
    /* Without a map, an index that is being built is taken to have every key that was written after its definition. */
    const bool catalog_lags = h->catalog_version < h->catalog_users_version;
    return h->adopting || h->lacks_users || catalog_lags || h->indexes_building > 0
               ? SHARD_UNFINISHED
               : SHARD_TAKEN;
}

/* Only the map says which events of the time before the last arrival were purges, and which are missing. */
static void drop_partial_history(struct draft *d, kv_version arrival)
{
    struct state_header *h = &d->header;
    if (arrival == STATE_FIRST_VERSION)
        return;
    if (h->floor <= arrival)
        state_history_discard(h, d->version - 1); /* a watch that has seen all events goes on */
    else if (h->history_start < arrival)
        h->history_start = arrival;
}

/* A standby cannot tell the sessions that another shard may have continued, so they end here. */
static void drop_outdated_sessions(struct draft *d)
{
    struct session_table *t = &d->state->sessions;
    struct live_session *live = TAILQ_FIRST(&t->used), *next;
    for (; live && live->session.used_index <= d->header.shared_sessions_index; live = next) {
        next = TAILQ_NEXT(live, uses);
        if (session_base(&live->session) < d->header.session_floor)
            sessions_remove(t, state_active(d->state), live);
    }
    d->header.shared_sessions_index = 0;
}

enum shard_refusal shard_disable(struct draft *d, const struct shard_step *step)
{
    static const uint64_t rows[] = {SHARD_ROW_MAP, SHARD_ROW_POSITION, SHARD_ROW_GRACES};
    const struct shard_map *map = draft_shards(d);
    struct state_header *h = &d->header;
    struct system_bytes name;
    const enum shard_refusal refusal = judge(h, map, step);
    if (refusal != SHARD_TAKEN)
        return refusal;
    MARK(SHARDING_ENDS);
    gaps_settle(d);
    drop_partial_history(d, shard_last_arrival(map));
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        draft_delete(d, TABLE_SYSTEM,
                     system_name(&name, SYSTEM_SHARD, rows[i], slice_of(nullptr, 0)), false);
    if (h->lease_grace_ms < h->move_grace_ms)
        h->lease_grace_ms = h->move_grace_ms;
    h->ended_shard_revision = h->shard_revision;
    if (!digest_equal(map->store, map->self))
        h->ended_store = map->store;
    h->shard_revision = h->cross_border_writes = h->move_grace_ms = 0;
    h->catalog_version = h->catalog_users_version = 0;
    if (d->code == 0) /* the sessions are not part of the draft, and cannot be rolled back */
        drop_outdated_sessions(d);
    return SHARD_TAKEN;
}

/* Nodes compare the revisions of their copies, and clusters that were not retired may have hints of the former map. */
void shard_continue_former_map(const struct state_header *h, struct shard_map *map)
{
    if (h->ended_shard_revision == 0)
        return;
    map->revision += h->ended_shard_revision;
    if (map->move.gives && map->rows[0].epoch < h->history_start)
        map->rows[0].epoch = h->history_start;
}

/* The history begins no earlier than the last arrival of a range, so that version is a valid epoch for all of them. */
bool shard_final_map(const struct state_header *h, const struct shard_map *present,
                     struct digest self, struct slice own_urls, struct digest store,
                     struct shard_map *out)
{
    const bool is_present = present->revision > 0 && digest_equal(store, present->store);
    const bool was_own = digest_equal(store, h->ended_store) || digest_equal(store, self);
    if (h->ended_shard_revision == 0 || is_present || !was_own)
        return false;
    out->revision = h->ended_shard_revision;
    out->store = store;
    out->self = self;
    out->row_count = 1;
    out->rows[0] = (struct shard_row){.owner = self, .epoch = h->history_start};
    return shard_map_address(out, self, 0, own_urls);
}

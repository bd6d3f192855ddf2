/* The phase without faults: every move ends, the maps and catalogs converge, and one cluster takes all keys. */
#include <inttypes.h>

#include "lib/check/trio/trio_internal.h"
#include "lib/kv/index/index_verify.h"

enum { ROUNDS_MAX = 5000, TICK_MS = 1000 };

/* The operator forces a move that waits, and cancels one that its target does not expect. */
static void help_move(struct trio *t, struct shard *s)
{
    const struct shard_move move = s->map->move;
    if (move.state != MOVE_OFFERED && move.state != MOVE_SEALED)
        return;
    struct shard *target = shard_named(t, move.partner);
    if (!shard_feeds(&(struct shard_side){.map = s->map}, &(struct shard_side){.map = target->map}))
        trio_propose(t, s, &(struct shard_step){SHARD_CANCEL, MOVE_UNEXPECTED, .id = move.id});
    else if (!move.forced && move.state == MOVE_OFFERED)
        trio_begin_move(t, s, target, shard_move_range(&move));
}

static bool is_busy(const struct trio *t, const struct shard *s)
{
    const struct state_header *h = state_header(s->state);
    bool busy = s->map->move.state != MOVE_IDLE || h->building + h->dropping > 0;
    for (const struct shard *other = t->shards; other < t->shards + SHARDS; other++)
        busy |= s->map->revision > 0 && h->catalog < state_header(other->state)->catalog;
    return busy;
}

static void settle(struct trio *t)
{
    bool busy = true;
    for (uint32_t round = 0; busy && !t->violation[0]; round++) {
        busy = false;
        for (struct shard *s = t->shards; s < t->shards + SHARDS; s++) {
            const struct state_header *h = state_header(s->state);
            const uint64_t revision = s->map->revision;
            help_move(t, s);
            if (h->building + h->dropping > 0)
                trio_commit(t, s, (struct command){.op = COMMAND_INDEX_STEP});
            for (struct shard *to = t->shards; to < t->shards + SHARDS; to++)
                if (to != s)
                    trio_poll(t, s, to);
            busy |= is_busy(t, s) || s->map->revision != revision;
            if (round == ROUNDS_MAX && is_busy(t, s))
                trio_fail(t, "no progress: %s stays %s, with the catalog of version %" PRIu64,
                          s->name, move_state_names[s->map->move.state], h->catalog);
        }
        if (round > ROUNDS_MAX)
            trio_fail(t, "no progress: the clusters never stop changing their maps");
    }
}

/* Nobody renews a lease any more. */
static void drain(struct trio *t)
{
    uint64_t leases = 1;
    for (uint32_t round = 0; leases > 0 && !t->violation[0]; round++) {
        trio_pass_time(t, TICK_MS);
        leases = 0;
        for (struct shard *s = t->shards; s < t->shards + SHARDS; s++) {
            trio_tick(t, s);
            leases += state_header(s->state)->leases;
        }
        if (round == ROUNDS_MAX)
            trio_fail(t, "no progress: a lease never ends");
    }
    for (const struct model_key *key = t->keys; key < t->keys + t->settings.keys; key++)
        if (key->changes[key->count - 1].lease != 0)
            trio_fail(t, "%.3s outlives its lease", (const char *)key->name);
}

/* ---- what remains ---- */

static void index_is_wrong(void *trio, const struct index_fault *fault)
{
    trio_fail(trio, "an index is wrong about \"%.*s\": %s",
              fault->key.len < 3 ? (int)fault->key.len : 3, (const char *)fault->key.data,
              fault->what);
}

static void check_leftovers(struct trio *t, struct shard *s)
{
    const struct state_base *keys = base_map_base(s->base), *system = keys->system;
    uint64_t leases = 0, lists = 0, owned = 0;
    struct row row;
    struct err err;
    trio_expect(t, keys->seek(keys->self, slice_str(""), false, false, &err), &err);
    while (keys->next(keys->self, &row, NULL) == 0)
        if (!shard_owns(s->map, row.key))
            trio_fail(t, "%s keeps %.3s after its purge", s->name, (const char *)row.key.data);
    trio_expect(t, system->seek(system->self, slice_str(""), false, false, &err), &err);
    while (system->next(system->self, &row, NULL) == 0) {
        leases += row.key.data[0] == 'l';
        lists += row.key.data[0] == 'k';
    }
    for (const struct model_lease *l = t->leases; l < t->leases + t->lease_count; l++)
        owned += shard_owns(s->map, l->home);
    if (leases != state_header(s->state)->leases || leases < owned || (leases == 0 && lists > 0) ||
        (leases > 0 && trio_owner(t, slice_str("")) != s && s->map->row_count == 1))
        trio_fail(t, "%s has %" PRIu64 " leases with %" PRIu64 " listed keys after its purge",
                  s->name, leases, lists);
}

static void check_shard(struct trio *t, struct shard *s)
{
    struct err err;
    if (!in_store(t, s) || t->violation[0])
        return;
    trio_flush(s);
    check_leftovers(t, s);
    trio_expect(
        t, index_verify(base_map_base(s->base), state_header(s->state), index_is_wrong, t, &err),
        &err);
    if (trio_catalog(t, s) != t->catalog)
        trio_fail(t, "%s has other users or indexes than the owner of the first range", s->name);
    for (const struct shard_row *row = s->map->rows; row < s->map->rows + s->map->row_count; row++)
        if (trio_owner(t, shard_key(&row->start)) != shard_named(t, row->owner))
            trio_fail(t, "%s does not learn the owner of a range", s->name);
    trio_audit(t, s);
}

static void check_shards(struct trio *t)
{
    for (struct shard *s = t->shards; s < t->shards + SHARDS; s++)
        check_shard(t, s);
}

/* Without leases, nothing can stop a move. */
static void merge_into(struct trio *t, struct shard *target)
{
    for (uint32_t i = 0; i <= t->settings.keys && !t->violation[0]; i++) {
        const struct slice key = i > 0 ? name_of(&t->keys[i - 1]) : slice_str("");
        struct shard *s = trio_owner(t, key);
        struct shard_border low = {0}, high = {0};
        if (s == target)
            continue;
        if (s->map->revision > 0) {
            const struct key_range range = shard_run_of(s->map, shard_row_of(s->map, key));
            shard_border_set(&low, range.low);
            shard_border_set(&high, range.high);
        }
        trio_begin_move(t, s, target, (struct key_range){shard_key(&low), shard_key(&high)});
        settle(t);
        if (trio_owner(t, key) != target)
            trio_fail(t, "no progress: a move from %s without faults ends as %s", s->name,
                      move_outcome_names[s->map->move.outcome]);
    }
}

void trio_end(struct trio *t)
{
    trio_trace(t, "the faults end");
    t->settings.fault_percent = 0;
    while (t->parcel_count > 0)
        trio_deliver_one(t);
    settle(t);
    check_shards(t);
    drain(t);
    check_shards(t);
    merge_into(t, &t->shards[pick(t, SHARDS)]);
    trio_retry(t);
    settle(t);
    check_shards(t);
}

/* Decides whether a command belongs to this shard. */
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"

static const struct slice nothing = {nullptr, 0};

/* ---- what a command touches ---- */

/* Returns false if the step names no key. The catalog counts as the lowest key, which is empty. */
static bool range_of_step(const struct txn_step *s, struct key_range *range)
{
    struct state_scan scan;
    *range = (struct key_range){s->key, s->key};
    switch (s->kind) {
    case TXN_NOTHING:
    case TXN_NESTED:
    case TXN_ALARM:
    case TXN_COMPACT: /* it concerns this cluster's own versions */
    case TXN_KEEP_PLACES:
    case TXN_RENEW:
    case TXN_REVOKE: return false;
    case TXN_DELETE_RANGE: range->high = s->value; return true;
    case TXN_ADVANCE: *range = (struct key_range){nothing, nothing}; return true;
    case TXN_AUTH:
    case TXN_INDEX: range->low = nothing; break;
    default: break;
    }
    if (s->end.len > 0) {
        scan = span_scan(txn_span_of(s));
        *range = (struct key_range){scan.start, scan.end};
    } else if (range->low.len == 0) {
        range->high = slice_of("", 1);
    }
    return true;
}

struct slice shard_key_of_steps(struct slice steps)
{
    struct key_range range;
    struct txn_step s;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);)
        if (range_of_step(&s, &range))
            return range.low;
    return nothing;
}

void shard_reach_command(struct shard_reach *r, const struct command *c)
{
    struct slice writes = c->writes;
    struct command_write w;
    struct key_range range;
    struct txn_step s;
    if (c->op == COMMAND_PUT || c->op == COMMAND_DELETE)
        shard_reach_key(r, c->key);
    while (c->op == COMMAND_BATCH && command_write_next(&writes, &w))
        shard_reach_key(r, w.key);
    for (struct txn_walk walk = {.rest = {c->steps}};
         c->op == COMMAND_TXN && txn_walk_next(&walk, &s);)
        if (range_of_step(&s, &range))
            shard_reach_range(r, range);
}

/* ---- ranges that are deleted ---- */

static struct slice lower_end(struct slice a, struct slice b)
{
    return b.len == 0 || (a.len > 0 && slice_compare(a, b) < 0) ? a : b;
}

bool shard_served_part(const struct shard_map *map, struct key_range range, struct key_range *part)
{
    const struct key_range sealed = shard_move_range(&map->move);
    *part = range;
    while (map->revision > 0 && key_range_has(range, part->low)) {
        const struct slice end = shard_run_of(map, shard_row_of(map, part->low)).high;
        bool before_seal =
            map->move.state == MOVE_SEALED && slice_compare(part->low, sealed.low) < 0;
        if (shard_serves(map, part->low)) {
            part->high = lower_end(lower_end(range.high, end), before_seal ? sealed.low : nothing);
            return true;
        }
        part->low = shard_owns(map, part->low) ? sealed.high : end;
        if (part->low.len == 0)
            break;
    }
    return map->revision == 0;
}

bool shard_serves_range(const struct shard_map *map, struct key_range range)
{
    struct shard_reach r = {.map = map};
    if (map->revision > 0)
        shard_reach_range(&r, range);
    return shard_verdict(&r, true) == 0;
}

/* ---- the verdict ---- */

/* A put with a lease that is not here is left to the transaction, which does not find it. */
static void reach_leases(struct draft *d, struct shard_reach *r, struct slice steps)
{
    struct system_bytes home;
    struct txn_step s;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);) {
        if (s.lease == 0 || s.kind == TXN_GRANT)
            continue;
        if (lease_home(d, s.lease, &home))
            shard_reach_key(r, slice_of(home.data, home.len));
        else if (s.kind == TXN_RENEW || s.kind == TXN_REVOKE)
            r->foreign = true;
    }
}

static bool reads_before(struct slice steps, kv_version epoch)
{
    struct txn_step s;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);)
        if (s.kind == TXN_RANGE && txn_range_of(&s).at > 0 && txn_range_of(&s).at < epoch)
            return true;
    return false;
}

/* In format 4, the keys of a lease decide whether it can move, and its home does not hold a move up. */
static bool crosses_border(const struct draft *d, const struct command *c, struct shard_reach r)
{
    if (r.moves && r.stays && state_has(&d->header, FEATURE_MOVED_LEASES)) {
        r = (struct shard_reach){.map = r.map};
        shard_reach_command(&r, c);
    }
    return r.moves && r.stays;
}

/* An adopted cluster may lack the latest catalog, which a change of its own would replace in all shards. */
static bool changes_stale_catalog(const struct state_header *h, struct slice steps)
{
    struct txn_step s;
    for (struct txn_walk walk = {.rest = {steps}};
         h->catalog_version < h->catalog_users_version && txn_walk_next(&walk, &s);)
        if (s.kind == TXN_AUTH || s.kind == TXN_INDEX)
            return true;
    return false;
}

int shard_admit(struct draft *d, const struct command *c, bool writes)
{
    struct shard_reach r = {.map = draft_shards(d)};
    struct slice steps = c->op == COMMAND_TXN ? c->steps : nothing, rest = steps;
    struct txn_step first = {};
    struct key_range part;
    if (r.map->revision == 0)
        return 0;
    shard_reach_command(&r, c);
    reach_leases(d, &r, steps);
    txn_step_next(&rest, &first);
    /* Without a fence, each shard deletes its own part of a range. */
    if (first.kind == TXN_DELETE_RANGE &&
        shard_served_part(r.map, (struct key_range){first.key, first.value}, &part))
        return 0;
    if (first.kind == TXN_DELETE_RANGE && r.own && r.foreign)
        return ERR_MOVING;
    int verdict = shard_verdict(&r, writes);
    if (verdict == 0 && changes_stale_catalog(&d->header, steps))
        return ERR_MOVING;
    d->crosses = verdict == 0 && writes && crosses_border(d, c, r);
    return verdict == 0 && reads_before(steps, r.epoch) ? ERR_COMPACTED : verdict;
}

bool shard_has_history(struct draft *d, struct slice steps, kv_version version)
{
    struct shard_reach r = {.map = draft_shards(d)};
    if (r.map->revision > 0)
        shard_reach_command(&r, &(struct command){.op = COMMAND_TXN, .steps = steps});
    return !r.foreign && version > r.epoch;
}

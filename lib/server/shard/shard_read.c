/* Judges the ownership of what a read returns, in the state that gives the result. */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/server/shard/shard_internal.h"

static int judge(struct kv_read *r, const struct shard_reach *reach, kv_version at, struct err *err)
{
    int verdict = shard_verdict(reach, false);
    if (verdict != 0)
        return err_set(err, verdict, verdict == ERR_CROSS_SHARD ? SHARD_SPANS : SHARD_MOVING);
    if (at >= reach->epoch)
        return 0;
    r->oldest = r->oldest > reach->epoch ? r->oldest : reach->epoch;
    return ERR_COMPACTED;
}

int shard_judge_range(struct kv_read *r, struct state *state, struct key_range range,
                      struct err *err)
{
    if (state_header(state)->shard_revision == 0)
        return 0;
    struct shard_reach reach = {.map = state_shards(state, err)};
    if (!reach.map)
        return err->code;
    shard_reach_range(&reach, range);
    return judge(r, &reach, r->seen, err);
}

int shard_judge_read(struct kv_read *r, struct state *state, struct err *err)
{
    const struct slice key =
        r->segment ? shard_key(&r->segment->start) : slice_of(r->key, r->key_len);
    if (state_header(state)->shard_revision == 0)
        return r->from_shard && r->stale
                   ? err_set(err, ERR_NO_LEADER, "this member has not caught up with its shard yet")
                   : 0;
    if (r->of_whole_store)
        return err_set(err, ERR_WRONG_SHARD, SHARD_MOVING);
    if (r->key_len == 0 && !r->segment)
        return 0;
    struct shard_reach reach = {.map = state_shards(state, err)};
    if (!reach.map)
        return err->code;
    shard_reach_key(&reach, key);
    if (r->segment) {
        const struct slice end = shard_run_of(reach.map, shard_row_of(reach.map, key)).high;
        if (r->continued && slice_compare(end, shard_key(&r->segment->end)) != 0)
            return err_set(err, ERR_WRONG_SHARD, SHARD_MOVING);
        shard_border_set(&r->segment->end, end);
    }
    return judge(r, &reach, r->seen, err);
}

/* A slice after the first stays within the border of the first. If a move has taken keys from before that border, the
 * read begins again. */
int shard_clip_scan(struct kv_read *r, struct state *state, struct state_scan *range,
                    struct err *err)
{
    struct scan *scan = r->query;
    struct scan_bounds bounds;
    if (state_header(state)->shard_revision == 0)
        return 0;
    struct shard_reach reach = {.map = state_shards(state, err)};
    if (!reach.map)
        return err->code;
    scan_bounds_set(&bounds, range);
    struct key_range *keys = &bounds.range;
    if (keys->high.len > 0 && slice_compare(keys->low, keys->high) >= 0)
        return 0;
    if (!r->continued) {
        const struct key_range run =
            shard_run_of(reach.map, range->reverse ? shard_row_below(reach.map, keys->high)
                                                   : shard_row_of(reach.map, keys->low));
        bool cut = range->reverse ? slice_compare(run.low, keys->low) > 0
                                  : run.high.len > 0 && key_range_has(*keys, run.high);
        shard_border_set(&scan->border, !cut             ? slice_of(nullptr, 0)
                                        : range->reverse ? run.low
                                                         : run.high);
    }
    if (scan->border.len > 0 && range->reverse)
        keys->low = range->start = shard_key(&scan->border);
    else if (scan->border.len > 0)
        keys->high = range->end = shard_key(&scan->border);
    shard_reach_range(&reach, *keys);
    if (reach.foreign || (scan->border.len > 0 && !scan->may_end_early))
        return err_set(err, reach.foreign || !scan->is_past ? ERR_WRONG_SHARD : ERR_CROSS_SHARD,
                       reach.foreign || !scan->is_past ? SHARD_MOVING : SHARD_PAST_SPANS);
    return judge(r, &reach, r->seen, err);
}

/* ---- the reads that only other shards ask for ---- */

static int evaluate_sync(struct kv_read *r, struct state *state, struct err *err)
{
    const struct state_header *h = state_header(state);
    uint8_t catalog[sizeof(uint64_t)];
    if (h->catalog_version < *(const kv_version *)r->query)
        return err_set(err, ERR_MOVING, "the shard does not have the change yet");
    le64enc(catalog, h->catalog_version > h->catalog_users_version ? h->catalog_version
                                                                   : h->catalog_users_version);
    return buf_append(&r->body, catalog, sizeof(catalog));
}

static int evaluate_find(struct kv_read *r, struct state *state, struct err *err)
{
    int code = state_lease_home(state, *(const uint64_t *)r->query, &r->body, err);
    r->row.lease = code == 0;
    return code == ERR_LEASE_UNKNOWN ? 0 : code;
}

static void respond_sync(struct kv_read *r, struct api_response *response)
{
    response->page = &r->body;
}

static void respond_find(struct kv_read *r, struct api_response *response)
{
    response->page = r->row.lease ? &r->body : nullptr;
}

void shard_sync_serve(struct server *s, struct api_call *call)
{
    static const struct read_kind kind = {evaluate_sync, respond_sync, .release = mem_free};
    kv_read_submit(s, call, &kind, mem_dup(&call->request.version, sizeof(kv_version)));
}

void lease_find_serve(struct server *s, struct api_call *call)
{
    static const struct read_kind kind = {evaluate_find, respond_find, .release = mem_free};
    kv_read_submit(s, call, &kind, mem_dup(&call->request.lease, sizeof(uint64_t)));
}

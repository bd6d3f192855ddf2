/*
 * GETs through the real read cache (lib/policy/read_cache.h), with every hit compared to the model.
 *
 * The cached body is not the value but four bytes that identify the write and the form of the
 * answer. Small bodies fit into a cache of a few sets, where the keys evict each other.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/check/sim/sim_internal.h"

/* Half of the GETs ask for the raw form. */
static bool is_raw(const struct sim_op *op)
{
    return op->record % 2 == 1;
}

static uint32_t body_of(const struct sim_op *op, struct sim_version version)
{
    return (uint32_t)(2 * version.value.record) + is_raw(op);
}

static struct sim_version row_at(const struct sim *s, uint32_t key, raft_index index)
{
    return sim_model_version(s, key, sim_model_version_of(s, index));
}

bool sim_cache_find(struct sim_node *n, struct sim_op *op)
{
    struct sim *s = n->sim;
    const struct sim_record *r = &s->model.records[op->record];
    struct read_answer a = {.raw = is_raw(op)};
    if (r->kind != SIM_GET || r->at > 0)
        return false;
    buf_clear(&n->cached_body);
    read_cache_expect(n->cache, sim_key(r->key));
    if (!read_cache_find(n->cache, sim_key(r->key), &a, &n->cached_body))
        return false;
    MARK(CACHE_HIT);
    SIM_MUST(n, a.index == n->handed, "answers from its read cache with a wrong index");
    SIM_MUST(n, sim_model_owns(s, a.index, r->key),
             "serves a key of another shard from its read cache");
    struct sim_version want = row_at(s, r->key, a.index);
    uint32_t body = body_of(op, want);
    if (want.value.record == 0 || a.version != want.version ||
        a.timestamp_ms != want.timestamp_ms || a.created != want.created ||
        a.writes != want.writes || n->cached_body.len != sizeof(body) ||
        memcmp(n->cached_body.data, &body, sizeof(body)) != 0)
        sim_violated(s,
                     "n%" PRIu64 " serves a wrong value from its read cache: k%02u at %" PRIu64
                     " has version %" PRIu64 ", and was last changed at %" PRIu64,
                     n->id, r->key, a.index, a.version, want.version);
    op->evaluated_at = a.index;
    return true;
}

/* sim_model_get() has checked that the state machine answered what the model has at that index. */
void sim_cache_keep(struct sim_node *n, const struct sim_op *op)
{
    const struct sim *s = n->sim;
    const struct sim_record *r = &s->model.records[op->record];
    if (r->kind != SIM_GET || r->at > 0)
        return;
    struct sim_version found = row_at(s, r->key, op->evaluated_at);
    if (found.value.record == 0 || !sim_model_owns(s, op->evaluated_at, r->key))
        return;
    uint32_t body = body_of(op, found);
    struct read_answer a = {
        .raw = is_raw(op),
        .leased = found.lease > 0,
        .created = found.created,
        .writes = found.writes,
        .version = found.version,
        .timestamp_ms = found.timestamp_ms,
        .index = op->evaluated_at,
    };
    read_cache_keep(n->cache, sim_key(r->key), &a, slice_of(&body, sizeof(body)));
}

void sim_cache_open(struct sim_node *n)
{
    if (!n->cache) {
        n->cache = read_cache_new(n->sim->plan.read_cache_bytes);
        buf_init(&n->cached_body, SIM_VALUE_BYTES);
    }
    read_cache_reset(n->cache, n->handed);
}

void sim_cache_close(struct sim_node *n)
{
    read_cache_free(n->cache);
    n->cache = nullptr;
    buf_release(&n->cached_body);
}

/* A cluster as an atomic log. Its state flushes and restarts at random, and must then repeat every result. */
#include <inttypes.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/trio/trio_internal.h"

#define WALL_EPOCH_MS UINT64_C(1700000000000)

static void start(struct trio *t, struct shard *s)
{
    struct state_options options = t->settings.state;
    struct state_image image;
    options.memtable_rows_max = ONE_OF(t, 1, 3, 10, 100, 1000);
    base_map_image(s->base, &image);
    s->state = state_new(&options, base_map_base(s->base), &image);
    s->base_ahead = false;
}

/* Does the next half of a flush. Returns false if nothing is frozen. */
static bool flush_half(struct shard *s)
{
    const struct memtable *oldest = state_oldest_frozen(s->state);
    if (!oldest)
        return false;
    if (s->base_ahead)
        state_flushed(s->state, oldest);
    else
        base_map_flush(s->base, oldest);
    s->base_ahead = !s->base_ahead;
    return true;
}

void trio_flush(struct shard *s)
{
    state_freeze(s->state);
    while (flush_half(s))
        ;
}

static struct apply_result apply_next(struct trio *t, struct shard *s)
{
    struct logged *next = &s->log[state_applied(s->state)];
    struct apply_result result = {.status = ERR_INTERNAL};
    struct err err;
    if (t->violation[0] || !trio_expect(t, state_apply(s->state, next->entry, &result, &err), &err))
        return result;
    uint64_t outcome = pair_outcome(s->state, &result, t->settings.state.index_stride);
    if (next->outcome == 0)
        next->outcome = outcome;
    if (next->outcome != outcome)
        trio_fail(t, "entry %" PRIu64 " of %s has another effect after a restart", result.index,
                  s->name);
    while (one_in(t, 2) && flush_half(s))
        ;
    return result;
}

/* Sometimes the base is lost too, so that the whole log is applied with other memtables. */
void trio_restart(struct trio *t, struct shard *s)
{
    trio_trace(t, "%s restarts", s->name);
    t->counts[TRIO_RESTARTS]++;
    state_free(s->state);
    if (one_in(t, 16)) {
        base_map_free(s->base);
        s->base = base_map_new();
    }
    start(t, s);
    while (state_applied(s->state) < s->last && !t->violation[0])
        apply_next(t, s);
    if (!t->violation[0])
        trio_audit(t, s);
}

static struct apply_result append(struct trio *t, struct shard *s, struct entry *e)
{
    s->log = array_grow(s->log, s->last, sizeof(*s->log));
    s->log[s->last] = (struct logged){.entry = e};
    entry_place(e, ++s->last, 1);
    t->counts[TRIO_ENTRIES]++;
    return apply_next(t, s);
}

struct apply_result trio_commit(struct trio *t, struct shard *s, struct command c)
{
    c.wall_ms = WALL_EPOCH_MS + t->now_ms;
    c.cluster_time_ms = s->clock_ms;
    /* Format 3 ignores it. */
    c.ceiling = command_passes_keys(&c) ? UINT64_MAX : 0;
    ASSERT(!command_flaw(&c));
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(&c));
    command_encode(&c, e->data);
    entry_seal(e);
    const struct apply_result result = append(t, s, e);
    if (!t->violation[0])
        trio_follow(t, s, &c, &result);
    return result;
}

/* A new leader's clock continues from the last entry, and it has heard nothing from the others. */
void trio_elect(struct trio *t, struct shard *s)
{
    s->clock_ms = state_cluster_time_ms(s->state);
    s->target_version = 0;
    s->failure = MOVE_OPEN;
    s->wants_whole_catalog = false;
    append(t, s, entry_new(RAFT_NOOP, NULL, 0));
    s->version = state_version(s->state);
}

void trio_tick(struct trio *t, struct shard *s)
{
    const struct settings *o = &t->settings;
    const struct state_header *h = state_header(s->state);
    char ids[COMMAND_EXPIRE_MAX][COMMAND_CLIENT_BYTES + 1];
    struct command expire = {.op = COMMAND_EXPIRE_SESSIONS};
    expire.expire_count = (uint32_t)state_sessions_expired(s->state, s->clock_ms, ids);
    for (uint32_t i = 0; i < expire.expire_count; i++)
        expire.expire[i] = slice_str(ids[i]);
    if (expire.expire_count > 0)
        trio_commit(t, s, expire);
    if (h->building + h->dropping > 0)
        trio_commit(t, s, (struct command){.op = COMMAND_INDEX_STEP});
    trio_commit(t, s,
                (struct command){.op = COMMAND_TICK,
                                 .keep_ms = o->keep_ms,
                                 .keep_bytes = o->keep_bytes,
                                 .standby_version = s->target_version,
                                 .standby_bytes = o->target_bytes});
}

/* Any of the logs may be the longest, and the clocks are unrelated. */
void trio_shard_init(struct trio *t, struct shard *s)
{
    s->id = (struct digest){prng_next(&t->prng), prng_next(&t->prng)};
    s->base = base_map_new();
    s->auth = auth_new();
    s->map = shard_map_new();
    start(t, s);
    for (uint32_t n = ONE_OF(t, 2, 2, 50, 300); n > 0; n--)
        trio_elect(t, s);
    s->clock_ms = one_in(t, 2) ? 0 : pick(t, UINT64_C(1) << 32);
}

void trio_shard_release(struct shard *s)
{
    state_free(s->state);
    auth_free(s->auth);
    base_map_free(s->base);
    for (raft_index i = 0; i < s->last; i++)
        entry_unref(s->log[i].entry);
    mem_free(s->log);
    mem_free(s->map);
}

/* A simulated run: its settings, the beginning of the three clusters, and the phase of random actions. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "lib/base/mem.h"
#include "lib/check/trio/trio_internal.h"

enum { BORDER_BYTES = 3 };

void trio_fail(struct trio *t, const char *fmt, ...)
{
    va_list ap;
    if (t->violation[0])
        return;
    va_start(ap, fmt);
    vsnprintf(t->violation, PAIR_VIOLATION_BYTES, fmt, ap);
    va_end(ap);
}

void trio_trace(struct trio *t, const char *fmt, ...)
{
    char line[256];
    va_list ap;
    if (!t->trace || t->violation[0])
        return;
    int len = snprintf(line, sizeof(line), "%7" PRIu64 " ms  ", t->now_ms);
    va_start(ap, fmt);
    vsnprintf(line + len, sizeof(line) - (size_t)len, fmt, ap);
    va_end(ap);
    t->trace(line);
}

bool trio_expect(struct trio *t, int code, const struct err *err)
{
    if (code != 0)
        trio_fail(t, "the state fails with %s: %s", err_name(code), err->text);
    return code == 0;
}

void trio_pass_time(struct trio *t, uint64_t ms)
{
    t->now_ms += ms;
    for (struct shard *s = t->shards; s < t->shards + SHARDS; s++)
        s->clock_ms += ms;
}

struct shard *trio_owner(struct trio *t, struct slice key)
{
    for (struct shard *s = t->shards; s < t->shards + SHARDS; s++)
        if (in_store(t, s) && shard_owns(s->map, key))
            return s;
    return NULL;
}

/* ---- the operator ---- */

/* If the source runs this move already, the operator's requests are repetitions. */
void trio_begin_move(struct trio *t, struct shard *source, struct shard *target,
                     struct key_range range)
{
    const struct shard_move *move = &source->map->move;
    struct shard_step step = {SHARD_OFFER,
                              .forced = one_in(t, 2),
                              .self = source->id,
                              .partner = target->id,
                              .own_urls = slice_str(source->name),
                              .urls = slice_str(target->name),
                              .start = range.low,
                              .end = range.high};
    trio_propose(t, source, &step);
    if (move->state != MOVE_OFFERED || !digest_equal(move->partner, target->id))
        return;
    step = (struct shard_step){SHARD_EXPECT,
                               .id = move->id,
                               .self = target->id,
                               .store = source->map->store,
                               .partner = source->id,
                               .own_urls = step.urls,
                               .urls = step.own_urls,
                               .start = shard_key(&move->start),
                               .end = shard_key(&move->end)};
    trio_propose(t, target, &step);
}

static struct slice any_border(struct trio *t)
{
    return slice_of(t->keys[pick(t, t->settings.keys)].name, BORDER_BYTES);
}

/* It is a row of the map, a run of rows, or a part of one. */
static void begin_any_move(struct trio *t, struct shard *s)
{
    struct shard *target = &t->shards[(size_t)(s - t->shards + 1 + one_in(t, 2)) % SHARDS];
    struct key_range range = {slice_str(""), slice_str("")};
    struct shard_border low, high;
    if (s->map->revision > 0) {
        const struct shard_row *row = &s->map->rows[pick(t, s->map->row_count)];
        range = (one_in(t, 2) ? shard_run_of : shard_row_range)(s->map, row);
    }
    const struct slice a = any_border(t), b = any_border(t);
    range.low = key_range_has(range, a) && one_in(t, 2) ? a : range.low;
    range.high =
        key_range_has(range, b) && slice_compare(range.low, b) < 0 && one_in(t, 2) ? b : range.high;
    shard_border_set(&low, range.low);
    shard_border_set(&high, range.high);
    trio_begin_move(t, s, target, (struct key_range){shard_key(&low), shard_key(&high)});
}

static void act_as_operator(struct trio *t, struct shard *s)
{
    const struct shard_move move = s->map->move;
    if (!in_store(t, s))
        return;
    if (t->settings.mixed && one_in(t, 20))
        trio_commit(t, s, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_LATEST});
    else if (one_in(t, 20))
        trio_propose(t, s, &(struct shard_step){SHARD_ADDRESS, .own_urls = slice_str(s->name)});
    else if (move.state == MOVE_IDLE)
        begin_any_move(t, s);
    else if (t->settings.cancels && one_in(t, 5))
        trio_propose(t, s, &(struct shard_step){SHARD_CANCEL, MOVE_CANCELLED, .id = move.id});
    else if (move.state == MOVE_SEALED)
        trio_propose(t, s, &(struct shard_step){SHARD_THAW, .id = move.id, .sealed = move.sealed});
    else if (move.state == MOVE_OFFERED && !one_in(t, 4))
        trio_begin_move(t, s, shard_named(t, move.partner), shard_move_range(&move));
    else if (move.state == MOVE_OFFERED && shard_named(t, move.partner)->map->move.id != move.id)
        trio_propose(t, s, &(struct shard_step){SHARD_CANCEL, MOVE_UNEXPECTED, .id = move.id});
}

/* ---- the beginning ---- */

static void choose_settings(struct trio *t)
{
    struct settings *o = &t->settings;
    o->forgets_sessions = one_in(t, 3);
    o->cancels = one_in(t, 2);
    pair_choose_options(&t->prng, o->forgets_sessions, &o->state);
    o->state.leases_max = LEASES_MAX;
    o->pages.bytes = ONE_OF(t, 100, 1000, 1 << 20);
    o->pages.items = ONE_OF(t, 2, 6, 30, 1000);
    o->pages.events = ONE_OF(t, 2, 10, 1000);
    o->pages.sessions = ONE_OF(t, 1, 3, 100, 100);
    o->keys = ONE_OF(t, 3, 10, KEYS_MAX);
    o->actions = ONE_OF(t, 100, 300, 800);
    o->fault_percent = ONE_OF(t, 0, 5, 20, 40);
    o->lease_percent = ONE_OF(t, 0, 10, 40);
    o->keep_ms = ONE_OF(t, 0, 2000, 20000, 1000000);
    o->keep_bytes = ONE_OF(t, 2000, 1 << 20, 1 << 20);
    o->target_bytes = one_in(t, 6) ? ONE_OF(t, 1000, 10000) : UINT64_MAX;
}

/* The clusters that join later may have users of their own. */
static void begin(struct trio *t)
{
    static const char *const names[SHARDS] = {"a", "b", "c"};
    trio_model_init(t);
    for (size_t i = 0; i < SHARDS; i++) {
        t->shards[i].name = names[i];
        trio_shard_init(t, &t->shards[i]);
    }
    for (struct shard *s = t->shards; s < t->shards + SHARDS; s++) {
        uint8_t format = t->settings.mixed && !one_in(t, 3) ? 0 : STATE_FORMAT_LATEST;
        trio_commit(t, s, (struct command){.op = COMMAND_UPGRADE, .format = format});
        for (uint32_t n = ONE_OF(t, 0, 10); n > 0; n--)
            trio_change_users(t, s);
    }
    for (uint32_t n = ONE_OF(t, 0, 10, 80); n > 0; n--)
        trio_write(t);
}

/* ---- random actions ---- */

static void act_write(struct trio *t, struct shard *s)
{
    (void)s;
    trio_write(t);
}

static void act_repeat(struct trio *t, struct shard *s)
{
    (void)s;
    (one_in(t, 4) ? trio_retry : trio_repeat_old)(t);
}

static void act_poll(struct trio *t, struct shard *s)
{
    struct shard *partner = shard_named(t, s->map->move.partner);
    if (!partner || one_in(t, 4))
        partner = &t->shards[(size_t)(s - t->shards + 1 + one_in(t, 2)) % SHARDS];
    for (uint32_t n = ONE_OF(t, 1, 1, 3, 10, 30); n > 0; n--)
        trio_poll(t, s, partner);
}

static void act_deliver(struct trio *t, struct shard *s)
{
    (void)s;
    trio_deliver_one(t);
}

static void act_wait(struct trio *t, struct shard *s)
{
    trio_pass_time(t, pick(t, ONE_OF(t, 10, 200, 200, 4000)));
    trio_tick(t, s);
}

static void act(struct trio *t)
{
    static const struct {
        uint32_t percent;
        void (*run)(struct trio *t, struct shard *s);
    } actions[] = {
        {32, act_write},   {5, act_repeat}, {26, act_poll},  {10, act_deliver},    {11, act_wait},
        {3, trio_restart}, {3, trio_audit}, {2, trio_elect}, {8, act_as_operator},
    };
    const uint64_t moves = t->counts[TRIO_MOVES];
    size_t i = 0;
    for (uint64_t left = pick(t, 100); left >= actions[i].percent; i++)
        left -= actions[i].percent;
    actions[i].run(t, &t->shards[pick(t, SHARDS)]);
    if (t->counts[TRIO_MOVES] > moves && one_in(t, 2))
        trio_retry(t);
}

/* ---- a run ---- */

static void run(void *trio)
{
    struct trio *t = trio;
    choose_settings(t);
    begin(t);
    for (uint32_t i = 0; i < t->settings.actions && !t->violation[0]; i++)
        act(t);
    if (!t->violation[0])
        trio_end(t);
    for (size_t i = 0; i < SHARDS; i++)
        trio_shard_release(&t->shards[i]);
    for (size_t i = 0; i < t->parcel_count; i++)
        buf_release(&t->parcels[i].bytes);
    for (size_t i = 0; i < t->request_count; i++)
        entry_unref(t->requests[i].command);
    mem_free(t->requests);
    trio_model_release(t);
}

bool trio_simulate(uint64_t seed, pair_tracer *trace, uint64_t counts[TRIO_COUNTS],
                   char violation[PAIR_VIOLATION_BYTES])
{
    struct trio *t = mem_zalloc(sizeof(*t));
    t->trace = trace;
    t->counts = counts;
    t->violation = violation;
    t->settings.mixed = seed % 4 == 3;
    prng_seed(&t->prng, seed);
    bool passed = pair_run_guarded(run, t, violation);
    mem_free(t);
    return passed;
}

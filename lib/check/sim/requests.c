/* Chooses the next request of a simulated client. */
#include "lib/check/sim/sim_internal.h"

static void draw_condition(struct sim *s, struct sim_record *r)
{
    const struct sim_version now = sim_model_version(s, r->key, UINT64_MAX);
    kv_version version = now.value.record > 0 ? now.version : 0;
    bool right = prng_chance(&s->client, 2, 3);
    if (!sim_has(s, SIM_WITH_CONDITIONS) || !sim_chance(&s->client, s->plan.condition_share))
        return;
    kv_version last = sim_max(now.version, 1); /* may be that of a delete */
    const uint64_t near[] = {0, last - 1, last, last + 1, last + (UINT64_C(1) << 32)};
    r->expected = right ? version : near[prng_below(&s->client, 5)];
    r->expected += r->expected == 0 && r->kind == SIM_DELETE;
    r->condition = r->expected == 0 ? CONDITION_ABSENT : CONDITION_VERSION;
}

/* May turn a put into a batch. It uses a separate generator. Batches cannot have conditions. */
static void draw_batch(struct sim *s, struct sim_record *r)
{
    uint32_t space = (uint32_t)sim_min(sim_keys_in_use(s) - r->key, SIM_SPAN_MAX);
    if (r->kind != SIM_PUT || r->condition != CONDITION_NONE || !sim_has(s, SIM_WITH_BATCHES) ||
        !prng_chance(&s->batches, 1, 4) ||
        (r->value_bytes + 32) * s->plan.value_scale * SIM_SPAN_MAX > LIMIT_BATCH_BYTES)
        return;
    r->kind = SIM_BATCH;
    r->span = 1 + (uint32_t)prng_below(&s->batches, space);
    for (uint32_t i = 1; i < r->span; i++)
        if (prng_chance(&s->batches, 1, 3))
            r->deletes |= 1u << i;
}

static void join_session(struct sim *s, struct sim_client *c, struct sim_record *r)
{
    uint64_t user = r->who.user > AUTH_MEMBER ? r->who.user : 0;
    if (c->session == 0 || s->model.sessions[c->session].user != user) {
        c->session = sim_model_session(s, user);
        c->seq = 0;
        c->known = false;
    }
    r->session = c->session;
    c->seq += c->known && sim_chance(&s->client, 10) ? UINT64_C(1) << 32 : 1;
    r->seq = c->seq;
    r->has_since = r->seq == 1;
    r->since = r->has_since ? c->seen : 0;
}

static void draw_write(struct sim *s, struct sim_client *c, struct sim_record *r)
{
    bool session = sim_chance(&s->client, s->plan.session_share);
    bool deletes = prng_chance(&s->client, 1, 6) && session && sim_has(s, SIM_WITH_SESSIONS);
    uint32_t more = (uint32_t)prng_below(&s->client, s->plan.value_bytes + 1);
    /* progress is guaranteed only for values that every member accepts */
    if (s->only_writes && s->succeeded == 0)
        more %= (uint32_t)(LIMIT_VALUE_BYTES_DEFAULT / s->plan.value_scale - sizeof(uint64_t));
    r->kind = deletes ? SIM_DELETE : SIM_PUT;
    r->value_bytes = deletes ? 0 : (uint32_t)sizeof(uint64_t) + more;
    draw_condition(s, r);
    draw_batch(s, r);
    if (!s->only_writes)
        sim_draw_txn(s, r);
    if (!sim_has(s, SIM_WITH_SESSIONS) || !session)
        return;
    join_session(s, c, r);
    r->deletes |= r->kind == SIM_BATCH && prng_chance(&s->batches, 1, 3);
    r->value_bytes = sim_chance(&s->client, 50) ? 0 : r->value_bytes;
}

static uint8_t draw_bound(struct sim *s)
{
    return prng_chance(&s->limits, 1, 3) ? (uint8_t)prng_below(&s->limits, s->plan.keys)
                                         : SIM_NO_KEY;
}

static void draw_scan(struct sim *s, struct sim_scan *q)
{
    struct prng *g = &s->limits;
    *q = sim_scan_all;
    q->prefix = draw_bound(s);
    q->start = draw_bound(s);
    q->end = draw_bound(s);
    q->after = draw_bound(s);
    q->reverse = prng_chance(g, 1, 2);
    q->keys_only = prng_chance(g, 1, 3);
    if (prng_chance(g, 1, 2))
        q->limit = 1 + (uint32_t)prng_below(g, 4);
    if (prng_chance(g, 1, 3))
        q->bytes_max = 1 + (uint32_t)prng_below(g, 40 + 2 * (uint64_t)s->plan.value_bytes);
}

static void draw_read(struct sim *s, struct sim_record *r)
{
    bool scans = sim_chance(&s->client, s->plan.scan_share);
    bool bounded = prng_chance(&s->client, 1, 2), waits = prng_chance(&s->client, 1, 8);
    r->kind = scans && sim_has(s, SIM_WITH_SCANS) ? SIM_SCAN : SIM_GET;
    r->mode = (enum replica_read_mode)prng_below(&s->client, 3);
    if (r->mode == REPLICA_STALE && bounded) /* from far below a round trip to a second */
        r->max_stale_us = UINT64_C(1) << sim_draw(&s->client, 0, 20);
    if (waits)
        r->min_index = s->check.commit + (s->calm ? 0 : prng_below(&s->client, 8) / 7);
    if (r->kind == SIM_SCAN)
        draw_scan(s, &r->scan);
    sim_draw_later_read(s, r);
    sim_draw_lookup(s, r);
}

static void draw_probe(const struct sim_client *c, struct sim_record *r)
{
    r->kind = c->reads ? SIM_GET : SIM_PUT;
    r->value_bytes = c->reads ? 0 : sizeof(uint64_t);
}

/* The upgrade is also requested once in a while after it is done, which must change nothing. */
static bool asks_for_upgrade(struct sim *s)
{
    return sim_has(s, SIM_WITH_UPGRADE) && s->now_us >= s->plan.upgrade_us && !s->calm &&
           sim_chance(&s->txns, s->model.now.header.format == STATE_FORMAT_7 ? 2 : 500);
}

void sim_request_draw(struct sim *s, struct sim_client *c, struct sim_record *r, bool reads)
{
    r->key = (uint32_t)prng_below(&s->client, sim_keys_in_use(s));
    sim_draw_identity(s, c, r);
    if (c->number == SIM_PROBE) {
        draw_probe(c, r);
    } else if (!sim_is_locker(s, c->number) && (sim_draw_mirror(s, r) || sim_draw_shard(s, r))) {
        return;
    } else if (!sim_is_locker(s, c->number) && asks_for_upgrade(s)) {
        r->kind = SIM_UPGRADE;
    } else if (!sim_is_locker(s, c->number) && sim_asks_for_zone(s)) {
        r->kind = SIM_PREFER;
        r->key = (uint32_t)sim_draw(&s->txns, 0, SIM_ZONES);
    } else if (sim_draw_advance(s, r) ||
               (!sim_is_locker(s, c->number) && (sim_draw_index(s, r) || sim_draw_auth(s, r)))) {
        if (r->txn && sim_has(s, SIM_WITH_SESSIONS) &&
            sim_chance(&s->client, s->plan.session_share))
            join_session(s, c, r);
    } else if (sim_is_locker(s, c->number)) {
        sim_locker_draw(s, r);
        if (sim_locker_has_session(s) &&
            (r->kind == SIM_DELETE ||
             (sim_need(r) != COMMAND_RENEWS && sim_chance(&s->client, s->plan.session_share))))
            join_session(s, c, r);
    } else if (reads && sim_has(s, SIM_WITH_READS) && !s->only_writes) {
        draw_read(s, r);
    } else {
        draw_write(s, c, r);
    }
}

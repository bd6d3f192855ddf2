/*
 * Clients that use locks. A locker waits in the lock's queue, and then writes behind the fence,
 * renews its lease, and releases the lock. It may also stop waiting, stall for longer than its
 * TTL and then continue as if it still held the lock, or die without a word.
 *
 * The model checks each grant, and with it the order of arrival. This file also checks mutual
 * exclusion without the model, from the answers alone: no write behind a token may take effect
 * after a later token of the same lock was granted.
 */
#include "lib/check/sim/lease/locks.h"

#include <inttypes.h>

#include "lib/check/sim/sim_internal.h"

enum {
    SIM_LOCKS = 2,
    SIM_ROUNDS = 6,
    SIM_LOCKER_REST_US = 40000,
    SIM_CALM_HOLDINGS = 12,
    SIM_RETRIES_US = 400000, /* enough for all attempts of a request that meets overload */
};

bool sim_is_locker(const struct sim *s, uint32_t client)
{
    return client <= s->plan.clients && client > s->plan.clients - s->plan.lockers;
}

/* While progress is checked, lockers must not push the others out of a small session table. */
bool sim_locker_has_session(const struct sim *s)
{
    return sim_has(s, SIM_WITH_SESSIONS) && !s->only_writes;
}

/* ---- requests ---- */

/* The locks are keys that other clients do not write, if there are any such keys. */
static void acquire(struct sim *s, struct sim_locker *l, struct sim_record *r)
{
    struct prng *g = &s->locks.prng;
    uint32_t key = (uint32_t)sim_min(s->plan.keys, SIM_KEYS_MAX - SIM_LOCKS);
    *l = (struct sim_locker){.key = key + prng_chance(g, 1, 4),
                             .waiter =
                                 INT64_MAX - (prng_next(g) >> 40 << 24) - s->model.record_count,
                             .ttl_ms = sim_draw_ttl_ms(s),
                             .rounds = (uint32_t)prng_below(g, SIM_ROUNDS)};
    struct sim_step steps[] = {sim_step_of(TXN_IF, TXN_VERSION, l->key),
                               sim_step_of(TXN_THEN, TXN_PUT, l->key)};
    if (s->model.leases.count > 0 && prng_chance(g, 1, 8))
        steps[1].lease = sim_draw_lease(s);
    else
        steps[1].ttl_ms = l->ttl_ms;
    sim_txn_set(s, r, steps, 2);
    r->txn->waiter = l->waiter;
    r->txn->queue = prng_chance(g, 1, 8) ? QUEUE_LAST : QUEUE_WAIT;
}

static void write_fenced(struct sim *s, const struct sim_locker *l, struct sim_record *r)
{
    struct sim_step steps[] = {sim_step_of(TXN_FENCE, TXN_VERSION, l->key),
                               sim_step_of(TXN_THEN, TXN_PUT, 0)};
    steps[0].number = l->token;
    sim_txn_set(s, r, steps, 2);
}

static void renew(struct sim *s, const struct sim_locker *l, struct sim_record *r)
{
    struct sim_step step = sim_step_of(TXN_THEN, TXN_RENEW, SIM_NO_KEY);
    step.lease = l->lease;
    sim_txn_set(s, r, &step, 1);
}

static void release(struct sim *s, struct sim_locker *l, struct sim_record *r)
{
    struct sim_step steps[] = {sim_step_of(TXN_IF, TXN_VERSION, l->key),
                               sim_step_of(TXN_THEN, TXN_DELETE, l->key)};
    steps[0].number = l->token;
    if (sim_locker_has_session(s) && prng_chance(&s->locks.prng, 2, 3)) {
        r->kind = SIM_DELETE;
        r->condition = CONDITION_VERSION;
        r->expected = l->token;
        r->value_bytes = 0;
    } else {
        sim_txn_set(s, r, steps, 2);
    }
    l->token = 0;
}

size_t sim_locks_places(const struct sim *s, uint64_t record, const struct sim_txn *out[SIM_PLACES])
{
    size_t count = 0;
    for (; record > 0 && count < SIM_PLACES; record--) {
        const struct sim_txn *t = s->model.records[record].txn;
        if (t && t->waiter > 0)
            out[count++] = t;
    }
    return count;
}

/* Makes the record a request with the step TXN_KEEP_PLACES. The holder thus acts as a node that
 * keeps the places of recent waiters, some of which have left. */
static void keep_places(struct sim *s, struct sim_record *r)
{
    struct sim_step step = sim_step_of(TXN_THEN, TXN_KEEP_PLACES, SIM_NO_KEY);
    step.number = s->model.record_count;
    sim_txn_set(s, r, &step, 1);
}

void sim_locker_draw(struct sim *s, struct sim_record *r)
{
    struct sim_locker *l = &s->locks.lockers[r->client];
    struct prng *g = &s->locks.prng;
    r->value_bytes = sizeof(uint64_t);
    l->queued = false;
    if (l->token == 0 || prng_chance(g, 1, 32)) /* the holder may die */
        acquire(s, l, r);
    else if (l->rounds-- == 0)
        release(s, l, r);
    else if (!s->calm && s->model.now.header.format >= STATE_FORMAT_7 && prng_chance(g, 1, 4))
        keep_places(s, r);
    else if (prng_chance(g, 1, 2))
        renew(s, l, r);
    else
        write_fenced(s, l, r);
    r->key = l->key;
}

uint64_t sim_locker_rest_us(struct sim *s, uint32_t client)
{
    const struct sim_locker *l = &s->locks.lockers[client];
    bool stalls = l->token > 0 && !s->calm && prng_chance(&s->locks.prng, 1, 12);
    return stalls ? sim_draw(&s->locks.prng, 800 * l->ttl_ms, 1000 * l->ttl_ms)
                  : sim_draw(&s->locks.prng, 0, SIM_LOCKER_REST_US);
}

/* ---- answers ---- */

uint64_t sim_locker_waits(struct sim *s, const struct sim_record *r)
{
    struct sim_locker *l = &s->locks.lockers[r->client];
    struct prng *g = &s->locks.prng;
    bool signalled = l->signalled, stops = s->quiet && !s->locks.awake;
    l->signalled = false;
    l->queued = true;
    if (stops || prng_chance(g, 1, 8))
        r->txn->queue = prng_chance(g, 1, 2) ? QUEUE_LAST : QUEUE_LEAVE;
    if (!s->calm && prng_chance(g, 1, 16)) /* it stalls, and may lose its place */
        return sim_draw(g, 0, 2000 * s->plan.bounds.waiter_ms);
    return signalled || stops ? 0 : 1000 * s->plan.bounds.waiter_ms / 3;
}

static void note_holding(struct sim *s, struct sim_holding now)
{
    struct sim_locks *all = &s->locks;
    for (const struct sim_holding *h = all->holdings; h < all->holdings + all->holding_count; h++)
        if (h->key == now.key && h->token != now.token &&
            (h->token < now.token) != (h->version < now.version))
            sim_violated(s,
                         "two clients hold the lock k%02u: token %" PRIu64
                         " writes at version %" PRIu64 ", and token %" PRIu64 " at %" PRIu64,
                         now.key, h->token, h->version, now.token, now.version);
    all->holdings = sim_space(all->holdings, &all->holding_space, all->holding_count + 1,
                              sizeof(*all->holdings));
    all->holdings[all->holding_count++] = now;
}

void sim_locker_told(struct sim *s, const struct sim_record *r, const struct apply_result *result)
{
    struct sim_locker *l = &s->locks.lockers[r->client];
    bool fenced = r->txn && r->txn->steps[0].part == TXN_FENCE;
    if (!r->txn || l->waiter == 0) /* a release */
        return;
    l->queued = false;
    if (result->status != 0) {
        if (fenced && l->token > 0)
            MARK(FENCED_OFF);
        l->token = 0;
    } else if (r->txn->waiter > 0) {
        l->token = result->version;
        l->lease = sim_model_version(s, l->key, l->token).lease;
        s->result->locks++;
        sim_note(s, 0, "client %u holds the lock k%02u with token %" PRIu64, r->client, l->key,
                 l->token);
    }
    if (l->token > 0 && (fenced || r->txn->waiter > 0))
        note_holding(s, (struct sim_holding){l->key, l->token, result->version});
}

void sim_locks_turn(struct sim_node *n, uint64_t turn)
{
    struct sim *s = n->sim;
    for (uint32_t i = s->plan.clients; turn != 0 && sim_is_locker(s, i); i--) {
        struct sim_client *c = &s->clients[i];
        struct sim_locker *l = &s->locks.lockers[i];
        if (c->record == 0 || c->asked != n->id || (turn != l->waiter && turn != APPLY_TURN_MANY))
            continue;
        l->signalled = c->op_generation != 0;
        if (l->queued && c->op_generation == 0)
            sim_client_wake(s, c, s->now_us);
    }
}

/* ---- the calm phase ---- */

static bool has_gone_round(struct sim *s)
{
    for (uint32_t i = s->plan.clients; sim_is_locker(s, i); i--) {
        const struct sim_locker *l = &s->locks.lockers[i];
        uint64_t since_us = l->queued && s->clients[i].record != 0
                                ? sim_model_turn_us(s, l->key, l->waiter)
                                : UINT64_MAX;
        if (s->now_us - sim_min(s->now_us, since_us) > 2 * s->plan.heartbeat_us + SIM_RETRIES_US)
            sim_violated(s, "Liveness: the lock k%02u is free, but client %u is left waiting",
                         l->key, i);
    }
    return s->locks.holding_count >= s->enough_records;
}

void sim_locks_calm(struct sim *s)
{
    if (!sim_is_locker(s, s->plan.clients))
        return;
    s->enough_records = s->locks.holding_count + SIM_CALM_HOLDINGS;
    s->locks.awake = true;
    sim_clients_go_on(s);
    sim_run_until(s, s->now_us + 1000 * s->plan.ttl_ms + 2 * SIM_RETRIES_US, has_gone_round);
    s->locks.awake = false;
    sim_everybody_agrees(s);
}

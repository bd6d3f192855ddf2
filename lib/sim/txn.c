/*
 * The requests of format 3 that ordinary clients send: transactions, additions, range deletes,
 * calls on leases, and reads of the past.
 *
 * Clients look at the model to choose versions, values and leases. Random ones would nearly always
 * be refused.
 */
#include "lib/sim/txn.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/sim/sim_internal.h"

enum {
    SIM_SHORT_VALUE_BYTES = 40,
    SIM_EARLY_SHARE = 20, /* requests per thousand that ask for format 3 before the upgrade */
};

/* ---- encoding ---- */

void sim_txn_set(struct sim *s, struct sim_record *r, const struct sim_step *steps, uint32_t count)
{
    r->kind = SIM_TXN;
    r->condition = CONDITION_NONE;
    r->expected = r->span = r->deletes = 0;
    r->txn = mem_zalloc(sizeof(*r->txn) + count * sizeof(*steps));
    r->txn->count = count;
    memcpy(r->txn->steps, steps, count * sizeof(*steps));
    for (uint32_t i = 0; i < count; i++)
        if (steps[i].kind == TXN_PUT)
            r->txn->steps[i].value.record = s->model.record_count + 1;
}

void sim_txn_encode(const struct sim *s, const struct sim_txn *t, struct buf *out)
{
    uint8_t text[SIM_VALUE_BYTES];
    for (const struct sim_step *x = t->steps; x < t->steps + t->count; x++) {
        const struct txn_step step = {.part = x->part,
                                      .kind = x->kind,
                                      .key = sim_key(x->key),
                                      .value = x->kind == TXN_DELETE_RANGE
                                                   ? sim_key(x->end)
                                                   : sim_value_text(s, x->value, text),
                                      .number = x->number,
                                      .lease = x->lease,
                                      .ttl_ms = x->ttl_ms};
        ASSERT(txn_step_append(out, &step) == 0);
    }
}

enum command_need sim_txn_need(const struct sim_txn *t)
{
    enum command_need need = COMMAND_FREES;
    for (const struct sim_step *x = t->steps; x < t->steps + t->count; x++) {
        if (x->kind == TXN_RENEW)
            need = COMMAND_RENEWS;
        else if (x->kind == TXN_PUT || x->kind == TXN_ADD || x->kind == TXN_GRANT)
            need = COMMAND_ADDS;
    }
    return t->queue == QUEUE_LEAVE ? COMMAND_FREES : need;
}

/* ---- steps ---- */

struct draft {
    struct sim *sim;
    struct prng *g;
    struct sim_step steps[SIM_STEPS_MAX];
    uint32_t count;
    uint32_t written; /* the set of keys that the current branch writes */
};

static struct sim_step *add_step(struct draft *d, enum txn_part part, enum txn_kind kind,
                                 uint32_t key)
{
    ASSERT(d->count < SIM_STEPS_MAX);
    d->steps[d->count] = sim_step_of(part, kind, key);
    return &d->steps[d->count++];
}

static uint32_t any_key(struct draft *d)
{
    return (uint32_t)prng_below(d->g, d->sim->plan.keys);
}

static int64_t any_number(struct draft *d)
{
    static const int64_t numbers[] = {0, 1, 1, 1, -1, 7, -300, 1 << 20, INT64_MAX, INT64_MIN};
    return numbers[prng_below(d->g, sizeof(numbers) / sizeof(numbers[0]))];
}

uint64_t sim_draw_ttl_ms(struct sim *s)
{
    return sim_draw(&s->txns, s->plan.ttl_ms / 4, s->plan.ttl_ms - s->plan.ttl_ms / 4);
}

/* Clients often name the same lease in turn, so that it gets many keys and their calls race. */
uint64_t sim_draw_lease(struct sim *s)
{
    const struct sim_leases *l = &s->model.leases;
    if (l->count == 0 || prng_chance(&s->txns, 1, 16))
        return sim_max(1, l->last + prng_below(&s->txns, 2));
    return l->items[prng_chance(&s->txns, 1, 2) ? 0 : prng_below(&s->txns, l->count)].id;
}

/* Adds a condition that holds at present, unless `wrong`. */
static void add_condition(struct draft *d, enum txn_part part, bool wrong)
{
    uint32_t key = any_key(d);
    const struct sim_version now = sim_model_version(d->sim, key, UINT64_MAX);
    const struct sim_version before = sim_model_version(d->sim, key, now.version - 1);
    const struct sim_version *named = wrong ? &before : &now;
    uint64_t how = part == TXN_FENCE ? 0 : prng_below(d->g, 4);
    if (how == 1 && (now.value.record > 0) != wrong)
        add_step(d, part, TXN_PRESENT, key);
    else if (how == 2 && named->value.record > 0 && d->sim->plan.value_scale == 1)
        add_step(d, part, TXN_VALUE, key)->value = named->value;
    else
        add_step(d, part, TXN_VERSION, key)->number =
            named->value.record > 0 || wrong ? named->version : 0;
}

static void add_lease(struct draft *d, struct sim_step *step, uint32_t one_in)
{
    if (!sim_has(d->sim, SIM_WITH_LEASES) || !prng_chance(d->g, 1, one_in))
        return;
    if (d->sim->model.leases.count > 0 && prng_chance(d->g, 1, 2))
        step->lease = sim_draw_lease(d->sim);
    else
        step->ttl_ms = sim_draw_ttl_ms(d->sim);
}

/* If the branch already writes the key, the operation reads it instead. */
static void add_operation(struct draft *d, enum txn_part part, enum txn_kind kind, uint32_t key)
{
    const struct sim_value now = sim_model_version(d->sim, key, UINT64_MAX).value;
    if (d->written >> key & 1)
        kind = TXN_GET;
    if (kind == TXN_ADD && now.record > 0 && !now.numeric && prng_chance(d->g, 15, 16))
        kind = TXN_PUT;
    struct sim_step *step = add_step(d, part, kind, key);
    d->written |= (uint32_t)(kind != TXN_GET) << key;
    if (kind == TXN_ADD)
        step->number = (uint64_t)any_number(d);
    if (kind == TXN_PUT && prng_chance(d->g, 1, 3))
        step->value = (struct sim_value){.numeric = true, .number = any_number(d)};
    if (kind == TXN_PUT || kind == TXN_ADD)
        add_lease(d, step, 3);
}

static void add_branch(struct draft *d, enum txn_part part, uint32_t most)
{
    static const enum txn_kind kinds[] = {TXN_GET, TXN_PUT, TXN_PUT, TXN_DELETE, TXN_ADD, TXN_ADD};
    d->written = 0;
    for (uint64_t left = 1 + prng_below(d->g, most); left > 0; left--)
        add_operation(d, part, kinds[prng_below(d->g, sizeof(kinds) / sizeof(kinds[0]))],
                      any_key(d));
}

/* ---- transactions ---- */

static void general(struct draft *d)
{
    uint32_t most = d->sim->plan.value_scale == 1 ? 4 : 2;
    bool fails = prng_chance(d->g, 1, 3);
    for (uint64_t left = prng_below(d->g, most); left > 0; left--)
        add_condition(d, TXN_IF, fails && prng_chance(d->g, 1, 2));
    bool conditional = d->count > 0 && d->steps[d->count - 1].part == TXN_IF;
    add_branch(d, TXN_THEN, most);
    uint64_t otherwise = conditional ? prng_below(d->g, 4) : 0;
    if (otherwise == 1)
        add_step(d, TXN_ELSE, TXN_NOTHING, SIM_NO_KEY);
    else if (otherwise > 1)
        add_branch(d, TXN_ELSE, most);
}

/* Its results have more numbers than a session can store, so they must come from the history. */
static void large(struct draft *d)
{
    bool fails = prng_chance(d->g, 1, 2);
    if (d->sim->plan.value_scale > 1) {
        general(d);
        return;
    }
    for (uint32_t i = 0; fails && i < SIM_KEYS_MAX; i++)
        add_condition(d, TXN_IF, i == 0);
    for (uint32_t key = 0; key < d->sim->plan.keys; key++)
        add_operation(d, TXN_THEN, TXN_ADD, key);
}

static void addition(struct draft *d)
{
    add_operation(d, TXN_THEN, TXN_ADD, any_key(d));
}

static void range(struct draft *d)
{
    uint32_t first = any_key(d), end = first + 1 + (uint32_t)prng_below(d->g, SIM_SPAN_MAX);
    add_step(d, TXN_THEN, TXN_DELETE_RANGE, prng_chance(d->g, 1, 8) ? SIM_NO_KEY : first)->end =
        (uint32_t)sim_min(end, SIM_NO_KEY);
}

static void leased_put(struct draft *d)
{
    add_lease(d, add_step(d, TXN_THEN, TXN_PUT, any_key(d)), 1);
}

static void grant(struct draft *d)
{
    add_step(d, TXN_THEN, TXN_GRANT, SIM_NO_KEY)->ttl_ms = sim_draw_ttl_ms(d->sim);
}

static void renewal(struct draft *d)
{
    add_step(d, TXN_THEN, TXN_RENEW, SIM_NO_KEY)->lease = sim_draw_lease(d->sim);
}

static void revocation(struct draft *d)
{
    add_step(d, TXN_THEN, TXN_REVOKE, SIM_NO_KEY)->lease = sim_draw_lease(d->sim);
}

static const struct shape {
    void (*draw)(struct draft *);
    enum sim_trait trait;
    uint32_t weight;
} shapes[] = {
    {general, SIM_WITH_TRANSACTIONS, 12}, {large, SIM_WITH_TRANSACTIONS, 1},
    {addition, SIM_WITH_TRANSACTIONS, 3}, {range, SIM_WITH_TRANSACTIONS, 2},
    {leased_put, SIM_WITH_LEASES, 7},     {grant, SIM_WITH_LEASES, 2},
    {renewal, SIM_WITH_LEASES, 4},        {revocation, SIM_WITH_LEASES, 1},
};

static const struct shape *any_shape(struct prng *g)
{
    enum { WEIGHTS = 32 };
    const struct shape *shape = shapes;
    for (uint64_t left = prng_below(g, WEIGHTS); left >= shape->weight; shape++)
        left -= shape->weight;
    return shape;
}

static bool wants_format_3(struct sim *s, uint32_t share)
{
    return sim_has(s, SIM_WITH_UPGRADE) &&
           sim_chance(&s->txns, sim_model_upgraded(s) ? share : SIM_EARLY_SHARE);
}

static bool only_reads(const struct draft *d)
{
    for (uint32_t i = 0; i < d->count; i++)
        if (d->steps[i].kind > TXN_GET)
            return false;
    return true;
}

void sim_draw_txn(struct sim *s, struct sim_record *r)
{
    if (!wants_format_3(s, s->plan.txn_share))
        return;
    const struct shape *shape = any_shape(&s->txns);
    struct draft d = {.sim = s, .g = &s->txns};
    if (!sim_has(s, shape->trait))
        return;
    while (d.count < 2 && prng_chance(d.g, 1, 6))
        add_condition(&d, TXN_FENCE, prng_chance(d.g, 1, 4));
    shape->draw(&d);
    if (only_reads(&d))
        return;
    if (d.count > 3 || s->plan.value_scale > 1)
        r->value_bytes = (uint32_t)sim_min(r->value_bytes, SIM_SHORT_VALUE_BYTES);
    sim_txn_set(s, r, d.steps, d.count);
}

/* ---- reads ---- */

static void draw_look(struct sim *s, struct sim_record *r)
{
    struct draft d = {.sim = s, .g = &s->txns};
    add_condition(&d, TXN_IF, prng_chance(d.g, 1, 3));
    for (uint64_t left = 1 + prng_below(d.g, 3); left > 0; left--)
        add_step(&d, TXN_THEN, TXN_GET, any_key(&d));
    if (prng_chance(d.g, 1, 2))
        add_step(&d, TXN_ELSE, TXN_GET, any_key(&d));
    sim_txn_set(s, r, d.steps, d.count);
    r->kind = SIM_LOOK;
}

/* Chooses a version around the floor, around the present, or anywhere between them. */
static void draw_past(struct sim *s, struct sim_record *r)
{
    struct prng *g = &s->txns;
    kv_version now = s->model.applied + s->plan.shift, floor = s->model.history.header.floor;
    const kv_version versions[] = {floor - sim_min(floor, 1), floor, now - sim_min(now, 1),
                                   sim_draw(g, floor, now - floor),
                                   sim_draw(g, floor, now - floor)};
    r->at = versions[prng_below(g, sizeof(versions) / sizeof(versions[0]))];
    r->min_index = sim_max(r->min_index, r->at - sim_min(r->at, s->plan.shift));
    r->scan.sliced = prng_chance(g, 1, 2);
}

void sim_draw_later_read(struct sim *s, struct sim_record *r)
{
    if (!wants_format_3(s, 500))
        return;
    uint64_t how = prng_below(&s->txns, 8);
    if (how == 0 && sim_has(s, SIM_WITH_TRANSACTIONS) && sim_model_upgraded(s))
        draw_look(s, r);
    else if (how == 1 && sim_has(s, SIM_WITH_LEASES) && sim_model_upgraded(s))
        r->kind = SIM_LEASES;
    else if (how > 1 && sim_has(s, SIM_WITH_HISTORY))
        draw_past(s, r);
}

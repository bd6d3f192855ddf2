/*
 * The further requests that ordinary clients send: transactions, additions, range deletes,
 * calls on leases, and reads of the past.
 *
 * Clients look at the model to choose versions, values and leases. Random ones would nearly always
 * be refused.
 */
#include "lib/check/sim/txn/txn.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"
#include "lib/kv/lease/places.h"

enum {
    SIM_SHORT_VALUE_BYTES = 40,
    SIM_DEPTH_MAX = 3,
    SIM_NESTING_STEPS = 16, /* after so many steps, no further nested transaction begins */
    SIM_LONG_RARITY = 32,
    SIM_LONG_ROOM_BYTES = 1 << 20, /* smaller buffers would refuse a long transaction for ever */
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
        if (steps[i].kind == TXN_PUT && !(steps[i].flags & TXN_KEEP_VALUE))
            r->txn->steps[i].value.record = s->model.record_count + 1;
}

static void encode_step(const struct sim *s, const struct sim_step *x, struct buf *out)
{
    uint8_t text[SIM_VALUE_BYTES];
    struct buf inner;
    struct range_query query = x->query;
    struct txn_step step = {.part = x->part,
                            .kind = x->kind,
                            .key = sim_key(x->key),
                            .value = sim_value_text(s, x->value, text),
                            .number = x->number,
                            .lease = x->lease,
                            .ttl_ms = x->ttl_ms,
                            .end = sim_key(sim_step_has_span(x) ? x->end : SIM_NO_KEY),
                            .flags = x->flags,
                            .field = x->field,
                            .relation = x->relation};
    buf_init(&inner, TXN_BYTES_MAX);
    for (const struct sim_step *y = x + 1; y < sim_step_after(x); y = sim_step_after(y))
        encode_step(s, y, &inner);
    if (x->kind == TXN_NESTED)
        step.value = slice_of(inner.data, inner.len);
    else if (x->kind == TXN_DELETE_RANGE)
        step.value = sim_key(x->end);
    query.span = (struct span){step.key, step.end};
    int code =
        x->kind == TXN_RANGE ? txn_range_append(out, x->part, &query) : txn_step_append(out, &step);
    ASSERT(code == 0);
    buf_release(&inner);
}

static void encode_places(const struct sim *s, const struct sim_step *x, struct buf *out)
{
    const struct sim_txn *requests[SIM_PLACES];
    const size_t count = sim_locks_places(s, x->number, requests);
    struct buf places;
    buf_init(&places, TXN_BYTES_MAX);
    for (size_t i = 0; i < count; i++)
        places_append(&places, requests[i]->waiter,
                      requests[i]->steps[requests[i]->count - 1].lease);
    txn_step_append(
        out, &(struct txn_step){x->part, x->kind, .value = slice_of(places.data, places.len)});
    buf_release(&places);
}

void sim_txn_encode(const struct sim *s, const struct sim_txn *t, struct buf *out)
{
    for (const struct sim_step *x = t->steps; x < t->steps + t->count; x = sim_step_after(x)) {
        if (x->kind == TXN_AUTH)
            sim_auth_encode(s, &x->change, out);
        else if (x->kind == TXN_INDEX)
            sim_index_encode(&x->index, out);
        else if (x->kind == TXN_KEEP_PLACES)
            encode_places(s, x, out);
        else
            encode_step(s, x, out);
    }
}

enum command_need sim_txn_need(const struct sim_txn *t)
{
    enum command_need need = COMMAND_FREES;
    for (const struct sim_step *x = t->steps; x < t->steps + t->count; x++) {
        if (x->kind == TXN_RENEW)
            need = COMMAND_RENEWS;
        else if (x->kind == TXN_PUT || x->kind == TXN_ADD || x->kind == TXN_GRANT ||
                 (x->kind == TXN_INDEX && !x->index.drops))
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
    /* The sets of keys that are written by the operations that can run before the next one. */
    struct writes {
        uint32_t put, deleted, cleared;
    } written;
    uint32_t first,
        keys;   /* if `keys` is not 0, it uses only so many keys, so that its steps meet */
    bool reads; /* it must not write */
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
    return d->first + (uint32_t)prng_below(d->g, d->keys > 0 ? d->keys : d->sim->plan.keys);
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
    struct writes *w = &d->written;
    if (d->reads || (w->put | w->deleted | (kind == TXN_DELETE ? 0 : w->cleared)) >> key & 1)
        kind = TXN_GET;
    if (kind == TXN_ADD && now.record > 0 && !now.numeric && prng_chance(d->g, 15, 16))
        kind = TXN_PUT;
    struct sim_step *step = add_step(d, part, kind, key);
    w->put |= (uint32_t)(kind == TXN_PUT || kind == TXN_ADD) << key;
    w->deleted |= (uint32_t)(kind == TXN_DELETE) << key;
    if (kind == TXN_ADD)
        step->number = (uint64_t)any_number(d);
    if (kind == TXN_PUT && prng_chance(d->g, 1, 3))
        step->value = (struct sim_value){.numeric = true, .number = any_number(d)};
    if (kind == TXN_PUT || kind == TXN_ADD)
        add_lease(d, step, 3);
    if (kind == TXN_ADD && step->lease == 0 && d->sim->model.now.header.format >= STATE_FORMAT_7 &&
        prng_chance(d->g, 3, 4))
        step->flags = TXN_INHERIT_LEASE;
}

static void add_branch(struct draft *d, enum txn_part part, uint32_t most)
{
    static const enum txn_kind kinds[] = {TXN_GET, TXN_PUT, TXN_PUT, TXN_DELETE, TXN_ADD, TXN_ADD};
    d->written = (struct writes){};
    for (uint64_t left = 1 + prng_below(d->g, most); left > 0; left--) {
        uint32_t key = any_key(d);
        add_operation(d, part, kinds[prng_below(d->g, sizeof(kinds) / sizeof(kinds[0]))], key);
    }
}

/* ---- the steps that etcd's API needs ---- */

static kv_version present(const struct sim *s)
{
    return sim_model_version_of(s, s->model.applied);
}

/* Usually one that can be read. The others lie at the limits of those, or just beyond. */
static kv_version any_version(struct draft *d)
{
    kv_version now = present(d->sim),
               first = sim_min(state_compacted(&d->sim->model.now.header), now);
    const kv_version limits[] = {first - sim_min(first, 1), first, now, now + 1, now + 2};
    uint64_t which = prng_below(d->g, 10);
    return sim_max(1, which < 5 ? limits[which] : sim_draw(d->g, first, now - first));
}

/* The span may be one key, unbounded, or empty because it ends before it begins. */
static struct sim_step *add_span(struct draft *d, enum txn_part part, enum txn_kind kind)
{
    struct sim_step *step = add_step(d, part, kind, any_key(d));
    uint32_t near = (uint32_t)sim_min(step->key + 1 + prng_below(d->g, 4), SIM_KEYS_MAX - 1);
    const uint32_t ends[] = {SIM_NO_KEY, 0, any_key(d), near, near};
    step->end = ends[prng_below(d->g, sizeof(ends) / sizeof(ends[0]))];
    return step;
}

static void add_compare(struct draft *d)
{
    struct sim_step *step = add_span(d, TXN_IF, TXN_COMPARE);
    const struct sim_version v = sim_model_version(d->sim, step->key, UINT64_MAX);
    const uint64_t numbers[ROW_FIELDS] = {0, v.writes, v.created, v.version, 0, v.lease};
    step->field = (enum row_field)sim_draw(d->g, FIELD_WRITES, FIELD_LEASE - FIELD_WRITES);
    step->relation = (enum txn_relation)prng_below(d->g, TXN_RELATIONS);
    if (step->field == FIELD_VALUE)
        step->value = v.value;
    else
        step->number = prng_chance(d->g, 1, 4) ? (uint64_t)any_number(d) : numbers[step->field];
}

static int64_t any_filter(struct draft *d)
{
    if (!prng_chance(d->g, 1, 6))
        return 0;
    const struct sim_version v = sim_model_version(d->sim, any_key(d), UINT64_MAX);
    const int64_t bounds[] = {(int64_t)v.version, (int64_t)v.created, any_number(d)};
    return bounds[prng_below(d->g, 3)];
}

static void add_range(struct draft *d, enum txn_part part)
{
    struct range_query *q = &add_span(d, part, TXN_RANGE)->query;
    /* With a mirror, the model does not know the floor, which would decide about the transaction. */
    q->at = prng_chance(d->g, 1, 4) && !sim_has(d->sim, SIM_WITH_MIRROR) ? any_version(d) : 0;
    q->limit = prng_below(d->g, 4);
    q->min_version = any_filter(d);
    q->max_version = any_filter(d);
    q->min_created = any_filter(d);
    q->max_created = any_filter(d);
    q->order = prng_chance(d->g, 1, 3) ? FIELD_KEY : (enum row_field)prng_below(d->g, FIELD_LEASE);
    q->descending = prng_chance(d->g, 1, 3);
    q->keys_only = prng_chance(d->g, 1, 4);
    q->count_only = prng_chance(d->g, 1, 8);
}

/* If the span has a key that is put, the operation reads it instead. */
static void add_clear(struct draft *d, enum txn_part part)
{
    struct sim_step *step = add_span(d, part, TXN_CLEAR);
    if (d->reads || d->written.put & sim_span_keys(step)) {
        step->kind = TXN_RANGE;
        return;
    }
    d->written.cleared |= sim_span_keys(step);
    step->flags = prng_chance(d->g, 1, 2) ? TXN_FORMER : 0;
}

static void add_flagged_put(struct draft *d, enum txn_part part)
{
    struct sim_step *step = &d->steps[d->count];
    add_operation(d, part, TXN_PUT, any_key(d));
    if (step->kind != TXN_PUT)
        return;
    bool keeps = sim_model_version(d->sim, step->key, UINT64_MAX).value.record > 0 ||
                 prng_chance(d->g, 1, 8);
    step->flags = (unsigned)prng_below(d->g, 8) & (keeps ? ~0u : TXN_FORMER);
    if (!d->sim->plan.keeps_values)
        step->flags &= ~(unsigned)TXN_KEEP_VALUE;
    if (step->flags & TXN_KEEP_VALUE)
        step->value = (struct sim_value){};
    if (step->flags & TXN_KEEP_LEASE)
        step->lease = step->ttl_ms = 0;
}

static void add_level(struct draft *d, uint32_t depth);

static void add_any(struct draft *d, enum txn_part part, uint32_t depth)
{
    uint32_t first = d->count;
    switch (prng_below(d->g, depth < SIM_DEPTH_MAX && d->count < SIM_NESTING_STEPS ? 12 : 10)) {
    case 0:
    case 1:
    case 2: add_range(d, part); break;
    case 3:
    case 4: add_flagged_put(d, part); break;
    case 5:
    case 6: add_clear(d, part); break;
    case 7: add_operation(d, part, TXN_DELETE, any_key(d)); break;
    case 8: add_operation(d, part, TXN_GET, any_key(d)); break;
    case 9: add_operation(d, part, TXN_ADD, any_key(d)); break;
    default:
        add_step(d, part, TXN_NESTED, SIM_NO_KEY);
        add_level(d, depth + 1);
        d->steps[first].inner = d->count - first - 1;
        break;
    }
}

/* Only a nested transaction may have an empty first branch. */
static void add_level(struct draft *d, uint32_t depth)
{
    const struct writes before = d->written;
    for (uint64_t left = prng_below(d->g, 3); left > 0; left--) {
        if (prng_chance(d->g, 1, 4))
            add_condition(d, TXN_IF, false);
        else
            add_compare(d);
    }
    for (uint64_t left = (depth == 0) + prng_below(d->g, 4); left > 0; left--)
        add_any(d, TXN_THEN, depth);
    const struct writes then = d->written;
    d->written = before;
    uint64_t otherwise = prng_below(d->g, 5);
    if (otherwise == 4)
        add_step(d, TXN_ELSE, TXN_NOTHING, SIM_NO_KEY);
    for (otherwise %= 4; otherwise > 0; otherwise--)
        add_any(d, TXN_ELSE, depth);
    d->written.put |= then.put;
    d->written.deleted |= then.deleted;
    d->written.cleared |= then.cleared;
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

static void nested(struct draft *d)
{
    d->keys = (uint32_t)sim_min(d->sim->plan.keys, 2 + prng_below(d->g, 5));
    d->first = (uint32_t)prng_below(d->g, d->sim->plan.keys - d->keys + 1);
    if (d->sim->plan.value_scale > 1)
        add_any(d, TXN_THEN, SIM_DEPTH_MAX);
    else
        add_level(d, 0);
}

static void compaction(struct draft *d)
{
    add_step(d, TXN_THEN, TXN_COMPACT, SIM_NO_KEY)->number = any_version(d);
}

static void advance(struct draft *d)
{
    static const uint64_t leaps[] = {0, 2, 3, 10, 1000, UINT64_C(1) << 33};
    add_step(d, TXN_THEN, TXN_ADVANCE, SIM_NO_KEY)->number =
        sim_max(1, present(d->sim) + leaps[prng_below(d->g, sizeof(leaps) / sizeof(leaps[0]))]);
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

/* The id may be taken, or one that is about to be given out. */
static void chosen_grant(struct draft *d)
{
    const uint64_t ids[] = {sim_draw_lease(d->sim), present(d->sim) + 2 + prng_below(d->g, 12),
                            d->sim->model.leases.last + 1, INT64_MAX};
    grant(d);
    d->steps[d->count - 1].lease = ids[prng_below(d->g, sizeof(ids) / sizeof(ids[0]))];
}

static void renewal(struct draft *d)
{
    for (uint64_t left = 1 + prng_below(d->g, 2); left > 0; left--)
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
    {general, SIM_WITH_TRANSACTIONS, 12},   {large, SIM_WITH_TRANSACTIONS, 1},
    {addition, SIM_WITH_TRANSACTIONS, 3},   {range, SIM_WITH_TRANSACTIONS, 2},
    {leased_put, SIM_WITH_LEASES, 7},       {grant, SIM_WITH_LEASES, 2},
    {renewal, SIM_WITH_LEASES, 4},          {revocation, SIM_WITH_LEASES, 1},
    {chosen_grant, SIM_WITH_LEASES, 2},     {nested, SIM_WITH_TRANSACTIONS, 24},
    {compaction, SIM_WITH_TRANSACTIONS, 1}, {advance, SIM_WITH_ADVANCE, 1},
};

static const struct shape *any_shape(struct prng *g)
{
    enum { WEIGHTS = 60 };
    const struct shape *shape = shapes;
    for (uint64_t left = prng_below(g, WEIGHTS); left >= shape->weight; shape++)
        left -= shape->weight;
    return shape;
}

static bool only_reads(const struct draft *d)
{
    for (uint32_t i = 0; i < d->count; i++)
        if (d->steps[i].kind > TXN_GET && d->steps[i].kind != TXN_RANGE &&
            d->steps[i].kind != TXN_NESTED)
            return false;
    return true;
}

static bool may_repeat(const struct sim_step *step)
{
    return step->part != TXN_FENCE && (step->kind == TXN_VERSION || step->kind == TXN_PRESENT ||
                                       (step->kind == TXN_CLEAR && step->end == SIM_NO_KEY));
}

/* Makes some transactions long, by repeating a step that costs little. Returns false if it leaves
 * this transaction unchanged. */
static bool set_long(struct sim *s, struct sim_record *r, const struct draft *d)
{
    const struct sim_plan *p = &s->plan;
    const struct sim_step *step = d->steps, *end = d->steps + d->count;
    if (s->calm || s->model.record_count % SIM_LONG_RARITY != 0 ||
        sim_min(p->pending_bytes, p->write_buffer_bytes) < SIM_LONG_ROOM_BYTES ||
        p->line_bytes_ms > 0 || p->value_scale > 1)
        return false;
    while (step < end && !may_repeat(step))
        step = sim_step_after(step);
    if (step == end)
        return false;
    const uint32_t at = (uint32_t)(step - d->steps), count = d->count + TXN_STEPS_MAX;
    struct sim_step *steps = mem_alloc(count * sizeof(*steps));
    for (uint32_t i = 0; i < count; i++)
        steps[i] = d->steps[i <= at ? i : i <= at + TXN_STEPS_MAX ? at : i - TXN_STEPS_MAX];
    sim_txn_set(s, r, steps, count);
    mem_free(steps);
    return true;
}

void sim_draw_txn(struct sim *s, struct sim_record *r)
{
    if (!sim_chance(&s->txns, s->plan.txn_share))
        return;
    const struct shape *shape = any_shape(&s->txns);
    struct draft d = {.sim = s, .g = &s->txns};
    if (!sim_has(s, shape->trait))
        return;
    while (d.count < 2 && prng_chance(d.g, 1, 6))
        add_condition(&d, TXN_FENCE, prng_chance(d.g, 1, 4));
    if (sim_model_lease(s,
                        present(s) + 1 + prng_below(d.g, 2))) /* its id may be the next version */
        grant(&d);
    else
        shape->draw(&d);
    if (only_reads(&d))
        return;
    if (d.count > 3 || s->plan.value_scale > 1)
        r->value_bytes = (uint32_t)sim_min(r->value_bytes, SIM_SHORT_VALUE_BYTES);
    if (!set_long(s, r, &d))
        sim_txn_set(s, r, d.steps, d.count);
}

/* An advance is refused once a key has been written, so for a while clients write none. Then plain puts
 * race with the last advances. An election may begin that race, so that a new leader gets puts while
 * it has advances to apply. */
bool sim_draw_advance(struct sim *s, struct sim_record *r)
{
    static void (*const on_leases[])(struct draft *) = {grant, chosen_grant, renewal, revocation};
    const struct sim_plan *p = &s->plan;
    struct draft d = {.sim = s, .g = &s->txns};
    bool races = s->now_us >= p->advance_us ||
                 (s->model.advanced > 0 && s->result->elections >= p->advance_elections);
    if (!sim_has(s, SIM_WITH_ADVANCE) || s->model.history.count > 0 || s->calm || s->only_writes)
        return false;
    if (races && prng_chance(d.g, 1, 3)) {
        r->kind = SIM_PUT;
        r->value_bytes = sizeof(uint64_t);
        return true;
    }
    if (sim_has(s, SIM_WITH_LEASES) && prng_chance(d.g, 1, 3))
        on_leases[prng_below(d.g, sizeof(on_leases) / sizeof(on_leases[0]))](&d);
    else
        advance(&d);
    sim_txn_set(s, r, d.steps, d.count);
    return true;
}

/* ---- reads ---- */

static void draw_look(struct sim *s, struct sim_record *r)
{
    struct draft d = {.sim = s, .g = &s->txns, .reads = true};
    add_level(&d, 0);
    sim_txn_set(s, r, d.steps, d.count);
    r->kind = SIM_LOOK;
}

/* Chooses a version around the floor, around the present, or anywhere between them. */
static void draw_past(struct sim *s, struct sim_record *r)
{
    struct prng *g = &s->txns;
    kv_version now = present(s), floor = s->model.now.header.floor;
    const kv_version versions[] = {floor - sim_min(floor, 1), floor, now - sim_min(now, 1),
                                   sim_draw(g, floor, now - floor),
                                   sim_draw(g, floor, now - floor)};
    r->at = versions[prng_below(g, sizeof(versions) / sizeof(versions[0]))];
    raft_index index = r->at - sim_min(r->at, s->model.now.header.shift);
    index = sim_min(index, s->model.applied); /* an import may have raised the version */
    r->min_index = sim_max(r->min_index, sim_max(index, s->model.advanced));
    r->scan.sliced = prng_chance(g, 1, 2);
}

void sim_draw_later_read(struct sim *s, struct sim_record *r)
{
    if (!sim_chance(&s->txns, 500))
        return;
    uint64_t how = prng_below(&s->txns, 8);
    if (how == 0 && sim_has(s, SIM_WITH_TRANSACTIONS))
        draw_look(s, r);
    else if (how == 1 && sim_has(s, SIM_WITH_LEASES))
        r->kind = SIM_LEASES;
    else if (how > 1 && sim_has(s, SIM_WITH_HISTORY))
        draw_past(s, r);
}

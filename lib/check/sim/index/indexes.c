/* The changes to indexes and the lookups that clients ask for, and the seekers. */
#include "lib/check/sim/index/indexes.h"

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

enum {
    SIM_FIRST_INDEX_SHARE = 100, /* of the requests, while there is no index */
    SIM_LOOKUP_SHARE = 400,      /* of the reads */
    SIM_SEEK_US = 60000,
    SIM_SEEK_AWAY_US = 3000000,
};

/* ---- changes ---- */

struct slice sim_index_name(uint32_t name, char out[SIM_INDEX_NAME_BYTES])
{
    out[0] = (char)('a' + name % 8);
    out[1] = (char)('0' + name / 8);
    return slice_of(out, name < 8 ? 1 : 2);
}

void sim_index_encode(const struct sim_definition *d, struct buf *steps)
{
    char space[SIM_INDEX_NAME_BYTES];
    const struct index_definition definition = {sim_index_name(d->name, space), sim_key(d->prefix),
                                                sim_path(d->path), (enum index_type)d->type};
    int code = d->drops ? index_drop_append(steps, definition.name, nullptr)
                        : index_create_append(steps, &definition, nullptr);
    ASSERT(code == 0);
}

static struct sim_catalog present(const struct sim *s)
{
    return sim_catalog_at(s, s->model.applied);
}

static struct sim_definition any_definition(struct sim *s, uint8_t name)
{
    static const uint8_t prefixes[] = {SIM_NO_KEY, SIM_NO_KEY, SIM_NO_KEY, 1, 2, 8, 9, 21};
    struct prng *g = &s->indexes.prng;
    struct sim_definition d = {.name = name};
    d.prefix = prefixes[prng_below(g, sizeof(prefixes))];
    if (d.prefix != SIM_NO_KEY && d.prefix >= s->plan.keys)
        d.prefix = (uint8_t)prng_below(g, s->plan.keys);
    d.path = (uint8_t)prng_below(g, prng_chance(g, 3, 4) ? 2 : SIM_PATHS);
    d.type = (uint8_t)prng_below(g, INDEX_TYPES);
    return d;
}

/* Most changes create an index that is missing, or drop one that exists. */
bool sim_draw_index(struct sim *s, struct sim_record *r)
{
    struct prng *g = &s->indexes.prng;
    if (!sim_has(s, SIM_WITH_INDEXES))
        return false;
    uint32_t share = present(s).count == 0 ? SIM_FIRST_INDEX_SHARE : s->plan.index_share;
    if (!s->indexes.rush && (s->only_writes || !sim_chance(g, share)))
        return false;
    struct sim_step step = sim_step_of(TXN_THEN, TXN_INDEX, SIM_NO_KEY);
    step.index = any_definition(s, (uint8_t)prng_below(g, s->plan.index_names));
    const struct sim_index *known = sim_index_named(present(s), step.index.name);
    if (known && prng_chance(g, 1, 2))
        step.index = known->definition;
    step.index.drops = prng_chance(g, known ? 8 : 1, 16);
    if (r->who.user != 0 && prng_chance(g, 3, 4))
        r->who = (struct identity){.user = AUTH_MEMBER};
    sim_txn_set(s, r, &step, 1);
    return true;
}

/* ---- lookups ---- */

static struct sim_query any_query(struct sim *s)
{
    static const uint8_t lower[] = {0, 0, 1 << INDEX_GT, 1 << INDEX_GTE};
    static const uint8_t upper[] = {0, 0, 1 << INDEX_LT, 1 << INDEX_LTE};
    struct prng *g = &s->indexes.prng;
    const struct sim_catalog all = present(s);
    struct sim_query q = {.limit = UINT32_MAX, .bytes_max = UINT32_MAX};
    q.name = all.count > 0 ? all.items[prng_below(g, all.count)].definition.name : 0;
    q.bounds = lower[prng_below(g, sizeof(lower))];
    q.bounds |= upper[prng_below(g, sizeof(upper))];
    q.bounds = prng_chance(g, 1, 4) ? 1 << INDEX_EQ : q.bounds;
    q.picks[0] = (uint16_t)prng_next(g);
    q.picks[1] = (uint16_t)prng_next(g);
    q.counts = prng_chance(g, 1, 2);
    q.reverse = prng_chance(g, 1, 2) && !q.counts;
    q.keys_only = prng_chance(g, 1, 3);
    q.repeats = prng_chance(g, 1, 2);
    if (prng_chance(g, 1, 2))
        q.limit = 1 + (uint32_t)prng_below(g, 4);
    if (prng_chance(g, 1, 3))
        q.bytes_max = 1 + (uint32_t)prng_below(g, 100);
    return q;
}

void sim_draw_lookup(struct sim *s, struct sim_record *r)
{
    if (!sim_has(s, SIM_WITH_INDEXES) || r->txn || !sim_chance(&s->indexes.prng, SIM_LOOKUP_SHARE))
        return;
    r->kind = SIM_LOOKUP;
    r->query = any_query(s);
}

/* ---- seekers ---- */

/* A count cannot go back to an earlier state, and no lookup goes on after an error. */
static void seek(struct sim_node *n, struct sim_lookup *l)
{
    if (l->ended || state_version(n->state) < l->count.version) {
        *l = (struct sim_lookup){.query = any_query(n->sim), .who.user = AUTH_MEMBER};
        if (prng_chance(&n->sim->indexes.prng, 1, 2)) /* more entries take more calls */
            l->query.bounds = 0;
    }
    sim_base_risk(n);
    int code = sim_model_lookup_call(n->sim, n->state, state_applied(n->state), l);
    if (sim_base_failed(n, code))
        l->ended = true;
    else
        SIM_MUST(n, code == 0, "cannot read an index");
}

void sim_seeker_event(struct sim *s, uint32_t number)
{
    struct sim_seeker *x = &s->indexes.seekers[number];
    struct prng *g = &s->indexes.prng;
    if (s->calm)
        return;
    if (!s->nodes[x->node].replica || prng_chance(g, 1, 8))
        x->node = sim_any(s, g);
    struct sim_node *n = &s->nodes[x->node];
    if (sim_runs(n) && !n->installing)
        seek(n, &x->lookup);
    uint64_t away_us =
        prng_chance(g, 1, x->lookup.ended ? 100 : 20) ? SIM_SEEK_AWAY_US : SIM_SEEK_US;
    sim_push(s, sim_draw(g, s->now_us, away_us), SIM_SEEK, number, 0);
}

void sim_seekers_make(struct sim *s)
{
    for (uint32_t i = 0; i < SIM_SEEKERS && sim_has(s, SIM_WITH_INDEXES); i++) {
        s->indexes.seekers[i].lookup.ended = true;
        sim_push(s, s->now_us, SIM_SEEK, i, 0);
    }
}

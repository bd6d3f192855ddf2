/*
 * A breadth-first search of all states of the protocol, with the real shard_next, shard_feeds, shard_take and
 * shard_map_learn. There are two keys, and a cluster's data is the version that it has of each.
 *
 * A cluster can act on the present side of another at any time. In addition, a side or a step can be kept, and then
 * be used any number of times at any later moment. A cluster also decides from its own kept side, as a leader does
 * that has not applied its whole log. Only the steps of a move's source use up a version.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/shard_search/shard_search.h"
#include "lib/kv/shard/shard_orphan.h"

enum { CLUSTERS = 3, KEYS = 2, RANGES = 3, ROUNDS_MAX = 16, SLOTS_FIRST = 1 << 12 };

static const char *const names[CLUSTERS] = {"a", "b", "c"};
static const char *const borders[RANGES][2] = {
    {"", "m"}, {"m", ""}, {"", ""}}; /* the first two begin at the keys */

/* ---- a state; it has no padding ---- */

struct cluster {
    uint32_t map; /* its number in the pool; 0: none */
    uint8_t version, imported, sealed;
    uint8_t forced; /* an operator has forced it to drop a copy */
    uint16_t rows[KEYS];
};

struct step {
    uint8_t kind, at, partner, range, id, sealed, epoch, former_epoch;
};

struct situation {
    struct cluster clusters[CLUSTERS], kept_side;
    struct step kept_step;
    uint8_t acknowledged[KEYS], kept_from, used[SHARD_SEARCH_BUDGETS];
};

/* ---- a set of strings of bytes, which are numbered from 1 ---- */

struct pool {
    struct buf bytes;
    size_t *ends;
    uint32_t count, *slots; /* a hash table of the numbers; it is at most half full */
    size_t slot_count;
};

static struct slice pool_get(const struct pool *p, uint32_t number)
{
    size_t start = number > 1 ? p->ends[number - 2] : 0;
    return slice_of(p->bytes.data + start, p->ends[number - 1] - start);
}

static uint32_t *slot_of(const struct pool *p, struct slice s)
{
    size_t i = hash64(s.data, s.len, 0) & (p->slot_count - 1);
    while (p->slots[i] > 0 && slice_compare(pool_get(p, p->slots[i]), s) != 0)
        i = (i + 1) & (p->slot_count - 1);
    return &p->slots[i];
}

static uint32_t pool_add(struct pool *p, struct slice s)
{
    if (p->count == p->slot_count / 2) {
        p->slot_count = p->count > 0 ? 2 * p->slot_count : SLOTS_FIRST;
        p->ends = mem_realloc(p->ends, p->slot_count / 2 * sizeof(*p->ends));
        mem_free(p->slots);
        p->slots = mem_calloc(p->slot_count, sizeof(*p->slots));
        for (uint32_t n = 1; n <= p->count; n++)
            *slot_of(p, pool_get(p, n)) = n;
    }
    uint32_t *slot = slot_of(p, s);
    if (*slot == 0) {
        ASSERT(buf_append(&p->bytes, s.data, s.len) == 0);
        p->ends[p->count] = p->bytes.len;
        *slot = ++p->count;
    }
    return *slot;
}

static void pool_release(struct pool *p)
{
    buf_release(&p->bytes);
    mem_free(p->ends);
    mem_free(p->slots);
}

struct origin {
    uint32_t parent, event;
};

struct search {
    struct pool maps, states;
    struct origin *origins;
    struct shard_map *mine, *theirs;
    struct buf encoded;
};

static struct shard_side side_of(const struct search *x, const struct cluster *c,
                                 struct shard_map *map)
{
    memset(map, 0, offsetof(struct shard_map, rows));
    ASSERT(c->map == 0 || shard_map_decode(pool_get(&x->maps, c->map), map));
    return (struct shard_side){map, c->version, .catalog = 1, .current = c->imported > 0,
                               .sealed = c->sealed};
}

static void store_map(struct search *x, struct cluster *c)
{
    x->mine->revision = 1;
    buf_clear(&x->encoded);
    ASSERT(shard_map_append(&x->encoded, x->mine) == 0);
    c->map = pool_add(&x->maps, slice_of(x->encoded.data, x->encoded.len));
}

static struct digest id_of(unsigned cluster)
{
    return (struct digest){.hi = cluster + 1, .lo = cluster};
}

static struct slice key_of(unsigned key)
{
    return slice_str(borders[key][0]);
}

/* ---- steps ---- */

/* Takes a step, and adds the effects that the state machine has. */
static bool apply(struct search *x, struct cluster *c, const struct shard_step *step)
{
    const enum shard_step_kind kind = step->kind;
    const struct shard_map *map = side_of(x, c, x->mine).map;
    const enum move_state before = map->move.state;
    kv_version version =
        (kv_version)c->version + (kind == SHARD_OFFER || kind == SHARD_SEAL || kind == SHARD_GIVE);
    if (kind == SHARD_NO_STEP || shard_take(x->mine, step, c->sealed, &version) != SHARD_TAKEN)
        return false;
    c->version = (uint8_t)version;
    if (map->move.state != before)
        c->imported = c->sealed = 0;
    if (map->move.state == MOVE_PURGING) {
        for (unsigned k = 0; k < KEYS; k++)
            c->rows[k] = shard_owns(map, key_of(k)) ? c->rows[k] : 0;
        shard_purged(x->mine);
    }
    store_map(x, c);
    return true;
}

static bool take(struct search *x, struct situation *s, struct step p)
{
    const struct shard_step step = {(enum shard_step_kind)p.kind,
                                    p.kind == SHARD_CANCEL ? MOVE_CANCELLED : MOVE_OPEN,
                                    .id = p.id,
                                    .sealed = p.sealed,
                                    .epoch = p.epoch,
                                    .former_epoch = p.former_epoch,
                                    .self = id_of(p.at),
                                    .store = id_of(0),
                                    .partner = id_of(p.partner),
                                    .own_urls = slice_str("u"),
                                    .urls = slice_str("u"),
                                    .start = slice_str(borders[p.range][0]),
                                    .end = slice_str(borders[p.range][1])};
    return apply(x, &s->clusters[p.at], &step);
}

/* The source decides from the side `own`, and from the present side of its target. */
static bool reclaim(struct search *x, struct situation *s, uint8_t me, const struct cluster *own)
{
    const struct shard_move *move = &side_of(x, own, x->mine).map->move;
    if (move->state != MOVE_GIVEN)
        return false;
    side_of(x, &s->clusters[move->partner.lo], x->theirs);
    buf_clear(&x->encoded);
    const struct shard_step step = shard_reclaim(x->mine, x->theirs, &x->encoded);
    return apply(x, &s->clusters[me], &step);
}

/* Returns the operator's EXPECT, or the step that follows from the other's side. */
static struct step derive(struct search *x, const struct cluster *own, uint8_t me, uint8_t from,
                          const struct cluster *other, bool expects)
{
    const struct shard_side mine = side_of(x, own, x->mine), theirs = side_of(x, other, x->theirs);
    const struct shard_move *move = &x->theirs->move;
    const struct shard_step next = shard_next(&mine, &theirs);
    if (!expects)
        return (struct step){(uint8_t)next.kind,
                             me,
                             from,
                             0,
                             (uint8_t)next.id,
                             (uint8_t)next.sealed,
                             (uint8_t)next.epoch,
                             (uint8_t)next.former_epoch};
    if (move->state != MOVE_OFFERED || !digest_equal(move->partner, id_of(me)))
        return (struct step){};
    return (struct step){SHARD_EXPECT, me, from,
                         move->start.len > 0 ? 1
                         : move->end.len > 0 ? 0
                                             : 2,
                         .id = (uint8_t)move->id};
}

/* A page has everything, and is refused if the target has a later one. */
static bool import(struct search *x, struct cluster *c, const struct cluster *other)
{
    const struct shard_side mine = side_of(x, c, x->mine), theirs = side_of(x, other, x->theirs);
    if (!shard_feeds(&theirs, &mine) || other->version <= c->imported)
        return false;
    for (unsigned k = 0; k < KEYS; k++)
        if (key_range_has(shard_move_range(&x->mine->move), key_of(k)))
            c->rows[k] = other->rows[k];
    c->imported = other->version;
    if (x->theirs->move.state == MOVE_SEALED)
        c->sealed = (uint8_t)x->theirs->move.sealed;
    return true;
}

static bool learn(struct search *x, struct cluster *c, const struct cluster *other)
{
    side_of(x, c, x->mine);
    side_of(x, other, x->theirs);
    if (c->map == 0 || other->map == 0 || !shard_map_learn(x->mine, x->theirs))
        return false;
    store_map(x, c);
    return true;
}

/* ---- events ---- */

enum event_kind {
    WRITES,
    OFFERS,
    THAWS,
    CANCELS,
    FORCES,
    RECLAIMS,
    KEEPS_SIDE,
    KEEPS_STEP,
    REPEATS,
    EXPECTS,
    STEPS,
    STEPS_OUTDATED,
    IMPORTS,
    LEARNS,
    KINDS
};
/* The argument names a key, a target and a range, or a cluster; the cluster itself stands for the kept side. */
static const struct {
    const char *text;
    unsigned arguments;
    enum shard_search_budget budget; /* SHARD_SEARCH_BUDGETS: none */
} kinds[KINDS] = {
    {"acknowledges a write", KEYS, SHARD_SEARCH_WRITES},
    {"offers a range", CLUSTERS * RANGES, SHARD_SEARCH_OFFERS},
    {"thaws", 1, SHARD_SEARCH_TIMEOUTS},
    {"is told to cancel", 1, SHARD_SEARCH_CANCELS},
    {"is forced to drop its copy", 1, SHARD_SEARCH_CANCELS},
    {"takes a range back, by its present or its kept side", 2, SHARD_SEARCH_BUDGETS},
    {"sends a side that is kept", 1, SHARD_SEARCH_DELAYS},
    {"proposes a step that is kept", CLUSTERS, SHARD_SEARCH_DELAYS},
    {"commits the kept step", 1, SHARD_SEARCH_BUDGETS},
    {"is told to expect a range", CLUSTERS, SHARD_SEARCH_BUDGETS},
    {"takes the step that follows from a side", CLUSTERS, SHARD_SEARCH_BUDGETS},
    {"takes the step that follows from its own kept side", CLUSTERS, SHARD_SEARCH_BUDGETS},
    {"imports a page", CLUSTERS, SHARD_SEARCH_BUDGETS},
    {"learns from a map", CLUSTERS, SHARD_SEARCH_BUDGETS},
};
enum { EVENTS = CLUSTERS * KINDS * CLUSTERS * RANGES };

static bool happen(struct search *x, struct situation *s, uint8_t me, enum event_kind kind,
                   uint8_t n)
{
    struct cluster *c = &s->clusters[me];
    const uint8_t from = n % CLUSTERS == me ? s->kept_from : n % CLUSTERS;
    const struct cluster *other = n % CLUSTERS == me ? &s->kept_side : &s->clusters[from];
    const struct shard_move *move = &x->mine->move;
    if (c->map == 0 && kind != EXPECTS && (me > 0 || kind > OFFERS))
        return false;
    if (kind <= FORCES)
        side_of(x, c, x->mine);
    else if (kind >= KEEPS_STEP && kind != REPEATS && other->map == 0)
        return false;
    switch (kind) {
    case WRITES:
        c->rows[n] = s->acknowledged[n] = ++c->version;
        return shard_serves(x->mine, key_of(n));
    case OFFERS: /* b and c are alike, so the first move goes to b */
        return n % CLUSTERS != me && (c->map > 0 || from == 1) && move->state == MOVE_IDLE &&
               take(x, s, (struct step){SHARD_OFFER, me, from, .range = n / CLUSTERS});
    case THAWS:
    case CANCELS:
        return take(x, s,
                    (struct step){kind == THAWS ? SHARD_THAW : SHARD_CANCEL, me,
                                  .id = (uint8_t)move->id, .sealed = (uint8_t)move->sealed});
    case FORCES:
        c->forced = true;
        return c->sealed > 0 && apply(x, c,
                                      &(struct shard_step){SHARD_CANCEL, MOVE_CANCELLED,
                                                           .forced = true, .id = move->id});
    case RECLAIMS:
        return (n == 0 || s->kept_from == me) && reclaim(x, s, me, n == 0 ? c : &s->kept_side);
    case KEEPS_SIDE:
        s->kept_side = *c;
        s->kept_from = me;
        return true;
    case KEEPS_STEP:
        s->kept_step = derive(x, c, me, from, other, false);
        return s->kept_step.kind != SHARD_NO_STEP;
    case REPEATS: return s->kept_step.at == me && take(x, s, s->kept_step);
    case EXPECTS:
    case STEPS: return take(x, s, derive(x, c, me, from, other, kind == EXPECTS));
    case STEPS_OUTDATED:
        return s->kept_from == me && take(x, s, derive(x, &s->kept_side, me, from, other, false));
    case IMPORTS: return import(x, c, other);
    default: return learn(x, c, other);
    }
}

/* ---- what must hold ---- */

static const char *unsafe(struct search *x, const struct situation *s, bool settled)
{
    unsigned owners[KEYS] = {};
    for (unsigned i = 0; i < CLUSTERS; i++) {
        const struct cluster *c = &s->clusters[i];
        const struct shard_map *map = side_of(x, c, x->mine).map;
        if (map->detached)
            return "a cluster takes itself for replaced";
        if (settled && map->move.state != MOVE_IDLE)
            return "a move does not end although messages flow";
        for (unsigned k = 0; k < KEYS; k++) {
            if ((i > 0 && c->map == 0) || !shard_owns(map, key_of(k)))
                continue;
            if (++owners[k] > 1)
                return "two clusters own a key";
            if (c->rows[k] != s->acknowledged[k])
                return "an owner lacks an acknowledged write";
            if (c->version < s->acknowledged[k])
                return "a version goes back";
        }
    }
    return settled && owners[0] + owners[1] < KEYS ? "a key has no owner although messages flow"
                                                   : nullptr;
}

/* Lets fresh messages flow. An operator cancels what is left at a source, as the target does not expect it.
 * Unless the operator has forced a target, no range may have to be taken back, which version 0.2.0 cannot do. */
static const char *stuck(struct search *x, struct situation s)
{
    bool changed = true;
    for (int round = 0; round < ROUNDS_MAX && changed; round++) {
        changed = false;
        for (uint8_t me = 0; me < (uint8_t)CLUSTERS; me++) {
            const struct shard_move move = side_of(x, &s.clusters[me], x->mine).map->move;
            const uint8_t partner = (uint8_t)move.partner.lo;
            if (move.state == MOVE_IDLE)
                continue;
            const struct shard_side mine = side_of(x, &s.clusters[me], x->mine),
                                    theirs = side_of(x, &s.clusters[partner], x->theirs);
            bool unexpected = move.gives && !shard_feeds(&mine, &theirs);
            changed |= happen(x, &s, me, IMPORTS, partner) || happen(x, &s, me, STEPS, partner) ||
                       (unexpected && happen(x, &s, me, CANCELS, 0)) ||
                       (s.clusters[partner].forced && happen(x, &s, me, RECLAIMS, 0));
        }
    }
    return unsafe(x, &s, true);
}

/* ---- the search ---- */

static void trace_path(const struct search *x, uint32_t number, mirror_search_tracer *trace)
{
    const struct origin o = x->origins[number - 1];
    char line[256];
    if (o.parent == 0)
        return;
    trace_path(x, o.parent, trace);
    snprintf(line, sizeof(line), "%s %s (%u)", names[o.event % CLUSTERS],
             kinds[o.event / CLUSTERS % KINDS].text, o.event / CLUSTERS / KINDS);
    trace(line);
}

/* Returns false if the situation is known. */
static bool add(struct search *x, const struct situation *s, struct origin origin)
{
    const uint32_t count = x->states.count;
    if (pool_add(&x->states, slice_of(s, sizeof(*s))) <= count)
        return false;
    if ((count & (count - 1)) == 0)
        x->origins = mem_realloc(x->origins, (count > 0 ? 2 * (size_t)count : 1) * sizeof(origin));
    x->origins[count] = origin;
    return true;
}

static const char *expand(struct search *x, uint32_t parent,
                          const struct shard_search_bounds *bounds,
                          struct mirror_search_report *report)
{
    const char *violation = nullptr;
    for (uint32_t event = 0; event < EVENTS && !violation; event++) {
        const enum event_kind kind = event / CLUSTERS % KINDS;
        const enum shard_search_budget budget = kinds[kind].budget;
        const uint8_t n = (uint8_t)(event / CLUSTERS / KINDS);
        struct situation s;
        memcpy(&s, pool_get(&x->states, parent).data, sizeof(s));
        if (n >= kinds[kind].arguments ||
            (budget < SHARD_SEARCH_BUDGETS && s.used[budget]++ == bounds->budgets[budget]) ||
            !happen(x, &s, (uint8_t)(event % CLUSTERS), kind, n))
            continue;
        report->transitions++;
        if (add(x, &s, (struct origin){parent, event}) && !(violation = unsafe(x, &s, false)))
            violation = stuck(x, s);
    }
    return violation;
}

void shard_search(const struct shard_search_bounds *bounds, mirror_search_tracer *trace,
                  struct mirror_search_report *report)
{
    struct search x = {.mine = shard_map_new(), .theirs = shard_map_new()};
    const char *violation = nullptr;
    uint32_t done = 0, depth_ends = 1;
    *report = (struct mirror_search_report){};
    buf_init(&x.maps.bytes, SIZE_MAX / 8);
    buf_init(&x.states.bytes, SIZE_MAX / 8);
    buf_init(&x.encoded, SHARD_MAP_BYTES_MAX);
    add(&x, &(struct situation){.clusters[0].version = 1}, (struct origin){});
    while (done < x.states.count && x.states.count < bounds->states_max && !violation) {
        if (done == depth_ends) {
            depth_ends = x.states.count;
            report->depth++;
        }
        violation = expand(&x, ++done, bounds, report);
    }
    if (violation) {
        snprintf(report->violation, sizeof(report->violation), "%s", violation);
        trace_path(&x, x.states.count, trace);
    }
    report->states = x.states.count;
    report->complete = done == x.states.count;
    pool_release(&x.maps);
    pool_release(&x.states);
    buf_release(&x.encoded);
    mem_free(x.origins);
    mem_free(x.mine);
    mem_free(x.theirs);
}

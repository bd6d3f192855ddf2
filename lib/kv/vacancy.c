/* The ranges that scans have found to be without keys; see vacancy_internal.h. */
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/kv/vacancy_internal.h"

enum { UNUSED_FLUSHES_MAX = 8, CHAIN_MAX = 16 };

struct vacancy {
    RB_ENTRY(vacancy) node;
    TAILQ_ENTRY(vacancy) uses;
    struct slice low, high; /* the bounds, which point into `bytes` */
    kv_version since;
    kv_version earliest; /* the lowest `since` of the vacancies that were joined into it */
    uint64_t used;       /* vacancies.flushes at its last use */
    uint8_t bytes[];
};

static int by_high(const struct vacancy *a, const struct vacancy *b)
{
    return slice_compare(a->high, b->high);
}

RB_GENERATE_INTERNAL(vacancy_tree, vacancy, node, by_high, [[maybe_unused]] static)

/* ---- one vacancy ---- */

static size_t bytes_of(const struct vacancy *v)
{
    return sizeof(*v) + v->low.len + v->high.len;
}

/* Returns a vacancy with these bounds, which is not in the tree yet. Unless `model` is NULL, the
 * new vacancy takes its versions and its place in the order of uses from `model`. */
static struct vacancy *derive(struct vacancies *all, struct vacancy *model, struct slice low,
                              struct slice high)
{
    struct vacancy *v = mem_alloc(sizeof(*v) + low.len + high.len);
    *v = model ? *model : (struct vacancy){};
    v->low = slice_of(memcpy(v->bytes, low.data, low.len), low.len);
    v->high = slice_of(memcpy(v->bytes + low.len, high.data, high.len), high.len);
    if (model)
        TAILQ_INSERT_AFTER(&all->uses, model, v, uses);
    else
        TAILQ_INSERT_TAIL(&all->uses, v, uses);
    all->bytes += bytes_of(v);
    return v;
}

static void insert(struct vacancies *all, struct vacancy *v)
{
    const struct vacancy *there = RB_INSERT(vacancy_tree, &all->tree, v);
    ASSERT(!there);
}

static void drop(struct vacancies *all, struct vacancy *v)
{
    RB_REMOVE(vacancy_tree, &all->tree, v);
    TAILQ_REMOVE(&all->uses, v, uses);
    all->bytes -= bytes_of(v);
    mem_free(v);
}

static void use(struct vacancies *all, struct vacancy *v)
{
    TAILQ_REMOVE(&all->uses, v, uses);
    TAILQ_INSERT_TAIL(&all->uses, v, uses);
    v->used = all->flushes;
}

/* Replaces a vacancy with its part below `end` and its part from `begin` on. Either may be empty. */
static void divide(struct vacancies *all, struct vacancy *v, struct slice end, struct slice begin)
{
    struct vacancy *below = slice_compare(v->low, end) < 0 ? derive(all, v, v->low, end) : nullptr;
    struct vacancy *above =
        slice_compare(begin, v->high) < 0 ? derive(all, v, begin, v->high) : nullptr;
    drop(all, v);
    if (below)
        insert(all, below);
    if (above)
        insert(all, above);
}

/* ---- the set ---- */

/* Returns the first vacancy that ends after `key`. */
static struct vacancy *reaching(struct vacancies *all, struct slice key)
{
    struct vacancy *found = nullptr;
    for (struct vacancy *v = RB_ROOT(&all->tree); v;) {
        const bool reaches = slice_compare(key, v->high) < 0;
        found = reaches ? v : found;
        v = reaches ? RB_LEFT(v, node) : RB_RIGHT(v, node);
    }
    return found;
}

static struct vacancy *containing(struct vacancies *all, struct slice key)
{
    struct vacancy *v = reaching(all, key);
    return v && slice_compare(v->low, key) <= 0 ? v : nullptr;
}

static void evict(struct vacancies *all)
{
    struct vacancy *v;
    while ((v = TAILQ_FIRST(&all->uses)) &&
           (all->bytes > all->bytes_max || all->flushes - v->used > UNUSED_FLUSHES_MAX))
        drop(all, v);
}

void vacancies_init(struct vacancies *all)
{
    *all = (struct vacancies){.bytes_max = budget_scaled(tuning_default.vacancy_bytes)};
    RB_INIT(&all->tree);
    TAILQ_INIT(&all->uses);
}

void vacancies_clear(struct vacancies *all)
{
    while (!RB_EMPTY(&all->tree))
        drop(all, RB_ROOT(&all->tree));
}

void vacancies_check(struct vacancies *all, const struct state_header *h)
{
    if (all->shard_revision != h->shard_revision || all->history_start != h->history_start ||
        all->mirror_role != h->mirror_role)
        vacancies_clear(all);
    all->shard_revision = h->shard_revision;
    all->history_start = h->history_start;
    all->mirror_role = h->mirror_role;
}

void vacancies_age(struct vacancies *all)
{
    all->flushes++;
    evict(all);
}

/*
 * ---- chains ----
 *
 * Vacancies that touch form a chain, which a scan skips with one seek. Joining two of them keeps the later version, so a
 * scan of a version between theirs must pass the keys of both. They are therefore joined once their versions lie within a
 * period that is shorter than their age. A chain then has a logarithmic length, and what a scan of the past cannot skip is
 * in proportion to how far it looks back.
 */

struct chain {
    struct vacancy *links[CHAIN_MAX + 1];
    size_t count;
};

/* Returns the period that two vacancies span, as a multiple of their age. */
static double spread(const struct vacancy *a, const struct vacancy *b, kv_version present)
{
    const kv_version since = a->since > b->since ? a->since : b->since;
    const kv_version earliest = a->earliest < b->earliest ? a->earliest : b->earliest;
    return (double)(since - earliest) / (double)(present > since ? present - since : 1);
}

static struct vacancy *join(struct vacancies *all, struct vacancy *a, struct vacancy *b)
{
    struct vacancy *v = derive(all, b, a->low, b->high);
    v->since = a->since > b->since ? a->since : b->since;
    v->earliest = a->earliest < b->earliest ? a->earliest : b->earliest;
    drop(all, a);
    drop(all, b);
    insert(all, v);
    return v;
}

static void chain_append(struct vacancies *all, struct chain *c, struct vacancy *v,
                         kv_version present)
{
    struct vacancy **links = c->links;
    links[c->count++] = v;
    while (c->count > 1) {
        size_t best = 0;
        for (size_t i = 1; i + 1 < c->count; i++)
            if (spread(links[i], links[i + 1], present) <
                spread(links[best], links[best + 1], present))
                best = i;
        if (c->count <= CHAIN_MAX && spread(links[best], links[best + 1], present) >= 1)
            return;
        links[best] = join(all, links[best], links[best + 1]);
        c->count--;
        for (size_t i = best + 1; i < c->count; i++)
            links[i] = links[i + 1];
    }
}

/* Divides the vacancy that contains `bound` there, if its version is later than `since`. */
static void cut_later(struct vacancies *all, struct slice bound, kv_version since)
{
    struct vacancy *v = containing(all, bound);
    if (v && v->since > since)
        divide(all, v, bound, bound);
}

void vacancies_add(struct vacancies *all, struct slice low, struct slice high, kv_version since,
                   kv_version present)
{
    struct chain chain = {};
    cut_later(all, low, since);
    cut_later(all, high, since);
    for (; slice_compare(low, high) < 0; low = chain.links[chain.count - 1]->high) {
        struct vacancy *v = reaching(all, low);
        const bool is_new = !v || slice_compare(low, v->low) < 0;
        if (is_new) {
            v = derive(all, nullptr, low, v && slice_compare(v->low, high) < 0 ? v->low : high);
            insert(all, v);
        }
        if (is_new || v->since > since)
            v->earliest = v->since = since;
        use(all, v);
        chain_append(all, &chain, v, present);
    }
    evict(all);
}

void vacancies_note_put(struct vacancies *all, struct slice key)
{
    struct vacancy *v = containing(all, key);
    if (!v)
        return;
    uint8_t *next = mem_zalloc(key.len + 1); /* the zero byte makes it the next possible key */
    divide(all, v, key, slice_of(memcpy(next, key.data, key.len), key.len + 1));
    mem_free(next);
    evict(all);
}

struct slice vacancies_skip(struct vacancies *all, struct slice key, kv_version at, bool reverse)
{
    struct slice bound = {};
    struct vacancy *v = containing(all, key);
    while (v && (at == 0 || at >= v->since)) {
        use(all, v);
        bound = reverse ? v->low : v->high;
        v = reverse ? RB_PREV(vacancy_tree, nullptr, v) : RB_NEXT(vacancy_tree, nullptr, v);
        if (v && slice_compare(reverse ? v->high : v->low, bound) != 0)
            break;
    }
    return bound;
}

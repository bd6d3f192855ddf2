/* Linearizability by brute force; see history_brute.h. */
#include "tests/support/history_brute.h"

#include "lib/base/check.h"

struct brute {
    const struct history *h;
    const struct history_part *part;
    bool versions;
    struct history_operation ops[BRUTE_MAX];
    uint32_t count;
    bool used[BRUTE_MAX];
};

enum { KEYS_MAX = 8, VERSION_OPEN = -1 };

struct state {
    uint32_t value[KEYS_MAX];
    int64_t version; /* of the one key; VERSION_OPEN: of an operation of unknown outcome */
    int64_t last;
};

static bool scan_holds(const struct brute *b, const struct history_operation *op,
                       const struct state *s)
{
    for (uint32_t k = 0; k < b->part->key_count; k++) {
        uint32_t key = b->part->keys[k], seen = 0;
        for (uint32_t i = 0; i < op->item_count; i++)
            if (b->h->items[op->items + i].key == key)
                seen = b->h->items[op->items + i].value;
        struct slice name = intern_get(&b->h->keys, key), prefix = intern_get(&b->h->keys, op->key);
        bool covered =
            name.len >= prefix.len && slice_compare(slice_of(name.data, prefix.len), prefix) == 0;
        if (seen != (covered ? s->value[key] : 0))
            return false;
    }
    return true;
}

static bool version_holds(const struct brute *b, const struct history_operation *op,
                          struct state *s)
{
    if (!b->versions || op->version == 0 || op->outcome == HISTORY_UNKNOWN)
        return true;
    int64_t v = (int64_t)op->version;
    if (op->kind != HISTORY_GET)
        return v > s->last;
    if (s->version == VERSION_OPEN && v > s->last)
        s->version = s->last = v;
    return s->version == v;
}

static bool does(const struct brute *b, const struct history_operation *op, struct state *s)
{
    uint32_t *now = &s->value[op->key];
    if (!version_holds(b, op, s))
        return false;
    if (!history_is_read(op)) {
        s->version = op->version ? (int64_t)op->version : VERSION_OPEN;
        s->last = op->version ? (int64_t)op->version : s->last;
    }
    switch ((enum history_kind)op->kind) {
    case HISTORY_GET: return *now == op->value;
    case HISTORY_SCAN: return scan_holds(b, op, s);
    case HISTORY_PUT: *now = op->value; return true;
    case HISTORY_APPEND: *now = history_concat(b->part->history, *now, op->value); return true;
    case HISTORY_CAS:
        if (*now != op->expect)
            return false;
        *now = op->value;
        return true;
    case HISTORY_DELETE:
        if (op->existed != HISTORY_MAY_EXIST && (op->existed == HISTORY_EXISTED) != (*now != 0))
            return false;
        *now = 0;
        return true;
    case HISTORY_BATCH:
        for (uint32_t i = 0; i < op->item_count; i++)
            s->value[b->h->items[op->items + i].key] = b->h->items[op->items + i].value;
        return true;
    }
    return false;
}

static bool may_come(const struct brute *b, uint32_t i)
{
    const struct history_operation *op = &b->ops[i];
    for (uint32_t k = 0; k < b->count; k++) {
        const struct history_operation *other = &b->ops[k];
        if (!b->used[k] && k != i && other->outcome == HISTORY_OK && other->ret < op->call)
            return false;
    }
    return true;
}

static bool brute_force(struct brute *b, const struct state *s)
{
    bool done = true;
    for (uint32_t i = 0; i < b->count; i++)
        done = done && (b->used[i] || b->ops[i].outcome == HISTORY_UNKNOWN);
    if (done)
        return true;
    for (uint32_t i = 0; i < b->count; i++) {
        struct state next = *s;
        if (b->used[i] || !may_come(b, i) || !does(b, &b->ops[i], &next))
            continue;
        b->used[i] = true;
        bool found = brute_force(b, &next);
        b->used[i] = false;
        if (found)
            return true;
    }
    return false;
}

bool by_brute_force(const struct history_part *p, bool versions)
{
    struct brute b = {.h = p->history, .part = p, .versions = versions && !p->several_keys};
    struct state s = {.last = 0};
    ASSERT(p->count <= BRUTE_MAX && b.h->keys.count <= KEYS_MAX);
    for (uint32_t i = 0; i < p->count; i++) {
        struct history_operation op = b.h->operations[p->ops[i]];
        if (op.ret >= p->until) {
            op.outcome = HISTORY_UNKNOWN;
            op.existed = HISTORY_MAY_EXIST;
            op.version = 0;
        }
        if (op.call < p->until && history_matters(&op))
            b.ops[b.count++] = op;
    }
    return brute_force(&b, &s);
}

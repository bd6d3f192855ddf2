/*
 * Checks whether a given order is a linearization, by replaying it on a simple store and
 * comparing it with real time. This file does not depend on indexes or on how the order was
 * found.
 */
#include "lib/base/mem.h"
#include "lib/check/history/check_internal.h"

struct cell {
    uint32_t value;
    const struct history_operation *shown_by; /* the last scan that returned the key */
};

/* `store` has a cell for each key of the part. */
static struct cell *cell_of(const struct history_part *p, struct cell *store, uint32_t key)
{
    uint32_t from = 0, to;
    if (p->key_count > 1) /* the key itself sorts first among those with this prefix */
        keys_with_prefix(p->history, p->keys, p->key_count, key, &from, &to);
    return &store[from];
}

static bool scan_holds(const struct history_part *p, struct cell *store,
                       const struct history_operation *op)
{
    uint32_t from, to;
    keys_with_prefix(p->history, p->keys, p->key_count, op->key, &from, &to);
    for (uint32_t i = 0, k = from; i < op->item_count; i++, k++) {
        const struct history_item *item = &p->history->items[op->items + i];
        if (k == to || p->keys[k] != item->key)
            k = (uint32_t)(cell_of(p, store, item->key) - store);
        if (k < from || k >= to || store[k].value != item->value || store[k].shown_by == op)
            return false;
        store[k].shown_by = op;
    }
    for (uint32_t k = from; k < to; k++)
        if (store[k].value != 0 && store[k].shown_by != op)
            return false;
    return true;
}

/* Applies the operation. Returns false if the store would have given a different response. */
static bool play(const struct history_part *p, struct cell *store,
                 const struct history_operation *op)
{
    struct history *h = p->history;
    if (op->kind == HISTORY_SCAN)
        return scan_holds(p, store, op);
    if (op->kind == HISTORY_BATCH) {
        for (uint32_t i = op->items; i < op->items + op->item_count; i++)
            cell_of(p, store, h->items[i].key)->value = h->items[i].value;
        return true;
    }
    struct cell *cell = cell_of(p, store, op->key);
    uint32_t before = cell->value;
    if (history_is_read(op))
        return op->kind == HISTORY_GET ? before == op->value : before != op->expect;
    cell->value = op->kind == HISTORY_APPEND ? history_concat(h, before, op->value) : op->value;
    if (op->kind == HISTORY_CAS)
        return before == op->expect;
    return part_existed(p, op) != (before != 0 ? HISTORY_WAS_ABSENT : HISTORY_EXISTED);
}

bool check_order(const struct history_part *p, const uint32_t *order, uint32_t count)
{
    struct cell *store = mem_calloc(p->key_count + UINT64_C(1), sizeof(*store));
    bool *played = mem_calloc(p->count + UINT64_C(1), sizeof(*played));
    bool holds = true;
    uint32_t last_call = 0;
    for (uint32_t i = 0; i < count && holds; i++) {
        const struct history_operation *op = &p->history->operations[p->ops[order[i]]];
        holds = !played[order[i]] && part_has(p, op) && part_return(p, op) > last_call &&
                play(p, store, op);
        played[order[i]] = true;
        last_call = op->call > last_call ? op->call : last_call;
    }
    for (uint32_t i = 0; i < p->count && holds; i++)
        holds = played[i] || part_return(p, &p->history->operations[p->ops[i]]) == HISTORY_NEVER;
    mem_free(played);
    mem_free(store);
    return holds;
}

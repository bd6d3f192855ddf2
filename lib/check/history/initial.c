#include "lib/check/history/initial.h"

#include "lib/base/mem.h"

enum { MOMENT = 2 }; /* the positions that one moment takes */

/* Marks the keys, whose table also holds the prefixes of scans, and returns their number. */
static uint32_t mark_keys(const struct history *h, bool *is_key)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < h->count; i++)
        if (h->operations[i].kind != HISTORY_SCAN && h->operations[i].kind != HISTORY_BATCH)
            is_key[h->operations[i].key] = true;
    for (uint32_t i = 0; i < h->item_count; i++)
        is_key[h->items[i].key] = true;
    for (uint32_t key = 0; key <= h->keys.count; key++)
        count += is_key[key];
    return count;
}

/* Frees the first moment, and the first `count` operations and returns. */
static void make_room(struct history *h, uint32_t count)
{
    history_reserve(h, h->count + count);
    for (uint32_t i = h->count; i-- > 0;) {
        struct history_operation op = h->operations[i];
        op.call += MOMENT;
        op.ret += op.ret == HISTORY_NEVER ? 0 : MOMENT;
        h->operations[i + count] = op;
    }
    for (uint32_t i = h->return_count; i-- > 0;)
        h->returns[i + count] = h->returns[i] + count;
    h->count += count;
    h->return_count += count;
    h->event_count += UINT64_C(2) * count;
    h->moment++;
}

uint32_t history_initial_set(struct history *h, struct slice value)
{
    if (h->count == 0 || (value.len == 0 && h->empty_is_absent))
        return 0;
    struct history_operation put = {.call_ns = h->operations[0].call_ns,
                                    .return_ns = h->operations[0].call_ns,
                                    .call = MOMENT,
                                    .ret = MOMENT + 1,
                                    .value = intern_add(&h->values, value),
                                    .kind = HISTORY_PUT,
                                    .outcome = HISTORY_OK};
    for (uint32_t i = 0; i < h->count; i++)
        if (h->operations[i].process >= put.process)
            put.process = h->operations[i].process + 1;
    bool *is_key = mem_calloc(h->keys.count + UINT64_C(1), sizeof(*is_key));
    const uint32_t count = mark_keys(h, is_key);
    make_room(h, count);
    for (uint32_t i = 0; i < count; put.key++) {
        if (!is_key[put.key])
            continue;
        h->operations[i] = put;
        h->returns[i] = i;
        i++;
    }
    mem_free(is_key);
    return count;
}

static bool needs_initial_value(const struct history_part *p,
                                const struct history_operation *reader)
{
    const uint32_t seen = reader->kind == HISTORY_CAS ? reader->expect : reader->value;
    for (uint32_t i = 0; i < p->count; i++) {
        const struct history_operation *op = &p->history->operations[p->ops[i]];
        if (op == reader || op->call > reader->ret || history_is_read(op) || !history_matters(op))
            continue;
        if (op->ret < reader->call || op->value == seen || op->kind == HISTORY_APPEND ||
            op->kind == HISTORY_BATCH)
            return false;
    }
    return seen != 0;
}

const struct history_operation *history_initial_witness(const struct history_part *p)
{
    for (uint32_t i = 0; i < p->count; i++) {
        const struct history_operation *op = &p->history->operations[p->ops[i]];
        if (op->outcome == HISTORY_OK && (op->kind == HISTORY_GET || op->kind == HISTORY_CAS))
            return needs_initial_value(p, op) ? op : nullptr;
    }
    return nullptr;
}

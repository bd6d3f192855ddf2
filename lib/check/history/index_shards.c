/*
 * What the index method needs for a sharded store. Each shard has its own versions, so they order only
 * operations that have a key in common, and the order of the whole part must be derived from those.
 */
#include "lib/base/mem.h"
#include "lib/check/history/index_internal.h"

/* Finds the places among the part's keys of the operation's n-th key, or of those that a scan covers.
 * Returns false if there is no n-th. */
static bool keys_of(const struct history_part *p, const struct history_operation *op, uint32_t n,
                    uint32_t *from, uint32_t *to)
{
    bool batch = op->kind == HISTORY_BATCH;
    if (n >= (batch ? op->item_count : 1))
        return false;
    keys_with_prefix(p->history, p->keys, p->key_count,
                     batch ? p->history->items[op->items + n].key : op->key, from, to);
    if (op->kind != HISTORY_SCAN) /* the key itself sorts first among those with this prefix */
        *to = *from + 1;
    return true;
}

uint64_t index_marks_highest(const struct history_part *p, const uint64_t *marks,
                             const struct history_operation *op)
{
    uint64_t highest = 0;
    for (uint32_t n = 0, from, to; keys_of(p, op, n, &from, &to); n++)
        for (uint32_t k = from; k < to; k++)
            highest = marks[k] > highest ? marks[k] : highest;
    return highest;
}

void index_marks_raise(const struct history_part *p, uint64_t *marks,
                       const struct history_operation *op, uint64_t least)
{
    for (uint32_t n = 0, from, to; keys_of(p, op, n, &from, &to); n++)
        for (uint32_t k = from; k < to; k++)
            marks[k] = marks[k] > least ? marks[k] : least;
}

/* Each operation takes effect as early as it can: after its call, after the earlier writes of its keys,
 * and, if it is a write, after their earlier reads. */
void index_order_by_time(const struct history_part *p, uint32_t *order, uint32_t count)
{
    uint64_t *written = mem_calloc(p->key_count + UINT64_C(1), sizeof(*written));
    uint64_t *touched = mem_calloc(p->key_count + UINT64_C(1), sizeof(*touched));
    uint64_t *points = mem_calloc(2 * (count + UINT64_C(1)), sizeof(*points));
    for (uint32_t i = 0; i < count; i++) {
        const struct history_operation *op = &p->history->operations[p->ops[order[i]]];
        uint64_t point = index_marks_highest(p, history_is_read(op) ? written : touched, op);
        point = point > op->call ? point : op->call;
        index_marks_raise(p, touched, op, point);
        if (!history_is_read(op))
            index_marks_raise(p, written, op, point);
        points[i] = point << 32 | i;
    }
    sort_numbers(points, points + count, count);
    for (uint32_t i = 0; i < count; i++)
        points[i] = order[(uint32_t)points[i]];
    for (uint32_t i = 0; i < count; i++)
        order[i] = (uint32_t)points[i];
    mem_free(points);
    mem_free(touched);
    mem_free(written);
}

/* Prepares a search by converting a part of a history into operations on slots. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/history/search_internal.h"

void *search_array(struct search *s, uint64_t count, size_t size)
{
    s->bytes += (count + 1) * size;
    return mem_calloc(count + 1, size);
}

/* ---- slots ---- */

struct key_slot {
    uint32_t key, slot;
};

static int key_slot_order(const void *a, const void *b)
{
    const struct key_slot *x = a, *y = b;
    return (x->key > y->key) - (x->key < y->key);
}

static struct key_slot *key_slots(const struct history_part *p)
{
    struct key_slot *list = mem_calloc(p->key_count + UINT64_C(1), sizeof(*list));
    for (uint32_t i = 0; i < p->key_count; i++)
        list[i] = (struct key_slot){p->keys[i], i};
    qsort(list, p->key_count, sizeof(*list), key_slot_order);
    return list;
}

/* Returns UINT32_MAX if the key is not in the part. */
static uint32_t slot_of(const struct search *s, const struct key_slot *list, uint32_t key)
{
    struct key_slot wanted = {.key = key};
    const struct key_slot *found =
        bsearch(&wanted, list, s->part->key_count, sizeof(*list), key_slot_order);
    return found ? found->slot : UINT32_MAX;
}

/* ---- effects ---- */

static void add_pair(struct search *s, uint32_t slot, uint32_t value)
{
    if (s->pair_count == s->pair_space) {
        s->pair_space = s->pair_space * 2 + 16;
        s->pairs = mem_realloc(s->pairs, s->pair_space * sizeof(*s->pairs));
    }
    s->pairs[s->pair_count++] = (struct search_pair){slot, value};
}

/* Gives a scan one pair for every key under its prefix. Keys that it did not return are absent. */
static void set_scan(struct search *s, const struct key_slot *list,
                     const struct history_operation *op, struct search_effect *e)
{
    const struct history_part *p = s->part;
    uint32_t from, to;
    keys_with_prefix(p->history, p->keys, p->key_count, op->key, &from, &to);
    e->pairs = s->pair_count;
    for (uint32_t slot = from; slot < to; slot++)
        add_pair(s, slot, 0);
    e->pair_count = to - from;
    for (uint32_t k = 0; k < op->item_count; k++) {
        const struct history_item *item = &p->history->items[op->items + k];
        uint32_t slot = slot_of(s, list, item->key);
        if (slot < from || slot >= to || s->pairs[e->pairs + (slot - from)].value)
            e->impossible = true;
        else
            s->pairs[e->pairs + (slot - from)].value = item->value;
    }
}

static struct search_effect effect_of(struct search *s, const struct key_slot *list,
                                      const struct history_operation *op)
{
    struct search_effect e = {.kind = op->kind,
                              .existed = (uint8_t)part_existed(s->part, op),
                              .value = op->value,
                              .expect = op->expect};
    if (op->kind == HISTORY_SCAN) {
        set_scan(s, list, op, &e);
    } else if (op->kind == HISTORY_BATCH) {
        e.pairs = s->pair_count;
        e.pair_count = op->item_count;
        for (uint32_t k = 0; k < op->item_count; k++) {
            const struct history_item *item = &s->part->history->items[op->items + k];
            add_pair(s, slot_of(s, list, item->key), item->value);
        }
    } else {
        e.slot = slot_of(s, list, op->key);
    }
    return e;
}

static void add_operations(struct search *s, const struct key_slot *list, bool returned)
{
    const struct history_part *p = s->part;
    for (uint32_t i = 0; i < p->count; i++) {
        const struct history_operation *op = &p->history->operations[p->ops[i]];
        uint32_t ret = part_return(p, op);
        if (part_has(p, op) && (ret != HISTORY_NEVER) == returned)
            s->ops[s->all_count++] =
                (struct search_op){effect_of(s, list, op), op->call, ret, op->call_line};
    }
}

/* ---- unknown outcomes ---- */

/* Sorts VALUE_UNREAD first. Where any value will do, a write that no operation reads is the best
 * one to use up. */
int effect_order(const struct search_effect *x, const struct search_effect *y)
{
    if (x->value != y->value)
        return x->value > y->value ? -1 : 1;
    const uint32_t a[] = {x->kind, x->slot, x->expect, x->existed, x->pairs, x->pair_count};
    const uint32_t b[] = {y->kind, y->slot, y->expect, y->existed, y->pairs, y->pair_count};
    for (size_t i = 0; i < sizeof(a) / sizeof(a[0]); i++)
        if (a[i] != b[i])
            return a[i] < b[i] ? -1 : 1;
    return 0;
}

static int unknown_order(const void *a, const void *b)
{
    const struct search_op *x = a, *y = b;
    int order = effect_order(&x->effect, &y->effect);
    return order ? order : (x->call > y->call) - (x->call < y->call);
}

static void make_groups(struct search *s)
{
    struct search_op *unknown = s->ops + s->op_count;
    uint32_t count = s->all_count - s->op_count;
    qsort(unknown, count, sizeof(*unknown), unknown_order);
    s->groups = search_array(s, count, sizeof(*s->groups));
    for (uint32_t i = 0; i < count; i++) {
        if (i == 0 || effect_order(&unknown[i - 1].effect, &unknown[i].effect) != 0)
            s->groups[s->group_count++].members = &unknown[i];
        s->groups[s->group_count - 1].count++;
    }
}

struct search_group *search_groups_with(const struct search *s, uint32_t value)
{
    uint32_t low = 0, high = s->group_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (s->groups[middle].members->effect.value > value)
            low = middle + 1;
        else
            high = middle;
    }
    return s->groups + low;
}

/* ---- the lists ---- */

static void link_last(struct search *s, uint32_t head, uint32_t node)
{
    s->previous[node] = s->previous[head];
    s->next[node] = head;
    s->next[s->previous[head]] = node;
    s->previous[head] = node;
}

static void link_event(struct search *s, uint32_t node)
{
    const struct search_effect *e = &s->ops[node / NODES].effect;
    bool call = node % NODES == NODE_CALL;
    enum search_node list = call ? NODE_WRITER : NODE_READER;
    uint32_t value = search_value_at(s, e->slot, call ? effect_writes(e) : effect_needs(e));
    link_last(s, s->head, node);
    if (value != HISTORY_NO_ID)
        link_last(s, value_head(s, value, list), node / NODES * NODES + list);
}

static void make_lists(struct search *s)
{
    uint32_t count = s->op_count * 2, at = 0;
    uint64_t *events = mem_alloc((count + UINT64_C(1)) * sizeof(*events));
    uint64_t *spare = mem_alloc((count + UINT64_C(1)) * sizeof(*spare));
    for (uint32_t i = 0; i < s->op_count; i++) {
        events[at++] = (uint64_t)s->ops[i].call << 32 | (i * NODES + NODE_CALL);
        events[at++] = (uint64_t)s->ops[i].ret << 32 | (i * NODES + NODE_RETURN);
    }
    sort_numbers(events, spare, count);
    /* the head looks like a return, so it ends a sequence of calls */
    s->head = s->op_count * NODES + NODE_RETURN;
    uint32_t nodes = value_head(s, s->value_count, NODE_WRITER);
    s->next = search_array(s, nodes, sizeof(*s->next));
    s->previous = search_array(s, nodes, sizeof(*s->previous));
    for (uint32_t node = 0; node < nodes; node++)
        s->next[node] = s->previous[node] = node;
    for (uint32_t i = 0; i < count; i++)
        link_event(s, (uint32_t)events[i]);
    mem_free(events);
    mem_free(spare);
}

void search_set_up(struct search *s)
{
    struct key_slot *list = key_slots(s->part);
    s->ops = search_array(s, s->part->count, sizeof(*s->ops));
    add_operations(s, list, true);
    s->op_count = s->all_count;
    add_operations(s, list, false);
    mem_free(list);
    s->bytes += s->pair_space * sizeof(*s->pairs);
    search_find_values(s);
    make_groups(s);
    make_lists(s);
    search_glance(s);
    s->slots = search_array(s, s->part->key_count, sizeof(*s->slots));
    s->taken = search_array(s, s->op_count, sizeof(*s->taken));
    s->level = s->levels = search_array(s, s->all_count + UINT64_C(1), sizeof(*s->levels));
}

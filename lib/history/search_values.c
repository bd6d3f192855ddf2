/* The search: which values anybody looks for, and whether somebody writes them. */
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/history/search_internal.h"

/* HISTORY_NO_ID: it is not among them. */
static uint32_t find_number(const uint64_t *sorted, uint32_t count, uint64_t wanted)
{
    uint32_t low = 0, high = count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (sorted[middle] < wanted)
            low = middle + 1;
        else
            high = middle;
    }
    return low < count && sorted[low] == wanted ? low : HISTORY_NO_ID;
}

/* Sorts them and keeps each once; how many are left. */
static uint32_t make_set(uint64_t *numbers, uint32_t count)
{
    uint64_t *spare = mem_alloc((count + UINT64_C(1)) * sizeof(*spare));
    uint32_t left = 0;
    sort_numbers(numbers, spare, count);
    mem_free(spare);
    for (uint32_t i = 0; i < count; i++)
        if (left == 0 || numbers[left - 1] != numbers[i])
            numbers[left++] = numbers[i];
    return left;
}

static uint64_t name_of(uint32_t slot, uint32_t value)
{
    return (uint64_t)slot << 32 | value;
}

uint32_t search_value_at(const struct search *s, uint32_t slot, uint32_t value)
{
    return value >= VALUE_UNREAD
               ? HISTORY_NO_ID
               : find_number(s->value_names, s->value_count, name_of(slot, value));
}

static void collect_values(struct search *s)
{
    uint64_t *names = search_array(s, (uint64_t)s->all_count + s->pair_count, sizeof(*names));
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->all_count; i++) {
        const struct search_effect *e = &s->ops[i].effect;
        uint32_t value = e->kind == HISTORY_DIFFERS ? e->expect : effect_needs(e);
        if (value != HISTORY_NO_ID)
            names[count++] = name_of(e->slot, value);
        for (uint32_t k = 0; e->kind == HISTORY_SCAN && k < e->pair_count; k++)
            names[count++] = name_of(s->pairs[e->pairs + k].slot, s->pairs[e->pairs + k].value);
    }
    s->value_names = names;
    s->value_count = make_set(names, count);
    s->values = search_array(s, s->value_count, sizeof(*s->values));
    for (uint32_t i = 0; i < s->value_count; i++)
        s->values[i].first_write = (uint32_t)names[i] == 0 ? 0 : HISTORY_NEVER;
}

/* ---- appends ---- */

static struct slice bytes_of(const struct search *s, uint32_t value)
{
    return value ? intern_get(&s->part->history->values, value) : slice_str("");
}

static int bytes_order(const void *a, const void *b, void *search)
{
    return slice_compare(bytes_of(search, *(const uint32_t *)a),
                         bytes_of(search, *(const uint32_t *)b));
}

/* Of the last `len` bytes, from that of one less (FNV-1a). */
static uint64_t hash_end(uint64_t hash, struct slice bytes, size_t len)
{
    return (hash ^ bytes.data[bytes.len - len]) * UINT64_C(0x100000001b3);
}

/* Marks the values that end with what is appended to their slot. One too many does no harm. */
static void mark_appended(struct search *s)
{
    uint64_t *ends = mem_alloc((s->all_count + UINT64_C(1)) * sizeof(*ends));
    uint32_t count = 0;
    size_t longest = 0;
    for (uint32_t i = 0; i < s->all_count; i++) {
        const struct search_effect *e = &s->ops[i].effect;
        if (e->kind != HISTORY_APPEND)
            continue;
        struct slice bytes = bytes_of(s, e->value);
        uint64_t hash = name_of(e->slot, 0);
        for (size_t len = 1; len <= bytes.len; len++)
            hash = hash_end(hash, bytes, len);
        ends[count++] = hash;
        longest = bytes.len > longest ? bytes.len : longest;
    }
    count = make_set(ends, count);
    if (count > 0)
        s->by_bytes = search_array(s, s->value_count, sizeof(*s->by_bytes));
    for (uint32_t i = 0; count > 0 && i < s->value_count; i++) {
        s->by_bytes[i] = (uint32_t)s->value_names[i];
        struct slice bytes = bytes_of(s, s->by_bytes[i]);
        uint64_t hash = s->value_names[i] >> 32 << 32;
        for (size_t len = 0; len <= bytes.len && len <= longest && !s->values[i].appended; len++) {
            hash = len > 0 ? hash_end(hash, bytes, len) : hash;
            s->values[i].appended = find_number(ends, count, hash) != HISTORY_NO_ID;
        }
    }
    if (count > 0)
        qsort_r(s->by_bytes, s->value_count, sizeof(*s->by_bytes), bytes_order, s);
    mem_free(ends);
}

/* Whether a value that is looked for begins with this one. */
static bool may_grow_into_one(const struct search *s, uint32_t value)
{
    uint32_t low = 0, high = s->value_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (slice_compare(bytes_of(s, s->by_bytes[middle]), bytes_of(s, value)) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return bytes_of(s, value).len == 0 ||
           (low < s->value_count && value_begins_with(s->part->history, s->by_bytes[low], value));
}

uint32_t search_appended(const struct search *s, const struct search_effect *e)
{
    if (s->slots[e->slot] == VALUE_UNREAD)
        return VALUE_UNREAD;
    uint32_t both = history_concat(s->part->history, s->slots[e->slot], e->value);
    return may_grow_into_one(s, both) ? both : VALUE_UNREAD;
}

/* ---- writes ---- */

static void note_write(struct search *s, uint32_t call, uint32_t slot, uint32_t *value)
{
    uint32_t at = search_value_at(s, slot, *value);
    if (at != HISTORY_NO_ID && call < s->values[at].first_write)
        s->values[at].first_write = call;
    if (at == HISTORY_NO_ID && *value != 0 && !(s->by_bytes && may_grow_into_one(s, *value)))
        *value = VALUE_UNREAD;
}

static bool is_written(const struct search *s, uint32_t ret, uint32_t slot, uint32_t value)
{
    const struct search_value *v = &s->values[search_value_at(s, slot, value)];
    return v->appended || v->first_write < ret;
}

static bool saw_only_written(const struct search *s, const struct search_op *op)
{
    const struct search_effect *e = &op->effect;
    for (uint32_t k = 0; e->kind == HISTORY_SCAN && k < e->pair_count; k++)
        if (!is_written(s, op->ret, s->pairs[e->pairs + k].slot, s->pairs[e->pairs + k].value))
            return false;
    return effect_needs(e) == HISTORY_NO_ID || is_written(s, op->ret, e->slot, effect_needs(e));
}

void search_find_values(struct search *s)
{
    collect_values(s);
    mark_appended(s);
    for (uint32_t i = 0; i < s->all_count; i++) {
        struct search_effect *e = &s->ops[i].effect;
        if (effect_writes(e) != HISTORY_NO_ID)
            note_write(s, s->ops[i].call, e->slot, &e->value);
        for (uint32_t k = e->pairs; e->kind == HISTORY_BATCH && k < e->pairs + e->pair_count; k++)
            note_write(s, s->ops[i].call, s->pairs[k].slot, &s->pairs[k].value);
    }
    for (uint32_t i = 0; i < s->op_count && !s->unwritten; i++)
        if (!saw_only_written(s, &s->ops[i]))
            s->unwritten = &s->ops[i];
}

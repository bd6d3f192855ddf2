/* Finds the values that operations read or expect, and the writes that can produce them. */
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/check/history/search_internal.h"

/* Returns the index of `wanted`, or HISTORY_NO_ID. */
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

/* Sorts the numbers, removes duplicates, and returns the new count. */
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
        uint32_t value = effect_needs(e);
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

/* Extends the FNV-1a hash of the last `len - 1` bytes to that of the last `len` bytes. */
static uint64_t hash_end(uint64_t hash, struct slice bytes, size_t len)
{
    return (hash ^ bytes.data[bytes.len - len]) * UINT64_C(0x100000001b3);
}

static uint64_t hash_append(const struct search *s, const struct search_effect *e)
{
    struct slice bytes = bytes_of(s, e->value);
    uint64_t hash = name_of(e->slot, 0);
    for (size_t len = 1; len <= bytes.len; len++)
        hash = hash_end(hash, bytes, len);
    return hash;
}

static void raise_to(uint32_t *number, uint32_t least)
{
    *number = *number > least ? *number : least;
}

/* Marks the values that end with a suffix that some operation appends to their slot. `ends` is
 * the set of the appends' hashes. A false match is harmless. */
static void mark_appended(struct search *s, const uint64_t *ends, uint32_t count)
{
    uint32_t *last_return = mem_calloc(count, sizeof(*last_return)), longest = 0;
    for (const struct search_op *op = s->ops; op < s->ops + s->all_count; op++) {
        if (op->effect.kind != HISTORY_APPEND)
            continue;
        raise_to(&last_return[find_number(ends, count, hash_append(s, &op->effect))], op->ret);
        raise_to(&longest, (uint32_t)bytes_of(s, op->effect.value).len);
    }
    for (uint32_t i = 0; i < s->value_count; i++) {
        struct slice bytes = bytes_of(s, (uint32_t)s->value_names[i]);
        uint64_t hash = s->value_names[i] >> 32 << 32;
        for (size_t len = 0; len <= bytes.len && len <= longest; len++) {
            hash = len > 0 ? hash_end(hash, bytes, len) : hash;
            uint32_t at = find_number(ends, count, hash);
            if (at == HISTORY_NO_ID)
                continue;
            s->values[i].appended = true;
            raise_to(&s->values[i].last_return, last_return[at]);
        }
    }
    mem_free(last_return);
}

static void note_appends(struct search *s)
{
    uint64_t *ends = mem_alloc((s->all_count + UINT64_C(1)) * sizeof(*ends));
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->all_count; i++)
        if (s->ops[i].effect.kind == HISTORY_APPEND)
            ends[count++] = hash_append(s, &s->ops[i].effect);
    if (count > 0) {
        mark_appended(s, ends, make_set(ends, count));
        s->by_bytes = search_array(s, s->value_count, sizeof(*s->by_bytes));
        for (uint32_t i = 0; i < s->value_count; i++)
            s->by_bytes[i] = (uint32_t)s->value_names[i];
        qsort_r(s->by_bytes, s->value_count, sizeof(*s->by_bytes), bytes_order, s);
    }
    mem_free(ends);
}

/* Returns true if this value is a prefix of a value that some operation reads or expects. */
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

static void note_write(struct search *s, const struct search_op *op, uint32_t slot, uint32_t *value)
{
    uint32_t at = search_value_at(s, slot, *value);
    if (at != HISTORY_NO_ID) {
        if (op->call < s->values[at].first_write)
            s->values[at].first_write = op->call;
        raise_to(&s->values[at].last_return, op->ret);
    } else if (*value != 0 && !(s->by_bytes && may_grow_into_one(s, *value))) {
        *value = VALUE_UNREAD;
    }
}

void search_find_values(struct search *s)
{
    collect_values(s);
    note_appends(s);
    for (uint32_t i = 0; i < s->all_count; i++) {
        struct search_effect *e = &s->ops[i].effect;
        if (effect_writes(e) != HISTORY_NO_ID)
            note_write(s, &s->ops[i], e->slot, &e->value);
        for (uint32_t k = e->pairs; e->kind == HISTORY_BATCH && k < e->pairs + e->pair_count; k++)
            note_write(s, &s->ops[i], s->pairs[k].slot, &s->pairs[k].value);
    }
}

/* ---- violations that need no search ---- */

static void look_at(struct search *s, const struct search_op *op, struct search_pair seen,
                    const uint32_t *overwritten)
{
    const struct search_value *v = &s->values[search_value_at(s, seen.slot, seen.value)];
    bool written = v->appended || v->first_write < op->ret;
    if (written && v->last_return >= overwritten[seen.slot])
        return;
    s->wrong = op;
    s->wrong_value = written ? "had been overwritten before its call" : "no operation had written";
}

void search_glance(struct search *s)
{
    /* For each slot: any write that returned before this position has been overwritten by now. */
    uint32_t *overwritten = mem_calloc(s->part->key_count + UINT64_C(1), sizeof(*overwritten));
    for (uint32_t node = s->next[s->head]; node != s->head && !s->wrong; node = s->next[node]) {
        const struct search_op *op = &s->ops[node / NODES];
        const struct search_effect *e = &op->effect;
        bool call = node % NODES == NODE_CALL;
        if (call && effect_needs(e) != HISTORY_NO_ID)
            look_at(s, op, (struct search_pair){e->slot, effect_needs(e)}, overwritten);
        if (!call && effect_writes(e) != HISTORY_NO_ID)
            raise_to(&overwritten[e->slot], op->call);
        for (uint32_t k = e->pairs; k < e->pairs + e->pair_count; k++) {
            if (call && e->kind == HISTORY_SCAN)
                look_at(s, op, s->pairs[k], overwritten);
            if (!call && e->kind == HISTORY_BATCH)
                raise_to(&overwritten[s->pairs[k].slot], op->call);
        }
    }
    mem_free(overwritten);
}

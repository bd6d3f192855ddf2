/*
 * Finds the writes that an operation may have seen; see sources_internal.h. Each list is
 * computed on first use.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/history/check_internal.h"
#include "lib/check/history/sources_internal.h"

struct write {
    uint64_t version; /* 0 if not given */
    uint32_t key, value;
    uint32_t call, ret;
    uint32_t place;
    bool appends;
};

struct source_list {
    size_t first; /* offset in `places` */
    uint32_t count;
    bool known;
};

struct sources {
    const struct history_part *part;
    struct write *writes; /* sorted by key, then call */
    uint32_t write_count;
    struct source_list *lists; /* indexed by place in the part */
    uint32_t *places;
    size_t place_count, place_space;
    uint32_t *taken; /* by value: the number of the last sight that got a source with this value */
    uint32_t sights;
};

/* A sight is one operation's observation of one key. */
struct sight {
    uint32_t key, value;
    uint64_t version;
    bool other;    /* it saw some value other than `value` */
    bool appended; /* an append may have produced the value */
};

static const struct history_operation *operation(const struct sources *s, uint32_t place)
{
    return &s->part->history->operations[s->part->ops[place]];
}

/* ---- writes ---- */

static int write_order(const void *a, const void *b)
{
    const struct write *x = a, *y = b;
    if (x->key != y->key)
        return x->key < y->key ? -1 : 1;
    return (x->place > y->place) - (x->place < y->place);
}

static void add_writes(struct sources *s, uint32_t place)
{
    const struct history_operation *op = operation(s, place);
    bool idle = part_existed(s->part, op) == HISTORY_WAS_ABSENT && op->version == 0;
    if (history_is_read(op) || idle || !part_has(s->part, op))
        return;
    struct write w = {.version = op->version,
                      .key = op->key,
                      .value = op->value,
                      .call = op->call,
                      .ret = part_return(s->part, op),
                      .place = place,
                      .appends = op->kind == HISTORY_APPEND};
    if (op->kind != HISTORY_BATCH)
        s->writes[s->write_count++] = w;
    for (uint32_t i = 0; i < op->item_count; i++) {
        w.key = s->part->history->items[op->items + i].key;
        w.value = s->part->history->items[op->items + i].value;
        s->writes[s->write_count++] = w;
    }
}

/* Returns the key's first write that was called at or after this position. */
static const struct write *writes_from(const struct sources *s, uint32_t key, uint32_t call)
{
    uint32_t low = 0, high = s->write_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        const struct write *w = &s->writes[middle];
        if (w->key < key || (w->key == key && w->call < call))
            low = middle + 1;
        else
            high = middle;
    }
    return s->writes + low;
}

/* ---- sights ---- */

/* Returns true if the write may have produced the observed value or a piece of it. */
static bool fits(const struct history *h, const struct write *w, const struct sight *seen)
{
    if (seen->other)
        return w->value != seen->value || (seen->appended && seen->value != 0);
    if (!seen->appended)
        return w->value == seen->value;
    if (!w->appends)
        return value_begins_with(h, seen->value, w->value);
    struct slice whole = intern_get(&h->values, seen->value);
    struct slice piece = intern_get(&h->values, w->value);
    return piece.len == 0 ||
           (whole.len > 0 && memmem(whole.data, whole.len, piece.data, piece.len));
}

static void add_source(struct sources *s, const struct write *w)
{
    if (s->place_count == s->place_space) {
        s->place_space *= 2;
        s->places = mem_realloc(s->places, s->place_space * sizeof(*s->places));
    }
    s->places[s->place_count++] = w->place;
    s->taken[w->value] = s->sights;
}

static void add_sight(struct sources *s, uint32_t place, struct sight seen)
{
    const struct history *h = s->part->history;
    const struct history_operation *op = operation(s, place);
    const struct write *first = writes_from(s, seen.key, 0);
    const struct write *end = writes_from(s, seen.key, part_return(s->part, op));
    uint32_t overwritten = 0; /* writes that returned before this position were overwritten */
    uint32_t appended = 0;    /* the last return of an append that may have produced the value */
    size_t before = s->place_count;
    bool names_append = false;
    s->sights++;
    for (const struct write *w = first; w < end; w++) {
        if (!w->appends && w->ret < op->call)
            overwritten = w->call;
        if (w->appends && (seen.other || value_ends_with(h, seen.value, w->value)))
            appended = w->ret > appended ? w->ret : appended;
    }
    seen.appended = appended > overwritten;
    for (const struct write *w = first; w < end; w++) {
        bool named = seen.version != 0 && seen.version == w->version;
        if (w->place != place && (named || (w->ret > overwritten && fits(h, w, &seen))))
            add_source(s, w);
        names_append = names_append || (named && w->appends && seen.value != 0);
    }
    seen.appended = seen.appended || names_append || (appended > 0 && s->place_count == before);
    while (end > first && (seen.appended || s->place_count == before)) {
        const struct write *w = --end;
        bool lacking = seen.other ? s->place_count == before : s->taken[w->value] != s->sights;
        if (w->place != place && w->value != 0 && lacking && fits(h, w, &seen))
            add_source(s, w);
    }
}

/* Adds a scan's sights. It also observed that the keys it did not return were absent. */
static void add_scan(struct sources *s, uint32_t place)
{
    const struct history_part *p = s->part;
    const struct history_operation *op = operation(s, place);
    bool *shown = mem_calloc(p->history->keys.count, sizeof(*shown));
    for (uint32_t i = 0; i < op->item_count; i++) {
        const struct history_item *item = &p->history->items[op->items + i];
        shown[item->key] = true;
        add_sight(s, place,
                  (struct sight){.key = item->key, .value = item->value, .version = item->version});
    }
    uint32_t from, to;
    keys_with_prefix(p->history, p->keys, p->key_count, op->key, &from, &to);
    for (uint32_t k = from; k < to; k++)
        if (!shown[p->keys[k]])
            add_sight(s, place, (struct sight){.key = p->keys[k]});
    mem_free(shown);
}

static void add_sights(struct sources *s, uint32_t place)
{
    const struct history_operation *op = operation(s, place);
    struct sight seen = {.key = op->key};
    switch ((enum history_kind)op->kind) {
    case HISTORY_GET:
        seen.value = op->value;
        seen.version = op->version;
        break;
    case HISTORY_CAS: seen.value = op->expect; break;
    case HISTORY_DELETE:
        if (part_existed(s->part, op) == HISTORY_MAY_EXIST)
            return;
        seen.other = op->existed == HISTORY_EXISTED;
        break;
    case HISTORY_SCAN: add_scan(s, place); return;
    case HISTORY_PUT:
    case HISTORY_APPEND:
    case HISTORY_BATCH: return;
    }
    add_sight(s, place, seen);
}

const uint32_t *sources_of(struct sources *s, uint32_t place, uint32_t *count)
{
    struct source_list *list = &s->lists[place];
    if (!list->known) {
        list->first = s->place_count;
        add_sights(s, place);
        list->count = (uint32_t)(s->place_count - list->first);
        list->known = true;
    }
    *count = list->count;
    return s->places + list->first;
}

uint64_t sources_bytes(const struct sources *s)
{
    return s->place_space * sizeof(*s->places);
}

struct sources *sources_new(const struct history_part *p)
{
    struct sources *s = mem_zalloc(sizeof(*s));
    size_t most = 1;
    s->part = p;
    for (uint32_t i = 0; i < p->count; i++)
        most += operation(s, i)->kind == HISTORY_BATCH ? operation(s, i)->item_count : 1;
    s->writes = mem_alloc(most * sizeof(*s->writes));
    for (uint32_t i = 0; i < p->count; i++)
        add_writes(s, i);
    qsort(s->writes, s->write_count, sizeof(*s->writes), write_order);
    s->lists = mem_calloc(p->count + UINT64_C(1), sizeof(*s->lists));
    s->taken = mem_calloc(p->history->values.count, sizeof(*s->taken));
    s->place_space = 64;
    s->places = mem_alloc(s->place_space * sizeof(*s->places));
    return s;
}

void sources_free(struct sources *s)
{
    mem_free(s->writes);
    mem_free(s->lists);
    mem_free(s->places);
    mem_free(s->taken);
    mem_free(s);
}

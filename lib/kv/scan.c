/*
 * A scan merges all memtables and the base, in either direction. If several sources have the
 * same key, the newest wins, and a delete in it hides the older rows.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/kv/state_internal.h"

/* The keys from `low` (inclusive) to `high` (exclusive; empty means unbounded). */
struct range {
    struct slice low, high;
};

struct source {
    struct slice key;  /* the source's current key */
    struct memrow *at; /* NULL for the base, whose row is in merge.base_row */
    uint32_t age;      /* 0 is the active memtable; the base is the oldest */
};

struct merge {
    struct state *state;
    struct range range;
    bool reverse, with_value;
    struct row base_row;
    /* The top is the source with the next key in scan order; among equal keys, the newest
     * source. */
    struct source *heap;
    uint32_t count;
};

/* ---- the range ---- */

static struct slice larger(struct slice a, struct slice b)
{
    return slice_compare(a, b) >= 0 ? a : b;
}

/* Returns the lower of two upper bounds, where an empty one means unbounded. */
static struct slice tighter(struct slice a, struct slice b)
{
    if (a.len == 0 || b.len == 0)
        return a.len == 0 ? b : a;
    return slice_compare(a, b) <= 0 ? a : b;
}

/* Writes to `out` the first key after all keys that begin with `prefix`. Returns an empty slice
 * if there is none, because the prefix consists only of 0xff bytes. */
static struct slice prefix_end(struct slice prefix, uint8_t *out)
{
    size_t len = prefix.len;
    while (len > 0 && prefix.data[len - 1] == 0xff)
        len--;
    if (len == 0)
        return (struct slice){NULL, 0};
    memcpy(out, prefix.data, len);
    out[len - 1]++;
    return slice_of(out, len);
}

/* `space` must hold prefix.len + after.len + 1 bytes. */
static struct range range_of(const struct state_scan *scan, uint8_t *space)
{
    struct range r = {
        .low = larger(scan->prefix, scan->start),
        .high = tighter(prefix_end(scan->prefix, space), scan->end),
    };
    if (scan->after.len > 0 && scan->reverse) {
        r.high = tighter(r.high, scan->after);
    } else if (scan->after.len > 0) {
        /* The smallest key greater than `after` is `after` followed by a zero byte. */
        uint8_t *next = space + scan->prefix.len;
        memcpy(next, scan->after.data, scan->after.len);
        next[scan->after.len] = 0;
        r.low = larger(r.low, slice_of(next, scan->after.len + 1));
    }
    return r;
}

static bool range_has(const struct range *r, struct slice key, bool reverse)
{
    if (reverse)
        return slice_compare(key, r->low) >= 0;
    return r->high.len == 0 || slice_compare(key, r->high) < 0;
}

/* ---- the heap ---- */

static bool source_before(const struct merge *m, const struct source *a, const struct source *b)
{
    int order = slice_compare(a->key, b->key);
    if (order == 0)
        return a->age < b->age;
    return m->reverse ? order > 0 : order < 0;
}

static void sift_down(struct merge *m, uint32_t i)
{
    for (;;) {
        uint32_t first = i, left = 2 * i + 1;
        for (uint32_t child = left; child <= left + 1 && child < m->count; child++)
            if (source_before(m, &m->heap[child], &m->heap[first]))
                first = child;
        if (first == i)
            return;
        struct source swap = m->heap[i];
        m->heap[i] = m->heap[first];
        m->heap[first] = swap;
        i = first;
    }
}

/* ---- the merge ---- */

/* Reads the base's next row. Returns 0 and sets *found, or returns an error from the base. */
static int base_next(struct merge *m, bool *found, struct err *err)
{
    const struct state_base *base = m->state->base;
    struct err detail; /* reaching the end is not an error here, and must not change `err` */
    int code = base->next(base->self, &m->base_row, &detail);
    *found = code == 0 && range_has(&m->range, m->base_row.key, m->reverse);
    if (code == 0 || code == ERR_NOT_FOUND)
        return 0;
    if (err)
        *err = detail;
    return code;
}

/* The overlay may also hold a row of the retired memtable. That is the same row as the base's,
 * so the versions are compared. */
static bool has_newer(const void *state, struct slice key, uint64_t version)
{
    const struct state *s = state;
    const struct memrow *newest = overlay_find(&s->overlay, key, hash_index_hash(&s->overlay, key));
    return newest && newest->row.version > version;
}

static int merge_start(struct merge *m, struct err *err)
{
    const struct state_base *base = m->state->base;
    struct slice from = m->reverse ? m->range.high : m->range.low;
    m->heap = mem_calloc((size_t)m->state->frozen + 2, sizeof(*m->heap));
    m->count = 0;
    uint32_t age = 0;
    struct memtable *table;
    TAILQ_FOREACH(table, &m->state->tables, tables)
    {
        struct memrow *at = memtable_seek(table, from, m->reverse);
        if (at && range_has(&m->range, at->row.key, m->reverse))
            m->heap[m->count++] = (struct source){.key = at->row.key, .at = at, .age = age};
        age++;
    }
    /* Skip the values that the memtables hide: reading a million deleted ones would take
     * seconds. */
    if (m->with_value && base->hide)
        base->hide(base->self, has_newer, m->state);
    int code = base->seek(base->self, from, m->reverse, m->with_value, err);
    if (code != 0)
        return code;
    bool found;
    code = base_next(m, &found, err);
    if (code != 0)
        return code;
    if (found)
        m->heap[m->count++] = (struct source){.key = m->base_row.key, .at = NULL, .age = age};
    for (uint32_t i = m->count / 2; i-- > 0;)
        sift_down(m, i);
    return 0;
}

/* Advances the source at the top of the heap to its next row. */
static int merge_step(struct merge *m, struct err *err)
{
    struct source *top = &m->heap[0];
    bool found;
    if (top->at) {
        top->at = memtable_step(top->at, m->reverse);
        found = top->at && range_has(&m->range, top->at->row.key, m->reverse);
        if (found)
            top->key = top->at->row.key;
    } else {
        int code = base_next(m, &found, err);
        if (code != 0)
            return code;
        top->key = m->base_row.key;
    }
    if (!found)
        *top = m->heap[--m->count];
    sift_down(m, 0);
    return 0;
}

/* Advances all sources past the key at the top of the heap. */
static int merge_skip(struct merge *m, struct err *err)
{
    /* The base is the oldest source, so if it is at the top, no other source has its key. That
     * key must not be compared, because the step invalidates it. */
    bool alone = m->heap[0].at == NULL;
    struct slice key = m->heap[0].key;
    int code = merge_step(m, err);
    while (code == 0 && !alone && m->count > 0 && slice_compare(m->heap[0].key, key) == 0)
        code = merge_step(m, err);
    return code;
}

/* Gets the row at the top of the heap. Returns false if it is a delete. */
static bool merge_row(const struct merge *m, struct row *row)
{
    const struct memrow *at = m->heap[0].at;
    if (at && at->deleted)
        return false;
    *row = at ? at->row : m->base_row;
    if (!m->with_value)
        row->value = (struct slice){NULL, 0};
    return true;
}

static int merge_run(struct merge *m, const struct state_scan *scan,
                     int (*emit)(void *, const struct row *), void *argument, bool *more,
                     struct err *err)
{
    uint64_t bytes = 0;
    uint32_t rows = 0;
    while (m->count > 0) {
        struct row row;
        if (merge_row(m, &row)) {
            uint64_t size = row.key.len + row.value.len;
            *more = rows == scan->limit || (rows > 0 && bytes + size > scan->bytes_max);
            if (*more) {
                MARK(PAGE_FULL);
                return 0;
            }
            int code = emit(argument, &row);
            if (code != 0) {
                *more = true;
                return code;
            }
            rows++;
            bytes += size;
        }
        int code = merge_skip(m, err);
        if (code != 0)
            return code;
    }
    return 0;
}

int state_scan(struct state *s, const struct state_scan *scan,
               int (*emit)(void *, const struct row *), void *argument, bool *more, struct err *err)
{
    ASSERT(scan->limit > 0);
    *more = false;
    uint8_t *space = mem_alloc(scan->prefix.len + scan->after.len + 1);
    struct merge m = {
        .state = s,
        .range = range_of(scan, space),
        .reverse = scan->reverse,
        .with_value = !scan->keys_only,
    };
    int code = 0;
    if (m.range.high.len == 0 || slice_compare(m.range.low, m.range.high) < 0)
        code = merge_start(&m, err);
    if (code == 0)
        code = merge_run(&m, scan, emit, argument, more, err);
    mem_free(m.heap);
    mem_free(space);
    return code;
}

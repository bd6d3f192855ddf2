/*
 * A scan merges all memtables and the base, in either direction. If several sources have the
 * same key, the newest wins, and a delete in it hides the older rows.
 *
 * A scan of the past also merges the keys that have landmarks, which include all keys that have
 * been deleted since. It looks up the former row of each key that has changed (past_internal.h).
 *
 * Both kinds record long runs of deleted keys, and skip those that are known (vacancy_internal.h).
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/watch/history.h"

#define AGE_LANDMARKS (UINT32_MAX - 1)
#define AGE_BASE      UINT32_MAX /* its row is in merge.base_row */

struct source {
    struct slice key;    /* the source's current key */
    struct memcursor at; /* its row is NULL unless the source is a run of a memtable */
    uint32_t age;        /* 0 is the newest run of the active memtable */
};

/* The latest keys of a scan, if they have all been absent from its version on. */
struct absence {
    uint32_t keys; /* their number, without the keys that were skipped */
    struct buf first, last;
};

struct merge {
    struct state *state;
    enum table table;
    struct scan_range range;
    unsigned parts;
    kv_version at; /* 0: the present */
    struct row base_row;
    uint8_t *landmark; /* in a scan of the past: a copy of the last key taken from the landmarks */
    /* The top is the source with the next key in scan order; among equal keys, the newest
     * source. */
    struct source *heap;
    uint32_t count;
    struct absence absence;
    struct buf resume; /* the bound of the last seek past a vacancy */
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

struct slice prefix_end(struct slice prefix, uint8_t *out)
{
    size_t len = prefix.len;
    while (len > 0 && prefix.data[len - 1] == 0xff)
        len--;
    if (len == 0)
        return (struct slice){nullptr, 0};
    memcpy(out, prefix.data, len);
    out[len - 1]++;
    return slice_of(out, len);
}

/* `space` must hold prefix.len + after.len + 1 bytes. */
static struct scan_range range_of(const struct state_scan *scan, uint8_t *space)
{
    struct scan_range r = {
        .low = larger(scan->prefix, scan->start),
        .high = tighter(prefix_end(scan->prefix, space), scan->end),
        .reverse = scan->reverse,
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

static bool range_has(const struct scan_range *r, struct slice key)
{
    if (r->reverse)
        return slice_compare(key, r->low) >= 0;
    return r->high.len == 0 || slice_compare(key, r->high) < 0;
}

/* ---- the heap ---- */

static bool source_before(const struct merge *m, const struct source *a, const struct source *b)
{
    int order = slice_compare(a->key, b->key);
    if (order == 0)
        return a->age < b->age;
    return m->range.reverse ? order > 0 : order < 0;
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
    const struct state_base *base = state_base_of(m->state, m->table);
    struct err detail;
    int code = base->next(base->self, &m->base_row, &detail);
    *found = code == 0 && range_has(&m->range, m->base_row.key);
    return base_result(code, &detail, err);
}

/* The same for the next key that has a landmark. */
static int landmark_next(struct merge *m, struct slice from, struct slice *key, bool *found,
                         struct err *err)
{
    const struct history_base *history = m->state->base->history;
    struct err detail;
    int code = history->landmark_key(history->self, from, m->range.reverse, key, &detail);
    *found = code == 0 && range_has(&m->range, *key);
    return base_result(code, &detail, err);
}

/* The row hash may also hold a row of the retired memtable. That is the same row as the base's,
 * so the versions are compared. */
static bool has_newer(const void *merge, struct slice key, kv_version version)
{
    const struct merge *m = merge;
    const struct memrow *newest = state_newest(m->state, TABLE_KEYS, key);
    return (newest && newest->row.version > version) ||
           bulk_hides(m->state, TABLE_KEYS, key, m->at, nullptr, nullptr);
}

static int add_base(struct merge *m, struct slice from, struct err *err)
{
    const struct state_base *base = state_base_of(m->state, m->table);
    bool with_value = m->parts & ROW_VALUE, found = false;
    struct slice key;
    int code = state_view(m->state, err);
    /* Skip the values that the memtables hide: reading a million deleted ones would take
     * seconds. */
    if (code == 0 && with_value && m->table == TABLE_KEYS && base->hide)
        base->hide(base->self, has_newer, m);
    if (code == 0)
        code = base->seek(base->self, from, m->range.reverse, with_value, err);
    if (code == 0)
        code = base_next(m, &found, err);
    if (found)
        m->heap[m->count++] = (struct source){.key = m->base_row.key, .age = AGE_BASE};
    if (code != 0 || m->at == 0 || m->at >= m->state->base_version)
        return code;
    if (!m->landmark)
        m->landmark = mem_alloc(LIMIT_KEY_BYTES + 1);
    code = landmark_next(m, from, &key, &found, err);
    if (found)
        m->heap[m->count++] = (struct source){.key = key, .age = AGE_LANDMARKS};
    return code;
}

/* Positions all sources, as memtable_seek does. */
static int merge_seek(struct merge *m, struct slice from, struct err *err)
{
    m->count = 0;
    uint32_t age = 0;
    struct memtable *table;
    TAILQ_FOREACH(table, &m->state->tables, tables)
    {
        for (enum memrun run = 0; run < MEMRUNS; run++, age++) {
            const struct memcursor at = memtable_seek(table, m->table, run, from, m->range.reverse);
            if (at.row && range_has(&m->range, at.row->row.key))
                m->heap[m->count++] = (struct source){at.row->row.key, at, age};
        }
    }
    int code = add_base(m, from, err);
    for (uint32_t i = m->count / 2; i-- > 0;)
        sift_down(m, i);
    return code;
}

/* Advances the source at the top of the heap to its next row. */
static int merge_step(struct merge *m, struct err *err)
{
    struct source *top = &m->heap[0];
    bool found;
    int code = 0;
    if (top->at.row) {
        memtable_step(&top->at, m->range.reverse);
        found = top->at.row && range_has(&m->range, top->at.row->row.key);
        if (found)
            top->key = top->at.row->row.key;
    } else if (top->age == AGE_BASE) {
        code = base_next(m, &found, err);
        top->key = m->base_row.key;
    } else {
        ASSERT(m->landmark && top->key.len <= LIMIT_KEY_BYTES);
        memcpy(m->landmark, top->key.data, top->key.len);
        m->landmark[top->key.len] = 0; /* with this byte it is the next possible key */
        struct slice from = slice_of(m->landmark, top->key.len + !m->range.reverse);
        code = landmark_next(m, from, &top->key, &found, err);
    }
    if (code != 0)
        return code;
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
    bool alone = m->heap[0].age == AGE_BASE;
    struct slice key = m->heap[0].key;
    if (m->heap[0].age == AGE_LANDMARKS)
        key.data = m->landmark; /* the step copies it there */
    int code = merge_step(m, err);
    while (code == 0 && !alone && m->count > 0 && slice_compare(m->heap[0].key, key) == 0)
        code = merge_step(m, err);
    return code;
}

/* Gets the row of the key at the top of the heap, as state_lookup does. */
static int merge_row(const struct merge *m, struct row *row, struct err *err)
{
    const struct source *top = &m->heap[0];
    if (top->age != AGE_BASE || (m->at > 0 && m->base_row.version > m->at)) {
        const struct lookup l = {m->table, top->key, top->at.row, m->at, m->parts, &m->range};
        return state_lookup(m->state, &l, row, err);
    }
    bool deleted = bulk_hides(m->state, m->table, top->key, m->at, nullptr, nullptr);
    *row = m->base_row;
    if (deleted)
        *row = (struct row){};
    if (state_upgraded(&m->state->header))
        row_complete(row);
    return 0;
}

/* ---- vacancies ---- */

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static void set_key(struct buf *b, struct slice key)
{
    buf_clear(b);
    int code = buf_append(b, key.data, key.len);
    ASSERT(code == 0);
}

/* Returns the version that the scan sees. The present of a standby may have a part of its next version. */
static kv_version version_seen(const struct merge *m)
{
    return m->at > 0 ? m->at : state_version(m->state) + (m->state->header.frozen_version > 0);
}

/* Returns the latest row of the key at the top of the heap, or NULL if it has only landmarks. */
static const struct row *latest_row(const struct merge *m)
{
    if (m->heap[0].at.row)
        return &m->heap[0].at.row->row;
    for (uint32_t i = 0; i < m->count; i++)
        if (m->heap[i].age == AGE_BASE && slice_compare(m->heap[i].key, m->heap[0].key) == 0)
            return &m->base_row;
    return nullptr;
}

/* Finds out whether the key at the top of the heap has changed after the version that the scan
 * sees. */
static int has_changed(const struct merge *m, bool *changed, struct err *err)
{
    const struct history_base *history = m->state->base->history;
    const struct row *latest = latest_row(m);
    kv_version landmark;
    struct err detail;
    if (latest) {
        *changed = m->table == TABLE_KEYS && latest->version > version_seen(m);
        return 0;
    }
    int code = history->landmark(history->self, m->heap[0].key, m->at, &landmark, &detail);
    *changed = code != ERR_NOT_FOUND;
    return base_result(code, &detail, err);
}

static void absence_end(struct merge *m)
{
    struct absence *a = &m->absence;
    if (a->keys >= tuning_default.vacancy_keys) {
        struct buf *low = m->range.reverse ? &a->last : &a->first;
        struct buf *high = m->range.reverse ? &a->first : &a->last;
        int code = buf_append(high, "", 1); /* this byte makes `high` the next possible key */
        ASSERT(code == 0);
        /* The system table has no past, so all its vacancies can have one version. */
        vacancies_add(&m->state->vacancies[m->table], contents(low), contents(high),
                      m->table == TABLE_KEYS ? version_seen(m) : 0, state_version(m->state));
    }
    a->keys = 0;
}

/* Returns whether the scan may seek past a vacancy. A seek costs as much as several steps, so the
 * first few absent keys are simply passed. A scan of the past in the base may not skip under a
 * limit of effort, because that limit predicts the cost for the other members, which lack the
 * vacancies of earlier reads. */
static bool may_skip(const struct merge *m)
{
    return m->absence.keys >= tuning_default.vacancy_keys / 4 &&
           (m->state->past_effort_max == 0 || m->at == 0 || m->at >= m->state->base_version);
}

/* Advances all sources past the absent key at the top of the heap, and past the vacancies that continue from it. */
static int merge_skip_absent(struct merge *m, struct err *err)
{
    const struct slice key = m->heap[0].key;
    struct slice bound = {};
    bool changed;
    int code = has_changed(m, &changed, err);
    if (code != 0)
        return code;
    if (changed) {
        absence_end(m);
        return merge_skip(m, err);
    }
    if (m->absence.keys++ == 0)
        set_key(&m->absence.first, key);
    set_key(&m->absence.last, key);
    if (may_skip(m))
        bound = vacancies_skip(&m->state->vacancies[m->table], key, m->at, m->range.reverse);
    if (bound.len == 0)
        return merge_skip(m, err);
    set_key(&m->resume, bound);
    return merge_seek(m, contents(&m->resume), err);
}

/* ---- a scan ---- */

static int merge_run(struct merge *m, const struct state_scan *scan,
                     int (*emit)(void *, const struct row *), void *argument, bool *more,
                     struct err *err)
{
    uint64_t bytes = 0;
    uint32_t rows = 0;
    while (m->count > 0) {
        struct row row;
        int code = merge_row(m, &row, err);
        if (code != 0)
            return code;
        m->state->keys_visited++;
        if (row.version > 0)
            absence_end(m);
        if (!(m->parts & ROW_VALUE))
            row.value = (struct slice){nullptr, 0};
        if (row.version > 0 || scan->visited) {
            uint64_t size = row.key.len + row.value.len;
            *more =
                rows == scan->limit || (bytes > 0 && bytes + size > scan->bytes_max) ||
                (rows > 0 && scan->visited &&
                 m->state->steps_back + m->state->passes.steps > tuning_default.scan_steps_back);
            if (*more) {
                MARK(PAGE_FULL);
                return 0;
            }
            code = row.version > 0 ? emit(argument, &row) : 0;
            if (code != 0) {
                *more = true;
                return code;
            }
            rows++;
            bytes += size;
        }
        if (scan->visited) {
            buf_clear(scan->visited);
            buf_append(scan->visited, m->heap[0].key.data, m->heap[0].key.len);
        }
        code = row.version > 0 ? merge_skip(m, err) : merge_skip_absent(m, err);
        if (code != 0)
            return code;
    }
    return 0;
}

int table_scan(struct state *s, enum table table, unsigned parts, const struct state_scan *scan,
               int (*emit)(void *, const struct row *), void *argument, bool *more, struct err *err)
{
    ASSERT(scan->limit > 0);
    *more = false;
    uint8_t *space = mem_alloc(scan->prefix.len + scan->after.len + 1);
    struct merge m = {
        .state = s,
        .table = table,
        .range = range_of(scan, space),
        .parts = parts,
        .at = scan->at,
        .heap = mem_calloc(((size_t)s->frozen + 1) * MEMRUNS + 2, sizeof(struct source)),
    };
    struct buf *const keys[] = {&m.absence.first, &m.absence.last, &m.resume};
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        buf_init(keys[i], SIZE_MAX / 8);
    vacancies_check(&s->vacancies[table], &s->header);
    int code = 0;
    if (m.range.high.len == 0 || slice_compare(m.range.low, m.range.high) < 0)
        code = merge_seek(&m, scan->reverse ? m.range.high : m.range.low, err);
    if (code == 0)
        code = merge_run(&m, scan, emit, argument, more, err);
    absence_end(&m);
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        buf_release(keys[i]);
    mem_free(m.landmark);
    mem_free(m.heap);
    mem_free(space);
    return code;
}

int state_scan(struct state *s, const struct state_scan *scan,
               int (*emit)(void *, const struct row *), void *argument, bool *more, struct err *err)
{
    unsigned parts = ROW_COUNTS | (scan->keys_only ? ROW_BARE : ROW_VALUE);
    int code = scan->at > 0 ? state_check_past(s, scan->at, err) : 0;
    *more = false;
    state_begin(s);
    return code != 0 ? code : table_scan(s, TABLE_KEYS, parts, scan, emit, argument, more, err);
}

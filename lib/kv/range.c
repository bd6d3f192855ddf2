/*
 * Spans, lists of rows, and the selection of a range's answer.
 *
 *     row = key_len u16, value_len u32, version u64, timestamp_ms u64, created u64, writes u64,
 *           lease u64, key, value
 */
#include "lib/kv/range.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/draft_internal.h"
#include "lib/kv/wire_internal.h"

/* ---- spans ---- */

static struct slice cut(struct slice bound)
{
    bound.len = bound.len < SPAN_BOUND_BYTES ? bound.len : SPAN_BOUND_BYTES;
    return bound;
}

struct span span_of(struct slice key, struct slice end)
{
    return (struct span){cut(key), cut(end)};
}

static bool is_unbounded(struct span span)
{
    return span.end.len == 1 && span.end.data[0] == 0;
}

bool span_has(struct span span, struct slice key)
{
    if (span.end.len == 0)
        return key.len == span.key.len && slice_compare(key, span.key) == 0;
    return slice_compare(key, span.key) >= 0 &&
           (is_unbounded(span) || slice_compare(key, span.end) < 0);
}

struct state_scan span_scan(struct span span)
{
    struct state_scan scan = {.start = span.key};
    if (!is_unbounded(span))
        scan.end = span.end;
    return scan;
}

/* ---- rows ---- */

enum { ROW_NUMBERS = 5, ROW_HEAD_BYTES = 2 + 4 + ROW_NUMBERS * 8 };

static int order_of(uint64_t a, uint64_t b)
{
    return ((int64_t)a > (int64_t)b) - ((int64_t)a < (int64_t)b);
}

struct slice key_folder(struct slice key, size_t prefix_len, uint8_t delimiter)
{
    const uint8_t *end = delimiter && key.len > prefix_len
                             ? memchr(key.data + prefix_len, delimiter, key.len - prefix_len)
                             : nullptr;
    return slice_of(key.data, end ? (size_t)(end - key.data) + 1 : 0);
}

int row_compare(const struct row *a, const struct row *b, enum row_field field)
{
    switch (field) {
    case FIELD_WRITES: return order_of(a->writes, b->writes);
    case FIELD_CREATED: return order_of(a->created, b->created);
    case FIELD_VERSION: return order_of(a->version, b->version);
    case FIELD_LEASE: return order_of(a->lease, b->lease);
    case FIELD_VALUE: return slice_compare(a->value, b->value);
    default: return slice_compare(a->key, b->key);
    }
}

int row_append(struct buf *out, const struct row *row)
{
    const uint64_t numbers[ROW_NUMBERS] = {row->version, row->timestamp_ms, row->created,
                                           row->writes, row->lease};
    uint8_t head[ROW_HEAD_BYTES];
    if (buf_reserve(out, sizeof(head) + row->key.len + row->value.len) != 0)
        return ERR_TOO_LARGE;
    le16enc(head, (uint16_t)row->key.len);
    le32enc(head + 2, (uint32_t)row->value.len);
    for (size_t i = 0; i < ROW_NUMBERS; i++)
        le64enc(head + 6 + 8 * i, numbers[i]);
    buf_append(out, head, sizeof(head));
    buf_append(out, row->key.data, row->key.len);
    return buf_append(out, row->value.data, row->value.len);
}

bool row_next(struct slice *rest, struct row *row)
{
    struct reader r = reader_of(*rest);
    size_t key_len = reader_u16(&r), value_len = reader_u32(&r);
    row->version = reader_u64(&r);
    row->timestamp_ms = reader_u64(&r);
    row->created = reader_u64(&r);
    row->writes = reader_u64(&r);
    row->lease = reader_u64(&r);
    row->key = reader_bytes(&r, key_len);
    row->value = reader_bytes(&r, value_len);
    if (r.failed || key_len > SPAN_BOUND_BYTES)
        return false;
    *rest = slice_of(r.at, r.left);
    return true;
}

/* ---- selections ---- */

struct range_kept {
    struct row row;
    struct entry *copy;
};

void range_begin(struct range_selection *s, const struct range_query *query, uint64_t bytes_max,
                 range_emitter *emit, void *argument)
{
    *s = (struct range_selection){
        .query = *query, .emit = emit, .argument = argument, .bytes_max = bytes_max};
    s->query.span = (struct span){};
}

bool range_in_key_order(const struct range_query *q)
{
    return q->order == FIELD_KEY && !q->descending;
}

bool range_needs_values(const struct range_selection *s)
{
    const struct range_query *q = &s->query;
    if (q->count_only || (range_in_key_order(q) && q->limit > 0 && s->matches >= q->limit))
        return false;
    return !q->keys_only || q->order == FIELD_VALUE;
}

static bool within(uint64_t number, int64_t least, int64_t most)
{
    return (least == 0 || (int64_t)number >= least) && (most == 0 || (int64_t)number <= most);
}

bool range_returns(const struct range_query *q, const struct row *row)
{
    return !q->count_only && within(row->version, q->min_version, q->max_version) &&
           within(row->created, q->min_created, q->max_created);
}

static int emit_row(const struct range_selection *s, struct row row)
{
    if (s->query.keys_only)
        row.value = (struct slice){nullptr, 0};
    return s->emit(s->argument, &row);
}

static int by_query(const void *one, const void *other, void *query)
{
    const struct range_query *q = query;
    const struct row *a = &((const struct range_kept *)one)->row;
    const struct row *b = &((const struct range_kept *)other)->row;
    int order = q->descending ? row_compare(b, a, q->order) : row_compare(a, b, q->order);
    return order != 0 ? order : slice_compare(a->key, b->key);
}

static_assert(sizeof(struct range_kept) + sizeof(struct entry) <= LIMIT_RETURNED_ROW_BYTES,
              "what a transaction may return can also be sorted");

static uint64_t kept_bytes(const struct row *row)
{
    return sizeof(struct range_kept) + sizeof(struct entry) + row->key.len + row->value.len;
}

static void keep_only(struct range_selection *s, size_t count)
{
    while (s->kept_count > count) {
        struct range_kept *last = &s->kept[--s->kept_count];
        s->kept_bytes -= kept_bytes(&last->row);
        entry_unref(last->copy);
    }
}

/* The rows are kept in a binary heap, so that the answer can be emitted in parts. With a limit, the
 * heap is sorted and cut whenever it has twice that many rows; a sorted array is a heap too. */
static int keep(struct range_selection *s, const struct row *row)
{
    struct range_kept k = {*row, nullptr};
    if (!range_needs_values(s))
        k.row.value = (struct slice){nullptr, 0};
    if (s->query.limit > 0 && s->kept_count / 2 >= s->query.limit) {
        qsort_r(s->kept, s->kept_count, sizeof(*s->kept), by_query, &s->query);
        keep_only(s, s->query.limit);
    }
    if (s->kept_bytes + kept_bytes(&k.row) > s->bytes_max)
        return ERR_TOO_LARGE;
    if (s->kept_count == s->kept_space) {
        s->kept_space = s->kept_space ? 2 * s->kept_space : 4;
        s->kept = mem_realloc(s->kept, s->kept_space * sizeof(*s->kept));
    }
    k.copy = row_copy(&k.row);
    size_t at = s->kept_count++;
    for (; at > 0 && by_query(&k, &s->kept[(at - 1) / 2], &s->query) < 0; at = (at - 1) / 2)
        s->kept[at] = s->kept[(at - 1) / 2];
    s->kept[at] = k;
    s->kept_bytes += kept_bytes(&k.row);
    return 0;
}

int range_add(void *selection, const struct row *row)
{
    struct range_selection *s = selection;
    const struct range_query *q = &s->query;
    s->count++;
    if (!range_returns(q, row))
        return 0;
    s->matches++;
    if (!range_in_key_order(q))
        return keep(s, row);
    return range_more(s) ? 0 : emit_row(s, *row);
}

/* Moves the first row of the heap to its end, and restores the heap before it. */
static void extract_first(struct range_selection *s)
{
    struct range_kept *heap = s->kept;
    size_t count = s->kept_count - 1, at = 0;
    const struct range_kept moved = heap[count];
    heap[count] = heap[0];
    for (size_t child = 1; child < count; at = child, child = 2 * at + 1) {
        child += child + 1 < count && by_query(&heap[child + 1], &heap[child], &s->query) < 0;
        if (by_query(&heap[child], &moved, &s->query) >= 0)
            break;
        heap[at] = heap[child];
    }
    heap[at] = moved;
}

int range_finish(struct range_selection *s)
{
    int code = 0;
    while (code == 0 && s->kept_count > 0 &&
           (s->query.limit == 0 || s->finished < s->query.limit)) {
        extract_first(s);
        s->finished++;
        code = emit_row(s, s->kept[s->kept_count - 1].row);
        keep_only(s, s->kept_count - 1);
    }
    return code;
}

bool range_more(const struct range_selection *s)
{
    return s->query.limit > 0 && s->matches > s->query.limit;
}

void range_release(struct range_selection *s)
{
    keep_only(s, 0);
    mem_free(s->kept);
    s->kept = nullptr;
    s->kept_space = 0;
}

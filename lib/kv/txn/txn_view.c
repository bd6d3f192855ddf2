/*
 * The keys as one operation of a transaction saw them. A key that an earlier operation has written is
 * as the transaction left it, because no later one can have changed it again. All other keys are as
 * they were before the transaction.
 */
#include "lib/base/mem.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"

/* ---- what has been written ---- */

struct written_span {
    RB_ENTRY(written_span) node;
    struct span span;
};

static int by_key(const struct written_span *a, const struct written_span *b)
{
    return slice_compare(a->span.key, b->span.key);
}

RB_GENERATE_INTERNAL(written_spans, written_span, node, by_key, [[maybe_unused]] static)

static struct written_span *first_from(struct written_spans *all, struct slice key)
{
    return RB_NFIND(written_spans, all, &(struct written_span){.span.key = key});
}

/* Returns NULL if none of the spans has the key. */
static struct written_span *covering(struct written_spans *all, struct slice key)
{
    struct written_span *w = first_from(all, key);
    if (w && span_has(w->span, key))
        return w;
    w = w ? RB_PREV(written_spans, all, w) : RB_MAX(written_spans, all);
    return w && span_has(w->span, key) ? w : nullptr;
}

static void forget(struct written_spans *all, struct written_span *w)
{
    RB_REMOVE(written_spans, all, w);
    mem_free(w);
}

/* Removes the spans that overlap this one, and returns their union with it. */
static struct span absorb(struct written_spans *all, struct span span)
{
    struct written_span *w = covering(all, span.key);
    if (w)
        span.key = w->span.key;
    while ((w = first_from(all, span.key)) != nullptr && span_has(span, w->span.key)) {
        if (span_scan(span).end.len > 0 &&
            (span_scan(w->span).end.len == 0 || slice_compare(w->span.end, span.end) > 0))
            span.end = w->span.end;
        forget(all, w);
    }
    return span;
}

void txn_view_add(struct txn_view *v, struct span written)
{
    struct written_spans *all = written.end.len > 0 ? &v->cleared : &v->keys;
    if (!span_has(written, written.key)) /* it ends before it begins */
        return;
    struct written_span *w = mem_alloc(sizeof(*w));
    w->span = written.end.len > 0 ? absorb(all, written) : written;
    if (RB_INSERT(written_spans, all, w)) /* a key may be deleted twice */
        mem_free(w);
}

void txn_view_release(struct txn_view *v)
{
    while (!RB_EMPTY(&v->keys))
        forget(&v->keys, RB_ROOT(&v->keys));
    while (!RB_EMPTY(&v->cleared))
        forget(&v->cleared, RB_ROOT(&v->cleared));
}

/* ---- reading ---- */

struct merge {
    struct txn_view *view;
    range_emitter *emit;
    void *argument;
    struct row_list puts; /* the rows that earlier operations have left in the span, in key order */
    uint32_t emitted;     /* of those */
};

/* Emits the rows of earlier puts that come before `key`, or all of them if that is NULL. */
static int emit_puts(struct merge *m, const struct slice *key)
{
    int status = 0;
    while (status == 0 && m->emitted < m->puts.count &&
           (!key || slice_compare(m->puts.rows[m->emitted].key, *key) < 0))
        status = m->emit(m->argument, &m->puts.rows[m->emitted++]);
    return status;
}

static int merge_row(void *merge, const struct row *row)
{
    struct merge *m = merge;
    if (covering(&m->view->keys, row->key) || covering(&m->view->cleared, row->key))
        return 0;
    int status = emit_puts(m, &row->key);
    return status != 0 ? status : m->emit(m->argument, row);
}

int txn_view_visit(struct txn_view *v, struct span span, unsigned parts, range_emitter *emit,
                   void *argument)
{
    struct merge m = {v, emit, argument, .emitted = 0};
    for (struct written_span *w = first_from(&v->keys, span.key); w && span_has(span, w->span.key);
         w = RB_NEXT(written_spans, &v->keys, w))
        txn_visit(v->draft, w->span, v->after, parts, row_list_add, &m.puts);
    int status = txn_visit(v->draft, span, v->before, parts, merge_row, &m);
    status = status != 0 ? status : emit_puts(&m, nullptr);
    row_list_release(&m.puts);
    return status;
}

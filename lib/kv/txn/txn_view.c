/*
 * The keys as one operation of a transaction saw them. A key that an earlier operation has written is
 * as the transaction left it, because no later one can have changed it again. All other keys are as
 * they were before the transaction.
 */
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"

struct merge {
    range_emitter *emit;
    void *argument;
    struct span *written; /* those that meet the span that is read */
    uint32_t written_count;
    struct row_list puts; /* the rows that they have left, in key order */
    uint32_t emitted;     /* of those */
};

static bool meets(struct span a, struct span b)
{
    return span_has(a, b.key) || span_has(b, a.key);
}

static int by_key(const void *one, const void *other)
{
    return slice_compare(((const struct span *)one)->key, ((const struct span *)other)->key);
}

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
    for (uint32_t i = 0; i < m->written_count; i++)
        if (span_has(m->written[i], row->key))
            return 0;
    int status = emit_puts(m, &row->key);
    return status != 0 ? status : m->emit(m->argument, row);
}

int txn_view_visit(const struct txn_view *v, struct span span, unsigned parts, range_emitter *emit,
                   void *argument)
{
    if (v->count == 0)
        return txn_visit(v->draft, span, v->before, parts, emit, argument);
    struct merge m = {emit, argument, .written = mem_alloc(v->count * sizeof(struct span))};
    for (uint32_t i = 0; i < v->count; i++)
        if (meets(v->written[i], span))
            m.written[m.written_count++] = v->written[i];
    qsort(m.written, m.written_count, sizeof(*m.written), by_key);
    for (uint32_t i = 0; i < m.written_count; i++)
        if (m.written[i].end.len == 0 && span_has(span, m.written[i].key))
            txn_visit(v->draft, m.written[i], v->after, parts, row_list_add, &m.puts);
    int status = txn_visit(v->draft, span, v->before, parts, merge_row, &m);
    status = status != 0 ? status : emit_puts(&m, NULL);
    row_list_release(&m.puts);
    mem_free(m.written);
    return status;
}

/*
 * What a transaction reads: the rows of a span, and conditions. Applying a transaction and rebuilding
 * its results both use these, the former on the present state and the latter on the past.
 */
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"

struct visit {
    range_emitter *emit;
    void *argument;
    int status;
};

/* Keeps the emitter's status apart from the errors of the base. */
static int pass_on(void *visit, const struct row *row)
{
    struct visit *v = visit;
    v->status = v->emit(v->argument, row);
    return v->status != 0;
}

int txn_visit(struct draft *d, struct span span, kv_version at, unsigned parts, range_emitter *emit,
              void *argument)
{
    struct visit v = {emit, argument, 0};
    bool more;
    if (d->code != 0 || (span.end.len == 0 && span.key.len > LIMIT_KEY_BYTES))
        return 0;
    if (span.end.len == 0) {
        struct memrow *newest = state_newest(d->state, TABLE_KEYS, span.key);
        struct row row =
            draft_lookup(d, &(struct lookup){TABLE_KEYS, span.key, newest, at, parts, nullptr});
        row.key = span.key;
        row.value.len = parts & ROW_VALUE ? row.value.len : 0;
        return row.version > 0 ? emit(argument, &row) : 0;
    }
    struct state_scan scan = span_scan(span);
    scan.at = at;
    scan.limit = UINT32_MAX;
    scan.bytes_max = UINT64_MAX;
    int code = table_scan(d->state, TABLE_KEYS, parts, &scan, pass_on, &v, &more, d->err);
    if (v.status == 0)
        d->code = code;
    return v.status;
}

/* ---- the bounds on reading ---- */

int txn_charge_returned(struct txn_budget *b, uint64_t bytes)
{
    b->returned_bytes += bytes;
    return b->wide && b->returned_bytes > LIMIT_RETURNED_BYTES ? ERR_TOO_LARGE : 0;
}

int txn_charge(struct txn_budget *b, const struct txn_step *s, const struct row *row)
{
    bool first = b->bytes == 0, in_range = s->end.len > 0;
    uint64_t bytes = row->value.len + (in_range ? row->key.len : 0);
    if ((s->flags & TXN_FORMER) && txn_charge_returned(b, txn_returned_bytes(row)) != 0)
        return ERR_TOO_LARGE;
    if (b->wide && s->kind != TXN_GET && s->kind != TXN_VALUE && !(s->flags & TXN_KEEP_VALUE)) {
        b->span_rows += in_range;
        b->span_bytes += bytes;
        return b->span_rows <= b->options->span_rows_max && b->span_bytes <= LIMIT_SPAN_BYTES
                   ? 0
                   : ERR_TOO_LARGE;
    }
    b->bytes += bytes;
    b->rows += in_range;
    bool fits = first || bytes == 0 || b->bytes <= b->options->txn_bytes_max;
    return fits && b->rows <= b->options->txn_rows_max ? 0 : ERR_TOO_LARGE;
}

/* ---- conditions ---- */

static bool holds(const struct txn_step *s, const struct row *row)
{
    const struct row operand = {.value = s->value,
                                .version = s->number,
                                .created = s->number,
                                .writes = s->number,
                                .lease = s->number};
    switch (s->kind) {
    case TXN_VERSION: return row->version == s->number;
    case TXN_VALUE: return row->version > 0 && slice_compare(row->value, s->value) == 0;
    case TXN_COMPARE: break;
    default: return row->version > 0;
    }
    if (s->field == FIELD_VALUE && row->version == 0)
        return false;
    int order = row_compare(row, &operand, s->field);
    switch (s->relation) {
    case TXN_GREATER: return order > 0;
    case TXN_LESS: return order < 0;
    case TXN_UNEQUAL: return order != 0;
    default: return order == 0;
    }
}

struct test {
    const struct txn_step *step;
    struct txn_budget *budget;
    struct txn_finding found;
};

static int test_row(void *test, const struct row *row)
{
    struct test *t = test;
    t->found.held &= holds(t->step, row);
    t->found.version = row->version;
    return t->budget ? txn_charge(t->budget, t->step, row) : 0;
}

int txn_test(struct draft *d, const struct txn_step *s, kv_version at, struct txn_budget *budget,
             struct txn_finding *found)
{
    struct test t = {s, budget, {.held = true}};
    unsigned parts = s->kind == TXN_VALUE || s->field == FIELD_VALUE         ? ROW_VALUE
                     : s->field == FIELD_WRITES || s->field == FIELD_CREATED ? ROW_COUNTS
                                                                             : ROW_BARE;
    int status = txn_visit(d, txn_span_of(s), at, parts, test_row, &t);
    if (t.found.version == 0)
        t.found.held = holds(s, &(struct row){});
    *found = t.found;
    return status;
}

int txn_test_nested(struct draft *d, struct slice steps, kv_version at, struct txn_budget *budget,
                    bool *held)
{
    struct txn_finding found;
    struct txn_step s;
    int status = 0;
    *held = true;
    while (status == 0 && txn_step_next(&steps, &s) && s.part == TXN_IF) {
        status = txn_test(d, &s, at, budget, &found);
        *held &= found.held;
    }
    return status;
}

/*
 * The results of a transaction. Applying it leaves only a few numbers, which fit into its session.
 * The results are built from those afterwards, and from the history where they do not suffice, so
 * a retry gets the same answer as the first attempt.
 *
 *     result = part u8, kind u8, flag u8, number u64, rows_len u32, rows, row
 *
 * The rows are encoded by row_append.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"
#include "lib/kv/wire_internal.h"

enum { RESULT_BYTES = 3 + 8 + 4, VARINT_BITS = 7, VARINT_MORE = 0x80 };

/* ---- numbers ---- */

struct txn_numbers txn_numbers_begin(struct apply_result *result)
{
    memset(result->batch_existed, 0, sizeof(result->batch_existed));
    return (struct txn_numbers){result->batch_existed, 1};
}

void txn_numbers_give_up(struct txn_numbers *n)
{
    n->bytes[0] = NUMBERS_OVERFLOW;
}

static kv_version version_before(const struct apply_result *result)
{
    return result->version - !(result->batch_existed[0] & NUMBERS_UNVERSIONED);
}

void txn_numbers_add(struct txn_numbers *n, uint64_t number)
{
    do {
        if (n->len == BATCH_EXISTED_BYTES) {
            txn_numbers_give_up(n);
            return;
        }
        n->bytes[n->len++] =
            (uint8_t)(number % VARINT_MORE + (number >= VARINT_MORE ? VARINT_MORE : 0));
        number >>= VARINT_BITS;
    } while (number > 0);
}

static struct reader numbers_of(const struct apply_result *result)
{
    return reader_of(slice_of(result->batch_existed + 1, BATCH_EXISTED_BYTES - 1));
}

static uint64_t next_number(struct reader *r)
{
    uint64_t number = 0, byte = VARINT_MORE;
    for (unsigned shift = 0; shift < 64 && byte >= VARINT_MORE; shift += VARINT_BITS) {
        byte = reader_u8(r);
        number |= (byte % VARINT_MORE) << shift;
    }
    return number;
}

uint32_t txn_refused_step(const struct apply_result *result)
{
    struct reader numbers = numbers_of(result);
    return (uint32_t)next_number(&numbers);
}

void txn_set_refused_step(struct apply_result *result, uint32_t position)
{
    struct txn_numbers numbers = txn_numbers_begin(result);
    txn_numbers_add(&numbers, position);
}

/* It is recorded only if it can differ from the version. */
uint64_t auth_id_of(const struct apply_result *result)
{
    struct reader numbers = numbers_of(result);
    next_number(&numbers);
    uint64_t id = next_number(&numbers);
    return id > 0 ? id : result->version;
}

/* ---- the encoding ---- */

static int append(struct buf *out, const struct txn_result *r)
{
    uint8_t head[RESULT_BYTES] = {(uint8_t)r->part, (uint8_t)r->kind, r->flag};
    le64enc(head + 3, r->number);
    le32enc(head + 11, (uint32_t)r->rows.len);
    int code = buf_append(out, head, sizeof(head));
    code = code ? code : buf_append(out, r->rows.data, r->rows.len);
    return code ? code : row_append(out, &r->row);
}

bool txn_result_next(struct slice *rest, struct txn_result *result)
{
    struct reader r = reader_of(*rest);
    uint8_t part = reader_u8(&r), kind = reader_u8(&r), flag = reader_u8(&r);
    result->number = reader_u64(&r);
    result->rows = reader_bytes(&r, reader_u32(&r));
    struct slice after = slice_of(r.at, r.left);
    if (r.failed || part >= TXN_PARTS || kind == 0 || kind >= TXN_KINDS || flag > 1 ||
        !row_next(&after, &result->row))
        return false;
    result->part = (enum txn_part)part;
    result->kind = (enum txn_kind)kind;
    result->flag = flag;
    *rest = after;
    return true;
}

/* ---- which steps have results ---- */

static bool has_result(const struct txn_step *s, int status, bool held)
{
    if (status != 0)
        return status == ERR_PRECONDITION_FAILED && s->part < TXN_THEN;
    return s->part == (held ? TXN_THEN : TXN_ELSE) && s->kind != TXN_NOTHING;
}

static bool level_fits(struct slice steps, int status, bool held, struct slice *results)
{
    struct txn_result r;
    struct txn_step s;
    struct row row;
    while (txn_step_next(&steps, &s)) {
        if (!has_result(&s, status, held))
            continue;
        if (!txn_result_next(results, &r) || r.part != s.part || r.kind != s.kind)
            return false;
        while (r.rows.len > 0)
            if (!row_next(&r.rows, &row))
                return false;
        if (s.kind == TXN_NESTED && !level_fits(s.value, 0, r.flag, results))
            return false;
    }
    return true;
}

bool txn_results_fit(struct slice steps, const struct apply_result *result, struct slice results)
{
    return level_fits(steps, result->status, result->existed, &results) && results.len == 0;
}

static bool numbers_complete(const struct apply_result *result)
{
    return (result->batch_existed[0] & ~NUMBERS_UNVERSIONED) == 0;
}

static bool returns_rows(const struct txn_step *s)
{
    return s->kind == TXN_GET || s->kind == TXN_RANGE || (s->flags & TXN_FORMER);
}

bool txn_results_need_state(struct slice steps, const struct apply_result *result)
{
    struct txn_step s;
    while (txn_step_next(&steps, &s))
        if (has_result(&s, result->status, result->existed) &&
            (returns_rows(&s) || !numbers_complete(result)))
            return true;
    return false;
}

/* ---- building the results ---- */

struct builder {
    const struct apply_result *applied;
    struct reader numbers;
    struct buf *out;
    struct txn_result result; /* of the present step */
    struct buf rows;          /* its list of rows */
    char text[TXN_NUMBER_BYTES];
    struct txn_view view;
};

static void from_numbers(struct builder *b, const struct txn_step *s)
{
    struct txn_result *r = &b->result;
    struct reader *numbers = &b->numbers;
    uint64_t number;
    switch (s->kind) {
    case TXN_GET:
    case TXN_RANGE:
    case TXN_ALARM:
    case TXN_COMPACT:
    case TXN_ADVANCE:
    case TXN_AUTH: break;
    case TXN_PUT: r->row.lease = txn_put_learns_lease(s) ? next_number(numbers) : s->lease; break;
    case TXN_DELETE: r->flag = next_number(numbers) != 0; break;
    case TXN_ADD:
        r->row.value = txn_number_text(next_number(numbers), b->text);
        r->row.created = next_number(numbers);
        r->row.writes = next_number(numbers);
        r->row.lease = next_number(numbers);
        break;
    case TXN_GRANT:
        r->row.lease = next_number(numbers);
        r->number = s->ttl_ms;
        break;
    case TXN_CLEAR:
    case TXN_KEEP_PLACES:
    case TXN_RENEW: r->number = next_number(numbers); break;
    case TXN_DELETE_RANGE:
    case TXN_INDEX:
    case TXN_REVOKE:
        r->number = next_number(numbers);
        r->flag = next_number(numbers) != 0;
        break;
    default:
        number = next_number(numbers);
        r->row.version = number / 2;
        r->flag = number % 2;
        break;
    }
}

static int list_row(void *builder, const struct row *row)
{
    return row_append(&((struct builder *)builder)->rows, row);
}

static int count_row(void *count, const struct row *)
{
    ++*(uint64_t *)count;
    return 0;
}

/* Makes the key's row the row of the result, if the key exists. It is valid until b->rows changes. */
static int take_row(struct builder *b, const struct txn_step *s, kv_version at)
{
    const unsigned parts = ROW_VALUE | ROW_COUNTS;
    int code = at > 0 ? txn_visit(b->view.draft, txn_span_of(s), at, parts, list_row, b)
                      : txn_view_visit(&b->view, txn_span_of(s), parts, list_row, b);
    struct slice found = slice_of(b->rows.data, b->rows.len);
    if (found.len > 0)
        row_next(&found, &b->result.row);
    return code;
}

static int note_lease(void *lease, const struct row *row)
{
    *(uint64_t *)lease = row->lease;
    return 0;
}

/* Finds what from_numbers would have given. */
static int from_history(struct builder *b, const struct txn_step *s)
{
    struct txn_view *v = &b->view;
    struct txn_result *r = &b->result;
    struct txn_finding found;
    uint64_t count = 0;
    switch (s->kind) {
    case TXN_GET:
    case TXN_RANGE: return 0;
    case TXN_NESTED: return txn_test_nested(v->draft, s->value, v->before, nullptr, &r->flag);
    case TXN_ADD: return take_row(b, s, v->after);
    case TXN_PUT:
        return txn_visit(v->draft, txn_span_of(s), v->after, ROW_BARE, note_lease, &r->row.lease);
    case TXN_DELETE:
    case TXN_CLEAR:
        txn_view_visit(v, txn_span_of(s), ROW_BARE, count_row, &count);
        r->flag = s->kind == TXN_DELETE && count > 0;
        r->number = s->kind == TXN_CLEAR ? count : 0;
        return 0;
    default:
        txn_test(v->draft, s, v->before, nullptr, &found);
        r->row.version = found.version;
        r->flag = found.held;
        return 0;
    }
}

static int read_range(struct builder *b, const struct txn_step *s)
{
    const struct range_query q = txn_range_of(s);
    struct draft *d = b->view.draft;
    struct range_selection selection;
    if (d->code == 0 && q.at > 0)
        d->code = state_check_past(d->state, q.at, d->err);
    range_begin(&selection, &q, TXN_RESULTS_BYTES_MAX, list_row, b);
    unsigned parts = ROW_COUNTS | (range_needs_values(&selection) ? ROW_VALUE : ROW_BARE);
    int code = q.at > 0 ? txn_visit(d, q.span, q.at, parts, range_add, &selection)
                        : txn_view_visit(&b->view, q.span, parts, range_add, &selection);
    code = code ? code : range_finish(&selection);
    b->result.number = selection.count;
    b->result.flag = range_more(&selection);
    range_release(&selection);
    return code;
}

static int read_rows(struct builder *b, const struct txn_step *s)
{
    int code;
    if (s->kind == TXN_GET) {
        code = take_row(b, s, 0);
        b->result.flag = b->result.row.version > 0;
        return code;
    }
    code = s->kind == TXN_RANGE
               ? read_range(b, s)
               : txn_view_visit(&b->view, txn_span_of(s), ROW_VALUE | ROW_COUNTS, list_row, b);
    b->result.rows = slice_of(b->rows.data, b->rows.len);
    return code;
}

static int build_step(struct builder *b, const struct txn_step *s)
{
    bool writes = txn_traits[s->kind].has & WRITES;
    int code = 0;
    buf_clear(&b->rows);
    b->result = (struct txn_result){
        .part = s->part, .kind = s->kind, .row = {.key = s->key, .lease = s->lease}};
    if (writes) {
        b->result.row.version = b->applied->version;
        b->result.row.timestamp_ms = b->applied->timestamp_ms;
    }
    if (numbers_complete(b->applied))
        from_numbers(b, s);
    else
        code = from_history(b, s);
    if (code == 0 && returns_rows(s))
        code = read_rows(b, s);
    if (writes && b->view.draft)
        txn_view_add(&b->view, txn_span_of(s));
    return code ? code : append(b->out, &b->result);
}

static int build_level(struct builder *b, struct slice steps, int status, bool held)
{
    struct txn_step s;
    int code = 0;
    while (code == 0 && txn_step_next(&steps, &s)) {
        if (!has_result(&s, status, held))
            continue;
        code = build_step(b, &s);
        if (code == 0 && s.kind == TXN_NESTED)
            code = build_level(b, s.value, 0, b->result.flag);
    }
    return code;
}

int txn_results_at(struct draft *d, struct slice steps, const struct apply_result *result,
                   kv_version before, struct buf *out, struct err *err)
{
    struct builder b = {.applied = result,
                        .numbers = numbers_of(result),
                        .out = out,
                        .view = {.draft = d, .before = before, .after = result->version}};
    buf_init(&b.rows, out->max);
    int code = build_level(&b, steps, result->status, result->existed);
    buf_release(&b.rows);
    txn_view_release(&b.view);
    if (d && d->code != 0)
        return d->code;
    return code ? err_set(err, code, "the results of the transaction are too large") : 0;
}

int txn_results(struct state *s, struct slice steps, const struct apply_result *result,
                struct buf *out, struct err *err)
{
    struct draft *d = nullptr;
    if (txn_results_need_state(steps, result)) {
        ASSERT(s && result->version <= state_version(s));
        int code = state_check_past(s, version_before(result), err);
        if (code != 0)
            return code;
        d = draft_for_reading(s, err);
        if (result->replayed && !shard_has_history(d, steps, result->version))
            return err_set(err, ERR_COMPACTED, "the keys have moved to another shard since");
    }
    return txn_results_at(d, steps, result, version_before(result), out, err);
}

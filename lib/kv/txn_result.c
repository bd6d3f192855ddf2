/*
 * The results of a transaction. Applying it leaves only a few numbers, which fit into its session.
 * The results are built from those afterwards, and from the history where they do not suffice, so
 * a retry gets the same answer as the first attempt.
 *
 *     result = part u8, kind u8, flag u8, key_len u16, value_len u32, number u64, version u64,
 *              timestamp_ms u64, created u64, writes u64, lease u64, key, value
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn_internal.h"
#include "lib/kv/wire_internal.h"

enum { RESULT_BYTES = 3 + 2 + 4 + 6 * 8, VARINT_BITS = 7, VARINT_MORE = 0x80 };

/* ---- numbers ---- */

struct txn_numbers txn_numbers_begin(struct apply_result *result)
{
    memset(result->batch_existed, 0, sizeof(result->batch_existed));
    return (struct txn_numbers){result->batch_existed, 1};
}

void txn_numbers_add(struct txn_numbers *n, uint64_t number)
{
    do {
        if (n->len == BATCH_EXISTED_BYTES) {
            n->bytes[0] = 1;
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

/* ---- the encoding ---- */

static int append(struct buf *out, const struct txn_result *r, struct err *err)
{
    const uint64_t numbers[] = {r->number,      r->row.version, r->row.timestamp_ms,
                                r->row.created, r->row.writes,  r->row.lease};
    uint8_t head[RESULT_BYTES] = {(uint8_t)r->part, (uint8_t)r->kind, r->flag};
    le16enc(head + 3, (uint16_t)r->row.key.len);
    le32enc(head + 5, (uint32_t)r->row.value.len);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        le64enc(head + 9 + 8 * i, numbers[i]);
    if (buf_reserve(out, sizeof(head) + r->row.key.len + r->row.value.len) != 0)
        return err_set(err, ERR_TOO_LARGE, "the results of the transaction are too large");
    buf_append(out, head, sizeof(head));
    buf_append(out, r->row.key.data, r->row.key.len);
    return buf_append(out, r->row.value.data, r->row.value.len);
}

bool txn_result_next(struct slice *rest, struct txn_result *result)
{
    struct reader r = reader_of(*rest);
    uint8_t part = reader_u8(&r), kind = reader_u8(&r), flag = reader_u8(&r);
    size_t key_len = reader_u16(&r), value_len = reader_u32(&r);
    result->number = reader_u64(&r);
    result->row.version = reader_u64(&r);
    result->row.timestamp_ms = reader_u64(&r);
    result->row.created = reader_u64(&r);
    result->row.writes = reader_u64(&r);
    result->row.lease = reader_u64(&r);
    result->row.key = reader_bytes(&r, key_len);
    result->row.value = reader_bytes(&r, value_len);
    if (r.failed || part >= TXN_PARTS || kind == 0 || kind >= TXN_KINDS || flag > 1 ||
        key_len > LIMIT_KEY_BYTES)
        return false;
    result->part = (enum txn_part)part;
    result->kind = (enum txn_kind)kind;
    result->flag = flag;
    *rest = slice_of(r.at, r.left);
    return true;
}

/* ---- building the results ---- */

static bool has_result(const struct txn_step *s, const struct apply_result *result)
{
    if (result->status != 0)
        return result->status == ERR_PRECONDITION_FAILED && s->part < TXN_THEN;
    return s->part == (result->existed ? TXN_THEN : TXN_ELSE) && s->kind != TXN_NOTHING;
}

static bool numbers_complete(const struct apply_result *result)
{
    return result->batch_existed[0] == 0;
}

bool txn_results_need_state(struct slice steps, const struct apply_result *result)
{
    struct txn_step s;
    while (txn_step_next(&steps, &s))
        if (has_result(&s, result) && (s.kind == TXN_GET || !numbers_complete(result)))
            return true;
    return false;
}

static void from_numbers(const struct txn_step *s, struct reader *numbers, struct txn_result *r,
                         char text[TXN_NUMBER_BYTES])
{
    uint64_t number = s->kind == TXN_PUT && s->ttl_ms == 0 ? s->lease : next_number(numbers);
    switch (s->kind) {
    case TXN_PUT: r->row.lease = number; break;
    case TXN_DELETE: r->flag = number != 0; break;
    case TXN_ADD:
        r->row.value = txn_number_text(number, text);
        r->row.created = next_number(numbers);
        r->row.writes = next_number(numbers);
        r->row.lease = next_number(numbers);
        break;
    case TXN_GRANT:
        r->row.lease = number;
        r->number = s->ttl_ms;
        break;
    case TXN_RENEW: r->number = number; break;
    case TXN_DELETE_RANGE:
    case TXN_REVOKE:
        r->number = number;
        r->flag = next_number(numbers) != 0;
        break;
    default:
        r->row = (struct row){.key = s->key, .version = number / 2};
        r->flag = number % 2;
        break;
    }
}

/* `at` is the version whose state the step saw or, for a put or an addition, left behind. */
static int from_history(struct state *state, const struct txn_step *s, kv_version at,
                        struct txn_result *r, struct err *err)
{
    bool whole = s->kind == TXN_GET || s->kind == TXN_ADD;
    const struct lookup l = {TABLE_KEYS, s->key, state_newest(state, TABLE_KEYS, s->key), at,
                             whole || s->kind == TXN_VALUE ? ROW_VALUE | ROW_COUNTS : ROW_BARE};
    struct row row;
    int code = state_lookup(state, &l, &row, err);
    if (code != 0)
        return code;
    if (s->part < TXN_THEN) {
        r->flag = txn_holds(s, &row);
        r->row = (struct row){.version = row.version};
    } else if (whole) {
        r->row = row;
    } else if (s->kind == TXN_PUT) {
        r->row.lease = row.lease;
    }
    if (s->kind == TXN_GET || s->kind == TXN_DELETE)
        r->flag = row.version > 0;
    r->row.key = s->key;
    return 0;
}

static bool is_among(struct slice key, const struct slice *keys, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (keys[i].len == key.len && slice_compare(keys[i], key) == 0)
            return true;
    return false;
}

int txn_results_at(struct state *s, struct slice steps, const struct apply_result *result,
                   kv_version before, struct buf *out, struct err *err)
{
    struct slice written[TXN_STEPS_MAX];
    struct reader numbers = numbers_of(result);
    struct txn_step step;
    uint32_t count = 0;
    int code = 0;
    while (code == 0 && txn_step_next(&steps, &step)) {
        if (!has_result(&step, result))
            continue;
        struct txn_result r = {.part = step.part, .kind = step.kind, .row.lease = step.lease};
        char text[TXN_NUMBER_BYTES];
        r.row.key = step.key;
        if (txn_step_writes_key(&step)) {
            r.row.version = result->version;
            r.row.timestamp_ms = result->timestamp_ms;
            written[count++] = step.key;
        }
        if (step.kind != TXN_GET && numbers_complete(result)) {
            from_numbers(&step, &numbers, &r, text);
        } else {
            bool after = step.kind == TXN_GET ? is_among(step.key, written, count)
                                              : step.kind == TXN_PUT || step.kind == TXN_ADD;
            code = from_history(s, &step, after ? result->version : before, &r, err);
        }
        if (code == 0)
            code = append(out, &r, err);
    }
    return code;
}

int txn_results(struct state *s, struct slice steps, const struct apply_result *result,
                struct buf *out, struct err *err)
{
    if (txn_results_need_state(steps, result)) {
        ASSERT(s && result->version <= state_version(s));
        int code = state_check_past(s, result->version - 1, err);
        if (code != 0)
            return code;
        state_begin(s);
    }
    return txn_results_at(s, steps, result, result->version - 1, out, err);
}

/*
 * The packed encoding of a step, which only the log of format 4 has. It leaves out the fields that are zero, and a key
 * that the next step repeats, as all three steps of a compare-and-swap do.
 *
 *     step = 128 + part u8, kind u8, has u8, then what the bits of `has` name, from the lowest:
 *            1: flags u8, field * 4 + relation u8      2: length u16, key      4: length u16, end
 *            8: length u32, value      16: number u64      32: lease u64      64: ttl_ms u64
 *
 * With the bit 128, the step has the key of the next one, which is packed too. A range without a value has options
 * that are all zero. The steps within a TXN_NESTED stay as they are.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/txn/txn_internal.h"
#include "lib/kv/wire_internal.h"

enum {
    WITH_MODES = 1,
    WITH_KEY = 2,
    WITH_END = 4,
    WITH_VALUE = 8,
    WITH_NUMBER = 16,
    WITH_LEASE = 32,
    WITH_TTL = 64,
    WITH_NEXT_KEY = 128,
    BORROWERS_MAX = 3, /* of one key in a row, so that decoding takes constant time */
};

static const uint8_t no_options[TXN_RANGE_BYTES];

/* ---- decoding ---- */

/* Returns the step's `has`. */
static unsigned read_step(struct reader *r, struct txn_step *s)
{
    unsigned part = reader_u8(r) - (unsigned)TXN_PACKED, kind = reader_u8(r), has = reader_u8(r);
    s->flags = has & WITH_MODES ? reader_u8(r) : 0;
    unsigned modes = has & WITH_MODES ? reader_u8(r) : 0;
    s->key = reader_bytes(r, has & WITH_KEY ? reader_u16(r) : 0);
    s->end = reader_bytes(r, has & WITH_END ? reader_u16(r) : 0);
    s->value = reader_bytes(r, has & WITH_VALUE ? reader_u32(r) : 0);
    s->number = has & WITH_NUMBER ? reader_u64(r) : 0;
    s->lease = has & WITH_LEASE ? reader_u64(r) : 0;
    s->ttl_ms = has & WITH_TTL ? reader_u64(r) : 0;
    r->failed |= part >= TXN_PARTS || kind == 0 || kind >= TXN_KINDS ||
                 modes >= ROW_FIELDS * TXN_RELATIONS || ((has & WITH_KEY) && (has & WITH_NEXT_KEY));
    if (r->failed)
        return 0;
    s->part = (enum txn_part)part;
    s->kind = (enum txn_kind)kind;
    s->field = (enum row_field)(modes / TXN_RELATIONS);
    s->relation = (enum txn_relation)(modes % TXN_RELATIONS);
    s->packed = true;
    if (kind == TXN_RANGE && !(has & WITH_VALUE))
        s->value = slice_of(no_options, sizeof(no_options));
    return has;
}

bool txn_packed_next(struct slice *rest, struct txn_step *step)
{
    struct reader r = reader_of(*rest);
    unsigned has = read_step(&r, step);
    struct reader ahead = r;
    for (int i = 0; i < BORROWERS_MAX && (has & WITH_NEXT_KEY); i++) {
        struct txn_step later;
        has = read_step(&ahead, &later);
        step->key = later.key;
    }
    if (ahead.failed || (has & WITH_NEXT_KEY))
        return false;
    *rest = slice_of(r.at, r.left);
    return true;
}

/* ---- encoding ---- */

static uint8_t *put_bytes(uint8_t *at, struct slice bytes, size_t length_bytes)
{
    uint8_t length[4];
    if (bytes.len == 0)
        return at;
    le32enc(length, (uint32_t)bytes.len);
    memcpy(at, length, length_bytes);
    memcpy(at + length_bytes, bytes.data, bytes.len);
    return at + length_bytes + bytes.len;
}

static uint8_t *put_number(uint8_t *at, uint64_t number)
{
    if (number == 0)
        return at;
    le64enc(at, number);
    return at + sizeof(number);
}

static uint8_t *put_step(uint8_t *at, struct txn_step s, bool borrows)
{
    unsigned modes = s.field * TXN_RELATIONS + s.relation;
    if (s.kind == TXN_RANGE && memcmp(s.value.data, no_options, sizeof(no_options)) == 0)
        s.value.len = 0;
    if (borrows)
        s.key.len = 0;
    *at++ = (uint8_t)(TXN_PACKED + s.part);
    *at++ = (uint8_t)s.kind;
    *at++ = (uint8_t)((s.flags || modes ? WITH_MODES : 0) | (s.key.len ? WITH_KEY : 0) |
                      (s.end.len ? WITH_END : 0) | (s.value.len ? WITH_VALUE : 0) |
                      (s.number ? WITH_NUMBER : 0) | (s.lease ? WITH_LEASE : 0) |
                      (s.ttl_ms ? WITH_TTL : 0) | (borrows ? WITH_NEXT_KEY : 0));
    if (s.flags || modes) {
        *at++ = (uint8_t)s.flags;
        *at++ = (uint8_t)modes;
    }
    at = put_bytes(put_bytes(put_bytes(at, s.key, 2), s.end, 2), s.value, 4);
    return put_number(put_number(put_number(at, s.number), s.lease), s.ttl_ms);
}

/* No valid step has all fields, so none grows. */
void txn_pack(struct slice steps, struct buf *out)
{
    struct txn_step step, next = {};
    size_t plain_len = steps.len;
    unsigned borrowers = 0;
    buf_init(out, plain_len);
    int code = buf_reserve(out, plain_len);
    ASSERT(code == 0);
    uint8_t *at = out->data;
    for (bool more = txn_step_next(&steps, &next); more;) {
        step = next;
        ASSERT(!step.packed);
        more = txn_step_next(&steps, &next);
        bool borrows = more && borrowers < BORROWERS_MAX && step.key.len > 0 &&
                       slice_compare(step.key, next.key) == 0;
        borrowers = borrows ? borrowers + 1 : 0;
        at = put_step(at, step, borrows);
    }
    out->len = (size_t)(at - out->data);
    ASSERT(out->len <= plain_len);
}

/*
 * The encoding of a transaction's steps, and what can be said about them without a state.
 *
 *     step  = part u8, kind u8, flags u8, field * 4 + relation u8, key_len u16, end_len u16,
 *             value_len u32, number u64, lease u64, ttl_ms u64, key, end, value
 *
 * The number of a TXN_RANGE is its version, and its value has the other options:
 *
 *     range = limit u64, min_version u64, max_version u64, min_created u64, max_created u64,
 *             order u8, switches u8
 *
 * Integers are little endian. The log may have a step in a shorter form; see txn_pack.c.
 */
#include <stdio.h>
#include <sys/param.h>

#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/kv/lease/places.h"
#include "lib/kv/txn/txn_internal.h"
#include "lib/kv/wire_internal.h"

enum { STEP_BYTES = 4 + 2 + 2 + 4 + 3 * 8, RANGE_NUMBERS = 5, RANGE_BYTES = TXN_RANGE_BYTES };
enum { RANGE_DESCENDING = 1, RANGE_KEYS_ONLY = 2, RANGE_COUNT_ONLY = 4, RANGE_SWITCHES = 7 };

static_assert(STEP_BYTES + RANGE_BYTES == TXN_STEP_OVERHEAD_BYTES, "a range has the most");
static_assert(LIMIT_LONG_REQUEST_BYTES +
                      (LIMIT_LONG_STEPS + 1) * (STEP_BYTES + 2 * TXN_STEP_OVERHEAD_BYTES) <=
                  TXN_LONG_BYTES_MAX,
              "the largest request fits into a long transaction");

const struct txn_traits txn_traits[TXN_KINDS] = {
    [TXN_VERSION] = {.has = CONDITION | NEEDS_KEY | HAS_NUMBER},
    [TXN_PRESENT] = {.has = CONDITION | NEEDS_KEY},
    [TXN_VALUE] = {.has = CONDITION | NEEDS_KEY | HAS_VALUE},
    [TXN_COMPARE] = {.has = CONDITION | NEEDS_KEY | HAS_SPAN | HAS_VALUE | HAS_NUMBER},
    [TXN_NOTHING] = {.has = 0},
    [TXN_GET] = {.has = NEEDS_KEY},
    [TXN_PUT] = {WRITES | NEEDS_KEY | HAS_VALUE | HAS_LEASE | HAS_TTL,
                 TXN_FORMER | TXN_KEEP_VALUE | TXN_KEEP_LEASE},
    [TXN_DELETE] = {.has = WRITES | NEEDS_KEY},
    [TXN_ADD] = {WRITES | NEEDS_KEY | HAS_NUMBER | HAS_LEASE | HAS_TTL, TXN_INHERIT_LEASE},
    [TXN_RANGE] = {.has = NEEDS_KEY | HAS_SPAN | HAS_VALUE | HAS_NUMBER},
    [TXN_CLEAR] = {WRITES | NEEDS_KEY | HAS_SPAN, TXN_FORMER},
    [TXN_NESTED] = {.has = HAS_VALUE},
    [TXN_DELETE_RANGE] = {.has = ALONE | HAS_BOUNDS | HAS_VALUE},
    [TXN_GRANT] = {.has = ALONE | HAS_TTL | HAS_LEASE | HAS_HOME},
    [TXN_RENEW] = {.has = ALONE | HAS_LEASE},
    [TXN_REVOKE] = {.has = ALONE | HAS_LEASE},
    [TXN_COMPACT] = {.has = ALONE | HAS_NUMBER},
    [TXN_ADVANCE] = {.has = ALONE | HAS_NUMBER},
    [TXN_ALARM] = {.has = ALONE | HAS_NUMBER},
    [TXN_AUTH] = {.has = ALONE | HAS_VALUE},
    [TXN_INDEX] = {.has = ALONE | NEEDS_KEY | HAS_VALUE},
    [TXN_KEEP_PLACES] = {.has = ALONE | HAS_VALUE},
};

const char *const txn_part_names[TXN_PARTS] = {"fence", "if", "then", "else"};

/* ---- steps ---- */

int txn_step_append(struct buf *out, const struct txn_step *step)
{
    uint8_t head[STEP_BYTES] = {(uint8_t)step->part, (uint8_t)step->kind, (uint8_t)step->flags,
                                (uint8_t)(step->field * TXN_RELATIONS + step->relation)};
    if (step->key.len > SPAN_BOUND_BYTES || step->end.len > SPAN_BOUND_BYTES ||
        step->value.len > TXN_LONG_BYTES_MAX)
        return ERR_TOO_LARGE;
    int code = buf_reserve(out, sizeof(head) + step->key.len + step->end.len + step->value.len);
    if (code != 0)
        return code;
    le16enc(head + 4, (uint16_t)step->key.len);
    le16enc(head + 6, (uint16_t)step->end.len);
    le32enc(head + 8, (uint32_t)step->value.len);
    le64enc(head + 12, step->number);
    le64enc(head + 20, step->lease);
    le64enc(head + 28, step->ttl_ms);
    buf_append(out, head, sizeof(head));
    buf_append(out, step->key.data, step->key.len);
    buf_append(out, step->end.data, step->end.len);
    return buf_append(out, step->value.data, step->value.len);
}

void txn_nested_close(struct buf *out, size_t offset)
{
    le32enc(out->data + offset + 8, (uint32_t)(out->len - offset - STEP_BYTES));
}

/* This is also safe for bytes that were not checked: it stops at a malformed step. */
bool txn_step_next(struct slice *rest, struct txn_step *step)
{
    if (rest->len > 0 && rest->data[0] >= TXN_PACKED)
        return txn_packed_next(rest, step);
    if (rest->len < STEP_BYTES)
        return false;
    const uint8_t *head = rest->data;
    struct reader r = reader_of(slice_of(head + STEP_BYTES, rest->len - STEP_BYTES));
    step->key = reader_bytes(&r, le16dec(head + 4));
    step->end = reader_bytes(&r, le16dec(head + 6));
    step->value = reader_bytes(&r, le32dec(head + 8));
    if (r.failed || head[0] >= TXN_PARTS || head[1] == 0 || head[1] >= TXN_KINDS ||
        head[3] >= ROW_FIELDS * TXN_RELATIONS)
        return false;
    step->part = (enum txn_part)head[0];
    step->kind = (enum txn_kind)head[1];
    step->flags = head[2];
    step->packed = false;
    step->field = (enum row_field)(head[3] / TXN_RELATIONS);
    step->relation = (enum txn_relation)(head[3] % TXN_RELATIONS);
    step->number = le64dec(head + 12);
    step->lease = le64dec(head + 20);
    step->ttl_ms = le64dec(head + 28);
    *rest = slice_of(r.at, r.left);
    return true;
}

uint64_t txn_fingerprint(struct slice steps)
{
    uint8_t *copy = nullptr;
    struct txn_step s;
    size_t at = 0;
    for (struct slice rest = steps; txn_step_next(&rest, &s); at = steps.len - rest.len) {
        if (!(s.flags & TXN_INHERIT_LEASE) || s.packed)
            continue;
        copy = copy ? copy : mem_dup(steps.data, steps.len);
        copy[at + 2] = 0;
    }
    const uint64_t hash = hash64(copy ? copy : steps.data, steps.len, COMMAND_TXN);
    mem_free(copy);
    return hash;
}

bool txn_walk_next(struct txn_walk *walk, struct txn_step *step)
{
    while (!txn_step_next(&walk->rest[walk->depth], step)) {
        if (walk->depth == 0)
            return false;
        walk->depth--;
    }
    if (step->kind == TXN_NESTED && walk->depth < TXN_DEPTH_MAX)
        walk->rest[++walk->depth] = step->value;
    return true;
}

struct txn_step txn_step_at(struct slice steps, uint32_t position, char name[TXN_NAME_BYTES])
{
    struct txn_step step = {}, next;
    uint32_t counts[TXN_PARTS] = {};
    for (uint32_t i = 0; i <= position && txn_step_next(&steps, &next); i++) {
        step = next;
        counts[step.part]++;
    }
    snprintf(name, TXN_NAME_BYTES, "%s[%u]", txn_part_names[step.part],
             counts[step.part] > 0 ? counts[step.part] - 1 : 0);
    return step;
}

/* ---- the options of a range ---- */

int txn_range_append(struct buf *out, enum txn_part part, const struct range_query *q)
{
    const uint64_t numbers[RANGE_NUMBERS] = {q->limit, (uint64_t)q->min_version,
                                             (uint64_t)q->max_version, (uint64_t)q->min_created,
                                             (uint64_t)q->max_created};
    uint8_t options[RANGE_BYTES];
    for (size_t i = 0; i < RANGE_NUMBERS; i++)
        le64enc(options + 8 * i, numbers[i]);
    options[RANGE_BYTES - 2] = (uint8_t)q->order;
    options[RANGE_BYTES - 1] =
        (uint8_t)((q->descending ? RANGE_DESCENDING : 0) | (q->keys_only ? RANGE_KEYS_ONLY : 0) |
                  (q->count_only ? RANGE_COUNT_ONLY : 0));
    return txn_step_append(out, &(struct txn_step){part, TXN_RANGE, .key = q->span.key,
                                                   .value = slice_of(options, sizeof(options)),
                                                   .number = q->at, .end = q->span.end});
}

bool txn_range_valid(struct slice options)
{
    return options.len == RANGE_BYTES && options.data[RANGE_BYTES - 2] < ROW_FIELDS &&
           options.data[RANGE_BYTES - 1] <= RANGE_SWITCHES;
}

struct range_query txn_range_of(const struct txn_step *step)
{
    struct reader r = reader_of(step->value);
    struct range_query q = {.span = txn_span_of(step), .at = step->number};
    q.limit = reader_u64(&r);
    q.min_version = (int64_t)reader_u64(&r);
    q.max_version = (int64_t)reader_u64(&r);
    q.min_created = (int64_t)reader_u64(&r);
    q.max_created = (int64_t)reader_u64(&r);
    q.order = (enum row_field)reader_u8(&r);
    uint8_t switches = reader_u8(&r);
    q.descending = switches & RANGE_DESCENDING;
    q.keys_only = switches & RANGE_KEYS_ONLY;
    q.count_only = switches & RANGE_COUNT_ONLY;
    return q;
}

/* ---- what a transaction does ---- */

uint32_t txn_step_count(struct slice steps)
{
    struct txn_step s;
    uint32_t count = 0;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);)
        count++;
    return count;
}

bool txn_is_long(struct slice steps)
{
    enum { SHORTEST_STEP_BYTES = 3 }; /* a packed one */
    uint32_t counts[TXN_PARTS] = {};
    enum txn_part part = TXN_FENCE;
    struct txn_step s;
    if (steps.len <= SHORTEST_STEP_BYTES * TXN_STEPS_MAX || steps.len > TXN_BYTES_MAX)
        return steps.len > TXN_BYTES_MAX;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);) {
        bool nests = s.kind == TXN_NESTED;
        if (walk.depth == (nests ? 1 : 0))
            part = s.part;
        if (++counts[part] > TXN_STEPS_MAX || (nests && s.value.len > LIMIT_VALUE_BYTES_CEILING))
            return true;
    }
    return false;
}

bool txn_only_reads(struct slice steps)
{
    struct txn_step s;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);)
        if (txn_traits[s.kind].has & (WRITES | ALONE))
            return false;
    return true;
}

struct txn_branch txn_branch_of(struct slice steps, enum txn_part part)
{
    struct txn_branch branch = {};
    struct txn_step s;
    bool inside = false;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);) {
        if (walk.depth == (s.kind == TXN_NESTED ? 1 : 0))
            inside = s.part == part;
        branch.writes |= inside && (txn_traits[s.kind].has & (WRITES | ALONE));
        branch.returns_rows |=
            inside && (s.kind == TXN_GET || s.kind == TXN_RANGE || (s.flags & TXN_FORMER));
    }
    return branch;
}

/* Estimates the rows that a step writes. A revocation may write six times as much, but few leases have
 * any keys at all, and its worst case would crowd out other writes. A value that is kept is copied, and
 * counts as the rows that take as much memory. */
static uint32_t rows_of(const struct txn_step *s)
{
    enum { LEASE_ROWS = 3, PLACE_ROWS = 3 };
    bool leased = s->lease != 0 || s->ttl_ms != 0 || (s->flags & TXN_KEEP_LEASE);
    uint32_t rows = (uint32_t)(leased * LEASE_ROWS + txn_step_writes_key(s));
    if (s->kind == TXN_AUTH)
        return AUTH_ROLE_RIGHTS_MAX;
    if (s->kind == TXN_INDEX)
        return 2 * COMMAND_TICK_ROWS;
    if (s->kind == TXN_KEEP_PLACES)
        return (uint32_t)(s->value.len / PLACE_BYTES * PLACE_ROWS);
    if (s->kind == TXN_REVOKE)
        return rows + TXN_RANGE_ROWS / 2;
    if (txn_step_deletes_range(s))
        return rows + TXN_RANGE_ROWS + COMMAND_DELETED_BYTES / COMMAND_ROW_BYTES;
    return rows + (s->flags & TXN_KEEP_VALUE ? TXN_KEPT_BYTES / COMMAND_ROW_BYTES : 0);
}

uint32_t txn_rows(struct slice steps)
{
    struct txn_walk walk = {.rest = {steps}};
    struct txn_step s;
    uint64_t rows = 0, keys = 0;
    for (int i = 0; i < TXN_FENCES_MAX + 3 * LIMIT_LONG_STEPS && txn_walk_next(&walk, &s); i++) {
        rows += rows_of(&s);
        keys += txn_step_writes_key(&s);
    }
    const uint64_t most = MAX(2 * TXN_RANGE_ROWS, 2 * keys);
    return (uint32_t)MIN(rows, most);
}

bool txn_is_lock(struct slice steps)
{
    struct txn_step condition, put;
    do {
        if (!txn_step_next(&steps, &condition))
            return false;
    } while (condition.part == TXN_FENCE);
    return condition.kind == TXN_VERSION && condition.number == 0 && txn_step_next(&steps, &put) &&
           put.part == TXN_THEN && put.kind == TXN_PUT && steps.len == 0 &&
           slice_compare(condition.key, put.key) == 0;
}

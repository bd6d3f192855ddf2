/*
 * The encoding of a transaction's steps, and the rules that they must obey.
 *
 *     step = part u8, kind u8, key_len u16, value_len u32, number u64, lease u64, ttl_ms u64,
 *            key, value
 *
 * Integers are little endian.
 */
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/check.h"
#include "lib/kv/lease.h"
#include "lib/kv/txn_internal.h"
#include "lib/kv/wire_internal.h"

enum { STEP_BYTES = 1 + 1 + 2 + 4 + 3 * 8 };

enum trait {
    CONDITION = 1 << 0,
    WRITES_KEY = 1 << 1,
    ALONE = 1 << 2,
    NEEDS_KEY = 1 << 3,
    HAS_BOUNDS = 1 << 4,
    HAS_VALUE = 1 << 5,
    HAS_NUMBER = 1 << 6,
    HAS_LEASE = 1 << 7,
    HAS_TTL = 1 << 8,
};

/* `rows` estimates the rows that a step writes. A revocation may write six times as much, but few
 * leases have any keys at all, and its worst case would crowd out other writes. */
static const struct {
    unsigned traits;
    uint32_t rows;
} kinds[TXN_KINDS] = {
    [TXN_VERSION] = {CONDITION | NEEDS_KEY | HAS_NUMBER, 0},
    [TXN_PRESENT] = {CONDITION | NEEDS_KEY, 0},
    [TXN_VALUE] = {CONDITION | NEEDS_KEY | HAS_VALUE, 0},
    [TXN_NOTHING] = {0, 0},
    [TXN_GET] = {NEEDS_KEY, 0},
    [TXN_PUT] = {WRITES_KEY | NEEDS_KEY | HAS_VALUE | HAS_LEASE | HAS_TTL, 1},
    [TXN_DELETE] = {WRITES_KEY | NEEDS_KEY, 1},
    [TXN_ADD] = {WRITES_KEY | NEEDS_KEY | HAS_NUMBER | HAS_LEASE | HAS_TTL, 1},
    [TXN_DELETE_RANGE] = {ALONE | HAS_BOUNDS | HAS_VALUE,
                          TXN_RANGE_ROWS + COMMAND_DELETED_BYTES / COMMAND_ROW_BYTES},
    [TXN_GRANT] = {ALONE | HAS_TTL, 0},
    [TXN_RENEW] = {ALONE | HAS_LEASE, 0},
    [TXN_REVOKE] = {ALONE | HAS_LEASE, TXN_RANGE_ROWS / 2},
};
enum { LEASE_ROWS = 3 };

static const char *const part_names[TXN_PARTS] = {"fence", "if", "then", "else"};

int txn_step_append(struct buf *out, const struct txn_step *step)
{
    uint8_t head[STEP_BYTES] = {(uint8_t)step->part, (uint8_t)step->kind};
    if (step->key.len > LIMIT_KEY_BYTES || step->value.len > TXN_BYTES_MAX)
        return ERR_TOO_LARGE;
    int code = buf_reserve(out, sizeof(head) + step->key.len + step->value.len);
    if (code != 0)
        return code;
    le16enc(head + 2, (uint16_t)step->key.len);
    le32enc(head + 4, (uint32_t)step->value.len);
    le64enc(head + 8, step->number);
    le64enc(head + 16, step->lease);
    le64enc(head + 24, step->ttl_ms);
    buf_append(out, head, sizeof(head));
    buf_append(out, step->key.data, step->key.len);
    return buf_append(out, step->value.data, step->value.len);
}

/* This is also safe for bytes that were not checked: it stops at a malformed step. */
bool txn_step_next(struct slice *rest, struct txn_step *step)
{
    struct reader r = reader_of(*rest);
    uint8_t part = reader_u8(&r), kind = reader_u8(&r);
    size_t key_len = reader_u16(&r), value_len = reader_u32(&r);
    step->number = reader_u64(&r);
    step->lease = reader_u64(&r);
    step->ttl_ms = reader_u64(&r);
    step->key = reader_bytes(&r, key_len);
    step->value = reader_bytes(&r, value_len);
    if (r.failed || part >= TXN_PARTS || kind == 0 || kind >= TXN_KINDS)
        return false;
    step->part = (enum txn_part)part;
    step->kind = (enum txn_kind)kind;
    *rest = slice_of(r.at, r.left);
    return true;
}

struct txn_step txn_step_at(struct slice steps, uint32_t position, char name[TXN_NAME_BYTES])
{
    struct txn_step step = {0}, next;
    uint32_t counts[TXN_PARTS] = {0};
    for (uint32_t i = 0; i <= position && txn_step_next(&steps, &next); i++) {
        step = next;
        counts[step.part]++;
    }
    snprintf(name, TXN_NAME_BYTES, "%s[%u]", part_names[step.part],
             counts[step.part] > 0 ? counts[step.part] - 1 : 0);
    return step;
}

/* ---- the rules ---- */

static const char *step_flaw(const struct txn_step *s)
{
    unsigned traits = kinds[s->kind].traits;
    if (!(traits & CONDITION) != (s->part >= TXN_THEN))
        return traits & CONDITION ? "an operation is expected" : "a condition is expected";
    if ((traits & NEEDS_KEY) && s->key.len == 0)
        return "the key is empty";
    if (s->key.len > LIMIT_KEY_BYTES || ((traits & HAS_BOUNDS) && s->value.len > LIMIT_KEY_BYTES))
        return "the key is too long";
    if (s->value.len > LIMIT_VALUE_BYTES_CEILING)
        return "the value is too long";
    if ((s->key.len > 0 && !(traits & (NEEDS_KEY | HAS_BOUNDS))) ||
        (s->value.len > 0 && !(traits & HAS_VALUE)) || (s->number != 0 && !(traits & HAS_NUMBER)) ||
        (s->lease != 0 && !(traits & HAS_LEASE)) || (s->ttl_ms != 0 && !(traits & HAS_TTL)))
        return "it has a field that does not belong to its kind";
    if (s->lease != 0 && s->ttl_ms != 0)
        return "a key can have a ttl or a lease, but not both";
    if (s->ttl_ms > LEASE_TTL_MAX_MS || (s->kind == TXN_GRANT && s->ttl_ms == 0))
        return "the ttl is out of range";
    return NULL;
}

struct written {
    struct slice key;
    uint32_t position; /* in its branch */
};

static int by_key(const void *one, const void *other)
{
    const struct written *a = one, *b = other;
    int order = slice_compare(a->key, b->key);
    return order != 0 ? order : a->position < b->position ? -1 : 1;
}

static int check_repeats(enum txn_part part, struct written *keys, uint32_t count, struct err *err)
{
    if (count > 1)
        qsort(keys, count, sizeof(*keys), by_key);
    for (uint32_t i = 1; i < count; i++) {
        if (slice_compare(keys[i - 1].key, keys[i].key) == 0) {
            return err_set(err, ERR_BAD_REQUEST,
                           "%s[%u]: the key is also written by %s[%u]; a transaction may write a "
                           "key only once",
                           part_names[part], keys[i].position, part_names[part],
                           keys[i - 1].position);
        }
    }
    return 0;
}

/* Checks the steps of one part at the beginning of `*rest`, and advances past them. */
static int check_part(struct slice *rest, enum txn_part part, uint32_t *count, bool *alone,
                      struct err *err)
{
    struct written keys[TXN_STEPS_MAX];
    struct txn_step s;
    uint32_t written = 0, most = part == TXN_FENCE ? TXN_FENCES_MAX : TXN_STEPS_MAX;
    bool nothing = false;
    for (struct slice next = *rest; txn_step_next(&next, &s) && s.part == part; *rest = next) {
        const char *flaw = step_flaw(&s);
        nothing |= s.kind == TXN_NOTHING;
        if (!flaw && nothing && (part != TXN_ELSE || *count > 0))
            flaw = "only an empty else branch may be marked as empty";
        if (flaw)
            return err_set(err, ERR_BAD_REQUEST, "%s[%u]: %s", part_names[part], *count, flaw);
        if (*count == most)
            return err_set(err, ERR_BAD_REQUEST, "%s: more than %u items", part_names[part], most);
        if (kinds[s.kind].traits & WRITES_KEY)
            keys[written++] = (struct written){s.key, *count};
        *alone |= (kinds[s.kind].traits & ALONE) != 0;
        ++*count;
    }
    return check_repeats(part, keys, written, err);
}

int txn_check(struct slice steps, struct err *err)
{
    uint32_t counts[TXN_PARTS] = {0};
    bool alone = false;
    if (steps.len > TXN_BYTES_MAX)
        return err_set(err, ERR_BAD_REQUEST, "the transaction has more than %d bytes",
                       TXN_BYTES_MAX);
    if (steps.len == 0)
        return err_set(err, ERR_BAD_REQUEST, "the transaction has no conditions and no operations");
    for (enum txn_part part = 0; part < TXN_PARTS; part++) {
        int code = check_part(&steps, part, &counts[part], &alone, err);
        if (code != 0)
            return code;
    }
    if (steps.len > 0)
        return err_set(err, ERR_BAD_REQUEST, "a step of the transaction is malformed or misplaced");
    if (alone && (counts[TXN_THEN] != 1 || counts[TXN_IF] + counts[TXN_ELSE] > 0)) {
        return err_set(err, ERR_BAD_REQUEST,
                       "a range delete or a call on a lease cannot be combined with other steps");
    }
    return 0;
}

/* ---- what a transaction does ---- */

bool txn_step_writes_key(const struct txn_step *step)
{
    return kinds[step->kind].traits & WRITES_KEY;
}

bool txn_only_reads(struct slice steps)
{
    struct txn_step s;
    while (txn_step_next(&steps, &s))
        if (kinds[s.kind].traits & (WRITES_KEY | ALONE))
            return false;
    return true;
}

uint32_t txn_rows(struct slice steps)
{
    struct txn_step s;
    uint32_t rows = 0;
    for (int i = 0; i < TXN_FENCES_MAX + 3 * TXN_STEPS_MAX && txn_step_next(&steps, &s); i++)
        rows += kinds[s.kind].rows + (s.lease != 0 || s.ttl_ms != 0 ? LEASE_ROWS : 0);
    return rows < 2 * TXN_RANGE_ROWS ? rows : 2 * TXN_RANGE_ROWS;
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

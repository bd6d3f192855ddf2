/*
 * The rules that the steps of a transaction must obey.
 *
 * To find a key that is written twice, each branch of a nested transaction is given a scope. The
 * scopes of transaction n are 2n and 2n + 1, and scope 0 is the outermost branch. Two steps exclude
 * each other if they lie in different branches of the innermost transaction that contains both.
 */
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/kv/index/index.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/lease/places.h"
#include "lib/kv/txn/txn_internal.h"

#define ADVANCE_MAX (UINT64_C(1) << 52) /* later versions must still be exact in JSON */

/* Bounds the time of a check. A key may lie in the spans of 16 deletes, which is all that etcd's API admits. */
enum { PAIRS_MAX = 16 * LIMIT_LONG_STEPS };
static_assert(TXN_STEPS_MAX * TXN_STEPS_MAX <= PAIRS_MAX, "only a long transaction can have more");

struct written {
    struct span span;
    uint32_t position; /* of the step of the outermost branch that it is, or lies in */
    uint32_t order;    /* among all steps of that branch */
    uint32_t scope;
    bool deletes;
};

/* The state of checking one part of the outermost level. */
struct part_check {
    uint32_t steps_max, bytes_max;
    enum txn_part part;
    uint32_t position; /* of its present step */
    uint32_t steps;    /* at all levels */
    bool alone, fenced;
    uint32_t renewals;
    struct err *err;

    /* The steps that write one key fill `writes` from the front, and TXN_CLEAR from the back. */
    uint32_t keys, clears;
    struct written *writes; /* has space for steps_max */
    uint32_t nested;        /* transactions, including the outermost one */
    uint32_t *parents;      /* the scope in which each lies */
};

static int refuse(const struct part_check *c, int code, const char *flaw)
{
    return err_set(c->err, code, "%s[%u]: %s", txn_part_names[c->part], c->position, flaw);
}

/* ---- one step ---- */

static bool has_foreign_field(const struct txn_step *s)
{
    const struct txn_traits *t = &txn_traits[s->kind];
    bool compares = s->kind == TXN_COMPARE;
    if (compares && (s->field == FIELD_VALUE ? s->number != 0 : s->value.len > 0))
        return true;
    return (s->key.len > 0 && !(t->has & (NEEDS_KEY | HAS_BOUNDS | HAS_HOME))) ||
           (s->end.len > 0 && !(t->has & HAS_SPAN)) ||
           (s->value.len > 0 && (!(t->has & HAS_VALUE) || (s->flags & TXN_KEEP_VALUE))) ||
           (s->number != 0 && !(t->has & HAS_NUMBER)) || (s->lease != 0 && !(t->has & HAS_LEASE)) ||
           (s->ttl_ms != 0 && !(t->has & HAS_TTL)) || (s->flags & ~t->flags) ||
           ((s->flags & TXN_KEEP_LEASE) && (s->lease != 0 || s->ttl_ms != 0)) ||
           ((s->flags & TXN_INHERIT_LEASE) && s->lease != 0) ||
           (s->field != FIELD_KEY) != compares || (s->relation != TXN_EQUAL && !compares);
}

static const char *step_flaw(const struct txn_step *s, bool is_long)
{
    unsigned has = txn_traits[s->kind].has;
    struct auth_change change;
    struct index_definition index;
    if (!(has & CONDITION) != (s->part >= TXN_THEN))
        return has & CONDITION ? "an operation is expected" : "a condition is expected";
    if ((has & NEEDS_KEY) && s->key.len == 0)
        return "the key is empty";
    if (s->key.len > (has & HAS_SPAN ? SPAN_BOUND_BYTES : LIMIT_KEY_BYTES) ||
        s->end.len > SPAN_BOUND_BYTES || ((has & HAS_BOUNDS) && s->value.len > LIMIT_KEY_BYTES))
        return "the key is too long";
    if (s->value.len > LIMIT_VALUE_BYTES_CEILING && !(is_long && s->kind == TXN_NESTED))
        return "the value is too long";
    if (has_foreign_field(s))
        return "it has a field that does not belong to its kind";
    if (s->lease != 0 && s->ttl_ms != 0 && s->kind != TXN_GRANT)
        return "a key can have a ttl or a lease, but not both";
    if (s->kind == TXN_GRANT ? s->ttl_ms == 0 || s->ttl_ms > LEASE_TTL_CEILING_MS
                             : s->ttl_ms > LEASE_TTL_MAX_MS)
        return "the ttl is out of range";
    if (s->kind == TXN_RANGE && !txn_range_valid(s->value))
        return "the options of the range are malformed";
    if (s->kind == TXN_ADVANCE && s->number > ADVANCE_MAX)
        return "the version must be at most 2^52";
    if (s->kind == TXN_AUTH && !auth_change_decode(s->value, &change))
        return "the change to users or roles is malformed";
    if (s->kind == TXN_INDEX && !index_step_decode(s, &index))
        return "the definition of the secondary index is malformed";
    if (s->kind == TXN_KEEP_PLACES && !places_valid(s->value))
        return "the list of waiters is malformed";
    return nullptr;
}

static int check_nested(struct part_check *c, struct slice steps, uint32_t scope, unsigned depth);

/* `first` says that no step of its part comes before it, and `*nothing` that one was TXN_NOTHING. */
static int check_step(struct part_check *c, const struct txn_step *s, uint32_t scope,
                      unsigned depth, bool first, bool *nothing)
{
    unsigned most = c->part == TXN_FENCE ? TXN_FENCES_MAX : c->steps_max;
    unsigned has = txn_traits[s->kind].has;
    const char *flaw = step_flaw(s, c->steps_max > TXN_STEPS_MAX);
    *nothing |= s->kind == TXN_NOTHING;
    if (!flaw && *nothing && (s->part != TXN_ELSE || !first))
        flaw = "only an empty else branch may be marked as empty";
    if (!flaw && depth > 0 && (s->part == TXN_FENCE || (has & ALONE)))
        flaw = "a step of this kind cannot be nested";
    if (!flaw && s->kind == TXN_AUTH && c->fenced)
        flaw = "a change to users or roles cannot have fences";
    c->fenced |= s->part == TXN_FENCE;
    if (flaw)
        return refuse(c, ERR_BAD_REQUEST, flaw);
    if (c->steps++ == most)
        return err_set(c->err, ERR_TOO_LARGE, "%s: more than %u items", txn_part_names[c->part],
                       most);
    c->alone |= (has & ALONE) != 0;
    if (s->kind == TXN_RENEW && s->part == TXN_THEN)
        c->renewals++;
    if (has & WRITES) {
        size_t at = s->kind == TXN_CLEAR ? c->steps_max - ++c->clears : c->keys++;
        c->writes[at] =
            (struct written){txn_span_of(s), c->position, c->steps, scope, s->kind == TXN_DELETE};
    }
    return s->kind == TXN_NESTED ? check_nested(c, s->value, scope, depth + 1) : 0;
}

static int check_nested(struct part_check *c, struct slice steps, uint32_t scope, unsigned depth)
{
    uint32_t number = c->nested++;
    struct txn_step s;
    bool nothing = false;
    if (depth > TXN_DEPTH_MAX)
        return refuse(c, ERR_TOO_LARGE, "transactions are nested too deeply");
    c->parents[number] = scope;
    for (enum txn_part last = TXN_FENCE; steps.len > 0; last = s.part) {
        if (!txn_step_next(&steps, &s) || s.part < last)
            return refuse(c, ERR_BAD_REQUEST, "a nested step is malformed or misplaced");
        int code =
            check_step(c, &s, 2 * number + (s.part == TXN_ELSE), depth, s.part != last, &nothing);
        if (code != 0)
            return code;
    }
    return 0;
}

/* ---- keys that are written twice ---- */

/* A transaction has a higher number than those that contain it. */
static bool exclusive(const struct part_check *c, uint32_t a, uint32_t b)
{
    while (a / 2 != b / 2) {
        if (a > b)
            a = c->parents[a / 2];
        else
            b = c->parents[b / 2];
    }
    return a != b;
}

static int check_pair(const struct part_check *c, const struct written *a, const struct written *b)
{
    const char *part = txn_part_names[c->part];
    if (exclusive(c, a->scope, b->scope))
        return 0;
    return err_set(c->err, ERR_CONFLICT,
                   "%s[%u]: the key is also written by %s[%u]; a transaction may write a key only "
                   "once",
                   part, (a->order > b->order ? a : b)->position, part,
                   (a->order > b->order ? b : a)->position);
}

static int by_key(const void *one, const void *other)
{
    const struct written *a = one, *b = other;
    int order = slice_compare(a->span.key, b->span.key);
    return order != 0 ? order : (int)a->order - (int)b->order;
}

/* Returns the first of the sorted keys that is not below the span or, if `beyond`, is above it. */
static size_t bound(const struct part_check *c, struct span span, bool beyond)
{
    size_t low = 0, high = c->keys;
    while (low < high) {
        size_t middle = (low + high) / 2;
        struct slice key = c->writes[middle].span.key;
        if (slice_compare(key, span.key) < 0 || (beyond && span_has(span, key)))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Writes of one key exclude each other if each excludes the next in the order of steps. */
static int check_repeats(struct part_check *c)
{
    struct written *w = c->writes;
    size_t pairs = 0;
    int code = 0;
    if (c->keys > 1)
        qsort(w, c->keys, sizeof(*w), by_key);
    for (size_t i = 1; i < c->keys && code == 0; i++)
        if (span_has(w[i - 1].span, w[i].span.key))
            code = check_pair(c, &w[i - 1], &w[i]);
    for (size_t clear = c->steps_max - c->clears; clear < c->steps_max && code == 0; clear++) {
        const size_t first = bound(c, w[clear].span, false), end = bound(c, w[clear].span, true);
        pairs += end - first;
        if (pairs > PAIRS_MAX)
            return err_set(c->err, ERR_TOO_LARGE, "%s: too many operations concern the same keys",
                           txn_part_names[c->part]);
        for (size_t i = first; i < end && code == 0; i++)
            code = w[i].deletes ? 0 : check_pair(c, &w[clear], &w[i]);
    }
    return code;
}

/* ---- the outermost level ---- */

/* Checks the steps of one part at the beginning of `*rest`, and advances past them. */
static int check_part(struct part_check *c, struct slice *rest, enum txn_part part)
{
    struct txn_step s;
    bool nothing = false;
    c->part = part;
    c->position = c->steps = c->keys = c->clears = 0;
    c->nested = 1;
    for (struct slice next = *rest; txn_step_next(&next, &s) && s.part == part; *rest = next) {
        int code = check_step(c, &s, 0, 0, c->position == 0, &nothing);
        if (code != 0)
            return code;
        c->position++;
    }
    return check_repeats(c);
}

static int check_all(struct part_check c, struct slice steps, struct err *err)
{
    uint32_t counts[TXN_PARTS];
    c.err = err;
    if (steps.len > c.bytes_max)
        return err_set(err, ERR_TOO_LARGE, "the transaction has more than %u bytes", c.bytes_max);
    if (steps.len == 0)
        return err_set(err, ERR_BAD_REQUEST, "the transaction has no conditions and no operations");
    for (enum txn_part part = 0; part < TXN_PARTS; part++) {
        int code = check_part(&c, &steps, part);
        if (code != 0)
            return code;
        counts[part] = c.position;
    }
    if (steps.len > 0)
        return err_set(err, ERR_BAD_REQUEST, "a step of the transaction is malformed or misplaced");
    uint32_t allowed = c.renewals > 1 ? c.renewals : 1;
    if (c.alone && (counts[TXN_THEN] != allowed || counts[TXN_IF] + counts[TXN_ELSE] > 0)) {
        return err_set(err, ERR_BAD_REQUEST,
                       "a range delete or a call on a lease cannot be combined with other steps");
    }
    return 0;
}

int txn_check(struct slice steps, struct err *err)
{
    struct written writes[TXN_STEPS_MAX];
    uint32_t parents[TXN_STEPS_MAX + 1];
    const struct part_check c = {TXN_STEPS_MAX, TXN_BYTES_MAX, .writes = writes,
                                 .parents = parents};
    return check_all(c, steps, err);
}

int txn_check_long(struct slice steps, struct err *err)
{
    if (!txn_is_long(steps))
        return txn_check(steps, err);
    const struct part_check c = {LIMIT_LONG_STEPS, TXN_LONG_BYTES_MAX,
                                 .writes = mem_alloc(LIMIT_LONG_STEPS * sizeof(*c.writes)),
                                 .parents = mem_alloc((LIMIT_LONG_STEPS + 1) * sizeof(*c.parents))};
    int code = check_all(c, steps, err);
    mem_free(c.writes);
    mem_free(c.parents);
    return code;
}

/* The steps of each kind of write; see steps.h. */
#include "lib/api/steps.h"

#include <inttypes.h>
#include <stdio.h>

#include "lib/base/limit_hit.h"
#include "lib/kv/lease/lease.h"

enum { WHERE_BYTES = 32 };

struct builder {
    uint64_t value_bytes_max;
    bool via_etcd;
    struct buf *out; /* NULL: the steps are only checked */
    struct api_error *error;
    bool named; /* the client wrote the steps itself, so errors name them */
    uint32_t counts[TXN_PARTS];
};

static int bad(struct builder *b, const char *where, const char *what)
{
    return api_error_set(b->error, ERR_BAD_REQUEST, OUTCOME_NOT_APPLIED, "%s%s", where, what);
}

/* ---- one step ---- */

/* Returns the beginning of a message about the next step of a part. */
static const char *where_of(const struct builder *b, enum txn_part part, char out[WHERE_BYTES])
{
    if (!b->named && part != TXN_FENCE)
        return "";
    snprintf(out, WHERE_BYTES, "%s[%" PRIu32 "]: ", txn_part_names[part], b->counts[part]);
    return out;
}

static bool has_keep_lease(const struct txn_step *step)
{
    return step->kind == TXN_ADD && api_is_keep_lease(step->lease);
}

static int append(struct buf *out, const struct txn_step *step)
{
    struct txn_step encoded = *step;
    if (has_keep_lease(step)) {
        encoded.lease += step->ttl_ms;
        encoded.ttl_ms = 0;
    }
    return txn_step_append(out, &encoded);
}

static const char *flaw_of(const struct builder *b, const struct txn_step *step)
{
    bool has_key = step->kind != TXN_NOTHING && step->kind < TXN_NESTED;
    if (has_key && step->key.len == 0)
        return "the key is empty";
    if (b->via_etcd) /* there, an id that no lease can have is merely not found */
        return nullptr;
    if (step->kind == TXN_GRANT && step->lease > INT64_MAX)
        return "the id of a lease must be positive";
    if (step->lease != 0 && step->ttl_ms != 0 && !has_keep_lease(step))
        return "'ttl' and 'lease' cannot be combined";
    if (step->lease == 0 && (step->kind == TXN_RENEW || step->kind == TXN_REVOKE))
        return "'lease' must be the id of a lease";
    if ((step->ttl_ms != 0 || step->kind == TXN_GRANT) &&
        (step->ttl_ms < LEASE_TTL_MIN_MS || step->ttl_ms > LEASE_TTL_MAX_MS))
        return "'ttl' must be from 1s to 30 days (720h)";
    if (step->kind == TXN_VERSION && step->number > API_NUMBER_MAX)
        return "'version' must be below 2^53";
    return nullptr;
}

static int add(struct builder *b, const struct txn_step *step)
{
    const char *flaw = flaw_of(b, step);
    char where[WHERE_BYTES];
    if (flaw)
        return bad(b, where_of(b, step->part, where), flaw);
    bool has_span = step->kind == TXN_COMPARE || step->kind == TXN_RANGE || step->kind == TXN_CLEAR;
    bool has_value = step->kind == TXN_PUT || step->kind == TXN_VALUE || step->kind == TXN_COMPARE;
    if (!has_span && step->key.len > LIMIT_KEY_BYTES) {
        return api_error_too_large(b->error, OUTCOME_NOT_APPLIED, LIMIT_KEY_BYTES, step->key.len,
                                   "%sa key may have at most %d bytes",
                                   where_of(b, step->part, where), LIMIT_KEY_BYTES);
    }
    if (has_value && step->value.len > b->value_bytes_max) {
        limit_hit(HIT_VALUE_SIZE);
        return api_error_too_large(b->error, OUTCOME_NOT_APPLIED, b->value_bytes_max,
                                   step->value.len, "%sthe value is too large",
                                   where_of(b, step->part, where));
    }
    b->counts[step->part]++;
    if (b->out && append(b->out, step) != 0) {
        return api_error_too_large(b->error, OUTCOME_NOT_APPLIED, TXN_BYTES_MAX,
                                   b->out->len + step->key.len + step->value.len,
                                   "the value and the keys of the fences are too large in total");
    }
    return 0;
}

/* ---- the kinds of request ---- */

static int add_fences(struct builder *b, const struct api_request *q)
{
    int code = 0;
    if (q->fence_count > TXN_FENCES_MAX) {
        return api_error_too_large(b->error, OUTCOME_NOT_APPLIED, TXN_FENCES_MAX, q->fence_count,
                                   "a write may have at most %d fences", TXN_FENCES_MAX);
    }
    for (size_t i = 0; code == 0 && i < q->fence_count; i++) {
        code = add(b, &(struct txn_step){TXN_FENCE, TXN_VERSION, .key = q->fences[i].key,
                                         .number = q->fences[i].version});
    }
    return code;
}

/* Adds the condition of a write of one key, and then the write. */
static int add_write(struct builder *b, const struct api_request *q, enum txn_kind kind)
{
    struct txn_step write = {TXN_THEN, kind, .key = q->key};
    int code = 0;
    if (q->condition.kind != CONDITION_NONE) {
        uint64_t version = q->condition.kind == CONDITION_VERSION ? q->condition.version : 0;
        code = add(b, &(struct txn_step){TXN_IF, TXN_VERSION, .key = q->key, .number = version});
    }
    if (kind == TXN_PUT)
        write.value = q->value;
    if (kind == TXN_ADD)
        write.number = (uint64_t)q->addend;
    if (kind != TXN_DELETE) {
        write.lease = q->lease;
        write.ttl_ms = q->ttl_ms;
    }
    return code ? code : add(b, &write);
}

static int add_lock(struct builder *b, const struct api_request *q)
{
    if (q->condition.kind != CONDITION_ABSENT)
        return bad(b, "", "'wait' needs the condition that the key is absent (If-None-Match: *)");
    if (q->lease == 0 && q->ttl_ms == 0)
        return bad(b, "", "'wait' needs 'ttl' or 'lease', so that the lock ends with its holder");
    if (q->wait_ms > API_LOCK_WAIT_MAX_MS)
        return bad(b, "", "'wait' must be at most 10m");
    return add_write(b, q, TXN_PUT);
}

static int add_batch(struct builder *b, struct slice writes)
{
    struct command_write w;
    int code = 0;
    while (code == 0 && command_write_next(&writes, &w)) {
        code = add(b, &(struct txn_step){TXN_THEN, w.op == COMMAND_PUT ? TXN_PUT : TXN_DELETE,
                                         .key = w.key, .value = w.value});
    }
    return code;
}

bool api_range_is_explicit(const struct api_scan *range)
{
    const struct slice bounds[] = {range->prefix, range->start, range->end};
    bool any = false;
    for (int i = 0; i < 3; i++) {
        if (bounds[i].data && bounds[i].len == 0)
            return false;
        any |= bounds[i].len > 0;
    }
    return any;
}

/* Adds the step of a range delete. Its range is the intersection of the prefix and the bounds, as
 * for a scan. */
static int add_range(struct builder *b, const struct api_scan *range)
{
    const struct slice bounds[] = {range->prefix, range->start, range->end};
    static const char *const names[] = {"prefix", "start", "end"};
    uint8_t space[LIMIT_KEY_BYTES];
    for (int i = 0; i < 3; i++) {
        if (bounds[i].len > LIMIT_KEY_BYTES) {
            return api_error_set(b->error, ERR_BAD_REQUEST, OUTCOME_NOT_APPLIED,
                                 "%s: a key may have at most %d bytes", names[i], LIMIT_KEY_BYTES);
        }
    }
    if (!api_range_is_explicit(range))
        return bad(b, "",
                   "give 'prefix', 'start' or 'end', and none that is empty; to delete all keys, "
                   "give one zero byte as 'start' (start=%00)");
    struct slice from = range->start, to = range->end, beyond = prefix_end(range->prefix, space);
    if (slice_compare(range->prefix, from) > 0)
        from = range->prefix;
    if (beyond.len > 0 && (to.len == 0 || slice_compare(beyond, to) < 0))
        to = beyond;
    if (to.len > 0 && slice_compare(from, to) > 0)
        from = to;
    return add(b, &(struct txn_step){TXN_THEN, TXN_DELETE_RANGE, .key = from, .value = to});
}

static int check_totals(struct builder *b, const struct txn_step *steps, size_t count)
{
    uint64_t counts[TXN_PARTS] = {}, bytes = 0;
    for (size_t i = 0; i < count; i++) {
        counts[steps[i].part]++;
        bytes += steps[i].key.len + steps[i].value.len;
    }
    if (counts[TXN_IF] + counts[TXN_THEN] == 0)
        return bad(b, "", "the transaction has nothing in 'if' or 'then'");
    if (counts[TXN_IF] == 0 && counts[TXN_ELSE] > 0)
        return bad(b, "", "'else' needs a condition in 'if'");
    for (enum txn_part part = TXN_IF; part < TXN_PARTS; part++) {
        if (counts[part] > TXN_STEPS_MAX) {
            return api_error_too_large(b->error, OUTCOME_NOT_APPLIED, TXN_STEPS_MAX, counts[part],
                                       "'%s' may have at most %d elements", txn_part_names[part],
                                       TXN_STEPS_MAX);
        }
    }
    if (bytes > LIMIT_BATCH_BYTES) {
        return api_error_too_large(b->error, OUTCOME_NOT_APPLIED, LIMIT_BATCH_BYTES, bytes,
                                   "the keys and values in the transaction are too large in total");
    }
    return 0;
}

static int add_txn(struct builder *b, const struct txn_step *steps, size_t count)
{
    int code = check_totals(b, steps, count);
    b->named = true;
    for (enum txn_part part = TXN_IF; part < TXN_PARTS; part++)
        for (size_t i = 0; code == 0 && i < count; i++)
            if (steps[i].part == part)
                code = add(b, &steps[i]);
    return code;
}

static int add_alone(struct builder *b, struct txn_step step)
{
    step.part = TXN_THEN;
    return add(b, &step);
}

static int add_index(struct builder *b, const struct api_request *q)
{
    struct err err;
    int code = q->op == API_INDEX_CREATE ? index_create_append(b->out, &q->index, &err)
                                         : index_drop_append(b->out, q->index.name, &err);
    return code ? bad(b, "", err.text) : 0;
}

static int add_request(struct builder *b, const struct api_request *q)
{
    switch (q->op) {
    case API_PUT: return add_write(b, q, TXN_PUT);
    case API_DELETE: return add_write(b, q, TXN_DELETE);
    case API_ADD: return add_write(b, q, TXN_ADD);
    case API_LOCK: return add_lock(b, q);
    case API_BATCH: return add_batch(b, q->batch.writes);
    case API_DELETE_RANGE: return add_range(b, &q->scan);
    case API_TXN: return add_txn(b, q->txn.steps, q->txn.count);
    case API_COMPACT:
        return add_alone(b, (struct txn_step){.kind = TXN_COMPACT, .number = q->version});
    case API_ADVANCE:
        return add_alone(b, (struct txn_step){.kind = TXN_ADVANCE, .number = q->version});
    case API_LEASE_GRANT:
        return add_alone(
            b, (struct txn_step){
                   .kind = TXN_GRANT, .key = q->key, .lease = q->lease, .ttl_ms = q->ttl_ms});
    case API_LEASE_RENEW:
        return add_alone(b, (struct txn_step){.kind = TXN_RENEW, .lease = q->lease});
    case API_LEASE_REVOKE:
        return add_alone(b, (struct txn_step){.kind = TXN_REVOKE, .lease = q->lease});
    case API_INDEX_CREATE:
    case API_INDEX_DROP: return add_index(b, q);
    default: return bad(b, "", "this request is not a transaction");
    }
}

int api_steps_build(const struct api_request *q, uint64_t value_bytes_max, struct buf *steps,
                    struct api_error *e)
{
    struct builder b = {
        .value_bytes_max = value_bytes_max, .via_etcd = q->via_etcd, .out = steps, .error = e};
    struct err err;
    buf_init(steps, TXN_BYTES_MAX);
    int code = add_fences(&b, q);
    code = code ? code : add_request(&b, q);
    if (code == 0 && txn_check(slice_of(steps->data, steps->len), &err) != 0)
        code = bad(&b, "", err.text);
    return code;
}

int api_steps_check(const struct api_request *q, struct slice steps, uint64_t value_bytes_max,
                    struct api_error *e)
{
    struct builder b = {.value_bytes_max = value_bytes_max, .via_etcd = q->via_etcd, .error = e};
    struct txn_step step;
    struct err err;
    int code = 0;
    for (struct txn_walk walk = {.rest = {steps}}; code == 0 && txn_walk_next(&walk, &step);)
        code = step.packed ? bad(&b, "", "only the log may have packed steps") : add(&b, &step);
    if (code == 0 && q->op != API_COMMAND && txn_check_long(steps, &err) != 0)
        code = api_error_from(e, &err, OUTCOME_NOT_APPLIED);
    return code;
}

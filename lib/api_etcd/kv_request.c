/* Validates the requests of the KV service, and translates them into queries and steps. */
#include <stdlib.h>
#include <sys/param.h>

#include "lib/api_etcd/errors_internal.h"
#include "lib/api_etcd/kv_messages.h"
#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"

static int refuse(enum etcd_error error, struct err *err)
{
    return err_set(err, ERR_BAD_REQUEST, "%s", etcd_errors[error].text);
}

/* ---- operations ---- */

int etcd_range_query(struct slice request, struct range_query *query, bool *serializable,
                     struct err *err)
{
    static const enum row_field orders[] = {[ETCD_SORT_BY_KEY] = FIELD_KEY,
                                            [ETCD_SORT_BY_VERSION] = FIELD_WRITES,
                                            [ETCD_SORT_BY_CREATE] = FIELD_CREATED,
                                            [ETCD_SORT_BY_MOD] = FIELD_VERSION,
                                            [ETCD_SORT_BY_VALUE] = FIELD_VALUE};
    struct etcd_range_request r = {};
    int code = protobuf_decode(request, &etcd_range_request_message, &r, err);
    if (code != 0)
        return code;
    if (r.key.len == 0)
        return refuse(ETCD_EMPTY_KEY, err);
    if ((uint64_t)r.sort_order > ETCD_SORT_DESCEND || (uint64_t)r.sort_target > ETCD_SORT_BY_VALUE)
        return refuse(ETCD_INVALID_SORT, err);
    *query = (struct range_query){.span = span_of(r.key, r.range_end),
                                  .at = r.revision > 0 ? (kv_version)r.revision : 0,
                                  .limit = r.limit > 0 ? (uint64_t)r.limit : 0,
                                  .min_version = r.min_mod_revision,
                                  .max_version = r.max_mod_revision,
                                  .min_created = r.min_create_revision,
                                  .max_created = r.max_create_revision,
                                  .order = orders[r.sort_target],
                                  .descending = r.sort_order == ETCD_SORT_DESCEND,
                                  .keys_only = r.keys_only,
                                  .count_only = r.count_only};
    *serializable = r.serializable;
    return 0;
}

int etcd_put_step(struct slice request, struct txn_step *step, struct err *err)
{
    struct etcd_put_request r = {};
    int code = protobuf_decode(request, &etcd_put_request_message, &r, err);
    if (code != 0)
        return code;
    if (r.key.len == 0)
        return refuse(ETCD_EMPTY_KEY, err);
    if (r.ignore_value && r.value.len > 0)
        return refuse(ETCD_VALUE_PROVIDED, err);
    if (r.ignore_lease && r.lease != 0)
        return refuse(ETCD_LEASE_PROVIDED, err);
    if (r.key.len > LIMIT_KEY_BYTES) {
        return err_set(err, ERR_BAD_REQUEST, "the key has %zu bytes, but a key may have at most %d",
                       r.key.len, LIMIT_KEY_BYTES);
    }
    *step = (struct txn_step){.part = TXN_THEN,
                              .kind = TXN_PUT,
                              .key = r.key,
                              .value = r.value,
                              .lease = (uint64_t)r.lease,
                              .flags = (r.prev_kv ? TXN_FORMER : 0U) |
                                       (r.ignore_value ? TXN_KEEP_VALUE : 0U) |
                                       (r.ignore_lease ? TXN_KEEP_LEASE : 0U)};
    return 0;
}

int etcd_delete_step(struct slice request, struct txn_step *step, struct err *err)
{
    struct etcd_delete_range_request r = {};
    int code = protobuf_decode(request, &etcd_delete_range_request_message, &r, err);
    if (code != 0)
        return code;
    if (r.key.len == 0)
        return refuse(ETCD_EMPTY_KEY, err);
    const struct span span = span_of(r.key, r.range_end);
    *step = (struct txn_step){.part = TXN_THEN,
                              .kind = TXN_CLEAR,
                              .key = span.key,
                              .end = span.end,
                              .flags = r.prev_kv ? TXN_FORMER : 0U};
    return 0;
}

/* An operand that belongs to another target counts as 0, or as an empty value. */
static int compare_step(struct slice compare, struct txn_step *step, struct err *err)
{
    static const enum row_field fields[] = {[ETCD_TARGET_VERSION] = FIELD_WRITES,
                                            [ETCD_TARGET_CREATE] = FIELD_CREATED,
                                            [ETCD_TARGET_MOD] = FIELD_VERSION,
                                            [ETCD_TARGET_VALUE] = FIELD_VALUE,
                                            [ETCD_TARGET_LEASE] = FIELD_LEASE};
    static const enum txn_relation relations[] = {[ETCD_COMPARE_EQUAL] = TXN_EQUAL,
                                                  [ETCD_COMPARE_GREATER] = TXN_GREATER,
                                                  [ETCD_COMPARE_LESS] = TXN_LESS,
                                                  [ETCD_COMPARE_NOT_EQUAL] = TXN_UNEQUAL};
    struct etcd_compare c = {};
    int code = protobuf_decode(compare, &etcd_compare_message, &c, err);
    if (code != 0)
        return code;
    if (c.key.len == 0)
        return refuse(ETCD_EMPTY_KEY, err);
    if ((uint64_t)c.target > ETCD_TARGET_LEASE || (uint64_t)c.result > ETCD_COMPARE_NOT_EQUAL)
        return err_set(err, ERR_BAD_REQUEST, "a comparison has an unknown target or result");
    const int64_t numbers[] = {[ETCD_TARGET_VERSION] = c.version,
                               [ETCD_TARGET_CREATE] = c.create_revision,
                               [ETCD_TARGET_MOD] = c.mod_revision,
                               [ETCD_TARGET_LEASE] = c.lease};
    const struct span span = span_of(c.key, c.range_end);
    *step = (struct txn_step){.part = TXN_IF,
                              .kind = TXN_COMPARE,
                              .key = span.key,
                              .end = span.end,
                              .number = (uint64_t)numbers[c.target],
                              .field = fields[c.target],
                              .relation = relations[c.result]};
    if (c.target == ETCD_TARGET_VALUE)
        step->value = c.value;
    return 0;
}

/* ---- transactions ---- */

/* The transaction, or the nested one, that is being translated. */
struct level {
    struct etcd_txn_steps *whole;
    uint64_t ops_max; /* in each of its three lists */
    unsigned depth;
};

static int appended(int code, struct err *err)
{
    return code ? refuse(ETCD_REQUEST_TOO_LARGE, err) : 0;
}

static int add_txn(const struct level *l, struct slice request, struct err *err);

static int add_range(const struct level *l, enum txn_part part, struct slice request,
                     struct err *err)
{
    struct range_query query;
    bool serializable;
    int code = etcd_range_query(request, &query, &serializable, err);
    if (code != 0)
        return code;
    l->whole->serializable &= serializable;
    if (query.at > l->whole->newest)
        l->whole->newest = query.at;
    return appended(txn_range_append(&l->whole->steps, part, &query), err);
}

/* It may have `ops_left` elements in each list. */
static int add_nested(const struct level *l, enum txn_part part, struct slice request,
                      uint64_t ops_left, struct err *err)
{
    struct buf *steps = &l->whole->steps;
    const size_t offset = steps->len;
    int code = appended(txn_step_append(steps, &(struct txn_step){part, .kind = TXN_NESTED}), err);
    code = code ? code : add_txn(&(struct level){l->whole, ops_left, l->depth + 1}, request, err);
    if (code == 0)
        txn_nested_close(steps, offset);
    return code;
}

static int add_op(const struct level *l, enum txn_part part, struct slice message,
                  uint64_t ops_left, struct err *err)
{
    struct etcd_request_op op = {};
    struct txn_step step;
    int code = protobuf_decode(message, &etcd_request_op_message, &op, err);
    if (code != 0)
        return code;
    l->whole->serializable &= op.which == ETCD_OP_RANGE;
    switch (op.which) {
    case ETCD_OP_RANGE: return add_range(l, part, op.request_range, err);
    case ETCD_OP_PUT: code = etcd_put_step(op.request_put, &step, err); break;
    case ETCD_OP_DELETE_RANGE: code = etcd_delete_step(op.request_delete_range, &step, err); break;
    case ETCD_OP_TXN: return add_nested(l, part, op.request_txn, ops_left, err);
    default: return refuse(ETCD_KEY_NOT_FOUND, err); /* etcd's error for an empty operation */
    }
    step.part = part;
    return code ? code : appended(txn_step_append(&l->whole->steps, &step), err);
}

/* As in etcd, the longest list of a transaction is deducted from what those in it may have. */
static int add_txn(const struct level *l, struct slice request, struct err *err)
{
    struct etcd_txn_request r = {};
    struct slice rest, element;
    struct txn_step step;
    int code = protobuf_decode(request, &etcd_txn_request_message, &r, err);
    if (code != 0)
        return code;
    uint64_t longest = r.success > r.failure ? r.success : r.failure;
    longest = r.compare > longest ? r.compare : longest;
    if (longest > l->ops_max) {
        limit_hit(HIT_TXN_OPS);
        return refuse(ETCD_TOO_MANY_OPS, err);
    }
    if (l->depth > TXN_DEPTH_MAX) {
        return err_set(err, ERR_BAD_REQUEST, "transactions may be nested at most %d levels deep",
                       TXN_DEPTH_MAX);
    }
    for (rest = request; code == 0 && protobuf_next(&rest, ETCD_TXN_COMPARE, &element);) {
        code = compare_step(element, &step, err);
        code = code ? code : appended(txn_step_append(&l->whole->steps, &step), err);
    }
    for (rest = request; code == 0 && protobuf_next(&rest, ETCD_TXN_SUCCESS, &element);)
        code = add_op(l, TXN_THEN, element, l->ops_max - longest, err);
    for (rest = request; code == 0 && protobuf_next(&rest, ETCD_TXN_FAILURE, &element);)
        code = add_op(l, TXN_ELSE, element, l->ops_max - longest, err);
    if (code != 0 || r.failure > 0 || l->depth > 0)
        return code;
    /* Without an else branch, a failed comparison would be a refusal. */
    step = (struct txn_step){.part = TXN_ELSE, .kind = TXN_NOTHING};
    return appended(txn_step_append(&l->whole->steps, &step), err);
}

static int by_bytes(const void *one, const void *other)
{
    return slice_compare(*(const struct slice *)one, *(const struct slice *)other);
}

/* A scan also passes keys that have been deleted. Their number differs between members, so applying a
 * transaction cannot charge for them. This bounds how often each of them is passed instead. */
static int check_overlap(struct slice steps, struct err *err)
{
    enum { OVERLAP_MAX = 16 };
    struct slice *starts = nullptr, *ends = nullptr;
    size_t count = 0, bounded = 0, ended = 0, i = 0;
    struct txn_step s;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);) {
        const struct state_scan scan = span_scan(span_of(s.key, s.end));
        if (s.end.len == 0 || (scan.end.len > 0 && slice_compare(scan.start, scan.end) >= 0))
            continue;
        if (!starts) {
            const size_t most = txn_step_count(steps);
            starts = mem_alloc(sizeof(*starts) * 2 * most);
            ends = starts + most;
        }
        starts[count++] = scan.start;
        if (scan.end.len > 0)
            ends[bounded++] = scan.end;
    }
    if (count > OVERLAP_MAX) {
        qsort(starts, count, sizeof(*starts), by_bytes);
        qsort(ends, bounded, sizeof(*ends), by_bytes);
    }
    for (; count > OVERLAP_MAX && i < count && i - ended <= OVERLAP_MAX; i++)
        while (ended < bounded && slice_compare(ends[ended], starts[i]) <= 0)
            ended++;
    mem_free(starts);
    if (i - ended <= OVERLAP_MAX)
        return 0;
    return err_set(err, ERR_BAD_REQUEST,
                   "at most %d ranges of a transaction may cover the same key", OVERLAP_MAX);
}

int etcd_txn_steps(struct slice request, uint32_t ops_max, struct etcd_txn_steps *out,
                   struct err *err)
{
    /* A step is larger than the operation that it encodes. txn_check refuses what only the first bound admits. */
    const size_t overhead = TXN_PARTS * (size_t)ops_max * TXN_STEP_OVERHEAD_BYTES;
    *out = (struct etcd_txn_steps){.serializable = true};
    buf_init(&out->steps, MAX(TXN_BYTES_MAX + (2 << 20), request.len + overhead));
    if (request.len > TXN_BYTES_MAX) /* growing would copy it again */
        buf_reserve(&out->steps, out->steps.max);
    int code = add_txn(&(struct level){out, ops_max, 0}, request, err);
    return code ? code : check_overlap(slice_of(out->steps.data, out->steps.len), err);
}

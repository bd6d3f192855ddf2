/*
 * Decodes the requests of raftkv.proto. The server checks the ranges of most arguments, and how they
 * are combined.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/api/steps.h"
#include "lib/api_grpc/grpc_internal.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/grpc/raftkv_proto.h"

/* ---- fields that several requests have ---- */

static int check_version(const char *name, uint64_t version, struct err *err)
{
    if (version <= API_NUMBER_MAX)
        return 0;
    return err_set(err, ERR_BAD_REQUEST, "%s=%" PRIu64 ": must be a number up to %" PRIu64, name,
                   version, API_NUMBER_MAX);
}

int grpc_take_read_options(struct grpc_exchange *x, uint64_t consistency, uint64_t min_index,
                           struct err *err)
{
    static const enum api_consistency modes[] = {API_CONSISTENCY_DEFAULT, API_LINEARIZABLE,
                                                 API_READ_LEASE, API_STALE};
    if (consistency >= sizeof(modes) / sizeof(modes[0]))
        return err_set(err, ERR_BAD_REQUEST, "consistency %" PRIu64 " is not known", consistency);
    x->call.request.read =
        (struct api_read_options){.consistency = modes[consistency], .min_index = min_index};
    x->call.rows = &grpc_rows;
    return check_version("min_index", min_index, err);
}

static int take_at(struct api_read_options *read, const struct protobuf_optional *at, bool now,
                   struct slice time, struct err *err)
{
    if (at->has && now)
        return err_set(err, ERR_BAD_REQUEST, "at and at_now cannot be combined");
    if (time.len > 0 && (at->has || now))
        return err_set(err, ERR_BAD_REQUEST, "at_time cannot be combined with at or at_now");
    read->has_at = at->has || now || time.len > 0;
    read->at = now ? API_AT_NOW : at->value;
    if (time.len > 0 &&
        (!history_point_parse(time, &read->at) || history_point_is_version(read->at)))
        return err_set(err, ERR_BAD_REQUEST,
                       "at_time must be a time ago such as 10m, or a time of RFC 3339");
    read->at = time.len > 0 ? history_point_anchor(read->at, clock_wall_ms()) : read->at;
    return check_version("at", at->value, err);
}

static int take_session(struct api_session *session, struct slice client, uint64_t seq,
                        struct err *err)
{
    if (client.len == 0 && seq == 0)
        return 0;
    if (!api_client_valid(client))
        return err_set(err, ERR_BAD_REQUEST, "client must be 1 to %d printable characters",
                       COMMAND_CLIENT_BYTES);
    if (seq == 0 || seq > API_NUMBER_MAX)
        return err_set(err, ERR_BAD_REQUEST, "seq must be a number from 1 to %" PRIu64,
                       API_NUMBER_MAX);
    memcpy(session->client, client.data, client.len);
    session->seq = seq;
    return 0;
}

static int take_fences(struct grpc_exchange *x, struct slice message, uint64_t count,
                       struct err *err)
{
    struct api_request *q = &x->call.request;
    struct slice one;
    if (count > TXN_FENCES_MAX)
        return err_set(err, ERR_TOO_LARGE, "a write may have at most %d fences", TXN_FENCES_MAX);
    q->fences = x->fences = mem_calloc(count, sizeof(*x->fences));
    while (q->fence_count < count && protobuf_next(&message, PROTO_FENCES, &one)) {
        struct proto_fence m = {.version = 0};
        if (protobuf_decode(one, &proto_fence, &m, err) != 0)
            return err_prefix(err, "fence[%zu]", q->fence_count);
        x->fences[q->fence_count++] = (struct api_fence){m.key, m.version};
    }
    return 0;
}

int grpc_take_write_options(struct grpc_exchange *x, struct slice message, struct slice client,
                            uint64_t seq, struct err *err)
{
    struct api_session *session = &x->call.request.session;
    struct proto_guards m = {.fences = 0};
    int code = protobuf_decode(message, &proto_guards, &m, err);
    code = code ? code : take_session(session, client, seq, err);
    code = code ? code : check_version("since", m.since.value, err);
    if (code == 0 && m.since.has && seq == 0)
        return err_set(err, ERR_BAD_REQUEST, "since needs client and seq");
    session->has_since = m.since.has;
    session->since = m.since.value;
    return code || m.fences == 0 ? code : take_fences(x, message, m.fences, err);
}

/* A version of 0 means that the key must not exist. */
static int take_condition(struct api_request *q, const struct protobuf_optional *version,
                          bool absent, struct err *err)
{
    bool by_version = version->has && version->value > 0;
    if (by_version && absent)
        return err_set(err, ERR_BAD_REQUEST, "if_version and if_absent cannot be combined");
    if (by_version) {
        q->condition.kind = CONDITION_VERSION;
        q->condition.version = version->value;
    } else if (absent || version->has) {
        q->condition.kind = CONDITION_ABSENT;
    }
    return 0;
}

/* In proto3, a field with its default value is the same as an absent one. */
static struct slice if_given(struct slice bytes)
{
    return bytes.len > 0 ? bytes : (struct slice){};
}

/* ---- keys ---- */

/* Put and Add. */
static int take_keep_lease(struct protobuf_optional keep, uint64_t *lease, struct err *err)
{
    const char *flaw = keep.has ? api_keep_lease(keep.value != 0, lease) : nullptr;
    return flaw ? err_set(err, ERR_BAD_REQUEST, "keep_lease %s", flaw) : 0;
}

int grpc_decode_put(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct proto_put_request m = {.seq = 0};
    int code = protobuf_decode(message, x->method->request, &m, err);
    q->key = m.key;
    q->value = m.value;
    q->addend = (int64_t)m.by;
    q->ttl_ms = m.ttl_ms;
    q->lease = m.lease;
    q->wait_ms = m.wait_ms.value;
    code = code ? code : grpc_take_write_options(x, message, m.client, m.seq, err);
    code = code ? code : take_condition(q, &m.if_version, m.if_absent, err);
    code = code ? code : take_keep_lease(m.keep_lease, &q->lease, err);
    if (code != 0 || !m.wait_ms.has)
        return code;
    q->op = API_LOCK;
    return q->condition.kind == CONDITION_ABSENT
               ? 0
               : err_set(err, ERR_BAD_REQUEST, "wait_ms needs if_absent");
}

int grpc_decode_delete(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct proto_delete_request m = {.seq = 0};
    int code = protobuf_decode(message, &proto_delete_request, &m, err);
    q->key = m.key;
    code = code ? code : grpc_take_write_options(x, message, m.client, m.seq, err);
    if (code == 0 && m.if_version.has && m.if_version.value == 0)
        return err_set(
            err, ERR_BAD_REQUEST,
            "if_version must not be 0 in a Delete, because an absent key cannot be deleted");
    return code ? code : take_condition(q, &m.if_version, false, err);
}

int grpc_decode_get(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct proto_get_request m = {.min_index = 0};
    int code = protobuf_decode(message, &proto_get_request, &m, err);
    x->call.request.key = m.key;
    code = code ? code : grpc_take_read_options(x, m.consistency, m.min_index, err);
    return code ? code : take_at(&x->call.request.read, &m.at, m.at_now, m.at_time, err);
}

int grpc_decode_scan(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct proto_scan_request m = {.limit = 0};
    if (message.len > LIMIT_QUERY_BYTES)
        return err_set(err, ERR_TOO_LARGE, "the Scan request is too large; the limit is %d bytes",
                       LIMIT_QUERY_BYTES);
    int code = protobuf_decode(message, &proto_scan_request, &m, err);
    x->call.request.op = m.count ? API_COUNT : API_SCAN;
    x->call.request.scan = (struct api_scan){.prefix = if_given(m.prefix),
                                             .start = if_given(m.start),
                                             .end = if_given(m.end),
                                             .cursor = if_given(m.cursor),
                                             .reverse = m.reverse ? API_YES : API_UNSET,
                                             .keys_only = m.keys_only ? API_YES : API_UNSET,
                                             .limit = m.limit,
                                             .delimiter = if_given(m.delimiter),
                                             .index = if_given(m.index),
                                             .bounds = {m.eq, m.gt, m.gte, m.lt, m.lte}};
    code = code ? code : grpc_take_read_options(x, m.consistency, m.min_index, err);
    x->call.request.read.no_snapshot = m.no_snapshot;
    return code ? code : take_at(&x->call.request.read, &m.at, m.at_now, m.at_time, err);
}

int grpc_decode_range(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct proto_range_request m = {.seq = 0};
    int code = protobuf_decode(message, &proto_range_request, &m, err);
    x->call.request.scan =
        (struct api_scan){.prefix = m.prefix, .start = if_given(m.start), .end = if_given(m.end)};
    return code ? code : grpc_take_write_options(x, message, m.client, m.seq, err);
}

int grpc_decode_watch(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct api_watch *w = x->call.request.watch;
    struct proto_watch_request m = {.before = false};
    int code = protobuf_decode(message, &proto_watch_request, &m, err);
    w->key = m.key;
    w->prefix = if_given(m.prefix);
    w->start = if_given(m.start);
    w->end = if_given(m.end);
    w->from = m.from_version.value;
    w->begin = !m.from_version.has ? API_WATCH_NOW
               : w->from == 0      ? API_WATCH_STATE
                                   : API_WATCH_VERSION;
    w->values = !m.keys_only;
    w->before = m.before;
    w->wait_ms = m.wait_ms.has ? m.wait_ms.value : API_WATCH_FOREVER;
    if (code == 0 && m.wait_ms.value > API_WATCH_WAIT_MAX_MS)
        return err_set(err, ERR_BAD_REQUEST, "wait_ms must be at most %d", API_WATCH_WAIT_MAX_MS);
    return code ? code : check_version("from_version", w->from, err);
}

/* ---- transactions ---- */

static int take_test(struct slice message, struct txn_step *step, struct err *err)
{
    struct proto_condition m = {.version.has = false};
    int code = protobuf_decode(message, &proto_condition, &m, err);
    if (code != 0)
        return code;
    if (m.version.has + m.absent.has + m.present.has + (m.value.data != nullptr) != 1)
        return err_set(err, ERR_BAD_REQUEST,
                       "set exactly one of version, absent, present and value");
    bool present = m.present.value != 0 || (m.absent.has && m.absent.value == 0);
    step->kind = m.value.data ? TXN_VALUE : present ? TXN_PRESENT : TXN_VERSION;
    step->key = m.key;
    step->value = m.value;
    step->number = m.version.value;
    return 0;
}

static int take_operation(struct slice message, struct txn_step *step, struct err *err)
{
    static const enum txn_kind kinds[PROTO_OPS] = {[PROTO_PUT] = TXN_PUT,
                                                   [PROTO_DELETE] = TXN_DELETE,
                                                   [PROTO_ADD] = TXN_ADD,
                                                   [PROTO_GET] = TXN_GET};
    struct proto_operation m = {.op = 0};
    int code = protobuf_decode(message, &proto_operation, &m, err);
    if (code != 0)
        return code;
    if (m.op == 0 || m.op >= PROTO_OPS)
        return err_set(err, ERR_BAD_REQUEST, "op must be PUT, DELETE, ADD or GET");
    if (m.value.len > 0 && m.op != PROTO_PUT)
        return err_set(err, ERR_BAD_REQUEST, "value is allowed only with PUT");
    if (m.by != 0 && m.op != PROTO_ADD)
        return err_set(err, ERR_BAD_REQUEST, "by is allowed only with ADD");
    if (m.keep_lease.value != 0 && m.op != PROTO_ADD)
        return err_set(err, ERR_BAD_REQUEST, "keep_lease is allowed only with ADD");
    if ((m.ttl_ms != 0 || m.lease != 0) && m.op != PROTO_PUT && m.op != PROTO_ADD)
        return err_set(err, ERR_BAD_REQUEST, "ttl_ms and lease are allowed only with PUT and ADD");
    *step = (struct txn_step){step->part, kinds[m.op],       m.key, m.value, m.by,
                              m.lease,    .ttl_ms = m.ttl_ms};
    return m.op == PROTO_ADD ? take_keep_lease(m.keep_lease, &step->lease, err) : 0;
}

static const struct txn_list {
    enum txn_part part;
    uint32_t field;
    const char *name;
    int (*take)(struct slice message, struct txn_step *step, struct err *err);
} txn_lists[] = {{TXN_IF, PROTO_TXN_IF, "if", take_test},
                 {TXN_THEN, PROTO_TXN_THEN, "then", take_operation},
                 {TXN_ELSE, PROTO_TXN_ELSE, "else", take_operation}};

static int take_list(struct grpc_exchange *x, struct slice message, const struct txn_list *list,
                     struct err *err)
{
    struct slice one;
    for (size_t i = 0; protobuf_next(&message, list->field, &one); i++) {
        struct txn_step *step = &x->steps[x->call.request.txn.count++];
        step->part = list->part;
        if (list->take(one, step, err) != 0)
            return err_prefix(err, "%s[%zu]", list->name, i);
        x->only_reads &= list->part == TXN_IF || step->kind == TXN_GET;
    }
    return 0;
}

int grpc_decode_txn(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct proto_txn_request m = {.seq = 0};
    int code = protobuf_decode(message, &proto_txn_request, &m, err);
    code = code ? code : grpc_take_read_options(x, m.consistency, m.min_index, err);
    code = code ? code : grpc_take_write_options(x, message, m.client, m.seq, err);
    if (code != 0)
        return code;
    if (m.else_nothing && m.else_ops > 0)
        return err_set(err, ERR_BAD_REQUEST, "else_ops and else_nothing cannot be combined");
    if (m.if_all > TXN_STEPS_MAX || m.then_ops > TXN_STEPS_MAX || m.else_ops > TXN_STEPS_MAX) {
        return err_set(err, ERR_TOO_LARGE,
                       "if_all, then_ops and else_ops may each have at most %d elements",
                       TXN_STEPS_MAX);
    }
    q->txn.steps = x->steps = mem_calloc(m.if_all + m.then_ops + m.else_ops + 1, sizeof(*x->steps));
    x->only_reads = true;
    for (size_t i = 0; code == 0 && i < sizeof(txn_lists) / sizeof(txn_lists[0]); i++)
        code = take_list(x, message, &txn_lists[i], err);
    if (m.else_nothing)
        x->steps[q->txn.count++] = (struct txn_step){.part = TXN_ELSE, .kind = TXN_NOTHING};
    return code;
}

/* ---- leases ---- */

int grpc_decode_lease(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct proto_lease_request m = {.seq = 0};
    int code = protobuf_decode(message, x->method->request, &m, err);
    if (code != 0)
        return code;
    q->lease = m.lease;
    q->ttl_ms = m.ttl_ms;
    q->key = m.key;
    if (q->op != API_LEASE_LIST && q->op != API_LEASE_SHOW)
        return grpc_take_write_options(x, message, m.client, m.seq, err);
    if (message.len > LIMIT_QUERY_BYTES)
        return err_set(err, ERR_TOO_LARGE, "the request is too large; the limit is %d bytes",
                       LIMIT_QUERY_BYTES);
    q->scan = (struct api_scan){.cursor = if_given(m.cursor), .limit = m.limit};
    return grpc_take_read_options(x, m.consistency, m.min_index, err);
}

/* The path of a gRPC call to the server and back; see grpc_internal.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/api_grpc/grpc_internal.h"
#include "lib/api_grpc/reflection.h"
#include "lib/base/cause.h"
#include "lib/base/mem.h"

enum {
    /* This is allowed in a request in addition to the value, or to the keys and values of a
     * transaction. It has space for the key, the fences, and the other fields of each step. */
    GRPC_OVERHEAD_BYTES = 256 << 10,
    GRPC_MISSES_SHOWN = 32, /* in raftkv-found, because clients accept only 8 KiB of trailers */
    GRPC_MISS_BYTES = 32,
    GRPC_LOCK_RESERVE_MS = 1000, /* of a deadline, for the attempt that ends the wait for a lock */
    GRPC_ANSWER_BYTES = 160 << 20,
    /* At most this much of a deadline is reserved for delivering the response. */
    GRPC_ANSWER_US = 100000,
};

/* ---- errors ---- */

static const struct {
    int code;
    enum grpc_status status;
} statuses[] = {
    {ERR_BAD_REQUEST, GRPC_INVALID_ARGUMENT},
    {ERR_UNAUTHENTICATED, GRPC_UNAUTHENTICATED},
    {ERR_FORBIDDEN, GRPC_PERMISSION_DENIED},
    {ERR_NOT_FOUND, GRPC_NOT_FOUND},
    {ERR_CONFLICT, GRPC_ABORTED},
    {ERR_SEQ_OLD, GRPC_FAILED_PRECONDITION},
    {ERR_SEQ_REUSED, GRPC_FAILED_PRECONDITION},
    {ERR_SESSION_UNKNOWN, GRPC_FAILED_PRECONDITION},
    {ERR_PRECONDITION_FAILED, GRPC_ABORTED},
    {ERR_WRONG_CLUSTER, GRPC_FAILED_PRECONDITION},
    {ERR_TOO_LARGE, GRPC_RESOURCE_EXHAUSTED},
    {ERR_DISK_FULL, GRPC_RESOURCE_EXHAUSTED},
    {ERR_OVERLOADED, GRPC_UNAVAILABLE},
    {ERR_NO_LEADER, GRPC_UNAVAILABLE},
    {ERR_TOO_STALE, GRPC_UNAVAILABLE},
    {ERR_SHUTTING_DOWN, GRPC_UNAVAILABLE},
    {ERR_REMOVED, GRPC_UNAVAILABLE},
    {ERR_STANDBY, GRPC_UNAVAILABLE},
    {ERR_MOVING, GRPC_UNAVAILABLE},
    {ERR_WRONG_SHARD, GRPC_UNAVAILABLE},
    {ERR_CROSS_SHARD, GRPC_FAILED_PRECONDITION},
    {ERR_TIMEOUT, GRPC_DEADLINE_EXCEEDED},
    {ERR_UPGRADE_PENDING, GRPC_FAILED_PRECONDITION},
    {ERR_COMPACTED, GRPC_OUT_OF_RANGE},
    {ERR_LEASE_UNKNOWN, GRPC_NOT_FOUND},
    {ERR_NOT_A_NUMBER, GRPC_FAILED_PRECONDITION},
    {ERR_OVERFLOW, GRPC_OUT_OF_RANGE},
    {ERR_INDEX_EXISTS, GRPC_ALREADY_EXISTS},
    {ERR_INDEX_BUILDING, GRPC_FAILED_PRECONDITION},
};

static enum grpc_status status_of(const struct api_error *e)
{
    enum grpc_status status = GRPC_INTERNAL;
    for (size_t i = 0; i < sizeof(statuses) / sizeof(statuses[0]); i++)
        if (statuses[i].code == e->code)
            status = statuses[i].status;
    bool misleads = status == GRPC_UNAVAILABLE || status == GRPC_INTERNAL;
    return e->outcome == OUTCOME_UNKNOWN && misleads ? GRPC_UNKNOWN : status;
}

/* Lists the fences and conditions that did not hold, with the versions of their keys. The condition of
 * a write of one key is reported in raftkv-version instead. */
static void list_misses(const struct api_error *e, enum api_op op, char *out)
{
    unsigned positions[2] = {}, shown = 0;
    out[0] = '\0';
    for (size_t i = 0; i < e->found_count && shown < GRPC_MISSES_SHOWN; i++) {
        const struct api_found *f = &e->found[i];
        unsigned position = positions[f->fence]++;
        if (f->held || (!f->fence && op != API_TXN))
            continue;
        out += strlen(out);
        snprintf(out, GRPC_MISS_BYTES, "%s%s[%u]=%" PRIu64, shown++ > 0 ? "," : "",
                 f->fence ? "fence" : "if", position, f->version);
    }
}

static void answer_error(struct grpc_call *call, enum api_op op, const struct api_error *e)
{
    static const char *const outcomes[] = {[OUTCOME_NOT_APPLIED] = "not_applied",
                                           [OUTCOME_UNKNOWN] = "unknown"};
    struct grpc_trailer trailers[8] = {{"raftkv-error", err_name(e->code)}};
    struct grpc_answer a = {
        .status = status_of(e), .message = e->message, .trailers = trailers, .trailer_count = 1};
    char version[24], oldest[24], owner[HEX128_BYTES], found[GRPC_MISSES_SHOWN * GRPC_MISS_BYTES];
    if (e->outcome != OUTCOME_NONE)
        trailers[a.trailer_count++] = (struct grpc_trailer){"raftkv-outcome", outcomes[e->outcome]};
    if (e->cause != CAUSE_NONE)
        trailers[a.trailer_count++] = (struct grpc_trailer){"raftkv-cause", cause_name(e->cause)};
    if (e->has_version) {
        snprintf(version, sizeof(version), "%" PRIu64, e->version);
        trailers[a.trailer_count++] = (struct grpc_trailer){"raftkv-version", version};
    }
    if (e->has_oldest) {
        snprintf(oldest, sizeof(oldest), "%" PRIu64, e->oldest);
        trailers[a.trailer_count++] = (struct grpc_trailer){"raftkv-oldest", oldest};
    }
    if (e->primary)
        trailers[a.trailer_count++] = (struct grpc_trailer){"raftkv-primary", e->primary};
    if (e->owner)
        trailers[a.trailer_count++] =
            (struct grpc_trailer){"raftkv-owner", hex128(e->owner->cluster, owner)};
    list_misses(e, op, found);
    if (found[0])
        trailers[a.trailer_count++] = (struct grpc_trailer){"raftkv-found", found};
    grpc_reply(call, &a);
}

void grpc_answer_error(const struct grpc_exchange *x, const struct api_error *e)
{
    answer_error(x->grpc, x->method->op, e);
}

/* ---- the responder ---- */

static int encode(const struct grpc_exchange *x, const struct api_response *response,
                  struct buf *out)
{
    buf_init(out, GRPC_ANSWER_BYTES);
    int code = x->method->encode(x, response, out);
    /* The call cannot be repeated or refused, because the write has been applied. */
    if (code == 0 && x->method->op == API_TXN && !x->only_reads && !grpc_fits(x->grpc, out->len)) {
        struct api_response brief = *response;
        brief.results_gone = true;
        buf_release(out);
        code = x->method->encode(x, &brief, out);
    }
    if (code != 0)
        buf_release(out);
    server_site(x->server)->bytes_out += out->len;
    return code;
}

static bool done(struct api_call *call, const struct api_response *response)
{
    struct grpc_exchange *x = (struct grpc_exchange *)call;
    struct api_error e;
    struct buf out;
    if (response->error && (x->rejected || response->error->code != x->method->answered_error)) {
        e = *response->error;
        if (call->refused_outcome != OUTCOME_NONE && e.outcome == OUTCOME_NONE)
            e.outcome = OUTCOME_UNKNOWN; /* there is no evidence that the write was not applied */
        grpc_answer_error(x, &e);
    } else if (encode(x, response, &out) == 0) {
        bool wrote = call->refused_outcome != OUTCOME_NONE && !x->only_reads;
        grpc_reply(x->grpc, &(struct grpc_answer){.status = GRPC_OK, .body = &out, .final = wrote});
    } else {
        api_error_set(&e, ERR_INTERNAL, call->refused_outcome ? OUTCOME_UNKNOWN : OUTCOME_NONE,
                      "the response is too large to be encoded");
        grpc_answer_error(x, &e);
    }
    grpc_exchange_free(x);
    return true;
}

static bool event(struct api_call *call, const struct api_response *response)
{
    struct grpc_exchange *x = (struct grpc_exchange *)call;
    struct buf out;
    if (x->unknown_service && x->event_sent) /* an unknown service's status never changes */
        return true;
    x->event_sent = encode(x, response, &out) == 0 && grpc_send(x->grpc, &out);
    return x->event_sent;
}

static bool gone(const struct api_call *call)
{
    return grpc_gone(((const struct grpc_exchange *)call)->grpc);
}

/* ---- the request ---- */

/* The server's deadline is slightly earlier than the client's, so that the client learns the outcome. */
static uint64_t deadline_ms_of(const struct grpc_call *call)
{
    uint64_t us = call->timeout_us;
    uint64_t ms = (us - (us / 20 < GRPC_ANSWER_US ? us / 20 : GRPC_ANSWER_US)) / 1000;
    if (us == 0)
        return 0;
    return ms < 1 ? 1 : ms;
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* The wait for a lock comes on top of the timeout, so both must fit into the deadline. */
static void fit_wait(struct api_request *q, uint64_t deadline_ms)
{
    if (q->op != API_LOCK || deadline_ms == 0 || q->wait_ms > API_LOCK_WAIT_MAX_MS)
        return;
    q->wait_ms = least(q->wait_ms, deadline_ms - least(deadline_ms / 4 + 1, GRPC_LOCK_RESERVE_MS));
    q->timeout_ms = least(deadline_ms - q->wait_ms, API_TIMEOUT_MAX_MS);
}

void grpc_exchange_init(struct grpc_exchange *x, struct server *server, struct grpc_call *call,
                        const struct grpc_method *method)
{
    struct api_request *q = &x->call.request;
    x->server = server;
    x->grpc = call;
    x->method = method;
    q->op = method->op;
    q->received_us = call->received_us;
    q->timeout_ms = least(deadline_ms_of(call), API_TIMEOUT_MAX_MS);
    q->caller.cluster = call->cluster;
}

void grpc_identify(struct grpc_exchange *x)
{
    const struct grpc_call *call = x->grpc;
    const struct server_visitor visitor = {
        .encrypted = call->encrypted, .peer = call->peer, .address = call->address};
    struct api_caller *caller = &x->call.request.caller;
    caller->insider = server_is_insider(x->server, &visitor);
    caller->protocol = API_BY_GRPC;
    caller->connection = grpc_connection_id(call);
    memcpy(caller->address, call->address, sizeof(caller->address));
    if (call->authorization) /* it is empty if it was repeated, and is then malformed */
        api_credentials_parse(slice_str(call->authorization), false, &caller->credentials);
    else
        server_visitor_credentials(x->server, &visitor, slice_str(""), false, &caller->credentials);
}

void grpc_exchange_free(struct grpc_exchange *x)
{
    mem_free(x->fences);
    mem_free(x->steps);
    mem_free(x->bound);
    mem_free(x);
}

/* Refuses a call that the node's TLS settings do not let in, and then returns true. */
static bool turned_away(struct server *server, struct grpc_call *call, enum api_op op)
{
    const struct server_visitor visitor = {.encrypted = call->encrypted,
                                           .peer = call->peer,
                                           .access = server_access(op),
                                           .protocol = API_BY_GRPC,
                                           .address = call->address,
                                           .path = slice_str(call->method)};
    struct api_error e;
    struct err err;
    if (server_gate(server, &visitor, &err) == 0)
        return false;
    server_gate_refused(server, &visitor, &err);
    api_error_from(&e, &err, visitor.access & API_WRITES ? OUTCOME_NOT_APPLIED : OUTCOME_NONE);
    answer_error(call, op, &e);
    return true;
}

static void handle(void *server, struct grpc_call *call)
{
    static const struct api_responder responder = {.done = done, .event = event, .gone = gone};
    const struct grpc_method *method = grpc_method_find(call->method);
    if (!method) { /* reflection: the TLS settings treat it as a read, and it needs no user */
        if (!turned_away(server, call, API_GET))
            grpc_reflection_serve(call);
        return;
    }
    if (turned_away(server, call, method->op))
        return;
    if (method->op == API_WATCH) {
        grpc_serve_watch(server, call, method);
        return;
    }
    struct grpc_exchange *x = mem_zalloc(sizeof(*x));
    struct api_request *q = &x->call.request;
    struct api_error e;
    struct err err;
    grpc_exchange_init(x, server, call, method);
    grpc_identify(x);
    x->call.responder = &responder;
    if (x->method->decode(x, call->message, &err) != 0) {
        api_error_from(&e, &err, OUTCOME_NONE);
        x->rejected = true;
        server_reject(server, &x->call, &e);
    } else if (x->method->streams && !grpc_keep(call)) {
        grpc_exchange_free(x);
    } else {
        server_site(server)->bytes_in += q->op == API_TXN ? call->message.len : q->value.len;
        fit_wait(q, deadline_ms_of(call));
        server_submit(server, &x->call);
    }
}

static bool from_stranger(void *server, const struct grpc_call *call)
{
    const struct server_visitor visitor = {
        .encrypted = call->encrypted, .peer = call->peer, .address = call->address};
    return server_stranger(server, &visitor, call->authorization);
}

static void verify(void *server, const struct grpc_call *call)
{
    const struct server_visitor visitor = {
        .encrypted = call->encrypted, .peer = call->peer, .address = call->address};
    server_verify_early(server, &visitor, call->authorization);
}

static bool is_vital(const char *name)
{
    const struct grpc_method *method = grpc_method_find(name);
    return method && server_vital(method->op);
}

static bool has(const char *method)
{
    return grpc_method_find(method) != nullptr || grpc_reflection_has(method);
}

int grpc_api_listen(struct loop *loop, struct server *server,
                    const struct grpc_api_options *options, struct grpc_server **out,
                    struct err *err)
{
    uint64_t value_bytes = server_value_bytes_max(server);
    uint64_t data_bytes = value_bytes > LIMIT_BATCH_BYTES ? value_bytes : LIMIT_BATCH_BYTES;
    const struct grpc_server_options listener = {.tls = options->tls,
                                                 .threads = options->threads,
                                                 .host = options->host,
                                                 .port = options->port,
                                                 .connections_max = options->connections_max,
                                                 .message_max = data_bytes + GRPC_OVERHEAD_BYTES,
                                                 .has = has,
                                                 .streams = grpc_reflection_has,
                                                 .stranger = from_stranger,
                                                 .verify = verify,
                                                 .vital = is_vital,
                                                 .handle = handle,
                                                 .self = server};
    return grpc_server_start(loop, &listener, out, err);
}

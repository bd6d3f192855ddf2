/* The path of a gRPC call to the server and back; see grpc_internal.h. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/api_grpc/grpc_internal.h"
#include "lib/base/mem.h"

enum {
    GRPC_PREFIX_BYTES = 16 << 10, /* allowed in a request message in addition to the value */
    GRPC_ANSWER_BYTES = 160 << 20,
    GRPC_ANSWER_US =
        100000, /* at most this much of a deadline is reserved for delivering the response */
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
    {ERR_TIMEOUT, GRPC_DEADLINE_EXCEEDED},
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

static void answer_error(struct grpc_call *call, const struct api_error *e)
{
    static const char *const outcomes[] = {
        [OUTCOME_NOT_APPLIED] = "not_applied", [OUTCOME_UNKNOWN] = "unknown"};
    struct grpc_trailer trailers[3] = {{"raftkv-error", err_name(e->code)}};
    struct grpc_answer a = {
        .status = status_of(e), .message = e->message, .trailers = trailers, .trailer_count = 1};
    char version[24];
    if (e->outcome != OUTCOME_NONE)
        trailers[a.trailer_count++] = (struct grpc_trailer){"raftkv-outcome", outcomes[e->outcome]};
    if (e->has_version) {
        snprintf(version, sizeof(version), "%" PRIu64, e->version);
        trailers[a.trailer_count++] = (struct grpc_trailer){"raftkv-version", version};
    }
    grpc_reply(call, &a);
}

/* ---- the responder ---- */

static int encode(const struct grpc_exchange *x, const struct api_response *response,
                  struct buf *out)
{
    buf_init(out, GRPC_ANSWER_BYTES);
    int code = x->method->encode(x, response, out);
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
        answer_error(x->grpc, &e);
    } else if (encode(x, response, &out) == 0) {
        grpc_reply(x->grpc, &(struct grpc_answer){.status = GRPC_OK, .body = &out});
    } else {
        api_error_set(&e, ERR_INTERNAL, call->refused_outcome ? OUTCOME_UNKNOWN : OUTCOME_NONE,
                      "the response is too large to be encoded");
        answer_error(x->grpc, &e);
    }
    mem_free(x);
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
static uint64_t timeout_ms_of(const struct grpc_call *call)
{
    uint64_t us = call->timeout_us;
    uint64_t ms = (us - (us / 20 < GRPC_ANSWER_US ? us / 20 : GRPC_ANSWER_US)) / 1000;
    if (us == 0)
        return 0;
    return ms < 1 ? 1 : ms > API_TIMEOUT_MAX_MS ? API_TIMEOUT_MAX_MS : ms;
}

/* Refuses a call that the node's TLS settings do not let in, and then returns true. */
static bool turned_away(struct server *server, struct grpc_call *call, enum api_op op)
{
    const struct server_visitor visitor = {
        .encrypted = call->encrypted, .peer = call->peer, .access = server_access(op)};
    struct api_error e;
    struct err err;
    if (server_gate(server, &visitor, &err) == 0)
        return false;
    server_gate_refused(server, &visitor, &err);
    api_error_from(&e, &err, visitor.access & API_WRITES ? OUTCOME_NOT_APPLIED : OUTCOME_NONE);
    answer_error(call, &e);
    return true;
}

static void handle(void *server, struct grpc_call *call)
{
    static const struct api_responder responder = {.done = done, .event = event, .gone = gone};
    const struct grpc_method *method = grpc_method_find(call->method);
    if (turned_away(server, call, method->op))
        return;
    struct grpc_exchange *x = mem_zalloc(sizeof(*x));
    struct api_request *q = &x->call.request;
    struct api_error e;
    struct err err;
    x->server = server;
    x->grpc = call;
    x->method = method;
    x->call.responder = &responder;
    q->op = x->method->op;
    q->received_us = call->received_us;
    q->timeout_ms = timeout_ms_of(call);
    q->caller.cluster = call->cluster;
    if (x->method->decode(x, call->message, &err) != 0) {
        api_error_from(&e, &err, OUTCOME_NONE);
        x->rejected = true;
        server_reject(server, &x->call, &e);
    } else if (x->method->streams && !grpc_keep(call)) {
        mem_free(x);
    } else {
        server_site(server)->bytes_in += q->value.len;
        server_submit(server, &x->call);
    }
}

static bool has(const char *method)
{
    return grpc_method_find(method) != NULL;
}

int grpc_api_listen(struct loop *loop, struct server *server,
                    const struct grpc_api_options *options, struct grpc_server **out,
                    struct err *err)
{
    const struct grpc_server_options listener = {.tls = options->tls,
                                                 .threads = options->threads,
                                                 .host = options->host,
                                                 .port = options->port,
                                                 .connections_max = options->connections_max,
                                                 .message_max = server_value_bytes_max(server) +
                                                                GRPC_PREFIX_BYTES,
                                                 .has = has,
                                                 .handle = handle,
                                                 .self = server};
    return grpc_server_start(loop, &listener, out, err);
}

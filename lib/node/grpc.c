/* Calls by gRPC; see grpc_internal.h. */
#include "lib/node/grpc_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/mem.h"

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

/* ---- the bridge ---- */

enum {
    USUAL_BYTES = 64,   /* of an answer, beside the value */
    ANSWER_US = 100000, /* for it to reach the client, at most */
};

static const char *bridge_header(const struct http_request *http, const char *name, unsigned *count)
{
    const struct grpc_request *r = (const struct grpc_request *)http;
    for (unsigned i = 0; i < r->header_count; i++)
        if (strcasecmp(r->headers[i].name, name) == 0) {
            if (count)
                *count = 1;
            return r->headers[i].value;
        }
    if (count)
        *count = 0;
    return NULL;
}

static bool bridge_gone(const struct http_request *http)
{
    return grpc_gone(((const struct grpc_request *)http)->call);
}

static struct slice body_of(const struct http_reply *reply)
{
    return slice_of(reply->body, reply->body_len);
}

static void request_free(struct grpc_request *r)
{
    buf_release(&r->target);
    mem_free(r);
}

static int answer(const struct grpc_request *r, const struct http_reply *reply, struct buf *out,
                  struct api_error *e)
{
    struct err err = {0};
    if (reply->status == 404 && r->method->absent)
        return r->method->absent(reply, out);
    int code = reply->status < 300 ? r->method->answer(reply, out, &err)
                                   : api_error_decode(body_of(reply), e, &err);
    if (code != 0) {
        *e = (struct api_error){.code = ERR_INTERNAL};
        snprintf(e->message, sizeof(e->message), "HTTP status %d: %.400s", reply->status, err.text);
    }
    if (r->method->http != HTTP_GET && e->outcome == OUTCOME_NONE)
        e->outcome = OUTCOME_UNKNOWN; /* nobody has said that it was not applied */
    return e->code;
}

static void bridge_reply(struct http_request *http, const struct http_reply *reply)
{
    struct grpc_request *r = (struct grpc_request *)http;
    struct api_error e = {.code = 0};
    struct buf out;
    buf_init(&out, reply->body_len + GRPC_PREFIX_BYTES);
    buf_reserve(&out, reply->body_len + USUAL_BYTES);
    if (answer(r, reply, &out, &e) == 0) {
        grpc_reply(r->call, &(struct grpc_answer){.status = GRPC_OK, .body = &out});
    } else {
        answer_error(r->call, &e);
        buf_release(&out);
    }
    http_reply_drop(reply);
    request_free(r);
}

static const struct http_bridge bridge = {bridge_header, bridge_gone, bridge_reply};

/* Its deadline is the client's, or the node's own. The client is to hear what is said at the end. */
static void pass_timeout(struct grpc_request *r)
{
    uint64_t us = r->call->timeout_us;
    if (us == 0 || strncmp(r->method->path, "/kv", 3) != 0)
        return;
    uint64_t ms = (us - (us / 20 < ANSWER_US ? us / 20 : ANSWER_US)) / 1000;
    bool asks = memchr(r->target.data, '?', r->target.len);
    r->target_full |= buf_printf(&r->target, "%ctimeout=%" PRIu64 "ms", asks ? '&' : '?',
                                 ms < 1                     ? 1
                                 : ms > NODE_TIMEOUT_MAX_MS ? NODE_TIMEOUT_MAX_MS
                                                            : ms) != 0;
}

static void cut_target(struct grpc_request *r)
{
    const uint8_t *at = r->target.data, *end = at + r->target.len;
    const uint8_t *mark = memchr(at, '?', r->target.len);
    r->http.path = slice_of(at, (size_t)((mark ? mark : end) - at));
    if (mark) {
        mark += 1 + (mark + 1 < end && mark[1] == '&');
        if (mark < end)
            r->http.query = slice_of(mark, (size_t)(end - mark));
    }
}

static void call_method(struct node *n, struct grpc_call *call, const struct grpc_method *m)
{
    struct grpc_request *r = mem_zalloc(sizeof(*r));
    struct http_reply refusal = {.status = 0};
    struct err err = {0};
    r->http.method = m->http;
    r->http.bridge = &bridge;
    r->http.received_us = call->received_us;
    r->call = call;
    r->method = m;
    buf_init(&r->target, GRPC_TARGET_BYTES);
    buf_append_str(&r->target, m->path);
    if (call->cluster)
        grpc_header(r, "RaftKV-Cluster", call->cluster);
    int code = m->ask(r, &err);
    pass_timeout(r);
    cut_target(r);
    if (code == 0 && r->target_full)
        code = err_set(&err, ERR_TOO_LARGE, "what is asked for is too long");
    if (code != 0) {
        reply_err(n, &r->http, &err, m->http == HTTP_GET ? OUTCOME_NONE : OUTCOME_NOT_APPLIED);
        return;
    }
    size_t max = r->http.body.len > 0 ? routes_body_max(n, &r->http, &refusal) : 0;
    if (r->http.body.len > max)
        routes_refusal(n, &r->http, 413, "the value is too large", max, r->http.body.len);
    else
        routes_handle(n, &r->http);
}

void grpc_header(struct grpc_request *r, const char *name, const char *value)
{
    r->headers[r->header_count++] = (struct http_header){name, value};
}

/* ---- life ---- */

static const char health_check[] = "/grpc.health.v1.Health/Check";
static const char health_watch[] = "/grpc.health.v1.Health/Watch";

static bool has(const char *method)
{
    return grpc_method_find(method) || strcmp(method, health_check) == 0 ||
           strcmp(method, health_watch) == 0;
}

static void refuse_health(struct grpc_call *call, const struct err *err)
{
    struct api_error e = {.code = err->code};
    snprintf(e.message, sizeof(e.message), "%s", err->text);
    answer_error(call, &e);
}

static void handle(void *node, struct grpc_call *call)
{
    struct node *n = node;
    const struct grpc_method *m = grpc_method_find(call->method);
    struct err err;
    if (m)
        call_method(n, call, m);
    else if (routes_check_cluster(n, call->cluster, &err) != 0)
        refuse_health(call, &err);
    else if (strcmp(call->method, health_check) == 0)
        grpc_health_check(n, call);
    else
        grpc_health_watch(n, call);
}

int grpc_start(struct node *n, struct err *err)
{
    struct grpc_server_options options = {.host = n->options.host,
                                          .port = n->options.grpc_port,
                                          .connections_max = (unsigned)n->options.connections_max,
                                          .message_max =
                                              n->options.value_bytes_max + GRPC_PREFIX_BYTES,
                                          .has = has,
                                          .handle = handle,
                                          .self = n};
    return n->options.grpc_port ? grpc_server_start(n->loop, &options, &n->grpc, err) : 0;
}

void grpc_quiesce(struct node *n)
{
    grpc_health_stop(n);
    if (n->grpc)
        grpc_server_quiesce(n->grpc);
}

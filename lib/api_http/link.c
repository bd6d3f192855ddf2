/*
 * The link to the leader: it encodes a typed request as the HTTP request that a client would send,
 * and decodes the reply. Every release understands these requests, so clusters can mix versions.
 * The exceptions are the routes of forwarded.c, which matter only once all members have them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/api_http/http_internal.h"
#include "lib/base/version.h"
#include "lib/json/api_mirror.h"
#include "lib/net/http/http_client.h"

enum {
    LINK_BYTES_MAX = 64 << 20, /* for the body of a request or a reply */
    LINK_URL_BYTES = LIMIT_URL_BYTES + 3 * LIMIT_KEY_BYTES + LIMIT_QUERY_BYTES + 64,
    LINK_HEADERS = 8,
};

static bool is_for_mirror(const struct api_request *q)
{
    return q->op == API_MIRROR_STATUS || q->op == API_MIRROR_CHANGE;
}

/* ---- the reply ---- */

/* A decoded response, with the storage that it points to. */
struct decoded {
    struct api_response response;
    struct api_timings timings;
    union {
        struct api_error error;
        struct apply_result written;
        struct api_status status;
        struct api_mirror mirror;
    };
};

/* Stages that this release does not know are skipped. */
static void decode_timings(const char *text, struct api_timings *out)
{
    *out = (struct api_timings){0};
    for (enum api_timing i = 0; i < API_TIMINGS; i++) {
        char lead[32], *end;
        size_t len = (size_t)snprintf(lead, sizeof(lead), "%s;dur=", api_timing_names[i]);
        const char *at = strstr(text, lead);
        if (at) {
            uint64_t ms = strtoull(at + len, &end, 10);
            api_timing_set(out, i, ms * 1000 + (*end == '.' ? strtoull(end + 1, NULL, 10) : 0));
        }
    }
}

static int decode_written(const struct api_request *q, struct slice body, struct apply_result *out)
{
    struct api_item item;
    struct err err;
    *out = (struct apply_result){0};
    if (q->op == API_BATCH)
        return api_batch_result_decode(body, q->batch.writes, out, &err);
    int code = api_item_decode(body, &item, &err);
    if (code != 0)
        return code;
    out->version = item.version;
    out->timestamp_ms = item.timestamp_ms;
    out->existed = item.deleted;
    api_item_release(&item);
    return 0;
}

/* A leader of an earlier release lacks the newer routes and formats. */
static void explain_missing_route(const struct server_attempt *attempt, struct api_error *e)
{
    if (attempt->request->op == API_COMMAND || attempt->request->op == API_LEADER_PREFER ||
        is_for_mirror(attempt->request))
        api_error_set(e, ERR_UPGRADE_PENDING, OUTCOME_NOT_APPLIED, STATE_UPGRADE_ADVICE);
    if (attempt->request->op == API_UPGRADE) {
        api_error_set(e, ERR_CONFLICT, OUTCOME_NOT_APPLIED,
                      "not upgraded: %s runs an earlier release; install version " RAFTKV_VERSION
                      " there and restart it",
                      attempt->leader);
        e->retryable = false;
    }
}

static int decode_response(const struct server_attempt *attempt, const struct http_result *result,
                           struct decoded *d)
{
    const struct api_request *q = attempt->request;
    const char *index = http_result_header(result, "RaftKV-Index");
    const char *timings = q->timings ? http_result_header(result, "Server-Timing") : NULL;
    struct err err;
    d->response = (struct api_response){.index = index ? strtoull(index, NULL, 10) : 0,
                                        .replayed = q->session.seq > 0 &&
                                                    http_result_header(result, "RaftKV-Replayed")};
    if (timings) {
        decode_timings(timings, &d->timings);
        d->response.timings = &d->timings;
    }
    if (result->status != 200) {
        d->response.error = &d->error;
        int code = api_error_decode(result->body, &d->error, &err);
        if (code == 0 && (d->error.code == ERR_NOT_FOUND ||
                          (d->error.code == ERR_BAD_REQUEST && q->op == API_UPGRADE)))
            explain_missing_route(attempt, &d->error);
        return code;
    }
    if (is_for_mirror(q)) {
        d->response.mirror = &d->mirror;
        return api_mirror_decode(result->body, &d->mirror, &err);
    }
    if (q->op == API_COMMAND || q->op == API_CLOCK)
        return forwarded_reply_decode(q, result->body, &d->written, &d->response);
    if (q->op == API_PUT || q->op == API_DELETE || q->op == API_BATCH) {
        d->response.written = &d->written;
        return decode_written(q, result->body, &d->written);
    }
    d->response.status = &d->status;
    return api_status_decode(result->body, &d->status, &err);
}

/* If the reply cannot be decoded, the outcome of a write is unknown, and a read is treated as
 * unanswered. */
static const struct api_response *response_of(const struct server_attempt *attempt,
                                              const struct http_result *result, struct decoded *d)
{
    if (decode_response(attempt, result, d) == 0)
        return &d->response;
    if (!(server_access(attempt->request->op) & API_WRITES))
        return NULL;
    api_error_set(&d->error, ERR_INTERNAL, OUTCOME_UNKNOWN,
                  "the reply of the leader %s, with HTTP status %d, cannot be decoded",
                  attempt->leader, result->status);
    d->response = (struct api_response){.error = &d->error};
    return &d->response;
}

/* Returns whether the leader refused the request without reading it, as a node without free
 * connections does. A proxy's 503 or 429 gives no such guarantee. The reply must therefore be a
 * node's own error, or an empty refusal without Date and Server headers, which only a node
 * sends. */
static bool refused_unread(const struct http_result *result)
{
    struct api_error e;
    if (result->status != 503 && result->status != 429)
        return false;
    if (result->body.len == 0)
        return !http_result_header(result, "Date") && !http_result_header(result, "Server");
    return api_error_decode(result->body, &e, NULL) == 0 && e.code == ERR_OVERLOADED &&
           e.outcome == OUTCOME_NOT_APPLIED;
}

static void call_ended(void *argument, const struct http_result *result)
{
    struct server_attempt *attempt = argument;
    struct server_attempt_result ended = {.sent = result->sent, .replied = result->code == 0};
    struct decoded decoded;
    attempt->pending = NULL;
    /* The leader has closed a connection that was made with a certificate which is no longer valid.
     * It has not acted on the request, and the next connection has the current certificate. A
     * refusal of the user differs from this by its challenge. */
    if (ended.replied && result->status == err_http_status(ERR_UNAUTHENTICATED) &&
        http_result_header(result, "RaftKV-Node") &&
        !http_result_header(result, "WWW-Authenticate")) {
        attempt->ended(attempt, &(struct server_attempt_result){.sent = attempt->may_resend});
        return;
    }
    if (ended.replied)
        ended.responder = http_result_header(result, "RaftKV-Node");
    if (!ended.responder || strcmp(ended.responder, attempt->leader) != 0)
        http_result_misdirected(result);
    if (ended.responder)
        ended.response = response_of(attempt, result, &decoded);
    ended.refused_unread = ended.replied && !ended.responder && refused_unread(result);
    attempt->ended(attempt, &ended);
}

/* ---- the request ---- */

static void put_target(const struct server_attempt *attempt, const struct operation_route *route,
                       struct buf *url)
{
    const struct api_request *q = attempt->request;
    size_t fixed = strcspn(route->path, "*{");
    bool for_keys =
        q->op == API_PUT || q->op == API_DELETE || q->op == API_BATCH || q->op == API_COMMAND;
    buf_append(url, route->path, fixed);
    if (route->path[fixed] == '*') {
        target_encode(q->key, false, url);
    } else if (route->path[fixed] == '{') { /* truncating is safe: no member has such a long name */
        size_t len =
            q->change.member.len < LIMIT_KEY_BYTES ? q->change.member.len : LIMIT_KEY_BYTES;
        target_encode(slice_of(q->change.member.data, len), false, url);
        buf_append_str(url, strchr(route->path, '}') + 1);
    }
    if (route->method == HTTP_GET)
        return;
    buf_printf(url, "?timeout=%ums%s%s%s", attempt->leader_timeout_ms, q->timings ? "&timings" : "",
               !for_keys && !is_for_mirror(q) && q->change.force ? "&force" : "",
               q->op == API_COMMAND && q->etcd_limits ? "&etcd_limits" : "");
    if (q->op == API_UPGRADE && q->change.format > STATE_FORMAT_3)
        buf_printf(url, "&format=%" PRIu64, q->change.format);
}

static void put_body(const struct api_request *q, struct buf *body)
{
    switch (q->op) {
    case API_BATCH: api_batch_encode(q->batch.writes, body); break;
    case API_COMMAND: forwarded_command_encode(q->command.command, body); break;
    case API_MIRROR_CHANGE: mirror_change_encode(&q->mirror, body); break;
    case API_MEMBER_ADD:
    case API_MEMBER_REPLACE:
        api_member_request_encode(q->change.node, q->op == API_MEMBER_ADD, body);
        break;
    case API_LEADER_PREFER: api_prefer_request_encode(q->change.zone, body); break;
    case API_LEADER_TRANSFER:
        buf_append_byte(body, '{');
        if (q->change.member.len > 0)
            json_bytes_member("to", q->change.member, body);
        buf_append_byte(body, '}');
        break;
    default: break;
    }
}

struct request_headers {
    struct http_header list[LINK_HEADERS];
    size_t count;
    char sender[HEX64_BYTES], etag[DECIMAL_BYTES + 2], seq[DECIMAL_BYTES], since[DECIMAL_BYTES];
    char user[ROUTE_USER_BYTES];
};

static void add_header(struct request_headers *h, const char *name, const char *value)
{
    h->list[h->count++] = (struct http_header){name, value};
}

static void put_headers(const struct http_api *api, const struct server_attempt *attempt,
                        const struct operation_route *route, struct request_headers *h)
{
    const struct api_request *q = attempt->request;
    bool conditional = q->op == API_PUT || q->op == API_DELETE;
    add_header(h, "RaftKV-Forwarded", hex64(attempt->sender, h->sender));
    add_header(h, "RaftKV-Cluster", api->site->cluster);
    if (route_user(q->caller.who, h->user))
        add_header(h, "RaftKV-User", h->user);
    if (route->method == HTTP_POST)
        add_header(h, "Content-Type",
                   q->op == API_COMMAND ? "application/octet-stream" : "application/json");
    if (conditional && q->condition.kind == CONDITION_ABSENT)
        add_header(h, "If-None-Match", "*");
    if (conditional && q->condition.kind == CONDITION_VERSION) {
        snprintf(h->etag, sizeof(h->etag), "\"%" PRIu64 "\"", q->condition.version);
        add_header(h, "If-Match", h->etag);
    }
    if (q->session.seq > 0) {
        decimal(q->session.seq, h->seq);
        add_header(h, "RaftKV-Client", q->session.client);
        add_header(h, "RaftKV-Seq", h->seq);
    }
    if (q->session.seq == 1 && q->session.has_since) {
        decimal(q->session.since, h->since);
        add_header(h, "RaftKV-Since", h->since);
    }
}

static void send_request(void *self, struct server_attempt *attempt, const char *leader_url)
{
    const struct http_api *api = self;
    const struct api_request *q = attempt->request;
    const struct operation_route *route = is_for_mirror(q) ? mirror_route_of(q) : route_of(q->op);
    struct request_headers headers = {.count = 0};
    struct buf url, body;
    buf_init(&url, LINK_URL_BYTES);
    buf_init(&body, LINK_BYTES_MAX);
    buf_append_str(&url, leader_url);
    put_target(attempt, route, &url);
    put_headers(api, attempt, route, &headers);
    put_body(q, &body);
    struct http_call call = {.method = route->method,
                             .url = (const char *)url.data,
                             .headers = headers.list,
                             .header_count = headers.count,
                             .body = q->value.data,
                             .body_len = q->value.len,
                             .body_take = body.len > 0,
                             .timeout_ms = attempt->timeout_ms,
                             .reply_max = LINK_BYTES_MAX,
                             .budgeted = q->op == API_COMMAND,
                             .idempotent = attempt->may_resend};
    if (call.body_take)
        call.body = buf_take(&body, &call.body_len);
    attempt->pending = http_client_call(api->link_client, &call, call_ended, attempt);
    buf_release(&url);
}

static bool was_sent(const struct server_attempt *attempt)
{
    return http_client_sent(attempt->pending);
}

static void shorten(struct server_attempt *attempt, uint64_t until_us)
{
    http_client_until(attempt->pending, until_us);
}

struct server_link http_api_link(struct http_api *api, struct http_client *client)
{
    api->link_client = client;
    return (struct server_link){
        .self = api, .send = send_request, .was_sent = was_sent, .shorten = shorten};
}

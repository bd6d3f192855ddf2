/*
 * Encodes a typed request for the leader as the HTTP request that a client would send,
 * and decodes the reply. The exceptions are the routes of forwarded.c.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/api_http/http_internal.h"
#include "lib/base/cause.h"
#include "lib/base/json_writer.h"
#include "lib/base/version.h"
#include "lib/json/api_mirror.h"
#include "lib/json/api_writers.h"

enum {
    LINK_BYTES_MAX = LIMIT_PEER_LONG_MESSAGE_BYTES, /* for a command, or a page of the log */
    LINK_URL_BYTES = LIMIT_URL_BYTES + 3 * LIMIT_KEY_BYTES + LIMIT_QUERY_BYTES + 64,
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
    struct buf page;
    union {
        struct api_error error;
        struct apply_result written;
        struct api_status status;
        struct api_mirror mirror;
        struct api_writers writers;
    };
};

/* Stages that this release does not know are skipped. */
static void decode_timings(const char *text, struct api_timings *out)
{
    *out = (struct api_timings){};
    for (enum api_timing i = 0; i < API_TIMINGS; i++) {
        char lead[32], *end;
        size_t len = (size_t)snprintf(lead, sizeof(lead), "%s;dur=", api_timing_names[i]);
        const char *at = strstr(text, lead);
        if (at) {
            uint64_t ms = strtoull(at + len, &end, 10);
            api_timing_set(out, i, ms * 1000 + (*end == '.' ? strtoull(end + 1, nullptr, 10) : 0));
        }
    }
}

static int decode_written(const struct api_request *q, struct slice body, struct apply_result *out)
{
    struct api_item item;
    struct err err;
    *out = (struct apply_result){};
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

/* Rewords the leader's bad_request for an upgrade. This node has accepted the format's number, so
 * the leader must run a release that does not know that format. */
static void explain_unknown_format(const struct server_attempt *attempt, struct api_error *e)
{
    api_error_set(e, ERR_CONFLICT, OUTCOME_NOT_APPLIED,
                  "not upgraded: %s runs an earlier release; install version " RAFTKV_VERSION
                  " there and restart it",
                  attempt->call.member);
    e->retryable = false;
}

/* Rewords the error of a leader that has refused this node's certificate, perhaps just after this
 * node's removal. The client's own credentials are not at fault, so the client should try another
 * member. */
static void explain_refused_node(const struct server_attempt *attempt, struct api_error *e)
{
    const struct api_error told = *e;
    api_error_set(e, ERR_NO_LEADER, told.outcome,
                  "the leader %s refuses this node's certificate: %s", attempt->call.member,
                  told.message);
}

static int decode_response(const struct server_attempt *attempt, const struct link_reply *reply,
                           struct decoded *d)
{
    const struct api_request *q = attempt->request;
    const char *index = link_reply_header(reply, "RaftKV-Index");
    const int cause = cause_by_name(link_reply_header(reply, CAUSE_HEADER));
    const char *timings = q->timings ? link_reply_header(reply, "Server-Timing") : nullptr;
    struct err err;
    d->response = (struct api_response){.index = index ? strtoull(index, nullptr, 10) : 0,
                                        .replayed = q->session.seq > 0 &&
                                                    link_reply_header(reply, "RaftKV-Replayed")};
    if (timings) {
        decode_timings(timings, &d->timings);
        d->response.timings = &d->timings;
    }
    if (reply->status != 200) {
        d->response.error = &d->error;
        int code = api_error_decode(reply->body, &d->error, &err);
        d->error.cause = cause;
        if (code == 0 && cause == CAUSE_TLS_FAILED)
            explain_refused_node(attempt, &d->error);
        if (code == 0 && d->error.code == ERR_BAD_REQUEST && q->op == API_UPGRADE)
            explain_unknown_format(attempt, &d->error);
        return code;
    }
    if (q->op == API_LOG_READ) {
        d->response.page = &d->page;
        return buf_append(&d->page, reply->body.data, reply->body.len);
    }
    if (q->op == API_ARCHIVE_WITHDRAW)
        return 0;
    if (q->op == API_WRITERS) {
        d->response.writers = &d->writers;
        return api_writers_decode(reply->body, &d->writers, &err);
    }
    if (is_for_mirror(q)) {
        d->response.mirror = &d->mirror;
        int code = api_mirror_decode(reply->body, &d->mirror, &err);
        d->mirror.cause = cause;
        return code;
    }
    if (q->op == API_COMMAND || q->op == API_BUNDLE || q->op == API_CLOCK)
        return forwarded_reply_decode(q, reply->body, &d->written, &d->response);
    if (q->op == API_PUT || q->op == API_DELETE || q->op == API_BATCH) {
        d->response.written = &d->written;
        return decode_written(q, reply->body, &d->written);
    }
    d->response.status = &d->status;
    return api_status_decode(reply->body, &d->status, &err);
}

/* If the reply cannot be decoded, the outcome of a write is unknown, and a read is treated as
 * unanswered. */
static const struct api_response *response_of(const struct server_attempt *attempt,
                                              const struct link_reply *reply, struct decoded *d)
{
    if (decode_response(attempt, reply, d) == 0)
        return &d->response;
    if (!(server_access(attempt->request->op) & API_WRITES))
        return nullptr;
    api_error_set(&d->error, ERR_INTERNAL, OUTCOME_UNKNOWN,
                  "the reply of the leader %s, with HTTP status %d, cannot be decoded",
                  attempt->call.member, reply->status);
    d->response = (struct api_response){.error = &d->error};
    return &d->response;
}

static void call_ended(void *argument, const struct link_reply *reply)
{
    struct server_attempt *attempt = argument;
    struct decoded decoded;
    buf_init(&decoded.page, LINK_BYTES_MAX);
    attempt->ended(attempt, reply,
                   reply->verdict == LINK_ANSWERED ? response_of(attempt, reply, &decoded)
                                                   : nullptr);
    buf_release(&decoded.page);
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
    if (q->op == API_ARCHIVE_WITHDRAW) {
        buf_printf(url, "%016" PRIx64 "?timeout=%ums", q->log.archive, attempt->leader_timeout_ms);
        return;
    }
    if (route->path[fixed] == '*') {
        target_encode(q->key, false, url);
    } else if (route->path[fixed] == '{') { /* truncating is safe: no member has such a long name */
        size_t len =
            q->change.member.len < LIMIT_KEY_BYTES ? q->change.member.len : LIMIT_KEY_BYTES;
        target_encode(slice_of(q->change.member.data, len), false, url);
        buf_append_str(url, strchr(route->path, '}') + 1);
    }
    if (q->op == API_LOG_READ) {
        log_query_encode(&q->log, url);
        buf_printf(url, "&timeout=%ums", attempt->leader_timeout_ms);
    }
    if (route->method == HTTP_GET)
        return;
    buf_printf(url, "?timeout=%ums%s%s%s", attempt->leader_timeout_ms, q->timings ? "&timings" : "",
               !for_keys && !is_for_mirror(q) && q->change.force ? "&force" : "",
               q->op == API_COMMAND && q->via_etcd ? "&etcd_limits" : "");
    if (q->op == API_UPGRADE)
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
        json_write_object(JSON_TO(body), "to",
                          JSON_IF(q->change.member.len > 0, json_bytes(q->change.member)));
        break;
    default: break;
    }
}

struct header_texts {
    char etag[DECIMAL_BYTES + 2], seq[DECIMAL_BYTES], since[DECIMAL_BYTES], user[ROUTE_USER_BYTES];
    char clients[API_CLIENTS_TEXT_BYTES];
};

static void put_headers(const struct api_request *q, struct header_texts *texts,
                        struct link_header *h)
{
    bool conditional = q->op == API_PUT || q->op == API_DELETE;
    *h++ = (struct link_header){"RaftKV-User", route_user(q->caller.who, texts->user)};
    *h++ = (struct link_header){
        API_CLIENTS_HEADER, q->op == API_BUNDLE
                                ? api_clients_text((const uint8_t *)q->clients->addresses,
                                                   q->clients->count, texts->clients)
                                : api_clients_text(api_client_of(&q->caller), 1, texts->clients)};
    if (conditional && q->condition.kind == CONDITION_ABSENT)
        *h++ = (struct link_header){"If-None-Match", "*"};
    if (conditional && q->condition.kind == CONDITION_VERSION) {
        snprintf(texts->etag, sizeof(texts->etag), "\"%" PRIu64 "\"", q->condition.version);
        *h++ = (struct link_header){"If-Match", texts->etag};
    }
    if (q->session.seq > 0) {
        decimal(q->session.seq, texts->seq);
        *h++ = (struct link_header){"RaftKV-Client", q->session.client};
        *h++ = (struct link_header){"RaftKV-Seq", texts->seq};
    }
    if (q->session.seq == 1 && q->session.has_since) {
        decimal(q->session.since, texts->since);
        *h = (struct link_header){"RaftKV-Since", texts->since};
    }
}

static void send_request(void *self, struct server_attempt *attempt,
                         const struct member_address *leader)
{
    const struct http_api *api = self;
    const struct api_request *q = attempt->request;
    const struct operation_route *route = is_for_mirror(q) ? mirror_route_of(q) : route_of(q->op);
    struct header_texts texts;
    struct buf url, body;
    buf_init(&url, LINK_URL_BYTES);
    buf_init(&body, LINK_BYTES_MAX);
    buf_append_str(&url, leader->url);
    put_target(attempt, route, &url);
    put_body(q, &body);
    struct link_request request = {.method = (enum link_method)route->method,
                                   .url = (const char *)url.data,
                                   .cluster = api->site->cluster,
                                   .member = leader->name,
                                   .to_leader = true,
                                   .forwarded_by = attempt->sender,
                                   .body_take = &body,
                                   .body = q->value,
                                   .timeout_ms = attempt->timeout_ms,
                                   .reply_max = SERVER_REPLY_BYTES_MAX,
                                   .budgeted = attempt->budgeted,
                                   .idempotent = attempt->may_resend};
    if (route->method == HTTP_POST)
        request.content_type = route->body == BODY_COMMAND ? LINK_BINARY : "application/json";
    put_headers(q, &texts, request.headers);
    link_send(api->leader_link, &attempt->call, &request, call_ended, attempt);
    buf_release(&url);
}

struct server_link http_api_link(struct http_api *api, struct link link)
{
    api->leader_link = link;
    return (struct server_link){.self = api, .send = send_request};
}

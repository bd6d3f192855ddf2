/*
 * The routes that only followers use, in both directions:
 *
 *   POST /forward/command  a transaction as in the log; the reply is that of api/command_reply.h
 *   POST /forward/bundle   several writes; see server/forward/bundle_codec.h
 *   GET /forward/clock     the leader's cluster time, as eight little-endian bytes
 *
 * They are not under /raft/, so that clients' load cannot take the connections that Raft needs.
 * POST /raft/mirror, with which the other cluster of a mirror exchanges messages, is here too.
 */
#include <bsd/sys/endian.h>

#include "lib/api/command_reply.h"
#include "lib/api_http/decode_internal.h"
#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"

static const char binary[] = "application/octet-stream";

/* ---- on the leader ---- */

int decode_command(struct http_exchange *x, struct slice, struct err *err)
{
    enum { C_ETCD_LIMITS = P_WRITE_COUNT, C_COUNT };
    struct query_parameter p[C_COUNT] = {WRITE_PARAMETERS,
                                         [C_ETCD_LIMITS] = {.name = "etcd_limits"}};
    struct api_request *q = &x->call.request;
    struct command *c = x->arguments = mem_zalloc(sizeof(*c));
    q->command.command = c;
    q->command.counted_as = API_TXN;
    if (command_decode(x->http->body, c, err) != 0)
        return err->code = ERR_BAD_REQUEST;
    if (c->op != COMMAND_TXN || c->seq > 0)
        return err_set(err, ERR_BAD_REQUEST, "the command must be a transaction without a session");
    if (command_need(c) == COMMAND_RENEWS)
        q->command.counted_as = API_LEASE_RENEW;
    int code = query_parse(x->http->query, p, C_COUNT, err);
    code = code ? code : decode_common(q, p, err);
    code = code ? code : query_flag(&p[C_ETCD_LIMITS], &q->via_etcd, err);
    query_release(p, C_COUNT);
    return code ? code : decode_write_headers(x, err);
}

int decode_bundle(struct http_exchange *x, struct slice, struct err *err)
{
    struct query_parameter timeout = {.name = "timeout"};
    struct api_clients *clients = x->arguments = mem_alloc(sizeof(*clients));
    api_clients_read(http_request_header(x->http, API_CLIENTS_HEADER, nullptr), clients);
    x->call.request.clients = clients;
    x->call.request.value = x->http->body;
    int code = query_parse(x->http->query, &timeout, 1, err);
    code = code ? code : query_timeout(&timeout, &x->call.request.timeout_ms, err);
    query_release(&timeout, 1);
    return code;
}

void encode_command(const struct http_exchange *, const struct api_response *response,
                    struct reply *reply)
{
    reply->content_type = binary;
    command_reply_encode(response, reply->body);
}

void encode_clock(const struct http_exchange *, const struct api_response *response,
                  struct reply *reply)
{
    uint8_t bytes[8];
    le64enc(bytes, response->cluster_time_ms);
    reply->content_type = binary;
    buf_append(reply->body, bytes, sizeof(bytes));
}

int decode_exchange(struct http_exchange *x, struct slice argument, struct err *err)
{
    const char *format = http_request_header(x->http, API_DATA_FORMAT_HEADER, nullptr);
    if (format && opt_parse_uint(format, &x->call.request.partner_format) != 0)
        return err_set(err, ERR_BAD_REQUEST, API_DATA_FORMAT_HEADER " must be a number");
    x->call.request.value = x->http->body;
    return decode_nothing(x, argument, err);
}

void encode_exchange(const struct http_exchange *, const struct api_response *response,
                     struct reply *reply)
{
    reply->content_type = binary;
    reply->body = response->page;
    if (response->cause != CAUSE_NONE)
        reply_header(reply, CAUSE_HEADER, cause_name(response->cause));
}

/* ---- on the follower ---- */

void forwarded_command_encode(const struct command *command, struct buf *body)
{
    size_t bytes = command_encoded_bytes(command);
    if (buf_reserve(body, bytes) == 0) {
        command_encode(command, body->data);
        body->len = bytes;
    }
}

int forwarded_reply_decode(const struct api_request *q, struct slice body,
                           struct apply_result *storage, struct api_response *response)
{
    if (q->op == API_COMMAND)
        return command_reply_decode(body, q->command.command->steps, storage, response);
    if (q->op == API_BUNDLE) {
        response->results = body;
        return 0;
    }
    if (body.len != 8)
        return ERR_CORRUPT;
    response->cluster_time_ms = le64dec(body.data);
    return 0;
}

/*
 * The forms of the gateway's errors. etcd 3.6 has changed the names of their fields, and clients
 * exist for both forms, so each error has the fields of both.
 */
#include <string.h>

#include "lib/api_etcd/gateway_internal.h"
#include "lib/api_etcd/transcode.h"
#include "lib/base/json_writer.h"

enum {
    TEXT_BYTES = 1024,                     /* a longer text is cut */
    LINE_BYTES = 2 * 6 * TEXT_BYTES + 256, /* it occurs twice, and an escape has six bytes */
};

struct http_status {
    int code;
    const char *phrase;
};

/* Returns the HTTP status for a status of gRPC. The mapping is that of grpc-gateway 2, which etcd
 * 3.7 uses. */
static struct http_status http_status_of(enum grpc_status status)
{
    static const struct http_status statuses[GRPC_STATUSES] = {
        [GRPC_CANCELLED] = {499, "Client Closed Request"},
        [GRPC_INVALID_ARGUMENT] = {400, "Bad Request"},
        [GRPC_DEADLINE_EXCEEDED] = {504, "Gateway Timeout"},
        [GRPC_NOT_FOUND] = {404, "Not Found"},
        [GRPC_PERMISSION_DENIED] = {403, "Forbidden"},
        [GRPC_RESOURCE_EXHAUSTED] = {429, "Too Many Requests"},
        [GRPC_FAILED_PRECONDITION] = {400, "Bad Request"},
        [GRPC_ABORTED] = {409, "Conflict"},
        [GRPC_OUT_OF_RANGE] = {400, "Bad Request"},
        [GRPC_UNIMPLEMENTED] = {501, "Not Implemented"},
        [GRPC_UNAVAILABLE] = {503, "Service Unavailable"},
        [GRPC_UNAUTHENTICATED] = {401, "Unauthorized"},
    };
    static const struct http_status other = {500, "Internal Server Error"};
    return statuses[status].code ? statuses[status] : other;
}

void gateway_error_line(const struct gateway_error *e, struct buf *out)
{
    struct slice text = e->text ? slice_of(e->text, strnlen(e->text, TEXT_BYTES)) : slice_str("");
    struct http_status http = http_status_of(e->status);
    buf_init(out, LINE_BYTES);
    struct json_writer *w = JSON_TO(out);
    json_write(w, JSON_OPEN_OBJECT);
    json_name(w, slice_str("error"));
    if (e->of_stream)
        json_begin(w, "grpc_code", (int64_t)e->status, "http_code", (int64_t)http.code,
                   "http_status", http.phrase);
    else
        transcode_quote(w, text);
    json_fields(w, "code", (int64_t)e->status);
    json_name(w, slice_str("message"));
    transcode_quote(w, text);
    if (e->of_stream)
        json_finish_line(w);
    else
        json_finish(w);
}

void gateway_error_reply(struct http_request *r, const struct gateway_error *e)
{
    struct buf body;
    gateway_error_line(e, &body);
    http_reply(r, &(struct http_reply){.status = e->http_status ? e->http_status
                                                                : http_status_of(e->status).code,
                                       .headers = &e->header,
                                       .header_count = e->header.name != nullptr,
                                       .body = body.data,
                                       .body_len = body.len,
                                       .close = e->close});
    buf_release(&body);
}

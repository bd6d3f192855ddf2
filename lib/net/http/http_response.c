/* Replies and streams of the HTTP server; see http_server.h and server_internal.h. */
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/limit_hit.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/net/http/server_internal.h"

enum {
    FIXED_BYTES = 232,       /* the status line, and the headers that frame the response */
    COPIED_BYTES = 16 << 10, /* a body up to this size is copied after its head */
    CHUNK_FRAME_BYTES = 24,
};

static const char replies_full[] =
    "too many bytes of responses are waiting for clients to read them; try again later";

/* ---- the head of a response ---- */

static const char *reason_of(int status)
{
    static const struct {
        int status;
        const char *reason;
    } reasons[] = {
        {101, "Switching Protocols"},
        {200, "OK"},
        {201, "Created"},
        {202, "Accepted"},
        {204, "No Content"},
        {304, "Not Modified"},
        {307, "Temporary Redirect"},
        {400, "Bad Request"},
        {401, "Unauthorized"},
        {403, "Forbidden"},
        {404, "Not Found"},
        {405, "Method Not Allowed"},
        {408, "Request Timeout"},
        {409, "Conflict"},
        {410, "Gone"},
        {412, "Precondition Failed"},
        {413, "Content Too Large"},
        {414, "URI Too Long"},
        {415, "Unsupported Media Type"},
        {421, "Misdirected Request"},
        {429, "Too Many Requests"},
        {431, "Request Header Fields Too Large"},
        {500, "Internal Server Error"},
        {501, "Not Implemented"},
        {503, "Service Unavailable"},
        {504, "Gateway Timeout"},
        {505, "HTTP Version Not Supported"},
        {507, "Insufficient Storage"},
    };
    for (size_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++)
        if (reasons[i].status == status)
            return reasons[i].reason;
    return ""; /* RFC 9112 §4 allows an empty phrase */
}

static const char *type_of(const struct http_reply *reply)
{
    return reply->content_type ? reply->content_type
           : reply->body_len   ? "application/json"
                               : nullptr;
}

/* Returns an upper bound on the length of the head. */
static size_t head_bytes(const struct http_reply *reply)
{
    size_t bytes = FIXED_BYTES + (type_of(reply) ? strlen(type_of(reply)) : 0);
    for (size_t i = 0; i < reply->header_count; i++)
        bytes += strlen(reply->headers[i].name) + strlen(reply->headers[i].value) + 4;
    return bytes;
}

static char *put_number(char *at, uint64_t number)
{
    return at + decimal(number, at);
}

/* A line end in a value would let the text after it pass for another header, or another response. */
static char *put_header(char *at, const char *name, const char *value)
{
    size_t len = strcspn(value, "\r\n");
    if (value[len] != '\0') {
        log_error("reply_header", "name=%s problem=\"its value contains a line end\"", name);
        return at;
    }
    at = mempcpy(stpcpy(at, name), ": ", 2);
    return mempcpy(mempcpy(at, value, len), "\r\n", 2);
}

/* Returns the line of the Date header. The names of days and months are English, because a server
 * never sets a locale. */
static const char *date_line(struct http_server *s)
{
    struct tm parts;
    time_t now_s = time(nullptr);
    if (now_s != s->date_s && gmtime_r(&now_s, &parts) &&
        strftime(s->date, sizeof(s->date), "Date: %a, %d %b %Y %T GMT\r\n", &parts) == 0)
        s->date[0] = '\0';
    s->date_s = now_s;
    return s->date;
}

static bool status_has_body(int status)
{
    return status != 204 && status != 304;
}

/* A stream to an HTTP/1.0 client ends with its connection. */
static bool has_chunks(const struct request *r)
{
    return r->state == REQUEST_STREAMED && !r->head.old && !request_is_upgraded(r);
}

/* Returns the end of the head. */
static char *put_head(char *at, const struct request *r, const struct http_reply *reply)
{
    at = put_number(stpcpy(at, "HTTP/1.1 "), (uint64_t)reply->status);
    at = stpcpy(stpcpy(stpcpy(at, " "), reason_of(reply->status)), "\r\n");
    at = stpcpy(at, date_line(r->server));
    if (request_is_upgraded(r))
        at = put_header(at, "Connection", "Upgrade");
    else if (r->head.close || r->head.old)
        at = put_header(at, "Connection", r->head.close ? "close" : "Keep-Alive");
    if (type_of(reply))
        at = put_header(at, "Content-Type", type_of(reply));
    for (size_t i = 0; i < reply->header_count; i++)
        at = put_header(at, reply->headers[i].name, reply->headers[i].value);
    if (r->state != REQUEST_STREAMED && reply->status != 204)
        at = stpcpy(put_number(stpcpy(at, "Content-Length: "), reply->body_len), "\r\n");
    else if (has_chunks(r))
        at = put_header(at, "Transfer-Encoding", "chunked");
    return mempcpy(at, "\r\n", 2);
}

/* ---- replies ---- */

/* Casts away const. A reply has one field for bodies that the server frees and bodies that it only
 * reads. */
static void *body_of(const struct http_reply *reply)
{
    union {
        const void *in;
        void *out;
    } body = {.in = reply->body};
    return body.out;
}

void http_reply_drop(const struct http_reply *reply)
{
    if (reply->body_take)
        mem_free(body_of(reply));
}

static void send_to_socket(const struct request *r, const struct http_reply *reply)
{
    char *text = mem_alloc(head_bytes(reply) + reply->body_len), *end = put_head(text, r, reply);
    if (reply->body_len > 0)
        end = mempcpy(end, reply->body, reply->body_len);
    ssize_t sent = send(r->fd, text, (size_t)(end - text), MSG_NOSIGNAL);
    (void)sent; /* if it fails, the client sees the connection close */
    mem_free(text);
}

static void queue_reply(const struct request *r, const struct http_reply *reply)
{
    struct connection *to = r->connection->connection;
    size_t len = r->pub.method != HTTP_HEAD && status_has_body(reply->status) ? reply->body_len : 0;
    size_t copied = reply->body_take && len > COPIED_BYTES ? 0 : len;
    char *text = (char *)connection_reserve(to, head_bytes(reply) + copied);
    char *end = put_head(text, r, reply);
    if (copied > 0)
        end = mempcpy(end, reply->body, copied);
    connection_commit(to, (size_t)(end - text));
    if (copied < len)
        connection_write_take(to, body_of(reply), len);
    else
        http_reply_drop(reply);
}

bool http_reply_fits(const struct http_request *request, size_t bytes)
{
    const struct request *r = (const struct request *)request;
    const struct http_server *s = r->server;
    if (bytes >= BUDGET_LARGE_BYTES && s->reply_bytes > 0 &&
        s->reply_bytes + bytes > budget_scaled(LIMIT_HTTP_REPLIES_BYTES))
        return false;
    if (budget_allows_message(bytes, 0) || (request->method == HTTP_GET && request_is_vital(r)))
        return true;
    limit_hit(HIT_REQUEST_MEMORY);
    return false;
}

/* Accounts for a large reply, which stays in memory until the client has read it. Over the limit
 * only a GET is refused, because a refusal would misreport a write that has been applied. */
static bool has_space_for(const struct request *r, const struct http_reply *reply)
{
    struct http_server *s = r->server;
    struct http_connection *c = r->connection;
    if (r->sender == SENDER_MEMBER)
        return true;
    if (r->pub.method == HTTP_GET && reply->status < 400 &&
        !http_reply_fits(&r->pub, reply->body_len))
        return false;
    if (reply->body_len < BUDGET_LARGE_BYTES)
        return true;
    c->reply_counted += reply->body_len;
    s->reply_bytes += reply->body_len;
    c->moved = connection_transferred(c->connection); /* its progress is measured from here */
    return true;
}

static void take_from_handler(struct request *r)
{
    if (r->state == REQUEST_HANDED) {
        LIST_REMOVE(r, link);
        r->server->pending--;
        r->state = REQUEST_COMPLETE;
    }
}

/* Frees a request whose whole response has been queued. */
static void finish(struct request *r)
{
    struct http_connection *c = r->connection;
    c->closing = r->head.close;
    request_free(r);
    if (c->closing)
        connection_shut(c->connection);
    http_connection_wrote(c);
    if (c->closing && !c->parsing)
        http_connection_ready(c); /* to open the window for the input that is discarded */
}

bool http_reply(struct http_request *request, const struct http_reply *reply)
{
    struct request *r = (struct request *)request;
    struct http_server *s = r->server;
    ASSERT(r->state == REQUEST_HANDED || (r->head.close && r->state != REQUEST_STREAMED));
    if (r->connection && !has_space_for(r, reply)) {
        http_reply_drop(reply);
        take_from_handler(r);
        request_refuse(r, 429, replies_full, 0, 0);
        return false;
    }
    take_from_handler(r);
    r->head.close |= reply->close || s->quiet;
    if (r->pub.port)
        r->pub.port->bytes_out += reply->body_len;
    if (r->connection) {
        queue_reply(r, reply);
        finish(r);
        return true;
    }
    if (r->fd >= 0)
        send_to_socket(r, reply);
    http_reply_drop(reply);
    request_free(r);
    return true;
}

/* ---- streams ---- */

bool http_stream_begin(struct http_request *request, const struct http_reply *reply,
                       const struct http_stream *stream)
{
    struct request *r = (struct request *)request;
    struct http_connection *c = r->connection;
    ASSERT(r->state == REQUEST_HANDED && reply->body_len == 0);
    take_from_handler(r);
    if (!c) {
        request_free(r);
        return false;
    }
    r->state = REQUEST_STREAMED;
    r->server->streams++;
    r->stream = *stream;
    r->head.close = true;
    c->closing = !request_is_upgraded(r);
    queue_reply(r, reply);
    if (request->method == HTTP_HEAD) {
        finish(r);
        return false;
    }
    http_request_drop_body(request);
    http_connection_wrote(c);
    http_connection_ready(c); /* to keep reading, which is how the client's end is noticed */
    return true;
}

/* Writes at most CHUNK_FRAME_BYTES besides the data, and returns the end. */
static char *put_chunk(char *at, const struct request *r, struct slice data)
{
    if (!has_chunks(r))
        return mempcpy(at, data.data, data.len);
    for (int shift = (63 - __builtin_clzll(data.len)) / 4 * 4; shift >= 0; shift -= 4)
        *at++ = "0123456789abcdef"[data.len >> shift & 15];
    return mempcpy(mempcpy(mempcpy(at, "\r\n", 2), data.data, data.len), "\r\n", 2);
}

static void queue_chunk(const struct request *r, struct slice data)
{
    struct connection *to = r->connection->connection;
    if (data.len == 0) /* an empty chunk would end the body */
        return;
    char *text = (char *)connection_reserve(to, CHUNK_FRAME_BYTES + data.len);
    connection_commit(to, (size_t)(put_chunk(text, r, data) - text));
    http_connection_wrote(r->connection);
}

bool http_stream_write(struct http_request *request, struct slice data)
{
    const struct request *r = (const struct request *)request;
    ASSERT(r->state == REQUEST_STREAMED);
    if (connection_unsent(r->connection->connection) >= LIMIT_HTTP_STREAM_BYTES)
        return false;
    queue_chunk(r, data);
    return true;
}

void http_stream_queue(struct http_request *request, struct slice data)
{
    const struct request *r = (const struct request *)request;
    ASSERT(r->state == REQUEST_STREAMED);
    queue_chunk(r, data);
}

static struct slice take_line(struct slice *lines)
{
    const uint8_t *end = memchr(lines->data, '\n', lines->len);
    const struct slice line =
        slice_of(lines->data, end ? (size_t)(end + 1 - lines->data) : lines->len);
    *lines = slice_of(lines->data + line.len, lines->len - line.len);
    return line;
}

void http_stream_queue_lines(struct http_request *request, struct slice lines)
{
    const struct request *r = (const struct request *)request;
    struct connection *to = r->connection->connection;
    size_t bytes = 0;
    ASSERT(r->state == REQUEST_STREAMED);
    for (struct slice rest = lines; rest.len > 0;)
        bytes += CHUNK_FRAME_BYTES + take_line(&rest).len;
    char *text = (char *)connection_reserve(to, bytes), *end = text;
    while (lines.len > 0)
        end = put_chunk(end, r, take_line(&lines));
    connection_commit(to, (size_t)(end - text));
    http_connection_wrote(r->connection);
}

bool http_stream_blocked(const struct http_request *request)
{
    return connection_blocked(((const struct request *)request)->connection->connection);
}

void http_stream_resume(struct http_request *request)
{
    struct http_connection *c = ((struct request *)request)->connection;
    if (c->parsing || c->in.len > 0)
        http_connection_ready(c);
}

void http_stream_close(struct http_request *request, struct slice last, bool whole)
{
    struct request *r = (struct request *)request;
    ASSERT(r->state == REQUEST_STREAMED);
    queue_chunk(r, last);
    if (whole && has_chunks(r))
        connection_write(r->connection->connection, "0\r\n\r\n", 5);
    finish(r);
}

/* The caller may be a callback of this connection, which is therefore closed in the next iteration. */
void http_stream_abort(struct http_request *request)
{
    struct http_connection *c = ((struct request *)request)->connection;
    c->aborted = true;
    http_stream_close(request, slice_str(""), false);
    http_connection_ready(c);
}

void http_stream_end(struct http_request *request)
{
    http_stream_close(request, slice_str(""), true);
}

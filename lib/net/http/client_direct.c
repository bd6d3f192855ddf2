/*
 * The calls of a direct client. libcurl only connects, which includes names and TLS, and moves the bytes. The request is
 * written and its reply is read here, because a transfer of libcurl costs more than the rest of a small call.
 *
 * Each struct http_pending has a connection of its own, which stays open while it is unused. Its handle stays in the multi
 * handle meanwhile, because removing it closes the connection.
 */
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/net/http/client_internal.h"
#include "lib/net/http/reply_reader.h"
#include "lib/net/net_internal.h"

enum {
    RECEIVE_BYTES = 16 << 10,
    HEAD_BYTES_MAX = 1 << 20,
    FIRST_RECORD_BYTES = 1200, /* fits one packet */
    FULL_RECORD_BYTES = 16 << 10,
    LARGE_BYTES = 4 << 10,
    /* A connection that has carried a large request within QUICK_US counts as quick for QUICK_TRUST_US. */
    QUICK_US = 100000,
    QUICK_TRUST_US = 1000000,
};

struct direct {
    struct loop_poll *poll; /* NULL unless it is connected */
    int fd;
    bool is_added; /* to the multi handle */
    bool awaits_reply;
    /* The connection has carried an earlier call, and nothing has arrived since. */
    bool may_be_stale;
    bool is_reusable;
    bool is_tls, begins_small;
    uint64_t connected_us, used_us, began_us, quick_until_us;
    enum http_method method;
    struct buf request;
    size_t sent;
    struct reply_reader reply;
};

static void disconnect(struct http_pending *call)
{
    struct direct *d = call->direct;
    loop_poll_free(d->poll);
    if (d->is_added)
        curl_multi_remove_handle(call->client->multi, call->request.easy);
    d->poll = nullptr;
    d->quick_until_us = 0;
    d->is_added = d->awaits_reply = false;
}

static bool has_idled(const struct http_pending *call)
{
    return loop_now_us(call->client->loop) - call->direct->used_us >=
           LIMIT_HTTP_CLIENT_IDLE_S * UINT64_C(1000000);
}

/* A host that has vanished never closes its connections. */
static void connect_anew(struct http_pending *call)
{
    for (struct http_pending *unused = call->client->unused; unused; unused = unused->next)
        if (has_idled(unused))
            disconnect(unused);
    disconnect(call);
    call->direct->connected_us = loop_now_us(call->client->loop);
    call->direct->is_added = true;
    call_add_handle(call);
}

/* ---- the request ---- */

static void add_header(struct buf *out, const char *name, struct slice value)
{
    int code = buf_append(out, "\r\n", 2) | buf_append_str(out, name) |
               buf_append(out, ": ", value.len > 0 ? 2 : 1) |
               buf_append(out, value.data, value.len);
    ASSERT(code == 0);
}

static void compose(struct http_pending *call, const struct http_call *wanted)
{
    static const char *const methods[] = {[HTTP_GET] = "GET ",
                                          [HTTP_HEAD] = "HEAD ",
                                          [HTTP_PUT] = "PUT ",
                                          [HTTP_POST] = "POST ",
                                          [HTTP_DELETE] = "DELETE "};
    struct buf *out = &call->direct->request;
    const char *host = wanted->url + url_scheme_bytes(wanted->url),
               *path = host + strcspn(host, "/");
    char length[24];
    buf_init(out, HEAD_BYTES_MAX + call->body_len);
    int code = buf_append_str(out, methods[wanted->method]) | buf_append_str(out, path) |
               buf_append_str(out, " HTTP/1.1");
    add_header(out, "Host", slice_of(host, (size_t)(path - host)));
    if (call->client->user_agent)
        add_header(out, "User-Agent", slice_str(call->client->user_agent));
    for (size_t i = 0; i < wanted->header_count; i++)
        add_header(out, wanted->headers[i].name, slice_str(wanted->headers[i].value));
    snprintf(length, sizeof(length), "%zu", call->body_len);
    if (call->body_len > 0 || wanted->method == HTTP_PUT || wanted->method == HTTP_POST)
        add_header(out, "Content-Length", slice_str(length));
    code |= buf_append(out, "\r\n\r\n", 4);
    code |= call->body_len > 0 ? buf_append(out, call->body, call->body_len) : 0;
    ASSERT(code == 0);
    mem_free(call->body);
    call->body = nullptr;
}

void direct_prepare(struct http_pending *call, const struct http_call *wanted)
{
    if (!call->direct) {
        call->direct = mem_zalloc(sizeof(*call->direct));
        curl_setup_check(curl_easy_setopt(call->request.easy, CURLOPT_CONNECT_ONLY, 1L));
    }
    if (!curl_request_is_to(&call->request, wanted->url)) {
        disconnect(call);
        curl_request_set_url(&call->request, wanted->url);
    }
    call->direct->method = wanted->method;
    call->direct->is_reusable = false;
    call->direct->is_tls = url_is_tls(wanted->url);
    compose(call, wanted);
}

/* The server sees nothing of a TLS record until all of it has arrived, and on a narrow link a full one takes longer than an
 * election timeout. The records therefore begin small and double, unless the link is known to be quick. */
static size_t bytes_to_write(const struct direct *d)
{
    const size_t left = d->request.len - d->sent;
    if (!d->begins_small || d->sent >= FULL_RECORD_BYTES)
        return left;
    return MIN(left, MAX(d->sent, FIRST_RECORD_BYTES));
}

/* After an error the reply is still read, because a server may refuse a request before it has all of it. */
static void write_request(struct http_pending *call)
{
    struct direct *d = call->direct;
    CURLcode code = CURLE_OK;
    for (size_t len = 0; code == CURLE_OK && d->sent < d->request.len; d->sent += len) {
        code =
            curl_easy_send(call->request.easy, d->request.data + d->sent, bytes_to_write(d), &len);
        len = code == CURLE_OK ? len : 0;
    }
    loop_poll_set(d->poll, POLL_READ | (code == CURLE_AGAIN ? POLL_WRITE : 0));
}

static void begin_request(struct http_pending *call, bool reuses)
{
    struct direct *d = call->direct;
    d->awaits_reply = true;
    d->may_be_stale = reuses;
    d->sent = 0;
    d->began_us = loop_now_us(call->client->loop);
    d->begins_small = d->is_tls && d->request.len > LARGE_BYTES && d->began_us >= d->quick_until_us;
    call->sendings++;
    reply_reader_begin(&d->reply, d->method);
    write_request(call);
}

void direct_send(struct http_pending *call)
{
    const struct direct *d = call->direct;
    if (d->poll && !has_idled(call) && curl_setup_is_current(d->connected_us))
        begin_request(call, true);
    else
        connect_anew(call);
}

/* ---- the reply ---- */

static void end(struct http_pending *call, CURLcode code, const char *detail)
{
    struct direct *d = call->direct;
    if (detail)
        snprintf(call->detail, sizeof(call->detail), "%s", detail);
    d->awaits_reply = false;
    call->has_head = d->reply.status != 0;
    call_ended(call, code);
}

/* Ends the call after the loss of its connection, or repeats it if it is idempotent. The server may
 * have closed an idle connection just as the request left. */
static void lose_connection(struct http_pending *call, CURLcode code)
{
    struct direct *d = call->direct;
    if (code == CURLE_OK)
        reply_reader_end(&d->reply);
    if (d->may_be_stale && call->idempotent)
        connect_anew(call);
    else if (code != CURLE_OK || d->reply.complete)
        end(call, code, nullptr);
    else
        end(call, CURLE_PARTIAL_FILE,
            d->reply.text.len > 0 ? "the connection was closed in the middle of the reply"
                                  : "the connection was closed before the reply");
}

static void take_reply(struct http_pending *call, struct slice input)
{
    struct direct *d = call->direct;
    d->may_be_stale = false;
    while (input.len > 0 && d->awaits_reply) {
        struct slice body;
        const char *malformed = reply_reader_take(&d->reply, &input, &body);
        if (malformed) {
            end(call, CURLE_WEIRD_SERVER_REPLY, malformed);
        } else if (body.len > 0 && !call_take_body(call, body)) {
            end(call, CURLE_WRITE_ERROR, nullptr);
        } else if (d->reply.complete) {
            d->is_reusable = input.len == 0 && !d->reply.head.close && d->sent == d->request.len;
            end(call, CURLE_OK, nullptr);
        }
    }
}

/* An unused connection may receive messages of TLS. Anything else ends it. */
static void on_event(void *argument, int events)
{
    struct http_pending *call = argument;
    struct direct *d = call->direct;
    uint8_t data[RECEIVE_BYTES];
    size_t len = 0;
    if (d->awaits_reply && events & POLL_WRITE)
        write_request(call);
    if (!(events & (POLL_READ | POLL_ERROR)))
        return;
    do {
        CURLcode code = curl_easy_recv(call->request.easy, data, sizeof(data), &len);
        if (code == CURLE_AGAIN && !(events & POLL_ERROR))
            return;
        if (!d->awaits_reply)
            disconnect(call);
        else if (code != CURLE_OK || len == 0)
            lose_connection(call, code == CURLE_AGAIN ? CURLE_RECV_ERROR : code);
        else
            take_reply(call, slice_of(data, len));
    } while (d->awaits_reply);
    d->is_reusable &= !(events & POLL_ERROR);
}

/* ---- the connection ---- */

/* Until the first use, libcurl may close the connection by itself. */
CURLcode direct_connected(struct http_pending *call)
{
    struct direct *d = call->direct;
    struct http_client *c = call->client;
    curl_socket_t fd = CURL_SOCKET_BAD;
    if (curl_easy_getinfo(call->request.easy, CURLINFO_ACTIVESOCKET, &fd) != CURLE_OK ||
        fd == CURL_SOCKET_BAD)
        return CURLE_COULDNT_CONNECT;
    curl_sockets_give_up(c->sockets, fd);
    if (loop_poll_new(c->loop, fd, on_event, call, &d->poll, nullptr) != 0)
        return CURLE_COULDNT_CONNECT;
    d->fd = fd;
    begin_request(call, false);
    return CURLE_OK;
}

int direct_socket(const struct http_pending *call)
{
    return call->direct->poll ? call->direct->fd : -1;
}

int direct_status(const struct http_pending *call)
{
    return call->direct->reply.status;
}

const char *direct_header(const struct http_pending *call, const char *name)
{
    return reply_reader_header(&call->direct->reply, name);
}

void direct_finish(struct http_pending *call)
{
    struct direct *d = call->direct;
    d->used_us = loop_now_us(call->client->loop);
    if (d->request.len > LARGE_BYTES)
        d->quick_until_us = d->used_us < d->began_us + QUICK_US ? d->used_us + QUICK_TRUST_US : 0;
    buf_release(&d->request);
    if (call->failed || !d->is_reusable)
        disconnect(call);
}

void direct_release(struct http_pending *call)
{
    disconnect(call);
    reply_reader_release(&call->direct->reply);
    mem_free(call->direct);
}

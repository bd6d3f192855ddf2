/* One HTTP exchange, and the connections that are kept for the next; see wire_internal.h. */
#include "lib/client/wire_internal.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/version.h"
#include "lib/client/grpc_internal.h"
#include "lib/client/wire_connect_internal.h"
#include "lib/net/grpc/h2_client.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/http/reply_reader.h"
#include "lib/net/transfer.h"
#include "lib/net/url.h"

enum {
    /* The size of one read or write. It exceeds a record of TLS, so OpenSSL holds nothing back. */
    PIECE_BYTES = 64 << 10,
    OUTPUT_BYTES_MAX = 1 << 20,
    IDLE_US = 118000000, /* a firewall may have forgotten a connection that was unused for longer */
    HEADERS_MAX = WIRE_HEADERS_MAX + 2,
};
static_assert((int)HEADERS_MAX <= H2_CLIENT_HEADERS_MAX);

struct connection {
    struct client_socket socket;
    struct h2_client *h2; /* NULL in HTTP/1.1 */
    char origin[LIMIT_URL_BYTES + 1], address[WIRE_ADDRESS_BYTES];
    uint64_t used_us;
    bool is_spent;       /* it must carry no further request */
    bool is_provisional; /* the resolver was late, and may yet withdraw the address */
};

enum progress { GOES_ON, COMPLETE, BROKEN, OVER_LIMIT, SILENT, TOO_LATE };

/* A reply that is read line by line. Its unread bytes are in wire.body. */
struct stream {
    uint64_t id; /* 0 if none is open */
    size_t read; /* the bytes of wire.body that were returned */
    size_t seen; /* the bytes that were searched for the end of the next line */
    uint64_t heard_us;
    struct wire_request request;
    struct wire_reply reply;
};

struct wire {
    struct tls *tls;
    struct connection *connections[LIMIT_ENDPOINTS];
    size_t connection_count;
    struct dial dial; /* the last exchange's host and address, also if it has reused a connection */

    /* These are set while an exchange is in progress. */
    const struct wire_request *request;
    struct wire_reply *reply;
    struct connection *connection;
    enum progress progress;
    struct buf output;
    struct slice unsent, unsent_body; /* the first lies in `output`; the second is for HTTP/1.1 */
    bool cannot_send, has_heard, out_of_memory;
    struct reply_reader reader;
    struct buf body;

    struct stream stream;
    uint64_t streams; /* the number of streams so far */
    char detail[TLS_DETAIL_BYTES];
    uint8_t input[PIECE_BYTES]; /* last, so that its pages stay untouched until they are needed */
};

struct wire *wire_new(struct tls *tls)
{
    struct wire *w = mem_alloc(sizeof(*w));
    memset(w, 0, offsetof(struct wire, input));
    w->tls = tls;
    buf_init(&w->output, OUTPUT_BYTES_MAX);
    buf_init(&w->body, LIMIT_CLIENT_REPLY_BYTES);
    return w;
}

void wire_free(struct wire *w)
{
    if (!w)
        return;
    wire_disconnect(w);
    reply_reader_release(&w->reader);
    buf_release(&w->output);
    buf_release(&w->body);
    mem_free(w);
}

/* ---- the reply ---- */

static void fail(struct wire *w, const char *why)
{
    if (w->progress != GOES_ON)
        return;
    w->progress = BROKEN;
    snprintf(w->detail, sizeof(w->detail), "%s", why);
}

static void take_header(void *wire, const char *name, const char *value)
{
    struct wire *w = wire;
    w->has_heard = true;
    wire_take_header(w->reply, name, value);
}

/* Appends a piece to the reply's body, and returns false at the limit or without memory. It must
 * return to nghttp2 even without memory, because libraftkv continues after that failure. */
static bool take_body(void *wire, struct slice piece)
{
    struct wire *w = wire;
    const int code = buf_try_reserve(&w->body, piece.len);
    if (code != 0) {
        w->progress = OVER_LIMIT;
        w->out_of_memory = code != ERR_TOO_LARGE;
        return false;
    }
    buf_append(&w->body, piece.data, piece.len);
    if (w->request->stream)
        w->stream.heard_us = clock_now_us();
    return true;
}

static void take_http1(struct wire *w, struct slice input)
{
    struct reply_reader *r = &w->reader;
    if (!w->has_heard && memcmp(input.data, "HTTP/", MIN(input.len, strlen("HTTP/"))) != 0)
        fail(w, "the reply is not HTTP/1.1; if this is a node's gRPC port, use its HTTP port "
                "(--port) instead");
    w->has_heard = true;
    while (input.len > 0 && w->progress == GOES_ON) {
        struct slice piece;
        const char *malformed = reply_reader_take(r, &input, &piece);
        if (w->reply->exchange.status != r->status)
            for (size_t i = 0; i < r->head.header_count; i++)
                wire_take_header(w->reply, r->headers[i].name, r->headers[i].value);
        w->reply->exchange.status = r->status;
        if (malformed)
            fail(w, malformed);
        else if ((piece.len == 0 || take_body(w, piece)) && r->complete)
            w->progress = COMPLETE;
    }
    w->connection->is_spent |= input.len > 0 || (r->status != 0 && r->head.close);
}

static void take_http2(struct wire *w, struct slice input)
{
    h2_client_input(w->connection->h2, input);
    const enum h2_state state = h2_client_state(w->connection->h2);
    if (state == H2_FAILED)
        fail(w, "the server has reset the request, or does not speak HTTP/2");
    else if (state == H2_COMPLETE && w->progress == GOES_ON)
        w->progress = COMPLETE;
}

/* Reads once, and returns whether anything has happened. */
static bool receive(struct wire *w)
{
    struct connection *c = w->connection;
    size_t len;
    const enum socket_result result =
        client_socket_receive(&c->socket, w->input, sizeof(w->input), &len);
    if (result == SOCKET_DONE) {
        (c->h2 ? take_http2 : take_http1)(w, slice_of(w->input, len));
    } else if (result == SOCKET_FAILED) {
        fail(w, c->socket.detail);
    } else if (result == SOCKET_ENDED) {
        c->is_spent = true;
        reply_reader_end(&w->reader);
        if (!c->h2 && w->reader.complete)
            w->progress = COMPLETE;
        fail(w, w->has_heard ? "the connection was closed in the middle of the reply"
                             : "the connection was closed without a reply");
    }
    if (w->out_of_memory)
        mem_exhausted();
    return result != SOCKET_AGAIN;
}

/* Returns whether the reply is a stream with a complete line, whose newline is then at `seen`.
 * In gRPC a line is a frame, which then ends at `seen`. */
static bool has_line(struct wire *w)
{
    struct stream *s = &w->stream;
    if (!w->request->stream || s->read == w->body.len || w->reply->exchange.status != 200)
        return false;
    if (w->request->grpc) {
        s->seen =
            s->read + grpc_frame_bytes(slice_of(w->body.data + s->read, w->body.len - s->read));
        return s->seen > s->read;
    }
    const uint8_t *end = memchr(w->body.data + s->seen, '\n', w->body.len - s->seen);
    s->seen = end ? (size_t)(end - w->body.data) : w->body.len;
    return end;
}

/* ---- the request ---- */

/* Adds the next piece of the request, or in HTTP/2 of whatever must be sent, to the output. */
static void fill_output(struct wire *w)
{
    struct h2_client *h2 = w->connection->h2;
    while (w->output.len < PIECE_BYTES) {
        const struct slice piece =
            h2 ? h2_client_output(h2)
               : slice_of(w->unsent_body.data, MIN(w->unsent_body.len, PIECE_BYTES));
        if (piece.len == 0)
            break;
        ASSERT(buf_append(&w->output, piece.data, piece.len) == 0);
        if (!h2)
            w->unsent_body = slice_of(piece.data + piece.len, w->unsent_body.len - piece.len);
    }
    w->unsent = slice_of(w->output.data, w->output.len);
}

/* Sends as much of the request as the socket takes. After a failure the reply is still read,
 * because a server may refuse a request before it has received all of it. */
static void send_output(struct wire *w)
{
    while (!w->cannot_send) {
        if (w->unsent.len == 0) {
            buf_clear(&w->output);
            fill_output(w);
        }
        if (w->unsent.len == 0)
            return;
        const enum socket_result result = client_socket_send(&w->connection->socket, &w->unsent);
        if (result == SOCKET_AGAIN)
            return;
        w->cannot_send = result != SOCKET_DONE;
    }
}

static size_t list_headers(const struct wire_request *r, const char *out[HEADERS_MAX])
{
    size_t count = 0;
    out[count++] = "User-Agent: raftkv/" RAFTKV_VERSION;
    for (unsigned i = 0; i < r->header_count; i++)
        out[count++] = r->headers[i];
    if (r->authorization && r->authorization[0])
        out[count++] = r->authorization;
    return count;
}

static int add_line(struct buf *out, const char *line)
{
    const int code = buf_append_str(out, line);
    return code != 0 ? code : buf_append(out, "\r\n", 2);
}

static void write_head(struct buf *out, const struct wire_request *r)
{
    const char *headers[HEADERS_MAX];
    const char *host = r->url + url_scheme_bytes(r->url), *path = host + strcspn(host, "/");
    int code = buf_printf(out, "%s %s HTTP/1.1\r\nHost: %.*s\r\n", r->method, *path ? path : "/",
                          (int)(path - host), host);
    for (size_t i = 0, count = list_headers(r, headers); i < count; i++)
        code |= add_line(out, headers[i]);
    for (size_t at = 0; at < r->long_headers.len;) {
        const char *header = (const char *)r->long_headers.data + at;
        code |= add_line(out, header);
        at += strlen(header) + 1;
    }
    if (r->body.data)
        code |= buf_printf(out, "Content-Length: %zu\r\n", r->body.len);
    code |= add_line(out, "");
    ASSERT(code == 0);
}

static void begin_request(struct wire *w)
{
    const struct wire_request *r = w->request;
    const char *headers[HEADERS_MAX];
    w->progress = GOES_ON;
    w->cannot_send = w->has_heard = false;
    w->unsent_body = slice_of(r->body.data, r->grpc ? 0 : r->body.len);
    buf_clear(&w->output);
    reply_reader_begin(&w->reader, strcmp(r->method, "HEAD") == 0 ? HTTP_HEAD : HTTP_GET);
    if (r->grpc)
        h2_client_request(
            w->connection->h2,
            &(struct h2_request){r->method, r->url, headers, list_headers(r, headers), r->body});
    else
        write_head(&w->output, r);
    fill_output(w);
    w->reply->sends++;
}

/* ---- connections ---- */

static void drop(struct wire *w, struct connection *c)
{
    size_t at = 0;
    while (w->connections[at] != c)
        at++;
    w->connections[at] = w->connections[--w->connection_count];
    if (c->socket.fd >= 0)
        client_socket_close(&c->socket);
    h2_client_free(c->h2);
    mem_free(c);
}

void wire_disconnect(struct wire *w)
{
    wire_stream_close(w);
    while (w->connection_count > 0)
        drop(w, w->connections[0]);
}

/* Ends the exchange's use of its connection, which is kept only if both sides have sent all that
 * they had. */
static void release_connection(struct wire *w)
{
    struct connection *c = w->connection;
    w->connection = nullptr;
    if (c && (w->progress != COMPLETE || c->is_spent || w->unsent.len + w->unsent_body.len > 0))
        drop(w, c);
    else if (c)
        c->used_us = clock_now_us();
}

/* Returns whether an idle connection can carry another request. Its input is read first, because a
 * write on a connection that the server has closed would have an unknown outcome. */
static bool is_usable(struct wire *w, struct connection *c)
{
    size_t len;
    if (c->is_spent || clock_now_us() - c->used_us > IDLE_US ||
        dial_passes_over(w->request->name, c->address) ||
        (c->is_provisional && !dial_has_address(w->dial.host, c->address)))
        return false;
    enum socket_result result;
    while ((result = client_socket_receive(&c->socket, w->input, sizeof(w->input), &len)) ==
               SOCKET_DONE &&
           c->h2 && clock_now_us() < w->dial.deadline_us)
        h2_client_input(c->h2, slice_of(w->input, len));
    return result == SOCKET_AGAIN && (!c->h2 || h2_client_takes_requests(c->h2));
}

static struct slice origin_of(const char *url)
{
    const size_t scheme_bytes = url_scheme_bytes(url);
    return slice_of(url, scheme_bytes + strcspn(url + scheme_bytes, "/"));
}

static bool reuse_connection(struct wire *w)
{
    const struct slice origin = origin_of(w->request->url);
    for (size_t i = 0; i < w->connection_count; i++) {
        struct connection *c = w->connections[i];
        if (slice_compare(slice_str(c->origin), origin) != 0 ||
            (c->h2 != nullptr) != w->request->grpc)
            continue;
        if (!is_usable(w, c)) {
            drop(w, c);
            return false;
        }
        w->connection = c;
        memcpy(w->dial.address, c->address, sizeof(c->address));
        return true;
    }
    return false;
}

static bool open_connection(struct wire *w)
{
    const struct slice origin = origin_of(w->request->url);
    if (w->connection_count == LIMIT_ENDPOINTS)
        drop(w, w->connections[0]);
    struct connection *c = mem_zalloc(sizeof(*c));
    c->socket.fd = -1;
    w->connection = w->connections[w->connection_count++] = c;
    w->progress = BROKEN;
    if (!dial_connect(&w->dial, curl_setup_tls_of(w->tls), &c->socket))
        return false;
    snprintf(c->origin, sizeof(c->origin), "%.*s", (int)origin.len, (const char *)origin.data);
    memcpy(c->address, w->dial.address, sizeof(c->address));
    c->is_provisional = w->dial.is_late;
    if (w->request->grpc)
        c->h2 = h2_client_new(&(struct h2_receiver){w, take_header, take_body});
    return true;
}

unsigned wire_name_nodes(const struct wire_name *name)
{
    return MAX(MAX(name->ipv4, name->ipv6), 1);
}

/* A connection to an address that the name has lost is kept for as long as it serves, unless it is provisional. */
void wire_pass_over(struct wire *w, struct wire_name *name)
{
    const char *address = w->dial.address;
    const bool has_others = wire_name_nodes(name) > 1;
    if (!address[0] || (!has_others && dial_has_address(w->dial.host, address)))
        return;
    for (size_t i = 0; i < w->connection_count; i++)
        w->connections[i]->is_spent |= strcmp(w->connections[i]->address, address) == 0;
    if (name->passed_count + 1 >= name->ipv4 + name->ipv6 || name->passed_count == WIRE_PASSED_MAX)
        name->passed_count = 0;
    else if (has_others)
        memcpy(name->passed[name->passed_count++], address, WIRE_ADDRESS_BYTES);
}

/* ---- an exchange ---- */

/* Moves bytes until the reply is complete or has a line, or until it fails. `began_us` is the start of the time limits. */
static enum progress perform(struct wire *w, uint64_t began_us, bool may_have_input)
{
    const struct wire_request *r = w->request;
    struct client_socket *s = &w->connection->socket;
    struct transfer_meter transfer = transfer_begin(r->silence_ms, began_us);
    const uint64_t moved_before = s->moved;
    const uint64_t end_us =
        r->stream || r->follows_progress ? UINT64_MAX : began_us + r->timeout_ms * UINT64_C(1000);
    for (bool is_first = true;; is_first = false) {
        const bool has_received = (may_have_input || !is_first) && receive(w);
        if (w->progress == GOES_ON || (w->progress == COMPLETE && r->grpc))
            send_output(w);
        if (has_line(w))
            return COMPLETE;
        if (w->progress != GOES_ON)
            return w->progress;
        /* Most replies come within the first wait, which therefore does without the length of the send queue. */
        const uint64_t now_us = clock_now_us();
        const uint64_t waiting = is_first ? s->moved : client_socket_unacknowledged(s);
        if (s->moved > moved_before + waiting + transfer.bytes)
            transfer_note(&transfer,
                          &(struct transfer_sample){.bytes = s->moved - moved_before - waiting},
                          now_us);
        if (now_us >= end_us)
            return TOO_LATE;
        if ((r->stop && r->stop(r->argument)) || now_us >= transfer.deadline_us)
            return SILENT;
        uint64_t wait_ms = (MIN(transfer.deadline_us, end_us) - now_us + 999) / 1000;
        if (waiting > 0 || r->stop)
            wait_ms = MIN(wait_ms, WIRE_LOOK_MS);
        if (!has_received)
            poll(&(struct pollfd){s->fd, s->is_full ? POLLIN | POLLOUT : POLLIN, 0}, 1,
                 (int)wait_ms);
    }
}

static void describe(struct wire *w, enum progress progress)
{
    const struct wire_request *r = w->request;
    struct exchange *x = &w->reply->exchange;
    x->end = progress == BROKEN       ? EXCHANGE_BROKEN
             : progress == OVER_LIMIT ? EXCHANGE_OVER_LIMIT
                                      : EXCHANGE_TIMED_OUT;
    if (progress == OVER_LIMIT)
        snprintf(w->detail, sizeof(w->detail), "the reply exceeds the limit of %d bytes",
                 LIMIT_CLIENT_REPLY_BYTES);
    else if (progress == SILENT && r->silence_ms < r->timeout_ms)
        snprintf(w->detail, sizeof(w->detail), "no reply: the connection was silent for %u ms",
                 r->silence_ms);
    else if (progress == SILENT && r->follows_progress && w->body.len > 0)
        snprintf(w->detail, sizeof(w->detail),
                 "the reply stopped, or came at less than 1 kB/s, after %zu bytes", w->body.len);
    else if (progress != BROKEN)
        snprintf(w->detail, sizeof(w->detail), "no reply within %u ms", r->timeout_ms);
    x->tls_failed = w->connection->socket.tls_failure == TLS_FAILURE_REFUSED && !w->has_heard;
    if (x->tls_failed && --w->reply->sends == 0)
        x->end = EXCHANGE_NOT_SENT;
}

static void begin(struct wire *w, const struct wire_request *request, struct wire_reply *reply)
{
    wire_stream_close(w);
    *reply = (struct wire_reply){.exchange = {.detail = w->detail}, .grpc = {.status = -1}};
    w->detail[0] = '\0';
    w->out_of_memory = false;
    buf_clear(&w->body);
    dial_begin(&w->dial, request);
}

/* Describes a failure to connect in `reply`. The address of a TLS handshake that has failed or
 * stalled can be skipped later. After any other failure, all addresses have been tried, and count
 * as one node until the next attempt. */
static void note_not_connected(struct wire *w, struct wire_reply *reply)
{
    struct wire_name *name = w->dial.request->name;
    reply->exchange.end = reply->sends > 0 ? EXCHANGE_BROKEN : EXCHANGE_NOT_SENT;
    reply->exchange.detail = w->dial.detail;
    reply->exchange.unresolved = w->dial.unresolved;
    reply->exchange.tls_failed = w->dial.tls_failed;
    if (!w->dial.address[0])
        name->ipv4 = name->ipv6 = name->passed_count = 0;
}

bool wire_look_up(struct wire *w, const struct wire_request *request, struct wire_reply *reply)
{
    begin(w, request, reply);
    request->name->passed_count = 0;
    const bool found = dial_look_up(&w->dial);
    if (!found)
        note_not_connected(w, reply);
    return found;
}

static void exchange(struct wire *w)
{
    struct exchange *x = &w->reply->exchange;
    enum progress progress = BROKEN;
    const bool reuses = reuse_connection(w);
    if (reuses) {
        begin_request(w);
        progress = perform(w, w->dial.began_us, false);
    }
    if (!reuses || (progress == BROKEN && !w->has_heard && w->request->send_again)) {
        release_connection(w);
        if (!open_connection(w)) {
            note_not_connected(w, w->reply);
            return;
        }
        begin_request(w);
        progress = perform(w, w->dial.began_us, false);
    }
    x->from_node = w->reply->node[0] != '\0';
    if (progress != COMPLETE) {
        describe(w, progress);
        return;
    }
    x->end = EXCHANGE_REPLIED;
    x->body = slice_of(w->body.data, w->body.len);
    if (has_line(w))
        w->stream.id = ++w->streams;
}

static bool is_printable(const char *url)
{
    while ((uint8_t)*url > ' ')
        url++;
    return *url == '\0';
}

void wire_exchange(struct wire *w, const struct wire_request *request, struct wire_reply *reply)
{
    struct wire_request named;
    struct wire_name any;
    if (!request->name) {
        any = (struct wire_name){};
        named = *request;
        named.name = &any;
        request = &named;
    }
    begin(w, request, reply);
    w->request = request;
    w->reply = reply;
    if (is_printable(request->url))
        exchange(w);
    else
        reply->exchange = (struct exchange){.end = EXCHANGE_NOT_SENT,
                                            .detail = "the URL has a blank or a control character"};
    w->dial.request = nullptr;
    if (w->stream.id == 0) {
        wire_stream_close(w);
        return;
    }
    /* The caller's request ends here, with whatever of its body the server has not waited for. */
    w->connection->is_spent |= w->unsent_body.len > 0;
    w->unsent_body.len = 0;
    if (w->connection->h2)
        h2_client_stop_sending(w->connection->h2);
    w->stream.request = *request;
    w->stream.request.name = nullptr;
    w->stream.reply = *reply;
    w->request = &w->stream.request;
    w->reply = &w->stream.reply;
}

/* ---- a stream ---- */

uint64_t wire_stream(const struct wire *w)
{
    return w->stream.id;
}

int wire_stream_line(struct wire *w, uint32_t silence_ms, struct slice *line)
{
    struct stream *s = &w->stream;
    ASSERT(s->id != 0);
    if (!has_line(w)) {
        buf_consume(&w->body, s->read);
        s->seen -= s->read;
        s->read = 0;
        s->request.silence_ms = silence_ms;
        const enum progress progress =
            w->progress == GOES_ON ? perform(w, clock_now_us(), true) : w->progress;
        if (!has_line(w))
            return progress == OVER_LIMIT ? ERR_TOO_LARGE
                   : progress == SILENT   ? ERR_TIMEOUT
                                          : ERR_UNREACHABLE;
    }
    *line = slice_of(w->body.data + s->read, s->seen - s->read);
    s->seen += !s->request.grpc;
    s->read = s->seen;
    return 0;
}

uint64_t wire_stream_heard_us(const struct wire *w)
{
    return w->stream.heard_us;
}

void wire_stream_close(struct wire *w)
{
    release_connection(w);
    w->stream.id = 0;
    w->stream.read = w->stream.seen = 0;
    w->request = nullptr;
    w->reply = nullptr;
}

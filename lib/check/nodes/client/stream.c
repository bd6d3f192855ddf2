/* The socket and the TLS of a client's connection; see stream_internal.h. */
#include <arpa/inet.h>
#include <errno.h>
#include <nghttp2/nghttp2.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/check/nodes/client/stream_internal.h"

enum { READ_BYTES = 64 << 10, SLOW_READ_BYTES = 2048, IDLE_US = 20000000, HOLDERS_MAX = 9 };

void stream_close(struct stream *s)
{
    if (s->fd == 0)
        return;
    nghttp2_session_del(s->session);
    SSL_free(s->ssl);
    close(s->fd);
    s->session = nullptr;
    s->ssl = nullptr;
    s->fd = 0;
}

void stream_present(struct stream *s, const char *holder)
{
    if (s->holder != holder)
        stream_close(s);
    s->holder = holder;
}

static SSL_CTX *context_of(const char *holder)
{
    static struct {
        const char *holder;
        SSL_CTX *context;
    } known[HOLDERS_MAX];
    size_t i = 0;
    while (i < HOLDERS_MAX - 1 && known[i].context && known[i].holder != holder)
        i++;
    ASSERT(!known[i].context || known[i].holder == holder);
    if (known[i].context)
        return known[i].context;
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    const char *stem = text("tls/%s", holder ? holder : "node");
    if (world.plan.certificates && (!holder || *holder))
        ASSERT(SSL_CTX_use_certificate_file(context, text("%s.crt", stem), SSL_FILETYPE_PEM) == 1 &&
               SSL_CTX_use_PrivateKey_file(context, text("%s.key", stem), SSL_FILETYPE_PEM) == 1);
    known[i].holder = holder;
    return known[i].context = context;
}

static void start_tls(struct stream *s)
{
    const char *alpn = s->grpc ? "\2h2" : "\10http/1.1";
    s->ssl = SSL_new(context_of(s->holder));
    SSL_set1_groups_list(s->ssl, "X25519"); /* the system's openssl.cnf may prefer a slow one */
    SSL_set_fd(s->ssl, s->fd);
    SSL_set_mode(s->ssl, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_set_alpn_protos(s->ssl, (const unsigned char *)alpn, (unsigned)strlen(alpn));
    SSL_set_connect_state(s->ssl);
}

static void dial(struct stream *s, const struct stream_request *r)
{
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons(r->port),
                                        .sin_addr = {htonl(10U << 24 | r->node->host->number)}};
    stream_close(s);
    s->node = r->node;
    s->port = r->port;
    s->grpc = !r->method;
    s->fd = socket(AF_INET, SOCK_STREAM, 0);
    if (s->from)
        os_socket_move(s->fd, s->from);
    s->connected = connect(s->fd, (const struct sockaddr *)&address, sizeof(address)) == 0;
    buf_clear(&s->input);
    buf_clear(&s->output);
    if (world.plan.tls && !s->plain)
        start_tls(s);
}

static bool reusable(const struct stream *s, const struct stream_request *r)
{
    struct pollfd p = {.fd = s->fd, .events = POLLIN};
    return s->fd != 0 && s->complete && s->node == r->node && s->port == r->port &&
           s->grpc == !r->method && os_now() < s->used_at + IDLE_US && poll(&p, 1, 0) == 0 &&
           (!s->session || nghttp2_session_check_request_allowed(s->session));
}

void stream_begin(struct stream *s, const struct stream_request *r)
{
    s->body.max = s->input.max = s->output.max = s->messages.max = BUFFER_BYTES;
    if (!reusable(s, r))
        dial(s, r);
    json_decref(s->headers);
    s->headers = json_object();
    buf_clear(&s->body);
    s->status = 0;
    s->pause_us = 0;
    s->sent = s->complete = s->broken = s->silent = false;
    (s->grpc ? http2_begin : http1_begin)(s, r);
    json_decref(r->headers);
}

/* ---- transfers, which return a number of bytes or one of these ---- */

enum { NEEDS_INPUT = -1, NEEDS_ROOM = -2, ENDED = -3 };

static ssize_t tls_result(const struct stream *s, int n)
{
    int error = SSL_get_error(s->ssl, n);
    ERR_clear_error();
    return n > 0                           ? n
           : error == SSL_ERROR_WANT_READ  ? NEEDS_INPUT
           : error == SSL_ERROR_WANT_WRITE ? NEEDS_ROOM
                                           : ENDED;
}

static ssize_t send_some(struct stream *s)
{
    ERR_clear_error();
    ssize_t n = s->ssl ? tls_result(s, SSL_write(s->ssl, s->output.data, (int)s->output.len))
                       : send(s->fd, s->output.data, s->output.len, 0);
    if (n > 0)
        buf_consume(&s->output, (size_t)n);
    s->sent |= n > 0;
    return n > 0 || s->ssl ? n : errno == EAGAIN ? NEEDS_ROOM : ENDED;
}

static ssize_t receive_some(struct stream *s)
{
    static uint8_t space[READ_BYTES];
    size_t size = s->pause_us > 0 ? SLOW_READ_BYTES : sizeof(space);
    ERR_clear_error();
    ssize_t n =
        s->ssl ? tls_result(s, SSL_read(s->ssl, space, (int)size)) : recv(s->fd, space, size, 0);
    if (n > 0)
        buf_append(&s->input, space, (size_t)n);
    return n > 0 || s->ssl ? n : n < 0 && errno == EAGAIN ? NEEDS_INPUT : ENDED;
}

bool stream_advance(struct stream *s, uint64_t until)
{
    if (s->pause_us > 0)
        os_sleep(s->pause_us);
    while (!s->complete && !s->broken) {
        ssize_t out = s->output.len > 0 ? send_some(s) : NEEDS_INPUT, in = receive_some(s);
        s->silent = false;
        if (in > 0) {
            s->used_at = os_now();
            (s->grpc ? http2_input : http1_input)(s);
            return true;
        }
        s->broken = in == ENDED;
        if (s->broken || out > 0)
            continue;
        s->silent = os_now() >= until;
        if (s->silent)
            return false;
        struct pollfd p = {
            .fd = s->fd, .events = POLLIN | (out == NEEDS_ROOM || in == NEEDS_ROOM ? POLLOUT : 0)};
        poll(&p, 1, (int)((until - os_now()) / OS_MS + 1));
    }
    return false;
}

/* ---- the body ---- */

static bool take(struct stream *s, size_t skip, size_t len, size_t end, struct buf *out)
{
    buf_init(out, BUFFER_BYTES);
    buf_append(out, s->body.data + skip, len);
    buf_consume(&s->body, end);
    return true;
}

bool stream_line(struct stream *s, struct buf *out)
{
    const uint8_t *end = s->body.len > 0 ? memchr(s->body.data, '\n', s->body.len) : nullptr;
    return end && take(s, 0, (size_t)(end - s->body.data), (size_t)(end - s->body.data) + 1, out);
}

bool stream_message(struct stream *s, struct buf *out)
{
    enum { PREFIX_BYTES = 5 };
    uint32_t len;
    if (s->body.len < PREFIX_BYTES)
        return false;
    memcpy(&len, s->body.data + 1, sizeof(len));
    len = ntohl(len);
    return s->body.len - PREFIX_BYTES >= len && take(s, PREFIX_BYTES, len, PREFIX_BYTES + len, out);
}

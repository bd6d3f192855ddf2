/*
 * The half of a connection that has the socket and TLS; see connection_internal.h.
 *
 * Commands only take note of what is wanted. The work is done when the socket is ready, or at the end
 * of the loop iteration, so that all output of an iteration leaves in one system call.
 */
#include <errno.h>
#include <netdb.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"
#include "lib/net/connection_internal.h"
#include "lib/net/port.h"
#include "lib/net/tls/tls.h"

enum {
    /* Steps of handshakes in one loop iteration. Each can take a millisecond, and a flood of new
     * connections must not hold up the open ones. */
    ITERATION_HANDSHAKES = 4,
    ITERATION_RECORDS = 32,  /* TLS records in one read; each may carry as little as a byte */
    REPORT_BYTES = 16 << 10, /* progress that is reported before all output is sent */
    WRITE_PIECES = 16,
    CLOSE_READS = 4,
    POSTPONED_US = 1000,
};

/* What a read or write returns instead of a number of bytes. */
enum { TRANSFER_LATER = -1, TRANSFER_FAILED = -2 };

static void report(struct connection *c, enum io_kind kind, const uint8_t *data, size_t len)
{
    struct io_loop *io = c->socket.io;
    if (io == &c->threads->home) {
        connection_report(c, kind, data, len);
        return;
    }
    struct io_message *m = io_message_new(c, kind, len, data ? len : 0);
    if (data) {
        memcpy(m->data, data, len);
        atomic_fetch_add(&c->threads->undelivered, len);
    }
    STAILQ_INSERT_TAIL(&io->reports, m, link);
}

static void make_due(struct connection *c)
{
    struct socket *s = &c->socket;
    if (!s->due)
        TAILQ_INSERT_TAIL(&s->io->due, c, socket.due_link);
    s->due = true;
    loop_reach(s->io->loop, LOOP_SEND);
}

static void watch(const struct socket *s)
{
    bool reads = s->state == SOCKET_OPEN ? s->window > 0 && !s->ended && !s->postponed : !s->full;
    bool rests = s->queued || s->state == SOCKET_BROKEN;
    if (s->poll)
        loop_poll_set(s->poll, rests ? 0 : (reads ? POLL_READ : 0) | (s->full ? POLL_WRITE : 0));
}

static void fail(struct connection *c)
{
    if (c->socket.state == SOCKET_BROKEN)
        return;
    c->socket.state = SOCKET_BROKEN;
    report(c, IO_BROKEN, nullptr, 0);
}

static ssize_t plain_result(ssize_t n)
{
    return n >= 0 ? n : errno == EAGAIN || errno == EINTR ? TRANSFER_LATER : TRANSFER_FAILED;
}

/* SSL_get_error is right only if the thread's error queue was empty before the operation, and libcurl
 * leaves errors in it. Looking costs less than clearing. */
static SSL *without_errors(const struct socket *s)
{
    if (ERR_peek_error() != 0)
        ERR_clear_error();
    return s->ssl;
}

/* Returns 0 at the end of the stream. A read can also need to write, to answer a key update. */
static ssize_t tls_result(struct connection *c, int n)
{
    struct socket *s = &c->socket;
    int error = SSL_get_error(s->ssl, n);
    s->full |= error == SSL_ERROR_WANT_WRITE;
    if (error == SSL_ERROR_NONE)
        return n;
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE)
        return TRANSFER_LATER;
    if (error == SSL_ERROR_SSL)
        tls_stream_failed(c->tls, s->address);
    ERR_clear_error(); /* the queue is the thread's, and would mislead the next connection */
    return error == SSL_ERROR_ZERO_RETURN ? 0 : TRANSFER_FAILED;
}

static bool holds_input(const struct socket *s)
{
    return s->records.rekeyed || SSL_has_pending(s->ssl);
}

/* ---- handshakes ---- */

static void queue_handshake(struct connection *c)
{
    c->socket.queued = true;
    TAILQ_INSERT_TAIL(&c->socket.io->handshakes[c->socket.lane], c, socket.handshake_link);
}

static char *address_of(int fd)
{
    struct sockaddr_storage address;
    socklen_t len = sizeof(address);
    char host[NI_MAXHOST] = "unknown";
    if (getpeername(fd, (struct sockaddr *)&address, &len) == 0)
        getnameinfo((struct sockaddr *)&address, len, host, sizeof(host), nullptr, 0,
                    NI_NUMERICHOST);
    /* A socket for both families shows an IPv4 address as ::ffff:A.B.C.D. */
    const char *last = strrchr(host, ':');
    return mem_strdup(last && strchr(last, '.') && !strchr(last, '%') ? last + 1 : host);
}

static void decide_protocol(struct connection *c)
{
    struct socket *s = &c->socket;
    uint8_t *first = s->io->buffer;
    ssize_t n = plain_result(recv(c->fd, first, TLS_LANE_BYTES, MSG_PEEK));
    if (n == TRANSFER_LATER)
        return;
    if (n <= 0 || first[0] != TLS_HANDSHAKE_BYTE) {
        s->state = SOCKET_OPEN;
        make_due(c);
        return;
    }
    s->ssl = tls_accept(c->tls, c->alpn);
    if (!s->ssl || SSL_set_fd(s->ssl, c->fd) != 1) {
        ERR_clear_error();
        fail(c);
        return;
    }
    s->address = address_of(c->fd);
    SSL_set_read_ahead(s->ssl, 1); /* one system call for a record, instead of two */
    tls_records_watch(&s->records, s->ssl);
    s->lane = tls_lane_of(slice_of(first, (size_t)n));
    s->state = SOCKET_HANDSHAKE;
    queue_handshake(c);
}

static void on_ready(void *connection, int events);

/* Replaces the socket's poll. A failure leaves no poll, which is noticed when the socket is due. */
static void renew_poll(struct connection *c)
{
    struct socket *s = &c->socket;
    loop_poll_free(s->poll);
    s->poll = nullptr;
    loop_poll_new(s->io->loop, s->state == SOCKET_LOCATING ? s->lookup_fd : c->fd, on_ready, c,
                  &s->poll, nullptr);
}

/* Begins the check that the certificate is used from its own address. No input is read before the
 * certificate's address is judged, so no protocol has to wait for that. */
static void begin_locating(struct connection *c)
{
    struct socket *s = &c->socket;
    if (!c->peer || !c->port || !c->port->locates)
        return;
    s->lookup_fd = tls_peer_locate(c->peer, c->address);
    if (s->lookup_fd < 0)
        return;
    s->state = SOCKET_LOCATING;
    s->buffered = false;
    renew_poll(c);
}

static void end_locating(struct connection *c)
{
    struct socket *s = &c->socket;
    s->state = SOCKET_OPEN;
    s->buffered = holds_input(s);
    renew_poll(c);
    close(s->lookup_fd);
    s->lookup_fd = -1;
    make_due(c);
}

static void step_handshake(struct connection *c)
{
    struct socket *s = &c->socket;
    /* Thousands of connections can be accepted before their handshakes take any memory. */
    if (s->lane == TLS_LANE_CLIENT && !budget_allows(BUDGET_VITAL, 0)) {
        limit_hit(HIT_CONNECTION_MEMORY);
        fail(c);
        watch(s);
        return;
    }
    int error = SSL_get_error(s->ssl, SSL_do_handshake(without_errors(s)));
    s->full = error == SSL_ERROR_WANT_WRITE;
    if (s->records.exceeded) {
        tls_flooded(c->tls, s->address);
        fail(c);
    } else if (error == SSL_ERROR_NONE) {
        c->encrypted = true;
        c->peer = tls_peer_new(c->tls, s->ssl);
        s->state = SOCKET_OPEN;
        s->buffered = holds_input(s);
        begin_locating(c);
        make_due(c);
    } else if (error != SSL_ERROR_WANT_READ && !s->full) {
        tls_handshake_failed(c->tls, s->address);
        fail(c);
    }
    ERR_clear_error();
    watch(s);
}

/* Takes the next connection that waits for its handshake. The lanes take turns, so that none can
 * starve another. Returns NULL if all are empty. */
static struct connection *take_handshake(struct io_loop *io)
{
    for (int i = 0; i < TLS_LANES; i++) {
        io->lane = (io->lane + 1) % TLS_LANES;
        struct connection *c = TAILQ_FIRST(&io->handshakes[io->lane]);
        if (c) {
            TAILQ_REMOVE(&io->handshakes[io->lane], c, socket.handshake_link);
            c->socket.queued = false;
            return c;
        }
    }
    return nullptr;
}

void socket_handshakes(struct io_loop *io)
{
    for (int i = 0; i < ITERATION_HANDSHAKES; i++) {
        struct connection *c = take_handshake(io);
        if (!c)
            return;
        if (!c->socket.close)
            step_handshake(c);
    }
    loop_again(io->loop);
}

/* ---- input ---- */

/* Reads records while OpenSSL holds more. An end or error after some data is left for the next
 * call, which meets it again. */
static ssize_t read_tls(struct connection *c, uint8_t *to, size_t size)
{
    struct socket *s = &c->socket;
    size_t len = 0, records = 0;
    ssize_t n;
    tls_records_renew(&s->records, loop_now_us(s->io->loop));
    do {
        n = tls_result(c, SSL_read(without_errors(s), to + len, (int)(size - len)));
        if (s->records.exceeded) {
            tls_flooded(c->tls, s->address);
            return TRANSFER_FAILED;
        }
        if (n > 0) {
            len += (size_t)n;
            tls_records_credit(&s->records);
        }
        s->buffered = n > 0                 ? holds_input(s)
                      : n == TRANSFER_LATER ? s->records.rekeyed && !s->full
                                            : len > 0;
    } while (n > 0 && s->buffered && len < size && ++records < ITERATION_RECORDS);
    return len > 0 && n != TRANSFER_FAILED ? (ssize_t)len : n;
}

static void read_input(struct connection *c)
{
    struct socket *s = &c->socket;
    size_t size = s->window < IO_READ_BYTES ? s->window : IO_READ_BYTES;
    if (s->state != SOCKET_OPEN || s->ended || s->close || size == 0)
        return;
    uint8_t *to = s->io->buffer;
    ssize_t n = s->ssl ? read_tls(c, to, size) : plain_result(recv(c->fd, to, size, 0));
    if (n > 0) {
        s->window -= (size_t)n;
        if (s->buffered)
            make_due(c);
        report(c, IO_INPUT, to, (size_t)n);
    } else if (n == 0) {
        s->ended = true;
        report(c, IO_ENDED, nullptr, 0);
    } else if (n == TRANSFER_FAILED) {
        fail(c);
    } else if (s->buffered) {
        make_due(c);
    }
}

static void plan_postponed(struct io_loop *io)
{
    if (io == &io->threads->home)
        loop_again(io->loop);
    else
        loop_timer_at(io->postponed_timer, loop_now_us(io->loop) + POSTPONED_US);
}

static void read_in_turn(struct connection *c)
{
    struct socket *s = &c->socket;
    struct io_loop *io = s->io;
    if (s->postponed)
        return;
    if ((io == &c->threads->home && c->urgent) ||
        (TAILQ_EMPTY(&io->postponed) && io_may_read(io))) {
        read_input(c);
        return;
    }
    s->postponed = true;
    TAILQ_INSERT_TAIL(&io->postponed, c, socket.postponed_link);
    plan_postponed(io);
}

void socket_read_postponed(void *io_loop)
{
    struct io_loop *io = io_loop;
    struct connection *c;
    while ((c = TAILQ_FIRST(&io->postponed)) != nullptr && io_may_read(io)) {
        TAILQ_REMOVE(&io->postponed, c, socket.postponed_link);
        c->socket.postponed = false;
        read_input(c);
        watch(&c->socket);
    }
    if (c)
        plan_postponed(io);
}

/* ---- output ---- */

static ssize_t write_some(struct connection *c)
{
    struct socket *s = &c->socket;
    struct iovec pieces[WRITE_PIECES];
    struct msghdr all = {.msg_iov = pieces};
    size_t at = s->out_at, len = 0;
    for (struct io_message *m = STAILQ_FIRST(&s->out); m && all.msg_iovlen < WRITE_PIECES;
         m = STAILQ_NEXT(m, link)) {
        pieces[all.msg_iovlen++] = (struct iovec){m->data + at, m->len - at};
        len += m->len - at;
        at = 0;
    }
    if (s->ssl) {
        size_t size = pieces[0].iov_len < IO_READ_BYTES ? pieces[0].iov_len : IO_READ_BYTES;
        ssize_t n = tls_result(c, SSL_write(without_errors(s), pieces[0].iov_base, (int)size));
        return n == 0 ? TRANSFER_FAILED : n;
    }
    ssize_t n =
        plain_result(all.msg_iovlen == 1 ? send(c->fd, pieces[0].iov_base, len, MSG_NOSIGNAL)
                                         : sendmsg(c->fd, &all, MSG_NOSIGNAL));
    s->full = n == TRANSFER_LATER || (n >= 0 && (size_t)n < len);
    return n;
}

static void forget_sent(struct socket *s, size_t bytes)
{
    struct io_message *m;
    s->out_at += bytes;
    while ((m = STAILQ_FIRST(&s->out)) != nullptr && s->out_at >= m->len) {
        s->out_at -= m->len;
        STAILQ_REMOVE_HEAD(&s->out, link);
        io_message_free(m);
    }
}

/* The alert that ends a TLS stream is sent only if the socket accepts it at once. The length of each
 * response is known without it. */
static void end_our_side(struct connection *c)
{
    struct socket *s = &c->socket;
    if (s->is_shut)
        return;
    s->is_shut = true;
    if (s->ssl && SSL_shutdown(s->ssl) < 0)
        ERR_clear_error();
    shutdown(c->fd, SHUT_WR);
}

static void write_output(struct connection *c)
{
    struct socket *s = &c->socket;
    while (s->state == SOCKET_OPEN && !s->full && !STAILQ_EMPTY(&s->out)) {
        ssize_t n = write_some(c);
        if (n == TRANSFER_FAILED)
            fail(c);
        if (n < 0)
            break;
        s->io->threads->sent += (size_t)n;
        forget_sent(s, (size_t)n);
        s->unreported += (size_t)n;
    }
    if (s->state != SOCKET_OPEN)
        return;
    bool empty = STAILQ_EMPTY(&s->out), drained = empty && s->drain;
    size_t sent = s->unreported;
    if (empty && (s->shut || (s->close && s->ssl)))
        end_our_side(c);
    if (drained || sent >= REPORT_BYTES) {
        s->drain &= !drained;
        s->unreported = 0;
        report(c, drained ? IO_DRAINED : IO_SENT, nullptr, sent);
    }
}

/* ---- events ---- */

static void on_ready(void *connection, int events)
{
    struct connection *c = connection;
    struct socket *s = &c->socket;
    if (s->close)
        return;
    if (s->state == SOCKET_HANDSHAKE) { /* even after an error, which the handshake can explain */
        queue_handshake(c);
    } else if (s->state == SOCKET_LOCATING) {
        end_locating(c);
    } else if (events & POLL_ERROR) {
        fail(c);
    } else if (s->state == SOCKET_UNDECIDED) {
        decide_protocol(c);
    } else {
        if (events & POLL_WRITE) {
            s->full = false;
            make_due(c);
        }
        if (events & POLL_READ)
            read_in_turn(c);
    }
    watch(s);
}

static void leave_loop(struct connection *c)
{
    struct socket *s = &c->socket;
    if (s->due)
        TAILQ_REMOVE(&s->io->due, c, socket.due_link);
    if (s->queued)
        TAILQ_REMOVE(&s->io->handshakes[s->lane], c, socket.handshake_link);
    if (s->postponed)
        TAILQ_REMOVE(&s->io->postponed, c, socket.postponed_link);
    s->due = s->queued = s->postponed = false;
    loop_poll_free(s->poll);
    s->poll = nullptr;
}

/* Closes the socket. Unread input is discarded first, because it would turn the close into a reset,
 * and the client could lose the last response. */
static void close_socket(struct connection *c)
{
    struct socket *s = &c->socket;
    if (s->reset) {
        setsockopt(c->fd, SOL_SOCKET, SO_LINGER, &(struct linger){.l_onoff = 1},
                   sizeof(struct linger));
    } else {
        s->full = false;
        write_output(c);
        for (int i = 0; i < CLOSE_READS && !s->ended; i++)
            s->ended = recv(c->fd, s->io->buffer, IO_READ_BYTES, 0) <= 0;
    }
    leave_loop(c);
    forget_sent(s, SIZE_MAX / 2);
    SSL_free(s->ssl);
    mem_free(s->address);
    if (s->lookup_fd >= 0)
        close(s->lookup_fd);
    close(c->fd);
    atomic_fetch_sub(&c->threads->closing, 1);
    report(c, IO_CLOSED, nullptr, 0);
}

/* Serves the sockets that are due. A socket that becomes due again meanwhile waits for the next
 * iteration, so that a fast client of an endless stream cannot keep the loop here. */
void socket_serve_due(struct io_loop *io)
{
    const struct connection *last = TAILQ_LAST(&io->due, connections);
    for (bool more = last != nullptr; more;) {
        struct connection *c = TAILQ_FIRST(&io->due);
        struct socket *s = &c->socket;
        more = c != last;
        TAILQ_REMOVE(&io->due, c, socket.due_link);
        s->due = false;
        if (s->close) {
            close_socket(c);
            continue;
        }
        if (!s->poll)
            fail(c);
        write_output(c);
        if (s->buffered && s->window > 0) {
            read_in_turn(c);
            loop_again(io->loop); /* for the hooks that dispatch what the input has caused */
        }
        watch(s);
    }
}

/* ---- commands ---- */

void socket_write(struct io_message *m)
{
    STAILQ_INSERT_TAIL(&m->connection->socket.out, m, link);
    make_due(m->connection);
}

void socket_command(struct io_loop *io, struct connection *c, enum io_kind kind, size_t len)
{
    struct socket *s = &c->socket;
    switch (kind) {
    case IO_ATTACH:
        s->io = io;
        renew_poll(c);
        break;
    case IO_DETACH:
        leave_loop(c);
        report(c, IO_DETACHED, nullptr, 0);
        return;
    case IO_WINDOW: s->window += len; break;
    case IO_DRAIN: s->drain = true; break;
    case IO_SHUT: s->shut = true; break;
    default:
        s->close = true;
        s->reset = len != 0;
        break;
    }
    make_due(c);
}

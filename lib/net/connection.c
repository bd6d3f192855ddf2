/* The half of a connection that the protocol uses; see connection.h and connection_internal.h. */
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/net/connection_internal.h"
#include "lib/net/tls/tls.h"
#include "lib/net/transfer.h"

enum {
    /* Less output than this is assumed to fit the socket, which spares a report for each reply. */
    BLOCKED_BYTES = 8 << 10,
    WARN_US = 10000000,
};

/* ---- commands ---- */

static void post(struct connection *c, struct io_message *m)
{
    struct io_loop *home = &c->threads->home;
    if (c->at != home) {
        STAILQ_INSERT_TAIL(c->at ? &c->at->commands : &c->held, m, link);
        loop_reach(home->loop, LOOP_SEND);
    } else if (m->kind == IO_WRITE) {
        socket_write(m);
    } else {
        socket_command(home, c, m->kind, m->len);
        io_message_free(m);
    }
}

static void command(struct connection *c, enum io_kind kind, size_t len)
{
    post(c, io_message_new(c, kind, len, 0));
}

static void find_address(int fd, uint8_t out[16])
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } a = {.v6 = {}};
    socklen_t len = sizeof(a);
    if (getpeername(fd, &a.any, &len) != 0)
        return;
    if (a.any.sa_family == AF_INET6) {
        memcpy(out, &a.v6.sin6_addr, 16);
    } else if (a.any.sa_family == AF_INET) {
        out[10] = out[11] = 0xff;
        memcpy(out + 12, &a.v4.sin_addr, 4);
    }
}

struct connection *connection_new(struct io_threads *threads, int fd, struct tls *tls,
                                  const struct connection_protocol *protocol, void *self)
{
    struct connection *c = mem_zalloc(sizeof(*c));
    c->fd = fd;
    c->tls = tls;
    c->alpn = protocol->name;
    c->protocol = protocol;
    c->threads = threads;
    c->accepted_us = loop_now_us(threads->home.loop);
    find_address(fd, c->address);
    c->self = self;
    c->at =
        threads->count > 0 ? &threads->others[threads->next++ % threads->count] : &threads->home;
    c->socket.state = tls ? SOCKET_UNDECIDED : SOCKET_OPEN;
    c->socket.lookup_fd = -1;
    STAILQ_INIT(&c->held);
    STAILQ_INIT(&c->socket.out);
    command(c, IO_ATTACH, 0);
    return c;
}

void connection_pass(struct connection *c, const struct connection_protocol *protocol, void *self)
{
    c->protocol = protocol;
    c->self = self;
}

void connection_close(struct connection *c, bool reset)
{
    c->closed = true;
    cert_recheck_leave(c);
    intake_leave(c);
    atomic_fetch_add(&c->threads->closing, 1);
    command(c, IO_CLOSE, reset);
}

/* The window is renewed only when half of it is used, so that most requests need no command. */
void connection_grant(struct connection *c, size_t bytes)
{
    if (bytes > 0 && c->window <= bytes / 2) {
        command(c, IO_WINDOW, bytes - c->window);
        c->window = bytes;
    }
}

void connection_window(struct connection *c, size_t bytes)
{
    if (c->visit.lobby)
        intake_window(c, bytes);
    else
        connection_grant(c, bytes);
}

void connection_bring_home(struct connection *c)
{
    c->urgent = true;
    if (c->at && c->at != &c->threads->home) {
        command(c, IO_DETACH, 0);
        c->at = nullptr;
    }
}

/* ---- output ---- */

static void await_drain(struct connection *c)
{
    if (!c->blocked)
        command(c, IO_DRAIN, 0);
    c->blocked = true;
}

static void queue(struct connection *c, struct io_message *m)
{
    c->unsent += m->len;
    if (m->len > 0)
        post(c, m);
    else
        io_message_free(m);
    if (c->unsent >= BLOCKED_BYTES)
        await_drain(c);
}

uint8_t *connection_reserve(struct connection *c, size_t len)
{
    c->draft = io_message_new(c, IO_WRITE, 0, len);
    return c->draft->data;
}

void connection_commit(struct connection *c, size_t len)
{
    c->draft->len = len;
    queue(c, c->draft);
    c->draft = nullptr;
}

void connection_write(struct connection *c, const void *data, size_t len)
{
    if (len > 0) {
        memcpy(connection_reserve(c, len), data, len);
        connection_commit(c, len);
    }
}

void connection_write_take(struct connection *c, void *data, size_t len)
{
    struct io_message *m = io_message_new(c, IO_WRITE, len, 0);
    m->data = data;
    queue(c, m);
}

void connection_shut(struct connection *c)
{
    command(c, IO_SHUT, 0);
    await_drain(c);
}

/* ---- reports ---- */

static void on_input(struct connection *c, struct slice bytes)
{
    struct io_threads *t = c->threads;
    if (!c->spoken && !c->tls && bytes.data[0] == TLS_HANDSHAKE_BYTE &&
        (t->warned_us == 0 || loop_now_us(t->home.loop) > t->warned_us + WARN_US)) {
        t->warned_us = loop_now_us(t->home.loop);
        log_warn("tls on a plain port",
                 "what=\"a client began a TLS handshake, but this %s; use "
                 "http:// in the client, or give the node a certificate\"",
                 c->port ? "port has an http URL" : "node has no --tls-cert");
    }
    c->spoken = true;
    if (c->peer)
        cert_recheck_input(c);
    c->window -= bytes.len;
    uint64_t began_us = c->visit.lobby ? clock_now_us() : 0;
    c->protocol->input(c->self, bytes);
    if (began_us != 0)
        intake_charge(c, began_us);
}

/* Output that was queued after IO_DRAIN may have been on its way when the socket ran dry. */
static void on_sent(struct connection *c, size_t bytes, bool drained)
{
    c->unsent -= bytes;
    if (drained) {
        c->blocked = false;
        if (c->unsent > 0)
            await_drain(c);
    }
    c->protocol->sent(c->self, bytes);
}

static void on_detached(struct connection *c)
{
    struct io_message *m;
    c->at = &c->threads->home;
    command(c, IO_ATTACH, 0);
    while ((m = STAILQ_FIRST(&c->held)) != nullptr) {
        STAILQ_REMOVE_HEAD(&c->held, link);
        post(c, m);
    }
}

void connection_report(struct connection *c, enum io_kind kind, const uint8_t *data, size_t len)
{
    if (kind == IO_CLOSED) {
        tls_peer_free(c->peer);
        mem_free(c);
    } else if (kind == IO_DETACHED) {
        on_detached(c);
    } else if (c->closed) {
        return;
    } else if (kind == IO_INPUT) {
        on_input(c, slice_of(data, len));
    } else if (kind == IO_SENT || kind == IO_DRAINED) {
        on_sent(c, len, kind == IO_DRAINED);
    } else {
        c->protocol->ended(c->self, kind == IO_BROKEN);
    }
}

/* ---- facts ---- */

size_t connection_unsent(const struct connection *c)
{
    return c->unsent;
}

bool connection_blocked(const struct connection *c)
{
    return c->blocked;
}

/* The descriptor stays open until connection_close, so the home loop may ask about it. */
uint64_t connection_transferred(const struct connection *c)
{
    return transfer_sample_of(c->fd).bytes;
}

uint64_t connection_age_us(const struct connection *c)
{
    return loop_now_us(c->threads->home.loop) - c->accepted_us;
}

/* If the socket's half consumes the ClientHello before the peek, it has set the lane by then. */
enum tls_lane connection_lane(const struct connection *c)
{
    uint8_t first[TLS_LANE_BYTES];
    if (!c->tls || c->socket.lane != TLS_LANE_CLIENT)
        return c->socket.lane;
    ssize_t n = recv(c->fd, first, sizeof(first), MSG_PEEK);
    enum tls_lane lane = tls_lane_of(slice_of(first, n > 0 ? (size_t)n : 0));
    return lane != TLS_LANE_CLIENT ? lane : c->socket.lane;
}

void connection_address(const struct connection *c, uint8_t out[16])
{
    memcpy(out, c->address, sizeof(c->address));
}

void connection_set_port(struct connection *c, struct port *port)
{
    c->port = port;
}

struct port *connection_port(const struct connection *c)
{
    return c->port;
}

bool connection_encrypted(const struct connection *c)
{
    return c->spoken && c->encrypted;
}

struct tls_peer *connection_peer(const struct connection *c)
{
    return c->spoken ? c->peer : nullptr;
}

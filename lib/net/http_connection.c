/*
 * The sockets of the HTTP server: listening, connection slots, deadlines and lingering.
 *
 * Connections are accepted here and then given to libmicrohttpd with MHD_add_connection. By
 * itself, libmicrohttpd stops accepting at its connection limit, which leaves clients hanging.
 * It also has only an idle timeout, which never expires for a client that sends a byte now and
 * then.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/tcp.h> /* glibc's tcp_info lacks the byte counters */
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/net/server_internal.h"

enum {
    AHEAD_MAX = 8 * LIMIT_HTTP_AHEAD_BYTES,
    BETWEEN_US = 1000000, /* a connection counts as idle after this time without a request */
};

const char connections_full[] = "too many connections: try again later, or use another member";

/* ---- phases and deadlines ---- */

static void unlink_phase(struct connection *c)
{
    if (c->phase == PHASE_BUSY)
        return;
    struct list *l = &c->server->phases[c->phase];
    *(c->prev ? &c->prev->next : &l->head) = c->next;
    *(c->next ? &c->next->prev : &l->tail) = c->prev;
    c->prev = c->next = NULL;
    c->phase = PHASE_BUSY;
}

/* Returns whether the server waits for input from the client in this phase. */
static bool awaits(enum phase phase)
{
    return phase == PHASE_IDLE || phase == PHASE_KEPT || phase == PHASE_HEAD || phase == PHASE_BODY;
}

void connection_phase(struct connection *c, enum phase phase)
{
    struct http_server *s = c->server;
    if (c->ended && awaits(phase))
        phase = PHASE_ENDED;
    else if (phase == PHASE_IDLE && c->place == PLACE_MEMBER)
        phase = PHASE_KEPT;
    unlink_phase(c);
    c->phase = phase;
    if (phase == PHASE_BUSY)
        return;
    struct list *l = &s->phases[phase];
    c->deadline_us = loop_now_us(s->loop) + s->phase_us[phase];
    c->prev = l->tail;
    *(l->tail ? &l->tail->next : &l->head) = c;
    l->tail = c;
    /* The timer is only ever moved to an earlier time. If it fires too early, it finds the next
     * deadline. */
    if (c->deadline_us < s->timer_us) {
        s->timer_us = c->deadline_us;
        loop_timer_at(s->timer, s->timer_us);
    }
}

static void take_place(struct connection *c, enum place place)
{
    c->server->taken[c->place]--;
    c->server->taken[place]++;
    c->place = place;
}

static void connection_free(struct connection *c)
{
    unlink_phase(c);
    c->server->taken[c->place]--;
    c->server->connections--;
    mem_free(c);
}

/* Shuts the socket down. libmicrohttpd owns the descriptor, and cleans up when it sees the end. */
static void cut(struct connection *c)
{
    unlink_phase(c);
    shutdown(c->fd, SHUT_RDWR);
}

void connection_told(struct connection *c)
{
    c->linger = true;
    connection_phase(c, PHASE_TOLD);
    shutdown(c->fd, SHUT_WR);
}

static void linger_end(struct connection *c)
{
    int fd = c->fd;
    loop_poll_free(c->poll);
    connection_free(c);
    close(fd);
}

/* Returns whether at least LIMIT_HTTP_PACE_BYTES were received or acknowledged since the last
 * call. */
static bool moves_on(struct connection *c)
{
    struct tcp_info info = {.tcpi_state = 0};
    socklen_t len = sizeof(info);
    if (getsockopt(c->fd, IPPROTO_TCP, TCP_INFO, &info, &len) < 0)
        return false;
    uint64_t before = c->moved;
    c->moved = info.tcpi_bytes_received + info.tcpi_bytes_acked;
    if (c->moved - before < LIMIT_HTTP_PACE_BYTES)
        return false;
    c->ahead = c->moved - before < AHEAD_MAX ? c->moved - before : AHEAD_MAX;
    return true;
}

/* Returns whether the client may still be reading buffered data. Its kernel buffers megabytes,
 * and accepts more only after much of that has been read, so a slow client can look as if it had
 * stopped. */
static bool reads_ahead(struct connection *c)
{
    if (c->ahead < LIMIT_HTTP_AHEAD_BYTES)
        return false;
    c->ahead -= LIMIT_HTTP_AHEAD_BYTES;
    return true;
}

void connection_pace(struct connection *c)
{
    moves_on(c);
    c->ahead = 0;
}

/* Refuses a connection that has not sent a request. A request that arrives now is not executed. */
static void show_out(struct connection *c)
{
    c->told = true;
    request_refuse_socket(c->server, c->fd, 429, connections_full);
    cut(c);
}

static void time_over(struct connection *c)
{
    struct http_server *s = c->server;
    switch (c->phase) {
    case PHASE_LINGER:
    case PHASE_LEAVING: linger_end(c); return;
    case PHASE_DOOR: show_out(c); return;
    case PHASE_HEAD: s->refused++; break;
    case PHASE_BODY:
        if (moves_on(c))
            connection_phase(c, PHASE_BODY);
        else
            request_refuse(c->request, 408, "timed out waiting for the request body", 0, 0);
        return;
    case PHASE_REPLY: {
        if (moves_on(c) || reads_ahead(c)) {
            connection_phase(c, PHASE_REPLY);
            return;
        }
        /* Reset the connection, or the unread reply would stay in the kernel's buffers. */
        struct linger now = {.l_onoff = 1};
        setsockopt(c->fd, SOL_SOCKET, SO_LINGER, &now, sizeof(now));
        s->refused++;
        break;
    }
    default: break;
    }
    cut(c);
}

void connection_deadlines(void *server)
{
    struct http_server *s = server;
    uint64_t now_us = loop_now_us(s->loop), next_us = UINT64_MAX;
    s->timer_us = 0; /* keeps connection_phase from setting the timer, which is set below */
    for (int phase = 0; phase < PHASES_TIMED; phase++)
        while (s->phases[phase].head && s->phases[phase].head->deadline_us <= now_us)
            time_over(s->phases[phase].head);
    for (int phase = 0; phase < PHASES_TIMED; phase++)
        if (s->phases[phase].head && s->phases[phase].head->deadline_us < next_us)
            next_us = s->phases[phase].head->deadline_us;
    s->timer_us = next_us;
    loop_timer_at(s->timer, next_us);
}

/* ---- clients that stop sending ---- */

/* Called once for each connection whose client has shut down its sending side. Any input that
 * libmicrohttpd has not read yet has already arrived, so a short deadline is enough, and a
 * client that only half-closes still gets its reply. */
static void on_ends(void *server, int events)
{
    struct http_server *s = server;
    struct epoll_event ends[LIMIT_HTTP_ACCEPTS];
    (void)events;
    int count = epoll_wait(s->ends_fd, ends, LIMIT_HTTP_ACCEPTS, 0);
    for (int i = 0; i < count; i++) {
        struct connection *c = ends[i].data.ptr;
        c->ended = true;
        if (awaits(c->phase))
            connection_phase(c, PHASE_ENDED);
    }
}

static int watch_ends(struct http_server *s, struct err *err)
{
    s->ends_fd = epoll_create1(EPOLL_CLOEXEC);
    if (s->ends_fd < 0)
        return err_errno(err, ERR_IO, errno, "cannot watch connections");
    int code = loop_poll_new(s->loop, s->ends_fd, on_ends, s, &s->ends_poll, err);
    if (code == 0)
        loop_poll_set(s->ends_poll, POLL_READ);
    return code;
}

/* ---- lingering ---- */

static void on_linger(void *argument, int events)
{
    (void)events;
    static char waste[64 << 10]; /* never read; shared, because there is one loop thread */
    struct connection *c = argument;
    for (int i = 0; i < 16; i++) {
        ssize_t n = recv(c->fd, waste, sizeof(waste), MSG_DONTWAIT);
        if (n < 0 && (errno == EAGAIN || errno == EINTR))
            return;
        if (n > 0)
            c->drained += (size_t)n;
        if (n <= 0 || c->drained > LIMIT_HTTP_DRAIN_BYTES) {
            linger_end(c);
            return;
        }
    }
}

/* The refusal and our end of the stream have been sent, and libmicrohttpd is about to close its
 * descriptor. A duplicate keeps the connection open. */
static bool linger_begin(struct connection *c)
{
    int fd = fcntl(c->fd, F_DUPFD_CLOEXEC, 0);
    if (fd < 0)
        return false;
    if (loop_poll_new(c->server->loop, fd, on_linger, c, &c->poll, NULL) < 0) {
        close(fd);
        return false;
    }
    c->fd = fd;
    loop_poll_set(c->poll, POLL_READ);
    connection_phase(c, c->place == PLACE_DOOR ? PHASE_LEAVING : PHASE_LINGER);
    return true;
}

void connection_close_lingering(struct http_server *s)
{
    while (s->phases[PHASE_LINGER].head)
        linger_end(s->phases[PHASE_LINGER].head);
    while (s->phases[PHASE_LEAVING].head)
        linger_end(s->phases[PHASE_LEAVING].head);
}

void connection_notify(void *server, struct MHD_Connection *mhd, void **context,
                       enum MHD_ConnectionNotificationCode what)
{
    struct http_server *s = server;
    if (what == MHD_CONNECTION_NOTIFY_STARTED) {
        *context = s->accepting;
        return;
    }
    struct connection *c = *context;
    void *request = c->request;
    *context = NULL;
    if (request) /* libmicrohttpd 0.9.75 does not end a request whose headers filled its pool */
        request_end(s, mhd, &request, MHD_REQUEST_TERMINATED_WITH_ERROR);
    if (c == s->accepting)
        s->accepting = NULL;
    if (!c->linger || !linger_begin(c))
        connection_free(c);
}

/* ---- connection slots ---- */

/* Evicts the connection that has been idle longest, to free its slot. A client that had a reply
 * very recently is spared, because it may already have sent its next request. */
static bool push_out(struct http_server *s, enum phase idle)
{
    struct connection *oldest = s->phases[idle].head;
    if (!oldest)
        return false;
    uint64_t idle_us = loop_now_us(s->loop) + s->phase_us[idle] - oldest->deadline_us;
    if (idle == PHASE_IDLE && idle_us < BETWEEN_US)
        return false;
    take_place(oldest, PLACE_DOOR);
    oldest->told = true; /* a request that arrives now is not executed */
    cut(oldest);
    return true;
}

/* Frees an overflow slot if all are taken. Connections that have already been refused go first,
 * and then the one that has been silent longest, since a member sends its request at once. */
static void make_space_at_door(struct http_server *s)
{
    struct connection *silent = s->phases[PHASE_DOOR].head;
    if (s->taken[PLACE_DOOR] < LIMIT_HTTP_DOOR)
        return;
    if (s->phases[PHASE_LEAVING].head)
        linger_end(s->phases[PHASE_LEAVING].head);
    else if (silent)
        show_out(silent);
}

/* Evicted connections keep their slots until libmicrohttpd has run. New connections wait for
 * that instead of being refused, because one of them may be a member's. */
static bool door_is_full(struct http_server *s)
{
    return s->taken[PLACE_DOOR] >= LIMIT_HTTP_DOOR + LIMIT_HTTP_ACCEPTS;
}

bool connection_admit(struct connection *c, bool member)
{
    struct http_server *s = c->server;
    if (member && c->place != PLACE_MEMBER &&
        (s->taken[PLACE_MEMBER] < LIMIT_HTTP_MEMBERS ||
         (c->place == PLACE_DOOR && push_out(s, PHASE_KEPT))))
        take_place(c, PLACE_MEMBER);
    if (c->place == PLACE_DOOR &&
        (s->taken[PLACE_CLIENT] < s->options.connections_max || push_out(s, PHASE_IDLE)))
        take_place(c, PLACE_CLIENT);
    return c->place != PLACE_DOOR;
}

/* ---- accepting connections ---- */

static void refuse_connection(struct http_server *s, int fd)
{
    char waste[4096];
    request_refuse_socket(s, fd, 429, connections_full);
    shutdown(fd, SHUT_WR);
    /* Discard any request that has arrived, because closing with unread input resets the
     * connection. */
    while (recv(fd, waste, sizeof(waste), MSG_DONTWAIT) == (ssize_t)sizeof(waste))
        ;
    close(fd);
}

static void take_connection(struct http_server *s, int fd, const union address *address,
                            socklen_t address_len)
{
    enum place place = PLACE_CLIENT;
    if (s->taken[PLACE_CLIENT] >= s->options.connections_max && !push_out(s, PHASE_IDLE)) {
        place = PLACE_DOOR;
        make_space_at_door(s);
    }
    int on = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    struct connection *c = mem_zalloc(sizeof(*c));
    c->server = s;
    c->fd = fd;
    c->phase = PHASE_BUSY;
    c->place = place;
    s->connections++;
    s->taken[place]++;
    s->accepting = c;
    enum MHD_Result added = MHD_add_connection(s->daemon, fd, &address->any, address_len);
    bool there = s->accepting != NULL; /* otherwise it has already been closed and freed */
    s->accepting = NULL;
    if (there && added == MHD_YES) {
        struct epoll_event end = {.events = EPOLLRDHUP | EPOLLET, .data.ptr = c};
        connection_phase(c, place == PLACE_DOOR ? PHASE_DOOR : PHASE_HEAD);
        /* if this fails, the deadlines still apply */
        epoll_ctl(s->ends_fd, EPOLL_CTL_ADD, fd, &end);
    } else if (there) {
        connection_free(c);
    }
}

static void on_listen(void *argument, int events)
{
    (void)events;
    struct http_server *s = argument;
    for (int i = 0; i < LIMIT_HTTP_ACCEPTS && !door_is_full(s); i++) {
        union address address;
        memset(&address, 0, sizeof(address));
        socklen_t len = sizeof(address);
        int fd = accept4(s->listen_fd, &address.any, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0) {
            take_connection(s, fd, &address, len);
            continue;
        }
        if (errno == ECONNABORTED || errno == EINTR)
            continue;
        if ((errno != EMFILE && errno != ENFILE) || s->spare_fd < 0)
            return;
        /* Descriptors have run out. The listening socket would stay readable and the loop would
         * spin, so use the spare descriptor to accept the connection and refuse it. */
        close(s->spare_fd);
        fd = accept4(s->listen_fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0)
            refuse_connection(s, fd);
        s->spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
        /* Linux reports this error even if no connection waits, so do not go on to refuse new
         * ones */
        return;
    }
}

static int parse_address(const char *host, uint16_t port, union address *out, socklen_t *len,
                         struct err *err)
{
    memset(out, 0, sizeof(*out));
    if (inet_pton(AF_INET, host, &out->v4.sin_addr) == 1) {
        out->v4.sin_family = AF_INET;
        out->v4.sin_port = htons(port);
        *len = sizeof(out->v4);
        return 0;
    }
    if (inet_pton(AF_INET6, host, &out->v6.sin6_addr) == 1) {
        out->v6.sin6_family = AF_INET6;
        out->v6.sin6_port = htons(port);
        *len = sizeof(out->v6);
        return 0;
    }
    return err_set(err, ERR_IO, "cannot listen on '%s': not a numeric IP address", host);
}

int connection_listen(struct http_server *s, struct err *err)
{
    const char *host = s->options.host;
    unsigned port = s->options.port;
    union address address;
    socklen_t len;
    int on = 1;
    int code = parse_address(host, s->options.port, &address, &len, err);
    if (code < 0)
        return code;
    s->listen_fd = socket(address.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    /* On Linux, SO_REUSEADDR ignores old connections on the port, but still fails if it has a
     * listener. */
    if (s->listen_fd < 0 ||
        setsockopt(s->listen_fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) < 0 ||
        bind(s->listen_fd, &address.any, len) < 0 || listen(s->listen_fd, LIMIT_HTTP_BACKLOG) < 0)
        return err_errno(err, ERR_IO, errno,
                         address.any.sa_family == AF_INET6 ? "cannot listen on [%s]:%u"
                                                           : "cannot listen on %s:%u",
                         host, port);
    len = sizeof(address);
    if (getsockname(s->listen_fd, &address.any, &len) < 0)
        return err_errno(err, ERR_IO, errno, "cannot listen on %s:%u", host, port);
    s->port = ntohs(address.any.sa_family == AF_INET6 ? address.v6.sin6_port : address.v4.sin_port);
    s->spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    code = loop_poll_new(s->loop, s->listen_fd, on_listen, s, &s->listen_poll, err);
    if (code == 0)
        loop_poll_set(s->listen_poll, POLL_READ);
    return code < 0 ? code : watch_ends(s, err);
}

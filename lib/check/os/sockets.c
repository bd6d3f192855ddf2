/*
 * TCP connections between hosts, and event descriptors. A write puts a segment into the peer's queue at once, with
 * the time at which it arrives, unless it must first wait for a link with a limited rate (links.c).
 */
#include <errno.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/check/os/os_internal.h"

enum { SOCKETS_MAX = 8192, JITTER_ODDS = 100, REPEAT_US = 400000, CLIENT_PORT = 40000 };
enum { SMALL_PACKET_BYTES = 1400 };

struct segment {
    STAILQ_ENTRY(segment) link;
    uint64_t at;
    size_t len, taken;
    uint8_t data[];
};

/* A segment that has been sent, until its sender learns that it has arrived. */
struct flight {
    STAILQ_ENTRY(flight) link;
    uint64_t acknowledged_at, round_trip_us;
    size_t len;
};

/* The two ends of a connection point to each other, so neither is ever freed. */
struct socket {
    struct link_sender sender; /* must be the first field */
    struct os_process *process;
    struct os_host *host, *remote;
    struct os_thread *waiter;
    struct socket *peer;
    uint16_t port, remote_port;
    bool listens, closed, shut, lingers_not;
    int error; /* reported from `error_at` on */
    /* These are OS_NEVER until they are known. An event descriptor uses `ended_at` for its signal. */
    uint64_t open_at, ended_at, error_at;
    uint64_t last_at;                     /* of the latest segment, which no later one overtakes */
    STAILQ_HEAD(, segment) input, output; /* the output waits for a link */
    size_t queued;                        /* the input, and the peer's output */
    STAILQ_HEAD(, flight) flights;
    uint64_t written, transmitted, acknowledged, read;        /* bytes so far */
    uint64_t acknowledged_at, read_arrived_at, round_trip_us; /* of the latest of them */
    STAILQ_HEAD(, socket) backlog;
    STAILQ_ENTRY(socket) backlog_link;
};

static struct socket *sockets[SOCKETS_MAX];
static int socket_end; /* no slot from this one on has been used */

static struct socket *socket_new(struct os_process *p)
{
    struct socket *s = os_alloc(sizeof(*s));
    s->process = p;
    s->host = p->command.host;
    s->open_at = s->ended_at = s->error_at = OS_NEVER;
    STAILQ_INIT(&s->input);
    STAILQ_INIT(&s->output);
    STAILQ_INIT(&s->flights);
    STAILQ_INIT(&s->backlog);
    return s;
}

static int failure(int errnum)
{
    errno = errnum;
    return -1;
}

static int descriptor_for(struct socket *s)
{
    int i = 0;
    while (i < socket_end && sockets[i])
        i++;
    if (i == SOCKETS_MAX)
        return failure(EMFILE);
    socket_end += i == socket_end;
    sockets[i] = s;
    s->process->usage.sockets++;
    return OS_FIRST_FD + i;
}

/* libcurl closes some sockets before it reports that, so a descriptor that is not open must merely fail. */
static struct socket *socket_of(int fd)
{
    static struct socket none;
    struct socket *s =
        fd >= OS_FIRST_FD && fd - OS_FIRST_FD < socket_end ? sockets[fd - OS_FIRST_FD] : nullptr;
    if (s && s->process == os_process())
        return s;
    none =
        (struct socket){.closed = true, .error = EBADF, .open_at = OS_NEVER, .ended_at = OS_NEVER};
    return &none;
}

/* ---- the network ---- */

static uint64_t arrival(const struct os_host *from, const struct os_host *to, uint64_t sent)
{
    const struct os_options *o = &os.options;
    uint64_t cut_until = from->cut_until[to->number];
    sent = link_free_at(from, to, sent);
    if (sent < cut_until)
        sent = cut_until + os_draw(os_earlier(cut_until - sent, REPEAT_US));
    return sent + from->delay_us[to->number] + o->latency_us / 2 + os_draw(o->latency_us) +
           (os_draw(JITTER_ODDS) == 0 ? os_draw(o->jitter_us) : 0);
}

static uint64_t next_arrival(const struct socket *from)
{
    struct socket *to = from->peer;
    to->last_at = os_later(to->last_at, arrival(from->host, to->host, os.now));
    thread_wake(to->waiter, to->last_at);
    return to->last_at;
}

static void fail_at(struct socket *s, int error, uint64_t at)
{
    if (at >= s->error_at)
        return;
    s->error = error;
    s->error_at = at;
    thread_wake(s->waiter, at);
}

static void note_acknowledgements(struct socket *s, uint64_t until)
{
    for (struct flight *f;
         (f = STAILQ_FIRST(&s->flights)) != nullptr && f->acknowledged_at <= until; free(f)) {
        STAILQ_REMOVE_HEAD(&s->flights, link);
        s->acknowledged += f->len;
        s->acknowledged_at = os_later(s->acknowledged_at, f->acknowledged_at);
        s->round_trip_us = f->round_trip_us;
    }
}

/* TCP does not measure the round trip of a packet that it has repeated, so a cut does not count for that. */
static void expect_acknowledgement(struct socket *s, const struct segment *g)
{
    const uint64_t back_us = link_free_at(s->remote, s->host, os.now) - os.now +
                             os.options.latency_us + s->remote->delay_us[s->host->number];
    struct flight *f = os_alloc(sizeof(*f));
    f->len = g->len;
    f->acknowledged_at = os_later(g->at, s->remote->cut_until[s->host->number]) + back_us;
    f->round_trip_us = link_free_at(s->host, s->remote, os.now) - os.now + os.options.latency_us +
                       s->host->delay_us[s->remote->number] + back_us;
    note_acknowledgements(s, os.now);
    STAILQ_INSERT_TAIL(&s->flights, f, link);
    s->transmitted += g->len;
}

static struct segment *segment_new(const uint8_t *data, size_t len)
{
    struct segment *g = os_alloc(sizeof(*g) + len);
    g->len = len;
    memcpy(g->data, data, len);
    return g;
}

static void deliver(struct socket *s, struct segment *g)
{
    if (g->len > SMALL_PACKET_BYTES)
        s->peer->last_at = os_later(s->peer->last_at, s->host->large_cut_until[s->remote->number]);
    g->at = next_arrival(s);
    STAILQ_INSERT_TAIL(&s->peer->input, g, link);
    expect_acknowledgement(s, g);
}

static void drop_output(struct socket *s)
{
    for (struct segment *g; (g = STAILQ_FIRST(&s->output)) != nullptr; free(g))
        STAILQ_REMOVE_HEAD(&s->output, link);
}

/* As in a kernel, a socket that has been closed in order still sends what it has taken. */
bool socket_transmit(struct link_sender *sender, struct os_link *link, size_t most_bytes)
{
    struct socket *s = (struct socket *)sender;
    if (s->peer->closed && !STAILQ_EMPTY(&s->output))
        fail_at(s, ECONNRESET, arrival(s->remote, s->host, next_arrival(s)));
    if (s->peer->closed || s->error_at <= os.now)
        drop_output(s);
    if (STAILQ_EMPTY(&s->output))
        return false;
    for (struct segment *g; most_bytes > 0 && (g = STAILQ_FIRST(&s->output)) != nullptr;) {
        const size_t len = os_earlier(g->len - g->taken, most_bytes);
        most_bytes -= len;
        link_carry(link, len);
        deliver(s, segment_new(g->data + g->taken, len));
        if ((g->taken += len) == g->len) {
            STAILQ_REMOVE_HEAD(&s->output, link);
            free(g);
        }
    }
    if (s->shut && STAILQ_EMPTY(&s->output))
        s->peer->ended_at = next_arrival(s);
    return !STAILQ_EMPTY(&s->output);
}

static void shut(struct socket *s)
{
    if (s->peer && !s->shut && STAILQ_EMPTY(&s->output))
        s->peer->ended_at = next_arrival(s);
    s->shut = true;
}

static void release(struct socket *s)
{
    struct segment *first = STAILQ_FIRST(&s->input);
    if (s->peer && (s->lingers_not || (first && first->at <= os.now)))
        fail_at(s->peer, ECONNRESET, next_arrival(s));
    else if (s->peer && first)
        fail_at(s->peer, ECONNRESET, arrival(s->host, s->remote, first->at));
    if (!s->lingers_not && !(first && first->at <= os.now))
        shut(s);
    else
        drop_output(s);
    note_acknowledgements(s, OS_NEVER);
    s->closed = true;
    s->waiter = nullptr;
    for (struct segment *g; (g = STAILQ_FIRST(&s->input)) != nullptr; free(g))
        STAILQ_REMOVE_HEAD(&s->input, link);
}

static void close_slot(int slot)
{
    struct socket *s = sockets[slot], *waiting;
    STAILQ_FOREACH(waiting, &s->backlog, backlog_link)
    {
        waiting->lingers_not = true;
        release(waiting);
    }
    release(s);
    s->process->usage.sockets--;
    sockets[slot] = nullptr;
}

REPLACE(int, close, int fd)
{
    disk_space_close(fd);
    if (!os.current || fd < OS_FIRST_FD)
        return (int)syscall(SYS_close, fd);
    if (socket_of(fd)->closed)
        return failure(EBADF);
    close_slot(fd - OS_FIRST_FD);
    return 0;
}

void sockets_end(const struct os_process *p)
{
    for (int i = 0; i < socket_end; i++)
        if (sockets[i] && sockets[i]->process == p)
            close_slot(i);
}

void os_reset_connections(const struct os_process *p, unsigned odds)
{
    for (int i = 0; i < socket_end; i++) {
        struct socket *s = sockets[i];
        if (s && s->process == p && s->peer && os_draw(odds - 1) == 0) {
            fail_at(s, ECONNRESET, os.now);
            fail_at(s->peer, ECONNRESET, arrival(s->host, s->remote, os.now));
        }
    }
}

/* ---- making connections ---- */

REPLACE(int, socket, int family, int, int)
{
    return os.current && family == AF_INET ? descriptor_for(socket_new(os_process()))
                                           : failure(EAFNOSUPPORT);
}

void os_socket_move(int fd, struct os_host *h)
{
    socket_of(fd)->host = h;
}

static struct socket *listener_at(const struct os_host *h, uint16_t port)
{
    for (int i = 0; i < socket_end; i++)
        if (sockets[i] && sockets[i]->listens && sockets[i]->host == h && sockets[i]->port == port)
            return sockets[i];
    return nullptr;
}

REPLACE(int, bind, int fd, __CONST_SOCKADDR_ARG address, socklen_t)
{
    struct socket *s = socket_of(fd);
    s->port = ntohs(address.__sockaddr_in__->sin_port);
    return listener_at(s->host, s->port) ? failure(EADDRINUSE) : 0;
}

REPLACE(int, listen, int fd, int)
{
    socket_of(fd)->listens = true;
    return 0;
}

REPLACE(int, connect, int fd, __CONST_SOCKADDR_ARG address, socklen_t)
{
    struct socket *s = socket_of(fd);
    uint32_t number = ntohl(address.__sockaddr_in__->sin_addr.s_addr) - (10U << 24);
    if (!s->host)
        return failure(EBADF);
    if (number == 0 || number > os.host_count)
        return failure(ENETUNREACH);
    s->port = CLIENT_PORT;
    s->remote = os.hosts[number];
    s->remote_port = ntohs(address.__sockaddr_in__->sin_port);
    uint64_t there = arrival(s->host, s->remote, os.now), back = arrival(s->remote, s->host, there);
    struct socket *listener = listener_at(s->remote, s->remote_port);
    if (!listener) {
        fail_at(s, ECONNREFUSED, back);
        return failure(EINPROGRESS);
    }
    struct socket *other = s->peer = socket_new(listener->process);
    other->peer = s;
    other->port = s->remote_port;
    other->remote = s->host;
    other->remote_port = s->port;
    s->open_at = s->last_at = back;
    other->open_at = other->last_at = arrival(s->host, s->remote, back);
    STAILQ_INSERT_TAIL(&listener->backlog, other, backlog_link);
    thread_wake(listener->waiter, other->open_at);
    return failure(EINPROGRESS);
}

static struct socket *first_to_open(const struct socket *listener)
{
    struct socket *first = nullptr, *s;
    STAILQ_FOREACH(s, &listener->backlog, backlog_link)
    if (!first || s->open_at < first->open_at)
        first = s;
    return first;
}

WRAP(int, accept4, int fd, __SOCKADDR_ARG, socklen_t *, int)
{
    struct socket *listener = socket_of(fd), *s = first_to_open(listener);
    if (!s || s->open_at > os.now)
        return failure(EAGAIN);
    STAILQ_REMOVE(&listener->backlog, s, socket, backlog_link);
    return descriptor_for(s);
}

/* ---- transferring ---- */

static size_t room(const struct socket *s)
{
    return s->peer->closed ? SIZE_MAX : os.options.socket_bytes - s->peer->queued;
}

static void send_segment(struct socket *s, const uint8_t *data, size_t len)
{
    struct segment *g = segment_new(data, len);
    struct os_link *narrow = s->host->links[s->remote->number];
    s->peer->queued += len;
    if (!narrow) {
        deliver(s, g);
        return;
    }
    STAILQ_INSERT_TAIL(&s->output, g, link);
    link_offer(narrow, &s->sender);
}

REPLACE(ssize_t, send, int fd, const void *data, size_t len, int)
{
    struct socket *s = socket_of(fd);
    if (s->error_at <= os.now || s->shut)
        return failure(s->shut ? EPIPE : s->error);
    if (s->open_at > os.now || room(s) == 0)
        return failure(EAGAIN);
    len = os_earlier(len, room(s));
    s->process->usage.sends++;
    s->written += len;
    trace_add(len);
    size_t first = len > 1 && os_draw(99) < os.options.split_percent ? 1 + os_draw(len - 2) : 0;
    if (s->peer->closed) {
        fail_at(s, ECONNRESET, arrival(s->remote, s->host, next_arrival(s)));
    } else if (len > 0) {
        if (first > 0)
            send_segment(s, data, first);
        send_segment(s, (const uint8_t *)data + first, len - first);
    }
    return (ssize_t)len;
}

WRAP(ssize_t, sendmsg, int fd, const struct msghdr *message, int flags)
{
    ssize_t sent = 0;
    for (size_t i = 0; i < message->msg_iovlen; i++) {
        ssize_t n =
            replace_send(fd, message->msg_iov[i].iov_base, message->msg_iov[i].iov_len, flags);
        if (n < 0)
            return sent > 0 ? sent : n;
        sent += n;
    }
    return sent;
}

REPLACE(ssize_t, recv, int fd, void *out, size_t size, int flags)
{
    struct socket *s = socket_of(fd);
    uint64_t arrived = os_earlier(os.now, s->error_at);
    size_t len = 0;
    for (struct segment *g = STAILQ_FIRST(&s->input), *next; g && g->at <= arrived && len < size;
         g = next) {
        size_t part = os_earlier(size - len, g->len - g->taken);
        next = STAILQ_NEXT(g, link);
        memcpy((uint8_t *)out + len, g->data + g->taken, part);
        len += part;
        s->read_arrived_at = g->at;
        if (!(flags & MSG_PEEK) && (g->taken += part) == g->len) {
            STAILQ_REMOVE_HEAD(&s->input, link);
            free(g);
        }
    }
    if (len == 0)
        return s->ended_at <= arrived ? 0 : failure(s->error_at <= os.now ? s->error : EAGAIN);
    if (flags & MSG_PEEK)
        return (ssize_t)len;
    if (s->queued == os.options.socket_bytes)
        thread_wake(s->peer->waiter, os.now);
    s->queued -= len;
    s->read += len;
    return (ssize_t)len;
}

/* A connection that is shut for reading has ended for its own side too. */
REPLACE(int, shutdown, int fd, int how)
{
    struct socket *s = socket_of(fd);
    if (how != SHUT_RD)
        shut(s);
    if (how != SHUT_WR)
        s->ended_at = os_earlier(s->ended_at, os.now);
    return 0;
}

uint64_t socket_ready_at(int fd, short events, short *revents, bool wait)
{
    struct socket *s = socket_of(fd);
    const struct socket *newcomer = s->listens ? first_to_open(s) : nullptr;
    const struct segment *first = STAILQ_FIRST(&s->input);
    uint64_t in_at =
        newcomer ? newcomer->open_at : os_earlier(first ? first->at : OS_NEVER, s->ended_at);
    uint64_t out_at = s->peer && room(s) > 0 ? s->open_at : OS_NEVER;
    in_at = events & POLLIN ? in_at : OS_NEVER;
    out_at = events & POLLOUT ? out_at : OS_NEVER;
    *revents =
        (short)((in_at <= os.now ? POLLIN : 0) | (out_at <= os.now ? POLLOUT : 0) |
                (s->error_at <= os.now ? POLLERR | POLLHUP | (events & (POLLIN | POLLOUT)) : 0));
    if (s->closed) { /* epoll forgets it */
        *revents = 0;
        return OS_NEVER;
    }
    if (wait)
        s->waiter = os.current;
    return os_earlier(os_earlier(in_at, out_at), s->error_at);
}

/* ---- names and options ---- */

static int name(const struct os_host *h, uint16_t port, struct sockaddr_in *out, socklen_t *len)
{
    if (!h)
        return failure(ENOTCONN);
    *out = (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(10U << 24 | h->number)}};
    *len = sizeof(*out);
    return 0;
}

REPLACE(int, getsockname, int fd, __SOCKADDR_ARG address, socklen_t *len)
{
    return name(socket_of(fd)->host, socket_of(fd)->port, address.__sockaddr_in__, len);
}

REPLACE(int, getpeername, int fd, __SOCKADDR_ARG address, socklen_t *len)
{
    return name(socket_of(fd)->remote, socket_of(fd)->remote_port, address.__sockaddr_in__, len);
}

REPLACE(int, setsockopt, int fd, int level, int option, const void *, socklen_t)
{
    if (fd >= OS_FIRST_FD && level == SOL_SOCKET && option == SO_LINGER)
        socket_of(fd)->lingers_not = true;
    return 0;
}

static void describe(struct socket *s, struct tcp_info *info)
{
    uint64_t received = s->read, received_at = s->read_arrived_at;
    for (const struct segment *g = STAILQ_FIRST(&s->input); g && g->at <= os.now;
         g = STAILQ_NEXT(g, link)) {
        received += g->len - g->taken;
        received_at = g->at;
    }
    note_acknowledgements(s, os.now);
    info->tcpi_bytes_acked = s->acknowledged;
    info->tcpi_bytes_received = received;
    info->tcpi_last_ack_recv = (uint32_t)((os.now - s->acknowledged_at) / OS_MS);
    info->tcpi_last_data_recv = (uint32_t)((os.now - received_at) / OS_MS);
    info->tcpi_rtt = (uint32_t)s->round_trip_us;
    info->tcpi_unacked = s->transmitted > s->acknowledged;
    info->tcpi_notsent_bytes = (uint32_t)(s->written - s->transmitted);
}

REPLACE(int, getsockopt, int fd, int level, int option, void *out, socklen_t *len)
{
    struct socket *s = socket_of(fd);
    memset(out, 0, *len);
    if (level == SOL_SOCKET && option == SO_ERROR && s->error_at <= os.now)
        *(int *)out = s->error;
    if (level == IPPROTO_TCP && option == TCP_INFO)
        describe(s, out);
    return 0;
}

WRAP(int, ioctl, int fd, unsigned long request, ...)
{
    va_list ap;
    va_start(ap, request);
    int *out = va_arg(ap, int *);
    va_end(ap);
    if (!os.current || fd < OS_FIRST_FD)
        return real_ioctl(fd, request, out);
    struct socket *s = socket_of(fd);
    if (s->closed || request != SIOCOUTQ)
        return failure(s->closed ? EBADF : ENOTTY);
    note_acknowledgements(s, os.now);
    *out = (int)(s->written - s->acknowledged);
    return 0;
}

/* ---- event descriptors, whose count nobody uses ---- */

WRAP(int, eventfd, unsigned, int)
{
    return descriptor_for(socket_new(os_process()));
}

WRAP(int, eventfd_write, int fd, eventfd_t)
{
    socket_of(fd)->ended_at = os.now;
    thread_wake(socket_of(fd)->waiter, os.now);
    return 0;
}

WRAP(int, eventfd_read, int fd, eventfd_t *count)
{
    *count = socket_of(fd)->ended_at <= os.now;
    socket_of(fd)->ended_at = OS_NEVER;
    return *count ? 0 : failure(EAGAIN);
}

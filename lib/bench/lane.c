/* See lane_internal.h. */
#include "lib/bench/lane_internal.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/url.h"

enum { RECEIVE_BYTES = 256 << 10 };
/* This bit marks the lane's events, whose other bits are the connection's place in `connections`. */
static constexpr uint64_t own_event = UINT64_C(1) << 63;

TAILQ_HEAD(lane_calls, lane_call);

struct lane_node {
    struct lane_node *next;
    char url[LIMIT_URL_BYTES + 1];
    struct addrinfo *address; /* NULL if the lane does not serve it */
    TAILQ_HEAD(, lane_connection) idle;
};

struct lane_connection {
    TAILQ_ENTRY(lane_connection) link; /* among the idle ones of its node, or the unused ones */
    int fd;                            /* -1 if it is unused */
    uint32_t place, events;
    bool connects;
    struct lane_node *node;
    struct lane_call *call;
};

struct lane {
    int epoll;
    unsigned open, open_max, count;
    uint32_t timeout_ms, connect_ms;
    struct lane_connection **connections;
    TAILQ_HEAD(, lane_connection) unused;
    struct lane_node *nodes;
    /* The calls of the first two are in the order of their deadlines. */
    struct lane_calls waiting, running, ended;
    uint8_t received[RECEIVE_BYTES];
};

/* ---- nodes and connections ---- */

/* Returns NULL unless the URL has a numeric address. */
static struct addrinfo *address_of(const char *url)
{
    static const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
    struct addrinfo *address = nullptr;
    char host[LIMIT_URL_BYTES + 1];
    const char *colon = strrchr(url + url_scheme_bytes(url), ':');
    const char *port = colon && !strchr(colon, ']') ? colon + 1 : "80";
    return url_host(url, host) && getaddrinfo(host, port, &hints, &address) == 0 ? address
                                                                                 : nullptr;
}

static struct lane_node *node_of(struct lane *l, const char *url)
{
    struct lane_node *n = l->nodes;
    while (n && strcmp(n->url, url) != 0)
        n = n->next;
    if (n)
        return n;
    n = mem_zalloc(sizeof(*n));
    snprintf(n->url, sizeof(n->url), "%s", url);
    n->address = url_is_tls(url) ? nullptr : address_of(url);
    TAILQ_INIT(&n->idle);
    n->next = l->nodes;
    return l->nodes = n;
}

bool lane_reaches(struct lane *l, const char *url)
{
    return node_of(l, url)->address != nullptr;
}

static void watch(const struct lane *l, struct lane_connection *c, uint32_t events)
{
    struct epoll_event e = {.events = events, .data.u64 = own_event | c->place};
    if (c->events != events)
        epoll_ctl(l->epoll, c->events == 0 ? EPOLL_CTL_ADD : EPOLL_CTL_MOD, c->fd, &e);
    c->events = events;
}

static void limit_silence(int fd, uint32_t ms)
{
    setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms, sizeof(ms));
}

static void disconnect(struct lane *l, struct lane_connection *c)
{
    if (!c->call)
        TAILQ_REMOVE(&c->node->idle, c, link);
    close(c->fd);
    *c = (struct lane_connection){.fd = -1, .place = c->place};
    TAILQ_INSERT_TAIL(&l->unused, c, link);
    l->open--;
}

static struct lane_connection *connect_to(struct lane *l, struct lane_node *n)
{
    ASSERT(n->address);
    const int fd = socket(n->address->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return nullptr;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    limit_silence(fd, l->connect_ms);
    if (connect(fd, n->address->ai_addr, n->address->ai_addrlen) != 0 && errno != EINPROGRESS) {
        close(fd);
        return nullptr;
    }
    struct lane_connection *c = TAILQ_FIRST(&l->unused);
    if (c) {
        TAILQ_REMOVE(&l->unused, c, link);
    } else {
        c = mem_alloc(sizeof(*c));
        c->place = l->count++;
        l->connections = mem_realloc(l->connections, l->count * sizeof(struct lane_connection *));
        l->connections[c->place] = c;
    }
    *c = (struct lane_connection){.fd = fd, .place = c->place, .connects = true, .node = n};
    l->open++;
    watch(l, c, EPOLLOUT);
    return c;
}

/* Returns whether a connection may be opened, for which it may close an idle one. */
static bool makes_room(struct lane *l)
{
    for (struct lane_node *n = l->nodes; n && l->open >= l->open_max; n = n->next)
        if (!TAILQ_EMPTY(&n->idle))
            disconnect(l, TAILQ_FIRST(&n->idle));
    return l->open < l->open_max;
}

/* ---- a call ---- */

static void end(struct lane *l, struct lane_calls *from, struct lane_call *call, int code)
{
    struct lane_connection *c = call->connection;
    call->reply->sent = call->written > 0;
    call->reply->code = code != 0 && call->written == 0 ? ERR_UNREACHABLE : code;
    call->reply->status = code == 0 ? call->reader.status : 0;
    if (c &&
        (code != 0 || call->reader.head.close || call->written < call->head.len + call->body.len)) {
        disconnect(l, c);
    } else if (c) {
        c->call = nullptr;
        TAILQ_INSERT_HEAD(&c->node->idle, c, link);
    }
    TAILQ_REMOVE(from, call, link);
    TAILQ_INSERT_TAIL(&l->ended, call, link);
}

/* Sends as much of the request as the socket takes. A failure is left to the next read, because the
 * node may have sent a refusal first. */
static void write_request(struct lane *l, struct lane_call *call)
{
    const size_t of_head = call->written < call->head.len ? call->written : call->head.len;
    const size_t of_body = call->written - of_head;
    struct iovec parts[] = {
        {call->head.data + of_head, call->head.len - of_head},
        {(void *)((uintptr_t)call->body.data + of_body), call->body.len - of_body}};
    const ssize_t n = sendmsg(call->connection->fd,
                              &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, MSG_NOSIGNAL);
    call->written += n > 0 ? (size_t)n : 0;
    const bool goes_on = n < 0 ? errno == EAGAIN : call->written < call->head.len + call->body.len;
    watch(l, call->connection, goes_on ? EPOLLIN | EPOLLOUT : EPOLLIN);
}

static void read_reply(struct lane *l, struct lane_call *call)
{
    const ssize_t n = recv(call->connection->fd, l->received, sizeof(l->received), 0);
    if (n < 0 && errno == EAGAIN)
        return;
    struct slice input = slice_of(l->received, n > 0 ? (size_t)n : 0), body;
    bool broken = false;
    if (n == 0)
        reply_reader_end(&call->reader);
    while (input.len > 0 && !broken && !call->reader.complete)
        broken = reply_reader_take(&call->reader, &input, &body) ||
                 buf_append(call->reply_body, body.data, body.len) != 0;
    call->reader.head.close |= n <= 0 || input.len > 0;
    if (call->reader.complete && !broken)
        end(l, &l->running, call, 0);
    else if (broken || n <= 0)
        end(l, &l->running, call, ERR_UNKNOWN);
}

static void attach(struct lane *l, struct lane_call *call, struct lane_connection *c)
{
    call->connection = c;
    if (!c) {
        end(l, &l->running, call, ERR_UNREACHABLE);
        return;
    }
    c->call = call;
    if (!c->connects)
        write_request(l, call);
}

static void connected(struct lane *l, struct lane_connection *c, bool succeeded)
{
    if (!succeeded) {
        end(l, &l->running, c->call, ERR_UNREACHABLE);
        return;
    }
    c->connects = false;
    limit_silence(c->fd, 0);
    write_request(l, c->call);
}

static void start_waiting(struct lane *l)
{
    for (struct lane_call *call; (call = TAILQ_FIRST(&l->waiting));) {
        struct lane_node *n = node_of(l, call->node);
        struct lane_connection *c =
            call->fresh && l->open < l->open_max ? nullptr : TAILQ_FIRST(&n->idle);
        if (c)
            TAILQ_REMOVE(&n->idle, c, link);
        else if (!makes_room(l))
            return;
        TAILQ_REMOVE(&l->waiting, call, link);
        TAILQ_INSERT_TAIL(&l->running, call, link);
        attach(l, call, c ? c : connect_to(l, n));
    }
}

void lane_send(struct lane *l, struct lane_call *call)
{
    call->connection = nullptr;
    call->written = 0;
    call->deadline_us = clock_now_us() + l->timeout_ms * UINT64_C(1000);
    reply_reader_begin(&call->reader, HTTP_GET);
    TAILQ_INSERT_TAIL(&l->waiting, call, link);
    start_waiting(l);
}

/* ---- events ---- */

bool lane_act_on(struct lane *l, uint64_t data, uint32_t events)
{
    if (!(data & own_event))
        return false;
    struct lane_connection *c = l->connections[data & ~own_event];
    if (!c->call)
        disconnect(l, c); /* the node has closed it */
    else if (c->connects)
        connected(l, c, !(events & (EPOLLERR | EPOLLHUP)));
    else if (events == EPOLLOUT)
        write_request(l, c->call);
    else
        read_reply(l, c->call);
    return true;
}

uint64_t lane_due_us(const struct lane *l)
{
    const struct lane_call *oldest =
        TAILQ_FIRST(TAILQ_EMPTY(&l->running) ? &l->waiting : &l->running);
    return !TAILQ_EMPTY(&l->ended) ? 0 : oldest ? oldest->deadline_us : UINT64_MAX;
}

struct lane_call *lane_take(struct lane *l)
{
    struct lane_calls *oldest = TAILQ_EMPTY(&l->running) ? &l->waiting : &l->running;
    if (TAILQ_EMPTY(&l->ended) && !TAILQ_EMPTY(oldest) &&
        clock_now_us() >= TAILQ_FIRST(oldest)->deadline_us)
        end(l, oldest, TAILQ_FIRST(oldest), ERR_TIMEOUT);
    start_waiting(l);
    struct lane_call *call = TAILQ_FIRST(&l->ended);
    if (call)
        TAILQ_REMOVE(&l->ended, call, link);
    return call;
}

/* ---- life cycle ---- */

struct lane *lane_new(int epoll, unsigned connections, uint32_t timeout_ms, uint32_t connect_ms)
{
    struct lane *l = mem_zalloc(sizeof(*l));
    l->epoll = epoll;
    l->open_max = connections;
    l->timeout_ms = timeout_ms;
    l->connect_ms = connect_ms;
    TAILQ_INIT(&l->unused);
    TAILQ_INIT(&l->waiting);
    TAILQ_INIT(&l->running);
    TAILQ_INIT(&l->ended);
    return l;
}

void lane_set_connections(struct lane *l, unsigned connections)
{
    l->open_max = connections;
}

void lane_free(struct lane *l)
{
    if (!l)
        return;
    for (unsigned i = 0; i < l->count; i++) {
        if (l->connections[i]->fd >= 0)
            close(l->connections[i]->fd);
        mem_free(l->connections[i]);
    }
    for (struct lane_node *n = l->nodes, *next; n; n = next) {
        next = n->next;
        if (n->address)
            freeaddrinfo(n->address);
        mem_free(n);
    }
    mem_free(l->connections);
    mem_free(l);
}

/*
 * Connections through the proxy. Data is queued in pieces, each with the time at which it is
 * due; see proxy_internal.h.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/check/run/fault/proxy_internal.h"

/* ---- identifying the sender ---- */

bool proxy_sender(const char *head, char name[LIMIT_NAME_BYTES + 1])
{
    static const char field[] = "user-agent: raftkv-node/";
    name[0] = '\0';
    for (const char *line = head; (line = strstr(line, "\r\n")) != nullptr;) {
        line += 2;
        if (strncmp(line, "\r\n", 2) == 0)
            return true;
        if (strncasecmp(line, field, sizeof(field) - 1) != 0)
            continue;
        size_t len = strcspn(line, "\r");
        const char *open = memchr(line, '(', len);
        size_t name_len = open ? strcspn(open + 1, ")\r") : 0;
        if (open && open[1 + name_len] == ')' && name_len <= LIMIT_NAME_BYTES) {
            memcpy(name, open + 1, name_len);
            name[name_len] = '\0';
        }
    }
    return false;
}

static void identify(struct proxy *p, struct connection *c)
{
    char name[LIMIT_NAME_BYTES + 1];
    c->head[c->head_len] = '\0';
    if (!proxy_sender(c->head, name) && c->head_len < PROXY_HEAD_BYTES)
        return;
    c->identified = true;
    for (unsigned i = 0; i < p->node_count; i++)
        if (name[0] && strcmp(p->nodes[i].name, name) == 0)
            c->from = i;
    p->stats.strangers += c->from == PROXY_NOBODY;
}

/* etcd's health probes have no sender, and it reuses their connections for messages. Every piece
 * of an unknown sender is therefore searched. */
static void identify_etcd(const struct proxy *p, struct connection *c, const void *data, size_t len)
{
    char header[64];
    for (unsigned i = 0; i < p->node_count; i++) {
        int header_len = snprintf(header, sizeof(header), "\r\nX-Peerurls: http://127.0.0.1:%u\r\n",
                                  p->nodes[i].port);
        if (memmem(data, len < PROXY_HEAD_BYTES ? len : PROXY_HEAD_BYTES, header,
                   (size_t)header_len))
            c->from = i;
    }
}

/* ---- pieces ---- */

static struct proxy_link *link_of(struct proxy *p, const struct connection *c, unsigned way)
{
    return way == 0 ? &p->links[c->from][c->to] : &p->links[c->to][c->from];
}

static bool is_cut(struct proxy *p, const struct connection *c, unsigned way)
{
    const struct proxy_link *link = link_of(p, c, way);
    return c->identified && (link->cut || (link->largest_bytes > 0 && c->flows[way].too_large));
}

static uint32_t distance_ms(const struct proxy *p, const struct connection *c)
{
    if (c->from == PROXY_NOBODY)
        return 0;
    uint32_t a = p->nodes[c->from].position_ms, b = p->nodes[c->to].position_ms;
    return a > b ? a - b : b - a;
}

/* Sets the time at which a piece is delivered. Returns false if the connection is to be reset
 * instead. */
static bool schedule(struct proxy *p, struct connection *c, unsigned way, struct piece *piece)
{
    const struct proxy_link *link = link_of(p, c, way);
    struct flow *f = &c->flows[way];
    uint64_t now = clock_now_us(),
             due = now + ((uint64_t)link->delay_ms + distance_ms(p, c)) * 1000;
    if (link->jitter_ms > 0)
        due += prng_below(&p->prng, (uint64_t)link->jitter_ms * 1000);
    if (link->loss_per_mille > 0 && prng_chance(&p->prng, link->loss_per_mille, 1000)) {
        if (prng_chance(&p->prng, 1, PROXY_RESETS_OF_LOSSES))
            return false;
        due += (PROXY_RESEND_MS + prng_below(&p->prng, PROXY_RESEND_MS)) * 1000;
    }
    if (link->bytes_a_ms > 0) {
        uint64_t *busy =
            way == 0 ? &p->busy_until_us[c->from][c->to] : &p->busy_until_us[c->to][c->from];
        *busy = (*busy > now ? *busy : now) + piece->len * 1000 / link->bytes_a_ms;
        due += *busy - now;
    }
    piece->due_us = due > f->last_due_us ? due : f->last_due_us;
    f->last_due_us = piece->due_us;
    p->stats.held += piece->due_us > now;
    return true;
}

static void take_piece(struct proxy *p, struct connection *c, unsigned way, const void *data,
                       size_t len)
{
    struct flow *f = &c->flows[way];
    struct piece *piece = mem_alloc(sizeof(*piece) + len);
    *piece = (struct piece){.len = len};
    memcpy(piece->data, data, len);
    *f->tail = piece;
    f->tail = &piece->next;
    f->queued += len;
    p->stats.bytes += len;
    if (way == 0 && c->from == PROXY_NOBODY)
        identify_etcd(p, c, data, len);
    if (way == 0 && !c->identified) {
        size_t space = PROXY_HEAD_BYTES - c->head_len;
        size_t take = len < space ? len : space;
        memcpy(c->head + c->head_len, data, take);
        c->head_len += take;
        identify(p, c);
    }
    const uint32_t largest = link_of(p, c, way)->largest_bytes;
    f->too_large = largest > 0 && (f->too_large || len > largest);
    if (!schedule(p, c, way, piece))
        flow_close(p, c, true);
}

static void drop_first(struct flow *f)
{
    struct piece *piece = f->first;
    f->first = piece->next;
    if (!f->first)
        f->tail = &f->first;
    f->queued -= piece->len;
    mem_free(piece);
}

/* ---- reading and writing ---- */

static size_t queue_limit(struct proxy *p, const struct connection *c, unsigned way)
{
    const uint32_t window = link_of(p, c, way)->window_bytes;
    return window > 0 ? window : PROXY_QUEUE_BYTES;
}

static bool may_read(struct proxy *p, const struct connection *c, unsigned way)
{
    const struct flow *f = &c->flows[way];
    return !f->in_ended && !c->gone && f->queued < queue_limit(p, c, way) && !is_cut(p, c, way) &&
           !(c->connecting && way == 1);
}

static void read_side(struct proxy *p, struct connection *c, unsigned side)
{
    uint8_t data[PROXY_PIECE_BYTES];
    /* With half a window in each piece, the next one is under way when the first arrives. */
    const size_t half = (queue_limit(p, c, side) + 1) / 2;
    ssize_t got = recv(c->sides[side].fd, data, half < sizeof(data) ? half : sizeof(data), 0);
    if (got > 0)
        take_piece(p, c, side, data, (size_t)got);
    else if (got == 0)
        c->flows[side].in_ended = true;
    else if (errno != EAGAIN && errno != EINTR)
        flow_close(p, c, true);
}

/* Returns true if queued data may be sent. Cutting a link also holds back data that is already
 * queued. */
static bool may_send(struct proxy *p, const struct connection *c, unsigned way)
{
    return !c->connecting && !is_cut(p, c, way) && (c->identified || way == 1) && !c->gone;
}

static void write_flow(struct proxy *p, struct connection *c, unsigned way, uint64_t now)
{
    struct flow *f = &c->flows[way];
    int out = c->sides[!way].fd;
    f->out_full = false;
    while (f->first && f->first->due_us <= now) {
        struct piece *piece = f->first;
        ssize_t sent = send(out, piece->data + piece->at, piece->len - piece->at, MSG_NOSIGNAL);
        if (sent < 0) {
            if (errno == EAGAIN || errno == EINTR)
                f->out_full = true;
            else
                flow_close(p, c, true);
            return;
        }
        piece->at += (size_t)sent;
        if (piece->at == piece->len)
            drop_first(f);
    }
    if (!f->first && f->in_ended && !f->out_shut) {
        f->out_shut = true;
        shutdown(out, SHUT_WR);
    }
}

static void want(struct proxy *p, struct watch *w, uint32_t events)
{
    if (w->detached || w->events == events)
        return;
    struct epoll_event event = {.events = events, .data.ptr = w};
    ASSERT(epoll_ctl(p->epoll, EPOLL_CTL_MOD, w->fd, &event) == 0);
    w->events = events;
}

uint64_t flow_pump(struct proxy *p, struct connection *c)
{
    uint64_t next = UINT64_MAX, now = clock_now_us();
    c->was_cut = c->was_cut || is_cut(p, c, 0) || is_cut(p, c, 1);
    for (unsigned way = 0; way < 2 && !c->closed; way++)
        if (may_send(p, c, way))
            write_flow(p, c, way, now);
    if (!c->closed && c->flows[0].out_shut && c->flows[1].out_shut)
        flow_close(p, c, false);
    if (c->closed || c->gone)
        return UINT64_MAX;
    for (unsigned way = 0; way < 2; way++) {
        const struct flow *f = &c->flows[way];
        if (f->first && !f->out_full && may_send(p, c, way) && f->first->due_us < next)
            next = f->first->due_us;
        uint32_t events = may_read(p, c, way) ? EPOLLIN : 0;
        if (c->flows[!way].out_full || (way == 1 && c->connecting))
            events |= EPOLLOUT;
        want(p, &c->sides[way], events);
    }
    return next;
}

/* ---- life cycle ---- */

static void watch_side(struct proxy *p, struct connection *c, unsigned side, int fd)
{
    int one = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    c->sides[side] = (struct watch){.connection = c, .side = side, .fd = fd};
    struct epoll_event event = {.events = 0, .data.ptr = &c->sides[side]};
    ASSERT(epoll_ctl(p->epoll, EPOLL_CTL_ADD, fd, &event) == 0);
}

void flow_limit_buffer(const struct proxy *p, int fd)
{
    const int segment = PROXY_SEGMENT_BYTES, buffer = PROXY_BUFFER_BYTES;
    if (!p->limits_buffers)
        return;
    setsockopt(fd, IPPROTO_TCP, TCP_MAXSEG, &segment, sizeof(segment));
    setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &buffer, sizeof(buffer));
}

static int dial(const struct proxy *p, uint16_t port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    flow_limit_buffer(p, fd);
    if (connect(fd, (struct sockaddr *)&address, sizeof(address)) != 0 && errno != EINPROGRESS) {
        close(fd);
        return -1;
    }
    return fd;
}

void flow_accept(struct proxy *p, unsigned place)
{
    int in = accept4(p->nodes[place].listening.fd, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (in < 0)
        return;
    int out = p->connection_count < PROXY_CONNECTIONS_MAX ? dial(p, p->nodes[place].target) : -1;
    if (out < 0) {
        close(in);
        return;
    }
    struct connection *c = mem_zalloc(sizeof(*c));
    c->from = PROXY_NOBODY;
    c->to = place;
    c->connecting = true;
    for (unsigned way = 0; way < 2; way++)
        c->flows[way].tail = &c->flows[way].first;
    watch_side(p, c, 0, in);
    watch_side(p, c, 1, out);
    c->next = p->connections;
    if (c->next)
        c->next->previous = c;
    p->connections = c;
    p->connection_count++;
    p->stats.connections++;
}

static void detach(struct proxy *p, struct watch *w)
{
    if (!w->detached)
        epoll_ctl(p->epoll, EPOLL_CTL_DEL, w->fd, nullptr);
    w->detached = true;
}

/* Handles the failure of one side. If the link is cut, the other side does not notice until the
 * link heals. */
static void side_failed(struct proxy *p, struct connection *c)
{
    if (!c->connecting && (is_cut(p, c, 0) || is_cut(p, c, 1))) {
        detach(p, &c->sides[0]);
        detach(p, &c->sides[1]);
        c->gone = true;
        return;
    }
    flow_close(p, c, true);
}

void flow_event(struct proxy *p, struct connection *c, unsigned side, uint32_t events)
{
    if (c->closed || c->gone)
        return;
    if (side == 1 && c->connecting && events & EPOLLOUT && !(events & (EPOLLERR | EPOLLHUP)))
        c->connecting = false;
    if (events & EPOLLIN && may_read(p, c, side))
        read_side(p, c, side);
    else if (c->flows[side].in_ended && !(events & EPOLLERR))
        /* this side has finished sending, but its data may still be queued */
        detach(p, &c->sides[side]);
    else if (events & (EPOLLERR | EPOLLHUP))
        side_failed(p, c);
}

void flow_healed(struct proxy *p, struct connection *c)
{
    if (is_cut(p, c, 0) || is_cut(p, c, 1))
        return;
    bool reset = c->was_cut && prng_chance(&p->prng, 1, 2);
    c->was_cut = false;
    if (c->gone || reset)
        flow_close(p, c, true);
}

void flow_close(struct proxy *p, struct connection *c, bool reset)
{
    struct linger at_once = {.l_onoff = 1, .l_linger = 0};
    if (c->closed)
        return;
    c->closed = true;
    p->stats.resets += reset;
    for (unsigned side = 0; side < 2; side++) {
        if (reset)
            setsockopt(c->sides[side].fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof(at_once));
        /* A node that is being started holds a copy of the socket until its exec, and epoll would
         * report that copy's events after the connection has been freed. */
        detach(p, &c->sides[side]);
        close(c->sides[side].fd);
        c->sides[side].fd = -1;
        while (c->flows[side].first)
            drop_first(&c->flows[side]);
    }
}

void connections_sweep(struct proxy *p)
{
    for (struct connection *c = p->connections, *next; c; c = next) {
        next = c->next;
        if (!c->closed)
            continue;
        *(c->previous ? &c->previous->next : &p->connections) = next;
        if (next)
            next->previous = c->previous;
        p->connection_count--;
        mem_free(c);
    }
}

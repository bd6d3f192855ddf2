/*
 * The connections of the gRPC server. Output is written at the end of each loop iteration, with
 * all frames for one connection in one write.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/net/grpc_server_internal.h"

void grpc_mark(struct grpc_connection *c)
{
    if (!c->dirty)
        TAILQ_INSERT_TAIL(&c->server->dirty, c, dirty_link);
    c->dirty = true;
    loop_last(c->server->loop);
}

void grpc_used(struct grpc_connection *c)
{
    c->used_us = loop_now_us(c->server->loop);
    TAILQ_REMOVE(&c->server->connections, c, link);
    TAILQ_INSERT_TAIL(&c->server->connections, c, link);
}

void grpc_server_free(struct grpc_server *s)
{
    if (s->stopped && s->pending == 0)
        mem_free(s);
}

/* ---- connections ---- */

static void connection_free(struct grpc_connection *c)
{
    struct grpc_server *s = c->server;
    struct grpc_stream *stream;
    while ((stream = TAILQ_FIRST(&c->streams)) != NULL)
        grpc_stream_leave(stream);
    TAILQ_REMOVE(&s->connections, c, link);
    if (c->dirty)
        TAILQ_REMOVE(&s->dirty, c, dirty_link);
    s->connection_count--;
    loop_poll_free(c->poll);
    nghttp2_session_del(c->session);
    buf_release(&c->out);
    close(c->fd);
    mem_free(c);
    if (s->quiet)
        loop_again(s->loop); /* let a pending shutdown check again whether it can finish */
}

static void count_sent(struct grpc_connection *c, size_t bytes)
{
    uint64_t now_us = loop_now_us(c->server->loop);
    c->moved += bytes;
    c->took += bytes;
    if (c->out.len == 0 || c->moved >= LIMIT_HTTP_PACE_BYTES) {
        c->moved_us = now_us;
        c->moved = 0;
    }
    if (c->took >= LIMIT_HTTP_PACE_BYTES) {
        c->took_us = now_us;
        c->took = 0;
        c->stalled_looks = 0;
    }
}

static void flush(struct grpc_connection *c)
{
    if (c->out.len == 0) /* the timeout for new output starts now */
        count_sent(c, 0);
    for (;;) {
        const uint8_t *frames;
        while (c->out.len < OUT_BYTES) {
            ssize_t len = nghttp2_session_mem_send(c->session, &frames);
            if (len <= 0) {
                c->broken |= len < 0;
                break;
            }
            buf_append(&c->out, frames, (size_t)len);
        }
        if (c->out.len == 0)
            break;
        ssize_t sent = send(c->fd, c->out.data, c->out.len, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (sent < 0) {
            c->broken |= errno != EAGAIN && errno != EINTR;
            break;
        }
        buf_consume(&c->out, (size_t)sent);
        count_sent(c, (size_t)sent);
        if (c->out.len > 0)
            break;
    }
    if (c->out.len == 0 && c->out.cap > KEPT_BYTES)
        buf_release(&c->out);
    /* Stop reading from a client that keeps sending but does not read, or frames would pile up. */
    bool full = c->out.len > 0 && nghttp2_session_get_outbound_queue_size(c->session) > FRAMES_MAX;
    loop_poll_set(c->poll, (full ? 0 : POLL_READ) | (c->out.len > 0 ? POLL_WRITE : 0));
}

/* Shuts down only our side. Closing a socket with unread input would make the kernel discard the
 * output that it has not sent yet. */
static void tell_end(struct grpc_connection *c)
{
    c->told_us = loop_now_us(c->server->loop);
    shutdown(c->fd, SHUT_WR);
    loop_poll_set(c->poll, POLL_READ);
}

/* Runs once in each loop iteration, after all replies of that iteration. */
static void flush_all(void *server)
{
    struct grpc_server *s = server;
    struct grpc_connection *c;
    while ((c = TAILQ_FIRST(&s->dirty)) != NULL) {
        TAILQ_REMOVE(&s->dirty, c, dirty_link);
        c->dirty = false;
        if (c->told_us == 0)
            flush(c);
        if (c->broken)
            connection_free(c);
        else if (c->told_us == 0 && c->out.len == 0 && !nghttp2_session_want_read(c->session) &&
                 !nghttp2_session_want_write(c->session))
            tell_end(c);
    }
}

static void on_ready(void *connection, int events)
{
    static uint8_t bytes[IN_BYTES]; /* shared, because there is only one loop thread */
    struct grpc_connection *c = connection;
    grpc_resume(c); /* before new calls take the memory */
    if (events & (POLL_READ | POLL_ERROR)) {
        ssize_t len = recv(c->fd, bytes, sizeof(bytes), MSG_DONTWAIT);
        c->broken |= len == 0 || (len < 0 && errno != EAGAIN && errno != EINTR);
        if (len > 0 && c->told_us == 0 &&
            nghttp2_session_mem_recv(c->session, bytes, (size_t)len) != len)
            c->broken = true; /* not HTTP/2, or a flood; a GOAWAY is sent if possible */
    }
    grpc_mark(c);
}

/* Returns whether the client is not reading this response, or is not reading at all. Slow
 * progress of a single response is not enough, because on a slow link many responses share the
 * bandwidth. */
static bool client_waits(struct grpc_connection *c, const struct grpc_stream *s, uint64_t now_us)
{
    return nghttp2_session_get_stream_remote_window_size(c->session, s->id) <= 0 ||
           (nghttp2_session_get_remote_window_size(c->session) <= 0 &&
            now_us > c->took_us + QUIET_US);
}

/* Ends the calls whose request has stopped arriving, or whose response is not being read. */
static void end_late(struct grpc_connection *c, uint64_t now_us)
{
    struct grpc_stream *s;
    TAILQ_FOREACH(s, &c->streams, link)
    {
        if (now_us <= s->due_us)
            continue;
        if (!s->ended && !s->refused)
            grpc_refuse(s, GRPC_DEADLINE_EXCEEDED, "timed out waiting for the rest of the request");
        else if (s->answered && client_waits(c, s, now_us))
            nghttp2_submit_rst_stream(c->session, NGHTTP2_FLAG_NONE, s->id, NGHTTP2_CANCEL);
        else
            continue;
        grpc_mark(c);
    }
}

/* The periodic check, which ends stalled calls and closes stalled, silent or idle connections. */
static void look(void *server)
{
    struct grpc_server *s = server;
    uint64_t now_us = loop_now_us(s->loop);
    struct grpc_connection *c;
    TAILQ_FOREACH(c, &s->connections, link)
    {
        bool idle = TAILQ_EMPTY(&c->streams);
        bool takes_nothing = c->out.len > 0 && now_us > c->moved_us + QUIET_US;
        end_late(c, now_us);
        c->stalled_looks = TAILQ_EMPTY(&c->deferred) ? 0 : c->stalled_looks + 1;
        grpc_resume(c);
        if (takes_nothing || (!c->spoken && now_us > c->used_us + QUIET_US) ||
            (c->told_us != 0 && now_us > c->told_us + CLOSE_US))
            c->broken = true;
        else if (idle && now_us > c->used_us + IDLE_US)
            nghttp2_session_terminate_session(c->session, NGHTTP2_NO_ERROR);
        else
            continue;
        grpc_mark(c);
    }
    if (s->poll)
        loop_poll_set(s->poll, POLL_READ);
    loop_timer_at(s->look, now_us + LOOK_US);
}

static bool open_session(struct grpc_connection *c)
{
    const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, STREAMS_MAX},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, STREAM_WINDOW},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, HEADERS_BYTES}};
    return nghttp2_session_server_new2(&c->session, c->server->callbacks, c, c->server->option) ==
               0 &&
           nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, settings,
                                   sizeof(settings) / sizeof(settings[0])) == 0 &&
           nghttp2_session_set_local_window_size(c->session, NGHTTP2_FLAG_NONE, 0,
                                                 CONNECTION_WINDOW) == 0;
}

static void take_connection(struct grpc_server *s, int fd)
{
    int on = 1, idle_s = 60, pause_s = 10, tries = 3; /* TCP keepalive, to detect dead clients */
    struct grpc_connection *c = mem_zalloc(sizeof(*c));
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof(idle_s));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &pause_s, sizeof(pause_s));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &tries, sizeof(tries));
    c->server = s;
    c->fd = fd;
    c->moved_us = c->took_us = c->used_us = loop_now_us(s->loop);
    TAILQ_INIT(&c->streams);
    TAILQ_INIT(&c->deferred);
    buf_init(&c->out, OUT_BYTES + (64 << 10)); /* with space for one more frame */
    if (loop_poll_new(s->loop, fd, on_ready, c, &c->poll, NULL) != 0) {
        close(fd);
        mem_free(c);
        return;
    }
    TAILQ_INSERT_TAIL(&s->connections, c, link);
    s->connection_count++;
    if (!open_session(c)) {
        connection_free(c);
        return;
    }
    loop_poll_set(c->poll, POLL_READ);
    grpc_mark(c);
}

/* Returns the connection that has been idle longest, or NULL. Connections with calls in progress
 * are moved to the end of the list, so that the next search does not examine them first. */
static struct grpc_connection *longest_idle(struct grpc_server *s)
{
    struct grpc_connection *c = TAILQ_FIRST(&s->connections);
    for (int i = 0; c && !TAILQ_EMPTY(&c->streams) && i < LOOKS_MAX; i++) {
        TAILQ_REMOVE(&s->connections, c, link);
        TAILQ_INSERT_TAIL(&s->connections, c, link);
        c = TAILQ_FIRST(&s->connections);
    }
    return c && TAILQ_EMPTY(&c->streams) ? c : NULL;
}

/* Returns whether a new connection can be admitted. At the limit, the connection that has been
 * idle longest is closed for it. GOAWAY tells that client that any call which it has just begun
 * was not executed. */
static bool make_place(struct grpc_server *s)
{
    if (s->connection_count < s->options.connections_max)
        return true;
    struct grpc_connection *c = longest_idle(s);
    if (!c || loop_now_us(s->loop) < c->used_us + SPARE_US)
        return false;
    grpc_leave(c, NGHTTP2_NO_ERROR);
    flush(c);
    connection_free(c);
    return true;
}

static void on_listen(void *server, int events)
{
    struct grpc_server *s = server;
    (void)events;
    for (int i = 0; i < LIMIT_HTTP_ACCEPTS; i++) {
        int fd = accept4(s->listen_fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd < 0) {
            if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM)
                loop_poll_set(s->poll, 0); /* until the next periodic check, to avoid a busy loop */
            return;
        }
        /* A rejected connection is closed before any call is executed, so its client can try
         * another node. */
        if (make_place(s))
            take_connection(s, fd);
        else
            close(fd);
    }
}

/* ---- life cycle ---- */

static int listen_at(struct grpc_server *s, struct err *err)
{
    const char *host = s->options.host;
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } a = {.any.sa_family = strchr(host, ':') ? AF_INET6 : AF_INET};
    bool six = a.any.sa_family == AF_INET6;
    socklen_t len = six ? sizeof(a.v6) : sizeof(a.v4);
    int on = 1;
    if (inet_pton(a.any.sa_family, host, six ? (void *)&a.v6.sin6_addr : &a.v4.sin_addr) != 1)
        return err_set(err, ERR_IO, "cannot listen on '%s': not a numeric IP address", host);
    *(six ? &a.v6.sin6_port : &a.v4.sin_port) = htons(s->options.port);
    s->listen_fd = socket(a.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (s->listen_fd < 0 ||
        setsockopt(s->listen_fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) < 0 ||
        bind(s->listen_fd, &a.any, len) < 0 || listen(s->listen_fd, LIMIT_HTTP_BACKLOG) < 0 ||
        getsockname(s->listen_fd, &a.any, &len) < 0)
        return err_errno(err, ERR_IO, errno, "cannot listen on %s, port %u", host, s->options.port);
    s->port = ntohs(six ? a.v6.sin6_port : a.v4.sin_port);
    int code = loop_poll_new(s->loop, s->listen_fd, on_listen, s, &s->poll, err);
    if (code == 0)
        loop_poll_set(s->poll, POLL_READ);
    return code;
}

static bool set_up(struct grpc_server *s)
{
    if (nghttp2_session_callbacks_new(&s->callbacks) != 0 || nghttp2_option_new(&s->option) != 0)
        return false;
    grpc_frames(s->callbacks);
    /* Disable nghttp2's limit on resets in favour of count_reset. Its GOAWAY could report a call
     * as refused although the call is executed. */
    nghttp2_option_set_stream_reset_rate_limit(s->option, UINT64_MAX, UINT64_MAX);
    /* Otherwise each connection keeps its last STREAMS_MAX closed streams for HTTP/2 priorities,
     * which gRPC does not use. */
    nghttp2_option_set_no_closed_streams(s->option, 1);
    return true;
}

int grpc_server_start(struct loop *l, const struct grpc_server_options *options,
                      struct grpc_server **out, struct err *err)
{
    struct grpc_server *s = mem_zalloc(sizeof(*s));
    s->loop = l;
    s->options = *options;
    s->listen_fd = -1;
    TAILQ_INIT(&s->connections);
    TAILQ_INIT(&s->dirty);
    loop_hook_add(l, LOOP_LAST, flush_all, s);
    s->look = loop_timer_new(l, look, s);
    loop_timer_at(s->look, loop_now_us(l) + LOOK_US);
    int code = set_up(s) ? listen_at(s, err)
                         : err_set(err, ERR_INTERNAL, "out of memory while setting up HTTP/2");
    if (code != 0) {
        grpc_server_stop(s);
        return code;
    }
    *out = s;
    return 0;
}

uint16_t grpc_server_port(const struct grpc_server *s)
{
    return s->port;
}

unsigned grpc_server_pending(const struct grpc_server *s)
{
    return s->pending + (s->quiet ? s->connection_count : 0);
}

unsigned grpc_server_connections(const struct grpc_server *s)
{
    return s->connection_count;
}

static void listen_no_more(struct grpc_server *s)
{
    if (s->poll)
        loop_poll_free(s->poll);
    s->poll = NULL;
    if (s->listen_fd >= 0)
        close(s->listen_fd);
    s->listen_fd = -1;
}

void grpc_server_quiesce(struct grpc_server *s)
{
    struct grpc_connection *c;
    if (s->quiet)
        return;
    s->quiet = true;
    listen_no_more(s);
    TAILQ_FOREACH(c, &s->connections, link)
    grpc_leave(c, NGHTTP2_NO_ERROR);
}

void grpc_server_stop(struct grpc_server *s)
{
    if (!s)
        return;
    listen_no_more(s);
    flush_all(s); /* send the last replies */
    while (!TAILQ_EMPTY(&s->connections))
        connection_free(TAILQ_FIRST(&s->connections));
    loop_hook_remove(s->loop, LOOP_LAST, flush_all, s);
    loop_timer_free(s->look);
    nghttp2_session_callbacks_del(s->callbacks);
    nghttp2_option_del(s->option);
    s->stopped = true;
    grpc_server_free(s);
}

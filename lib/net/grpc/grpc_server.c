/*
 * The connections of the gRPC server. Output is written at the end of each loop iteration, with
 * all frames for one connection in one write.
 */
#include <dlfcn.h>
#include <unistd.h>

#include "lib/base/limit_hit.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/net/grpc/grpc_server_internal.h"
#include "lib/net/grpc/gzip.h"

void grpc_mark(struct grpc_connection *c)
{
    if (!c->dirty)
        TAILQ_INSERT_TAIL(&c->server->dirty, c, dirty_link);
    c->dirty = true;
    loop_reach(c->server->loop, LOOP_LAST);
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
    while ((stream = TAILQ_FIRST(&c->streams)) != nullptr)
        grpc_stream_leave(stream);
    TAILQ_REMOVE(&s->connections, c, link);
    if (c->dirty)
        TAILQ_REMOVE(&s->dirty, c, dirty_link);
    s->connection_count--;
    nghttp2_session_del(c->session);
    connection_close(c->connection, false);
    mem_free(c);
    if (s->quiet)
        loop_again(s->loop); /* let a pending shutdown check again whether it can finish */
}

static void count_sent(struct grpc_connection *c, size_t bytes)
{
    uint64_t now_us = loop_now_us(c->server->loop);
    c->moved += bytes;
    c->took += bytes;
    if (!connection_blocked(c->connection) || c->moved >= LIMIT_HTTP_PACE_BYTES) {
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
    struct buf *out = &c->server->frames;
    const uint8_t *frames;
    ssize_t len = 1;
    if (!connection_blocked(c->connection)) /* the timeout for new output starts now */
        count_sent(c, 0);
    size_t most = budget_allows(BUDGET_LARGE, 0) ? OUT_BYTES : OUT_BYTES / 16;
    while (connection_unsent(c->connection) + out->len < most &&
           (len = nghttp2_session_mem_send(c->session, &frames)) > 0)
        buf_append(out, frames, (size_t)len);
    c->broken |= len < 0;
    connection_write(c->connection, out->data, out->len);
    buf_clear(out);
}

/* Stops reading from a client that keeps sending but does not read, or frames would pile up. */
static void read_on(const struct grpc_connection *c)
{
    if (!connection_blocked(c->connection) || c->told_us != 0 ||
        nghttp2_session_get_outbound_queue_size(c->session) <=
            (budget_allows(BUDGET_ORDINARY, 0) ? FRAMES_MAX : 0))
        connection_window(c->connection, IN_BYTES);
}

/* Shuts down only our side. Closing a socket with unread input would make the kernel discard the
 * output that it has not sent yet. */
static void tell_end(struct grpc_connection *c)
{
    c->told_us = loop_now_us(c->server->loop);
    connection_shut(c->connection);
}

static void flush_all(struct grpc_server *s)
{
    struct grpc_connection *c;
    while ((c = TAILQ_FIRST(&s->dirty)) != nullptr) {
        TAILQ_REMOVE(&s->dirty, c, dirty_link);
        c->dirty = false;
        if (c->told_us == 0)
            flush(c);
        if (c->broken) {
            connection_free(c);
            continue;
        }
        if (c->told_us == 0 && !connection_blocked(c->connection) &&
            !nghttp2_session_want_read(c->session) && !nghttp2_session_want_write(c->session))
            tell_end(c);
        read_on(c);
    }
}

/* Runs once in each loop iteration, after all replies of that iteration. */
static void end_iteration(void *server)
{
    struct grpc_server *s = server;
    grpc_duplex_iterate(s);
    grpc_inflate_iterate(s);
    s->decoding = (struct decode_budget){};
    flush_all(s);
    if (!TAILQ_EMPTY(&s->released))
        loop_again(s->loop);
}

static void on_input(void *connection, struct slice bytes)
{
    struct grpc_connection *c = connection;
    grpc_resume(c); /* before new calls take the memory */
    if (c->told_us == 0 && !c->broken &&
        nghttp2_session_mem_recv(c->session, bytes.data, bytes.len) != (ssize_t)bytes.len)
        c->broken = true; /* not HTTP/2, or a flood; a GOAWAY is sent if possible */
    grpc_mark(c);
}

static void on_ended(void *connection, bool)
{
    struct grpc_connection *c = connection;
    c->broken = true;
    grpc_mark(c);
}

static void on_sent(void *connection, size_t bytes)
{
    struct grpc_connection *c = connection;
    count_sent(c, bytes);
    grpc_resume(c);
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
        if (s->duplex)
            grpc_duplex_look(s, now_us);
        else if (s->sender == SENDER_STRANGER)
            grpc_judge_again(s, now_us); /* its password may have been verified since */
        if (now_us <= s->due_us)
            continue;
        if (!s->ended && !s->handed)
            grpc_refuse(s, GRPC_DEADLINE_EXCEEDED, grpc_request_late);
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
        bool takes_nothing = connection_blocked(c->connection) && now_us > c->moved_us + QUIET_US;
        end_late(c, now_us);
        c->stalled_looks = TAILQ_EMPTY(&c->deferred) ? 0 : c->stalled_looks + 1;
        grpc_resume(c);
        if (takes_nothing || (!c->spoken && now_us > c->used_us + QUIET_US) ||
            (c->told_us != 0 && now_us > c->told_us + CLOSE_US))
            c->broken = true;
        else if (idle && !s->options.keep_idle && now_us > c->used_us + IDLE_US)
            nghttp2_session_terminate_session(c->session, NGHTTP2_NO_ERROR);
        else
            continue;
        grpc_mark(c);
    }
    intake_trim(&s->intake);
    intake_settle_guests(s->options.threads);
    loop_timer_at(s->look, now_us + LOOK_US);
}

static bool open_session(struct grpc_connection *c)
{
    const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, c->server->options.calls_max},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, STREAM_WINDOW},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, HEADERS_BYTES}};
    return nghttp2_session_server_new2(&c->session, c->server->callbacks, c, c->server->option) ==
               0 &&
           nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, settings,
                                   sizeof(settings) / sizeof(settings[0])) == 0 &&
           nghttp2_session_set_local_window_size(c->session, NGHTTP2_FLAG_NONE, 0,
                                                 CONNECTION_WINDOW) == 0;
}

static uint64_t busy_since_us(const void *connection)
{
    const struct grpc_connection *c = connection;
    uint64_t since_us = UINT64_MAX;
    for (const struct grpc_stream *s = TAILQ_FIRST(&c->streams); s; s = TAILQ_NEXT(s, link))
        since_us = s->call.received_us < since_us ? s->call.received_us : since_us;
    return since_us;
}

static const struct connection_protocol protocol = {.name = "h2",
                                                    .input = on_input,
                                                    .ended = on_ended,
                                                    .sent = on_sent,
                                                    .busy_since_us = busy_since_us,
                                                    .identified = grpc_identified};

/* The caller must give the result its `connection`. */
static struct grpc_connection *connection_begin(struct grpc_server *s)
{
    struct grpc_connection *c = mem_zalloc(sizeof(*c));
    c->server = s;
    c->moved_us = c->took_us = c->used_us = loop_now_us(s->loop);
    TAILQ_INIT(&c->streams);
    TAILQ_INIT(&c->deferred);
    TAILQ_INIT(&c->compressed);
    TAILQ_INSERT_TAIL(&s->connections, c, link);
    s->connection_count++;
    return c;
}

static void take_connection(struct grpc_server *s, int fd, bool guest)
{
    struct grpc_connection *c = connection_begin(s);
    c->connection = connection_new(s->options.threads, fd, s->options.tls, &protocol, c);
    if (guest)
        intake_guest(c->connection);
    intake_arrived(&s->intake, c->connection);
    if (open_session(c))
        grpc_mark(c);
    else
        connection_free(c);
}

void grpc_server_adopt(struct grpc_server *s, struct connection *connection, struct slice first)
{
    struct grpc_connection *c = connection_begin(s);
    c->connection = connection;
    connection_pass(connection, &protocol, c);
    intake_arrived(&s->intake, c->connection);
    if (open_session(c))
        on_input(c, first);
    else
        connection_free(c);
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
    return c && TAILQ_EMPTY(&c->streams) ? c : nullptr;
}

/* GOAWAY tells the client that any call which it has just begun was not executed. */
bool grpc_server_evict(struct grpc_server *s)
{
    if (intake_evict(&s->intake))
        return true;
    struct grpc_connection *c = longest_idle(s);
    if (!c || loop_now_us(s->loop) < c->used_us + SPARE_US)
        return false;
    grpc_leave(c);
    flush(c);
    connection_free(c);
    return true;
}

/* Takes a new connection, or rejects it. A rejected connection is closed before any call is
 * executed, so its client can try another node. */
static void on_accepted(void *server, int fd, struct port *)
{
    struct grpc_server *s = server;
    if (intake_has_place(s->connection_count, s->options.connections_max, BUDGET_CONNECTION) ||
        grpc_server_evict(s)) {
        take_connection(s, fd, false);
        return;
    }
    const bool full = s->connection_count >= s->options.connections_max;
    if (!full && intake_make_guest_place(s->options.threads)) {
        take_connection(s, fd, true);
        return;
    }
    limit_hit(full ? HIT_CONNECTIONS : HIT_CONNECTION_MEMORY);
    close(fd);
}

/* ---- life cycle ---- */

static int start_listening(struct grpc_server *s, struct err *err)
{
    struct listener_options options = {
        .host = s->options.host, .port = s->options.port, .accepted = on_accepted, .self = s};
    int code = s->options.threads ? 0 : io_threads_new(s->loop, 0, &s->own_threads, err);
    if (s->own_threads)
        s->options.threads = s->own_threads;
    options.threads = s->options.threads;
    if (code == 0 && !s->options.shared)
        code = listener_new(s->loop, &options, &s->listener, err);
    if (s->listener)
        s->port = listener_port(s->listener);
    return code;
}

/* Recent versions of nghttp2 end a connection that sends many frames for closed streams. Each large
 * request that is refused early causes such frames, and they cost less than any others. The library
 * may be newer than the headers of the build, so the function is looked up. */
static void tolerate_late_frames(nghttp2_option *option)
{
    const union {
        void *symbol;
        void (*call)(nghttp2_option *option, uint64_t burst, uint64_t rate);
    } limit = {.symbol = dlsym(RTLD_DEFAULT, "nghttp2_option_set_glitch_rate_limit")};
    if (limit.call)
        limit.call(option, UINT64_MAX, UINT64_MAX);
}

/* nghttp2's limits on settings, CONTINUATION frames and unread acknowledgements are kept, because no
 * ordinary client comes near them. */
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
    nghttp2_option_set_no_auto_window_update(s->option, 1); /* for grpc_hold */
    /* nghttp2's checks of HTTP messages can end a whole connection for one call, and they refuse the
     * :authority that etcd's clients send. grpc_request.c makes those that matter to it. */
    nghttp2_option_set_no_http_messaging(s->option, 1);
    tolerate_late_frames(s->option);
    return true;
}

int grpc_server_start(struct loop *l, const struct grpc_server_options *options,
                      struct grpc_server **out, struct err *err)
{
    struct grpc_server *s = mem_zalloc(sizeof(*s));
    s->loop = l;
    s->options = *options;
    if (s->options.calls_max == 0)
        s->options.calls_max = STREAMS_MAX;
    buf_init(&s->frames, OUT_BYTES + (64 << 10)); /* with space for one more frame */
    intake_init(&s->intake, 0);
    TAILQ_INIT(&s->connections);
    TAILQ_INIT(&s->dirty);
    TAILQ_INIT(&s->released);
    TAILQ_INIT(&s->inflater.waiting);
    loop_hook_add(l, LOOP_LAST, end_iteration, s);
    s->look = loop_timer_new(l, look, s);
    loop_timer_at(s->look, loop_now_us(l) + LOOK_US);
    int code = set_up(s) ? start_listening(s, err)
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
    listener_free(s->listener);
    s->listener = nullptr;
}

void grpc_server_quiesce(struct grpc_server *s)
{
    struct grpc_connection *c;
    if (s->quiet)
        return;
    s->quiet = true;
    listen_no_more(s);
    TAILQ_FOREACH(c, &s->connections, link)
    {
        struct grpc_stream *stream;
        grpc_leave(c);
        TAILQ_FOREACH(stream, &c->streams, link)
        grpc_duplex_dismiss(stream);
    }
}

void grpc_server_stop(struct grpc_server *s)
{
    if (!s)
        return;
    listen_no_more(s);
    flush_all(s); /* send the last replies */
    while (!TAILQ_EMPTY(&s->connections))
        connection_free(TAILQ_FIRST(&s->connections));
    io_threads_free(s->own_threads);
    buf_release(&s->frames);
    gzip_free(s->inflater.gzip);
    loop_hook_remove(s->loop, LOOP_LAST, end_iteration, s);
    loop_timer_free(s->look);
    nghttp2_session_callbacks_del(s->callbacks);
    nghttp2_option_del(s->option);
    s->stopped = true;
    grpc_server_free(s);
}

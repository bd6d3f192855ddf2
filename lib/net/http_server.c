/*
 * Runs libmicrohttpd in external epoll mode on the event loop. Requests are in http_request.c,
 * replies in http_response.c, and sockets in http_connection.c.
 */
#include "lib/net/http_server.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/net/server_internal.h"

enum {
    RUNS_MAX = 3, /* runs of the daemon in a row */
    STOP_ROUNDS = 64,
    /* MHD_USE_NO_THREAD_SAFETY. Without it, MHD_add_connection defers new connections in version
     * 0.9.77 and later. Earlier versions ignore the flag. */
    ONE_THREAD = 1 << 19,
};

/* ---- running the daemon ---- */

static void run_daemon(struct http_server *s)
{
    MHD_UNSIGNED_LONG_LONG wait_ms;
    uint64_t handled = s->handled;
    /* A reply takes three runs: one sends it, one finds that all is sent, and one finds nothing
     * to read. */
    for (int i = 0; i < RUNS_MAX && (i == 0 || s->answered || s->left); i++) {
        s->answered = false;
        MHD_run(s->daemon);
        s->left = MHD_get_timeout(s->daemon, &wait_ms) == MHD_YES && wait_ms == 0;
    }
    /* New requests produce work that the loop's hooks dispatch, so another iteration is needed. */
    if (s->left || s->handled != handled)
        loop_again(s->loop);
}

static void on_daemon_ready(void *server, int events)
{
    (void)events;
    run_daemon(server);
}

/* Runs after the other hooks of the iteration, which may have answered waiting requests. */
static void on_turn_end(void *server)
{
    struct http_server *s = server;
    if (s->answered || s->left)
        run_daemon(s);
    s->turn_bytes = 0;
}

/* ---- life cycle ---- */

/* Prevents libmicrohttpd from decoding the target in place. */
static size_t no_unescape(void *argument, struct MHD_Connection *mhd, char *text)
{
    (void)argument;
    (void)mhd;
    return strlen(text);
}

__attribute__((format(printf, 2, 0))) static void log_parser(void *argument, const char *fmt,
                                                             va_list ap)
{
    char text[512], quoted[600];
    (void)argument;
    vsnprintf(text, sizeof(text), fmt, ap);
    text[strcspn(text, "\n")] = '\0';
    log_debug("http_parser", "message=%s", log_quote(text, quoted, sizeof(quoted)));
}

static int start_daemon(struct http_server *s, struct err *err)
{
    unsigned flags = MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_NO_LISTEN_SOCKET |
                     MHD_USE_SUPPRESS_DATE_NO_CLOCK | ONE_THREAD;
    if (log_enabled(LOG_DEBUG))
        flags |= MHD_USE_ERROR_LOG;
    s->daemon = MHD_start_daemon(
        flags, 0, NULL, NULL, request_step, s, MHD_OPTION_EXTERNAL_LOGGER, log_parser, s,
        MHD_OPTION_STRICT_FOR_CLIENT, 1, MHD_OPTION_CONNECTION_LIMIT,
        s->options.connections_max + LIMIT_HTTP_SPARE_CONNECTIONS + LIMIT_HTTP_ACCEPTS,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)LIMIT_HTTP_CONNECTION_BYTES,
        MHD_OPTION_URI_LOG_CALLBACK, request_begin, s, MHD_OPTION_UNESCAPE_CALLBACK, no_unescape, s,
        MHD_OPTION_NOTIFY_COMPLETED, request_end, s, MHD_OPTION_NOTIFY_CONNECTION,
        connection_notify, s, MHD_OPTION_END);
    if (!s->daemon)
        return err_set(err, ERR_IO, "cannot start libmicrohttpd");
    const union MHD_DaemonInfo *info = MHD_get_daemon_info(s->daemon, MHD_DAEMON_INFO_EPOLL_FD);
    ASSERT(info);
    int code = loop_poll_new(s->loop, info->epoll_fd, on_daemon_ready, s, &s->daemon_poll, err);
    if (code == 0)
        loop_poll_set(s->daemon_poll, POLL_READ);
    return code;
}

static void release(struct http_server *s)
{
    connection_close_lingering(s);
    loop_hook_remove(s->loop, LOOP_LAST, on_turn_end, s);
    loop_poll_free(s->daemon_poll);
    if (s->daemon)
        MHD_stop_daemon(s->daemon);
    connection_close_lingering(s); /* stopping the daemon can make more connections linger */
    response_free_kept(s);
    ASSERT(s->connections == 0);
    loop_poll_free(s->ends_poll);
    if (s->ends_fd >= 0)
        close(s->ends_fd);
    loop_timer_free(s->timer);
    mem_free(s);
}

int http_server_start(struct loop *l, const struct http_server_options *options,
                      struct http_server **out, struct err *err)
{
    ASSERT(options->handle && options->connections_max && options->header_timeout_ms &&
           options->body_timeout_ms && options->idle_timeout_ms);
    struct http_server *s = mem_zalloc(sizeof(*s));
    s->loop = l;
    s->options = *options;
    if (s->options.bodies_max == 0)
        s->options.bodies_max = LIMIT_HTTP_BODIES_BYTES;
    s->listen_fd = s->spare_fd = s->ends_fd = -1;
    s->timer = loop_timer_new(l, connection_deadlines, s);
    s->timer_us = UINT64_MAX;
    s->phase_us[PHASE_IDLE] = s->phase_us[PHASE_KEPT] = options->idle_timeout_ms * UINT64_C(1000);
    s->phase_us[PHASE_DOOR] = LIMIT_HTTP_DOOR_MS * UINT64_C(1000);
    s->phase_us[PHASE_HEAD] = options->header_timeout_ms * UINT64_C(1000);
    s->phase_us[PHASE_BODY] = s->phase_us[PHASE_REPLY] = options->body_timeout_ms * UINT64_C(1000);
    s->phase_us[PHASE_ENDED] = s->phase_us[PHASE_TOLD] = s->phase_us[PHASE_LINGER] =
        s->phase_us[PHASE_LEAVING] = LIMIT_HTTP_LINGER_MS * UINT64_C(1000);
    loop_hook_add(l, LOOP_LAST, on_turn_end, s);
    int code = connection_listen(s, err);
    if (code == 0)
        code = start_daemon(s, err);
    if (code < 0) {
        http_server_quiesce(s);
        release(s);
        return code;
    }
    *out = s;
    return 0;
}

uint16_t http_server_port(const struct http_server *s)
{
    return s->port;
}

void http_server_quiesce(struct http_server *s)
{
    loop_poll_free(s->listen_poll);
    s->listen_poll = NULL;
    if (s->listen_fd >= 0)
        close(s->listen_fd);
    if (s->spare_fd >= 0)
        close(s->spare_fd);
    s->listen_fd = s->spare_fd = -1;
}

unsigned http_server_pending(const struct http_server *s)
{
    return s->pending;
}

bool http_server_sending(const struct http_server *s)
{
    return s->reply_bytes > 0;
}

unsigned http_server_connections(const struct http_server *s)
{
    return s->connections;
}

uint64_t http_server_refused(const struct http_server *s)
{
    return s->refused;
}

void http_server_stop(struct http_server *s)
{
    if (!s)
        return;
    http_server_quiesce(s);
    s->stopping = true;
    request_refuse_handed(s, 503, "the server is shutting down");
    /* libmicrohttpd aborts if it is stopped with a suspended connection. Run it, so that it
     * resumes them all and sends as much as the sockets accept without blocking. */
    for (int i = 0; i < STOP_ROUNDS && (i == 0 || s->left); i++)
        run_daemon(s);
    release(s);
}

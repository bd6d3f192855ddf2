/* The life cycle of the HTTP server; see http_server.h and server_internal.h. */
#include "lib/net/http/http_server.h"

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/net/http/server_internal.h"

/* Resumes the connections that are ready. A connection that becomes ready meanwhile waits for the
 * next iteration. */
static void iteration_begins(void *server)
{
    struct http_server *s = server;
    unsigned count = 0;
    struct http_connection *c;
    TAILQ_FOREACH(c, &s->ready, ready_link)
    count++;
    /* Each loop iteration has a new budget, which the requests that have waited use first. */
    s->decoding = (struct decode_budget){};
    for (; count > 0 && (c = TAILQ_FIRST(&s->ready)) != nullptr; count--) {
        struct connection *connection = c->connection; /* it is not freed within this stage */
        uint64_t began_us = clock_now_us();
        TAILQ_REMOVE(&s->ready, c, ready_link);
        c->ready = false;
        http_connection_resume(c);
        intake_charge(connection, began_us);
    }
}

static void iteration_ends(void *server)
{
    struct http_server *s = server;
    s->iteration_bytes = 0;
    s->decoding = (struct decode_budget){};
}

/* Refuses a connection with the status 429. A TLS client could not read the refusal, so a server
 * that may have some sends none. */
static void refuse_socket(void *server, int fd)
{
    struct http_server *s = server;
    if (s->options.tls || s->options.ports)
        return;
    struct request *r = request_new(s, nullptr, 0, 0);
    r->fd = fd;
    request_refuse(r, 429, http_connections_full, 0, 0);
}

static void set_timeouts(struct http_server *s)
{
    const unsigned ms[PHASES_TIMED] = {
        [PHASE_IDLE] = s->options.idle_timeout_ms, [PHASE_KEPT] = s->options.idle_timeout_ms,
        [PHASE_DOOR] = LIMIT_HTTP_DOOR_MS,         [PHASE_HEAD] = s->options.header_timeout_ms,
        [PHASE_BODY] = s->options.body_timeout_ms, [PHASE_REPLY] = s->options.body_timeout_ms,
        [PHASE_LINGER] = LIMIT_HTTP_LINGER_MS,     [PHASE_LEAVING] = LIMIT_HTTP_LINGER_MS,
    };
    for (int phase = 0; phase < PHASES_TIMED; phase++) {
        ASSERT(ms[phase] > 0);
        s->phase_us[phase] = ms[phase] * UINT64_C(1000);
    }
}

int http_server_start(struct loop *l, const struct http_server_options *options,
                      struct http_server **out, struct err *err)
{
    ASSERT(options->handle && options->connections_max);
    struct http_server *s = mem_zalloc(sizeof(*s));
    struct listener_options listener = {.host = options->host,
                                        .port = options->port,
                                        .accepted = http_connection_accepted,
                                        .refused = refuse_socket,
                                        .self = s};
    s->loop = l;
    s->options = *options;
    intake_init(&s->intake, options->bodies_max);
    s->timer = loop_timer_new(l, http_connection_deadlines, s);
    s->timer_us = UINT64_MAX;
    set_timeouts(s);
    for (int phase = 0; phase < PHASES; phase++)
        TAILQ_INIT(&s->phases[phase]);
    TAILQ_INIT(&s->ready);
    loop_hook_add(l, LOOP_FIRST, iteration_begins, s);
    loop_hook_add(l, LOOP_LAST, iteration_ends, s);
    int code = options->threads ? 0 : io_threads_new(l, 0, &s->own_threads, err);
    if (s->own_threads)
        s->options.threads = s->own_threads;
    listener.threads = s->options.threads;
    if (code == 0 && options->ports)
        code = listeners_open(&s->listeners, l, listener, options->ports, options->port_count,
                              options->role, err);
    else if (code == 0 && !options->shared)
        code = listeners_add(&s->listeners, l, &listener, err);
    if (code != 0) {
        http_server_stop(s);
        return code;
    }
    s->port = s->listeners.count > 0 ? listener_port(s->listeners.list[0]) : 0;
    *out = s;
    return 0;
}

uint16_t http_server_port(const struct http_server *s)
{
    return s->port;
}

void http_server_quiesce(struct http_server *s)
{
    listeners_release(&s->listeners);
    s->quiet = true;
}

unsigned http_server_pending(const struct http_server *s)
{
    return s->pending;
}

unsigned http_server_occupied(const struct http_server *s)
{
    return s->pending + s->streams;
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

static const char shutting_down[] = "the server is shutting down";

/* A request that the handler has not seen is refused, so that its client knows the outcome. */
static void dismiss(struct http_connection *c)
{
    if (c->request && c->request->state != REQUEST_STREAMED)
        request_refuse(c->request, 503, shutting_down, 0, 0);
    http_connection_close(c, false);
}

void http_server_stop(struct http_server *s)
{
    if (!s)
        return;
    http_server_quiesce(s);
    while (!LIST_EMPTY(&s->handed))
        request_refuse(LIST_FIRST(&s->handed), 503, shutting_down, 0, 0);
    for (int phase = 0; s->connections > 0; phase = (phase + 1) % PHASES)
        if (!TAILQ_EMPTY(&s->phases[phase]))
            dismiss(TAILQ_FIRST(&s->phases[phase]));
    io_threads_free(s->own_threads);
    loop_hook_remove(s->loop, LOOP_FIRST, iteration_begins, s);
    loop_hook_remove(s->loop, LOOP_LAST, iteration_ends, s);
    loop_timer_free(s->timer);
    mem_free(s);
}

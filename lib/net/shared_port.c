/* Passes each connection of a port to the server of its protocol; see shared_port.h. */
#include "lib/net/shared_port.h"

#include <bsd/sys/queue.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"
#include "lib/net/intake.h"
#include "lib/net/listener.h"

enum { SPARE_US = 1000000 }; /* a connection that is silent this long may be closed for a new one */

static const char preface[] = "PRI * HTTP/2.0\r\n"; /* its first line; RFC 9113 §3.4 */

struct newcomer {
    TAILQ_ENTRY(newcomer) link;
    struct shared_port *port;
    struct connection *connection;
    size_t len;
    uint8_t first[sizeof(preface) - 1];
};

struct shared_port {
    struct loop *loop;
    struct shared_port_options options;
    struct listeners listeners;
    struct loop_timer *timer;
    TAILQ_HEAD(, newcomer) newcomers; /* oldest first */
    unsigned count;
};

static void forget(struct newcomer *n)
{
    TAILQ_REMOVE(&n->port->newcomers, n, link);
    n->port->count--;
    mem_free(n);
}

static void dismiss(struct newcomer *n)
{
    connection_close(n->connection, false);
    forget(n);
}

/* The connection's window keeps the input within `first`. */
static void on_input(void *newcomer, struct slice bytes)
{
    struct newcomer *n = newcomer;
    const struct shared_port_options *o = &n->port->options;
    const struct port *rules = connection_port(n->connection);
    memcpy(n->first + n->len, bytes.data, bytes.len);
    n->len += bytes.len;
    if (memcmp(n->first, preface, n->len) != 0)
        http_server_adopt(o->http, n->connection, slice_of(n->first, n->len));
    else if (n->len < sizeof(n->first) || o->held)
        return;
    else if (rules && !rules->grpc)
        connection_close(n->connection, false);
    else
        grpc_server_adopt(o->grpc, n->connection, slice_of(n->first, n->len));
    forget(n);
}

void shared_port_release(struct shared_port *p)
{
    struct newcomer *n, *next;
    p->options.held = false;
    TAILQ_FOREACH_SAFE(n, &p->newcomers, link, next)
    if (n->len == sizeof(n->first))
        on_input(n, slice_str(""));
}

static void on_ended(void *newcomer, bool)
{
    dismiss(newcomer);
}

/* Closes the oldest connection if it has waited for `wait_us`, and returns whether it did. */
static bool dismiss_after(struct shared_port *p, uint64_t wait_us)
{
    struct newcomer *n = TAILQ_FIRST(&p->newcomers);
    if (!n || connection_age_us(n->connection) < wait_us)
        return false;
    dismiss(n);
    return true;
}

static void check_deadlines(void *port)
{
    struct shared_port *p = port;
    uint64_t timeout_us = p->options.timeout_ms * UINT64_C(1000);
    while (dismiss_after(p, timeout_us))
        continue;
    const struct newcomer *n = TAILQ_FIRST(&p->newcomers);
    if (n)
        loop_timer_at(p->timer,
                      loop_now_us(p->loop) + timeout_us - connection_age_us(n->connection));
}

static bool make_place(struct shared_port *p, unsigned open)
{
    const struct shared_port_options *o = &p->options;
    return intake_has_place(open, o->connections_max, BUDGET_CONNECTION) ||
           dismiss_after(p, SPARE_US) || http_server_evict(o->http) || grpc_server_evict(o->grpc);
}

static void on_accepted(void *port, int fd, struct port *rules)
{
    /* Nothing is sent before a server has the connection, so there is no `sent`. */
    static const struct connection_protocol protocol = {
        .name = "http/1.1,h2", .input = on_input, .ended = on_ended};
    struct shared_port *p = port;
    const struct shared_port_options *o = &p->options;
    unsigned open = p->count + grpc_server_connections(o->grpc) + http_server_connections(o->http);
    bool guest = !make_place(p, open);
    if (guest && (open >= o->connections_max || !intake_make_guest_place(o->threads))) {
        limit_hit(open >= o->connections_max ? HIT_CONNECTIONS : HIT_CONNECTION_MEMORY);
        close(fd);
        return;
    }
    struct newcomer *n = mem_zalloc(sizeof(*n));
    n->port = p;
    n->connection = connection_new(o->threads, fd, rules ? rules->tls : o->tls, &protocol, n);
    connection_set_port(n->connection, rules);
    if (guest)
        intake_guest(n->connection);
    connection_window(n->connection, sizeof(n->first));
    TAILQ_INSERT_TAIL(&p->newcomers, n, link);
    if (++p->count == 1)
        check_deadlines(p);
}

int shared_port_new(struct loop *l, const struct shared_port_options *options,
                    struct shared_port **out, struct err *err)
{
    struct shared_port *p = mem_zalloc(sizeof(*p));
    const struct listener_options listener = {.host = options->host,
                                              .port = options->port,
                                              .threads = options->threads,
                                              .accepted = on_accepted,
                                              .self = p};
    p->loop = l;
    p->options = *options;
    p->timer = loop_timer_new(l, check_deadlines, p);
    TAILQ_INIT(&p->newcomers);
    int code = options->ports ? listeners_open(&p->listeners, l, listener, options->ports,
                                               options->port_count, PORT_CLIENTS, err)
                              : listeners_add(&p->listeners, l, &listener, err);
    if (code == 0)
        *out = p;
    else
        shared_port_free(p);
    return code;
}

unsigned shared_port_undecided(const struct shared_port *p)
{
    return p->count;
}

void shared_port_free(struct shared_port *p)
{
    if (!p)
        return;
    listeners_release(&p->listeners);
    while (dismiss_after(p, 0))
        continue;
    loop_timer_free(p->timer);
    mem_free(p);
}

unsigned shared_port_occupied(const struct shared_port *p)
{
    return p ? grpc_server_occupied(p->options.grpc) + http_server_occupied(p->options.http) : 0;
}

bool shared_port_admits(const struct shared_port *p, enum occupant who, bool is_counted)
{
    if (!p || shared_port_occupied(p) - is_counted < occupancy_max(who, p->options.connections_max))
        return true;
    limit_hit(HIT_LASTING_CALLS);
    return false;
}

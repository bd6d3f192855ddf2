/*
 * One port for a gRPC server and an HTTP/1.1 server. A connection whose first bytes are the preface
 * of HTTP/2 goes to the former, and any other to the latter.
 *
 * With TLS, ALPN selects HTTP/1.1 if the client offers it. General HTTP clients offer both protocols,
 * and would otherwise send their requests to the gRPC server; gRPC clients offer only HTTP/2.
 */
#ifndef RAFTKV_NET_SHARED_PORT_H
#define RAFTKV_NET_SHARED_PORT_H

#include "lib/net/grpc/grpc_server.h"
#include "lib/net/http/http_server.h"
#include "lib/net/occupancy.h"

struct shared_port_options {
    struct io_threads *threads;
    struct tls *tls; /* as in struct http_server_options */
    const char *host;
    uint16_t port;
    /* If set, it listens on those of these ports that are for clients, in place of the three fields above. */
    struct port *ports;
    unsigned port_count;
    bool held; /* connections for gRPC wait until shared_port_release, or until `timeout_ms` */
    /* The limit for both servers together. At the limit, a new connection replaces a silent or idle
     * one, or is closed unread. */
    unsigned connections_max;
    unsigned timeout_ms; /* for the TLS handshake and the first bytes */
    /* These must have the option `shared`, and outlive the port. */
    struct grpc_server *grpc;
    struct http_server *http;
};

struct shared_port;
int shared_port_new(struct loop *l, const struct shared_port_options *options,
                    struct shared_port **out, struct err *err);
void shared_port_release(struct shared_port *p);
/* Returns the number of connections that no server has yet. */
unsigned shared_port_undecided(const struct shared_port *p);
/* Stops listening, and closes those connections. `p` may be NULL. */
void shared_port_free(struct shared_port *p);
/* Returns the connections of both servers that cannot give way to a new one. `p` may be NULL. */
unsigned shared_port_occupied(const struct shared_port *p);
/* Returns whether a call may occupy its connection. The call of an HTTP request has been counted already. */
bool shared_port_admits(const struct shared_port *p, enum occupant who, bool is_counted);

#endif

/*
 * A port of raftkv-etcd, which listens on several addresses with different rules. Each request names the
 * port on which it has arrived. The requests of raftkv-node name none, because its ports have the same rules.
 */
#ifndef RAFTKV_NET_PORT_H
#define RAFTKV_NET_PORT_H

#include <stdint.h>

struct tls;

enum { PORTS_MAX = 32, PORT_HOST_BYTES = 108 /* the size of sun_path */ };

enum port_role { PORT_PEERS, PORT_CLIENTS, PORT_METRICS };

struct port {
    enum port_role role;
    char host[PORT_HOST_BYTES];   /* a numeric address; a wildcard stands for both IPv4 and IPv6 */
    uint16_t number;              /* 0 stands for any free one, until the port is opened */
    bool is_socket;               /* it is a Unix socket, and `host` is its path */
    bool plain, encrypted;        /* it has an http URL, an https URL, or both */
    bool grpc, http;              /* the protocols of etcd's API that it serves */
    bool locates;                 /* it applies tls_peer_locate to each certificate */
    struct tls *tls;              /* set by the node if the port is `encrypted` */
    uint64_t bytes_in, bytes_out; /* of the bodies of HTTP requests and replies; loop thread only */
};

#endif

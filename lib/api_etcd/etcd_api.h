/* The front end for etcd's v3 API: gRPC and its JSON gateway on one port. Loop thread only. */
#ifndef RAFTKV_API_ETCD_ETCD_API_H
#define RAFTKV_API_ETCD_ETCD_API_H

#include "lib/server/server.h"

struct etcd_api;
struct http_api;
struct io_threads;
struct tls;

/* What raftkv-etcd lets its user choose. */
struct etcd_api_settings {
    uint32_t txn_ops, request_bytes;
    uint64_t progress_ms; /* between the notifications of a watch; 0: as in the other protocols */
    bool gateway;
    bool timed_calls; /* the metrics include the durations of calls */
};

struct etcd_api_options {
    const struct etcd_api_settings *settings; /* NULL: etcd's defaults */
    /* If set, it listens on those of these ports that are not for peers, in place of the next fields. */
    struct port *ports;
    unsigned port_count;
    struct tls *tls; /* NULL: none */
    struct io_threads *threads;
    const char *host;
    uint16_t port;
    unsigned connections_max;
    uint64_t election_timeout_ms;
    /* Its rules for Host and Origin apply to the gateway too. It gets the other requests on client ports. */
    struct http_api *http;
};

int etcd_api_listen(struct loop *loop, struct server *server,
                    const struct etcd_api_options *options, struct etcd_api **out, struct err *err);
unsigned etcd_api_connections(const struct etcd_api *api);
unsigned etcd_api_occupied(const struct etcd_api *api); /* see shared_port_occupied */
/* See `etcd_calls` in struct server_host. */
bool etcd_api_calls(const struct etcd_api *api, size_t *at, struct server_etcd_calls *out);

/* Stops accepting connections, and ends all streams and waits. Other calls are still answered. */
void etcd_api_quiesce(struct etcd_api *api);
/* Call this in each iteration of the loop. It quiesces the port once the node has been removed. */
void etcd_api_iterate(struct etcd_api *api);
/* Lets in the gRPC connections of `ports`. Until then they wait, so that clients prefer other members. */
void etcd_api_open(struct etcd_api *api);
bool etcd_api_answering(const struct etcd_api *api); /* responses remain to be sent */
/* Closes all connections. `api` may be NULL, here and below. */
void etcd_api_stop(struct etcd_api *api);
/* The server must have ended all calls. */
void etcd_api_free(struct etcd_api *api);

#endif

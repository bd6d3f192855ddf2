/*
 * The HTTP front end. It decodes requests into typed calls, encodes their responses, and routes
 * the requests for the tables that the member and the page have mounted. Loop thread only.
 */
#ifndef RAFTKV_API_HTTP_HTTP_API_H
#define RAFTKV_API_HTTP_HTTP_API_H

#include "lib/net/http/http_route.h"
#include "lib/server/server.h"

enum { HTTP_API_HOSTS_MAX = 32 };

struct http_api_options {
    struct tls *tls; /* NULL: none */
    struct io_threads *threads;
    const char *host;
    uint16_t port;
    unsigned connections_max;
    const char *advertise;            /* this node's advertised URL */
    const char *const *allowed_hosts; /* other names that a Host header may have; borrowed */
    uint32_t allowed_host_count;
    /* In raftkv-etcd it listens on those of these ports that are for peers, in place of the first fields. */
    struct port *ports;
    unsigned port_count;
    const char *host_whitelist; /* see origin.c */
    const char *client_urls;    /* the advertised ones, separated by commas; may be NULL */
};

struct http_api;

struct http_api *http_api_new(struct loop *loop, struct server *server,
                              const struct http_api_options *options);
/* Adds routes. The description is copied, and its table is borrowed. */
void http_api_mount(struct http_api *api, const struct http_routes *routes);
int http_api_listen(struct http_api *api, struct err *err);
/* Sets the callbacks and `self` with which another server can pass requests to this front end. */
void http_api_callbacks(struct http_api *api, struct http_server_options *options);
struct http_server *http_api_listener(const struct http_api *api); /* NULL until it listens */
/* Returns the link that forwards requests to the leader as HTTP requests, through `link`. */
struct server_link http_api_link(struct http_api *api, struct link link);
/* Returns ERR_FORBIDDEN if the sender may be a foreign web page. Call this before a reply
 * reveals anything. */
int origin_check(const struct http_api *api, const struct http_request *r, struct err *err);
/* The same for a route of etcd's API. */
int origin_check_etcd(const struct http_api *api, const struct http_request *r, struct err *err);
#define PROMETHEUS_TYPE "text/plain; version=0.0.4; charset=utf-8"
void prometheus_encode(const struct api_sample *samples, size_t count, struct buf *out);
/* Stops accepting connections, and ends the requests that are being relayed. */
void http_api_quiesce(struct http_api *api);
/* Closes all connections. The server must have ended its calls. */
void http_api_free(struct http_api *api);

#endif

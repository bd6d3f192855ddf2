/*
 * etcd's JSON gateway, which serves the same methods as gRPC over HTTP/1.1.
 *
 *   gateway.c           finds the route of a request and checks its headers
 *   health_probes.c     the routes for monitoring
 *   gateway_upgrade.c   credentials, and the handshake of a WebSocket
 *   gateway_exchange.c  the transport of an exchange, in a body or over a WebSocket
 *   gateway_error.c     the forms of errors
 */
#ifndef RAFTKV_API_ETCD_GATEWAY_INTERNAL_H
#define RAFTKV_API_ETCD_GATEWAY_INTERNAL_H

#include "lib/api_etcd/exchange_internal.h"
#include "lib/net/http/http_server.h"

enum {
    GATEWAY_REQUESTS_MAX = 1024,      /* in the body of a duplex call */
    GATEWAY_VALUES_MAX = 100000,      /* twice what the largest Txn needs */
    GATEWAY_MESSAGE_BYTES = 64 << 10, /* from a WebSocket; its requests have at most two keys */
    GATEWAY_RESPONSE_BYTES = 1 << 30, /* of JSON for one message */
    /* A larger response to Range is translated over several iterations of the loop, this much in each, so
     * that it does not delay heartbeats. */
    GATEWAY_STEP_BYTES = 1 << 20,
    GATEWAY_TRANSLATING_BYTES = 256 << 20, /* of all such responses, unless there is only one */
};

/* ---- health_probes.c ---- */

struct health_probe {
    const char *path;
    unsigned access;
    bool also_native; /* RaftKV's own API has this path too, with another answer */
    void (*serve)(struct etcd_api *api, struct http_request *r);
};

const struct health_probe *health_probe_at(
    const struct http_request *r); /* NULL if the path has none */

/* ---- gateway_exchange.c ---- */

/* Translates the body of a request that has passed all checks, and calls the method. */
void gateway_call(struct etcd_api *api, const struct etcd_method *method, struct http_request *r);
/* Answers a request that was passed to gateway_call and is still waiting when the server stops. */
void gateway_abandon(struct http_request *r);

/* ---- gateway_error.c ---- */

struct gateway_error {
    enum grpc_status status;
    const char *text;
    int http_status;           /* 0: the one that corresponds to `status` */
    bool of_stream;            /* it has the form of the last line of a stream */
    bool close;                /* the connection ends */
    struct http_header header; /* a further one, unless its name is NULL */
};

/* Initialises `out` with the body or line that reports the error. */
void gateway_error_line(const struct gateway_error *e, struct buf *out);
void gateway_error_reply(struct http_request *r, const struct gateway_error *e);

/* ---- gateway_upgrade.c ---- */

struct gateway_proof {
    char text[128]; /* more than any token needs */
};

/* Returns the request's credentials, which may lie in `space`, or NULL. */
const char *gateway_proof(const struct http_request *r, struct gateway_proof *space);
bool gateway_wants_socket(const struct http_request *r);
bool gateway_upgrade_refused(const struct http_request *r,
                             struct gateway_error *e); /* then sets `e` */
bool gateway_upgrade(struct http_request *r,
                     const struct http_stream *stream); /* like http_stream_begin */

#endif

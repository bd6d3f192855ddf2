/*
 * One call of etcd's API, whether it has arrived as gRPC or through the JSON gateway. Handlers see
 * only Protocol Buffers messages; the gateway translates them from and to JSON. Everything here runs
 * on the loop's thread.
 */
#ifndef RAFTKV_API_ETCD_EXCHANGE_INTERNAL_H
#define RAFTKV_API_ETCD_EXCHANGE_INTERNAL_H

#include "lib/net/grpc_server.h"
#include "lib/net/protobuf.h"
#include "lib/server/server.h"

struct etcd_exchange;

/* What all calls of a port share. */
struct etcd_api {
    struct loop *loop;
    struct server *server;
};

/* ---- methods (methods.c) ---- */

enum etcd_shape {
    ETCD_UNARY,
    ETCD_WAITS,   /* unary, but it may wait for as long as its client wants */
    ETCD_STREAMS, /* one request, and any number of responses */
    ETCD_DUPLEX,  /* any number of both; `serve` gets no request */
};

struct etcd_method {
    const char *name; /* "/etcdserverpb.KV/Range" */
    /* In the gateway, below /v3/: "kv/range". The second is an older spelling, or NULL. */
    const char *paths[2];
    const struct protobuf_message *request, *response;
    enum etcd_shape shape;
    /* It must end the exchange, now or later. In a unary call the request stays valid until then, and
     * otherwise only until this returns. */
    void (*serve)(struct etcd_exchange *x, struct slice request);
    const char *instead; /* if `serve` is NULL: the rest of the message of Unimplemented */
};

/* ---- exchanges (exchange.c) ---- */

/* The callbacks of a call that is not ETCD_UNARY. None is called from within a function of this
 * header, or after the exchange has ended. All but `left` may be NULL. */
struct etcd_follower {
    void (*request)(struct etcd_exchange *x, struct slice request); /* valid during the call */
    void (*half_closed)(struct etcd_exchange *x);                   /* no more requests follow */
    void (*drained)(struct etcd_exchange *x); /* etcd_buffered is 0 again; must not send or end */
    /* The client has gone, the node is stopping, or the call requires a leader and the node has lost
     * it. The transport tells the client. The handler must end the exchange, now or later, and what it
     * sends from now on is discarded. */
    void (*left)(struct etcd_exchange *x);
};

/* What grpc.c and gateway.c provide. The functions of the same names below describe them. */
struct etcd_transport {
    void (*end)(struct etcd_exchange *x, enum grpc_status status, const char *text,
                struct buf *response);
    void (*send)(struct etcd_exchange *x, struct buf *response);
    size_t (*buffered)(const struct etcd_exchange *x);
    void (*hold)(struct etcd_exchange *x, bool held);
    bool (*gone)(const struct etcd_exchange *x);
    bool json;
};

struct etcd_exchange {
    struct etcd_api *api;
    const struct etcd_method *method;
    const struct etcd_transport *transport;
    uint64_t received_us;
    uint64_t timeout_ms; /* the client's deadline; 0: none */
    bool needs_leader;   /* the metadata hasleader */
    struct api_caller caller;
    /* Unless the call is ETCD_UNARY, `serve` sets this or ends the exchange. */
    const struct etcd_follower *follower;
    void *handler; /* for the handler's use */
};

/* A transport calls this once it has filled in the exchange. It applies the checks that all methods
 * share, and calls `serve`. */
void etcd_dispatch(struct etcd_exchange *x, struct slice request);

/* These end the exchange and free it. `response` is released. A stream ends without one. */
void etcd_reply(struct etcd_exchange *x, struct buf *response);
void etcd_fail(struct etcd_exchange *x, enum grpc_status status, const char *text);
/* Queues a message of a stream and releases it. The handler bounds its output with etcd_buffered. */
void etcd_send(struct etcd_exchange *x, struct buf *response);
size_t etcd_buffered(const struct etcd_exchange *x);
/* While a duplex call is held, no request is delivered, and flow control stops the client. */
void etcd_hold(struct etcd_exchange *x, bool held);
bool etcd_gone(const struct etcd_exchange *x);

/* Prepares a call to the server on behalf of the exchange's client. Every such call must begin here,
 * because this sets the caller and etcd's limits. The timeout of a unary call follows the client's
 * deadline. */
void etcd_call_init(struct api_call *call, const struct etcd_exchange *x, enum api_op op,
                    const struct api_responder *responder);
/* Appends the ResponseHeader, which is field 1 of every response. */
int etcd_header(const struct etcd_api *api, kv_version revision, struct buf *out);
uint64_t etcd_member_id(raft_id id); /* never 0 for a member */

/* ---- errors (errors.c) ---- */

/* Returns etcd's status for an error of the server, and sets `*text` to etcd's text for it or, if etcd
 * has no such error, to the error's own message. */
enum grpc_status etcd_status_of(const struct api_error *e, const char **text);
void etcd_fail_error(struct etcd_exchange *x, const struct api_error *e);

#endif

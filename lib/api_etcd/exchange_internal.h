/*
 * One call of etcd's API, whether it has arrived as gRPC or through the JSON gateway. Handlers see
 * only Protocol Buffers messages; the gateway translates them from and to JSON. Everything here runs
 * on the loop's thread.
 */
#ifndef RAFTKV_API_ETCD_EXCHANGE_INTERNAL_H
#define RAFTKV_API_ETCD_EXCHANGE_INTERNAL_H

#include <bsd/sys/queue.h>

#include "lib/api_etcd/etcd_api.h"
#include "lib/api_etcd/methods.h"
#include "lib/base/version.h"
#include "lib/net/grpc/grpc_server.h"
#include "lib/net/grpc/protobuf.h"
#include "lib/net/http/http_server.h"
#include "lib/server/server.h"

struct etcd_exchange;
struct http_api;

enum {
    /* As in etcd, a message may exceed the limit on writes by 512 KiB. A write of such a size gets
     * etcd's own error from its handler. */
    ETCD_OVERHEAD_BYTES = 512 << 10,
    ETCD_METHODS_MAX = 64,
};

LIST_HEAD(etcd_exchanges, etcd_exchange);

enum { ETCD_DURATION_EDGES = 11 };

/* What metrics.c counts. The rows are those of the table of methods. */
struct etcd_metrics {
    uint64_t started[ETCD_METHODS_MAX];
    uint64_t durations[ETCD_METHODS_MAX][ETCD_DURATION_EDGES + 1], sum_us[ETCD_METHODS_MAX];
    uint64_t grpc_bytes_in, grpc_bytes_out;
    uint64_t leader_changes;
    raft_term led_term; /* the last one in which a leader was known */
};

/* What all calls of a port share. */
struct etcd_api {
    struct loop *loop;
    struct server *server;
    const struct http_api *http;       /* for origin_check */
    struct http_server_options native; /* its callbacks */
    struct etcd_api_settings settings;
    size_t message_bytes; /* the limit on a request of any kind */
    struct etcd_metrics meters;
    LIST_HEAD(, etcd_task) paused; /* belongs to task.c */
    size_t translating_bytes;      /* belongs to gateway_exchange.c */

    struct etcd_watches *watches; /* what the Watch streams share; NULL while there is none */

    /* The remaining fields belong to exchange.c and listen.c. */
    struct shared_port *port;
    struct grpc_server *grpc;
    struct http_server *gateway;
    /* The calls that are not ETCD_UNARY, until they are left. Streams that require a leader are in
     * `led`, and the timer runs while there are any. */
    struct etcd_exchanges led, lasting;
    struct etcd_exchanges postponed; /* unary calls that wait for a leader */
    struct loop_timer *leader_timer;
    uint64_t election_timeout_us;
    uint64_t leaderless_us; /* when the timer first found no leader; 0: there is one */
    bool quiet;             /* the node is stopping */
    /* The calls that have ended. The last row in use counts those of unknown methods. */
    uint64_t calls[ETCD_METHODS_MAX][GRPC_STATUSES];
    /* These belong to metrics.c: the operations that have succeeded, also within transactions, and the probes. */
    uint64_t operations[TXN_KINDS], leases_granted, health_successes, health_failures;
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
    /* Tells the client, unless it is gone, and frees the exchange. `response` may be NULL. */
    void (*end)(struct etcd_exchange *x, enum grpc_status status, const char *text,
                struct buf *response);
    /* Tells the client of an error now. The exchange stays, and only `end` is called afterwards. */
    void (*cut)(struct etcd_exchange *x, enum grpc_status status, const char *text);
    void (*abort)(struct etcd_exchange *x); /* the same, but it discards the queued output */
    void (*send)(struct etcd_exchange *x, struct buf *response);
    void (*send_series)(struct etcd_exchange *x, struct slice series);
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

    /* These belong to exchange.c. */
    LIST_ENTRY(etcd_exchange) link;
    bool started, listed, left;
    kv_version password;      /* of a duplex call; see server_still_admits */
    struct slice request;     /* of a unary call */
    struct loop_timer *again; /* while it is postponed */
    uint64_t postponed_ms;    /* the time from the call's arrival until its latest attempt */
};

/* Sets the caller's address and credentials. `proof` is what the client has sent as its token or as
 * Authorization, or NULL. */
void etcd_identify(struct etcd_exchange *x, const struct server_visitor *visitor,
                   const char *proof);
/* A transport calls this once it has zeroed and filled in the exchange, and the client has passed
 * server_gate. It applies the checks that all methods share, and calls `serve`. */
void etcd_dispatch(struct etcd_exchange *x, struct slice request);
/* A transport may call this first if the request is still to come, so that a stop ends the call. It has set
 * the follower. */
void etcd_await_request(struct etcd_exchange *x);
/* A transport calls this when the client of a call that is not ETCD_UNARY has gone. It calls the
 * follower's `left` unless that has been done, so the exchange may be freed when it returns. */
void etcd_left(struct etcd_exchange *x);
/* A transport ends a duplex call once this is false. Nothing else checks one that is idle. */
bool etcd_admitted(const struct etcd_exchange *x);
/* Counts a call that a transport has refused without an exchange. `method` may be NULL. */
void etcd_count(struct etcd_api *api, const struct etcd_method *method, enum grpc_status status);

/* These end the exchange and free it. `response` is released. A stream ends without one. */
void etcd_reply(struct etcd_exchange *x, struct buf *response);
void etcd_fail(struct etcd_exchange *x, enum grpc_status status, const char *text);
/* Ends a stream whose client has stalled, and discards the output that it has not read. */
void etcd_abort(struct etcd_exchange *x);
/* Queues a message of a stream and releases it. The handler bounds its output with etcd_buffered. */
void etcd_send(struct etcd_exchange *x, struct buf *response);
/* The same for several small messages, which share one write; see grpc_series_open. */
void etcd_send_series(struct etcd_exchange *x, struct slice series);
size_t etcd_buffered(const struct etcd_exchange *x);
/* While a duplex call is held, no request is delivered, and flow control stops the client. */
void etcd_hold(struct etcd_exchange *x, bool held);
bool etcd_gone(const struct etcd_exchange *x);

/* Prepares a call to the server on behalf of the exchange's client. Every such call must begin here,
 * because this sets the caller and etcd's limits. The timeout of a unary call follows the client's
 * deadline. */
void etcd_call_init(struct api_call *call, struct etcd_exchange *x, enum api_op op,
                    const struct api_responder *responder);
/* Appends the ResponseHeader, which is field 1 of every response. */
int etcd_header(struct etcd_api *api, kv_version revision, struct buf *out);
uint64_t etcd_member_id(raft_id id); /* never 0 for a member */

/* If a unary call has failed without effect for want of a leader, or a write because the leader is busy,
 * arranges for it to be served again and returns true. Its handler must then let go of the exchange as
 * if it had ended. */
bool etcd_postpone(struct etcd_exchange *x, const struct api_error *e);
/* The timer's callback, which ends the streams that require a leader if there is none. */
void etcd_check_leader(void *api);
/* Ends all calls that are not ETCD_UNARY, and refuses further ones. */
void etcd_quiesce(struct etcd_api *api);
/* Ends the tasks (task.c) that are between two steps. `quiet` must be set. */
void etcd_tasks_stop(struct etcd_api *api);

/* ---- metrics with etcd's names (metrics.c) ---- */

void etcd_metrics_time(struct etcd_metrics *m, size_t row, uint64_t us);
void etcd_metrics_write(const struct etcd_api *api,
                        struct buf *out); /* in Prometheus' text format */

/* ---- transports ---- */

/* These set the callbacks and `self` of the two servers that share the port. */
void etcd_grpc_callbacks(struct etcd_api *api, struct grpc_server_options *options);
void etcd_gateway_callbacks(struct etcd_api *api, struct http_server_options *options);

/* ---- errors (errors.c) ---- */

/* Returns etcd's status for an error of the server, and sets `*text` to etcd's text for it or, if etcd
 * has no such error, to the error's own message. */
enum grpc_status etcd_status_of(const struct api_error *e, const char **text);
/* The same for an error of a call that was made for the exchange, which may concern its caller. */
enum grpc_status etcd_status_for(const struct etcd_exchange *x, const struct api_error *e,
                                 const char **text);
/* Ends the exchange for its handler. See also etcd_postpone. */
void etcd_fail_error(struct etcd_exchange *x, const struct api_error *e);

#endif

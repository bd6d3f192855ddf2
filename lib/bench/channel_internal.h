/*
 * A channel sends one thread's requests to the nodes. Plain HTTP goes through lane_internal.h. For
 * host names, TLS, gRPC and streams it uses libcurl's multi socket interface on epoll, and repeats as little setup
 * as possible for each request: every client keeps its own easy handle.
 *
 * The client and loop of lib/net are not used, because their timers have a resolution of one
 * millisecond, which would show in the latencies of an open loop, and because they set up a
 * handle for each call.
 *
 * No request is sent twice. By default libcurl resends a request when a reused connection dies
 * before the response, which would hide the first attempt. Redirects, proxies and Expect are
 * disabled.
 */
#ifndef RAFTKV_BENCH_CHANNEL_INTERNAL_H
#define RAFTKV_BENCH_CHANNEL_INTERNAL_H

#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/limits.h"

struct channel;
struct channel_call; /* belongs to one client, and has one request at a time */

enum channel_method { CHANNEL_GET, CHANNEL_PUT, CHANNEL_DELETE, CHANNEL_POST };

struct channel_request {
    enum channel_method method;
    const char *node;      /* SCHEME://HOST:PORT; copied */
    const char *target;    /* path and query; copied */
    struct slice body;     /* body of a PUT or POST; borrowed until the response */
    const char *condition; /* a header such as "If-Match: \"7\"", or NULL; copied */
    const char *cluster;   /* replaces the channel's cluster id, unless it is NULL; copied */
    bool relayed; /* the node may forward it to another shard, as it may a stream or a gRPC call */
};

struct channel_reply {
    /* 0 if a response arrived; otherwise ERR_UNREACHABLE, ERR_TIMEOUT, or ERR_UNKNOWN if the
     * connection was closed or reset. */
    int code;
    bool sent;               /* false only if no byte of the request was sent */
    const char *tls_failure; /* the cause and cure of a failed TLS handshake, or NULL */
    int status;
    struct slice body;
    bool from_node;         /* the response has a RaftKV-Node header */
    int grpc_status;        /* -1 if the response has none */
    char grpc_message[128]; /* its beginning */
    bool has_version, has_index;
    uint64_t version, index;
    char node[LIMIT_NAME_BYTES + 1],
        leader[LIMIT_NAME_BYTES + 1]; /* empty if the response names none */
};

typedef void channel_done(void *owner, const struct channel_reply *reply);

struct channel_options {
    unsigned connections; /* maximum number of connections */
    uint32_t timeout_ms;
    bool grpc; /* the requests are gRPC calls, whose bodies the caller frames */
    /* The cluster id to send with each request; copied. None is sent if this is NULL or empty. */
    const char *cluster;
    const char *authorization; /* a whole header, or NULL or empty for none; borrowed */
    channel_done *done;        /* called from channel_iterate for every finished request */
};

int channel_new(const struct channel_options *options, struct channel **out, struct err *err);
void channel_free(struct channel *c); /* also frees its calls, and drops requests in flight */
/* Allows the number of connections to each of this many clusters, because a client keeps changing between them. */
void channel_set_clusters(struct channel *c, unsigned count);
struct channel_call *channel_call_new(struct channel *c, void *owner);
/* Makes a call whose response has no time limit, and is passed to `bytes` as it arrives. It ends with
 * its own `done`, and does not count as pending. */
typedef void channel_bytes(void *owner, struct slice bytes);
struct channel_call *channel_stream_new(struct channel *c, void *owner, channel_bytes *bytes,
                                        channel_done *done);
void channel_send(struct channel_call *call, const struct channel_request *request);
unsigned channel_pending(const struct channel *c);
/* Sends pending requests, waits for events until `until_us` at the latest (CLOCK_BOOTTIME; 0
 * does not wait), and calls `done` for the finished requests. */
void channel_iterate(struct channel *c, uint64_t until_us);

#endif

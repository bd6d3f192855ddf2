/*
 * A gRPC server: HTTP/2 on its own port and on the caller's event loop. nghttp2
 * reads and writes the frames. The handler decodes and encodes the messages.
 *
 * Use it only on the loop's thread. A call is passed to the handler when its request is
 * complete, and ends with grpc_reply. For a streaming call, the handler first calls grpc_keep
 * and then sends messages with grpc_send. A call with streamed requests is passed to the handler
 * as soon as its headers have arrived, and its messages follow through struct grpc_flow. grpc_gone reports that the client has disconnected or
 * cancelled the call; replies to such a call are discarded.
 *
 * If there is no memory for a response while the client is still reading earlier ones, the response
 * is discarded, and the call is passed to the handler again when memory is available. The answer to
 * a write must therefore be `final`, and its handler checks with grpc_fits before it makes it large.
 *
 * Requests may be compressed with gzip. The handler gets them inflated, and the limits apply to both
 * forms. Responses are never compressed.
 *
 * The server limits connections, calls per connection, headers, message size, buffered bytes in
 * both directions, bursts of resets and settings, and the time for which a connection may be
 * idle or not read. A call that exceeds a limit ends with RESOURCE_EXHAUSTED or UNAVAILABLE,
 * never with a status that leaves its outcome unknown.
 */
#ifndef RAFTKV_NET_GRPC_SERVER_H
#define RAFTKV_NET_GRPC_SERVER_H

#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/net/loop.h"

struct connection;
struct io_threads;
struct port;
struct tls;
struct tls_peer;

/* https://grpc.github.io/grpc/core/md_doc_statuscodes.html */
enum grpc_status {
    GRPC_OK = 0,
    GRPC_CANCELLED = 1,
    GRPC_UNKNOWN = 2,
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_DEADLINE_EXCEEDED = 4,
    GRPC_NOT_FOUND = 5,
    GRPC_ALREADY_EXISTS = 6,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_FAILED_PRECONDITION = 9,
    GRPC_ABORTED = 10,
    GRPC_OUT_OF_RANGE = 11,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_INTERNAL = 13,
    GRPC_UNAVAILABLE = 14,
    GRPC_UNAUTHENTICATED = 16,
};
enum { GRPC_STATUSES = GRPC_UNAUTHENTICATED + 1 };

const char *grpc_status_name(enum grpc_status status); /* such as "NotFound" */
/* Parses a grpc-timeout such as "100m": at most eight digits and a unit. Returns 0 if it is
 * invalid. */
uint64_t grpc_timeout_us(const char *text, size_t len);

enum { GRPC_METADATA_MAX = 4, GRPC_METADATA_BYTES = 2048 };

struct grpc_call {
    const char *method;   /* "/package.Service/Method" */
    struct slice message; /* the request; valid until grpc_reply or grpc_keep */
    uint64_t received_us; /* CLOCK_BOOTTIME */
    uint64_t timeout_us;  /* the client's grpc-timeout; 0: none */
    const char *cluster;  /* the metadata raftkv-cluster, possibly truncated; NULL: none */
    /* The first value of each name in the server's option `metadata`, or NULL. */
    char *metadata[GRPC_METADATA_MAX];
    /* The metadata of these names, or NULL. One that is repeated is "", which proves nothing. */
    char *authorization, *token;
    uint8_t address[16];     /* the client's: IPv6, or IPv4 mapped to it */
    const struct port *port; /* NULL in raftkv-node */
    bool encrypted;          /* the call arrived over TLS */
    struct tls_peer *peer;   /* the client's certificate, or NULL; valid inside callbacks only */
    void *user;              /* for the handler's use */
};

/* A trailer that accompanies the status. Characters other than printable ASCII become '?'.
 * The values of all trailers together are truncated to GRPC_TRAILER_BYTES. */
enum { GRPC_TRAILER_BYTES = 1280 };
struct grpc_trailer {
    const char *name, *value;
};

struct grpc_answer {
    enum grpc_status status;
    const char *message; /* human-readable; NULL: none */
    /* the response if the status is GRPC_OK; released by grpc_reply; may be NULL */
    struct buf *body;
    const struct grpc_trailer *trailers;
    size_t trailer_count;
    bool final; /* the response is sent whether or not it fits */
};

void grpc_reply(struct grpc_call *call, const struct grpc_answer *answer);
/* Returns whether grpc_reply would accept a response of this size now. */
bool grpc_fits(const struct grpc_call *call, size_t bytes);
/* Keeps a streaming call open for as long as its client wants. If too many are open, refuses the
 * call and returns false. */
bool grpc_keep(struct grpc_call *call);
/* Does the same, but the request stays valid until grpc_reply. */
bool grpc_keep_with_request(struct grpc_call *call);
/* Ends a kept call for its client, after the messages that are queued. From then on grpc_gone is true
 * and no callback is made. The handler must still call grpc_reply, whose answer is discarded. */
void grpc_cut(struct grpc_call *call, enum grpc_status status, const char *message);
/* Does the same by resetting the stream, and discards the queued messages. */
void grpc_abort(struct grpc_call *call);
/* Sends one message of a stream, and releases `body`. Returns false, without sending, if the
 * previous message is still waiting for the client. */
bool grpc_send(struct grpc_call *call, struct buf *body);
bool grpc_gone(const struct grpc_call *call);
uint64_t grpc_connection_id(const struct grpc_call *call); /* unique among the open ones */

/* For a kept call whose handler limits the output by itself. No function is called after
 * grpc_reply, or from within a function of this header. */
struct grpc_flow {
    /* All output has been passed to the connection. This must not write or reply. */
    void (*drained)(struct grpc_call *call);
    void (*gone)(struct grpc_call *call); /* grpc_gone has become true; this may reply */
    /* Only for streamed requests. The message is valid until the function returns. Both may reply. */
    void (*message)(struct grpc_call *call, struct slice message);
    void (*half_closed)(struct grpc_call *call); /* all messages have been delivered */
    /* Only for streamed requests, every ten seconds: false ends the call. May be NULL. */
    bool (*admitted)(struct grpc_call *call);
    /* Only for streamed requests: grpc_server_quiesce ends the call with UNAVAILABLE. It also ends,
     * with DEADLINE_EXCEEDED, if it is held for 30 seconds while requests wait. */
    bool dispensable;
};
void grpc_follow(struct grpc_call *call, const struct grpc_flow *flow);
/* While a call is held, no request is delivered, and the client gets no flow control credit. */
void grpc_hold(struct grpc_call *call, bool held);
/* Queues a message of any size, and releases `body`. */
void grpc_queue(struct grpc_call *call, struct buf *body);
/* The same for a series: several messages, each of which was appended between the next two calls. */
void grpc_queue_series(struct grpc_call *call, struct slice series);
size_t grpc_series_open(struct buf *series); /* returns the mark */
void grpc_series_close(size_t mark, struct buf *series);
struct slice grpc_series_next(struct slice *series); /* consumes its first message */
/* Begins a message of a stream, whose bytes then follow in any number of writes. */
void grpc_write_begin(struct grpc_call *call, size_t bytes);
void grpc_write(struct grpc_call *call, struct slice bytes);
/* Returns the number of bytes that have been written since the output was last drained. */
size_t grpc_buffered(const struct grpc_call *call);

struct grpc_server_options {
    struct io_threads *threads; /* as in struct http_server_options */
    struct tls *tls;
    const char *host; /* numeric address */
    uint16_t port;    /* 0: any free one */
    bool shared;      /* it does not listen, but gets its connections from a shared_port */
    bool keep_idle;   /* a connection without calls is closed only to admit another */
    unsigned connections_max;
    unsigned calls_max;                      /* on one connection; 0: 1,000 */
    size_t message_max;                      /* the largest request message, in bytes */
    const char *metadata[GRPC_METADATA_MAX]; /* names in lower case; see struct grpc_call */
    bool (*has)(const char *method); /* calls to other methods are refused; NULL: it has all */
    /* Returns whether `handle` gets a call as soon as its headers have arrived. It must then either
     * reply, or call grpc_keep and grpc_follow to get the requests. May be NULL. */
    bool (*streams)(const char *method);
    /* These two are as in struct http_server_options. */
    bool (*stranger)(void *self, const struct grpc_call *call);
    bool (*vital)(const char *method);
    /* Called once if a stranger's request is not small, to begin verifying its password. */
    void (*verify)(void *self, const struct grpc_call *call);
    /* Called repeatedly while a message grows beyond `unscreened_max` bytes, with the size that it announces. Any
     * status but GRPC_OK refuses the call, with the text of `err`. May be NULL. */
    enum grpc_status (*screen)(void *self, const struct grpc_call *call, size_t bytes,
                               struct err *err);
    size_t unscreened_max;
    void (*handle)(void *self, struct grpc_call *call);
    /* Reports a call that the server has refused by itself. May be NULL. */
    void (*refused)(void *self, const char *method, enum grpc_status status);
    void *self;
};

struct grpc_server;
int grpc_server_start(struct loop *l, const struct grpc_server_options *options,
                      struct grpc_server **out, struct err *err);
/* For shared_port: takes over a connection on which `first` has arrived. */
void grpc_server_adopt(struct grpc_server *s, struct connection *connection, struct slice first);
/* Closes a stranger's connection, or the one that has been idle longest. Returns false if none can be spared. */
bool grpc_server_evict(struct grpc_server *s);
uint16_t grpc_server_port(const struct grpc_server *s);
/* Stops accepting connections, and sends GOAWAY on the open ones. Calls that have begun are
 * still answered. */
void grpc_server_quiesce(struct grpc_server *s);
/* Returns the number of calls whose responses have not been sent completely. After
 * grpc_server_quiesce, open connections are counted too. */
unsigned grpc_server_pending(const struct grpc_server *s);
unsigned grpc_server_connections(const struct grpc_server *s);
/* A connection is occupied while it has a kept call. */
unsigned grpc_server_occupied(const struct grpc_server *s);
bool grpc_connection_occupied(const struct grpc_call *call);
/* Returns the kept call after `after` on the connection of `call`, or the first if `after` is NULL. Returns NULL at the end. */
const struct grpc_call *grpc_next_kept(const struct grpc_call *call, const struct grpc_call *after);
/* Closes all connections and frees the server. The handler must still reply to the calls that it
 * holds, and those replies are discarded. */
void grpc_server_stop(struct grpc_server *s);

#endif

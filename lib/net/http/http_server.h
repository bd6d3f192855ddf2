/*
 * An HTTP/1.1 server on the event loop. It never blocks.
 *
 * Use it only on the loop's thread. Each request is passed to the handler once, with its
 * complete body. The handler must answer it exactly once with http_reply or http_stream_begin,
 * inside the callback or at any later time, and must not use it afterwards. If the client has disconnected in the
 * meantime, the reply is silently discarded.
 *
 * The server refuses these requests before the handler sees them:
 * - those that the parser rejects, and those with an unknown method;
 * - those with no Host header or several, with both Content-Length and Transfer-Encoding, or
 *   with a repeated header that may appear only once;
 * - those whose body exceeds the limit that `body_max` returns, or stops arriving;
 * - those whose headers arrive too slowly, or are too large;
 * - those that exceed the limits on connections, buffered bodies or memory.
 */
#ifndef RAFTKV_NET_HTTP_SERVER_H
#define RAFTKV_NET_HTTP_SERVER_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/net/loop.h"
#include "lib/net/port.h"

struct api_caller;
struct connection;
struct io_threads;
struct tls;
struct tls_peer;

enum http_method { HTTP_GET, HTTP_HEAD, HTTP_PUT, HTTP_POST, HTTP_DELETE, HTTP_OTHER };

struct http_request {
    enum http_method method;
    struct slice path;  /* as received, not decoded; ends before any '?' */
    struct slice query; /* not decoded, without the '?'; data is NULL if there is none */
    struct slice body;
    struct port *port;     /* NULL in raftkv-node */
    bool encrypted;        /* the request arrived over TLS */
    struct tls_peer *peer; /* the client's certificate, or NULL; valid inside callbacks only */
    uint8_t address[16];   /* the client's: IPv6, or IPv4 mapped to it */
    /* The router sets this for the handler of a struct http_route, until that returns. */
    const struct api_caller *caller;
    uint64_t received_us; /* when the request line arrived (CLOCK_BOOTTIME) */
    void *user;           /* for the handler's use, until it replies */
};

static inline bool http_request_writes(const struct http_request *r)
{
    return r->method != HTTP_GET && r->method != HTTP_HEAD;
}

/* Returns the first value of a header, or NULL if it is absent. The name is case-insensitive.
 * `count`, which may be NULL, receives the number of occurrences. */
const char *http_request_header(const struct http_request *r, const char *name, unsigned *count);
/* Returns occurrence `n` of a header, counted from 0, or NULL. */
const char *http_request_nth_header(const struct http_request *r, const char *name, unsigned n);
/* Returns whether this is a GET of HTTP/1.1 without a body that asks for an upgrade to the protocol. */
bool http_request_upgrades(const struct http_request *r, const char *protocol);
/* Returns a number that no other open connection has, or 0 if the client has disconnected. */
uint64_t http_request_connection_id(const struct http_request *r);
/* Returns whether the client has disconnected, so that a reply would be discarded. */
bool http_request_gone(const struct http_request *r);
/* Returns whether the client has disconnected or closed its side. A client that has merely exited looks
 * like one that has closed its side and still awaits the reply, so a long wait should end on this. */
bool http_request_ended(const struct http_request *r);
/* Returns whether the body is large enough to need the strangers' share, and its sender is one. */
bool http_request_throttled(const struct http_request *r);
/* Frees the body early, for a handler that has decoded it and may take long to reply. */
void http_request_drop_body(struct http_request *r);
/* For a handler that has waited before it decodes the body. If this loop iteration has no time left
 * (decode_budget.h), the server takes the request back, returns false, and passes it to `handle` later. */
bool http_request_take_turn(struct http_request *r);
/* For use in the `refusal` callback: returns whether the request had been passed to `handle`. */
bool http_request_handed(const struct http_request *r);

struct http_header {
    const char *name, *value;
};

struct http_reply {
    int status;
    const char *content_type;          /* NULL: application/json when there is a body */
    const struct http_header *headers; /* additional headers; copied */
    size_t header_count;
    const void *body; /* copied, unless body_take is set */
    size_t body_len;
    bool body_take; /* `body` came from buf_take or mem_alloc and is freed by the server */
    bool close;     /* close the connection afterwards */
};

/* frees the body of a reply that is not sent */
void http_reply_drop(const struct http_reply *reply);
/* Returns whether a reply of this size is within the memory for those that wait to be read. */
bool http_reply_fits(const struct http_request *r, size_t bytes);
/* Returns false if a 429 was sent instead, because the reply to a GET does not fit. */
bool http_reply(struct http_request *r, const struct http_reply *reply);

/* ---- streams: responses of unknown length ---- */

struct http_stream {
    /* The client has read the output that was waiting, so http_stream_write accepts more. */
    void (*ready)(void *self);
    /* The client has disconnected or stopped reading, or the server stops. The request is freed
     * when this returns, and must not be used even during the call. */
    void (*gone)(void *self);
    /* Only with status 101, after which the bytes in both directions belong to another protocol. It advances
     * `bytes` over what it takes, and may end the stream. The rest is offered again after http_stream_resume.
     * The socket is not read while output waits for the client. */
    void (*input)(void *self, struct slice *bytes);
    void *self;
};

/* Answers the request with the status and headers of `reply`, which has no body. Returns false if no
 * body can follow, because the client has gone or used HEAD; the request is then freed. Otherwise
 * the stream lasts until http_stream_end or `gone`, and its connection ends with it. */
bool http_stream_begin(struct http_request *r, const struct http_reply *reply,
                       const struct http_stream *stream);
/* Queues a copy of `data`. Returns false, without queueing it, while LIMIT_HTTP_STREAM_BYTES are
 * waiting for the client. */
bool http_stream_write(struct http_request *r, struct slice data);
/* Queues `data` as one chunk, however much is waiting, for a handler that limits its own output. */
void http_stream_queue(struct http_request *r, struct slice data);
/* The same with one chunk for each line. The chunks share one write. */
void http_stream_queue_lines(struct http_request *r, struct slice lines);
/* Returns whether more than a few KiB may be waiting. If so, `ready` or `gone` will follow. If not, a
 * write is accepted. */
bool http_stream_blocked(const struct http_request *r);
void http_stream_resume(struct http_request *r); /* see `input` */
void http_stream_end(struct http_request *r);    /* frees the request */
/* Like http_stream_end, but first queues `last`, however much is waiting. Unless `whole` is set, the
 * final chunk is omitted, which tells the client that the body is incomplete. */
void http_stream_close(struct http_request *r, struct slice last, bool whole);
/* Resets the connection, which discards the waiting output, and frees the request. */
void http_stream_abort(struct http_request *r);

/* ---- the server ---- */

struct http_server_options {
    struct io_threads *threads; /* NULL: the loop's own thread reads and writes the sockets */
    /* NULL: no TLS. Otherwise both TLS and plain connections are accepted, and the callbacks decide
     * what a request may do without TLS. */
    struct tls *tls;
    const char *host; /* numeric address */
    uint16_t port;    /* 0: any free one */
    bool shared;      /* it does not listen, but gets its connections from a shared_port */
    /* It listens on those of these ports that have the role, in place of `host` and `port`; borrowed. */
    struct port *ports;
    unsigned port_count;
    enum port_role role;
    /* The limit on the bodies of clients' unanswered requests, and again on the incomplete bodies of
     * members. 0 selects the usual one. */
    size_t bodies_max;
    unsigned connections_max; /* for clients; LIMIT_HTTP_SPARE_CONNECTIONS more may be open */
    /* The timeout of a request's or reply's body restarts if at least LIMIT_HTTP_PACE_BYTES were
     * transferred during it. */
    unsigned header_timeout_ms, body_timeout_ms, idle_timeout_ms;
    /* Returns whether the request comes from a member of the cluster. Members are admitted
     * however many clients are connected, and their connections are never closed to admit a
     * client. NULL means that there are no members. */
    bool (*member)(void *self, const struct http_request *head);
    /* Returns whether the request is a health probe, which only asks about this server's condition. A
     * probe is answered even when clients occupy all connection slots, because a refusal would
     * suggest that the server is unhealthy. Its connection is then closed. NULL means that there
     * are no probes. */
    bool (*probe)(void *self, const struct http_request *head);
    /* Returns whether the request shows no identity. It is needed only with io_threads_guard. */
    bool (*stranger)(void *self, const struct http_request *head);
    /* Returns whether the request may use memory up to BUDGET_VITAL. It is needed only with a budget. */
    bool (*vital)(void *self, const struct http_request *head);
    /*
     * Returns the largest body that this request may have, or 0 if it may have none. A larger
     * body is refused with 413. It is called only for a request with a body, before the body is
     * read. The callback can also refuse the request by setting the status and body of *refuse;
     * that body must stay valid until the reply is sent. After such an early refusal, the
     * connection is closed once the client has stopped sending.
     */
    size_t (*body_max)(void *self, const struct http_request *head, struct http_reply *refuse);
    /* Called when part of a body has arrived and more is expected. May be NULL. */
    void (*part)(void *self, const struct http_request *head);
    void (*handle)(void *self, struct http_request *r);
    /* Called when the server itself refuses a request (400, 405, 413 and so on), so that all
     * errors have the same format. It must reply at once with http_reply. The request has its
     * headers but no body. If a connection is refused with 429 before it has sent a request,
     * there are no headers either. If this is NULL, only the status is sent. */
    void (*refusal)(void *self, struct http_request *r, int status, const char *why, uint64_t limit,
                    uint64_t actual);
    void *self;
};

struct http_server;
int http_server_start(struct loop *l, const struct http_server_options *options,
                      struct http_server **out,
                      struct err *err); /* ERR_IO names the address and the cause */
/* For shared_port: takes over a connection on which `first` has arrived. */
void http_server_adopt(struct http_server *s, struct connection *connection, struct slice first);
/* Closes a stranger's connection, or the one that has been idle longest. Returns false if none can be spared. */
bool http_server_evict(struct http_server *s);
/* Lets a request that was postponed elsewhere share the server's time for decoding. */
bool http_server_may_decode(struct http_server *s, size_t bytes);
uint16_t http_server_port(const struct http_server *s);
/* Stops accepting connections. Open ones are still served, with "Connection: close" in each
 * reply. */
void http_server_quiesce(struct http_server *s);
unsigned http_server_pending(const struct http_server *s);  /* requests that await a reply */
bool http_server_sending(const struct http_server *s);      /* large replies are being sent */
unsigned http_server_occupied(const struct http_server *s); /* pending requests, and streams */
unsigned http_server_connections(const struct http_server *s);
uint64_t http_server_refused(const struct http_server *s);
void http_server_stop(struct http_server *s); /* answers pending requests with 503 and frees `s` */

/* ---- request targets: percent-encoding of arbitrary bytes ---- */

/* Decodes each %XX once. Set `plus_is_space` for query strings. Returns ERR_BAD_REQUEST for a
 * malformed escape, or ERR_TOO_LARGE if the result exceeds out->max. */
int target_decode(struct slice raw, bool plus_is_space, struct buf *out, struct err *err);
/* Percent-encodes all bytes except unreserved ones (RFC 3986) and, with `keep_slash`, slashes. */
int target_encode(struct slice bytes, bool keep_slash, struct buf *out);

struct query_parameter {
    const char *name;
    bool seen;        /* out */
    bool has_value;   /* out: "name=" or "name=x", not "name" */
    struct buf value; /* out: decoded; query_release frees it */
};
/* Fills in the table from a query string of at most LIMIT_QUERY_BYTES. Returns ERR_BAD_REQUEST
 * for an unknown or repeated parameter or a malformed escape. */
int query_parse(struct slice raw, struct query_parameter *table, size_t count, struct err *err);
void query_release(struct query_parameter *table, size_t count);

#endif

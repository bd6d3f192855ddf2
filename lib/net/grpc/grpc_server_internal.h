/*
 * The private state of the gRPC server. A call is an HTTP/2 stream, and a connection is an
 * nghttp2 session.
 *
 *   grpc_server.c   the server's life cycle, and the output and timeouts of connections
 *   grpc_request.c  incoming frames, until a call is passed to the handler
 *   grpc_admit.c    whether a call gets memory, and whose share it uses
 *   grpc_duplex.c   streamed requests, after that
 *   grpc_inflate.c  compressed requests
 *   grpc_reply.c    responses, until the client has received them
 */
#ifndef RAFTKV_NET_GRPC_SERVER_INTERNAL_H
#define RAFTKV_NET_GRPC_SERVER_INTERNAL_H

#include <bsd/sys/queue.h>
#include <nghttp2/nghttp2.h>

#include "lib/net/decode_budget.h"
#include "lib/net/grpc/grpc_server.h"
#include "lib/net/intake.h"
#include "lib/net/listener.h"
#include "lib/net/net_internal.h"

enum {
    STREAMS_MAX = 1000,       /* concurrent calls on one connection, by default */
    HEADERS_BYTES = 16 << 10, /* the headers of one call */
    PREFIX_BYTES = 5,         /* before each message: a compression flag and the length */
    STREAM_WINDOW = 1 << 20,  /* HTTP/2 flow control: what a client may send without waiting */
    CONNECTION_WINDOW = 16 << 20,
    OUT_BYTES = 256 << 10,       /* frames that are queued for a socket at a time */
    FLOW_BYTES = 1 << 20,        /* output that a handler may write before it waits for `drained` */
    UNCOPIED_BYTES = 64 << 10,   /* a message of this size is sent from the handler's buffer */
    FRAMES_MAX = 2000,           /* frames other than DATA that may be queued for a full socket */
    IN_BYTES = 128 << 10,        /* read ahead of the parser, at most */
    CALLS_MAX = 100000,          /* concurrent calls on all connections */
    LASTING_MAX = CALLS_MAX / 2, /* streaming calls (grpc_keep) among those */
    /* above this number of streaming calls, each connection gets only one */
    LASTING_SHARED = CALLS_MAX / 10,
    /* The number of calls that a connection may cancel in a burst, and then per second. */
    RESETS_BURST = 1000,
    RESETS_RATE = 200,
    /* The time in one loop iteration for compressed requests, and again for those that were held. */
    ITERATION_US = 5000,
    LOOK_US = 1000000,
    SPARE_US = 1000000,  /* a connection that is idle this long may be closed to admit a new one */
    QUIET_US = 30000000, /* the timeout for progress of a transfer, and for the first frame */
    /* Deferred calls are refused after this many periodic checks without progress. Checks are
     * counted instead of time, so that a pause of the node is not blamed on the client. */
    STALLED_LOOKS = 3,
    IDLE_US = 300000000, /* a connection without calls is closed after this time */
    LOOKS_MAX = 100,     /* connections examined in the search for an idle one */
    CLOSE_US = 2000000,  /* how long a client has to close a finished connection */
    TRAILERS_MAX = 8,
    MESSAGE_SHOWN = 1024, /* the longest status message, in bytes */
};

TAILQ_HEAD(grpc_connections, grpc_connection);
TAILQ_HEAD(grpc_streams, grpc_stream);

struct grpc_inflater {
    struct gzip *gzip;               /* NULL until it is needed */
    struct grpc_stream *stream;      /* the call whose message is partly inflated, or NULL */
    struct buf out;                  /* that part */
    struct grpc_connections waiting; /* those whose list `compressed` is not empty */
    uint64_t until_us;               /* when the time of this loop iteration ends */
};

enum grpc_encoding { ENCODING_IDENTITY, ENCODING_GZIP, ENCODING_UNKNOWN };

struct grpc_server {
    struct loop *loop;
    struct grpc_server_options options;
    struct io_threads *own_threads; /* if the options name none */
    struct listener *listener;      /* NULL: no longer accepting, or the port is shared */
    uint16_t port;
    struct buf frames; /* gathers the output of one connection at a time */
    struct loop_timer *look;
    nghttp2_session_callbacks *callbacks;
    nghttp2_option *option;
    struct grpc_connections connections; /* least recently used first */
    struct grpc_connections dirty;       /* connections that have output to send */
    struct grpc_streams released; /* calls that are no longer held, and may have requests waiting */
    struct grpc_inflater inflater;
    struct decode_budget decoding;
    unsigned connection_count, pending, lasting;
    unsigned occupied;  /* connections that have a streaming call */
    unsigned strangers; /* calls of strangers */
    struct intake intake;
    uint64_t answer_bytes;
    bool quiet;   /* GOAWAY has been sent */
    bool stopped; /* the server is freed when the handler ends its last call */
};

struct grpc_stream;
struct grpc_connection {
    TAILQ_ENTRY(grpc_connection) link;
    TAILQ_ENTRY(grpc_connection) dirty_link;
    TAILQ_ENTRY(grpc_connection) compressed_link;
    struct grpc_server *server;
    struct connection *connection;
    nghttp2_session *session;
    struct grpc_streams streams;
    struct grpc_streams deferred;   /* reads among `streams` that wait for memory for a response */
    struct grpc_streams compressed; /* those that wait for the inflater */
    /* when output last progressed by LIMIT_HTTP_PACE_BYTES, or none was waiting */
    uint64_t moved_us;
    size_t moved;                 /* bytes sent since moved_us */
    uint64_t took_us;             /* when output last progressed by LIMIT_HTTP_PACE_BYTES */
    size_t took;                  /* bytes sent since took_us */
    uint64_t answer_bytes;        /* responses that the client has not read yet */
    uint64_t told_us;             /* when our side was shut down; 0: it is still open */
    uint64_t used_us;             /* when a call last began or ended */
    uint64_t resets_us;           /* for the rate limit: when all resets will have expired */
    unsigned stalled_looks;       /* periodic checks with deferred calls since took_us */
    unsigned lasting;             /* the number of streaming calls */
    unsigned strangers, reserved; /* calls of strangers, and those that use the reserve */
    bool leaving;                 /* GOAWAY has been sent, so new calls are not executed */
    bool spoken;                  /* a frame has arrived */
    bool dirty;                   /* has output to send */
    bool broken;
};

struct grpc_stream {
    struct grpc_call call; /* must be the first field */
    struct grpc_server *server;
    struct grpc_connection *connection; /* NULL: the stream has been closed */
    TAILQ_ENTRY(grpc_stream) link;      /* in the connection's list of streams */
    TAILQ_ENTRY(grpc_stream) deferred_link;
    /* the size of the response that did not fit; 0: the call is not deferred */
    size_t deferred_bytes;
    int32_t id;
    char method[128];
    char cluster[48]; /* longer than any id, so that a truncated value matches none */
    size_t headers;   /* the size of the headers, in bytes */
    uint64_t due_us;  /* the deadline for progress of the request, and later of the response */
    size_t due_at;
    bool post, grpc, handed, lasting, answered, refused, begun, ended;
    enum sender sender;
    uint64_t judged_us; /* when that was last decided; 0: the headers have not ended */
    bool reserved;      /* it was admitted only because it is vital */
    bool foreign;       /* the request is not gRPC */
    bool told;          /* the status has been sent */
    struct buf in, out; /* the request so far, and the messages to send */
    size_t out_at;      /* the offset of the first unsent byte in `out` */
    size_t out_counted, in_counted;
    /* The prefix of a large message whose buffer has become `out`. It is sent before `out`. */
    uint8_t lead[PREFIX_BYTES];
    size_t lead_left;
    bool cut; /* it is answered, but the handler still holds the call */
    /* Compressed requests. */
    enum grpc_encoding encoding;
    bool awaits_inflater;
    TAILQ_ENTRY(grpc_stream) compressed_link;
    /* Streamed requests. */
    bool duplex, held, released, end_delivered;
    TAILQ_ENTRY(grpc_stream) released_link;
    size_t in_at;                 /* the offset of the first undelivered byte in `in` */
    size_t withheld;              /* bytes for which the client has not got new credit */
    uint64_t in_due_us;           /* the deadline for progress of an incomplete message */
    const struct grpc_flow *flow; /* may be NULL */
    struct grpc_end *end;         /* set by the reply; NULL: status 0 without other trailers */
};

struct grpc_end {
    size_t count;
    char text[]; /* the name and the value of each trailer, each ended by a NUL */
};

/* Schedules the connection's output for the end of the loop iteration. */
void grpc_mark(struct grpc_connection *c);
void grpc_used(struct grpc_connection *c);    /* records that a call began or ended */
void grpc_server_free(struct grpc_server *s); /* frees a stopped server if it has no calls left */

/* ---- grpc_request.c ---- */
void grpc_frames(nghttp2_session_callbacks *callbacks);
/* Sends GOAWAY. Calls that have begun are answered. Later calls are not executed, so the client
 * may repeat them. */
void grpc_leave(struct grpc_connection *c);

/* Passes a call whose only request has arrived to the handler, after inflating it if necessary. */
void grpc_hand_over(struct grpc_stream *s);
/* Counts the stream's buffered input. Returns false if there is no memory for it. */
bool grpc_count_in(struct grpc_stream *s);
uint32_t grpc_prefix_length(const uint8_t *prefix);
enum { TOO_LARGE_BYTES = 96 };
const char *grpc_too_large(const struct grpc_stream *s, const uint8_t *prefix,
                           char out[TOO_LARGE_BYTES]); /* returns `out` */
extern const char grpc_request_late[];

/* ---- grpc_admit.c ---- */
/* Judges a call whose headers have ended. Returns false if it was refused. */
bool grpc_admit(struct grpc_stream *s);
/* This is asked again as the request arrives, which may be long after its headers. */
bool grpc_has_memory(struct grpc_stream *s);
void grpc_refuse_for_memory(struct grpc_stream *s);
void grpc_judge(struct grpc_stream *s); /* decides whose share it uses */
/* A unary request has grown by `len` bytes. Its sender's password may have been verified meanwhile. */
void grpc_admit_piece(struct grpc_stream *s, size_t len);
/* Returns GRPC_OK unless the option `screen` refuses a message of which `held` bytes are in memory. */
enum grpc_status grpc_screen(struct grpc_stream *s, size_t held, size_t announced, struct err *err);
/* Judges it again if that is due. Returns false if it has turned out to have no identity. */
bool grpc_judge_again(struct grpc_stream *s, uint64_t now_us);
bool grpc_identified(void *connection);       /* see struct connection_protocol */
void grpc_admit_leave(struct grpc_stream *s); /* the stream is being closed */

/* ---- grpc_duplex.c ---- */
void grpc_duplex_begin(struct grpc_stream *s);
void grpc_duplex_data(struct grpc_stream *s, struct slice bytes);
/* Delivers the complete messages, and then the end of the requests, until the call is held. */
void grpc_duplex_deliver(struct grpc_stream *s);
void grpc_duplex_resume(struct grpc_stream *s); /* does so after a wait for a turn */
/* Resumes the calls in the list `released` for ITERATION_US. It runs once in each loop iteration. */
void grpc_duplex_iterate(struct grpc_server *server);
/* Ends the call if the server is quiet and the call's flow is `dispensable`. */
void grpc_duplex_dismiss(struct grpc_stream *s);
/* Ends the call if a message has stopped arriving, if it is `dispensable` and stays held, or if it
 * has no identity. */
void grpc_duplex_look(struct grpc_stream *s, uint64_t now_us);
void grpc_duplex_shed(struct grpc_stream *s); /* ends the call to free its queued requests */

/* ---- grpc_backlog.c ---- */
void grpc_backlog_trim(struct grpc_server *server);

/* ---- grpc_inflate.c ---- */
/* Inflates the complete message at `prefix`, whose flag is not 0, into `out`, which must be empty.
 * Returns GRPC_OK, or the status with which the call must end. If it sets s->awaits_inflater, there is
 * no result yet, and grpc_inflate_iterate makes the caller ask again. */
enum grpc_status grpc_inflate(struct grpc_stream *s, const uint8_t *prefix, struct buf *out,
                              struct err *err);
/* Returns whether an uncompressed message may be decoded now. Otherwise it waits in the same way. */
bool grpc_has_turn(struct grpc_stream *s, size_t bytes);
void grpc_inflate_iterate(struct grpc_server *server); /* runs once in each loop iteration */
void grpc_inflate_leave(struct grpc_stream *s);        /* the stream is being closed */

/* ---- grpc_reply.c ---- */
/* Ends a call with an error of the server's own, which says that the call had no effect. */
void grpc_refuse(struct grpc_stream *s, enum grpc_status status, const char *why);
/* Extends the stream's deadline if its request or response, now at offset `at`, has made enough
 * progress. */
void grpc_pace(struct grpc_stream *s, size_t at);
/* Passes deferred calls to the handler again as far as memory allows, and refuses them if the
 * client has stopped reading. */
void grpc_resume(struct grpc_connection *c);
/* Detaches a closed stream from its connection. If the handler still holds the call, its reply
 * will be discarded. */
void grpc_stream_leave(struct grpc_stream *s);

#endif

/*
 * The gRPC server's parts. A call is a stream of HTTP/2, a connection an nghttp2 session.
 *
 *   grpc_server.c   connections: their sockets, their ends, life of the server
 *   grpc_request.c  frames that come, until a call is handed over
 *   grpc_reply.c    answers, until their client has them
 */
#ifndef RAFTKV_NET_GRPC_SERVER_INTERNAL_H
#define RAFTKV_NET_GRPC_SERVER_INTERNAL_H

#include <bsd/sys/queue.h>
#include <nghttp2/nghttp2.h>

#include "lib/net/grpc_server.h"
#include "lib/net/net_internal.h"

enum {
    STREAMS_MAX = 1000,       /* calls of a connection at once */
    HEADERS_BYTES = 16 << 10, /* of a call */
    PREFIX_BYTES = 5,         /* before each message: compressed?, its length */
    STREAM_WINDOW = 1 << 20,  /* before a client has to wait for us */
    CONNECTION_WINDOW = 16 << 20,
    BODIES_BYTES = 256 << 20,  /* of requests that are not whole, all together … */
    ANSWERS_BYTES = 256 << 20, /* … and of answers that are not taken */
    SMALL_BYTES = 1024,        /* less always has room: a health check, a write's answer */
    OUT_BYTES = 256 << 10,     /* handed to a socket at a time … */
    KEPT_BYTES = 16 << 10,     /* … and the room that is kept for the next time */
    FRAMES_MAX = 2000,         /* without data, that wait for a full socket */
    IN_BYTES = 64 << 10,
    CALLS_MAX = 100000,              /* at once, of all connections */
    LASTING_MAX = CALLS_MAX / 2,     /* of them, by grpc_keep … */
    LASTING_SHARED = CALLS_MAX / 10, /* … and beyond so many, one for each connection */
    /* Calls that a connection may cancel at once, and then a second. */
    RESETS_BURST = 1000,
    RESETS_RATE = 200,
    LOOK_US = 1000000,
    SPARE_US = 1000000,  /* idle for so long, it may have to make room for another */
    QUIET_US = 30000000, /* without a byte taken, or before the first frame */
    /* Looks without progress after which deferred calls are refused. They are counted instead of
     * the time, so that a pause of the node is not blamed on the client. */
    STALLED_LOOKS = 3,
    IDLE_US = 300000000, /* without a call */
    LOOKS_MAX = 100,     /* for an idle one */
    CLOSE_US = 2000000,  /* until a client that was told all closes */
    TRAILERS_MAX = 8,
    MESSAGE_SHOWN = 1024, /* of a status message */
};

TAILQ_HEAD(grpc_connections, grpc_connection);
TAILQ_HEAD(grpc_streams, grpc_stream);

struct grpc_server {
    struct loop *loop;
    struct grpc_server_options options;
    int listen_fd;
    uint16_t port;
    struct loop_poll *poll;
    struct loop_timer *look;
    nghttp2_session_callbacks *callbacks;
    nghttp2_option *option;
    struct grpc_connections connections; /* the longest idle first … */
    struct grpc_connections dirty;       /* … and those with something for their sockets */
    unsigned connection_count, pending, lasting;
    uint64_t body_bytes, answer_bytes;
    bool quiet;   /* GOAWAY was said */
    bool stopped; /* freed with the last call that the handler has */
};

struct grpc_stream;
struct grpc_connection {
    TAILQ_ENTRY(grpc_connection) link;
    TAILQ_ENTRY(grpc_connection) dirty_link;
    struct grpc_server *server;
    int fd;
    struct loop_poll *poll;
    nghttp2_session *session;
    struct buf out; /* framed, and not taken by the socket yet */
    struct grpc_streams streams;
    struct grpc_streams deferred; /* of them, reads whose answers had no room */
    uint64_t moved_us;            /* enough went out, or nothing waited */
    size_t moved;                 /* bytes since then */
    uint64_t took_us;             /* enough went out, whatever waited */
    size_t took;                  /* bytes since then */
    uint64_t answer_bytes;        /* not taken yet */
    uint64_t told_us;             /* nothing is left to say: its client closes it, or we do */
    uint64_t used_us;             /* a call began or ended */
    uint64_t resets_us;           /* when all of them are forgotten */
    unsigned stalled_looks;       /* with deferred calls, since enough went out */
    unsigned lasting;             /* of its calls */
    bool leaving;                 /* GOAWAY was said: what begins now is not done */
    bool spoken;                  /* a frame came */
    bool dirty;                   /* has something for its socket */
    bool broken;
};

struct grpc_stream {
    struct grpc_call call; /* first */
    struct grpc_server *server;
    struct grpc_connection *connection; /* NULL: it is gone */
    TAILQ_ENTRY(grpc_stream) link;      /* of the connection's */
    TAILQ_ENTRY(grpc_stream) deferred_link;
    size_t deferred_bytes; /* of the answer that had no room; 0: the call is not deferred */
    int32_t id;
    char method[128];
    char cluster[48]; /* longer than any id, so that a value which was cut equals none */
    size_t headers;   /* bytes of them */
    uint64_t due_us;  /* of the next part of the request, then of the answer being taken */
    size_t due_at;
    bool post, grpc, handed, lasting, answered, refused, begun, ended;
    bool foreign;       /* it is no gRPC */
    bool encoded;       /* its client compresses, and is told that we do not */
    bool told;          /* its status has gone out */
    struct buf in, out; /* the request as it comes; messages that are to be sent … */
    size_t out_at;      /* … from here on */
    size_t out_counted, in_counted;
    struct grpc_end *end; /* once it is answered; NULL: status 0, and nothing more */
};

struct grpc_end {
    char status[8], message[3 * MESSAGE_SHOWN + 1];
    struct {
        char name[32], value[128];
    } trailers[TRAILERS_MAX];
    size_t trailer_count;
};

void grpc_mark(struct grpc_connection *c);    /* it has something to send, at the end of the turn */
void grpc_used(struct grpc_connection *c);    /* a call begins or ends */
void grpc_server_free(struct grpc_server *s); /* once nobody has a call of it */

/* ---- grpc_request.c ---- */
void grpc_frames(nghttp2_session_callbacks *callbacks);
/* What was taken is answered; whatever comes later was not done, and its client may repeat it. */
void grpc_leave(struct grpc_connection *c, uint32_t why);

/* ---- grpc_reply.c ---- */
/* By the server itself: nothing was done. */
void grpc_refuse(struct grpc_stream *s, enum grpc_status status, const char *why);
/* Of what goes one way, and does not stand still. */
void grpc_pace(struct grpc_stream *s, size_t at);
/* Hands deferred calls over again as far as there is room now, and refuses them if the client has
 * stopped reading. */
void grpc_resume(struct grpc_connection *c);
/* Its stream has ended. Who still has the call answers it to nobody. */
void grpc_stream_leave(struct grpc_stream *s);

#endif

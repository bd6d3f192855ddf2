/*
 * The private state of the HTTP server:
 *
 *   http_server.c      its life cycle
 *   http_connection.c  connection slots, phases and deadlines
 *   http_request.c     input, until a request is passed to the handler
 *   http_response.c    replies and streams
 *
 * A connection is always in one phase, and every phase except BUSY has a deadline. Each phase
 * has a constant timeout, so appending to the phase's list keeps that list sorted by deadline.
 *
 *     accept -> HEAD or DOOR -> [BODY] -> BUSY -> [REPLY] -> IDLE or KEPT -> HEAD …
 *                     \----------\-------------------^  '--> LINGER or LEAVING -> closed
 *
 * HEAD     The TLS handshake, the request line and the headers are arriving.
 * DOOR     The same, but all client slots are taken. The connection has an overflow slot until its
 *          first request shows whether it is a member, a health probe or a client.
 * BUSY     The handler has the request or streams its response, and is responsible for deadlines.
 * REPLY    Output is waiting for the client. No further request is parsed meanwhile.
 * KEPT     The same as IDLE, for a member's connection.
 * LINGER   Our side has ended, and input is read and discarded. Closing at once would reset the
 *          connection, and the client could lose the last response.
 * LEAVING  The same as LINGER, for a connection that got no regular slot.
 */
#ifndef RAFTKV_NET_SERVER_INTERNAL_H
#define RAFTKV_NET_SERVER_INTERNAL_H

#include <bsd/sys/queue.h>

#include "lib/base/limits.h"
#include "lib/net/decode_budget.h"
#include "lib/net/http/http_parse.h"
#include "lib/net/http/http_server.h"
#include "lib/net/intake.h"
#include "lib/net/listener.h"
#include "lib/net/net_internal.h"

enum phase {
    PHASE_IDLE,
    PHASE_KEPT,
    PHASE_DOOR,
    PHASE_HEAD,
    PHASE_BODY,
    PHASE_REPLY,
    PHASE_LINGER,
    PHASE_LEAVING,
    PHASE_BUSY,
    PHASES
};
enum { PHASES_TIMED = PHASE_BUSY };

/* The kind of slot that a connection occupies. A connection that has carried a member's request
 * gets a member slot, which clients cannot take. SLOT_DOOR is the overflow slot of a connection
 * that has no regular slot. */
enum slot { SLOT_CLIENT, SLOT_MEMBER, SLOT_DOOR, SLOTS };

struct http_connection {
    TAILQ_ENTRY(http_connection) link;       /* in the list of its phase */
    TAILQ_ENTRY(http_connection) ready_link; /* in the server's list `ready` */
    struct http_server *server;
    struct connection *connection;
    struct request *request; /* the request that is arriving, awaits its reply, or is streamed */
    struct buf in;           /* input that could not be parsed yet */
    struct http_search search;
    uint64_t deadline_us;
    uint64_t began_us;    /* when the first byte of the current head arrived */
    uint64_t moved;       /* bytes transferred in both directions at the last check */
    uint64_t ahead;       /* how many of those the client may have buffered but not read */
    size_t reply_counted; /* its share of the server's reply_bytes */
    size_t discarded;
    enum phase phase;
    enum slot slot;
    bool ended;   /* the client has ended its side */
    bool closing; /* the last response has been queued, or begun */
    bool aborted; /* it is to be reset */
    bool ready;
    bool pipelined; /* more input follows the current request */
    bool parsing;   /* request_input is running */
};
TAILQ_HEAD(http_connections, http_connection);

enum request_state {
    REQUEST_BODY,     /* the body is arriving */
    REQUEST_COMPLETE, /* it waits to be passed to the handler */
    REQUEST_HANDED,   /* the handler has it */
    REQUEST_STREAMED,
};

struct request {
    struct http_request pub;  /* must be the first field */
    LIST_ENTRY(request) link; /* in the list of requests that the handler has */
    struct http_server *server;
    struct http_connection *connection; /* NULL: it was closed while the handler had the request */
    int fd; /* not negative: there is no connection, and the reply is written to this socket */
    struct http_head head;
    struct http_chunks chunks;
    struct http_stream stream;
    enum request_state state;
    enum sender sender;
    size_t body_max;
    uint64_t body_seen;
    size_t body_counted; /* its share of the server's intake */
    struct buf body;
    struct http_header headers[]; /* followed by the text of the head */
};

struct http_server {
    struct loop *loop;
    struct http_server_options options;
    struct io_threads *own_threads; /* if the options name none */
    struct listeners listeners;     /* empty when it no longer accepts, or the port is shared */
    bool quiet;                     /* each reply ends its connection */
    uint16_t port;
    struct loop_timer *timer;
    uint64_t timer_us; /* UINT64_MAX: off */
    struct http_connections phases[PHASES];
    uint64_t phase_us[PHASES_TIMED];
    struct http_connections ready; /* these have input to parse in the next loop iteration */
    LIST_HEAD(, request) handed;
    unsigned pending, streams, connections;
    unsigned taken[SLOTS];
    struct intake intake;
    uint64_t reply_bytes;     /* of large replies that are being sent to clients */
    uint64_t iteration_bytes; /* of members' bodies handled in this loop iteration */
    struct decode_budget decoding;
    uint64_t refused;
    char date[40]; /* the header line for the second `date_s` */
    int64_t date_s;
};

static inline bool request_is_upgraded(const struct request *r)
{
    return r && r->stream.input;
}

extern const char http_connections_full[];

/* ---- http_connection.c ---- */
void http_connection_accepted(void *server, int fd, struct port *port);
void http_connection_phase(struct http_connection *c, enum phase phase);
void http_connection_deadlines(void *server); /* the timer's callback */
/* Finds a slot for a connection whose headers have arrived. Returns false if there is none. */
bool http_connection_admit(struct http_connection *c, bool member, enum budget_level level);
/* Enters the phase that follows from the output that has been queued. It never frees `c`. */
void http_connection_wrote(struct http_connection *c);
/* Makes the next loop iteration continue with the connection's input. */
void http_connection_ready(struct http_connection *c);
void http_connection_resume(struct http_connection *c); /* may free `c` */
void http_connection_close(struct http_connection *c, bool reset);

/* ---- http_request.c ---- */
/* Parses `bytes` after the input that was kept, and keeps what cannot be parsed yet. */
void request_input(struct http_connection *c, struct slice bytes);
struct request *request_new(struct http_server *s, struct http_connection *c, size_t headers,
                            size_t text_bytes);
bool request_is_vital(const struct request *r);
void request_free(struct request *r);
/* Answers through the `refusal` callback, which frees the request. The connection then ends. */
void request_refuse(struct request *r, int status, const char *why, uint64_t limit,
                    uint64_t actual);

#endif

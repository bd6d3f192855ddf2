/*
 * The private state of the HTTP server, shared by http_server.c (the libmicrohttpd daemon),
 * http_request.c, http_response.c and http_connection.c (sockets, connection slots and
 * deadlines).
 *
 * A connection is always in one phase, and every phase except BUSY has a deadline. Each phase
 * has a constant timeout, so appending to the phase's list keeps that list sorted by deadline.
 *
 *     accept -> HEAD or DOOR -> [BODY] -> BUSY -> REPLY -> IDLE or KEPT -> HEAD …
 *                     \----------\-> TOLD -> LINGER or LEAVING -> closed
 *
 * HEAD     The request line and headers are arriving.
 * DOOR     The same, but all client slots are taken. The connection has an overflow slot until its
 *          first request shows whether it is a member, a probe or a client.
 * BUSY     The handler has the request, and is responsible for its deadline.
 * KEPT     The same as IDLE, for a member's connection.
 * ENDED    Replaces HEAD, BODY, IDLE and KEPT once the client has shut down its sending side.
 * TOLD     A refusal was written directly to the socket, which libmicrohttpd still owns.
 * LINGER   Input after a refusal is read and discarded. Closing at once would reset the
 *          connection, and the client could lose the refusal.
 * LEAVING  The same as LINGER, for a connection that got no regular slot.
 */
#ifndef RAFTKV_NET_SERVER_INTERNAL_H
#define RAFTKV_NET_SERVER_INTERNAL_H

#include <microhttpd.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>

#include "lib/base/limits.h"
#include "lib/net/http_server.h"
#include "lib/net/net_internal.h"

enum phase {
    PHASE_IDLE,
    PHASE_KEPT,
    PHASE_DOOR,
    PHASE_HEAD,
    PHASE_BODY,
    PHASE_REPLY,
    PHASE_ENDED,
    PHASE_TOLD,
    PHASE_LINGER,
    PHASE_LEAVING,
    PHASE_BUSY
};
enum { PHASES_TIMED = PHASE_BUSY };

/* The kind of slot that a connection occupies. A connection that has carried a member's request
 * gets a member slot, which clients cannot take. PLACE_DOOR is the overflow slot of a connection
 * that has no regular slot yet, or has lost it. */
enum place { PLACE_CLIENT, PLACE_MEMBER, PLACE_DOOR, PLACES };

union address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

struct connection {
    struct connection *prev, *next; /* in the list of its phase */
    struct http_server *server;
    uint64_t deadline_us;
    int fd;
    enum phase phase;
    enum place place;
    bool ended;              /* the client has shut down its sending side */
    bool told;               /* it was refused or evicted, so no further request is executed */
    bool linger;             /* enter LINGER when libmicrohttpd closes the connection */
    struct request *request; /* the request that is arriving or awaits its reply */
    uint64_t moved;          /* bytes transferred in both directions at the last check */
    uint64_t ahead;          /* how many of those the client may have buffered but not read */
    struct loop_poll *poll;  /* used while lingering */
    size_t drained;
};

enum request_state {
    REQUEST_HEAD,   /* the request line has arrived */
    REQUEST_BODY,   /* the headers have been checked */
    REQUEST_HANDED, /* the handler has the request */
    REQUEST_ANSWERED
};

struct request {
    struct http_request pub;
    struct request *prev, *next; /* in the list of requests that the handler has */
    struct http_server *server;
    struct connection *connection; /* NULL: it was closed while the handler had the request */
    struct MHD_Connection *mhd;
    enum request_state state;
    unsigned looks; /* how often libmicrohttpd has polled it while the handler had it */
    bool suspended;
    bool close;          /* close the connection after the reply */
    bool refusing;       /* the server itself is refusing it, which is allowed in any state */
    bool direct;         /* the reply bypasses libmicrohttpd, and is written to `fd` */
    bool member;         /* the result of the `member` callback */
    bool body_too_large; /* reported when the body ends */
    int fd;
    size_t space; /* bytes left for the headers of the reply */
    size_t body_max;
    uint64_t body_length; /* from Content-Length; 0: not given */
    uint64_t body_seen;
    size_t body_counted;  /* its share of the server's body_bytes */
    size_t reply_counted; /* its share of the server's reply_bytes */
    struct buf body;
    struct kept_response *kept; /* its reply, if that is a reusable response */
    const char *raw;            /* libmicrohttpd's copy of the target; only its address is used */
    char *target;               /* our copy of the target, as received */
    size_t target_len;
    char target_small[160];
    unsigned header_count;
    struct http_header headers[LIMIT_HTTP_HEADERS];
};

struct list {
    struct connection *head, *tail;
};

/* Reusable responses (see http_response.c) are kept in lists by the length of their bodies. */
enum { KEPT_LISTS = 64, KEPT_IN_LIST = 64 };

struct kept_list {
    struct kept_response *first;
    unsigned count;
};

extern const char connections_full[];

struct http_server {
    struct loop *loop;
    struct http_server_options options;
    struct connection *accepting; /* set during MHD_add_connection */
    struct MHD_Daemon *daemon;
    struct loop_poll *daemon_poll;
    int listen_fd; /* -1: no longer accepting */
    int spare_fd;  /* closed to accept and refuse a connection when descriptors have run out */
    struct loop_poll *listen_poll;
    uint16_t port;
    struct loop_timer *timer;
    uint64_t timer_us; /* UINT64_MAX: off */
    struct list phases[PHASES_TIMED];
    uint64_t phase_us[PHASES_TIMED];
    /* a separate epoll instance, because libmicrohttpd misses an end of stream that arrives with
     * data */
    int ends_fd;
    struct loop_poll *ends_poll;
    struct request *handed;
    unsigned pending, connections;
    unsigned taken[PLACES];
    uint64_t body_bytes[2]; /* of incomplete bodies: [0] from clients, [1] from members */
    uint64_t reply_bytes;   /* of large replies that are being sent to clients */
    uint64_t turn_bytes;    /* of members' bodies handled in this loop iteration */
    uint64_t refused;
    uint64_t handled; /* the total number of requests passed to the handler */
    bool answered;    /* a request was answered since the daemon last ran */
    bool left;        /* the daemon has more work that is ready now */
    bool stopping;
    struct kept_list kept[KEPT_LISTS];
};

void connection_phase(struct connection *c, enum phase phase);
int connection_listen(struct http_server *s, struct err *err);
void connection_deadlines(void *server); /* the timer's callback */
void connection_notify(void *server, struct MHD_Connection *mhd, void **context,
                       enum MHD_ConnectionNotificationCode what);
void connection_close_lingering(struct http_server *s);
/* Finds a slot for a connection whose headers have arrived. Returns false if there is none. */
bool connection_admit(struct connection *c, bool member);
/* Resets the measurement of progress at the start of a large reply. */
void connection_pace(struct connection *c);
/* Enters PHASE_TOLD after a refusal was written directly to the socket. */
void connection_told(struct connection *c);

/* Callbacks of libmicrohttpd. */
void *request_begin(void *server, const char *uri, struct MHD_Connection *mhd);
enum MHD_Result request_step(void *server, struct MHD_Connection *mhd, const char *url,
                             const char *method, const char *version, const char *data, size_t *len,
                             void **context);
void request_end(void *server, struct MHD_Connection *mhd, void **context,
                 enum MHD_RequestTerminationCode code);
/* Refuses a request in any state by writing directly to the socket. Returns MHD_NO, which makes
 * libmicrohttpd close the connection. */
enum MHD_Result request_refuse(struct request *r, int status, const char *why, uint64_t limit,
                               uint64_t actual);
void request_refuse_socket(struct http_server *s, int fd, int status, const char *why);
/* Refuses all requests that the handler has. */
void request_refuse_handed(struct http_server *s, int status, const char *why);

/* Writes a reply directly to the socket, as far as it fits without blocking. The connection must
 * be closed afterwards. */
void response_send(const struct request *r, const struct http_reply *reply);
/* Returns false if libmicrohttpd has no space for the reply's headers. */
bool response_queue(struct request *r, const struct http_reply *reply, bool close);
void response_give_back(struct http_server *s, struct kept_response *k); /* `k` may be NULL */
void response_free_kept(struct http_server *s);

#endif

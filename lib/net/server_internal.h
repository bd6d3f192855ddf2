/*
 * What http_server.c (the daemon), http_request.c, http_response.c and http_connection.c (sockets,
 * places and deadlines) share.
 *
 * A connection is always in one phase; all but BUSY have a deadline. Since every phase has one
 * constant length, its connections stand in a list in the order of their deadlines.
 *
 *     accept -> HEAD or DOOR -> [BODY] -> BUSY -> REPLY -> IDLE or KEPT -> HEAD …
 *                     \----------\-> TOLD -> LINGER or LEAVING -> closed
 *
 * DOOR: all places for clients are taken, so its first head decides. KEPT: idle, of a member.
 * BUSY: the request is with the handler, whose deadline it has. ENDED, instead of HEAD, BODY, IDLE
 * and KEPT: the client will send no more than it has. TOLD: refused on the socket itself, and
 * libmicrohttpd still has it. LINGER: what comes after a refusal is read and thrown away, since
 * closing at once would reset the connection and take the refusal out of the client's hands;
 * LEAVING: the same, of one that got no place.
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

/* Who has borne a member's request has a place that no client gets. At the door are those who have
 * none yet, or none any more. */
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
    bool ended;              /* the client has said that it sends no more */
    bool told;               /* that it has no place: nothing that it sends is carried out */
    bool linger;             /* wanted when libmicrohttpd closes it */
    struct request *request; /* whose head or body comes, or which waits for its reply */
    uint64_t moved;          /* bytes both ways, when that was last asked */
    uint64_t ahead;          /* of them, what the client may not have read yet */
    struct loop_poll *poll;  /* LINGER */
    size_t drained;
};

enum request_state {
    REQUEST_HEAD,   /* its line is known */
    REQUEST_BODY,   /* its headers were looked at */
    REQUEST_HANDED, /* it is with the handler */
    REQUEST_ANSWERED
};

struct request {
    struct http_request pub;
    struct request *prev, *next; /* in the list of handed ones */
    struct http_server *server;
    struct connection *connection; /* NULL: it has ended while the request was with the handler */
    struct MHD_Connection *mhd;
    enum request_state state;
    unsigned looks; /* by libmicrohttpd, while it is with the handler */
    bool suspended;
    bool close;          /* the connection, after the reply */
    bool refusing;       /* by the server itself, in whatever state */
    bool direct;         /* answered on the socket itself, `fd` */
    bool member;         /* by the word of the user */
    bool body_too_large; /* said at its end */
    int fd;
    size_t space; /* for the head of the reply */
    size_t body_max;
    uint64_t body_length; /* as its head says; 0: it does not */
    uint64_t body_seen;
    size_t body_counted;  /* in the server's body_bytes */
    size_t reply_counted; /* … and reply_bytes */
    struct buf body;
    struct kept_response *kept; /* its reply; NULL: none of those */
    const char *raw;            /* where libmicrohttpd keeps the target; not to be read */
    char *target;               /* a copy of it as it came */
    size_t target_len;
    char target_small[160];
    unsigned header_count;
    struct http_header headers[LIMIT_HTTP_HEADERS];
};

struct list {
    struct connection *head, *tail;
};

/* Replies that are used again (http_response.c), by the length of their bodies. */
enum { KEPT_LISTS = 64, KEPT_IN_LIST = 64 };

struct kept_list {
    struct kept_response *first;
    unsigned count;
};

extern const char connections_full[];

struct http_server {
    struct loop *loop;
    struct http_server_options options;
    struct connection *accepting; /* while libmicrohttpd is given it */
    struct MHD_Daemon *daemon;
    struct loop_poll *daemon_poll;
    int listen_fd; /* -1: accepts no more */
    int spare_fd;  /* given up to take and refuse a connection when there are no more descriptors */
    struct loop_poll *listen_poll;
    uint16_t port;
    struct loop_timer *timer;
    uint64_t timer_us; /* UINT64_MAX: off */
    struct list phases[PHASES_TIMED];
    uint64_t phase_us[PHASES_TIMED];
    int ends_fd; /* an epoll of its own: libmicrohttpd misses an end that comes with data */
    struct loop_poll *ends_poll;
    struct request *handed;
    unsigned pending, connections;
    unsigned taken[PLACES];
    uint64_t body_bytes[2]; /* of unfinished bodies: clients', members' */
    uint64_t reply_bytes;   /* of large replies to clients that are on their way */
    uint64_t turn_bytes;    /* of members' bodies, handed over in this turn */
    uint64_t refused;
    uint64_t handled; /* requests handed over, ever */
    bool answered;    /* a request was, since the daemon ran last */
    bool left;        /* the daemon has more to do at once */
    bool stopping;
    struct kept_list kept[KEPT_LISTS];
};

void connection_phase(struct connection *c, enum phase phase);
int connection_listen(struct http_server *s, struct err *err);
void connection_deadlines(void *server); /* of the timer */
void connection_notify(void *server, struct MHD_Connection *mhd, void **context,
                       enum MHD_ConnectionNotificationCode what);
void connection_close_lingering(struct http_server *s);
/* A head is there: whether there is a place for its connection. */
bool connection_admit(struct connection *c, bool member);
/* A large reply begins: what the client has taken before says nothing of it. */
void connection_pace(struct connection *c);
/* It was refused on the socket itself. */
void connection_told(struct connection *c);

/* Callbacks of libmicrohttpd. */
void *request_begin(void *server, const char *uri, struct MHD_Connection *mhd);
enum MHD_Result request_step(void *server, struct MHD_Connection *mhd, const char *url,
                             const char *method, const char *version, const char *data, size_t *len,
                             void **context);
void request_end(void *server, struct MHD_Connection *mhd, void **context,
                 enum MHD_RequestTerminationCode code);
/* In whatever state it is, on the socket itself. MHD_NO, for libmicrohttpd to close. */
enum MHD_Result request_refuse(struct request *r, int status, const char *why, uint64_t limit,
                               uint64_t actual);
void request_refuse_socket(struct http_server *s, int fd, int status, const char *why);
void request_refuse_handed(struct http_server *s, int status, const char *why); /* all of them */

/* Past libmicrohttpd, as much as the socket takes at once; the connection is to be closed. */
void response_send(const struct request *r, const struct http_reply *reply);
/* false: libmicrohttpd has no room for its head. */
bool response_queue(struct request *r, const struct http_reply *reply, bool close);
void response_give_back(struct http_server *s, struct kept_response *k); /* NULL: nothing */
void response_free_kept(struct http_server *s);

#endif

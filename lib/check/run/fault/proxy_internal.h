/*
 * Declarations shared by the proxy's thread (proxy.c) and its connections (proxy_flow.c).
 * Everything here is used with the proxy's lock held.
 */
#ifndef RAFTKV_RUN_PROXY_INTERNAL_H
#define RAFTKV_RUN_PROXY_INTERNAL_H

#include <pthread.h>
#include <stddef.h>

#include "lib/base/limits.h"
#include "lib/base/prng.h"
#include "lib/check/run/fault/proxy.h"

enum {
    PROXY_CONNECTIONS_MAX = 4096,
    PROXY_PIECE_BYTES = 64 << 10,
    PROXY_QUEUE_BYTES = 1 << 20, /* per direction; reading pauses at this limit */
    PROXY_HEAD_BYTES = 4096,     /* bytes of the first request searched for the sender's name */
    PROXY_RESEND_MS = 200,       /* minimum delay that a lost packet causes */
    PROXY_RESETS_OF_LOSSES = 8,  /* one loss in this many resets the connection */
    PROXY_SEGMENT_BYTES = 1460,
    PROXY_BUFFER_BYTES = 32 << 10,
    PROXY_NOBODY = PROXY_NODES_MAX,
};

struct piece {
    struct piece *next;
    uint64_t due_us;
    size_t len, at;
    uint8_t data[];
};

/* One direction of a connection. */
struct flow {
    struct piece *first, **tail;
    size_t queued;
    uint64_t last_due_us;
    bool in_ended; /* the sender closed its side */
    bool out_full; /* the receiving socket is full; wait for EPOLLOUT */
    bool out_shut;
    bool too_large; /* it has a piece that its link does not carry */
};

/* The source of an epoll event: one side of a connection, or a listening port. */
struct watch {
    struct connection *connection;
    unsigned side; /* 0: the initiator, 1: the node; for a port, the node's index */
    uint32_t events;
    int fd;
    bool detached; /* removed from the epoll set */
};

/* flows[0] goes from the initiator to the node, and flows[1] in the opposite direction. */
struct connection {
    struct connection *next, *previous;
    struct watch sides[2];
    struct flow flows[2];
    unsigned from, to; /* node indexes; `from` is PROXY_NOBODY for an unknown sender */
    bool identified, connecting;
    bool was_cut; /* its link was cut since it last healed */
    bool gone;    /* one side has failed, but a cut link hides that from the other */
    bool closed;  /* to be freed at the end of the loop iteration */
    char head[PROXY_HEAD_BYTES + 1];
    size_t head_len;
};

struct proxy_node {
    char name[LIMIT_NAME_BYTES + 1];
    uint16_t port, target;
    uint32_t position_ms;
    struct watch listening; /* its fd is -1 while the port is closed */
};

struct proxy {
    pthread_t thread;
    pthread_mutex_t lock;
    bool stop, healed, limits_buffers;
    int epoll, wake;
    struct prng prng;
    struct proxy_node nodes[PROXY_NODES_MAX];
    unsigned node_count;
    struct proxy_link links[PROXY_NODES_MAX + 1][PROXY_NODES_MAX + 1];
    uint64_t busy_until_us[PROXY_NODES_MAX + 1][PROXY_NODES_MAX + 1];
    struct connection *connections;
    unsigned connection_count;
    struct proxy_stats stats;
};

/* Applies proxy_limit_buffers to a socket that is not connected yet. */
void flow_limit_buffer(const struct proxy *p, int fd);
/* Accepts one connection on a node's port. */
void flow_accept(struct proxy *p, unsigned place);
void flow_event(struct proxy *p, struct connection *c, unsigned side, uint32_t events);
/* Sends the pieces that are due and updates the epoll events. Returns the time at which the next
 * piece is due, or UINT64_MAX. */
uint64_t flow_pump(struct proxy *p, struct connection *c);
/* Called after a link has healed. If the connection was cut, it either resumes or is reset. */
void flow_healed(struct proxy *p, struct connection *c);
void flow_close(struct proxy *p, struct connection *c, bool reset);
void connections_sweep(struct proxy *p); /* frees the closed connections */

/* Extracts the node name from the User-Agent in a request's headers; the name is empty if there
 * is none. Returns false if the headers are incomplete. */
bool proxy_sender(const char *head, char name[LIMIT_NAME_BYTES + 1]);

#endif

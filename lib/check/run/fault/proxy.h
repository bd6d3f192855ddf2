/*
 * A TCP proxy that injects network faults between local nodes. It runs in its own thread and has
 * one listening port in front of each node. Nodes advertise that port, so all traffic between
 * them passes through the proxy; clients use the nodes' own ports.
 *
 * The proxy identifies the sender from the User-Agent of a connection's first request, in which
 * a node gives its name, or from the header X-PeerURLs, in which etcd gives its port. Each ordered
 * pair of nodes is therefore a separate link: link i -> j carries the requests of node i to node j,
 * and also the responses of i to j. Connections without a sender are not affected by faults.
 *
 * TCP never drops data, so a cut link is silent: the bytes wait, as if they were being
 * retransmitted. When the link heals, they are either delivered late or the connection is reset,
 * with equal probability. A lost packet is modelled as a pause as long as a retransmission, and
 * one loss in eight resets the connection.
 *
 * Every function may be called by any thread.
 */
#ifndef RAFTKV_RUN_PROXY_H
#define RAFTKV_RUN_PROXY_H

#include <stdint.h>

#include "lib/base/err.h"

enum { PROXY_NODES_MAX = 16 };

struct proxy;

/* The faults of one link. All zeros mean a healthy link. */
struct proxy_link {
    bool cut;
    uint32_t delay_ms, jitter_ms; /* added to each piece of data; order is preserved */
    uint32_t loss_per_mille;      /* pieces per 1,000 that count as lost */
    uint32_t bytes_a_ms;          /* bandwidth limit; 0: unlimited */
    /* If not 0, only this much of a connection's data is under way, and the rest waits at its
     * sender. The connections then share the bandwidth, as with TCP. */
    uint32_t window_bytes;
    uint32_t largest_bytes; /* if not 0, a larger piece cuts its direction of the connection */
};

struct proxy_stats {
    uint64_t connections, strangers, resets, bytes;
    uint64_t held; /* pieces whose delivery was delayed */
};

int proxy_new(uint64_t seed, struct proxy **out, struct err *err);
void proxy_free(struct proxy *p);
/* Gives the sockets Ethernet's segment size and small buffers. Otherwise the kernel acknowledges
 * megabytes that a narrow link has yet to carry. It must be called before proxy_add. */
void proxy_limit_buffers(struct proxy *p);
/* Opens a free port that forwards to 127.0.0.1:`target`, for the node called `name`. Stores the
 * node's index, counted from 0, in `place`. */
int proxy_add(struct proxy *p, const char *name, uint16_t target, unsigned *place, uint16_t *port,
              struct err *err);
/* Opens or closes a node's port. The port is closed while the node is down, so that connections
 * are refused as they would be without the proxy. */
int proxy_open(struct proxy *p, unsigned place, bool open, struct err *err);
/* Data between two nodes is delayed by the difference of their positions, which are 0 at first. That is
 * no fault, so proxy_heal does not remove it. */
void proxy_position(struct proxy *p, unsigned place, uint32_t position_ms);
void proxy_set(struct proxy *p, unsigned from, unsigned to, const struct proxy_link *link);
struct proxy_link proxy_get(struct proxy *p, unsigned from, unsigned to);
void proxy_heal(struct proxy *p); /* removes the faults of all links */
void proxy_stats(struct proxy *p, struct proxy_stats *stats);

/* Reserves a TCP port of 127.0.0.1 below the ephemeral range until this process ends, and returns
 * it, or 0 if none is found. A socket needs SO_REUSEADDR to listen on it. Thread-safe. */
uint16_t free_port(void);

#endif

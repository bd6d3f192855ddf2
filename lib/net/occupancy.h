/*
 * How many of a port's connections may be occupied by calls that last as long as their clients want. Such a connection
 * cannot give way to a new one, so some are always left for writes, renewals and health checks.
 */
#ifndef RAFTKV_NET_OCCUPANCY_H
#define RAFTKV_NET_OCCUPANCY_H

#include <stdint.h>

#define OCCUPANCY_REFUSAL                                                                          \
    "the connections that this node has left are kept for short requests; try again later, or "    \
    "use another member"

/* The kinds of lasting calls. Each kind may occupy more connections than the one before it. */
enum occupant {
    OCCUPANT_WATCH,
    OCCUPANT_WAIT,     /* a request for a lock, or a stream that ends by itself */
    OCCUPANT_RENEWALS, /* a stream of renewals of leases */
};

/* Returns the number of occupied connections from which such a call may not occupy another. */
static inline uint64_t occupancy_max(enum occupant who, uint64_t connections)
{
    switch (who) {
    case OCCUPANT_WATCH: return connections * 7 / 8;
    case OCCUPANT_WAIT: return connections - connections / 16;
    case OCCUPANT_RENEWALS: break;
    }
    return connections - connections / 32;
}

#endif

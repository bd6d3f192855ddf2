/*
 * The number of forwarded requests that may be in flight at once.
 *
 * Each forwarded request holds one of the leader's limited connections. A few saturate a
 * low-latency link; a higher round-trip time needs more for the same throughput. The round-trip
 * time is estimated from the fastest recent reply, since the others include the leader's
 * processing time. On a busy node, a wider window itself delays all replies, and each further connection
 * costs a TLS handshake. The estimate therefore rises only slowly once the window has been widened,
 * unless the rate has fallen further than load would explain.
 */
#ifndef RAFTKV_POLICY_FORWARD_WINDOW_H
#define RAFTKV_POLICY_FORWARD_WINDOW_H

#include <stdint.h>

#include "lib/base/limits.h"

enum {
    FORWARD_WINDOW_MIN = 64,
    FORWARD_WINDOW_MAX = LIMIT_PEER_CONNECTIONS,
    FORWARD_WINDOW_RATE = 6400, /* the requests per second that the window is sized for */
};

struct forward_window {
    unsigned size; /* 0 until the first estimate, which means FORWARD_WINDOW_MIN */
    unsigned answers;
    uint64_t fastest_us, trip_us;
};

unsigned forward_window_size(const struct forward_window *w);
/* Records the time from sending a request to its reply. */
void forward_window_answered(struct forward_window *w, uint64_t took_us);

#endif

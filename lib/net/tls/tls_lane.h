/*
 * Lanes keep the handshakes of members from queueing behind those of clients.
 *
 * A certificate arrives too late for that, so a node names its lane in a private extension of the
 * ClientHello, which other servers ignore (RFC 8446 §4.1.2). Anybody can send that extension. A lane
 * therefore grants nothing but a share of the time for handshakes and of the overflow slots.
 */
#ifndef RAFTKV_NET_TLS_LANE_H
#define RAFTKV_NET_TLS_LANE_H

#include "lib/base/buf.h"

struct ssl_ctx_st;

enum tls_lane {
    TLS_LANE_CLIENT,
    TLS_LANE_MEMBER,    /* hellos, snapshots and forwarded requests; there can be many at once */
    TLS_LANE_CONSENSUS, /* Raft messages */
    TLS_LANES
};

/* Makes a client's context name the lane. Returns false if OpenSSL fails. */
bool tls_lane_announce(struct ssl_ctx_st *context, enum tls_lane lane);

/* Returns the lane that the first bytes of a connection name. A node's ClientHello is shorter than
 * TLS_LANE_BYTES, and arrives in one packet. */
enum { TLS_LANE_BYTES = 1024 };
enum tls_lane tls_lane_of(struct slice first);

#endif

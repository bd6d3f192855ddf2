/*
 * gRPC transport for the client. It encodes a call as a message of raftkv.proto, and converts
 * the reply to its HTTP equivalent, so that the rest of the client handles both protocols alike.
 *
 * Statuses are interpreted as gRPC client libraries do. They resend a write after UNAVAILABLE,
 * so from a node that status means "not applied", whatever the other trailers say. Without the
 * raftkv-error trailer, the status comes from a proxy, which may have lost its connection to the
 * node after forwarding the write.
 */
#ifndef RAFTKV_CLIENT_GRPC_INTERNAL_H
#define RAFTKV_CLIENT_GRPC_INTERNAL_H

#include "lib/client/call_internal.h"
#include "lib/client/wire_internal.h"

/* Writes the framed request message into `body` and returns the method's path. `session` is the
 * client id for a write, and otherwise NULL. `since` is omitted if it is 0. */
const char *grpc_ask(const struct call *call, const char *consistency, const char *session,
                     uint64_t seq, uint64_t since, struct buf *body);
/* Takes the node's version from a reply to GetNodeInfo, if it has one. */
void grpc_told_index(struct wire_reply *reply);
/* Converts the status and body of `reply` to those of the HTTP API. The new body is stored in
 * `json`. */
void grpc_told(const struct call *call, struct wire_reply *reply, struct buf *json);

#endif

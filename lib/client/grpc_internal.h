/*
 * Calls by gRPC: what is asked for as a message of raftkv.proto, and what came as HTTP would have
 * told it, so that the rest of the client knows no difference.
 *
 * A node's status is believed as client libraries do: after UNAVAILABLE they send a write again, so
 * it must not have been applied, whatever stands beside it. Without the trailer raftkv-error it is a
 * proxy's, which may have lost the node after passing the write on.
 */
#ifndef RAFTKV_CLIENT_GRPC_INTERNAL_H
#define RAFTKV_CLIENT_GRPC_INTERNAL_H

#include "lib/client/call_internal.h"
#include "lib/client/wire_internal.h"

/* Path of the method, and the call's body, framed. `session`: NULL, or that of a write. */
const char *grpc_ask(const struct call *call, const char *consistency, const char *session,
                     uint64_t seq, struct buf *body);
/* Status and body of `reply` become those of the HTTP API; `json` has the new body. */
void grpc_told(const struct call *call, struct wire_reply *reply, struct buf *json);

#endif

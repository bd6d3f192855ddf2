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

enum { FRAME_BYTES = 5 }; /* message prefix: compression flag and length */

/* https://grpc.io/docs/guides/status-codes/ */
enum {
    STATUS_OK = 0,
    STATUS_INVALID_ARGUMENT = 3,
    STATUS_DEADLINE_EXCEEDED = 4,
    STATUS_PERMISSION_DENIED = 7,
    STATUS_RESOURCE_EXHAUSTED = 8,
    STATUS_FAILED_PRECONDITION = 9,
    STATUS_UNIMPLEMENTED = 12,
    STATUS_UNAVAILABLE = 14,
    STATUS_UNAUTHENTICATED = 16,
};

/* A message is what is appended between these calls. The first one clears the buffer. */
void grpc_frame_begin(struct buf *body);
void grpc_frame_end(struct buf *body);
size_t grpc_frame_bytes(struct slice body); /* of the first frame; 0 if it is incomplete */
/* Finds the first message. Returns false if it is incomplete or compressed. */
bool grpc_frame_message(struct slice body, struct slice *message);

/* Writes the framed request message into `body` and returns the method's path. `session` is the
 * client id for a write, and otherwise NULL. `since` is omitted if it is 0. */
const char *grpc_ask(const struct call *call, const char *consistency, const char *session,
                     uint64_t seq, uint64_t since, struct buf *body);
/* Takes the node's version from a reply to GetIndex, if it has one. */
void grpc_told_index(struct wire_reply *reply);
/* Converts the status and body of `reply` to those of the HTTP API. The new body is stored in
 * `json`. */
void grpc_told(const struct call *call, struct wire_reply *reply, struct buf *json);

#endif

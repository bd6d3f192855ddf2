/*
 * The private declarations of the gRPC front end.
 *
 *   grpc.c      the path of a call, and errors
 *   messages.c  the table of methods, and the messages of raftkv.proto
 *   health.c    the messages of grpc.health.v1
 *
 * UNAVAILABLE is used only for calls that had no effect, because client libraries retry such
 * calls automatically. A write that may have been applied ends with UNKNOWN or
 * DEADLINE_EXCEEDED, and has the trailer raftkv-outcome.
 */
#ifndef RAFTKV_API_GRPC_GRPC_INTERNAL_H
#define RAFTKV_API_GRPC_GRPC_INTERNAL_H

#include "lib/api_grpc/grpc_api.h"
#include "lib/net/protobuf.h"

/* One gRPC call and the typed call that it was decoded into. */
struct grpc_exchange {
    struct api_call call; /* must be the first field */
    struct server *server;
    struct grpc_call *grpc;
    const struct grpc_method *method;
    bool unknown_service; /* health: the call asks about a service that this node does not have */
    bool event_sent;
    bool rejected; /* the request could not be decoded, so the answer is always an error */
};

/* Fills x->call from the message. */
typedef int grpc_decoder(struct grpc_exchange *x, struct slice message, struct err *err);
/* Appends the message for a response or an event. */
typedef int grpc_encoder(const struct grpc_exchange *x, const struct api_response *response,
                         struct buf *out);

struct grpc_method {
    const char *name;
    enum api_op op;
    grpc_decoder *decode;
    grpc_encoder *encode;
    int answered_error; /* an error code that `encode` turns into a message; 0: none */
    bool streams;
};

const struct grpc_method *grpc_method_find(const char *name);

grpc_decoder grpc_decode_health_check, grpc_decode_health_watch;
grpc_encoder grpc_encode_health;

#endif

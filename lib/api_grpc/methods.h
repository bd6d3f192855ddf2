/* The methods of the gRPC front end. Their decoders need neither a server nor a connection. */
#ifndef RAFTKV_API_GRPC_METHODS_H
#define RAFTKV_API_GRPC_METHODS_H

#include "lib/api/watch.h"
#include "lib/api_grpc/grpc_api.h"

/* One gRPC call and the typed call that it was decoded into. */
struct grpc_exchange {
    struct api_call call; /* must be the first field */
    struct server *server;
    struct grpc_call *grpc;
    const struct grpc_method *method;
    struct api_fence *fences; /* the request points to these two */
    struct txn_step *steps;
    uint8_t *bound;       /* the end of a right to a prefix */
    bool only_reads;      /* a transaction that may be evaluated again */
    bool unknown_service; /* health: the call asks about a service that this node does not have */
    bool event_sent;
    bool rejected; /* the request could not be decoded, so the answer is always an error */
};

void grpc_exchange_init(struct grpc_exchange *x, struct server *server, struct grpc_call *call,
                        const struct grpc_method *method);
void grpc_exchange_free(struct grpc_exchange *x);

/* Fills x->call from the message. That of a watch fills the struct that the request points to. */
typedef int grpc_decoder(struct grpc_exchange *x, struct slice message, struct err *err);
/* Appends the message for a response or an event. */
typedef int grpc_encoder(const struct grpc_exchange *x, const struct api_response *response,
                         struct buf *out);

struct protobuf_message;

struct grpc_method {
    const char *name;
    enum api_op op;
    grpc_decoder *decode;
    grpc_encoder *encode; /* NULL for a watch, which has a responder of its own */
    /* The message types, for a decoder or an encoder that handles several. Each must describe the struct that this
     * function uses. They are NULL if the function has only one type. */
    const struct protobuf_message *request, *response;
    int answered_error; /* an error code that `encode` turns into a message; 0: none */
    bool streams;
};

extern const struct grpc_method grpc_methods[];
extern const size_t grpc_method_count;
const struct grpc_method *grpc_method_find(const char *name);

#endif

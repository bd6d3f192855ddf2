/*
 * gRPC over HTTP/2 without TLS, on a port of its own and a loop that is given to it. nghttp2 reads
 * and writes the frames; what stands in a message is its user's business.
 *
 * Loop thread only. A call is handed over once its request is whole, and ends with grpc_reply; one
 * that streams is kept by grpc_keep and sent messages with grpc_send before that. A client that goes
 * or cancels is seen by grpc_gone: replies to it go nowhere.
 *
 * Only reads may have large answers. If there is no room for one while the client is still taking
 * earlier answers, it is discarded, and the call is handed over again when there is room.
 *
 * Bounded: connections, calls of each, headers, messages, bytes that are on their way both ways,
 * resets and settings in a row, connections that do nothing or take nothing. Over a limit a call
 * ends with RESOURCE_EXHAUSTED or UNAVAILABLE, never with a word that leaves open what was done.
 */
#ifndef RAFTKV_NET_GRPC_SERVER_H
#define RAFTKV_NET_GRPC_SERVER_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/net/loop.h"

/* https://grpc.github.io/grpc/core/md_doc_statuscodes.html */
enum grpc_status {
    GRPC_OK = 0,
    GRPC_UNKNOWN = 2,
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_DEADLINE_EXCEEDED = 4,
    GRPC_NOT_FOUND = 5,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_FAILED_PRECONDITION = 9,
    GRPC_ABORTED = 10,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_INTERNAL = 13,
    GRPC_UNAVAILABLE = 14,
    GRPC_UNAUTHENTICATED = 16,
};

struct grpc_call {
    const char *method;   /* "/package.Service/Method" */
    struct slice message; /* the request's; valid until the reply, or grpc_keep */
    uint64_t received_us; /* CLOCK_BOOTTIME */
    uint64_t timeout_us;  /* as the client says it; 0: it does not */
    const char *cluster;  /* the metadata raftkv-cluster, cut if it is long; NULL: none */
    void *user;           /* the handler's own */
};

/* Beside the status. Values are cut to printable ASCII. */
struct grpc_trailer {
    const char *name, *value;
};

struct grpc_answer {
    enum grpc_status status;
    const char *message; /* for people; NULL: none */
    struct buf *body;    /* the message, if the status is GRPC_OK; taken; NULL: none */
    const struct grpc_trailer *trailers;
    size_t trailer_count;
};

void grpc_reply(struct grpc_call *call, const struct grpc_answer *answer);
/* For a call that lasts as long as its client likes. false: there are too many, and it is answered. */
bool grpc_keep(struct grpc_call *call);
/* One more message of a stream; `body` is taken. false: its client takes them too slowly. */
bool grpc_send(struct grpc_call *call, struct buf *body);
bool grpc_gone(const struct grpc_call *call);

struct grpc_server_options {
    const char *host; /* numeric address */
    uint16_t port;    /* 0: any free one */
    unsigned connections_max;
    size_t message_max;              /* bytes of a request's message */
    bool (*has)(const char *method); /* calls of others are not handed over */
    void (*handle)(void *self, struct grpc_call *call);
    void *self;
};

struct grpc_server;
int grpc_server_start(struct loop *l, const struct grpc_server_options *options,
                      struct grpc_server **out, struct err *err);
uint16_t grpc_server_port(const struct grpc_server *s);
/* Takes no more connections, and says GOAWAY to those there are: what they have asked is answered. */
void grpc_server_quiesce(struct grpc_server *s);
/* Calls that are not answered, or whose answers are not sent; once it is quiet, connections too. */
unsigned grpc_server_pending(const struct grpc_server *s);
unsigned grpc_server_connections(const struct grpc_server *s);
/* Closes and frees; calls that the handler still has are answered by it later, to nobody. */
void grpc_server_stop(struct grpc_server *s);

#endif

/* The gRPC front end: raftkv.proto, grpc.health.v1 and server reflection. Loop thread only. */
#ifndef RAFTKV_API_GRPC_GRPC_API_H
#define RAFTKV_API_GRPC_GRPC_API_H

#include "lib/net/grpc/grpc_server.h"
#include "lib/server/server.h"

struct grpc_api_options {
    struct tls *tls; /* NULL: none */
    struct io_threads *threads;
    const char *host;
    uint16_t port;
    unsigned connections_max;
};

/* Starts a listener that submits its calls to the server. The caller stops it. */
int grpc_api_listen(struct loop *loop, struct server *server,
                    const struct grpc_api_options *options, struct grpc_server **out,
                    struct err *err);

#endif

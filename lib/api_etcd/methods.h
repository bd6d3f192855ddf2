/* The table of the methods of etcd's services. */
#ifndef RAFTKV_API_ETCD_METHODS_H
#define RAFTKV_API_ETCD_METHODS_H

#include "lib/net/grpc/protobuf.h"
#include "lib/net/occupancy.h"

struct etcd_exchange;

enum etcd_shape {
    ETCD_UNARY,
    ETCD_WAITS,   /* unary, but it may wait for as long as its client wants */
    ETCD_STREAMS, /* one request, and any number of responses */
    ETCD_DUPLEX,  /* any number of both; `serve` gets no request */
};

struct etcd_method {
    const char *name; /* "/etcdserverpb.KV/Range" */
    /* In the gateway, below /v3/: "kv/range". The second is an older spelling, or NULL. */
    const char *paths[2];
    const struct protobuf_message *request, *response;
    enum etcd_shape shape;
    /* It must end the exchange, now or later. In a unary call the request stays valid until then, and
     * otherwise only until this returns. */
    void (*serve)(struct etcd_exchange *x, struct slice request);
    /* The rest of the message of Unimplemented. If `serve` is set too, only raftkv-etcd serves the method. */
    const char *instead;
    unsigned access;  /* for server_gate */
    unsigned variant; /* tells apart the methods that share a handler */
};

static inline bool etcd_method_streams(const struct etcd_method *m)
{
    return m->shape == ETCD_STREAMS || m->shape == ETCD_DUPLEX;
}

extern const struct etcd_method etcd_methods[];
extern const size_t etcd_method_count;
/* These return NULL if there is no such method. */
const struct etcd_method *etcd_method_named(const char *name);
const struct etcd_method *etcd_method_at(struct slice path);
bool etcd_method_vital(const struct etcd_method *m); /* see server_vital; `m` may be NULL */
/* Returns how a call of this method occupies its connection. The method must not be ETCD_UNARY. */
enum occupant etcd_method_occupant(const struct etcd_method *m);
/* Writes the message of Unimplemented for a method without `serve`, or for NULL. */
enum { ETCD_UNIMPLEMENTED_BYTES = 256 };
void etcd_unimplemented(const struct etcd_method *method, char out[ETCD_UNIMPLEMENTED_BYTES]);

#endif

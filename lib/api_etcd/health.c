/*
 * grpc.health.v1 on the etcd port. As in etcd, the only service is the server as a whole, which has
 * the empty name, and it is SERVING whether or not there is a leader.
 */
#include "lib/api_etcd/handlers_internal.h"

enum { HEALTH_SERVING = 1, HEALTH_SERVICE_UNKNOWN = 3, HEALTH_RESPONSE_BYTES = 16 };

struct health_request {
    struct slice service;
};

/* Returns false if the request was refused. */
static bool decode(struct etcd_exchange *x, struct slice request, bool *known)
{
    static const struct protobuf_field fields[] = {
        PROTOBUF_FIELD(1, STRING, health_request, service)};
    static const struct protobuf_message message = PROTOBUF_MESSAGE(fields);
    struct health_request q = {.service.len = 0};
    struct err err;
    if (protobuf_decode(request, &message, &q, &err) != 0) {
        etcd_fail(x, GRPC_INVALID_ARGUMENT, err.text);
        return false;
    }
    *known = q.service.len == 0;
    return true;
}

static struct buf *encode(bool known, struct buf *out)
{
    buf_init(out, HEALTH_RESPONSE_BYTES);
    protobuf_put_number(1, known ? HEALTH_SERVING : HEALTH_SERVICE_UNKNOWN, out);
    return out;
}

void etcd_health_check(struct etcd_exchange *x, struct slice request)
{
    struct buf out;
    bool known;
    if (!decode(x, request, &known))
        return;
    if (known)
        etcd_reply(x, encode(true, &out));
    else
        etcd_fail(x, GRPC_NOT_FOUND, "unknown service");
}

static void watch_left(struct etcd_exchange *x)
{
    etcd_reply(x, nullptr);
}

void etcd_health_watch(struct etcd_exchange *x, struct slice request)
{
    static const struct etcd_follower follower = {.left = watch_left};
    struct buf out;
    bool known;
    if (!decode(x, request, &known))
        return;
    x->follower = &follower;
    etcd_send(x, encode(known, &out));
}

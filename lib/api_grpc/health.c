/*
 * The messages of grpc.health.v1, which gives load balancers and orchestrators the result of
 * /readyz. The service "primary" stands for /readyz?primary.
 */
#include "lib/api_grpc/grpc_internal.h"

enum { HEALTH_SERVING = 1, HEALTH_NOT_SERVING = 2, HEALTH_SERVICE_UNKNOWN = 3 };

struct health {
    struct slice service;
    uint64_t status;
};
static const struct protobuf_field health_request_fields[] = {
    PROTOBUF_FIELD(1, STRING, health, service)};
static const struct protobuf_field health_response_fields[] = {
    PROTOBUF_FIELD(1, UINT, health, status)};
static const struct protobuf_message health_request = PROTOBUF_MESSAGE(health_request_fields),
                                     health_response = PROTOBUF_MESSAGE(health_response_fields);

int grpc_decode_health_watch(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct health q = {.status = 0};
    int code = protobuf_decode(message, &health_request, &q, err);
    x->call.request.primary = slice_compare(q.service, slice_str("primary")) == 0;
    x->unknown_service = q.service.len > 0 && !x->call.request.primary &&
                         slice_compare(q.service, slice_str("raftkv.v1.RaftKVService")) != 0;
    return code;
}

int grpc_decode_health_check(struct grpc_exchange *x, struct slice message, struct err *err)
{
    int code = grpc_decode_health_watch(x, message, err);
    return code == 0 && x->unknown_service ? err_set(err, ERR_NOT_FOUND, "no such service") : code;
}

/* An error arrives here if a fault has paused the node. */
int grpc_encode_health(const struct grpc_exchange *x, const struct api_response *response,
                       struct buf *out)
{
    bool ready = !response->error && response->readiness->ready;
    struct health h = {.status = ready ? HEALTH_SERVING : HEALTH_NOT_SERVING};
    if (x->unknown_service)
        h.status = HEALTH_SERVICE_UNKNOWN;
    return protobuf_encode(&health_response, &h, out);
}

/* grpc.health.v1: what /readyz says, for balancers and orchestrators that ask by gRPC. Who watches is
 * told each change, looked for once a second. */

#include "lib/base/mem.h"
#include "lib/node/grpc_internal.h"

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

struct health_watch {
    TAILQ_ENTRY(health_watch) link;
    struct grpc_call *call;
    bool known;
    uint64_t told;
};

static uint64_t health_now(struct node *n)
{
    return node_ready(n, NULL) ? HEALTH_SERVING : HEALTH_NOT_SERVING;
}

static void health_body(uint64_t status, struct buf *out)
{
    struct health h = {.status = status};
    buf_init(out, 16);
    protobuf_encode(&health_response, &h, out);
}

static void watch_tell(struct health_watch *w, uint64_t now)
{
    uint64_t status = w->known ? now : HEALTH_SERVICE_UNKNOWN;
    struct buf body;
    if (status == w->told)
        return;
    health_body(status, &body);
    if (grpc_send(w->call, &body))
        w->told = status;
}

/* false: answered. */
static bool read_service(struct grpc_call *call, bool *known)
{
    struct health q = {.status = 0};
    struct err err;
    if (protobuf_decode(call->message, &health_request, &q, &err) != 0) {
        grpc_reply(call,
                   &(struct grpc_answer){.status = GRPC_INVALID_ARGUMENT, .message = err.text});
        return false;
    }
    *known =
        q.service.len == 0 || slice_compare(q.service, slice_str("raftkv.v1.RaftKVService")) == 0;
    return true;
}

void grpc_health_check(struct node *n, struct grpc_call *call)
{
    struct buf body;
    bool known;
    if (!read_service(call, &known))
        return;
    if (!known) {
        grpc_reply(call,
                   &(struct grpc_answer){.status = GRPC_NOT_FOUND, .message = "no such service"});
        return;
    }
    health_body(health_now(n), &body);
    grpc_reply(call, &(struct grpc_answer){.status = GRPC_OK, .body = &body});
}

static void watch_end(struct node *n, struct health_watch *w)
{
    const struct grpc_trailer error = {"raftkv-error", err_name(ERR_SHUTTING_DOWN)};
    TAILQ_REMOVE(&n->health_watches, w, link);
    grpc_reply(w->call, &(struct grpc_answer){.status = GRPC_UNAVAILABLE,
                                              .message = "this node shuts down",
                                              .trailers = &error,
                                              .trailer_count = 1});
    mem_free(w);
}

void grpc_health_watch(struct node *n, struct grpc_call *call)
{
    bool known;
    if (!read_service(call, &known) || !grpc_keep(call))
        return;
    struct health_watch *w = mem_zalloc(sizeof(*w));
    *w = (struct health_watch){.call = call, .known = known};
    TAILQ_INSERT_TAIL(&n->health_watches, w, link);
    if (n->phase == NODE_STOPPING) /* the stop would wait for it */
        watch_end(n, w);
    else
        watch_tell(w, health_now(n));
}

void grpc_look(struct node *n)
{
    struct health_watch *w, *next;
    uint64_t now = TAILQ_EMPTY(&n->health_watches) ? 0 : health_now(n);
    for (w = TAILQ_FIRST(&n->health_watches); w; w = next) {
        next = TAILQ_NEXT(w, link);
        if (grpc_gone(w->call))
            watch_end(n, w);
        else
            watch_tell(w, now);
    }
}

void grpc_health_stop(struct node *n)
{
    while (!TAILQ_EMPTY(&n->health_watches))
        watch_end(n, TAILQ_FIRST(&n->health_watches));
}

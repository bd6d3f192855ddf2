/* The transport of etcd's API over gRPC. */
#include <string.h>

#include "lib/api_etcd/errors_internal.h"
#include "lib/api_etcd/screen_internal.h"
#include "lib/base/mem.h"
#include "lib/net/shared_port.h"

enum { METADATA_HAS_LEADER }; /* positions in the gRPC server's option `metadata` */

struct etcd_grpc {
    struct etcd_exchange x; /* must be the first field */
    struct grpc_call *call;
};

static struct grpc_call *call_of(const struct etcd_exchange *x)
{
    return ((const struct etcd_grpc *)x)->call;
}

static void count_bytes(struct etcd_api *api, size_t in, size_t out)
{
    server_site(api->server)->bytes_in += in;
    server_site(api->server)->bytes_out += out;
    api->meters.grpc_bytes_in += in;
    api->meters.grpc_bytes_out += out;
}

/* ---- output ---- */

static void end_call(struct etcd_exchange *x, enum grpc_status status, const char *text,
                     struct buf *response)
{
    struct grpc_answer answer = {.status = status,
                                 .message = text,
                                 .body = response,
                                 .final = response && (x->method->access & API_WRITES)};
    struct grpc_call *call = call_of(x);
    /* The call cannot be repeated or refused, because the write has been applied. */
    if (answer.final && !grpc_fits(call, response->len)) {
        buf_release(response);
        answer = (struct grpc_answer){.status = etcd_errors[ETCD_TIMED_OUT].status,
                                      .message = etcd_errors[ETCD_TIMED_OUT].text};
    } else if (response && !x->left) {
        count_bytes(x->api, 0, response->len);
    }
    grpc_reply(call, &answer);
    mem_free(x);
}

static void cut_call(struct etcd_exchange *x, enum grpc_status status, const char *text)
{
    grpc_cut(call_of(x), status, text);
}

static void abort_call(struct etcd_exchange *x)
{
    grpc_abort(call_of(x));
}

static void send_message(struct etcd_exchange *x, struct buf *response)
{
    count_bytes(x->api, 0, response->len);
    grpc_queue(call_of(x), response);
}

static void send_series(struct etcd_exchange *x, struct slice series)
{
    count_bytes(x->api, 0, series.len);
    grpc_queue_series(call_of(x), series);
}

static size_t buffered(const struct etcd_exchange *x)
{
    return grpc_buffered(call_of(x));
}

static void hold(struct etcd_exchange *x, bool held)
{
    grpc_hold(call_of(x), held);
}

static bool gone(const struct etcd_exchange *x)
{
    return grpc_gone(call_of(x));
}

/* ---- events of a call that is not unary ---- */

static void on_drained(struct grpc_call *call)
{
    struct etcd_exchange *x = call->user;
    if (x->follower->drained)
        x->follower->drained(x);
}

static void on_gone(struct grpc_call *call)
{
    etcd_left(call->user);
}

static void on_message(struct grpc_call *call, struct slice message)
{
    struct etcd_exchange *x = call->user;
    count_bytes(x->api, message.len, 0);
    if (x->follower->request)
        x->follower->request(x, message);
}

static void on_half_closed(struct grpc_call *call)
{
    struct etcd_exchange *x = call->user;
    if (x->follower->half_closed)
        x->follower->half_closed(x);
}

static bool admitted(struct grpc_call *call)
{
    return etcd_admitted(call->user);
}

/* ---- new calls ---- */

static struct server_visitor visitor_of(const struct grpc_call *call, const struct etcd_method *m)
{
    return (struct server_visitor){.port = call->port,
                                   .encrypted = call->encrypted,
                                   .peer = call->peer,
                                   .access = m ? m->access : 0,
                                   .protocol = API_BY_ETCD_GRPC,
                                   .address = call->address,
                                   .path = slice_str(call->method)};
}

/* Refuses a call that the node's TLS settings do not let in, and then returns true. */
static bool turned_away(struct etcd_api *api, struct grpc_call *call, const struct etcd_method *m)
{
    const struct server_visitor visitor = visitor_of(call, m);
    struct grpc_answer answer = {.body = nullptr};
    struct api_error e;
    struct err err;
    if (server_gate(api->server, &visitor, &err) == 0)
        return false;
    server_gate_refused(api->server, &visitor, &err);
    api_error_from(&e, &err, OUTCOME_NONE);
    answer.status = etcd_status_of(&e, &answer.message);
    etcd_count(api, m, answer.status);
    grpc_reply(call, &answer);
    return true;
}

/* Returns whether a long call of this kind may occupy its connection. A connection that is occupied
 * under a wider limit gives no right to a narrower one, because the new call may outlast the
 * others. */
static bool may_occupy(const struct etcd_api *api, const struct grpc_call *call, enum occupant who)
{
    if (shared_port_admits(api->port, who, grpc_connection_occupied(call)))
        return true;
    for (const struct grpc_call *kept = nullptr; (kept = grpc_next_kept(call, kept)) != nullptr;)
        if (etcd_method_occupant(etcd_method_named(kept->method)) <= who)
            return true;
    return false;
}

/* Keeps a call that is not unary open, or else refuses it and returns false. */
static bool keep(struct etcd_api *api, struct grpc_call *call, const struct etcd_method *m)
{
    if (may_occupy(api, call, etcd_method_occupant(m)))
        return grpc_keep_with_request(call);
    etcd_count(api, m, GRPC_UNAVAILABLE);
    grpc_reply(call,
               &(struct grpc_answer){.status = GRPC_UNAVAILABLE, .message = OCCUPANCY_REFUSAL});
    return false;
}

static void handle(void *self, struct grpc_call *call)
{
    static const struct etcd_transport transport = {.end = end_call,
                                                    .cut = cut_call,
                                                    .abort = abort_call,
                                                    .send = send_message,
                                                    .send_series = send_series,
                                                    .buffered = buffered,
                                                    .hold = hold,
                                                    .gone = gone};
    static const struct grpc_flow flow = {.drained = on_drained,
                                          .gone = on_gone,
                                          .message = on_message,
                                          .half_closed = on_half_closed,
                                          .admitted = admitted};
    struct etcd_api *api = self;
    const struct etcd_method *m = etcd_method_named(call->method);
    const char *has_leader = call->metadata[METADATA_HAS_LEADER];
    bool lasts = m && m->shape != ETCD_UNARY;
    if (turned_away(api, call, m) || (lasts && !keep(api, call, m)))
        return;
    struct etcd_grpc *g = mem_alloc(sizeof(*g));
    *g = (struct etcd_grpc){.x = {.api = api,
                                  .method = m,
                                  .transport = &transport,
                                  .received_us = call->received_us,
                                  .timeout_ms = (call->timeout_us + 999) / 1000,
                                  .needs_leader = has_leader && strcmp(has_leader, "true") == 0,
                                  .caller.cluster = call->cluster,
                                  .caller.connection = grpc_connection_id(call)},
                            .call = call};
    const struct server_visitor visitor = visitor_of(call, m);
    etcd_identify(&g->x, &visitor, call->token ? call->token : call->authorization);
    call->user = &g->x;
    if (lasts)
        grpc_follow(call, &flow);
    count_bytes(api, call->message.len, 0);
    etcd_dispatch(&g->x, call->message);
}

/* A method that is not served is refused at once, since its client may not end its request. */
static bool streams(const char *name)
{
    const struct etcd_method *m = etcd_method_named(name);
    return !m || !m->serve || m->shape == ETCD_DUPLEX;
}

static bool from_stranger(void *self, const struct grpc_call *call)
{
    const struct etcd_api *api = self;
    const struct server_visitor visitor = visitor_of(call, nullptr);
    return server_stranger(api->server, &visitor, call->token ? call->token : call->authorization);
}

static void verify(void *self, const struct grpc_call *call)
{
    const struct etcd_api *api = self;
    const struct server_visitor visitor = visitor_of(call, nullptr);
    server_verify_early(api->server, &visitor, call->token ? call->token : call->authorization);
}

static enum grpc_status screen(void *api, const struct grpc_call *call, size_t bytes,
                               struct err *err)
{
    const struct etcd_arrival arrival = {.method = etcd_method_named(call->method),
                                         .visitor = visitor_of(call, nullptr),
                                         .proof = call->token ? call->token : call->authorization,
                                         .bytes = bytes};
    return etcd_screen(api, &arrival, err);
}

static bool is_vital(const char *name)
{
    return etcd_method_vital(etcd_method_named(name));
}

static void refused(void *api, const char *name, enum grpc_status status)
{
    etcd_count(api, etcd_method_named(name), status);
}

void etcd_grpc_callbacks(struct etcd_api *api, struct grpc_server_options *options)
{
    options->metadata[METADATA_HAS_LEADER] = "hasleader";
    options->streams = streams;
    options->stranger = from_stranger;
    options->verify = verify;
    options->screen = screen;
    options->unscreened_max = ETCD_UNSCREENED_BYTES;
    options->vital = is_vital;
    options->handle = handle;
    options->refused = refused;
    options->self = api;
}

/* The life cycle of the etcd port and of its two servers. */
#include "lib/api_etcd/etcd_api.h"
#include "lib/api_etcd/exchange_internal.h"
#include "lib/api_etcd/kv_messages.h"
#include "lib/api_http/http_api.h"
#include "lib/base/mem.h"
#include "lib/net/shared_port.h"

enum {
    /* This is twice the number of streams that one connection can get, so that they cannot keep its
     * unary calls waiting. */
    ETCD_CONNECTION_CALLS = 20000,
    ETCD_HEADER_TIMEOUT_MS = 10000,
    ETCD_BODY_TIMEOUT_MS = 30000,
    ETCD_IDLE_TIMEOUT_MS = 120000,
};

static int start_servers(struct etcd_api *api, const struct etcd_api_options *o, struct err *err)
{
    struct grpc_server_options grpc = {.threads = o->threads,
                                       .shared = true,
                                       .keep_idle = true,
                                       .calls_max = ETCD_CONNECTION_CALLS,
                                       .message_max = api->message_bytes};
    struct http_server_options http = {.threads = o->threads,
                                       .ports = o->ports,
                                       .port_count = o->port_count,
                                       .role = PORT_METRICS,
                                       .shared = true,
                                       .connections_max = o->connections_max,
                                       .header_timeout_ms = ETCD_HEADER_TIMEOUT_MS,
                                       .body_timeout_ms = ETCD_BODY_TIMEOUT_MS,
                                       .idle_timeout_ms = ETCD_IDLE_TIMEOUT_MS};
    etcd_grpc_callbacks(api, &grpc);
    etcd_gateway_callbacks(api, &http);
    int code = grpc_server_start(api->loop, &grpc, &api->grpc, err);
    return code ? code : http_server_start(api->loop, &http, &api->gateway, err);
}

static int start_port(struct etcd_api *api, const struct etcd_api_options *o, struct err *err)
{
    const struct shared_port_options port = {.threads = o->threads,
                                             .ports = o->ports,
                                             .port_count = o->port_count,
                                             .held = o->ports != nullptr,
                                             .tls = o->tls,
                                             .host = o->host,
                                             .port = o->port,
                                             .connections_max = o->connections_max,
                                             .timeout_ms = ETCD_HEADER_TIMEOUT_MS,
                                             .grpc = api->grpc,
                                             .http = api->gateway};
    return shared_port_new(api->loop, &port, &api->port, err);
}

int etcd_api_listen(struct loop *loop, struct server *server,
                    const struct etcd_api_options *options, struct etcd_api **out, struct err *err)
{
    static const struct etcd_api_settings usual = {
        .txn_ops = ETCD_TXN_OPS_MAX, .request_bytes = API_ETCD_BYTES, .gateway = true};
    struct etcd_api *api = mem_zalloc(sizeof(*api));
    api->settings = options->settings ? *options->settings : usual;
    api->message_bytes = api->settings.request_bytes + (size_t)ETCD_OVERHEAD_BYTES;
    http_api_callbacks(options->http, &api->native);
    api->loop = loop;
    api->server = server;
    api->http = options->http;
    server_shows(server, SERVER_SHOWN_UNKNOWN);
    api->election_timeout_us = options->election_timeout_ms * 1000;
    api->leader_timer = loop_timer_new(loop, etcd_check_leader, api);
    int code = start_servers(api, options, err);
    code = code ? code : start_port(api, options, err);
    if (code != 0) {
        etcd_api_stop(api);
        etcd_api_free(api);
        return code;
    }
    *out = api;
    return 0;
}

unsigned etcd_api_connections(const struct etcd_api *api)
{
    return (api->port ? shared_port_undecided(api->port) : 0) + grpc_server_connections(api->grpc) +
           http_server_connections(api->gateway);
}

unsigned etcd_api_occupied(const struct etcd_api *api)
{
    return shared_port_occupied(api->port);
}

void etcd_api_quiesce(struct etcd_api *api)
{
    shared_port_free(api->port);
    api->port = nullptr;
    grpc_server_quiesce(api->grpc);
    http_server_quiesce(api->gateway);
    etcd_quiesce(api);
}

/* etcd's Go client sends a share of its calls to every endpoint that accepts connections, and does
 * not repeat a write that was refused. It avoids a removed etcd only because that process exits. */
void etcd_api_iterate(struct etcd_api *api)
{
    struct server_identity self;
    server_identity(api->server, &self);
    if (self.has_leader && self.term != api->meters.led_term) {
        api->meters.led_term = self.term;
        api->meters.leader_changes++;
    }
    if (self.removed && !api->quiet)
        etcd_api_quiesce(api);
}

void etcd_api_open(struct etcd_api *api)
{
    if (api->port)
        shared_port_release(api->port);
}

bool etcd_api_answering(const struct etcd_api *api)
{
    return grpc_server_pending(api->grpc) > 0 || http_server_pending(api->gateway) > 0 ||
           http_server_sending(api->gateway);
}

void etcd_api_stop(struct etcd_api *api)
{
    if (!api)
        return;
    shared_port_free(api->port);
    http_server_stop(api->gateway);
    grpc_server_stop(api->grpc);
}

void etcd_api_free(struct etcd_api *api)
{
    if (!api)
        return;
    loop_timer_free(api->leader_timer);
    mem_free(api);
}

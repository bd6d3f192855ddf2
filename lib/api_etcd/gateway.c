/* Every HTTP request on etcd's port passes through here: its route is found, and its headers are
 * checked. The client ports of raftkv-etcd pass what etcd has no route for to RaftKV's own API. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "lib/api_etcd/gateway_internal.h"
#include "lib/api_etcd/screen_internal.h"
#include "lib/api_http/http_api.h"
#include "lib/base/limit_hit.h"
#include "lib/net/http/http_agent.h"

enum {
    PATH_SHOWN = 100,
    PROBE_BODY_BYTES = 1024, /* it is ignored; Patroni sends one with GET /version */
};

/* ---- routes ---- */

/* At most one of the fields is set. */
struct route {
    const struct etcd_method *method;
    const struct health_probe *probe;
    bool native; /* lib/api_http serves it */
};

/* Returns false unless the path lies below one of the gateway's prefixes. */
static bool is_of_gateway(struct slice path, struct slice *rest)
{
    static const char *const prefixes[] = {"/v3/", "/v3beta/", "/v3alpha/"};
    for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++) {
        size_t len = strlen(prefixes[i]);
        if (path.len > len && memcmp(path.data, prefixes[i], len) == 0) {
            *rest = slice_of(path.data + len, path.len - len);
            return true;
        }
    }
    return false;
}

static struct route route_of(const struct etcd_api *api, const struct http_request *r)
{
    const struct port *port = r->port;
    bool for_clients = !port || port->role == PORT_CLIENTS;
    bool data = for_clients && api->settings.gateway; /* whether HTTP reaches the keys at all */
    struct slice rest;
    if (port && !port->http)
        return (struct route){.native = data && http_agent_is_ours(r)};
    if (is_of_gateway(r->path, &rest))
        return (struct route){.method = data ? etcd_method_at(rest) : nullptr};
    const struct health_probe *probe = health_probe_at(r);
    if (port && data && (!probe || (probe->also_native && http_agent_is_ours(r))))
        return (struct route){.native = true};
    return (struct route){.probe = probe};
}

static struct server_visitor visitor_of(const struct http_request *r, struct route route)
{
    return (struct server_visitor){.port = r->port,
                                   .encrypted = r->encrypted,
                                   .peer = r->peer,
                                   .protocol = API_BY_ETCD_JSON,
                                   .address = r->address,
                                   .path = r->path,
                                   .access = route.method  ? route.method->access
                                             : route.probe ? route.probe->access
                                                           : 0};
}

/* ---- the checks of every request ---- */

static bool is_type(const char *header, const char *type)
{
    size_t len = strlen(type);
    return strncasecmp(header, type, len) == 0 && strchr("; \t", header[len]);
}

/* Some clients send no type, and `curl -d` sends that of a form. The type of a form is accepted only
 * from a client that is not a browser. A browser too old to identify itself in these headers escapes
 * the braces in such a form. It does not in text/plain, which is therefore refused. */
static bool has_json(const struct http_request *r)
{
    const char *type = http_request_header(r, "Content-Type", nullptr);
    if (!type || is_type(type, "application/json"))
        return true;
    return is_type(type, "application/x-www-form-urlencoded") &&
           !http_request_header(r, "Origin", nullptr) &&
           !http_request_header(r, "Sec-Fetch-Site", nullptr);
}

static void refuse(struct etcd_api *api, struct http_request *r, struct route route,
                   const struct gateway_error *e)
{
    if (!route.probe)
        etcd_count(api, route.method, e->status);
    gateway_error_reply(r, e);
}

static const char *what_is_served(const struct etcd_api *api, const struct port *port)
{
    if (!port)
        return "this port serves version 3 of etcd's API, below /v3/, and the node's main port has "
               "the console and /metrics";
    if (port->role == PORT_METRICS)
        return "this port serves only /metrics and the health checks";
    if (!port->http)
        return "this port serves gRPC; use one of --listen-client-http-urls";
    return api->settings.gateway ? "raftkv-etcd-api(7) lists the methods"
                                 : "--enable-grpc-gateway is false";
}

/* Refuses a request that may not or cannot be served whatever its body is, and then returns true. */
static bool refused(struct etcd_api *api, struct http_request *r, struct route route)
{
    const struct server_visitor visitor = visitor_of(r, route);
    struct err err;
    struct api_error error;
    struct gateway_error e = {.text = err.text};
    if (server_gate(api->server, &visitor, &err) != 0) {
        server_gate_refused(api->server, &visitor, &err);
        api_error_from(&error, &err, OUTCOME_NONE);
        e.status = etcd_status_of(&error, &e.text);
        e.close = true; /* so that the next connection can bring a renewed certificate */
    } else if (origin_check_etcd(api->http, r, &err) != 0) {
        server_forbidden(api->server, &visitor, &err);
        e.status = GRPC_PERMISSION_DENIED;
    } else if (!route.method && !route.probe) {
        e.status = GRPC_NOT_FOUND;
        err_set(&err, ERR_NOT_FOUND, "no such path: %.*s; %s",
                r->path.len < PATH_SHOWN ? (int)r->path.len : PATH_SHOWN,
                r->path.len > 0 ? (const char *)r->path.data : "", what_is_served(api, r->port));
    } else if (route.method && etcd_method_streams(route.method) && gateway_wants_socket(r)) {
        if (!gateway_upgrade_refused(r, &e))
            return false;
    } else if (route.method ? r->method != HTTP_POST : http_request_writes(r)) {
        e.status = GRPC_UNIMPLEMENTED;
        e.http_status = route.method ? 501 : 405;
        e.header = (struct http_header){"Allow", route.method ? "POST" : "GET, HEAD"};
        err_set(&err, ERR_METHOD_NOT_ALLOWED, "this path allows only %s", e.header.value);
    } else if (route.method && !has_json(r)) {
        e.status = GRPC_INVALID_ARGUMENT;
        e.http_status = 415;
        e.text = "a request needs Content-Type: application/json";
    } else {
        return false;
    }
    refuse(api, r, route, &e);
    return true;
}

/* ---- the HTTP server's callbacks ---- */

/* If this returns 0, listener_refuses gives the reason. */
static size_t body_max(void *self, const struct http_request *head, struct http_reply *refusal)
{
    const struct etcd_api *api = self;
    struct route route = route_of(api, head);
    const struct server_visitor visitor = visitor_of(head, route);
    if (route.native)
        return api->native.body_max(api->native.self, head, refusal);
    if (server_gate(api->server, &visitor, nullptr) != 0)
        return 0;
    if (http_request_throttled(head))
        server_verify_early(api->server, &visitor,
                            gateway_proof(head, &(struct gateway_proof){{}}));
    /* Twice the size allows for base64 and the names of fields. */
    return route.method ? 2 * api->message_bytes : route.probe ? PROBE_BODY_BYTES : 0;
}

static bool from_stranger(void *self, const struct http_request *head)
{
    const struct etcd_api *api = self;
    const struct server_visitor visitor = visitor_of(head, (struct route){});
    if (route_of(api, head).native)
        return api->native.stranger(api->native.self, head);
    return server_stranger(api->server, &visitor, gateway_proof(head, &(struct gateway_proof){{}}));
}

static bool is_health_probe(void *api, const struct http_request *head)
{
    return route_of(api, head).probe != nullptr;
}

static bool is_vital(void *self, const struct http_request *head)
{
    const struct etcd_api *api = self;
    struct route route = route_of(api, head);
    if (route.native)
        return api->native.vital(api->native.self, head);
    return route.probe || etcd_method_vital(route.method);
}

static void handle(void *self, struct http_request *r)
{
    struct etcd_api *api = self;
    struct route route = route_of(api, r);
    if (!route.native && refused(api, r, route))
        return;
    if (route.native)
        api->native.handle(api->native.self, r);
    else if (route.probe)
        route.probe->serve(api, r);
    else
        gateway_call(api, route.method, r);
}

/* If a body finds no room and never will, refuses it with the reason, and then returns true. */
static bool screened_out(struct etcd_api *api, struct http_request *r, struct route route)
{
    const char *length = route.method ? http_request_header(r, "Content-Length", nullptr) : nullptr;
    /* The size of the body once its base64 is decoded. */
    const size_t bytes = length ? strtoull(length, nullptr, 10) / 4 * 3 : 0;
    if (bytes <= ETCD_UNSCREENED_BYTES)
        return false;
    struct gateway_proof space = {{}};
    struct err err;
    const struct etcd_arrival arrival = {.method = route.method,
                                         .visitor = visitor_of(r, (struct route){}),
                                         .proof = gateway_proof(r, &space),
                                         .bytes = bytes};
    const struct gateway_error e = {.status = etcd_screen(api, &arrival, &err), .text = err.text};
    if (e.status != GRPC_OK)
        refuse(api, r, route, &e);
    return e.status != GRPC_OK;
}

static void listener_refuses(void *self, struct http_request *r, int status, const char *why,
                             uint64_t limit, uint64_t actual)
{
    struct gateway_error e = {.status = GRPC_INVALID_ARGUMENT, .text = why, .http_status = status};
    struct etcd_api *api = self;
    struct route route = route_of(api, r);
    if (route.native) {
        api->native.refusal(api->native.self, r, status, why, limit, actual);
        return;
    }
    if (http_request_handed(r)) {
        gateway_abandon(r);
        return;
    }
    if ((status == 405 || status == 413) && refused(api, r, route))
        return;
    if (status == 429 && screened_out(api, r, route))
        return;
    if (status == 413)
        limit_hit(HIT_REQUEST_SIZE);
    if (status == 413 || status == 429)
        e.status = GRPC_RESOURCE_EXHAUSTED;
    else if (status == 503)
        e.status = GRPC_UNAVAILABLE;
    refuse(api, r, route, &e);
}

void etcd_gateway_callbacks(struct etcd_api *api, struct http_server_options *options)
{
    options->body_max = body_max;
    options->stranger = from_stranger;
    options->probe = options->ports ? is_health_probe : nullptr;
    options->vital = is_vital;
    options->handle = handle;
    options->refusal = listener_refuses;
    options->self = api;
}

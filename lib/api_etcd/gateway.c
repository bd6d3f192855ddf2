/* Every HTTP request on etcd's port passes through here: its route is found, and its headers are
 * checked. The probes are answered here too. */
#include <string.h>
#include <strings.h>

#include "lib/api_etcd/gateway_internal.h"
#include "lib/api_etcd/transcode.h"
#include "lib/api_http/http_api.h"

enum {
    CHECKS_BYTES = 16 << 10,
    PATH_SHOWN = 100,
    PROBE_BODY_BYTES = 1024, /* it is ignored; Patroni sends one with GET /version */
};

/* ---- probes ---- */

static void reply_with(struct http_request *r, bool good, const char *type, struct slice body)
{
    http_reply(r, &(struct http_reply){.status = good ? 200 : 503,
                                       .content_type = type,
                                       .body = body.data,
                                       .body_len = body.len});
}

/* Returns whether the node is ready. Initialises `checks` with the lines of struct api_readiness. */
static bool is_ready(const struct etcd_api *api, struct buf *checks)
{
    const struct api_caller anybody = {0};
    struct api_error e;
    buf_init(checks, CHECKS_BYTES);
    if (server_admit(api->server, server_access(API_READY), &anybody, &e) != 0) {
        buf_printf(checks, "[-]node %s\n", e.message);
        return false;
    }
    if (!server_ready(api->server, checks))
        return false;
    if (!server_upgraded(api->server))
        buf_append_str(checks,
                       "[-]format etcd's API needs data format 3; run raftkv-ctl upgrade\n");
    return server_upgraded(api->server);
}

/* Returns the explanation of the first check that has failed, without the name of the check. */
static struct slice first_failed(const struct buf *checks)
{
    const char *line = checks->len ? strstr((const char *)checks->data, "[-]") : NULL;
    const char *why = line ? strchr(line, ' ') : NULL;
    return why ? slice_of(why + 1, strcspn(why + 1, "\n")) : slice_str("not ready");
}

/* It says whether a linearizable read would be served. With serializable=true it is a liveness probe,
 * which must not depend on the other members. */
static void serve_health(const struct etcd_api *api, struct http_request *r)
{
    static const char alone[] = "serializable=true";
    struct buf checks, body;
    bool good = (is_ready(api, &checks) && server_primary(api->server, &checks)) ||
                (r->query.len > 0 && memmem(r->query.data, r->query.len, alone, sizeof(alone) - 1));
    buf_init(&body, 8 * (size_t)CHECKS_BYTES);
    buf_printf(&body, "{\"health\":\"%s\",\"reason\":", good ? "true" : "false");
    transcode_quote(good ? slice_str("") : first_failed(&checks), &body);
    buf_append_str(&body, "}");
    reply_with(r, good, NULL, slice_of(body.data, body.len));
    buf_release(&body);
    buf_release(&checks);
}

static void serve_readyz(const struct etcd_api *api, struct http_request *r)
{
    struct buf checks;
    bool good = is_ready(api, &checks);
    reply_with(r, good, "text/plain; charset=utf-8",
               good ? slice_str("ok\n") : slice_of(checks.data, checks.len));
    buf_release(&checks);
}

static void serve_livez(const struct etcd_api *api, struct http_request *r)
{
    (void)api;
    reply_with(r, true, "text/plain; charset=utf-8", slice_str("ok\n"));
}

static void serve_version(const struct etcd_api *api, struct http_request *r)
{
    (void)api;
    reply_with(r, true, NULL,
               slice_str("{\"etcdserver\":\"" ETCD_SERVER_VERSION
                         "\",\"etcdcluster\":\"" ETCD_CLUSTER_VERSION "\"}"));
}

static const struct probe {
    const char *path;
    unsigned access;
    void (*serve)(const struct etcd_api *api, struct http_request *r);
} probes[] = {
    {"/health", API_OPEN_HEALTH, serve_health},
    {"/livez", API_OPEN_HEALTH, serve_livez},
    {"/readyz", API_OPEN_HEALTH, serve_readyz},
    {"/version", API_READS, serve_version},
};

/* ---- routes ---- */

/* At most one of the two is set. */
struct route {
    const struct etcd_method *method;
    const struct probe *probe;
};

static struct route route_of(const struct http_request *r)
{
    static const char *const prefixes[] = {"/v3/", "/v3beta/", "/v3alpha/"};
    struct route route = {0};
    for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++) {
        size_t len = strlen(prefixes[i]);
        if (r->path.len > len && memcmp(r->path.data, prefixes[i], len) == 0) {
            route.method = etcd_method_at(slice_of(r->path.data + len, r->path.len - len));
            return route;
        }
    }
    for (size_t i = 0; i < sizeof(probes) / sizeof(probes[0]); i++)
        if (slice_compare(r->path, slice_str(probes[i].path)) == 0)
            route.probe = &probes[i];
    return route;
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
    const char *type = http_request_header(r, "Content-Type", NULL);
    if (!type || is_type(type, "application/json"))
        return true;
    return is_type(type, "application/x-www-form-urlencoded") &&
           !http_request_header(r, "Origin", NULL) &&
           !http_request_header(r, "Sec-Fetch-Site", NULL);
}

static void refuse(struct etcd_api *api, struct http_request *r, struct route route,
                   const struct gateway_error *e)
{
    if (!route.probe)
        etcd_count(api, route.method, e->status);
    gateway_error_reply(r, e);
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
    } else if (origin_check(api->http, r, &err) != 0) {
        server_forbidden(api->server, &visitor, &err);
        e.status = GRPC_PERMISSION_DENIED;
    } else if (!route.method && !route.probe) {
        e.status = GRPC_NOT_FOUND;
        err_set(&err, ERR_NOT_FOUND,
                "no such path: %.*s; this port serves version 3 of etcd's API, below /v3/, and "
                "the node's main port has the live page and /metrics",
                r->path.len < PATH_SHOWN ? (int)r->path.len : PATH_SHOWN,
                r->path.len > 0 ? (const char *)r->path.data : "");
    } else if (route.method ? r->method != HTTP_POST : http_request_writes(r)) {
        e.status = GRPC_UNIMPLEMENTED;
        e.http_status = 405;
        e.allow = route.method ? "POST" : "GET, HEAD";
        err_set(&err, ERR_METHOD_NOT_ALLOWED, "this path allows only %s", e.allow);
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
    struct route route = route_of(head);
    const struct server_visitor visitor = visitor_of(head, route);
    (void)refusal;
    if (server_gate(api->server, &visitor, NULL) != 0)
        return 0;
    if (http_request_throttled(head))
        server_verify_early(api->server, &visitor, gateway_proof(head));
    /* Twice the size allows for base64 and the names of fields. */
    return route.method ? 2 * api->message_bytes : route.probe ? PROBE_BODY_BYTES : 0;
}

static bool from_stranger(void *self, const struct http_request *head)
{
    const struct etcd_api *api = self;
    const struct server_visitor visitor = visitor_of(head, (struct route){0});
    return server_stranger(api->server, &visitor, gateway_proof(head));
}

static bool is_vital(void *api, const struct http_request *head)
{
    struct route route = route_of(head);
    (void)api;
    return route.probe || etcd_method_vital(route.method);
}

static void handle(void *api, struct http_request *r)
{
    struct route route = route_of(r);
    if (refused(api, r, route))
        return;
    if (route.probe)
        route.probe->serve(api, r);
    else
        gateway_call(api, route.method, r);
}

static void listener_refuses(void *api, struct http_request *r, int status, const char *why,
                             uint64_t limit, uint64_t actual)
{
    struct gateway_error e = {.status = GRPC_INVALID_ARGUMENT, .text = why, .http_status = status};
    (void)limit;
    (void)actual;
    if (http_request_handed(r)) {
        gateway_abandon(r);
        return;
    }
    struct route route = route_of(r);
    if ((status == 405 || status == 413) && refused(api, r, route))
        return;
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
    options->vital = is_vital;
    options->handle = handle;
    options->refusal = listener_refuses;
    options->self = api;
}

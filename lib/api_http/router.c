/* Every HTTP request passes through here: its route is found, and its headers are checked. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/api/command_reply.h"
#include "lib/api_http/watch_internal.h"
#include "lib/base/check.h"
#include "lib/base/limit_hit.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"

enum {
    ROUTER_SMALL_BODY = 64 << 10,
    ROUTER_CHUNK_BODY = 2 << 20,
    ROUTER_BATCH_BODY = 2 * LIMIT_BATCH_BYTES + LIMIT_BATCH_WRITES * API_BATCH_OP_BYTES,
    ROUTER_HEADER_TIMEOUT_MS = 10000,
    ROUTER_BODY_TIMEOUT_MS = 30000,
    ROUTER_IDLE_TIMEOUT_MS = 120000,
};

/* ---- matching ---- */

static bool path_matches(const char *pattern, struct slice path, struct slice *argument)
{
    size_t i = 0;
    for (const char *p = pattern; *p; p++) {
        if (*p == '*') {
            *argument = slice_of(path.data + i, path.len - i);
            return true;
        }
        if (*p == '{') {
            size_t start = i;
            while (i < path.len && path.data[i] != '/')
                i++;
            *argument = slice_of(path.data + start, i - start);
            if (argument->len == 0)
                return false;
            p = strchr(p, '}');
            continue;
        }
        if (i == path.len || path.data[i] != (uint8_t)*p)
            return false;
        i++;
    }
    return i == path.len;
}

/* A POST to a key has a route only if its query mentions `add`; the decoder checks the rest. */
static bool entry_matches(const struct router_entry *e, const struct http_request *r,
                          struct slice *argument)
{
    if (!path_matches(e->route.path, r->path, argument))
        return false;
    return !e->operation || e->operation->op != API_ADD ||
           (r->query.len > 0 && memmem(r->query.data, r->query.len, "add", 3));
}

static const struct router_entry *find(const struct http_api *api, const struct http_request *r,
                                       struct slice *argument)
{
    enum http_method method = r->method == HTTP_HEAD ? HTTP_GET : r->method;
    for (const struct router_entry *e = api->entries; e < api->entries + api->entry_count; e++) {
        *argument = slice_str("");
        if (e->route.method == method && entry_matches(e, r, argument))
            return e;
    }
    return nullptr;
}

static const struct router_entry *entry_of(const struct http_api *api, const struct http_request *r)
{
    struct slice argument;
    return find(api, r, &argument);
}

static bool has_peer_path(const struct http_request *head)
{
    static const char prefix[] = "/raft/";
    return head->path.len >= sizeof(prefix) &&
           memcmp(head->path.data, prefix, sizeof(prefix) - 1) == 0;
}

static bool forwarded(const struct http_request *r)
{
    return http_request_header(r, "RaftKV-Forwarded", nullptr) != nullptr;
}

static struct server_visitor visitor_of(const struct http_request *r, const struct router_entry *e)
{
    return (struct server_visitor){.port = r->port,
                                   .encrypted = r->encrypted,
                                   .peer = r->peer,
                                   .as_member = has_peer_path(r) || forwarded(r),
                                   .access = e ? e->route.access : 0,
                                   .protocol = API_BY_HTTP,
                                   .address = r->address,
                                   .path = r->path};
}

/* Returns whether the node's TLS settings let the request in. */
static bool let_in(const struct http_api *api, const struct http_request *r,
                   const struct router_entry *e)
{
    const struct server_visitor visitor = visitor_of(r, e);
    return server_gate(api->server, &visitor, nullptr) == 0;
}

static bool from_peer(void *api, const struct http_request *head)
{
    return has_peer_path(head) && let_in(api, head, nullptr);
}

/* A health probe is a read that asks about this node alone. */
static bool is_health_probe(void *api, const struct http_request *head)
{
    const struct router_entry *e = entry_of(api, head);
    return e && (e->route.access & API_BEFORE_CLUSTER) && !http_request_writes(head) &&
           let_in(api, head, e);
}

static bool from_stranger(void *self, const struct http_request *head)
{
    const struct http_api *api = self;
    const struct server_visitor visitor = visitor_of(head, nullptr);
    return server_stranger(api->server, &visitor,
                           http_request_header(head, "Authorization", nullptr));
}

static bool is_vital(void *api, const struct http_request *head)
{
    const struct router_entry *e = entry_of(api, head);
    return e && (e->operation ? server_vital(e->operation->op) : e->route.access & API_OPEN_HEALTH);
}

/* Returns the route's limit on the body. --max-value-size applies only to what clients send:
 * every member accepts an entry that the leader has accepted, whatever its own setting. */
static size_t body_max(void *self, const struct http_request *head, struct http_reply *)
{
    const struct http_api *api = self;
    const struct router_entry *e = entry_of(api, head);
    if (!let_in(api, head, e))
        return 0; /* listener_refuses gives the reason */
    if (http_request_throttled(head)) {
        const struct server_visitor visitor = visitor_of(head, nullptr);
        server_verify_early(api->server, &visitor,
                            http_request_header(head, "Authorization", nullptr));
    }
    switch (e ? e->route.body : BODY_SMALL) {
    case BODY_VALUE: return server_value_bytes_max(api->server);
    case BODY_BATCH: return ROUTER_BATCH_BODY;
    case BODY_PEER: return server_message_bytes_max(api->server);
    case BODY_CHUNK: return ROUTER_CHUNK_BODY;
    case BODY_COMMAND: return server_command_bytes_max(api->server);
    case BODY_EMPTY:
    case BODY_SMALL: return ROUTER_SMALL_BODY;
    case BODY_NONE: break;
    }
    return 0;
}

/* Only an append is larger than a message without entries. */
static bool is_append(const struct http_request *head)
{
    const char *length = http_request_header(head, "Content-Length", nullptr);
    uint64_t bytes;
    return length && opt_parse_uint(length, &bytes) == 0 && bytes > LIMIT_PEER_HEAD_BYTES;
}

static void body_arriving(void *api, const struct http_request *head)
{
    const struct router_entry *e = entry_of(api, head);
    if (e && e->route.body == BODY_PEER && is_append(head) && let_in(api, head, e))
        e->mount->part(e->mount->self, head->received_us);
}

/* ---- refusals ---- */

static enum outcome refused_outcome(const struct http_request *r)
{
    return http_request_writes(r) ? OUTCOME_NOT_APPLIED : OUTCOME_NONE;
}

/* A forwarded write is counted on the node where its client waits. */
static void count_refusal(const struct http_api *api, const struct http_request *r,
                          const struct router_entry *e)
{
    if (e && e->operation && !(http_request_writes(r) && forwarded(r)))
        server_count_refusal(api->server, e->operation->op, r->received_us);
}

static void refuse(struct http_api *api, struct http_request *r, const struct router_entry *e,
                   const struct err *err)
{
    const struct server_visitor visitor = visitor_of(r, e);
    if (err->code == ERR_FORBIDDEN)
        server_forbidden(api->server, &visitor, err);
    count_refusal(api, r, e);
    reply_err(api->site, r, err, refused_outcome(r));
}

/* Refuses a request that is not let in, and then returns true. The connection is closed, so that the
 * next one can bring a renewed certificate. */
static bool turned_away(struct http_api *api, struct http_request *r, const struct router_entry *e)
{
    struct api_error error;
    struct err err;
    const struct server_visitor visitor = visitor_of(r, e);
    if (http_request_header(r, "X-Etcd-Cluster-ID", nullptr)) {
        /* A member of etcd takes the status 403 or 410 for the news of its removal, and exits. */
        reply_failure(api->site, r, ERR_NOT_FOUND,
                      "this is RaftKV, which cannot serve together with etcd");
        return true;
    }
    if (server_gate(api->server, &visitor, &err) == 0)
        return false;
    server_gate_refused(api->server, &visitor, &err);
    api_error_from(&error, &err, refused_outcome(r));
    struct reply reply = {.close = true, .to_member = visitor.as_member};
    if (e && e->mount && e->mount->refused)
        e->mount->refused(e->mount->self, r, &error, &reply);
    reply_send_error(api->site, r, &reply, &error);
    return true;
}

static const char *method_name(enum http_method method)
{
    static const char *const names[] = {[HTTP_GET] = "GET",       [HTTP_HEAD] = "HEAD",
                                        [HTTP_PUT] = "PUT",       [HTTP_POST] = "POST",
                                        [HTTP_DELETE] = "DELETE", [HTTP_OTHER] = "this method"};
    return names[method];
}

/* Replies with 405 if the path has routes for other methods, and with 404 otherwise. */
static void refuse_unrouted(struct http_api *api, struct http_request *r)
{
    static const char *const names[] = {[HTTP_GET] = "GET, HEAD",
                                        [HTTP_PUT] = "PUT",
                                        [HTTP_POST] = "POST",
                                        [HTTP_DELETE] = "DELETE"};
    int shown = r->path.len < 100 ? (int)r->path.len : 100;
    struct reply reply = {.status = 0};
    struct api_error error;
    struct slice argument;
    const char *addition = "";
    struct buf allow;
    buf_init(&allow, 64);
    for (const struct router_entry *e = api->entries; e < api->entries + api->entry_count; e++) {
        if (entry_matches(e, r, &argument))
            buf_printf(&allow, "%s%s", allow.len > 0 ? ", " : "", names[e->route.method]);
        else if (path_matches(e->route.path, r->path, &argument))
            addition = ", and POST with ?add=N";
    }
    if (allow.len > 0) {
        api_error_set(&error, ERR_METHOD_NOT_ALLOWED, refused_outcome(r),
                      "%s is not allowed for %.*s; the allowed methods are %s%s",
                      method_name(r->method), shown, (const char *)r->path.data,
                      (const char *)allow.data, addition);
        reply_header(&reply, "Allow", (const char *)allow.data);
    } else {
        api_error_set(&error, ERR_NOT_FOUND, refused_outcome(r), "no such path: %.*s", shown,
                      (const char *)r->path.data);
    }
    reply_send_error(api->site, r, &reply, &error);
    buf_release(&allow);
}

static struct api_error listener_error(const struct http_request *r, int status, const char *why,
                                       uint64_t limit, uint64_t actual)
{
    struct api_error e = {.code = ERR_BAD_REQUEST, .outcome = refused_outcome(r)};
    snprintf(e.message, sizeof(e.message), "%s", why);
    switch (status) {
    case 413:
        e.code = ERR_TOO_LARGE;
        e.has_limit = true;
        e.limit = limit;
        e.actual = actual;
        break;
    case 429:
        e.code = ERR_OVERLOADED;
        e.retryable = true;
        e.retry_after_ms = 1000;
        break;
    case 503:
        e.code = ERR_SHUTTING_DOWN;
        if (http_request_writes(r) && http_request_handed(r))
            e.outcome = OUTCOME_UNKNOWN; /* it may have been proposed */
        break;
    default: break; /* 400 and the like */
    }
    return e;
}

/* Sends a refusal of the listener in the same format as every other error. */
static void listener_refuses(void *self, struct http_request *r, int status, const char *why,
                             uint64_t limit, uint64_t actual)
{
    struct http_api *api = self;
    const struct router_entry *e = entry_of(api, r);
    bool reveals_route = status == 405 || status == 413;
    struct err err;
    if (reveals_route && turned_away(api, r, e))
        return;
    if (reveals_route && origin_check(api, r, &err) != 0) {
        refuse(api, r, e, &err);
    } else if (reveals_route && !e) {
        refuse_unrouted(api, r);
    } else {
        const bool is_long =
            status == 413 && e->route.body == BODY_COMMAND && limit == LIMIT_ENTRY_BYTES;
        const struct api_error error =
            listener_error(r, status, is_long ? COMMAND_LONG_REFUSAL : why, limit, actual);
        if (status == 413 && e->route.body == BODY_VALUE)
            limit_hit(HIT_VALUE_SIZE);
        if (status == 413 && e->route.body == BODY_PEER)
            e->mount->too_large(e->mount->self, why);
        if (!http_request_handed(r)) /* the server counts the calls that it was given */
            count_refusal(api, r, e);
        reply_send_error(api->site, r, &(struct reply){.status = status}, &error);
    }
}

/* ---- the checks of every request ---- */

static bool content_is_json(const char *type)
{
    static const char json[] = "application/json";
    size_t len = sizeof(json) - 1;
    if (!type || strncasecmp(type, json, len) != 0)
        return false;
    type += len + strspn(type + len, " \t");
    return *type == '\0' || *type == ';';
}

/* Bodies are never decoded, so an encoded one would be stored or parsed as something that its sender
 * did not mean (RFC 9110 §8.4). Transfer-Encoding is checked by the listener. Returns false if the
 * request was refused. */
static bool admit_encoding(struct http_api *api, struct http_request *r,
                           const struct router_entry *e)
{
    static const char *const headers[] = {"Content-Encoding", "Content-Transfer-Encoding"};
    static const char *const unencoded[] = {"", "identity", "binary", "8bit", "7bit"};
    for (size_t i = 0; i < sizeof(headers) / sizeof(headers[0]); i++) {
        unsigned count;
        const char *coding = http_request_header(r, headers[i], &count);
        bool plain = count == 0;
        for (size_t k = 0; count == 1 && k < sizeof(unencoded) / sizeof(unencoded[0]); k++)
            plain = plain || strcasecmp(coding, unencoded[k]) == 0;
        if (plain)
            continue;
        struct reply reply = {.status = 415};
        struct api_error error;
        api_error_set(
            &error, ERR_BAD_REQUEST, refused_outcome(r),
            "%s: %.40s%s is not supported: send the body unencoded, or omit the header to "
            "store the encoded bytes as a value",
            headers[i], coding, count > 1 ? ", ..." : "");
        reply_header(&reply, "Accept-Encoding", "identity");
        count_refusal(api, r, e);
        reply_send_error(api->site, r, &reply, &error);
        return false;
    }
    return true;
}

/* Checks the headers that do not depend on the operation, and fills `caller` from them. */
static int check_headers(const struct http_request *r, const struct http_route *route,
                         struct api_caller *caller, struct err *err)
{
    /* The decoders of the routes for keys check the conditions themselves. */
    bool for_keys = strstr(route->path, "/kv") != nullptr;
    unsigned count = 0;
    *caller = (struct api_caller){.member = has_peer_path(r) || forwarded(r)};
    if (route->body != BODY_PEER &&
        route->body != BODY_CHUNK) /* these check the cluster themselves */
        caller->cluster = http_request_header(r, "RaftKV-Cluster", &count);
    if (count > 1)
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Cluster is given %u times", count);
    const char *direct = http_request_header(r, "RaftKV-Direct", nullptr);
    caller->direct = direct != nullptr;
    if (direct && strcmp(direct, "1") != 0)
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Direct must be 1");
    if (!for_keys && route->body != BODY_PEER &&
        (http_request_header(r, "If-Match", nullptr) ||
         http_request_header(r, "If-None-Match", nullptr)))
        return err_set(err, ERR_BAD_REQUEST, "If-Match and If-None-Match are not supported here");
    if ((route->body == BODY_SMALL || route->body == BODY_BATCH) &&
        (!content_is_json(http_request_header(r, "Content-Type", &count)) || count > 1))
        return err_set(err, ERR_BAD_REQUEST, "a %s needs Content-Type: application/json",
                       method_name(r->method));
    return 0;
}

static void dispatch(struct http_api *api, struct http_request *r, const struct router_entry *e,
                     struct slice argument)
{
    const struct server_visitor visitor = visitor_of(r, e);
    struct api_caller caller;
    struct err err;
    if (check_headers(r, &e->route, &caller, &err) != 0 ||
        admission_identify(api, r, &visitor, forwarded(r), &caller, &err) != 0)
        refuse(api, r, e, &err);
    else
        admission_begin(api, r, e, argument, &caller);
}

static void handle(void *self, struct http_request *r)
{
    struct http_api *api = self;
    struct slice argument = {};
    const struct router_entry *e = find(api, r, &argument);
    struct err err;
    api->site->bytes_in += r->body.len;
    if (turned_away(api, r, e))
        return;
    if (origin_check(api, r, &err) != 0)
        refuse(api, r, e, &err);
    else if (!e)
        refuse_unrouted(api, r);
    else if (e->route.body == BODY_NONE || admit_encoding(api, r, e))
        dispatch(api, r, e, argument);
}

/* ---- life cycle ---- */

static void serve_livez(void *self, struct http_request *r, struct slice)
{
    struct http_api *api = self;
    struct buf body;
    if (!query_none(api->site, r))
        return;
    buf_init(&body, 256);
    buf_append_str(&body, "{\"status\":\"alive\"}");
    reply_send(api->site, r, &(struct reply){.status = 200, .body = &body});
}

static void add_entry(struct http_api *api, const struct router_entry *e)
{
    ASSERT(api->entry_count < ROUTER_ENTRIES_MAX);
    api->entries[api->entry_count++] = *e;
    /* tests/e2e/openapi.bats compares these lines with the OpenAPI document. */
    log_debug("route", "method=%s path=%s", method_name(e->route.method), e->route.path);
}

/* The need applies only to a large body; see admission.c. */
static void add_operation(struct http_api *api, const struct operation_route *o)
{
    const struct http_route route = {
        o->method, o->path,
        o->body,   server_access(o->op),
        nullptr,   server_administers(o->op) ? ROUTE_ADMIN : ROUTE_USER};
    add_entry(api, &(struct router_entry){.route = route, .operation = o});
}

void http_api_mount(struct http_api *api, const struct http_routes *routes)
{
    ASSERT(api->mount_count < ROUTER_MOUNTS_MAX);
    struct http_routes *mount = &api->mounts[api->mount_count++];
    *mount = *routes;
    for (size_t i = 0; i < routes->count; i++)
        add_entry(api, &(struct router_entry){.route = routes->table[i], .mount = mount});
}

struct http_api *http_api_new(struct loop *loop, struct server *server,
                              const struct http_api_options *options)
{
    /* These concern the HTTP listener itself, so they are not operations. A watch is one, but
     * has a responder of its own. */
    static const struct http_route own[] = {
        {HTTP_GET, "/livez", BODY_NONE, API_BEFORE_CLUSTER | API_WHILE_PAUSED | API_OPEN_HEALTH,
         serve_livez, ROUTE_OPEN},
        {HTTP_GET, "/openapi.json", BODY_NONE, API_BEFORE_CLUSTER, serve_openapi, ROUTE_OPEN},
        {HTTP_GET, "/watch", BODY_NONE, API_BEFORE_SWITCH, serve_watch, ROUTE_USER},
        {HTTP_GET, "/members/{id}/node", BODY_NONE, API_BEFORE_SWITCH, relay_node, ROUTE_MONITOR},
        {HTTP_GET, "/members/{id}/backup", BODY_NONE, API_BEFORE_SWITCH, relay_backup, ROUTE_ADMIN},
        {HTTP_DELETE, "/members/{id}/backup", BODY_NONE, API_WRITES | API_BEFORE_SWITCH,
         relay_backup, ROUTE_ADMIN},
    };
    struct http_api *api = mem_zalloc(sizeof(*api));
    api->options = *options;
    api->loop = loop;
    api->server = server;
    api->site = server_site(server);
    for (size_t i = 0; i < operation_route_count; i++)
        add_operation(api, &operation_routes[i]);
    for (size_t i = 0; i < auth_route_count; i++)
        add_operation(api, &auth_routes[i].route);
    for (size_t i = 0; i < mirror_route_count; i++)
        add_operation(api, &mirror_routes[i].route);
    for (size_t i = 0; i < shard_route_count; i++)
        add_operation(api, &shard_routes[i]);
    http_api_mount(api, &(struct http_routes){
                            .table = own, .count = sizeof(own) / sizeof(own[0]), .self = api});
    return api;
}

void http_api_callbacks(struct http_api *api, struct http_server_options *options)
{
    options->member = from_peer;
    options->probe = is_health_probe;
    options->stranger = from_stranger;
    options->vital = is_vital;
    options->body_max = body_max;
    options->part = body_arriving;
    options->handle = handle;
    options->refusal = listener_refuses;
    options->self = api;
}

int http_api_listen(struct http_api *api, struct err *err)
{
    struct http_server_options options = {
        .ports = api->options.ports,
        .port_count = api->options.port_count,
        .role = PORT_PEERS,
        .tls = api->options.tls,
        .threads = api->options.threads,
        .host = api->options.host,
        .port = api->options.port,
        .connections_max = api->options.connections_max,
        .header_timeout_ms = ROUTER_HEADER_TIMEOUT_MS,
        .body_timeout_ms = ROUTER_BODY_TIMEOUT_MS,
        .idle_timeout_ms = ROUTER_IDLE_TIMEOUT_MS,
    };
    http_api_callbacks(api, &options);
    return http_server_start(api->loop, &options, &api->listener, err);
}

struct http_server *http_api_listener(const struct http_api *api)
{
    return api->listener;
}

void http_api_quiesce(struct http_api *api)
{
    if (api->listener)
        http_server_quiesce(api->listener);
    relay_stop(api);
}

void http_api_free(struct http_api *api)
{
    if (api->listener)
        http_server_stop(api->listener);
    mem_free(api);
}

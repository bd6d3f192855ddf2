/* The routes of the operations, and the path of a call from its HTTP request to its reply. */
#include <inttypes.h>

#include "lib/api_http/http_internal.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/server/forward/commit_header.h"

enum {
    TIMING_BYTES = 512,
    REPLY_BYTES = 6 * TXN_RESULTS_BYTES_MAX, /* the longest reply, with every byte escaped */
};

/* The router tries them in this order, so the frequent ones come first. */
const struct operation_route operation_routes[] = {
    {API_GET, HTTP_GET, "/kv/*", BODY_NONE, decode_get, encode_get},
    {API_PUT, HTTP_PUT, "/kv/*", BODY_VALUE, decode_put, encode_put},
    {API_DELETE, HTTP_DELETE, "/kv/*", BODY_NONE, decode_delete, encode_delete},
    {API_BUNDLE, HTTP_POST, "/forward/bundle", BODY_COMMAND, decode_bundle, encode_exchange},
    {API_SCAN, HTTP_GET, "/kv", BODY_NONE, decode_scan, encode_scan},
    {API_BATCH, HTTP_POST, "/batch", BODY_BATCH, decode_batch, encode_batch},
    {API_COMMAND, HTTP_POST, "/forward/command", BODY_COMMAND, decode_command, encode_command},
    {API_TXN, HTTP_POST, "/txn", BODY_BATCH, decode_txn, encode_txn},
    {API_ADD, HTTP_POST, "/kv/*", BODY_EMPTY, decode_put, encode_add},
    {API_LEASE_RENEW, HTTP_POST, "/leases/{id}/renew", BODY_EMPTY, decode_lease_write,
     encode_result},
    {API_DELETE_RANGE, HTTP_DELETE, "/kv", BODY_NONE, decode_delete_range, encode_result},
    {API_LEASE_GRANT, HTTP_POST, "/leases", BODY_SMALL, decode_lease_write, encode_result},
    {API_LEASE_REVOKE, HTTP_DELETE, "/leases/{id}", BODY_NONE, decode_lease_write, encode_result},
    {API_LEASE_LIST, HTTP_GET, "/leases", BODY_NONE, decode_lease_read, encode_leases},
    {API_LEASE_SHOW, HTTP_GET, "/leases/{id}", BODY_NONE, decode_lease_read, encode_leases},
    {API_INDEX_CREATE, HTTP_PUT, "/indexes/{name}", BODY_SMALL, decode_index_change,
     encode_index_change},
    {API_INDEX_DROP, HTTP_DELETE, "/indexes/{name}", BODY_NONE, decode_index_change,
     encode_index_change},
    {API_INDEX_LIST, HTTP_GET, "/indexes", BODY_NONE, decode_index_read, encode_indexes},
    {API_INDEX_LIST, HTTP_GET, "/indexes/{name}", BODY_NONE, decode_index_read, encode_indexes},
    {API_ADVANCE, HTTP_POST, "/advance", BODY_SMALL, decode_advance, encode_advance},
    {API_CLOCK, HTTP_GET, "/forward/clock", BODY_NONE, decode_nothing, encode_clock},
    {API_MIRROR_EXCHANGE, HTTP_POST, "/raft/mirror", BODY_COMMAND, decode_exchange,
     encode_exchange},
    {API_STATUS, HTTP_GET, "/status", BODY_NONE, decode_nothing, encode_status},
    {API_NODE, HTTP_GET, "/node", BODY_NONE, decode_node, encode_node},
    {API_MEMBERS, HTTP_GET, "/members", BODY_NONE, decode_nothing, encode_members},
    {API_MEMBER_ADD, HTTP_POST, "/members", BODY_SMALL, decode_newcomer, encode_members},
    {API_MEMBER_REMOVE, HTTP_DELETE, "/members/{id}", BODY_NONE, decode_member_change,
     encode_members},
    {API_MEMBER_PROMOTE, HTTP_POST, "/members/{id}/promote", BODY_SMALL, decode_member_change,
     encode_members},
    {API_MEMBER_REPLACE, HTTP_POST, "/members/{id}/replace", BODY_SMALL, decode_newcomer,
     encode_members},
    {API_LEADER, HTTP_GET, "/leader", BODY_NONE, decode_nothing, encode_leader},
    {API_LEADER_TRANSFER, HTTP_POST, "/leader", BODY_SMALL, decode_transfer, encode_members},
    {API_LEADER_PREFER, HTTP_POST, "/leader/prefer", BODY_SMALL, decode_prefer, encode_status},
    {API_UPGRADE, HTTP_POST, "/upgrade", BODY_SMALL, decode_upgrade, encode_status},
    {API_READY, HTTP_GET, "/readyz", BODY_NONE, decode_ready, encode_ready},
    {API_HEALTH, HTTP_GET, "/health", BODY_NONE, decode_nothing, encode_health},
    {API_WRITERS, HTTP_GET, "/writers", BODY_NONE, decode_nothing, encode_writers},
    {API_METRICS, HTTP_GET, "/metrics", BODY_NONE, decode_nothing, encode_metrics},
    {API_BACKUP_READ, HTTP_GET, "/backup", BODY_NONE, decode_backup, encode_backup},
    {API_BACKUP_END, HTTP_DELETE, "/backup", BODY_NONE, decode_backup, encode_nothing},
    {API_LOG_READ, HTTP_GET, "/log", BODY_NONE, decode_log, encode_log},
    {API_ARCHIVES, HTTP_GET, "/archives", BODY_NONE, decode_nothing, encode_archives},
    {API_ARCHIVE_WITHDRAW, HTTP_DELETE, "/archives/{id}", BODY_NONE, decode_archive,
     encode_nothing},
    {API_FAULT_LIST, HTTP_GET, "/faults", BODY_NONE, decode_nothing, encode_faults},
    {API_FAULT_ADD, HTTP_POST, "/faults", BODY_SMALL, decode_fault, encode_fault},
    {API_FAULT_CLEAR, HTTP_DELETE, "/faults", BODY_NONE, decode_nothing, encode_faults},
    {API_FAULT_REMOVE, HTTP_DELETE, "/faults/{id}", BODY_NONE, decode_fault_id, encode_faults},
    {API_PUT, HTTP_PUT, "/debug/kv", BODY_VALUE, decode_page_write, encode_put},
    {API_DELETE, HTTP_DELETE, "/debug/kv", BODY_NONE, decode_page_write, encode_delete},
};
const size_t operation_route_count = sizeof(operation_routes) / sizeof(operation_routes[0]);

const struct operation_route *route_of(enum api_op op)
{
    size_t i = 0;
    while (i < operation_route_count && operation_routes[i].op != op)
        i++;
    ASSERT(i < operation_route_count);
    return &operation_routes[i];
}

/* ---- the reply ---- */

/* Writes "queue;dur=0.021, ...", in milliseconds. */
static const char *server_timing(const struct api_timings *t, struct buf *out)
{
    buf_init(out, TIMING_BYTES);
    for (int i = 0; i < API_TIMINGS; i++) {
        if (t->given & (1U << i)) {
            buf_printf(out, "%s%s;dur=%" PRIu64 ".%03" PRIu64, out->len > 0 ? ", " : "",
                       api_timing_names[i], t->us[i] / 1000, t->us[i] % 1000);
        }
    }
    return out->data ? (const char *)out->data : "";
}

static const char *location(const struct http_request *r, const char *leader, struct buf *out)
{
    buf_init(out, LIMIT_URL_BYTES + r->path.len + 1 + r->query.len);
    buf_printf(out, "%s%.*s", leader, (int)r->path.len, (const char *)r->path.data);
    if (r->query.data)
        buf_printf(out, "?%.*s", (int)r->query.len, (const char *)r->query.data);
    return (const char *)out->data;
}

static void encode_success(const struct http_exchange *x, const struct api_response *response,
                           struct reply *reply)
{
    enum api_op op = x->call.request.op;
    if (response->results_gone && op != API_TXN && op != API_COMMAND)
        api_results_gone_encode(response->written, reply->body);
    else
        x->route->encode(x, response, reply);
}

static bool send_response(const struct http_exchange *x, const struct api_response *response)
{
    struct reply reply = {.index = response->index,
                          .replayed = response->replayed,
                          .no_store =
                              x->route->op == API_AUTH_READ || x->route->op == API_AUTH_CHANGE};
    struct buf header = {}, body = {};
    char commit[COMMIT_HEADER_BYTES];
    bool delivered;
    if (response->redirect) {
        reply.status = 307;
        reply_header(&reply, "Location", location(x->http, response->redirect, &header));
    } else if (response->timings) {
        reply_header(&reply, "Server-Timing", server_timing(response->timings, &header));
    }
    if (!response->redirect && !response->error) {
        buf_init(&body, REPLY_BYTES);
        reply.status = 200;
        reply.body = &body;
        encode_success(x, response, &reply);
        if (http_request_header(x->http, "RaftKV-Forwarded", nullptr))
            reply_header(&reply, COMMIT_HEADER, commit_header_write(x->api->server, commit));
    }
    if (response->error)
        delivered = reply_send_error(x->api->site, x->http, &reply, response->error);
    else
        delivered = reply_send(x->api->site, x->http, &reply);
    buf_release(&header);
    buf_release(&body);
    return delivered;
}

static bool done(struct api_call *call, const struct api_response *response)
{
    struct http_exchange *x = (struct http_exchange *)call;
    struct api_response shortened;
    struct api_error e;
    if (!response->error && !http_reply_fits(x->http, response->results.len)) {
        shortened = txn_without_results(&call->request, response, &e);
        response = &shortened;
    }
    bool delivered = send_response(x, response);
    buf_release(&x->bytes);
    query_release(x->parameters, x->parameter_count);
    mem_free(x->parameters);
    mem_free(x->arguments);
    mem_free(x->fences);
    mem_free(x);
    return delivered;
}

/* A client that has closed only its side of the connection may still read a reply. It cannot be told
 * from one that has died, though, and that must not get a lock. */
static bool gone(const struct api_call *call)
{
    const struct http_request *r = ((const struct http_exchange *)call)->http;
    return http_request_gone(r) || (call->request.op == API_LOCK && http_request_ended(r));
}

static bool has_ended(const struct api_call *call)
{
    return http_request_ended(((const struct http_exchange *)call)->http);
}

/* ---- the request ---- */

static void reject(struct http_exchange *x, const struct err *err)
{
    struct api_error e;
    api_error_from(&e, err, OUTCOME_NONE);
    e.has_limit = x->limit > 0;
    e.limit = x->limit;
    e.actual = x->actual;
    server_reject(x->api->server, &x->call, &e);
}

/* A fence is never ignored on a write. */
static int check_unfenced(const struct http_exchange *x, struct err *err)
{
    unsigned access = server_access(x->route->op) & (API_WRITES | API_FENCED);
    if (access == API_WRITES && http_request_header(x->http, "RaftKV-If", nullptr))
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-If applies only to writes of keys and leases");
    return 0;
}

void exchange_begin(struct http_api *api, const struct operation_route *route,
                    struct http_request *r, struct slice argument, const struct api_caller *caller)
{
    static const struct api_responder responder = {.done = done, .gone = gone, .ended = has_ended};
    struct http_exchange *x = mem_zalloc(sizeof(*x));
    struct err err;
    x->api = api;
    x->http = r;
    x->route = route;
    x->call.responder = &responder;
    x->call.request.op = route->op;
    x->call.request.received_us = r->received_us;
    x->call.request.caller = *caller;
    if (check_unfenced(x, &err) != 0 || route->decode(x, argument, &err) != 0)
        reject(x, &err);
    else
        server_submit(api->server, &x->call);
}

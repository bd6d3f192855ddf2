/*
 * Finds out who has sent a request, and passes the request to its handler if the route allows that.
 *
 * The server authorizes an operation itself. For any other route, the need in its table row is checked
 * through API_ADMIT. An operation with a large body takes that way too, so that nothing large is decoded
 * for a sender who is not a user, or not an administrator where the operation needs one.
 */
#include <string.h>

#include "lib/api_http/decode_internal.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"

enum { ADMISSION_LARGE_BODY = 16 << 10 };

/* ---- the sender ---- */

static bool parse_identity(const char *text, struct identity *who)
{
    char user[DECIMAL_BYTES] = "";
    size_t len = strcspn(text, ":");
    if (len >= sizeof(user) || text[len] != ':')
        return false;
    memcpy(user, text, len);
    return opt_parse_uint(user, &who->user) == 0 && who->user > 0 &&
           opt_parse_uint(text + len + 1, &who->credential) == 0;
}

/* The gate has verified the sender of a request that is `forwarded`. Such a request has only the rights
 * of the user that it names, whatever else it carries. */
int admission_identify(const struct http_api *api, const struct http_request *r,
                       const struct server_visitor *visitor, bool forwarded,
                       struct api_caller *caller, struct err *err)
{
    const char *user;
    unsigned count;
    caller->protocol = API_BY_HTTP;
    memcpy(caller->address, r->address, sizeof(caller->address));
    caller->connection = http_request_connection_id(r);
    caller->insider = server_is_insider(api->server, visitor);
    int code = header_once(r, "RaftKV-User", &user, err);
    if (code != 0)
        return code;
    if (user && !forwarded)
        return err_set(err, ERR_FORBIDDEN, "only members may send RaftKV-User");
    if (user && !parse_identity(user, &caller->who))
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-User must have the form USER:CREDENTIAL");
    if (forwarded) {
        struct api_clients clients;
        api_clients_read(http_request_header(r, API_CLIENTS_HEADER, nullptr), &clients);
        if (clients.count == 1)
            memcpy(caller->client, clients.addresses[0], sizeof(caller->client));
        caller->credentials.proof = user ? API_ASSERTED : API_NO_PROOF;
        return 0;
    }
    const char *authorization = http_request_header(r, "Authorization", &count);
    if (count > 1 || (authorization && !authorization[0]))
        caller->credentials.proof = API_MALFORMED;
    else
        server_visitor_credentials(api->server, visitor,
                                   slice_str(authorization ? authorization : ""), false,
                                   &caller->credentials);
    return 0;
}

/* ---- the route's need ---- */

struct admission {
    struct api_call call; /* must be the first field */
    struct http_api *api;
    struct http_request *http;
    const struct router_entry *entry;
    struct slice argument;
};

static void serve(struct http_api *api, struct http_request *r, const struct router_entry *e,
                  struct slice argument, const struct api_caller *caller)
{
    struct api_error error;
    if (e->operation) {
        exchange_begin(api, e->operation, r, argument, caller);
    } else if (server_admit(api->server, e->route.access, caller, &error) != 0) {
        reply_error(api->site, r, &error);
    } else {
        r->caller = caller;
        e->route.handle(e->mount->self, r, argument);
    }
}

static bool decided(struct api_call *call, const struct api_response *response)
{
    struct admission *a = (struct admission *)call;
    if (response->error) {
        struct api_error e = *response->error;
        e.outcome = http_request_writes(a->http) ? OUTCOME_NOT_APPLIED : OUTCOME_NONE;
        if (a->entry->operation)
            server_count_refusal(a->api->server, a->entry->operation->op, a->http->received_us);
        reply_error(a->api->site, a->http, &e);
    } else if (server_stopping(a->api->server)) {
        reply_failure(a->api->site, a->http, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else if (!a->entry->operation || http_request_take_turn(a->http)) {
        serve(a->api, a->http, a->entry, a->argument, &call->request.caller);
    }
    mem_free(a);
    return true;
}

static bool gone(const struct api_call *call)
{
    return http_request_gone(((const struct admission *)call)->http);
}

static void ask(struct http_api *api, struct http_request *r, const struct router_entry *e,
                struct slice argument, const struct api_caller *caller)
{
    static const struct api_responder responder = {.done = decided, .gone = gone};
    static const unsigned needs[ROUTE_NEEDS] = {[ROUTE_MONITOR] = AUTH_MONITOR,
                                                [ROUTE_ADMIN] = AUTH_ADMIN};
    struct admission *a = mem_alloc(sizeof(*a));
    *a = (struct admission){.call = {.request = {.op = API_ADMIT,
                                                 .received_us = r->received_us,
                                                 .caller = *caller,
                                                 .key = r->path,
                                                 .needs = needs[e->route.need]},
                                     .responder = &responder},
                            .api = api,
                            .http = r,
                            .entry = e,
                            .argument = argument};
    server_submit(api->server, &a->call);
}

static void forbid(struct http_api *api, struct http_request *r)
{
    const struct server_visitor visitor = {
        .protocol = API_BY_HTTP, .address = r->address, .path = r->path};
    struct err err;
    err_set(&err, ERR_FORBIDDEN, "no rule allows this request");
    server_forbidden(api->server, &visitor, &err);
    reply_failure(api->site, r, err.code, "%s", err.text);
}

void admission_begin(struct http_api *api, struct http_request *r, const struct router_entry *e,
                     struct slice argument, const struct api_caller *caller)
{
    enum route_need need = e->route.need;
    bool asks = e->operation ? r->body.len > ADMISSION_LARGE_BODY && !caller->member
                             : need != ROUTE_OPEN && need != ROUTE_MEMBER;
    if (need == ROUTE_DENIED || (need == ROUTE_MEMBER && !caller->member))
        forbid(api, r);
    else if (asks && (server_auth_enabled(api->server) || server_users_unknown(api->server) ||
                      server_shuts_out(api->server, caller)))
        ask(api, r, e, argument, caller);
    else
        serve(api, r, e, argument, caller);
}

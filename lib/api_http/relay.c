/*
 * /members/{id}/node and /members/{id}/backup: the routes /node and /backup of one member, asked
 * through any other. A client that reaches the cluster through a tunnel or a load balancer cannot
 * choose the node that it talks to, but a backup needs the digests of a majority, and all of its
 * pieces from one member.
 *
 * The member gets an ordinary request, so it may run an earlier release, and nothing is relayed
 * twice. It is marked as forwarded, so that it has the rights of the client, and not those of this
 * node's certificate. The requests have connections of their own, and never delay Raft's messages.
 */
#include <string.h>

#include "lib/api_http/http_internal.h"
#include "lib/base/mem.h"
#include "lib/net/http/http_client.h"

enum {
    RELAY_REQUESTS = 16,          /* in flight at a time */
    RELAY_REPLY_BYTES = 1 << 20,  /* fits one piece of a backup */
    RELAY_NODE_TIMEOUT_MS = 2000, /* /node is answered from memory */
    RELAY_BACKUP_TIMEOUT_MS = 30000,
};

struct relayed {
    struct http_api *api;
    struct http_request *request;
    char name[LIMIT_NAME_BYTES + 1]; /* the member that is asked */
};

static void pass_back(const struct relayed *p, const struct http_result *result)
{
    static const char bytes[] = "application/octet-stream";
    const char *type = http_result_header(result, "Content-Type");
    struct buf body;
    struct reply reply = {.status = result->status,
                          .content_type = type && !strcmp(type, bytes) ? bytes : "application/json",
                          .body = &body};
    buf_init(&body, result->body.len + 1);
    buf_append(&body, result->body.data, result->body.len);
    reply_send(p->api->site, p->request, &reply);
}

static void fail(const struct relayed *p, bool sent, const char *why)
{
    struct err err;
    enum outcome outcome = sent ? OUTCOME_UNKNOWN : OUTCOME_NOT_APPLIED;
    err_set(&err, sent ? ERR_TIMEOUT : ERR_NO_LEADER, "%s cannot reach the member %s: %s",
            p->api->site->name, p->name, why);
    reply_err(p->api->site, p->request, &err,
              http_request_writes(p->request) ? outcome : OUTCOME_NONE);
}

static void answered(void *relayed, const struct http_result *result)
{
    struct relayed *p = relayed;
    const char *name = result->code == 0 ? http_result_header(result, "RaftKV-Node") : NULL;
    p->api->relays--;
    if (result->code != 0) {
        fail(p, result->sent, result->detail);
    } else if (!name || strcmp(name, p->name) != 0 ||
               result->status == err_http_status(ERR_WRONG_CLUSTER)) {
        http_result_misdirected(result);
        fail(p, false, "another server answers at its address");
    } else if (result->status == err_http_status(ERR_UNAUTHENTICATED) &&
               !http_result_header(result, "WWW-Authenticate")) {
        fail(p, false, "it does not accept this node's certificate");
    } else {
        pass_back(p, result);
    }
    mem_free(p);
}

/* The client is created on first use. */
static int admit(struct http_api *api, struct err *err)
{
    const struct http_client_options options = {.connections_per_host = RELAY_REQUESTS,
                                                .connect_timeout_ms = RELAY_NODE_TIMEOUT_MS};
    if (server_stopping(api->server))
        return err_set(err, ERR_SHUTTING_DOWN, "this node is shutting down");
    if (api->relays == RELAY_REQUESTS)
        return err_set(err, ERR_OVERLOADED,
                       "this node is already relaying %d requests; try again later",
                       RELAY_REQUESTS);
    if (!api->relay_client && http_client_new(api->loop, &options, &api->relay_client, err) != 0)
        return err->code = ERR_INTERNAL;
    return 0;
}

static void pass_on(struct http_api *api, struct http_request *r, const struct member_address *to,
                    const char *path, uint32_t timeout_ms)
{
    struct relayed *p = mem_alloc(sizeof(*p));
    char sender[HEX64_BYTES], user[ROUTE_USER_BYTES];
    struct server_identity self;
    struct buf url;
    *p = (struct relayed){.api = api, .request = r};
    memcpy(p->name, to->name, sizeof(p->name));
    buf_init(&url, LIMIT_URL_BYTES + strlen(path) + 1 + r->query.len);
    buf_printf(&url, "%s%s", to->url, path);
    if (r->query.len > 0)
        buf_printf(&url, "?%.*s", (int)r->query.len, (const char *)r->query.data);
    server_identity(api->server, &self);
    const struct http_header headers[] = {{"RaftKV-Cluster", api->site->cluster},
                                          {"RaftKV-Forwarded", hex64(self.member, sender)},
                                          {"RaftKV-User", route_user(r->caller->who, user)}};
    const struct http_call call = {.method = http_request_writes(r) ? r->method : HTTP_GET,
                                   .url = (const char *)url.data,
                                   .headers = headers,
                                   .header_count = headers[2].value ? 3 : 2,
                                   .timeout_ms = timeout_ms,
                                   .reply_max = RELAY_REPLY_BYTES,
                                   .idempotent = true};
    api->relays++;
    http_client_call(api->relay_client, &call, answered, p);
    buf_release(&url);
}

static void relay(struct http_api *api, struct http_request *r, struct slice member, enum api_op op,
                  uint32_t timeout_ms)
{
    char name[LIMIT_NAME_BYTES + 1];
    struct member_address to;
    struct err err;
    bool self;
    if (server_find_member(api->server, route_member(member, name), &to, &self, &err) != 0 ||
        (!self && admit(api, &err) != 0))
        reply_failure(api->site, r, err.code, "%s", err.text);
    else if (self)
        exchange_begin(api, route_of(op), r, slice_str(""), r->caller);
    else
        pass_on(api, r, &to, route_of(op)->path, timeout_ms);
}

void relay_node(void *api, struct http_request *r, struct slice member)
{
    relay(api, r, member, API_NODE, RELAY_NODE_TIMEOUT_MS);
}

void relay_backup(void *api, struct http_request *r, struct slice member)
{
    relay(api, r, member, http_request_writes(r) ? API_BACKUP_END : API_BACKUP_READ,
          RELAY_BACKUP_TIMEOUT_MS);
}

void relay_stop(struct http_api *api)
{
    if (api->relay_client)
        http_client_free(api->relay_client); /* ends the calls that are in flight */
    api->relay_client = NULL;
}

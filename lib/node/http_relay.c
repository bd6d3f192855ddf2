/*
 * /members/{id}/node and /members/{id}/backup: the routes /node and /backup of one member, asked
 * through any other. A client that reaches the cluster through a tunnel or a load balancer cannot
 * choose the node that it talks to, but a backup needs the digests of a majority, and all of its
 * pieces from one member.
 *
 * The member gets an ordinary request, so it may run an earlier release, and nothing is relayed
 * twice. The requests have connections of their own, and never delay Raft's messages.
 */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/node/node_internal.h"

enum {
    RELAY_REQUESTS = 16,          /* in flight at a time */
    RELAY_REPLY_BYTES = 1 << 20,  /* a piece of a backup */
    RELAY_NODE_TIMEOUT_MS = 2000, /* /node is answered from memory */
    RELAY_BACKUP_TIMEOUT_MS = 30000,
};

struct relay {
    struct http_client *client;
    unsigned in_flight;
};

struct relayed {
    struct node *node;
    struct http_request *request;
    char name[LIMIT_NAME_BYTES + 1]; /* of the member that is asked */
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
    reply_send(p->node, p->request, &reply);
}

static void fail(const struct relayed *p, bool sent, const char *why)
{
    struct err err;
    enum outcome outcome = sent ? OUTCOME_UNKNOWN : OUTCOME_NOT_APPLIED;
    err_set(&err, sent ? ERR_TIMEOUT : ERR_NO_LEADER, "%s cannot reach the member %s: %s",
            p->node->options.name, p->name, why);
    reply_err(p->node, p->request, &err, request_writes(p->request) ? outcome : OUTCOME_NONE);
}

static void answered(void *relayed, const struct http_result *result)
{
    struct relayed *p = relayed;
    const char *name = result->code == 0 ? http_result_header(result, "RaftKV-Node") : NULL;
    p->node->relay->in_flight--;
    if (result->code != 0) {
        fail(p, result->sent, result->detail);
    } else if (!name || strcmp(name, p->name) != 0 ||
               result->status == err_http_status(ERR_WRONG_CLUSTER)) {
        http_result_misdirected(result);
        fail(p, false, "another server answers at its address");
    } else {
        pass_back(p, result);
    }
    mem_free(p);
}

/* Returns false if the request was refused. The client is created on first use. */
static bool admit(struct node *n, struct http_request *r)
{
    const struct http_client_options options = {.connections_per_host = RELAY_REQUESTS,
                                                .connect_timeout_ms = RELAY_NODE_TIMEOUT_MS};
    struct http_client *client;
    struct err err = {0};
    if (n->phase == NODE_STOPPING) {
        reply_failure(n, r, ERR_SHUTTING_DOWN, "this node shuts down");
        return false;
    }
    if (n->relay && n->relay->in_flight == RELAY_REQUESTS) {
        reply_failure(n, r, ERR_OVERLOADED, "%d requests are being relayed already",
                      RELAY_REQUESTS);
        return false;
    }
    if (n->relay)
        return true;
    if (http_client_new(n->loop, &options, &client, &err) != 0) {
        reply_failure(n, r, ERR_INTERNAL, "%s", err.text);
        return false;
    }
    n->relay = mem_zalloc(sizeof(*n->relay));
    n->relay->client = client;
    return true;
}

static void pass_on(struct node *n, struct http_request *r, const struct member_address *to,
                    const char *path, uint32_t timeout_ms)
{
    struct relayed *p = mem_alloc(sizeof(*p));
    struct buf url;
    *p = (struct relayed){.node = n, .request = r};
    memcpy(p->name, to->name, sizeof(p->name));
    buf_init(&url, LIMIT_URL_BYTES + strlen(path) + 1 + r->query.len);
    buf_printf(&url, "%s%s", to->url, path);
    if (r->query.len > 0)
        buf_printf(&url, "?%.*s", (int)r->query.len, (const char *)r->query.data);
    const struct http_header cluster = {"RaftKV-Cluster", n->header_cluster};
    const struct http_call call = {.method = request_writes(r) ? r->method : HTTP_GET,
                                   .url = (const char *)url.data,
                                   .headers = &cluster,
                                   .header_count = 1,
                                   .timeout_ms = timeout_ms,
                                   .reply_max = RELAY_REPLY_BYTES,
                                   .idempotent = true};
    n->relay->in_flight++;
    http_client_call(n->relay->client, &call, answered, p);
    buf_release(&url);
}

void http_relay_node(struct node *n, struct http_request *r, struct slice member)
{
    raft_id id = http_member_find(n, r, member, false);
    if (id == n->id)
        http_node(n, r);
    else if (id != 0 && admit(n, r))
        pass_on(n, r, node_address(n, id), "/node", RELAY_NODE_TIMEOUT_MS);
}

void http_relay_backup(struct node *n, struct http_request *r, struct slice member)
{
    raft_id id = http_member_find(n, r, member, false);
    if (id == n->id && request_writes(r))
        http_backup_end(n, r);
    else if (id == n->id)
        http_backup(n, r);
    else if (id != 0 && admit(n, r))
        pass_on(n, r, node_address(n, id), "/backup", RELAY_BACKUP_TIMEOUT_MS);
}

void relay_stop(struct node *n)
{
    if (n->relay)
        http_client_free(n->relay->client); /* ends the calls that are in flight */
    mem_free(n->relay);
    n->relay = NULL;
}

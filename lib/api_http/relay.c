/*
 * /members/{id}/node and /members/{id}/backup: the routes /node and /backup of one member, asked
 * through any other. A client that reaches the cluster through a tunnel or a load balancer cannot
 * choose the node that it talks to, but a backup needs the digests of a majority, and all of its
 * pieces from one member.
 *
 * The member gets an ordinary request, so nothing is relayed
 * twice. It is marked as forwarded, so that it has the rights of the client, and not those of this
 * node's certificate. The requests have connections of their own, and never delay Raft's messages.
 */
#include "lib/api_http/http_internal.h"
#include "lib/net/transfer.h"

enum {
    RELAY_REQUESTS = 16,         /* in flight at a time */
    RELAY_REPLY_BYTES = 1 << 20, /* fits one piece of a backup */
};

static int admit(struct http_api *api, struct err *err)
{
    if (server_stopping(api->server))
        return err_set(err, ERR_SHUTTING_DOWN, "this node is shutting down");
    if (api->relays == RELAY_REQUESTS)
        return err_set(err, ERR_OVERLOADED,
                       "this node is already relaying %d requests; try again later",
                       RELAY_REQUESTS);
    if (link_open(&api->relay_link, api->loop, RELAY_REQUESTS, TRANSFER_SILENCE_MS, TLS_LANE_CLIENT,
                  err) != 0)
        return err->code = ERR_INTERNAL;
    return 0;
}

static void pass_on(struct http_api *api, struct http_request *r, const struct member_address *to,
                    const char *path, uint32_t silence_ms)
{
    char user[ROUTE_USER_BYTES];
    struct server_identity self;
    server_identity(api->server, &self);
    const struct link_request request = {
        .forwarded_by = self.member,
        .headers = {{"RaftKV-User", route_user(r->caller->who, user)}},
        .silence_ms = silence_ms,
        .reply_max = RELAY_REPLY_BYTES,
        .idempotent = true};
    route_relay(api->site, r, api->relay_link, to, slice_str(path), request, &api->relays);
}

static void relay(struct http_api *api, struct http_request *r, struct slice member, enum api_op op,
                  uint32_t silence_ms)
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
        pass_on(api, r, &to, route_of(op)->path, silence_ms);
}

void relay_node(void *api, struct http_request *r, struct slice member)
{
    relay(api, r, member, API_NODE, TRANSFER_SILENCE_MS);
}

void relay_backup(void *api, struct http_request *r, struct slice member)
{
    relay(api, r, member, http_request_writes(r) ? API_BACKUP_END : API_BACKUP_READ,
          TRANSFER_DISK_SILENCE_MS);
}

void relay_stop(struct http_api *api)
{
    link_close(&api->relay_link);
}

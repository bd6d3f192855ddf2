/*
 * Requests to one particular node.
 *
 * An endpoint may be a load balancer, which sends each request to any node. The endpoint
 * therefore stands for the node that answers there first, and responses from other nodes are
 * discarded. Otherwise one member could be counted twice.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/verify/replicas_internal.h"

/* A balancer that chooses randomly among three nodes misses a given node in all of these tries
 * with a probability of 1 in 400,000. */
enum { TRIES = 32 };

static struct slice body_of(const struct replicas *r)
{
    return slice_of(r->reply.body.data, r->reply.body.len);
}

static int send_once(struct replicas *r, const struct queried_node *to,
                     enum replicas_request request, const char *target, struct err *err)
{
    char id[HEX64_BYTES];
    struct buf path;
    int code;
    buf_init(&path, strlen(target) + sizeof("/members/") + sizeof(id));
    if (to->relayed)
        buf_printf(&path, "/members/%s", hex64(to->node.id, id));
    buf_append_str(&path, target);
    const char *text = (const char *)path.data;
    if (request == REPLICAS_GET)
        code = client_read_from(r->client, to->endpoint, text, &r->reply, err);
    else if (request == REPLICAS_GET_BYTES)
        code = client_bytes_from(r->client, to->endpoint, text, &r->reply, err);
    else
        code = client_change_at(r->client, to->endpoint, CLIENT_DELETE, text, slice_str(""),
                                &r->reply, err);
    buf_release(&path);
    return code;
}

static bool is_from_another(const struct replicas *r, const struct queried_node *to)
{
    return !to->relayed && to->sender[0] && r->reply.node[0] &&
           strcmp(r->reply.node, to->sender) != 0;
}

/* Whether a load balancer has chosen a node that is down. */
static bool is_gateway_error(const struct replicas *r)
{
    return !r->reply.node[0] && (r->reply.status == 502 || r->reply.status == 503);
}

/* Whether a waiting node has answered, which a load balancer's pool may include.
 * If every try reaches that node, its response is used. */
static bool is_from_standby(const struct replicas *r)
{
    return r->wants_members && r->reply.node[0] && !r->reply.cluster[0];
}

static int another_answered(const struct queried_node *to, const char *other, struct err *err)
{
    return err_set(err, ERR_UNREACHABLE,
                   "%s: it led to %s first, but now another node answers there (%s); name the "
                   "members' own URLs as endpoints",
                   to->url, to->node.name, other);
}

int replicas_send(struct replicas *r, const struct queried_node *to, enum replicas_request request,
                  const char *target, struct err *err)
{
    struct err why = {};
    int code = 0;
    for (unsigned tries = 0; tries < TRIES; tries++) {
        code = send_once(r, to, request, target, &why);
        if (is_from_another(r, to)) {
            code = another_answered(to, r->reply.node, &why);
            if (r->detour && !to->detoured)
                r->detour(r, to);
        } else if (!is_gateway_error(r) && !is_from_standby(r)) {
            break;
        }
    }
    return code ? err_copy(err, code, &why) : 0;
}

int replicas_get(struct replicas *r, const struct queried_node *from, const char *target,
                 struct err *err)
{
    struct api_error said = {};
    int code = replicas_send(r, from, REPLICAS_GET, target, err);
    if (code || r->reply.status == 200)
        return code;
    if (api_error_decode(body_of(r), &said, nullptr) != 0)
        return err_set(err, ERR_UNREACHABLE, "%s: unexpected HTTP status %d", from->url,
                       r->reply.status);
    return err_caused(err, said.code ? said.code : ERR_UNREACHABLE, r->reply.causes[0], "%s: %s",
                      from->url, said.message);
}

/* The node is checked by id, because a name can be reused in another cluster or by a member's
 * replacement. */
int replicas_ask(struct replicas *r, struct queried_node *x, uint64_t digest_at)
{
    char target[64] = "/node", id[HEX64_BYTES];
    struct api_node node;
    if (digest_at > 0)
        snprintf(target, sizeof(target), "/node?digest_at=%" PRIu64, digest_at);
    int code = replicas_get(r, x, target, &r->why);
    if (code == 0)
        code = api_node_decode(body_of(r), &node, &r->why);
    if (code == 0 && x->node.id != 0 && node.id != x->node.id)
        code = another_answered(x, hex64(node.id, id), &r->why);
    if (code)
        return code;
    x->node = node;
    if (x->relayed)
        return 0;
    memcpy(x->sender, r->reply.node, sizeof(x->sender));
    /* The header has the version of the applied index. Only a shift can put it above the commit
     * index. */
    x->shift = r->reply.index > node.commit ? r->reply.index - node.applied : 0;
    return 0;
}

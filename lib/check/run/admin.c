/* Administrative requests; see admin.h. */
#include "lib/check/run/admin.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/json_writer.h"
#include "lib/client/auth.h"
#include "lib/client/etcd.h"
#include "lib/client/etcd_rpc.h"
#include "lib/json/api_mirror.h"
#include "lib/json/api_shards.h"

enum { LOGIN_MS = 10000 }; /* a busy node takes its time to verify a password */
enum { CALL_MS = 2000, FAULT_MS = 1000, PATH_BYTES = 256, BODY_BYTES = 1024 };

static int open_client(struct fleet *c, unsigned site, enum client_protocol protocol,
                       const char *consistency, struct client **client, struct err *err)
{
    struct buf urls;
    buf_init(&urls, (size_t)FLEET_NODES_MAX * (LIMIT_URL_BYTES + 1));
    fleet_site_urls(c, site, protocol != CLIENT_HTTP, &urls);
    struct client_options options = {.endpoints = (const char *)urls.data,
                                     .timeout_ms = credentials_usual.user[0] ? LOGIN_MS : CALL_MS,
                                     .consistency = consistency,
                                     .protocol = protocol,
                                     .stop = fleet_interrupted,
                                     .argument = c,
                                     .cluster = c->clusters[site][0] ? c->clusters[site] : nullptr};
    int code = client_new(&options, client, err);
    buf_release(&urls);
    return code;
}

struct client *admin_client(struct fleet *c, unsigned site, const char *consistency)
{
    struct client *client;
    ASSERT(c->program && open_client(c, site, CLIENT_HTTP, consistency, &client, nullptr) == 0);
    return client;
}

static int change(struct fleet *c, unsigned site, enum client_change what, const char *path,
                  struct slice body, struct err *err)
{
    struct client *client;
    struct client_reply reply;
    int code = open_client(c, site, CLIENT_HTTP, nullptr, &client, err);
    if (code != 0)
        return code;
    client_reply_init(&reply);
    code = client_change(client, what, path, body, &reply, err);
    client_reply_release(&reply);
    client_free(client);
    return code;
}

/* The leader refuses a change if other faults have left it without a majority. Such changes must
 * also be safe, so the run repeats them with ?force in order to test them. */
static int change_members(struct fleet *c, unsigned site, enum client_change what, const char *path,
                          struct slice body, struct err *err)
{
    char forced[PATH_BYTES + sizeof("?force")];
    int code = change(c, site, what, path, body, err);
    if (code != ERR_CONFLICT || err->cause != CAUSE_NEEDS_FORCE)
        return code;
    snprintf(forced, sizeof(forced), "%s?force", path);
    return change(c, site, what, forced, body, err);
}

int admin_transfer(struct fleet *c, unsigned site, const char *to, struct err *err)
{
    return change(c, site, CLIENT_POST, "/leader", slice_str(JSON_SHORT("to", JSON_IF(to, to))),
                  err);
}

int admin_enable_users(struct fleet *c, const char *password, struct err *err)
{
    const char *user = JSON_SHORT("name", "root", "password", password);
    const struct client_auth_change changes[] = {
        {"POST", "/users", .body = slice_str(user)},
        {"PUT", "/users/root/roles/admin", .body = {}},
        {"POST", "/auth/enable", .body = slice_str("{}")},
    };
    struct client *client;
    struct client_reply reply;
    int code = open_client(c, 0, CLIENT_HTTP, nullptr, &client, err);
    if (code != 0)
        return code;
    client_reply_init(&reply);
    for (size_t i = 0; code == 0 && i < sizeof(changes) / sizeof(changes[0]); i++)
        code = client_auth_change(client, &changes[i], &reply, err);
    client_reply_release(&reply);
    client_free(client);
    return code;
}

int admin_upgrade(struct fleet *c, uint32_t format, struct err *err)
{
    char path[PATH_BYTES];
    int code = 0;
    snprintf(path, sizeof(path), "/upgrade?format=%" PRIu32, format);
    for (unsigned site = 0; site < c->sites && code == 0; site++)
        code = change(c, site, CLIENT_POST, path, slice_str("{}"), err);
    return code;
}

static int ask(struct fleet *c, unsigned site, const char *path, struct api_status *status,
               struct err *err)
{
    struct client *client;
    struct client_reply reply;
    int code = open_client(c, site, CLIENT_HTTP, nullptr, &client, err);
    if (code != 0)
        return code;
    client_reply_init(&reply);
    code = client_status(client, path, CLIENT_CLUSTER, &reply, status, err);
    client_reply_release(&reply);
    client_free(client);
    return code;
}

int admin_members(struct fleet *c, unsigned site, struct api_status *status, struct err *err)
{
    const int code = ask(c, site, "/members", status, err);
    if (code == 0 && status->member_count == 0)
        return err_set(err, ERR_AGAIN, "no node that answers knows the members");
    return code;
}

int admin_status(struct fleet *c, unsigned site, struct api_status *status, struct err *err)
{
    return ask(c, site, "/status", status, err);
}

int admin_etcd_cluster(struct fleet *c, uint64_t *cluster, struct err *err)
{
    struct client *client;
    int code = open_client(c, 0, CLIENT_ETCD, nullptr, &client, err);
    if (code != 0)
        return code;
    code = client_etcd_ping(client, cluster, err);
    const char *header = client_etcd_authorization(client);
    pthread_mutex_lock(&c->lock);
    snprintf(c->etcd_token, sizeof(c->etcd_token), "%s",
             header ? header + strlen(ETCD_TOKEN_HEADER) : "");
    pthread_mutex_unlock(&c->lock);
    client_free(client);
    return code;
}

static int send_member(struct fleet *c, const char *path, const struct fleet_member *m,
                       bool promote, struct err *err)
{
    struct api_member_request request = {.auto_promote = true};
    struct buf body;
    buf_init(&body, BODY_BYTES);
    snprintf(request.name, sizeof(request.name), "%s", m->name);
    snprintf(request.url, sizeof(request.url), "%s", m->peer_url);
    int code = api_member_request_encode(&request, promote, &body);
    if (code == 0)
        code = change_members(c, m->site, CLIENT_POST, path, slice_of(body.data, body.len), err);
    buf_release(&body);
    return code;
}

int admin_add(struct fleet *c, const struct fleet_member *m, struct err *err)
{
    return send_member(c, "/members", m, true, err);
}

int admin_replace(struct fleet *c, const char *old, const struct fleet_member *with,
                  struct err *err)
{
    char path[PATH_BYTES];
    snprintf(path, sizeof(path), "/members/%s/replace", old);
    return send_member(c, path, with, false, err);
}

int admin_remove(struct fleet *c, unsigned site, const char *name, struct err *err)
{
    char path[PATH_BYTES];
    snprintf(path, sizeof(path), "/members/%s", name);
    return change_members(c, site, CLIENT_DELETE, path, slice_of(nullptr, 0), err);
}

int admin_fault(const struct fleet_member *m, const char *json, struct err *err)
{
    struct client_options options = {.endpoints = m->url, .timeout_ms = FAULT_MS};
    struct client *client;
    struct client_reply reply;
    int code = client_new(&options, &client, err);
    if (code != 0)
        return code;
    client_reply_init(&reply);
    code = client_change_at(client, 0, json ? CLIENT_POST : CLIENT_DELETE, "/faults",
                            json ? slice_str(json) : slice_of(nullptr, 0), &reply, err);
    client_reply_release(&reply);
    client_free(client);
    return code;
}

/* ---- one node's reports ---- */

static int read_from(const struct fleet_member *m, const char *path, bool json,
                     struct client_reply *reply, struct err *err)
{
    struct client_options options = {.endpoints = m->url, .timeout_ms = FAULT_MS};
    struct client *client;
    int code = client_new(&options, &client, err);
    if (code != 0)
        return code;
    code = (json ? client_fetch_from : client_text_from)(client, 0, path, reply, err);
    client_free(client);
    return code;
}

int admin_node(const struct fleet_member *m, struct api_node *node, struct err *err)
{
    struct client_reply reply;
    client_reply_init(&reply);
    int code = read_from(m, "/node", true, &reply, err);
    if (code == 0)
        code = api_node_decode(slice_of(reply.body.data, reply.body.len), node, err);
    client_reply_release(&reply);
    return code;
}

int admin_metric(const struct fleet_member *m, const char *name, uint64_t *value, struct err *err)
{
    char line[PATH_BYTES];
    struct client_reply reply;
    snprintf(line, sizeof(line), "\n%s ", name);
    client_reply_init(&reply);
    int code = read_from(m, "/metrics", false, &reply, err);
    const char *found =
        code == 0 && reply.body.len > 0 ? strstr((const char *)reply.body.data, line) : nullptr;
    if (found)
        *value = strtoull(found + strlen(line), nullptr, 10);
    else if (code == 0)
        code = err_set(err, ERR_NOT_FOUND, "%s does not report the metric %s", m->name, name);
    client_reply_release(&reply);
    return code;
}

/* ---- mirrors ---- */

int admin_mirror(struct fleet *c, unsigned site, struct api_mirror *mirror, struct err *err)
{
    struct client *client = admin_client(c, site, nullptr);
    struct client_reply reply;
    client_reply_init(&reply);
    int code = client_read(client, "/mirror", &reply, err);
    if (code == 0)
        code = api_mirror_decode(slice_of(reply.body.data, reply.body.len), mirror, err);
    client_reply_release(&reply);
    client_free(client);
    return code;
}

static void put_partner(struct json_writer *w, const struct fleet *c, unsigned site)
{
    json_fields(w, "cluster", c->clusters[site], "urls", JSON_OPEN_ARRAY);
    for (uint32_t left = fleet_site_members(c, site); left; left &= left - 1)
        json_write(w, c->members[__builtin_ctz(left)].peer_url);
    json_end(w);
}

int admin_mirror_step(struct fleet *c, unsigned site, enum mirror_step_kind step, struct err *err)
{
    char path[PATH_BYTES];
    struct buf body;
    snprintf(path, sizeof(path), "/mirror/%s",
             step == MIRROR_SEAL ? "switch" : mirror_step_names[step]);
    buf_init(&body, BODY_BYTES);
    struct json_writer *w = JSON_TO(&body);
    json_write(w, JSON_OPEN_OBJECT);
    if (step == MIRROR_FOLLOW || step == MIRROR_OFFER)
        put_partner(w, c, !site);
    ASSERT(json_end(w) == 0);
    int code = change(c, site, CLIENT_POST, path, slice_of(body.data, body.len), err);
    buf_release(&body);
    return code;
}

/* ---- shards ---- */

static int send_step(struct client *client, const struct shard_step *step,
                     struct client_reply *reply, struct err *err)
{
    char path[PATH_BYTES];
    struct buf body;
    if (step->kind == SHARD_CANCEL) {
        snprintf(path, sizeof(path), "/moves/%" PRIu64, step->id);
        return client_change(client, CLIENT_DELETE, path, slice_of(nullptr, 0), reply, err);
    }
    buf_init(&body, BODY_BYTES + SHARD_URLS_BYTES);
    ASSERT(api_move_encode(step, &body) == 0);
    int code =
        client_change(client, CLIENT_POST, "/moves", slice_of(body.data, body.len), reply, err);
    buf_release(&body);
    return code;
}

int admin_shards(struct fleet *c, unsigned site, const struct shard_step *step,
                 struct api_shards *shards, struct shard_map *map, struct err *err)
{
    struct client *client = admin_client(c, site, nullptr);
    struct client_reply reply;
    client_reply_init(&reply);
    /* A member that is cut off answers with an old map, so the next request asks another one. */
    for (uint64_t turns = random_id() % FLEET_NODES_MAX; turns > 0; turns--)
        client_rotate_endpoint(client);
    int code =
        step ? send_step(client, step, &reply, err) : client_read(client, "/shards", &reply, err);
    if (code == 0)
        code = api_shards_decode(slice_of(reply.body.data, reply.body.len), shards, map, err);
    client_reply_release(&reply);
    client_free(client);
    return code;
}

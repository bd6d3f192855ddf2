/*
 * Chooses the node for each request: clients are spread over the endpoints, or all follow the
 * leader.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/bench/bench_internal.h"
#include "lib/client/etcd.h"
#include "lib/json/api.h"

enum { ASK_MS = 5000 };

static void take_endpoints(struct targets *t, const struct client *c)
{
    for (size_t i = 0; i < client_endpoint_count(c) && t->count < LIMIT_ENDPOINTS; i++) {
        struct target *one = &t->list[t->count++];
        one->name[0] = '\0';
        snprintf(one->url, sizeof(one->url), "%s", client_endpoint(c, i));
    }
}

static int take_members(struct targets *t, const struct api_status *status, struct err *err)
{
    for (uint32_t i = 0; i < status->member_count && t->count < LIMIT_ENDPOINTS; i++) {
        struct target *one = &t->list[t->count++];
        snprintf(one->url, sizeof(one->url), "%s", status->members[i].url);
        snprintf(one->name, sizeof(one->name), "%s", status->members[i].name);
        if (credentials_would_leak(&credentials_usual, one->url))
            return err_set(err, ERR_USAGE, "%s: " CREDENTIALS_WITHHELD, one->url);
    }
    targets_follow(t, status->leader);
    return 0;
}

/* Moves the endpoints of the partner to the end of the list. */
static void set_partner_apart(struct targets *t, struct client *c, struct client_reply *reply)
{
    for (unsigned i = t->count; i-- > 0 && t->partner_count + 1 < t->count;) {
        if (client_text_from(c, i, "/livez", reply, nullptr) != 0 ||
            strcmp(reply->cluster, t->partner) != 0)
            continue;
        const struct target found = t->list[i];
        memmove(&t->list[i], &t->list[i + 1], (t->count - i - 1) * sizeof(found));
        t->list[t->count - 1] = found;
        t->partner_count++;
    }
}

/* For a user who lacks the role monitor. */
static int ask_as_user(struct targets *t, struct client *c, struct client_reply *reply,
                       struct err *err)
{
    int code = client_read(c, "/leader", reply, err);
    memcpy(t->cluster, reply->cluster, sizeof(t->cluster));
    take_endpoints(t, c);
    return code;
}

/* Moves the client to the primary of a mirror if the endpoints include it, by making a read that a
 * standby refuses. */
static void seek_primary(struct client *c, const struct keys *keys, struct client_reply *reply)
{
    struct buf key;
    buf_init(&key, LIMIT_KEY_BYTES);
    keys_text(keys, 0, &key);
    client_get(c, slice_of(key.data, key.len), true, reply, nullptr);
    buf_release(&key);
}

static int ask(struct targets *t, struct client *c, const struct keys *keys, struct err *err)
{
    struct client_reply reply;
    struct api_status status;
    char value[CREDENTIALS_HEADER_BYTES];
    if (credentials_authorization(&credentials_usual, value))
        snprintf(t->authorization, sizeof(t->authorization), "Authorization: %s", value);
    client_reply_init(&reply);
    int code = client_status(c, "/status", CLIENT_LEADER, &reply, &status, err);
    if (reply.partner[0]) {
        seek_primary(c, keys, &reply);
        code = client_status(c, "/status", CLIENT_LEADER, &reply, &status, err);
        memcpy(t->partner, reply.partner, sizeof(t->partner));
    }
    if (code == 0 && !status.leader[0])
        code = err_set(err, ERR_NO_LEADER, "%s: the cluster has no leader", reply.endpoint);
    t->members = code == 0 ? status.member_count : 0;
    if (code == 0 && status.has_cluster)
        hex128(status.cluster, t->cluster);
    if (code == 0 && t->leader_only)
        code = take_members(t, &status, err);
    else if (code == 0)
        take_endpoints(t, c);
    else if (code == ERR_FORBIDDEN && !t->leader_only)
        code = ask_as_user(t, c, &reply, err);
    if (code == 0 && t->partner[0] && !t->leader_only)
        set_partner_apart(t, c, &reply);
    client_reply_release(&reply);
    return code;
}

static int ask_etcd(struct targets *t, struct client *c, const struct keys *keys, struct err *err)
{
    uint64_t cluster;
    struct buf key;
    take_endpoints(t, c);
    buf_init(&key, LIMIT_KEY_BYTES);
    keys_text(keys, 0, &key);
    int code = client_etcd_ping_key(c, slice_of(key.data, key.len), &cluster, err);
    buf_release(&key);
    const char *header = client_etcd_authorization(c);
    snprintf(t->authorization, sizeof(t->authorization), "%s", header ? header : "");
    return code;
}

int targets_find(struct targets *t, const char *endpoints, const struct bench_options *o,
                 const struct keys *keys, struct fleet *fleet, struct err *err)
{
    struct client_options options = {.endpoints = endpoints,
                                     .protocol = fleet->protocol,
                                     .timeout_ms = ASK_MS,
                                     .stop = fleet_interrupted,
                                     .argument = fleet};
    struct client *c;
    memset(t, 0, sizeof(*t));
    t->leader_only = o->leader_only;
    int code = client_new(&options, &c, err);
    if (code != 0)
        return code;
    code = o->etcd ? ask_etcd(t, c, keys, err) : ask(t, c, keys, err);
    if (code == 0 && o->keys_must_be_new)
        code = own_keys_require_new(c, o, keys, err);
    client_free(c);
    if (code != 0 && fleet_interrupted(fleet))
        code = err_set(err, ERR_UNREACHABLE, "interrupted");
    ASSERT(code != 0 || t->count > 0);
    return code;
}

void targets_follow(struct targets *t, const char *leader)
{
    unsigned now = atomic_load_explicit(&t->leader, memory_order_relaxed);
    if (strcmp(t->list[now].name, leader) == 0)
        return;
    for (unsigned i = 0; i < t->count; i++)
        if (strcmp(t->list[i].name, leader) == 0)
            atomic_store(&t->leader, i);
}

void targets_note_tls(struct targets *t, unsigned target, const char *why)
{
    struct err note;
    if (atomic_exchange(&t->tls_failed, true))
        return;
    err_set(&note, ERR_UNREACHABLE, "%s (%s)", why, t->list[target].url);
    memcpy(t->tls_note, note.text, sizeof(t->tls_note));
}

unsigned targets_first(const struct targets *t, uint32_t client)
{
    return t->leader_only ? t->leader : client % (t->count - t->partner_count);
}

unsigned targets_across(const struct targets *t, unsigned target, uint32_t client)
{
    if (t->partner_count == 0)
        return target;
    return targets_is_partner(t, target) ? targets_first(t, client)
                                         : t->count - t->partner_count + client % t->partner_count;
}

unsigned targets_next(struct targets *t, unsigned failed)
{
    unsigned next = (failed + 1) % t->count;
    /* The first client that fails on the presumed leader moves all clients to the next node. */
    if (t->leader_only)
        atomic_compare_exchange_strong(&t->leader, &failed, next);
    return next;
}

/*
 * Finds the members of the cluster, and a route to each of them.
 *
 * A member is contacted at one of the user's endpoints, at its own URL, or through another
 * member that relays the requests (/members/{id}/…). Relaying serves clients that can reach the
 * cluster only through a tunnel or a load balancer. On any route, a response counts only if it
 * comes from the intended member (replicas_ask.c).
 */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/client/topology.h"
#include "lib/verify/backup/backup_internal.h"

/* A short timeout, because packets from outside the cluster's network to a member's own URL may
 * be dropped silently. */
enum { IMPATIENT_MS = 1500 };

/* ---- the cluster ---- */

/* The client is bound to one cluster, once that is known. */
static int connect_to(const struct backup_members *m, const char *endpoints, uint32_t timeout_ms,
                      struct client **out, struct err *err)
{
    char cluster[HEX128_BYTES];
    struct client_options how = {
        .endpoints = endpoints,
        .timeout_ms = timeout_ms < m->options->timeout_ms ? timeout_ms : m->options->timeout_ms,
        .follows_progress = true,
        .consistency = "linearizable",
        .cluster = m->status.has_cluster ? hex128(m->status.cluster, cluster) : m->options->cluster,
        .stop = m->options->stop,
        .argument = m->options->self};
    return client_new(&how, out, err);
}

static const struct api_member *member_of(const struct api_status *s, raft_id id)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (s->members[i].id == id)
            return &s->members[i];
    return nullptr;
}

static bool votes(const struct api_member *member)
{
    return member && strcmp(member->role, "learner") != 0;
}

bool backup_members_votes(const struct backup_members *m, const struct queried_node *x)
{
    return votes(member_of(&m->status, x->node.id));
}

/* Retries if a node without a cluster answers, because behind a load balancer the next request
 * may reach a member. */
static int status_of_member(struct client *client, enum client_wanted wanted,
                            struct client_reply *reply, struct api_status *status, struct err *err)
{
    enum { TRIES = 32, RETRY_US = 500000 };
    uint64_t until_us = clock_now_us() + RETRY_US;
    for (unsigned tries = 1;; tries++) {
        int code = client_status(client, "/status", wanted, reply, status, err);
        if (code || status->member_count > 0 || tries == TRIES || clock_now_us() > until_us)
            return code;
    }
}

static int ask_status(struct backup_members *m, enum client_wanted wanted, struct err *err)
{
    struct client *client = nullptr;
    struct api_status status;
    int code = connect_to(m, m->options->endpoints, UINT32_MAX, &client, err);
    if (code == 0) {
        m->named = client_endpoint_count(client);
        code = status_of_member(client, wanted, &m->replicas.reply, &status, err);
    }
    if (code == 0 && (!status.has_cluster || status.member_count == 0))
        code =
            err_set(err, ERR_NO_LEADER, "there is no cluster yet (%s)", m->replicas.reply.endpoint);
    if (code == 0 && (wanted == CLIENT_CLUSTER || status.leader[0]))
        m->status = status;
    m->mirrored |= code == 0 && m->replicas.reply.partner[0];
    client_free(client);
    return code;
}

/* The first endpoint that is in a cluster determines which cluster is meant, and the others are
 * compared with it later. The current members are taken from the leader, if there is one. */
static int ask_cluster(struct backup_members *m, struct err *err)
{
    struct err why;
    int code = ask_status(m, CLIENT_CLUSTER, err);
    if (code == 0 && !m->status.leader[0])
        ask_status(m, CLIENT_LEADER, &why);
    for (uint32_t i = 0; code == 0 && i < m->status.member_count; i++)
        m->voters += votes(&m->status.members[i]);
    return code;
}

static int connect_members(struct backup_members *m, struct err *err)
{
    struct buf urls;
    buf_init(&urls, strlen(m->options->endpoints) + sizeof(m->status.members));
    buf_append_str(&urls, m->options->endpoints);
    for (uint32_t i = 0; i < m->status.member_count && !m->options->only_endpoints; i++)
        buf_printf(&urls, ",%s", m->status.members[i].url);
    int code = connect_to(m, (const char *)urls.data, UINT32_MAX, &m->replicas.client, err);
    if (code == 0)
        code = connect_to(m, (const char *)urls.data, IMPATIENT_MS, &m->impatient, err);
    buf_release(&urls);
    if (code == 0)
        m->replicas.all = mem_calloc(m->status.member_count, sizeof(m->replicas.all[0]));
    return code;
}

/* ---- routes ---- */

static struct queried_node *replica_by_id(struct replicas *r, raft_id id)
{
    for (size_t i = 0; i < r->count; i++)
        if (r->all[i].node.id == id)
            return &r->all[i];
    return nullptr;
}

/* Whether this endpoint repeats an earlier one that the user named, and so was already tried. */
static bool is_repeated(const struct backup_members *m, size_t endpoint)
{
    const struct client *client = m->replicas.client;
    for (size_t i = 0; i < endpoint && i < m->named; i++)
        if (strcmp(client_endpoint(client, i), client_endpoint(client, endpoint)) == 0)
            return true;
    return false;
}

static struct queried_node route_to(const struct backup_members *m, const struct api_member *member,
                                    size_t endpoint, bool relayed)
{
    struct queried_node x = {.endpoint = endpoint,
                             .url = client_endpoint(m->replicas.client, endpoint),
                             .relayed = relayed,
                             .detoured = true,
                             .node.id = member->id};
    memcpy(x.node.name, member->name, sizeof(x.node.name));
    memcpy(x.sender, member->name, sizeof(x.sender));
    return x;
}

/* Each of the next four fills in `out` and returns whether the member answers on that route. */
static bool at_own_url(struct backup_members *m, const struct api_member *member,
                       struct queried_node *out)
{
    *out = route_to(m, member, m->named + (size_t)(member - m->status.members), false);
    return !is_repeated(m, out->endpoint) && replicas_ask(&m->replicas, out, 0) == 0;
}

static bool at_own_url_soon(struct backup_members *m, const struct api_member *member,
                            struct queried_node *out)
{
    struct client *patient = m->replicas.client;
    m->replicas.client = m->impatient;
    bool answers = at_own_url(m, member, out);
    m->replicas.client = patient;
    return answers;
}

static bool through(struct backup_members *m, const struct api_member *member, size_t endpoint,
                    struct queried_node *out)
{
    *out = route_to(m, member, endpoint, true);
    return replicas_ask(&m->replicas, out, 0) == 0;
}

/* Tries the directly reachable members as relays, until one of them knows the member. */
static bool by_relay(struct backup_members *m, const struct api_member *member,
                     struct queried_node *out)
{
    const struct replicas *r = &m->replicas;
    for (size_t i = 0; i < r->count; i++) {
        if (r->all[i].relayed)
            continue;
        if (through(m, member, r->all[i].endpoint, out))
            return true;
        if (r->why.code != ERR_NOT_FOUND)
            break;
    }
    return false;
}

/* Looks for a new route after another node has answered at this member's endpoint, which must
 * therefore be a load balancer. */
static void detour(struct replicas *r, const struct queried_node *misdirected)
{
    struct backup_members *m = r->router;
    struct queried_node *x = replica_by_id(r, misdirected->node.id), other;
    const struct api_member *member = member_of(&m->status, x->node.id);
    x->detoured = true;
    if (at_own_url_soon(m, member, &other) || through(m, member, x->endpoint, &other)) {
        x->endpoint = other.endpoint;
        x->url = other.url;
        x->relayed = other.relayed;
    }
}

/* ---- finding the members ---- */

/* Adds the members that answer at the endpoints. Endpoints of different clusters are an error,
 * because only the user knows which cluster is meant. */
static int find_at_endpoints(struct backup_members *m, struct err *err)
{
    struct replicas *r = &m->replicas;
    struct topology found = {.endpoints = r->client};
    for (size_t i = 0; i < m->named; i++) {
        struct queried_node x = {.endpoint = i, .url = client_endpoint(r->client, i)};
        if (is_repeated(m, i))
            continue;
        int code = replicas_ask(r, &x, 0);
        topology_add(&found, i, &r->reply);
        if (code == 0 && member_of(&m->status, x.node.id) && !replica_by_id(r, x.node.id))
            r->all[r->count++] = x;
    }
    return topology_check(&found, m->options->cluster ? SCOPE_ANY : SCOPE_CLUSTER, err);
}

static void find_others(struct backup_members *m,
                        bool (*answers)(struct backup_members *m, const struct api_member *member,
                                        struct queried_node *out))
{
    struct replicas *r = &m->replicas;
    for (uint32_t i = 0; i < m->status.member_count; i++) {
        struct queried_node x;
        if (!replica_by_id(r, m->status.members[i].id) && answers(m, &m->status.members[i], &x))
            r->all[r->count++] = x;
    }
}

static size_t voters_found(const struct backup_members *m)
{
    size_t found = 0;
    for (size_t i = 0; i < m->replicas.count; i++)
        found += backup_members_votes(m, &m->replicas.all[i]);
    return found;
}

static bool are_enough(const struct backup_members *m)
{
    return m->options->alone ? m->replicas.count > 0 : voters_found(m) > m->voters / 2;
}

int backup_members_find(struct backup_members *m, struct err *err)
{
    struct replicas *r = &m->replicas;
    client_reply_init(&r->reply);
    int code = ask_cluster(m, err);
    if (code == 0)
        code = connect_members(m, err);
    if (code == 0)
        code = find_at_endpoints(m, err);
    if (code)
        return code;
    if (!m->options->only_endpoints) {
        find_others(m, at_own_url_soon);
        find_others(m, by_relay);
        const struct err why = r->why;
        if (!are_enough(m))
            find_others(m, at_own_url); /* retry with the full timeout; they may be slow */
        r->why = why;
        r->detour = detour;
        r->router = m;
    }
    if (are_enough(m))
        return 0;
    if (m->options->alone)
        return err_copy(err, ERR_UNREACHABLE, &r->why);
    size_t found = voters_found(m);
    return err_set(err, ERR_NO_LEADER,
                   "%zu of %zu voting members answer%s, so no majority can confirm a backup: %s; "
                   "use --without-majority to back up anyway",
                   found, m->voters, found == 1 ? "s" : "", r->why.text);
}

void backup_members_release(struct backup_members *m)
{
    client_reply_release(&m->replicas.reply);
    client_free(m->replicas.client);
    client_free(m->impatient);
    mem_free(m->replicas.all);
}

/*
 * The part of doctor that finds out which node answers at each endpoint and at each member's URL.
 *
 * A node is identified by its cluster id and member id, never by its name or address. A restored
 * or emptied node keeps the name and address of a member, but is no longer that member.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/doctor/doctor_internal.h"

enum {
    TRIES = 32,        /* attempts when a load balancer picks the wrong node */
    RETRY_US = 500000, /* time limit on those attempts, so a hung node is asked only once */
};

static struct slice reply_body(const struct doctor *d)
{
    return slice_of(d->reply.body.data, d->reply.body.len);
}

const char *doctor_url_of(const struct sighting *s)
{
    return client_endpoint(s->client, s->at);
}

/* The status of raftkv-etcd has the URLs for clients, but a node must use those for peers. */
const char *doctor_address_of(const struct doctor *d, uint32_t member)
{
    const struct doctor_inside *node = d->options.inside;
    for (size_t i = 0; node && i < node->address_count; i++)
        if (node->addresses[i].id == d->status.members[member].id)
            return node->addresses[i].url;
    return d->status.members[member].url;
}

/* ---- requests ---- */

int doctor_ask(struct doctor *d, const struct sighting *s, doctor_question *ask, const char *path,
               struct err *err)
{
    uint64_t until_us = clock_now_us() + RETRY_US;
    for (unsigned tries = 1;; tries++) {
        int code = ask(s->client, s->at, path, &d->reply, err);
        bool by_another = s->sender[0] && d->reply.node[0] && strcmp(d->reply.node, s->sender) != 0;
        bool by_none =
            !d->reply.node[0] && (d->reply.status >= 500 || (code && d->reply.sends > 0));
        if (!by_another && !by_none)
            return code;
        if (tries < TRIES && clock_now_us() < until_us)
            continue;
        if (by_another)
            return err_set(err, ERR_UNREACHABLE, "%s led to %s first, but now leads to %s",
                           doctor_url_of(s), s->sender, d->reply.node);
        return code ? code
                    : err_set(err, ERR_UNREACHABLE, "%s: status %d", doctor_url_of(s),
                              d->reply.status);
    }
}

/* ---- the survey ---- */

static void sight(struct doctor *d, struct client *client, size_t at, struct sighting *s)
{
    *s = (struct sighting){.client = client, .at = at, .asked_ms = clock_wall_ms()};
    int code = doctor_ask(d, s, client_fetch_from, "/node", &s->trouble);
    s->answered_ms = clock_wall_ms();
    s->denied = client_denied(code);
    if (code != 0)
        return;
    memcpy(s->sender, d->reply.node, sizeof(s->sender));
    memcpy(s->partner, d->reply.partner, sizeof(s->partner));
    s->answers = api_node_decode(reply_body(d), &s->node, &s->trouble) == 0;
    if (s->answers)
        memcpy(s->cluster, d->reply.cluster, sizeof(s->cluster));
    else
        err_prefix(&s->trouble, "the reply from %s does not come from a RaftKV node",
                   doctor_url_of(s));
}

/* Whether status `a` is a better basis for the examination than `b`, which is of the same cluster or
 * empty. The status of a partitioned node is out of date. */
static bool knows_more(const struct api_status *a, const struct api_status *b)
{
    if (a->member_count == 0 || b->member_count == 0)
        return a->member_count > 0;
    if (!a->leader[0] != !b->leader[0])
        return a->leader[0];
    if (a->term != b->term)
        return a->term > b->term;
    return a->commit != b->commit ? a->commit > b->commit : a->change.kind && !b->change.kind;
}

/* Returns whether doctor runs inside a node, and both statuses have a leader in the same term. The
 * leader's own status is then preferred: a follower passes a client's request for the status on to
 * its leader, but answers a node's request itself. */
static bool is_same_leader(const struct doctor *d, const struct api_status *a,
                           const struct api_status *b)
{
    return d->options.inside && a->leader[0] && b->leader[0] && a->term == b->term;
}

/* Asks an endpoint for its status, and keeps that if it is the best so far. `best` has a status for
 * each cluster of the topology. */
static void ask_status(struct doctor *d, size_t endpoint, struct api_status *best)
{
    const struct sighting any_node = {.client = d->options.endpoints, .at = endpoint};
    struct err *trouble = &d->endpoints[endpoint].trouble;
    struct api_status status;
    if (doctor_ask(d, &any_node, client_fetch_from, "/status", trouble) != 0 ||
        api_status_decode(reply_body(d), &status, trouble) != 0 || status.member_count == 0)
        return;
    hex128(status.cluster, d->reply.cluster); /* zeros while the cluster is still forming */
    struct topology_cluster *cluster = topology_add(&d->topology, endpoint, &d->reply);
    best += cluster - d->topology.clusters;
    if (is_same_leader(d, &status, best) ? strcmp(status.leader, d->reply.node) == 0
                                         : knows_more(&status, best))
        *best = status;
    cluster->members = best->member_count;
    cluster->has_leader = best->leader[0];
}

static void survey_endpoints(struct doctor *d)
{
    struct topology *t = &d->topology;
    t->endpoints = d->options.endpoints;
    d->endpoint_count = client_endpoint_count(t->endpoints);
    struct api_status *best = mem_calloc(d->endpoint_count, sizeof(*best));
    for (size_t i = 0; i < d->endpoint_count; i++) {
        sight(d, d->options.endpoints, i, &d->endpoints[i]);
        if (d->endpoints[i].answers)
            ask_status(d, i, best);
    }
    for (size_t i = 0; i < t->count; i++)
        if (strcmp(t->clusters[i].id, d->wanted ? d->wanted : topology_preferred(t)->id) == 0)
            d->status = best[i];
    mem_free(best);
    hex128(d->status.cluster, d->cluster);
}

const struct sighting *doctor_endpoint_at(const struct doctor *d, const char *url)
{
    for (size_t i = 0; i < d->endpoint_count; i++)
        if (strcmp(doctor_url_of(&d->endpoints[i]), url) == 0)
            return &d->endpoints[i];
    return nullptr;
}

/* Looks for a member that does not answer at its own URL. From outside the cluster's network, it
 * may be reachable only at one of the endpoints, or relayed through one. */
static void find_detour(struct doctor *d, uint32_t member)
{
    const struct api_member *m = &d->status.members[member];
    const struct sighting *s = doctor_locate(d, member);
    char path[sizeof("/members//node") + HEX64_BYTES], id[HEX64_BYTES];
    if (s) {
        d->members[member] = *s;
        return;
    }
    if (d->status.leader[0] && !m->reachable)
        return;
    snprintf(path, sizeof(path), "/members/%s/node", hex64(m->id, id));
    for (size_t i = 0; i < d->endpoint_count; i++) {
        struct sighting relay = d->endpoints[i];
        if (!relay.answers || strcmp(relay.cluster, d->cluster) != 0)
            continue;
        relay.relayed = true;
        relay.sender[0] = '\0';
        relay.asked_ms = clock_wall_ms();
        if (doctor_ask(d, &relay, client_fetch_from, path, &relay.trouble) == 0 &&
            api_node_decode(reply_body(d), &relay.node, &relay.trouble) == 0 &&
            relay.node.id == m->id) {
            relay.answered_ms = clock_wall_ms();
            d->members[member] = relay;
        }
        return;
    }
}

static int denial(const struct doctor *d, struct err *err)
{
    int code = 0;
    for (size_t i = 0; i < d->endpoint_count; i++) {
        const struct sighting *s = &d->endpoints[i];
        if (s->answers)
            return 0;
        if (s->denied && code == 0)
            code = err_reword(err, s->trouble.code, &s->trouble, "nothing could be checked: %s",
                              s->trouble.text);
    }
    return code;
}

static int survey_members(struct doctor *d, struct err *err)
{
    const struct api_status *s = &d->status;
    struct buf urls;
    buf_init(&urls, sizeof(s->members));
    for (uint32_t i = 0; i < s->member_count; i++)
        buf_printf(&urls, "%s%s", i ? "," : "", doctor_address_of(d, i));
    struct client_options options = d->options.how;
    options.endpoints = (const char *)urls.data;
    int code = client_new(&options, &d->member_client, err);
    buf_release(&urls);
    for (uint32_t i = 0; code == 0 && i < s->member_count; i++) {
        const struct sighting *known = doctor_endpoint_at(d, doctor_address_of(d, i));
        if (known)
            d->members[i] = *known;
        else
            sight(d, d->member_client, i, &d->members[i]);
        if (!d->members[i].answers)
            find_detour(d, i);
    }
    return code;
}

/* The endpoints may know only former members, as a node does whose old volume has come back. A node of the same cluster
 * that has another id than the listed one, and knows a leader, has the present list. Returns whether that was taken. */
static bool take_newer_status(struct doctor *d)
{
    struct api_status status;
    for (uint32_t i = 0; !d->status.leader[0] && i < d->status.member_count; i++) {
        const struct sighting *s = &d->members[i];
        struct err ignored;
        if (s->answers && s->node.leader[0] && s->node.id != d->status.members[i].id &&
            strcmp(s->cluster, d->cluster) == 0 &&
            doctor_ask(d, s, client_fetch_from, "/status", &ignored) == 0 &&
            api_status_decode(reply_body(d), &status, &ignored) == 0 &&
            digest_equal(status.cluster, d->status.cluster) && knows_more(&status, &d->status)) {
            d->status = status;
            return true;
        }
    }
    return false;
}

int doctor_survey(struct doctor *d, struct err *err)
{
    survey_endpoints(d);
    if (d->status.member_count == 0)
        return denial(d, err);
    int code = survey_members(d, err);
    if (code != 0 || !take_newer_status(d))
        return code;
    client_free(d->member_client);
    d->member_client = nullptr;
    memset(d->members, 0, sizeof(d->members));
    return survey_members(d, err);
}

bool doctor_is_foreign(const struct doctor *d, const struct sighting *s)
{
    return s->answers && s->cluster[0] && d->status.member_count > 0 &&
           strcmp(s->cluster, d->cluster) != 0;
}

bool doctor_is_member(const struct doctor *d, const struct sighting *s, uint32_t member)
{
    return s->answers && !doctor_is_foreign(d, s) && s->node.id == d->status.members[member].id;
}

const struct sighting *doctor_locate(const struct doctor *d, uint32_t member)
{
    if (doctor_is_member(d, &d->members[member], member))
        return &d->members[member];
    for (size_t i = 0; i < d->endpoint_count; i++)
        if (doctor_is_member(d, &d->endpoints[i], member))
            return &d->endpoints[i];
    return nullptr;
}

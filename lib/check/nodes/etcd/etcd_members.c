/* The calls of etcd's API that concern a member and its cluster: what clients ask, and what they must be told. */
#include <stdlib.h>
#include <string.h>

#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/kv/command.h"

static bool is_learner(const struct raft_member *m)
{
    return !(m->flags & (RAFT_VOTER | RAFT_VOTER_OLD));
}

/* raftkv-etcd lists a member that was added as a voter as one. */
static bool is_listed_as_learner(const struct raft_member *m)
{
    return is_learner(m) && !(world.plan.etcd && m->flags & RAFT_AUTO_PROMOTE);
}

/* Returns the node that has had this id, or NULL. */
static const struct node *node_with(const struct cluster *c, uint64_t id)
{
    EACH_NODE(n)
        if (n->cluster == c && etcd_is_member_id(n, id))
            return n;
    return nullptr;
}

/* A member tells of its own cluster, whoever owns the keys. */
static const struct node *asked(struct sketch *d)
{
    const struct cluster *own = d->call->node->cluster;
    bool has_begun = own->commit_count > 0 && own->commits[0]->applied_at <= d->call->sent_at;
    d->unfit |= has_begun && d->commit->cluster != own;
    return d->call->node;
}

/* ---- MemberList ---- */

static bool draw_member_list(struct client *c, struct call *call)
{
    call->stale = one_in(&c->prng, 2);
    if (!call->stale)
        set_flag(call->request, "linearizable", true);
    return true;
}

static json_t *with_port(const char *url, int port)
{
    return json_string(text("%.*s:%d", (int)(strrchr(url, ':') - url), url, port));
}

/* The client URL and the second peer URL of another member are known only once that member has told them. */
static json_t *list_of(const struct sketch *d, const struct membership *m)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < m->configuration.count; i++) {
        const struct member_address *a = &m->addresses[i];
        const json_t *told = nullptr;
        bool unclaimed = membership_unclaimed(a),
             own = strcmp(a->url, d->call->node->peer_url) == 0;
        EACH_IN(member, d->reply, "members")
            told = number_of(member, "ID") == a->id ? member : told;
        json_t *member = json_pack("{s:I,s:s,s:[s],s:b}", "ID", (json_int_t)a->id, "name",
                                   unclaimed ? "" : a->name, "peerURLs", a->url, "isLearner",
                                   is_listed_as_learner(&m->configuration.members[i]));
        if (!unclaimed && (own || has(told, "clientURLs")))
            append_to(member, "clientURLs", with_port(a->url, PORT_ETCD));
        if (world.plan.two_peer_urls && json_array_size(json_object_get(told, "peerURLs")) > 1)
            append_to(member, "peerURLs", with_port(a->url, PORT_ETCD_PEERS + 1));
        json_array_append_new(list, without_defaults(member));
    }
    return list;
}

static size_t count_missing(const json_t *list, const json_t *in)
{
    size_t missing = json_array_size(list);
    for (size_t i = 0; i < json_array_size(list); i++)
        for (size_t j = 0; j < json_array_size(in); j++)
            missing -= json_equal(json_array_get(list, i), json_array_get(in, j)) != 0;
    return missing;
}

/* A member lists the latest configuration in its log. That may be applied later, or be one change that never is. */
static json_t *model_member_list(struct sketch *d)
{
    const struct cluster *c = d->commit->cluster;
    const json_t *told = json_object_get(d->reply, "members");
    size_t slack = world.plan.acts > 0;
    bool fits = asked(d) && d->call->version == 0 && !told; /* it waits to be added */
    for (size_t i = d->commit->index - c->commits[0]->index; !fits && i < c->commit_count; i++) {
        const struct commit *x = c->commits[i];
        if (x != d->commit && x->after->members == x->before->members)
            continue;
        json_t *list = list_of(d, x->after->members);
        fits = told && count_missing(list, told) <= slack && count_missing(told, list) <= slack;
        json_decref(list);
    }
    return fits && !has(d->reply, "error")
               ? json_deep_copy(d->reply)
               : json_pack("{s:o}", "members", list_of(d, d->state->members));
}

/* ---- Status and Alarm ---- */

static bool draw_local(struct client *, struct call *call)
{
    return call->stale = true;
}

static uint64_t within(uint64_t value, uint64_t least, uint64_t most)
{
    return value < least ? least : value > most ? most : value;
}

static bool may_lack_space(const struct node *n)
{
    return n && n->host->full_until > 0;
}

static bool may_have_alarm(const struct cluster *c, uint64_t id, const char *alarm)
{
    const struct node *n = node_with(c, id);
    if (strcmp(alarm, "CORRUPT") == 0)
        return n && damage_of(n)->diverged;
    return strcmp(alarm, "NOSPACE") == 0 && may_lack_space(n);
}

/* The header may have the revision of a put that the member has acknowledged but not yet applied. */
static json_t *model_status(struct sketch *d)
{
    const struct node *n = asked(d);
    const json_t *told = d->reply;
    bool has_file = damage_of(n)->id == 0; /* a fault may have emptied or deleted it */
    uint64_t leader = number_of(told, "leader"),
             size = within(number_of(told, "dbSize"), has_file, INT64_MAX);
    uint64_t applied = within(number_of(told, "raftAppliedIndex"), 0, d->commit->index);
    bool joins = d->call->version == 0, learns = false;
    json_t *reply =
        json_pack("{s:s,s:s,s:{}}", "version", "3.7.1", "storageVersion", "3.7.0", "downgradeInfo");
    for (size_t i = 0; i < n->cluster->commit_count; i++) {
        const struct membership *m = n->cluster->commits[i]->after->members;
        for (uint32_t j = 0; j < m->configuration.count; j++)
            learns |= strcmp(m->addresses[j].url, n->peer_url) == 0 &&
                      is_learner(&m->configuration.members[j]);
    }
    set_number(reply, "dbSize", joins ? number_of(told, "dbSize") : size);
    set_number(reply, "dbSizeInUse",
               within(number_of(told, "dbSizeInUse"), has_file && !joins, size));
    set_number(reply, "dbSizeQuota",
               within(number_of(told, "dbSizeQuota"), joins ? 0 : size, INT64_MAX));
    set_number(reply, "leader", node_with(n->cluster, leader) ? leader : 0);
    set_number(reply, "raftAppliedIndex", applied);
    set_number(reply, "raftIndex", within(number_of(told, "raftIndex"), applied, INT64_MAX));
    set_number(reply, "raftTerm", within(number_of(told, "raftTerm"), !joins, INT64_MAX));
    set_flag(reply, "isLearner", (learns || joins) && has(told, "isLearner"));
    if (leader == 0)
        append_to(reply, "errors", json_string("etcdserver: no leader"));
    EACH_IN(error, told, "errors") {
        const char *line = json_string_value(error), *colon = strchr(line, ':');
        uint64_t id = colon ? strtoull(colon + 1, nullptr, 10) : 0;
        const char *alarm = strstr(line, "CORRUPT") ? "CORRUPT" : "NOSPACE";
        if (may_have_alarm(n->cluster, id, alarm))
            append_to(reply, "errors",
                      json_string(text("memberID:%" PRIu64 " alarm:%s ", id, alarm)));
    }
    return reply;
}

static bool draw_alarm(struct client *c, struct call *call)
{
    static const char *const types[] = {"NONE", "NOSPACE", "CORRUPT"};
    set_string(call->request, "alarm", types[prng_below(&c->prng, COUNT(types))]);
    if (one_in(&c->prng, 5) && !world.plan.etcd) { /* its operator disarms the alarm */
        set_string(call->request, "action", one_in(&c->prng, 2) ? "ACTIVATE" : "DEACTIVATE");
        set_number(call->request, "memberID", 1);
    }
    return call->stale = true;
}

static json_t *model_alarm(struct sketch *d)
{
    if (has(d->request, "action"))
        return sketch_refuse(d, "unimplemented");
    json_t *reply = json_object();
    const char *wanted = string_of(d->request, "alarm");
    EACH_IN(alarm, d->reply, "alarms") {
        const char *type = string_of(alarm, "alarm");
        if ((!is_one_of(wanted, " NOSPACE CORRUPT ") || strcmp(wanted, type) == 0) &&
            may_have_alarm(d->call->node->cluster, number_of(alarm, "memberID"), type))
            append_to(reply, "alarms",
                      json_pack("{s:O,s:s}", "memberID", json_object_get(alarm, "memberID"),
                                "alarm", type));
    }
    return reply;
}

/* ---- MoveLeader ---- */

/* Most of these calls are left out, because each transfer interrupts the writes. */
static bool draw_move(struct client *c, struct call *call)
{
    const struct commit *latest = cluster_latest(call->node->cluster);
    if (!latest || world.plan.layout == LAYOUT_QUIET || !one_in(&c->prng, 3))
        return false;
    const struct membership *m = latest->after->members;
    uint64_t id = m->addresses[prng_below(&c->prng, m->configuration.count)].id;
    set_number(call->request, "targetID", id + one_in(&c->prng, 8));
    return call->stale = true;
}

/* Stops, faults and the operator's acts begin transfers too. */
static bool may_meet_transfer(const struct call *call)
{
    bool may = world.result->faults > 0 || world.plan.acts > 0;
    for (size_t i = 0; i < call_count; i++)
        may |= calls[i] != call && calls[i]->kind == call->kind &&
               calls[i]->node->cluster == call->node->cluster;
    return may;
}

/* Entries do not tell who leads, so this compares the reply with the nodes' logs instead of a model. */
static void check_move(struct client *, const struct call *call)
{
    const struct node *n = call->node;
    uint64_t id = number_of(call->request, "targetID");
    const struct node *target = node_with(n->cluster, id);
    const char *error = string_of(call->reply, "error");
    bool fits = false;
    if (json_object_size(call->reply) == 0)
        fits = target && target->led_until >= call->sent_at;
    else if (strcmp(error, "etcdserver: not leader") == 0)
        fits = n->led_from >= call->sent_at || n->led_until != OS_NEVER;
    else if (strcmp(error, "cross_shard") ==
             0) /* the status of a transfer that conflicts with another */
        fits = target && may_meet_transfer(call);
    else if (strcmp(error, "etcdserver: bad leader transferee") == 0)
        fits = !target || !metadata_always_voted(target);
    if (!fits)
        violated(PROMISE_PROTOCOL, ALL_KEYS, "%s; but the leaders and voters were not these",
                 call_shown(call));
}

/* ---- Health ---- */

static bool draw_check(struct client *c, struct call *call)
{
    if (one_in(&c->prng, 4))
        set_string(call->request, "service", "other");
    return call->stale = true;
}

static json_t *model_check(struct sketch *d)
{
    return has(d->request, "service") ? sketch_refuse(d, "unknown service")
                                      : json_pack("{s:s}", "status", "SERVING");
}

/* The first response of the stream becomes a call of its own, so this one is not sent. */
static bool draw_health_watch(struct client *c, struct call *call)
{
    draw_check(c, call);
    etcd_stream_open(c, call, json_pack("[O]", call->request));
    struct call *first = etcd_stream_call(c, call, os_now() + OS_S);
    if (first)
        call_record(c, first);
    stream_cancel(&c->stream);
    return false;
}

static json_t *model_health_watch(struct sketch *d)
{
    return json_pack("{s:s}", "status", has(d->request, "service") ? "SERVICE_UNKNOWN" : "SERVING");
}

#define HEALTH(method) 1 << API_BY_ETCD_GRPC, "/grpc.health.v1.Health/" method

const struct kind etcd_member_kinds[] = {
    {"etcd member list", 1, BY_ETCD, ETCD("Cluster/MemberList"), nullptr, draw_member_list,
     .model = model_member_list},
    {"etcd status", 1, BY_ETCD, ETCD("Maintenance/Status"), nullptr, draw_local,
     .model = model_status},
    {"etcd alarm", 1, BY_ETCD, ETCD("Maintenance/Alarm"), nullptr, draw_alarm,
     .model = model_alarm},
    {"etcd leader move", 1, BY_ETCD, ETCD("Maintenance/MoveLeader"), nullptr, draw_move,
     .follow = check_move},
    {"etcd health check", 1, HEALTH("Check"), nullptr, draw_check, .model = model_check},
    {"etcd health watch", 1, HEALTH("Watch"), nullptr, draw_health_watch,
     .model = model_health_watch},
    {},
};

/*
 * Reports on nodes and clusters. A report may be out of date, so it is compared with all that its cluster has been
 * until the response. That happens at the end of the run, because a node knows of a commit before anybody applies it.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/base/version.h"
#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/check/nodes/inspection/reports_internal.h"
#include "lib/kv/mirror/mirror.h"

enum { REPORT_MS = 5000 }; /* the timeout that a report has, which HTTP cannot change */

/* What the nodes of each cluster have said. */
static json_t *claims[CLUSTERS_MAX];

void require(const struct call *call, bool holds, const char *otherwise)
{
    if (!holds)
        violated_at(call->ended_at, PROMISE_PROTOCOL, ALL_KEYS, "%s, in %s", otherwise,
                    call_shown(call));
}

bool says(const json_t *object, const char *name, const char *word)
{
    return strcmp(string_of(object, name), word) == 0;
}

/* All members must give the same answer, if they give one. */
static void claim(const struct call *call, const char *subject, const char *answer)
{
    json_t **all = &claims[call->node->cluster->number];
    *all = *all ? *all : json_object();
    if (*answer && has(*all, subject) && !says(*all, subject, answer))
        violated_at(call->ended_at, PROMISE_PROTOCOL, ALL_KEYS, "%s is both %s and %s, in %s",
                    subject, string_of(*all, subject), answer, call_shown(call));
    if (*answer)
        set_string(*all, subject, answer);
}

/* A member of raftkv-etcd is named after its id until it is claimed. */
static const struct node *node_named(const struct call *call, const char *name)
{
    const char *unclaimed = world.plan.etcd ? strstr(name, MEMBER_UNSTARTED "-") : nullptr;
    uint64_t id = unclaimed ? strtoull(strchr(unclaimed, '-') + 1, nullptr, 16) : 0;
    EACH_NODE(n)
        if (n->cluster == call->node->cluster &&
            (id ? raft_states_id(n) == id || etcd_is_member_id(n, id)
                : strcmp(n->host->name, name) == 0))
            return n;
    return nullptr;
}

/* raftkv-etcd reports the client URL of a member if it knows that, whereas its log has the peer URL. */
static const char *logged_url(const json_t *member)
{
    const char *url = string_of(member, "url");
    EACH_NODE(n)
        if (world.plan.etcd && strstr(url, text("//10.0.0.%u:%d", n->host->number, PORT_ETCD)))
            return n->peer_url;
    return url;
}

static const struct node *node_listed(const struct call *call, const json_t *member)
{
    EACH_NODE(n)
        if (says(member, "name", text(MEMBER_UNSTARTED "-%s", string_of(member, "id"))) &&
            strcmp(logged_url(member), n->peer_url) == 0)
            return n;
    return node_named(call, string_of(member, "name"));
}

/* A node gets another id with each empty directory. */
static void claim_id(const struct call *call, const struct node *n)
{
    if (damage_of(n)->wipes == 0)
        claim(call, text("the id of %s", n->host->name), string_of(call->reply, "id"));
    claim(call, text("the name of %s", string_of(call->reply, "id")),
          has(call->reply, "id") ? n->host->name : "");
}

static void claim_leader(const struct call *call, const char *leader, uint64_t term)
{
    require(call, !*leader || node_named(call, leader), "the leader is no node of the cluster");
    claim(call, text("the leader of term %" PRIu64, term),
          *leader ? node_named(call, leader)->host->name : "");
}

void reports_hear(const struct call *call, const json_t *headers)
{
    claim_leader(call, string_of(headers, "raftkv-leader"),
                 strtoull(string_of(headers, "raftkv-term"), nullptr, 10));
    claim(call, "the id of the cluster", string_of(headers, "raftkv-cluster"));
}

const char *reports_cluster_id(const struct cluster *c)
{
    return string_of(claims[c->number], "the id of the cluster");
}

const struct commit *commit_at(const struct cluster *c, uint64_t index)
{
    uint64_t position = c->commit_count > 0 ? index - c->commits[0]->index : 0;
    return position < c->commit_count ? c->commits[position] : nullptr;
}

/* ---- the cluster ---- */

/* A node of a restored cluster knows the first entries before it has applied any. */
static void check_indexes(const struct call *call)
{
    const struct cluster *c = call->node->cluster;
    const struct commit *known = cluster_at(c, call->ended_at),
                        *applied = commit_at(c, number_of(call->reply, "applied"));
    if (!known)
        return;
    require(call, number_of(call->reply, "applied") <= known->index,
            "no member had applied that entry");
    require(call, number_of(call->reply, "applied") <= number_of(call->reply, "commit"),
            "an entry is applied before it is committed");
    require(call, c->stopped || number_of(call->reply, "commit") <= cluster_latest(c)->index,
            "that entry was never committed");
    require(call, !applied || applied->term <= number_of(call->reply, "term"),
            "an applied entry has a later term");
    claim_leader(call, string_of(call->reply, "leader"), number_of(call->reply, "term"));
}

/* A node's clock may run fast. */
static uint64_t longest_duration(const struct call *call)
{
    return call->ended_at + call->ended_at / 100;
}

/* The leader answers if it can, and otherwise the node itself. */
static void check_core_of_any(const struct call *call, const char *const names[CORE_FIELDS])
{
    bool had = false;
    EACH_NODE(n)
        had = had || (n->cluster == call->node->cluster && raft_states_had(n, call, names));
    require(call, had, "the Raft core of no member was in that state");
}

/* A replacement lists the old and the new member under one name for a while. */
static bool is_former_self(const struct node *n, const json_t *member)
{
    return damage_of(n)->wipes > 0 && !says(member, "id", text("%016" PRIx64, raft_states_id(n)));
}

static void check_members(const struct call *call)
{
    const json_t *q = call->reply;
    json_t *members = json_array();
    uint64_t voters = 0;
    bool joint = false;
    EACH_IN(m, q, "members") {
        const struct node *n = node_listed(call, m);
        require(call, n != nullptr, "a member is no node of the cluster");
        require(call, !has(m, "zone") || says(m, "zone", node_zone(n)),
                "a member is in another zone");
        require(call,
                !has(q, "term") ||
                    says(m, "state", "leader") == says(q, "leader", string_of(m, "name")) ||
                    (is_former_self(n, m) && !says(m, "state", "leader")),
                "the states of the members disagree with the leader");
        require(call, number_of(m, "match") <= raft_states_durable(n, call),
                "a member is said to have entries that were never on its disk");
        require(call, !says(m, "state", "follower") || has(m, "reachable"),
                "a member that does not answer counts as a follower");
        require(call, number_of(m, "last_contact_ms") * OS_MS <= longest_duration(call),
                "the last contact is older than the run");
        joint |= says(m, "role", "incoming") || says(m, "role", "outgoing");
        voters += !says(m, "role", "learner");
        json_array_append_new(members, json_pack("{s:s,s:s,s:s,s:s}", "name", string_of(m, "name"),
                                                 "id", string_of(m, "id"), "url", logged_url(m),
                                                 "role", string_of(m, "role")));
    }
    require(call, 2 * number_of(q, "fault_tolerance") < voters || !has(q, "fault_tolerance"),
            "a majority may not fail");
    require(call,
            call->protocol != API_BY_HTTP ||
                joint == says(json_object_get(q, "change"), "phase", "joint"),
            "the phase of the change disagrees with the roles");
    bool had = !has(q, "members") || metadata_logged(call->node->cluster, members);
    EACH_EARLIER(x, call)
        had = had || json_equal(x->after->facts->members, members);
    require(call, had, "the cluster has never had these members");
    json_decref(members);
}

static void check_configuration(const struct call *call)
{
    check_members(call);
    check_core_of_any(
        call, (const char *const[CORE_FIELDS]){[CORE_CONFIGURATION] = "configuration_index"});
}

static void check_status(const struct call *call)
{
    const struct commit *x = commit_at(call->node->cluster, number_of(call->reply, "applied"));
    check_indexes(call);
    check_members(call);
    check_core_of_any(
        call, (const char *const[CORE_FIELDS]){[CORE_TERM] = "term", [CORE_COMMIT] = "commit"});
    claim(call, "the id of the cluster", string_of(call->reply, "cluster"));
    if (!x || !has(call->reply, "cluster"))
        return;
    const struct state_header *h = &x->after->facts->header;
    require(call, number_of(call->reply, "format") == state_format(h),
            "the applied entry has another format");
    require(call,
            says(call->reply, "preferred_zone",
                 text("%.*s", (int)sizeof(h->preferred_zone), (const char *)h->preferred_zone)),
            "the applied entry prefers another zone");
}

static void check_leader(const struct call *call)
{
    const struct node *n = node_named(call, string_of(call->reply, "leader"));
    require(call, n && strcmp(logged_url(call->reply), n->peer_url) == 0,
            "the leader has another URL");
    claim_leader(call, n->host->name, number_of(call->reply, "term"));
    claim_id(call, n);
}

/* ---- one node ---- */

static unsigned keys_of(const struct commit *x)
{
    unsigned count = 0;
    EACH_KEY(k, ALL_KEYS)
        count += present(x->after->rows[k]) != nullptr;
    return count;
}

/* The truth has neither the keys that a cluster holds without owning them, nor those of etcd's locks. It begins at
 * the end of an import, during which the keys only become more. */
bool had_keys(const struct call *call, uint64_t count, uint64_t index)
{
    const struct commit *first = nullptr;
    bool had = (count == 0 && index == 0) || world.plan.clusters > 1 || !world.plan.unbounded;
    EACH_EARLIER(x, call) {
        had = had || (keys_of(x) == count && (index == 0 || index == x->index));
        first = x;
    }
    return had || (first && index > 0 && index < first->index && count <= keys_of(first));
}

/* gRPC has only some of the fields. */
static void check_log(const struct call *call)
{
    const json_t *q = call->reply;
    bool http = call->protocol == API_BY_HTTP;
    const char *const names[CORE_FIELDS] = {[CORE_TERM] = "term",
                                            [CORE_FIRST] = http ? "first" : nullptr,
                                            [CORE_SNAPSHOT] = http ? "snapshot" : nullptr,
                                            [CORE_APPLIED] = "applied",
                                            [CORE_COMMIT] = "commit",
                                            [CORE_LAST] = "last"};
    require(call, raft_states_had(call->node, call, names),
            "its Raft core was never in that state");
    require(call,
            !has(q, "first") ||
                number_of(q, "log_entries") == number_of(q, "last") + 1 - number_of(q, "first"),
            "its log has another number of entries");
    require(call, !http || number_of(q, "election_timeout_ms") == world.plan.election_ms,
            "it has another election timeout");
}

static void check_version(const struct call *call)
{
    const struct commit *known = cluster_at(call->node->cluster, call->ended_at);
    require(call, !known || number_of(call->reply, "index") <= known->version,
            "the cluster had not reached that version");
}

static void check_node(const struct call *call)
{
    const json_t *q = call->reply, *digest = json_object_get(q, "digest");
    const char *name = call->node->host->name;
    check_indexes(call);
    check_version(call);
    require(call, says(q, "name", name) && says(q, "version", RAFTKV_VERSION),
            "the node has another name or version");
    require(call,
            says(q, "state", "leader") == says(q, "leader", name) || says(q, "state", "removed"),
            "its state disagrees with its leader");
    require(call, number_of(q, "commit") <= number_of(q, "last"),
            "its log lacks a committed entry");
    check_log(call);
    require(call, number_of(q, "uptime_ms") * OS_MS <= longest_duration(call),
            "it is older than the run");
    claim_id(call, call->node);
    if (has(digest, "index") && !damage_of(call->node)->diverged)
        claim(call, text("the digest at entry %" PRIu64, number_of(digest, "index")),
              text("%s+%s", string_of(digest, "value"), string_of(digest, "sessions")));
    require(call, had_keys(call, number_of(q, "keys"), number_of(digest, "index")),
            "the cluster has never had that many keys");
}

/* ---- health ---- */

static void check_readiness(const struct call *call)
{
    bool ready = says(call->reply, "status", "ready") || says(call->reply, "status", "SERVING"),
         owner = !has(call->request, "primary") && !says(call->request, "service", "primary");
    require(call, ready || says(call->reply, "status", "NOT_SERVING"), "the status is unknown");
    EACH_EARLIER(x, call)
        owner |=
            mirror_owns(x->after->facts->header.mirror_role) && !x->after->facts->header.detached;
    require(call, !ready || owner, "the cluster has never been the primary");
}

static json_t *ready_from_http(const struct stream *s, json_t *body)
{
    return body ? body
                : json_pack("{s:s}", "status",
                            (s->status == 200) ==
                                    (strstr((const char *)s->body.data, "[-]") != nullptr)
                                ? "inconsistent"
                            : s->status == 200 ? "ready"
                                               : "NOT_SERVING");
}

static bool draw_readiness(struct client *c, struct call *call)
{
    bool http = call->protocol == API_BY_HTTP;
    call->timeout_ms = REPORT_MS;
    if (one_in(&c->prng, 2))
        json_object_set_new(call->request, http ? "primary" : "service",
                            http ? json_true() : json_string("primary"));
    if (http && one_in(&c->prng, 2))
        set_flag(call->request, "verbose", true);
    return true;
}

/* A stream of readiness begins with the present one. */
static void watch_readiness(struct client *c, const struct call *check)
{
    static const struct kind kind = {"readiness", 0, 0, "/grpc.health.v1.Health/Watch",
                                     .route = ""};
    struct call call = *check;
    struct buf message;
    if (check->protocol == API_BY_HTTP)
        return;
    call.kind = &kind;
    native_begin(c, &call);
    for (uint64_t until = os_now() + ONE_OF(&c->prng, 50, 1500) * OS_MS;
         stream_advance(&c->stream, until);)
        for (; stream_message(&c->stream, &message); buf_release(&message)) {
            json_t *before = call.reply;
            call.reply = schema_decode(kind.method, slice_of(message.data, message.len));
            call.ended_at = os_now();
            schema_reach(kind.method, call.request);
            check_readiness(&call);
            require(&call, before == check->reply || !json_equal(before, call.reply),
                    "the readiness has not changed");
        }
    stream_cancel(&c->stream);
}

static json_t *health_from_http(const struct stream *s, json_t *body)
{
    set_flag(body, "serves", s->status == 200);
    return body;
}

static void check_health(const struct call *call)
{
    const json_t *q = call->reply;
    require(call,
            has(q, "serves") ? says(q, "status", "ok") || says(q, "status", "degraded")
                             : says(q, "status", "unavailable"),
            "the two statuses disagree");
    require(call, !says(q, "status", "ok") || (has(q, "leader") && !has(q, "problems")),
            "a cluster with a problem counts as healthy");
    require(call,
            json_array_size(json_object_get(q, "causes")) ==
                json_array_size(json_object_get(q, "problems")),
            "a problem lacks its cause");
    for (size_t i = 0; i < json_array_size(json_object_get(q, "causes")); i++)
        require(call, !says(json_array_get(json_object_get(q, "causes"), i), "cause", "unknown"),
                "the cause of a problem is unknown");
    require(call, !has(q, "writable") || has(q, "leader"), "it takes writes without a leader");
    require(call, !has(q, "leader") || node_named(call, string_of(q, "leader")),
            "the leader is no node of the cluster");
    require(call, 2 * number_of(q, "fault_tolerance") <= number_of(q, "members"),
            "a majority may not fail");
}

/* ---- shards and mirrors ---- */

/* The purge that follows an adoption is a move without a partner. Its id is zeros in HTTP, and empty in gRPC. */
static json_t *shards_from_http(const struct stream *, json_t *body)
{
    json_t *move = json_object_get(body, "move");
    if (says(move, "partner", digest_shown((struct digest){})))
        json_object_del(move, "partner");
    return body;
}

/* The progress of a move belongs to the leader, and the rest to the state. */
static void check_shards(const struct call *call)
{
    static const char *const others[] = {"version", "catalog", "adoption", "crossings",
                                         "copied",  "whole",   "problem"};
    json_t *map = json_deep_copy(call->reply);
    const json_t *ranges = json_object_get(map, "ranges");
    const struct commit *known = cluster_at(call->node->cluster, call->ended_at);
    for (size_t i = 0; i < COUNT(others); i++) {
        json_object_del(map, others[i]);
        json_object_del(json_object_get(map, "move"), others[i]);
    }
    bool had = !has(map, "revision") && json_array_size(ranges) == 1 &&
               says(json_array_get(ranges, 0), "owner", string_of(map, "cluster"));
    EACH_EARLIER(x, call)
        had = had || json_equal(x->after->facts->map, map);
    require(call, had, "the cluster has never had that map");
    require(call, !known || number_of(call->reply, "version") <= known->version,
            "the cluster had not reached that version");
    json_decref(map);
}

static void check_mirror(const struct call *call)
{
    const json_t *q = call->reply;
    bool had = says(q, "role", "none") && !has(q, "partner") && !has(q, "version"),
         partnered = !has(q, "partner_version");
    claim(call, "the id of the cluster", string_of(q, "cluster"));
    EACH_EARLIER(x, call) {
        const struct state_header *h = &x->after->facts->header;
        had |= says(q, "role", mirror_role_names[h->mirror_role]) &&
               number_of(q, "version") == x->version;
    }
    EACH_CLUSTER(c) {
        const struct commit *x = c != call->node->cluster ? cluster_at(c, call->ended_at) : nullptr;
        partnered |= x && number_of(q, "partner_version") <= x->version;
    }
    require(call, had, "the cluster has never had that role at that version");
    require(call, partnered, "no other cluster had reached that version");
}

/* ---- the console ---- */

static bool draw_debug(struct client *c, struct call *call)
{
    static const char *const pages[] = {"raft", "log", "trace", "cluster", "cluster/trace"};
    call->timeout_ms = REPORT_MS;
    set_string(call->request, "page", pages[prng_below(&c->prng, COUNT(pages))]);
    return true;
}

/* The rest describes one moment of a node's Raft implementation, of which the truth knows nothing. */
static json_t *debug_from_http(const struct stream *, json_t *body)
{
    json_t *views = json_object();
    append_to(views, "views", json_incref(body));
    EACH_IN(member, body, "members")
        if (has(member, "view"))
            append_to(views, "views", json_incref(json_object_get(member, "view")));
    json_t *reply = body ? json_object() : nullptr;
    EACH_IN(view, views, "views")
        if (has(view, "term") && has(view, "leader"))
            append_to(reply, "views",
                      json_pack("{s:O,s:O}", "term", json_object_get(view, "term"), "leader",
                                json_object_get(view, "leader")));
    json_decref(views);
    json_decref(body);
    return reply;
}

static void check_debug(const struct call *call)
{
    EACH_IN(view, call->reply, "views")
        claim(call, text("the id of the leader of term %" PRIu64, number_of(view, "term")),
              string_of(view, "leader"));
}

/* ---- the table ---- */

static void check_writers(const struct call *call)
{
    claim(call, "the id of the cluster", string_of(call->reply, "cluster"));
    EACH_IN(writer, call->reply, "by_bytes")
        require(call,
                is_one_of(string_of(writer, "kind"), " key prefix user client forwarder ") &&
                    number_of(writer, "bytes") <= number_of(call->reply, "bytes"),
                "a writer is of no known kind, or has written more than all together");
}

static bool draw_report(struct client *, struct call *call)
{
    call->timeout_ms = REPORT_MS;
    return true;
}

static void without_timeout(json_t *fields)
{
    json_object_del(fields, "timeout");
}

/* gRPC has the fields of these objects at the top. */
static json_t *flattened(const struct stream *, json_t *body)
{
    static const char *const objects[] = {"index", "storage"};
    for (size_t i = 0; i < COUNT(objects); i++) {
        json_t *inner = json_incref(json_object_get(body, objects[i]));
        json_object_del(body, objects[i]);
        json_object_update(body, inner);
        json_decref(inner);
    }
    return body;
}

#define REPORT(check) .judge = (check), .for_http = without_timeout

const struct kind report_kinds[] = {
    {"status", 1, BY_NATIVE, NATIVE("GetClusterStatus"), "GET /status", draw_report,
     REPORT(check_status), .from_http = flattened},
    {"members", 1, BY_HTTP, nullptr, "GET /members", draw_report, REPORT(check_configuration)},
    {"leader", 1, BY_HTTP, nullptr, "GET /leader", draw_report, REPORT(check_leader)},
    {"node", 1, BY_NATIVE, NATIVE("GetNodeInfo"), "GET /node", draw_report, REPORT(check_node),
     .from_http = flattened},
    {"version", 1, 1 << API_BY_GRPC, NATIVE("GetIndex"), nullptr, draw_report,
     REPORT(check_version)},
    {"readiness", 1, BY_NATIVE, "/grpc.health.v1.Health/Check", "GET /readyz", draw_readiness,
     nullptr, watch_readiness, REPORT(check_readiness), .from_http = ready_from_http},
    {"health", 1, BY_HTTP, nullptr, "GET /health", draw_report, REPORT(check_health),
     .from_http = health_from_http},
    {"metrics", 1, BY_HTTP, nullptr, "GET /metrics", draw_report, REPORT(check_metrics),
     .from_http = metrics_from_http},
    {"map", 1, BY_NATIVE, NATIVE("GetShards"), "GET /shards", draw_report, REPORT(check_shards),
     .from_http = shards_from_http},
    {"mirror", 1, BY_NATIVE, NATIVE("GetMirrorStatus"), "GET /mirror", draw_report,
     REPORT(check_mirror)},
    {"writers", 1, 1 << API_BY_GRPC, NATIVE("GetWriters"), nullptr, draw_report,
     REPORT(check_writers)},
    {"debug", 1, BY_HTTP, nullptr, "GET /debug/{page}", draw_debug, REPORT(check_debug),
     .from_http = debug_from_http},
    {.name = nullptr},
};

void reports_judge(void)
{
    for (size_t i = 0; i < call_count; i++) {
        if (calls[i]->ending != CALL_ANSWERED || !calls[i]->kind->judge)
            continue;
        require(calls[i], !has(calls[i]->reply, "error"), "the request is refused");
        calls[i]->kind->judge(calls[i]);
    }
}

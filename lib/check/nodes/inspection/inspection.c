/*
 * While faults strike, a report may be out of date and a request may be refused. Once the store has settled, reports
 * must become exact and responses prompt. At last some members are stopped, and the others must report that too.
 */
#include <string.h>

#include "lib/check/nodes/inspection/inspection_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/kv/mirror/mirror.h"

enum { POLL_US = 200000, DIALOGUE_ODDS = 4, REQUEST_ODDS = 4, OUTAGE_ODDS = 2 };
enum { NEWCOMER_ODDS = 4, MEMBERS_MAX = 4 };

#define REPORT(request, status, ...) {request, status, text(__VA_ARGS__), .waits = true}

static uint64_t began_at = OS_NEVER;

void inspection_register(void)
{
    for (const struct dialogue *d = dialogues; d->name; d++)
        coverage_add(text("dialogue: %s", d->name), true);
    coverage_add("inspection: a healthy cluster", true);
    coverage_add("inspection: a mirror", true);
    coverage_add("inspection: a node is added and removed", true);
    coverage_add("inspection: a voter is down", true);
    coverage_add("inspection: a majority is down", true);
}

bool inspection_explains(const struct commit *x)
{
    return x->applied_at >= began_at && x->changed == 0;
}

/* ---- the truth ---- */

#define EACH_MEMBER(n, c)                                                                          \
    EACH_NODE(n)                                                                                   \
        if (n->cluster == (c) && n->member)

static bool votes(const struct node *n)
{
    const struct membership *m = cluster_latest(n->cluster)->after->members;
    const struct member_address *a = membership_by_id(m, raft_states_id(n));
    return a && (m->configuration.members[a - m->addresses].flags & RAFT_VOTER);
}

struct census {
    int members, voters, voters_up, tolerance;
    const struct node *leader;
    const struct node *down; /* one of the members that are */
    bool has_strangers;      /* other nodes run, whose messages the members may refuse */
};

static struct census census_of(const struct cluster *c)
{
    struct census s = {};
    EACH_MEMBER(n, c)
    {
        s.members++;
        s.voters += votes(n);
        s.voters_up += votes(n) && !n->retired;
        s.leader = n->led_until == OS_NEVER ? n : s.leader;
        s.down = n->retired ? n : s.down;
    }
    EACH_NODE(n)
        s.has_strangers |= n->cluster == c && !n->member && !n->retired;
    s.tolerance = s.voters_up - (s.voters / 2 + 1);
    return s;
}

static bool has_sound_mirror(const struct cluster *c)
{
    const struct cluster *other = c->source;
    return other && other->source == c && !other->stopped && !majority_lacked_space() &&
           !census_of(other).down &&
           ((c->role == MIRROR_SOURCE && other->role == MIRROR_STANDBY) ||
            (c->role == MIRROR_STANDBY && other->role == MIRROR_SOURCE));
}

static bool is_sound(const struct cluster *c)
{
    return c->in_store && !c->stopped && !c->superseded && !census_of(c).down &&
           (c->role == MIRROR_NONE ? cluster_latest(c)->after->owned != 0 : has_sound_mirror(c));
}

/* Returns a running member of `c`, or of any sound cluster if that is NULL. Returns NULL if there is none. */
static struct node *member_among(struct prng *p, const struct cluster *c, bool serves)
{
    struct node *chosen = nullptr;
    unsigned count = 0;
    EACH_NODE(n)
        if (n->member && !n->retired && (c ? n->cluster == c && votes(n) : is_sound(n->cluster)) &&
            (!serves || mirror_owns(n->cluster->role)) && one_in(p, ++count))
            chosen = n;
    return chosen;
}

/* ---- reports; each function returns what is still wrong, or NULL ---- */

static const char *first_wrong(const struct node *n, const struct exchange *list, size_t count)
{
    const char *why = nullptr;
    for (size_t i = 0; i < count && !why; i++)
        why = exchange_try(n, &list[i]);
    return why;
}

static bool describes(const json_t *m, const struct node *n, const struct census *s)
{
    const char *state = n == s->leader ? "leader" : n->retired ? "unknown" : "follower";
    return strcmp(string_of(m, "state"), state) == 0 && flag_of(m, "reachable") != n->retired &&
           strcmp(string_of(m, "role"), votes(n) ? "voter" : "learner") == 0 &&
           (number_of(m, "last_contact_ms") < world.plan.election_ms) != n->retired &&
           (n->retired || (strcmp(string_of(m, "zone"), node_zone(n)) == 0 &&
                           number_of(m, "match") >= cluster_at(n->cluster, began_at)->index));
}

/* A leader that has never heard from a member reports no last contact, so one that is down is checked by its health. */
static const char *status_wrong(const struct node *n, const struct census *s)
{
    const char *why = exchange_try(
        n, &(struct exchange)REPORT("GET /status", 200, "'leader':'%s'", s->leader->host->name));
    json_t *status = exchange_body();
    const char *zone = string_of(status, "preferred_zone");
    int described = 0;
    bool misplaced = false;
    EACH_MEMBER(other, n->cluster)
    {
        EACH_IN(m, status, "members")
            described += strcmp(string_of(m, "name"), other->host->name) == 0 &&
                         (other->retired ? !flag_of(m, "reachable") : describes(m, other, s));
        misplaced |= votes(other) && !other->retired && strcmp(zone, node_zone(other)) == 0 &&
                     strcmp(zone, node_zone(s->leader)) != 0;
    }
    if (!why &&
        (described != s->members || misplaced || !json_is_null(json_object_get(status, "change")) ||
         number_of(status, "fault_tolerance") != (uint64_t)s->tolerance))
        why = text("%s has the status %s", n->host->name, json_shown(status));
    json_decref(status);
    return why;
}

static const char *mirror_wrong(const struct node *n)
{
    const struct cluster *c = n->cluster;
    const char *why = exchange_try(
        n, &(struct exchange)REPORT("GET /mirror", 200, "'role':'%s'", mirror_role_names[c->role]));
    json_t *m = exchange_body();
    bool paired = c->role != MIRROR_NONE;
    if (!why &&
        (flag_of(m, "broken") || *string_of(m, "problem") || flag_of(m, "lag_known") != paired ||
         number_of(m, "lag_ms") > 3000 || number_of(m, "silent_ms") > 3000 ||
         (paired && strcmp(string_of(m, "partner_role"), mirror_role_names[c->source->role]) != 0)))
        why = text("%s describes its mirror as %s", n->host->name, json_shown(m));
    json_decref(m);
    return why;
}

static const char *idle_gauges(void)
{
    static const char *const names[] = {
        "raft_stalled",      "disk_nearly_full",  "state_diverged",      "state_disputed_index",
        "pending_writes",    "join_backpressure", "pending_write_bytes", "pending_reads",
        "lock_requests",     "watches",           "watches_behind",      "shard_detached",
        "shard_lacks_users", "shard_waiting",     "disk_full",           "flush_failing",
        "faults_active",     "tls_expires_soon",  "tls_reload_failing",  "passwords_waiting"};
    const char *parts = "";
    for (size_t i = 0; i < COUNT(names); i++)
        parts = text("%s\nraftkv_%s 0\n|", parts, names[i]);
    return parts;
}

static const char *reports_wrong(const struct node *n)
{
    const struct cluster *c = n->cluster;
    const struct census s = census_of(c);
    if (!s.leader)
        return text("cluster %c has no leader", c->name);
    bool owns = mirror_owns(c->role), at_risk = s.down || (s.tolerance == 0 && s.members > 1);
    const char *quiet = damage_of(n)->id || damage_of(n)->diverged ? "" /* of repairs */
                        : c->replaced_unattended                   ? "![!]damage|![!]repair"
                                                                   : "![!]";
    const char *problem = s.down ? text("%s ", s.down->host->name) : nullptr;
    const struct exchange list[] = {
        REPORT("GET /health", 200,
               "%s'ready':true,'writable':%s,'leader':'%s','fault_tolerance':%d,'members':%d,"
               "'problems':[|%s",
               at_risk           ? "'degraded',"
               : s.has_strangers ? ""
                                 : "'ok',",
               owns ? "true" : "false", s.leader->host->name, s.tolerance, s.members,
               problem           ? problem
               : s.has_strangers ? ""
                                 : "!'problems':['"),
        REPORT("GET /readyz?verbose", 200, "[+]cluster ok|[+]leader ok|[+]space ok|![-]|%s",
               problem ? text("[!]%s", problem) : quiet),
        REPORT("GET /readyz?primary", owns ? 200 : 421, "%s", owns ? "'ready'" : "'standby'"),
        REPORT("GET etcd:/health", owns ? 200 : 503, "'health':'%s'", owns ? "true" : "false"),
        REPORT("GET /node", 200, "'state':'%s'|'leader':'%s'",
               n == s.leader ? "leader" : "follower", s.leader->host->name),
        REPORT("GET /metrics", 200,
               "%s\nraftkv_ready 1\n|\nraftkv_voters %d\n|\nraftkv_voters_up %d\n", idle_gauges(),
               s.voters, s.voters_up),
        REPORT("POST /v3/maintenance/status {}", 200, "'leader':|!'errors'|%s'isLearner'",
               votes(n) ? "!" : ""),
        REPORT("POST /v3/maintenance/alarm {}", 200, "!'alarms'"),
    };
    const char *why = first_wrong(n, list, COUNT(list));
    why = why ? why : status_wrong(n, &s);
    return why ? why : mirror_wrong(n);
}

/* A refusal must name what is missing, and what needs no leader must still be served. */
static const char *outage_wrong(const struct node *n)
{
    const struct census s = census_of(n->cluster);
    const char *count = text("%d of %d voters answer", s.voters_up, s.voters);
    const struct exchange list[] = {
        REPORT("GET /health", 503,
               "'unavailable','ready':false,'writable':false,'leader':null|%s|%s|'no_majority'",
               count, s.down->host->name),
        REPORT("GET /readyz", 503, "'no_leader'|%s|'cause':'no_leader'", count),
        REPORT("GET /leader", 503, "'no_leader'|%s", count),
        REPORT("GET /status", 200, "'leader':null|'url':'%s','zone':'%s'", s.down->url,
               node_zone(s.down)),
        REPORT("GET /metrics", 200,
               "\nraftkv_raft_has_leader 0\n|\nraftkv_ready 0\n|\nraftkv_voters_up 0\n"),
        REPORT("POST /leader {}", 503, "'no_leader'|'not_applied'"),
        REPORT("GET etcd:/readyz", 503, "[-]leader"),
        REPORT("GET etcd:/health", 503, "'health':'false','reason':'no leader is known: %s", count),
        REPORT("GET etcd:/health?serializable=true", 200, "'health':'true'"),
        REPORT("POST /v3/maintenance/status {}", 200, "!'leader':|etcdserver: no leader"),
        {"POST /v3/kv/range {'key':'<x>'}", 503, "etcdserver: no leader",
         "Grpc-Metadata-Hasleader: true", .waits = false},
    };
    const struct exchange of_keys[] = {
        REPORT("PUT /kv/x/none?timeout=100ms v", 503, "'no_leader'|%s|'not_applied'", count),
        REPORT("GET /kv/x/none?consistency=linearizable&timeout=100ms", 503, "'no_leader'"),
        REPORT("GET /kv/x/none?consistency=stale&max_stale_ms=1&timeout=100ms", 503, "'too_stale'"),
        {"GET /kv/x/none?consistency=stale", 404, .parts = "'not_found'"},
    };
    const char *why = first_wrong(n, list, COUNT(list));
    return why || truth_sharded() ? why : first_wrong(n, of_keys, COUNT(of_keys));
}

/* raftkv-etcd has etcd's checks instead. */
static const char *probes_wrong(const struct node *n)
{
    bool led = census_of(n->cluster).tolerance >= 0, ready = led && votes(n);
    const struct exchange list[] = {
        REPORT("GET etcd:/health", led ? 200 : 503, "%s",
               led ? "'true','reason':''" : "'false','reason':'RAFT NO LEADER'"),
        REPORT("GET etcd:/health?exclude=NOSPACE&serializable=true", 200, "'true'"),
        REPORT("GET etcd:/health?serializable=truer", led ? 200 : 503, "'health'"),
        REPORT(
            "GET etcd:/readyz?verbose", ready ? 200 : 503,
            "[+]data_corruption ok|[+]serializable_read ok|[%c]linearizable_read|[%c]non_learner",
            led ? '+' : '-', votes(n) ? '+' : '-'),
        REPORT("GET etcd:/readyz?exclude=linearizable_read&exclude=non_learner&verbose=1", 200,
               "[+]serializable_read ok\nok\n|!linearizable|!learner"),
        REPORT("GET etcd:/readyz/linearizable_read", led ? 200 : 503, "%s|!serializable",
               led ? "ok\n|![+]" : "failed: no leader is known"),
        REPORT("GET etcd:/livez?verbose", 200, "[+]serializable_read ok\nok\n|!linearizable"),
        REPORT("GET etcd:/metrics", 200, "\netcd_server_has_leader %d\n", led),
    };
    return first_wrong(n, list, COUNT(list));
}

/* ---- the steps ---- */

static void await_reports(const struct node *n, const char *(*wrong)(const struct node *n))
{
    uint64_t began = os_now();
    for (const char *why; (why = wrong(n)) != nullptr; os_sleep(POLL_US))
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, ALL_KEYS, "long after the last fault, %s", why);
}

static void converse(struct prng *p, const struct node *n, const struct dialogue *d)
{
    size_t count = 0;
    for (; d->exchanges[count].request || d->exchanges[count].status; count++)
        if (d->independent && one_in(p, REQUEST_ODDS))
            exchanges_require(n, &d->exchanges[count], 1);
    if (!d->independent)
        exchanges_require(n, d->exchanges, count);
    reach(text("dialogue: %s", d->name));
}

/* Of three voters, no second one may be removed while one is down. */
static void stop_voters(struct prng *p, const struct node *n)
{
    const struct cluster *c = n->cluster;
    while (census_of(c).tolerance >= 0 && census_of(c).voters_up > 1) {
        struct node *other = member_among(p, c, false);
        if (other == n)
            continue;
        other->retired = true;
        node_stop(other, 0);
        const struct census s = census_of(c);
        if (s.tolerance >= 0 && s.voters - s.voters_up > 1)
            continue;
        await_reports(n, world.plan.etcd    ? probes_wrong
                         : s.tolerance >= 0 ? reports_wrong
                                            : outage_wrong);
        reach(s.tolerance >= 0 ? "inspection: a voter is down" : "inspection: a majority is down");
        if (!world.plan.etcd && s.voters == 3 && s.voters_up == 2)
            exchanges_require(n,
                              &(struct exchange)REPORT("DELETE /members/$N", 409,
                                                       "2 of the 2|%s |'retryable':false",
                                                       other->host->name),
                              1);
    }
}

void inspection_run(void)
{
    struct prng chance = random_stream("inspection", 0), *p = &chance;
    const struct node *any = member_among(p, nullptr, false), *n = member_among(p, nullptr, true);
    if (!n || world.plan.layout == LAYOUT_QUIET)
        return;
    began_at = os_now();
    await_reports(any, world.plan.etcd ? probes_wrong : reports_wrong);
    reach(any->cluster->role == MIRROR_NONE ? "inspection: a healthy cluster"
                                            : "inspection: a mirror");
    if (!world.plan.etcd && one_in(p, 2))
        audit_rotate(n);
    for (const struct dialogue *d = dialogues; d->name; d++)
        if ((d->independent || one_in(p, DIALOGUE_ODDS)) && d->applies())
            converse(p, n, d);
    if (!world.plan.etcd && room_for(0, 1) && census_of(n->cluster).members <= MEMBERS_MAX &&
        one_in(p, NEWCOMER_ODDS)) {
        newcomer_passes(p, n);
        reach("inspection: a node is added and removed");
    } else if (votes(n) && one_in(p, OUTAGE_ODDS))
        stop_voters(p, n);
    exchanges_close();
}

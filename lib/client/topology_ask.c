/* Asks all endpoints of a client which cluster they belong to; see topology.h. */
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/client/retry_internal.h"
#include "lib/client/topology.h"
#include "lib/json/api_mirror.h"
#include "lib/json/api_shards.h"

static constexpr char MAP_PATH[] = "/shards"; /* every user may read it */
/* How long a silent endpoint delays a command when another has answered. A report is often wanted in an outage. */
static constexpr uint32_t PATIENCE_MS = 2000;
static constexpr uint32_t REPORT_PATIENCE_MS = 250;

struct question {
    const char *path;
    struct client *client;
    struct topology_answer *answer;
    pthread_t thread;
    bool has_thread;
};

static void *ask_endpoint(void *question)
{
    const struct question *q = question;
    struct topology_answer *a = q->answer;
    a->code = client_fetch_from(q->client, 0, q->path, &a->reply, &a->err);
    return nullptr;
}

static void add_maps(struct topology_answers *all)
{
    struct shard_map *map = shard_map_new();
    struct api_shards report;
    struct err ignored;
    for (const struct topology_answer *a = all->list; a < all->list + all->count; a++)
        if (a->code == 0 && a->cluster &&
            api_shards_decode(reply_body(&a->reply), &report, map, &ignored) == 0)
            topology_add_map(&all->topology, a->cluster, map);
    mem_free(map);
}

/* Asks a set of endpoints. One that does not answer stays in the cluster that it has named before. */
static void ask(struct topology_answers *all, uint64_t set, const char *path, uint32_t timeout_ms)
{
    const struct client *c = all->topology.endpoints;
    struct question questions[LIMIT_ENDPOINTS];
    size_t count = 0;
    for (; set != 0; set &= set - 1) {
        const int i = __builtin_ctzll(set);
        const struct client_options options = {.endpoints = c->endpoints[i].url,
                                               .timeout_ms = timeout_ms,
                                               .credentials = &c->credentials,
                                               .tls = c->tls};
        struct question *q = &questions[count++];
        *q = (struct question){.path = path, .answer = &all->list[i]};
        q->answer->code = client_new(&options, &q->client, &q->answer->err);
    }
    for (struct question *q = questions; q < questions + count; q++)
        q->has_thread = q->client && pthread_create(&q->thread, nullptr, ask_endpoint, q) == 0;
    for (struct question *q = questions; q < questions + count; q++) {
        struct topology_answer *a = q->answer;
        const size_t i = (size_t)(a - all->list);
        if (q->has_thread)
            pthread_join(q->thread, nullptr);
        else if (q->client)
            ask_endpoint(q);
        client_free(q->client);
        a->reply.endpoint = c->endpoints[i].url;
        struct topology_cluster *named = topology_add(&all->topology, i, &a->reply);
        a->cluster = named ? named : a->cluster;
    }
    if (strcmp(path, MAP_PATH) == 0)
        add_maps(all);
}

struct topology_answers *topology_ask(const struct client *c, const char *path, uint32_t timeout_ms)
{
    const size_t count = c->endpoint_count;
    struct topology_answers *all = mem_zalloc(sizeof(*all) + count * sizeof(all->list[0]));
    ASSERT(count > 0);
    all->topology.endpoints = c;
    all->count = count;
    for (size_t i = 0; i < count; i++)
        client_reply_init(&all->list[i].reply);
    ask(all, UINT64_MAX >> (64 - count), path, timeout_ms);
    return all;
}

void topology_answers_free(struct topology_answers *all)
{
    for (size_t i = 0; all && i < all->count; i++)
        client_reply_release(&all->list[i].reply);
    mem_free(all);
}

int topology_answers_check(const struct topology_answers *all, enum topology_scope scope,
                           struct err *err)
{
    const int code = topology_check(&all->topology, scope, err);
    for (size_t i = 0; i < all->count; i++)
        if (all->list[i].cluster && !client_denied(all->list[i].code))
            return code;
    for (size_t i = 0; code != 0 && i < all->count; i++)
        if (all->list[i].cluster)
            return err_copy(err, all->list[i].code, &all->list[i].err);
    return code;
}

static bool is_member_url(const struct api_status *status, const char *url)
{
    for (uint32_t i = 0; i < status->member_count; i++)
        if (strcmp(status->members[i].url, url) == 0)
            return true;
    return false;
}

/* Returns the number of members that are down. Each explains one silent address, which may be its
 * alias. */
static int count_down(const struct api_status *status)
{
    int count = 0;
    for (uint32_t i = 0; i < status->member_count; i++)
        count += !status->members[i].reachable;
    return count;
}

static int add_partner(struct client *c, struct topology *t, struct client_reply *reply,
                       struct err *err)
{
    struct api_mirror mirror;
    const int code = client_read(c, "/mirror", reply, err);
    if (code != 0 || api_mirror_decode(reply_body(reply), &mirror, err) != 0)
        return code ? code : ERR_INTERNAL;
    topology_add_foreign(t, mirror.urls);
    return 0;
}

static int check_silent_endpoints(struct client *c, struct topology_answers *all,
                                  enum topology_scope scope, struct client_reply *reply,
                                  struct err *err)
{
    struct topology *t = &all->topology;
    const struct topology_cluster *only = &t->clusters[0];
    const bool has_related = only->partner[0] || only->is_shard;
    uint64_t outsiders = ~t->answered & (UINT64_MAX >> (64 - all->count));
    /* Silent sites and shards are within the scope of a store, under whichever addresses. */
    if (has_related ? scope != SCOPE_CLUSTER || outsiders == 0
                    : !topology_may_hide_intended(t, outsiders))
        return 0;
    struct api_status status;
    int code = client_status(c, "/status", CLIENT_CLUSTER, reply, &status, err);
    if (code == ERR_FORBIDDEN && !has_related)
        return 0; /* this cluster has issued the credentials, so it is the intended one */
    for (size_t i = 0; code == 0 && i < all->count; i++)
        if (is_member_url(&status, c->endpoints[i].url))
            outsiders &= ~(UINT64_C(1) << i);
    if (code == 0 && outsiders != 0 && only->partner[0])
        code = add_partner(c, t, reply, err);
    if (code != 0 || (has_related ? !topology_may_hide_cluster(t, outsiders)
                                  : !topology_may_hide_intended(t, outsiders) ||
                                        __builtin_popcountll(outsiders) <= count_down(&status)))
        return code;
    const char *other = only->partner[0] ? "the mirror's other site" : "another cluster";
    const struct err *why = &all->list[__builtin_ctzll(outsiders)].err;
    return err_reword(err, ERR_UNREACHABLE, why,
                      "a silent endpoint may belong to %s; to act on cluster %s, leave out those "
                      "that do not answer: %s",
                      only->is_shard ? "another shard" : other, only->id, why->text);
}

/* Returns the endpoints of the clusters that have not given their map. */
static uint64_t without_map(const struct topology_answers *all)
{
    uint64_t set = 0;
    for (size_t k = 0; k < all->topology.count; k++)
        set |= all->topology.clusters[k].endpoints;
    for (const struct topology_answer *a = all->list; a < all->list + all->count; a++)
        if (a->code == 0 && a->cluster)
            set &= ~a->cluster->endpoints;
    return set;
}

/* Like topology_answers_check, but asks again for missing maps before a refusal, with the command's
 * whole timeout. Only maps show that shards are related. */
static int check_with_maps(struct topology_answers *all, enum topology_scope scope, struct err *err)
{
    if (scope != SCOPE_CLUSTER && topology_check(&all->topology, scope, err) != 0)
        ask(all, without_map(all), MAP_PATH, all->topology.endpoints->timeout_ms);
    return topology_answers_check(all, scope, err);
}

int topology_resolve(struct client *c, enum topology_scope scope, struct client_reply *reply,
                     struct err *err)
{
    /* This call waits, retries and fails as the command's first one would. */
    const struct call first = {.kind = CALL_READ, .method = "GET", .target = "/livez"};
    if (scope == SCOPE_ANY || c->endpoint_count == 1)
        return 0;
    int code = client_call(c, &first, reply, err);
    if (code != 0 && !reply->node[0])
        return code;
    const uint32_t patience_ms = scope == SCOPE_REPORT ? REPORT_PATIENCE_MS : PATIENCE_MS;
    struct topology_answers *all = topology_ask(c, MAP_PATH, MIN(c->timeout_ms, patience_ms));
    if (!all->list[c->at].cluster) {
        topology_add(&all->topology, c->at, reply);
        add_maps(all); /* they may name the cluster that has just been added */
    }
    code = check_with_maps(all, scope, err);
    /* Among several clusters, the next success decides, as it does for a new client. */
    const struct topology_cluster *only =
        all->topology.count == 1 ? all->topology.clusters : nullptr;
    c->cluster_leads = only && (only->has_leader || scope != SCOPE_REPORT);
    snprintf(c->cluster, sizeof(c->cluster), "%s", c->cluster_leads ? only->id : "");
    if (only && scope != SCOPE_REPORT)
        code = check_silent_endpoints(c, all, scope, reply, err);
    topology_answers_free(all);
    return code;
}

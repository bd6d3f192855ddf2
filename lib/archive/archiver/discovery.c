/* Finds the cluster that the endpoints stand for at present, and the other shards of its store. */
#include <string.h>
#include <sys/param.h>

#include "lib/archive/archiver/archiver_internal.h"
#include "lib/base/mem.h"
#include "lib/client/log_read.h"

#define RANK_SERVING (UINT64_C(1) << 63)

/* A primary ranks above a standby. A cluster that was promoted or restored has jumped above the versions of the one
 * that it replaces, which may still run. */
uint64_t page_rank(const struct log_page *page)
{
    return (page->serves ? RANK_SERVING : 0) | page->version;
}

static void add_cluster(struct discovery *d, size_t endpoint)
{
    const struct topology_cluster *cluster = topology_add(&d->found, endpoint, &d->reply);
    char *at = d->at[endpoint];
    if (!cluster)
        return;
    d->displaced |= at[0] && strcmp(at, d->chosen) == 0 && strcmp(at, cluster->id) != 0;
    memcpy(at, cluster->id, HEX128_BYTES);
}

static int list_clusters(struct discovery *d, struct err *err)
{
    bool shut_out = true;
    d->found = (struct topology){.endpoints = d->endpoints};
    err_set(err, ERR_NO_LEADER, "no node at the endpoints belongs to a cluster yet");
    for (size_t i = 0; i < MIN(client_endpoint_count(d->endpoints), LIMIT_ENDPOINTS); i++) {
        if (client_read_from(d->endpoints, i, "/node", &d->reply, err) == 0)
            add_cluster(d, i);
        shut_out &= d->reply.shut_out;
    }
    if (shut_out && !client_denied(err->code))
        err->code = ERR_USAGE;
    return d->found.count > 0 ? 0 : err->code;
}

static int connect_to(const struct discovery *d, const char *cluster, const char *endpoints,
                      struct client **out, struct err *err)
{
    struct client_options how = d->how;
    how.cluster = cluster;
    how.endpoints = endpoints;
    return client_new(&how, out, err);
}

static uint64_t ask_rank(struct discovery *d, const char *cluster)
{
    struct client *client = nullptr;
    struct log_page page = {};
    struct err err;
    int code = connect_to(d, cluster, d->how.endpoints, &client, &err);
    code = code ? code : client_log_read(client, &(struct log_query){}, &d->reply, &page, &err);
    client_free(client);
    return code ? 0 : page_rank(&page);
}

/* A cluster that is merely silent keeps its rank, so its outage does not lead to a standby or a deposed primary. */
static uint64_t rank_to_exceed(struct archiver *a, const struct discovery *d)
{
    uint64_t rank = RANK_SERVING;
    if (!d->chosen[0] || d->displaced)
        return 0;
    archiver_lock(a);
    for (size_t i = 0; i < a->uploader_count; i++)
        if (strcmp(a->uploaders[i]->name, d->chosen) == 0)
            rank = MAX(rank, a->uploaders[i]->rank);
    archiver_unlock(a);
    return rank;
}

static void choose_cluster(struct archiver *a, struct discovery *d)
{
    uint64_t best = rank_to_exceed(a, d);
    d->rival_serves = false;
    if (!d->chosen[0])
        memcpy(d->chosen, topology_preferred(&d->found)->id, HEX128_BYTES);
    if (d->found.count == 1 && strcmp(d->chosen, d->found.clusters[0].id) == 0)
        return;
    for (size_t i = 0; i < d->found.count; i++) {
        const uint64_t rank = ask_rank(d, d->found.clusters[i].id);
        d->rival_serves |=
            rank > RANK_SERVING && rank <= best && strcmp(d->found.clusters[i].id, d->chosen) != 0;
        if (rank <= best)
            continue;
        memcpy(d->chosen, d->found.clusters[i].id, HEX128_BYTES);
        d->displaced = false;
        best = rank;
    }
}

static int survey_from(struct archiver *a, struct discovery *d, const char *cluster,
                       const char *endpoints, bool retires, struct err *err)
{
    struct client *client = nullptr;
    struct digest first;
    if (hex128_parse(cluster, strlen(cluster), &first) != 0)
        return err_set(err, ERR_INTERNAL, "a node has sent an invalid cluster id");
    err->code = connect_to(d, cluster, endpoints, &client, err);
    struct survey *store = err->code ? nullptr : survey_of_store(&d->how, client, err);
    /* The map of a store that has ended still leads to its last shard, but not to those of a later split. */
    const bool has_ended = store && survey_former_owner(store, store->list[0]->map);
    d->sharded = store && !has_ended;
    archiver_lock(a);
    if (err->code == 0 && retires && !has_ended)
        archiver_retire_uploaders(a, store);
    int code = err->code ? err->code : archiver_assign_uploaders(a, first, endpoints, store, err);
    archiver_unlock(a);
    survey_free(store);
    client_free(client);
    return code;
}

/* The shard at the endpoints may be retired or emptied, while the map goes on changing. Only this thread adds and removes
 * uploaders. */
static void survey_from_uploaders(struct archiver *a, struct discovery *d, bool retires)
{
    struct err ignored;
    bool done = false;
    for (size_t i = 0; !done && i < a->uploader_count; i++) {
        const struct uploader *f = a->uploaders[i];
        archiver_lock(a);
        const bool suits = f->serving_shard && strcmp(f->name, d->chosen) != 0;
        char *endpoints = mem_strdup(f->endpoints);
        archiver_unlock(a);
        done = suits && survey_from(a, d, f->name, endpoints, retires, &ignored) == 0;
        mem_free(endpoints);
    }
}

/* Refuses unrelated clusters at the endpoints, until a cluster has been chosen. A rank orders only
 * clusters that have the same keys. Later there is no such check, because a cluster that appears
 * then may be a restored one. */
static int check_first_choice(const struct discovery *d, struct err *err)
{
    if (d->chosen[0] || d->found.count == 1)
        return 0;
    struct topology_answers *all = topology_ask(d->endpoints, "/shards", d->how.timeout_ms);
    const int code = topology_answers_check(all, SCOPE_REPORT, err);
    topology_answers_free(all);
    return code;
}

int discovery_run(struct archiver *a, struct discovery *d, struct err *err)
{
    int code = list_clusters(d, err);
    code = code ? code : check_first_choice(d, err);
    if (code == 0) {
        choose_cluster(a, d);
        code = survey_from(a, d, d->chosen, d->how.endpoints, true, err);
        if (code != 0 && d->rival_serves)
            code = err_set(err, ERR_UNREACHABLE,
                           "cluster %s does not answer, and another at the endpoints has lower "
                           "versions; restart the archiver if that one replaces it",
                           d->chosen);
    }
    if (code != 0 || !d->sharded)
        survey_from_uploaders(a, d, code != 0);
    return code;
}

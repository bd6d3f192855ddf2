/* The phases of a run: the start, the time with faults, the proof of progress, and the orderly stop. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/archive/archive_internal.h"
#include "lib/check/nodes/etcd/conversion_internal.h"
#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/check/nodes/inspection/inspection_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/kv/mirror/mirror.h"

enum { PATIENCE_S = 90, POLL_US = 200000, QUIET_MS = 3000, STOP_S = 6, RECALLS_MAX = 30 };

static struct client prober;

uint64_t patience_from(uint64_t since)
{
    return world.healed_at == OS_NEVER
               ? OS_NEVER
               : (since > world.healed_at ? since : world.healed_at) + PATIENCE_S * OS_S;
}

void thread_ends(void)
{
    world.busy--;
    os_notify(&world.busy);
}

/* Waits until `obstacle` returns NULL. */
static void await_that(enum promise promise, const char *(*obstacle)(void))
{
    uint64_t began = os_now();
    for (const char *why; (why = obstacle()) != nullptr; os_sleep(POLL_US))
        if (os_now() > patience_from(began))
            violated(promise, ALL_KEYS, "%d s after the last fault, %s", PATIENCE_S, why);
}

static struct call *insist(struct client *c, const char *kind, json_t *request)
{
    for (uint64_t began = os_now();; os_sleep(POLL_US)) {
        struct call *call = call_simply(c, kind, request, strcmp(kind, "get") != 0);
        if (call_succeeded(call))
            return call;
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, call->keys, "%d s after the last fault, %s", PATIENCE_S,
                     call_shown(call));
    }
}

/* ---- the start ---- */

static const char *without_leader(void)
{
    EACH_CLUSTER(c)
        if (c->commit_count == 0 ||
            cluster_latest(c)->after->facts->header.format != world.plan.format)
            return text("cluster %c has not begun in format %u", c->name, world.plan.format);
    EACH_NODE(n)
        if (!node_has_served(n))
            return text("%s does not serve", n->host->name);
    return nullptr;
}

static const char *unconverted(void)
{
    return *cluster_urls(nullptr) ? nullptr : "no member has converted etcd's data";
}

/* Kills and restarts each founder as soon as it has stored the first entry, which is usually before
 * the first election. */
static void restart_founders(struct prng *p)
{
    EACH_NODE(n) {
        while (raft_states_id(n) == 0)
            os_sleep(OS_MS);
        tell("fault", "crash of the founder %s", n->host->name);
        node_kill(n, os_now() + between(p, 1, world.plan.election_ms * OS_MS));
    }
    world.result->faults++;
}

/* The faults of a conversion begin before it, and the clients as soon as one member serves. */
static void start_clusters(void)
{
    if (world.plan.layout == LAYOUT_CONVERSION) {
        conversion_start();
        faults_start();
        await_that(PROMISE_PROGRESS, unconverted);
        return;
    }
    for (unsigned i = 0; i < world.plan.clusters; i++)
        cluster_found(world.plan.members);
    struct prng p = random_stream("founders", 0);
    if (world.plan.faults > 0 && one_in(&p, 4))
        restart_founders(&p);
    await_that(PROMISE_PROGRESS, without_leader);
}

static void start_items(void)
{
    static unsigned items[WATCHERS_MAX];
    const struct plan *plan = &world.plan;
    world.began = os_now();
    if (plan->layout != LAYOUT_CONVERSION)
        faults_start();
    world.busy += plan->clients + 1;
    os_thread(operator_run, nullptr);
    floods_start();
    scripted_clients_start();
    for (unsigned i = 0; i < plan->clients; i++) {
        struct client *c = mem_alloc(sizeof(*c));
        client_init(c, text("client%u", i + 1));
        c->item = ITEM_REQUESTS + i * REQUESTS_MAX;
        os_thread(client_run, c);
    }
    for (unsigned i = 0; i < plan->watchers; i++)
        if (item_runs(items[i] = ITEM_WATCHERS + i))
            os_thread(watcher_run, &items[i]);
}

/* ---- progress ---- */

static const char *unsettled(void)
{
    EACH_CLUSTER(c) {
        const struct commit *x = c->stopped || c->superseded ? nullptr : cluster_latest(c);
        if (x && c->moving)
            return text("the move of cluster %c has not ended", c->name);
        if (x && x->after->owned && x->after->lease_count > 0)
            return text("lease %" PRIu64 " has not ended", x->after->leases[0].id);
        EACH_KEY(k, x ? x->after->owned : 0)
            if (present(x->after->rows[k]) && x->after->rows[k]->lease)
                return text("%s has outlasted its lease", key_name(k));
    }
    return nullptr;
}

static const char *member_behind(void)
{
    static uint64_t wanted[CLUSTERS_MAX];
    EACH_NODE(n) {
        const struct cluster *c = n->cluster;
        if (wanted[c->number] == 0 && c->commit_count > 0)
            wanted[c->number] = cluster_latest(c)->index;
        if (n->member && !n->retired && world.plan.etcd && n->served_start != n->starts)
            return text("%s does not serve", n->host->name);
        if (n->member && !n->retired && n->applied < wanted[c->number])
            return text("%s has applied only entry %" PRIu64 " of %" PRIu64, n->host->name,
                        n->applied, wanted[c->number]);
    }
    return nullptr;
}

/* A source that lacks space gives up the history that its standby needs. */
static const char *standby_behind(void)
{
    EACH_CLUSTER(c) {
        const struct cluster *source = c->source;
        if ((c->role != MIRROR_COPYING && c->role != MIRROR_STANDBY) || c->stopped || !source ||
            source->stopped || source->role != MIRROR_SOURCE || source->source != c ||
            majority_lacked_space())
            continue;
        if (c->role == MIRROR_COPYING)
            return text("cluster %c is still copying its primary", c->name);
        EACH_KEY(k, ALL_KEYS)
            if (truth_head(k) && truth_head(k)->version > cluster_latest(c)->version)
                return text("the standby %c lacks the last change of %s", c->name, key_name(k));
    }
    return nullptr;
}

static json_t *lock_request(int key, int ttl_ms, int wait_ms)
{
    return json_pack("{s:s,s:s,s:b,s:i,s:i}", "key", key_name(key), "value", "last", "if_absent",
                     true, "ttl_ms", ttl_ms, "wait_ms", wait_ms);
}

/* Since a write, its key may have changed hands several times, or a recovery may have lost it. */
static void recall_writes(void)
{
    size_t count = call_count;
    unsigned odds = world.losses > 0 ? 1 : 8, left = RECALLS_MAX;
    for (size_t i = 0; i < count && left > 0; i++) {
        const struct call *write = calls[i];
        if (write->kind != kind_named("put") || !call_succeeded(write) ||
            !one_in(&prober.prng, odds))
            continue;
        struct call *call = call_new(&prober, kind_named("get"));
        const char *key = string_of(write->request, "key");
        call->request = json_pack("{s:s,s:s,s:I}", "key", key, "consistency", "STALE", "min_index",
                                  (json_int_t)write->version);
        call->keys = KEY(key_number(key));
        call->stale = true;
        call->own_write = write;
        prober.node = nullptr;
        call_attempt(&prober, call);
        left--;
    }
}

/* A client's write of unknown outcome may arrive only now, and replace the lock by a key that stays. */
static void take_lock(int key, int ttl_ms)
{
    for (uint64_t began = os_now();; os_sleep(POLL_US)) {
        struct call *call = call_simply(&prober, "lock", lock_request(key, ttl_ms, QUIET_MS), true);
        const struct change *holder = present(truth_head(key));
        if (call_succeeded(call))
            return;
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, call->keys, "%d s after the last fault, %s", PATIENCE_S,
                     call_shown(call));
        if (holder && strcmp(holder->value, "last") != 0)
            insist(&prober, "delete", json_pack("{s:s}", "key", key_name(key)));
    }
}

/* The second request for the lock waits for the end of the first one's lease, while nothing else happens. */
static void prove_progress(void)
{
    int lock = key_among(&prober.prng, world.plan.keys) / GROUP_KEYS * GROUP_KEYS + LOCK_KEY;
    refusals_must_end(&prober);
    if (one_in(&prober.prng, 2))
        indexes_create_all(&prober);
    await_that(PROMISE_PROGRESS, indexes_unsettled);
    indexes_look_up_all(&prober);
    for (int key = 0; key < KEYS; key += BORDER_KEYS)
        insist(&prober, "put",
               json_pack("{s:s,s:s}", "key", key_name(key), "value", text("last %d", key)));
    await_that(PROMISE_PROGRESS, unsettled);
    operator_prove_progress();
    await_that(PROMISE_PROGRESS, unsettled);
    insist(&prober, "delete", json_pack("{s:s}", "key", key_name(lock)));
    take_lock(lock, 1000);
    take_lock(lock, 600000);
    if (!world.plan.unbounded)
        etcd_prove_progress(&prober);
    await_that(PROMISE_PROGRESS, watcher_behind);
    await_that(PROMISE_PROGRESS, member_behind);
    await_that(PROMISE_PROGRESS, standby_behind);
    read_back();
    if (world.plan.layout == LAYOUT_CONVERSION)
        conversion_read_history(&prober);
    recall_writes();
    if (world.plan.auth) {
        rights_try_administration();
        rights_try_others_keys();
    }
}

/* ---- the end ---- */

static const char *metric_of(const struct node *n, const char *name)
{
    struct stream *s = &prober.stream;
    json_t *headers = json_pack("{s:s*}", "authorization", prober.authorization);
    stream_begin(
        s, &(struct stream_request){n, PORT_HTTP, "GET", "/metrics", headers, .duplex = false});
    while (stream_advance(s, os_now() + OS_S))
        continue;
    return s->status == 200 && s->complete ? strstr((const char *)s->body.data, text("\n%s ", name))
                                           : nullptr;
}

static const char *call_outlasts_client(void)
{
    static const char *const gauges[] = {"raftkv_watches", "raftkv_lock_requests",
                                         "raftkv_shard_waiting"};
    EACH_NODE(n) {
        if (!node_runs(n) || !metric_of(n, gauges[0]))
            continue;
        for (size_t i = 0; i < COUNT(gauges); i++) {
            const char *line =
                strstr((const char *)prober.stream.body.data, text("\n%s ", gauges[i]));
            if (line && strtod(strchr(line, ' '), nullptr) != 0)
                return text("%s still counts %s, although no client is left", n->host->name,
                            gauges[i]);
        }
    }
    return nullptr;
}

void nodes_stop(void)
{
    EACH_NODE(n) {
        n->retired = true;
        node_stop(n, 0);
    }
    uint64_t until = os_now() + STOP_S * OS_S;
    EACH_NODE(n)
        if (n->process && os_wait(n->process, until) == OS_RUNNING)
            violated(PROMISE_PROGRESS, ALL_KEYS, "%s does not stop", n->host->name);
    if (world.plan.layout != LAYOUT_QUIET && !plan_has_scenes(&world.plan))
        directories_verify();
}

void run_seed(void)
{
    limits_choose();
    client_init(&prober, "prober");
    prober.patient = true;
    operator_prepare();
    os_thread(budget_watch, nullptr);
    start_clusters();
    versions_advance(&prober);
    operator_set_up();
    if (world.plan.layout != LAYOUT_QUIET && one_in(&prober.prng, 3))
        indexes_create_all(&prober);
    if (world.plan.unattended)
        healing_start();
    if (world.plan.archives)
        archivers_start();
    start_items();
    while (world.busy > 0)
        os_await(&world.busy, OS_NEVER);
    tell("run", "the faults, the operator and the clients have ended");
    if (!world.plan.unattended)
        remedies_finish();
    if (world.plan.archives)
        archive_catch_up();
    const bool inspects = world.plan.unattended ? healing_finish(&prober) : !world.plan.archives;
    if (inspects) {
        prove_progress();
        scripted_client_lists_across_compaction();
        scripted_client_reads_across_moves();
    }
    world.ending = true;
    if (inspects) {
        operator_inspect();
        await_that(PROMISE_MEMORY, call_outlasts_client);
        inspection_run();
        nodes_stop();
    }
    judge_calls();
    etcd_judge_orders();
    reports_judge();
    changes_judge();
    rights_judge_commits();
    if (world.plan.etcd && inspects)
        etcd_seals_try();
    if (world.plan.unattended && inspects && !world.plan.etcd && world.plan.clusters == 1 &&
        world.plan.spares == 0)
        rollback_try();
    else if (world.plan.unattended && strcmp(world.plan.heal, "all") == 0)
        wipes_try();
    if (world.plan.unattended && !world.plan.etcd)
        spoilt_states_try();
    if (world.plan.archives)
        archive_finish();
}

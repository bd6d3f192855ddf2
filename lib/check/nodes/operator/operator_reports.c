/* The operator looks at the store, retires shards, and injects faults through the nodes themselves. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/program.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/kv/mirror/mirror.h"

static bool look(struct prng *p)
{
    static const char *const commands[] = {
        "status",        "doctor",     "member list", "leader",     "node", "shard list",
        "mirror status", "index list", "health",      "lease list", "top"};
    const struct cluster *c = cluster_among(p, true);
    for (uint64_t count = between(p, 1, 3); c && count > 0; count--) {
        const char *command = commands[prng_below(p, COUNT(commands))];
        if (ctl(cluster_urls(c), "--timeout 1s %s", command) == EXIT_USAGE)
            violated(PROMISE_PROTOCOL, ALL_KEYS, "'%s' is refused: %s", command, ctl_error());
    }
    return c != nullptr;
}

/* ---- shards ---- */

/* A cluster that owns keys must refuse. An unknown outcome is settled, because clients must stop using a retired cluster. */
void retire_cluster(struct cluster *c, const char *options)
{
    const uint32_t owned = cluster_latest(c)->after->owned;
    const int status = ctl(cluster_urls(c), "shard retire --yes%s", options);
    if (!owned && (status == EXIT_UNKNOWN || status == OS_KILLED))
        ctl_insist(EXIT_DONE, cluster_urls(c), "shard retire --yes%s", options);
    else if (status != EXIT_DONE)
        return;
    if (owned & cluster_latest(c)->after->owned ||
        !cluster_latest(c)->after->facts->header.detached)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "cluster %c counts as retired, but still serves", c->name);
    cluster_stop(c);
}

static bool retire(struct prng *p)
{
    struct cluster *c = truth_sharded() ? cluster_among(p, true) : nullptr;
    if (!c || c->moving || (cluster_latest(c)->after->owned && !one_in(p, 4)))
        return false;
    EACH_CLUSTER(source)
        if (source->moving && !source->stopped)
            return false; /* it may not have reached its target yet */
    retire_cluster(c, "");
    return true;
}

/* ---- injected faults ---- */

static const char *draw_fault(struct prng *p, const struct node *n)
{
    const char *peer = one_in(p, 2) ? "*" : node_among(p, n->cluster)->host->name;
    switch (prng_below(p, 4)) {
    case 0: return text("drop peer=%s per_mille=%" PRIu64, peer, ONE_OF(p, 300, 1000));
    case 1: return text("delay peer=%s delay_ms=%" PRIu64, peer, ONE_OF(p, 20, 300, 2500));
    case 2: return "isolate";
    default: return "pause";
    }
}

/* A request that has timed out may still add its fault, so the faults are cleared until a later list is empty. */
static bool inject(struct prng *p)
{
    const struct cluster *c = world.plan.injects ? cluster_among(p, true) : nullptr;
    struct node *n = c ? node_among(p, c) : nullptr;
    if (!n || !node_runs(n))
        return false;
    const char *fault = draw_fault(p, n);
    node_disturb(n, os_now() + 10 * OS_S);
    bool added = ctl(n->url, "fault add %s", fault) == EXIT_DONE;
    if (strstr(ctl_error(), "not serving yet")) /* it may never learn that it was a member */
        return true;
    unsigned long id = strtoul(ctl_output() + strcspn(ctl_output(), "0123456789"), nullptr, 10);
    os_sleep(between(p, 1, ONE_OF(p, 300, 3000)) * OS_MS);
    if (added && one_in(p, 2) && ctl(n->url, "fault clear %lu", id) == EXIT_DONE)
        return true;
    for (uint64_t began = os_now(); node_runs(n) && !damage_of(n)->found;
         operator_waits(began, "a fault cannot be cleared"))
        if (ctl(n->url, "fault clear") == EXIT_DONE && ctl(n->url, "fault list") == EXIT_DONE &&
            !strstr(ctl_output(), text("%.4s", fault)))
            break;
    return true;
}

/* ---- the end ---- */

/* The doctor also objects to these choices of the operator, and to a disk that has needed a repair, although nothing is broken. */
static bool is_advice(const char *problem)
{
    static const char *const advice[] = {"only two members vote", "losing that zone",
                                         "has no voter"};
    for (size_t i = 0; i < COUNT(advice); i++)
        if (strstr(problem, advice[i]))
            return true;
    if (world.plan.unattended && strstr(problem, "it has been repaired"))
        return true;
    return world.plan.auth && !world.plan.tls && strstr(problem, "has no TLS at");
}

/* The remedy for a problem follows on an indented line. */
static bool only_advises(void)
{
    bool advises = false;
    char *rest = mem_strdup(ctl_output());
    for (const char *line; (line = strtok_r(nullptr, "\n", &rest)) != nullptr;) {
        if (line[0] == ' ' || strncmp(line, "note: ", strlen("note: ")) == 0)
            continue;
        if (!is_advice(line))
            return false;
        advises = true;
    }
    return advises;
}

/* A source that lacks space gives up the history that its standby needs, and the doctor must say so. */
bool blames_full_disk(void)
{
    return majority_lacked_space() && strstr(ctl_output(), "the primary no longer has the changes");
}

void consult_doctor(const char *urls)
{
    for (uint64_t began = os_now();
         ctl(urls, "doctor") != EXIT_DONE && !only_advises() && !blames_full_disk();)
        operator_waits(began, text("the doctor finds a fault in a healed store: %s", ctl_output()));
}

const struct act report_acts[] = {
    {"the store is examined", 2, LAYOUT_ANY, look},
    {"a shard is retired", 2, LAYOUT_SHARDS, retire},
    {"a fault is injected", 3, LAYOUT_ANY, inject},
    {.name = nullptr},
};

/* Clusters and nodes: their restarts and the ways in which their processes may end. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/program.h"
#include "lib/check/nodes/etcd/conversion_internal.h"
#include "lib/check/nodes/fault/faults_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/member/states.h"

enum { RESTART_US = 500000, STARTING_US = 500000, DRIFT_PPM = 4000, ZONES = 3 };

/* ---- one process ---- */

struct node *node_current(void)
{
    struct node *n = os_owner();
    return n >= world.nodes && n < world.nodes + NODES_MAX ? n : nullptr;
}

bool node_runs(const struct node *n)
{
    return n->process && os_wait(n->process, 0) == OS_RUNNING;
}

/* A spare would decline to replace a voter if that put two voters into one zone. */
const char *node_zone(const struct node *n)
{
    return text("z%u", world.plan.spares > 0 ? n->host->number : n->host->number % ZONES);
}

bool node_has_served(const struct node *n)
{
    return !world.plan.etcd || !plan_has_model() ||
           (n->served_start > 0 && n->served_wipes == damage_of(n)->wipes);
}

static const char *last_lines[NODES_MAX];
static bool held[NODES_MAX];

static void note_leadership(struct node *n, bool leads)
{
    if (leads != (n->led_until == OS_NEVER)) {
        n->led_from = leads ? os_now() : n->led_from;
        n->led_until = leads ? OS_NEVER : os_now();
    }
}

static void on_output(void *node, int, const char *line)
{
    struct node *n = node;
    const char *after_time = line[0] == '2' && strchr(line, ' ') ? strchr(line, ' ') + 1 : line;
    if (strncmp(line, "assertion failed", strlen("assertion failed")) == 0)
        violated(PROMISE_CRASH, ALL_KEYS, "%s: %s", n->host->name, line);
    if (strstr(line, " diverged ") && !damage_of(n)->diverges)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "%s: %s", n->host->name, after_time);
    if (strstr(line, " range reclaimed ")) /* only an operator's --force may reclaim a range */
        violated(PROMISE_PROGRESS, ALL_KEYS, "a range was left without an owner: %s: %s",
                 n->host->name, after_time);
    if (strstr(line, " state state="))
        note_leadership(n, strstr(line, " state=leader ") != nullptr);
    if (strstr(line, " serving what=")) {
        n->served_start = n->starts;
        n->served_wipes = damage_of(n)->wipes;
    }
    if (world.plan.layout == LAYOUT_CONVERSION)
        conversion_logged(n, line);
    repairs_logged(n, line);
    n->abandons |= strstr(line, " audit incomplete ") != nullptr;
    last_lines[n - world.nodes] = text("%s", after_time);
    bool notable = strncmp(after_time, "info", 4) == 0
                       ? strstr(after_time, "state=leader") || strstr(after_time, "configuration")
                       : !strstr(after_time, "open to the network");
    if (world.setup->telling == TELL_ALL || (notable && tells_detail(ALL_KEYS)))
        tell(n->host->name, "%s", after_time);
}

static void on_end(void *node, int status)
{
    struct node *n = node;
    const struct os_host *h = n->host;
    /* A disk that stays full always has some space left, so it is no reason to exit. */
    bool disk_failed =
        h->sync_failed || (world.plan.layout != LAYOUT_SPACE &&
                           os_now() < MAX(h->full_until, n->paused_full_until) + OS_S);
    node_disturb(n, os_now());
    note_leadership(n, false);
    if (status == OS_KILLED)
        return;
    if (status == OS_EXECUTED && !n->stopping)
        n->restart_at = os_now();
    else
        tell(h->name, "exits with status %d", status);
    bool has_cause = (world.plan.unattended ? repairs_explain_exit : damage_explains_exit)(
                         n, status, last_lines[n - world.nodes]) ||
                     (disk_failed && status != OS_EXECUTED);
    bool is_refused = n->leaving && status == err_exit_status(ERR_LOCKED);
    n->retired |= is_refused && !n->returns;
    held[n - world.nodes] |= is_refused && n->returns;
    if (status == EXIT_DONE ? !n->stopping && !n->leaving
                            : !(has_cause || is_refused) || status == OS_ABORTED)
        violated(PROMISE_CRASH, ALL_KEYS, "%s has ended with status %d: %s", h->name, status,
                 last_lines[n - world.nodes]);
    if (!os_returned(n->process) || n->abandons)
        return; /* a stop that is cut short frees nothing */
    if (os_leak(n->process) > 0 || os_usage(n->process)->sockets > 0)
        violated(PROMISE_MEMORY, ALL_KEYS,
                 "%s has stopped with %u sockets open, and without freeing a block of %zu bytes",
                 h->name, os_usage(n->process)->sockets, os_leak(n->process));
}

static void note_start(struct node *n)
{
    n->starts++;
    n->started_at = os_now();
    node_disturb(n, os_now());
    note_leadership(n, false);
}

/* A repair ends one member, and runs another in the same process. */
WRAP(int, member_open, struct member *me, struct err *err)
{
    struct node *n = node_current();
    if (n->running && world.plan.unattended)
        note_start(n);
    n->running = me;
    return real_member_open(me, err);
}

/* A node calls this function at the end of each iteration of its loop. */
WRAP(void, member_end_iteration, struct member *me)
{
    real_member_end_iteration(me);
    const char *broken = member_invariants(me);
    if (broken)
        violated(PROMISE_INVARIANTS, ALL_KEYS, "%s: it is not true that %s",
                 node_current()->host->name, broken);
}

static void spawn(struct node *n)
{
    const struct arguments a = node_command_line(n);
    note_start(n);
    n->running = nullptr;
    n->stopping = n->abandons = n->host->sync_fails = n->host->sync_failed = false;
    n->restart_at = 0;
    n->usage = (struct os_usage){};
    tell(n->host->name, "starts");
    n->process = os_spawn(&(struct os_command){.host = n->host,
                                               .program = world.plan.etcd ? &world.programs->etcd
                                                                          : &world.programs->node,
                                               .arguments = a.list,
                                               .owner = n,
                                               .output = on_output,
                                               .ended = on_end});
}

static void keep_running(void *node)
{
    struct node *n = node;
    while (!n->retired) {
        spawn(n);
        /* raftkv-etcd keeps its clients waiting until it serves. */
        while (world.plan.etcd && n->served_start != n->starts && node_runs(n)) {
            node_disturb(n, os_now() + STARTING_US);
            os_wait(n->process, os_now() + STARTING_US);
        }
        os_wait(n->process, OS_NEVER);
        os_sleep_until(n->restart_at > 0 ? n->restart_at : os_now() + RESTART_US);
        if (damage_of(n)->found && damage_of(n)->exits > 1)
            node_hold(n); /* further starts would only cost time */
        while (held[n - world.nodes])
            os_await(&held[n - world.nodes], OS_NEVER);
    }
}

void node_hold(const struct node *n)
{
    held[n - world.nodes] = true;
}

void node_release(const struct node *n)
{
    damage_of(n)->exits = 0;
    held[n - world.nodes] = false;
    os_notify(&held[n - world.nodes]);
}

/* ---- nodes ---- */

struct node *node_prepare(struct cluster *c)
{
    ASSERT(world.node_count < NODES_MAX);
    unsigned ordinal = 1;
    EACH_NODE(other)
        ordinal += other->cluster == c;
    struct node *n = &world.nodes[world.node_count++];
    struct prng p = random_stream("host", world.node_count);
    n->cluster = c;
    n->host = os_host_new(text("%c%u", c->name, ordinal));
    if (world.plan.etcd)
        n->host->directory = text("%s.etcd", n->host->name);
    n->host->rate_ppm = (int32_t)between(&p, 0, 2 * DRIFT_PPM) - DRIFT_PPM;
    n->host->wall_shift_ms = (int64_t)between(&p, 0, WALL_SHIFT_MS);
    snprintf(n->url, sizeof(n->url), "http%s://10.0.0.%u:%d", world.plan.tls ? "s" : "",
             n->host->number, PORT_HTTP);
    snprintf(n->peer_url, sizeof(n->peer_url), "http%s://10.0.0.%u:%d", world.plan.tls ? "s" : "",
             n->host->number, world.plan.etcd ? PORT_ETCD_PEERS : PORT_HTTP);
    return n;
}

const char *node_peer_urls(const struct node *n, const char *before, const char *after)
{
    const char *first = text("%s%s%s", before, n->peer_url, after);
    int host_len = (int)(strrchr(n->peer_url, ':') - n->peer_url);
    return world.plan.two_peer_urls ? text("%s,%s%.*s:%d%s", first, before, host_len, n->peer_url,
                                           PORT_ETCD_PEERS + 1, after)
                                    : first;
}

const char *node_directory(const struct node *n)
{
    return world.plan.etcd ? text("%s/raftkv", n->host->directory) : n->host->directory;
}

void node_start(struct node *n)
{
    os_thread(keep_running, n);
}

struct node *node_new(struct cluster *c, const char *first, const char *second, const char *third)
{
    struct node *n = node_prepare(c);
    n->start[0] = first;
    n->start[1] = second;
    n->start[2] = third;
    node_start(n);
    return n;
}

void node_disturb(struct node *n, uint64_t until)
{
    if (until > n->disturbed_until)
        n->disturbed_until = until;
}

void node_kill(struct node *n, uint64_t restart_at)
{
    n->restart_at = restart_at;
    if (n->process)
        os_signal(n->process, SIGKILL);
}

void node_stop(struct node *n, uint64_t restart_at)
{
    if (!node_runs(n) || n->stopping)
        return;
    n->restart_at = restart_at;
    n->stopping = true;
    os_signal(n->process, SIGTERM);
}

void node_retire(struct node *n)
{
    n->retired = true;
    node_kill(n, 0);
}

static bool is_among(const struct node *n, const struct cluster *c)
{
    return !n->retired && node_has_served(n) && (c ? n->cluster == c : n->cluster->in_store);
}

struct node *node_among(struct prng *p, const struct cluster *c)
{
    struct node *chosen = world.nodes;
    unsigned count = 0;
    EACH_NODE(n)
        if (is_among(n, c) && one_in(p, ++count))
            chosen = n;
    return chosen;
}

/* ---- clusters ---- */

struct cluster *cluster_new(void)
{
    ASSERT(world.cluster_count < CLUSTERS_MAX);
    struct cluster *c = &world.clusters[world.cluster_count];
    c->number = world.cluster_count++;
    c->name = (char)('p' + c->number);
    c->in_store = c->number == 0;
    return c;
}

const char *cluster_option(const struct cluster *c)
{
    const char *list = "";
    EACH_NODE(n)
        if (n->cluster == c && !n->retired)
            list = text("%s,%s", list, node_peer_urls(n, text("%s=", n->host->name), ""));
    return text("--%scluster=%s", world.plan.etcd ? "initial-" : "", list + 1);
}

struct cluster *cluster_found(unsigned members)
{
    struct cluster *c = cluster_new();
    struct node *first = &world.nodes[world.node_count];
    for (unsigned i = 0; i < members; i++)
        node_prepare(c);
    for (struct node *n = first; n < first + members; n++) {
        n->start[0] = cluster_option(c);
        node_start(n);
    }
    return c;
}

void cluster_stop(struct cluster *c)
{
    tell("operator", "stops cluster %c for good", c->name);
    c->stopped = true;
    c->stopped_at = os_now();
    EACH_NODE(n)
        if (n->cluster == c)
            node_retire(n);
}

const char *cluster_urls(const struct cluster *c)
{
    const char *urls = "";
    EACH_NODE(n)
        if (is_among(n, c))
            urls = text("%s%s%s", urls, *urls ? "," : "", n->url);
    return urls;
}

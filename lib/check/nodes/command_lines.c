/* The command lines of raftkv-node and raftkv-etcd. */
#include "lib/base/check.h"
#include "lib/check/nodes/space_internal.h"

static void add(struct arguments *a, const char *argument)
{
    ASSERT(a->count + 1 < ARGUMENTS_MAX);
    if (argument)
        a->list[a->count++] = argument;
}

static void add_limits(struct arguments *a, struct prng *p)
{
    add(a, text("--trailing-entries=%" PRIu64, ONE_OF(p, 0, 10, 10000)));
    add(a, text("--history-time=%" PRIu64 "s", ONE_OF(p, 1, 5, 900)));
    add(a, text("--history-size=%" PRIu64, ONE_OF(p, 4096, 256 << 20, 256 << 20)));
    add(a, text("--read-cache=%" PRIu64, ONE_OF(p, 0, 4096, 1 << 20)));
}

static struct arguments etcd_arguments(const struct node *n)
{
    const char *name = n->host->name,
               *client = text("http://10.0.0.%u:%d", n->host->number, PORT_ETCD);
    struct arguments a = {{"raftkv-etcd", "--log-format=console"}, 2};
    add(&a, text("--name=%s", name));
    add(&a, text("--data-dir=%s.etcd", name));
    add(&a, text("--listen-peer-urls=%s", n->url));
    add(&a, text("--initial-advertise-peer-urls=%s", n->url));
    add(&a, text("--listen-client-urls=%s", client));
    add(&a, text("--advertise-client-urls=%s", client));
    add(&a, text("--election-timeout=%" PRIu64, world.plan.election_ms));
    add(&a, text("--heartbeat-interval=%" PRIu64, world.plan.election_ms / 5));
    if (world.plan.quota_bytes > 0)
        add(&a, text("--quota-backend-bytes=%" PRIu64, world.plan.quota_bytes));
    add(&a, n->start[0]);
    return a;
}

static struct arguments node_arguments(const struct node *n)
{
    const struct plan *plan = &world.plan;
    const char *name = n->host->name;
    struct prng chance = random_stream(name, n->starts), *p = &chance;
    struct arguments a = {{"raftkv-node", "--memory-limit=1280MiB"}, 2};
    add(&a, text("--node-id=%s", name));
    add(&a, text("--data-dir=%s", name));
    add(&a, text("--host=10.0.0.%u", n->host->number));
    add(&a, text("--grpc-port=%d", PORT_GRPC));
    add(&a, text("--etcd-port=%d", PORT_ETCD));
    add(&a, text("--zone=z%u", n->host->number % 3));
    add(&a, text("--data-format=%u", plan->format));
    add(&a, text("--election-timeout=%" PRIu64 "ms", plan->election_ms));
    add(&a, text("--heartbeat-interval=%" PRIu64 "ms", plan->election_ms / 5));
    add(&a, text("--io-threads=%" PRIu64, ONE_OF(p, 0, 0, 0, 1, 2)));
    const char *mode = one_in(p, 4) ? "--read-mode=lease" : NULL;
    add(&a, plan->reads_stale ? "--read-mode=stale" : mode);
    add(&a, plan->injects ? "--enable-faults" : NULL);
    add(&a, plan->audit ? text("--audit-log=%s.audit", name) : NULL);
    if (plan->tls) {
        add(&a, "--tls-cert=tls/node.crt");
        add(&a, "--tls-key=tls/node.key");
        add(&a, "--tls-ca=tls/ca.crt");
    }
    if (plan->small)
        add_limits(&a, p);
    if (plan->layout == LAYOUT_SPACE)
        add(&a, text("--history-time=%ds", SPACE_HISTORY_S));
    for (size_t i = 0; i < COUNT(n->start); i++)
        add(&a, n->start[i]);
    return a;
}

struct arguments node_command_line(const struct node *n)
{
    return world.plan.etcd ? etcd_arguments(n) : node_arguments(n);
}

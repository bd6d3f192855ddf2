/* The command lines of raftkv-node and raftkv-etcd. */
#include <stdlib.h>

#include "lib/base/check.h"
#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/nodes/fault/space_internal.h"

enum { HEAL_LIMIT = 1000 }; /* no run reaches it */

void arguments_add(struct arguments *a, const char *argument)
{
    ASSERT(a->count + 1 < ARGUMENTS_MAX);
    if (argument)
        a->list[a->count++] = argument;
}

/* The operator of the layout `space` keeps one login. All members have the same kind of token. */
static void add_etcd_security(struct arguments *a)
{
    static const char *const tls[] = {
        "--cert-file=tls/node.crt",          "--key-file=tls/node.key",
        "--peer-cert-file=tls/node.crt",     "--peer-key-file=tls/node.key",
        "--peer-trusted-ca-file=tls/ca.crt", "--peer-client-cert-auth"};
    struct prng p = random_stream("tokens", 0);
    for (size_t i = 0; world.plan.tls && i < COUNT(tls); i++)
        arguments_add(a, tls[i]);
    if (world.plan.certificates) {
        arguments_add(a, "--trusted-ca-file=tls/ca.crt");
        arguments_add(a, "--client-cert-auth");
    }
    if (!world.plan.auth)
        return;
    arguments_add(a, "--bcrypt-cost=4");
    int ttl_s = plan_has_model() ? ETCD_LOGIN_TTL_S : 3600;
    arguments_add(a,
                  one_in(&p, 2)
                      ? text("--auth-token-ttl=%d", ttl_s)
                      : text("--auth-token=jwt,priv-key=jwt.key,sign-method=HS256,ttl=%ds", ttl_s));
}

/* Each client URL serves RaftKV's HTTP API too, so the second one takes the place of a node's main port. */
static struct arguments etcd_arguments(const struct node *n)
{
    const char *name = n->host->name, *peers = node_peer_urls(n, "", ""),
               *client = text("http%s://10.0.0.%u:%d", world.plan.tls ? "s" : "", n->host->number,
                              PORT_ETCD);
    struct prng p = random_stream(name, n->starts);
    struct arguments a = {{"raftkv-etcd", "--log-format=console"}, 2};
    arguments_add(&a, text("--name=%s", name));
    arguments_add(&a, text("--data-dir=%s.etcd", name));
    arguments_add(&a, text("--listen-peer-urls=%s", peers));
    arguments_add(&a, text("--initial-advertise-peer-urls=%s", peers));
    arguments_add(&a, text("--listen-client-urls=%s,%s", client, n->url));
    arguments_add(&a, text("--advertise-client-urls=%s", client));
    arguments_add(&a, one_in(&p, 2) ? "--watch-progress-notify-interval=1s" : nullptr);
    arguments_add(&a, one_in(&p, 4) ? "--metrics=extensive" : nullptr);
    if (world.plan.retention_ms > 0)
        arguments_add(&a,
                      text("--auto-compaction-retention=%" PRIu64 "ms", world.plan.retention_ms));
    add_etcd_security(&a);
    /* All processes share these variables. An empty one counts as absent. */
    setenv("RAFTKV_HEAL", world.plan.heal, true);
    setenv("RAFTKV_HAND_OVER", world.plan.keeps_slow_leader ? "off" : "", true);
    setenv("RAFTKV_HEAL_LIMIT", text("%d", HEAL_LIMIT), true);
    setenv("RAFTKV_SCRUB_INTERVAL",
           world.plan.scrub_ms ? text("%" PRIu64 "ms", world.plan.scrub_ms) : "", true);
    arguments_add(&a, text("--election-timeout=%" PRIu64, world.plan.election_ms));
    arguments_add(&a, text("--heartbeat-interval=%" PRIu64, world.plan.election_ms / 5));
    if (world.plan.quota_bytes > 0)
        arguments_add(&a, text("--quota-backend-bytes=%" PRIu64, world.plan.quota_bytes));
    for (size_t i = 0; i < COUNT(n->start); i++)
        arguments_add(&a, n->start[i]);
    return a;
}

static struct arguments node_arguments(const struct node *n)
{
    const struct plan *plan = &world.plan;
    const char *name = n->host->name;
    struct prng chance = random_stream(name, n->starts), *p = &chance;
    struct arguments a = {{"raftkv-node", "--memory-limit=1280MiB"}, 2};
    arguments_add(&a, text("--node-id=%s", name));
    arguments_add(&a, text("--data-dir=%s", name));
    arguments_add(&a, text("--host=10.0.0.%u", n->host->number));
    arguments_add(&a, text("--grpc-port=%d", PORT_GRPC));
    arguments_add(&a, text("--etcd-port=%d", PORT_ETCD));
    arguments_add(&a, plan->without_zones ? nullptr : text("--zone=%s", node_zone(n)));
    arguments_add(&a, text("--data-format=%u", plan->format));
    arguments_add(&a, text("--election-timeout=%" PRIu64 "ms", plan->election_ms));
    arguments_add(&a, text("--heartbeat-interval=%" PRIu64 "ms", plan->election_ms / 5));
    arguments_add(&a, text("--io-threads=%" PRIu64, ONE_OF(p, 0, 0, 0, 1, 2)));
    const char *mode = one_in(p, 4) ? "--read-mode=lease" : nullptr;
    arguments_add(&a, plan->reads_stale ? "--read-mode=stale" : mode);
    arguments_add(&a, text("--heal=%s", plan->heal));
    arguments_add(&a, text("--heal-limit=%u", world.heal_limit ? world.heal_limit : HEAL_LIMIT));
    if (plan->scrub_ms > 0)
        arguments_add(&a, text("--scrub-interval=%" PRIu64 "ms", plan->scrub_ms));
    arguments_add(&a, plan->keeps_slow_leader ? "--hand-over=off" : nullptr);
    arguments_add(&a, plan->injects ? "--enable-faults" : nullptr);
    arguments_add(&a, plan->audit ? text("--audit-log=%s.audit", name) : nullptr);
    arguments_add(&a, plan->certificates ? nullptr : "--insecure");
    if (plan->tls) {
        arguments_add(&a, "--tls-cert=tls/node.crt");
        arguments_add(&a, "--tls-key=tls/node.key");
        arguments_add(&a, "--tls-ca=tls/ca.crt");
        arguments_add(&a, plan->certificates ? "--tls-client-ca=tls/ca.crt" : nullptr);
    }
    limits_add_options(&a, p);
    if (plan->layout == LAYOUT_SPACE)
        arguments_add(&a, text("--history-time=%ds", SPACE_HISTORY_S));
    for (size_t i = 0; i < COUNT(n->start); i++)
        arguments_add(&a, n->start[i]);
    return a;
}

struct arguments node_command_line(const struct node *n)
{
    return world.plan.etcd ? etcd_arguments(n) : node_arguments(n);
}

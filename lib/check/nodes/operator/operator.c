/* The operator's thread, which performs one act after the other. */
#include "lib/check/nodes/operator/operator_internal.h"

enum { DRAWS_MAX = 8, REMEDY_US = 300000 };

static const struct {
    const struct act *acts;
    bool of_node, of_etcd; /* the programs to which they apply */
} act_lists[] = {
    {member_acts, true, false}, {cluster_acts, true, false}, {report_acts, true, true},
    {rights_acts, true, true},  {etcd_acts, false, true},
};

#define EACH_ACT(a, list)                                                                          \
    for (size_t list = 0; list < COUNT(act_lists); list++)                                         \
        for (const struct act *a = act_lists[list].acts; a->name; a++)

void operator_register(void)
{
    EACH_ACT(a, list)
        coverage_add_to(a->layout, text("act: %s", a->name));
    etcd_members_register();
}

struct cluster *cluster_among(struct prng *p, bool in_store)
{
    struct cluster *chosen = nullptr;
    unsigned count = 0;
    EACH_CLUSTER(c)
        if (!c->stopped && c->commit_count > 0 && (c->in_store || !in_store) && one_in(p, ++count))
            chosen = c;
    return chosen;
}

const char *store_urls(void)
{
    return cluster_urls(nullptr);
}

bool room_for(unsigned clusters, unsigned nodes)
{
    return world.cluster_count + clusters <= CLUSTERS_MAX && world.node_count + nodes <= NODES_MAX;
}

void operator_prepare(void)
{
    if (world.plan.tls)
        rights_prepare();
    if (world.plan.etcd && world.plan.auth)
        write_secret("jwt.key", "the key of all members");
}

void operator_set_up(void)
{
    if (world.plan.auth)
        rights_set_up();
}

static const struct act *draw_act(struct prng *p)
{
    const struct act *chosen = nullptr;
    unsigned sum = 0;
    enum layout layout = world.plan.etcd ? LAYOUT_ETCD : world.plan.layout;
    EACH_ACT(a, list) {
        if (!(world.plan.etcd ? act_lists[list].of_etcd : act_lists[list].of_node) ||
            (world.plan.unattended && theme_weight(a->name) == 0))
            continue;
        /* The acts of the seed's own layout are never left out altogether. */
        unsigned weight = a->layout == LAYOUT_ANY ? weight_of(a->name, a->weight)
                          : a->layout == layout   ? a->weight + weight_of(a->name, a->weight)
                                                  : 0;
        if (weight > 0 && prng_below(p, sum += weight) < weight)
            chosen = a;
    }
    return chosen;
}

void operator_run(void *)
{
    const struct plan *plan = &world.plan;
    for (unsigned i = 0; i < plan->acts && os_now() < world.began + 2 * plan->duration; i++) {
        struct prng p = random_stream("act", i);
        uint64_t slot = plan->duration / plan->acts;
        if (!item_runs(ITEM_ACTS + i))
            continue;
        os_sleep_until(world.began + i * slot + prng_below(&p, slot / 2));
        remedies_apply();
        for (int draws = 0; draws < DRAWS_MAX; draws++) {
            const struct act *a = i == plan->restore_at && draws == 0 ? restore_act : draw_act(&p);
            if (!a || !a->run(&p))
                continue;
            tell("operator", "that was: %s (item %u)", a->name, ITEM_ACTS + i);
            reach(text("act: %s", a->name));
            world.result->acts++;
            break;
        }
    }
    for (remedies_apply(); world.healed_at == OS_NEVER; remedies_apply())
        os_sleep(REMEDY_US);
    thread_ends();
}

void operator_prove_progress(void)
{
    struct prng p = random_stream("proof", 0);
    if (world.plan.layout == LAYOUT_QUIET)
        return;
    (world.plan.etcd ? etcd_members_prove_progress : members_prove_progress)(&p);
    clusters_prove_progress();
}

void operator_inspect(void)
{
    if (world.plan.auth)
        rights_inspect();
    EACH_CLUSTER(c) {
        const char *urls = "";
        EACH_NODE(n)
            if (n->cluster == c && n->member && !n->retired)
                urls = text("%s%s%s", urls, *urls ? "," : "", n->url);
        if (!c->stopped && cluster_latest(c)->after->owned && !c->superseded) {
            ctl_insist(0, urls, "health");
            consult_doctor(urls);
            if (world.plan.format < STATE_FORMAT_LATEST)
                ctl_insist(0, urls, "upgrade");
        }
    }
    if (world.plan.etcd)
        etcd_members_force();
}

/* The operator's acts within one cluster: its members, its leader and its format. */
#include "lib/base/program.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum { MEMBERS_MAX = 5 };

static unsigned member_count(const struct cluster *c)
{
    unsigned count = 0;
    EACH_NODE(n)
        count += n->cluster == c && n->member;
    return count;
}

static struct cluster *growing(struct prng *p)
{
    struct cluster *c = cluster_among(p, false);
    return c && member_count(c) < MEMBERS_MAX && room_for(0, 1) ? c : nullptr;
}

static bool join(struct prng *p)
{
    struct cluster *c = growing(p);
    return c && node_new(c, text("--join=%s", cluster_urls(c)),
                         one_in(p, 3) ? "--learner" : nullptr, nullptr);
}

static bool add(struct prng *p)
{
    struct cluster *c = growing(p);
    if (!c)
        return false;
    const char *urls = cluster_urls(c);
    const struct node *n = node_new(c, "--waiting", nullptr, nullptr);
    bool learner = one_in(p, 2);
    ctl(urls, "member add %s %s --wait 5s%s", n->host->name, n->url, learner ? " --learner" : "");
    if (learner && one_in(p, 2))
        ctl(urls, "member promote %s --wait 5s", n->host->name);
    return true;
}

/* The change is committed, so it survives any fault, but it need not have been applied yet. */
static void await_departure(const struct node *n)
{
    for (uint64_t began = os_now(); n->member;)
        operator_waits(began, "a member has not left, although its removal was acknowledged");
}

/* A removed node mostly keeps running, and clients keep trying it. */
static bool remove_member(struct prng *p)
{
    struct cluster *c = cluster_among(p, false);
    struct node *n = c ? node_among(p, c) : nullptr;
    if (!n || member_count(c) < 2 || !n->member || cluster_is_damaged(c))
        return false;
    damage_expect_departures(c, 1);
    if (ctl(cluster_urls(c), "member remove %s --wait 5s", n->host->name) != EXIT_DONE)
        return true;
    if (one_in(p, 3))
        node_retire(n);
    await_departure(n);
    damage_expect_departures(c, -1);
    return true;
}

/* Until it has answered, its partner knows it only by the addresses that the operator has given. */
static bool awaits_first_contact(const struct cluster *c)
{
    EACH_CLUSTER(other)
        if (other != c && !other->stopped && !c->in_store && (other->moving || other->role != 0))
            return true;
    return false;
}

static bool replace(struct prng *p)
{
    struct cluster *c = cluster_among(p, false);
    struct node *old = c ? node_among(p, c) : nullptr;
    if (!old || !old->member || !room_for(0, 1) || awaits_first_contact(c) || cluster_is_damaged(c))
        return false;
    const char *urls = cluster_urls(c);
    const struct node *n = node_new(c, "--waiting", nullptr, nullptr);
    if (ctl(urls, "member replace %s %s %s --wait 5s", old->host->name, n->host->name, n->url) !=
        EXIT_DONE)
        return true;
    if (one_in(p, 2))
        node_retire(old);
    await_departure(old);
    return true;
}

static bool transfer(struct prng *p)
{
    const struct cluster *c = cluster_among(p, false);
    if (c)
        ctl(cluster_urls(c), "leader transfer %s",
            one_in(p, 2) ? node_among(p, c)->host->name : "");
    return c != nullptr;
}

static bool prefer(struct prng *p)
{
    const struct cluster *c = cluster_among(p, false);
    if (c)
        ctl(cluster_urls(c), "leader prefer z%u", (unsigned)prng_below(p, 3));
    return c != nullptr;
}

static bool upgrade(struct prng *p)
{
    const struct cluster *c =
        world.plan.format < STATE_FORMAT_LATEST ? cluster_among(p, true) : nullptr;
    if (c)
        ctl(cluster_urls(c), "upgrade");
    return c != nullptr;
}

void members_prove_progress(struct prng *p)
{
    struct cluster *c = one_in(p, 6) ? growing(p) : nullptr;
    if (!c)
        return;
    const char *urls = cluster_urls(c);
    const struct node *n = node_new(c, "--waiting", nullptr, nullptr);
    for (uint64_t began = os_now(); !n->member; operator_waits(began, "a member cannot be added"))
        ctl(urls, "member add %s %s --wait 5s", n->host->name, n->url);
}

const struct act member_acts[] = {
    {"a node joins", 2, LAYOUT_ANY, join},
    {"a member is added", 2, LAYOUT_ANY, add},
    {"a member is removed", 2, LAYOUT_ANY, remove_member},
    {"a member is replaced", 2, LAYOUT_ANY, replace},
    {"leadership is transferred", 3, LAYOUT_ANY, transfer},
    {"a zone is preferred", 1, LAYOUT_ANY, prefer},
    {"the format is upgraded", 3, LAYOUT_ANY, upgrade},
    {.name = nullptr},
};

/* The operator's acts on whole clusters: mirrors, moves, backups, restores and adoptions. */
#include <string.h>

#include "lib/base/program.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/kv/mirror/mirror.h"

static uint32_t owned_by(const struct cluster *c)
{
    return c->commit_count > 0 && !c->stopped && !c->superseded ? cluster_latest(c)->after->owned
                                                                : 0;
}

static struct cluster *with_role(uint64_t role, bool in_store)
{
    EACH_CLUSTER(c)
        if (!c->stopped && c->commit_count > 0 && c->role == role && c->in_store == in_store &&
            !c->superseded)
            return c;
    return nullptr;
}

/* A recovery takes its versions from a clock, and the clocks of the hosts differ; see raftkv-operations(7). */
static void await_version_clock(void)
{
    if (world.losses > 0)
        os_sleep_until(world.lost_at + WALL_SHIFT_MS * OS_MS + OS_S);
}

/* Upgrades a new cluster, which can join another only in format 7. */
static void prepare_join(const struct cluster *c)
{
    if (world.plan.format < STATE_FORMAT_7 && !c->in_store)
        ctl(cluster_urls(c), "upgrade");
}

/* ---- mirrors ---- */

static bool start_mirror(struct prng *p)
{
    struct cluster *source = with_role(MIRROR_NONE, true), *standby = with_role(MIRROR_NONE, false);
    source = source ? source : with_role(MIRROR_SOURCE, true);
    standby = standby ? standby : with_role(MIRROR_COPYING, true);
    if (!source || !standby)
        return false;
    if (!one_in(p, 4))
        prepare_join(standby);
    standby->source = source;
    source->source = source->restored && !source->has_served ? source->source : standby;
    ctl(cluster_urls(source), "mirror start --to %s --wait %s", cluster_urls(standby),
        one_in(p, 4) ? "0s" : "10s");
    return true;
}

static bool switch_mirror(struct prng *)
{
    if (!with_role(MIRROR_STANDBY, true))
        return false;
    ctl(store_urls(), "mirror switch");
    return true;
}

/* The source is either lost, or only cut off for a while, and then takes writes that are lost. */
static bool promote(struct prng *p)
{
    struct cluster *standby = with_role(MIRROR_STANDBY, true),
                   *source = with_role(MIRROR_SOURCE, true);
    if (!standby || !source || source->source != standby)
        return false;
    const char *urls = cluster_urls(standby);
    await_version_clock();
    if (one_in(p, 2)) {
        cluster_stop(source);
        for (uint64_t began = os_now(); standby->role != MIRROR_PROMOTED;
             operator_waits(began, "a standby cannot be promoted"))
            ctl(urls, "mirror promote --yes");
    } else {
        uint64_t until = os_now() + between(p, 3, 8) * OS_S;
        tell("operator", "cuts the link between the sites");
        EACH_NODE(from)
            EACH_NODE(to)
                if (from->cluster != to->cluster && from->host->cut_until[to->host->number] < until)
                    from->host->cut_until[to->host->number] = until;
        os_sleep(between(p, 1, 3) * OS_S);
        ctl(urls, "mirror promote --yes");
        os_sleep_until(until + 2 * OS_S);
        if (!source->superseded)
            return true;
        ctl(cluster_urls(source), "mirror lost");
        versions_read_lost();
        cluster_stop(source);
    }
    for (uint64_t began = os_now(); standby->role == MIRROR_PROMOTED;
         operator_waits(began, "a mirror cannot be stopped"))
        ctl(urls, "mirror stop");
    if (room_for(1, world.plan.members))
        cluster_found(world.plan.members);
    return true;
}

/* ---- shards ---- */

static const char *border(int key)
{
    return key == 0 ? "" : key_name(key);
}

static bool move(struct prng *p)
{
    const struct cluster *target = cluster_among(p, false);
    int start = (int)prng_below(p, KEYS / BORDER_KEYS) * BORDER_KEYS,
        end = start + (int)between(p, 1, 3) * BORDER_KEYS;
    if (!target || (owned_by(target) & KEY(start)))
        return false;
    if (!one_in(p, 4))
        prepare_join(target);
    EACH_CLUSTER(source) {
        if (!(owned_by(source) & KEY(start)))
            continue;
        bool bounded = end < KEYS && (owned_by(source) & KEY(end)) &&
                       (~owned_by(source) & (KEY(end) - KEY(start))) == 0;
        if (one_in(p, 3))
            scripted_client_waits(p, one_in(p, 4) ? owned_by(source) : owned_by(target));
        struct scripted_client *scripted =
            start > 0 && one_in(p, 3) ? scripted_client_begins_session(p, start) : nullptr;
        ctl(cluster_urls(source), "shard move --start=%s %s%s --to %s --force --wait %s",
            border(start), bounded ? "--end=" : "", bounded ? border(end) : "",
            cluster_urls(target), one_in(p, 4) ? "0s" : "10s");
        if (one_in(p, 6))
            ctl(cluster_urls(source), "shard cancel --start=%s", border(start));
        if (scripted)
            scripted_client_continues_session(scripted);
        return true;
    }
    return false;
}

/* Any of the commands may fail, and the last one must then refuse. A new cluster lets the store be split again. */
static bool merge_all(struct prng *p)
{
    const struct cluster *last = truth_sharded() ? cluster_among(p, true) : nullptr;
    if (!last || last->moving)
        return false;
    for (int start = 0; start < KEYS; start += BORDER_KEYS)
        EACH_CLUSTER(source)
            if (source != last && (owned_by(source) & KEY(start)))
                ctl(cluster_urls(source), "shard move --start=%s --to %s --force --wait 10s",
                    border(start), cluster_urls(last));
    EACH_CLUSTER(other)
        if (other != last && other->in_store && !other->stopped && !last->moving &&
            owned_by(last) == ALL_KEYS)
            retire_cluster(other, " --wait 10s");
    if (ctl(cluster_urls(last), "shard disable --yes") == EXIT_DONE &&
        room_for(1, world.plan.members))
        cluster_found(world.plan.members);
    return true;
}

/* ---- restores ---- */

static struct cluster *backed_up; /* the cluster of the latest backup */
static unsigned backups;

static bool back_up(struct prng *p)
{
    struct cluster *c = cluster_among(p, true);
    if (!c || !owned_by(c) || c->moving)
        return false;
    uint32_t owned = owned_by(c);
    bool sharded = truth_sharded();
    uint64_t version = cluster_latest(c)->version;
    if (ctl(cluster_urls(c), "backup %s backup-%u", truth_sharded() ? "--shard" : "", ++backups) !=
        EXIT_DONE)
        c = nullptr;
    backed_up = c && !c->moving && owned_by(c) == owned ? c : nullptr;
    if (backed_up) {
        backed_up->backup_owned = owned;
        backed_up->backup_sharded = sharded;
        backed_up->backup_version = version;
    }
    return true;
}

/* The command refuses an endpoint that is no member, so these are the nodes that have last led each cluster. */
static const char *adoption_urls(const struct node *restored)
{
    const char *urls = restored->url;
    EACH_CLUSTER(c)
        if (c != restored->cluster && c->in_store && !c->stopped)
            urls = text("%s,%s", urls, c->first_to_apply->url);
    return urls;
}

/* It waits for a moment without a move, because the cases of raftkv-shards(7) that need --force may lose any key. */
static bool restore(struct prng *p)
{
    if (!backed_up || backed_up->stopped || one_in(p, 2)) {
        back_up(p);
        os_sleep(between(p, 0, OS_S));
    }
    struct cluster *old = backed_up;
    bool moving = false;
    EACH_CLUSTER(c)
        moving |= !c->stopped && (c->moving || c->role != MIRROR_NONE);
    if (!old || moving || owned_by(old) != old->backup_owned ||
        old->backup_sharded != truth_sharded() || !room_for(1, 3))
        return false;
    cluster_stop(old);
    await_version_clock();
    struct cluster *c = cluster_new();
    struct node *first = node_prepare(c);
    c->source = old;
    c->restored = true;
    if (run_program(&world.programs->node, text("raftkv-node restore --data-dir %s backup-%u",
                                                first->host->name, backups)) != EXIT_DONE)
        violated(PROMISE_CRASH, ALL_KEYS, "a backup cannot be restored: %s", ctl_error());
    node_start(first);
    for (uint64_t more = world.plan.members > 1 ? between(p, 0, 2) : 0; more > 0; more--)
        node_new(c, text("--join=%s", first->url), nullptr, nullptr);
    for (uint64_t began = os_now(); truth_sharded();
         operator_waits(began, "a restored shard cannot be adopted")) {
        remedies_apply();
        int status = ctl(adoption_urls(first), "shard adopt");
        if (status == EXIT_DONE || (c->has_served && !c->adopting))
            break;
    }
    return true;
}

/* ---- the end ---- */

void clusters_prove_progress(void)
{
    struct cluster *source = with_role(MIRROR_NONE, true), *spare = with_role(MIRROR_NONE, false);
    bool mirrors = world.plan.layout == LAYOUT_MIRROR;
    if (!source || !spare || truth_sharded())
        return;
    if (mirrors) {
        spare->source = source;
        source->source = source->restored && !source->has_served ? source->source : spare;
    }
    for (uint64_t began = os_now();
         mirrors ? spare->role != MIRROR_STANDBY : !spare->in_store || !owned_by(spare);
         operator_waits(began,
                        mirrors ? "a mirror cannot be started" : "a range cannot be moved")) {
        prepare_join(spare);
        ctl(cluster_urls(source), "%s --to %s --wait 10s",
            mirrors ? "mirror start" : text("shard move --start=%s --force", border(KEYS / 2)),
            cluster_urls(spare));
    }
}

const struct act cluster_acts[] = {
    {"a cluster is restored", 3, LAYOUT_ANY, restore},
    {"a mirror is started", 12, LAYOUT_MIRROR, start_mirror},
    {"a mirror is switched", 6, LAYOUT_MIRROR, switch_mirror},
    {"a standby is promoted", 2, LAYOUT_MIRROR, promote},
    {"a range is moved", 12, LAYOUT_SHARDS, move},
    {"all shards are merged", 3, LAYOUT_SHARDS, merge_all},
    {"a backup is made", 1, LAYOUT_ANY, back_up},
    {.name = nullptr},
};
const struct act *const restore_act = &cluster_acts[0];

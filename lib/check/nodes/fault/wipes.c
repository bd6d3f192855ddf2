/*
 * Empties the disks of a further cluster after a run has been judged. Either that cluster has grown beyond its founders,
 * and these are wiped, or the volume of one member disappears and comes back. The key `paid` stands for its writes.
 */
#include <glob.h>

#include "lib/check/nodes/inspection/inspection_internal.h"
#include "lib/check/nodes/inspection/reports_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/store/repair/damaged_files.h"

enum { POLL_US = 100000, SETTLE_S = 3, EXPOSED_S = 4, LIMIT = 2, MOVE_SYNCS = 4 };

#define MINORITY "wipes: the founders are a minority, and are replaced"
#define MAJORITY "wipes: the founders are a majority, and doctor names the recovery"

#define EACH(n, c)                                                                                 \
    EACH_NODE(n)                                                                                   \
        if (n->cluster == (c))

static const struct exchange ready = {"GET /readyz", 200, .waits = true};
static const struct exchange put_paid = {"PUT /kv/paid only-here", 200, .waits = true};
static const struct exchange has_paid = {"GET /kv/paid?consistency=stale", 200, "only-here",
                                         .waits = true};

void wipes_register(void)
{
    coverage_add_to(LAYOUT_HEALING, MINORITY);
    coverage_add_to(LAYOUT_HEALING, MAJORITY);
}

static void await(const struct node *n, const char *request, int status, const char *parts,
                  const char *complaint)
{
    rollback_insist(n, &(struct exchange){request, status, parts, .waits = true}, complaint);
}

static void await_metric(const struct node *n, const char *name, unsigned value)
{
    await(n, "GET /metrics", 200, text("\n%s %u\n", name, value), text("has a wrong %s", name));
}

static void await_voters(const struct cluster *c)
{
    unsigned count = 0;
    EACH(n, c)
        count++;
    EACH(n, c) {
        rollback_insist(n, &ready, "does not take its place");
        await_metric(n, "raftkv_voters", count);
        await(n, "GET /status", 200, "'change':null", "does not complete a change of members");
    }
}

/* The node stays down until it is released. */
static void halt(struct node *n)
{
    exchanges_close();
    node_hold(n);
    node_kill(n, os_now() + 1);
    os_wait(n->process, OS_NEVER);
}

static void wipe(struct node *n)
{
    tell("fault", "the disk of %s is emptied", n->host->name);
    os_disk_write_back(n->host);
    os_disk_erase(n->host->directory);
    raft_states_roll_back(n);
    damage_of(n)->present = damage_of(n)->of_log = true;
}

struct cluster *wipes_found(unsigned founders, unsigned joiners)
{
    struct node *first = &world.nodes[world.node_count];
    struct cluster *c = founders > 1 ? cluster_found(founders) : cluster_new();
    if (founders == 1)
        node_new(c, nullptr, nullptr, nullptr);
    for (unsigned i = 0; i < joiners; i++)
        node_new(c, text("--join=%s", first->url), nullptr, nullptr);
    await_voters(c);
    rollback_insist(first, &put_paid, "takes no write");
    EACH(n, c)
        rollback_insist(n, &has_paid, "lacks a write");
    return c;
}

/* ---- the founders are wiped ---- */

static void forbid_empty_store(const struct node *first, unsigned founders)
{
    static const struct exchange misses = {"GET /kv/paid?consistency=linearizable", 404,
                                           .waits = true};
    for (const uint64_t until = os_now() + EXPOSED_S * OS_S; os_now() < until; os_sleep(POLL_US))
        for (const struct node *n = first; n < first + founders; n++)
            if (!exchange_try(n, &misses))
                violated(PROMISE_HEALING, ALL_KEYS,
                         "%s serves a second cluster, although members of the first call it",
                         n->host->name);
}

/* The founders bootstrap a cluster while the other members are down, and must give it up when those return. */
static void call_late(const struct cluster *c, struct node *first, unsigned founders)
{
    for (const struct node *n = first; n < first + founders; n++)
        rollback_insist(n, &ready, "founds no cluster, although nobody calls it");
    EACH(n, c)
        node_release(n);
    for (const struct node *n = first; n < first + founders; n++)
        await(n, "GET /readyz", 503, nullptr, "keeps a second cluster that has no writes");
}

static void lose_founders(unsigned founders, unsigned joiners, bool late)
{
    struct node *first = &world.nodes[world.node_count], *survivor = first + founders;
    const struct cluster *c = wipes_found(founders, joiners);
    if (late)
        os_sleep(SETTLE_S *
                 OS_S); /* until all have noted on their disks that the write is committed */
    EACH(n, c)
        if (n < survivor || late)
            halt(n);
    for (struct node *n = first; n < survivor; n++) {
        wipe(n);
        node_release(n);
    }
    if (late)
        call_late(c, first, founders);
    forbid_empty_store(first, founders);
    if (joiners <= founders) {
        rollback_insist(survivor, &has_paid, "has lost the writes that only it had");
        await(survivor, "GET /debug/doctor", 200, "raftkv-check recover --write|'majority_lost'",
              "does not report that the majority is lost");
        reach(MAJORITY);
        return;
    }
    await_voters(c);
    EACH(n, c) {
        rollback_insist(n, &has_paid, "lacks a write");
        await_metric(n, "raftkv_replacements_last_day", founders);
    }
    reach(MINORITY);
}

/* ---- a volume comes back ---- */

static bool moves_files;

WRAP(int, damaged_keep_former, struct data_dir *dir, raft_id member, uint64_t seconds, char *name,
     struct err *err)
{
    moves_files = true;
    os_notify_supervisor(&moves_files);
    return real_damaged_keep_former(dir, member, seconds, name, err);
}

static void interrupt_move(void *node)
{
    struct node *n = node;
    struct prng p = random_stream("wipes", 1);
    while (!moves_files)
        os_await(&moves_files, OS_NEVER);
    os_sleep(prng_below(&p, MOVE_SYNCS * (uint64_t)world.plan.os.sync_us));
    tell("fault", "%s fails while it sets its files aside", n->host->name);
    if (world.plan.os.power_fails)
        os_power_loss(n->process, os_now());
    else
        node_kill(n, 0);
}

/* The leader must miss the member for four election timeouts. Its last answer may be older than its end. */
static void await_replacement(const struct cluster *c, const struct node *n, unsigned count)
{
    const uint64_t released_at = os_now();
    node_release(n);
    await_metric(n - 1, "raftkv_replacements_last_day", count);
    if (os_now() < released_at + 2 * world.plan.election_ms * OS_MS)
        violated(PROMISE_HEALING, ALL_KEYS,
                 "%s is replaced only %" PRIu64 " ms after it has stopped answering", n->host->name,
                 (os_now() - released_at) / OS_MS);
    await_voters(c);
    rollback_insist(n, &has_paid, "lacks a write");
}

static void lose_volume(void)
{
    const struct cluster *c = wipes_found(3, 0);
    struct node *n = &world.nodes[world.node_count - 1];
    const char *volume = text("%s.volume", n->host->directory);
    glob_t kept;
    halt(n);
    os_disk_copy(n->host->directory, volume);
    wipe(n);
    await_replacement(c, n, 1);
    halt(n);
    tell("fault", "the volume of %s comes back", n->host->name);
    os_disk_copy(volume, n->host->directory);
    os_disk_write_back(n->host);
    raft_states_roll_back(n);
    os_thread(interrupt_move, n);
    await_replacement(c, n, LIMIT);
    if (glob(text("%s/former.*/raft.db", node_directory(n)), 0, nullptr, &kept) != 0)
        violated(PROMISE_HEALING, ALL_KEYS, "%s has deleted the log of its former member",
                 n->host->name);
    globfree(&kept);
    halt(n);
    wipe(n);
    node_release(n);
    await_metric(n, "raftkv_repairs_stopped", 1);
}

void wipes_try(void)
{
    struct prng p = random_stream("wipes", 0);
    world.rolled_back = true;
    world.heal_limit = LIMIT;
    const unsigned founders = (unsigned)ONE_OF(&p, 1, 1, 3);
    const bool late = one_in(&p, 3);
    if (one_in(&p, 3))
        lose_volume();
    else if (one_in(&p, 2))
        lose_founders(founders, founders + 1, late);
    else
        lose_founders(founders, founders == 1 ? 1 : 2, late);
    exchanges_close();
    EACH_NODE(n)
        node_retire(n);
    os_sleep(OS_S);
}

/* The end of a run with archivers: the archive must catch up, follow a fork, and get the last write at a stop. */
#include <sys/param.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/archive/archive_internal.h"

enum { POLL_US = 300000 };

static const char *const overtakes = "archive: a forked log grows beyond the archive unseen";
static const char *const coincides = "archive: a forked log has the archive's last entry";
static const char *const restored_twice = "archive: a cluster is restored twice from one copy";
static const char *const has_last_write = "archive: a stopping archiver stores the last write";

void archive_end_register(void)
{
    coverage_add_to(LAYOUT_ARCHIVE, overtakes);
    coverage_add_to(LAYOUT_ARCHIVE, coincides);
    coverage_add_to(LAYOUT_ARCHIVE, restored_twice);
    coverage_add_to(LAYOUT_ARCHIVE, has_last_write);
}

bool archive_serves(const struct cluster *c)
{
    return !c->stopped && c->commit_count > 0 && cluster_latest(c)->after->owned;
}

/* ---- progress ---- */

static void pause_since(uint64_t began, const char *missing)
{
    if (os_now() > patience_from(began))
        violated(PROMISE_PROGRESS, ALL_KEYS, "the archive does not get %s:%s", missing,
                 archive_read_error());
    os_sleep(POLL_US);
}

static bool is_archived(const struct cluster *c, uint64_t index)
{
    const struct line_model *l = line_of_cluster(c);
    if (!l || l->forked || !l->has_base || l->last < index)
        return false;
    const struct commit *x = archive_get_latest(l);
    return x && x->index >= index;
}

/* Returns the latest time that the lines of all shards have passed. */
static uint64_t common_time_ms(void)
{
    uint64_t time_ms = os_wall_ms(archive_site.host, os_now());
    EACH_CLUSTER(c)
        if (archive_serves(c) && line_of_cluster(c) && line_of_cluster(c)->has_base)
            time_ms = MIN(time_ms, line_of_cluster(c)->latest_ms - 1);
    return time_ms;
}

static bool store_serves(void)
{
    uint32_t owned = 0;
    EACH_CLUSTER(c)
        owned |= archive_serves(c) && !c->moving ? cluster_latest(c)->after->owned : 0;
    return owned == ALL_KEYS;
}

void archive_catch_up(void)
{
    const uint64_t began = os_now();
    while (!store_serves())
        operator_waits(began, "some keys have no settled owner");
    EACH_CLUSTER(c) {
        const uint64_t index = archive_serves(c) ? cluster_latest(c)->index : 0;
        while (archive_serves(c) && !is_archived(c, index))
            pause_since(began, text("entry %" PRIu64 " of cluster %c", index, c->name));
    }
    /* With a period that is shorter than the skew of the clocks, the shards may have no moment in common. */
    while (truth_sharded() && archive_site.keep_ms > WALL_SHIFT_MS &&
           !archive_get_shards(common_time_ms()))
        pause_since(began, "a moment of all shards");
}

/* Only the scrub finds late damage to an object that a replay has already passed. */
static void judge_promises(struct prng *p, const struct cluster *serving)
{
    const struct commit *last[CLUSTERS_MAX] = {};
    if (archive_site.keep_ms == KEEP_ALL_MS && one_in(p, 2) && item_runs(ITEM_LATE_DAMAGE))
        archive_damage_entry(p, serving->commits[prng_below(p, serving->commit_count)]);
    archive_await_scrub();
    EACH_CLUSTER(c)
        last[c->number] = archive_serves(c) ? cluster_latest(c) : nullptr;
    archive_catch_up();
    EACH_CLUSTER(c)
        if (last[c->number] && archive_serves(c))
            archive_judge_promise(p, c, last[c->number]);
        else if (!archive_serves(c) && archive_site.keep_ms == KEEP_ALL_MS)
            archive_judge_former(p, c, serving);
}

/* ---- a fork: all machines return to earlier copies of their disks ---- */

static void write_key(struct prng *p, const struct cluster *c)
{
    const int key = key_among(p, cluster_latest(c)->after->owned);
    ctl_insist(0, cluster_urls(c), "put %s %" PRIu64, key_name(key), os_now());
}

static void copy_disks(const struct cluster *c, bool back)
{
    EACH_NODE(n) {
        if (n->cluster != c || n->retired)
            continue;
        const char *disk = n->host->directory, *copy = text("%s.copy", disk);
        node_kill(n, os_now() + OS_S); /* by then no message is on its way */
        os_disk_write_back(n->host);
        os_disk_copy(back ? copy : disk, back ? disk : copy);
        if (back)
            raft_states_roll_back(n);
    }
}

/* The lines so far keep the commits that the cluster loses. */
static void roll_back(struct cluster *c, size_t commit_count)
{
    struct cluster *abandoned = mem_dup(c, sizeof(*c));
    abandoned->commits = mem_dup(c->commits, c->commit_count * sizeof(struct commit *));
    EACH_LINE(l)
    {
        l->forked |= l->cluster == c;
        l->cluster = l->cluster == c ? abandoned : l->cluster;
    }
    c->commit_count = commit_count;
    archive_promise_anew(c);
    c->superseded = true; /* it will give its versions again */
    tell("fault", "cluster %c returns to entry %" PRIu64 " (item %d)", c->name,
         cluster_latest(c)->index, ITEM_FORK);
    copy_disks(c, true);
}

/* The new leader's first entry has no time, so it is the same in each life of the cluster that reaches its index and term. */
static void restart_all(const struct cluster *c)
{
    const uint64_t term = cluster_latest(c)->term;
    EACH_NODE(n)
        if (n->cluster == c && !n->retired)
            node_kill(n, os_now() + OS_S);
    for (uint64_t began = os_now(); cluster_latest(c)->term == term;)
        pause_since(began, "another leader");
}

static void live(struct prng *p, const struct cluster *c, uint64_t writes, bool restarts)
{
    for (; writes > 0; writes--)
        write_key(p, c);
    if (restarts)
        restart_all(c);
}

/* The lives usually have the same terms, with different entries. */
static void restore_cluster(struct prng *p, struct cluster *c)
{
    const size_t common = c->commit_count;
    const uint64_t writes = between(p, 1, 3);
    const bool restarts = one_in(p, 2);
    copy_disks(c, false);
    live(p, c, writes, restarts);
    archive_catch_up();
    for (uint64_t restores = between(p, 1, 2), done = 0; done < restores; done++) {
        archivers_stop();
        const struct commit *end = cluster_latest(c);
        roll_back(c, common);
        if (!one_in(p, 3)) {
            live(p, c, writes, restarts);
            const struct commit *x = cluster_latest(c);
            if (x->index == end->index && x->term == end->term && x->timestamp == 0)
                reach(coincides);
            while (cluster_latest(c)->index <= end->index)
                write_key(p, c);
            reach(overtakes);
        }
        archivers_resume();
        write_key(p, c);
        archive_catch_up();
        if (done > 0)
            reach(restored_twice);
    }
}

/* ---- the stop ---- */

/* An archiver that has yet to find its cluster stops at once. */
static void stop_after_write(struct prng *p, const struct cluster *c)
{
    const struct line_model *l;
    for (uint64_t began = os_now();; pause_since(began, "another object")) {
        write_key(p, c);
        l = line_of_cluster(c);
        if (archivers_run_since(l->written_at))
            break;
    }
    const uint64_t index = cluster_latest(c)->index;
    archivers_stop();
    if (l->damaged || l->overtaken)
        return;
    ARCHIVE_REQUIRE(l->has_base ? is_archived(c, index) : l->last >= index,
                    "the archivers have stopped without entry %" PRIu64, index);
    reach(has_last_write);
}

void archive_finish(void)
{
    struct prng chance = random_stream("fork", 0), *p = &chance;
    struct cluster *c = world.clusters;
    while (!archive_serves(c))
        c++;
    judge_promises(p, c);
    archive_judge_times();
    if (world.plan.clusters == 1 && one_in(p, 3) && item_runs(ITEM_FORK))
        restore_cluster(p, c);
    stop_after_write(p, c);
    archive_read_all(p);
    archive_judge_times();
}

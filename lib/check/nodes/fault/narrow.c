/*
 * Sends data over slow links, in one scene for each kind of transfer. A transfer must take about the time and the bytes
 * that the links need, no leader may lose its office, and a quiet client must be served meanwhile.
 */
#include <fcntl.h>
#include <glob.h>
#include <sys/param.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/program.h"
#include "lib/check/nodes/fault/faults_internal.h"
#include "lib/check/nodes/fault/narrow_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/replica/flow_window.h"

enum {
    TIME_PERCENT = 150, /* of what the links need */
    BYTES_PERCENT = 120,
    /* A transfer may also take this time and these bytes, for its start, its end and the headers of a file. */
    SPARE_S = 4,
    SPARE_QUEUES = 6,
    SPARE_BYTES = 100000,
    TRANSFER_S = 24, /* the data is as much as the links carry in this time */
    DATA_BYTES_MAX = 6000000,
    VALUE_BYTES_MAX = 1000000,
    SLOWEST_RATE = 20000,
    NOISY_WRITERS = 48,
    NOISY_S = 15,
    NOISY_PERCENT = 50,        /* of the links' capacity must go to writes that succeed */
    CHATTER_RATE = 10000,      /* the heartbeats to a follower, and the quiet client */
    MOVE_CHATTER_RATE = 32000, /* the two clusters of a move keep asking each other */
    /* A window measures its round trip with up to two smallest ones in flight. A call may wait for two such round trips
     * in the log, for one among the appends, and for one among the forwarded writes. */
    QUIET_AHEAD_BYTES = 4 * 2 * FLOW_WINDOW_MIN_BYTES,
    QUIET_CALL_S = 2,
    IDLE_S = 2,
    POLL_US = 250000,
    LINKS_MAX = 64,
};

static struct {
    const struct scene *scene;
    uint64_t rate, queue_us;
    /* Whether each host has one uplink. Otherwise each pair of hosts or of clusters has a link. */
    bool shared;
    struct prng chance;
    struct os_link *links[LINKS_MAX];
    unsigned link_count;
    struct node *leaders[2];
    uint64_t narrowed_at;
    uint64_t idle_rate; /* what all links together carry besides the transfer */
    uint64_t free_rate; /* what that leaves of the busiest link */
    unsigned values;
    uint64_t value_bytes;
} run;

/* ---- links ---- */

static struct os_link *link_new(void)
{
    ASSERT(run.link_count < LINKS_MAX);
    return run.links[run.link_count++] = os_link_new(run.rate, run.queue_us);
}

static uint64_t carried(void)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < run.link_count; i++)
        bytes += run.links[i]->carried;
    return bytes;
}

static void connect_hosts(void)
{
    const bool sites = world.plan.clusters > 1 && !run.shared;
    struct os_link *between_sites[] = {link_new(), link_new()};
    EACH_NODE(from) {
        struct os_link *uplink = link_new();
        from->host->links[operator_host()->number] = uplink;
        EACH_NODE(to)
            if (sites ? from->cluster != to->cluster : from != to)
                from->host->links[to->host->number] = sites ? between_sites[from->cluster->number]
                                                      : run.shared ? uplink
                                                                   : link_new();
    }
}

/* ---- leaders ---- */

static struct node *await_leader(const struct cluster *c)
{
    for (const uint64_t began = os_now();; operator_waits(began, "a cluster has no leader"))
        EACH_NODE(n)
            if (n->cluster == c && n->led_until == OS_NEVER)
                return n;
}

static struct node *follower(unsigned number)
{
    return &world.nodes[(run.leaders[0] - world.nodes + number) % world.plan.members];
}

static const struct node *any_member(void)
{
    return follower((unsigned)prng_below(&run.chance, 2));
}

static void check_leaders(void)
{
    EACH_CLUSTER(c) {
        const struct node *n = run.leaders[c->number];
        if (n->led_until != OS_NEVER || n->led_from > run.narrowed_at)
            violated(PROMISE_PROGRESS, ALL_KEYS,
                     "%s has lost its office, although nothing has failed", n->host->name);
    }
}

/* ---- transfers ---- */

/* Of the data, a transfer sends so many copies in all, and so many over its busiest link or one after the other. */
struct demand {
    unsigned copies, serial_copies;
    unsigned percent; /* the size of a copy, compared with the values */
};

enum { PLAIN = 100, BASE64 = 134 };

static struct {
    struct demand demand;
    uint64_t began, carried;
} transfer;

static void draw_data(struct demand demand)
{
    const uint64_t bytes =
        MIN(run.rate * TRANSFER_S * 100 / demand.percent / demand.serial_copies, DATA_BYTES_MAX);
    const uint64_t values = ONE_OF(&run.chance, 2, 8, 8, 40);
    transfer.demand = demand;
    run.values = (unsigned)MAX(values, bytes / VALUE_BYTES_MAX + 1);
    run.value_bytes = bytes / run.values;
    tell("plan", "%u values of %" PRIu64 " bytes", run.values, run.value_bytes);
}

static uint64_t copy_bytes(void)
{
    return run.values * run.value_bytes * transfer.demand.percent / 100;
}

static uint64_t needed_us(void)
{
    return copy_bytes() * transfer.demand.serial_copies * OS_S / run.free_rate;
}

static void slow_down(void)
{
    EACH_CLUSTER(c)
        run.leaders[c->number] = await_leader(c);
    connect_hosts();
    run.narrowed_at = os_now();
    tell("fault", "the links are narrow");
}

static void begin_transfer(void)
{
    uint64_t before[LINKS_MAX] = {}, busiest = 0;
    for (unsigned i = 0; i < run.link_count; i++)
        before[i] = run.links[i]->carried;
    os_sleep(IDLE_S * OS_S);
    for (unsigned i = 0; i < run.link_count; i++) {
        const uint64_t rate = (run.links[i]->carried - before[i]) / IDLE_S;
        run.idle_rate += rate;
        busiest = MAX(busiest, rate);
    }
    run.free_rate = run.rate - MIN(busiest, run.rate / 2);
    tell("run", "the busiest link carries %" PRIu64 " kB/s before the transfer", busiest / 1000);
    transfer.began = os_now();
    transfer.carried = carried();
}

static void check_time(void)
{
    check_leaders();
    if (os_now() - transfer.began >
        needed_us() * TIME_PERCENT / 100 + SPARE_S * OS_S + SPARE_QUEUES * run.queue_us)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "the links need %" PRIu64 " ms for the transfer, but it lasts for %" PRIu64
                 " ms, and they have carried %" PRIu64 " kB",
                 needed_us() / OS_MS, (os_now() - transfer.began) / OS_MS,
                 (carried() - transfer.carried) / 1000);
}

static void await_flag(const struct cluster *c)
{
    EACH_NODE(n)
        for (; n->cluster == c && !narrow_has_flag(n); os_sleep(POLL_US))
            check_time();
}

static void end_transfer(void)
{
    const uint64_t took_us = os_now() - transfer.began, sent = carried() - transfer.carried;
    const uint64_t size = copy_bytes() * transfer.demand.copies,
                   idle = run.idle_rate * took_us / OS_S;
    tell("run",
         "the transfer took %" PRIu64 " of %" PRIu64 " ms, and %" PRIu64 " of %" PRIu64
         " kB; idle links would have carried %" PRIu64 " kB",
         took_us / OS_MS, needed_us() / OS_MS, sent / 1000, size / 1000, idle / 1000);
    check_time();
    if (sent > (size + idle) * BYTES_PERCENT / 100 + SPARE_BYTES)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "the links have carried %" PRIu64 " kB for a transfer of %" PRIu64 " kB",
                 sent / 1000, size / 1000);
}

/* ---- the scenes ---- */

static unsigned followers_on_a_link(void)
{
    return run.shared ? world.plan.members - 1 : 1;
}

/* A call may pass the queue on its way to the leader, behind an earlier append, in its own, and on its way back. */
static void start_quiet_client(const struct node *n)
{
    narrow_quiet_begin(n, QUIET_CALL_S * OS_S + 4 * run.queue_us +
                              QUIET_AHEAD_BYTES * OS_S * followers_on_a_link() / run.rate);
}

static void play_burst(void)
{
    draw_data((struct demand){world.plan.members - 1, followers_on_a_link(), BASE64});
    slow_down();
    begin_transfer();
    narrow_write_at_once(run.leaders[0], run.values, run.value_bytes);
    narrow_write_flag(run.leaders[0]);
    await_flag(world.clusters);
    end_transfer();
}

static void play_noise(void)
{
    const uint64_t capacity = (run.rate / followers_on_a_link() - CHATTER_RATE) * 100 / BASE64;
    const uint64_t bytes = MAX(capacity / 8, 3000);
    const struct node *n = any_member();
    slow_down();
    start_quiet_client(any_member());
    const uint64_t written =
        bytes * narrow_write_noisily(n, NOISY_WRITERS, bytes, os_now() + NOISY_S * OS_S);
    tell("run", "the noisy client has written %" PRIu64 " of %" PRIu64 " kB", written / 1000,
         capacity * NOISY_S / 1000);
    if (written < capacity * NOISY_S * NOISY_PERCENT / 100)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "the links could carry %" PRIu64 " kB of values, but only %" PRIu64
                 " kB are written",
                 capacity * NOISY_S / 1000, written / 1000);
}

static void write_data(struct demand demand)
{
    draw_data(demand);
    narrow_write_in_turn(run.leaders[0], run.values, run.value_bytes);
    narrow_write_flag(run.leaders[0]);
    EACH_NODE(n)
        for (const uint64_t began = os_now();
             n->cluster == world.clusters && node_runs(n) && !narrow_has_flag(n);)
            operator_waits(began, "a member lacks the data");
}

static struct node *stop_follower(void)
{
    struct node *n = follower(2);
    node_hold(n);
    node_stop(n, os_now() + 1);
    os_wait(n->process, OS_NEVER);
    return n;
}

static void catch_up(struct node *n)
{
    slow_down();
    start_quiet_client(any_member());
    begin_transfer();
    /* From now on, one more follower exchanges heartbeats and the quiet client's writes. */
    run.idle_rate += run.idle_rate / (world.plan.members - 2);
    node_release(n);
    await_flag(world.clusters);
    end_transfer();
}

static void require_one(const struct node *n, const char *metric)
{
    const uint64_t count = narrow_metric(n, metric);
    if (count != 1)
        violated(PROMISE_PROGRESS, ALL_KEYS, "%s of %s is %" PRIu64 " instead of 1", metric,
                 n->host->name, count);
}

static void play_backlog(void)
{
    struct node *n = stop_follower();
    write_data((struct demand){1, 1, BASE64});
    catch_up(n);
}

static void play_snapshot(void)
{
    struct node *n = stop_follower();
    write_data((struct demand){1, 1, PLAIN});
    for (int i = 0; i < 2 * IDLE_S; i++, os_sleep(OS_S)) /* each flush shortens the log */
        narrow_write_flag(run.leaders[0]);
    catch_up(n);
    require_one(n, "raftkv_snapshots_installed_total");
}

static void spoil_state(struct node *n)
{
    glob_t found;
    ASSERT(glob(text("%s/kv.[0-9]*.db", node_directory(n)), 0, nullptr, &found) == 0);
    const int fd = open(found.gl_pathv[found.gl_pathc - 1], O_WRONLY);
    ASSERT(fd >= 0 && pwrite(fd, "?", 1, 0) == 1);
    close(fd);
    globfree(&found);
    os_disk_write_back(n->host);
    damage_of(n)->present = true;
    damage_of(n)->generation = UINT64_MAX;
}

static void play_repair(void)
{
    write_data((struct demand){1, 1, PLAIN});
    os_sleep(IDLE_S * OS_S);
    struct node *n = stop_follower();
    spoil_state(n);
    catch_up(n);
    require_one(n, "raftkv_repairs_total");
}

/* The operator runs the command only once. */
static void operate(const char *command)
{
    slow_down();
    start_quiet_client(any_member());
    begin_transfer();
    if (ctl(cluster_urls(world.clusters), "%s", command) != EXIT_DONE)
        violated(PROMISE_PROGRESS, ALL_KEYS, "'%s' fails: %s", command, ctl_error());
}

static void play_backup(void)
{
    write_data((struct demand){1, 1, PLAIN});
    operate(one_in(&run.chance, 3) ? "dump" : "backup backup");
    end_transfer();
}

/* With uplinks, the leader of the second cluster also passes each page to its followers. */
static void copy_to_second(const char *command, uint64_t chatter_rate)
{
    const unsigned copies = run.shared ? world.plan.members : 1;
    write_data((struct demand){copies, copies, BASE64});
    operate(text("%s --to %s --wait 100s", command, cluster_urls(&world.clusters[1])));
    await_flag(&world.clusters[1]);
    run.idle_rate += chatter_rate;
    end_transfer();
}

static void play_mirror(void)
{
    copy_to_second("mirror start", 0);
}

static void play_move(void)
{
    copy_to_second("shard move --force --start=d", MOVE_CHATTER_RATE);
}

static const struct scene {
    const char *name;
    void (*play)(void);
    unsigned clusters;
    bool of_etcd; /* it suits raftkv-etcd too */
    bool short_log;
} scenes[] = {
    {"a burst", play_burst, 1, .of_etcd = true},
    {"a noisy client", play_noise, 1, .of_etcd = true},
    {"a backlog", play_backlog, 1, .of_etcd = true},
    {"a snapshot", play_snapshot, 1, .short_log = true},
    {"a repair", play_repair, .clusters = 1},
    {"a backup", play_backup, .clusters = 1},
    {"a mirror", play_mirror, .clusters = 2},
    {"a move", play_move, .clusters = 2},
};

/* ---- the run ---- */

void narrow_register(void)
{
    for (size_t i = 0; i < COUNT(scenes); i++)
        coverage_add_to(LAYOUT_NARROW, text("narrow: %s", scenes[i].name));
}

/* The scene follows from the number of the seed, so that each short series has all of them. */
void narrow_plan(struct prng *p, struct plan *plan)
{
    run.scene = &scenes[(world.setup->seed - 1) % COUNT(scenes)];
    run.rate = ONE_OF(p, 20, 20, 50, 150, 500) * 1000;
    run.queue_us = ONE_OF(p, 20, 200, 1000) * OS_MS;
    run.shared = one_in(p, 2);
    *plan = (struct plan){.layout = LAYOUT_NARROW,
                          .os = plan->os,
                          .clusters = run.scene->clusters,
                          .format = STATE_FORMAT_LATEST,
                          .election_ms = ONE_OF(p, 500, 500, 1000)};
    plan->members = plan->clusters == 1 && run.rate >= 150000 && one_in(p, 3) ? 5 : 3;
    /* The heartbeats of two followers would fill the slowest uplink, so its rate is that for each of them. */
    if (run.scene->play != play_burst)
        run.rate = MAX(run.rate, (uint64_t)SLOWEST_RATE * followers_on_a_link());
    plan->etcd = run.scene->of_etcd && one_in(p, 4);
    plan->tls = one_in(p, 4);
    plan->os.jitter_us = MIN(plan->os.jitter_us, 5000);
    plan->os.preempt_us = MIN(plan->os.preempt_us, 1000);
    plan->os.socket_bytes =
        (uint32_t)MAX(plan->os.socket_bytes, 2 * run.rate * run.queue_us / OS_S);
    tell("plan", "%s on %s of %" PRIu64 " kB/s with queues of %" PRIu64 " ms", run.scene->name,
         run.shared ? "uplinks" : "links", run.rate / 1000, run.queue_us / OS_MS);
}

void narrow_run(void)
{
    run.chance = random_stream("narrow", 0);
    if (run.scene->short_log)
        limits_shorten_log();
    limits_choose();
    operator_prepare();
    for (unsigned i = 0; i < world.plan.clusters; i++)
        cluster_found(world.plan.members);
    os_thread(budget_watch, nullptr);
    os_sleep(IDLE_S * OS_S);
    EACH_CLUSTER(c)
        run.leaders[c->number] = await_leader(c);
    narrow_write_flag(run.leaders[0]);
    os_sleep(OS_S);
    run.scene->play();
    narrow_quiet_end();
    check_leaders();
    reach(text("narrow: %s", run.scene->name));
    nodes_stop();
}

/*
 * Plans and runs the layout `load`, which demands throughput. Each seed plays one scene, in which a
 * noisy and a quiet client use a cluster with certain disks, links and processors. The service that
 * the clients must get follows from that hardware, and not from the code that serves them.
 *
 * The unit of time is the round, in which a write commits if nothing holds it back. Such a write
 * waits for the sync that has begun, and then takes a round trip and a sync of its own.
 */
#include <sys/param.h>

#include "lib/base/program.h"
#include "lib/check/nodes/fault/load_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum {
    SERVED_PERCENT = 50, /* the required share of what the bottleneck allows */
    WARM_UP_ROUNDS = 8,  /* the time that a window may need to grow */
    MEASURED_ROUNDS = 20,
    MEASURED_S = 4,
    /* A call of the quiet client, and the end of a lease, may take LATE_ROUNDS rounds plus
     * LATE_US. */
    LATE_ROUNDS = 6,
    LATE_US = 1000000,
    RANGE_DELETE_BYTES = 3 << 20, /* the most that one range delete adds to the write buffer */
    QUEUE_US = 50000,
    DECISION_S = 20, /* the time within which a leader hands over, if it does */
    SPELL_S = 45,    /* the same if all other members have been slow before */
    PAUSES = 3,
    TRANSFERS = 3,
    TICK_ROWS = 8,
    EXPIRING_PER_WRITE = 400,
    POLL_US = 50000,
};

/* The sizes of a scene, each of which is drawn from a range. A size that a scene leaves out is 0,
 * and limits nothing. */
enum size {
    CONNECTIONS, /* of the noisy client */
    BYTES,       /* of the values in each of its requests */
    THINK_MS,    /* between its requests */
    SYNC_MS,     /* on all members */
    TRIP_MS,     /* a round trip between any two members */
    LINK_KB,     /* per second, from each member to each other */
    FLUSH_KB,    /* per second, into kv.db */
    BUFFER_KB,   /* the write buffer */
    REQUEST_MS,  /* processor time for each request */
    QUOTA_MS,    /* processor time in each period */
    PAUSE_MS,    /* of all disks */
    SPELL_MS,    /* by which a slow disk of the leader prolongs its syncs */
    TICKS,       /* the ticks that are needed to end the leases that are due together */
    SIZES
};

static const char *const size_names[SIZES] = {
    "connections", "bytes",      "think_ms", "sync_ms",  "trip_ms",  "link_kB/s", "flush_kB/s",
    "buffer_kB",   "request_ms", "quota_ms", "pause_ms", "spell_ms", "ticks"};

static struct {
    uint64_t sizes[SIZES];
    struct prng chance;
    struct noise noise;
    struct node *leader; /* the member that must remain the leader */
    uint64_t leads_since;
    uint64_t excused_us; /* the time in which the scene has let nothing commit */
} run;

static uint64_t us_of(enum size size)
{
    return run.sizes[size] * OS_MS;
}

/* ---- disks, links and processors ---- */

static void set_sync(const struct node *n, uint64_t us)
{
    n->host->slow_until = OS_NEVER;
    n->host->slow_min_us = (uint32_t)(us - us / 10);
    n->host->slow_us = (uint32_t)(us / 10);
}

static void slow_down(void)
{
    EACH_NODE(from) {
        set_sync(from, us_of(SYNC_MS));
        from->host->quota_us = (uint32_t)us_of(QUOTA_MS);
        EACH_NODE(to) {
            from->host->delay_us[to->host->number] = (uint32_t)(us_of(TRIP_MS) / 2);
            if (run.sizes[LINK_KB] > 0 && from != to)
                from->host->links[to->host->number] =
                    os_link_new(run.sizes[LINK_KB] * 1000, QUEUE_US);
        }
    }
}

void load_flush(uint64_t bytes)
{
    if (run.sizes[FLUSH_KB] > 0)
        os_sleep(bytes * OS_MS / run.sizes[FLUSH_KB]);
}

void load_compute(void)
{
    if (run.sizes[REQUEST_MS] > 0)
        os_compute(us_of(REQUEST_MS));
}

/* ---- what they allow ---- */

static uint64_t round_us(bool forwarded)
{
    const uint64_t trip_us = us_of(TRIP_MS) + 2 * (uint64_t)world.plan.os.latency_us,
                   sync_us = us_of(SYNC_MS) + us_of(SPELL_MS) + world.plan.os.sync_us;
    return (forwarded ? 2 : 1) * trip_us + 2 * sync_us + 2 * (uint64_t)world.plan.os.latency_us;
}

/* Returns the processor's time for a request, with its share of the time that the quota withholds. */
static uint64_t request_us(void)
{
    return run.sizes[QUOTA_MS] > 0 ? us_of(REQUEST_MS) * OS_QUOTA_PERIOD_US / us_of(QUOTA_MS)
                                   : us_of(REQUEST_MS);
}

static uint64_t carrying_us(uint64_t bytes, enum size rate)
{
    return run.sizes[rate] > 0 ? bytes * OS_MS / run.sizes[rate] : 0;
}

/* Returns the time between two of the noisy client's requests at the bottleneck. */
static uint64_t interval_us(void)
{
    const struct noise *noise = &run.noise;
    const bool forwarded = noise->node != run.leader;
    const uint64_t commit_us = round_us(forwarded);
    /* A forwarded request needs two processors, which may have to wait for each other. */
    const uint64_t by_processor = (forwarded ? 2 : 1) * request_us();
    const uint64_t by_clients = (commit_us + noise->pause_us) / noise->connections,
                   by_buffer = noise->kind == NOISE_PREFIX_DELETES
                                   ? commit_us * RANGE_DELETE_BYTES / (run.sizes[BUFFER_KB] * 1000)
                                   : 0,
                   by_link = carrying_us(noise->bytes, LINK_KB),
                   by_flush = carrying_us(noise->bytes, FLUSH_KB);
    return MAX(MAX(MAX(by_clients, by_buffer), MAX(by_link, by_flush)), by_processor);
}

/* Returns the longest time that a call of the quiet client may take. A processor serves requests in
 * the order of their arrival, so a call may wait for all others in each of its rounds. */
static uint64_t late_us(void)
{
    return LATE_US + us_of(PAUSE_MS) +
           LATE_ROUNDS * (round_us(true) + run.noise.connections * request_us());
}

/* ---- the leader ---- */

static void note_leader(void)
{
    run.leader = signals_leader();
    run.leads_since = os_now();
}

static bool has_left(void)
{
    return run.leader->led_until != OS_NEVER || run.leader->led_from > run.leads_since;
}

static void keep_leader_for(uint64_t us)
{
    for (const uint64_t until = os_now() + us; os_now() < until && !has_left();)
        os_sleep(POLL_US);
    if (has_left())
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "%s has lost its office, although no other member would do better",
                 run.leader->host->name);
}

/* ---- the scenes ---- */

/* Plays a scene in which nothing changes. Memtables are flushed whole, so a scene with a slow flush
 * must last for several of them. */
static void play_steady(void)
{
    keep_leader_for(MAX(MAX(MEASURED_S * OS_S, MEASURED_ROUNDS * round_us(false)),
                        carrying_us(run.sizes[BUFFER_KB] * 1000, FLUSH_KB)));
}

static void play_busy(void)
{
    keep_leader_for(DECISION_S * OS_S);
}

static void play_pauses(void)
{
    for (int i = 0; i < PAUSES; i++) {
        tell("fault", "all disks pause");
        EACH_NODE(n)
            n->host->stall_until = os_now() + us_of(PAUSE_MS);
        run.excused_us += us_of(PAUSE_MS);
        keep_leader_for(late_us() + OS_S);
    }
}

static void play_transfers(void)
{
    for (int i = 0; i < TRANSFERS; i++) {
        const char *successor = signals_follower(&run.chance)->host->name;
        if (ctl(cluster_urls(world.clusters), "leader transfer %s", successor) != EXIT_DONE)
            violated(PROMISE_PROGRESS, ALL_KEYS, "the transfer to %s fails: %s", successor,
                     ctl_error());
        note_leader();
        keep_leader_for(OS_S);
    }
}

/* Slows the disk of each leader until that leader has handed over. The last one thus finds that all
 * other members have been slow before. */
static void play_spells(void)
{
    for (unsigned i = 0; i < world.plan.members; i++) {
        const uint64_t began = os_now();
        const struct node *slow = run.leader;
        tell("fault", "%s has a slow disk", slow->host->name);
        set_sync(slow, us_of(SYNC_MS) + us_of(SPELL_MS));
        for (; !has_left(); os_sleep(POLL_US))
            if (os_now() > began + SPELL_S * OS_S)
                violated(PROMISE_PROGRESS, ALL_KEYS,
                         "%s has had a slow disk for %d s beside healthy members, but still leads",
                         slow->host->name, SPELL_S);
        set_sync(slow, us_of(SYNC_MS));
        note_leader();
        keep_leader_for(MEASURED_S * OS_S);
    }
}

static void await_expiry(const char *prefix, uint64_t due)
{
    os_sleep_until(due);
    while (load_has_keys(run.leader, prefix) && os_now() <= due + late_us())
        os_sleep(POLL_US);
    if (os_now() > due + late_us())
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "a key below %s has outlasted its TTL by more than %" PRIu64 " ms", prefix,
                 late_us() / OS_MS);
    tell("run", "the keys below %s have ended after %" PRIu64 " of %" PRIu64 " ms", prefix,
         (os_now() - due) / OS_MS, late_us() / OS_MS);
}

/* Plays the scene in which the keys of a cache expire together, and a lock just after them. */
static void play_expiry(void)
{
    const unsigned keys = (unsigned)run.sizes[TICKS] * TICK_ROWS;
    const uint64_t due = os_now() + late_us() + keys / EXPIRING_PER_WRITE * 2 * round_us(false);
    for (unsigned first = 0; first < keys; first += EXPIRING_PER_WRITE)
        load_write_expiring(run.leader, "cache/", first, MIN(keys - first, EXPIRING_PER_WRITE),
                            due);
    load_write_expiring(run.leader, "lock/", 0, 1, due + round_us(false));
    await_expiry("lock/", due + round_us(false));
    await_expiry("cache/", due);
}

// clang-format off
static const struct scene {
    const char *name;
    void (*play)(void);
    enum noise_kind noise;
    struct {
        uint32_t least, most;
    } sizes[SIZES];
} scenes[] = {
    {"a bulk load beyond the flush", play_steady, NOISE_BATCHES,
     {[CONNECTIONS] = {4, 8}, [BYTES] = {16000, 32000}, [SYNC_MS] = {2, 10},
      [FLUSH_KB] = {150, 250}, [BUFFER_KB] = {1500, 2000}}},
    {"prefix deletes", play_steady, NOISE_PREFIX_DELETES,
     {[CONNECTIONS] = {24, 64}, [SYNC_MS] = {20, 50}, [BUFFER_KB] = {20000, 40000}}},
    {"slow disks", play_steady, NOISE_PUTS,
     {[CONNECTIONS] = {24, 48}, [BYTES] = {10000, 40000}, [SYNC_MS] = {100, 200}}},
    {"pauses of all disks", play_pauses, NOISE_PUTS,
     {[CONNECTIONS] = {4, 16}, [BYTES] = {100, 3000}, [THINK_MS] = {100, 200}, [SYNC_MS] = {1, 10},
      [PAUSE_MS] = {800, 2500}}},
    {"a limit on all processors", play_busy, NOISE_PUTS,
     {[CONNECTIONS] = {16, 32}, [BYTES] = {100, 1000}, [REQUEST_MS] = {1, 1}, [QUOTA_MS] = {4, 8}}},
    {"leases that end together", play_expiry, NOISE_PUTS,
     {[CONNECTIONS] = {1, 4}, [BYTES] = {100, 1000}, [TRIP_MS] = {60, 100}, [TICKS] = {100, 200}}},
    {"far links", play_steady, NOISE_PUTS,
     {[CONNECTIONS] = {16, 32}, [BYTES] = {10000, 40000}, [TRIP_MS] = {80, 200}}},
    {"slow disks in turn", play_spells, NOISE_PUTS,
     {[CONNECTIONS] = {1, 3}, [BYTES] = {100, 1000}, [THINK_MS] = {100, 200}, [SPELL_MS] = {100, 130}}},
    {"planned hand-overs", play_transfers, NOISE_PUTS,
     {[CONNECTIONS] = {8, 16}, [BYTES] = {100, 3000}, [SYNC_MS] = {10, 30}, [TRIP_MS] = {10, 30}}},
    {"costly requests", play_busy, NOISE_PUTS,
     {[CONNECTIONS] = {6, 12}, [BYTES] = {100, 1000}, [REQUEST_MS] = {15, 25}}},
    {"many small writes", play_steady, NOISE_PUTS,
     {[CONNECTIONS] = {64, 128}, [BYTES] = {10, 1000}, [SYNC_MS] = {30, 100}, [TRIP_MS] = {0, 80}}},
    {"links that are far and narrow", play_steady, NOISE_PUTS,
     {[CONNECTIONS] = {16, 32}, [BYTES] = {10000, 20000}, [SYNC_MS] = {0, 50}, [TRIP_MS] = {60, 120},
      [LINK_KB] = {400, 1000}}},
    {"a cache", play_steady, NOISE_CACHE,
     {[CONNECTIONS] = {4, 8}, [BYTES] = {500, 1000}, [SYNC_MS] = {10, 30}, [TRIP_MS] = {40, 80}}},
    {"very slow disks", play_steady, NOISE_PUTS,
     {[CONNECTIONS] = {8, 16}, [BYTES] = {100, 10000}, [SYNC_MS] = {400, 600}}},
};
// clang-format on

/* ---- the run ---- */

/* Returns the scene of this run. It follows from the number of the seed, so that each short series
 * of seeds has all scenes. */
static const struct scene *scene(void)
{
    return &scenes[(world.setup->seed - 1) % COUNT(scenes)];
}

void load_register(void)
{
    for (size_t i = 0; i < COUNT(scenes); i++)
        coverage_add_to(LAYOUT_LOAD, text("load: %s", scenes[i].name));
}

/* Draws the plan of the layout. The simulated system itself is quick, so that only the scene makes
 * anything slow. */
void load_plan(struct prng *p, struct plan *plan)
{
    const char *shown = "";
    *plan = (struct plan){.layout = LAYOUT_LOAD,
                          .os = {.seed = plan->os.seed,
                                 .wake_us = MIN(plan->os.wake_us, 50),
                                 .work_us = 1,
                                 .latency_us = MIN(plan->os.latency_us, 300),
                                 .socket_bytes = 4 << 20,
                                 .sync_us = MIN(plan->os.sync_us, 2000)},
                          .clusters = 1,
                          .format = STATE_FORMAT_LATEST,
                          .election_ms = 500,
                          .without_zones = true};
    plan->members = one_in(p, 6) ? 5 : 3;
    plan->etcd = one_in(p, 4);
    plan->format = !plan->etcd && one_in(p, 4) ? STATE_FORMAT_6 : plan->format;
    for (enum size s = 0; s < SIZES; s++) {
        run.sizes[s] = between(p, scene()->sizes[s].least, scene()->sizes[s].most);
        if (run.sizes[s] > 0)
            shown = text("%s %s=%" PRIu64, shown, size_names[s], run.sizes[s]);
    }
    tell("plan", "%s%s:%s", scene()->name, plan->etcd ? " under raftkv-etcd" : "", shown);
}

static const struct node *any_member(void)
{
    return one_in(&run.chance, 2) ? run.leader : signals_follower(&run.chance);
}

static void start_clients(void)
{
    run.noise = (struct noise){scene()->noise, any_member(), (unsigned)run.sizes[CONNECTIONS],
                               run.sizes[BYTES], us_of(THINK_MS)};
    const struct node *quiet = any_member();
    tell("run", "%s leads; the noisy client uses %s, and the quiet one %s", run.leader->host->name,
         run.noise.node->host->name, quiet->host->name);
    load_clients_begin(&run.noise, quiet, late_us());
}

static void measure(void)
{
    const uint64_t began = os_now(), before = load_served(), each_us = interval_us();
    scene()->play();
    const uint64_t served = load_served() - before, took_us = os_now() - began - run.excused_us;
    tell("run", "the noisy client has been served %" PRIu64 " of %" PRIu64 " times", served,
         took_us / each_us);
    if (served < took_us / each_us * SERVED_PERCENT / 100)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "the cluster could serve %" PRIu64 " requests in %" PRIu64
                 " ms, but serves only %" PRIu64,
                 took_us / each_us, took_us / OS_MS, served);
}

void load_run(void)
{
    run.chance = random_stream("load", 0);
    if (run.sizes[BUFFER_KB] > 0)
        limits_set("write_buffer_bytes", run.sizes[BUFFER_KB] * 1000);
    if (run.sizes[TICKS] > 0)
        limits_set("tick_rows_max", TICK_ROWS);
    limits_choose();
    cluster_found(world.plan.members);
    os_thread(budget_watch, nullptr);
    narrow_write_flag(signals_leader());
    os_sleep(OS_S);
    note_leader();
    slow_down();
    start_clients();
    keep_leader_for(OS_S + WARM_UP_ROUNDS * round_us(true));
    measure();
    load_clients_end();
    keep_leader_for(0);
    reach(text("load: %s", scene()->name));
    run.sizes[FLUSH_KB] = 0; /* the time for a stop assumes quick machines */
    EACH_NODE(n)
        n->host->slow_until = n->host->quota_us = 0;
    nodes_stop();
}

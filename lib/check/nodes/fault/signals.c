/* Plans and runs the layout `signals`. Each seed plays one scene on one cluster. */
#include <sys/param.h>

#include "lib/check/nodes/fault/signals_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum { SETTLE_S = 3, POLL_US = 50000 };

static const struct scene {
    const char *name;
    void (*play)(struct prng *p);
    unsigned members; /* 0: three or five */
    bool zones, keeps_slow_leader;
} scenes[] = {
    {"a restart with a backlog", signals_play_backlog, .members = 3},
    {"a leader with a slow disk", signals_play_slow_disk, .members = 0},
    {"a broken link among three", signals_play_broken_links, .members = 3},
    {"restarts", signals_play_restarts, .members = 3},
    {"a member that falls behind", signals_play_lag, .members = 3},
    {"broken links among five", signals_play_broken_links, .members = 5},
    {"a leader with slow links", signals_play_slow_links, .members = 0},
    {"a leader with a slow processor", signals_play_slow_processor, .members = 0},
    {"a leader whose large packets are dropped", signals_play_dropped_packets, .members = 0},
    {"a slow leader that must stay", signals_play_kept_leader, .keeps_slow_leader = true},
    {"a fault in the preferred zone", signals_play_faulty_zone, 3, .zones = true},
    {"a distant preferred zone", signals_play_distant_zone, 3, .zones = true},
    {"equally slow members", signals_play_all_slow, .members = 0},
    {"a distant leader with large writes", signals_play_distant_under_load, .members = 0},
    {"a leader with a narrow uplink", signals_play_narrow_uplink, .members = 0},
    {"disks that pause together", signals_play_shared_pauses, .members = 0},
    {"a disk that is slow in each leader", signals_play_slow_in_office, .members = 3},
};

/* The scene follows from the number of the seed, so that each short series has all of them. */
static const struct scene *scene(void)
{
    return &scenes[(world.setup->seed - 1) % COUNT(scenes)];
}

void signals_register(void)
{
    for (size_t i = 0; i < COUNT(scenes); i++)
        coverage_add_to(LAYOUT_SIGNALS, text("signals: %s", scenes[i].name));
}

/* The system itself is quick, so that only the scene makes anything slow. A real one does not split small packets off a write. */
void signals_plan(struct prng *p, struct plan *plan)
{
    const struct scene *s = scene();
    *plan = (struct plan){.layout = LAYOUT_SIGNALS,
                          .os = plan->os,
                          .clusters = 1,
                          .format = STATE_FORMAT_LATEST,
                          .election_ms = one_in(p, 3) ? 1000 : 500,
                          .without_zones = !s->zones,
                          .keeps_slow_leader = s->keeps_slow_leader};
    plan->members = s->members > 0 ? s->members : one_in(p, 4) ? 5 : 3;
    plan->etcd = !s->zones && one_in(p, 4);
    plan->tls = one_in(p, 5);
    plan->os.latency_us = MIN(plan->os.latency_us, 2000);
    plan->os.jitter_us = MIN(plan->os.jitter_us, 5000);
    plan->os.preempt_us = MIN(plan->os.preempt_us, 1000);
    plan->os.sync_us = MIN(plan->os.sync_us, 5000);
    plan->os.split_percent = 0;
    tell("plan", "%s, with an election timeout of %" PRIu64 " ms", s->name, plan->election_ms);
}

struct node *signals_leader(void)
{
    for (const uint64_t began = os_now(); os_now() < patience_from(began); os_sleep(POLL_US)) {
        struct node *leader = nullptr;
        unsigned count = 0;
        EACH_NODE(n)
            if (n->led_until == OS_NEVER) {
                leader = n;
                count++;
            }
        if (count == 1)
            return leader;
    }
    violated(PROMISE_PROGRESS, ALL_KEYS, "the cluster has no leader");
}

struct node *signals_follower(struct prng *p)
{
    const uint64_t leader = (uint64_t)(signals_leader() - world.nodes);
    return &world.nodes[(leader + between(p, 1, world.node_count - 1)) % world.node_count];
}

void signals_run(void)
{
    struct prng chance = random_stream("signals", 0);
    limits_choose();
    operator_prepare();
    cluster_found(world.plan.members);
    os_thread(budget_watch, nullptr);
    narrow_write_flag(signals_leader());
    signals_writers_begin();
    os_sleep(SETTLE_S * OS_S);
    scene()->play(&chance);
    signals_writers_end();
    reach(text("signals: %s", scene()->name));
    nodes_stop();
}

/* The faults of machines and networks. Each ends by itself, so that progress can be required afterwards. */
#include "lib/check/nodes/operator/operator_internal.h"

enum { SILENT_TIMEOUTS = 4, QUARANTINE_POLL_US = 100000 };
/* The last items are power losses that wait for the renames of one situation each. */
enum { ITEM_RENAMES = ITEM_FAULTS + FAULTS_MAX - AIMS_WITH_RENAME, RENAME_LOSSES = 3 };
/* A leader counts on the space of a member until that has been silent for 20 election timeouts. */
enum { LASTING_TIMEOUTS = 15, RETURN_TIMEOUTS = 3 };
enum { DEPOSING_KINDS = 3 }; /* the first rows of `kinds`, which the power loss follows */

struct fault {
    struct prng prng;
    struct node *node;
    uint64_t until;
    enum damage_kind damage;
};

static void cut(struct os_host *from, const struct os_host *to, uint64_t until)
{
    if (until > from->cut_until[to->number])
        from->cut_until[to->number] = until;
}

/* Until the followers miss their leader, they fail at once, so a renewal is repeated many times. */
static void crash(struct fault *f)
{
    node_kill(f->node, f->until);
    if (f->node == f->node->cluster->first_to_apply)
        scripted_clients_renew(&f->prng, f->node->cluster);
}

static void crash_all(struct fault *f)
{
    EACH_NODE(n)
        if (n->cluster == f->node->cluster && node_runs(n))
            node_kill(n, between(&f->prng, os_now(), f->until));
}

static void lose_power(struct fault *f)
{
    if (!f->node->process)
        return;
    if (node_runs(f->node))
        f->node->restart_at = f->until;
    node_disturb(f->node, f->until);
    if (damage_of(f->node)->present) /* it would take raft.db-end too; see raftkv-limits(7) */
        os_disk_write_back(f->node->host);
    damage_of(f->node)->lost_power = true;
    os_power_loss(f->node->process, f->until);
}

static void all_lose_power(struct fault *f)
{
    const struct cluster *c = f->node->cluster;
    for (f->node = world.nodes; f->node < world.nodes + world.node_count; f->node++)
        if (f->node->cluster == c)
            lose_power(f);
}

static void stop(struct fault *f)
{
    node_stop(f->node, f->until);
}

static void shut_down(struct fault *f)
{
    struct os_process *process = f->node->process;
    stop(f);
    if (os_wait(process, f->until) == OS_RUNNING || f->node->process == process)
        lose_power(f);
}

static void pause_node(struct fault *f)
{
    node_disturb(f->node, f->until);
    if (os_now() < f->node->host->full_until)
        f->node->paused_full_until = f->until;
    os_pause(f->node->process, f->until);
}

static void isolate(struct fault *f)
{
    EACH_NODE(n) {
        cut(f->node->host, n->host, f->until);
        cut(n->host, f->node->host, f->until);
    }
}

static void cut_some(struct fault *f)
{
    EACH_NODE(from)
        EACH_NODE(to)
            if ((from == f->node || to == f->node) && one_in(&f->prng, 3))
                cut(from->host, to->host, f->until);
}

static void cut_site(struct fault *f)
{
    EACH_NODE(from)
        EACH_NODE(to)
            if ((from->cluster == f->node->cluster) != (to->cluster == f->node->cluster))
                cut(from->host, to->host, f->until);
}

static void reset(struct fault *f)
{
    os_reset_connections(f->node->process, (unsigned)between(&f->prng, 1, 3));
}

static void lose_replies(struct fault *f)
{
    EACH_NODE(n)
        if (n->cluster == f->node->cluster)
            n->loses_replies_until = f->until;
}

/* A follower repeats a forwarded write only if it finds a new leader while the connection to the old one lasts. */
static void silence_leader(struct fault *f)
{
    f->until += SILENT_TIMEOUTS * world.plan.election_ms * OS_MS;
    f->node->cluster->silences_until = f->until;
    scripted_clients_write(&f->prng, f->node->cluster, (f->until - os_now()) / OS_MS);
}

void faults_follow_write(const struct node *n)
{
    struct cluster *c = n->cluster;
    if (os_now() < n->loses_replies_until)
        os_reset_connections(n->process, 2);
    if (os_now() < c->silences_until)
        isolate(&(struct fault){.node = c->first_to_apply, .until = c->silences_until});
    c->silences_until = 0;
}

static void slow_disk(struct fault *f)
{
    f->node->host->slow_us = (uint32_t)ONE_OF(&f->prng, 30000, 300000);
    f->node->host->slow_until = f->until;
}

static void stall_disk(struct fault *f)
{
    f->node->host->stall_until = f->until;
}

static void fill_disk(struct fault *f)
{
    struct os_host *h = f->node->host;
    os_disk_limit(h, os_disk_used(h) + ONE_OF(&f->prng, 0, 1 << 20, 60 << 20), f->until);
}

static void fail_sync(struct fault *f)
{
    f->node->host->sync_fails = true;
}

static void shift_clock(struct fault *f)
{
    f->node->host->wall_shift_ms = (int64_t)between(&f->prng, 0, WALL_SHIFT_MS);
    world.clock_jumped = true;
}

/* Another node's isolation may leave the spares without a leader, and that time must not count. */
static bool lose_machine(struct fault *f)
{
    if (!healing_lose_machine(f->node))
        return false;
    if (one_in(&f->prng, 2)) {
        f->node = node_among(&f->prng, f->node->cluster);
        f->until += world.plan.spare_ms * OS_MS;
        isolate(f);
    }
    return true;
}

/* A quarantine ends within seconds, so chance alone would rarely let another member need a state meanwhile. */
static bool diverge(struct fault *f)
{
    const struct damage *d = damage_of(f->node);
    const uint64_t duration = f->until - os_now();
    if (!healing_diverge(f->node))
        return false;
    if (one_in(&f->prng, 4))
        return true;
    while (!d->quarantined && os_now() < world.began + world.plan.duration)
        os_sleep(QUARANTINE_POLL_US);
    f->until = os_now() + duration;
    damage_strike_states(&f->prng, f->node, f->until);
    return true;
}

static bool try_damage(struct fault *f)
{
    switch (f->damage) {
    case DAMAGE_STATES: return damage_strike_states(&f->prng, f->node, f->until);
    case DAMAGE_OLD_ENTRIES:
        f->until += OS_S; /* for an orderly stop */
        return damage_strike_old_entries(&f->prng, f->node, f->until);
    case DAMAGE_DIVERGENCE: return diverge(f);
    case DAMAGE_MACHINE: return lose_machine(f);
    default: return damage_strike(&f->prng, f->node, f->damage, f->until);
    }
}

/* A cluster that cannot spare the node gets a crash instead. */
static void damage(struct fault *f)
{
    if (!try_damage(f)) {
        f->damage = DAMAGE_NONE;
        if (node_runs(f->node))
            crash(f);
    }
}

static const struct fault_kind {
    const char *name;
    unsigned weight;
    void (*begin)(struct fault *f);
    bool needs_power_loss;
    enum damage_kind damage;
} kinds[] = {
    {"crash", 4, crash, false, DAMAGE_NONE},
    {"pause", 4, pause_node, false, DAMAGE_NONE},
    {"isolation", 4, isolate, false, DAMAGE_NONE},
    {"power loss", 3, lose_power, true, DAMAGE_NONE},
    {"crash of the whole cluster", 1, crash_all, false, DAMAGE_NONE},
    {"power loss of the whole cluster", 1, all_lose_power, true, DAMAGE_NONE},
    {"orderly stop", 3, stop, false, DAMAGE_NONE},
    {"power loss after a stop", 1, shut_down, true, DAMAGE_NONE},
    {"cut of some links", 3, cut_some, false, DAMAGE_NONE},
    {"cut between clusters", 2, cut_site, false, DAMAGE_NONE},
    {"reset of connections", 4, reset, false, DAMAGE_NONE},
    {"loss of replies", 3, lose_replies, false, DAMAGE_NONE},
    {"isolation before a reply", 3, silence_leader, false, DAMAGE_NONE},
    {"slow disk", 2, slow_disk, false, DAMAGE_NONE},
    {"stalled disk", 2, stall_disk, false, DAMAGE_NONE},
    {"full disk", 2, fill_disk, false, DAMAGE_NONE},
    {"failing sync", 1, fail_sync, false, DAMAGE_NONE},
    {"jump of the wall clock", 1, shift_clock, false, DAMAGE_NONE},
    {"flipped bit", 3, damage, false, DAMAGE_BIT},
    {"lost write of a sector", 2, damage, false, DAMAGE_LOST},
    {"zeroed sector", 1, damage, false, DAMAGE_ZEROS},
    {"misdirected sector", 2, damage, false, DAMAGE_MISDIRECTED},
    {"cut file", 2, damage, false, DAMAGE_CUT},
    {"deleted file", 2, damage, false, DAMAGE_DELETED},
    {"wipe", 1, damage, false, DAMAGE_WIPE},
    {"unreadable sector", 3, damage, false, DAMAGE_UNREADABLE},
    {"damage to old entries", 2, damage, false, DAMAGE_OLD_ENTRIES},
    {"damage to most states", 1, damage, false, DAMAGE_STATES},
    {"divergence", 1, damage, false, DAMAGE_DIVERGENCE},
    {"lost machine", 1, damage, false, DAMAGE_MACHINE},
};

void faults_register(void)
{
    for (size_t i = 0; i < COUNT(kinds); i++)
        coverage_add_to(kinds[i].damage > DAMAGE_WIPE ? LAYOUT_HEALING : LAYOUT_ANY,
                        text("fault: %s", kinds[i].name));
    healing_register();
    damage_register();
    remedies_register();
}

static const struct fault_kind *draw_kind(struct prng *p)
{
    const struct fault_kind *chosen = kinds;
    unsigned sum = 0;
    for (const struct fault_kind *k = kinds; k < kinds + COUNT(kinds); k++) {
        bool impossible =
            (k->needs_power_loss && !world.plan.os.power_fails) ||
            (k->begin == silence_leader && !plan_has_model()) ||
            (k->damage && !plan_has_damage(&world.plan)) ||
            (k->damage > DAMAGE_WIPE && (!world.plan.unattended || world.plan.clusters > 1)) ||
            (k->damage == DAMAGE_MACHINE && world.plan.spares == 0) ||
            (k->begin == fill_disk && world.plan.layout == LAYOUT_SPACE);
        unsigned weight = impossible ? 0 : weight_of(k->name, k->weight);
        if (weight > 0 && prng_below(p, sum += weight) < weight)
            chosen = k;
    }
    return chosen;
}

/* ---- when and where ---- */

static unsigned pending; /* the faults that have not ended */
static uint64_t longest_outage;

/* A member needs some time to be heard again, so faults that follow each other closely count as one. */
static void note_outage(uint64_t until)
{
    static uint64_t began, ends;
    began = os_now() > ends + RETURN_TIMEOUTS * world.plan.election_ms * OS_MS ? os_now() : began;
    ends = until > ends ? until : ends;
    longest_outage = ends - began > longest_outage ? ends - began : longest_outage;
}

bool faults_have_lasted(void)
{
    EACH_NODE(n)
        if (damage_of(n)->exits > 0 || (world.plan.unattended && damage_of(n)->id != 0) ||
            damage_of(n)->wipes > 0)
            return true; /* it stays away until it is repaired */
    return longest_outage >= LASTING_TIMEOUTS * world.plan.election_ms * OS_MS;
}

static struct node *draw_victim(struct prng *p)
{
    struct node *victim = nullptr;
    unsigned count = 0;
    EACH_NODE(n)
        if (!n->retired && one_in(p, ++count))
            victim = n;
    return victim && one_in(p, 2) && victim->cluster->first_to_apply
               ? victim->cluster->first_to_apply
               : victim;
}

static void begin(struct fault *f, const struct fault_kind *kind, uint64_t duration, unsigned item)
{
    if (!f->node || !node_runs(f->node))
        return;
    f->until = os_now() + duration;
    tell("fault", "%s at %s for %" PRIu64 " ms (item %u)", kind->name, f->node->host->name,
         duration / OS_MS, item);
    world.result->faults++;
    f->damage = kind->damage;
    kind->begin(f);
    if (f->damage == kind->damage)
        reach(text("fault: %s", kind->name));
    if (kind->begin != fill_disk)
        note_outage(f->until);
    os_sleep_until(f->until);
}

static void strike(struct fault *f, unsigned item)
{
    const struct plan *plan = &world.plan;
    struct prng *p = &f->prng;
    const struct fault_kind *kind = draw_kind(p);
    uint64_t longest_ms = ONE_OF(p, 100, 1000, 3000, 7000),
             duration = between(p, 1, longest_ms * OS_MS);
    bool early = plan->layout == LAYOUT_CONVERSION || plan->layout == LAYOUT_FORMATS,
         aimed = one_in(p, plan->clusters > 1 || early ? 2 : 3);
    if (aimed && !kind->damage && one_in(p, 2)) { /* another leader must continue the step */
        kind = &kinds[prng_below(p, DEPOSING_KINDS + plan->os.power_fails)];
        duration += 2 * plan->election_ms * OS_MS;
    }
    uint64_t delay = prng_below(p, plan->duration);
    os_sleep(aimed && early ? 0 : delay);
    f->node = aimed ? aims_await_any(p, world.began + plan->duration) : draw_victim(p);
    begin(f, kind, duration, item);
}

/* A missing sync of a directory does harm only for a few syncs, so these losses are short and are repeated. */
static void strike_renames(struct fault *f, unsigned item)
{
    for (int i = 0; i < RENAME_LOSSES; i++) {
        f->node = aims_await_rename(&f->prng, (enum aim)(item - ITEM_RENAMES),
                                    world.began + world.plan.duration);
        begin(f, &kinds[DEPOSING_KINDS], between(&f->prng, 1, 100 * OS_MS), item);
    }
}

static void run_item(void *argument)
{
    unsigned item = *(const unsigned *)argument;
    struct fault f = {.prng = random_stream("fault", item)};
    if (item < ITEM_RENAMES)
        strike(&f, item);
    else
        strike_renames(&f, item);
    pending--;
    os_notify(&pending);
}

static void faults_run(void *)
{
    static unsigned items[FAULTS_MAX];
    const struct plan *plan = &world.plan;
    for (unsigned i = 0; i < FAULTS_MAX; i++) {
        items[i] = ITEM_FAULTS + i;
        bool planned =
            items[i] < ITEM_RENAMES ? i < plan->faults : plan->faults > 0 && plan->os.power_fails;
        if (planned && item_runs(items[i])) {
            pending++;
            os_thread(run_item, &items[i]);
        }
    }
    while (pending > 0)
        os_await(&pending, OS_NEVER);
    EACH_NODE(n)
        n->host->sync_fails = false;
    world.healed_at = os_now();
    thread_ends();
}

void faults_start(void)
{
    world.began = os_now();
    world.healed_at = OS_NEVER;
    world.busy++;
    os_thread(faults_run, nullptr);
}

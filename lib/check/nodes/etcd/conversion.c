/*
 * Starts raftkv-etcd on the directories that an etcd has left, while faults strike. The cluster must open with the
 * state of one log that has every write which etcd may have acknowledged. That state is the first commit, from which
 * the run continues like any other.
 */
#include <string.h>

#include "lib/check/nodes/etcd/conversion_internal.h"
#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/mirror/mirror_page.h"
#include "lib/member/member.h"

enum { PAUSE_MS = 600, RETURN_MS = 50, LOSS_S = 20, HISTORY_READS = 12, DRIFT_PERCENT = 1 };

#define CHANGED_MEMBERS "conversion: etcd's log changes the members"
#define LONE_CHOOSER                                                                               \
    "conversion: a leader whose log lacks writes loses the others before it chooses"

/* A leader that has yet to choose a log, and must not take its own. */
static const struct node *chooser;
static const struct node *copier; /* the leader that has taken the last step of the copy */
static uint64_t copied_at;        /* the time of that step */
static struct digest chosen;      /* the last term and index of the log that is being copied */
static struct etcd_state converted;

static const struct {
    const char *event, *situation;
} logged[] = {
    {" log of etcd chosen ", "conversion: a log is chosen"},
    {" conversion abandoned ", "conversion: it begins again"},
    {" cluster formed ", "conversion: a member founds the cluster"},
};

void conversion_register(void)
{
    for (size_t i = 0; i < COUNT(logged); i++)
        coverage_add_to(LAYOUT_CONVERSION, logged[i].situation);
    coverage_add_to(LAYOUT_CONVERSION, "conversion: another leader continues the copy");
    coverage_add_to(LAYOUT_CONVERSION, "conversion: a log lacks acknowledged writes");
    coverage_add_to(LAYOUT_CONVERSION, "conversion: a member is lost");
    coverage_add_to(LAYOUT_CONVERSION, CHANGED_MEMBERS);
    coverage_add_to(LAYOUT_CONVERSION, LONE_CHOOSER);
    coverage_add_to(LAYOUT_CONVERSION, "conversion: a lease of etcd expires with its keys");
}

/* ---- the steps, at which faults strike ---- */

void conversion_logged(struct node *n, const char *line)
{
    for (size_t i = 0; i < COUNT(logged); i++) {
        if (strstr(line, logged[i].event)) {
            reach(logged[i].situation);
            truth_step(n, AIM_CONVERSION);
        }
    }
}

/* The entry that opens the cluster ends the mirror, so its partner is read before. */
void conversion_applies(struct state *s)
{
    struct mirror mirror;
    struct err err;
    if (world.clusters[0].commit_count > 0 || state_header(s)->mirror_role != MIRROR_STANDBY)
        return;
    os_unbilled_begin();
    if (state_mirror(s, &mirror, &err) != 0)
        member_fatal(nullptr, &err);
    os_unbilled_end();
    chosen = mirror.side.partner;
}

void conversion_applied(struct node *n, const struct state_header *after)
{
    static uint64_t revision;
    if (revision == 0 && after->mirror_revision == 0 && n->led_until == OS_NEVER &&
        !etcd_log_is_complete(etcd_log_of((unsigned)(n - world.nodes)))) {
        chooser = n;
        os_notify_supervisor(&chooser);
    }
    if (after->mirror_revision <= revision || n->led_until != OS_NEVER)
        return;
    if (after->mirror_revision > 2 && copier != n)
        reach("conversion: another leader continues the copy");
    revision = after->mirror_revision;
    copier = revision > 1 ? n : nullptr; /* the first step only chooses the log */
    copied_at = after->stage == STAGE_OPEN ? copied_at : os_now();
    truth_step(n, AIM_CONVERSION);
}

/* ---- the converted state ---- */

void conversion_opens(const struct commit *x, const struct change *rows[KEYS])
{
    const struct etcd_log *log = nullptr;
    for (unsigned i = 0; i < world.plan.members; i++) {
        const struct etcd_log *l = etcd_log_of(i);
        if (etcd_log_last_term(l) == chosen.hi && ETCD_SNAPSHOT_INDEX + l->count == chosen.lo)
            log = l;
    }
    if (!log || !etcd_log_is_complete(log))
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "the cluster opens with etcd's log up to entry %" PRIu64 " of term %" PRIu64
                 ", which %s",
                 chosen.lo, chosen.hi, log ? "lacks acknowledged writes" : "no member has");
    converted = etcd_log_replay(log, log->count, x);
    users_inherit(&converted.users);
    EACH_KEY(k, ALL_KEYS) {
        rows[k] = converted.rows[k];
        hear_version(k, rows[k] ? rows[k]->version : 0);
    }
}

static void check_members(const struct membership *m)
{
    bool same = m->configuration.count == world.plan.members;
    for (unsigned i = 0; same && i < world.plan.members; i++) {
        const struct member_address *a = truth_place_of(&world.nodes[i], m);
        same = a && raft_configuration_is_voter(&m->configuration, a->id);
    }
    if (!same)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "the cluster opens with other voters than etcd had");
    if (etcd_logs_change_members())
        reach(CHANGED_MEMBERS);
}

static void check_opening(const struct commit *x)
{
    size_t leases = 0;
    check_members(x->after->members);
    if ((revisions_are_dense(x) ? x->version != converted.revision
                                : x->version <= converted.revision) ||
        x->after->compaction != converted.compacted)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "the cluster opens at revision %" PRIu64 ", compacted at %" PRIu64
                 ", but etcd had %" PRIu64 " and %" PRIu64,
                 x->version, x->after->compaction, converted.revision, converted.compacted);
    for (uint64_t i = 0; i < ETCD_LEASES; i++) {
        const struct lease *l = snapshot_lease(x->after, ETCD_FIRST_LEASE + i);
        if ((l ? l->ttl_ms : 0) != converted.ttl_s[i] * 1000)
            violated(PROMISE_FENCES, ALL_KEYS,
                     "the cluster opens with a TTL of %" PRIu64 " ms for lease %" PRIu64
                     ", but etcd had %" PRIu64 " s",
                     l ? l->ttl_ms : 0, ETCD_FIRST_LEASE + i, converted.ttl_s[i]);
        hear_lease(l ? l->id : 0);
        leases += l != nullptr;
    }
    if (x->after->lease_count != leases)
        violated(PROMISE_FENCES, ALL_KEYS, "the cluster opens with a lease that etcd never had");
}

/* Each lease begins its TTL again with the entry that opens the cluster, which is made after the last page. */
void conversion_follow(const struct commit *x)
{
    if (x == x->cluster->commits[0])
        check_opening(x);
    for (uint64_t id = ETCD_FIRST_LEASE; id < ETCD_FIRST_LEASE + ETCD_LEASES; id++) {
        const struct lease *l = snapshot_lease(x->before, id);
        if (!l || x->op != COMMAND_TICK || snapshot_lease(x->after, id))
            continue;
        if (x->applied_at < copied_at + l->ttl_ms * OS_MS * (100 - DRIFT_PERCENT) / 100)
            violated(PROMISE_FENCES, x->changed ? x->changed : ALL_KEYS,
                     "etcd's lease %" PRIu64 " of %" PRIu64 " ms has ended %" PRIu64
                     " ms after the conversion",
                     id, l->ttl_ms, (x->applied_at - copied_at) / OS_MS);
        if (x->changed)
            reach("conversion: a lease of etcd expires with its keys");
    }
}

/* ---- calls ---- */

static void read_revision(struct client *c, struct node *n, uint64_t revision)
{
    struct call *call = call_new(c, kind_named("etcd range"));
    call->request = json_pack("{s:s,s:s}", "key", key_name(0), "range_end", "e");
    if (revision > 0)
        set_number(call->request, "revision", revision);
    call->stale = one_in(&c->prng, 2);
    set_flag(call->request, "serializable", call->stale);
    call->keys = ALL_KEYS;
    call->node = n;
    call_attempt(c, call);
}

void conversion_read_history(struct client *c)
{
    uint64_t first = converted.compacted > 1 ? converted.compacted - 1 : 1;
    for (int i = 0; i < HISTORY_READS; i++)
        read_revision(c, node_among(&c->prng, nullptr),
                      between(&c->prng, first, converted.revision));
}

/* The other clients keep to members that have served. No member may answer before the cluster has opened. */
static void ask_early(void *)
{
    static struct client c;
    client_init(&c, "early");
    for (uint64_t until = os_now() + world.plan.duration; os_now() < until;) {
        struct node *n = &world.nodes[prng_below(&c.prng, world.plan.members)];
        if (!node_has_served(n))
            read_revision(&c, n, 0);
        os_sleep(prng_below(&c.prng, PAUSE_MS * OS_MS));
    }
    stream_close(&c.stream);
    thread_ends();
}

/* ---- the start ---- */

/* The operator removes it later. */
static void lose_member(void *cluster)
{
    const struct cluster *c = cluster;
    struct prng p = random_stream("loss", 0);
    struct node *n;
    bool while_copying = !one_in(&p, 4);
    uint64_t until = os_now() + LOSS_S * OS_S;
    while ((n = truth_await_step(until)) != nullptr && c->commit_count == 0 &&
           ((while_copying && n != copier) || one_in(&p, 2)))
        continue;
    if (n && c->commit_count == 0) {
        tell("fault", "%s is lost for good", n->host->name);
        reach("conversion: a member is lost");
        node_retire(n);
    } else {
        damage_expect_departures(c, -1);
    }
    thread_ends();
}

/* The others return so soon that the leader keeps its office, and can commit what it has proposed without them. */
static void kill_others(void *)
{
    if (os_await(&chooser, os_now() + world.plan.duration)) {
        tell("fault", "all but %s are killed", chooser->host->name);
        reach(LONE_CHOOSER);
        EACH_NODE(n)
            if (n != chooser && node_runs(n))
                node_kill(n, os_now() + RETURN_MS * OS_MS);
    }
    thread_ends();
}

static void start_late(void *node)
{
    struct node *n = node;
    struct prng p = random_stream("start", n->host->number);
    os_sleep(prng_below(&p, ONE_OF(&p, OS_MS, OS_MS, OS_S, world.plan.duration / 2)));
    node_start(n);
    thread_ends();
}

void conversion_start(void)
{
    const struct plan *plan = &world.plan;
    struct prng p = random_stream("conversion", 0);
    struct cluster *c = cluster_new();
    users_start();
    if (plan->auth)
        admin_authorization = text("Basic %s", gateway_encoded("root:" ETCD_ROOT_PASSWORD));
    etcd_logs_draw(plan->members);
    for (unsigned i = 0; i < plan->members; i++)
        node_prepare(c);
    for (unsigned i = 0; i < plan->members; i++) {
        world.nodes[i].start[0] = cluster_option(c);
        etcd_directory_write(i, world.nodes[i].host->directory);
        if (!etcd_log_is_complete(etcd_log_of(i)))
            reach("conversion: a log lacks acknowledged writes");
    }
    if (one_in(&p, 4) &&
        run_program(&world.programs->etcd,
                    text("raftkv-etcd check --temp-dir . %s", world.nodes[0].host->directory)) != 0)
        violated(PROMISE_PROGRESS, ALL_KEYS, "raftkv-etcd check refuses etcd's files: %s",
                 ctl_error());
    bool loses_member = one_in(&p, 2) && plan->members > 2 && item_runs(ITEM_ACTS + ACTS_MAX);
    damage_expect_departures(c, loses_member);
    world.busy += 1 + plan->members + loses_member;
    if (loses_member)
        os_thread(lose_member, c);
    if (one_in(&p, 2) && item_runs(ITEM_ACTS + ACTS_MAX)) {
        world.busy++;
        os_thread(kill_others, nullptr);
    }
    EACH_NODE(n)
        os_thread(start_late, n);
    os_thread(ask_early, nullptr);
}

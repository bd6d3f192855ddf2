/*
 * The runs in which no operator repairs anything: the faults that only they have, how much damage a cluster gets, and
 * the proof that it has healed. The numbered guarantees are those of lib/member/heal/README.md. repairs.c checks each
 * single repair.
 */
#include <glob.h>
#include <string.h>
#include <unistd.h>

#include "lib/check/nodes/fault/load_internal.h"
#include "lib/check/nodes/inspection/inspection_internal.h"
#include "lib/check/nodes/inspection/reports_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/replica/replica.h"
#include "lib/store/repair/damaged_files.h"
#include "lib/store/sqlite/sqlite_util.h"

enum { WATCH_US = 200000, POLL_US = 500000, SCRUB_PASSES = 3, SCRUB_SLACK_S = 3 };
enum { WAITING_S = 70 }; /* a node waits a minute for members that do not answer */

#define HEALED   "healing: a damaged cluster heals"
#define STRANDED "healing: a cluster is left to the operator"
#define RETURNED "healing: a machine returns after its replacement"
#define DIVERGED "healing: a state diverges"

/* Iterates over the nodes that belong to a cluster, or are to enter it. */
#define EACH(n, c)                                                                                 \
    EACH_NODE(n)                                                                                   \
        if (n->cluster == (c) && !n->retired && !is_removed(n))

static struct {
    uint64_t removed_id;
    bool displaced; /* a spare has replaced its member before its empty directory could */
    uint64_t index; /* of the last digest that it has compared with the others' */
    struct digest digest;
    struct digest extra_event; /* that its flush adds, */
    unsigned extra_start;      /* in this start; 0: none */
    bool had_log, had_state;   /* when the faults ended */
} facts[NODES_MAX];
static bool finished;

void healing_register(void)
{
    coverage_add_to(LAYOUT_HEALING, HEALED);
    coverage_add_to(LAYOUT_HEALING, STRANDED);
    coverage_add_to(LAYOUT_HEALING, RETURNED);
    coverage_add_to(LAYOUT_HEALING, DIVERGED);
    repairs_register();
    wipes_register();
}

/* ---- the members ---- */

static const struct raft_configuration *configuration_of(const struct cluster *c)
{
    return &cluster_latest(c)->after->members->configuration;
}

static const struct raft_member *member_of(const struct node *n)
{
    return raft_configuration_find(configuration_of(n->cluster), raft_states_id(n));
}

static bool votes(const struct node *n)
{
    return member_of(n) && (member_of(n)->flags & RAFT_VOTER);
}

static bool is_removed(const struct node *n)
{
    if (raft_states_id(n) == 0)
        return facts[n - world.nodes].displaced;
    return facts[n - world.nodes].removed_id == raft_states_id(n);
}

static bool lacks_log(const struct node *n)
{
    return damage_of(n)->of_log || damage_of(n)->gone;
}

static bool is_hurt(const struct node *n)
{
    return damage_of(n)->present || damage_of(n)->gone || damage_of(n)->diverges;
}

static unsigned idle_spares(const struct cluster *c)
{
    unsigned count = 0;
    EACH(n, c)
        count += n->spare && member_of(n) && !votes(n);
    return count;
}

static bool has_voter(const struct membership *members, const char *name)
{
    const struct member_address *named = membership_by_name(members, name);
    return named && (raft_configuration_find(&members->configuration, named->id)->flags &
                     (RAFT_VOTER | RAFT_VOTER_OLD));
}

void healing_follow(const struct commit *x)
{
    const struct raft_configuration *c = &x->after->members->configuration;
    unsigned voters = 0;
    if (!world.plan.unattended || finished || !x->before->members)
        return;
    for (uint32_t i = 0; i < c->count; i++)
        voters += (c->members[i].flags & RAFT_VOTER) != 0;
    if (voters < world.plan.members)
        violated(PROMISE_HEALING, ALL_KEYS, "entry %" PRIu64 " leaves cluster %c only %u voters",
                 x->index, x->cluster->name, voters);
    EACH(n, x->cluster) {
        if (membership_by_id(x->before->members, raft_states_id(n)) && !member_of(n))
            facts[n - world.nodes].removed_id = raft_states_id(n);
        else if (has_voter(x->before->members, n->host->name) &&
                 !membership_by_name(x->after->members, n->host->name))
            facts[n - world.nodes].displaced = true;
    }
}

/* ---- the faults ---- */

/* One voter always stays unhurt. Nobody can tell which of two states is right, so no other damage meets a divergence
 * that is not known yet. A move or a switch needs each of its clusters, so these have one hurt member at most. */
bool healing_allows(const struct node *victim, bool of_log)
{
    const struct plan *plan = &world.plan;
    unsigned unhurt = 0, logs = of_log;
    if (damage_of(victim)->gone || (of_log && damage_of(victim)->of_log))
        return false;
    EACH(n, victim->cluster) {
        const struct damage *d = damage_of(n);
        if ((d->diverges && !d->quarantined) || (n != victim && is_hurt(n) && plan->clusters > 1))
            return false;
        unhurt += n != victim && votes(n) && !is_hurt(n);
        logs += n != victim && lacks_log(n);
    }
    return unhurt > 0 && (!of_log || plan->strands || logs <= (plan->members - 1) / 2);
}

bool healing_lose_machine(struct node *victim)
{
    unsigned gone = 0;
    EACH(n, victim->cluster)
        gone += damage_of(n)->gone;
    if (!votes(victim) || gone >= idle_spares(victim->cluster) || !healing_allows(victim, true))
        return false;
    damage_of(victim)->gone = true;
    node_hold(victim);
    node_kill(victim, 0);
    return true;
}

bool healing_diverge(const struct node *victim)
{
    EACH(n, victim->cluster)
        if (is_hurt(n))
            return false;
    if (world.plan.clusters > 1 || !member_of(victim))
        return false;
    damage_of(victim)->diverges = damage_of(victim)->flushes_wrongly = true;
    damage_of(victim)->diverged = true;
    return true;
}

/* The state gets an event that the other members never had, and that has been trimmed since. The file thus stays
 * consistent, and no client can read anything wrong. */
WRAP(int, sq_meta_set_digest, struct sq_meta *m, const char *name, struct digest d, struct err *err)
{
    const struct node *n = node_current();
    if (n && facts[n - world.nodes].extra_start == n->starts &&
        (strcmp(name, "digest") == 0 || strcmp(name, "events_ever") == 0 ||
         strcmp(name, "events_trimmed") == 0))
        d = digest_add(d, facts[n - world.nodes].extra_event);
    return real_sq_meta_set_digest(m, name, d, err);
}

/* The node then crashes, because its memory still has the right digest. */
WRAP(int, kv_writer_flush, struct kv_writer *w, const struct memtable *m, struct digest *digest,
     uint64_t *keys, struct err *err)
{
    struct node *n = node_current();
    aims_pass(AIM_FLUSH);
    load_flush(memtable_data_bytes(m));
    if (!n || !damage_of(n)->flushes_wrongly || !state_upgraded(memtable_header(m)))
        return real_kv_writer_flush(w, m, digest, keys, err);
    facts[n - world.nodes].extra_event = (struct digest){os_now(), n->host->number};
    facts[n - world.nodes].extra_start = n->starts;
    int code = real_kv_writer_flush(w, m, digest, keys, err);
    facts[n - world.nodes].extra_start = 0;
    if (code != 0)
        return code;
    damage_of(n)->flushes_wrongly = false;
    tell("fault", "the state of %s diverges", n->host->name);
    reach(DIVERGED);
    _exit(OS_KILLED);
}

/* ---- while the faults strike ---- */

static void bring_back(struct node *n)
{
    tell("fault", "the machine of %s returns", n->host->name);
    damage_of(n)->gone = false;
    node_release(n);
}

/* Nobody repairs a node that has been removed. */
static void follow_node(struct prng *p, struct node *n)
{
    struct damage *d = damage_of(n);
    if (is_removed(n) && (d->present || d->diverges || (d->gone && one_in(p, 2)))) {
        node_retire(n);
    } else if (is_removed(n) && d->gone) {
        reach(RETURNED);
        bring_back(n);
    } else if (d->replaced && member_of(n) && !configuration_of(n->cluster)->joint &&
               !raft_configuration_find(configuration_of(n->cluster), d->id)) {
        d->present = d->of_log = d->replaced = false;
    }
    /* raftkv-etcd keeps its clients waiting until it serves. */
    if (world.plan.etcd && n->served_start != n->starts)
        node_disturb(n, os_now() + WATCH_US);
}

static void watch(void *)
{
    struct prng p = random_stream("healing", 1);
    for (; !finished; os_sleep(WATCH_US))
        EACH_NODE(n)
            if (!n->retired)
                follow_node(&p, n);
}

void healing_start(void)
{
    const char *urls = cluster_urls(world.clusters);
    for (unsigned i = 0; i < world.plan.spares; i++)
        node_new(world.clusters, text("--join=%s", urls),
                 text("--spare=%" PRIu64 "ms", world.plan.spare_ms), nullptr)
            ->spare = true;
    os_thread(watch, nullptr);
}

/* ---- what has not healed; each function returns that, or NULL ---- */

static const char *member_missing(const struct cluster *c)
{
    const struct raft_configuration *now = configuration_of(c);
    unsigned present = 0;
    EACH(n, c) {
        if (damage_of(n)->gone && idle_spares(c) == 0) /* they have replaced other silent voters */
            bring_back(n);
        if (damage_of(n)->gone)
            return text("no spare has replaced %s", n->host->name);
        if (!member_of(n) || member_of(n)->replaces || (!votes(n) && !n->spare))
            return text("%s has not taken its place in the cluster", n->host->name);
        present++;
    }
    return now->joint || present != now->count ? text("cluster %c lists a former member", c->name)
                                               : nullptr;
}

static const char *member_unsound(const struct cluster *c)
{
    static const struct exchange sound = {
        "GET /metrics", 200,
        "!\nraftkv_state_diverged 1|!\nraftkv_state_damaged 1|!\nraftkv_log_damaged 1|"
        "!\nraftkv_repairing 1|\nraftkv_ready 1\n",
        .waits = true};
    EACH(n, c)
        if (!node_runs(n) || n->stopping || exchange_try(n, &sound))
            return text("%s is not ready, or still reports damage", n->host->name);
    return nullptr;
}

WRAP(void, replica_flushed, struct replica *replica, raft_index index, struct digest value,
     uint64_t now_us)
{
    facts[node_current() - world.nodes].index = index;
    facts[node_current() - world.nodes].digest = value;
    real_replica_flushed(replica, index, value, now_us);
}

/* Without trailing entries, a follower can get a snapshot instead of making each flush. It then has its leader's state. */
WRAP(void, replica_installed, struct replica *replica, bool kept_tail, uint64_t now_us)
{
    const struct node *self = node_current();
    real_replica_installed(replica, kept_tail, now_us);
    EACH(n, self->cluster) {
        if (raft_states_id(n) == raft_leader(replica_raft(replica)) &&
            facts[n - world.nodes].index == replica_applied_index(replica)) {
            facts[self - world.nodes].index = facts[n - world.nodes].index;
            facts[self - world.nodes].digest = facts[n - world.nodes].digest;
        }
    }
}

/* Members compare their digests only at some entries, so this writes until they have. */
static const char *digests_differ(struct client *prober, const struct cluster *c, uint64_t after)
{
    const struct node *first = nullptr;
    bool equal = true;
    EACH(n, c) {
        first = first ? first : n;
        equal &= facts[n - world.nodes].index > after &&
                 facts[n - world.nodes].index == facts[first - world.nodes].index &&
                 digest_equal(facts[n - world.nodes].digest, facts[first - world.nodes].digest);
    }
    for (int key = 0; !equal && key < KEYS; key += BORDER_KEYS)
        call_simply(
            prober, "put",
            json_pack("{s:s,s:s}", "key", key_name(key), "value", text("probe %zu", call_count)),
            true);
    return equal ? nullptr : "the members have no equal digests";
}

static const char *unhealed(struct client *prober, uint64_t after)
{
    const char *why = nullptr;
    EACH_CLUSTER(c) {
        why = why ? why : member_missing(c);
        why = why ? why : member_unsound(c);
    }
    return why || world.plan.clusters > 1 ? why : digests_differ(prober, world.clusters, after);
}

/* ---- the end ---- */

/* Returns whether guarantee 4 applies to the voters with that flag: a majority has intact logs, and either an intact
 * state too or a log that continues the state of `source`. */
static bool majority_continues(const struct node *source, uint32_t flag)
{
    const struct raft_configuration *c = configuration_of(source->cluster);
    unsigned voters = 0, able = 0;
    for (uint32_t i = 0; i < c->count; i++)
        voters += (c->members[i].flags & flag) != 0;
    EACH(n, source->cluster)
        able += member_of(n) && (member_of(n)->flags & flag) && !lacks_log(n) &&
                (!is_hurt(n) ||
                 raft_states_last(n, CORE_SNAPSHOT) <= raft_states_last(source, CORE_APPLIED));
    return voters == 0 || able > voters / 2;
}

static bool must_heal(void)
{
    EACH(n, world.clusters)
        if (!is_hurt(n) && majority_continues(n, RAFT_VOTER) &&
            majority_continues(n, RAFT_VOTER_OLD))
            return true;
    return world.plan.clusters > 1;
}

/* Returns false if the cluster has not healed, and need not. */
static bool await_health(struct client *prober, uint64_t after)
{
    const uint64_t began = os_now();
    for (const char *why; (why = unhealed(prober, after)) != nullptr; os_sleep(POLL_US)) {
        if (os_now() > began + WAITING_S * OS_S && !must_heal())
            return false;
        if (os_now() > patience_from(began + WAITING_S * OS_S))
            violated(PROMISE_HEALING, ALL_KEYS, "long after the last fault, %s", why);
    }
    return true;
}

/* Some damage shows only at a start, and some only to a scrub. What neither finds must be harmless. */
static bool heals(struct client *prober)
{
    const uint64_t after = cluster_latest(world.clusters)->index;
    bool damaged = false;
    if (!await_health(prober, after))
        return false;
    EACH_NODE(n) {
        if (n->retired || !damage_of(n)->present)
            continue;
        damaged = true;
        node_stop(n, 0);
        if (!await_health(prober, after))
            return false;
    }
    if (damaged)
        os_sleep(SCRUB_PASSES * world.plan.scrub_ms * OS_MS + SCRUB_SLACK_S * OS_S);
    return await_health(prober, after);
}

static bool has_file(const struct node *n, const char *pattern)
{
    glob_t found;
    const bool has_one = glob(text("%s/{," DAMAGED_FOLDER "/}%s", node_directory(n), pattern),
                              GLOB_BRACE, nullptr, &found) == 0;
    globfree(&found);
    return has_one;
}

/* A running node has no raft.db for a moment while it rolls its log. */
static bool has_log(const struct node *n)
{
    return has_file(n, "raft.db") || has_file(n, "raft.db-segment-*-next");
}

/* The operator may need any of the files for raftkv-check recover. */
static void require_files(void)
{
    EACH(n, world.clusters)
        if ((facts[n - world.nodes].had_log && !has_log(n)) ||
            (facts[n - world.nodes].had_state && !has_file(n, "kv.[0-9]*.db")))
            violated(PROMISE_HEALING, ALL_KEYS,
                     "%s has discarded its log or its state, although the cluster cannot heal",
                     n->host->name);
}

bool healing_finish(struct client *prober)
{
    EACH_NODE(n) {
        facts[n - world.nodes].had_log = has_log(n);
        facts[n - world.nodes].had_state = has_file(n, "kv.[0-9]*.db");
        damage_of(n)->flushes_wrongly = false;
    }
    const bool healed = heals(prober);
    finished = true;
    exchanges_close();
    if (!healed) {
        reach(STRANDED);
        require_files();
        cluster_stop(world.clusters);
        return false;
    }
    tell("run", "all clusters have healed");
    repairs_require_diverged();
    EACH_NODE(n) {
        struct damage *d = damage_of(n);
        if (d->id != 0)
            reach(HEALED);
        d->present &= n->retired;
        d->diverges = false;
    }
    return true;
}

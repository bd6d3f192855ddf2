/*
 * The health judgement (lib/policy/health.h) of each node, compared with what its clients experience.
 * No rule of that judgement is repeated here: a node that calls itself writable must get writes
 * committed, and when all is calm its verdict must match the state of the simulated cluster.
 */
#include <inttypes.h>

#include "lib/json/peer.h"
#include "lib/sim/sim_internal.h"

enum {
    SIM_LOOK_US = 1000000, /* between two looks of a leader at its members */
    SIM_UNSERVED_WRITES = 4,
    SIM_CALM_HEALTH_US = 10000000, /* for a leader to learn again that it is reached */
};

/* ---- what the node does ---- */

void sim_health_start(struct sim_node *n)
{
    health_init(&n->health, n->replica, n->id, n->election_us);
    n->tells.count = 0;
    n->unserved.writes = 0;
}

void sim_health_send(const struct sim_node *n, struct peer_troubles *out)
{
    char text[PEER_TROUBLES_BYTES];
    if (sim_has(n->sim, SIM_WITH_CODEC)) {
        peer_troubles_write(&n->tells, text);
        peer_troubles_read(text, out);
    } else if (n->tells.count > 0) {
        *out = n->tells;
    }
}

/* What GET /health would answer now. It looks at a copy, so that asking tells the followers nothing
 * that they would not learn anyway. */
static struct health_verdict verdict_of(const struct sim_node *n)
{
    struct health_view view = n->health;
    const struct health_facts facts = {.stopping = n->ledger.stopping,
                                       .leader_missed =
                                           n->discovery && discovery_leader_missed(n->discovery)};
    health_poll(&view, sim_clock(n));
    return health_judge(&view, &facts, sim_clock(n));
}

/* ---- a node that calls itself writable ---- */

/* A leader notices within two election timeouts that nothing commits, or at its next look that a
 * member is in trouble. A follower hears of it, or gives its leader up within two more. */
uint64_t sim_health_bound_us(const struct sim *s)
{
    const uint64_t longest_election_us = s->plan.election_us * 3 / 2;
    return 2 * (uint64_t)SIM_LOOK_US + 4 * longest_election_us;
}

/* The count of unserved writes begins again when anything is committed, when the node admits that
 * nothing can be, and when it was stopped and so said nothing. Most writes are committed within a
 * heartbeat interval, and the node is not asked before that. */
static void watch(struct sim_node *n)
{
    const struct sim *s = n->sim;
    struct sim_unserved *u = &n->unserved;
    if (u->writes == 0)
        return;
    if (u->commit != s->check.commit || s->now_us > u->watched_us + SIM_LOOK_US ||
        (s->now_us > u->since_us + s->plan.heartbeat_us && !verdict_of(n).writable))
        u->writes = 0;
    u->watched_us = s->now_us;
}

void sim_health_turn(struct sim_node *n)
{
    if (health_turn(&n->health, sim_clock(n)))
        n->tells = n->health.troubles;
    watch(n);
}

void sim_health_poll(struct sim_node *n)
{
    if (health_poll(&n->health, sim_clock(n)))
        n->tells = n->health.troubles;
    watch(n);
}

/* Whether a write may fail for a reason that does not contradict the verdict: it may be too large
 * for the leader's limit or for the rest of its disk space, or the link to the leader is cut, which
 * only address discovery notices, and later. */
static bool is_excused(const struct sim_node *n)
{
    raft_id id = raft_leader(replica_raft(n->replica));
    const struct sim_node *leader = &n->sim->nodes[id];
    return id != 0 &&
           ((leader->ledger.space > 0 && leader->ledger.space < UINT64_MAX) ||
            leader->value_bytes_max < n->value_bytes_max || n->cut_until_us[id] > n->sim->now_us);
}

/* Writes count only at intervals, since all that come at one moment may share one misfortune. */
void sim_health_asked(struct sim_node *n)
{
    struct sim *s = n->sim;
    struct sim_unserved *u = &n->unserved;
    watch(n);
    if (is_excused(n) ||
        (u->writes > 0 && s->now_us < u->asked_us + sim_health_bound_us(s) / SIM_UNSERVED_WRITES))
        return;
    if (u->writes == 0)
        *u = (struct sim_unserved){.since_us = s->now_us, .commit = s->check.commit};
    u->asked_us = u->watched_us = s->now_us;
    if (u->writes++ == SIM_UNSERVED_WRITES)
        sim_violated(s,
                     "n%" PRIu64 " has called itself writable for %" PRIu64
                     " ms, and no write was committed",
                     n->id, (s->now_us - u->since_us) / 1000);
}

/* ---- when all is calm ---- */

/* The only lasting trouble is a member that has lost its directory and was not replaced. Returns what
 * the node is wrong about, or NULL. */
static const char *misjudgement(const struct sim_node *n, struct witness_sets sets, uint32_t wiped)
{
    struct health_verdict v = verdict_of(n);
    int tolerance =
        __builtin_popcount(sets.voters & ~wiped) - (__builtin_popcount(sets.voters) / 2 + 1);
    bool has_reason =
        sets.members & wiped || (tolerance == 0 && __builtin_popcount(sets.members) > 1);
    if (!v.ready || !v.writable)
        return "calls itself not ready or not writable while all is calm";
    if (v.fault_tolerance != tolerance)
        return "is wrong about the fault tolerance while all is calm";
    if (v.status != (has_reason ? HEALTH_DEGRADED : HEALTH_OK))
        return has_reason ? "calls a cluster ok that lacks a member or cannot lose one"
                          : "calls the cluster degraded without a reason";
    return NULL;
}

void sim_health_calm(struct sim *s, struct witness_sets sets, uint32_t wiped)
{
    uint64_t until_us =
        s->now_us + (sim_has(s, SIM_WITH_MOVES) ? SIM_CALM_HEALTH_US : sim_health_bound_us(s));
    for (uint32_t left = sets.members & ~wiped; left != 0;) {
        const struct sim_node *n = &s->nodes[witness_take(&left)];
        for (const char *wrong; (wrong = misjudgement(n, sets, wiped)) != NULL;) {
            SIM_MUST(n, s->now_us < until_us, wrong);
            sim_run_until(s, s->now_us + s->plan.heartbeat_us, NULL);
        }
    }
}

/*
 * Compares each node's health verdict (lib/policy/health.h) with what its clients experience.
 *
 * This file repeats none of the verdict's rules. It requires only that writes commit while a
 * node reports itself writable, and that in the calm phase the verdict matches the real state of
 * the cluster.
 */
#include <inttypes.h>

#include "lib/check/sim/sim_internal.h"
#include "lib/json/peer.h"

enum {
    SIM_LOOK_US = 1000000, /* interval between a leader's checks of its members */
    SIM_UNSERVED_WRITES = 4,
    SIM_CALM_HEALTH_US = 10000000, /* time for a leader to learn that it is reachable again */
};

/* ---- what the real node does ---- */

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

/* What GET /health would answer now. It works on a copy, so that asking does not change what the
 * followers learn. */
static struct health_verdict verdict_of(const struct sim_node *n)
{
    struct health_view view = n->health;
    const struct health_facts facts = {.stopping = n->ledger.stopping,
                                       .leader_missed =
                                           n->discovery && discovery_leader_missed(n->discovery)};
    health_poll(&view, sim_clock(n));
    return health_judge(&view, &facts, sim_clock(n));
}

/* ---- a node that reports itself writable ---- */

/* A leader notices within two election timeouts that nothing commits, or at its next check that
 * a member is in trouble. A follower hears of that, or abandons its leader within two more
 * election timeouts. */
uint64_t sim_health_bound_us(const struct sim *s)
{
    const uint64_t longest_election_us = s->plan.election_us * 3 / 2;
    return 2 * (uint64_t)SIM_LOOK_US + 4 * longest_election_us;
}

/* Resets the count of unserved writes when anything commits, when the node reports that it is
 * not writable, or when it was paused and so reported nothing. Most writes commit within a
 * heartbeat interval, so the verdict is not computed before then. */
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

void sim_health_iterate(struct sim_node *n)
{
    if (health_iterate(&n->health, sim_clock(n)))
        n->tells = n->health.troubles;
    watch(n);
}

void sim_health_poll(struct sim_node *n)
{
    if (health_poll(&n->health, sim_clock(n)))
        n->tells = n->health.troubles;
    watch(n);
}

/* Whether a write may fail without contradicting the verdict. It may exceed the leader's size
 * limit or remaining disk space. Or the link to the leader may be cut, which only address
 * discovery notices, and only later. */
static bool is_excused(const struct sim_node *n)
{
    raft_id id = raft_leader(replica_raft(n->replica));
    const struct sim_node *leader = &n->sim->nodes[id];
    if (id != 0 && leader->value_bytes_max < n->value_bytes_max) {
        MARK(LEADER_LIMIT_EXCUSES);
        return true;
    }
    return id != 0 && ((leader->ledger.space > 0 && leader->ledger.space < UINT64_MAX) ||
                       n->cut_until_us[id] > n->sim->now_us);
}

/* Counts writes only at intervals, because simultaneous writes may all fail for one transient
 * reason. */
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
                     " ms, but no write was committed",
                     n->id, (s->now_us - u->since_us) / 1000);
}

/* ---- the calm phase ---- */

/* In this phase the only possible trouble is a wiped member that was not replaced. Returns a
 * description of the node's mistake, or NULL. */
static const char *misjudgement(const struct sim_node *n, struct witness_sets sets, uint32_t wiped)
{
    struct health_verdict v = verdict_of(n);
    int tolerance =
        __builtin_popcount(sets.voters & ~wiped) - (__builtin_popcount(sets.voters) / 2 + 1);
    bool has_reason =
        sets.members & wiped || (tolerance == 0 && __builtin_popcount(sets.members) > 1);
    if (!v.ready || !v.writable)
        return "reports itself not ready or not writable in the calm phase";
    if (v.fault_tolerance != tolerance)
        return "reports the wrong fault tolerance in the calm phase";
    if (v.status != (has_reason ? HEALTH_DEGRADED : HEALTH_OK))
        return has_reason
                   ? "reports ok for a cluster that lacks a member or cannot afford to lose one"
                   : "reports the cluster as degraded without a reason";
    return nullptr;
}

void sim_health_calm(struct sim *s, struct witness_sets sets, uint32_t wiped)
{
    uint64_t until_us =
        s->now_us + (sim_has(s, SIM_WITH_MOVES) ? SIM_CALM_HEALTH_US : sim_health_bound_us(s));
    for (uint32_t left = sets.members & ~wiped; left != 0;) {
        const struct sim_node *n = &s->nodes[witness_take(&left)];
        for (const char *wrong; (wrong = misjudgement(n, sets, wiped)) != nullptr;) {
            SIM_MUST(n, s->now_us < until_us, wrong);
            sim_run_until(s, s->now_us + s->plan.heartbeat_us, nullptr);
        }
    }
}

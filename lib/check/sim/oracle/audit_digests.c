/*
 * Audit of a replica: detection of diverged members.
 *
 * Digests are synthetic here. A diverged node produces digests that no other node has, but its
 * rows stay correct, so that all other checks still apply. A healthy node's digest is just the
 * index; model_state.c has already compared the state at that index with the log.
 */
#include "lib/check/sim/sim_internal.h"

static bool is_right(const struct peer_digest *d)
{
    return d->value.hi == d->index && d->value.lo == 0;
}

void audit_verdict_heard(struct sim_node *n, raft_index index)
{
    struct ledger *l = &n->ledger;
    l->verdict = sim_max(l->verdict, index);
    if (l->wrong_since == 0 || l->wrong_since > l->verdict || l->verdict <= l->untold ||
        l->verdict > l->digest.index)
        return;
    bool remembered = l->digest.index - l->verdict <= 4 * (uint64_t)n->sim->plan.index_stride;
    SIM_MUST(
        n, !remembered || n->witness.diverged || replica_installing(n->replica),
        "knows that the majority has a different state, but has not marked itself as diverged");
}

/* Counts a digest that a leader has learned. Returns true if all voters have reported a digest
 * at this index and no majority agrees. */
static bool count(struct sim_node *n, const struct peer_digest *d)
{
    const struct ledger *l = &n->ledger;
    const struct witness_sets *sets = &n->witness.sets;
    uint32_t told = 0, right = 0;
    if (d->index <= l->verdict || raft_state(n->before) != RAFT_LEADER)
        return false;
    for (uint32_t left = sets->members & ~l->left; left != 0;) {
        raft_id id = witness_take(&left);
        const struct peer_digest *its = id == n->id ? &l->digest : &l->peers[id].digest;
        told |= its->index == d->index ? witness_bit(id) : 0;
        right |= is_right(its) ? witness_bit(id) : 0;
    }
    if (!witness_majority(sets, told & right))
        return ((sets->voters | sets->old) & ~told) == 0 && __builtin_popcount(sets->voters) > 1;
    if (is_right(d))
        n->ledger.verdict = d->index;
    return false;
}

void audit_flushed(struct sim_node *n, raft_index index)
{
    struct ledger *l = &n->ledger;
    l->digest = (struct peer_digest){index, {.hi = index, .lo = l->diverged ? n->id : 0}};
    if (l->diverged && l->wrong_since == 0)
        l->wrong_since = index;
    if (l->diverged && witness_majority(&n->witness.sets, witness_bit(n->id))) {
        l->digest.index = 0; /* as the only voter, it would be its own majority */
        l->untold = index;
        return;
    }
    n->sim->diverged |= l->diverged;
    count(n, &l->digest);
    replica_flushed(n->replica, index, l->digest.value, sim_clock(n));
    audit_verdict_heard(n, 0);
}

void audit_digest_told(struct sim_node *n, const struct sim_exchange *x)
{
    struct peer_message m = {.message = x->reply, .digest = x->digest};
    bool counts =
        m.message.term == raft_term_current(n->before) && raft_state(n->before) == RAFT_LEADER;
    if (!is_right(&m.digest) && witness_majority(&n->witness.sets, witness_bit(x->to)))
        return; /* as the only voter, that peer would be its own majority */
    if (counts && m.digest.index == n->ledger.peers[x->to].digest.index &&
        m.digest.index <= n->ledger.verdict && !n->sim->diverged)
        return; /* nothing new */
    if (counts)
        n->ledger.peers[x->to].digest = m.digest;
    bool disputed = counts && count(n, &m.digest);
    replica_digest_heard(n->replica, &m, sim_clock(n));
    if (counts)
        audit_verdict_heard(n, 0);
    SIM_MUST(n, !disputed || replica_digest_disputed(n->replica) >= m.digest.index,
             "does not report that the members' digests disagree");
    SIM_MUST(n, n->sim->diverged || replica_digest_disputed(n->replica) == 0,
             "reports that the members' digests disagree, but all have the same state");
}

void audit_verdict_sent(const struct sim_node *n, const struct peer_digest *d)
{
    SIM_MUST(n, is_right(d), "announces a digest that no majority has");
    SIM_MUST(n, d->index >= n->ledger.verdict, "does not announce the digest that a majority has");
}

/*
 * Members that restart at new addresses, in runs with the trait "moves". The usual liveness
 * checks apply, and the cluster counts as converged only when the log has each member's current
 * address.
 *
 * Members that have moved find each other through a member that has not. If the faults leave no
 * such member, the simulated operator follows raftkv-operations(7) and restarts all nodes with the new
 * URLs.
 */
#include <inttypes.h>

#include "lib/check/sim/sim_internal.h"

/* ---- moving ---- */

/* Only a node that knows that it is a member may move. Any other node would not announce its
 * address, but would join again. */
bool sim_may_change_address(const struct sim_node *n)
{
    const struct raft *r = n->discovery ? replica_raft(n->replica) : nullptr;
    return r && raft_configuration_find(raft_configuration_committed(r), n->id) &&
           raft_configuration_find(raft_configuration_latest(r), n->id);
}

void sim_change_address(struct sim_node *n)
{
    n->port++;
    sim_note(n->sim, n->id, "moves to port %u", n->port);
}

bool sim_addresses_logged(const struct sim *s, const struct membership *m)
{
    for (uint32_t i = 0; sim_has(s, SIM_WITH_MOVES) && i < m->configuration.count; i++) {
        const struct sim_node *n = &s->nodes[m->addresses[i].id];
        if (!n->wiped && sim_port_of(m->addresses[i].url) != n->port)
            return false;
    }
    return true;
}

/* ---- when the faults are over ---- */

/* Intersects `all`, and unites `any`, with the member set of each configuration that the node
 * has. */
static void listed_by(const struct sim_node *n, uint32_t *all, uint32_t *any)
{
    const struct raft *r = replica_raft(n->replica);
    const struct raft_configuration *c = raft_configuration_latest(r);
    for (; c && c->count > 0; c = c->index > 0 ? raft_configuration_at(r, c->index - 1) : nullptr) {
        uint32_t members = witness_sets_of(c).members;
        *all &= members;
        *any |= members;
    }
}

/* Finds a member that has never moved, that all nodes know, and that knows every moved member. */
static raft_id meeting_point(const struct sim *s, uint32_t moved)
{
    uint32_t known_to_all = UINT32_MAX, known = 0;
    for (raft_id id = 1; id <= s->node_count; id++)
        if (s->nodes[id].replica)
            listed_by(&s->nodes[id], &known_to_all, &known);
    for (raft_id id = 1; id <= s->node_count; id++) {
        uint32_t knows = UINT32_MAX, ever = 0;
        if (!s->nodes[id].replica || !(known_to_all & ~moved & witness_bit(id)))
            continue;
        listed_by(&s->nodes[id], &knows, &ever);
        if (!(moved & known & ~(knows & ever)))
            return id;
    }
    return 0;
}

static void restart_with_seeds(struct sim *s)
{
    sim_note(s, 0, "all nodes are restarted with the new addresses as seeds");
    for (raft_id id = 1; id <= s->node_count; id++)
        s->seeds[s->seed_count++] = sim_address(id, s->nodes[id].port);
    for (raft_id id = 1; id <= s->node_count; id++) {
        sim_node_kill(&s->nodes[id], false);
        sim_node_start(&s->nodes[id]);
    }
}

uint32_t sim_address_changes_end(struct sim *s)
{
    uint32_t moved = 0;
    for (raft_id id = 1; id <= s->node_count; id++)
        moved |= s->nodes[id].port > 0 ? witness_bit(id) : 0;
    if (moved == 0)
        return 0;
    raft_id needed = meeting_point(s, moved);
    if (needed != 0)
        return witness_bit(needed);
    restart_with_seeds(s);
    return 0;
}

/* ---- moves that random faults seldom produce ---- */

static void kill_all_of(struct sim *s, uint32_t nodes)
{
    while (nodes != 0)
        sim_node_kill(&s->nodes[witness_take(&nodes)], false);
}

static void start_elsewhere(struct sim *s, uint32_t nodes)
{
    while (nodes != 0) {
        struct sim_node *n = &s->nodes[witness_take(&nodes)];
        sim_change_address(n);
        sim_node_start(n);
    }
}

static bool joiner_leads(struct sim *s)
{
    return sim_leader(s) == s->joiner;
}

/* While a minority is down, a new member joins and becomes leader. The minority then restarts at
 * new addresses, and does not know its leader. */
static void unknown_leader(struct sim *s, uint32_t movers)
{
    kill_all_of(s, movers);
    if (sim_join(s)) {
        struct sim_node *leader = &s->nodes[sim_leader(s)];
        replica_transfer(leader->replica, s->joiner, sim_clock(leader), nullptr);
        sim_node_after(leader);
        sim_run_until(s, s->now_us + 2 * s->plan.election_us, joiner_leads);
    }
    start_elsewhere(s, movers);
}

static bool leader_is_ahead(struct sim *s)
{
    return sim_disk_last(&s->nodes[s->victim]) > s->check.commit;
}

/* One minority moves all at once while another is frozen, so every remaining voter is needed.
 * The former leader may have the longest log, and must then find the other members that have
 * moved. */
static void without_spares(struct sim *s, uint32_t movers)
{
    s->victim = sim_leader(s);
    s->quiet = false;
    sim_clients_go_on(s);
    sim_isolate(s, s->victim, s->plan.election_us);
    sim_run_until(s, s->now_us + s->plan.election_us / 2, leader_is_ahead);
    uint32_t spare = sim_spare(s, 0, movers);
    kill_all_of(s, movers);
    sim_freeze(s, spare);
    start_elsewhere(s, movers);
    sim_write_succeeds(s, ", after a minority has moved");
    s->quiet = true;
    for (raft_id id = 1; id <= s->node_count; id++)
        sim_heal_node(&s->nodes[id]);
}

void sim_relocation(struct sim *s)
{
    const struct sim_node *leader = &s->nodes[sim_leader(s)];
    bool with_leader = prng_chance(&s->moves, 1, 2);
    uint32_t self = witness_bit(leader->id), voters = leader->witness.sets.voters;
    uint32_t movers = voters & sim_spare(s, with_leader ? self : 0, with_leader ? 0 : self);
    for (raft_id id = 1; id <= s->node_count; id++)
        if (s->nodes[id].wiped && voters & witness_bit(id))
            return;
    if (movers == 0)
        return;
    s->seed_count = 0;
    if (with_leader)
        without_spares(s, movers);
    else
        unknown_leader(s, movers);
    sim_everybody_agrees(s);
}

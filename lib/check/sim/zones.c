/* The numbers in this file repeat those of lib/replica/zones.c. */
#include <string.h>

#include "lib/check/sim/sim_internal.h"
#include "lib/kv/zone.h"

enum { STEADY_TIMEOUTS = 10, DOUBLINGS_MAX = 6, PREFER_SHARE = 50 };

const char *sim_zone_name(uint32_t zone)
{
    static const char *const names[SIM_ZONES + 1] = {"", "east", "east-2",
                                                     "a-zone-with-the-longest-name-32B"};
    return names[zone];
}

/* Some nodes have no zone. */
const char *sim_zone_of(const struct sim *s, raft_id id)
{
    return sim_zone_name(sim_has(s, SIM_WITH_ZONES) && id % 5 != 0 ? 1 + (uint32_t)id % SIM_ZONES
                                                                   : 0);
}

bool sim_asks_for_zone(struct sim *s)
{
    if (!sim_has(s, SIM_WITH_ZONES) || s->calm)
        return false;
    bool lasts = s->model.now.header.preferred_zone[0] != 0 &&
                 s->now_us < s->preferred_us + s->plan.election_us * 4 * STEADY_TIMEOUTS;
    if (lasts || !sim_chance(&s->txns, PREFER_SHARE))
        return false;
    s->preferred_us = s->now_us;
    return true;
}

/* ---- checks ---- */

static bool prefers(const struct sim *s, raft_index index, const char *zone)
{
    char then[LIMIT_ZONE_BYTES + 1];
    return strcmp(zone_preferred(&s->model.after[index].header, then), zone) == 0;
}

static void check_transfer(struct sim_node *n, raft_id to)
{
    struct ledger *l = &n->ledger;
    char zone[LIMIT_ZONE_BYTES + 1];
    zone_preferred(&n->sim->model.after[l->applied].header, zone);
    SIM_MUST(n,
             zone[0] && strcmp(sim_zone_of(n->sim, to), zone) == 0 &&
                 strcmp(sim_zone_of(n->sim, n->id), zone) != 0,
             "transfers leadership although the preferred zone gives no reason");
    SIM_MUST(n, l->peers[to].condition == PEER_SOUND && l->peers[to].space == PEER_SPACE,
             "hands over to a member of the preferred zone that would give leadership up again");
    SIM_MUST(n, raft_match_index(replica_raft(n->replica), to) >= l->former_index,
             "hands over to a member that lags, so writes wait until that has caught up");
    /* A second transfer for one preference and in one term means that the first has failed. */
    bool again = l->zone_clock_us > l->led_us;
    for (raft_index i = l->zone_index; again && i < l->applied; i++)
        again = prefers(n->sim, i, zone);
    l->zone_tries = again ? l->zone_tries + (l->zone_tries < DOUBLINGS_MAX) : 0;
    SIM_MUST(n,
             sim_clock(n) >= (again ? l->zone_clock_us : l->led_us) +
                                 (STEADY_TIMEOUTS * n->election_us << l->zone_tries),
             "hands over to the preferred zone too soon, so leadership may flap");
    l->zone_clock_us = sim_clock(n);
    l->zone_index = l->applied;
}

void sim_zones_iterate(struct sim_node *n)
{
    const struct raft *raft = replica_raft(n->replica);
    raft_id before = raft_transfer_target(raft);
    replica_iterate(n->replica, sim_clock(n), n->ledger.wall_ms);
    if (before == 0 && raft_transfer_target(raft) != 0)
        check_transfer(n, raft_transfer_target(raft));
    struct ledger *l = &n->ledger;
    if (!raft_handing_over(raft) && !replica_stalled(n->replica) &&
        sim_clock(n) >= l->noted_us + n->election_us) {
        l->former_index = l->noted_index;
        l->noted_index = raft_last_index(raft);
        l->noted_us = sim_clock(n);
    }
}

static bool leads_in_zone(struct sim *s)
{
    char zone[LIMIT_ZONE_BYTES + 1];
    raft_id leader = sim_leader(s);
    return leader != 0 &&
           strcmp(sim_zone_of(s, leader), zone_preferred(&s->model.now.header, zone)) == 0;
}

static bool zone_has_voter(struct sim *s)
{
    char zone[LIMIT_ZONE_BYTES + 1];
    uint32_t voters = s->nodes[sim_leader(s)].witness.sets.voters;
    zone_preferred(&s->model.now.header, zone);
    while (zone[0] && voters != 0) {
        raft_id id = witness_take(&voters);
        if (!s->nodes[id].wiped && strcmp(sim_zone_of(s, id), zone) == 0)
            return true;
    }
    return false;
}

void sim_zones_end(struct sim *s)
{
    const uint64_t wait_us = s->plan.election_us * 2 * STEADY_TIMEOUTS;
    if (!sim_has(s, SIM_WITH_ZONES))
        return;
    if (zone_has_voter(s)) {
        sim_run_until(s, s->now_us + (wait_us << DOUBLINGS_MAX), leads_in_zone);
        if (!leads_in_zone(s))
            sim_violated(s, "Liveness: leadership does not reach the preferred zone");
        sim_everybody_agrees(s);
    }
    uint64_t elections = s->result->elections;
    sim_run_until(s, s->now_us + wait_us, nullptr);
    if (s->result->elections != elections)
        sim_violated(s, "leadership flaps in a healthy cluster that has zones");
    sim_everybody_agrees(s);
}

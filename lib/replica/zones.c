/*
 * Records the members' zones, and moves leadership to the preferred one. Elections ignore zones, so the
 * preference never keeps a cluster from having a leader.
 *
 * A leader outside that zone examines its voters there once in each election timeout. It hands over to
 * one that has passed STEADY_ROUNDS examinations in a row. A member that reports one of the reasons for
 * which a leader gives up its office does not pass.
 *
 * Some faults show only in a leader, such as a disk that is too slow for the clients' load. Each failure
 * therefore doubles the number of rounds. It is a failure if a transfer does not succeed, or if a leader in
 * the zone is replaced within SETTLED_TIMEOUTS. Every member counts those, because any of them may lead
 * next. The count is cleared by a leader in the zone that lasts longer, and by a new preference.
 */
#include <stdio.h>
#include <string.h>

#include "lib/kv/zone.h"
#include "lib/replica/replica_internal.h"

enum { STEADY_ROUNDS = 10, DOUBLINGS_MAX = 6, SETTLED_TIMEOUTS = 120 };

/* ---- the members' zones ---- */

void replica_peer_zone(struct replica *replica, raft_id peer, const char *zone)
{
    struct replica_peer *p = replica_peer(replica, peer, zone[0] != '\0');
    if (p && strcmp(p->zone, zone) != 0)
        snprintf(p->zone, sizeof(p->zone), "%s", zone);
}

const char *replica_zone_of(const struct replica *replica, raft_id id)
{
    if (id == raft_self(replica->raft))
        return replica->options.zone ? replica->options.zone : "";
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (replica->peer_ids[i] == id)
            return replica->peers[i].zone;
    return "";
}

const char *replica_preferred_zone(const struct replica *replica)
{
    return replica->zones.preferred;
}

static bool is_preferred(const struct replica *replica, raft_id id)
{
    const char *zone = replica->zones.preferred;
    return zone[0] && strcmp(replica_zone_of(replica, id), zone) == 0;
}

bool replica_leads_outside_zone(const struct replica *replica)
{
    return replica->zones.preferred[0] && replica->seen_state == RAFT_LEADER &&
           !is_preferred(replica, raft_self(replica->raft));
}

/* ---- failures ---- */

static void start_over(struct replica *replica)
{
    for (uint32_t i = 0; i < replica->peer_count; i++)
        replica->peers[i].steady_rounds = 0;
    replica->zones.round_us = 0;
}

static void count_failure(struct replica_zones *z)
{
    z->failures += z->failures < DOUBLINGS_MAX;
    z->tried = false;
}

void replica_zones_header(struct replica *replica)
{
    char zone[LIMIT_ZONE_BYTES + 1];
    struct replica_zones *z = &replica->zones;
    if (strcmp(zone_preferred(&replica->header, zone), z->preferred) == 0)
        return;
    memcpy(z->preferred, zone, sizeof(zone));
    z->failures = 0;
    z->tried = false;
    start_over(replica);
}

void replica_zones_leader(struct replica *replica, uint64_t now_us)
{
    struct replica_zones *z = &replica->zones;
    raft_id leader = raft_leader(replica->raft);
    start_over(replica);
    if (leader == 0 || leader == z->leader)
        return;
    if (is_preferred(replica, z->leader)) {
        count_failure(z);
        if (now_us >= z->leader_us + SETTLED_TIMEOUTS * replica->options.raft.election_timeout_us)
            z->failures = 0;
    }
    z->leader = leader;
    z->leader_us = now_us;
}

/* ---- handing over ---- */

/* Writes wait during a transfer until its target has the whole log. The target must therefore have
 * the entries that the leader had one round ago. */
static bool is_fit(const struct replica *replica, const struct replica_peer *p,
                   const struct raft_progress_view *view, uint64_t now_us)
{
    return (view->flags & RAFT_VOTER) && is_preferred(replica, view->id) &&
           view->last_contact_us > 0 &&
           now_us < view->last_contact_us + replica->options.raft.election_timeout_us / 2 &&
           view->match >= replica->zones.round_index && view->lost_up_to == 0 &&
           p->condition == PEER_SOUND && p->space == PEER_SPACE;
}

/* Returns the steady voter that has the longest log, or 0. */
static raft_id examine(struct replica *replica, uint64_t now_us)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const struct raft_progress_view *best = NULL;
    uint32_t count = raft_progress(replica->raft, views);
    uint32_t needed = (uint32_t)STEADY_ROUNDS << replica->zones.failures;
    for (uint32_t i = 0; i < count; i++) {
        struct replica_peer *p = replica_peer(replica, views[i].id, false);
        if (!p)
            continue;
        p->steady_rounds = is_fit(replica, p, &views[i], now_us) ? p->steady_rounds + 1 : 0;
        if (p->steady_rounds >= needed && (!best || views[i].match > best->match))
            best = &views[i];
    }
    return best ? best->id : 0;
}

/* The request for a change of members would fail if its leader left before it has committed. */
static bool members_change(const struct replica *replica)
{
    const struct raft_configuration *latest = raft_configuration_latest(replica->raft);
    return latest->joint || latest->index > raft_commit_index(replica->raft);
}

void replica_zones_turn(struct replica *replica, uint64_t now_us)
{
    struct replica_zones *z = &replica->zones;
    if (!replica_leads_outside_zone(replica) || now_us < z->round_us ||
        !replica_may_propose(replica) || replica->shutting_down)
        return;
    if (z->tried)
        count_failure(z);
    raft_id to = z->round_us > 0 ? examine(replica, now_us) : 0;
    z->round_us = now_us + replica->options.raft.election_timeout_us;
    z->round_index = raft_last_index(replica->raft);
    if (to == 0 || members_change(replica))
        return;
    MARK(ZONE_TRANSFER);
    if (z->failures > 0)
        MARK(ZONE_TRANSFER_AGAIN);
    start_over(replica);
    z->tried = true;
    replica->stats.zone_transfers++;
    replica_transfer(replica, to, now_us, NULL);
}

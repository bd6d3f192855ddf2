/*
 * Records the members' zones, and counts the failures to move leadership to the preferred one, which hand_over.c does.
 * Elections ignore zones, so the preference never keeps a cluster from having a leader.
 *
 * Some faults show only in a leader, such as a disk that is too slow for the clients' load. Each failure
 * therefore doubles the wait before the next attempt. It is a failure if a transfer does not succeed, or if a leader in
 * the zone is replaced within SETTLED_TIMEOUTS. Every member counts those, because any of them may lead
 * next. The count is cleared by a leader in the zone that lasts longer, and by a new preference.
 */
#include <stdio.h>
#include <string.h>

#include "lib/kv/zone.h"
#include "lib/replica/replica_internal.h"

enum { DOUBLINGS_MAX = 6, SETTLED_TIMEOUTS = 120 };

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

bool replica_is_preferred(const struct replica *replica, raft_id id)
{
    const char *zone = replica->zones.preferred;
    return zone[0] && strcmp(replica_zone_of(replica, id), zone) == 0;
}

bool replica_leads_outside_zone(const struct replica *replica)
{
    return replica->zones.preferred[0] && replica->seen_state == RAFT_LEADER &&
           !replica_is_preferred(replica, raft_self(replica->raft));
}

/* ---- failures ---- */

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
    replica_hand_over_reset(replica);
}

void replica_zones_leader(struct replica *replica, uint64_t now_us)
{
    struct replica_zones *z = &replica->zones;
    raft_id leader = raft_leader(replica->raft);
    replica_hand_over_reset(replica);
    if (leader == 0 || leader == z->leader)
        return;
    if (replica_is_preferred(replica, z->leader)) {
        count_failure(z);
        if (now_us >= z->leader_us + SETTLED_TIMEOUTS * replica->options.raft.election_timeout_us)
            z->failures = 0;
    }
    z->leader = leader;
    z->leader_us = now_us;
}

void replica_zones_round(struct replica *replica)
{
    if (replica->zones.tried && replica_leads_outside_zone(replica))
        count_failure(&replica->zones);
}

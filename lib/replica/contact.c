/*
 * Counts the parts of a large append as contact between a leader and a follower, because heartbeats are lost or late on a link
 * that the append fills. On such a link TCP also pauses to repeat lost packets. The contact therefore outlasts the latest part by
 * as long as the append has been under way, within a limit. On a fast link, that delays no election noticeably.
 *
 * Other data, such as a snapshot or a client's reply, can fill the link too. A heartbeat that has waited in a long queue therefore
 * counts as contact for some of its round trips.
 */
#include "lib/replica/contact.h"

#include <sys/param.h>

#include "lib/replica/replica_internal.h"

enum {
    CONTACT_PAUSE_MAX_US = 2000000,
    FULL_AGE_US = 250000, /* an append that is still moving after so long fills its link */
};

static void step_contact(struct replica *replica, raft_id peer, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_CONTACT, .now_us = now_us, .peer = peer};
    if (replica->install != INSTALL_SWITCHING &&
        replica->seen_state == (peer != 0 ? RAFT_LEADER : RAFT_FOLLOWER))
        replica_step(replica, &event, nullptr, 0);
}

bool replica_peer_was_away(const struct replica *replica, const struct replica_peer *p,
                           uint64_t now_us)
{
    return now_us >
           MAX(p->heard_us, p->contact_until_us) + replica->options.raft.election_timeout_us;
}

void replica_append_delivers(struct replica *replica, raft_id peer, uint64_t age_us,
                             uint64_t now_us)
{
    struct replica_peer *p = replica_peer(replica, peer, false);
    if (p && replica_peer_was_away(replica, p, now_us))
        p->no_space_since_us = now_us;
    if (p)
        p->contact_until_us = MAX(p->contact_until_us, now_us + MIN(age_us, CONTACT_PAUSE_MAX_US));
    if (p && age_us >= FULL_AGE_US)
        p->full_until_us = now_us + CONTACT_PAUSE_MAX_US;
    step_contact(replica, peer, now_us);
}

void replica_leader_is_delayed(struct replica *replica, uint64_t delay_us, uint64_t now_us)
{
    replica->contact_until_us =
        MAX(replica->contact_until_us, now_us + MIN(delay_us, CONTACT_PAUSE_MAX_US));
    if (delay_us >= FULL_AGE_US)
        replica->full_until_us = now_us + CONTACT_PAUSE_MAX_US;
}

void replica_append_arrives(struct replica *replica, uint64_t age_us, uint64_t now_us)
{
    replica->arriving_until_us = now_us + CONTACT_PAUSE_MAX_US;
    replica_leader_is_delayed(replica, age_us, now_us);
    step_contact(replica, 0, now_us);
}

bool replica_link_is_full(struct replica *replica, raft_id peer, uint64_t now_us)
{
    const struct replica_peer *p = replica_peer(replica, peer, false);
    if (peer == raft_leader(replica->raft))
        return now_us < replica->full_until_us;
    return p && now_us < p->full_until_us;
}

bool replica_append_is_arriving(const struct replica *replica, uint64_t now_us)
{
    return now_us < replica->arriving_until_us;
}

void replica_contact_tick(struct replica *replica, uint64_t now_us)
{
    if (now_us < replica->contact_until_us)
        step_contact(replica, 0, now_us);
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (now_us < replica->peers[i].contact_until_us)
            step_contact(replica, replica->peers[i].id, now_us);
}

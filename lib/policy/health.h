/*
 * The verdict behind /health and /readyz: whether this node serves, whether writes can commit,
 * and how many more voters may fail.
 *
 * Only a leader hears from all members. It determines each member's trouble (enum peer_trouble:
 * silent, disk full, behind and so on) and sends the list to its followers with each heartbeat,
 * so that all members report the same about the cluster.
 *
 * This module makes decisions and does no I/O (`make lint-pure` checks that). The time, and the
 * facts that the replica does not know, are passed with each call. It holds no resources and
 * needs no release.
 */
#ifndef RAFTKV_POLICY_HEALTH_H
#define RAFTKV_POLICY_HEALTH_H

#include "lib/replica/replica.h"

/* The owner may read `troubles` and `obstacle`. */
struct health_view {
    const struct replica *replica;
    raft_id id;
    uint64_t election_timeout_us;
    struct peer_troubles troubles;  /* determined here on the leader, received on followers */
    enum replica_obstacle obstacle; /* why this node could not commit at its last poll as leader */
};

void health_init(struct health_view *h, const struct replica *replica, raft_id id,
                 uint64_t election_timeout_us);

/* ---- the troubles of members ---- */

/* These two return true if this node is the leader and has recomputed the troubles; its
 * heartbeats must carry the new list from then on. The owner calls health_poll() once a second
 * and before health_judge(), and health_iterate() once in each loop iteration. */
bool health_poll(struct health_view *h, uint64_t now_us);
bool health_iterate(struct health_view *h, uint64_t now_us);
/* Reports a heartbeat that the replica has accepted from this node's leader. `troubles` is NULL
 * if the heartbeat carries no list. */
void health_told(struct health_view *h, const struct peer_troubles *troubles);

/* These return what the leader knows of a member: whether it answers, whether it also has disk
 * space for entries or a snapshot, and whether it can confirm a write soon. */
bool health_answers(const struct health_view *h, raft_id id);
bool health_takes(const struct health_view *h, raft_id id);
bool health_counts(const struct health_view *h, raft_id id);
/* Returns whether a member is too far behind to count for the fault tolerance. */
bool health_trails(const struct health_view *h, raft_id id);
/* Returns whether this node has found damage that its leader does not report yet. */
bool health_omits_damage(const struct health_view *h, uint64_t now_us);

/* ---- the verdict ---- */

/* What the owner knows and the replica does not. */
struct health_facts {
    bool stopping;
    bool paused;                        /* by an injected fault */
    bool leader_missed;                 /* see discovery_leader_missed */
    bool lacks_space;                   /* no disk space for a snapshot that this node needs */
    bool lags;                          /* see replica_lags */
    bool reads_hang;                    /* the state machine has stopped answering reads */
    raft_id refusing[RAFT_MEMBERS_MAX]; /* members that keep refusing this leader's appends */
    uint32_t refusing_count;
    bool refusals; /* refused messages, lost entries or another cluster need an operator */
};

/* Why a node does not serve, in the order in which /readyz reports it. */
enum health_failure {
    HEALTH_PAUSED,
    HEALTH_STOPPING,
    HEALTH_REMOVED,
    HEALTH_LEADER_MISSED,
    HEALTH_NO_LEADER,
    HEALTH_NOTHING_APPLIED,
    HEALTH_INSTALLING,
    HEALTH_LACKS_SPACE,
    HEALTH_LACKS_STATE, /* it waits for a snapshot */
    HEALTH_DIVERGED,
    HEALTH_WRITE_HANGS,
    HEALTH_FLUSH_HANGS,
    HEALTH_READ_HANGS,
    HEALTH_LAGS, /* only if nothing else explains why it has not served a read */
    HEALTH_FAILURES
};

enum health_status { HEALTH_UNAVAILABLE, HEALTH_DEGRADED, HEALTH_OK };

/* A zeroed verdict is that of a node without a cluster. */
struct health_verdict {
    enum health_status status; /* the node serves unless this is HEALTH_UNAVAILABLE */
    bool fails[HEALTH_FAILURES];
    bool full;           /* its disk has no space for writes */
    bool ready;          /* it serves, and its disk is not full */
    bool writable;       /* it serves, and the leader and a majority can confirm writes */
    int fault_tolerance; /* further voters that may fail before writes stop */
};

struct health_verdict health_judge(const struct health_view *h, const struct health_facts *facts,
                                   uint64_t now_us);

#endif

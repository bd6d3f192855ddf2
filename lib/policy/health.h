/*
 * The judgement behind /health and /readyz: whether this node serves, whether writes can commit, and
 * how many more voters may fail.
 *
 * Only a leader hears from all members. It finds their troubles and sends them to its followers with
 * each heartbeat, so that every member says the same about the cluster.
 *
 * This module only decides (`make lint-pure`). Time, and the facts that the replica does not know,
 * come in with each call. It holds no resources and needs no release.
 */
#ifndef RAFTKV_POLICY_HEALTH_H
#define RAFTKV_POLICY_HEALTH_H

#include "lib/replica/replica.h"

/* The owner may read `troubles` and `obstacle`. */
struct health_view {
    const struct replica *replica;
    raft_id id;
    uint64_t election_timeout_us;
    struct peer_troubles troubles;  /* as this leader has found them, or as the leader has told */
    enum replica_obstacle obstacle; /* of this node, when it last looked as a leader */
};

void health_init(struct health_view *h, const struct replica *replica, raft_id id,
                 uint64_t election_timeout_us);

/* ---- the troubles of members ---- */

/* These two return true if this node leads and has found the troubles again; its heartbeats carry
 * them from then on. health_poll is called once a second and before health_judge, health_turn once
 * in each iteration of the loop. */
bool health_poll(struct health_view *h, uint64_t now_us);
bool health_turn(struct health_view *h, uint64_t now_us);
/* The replica has accepted a heartbeat of this node's leader. NULL: it carries no troubles. */
void health_told(struct health_view *h, const struct peer_troubles *troubles);

/* What the leader knows of a member: whether it answers, whether it also has disk space for entries
 * or a snapshot, and whether it can confirm a write soon. */
bool health_answers(const struct health_view *h, raft_id id);
bool health_takes(const struct health_view *h, raft_id id);
bool health_counts(const struct health_view *h, raft_id id);

/* ---- the verdict ---- */

/* What the owner knows and the replica does not. */
struct health_facts {
    bool stopping;
    bool paused;                        /* by an injected fault */
    bool leader_missed;                 /* see discovery_leader_missed */
    bool lacks_space;                   /* for a snapshot that this node needs */
    bool reads_hang;                    /* the state machine has answered no read for long */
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

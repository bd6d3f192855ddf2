/*
 * The witness checks the decisions of a Raft core. It sees the input and output of each step,
 * and keeps an independent record of what the node has been told and has promised. It checks
 * that every decision is justified, and that every required decision is made. A broken rule is
 * therefore detected at once, not only in the rare run in which it harms a client.
 *
 * - witness.c: terms, persistence, and the follower's side of replication
 * - witness_votes.c: campaigns, votes and election results
 * - witness_leader.c: what a leader sends and commits, and when it transfers leadership or steps
 *   down
 * - witness_members.c: configuration changes
 * - witness_reads.c: read indexes and read leases
 *
 * Times are by the node's clock. Sets of nodes are bit masks indexed by id.
 */
#ifndef RAFTKV_SIM_WITNESS_H
#define RAFTKV_SIM_WITNESS_H

#include "lib/check/sim/sim.h"
#include "lib/raft/raft.h"

enum { WITNESS_READS = 64 }; /* only this many of the newest reads are tracked */

struct witness_sets {
    uint32_t members, voters, old; /* old: the outgoing voters of a joint configuration */
};

/* What a leader has received from one peer, and sent to it, in the current term. */
struct witness_peer {
    raft_index acknowledged, lost_up_to;
    uint64_t acknowledged_us, lost_us;
    uint64_t heard_us;     /* time of its last reply; initially the start of the term */
    uint64_t confirmed_us; /* send time of the newest request that it answered */
    uint64_t promised_us;  /* until then it will not vote for another node */
    uint64_t heartbeat_us;
    raft_index sent;  /* last index of the last append */
    uint64_t anew_us; /* when the leader last went back to resend entries */
    /* when an append was last sent or answered, or a request failed */
    uint64_t moved_us;
    raft_index dropped;           /* index of the configuration that removed it */
    uint64_t dropped_us, told_us; /* when it was removed, and when it was told of the commit */
    bool answered;
    bool may_repeat; /* entries may be resent, because an append was refused or may be lost */
    bool silent;     /* a request failed, and the peer has not replied since */
    bool probed;     /* it has accepted nothing since the leader went back */
    bool snapshot;   /* a snapshot is in flight */
};

struct witness_read {
    uint64_t id, asked_us;
    raft_index commit; /* the highest commit index in the cluster when the read began */
};

struct witness_place { /* a position in a log */
    raft_term term;
    raft_index index;
};

struct witness {
    struct witness_sets sets; /* of the latest configuration */
    uint64_t wake_us;
    /* Numbers of the last write issued and the last one completed, and since when the oldest
     * pending write has been awaited. */
    uint64_t issued, durable, write_us;
    uint64_t probe;       /* number of the last write that only probes the disk */
    uint64_t slow_us;     /* when the last slow write ended */
    uint32_t slow_writes; /* writes slower than an election timeout since the last fast one */
    uint64_t syncs_us[2], synced_us; /* the times of the last two syncs, and the end of the last */
    uint32_t unanswered;             /* requests from peers that have no reply yet */
    uint32_t reads;                  /* its own reads that have no result yet */
    bool stalled, diverged;
    raft_index verified, reported_commit;
    struct witness_place lost_up_to;

    raft_id promised_to;
    /* Until promised_us it must refuse its vote to others; until may_refuse_us it is allowed to. */
    uint64_t promised_us, may_refuse_us;
    uint64_t not_before_us, not_after_us; /* the window in which it must campaign */
    uint64_t stood_us, timeouts_us[2];
    uint64_t led_us; /* when it last led or heard from a leader */
    uint32_t votes;
    bool told_to_stand;
    bool may_count,
        /* It is a learner or has diverged, and a candidate possibly (may_count) or certainly
         * (needed_as_leader) needs its vote. */
        needed_as_leader;

    raft_index first; /* the first index of its term as leader */
    uint64_t transfer_us, withheld_us, read_lease_us;
    uint64_t told_us; /* when it last told its successor to campaign; 0: not yet */
    uint32_t leaving; /* set of removed members that have not learned of their removal */
    struct witness_peer peers[SIM_NODES_MAX + 1];
    struct witness_read asked[WITNESS_READS];
};

struct witness_step {
    struct sim_node *n;
    struct witness *w;
    const struct raft *before, *after;
    const struct raft_event *event;
    const struct raft_update *u;
    int status;
    uint64_t now_us;
    const struct raft_message *m; /* NULL if the event is not a message */
    /* the message's type if it is valid in this term; otherwise RAFT_MESSAGE_TYPES */
    enum raft_message_type heard;
    uint32_t sent; /* bit mask of the message types that the step sends */
    bool led, leads, same_term;
};

static inline uint32_t witness_bit(uint64_t id)
{
    return UINT32_C(1) << id;
}

/* Removes the lowest id from a set, and returns it. */
static inline raft_id witness_take(uint32_t *set)
{
    raft_id id = (raft_id)__builtin_ctz(*set);
    *set &= *set - 1;
    return id;
}

static inline bool witness_is_behind(struct witness_place a, struct witness_place b)
{
    return a.term != b.term ? a.term < b.term : a.index < b.index;
}

void witness_start(struct sim_node *n, bool fresh);
void witness_step(struct sim_node *n, const struct raft_event *event, const struct raft_update *u,
                  int status);
struct witness_sets witness_sets_of(const struct raft_configuration *c);
/* In a joint configuration, this requires a majority of both voter sets. */
bool witness_majority(const struct witness_sets *sets, uint32_t nodes);
/* The reply to this step's request, or NULL if the reply is deferred. */
const struct raft_message *witness_reply(const struct witness_step *x);
uint32_t witness_receivers(const struct witness_step *x, enum raft_message_type type);
/* The members that have answered this leader within an election timeout. */
uint32_t witness_answering(const struct sim_node *n, uint64_t now_us);

void witness_votes(const struct witness_step *x);
void witness_leader(const struct witness_step *x);
void witness_members(const struct witness_step *x);
void witness_reads(const struct witness_step *x);

#endif

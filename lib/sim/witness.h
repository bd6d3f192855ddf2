/*
 * The witness of a core. It sees what goes into each step and what comes out, keeps its own account
 * of what the node was told and has promised, and asks of every decision whether it had a reason,
 * and of every reason whether the decision followed. So a broken rule shows when it is broken, not
 * only in the rare run in which a client comes to harm by it.
 *
 * - witness.c: terms, what is saved, and the follower's side of replication
 * - witness_votes.c: who stands, who votes, who wins
 * - witness_leader.c: what a leader sends and commits, when it hands over or steps down
 * - witness_members.c: from one configuration to the next
 * - witness_reads.c: read indexes and leases
 *
 * Times are those of the node's clock. Sets of nodes are bits by id.
 */
#ifndef RAFTKV_SIM_WITNESS_H
#define RAFTKV_SIM_WITNESS_H

#include "lib/raft/raft.h"
#include "lib/sim/sim.h"

enum { WITNESS_READS = 64 }; /* the newest are kept in mind */

struct witness_sets {
    uint32_t members, voters, old; /* old: the other voters of a joint configuration */
};

/* What a leader was told by a peer in its term, and has sent to it. */
struct witness_peer {
    raft_index acknowledged, lost_up_to;
    uint64_t acknowledged_us, lost_us;
    uint64_t heard_us;     /* its last reply came; before the first, the term began */
    uint64_t confirmed_us; /* the newest request that it answered was sent */
    uint64_t promised_us;  /* it votes for nobody else until then */
    uint64_t heartbeat_us;
    raft_index sent;              /* the end of the last append */
    uint64_t anew_us;             /* appends last went back */
    uint64_t moved_us;            /* an append was last sent or answered, or something failed */
    raft_index dropped;           /* by the configuration there, … */
    uint64_t dropped_us, told_us; /* … then; it was told that this is committed */
    bool answered;
    bool may_repeat; /* something was refused or may be lost */
    bool silent;     /* something failed, and it has not answered since */
    bool probed;     /* it has accepted nothing since appends began anew */
    bool snapshot;   /* one is on its way */
};

struct witness_read {
    uint64_t id, asked_us;
    raft_index commit; /* anywhere in the cluster, then */
};

struct witness_place { /* in a log */
    raft_term term;
    raft_index index;
};

struct witness {
    struct witness_sets sets; /* of the latest configuration */
    uint64_t wake_us;
    uint64_t issued, durable, write_us; /* numbers of writes; since when one is waited for */
    uint64_t probe;                     /* number of the last write that only probes the disk */
    uint64_t slow_us;                   /* when the last slow write ended */
    uint32_t slow_writes; /* longer than an election timeout, since the last quick one */
    uint32_t unanswered;  /* requests of peers */
    uint32_t reads;       /* of its own, without a result */
    bool stalled, diverged;
    raft_index verified, told_commit;
    struct witness_place lost_up_to;

    raft_id promised_to;
    uint64_t promised_us, may_refuse_us;  /* until then it must refuse others its vote, and may */
    uint64_t not_before_us, not_after_us; /* it stands */
    uint64_t stood_us, timeouts_us[2];
    uint64_t led_us; /* when it last led, or heard a leader */
    uint32_t votes;
    bool told_to_stand;
    bool may_count,
        counted_on; /* a learner, or diverged, whose vote a candidate needs: perhaps, for certain */

    raft_index first; /* of its term as leader */
    uint64_t transfer_us, withheld_us, read_lease_us;
    uint64_t told_us; /* its successor was last told to stand; 0: not yet */
    uint32_t leaving; /* those that have still to learn that they were dropped */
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
    const struct raft_message *m; /* NULL: the event is no message */
    enum raft_message_type heard; /* its type if it counts in this term; else RAFT_MESSAGE_TYPES */
    uint32_t sent;                /* bits by type of the messages that go out */
    bool led, leads, same_term;
};

static inline uint32_t witness_bit(uint64_t id)
{
    return UINT32_C(1) << id;
}

/* Takes the lowest out of a set. */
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
bool witness_majority(const struct witness_sets *sets, uint32_t nodes); /* of both, if joint */
const struct raft_message *witness_reply(const struct witness_step *x); /* NULL: it comes later */
uint32_t witness_receivers(const struct witness_step *x, enum raft_message_type type);
/* The members that have answered this leader within an election timeout. */
uint32_t witness_answering(const struct sim_node *n, uint64_t now_us);

void witness_votes(const struct witness_step *x);
void witness_leader(const struct witness_step *x);
void witness_members(const struct witness_step *x);
void witness_reads(const struct witness_step *x);

#endif

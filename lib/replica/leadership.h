/*
 * Decides whether a leader gives up its office of its own accord. This uses no clock or I/O; hand_over.c calls it once in each
 * election timeout, which is called a round.
 *
 * A leader hands over to a voter that would commit far sooner, or else to one in the preferred zone, once that has been so for
 * several rounds in a row. It abstains if such a hand-over does not succeed, or if nothing commits although the other voters
 * could form a majority. Abstaining means that it steps down and sits out the next elections.
 *
 * A member that rests has lately been a slow leader itself. It gets no leadership for the sake of the zone, and a slow leader turns
 * to it only after a longer wait. That wait grows if the slowness seems to follow the leadership.
 */
#ifndef RAFTKV_REPLICA_LEADERSHIP_H
#define RAFTKV_REPLICA_LEADERSHIP_H

#include "lib/replica/timing_table.h"

/* A set has a bit for each position in the configuration. */
struct leadership_facts {
    const struct timing_table *timings;
    const struct raft_configuration *members;
    raft_id self;
    uint64_t round_us;
    bool by_speed;      /* false if only the zone counts */
    bool may_transfer;  /* nothing else is in progress that a transfer would break */
    uint32_t preferred; /* the members in the preferred zone */
    uint32_t able;      /* those that answer, and whose disks take entries */
    uint32_t silent;    /* those that do not answer this leader */
    uint32_t fit;       /* those that could lead at once */
    raft_index match[RAFT_MEMBERS_MAX];
    uint32_t zone_failures; /* each doubles the rounds before a transfer for the zone's sake */
    uint32_t own_rests;     /* how often this leader has lately left for being slow */
    uint64_t stuck_us;      /* for so long, entries have waited and none of their bytes has moved */
};

enum leadership_reason {
    LEADERSHIP_NO_REASON,
    LEADERSHIP_ZONE,
    LEADERSHIP_SLOW,
    LEADERSHIP_STUCK,
    LEADERSHIP_DAMAGED
};

/* What a leader remembers between rounds. It begins as zeros in each term. */
struct leadership_memory {
    /* The rounds in which some voter would have committed far sooner, less the forgiven ones. */
    uint32_t slow_rounds;
    uint32_t rested_rounds; /* the same for voters that rest */
    uint32_t quick_rounds;  /* in which no voter would have committed far sooner */
    struct leadership_candidate {
        raft_id id;
        enum leadership_reason reason;
        uint32_t rounds; /* in a row, in which it was fit and wanted for that reason */
    } candidates[RAFT_MEMBERS_MAX];
};

struct leadership_decision {
    enum leadership_reason reason; /* without one, the leader stays */
    raft_id successor;             /* 0 if it abstains */
    struct leadership_memory memory;
};

struct leadership_decision leadership_decide(const struct leadership_facts *f,
                                             const struct leadership_memory *before);

#endif

/*
 * A bounded model checker. It visits every state that a cluster of real cores (lib/raft) can
 * reach within the given bounds. The search is breadth first, so the first violation found has
 * the fewest steps.
 *
 * A state consists of all nodes (core, disk and pending writes), the messages in flight,
 * everything ever committed, and the remaining budgets. Time is not part of a state: a timeout
 * may happen at any moment, and promises not to vote have always expired. The search therefore
 * covers every election that some timing allows, but not the mechanisms that depend on clocks,
 * such as read leases. Messages are delivered in any order. States that differ only in the names
 * of nodes count as one.
 *
 * The step of a core for a given state and event is computed once and cached (step.c), so most
 * of the search consists of lookups.
 */
#ifndef RAFTKV_EXPLORE_EXPLORE_H
#define RAFTKV_EXPLORE_EXPLORE_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"

enum {
    EXPLORE_NODES_MAX = 6,      /* initial voters and waiting nodes together */
    EXPLORE_BUDGET_MAX = 15,    /* maximum of each budget */
    EXPLORE_IN_FLIGHT_MAX = 16, /* maximum of options.messages */
    EXPLORE_LOG_MAX = 15,       /* maximum index, and maximum term */
    EXPLORE_JOBS_MAX = 64,
    EXPLORE_DEPTHS = 512, /* depths that have their own counter in the report */
};

/* A budget limits how often a kind of event may happen on the path to a state. */
enum explore_budget {
    EXPLORE_TIMEOUTS,    /* election timeouts, and leaders that lose their quorum */
    EXPLORE_HEARTBEATS,  /* a leader's heartbeats, or a follower's repeated read index request */
    EXPLORE_CRASHES,     /* a node crashes and restarts at once */
    EXPLORE_LOSSES,      /* lost messages, not counting those beyond the in-flight limit */
    EXPLORE_DUPLICATES,  /* messages delivered twice */
    EXPLORE_PROPOSALS,   /* proposed entries */
    EXPLORE_CHANGES,     /* membership changes */
    EXPLORE_TRANSFERS,   /* leadership transfers */
    EXPLORE_COMPACTIONS, /* compactions of one node's log */
    EXPLORE_READS,
    EXPLORE_RELAYS, /* relays that a node begins at any moment, without a failed pre-vote */
    EXPLORE_BUDGETS
};

/* The kinds of transition from one state to the next. */
enum explore_kind {
    EXPLORE_TIMEOUT,
    EXPLORE_HEARTBEAT,
    EXPLORE_LATE, /* a leader stops waiting for a transfer or for a leaving member */
    EXPLORE_PERSISTED,
    EXPLORE_CRASH,
    EXPLORE_PROPOSE,
    EXPLORE_CHANGE,
    EXPLORE_TRANSFER,
    EXPLORE_COMPACT,
    EXPLORE_READ,
    EXPLORE_RELAY,
    EXPLORE_SNAPSHOT_FAILS,
    EXPLORE_DELIVER,
    EXPLORE_DUPLICATE, /* a message is delivered and stays in flight */
    EXPLORE_KINDS
};

const char *explore_budget_name(enum explore_budget budget); /* for example "timeouts" */
const char *explore_kind_name(enum explore_kind kind);       /* for example "timeout" */

struct explore_progress {
    uint64_t states, transitions;
    uint64_t queued; /* states of this depth that are not yet expanded */
    uint32_t depth;
    uint64_t memory_bytes;
    uint64_t elapsed_ms;
};

struct explore_options {
    uint64_t nodes;  /* initial voters */
    uint64_t spares; /* non-members with empty disks */
    uint64_t budgets[EXPLORE_BUDGETS];
    uint64_t messages; /* maximum in flight; any choice of a step's excess messages is lost */
    uint64_t batch;    /* maximum entries in one append */
    /* true: writes complete later, and a crash may lose them; false: they are durable at once */
    bool slow_disk;
    bool lazy;     /* every follower may lag */
    bool hubs;     /* also run the check of progress.c */
    bool symmetry; /* states that differ only in the names of voters count as one */
    /* limits; 0 means none, except for memory_bytes */
    uint64_t depth, states, memory_bytes, time_ms;
    uint64_t jobs; /* threads */
    /* called periodically; may be NULL */
    void (*progress)(const struct explore_progress *);
};

enum explore_end {
    EXPLORE_WHOLE,    /* every state within the bounds was visited */
    EXPLORE_VIOLATED, /* see `violation` and `steps` in the report */
    EXPLORE_DEPTH,    /* this and the next three: a limit ended the search */
    EXPLORE_STATES,
    EXPLORE_MEMORY,
    EXPLORE_TIME,
    EXPLORE_CUT, /* complete, except for the steps counted in `cut` */
};

/* One step of a counterexample. */
struct explore_step {
    char *text;  /* for example "node 2 compacts its log" */
    char *trace; /* the core's decisions, one per line; may be empty */
};

struct explore_report {
    enum explore_end end;
    uint64_t states, transitions;
    uint64_t cut;   /* steps skipped because they need more writes or entries than a state holds */
    uint32_t depth; /* depth of the deepest state found */
    uint64_t per_depth[EXPLORE_DEPTHS];
    uint64_t per_kind[EXPLORE_KINDS]; /* transitions */
    /* distinct node states, distinct messages, and steps computed by the real core */
    uint64_t node_states, message_kinds, core_steps;
    /* renamings of nodes that count as one state */
    uint32_t permutations;
    uint64_t memory_bytes; /* peak memory use */
    double seconds;
    double collision_odds; /* upper bound on the probability that two states shared a fingerprint */
    const char *violation; /* the violated invariant, as a static string */
    struct explore_step *steps;
    size_t step_count;
};

/* Returns 0 if the search ran, whatever its result, or ERR_USAGE if the bounds are too large. */
int explore_run(const struct explore_options *options, struct explore_report *report,
                struct err *err);
void explore_report_release(struct explore_report *report);

#endif

/*
 * The state of one run. This header includes the other private headers. The simulator's files are:
 *
 * - sim.c: virtual time, the event queue and the phases of a run
 * - plan.c: the parameters and the fault schedule that a seed selects
 * - faults.c: injecting and ending faults
 * - node.c: a node's life cycle, clock and replica
 * - disk.c: raft.db: writes, log reads, and what survives a crash
 * - state.c: the state machine thread and the flusher
 * - snapshot.c: sending and installing snapshots
 * - base.h: kv.db as the state machine reads it
 * - net.c: messages between nodes
 * - hello.c: address discovery and its hello messages
 * - address_changes.c: members that restart at new addresses
 * - health.c: compares the verdict of /health with what clients experience
 * - bandwidth.c: links with limited bandwidth
 * - client.c: clients and their retries
 * - requests.c: what clients ask for
 * - txn.h, locks.h, watchers.h: the clients of transactions, locks and the history
 * - auth.h: users, roles and tokens
 * - indexes.h: secondary indexes
 * - zones.h: zones, and the leader's preferred one
 * - forward.c: the transport of the real forwarder
 * - cache.c: GETs through the real read cache
 * - keys.c: the keys, values and commands that clients write
 * - backup.c: making and restoring backups
 * - admin.c: membership changes and leadership transfers
 * - rollback.c: rolling a member's disk back to an older copy
 * - check.c: invariants of cores and logs
 * - model.h: the reference model of the state machine and of responses to clients
 * - witness.h: checks that each decision of a core is justified
 * - audit.h: checks how a replica handles its inputs
 * - liveness.c: checks that a majority makes progress and that all nodes converge
 * - lasting_faults.c: checks progress despite full or dead disks and diverged members
 * - calm.c: checks that nothing waits for a timer when all is healthy
 * - minimise.c: shrinks a failing run
 *
 * Each part has its own random number generator, so that omitting a fault changes the rest of
 * the run as little as possible.
 *
 * Terms used in all these files:
 *
 * - An exchange is a request to a peer together with its reply.
 * - A record is a client's logical request, and an op is one attempt to carry it out.
 * - A node's life is a counter that grows at each start and each kill. A generation is a unique
 *   number given to a reusable slot. Events carry one of the two, so that stale events are
 *   recognized.
 * - A node set is a bit mask indexed by node id.
 */
#ifndef RAFTKV_SIM_SIM_INTERNAL_H
#define RAFTKV_SIM_SIM_INTERNAL_H

#include <setjmp.h>

#include "lib/base/prng.h"
#include "lib/check/sim/lease/locks.h"
#include "lib/check/sim/node_internal.h"
#include "lib/check/sim/oracle/check_internal.h"
#include "lib/check/sim/watch/watchers.h"

/* ---- rolled-back disks ---- */

struct sim_rollback {
    raft_id node;
    struct sim_disk disk; /* the copy of raft.db */
    struct base_map *map; /* the copy of kv.db; NULL: there is no copy */
    raft_index members;   /* index of the copy's configuration */
    raft_id deposed;      /* the leader that was cut off when it was taken; 0: none */
    uint32_t looks;       /* remaining polls for a safe moment to roll back */
    bool is_back;         /* the disk was rolled back, and the node has not caught up to `had` */
    raft_index had;       /* its last index before the rollback */
    raft_index promised;  /* the highest index that it may have acknowledged */
    /* the term of the leader that believes `promised`; 0 once it notices the loss */
    raft_term trusted_in;
};

struct sim_backup {
    raft_index index;
    struct base_map *copy; /* NULL: not made yet */
    raft_id node;
    struct digest sessions;
};

/* ---- the run ---- */

struct sim_job {
    struct raft_change change;
    bool until_done;  /* never give up: the job replaces a wiped member */
    raft_index taken; /* the index at which a leader appended the change; 0: not yet */
    raft_term taken_in;
    uint32_t tries;
};

struct sim_accepted { /* a membership change that a leader has accepted */
    raft_index index;
    raft_term term;
    struct raft_change change;
};

struct sim {
    struct sim_setup setup;
    struct sim_plan plan;
    struct sim_result *result;
    jmp_buf violated;

    uint64_t now_us;
    uint64_t still; /* events since virtual time last advanced */
    uint64_t last_number;
    struct sim_queue queue;

    struct prng net, disk, state, client, fault, admin, clock, batches, options, returns, restarts,
        limits, copies, errors, backups, rivals, moves, txns, users, partner;
    kv_version partner_version; /* the version that the scripted standby claims to have */
    raft_id victim;             /* the node that the last fault hit */
    uint64_t faults_left;       /* bit mask of the faults that have not begun yet */

    struct sim_node nodes[SIM_NODES_MAX + 1];
    /* A tournament tree that finds the node with the earliest job. Each leaf holds a node's next
     * due time, with its id in the lowest bits. Element i is the minimum of elements 2i and 2i +
     * 1, so element 1 names the node that runs next. */
    uint64_t turns[2 * SIM_LEAVES];
    uint32_t unsettled;  /* set of nodes whose leaf is out of date */
    uint32_t node_count; /* nodes created so far; ids are 1 to node_count */
    struct digest cluster_id;
    struct membership first;
    uint64_t generation; /* the last generation given to an exchange, transfer or op */

    struct sim_exchange *exchanges;
    uint32_t exchange_count, exchange_space, exchange_free; /* exchange_free: index + 1 */
    struct sim_timeout *timeouts;                           /* ring buffer, ordered by time */
    size_t timeout_first, timeout_count, timeout_space;
    uint64_t lossy_until_us;
    struct sim_line *lines; /* by sender and receiver; allocated at first use */
    struct sim_hello **hellos;
    size_t hello_count, hello_space;
    struct member_address seeds[SIM_NODES_MAX]; /* discovery seeds for later starts */
    uint32_t seed_count;

    struct sim_transfer transfers[SIM_NODES_MAX * SIM_NODES_MAX];
    uint32_t transfers_used;           /* slots from here on have never been used */
    struct peer_request_info answered; /* the request whose reply is being delivered to a replica */

    struct sim_op *ops; /* array of SIM_OPS */
    uint32_t op_free, op_free_count, op_made;
    struct sim_client clients[SIM_PROBE + 1];
    bool quiet; /* clients start no new requests */
    bool only_writes;
    raft_id joiner;     /* the node that is added at the end and must become a voter */
    uint64_t frozen_us; /* when the current progress check began; 0: none has yet */
    uint64_t succeeded; /* writes begun since then and acknowledged to a client */

    struct sim_job jobs[SIM_ADMIN_JOBS];
    uint32_t job_count;
    struct sim_accepted *accepted;
    size_t accepted_count, accepted_space;

    struct sim_rollback older;
    bool calm;               /* the fault phase is over */
    uint32_t prompt;         /* set of nodes that must not wait for a timer (calm.c) */
    uint64_t enough_records; /* the record count at which that check ends */
    bool cuts_wait;          /* replicas are not told of checkpoints, so they do not compact */
    uint64_t flush_lag_us;   /* the extra delay of each flush on all nodes (audit_indexes.c) */
    bool diverged;           /* some node has reported a diverged digest */
    uint64_t time_max_ms;    /* the highest cluster time that any leader has issued */
    uint64_t preferred_us;   /* when a client last asked for a preferred zone */
    struct sim_backup backup;
    struct sim_locks locks;
    struct sim_watchers watchers;
    struct sim_indexes indexes;
    struct sim_model model;
    struct sim_check check;
};

static inline uint64_t sim_min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t sim_max(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Reports a violation unless `rule` holds. `deed` completes a sentence whose subject is node
 * `n`. */
#define SIM_MUST(n, rule, deed) ((rule) ? (void)0 : sim_blame(n, deed))

/* sim.c */
[[noreturn, gnu::cold]] void sim_blame(const struct sim_node *n, const char *deed);
/* Records the violation and ends the run. */
[[noreturn, gnu::cold, gnu::format(printf, 2, 3)]] void sim_violated(struct sim *s, const char *fmt,
                                                                     ...);
[[gnu::cold, gnu::format(printf, 3, 4)]] void sim_note(struct sim *s, raft_id id, const char *fmt,
                                                       ...);
void sim_push(struct sim *s, uint64_t at_us, enum sim_event_kind kind, uint32_t index,
              uint64_t generation);
void sim_run_until(struct sim *s, uint64_t until_us, bool (*enough)(struct sim *));
void *sim_space(void *items, size_t *space, size_t wanted,
                /* Grows an array to at least `wanted` items, and zeroes the new ones. */
                size_t item_bytes);
/* Doubles the capacity of a full ring buffer that begins at `first`. */
void *sim_ring_grow(void *items, size_t *space, size_t first, size_t item_bytes);

/* Returns a random number from least to least + range. It multiplies instead of dividing,
 * because it is called for every event. */
static inline uint64_t sim_draw(struct prng *p, uint64_t least, uint64_t range)
{
    return least +
           (range >> 32 ? prng_below(p, range + 1) : (prng_next(p) >> 32) * (range + 1) >> 32);
}

static inline bool sim_chance(struct prng *p, uint32_t per_mille)
{
    return sim_draw(p, 0, 999) < per_mille;
}

static inline bool sim_has(const struct sim *s, enum sim_trait trait)
{
    return s->plan.traits >> trait & 1;
}

/* backup.c */
void sim_backup_event(struct sim *s);
void sim_backup_flushed(struct sim_node *n, const struct memtable *m);

/* admin.c */
void sim_admin_committed(struct sim *s,
                         /* Checks that a committed configuration has each member's correct
                          * address. */
                         const struct membership *m);
void sim_admin_job(struct sim *s, const struct raft_change *change, bool until_done);
void sim_admin_event(struct sim *s);
/* checks that all accepted changes took effect */
void sim_admin_end(struct sim *s);
bool sim_admin_transfer(struct sim *s, uint64_t pick); /* false if no leader is running */

/* faults.c */
void sim_faults_make(struct sim *s);
/* If `victim` is 0, the fault picks its own target. */
void sim_fault_begin(struct sim *s, uint32_t fault, raft_id victim);
void sim_fault_ambush(struct sim_node *n, const struct raft_event *event,
                      const struct raft_update *u);
void sim_fault_end(struct sim *s, uint32_t fault, raft_id id);
void sim_fault_leads(struct sim_node *n);
void sim_fault_rival(struct sim *s, raft_id id);
void sim_isolate(struct sim *s, raft_id id, uint64_t for_us);
void sim_heal_node(struct sim_node *n);
raft_id sim_new_member(struct sim *s); /* starts a new node; 0 if there are too many */

/* rollback.c */
void sim_rollback_make(struct sim *s);
void sim_rollback_event(struct sim *s);
void sim_rollback_told(
    struct sim *s); /* The rolled-back member has learned which entries it lost. */
void sim_rollback_free(struct sim *s);
/* The leader has received an append reply from `peer`. */
void sim_rollback_heard(struct sim *s, const struct raft *leader, raft_id peer);
/* Whether the leader may believe that `peer` has `match` on disk, because it did before its disk
 * was rolled back. */
bool sim_rollback_excuses(const struct sim *s, const struct raft *leader, raft_id peer,
                          raft_index match);

#endif

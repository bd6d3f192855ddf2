/*
 * Private declarations of the simulator. Its files are:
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
 * - moves.c: members that restart at new addresses
 * - health.c: compares the verdict of /health with what clients experience
 * - line.c: links with limited bandwidth
 * - client.c: clients and their retries
 * - requests.c: what clients ask for
 * - txn.h, locks.h, watchers.h: the clients of format 3
 * - auth.h: users, roles and tokens
 * - indexes.h: secondary indexes
 * - zones.h: zones, and the leader's preferred one
 * - forward.c: the transport of the real forwarder
 * - cache.c: GETs through the real read cache
 * - keys.c: the keys, values and commands that clients write
 * - backup.c: making and restoring backups
 * - admin.c: membership changes and leadership transfers
 * - older.c: rolling a member's disk back to an older copy
 * - check.c: invariants of cores and logs
 * - model.h: the reference model of the state machine and of responses to clients
 * - witness.h: checks that each decision of a core is justified
 * - audit.h: checks how a replica handles its inputs
 * - end.c: checks that a majority makes progress and that all nodes converge
 * - hardship.c: checks progress despite full or dead disks and diverged members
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
#include "lib/check/sim/base.h"
#include "lib/check/sim/base_map.h"
#include "lib/check/sim/lease/locks.h"
#include "lib/check/sim/oracle/audit.h"
#include "lib/check/sim/oracle/model.h"
#include "lib/check/sim/oracle/witness.h"
#include "lib/check/sim/plan.h"
#include "lib/check/sim/sim.h"
#include "lib/check/sim/watch/watchers.h"
#include "lib/check/sim/zones.h"
#include "lib/policy/discovery.h"
#include "lib/policy/forwarder.h"
#include "lib/policy/health.h"
#include "lib/policy/read_cache.h"
#include "lib/replica/replica.h"

enum {
    SIM_START_US = 10000000,         /* global time at the start of a run */
    SIM_PEER_TIMEOUT_US = 2000000,   /* timeout for a peer's reply */
    SIM_BATCH_MAX = 1024,            /* maximum writes in one transaction */
    SIM_OPS = 512,                   /* maximum ops in flight */
    SIM_PROBE = SIM_CLIENTS_MAX + 1, /* number of the extra client that probes single nodes */
    SIM_SESSIONS = 100000,
    SIM_SESSION_MS = 40000,  /* a session TTL longer than any request can be delayed */
    SIM_STANDSTILL = 200000, /* events at one instant that count as a livelock */
    SIM_SNAPSHOT_TIMEOUT_US = 8000000,
    SIM_NEVER_US = 2000000000, /* longer than any phase of a run */
    SIM_ADMIN_JOBS = 64,
    SIM_AUTH_BYTES = 1 << 30, /* limit on the output of state_auth_changes */
    SIM_NUMBER_BITS = 28,     /* bits for an event's number; the rest hold 19 hours of time */
    SIM_LEAF_BITS = 4,
    SIM_LEAVES = 1 << SIM_LEAF_BITS, /* all node ids are less than this */
};
_Static_assert((int)SIM_NODES_MAX < (int)SIM_LEAVES, "each node has a leaf");

/* ---- events ---- */

enum sim_event_kind {
    SIM_REQUEST, /* a request arrives; index names an exchange */
    SIM_REPLY,
    SIM_FAILED,
    SIM_HELLO, /* a hello arrives; index names a hello */
    SIM_HELLO_ANSWER,
    SIM_HELLO_FAILED,
    SIM_LINE,   /* a link finishes transmitting a message; index names a line */
    SIM_COPIED, /* a snapshot has been copied; index names a transfer */
    SIM_ARRIVED,
    SIM_SENT,      /* the receiver's answer to a snapshot arrives, or the sender times out */
    SIM_CALL,      /* a client's op arrives at a node; index names the op */
    SIM_FORWARDED, /* a forwarded op arrives at the leader */
    SIM_PASSED_ON, /* the leader's answer arrives at the forwarding node */
    SIM_ANSWER,    /* an answer arrives at the client */
    SIM_CLIENT,    /* a client starts its next op, or times out */
    SIM_FAULT,     /* a fault begins */
    SIM_FAULT_END,
    SIM_ADMIN,
    SIM_RESTART,
    SIM_OLDER, /* a member's disk is copied or rolled back */
    SIM_BACKUP,
    SIM_STRAY,
    SIM_WATCH, /* a watcher reads; index names it */
    SIM_SEEK,  /* a seeker reads; index names it */
    SIM_RIVAL, /* a new leader is cut off */
};

struct sim_event {
    uint64_t order; /* the time, with the creation number in the lowest bits */
    enum sim_event_kind kind;
    uint32_t index;      /* the exchange, line, op, client, fault or node concerned */
    uint64_t generation; /* that object's generation or life; the event is stale if it differs */
};

struct sim_queue {
    struct sim_event *events; /* sorted, in positions first to end - 1 */
    size_t first, end, space;
};

/* ---- a request to a peer, and its reply ---- */

struct sim_exchange {
    uint64_t generation; /* 0: the slot is free */
    raft_id from, to;
    uint64_t from_life, to_life;
    enum raft_message_type type;
    struct peer_asked asked;
    bool settled;        /* the sender has received the reply or a failure */
    bool waiting;        /* the receiver has not replied yet */
    uint32_t events;     /* queued events that refer to this exchange */
    bool double_;        /* a duplicate delivery, whose reply is discarded */
    raft_index stranger; /* for SIM_FAILED: index of the configuration that excludes the sender */
    uint64_t bytes;      /* size of its entries, in runs that model sizes */
    uint64_t give_up_us; /* extended deadline for a large request */
    bool on_line;        /* it is being transmitted; only then are the next three fields valid */
    uint32_t line_next;  /* the exchange that finishes next on the line, + 1 */
    uint64_t served_at;  /* it finishes when the line's `served` reaches this value */
    uint64_t latency_us;
    struct peer_message request;
    struct raft_message reply;
    enum peer_space space;     /* disk space that the replying node reports */
    struct peer_digest digest; /* state digest that the replying node reports */
    enum peer_condition condition;
    uint64_t arrived_us; /* by the receiver's clock */
    uint32_t next_free;
    struct peer_troubles troubles; /* carried by a heartbeat */
};

struct sim_timeout {
    uint64_t at_us, generation;
    uint32_t exchange;
};

/* A line: a link with limited bandwidth from one node to another (line.c). */
struct sim_line {
    uint32_t count, first; /* exchanges that share the line; the first to finish, + 1 */
    uint64_t served;       /* cumulative share of each exchange, in thousandths of a byte */
    uint64_t at_us;        /* when `served` was last updated */
    uint64_t generation;   /* generation of the pending SIM_LINE event */
    uint64_t arrives_us;   /* arrival time of the last byte transmitted so far */
    uint64_t awaited;      /* bytes of requests that have no reply or failure yet */
    uint64_t sent;         /* bytes sent since the counter was reset */
};

/* ---- snapshots in flight ---- */

struct sim_copy {
    uint32_t references;
    struct base_map *map;
    struct snapshot_cut cut;
};

struct sim_transfer {
    uint64_t generation; /* 0: the slot is free */
    raft_id from, to;
    uint64_t from_life;
    raft_term term;
    /* the index that the snapshot must reach; the log is needed from `kept` on */
    raft_index wanted, kept;
    uint64_t written_bytes; /* the sender's ledger.written_bytes when the transfer began */
    struct sim_copy *copy;
    bool ok;
};

/* ---- clients ---- */

/* The state of a write that its node has given to the forwarder. */
struct sim_forwarding {
    struct forward_item item;
    bool in_flight;
    uint64_t attempt;             /* the generation of the op whose reply is awaited; 0: none */
    uint64_t until_us;            /* the attempt ends then, by the node's clock */
    struct forward_result result; /* the attempt's result unless a reply arrives first */
    bool ever_sent;
    uint32_t unrefused; /* attempts that may reach a leader and have not been refused */
};

/* One attempt to carry out a client's request. `replica` is the first field and all ops are in
 * one array, because the replica breaks ties between requests by address and runs must be
 * reproducible. */
struct sim_op {
    struct replica_request replica;
    uint64_t generation; /* 0: the slot is free */
    uint64_t record;
    uint64_t made_us;
    uint32_t next_free;
    raft_id at;            /* the node that holds the op, or held it last */
    raft_id forwarder;     /* the node that forwarded this op; 0 if a client sent it */
    struct sim_op *origin; /* the client's op that this one forwards; it may have ended */
    struct sim_forwarding forwarding;
    uint64_t timeout_us;
    bool held; /* the replica or state machine of node `at` holds it */
    struct replica_answer answer;
    uint64_t bytes, weight;  /* size and weight of a write's entry */
    raft_index evaluated_at; /* index at which a read was evaluated */
    uint64_t called_us;      /* when it arrived at its node */
    /* at a read's arrival: the cluster's commit index, and that node's last index */
    raft_index commit, last;
};

struct sim_client {
    uint32_t number;
    uint32_t session; /* its number in the model; 0: none yet */
    struct identity who;
    bool denied; /* its last write was not allowed */
    uint64_t seq;
    bool known;             /* a write of this session has been answered */
    uint64_t record;        /* the current request; 0: idle */
    uint64_t op_generation; /* generation of the op that it waits for; 0: none */
    kv_version seen;        /* the highest version that it was told */
    uint32_t tries;
    bool doubt;          /* an earlier attempt may have been applied */
    raft_id node;        /* the node to ask; 0: the last one gave no answer */
    raft_id asked;       /* the node asked last, whether or not it answered */
    uint64_t turn;       /* incremented to invalidate older SIM_CLIENT events */
    uint32_t unanswered; /* consecutive unanswered requests while progress is checked */
    raft_id only;        /* SIM_PROBE: the only node that it asks, until it is served */
    bool reads;          /* SIM_PROBE: whether it reads or writes */
};

/* ---- nodes ---- */

enum sim_due {
    SIM_DUE_WAKE,
    SIM_DUE_TURN,
    SIM_DUE_DISK,
    SIM_DUE_LOG_READ,
    SIM_DUE_STATE,
    SIM_DUE_RESULTS,
    SIM_DUE_FLUSH,
    SIM_DUE_CHECKPOINT,
    SIM_DUE_INSTALL,
    SIM_DUE_FORWARD,
    SIM_DUE_SECOND,
    SIM_DUES
};

enum sim_write_kind { SIM_WRITE, SIM_COMPACT };

struct sim_write {
    enum sim_write_kind kind;
    struct replica_write *write;
    struct snapshot_cut *cut; /* for SIM_COMPACT */
};

struct sim_disk {
    struct raft_hard_state hard;
    struct snapshot_cut base; /* where the log begins */
    struct entry **log;       /* entries from base.index + 1 on */
    size_t count, space;
    struct sim_write *queue; /* ring buffer of pending writes */
    size_t queue_first, queue_count, queue_space;
    size_t batch;         /* queued writes that are in the current transaction */
    struct sim_log_read { /* a pending log read; a change of leader may add another */
        uint64_t id;
        raft_index first, last;
        uint64_t bytes_max;
    } * reads;
    size_t read_count, read_space;
};

struct sim_work { /* a job for the state machine thread */
    struct entry **entries;
    size_t count;
    uint32_t op;  /* for a read: the op's index + 1 */
    bool cached;  /* the read cache answered it */
    bool expired; /* a query for expired sessions */
    uint64_t expired_ms;
    struct replica_applied_entry *results;
    struct state_header header; /* after the last of the results */
    struct buf auth;            /* what they have changed in users, roles and tokens */
    char (*ids)[COMMAND_CLIENT_BYTES + 1];
};

struct sim_works {
    struct sim_work *items; /* ring buffer */
    size_t first, count, space;
};

struct sim_node {
    raft_id id; /* 1 to SIM_NODES_MAX */
    struct sim *sim;
    struct replica *replica; /* NULL while the node is down */
    struct raft *before;     /* the core as it was before the last step */
    uint64_t life;           /* incremented at each start and each kill */
    bool started;            /* it has run before, so it may have sent messages */
    bool was_member;         /* it has been listed in a committed configuration */
    bool wiped;              /* its data directory is lost permanently */
    bool dying;              /* its replica is being freed, so its answers reach no client */
    uint64_t due_us[SIM_DUES];
    enum sim_due first; /* the earliest of due_us; valid unless the node is in sim.unsettled */
    enum sim_due due;   /* the job that it ran last */
    uint64_t wake_us;   /* time of SIM_DUE_WAKE by its own clock; 0: must be recomputed */
    uint64_t paused_until_us;
    uint64_t trace_read;
    raft_term asked_in;     /* its term when it last sent TIMEOUT_NOW */
    raft_term refused_term; /* the term of its candidacy to which `refused` applies */
    uint32_t refused;       /* set of nodes that refused it their vote in that term */

    /* its clock: local = base + (global - since) * (1 + ppm / 10^6) */
    uint64_t clock_base_us, clock_since_us;
    int32_t clock_ppm;
    int64_t wall_offset_ms;

    uint64_t election_us, value_bytes_max; /* settings that may differ between nodes */
    struct replica_options options;
    struct witness witness;
    struct ledger ledger;
    uint32_t calls; /* calls into its replica since it started */

    struct sim_disk disk;
    uint64_t written_bytes; /* bytes of entries written since the counter was reset */
    uint64_t disk_stalled_until_us, disk_slow_until_us;
    /* disk space available for writes, and for deletes */
    uint64_t space, delete_space;
    /* Pending failures: the next write of raft.db, the next sync of kv.db, and all flushes for a
     * while. */
    bool disk_breaks, sync_breaks, flush_breaks;
    uint32_t flush_failures;
    uint64_t state_stalled_until_us, flush_stalled_until_us;

    /* Its kv.db. In runs that lose unsynced data, the map's mark is the state that survives. */
    struct base_map *map;
    raft_index synced_index;
    struct state *state;
    struct auth *auth; /* it follows the state, as of the results that the replica has received */
    struct sim_base base;
    /* already in kv.db, but the state machine has not been told yet */
    const struct memtable *flushing;
    raft_index backup_at; /* index at which a memtable must end for a backup; 0: none */
    struct sim_works works, done;
    raft_index handed;
    struct read_cache *cache;
    struct buf cached_body;

    struct forwarder *forwarder;
    uint32_t forwarding;      /* the number of writes that the forwarder holds */
    uint64_t forward_wake_us; /* when forwarder_expire() is due, by the node's clock */

    bool installing;
    uint64_t generation; /* number of snapshots installed */
    struct snapshot_cut install_cut;
    struct sim_copy *received, *install;
    uint32_t incoming; /* the transfer whose sender waits for the installation, + 1 */
    uint64_t incoming_generation;

    uint64_t cut_until_us[SIM_NODES_MAX + 1]; /* outgoing links, by receiver */
    uint64_t clog_until_us[SIM_NODES_MAX + 1];
    uint64_t slow_until_us; /* until then all its links are slow */
    uint64_t flap_until_us;
    uint32_t echo; /* bit mask of message types; the next such request to it arrives many times */

    /* the port on which it listens, or will after its next start */
    uint32_t port;
    uint32_t routes[SIM_NODES_MAX + 1]; /* the port to which it sends, by receiver */
    struct member_address advertised;
    struct discovery *discovery; /* NULL if it is down, or if members do not move in this run */
    struct health_view health;
    struct peer_troubles tells; /* the troubles that it reports in its heartbeats */
    struct sim_unserved {       /* writes that it received while it reported itself writable */
        uint32_t writes;
        uint64_t since_us, asked_us, watched_us;
        raft_index commit; /* the cluster's commit index throughout that time */
    } unserved;
};

/* ---- the checker's record of all logs ---- */

struct sim_known {    /* an entry that some node has written to its log */
    raft_index index; /* 0: the slot is free */
    uint64_t at_us;   /* when it was first written, or committed */
    raft_term term;
    uint32_t crc;
    uint64_t record, asked_us; /* the request in it, if any, and when that reached the leader */
};

struct sim_check {
    struct sim_known *known; /* hash table */
    size_t known_count, known_space;
    struct sim_known *committed; /* by index */
    raft_term *committed_in;     /* by index: the term of the leader that committed it */
    size_t committed_space;
    raft_index commit; /* the highest commit index of any node */
    raft_id *leaders;  /* by term */
    size_t leaders_space;
};

/* ---- rolled-back disks ---- */

struct sim_older {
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
    uint32_t wiped_count;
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
    uint32_t transfers_used;    /* slots from here on have never been used */
    struct peer_asked answered; /* the request whose reply is being delivered to a replica */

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

    struct sim_older older;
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
_Noreturn void sim_blame(const struct sim_node *n, const char *deed) __attribute__((cold));
/* Records the violation and ends the run. */
_Noreturn void sim_violated(struct sim *s, const char *fmt, ...)
    __attribute__((cold, format(printf, 2, 3)));
void sim_note(struct sim *s, raft_id id, const char *fmt, ...)
    __attribute__((cold, format(printf, 3, 4)));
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

/* node.c */
void sim_nodes_make(struct sim *s);
void sim_nodes_free(struct sim *s);
/* Creates a node with an empty disk, not yet started. Returns NULL if there are too many nodes. */
struct sim_node *sim_node_new(struct sim *s);
void sim_node_start(struct sim_node *n);
void sim_node_kill(struct sim_node *n, bool power);
void sim_node_due(struct sim_node *n, enum sim_due due, uint64_t at_us);
/* the node whose job is due first */
struct sim_node *sim_node_soonest(struct sim *s, uint64_t *at_us);
/* runs the node's earliest job */
void sim_node_next(struct sim_node *n);
void sim_node_after(struct sim_node *n); /* must follow each call into its replica */
void sim_node_space(struct sim_node *n); /* reports its free disk space to its replica */
uint64_t sim_clock(const struct sim_node *n);
uint64_t sim_drift_us(const struct sim *s,
                      uint64_t us); /* the most that a clock can drift in `us` */
uint64_t sim_wall_ms(const struct sim_node *n);
bool sim_runs(const struct sim_node *n); /* up and not paused */
uint64_t sim_resumes_us(
    /* When to try a paused node again. It may be healed before its pause ends. */
    const struct sim_node *n);
/* Of the nodes that consider themselves leader, the one with the highest term; 0 if none does. */
raft_id sim_leader(const struct sim *s);
/* Whether a later leader exists or will exist, possibly with another configuration. A leader
 * that is paused or partitioned does not know this itself. */
bool sim_is_deposed(const struct sim *s, const struct raft *leader);
raft_id sim_any(struct sim *s, struct prng *p); /* a random node that is up; 0: none */

/* disk.c */
void sim_disk_persist(void *self, struct replica_write *w);
void sim_disk_log_read(void *self, uint64_t id, raft_index first, raft_index last,
                       uint64_t bytes_max);
void sim_disk_compact(void *self, raft_index index, raft_term term, const struct membership *m);
uint64_t sim_disk_lag_us(const struct sim_node *n, enum sim_file file);
void sim_disk_begin(struct sim_node *n);
void sim_disk_done(struct sim_node *n);
void sim_disk_read_done(struct sim_node *n);
void sim_disk_crash(struct sim_node *n);
void sim_disk_install(struct sim_node *n, const struct snapshot_cut *cut, bool *kept_tail);
void sim_disk_free(struct sim_node *n);
raft_index sim_disk_last(const struct sim_node *n);
const struct entry *sim_disk_entry(const struct sim_node *n, raft_index index);
void sim_disk_put(struct sim_node *n, struct entry *e);

/* backup.c */
void sim_backup_event(struct sim *s);
void sim_backup_flushed(struct sim_node *n, const struct memtable *m);

/* state.c */
struct state_options sim_state_options(const struct sim *s);
void sim_state_flush_all(struct sim_node *n);
void sim_state_open(struct sim_node *n);
void sim_state_crash(struct sim_node *n, bool power);
void sim_state_free(struct sim_node *n);
void sim_state_apply(void *self, struct entry **entries, size_t count);
void sim_state_read(void *self, struct replica_request *r);
void sim_state_evaluate(struct sim_node *n);
void sim_state_results(struct sim_node *n);
void sim_state_expired(struct sim_node *n);
void sim_state_flush(struct sim_node *n);
void sim_state_checkpoint(struct sim_node *n);
void sim_state_synced(struct sim_node *n); /* marks the contents of kv.db as durable */

/* snapshot.c */
void sim_snapshot_send(void *self, raft_id peer, raft_index index);
void sim_snapshot_install(void *self, uint64_t generation, const struct snapshot_cut *cut);
void sim_snapshot_installed(struct sim_node *n);
void sim_snapshot_crash(struct sim_node *n);
void sim_snapshot_poll(struct sim_node *n);
void sim_snapshot_event(struct sim *s, const struct sim_event *e);
void sim_snapshot_stray(struct sim *s);
void sim_copy_release(struct sim_copy *copy);

/* net.c */
void sim_net_send(void *self, const struct peer_message *m);
void sim_net_reply(void *self, uint64_t context, const struct raft_message *m);
void sim_net_event(struct sim *s, const struct sim_event *e);
void sim_net_timeout(struct sim *s);
uint64_t sim_net_timeout_us(const struct sim *s);
uint64_t sim_net_patience_us(uint64_t bytes); /* the reply timeout for this many bytes */
void sim_net_crash(struct sim_node *n);
void sim_net_free(struct sim *s);
/* These compute a message's arrival time, and return false if it is lost. sim_net_latency also
 * requires that the sender has the receiver's current address. sim_net_link needs no address,
 * like a reply on an open connection. */
bool sim_net_latency(struct sim *s, raft_id from, raft_id to, uint64_t *at_us);
bool sim_net_link(struct sim *s, raft_id from, raft_id to, uint64_t *at_us);

/* hello.c */
struct member_address sim_address(raft_id id, uint32_t port);
uint32_t sim_port_of(const char *url);
/* Whether `from` has the current address of `to`. */
bool sim_finds(const struct sim *s, raft_id from, raft_id to);
void sim_hello_event(struct sim *s, const struct sim_event *e);
void sim_hellos_free(struct sim *s);
void sim_discovery_start(struct sim_node *n);
void sim_discovery_end(struct sim_node *n);
void sim_discovery_poll(struct sim_node *n);
void sim_discovery_turn(struct sim_node *n);

/* moves.c */
bool sim_may_move(const struct sim_node *n);
void sim_move(struct sim_node *n); /* the node must be down, or be killed at once */
bool sim_addresses_logged(const struct sim *s, const struct membership *m);
/* Ensures that members can find each other. Returns the set of nodes that must stay up for this. */
uint32_t sim_moves_end(struct sim *s);
void sim_relocation(struct sim *s);

/* health.c */
void sim_health_start(struct sim_node *n);
void sim_health_poll(struct sim_node *n);
void sim_health_turn(struct sim_node *n);
void sim_health_send(const struct sim_node *n, struct peer_troubles *out); /* `out` must be empty */
/* the node has received a write */
void sim_health_asked(struct sim_node *n);
/* How long a node may report itself writable while nothing is committed. */
uint64_t sim_health_bound_us(const struct sim *s);
void sim_health_calm(struct sim *s, struct witness_sets sets, uint32_t wiped);

/* line.c */
uint64_t sim_entry_bytes(const struct sim *s, const struct entry *e);
uint64_t sim_append_bytes(const struct sim *s, const struct peer_message *m);
struct sim_line *sim_line(struct sim *s, raft_id from, raft_id to);
void sim_line_enter(struct sim *s, struct sim_exchange *x, uint64_t latency_us);
void sim_line_leave(struct sim *s, struct sim_exchange *x);
void sim_line_event(struct sim *s, const struct sim_event *e);
bool sim_line_arriving(void *self);

/* client.c */
void sim_clients_make(struct sim *s);
void sim_client_event(struct sim *s, const struct sim_event *e);
void sim_client_answer(void *self, struct replica_request *r, const struct replica_answer *a);
void sim_client_read_done(struct sim_node *n, struct sim_op *op);
void sim_client_lost(struct sim_node *n, struct sim_op *op); /* the op's node has died */
void sim_client_wake(struct sim *s, struct sim_client *c, uint64_t at_us);
bool sim_clients_idle(const struct sim *s);
/* Starts an extra client that sends one request to this node only, and retries until it is
 * served. */
void sim_probe(struct sim *s, raft_id node, bool reads);
bool sim_probe_served(struct sim *s);
void sim_probe_end(struct sim *s);     /* stops that client, served or not */
void sim_clients_go_on(struct sim *s); /* wakes the idle clients after a quiet period */
struct sim_op *sim_op_of(struct sim *s, uint32_t index, uint64_t generation);
struct sim_op *sim_op_new(struct sim *s); /* NULL if all are in use */
void sim_op_free(struct sim *s, struct sim_op *op);
void sim_op_later(struct sim *s, const struct sim_op *op, enum sim_event_kind kind, uint64_t at_us);
void sim_client_forwarded(struct sim_node *n, struct sim_op *op); /* the forwarder has answered */

/* requests.c */
void sim_request_draw(struct sim *s, struct sim_client *c, struct sim_record *r, bool reads);

/* forward.c */
void sim_forward_start(struct sim_node *n);
void sim_forward_stop(struct sim_node *n); /* call after the replica has been freed */
void sim_forward_submit(struct sim_node *n, struct sim_op *write, size_t bytes);
void sim_forward_poll(struct sim_node *n);
void sim_forward_timer(struct sim_node *n);
/* The attempt's target has answered it or, if `broken`, has dropped the connection. */
void sim_forward_reply(struct sim *s, struct sim_op *attempt, bool broken);
void sim_forward_replied(struct sim *s, struct sim_op *attempt); /* the reply arrives */

/* cache.c */
void sim_cache_open(struct sim_node *n); /* at a start, and after a snapshot is installed */
void sim_cache_close(struct sim_node *n);
bool sim_cache_find(struct sim_node *n, struct sim_op *op);
void sim_cache_keep(struct sim_node *n, const struct sim_op *op);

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

/* older.c */
void sim_older_make(struct sim *s);
void sim_older_event(struct sim *s);
void sim_older_told(struct sim *s); /* The rolled-back member has learned which entries it lost. */
void sim_older_free(struct sim *s);
/* The leader has received an append reply from `peer`. */
void sim_older_heard(struct sim *s, const struct raft *leader, raft_id peer);
/* Whether the leader may believe that `peer` has `match` on disk, because it did before its disk
 * was rolled back. */
bool sim_older_excuses(const struct sim *s, const struct raft *leader, raft_id peer,
                       raft_index match);

/* check.c */
/* Whether the node's whole log, and everything committed, is on a majority that excludes the
 * node. */
bool sim_check_is_held_without(const struct sim *s, const struct raft *leader,
                               const struct sim_node *n);
void sim_check_stepped(void *self, const struct raft_event *event, const struct raft_update *u,
                       int status);
void sim_check_written(struct sim_node *n, const struct entry *e);
/* A leader submits its entry to its disk. Returns false if that is not a client's write. */
bool sim_check_proposed(struct sim_node *n, const struct entry *e);
const struct sim_known *sim_check_known(const struct sim *s, const struct entry *e);
void sim_check_started(struct sim_node *n);
void sim_check_reply(struct sim_node *n, const struct raft_message *request,
                     const struct raft_message *m);
void sim_check_vote(struct sim_node *n, const struct raft_message *request,
                    /* Called when the reply to a vote request arrives at the candidate. */
                    const struct raft_message *m);
void sim_check_apply(struct sim_node *n, const struct entry *e);
/* Called when a client is told the result of the write at `index`. */
void sim_check_told(struct sim *s, raft_index index);
bool sim_check_is_committed(const struct sim *s, raft_index index, raft_term term);
uint64_t sim_check_age_us(const struct sim *s, raft_index index,
                          raft_term term); /* The time since the entry was first written. */
void sim_check_free(struct sim *s);

/* end.c */
void sim_end(struct sim *s);
uint64_t sim_progress_us(const struct sim *s); /* the time bound for progress */
void sim_everybody_agrees(struct sim *s);
/* Returns a set of as many nodes as a majority can do without. It includes the set `first` if
 * possible, and adds no node of the set `never`. */
uint32_t sim_spare(struct sim *s, uint32_t first, uint32_t never);
bool sim_join(struct sim *s); /* adds s->joiner; false if it did not become a voter */
void sim_freeze(struct sim *s, uint32_t nodes);
/* Lets clients write, and requires that one write succeeds within a time bound. `when` is
 * appended to the violation message. */
void sim_write_succeeds(struct sim *s, const char *when);

/* hardship.c */
void sim_hardship(struct sim *s);

/* calm.c */
void sim_calm(struct sim *s);
void sim_calm_answered(struct sim *s, const struct sim_op *op);
void sim_calm_stepped(const struct sim_node *n, const struct raft_event *event,
                      const struct raft_update *u);

#endif

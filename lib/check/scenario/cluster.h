/*
 * A cluster of bare Raft cores in one process, with a virtual clock, network and disks. Scenario
 * files and the conformance tests use it.
 *
 * Nothing happens by itself. Messages wait in a queue until the caller delivers them, disk
 * writes complete at once unless the disk is held, and time passes only in cluster_run(),
 * cluster_sleep() and their variants.
 *
 * After every step of a core, the cluster checks the core's own invariants and those that are
 * visible only from outside it:
 *
 * - A term has at most one leader.
 * - All nodes apply the same entry at each index, and only once it is durable.
 * - Every request is answered exactly once.
 * - The core's view of its log equals what was written.
 *
 * Violations are reported to the `breached` callback of the plan's observer.
 */
#ifndef RAFTKV_SCENARIO_CLUSTER_H
#define RAFTKV_SCENARIO_CLUSTER_H

#include "lib/raft/raft.h"

enum {
    CLUSTER_NODES = 20, /* ids are 1 to 19 */
    CLUSTER_WRITES = RAFT_WRITES_MAX + 8,
    CLUSTER_WAITING = 1024, /* maximum unanswered requests of one node */
    CLUSTER_TERMS = 10000,
    CLUSTER_READS = 2 * RAFT_READS_MAX,
    CLUSTER_NAME_BYTES = 16,
    CLUSTER_BREACH_BYTES = 256,
    CLUSTER_ELECTION_TIMEOUT_US = 1000000,
    CLUSTER_HEARTBEAT_US = 100000,
    CLUSTER_START_US = 10000000, /* the initial clock value */
};

#define CLUSTER_ANY RAFT_MESSAGE_TYPES /* any type of message */

struct cluster_entry {
    raft_term term;
    enum raft_entry_kind kind;
    uint64_t payload;
    const struct raft_configuration *configuration;
};

struct cluster_packet {
    struct raft_message m;
    uint64_t due_us;                     /* cluster_settle does not deliver it before this time */
    const struct cluster_entry *entries; /* an append's m.entry_count entries */
};

/* A pending disk write, or a pending snapshot installation. */
struct cluster_write {
    uint64_t persist;
    bool hard_state;
    struct raft_hard_state hard;
    raft_index truncate_from, first, last;
    const struct cluster_entry *entries;
    const struct raft_snapshot *snapshot;
    raft_id snapshot_from;
};

struct cluster_disk {
    struct raft_hard_state hard;
    struct raft_snapshot snapshot;
    raft_index last;
    struct cluster_entry *log;
};

struct cluster_waiting {
    uint64_t context;
    raft_id from;
    enum raft_message_type type;
};

struct cluster_node {
    raft_id id;
    struct raft *raft; /* NULL if the node has crashed or is played by the caller */
    struct raft *before;
    bool played;
    bool paused;
    bool disk_held;
    bool draining; /* its writes are being completed */
    bool fresh;
    uint64_t former_timeout_us; /* for its next start */
    struct raft_options options;

    raft_index last; /* last index of the log in memory */
    struct cluster_entry *log;
    struct cluster_disk *disk;
    struct cluster_disk *copy; /* made by cluster_disk_copy; NULL: none */
    raft_index copy_applied;
    struct cluster_write *writes; /* up to CLUSTER_WRITES */
    uint32_t write_count;
    raft_index applied;

    struct cluster_waiting *waiting; /* up to CLUSTER_WAITING */
    uint32_t waiting_count;

    /* The last update, and values accumulated over all updates. */
    struct raft_update update;
    uint64_t wake_us;
    struct raft_read_result *reads; /* all results so far */
    uint32_t read_count;
    int transfer_status; /* the last nonzero status */
};

struct cluster;

/* Callbacks that observe the cluster. Each may be NULL. */
struct cluster_observer {
    /* Reports a violation. If `fatal`, the cluster cannot continue, and later steps do nothing. */
    void (*breached)(void *argument, const char *text, bool fatal);
    /* Called after a core's step, before its update is carried out. `event` is NULL after a
     * start. `status` is the result of raft_step. */
    void (*stepped)(void *argument, struct cluster *c, raft_id id, const struct raft_event *event,
                    int status);
    /* Called when a message is about to be delivered, or has been lost. */
    void (*carried)(void *argument, const struct raft_message *m, bool lost);
    void *argument;
};

struct cluster {
    struct cluster_observer observer;
    bool ended;                                    /* a fatal violation has occurred */
    char names[CLUSTER_NODES][CLUSTER_NAME_BYTES]; /* names for messages; by default the ids */
    uint64_t now_us;
    struct cluster_node nodes[CLUSTER_NODES]; /* by id */
    uint32_t node_count;                      /* ids are 1 to node_count */
    struct cluster_packet *packets;           /* in order of sending */
    uint32_t packet_count, packet_space;
    bool cut[CLUSTER_NODES][CLUSTER_NODES];  /* [from][to]: messages are lost */
    bool held[CLUSTER_NODES][CLUSTER_NODES]; /* [from][to]: cluster_settle leaves messages queued */
    bool dropped[RAFT_MESSAGE_TYPES];        /* message types that are lost */
    uint64_t delay_us;                       /* latency of messages sent from now on */
    uint32_t loss_percent;                   /* random loss of messages sent from now on */
    struct prng prng;
    uint64_t last_context, last_payload;
    /* a request that the caller injected; its reply is stored in `reply` */
    uint64_t awaited_context;
    struct raft_message reply;
    bool replied;
    raft_id favoured; /* only its pre-votes are delivered; see cluster_run_until_leads */
    raft_id leaders[CLUSTER_TERMS]; /* by term */
    raft_index log_max;
    struct cluster_entry *applied; /* by index: the first entry that any node applied there */
    struct cluster_chunk *chunks;
    uint64_t steps;
};

/* The initial state of a cluster. Every member's log begins with the configuration as entry 1 of
 * term 1, which is known to be committed. */
struct cluster_plan {
    uint32_t voters;      /* ids 1 to voters; default 3 */
    uint32_t learners;    /* their ids follow those of the voters */
    uint32_t spares;      /* non-members with empty disks; their ids come last */
    bool alone;           /* only node 1 is a core; the caller plays the others */
    bool restarted;       /* as after a restart: no votes or campaigns for an election timeout */
    const raft_term *log; /* terms of each member's entries, terminated by 0; default {1} */
    raft_term term;       /* current term; by default that of the last entry */
    raft_id vote;
    raft_index commit;                              /* default 1 */
    const struct raft_configuration *configuration; /* overrides the configuration at index 1 */
    uint32_t inflight_max, append_entries_max, uncommitted_max, clock_drift_ppm;
    raft_index log_max; /* capacity of each log; default 500 */
    uint64_t seed;
    struct cluster_observer observer;
};

struct cluster *cluster_start(const struct cluster_plan *plan);
void cluster_stop(struct cluster *c); /* also frees it */

/* ---- inspection ---- */
struct raft *cluster_core(struct cluster *c, raft_id id);
raft_id cluster_leader(
    /* The leader with the highest term among the nodes that are up; 0 if there is none. */
    const struct cluster *c);
bool cluster_equal_logs(
    /* Whether all nodes that are up have the same last index and entries. */
    const struct cluster *c);
const struct raft_read_result *cluster_read_result(const struct cluster *c, raft_id id,
                                                   uint64_t read);
struct raft_progress_view cluster_progress(const struct cluster *c, raft_id leader, raft_id peer);
const struct cluster_entry *cluster_entry(const struct cluster *c, raft_id id, raft_index index);
struct raft_configuration cluster_configuration(raft_index index, uint32_t voters,
                                                uint32_t learners);

/* ---- time ---- */
void cluster_sleep(struct cluster *c, uint64_t us); /* advances the clock without waking any node */
void cluster_tick(struct cluster *c, raft_id id);
void cluster_run(struct cluster *c, uint64_t us); /* delivers messages and fires timers */
bool cluster_run_until(struct cluster *c, uint64_t us, bool (*reached)(struct cluster *));

/* ---- events ---- */
/* Steps a core. The event's now_us is filled in. */
int cluster_step(struct cluster *c, raft_id id, struct raft_event event);
int cluster_propose(struct cluster *c, raft_id id, uint32_t count);
int cluster_read(struct cluster *c, raft_id id, uint64_t read);
int cluster_read_by_read_lease(struct cluster *c, raft_id id, uint64_t read);
int cluster_transfer(struct cluster *c, raft_id id, raft_id to);
int cluster_change(struct cluster *c, raft_id id, struct raft_change change);
void cluster_unreachable(struct cluster *c, raft_id id, raft_id peer);
void cluster_stall(struct cluster *c, raft_id id, bool begins);
void cluster_diverge(struct cluster *c, raft_id id, bool diverged);

/* ---- elections ---- */
/* Runs until `id` is leader and its no-op is committed, dropping the pre-votes of all other
 * nodes. Returns false if that does not happen within 20 election timeouts. */
bool cluster_run_until_leads(struct cluster *c, raft_id id);

/* ---- the network; each link has one direction ---- */
void cluster_cut(struct cluster *c, raft_id from, raft_id to);
void cluster_cut_both(struct cluster *c, raft_id a, raft_id b);
void cluster_isolate(struct cluster *c, raft_id id);
void cluster_hold(struct cluster *c, raft_id from, raft_id to);
void cluster_heal(struct cluster *c);   /* ends all cuts, holds, losses and delays */
void cluster_settle(struct cluster *c); /* delivers until no deliverable message is left */
uint32_t cluster_count(const struct cluster *c, enum raft_message_type type, raft_id from,
                       /* Counts matching queued messages. Here and below, a `from` or `to` of 0
                        * matches any node. */
                       raft_id to);
const struct raft_message *cluster_sent(const struct cluster *c, enum raft_message_type type,
                                        /* The oldest matching message, or NULL. */
                                        raft_id from, raft_id to);
bool cluster_take(struct cluster *c, enum raft_message_type type, raft_id from, raft_id to,
                  /* Removes the oldest matching message from the queue. Returns false if there
                   * is none. */
                  struct cluster_packet *out);
void cluster_deliver(struct cluster *c, struct cluster_packet packet);
/* Removes and delivers the oldest matching message. Returns false if there is none. */
bool cluster_pass(struct cluster *c, enum raft_message_type type, raft_id from, raft_id to);
void cluster_forget(struct cluster *c); /* drops all messages in flight */

/* ---- disks ---- */
void cluster_disk_hold(struct cluster *c, raft_id id);
void cluster_disk_release(struct cluster *c,
                          /* Completes all pending writes. Later writes complete at once. */
                          raft_id id);
bool cluster_disk_step(struct cluster *c,
                       /* Completes the oldest pending write. Returns false if there is none. */
                       raft_id id);
/* copies the disk; the node may be running */
void cluster_disk_copy(struct cluster *c, raft_id id);
void cluster_disk_restore(struct cluster *c, raft_id id); /* gives a crashed node its last copy */
/* Sets the disk contents that a crashed node will find when it restarts. */
void cluster_disk_write(struct cluster *c, raft_id id, raft_term term, raft_id vote,
                        const raft_term *log, raft_index applied);

/* ---- crashes and restarts ---- */
void cluster_crash(struct cluster *c, raft_id id); /* pending writes are lost */
void cluster_restart(struct cluster *c, raft_id id);
void cluster_pause(struct cluster *c, raft_id id,
                   bool paused); /* A paused node gets no ticks, and its messages stay queued. */
/* The node takes a snapshot at `index` (<= applied) and drops the log up to there. */
void cluster_compact(struct cluster *c, raft_id id, raft_index index);
/* Installs a snapshot that no node of the cluster has sent. */
void cluster_install(struct cluster *c, raft_id id, const struct raft_snapshot *snapshot);
void cluster_snapshot_sent(struct cluster *c, raft_id id, raft_id peer, bool ok, raft_index index);

/* ---- building blocks for further operations ---- */
[[gnu::format(printf, 2, 3)]] void cluster_breach(const struct cluster *c, const char *fmt, ...);
/* Reports a fatal violation, which ends the cluster. */
[[gnu::format(printf, 2, 3)]] void cluster_end(struct cluster *c, const char *fmt, ...);
void *cluster_keep(struct cluster *c, const void *data,
                   size_t size); /* Returns a copy of `data` that lives as long as the cluster. */
int cluster_step_with(struct cluster *c, raft_id id, struct raft_event event,
                      const struct cluster_entry *entries);
void cluster_send(struct cluster *c, struct cluster_node *n, const struct raft_message *m);
struct cluster_entry cluster_made_up(raft_index index, raft_term term);
void cluster_write_add(struct cluster *c, struct cluster_node *n, struct cluster_write write);
/* Records that a request awaits its reply, and assigns its context. */
void cluster_note_waiting(struct cluster *c, struct cluster_node *n, struct raft_message *m);
int cluster_step_packet(struct cluster *c, raft_id to, const struct cluster_packet *packet);

#endif

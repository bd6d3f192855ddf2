/* A simulated node with its disk and its state machine. */
#ifndef RAFTKV_SIM_NODE_INTERNAL_H
#define RAFTKV_SIM_NODE_INTERNAL_H

#include "lib/check/sim/base.h"
#include "lib/check/sim/client_internal.h"
#include "lib/check/sim/net_internal.h"
#include "lib/check/sim/oracle/audit.h"
#include "lib/check/sim/oracle/witness.h"
#include "lib/check/sim/zones.h"
#include "lib/policy/discovery.h"
#include "lib/policy/health.h"

enum sim_due {
    SIM_DUE_WAKE,
    SIM_DUE_ITERATION,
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
    } *reads;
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
    uint32_t forwarding;     /* the number of writes that the forwarder holds */
    raft_index noted_commit; /* the highest that a reply to a forwarded write has reported */
    raft_term noted_term;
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
    struct copy_table copies;
    struct discovery *discovery; /* NULL if it is down, or if members do not move in this run */
    struct health_view health;
    struct peer_troubles tells; /* the troubles that it reports in its heartbeats */
    struct sim_unserved {       /* writes that it received while it reported itself writable */
        uint32_t writes;
        uint64_t since_us, asked_us, watched_us;
        raft_index commit; /* the cluster's commit index throughout that time */
    } unserved;
};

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

#endif

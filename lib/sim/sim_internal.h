/*
 * The inside of the simulator.
 *
 * - sim.c: the run: time, what is next, the phases
 * - plan.c: what a seed draws
 * - faults.c: faults begin and end
 * - node.c: life of a node, its clock, its replica
 * - disk.c: raft.db: writes, log reads, what a crash leaves
 * - state.c: state machine, flusher, snapshots and their installation
 * - base.c: kv.db as the state machine reads it
 * - net.c: messages between nodes
 * - hello.c: address discovery and its hellos
 * - moves.c: members come back at other addresses
 * - health.c: what /health says, against what clients experience
 * - line.c: how long large ones take
 * - client.c: clients, what they ask, when they try again
 * - forward.c: the transport of the real forwarder
 * - cache.c: GETs through the real read cache
 * - keys.c: their keys, values and commands
 * - backup.c: backups are made and restored
 * - admin.c: members come and go, leadership moves
 * - older.c: a member is set back to an older copy of its directory
 * - check.c: what must hold of cores and logs
 * - model.c: what the state machine must say, and what clients may be told
 * - model_state.c: states, reads and files against the model
 * - witness.h: the reasons of a core's decisions
 * - audit.h: what a replica does with what it is given
 * - end.c: a majority makes progress; all agree
 * - hardship.c: a majority makes progress beside full or dead disks and diverged states
 * - calm.c: nothing waits for a timer
 * - minimise.c: a smaller run that fails
 *
 * Each part draws from a generator of its own, so that a fault left out changes as little as it can
 * of the rest.
 */
#ifndef RAFTKV_SIM_SIM_INTERNAL_H
#define RAFTKV_SIM_SIM_INTERNAL_H

#include <setjmp.h>

#include "lib/base/prng.h"
#include "lib/kv/base_map.h"
#include "lib/policy/discovery.h"
#include "lib/policy/forwarder.h"
#include "lib/policy/health.h"
#include "lib/policy/read_cache.h"
#include "lib/replica/replica.h"
#include "lib/sim/audit.h"
#include "lib/sim/model.h"
#include "lib/sim/plan.h"
#include "lib/sim/sim.h"
#include "lib/sim/witness.h"

enum {
    SIM_START_US = 10000000,         /* global time at the beginning */
    SIM_PEER_TIMEOUT_US = 2000000,   /* a peer's reply is waited for so long */
    SIM_BATCH_MAX = 1024,            /* writes of one transaction */
    SIM_OPS = 512,                   /* tries of clients that somebody knows of */
    SIM_PROBE = SIM_CLIENTS_MAX + 1, /* number of a client that asks when all is quiet */
    SIM_SESSIONS = 100000,
    SIM_SESSION_MS = 40000,  /* of a session that lives longer than a request lies about */
    SIM_STANDSTILL = 200000, /* events at one moment: something wants to be woken without end */
    SIM_SNAPSHOT_TIMEOUT_US = 8000000,
    SIM_NEVER_US = 2000000000, /* longer than any phase of a run */
    SIM_ADMIN_JOBS = 64,
    SIM_NUMBER_BITS = 28, /* of events; what is left for times is 19 hours */
    SIM_LEAF_BITS = 4,
    SIM_LEAVES = 1 << SIM_LEAF_BITS, /* ids are below */
};
_Static_assert((int)SIM_NODES_MAX < (int)SIM_LEAVES, "each node has a leaf");

/* ---- events ---- */

enum sim_event_kind {
    SIM_REQUEST, /* a message arrives: exchange */
    SIM_REPLY,
    SIM_FAILED,
    SIM_HELLO, /* a hello arrives: hello */
    SIM_HELLO_ANSWER,
    SIM_HELLO_FAILED,
    SIM_LINE,   /* the next message is through: line */
    SIM_COPIED, /* a snapshot was copied: transfer */
    SIM_ARRIVED,
    SIM_SENT,      /* … its receiver's answer is back, or time is over */
    SIM_CALL,      /* a client's try arrives at a node: op */
    SIM_FORWARDED, /* … at the leader */
    SIM_PASSED_ON, /* … the leader's answer is back at who forwarded it */
    SIM_ANSWER,    /* an answer arrives at the client */
    SIM_CLIENT,    /* a client goes on, or has waited long enough */
    SIM_FAULT,     /* begins */
    SIM_FAULT_END,
    SIM_ADMIN,
    SIM_RESTART,
    SIM_OLDER, /* a member is copied, or set back */
    SIM_BACKUP,
    SIM_STRAY,
    SIM_RIVAL, /* a new leader is cut off */
};

struct sim_event {
    uint64_t order; /* its time, and in the lowest bits its number in the order of being made */
    enum sim_event_kind kind;
    uint32_t index;      /* of exchange, line, op, client, fault, node */
    uint64_t generation; /* of that, or the life of a node: else it is out of date */
};

struct sim_queue {
    struct sim_event *events; /* first … end - 1 */
    size_t first, end, space;
};

/* ---- a request to a peer, and its reply ---- */

struct sim_exchange {
    uint64_t generation; /* 0: free */
    raft_id from, to;
    uint64_t from_life, to_life;
    enum raft_message_type type;
    struct peer_asked asked;
    bool settled;        /* the sender has its reply or failure */
    bool waiting;        /* the receiver owes a reply */
    uint32_t events;     /* that name it */
    bool double_;        /* a second delivery: nobody hears the reply */
    raft_index stranger; /* FAILED: refused by this configuration */
    uint64_t bytes;      /* of its entries, where sizes matter */
    uint64_t give_up_us; /* the sender waits longer than for others, until then */
    bool on_line;        /* … and then: */
    uint32_t line_next;  /* who is through after it, + 1 */
    uint64_t served_at;  /* it is through when each on its line was given so much */
    uint64_t latency_us;
    struct peer_message request;
    struct raft_message reply;
    enum peer_space space;     /* what its sender has on its disk */
    struct peer_digest digest; /* … and in its state */
    enum peer_condition condition;
    uint64_t arrived_us; /* by the clock of the receiver */
    uint32_t next_free;
    struct peer_troubles troubles; /* of a heartbeat */
};

struct sim_timeout {
    uint64_t at_us, generation;
    uint32_t exchange;
};

/* From one node to another. */
struct sim_line {
    uint32_t count, first; /* that share it, by when they are through: exchange + 1 */
    uint64_t served;       /* to each of them since the beginning, in thousandths of a byte */
    uint64_t at_us;        /* when that was so */
    uint64_t generation;   /* of the event that is to come */
    uint64_t arrives_us;   /* the last byte of those that are through */
    uint64_t awaited;      /* bytes whose reply or failure is still to come */
    uint64_t sent;         /* bytes, since somebody began to count */
};

/* ---- snapshots on their way ---- */

struct sim_copy {
    uint32_t references;
    struct base_map *map;
    struct snapshot_cut cut;
};

struct sim_transfer {
    uint64_t generation; /* 0: free */
    raft_id from, to;
    uint64_t from_life;
    raft_term term;
    raft_index wanted, kept; /* it is to reach so far; the log is needed from there on */
    uint64_t written_bytes;  /* by its sender, when it began */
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
    struct forward_result result; /* how it ends unless a reply arrives first */
    bool ever_sent;
    uint32_t unrefused; /* attempts that may reach a leader, and that none has refused */
};

/* A try. `replica` is first, and the tries lie in one array: the replica orders equals by address. */
struct sim_op {
    struct replica_request replica;
    uint64_t generation; /* 0: free */
    uint64_t record;
    uint64_t made_us;
    uint32_t next_free;
    raft_id at;            /* the node that has it, or had it last */
    raft_id forwarder;     /* the node that sent this attempt; 0 for a client's own try */
    struct sim_op *origin; /* the try that this attempt belongs to; it may have ended */
    struct sim_forwarding forwarding;
    uint64_t timeout_us;
    bool held; /* by the replica of `at`, or its state machine */
    struct replica_answer answer;
    uint64_t bytes, weight;  /* of a write's entry */
    raft_index evaluated_at; /* a read was */
    uint64_t called_us;      /* when it came to its node; then … */
    raft_index commit, last; /* … so much was committed anywhere, and in that node's log */
};

struct sim_client {
    uint32_t number;
    uint32_t session; /* the client id is c<session>; 0: none yet */
    uint64_t seq;
    bool known;             /* the session has had an answer */
    uint64_t record;        /* 0: idle */
    uint64_t op_generation; /* of the try it waits for; 0: none */
    uint32_t tries;
    bool doubt;          /* an earlier try may have been applied */
    raft_id node;        /* asked last; 0: it gave no answer */
    raft_id asked;       /* the one before, in any case */
    uint64_t turn;       /* makes older SIM_CLIENT events void */
    uint32_t unanswered; /* of the last phase, one after the other */
    raft_id only;        /* SIM_PROBE: it asks this node until it is served, … */
    bool reads;          /* … for a value, or to write one */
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
    struct snapshot_cut *cut; /* COMPACT */
};

struct sim_disk {
    struct raft_hard_state hard;
    struct snapshot_cut base; /* where the log begins */
    struct entry **log;       /* base.index + 1 … */
    size_t count, space;
    struct sim_write *queue; /* ring */
    size_t queue_first, queue_count, queue_space;
    size_t batch;         /* of the queue: in the transaction under way */
    struct sim_log_read { /* asked for, and asked again after a change of leaders */
        uint64_t id;
        raft_index first, last;
        uint64_t bytes_max;
    } * reads;
    size_t read_count, read_space;
};

struct sim_work { /* of the state machine */
    struct entry **entries;
    size_t count;
    uint32_t op;  /* a read */
    bool cached;  /* the read cache answered it */
    bool expired; /* asks for sessions whose time is over */
    uint64_t expired_ms;
    struct replica_applied_entry *results;
    char (*ids)[COMMAND_CLIENT_BYTES + 1];
};

struct sim_works {
    struct sim_work *items; /* ring */
    size_t first, count, space;
};

struct sim_base {
    struct state_base base;
    const struct state_base *map;
    uint32_t fails_in; /* so many reads from now; 0: none does */
    bool failed;
    state_has_newer *to_hide, *hides; /* for the next cursor, and this one */
    const void *argument;
};

struct sim_node {
    raft_id id; /* 1 … SIM_NODES_MAX */
    struct sim *sim;
    struct replica *replica; /* NULL: down */
    struct raft *before;     /* as it was before the last step */
    uint64_t life;           /* counts starts and ends */
    bool started;            /* once: it may have spoken to somebody */
    bool was_member;         /* of a configuration that was committed */
    bool wiped;              /* its directory is gone for ever */
    bool dying;              /* its replica is being freed: what it says is heard by nobody */
    uint64_t due_us[SIM_DUES];
    enum sim_due first; /* of them, once it is settled */
    enum sim_due due;   /* what it did last */
    uint64_t wake_us;   /* SIM_DUE_WAKE by its clock; 0: to be worked out anew */
    uint64_t paused_until_us;
    uint64_t trace_read;
    raft_term asked_in;     /* its term when it last asked for an election */
    raft_term refused_term; /* of its candidacy, and … */
    uint32_t refused;       /* … bits by id: those who have refused it their vote there */

    /* its clock: local = base + (global - since) * (1 + ppm / 10^6) */
    uint64_t clock_base_us, clock_since_us;
    int32_t clock_ppm;
    int64_t wall_offset_ms;

    uint64_t election_us, value_bytes_max; /* its options */
    struct replica_options options;
    struct witness witness;
    struct ledger ledger;
    uint32_t calls; /* of its replica */

    struct sim_disk disk;
    uint64_t written_bytes; /* of entries, since somebody began to count */
    uint64_t disk_stalled_until_us, disk_slow_until_us;
    uint64_t space, delete_space;                /* on its disk */
    bool disk_breaks, sync_breaks, flush_breaks; /* raft.db once, kv.db once, kv.db for a time */
    uint32_t flush_failures;
    uint64_t state_stalled_until_us, flush_stalled_until_us;

    struct base_map *map; /* kv.db; marked: what a loss of power leaves of it, if one is drawn */
    raft_index synced_index;
    struct state *state;
    struct sim_base base;
    const struct memtable *flushing; /* it is in kv.db, and the state machine does not know yet */
    raft_index backup_at;            /* a memtable is to end there; 0: nowhere */
    struct sim_works works, done;
    raft_index handed;
    struct read_cache *cache;
    struct buf cached_body;

    struct forwarder *forwarder;
    uint32_t forwarding;      /* the number of writes that it holds */
    uint64_t forward_wake_us; /* when it wants forwarder_expire(), by the node's clock */

    bool installing;
    uint64_t generation; /* of the snapshots received */
    struct snapshot_cut install_cut;
    struct sim_copy *received, *install;
    uint32_t incoming; /* transfer whose sender waits for the installation, + 1 */
    uint64_t incoming_generation;

    uint64_t cut_until_us[SIM_NODES_MAX + 1]; /* to that node */
    uint64_t clog_until_us[SIM_NODES_MAX + 1];
    uint64_t slow_until_us; /* its links */
    uint64_t flap_until_us;
    uint32_t echo; /* bits by type: the next such request to it arrives many times */

    uint32_t port;                      /* at which it listens, or will after its next start */
    uint32_t routes[SIM_NODES_MAX + 1]; /* the ports to which it sends */
    struct member_address advertised;
    struct discovery *discovery; /* NULL: it is down, or members do not move in this run */
    struct health_view health;
    struct peer_troubles tells; /* in its heartbeats */
    struct sim_unserved {       /* writes that it was asked for while it called itself writable */
        uint32_t writes;
        uint64_t since_us, asked_us, watched_us;
        raft_index commit; /* of the cluster, all that time */
    } unserved;
};

/* ---- what is known of logs ---- */

struct sim_known {    /* an entry that was in somebody's log */
    raft_index index; /* 0: free */
    uint64_t at_us;   /* when it was first written, or committed */
    raft_term term;
    uint32_t crc;
};

struct sim_check {
    struct sim_known *known; /* hash table */
    size_t known_count, known_space;
    struct sim_known *committed; /* by index */
    raft_term *committed_in;     /* term of the leader that did */
    size_t committed_space;
    raft_index commit; /* highest of all */
    raft_id *leaders;  /* by term */
    size_t leaders_space;
};

/* ---- older copies ---- */

struct sim_older {
    raft_id node;
    struct sim_disk disk; /* the copy, … */
    struct base_map *map; /* … NULL: none */
    raft_index members;   /* … its configuration */
    raft_id deposed;      /* the leader that was cut off when it was taken; 0: none */
    uint32_t looks;       /* that are left, for a moment to set it back */
    bool is_back;         /* it was, and has not got again all that … */
    raft_index had;       /* … it had, up to here */
    raft_index promised;  /* it may have acknowledged so much … */
    raft_term trusted_in; /* … to the leader of this term; 0: that has noticed the loss */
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
    bool until_done;  /* a wiped member is replaced, however long it takes */
    raft_index taken; /* a leader has appended it there; 0: not yet */
    raft_term taken_in;
    uint32_t tries;
};

struct sim_accepted { /* a change that a leader has taken */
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
    uint64_t still; /* events since time went on */
    uint64_t last_number;
    struct sim_queue queue;

    struct prng net, disk, state, client, fault, admin, clock, batches, options, returns, restarts,
        limits, copies, errors, backups, rivals, moves;
    raft_id victim;       /* of the last fault */
    uint64_t faults_left; /* bits by number: they are still to begin */

    struct sim_node nodes[SIM_NODES_MAX + 1];
    /* When each of them has something to do, with its id in the lowest bits, as leaves of a tree:
     * what stands at i is the lesser of 2i and 2i + 1, so whose turn is first stands at 1. */
    uint64_t turns[2 * SIM_LEAVES];
    uint32_t unsettled;  /* bits by id: something changed, and the leaf is as it was */
    uint32_t node_count; /* that exist; ids 1 … node_count */
    uint32_t wiped_count;
    struct digest cluster_id;
    struct membership first;
    uint64_t generation; /* of exchanges, transfers, ops */

    struct sim_exchange *exchanges;
    uint32_t exchange_count, exchange_space, exchange_free; /* free: index + 1 */
    struct sim_timeout *timeouts;                           /* ring, in order of time */
    size_t timeout_first, timeout_count, timeout_space;
    uint64_t lossy_until_us;
    struct sim_line *lines; /* by sender and receiver; NULL: not needed yet */
    struct sim_hello **hellos;
    size_t hello_count, hello_space;
    struct member_address seeds[SIM_NODES_MAX]; /* for the nodes that start from now on */
    uint32_t seed_count;

    struct sim_transfer transfers[SIM_NODES_MAX * SIM_NODES_MAX];
    uint32_t transfers_used;    /* the others never were */
    struct peer_asked answered; /* the request whose reply a replica is being given */

    struct sim_op *ops; /* SIM_OPS */
    uint32_t op_free, op_free_count, op_made;
    struct sim_client clients[SIM_PROBE + 1];
    bool quiet; /* clients begin nothing new */
    bool only_writes;
    raft_id joiner;     /* that is to become a voter at the end */
    uint64_t frozen_us; /* since when a majority is on its own; 0: not yet */
    uint64_t succeeded; /* writes asked for since, that a client was told of */

    struct sim_job jobs[SIM_ADMIN_JOBS];
    uint32_t job_count;
    struct sim_accepted *accepted;
    size_t accepted_count, accepted_space;

    struct sim_older older;
    bool calm;               /* the faults are over */
    uint32_t prompt;         /* bits by id: those that may wait for no timer, … */
    uint64_t enough_records; /* … until clients have asked so much */
    bool cuts_wait;          /* replicas do not hear of checkpoints */
    bool diverged;           /* some node has */
    uint64_t time_max_ms;    /* of the cluster, as any leader has said */
    struct sim_backup backup;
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

/* A rule for a node, and what the node does if it breaks it. */
#define SIM_MUST(n, rule, deed) ((rule) ? (void)0 : sim_blame(n, deed))

/* sim.c */
_Noreturn void sim_blame(const struct sim_node *n, const char *deed) __attribute__((cold));
/* Says which promise is broken, and ends the run. */
_Noreturn void sim_violated(struct sim *s, const char *fmt, ...)
    __attribute__((cold, format(printf, 2, 3)));
void sim_note(struct sim *s, raft_id id, const char *fmt, ...)
    __attribute__((cold, format(printf, 3, 4)));
void sim_push(struct sim *s, uint64_t at_us, enum sim_event_kind kind, uint32_t index,
              uint64_t generation);
void sim_run_until(struct sim *s, uint64_t until_us, bool (*enough)(struct sim *));
void *sim_space(void *items, size_t *space, size_t wanted,
                size_t item_bytes); /* grown, new ones zero */
/* A full ring that begins at `first`, with twice the room. */
void *sim_ring_grow(void *items, size_t *space, size_t first, size_t item_bytes);

/* least … least + range. Scaled, not divided: this is drawn for every event. */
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
struct sim_node *sim_node_new(struct sim *s); /* empty, runs, waits to be added; NULL: no room */
void sim_node_start(struct sim_node *n);
void sim_node_kill(struct sim_node *n, bool power);
void sim_node_due(struct sim_node *n, enum sim_due due, uint64_t at_us);
struct sim_node *sim_node_soonest(struct sim *s, uint64_t *at_us); /* whose turn is first */
void sim_node_next(struct sim_node *n);                            /* does what is due first */
void sim_node_after(struct sim_node *n); /* after each call of its replica */
void sim_node_space(struct sim_node *n); /* looks how much its disk has */
uint64_t sim_clock(const struct sim_node *n);
uint64_t sim_drift_us(const struct sim *s,
                      uint64_t us); /* a clock is wrong in that time, at most */
uint64_t sim_wall_ms(const struct sim_node *n);
bool sim_runs(const struct sim_node *n); /* up, and not stopped */
uint64_t sim_resumes_us(
    const struct sim_node *n);           /* stopped: when to look again; it may be healed early */
raft_id sim_leader(const struct sim *s); /* of those that think so, the one of the highest term */
/* There is, or will be, another one, with another configuration perhaps: a leader that is stopped
 * or cut off does not know. */
bool sim_is_deposed(const struct sim *s, const struct raft *leader);
raft_id sim_any(struct sim *s, struct prng *p); /* a node that is up; 0: none */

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

/* base.c */
void sim_base_open(struct sim_base *b, struct base_map *map);
void sim_base_risk(struct sim_node *n);             /* one of the next reads may fail … */
bool sim_base_failed(struct sim_node *n, int code); /* … and did; then `code` must say so */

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
void sim_state_synced(struct sim_node *n); /* what kv.db has is on the disk */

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
uint64_t sim_net_patience_us(uint64_t bytes); /* so long a reply is waited for */
void sim_net_crash(struct sim_node *n);
void sim_net_free(struct sim *s);
/* When a message arrives; false: it is lost. sim_net_latency sends it to the address that its sender
 * has for the receiver. sim_net_link needs no address, like a reply on an open connection. */
bool sim_net_latency(struct sim *s, raft_id from, raft_id to, uint64_t *at_us);
bool sim_net_link(struct sim *s, raft_id from, raft_id to, uint64_t *at_us);

/* hello.c */
struct member_address sim_address(raft_id id, uint32_t port);
uint32_t sim_port_of(const char *url);
bool sim_finds(const struct sim *s, raft_id from, raft_id to); /* it has the current address */
void sim_hello_event(struct sim *s, const struct sim_event *e);
void sim_hellos_free(struct sim *s);
void sim_discovery_start(struct sim_node *n);
void sim_discovery_end(struct sim_node *n);
void sim_discovery_poll(struct sim_node *n);
void sim_discovery_turn(struct sim_node *n);

/* moves.c */
bool sim_may_move(const struct sim_node *n);
void sim_move(struct sim_node *n); /* it must be down, or be killed at once */
bool sim_addresses_logged(const struct sim *s, const struct membership *m);
/* Makes sure that members can find each other. Returns, as bits by id, the nodes that they need. */
uint32_t sim_moves_end(struct sim *s);
void sim_relocation(struct sim *s);

/* health.c */
void sim_health_start(struct sim_node *n);
void sim_health_poll(struct sim_node *n);
void sim_health_turn(struct sim_node *n);
void sim_health_send(const struct sim_node *n, struct peer_troubles *out); /* `out` is empty */
void sim_health_asked(struct sim_node *n);                                 /* for a write */
/* For so long a node may call itself writable while nothing is committed. */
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
void sim_client_lost(struct sim_node *n, struct sim_op *op); /* its node died */
bool sim_clients_idle(const struct sim *s);
/* One more client asks this node alone, until it is served. */
void sim_probe(struct sim *s, raft_id node, bool reads);
bool sim_probe_served(struct sim *s);
void sim_probe_end(struct sim *s);     /* served or not */
void sim_clients_go_on(struct sim *s); /* after a pause in which they began nothing */
struct sim_op *sim_op_of(struct sim *s, uint32_t index, uint64_t generation);
struct sim_op *sim_op_new(struct sim *s); /* NULL if all are in use */
void sim_op_free(struct sim *s, struct sim_op *op);
void sim_op_later(struct sim *s, const struct sim_op *op, enum sim_event_kind kind, uint64_t at_us);
void sim_client_forwarded(struct sim_node *n, struct sim_op *op); /* the forwarder has answered */

/* forward.c */
void sim_forward_start(struct sim_node *n);
void sim_forward_stop(struct sim_node *n); /* after the end of the replica */
void sim_forward_submit(struct sim_node *n, struct sim_op *write, size_t bytes);
void sim_forward_poll(struct sim_node *n);
void sim_forward_timer(struct sim_node *n);
/* The attempt's target has answered it, or has `broken` the connection. */
void sim_forward_reply(struct sim *s, struct sim_op *attempt, bool broken);
void sim_forward_replied(struct sim *s, struct sim_op *attempt); /* the reply arrives */

/* cache.c */
void sim_cache_open(struct sim_node *n); /* at a start, and after a snapshot is installed */
void sim_cache_close(struct sim_node *n);
bool sim_cache_find(struct sim_node *n, struct sim_op *op);
void sim_cache_keep(struct sim_node *n, const struct sim_op *op);

/* admin.c */
void sim_admin_committed(struct sim *s,
                         const struct membership *m); /* who has moved, and no other */
void sim_admin_job(struct sim *s, const struct raft_change *change, bool until_done);
void sim_admin_event(struct sim *s);
void sim_admin_end(struct sim *s);                     /* what was taken has happened */
bool sim_admin_transfer(struct sim *s, uint64_t pick); /* false: no leader to ask */

/* faults.c */
void sim_faults_make(struct sim *s);
void sim_fault_begin(struct sim *s, uint32_t fault, raft_id victim); /* 0: whom it picks */
void sim_fault_ambush(struct sim_node *n, const struct raft_event *event,
                      const struct raft_update *u);
void sim_fault_end(struct sim *s, uint32_t fault, raft_id id);
void sim_fault_leads(struct sim_node *n);
void sim_fault_rival(struct sim *s, raft_id id);
void sim_isolate(struct sim *s, raft_id id, uint64_t for_us);
void sim_heal_node(struct sim_node *n);
raft_id sim_new_member(struct sim *s); /* 0: there were too many */

/* older.c */
void sim_older_make(struct sim *s);
void sim_older_event(struct sim *s);
void sim_older_told(struct sim *s); /* the member that was set back has learnt what it lost */
void sim_older_free(struct sim *s);
void sim_older_heard(struct sim *s, const struct raft *leader, raft_id peer); /* its leader did */
/* Whether a leader may take `match` for on its disk: it was. */
bool sim_older_excuses(const struct sim *s, const struct raft *leader, raft_id peer,
                       raft_index match);

/* check.c */
/* All that the node has, and all that is committed, is on a majority without it. */
bool sim_check_is_held_without(const struct sim *s, const struct raft *leader,
                               const struct sim_node *n);
void sim_check_stepped(void *self, const struct raft_event *event, const struct raft_update *u,
                       int status);
void sim_check_written(struct sim_node *n, const struct entry *e);
void sim_check_started(struct sim_node *n);
void sim_check_reply(struct sim_node *n, const struct raft_message *request,
                     const struct raft_message *m);
void sim_check_vote(struct sim_node *n, const struct raft_message *request,
                    const struct raft_message *m); /* its reply arrives at the candidate */
void sim_check_apply(struct sim_node *n, const struct entry *e);
void sim_check_told(struct sim *s, raft_index index); /* a client is, of a write there */
bool sim_check_is_committed(const struct sim *s, raft_index index, raft_term term);
uint64_t sim_check_age_us(const struct sim *s, raft_index index,
                          raft_term term); /* since its first write */
void sim_check_free(struct sim *s);

/* end.c */
void sim_end(struct sim *s);
void sim_everybody_agrees(struct sim *s);
/* Bits by id: as many nodes as a majority can do without, `first` among them if possible. */
uint32_t sim_spare(struct sim *s, uint32_t first, uint32_t never);
bool sim_join(struct sim *s); /* adds s->joiner; false: it has not become a voter */
void sim_freeze(struct sim *s, uint32_t nodes);
/* Clients write, and one of them must succeed within a bound. `when` ends the verdict's sentence. */
void sim_write_succeeds(struct sim *s, const char *when);

/* hardship.c */
void sim_hardship(struct sim *s);

/* calm.c */
void sim_calm(struct sim *s);
void sim_calm_answered(struct sim *s, const struct sim_op *op);
void sim_calm_stepped(const struct sim_node *n, const struct raft_event *event,
                      const struct raft_update *u);

#endif

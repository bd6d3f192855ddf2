/*
 * The replica connects one member's consensus core to its I/O. It carries out the core's
 * decisions, and is responsible for the order of disk writes, how far entries may be applied,
 * pending requests and their outcomes, the order of appends on the network, reads, log
 * compaction, the installation of snapshots, and the detection of stalls. It has no clock, I/O
 * or threads of its own (`make lint-pure` checks this), and knows nothing about client
 * protocols.
 *
 *     client requests,           +---------+  struct replica_io: persist, apply, read, log_read,
 *     peer messages,          -> | replica | -> send, reply, answer, compact, snapshot_send,
 *     I/O completions            +----+----+    install
 *                                 raft_step
 *
 * The node implements `struct replica_io` with threads, files and sockets, and the simulator
 * with virtual ones. All of its operations are asynchronous. A completion is reported by a later
 * call to one of the functions below, never from inside the replica_io callback. A callback may
 * call only read-only functions, except that `answer` may also submit new requests.
 *
 * The caller passes the time as `now_us` (CLOCK_BOOTTIME in the node). All calls must come from
 * one thread.
 *
 * The write buffer consists of the memtables, which hold what is applied but not yet flushed to
 * kv.db. A "plain put" is one without a condition or a session, that is proposed while no entry
 * that may change the rules of applying it is pending.
 */
#ifndef RAFTKV_REPLICA_REPLICA_H
#define RAFTKV_REPLICA_REPLICA_H

#include <bsd/sys/tree.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "lib/base/err.h"
#include "lib/kv/auth/auth.h"
#include "lib/kv/command.h"
#include "lib/kv/entry.h"
#include "lib/kv/state.h"
#include "lib/raft/raft.h"
#include "lib/replica/message.h"

struct replica_read_batch;

enum replica_read_mode { REPLICA_LINEARIZABLE, REPLICA_READ_LEASE, REPLICA_STALE };

enum replica_request_state {
    REPLICA_IDLE,    /* not held by the replica */
    REPLICA_BATCHED, /* waits for the end of the loop iteration, or for more writes to gather */
    REPLICA_AWAITS_READ_INDEX, /* read: waits for its read index */
    /* A write has been proposed. A read waits until its index is handed to the state machine. */
    REPLICA_APPLYING,
    REPLICA_READING, /* read: being evaluated by the state machine */
};

/* A client's request. Its owner embeds it in its own structure, and fills in the first group of
 * fields before submitting it. */
struct replica_request {
    uint64_t deadline_us;
    bool write;
    enum replica_read_mode mode; /* read */
    raft_index min_index;        /* read: serve once the applied index is at least this */
    kv_version min_version;      /* read: unless it is 0, wait for this version instead */
    uint64_t max_stale_us;       /* stale read: the bound on staleness; 0: none */
    bool allow_diverged;         /* read: serve it even on a diverged node, for diagnosis */
    uint64_t received_us;

    /* The remaining fields belong to the replica. */
    enum replica_request_state state;
    struct entry *entry; /* write */
    /* write: the revision of a map of the shards by which this cluster takes writes of the key, or 0. The caller
     * sets it. A put is plain only if the map still has that revision. */
    uint64_t served_revision;
    bool plain;       /* write: it is a plain put, whose result is just its index and timestamp */
    bool renews;      /* write: it renews a lease, and so may be repeated */
    uint64_t wall_ms; /* write: that timestamp */
    raft_index index; /* write: the index of its entry; read: the index for which it waits */
    raft_index read_index; /* read: the one that it has obtained, or 0 */
    /* For a write, the term of its entry. For a read, the term in which it obtained its read
     * index or read lease, and 0 before that. */
    raft_term term;
    uint64_t read_lease_until_us; /* lease read: valid only before this time */
    uint64_t number;              /* in the order of arrival, in which equal requests are served */
    bool in_deadlines;
    uint8_t list;                     /* read in REPLICA_BATCHED: an enum replica_read_list */
    struct replica_read_batch *batch; /* read in REPLICA_AWAITS_READ_INDEX: its batch */
    RB_ENTRY(replica_request) by_index;
    RB_ENTRY(replica_request) by_deadline;
    TAILQ_ENTRY(replica_request) link;
};

/* The answer to a request. */
struct replica_answer {
    /* 0 if the write was applied, or is a plain put that was committed; otherwise an enum
     * err_code. After 0, result.status may still report a refusal, such as a failed condition. */
    int code;
    enum outcome outcome;
    bool retryable;
    char message[160];
    struct apply_result result; /* valid if code == 0 */
};

/* One write for the disk thread, which must perform writes in order. Each entry carries a
 * reference that the receiver drops. */
struct replica_write {
    uint64_t persist;
    bool hard_state;
    struct raft_hard_state hard;
    raft_index truncate_from;
    struct entry **entries; /* the receiver frees the array with mem_free */
    size_t entry_count;
};

/* The limit on entries that are handed to the state machine but not yet applied. It is needed
 * because even the smallest entry can take a kilobyte for its result, row and session. */
enum { REPLICA_AHEAD_ENTRIES = 8192 };
enum { REPLICA_RENEWAL_SHARE = 8 }; /* see replica_options.write_buffer_bytes_max */
enum { REPLICA_RUNS = 256 };        /* see replica_options.append_runs_max */

struct replica_applied_entry {
    raft_term term;
    uint32_t bytes;           /* command_weight of the entry */
    uint64_t cluster_time_ms; /* the state machine's cluster time after this entry */
    struct apply_result result;
};

/* A cut is the point of the log at which a snapshot ends: the index and term of its last entry, and
 * the membership in effect there. */
struct snapshot_cut {
    raft_index index;
    raft_term term;
    struct membership membership;
};

struct replica_io {
    void *self;
    /* Performs a disk write, and frees `w` with mem_free. Completed by replica_persisted. */
    void (*persist)(void *self, struct replica_write *w);
    /* Applies entries in order. The receiver gets one reference to each entry, but only borrows
     * the array. Completed by replica_applied. */
    void (*apply)(void *self, struct entry **entries, size_t count);
    /* Evaluates a read after all entries handed out so far are applied. Completed by
     * replica_read_done. */
    void (*read)(void *self, struct replica_request *r);
    /* Reads entries `first` to `last` from the disk: at least one, and at most about bytes_max.
     * Completed by replica_log_read. */
    void (*log_read)(void *self, uint64_t id, raft_index first, raft_index last,
                     uint64_t bytes_max);
    /* Sends a request to a peer. It must be completed by exactly one call of replica_peer_reply
     * or replica_peer_failed, because the replica counts the appends in flight. */
    void (*send)(void *self, const struct peer_message *m);
    /* Sends the reply to a peer's request. */
    void (*reply)(void *self, uint64_t context, const struct raft_message *reply);
    /* Answers a client's request, and returns `r` to its owner. */
    void (*answer)(void *self, struct replica_request *r, const struct replica_answer *a);
    void (*compact)(void *self, raft_index index, raft_term term, const struct membership *m);
    /* Sends a follower a snapshot that reaches at least `index`. It must be completed by
     * replica_snapshot_sent even on failure, because until then the log after `index` is
     * retained, up to sending_bytes_max. */
    void (*snapshot_send)(void *self, raft_id peer, raft_index index);
    /* Switches to the received generation of kv.db: closes the current file, commits the switch
     * in raft.db, opens the new file and resets the state machine. Completed by
     * replica_installed. */
    void (*install)(void *self, uint64_t generation, const struct snapshot_cut *cut);
    /* Reports that the membership in effect, which includes the addresses, has changed. */
    void (*membership)(void *self, const struct membership *latest);
    /* Reports a change of the state, the term, the leader, or whether this node is removed or
     * diverged. */
    void (*state_changed)(void *self);
    /* Reports a step of the core before any of its update is carried out. For observers only;
     * may be NULL. */
    void (*stepped)(void *self, const struct raft_event *event, const struct raft_update *update,
                    int status);
};

struct replica_options {
    struct raft_options raft;
    /* Limit on the payload of one append message. A single entry is always allowed. */
    uint64_t append_bytes_max;
    uint32_t message_inflight_max; /* limit on append messages in flight to one peer */
    /* The smallest window of appends, and of uncommitted writes (flow_window.h). 0 disables both windows. */
    uint64_t window_min_bytes;
    /* Limit on the runs of terms accepted from one incoming append. 0 means REPLICA_RUNS, which
     * is also the maximum. */
    uint32_t append_runs_max;
    /* After this much payload has been sent to one peer, the rest waits for the next tick. */
    uint64_t burst_bytes_max;
    /* Limit on the log cache. Entries that must stay in memory may exceed it. */
    uint64_t cache_bytes_max;
    uint32_t pending_writes_max; /* further writes are refused with ERR_OVERLOADED */
    uint64_t pending_bytes_max;  /* likewise, for the total size of their entries */
    uint32_t pending_reads_max;
    /* Limit on the bytes that are handed to the state machine but not yet applied. */
    uint64_t apply_ahead_bytes;
    /* The size of the write buffer. A write is refused with ERR_OVERLOADED if the pending writes
     * would exceed it. While it is exceeded, no entries are applied, except by a leader whose state
     * has leases: that one goes on up to 1/REPLICA_RENEWAL_SHARE more plus LIMIT_ENTRY_BYTES. */
    uint64_t write_buffer_bytes_max;
    /* Backpressure: once the last quarter of the write buffer is in use, replica_admission allows
     * a rate at which the remaining space would last this long. It is also the period of
     * join_pace.c. 0 disables both. */
    uint64_t backpressure_us;
    /* While two proposals and eight entries are uncommitted, the next proposal waits until this
     * long after the latest, so that it collects more writes. 0 disables the delay. */
    uint64_t batch_delay_us;
    /* If at least this many writes were pending lately, a proposal also waits that long for half of their number. 0
     * disables that. */
    uint32_t gather_peak;
    /* The time after a client's demand until this member is idle; see demand.c. */
    uint64_t idle_after_us;
    /* A flush counts as hung if that quarter has been in use this long and no flush has ended. */
    uint64_t flush_timeout_us;
    uint64_t probe_idle_us; /* replica_probe_disk writes after the log is idle this long */
    /* The number of entries before the checkpointed index that are retained for slow followers. */
    raft_index trailing_entries;
    uint64_t trailing_bytes; /* limit on the size of those entries */
    /* The log is retained for a snapshot's receiver until this much has been written since
     * sending began. */
    uint64_t sending_bytes_max;
    /* The history that this member keeps as leader, and state_options.history_min_ms. */
    uint64_t history_ms, history_bytes, history_min_ms;
    bool follows_compaction; /* the history also ends where TXN_COMPACT says */
    uint64_t standby_bytes;  /* the size up to which it keeps the history that a standby lacks */
    /* The pause between two steps of building or dropping an index, if clients write. */
    uint64_t index_pause_us;
    bool hands_over;  /* it gives up leadership if it is slow; see leadership.h */
    const char *zone; /* NULL: none; it must outlive the replica */
};

struct replica_start {
    uint64_t now_us;
    uint64_t wall_ms;
    struct digest cluster_id;
    struct raft_hard_state hard;
    bool fresh;
    uint64_t former_timeout_us;   /* see raft_start */
    struct snapshot_cut snapshot; /* where the log begins; index 0 if there is no snapshot */
    const struct raft_run *runs;
    uint32_t run_count;
    raft_index last_index;
    const struct entry_mark *marks; /* for the log; the last one is at its end */
    uint32_t mark_count;
    const struct membership *memberships; /* the membership entries in the log */
    uint32_t membership_count;
    raft_index applied; /* the state machine's applied index, which is durable in kv.db */
    uint64_t cluster_time_ms;
    struct state_header header; /* as of `applied` */
    /* The caller updates this before each call of replica_applied or replica_installed. It may be NULL
     * only if the log never enables authentication. */
    const struct auth *auth;
};

struct replica;

int replica_new(const struct replica_options *options, const struct replica_io *io,
                const struct replica_start *start, struct replica **out, struct err *err);
/* Answers all outstanding requests, and then frees the replica. Writes that were already
 * proposed get the outcome unknown. */
void replica_free(struct replica *replica);

/* ---- time ---- */

/* Returns true if no client has needed this member's state lately, so that it may lag by options.raft.lazy_us. */
bool replica_is_idle(const struct replica *replica, uint64_t now_us);
/* Ends that, for a client that waits for entries without a request to the replica. */
void replica_note_demand(struct replica *replica, uint64_t now_us);
/* Returns the time by which replica_tick must be called. */
uint64_t replica_wake_us(const struct replica *replica);
void replica_tick(struct replica *replica, uint64_t now_us, uint64_t wall_ms);
/* To be called at the end of each loop iteration. It proposes the writes and starts the reads
 * that arrived during the iteration, in batches. */
void replica_iterate(struct replica *replica, uint64_t now_us, uint64_t wall_ms);

/* ---- clients ---- */

/* How this node must handle a write. */
enum replica_route { REPLICA_HERE, REPLICA_FORWARD, REPLICA_REFUSE };
/* Decides how to handle a write of size `bytes`. REPLICA_REFUSE fills in `a`, always with the
 * outcome not_applied, and REPLICA_FORWARD sets *leader. `need` is its command_need.
 * `forwarded` says that it came from a peer and must not be forwarded again. */
enum replica_route replica_route_write(struct replica *replica, size_t bytes,
                                       enum command_need need, bool forwarded, raft_id *leader,
                                       struct replica_answer *a);
/* Returns whether the applied state is below STATE_FORMAT_SERVED. A gated leader proposes only its no-op, changes of
 * members, and the switch. */
bool replica_gated(const struct replica *replica);
/* Takes the place of replica_route_write and replica_admits for a COMMAND_UPGRADE. */
bool replica_admits_switch(struct replica *replica, const struct command *command,
                           struct replica_answer *a);
/* Checks a command for which replica_route_write returned REPLICA_HERE. Returns false and fills in `a` if its sender has
 * no right to it, or if the rows that it may write do not fit on the disk. */
bool replica_admits(struct replica *replica, struct command *command, struct replica_answer *a);
/* A second check for a step of a mirror or a move that has been refused with ERR_DISK_FULL. It may use the
 * space for deletes, of which its own deletes need `cost_bytes`. Unless it `frees` space, it must leave as
 * much as a put does on a follower. `a` keeps the first refusal if space is still lacking. */
bool replica_admits_step(struct replica *replica, const struct command *command,
                         uint64_t cost_bytes, bool frees, struct replica_answer *a);
/* Whether a write that has been routed here should wait before it is submitted. The replica does not enforce this. */
struct replica_admission {
    uint64_t window_bytes; /* the size of the uncommitted writes at which the window is full */
    bool window_full;
    bool paused; /* by backpressure, which passes with time */
};
struct replica_admission replica_admission(const struct replica *replica, uint64_t now_us);
const struct flow_window *replica_log_window(const struct replica *replica);
/* Returns how long a write of this size will take to commit if large writes have been slow lately, and otherwise 0. */
uint64_t replica_commit_estimate_us(const struct replica *replica, uint64_t bytes, uint64_t now_us);
/* Submits a write that replica_route_write and replica_admits have accepted in the same loop
 * iteration. The replica holds the request until io->answer. It fills in the times of `command`. */
void replica_write_request(struct replica *replica, struct replica_request *r,
                           struct command *command, uint64_t now_us);
void replica_read_request(struct replica *replica, struct replica_request *r, uint64_t now_us);
/* Fails those reads that wait for their index and are `unwanted`. Returns whether any read is still pending. */
bool replica_reads_cancel(struct replica *replica, bool (*unwanted)(struct replica_request *r));
/* Reports that the state machine has evaluated a read. Returns true if the result may be sent to
 * the client. Returns false if the read lease ended before the value was read, or if the state
 * has diverged; the replica has then taken the request back and retries it later. `now_us` must
 * be read from the clock after the evaluation. */
bool replica_read_done(struct replica *replica, struct replica_request *r, uint64_t now_us);

/* Returns the outcome of a write that the state machine refused with `status`. */
enum outcome replica_refusal_outcome(int status);

/* ---- membership and leadership (on the leader) ---- */

/* Starts a membership change. `address` is that of the member to be added or moved, and NULL
 * otherwise. Returns 0, ERR_NO_LEADER, ERR_SHUTTING_DOWN, ERR_CONFLICT, ERR_NOT_FOUND or
 * ERR_BAD_REQUEST. */
int replica_change(struct replica *replica, const struct raft_change *change,
                   const struct member_address *address, uint64_t now_us, struct err *err);
int replica_transfer(struct replica *replica, raft_id to, uint64_t now_us, struct err *err);
/* Returns true if the target of the last transfer was told to campaign. It may then do so
 * whenever that message arrives, even if the transfer has already failed here. */
bool replica_timeout_now_sent(const struct replica *replica);
/* Stops accepting new work: writes are refused with ERR_SHUTTING_DOWN. */
void replica_shutdown(struct replica *replica);

/* ---- zones ---- */

/* Records the zone of another member, as it or the leader has reported it. For all these functions,
 * "" means that there is no zone, or that it is not known. */
void replica_peer_zone(struct replica *replica, raft_id peer, const char *zone);
const char *replica_zone_of(const struct replica *replica, raft_id id);
const char *replica_preferred_zone(const struct replica *replica); /* as of the applied index */
/* Returns true if this member leads although another zone is preferred. */
bool replica_leads_outside_zone(const struct replica *replica);

/* ---- peers ---- */

/*
 * Delivers a peer's request, whose cluster, receiver and version the caller has verified.
 * Returns 0 if it was accepted; the replica then owns its entries and will call io->reply.
 * Returns ERR_FORBIDDEN if the sender is not a member of the configuration at
 * *configuration_index, ERR_AGAIN if the request cannot be accepted now, and ERR_BAD_REQUEST if
 * it is not a request from another node to this one.
 */
int replica_peer_request(struct replica *replica, struct peer_message *m, uint64_t context,
                         uint64_t now_us, raft_index *configuration_index);
/* These two report that a part of a large append has been delivered: to this node, or by it to `peer`. `age_us` is the time for
 * which that append has been under way. */
void replica_append_arrives(struct replica *replica, uint64_t age_us, uint64_t now_us);
void replica_append_delivers(struct replica *replica, raft_id peer, uint64_t age_us,
                             uint64_t now_us);
/* Returns whether such a part has arrived lately. */
bool replica_append_is_arriving(const struct replica *replica, uint64_t now_us);
/* These two report how a request passed to io->send ended. `asked` identifies the request. */
void replica_peer_reply(struct replica *replica, const struct peer_request_info *asked,
                        const struct raft_message *reply, uint64_t now_us);
void replica_peer_failed(struct replica *replica, const struct peer_request_info *asked,
                         uint64_t now_us);
/* A peer reports that its committed configuration at `configuration_index` excludes this node. */
void replica_removal_reported(struct replica *replica, raft_index configuration_index,
                              uint64_t now_us);
/* A peer reports that its commit index was `index` while its term was `term`. */
void replica_commit_reported(struct replica *replica, raft_index index, raft_term term,
                             uint64_t now_us);

/* ---- completions ---- */

void replica_persisted(struct replica *replica, uint64_t persist, uint64_t now_us);
void replica_applied(struct replica *replica, const struct replica_applied_entry *results,
                     size_t count, uint64_t now_us);
/* Reports the state's header: before each call of replica_applied, as of the last of its entries,
 * and before replica_installed. A leader proposes ticks by it. */
void replica_header_changed(struct replica *replica, const struct state_header *header);
/* Lets the last compaction also remove the events of its own version, as it does during the alarm NOSPACE. */
void replica_complete_compaction(struct replica *replica);
/* Returns the floor that the last compaction allows. The events of its own version normally stay. */
kv_version replica_compaction_floor(const struct replica *replica);
/* Takes ownership of the array `entries` (freed with mem_free) and of the entries' references.
 * `code` is ERR_NOT_FOUND if the entries were compacted in the meantime. */
void replica_log_read(struct replica *replica, uint64_t id, int code, struct entry **entries,
                      size_t count, uint64_t now_us);
/* Reports that kv.db durably holds everything up to `index`. */
void replica_checkpointed(struct replica *replica, raft_index index, uint64_t now_us);
/* Lets the next compaction delete the entries up to `index`, even those that would be retained for
 * slow followers. `index` may be 0. */
void replica_drop_trailing(struct replica *replica, raft_index index);
/* Keeps the entries from `first` on for an archive, unless the log has too many terms. 0 keeps none. */
void replica_hold_log(struct replica *replica, raft_index first);
/* Replaces options.trailing_bytes, and compacts the log immediately if it is now too long. */
void replica_set_trailing_bytes(struct replica *replica, uint64_t bytes, uint64_t now_us);
/* Reports the size of the write buffer. While it exceeds options.write_buffer_bytes_max, no entries
 * are handed to the state machine. */
void replica_write_buffer_size(struct replica *replica, uint64_t bytes, uint64_t now_us);
/* Raises options.write_buffer_bytes_max to `bytes`. It never falls, because the buffer may be full. */
void replica_grow_write_buffer(struct replica *replica, uint64_t bytes, uint64_t now_us);
/* Reports that the state machine is computing, so that a long apply does not count as a stall yet. */
void replica_apply_busy(struct replica *replica, uint64_t now_us);
/* Reports whether a flush is running or waiting to run. To be called about once a second. */
void replica_flush_pending(struct replica *replica, bool pending, uint64_t now_us);
/*
 * Reports the disk space that is available for writes (`space`), and for writes that only delete
 * (`deletes`). Both must cover every copy of an entry on disk. If a value is 0, such writes are
 * refused here, and a leader transfers leadership to a member that has space, if there is one.
 * On a leader that has no space at all, a write that waits for space does not count as a stall.
 *
 * To be called about once a second, because a leader whose flush hangs also looks for a
 * successor in this call.
 */
void replica_disk_space(struct replica *replica, uint64_t space, uint64_t deletes, uint64_t now_us);
/* While `soon` is set, a lack of space does not make the leader transfer leadership. */
void replica_expect_space(struct replica *replica, bool soon);
/* Reports the size of the state, which limits what range deletes and revocations may write. */
void replica_state_bytes(struct replica *replica, uint64_t bytes);
/* Reports the largest memtable_bulk_size that the disk of this member, or of another, can flush. 0 means
 * that it could delete its whole state. */
void replica_bulk_limit(struct replica *replica, raft_id id, uint64_t bytes);
/* Reports that the flush is busy with work that takes as long on every member, so that it does not count as hung. */
void replica_flush_busy(struct replica *replica, uint64_t now_us);
/* Returns the disk space that this member reports to its peers. */
enum peer_space replica_space(const struct replica *replica);
struct peer_free replica_free_space(const struct replica *replica); /* the same in bytes */
/* How much of the space for deletes must remain after entries that do not delete. */
struct replica_margins {
    uint64_t puts;         /* on a follower that has no space for writes */
    uint64_t awaited_puts; /* the same if the cluster cannot commit them without this member */
    uint64_t logins;       /* and other changes of users; an administrator needs half of it */
};
void replica_set_margins(struct replica *replica, struct replica_margins margins);
/* Returns the disk space that is reserved for the entries that are not applied yet. */
uint64_t replica_reserved_space(const struct replica *replica);
/* Returns the most that the flush of the bulk deletes in the write buffer needs according to their
 * entries, or UINT64_MAX if those do not tell. `buffered` says whether the buffer has any. */
uint64_t replica_bulk_charge(struct replica *replica, bool buffered);
/* Called when a write is finally refused for lack of space. If only the leader's own disk was too
 * small for it, this transfers leadership to a member with more space, and returns true. */
bool replica_yield_for_space(struct replica *replica, uint64_t now_us);
/* Returns whether this member leads, and a sound voter has space. */
bool replica_has_successor(const struct replica *replica);
/* Transfers leadership to that voter, unless such a transfer was tried lately. */
void replica_yield(struct replica *replica, uint64_t now_us);
/* Record the disk space that a peer has reported. */
void replica_peer_space(struct replica *replica, raft_id peer, enum peer_space space);
void replica_peer_free_space(struct replica *replica, raft_id peer, struct peer_free free_bytes);
/* Returns the disk space that a member reported last, or this node's own. A leader forgets the report
 * of a member that has been silent for long. */
enum peer_space replica_space_of(const struct replica *replica, raft_id id);
/* On a leader, returns true if a majority of the voters reports enough disk space, or if no voter
 * that responds reports a lack of it. */
bool replica_others_have_space(const struct replica *replica, bool deletes);
/* Sessions that the state machine says have expired; the leader puts them into the log. */
void replica_sessions_expired(struct replica *replica, char (*ids)[COMMAND_CLIENT_BYTES + 1],
                              size_t count, uint64_t now_us);
/* Tells the leader of a source which version its standby has. */
void replica_standby_has(struct replica *replica, kv_version version);
uint64_t replica_cluster_time_ms(const struct replica *replica, uint64_t now_us);

/* ---- can writes commit? ---- */

/* Reasons why a leader cannot commit writes, other than disk space and unreachable members. */
enum replica_obstacle {
    REPLICA_NO_OBSTACLE,
    REPLICA_HANDS_OVER,  /* it is transferring leadership, or is about to step down */
    REPLICA_STOPPING,    /* it is shutting down, and no transfer is in progress */
    REPLICA_STALLED,     /* it is stalled, and stays leader because no other would do better */
    REPLICA_REPAIRS,     /* likewise, and it cannot use its state */
    REPLICA_BUFFER_FULL, /* its write buffer is full */
    REPLICA_BACKLOG,     /* too many entries are not applied yet */
    REPLICA_NOT_READY,   /* no entry of its term is committed yet */
    REPLICA_NO_COMMIT,   /* entries wait, and none was committed for two election timeouts */
    REPLICA_OBSTACLES
};
/* Returns REPLICA_NO_OBSTACLE on a node that is not the leader. */
enum replica_obstacle replica_obstacle(const struct replica *replica, uint64_t now_us);
/* Respectively: return the condition that this member reports in its replies, record the
 * condition in a peer's reply, and return the condition that a member reported last. */
enum peer_condition replica_condition(const struct replica *replica, uint64_t now_us);
void replica_peer_condition(struct replica *replica, raft_id peer, enum peer_condition condition);
enum peer_condition replica_condition_of(const struct replica *replica, raft_id id,
                                         uint64_t now_us);
/* Returns true if committed entries wait for space in the write buffer, and its flush hangs. */
bool replica_apply_blocked(const struct replica *replica, uint64_t now_us);
/* To be called about once a second. If the log has been idle for options.probe_idle_us, the hard
 * state is written again, so that a dead disk is noticed without a client's write. */
void replica_probe_disk(struct replica *replica, uint64_t now_us);

/* ---- snapshots ---- */

/* Sets the disk space for the log that is retained for the receivers of snapshots. It replaces
 * options.sending_bytes_max. */
void replica_log_space(struct replica *replica, uint64_t bytes);
/* See RAFT_DOUBTED. The call is ignored while a snapshot replaces the log. */
void replica_set_doubted(struct replica *replica, bool doubted, uint64_t now_us);
/* Retains the log after `index` for as long as it fits into that space, because the receivers of
 * snapshots, from this node or from the leader, will continue from there. 0 retains nothing. */
void replica_retain_log(struct replica *replica, raft_index index);
/* Returns the index after which the log is retained, for those receivers or for snapshots that
 * are being sent; 0 if there is none. */
raft_index replica_log_retained(const struct replica *replica);
/* Returns true if the entries after `match` are well within the part of the log that is retained
 * for slow followers. */
bool replica_caught_up(const struct replica *replica, raft_index match);
/* Reports that this node has begun to send a snapshot. The log after `index` is retained
 * meanwhile. */
void replica_snapshot_sending(struct replica *replica, raft_id peer, raft_index index);
void replica_snapshot_sent(struct replica *replica, raft_id peer, bool ok, raft_index index,
                           uint64_t now_us);
/* Called instead of replica_snapshot_sent if the peer has reached `index` without the snapshot. */
void replica_snapshot_needless(struct replica *replica, raft_id peer, raft_index index,
                               uint64_t now_us);
/* Decides whether to accept a leader's offer of a snapshot. Returns 0, ERR_AGAIN if another one
 * is being installed, ERR_NOT_FOUND if it is not needed, or ERR_FORBIDDEN if the sender is no
 * longer the leader. */
int replica_snapshot_wanted(struct replica *replica, raft_id from, raft_term term,
                            raft_index index);
/* Reports that a complete snapshot was received as `generation`. It is installed once all disk
 * writes and applies in flight have completed. It is dropped if it is no longer needed by then,
 * and replica_installing then returns false. Returns 0, ERR_AGAIN or ERR_NOT_FOUND as above, or
 * ERR_CORRUPT if the snapshot's term or configuration is invalid. */
int replica_snapshot_received(struct replica *replica, uint64_t generation,
                              const struct snapshot_cut *cut, uint64_t now_us);
void replica_installed(struct replica *replica, bool kept_tail, uint64_t now_us);
bool replica_installing(const struct replica *replica);

/* ---- detecting divergence ---- */

/* Reports the digest of the state after a flush that ended at an index where all nodes end one. */
void replica_flushed(struct replica *replica, raft_index index, struct digest value,
                     uint64_t now_us);
/* Processes the digest in a heartbeat or in a heartbeat reply. */
void replica_digest_heard(struct replica *replica, const struct peer_message *m, uint64_t now_us);
/* Returns this node's latest digest, which is sent in heartbeat replies. */
struct peer_digest replica_digest_last(const struct replica *replica);
/* Returns true if this node's state differs from that of a majority. Such a node is quarantined:
 * it serves only diagnostic reads, and leads only to replicate its log. It still votes and
 * accepts appends. */
bool replica_diverged(const struct replica *replica);
void replica_mark_diverged(struct replica *replica, uint64_t now_us); /* begins that quarantine */
/* Returns true once a leader has contradicted an entry that is committed here. The node is then quarantined too, and
 * installs no snapshot, because its state may be the only one that has that entry. */
bool replica_commit_conflict(const struct replica *replica);
/* Returns the highest index for which all voters have reported digests and no majority agrees,
 * or 0 if there is none. */
raft_index replica_digest_disputed(const struct replica *replica);

/* ---- repairing the state ---- */

/* Says whether the member has found damage in its files, which it then reports to its leader. While it `holds_log`, it
 * compacts only a log that exceeds the space of replica_log_space. */
void replica_set_damaged(struct replica *replica, bool damaged, bool holds_log);
/* Ends the applying of entries, and with it the service of clients. The state machine must apply none of those that
 * it still has. The member keeps voting and storing entries, and leads only to replicate its log. */
void replica_halt(struct replica *replica, uint64_t now_us);
void replica_resume(struct replica *replica, uint64_t now_us); /* an installation does that too */
bool replica_halted(const struct replica *replica);
/* Returns true if it is halted, or has yet to apply entries again that its former state had. */
bool replica_refuses_clients(const struct replica *replica);
/* Lets a snapshot that reaches `index` replace the state, even if the log has all its entries. 0 ends that. */
void replica_expect_repair(struct replica *replica, raft_index index);
bool replica_needs_snapshot(const struct replica *replica, raft_index index);
#define REPLICA_UNUSABLE "this node is repairing its state; use another node"

/* ---- inspection ---- */

const struct raft *replica_raft(const struct replica *replica);
bool replica_removed(const struct replica *replica);
/* Returns true if this node is in no committed configuration that it knows of, because its
 * addition was not committed or it has not yet learned of the commit. Returns false for a
 * removed node. */
bool replica_not_yet_member(const struct replica *replica);
bool replica_stalled(const struct replica *replica);
/* Returns the latest membership, with addresses. */
const struct membership *replica_membership(const struct replica *replica);
const struct member_address *replica_address(const struct replica *replica, raft_id id);
raft_index replica_applied_index(const struct replica *replica);
kv_version replica_applied_version(const struct replica *replica); /* of the state at that index */
/* Returns whether the state machine has as many unapplied entries as it may. That is
 * options.apply_ahead_bytes, or much less while indexes exist. */
bool replica_apply_queue_full(const struct replica *replica);
/* Returns the state's header as of the applied index. Its `shift` converts between log indexes and
 * versions. */
const struct state_header *replica_header(const struct replica *replica);
/* Returns true if the state is in the latest format, or if this node leads and no entry that it has yet to
 * apply can be an upgrade. */
bool replica_format_settled(const struct replica *replica);
bool replica_single_voter(const struct replica *replica); /* this node is the only voter */
/* Returns a borrowed entry from the log cache, or NULL if it is not cached. */
struct entry *replica_log_entry(const struct replica *replica, raft_index index);

/* Returns the total size of the entries submitted to the disk, which never decreases. */
uint64_t replica_written(const struct replica *replica);
/* Returns the approximate size of the log after the index that kv.db durably holds. */
uint64_t replica_log_ahead(const struct replica *replica);
/* Returns the approximate size of the log after `index`. */
uint64_t replica_log_after(const struct replica *replica, raft_index index);
/* Returns a time such that no entry which this leader has yet to append has an earlier one. It is before `wall_ms`
 * while writes wait to be proposed. */
uint64_t replica_logged_until_ms(const struct replica *replica, uint64_t now_us, uint64_t wall_ms);

enum { REPLICA_COPIES = 3 }; /* an entry is written to the log, to the WAL of kv.db and to kv.db */

struct replica_stats {
    uint32_t pending_writes, pending_reads;
    uint64_t pending_bytes, cache_bytes, cache_entries;
    uint64_t elections, leader_changes, proposals, reads_by_index, reads_by_read_lease, reads_stale;
    uint64_t timeouts, refused, appends_sent, appends_held;
    uint64_t proposed_bytes, proposed_stored_bytes; /* before and after compression */
    uint64_t snapshots_installed, snapshots_sent;
    uint64_t slow_hand_overs; /* terms in which it began to give up leadership for being slow */
    uint64_t zone_transfers;  /* transfers of leadership begun because of the preferred zone */
    uint64_t history_cuts;  /* ticks that have trimmed the history early, for lack of disk space */
    bool join_backpressure; /* writes are slowed down for a joining member */
};
void replica_stats(const struct replica *replica, struct replica_stats *out);

/* The reads that have waited more than half a second for their read index, and those that got none. */
struct replica_read_troubles {
    uint64_t slow, failed;
};
struct replica_read_troubles replica_read_troubles(const struct replica *replica);

#endif

/*
 * One member's part of the replicated log: what lies between the core and the I/O. Here belongs what
 * follows from the core's decisions; no clock, I/O or thread does (`make lint-pure`), nor what a
 * client's request looks like. The order of persists, the apply bound,
 * pending requests and the outcome each is told, the order of appends on the wire, reads,
 * compaction, the installation of snapshots, stalls.
 *
 *     requests, peer messages,   +---------+  struct replica_io: persist, apply, read, log_read,
 *     completions of what was -> | replica | -> send, reply, answer, compact, snapshot_send,
 *     asked for                  +----+----+    install
 *                                 raft_step
 *
 * The node puts threads, files and sockets behind `struct replica_io`; the simulator puts virtual
 * ones there. Whatever it asks for is asynchronous: its completion comes back as a call of one
 * of the functions below, later, never from inside the replica_io function. From inside one only what
 * looks may be called, and from inside `answer` new requests may be made too. No clock: every call
 * brings `now_us` (CLOCK_BOOTTIME in the node). One thread.
 */
#ifndef RAFTKV_REPLICA_REPLICA_H
#define RAFTKV_REPLICA_REPLICA_H

#include <bsd/sys/tree.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "lib/base/err.h"
#include "lib/kv/command.h"
#include "lib/kv/entry.h"
#include "lib/kv/state.h"
#include "lib/raft/raft.h"
#include "lib/replica/message.h"

struct replica_read_batch;

enum replica_read_mode { REPLICA_LINEARIZABLE, REPLICA_READ_LEASE, REPLICA_STALE };

enum replica_request_state {
    REPLICA_IDLE,     /* not with the replica */
    REPLICA_BATCHED,  /* waits for the end of the turn, or a write for the brake */
    REPLICA_INDEXING, /* read: waits for its read index */
    REPLICA_APPLYING, /* write: proposed; read: waits until its index is handed to the state machine
                     */
    REPLICA_READING,  /* read: with the state machine */
};

/* A client's request; embedded in whatever the owner keeps of it. The first part is the owner's,
 * before it is handed over. */
struct replica_request {
    uint64_t deadline_us;
    bool write;
    enum replica_read_mode mode; /* read */
    raft_index min_index;        /* read: serve when applied >= this */
    uint64_t max_stale_us;       /* stale read: 0: no bound */
    bool diverged_too;           /* read: served by a diverged node, to see what differs there */
    uint64_t received_us;

    /* the replica's */
    enum replica_request_state state;
    struct entry *entry; /* write */
    bool plain;          /* write: a put without condition and session … */
    uint64_t wall_ms;    /* … and its timestamp: that is all that it is told */
    raft_index index;    /* write: of its entry; read: of its read index */
    raft_term term;      /* write: of its entry; read by lease: of the leader whose it is */
    uint64_t read_lease_until_us; /* read by lease: good only before */
    bool in_deadlines;
    uint64_t halfway_us;              /* to its deadline: a write is held back no longer */
    uint8_t list;                     /* read, REPLICA_BATCHED: enum replica_read_list */
    struct replica_read_batch *batch; /* REPLICA_INDEXING */
    RB_ENTRY(replica_request) by_index;
    RB_ENTRY(replica_request) by_deadline;
    TAILQ_ENTRY(replica_request) link;
};

/* What a request is told. */
struct replica_answer {
    int code; /* 0 for a write that was applied: see result.status (which may be a failed
                 condition), and for a plain put that is committed; else an enum err_code */
    enum outcome outcome;
    bool retryable;
    char message[160];
    struct apply_result result; /* code == 0 */
};

/* One write for the disk thread, in order. Entries bear a reference each, which the receiver
 * drops. */
struct replica_write {
    uint64_t persist;
    bool hard_state;
    struct raft_hard_state hard;
    raft_index truncate_from;
    struct entry **entries; /* mem_free */
    size_t entry_count;
};

/* Handed to the state machine and not applied yet, at most: the smallest entry may become a kilobyte
 * of result, row and session. */
enum { REPLICA_AHEAD_ENTRIES = 8192 };
enum { REPLICA_RUNS = 256 }; /* see replica_options.append_runs_max */

struct replica_applied_entry {
    raft_term term;
    uint32_t bytes;           /* command_weight of the entry */
    uint64_t cluster_time_ms; /* of the state machine, after it */
    struct apply_result result;
};

/* Index, term and membership of a snapshot. */
struct snapshot_cut {
    raft_index index;
    raft_term term;
    struct membership membership;
};

struct replica_io {
    void *self;
    void (*persist)(
        void *self,
        struct replica_write *w); /* w is the receiver's (mem_free) -> replica_persisted */
    /* Entries to apply, in order, a reference each; the array is borrowed -> replica_applied */
    void (*apply)(void *self, struct entry **entries, size_t count);
    void (*read)(void *self,
                 struct replica_request
                     *r); /* evaluate after all applies handed out so far -> replica_read_done */
    /* Entries first … last from the disk: one at least, about bytes_max at most -> replica_log_read */
    void (*log_read)(void *self, uint64_t id, raft_index first, raft_index last,
                     uint64_t bytes_max);
    /* A request to a peer -> exactly one replica_peer_reply or replica_peer_failed: appends on the wire
     * are counted. */
    void (*send)(void *self, const struct peer_message *m);
    void (*reply)(void *self, uint64_t context,
                  const struct raft_message *reply); /* to a peer's request */
    /* Whether an append is arriving: a part of it has come lately, and more is to come. NULL: none
     * ever is, but all of it comes at once. */
    bool (*arriving)(void *self);
    void (*answer)(void *self, struct replica_request *r,
                   const struct replica_answer *a); /* r is the owner's again */
    void (*compact)(void *self, raft_index index, raft_term term, const struct membership *m);
    /* A follower needs a snapshot that reaches at least `index` -> replica_snapshot_sent, in any
     * case: until then the log is kept from there on, up to sending_bytes_max. */
    void (*snapshot_send)(void *self, raft_id peer, raft_index index);
    /* Switch to the received generation: close kv, commit it in raft.db, reopen, reset the state
     * machine -> replica_installed */
    void (*install)(void *self, uint64_t generation, const struct snapshot_cut *cut);
    void (*membership)(void *self,
                       const struct membership *latest); /* in force has changed: addresses */
    void (*state_changed)(void *self); /* state, term, leader, or whether we were removed */
    /* The core has taken this step, nothing of its update is carried out yet. For those who only
     * look on; NULL: nobody does. */
    void (*stepped)(void *self, const struct raft_event *event, const struct raft_update *update,
                    int status);
};

struct replica_options {
    struct raft_options raft;
    uint64_t append_bytes_max;  /* payload of one append on the wire; one entry always fits */
    uint32_t wire_inflight_max; /* appends on the wire to one peer */
    uint32_t append_runs_max; /* terms taken from one incoming append; 0: REPLICA_RUNS, the most */
    uint64_t burst_bytes_max; /* payload to one peer, beyond which the rest waits for a tick */
    uint64_t cache_bytes_max; /* log tail kept in memory, beyond what must be */
    uint32_t pending_writes_max; /* admission: over it ERR_OVERLOADED */
    uint64_t pending_bytes_max;  /* … of their entries */
    uint32_t pending_reads_max;
    uint64_t apply_ahead_bytes; /* handed to the state machine and not applied yet */
    uint64_t overlay_bytes_max; /* applied and not in kv.db yet. Admission: ERR_OVERLOADED if what
                                    is pending would come over it. Over it nothing is applied */
    uint64_t brake_us; /* what is left of its last quarter is to last so long; 0: no brake */
    uint64_t
        flush_timeout_us;   /* a flush hangs if that quarter is in use so long without one ending */
    uint64_t probe_idle_us; /* replica_probe_disk writes after so long without a write */
    raft_index trailing_entries; /* log kept after the checkpointed index, for slow followers … */
    uint64_t trailing_bytes;     /* … but no more of it */
    uint64_t sending_bytes_max;  /* … and kept while a snapshot is sent: written since it began */
};

struct replica_start {
    uint64_t now_us;
    uint64_t wall_ms;
    struct digest cluster_id;
    struct raft_hard_state hard;
    bool fresh;
    struct snapshot_cut snapshot; /* where the log begins; index 0: none */
    const struct raft_run *runs;
    uint32_t run_count;
    raft_index last_index;
    const struct entry_mark *marks; /* of the log, the last one at its end */
    uint32_t mark_count;
    const struct membership *memberships; /* in the log */
    uint32_t membership_count;
    raft_index applied; /* of the state machine: kv.db holds it, synced */
    uint64_t cluster_time_ms;
};

struct replica;

int replica_new(const struct replica_options *options, const struct replica_io *io,
                const struct replica_start *start, struct replica **out, struct err *err);
/* Every request it still holds is answered first: writes that were proposed as unknown. */
void replica_free(struct replica *replica);

/* ---- time ---- */

uint64_t replica_wake_us(const struct replica *replica); /* call replica_tick then, at the latest */
void replica_tick(struct replica *replica, uint64_t now_us, uint64_t wall_ms);
/* At the end of each turn: proposes and reads what came in during it, together; a leader
 * that brakes holds writes back. */
void replica_turn(struct replica *replica, uint64_t now_us, uint64_t wall_ms);

/* ---- clients ---- */

/* What is to be done with a write on this node. */
enum replica_route { REPLICA_HERE, REPLICA_FORWARD, REPLICA_REFUSE };
/* REPLICA_REFUSE fills `a` (always not_applied); REPLICA_FORWARD names the leader in *leader.
 * `deletes`: it does nothing else. `forwarded`: it came from a peer and goes no further. */
enum replica_route replica_route_write(struct replica *replica, size_t bytes, bool deletes,
                                       bool forwarded, raft_id *leader, struct replica_answer *a);
/* After REPLICA_HERE in the same turn: takes the request until io->answer. `command`'s times are
 * filled in here. */
void replica_write_request(struct replica *replica, struct replica_request *r,
                           struct command *command, uint64_t now_us);
void replica_read_request(struct replica *replica, struct replica_request *r, uint64_t now_us);
/* The state machine has evaluated it. true: the result may be given out. false: the replica has taken
 * the request back (its lease had ended before the value was read, or the state was found to be
 * wrong) and asks for it again later. `now_us` is freshly read. */
bool replica_read_done(struct replica *replica, struct replica_request *r, uint64_t now_us);

/* What the refusal of a write by the state machine says of it: `status` of its result. */
enum outcome replica_refusal_outcome(int status);

/* ---- membership and leadership (on the leader) ---- */

/* 0, ERR_NO_LEADER, ERR_CONFLICT, ERR_NOT_FOUND, ERR_BAD_REQUEST, ERR_AGAIN. `address`: of the
 * member to be added; NULL else. */
int replica_change(struct replica *replica, const struct raft_change *change,
                   const struct member_address *address, uint64_t now_us, struct err *err);
int replica_transfer(struct replica *replica, raft_id to, uint64_t now_us, struct err *err);
/* Whether the target of the last transfer was told to campaign: it may do so also when the transfer
 * has failed here, as late as the message arrives. */
bool replica_transfer_told(const struct replica *replica);
/* Stop taking part in new work: writes are refused with ERR_SHUTTING_DOWN. */
void replica_shutdown(struct replica *replica);

/* ---- peers ---- */

/* A verified message (cluster, to, version). 0: taken (entries too; io->reply will come).
 * ERR_FORBIDDEN: not a member
 * (*configuration_index says by which configuration), ERR_AGAIN: not now. */
int replica_peer_request(struct replica *replica, struct peer_message *m, uint64_t context,
                         uint64_t now_us, raft_index *configuration_index);
/* How a request ended that io->send was given: `asked` is what it was. */
void replica_peer_reply(struct replica *replica, const struct peer_asked *asked,
                        const struct raft_message *reply, uint64_t now_us);
void replica_peer_failed(struct replica *replica, const struct peer_asked *asked, uint64_t now_us);
/* A peer with a committed configuration at `configuration_index` says that we are no member. */
void replica_told_removed(struct replica *replica, raft_index configuration_index, uint64_t now_us);

/* ---- completions ---- */

void replica_persisted(struct replica *replica, uint64_t persist, uint64_t now_us);
void replica_applied(struct replica *replica, const struct replica_applied_entry *results,
                     size_t count, uint64_t now_us);
/* `entries` (mem_free) and their references are taken. code ERR_NOT_FOUND: compacted meanwhile. */
void replica_log_read(struct replica *replica, uint64_t id, int code, struct entry **entries,
                      size_t count, uint64_t now_us);
/* kv.db holds everything up to `index`, synced. */
void replica_checkpointed(struct replica *replica, raft_index index, uint64_t now_us);
/* Replaces options.trailing_bytes: a log that is longer is cut at once. */
void replica_trailing(struct replica *replica, uint64_t bytes, uint64_t now_us);
/* What is applied and not in kv.db yet. Over options.overlay_bytes_max nothing is handed to the
 * state machine until this says that it shrank. */
void replica_overlay(struct replica *replica, uint64_t bytes, uint64_t now_us);
/* Whether a flush is running or waits to run. To be called about once a second. */
void replica_flush_pending(struct replica *replica, bool pending, uint64_t now_us);
/* Our disk has room for so many bytes, all that an entry comes to counted, and for so many if they
 * only delete. 0: such writes are refused here, and leadership goes to a member that has room, if
 * there is one. Without any, a leader whose writes wait for room has no stall. To be called about
 * once a second: a leader whose flush hangs also looks for a successor then. */
void replica_disk_space(struct replica *replica, uint64_t space, uint64_t deletes, uint64_t now_us);
enum peer_space replica_space(const struct replica *replica); /* what the others are told of it … */
void replica_peer_space(struct replica *replica, raft_id peer,
                        enum peer_space space); /* … and tell */
enum peer_space replica_space_of(const struct replica *replica,
                                 raft_id id); /* as told last, or ours */
/* Leader: a majority of the voters says that it can write, or nobody says that he cannot. */
bool replica_others_have_space(const struct replica *replica, bool deletes);
/* Sessions that the state machine says have expired; the leader puts them into the log. */
void replica_sessions_expired(struct replica *replica, char (*ids)[COMMAND_CLIENT_BYTES + 1],
                              size_t count, uint64_t now_us);
uint64_t replica_cluster_time_ms(const struct replica *replica, uint64_t now_us);

/* ---- can writes commit? ---- */

/* Why a leader cannot commit writes, apart from the disk space and the absence of members. */
enum replica_obstacle {
    REPLICA_NO_OBSTACLE,
    REPLICA_HANDS_OVER,  /* it transfers leadership, or is about to step down */
    REPLICA_BUFFER_FULL, /* its write buffer is full */
    REPLICA_BACKLOG,     /* too many entries are not applied yet */
    REPLICA_NOT_READY,   /* no entry of its term is committed yet */
    REPLICA_NO_COMMIT,   /* entries wait, and none was committed for two election timeouts */
    REPLICA_OBSTACLES
};
/* REPLICA_NO_OBSTACLE on a node that does not lead. */
enum replica_obstacle replica_obstacle(const struct replica *replica, uint64_t now_us);
/* What this member reports in its replies, what a peer has reported in one, and what a member
 * reported last. */
enum peer_condition replica_condition(const struct replica *replica, uint64_t now_us);
void replica_peer_condition(struct replica *replica, raft_id peer, enum peer_condition condition);
enum peer_condition replica_condition_of(const struct replica *replica, raft_id id,
                                         uint64_t now_us);
/* Committed entries wait for space in the write buffer, and its flush hangs. */
bool replica_apply_blocked(const struct replica *replica, uint64_t now_us);
/* To be called about once a second. If the log has been idle for options.probe_idle_us, the hard
 * state is written again, so that a dead disk is noticed without a client's write. */
void replica_probe_disk(struct replica *replica, uint64_t now_us);

/* ---- snapshots ---- */

/* Room on the disk for the log that is kept for snapshots: replaces options.sending_bytes_max. */
void replica_log_space(struct replica *replica, uint64_t bytes);
/* Receivers of snapshots, ours or the leader's, go on from the log after `index`: it is kept while
 * it fits into that room. 0: none does. */
void replica_keep_log(struct replica *replica, raft_index index);
raft_index replica_log_kept(
    const struct replica *replica); /* … for them, and for what is being sent */
/* What a member with this much of the log lacks is well within what is kept for slow followers. */
bool replica_caught_up(const struct replica *replica, raft_index match);
/* A snapshot of ours is being sent from now on: the log after `index` is kept meanwhile. */
void replica_snapshot_sending(struct replica *replica, raft_id peer, raft_index index);
void replica_snapshot_sent(struct replica *replica, raft_id peer, bool ok, raft_index index,
                           uint64_t now_us);
/* In its place: the peer has come as far as `index` without it. */
void replica_snapshot_needless(struct replica *replica, raft_id peer, raft_index index,
                               uint64_t now_us);
/* A leader offers one: is it wanted? 0, ERR_AGAIN (one is being installed), ERR_NOT_FOUND (not
 * needed), ERR_FORBIDDEN (no leader any more). */
int replica_snapshot_wanted(struct replica *replica, raft_id from, raft_term term,
                            raft_index index);
/* A complete one was received as `generation`. Installed when everything on its way has come back,
 * dropped when not needed any more (replica_installing is false then). 0, ERR_AGAIN, ERR_NOT_FOUND as
 * above, ERR_CORRUPT (what it says of itself cannot be). */
int replica_snapshot_received(struct replica *replica, uint64_t generation,
                              const struct snapshot_cut *cut, uint64_t now_us);
void replica_installed(struct replica *replica, bool kept_tail, uint64_t now_us);
bool replica_installing(const struct replica *replica);

/* ---- are the replicas the same? ---- */

/* A flush ended at an index where all nodes end one. */
void replica_flushed(struct replica *replica, raft_index index, struct digest value,
                     uint64_t now_us);
/* A heartbeat or its reply, which bear digests. */
void replica_digest_heard(struct replica *replica, const struct peer_message *m, uint64_t now_us);
struct peer_digest replica_digest_last(const struct replica *replica); /* for heartbeat replies */
/* This node's state differs from that of a majority. It serves no reads, and leads only to pass its
 * log on; it still votes and appends. */
bool replica_diverged(const struct replica *replica);
/* Highest index at which all voters have told their digests and no majority agrees; 0: none. */
raft_index replica_digest_disputed(const struct replica *replica);

/* ---- looking at it ---- */

const struct raft *replica_raft(const struct replica *replica);
bool replica_removed(const struct replica *replica);
/* In no committed configuration, as far as it knows: its addition was not committed, or it has not
 * heard so yet. Not who was removed. */
bool replica_left_out(const struct replica *replica);
bool replica_stalled(const struct replica *replica);
const struct membership *replica_membership(
    const struct replica *replica); /* latest, with addresses */
const struct member_address *replica_address(const struct replica *replica, raft_id id);
raft_index replica_applied_index(const struct replica *replica);
bool replica_single_voter(const struct replica *replica); /* this node is the only voter */
/* An entry of the log's tail that is in memory; borrowed, NULL if it is not there. */
const struct entry *replica_log_entry(const struct replica *replica, raft_index index);

uint64_t replica_written(
    const struct replica *replica); /* bytes of entries given to the disk; only grows */
uint64_t replica_log_ahead(const struct replica *replica); /* … of the log, after what kv.db has */

struct replica_stats {
    uint32_t pending_writes, pending_reads;
    uint64_t pending_bytes, cache_bytes, cache_entries;
    uint64_t elections, leader_changes, proposals, reads_by_index, reads_by_read_lease, reads_stale;
    uint64_t timeouts, refused, appends_sent, appends_held;
    uint64_t snapshots_installed, snapshots_sent;
};
void replica_stats(const struct replica *replica, struct replica_stats *out);

#endif

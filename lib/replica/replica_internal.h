/*
 * The state of the replica, and the functions that its files share.
 *
 * - replica.c: creation, stepping the core, and carrying out its updates
 * - members.c: members, their addresses, and membership changes
 * - writes.c, reads.c: client requests and their answers
 * - requests.c: batching and deadlines, which writes and reads share
 * - demand.c: whether any client needs this member's state at once
 * - admission.c: when the log takes another write
 * - join_pace.c: the rate of writes at which a joining member catches up
 * - ticks.c: the entries that a leader proposes because time has passed
 * - peers.c: splitting and numbering outgoing appends, and reordering incoming ones
 * - contact.c: the parts of large appends, which count as contact
 * - snapshot.c: log compaction, and sending and installing snapshots
 * - space.c: the disk space of this member and of its peers
 * - reservations.c: the disk space that is reserved for entries until they are applied
 * - delete_limit.c: how much one entry may delete
 * - health.c: whether the disks respond, and whether writes can commit
 * - zones.c: the members' zones
 * - hand_over.c: moving leadership to a quicker member, or to the preferred zone
 * - digest.c: whether this node's state matches the majority's
 * - repair.c: going on without a usable state, and taking another
 */
#ifndef RAFTKV_REPLICA_REPLICA_INTERNAL_H
#define RAFTKV_REPLICA_REPLICA_INTERNAL_H

#include "lib/base/mark.h"
#include "lib/kv/growth.h"
#include "lib/replica/lag_trend.h"
#include "lib/replica/leadership.h"
#include "lib/replica/log_cache.h"
#include "lib/replica/log_marks.h"
#include "lib/replica/replica.h"

enum {
    /* The limit on appends that the core has requested for one peer and that are not sent yet. */
    REPLICA_OUTBOX = 2 * RAFT_INFLIGHT_MAX,
    REPLICA_HELD = 32,             /* out-of-order appends buffered for one leader */
    REPLICA_DIGESTS = 8,           /* digests remembered for each member */
    REPLICA_MAJORITY_DIGESTS = 64, /* majority digests kept until our flushes reach their indexes */
    REPLICA_BATCH_MAX = 4096,      /* writes proposed in one step */
    /* The minimum interval between leadership transfers because of a full or unfit disk, in
     * election timeouts. */
    REPLICA_DISK_TRANSFER_TIMEOUTS = 20,
    REPLICA_SLOW_TIMEOUTS = 4, /* election timeouts that a write may take on a slow disk */
    /* The election timeouts for which a leader abstains after it gave up its tail. Meanwhile two
     * more members may be elected with the same tail, and give it up in turn. */
    REPLICA_ABSTAIN_TIMEOUTS = 12,
    /* An apply that takes this many election timeouts is a stall even if it is still computing. Any entry
     * may wait for a large read. */
    REPLICA_COMPUTE_TIMEOUTS = 120,
    REPLICA_PROPOSALS = 128, /* uncommitted proposals that are timed separately */
    REPLICA_MARKS = 64,      /* log marks in each options.trailing_bytes of the log */
};

/* An append that the core has requested. The replica splits it into messages, called slices. */
struct replica_append {
    raft_term term;
    raft_index prev_index; /* advances as slices are sent */
    raft_term prev_term;
    uint32_t left; /* entries still to send */
    raft_index commit;
    uint64_t round, sent_us;
};

struct replica_held {
    struct peer_message message;
    uint64_t context;
};

/* The most recent digests that a node has reported. */
struct replica_digests {
    struct peer_digest ring[REPLICA_DIGESTS];
    uint32_t next;
};

struct replica_peer {
    raft_id id;
    /* Outgoing appends. */
    uint32_t outbox_head, outbox_count;
    raft_index outbox_end;     /* the last entry of the newest append queued */
    uint64_t stream, seq;      /* of the last message sent */
    uint32_t inflight;         /* appends in flight, which includes those that the peer holds */
    uint32_t stream_inflight;  /* those of them that belong to the current stream */
    struct flow_window window; /* the payload of all appends in flight */
    /* How long its disk usually takes for an append, and how long it last took. */
    uint64_t sync_us, last_sync_us;
    uint32_t late_echoes;     /* in a row */
    uint64_t queues_until_us; /* until then, its link counts as having a long queue */
    uint64_t doubted_us; /* since when no echo has confirmed its distance; 0: the last one did */
    uint64_t contact_until_us, full_until_us; /* see contact.c */
    raft_index sent_end;                      /* the last entry of the newest append in flight */
    uint64_t quiet_us; /* since when no append of the current stream was answered */
    /* The `seq` of the empty append that tests whether the others arrived (see ask_for_appends);
     * 0 if none is in flight. */
    uint64_t check_seq;
    uint64_t sent_bytes;  /* the payload of the last append */
    uint64_t retry_us;    /* 0 unless it has refused the last append while it lacked space */
    uint64_t burst_bytes; /* payload sent since the last tick */
    uint64_t log_read;    /* id of the log read in progress for the outbox's head; 0: none */
    struct entry **slice; /* references to the entries that the log read returned */
    size_t slice_count;
    /* A relay is in flight, or waits in `relay` for the log read with the id `relay_read`. */
    bool relaying;
    uint64_t relay_read;
    struct raft_message relay;
    /* Incoming appends. */
    raft_term in_term;
    raft_term tail_refused; /* the term in which we refused its inherited tail: see takes_tail */
    uint64_t in_stream, in_next;
    uint32_t held_count;
    bool held_used[REPLICA_HELD];
    /* If nothing is arriving at this time, the held appends are delivered despite the gap, and
     * the core reports the missing entries. */
    uint64_t held_until_us;
    bool delivering; /* appends are being delivered, so this slot must not be reused */
    /* The index of the snapshot that is being sent to it; 0 if there is none. */
    raft_index sending;
    uint64_t sending_from; /* marks.bytes when sending began */
    bool sending_ended;    /* the core does not know that yet, because it was paused */
    struct replica_digests digests;
    enum peer_space space;
    enum peer_condition condition;
    struct peer_free free;
    uint64_t bulk_limit;
    char zone[LIMIT_ZONE_BYTES + 1];
    raft_index no_space_match; /* its match index while it has no space for more entries */
    /* Since when it has accepted nothing for lack of space, and when it last reported its space. */
    uint64_t no_space_since_us, heard_us;
    /* These arrays are not initialized. Only the elements in use are read. */
    struct replica_append outbox[REPLICA_OUTBOX];
    struct replica_held held[REPLICA_HELD];
};

RB_HEAD(replica_index_tree, replica_request);
RB_HEAD(replica_deadline_tree, replica_request);
TAILQ_HEAD(replica_list, replica_request);

/* The lists of reads that wait for a read index to be requested. READS_LATER holds reads that
 * the leader has refused; they are retried after a delay, or when the leader changes. */
enum replica_read_list { READS_BY_INDEX, READS_BY_READ_LEASE, READS_LATER, READ_LISTS };

/* Reads that share one ReadIndex request. */
struct replica_read_batch {
    uint64_t id, asked_us;
    raft_id leader; /* the leader that was asked, and the term */
    raft_term term;
    bool read_lease;
    struct replica_list reads;
    TAILQ_ENTRY(replica_read_batch) link;
};
TAILQ_HEAD(replica_read_batches, replica_read_batch);

/* Whether the last write, or the last two, took longer than an election timeout; see replica_note_write. */
enum replica_disk_state { DISK_QUICK, DISK_WAS_LATE, DISK_SLOW };

enum replica_install { INSTALL_NONE, INSTALL_DRAINING, INSTALL_SWITCHING };

enum {
    REPLICA_DELETE_RESERVE_BYTES = 8 << 20, /* the margins for puts until replica_set_margins */
    /* A measured delete is charged this many times the size that its delete limit allows. */
    REPLICA_LIMIT_FACTOR = 4,
};

/* The space that entries take beyond their own size. Like that size, it counts REPLICA_COPIES times. */
struct replica_charge {
    uint64_t overflow; /* see struct growth */
    uint64_t swept;    /* for range deletes and revocations */
    uint64_t named;    /* for the pages of the keys that a single entry deletes by name */
    bool measured;     /* `swept` is not the worst case, but what the leader has found */
};

struct replica_reservation {
    struct replica_charge charge;
    raft_index until; /* the last entry of the group; 0 if there is none */
};

/* The state of zones.c. */
struct replica_zones {
    char preferred[LIMIT_ZONE_BYTES + 1]; /* as in the state's header */
    raft_id leader;                       /* the last leader that was known, and since when */
    uint64_t leader_us;
    uint32_t failures;
    bool tried; /* this member has begun a transfer that is not judged yet */
};

/* The state of hand_over.c. */
struct replica_hand_over {
    const struct timing_table *timings;
    struct leadership_memory memory;
    uint64_t round_us;      /* when the next round is due; 0: the first has not begun */
    raft_index round_index; /* the last index when the present round began */
    uint64_t moved_us;      /* see replica_entries_moved */
    uint64_t rests_until_us;
    uint32_t rests; /* the recent ones */
    raft_term rested_term, abstained_term;
    enum leadership_reason abstained_for;
    uint64_t gives_way_us; /* the earliest next abstention for LEADERSHIP_DAMAGED */
};

/* The state of the read probes in reads.c. */
struct replica_proof {
    uint64_t asked_us;     /* when the last read probe was sent */
    uint64_t confirmed_us; /* when the last read index that has arrived was requested */
    raft_index first;      /* the first one that has arrived; 0 before that */
    struct lag_trend trend;
};

enum { REPLICA_TICKS_MAX = 32 };

/* A leader's ticks that are not applied yet, and what it has learned from the last one that is. */
struct replica_ticks {
    raft_index pending[REPLICA_TICKS_MAX]; /* ascending */
    uint32_t count;
    uint64_t applied_ms; /* its cluster time */
    uint64_t work_us;    /* the time for which it occupied the state machine */
};

/* The current period of join_pace.c. */
struct replica_join {
    raft_id id; /* of the joiner; 0 if there is none */
    uint64_t ends_us;
    uint64_t periods;          /* for which it has been helped without a break */
    uint32_t failures;         /* consecutive limits that have not helped */
    uint32_t pause_periods;    /* until the next attempt */
    raft_index match;          /* of the joiner; `stored` is only an estimate */
    uint64_t appended, stored; /* the ends of our log and of the joiner's when the period began */
    /* Footprints of writes: those proposed so far, those of the last period without a limit, and the limit, or 0. */
    uint64_t proposed, demand, allowance;
};

struct replica_proposal {
    raft_index last;
    uint64_t plain_bytes; /* before compression */
    struct flow_flight flight;
};

struct replica_slow_flight {
    uint64_t plain_bytes, took_us, ended_us;
};

/* The state of admission.c. */
struct replica_admission_state {
    /* The writes that this leader has proposed, until they are committed. */
    struct flow_window window;
    struct replica_proposal proposals[REPLICA_PROPOSALS]; /* a ring of those */
    uint32_t first, count;
    struct replica_slow_flight slow[2]; /* the latest two, newest first; zeros after a quick one */
    /* The figures of the member that has last acknowledged uncommitted entries, and so is among the
     * quickest. */
    struct replica_quick_peer {
        uint64_t distance_us, sync_us, window_bytes;
    } peer;
    uint64_t last_sync_us;
    uint64_t sync_us;        /* the duration of a write of this member's log */
    uint64_t paced_until_us; /* the admitted writes have used the allowance until then */
};

struct replica {
    struct replica_options options;
    struct replica_io io;
    struct raft *raft;
    struct digest cluster_id;
    uint64_t wall_ms;
    uint64_t wall_read_us; /* when the wall clock showed that */
    uint64_t wake_us;      /* when the core next needs a tick */
    enum raft_state seen_state;
    bool removed;           /* raft_removed after the core's last step */
    bool commit_beyond_log; /* the last heartbeat's commit index lay beyond the end of our log */

    struct log_cache cache;
    uint32_t known_count, peer_count;
    raft_index checkpointed;     /* kv.db durably holds everything up to here */
    raft_index trailing_dropped; /* see replica_drop_trailing */
    raft_index hold_first;       /* see replica_hold_log */
    raft_index retained_index;   /* see replica_retain_log */
    uint32_t held_count;         /* out-of-order appends held, for all peers together */
    uint64_t arriving_until_us;  /* see replica_append_is_arriving */
    uint64_t contact_until_us, full_until_us; /* with the leader; see contact.c */
    bool sends_left; /* sending was interrupted by options.burst_bytes_max */
    /* An entry above LIMIT_ENTRY_BYTES has just been copied. Appends wait for a loop iteration, so that heartbeats leave. */
    bool copied_long;
    /* A compact copy of the ids in `peers`, whose elements are large, for fast lookup. */
    raft_id peer_ids[RAFT_MEMBERS_MAX + 1];
    struct membership membership; /* the latest membership, with addresses */
    /* The address in the change that the core is processing. */
    const struct member_address *change_address;

    /* Disk writes in flight. */
    uint64_t persist_issued, persist_done;
    struct log_marks marks; /* covers all entries submitted to the disk */
    /* When the oldest outstanding write was issued or, if that is later, when the one before it
     * ended. */
    uint64_t persist_since_us;
    /* The last write with an entry above LIMIT_ENTRY_BYTES, and the time that is allowed for such entries. */
    uint64_t long_persist, long_write_us;
    enum replica_disk_state disk_state;
    uint64_t slow_ended_us; /* when the last slow write ended */
    /* The durations of the last two syncs of the log, and the end of the last. */
    uint64_t syncs_us[2], synced_us;
    uint64_t log_moved_us;       /* see replica_log_moved */
    uint64_t persist_disk_probe; /* the number of the last write of replica_probe_disk */

    /* The state machine. */
    raft_index applying, applied;   /* the last entry handed to it, and the last one applied */
    kv_version version;             /* of the state at `applied` */
    raft_index first_put, last_put; /* the last run of plain puts that this leader has proposed */
    raft_index answered_index;      /* plain puts up to this index have been answered */
    /* For demand.c: no entry up to `awaited` may wait, and those after `applying` up to `puts_to` are puts. */
    raft_index awaited, puts_to;
    uint64_t busy_until_us;
    uint64_t apply_due_us; /* when the entries that wait are handed over; 0 if none does */
    uint64_t applying_bytes;
    uint64_t apply_since_us; /* like persist_since_us, for applies */
    uint64_t apply_busy_us;  /* the last call of replica_apply_busy */
    uint64_t apply_read;     /* id of the log read in progress for it; 0: none */
    uint64_t next_log_read;
    struct entry **read; /* the result of such a read, until all of it is handed over */
    size_t read_count;

    /* Client requests. */
    struct replica_list write_batch; /* writes in REPLICA_BATCHED */
    uint32_t write_batch_count;
    uint64_t write_batch_bytes;
    /* The last entries of the latest proposal of writes, and of the one before. */
    raft_index proposals[2];
    uint32_t pending_peaks[2]; /* the most writes that were pending after each of the two */
    uint64_t proposed_us;      /* the time of the latest */
    struct replica_list read_lists[READ_LISTS]; /* reads in REPLICA_BATCHED */
    uint64_t later_us;                          /* when the reads in READS_LATER are retried */
    struct replica_read_batches read_batches;
    uint64_t next_read;
    struct replica_index_tree writes, reads; /* requests in REPLICA_APPLYING, by (index, term) */
    struct replica_deadline_tree deadlines;
    uint64_t deadline_us; /* the earliest deadline; UINT64_MAX: none */
    uint32_t pending_writes, pending_reads;
    uint64_t requests; /* so far */
    uint64_t pending_bytes, pending_footprint;
    /* Leader: the memory footprint of this term's writes that were answered but are not applied
     * yet. */
    uint64_t answered_footprint;
    struct replica_reservation reservations[2]; /* the older and the newer group */
    uint64_t state_bytes, bulk_limit;
    uint64_t bulk_charge; /* see replica_bulk_charge */
    /* Leader: the index of the last write with a delete limit that it has proposed. */
    raft_index large_index;
    /* When that write was handed to the state machine, and until when the next one must wait. */
    uint64_t large_apply_start_us, large_pause_until_us;
    uint64_t bulk_excess; /* how far a bulk delete has taken the write buffer over its limit */
    /* The last entry with a delete limit that was handed to the state machine. */
    raft_index large_applying;
    /* Leader: the commit index at the last step, and since when entries have been waiting for it
     * to advance. */
    raft_index commit_seen;
    uint64_t commit_waits_us;    /* 0 if no entry is waiting */
    uint64_t commits_took_us[2]; /* the last two waits */

    /* Cluster time, by which sessions (§6.3) and leases expire. It never depends on a wall clock. */
    uint64_t cluster_time_ms; /* the highest value in the applied entries */
    /* The cluster time and the local time at this leader's election. */
    uint64_t cluster_base_ms, cluster_base_us;
    uint64_t time_stops_us; /* from this local time on, cluster time stands still */
    /* The last proposed entry that expires sessions. No other is proposed until it is applied. */
    raft_index expire_index;

    struct state_header header; /* as of `applied` */
    const struct auth *auth;    /* as of `applied`; may be NULL */
    /* Leader: the last entry that may change the format, the shift or anybody's rights, and whether one waits in `write_batch`. */
    raft_index may_change_rules;
    bool rules_batched;
    /* Leader: no entry after this one changes an administrator. It is UINT64_MAX while such a write waits in `write_batch`. */
    raft_index may_change_administrators;
    struct replica_ticks ticks;
    /* Leader: the cluster time of the last tick that it proposed. If that was refused, the next attempt waits a while. */
    uint64_t ticked_ms;
    kv_version ticked_floor; /* the floor of the history before the last tick */
    /* The floor that a compaction allows from this cluster time on, which spares the results of
     * transactions that are still being read. */
    kv_version allowed_floor;
    kv_version complete_compaction; /* see replica_complete_compaction */
    uint64_t allowed_ms;
    kv_version standby_version; /* see replica_standby_has; 0: not known */
    /* The last step of an index that this leader has proposed, or 0 if that step was refused. */
    raft_index index_step;
    uint64_t index_step_us; /* the time from which the pause before the next one counts */
    uint64_t elected_ms;    /* the cluster time at its election */
    bool tick_refused;
    uint64_t wanted_floor_bytes; /* see replica_space_lacked */

    /* Freshness, for stale reads with a bound. fresh_us is when this node requested the latest
     * read index whose entries it has handed to the state machine. fresh_next is a later read
     * index that it has not reached yet, and fresh_next_us is when that was requested. */
    uint64_t fresh_us, fresh_next_us;
    raft_index fresh_next;

    bool stalled, doubted, shutting_down;
    /* A renewal has been proposed since replica_writes_release_renewals last looked. */
    bool may_hold_renewals;
    /* The core was sent RAFT_STALL, either for a real stall or because this member abstains. */
    bool core_stalled;
    uint64_t stalled_us;       /* when the present stall began */
    uint64_t excused_until_us; /* see replica_stall_is_excused */
    /* A leader whose uncommitted entries do not fit on the disks of the others abstains: it neither
     * leads nor campaigns until this time, so that another leader can replace those entries. */
    uint64_t abstains_until_us;
    raft_term abstains_term;      /* the term in which it began to abstain */
    uint64_t now_us;              /* the time of the last tick or loop iteration */
    uint64_t space, delete_space; /* see replica_disk_space */
    /* The term in which an inherited tail was last refused: see takes_tail in space.c. */
    raft_term tail_refused;
    struct replica_margins margins;
    /* The last uncommitted entry that was refused for lack of space, and when that first happened. */
    raft_index refused_index;
    uint64_t refused_us;
    uint64_t awaited_until_us; /* until then, the cluster is taken to need this member's disk */
    bool expects_space;
    bool outgrown; /* since the last report, something did not fit here that would fit a majority */
    uint64_t disk_transfer_due_us; /* the earliest next transfer because of a full or unfit disk */
    bool timeout_now_sent;         /* see replica_timeout_now_sent */
    uint64_t next_stream;
    uint64_t write_buffer_bytes;
    /* Since when a flush has been pending without one ending; 0 if none is pending. */
    uint64_t flush_since_us;
    /* When the write buffer last shrank, or was last seen below three quarters full. */
    uint64_t write_buffer_since_us;

    struct replica_digests digests;     /* our own recent digests */
    struct peer_digest digest_last;     /* the newest of them */
    struct peer_digest majority_digest; /* the newest digest that a majority agrees on */
    /* Majority digests at indexes that our flushes have not reached yet. */
    struct peer_digest future_majority_digests[REPLICA_MAJORITY_DIGESTS];
    raft_index disputed;
    bool differs; /* one of our digests differs from the majority's */
    /* See replica_diverged, and raft_update.commit_conflict. */
    bool diverged, commit_conflict;
    bool damaged, holds_log; /* see replica_set_damaged */
    bool halted;
    raft_index repair_index; /* see replica_expect_repair */
    raft_index replays_to;   /* the last entry that a former state has applied */

    enum replica_install install;
    uint64_t install_generation;
    struct snapshot_cut install_cut;

    struct replica_zones zones;
    struct replica_hand_over hand_over;
    struct replica_proof proof;
    struct replica_join join;
    struct replica_admission_state admission;
    struct replica_stats stats;
    struct replica_read_troubles read_troubles;

    /* Only the first known_count and peer_count elements of these arrays are initialized and
     * read. */
    struct membership known[RAFT_CONFIGURATIONS_MAX]; /* one for each configuration in the core */
    struct replica_peer peers[RAFT_MEMBERS_MAX + 1];
};

/* replica.c */
/* Steps the core and carries out its update. `attached` holds the entries of an incoming append,
 * or those of RAFT_PROPOSE, which get their indexes and terms here. */
int replica_step(struct replica *replica, struct raft_event *event, struct entry **attached,
                 size_t attached_count);
/* Hands committed, durable entries to the state machine, as far as its limits allow. */
void replica_apply_committed(struct replica *replica, uint64_t now_us);
void replica_check_stall(struct replica *replica, uint64_t now_us);
/* Returns false if this damaged leader's log continues that of the sound voter. Otherwise it may abstain. */
bool replica_gives_way(struct replica *replica, raft_id sound, uint64_t now_us);
void replica_abstain(struct replica *replica, uint64_t now_us); /* from the next check on */

/* members.c */
/* Updates replica->membership from the core's latest configuration. */
void replica_note_members(struct replica *replica);
/* Records the membership of a configuration. Does nothing if the core does not have that
 * configuration. */
void replica_members_record(struct replica *replica, const struct membership *m);
/* Replaces all recorded memberships with `m`. */
void replica_members_reset(struct replica *replica, const struct membership *m);
/* Records the memberships among the entries that the core has just appended. */
void replica_members_written(struct replica *replica, const struct raft_update *u,
                             struct entry **attached, size_t attached_count);
void replica_membership_of(struct replica *replica, const struct raft_configuration *configuration,
                           struct membership *out);

/* requests.c */
RB_PROTOTYPE(replica_index_tree, replica_request, by_index, replica_index_compare)
RB_PROTOTYPE(replica_deadline_tree, replica_request, by_deadline, replica_deadline_compare)
void replica_requests_init(struct replica *replica);
void replica_requests_free(struct replica *replica);
void replica_requests_iterate(struct replica *replica, uint64_t now_us);
void replica_requests_halt(struct replica *replica); /* fails those that wait for the state */
void replica_requests_expire(struct replica *replica, uint64_t now_us);
uint64_t replica_requests_wake_us(const struct replica *replica);
void replica_deadline_set(struct replica *replica, struct replica_request *r);
void replica_deadline_clear(struct replica *replica, struct replica_request *r);
/* Answers a request and returns it to its owner. It must already be removed from all lists and
 * index trees. */
void replica_request_finish(struct replica *replica, struct replica_request *r,
                            const struct replica_answer *a);
void replica_answer_error(struct replica *replica, struct replica_request *r, int code,
                          enum outcome outcome, const char *message);

/* reads.c */
void replica_reads_request_index(struct replica *replica, enum replica_read_list list,
                                 uint64_t now_us);
void replica_read_fail(struct replica *replica, struct replica_request *r, int code,
                       const char *why);
void replica_reads_fail(struct replica *replica, struct replica_list *reads, int code);
void replica_read_result(struct replica *replica, const struct raft_read_result *result,
                         uint64_t now_us);
void replica_reads_ready(struct replica *replica, uint64_t now_us);
/* Computes the indexes for which reads wait again, because versions now belong to other indexes. */
void replica_reads_follow_shift(struct replica *replica);

/* writes.c */
bool replica_write_buffer_full(const struct replica *replica); /* no entries are applied */
/* Returns the memory taken by unapplied entries that no client waits for, beyond what the log
 * cache may hold anyway. */
uint64_t replica_backlog(const struct replica *replica);
/* Like replica_admits, for a command with that charge. */
bool replica_admits_charge(struct replica *replica, struct command *command,
                           struct replica_charge charge, struct replica_answer *a);
uint64_t replica_writes_wake_us(const struct replica *replica);
/* Proposes the batched writes, unless more are to gather. */
void replica_writes_propose(struct replica *replica, uint64_t now_us);
/* Proposes a command that no client waits for. Returns its index, or 0 if it was refused. */
raft_index replica_propose_own(struct replica *replica, struct command *command, uint64_t now_us);
/* Refuses writes that were never proposed. */
void replica_writes_refuse(struct replica *replica, struct replica_list *batch, int code);
void replica_writes_committed(struct replica *replica, raft_index up_to);
/* Answers the writes that were proposed at the index of an entry that has been applied. */
void replica_writes_resolve(struct replica *replica, const struct replica_applied_entry *e);
void replica_writes_release_renewals(struct replica *replica);
/* Answers the writes that an installed snapshot covers, with the outcome unknown. */
void replica_writes_superseded(struct replica *replica, raft_index up_to);

/* admission.c */
/* Returns true if the last quarter of the write buffer is in use. */
bool replica_write_buffer_nearly_full(const struct replica *replica);
struct flow_rules replica_flow_rules(const struct replica *replica, uint64_t first_windows,
                                     uint64_t delay_us);
void replica_admission_reset(struct replica *replica); /* leadership has begun or ended */
void replica_admission_synced(struct replica *replica, uint64_t took_us);
/* Charges a write to the allowance of backpressure. */
void replica_admission_paced(struct replica *replica, uint64_t footprint, uint64_t now_us);
void replica_admission_proposed(struct replica *replica, struct entry *const *entries,
                                uint32_t count, uint64_t now_us);
void replica_admission_committed(struct replica *replica, uint64_t now_us);

/* join_pace.c */
void replica_join_iterate(struct replica *replica, uint64_t now_us);

/* peers.c */
struct replica_peer *replica_peer(struct replica *replica, raft_id id, bool make);
void replica_peer_added(struct replica *replica, raft_id id); /* `id` has become a member */
/* Queues an append that the core has requested. */
void replica_outbox_add(struct replica *replica, const struct raft_message *m, uint64_t now_us);
void replica_outboxes_clear(struct replica *replica);
/* Sends a peer's queued appends, as far as the limits allow. */
void replica_outbox_send(struct replica *replica, struct replica_peer *p, uint64_t now_us);
void replica_peers_tick(struct replica *replica, uint64_t now_us);
uint64_t replica_peers_wake_us(const struct replica *replica);
void replica_peers_free(struct replica *replica);
bool replica_peer_log_read(struct replica *replica, uint64_t id, int code, struct entry **entries,
                           size_t count, uint64_t now_us);
/* Delivers all held appends to the core, despite any gaps. */
void replica_held_deliver(struct replica *replica, uint64_t now_us);

/* relay.c */
void replica_relay(struct replica *replica, const struct raft_message *m);
/* Continues the relay that waits for this read, if any does. The entries are borrowed. */
void replica_relay_log_read(struct replica *replica, uint64_t id, int code, struct entry **entries,
                            size_t count);

/* contact.c */
void replica_contact_tick(struct replica *replica, uint64_t now_us); /* before the core's tick */

/* snapshot.c */
void replica_install_continue(struct replica *replica);
/* Returns the index after which the log is retained for the receivers of snapshots, or
 * UINT64_MAX. */
raft_index replica_retention_floor(const struct replica *replica);

/* space.c */
/* Returns the voter that replica_has_successor refers to, or 0 if there is none. */
raft_id replica_successor(const struct replica *replica);
bool replica_has_space(const struct replica *replica, size_t bytes, bool deletes);
/* Returns the bytes for writes, or for deletes, that a majority of the voters has. */
uint64_t replica_majority_space(const struct replica *replica, bool deletes);
/* The same for decisions that cannot be undone: a member that is only restarting still counts. */
uint64_t replica_lasting_space(const struct replica *replica);
/* Records that a write or a step of an index did not fit on the leader's disk. Unless a majority has
 * much more space, and if `trims` is set, the leader then gives up the history that exists now, because the
 * size of a history does not show how much space its deleted and replaced values take. */
void replica_space_lacked(struct replica *replica, bool trims);
struct replica_charge replica_charge_of(const struct replica *replica,
                                        const struct command *command);
void replica_reservation_add(struct replica *replica, struct replica_charge charge,
                             raft_index index);
uint64_t replica_state_charge(const struct replica *replica); /* for deleting everything */
/* Adds an entry with a delete limit to replica_bulk_charge. */
void replica_bulk_applying(struct replica *replica, const struct entry *e);
/* Releases the reservations of applied entries. */
void replica_reservations_release(struct replica *replica);
/* Returns the bytes that are reserved for the entries that are not applied yet, and for `more`. */
uint64_t replica_reserved_bytes(const struct replica *replica, struct replica_charge more);
/* Returns true if a leader has the space for a command with that charge, and for all reservations. */
bool replica_charge_fits(const struct replica *replica, const struct command *command,
                         struct replica_charge charge);
/* Returns true if a range delete or a revocation must wait, because its reservation would take the
 * space that other writes need. */
bool replica_reservation_crowds_out(const struct replica *replica, struct replica_charge charge);
/* Returns true if this leader cannot commit its no-op because the other members lack the disk
 * space for the entries before it. */
bool replica_tail_is_stuck(const struct replica *replica, uint64_t now_us);
/* Removes from the end of an append the entries for which this member has no disk space. Returns
 * false if it has space for none of them. */
bool replica_space_trim_append(struct replica *replica, struct peer_message *m);
/* Leader: returns the index, at most `end`, up to which the log can be compacted because the
 * only responsive members that still lack it have no disk space for it. Returns 0 if there is no
 * such member. */
raft_index replica_space_compaction_index(const struct replica *replica, raft_index end);

/* health.c */
void replica_note_write(struct replica *replica, uint64_t now_us); /* a log write has ended */
/* Returns the time after which a log write counts as hung. */
uint64_t replica_write_limit_us(const struct replica *replica);
bool replica_log_hangs(const struct replica *replica, uint64_t now_us);
/* Returns whether a leader stays in office despite a stall, because the other members' disks do no better. */
bool replica_stall_is_excused(struct replica *replica, uint64_t now_us);
bool replica_only_probes_disk(
    const struct replica *replica); /* no write but the disk probe is outstanding */
/* Returns true if this member's disk is a reason to transfer leadership to a sound member. */
bool replica_disk_unfit(const struct replica *replica, uint64_t now_us);
bool replica_flush_hangs(const struct replica *replica, uint64_t now_us);
/* Called after each step of a leader. */
void replica_note_commit(struct replica *replica, uint64_t now_us);
/* Returns the time from which this leader cannot serve renewals unless something changes: 0 if it cannot now, or UINT64_MAX. */
uint64_t replica_renewals_stop_us(const struct replica *replica);

/* zones.c */
void replica_zones_header(struct replica *replica); /* the header has changed */
void replica_zones_leader(struct replica *replica,
                          uint64_t now_us);        /* the leader may have changed */
void replica_zones_round(struct replica *replica); /* a round of hand_over.c begins */
bool replica_is_preferred(const struct replica *replica, raft_id id);

/* hand_over.c */
void replica_hand_over_reset(struct replica *replica);
void replica_hand_over_iterate(struct replica *replica, uint64_t now_us);

/* repair.c */
void replica_note_fitness(struct replica *replica,
                          uint64_t now_us); /* after `diverged` or `halted` has changed */

/* digest.c */
void replica_digests_forget(struct replica *replica);

/* ticks.c */
uint64_t replica_standby_bytes(const struct replica *replica); /* as in struct command */
void replica_ticks_begin(struct replica *replica);             /* this node has become the leader */
uint64_t replica_ticks_wake_us(const struct replica *replica);
/* Returns true while this shard has leases but serves no clients. Cluster time then does not
 * advance, because nobody could renew them. */
bool replica_cluster_time_paused(const struct replica *replica);
void replica_ticks_applied(struct replica *replica, const struct replica_applied_entry *results,
                           size_t count, uint64_t now_us);
void replica_ticks_iterate(struct replica *replica, uint64_t now_us);
bool replica_in_office(const struct replica *replica);   /* it leads, and may hand over */
bool replica_may_propose(const struct replica *replica); /* an entry of its own */

/* delete_limit.c */
/* Returns command.delete_limit for a command whose cluster time is set. A command that is marked as
 * a trial (kv/txn/trial.h) keeps that mark if it may visit many keys, and a measured one its limit. */
uint64_t replica_delete_limit(const struct replica *replica, const struct command *command);
void replica_large_applied(struct replica *replica, uint64_t now_us);

/* demand.c */
/* Returns true if the committed entries up to `last` are not to be handed to the state machine yet. */
bool replica_apply_waits(struct replica *replica, raft_index last, bool keeps_up, uint64_t now_us);

/* apply_pace.c */
/* Returns the time from which the outstanding apply counts as a stall, or UINT64_MAX if there is none. */
uint64_t replica_apply_overdue_us(const struct replica *replica);

/* Takes the entries for one call of the state machine, and counts them as handed. Returns 0 if the next
 * one is not in memory. */
size_t replica_take_entries(struct replica *replica, struct entry **batch, size_t most);
/* Takes over the array and its references, and releases the former ones. */
void replica_keep_read(struct replica *replica, struct entry **entries, size_t count);

/* index_steps.c */
uint64_t replica_index_wake_us(const struct replica *replica);
void replica_index_iterate(struct replica *replica, uint64_t now_us);

#endif

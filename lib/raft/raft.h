/*
 * The consensus core: a pure function from events to decisions.
 *
 *     raft_step(core, event) -> update
 *
 * The core has no clock, I/O, threads or global state, and it allocates nothing. Each event
 * carries the current time, random numbers come from a seeded generator inside the core, and the
 * caller provides the memory at initialization. The core stores indexes and terms but no
 * payloads, except for membership configurations. The node, the simulator and the exhaustive
 * search can therefore all run the same code.
 *
 * Section numbers (§) refer to D. Ongaro, "Consensus: Bridging Theory and Practice", 2014.
 *
 * The caller of the core is called the replica (see lib/replica). The contract between them is:
 * 1. Time (`now_us`) never decreases between two events of the same core.
 * 2. The replica submits hard state and log writes to the disk in the order of their `persist`
 *    numbers, and reports RAFT_PERSISTED when they are durable. That event is cumulative.
 *    Messages may be sent immediately, because the core itself withholds those that must wait
 *    for the disk. A candidate's vote requests therefore appear in the update for the
 *    RAFT_PERSISTED of its own vote, and a reply that grants a vote or acknowledges entries
 *    appears only when these are durable.
 * 3. Committed entries may be applied, but never beyond min(commit, raft_durable_index()).
 * 4. Every request (see enum raft_message_type) receives exactly one reply, immediately or
 *    later. The reply carries the request's `context`, a value that the replica chooses. A
 *    malformed request (ERR_BAD_REQUEST) receives a refusal like any other. Only a message with
 *    an invalid type, sender or receiver gets no reply.
 * 5. A reply identifies its request by the term and the time at which the request was sent, and
 *    it confirms only that request. A vote, a refusal or a read round never counts for a later
 *    request. The replica that sent the request remembers both values, so it does not have to
 *    trust the peer for them.
 * 6. The arrays that an update points to belong to the core and are valid until the next
 *    raft_step.
 */
#ifndef RAFTKV_RAFT_RAFT_H
#define RAFTKV_RAFT_RAFT_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/prng.h"

typedef uint64_t raft_index; /* the first entry has index 1; 0 means none */
typedef uint64_t raft_term;
typedef uint64_t raft_id; /* a member's id; 0 means none */

enum {
    RAFT_MEMBERS_MAX = 16, /* voters, learners and outgoing voters together */
    /* Configurations that the core remembers: those in the log that are not known to be
     * committed, and one before them. */
    RAFT_CONFIGURATIONS_MAX = 16,
    RAFT_RUNS_MAX = 4096,            /* runs of equal terms in the log: see raft_runs_left() */
    RAFT_WRITES_MAX = 256,           /* log writes in flight */
    RAFT_REPLIES_MAX = 256,          /* replies that wait for the disk */
    RAFT_READS_MAX = 1024,           /* ReadIndex requests in progress */
    RAFT_INFLIGHT_MAX = 64,          /* upper bound of options.inflight_max */
    RAFT_MESSAGES_MAX = 512,         /* messages in one update */
    RAFT_APPEND_ENTRIES_MAX = 65536, /* upper bound of options.append_entries_max */
    RAFT_TRACE_MAX = 256,            /* size of the ring of recent decisions */
    RAFT_TRACE_OLDER_MAX = 256,      /* size of the ring of older, non-routine decisions */
};

/* ---- membership (§4) ---- */

enum raft_member_flags {
    RAFT_VOTER = 1,     /* a voter (in C_new, if the configuration is joint) */
    RAFT_VOTER_OLD = 2, /* a voter in C_old; only in a joint configuration (§4.3) */
    /* A learner that the leader of any term makes a voter once it has caught up (§4.2.1). */
    RAFT_AUTO_PROMOTE = 4,
};

struct raft_member {
    raft_id id;
    /* With RAFT_AUTO_PROMOTE, the voter that is removed by the joint change that makes this
     * member a voter; 0 if there is none. */
    raft_id replaces;
    uint32_t flags; /* a member with neither voter flag is a learner */
};

/* A configuration takes effect when its entry is appended, and is rolled back if that entry is
 * truncated (§4.1). `index` is the index of the entry. */
struct raft_configuration {
    raft_index index;
    uint32_t count;
    bool joint;                                   /* C_old,new: decisions need both majorities */
    struct raft_member members[RAFT_MEMBERS_MAX]; /* sorted by id, without duplicates */
};

enum raft_change_kind {
    RAFT_ADD_LEARNER, /* adds `id` as a learner; uses `auto_promote` */
    RAFT_PROMOTE,     /* makes the learner `id` a voter as soon as it has caught up */
    RAFT_REMOVE,      /* removes the learner or voter `id` */
    RAFT_REPLACE,     /* adds `new_id` as a learner, then swaps it for `id` in one joint change */
    RAFT_MOVE,        /* appends the same configuration again, to record a new address of `id` */
};

struct raft_change {
    enum raft_change_kind kind;
    raft_id id;
    raft_id new_id;
    bool auto_promote;
    /* The index of the configuration that the change was prepared for; 0 accepts any. */
    raft_index configuration_index;
};

/* ---- the log ---- */

/* A run: the entries from `first` up to the next run, or to the end of the log, have term
 * `term`. */
struct raft_run {
    raft_index first;
    raft_term term;
};

enum raft_entry_kind { RAFT_NORMAL = 0, RAFT_NOOP = 1, RAFT_CONFIGURATION = 2 };

/* ---- messages ---- */

enum raft_message_type {
    /* Requests. The comments name the fields that each type uses. */
    RAFT_PRE_VOTE,    /* §9.6: last_index, last_term; `term` is that of the planned campaign */
    RAFT_VOTE,        /* §3.4: last_index, last_term, transfer */
    RAFT_APPEND,      /* §3.5: prev_index, prev_term, entries, commit, round */
    RAFT_HEARTBEAT,   /* round; commit = min(commit index, receiver's match index) */
    RAFT_READ_INDEX,  /* §6.4: from a follower to its leader */
    RAFT_TIMEOUT_NOW, /* §3.10 */
    RAFT_RELAY,       /* relay.c: last_index, last_term, prev_index, prev_term, entries */
    /* Replies, in the same order as their requests. */
    RAFT_PRE_VOTE_REPLY, /* term, granted */
    RAFT_VOTE_REPLY,     /* term, granted */
    /* If accepted: match_index, which is durable. If refused: reject_index (the request's
     * prev_index), hint_index and hint_term. */
    RAFT_APPEND_REPLY,
    RAFT_HEARTBEAT_REPLY,  /* round, promise_us */
    RAFT_READ_INDEX_REPLY, /* granted, read_index, commit */
    RAFT_TIMEOUT_NOW_REPLY,
    /* granted, if the sender should continue; hint_index and hint_term then say where. */
    RAFT_RELAY_REPLY,
    /* This type is not sent over the network. It asks the replica to send a snapshot, and the
     * replica reports the result with RAFT_SNAPSHOT_SENT. */
    RAFT_SEND_SNAPSHOT,
    RAFT_MESSAGE_TYPES
};

struct raft_message {
    enum raft_message_type type;
    raft_id from, to;
    raft_term term;
    /* Chosen by the replica that receives the request. The core only copies it into the reply. */
    uint64_t context;

    raft_index last_index; /* PRE_VOTE, VOTE, RELAY: the sender's last entry */
    raft_term last_term;
    /* VOTE: the leader requested this election, so the receiver must not refuse on the grounds
     * that it is in contact with that leader (§4.2.3). */
    bool transfer;
    bool granted; /* PRE_VOTE_REPLY, VOTE_REPLY, READ_INDEX_REPLY, RELAY_REPLY */
    bool doubted; /* PRE_VOTE_REPLY, VOTE_REPLY: see RAFT_DOUBTED */

    raft_index prev_index; /* APPEND, RELAY */
    raft_term prev_term;
    /* APPEND: the message carries entries prev_index+1 to prev_index+entry_count. The sending
     * replica attaches the payloads, and may split one append into several consecutive ones.
     * RELAY: likewise, but the replica may send only the first of them. */
    uint32_t entry_count;
    raft_index commit; /* APPEND, HEARTBEAT, READ_INDEX_REPLY: the leader's commit index */
    /* APPEND, HEARTBEAT and their replies: the ReadIndex round (§6.4). Confirming a round also
     * confirms all earlier rounds of the same term. */
    uint64_t round;

    bool accepted; /* APPEND_REPLY */
    /* APPEND_REPLY, if accepted: the log is durable up to here, and this append has verified
     * that it matches the leader's. */
    raft_index match_index;
    raft_index reject_index; /* APPEND_REPLY, if refused: the prev_index that did not match */
    /* APPEND_REPLY, if refused: where the leader should continue. This is the largest index
     * whose term is <= prev_term (§3.5, fast backtracking). */
    raft_index hint_index;
    raft_term hint_term;
    /* APPEND_REPLY, HEARTBEAT_REPLY: the follower promises not to vote for any other node for
     * this long, counted from when it received the request (§6.4.1). */
    uint64_t promise_us;
    /* The send time on the sender's clock. A reply returns the value of its request; 0 means
     * unknown. */
    uint64_t sent_us;
    raft_term request_term; /* in a reply, the term of the request */
    /* HEARTBEAT_REPLY, set by the replica that receives it: an append to this peer has neither
     * been answered nor failed, so the core must not treat it as lost. */
    bool append_in_flight;
    /* APPEND_REPLY, HEARTBEAT_REPLY, set by the replica that sends it: no client waits for new
     * entries there, so the sender may become a lazy follower. */
    bool may_lag;
    /* HEARTBEAT: the receiver acknowledged entries up to this index to this leader, but its disk
     * no longer has them all. 0 if nothing is missing. */
    raft_index lost_up_to;

    raft_index read_index; /* READ_INDEX_REPLY */
    uint64_t read_id;      /* READ_INDEX and its reply: the number of the follower's request */

    /* SEND_SNAPSHOT: the receiver needs a snapshot that reaches at least this index. */
    raft_index snapshot_index;

    /* Incoming APPEND or RELAY: a description of the attached entries, which the replica supplies.
     * The arrays are borrowed for the duration of the step. */
    const struct raft_run *runs; /* their terms; the first run starts at prev_index+1 */
    uint32_t run_count;
    const struct raft_configuration *configurations; /* the configuration entries among them */
    uint32_t configuration_count;
};

bool raft_message_is_request(enum raft_message_type type);
bool raft_message_has_entries(enum raft_message_type type); /* APPEND and RELAY may have some */
const char *raft_message_name(enum raft_message_type type); /* for example "append_reply" */

/* ---- events ---- */

enum raft_event_type {
    RAFT_TICK,    /* time has passed; must be delivered by update.wake_us */
    RAFT_MESSAGE, /* `message` has arrived */
    /* A message to `peer` could not be delivered; the leader returns to probing. */
    RAFT_UNREACHABLE,
    RAFT_PROPOSE,   /* append `propose.count` normal entries */
    RAFT_READ,      /* start the read described by `read` */
    RAFT_PERSISTED, /* all writes up to number `persist` are durable */
    /* The log up to snapshot.index was deleted; this node's own snapshot covers it. */
    RAFT_COMPACTED,
    RAFT_SNAPSHOT_INSTALLED, /* `snapshot` has durably replaced the state and the log (§5.3) */
    /* Sending a snapshot to `peer` has ended. If `ok` is true, the peer has installed it at
     * snapshot.index. */
    RAFT_SNAPSHOT_SENT,
    RAFT_CHANGE,   /* leader: start the membership change `change` */
    RAFT_TRANSFER, /* leader: transfer leadership to `peer`, or to the best voter if 0 (§3.10) */
    /* If `ok` is true, a write has been outstanding for longer than an election timeout. If it
     * is false, that stall has ended. */
    RAFT_STALL,
    /* If `ok` is true, this node's state has diverged from the majority's: it steps down, and
     * campaigns only if the other members need its log. If `ok` is false, the state is sound
     * again. */
    RAFT_DIVERGED,
    /* A peer reports that the configuration at `index` is committed and excludes this node. */
    RAFT_REMOVED,
    RAFT_PROBE_DISK, /* rewrite the hard state unchanged, to test whether the disk responds */
    /* A peer reports that its commit index was `index` while its term was `term`. */
    RAFT_COMMITTED,
    /* A part of a large append has been delivered: by a leader to `peer`, or to a follower. That counts as contact, because
     * heartbeats may be lost or late on the link that the append fills. */
    RAFT_CONTACT,
    /* If `ok` is true, another node may have acted under this node's id. This node's vote then counts only in a unanimous
     * election, also for itself, and it relays no entries. */
    RAFT_DOUBTED,
    RAFT_EVENT_TYPES
};

struct raft_snapshot {
    raft_index index;
    raft_term term;
    struct raft_configuration configuration; /* the configuration in effect at `index` */
};

struct raft_event {
    enum raft_event_type type;
    uint64_t now_us;
    const struct raft_message *message;
    const struct raft_snapshot *snapshot;
    const struct raft_change *change;
    raft_id peer;
    uint64_t persist;
    raft_index index;
    struct {
        uint32_t count;
    } propose;
    struct {
        uint64_t id;     /* chosen by the replica; unique among the reads in progress */
        bool read_lease; /* answer immediately if the read lease is valid (§6.4.1) */
    } read;
    bool ok;
    raft_term term;
};

/*
 * raft_step returns 0 or an enum err_code for the event. A refused event changes nothing.
 *
 * RAFT_PROPOSE
 *   ERR_NO_LEADER    This node is not the leader.
 *   ERR_AGAIN        Leadership is being transferred, or this leader is being removed.
 *   ERR_OVERLOADED   options.uncommitted_max would be exceeded.
 *   ERR_BAD_REQUEST  The count is 0.
 * RAFT_READ
 *   ERR_NO_LEADER    No leader is known. If one is, a follower's core forwards the read to it
 *                    (READ_INDEX). Reads wait in the leader's core until its no-op is committed.
 *   ERR_OVERLOADED   RAFT_READS_MAX reads are in progress.
 * RAFT_CHANGE
 *   ERR_NO_LEADER    This node is not the leader.
 *   ERR_AGAIN        The no-op is not committed yet, or leadership is being transferred.
 *   ERR_CONFLICT     Another change is in progress, this one was prepared for another
 *                    configuration, or the member already exists, already has that role, or is
 *                    being replaced by another node.
 *   ERR_NOT_FOUND    There is no such member.
 *   ERR_OVERLOADED   RAFT_MEMBERS_MAX would be exceeded.
 *   ERR_BAD_REQUEST  The id is 0, no voter would remain, or a member would replace itself.
 * RAFT_TRANSFER
 *   ERR_NO_LEADER    This node is not the leader.
 *   ERR_AGAIN        A transfer is already in progress.
 *   ERR_NOT_FOUND    There is no such member or, for peer 0, no other voter responds.
 *   ERR_BAD_REQUEST  The target is a learner, a voter that is being removed, or this node.
 * Other events
 *   ERR_BAD_REQUEST  The event is malformed or inconsistent with this core's log.
 *
 * A RAFT_REMOVED that is out of date, because the core knows a later configuration, is not an
 * error.
 */

/* ---- updates ---- */

struct raft_read_result {
    uint64_t id;
    /* 0, or ERR_NO_LEADER if the read was dropped unserved because the leader or the term
     * changed. */
    int status;
    raft_index index; /* serve the read once the applied index is at least this */
    /* For a lease read, the end of the lease; 0 if the read was confirmed by ReadIndex. After
     * evaluating a lease read, the caller must read the clock again. The result is valid only if
     * the time is still below this value and raft_read_lease_until_us() is not 0, because a
     * leadership transfer ends the lease immediately. */
    uint64_t read_lease_until_us;
};

/* An entry that the core created itself and that the replica must encode. Normal entries come
 * from RAFT_PROPOSE instead. */
struct raft_internal_entry {
    raft_index index;
    enum raft_entry_kind kind;                      /* RAFT_NOOP or RAFT_CONFIGURATION */
    const struct raft_configuration *configuration; /* for RAFT_CONFIGURATION */
};

enum raft_state { RAFT_FOLLOWER, RAFT_PRE_CANDIDATE, RAFT_CANDIDATE, RAFT_LEADER };

/* What a member must remember across a restart, besides its log. It is always saved as a whole. */
struct raft_hard_state {
    raft_term term;
    raft_id vote;
    raft_index removed; /* see raft_removed_index; 0 if the member was never removed */
    /* The member acknowledged the log up to this entry and then lost part of it; see
     * raft_lost_index. Both are 0 if nothing is missing. */
    raft_term lost_term;
    raft_index lost_index;
};

struct raft_update {
    /* The number of the disk write that this update requests; 0 if there is nothing to write.
     * The following fields describe that single write. */
    uint64_t persist;
    bool hard_state; /* whether to save `hard` */
    struct raft_hard_state hard;
    raft_index truncate_from; /* first delete the entries from this index on; 0: none */
    /* Then write the entries from write_first to write_last; 0: none. On a follower, these are
     * entries of the message that was just stepped. */
    raft_index write_first;
    raft_index write_last;
    /* Those of the written entries that the core created. */
    const struct raft_internal_entry *internal_entries;
    uint32_t internal_count;

    raft_index proposed_first; /* RAFT_PROPOSE: the index of the first new entry; 0 if refused */
    raft_term proposed_term;

    const struct raft_message *messages;
    uint32_t message_count;

    raft_index commit; /* the current commit index */
    const struct raft_read_result *reads;
    uint32_t read_count;

    bool state_changed; /* this step changed the state, the term or the leader */
    bool configuration_changed;
    /* The leader's log lacks an entry that is committed on this node. That is possible only if one
     * of the two has lost writes. */
    bool commit_conflict;
    /* The result of a leadership transfer: 0 if there is nothing to report, 1 if another node
     * now leads, ERR_TIMEOUT, ERR_AGAIN if the target cannot campaign now, or ERR_CONFLICT if
     * the target is no longer a voter. */
    int transfer_status;
    uint64_t wake_us; /* deliver RAFT_TICK by this time; UINT64_MAX: never */
};

/* ---- initialization and stepping ---- */

struct raft_options {
    raft_id id;
    /* The minimum election timeout. Each actual timeout is drawn from [1, 2) times this (§3.4). */
    uint64_t election_timeout_us;
    uint64_t heartbeat_interval_us; /* at most a third of the election timeout */
    uint32_t inflight_max;          /* limit on appends in flight to one follower */
    uint32_t append_entries_max;    /* limit on entries in one append */
    /* Limit on entries that are proposed but not committed, beyond which proposals fail with
     * ERR_OVERLOADED. 0 means no limit. */
    uint32_t uncommitted_max;
    /* Limit on in-flight log writes that are tracked separately. 0 means RAFT_WRITES_MAX, which
     * is also the maximum. */
    uint32_t writes_max;
    /* Limit on remembered configurations, at least 3. 0 means RAFT_CONFIGURATIONS_MAX, which is
     * also the maximum. */
    uint32_t configurations_max;
    /* The read lease is shortened by this fraction, to allow for the drift of both clocks. */
    uint32_t clock_drift_ppm;
    /* A learner has caught up when a round of replication takes no longer than this (§4.2.1). 0
     * means the election timeout. */
    uint64_t catch_up_us;
    /* How much longer than its election timeout a member waits for the result of an election in
     * which it has voted, so that the voters' disks have time to sync. */
    uint64_t vote_wait_us;
    /* A lazy follower (lazy.c) gets its entries after this time, or once there are this many. With
     * 0, no follower is lazy. The time must not exceed the heartbeat interval. */
    uint64_t lazy_us;
    uint32_t lazy_entries;
    uint64_t seed;
};

/* The state that was recovered from disk. */
struct raft_start {
    uint64_t now_us;
    struct raft_hard_state hard;
    struct raft_snapshot snapshot; /* index 0 and an empty configuration if there is none */
    const struct raft_run *runs;   /* the terms of entries snapshot.index+1 to last_index */
    uint32_t run_count;
    raft_index last_index;
    /* An index known to be committed, because the state machine had applied it. It is at least
     * snapshot.index. */
    raft_index commit;
    /* The configuration entries in the log, in order. */
    const struct raft_configuration *configurations;
    uint32_t configuration_count;
    /* The data directory has never communicated with another node, so the core need not wait
     * before its first vote or campaign. */
    bool fresh;
    /* The longest election timeout with which an earlier run may have made a promise that still
     * holds. It matters only if it exceeds the present one. */
    uint64_t former_timeout_us;
};

struct raft;

size_t raft_size(void);
/*
 * Returns the number of bytes at the start of a core that hold its state. The rest holds the
 * arrays of the last update and the trace, which affect no decision. Unused space within the
 * state is never read, and space that falls out of use is cleared. If the memory was initially
 * zero, equal states therefore have equal bytes, except for the generator seeded from
 * options.seed.
 */
size_t raft_state_size(void);
/* Initializes a core in `r`, which must be raft_size() bytes and aligned for any type. That
 * block is the entire state and contains no pointers except those of the last update, so it may
 * be copied and compared. Returns 0, or ERR_BAD_REQUEST if the options or the start state are
 * out of range. */
int raft_init(struct raft *r, const struct raft_options *options, const struct raft_start *start);
int raft_step(struct raft *r, const struct raft_event *event, struct raft_update *update);

/* ---- packing ---- */

/*
 * Serializes the part of a core that affects its decisions, in a compact form. Cores with equal
 * bytes behave alike. The options other than the id, all times, the random generator, contexts
 * and the trace are omitted. Write numbers are stored relative to the last durable write, so
 * after unpacking RAFT_PERSISTED must use the relative numbers.
 *
 * If `rename` is not NULL, every id is replaced by `rename[id]`, as if the members had always
 * had those ids. Returns the number of bytes written, or 0 if they do not fit.
 */
size_t raft_pack(const struct raft *r, const raft_id *rename, uint8_t *out, size_t out_bytes);
/*
 * Restores a packed core into `r`, which must be a core or all zero. `options->id` is ignored.
 *
 * Times are not packed, so the caller decides what expires by the times of the events that it
 * delivers. After unpacking, vote promises have expired, all peers have just responded, and
 * appends in flight are overdue. Counted from `now_us`, the timers are due as follows:
 * - After one heartbeat interval: a leader's heartbeats, and the retry of a follower's ReadIndex
 *   request.
 * - After two heartbeat intervals: the deadline of a leadership transfer, that of a stalled or
 *   diverged leader, and that for notifying removed members.
 * - After one election timeout: elections and check-quorum.
 *
 * Returns 0 or ERR_BAD_REQUEST. After an error `r` holds no state, but may be unpacked into
 * again.
 */
int raft_unpack(struct raft *r, const struct raft_options *options, uint64_t now_us,
                const uint8_t *bytes, size_t len);

/* ---- inspection ---- */

enum raft_progress_state { RAFT_PROBE, RAFT_PIPELINE, RAFT_SNAPSHOT };

struct raft_progress_view {
    raft_id id;
    uint32_t flags; /* enum raft_member_flags */
    enum raft_progress_state state;
    raft_index match, next;
    uint32_t inflight;
    /* When the member's last reply arrived, on the core's clock; 0 if none has in this term. */
    uint64_t last_contact_us;
    /* The same, except that before the first reply it is the time when the leader began to wait. */
    uint64_t awaited_us;
    /* The member acknowledged entries up to this index, lost them, and has not received them
     * again. 0 if nothing is missing. */
    raft_index lost_up_to;
};

raft_id raft_self(const struct raft *r);
enum raft_state raft_state(const struct raft *r);
const char *raft_state_name(enum raft_state state);
raft_term raft_term_current(const struct raft *r);
raft_id raft_vote(const struct raft *r);
raft_id raft_leader(const struct raft *r); /* 0 if unknown */
raft_index raft_commit_index(const struct raft *r);
raft_index raft_last_index(const struct raft *r);
/* Returns the index of the first entry after the snapshot, or the last index + 1 if the log is
 * empty. */
raft_index raft_first_index(const struct raft *r);
raft_index raft_durable_index(const struct raft *r);
raft_index raft_snapshot_index(const struct raft *r);
/* Returns 0 if the entry was compacted or lies beyond the end of the log. */
raft_term raft_term_at(const struct raft *r, raft_index index);
bool raft_leader_ready(const struct raft *r); /* is the leader, and its no-op is committed */
uint64_t raft_read_lease_until_us(const struct raft *r); /* 0 if there is no read lease */
/* Returns when this follower last heard from its leader, or 0 if it never has. */
uint64_t raft_leader_contact_us(const struct raft *r);
/* Returns when this node will campaign unless it hears from a leader first, or 0 if it is the
 * leader or may not campaign. */
uint64_t raft_election_due_us(const struct raft *r);
raft_id raft_transfer_target(const struct raft *r); /* 0 if no transfer is in progress */
/* Returns true if this node is the leader but accepts no proposals, either because a leadership
 * transfer is in progress or because it is stalled or diverged and about to step down. */
bool raft_handing_over(const struct raft *r);
/* Returns the configuration in effect. */
const struct raft_configuration *raft_configuration_latest(const struct raft *r);
const struct raft_configuration *raft_configuration_committed(const struct raft *r);
/* Returns the configuration that was in effect at `index`, or NULL if it is not known. */
const struct raft_configuration *raft_configuration_at(const struct raft *r, raft_index index);
/* Returns true if a membership change is in progress: it has been appended, and its final
 * configuration is not committed yet. */
bool raft_change_pending(const struct raft *r);
/* Returns true if this node was a member and a committed configuration has removed it (§4.2.2).
 * A removed node serves no clients and never campaigns, even after a restart. Only a later
 * configuration that includes it reverses this. */
bool raft_removed(const struct raft *r);
/* Returns the index of the configuration that removed this node, or 0 if none is known. */
raft_index raft_removed_index(const struct raft *r);
/* Returns nonzero if a leader has reported that this node's disk was rolled back: the node had
 * acknowledged entries up to the returned index, and has not yet received them all again. Until
 * it has, it does not campaign, and it refuses its vote to any candidate whose log may lack one
 * of them. Returns 0 if no entry is known to be missing. */
raft_index raft_lost_index(const struct raft *r);
const struct raft_member *raft_configuration_find(const struct raft_configuration *c, raft_id id);
/* Checks that the members are sorted, their flags are consistent, and there is at least one
 * voter. The core accepts only such configurations from outside. */
bool raft_configuration_valid(const struct raft_configuration *c);
/* Returns true if `id` is a voter in C_new or in C_old. */
bool raft_configuration_is_voter(const struct raft_configuration *c, raft_id id);
/* Returns true if `id` is the only voter of C_new and C_old together. */
bool raft_configuration_sole_voter(const struct raft_configuration *c, raft_id id);
/* On a leader, fills in one view for each member including the leader itself, at most
 * RAFT_MEMBERS_MAX, and returns their number. Returns 0 on other nodes. */
uint32_t raft_progress(const struct raft *r, struct raft_progress_view *views);
/* On a leader, returns the index up to which `member` is known to have the leader's log on disk.
 * Returns 0 on other nodes and for a non-member. */
raft_index raft_match_index(const struct raft *r, raft_id member);
/* Returns how many more runs of terms fit into the core. The node compacts its log when the
 * table fills up. The core never overflows the table: when it is full, the core accepts only a
 * prefix of an append and does not campaign. */
uint32_t raft_runs_left(const struct raft *r);

/* ---- invariants and trace ---- */

/* Checks the invariants of a single state (modelled on LogCabin's RaftConsensusInvariants).
 * Returns the name of the first one that is violated, or NULL. */
const char *raft_invariant(const struct raft *r);
/* Likewise for the invariants of a step: for example, the term, commit index and match indexes
 * never decrease, and each term has at most one vote and one leader. `before` is a copy of the
 * core, or the part that raft_invariant_save() saved. */
const char *raft_invariant_step(const struct raft *before, const struct raft *after);
/* Performs both checks incrementally, for callers that check after every step. `before` is what
 * raft_invariant_save() saved of the previous state, which must have passed raft_invariant(). Parts
 * that have not changed are not checked again. The check that reads are confirmed by majorities
 * is left to the caller, which sees the reads being served. */
const char *raft_invariant_next(const struct raft *before, const struct raft *after);
/* Saves in `past`, which has raft_size() bytes, the parts of a core that the step checks need:
 * its scalar fields and match indexes, its configurations, and the terms of its log. */
void raft_invariant_save(struct raft *past, const struct raft *r);
/* Saves only the scalar fields and match indexes. Use it when the log has not changed. */
void raft_invariant_save_scalars(struct raft *past, const struct raft *r);

/* One recorded decision of the core. raft_trace_format turns it into a sentence such as "n2's
 * log (5,3) is behind ours (7,3): vote refused". */
struct raft_trace {
    uint64_t number; /* counts from 1 */
    uint64_t now_us;
    uint16_t decision; /* a row of lib/raft/trace_table.h, which also gives the format */
    raft_term term;
    raft_id peer;
    uint64_t a, b, c, d;
};

/* Copies the newest `max` decisions with numbers above `after`, oldest first, and returns their
 * count. With `after` 0, all retained decisions qualify. Routine replication decisions are
 * retained only while they are among the last RAFT_TRACE_MAX. */
uint32_t raft_trace_read(const struct raft *r, uint64_t after, struct raft_trace *out,
                         uint32_t max);
const char *raft_trace_kind(const struct raft_trace *t); /* its name in trace_table.h */
/* Writes the sentence for a decision, NUL-terminated and truncated if necessary, and returns its
 * full length. `name` converts an id to a name; if it is NULL, ids are printed in hexadecimal. */
size_t raft_trace_format(const struct raft_trace *t, char *out, size_t out_bytes,
                         const char *(*name)(void *, raft_id), void *name_argument);

#endif

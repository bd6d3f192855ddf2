/*
 * The state of the core, and the functions that its files share. Private to lib/raft.
 *
 *                timeout               pre-votes of a          votes of a
 *                                      majority                majority
 *     FOLLOWER ----------> PRE_CANDIDATE ----------> CANDIDATE ----------> LEADER
 *      ^  ^  ^                |     ^                 |     |                 |
 *      |  |  |                |     |     timeout     |     |                 |
 *      |  |  |                |     +-----------------+     |                 |
 *      |  |  +----------------+                             |                 |
 *      |  |     higher term, leader heard, election lost    |                 |
 *      |  +-------------------------------------------------+                 |
 *      |        higher term, leader heard, election lost                      |
 *      +----------------------------------------------------------------------+
 *               higher term, no quorum heard, stalled, diverged, removed
 *
 * A follower becomes a candidate without exchanging pre-votes if its leader tells it to campaign
 * (TIMEOUT_NOW), or if it is the only voter.
 */
#ifndef RAFTKV_RAFT_RAFT_INTERNAL_H
#define RAFTKV_RAFT_RAFT_INTERNAL_H

#include "lib/base/check.h"
#include "lib/base/err.h"
#include "lib/base/mark.h"
#include "lib/raft/raft.h"
#include "lib/raft/trace_table.h"

enum {
    /* The members, plus removed members that have yet to be notified of their removal. */
    RAFT_PROGRESS_MAX = 2 * RAFT_MEMBERS_MAX,
    RAFT_READS_REMOTE_MAX = 128,   /* followers' read requests waiting on a leader */
    RAFT_STEP_APPENDS_MAX = 256,   /* appends per step; the rest are sent 1 µs later */
    RAFT_INTERNAL_ENTRIES_MAX = 4, /* entries that the core can create in one step */
};

/* In the worst case, one step ends all reads, releases all deferred replies, and sends a round
 * of heartbeats to every follower. */
static_assert(RAFT_REPLIES_MAX + RAFT_READS_REMOTE_MAX + 3 * RAFT_PROGRESS_MAX + 8 <=
                  RAFT_MESSAGES_MAX,
              "messages of a step that loses leadership");
static_assert(RAFT_STEP_APPENDS_MAX + RAFT_READS_REMOTE_MAX + 3 * RAFT_PROGRESS_MAX + 8 <=
                  RAFT_MESSAGES_MAX,
              "messages of a leader's step");

/* A message with a higher term than this cannot come from this cluster. */
#define RAFT_TERM_MAX ((raft_term)1 << 62)

/* The terms of the log (log_terms.c). */
struct raft_terms {
    raft_index snapshot_index; /* the last index that the snapshot covers; 0: none */
    raft_term snapshot_term;
    raft_index last;    /* the last index of the log, or snapshot_index if it is empty */
    uint32_t run_count; /* elements of `runs` in use */
    uint32_t pad;
    struct raft_run runs[RAFT_RUNS_MAX]; /* for entries snapshot_index+1 to last */
};

/* The configurations in the log, oldest first. items[0] is committed (membership.c). */
struct raft_configurations {
    uint32_t count;
    uint32_t pad;
    struct raft_configuration items[RAFT_CONFIGURATIONS_MAX];
};

/* Entries up to `last` are durable once write number `persist` is (persist.c). */
struct raft_write {
    uint64_t persist;
    /* Lowered if entries are truncated while the write is in flight, because the same indexes
     * may be reused for other entries (the ABA problem). */
    raft_index last;
};

/* A reply that waits for the disk (persist.c). */
struct raft_deferred {
    uint32_t type; /* RAFT_VOTE_REPLY, RAFT_APPEND_REPLY or RAFT_RELAY_REPLY */
    uint32_t pad;
    raft_id to;
    uint64_t context;
    uint64_t persist; /* the number of the write that holds our term and vote */
    raft_index match; /* the index that must be durable; 0 for a vote */
    uint64_t round;
    uint64_t sent_us;
};

/* What the leader knows of one follower (progress.c). */
struct raft_follower {
    raft_id id;
    uint32_t state; /* enum raft_progress_state */
    /* PROBE: an append was sent; wait for its reply or for the reply to a later heartbeat. */
    bool paused;
    /* Learner: its last completed catch-up round took no longer than catch_up_us (§4.2.1). */
    bool caught_up;
    bool removal_sent; /* Removed member: it was sent a commit index that covers its removal. */
    bool lazy;         /* it gets its entries in batches */
    raft_index match;  /* its log is known to match ours, durably, up to here */
    raft_index next;   /* where the next append begins; optimistic in PIPELINE */
    /* When replication to it last restarted. Refusals of appends sent earlier are stale. */
    uint64_t since_us;
    raft_index probe_last; /* PROBE: the last entry that was sent; 0 if none is in flight */
    /* When its last reply arrived or, before the first reply, when the leader began to wait. */
    uint64_t contact_us;
    bool answered; /* it has replied in this term */
    bool may_lag;  /* as in its last reply, unless it has asked for a read index since */
    /* It will not vote for another node before this time, after allowing for clock drift
     * (§6.4.1). */
    uint64_t promise_until_us;
    uint64_t round;             /* the newest ReadIndex round that it confirmed (§6.4) */
    uint64_t probe_sent_us;     /* when the append that `paused` waits for was sent */
    uint64_t inflight_since_us; /* PIPELINE: since when no append was acknowledged */
    raft_index round_target;    /* learner: the catch-up round ends when `match` reaches this */
    uint64_t round_start_us;
    raft_index leaving_index; /* index of the configuration that removed it; 0 for a member */
    uint64_t leaving_until_us;
    uint64_t removal_sent_us; /* when removal_sent was set */
    /* Set if its disk was rolled back (raft_progress_rolled_back). It had acknowledged entries up to
     * lost_up_to, which returns to 0 once it has them again. Replies to requests sent before
     * lost_us describe the disk before the rollback. match_us is when `match` last increased. */
    raft_index lost_up_to;
    uint64_t lost_us, match_us;
    /* `inflight` is a ring that holds the last index of each append in flight. */
    uint32_t inflight_first;
    uint32_t inflight_count;
    raft_index inflight[RAFT_INFLIGHT_MAX];
};

/* A read in progress (read_index.c). */
struct raft_read {
    uint64_t id;      /* the replica's id for the read, or the number of the follower's request */
    raft_id from;     /* the follower to answer; 0 for our own replica */
    uint64_t context; /* the context of the follower's request */
    raft_index index; /* leader: the read index, once it is recorded */
    /* On a leader, the round that will confirm this read. On a follower, the number of the
     * request that covers it. 0 if it is not assigned yet. */
    uint64_t round;
};

/* The output of one step. It is not part of the state. */
struct raft_output {
    bool hard_state;
    bool probe; /* RAFT_PROBE_DISK: write the hard state, but let nothing wait for that write */
    raft_index truncate_from, write_first, write_last;
    raft_index proposed_first;
    raft_term proposed_term;
    int transfer_status;
    bool configuration_changed;
    bool commit_conflict;
    bool sends_left; /* RAFT_STEP_APPENDS_MAX was reached */
    uint32_t appends;
    uint32_t message_count, result_count, internal_count;
    /* Their values before the step. */
    enum raft_state state;
    raft_term term;
    raft_id leader;
    struct raft_message messages[RAFT_MESSAGES_MAX];
    struct raft_read_result results[RAFT_READS_MAX + 1];
    struct raft_internal_entry internal_entries[RAFT_INTERNAL_ENTRIES_MAX];
};

struct raft {
    struct raft_options options;
    struct prng prng;
    uint64_t now_us; /* the time of the latest event */

    raft_term term;
    raft_id vote;
    uint32_t state;     /* enum raft_state */
    raft_index removed; /* index of a committed configuration that removed us; durable; 0: none */
    bool was_member;    /* a known configuration has included this node */
    bool stalled;       /* one of our writes hangs, so we do not campaign */
    bool diverged;      /* our state has diverged, so we campaign only if needed_as_leader */
    bool doubted;       /* see RAFT_DOUBTED */
    /* While diverged, the number of election timeouts that have passed without a leader. */
    uint8_t leaderless_timeouts;
    /* This node is a learner or has diverged, but may campaign because the other members need
     * its log: see count_on and count_leaderless in election.c. */
    bool needed_as_leader;
    bool waits_for_vote; /* CANDIDATE: votes will be requested once our own is durable */
    bool transferring;   /* CANDIDATE: the previous leader requested this election (§3.10) */
    raft_id leader;      /* 0 if unknown */
    /* Set if our disk was rolled back. A log that is less up to date than (lost_term,
     * lost_index) lacks entries that we had acknowledged. */
    raft_term lost_term;
    raft_index lost_index; /* 0 if our log lacks nothing */
    /* A commit index reported by a leader that lies beyond the end of our log. A node whose log
     * is shorter than this must not become leader. */
    raft_index reported_commit;
    /* The leader of this term, once known. Unlike `leader`, it is kept until the term ends. */
    raft_id term_leader;
    raft_index commit;
    /* Follower: appends from this term's leader have verified that our log matches its log up to
     * this index. */
    raft_index verified;
    raft_index durable; /* our own disk has the log up to here */

    uint64_t persist_issued; /* the number of the last write issued */
    uint64_t persist_done;   /* the number of the last write known to be durable */
    uint64_t hard_persist;   /* the number of the last write of the hard state */
    uint32_t write_count;    /* elements of `writes`: log writes in flight, oldest first */
    /* Elements of `deferred`: replies that wait for the disk, oldest first. */
    uint32_t deferred_count;

    uint64_t election_timeout_us; /* the current randomized timeout (§3.4) */
    uint64_t election_due_us;
    /* Until this time we vote for no node but promise_to (§4.2.3, §6.4.1). */
    uint64_t promise_until_us;
    raft_id promise_to;     /* 0 after a restart, when the promised leader is unknown */
    uint64_t contact_us;    /* when we last heard from our leader; 0: never */
    uint32_t votes_granted; /* one bit for each position in the latest configuration */
    uint32_t votes_doubted; /* a subset of votes_granted */
    uint32_t votes_refused;
    /* After a restart with a shorter election timeout: the end of a promise that we may have made
     * with the longer one, and the last term in which we can have made it. Otherwise 0. */
    uint64_t former_promise_until_us;
    raft_term former_promise_term;

    /* Used only by a leader. */
    raft_index noop; /* the index of the first entry of our term; 0 if not the leader */
    uint64_t heartbeat_due_us;
    uint64_t quorum_due_us; /* the earliest time of the next check-quorum (§6.2) */
    uint64_t round;         /* the last ReadIndex round sent */
    raft_id transfer_to;    /* 0 if no transfer is in progress */
    uint64_t transfer_due_us;
    /* When the lazy followers get their entries, and when they become eager for want of a commit; 0: never. */
    uint64_t batch_due_us, commit_due_us;
    uint64_t round_trip_us; /* a moving average, of the appends that commits have waited for */
    bool timeout_now_sent;  /* TIMEOUT_NOW has been sent */
    /* We stepped down during a transfer, and report its result once a leader is known. */
    bool transfer_result_pending;
    /* A stalled or diverged leader steps down at this time, or earlier if it can transfer
     * leadership. */
    uint64_t step_down_due_us;
    /* TIMEOUT_NOW was sent in this term, so its election may start at any time and there can be
     * no read lease. */
    bool read_lease_void;
    /* Elements of `followers`: the members in the order of the latest configuration, then
     * removed members that have yet to be notified. */
    uint32_t follower_count;

    /* Reads. */
    uint32_t read_count, read_remote_count;
    /* Follower: our request numbers start after this value, which differs after each restart. */
    uint64_t read_base;
    uint64_t read_number; /* follower: the number of the last request sent */
    /* When a follower's request or a leader's round is sent again; 0 if none is outstanding. */
    uint64_t read_due_us;

    struct raft_write writes[RAFT_WRITES_MAX];
    struct raft_deferred deferred[RAFT_REPLIES_MAX];
    struct raft_follower followers[RAFT_PROGRESS_MAX];
    struct raft_configurations configurations;
    struct raft_read reads[RAFT_READS_MAX];
    struct raft_terms terms;

    /* The remaining fields affect no decision: see raft_state_size(). */
    struct raft_output out;
    uint64_t trace_number;
    struct raft_trace traces[RAFT_TRACE_MAX];
    uint64_t trace_older; /* decisions moved from `traces` to `older_traces` so far */
    struct raft_trace older_traces[RAFT_TRACE_OLDER_MAX];
};

/* trace.c */
void raft_trace_add(struct raft *r, enum raft_decision decision, raft_id peer, uint64_t a,
                    uint64_t b, uint64_t c, uint64_t d);

/* log_terms.c */
/* The term is also known for the snapshot's index. */
raft_term raft_terms_at(const struct raft_terms *t, raft_index index);
/* Finds the largest index that is <= `index`, is not before the snapshot's index, and has a term
 * <= `term`. Returns false if there is none. */
bool raft_terms_find(const struct raft_terms *t, raft_index index, raft_term term,
                     raft_index *found);
/* Returns true if the table of runs has space for an entry of `term`. */
bool raft_terms_space(const struct raft_terms *t, raft_term term);
void raft_terms_append(struct raft_terms *t, raft_term term, raft_index count);
void raft_terms_truncate(struct raft_terms *t, raft_index from);
void raft_terms_compact(struct raft_terms *t, raft_index index);
void raft_terms_reset(struct raft_terms *t, raft_index index, raft_term term);
raft_term raft_terms_last(const struct raft_terms *t);
/* Returns the first index from `first` to `last` at which the log has no entry or a different
 * term than `runs`, or last+1 if there is none. The runs extend to `last` and may begin before
 * `first`. `first` must be after the snapshot. */
raft_index raft_terms_conflict(const struct raft_terms *t, raft_index first, raft_index last,
                               const struct raft_run *runs, uint32_t run_count);

/* persist.c */
void raft_persist_begin(struct raft *r);
void raft_persist_write(struct raft *r, raft_index first, raft_index last);
void raft_persist_truncate(struct raft *r, raft_index from);
void raft_persist_finish(struct raft *r, struct raft_update *update);
int raft_persist_done(struct raft *r, uint64_t persist);
void raft_persist_snapshot(struct raft *r, raft_index index, bool keeps_tail);
bool raft_persist_hard_durable(const struct raft *r);
void raft_persist_defer(struct raft *r, const struct raft_message *request, raft_index match);
void raft_persist_refuse_all(struct raft *r); /* call before the term changes */

/* step.c */
struct raft_message *raft_send(struct raft *r, enum raft_message_type type, raft_id to);
struct raft_message *raft_reply(struct raft *r, const struct raft_message *request);
void raft_refuse(struct raft *r, const struct raft_message *request);
/* Appends an entry that the leader creates itself: a no-op or a configuration. */
void raft_append_internal(struct raft *r, enum raft_entry_kind kind);

/* election.c */
void raft_election_tick(struct raft *r);
/* Restarts the election timer with a new random timeout (§3.4). */
void raft_election_reset_timer(struct raft *r);
/* Does the same, unless this node is waiting longer for the result of an election. */
void raft_election_postpone(struct raft *r);
void raft_election_start(struct raft *r, bool transfer);
void raft_election_persisted(struct raft *r);
/* `term` is the current term or a later one, and `leader` is 0 if it is unknown (§3.3). */
void raft_election_become_follower(struct raft *r, raft_term term, raft_id leader);
/* Records a message from the leader, which restarts the timer and renews the promise not to vote
 * for another node (§4.2.3). */
void raft_election_note_leader_contact(struct raft *r, raft_id leader);
/* Handles a leader's report that this node's disk has lost entries that it had acknowledged. */
void raft_election_note_lost_entries(struct raft *r, const struct raft_message *m);
/* Called after every event. It lifts the restrictions on voting and campaigning once the lost
 * entries have been received again. */
void raft_election_clear_lost_entries(struct raft *r);
bool raft_election_eligible(const struct raft *r);
/* §3.6.1: returns true if our log is less up to date than that of the message's sender. */
bool raft_election_is_behind(const struct raft *r, const struct raft_message *m);
/* At a start: neither votes nor campaigns for this long, unless a leader of a later term appears. */
void raft_election_keep_former_promise(struct raft *r, uint64_t timeout_us);
/* Returns true if granting this vote would break the promise made to a leader (§4.2.3). */
bool raft_election_breaks_promise(const struct raft *r, const struct raft_message *request);
void raft_election_pre_vote(struct raft *r, const struct raft_message *m);
void raft_election_pre_vote_reply(struct raft *r, const struct raft_message *m);
void raft_election_vote(struct raft *r, const struct raft_message *m);
void raft_election_vote_reply(struct raft *r, const struct raft_message *m);

/* leader.c */
void raft_leader_start(struct raft *r);
void raft_leader_stop(struct raft *r); /* call before the state changes */
void raft_leader_tick(struct raft *r);
void raft_leader_advance(struct raft *r); /* called after every event on a leader */
uint64_t raft_leader_wake_us(const struct raft *r);
int raft_leader_propose(struct raft *r, uint32_t count);
void raft_leader_heartbeat(struct raft *r, struct raft_follower *f);
/* Schedules the next check-quorum. Call it after the configuration has changed. */
void raft_leader_await_quorum(struct raft *r);
/* Called when this node stalls or diverges. It ends a campaign, or makes a leader transfer
 * leadership and step down. */
void raft_leader_resign(struct raft *r);

/* quorum.c */
enum raft_quorum_of {
    RAFT_QUORUM_MATCH,
    RAFT_QUORUM_ROUND,
    RAFT_QUORUM_CONTACT,
    RAFT_QUORUM_PROMISE
};
uint64_t raft_quorum(const struct raft *r, enum raft_quorum_of what);
enum raft_vote_result { RAFT_VOTE_PENDING, RAFT_VOTE_WON, RAFT_VOTE_LOST };
enum raft_vote_result raft_quorum_votes(const struct raft *r);
bool raft_quorum_advance(struct raft *r); /* advances the leader's commit index */
void raft_commit_to(struct raft *r, raft_index commit);

/* progress.c */
/* Returns NULL if the leader does not replicate to `id`. */
struct raft_follower *raft_progress_find(struct raft *r, raft_id id);
void raft_progress_sync(struct raft *r, const struct raft_configuration *c);
void raft_progress_new_entries(struct raft *r);
void raft_progress_probe(const struct raft *r, struct raft_follower *f, raft_index next);
void raft_progress_pipeline(const struct raft *r, struct raft_follower *f);
void raft_progress_snapshot(struct raft_follower *f);
/* Returns true for a new member whose addition is not committed yet. It is sent nothing. */
bool raft_progress_addition_pending(const struct raft *r, const struct raft_follower *f);
bool raft_progress_may_append(const struct raft *r, const struct raft_follower *f);
void raft_progress_sent(const struct raft *r, struct raft_follower *f, uint32_t count);
void raft_progress_acknowledged(const struct raft *r, struct raft_follower *f, raft_index match);
/* Discards the acknowledgements of a follower whose disk has lost entries. */
void raft_progress_rolled_back(const struct raft *r, struct raft_follower *f);
/* If a learner has completed its round of replication, records whether it has caught up, and begins
 * the next round (§4.2.1). */
void raft_progress_end_catch_up_round(const struct raft *r, struct raft_follower *f);
bool raft_progress_caught_up(const struct raft *r, const struct raft_follower *f);
/* Returns true if the follower has replied within the last election timeout. */
bool raft_progress_recently_active(const struct raft *r, const struct raft_follower *f);
/* Stops tracking a member that was removed from the configuration. */
void raft_progress_remove(struct raft *r, struct raft_follower *f);

/* lazy.c */
void raft_lazy_reply(struct raft *r, struct raft_follower *f, const struct raft_message *m);
void raft_lazy_committed(struct raft *r); /* the commit index has advanced */
/* Called once in each step of a leader. Returns true if the lazy followers get no entries now. */
bool raft_lazy_holds(struct raft *r);

/* replication.c, append.c */
void raft_replication_send_all(struct raft *r);
void raft_replication_reply(struct raft *r, const struct raft_message *m);
void raft_replication_heartbeat_reply(struct raft *r, const struct raft_message *m);
void raft_replication_unreachable(struct raft *r, raft_id peer);
int raft_append_receive(struct raft *r, const struct raft_message *m);
void raft_append_heartbeat(struct raft *r, const struct raft_message *m);
bool raft_append_is_well_formed(const struct raft_message *m);
/* Replaces the log from `conflict` on with the message's entries. Returns the new last index. */
raft_index raft_append_from(struct raft *r, const struct raft_message *m, raft_index conflict);

/* relay.c */
/* Offers our log to the voters that have granted a pre-vote in a round that ends undecided. */
void raft_relay_offer(struct raft *r);
int raft_relay_receive(struct raft *r, const struct raft_message *m);
void raft_relay_reply(struct raft *r, const struct raft_message *m);

/* configuration.c */
struct raft_member *raft_configuration_member(struct raft_configuration *c, raft_id id);
void raft_configuration_copy(struct raft_configuration *to, const struct raft_configuration *from);
bool raft_configuration_insert(struct raft_configuration *c, struct raft_member member);
void raft_configuration_remove(struct raft_configuration *c, raft_id id);
uint32_t raft_configuration_voters(const struct raft_configuration *c, uint32_t flag);
void raft_configuration_enter_joint(struct raft_configuration *c);
void raft_configuration_leave_joint(struct raft_configuration *c);

/* membership.c */
/* Replaces all known configurations with `c`. */
void raft_membership_reset(struct raft *r, const struct raft_configuration *c);
void raft_membership_push(struct raft *r, const struct raft_configuration *c);
void raft_membership_truncate(struct raft *r, raft_index from);
void raft_membership_compact(struct raft *r, raft_index index);
int raft_membership_change(struct raft *r, const struct raft_change *change);
/* Leader: takes the next step of any change that the latest configuration records. */
bool raft_membership_advance(struct raft *r);
/* Called after every event, to notice when this node has been removed. */
void raft_membership_check_removed(struct raft *r);
/* Handles the event RAFT_REMOVED. */
int raft_membership_removal_reported(struct raft *r, raft_index index);

/* read_index.c */
int raft_read_index_add(struct raft *r, uint64_t id, bool read_lease);
/* Handles a follower's READ_INDEX request. */
void raft_read_index_receive(struct raft *r, const struct raft_message *m);
void raft_read_index_reply(struct raft *r, const struct raft_message *m);
void raft_read_index_advance(struct raft *r); /* leader */
/* Leader: assigns the waiting reads to a new round, which the next heartbeats will carry. */
void raft_read_index_start_round(struct raft *r);
void raft_read_index_request(struct raft *r); /* follower */
void raft_read_index_tick(struct raft *r);    /* follower */
void raft_read_index_drop(struct raft *r);

/* snapshot.c */
int raft_snapshot_compacted(struct raft *r, const struct raft_snapshot *s);
int raft_snapshot_installed(struct raft *r, const struct raft_snapshot *s);
int raft_snapshot_sent(struct raft *r, raft_id peer, bool ok, raft_index index);

/* transfer.c */
int raft_transfer_start(struct raft *r, raft_id to);
void raft_transfer_advance(struct raft *r);
void raft_transfer_tick(struct raft *r);
void raft_transfer_stopped(struct raft *r); /* called when leadership is lost */
/* Called when a leader, possibly this node, is known. */
void raft_transfer_leader_known(struct raft *r);
void raft_transfer_check(struct raft *r); /* called when the configuration has changed */
struct raft_follower *raft_transfer_best_target(struct raft *r);
/* Sends TIMEOUT_NOW to the best voter, if any voter responds. */
void raft_transfer_to_best_target(struct raft *r);
/* Continues raft_leader_resign: transfers leadership once the best voter has the whole log, or at
 * step_down_due_us. */
void raft_transfer_resign(struct raft *r);
void raft_transfer_timeout_now(struct raft *r, const struct raft_message *m);
void raft_transfer_reply(struct raft *r, const struct raft_message *m);

static inline bool raft_id_is_self(const struct raft *r, raft_id id)
{
    return id == r->options.id;
}

/* Returns true if `reply` may answer a request that was sent at `since_us` or later. */
static inline bool raft_request_sent_since(const struct raft_message *reply, uint64_t since_us)
{
    return reply->sent_us == 0 || reply->sent_us >= since_us;
}

static inline const struct raft_configuration *raft_latest(const struct raft *r)
{
    return &r->configurations.items[r->configurations.count - 1];
}

#endif

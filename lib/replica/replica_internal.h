/*
 * The inside of the replica.
 *
 * - replica.c: life, events into the core, updates out of it
 * - members.c: who the members are, where they live, changes
 * - writes.c, reads.c: clients' requests, and what each is told
 * - requests.c: what those two share, turns and deadlines
 * - peers.c: appends out, in order and in slices; appends in, ordered for the core
 * - snapshot.c: cutting the log, sending and installing snapshots
 * - space.c: room on the disks, ours and the others'
 * - health.c: whether the disks answer, and whether writes can commit
 * - digest.c: whether this node's state is what a majority has
 */
#ifndef RAFTKV_REPLICA_REPLICA_INTERNAL_H
#define RAFTKV_REPLICA_REPLICA_INTERNAL_H

#include "lib/base/mark.h"
#include "lib/replica/log_cache.h"
#include "lib/replica/log_marks.h"
#include "lib/replica/replica.h"

enum {
    REPLICA_OUTBOX =
        2 * RAFT_INFLIGHT_MAX, /* appends of the core to one peer, not on the wire yet */
    REPLICA_HELD = 32,         /* appends of one leader that came too early */
    REPLICA_DIGESTS = 8,       /* of each member */
    REPLICA_VERDICTS = 64,     /* kept until our flushes reach them */
    REPLICA_BATCH_MAX = 4096,  /* writes proposed in one step */
    REPLICA_LOW_TIMEOUTS = 20, /* between hand-overs because of a full disk, in election timeouts */
    REPLICA_SLOW_TIMEOUTS = 4, /* election timeouts that a write may take on a slow disk */
    /* In election timeouts. Two more members may be elected with the same tail and give it up. */
    REPLICA_ABSTAIN_TIMEOUTS = 12,
    REPLICA_MARKS = 64, /* in the bytes that are kept of the log */
};

/* An append as the core wants it; the replica cuts it into messages. */
struct replica_append {
    raft_term term;
    raft_index prev_index; /* moves on as slices are sent */
    raft_term prev_term;
    uint32_t left; /* entries still to send */
    raft_index commit;
    uint64_t round, sent_us;
};

struct replica_held {
    struct peer_message message;
    uint64_t context;
};

/* The digests that a node told last. */
struct replica_digests {
    struct peer_digest ring[REPLICA_DIGESTS];
    uint32_t next;
};

struct replica_peer {
    raft_id id;
    /* out */
    uint32_t outbox_head, outbox_count;
    raft_index outbox_end; /* last entry of the newest append taken in */
    uint64_t stream, seq;  /* of the last message sent */
    uint32_t wire;         /* appends on the wire, or with the peer … */
    uint32_t wire_now;     /* … of the present stream */
    raft_index sent_end;   /* last entry of the newest of them */
    uint64_t quiet_us;     /* since when none of them was answered */
    uint64_t question;     /* number of the empty one that asks whether they are there; 0: none */
    uint64_t burst_bytes;  /* payload sent since the last tick */
    uint64_t log_read;     /* id of the read under way for its head; 0: none */
    struct entry **slice;  /* what the read brought, by reference */
    size_t slice_count;
    /* in */
    raft_term in_term;
    raft_term tail_refused; /* the term in which we refused its inherited tail: see takes_tail */
    uint64_t in_stream, in_next;
    uint32_t held_count;
    bool held_used[REPLICA_HELD];
    uint64_t held_until_us; /* then, if nothing arrives any more, the core says what is missing */
    bool delivering;        /* stays what it is meanwhile */
    /* snapshot being sent: its index; 0: none */
    raft_index sending;
    uint64_t sending_from; /* marks.bytes when it began */
    struct replica_digests digests;
    enum peer_space space;
    enum peer_condition condition;
    raft_index starved_at;         /* what it has, while it has no room for more … */
    uint64_t starves_us, heard_us; /* … since when, and when it last said so */
    /* Of these, only what is in use is ever looked at. */
    struct replica_append outbox[REPLICA_OUTBOX];
    struct replica_held held[REPLICA_HELD];
};

RB_HEAD(replica_index_tree, replica_request);
RB_HEAD(replica_deadline_tree, replica_request);
TAILQ_HEAD(replica_list, replica_request);

/* Reads that wait to be asked for; LATER: the leader refused them, and nothing else is known
 * yet. */
enum replica_read_list { READS_BY_INDEX, READS_BY_READ_LEASE, READS_LATER, READ_LISTS };

/* Reads that share one ReadIndex request. */
struct replica_read_batch {
    uint64_t id, asked_us;
    raft_id leader; /* who was asked, in which term */
    raft_term term;
    bool read_lease;
    struct replica_list reads;
    TAILQ_ENTRY(replica_read_batch) link;
};
TAILQ_HEAD(replica_read_batches, replica_read_batch);

enum replica_install { INSTALL_NONE, INSTALL_DRAINING, INSTALL_SWITCHING };

struct replica {
    struct replica_options options;
    struct replica_io io;
    struct raft *raft;
    struct digest cluster_id;
    uint64_t wall_ms;
    uint64_t wake_us; /* the core's */
    enum raft_state seen_state;
    bool removed; /* of the core, after its last step */
    bool beyond;  /* the last heartbeat spoke of more than our log has */

    struct log_cache cache;
    uint32_t known_count, peer_count;
    raft_index checkpointed;                /* kv.db holds everything up to there */
    raft_index kept;                        /* replica_keep_log */
    uint32_t held_count;                    /* appends held back, of all peers */
    bool sends_left;                        /* a burst was cut short */
    raft_id peer_ids[RAFT_MEMBERS_MAX + 1]; /* of `peers`, which lie far apart */
    struct membership membership;           /* latest, with addresses */
    const struct member_address *newcomer;  /* of the change that the core is asked for */

    /* writes on their way to the disk */
    uint64_t persist_issued, persist_done;
    struct log_marks marks;    /* of all that was given to it */
    uint64_t persist_since_us; /* when the oldest outstanding one was issued, or the one before it
                                  ended */
    uint32_t slow_writes;      /* consecutive ones; see replica_note_write */
    uint64_t slow_ended_us;    /* when the last of them ended */
    uint64_t persist_probe;    /* number of the last write of replica_probe_disk */

    /* the state machine */
    raft_index handed, applied; /* entries handed out, and applied */
    raft_index told;            /* up to there, plain puts were answered */
    uint64_t handed_bytes;
    uint64_t apply_since_us; /* as persist_since_us */
    uint64_t apply_read;     /* log read under way for it; 0: none */
    uint64_t next_log_read;

    /* clients */
    struct replica_list write_batch; /* REPLICA_BATCHED */
    uint32_t write_batch_count;
    uint64_t step_us;    /* a leader that brakes proposes the next of them then … */
    uint64_t release_us; /* … and all when one has waited for half of its time */
    struct replica_list read_lists[READ_LISTS]; /* REPLICA_BATCHED */
    uint64_t later_us;                          /* when READS_LATER are asked for again */
    struct replica_read_batches read_batches;
    uint64_t next_read;
    struct replica_index_tree writes, reads; /* REPLICA_APPLYING, by (index, term) */
    struct replica_deadline_tree deadlines;
    uint64_t deadline_us; /* the first of them; UINT64_MAX: none */
    uint32_t pending_writes, pending_reads;
    uint64_t pending_bytes, pending_footprint;
    /* Leader: footprint of the writes of this term that were answered but are not applied yet. */
    uint64_t answered_footprint;
    /* Leader: the commit index at the last step, and since when entries have waited behind it. */
    raft_index commit_seen;
    uint64_t commit_waits_us; /* 0: none waits */

    /* cluster time: §6.3 of the dissertation, and design: never a wall clock */
    uint64_t cluster_time_ms;                  /* highest seen in the log */
    uint64_t cluster_base_ms, cluster_base_us; /* as of this leader's election */
    raft_index expiring; /* the last entry that expires sessions: no other before it is applied */

    /* How fresh this node is: when it asked for the last read index that it has handed out, and for
     * the next one that it waits for. */
    uint64_t fresh_us, fresh_next_us;
    raft_index fresh_next;

    bool stalled, shutting_down;
    bool withheld; /* the core was told of a stall: there is one, or this member abstains */
    uint64_t abstains_until_us;   /* it neither leads nor campaigns until then */
    uint64_t now_us;              /* of the last tick or turn */
    uint64_t space, delete_space; /* see replica_disk_space */
    raft_term tail_refused;       /* in which an inherited tail was last refused: see takes_tail */
    uint64_t low_due_us;          /* without room leadership is not handed over before */
    bool transfer_told;           /* see replica_transfer_told */
    uint64_t next_stream;
    uint64_t overlay_bytes;
    uint64_t
        flush_since_us; /* since when a flush has been awaited and none has ended; 0: none is */
    uint64_t overlay_since_us; /* when it last shrank, or was below its last quarter */

    struct replica_digests digests;               /* our own */
    struct peer_digest digest_last;               /* … the newest */
    struct peer_digest verdict;                   /* what a majority has */
    struct peer_digest awaited[REPLICA_VERDICTS]; /* … and had, ahead of our flushes */
    raft_index disputed;
    bool differs; /* a digest of ours is not the majority's */
    bool diverged, contradicted;

    enum replica_install install;
    uint64_t install_generation;
    struct snapshot_cut install_cut;

    struct replica_stats stats;

    /* Of these, so many are in use as known_count and peer_count say; the rest is never
     * looked at. */
    struct membership known[RAFT_CONFIGURATIONS_MAX]; /* of the core's configurations */
    struct replica_peer peers[RAFT_MEMBERS_MAX + 1];
};

/* replica.c */
/* Steps the core and carries the update out. `attached`: the entries of RAFT_PROPOSE (placed here)
 * or of an incoming append. */
int replica_step(struct replica *replica, struct raft_event *event, struct entry **attached,
                 size_t attached_count);
void replica_hand_out(struct replica *replica, uint64_t now_us);
void replica_check_stall(struct replica *replica, uint64_t now_us);

/* members.c */
void replica_note_members(struct replica *replica); /* latest configuration -> membership */
/* The membership of a configuration; nothing if the core does not have that. */
void replica_members_know(struct replica *replica, const struct membership *m);
void replica_members_only(struct replica *replica,
                          const struct membership *m); /* … of the only one */
/* Those among the entries that the core has just written. */
void replica_members_written(struct replica *replica, const struct raft_update *u,
                             struct entry **attached, size_t attached_count);
void replica_membership_of(struct replica *replica, const struct raft_configuration *configuration,
                           struct membership *out);

/* requests.c */
RB_PROTOTYPE(replica_index_tree, replica_request, by_index, replica_index_compare)
RB_PROTOTYPE(replica_deadline_tree, replica_request, by_deadline, replica_deadline_compare)
void replica_requests_init(struct replica *replica);
void replica_requests_free(struct replica *replica);
void replica_requests_turn(struct replica *replica, uint64_t now_us);
void replica_requests_expire(struct replica *replica, uint64_t now_us);
uint64_t replica_requests_wake_us(const struct replica *replica);
void replica_deadline_set(struct replica *replica, struct replica_request *r);
void replica_deadline_clear(struct replica *replica, struct replica_request *r);
/* The request leaves the replica; it must be in no list and no index any more. */
void replica_give_back(struct replica *replica, struct replica_request *r,
                       const struct replica_answer *a);
void replica_answer_error(struct replica *replica, struct replica_request *r, int code,
                          enum outcome outcome, const char *message);

/* reads.c */
void replica_reads_ask(struct replica *replica, enum replica_read_list list, uint64_t now_us);
void replica_read_fail(struct replica *replica, struct replica_request *r, int code,
                       const char *why);
void replica_reads_fail(struct replica *replica, struct replica_list *reads, int code);
void replica_read_result(struct replica *replica, const struct raft_read_result *result,
                         uint64_t now_us);
void replica_reads_ready(struct replica *replica, uint64_t now_us);

/* writes.c */
bool replica_overlay_nearly_full(const struct replica *replica); /* its last quarter is in use */
/* The memory of entries that no client waits for, beyond what the log cache may hold anyway. */
uint64_t replica_backlog(const struct replica *replica);
uint64_t replica_writes_wake_us(const struct replica *replica);
void replica_writes_propose(struct replica *replica,
                            uint64_t now_us); /* the batch, or what the brake lets go */
void replica_writes_refuse(struct replica *replica, struct replica_list *batch,
                           int code); /* not proposed */
void replica_writes_committed(struct replica *replica, raft_index up_to);
void replica_resolve(struct replica *replica, const struct replica_applied_entry *e);
void replica_writes_superseded(struct replica *replica,
                               raft_index up_to); /* a snapshot covers them: unknown */

/* peers.c */
struct replica_peer *replica_peer(struct replica *replica, raft_id id, bool make);
void replica_peer_entered(struct replica *replica, raft_id id); /* it has become a member */
void replica_append_out(struct replica *replica, const struct raft_message *m);
void replica_outboxes_clear(struct replica *replica);
void replica_pump(struct replica *replica, struct replica_peer *p);
void replica_peers_tick(struct replica *replica, uint64_t now_us);
uint64_t replica_peers_wake_us(const struct replica *replica);
void replica_peers_free(struct replica *replica);
bool replica_peer_log_read(struct replica *replica, uint64_t id, int code, struct entry **entries,
                           size_t count, uint64_t now_us);
void replica_held_deliver(struct replica *replica, uint64_t now_us); /* all appends held back */

/* snapshot.c */
void replica_install_continue(struct replica *replica);
raft_index replica_sending_floor(const struct replica *replica);

/* space.c */
bool replica_has_space(const struct replica *replica, size_t bytes, bool deletes);
/* This leader cannot commit its no-op, because the others lack the space for the entries before it. */
bool replica_tail_is_stuck(const struct replica *replica, uint64_t now_us);
/* Cuts off the entries of an append that have no room here. false: none of them has. */
bool replica_space_take(struct replica *replica, struct peer_message *m);
/* Leader: up to where, at most `end`, the log is of no use to who still lacks it, for want of room;
 * 0: there is nobody like that. */
raft_index replica_space_cut(const struct replica *replica, raft_index end);

/* health.c */
void replica_note_write(struct replica *replica, uint64_t now_us); /* one has ended */
uint64_t replica_write_limit_us(const struct replica *replica);    /* a longer write hangs */
bool replica_log_hangs(const struct replica *replica, uint64_t now_us);
bool replica_only_probes(const struct replica *replica); /* no other write is outstanding */
/* Whether this member's disk is a reason to transfer leadership to a sound member. */
bool replica_disk_unfit(const struct replica *replica, uint64_t now_us);
bool replica_flush_hangs(const struct replica *replica, uint64_t now_us);
void replica_note_commit(struct replica *replica,
                         uint64_t now_us); /* after each step of a leader */

/* digest.c */
void replica_digests_forget(struct replica *replica, uint64_t now_us);
/* Our state is not the cluster's: it is not read any more. */
void replica_mark_diverged(struct replica *replica, uint64_t now_us);

#endif

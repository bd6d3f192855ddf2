/*
 * The audit checks the behaviour of a replica. The simulator supplies all of a replica's inputs
 * and receives all of its outputs, so it can keep an independent record of the work that is
 * outstanding. That record is the ledger, and each action of the replica is checked against it.
 *
 * - audit.c: client requests, cluster time, the state machine, stalls and the disk
 * - audit_peers.c: appends in flight, refusals of peers' requests, and disk space
 * - audit_reservations.c: the disk space that is reserved for values that puts keep, and for indexes
 * - audit_auth.c: users and their rights (auth.h)
 * - audit_indexes.c: the steps that build and drop indexes (indexes.h)
 * - audit_log.c: log compaction, and which snapshots are accepted
 * - audit_health.c: memory use while nothing commits, and hung disks
 * - audit_digests.c: detection of diverged members
 */
#ifndef RAFTKV_SIM_AUDIT_H
#define RAFTKV_SIM_AUDIT_H

#include "lib/check/sim/sim.h"
#include "lib/replica/replica.h"

struct sim_node;
struct sim_op;
struct sim_record;
struct sim_exchange;

enum { AUDIT_COPIES = 3 }; /* copies of an entry on disk: log, WAL and kv.db */

struct ledger_reservation {
    uint64_t bytes;
    raft_index until; /* the last entry that has added to them */
};

struct ledger_peer {
    uint64_t wire_bytes;  /* the payload of the appends in flight */
    uint64_t empty_us;    /* when an append last began while none was in flight */
    uint64_t quickest_us; /* the shortest round trip of a heartbeat */
    uint64_t late_us; /* since when all heartbeats were late, so that appends may travel singly */
    /* unanswered appends to this peer: all, and those of the newest stream */
    uint32_t wire, in_stream;
    uint64_t stream, seq;
    uint64_t burst_bytes; /* bytes sent since the last tick */
    bool burst_was_full;  /* the burst limit had been reached at that tick */
    /* last index of the last append: as sent, and as the core requested */
    raft_index sent, decided;
    /* Since when no append has been answered, and the sequence number of the empty append that
     * was sent to ask why. */
    uint64_t quiet_us, question;
    bool flows; /* no append of the newest stream has failed */
    enum peer_space space;
    enum peer_condition condition;
    /* It has refused an append while it lacked space, and accepted none since. The pause that may follow ends
     * with the first tick from `pause_end_us` on, which is then 0. */
    bool refuses;
    uint64_t pause_end_us;
    bool was_held; /* before its last reply, its condition or a refusal could hold entries back */
    /* The time of the peer's last reply. The end of a snapshot is no reply, because it does not
     * report the space. */
    uint64_t replied_us;
    uint64_t starves_us; /* since when it has replied, but lacked disk space and accepted nothing */

    struct peer_digest digest;
};

/* The record of one replica, from its start to its end. Times are by the node's clock. */
struct ledger {
    uint32_t writes, reads; /* pending client requests */
    uint64_t write_bytes, write_footprint;
    bool stopping;
    uint64_t wall_ms, wall_read_us; /* the last reading of the wall clock, and its own clock then */
    uint64_t time_ms; /* the highest cluster time of the entries that it has applied */
    /* When it became leader, its cluster time then, and the highest cluster time of any node
     * then. */
    uint64_t led_us, led_ms, led_max_ms;
    /* For how long the leader's cluster time may have stood still in that term, and from when it
     * may do so next. */
    uint64_t stood_us, stands_us;
    raft_index commit;
    /* Since when entries have waited for `commit` to grow, or UINT64_MAX. */
    uint64_t commit_waits_us;

    raft_index applied, checkpointed;
    raft_index large_applying; /* the last entry with a delete limit that was handed over */
    uint64_t handed_bytes, apply_us, write_buffer_bytes, written_bytes;
    uint64_t write_buffer_us;          /* when the write buffer last shrank or was under 75% full */
    uint64_t own_bytes, own_footprint; /* size of the unapplied commands of its term as leader */
    uint64_t largest_bytes;            /* size of the largest entry that it wrote as leader */
    bool has_leases;                   /* as of `applied` */
    bool overdrawn; /* it has accepted a renewal beyond the limits of other writes */
    bool truncated, members_changed;
    raft_index index_step; /* the last step of an index that it has proposed in its term */
    uint64_t index_step_us;
    /* Its last transfer to the preferred zone: the time, the applied index, and the failures before it. */
    uint64_t zone_clock_us;
    raft_index zone_index;
    uint32_t zone_tries;
    /* The node's last index is noted once in each election timeout. These are the time of the
     * latest note, and the latest two indexes. */
    uint64_t noted_us;
    raft_index noted_index, former_index;
    uint64_t uncommitted_us; /* when the node last led with entries that were not committed */

    uint64_t space, delete_space, handed_over_us;
    struct ledger_reservation reservation;
    /* the last term in which it was offered an inherited tail while short of space */
    raft_term tail_term;
    /* end of its abstention from elections after it gave up an inherited tail */
    uint64_t abstains_until_us;
    bool lack_heard;  /* some peer has reported a lack of disk space */
    uint64_t arrives; /* context of the request that is being delivered to it */
    bool at_once;     /* the core's current step handles that request */
    bool beyond;      /* the last heartbeat's commit index was beyond its log */
    uint32_t held;    /* appends that it accepted and has not passed to the core */
    uint32_t left;    /* set of nodes that have dropped out of its configuration */
    struct ledger_peer peers[SIM_NODES_MAX + 1];

    bool diverged;          /* it produces wrong digests */
    raft_index wrong_since; /* index of its first wrong digest; 0: none yet */
    struct peer_digest digest;
    raft_index untold;  /* index of the last digest that the simulator withheld from it */
    raft_index verdict; /* the highest index at which it knows the majority's digest */
};

/* audit.c */
void audit_start(struct sim_node *n);
void audit_step(struct sim_node *n, const struct raft_event *event, const struct raft_update *u);
void audit_rest(struct sim_node *n); /* called between two calls into the replica */
void audit_route(struct sim_node *n, size_t bytes, enum command_need need, bool forwarded,
                 enum replica_route route, const struct replica_answer *a);
/* `refusal` is NULL if replica_admits has admitted the write. */
void audit_admission(struct sim_node *n, const struct sim_record *r, const struct command *c,
                     const struct replica_answer *refusal);
void audit_standstill(struct sim_node *n);                    /* after each call of the replica */
void audit_time(struct sim_node *n, const struct command *c); /* a leader has stamped a command */
void audit_command(struct sim_node *n, struct sim_op *op, const struct command *c);
void audit_answer(struct sim_node *n, const struct sim_op *op, const struct replica_answer *a);
/* the read goes to the state machine */
void audit_read(struct sim_node *n, const struct sim_op *op);
void audit_read_served(struct sim_node *n, const struct sim_op *op);
void audit_handed(struct sim_node *n, struct entry **entries, size_t count);
void audit_applied(struct sim_node *n, const struct replica_applied_entry *results, size_t count);

/* audit_peers.c */
void audit_sent(struct sim_node *n, const struct peer_message *m);
void audit_settled(struct sim_node *n, const struct sim_exchange *x, bool replied);
/* Calls replica_peer_failed and checks the result. */
void audit_failed(struct sim_node *n, const struct peer_request_info *asked);
int audit_request(struct sim_node *n, struct peer_message *m, uint64_t context,
                  /* Calls replica_peer_request and checks the result. */
                  raft_index *stranger);
void audit_message(struct sim_node *n, const struct raft_message *m); /* the core has handled it */
void audit_ticked(struct sim_node *n);
void audit_wire(const struct sim_node *n);
void audit_held(const struct sim_node *n, const struct replica_admission *admission);
void audit_write(struct sim_node *n, const struct replica_write *w);
/* Calls replica_disk_space and checks the result. */
void audit_space(struct sim_node *n, uint64_t space, uint64_t deletes);
/* Whether too many members lack disk space to form a majority. With `for_certain`, members whose
 * status is doubtful are assumed to have space; otherwise silent members are assumed to lack it. */
bool audit_others_lack_space(const struct sim_node *n, bool deletes, bool for_certain);

/* audit_reservations.c */
struct ledger_reservation audit_reservation_of_append(const struct sim_node *n,
                                                      const struct peer_message *m);
void audit_reservation_add(struct ledger_reservation *sum, struct ledger_reservation more);
void audit_reservations_release(struct sim_node *n);
/* Whether the reservations may leave no space for so many more bytes. */
bool audit_reservations_fill(const struct sim_node *n, uint64_t bytes, bool deletes);
/* The leader has admitted the write, or has refused it for lack of space. */
void audit_reservation_of_write(struct sim_node *n, const struct command *c, bool refused);

/* audit_log.c */
void audit_cut(const struct sim_node *n, raft_index index);
/* Calls replica_checkpointed and checks the result. */
void audit_checkpointed(struct sim_node *n, raft_index index);
void audit_offer(const struct sim_node *n, raft_term term, raft_index index, int code);
void audit_install(struct sim_node *n, raft_index index);

/* audit_health.c */
void audit_write_buffer(struct sim_node *n, uint64_t bytes);
/* When the oldest pending write will count as hung. */
uint64_t audit_write_due_us(const struct sim_node *n);
bool audit_log_hangs(const struct sim_node *n);
bool audit_disk_unfit(const struct sim_node *n);
bool audit_flush_hangs(const struct sim_node *n);
/* Checks the condition that the node reports in a reply. */
void audit_condition(const struct sim_node *n, enum peer_condition told);
void audit_own_written(struct sim_node *n, const struct entry *e);
void audit_own_applied(struct sim_node *n, const struct replica_applied_entry *e);
/* Whether the write buffer is so full that no entry may be applied. */
bool audit_buffer_full(const struct sim_node *n);
uint64_t audit_pending_max(const struct sim_node *n); /* the limit on pending bytes */
/* An upper bound on the backlog of unapplied writes that a leader may count against its limits. */
uint64_t audit_backlog(const struct sim_node *n);

/* audit_digests.c */
/* Calls replica_flushed and checks the result. */
void audit_flushed(struct sim_node *n, raft_index index);
/* Calls replica_digest_heard and checks the result. */
void audit_digest_told(struct sim_node *n, const struct sim_exchange *x);
void audit_verdict_sent(const struct sim_node *n, const struct peer_digest *d);
void audit_verdict_heard(struct sim_node *n, raft_index index);

#endif

/*
 * The audit of a replica. The simulator is everything around it, so it knows what the replica was
 * given and has not given back. That is the ledger; what the replica does is held against it.
 *
 * - audit.c: clients' requests, the cluster's time, the state machine, stalls, the disk
 * - audit_peers.c: appends on the wire, refusals, room
 * - audit_log.c: where the log is cut, which snapshots are taken in
 * - audit_health.c: memory while nothing commits, disks that hang
 * - audit_digests.c: who is diverged
 */
#ifndef RAFTKV_SIM_AUDIT_H
#define RAFTKV_SIM_AUDIT_H

#include "lib/replica/replica.h"
#include "lib/sim/sim.h"

struct sim_node;
struct sim_op;
struct sim_exchange;

struct ledger_peer {
    uint32_t wire, in_stream; /* appends to it without an answer; those of the newest stream */
    uint64_t stream, seq;
    uint64_t burst_bytes;        /* sent since the last tick … */
    bool burst_was_full;         /* … which ended a full burst */
    raft_index sent, decided;    /* where the last append ends, on the wire and of the core */
    uint64_t quiet_us, question; /* since when none is answered; the empty one that asks for them */
    bool flows;                  /* nothing of that stream has failed */
    enum peer_space space;
    enum peer_condition condition;
    bool log_hung;       /* before its last reply */
    uint64_t starves_us; /* since when it answers, has no room and takes nothing */

    struct peer_digest digest;
};

/* Of one life of a node; times are those of its clock. */
struct ledger {
    uint32_t writes, reads; /* of clients */
    uint64_t write_bytes, write_footprint;
    bool stopping;
    uint64_t wall_ms;
    uint64_t time_ms;                    /* of the cluster: it knows of so much */
    uint64_t led_us, led_ms, led_max_ms; /* when it began to lead; that time then, and any node's */
    raft_index command;                  /* the last entry with a command that it wrote */

    raft_index applied, checkpointed;
    uint64_t handed_bytes, apply_us, overlay_bytes, written_bytes;
    uint64_t overlay_us;               /* when it last shrank, or was below its last quarter */
    uint64_t own_bytes, own_footprint; /* of the commands of its term that are not applied */
    uint64_t largest_bytes;            /* of any entry that it wrote */
    bool truncated, members_changed;

    uint64_t space, delete_space, handed_over_us;
    raft_term tail_term; /* in which it was last offered an inherited tail while short of space */
    uint64_t abstains_until_us; /* after it gave up an inherited tail */
    bool lack_heard;            /* a peer had no room */
    uint64_t arrives;           /* context of the request that it is being given */
    bool at_once;               /* … and the core's step is of that */
    bool beyond;                /* the last heartbeat spoke of more than its log has */
    uint32_t held;              /* appends that it took, and the core has not seen */
    uint32_t left;              /* bits by id: were members, and then not */
    struct ledger_peer peers[SIM_NODES_MAX + 1];

    bool diverged;          /* its digests are wrong … */
    raft_index wrong_since; /* … from here on; 0: it has made none yet */
    struct peer_digest digest;
    raft_index untold;  /* the last digest that was kept from it */
    raft_index verdict; /* the newest index of which it knows what a majority has */
};

/* audit.c */
void audit_start(struct sim_node *n);
void audit_step(struct sim_node *n, const struct raft_event *event, const struct raft_update *u);
void audit_rest(struct sim_node *n); /* between two calls of the replica */
void audit_route(struct sim_node *n, size_t bytes, bool deletes, bool forwarded,
                 enum replica_route route, const struct replica_answer *a);
void audit_command(struct sim_node *n, struct sim_op *op, const struct command *c);
void audit_answer(struct sim_node *n, const struct sim_op *op, const struct replica_answer *a);
void audit_read(struct sim_node *n, const struct sim_op *op); /* goes to the state machine */
void audit_read_served(struct sim_node *n, const struct sim_op *op);
void audit_handed(struct sim_node *n, struct entry **entries, size_t count);
void audit_applied(struct sim_node *n, const struct replica_applied_entry *results, size_t count);

/* audit_peers.c */
void audit_sent(struct sim_node *n, const struct peer_message *m);
void audit_settled(struct sim_node *n, const struct sim_exchange *x, bool replied);
void audit_failed(struct sim_node *n, const struct peer_asked *asked); /* replica_peer_failed */
int audit_request(struct sim_node *n, struct peer_message *m, uint64_t context,
                  raft_index *stranger);                              /* replica_peer_request */
void audit_message(struct sim_node *n, const struct raft_message *m); /* the core has seen it */
void audit_ticked(struct sim_node *n);
void audit_wire(const struct sim_node *n);
void audit_write(struct sim_node *n, const struct replica_write *w);
void audit_space(struct sim_node *n, uint64_t space, uint64_t deletes); /* replica_disk_space */
/* Whether too many members lack room: for certain, or as far as the leader can tell. */
bool audit_others_lack_space(const struct sim_node *n, bool deletes, bool for_certain);

/* audit_log.c */
void audit_cut(const struct sim_node *n, raft_index index);
void audit_checkpointed(struct sim_node *n, raft_index index); /* replica_checkpointed */
void audit_offer(const struct sim_node *n, raft_term term, raft_index index, int code);
void audit_install(struct sim_node *n, raft_index index);

/* audit_health.c */
void audit_overlay(struct sim_node *n, uint64_t bytes);
uint64_t audit_write_due_us(const struct sim_node *n); /* the oldest write hangs after that */
bool audit_log_hangs(const struct sim_node *n);
bool audit_disk_unfit(const struct sim_node *n);
bool audit_flush_hangs(const struct sim_node *n);
void audit_condition(const struct sim_node *n, enum peer_condition told); /* in a reply */
void audit_own_written(struct sim_node *n, const struct entry *e);
void audit_own_applied(struct sim_node *n, const struct replica_applied_entry *e);
uint64_t audit_backlog(const struct sim_node *n); /* what a leader may count as that, at most */

/* audit_digests.c */
void audit_flushed(struct sim_node *n, raft_index index);                 /* replica_flushed */
void audit_digest_told(struct sim_node *n, const struct sim_exchange *x); /* replica_digest_heard */
void audit_verdict_sent(const struct sim_node *n, const struct peer_digest *d);
void audit_verdict_heard(struct sim_node *n, raft_index index);

#endif

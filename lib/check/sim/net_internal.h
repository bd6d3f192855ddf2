/* The simulated network: exchanges, lines, snapshots in flight, and addresses. */
#ifndef RAFTKV_SIM_NET_INTERNAL_H
#define RAFTKV_SIM_NET_INTERNAL_H

#include "lib/check/sim/base_map.h"
#include "lib/check/sim/events_internal.h"
#include "lib/replica/replica.h"

/* ---- a request to a peer, and its reply ---- */

struct sim_exchange {
    uint64_t generation; /* 0: the slot is free */
    raft_id from, to;
    uint64_t from_life, to_life;
    enum raft_message_type type;
    struct peer_request_info asked;
    bool settled;        /* the sender has received the reply or a failure */
    bool waiting;        /* the receiver has not replied yet */
    uint32_t events;     /* queued events that refer to this exchange */
    bool double_;        /* a duplicate delivery, whose reply is discarded */
    raft_index stranger; /* for SIM_FAILED: index of the configuration that excludes the sender */
    uint64_t bytes;      /* size of its entries, in runs that model sizes */
    uint64_t give_up_us; /* of a request that has been transmitted, or 0 */
    bool on_line;        /* it is being transmitted; only then are the next four fields valid */
    uint32_t line_next;  /* the exchange that finishes next on the line, + 1 */
    uint64_t served_at;  /* it finishes when the line's `served` reaches this value */
    uint64_t latency_us, entered_us;
    struct peer_message request;
    struct raft_message reply;
    enum peer_space space;     /* disk space that the replying node reports */
    struct peer_digest digest; /* state digest that the replying node reports */
    enum peer_condition condition;
    uint64_t arrived_us; /* by the receiver's clock */
    uint32_t next_free;
    struct peer_troubles troubles; /* carried by a heartbeat */
};

struct sim_timeout {
    uint64_t at_us, generation;
    uint32_t exchange;
};

/* A line: a link with limited bandwidth from one node to another (bandwidth.c). */
struct sim_line {
    uint32_t count, first; /* exchanges that share the line; the first to finish, + 1 */
    uint64_t served;       /* cumulative share of each exchange, in thousandths of a byte */
    uint64_t at_us;        /* when `served` was last updated */
    uint64_t generation;   /* generation of the pending SIM_LINE event */
    uint64_t moved_us;     /* when a part of an append was last delivered */
    /* Appends before this exchange's generation wait for no other, because it has been answered or has begun a stream. */
    uint64_t overtaken;
    uint64_t sent; /* bytes sent since the counter was reset */
};

/* ---- snapshots in flight ---- */

struct sim_copy {
    uint32_t references;
    struct base_map *map;
    struct snapshot_cut cut;
};

struct sim_transfer {
    uint64_t generation; /* 0: the slot is free */
    raft_id from, to;
    uint64_t from_life;
    raft_term term;
    /* the index that the snapshot must reach; the log is needed from `kept` on */
    raft_index wanted, kept;
    uint64_t written_bytes; /* the sender's ledger.written_bytes when the transfer began */
    struct sim_copy *copy;
    bool ok;
};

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
bool sim_net_is_cut(const struct sim *s, raft_id from, raft_id to);
void sim_net_crash(struct sim_node *n);
void sim_net_free(struct sim *s);
/* These compute a message's arrival time, and return false if it is lost. sim_net_latency also
 * requires that the sender has the receiver's current address. sim_net_link needs no address,
 * like a reply on an open connection. */
bool sim_net_latency(struct sim *s, raft_id from, raft_id to, uint64_t *at_us);
bool sim_net_link(struct sim *s, raft_id from, raft_id to, uint64_t *at_us);

/* hello.c */
struct member_address sim_address(raft_id id, uint32_t port);
uint32_t sim_port_of(const char *url);
/* Whether `from` has the current address of `to`. */
bool sim_finds(const struct sim *s, raft_id from, raft_id to);
void sim_hello_event(struct sim *s, const struct sim_event *e);
void sim_hellos_free(struct sim *s);
void sim_discovery_start(struct sim_node *n);
void sim_discovery_end(struct sim_node *n);
void sim_discovery_poll(struct sim_node *n);
void sim_discovery_iterate(struct sim_node *n);

/* address_changes.c */
bool sim_may_change_address(const struct sim_node *n);
void sim_change_address(struct sim_node *n); /* the node must be down, or be killed at once */
bool sim_addresses_logged(const struct sim *s, const struct membership *m);
/* Ensures that members can find each other. Returns the set of nodes that must stay up for this. */
uint32_t sim_address_changes_end(struct sim *s);
void sim_relocation(struct sim *s);

/* bandwidth.c */
uint64_t sim_entry_bytes(const struct sim *s, const struct entry *e);
uint64_t sim_append_bytes(const struct sim *s, const struct peer_message *m);
struct sim_line *sim_line(struct sim *s, raft_id from, raft_id to);
uint64_t sim_bandwidth_queue_us(struct sim *s, raft_id from, raft_id to); /* of a small request */
void sim_bandwidth_enter(struct sim *s, struct sim_exchange *x, uint64_t latency_us);
void sim_bandwidth_leave(struct sim *s, struct sim_exchange *x);
void sim_bandwidth_event(struct sim *s, const struct sim_event *e);

#endif

/* The simulator's limits, and the events that it orders by virtual time. */
#ifndef RAFTKV_SIM_EVENTS_INTERNAL_H
#define RAFTKV_SIM_EVENTS_INTERNAL_H

#include "lib/check/sim/plan.h"
#include "lib/check/sim/sim.h"

enum {
    SIM_START_US = 10000000,         /* global time at the start of a run */
    SIM_PEER_TIMEOUT_US = 2000000,   /* timeout for a peer's reply */
    SIM_BATCH_MAX = 1024,            /* maximum writes in one transaction */
    SIM_OPS = 512,                   /* maximum ops in flight */
    SIM_PROBE = SIM_CLIENTS_MAX + 1, /* number of the extra client that probes single nodes */
    SIM_SESSIONS = 100000,
    SIM_SESSION_MS = 40000,  /* a session TTL longer than any request can be delayed */
    SIM_STANDSTILL = 200000, /* events at one instant that count as a livelock */
    SIM_SNAPSHOT_TIMEOUT_US = 8000000,
    SIM_NEVER_US = 2000000000, /* longer than any phase of a run */
    SIM_ADMIN_JOBS = 64,
    SIM_AUTH_BYTES = 1 << 30, /* limit on the output of state_auth_changes */
    SIM_NUMBER_BITS = 28,     /* bits for an event's number; the rest hold 19 hours of time */
    SIM_LEAF_BITS = 4,
    SIM_LEAVES = 1 << SIM_LEAF_BITS, /* all node ids are less than this */
};
static_assert((int)SIM_NODES_MAX < (int)SIM_LEAVES, "each node has a leaf");

enum sim_event_kind {
    SIM_REQUEST, /* a request arrives; index names an exchange */
    SIM_REPLY,
    SIM_FAILED,
    SIM_HELLO, /* a hello arrives; index names a hello */
    SIM_HELLO_ANSWER,
    SIM_HELLO_FAILED,
    SIM_LINE,   /* a link finishes transmitting a message; index names a line */
    SIM_COPIED, /* a snapshot has been copied; index names a transfer */
    SIM_ARRIVED,
    SIM_SENT,      /* the receiver's answer to a snapshot arrives, or the sender times out */
    SIM_CALL,      /* a client's op arrives at a node; index names the op */
    SIM_FORWARDED, /* a forwarded op arrives at the leader */
    SIM_PASSED_ON, /* the leader's answer arrives at the forwarding node */
    SIM_ANSWER,    /* an answer arrives at the client */
    SIM_CLIENT,    /* a client starts its next op, or times out */
    SIM_FAULT,     /* a fault begins */
    SIM_FAULT_END,
    SIM_ADMIN,
    SIM_RESTART,
    SIM_ROLLBACK, /* a member's disk is copied or rolled back */
    SIM_BACKUP,
    SIM_STRAY,
    SIM_WATCH, /* a watcher reads; index names it */
    SIM_SEEK,  /* a seeker reads; index names it */
    SIM_RIVAL, /* a new leader is cut off */
};

struct sim_event {
    uint64_t order; /* the time, with the creation number in the lowest bits */
    enum sim_event_kind kind;
    uint32_t index;      /* the exchange, line, op, client, fault or node concerned */
    uint64_t generation; /* that object's generation or life; the event is stale if it differs */
};

struct sim_queue {
    struct sim_event *events; /* sorted, in positions first to end - 1 */
    size_t first, end, space;
};

struct sim;
struct sim_node;
struct sim_op;

#endif

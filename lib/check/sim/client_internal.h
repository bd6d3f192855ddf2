/* The simulated clients, and the way of their requests through a node. */
#ifndef RAFTKV_SIM_CLIENT_INTERNAL_H
#define RAFTKV_SIM_CLIENT_INTERNAL_H

#include "lib/check/sim/events_internal.h"
#include "lib/check/sim/oracle/model.h"
#include "lib/policy/forwarder.h"
#include "lib/policy/read_cache.h"
#include "lib/replica/replica.h"

/* The state of a write that its node has given to the forwarder. */
struct sim_forwarding {
    struct forward_item item;
    bool in_flight;
    uint64_t attempt;             /* the generation of the op whose reply is awaited; 0: none */
    uint64_t until_us;            /* the attempt ends then, by the node's clock */
    struct forward_result result; /* the attempt's result unless a reply arrives first */
    bool ever_sent;
    uint32_t unrefused; /* attempts that may reach a leader and have not been refused */
};

/* One attempt to carry out a client's request. `replica` is the first field and all ops are in
 * one array, because the replica breaks ties between requests by address and runs must be
 * reproducible. */
struct sim_op {
    struct replica_request replica;
    uint64_t generation; /* 0: the slot is free */
    uint64_t record;
    uint64_t made_us;
    uint32_t next_free;
    raft_id at;            /* the node that holds the op, or held it last */
    raft_id forwarder;     /* the node that forwarded this op; 0 if a client sent it */
    struct sim_op *origin; /* the client's op that this one forwards; it may have ended */
    struct sim_forwarding forwarding;
    uint64_t timeout_us;
    bool held; /* the replica or state machine of node `at` holds it */
    struct replica_answer answer;
    uint64_t bytes, weight;  /* size and weight of a write's entry */
    raft_index evaluated_at; /* index at which a read was evaluated */
    uint64_t called_us;      /* when it arrived at its node */
    /* at a read's arrival: the cluster's commit index, and that node's last index */
    raft_index commit, last;
    /* what the reply to a forwarded op reports of its sender; the index is 0 if it reports nothing */
    raft_index reported_commit;
    raft_term reported_term;
};

struct sim_client {
    uint32_t number;
    uint32_t session; /* its number in the model; 0: none yet */
    struct identity who;
    bool denied; /* its last write was not allowed */
    uint64_t seq;
    bool known;             /* a write of this session has been answered */
    uint64_t record;        /* the current request; 0: idle */
    uint64_t op_generation; /* generation of the op that it waits for; 0: none */
    kv_version seen;        /* the highest version that it was told */
    uint32_t tries;
    bool doubt;          /* an earlier attempt may have been applied */
    raft_id node;        /* the node to ask; 0: the last one gave no answer */
    raft_id asked;       /* the node asked last, whether or not it answered */
    uint64_t turn;       /* incremented to invalidate older SIM_CLIENT events */
    uint32_t unanswered; /* consecutive unanswered requests while progress is checked */
    raft_id only;        /* SIM_PROBE: the only node that it asks, until it is served */
    bool reads;          /* SIM_PROBE: whether it reads or writes */
};

/* client.c */
void sim_clients_make(struct sim *s);
void sim_client_event(struct sim *s, const struct sim_event *e);
void sim_client_answer(void *self, struct replica_request *r, const struct replica_answer *a);
void sim_client_read_done(struct sim_node *n, struct sim_op *op);
void sim_client_lost(struct sim_node *n, struct sim_op *op); /* the op's node has died */
void sim_client_wake(struct sim *s, struct sim_client *c, uint64_t at_us);
bool sim_clients_idle(const struct sim *s);
/* Starts an extra client that sends one request to this node only, and retries until it is
 * served. */
void sim_probe(struct sim *s, raft_id node, bool reads);
bool sim_probe_served(struct sim *s);
void sim_probe_end(struct sim *s);     /* stops that client, served or not */
void sim_clients_go_on(struct sim *s); /* wakes the idle clients after a quiet period */
struct sim_op *sim_op_of(struct sim *s, uint32_t index, uint64_t generation);
struct sim_op *sim_op_new(struct sim *s); /* NULL if all are in use */
void sim_op_free(struct sim *s, struct sim_op *op);
void sim_op_later(struct sim *s, const struct sim_op *op, enum sim_event_kind kind, uint64_t at_us);
void sim_client_forwarded(struct sim_node *n, struct sim_op *op); /* the forwarder has answered */

/* requests.c */
void sim_request_draw(struct sim *s, struct sim_client *c, struct sim_record *r, bool reads);

/* forward.c */
void sim_forward_start(struct sim_node *n);
void sim_forward_stop(struct sim_node *n); /* call after the replica has been freed */
void sim_forward_submit(struct sim_node *n, struct sim_op *write, size_t bytes);
void sim_forward_use_report(struct sim_node *n); /* causes RAFT_COMMITTED */
void sim_forward_poll(struct sim_node *n);
void sim_forward_timer(struct sim_node *n);
/* The attempt's target has answered it or, if `broken`, has dropped the connection. */
void sim_forward_reply(struct sim *s, struct sim_op *attempt, bool broken);
void sim_forward_replied(struct sim *s, struct sim_op *attempt); /* the reply arrives */

/* cache.c */
void sim_cache_open(struct sim_node *n); /* at a start, and after a snapshot is installed */
void sim_cache_close(struct sim_node *n);
bool sim_cache_find(struct sim_node *n, struct sim_op *op);
void sim_cache_keep(struct sim_node *n, const struct sim_op *op);

#endif

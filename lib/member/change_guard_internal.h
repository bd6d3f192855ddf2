/*
 * Refuses membership changes that would leave the cluster without a working majority.
 *
 * A configuration takes effect when it is appended and cannot be withdrawn (§4.1), so a change
 * whose old or new voters lack a majority stops the cluster until the missing members return.
 * Everything here runs on the leader's event loop.
 */
#ifndef RAFTKV_MEMBER_CHANGE_GUARD_INTERNAL_H
#define RAFTKV_MEMBER_CHANGE_GUARD_INTERNAL_H

#include "lib/member/member_internal.h"

/* A membership change that a client has asked for. */
struct change_order {
    struct api_call *call;
    struct raft_change change;
    struct member_address address; /* the node that is added; its id is 0 if there is none */
    uint64_t deadline_us;
    bool automatic; /* a node has asked for it, and no operator */
    bool force;     /* the change is made without the check */
    /* Makes the change and answers the request. */
    void (*apply)(struct member *me, const struct change_order *order);
};

/* Calls order->apply, at once or in a later loop iteration, or else answers the request with the
 * reason for the refusal. The order is copied. */
void change_guard_submit(struct member *me, const struct change_order *order);
/* Decides the waiting orders. Called once in each loop iteration, before replica_iterate(). */
void change_guard_iterate(struct member *me, uint64_t now_us);
/* Refuses the orders that are still waiting when the node stops. */
void change_guard_stop(struct member *me);

#endif

/*
 * Executes the plan of a strike (strike_plan.h) on the two clusters of a hand-over, which another thread
 * drives meanwhile.
 *
 * Steps follow each other too quickly for polling. One node, the trigger, is therefore given a crash point at the
 * step, and its exit is the signal to act. The trigger is the leader if that is to be killed, and otherwise a follower.
 *
 * These functions block, and must be called by the thread that owns the fleet. A node that does not recover is
 * reported with fleet_fail.
 */
#ifndef RAFTKV_RUN_STRIKE_H
#define RAFTKV_RUN_STRIKE_H

#include "lib/check/run/observer.h"
#include "lib/check/run/strike_plan.h"

/* The caller sets the first four fields, and zeroes the others. */
struct strike {
    struct strike_plan plan;
    struct fleet *fleet;
    struct observer *const *observers; /* of all sites */
    unsigned sites[STRIKE_SIDES];
    struct observer_view leaders[STRIKE_SIDES]; /* just before the strike */
    struct fleet_member *trigger;               /* NULL for a random moment */
    uint32_t slowed;                            /* a bit for each node whose disk was slowed */
};

/* Waits until both sides have a leader, and prepares the trigger. Returns false if the run must end. */
bool strike_arm(struct strike *s);
/* Returns true at the planned moment, and false if the hand-over has `ended` or stalls before it. */
bool strike_await(struct strike *s, const atomic_bool *ended);
/* Kills and pauses nodes, and waits until their clusters have new leaders. */
void strike_execute(struct strike *s);
/* Undoes strike_arm and strike_execute, and waits until all nodes are ready. */
void strike_heal(struct strike *s);

const char *strike_moment_name(const struct strike *s); /* that of the step, or "random" */
void strike_describe(const struct strike *s, char *out, size_t bytes);

#endif

/*
 * A hand-over is a move of a range or a switch of a mirror, and a strike is the fault that is aimed at one
 * hand-over. Its plan says when it happens, and what it does to each side. Plans depend only on a seed and on
 * their number; strike.h executes them.
 */
#ifndef RAFTKV_RUN_STRIKE_PLAN_H
#define RAFTKV_RUN_STRIKE_PLAN_H

#include <stdint.h>

enum {
    STRIKE_ELECTION_TIMEOUT_MS = 150, /* of the nodes */
    STRIKE_NODES_MIN = 3,             /* each side must be able to replace its leader */
};

/* The target of a switch is the standby. */
enum strike_side { STRIKE_SOURCE, STRIKE_TARGET, STRIKE_SIDES };
extern const char *const strike_side_names[STRIKE_SIDES];

enum strike_action {
    STRIKE_SPARE,
    STRIKE_KILL,  /* the leader */
    STRIKE_PAUSE, /* the leader */
    STRIKE_KILL_ALL,
    STRIKE_ACTIONS
};

struct strike_plan {
    /* The moment is when `side` passes the crash point `point` with a step of this kind. If `step` is 0, it is
     * `delay_ms` after the beginning of the hand-over. */
    unsigned step; /* enum shard_step_kind, or enum mirror_step_kind */
    enum strike_side side;
    const char *point;
    uint32_t delay_ms;
    bool cancels; /* the step occurs only if the move is cancelled */

    enum strike_action actions[STRIKE_SIDES]; /* at most one side is spared */
    uint32_t outage_ms;                       /* no node is restarted for this long */
    /* This side is restarted last, and has slow disks, so that its new leader hears from the other side before
     * it has applied its own log. It is never the spared one. */
    enum strike_side late;
    uint32_t linger_ms; /* the time between the elections and the return of the former leaders */
};

/* Plans with consecutive numbers aim at the steps in turn. */
struct strike_plan strike_plan_draw(bool sharded, uint64_t seed, uint32_t number);

#endif

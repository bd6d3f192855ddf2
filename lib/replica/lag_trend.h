/*
 * Tells a follower that gains on its leader from one that does not. The measure is the delay from its request for a read
 * index until it has reached that index. A member that catches up needs less time for each one than for the one before.
 */
#ifndef RAFTKV_REPLICA_LAG_TREND_H
#define RAFTKV_REPLICA_LAG_TREND_H

#include <stdint.h>

/* The trend of one follower. A zeroed struct describes a member that keeps up. */
struct lag_trend {
    uint64_t noted_us, delay_us; /* the delay with which a later one is compared */
    bool falls_behind;
};

void lag_trend_note(struct lag_trend *t, uint64_t delay_us, uint64_t now_us);

struct replica;
bool replica_falls_behind(const struct replica *replica); /* by its trend; never as leader */

#endif

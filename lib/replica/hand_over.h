/* What a replica contributes to the timings of its cluster, and how it learns them. */
#ifndef RAFTKV_REPLICA_HAND_OVER_H
#define RAFTKV_REPLICA_HAND_OVER_H

#include "lib/replica/leadership.h"
#include "lib/replica/replica.h"

/* The owner keeps the table up to date, and it must outlive the replica. Without one, the table is empty. */
void replica_set_timings(struct replica *replica, const struct timing_table *timings);
const struct timing_table *replica_timings(const struct replica *replica);

/* Returns the time of a write of the log: the shorter of the last two, or that of the present one so far. */
uint64_t replica_sync_us(const struct replica *replica, uint64_t now_us);
/* Reports when a sync of the log's files last ended. One write may have to wait for many. */
void replica_log_moved(struct replica *replica, uint64_t at_us);
bool replica_rests(const struct replica *replica, uint64_t now_us);
/* Reports when bytes of an entry last reached another member. */
void replica_entries_moved(struct replica *replica, uint64_t at_us);
/* Returns for how long this leader's entries have waited, while none has committed and none of their bytes has moved. */
uint64_t replica_stuck_us(const struct replica *replica, uint64_t now_us);
/* Returns why this member last abstained, or no reason if that was for the lack of disk space. */
enum leadership_reason replica_abstains_for(const struct replica *replica);

/* ---- lag (reads.c) ---- */

/* Requests a read index if no client has done so lately. Call it in each loop iteration. */
void replica_probe_read(struct replica *replica, uint64_t now_us);
/* Returns by how much the last proof that this member can serve a linearizable read is overdue. It is TIMING_NEVER until the
 * member has applied a read index that it has obtained since its start. */
uint64_t replica_lag_us(const struct replica *replica, uint64_t now_us);
/* A leader whose read indexes are confirmed does not count as lagging while it applies, or load could make all members unready. */
bool replica_lags(const struct replica *replica, uint64_t now_us);

#endif

/*
 * The header in which a link probe and its reply carry their sender's row of the timings:
 *
 *   CLUSTER ID SYNC PAUSE LAG RESTS SEND_RATE APPEND TESTED_RATE [PEER STATE ROUND_TRIP]...[;processor RATE LONGEST_PAUSE SPARE]
 *
 * The ids are hexadecimal, and the other fields decimal. Times are in microseconds, and rates in bytes a second. A lag without end is written as
 * PEER_TIMING_MAX. Release 0.5.0 omits the processor. A later release may add fields after a semicolon.
 */
#ifndef RAFTKV_JSON_PEER_TIMINGS_H
#define RAFTKV_JSON_PEER_TIMINGS_H

#include "lib/base/hash.h"
#include "lib/replica/timing_table.h"

#define PEER_TIMINGS_HEADER "RaftKV-Timings"
#define PEER_TIMING_MAX     UINT64_C(999999999999)
enum { PEER_TIMINGS_BYTES = 216 + 40 * RAFT_MEMBERS_MAX };

void peer_timings_write(struct digest cluster, const struct timing_row *row,
                        char out[PEER_TIMINGS_BYTES]);
/* Returns false if the text is malformed, or comes from another cluster. */
bool peer_timings_read(const char *text, struct digest cluster, struct timing_row *out);

#endif

/*
 * The latency breakdown of a write on the leader that accepted it. Both the Server-Timing header
 * and the histograms in /metrics come from here.
 *
 *     received --queue--> proposed --+--persist---> on this disk ---+--> committed --apply--> reply
 *                                    +--replicate-> on enough others+
 *                                    '----------commit--------------'
 *
 * The persist and replicate stages run in parallel. A write that the followers' disks have
 * committed may be answered while the leader's disk is still writing it; persist then ends with
 * the reply. The queue, commit and apply stages add up to the total.
 *
 * Nothing is recorded per write. After each step of the core, this module records how far the
 * log has advanced, with the time that was passed to that step, so it reads no clock. A write's
 * times are then looked up by its index.
 *
 * All calls come from one thread.
 */
#ifndef RAFTKV_SERVER_STAGES_INTERNAL_H
#define RAFTKV_SERVER_STAGES_INTERNAL_H

#include <stdint.h>

#include "lib/api/types.h"
#include "lib/raft/raft.h"

enum { STAGE_MARKS = 1024 };

/* A ring of marks in ascending order, each meaning "this stage had reached `index` at `at_us`".
 * The oldest marks are overwritten. */
struct stage_marks {
    raft_index floor; /* no times are known for indexes up to this one */
    uint32_t first, count;
    struct {
        raft_index index;
        uint64_t at_us;
    } ring[STAGE_MARKS];
};

struct stages {
    raft_term term; /* the term in which this node is the leader, or 0 */
    struct stage_marks proposed, durable, replicated, committed;
};

/* Called after each step of the core. A zeroed struct stages is a valid initial state. */
void stages_stepped(struct stages *s, const struct raft *raft, uint64_t now_us);
/* Computes the stage durations of the write at `index`, which arrived at `received_us` and is
 * being answered now. Returns false if they are not known. */
bool stages_of(const struct stages *s, raft_index index, uint64_t received_us, uint64_t now_us,
               uint64_t us[API_WRITE_TIMINGS]);

#endif

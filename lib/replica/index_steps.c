/*
 * The entries with which a leader builds and drops indexes. The state's header says whether work is
 * left, so a new leader continues by itself.
 *
 * Only one step is in the log unapplied. Steps follow each other at once while clients do not write.
 * Otherwise they pause, so that those writes keep most of their throughput.
 *
 * While flushes are behind, steps slow down further. They stop only if the write buffer is full, because
 * constant writes can keep it nearly full for ever.
 */
#include "lib/replica/replica_internal.h"

enum {
    STEP_BYTES = 16 << 20, /* the disk space that a step may take if keys are long */
    BUFFER_SHARE = 4,      /* flushes are behind if more than 1/N of the write buffer is in use */
    BEHIND_PAUSE_US = 1000000,
};

static bool has_space(const struct replica *replica)
{
    bool frees = replica->header.indexes_dropping > 0; /* index_step does that work first */
    uint64_t most = 2 * replica->state_bytes + replica->write_buffer_bytes;
    uint64_t bytes = frees ? 0 : most < STEP_BYTES ? most : STEP_BYTES;
    return replica_has_space(replica, bytes, frees) && replica_others_have_space(replica, frees);
}

uint64_t replica_index_wake_us(const struct replica *replica)
{
    if (replica->header.indexes_building + replica->header.indexes_dropping == 0 ||
        replica->header.frozen_version > 0 || !replica_may_propose(replica) ||
        replica->index_step > replica->applied || replica->stalled || replica->shutting_down ||
        replica->write_buffer_bytes > replica->options.write_buffer_bytes_max)
        return UINT64_MAX;
    if (replica->write_buffer_bytes > replica->options.write_buffer_bytes_max / BUFFER_SHARE)
        return replica->index_step_us + BEHIND_PAUSE_US;
    bool alone = replica->index_step == raft_last_index(replica->raft);
    return replica->index_step_us + (alone ? 0 : replica->options.index_pause_us);
}

void replica_index_iterate(struct replica *replica, uint64_t now_us)
{
    struct command step;
    if (replica_index_wake_us(replica) > now_us)
        return;
    step = (struct command){.op = COMMAND_INDEX_STEP};
    bool fits = has_space(replica);
    if (!fits) {
        replica_space_lacked(replica, true);
        replica_yield_for_space(replica, now_us);
    }
    replica->index_step = fits ? replica_propose_own(replica, &step, now_us) : 0;
    replica->index_step_us =
        now_us + (replica->index_step == 0 ? replica->options.raft.heartbeat_interval_us : 0);
}

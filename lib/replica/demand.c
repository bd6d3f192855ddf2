/*
 * A member is idle while no client needs its state: it serves no reads or watches, forwards no writes, and owes no result
 * of a write. It then tells its leader that it may lag (raft/lazy.c), and hands committed puts to the state machine in
 * batches, which saves the wake-ups of two threads for each write.
 *
 * Only puts wait, because other entries may change rights, members or the format, or be steps that the leader awaits.
 */
#include "lib/replica/replica_internal.h"

bool replica_is_idle(const struct replica *replica, uint64_t now_us)
{
    return replica->options.raft.lazy_us > 0 && now_us >= replica->busy_until_us &&
           replica->pending_reads == 0 && !replica->shutting_down;
}

void replica_note_demand(struct replica *replica, uint64_t now_us)
{
    replica->busy_until_us = now_us + replica->options.idle_after_us;
    if (replica->apply_due_us != 0)
        replica_apply_committed(replica, now_us);
}

static bool has_only_puts(struct replica *replica, raft_index last)
{
    if (replica->puts_to < replica->applying)
        replica->puts_to = replica->applying;
    for (const struct entry *e; replica->puts_to < last; replica->puts_to++)
        if (!(e = log_cache_get(&replica->cache, replica->puts_to + 1)) || !command_is_put(e))
            return false;
    return true;
}

bool replica_apply_waits(struct replica *replica, raft_index last, bool keeps_up, uint64_t now_us)
{
    const struct raft_options *o = &replica->options.raft;
    bool waits = keeps_up && replica->applying >= replica->awaited && last > replica->applying &&
                 last - replica->applying < o->lazy_entries && replica_is_idle(replica, now_us) &&
                 (replica->apply_due_us == 0 || now_us < replica->apply_due_us) &&
                 has_only_puts(replica, last);
    if (!waits && replica->awaited < last)
        replica->awaited = last;
    if (!waits || replica->apply_due_us == 0)
        replica->apply_due_us = waits ? now_us + o->lazy_us : 0;
    return waits;
}

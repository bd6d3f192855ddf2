/*
 * A member whose state is damaged keeps voting and storing entries, and takes another state without a restart.
 *
 *     applying --an entry needs damaged data--> HALTED --a snapshot is installed--> REPLAYING --> applying
 *         '------------------ a snapshot is installed before that happens -------------^
 *
 * The snapshot of a repair may end before entries that the former state had. The log has those, and the member serves no
 * client until it has applied them again.
 */
#include "lib/base/check.h"
#include "lib/replica/replica_internal.h"

/* For the core, a halted member is a diverged one: it sends no snapshot, and leads only to replicate its log. */
void replica_note_fitness(struct replica *replica, uint64_t now_us)
{
    struct raft_event event = {
        .type = RAFT_DIVERGED, .now_us = now_us, .ok = replica->diverged || replica->halted};
    replica_step(replica, &event, nullptr, 0);
    replica->io.state_changed(replica->io.self);
}

void replica_halt(struct replica *replica, uint64_t now_us)
{
    ASSERT(replica->install != INSTALL_SWITCHING);
    if (replica->halted)
        return;
    MARK(APPLYING_HALTED);
    replica->halted = true;
    replica->applying = replica->applied;
    replica->applying_bytes = replica->apply_read = replica->large_applying = 0;
    replica_note_fitness(replica, now_us);
    replica_requests_halt(replica);
}

void replica_resume(struct replica *replica, uint64_t now_us)
{
    ASSERT(replica->halted && replica->install == INSTALL_NONE);
    replica->halted = false;
    replica_note_fitness(replica, now_us);
}

bool replica_halted(const struct replica *replica)
{
    return replica->halted;
}

bool replica_refuses_clients(const struct replica *replica)
{
    return replica->halted || replica->applied < replica->replays_to;
}

void replica_set_damaged(struct replica *replica, bool damaged, bool holds_log)
{
    replica->damaged = damaged;
    replica->holds_log = holds_log;
}

void replica_expect_repair(struct replica *replica, raft_index index)
{
    replica->repair_index = index;
}

bool replica_needs_snapshot(const struct replica *replica, raft_index index)
{
    return index > raft_commit_index(replica->raft) ||
           (replica->repair_index > 0 && index >= replica->repair_index &&
            index >= raft_snapshot_index(replica->raft));
}

/*
 * Decides how much an entry may delete; see command.ceiling. Applying an entry must not depend on a
 * member's disk, so the leader writes into the entry what the disks of all members can flush.
 */
#include "lib/replica/ceiling.h"
#include "lib/kv/txn/trial.h"
#include "lib/replica/replica_internal.h"

void replica_bulk_limit(struct replica *replica, raft_id id, uint64_t bytes)
{
    struct replica_peer *p = replica_peer(replica, id, false);
    if (id == raft_self(replica->raft))
        replica->bulk_limit = bytes;
    else if (p)
        p->bulk_limit = bytes;
}

static uint64_t within(uint64_t bytes, uint64_t limit)
{
    return limit > 0 && limit < bytes ? limit : bytes;
}

/* A member that does not answer is left out, because its last report could stand for ever. A version
 * that the history cannot keep would break a mirror for good. */
uint64_t replica_ceiling(const struct replica *replica, const struct command *command,
                         uint64_t now_us)
{
    const struct state_header *h = &replica->header;
    if (h->format < STATE_FORMAT_4 || !command_passes_keys(command) ||
        (command->op == COMMAND_TICK && h->due_ms > command->cluster_time_ms))
        return 0;
    if (command->ceiling == COMMAND_TRIAL)
        return COMMAND_TRIAL;
    uint64_t bytes = within(UINT64_MAX - h->history_bytes, replica->bulk_limit);
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (now_us < replica->peers[i].heard_us + replica->options.raft.election_timeout_us)
            bytes = within(bytes, replica->peers[i].bulk_limit);
    if (state_feeds(h))
        bytes = within(bytes, replica_standby_bytes(replica) / 2 + 1);
    return bytes < COMMAND_DELETED_BYTES ? COMMAND_NO_ROOM : h->history_bytes + bytes;
}

/* Nothing can overtake an entry of the log, so a renewal would wait for all large ones before it. */
bool replica_admits_large(const struct replica *replica, uint64_t now_us)
{
    const struct replica_request *r;
    if (replica->large_index > replica->applied || now_us < replica->large_rest_us)
        return false;
    TAILQ_FOREACH(r, &replica->write_batch, link)
    {
        if (command_has_ceiling(r->entry))
            return false;
    }
    return true;
}

/* Building its results may take the first half of the rest. */
void replica_large_applied(struct replica *replica, uint64_t now_us)
{
    replica->large_rest_us =
        now_us + within(2 * (now_us - replica->large_handed_us), TRIAL_REST_MAX_US);
}

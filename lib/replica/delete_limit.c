/*
 * Decides how much an entry may delete; see command.delete_limit. Applying an entry must not depend on a
 * member's disk, so the leader writes into the entry what the disks can flush.
 *
 * The limit of a measured delete also tells the followers its charge, and one that lacks the space
 * refuses the entry.
 */
#include "lib/replica/delete_limit.h"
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

static bool responds(const struct replica *replica, const struct replica_peer *p)
{
    return replica->now_us < p->heard_us + replica->options.raft.election_timeout_us;
}

/* A primary stays within the history that it keeps for its standby, because a larger delete would
 * break the mirror permanently. */
static uint64_t within_standby(const struct replica *replica, uint64_t bytes)
{
    return state_feeds(&replica->header) ? within(bytes, replica_standby_bytes(replica) / 2 + 1)
                                         : bytes;
}

/* Without a measurement, the limit is the lowest that a member reports. A follower that has no space
 * for writes is left out while a majority has, because it refuses such an entry. */
uint64_t replica_delete_limit(const struct replica *replica, const struct command *command)
{
    const struct state_header *h = &replica->header;
    if (command->delete_limit > 0 && command->delete_limit != COMMAND_TRIAL)
        return command->delete_limit;
    if (!command_passes_keys(command) ||
        (command->op == COMMAND_TICK && h->next_expiry_ms > command->cluster_time_ms))
        return 0;
    if (command->delete_limit == COMMAND_TRIAL)
        return COMMAND_TRIAL;
    uint64_t bytes = within(UINT64_MAX - h->history_bytes, replica->bulk_limit);
    bool others_suffice = replica_others_have_space(replica, false);
    for (uint32_t i = 0; i < replica->peer_count; i++) {
        const struct replica_peer *p = &replica->peers[i];
        if (responds(replica, p) && !(p->free.known && p->space != PEER_SPACE && others_suffice))
            bytes = within(bytes, p->bulk_limit);
    }
    bytes = within_standby(replica, bytes);
    return bytes < COMMAND_DELETED_BYTES ? COMMAND_NO_ROOM : h->history_bytes + bytes;
}

/* ---- measured deletes ---- */

static bool all_could_delete_everything(const struct replica *replica)
{
    bool all = replica->bulk_limit == 0;
    for (uint32_t i = 0; i < replica->peer_count; i++)
        all &= replica->peers[i].bulk_limit == 0 || !replica_address(replica, replica->peers[i].id);
    return all;
}

bool replica_wants_cost(const struct replica *replica, const struct command *command, bool large)
{
    if (command->op != COMMAND_TXN)
        return false;
    const struct replica_charge charge = replica_charge_of(replica, command);
    return charge.swept > 0 && ((large && !all_could_delete_everything(replica)) ||
                                !replica_charge_fits(replica, command, charge));
}

/* Pending writes enlarge the history before the entry is applied, and may add keys to its ranges. */
static uint64_t allowance_of(const struct replica *replica, const struct delete_cost *cost)
{
    uint64_t size = cost->size + cost->size / 16, charged = cost->bytes / REPLICA_LIMIT_FACTOR;
    return (size > charged ? size : charged) + 2 * replica->pending_footprint;
}

bool replica_admits_cost(struct replica *replica, struct command *command,
                         const struct delete_cost *cost, struct replica_answer *a)
{
    uint64_t allowed = allowance_of(replica, cost), bytes = allowed * REPLICA_LIMIT_FACTOR;
    struct replica_charge charge = replica_charge_of(replica, command);
    const struct replica_charge measured = {
        .overflow = charge.overflow, .swept = bytes / REPLICA_COPIES, .measured = true};
    uint64_t mirrored = cost->large ? within_standby(replica, UINT64_MAX) : UINT64_MAX;
    bool fits = replica_charge_fits(replica, command, measured);
    if (!cost->large || (fits && cost->size < mirrored)) {
        command->delete_limit = replica->header.history_bytes + within(allowed, mirrored);
        charge = measured;
    } else if (cost->divisible || (fits && cost->size > replica->options.standby_bytes / 2)) {
        command->delete_limit = COMMAND_NO_ROOM; /* it ends in steps, or is too large on any disk */
    } else {
        replica_space_lacked(replica, false);
        *a = (struct replica_answer){ERR_DISK_FULL, OUTCOME_NOT_APPLIED, .retryable = true};
        replica->stats.refused++;
        return false;
    }
    return replica_admits_charge(replica, command, charge, a);
}

/* Large writes are accepted one at a time. Entries are applied in order, so a queue of large ones
 * would delay the renewals of leases behind it. */
bool replica_admits_large(const struct replica *replica, uint64_t now_us)
{
    const struct replica_request *r;
    if (replica->large_index > replica->applied || now_us < replica->large_pause_until_us)
        return false;
    TAILQ_FOREACH(r, &replica->write_batch, link)
    {
        if (command_has_delete_limit(r->entry))
            return false;
    }
    return true;
}

/* The next large write waits twice as long as this one took to apply, because building the results
 * of this one may take as long again. */
void replica_large_applied(struct replica *replica, uint64_t now_us)
{
    replica->large_pause_until_us =
        now_us + within(2 * (now_us - replica->large_apply_start_us), TRIAL_REST_MAX_US);
}

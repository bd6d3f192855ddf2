/* Audit of a replica: memory use while nothing commits, and hung disks. */
#include "lib/check/sim/sim_internal.h"

/* ---- disks ---- */

static bool is_nearly_full(const struct sim_node *n)
{
    uint64_t max = n->options.write_buffer_bytes_max;
    return n->ledger.write_buffer_bytes > max - max / 4;
}

void audit_write_buffer(struct sim_node *n, uint64_t bytes)
{
    if (bytes < n->ledger.write_buffer_bytes || !is_nearly_full(n))
        n->ledger.write_buffer_us = sim_clock(n);
    n->ledger.write_buffer_bytes = bytes;
}

uint64_t audit_write_due_us(const struct sim_node *n)
{
    const struct witness *w = &n->witness;
    const uint64_t roll_us =
        w->slow_writes > 0 ? UINT64_MAX : 16 * sim_min(w->syncs_us[0], w->syncs_us[1]);
    return w->write_us + sim_min(sim_max(roll_us, n->election_us), 4 * n->election_us);
}

bool audit_log_hangs(const struct sim_node *n)
{
    const struct witness *w = &n->witness;
    return w->durable < w->issued && sim_clock(n) > audit_write_due_us(n);
}

bool audit_flush_hangs(const struct sim_node *n)
{
    return is_nearly_full(n) &&
           sim_clock(n) > n->ledger.write_buffer_us + n->options.flush_timeout_us;
}

bool audit_disk_unfit(const struct sim_node *n)
{
    const struct witness *w = &n->witness;
    return audit_flush_hangs(n) || (w->durable < w->issued && w->issued == w->probe &&
                                    sim_clock(n) > w->write_us + 4 * n->election_us);
}

void audit_condition(const struct sim_node *n, enum peer_condition told)
{
    SIM_MUST(n, (told == PEER_LOG_HANGS) == audit_log_hangs(n),
             "misreports in a reply whether its log writes hang");
    SIM_MUST(n, told != PEER_SOUND || !(n->witness.diverged || audit_flush_hangs(n)),
             "reports itself healthy in a reply although it has diverged or its flush hangs");
}

/* ---- memory ---- */

/* A renewal must be answered without waiting for a flush, so a leader with leases has a margin. */
bool audit_buffer_full(const struct sim_node *n)
{
    uint64_t max = n->options.write_buffer_bytes_max;
    bool margin = n->ledger.has_leases && raft_state(replica_raft(n->replica)) == RAFT_LEADER;
    return n->ledger.write_buffer_bytes > max + (margin ? max / 8 + LIMIT_ENTRY_BYTES : 0);
}

uint64_t audit_pending_max(const struct sim_node *n)
{
    return (n->ledger.overdrawn ? 2 : 1) * n->options.pending_bytes_max;
}

/* Checks an entry that a leader writes, and the size of its unapplied log. The memory bound applies
 * whether or not clients are still waiting. It allows for two extra entries: admission counts only
 * a write's key and value, so the last write may exceed the limit, and so may an entry that expires
 * sessions. There may also be a tick, and a step of an index. */
void audit_own_written(struct sim_node *n, const struct entry *e)
{
    struct ledger *l = &n->ledger;
    struct command own;
    if (raft_state(replica_raft(n->replica)) != RAFT_LEADER)
        return;
    if (!sim_check_proposed(n, e) &&
        command_decode(slice_of(e->data, e->size), &own, nullptr) == 0) {
        audit_time(n, &own);
        if (own.op == COMMAND_INDEX_STEP)
            audit_index_step(n, e->index);
    }
    l->largest_bytes = sim_max(l->largest_bytes, e->size);
    l->own_bytes += e->size;
    l->own_footprint += entry_footprint(command_weight(e));
    SIM_MUST(n,
             l->own_bytes <= audit_pending_max(n) + n->options.cache_bytes_max +
                                 (3u + (l->index_step > l->applied)) * l->largest_bytes,
             "lets its unapplied log grow beyond the memory bound");
}

void audit_own_applied(struct sim_node *n, const struct replica_applied_entry *applied)
{
    struct ledger *l = &n->ledger;
    if (l->own_bytes == 0 || applied->term != raft_term_current(replica_raft(n->replica)))
        return;
    const struct entry *e = sim_disk_entry(n, applied->result.index);
    if (e && e->kind == RAFT_NORMAL) {
        l->own_bytes -= e->size;
        l->own_footprint -= entry_footprint(applied->bytes);
    }
}

uint64_t audit_backlog(const struct sim_node *n)
{
    return n->ledger.own_footprint - sim_min(n->ledger.own_footprint, n->options.cache_bytes_max);
}

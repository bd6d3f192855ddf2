/*
 * The audit of a replica: its memory while nothing commits, and disks that hang.
 */
#include "lib/sim/sim_internal.h"

/* ---- disks ---- */

static bool is_nearly_full(const struct sim_node *n)
{
    uint64_t max = n->options.overlay_bytes_max;
    return n->ledger.overlay_bytes > max - max / 4;
}

void audit_overlay(struct sim_node *n, uint64_t bytes)
{
    if (bytes < n->ledger.overlay_bytes || !is_nearly_full(n))
        n->ledger.overlay_us = sim_clock(n);
    n->ledger.overlay_bytes = bytes;
}

uint64_t audit_write_due_us(const struct sim_node *n)
{
    return n->witness.write_us + (n->witness.slow_writes > 0 ? 4 : 1) * n->election_us;
}

bool audit_log_hangs(const struct sim_node *n)
{
    const struct witness *w = &n->witness;
    return w->durable < w->issued && sim_clock(n) > audit_write_due_us(n);
}

bool audit_flush_hangs(const struct sim_node *n)
{
    return is_nearly_full(n) && sim_clock(n) > n->ledger.overlay_us + n->options.flush_timeout_us;
}

bool audit_disk_unfit(const struct sim_node *n)
{
    const struct witness *w = &n->witness;
    return audit_flush_hangs(n) || w->slow_writes >= 3 ||
           (w->durable < w->issued && w->issued == w->probe &&
            sim_clock(n) > w->write_us + 4 * n->election_us);
}

void audit_condition(const struct sim_node *n, enum peer_condition told)
{
    SIM_MUST(n, (told == PEER_LOG_HANGS) == audit_log_hangs(n),
             "is wrong in a reply about whether its log hangs");
    SIM_MUST(n, told != PEER_SOUND || !(n->witness.diverged || audit_flush_hangs(n)),
             "hides in a reply that it has diverged, or that its flush hangs");
}

/* ---- memory ---- */

/* The bound holds whether or not clients still wait. A write is admitted by the size of its key and
 * value, so the last one may reach beyond it, and so may an entry that expires sessions. */
void audit_own_written(struct sim_node *n, const struct entry *e)
{
    struct ledger *l = &n->ledger;
    if (raft_state(replica_raft(n->replica)) != RAFT_LEADER)
        return;
    l->largest_bytes = sim_max(l->largest_bytes, e->size);
    l->own_bytes += e->size;
    l->own_footprint += entry_footprint(command_weight(e));
    SIM_MUST(n,
             l->own_bytes <=
                 n->options.pending_bytes_max + n->options.cache_bytes_max + 2 * l->largest_bytes,
             "lets its log grow beyond the bound on memory while it cannot apply it");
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

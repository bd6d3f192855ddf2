/* Audit of a replica: log compaction, and which snapshots are accepted. */
#include "lib/check/sim/sim_internal.h"

enum {
    AUDIT_CUT_ENTRIES = 64, /* a log is compacted once this many entries can be dropped */
    /* election timeouts by which a leader knows that a member is stuck */
    AUDIT_STARVED_TIMEOUTS = 12,
    /* byte limits are checked with a tolerance of one part in this many */
    AUDIT_CUT_SHARE = 16,
};

static uint64_t bytes_of(const struct sim_node *n, raft_index first, raft_index last)
{
    uint64_t bytes = 0;
    for (raft_index i = first; i <= last; i++)
        bytes += sim_disk_entry(n, i)->size;
    return bytes;
}

/* The index from which the receivers of this node's snapshots need the log. Transfers that have
 * taken too long do not count. */
static raft_index needed_from(const struct sim_node *n)
{
    raft_index index = UINT64_MAX;
    for (uint32_t i = 0; i < n->sim->transfers_used; i++) {
        const struct sim_transfer *t = &n->sim->transfers[i];
        if (t->generation > 0 && t->from == n->id &&
            n->ledger.written_bytes - t->written_bytes <= n->options.sending_bytes_max)
            index = sim_min(index, t->kept);
    }
    return index;
}

/* The log may be compacted early if a member lacks disk space and no other responsive member
 * needs the entries. That member will be sent a snapshot. */
static bool is_for_want_of_space(const struct sim_node *n, raft_index index)
{
    bool lack = false;
    for (uint32_t left = n->witness.sets.members; left != 0;) {
        raft_id id = witness_take(&left);
        if (n->ledger.peers[id].space != PEER_SPACE)
            lack = true;
        else if (n->witness.peers[id].acknowledged < index &&
                 witness_answering(n, sim_clock(n) + 1) & witness_bit(id))
            return false;
    }
    return lack;
}

void audit_cut(const struct sim_node *n, raft_index index)
{
    const struct ledger *l = &n->ledger;
    raft_index end = sim_min(l->checkpointed, l->applied);
    uint64_t bytes = n->options.trailing_bytes;
    SIM_MUST(n, index <= end, "compacts its log beyond what it knows to be applied and synced");
    SIM_MUST(n, index <= needed_from(n),
             "compacts entries that the receiver of its snapshot will need");
    SIM_MUST(n,
             end - index >= n->options.trailing_entries || is_for_want_of_space(n, index) ||
                 (bytes < UINT64_MAX &&
                  (l->truncated || bytes_of(n, index, end) > bytes - bytes / AUDIT_CUT_SHARE)),
             "compacts trailing entries that it must keep for slow followers");
}

/* Whether the log up to `end` is needed only by a member that has no disk space for it. */
static bool is_kept_in_vain(const struct sim_node *n, raft_index end)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const struct raft *r = replica_raft(n->replica);
    uint64_t now_us = sim_clock(n);
    raft_index stuck = UINT64_MAX;
    for (uint32_t i = raft_progress(r, views); i-- > 0;) {
        const struct witness_peer *w = &n->witness.peers[views[i].id];
        const struct ledger_peer *p = &n->ledger.peers[views[i].id];
        uint64_t since_us = sim_max(p->starves_us, sim_max(w->acknowledged_us, w->lost_us));
        if (p->space == PEER_SPACE || !w->answered || now_us >= w->heard_us + n->election_us ||
            now_us < since_us + AUDIT_STARVED_TIMEOUTS * n->election_us)
            end = sim_min(end, views[i].match);
        else if (views[i].next > raft_snapshot_index(r))
            stuck = sim_min(stuck, views[i].next);
    }
    return stuck <= end;
}

void audit_checkpointed(struct sim_node *n, raft_index index)
{
    const struct raft *r = replica_raft(n->replica);
    raft_index end = sim_min(index, n->ledger.applied);
    uint64_t bytes = n->options.trailing_bytes;
    n->ledger.checkpointed = index;
    replica_checkpointed(n->replica, index, sim_clock(n));
    raft_index base = raft_snapshot_index(r);
    SIM_MUST(n,
             !n->ledger.lack_heard || bytes < UINT64_MAX || !raft_configuration_at(r, base) ||
                 !is_kept_in_vain(n, sim_min(end, needed_from(n))),
             "keeps its log for a member that has no disk space for it");
    if (replica_installing(n->replica) || n->ledger.lack_heard || needed_from(n) < end ||
        !raft_configuration_at(r, base))
        return;
    SIM_MUST(n, end < base + n->options.trailing_entries + AUDIT_CUT_ENTRIES,
             "keeps more log entries than it may");
    SIM_MUST(n,
             bytes == UINT64_MAX || n->options.trailing_entries < end - base ||
                 n->ledger.truncated ||
                 bytes_of(n, base + 2, end) <= bytes + bytes / AUDIT_CUT_SHARE,
             "keeps more bytes of its log than it may");
}

void audit_offer(const struct sim_node *n, raft_term term, raft_index index, int code)
{
    const struct raft *r = replica_raft(n->replica);
    bool wanted = term >= raft_term_current(r) && !replica_installing(n->replica) &&
                  index > raft_commit_index(r);
    SIM_MUST(n, wanted == (code == 0) && (code != ERR_NOT_FOUND || index <= raft_commit_index(r)),
             "misjudges whether it needs an offered snapshot");
}

void audit_install(struct sim_node *n, raft_index index)
{
    struct ledger *l = &n->ledger;
    const struct raft *r = replica_raft(n->replica);
    SIM_MUST(n, index > raft_commit_index(r) && raft_state(r) != RAFT_LEADER,
             "installs a snapshot that it does not need");
    SIM_MUST(n, l->applied == n->handed && l->held == 0,
             "installs a snapshot while entries are still being appended or applied");
    l->applied = l->checkpointed = index;
    l->has_leases = n->sim->model.after[index].header.leases > 0;
    l->members_changed = l->truncated = true;
    l->diverged = false;
    l->wrong_since = l->digest.index = 0;
}

/*
 * Rolled-back disks. A member's data directory is replaced with an older copy, in which raft.db
 * and kv.db were captured together while it ran, as by a snapshot of its virtual machine.
 *
 * The cluster's safety may depend on what the member forgets, and no node can detect the loss
 * before a leader contacts that member. A disk is therefore rolled back only when this cannot do
 * harm:
 *
 * - There is one leader, and no other node campaigns.
 * - The configuration is the same as in the copy. In an earlier one, the member might have been
 *   a majority by itself.
 * - A majority without this member holds all its entries.
 * - Any member that was rolled back earlier has caught up again.
 *
 * All invariants then apply to all nodes, including this one. The only exception is that its
 * leader may count the lost entries as replicated until it learns otherwise.
 *
 * The rarest vote request that such a member can receive comes from a longer log with an earlier
 * term. Some runs are steered towards it: the leader is cut off when the copy is taken, the
 * member is rolled back under the next leader, and once the member has learned what it lost, it
 * can reach only the former leader.
 */
#include <inttypes.h>

#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

enum {
    SIM_ROLLBACK_LOOK_US = 3000,    /* interval between polls for a safe moment */
    SIM_ROLLBACK_LOOKS = 300,       /* polls before the copy is discarded and a new one is made */
    SIM_ROLLBACK_CUT_TIMEOUTS = 10, /* election timeouts for which a leader is cut off */
    SIM_ROLLBACK_AGE_US = 3000000,  /* maximum age of a copy at the first poll */
};

/* ---- copies ---- */

static void copy_drop(struct sim_rollback *o)
{
    for (size_t i = 0; i < o->disk.count; i++)
        entry_unref(o->disk.log[i]);
    mem_free(o->disk.log);
    base_map_free(o->map);
    o->map = nullptr;
    o->disk = (struct sim_disk){};
}

static void log_copy(struct sim_disk *to, const struct sim_disk *from)
{
    to->hard = from->hard;
    to->base = from->base;
    to->count = to->space = from->count;
    to->log = mem_calloc(from->count + 1, sizeof(to->log[0]));
    for (size_t i = 0; i < from->count; i++)
        to->log[i] = entry_ref(from->log[i]);
}

static void copy_take(struct sim *s, struct sim_node *n)
{
    struct sim_rollback *o = &s->older;
    o->node = n->id;
    log_copy(&o->disk, &n->disk);
    o->map = base_map_clone(n->map);
    o->members = raft_configuration_latest(replica_raft(n->replica))->index;
    o->looks = SIM_ROLLBACK_LOOKS;
}

static void copy_restore(struct sim *s, struct sim_node *n)
{
    struct sim_rollback *o = &s->older;
    struct sim_disk *d = &n->disk;
    o->had = sim_disk_last(n);
    sim_note(s, n->id, "is set back from entry %" PRIu64 " to %" PRIu64, o->had,
             o->disk.base.index + o->disk.count);
    for (size_t i = 0; i < d->count; i++)
        entry_unref(d->log[i]);
    mem_free(d->log);
    log_copy(d, &o->disk);
    base_map_free(n->map);
    n->map = o->map;
    o->map = nullptr;
    sim_state_synced(n);
    copy_drop(o);
    o->is_back = true;
}

/* ---- when to roll back ---- */

static bool nobody_else_stands(const struct sim *s, raft_id leader)
{
    for (uint32_t i = 1; i <= s->node_count; i++) {
        const struct raft *r = s->nodes[i].replica ? replica_raft(s->nodes[i].replica) : nullptr;
        if (r && i != leader && (raft_state(r) == RAFT_LEADER || raft_state(r) == RAFT_CANDIDATE))
            return false;
    }
    return true;
}

static raft_index lost_up_to(const struct raft *leader, raft_id peer)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    for (uint32_t i = raft_progress(leader, views); i > 0; i--)
        if (views[i - 1].id == peer)
            return views[i - 1].lost_up_to;
    return 0;
}

static bool may_be_set_back(struct sim *s, const struct sim_node *n)
{
    raft_id leader = sim_leader(s);
    const struct raft *r = leader ? replica_raft(s->nodes[leader].replica) : nullptr;
    return r && leader != n->id && leader != s->older.deposed && n->replica && !n->installing &&
           sim_runs(&s->nodes[leader]) && raft_leader_ready(r) && !sim_is_deposed(s, r) &&
           !raft_change_pending(r) && raft_configuration_latest(r)->index == s->older.members &&
           raft_configuration_find(raft_configuration_latest(r), n->id) &&
           sim_disk_last(n) > s->older.disk.base.index + s->older.disk.count &&
           lost_up_to(r, n->id) == 0 && nobody_else_stands(s, leader) &&
           sim_check_is_held_without(s, r, n);
}

/* Whether the member has caught up again, or has since been wiped and replaced. */
static bool has_it_again(const struct sim *s)
{
    const struct sim_rollback *o = &s->older;
    const struct sim_node *n = &s->nodes[o->node];
    raft_id leader = sim_leader(s);
    if (n->wiped)
        return leader &&
               !raft_configuration_find(
                   raft_configuration_latest(replica_raft(s->nodes[leader].replica)), n->id);
    return n->replica && sim_disk_last(n) >= o->had &&
           raft_commit_index(replica_raft(n->replica)) >= o->had;
}

static void set_back(struct sim *s, struct sim_node *n)
{
    s->older.promised = sim_disk_last(n);
    s->older.trusted_in = n->disk.hard.term;
    sim_node_kill(n, false);
    copy_restore(s, n);
    sim_push(s, s->now_us + sim_draw(&s->copies, 1000, 300000), SIM_RESTART, (uint32_t)n->id,
             n->life);
}

/* Steers the run as the file header describes. This needs at least five voters, so that a
 * majority remains without the member and the former leader. */
static bool steer(struct sim *s)
{
    const struct sim_node *leader = &s->nodes[sim_leader(s)];
    s->older.deposed = 0;
    if (!sim_has(s, SIM_WITH_HARDSHIPS) || !leader->replica || leader->id == s->older.node ||
        __builtin_popcount(leader->witness.sets.voters) < 5)
        return false;
    uint64_t for_us = SIM_ROLLBACK_CUT_TIMEOUTS * s->plan.election_us;
    s->older.deposed = leader->id;
    s->older.looks = (uint32_t)(for_us / SIM_ROLLBACK_LOOK_US);
    sim_isolate(s, leader->id, for_us);
    return true;
}

void sim_rollback_told(struct sim *s)
{
    raft_id deposed = s->older.deposed, member = s->older.node;
    uint64_t for_us = SIM_ROLLBACK_CUT_TIMEOUTS * s->plan.election_us / 2;
    s->older.deposed = 0;
    sim_isolate(s, deposed, for_us);
    sim_isolate(s, member, for_us);
    s->nodes[deposed].cut_until_us[member] = s->nodes[member].cut_until_us[deposed] = 0;
}

void sim_rollback_event(struct sim *s)
{
    struct sim_rollback *o = &s->older;
    uint64_t next_us = SIM_ROLLBACK_LOOK_US;
    if (s->calm)
        return;
    if (o->is_back) {
        o->is_back = !has_it_again(s);
    } else if (!o->map) {
        raft_id id = sim_any(s, &s->copies);
        if (id != 0 && !s->nodes[id].installing)
            copy_take(s, &s->nodes[id]);
        if (!o->map || !steer(s))
            next_us = sim_draw(&s->copies, 10000, SIM_ROLLBACK_AGE_US);
    } else if (may_be_set_back(s, &s->nodes[o->node])) {
        set_back(s, &s->nodes[o->node]);
    } else if (--o->looks == 0) {
        copy_drop(o);
    }
    sim_push(s, s->now_us + next_us, SIM_ROLLBACK, 0, 0);
}

void sim_rollback_make(struct sim *s)
{
    if (sim_has(s, SIM_WITH_COPIES))
        sim_push(s, s->now_us + sim_draw(&s->copies, 0, SIM_ROLLBACK_AGE_US), SIM_ROLLBACK, 0, 0);
}

void sim_rollback_free(struct sim *s)
{
    copy_drop(&s->older);
}

/* ---- what the member's leader may believe ---- */

void sim_rollback_heard(struct sim *s, const struct raft *leader, raft_id peer)
{
    if (sim_rollback_excuses(s, leader, peer, 0) && lost_up_to(leader, peer) > 0)
        s->older.trusted_in = 0;
}

bool sim_rollback_excuses(const struct sim *s, const struct raft *leader, raft_id peer,
                          raft_index match)
{
    const struct sim_rollback *o = &s->older;
    return o->is_back && o->node == peer && match <= o->promised &&
           o->trusted_in == raft_term_current(leader);
}

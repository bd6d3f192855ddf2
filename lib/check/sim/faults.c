/*
 * Fault injection. Each fault begins at its scheduled time and ends by itself. Its target
 * depends on the fault's random number `pick` and on the current state of the cluster. The
 * target is often the leader or the previous target, and sometimes several nodes at once.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

/* ---- choosing the target ---- */

static struct sim_node *target(struct sim *s, uint64_t pick)
{
    raft_id leader = sim_leader(s), up[SIM_NODES_MAX];
    uint32_t count = 0;
    if ((pick >> 36 & 3) == 0 && s->nodes[s->victim].replica)
        return &s->nodes[s->victim];
    if (pick % 2 == 0 && leader != 0)
        return &s->nodes[leader];
    for (uint32_t i = 1; i <= s->node_count; i++)
        if (s->nodes[i].replica)
            up[count++] = i;
    return count > 0 ? &s->nodes[up[pick / 2 % count]] : nullptr;
}

static const struct raft *leading(struct sim *s)
{
    raft_id leader = sim_leader(s);
    return leader ? replica_raft(s->nodes[leader].replica) : nullptr;
}

static uint32_t voters(const struct raft_configuration *c)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < c->count; i++)
        count += (c->members[i].flags & RAFT_VOTER) != 0;
    return count;
}

/* ---- processes ---- */

static void kill_one(struct sim *s, struct sim_node *n, bool power, uint64_t for_us)
{
    if (sim_may_change_address(n) && !s->calm && prng_chance(&s->moves, 1, 4))
        sim_change_address(n);
    sim_node_kill(n, power);
    sim_push(s, s->now_us + for_us, SIM_RESTART, (uint32_t)n->id, n->life);
}

static void kill_all(struct sim *s, bool power, uint64_t for_us)
{
    for (uint32_t i = 1; i <= s->node_count; i++)
        if (s->nodes[i].replica)
            kill_one(s, &s->nodes[i], power, for_us + i * 1000 * (for_us % 50));
}

static void pause_one(struct sim *s, struct sim_node *n, uint64_t for_us)
{
    n->paused_until_us = s->now_us + for_us;
    sim_node_due(n, SIM_DUE_WAKE, n->due_us[SIM_DUE_WAKE]);
}

/* ---- the network ---- */

static void cut(struct sim *s, raft_id from, raft_id to, uint64_t for_us)
{
    uint64_t until_us = s->now_us + for_us;
    if (from != to && s->nodes[from].cut_until_us[to] < until_us)
        s->nodes[from].cut_until_us[to] = until_us;
}

static void cut_pairs(struct sim *s, const struct sim_fault *f, raft_id one,
                      bool (*apart)(const struct sim *, const struct sim_fault *, raft_id one,
                                    raft_id from, raft_id to))
{
    for (raft_id from = 1; from <= s->node_count; from++)
        for (raft_id to = 1; to <= s->node_count; to++)
            if (from != to && apart(s, f, one, from, to))
                cut(s, from, to, f->for_us);
}

static bool in_halves(const struct sim *, const struct sim_fault *f, raft_id, raft_id from,
                      raft_id to)
{
    return (f->pick >> from & 1) != (f->pick >> to & 1);
}

static bool off_ring(const struct sim *s, const struct sim_fault *, raft_id, raft_id from,
                     raft_id to)
{
    uint64_t apart = from > to ? from - to : to - from;
    return apart != 1 && apart != s->node_count - 1;
}

static bool about(const struct sim *, const struct sim_fault *, raft_id one, raft_id from,
                  raft_id to)
{
    return from == one || to == one;
}

void sim_isolate(struct sim *s, raft_id id, uint64_t for_us)
{
    sim_note(s, id, "is cut off, for %" PRIu64 " ms", for_us / 1000);
    cut_pairs(s, &(const struct sim_fault){.for_us = for_us}, id, about);
}

static bool from_it(const struct sim *, const struct sim_fault *, raft_id one, raft_id from,
                    raft_id)
{
    return from == one;
}

static bool to_it(const struct sim *s, const struct sim_fault *f, raft_id one, raft_id sender,
                  raft_id receiver)
{
    return from_it(s, f, one, receiver, sender);
}

static void hold_back(struct sim *s, struct sim_node *n, uint64_t for_us)
{
    for (raft_id to = 1; to <= s->node_count; to++)
        if (to != n->id)
            n->clog_until_us[to] = s->now_us + for_us;
}

/* Schedules a partition of a new leader. Many short terms leave logs that differ in many ways. */
void sim_fault_leads(struct sim_node *n)
{
    struct sim *s = n->sim;
    if (!sim_has(s, SIM_WITH_RIVALS))
        return;
    uint64_t within_us = 4 * n->election_us >> prng_below(&s->rivals, 8);
    sim_push(s, sim_draw(&s->rivals, s->now_us, within_us), SIM_RIVAL, (uint32_t)n->id, 0);
}

void sim_fault_rival(struct sim *s, raft_id id)
{
    uint64_t for_us = sim_draw(&s->rivals, s->plan.election_us, 3 * s->plan.election_us);
    raft_id spared = 1 + prng_below(&s->rivals, 2 * (uint64_t)s->node_count);
    if (s->calm || sim_leader(s) != id)
        return;
    sim_note(s, id, "is cut off from all or all but one, for %" PRIu64 " ms", for_us / 1000);
    for (raft_id other = 1; other <= s->node_count; other++)
        if (other != spared)
            cut(s, id, other, for_us);
    sim_push(s, s->now_us + 2 * for_us, SIM_RIVAL, (uint32_t)id, 0);
}

/* ---- members ---- */

raft_id sim_new_member(struct sim *s)
{
    struct sim_node *n = sim_node_new(s);
    if (!n)
        return 0;
    sim_node_start(n);
    return n->id;
}

/* Picks a voter, or a learner, from the leader's latest configuration. */
static raft_id member(struct sim *s, uint64_t pick, bool voter)
{
    const struct raft *r = leading(s);
    raft_id found[RAFT_MEMBERS_MAX];
    uint32_t count = 0;
    if (!r)
        return 0;
    const struct raft_configuration *c = raft_configuration_latest(r);
    for (uint32_t i = 0; i < c->count; i++)
        if (((c->members[i].flags & RAFT_VOTER) != 0) == voter && !s->nodes[c->members[i].id].wiped)
            found[count++] = c->members[i].id;
    return count > 0 ? found[pick % count] : 0;
}

/* Picks a running node that is not a member: it was removed, or its addition was lost. */
static raft_id former_member(struct sim *s, uint64_t pick)
{
    const struct raft *r = leading(s);
    raft_id found[SIM_NODES_MAX];
    uint32_t count = 0;
    for (uint32_t i = 1; r && i <= s->node_count; i++)
        if (s->nodes[i].replica && !raft_configuration_find(raft_configuration_latest(r), i))
            found[count++] = i;
    return count > 0 ? found[pick % count] : 0;
}

static bool somebody_is_wiped(struct sim *s)
{
    for (uint32_t i = 0; i < s->job_count; i++)
        if (s->jobs[i].until_done)
            return true;
    return false;
}

static void change_members(struct sim *s, const struct sim_fault *f)
{
    struct raft_change change = {.auto_promote = f->pick % 4 != 0};
    const struct raft *r = leading(s);
    /* A wiped member is replaced before any other change; otherwise the cluster could lose its
     * majority. */
    if (!r || somebody_is_wiped(s))
        return;
    if ((f->pick >> 28 & 3) == 0)
        change.configuration_index = raft_configuration_committed(r)->index;
    switch (f->kind) {
    case SIM_ADD:
        change.kind = RAFT_ADD_LEARNER;
        change.id = f->pick >> 20 & 1 ? 0 : former_member(s, f->pick);
        /* skip an id, so that members do not always join in id order */
        if (change.id == 0 && (f->pick >> 22 & 3) == 0)
            sim_new_member(s);
        if (change.id == 0)
            change.id = sim_new_member(s);
        break;
    case SIM_MOVE:
        change.kind = RAFT_MOVE;
        change.id = member(s, f->pick, f->pick / 64 % 4 != 0);
        break;
    case SIM_PROMOTE:
        change.kind = RAFT_PROMOTE;
        change.id = member(s, f->pick, false);
        break;
    case SIM_REMOVE:
        change.kind = RAFT_REMOVE;
        if (voters(raft_configuration_latest(r)) > 2 || f->pick % 8 == 0)
            change.id = member(s, f->pick, f->pick / 64 % 4 != 0);
        break;
    default:
        change.kind = RAFT_REPLACE;
        change.id = member(s, f->pick, f->pick / 64 % 4 != 0);
        change.new_id = f->pick >> 22 & 3 ? 0 : member(s, f->pick / 5, false);
        if (change.id != 0 && change.new_id == 0)
            change.new_id = sim_new_member(s);
        if (change.new_id == 0)
            return;
    }
    if (change.id != 0)
        sim_admin_job(s, &change, false);
    /* a mistake: one node replaces two */
    if (change.kind == RAFT_REPLACE && (f->pick >> 20 & 3) == 0) {
        change.id = member(s, f->pick / 7, true);
        sim_admin_job(s, &change, false);
    }
}

/* Restarts the member at a new address. In runs without discovery, SIM_MOVE changes only the
 * address in the log. */
static bool move_member(struct sim *s, const struct sim_fault *f)
{
    struct sim_node *n = target(s, f->pick);
    if (!n || !sim_may_change_address(n))
        return false;
    sim_change_address(n);
    kill_one(s, n, false, f->for_us);
    return true;
}

/* Wipes a member only if the others form a majority and no membership change is pending. */
static void wipe(struct sim *s, const struct sim_fault *f)
{
    const struct raft *r = leading(s);
    if (!r || sim_is_deposed(s, r) || !raft_leader_ready(r) || raft_change_pending(r) ||
        s->job_count > 0 || s->node_count == SIM_NODES_MAX ||
        voters(raft_configuration_committed(r)) < 3 ||
        raft_configuration_latest(r)->index != raft_configuration_committed(r)->index)
        return;
    struct raft_change change = {.kind = RAFT_REPLACE, .id = member(s, f->pick, true)};
    if (change.id == 0)
        return;
    s->nodes[change.id].wiped = true;
    sim_node_kill(&s->nodes[change.id], false);
    sim_note(s, change.id, "is wiped");
    change.new_id = sim_new_member(s);
    ASSERT(change.new_id != 0);
    sim_admin_job(s, &change, true);
}

/* ---- injecting one fault ---- */

static void set_clock_rate(struct sim *s, struct sim_node *n, uint64_t pick)
{
    uint64_t local_us = sim_clock(n);
    n->clock_base_us = local_us;
    n->clock_since_us = s->now_us;
    n->wake_us = 0;
    n->clock_ppm = (int32_t)(pick % (2 * s->plan.drift_ppm + 1)) - (int32_t)s->plan.drift_ppm;
    sim_node_after(n);
}

/* Fills the disk completely, or so that deletes or a few small writes still fit. */
static void fill_disk(struct sim_node *n, uint64_t pick)
{
    static const uint64_t rooms[][2] = {
        {0, 0}, {0, 0}, {0, 100000}, {0, UINT64_MAX}, {2000, 100000}};
    const uint64_t *left = rooms[pick % (sizeof(rooms) / sizeof(rooms[0]))];
    n->space = left[0];
    n->delete_space = left[1];
    if (pick >> 8 & 1 && sim_runs(n)) { /* otherwise it notices within a second */
        sim_node_space(n);
        sim_node_after(n);
    }
}

/* Does what a real node does on SIGTERM. */
static void stop(struct sim_node *n)
{
    n->ledger.stopping = true;
    replica_shutdown(n->replica);
    if (sim_runs(n) && raft_state(replica_raft(n->replica)) == RAFT_LEADER)
        replica_transfer(n->replica, 0, sim_clock(n), nullptr);
    sim_node_after(n);
}

static bool is_of_nobody(enum sim_fault_kind kind)
{
    switch (kind) {
    case SIM_KILL_ALL:
    case SIM_POWER_ALL:
    case SIM_HALVES:
    case SIM_RING:
    case SIM_LOSSY:
    case SIM_WIPE:
    case SIM_ADD:
    case SIM_PROMOTE:
    case SIM_REMOVE:
    case SIM_REPLACE:
    case SIM_MOVE:
    case SIM_TRANSFER: return true;
    default: return false;
    }
}

/* Injects a fault that has no single target. Returns false if there is no suitable node or
 * leader. */
static bool of_nobody(struct sim *s, const struct sim_fault *f)
{
    uint32_t jobs = s->job_count;
    if (f->kind == SIM_MOVE && sim_has(s, SIM_WITH_MOVES))
        return move_member(s, f);
    switch (f->kind) {
    case SIM_KILL_ALL: kill_all(s, false, f->for_us); break;
    case SIM_POWER_ALL: kill_all(s, true, f->for_us); break;
    case SIM_HALVES: cut_pairs(s, f, 0, in_halves); break;
    case SIM_RING: cut_pairs(s, f, 0, off_ring); break;
    case SIM_LOSSY: s->lossy_until_us = s->now_us + f->for_us; break;
    case SIM_WIPE: wipe(s, f); return s->job_count > jobs;
    case SIM_TRANSFER: return sim_admin_transfer(s, f->pick);
    default: change_members(s, f); return s->job_count > jobs;
    }
    return true;
}

static void of_one(struct sim *s, const struct sim_fault *f, struct sim_node *n)
{
    uint64_t until_us = s->now_us + f->for_us;
    switch (f->kind) {
    case SIM_KILL: kill_one(s, n, false, f->for_us); break;
    case SIM_POWER: kill_one(s, n, true, f->for_us); break;
    case SIM_PAUSE: pause_one(s, n, f->for_us); break;
    case SIM_ISOLATE: cut_pairs(s, f, n->id, about); break;
    case SIM_ONE_WAY: cut_pairs(s, f, n->id, from_it); break;
    case SIM_CUT:
        cut(s, n->id, 1 + f->pick / 16 % s->node_count, f->for_us);
        cut(s, 1 + f->pick / 16 % s->node_count, n->id, f->for_us);
        break;
    case SIM_CLOG: hold_back(s, n, f->for_us); break;
    case SIM_FLAP: n->flap_until_us = until_us; break;
    case SIM_SLOW: n->slow_until_us = until_us; break;
    case SIM_DISK_STALL:
        n->disk_stalled_until_us = until_us;
        if (sim_has(s, SIM_WITH_HARDSHIPS))
            n->flush_stalled_until_us = until_us;
        if (n->due_us[SIM_DUE_DISK] != UINT64_MAX)
            sim_node_due(n, SIM_DUE_DISK, until_us);
        break;
    case SIM_DISK_SLOW: n->disk_slow_until_us = until_us; break;
    case SIM_DISK_ERROR:
        if (sim_fault_breaks_state(f))
            n->sync_breaks = true;
        else
            n->disk_breaks = true;
        break;
    case SIM_DISK_FULL: fill_disk(n, f->pick >> (8 + n->id)); break;
    case SIM_ECHO:
        n->echo = (uint32_t)(f->pick >> 8 | 1u << RAFT_VOTE) &
                  ~(1u << RAFT_HEARTBEAT | 1u << RAFT_PRE_VOTE);
        break;
    case SIM_STOP: stop(n); break;
    case SIM_DIVERGE: n->ledger.diverged = true; break;
    case SIM_DEAF: cut_pairs(s, f, n->id, to_it); break;
    case SIM_FLUSH_ERROR: n->flush_breaks = true; break;
    case SIM_STATE_STALL:
        n->state_stalled_until_us = until_us;
        if (n->due_us[SIM_DUE_STATE] != UINT64_MAX)
            sim_node_due(n, SIM_DUE_STATE, until_us);
        break;
    case SIM_CLOCK_RATE: set_clock_rate(s, n, f->pick / 16); break;
    case SIM_WALL_JUMP: n->wall_offset_ms = (int64_t)(f->pick % 10000000) - 5000000; break;
    default: break;
    }
}

/* Some states expose bugs only if something else happens while they last. A member with a
 * rolled-back disk should meet an election, and a diverged member should fall far enough behind
 * to need a snapshot. */
static void follow_up(struct sim_node *n, const struct raft_event *event,
                      const struct raft_update *u)
{
    struct sim *s = n->sim;
    raft_id id = u->hard.lost_index > raft_lost_index(n->before) ? sim_leader(s)
                 : event->type == RAFT_DIVERGED && event->ok     ? n->id
                                                                 : 0;
    if (id == 0 || s->calm)
        return;
    if (event->type != RAFT_DIVERGED && s->older.deposed != 0)
        sim_rollback_told(s);
    else if (!prng_chance(&s->rivals, 1, 2))
        sim_isolate(s, id, sim_draw(&s->rivals, n->election_us, 4 * n->election_us));
}

/* Starts a fault early if it is due soon and this step is the kind of moment that it has picked. */
void sim_fault_ambush(struct sim_node *n, const struct raft_event *event,
                      const struct raft_update *u)
{
    enum { EARLY_US = 2000000 };
    struct sim *s = n->sim;
    bool of_snapshot = event->type == RAFT_SNAPSHOT_INSTALLED || replica_installing(n->replica);
    follow_up(n, event, u);
    if (s->faults_left == 0 ||
        !(u->state_changed || u->hard_state || u->configuration_changed || u->truncate_from > 0 ||
          of_snapshot || event->type == RAFT_TRANSFER))
        return;
    const bool moments[] = {u->internal_count > 0,
                            u->internal_count > 0 && u->configuration_changed,
                            u->configuration_changed,
                            u->hard_state && u->hard.vote != 0,
                            u->state_changed && raft_state(n->before) == RAFT_LEADER,
                            u->truncate_from > 0,
                            of_snapshot,
                            event->type == RAFT_TRANSFER};
    for (uint64_t left = s->faults_left; left != 0; left &= left - 1) {
        uint32_t fault = (uint32_t)__builtin_ctzll(left);
        const struct sim_fault *f = &s->plan.faults[fault];
        if (f->at_us > s->now_us + EARLY_US)
            return;
        if (moments[(f->pick >> 32) % sizeof(moments)]) {
            uint64_t round_us = s->plan.link_min_us + s->plan.link_range_us + s->plan.disk_range_us;
            sim_push(s, s->now_us + (f->pick >> 40) % round_us, SIM_FAULT, fault, n->id);
            return;
        }
    }
}

static void strike(struct sim *s, uint32_t fault, struct sim_node *n)
{
    const struct sim_fault *f = &s->plan.faults[fault];
    sim_note(s, n ? n->id : 0, "fault %u: %s, for %" PRIu64 " ms", fault, sim_fault_word(f->kind),
             f->for_us / 1000);
    if (!n) {
        if (of_nobody(s, f))
            s->result->faults[f->kind]++;
        else
            sim_note(s, 0, "fault %u comes to nothing", fault);
        return;
    }
    of_one(s, f, n);
    if (f->kind == SIM_DISK_FULL || f->kind == SIM_FLUSH_ERROR || f->kind == SIM_STOP ||
        f->kind == SIM_DIVERGE)
        sim_push(s, s->now_us + f->for_us, SIM_FAULT_END, fault, n->id);
}

void sim_fault_begin(struct sim *s, uint32_t fault, raft_id victim)
{
    const struct sim_fault *f = &s->plan.faults[fault];
    struct sim_node *n = is_of_nobody(f->kind)      ? nullptr
                         : s->nodes[victim].replica ? &s->nodes[victim]
                                                    : target(s, f->pick);
    bool is_left = s->faults_left >> fault & 1;
    s->faults_left &= ~((uint64_t)1 << fault);
    if (!is_left || s->calm || (!n && !is_of_nobody(f->kind)))
        return;
    s->result->faults[f->kind] += n != nullptr;
    strike(s, fault, n);
    if (!n)
        return;
    s->victim = n->id;
    for (raft_id id = 1; (f->pick >> 38 & 3) == 0 && id <= s->node_count; id++)
        if (id != n->id && s->nodes[id].replica && f->pick >> (48 + id) & 1)
            strike(s, fault, &s->nodes[id]);
}

/* Ends a fault that has no expiry time of its own. The event's `generation` holds the node id. */
void sim_fault_end(struct sim *s, uint32_t fault, raft_id id)
{
    const struct sim_fault *f = &s->plan.faults[fault];
    struct sim_node *n = &s->nodes[id];
    if (f->kind == SIM_DISK_FULL)
        n->space = n->delete_space = UINT64_MAX;
    else if (f->kind == SIM_FLUSH_ERROR)
        n->flush_breaks = false;
    else if (n->replica && (n->ledger.stopping || (n->ledger.diverged && f->pick >> 12 & 1)))
        kill_one(s, n, false, f->for_us / 8);
}

void sim_faults_make(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.fault_count; i++)
        if (!s->setup.fewer_faults || s->setup.faults_kept >> i & 1) {
            s->faults_left |= (uint64_t)1 << i;
            sim_push(s, s->plan.faults[i].at_us, SIM_FAULT, i, 0);
        }
}

/* ---- healing ---- */

void sim_heal_node(struct sim_node *n)
{
    struct sim *s = n->sim;
    memset(n->cut_until_us, 0, sizeof(n->cut_until_us));
    memset(n->clog_until_us, 0, sizeof(n->clog_until_us));
    n->slow_until_us = n->flap_until_us = 0;
    n->disk_stalled_until_us = n->disk_slow_until_us = n->state_stalled_until_us = 0;
    n->flush_stalled_until_us = 0;
    n->space = n->delete_space = UINT64_MAX;
    n->disk_breaks = n->sync_breaks = n->flush_breaks = false;
    n->paused_until_us = 0;
    if (n->ledger.stopping || n->ledger.diverged)
        sim_node_kill(n, false);
    if (!n->replica)
        sim_node_start(n);
    if (!n->replica)
        return;
    int last = n->id == s->plan.laggard ? SIM_DUE_INSTALL : SIM_DUE_STATE;
    for (int due = SIM_DUE_DISK; due <= last; due++)
        if (n->due_us[due] != UINT64_MAX && n->due_us[due] > s->now_us + s->plan.disk_range_us)
            n->due_us[due] = s->now_us + s->plan.disk_range_us;
    sim_node_after(n);
}

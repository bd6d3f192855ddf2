/* A simulated node: its life cycle, its clock, and the scheduling of its jobs. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

enum {
    SIM_SECOND_US = 1000000,
    SIM_MILLION = 1000000,
    SIM_AUDIT_CALLS = 13,       /* calls into a replica between two full audits */
    SIM_FLUSH_TIMEOUTS = 6,     /* election timeouts after which a flush counts as hung */
    SIM_APPEND_BYTES = 1 << 20, /* maximum size of an append on real nodes */
};

#define SIM_WALL_MS (UINT64_C(1) << 40)

/* ---- the node's clock ---- */

/* Microseconds that the node's clock advances in one second of global time. */
static uint64_t clock_rate(const struct sim_node *n)
{
    int64_t rate = SIM_MILLION + (int64_t)n->clock_ppm;
    return (uint64_t)rate;
}

uint64_t sim_clock(const struct sim_node *n)
{
    return n->clock_base_us + (n->sim->now_us - n->clock_since_us) * clock_rate(n) / SIM_MILLION;
}

uint64_t sim_drift_us(const struct sim *s, uint64_t us)
{
    return us * s->plan.drift_ppm / SIM_MILLION + 1;
}

uint64_t sim_wall_ms(const struct sim_node *n)
{
    return (uint64_t)((int64_t)(SIM_WALL_MS + n->sim->now_us / 1000) + n->wall_offset_ms);
}

/* The earliest global time at which the node's clock shows at least `local_us`. */
static uint64_t global_time(const struct sim_node *n, uint64_t local_us)
{
    uint64_t rate = clock_rate(n);
    if (local_us <= sim_clock(n))
        return n->sim->now_us;
    if (local_us - n->clock_base_us > UINT64_MAX / SIM_MILLION / 2)
        return UINT64_MAX;
    return n->clock_since_us + ((local_us - n->clock_base_us) * SIM_MILLION + rate - 1) / rate;
}

/* ---- scheduling ---- */

bool sim_runs(const struct sim_node *n)
{
    return n->replica && n->paused_until_us <= n->sim->now_us;
}

uint64_t sim_resumes_us(const struct sim_node *n)
{
    return sim_min(n->paused_until_us, n->sim->now_us + SIM_SECOND_US);
}

/* A node's due times change several times during an event, so the earliest is recomputed only
 * once, afterwards. */
static void unsettle(struct sim_node *n)
{
    n->sim->unsettled |= UINT32_C(1) << n->id;
}

static_assert((int)SIM_DUES <= (int)SIM_LEAVES,
              "a job's kind must fit in the low bits of a time, like a node id");

static void settle(struct sim_node *n)
{
    const uint64_t never_us = UINT64_MAX >> SIM_LEAF_BITS;
    uint64_t *turns = n->sim->turns, first = UINT64_MAX;
#pragma GCC unroll 16
    for (uint64_t due = 0; due < SIM_DUES; due++)
        first = sim_min(first, n->due_us[due] * SIM_LEAVES + due);
    n->first = (enum sim_due)(first % SIM_LEAVES);
    uint64_t next_us = first / SIM_LEAVES;
    if (next_us < n->paused_until_us)
        next_us = n->paused_until_us;
    size_t i = SIM_LEAVES + n->id;
    uint64_t turn = sim_min(next_us, never_us) << SIM_LEAF_BITS | n->id;
    turns[i] = turn;
#pragma GCC unroll 4
    for (int level = 0; level < SIM_LEAF_BITS; level++, i /= 2)
        turns[i / 2] = turn = sim_min(turn, turns[i ^ 1]);
}

/* Ties go to the node with the lowest id. */
struct sim_node *sim_node_soonest(struct sim *s, uint64_t *at_us)
{
    for (; s->unsettled != 0; s->unsettled &= s->unsettled - 1)
        settle(&s->nodes[__builtin_ctz(s->unsettled)]);
    *at_us = s->turns[1] >> SIM_LEAF_BITS;
    return &s->nodes[s->turns[1] & (SIM_LEAVES - 1)];
}

void sim_node_due(struct sim_node *n, enum sim_due due, uint64_t at_us)
{
    n->due_us[due] = at_us;
    unsettle(n);
}

void sim_node_after(struct sim_node *n)
{
    struct sim *s = n->sim;
    if (!n->replica)
        return;
    uint64_t wake_us = replica_wake_us(n->replica);
    if (wake_us != n->wake_us)
        n->due_us[SIM_DUE_WAKE] = wake_us == UINT64_MAX ? UINT64_MAX : global_time(n, wake_us);
    n->wake_us = wake_us;
    if (wake_us == 0 &&
        n->due_us[SIM_DUE_ITERATION] == UINT64_MAX) /* work waits for a loop iteration */
        n->due_us[SIM_DUE_ITERATION] =
            s->now_us + sim_draw(&s->state, 0, s->plan.iteration_range_us);
    if (wake_us == 0)
        n->due_us[SIM_DUE_WAKE] = n->due_us[SIM_DUE_ITERATION];
    audit_standstill(n);
    if (n->calls++ % SIM_AUDIT_CALLS == 0)
        audit_rest(n);
    sim_snapshot_poll(n);
    sim_forward_poll(n);
    unsettle(n);
}

static void iterate(struct sim_node *n)
{
    n->due_us[SIM_DUE_ITERATION] = UINT64_MAX;
    n->ledger.wall_ms = sim_wall_ms(n);
    n->ledger.wall_read_us = sim_clock(n);
    sim_zones_iterate(n);
    sim_health_iterate(n);
    sim_discovery_iterate(n);
}

void sim_node_space(struct sim_node *n)
{
    audit_space(n, n->flush_breaks ? 0 : n->space, n->flush_breaks ? 0 : n->delete_space);
}

static void second_passed(struct sim_node *n)
{
    n->due_us[SIM_DUE_SECOND] = n->sim->now_us + SIM_SECOND_US;
    sim_forward_use_report(n);
    sim_node_space(n);
    /* A disk that was slow is known to be sound again only after its next write. */
    if (sim_has(n->sim, SIM_WITH_HARDSHIPS) || n->witness.slow_writes > 0)
        replica_probe_disk(n->replica, sim_clock(n));
    if (raft_leader_ready(replica_raft(n->replica)) && !replica_installing(n->replica))
        sim_state_expired(n);
    sim_health_poll(n);
    sim_discovery_poll(n);
}

void sim_node_next(struct sim_node *n)
{
    struct sim *s = n->sim;
    enum sim_due due = n->first;
    n->due = due;
    ASSERT(n->replica && n->due_us[due] <= s->now_us);
    if (due != SIM_DUE_WAKE && due != SIM_DUE_ITERATION)
        n->due_us[due] = UINT64_MAX;
    switch (due) {
    case SIM_DUE_WAKE: /* every wakeup is followed by a loop iteration */
        replica_tick(n->replica, sim_clock(n), sim_wall_ms(n));
        audit_ticked(n);
        iterate(n);
        break;
    case SIM_DUE_ITERATION: iterate(n); break;
    case SIM_DUE_DISK: sim_disk_done(n); break;
    case SIM_DUE_LOG_READ: sim_disk_read_done(n); break;
    case SIM_DUE_STATE: sim_state_evaluate(n); break;
    case SIM_DUE_RESULTS: sim_state_results(n); break;
    case SIM_DUE_FLUSH: sim_state_flush(n); break;
    case SIM_DUE_CHECKPOINT: sim_state_checkpoint(n); break;
    case SIM_DUE_INSTALL: sim_snapshot_installed(n); break;
    case SIM_DUE_FORWARD: sim_forward_timer(n); break;
    case SIM_DUE_SECOND: second_passed(n); break;
    case SIM_DUES: break;
    }
    unsettle(n);
    sim_node_after(n);
}

/* ---- the node's replica ---- */

static void note_membership(void *self, const struct membership *latest)
{
    struct sim_node *n = self;
    if (n->discovery)
        discovery_membership(n->discovery, latest);
}

static void note_state(void *self)
{
    struct sim_node *n = self;
    if (n->discovery)
        discovery_state_changed(n->discovery);
}

static struct replica_options replica_limits(const struct sim_node *n)
{
    const struct sim_plan *p = &n->sim->plan;
    uint64_t append_bytes = SIM_APPEND_BYTES / p->value_scale;
    if (p->append_bytes < append_bytes)
        append_bytes = p->append_bytes;
    return (struct replica_options){
        .raft =
            {
                .id = n->id,
                .election_timeout_us = n->election_us,
                .heartbeat_interval_us = p->heartbeat_us,
                .inflight_max = p->inflight,
                .append_entries_max = p->append_entries,
                .uncommitted_max = p->uncommitted,
                .writes_max = p->writes_max,
                .configurations_max = p->configurations_max,
                .clock_drift_ppm = 2 * p->drift_ppm + 1000,
                .lazy_us = sim_has(n->sim, SIM_WITH_LAZINESS) ? p->heartbeat_us / 2 : 0,
                .lazy_entries = 8,
                .seed = n->sim->setup.seed * 1000 + n->id * 100000007 + n->life,
            },
        .append_bytes_max = append_bytes,
        .message_inflight_max = p->wire_inflight,
        .window_min_bytes = p->line_bytes_ms > 0 ? FLOW_WINDOW_MIN_BYTES / p->value_scale : 0,
        .append_runs_max = p->append_runs_max,
        .burst_bytes_max = sim_has(n->sim, SIM_WITH_BURSTS) ? append_bytes / 4 : UINT64_MAX,
        .cache_bytes_max = p->cache_bytes,
        .pending_writes_max = p->pending_writes,
        .pending_bytes_max = p->pending_bytes,
        .pending_reads_max = p->pending_reads,
        .apply_ahead_bytes = p->apply_ahead_bytes,
        .write_buffer_bytes_max = p->write_buffer_bytes,
        .backpressure_us = sim_has(n->sim, SIM_WITH_BURSTS) ? 80 * p->heartbeat_us : 0,
        .batch_delay_us = sim_has(n->sim, SIM_WITH_BURSTS) ? p->heartbeat_us / 16 : 0,
        .gather_peak = p->clients >= 8 ? 6 : 0,
        .idle_after_us = p->heartbeat_us / 8,
        .flush_timeout_us = SIM_FLUSH_TIMEOUTS * p->election_us,
        .probe_idle_us = SIM_SECOND_US,
        .trailing_entries = p->trailing,
        .trailing_bytes = p->trailing_bytes,
        .sending_bytes_max = p->sending_bytes,
        .history_ms = p->history_ms,
        .history_bytes = p->history_bytes,
        .standby_bytes = p->standby_bytes,
        .history_min_ms = p->bounds.history_min_ms,
        .index_pause_us = p->index_pause_us,
        .zone = sim_zone_of(n->sim, n->id),
    };
}

/* Collects the runs of equal terms, the entry sizes and the memberships of the log on disk. */
static void read_log(const struct sim_node *n, struct raft_run *runs, struct entry_mark *marks,
                     struct membership *memberships, struct replica_start *start)
{
    for (size_t i = 0; i < n->disk.count; i++) {
        const struct entry *e = n->disk.log[i];
        marks[start->mark_count++] =
            (struct entry_mark){e->index, (i > 0 ? marks[i - 1].bytes : 0) + e->size};
        if (start->run_count == 0 || runs[start->run_count - 1].term != e->term)
            runs[start->run_count++] = (struct raft_run){.first = e->index, .term = e->term};
        if (e->kind == RAFT_CONFIGURATION)
            ASSERT(membership_decode(slice_of(e->data, e->size), e->index,
                                     &memberships[start->membership_count++], nullptr) == 0);
    }
    start->runs = runs;
    start->marks = marks;
    start->memberships = memberships;
}

static size_t configuration_count(const struct sim_node *n)
{
    size_t count = 0;
    for (size_t i = 0; i < n->disk.count; i++)
        count += n->disk.log[i]->kind == RAFT_CONFIGURATION;
    return count;
}

static int new_replica(struct sim_node *n, const struct replica_start *start, struct err *err)
{
    struct replica_io io = {
        .self = n,
        .persist = sim_disk_persist,
        .apply = sim_state_apply,
        .read = sim_state_read,
        .log_read = sim_disk_log_read,
        .send = sim_net_send,
        .reply = sim_net_reply,
        .answer = sim_client_answer,
        .compact = sim_disk_compact,
        .snapshot_send = sim_snapshot_send,
        .install = sim_snapshot_install,
        .membership = note_membership,
        .state_changed = note_state,
        .stepped = sim_check_stepped,
    };
    n->options = replica_limits(n);
    return replica_new(&n->options, &io, start, &n->replica, err);
}

void sim_node_start(struct sim_node *n)
{
    struct sim *s = n->sim;
    struct err err = {};
    if (n->wiped || n->replica)
        return;
    struct raft_run *runs = mem_calloc(n->disk.count + 1, sizeof(*runs));
    struct membership *memberships = mem_calloc(configuration_count(n) + 1, sizeof(*memberships));
    struct entry_mark *marks = mem_calloc(n->disk.count + 1, sizeof(*marks));
    n->life++;
    sim_note(s, n->id, "starts");
    sim_state_open(n);
    sim_forward_start(n);
    struct replica_start start = {
        .now_us = sim_clock(n),
        .wall_ms = sim_wall_ms(n),
        .cluster_id = s->cluster_id,
        .hard = n->disk.hard,
        .fresh = !n->started,
        .snapshot = n->disk.base,
        .last_index = sim_disk_last(n),
        .applied = state_applied(n->state),
        .cluster_time_ms = state_cluster_time_ms(n->state),
        .header = *state_header(n->state),
        .auth = n->auth,
    };
    read_log(n, runs, marks, memberships, &start);
    if (start.applied < start.snapshot.index)
        sim_violated(s,
                     "n%" PRIu64 " starts with its log compacted up to entry %" PRIu64
                     ", but its state only at entry %" PRIu64,
                     n->id, start.snapshot.index, start.applied);
    n->started = true;
    n->paused_until_us = 0;
    n->trace_read = 0;
    if (new_replica(n, &start, &err) != 0)
        sim_violated(s, "n%" PRIu64 " fails to start: %s", n->id, err.text);
    mem_free(runs);
    mem_free(memberships);
    mem_free(marks);
    sim_check_started(n);
    witness_start(n, start.fresh);
    audit_start(n);
    sim_health_start(n);
    sim_discovery_start(n);
    n->wake_us = n->calls = 0;
    n->due_us[SIM_DUE_FLUSH] = s->now_us + s->plan.flush_us;
    n->due_us[SIM_DUE_SECOND] = s->now_us + prng_below(&s->state, SIM_SECOND_US);
    sim_node_after(n);
}

/* With `power`, the machine loses power: unsynced data is lost, and the clock starts again. */
void sim_node_kill(struct sim_node *n, bool power)
{
    struct sim *s = n->sim;
    if (!n->replica)
        return;
    sim_note(s, n->id, power ? "loses its power" : "is killed");
    n->life++;
    n->dying = true;
    sim_discovery_end(n);
    replica_free(n->replica);
    n->replica = nullptr;
    sim_forward_stop(n);
    sim_snapshot_crash(n);
    sim_disk_crash(n);
    sim_state_crash(n, power);
    sim_net_crash(n);
    SIM_MUST(n, n->ledger.writes == 0 && n->ledger.reads == 0, "exits without answering a request");
    n->dying = false;
    for (int i = 0; i < SIM_DUES; i++)
        n->due_us[i] = UINT64_MAX;
    unsettle(n);
    n->paused_until_us = 0;
    if (power) {
        n->clock_since_us = s->now_us;
        n->clock_base_us = sim_draw(&s->clock, 1000000, 100000000);
    }
}

/* ---- all nodes ---- */

/* A node keeps these options across restarts. */
static void draw_options(struct sim_node *n)
{
    static const uint64_t limits[] = {LIMIT_VALUE_BYTES_DEFAULT, 8 << 20,
                                      LIMIT_VALUE_BYTES_CEILING};
    struct sim *s = n->sim;
    n->election_us = s->plan.election_us;
    n->value_bytes_max = LIMIT_VALUE_BYTES_CEILING;
    if (!sim_has(s, SIM_WITH_OPTIONS))
        return;
    n->election_us += prng_below(&s->options, s->plan.election_us / 2);
    n->value_bytes_max = limits[prng_below(&s->options, sizeof(limits) / sizeof(limits[0]))];
}

struct sim_node *sim_node_new(struct sim *s)
{
    if (s->node_count == SIM_NODES_MAX)
        return nullptr;
    struct sim_node *n = &s->nodes[++s->node_count];
    n->id = s->node_count;
    n->sim = s;
    n->space = n->delete_space = UINT64_MAX;
    n->before = mem_alloc(raft_size()); /* initialized at each start */
    n->map = base_map_new();
    if (s->plan.loses_unsynced)
        base_map_mark(n->map);
    n->clock_since_us = s->now_us;
    n->clock_base_us = sim_draw(&s->clock, 1000000, 1000000000);
    if (sim_has(s, SIM_WITH_DRIFT)) {
        n->clock_ppm = (int32_t)prng_below(&s->clock, 2 * s->plan.drift_ppm + 1);
        n->clock_ppm -= (int32_t)s->plan.drift_ppm;
        n->wall_offset_ms = (int64_t)prng_below(&s->clock, 100000) - 50000;
    }
    draw_options(n);
    for (int i = 0; i < SIM_DUES; i++)
        n->due_us[i] = UINT64_MAX;
    unsettle(n);
    return n;
}

/* Makes entry 1 of every voter's log: the initial membership. */
static struct entry *first_entry(struct sim *s)
{
    struct membership *m = &s->first;
    struct entry *e;
    struct buf b;
    m->configuration.index = 1;
    m->configuration.count = s->plan.voters;
    for (uint32_t i = 0; i < s->plan.voters; i++) {
        m->configuration.members[i] = (struct raft_member){.id = i + 1, .flags = RAFT_VOTER};
        m->addresses[i].id = i + 1;
        snprintf(m->addresses[i].name, sizeof(m->addresses[i].name), "n%u", i + 1);
        snprintf(m->addresses[i].url, sizeof(m->addresses[i].url), "http://n%u:0", i + 1);
    }
    s->cluster_id = membership_cluster_id(m);
    buf_init(&b, LIMIT_ENTRY_BYTES);
    membership_encode(m, &b);
    e = entry_new(RAFT_CONFIGURATION, b.data, b.len);
    entry_place(e, 1, 1);
    buf_release(&b);
    return e;
}

void sim_nodes_make(struct sim *s)
{
    struct entry *first = first_entry(s);
    for (uint32_t i = 0; i < s->plan.voters; i++) {
        struct sim_node *n = sim_node_new(s);
        n->disk.hard.term = 1;
        sim_disk_put(n, first);
        sim_node_start(n);
    }
    entry_unref(first);
}

void sim_nodes_free(struct sim *s)
{
    for (uint32_t i = 1; i <= s->node_count; i++) {
        struct sim_node *n = &s->nodes[i];
        sim_node_kill(n, false);
        sim_disk_free(n);
        sim_state_free(n);
        mem_free(n->before);
    }
}

raft_id sim_leader(const struct sim *s)
{
    raft_id leader = 0;
    raft_term term = 0;
    for (uint32_t i = 1; i <= s->node_count; i++) {
        const struct raft *r = s->nodes[i].replica ? replica_raft(s->nodes[i].replica) : nullptr;
        if (r && raft_state(r) == RAFT_LEADER && raft_term_current(r) > term) {
            leader = i;
            term = raft_term_current(r);
        }
    }
    return leader;
}

/* At the end, wiped members are ignored: such a member may have reached any term on its own. */
bool sim_is_deposed(const struct sim *s, const struct raft *leader)
{
    for (uint32_t i = 1; i <= s->node_count; i++)
        if (s->nodes[i].disk.hard.term > raft_term_current(leader) &&
            !(s->calm && s->nodes[i].wiped) &&
            raft_configuration_find(raft_configuration_latest(leader), i))
            return true;
    return false;
}

raft_id sim_any(struct sim *s, struct prng *p)
{
    raft_id up[SIM_NODES_MAX];
    uint32_t count = 0;
    for (uint32_t i = 1; i <= s->node_count; i++)
        if (s->nodes[i].replica)
            up[count++] = i;
    uint64_t pick = prng_next(p);
    return count > 0 ? up[pick % count] : 0;
}

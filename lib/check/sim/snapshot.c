/*
 * Simulated snapshots. A snapshot is copied after a flush, sent in one piece, and installed
 * atomically.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

enum { SIM_TRANSFERS = SIM_NODES_MAX * SIM_NODES_MAX, SIM_STRAY_US = 600000 };

/* ---- copies ---- */

static struct sim_copy *copy_take(struct sim_node *n)
{
    struct sim_copy *copy = mem_zalloc(sizeof(*copy));
    struct state_image image;
    copy->references = 1;
    copy->map = base_map_clone(n->map);
    base_map_image(copy->map, &image);
    copy->cut.index = image.applied;
    copy->cut.term = image.applied_term;
    copy->cut.membership = image.membership;
    return copy;
}

void sim_copy_release(struct sim_copy *copy)
{
    if (!copy || --copy->references > 0)
        return;
    base_map_free(copy->map);
    mem_free(copy);
}

/* ---- sending ---- */

static void transfer_free(struct sim_transfer *t)
{
    sim_copy_release(t->copy);
    memset(t, 0, sizeof(*t));
}

static void later(struct sim *s, const struct sim_transfer *t, enum sim_event_kind kind,
                  uint64_t in_us)
{
    sim_push(s, s->now_us + in_us, kind, (uint32_t)(t - s->transfers), t->generation);
}

static struct sim_transfer *under_way(struct sim *s, const struct sim_node *n, raft_id peer)
{
    for (size_t i = 0; i < SIM_TRANSFERS; i++) {
        struct sim_transfer *t = &s->transfers[i];
        if (t->generation > 0 && t->from == n->id && t->to == peer && t->from_life == n->life)
            return t;
    }
    return nullptr;
}

static struct sim_transfer *free_transfer(struct sim *s)
{
    size_t i = 0;
    while (i < SIM_TRANSFERS && s->transfers[i].generation > 0)
        i++;
    ASSERT(i < SIM_TRANSFERS);
    s->transfers_used += i == s->transfers_used;
    return &s->transfers[i];
}

void sim_snapshot_send(void *self, raft_id peer, raft_index index)
{
    struct sim_node *n = self;
    struct sim *s = n->sim;
    struct sim_transfer *t = under_way(s, n, peer);
    if (t) { /* the replica will be told when that transfer ends */
        t->kept = index;
        return;
    }
    t = free_transfer(s);
    *t = (struct sim_transfer){
        .generation = ++s->generation,
        .from = n->id,
        .to = peer,
        .from_life = n->life,
        .term = raft_term_current(replica_raft(n->replica)),
        .wanted = index,
        .kept = index,
        .written_bytes = n->ledger.written_bytes,
    };
    later(s, t, SIM_COPIED, sim_draw(&s->disk, 100, 10 * s->plan.disk_range_us));
}

static void copied(struct sim *s, struct sim_transfer *t)
{
    struct sim_node *n = &s->nodes[t->from];
    uint64_t at_us;
    if (!sim_runs(n)) {
        later(s, t, SIM_COPIED, sim_resumes_us(n) - s->now_us);
        return;
    }
    sim_state_flush_all(n);
    if (n->life != t->from_life || n->installing) {
        if (n->life == t->from_life)
            later(s, t, SIM_SENT, 1000);
        else
            transfer_free(t);
        return;
    }
    t->copy = copy_take(n);
    if (t->copy->cut.index < t->wanted) { /* not applied yet; the replica will ask again */
        later(s, t, SIM_SENT, 1000);
        return;
    }
    t->kept = t->copy->cut.index;
    replica_snapshot_sending(n->replica, t->to, t->copy->cut.index);
    sim_note(s, n->id, "sends n%" PRIu64 " a snapshot at %" PRIu64, t->to, t->copy->cut.index);
    later(s, t, SIM_SENT, SIM_SNAPSHOT_TIMEOUT_US); /* a timeout; later events are ignored */
    if (sim_net_latency(s, t->from, t->to, &at_us) && at_us - s->now_us < SIM_SNAPSHOT_TIMEOUT_US)
        later(s, t, SIM_ARRIVED,
              2 * (at_us - s->now_us) + sim_draw(&s->net, 0,
                                                 !s->calm && prng_chance(&s->restarts, 1, 4)
                                                     ? 4 * n->election_us
                                                     : 50000));
}

/* Sends a snapshot that its sender has abandoned in favour of entries, so that the two race. */
void sim_snapshot_stray(struct sim *s)
{
    if (s->calm || !sim_has(s, SIM_WITH_STRAYS))
        return;
    struct sim_node *n = &s->nodes[sim_leader(s)];
    raft_id to = sim_any(s, &s->restarts);
    sim_push(s, sim_draw(&s->restarts, s->now_us, SIM_STRAY_US), SIM_STRAY, 0, 0);
    if (!sim_runs(n) || to == n->id || !membership_by_id(state_membership(n->state), to))
        return;
    sim_state_flush_all(n);
    struct sim_transfer *t = free_transfer(s);
    *t = (struct sim_transfer){.generation = ++s->generation,
                               .from = n->id,
                               .to = to,
                               .term = raft_term_current(replica_raft(n->replica)),
                               .kept = UINT64_MAX,
                               .copy = copy_take(n)};
    later(s, t, SIM_ARRIVED, sim_draw(&s->restarts, 0, s->plan.link_min_us));
    later(s, t, SIM_SENT, SIM_STRAY_US);
}

/* Sends the receiver's answer back. If it is lost, the sender times out. */
static void answer(struct sim *s, struct sim_transfer *t, bool ok)
{
    uint64_t at_us;
    if (!sim_net_link(s, t->to, t->from, &at_us))
        return;
    t->ok = ok;
    later(s, t, SIM_SENT, at_us - s->now_us);
}

static void arrived(struct sim *s, struct sim_transfer *t)
{
    struct sim_node *to = &s->nodes[t->to];
    if (!to->replica) {
        answer(s, t, false);
        return;
    }
    if (!sim_runs(to)) {
        later(s, t, SIM_ARRIVED, sim_resumes_us(to) - s->now_us);
        return;
    }
    /* A real snapshot arrives in pieces, so the last piece may reach a restarted process that
     * has forgotten whatever was not on its disk, such as its term. */
    if (sim_has(s, SIM_WITH_RESTARTS) && !s->calm && prng_chance(&s->restarts, 1, 8)) {
        sim_node_kill(to, false);
        sim_node_start(to);
    }
    int code = replica_snapshot_wanted(to->replica, t->from, t->term, t->copy->cut.index);
    audit_offer(to, t->term, t->copy->cut.index, code);
    /* The snapshot may have been wanted when its first piece arrived, and it may be delivered
     * twice. */
    bool again = sim_has(s, SIM_WITH_DUPLICATION) && !s->calm && prng_chance(&s->restarts, 1, 3);
    if (again)
        later(s, t, SIM_ARRIVED, sim_draw(&s->restarts, 0, s->plan.disk_range_us));
    if (again && code == ERR_AGAIN)
        SIM_MUST(to,
                 replica_snapshot_received(to->replica, to->generation + 1, &t->copy->cut,
                                           sim_clock(to)) == ERR_AGAIN,
                 "accepts a second snapshot while it installs one");
    if (code == 0 || (again && !replica_installing(to->replica))) {
        sim_copy_release(to->received);
        to->received = t->copy;
        t->copy->references++;
        code = replica_snapshot_received(to->replica, to->generation + 1, &t->copy->cut,
                                         sim_clock(to));
        if (code == ERR_CORRUPT)
            sim_violated(s, "n%" PRIu64 " rejects a valid snapshot from n%" PRIu64 " as corrupt",
                         t->to, t->from);
    }
    if (code == 0) {
        to->incoming = (uint32_t)(t - s->transfers) + 1;
        to->incoming_generation = t->generation;
    } else {
        answer(s, t, code == ERR_NOT_FOUND);
    }
    sim_node_after(to);
}

/* Answers the sender of a snapshot once its installation has ended. */
void sim_snapshot_poll(struct sim_node *n)
{
    struct sim *s = n->sim;
    if (n->incoming == 0 || replica_installing(n->replica))
        return;
    struct sim_transfer *t = &s->transfers[n->incoming - 1];
    if (t->generation == n->incoming_generation)
        answer(s, t, raft_commit_index(replica_raft(n->replica)) >= t->copy->cut.index);
    n->incoming = 0;
}

static void sent(struct sim *s, struct sim_transfer *t)
{
    struct sim_node *n = &s->nodes[t->from];
    struct sim_transfer done = *t;
    raft_index index = t->copy ? t->copy->cut.index : 0;
    if (n->life == t->from_life && !sim_runs(n)) {
        later(s, t, SIM_SENT, sim_resumes_us(n) - s->now_us);
        return;
    }
    transfer_free(t);
    if (n->life != done.from_life)
        return;
    sim_note(s, n->id, "has sent n%" PRIu64 " a snapshot: %s", done.to,
             done.ok ? "done" : "not done");
    replica_snapshot_sent(n->replica, done.to, done.ok, index, sim_clock(n));
    sim_node_after(n);
}

void sim_snapshot_event(struct sim *s, const struct sim_event *e)
{
    struct sim_transfer *t = &s->transfers[e->index];
    if (t->generation != e->generation)
        return;
    switch (e->kind) {
    case SIM_COPIED: copied(s, t); break;
    case SIM_ARRIVED: arrived(s, t); break;
    default: sent(s, t); break;
    }
}

/* ---- installing ---- */

void sim_snapshot_install(void *self, uint64_t generation, const struct snapshot_cut *cut)
{
    struct sim_node *n = self;
    struct sim *s = n->sim;
    if (n->installing || generation != n->generation + 1)
        sim_violated(s, "n%" PRIu64 " installs a snapshot twice", n->id);
    for (size_t i = 0; i < n->disk.queue_count; i++)
        if (n->disk.queue[(n->disk.queue_first + i) & (n->disk.queue_space - 1)].write)
            sim_violated(s, "n%" PRIu64 " installs a snapshot while it writes its log", n->id);
    audit_install(n, cut->index);
    n->installing = true;
    n->install_cut = *cut;
    n->install = n->received;
    n->received = nullptr;
    n->due_us[SIM_DUE_FLUSH] = n->due_us[SIM_DUE_CHECKPOINT] = UINT64_MAX;
    sim_node_due(n, SIM_DUE_INSTALL,
                 s->now_us + sim_disk_lag_us(n, SIM_STATE_FILE) +
                     sim_draw(&s->disk, s->plan.disk_min_us, 4 * s->plan.disk_range_us));
}

/* The commit point: from here on, the new state survives any crash. */
static bool commit(struct sim_node *n)
{
    bool kept_tail;
    sim_disk_install(n, &n->install_cut, &kept_tail);
    if (n->disk.hard.term < n->install_cut.term)
        sim_violated(n->sim,
                     "n%" PRIu64 " would be unable to restart: its snapshot has term %" PRIu64
                     ", but its own term is %" PRIu64,
                     n->id, n->install_cut.term, n->disk.hard.term);
    n->generation++;
    base_map_free(n->map);
    n->map = base_map_clone(n->install->map);
    sim_state_synced(n);
    sim_copy_release(n->install);
    n->install = nullptr;
    n->installing = false;
    n->sim->result->installs++;
    return kept_tail;
}

void sim_snapshot_installed(struct sim_node *n)
{
    struct sim *s = n->sim;
    if (n->disk.queue_count > 0 ||
        n->works.count > 0) { /* a compaction or reads are still pending */
        sim_node_due(n, SIM_DUE_INSTALL, s->now_us + 1000);
        return;
    }
    bool kept_tail = commit(n);
    sim_state_open(n);
    sim_node_due(n, SIM_DUE_FLUSH, s->now_us + s->plan.flush_us);
    sim_note(s, n->id, "has installed a snapshot at %" PRIu64, n->install_cut.index);
    replica_header_changed(n->replica, state_header(n->state));
    replica_installed(n->replica, kept_tail, sim_clock(n));
}

void sim_snapshot_crash(struct sim_node *n)
{
    if (n->installing && n->disk.queue_count == 0 && prng_chance(&n->sim->disk, 1, 2))
        commit(n);
    n->installing = false;
    sim_copy_release(n->install);
    sim_copy_release(n->received);
    n->install = n->received = nullptr;
    n->incoming = 0;
    for (size_t i = 0; i < SIM_TRANSFERS; i++) {
        struct sim_transfer *t = &n->sim->transfers[i];
        if (t->generation > 0 && t->from == n->id)
            transfer_free(t);
    }
}

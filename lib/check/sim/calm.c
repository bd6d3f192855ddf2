/*
 * The calm phase, which ends a run: links and disks take microseconds, and nothing is lost.
 *
 * Timeouts and retries mask many bugs by turning them into mere slowness, so in this phase
 * nothing may wait for a timer. Every request must be served at its first attempt within
 * SIM_PROMPT_US, and so must a leadership transfer and a removal. No node may campaign, no
 * append may be refused or sent twice, no snapshot may be sent, and sessions must expire on
 * time.
 */
#include "lib/check/sim/sim_internal.h"

enum {
    SIM_QUICK_US = 10, /* duration of a message, a disk write or an apply */
    SIM_PROMPT_US = 3000,
    SIM_CALM_REQUESTS = 60,
    SIM_SETTLE_US = 120000000,
    SIM_LOOK_US = 1000000, /* interval between a leader's checks for expired sessions */
};

static struct sim_node *leader_of(struct sim *s)
{
    return &s->nodes[sim_leader(s)];
}

/* ---- checks during the phase ---- */

/* A read on a follower may wait for a heartbeat: if an entry arrives after the news that it is
 * committed, the follower learns the commit index again only from the next heartbeat. */
void sim_calm_answered(struct sim *s, const struct sim_op *op)
{
    const struct sim_node *n = &s->nodes[op->at];
    const struct replica_request *r = &op->replica;
    if (!(s->prompt & witness_bit(n->id)))
        return;
    bool may_wait = !r->write && n != leader_of(s) && (r->min_index > 0 || r->index > op->last);
    SIM_MUST(n, op->answer.code == 0 || op->answer.code == ERR_OVERLOADED,
             "refuses a request in the calm phase");
    /* After a peak, a write may await others that never come. Runs with few clients have no such rule. */
    const uint64_t gather_us =
        r->write && n->options.gather_peak > 0 ? n->options.batch_delay_us : 0;
    SIM_MUST(n,
             s->now_us - op->called_us <=
                 SIM_PROMPT_US + gather_us + may_wait * 2 * s->plan.heartbeat_us,
             "lets a request wait for a timer in the calm phase");
}

void sim_calm_stepped(const struct sim_node *n, const struct raft_event *event,
                      const struct raft_update *u)
{
    const struct raft_message *m = event->message;
    SIM_MUST(n, !u->state_changed, "loses its leader or its leadership in the calm phase");
    if (event->type == RAFT_MESSAGE && m->type == RAFT_APPEND && m->entry_count > 0)
        SIM_MUST(n, u->write_first == m->prev_index + 1,
                 "receives entries twice or out of order in the calm phase");
    if (event->type == RAFT_READ && event->read.read_lease && raft_leader(n->before) == n->id &&
        n->asked_in != u->hard.term)
        SIM_MUST(n, u->read_count > 0, "has no read lease in the calm phase");
}

/* ---- the phase ---- */

/* Whether every exchange and transfer that began at the earlier, slower speeds has ended. */
static bool is_settled(const struct sim *s, uint64_t generation)
{
    for (uint32_t i = 0; i < s->exchange_count; i++)
        if (s->exchanges[i].generation > 0 && s->exchanges[i].generation <= generation)
            return false;
    for (uint32_t i = 0; i < s->transfers_used; i++)
        if (s->transfers[i].generation > 0)
            return false;
    return true;
}

static void settle(struct sim *s)
{
    struct sim_plan *p = &s->plan;
    uint64_t generation = s->generation, until_us = s->now_us + SIM_SETTLE_US;
    p->link_min_us = p->disk_min_us = p->value_scale = 1;
    p->link_range_us = p->disk_range_us = p->state_range_us = p->iteration_range_us = SIM_QUICK_US;
    p->think_us = p->call_us = SIM_QUICK_US;
    for (raft_id id = 1; id <= s->node_count; id++) {
        if (s->nodes[id].replica)
            sim_node_space(&s->nodes[id]);
        sim_node_after(&s->nodes[id]);
    }
    for (uint32_t i = 0; i < s->exchange_count; i++)
        s->exchanges[i].give_up_us = 0; /* large requests get no extra time */
    while (!is_settled(s, generation)) {
        if (s->now_us > until_us)
            sim_violated(
                s, "Liveness: a request or snapshot transfer never finishes in the calm phase");
        sim_run_until(s, s->now_us + p->election_us, nullptr);
    }
    sim_run_until(s, s->now_us + 2 * p->election_us, nullptr);
    sim_everybody_agrees(s);
    sim_run_until(s, s->now_us + 2 * p->heartbeat_us, nullptr);
}

static bool has_asked_enough(struct sim *s)
{
    return s->model.record_count >= s->enough_records;
}

static void serve(struct sim *s, uint32_t members)
{
    s->prompt = members;
    s->enough_records = s->model.record_count + SIM_CALM_REQUESTS;
    s->quiet = s->only_writes = false;
    s->cuts_wait = true; /* otherwise a follower that is a microsecond behind may need a snapshot */
    sim_clients_go_on(s);
    sim_run_until(s, s->now_us + s->plan.election_us, has_asked_enough);
    s->quiet = true;
    sim_everybody_agrees(s);
}

static bool has_no_sessions(struct sim *s)
{
    return s->model.now.sessions == 0;
}

static void sessions_end(struct sim *s)
{
    uint64_t looks = 2 + s->model.now.sessions / COMMAND_EXPIRE_MAX;
    sim_run_until(s, s->now_us + 1000 * s->plan.session_ttl_ms + looks * SIM_LOOK_US,
                  has_no_sessions);
    SIM_MUST(leader_of(s), has_no_sessions(s), "does not expire sessions on time");
    sim_everybody_agrees(s);
}

static struct sim_node *one_of(struct sim *s, uint32_t nodes)
{
    for (uint64_t skip = prng_below(&s->admin, (uint64_t)__builtin_popcount(nodes)); skip > 0;
         skip--)
        witness_take(&nodes);
    return &s->nodes[witness_take(&nodes)];
}

static void hand_over(struct sim *s)
{
    struct sim_node *n = leader_of(s),
                    *to = one_of(s, n->witness.sets.voters & ~witness_bit(n->id));
    sim_note(s, n->id, "is asked to hand over to n%u", (unsigned)to->id);
    replica_transfer(n->replica, to->id, sim_clock(n), nullptr);
    sim_node_after(n);
    sim_run_until(s, s->now_us + SIM_PROMPT_US, nullptr);
    SIM_MUST(to, raft_leader_ready(replica_raft(to->replica)),
             "does not take over leadership promptly in the calm phase");
}

static void remove_one(struct sim *s)
{
    struct sim_node *n = leader_of(s), *gone = one_of(s, n->witness.sets.members);
    const struct raft_change change = {.kind = RAFT_REMOVE, .id = gone->id};
    sim_note(s, n->id, "is asked to remove n%u", (unsigned)gone->id);
    replica_change(n->replica, &change, nullptr, sim_clock(n), nullptr);
    sim_node_after(n);
    sim_run_until(s, s->now_us + SIM_PROMPT_US, nullptr);
    SIM_MUST(gone, replica_removed(gone->replica) && sim_leader(s) != 0,
             "does not leave the cluster promptly in the calm phase");
}

void sim_calm(struct sim *s)
{
    uint32_t wiped = 0;
    sim_note(s, 0, "links and disks are quick from here on");
    settle(s);
    sim_zones_end(s);
    struct witness_sets sets = leader_of(s)->witness.sets;
    for (raft_id id = 1; id <= s->node_count; id++)
        wiped |= s->nodes[id].wiped ? witness_bit(id) : 0;
    sim_health_calm(s, sets, wiped);
    serve(s, sets.members & ~wiped);
    sim_indexes_finish(s, s->plan.index_pause_us + s->plan.flush_us + SIM_PROMPT_US,
                       " in the calm phase");
    sim_locks_calm(s);
    sim_leftovers_end(s);
    if (s->plan.session_ttl_ms < SIM_SESSION_MS)
        sessions_end(s);
    s->prompt = 0;
    if (sets.members & wiped || __builtin_popcount(sets.voters) < 2)
        return;
    hand_over(s);
    remove_one(s);
    sim_everybody_agrees(s);
}

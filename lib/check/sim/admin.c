/*
 * The simulated operator. It asks the current leader for membership changes and leadership
 * transfers, and repeats a change until a leader accepts it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

enum { SIM_ADMIN_US = 150000, SIM_ADMIN_TRIES = 100 };

static const char *const verbs[] = {[RAFT_ADD_LEARNER] = "add",
                                    [RAFT_PROMOTE] = "promote",
                                    [RAFT_REMOVE] = "remove",
                                    [RAFT_REPLACE] = "replace",
                                    [RAFT_MOVE] = "move"};

void sim_admin_job(struct sim *s, const struct raft_change *change, bool until_done)
{
    if (s->job_count == SIM_ADMIN_JOBS)
        return;
    s->jobs[s->job_count++] = (struct sim_job){.change = *change, .until_done = until_done};
    if (s->job_count == 1)
        sim_push(s, s->now_us, SIM_ADMIN, 0, 0);
}

static bool is_done(struct sim *s, const struct sim_job *job)
{
    raft_id leader = sim_leader(s);
    const struct raft *r = leader ? replica_raft(s->nodes[leader].replica) : nullptr;
    return r && !sim_is_deposed(s, r) && raft_leader_ready(r) && !raft_change_pending(r) &&
           !raft_configuration_find(raft_configuration_committed(r), job->change.id);
}

/* The node's entries may have been compacted out of every log, so membership is recorded when a
 * configuration commits. */
static bool was_member(const struct sim *s, raft_id id)
{
    return s->nodes[id].was_member;
}

/* Records where the leader appended an accepted change. Index 0 means that no change was needed. */
static void note_taken(struct sim *s, struct sim_job *job, const struct raft *r, raft_index before)
{
    raft_index index = raft_configuration_latest(r)->index;
    job->taken = index > before ? index : 0;
    job->taken_in = raft_term_current(r);
    if (job->taken == 0)
        return;
    s->accepted =
        sim_space(s->accepted, &s->accepted_space, s->accepted_count + 1, sizeof(s->accepted[0]));
    s->accepted[s->accepted_count++] =
        (struct sim_accepted){.index = index, .term = job->taken_in, .change = job->change};
}

/* A node that has already contacted the cluster may be added again only if its first addition
 * never took effect (member/changes.c). */
static bool is_welcome(const struct sim_node *newcomer, const struct membership *m)
{
    return !newcomer->replica || newcomer->disk.hard.term == 0 ||
           replica_not_yet_member(newcomer->replica) ||
           raft_configuration_find(&m->configuration, newcomer->id);
}

/* Simulates an operator's mistake: reusing the name or address of a member, which only that
 * member's replacement may do, or the replacement of that. The request names a configuration that
 * does not exist, so it never takes effect. */
static void ask_as_another(struct sim_node *n, struct raft_change change,
                           struct member_address address)
{
    const struct membership *m = replica_membership(n->replica);
    const struct member_address *other =
        &m->addresses[prng_below(&n->sim->admin, m->configuration.count)];
    if (membership_by_id(m, address.id) || n->ledger.stopping)
        return;
    if (prng_chance(&n->sim->admin, 1, 2))
        memcpy(address.name, other->name, sizeof(address.name));
    else
        memcpy(address.url, other->url, sizeof(address.url));
    const struct raft_member *old = raft_configuration_find(&m->configuration, change.id);
    bool taken = other->id != change.id && !(old && old->replaces == other->id);
    change.configuration_index = UINT64_MAX;
    int code = replica_change(n->replica, &change, &address, sim_clock(n), nullptr);
    SIM_MUST(n, (code == ERR_BAD_REQUEST) == taken,
             "misjudges whether a member's name or address is already in use");
}

/* Submits the job's change. Returns true if no further attempt is needed. */
static bool ask(struct sim *s, struct sim_job *job)
{
    raft_id leader = sim_leader(s);
    struct sim_node *n = &s->nodes[leader];
    raft_id added = job->change.kind == RAFT_REPLACE ? job->change.new_id : job->change.id;
    bool adds = job->change.kind == RAFT_ADD_LEARNER || job->change.kind == RAFT_REPLACE;
    struct err err = {};
    if (leader == 0 || !sim_runs(n))
        return false;
    const struct raft *r = replica_raft(n->replica);
    if (adds && !is_welcome(&s->nodes[added], replica_membership(n->replica))) {
        if (!was_member(s, added))
            sim_violated(s, "n%" PRIu64 " was never a member, but is refused as a removed member",
                         added);
        return true;
    }
    if (adds)
        ask_as_another(n, job->change, sim_address(added, s->nodes[added].port));
    raft_index before = raft_configuration_latest(r)->index;
    /* the new port is the index of the change's entry */
    bool moves = job->change.kind == RAFT_MOVE;
    struct member_address address =
        sim_address(added, moves ? (uint32_t)raft_last_index(r) + 1 : s->nodes[added].port);
    int code = replica_change(n->replica, &job->change, adds || moves ? &address : nullptr,
                              sim_clock(n), &err);
    if (code == 0)
        note_taken(s, job, r, before);
    sim_node_after(n);
    sim_note(s, leader, "is asked to %s n%" PRIu64 ": %s", verbs[job->change.kind], job->change.id,
             code ? err.text : "taken");
    SIM_MUST(n, code != 0 || !n->ledger.stopping,
             "accepts a membership change while it is shutting down");
    if (code == ERR_CONFLICT) /* it may have named an outdated configuration */
        job->change.configuration_index = 0;
    return code != ERR_SHUTTING_DOWN && code != ERR_NO_LEADER && code != ERR_CONFLICT &&
           job->taken == 0;
}

/* The operator waits until the change commits, and submits it again if it was rolled back. */
static bool follow_up(struct sim *s, struct sim_job *job)
{
    raft_id leader = sim_leader(s);
    const struct raft *r = leader ? replica_raft(s->nodes[leader].replica) : nullptr;
    if (sim_check_is_committed(s, job->taken, job->taken_in))
        return true;
    if (!r || !raft_leader_ready(r) || raft_term_current(r) == job->taken_in)
        return false;
    job->taken = 0; /* a later leader has committed its no-op without this entry */
    return ask(s, job);
}

void sim_admin_event(struct sim *s)
{
    struct sim_job *job = &s->jobs[0];
    if (s->job_count == 0)
        return;
    bool over = job->until_done  ? is_done(s, job)
                : job->taken > 0 ? follow_up(s, job)
                                 : ask(s, job);
    if (!over && job->until_done)
        ask(s, job);
    if (over || (!job->until_done && ++job->tries == SIM_ADMIN_TRIES))
        memmove(&s->jobs[0], &s->jobs[1], --s->job_count * sizeof(s->jobs[0]));
    if (s->job_count > 0)
        sim_push(s, sim_draw(&s->admin, s->now_us, SIM_ADMIN_US), SIM_ADMIN, 0, 0);
}

/* ---- checking the outcome ---- */

void sim_admin_committed(struct sim *s, const struct membership *m)
{
    uint32_t *ports = s->model.ports;
    raft_index index = m->configuration.index;
    for (size_t i = 0; i < s->accepted_count; i++) {
        const struct sim_accepted *a = &s->accepted[i];
        if (a->change.kind == RAFT_MOVE && a->index == index &&
            sim_check_is_committed(s, index, a->term))
            ports[a->change.id] = (uint32_t)index;
    }
    for (raft_id id = 1; id <= s->node_count; id++) {
        const struct member_address *has = membership_by_id(m, id);
        if (has && sim_has(s, SIM_WITH_MOVES)) /* any port that the node has had is valid */
            ports[id] = (uint32_t)sim_min(sim_port_of(has->url), s->nodes[id].port);
        const struct member_address want = sim_address(id, ports[id]);
        ports[id] = has ? ports[id] : 0;
        SIM_MUST(&s->nodes[id],
                 !has || (strcmp(has->name, want.name) == 0 && strcmp(has->url, want.url) == 0),
                 "is listed in the log with an address that it was not given");
    }
}

static bool names(const struct raft_change *change, raft_id id)
{
    return change->id == id || (change->kind == RAFT_REPLACE && change->new_id == id);
}

/* Whether a later committed change concerns a node that this change names, and so determines its
 * final status. A later change that only makes such a node replace another member does not
 * count. */
static bool is_superseded(const struct sim *s, const struct sim_accepted *a)
{
    for (size_t i = 0; i < s->accepted_count; i++) {
        const struct sim_accepted *b = &s->accepted[i];
        if (b->change.kind == RAFT_MOVE || b->index <= a->index ||
            !sim_check_is_committed(s, b->index, b->term))
            continue;
        if (names(&b->change, a->change.id) ||
            (a->change.kind == RAFT_REPLACE && b->change.id == a->change.new_id))
            return true;
    }
    return false;
}

void sim_admin_end(struct sim *s)
{
    const struct raft_configuration *c =
        raft_configuration_latest(replica_raft(s->nodes[sim_leader(s)].replica));
    for (size_t i = 0; i < s->accepted_count; i++) {
        const struct sim_accepted *a = &s->accepted[i];
        bool leaves = a->change.kind == RAFT_REPLACE || a->change.kind == RAFT_REMOVE;
        if (a->change.kind == RAFT_MOVE || !sim_check_is_committed(s, a->index, a->term) ||
            is_superseded(s, a))
            continue;
        if (leaves == (raft_configuration_find(c, a->change.id) != nullptr))
            sim_violated(s,
                         "n%" PRIu64 " is %s member, although the change at index %" PRIu64
                         " to %s it was committed",
                         a->change.id, leaves ? "still a" : "no", a->index, verbs[a->change.kind]);
    }
}

bool sim_admin_transfer(struct sim *s, uint64_t pick)
{
    raft_id leader = sim_leader(s);
    struct sim_node *n = &s->nodes[leader];
    if (leader == 0 || !sim_runs(n))
        return false;
    raft_id to = pick % 3 == 0 ? 0 : 1 + pick / 3 % s->node_count;
    int code = replica_transfer(n->replica, to, sim_clock(n), nullptr);
    s->result->transfers += code == 0;
    sim_note(s, leader, "is asked to hand over to n%" PRIu64 ": %s", to,
             code ? err_name(code) : "taken");
    sim_node_after(n);
    return true;
}

/*
 * The liveness checks at the end of a run. Safety checks alone are not enough, because a cluster
 * that does nothing is safe. So the faults end, as many nodes as a majority can spare are
 * frozen, and each other member must serve a read and a write within a time bound. Then all
 * nodes are healed and must converge.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

/* ---- which nodes can be spared ---- */

static bool has_majority(const struct sim *s, const struct raft_configuration *c, uint32_t flag,
                         uint32_t frozen)
{
    uint32_t voters = 0, left = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        raft_id id = c->members[i].id;
        if (!(c->members[i].flags & flag))
            continue;
        voters++;
        left += !s->nodes[id].wiped && !(frozen >> id & 1);
    }
    return voters == 0 || left > voters / 2;
}

/* A learner that is to become a voter may do so at any moment, so it must not be frozen. */
static bool has_its_learners(const struct raft_configuration *c, uint32_t frozen)
{
    for (uint32_t i = 0; i < c->count; i++)
        if ((c->members[i].flags & RAFT_AUTO_PROMOTE) && frozen >> c->members[i].id & 1)
            return false;
    return true;
}

/* A majority must remain in every configuration that may be in effect, which means all in any
 * log. */
static bool can_spare(struct sim *s, uint32_t frozen)
{
    for (uint32_t i = 1; i <= s->node_count; i++) {
        const struct raft *r = s->nodes[i].replica ? replica_raft(s->nodes[i].replica) : nullptr;
        const struct raft_configuration *c = r ? raft_configuration_latest(r) : nullptr;
        while (c && c->count > 0) {
            if (!has_majority(s, c, RAFT_VOTER, frozen) ||
                !has_majority(s, c, RAFT_VOTER_OLD, frozen) || !has_its_learners(c, frozen))
                return false;
            c = c->index > 0 ? raft_configuration_at(r, c->index - 1) : nullptr;
        }
    }
    return true;
}

uint32_t sim_spare(struct sim *s, uint32_t first, uint32_t never)
{
    uint32_t spare = can_spare(s, first) ? first : 0;
    for (uint32_t tries = 0; tries < 2 * s->node_count; tries++) {
        uint32_t more = spare | 1u << (1 + prng_below(&s->fault, s->node_count));
        if (!(more & never) && can_spare(s, more))
            spare = more;
    }
    return spare;
}

void sim_freeze(struct sim *s, uint32_t nodes)
{
    for (uint32_t i = 1; i <= s->node_count; i++) {
        struct sim_node *n = &s->nodes[i];
        if (!(nodes >> i & 1) || !n->replica)
            continue;
        sim_note(s, i, "is frozen");
        n->paused_until_us = UINT64_MAX;
        sim_node_due(n, SIM_DUE_WAKE, n->due_us[SIM_DUE_WAKE]);
    }
}

/* ---- bounds ---- */

/* The time bound for progress. It allows for split elections, for timeouts of lost replies and
 * snapshots, and for a client that asks the wrong nodes first. */
uint64_t sim_progress_us(const struct sim *s)
{
    uint64_t bytes = SIM_VALUE_BYTES * s->plan.value_scale / 3 * 4 * s->plan.wire_inflight *
                     (s->plan.uplinks ? s->node_count : 1);
    uint64_t line_us = s->plan.line_bytes_ms > 0 ? 1000 * bytes / s->plan.line_bytes_ms : 0;
    return 20 * s->plan.election_us + 3 * (2 * (uint64_t)SIM_PEER_TIMEOUT_US + line_us) +
           2 * SIM_SNAPSHOT_TIMEOUT_US + 5 * (s->plan.timeout_us + 1000000);
}

static bool has_succeeded(struct sim *s)
{
    return s->succeeded > 0;
}

void sim_write_succeeds(struct sim *s, const char *when)
{
    s->frozen_us = s->now_us; /* an answer that was already in flight is not progress */
    s->succeeded = 0;
    s->quiet = false;
    s->only_writes = true;
    sim_clients_go_on(s);
    sim_run_until(s, s->now_us + sim_progress_us(s), has_succeeded);
    if (!has_succeeded(s) && s->setup.until_us == 0)
        sim_violated(s,
                     "Liveness: a majority is healthy, but no write succeeds for %" PRIu64 " ms%s",
                     sim_progress_us(s) / 1000, when);
}

/* Whether the cluster has converged: every member that still exists has applied the leader's
 * whole log, and no membership change is in progress. */
static bool agree(struct sim *s)
{
    /* cheap test first: this runs after every event */
    if (s->op_free_count < SIM_OPS || !sim_clients_idle(s))
        return false;
    raft_id leader = sim_leader(s);
    const struct raft *r = leader ? replica_raft(s->nodes[leader].replica) : nullptr;
    if (!r || sim_is_deposed(s, r) || !raft_leader_ready(r) ||
        raft_commit_index(r) < raft_last_index(r))
        return false;
    const struct raft_configuration *c = raft_configuration_latest(r);
    if (c->joint)
        return false;
    for (uint32_t i = 0; i < c->count; i++) {
        const struct sim_node *n = &s->nodes[c->members[i].id];
        if (c->members[i].flags & RAFT_AUTO_PROMOTE)
            return false;
        if (!n->wiped && (!n->replica || replica_applied_index(n->replica) < raft_last_index(r)))
            return false;
    }
    return sim_addresses_logged(s, replica_membership(s->nodes[leader].replica));
}

/* Explains why the cluster has not converged. */
static void describe_missing(struct sim *s, char *out, size_t bytes)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    raft_id leader = sim_leader(s);
    const struct raft *r = leader ? replica_raft(s->nodes[leader].replica) : nullptr;
    snprintf(out, bytes, "%s",
             !r                           ? "there is no leader"
             : !raft_leader_ready(r)      ? "the leader's no-op is not committed"
             : !sim_clients_idle(s)       ? "a client was never answered"
             : s->op_free_count < SIM_OPS ? "a request is still in flight"
             : raft_commit_index(r) < raft_last_index(r)
                 ? "the leader does not commit its last entry"
             : !sim_addresses_logged(s, replica_membership(s->nodes[leader].replica))
                 ? "the log lacks the address of a member"
                 : "a membership change does not finish");
    uint32_t count = r ? raft_progress(r, views) : 0;
    for (uint32_t i = 0; i < count; i++) {
        static const char *const states[] = {"probe", "pipeline", "snapshot"};
        const struct sim_node *n = &s->nodes[views[i].id];
        if (!n->wiped && n->replica && replica_applied_index(n->replica) < raft_last_index(r))
            snprintf(out, bytes,
                     "n%" PRIu64 " has applied %" PRIu64 " of %" PRIu64
                     " entries; its leader n%" PRIu64 " has match index %" PRIu64
                     ", next index %" PRIu64 ", %u appends in flight, state %s",
                     n->id, replica_applied_index(n->replica), raft_last_index(r), leader,
                     views[i].match, views[i].next, views[i].inflight, states[views[i].state]);
    }
}

void sim_everybody_agrees(struct sim *s)
{
    uint64_t steps;
    do { /* the steps of indexes keep the log growing, but each brings their end nearer */
        steps = s->model.catalogs.steps;
        sim_run_until(s, s->now_us + 2 * sim_progress_us(s), agree);
    } while (!agree(s) && s->model.catalogs.steps > steps);
    if (s->setup.until_us > 0 || agree(s))
        return;
    char missing[SIM_TEXT_BYTES / 2];
    describe_missing(s, missing, sizeof(missing));
    sim_violated(s,
                 "Liveness: all nodes are healthy, but have not converged after %" PRIu64 " ms: %s",
                 2 * sim_progress_us(s) / 1000, missing);
}

/* Uses the committed log, because there may be no leader at the moment. A change that was in
 * progress when the faults ended may still remove the node. */
static bool is_member(const struct sim *s, raft_id id)
{
    return s->model.members & witness_bit(id);
}

static bool has_served_or_left(struct sim *s)
{
    return sim_probe_served(s) || !is_member(s, s->clients[SIM_PROBE].only);
}

/* Every member that is not frozen must serve a read and a write that are sent only to it. */
static void everybody_serves(struct sim *s, uint32_t frozen)
{
    for (uint32_t i = 0; i < 2 * s->node_count; i++) {
        raft_id id = 1 + i / 2;
        bool reads = i % 2 == 0;
        if (!is_member(s, id) || frozen >> id & 1 || s->nodes[id].wiped)
            continue;
        sim_probe(s, id, reads);
        sim_run_until(s, s->now_us + sim_progress_us(s), has_served_or_left);
        if (!has_served_or_left(s) && s->setup.until_us == 0)
            sim_violated(s,
                         "Liveness: n%" PRIu64 " is healthy, but serves no %s for %" PRIu64 " ms%s",
                         id, reads ? "read" : "write", sim_progress_us(s) / 1000,
                         frozen ? ", while a minority is frozen" : "");
        sim_probe_end(s);
    }
}

static bool joiner_votes(struct sim *s)
{
    raft_id leader = sim_leader(s);
    const struct raft *r = leader ? replica_raft(s->nodes[leader].replica) : nullptr;
    const struct raft_configuration *c = r ? raft_configuration_committed(r) : nullptr;
    const struct raft_member *m = c ? raft_configuration_find(c, s->joiner) : nullptr;
    return m && !c->joint && m->flags & RAFT_VOTER;
}

static void add(struct sim *s, raft_id id)
{
    sim_admin_job(
        s, &(struct raft_change){.kind = RAFT_ADD_LEARNER, .id = id, .auto_promote = true}, false);
}

bool sim_join(struct sim *s)
{
    s->joiner = sim_new_member(s);
    if (s->joiner == 0)
        return false;
    add(s, s->joiner);
    sim_run_until(s, s->now_us + sim_progress_us(s), joiner_votes);
    return joiner_votes(s);
}

/* A new member must become a voter even though another one, added before it, does not answer. */
static void newcomers(struct sim *s)
{
    raft_id silent = sim_new_member(s);
    s->joiner = silent ? sim_new_member(s) : 0;
    if (s->joiner == 0)
        return;
    s->nodes[silent].paused_until_us = s->now_us + 4 * sim_progress_us(s);
    sim_node_due(&s->nodes[silent], SIM_DUE_WAKE, s->nodes[silent].due_us[SIM_DUE_WAKE]);
    add(s, silent);
    add(s, s->joiner);
    sim_run_until(s, s->now_us + 2 * sim_progress_us(s), joiner_votes);
    if (!joiner_votes(s) && s->setup.until_us == 0)
        sim_violated(s,
                     "Liveness: n%" PRIu64 " was added, but is not a voter after %" PRIu64
                     " ms, while n%" PRIu64 " does not answer",
                     s->joiner, 2 * sim_progress_us(s) / 1000, silent);
    sim_heal_node(&s->nodes[silent]);
    sim_everybody_agrees(s);
}

/* ---- network traffic ---- */

enum { WRITING_US = 5000000 };

/* With no losses or failures, each entry should cross each link about once, however slow the
 * link is. The margin allows for the probes of a new leader. */
static void check_lines(struct sim *s, raft_id leader, uint64_t took_us)
{
    const uint64_t bytes_free = 8 * SIM_VALUE_BYTES * s->plan.value_scale;
    const struct raft_configuration *c =
        raft_configuration_latest(replica_raft(s->nodes[leader].replica));
    uint64_t written = s->nodes[leader].written_bytes;
    for (uint32_t i = 0; i < c->count; i++) {
        raft_id to = c->members[i].id;
        uint64_t sent = sim_line(s, leader, to)->sent;
        sim_note(s, leader, "sent n%" PRIu64 " %" PRIu64 " kB, and wrote %" PRIu64 " kB", to,
                 sent / 1000, written / 1000);
        if (sent > written + written / 2 + bytes_free)
            sim_violated(s,
                         "n%" PRIu64 " has sent n%" PRIu64 " %" PRIu64
                         " kB of entries over a healthy link, but has written only %" PRIu64 " kB",
                         leader, to, sent / 1000, written / 1000);
    }
    const uint64_t needed_us =
        1000 * written * (s->plan.uplinks ? c->count - 1 : 1) / s->plan.line_bytes_ms;
    if (took_us > sim_max(needed_us + needed_us / 2, WRITING_US) + s->plan.timeout_us +
                      2 * (SIM_PEER_TIMEOUT_US + s->plan.line_queue_us))
        sim_violated(s,
                     "Liveness: the lines need %" PRIu64 " ms for the entries of n%" PRIu64
                     ", but the members have them only after %" PRIu64 " ms",
                     needed_us / 1000, leader, took_us / 1000);
}

static void write_over_lines(struct sim *s)
{
    const uint64_t began_us = s->now_us;
    raft_id leader = sim_leader(s);
    raft_term term = raft_term_current(replica_raft(s->nodes[leader].replica));
    for (raft_id id = 1; id <= s->node_count; id++) {
        s->nodes[id].written_bytes = 0;
        sim_line(s, leader, id)->sent = 0;
    }
    s->quiet = false;
    sim_clients_go_on(s);
    sim_run_until(s, s->now_us + WRITING_US, nullptr);
    s->quiet = true;
    sim_everybody_agrees(s);
    if (sim_leader(s) == leader &&
        raft_term_current(replica_raft(s->nodes[leader].replica)) == term)
        check_lines(s, leader, s->now_us - began_us);
    else if (s->nodes[leader].asked_in != term) /* it may hand over, as to a preferred zone */
        sim_violated(s, "n%" PRIu64 " has lost its office, although only its lines were busy",
                     leader);
}

/* ---- the end ---- */

static void progress(struct sim *s)
{
    for (uint32_t i = 1; i <= s->node_count; i++)
        sim_heal_node(&s->nodes[i]);
    uint32_t frozen = sim_spare(s, 0, sim_address_changes_end(s));
    sim_freeze(s, frozen);
    sim_write_succeeds(s, "");
    s->quiet = true;
    if (frozen != 0)
        everybody_serves(s, frozen);
}

void sim_end(struct sim *s)
{
    s->calm = true;
    sim_note(s, 0, "the faults are over");
    s->lossy_until_us = 0;
    s->job_count = 0;
    progress(s);
    for (uint32_t i = 1; i <= s->node_count; i++)
        sim_heal_node(&s->nodes[i]);
    sim_everybody_agrees(s);
    if (s->setup.until_us > 0)
        return;
    sim_indexes_end(s);
    everybody_serves(s, 0);
    sim_everybody_agrees(s);
    if (sim_has(s, SIM_WITH_NEWCOMERS))
        newcomers(s);
    if (s->plan.line_bytes_ms > 0)
        write_over_lines(s);
    sim_admin_end(s);
    if (sim_has(s, SIM_WITH_HARDSHIPS))
        sim_lasting_fault(s);
    if (sim_has(s, SIM_WITH_MOVES))
        sim_relocation(s);
    sim_calm(s);
    const struct raft_configuration *c =
        raft_configuration_latest(replica_raft(s->nodes[sim_leader(s)].replica));
    for (uint32_t i = 0; i < c->count; i++)
        if (!s->nodes[c->members[i].id].wiped)
            sim_model_state(&s->nodes[c->members[i].id]);
    sim_watchers_catch_up(s, sim_leader(s));
    sim_model_end(s);
}

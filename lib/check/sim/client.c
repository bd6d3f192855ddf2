/*
 * Simulated clients. Each sends one request at a time to some node and waits for the answer.
 * Where that is safe, it retries with the same sequence number. The node may forward an attempt
 * to the leader (forward.c), and both the request and its answer may be lost.
 *
 *     idle --begins--> waiting --final answer, or no attempts left--> idle
 *                       |  ^
 *                       '--'  failure or timeout: another attempt
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"
#include "lib/kv/txn/trial.h"

enum {
    SIM_CALL_LOST = 2,
    SIM_BACK_OFF_US = 60000,
    SIM_REST_US = 2000000,
    SIM_MARGIN_US = 300000,
    /* time beyond the session TTL; a leader checks for expiry every second */
    SIM_AWAY_US = 5000000,
    SIM_LATE_US = 15000000, /* longest wait in a paused node's socket; sessions live longer */
};

/* ---- ops ---- */

struct sim_op *sim_op_new(struct sim *s)
{
    struct sim_op *op;
    if (s->op_free_count == 0)
        return nullptr;
    if (s->op_free > 0) {
        op = &s->ops[s->op_free - 1];
        s->op_free = op->next_free;
    } else { /* a slot that has never been used */
        op = &s->ops[s->op_made++];
    }
    s->op_free_count--;
    memset(op, 0, sizeof(*op));
    op->generation = ++s->generation;
    op->made_us = s->now_us;
    return op;
}

void sim_op_free(struct sim *s, struct sim_op *op)
{
    ASSERT(op->generation > 0 && !op->held);
    op->generation = 0;
    op->next_free = s->op_free;
    s->op_free = (uint32_t)(op - s->ops) + 1;
    s->op_free_count++;
}

void sim_op_later(struct sim *s, const struct sim_op *op, enum sim_event_kind kind, uint64_t at_us)
{
    sim_push(s, at_us, kind, (uint32_t)(op - s->ops), op->generation);
}

static uint64_t call_us(struct sim *s)
{
    return sim_draw(&s->client, 20, s->plan.call_us);
}

/* ---- from the node back to the client ---- */

static void unknown(struct sim_op *op, const struct sim_record *r)
{
    memset(&op->answer, 0, sizeof(op->answer));
    op->answer.code = ERR_TIMEOUT;
    op->answer.outcome = sim_kind_writes(r->kind) ? OUTCOME_UNKNOWN : OUTCOME_NONE;
}

static void answer_client(struct sim *s, struct sim_op *op)
{
    if (sim_chance(&s->client, SIM_CALL_LOST) && !s->calm)
        sim_op_free(s, op); /* the answer is lost, and the client times out */
    else
        sim_op_later(s, op, SIM_ANSWER, s->now_us + call_us(s));
}

static void respond(struct sim *s, struct sim_op *op, bool broken)
{
    op->held = false;
    sim_calm_answered(s, op);
    if (op->forwarder != 0)
        sim_forward_reply(s, op, broken);
    else
        answer_client(s, op);
}

/* A node that is killed breaks its connections; one that shuts down answers first. */
static bool breaks_connections(const struct sim_node *n)
{
    return n->dying && !n->ledger.stopping;
}

void sim_client_forwarded(struct sim_node *n, struct sim_op *op)
{
    if (breaks_connections(n))
        unknown(op, &n->sim->model.records[op->record]);
    answer_client(n->sim, op);
}

void sim_client_answer(void *self, struct replica_request *r, const struct replica_answer *a)
{
    struct sim_node *n = self;
    struct sim *s = n->sim;
    struct sim_op *op = (struct sim_op *)r;
    if (op->generation == 0 || !op->held || op->at != n->id)
        sim_violated(s, "n%" PRIu64 " answers a request twice", n->id);
    audit_answer(n, op, a);
    op->answer = *a;
    if (breaks_connections(n))
        unknown(op, &s->model.records[op->record]);
    respond(s, op, breaks_connections(n));
}

void sim_client_read_done(struct sim_node *n, struct sim_op *op)
{
    if (op->generation == 0 || !op->held || op->at != n->id)
        sim_violated(n->sim, "n%" PRIu64 " answers a read twice", n->id);
    audit_read_served(n, op);
    memset(&op->answer, 0, sizeof(op->answer));
    respond(n->sim, op, false);
}

void sim_client_lost(struct sim_node *n, struct sim_op *op)
{
    if (op->generation == 0 || !op->held || op->at != n->id)
        sim_violated(n->sim, "n%" PRIu64 " still holds a read that was already answered", n->id);
    n->ledger.reads--;
    unknown(op, &n->sim->model.records[op->record]);
    respond(n->sim, op, true);
}

/* ---- at a node ---- */

static void write_here(struct sim_node *n, struct sim_op *op, const struct sim_record *r)
{
    struct sim_command made;
    sim_command_make(n->sim, &made, r, op->record);
    SIM_MUST(n, command_need(&made.command) == sim_need(r),
             "misjudges whether a write adds, frees or renews");
    bool admitted = replica_admits(n->replica, &made.command, &op->answer);
    audit_admission(n, r, &made.command, admitted ? nullptr : &op->answer);
    if (admitted) {
        /* This client takes a refusal as final, which that of a trial in a session is not. */
        made.command.delete_limit = r->session == 0 && op->record % 2 ? COMMAND_TRIAL : 0;
        op->held = true;
        op->replica.served_revision = sim_served_revision(n, r);
        replica_write_request(n->replica, &op->replica, &made.command, sim_clock(n));
        audit_command(n, op, &made.command);
    } else {
        respond(n->sim, op, false);
    }
    buf_release(&made.writes);
}

/* Postpones or refuses a write while the log takes none, and returns false if the write may go on.
 * As in server/txn/write_queue.c, it is refused if too little of its time is left. */
static bool hold_write(struct sim_node *n, struct sim_op *op, bool forwarded)
{
    struct sim *s = n->sim;
    const struct replica_admission admission = replica_admission(n->replica, sim_clock(n));
    const bool overdue = s->now_us >= op->made_us + op->timeout_us / 4 * 3;
    audit_held(n, &admission);
    if (!admission.window_full && (!admission.paused || overdue))
        return false;
    if (overdue) {
        op->answer.code = ERR_OVERLOADED;
        op->answer.outcome = OUTCOME_NOT_APPLIED;
        respond(s, op, false);
    } else {
        sim_op_later(s, op, forwarded ? SIM_FORWARDED : SIM_CALL, s->now_us + s->plan.heartbeat_us);
    }
    return true;
}

static void call_write(struct sim_node *n, struct sim_op *op, bool forwarded)
{
    const struct sim_record *r = &n->sim->model.records[op->record];
    raft_id leader = 0;
    op->at = n->id;
    op->replica.write = true;
    if (r->value_bytes * n->sim->plan.value_scale > n->value_bytes_max) {
        op->answer.code = ERR_TOO_LARGE;
        op->answer.outcome = OUTCOME_NOT_APPLIED;
        respond(n->sim, op, false);
        return;
    }
    if (hold_write(n, op, forwarded))
        return;
    size_t bytes = sim_key(r->key).len + r->value_bytes;
    enum command_need need = sim_need(r);
    enum replica_route route =
        replica_route_write(n->replica, bytes, need, forwarded, &leader, &op->answer);
    /* A healthy node refuses a write to which its sender has no right, any write while its cluster
     * takes none, and a write that was forwarded to it after it stopped leading. */
    if (sim_model_closed(n->sim, n->ledger.applied) == 0 &&
        sim_may_write(n->sim, sim_rules_at(n->sim, n->sim->model.applied), r) == 0 &&
        (!forwarded || raft_state(replica_raft(n->replica)) == RAFT_LEADER))
        sim_health_asked(n);
    audit_route(n, bytes, need, forwarded, route, &op->answer);
    switch (route) {
    case REPLICA_HERE: write_here(n, op, r); break;
    case REPLICA_FORWARD: sim_forward_submit(n, op, bytes); break;
    case REPLICA_REFUSE: respond(n->sim, op, false); break;
    }
}

static void call_read(struct sim_node *n, struct sim_op *op)
{
    const struct sim_record *r = &n->sim->model.records[op->record];
    op->at = n->id;
    op->replica.mode = r->mode;
    op->replica.min_index = r->min_index;
    op->replica.max_stale_us = r->max_stale_us;
    op->held = true;
    op->commit = n->sim->check.commit;
    op->last = raft_last_index(replica_raft(n->replica));
    n->ledger.reads++;
    replica_read_request(n->replica, &op->replica, sim_clock(n));
}

/* An op arrives at its node, from the client or from a forwarding node. */
static void call(struct sim *s, struct sim_op *op, bool forwarded)
{
    const struct sim_record *r = &s->model.records[op->record];
    struct sim_node *n = &s->nodes[op->at];
    if (!n->replica || (sim_runs(n) && !sim_partner_passes(n, r))) {
        op->answer.code = ERR_UNREACHABLE;
        op->answer.outcome = OUTCOME_NOT_APPLIED;
        respond(s, op, true);
        return;
    }
    if (n->paused_until_us > op->made_us + SIM_LATE_US) { /* the client has long since hung up */
        sim_op_free(s, op);
        return;
    }
    if (!sim_runs(n)) {
        sim_op_later(s, op, forwarded ? SIM_FORWARDED : SIM_CALL, n->paused_until_us);
        return;
    }
    op->called_us = s->now_us;
    op->replica.received_us = sim_clock(n);
    op->replica.deadline_us = sim_clock(n) + op->timeout_us;
    if (sim_kind_writes(r->kind))
        call_write(n, op, forwarded);
    else
        call_read(n, op);
    sim_node_after(n);
}

/* ---- client behaviour ---- */

static struct sim_client *client_of(struct sim *s, const struct sim_record *r)
{
    return &s->clients[r->client];
}

void sim_client_wake(struct sim *s, struct sim_client *c, uint64_t at_us)
{
    sim_push(s, at_us, SIM_CLIENT, c->number, ++c->turn);
}

/* During the fault phase, clients continue at once, however much is already in flight. While
 * progress is checked, they back off when they get no answer. Otherwise a cluster that is slow
 * by its plan would spend all its time on requests that have already timed out. */
static uint64_t rest_us(const struct sim *s, const struct sim_client *c)
{
    if (c->unanswered == 0 || !s->only_writes)
        return 0;
    uint64_t us = s->plan.timeout_us << (c->unanswered < 6 ? c->unanswered : 6);
    return us < SIM_REST_US ? us : SIM_REST_US;
}

static void idle(struct sim *s, struct sim_client *c)
{
    c->record = c->op_generation = 0;
    c->turn++;
    if (c->number == SIM_PROBE && c->only == 0)
        return;
    uint64_t think_us = sim_is_locker(s, c->number) ? sim_locker_rest_us(s, c->number)
                                                    : sim_draw(&s->client, 0, 2 * s->plan.think_us);
    sim_client_wake(s, c, s->now_us + rest_us(s, c) + think_us);
}

static void try(struct sim *s, struct sim_client *c)
{
    struct sim_op *op = sim_op_new(s);
    if (!op) {
        sim_client_wake(s, c, s->now_us + SIM_BACK_OFF_US);
        c->op_generation = 0;
        return;
    }
    c->tries++;
    raft_id other = 1 + prng_below(&s->client, s->node_count);
    if (s->only_writes) /* progress is guaranteed only to a client that tries the nodes in turn */
        other = 1 + c->asked % s->node_count;
    if (c->only != 0)
        c->node = c->only;
    else if (c->node == 0 || prng_chance(&s->client, 1, 10))
        c->node = other;
    c->asked = c->node;
    op->record = c->record;
    op->at = c->node;
    op->timeout_us = s->plan.timeout_us;
    c->op_generation = op->generation;
    sim_client_wake(s, c, s->now_us + s->plan.timeout_us + SIM_MARGIN_US + 2 * s->plan.call_us);
    if (sim_chance(&s->client, SIM_CALL_LOST) && !s->calm)
        sim_op_free(s, op);
    else
        sim_op_later(s, op, SIM_CALL, s->now_us + call_us(s));
}

/* Abandons the request. If its outcome is unknown, it may have been applied or may still be, so
 * the client abandons the session too, as a correct client would. */
static void give_up(struct sim *s, struct sim_client *c, bool failed)
{
    struct sim_record *r = &s->model.records[c->record];
    if (failed) {
        r->told_failed = true;
        s->result->refused++;
    } else {
        s->result->unknown += c->doubt;
    }
    if (r->session > 0 && (!failed || !c->known))
        c->session = 0;
    c->unanswered += s->only_writes && !failed;
    idle(s, c);
}

/* Whether a client that got no answer goes away and retries after its session has expired.
 * Client 1 always stays, so that some client keeps sending requests. */
static bool goes_away(struct sim *s, const struct sim_client *c, const struct sim_record *r)
{
    return c->doubt && c->number > 1 && r->session > 0 && !s->calm &&
           sim_has(s, SIM_WITH_RETURNS) && prng_chance(&s->returns, 1, 8);
}

/* How long a client stays away: either until its session has certainly expired, or until about
 * the moment when it does. */
static uint64_t away_us(struct sim *s)
{
    uint64_t life_us = 1000 * s->plan.session_ttl_ms;
    return prng_chance(&s->returns, 1, 2)
               ? life_us + SIM_AWAY_US
               : sim_draw(&s->returns, life_us - sim_min(life_us, SIM_AWAY_US / 2), SIM_AWAY_US);
}

/* The tests of the simulator's own reports need runs that fail. In builds for tests, this variable
 * makes clients repeat a write of unknown outcome even without a session, so that
 * it is applied twice. */
static bool retries_carelessly(void)
{
#ifdef RAFTKV_TEST_VFS
    return getenv("RAFTKV_TEST_CARELESS_CLIENTS") != nullptr;
#else
    return false;
#endif
}

static void again(struct sim *s, struct sim_client *c, bool may_be_applied)
{
    const struct sim_record *r = &s->model.records[c->record];
    bool writes = sim_kind_writes(r->kind);
    c->doubt |= may_be_applied && writes;
    c->op_generation = 0;
    c->node = 0; /* the next attempt may go to another node */
    if (c->tries >= s->plan.tries || (c->doubt && r->session == 0 && !retries_carelessly())) {
        give_up(s, c, writes && !c->doubt);
        return;
    }
    if (goes_away(s, c, r)) {
        sim_note(s, 0, "client %u goes away", c->number);
        sim_client_wake(s, c, s->now_us + away_us(s));
        return;
    }
    sim_client_wake(s, c, s->now_us + sim_draw(&s->client, 1000, SIM_BACK_OFF_US));
}

static void begin(struct sim *s, struct sim_client *c)
{
    struct sim_record r = {.client = c->number, .floor = s->model.floor, .asked_us = s->now_us};
    bool reads = sim_chance(&s->client, s->plan.read_share);
    bool enough = !s->calm && s->setup.requests > 0 && s->model.record_count >= s->setup.requests;
    bool awake = c->number == SIM_PROBE || (s->locks.awake && sim_is_locker(s, c->number));
    if (enough || (s->quiet && !awake))
        return;
    sim_request_draw(s, c, &r, reads);
    sim_draw_document(s, &r);
    c->record = sim_model_record(s, &r);
    s->result->requests++;
    c->tries = 0;
    c->doubt = false;
    try(s, c);
}

/* ---- answers to clients ---- */

/* The request waits for a lock, and is sent again with the same sequence number. */
static void waits(struct sim *s, struct sim_client *c, const struct sim_record *r)
{
    c->op_generation = c->tries = 0;
    sim_client_wake(s, c, s->now_us + sim_locker_waits(s, r));
}

/* The refusal says nothing about earlier attempts, which may have been allowed. */
static void denied(struct sim *s, struct sim_client *c)
{
    c->denied = true;
    give_up(s, c, !c->doubt);
}

static void written(struct sim *s, struct sim_client *c, struct sim_op *op)
{
    const struct sim_record *r = &s->model.records[op->record];
    const struct apply_result *result = &op->answer.result;
    if (sim_is_session_error(result->status)) {
        if (result->status != ERR_SESSION_UNKNOWN)
            sim_violated(s, "client c%u receives the error %s for sequence number %" PRIu64,
                         c->session, err_name(result->status), r->seq);
        /* The client trusts the reported outcome. If all its earlier attempts were refused, it also
         * counts this write as not applied, because lib/client then sends it in a new session. */
        give_up(s, c, replica_refusal_outcome(result->status) == OUTCOME_NOT_APPLIED || !c->doubt);
        c->session = 0;
        return;
    }
    if (result->status == ERR_MOVING || result->status == ERR_STANDBY) {
        again(s, c, false);
        return;
    }
    if (result->status == ERR_WRONG_SHARD || result->status == ERR_CROSS_SHARD) {
        give_up(s, c, !c->doubt);
        return;
    }
    if (result->status == ERR_AGAIN) {
        waits(s, c, r);
        return;
    }
    sim_model_told(s, op, result->replayed);
    if (sim_is_locker(s, c->number))
        sim_locker_told(s, r, result);
    s->result->writes++;
    s->result->transactions += r->kind == SIM_TXN;
    s->result->replayed += result->replayed;
    /* The requests of lockers are not progress, because some pass where other writes are refused.
     * Neither is any while there is a mirror or an offer, because a seal may still follow. */
    s->succeeded += s->frozen_us > 0 && s->model.now.header.mirror_role == MIRROR_NONE &&
                    !s->model.now.header.is_move_source && !sim_kind_is_step(r->kind) &&
                    r->asked_us >= s->frozen_us && !sim_is_locker(s, c->number);
    c->known = true;
    c->only = 0;
    idle(s, c);
}

static void note_answer(struct sim *s, const struct sim_op *op, const struct sim_record *r)
{
    static const char *const kinds[] = {"put",    "delete", "batch", "txn", "upgrade",
                                        "prefer", "mirror", "shard", "get", "scan",
                                        "look",   "leases", "lookup"};
    int code = op->answer.code ? op->answer.code : op->answer.result.status;
    if (op->answer.code != 0)
        sim_note(s, op->at, "client %u, %s k%02u: %s", r->client, kinds[r->kind], r->key,
                 err_name(code));
    else
        sim_note(s, op->at, "client %u, %s k%02u: %s at %" PRIu64, r->client, kinds[r->kind],
                 r->key, code ? err_name(code) : "done",
                 op->replica.write ? op->answer.result.index : op->evaluated_at);
}

static void answered(struct sim *s, struct sim_op *op)
{
    const struct sim_record *r = &s->model.records[op->record];
    struct sim_client *c = client_of(s, r);
    if (c->op_generation != op->generation) /* the client has stopped waiting for this op */
        return;
    if (s->setup.trace)
        note_answer(s, op, r);
    if (op->answer.code == 0)
        c->seen =
            sim_max(c->seen, sim_model_version_of(s, op->replica.write ? op->answer.result.index
                                                                       : op->evaluated_at));
    if (sim_is_denial(op->answer.code != 0 ? op->answer.code : op->answer.result.status)) {
        denied(s, c);
    } else if (op->answer.code != 0) {
        again(s, c, op->answer.outcome != OUTCOME_NOT_APPLIED);
    } else if (op->replica.write) {
        written(s, c, op);
    } else {
        sim_model_told(s, op, false);
        s->result->reads += r->kind == SIM_GET;
        s->result->scans += r->kind == SIM_SCAN;
        c->only = 0;
        idle(s, c);
    }
}

static void client_goes_on(struct sim *s, struct sim_client *c)
{
    if (c->record == 0)
        begin(s, c);
    else if (c->op_generation == 0)
        try(s, c);
    else
        again(s, c, true); /* no answer in time */
}

struct sim_op *sim_op_of(struct sim *s, uint32_t index, uint64_t generation)
{
    struct sim_op *op = &s->ops[index];
    return op->generation == generation ? op : nullptr;
}

void sim_client_event(struct sim *s, const struct sim_event *e)
{
    if (e->kind == SIM_CLIENT) {
        if (s->clients[e->index].turn == e->generation)
            client_goes_on(s, &s->clients[e->index]);
        return;
    }
    struct sim_op *op = sim_op_of(s, e->index, e->generation);
    ASSERT(op);
    switch (e->kind) {
    case SIM_CALL: call(s, op, false); break;
    case SIM_FORWARDED: call(s, op, true); break;
    case SIM_PASSED_ON: sim_forward_replied(s, op); break;
    default:
        answered(s, op);
        sim_op_free(s, op);
        break;
    }
}

void sim_clients_make(struct sim *s)
{
    s->ops = mem_alloc(SIM_OPS * sizeof(*s->ops)); /* not zeroed, because few slots are used */
    s->op_free_count = SIM_OPS;
    for (uint32_t i = 1; i <= s->plan.clients; i++) {
        s->clients[i].number = i;
        sim_client_wake(s, &s->clients[i],
                        sim_draw(&s->client, s->now_us + s->setup.from_us, s->plan.think_us));
    }
}

void sim_clients_go_on(struct sim *s)
{
    for (uint32_t i = 1; i <= s->plan.clients; i++)
        if (s->clients[i].record == 0)
            idle(s, &s->clients[i]);
}

void sim_probe(struct sim *s, raft_id node, bool reads)
{
    struct sim_client *c = &s->clients[SIM_PROBE];
    *c = (struct sim_client){.number = SIM_PROBE, .turn = c->turn, .only = node, .reads = reads};
    begin(s, c);
}

bool sim_probe_served(struct sim *s)
{
    return s->clients[SIM_PROBE].only == 0;
}

void sim_probe_end(struct sim *s)
{
    s->clients[SIM_PROBE].only = 0;
    idle(s, &s->clients[SIM_PROBE]);
}

bool sim_clients_idle(const struct sim *s)
{
    for (uint32_t i = 1; i <= s->plan.clients; i++)
        if (s->clients[i].record != 0)
            return false;
    return true;
}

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
#include "lib/sim/sim_internal.h"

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
        return NULL;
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
    sim_command_make(&made, r, op->record);
    if (replica_admits(n->replica, &made.command, &op->answer)) {
        op->held = true;
        replica_write_request(n->replica, &op->replica, &made.command, sim_clock(n));
        audit_command(n, op, &made.command);
    } else {
        respond(n->sim, op, false);
    }
    buf_release(&made.writes);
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
    size_t bytes = sim_key(r->key).len + r->value_bytes;
    bool deletes = sim_only_deletes(r);
    enum replica_route route = replica_route_write(
        n->replica, bytes, deletes ? COMMAND_FREES : COMMAND_ADDS, forwarded, &leader, &op->answer);
    audit_route(n, bytes, deletes, forwarded, route, &op->answer);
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
    if (!n->replica) {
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

static void wake(struct sim *s, struct sim_client *c, uint64_t at_us)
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
    wake(s, c, s->now_us + rest_us(s, c) + sim_draw(&s->client, 0, 2 * s->plan.think_us));
}

static void try(struct sim *s, struct sim_client *c)
{
    struct sim_op *op = sim_op_new(s);
    if (!op) {
        wake(s, c, s->now_us + SIM_BACK_OFF_US);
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
    wake(s, c, s->now_us + s->plan.timeout_us + SIM_MARGIN_US + 2 * s->plan.call_us);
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

/* Whether a client that got no answer goes away and retries after its session has expired. It
 * never does so with a session's first write, which would simply start a new session and be
 * applied. Client 1 always stays, so that some client keeps sending requests. */
static bool goes_away(struct sim *s, const struct sim_client *c, const struct sim_record *r)
{
    return c->doubt && c->number > 1 && r->session > 0 && r->seq > 1 && !s->calm &&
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
    return getenv("RAFTKV_TEST_CARELESS_CLIENTS") != NULL;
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
        wake(s, c, s->now_us + away_us(s));
        return;
    }
    wake(s, c, s->now_us + sim_draw(&s->client, 1000, SIM_BACK_OFF_US));
}

static void draw_condition(struct sim *s, struct sim_record *r)
{
    const struct sim_versions *v = &s->model.keys[r->key];
    uint64_t version =
        v->count > 0 && v->items[v->count - 1].record > 0 ? v->items[v->count - 1].index : 0;
    bool right = prng_chance(&s->client, 2, 3);
    if (!sim_has(s, SIM_WITH_CONDITIONS) || !sim_chance(&s->client, s->plan.condition_share))
        return;
    /* may be the index of a delete */
    uint64_t last = v->count > 0 ? v->items[v->count - 1].index : 1;
    const uint64_t near[] = {0, last - 1, last, last + 1, last + (UINT64_C(1) << 32)};
    r->expected = right ? version : near[prng_below(&s->client, 5)];
    r->expected += r->expected == 0 && r->kind == SIM_DELETE;
    r->condition = r->expected == 0 ? CONDITION_ABSENT : CONDITION_VERSION;
}

/* May turn a put into a batch. It uses a separate generator. Batches cannot have conditions. */
static void draw_batch(struct sim *s, struct sim_record *r)
{
    uint32_t space = s->plan.keys - r->key < SIM_SPAN_MAX ? s->plan.keys - r->key : SIM_SPAN_MAX;
    if (r->kind != SIM_PUT || r->condition != CONDITION_NONE || !sim_has(s, SIM_WITH_BATCHES) ||
        !prng_chance(&s->batches, 1, 4) ||
        (r->value_bytes + 32) * s->plan.value_scale * SIM_SPAN_MAX > LIMIT_BATCH_BYTES)
        return;
    r->kind = SIM_BATCH;
    r->span = 1 + (uint32_t)prng_below(&s->batches, space);
    for (uint32_t i = 1; i < r->span; i++)
        if (prng_chance(&s->batches, 1, 3))
            r->deletes |= 1u << i;
}

static void draw_write(struct sim *s, struct sim_client *c, struct sim_record *r)
{
    bool session = sim_chance(&s->client, s->plan.session_share);
    /* A delete needs a session: with neither a value nor a session, the model could not identify
     * it. */
    bool deletes = prng_chance(&s->client, 1, 6) && session && sim_has(s, SIM_WITH_SESSIONS);
    uint32_t more = (uint32_t)prng_below(&s->client, s->plan.value_bytes + 1);
    /* progress is guaranteed only for values that every member accepts */
    if (s->only_writes && s->succeeded == 0)
        more %= (uint32_t)(LIMIT_VALUE_BYTES_DEFAULT / s->plan.value_scale - sizeof(uint64_t));
    r->kind = deletes ? SIM_DELETE : SIM_PUT;
    r->value_bytes = deletes ? 0 : (uint32_t)sizeof(uint64_t) + more;
    draw_condition(s, r);
    draw_batch(s, r);
    if (!sim_has(s, SIM_WITH_SESSIONS) || !session)
        return;
    if (c->session == 0) {
        c->session = sim_model_session(s);
        c->seq = 0;
        c->known = false;
    }
    r->session = c->session;
    c->seq += c->known && sim_chance(&s->client, 10) ? UINT64_C(1) << 32 : 1;
    r->seq = c->seq;
    /* The sequence number identifies this write, so it need not begin with a value. */
    r->deletes |= r->kind == SIM_BATCH && prng_chance(&s->batches, 1, 3);
    r->value_bytes = sim_chance(&s->client, 50) ? 0 : r->value_bytes;
}

static uint8_t draw_bound(struct sim *s)
{
    return prng_chance(&s->limits, 1, 3) ? (uint8_t)prng_below(&s->limits, s->plan.keys)
                                         : SIM_NO_KEY;
}

static void draw_scan(struct sim *s, struct sim_scan *q)
{
    struct prng *g = &s->limits;
    *q = sim_scan_all;
    q->prefix = draw_bound(s);
    q->start = draw_bound(s);
    q->end = draw_bound(s);
    q->after = draw_bound(s);
    q->reverse = prng_chance(g, 1, 2);
    q->keys_only = prng_chance(g, 1, 3);
    if (prng_chance(g, 1, 2))
        q->limit = 1 + (uint32_t)prng_below(g, 4);
    if (prng_chance(g, 1, 3))
        q->bytes_max = 1 + (uint32_t)prng_below(g, 40 + 2 * (uint64_t)s->plan.value_bytes);
}

static void draw_read(struct sim *s, struct sim_record *r)
{
    bool scans = sim_chance(&s->client, s->plan.scan_share);
    bool bounded = prng_chance(&s->client, 1, 2), waits = prng_chance(&s->client, 1, 8);
    r->kind = scans && sim_has(s, SIM_WITH_SCANS) ? SIM_SCAN : SIM_GET;
    r->mode = (enum replica_read_mode)prng_below(&s->client, 3);
    if (r->mode == REPLICA_STALE && bounded) /* from far below a round trip to a second */
        r->max_stale_us = UINT64_C(1) << sim_draw(&s->client, 0, 20);
    if (waits)
        r->min_index = s->check.commit + (s->calm ? 0 : prng_below(&s->client, 8) / 7);
    if (r->kind == SIM_SCAN)
        draw_scan(s, &r->scan);
}

static void draw_probe(const struct sim_client *c, struct sim_record *r)
{
    r->kind = c->reads ? SIM_GET : SIM_PUT;
    r->value_bytes = c->reads ? 0 : sizeof(uint64_t);
}

static void begin(struct sim *s, struct sim_client *c)
{
    struct sim_record r = {.client = c->number, .floor = s->model.floor, .asked_us = s->now_us};
    bool reads = sim_chance(&s->client, s->plan.read_share);
    bool enough = !s->calm && s->setup.requests > 0 && s->model.record_count >= s->setup.requests;
    if (enough || (s->quiet && c->number != SIM_PROBE))
        return;
    r.key = (uint32_t)prng_below(&s->client, s->plan.keys);
    if (c->number == SIM_PROBE)
        draw_probe(c, &r);
    else if (reads && sim_has(s, SIM_WITH_READS) && !s->only_writes)
        draw_read(s, &r);
    else
        draw_write(s, c, &r);
    c->record = sim_model_record(s, &r);
    s->result->requests++;
    c->tries = 0;
    c->doubt = false;
    try(s, c);
}

/* ---- answers to clients ---- */

static void written(struct sim *s, struct sim_client *c, struct sim_op *op)
{
    int status = op->answer.result.status;
    if (status != 0 && status != ERR_PRECONDITION_FAILED) { /* a session error */
        if (status != ERR_SESSION_UNKNOWN || s->model.records[op->record].seq == 1)
            sim_violated(s, "client c%u receives the error %s for sequence number %" PRIu64,
                         c->session, err_name(status), s->model.records[op->record].seq);
        bool failed = replica_refusal_outcome(status) == OUTCOME_NOT_APPLIED;
        give_up(s, c, failed); /* the client trusts the reported outcome */
        c->session = 0;
        return;
    }
    sim_model_told(s, op, op->answer.result.replayed);
    s->result->writes++;
    s->result->replayed += op->answer.result.replayed;
    s->succeeded += s->frozen_us > 0 && s->model.records[op->record].asked_us >= s->frozen_us;
    c->known = true;
    c->only = 0;
    idle(s, c);
}

static void note_answer(struct sim *s, const struct sim_op *op, const struct sim_record *r)
{
    static const char *const kinds[] = {"put", "delete", "batch", "get", "scan"};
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
    if (op->answer.code != 0) {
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
    return op->generation == generation ? op : NULL;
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
        wake(s, &s->clients[i],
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

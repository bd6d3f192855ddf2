/*
 * The simulated transport of the real forwarder (lib/policy/forwarder.h).
 *
 * A client's write stays at the forwarding node. Each attempt to reach the leader is a separate
 * op, because it can outlive the write: the leader may still apply an attempt that the forwarder
 * has abandoned. This file decides only what the network does, and compares the forwarder's
 * answer with the real outcome of the attempts.
 */
#include <stddef.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

enum {
    SIM_BREAK_US = 300000, /* a connection that fails visibly does so within this time */
    SIM_UNREAD_SHARE = 5,  /* attempts per thousand that find the leader out of connections */
    SIM_REPORT_SEEDS = 4,  /* one seed in so many uses the commit indexes of replies */
    SIM_REPORT_EVERY = 16, /* one reply in so many has its commit index used at once */
};

static struct sim_op *write_of(struct forward_item *item)
{
    return (struct sim_op *)((char *)item - offsetof(struct sim_op, forwarding.item));
}

static const struct sim_op *const_write_of(const struct forward_item *item)
{
    return (const struct sim_op *)((const char *)item - offsetof(struct sim_op, forwarding.item));
}

static struct forward_view view_of(const struct sim_node *n)
{
    struct forward_view view = {.now_us = sim_clock(n)};
    if (n->replica) {
        view.leader = raft_leader(replica_raft(n->replica));
        view.members = raft_configuration_latest(replica_raft(n->replica))->count;
    }
    return view;
}

/* `at_us` is on the node's clock. If that clock is slow, the timer fires early and is set again. */
static void set_timer(struct sim_node *n, uint64_t at_us)
{
    uint64_t now_us = sim_clock(n);
    uint64_t due_us = n->sim->now_us + (at_us > now_us ? at_us - now_us : 0);
    if (due_us < n->due_us[SIM_DUE_FORWARD])
        sim_node_due(n, SIM_DUE_FORWARD, due_us);
}

/* ---- attempts ---- */

static void shorten(void *self, struct forward_item *item, uint64_t until_us)
{
    struct sim_forwarding *f = &write_of(item)->forwarding;
    f->until_us = sim_min(f->until_us, until_us);
    set_timer(self, f->until_us);
}

/* The request or its reply is lost. The connection breaks, a proxy reports an error, or nothing
 * happens until the attempt times out. */
static void lose(struct sim_node *n, struct sim_op *write)
{
    struct prng *g = &n->sim->errors;
    if (prng_chance(g, 1, 3))
        return;
    if (write->forwarding.result.sent && prng_chance(g, 1, 4))
        write->forwarding.result.responder = FORWARD_BY_FOREIGN;
    shorten(n, &write->forwarding.item, sim_clock(n) + sim_draw(g, 0, SIM_BREAK_US));
}

static void deliver(struct sim_node *n, struct sim_op *write, const struct forward_attempt *attempt,
                    uint64_t at_us)
{
    struct sim *s = n->sim;
    struct sim_op *op = sim_op_new(s);
    if (!op)
        return; /* the attempt times out */
    op->record = write->record;
    op->made_us = write->made_us;
    op->timeout_us = attempt->leader_timeout_ms * UINT64_C(1000);
    op->at = attempt->leader;
    op->forwarder = n->id;
    op->origin = write;
    write->forwarding.attempt = op->generation;
    write->forwarding.unrefused++;
    sim_op_later(s, op, SIM_FORWARDED, at_us);
}

static void send_attempt(void *self, struct forward_item *item,
                         const struct forward_attempt *attempt)
{
    struct sim_node *n = self;
    struct sim *s = n->sim;
    struct sim_op *write = write_of(item);
    struct sim_forwarding *f = &write->forwarding;
    uint64_t at_us;
    bool arrives = sim_net_latency(s, n->id, attempt->leader, &at_us);
    uint64_t refused_us = sim_clock(n) + 2 * (at_us - s->now_us);

    if (item->in_doubt)
        MARK(FORWARD_RESENT);
    f->in_flight = true;
    f->until_us = sim_clock(n) + attempt->timeout_ms * UINT64_C(1000);
    f->result = (struct forward_result){.responder = FORWARD_NO_REPLY, .sent = true};
    set_timer(n, f->until_us);
    if (!arrives) {
        f->result.sent = prng_chance(&s->errors, 1, 2); /* otherwise it could not even connect */
        lose(n, write);
    } else if (!s->nodes[attempt->leader].replica) {
        f->result.sent = false;
        shorten(n, item, refused_us);
    } else if (!s->calm && sim_chance(&s->errors, SIM_UNREAD_SHARE)) {
        f->result.responder = FORWARD_BY_FOREIGN;
        f->result.refused_unread = true;
        shorten(n, item, refused_us);
    } else {
        deliver(n, write, attempt, at_us);
    }
    f->ever_sent |= f->result.sent;
}

static bool was_sent(void *, const struct forward_item *item)
{
    return const_write_of(item)->forwarding.result.sent;
}

static bool abandoned(void *self, const struct forward_item *item)
{
    const struct sim *s = ((struct sim_node *)self)->sim;
    const struct sim_op *write = const_write_of(item);
    return s->clients[s->model.records[write->record].client].op_generation != write->generation;
}

static void end_attempt(struct sim_node *n, struct sim_op *write)
{
    struct forward_view view = view_of(n);
    struct forward_result result = write->forwarding.result;
    write->forwarding.in_flight = false;
    write->forwarding.attempt = 0;
    forwarder_done(n->forwarder, &write->forwarding.item, &result, &view);
}

static bool is_awaited(const struct sim_op *attempt)
{
    return attempt->origin->forwarding.attempt == attempt->generation;
}

void sim_forward_reply(struct sim *s, struct sim_op *attempt, bool broken)
{
    struct sim_node *n = &s->nodes[attempt->forwarder];
    const struct replica *sender = s->nodes[attempt->at].replica;
    uint64_t at_us;
    if (sender && !broken &&
        attempt->answer.code == 0) { /* as server/forward/commit_header.c does */
        attempt->reported_commit = raft_commit_index(replica_raft(sender));
        attempt->reported_term = raft_term_current(replica_raft(sender));
    }
    if (is_awaited(attempt) && !broken && sim_net_latency(s, attempt->at, n->id, &at_us)) {
        sim_op_later(s, attempt, SIM_PASSED_ON, at_us);
        return;
    }
    if (is_awaited(attempt))
        lose(n, attempt->origin);
    sim_op_free(s, attempt);
}

/* As member/exports.c does when a snapshot is requested, which may be long after the report. */
void sim_forward_use_report(struct sim_node *n)
{
    if (n->sim->setup.seed % SIM_REPORT_SEEDS != 1)
        return;
    if (!n->replica || n->noted_commit <= raft_commit_index(replica_raft(n->replica)))
        return;
    replica_commit_reported(n->replica, n->noted_commit, n->noted_term, sim_clock(n));
    sim_node_after(n);
}

void sim_forward_replied(struct sim *s, struct sim_op *attempt)
{
    struct sim_node *n = &s->nodes[attempt->forwarder];
    const struct replica_answer *a = &attempt->answer;
    if (is_awaited(attempt) && !sim_runs(n)) {
        sim_op_later(s, attempt, SIM_PASSED_ON, sim_resumes_us(n));
        return;
    }
    if (is_awaited(attempt)) {
        struct sim_forwarding *f = &attempt->origin->forwarding;
        f->result.responder = FORWARD_BY_MEMBER;
        f->result.code = a->code != 0 ? a->code : a->result.status;
        f->result.reply = a;
        f->unrefused -= a->code != 0 && a->outcome == OUTCOME_NOT_APPLIED;
        if (f->item.in_doubt && a->code != 0)
            MARK(FORWARD_REFUSED_LATER);
        if (attempt->reported_commit > n->noted_commit) {
            n->noted_commit = attempt->reported_commit;
            n->noted_term = attempt->reported_term;
        }
        end_attempt(n, attempt->origin);
        if (attempt->generation % SIM_REPORT_EVERY == 0)
            sim_forward_use_report(n);
    }
    sim_op_free(s, attempt);
}

/* ---- answers ---- */

static void answer(struct sim_node *n, struct sim_op *write, const struct replica_answer *a)
{
    const struct sim_forwarding *f = &write->forwarding;
    bool not_applied = a->code != 0 && a->outcome == OUTCOME_NOT_APPLIED;
    SIM_MUST(n, !not_applied || f->unrefused == 0,
             "says that a forwarded write is not applied, although one of its attempts may be");
    SIM_MUST(n, not_applied || f->ever_sent,
             "does not report not_applied for a write that it never forwarded");
    n->forwarding--;
    write->answer = *a;
    sim_client_forwarded(n, write);
}

static void relay(void *self, struct forward_item *item, const struct forward_result *result)
{
    struct sim_node *n = self;
    SIM_MUST(n, result->reply != nullptr, "relays a reply that is not from a member");
    answer(n, write_of(item), result->reply);
}

static void fail(void *self, struct forward_item *item, const struct replica_answer *a, bool)
{
    struct sim_node *n = self;
    SIM_MUST(n, a->code != 0 && a->retryable == (a->outcome == OUTCOME_NOT_APPLIED),
             "sets the wrong retryable flag on a failed forwarded write");
    answer(n, write_of(item), a);
}

/* ---- calls from the node ---- */

void sim_forward_submit(struct sim_node *n, struct sim_op *write, size_t bytes)
{
    const struct sim_record *r = &n->sim->model.records[write->record];
    struct forward_view view = view_of(n);
    struct forward_request request = {
        .kind = r->seq > 0 ? FORWARD_IDEMPOTENT_WRITE : FORWARD_WRITE,
        .bytes = bytes,
        .timeout_ms = (uint32_t)(write->timeout_us / 1000),
    };
    n->forwarding++;
    int code = forwarder_submit(n->forwarder, &write->forwarding.item, &request, &view, nullptr);
    if (code != 0) {
        struct replica_answer a = {.code = code, .outcome = OUTCOME_NOT_APPLIED, .retryable = true};
        SIM_MUST(n, n->forwarding > 1 || bytes > n->sim->plan.pending_bytes,
                 "refuses to forward a write although no other write is pending");
        answer(n, write, &a);
    }
}

void sim_forward_poll(struct sim_node *n)
{
    if (n->forwarding == 0 || !sim_runs(n))
        return;
    struct forward_view view = view_of(n);
    forwarder_poll(n->forwarder, &view);
}

static void wake_at(void *self, uint64_t at_us)
{
    struct sim_node *n = self;
    n->forward_wake_us = at_us;
    set_timer(n, at_us);
}

static void end_attempts(struct sim_node *n, uint64_t by_us)
{
    struct sim *s = n->sim;
    for (uint32_t i = 0; n->forwarding > 0 && i < s->op_made; i++) {
        struct sim_op *op = &s->ops[i];
        if (!op->forwarding.in_flight || op->at != n->id)
            continue;
        if (op->forwarding.until_us <= by_us)
            end_attempt(n, op);
        else
            set_timer(n, op->forwarding.until_us);
    }
}

void sim_forward_timer(struct sim_node *n)
{
    end_attempts(n, sim_clock(n));
    if (n->forward_wake_us <= sim_clock(n)) {
        n->forward_wake_us = UINT64_MAX;
        forwarder_expire(n->forwarder, sim_clock(n));
    } else if (n->forward_wake_us != UINT64_MAX) {
        set_timer(n, n->forward_wake_us);
    }
}

void sim_forward_start(struct sim_node *n)
{
    const struct sim_plan *p = &n->sim->plan;
    const struct forwarder_options options = {
        .items_max = p->pending_writes,
        .bytes_max = p->pending_bytes,
        .connections_max = p->connections,
    };
    const struct forwarder_io io = {
        .self = n,
        .send = send_attempt,
        .was_sent = was_sent,
        .shorten = shorten,
        .abandoned = abandoned,
        .wake_at = wake_at,
        .relay = relay,
        .fail = fail,
    };
    n->forwarder = forwarder_new(&options, &io);
    n->noted_commit = 0;
    n->forward_wake_us = UINT64_MAX;
}

void sim_forward_stop(struct sim_node *n)
{
    ASSERT(!n->replica);
    end_attempts(n, UINT64_MAX);
    forwarder_free(n->forwarder, sim_clock(n));
    n->forwarder = nullptr;
    SIM_MUST(n, n->forwarding == 0, "exits without answering a forwarded write");
}

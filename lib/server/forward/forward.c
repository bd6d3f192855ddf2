/*
 * Forwards calls to the leader, in one hop. lib/policy/forwarder.h makes every decision, and the
 * host's link carries the requests. This file connects the two.
 */
#include <stddef.h>

#include "lib/base/budget.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/states.h"
#include "lib/policy/forward_window.h"
#include "lib/policy/forwarder.h"
#include "lib/server/forward/bundles_internal.h"
#include "lib/server/forward/commit_header.h"
#include "lib/server/txn/write_queue_internal.h"

/* After this time, a node answers a query from its own knowledge. */
enum { FORWARD_QUERY_MS = 1000 };

static_assert(MEMBER_PENDING_WRITES / FORWARD_WINDOW_RATE < API_TIMEOUT_DEFAULT_MS / 1000,
              "a full queue can be forwarded within the default timeout");

struct forward {
    struct forward_item item; /* must be the first field */
    struct server *server;
    struct api_call *call;
    struct server_attempt attempt;
    struct kv_write write;     /* zeros unless it comes from forward_write */
    struct flow_flight flight; /* of that write */
    struct link_call *carrier; /* the attempt's own call, or that of its bundle */
};

static struct forward_view view_of(const struct server *s, uint64_t now_us)
{
    const struct member_address *leader = member_leader(s->member);
    struct forward_view view = {.now_us = now_us};
    if (leader) {
        view.leader = leader->id;
        view.members = raft_configuration_latest(replica_raft(member_replica(s->member)))->count;
    }
    return view;
}

/* ---- ending the call ---- */

/* Ends a write's attempt. Returns true if the write waits for another, because it may be repeated and a leader is expected. */
static bool takes_back(struct forward *f, const struct api_response *response,
                       const struct api_error *e)
{
    const struct server *s = f->server;
    if (!f->write.call)
        return false;
    write_limits_forward_ends(s->write_limits, &f->write, &f->flight, response);
    return e && (e->code == ERR_NO_LEADER || e->code == ERR_SHUTTING_DOWN) &&
           kv_write_may_repeat(&f->write, e) && member_has_replica(s->member) &&
           write_limits_miss_leader(s->write_limits, clock_now_us()) &&
           write_queue_defer(s->write_queue, &f->write, false);
}

static void fail(void *server, struct forward_item *item, const struct replica_answer *answer,
                 bool timed_out)
{
    struct server *s = server;
    struct forward *f = (struct forward *)item;
    struct api_error e;
    error_from_answer(&e, answer);
    if (!takes_back(f, nullptr, &e)) {
        s->forward_failed++;
        s->timeouts += timed_out;
        if (item->kind == FORWARD_QUERY)
            server_execute(s, f->call);
        else
            api_finish_error(f->call, &e);
    }
    mem_free(f);
}

static void relay(void *, struct forward_item *item, const struct forward_result *result)
{
    struct forward *f = (struct forward *)item;
    struct api_response response = *(const struct api_response *)result->reply;
    struct api_timings timings;
    if (response.timings) {
        timings = *response.timings;
        api_timing_set(&timings, API_TIMING_FORWARD, clock_now_us() - item->submitted_us);
        response.timings = &timings;
    }
    if (!takes_back(f, &response, response.error))
        api_finish(f->call, &response);
    mem_free(f);
}

static bool abandoned(void *, const struct forward_item *item)
{
    const struct api_call *call = ((const struct forward *)item)->call;
    return call->responder->gone(call);
}

/* ---- attempts ---- */

/* See forward_result.code. The state machine's refusal of a transaction is not an error yet. A refusal
 * for lack of a right is not stored in the session, so it says nothing about an earlier attempt. */
static int code_of(const struct api_request *q, const struct api_response *response)
{
    if (!response || response->error)
        return response ? response->error->code : 0;
    int status = q->op == API_COMMAND ? response->written->status : 0;
    return replica_refusal_outcome(status) == OUTCOME_UNKNOWN || guard_is_refusal(status) ? status
                                                                                          : 0;
}

static void attempt_ended(struct server_attempt *attempt, const struct link_reply *reply,
                          const struct api_response *response)
{
    struct forward *f = (struct forward *)((char *)attempt - offsetof(struct forward, attempt));
    const struct forward_view view = view_of(f->server, clock_now_us());
    bool not_applied = reply->verdict == LINK_NOT_APPLIED;
    bool unread = not_applied && reply->code == ERR_OVERLOADED;
    const struct forward_result ended = {
        .responder = response ? FORWARD_BY_MEMBER
                     : unread ? FORWARD_BY_FOREIGN
                              : FORWARD_NO_REPLY,
        .sent = !not_applied || unread,
        .code = code_of(attempt->request, response),
        .refused_unread = unread,
        .again = attempt->alone && f->carrier != &attempt->call,
        .reply = response,
    };
    if (response && !response->error && f->item.kind != FORWARD_QUERY)
        commit_header_note(f->server, link_reply_header(reply, COMMIT_HEADER));
    forwarder_done(f->server->forwarder, &f->item, &ended, &view);
}

static void send_attempt(void *server, struct forward_item *item,
                         const struct forward_attempt *attempt)
{
    const struct server *s = server;
    struct forward *f = (struct forward *)item;
    const struct member_address *leader = member_address_of(s->member, attempt->leader);
    const enum api_op op = f->call->request.op;
    bool reads = op == API_LOG_READ || (op == API_COMMAND && item->kind != FORWARD_RENEWAL);
    f->attempt = (struct server_attempt){.request = &f->call->request,
                                         .sender = member_id(s->member),
                                         .timeout_ms = attempt->timeout_ms,
                                         .leader_timeout_ms = attempt->leader_timeout_ms,
                                         .may_resend = attempt->transport_may_resend,
                                         .budgeted = reads,
                                         .alone = f->attempt.alone,
                                         .ended = attempt_ended};
    f->carrier = bundles_add(s->bundles, item, &f->attempt);
    if (f->carrier)
        return;
    f->carrier = &f->attempt.call;
    s->host.link.send(s->host.link.self, &f->attempt, leader);
}

static bool was_sent(void *, const struct forward_item *item)
{
    const struct link_call *call = ((const struct forward *)item)->carrier;
    return call->pending && link_sent(call);
}

/* Shortens the timeout of an attempt that is in flight. A bundle that has not left yet is never
 * sent to a former leader. */
static void shorten(void *, struct forward_item *item, uint64_t until_us)
{
    struct link_call *call = ((struct forward *)item)->carrier;
    if (call->pending)
        link_shorten(call, until_us);
}

static struct forward_request describe(const struct server *s, const struct api_request *q)
{
    uint64_t election_ms = member_options(s->member)->election_timeout_ms;
    if (q->op == API_LOG_READ) /* this node cannot answer in the leader's place */
        return (struct forward_request){.kind = FORWARD_QUERY,
                                        .timeout_ms = (uint32_t)q->timeout_ms};
    if (!(operations[q->op].access & API_WRITES)) {
        uint32_t ms = election_ms < FORWARD_QUERY_MS ? (uint32_t)election_ms : FORWARD_QUERY_MS;
        return (struct forward_request){.kind = FORWARD_QUERY, .timeout_ms = ms};
    }
    struct forward_request request = {
        .kind = q->session.seq > 0 ? FORWARD_IDEMPOTENT_WRITE : FORWARD_WRITE,
        .bytes = q->op == API_BATCH ? q->batch.writes.len : q->value.len,
        .timeout_ms = (uint32_t)q->timeout_ms};
    if (q->op == API_COMMAND) {
        request.bytes = q->command.command->steps.len;
        request.scans = write_class_of(q) != WRITE_PLAIN;
        if (command_need(q->command.command) == COMMAND_RENEWS)
            request.kind = FORWARD_RENEWAL;
    }
    return request;
}

static void submit(struct forward *f, const struct forward_request *request)
{
    struct server *s = f->server;
    const struct forward_view view = view_of(s, clock_now_us());
    struct err err;
    if (forwarder_submit(s->forwarder, &f->item, request, &view, &err) != 0) {
        takes_back(f, nullptr, nullptr);
        api_refuse_err(f->call, &err);
        mem_free(f);
        return;
    }
    s->forwarded++;
}

void forward_call(struct server *s, struct api_call *call)
{
    const struct forward_request request = describe(s, &call->request);
    struct forward *f = mem_alloc(sizeof(*f));
    *f = (struct forward){.server = s, .call = call};
    submit(f, &request);
}

void forward_write(struct server *s, const struct kv_write *w)
{
    struct forward_request request = describe(s, &w->call->request);
    struct forward *f = mem_alloc(sizeof(*f));
    const uint64_t now_us = clock_now_us();
    const uint64_t left_ms = (w->deadline_us > now_us ? w->deadline_us - now_us : 0) / 1000 + 1;
    if (left_ms < request.timeout_ms)
        request.timeout_ms = (uint32_t)left_ms;
    *f = (struct forward){.server = s,
                          .call = w->call,
                          .write = *w,
                          .flight = write_limits_forward_begins(s->write_limits, w)};
    f->write.cost = nullptr;
    submit(f, &request);
}

/* ---- life cycle ---- */

static void wake_at(void *server, uint64_t at_us)
{
    const struct server *s = server;
    loop_timer_at(s->forward_timer, at_us);
}

static void timer_fired(void *server)
{
    const struct server *s = server;
    forwarder_expire(s->forwarder, clock_now_us());
}

void forward_iterate(struct server *s, uint64_t now_us)
{
    const struct forward_view view = view_of(s, now_us);
    forwarder_poll(s->forwarder, &view);
}

void forward_start(struct server *s)
{
    const struct forwarder_options options = {.items_max = MEMBER_PENDING_WRITES,
                                              .bytes_max = budget_scaled(MEMBER_PENDING_BYTES),
                                              .connections_max = s->options.connections_max};
    const struct forwarder_io io = {.self = s,
                                    .send = send_attempt,
                                    .was_sent = was_sent,
                                    .shorten = shorten,
                                    .abandoned = abandoned,
                                    .wake_at = wake_at,
                                    .relay = relay,
                                    .fail = fail};
    s->forwarder = forwarder_new(&options, &io);
    s->bundles = bundles_new(s);
    s->forward_timer = loop_timer_new(s->loop, timer_fired, s);
}

void forward_stop(struct server *s)
{
    bundles_stop(s->bundles);
    forwarder_free(s->forwarder, clock_now_us());
    s->forwarder = nullptr;
}

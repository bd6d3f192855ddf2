/* The path of a write to the log: it is proposed here, sent to the leader, or refused. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/api/steps.h"
#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/kv/txn/trial.h"
#include "lib/replica/delete_limit.h"
#include "lib/server/lease/renewal_groups_internal.h"
#include "lib/server/txn/turns_internal.h"
#include "lib/server/writers_internal.h"
#include "lib/threads/machine.h"

struct proposal {
    struct kv_request request; /* must be the first field */
    uint64_t delete_limit;     /* that of its entry */
    enum turn_kind turn;
};

struct command command_of(const struct api_request *q)
{
    struct command c = q->op == API_COMMAND ? *q->command.command : (struct command){};
    c.client = slice_str(q->session.client);
    c.seq = q->session.seq;
    c.who = q->caller.who;
    c.has_since = q->session.has_since && c.seq == 1;
    c.since = c.has_since ? q->session.since : 0;
    if (q->op == API_COMMAND)
        return c;
    if (q->op == API_BATCH) {
        c.op = COMMAND_BATCH;
        c.write_count = q->batch.count;
        c.writes = q->batch.writes;
        return c;
    }
    c.op = q->op == API_PUT ? COMMAND_PUT : COMMAND_DELETE;
    c.key = q->key;
    c.value = q->op == API_PUT && q->value.data ? q->value : slice_of("", 0);
    c.condition = q->condition.kind;
    c.expected = q->condition.version;
    return c;
}

static uint64_t deadline_of(const struct api_call *call)
{
    return clock_now_us() + call->request.timeout_ms * 1000;
}

static struct proposal *proposal_new(struct server *s, struct api_call *call, enum turn_kind turn,
                                     uint64_t deadline_us)
{
    struct proposal *p = mem_zalloc(sizeof(*p));
    struct kv_request *w = &p->request;
    p->turn = turn;
    w->server = s;
    w->call = call;
    w->replica.write = true;
    w->replica.received_us = call->request.received_us;
    w->replica.deadline_us = deadline_us;
    return p;
}

static void propose(struct proposal *p, struct command *command, uint64_t served_revision)
{
    struct kv_request *w = &p->request;
    if (p->turn == TURN_SCAN)
        turns_scan_begins(w->server->turns);
    w->replica.served_revision = served_revision;
    replica_write_request(member_replica(w->server->member), &w->replica, command, clock_now_us());
    p->delete_limit = command->delete_limit;
}

void kv_write_propose(struct server *s, struct api_call *call, struct command *command)
{
    propose(proposal_new(s, call, TURN_NONE, deadline_of(call)), command, 0);
}

static void send_to_leader(struct server *s, const struct turn *turn, uint64_t bytes, raft_id id)
{
    struct api_call *call = turn->call;
    const struct member_address *leader = member_address_of(s->member, id);
    struct api_error e;
    if (!leader) {
        api_error_set(&e, ERR_NO_LEADER, OUTCOME_NOT_APPLIED,
                      "the leader's address is not known yet");
        server_fail_here(s, call, &e);
    } else if (call->request.redirect) {
        server_redirect(s, call, leader);
    } else {
        forward_write(s, turn, bytes);
    }
}

void kv_write_refuse(struct server *s, struct api_call *call, int code, const char *why)
{
    struct api_error e;
    api_error_set(&e, code, OUTCOME_NOT_APPLIED, "%s", why);
    e.retryable = true;
    server_fail_here(s, call, &e);
}

static void refuse(struct server *s, struct api_call *call, const struct replica_answer *a)
{
    struct api_error e;
    error_from_answer(&e, a);
    if (a->code == ERR_MOVING && server_shards(s)->revision == 0)
        mirror_hold_write(s, call);
    else
        server_fail_here(s, call, &e);
}

/* etcd's clients recognize the error by its exact text, so they find the advice only in the log. */
static void advise_on_delete(const struct delete_cost *cost, struct replica_answer *a)
{
    snprintf(a->message, sizeof(a->message),
             "the delete needs %" PRIu64 " MiB of disk space while it is written; delete narrower "
             "ranges one after another, or free that much",
             (cost->bytes >> 20) + 1);
    log_warn("delete refused", "what=\"%s\"", a->message);
}

/* Returns true if the write waits for space. Otherwise it completes the refusal. */
static bool awaits_space(struct server *s, const struct turn *turn, const struct command *command,
                         const struct delete_cost *cost, struct replica_answer *refusal)
{
    uint64_t bytes = command_encoded_bytes(command) + (cost ? cost->bytes / REPLICA_COPIES : 0);
    if (space_wait_takes(s->space_wait, turn, bytes, command_need(command) != COMMAND_ADDS))
        return true;
    if (replica_yield_for_space(member_replica(s->member), clock_now_us())) {
        refusal->code = ERR_NO_LEADER;
        snprintf(refusal->message, sizeof(refusal->message),
                 "leadership is being transferred to a member with more disk space");
    } else if (cost && (command_need(command) != COMMAND_ADDS || refusal->message[0] == 0)) {
        advise_on_delete(cost, refusal);
    }
    return false;
}

/* A promotion ends all sessions. A switch, a move or an adoption brings keys from a cluster whose age is not known here. */
static bool has_foreign_keys(const struct state_header *h)
{
    return h->imported_sessions_version > 0 || h->shard_revision > 0 || h->ended_shard_revision > 0;
}

/* No session expires while the cluster time is below the TTL. A table that has evicted one stays full until then, and its
 * other half is the margin for the entries that are not applied yet. */
static bool may_have_forgotten_sessions(const struct server *s)
{
    struct machine *machine = member_machine(s->member);
    struct machine_stats stats;
    machine_stats(machine, &stats);
    return !machine || has_foreign_keys(replica_header(member_replica(s->member))) ||
           stats.sessions >= state_options_default.sessions_max / 2 ||
           replica_cluster_time_ms(member_replica(s->member), clock_now_us()) >=
               state_options_default.session_ttl_ms;
}

/* Repeating these does no harm, and no single `since` suits all the shards through which they may pass. */
static bool renews_or_revokes(const struct command *c)
{
    struct slice steps = c->steps;
    struct txn_step step;
    while (c->op == COMMAND_TXN && txn_step_next(&steps, &step))
        if (step.part != TXN_FENCE)
            return step.kind == TXN_RENEW || step.kind == TXN_REVOKE;
    return false;
}

/* A first write without `since` may be the retry of one that was sent at any time, so it gets the lowest version. The
 * state machine then answers it from its session, or refuses it if it has forgotten any. In etcd's API, only a node makes
 * sessions, each of which ends with its call. */
static void assume_since(const struct server *s, const struct api_request *q, struct command *c)
{
    if (c->seq == 1 && !c->has_since && !q->etcd_limits && !renews_or_revokes(c))
        c->has_since = may_have_forgotten_sessions(s);
}

void kv_write_in_turn(struct server *s, const struct turn *turn, const struct delete_cost *cost)
{
    struct api_call *call = turn->call;
    struct replica *replica = member_replica(s->member);
    struct command command = command_of(&call->request);
    struct replica_answer refusal;
    raft_id leader = 0;
    enum command_need need = command_need(&command);
    const size_t bytes = command_encoded_bytes(&command);
    enum replica_route route =
        replica_route_write(replica, bytes, need, call->request.caller.member, &leader, &refusal);
    const bool travels =
        route == REPLICA_HERE || (route == REPLICA_FORWARD && !call->request.redirect);
    if (travels && need != COMMAND_RENEWS && turns_hold(s->turns, turn, bytes))
        return;
    if (route == REPLICA_HERE)
        assume_since(s, &call->request, &command);
    /* The replica decides which delete limit the entry gets. */
    command.delete_limit = 0;
    if (route == REPLICA_HERE && !cost && turn->kind != TURN_NONE &&
        replica_wants_cost(replica, &command, turn->kind == TURN_LARGE)) {
        if (turn->kind == TURN_LARGE)
            turns_measure(s->turns, turn);
        else
            kv_write_submit(s, call, TURN_LARGE, turn->deadline_us);
        return;
    }
    if (route == REPLICA_HERE && !(cost ? replica_admits_cost(replica, &command, cost, &refusal)
                                        : replica_admits(replica, &command, &refusal)))
        route = REPLICA_REFUSE;
    uint64_t served_revision = 0;
    if (route == REPLICA_HERE && shards_admit_write(s, &command, &served_revision) != 0) {
        refusal = (struct replica_answer){ERR_MOVING, OUTCOME_NOT_APPLIED, .retryable = true};
        route = REPLICA_REFUSE;
    }
    if (route == REPLICA_REFUSE && refusal.code == ERR_DISK_FULL &&
        awaits_space(s, turn, &command, cost, &refusal))
        return;
    if (route == REPLICA_HERE && need == COMMAND_ADDS)
        member_found_space(s->member);
    if (turn->kind != TURN_LARGE)
        command.delete_limit = COMMAND_TRIAL;
    switch (route) {
    case REPLICA_HERE:
        propose(proposal_new(s, call, turn->kind, turn->deadline_us), &command, served_revision);
        break;
    case REPLICA_FORWARD: send_to_leader(s, turn, bytes, leader); break;
    case REPLICA_REFUSE: refuse(s, call, &refusal); break;
    }
}

void kv_write_submit(struct server *s, struct api_call *call, enum turn_kind kind,
                     uint64_t deadline_us)
{
    const struct turn turn = {call, kind, deadline_us, false};
    if (!write_probe_takes(s, &turn))
        kv_write_in_turn(s, &turn, nullptr);
}

void kv_write(struct server *s, struct api_call *call)
{
    /* Only a forwarded transaction tells the leader that etcd's limits apply. */
    if (api_needs_steps(&call->request) || call->request.value.len > s->options.value_bytes_max)
        txn_serve(s, call);
    else if (!renewal_groups_take(s->groups, call, deadline_of(call)))
        kv_write_submit(s, call, turn_kind_of(&call->request), deadline_of(call));
}

/* ---- the result ---- */

void describe_failed_condition(const struct api_request *q, uint64_t version, struct api_error *e)
{
    const char *refusal = q->op == API_DELETE ? "not deleted" : "not written";
    if (q->condition.kind == CONDITION_ABSENT) {
        snprintf(e->message, sizeof(e->message), "%s: the key already exists (version %" PRIu64 ")",
                 refusal, version);
    } else if (version == 0) {
        snprintf(e->message, sizeof(e->message),
                 "%s: there is no such key, expected version %" PRIu64, refusal,
                 q->condition.version);
    } else {
        snprintf(e->message, sizeof(e->message),
                 "%s: the key's version is %" PRIu64 ", expected %" PRIu64, refusal, version,
                 q->condition.version);
    }
}

void describe_refusal(const struct api_request *q, const struct apply_result *result,
                      struct api_error *e)
{
    *e = (struct api_error){.code = result->status,
                            .outcome = replica_refusal_outcome(result->status)};
    switch (result->status) {
    case ERR_PRECONDITION_FAILED:
        e->has_version = true;
        e->version = result->version;
        describe_failed_condition(q, result->version, e);
        break;
    case ERR_TOO_LARGE: snprintf(e->message, sizeof(e->message), INDEX_ROWS_EXCESS); break;
    case ERR_SEQ_REUSED:
        snprintf(e->message, sizeof(e->message),
                 "this sequence number was already used for a different request");
        break;
    case ERR_SEQ_OLD:
        snprintf(e->message, sizeof(e->message),
                 "this client has already used a higher sequence number, so the outcome of this "
                 "one is no longer known");
        break;
    case ERR_UNAUTHENTICATED:
        snprintf(e->message, sizeof(e->message), "the credentials are no longer valid");
        break;
    case ERR_FORBIDDEN:
        e->cause = CAUSE_LACKS_RIGHT;
        snprintf(e->message, sizeof(e->message),
                 "the user has no right to this write, or to a lease that it names; using a lease "
                 "needs the right to write all of its keys");
        break;
    default:
        if (q->session.has_since && q->session.seq == 1) {
            snprintf(e->message, sizeof(e->message),
                     "the cluster has forgotten a session that was used after version %" PRIu64
                     ". If this write was sent before, its outcome is no longer known; otherwise "
                     "send it again with the RaftKV-Index of this reply",
                     q->session.since);
            break;
        }
        if (q->session.seq == 1) {
            snprintf(e->message, sizeof(e->message),
                     "sequence number 1 needs RaftKV-Since (in gRPC, the field since), because the "
                     "cluster may have forgotten this session. If this write was sent before, its "
                     "outcome is no longer known; otherwise send it again with the RaftKV-Index of "
                     "this reply as RaftKV-Since");
            break;
        }
        snprintf(e->message, sizeof(e->message),
                 "this client has no session: a session begins with sequence number 1, and can "
                 "expire. If this number was sent before, its outcome is no longer known");
        break;
    }
}

/* Returns false if the stages of this entry are no longer known. */
static bool time_stages(struct server *s, const struct api_request *q, raft_index index,
                        uint64_t now_us, struct api_timings *timings)
{
    if (!stages_of(&s->stages, index, q->received_us, now_us, timings->us))
        return false;
    timings->given = (1U << API_WRITE_TIMINGS) - 1;
    for (int i = 0; i < API_WRITE_TIMINGS; i++)
        hist_record(&s->stage_times[i], timings->us[i]);
    return true;
}

static void finish_committed(struct server *s, struct api_call *call,
                             const struct apply_result *result)
{
    const struct api_request *q = &call->request;
    const struct state_header *h = replica_header(member_replica(s->member));
    bool own =
        (result->status == 0 || q->op == API_TXN) && !result->replayed && result->version > 0;
    kv_version version = own ? result->version : result->present;
    struct api_response response = {
        .index = h->frozen_version > 0 && h->frozen_version < version ? h->frozen_version : version,
        .replayed = result->replayed,
        .written = result};
    struct api_timings timings;
    struct api_error e;
    uint64_t now_us = clock_now_us();
    writers_count(s, q);
    if (time_stages(s, q, result->index, now_us, &timings) && q->timings)
        response.timings = &timings;
    if (q->op == API_COMMAND) {
        txn_collect(s, call, &response, now_us);
        return;
    }
    if (result->status != 0) {
        describe_refusal(q, result, &e);
        response.error = &e;
    }
    server_finish_here(s, call, &response, now_us);
}

void kv_write_answered(struct kv_request *w, const struct replica_answer *a)
{
    const struct proposal *p = (struct proposal *)w;
    int status = a->code == 0 ? a->result.status : 0;
    if (p->turn == TURN_SCAN)
        turns_scan_answered(w->server->turns, w->replica.index);
    /* A refusal by the cluster's role or ranges is not stored in the session, so it is no result. */
    if (status == ERR_MOVING || status == ERR_STANDBY || status == ERR_WRONG_SHARD ||
        status == ERR_CROSS_SHARD)
        refuse(w->server, w->call,
               &(struct replica_answer){status, OUTCOME_NOT_APPLIED,
                                        .retryable = status != ERR_CROSS_SHARD});
    else if (trial_failed(p->delete_limit, status) && !a->result.replayed)
        kv_write_submit(w->server, w->call, TURN_LARGE, w->replica.deadline_us);
    else if (a->code == 0)
        finish_committed(w->server, w->call, &a->result);
    else
        refuse(w->server, w->call, a);
    mem_free(w);
}

/* The path of a write to the log, and its result; see txn/write_queue_internal.h. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/api/steps.h"
#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/kv/command_rows.h"
#include "lib/kv/txn/trial.h"
#include "lib/member/states.h"
#include "lib/replica/delete_limit.h"
#include "lib/replica/writes.h"
#include "lib/server/auth/auth_call_internal.h"
#include "lib/server/lease/renewal_groups_internal.h"
#include "lib/server/txn/write_queue_internal.h"
#include "lib/server/writers_internal.h"
#include "lib/threads/machine.h"

enum { SMALL_BYTES = 2 << 10 };

struct proposal {
    struct kv_request request; /* must be the first field */
    uint64_t delete_limit;     /* that of its entry */
    struct kv_write write;     /* `overdue_us` is 0 if it must not be repeated */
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

enum write_class write_class_of(const struct api_request *q)
{
    struct txn_step step;
    if (q->op != API_COMMAND || !q->command.command || q->command.command->op != COMMAND_TXN)
        return WRITE_PLAIN;
    if (txn_is_long(q->command.command->steps)) /* a trial would put it into the log twice */
        return WRITE_LARGE;
    for (struct txn_walk walk = {.rest = {q->command.command->steps}}; txn_walk_next(&walk, &step);)
        if (step.end.len > 0 || step.kind == TXN_DELETE_RANGE || step.kind == TXN_REVOKE)
            return WRITE_SCAN;
    return WRITE_PLAIN;
}

bool write_is_small(const struct api_request *q)
{
    const struct command command = command_of(q);
    return command_encoded_bytes(&command) <= SMALL_BYTES;
}

struct kv_write kv_write_of(struct api_call *call, uint64_t deadline_us)
{
    const struct command command = command_of(&call->request);
    struct kv_write w = {.call = call,
                         .class = write_class_of(&call->request),
                         .need = command_need(&command),
                         .bytes = command_encoded_bytes(&command),
                         .overdue_us = clock_now_us() / 4 + deadline_us / 4 * 3,
                         .deadline_us = deadline_us};
    if (w.class == WRITE_PLAIN && w.need == COMMAND_RENEWS)
        w.class = WRITE_RENEWAL;
    else if (w.class == WRITE_PLAIN && w.bytes <= SMALL_BYTES)
        w.class = WRITE_SMALL;
    else
        w.weight = w.bytes + (uint64_t)command_rows(&command) * COMMAND_ROW_BYTES;
    return w;
}

static void begin_as_large(struct server *s, const struct kv_write *w)
{
    struct kv_write large = kv_write_of(w->call, w->deadline_us);
    large.class = WRITE_LARGE;
    kv_write_resume(s, &large, WRITE_NEW);
}

/* ---- refusals ---- */

void kv_write_refuse(struct server *s, struct api_call *call, int code, const char *why)
{
    struct api_error e;
    api_error_set(&e, code, OUTCOME_NOT_APPLIED, "%s", why);
    e.retryable = true;
    server_fail_here(s, call, &e);
}

bool kv_write_may_repeat(const struct kv_write *w, const struct api_error *e)
{
    if (e->outcome == OUTCOME_NOT_APPLIED)
        return true;
    if (w->need != COMMAND_RENEWS || e->code != ERR_NO_LEADER)
        return false;
    w->call->refused_outcome = OUTCOME_UNKNOWN;
    return true;
}

/* In a sharded store, ERR_MOVING does not defer the write here, because the node that has the
 * client waits for the move. */
void kv_write_failed(struct server *s, const struct kv_write *w, const struct api_error *e)
{
    const bool passes = e->code == ERR_NO_LEADER || e->code == ERR_OVERLOADED ||
                        (e->code == ERR_MOVING && server_shards(s)->revision == 0);
    if (!passes || !kv_write_may_repeat(w, e) || !write_queue_defer(s->write_queue, w, false))
        server_fail_here(s, w->call, e);
}

static void fail(struct server *s, const struct kv_write *w, const struct replica_answer *a)
{
    struct api_error e;
    error_from_answer(&e, a);
    kv_write_failed(s, w, &e);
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

/* Handles a write that has been refused for lack of disk space. The write waits if the members can
 * free the space by themselves, or if another member with more of it takes over. */
static void fail_for_space(struct server *s, const struct kv_write *w, struct replica_answer *a)
{
    struct replica *replica = member_replica(s->member);
    const uint64_t bytes = w->bytes + (w->cost ? w->cost->bytes / REPLICA_COPIES : 0);
    const uint64_t now_us = clock_now_us(), since_us = w->call->request.received_us;
    const bool deletes = w->need != COMMAND_ADDS;
    if ((deletes || !replica_header(replica)->over_quota) &&
        member_awaits_space(s->member, bytes, deletes, since_us, now_us) &&
        write_queue_defer(s->write_queue, w, true))
        return;
    if (replica_yield_for_space(replica, now_us)) {
        a->code = ERR_NO_LEADER;
        snprintf(a->message, sizeof(a->message),
                 "leadership is being transferred to a member with more disk space");
    } else if (w->cost && (deletes || a->message[0] == 0)) {
        advise_on_delete(w->cost, a);
    }
    fail(s, w, a);
}

static void refuse_as_too_slow(struct server *s, const struct kv_write *w, uint64_t now_us)
{
    char why[sizeof(((struct replica_answer *)nullptr)->message)];
    snprintf(why, sizeof(why),
             "at the cluster's present speed, this write needs %" PRIu64
             " ms to commit, which is more than is left of its timeout",
             replica_commit_estimate_us(member_replica(s->member), w->bytes, now_us) / 1000);
    kv_write_refuse(s, w->call, ERR_OVERLOADED, why);
}

static void refuse(struct server *s, const struct kv_write *w, struct write_verdict *v,
                   uint64_t now_us)
{
    static const struct replica_answer buffer_full = {
        ERR_OVERLOADED, OUTCOME_NOT_APPLIED, .retryable = true,
        .message = "the write buffer is full: the disk cannot keep up with the writes"};
    const enum write_obstacle obstacle = v->choice.obstacle;
    struct api_error e;
    if (obstacle == OBSTACLE_OUTLOOK || obstacle == OBSTACLE_BUFFER || obstacle == OBSTACLE_SEAL)
        replica_count_refusal(member_replica(s->member));
    else
        write_queue_count_refusal(s->write_queue);
    switch (obstacle) {
    case OBSTACLE_SEAL: kv_write_refuse(s, w->call, ERR_MOVING, MIRROR_MOVING); return;
    case OBSTACLE_SIZE: refuse_as_too_slow(s, w, now_us); return;
    case OBSTACLE_CLASS: kv_write_refuse(s, w->call, ERR_OVERLOADED, TRIAL_BUSY); return;
    case OBSTACLE_LOG:
        kv_write_refuse(s, w->call, ERR_OVERLOADED,
                        "the cluster receives more writes than it can commit");
        return;
    case OBSTACLE_BUFFER: v->refusal = buffer_full; break;
    default: break;
    }
    if (v->refusal.code == ERR_DISK_FULL) {
        fail_for_space(s, w, &v->refusal);
        return;
    }
    error_from_answer(&e, &v->refusal);
    server_fail_here(s, w->call, &e);
}

/* ---- proposing ---- */

/* Returns whether the state may have keys that were written in another cluster. A promotion ends
 * all sessions. A switch, a move or an adoption brings keys from a cluster whose age is not known
 * here. */
static bool has_foreign_keys(const struct state_header *h)
{
    return h->imported_sessions_version > 0 || h->shard_revision > 0 || h->ended_shard_revision > 0;
}

/* Returns whether the state machine may have forgotten any session. No session expires while the
 * cluster time is below the TTL. A table that has evicted one stays full until then, and its other
 * half is the margin for the entries that are not applied yet. */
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

/* Returns whether the command renews or revokes a lease. Repeating such a command does no harm, and
 * no single `since` suits all the shards through which it may pass. */
static bool renews_or_revokes(const struct command *c)
{
    struct slice steps = c->steps;
    struct txn_step step;
    while (c->op == COMMAND_TXN && txn_step_next(&steps, &step))
        if (step.part != TXN_FENCE)
            return step.kind == TXN_RENEW || step.kind == TXN_REVOKE;
    return false;
}

/* Adjusts the `since` of a command. A first write without `since` may be the retry of one that was
 * sent at any time, so it gets the lowest version. The state machine then answers it from its
 * session, or refuses it if it has forgotten any. In etcd's API, only a node makes sessions, each
 * of which ends with its call. */
static void assume_since(const struct server *s, const struct api_request *q, struct command *c)
{
    if (c->seq == 1 && !c->has_since && !q->via_etcd && !renews_or_revokes(c))
        c->has_since = may_have_forgotten_sessions(s);
}

static void propose(struct server *s, const struct kv_write *w, struct command *command,
                    uint64_t served_revision, uint64_t now_us)
{
    struct proposal *p = mem_zalloc(sizeof(*p));
    struct replica_request *r = &p->request.replica;
    p->write = *w;
    p->write.cost = nullptr;
    p->request.server = s;
    p->request.call = w->call;
    r->write = true;
    r->received_us = w->call->request.received_us;
    r->deadline_us = w->deadline_us;
    r->served_revision = served_revision;
    write_limits_charge(s->write_limits, w, now_us);
    replica_write_request(member_replica(s->member), r, command, now_us);
    p->delete_limit = command->delete_limit;
}

void kv_write_propose(struct server *s, struct api_call *call, struct command *command)
{
    const struct kv_write w = {call, .class = WRITE_PLAIN, .deadline_us = deadline_of(call)};
    propose(s, &w, command, 0, clock_now_us());
}

/* Makes the checks that depend on the write's place in the log: its rights, its disk space, its shard and a lockout. */
static void admit(struct server *s, const struct kv_write *w, uint64_t now_us)
{
    struct replica *replica = member_replica(s->member);
    struct command command = command_of(&w->call->request);
    struct replica_answer refusal;
    struct api_error e;
    uint64_t served_revision;
    const bool large = w->class == WRITE_LARGE;
    assume_since(s, &w->call->request, &command);
    command.delete_limit = 0; /* the replica decides which one the entry gets */
    if (!w->cost && (large || w->class == WRITE_SCAN) &&
        replica_wants_cost(replica, &command, large)) {
        if (large)
            write_limits_measure(s->write_limits, w);
        else
            begin_as_large(s, w);
    } else if (!(w->cost ? replica_admits_cost(replica, &command, w->cost, &refusal)
                         : replica_admits(replica, &command, &refusal))) {
        if (refusal.code == ERR_DISK_FULL)
            fail_for_space(s, w, &refusal);
        else
            fail(s, w, &refusal);
    } else if (shards_admit_write(s, &command, &served_revision) != 0) {
        fail(s, w, &(struct replica_answer){ERR_MOVING, OUTCOME_NOT_APPLIED, .retryable = true});
    } else if (!auth_call_admits(s, &command, &e)) {
        kv_write_failed(s, w, &e);
    } else {
        if (w->need == COMMAND_ADDS)
            member_found_space(s->member);
        if (!large)
            command.delete_limit = COMMAND_TRIAL;
        propose(s, w, &command, served_revision, now_us);
    }
}

/* ---- the path ---- */

void kv_write_resume(struct server *s, const struct kv_write *before, enum write_stage stage)
{
    struct kv_write w = *before;
    struct write_verdict v;
    w.stage = stage;
    if (!member_has_replica(s->member)) {
        kv_write_refuse(s, w.call, ERR_SHUTTING_DOWN, "this node is shutting down");
        return;
    }
    if (stage == WRITE_NEW && write_precheck_takes(s, &w))
        return;
    const uint64_t now_us = clock_now_us();
    const bool behind =
        stage < WRITE_FIRST && write_queue_is_ahead(s->write_queue, w.class, now_us);
    write_limits_judge(s->write_limits, &w, behind, now_us, &v);
    switch (v.choice.action) {
    case WRITE_PROPOSE: admit(s, &w, now_us); break;
    case WRITE_WAIT: write_queue_add(s->write_queue, &w); break;
    case WRITE_REFUSE: refuse(s, &w, &v, now_us); break;
    case WRITE_FORWARD:
        if (w.call->request.redirect)
            server_redirect(s, w.call, member_leader(s->member));
        else
            forward_write(s, &w);
        break;
    }
}

void kv_write(struct server *s, struct api_call *call)
{
    /* Only a forwarded transaction tells the leader that etcd's limits apply. */
    if (api_needs_steps(&call->request) || call->request.value.len > s->options.value_bytes_max) {
        txn_serve(s, call);
        return;
    }
    const uint64_t deadline_us = deadline_of(call);
    if (!renewal_groups_take(s->groups, call, deadline_us)) {
        const struct kv_write w = kv_write_of(call, deadline_us);
        locks_submit_write(s->locks, &w);
    }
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
    if (p->write.class == WRITE_SCAN)
        write_limits_scan_answered(w->server->write_limits, w->replica.index);
    /* A refusal by the cluster's role or ranges is not stored in the session, so it is no result. */
    if (status == ERR_MOVING || status == ERR_STANDBY || status == ERR_WRONG_SHARD ||
        status == ERR_CROSS_SHARD)
        fail(w->server, &p->write,
             &(struct replica_answer){status, OUTCOME_NOT_APPLIED,
                                      .retryable = status != ERR_CROSS_SHARD});
    else if (trial_failed(p->delete_limit, status) && !a->result.replayed)
        begin_as_large(w->server, &p->write);
    else if (a->code == 0)
        finish_committed(w->server, w->call, &a->result);
    else
        fail(w->server, &p->write, a);
    mem_free(w);
}

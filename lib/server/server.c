/* The path that every call takes: admission, limits, routing, and the response. */
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"
#include "lib/member/states.h"
#include "lib/server/auth/passwords_internal.h"
#include "lib/server/forward/bundles_internal.h"
#include "lib/server/lease/renewal_groups_internal.h"
#include "lib/server/lease/renewals_internal.h"
#include "lib/server/server_internal.h"
#include "lib/server/txn/write_queue_internal.h"
#include "lib/server/writers_internal.h"

/* ---- the end of a call ---- */

/* Returns the meters that count the request, or NULL. A forwarded write is counted only on the node
 * that received it from the client. */
static struct operation_meters *client_meters(const struct server *s, const struct api_request *q)
{
    bool forwarded =
        (q->caller.member || q->caller.shard) && (operations[q->op].access & API_WRITES);
    return forwarded ? nullptr : s->meters[operation_of(q)];
}

static void finish(void *server, struct api_call *call, struct api_response *response)
{
    struct server *s = server;
    struct operation_meters *meters = client_meters(s, &call->request);
    uint64_t received_us = call->request.received_us;
    struct api_response explained;
    struct api_error error;
    bool failed = response->error && response->error->code != ERR_NOT_FOUND;
    bool served = call->guard.passed;
    if (shards_take_back(s, call, response) || guard_takes_back(s, call, response))
        return;
    if ((failed || s->options.audit) && !call->request.caller.shard)
        audit_call(s, call, response, served);
    if (failed && response->error->code == ERR_DISK_FULL && member_has_replica(s->member) &&
        replica_header(member_replica(s->member))->over_quota)
        limit_hit(HIT_QUOTA);
    void *copies = call->guard.copies;
    if (response->index == 0)
        response->index = call->request.via_etcd ? server_present(s) : s->site->applied(s->site);
    if (failed &&
        (member_explain(s->member, response->error, &error) ||
         shards_explain(s, response->error, &error) || mirror_explain(s, response->error, &error) ||
         shards_leave_to_others(s, &call->request, response->error, &error) ||
         mirror_leaves_to_primary(s, &call->request, response->error, &error))) {
        explained = *response;
        explained.error = &error;
        response = &explained;
    }
    failed |= !call->responder->done(call, response);
    mem_free(copies);
    if (meters) {
        hist_record(&meters->client, clock_now_us() - received_us);
        meters->errors += failed;
    }
}

void server_finish_here(struct server *s, struct api_call *call, struct api_response *response,
                        uint64_t now_us)
{
    const struct api_request *q = &call->request;
    struct operation_meters *meters =
        s->meters[q->op == API_COMMAND ? q->command.counted_as : operation_of(q)];
    if (meters)
        hist_record(&meters->served, now_us - q->received_us);
    api_finish(call, response);
}

void server_fail_here(struct server *s, struct api_call *call, const struct api_error *e)
{
    server_finish_here(s, call, &(struct api_response){.error = e}, clock_now_us());
}

void server_redirect(struct server *s, struct api_call *call, const struct member_address *leader)
{
    s->redirected++;
    api_finish(call, &(struct api_response){.redirect = leader->url});
}

void server_count_refusal(struct server *s, enum api_op op, uint64_t received_us)
{
    if (s->meters[op]) {
        hist_record(&s->meters[op]->client, clock_now_us() - received_us);
        s->meters[op]->errors++;
    }
}

void error_from_answer(struct api_error *e, const struct replica_answer *a)
{
    *e = (struct api_error){.code = a->code, .outcome = a->outcome, .retryable = a->retryable};
    snprintf(e->message, sizeof(e->message), "%s", a->message);
    if (a->code == ERR_OVERLOADED)
        e->retry_after_ms = 1000;
}

/* ---- admission ---- */

static enum outcome refused_outcome(unsigned access)
{
    return access & API_WRITES ? OUTCOME_NOT_APPLIED : OUTCOME_NONE;
}

const char *server_operation_name(enum api_op op)
{
    return operations[op].name;
}

unsigned server_access(enum api_op op)
{
    return operations[op].access;
}

/* A forwarded command may be a renewal. */
bool server_vital(enum api_op op)
{
    return (operations[op].access & API_OPEN_HEALTH) || op == API_HEALTH || op == API_LEASE_RENEW ||
           op == API_COMMAND || op == API_BUNDLE || op == API_SHARD_CALL;
}

int server_admit(struct server *s, unsigned access, const struct api_caller *caller,
                 struct api_error *e)
{
    struct err err;
    if ((access & API_MEMBERS_ONLY) && !caller->member) {
        return api_error_set(e, ERR_FORBIDDEN, refused_outcome(access),
                             "only members may send this request");
    }
    if (member_admit(s->member, access, caller, &err) == 0)
        return 0;
    return api_error_from(e, &err, refused_outcome(access));
}

bool server_admits_call(struct server *s, struct api_call *call)
{
    struct api_error e;
    if (server_admit(s, operations[call->request.op].access, &call->request.caller, &e) == 0)
        return true;
    if (e.cause != CAUSE_OLD_FORMAT || !call->decoded || !guard_await_switch(s, call))
        api_finish_error(call, &e);
    return false;
}

/* Takes charge of the call, and returns whether it is admitted. */
static bool begin(struct server *s, struct api_call *call)
{
    call->refused_outcome = refused_outcome(operations[call->request.op].access);
    call->finish = finish;
    call->server = s;
    call->guard = (struct api_guard){};
    call->routed = false;
    return server_admits_call(s, call);
}

static bool outer_gone(const struct api_call *call)
{
    struct api_call *outer = ((const struct inner_call *)call)->outer;
    return outer && guard_unwanted(outer);
}

static bool outer_ended(const struct api_call *call)
{
    const struct api_call *outer = ((const struct inner_call *)call)->outer;
    return outer && outer->responder->ended && outer->responder->ended(outer);
}

void inner_call_init(struct inner_call *inner, struct server *s, struct api_call *outer,
                     enum api_op op, api_finisher *ended)
{
    static const struct api_responder responder = {.gone = outer_gone, .ended = outer_ended};
    const struct api_request *q = &outer->request;
    inner->outer = outer;
    inner->call = (struct api_call){
        .request = {.op = op,
                    .received_us = q->received_us,
                    .timeout_ms = q->timeout_ms,
                    .caller = {.member = q->caller.member,
                               .for_shard = q->caller.shard || q->caller.for_shard,
                               .connection = q->caller.connection,
                               .who = q->caller.who},
                    .redirect = q->redirect,
                    .timings = q->timings,
                    .via_etcd = q->via_etcd},
        .responder = &responder,
        .refused_outcome = outer->refused_outcome,
        .finish = ended,
        .server = s};
    memcpy(inner->call.request.caller.address, q->caller.address, sizeof(q->caller.address));
    memcpy(inner->call.request.caller.client, q->caller.client, sizeof(q->caller.client));
}

uint64_t value_limit(const struct server *s, const struct api_request *q)
{
    uint64_t most = s->options.value_bytes_max;
    return q->via_etcd && most < API_ETCD_BYTES ? API_ETCD_BYTES : most;
}

static int check_limits(const struct server *s, const struct api_call *call, struct api_error *e)
{
    const struct api_request *q = &call->request;
    unsigned limits = operations[q->op].limits;
    enum outcome outcome = call->refused_outcome;
    if ((limits & LIMITS_KEY) && q->key.len == 0)
        return api_error_set(e, ERR_BAD_REQUEST, outcome, "the key is empty");
    if ((limits & LIMITS_KEY) && q->key.len > LIMIT_KEY_BYTES) {
        return api_error_too_large(e, outcome, LIMIT_KEY_BYTES, q->key.len,
                                   "a key may have at most %d bytes", LIMIT_KEY_BYTES);
    }
    if ((limits & LIMITS_VALUE) && q->value.len > value_limit(s, q)) {
        limit_hit(HIT_VALUE_SIZE);
        return api_error_too_large(e, outcome, value_limit(s, q), q->value.len,
                                   "the value is too large");
    }
    return 0;
}

/* ---- routing ---- */

void server_execute(struct server *s, struct api_call *call)
{
    const struct operation *op = &operations[operation_of(&call->request)];
    if (shards_route(s, call))
        return;
    if (op->serve)
        op->serve(s, call);
    else
        op->serve_member(s->member, call);
}

static bool leads(const struct server *s)
{
    return raft_state(replica_raft(member_replica(s->member))) == RAFT_LEADER;
}

/* Refuses a leader-only call if this node is stopping, or redirects it if the client asked for
 * that. Returns whether the call has ended. */
static bool turn_away(struct server *s, struct api_call *call)
{
    const struct member_address *leader = member_leader(s->member);
    if (member_stopping(s->member))
        api_refuse(call, ERR_SHUTTING_DOWN, "this node is shutting down");
    else if (!leads(s) && leader && call->request.redirect && !call->request.caller.member)
        server_redirect(s, call, leader);
    else
        return false;
    return true;
}

static void route_to_leader(struct server *s, struct api_call *call)
{
    if (turn_away(s, call))
        return;
    if (leads(s))
        server_execute(s, call);
    else if (!member_leader(s->member) || call->request.caller.member)
        api_refuse(call, ERR_NO_LEADER, "no leader is known");
    else
        forward_call(s, call);
}

void server_route_to_best(struct server *s, struct api_call *call)
{
    const struct member_address *leader = member_leader(s->member);
    if (!leader || leader->id == member_id(s->member) || call->request.caller.member)
        server_execute(s, call);
    else
        forward_call(s, call);
}

void server_submit(struct server *s, struct api_call *call)
{
    call->decoded = true;
    if (server_replaces_etcd(s)) /* the leader's URL is one that serves no clients */
        call->request.redirect = false;
    if (call->request.timeout_ms == 0)
        call->request.timeout_ms = API_TIMEOUT_DEFAULT_MS;
    if (begin(s, call))
        guard_begin(s, call);
}

void server_route(struct server *s, struct api_call *call)
{
    enum cluster_route route = operations[call->request.op].route;
    const struct replica *replica = member_replica(s->member);
    struct api_error e;
    if (s->options.audit)
        audit_keep_name(s, &call->request.caller);
    if (check_limits(s, call, &e) != 0)
        server_fail_here(s, call, &e);
    else if (route == ROUTE_HERE)
        server_execute(s, call);
    else if (replica && replica_removed(replica)) /* its view of the cluster is obsolete */
        api_refuse(call, ERR_REMOVED, "this node was removed from the cluster");
    else if (route == ROUTE_LEADER)
        route_to_leader(s, call);
    else
        server_route_to_best(s, call);
}

/* Only the leader validates the arguments of leader-only operations, so a redirect or an
 * admission error takes precedence over `e`. */
void server_reject(struct server *s, struct api_call *call, const struct api_error *e)
{
    struct api_error refusal = *e;
    call->decoded = false;
    if (!begin(s, call))
        return;
    if (operations[call->request.op].route == ROUTE_LEADER && turn_away(s, call))
        return;
    refusal.outcome = call->refused_outcome;
    server_fail_here(s, call, &refusal);
}

/* ---- facts about the node ---- */

struct api_site *server_site(struct server *s)
{
    return s->site;
}

uint64_t server_value_bytes_max(const struct server *s)
{
    return s->options.value_bytes_max;
}

bool server_auth_enabled(const struct server *s)
{
    return auth_enabled(member_auth(s->member));
}

bool server_stopping(const struct server *s)
{
    return member_stopping(s->member);
}

const char *server_logged_url(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    const struct member_address *self =
        replica ? replica_address(replica, member_id(s->member)) : nullptr;
    return self ? self->url : nullptr;
}

int server_find_member(const struct server *s, struct slice name, struct member_address *out,
                       bool *self, struct err *err)
{
    raft_id id;
    int code = member_find(s->member, name, false, &id, err);
    if (code != 0)
        return code;
    *out = *member_address_of(s->member, id);
    *self = id == member_id(s->member);
    return 0;
}

const struct hist *server_client_waits(const struct server *s, enum api_op op)
{
    return s->meters[op] ? &s->meters[op]->client : nullptr;
}

/* ---- callbacks of the member ---- */

static void answered(void *server, struct replica_request *r, const struct replica_answer *a)
{
    const struct server *s = server;
    if (watches_read_refused(s->watches, r, a))
        return;
    if (r->write)
        kv_write_answered((struct kv_request *)r, a);
    else
        kv_read_refused((struct kv_read *)r, a);
}

static void applying(void *server, struct entry *const *entries, size_t count)
{
    const struct server *s = server;
    read_cache_handed(s->cache, entries, count);
}

static void applied(void *server, const struct replica_applied_entry *results, size_t count)
{
    const struct server *s = server;
    locks_applied(s->locks, results, count);
    watches_applied(s->watches);
}

/* Updates the logins, and checks the rights of watches. While the version of the users and roles
 * stays the same, the only changes are evictions of logins. */
static void rights_changed(void *server, const struct state_header *header, struct slice revoked)
{
    struct server *s = server;
    const struct auth *auth = member_auth(s->member);
    const bool only_evictions = auth_version(auth) == s->logins.auth_version;
    logins_revoke(&s->logins, revoked);
    logins_follow(&s->logins, auth, header);
    s->rights_changes++;
    watches_check_rights(s->watches, only_evictions);
}

static void state_replaced(void *server, raft_index index)
{
    const struct server *s = server;
    read_cache_reset(s->cache, index);
    locks_state_replaced(s->locks, index);
    writers_state_replaced(s->writers);
    watches_applied(s->watches);
}

static void forward(void *server, struct api_call *call)
{
    forward_call(server, call);
}

static bool reads_hang(void *server)
{
    return watchdog_reads_hang(server);
}

static void stepped(void *server, const struct raft *raft, uint64_t now_us)
{
    struct server *s = server;
    stages_stepped(&s->stages, raft, now_us);
}

/* ---- life cycle ---- */

struct server *server_new(struct loop *loop, struct member *member,
                          const struct server_options *options)
{
    struct server *s = mem_zalloc(sizeof(*s));
    const struct member_clients clients = {.self = s,
                                           .read = kv_read_ready,
                                           .answer = answered,
                                           .applying = applying,
                                           .applied = applied,
                                           .rights_changed = rights_changed,
                                           .state_replaced = state_replaced,
                                           .forward = forward,
                                           .reads_hang = reads_hang,
                                           .stepped = stepped};
    s->options = *options;
    s->loop = loop;
    s->member = member;
    s->site = member_site(member);
    s->cache = read_cache_new(options->read_cache_bytes);
    STAILQ_INIT(&s->cache_hits);
    STAILQ_INIT(&s->before_switch);
    s->ranges = ranges_new();
    for (int op = 0; op < API_OPS; op++)
        s->meters[op] = operations[op].measured ? mem_zalloc(sizeof(*s->meters[op])) : nullptr;
    watchdog_start(s);
    s->watches = watches_new(s);
    s->locks = locks_new(s);
    s->write_limits = write_limits_new(s);
    s->write_queue = write_queue_new(s);
    s->renewals = renewals_new(s);
    s->groups = renewal_groups_new(s);
    s->passwords = passwords_new(loop);
    passwords_use_bcrypt(s->passwords, options->bcrypt_cost);
    s->mover = mirror_new(s);
    s->shards = shards_new(s);
    s->writers = writers_new();
    forward_start(s);
    reports_start(s);
    member_attach(member, &clients);
    return s;
}

void server_start(struct server *s, const struct server_host *host)
{
    s->host = *host;
}

void server_iterate(struct server *s, uint64_t now_us)
{
    guard_iterate(s);
    kv_read_iterate(s);
    monotonic_reads_iterate(s, now_us);
    watches_iterate(s->watches, now_us);
    write_queue_iterate(s->write_queue);
    forward_iterate(s, now_us);
    mirror_iterate(s, now_us);
    shards_iterate(s, now_us);
    writers_iterate(s, now_us);
    gate_iterate(s);
}

void server_stop(struct server *s)
{
    server_quiesce(s);
    bundle_turns_stop(bundles_turns(s->bundles));
    guard_iterate(s);
    passwords_stop(s->passwords);
    renewals_stop(s->renewals);
    renewal_groups_stop(s->groups);
    write_queue_stop(s->write_queue);
    mirror_stop(s->mover);
    kv_read_iterate(s);
    forward_stop(s);
    watchdog_stop(s);
    shards_stop(s->shards);
}

void server_free(struct server *s)
{
    passwords_free(s->passwords);
    logins_release(&s->logins);
    renewals_free(s->renewals);
    renewal_groups_free(s->groups);
    write_queue_free(s->write_queue);
    write_limits_free(s->write_limits);
    bundles_free(s->bundles);
    loop_timer_free(s->watchdog);
    loop_timer_free(s->waits_timer);
    loop_timer_free(s->forward_timer);
    loop_timer_free(s->ready_timer);
    watches_free(s->watches);
    locks_free(s->locks);
    mirror_free(s->mover);
    shards_free(s->shards);
    writers_free(s->writers);
    read_cache_free(s->cache);
    ranges_free(s->ranges);
    for (int op = 0; op < API_OPS; op++)
        mem_free(s->meters[op]);
    mem_free(s);
}

/* What all calls of etcd's API share, whichever transport has brought them. */
#include <string.h>

#include "lib/api_etcd/errors_internal.h"
#include "lib/api_etcd/etcd_api.h"
#include "lib/api_etcd/handlers_internal.h"
#include "lib/base/clock.h"
#include "lib/net/grpc/etcd_proto.h"
#include "lib/net/http/http_server.h"
#include "lib/server/auth/renewer.h"

enum {
    LEADERLESS_TIMEOUTS = 3, /* election timeouts without a leader that a stream outlasts */
    LEADER_CHECKS = 4,       /* in each election timeout */
    PAUSE_MIN_US = 10000,    /* before a postponed call is served again */
    PAUSE_MAX_US = 100000,
    ANSWER_MS = 100, /* at most this much of a deadline is reserved for delivering the response */
};

static_assert(ETCD_METHODS_MAX * GRPC_STATUSES <= SERVER_ETCD_CALLS_MAX, "all counts are reported");

/* ---- counts ---- */

static size_t row_of(const struct etcd_method *method)
{
    return method ? (size_t)(method - etcd_methods) : etcd_method_count;
}

void etcd_count(struct etcd_api *api, const struct etcd_method *method, enum grpc_status status)
{
    api->meters.started[row_of(method)]++;
    api->calls[row_of(method)][status]++;
    etcd_metrics_time(&api->meters, row_of(method), 0);
}

static void count_start(struct etcd_exchange *x)
{
    x->api->meters.started[row_of(x->method)] += !x->started;
    x->started = true;
}

bool etcd_api_calls(const struct etcd_api *api, size_t *at, struct server_etcd_calls *out)
{
    while (*at < (etcd_method_count + 1) * GRPC_STATUSES) {
        size_t row = *at / GRPC_STATUSES, status = *at % GRPC_STATUSES;
        ++*at;
        if (api->calls[row][status] == 0)
            continue;
        /* The label leaves out the package: "KV/Range". */
        out->method =
            row < etcd_method_count ? strrchr(etcd_methods[row].name, '.') + 1 : "unknown";
        out->status = grpc_status_name((enum grpc_status)status);
        out->count = api->calls[row][status];
        return true;
    }
    return false;
}

/* ---- the end of an exchange ---- */

static void unlist(struct etcd_exchange *x)
{
    if (x->listed)
        LIST_REMOVE(x, link);
    x->listed = false;
    loop_timer_free(x->again);
    x->again = nullptr;
}

/* A call is counted when it ends for its client, which may be before its handler ends it. */
static void retire(struct etcd_exchange *x, enum grpc_status status)
{
    unlist(x);
    if (x->left)
        return;
    count_start(x);
    x->api->calls[row_of(x->method)][status]++;
    if (x->api->settings.timed_calls)
        etcd_metrics_time(&x->api->meters, row_of(x->method), clock_now_us() - x->received_us);
}

static void end(struct etcd_exchange *x, enum grpc_status status, const char *text,
                struct buf *response)
{
    retire(x, status);
    server_release_login(x->api->server, &x->caller);
    x->transport->end(x, status, text, response);
}

void etcd_reply(struct etcd_exchange *x, struct buf *response)
{
    end(x, GRPC_OK, nullptr, response);
}

void etcd_fail(struct etcd_exchange *x, enum grpc_status status, const char *text)
{
    end(x, status, text, nullptr);
}

void etcd_abort(struct etcd_exchange *x)
{
    if (!x->left)
        x->transport->abort(x);
    etcd_fail(x, GRPC_INTERNAL, "the client does not read its stream");
}

static void leave(struct etcd_exchange *x, enum grpc_status status)
{
    retire(x, status);
    x->left = true;
    x->follower->left(x);
}

void etcd_left(struct etcd_exchange *x)
{
    if (!x->left)
        leave(x, GRPC_CANCELLED);
}

/* A handler that is left may end other exchanges, which then drop out of the list. */
static void cut_all(struct etcd_exchanges *list, enum etcd_error error)
{
    struct etcd_exchange *x;
    while ((x = LIST_FIRST(list)) != nullptr) {
        x->transport->cut(x, etcd_errors[error].status, etcd_errors[error].text);
        leave(x, etcd_errors[error].status);
    }
}

void etcd_quiesce(struct etcd_api *api)
{
    api->quiet = true;
    cut_all(&api->led, ETCD_STOPPED);
    cut_all(&api->lasting, ETCD_STOPPED);
    while (!LIST_EMPTY(&api->postponed))
        etcd_refuse(LIST_FIRST(&api->postponed), ETCD_STOPPED);
    etcd_tasks_stop(api);
}

/* ---- streams that require a leader ---- */

static bool has_leader(const struct etcd_api *api)
{
    struct server_identity self;
    server_identity(api->server, &self);
    return self.has_leader;
}

void etcd_check_leader(void *self)
{
    struct etcd_api *api = self;
    uint64_t now_us = loop_now_us(api->loop);
    if (has_leader(api))
        api->leaderless_us = 0;
    else if (api->leaderless_us == 0)
        api->leaderless_us = now_us;
    else if (now_us - api->leaderless_us >= LEADERLESS_TIMEOUTS * api->election_timeout_us)
        cut_all(&api->led, ETCD_NO_LEADER);
    if (!LIST_EMPTY(&api->led))
        loop_timer_at(api->leader_timer, now_us + api->election_timeout_us / LEADER_CHECKS);
}

/* As in etcd, a wait for a lock outlasts the leader. Its key has been written, so the error "no
 * leader" would wrongly suggest that the call had no effect. */
static void enlist(struct etcd_exchange *x)
{
    struct etcd_api *api = x->api;
    bool led = x->needs_leader && x->method->shape != ETCD_WAITS;
    struct etcd_exchanges *list = led ? &api->led : &api->lasting;
    unlist(x);
    bool first = LIST_EMPTY(list);
    LIST_INSERT_HEAD(list, x, link);
    x->listed = true;
    if (led && first)
        etcd_check_leader(api);
}

/* ---- calls ---- */

/* clientv3 sends an empty token while it logs in again, and must not then act as its certificate's user.
 * As in etcd, the gateway of raftkv-etcd takes no user from a certificate, which may be that of a proxy. */
void etcd_identify(struct etcd_exchange *x, const struct server_visitor *visitor, const char *proof)
{
    struct api_caller *caller = &x->caller;
    caller->protocol = x->transport->json ? API_BY_ETCD_JSON : API_BY_ETCD_GRPC;
    memcpy(caller->address, visitor->address, sizeof(caller->address));
    caller->insider = server_is_insider(x->api->server, visitor);
    if (proof)
        api_credentials_parse(slice_str(proof), true, &caller->credentials);
    else if (x->transport->json && server_replaces_etcd(x->api->server))
        caller->credentials.proof = API_NO_PROOF;
    else
        server_visitor_credentials(x->api->server, visitor, slice_str(""), true,
                                   &caller->credentials);
}

/* Lets a call that is not unary hold its login, so that the call outlives the login's expiry and
 * eviction. This node may have to catch up before it knows that login, so the call tries again at
 * each of its steps. */
static void hold_login(struct etcd_exchange *x)
{
    if (x->method->serve == etcd_lease_keep_alive)
        renewer_hold_login(x->api->server, &x->caller);
    else if (x->method->shape != ETCD_UNARY)
        server_hold_login(x->api->server, &x->caller);
}

void etcd_await_request(struct etcd_exchange *x)
{
    if (x->api->quiet) {
        etcd_refuse(x, ETCD_STOPPED);
        return;
    }
    LIST_INSERT_HEAD(&x->api->lasting, x, link);
    x->listed = true;
}

void etcd_dispatch(struct etcd_exchange *x, struct slice request)
{
    const struct etcd_method *m = x->method;
    char text[ETCD_UNIMPLEMENTED_BYTES];
    count_start(x);
    if (m && m->shape == ETCD_DUPLEX)
        x->password = server_password_version(x->api->server, &x->caller);
    if (!m || !m->serve || (m->instead && !server_replaces_etcd(x->api->server))) {
        etcd_unimplemented(m, text);
        etcd_fail(x, GRPC_UNIMPLEMENTED, text);
    } else if (x->needs_leader && !has_leader(x->api)) {
        etcd_refuse(x, ETCD_NO_LEADER);
    } else if (m->shape != ETCD_UNARY && x->api->quiet) {
        etcd_refuse(x, ETCD_STOPPED);
    } else if (m->shape == ETCD_UNARY && !(m->access & (API_WRITES | API_OPEN_HEALTH)) &&
               server_catches_up(x->api->server)) {
        x->request = request;
        if (!etcd_postpone(x, &(struct api_error){.code = ERR_NO_LEADER}))
            etcd_refuse(x, has_leader(x->api) ? ETCD_TIMED_OUT : ETCD_NO_LEADER);
    } else {
        if (m->shape != ETCD_UNARY)
            enlist(x);
        else
            x->request = request;
        hold_login(x);
        m->serve(x, request);
    }
}

void etcd_send(struct etcd_exchange *x, struct buf *response)
{
    hold_login(x);
    if (x->left)
        buf_release(response);
    else
        x->transport->send(x, response);
}

void etcd_send_series(struct etcd_exchange *x, struct slice series)
{
    if (!x->left)
        x->transport->send_series(x, series);
}

size_t etcd_buffered(const struct etcd_exchange *x)
{
    return x->left ? 0 : x->transport->buffered(x);
}

void etcd_hold(struct etcd_exchange *x, bool held)
{
    if (!x->left)
        x->transport->hold(x, held);
}

bool etcd_admitted(const struct etcd_exchange *x)
{
    return server_still_admits(x->api->server, &x->caller, x->password);
}

bool etcd_gone(const struct etcd_exchange *x)
{
    return x->left || x->transport->gone(x);
}

/* The server's deadline is slightly earlier than the client's, so that the client gets an answer. */
static uint64_t timeout_within(uint64_t deadline_ms)
{
    uint64_t ms = deadline_ms - (deadline_ms / 20 < ANSWER_MS ? deadline_ms / 20 : ANSWER_MS);
    return ms < API_TIMEOUT_MAX_MS ? ms : API_TIMEOUT_MAX_MS;
}

void etcd_call_init(struct api_call *call, struct etcd_exchange *x, enum api_op op,
                    const struct api_responder *responder)
{
    bool unary = x->method->shape == ETCD_UNARY;
    uint64_t timeout_ms = unary ? timeout_within(x->timeout_ms) : 0;
    if (timeout_ms > 0)
        timeout_ms = timeout_ms > x->postponed_ms ? timeout_ms - x->postponed_ms : 1;
    hold_login(x);
    *call =
        (struct api_call){.request = {.op = op,
                                      .received_us = unary ? x->received_us + x->postponed_ms * 1000
                                                           : loop_now_us(x->api->loop),
                                      .timeout_ms = timeout_ms,
                                      .caller = x->caller,
                                      .via_etcd = true},
                          .responder = responder};
}

/* ---- unary calls that find no leader, or a busy one ---- */

static void serve_again(void *exchange)
{
    struct etcd_exchange *x = exchange;
    if (!http_server_may_decode(x->api->gateway, x->request.len)) {
        loop_timer_at(x->again, clock_now_us() + PAUSE_MIN_US);
        return;
    }
    unlist(x);
    x->postponed_ms = (clock_now_us() - x->received_us) / 1000;
    if (etcd_gone(x))
        etcd_fail(x, GRPC_CANCELLED, "context canceled");
    else
        etcd_dispatch(x, x->request);
}

/* etcd keeps a call waiting during an election, and so its clients do not repeat a write that has
 * failed, and do not turn to another member. Postponing covers what the server's queue does not
 * hold: reads, calls to a member that is starting or cut off, and the refusals of a leader that
 * runs release 0.5.0. The last attempt leaves time for an answer, so that the call does not end as
 * a timeout. */
bool etcd_postpone(struct etcd_exchange *x, const struct api_error *e)
{
    struct etcd_api *api = x->api;
    bool passes = e->code == ERR_NO_LEADER || e->code == ERR_SHUTTING_DOWN; /* the leader's stop */
    passes |= e->code == ERR_OVERLOADED && (x->method->access & API_WRITES);
    if (!passes || e->outcome == OUTCOME_UNKNOWN || x->method->shape != ETCD_UNARY || api->quiet)
        return false;
    uint64_t patience_ms = timeout_within(x->timeout_ms);
    if (patience_ms == 0 || patience_ms > API_TIMEOUT_DEFAULT_MS)
        patience_ms = API_TIMEOUT_DEFAULT_MS;
    uint64_t now_us = clock_now_us(), pause_us = PAUSE_MIN_US + (now_us - x->received_us) / 8;
    uint64_t when_us = now_us + (pause_us < PAUSE_MAX_US ? pause_us : PAUSE_MAX_US);
    if (when_us + ANSWER_MS * UINT64_C(1000) > x->received_us + patience_ms * 1000)
        return false;
    x->again = loop_timer_new(api->loop, serve_again, x);
    loop_timer_at(x->again, when_us);
    LIST_INSERT_HEAD(&api->postponed, x, link);
    x->listed = true;
    return true;
}

/* ---- headers ---- */

uint64_t etcd_member_id(raft_id id)
{
    return id;
}

int etcd_header(struct etcd_api *api, kv_version revision, struct buf *out)
{
    struct server_identity self;
    server_identity(api->server, &self);
    const struct etcd_response_header header = {.cluster_id = self.cluster,
                                                .member_id = etcd_member_id(self.member),
                                                .revision = (int64_t)revision,
                                                .raft_term = self.term};
    server_shows(api->server, revision);
    return protobuf_put(1, &etcd_response_header_message, &header, out);
}

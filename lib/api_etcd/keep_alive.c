/*
 * LeaseKeepAlive: a stream of renewals. They run concurrently, because a client renews all its leases
 * on one stream and each renewal goes through the log. They are answered in the order of their
 * arrival.
 *
 * A response without a TTL makes the client give up its lease, so only the state machine's verdict
 * produces one. A renewal is repeated after a passing failure, which is harmless even if it was
 * applied. Any other failure ends the stream, and the client opens another.
 */
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/task_internal.h"
#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/loop.h"

enum {
    RENEWALS_MAX = 256,        /* unanswered ones on a stream */
    BUFFERED_BYTES = 16 << 10, /* no request is taken while the client has more than this to read */
    RESPONSE_BYTES = 128,
    PATIENCE_US = 7000000, /* etcd's timeout of a request */
    PAUSE_US = 50000,
};

enum renewal_state { RENEWAL_DUE, RENEWAL_IN_FLIGHT, RENEWAL_ANSWERED };

struct renewal {
    struct api_call call; /* must be the first field */
    STAILQ_ENTRY(renewal) link;
    struct keeper *keeper;
    enum renewal_state state;
    uint64_t received_us;
    struct etcd_lease_keep_alive_response response;
    kv_version revision;
};

struct keeper {
    struct etcd_exchange *x;
    STAILQ_HEAD(, renewal) renewals;
    unsigned count, in_flight;
    struct loop_timer *timer; /* NULL until it is needed */
    bool timer_set;
    bool submitting; /* the caller of server_submit() settles the stream afterwards */
    bool held, half_closed;
    struct api_error failure; /* if its code is set, the stream ends once nothing is in flight */
};

/* ---- answers, and the end ---- */

static void drop_first(struct keeper *k)
{
    struct renewal *r = STAILQ_FIRST(&k->renewals);
    STAILQ_REMOVE_HEAD(&k->renewals, link);
    k->count--;
    ASSERT(r->state != RENEWAL_IN_FLIGHT && STAILQ_EMPTY(&k->renewals) == (k->count == 0));
    mem_free(r);
}

static void end(struct keeper *k)
{
    while (k->count > 0)
        drop_first(k);
    if (k->failure.code != 0)
        etcd_fail_error(k->x, &k->failure);
    else
        etcd_reply(k->x, nullptr);
    loop_timer_free(k->timer);
    mem_free(k);
}

static void regulate(struct keeper *k)
{
    size_t buffered = etcd_buffered(k->x);
    bool held = k->failure.code != 0 || k->count >= RENEWALS_MAX || buffered > BUFFERED_BYTES ||
                (buffered > 0 && !budget_allows(BUDGET_ORDINARY, 0)) ||
                (k->count > 0 && !server_takes_renewal(k->x->api->server, k->x->caller.connection));
    if (held != k->held)
        etcd_hold(k->x, held);
    k->held = held;
}

/* Sends the answers that are due, and may end the stream. */
static void settle(struct keeper *k)
{
    const struct renewal *r;
    while ((r = STAILQ_FIRST(&k->renewals)) != nullptr && r->state == RENEWAL_ANSWERED) {
        struct buf out;
        buf_init(&out, RESPONSE_BYTES);
        etcd_header(k->x->api, r->revision, &out);
        protobuf_encode(&etcd_lease_keep_alive_response_message, &r->response, &out);
        etcd_send(k->x, &out);
        drop_first(k);
    }
    if (k->failure.code != 0 ? k->in_flight == 0 : k->half_closed && k->count == 0)
        end(k);
    else
        regulate(k);
}

/* ---- renewals ---- */

static void repeat(void *keeper);

static void repeat_soon(struct keeper *k)
{
    if (!k->timer)
        k->timer = loop_timer_new(k->x->api->loop, repeat, k);
    if (!k->timer_set)
        loop_timer_at(k->timer, clock_now_us() + PAUSE_US);
    k->timer_set = true;
}

static bool renewed(struct api_call *call, const struct api_response *response)
{
    struct renewal *r = (struct renewal *)call;
    struct keeper *k = r->keeper;
    const struct api_error *e = response->error;
    struct api_error lost;
    if (!e && !response->first) {
        api_error_set(&lost, ERR_UNKNOWN, OUTCOME_UNKNOWN, "the TTL of the lease is not known");
        e = &lost;
    }
    ASSERT(r->state == RENEWAL_IN_FLIGHT && k->in_flight > 0 && k->in_flight <= k->count);
    k->in_flight--;
    r->state = RENEWAL_DUE;
    if (!e || e->code == ERR_LEASE_UNKNOWN) {
        r->state = RENEWAL_ANSWERED;
        r->revision = response->index;
        r->response.ttl = e ? 0 : (int64_t)(response->first->number / 1000);
    } else if (etcd_error_passes(k->x, e) && clock_now_us() < r->received_us + PATIENCE_US) {
        repeat_soon(k);
    } else if (k->failure.code == 0) {
        k->failure = *e;
        if (etcd_error_passes(k->x, e)) /* one of the attempts may have been applied */
            k->failure.outcome = OUTCOME_UNKNOWN;
    }
    if (!k->submitting)
        settle(k);
    return true;
}

static bool abandoned(const struct api_call *call)
{
    return ((const struct renewal *)call)->keeper->failure.code != 0;
}

static void submit(struct renewal *r)
{
    static const struct api_responder responder = {.done = renewed, .gone = abandoned};
    struct keeper *k = r->keeper;
    etcd_call_init(&r->call, k->x, API_LEASE_RENEW, &responder);
    r->call.request.lease = (uint64_t)r->response.id;
    r->state = RENEWAL_IN_FLIGHT;
    k->in_flight++;
    k->submitting = true;
    server_submit(k->x->api->server, &r->call);
    k->submitting = false;
}

static void repeat(void *keeper)
{
    struct keeper *k = keeper;
    k->timer_set = false;
    for (struct renewal *r = STAILQ_FIRST(&k->renewals); r; r = STAILQ_NEXT(r, link))
        if (r->state == RENEWAL_DUE && k->failure.code == 0)
            submit(r);
    settle(k);
}

/* ---- the stream ---- */

static void requested(struct etcd_exchange *x, struct slice request)
{
    struct keeper *k = x->handler;
    struct etcd_lease_keep_alive_request q = {};
    struct err err;
    if (protobuf_decode(request, &etcd_lease_keep_alive_request_message, &q, &err) != 0) {
        api_error_from(&k->failure, &err, OUTCOME_NONE);
        settle(k);
        return;
    }
    const struct api_site *site = server_site(x->api->server);
    struct renewal *r = mem_zalloc(sizeof(*r));
    r->keeper = k;
    r->received_us = clock_now_us();
    r->response.id = q.id;
    STAILQ_INSERT_TAIL(&k->renewals, r, link);
    k->count++;
    if (q.id != 0) {
        submit(r);
    } else { /* no lease has such an id */
        r->state = RENEWAL_ANSWERED;
        r->revision = site->applied(site);
    }
    settle(k);
}

static void half_closed(struct etcd_exchange *x)
{
    struct keeper *k = x->handler;
    k->half_closed = true;
    settle(k);
}

static void drained(struct etcd_exchange *x)
{
    regulate(x->handler);
}

static void left(struct etcd_exchange *x)
{
    struct keeper *k = x->handler;
    api_error_set(&k->failure, ERR_SHUTTING_DOWN, OUTCOME_NONE, "the stream has ended");
    settle(k);
}

void etcd_lease_keep_alive(struct etcd_exchange *x, struct slice)
{
    static const struct etcd_follower follower = {requested, half_closed, drained, left};
    struct keeper *k = mem_zalloc(sizeof(*k));
    k->x = x;
    STAILQ_INIT(&k->renewals);
    x->handler = k;
    x->follower = &follower;
}

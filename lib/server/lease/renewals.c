/*
 * Fairness among the renewals of leases. They overtake other writes, but not each other, so one client's flood
 * would cost the others their leases. Each connection, and then each user, therefore has a quota of renewals in
 * progress. Further ones wait here, in the order of their arrival.
 *
 * Before that, a renewal may wait briefly for others with which it can share a commit; see policy/renewal_pace.h.
 */
#include <sys/param.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/states.h"
#include "lib/policy/renewal_pace.h"
#include "lib/server/lease/renewals_internal.h"

enum level { OF_CONNECTION, OF_USER, LEVELS };

enum {
    QUOTA = 256,
    SPARE_QUOTAS = 3, /* for a user who is alone */
    RESERVED = 2048,  /* while memory is short, the connections divide this many among them */
    SWEEP_US = 100000,
};

TAILQ_HEAD(tickets, renewal_ticket);

struct quota {
    RB_ENTRY(quota) link;
    uint64_t owner;
    unsigned taken;
    struct tickets waiting;
};

struct renewal_ticket {
    TAILQ_ENTRY(renewal_ticket) in_queue, in_all;
    struct tickets *queue; /* NULL unless it waits */
    struct api_call *call;
    uint64_t owners[LEVELS];    /* 0: no quota applies */
    struct quota *held[LEVELS]; /* those in which it has a place */
};

RB_HEAD(quotas, quota);

struct renewals {
    struct server *server;
    struct loop_timer *ready_timer, *sweep_timer, *pace_timer;
    struct renewal_pace pace;
    struct tickets paced;         /* these wait for others, and have no place yet */
    struct quotas quotas[LEVELS]; /* only those that are in use */
    unsigned quota_count[LEVELS], taken[LEVELS];
    struct tickets ready; /* these have been given a place, and go on in the next iteration */
    struct tickets all_waiting;
};

static int by_owner(const struct quota *a, const struct quota *b)
{
    return (a->owner > b->owner) - (a->owner < b->owner);
}

RB_GENERATE_INTERNAL(quotas, quota, link, by_owner, [[maybe_unused]] static)

static struct quota *find(struct renewals *r, enum level level, uint64_t owner)
{
    struct quota key = {.owner = owner};
    return RB_FIND(quotas, &r->quotas[level], &key);
}

static struct quota *quota_of(struct renewals *r, enum level level, uint64_t owner)
{
    struct quota *q = find(r, level, owner);
    if (!q) {
        q = mem_zalloc(sizeof(*q));
        q->owner = owner;
        TAILQ_INIT(&q->waiting);
        RB_INSERT(quotas, &r->quotas[level], q);
        r->quota_count[level]++;
    }
    return q;
}

/* A user's quota falls to the usual one as the other users come to take as much. */
static unsigned quota_size(const struct renewals *r, enum level level, const struct quota *q)
{
    unsigned others = r->taken[level] - q->taken;
    return level == OF_USER && others < QUOTA ? QUOTA + SPARE_QUOTAS * (QUOTA - others) : QUOTA;
}

static void take_place(struct renewals *r, enum level level, struct quota *q,
                       struct renewal_ticket *t)
{
    r->taken[level]++;
    q->taken++;
    t->held[level] = q;
}

/* With NULL, the ticket stops waiting. */
static void move_to(struct renewals *r, struct renewal_ticket *t, struct tickets *queue)
{
    if (queue && TAILQ_EMPTY(&r->all_waiting))
        loop_timer_at(r->sweep_timer, clock_now_us() + SWEEP_US);
    if (t->queue)
        TAILQ_REMOVE(t->queue, t, in_queue);
    else
        TAILQ_INSERT_TAIL(&r->all_waiting, t, in_all);
    if (queue)
        TAILQ_INSERT_TAIL(queue, t, in_queue);
    else
        TAILQ_REMOVE(&r->all_waiting, t, in_all);
    t->queue = queue;
}

static void advance(struct renewals *r, struct renewal_ticket *t)
{
    for (enum level level = 0; level < LEVELS; level++) {
        if (t->held[level] || t->owners[level] == 0)
            continue;
        struct quota *q = quota_of(r, level, t->owners[level]);
        if (q->taken >= quota_size(r, level, q) || !TAILQ_EMPTY(&q->waiting)) {
            move_to(r, t, &q->waiting);
            return;
        }
        take_place(r, level, q, t);
    }
    if (t->queue)
        move_to(r, t, nullptr);
    kv_write(r->server, t->call);
}

static void send_paced(struct renewals *r)
{
    if (!member_has_replica(r->server->member))
        renewals_stop(r);
    while (!TAILQ_EMPTY(&r->paced))
        advance(r, TAILQ_FIRST(&r->paced));
}

static void wait_over(void *renewals)
{
    struct renewals *r = renewals;
    renewal_pace_wait_over(&r->pace);
    send_paced(r);
}

/* Returns the time until the first lease may expire. A follower has no clock for cluster time, so
 * this counts from the last applied entry. */
static uint64_t expiry_in_us(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    if (!replica)
        return 0;
    const uint64_t expiry_ms = MIN(replica_header(replica)->next_expiry_ms, UINT64_MAX / 1000);
    return (expiry_ms - MIN(expiry_ms, replica_cluster_time_ms(replica, 0))) * 1000;
}

/* Returns when a wait that begins now ends. The end is aligned to the wall clock, so that the waits
 * of all nodes end together and their renewals share a commit too. */
static uint64_t wait_end_us(uint64_t now_us)
{
    return now_us + RENEWAL_PACE_US - clock_wall_ms() * 1000 % RENEWAL_PACE_US;
}

void renewals_submit(struct renewals *r, struct txn_call *txn)
{
    const struct api_caller *caller = &txn->inner.outer->request.caller;
    txn->ticket = mem_alloc(sizeof(*txn->ticket));
    *txn->ticket = (struct renewal_ticket){
        .call = &txn->inner.call,
        .owners = {[OF_CONNECTION] = caller->connection, [OF_USER] = caller->who.user}};
    const uint64_t now_us = clock_now_us();
    const struct renewal_arrival arrival = {.connection = caller->connection,
                                            .timeout_us = txn->inner.call.request.timeout_ms * 1000,
                                            .expiry_in_us = expiry_in_us(r->server)};
    if (renewal_pace_arrives(&r->pace, &arrival, now_us)) {
        if (TAILQ_EMPTY(&r->paced))
            loop_timer_at(r->pace_timer, wait_end_us(now_us));
        move_to(r, txn->ticket, &r->paced);
    } else {
        send_paced(r);
        advance(r, txn->ticket);
    }
}

static void give_back(struct renewals *r, enum level level, struct quota *q)
{
    r->taken[level]--;
    q->taken--;
    while (q->taken < quota_size(r, level, q) && !TAILQ_EMPTY(&q->waiting)) {
        struct renewal_ticket *heir = TAILQ_FIRST(&q->waiting);
        take_place(r, level, q, heir);
        move_to(r, heir, &r->ready);
        loop_timer_at(r->ready_timer, 0);
    }
    if (q->taken == 0) {
        RB_REMOVE(quotas, &r->quotas[level], q);
        r->quota_count[level]--;
        mem_free(q);
    }
    ASSERT(RB_EMPTY(&r->quotas[level]) == (r->quota_count[level] == 0));
    ASSERT(r->quota_count[level] > 0 || r->taken[level] == 0);
}

void renewals_end(struct renewals *r, struct renewal_ticket *t)
{
    if (t->queue)
        move_to(r, t, nullptr);
    for (enum level level = 0; level < LEVELS; level++)
        if (t->held[level])
            give_back(r, level, t->held[level]);
    renewal_pace_ends(&r->pace, t->owners[OF_CONNECTION], clock_now_us());
    mem_free(t);
}

bool server_takes_renewal(const struct server *s, uint64_t connection)
{
    const struct quota *q = find(s->renewals, OF_CONNECTION, connection);
    if (!q)
        return budget_allows(BUDGET_ORDINARY, 0);
    return q->taken < QUOTA && (q->taken < RESERVED / s->renewals->quota_count[OF_CONNECTION] ||
                                budget_allows(BUDGET_ORDINARY, 0));
}

static void serve_ready(void *renewals)
{
    struct renewals *r = renewals;
    if (!member_has_replica(r->server->member))
        renewals_stop(r);
    while (!TAILQ_EMPTY(&r->ready))
        advance(r, TAILQ_FIRST(&r->ready));
}

static void sweep(void *renewals)
{
    struct renewals *r = renewals;
    const uint64_t next_us = clock_now_us() + SWEEP_US;
    for (struct renewal_ticket *t = TAILQ_FIRST(&r->all_waiting), *next; t; t = next) {
        const struct api_request *q = &t->call->request;
        next = TAILQ_NEXT(t, in_all);
        if (next_us >= q->received_us + q->timeout_ms * 1000 || t->call->responder->gone(t->call))
            kv_write_refuse(r->server, t->call, ERR_OVERLOADED,
                            "this connection or user has too many renewals in progress");
    }
    if (!TAILQ_EMPTY(&r->all_waiting))
        loop_timer_at(r->sweep_timer, next_us);
}

struct renewals *renewals_new(struct server *s)
{
    struct renewals *r = mem_zalloc(sizeof(*r));
    r->server = s;
    r->ready_timer = loop_timer_new(s->loop, serve_ready, r);
    r->sweep_timer = loop_timer_new(s->loop, sweep, r);
    r->pace_timer = loop_timer_new(s->loop, wait_over, r);
    TAILQ_INIT(&r->paced);
    TAILQ_INIT(&r->ready);
    TAILQ_INIT(&r->all_waiting);
    return r;
}

void renewals_stop(struct renewals *r)
{
    while (!TAILQ_EMPTY(&r->all_waiting))
        kv_write_refuse(r->server, TAILQ_FIRST(&r->all_waiting)->call, ERR_SHUTTING_DOWN,
                        "this node is shutting down");
}

void renewals_free(struct renewals *r)
{
    loop_timer_free(r->ready_timer);
    loop_timer_free(r->sweep_timer);
    loop_timer_free(r->pace_timer);
    mem_free(r);
}

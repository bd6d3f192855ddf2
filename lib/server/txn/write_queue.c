/* The queue in which writes wait before the log; see write_queue_internal.h. */
#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/kv/txn/trial.h"
#include "lib/member/states.h"
#include "lib/policy/fair_queue.h"
#include "lib/server/txn/write_queue_internal.h"

enum {
    POLL_US = 5000,
    DEFER_US = 50000,
    ENDED_US = 100000, /* after this wait, a client that has closed its side counts as gone */
    RELEASE_US = 5000, /* the time that released writes may take in one loop iteration */
    /* A forwarded write occupies one of its member's few connections, and this node does not learn when its
     * client leaves. Only this many of the class WRITE_LARGE may therefore wait. */
    FORWARDED_MAX = 8,
    /* The writes in the log count against the queue's bound, but always leave it 1/N, because they cannot be refused any more. */
    OWN_SHARE = 4,
    CLASS_DEFERRED = WRITE_CLASSES,
};

static_assert((int)CLASS_DEFERRED < FAIR_CLASSES, "each class is a bit in a set");

struct waiter {
    struct fair_item item; /* must be the first field */
    RB_ENTRY(waiter) link;
    struct kv_write write;
    uint64_t number;
};

struct write_queue {
    struct server *server;
    struct loop_timer *timer;
    struct fair_queue *fair;
    RB_HEAD(waiters, waiter) by_time;
    struct write_queue_stats stats;
    uint64_t arrivals;
    unsigned forwarded;
    /* The deferred writes begin again at `retry_us`, or when the count of leaders differs from `leaders`. */
    uint64_t retry_us, leaders;
    bool awaits_space;
};

static int compare_waiters(const struct waiter *a, const struct waiter *b)
{
    if (a->write.overdue_us != b->write.overdue_us)
        return a->write.overdue_us < b->write.overdue_us ? -1 : 1;
    return a->number < b->number ? -1 : a->number > b->number;
}

RB_PROTOTYPE(waiters, waiter, link, compare_waiters)
RB_GENERATE(waiters, waiter, link, compare_waiters)

static bool has_class(const struct write_queue *q, unsigned class)
{
    return fair_queue_classes(q->fair) >> class & 1;
}

bool write_queue_has(const struct write_queue *q, enum write_class class)
{
    return has_class(q, class);
}

/* Returns the set of classes whose first write would not go on waiting. */
static unsigned open_classes(struct write_queue *q, uint64_t now_us)
{
    unsigned open = 0;
    for (unsigned class = 0; class < WRITE_CLASSES; class++) {
        const struct waiter *first = (struct waiter *)fair_queue_first(q->fair, class);
        struct write_verdict v;
        if (!first)
            continue;
        write_limits_judge(q->server->write_limits, &first->write, false, now_us, &v);
        if (v.choice.action != WRITE_WAIT)
            open |= 1U << class;
    }
    return open;
}

bool write_queue_is_ahead(struct write_queue *q, enum write_class class, uint64_t now_us)
{
    return q->stats.writes > 0 && (has_class(q, class) || open_classes(q, now_us) != 0);
}

/* ---- leaving the queue ---- */

static bool is_large_forward(const struct kv_write *w)
{
    return w->class == WRITE_LARGE && w->call->request.caller.member;
}

/* Frees a waiter that has left the fair queue already, and returns its write. */
static struct kv_write dismiss(struct write_queue *q, struct fair_item *item)
{
    struct waiter *waiter = (struct waiter *)item;
    const struct kv_write w = waiter->write;
    RB_REMOVE(waiters, &q->by_time, waiter);
    q->stats.writes--;
    q->stats.bytes -= w.bytes;
    if (is_large_forward(&w))
        q->forwarded--;
    ASSERT((q->stats.writes == 0) == RB_EMPTY(&q->by_time) && q->forwarded <= q->stats.writes);
    mem_free(waiter);
    return w;
}

/* Returns whether the client has given up. Its write is then dropped, because it must not overtake
 * that client's next one. */
static bool is_abandoned(const struct api_call *call)
{
    const struct api_responder *r = call->responder;
    return r->gone(call) ||
           (r->ended && clock_now_us() > call->request.received_us + ENDED_US && r->ended(call));
}

static void release(struct write_queue *q, struct fair_item *item)
{
    const bool deferred = item->path[FAIR_CLASS] == CLASS_DEFERRED;
    const struct kv_write w = dismiss(q, item);
    if (is_abandoned(w.call))
        kv_write_refuse(q->server, w.call, ERR_TIMEOUT, "the client has disconnected");
    else
        kv_write_resume(q->server, &w, deferred ? WRITE_NEW : WRITE_FIRST);
}

/* Resumes the deferred writes. A write may be deferred again at once, so all are taken out
 * first. */
static void release_deferred(struct write_queue *q)
{
    TAILQ_HEAD(, fair_item) due = TAILQ_HEAD_INITIALIZER(due);
    struct fair_item *item;
    if (q->awaits_space)
        member_measure_space(q->server->member);
    q->awaits_space = false;
    while ((item = fair_queue_take(q->fair, 1U << CLASS_DEFERRED)) != nullptr)
        TAILQ_INSERT_TAIL(&due, item, link);
    while ((item = TAILQ_FIRST(&due)) != nullptr) {
        TAILQ_REMOVE(&due, item, link);
        release(q, item);
    }
}

void write_queue_iterate(struct write_queue *q)
{
    if (!member_has_replica(q->server->member)) {
        write_queue_stop(q);
        return;
    }
    uint64_t now_us = loop_now_us(q->server->loop);
    const uint64_t leaders = write_limits_follow_leader(q->server->write_limits, now_us);
    const bool has_new_leader = leaders != q->leaders;
    q->leaders = leaders;
    if (q->stats.writes == 0)
        return;
    now_us = clock_now_us();
    if (has_class(q, CLASS_DEFERRED) && (has_new_leader || now_us >= q->retry_us))
        release_deferred(q);

    const uint64_t until_us = clock_now_us() + RELEASE_US;
    struct fair_item *item;
    while ((now_us = clock_now_us()) < until_us &&
           (item = fair_queue_take(q->fair, open_classes(q, now_us))) != nullptr)
        release(q, item);
    for (struct waiter *w;
         (w = RB_MIN(waiters, &q->by_time)) != nullptr && w->write.overdue_us <= now_us;) {
        fair_queue_remove(&w->item);
        release(q, &w->item);
    }
    if (q->stats.writes > 0)
        loop_timer_at(q->timer, now_us < until_us ? now_us + POLL_US : 0);
}

static void iteration_due(void *queue)
{
    write_queue_iterate(queue);
}

/* ---- entering the queue ---- */

/* Returns the write's item for the fair queue. A member that forwards writes stands for all of its
 * clients, whose connections only it knows. The burden weighs a place in the queue and a byte by
 * the parts of their bounds that they take. */
static struct fair_item item_of(const struct kv_write *w, unsigned class)
{
    const struct api_caller *caller = &w->call->request.caller;
    return (struct fair_item){
        .path = {[FAIR_CLASS] = class,
                 [FAIR_USER] = caller->who.user,
                 [FAIR_ADDRESS] = hash64(caller->address, sizeof(caller->address), 0),
                 [FAIR_SIZE] = (uint64_t)__builtin_clzll(w->bytes + WRITE_COST),
                 [FAIR_CONNECTION] = caller->connection},
        .cost = w->bytes + WRITE_COST,
        .burden = w->bytes + budget_scaled(MEMBER_PENDING_BYTES) / MEMBER_PENDING_WRITES};
}

static bool exceeds(uint64_t queued, uint64_t in_log, uint64_t max)
{
    return queued + in_log > max && queued > max / OWN_SHARE;
}

static bool overflows(const struct write_queue *q)
{
    struct replica_stats log;
    replica_stats(member_replica(q->server->member), &log);
    return exceeds(q->stats.writes, log.pending_writes, MEMBER_PENDING_WRITES) ||
           exceeds(q->stats.bytes, log.pending_bytes, budget_scaled(MEMBER_PENDING_BYTES));
}

/* Refuses a write because the queue is full. Unlike most refusals, this one tells the client to
 * pause. */
static void refuse_as_full(struct write_queue *q, struct api_call *call)
{
    static const struct replica_answer full = {.code = ERR_OVERLOADED,
                                               .outcome = OUTCOME_NOT_APPLIED,
                                               .retryable = true,
                                               .message = "too many writes are pending"};
    struct api_error e;
    q->stats.refused++;
    error_from_answer(&e, &full);
    server_fail_here(q->server, call, &e);
}

/* Refuses writes of the heaviest clients while the queue overflows. The end of a call may bring
 * further writes, so the refusals follow once the queue is within its bound. */
static void shed(struct write_queue *q, const struct fair_item *newcomer)
{
    struct api_call **calls = nullptr;
    size_t count = 0;
    while (newcomer && overflows(q)) {
        struct fair_item *heaviest = fair_queue_heaviest(q->fair, newcomer);
        if (heaviest == newcomer)
            newcomer = nullptr;
        fair_queue_remove(heaviest);
        calls = mem_realloc(calls, (count + 1) * sizeof(*calls));
        calls[count++] = dismiss(q, heaviest).call;
    }
    for (size_t i = 0; i < count; i++)
        refuse_as_full(q, calls[i]);
    mem_free(calls);
}

static void enqueue(struct write_queue *q, const struct kv_write *w, unsigned class)
{
    if (is_large_forward(w) && q->forwarded == FORWARDED_MAX) {
        q->stats.refused++;
        kv_write_refuse(q->server, w->call, ERR_OVERLOADED, TRIAL_BUSY);
        return;
    }
    struct waiter *waiter = mem_alloc(sizeof(*waiter));
    *waiter = (struct waiter){.item = item_of(w, class), .write = *w, .number = ++q->arrivals};
    waiter->write.stage = WRITE_FIRST; /* a waiter is judged only as the first of its class */
    waiter->write.cost = nullptr;
    fair_queue_add(q->fair, &waiter->item);
    RB_INSERT(waiters, &q->by_time, waiter);
    if (is_large_forward(w))
        q->forwarded++;
    q->stats.bytes += w->bytes;
    if (q->stats.writes++ == 0)
        loop_timer_at(q->timer, clock_now_us() + POLL_US);
    shed(q, &waiter->item);
}

void write_queue_add(struct write_queue *q, const struct kv_write *w)
{
    enqueue(q, w, w->class);
}

bool write_queue_defer(struct write_queue *q, const struct kv_write *w, bool for_space)
{
    const uint64_t retry_us = clock_now_us() + DEFER_US;
    if (!member_has_replica(q->server->member) || retry_us > w->overdue_us)
        return false;
    if (!has_class(q, CLASS_DEFERRED))
        q->retry_us = retry_us;
    q->awaits_space |= for_space;
    enqueue(q, w, CLASS_DEFERRED);
    return true;
}

/* ---- life cycle ---- */

struct write_queue_stats write_queue_stats(const struct write_queue *q)
{
    return q->stats;
}

void write_queue_count_refusal(struct write_queue *q)
{
    q->stats.refused++;
}

struct write_queue *write_queue_new(struct server *s)
{
    struct write_queue *q = mem_zalloc(sizeof(*q));
    q->server = s;
    q->timer = loop_timer_new(s->loop, iteration_due, q);
    q->fair = fair_queue_new();
    return q;
}

void write_queue_stop(struct write_queue *q)
{
    for (struct fair_item *item; (item = fair_queue_take(q->fair, ~0U)) != nullptr;)
        kv_write_refuse(q->server, dismiss(q, item).call, ERR_SHUTTING_DOWN,
                        "this node is shutting down");
}

void write_queue_free(struct write_queue *q)
{
    fair_queue_free(q->fair);
    loop_timer_free(q->timer);
    mem_free(q);
}

/* The queues of writes that wait for a turn; see turns_internal.h. */
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/txn/trial.h"
#include "lib/replica/delete_limit.h"
#include "lib/server/txn/turns_internal.h"

enum {
    /* The window is the number of scans that may be pending. It grows while they are applied within
     * APPLY_US and others wait, and shrinks otherwise. */
    WINDOW_MIN = 16,
    WINDOW_MAX = 128,
    APPLY_US = 25000,
    POLL_US = 5000,
    SPACE_POLL_US = 50000,
    /* A forwarded write occupies one of its member's few connections, and this node does not learn when its
     * client leaves. Only this many large ones may therefore wait. */
    FORWARDED_MAX = 8,
};

struct waiter {
    TAILQ_ENTRY(waiter) link;
    struct api_call *call;
    enum turn_kind kind; /* in the queue for space */
    uint64_t deadline_us;
    uint64_t last_us; /* a later turn would leave it too little time */
};

TAILQ_HEAD(waiters, waiter);

struct turns {
    struct server *server;
    struct loop_timer *timer, *space_timer;
    struct waiters queues[TURN_NONE], for_space;
    unsigned awaiting_space;
    uint64_t space_retry_us; /* when `space_timer` is due; 0: it is not set */
    bool stopped, measuring;
    unsigned waiting, forwarded; /* the latter counts only large ones */
    uint64_t expiry_us;          /* no waiter has an earlier last_us */
    unsigned window, scans;
    /* Scans that have timed out stay in the log, and count until the last of them is applied. */
    unsigned abandoned;
    raft_index abandoned_index;
};

enum turn_kind turn_kind_of(const struct api_request *q)
{
    struct txn_step step;
    if (q->op != API_COMMAND || !q->command.command || q->command.command->op != COMMAND_TXN)
        return TURN_NONE;
    for (struct txn_walk walk = {.rest = {q->command.command->steps}}; txn_walk_next(&walk, &step);)
        if (step.end.len > 0 || step.kind == TXN_DELETE_RANGE || step.kind == TXN_REVOKE)
            return TURN_SCAN;
    return TURN_NONE;
}

/* A node that no longer leads lets all writes go, to be forwarded or refused. */
static bool is_open(struct turns *t, enum turn_kind kind)
{
    const struct replica *replica = member_replica(t->server->member);
    if (raft_state(replica_raft(replica)) != RAFT_LEADER)
        return true;
    if (kind == TURN_LARGE)
        return !t->measuring && replica_admits_large(replica, clock_now_us());
    if (replica_applied_index(replica) >= t->abandoned_index ||
        raft_last_index(replica_raft(replica)) < t->abandoned_index) {
        t->abandoned = 0;
        t->abandoned_index = 0;
    }
    return t->scans + t->abandoned < t->window;
}

static bool is_large_forward(const struct api_call *call, enum turn_kind kind)
{
    return kind == TURN_LARGE && call->request.caller.member;
}

static struct waiter take(struct turns *t, enum turn_kind kind, struct waiter *w)
{
    const struct waiter taken = *w;
    TAILQ_REMOVE(&t->queues[kind], w, link);
    t->waiting--;
    t->forwarded -= is_large_forward(w->call, kind);
    ASSERT((t->waiting == 0) ==
           (TAILQ_EMPTY(&t->queues[TURN_SCAN]) && TAILQ_EMPTY(&t->queues[TURN_LARGE])));
    ASSERT(t->forwarded <= t->waiting);
    mem_free(w);
    return taken;
}

static void refuse_until(struct turns *t, uint64_t until_us, int code, const char *why)
{
    t->expiry_us = UINT64_MAX;
    for (enum turn_kind kind = 0; kind < TURN_NONE; kind++) {
        for (struct waiter *w = TAILQ_FIRST(&t->queues[kind]), *next; w; w = next) {
            next = TAILQ_NEXT(w, link);
            if (w->last_us <= until_us)
                kv_write_refuse(t->server, take(t, kind, w).call, code, why);
            else if (w->last_us < t->expiry_us)
                t->expiry_us = w->last_us;
        }
    }
}

static void release(struct turns *t, enum turn_kind kind)
{
    for (struct waiter *w = TAILQ_FIRST(&t->queues[kind]), *next; w && is_open(t, kind); w = next) {
        next = TAILQ_NEXT(w, link);
        const struct waiter taken = take(t, kind, w);
        if (taken.call->responder->gone(taken.call))
            kv_write_refuse(t->server, taken.call, ERR_TIMEOUT, "the client has disconnected");
        else
            kv_write_in_turn(t->server, &(struct turn){taken.call, kind, taken.deadline_us}, NULL);
    }
}

static void serve(void *turns)
{
    struct turns *t = turns;
    uint64_t now_us = clock_now_us();
    if (!member_replica(t->server->member))
        turns_stop(t);
    if (now_us >= t->expiry_us)
        refuse_until(t, now_us, ERR_OVERLOADED, TRIAL_BUSY);
    release(t, TURN_SCAN);
    release(t, TURN_LARGE);
    if (t->waiting > 0)
        loop_timer_at(t->timer, now_us + POLL_US);
}

bool turns_hold(struct turns *t, struct api_call *call, enum turn_kind kind, uint64_t deadline_us)
{
    if (TAILQ_EMPTY(&t->queues[kind]) && is_open(t, kind))
        return false;
    if (t->waiting == MEMBER_PENDING_WRITES ||
        (is_large_forward(call, kind) && t->forwarded == FORWARDED_MAX)) {
        kv_write_refuse(t->server, call, ERR_OVERLOADED, TRIAL_BUSY);
        return true;
    }
    uint64_t now_us = clock_now_us();
    struct waiter *w = mem_alloc(sizeof(*w));
    *w = (struct waiter){
        .call = call, .deadline_us = deadline_us, .last_us = now_us / 4 + deadline_us / 4 * 3};
    TAILQ_INSERT_TAIL(&t->queues[kind], w, link);
    if (w->last_us < t->expiry_us)
        t->expiry_us = w->last_us;
    t->forwarded += is_large_forward(call, kind);
    if (t->waiting++ == 0)
        loop_timer_at(t->timer, now_us + POLL_US);
    return true;
}

/* A write that still does not fit returns to the end of the queue. */
static void retry_for_space(void *turns)
{
    struct turns *t = turns;
    t->space_retry_us = 0;
    if (!t->stopped)
        member_measure_space(t->server->member);
    for (unsigned left = t->awaiting_space; left > 0 && t->awaiting_space > 0; left--) {
        struct waiter *first = TAILQ_FIRST(&t->for_space);
        const struct waiter w = *first;
        TAILQ_REMOVE(&t->for_space, first, link);
        t->awaiting_space--;
        ASSERT(TAILQ_EMPTY(&t->for_space) == (t->awaiting_space == 0));
        mem_free(first);
        if (t->stopped || !member_replica(t->server->member))
            kv_write_refuse(t->server, w.call, ERR_SHUTTING_DOWN, "this node is shutting down");
        else if (w.call->responder->gone(w.call))
            kv_write_refuse(t->server, w.call, ERR_TIMEOUT, "the client has disconnected");
        else
            kv_write_submit(t->server, w.call, w.kind, w.deadline_us);
    }
}

bool turns_await_space(struct turns *t, const struct turn *turn, uint64_t bytes, bool deletes)
{
    struct member *member = t->server->member;
    uint64_t now_us = clock_now_us(), since_us = turn->call->request.received_us;
    if (t->stopped || t->awaiting_space == MEMBER_PENDING_WRITES ||
        now_us + SPACE_POLL_US > since_us / 4 + turn->deadline_us / 4 * 3 ||
        (!deletes && replica_header(member_replica(member))->over_quota) ||
        !member_awaits_space(member, bytes, deletes, since_us, now_us))
        return false;
    struct waiter *w = mem_alloc(sizeof(*w));
    *w = (struct waiter){.call = turn->call, .kind = turn->kind, .deadline_us = turn->deadline_us};
    TAILQ_INSERT_TAIL(&t->for_space, w, link);
    t->awaiting_space++;
    if (t->space_retry_us == 0) {
        t->space_retry_us = now_us + SPACE_POLL_US;
        loop_timer_at(t->space_timer, t->space_retry_us);
    }
    return true;
}

struct measurement {
    struct inner_call inner; /* must be the first field */
    struct turn turn;
    struct delete_cost cost;
};

static void measured(void *server, struct api_call *inner, struct api_response *read)
{
    struct server *s = server;
    struct measurement *m = (struct measurement *)inner;
    s->turns->measuring = false;
    if (s->turns->stopped || !member_replica(s->member))
        kv_write_refuse(s, m->turn.call, ERR_SHUTTING_DOWN, "this node is shutting down");
    else if (read->error)
        kv_write_refuse(s, m->turn.call, read->error->code, read->error->message);
    else
        kv_write_in_turn(s, &m->turn, &m->cost);
    mem_free(m);
}

void turns_measure(struct turns *t, const struct turn *turn)
{
    struct measurement *m = mem_zalloc(sizeof(*m));
    uint64_t now_us = clock_now_us();
    if (now_us >= turn->deadline_us) {
        mem_free(m);
        kv_write_refuse(t->server, turn->call, ERR_OVERLOADED, TRIAL_BUSY);
        return;
    }
    m->turn = *turn;
    t->measuring = true;
    inner_call_init(&m->inner, t->server, turn->call, API_COMMAND, measured);
    m->inner.call.request.timeout_ms = (turn->deadline_us - now_us) / 1000 + 1;
    txn_measure_submit(t->server, &m->inner.call, turn->call->request.command.command->steps,
                       &m->cost);
}

void turns_scan_begins(struct turns *t)
{
    t->scans++;
}

void turns_scan_ends(struct turns *t)
{
    t->scans--;
    if (!TAILQ_EMPTY(&t->queues[TURN_SCAN]))
        loop_timer_at(t->timer, 0);
}

/* The wait for the leader's own disk does not count. */
static bool was_quick(const struct server *s, raft_index index)
{
    uint64_t us[API_WRITE_TIMINGS];
    return stages_of(&s->stages, index, 0, clock_now_us(), us) &&
           (us[API_TIMING_APPLY] < APPLY_US ||
            us[API_TIMING_COMMIT] + us[API_TIMING_APPLY] < us[API_TIMING_PERSIST] + APPLY_US);
}

void turns_scan_answered(struct turns *t, raft_index index)
{
    const struct replica *replica = member_replica(t->server->member);
    bool is_abandoned = replica && index > replica_applied_index(replica);
    bool is_wanted = !TAILQ_EMPTY(&t->queues[TURN_SCAN]);
    t->abandoned += is_abandoned;
    if (is_abandoned && index > t->abandoned_index)
        t->abandoned_index = index;
    if (is_wanted && !is_abandoned && index > 0 && was_quick(t->server, index))
        t->window += t->window < WINDOW_MAX;
    else
        t->window -= t->window > WINDOW_MIN;
    turns_scan_ends(t);
}

struct turns *turns_new(struct server *s)
{
    struct turns *t = mem_zalloc(sizeof(*t));
    t->server = s;
    t->timer = loop_timer_new(s->loop, serve, t);
    t->space_timer = loop_timer_new(s->loop, retry_for_space, t);
    t->window = WINDOW_MIN;
    TAILQ_INIT(&t->for_space);
    TAILQ_INIT(&t->queues[TURN_SCAN]);
    TAILQ_INIT(&t->queues[TURN_LARGE]);
    return t;
}

void turns_stop(struct turns *t)
{
    t->stopped = true;
    retry_for_space(t);
    refuse_until(t, UINT64_MAX, ERR_SHUTTING_DOWN, "this node is shutting down");
}

void turns_free(struct turns *t)
{
    loop_timer_free(t->timer);
    loop_timer_free(t->space_timer);
    mem_free(t);
}

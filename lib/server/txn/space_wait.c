/* Writes that wait for disk space which the members can free by themselves; see turns_internal.h. */
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/server/txn/turns_internal.h"

enum { SPACE_POLL_US = 50000 };

struct space_waiter {
    TAILQ_ENTRY(space_waiter) link;
    struct turn turn;
};

struct space_wait {
    struct server *server;
    struct loop_timer *timer;
    TAILQ_HEAD(, space_waiter) waiters;
    unsigned count;
    uint64_t retry_us; /* when the timer is due; 0: it is not set */
    bool stopped;
};

/* A write that still does not fit returns to the end of the queue. */
static void retry(void *space_wait)
{
    struct space_wait *q = space_wait;
    q->retry_us = 0;
    if (!q->stopped)
        member_measure_space(q->server->member);
    for (unsigned left = q->count; left > 0 && q->count > 0; left--) {
        struct space_waiter *first = TAILQ_FIRST(&q->waiters);
        const struct turn turn = first->turn;
        TAILQ_REMOVE(&q->waiters, first, link);
        q->count--;
        ASSERT(TAILQ_EMPTY(&q->waiters) == (q->count == 0));
        mem_free(first);
        if (q->stopped || !member_replica(q->server->member))
            kv_write_refuse(q->server, turn.call, ERR_SHUTTING_DOWN, "this node is shutting down");
        else if (turn.call->responder->gone(turn.call))
            kv_write_refuse(q->server, turn.call, ERR_TIMEOUT, "the client has disconnected");
        else
            kv_write_submit(q->server, turn.call, turn.kind, turn.deadline_us);
    }
}

bool space_wait_takes(struct space_wait *q, const struct turn *turn, uint64_t bytes, bool deletes)
{
    struct member *member = q->server->member;
    uint64_t now_us = clock_now_us(), since_us = turn->call->request.received_us;
    if (q->stopped || q->count == MEMBER_PENDING_WRITES ||
        now_us + SPACE_POLL_US > since_us / 4 + turn->deadline_us / 4 * 3 ||
        (!deletes && replica_header(member_replica(member))->over_quota) ||
        !member_awaits_space(member, bytes, deletes, since_us, now_us))
        return false;
    struct space_waiter *w = mem_alloc(sizeof(*w));
    w->turn = *turn;
    TAILQ_INSERT_TAIL(&q->waiters, w, link);
    q->count++;
    if (q->retry_us == 0) {
        q->retry_us = now_us + SPACE_POLL_US;
        loop_timer_at(q->timer, q->retry_us);
    }
    return true;
}

struct space_wait *space_wait_new(struct server *s)
{
    struct space_wait *q = mem_zalloc(sizeof(*q));
    q->server = s;
    q->timer = loop_timer_new(s->loop, retry, q);
    TAILQ_INIT(&q->waiters);
    return q;
}

void space_wait_stop(struct space_wait *q)
{
    q->stopped = true;
    retry(q);
}

void space_wait_free(struct space_wait *q)
{
    loop_timer_free(q->timer);
    mem_free(q);
}

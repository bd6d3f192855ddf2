/*
 * The watchdog for reads that the state machine has not answered yet. Its disk may hang, or too
 * many reads may be queued. The watchdog then ends their calls at their deadlines, and results
 * that arrive later are dropped.
 */
#include "lib/server/server_internal.h"

enum { WATCHDOG_INTERVAL_US = 50000 };

static void arm(struct server *s)
{
    s->watchdog_set = true;
    loop_timer_at(s->watchdog, loop_now_us(s->loop) + WATCHDOG_INTERVAL_US);
}

static void poll_reads(void *server)
{
    struct server *s = server;
    struct kv_read *r;
    uint64_t now_us = loop_now_us(s->loop);
    TAILQ_FOREACH(r, &s->reads, with_state)
    {
        const struct api_call *call = r->request.call;
        if (call && call->responder->gone(call)) {
            kv_read_abandon(r, ERR_TIMEOUT, "the client has disconnected");
        } else if (call && r->request.replica.deadline_us <= now_us) {
            s->timeouts++;
            kv_read_abandon(
                r, ERR_TIMEOUT,
                watchdog_reads_hang(s) ? "the read timed out: this node's disk does not answer"
                : r->continued         ? READ_TOO_LONG
                               : "the read timed out: too many reads are queued on this node");
        }
    }
    s->watchdog_set = false;
    if (!TAILQ_EMPTY(&s->reads))
        arm(s);
}

void watchdog_start(struct server *s)
{
    TAILQ_INIT(&s->reads);
    s->watchdog = loop_timer_new(s->loop, poll_reads, s);
}

void watchdog_stop(struct server *s)
{
    struct kv_read *r;
    TAILQ_FOREACH(r, &s->reads, with_state)
    {
        if (r->request.call)
            kv_read_abandon(r, ERR_SHUTTING_DOWN, "this node is shutting down");
    }
}

void watchdog_add(struct kv_read *r)
{
    struct server *s = r->request.server;
    if (TAILQ_EMPTY(&s->reads))
        s->reads_since_us = loop_now_us(s->loop);
    TAILQ_INSERT_TAIL(&s->reads, r, with_state);
    r->watched = true;
    if (!s->watchdog_set)
        arm(s);
}

void watchdog_remove(struct kv_read *r)
{
    struct server *s = r->request.server;
    if (r->watched) {
        TAILQ_REMOVE(&s->reads, r, with_state);
        r->watched = false;
        s->reads_since_us = loop_now_us(s->loop);
    }
}

bool watchdog_reads_hang(const struct server *s)
{
    uint64_t patience_us = member_options(s->member)->election_timeout_ms * 1000;
    return !TAILQ_EMPTY(&s->reads) && loop_now_us(s->loop) > s->reads_since_us + patience_us;
}

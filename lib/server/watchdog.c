/*
 * The watchdog for reads that the state machine has not answered yet. Its disk may hang, or too
 * many reads may be queued. The watchdog then ends their calls at their deadlines, and results
 * that arrive later are dropped. It also ends the reads that wait for a version, once they are unwanted.
 */
#include "lib/member/states.h"
#include "lib/server/server_internal.h"

enum { WATCHDOG_INTERVAL_US = 50000, WAITS_INTERVAL_US = 1000000 };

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
        struct api_call *call = r->request.call;
        if (call && guard_unwanted(call)) {
            kv_read_abandon(r, ERR_TIMEOUT, "the client has disconnected");
        } else if (call && r->request.replica.deadline_us <= now_us) {
            const bool continued = __atomic_load_n(&r->continued, __ATOMIC_RELAXED);
            s->timeouts++;
            kv_read_abandon(
                r, ERR_TIMEOUT,
                watchdog_reads_hang(s) ? "the read timed out: this node's disk does not answer"
                : continued            ? READ_TOO_LONG
                            : "the read timed out: too many reads are queued on this node");
        }
    }
    s->watchdog_set = false;
    if (!TAILQ_EMPTY(&s->reads))
        arm(s);
}

void watchdog_note_wait(struct server *s)
{
    if (!s->waits_timer_set)
        loop_timer_at(s->waits_timer, loop_now_us(s->loop) + WAITS_INTERVAL_US);
    s->waits_timer_set = true;
}

/* Only a struct kv_read has a min_version. */
static bool is_unwanted(struct replica_request *request)
{
    const struct kv_request *r = (struct kv_request *)request;
    return request->min_version > 0 && (!r->call || guard_unwanted(r->call));
}

static void poll_waits(void *server)
{
    struct server *s = server;
    s->waits_timer_set = false;
    if (member_has_replica(s->member) &&
        replica_reads_cancel(member_replica(s->member), is_unwanted))
        watchdog_note_wait(s);
}

void watchdog_start(struct server *s)
{
    TAILQ_INIT(&s->reads);
    s->watchdog = loop_timer_new(s->loop, poll_reads, s);
    s->waits_timer = loop_timer_new(s->loop, poll_waits, s);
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
    uint64_t since_us = machine_disk_waits_since_us(member_machine(s->member));
    if (!TAILQ_EMPTY(&s->reads) && s->reads_since_us < since_us)
        since_us = s->reads_since_us;
    return since_us != UINT64_MAX && loop_now_us(s->loop) > since_us + patience_us;
}

/* Reports on this node: its status, its readiness once or as a stream, and its health. */
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/server/server_internal.h"

enum { READY_POLL_US = 1000000 };

bool server_ready(struct server *s, struct buf *checks)
{
    bool ready = member_ready(s->member, checks);
    if (checks)
        gate_describe(s, checks);
    return ready;
}

void report_node(struct server *s, struct api_call *call)
{
    struct api_node node;
    member_describe(s->member, call->request.digest_at, &node);
    node.ready = server_ready(s, NULL);
    api_finish(call, &(struct api_response){.node = &node});
}

void report_health(struct server *s, struct api_call *call)
{
    struct api_health health;
    struct buf problems;
    buf_init(&problems, API_REPORT_BYTES);
    member_health(s->member, &health, &problems);
    api_finish(call, &(struct api_response){.health = &health});
    buf_release(&problems);
}

/* ---- readiness ---- */

static int not_ready_code(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    if (member_stopping(s->member))
        return ERR_SHUTTING_DOWN;
    return replica && replica_removed(replica) ? ERR_REMOVED : ERR_NO_LEADER;
}

/* The result refers to `checks`, which the caller releases. */
static struct api_readiness readiness_now(struct server *s, struct buf *checks)
{
    buf_init(checks, API_REPORT_BYTES);
    bool ready = server_ready(s, checks);
    return (struct api_readiness){.ready = ready,
                                  .code = ready ? 0 : not_ready_code(s),
                                  .checks = (const char *)checks->data};
}

void report_ready(struct server *s, struct api_call *call)
{
    struct buf checks;
    const struct api_readiness readiness = readiness_now(s, &checks);
    api_finish(call, &(struct api_response){.readiness = &readiness});
    buf_release(&checks);
}

/* A stream with one event at its start, and one for each change of readiness. */
struct ready_watch {
    TAILQ_ENTRY(ready_watch) link;
    struct api_call *call;
    enum api_choice delivered;
};

/* An event that the client is too slow to take is offered again at the next poll. */
static void deliver(struct ready_watch *w, const struct api_readiness *readiness)
{
    enum api_choice now = readiness->ready ? API_YES : API_NO;
    if (now != w->delivered &&
        w->call->responder->event(w->call, &(struct api_response){.readiness = readiness}))
        w->delivered = now;
}

static void end_watch(struct server *s, struct ready_watch *w)
{
    TAILQ_REMOVE(&s->ready_watches, w, link);
    api_refuse(w->call, ERR_SHUTTING_DOWN, "this node is shutting down");
    mem_free(w);
}

static void poll_watches(void *server)
{
    struct server *s = server;
    struct ready_watch *next;
    struct buf checks;
    const struct api_readiness readiness = readiness_now(s, &checks);
    for (struct ready_watch *w = TAILQ_FIRST(&s->ready_watches); w; w = next) {
        next = TAILQ_NEXT(w, link);
        if (w->call->responder->gone(w->call))
            end_watch(s, w);
        else
            deliver(w, &readiness);
    }
    buf_release(&checks);
    if (!TAILQ_EMPTY(&s->ready_watches))
        loop_timer_at(s->ready_timer, clock_now_us() + READY_POLL_US);
}

void report_ready_changes(struct server *s, struct api_call *call)
{
    if (member_stopping(s->member)) {
        api_refuse(call, ERR_SHUTTING_DOWN, "this node is shutting down");
        return;
    }
    struct ready_watch *w = mem_zalloc(sizeof(*w));
    struct buf checks;
    const struct api_readiness readiness = readiness_now(s, &checks);
    if (TAILQ_EMPTY(&s->ready_watches))
        loop_timer_at(s->ready_timer, clock_now_us() + READY_POLL_US);
    w->call = call;
    TAILQ_INSERT_TAIL(&s->ready_watches, w, link);
    deliver(w, &readiness);
    buf_release(&checks);
}

void reports_start(struct server *s)
{
    TAILQ_INIT(&s->ready_watches);
    s->ready_timer = loop_timer_new(s->loop, poll_watches, s);
}

void server_quiesce(struct server *s)
{
    struct ready_watch *next;
    for (struct ready_watch *w = TAILQ_FIRST(&s->ready_watches); w; w = next) {
        next = TAILQ_NEXT(w, link);
        end_watch(s, w);
    }
    watches_stop(s->watches);
    locks_stop(s->locks);
}

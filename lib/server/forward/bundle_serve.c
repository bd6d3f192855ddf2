/* Serves a bundle on the leader. Each write passes the same checks as if it had been forwarded alone. */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/server/forward/bundle_codec.h"
#include "lib/server/forward/bundles_internal.h"

/* The time for submitting forwarded writes in one loop iteration. Members bypass the limit on the
 * input of a loop iteration, but the writes of their clients must not hold up the heartbeats. */
enum { ITERATION_US = 25000 };

struct served {
    struct api_call *outer;
    unsigned references; /* one for each write that has not ended */
    struct buf reply;
};

struct served_write {
    struct api_call call; /* must be the first field */
    STAILQ_ENTRY(served_write) link;
    struct served *bundle;
    unsigned position;
    struct command command;
};

struct bundle_turns {
    struct server *server;
    struct loop_timer *timer;
    STAILQ_HEAD(, served_write) waiting;
    uint64_t spent_us; /* on submitting, since the timer last fired */
    bool stopped;
};

static void release(struct served *b)
{
    if (--b->references > 0)
        return;
    api_finish(b->outer, &(struct api_response){.page = &b->reply});
    buf_release(&b->reply);
    mem_free(b);
}

/* Appends a write's result to the reply of its bundle. The follower takes the outcome of a write
 * without a result for unknown. */
static bool done(struct api_call *call, const struct api_response *response)
{
    struct served_write *w = (struct served_write *)call;
    struct served *b = w->bundle;
    bundle_result_append(w->position, bundle_excludes(&w->command, response) ? nullptr : response,
                         &b->reply);
    mem_free(w);
    release(b);
    return true;
}

static bool gone(const struct api_call *call)
{
    const struct api_call *outer = ((const struct served_write *)call)->bundle->outer;
    return outer->responder->gone(outer);
}

static void prepare(struct served *b, struct served_write *w)
{
    static const struct api_responder responder = {.done = done, .gone = gone};
    const struct api_request *outer = &b->outer->request;
    struct api_request *q = &w->call.request;
    q->received_us = outer->received_us;
    q->timeout_ms = outer->timeout_ms;
    q->caller.member = true;
    q->caller.protocol = outer->caller.protocol;
    memcpy(q->caller.address, outer->caller.address, sizeof(q->caller.address));
    if (w->position < outer->clients->count)
        memcpy(q->caller.client, outer->clients->addresses[w->position], sizeof(q->caller.client));
    q->caller.credentials.proof = q->caller.who.user > 0 ? API_ASSERTED : API_NO_PROOF;
    w->call.responder = &responder;
    w->bundle = b;
}

static void submit_waiting(struct bundle_turns *t)
{
    struct served_write *w;
    while ((w = STAILQ_FIRST(&t->waiting)) != nullptr &&
           (t->spent_us < ITERATION_US || t->stopped)) {
        const uint64_t began_us = clock_now_us();
        STAILQ_REMOVE_HEAD(&t->waiting, link);
        server_submit(t->server, &w->call);
        t->spent_us += clock_now_us() - began_us;
    }
    if (w)
        loop_timer_at(t->timer, 0);
}

static void begin_turn(void *turns)
{
    struct bundle_turns *t = turns;
    t->spent_us = 0;
    submit_waiting(t);
}

void bundle_serve(struct server *s, struct api_call *call)
{
    struct served_write *writes[BUNDLE_WRITES];
    struct slice rest = call->request.value;
    unsigned count = 0;
    for (bool valid = true; valid && rest.len > 0 && count < BUNDLE_WRITES; count++) {
        struct served_write *w = writes[count] = mem_zalloc(sizeof(*w));
        w->position = count;
        valid = bundle_write_next(&rest, &w->call.request, &w->command);
    }
    if (count == 0 || rest.len > 0) {
        while (count > 0)
            mem_free(writes[--count]);
        api_refuse(call, ERR_BAD_REQUEST, "this is not a bundle of 1 to %d writes", BUNDLE_WRITES);
        return;
    }
    struct served *b = mem_alloc(sizeof(*b));
    *b = (struct served){.outer = call, .references = count};
    buf_init(&b->reply, SERVER_REPLY_BYTES_MAX);
    struct bundle_turns *t = bundles_turns(s->bundles);
    for (unsigned i = 0; i < count; i++) {
        prepare(b, writes[i]);
        STAILQ_INSERT_TAIL(&t->waiting, writes[i], link);
    }
    submit_waiting(t);
}

struct bundle_turns *bundle_turns_new(struct server *s)
{
    struct bundle_turns *t = mem_zalloc(sizeof(*t));
    t->server = s;
    t->timer = loop_timer_new(s->loop, begin_turn, t);
    STAILQ_INIT(&t->waiting);
    return t;
}

void bundle_turns_stop(struct bundle_turns *t)
{
    t->stopped = true;
    submit_waiting(t);
}

void bundle_turns_free(struct bundle_turns *t)
{
    loop_timer_free(t->timer);
    mem_free(t);
}

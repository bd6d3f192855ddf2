#include "lib/api_etcd/task_internal.h"
#include "lib/base/cause.h"

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/loop.h"

enum { PAUSE_MIN_US = 20000, PAUSE_MAX_US = 250000 };

bool etcd_decoded(struct etcd_exchange *x, struct slice request, const struct protobuf_message *m,
                  void *out)
{
    struct err err;
    if (protobuf_decode(request, m, out, &err) == 0)
        return true;
    etcd_fail(x, GRPC_INVALID_ARGUMENT, err.text);
    return false;
}

bool etcd_error_passes(const struct etcd_exchange *x, const struct api_error *e)
{
    if (e->cause == CAUSE_STATE_DAMAGED) /* the client is to try another member */
        return false;
    switch (e->code) {
    case ERR_NO_LEADER:
    case ERR_TIMEOUT:
    case ERR_UNKNOWN:
    case ERR_UNREACHABLE:
    case ERR_OVERLOADED:
    case ERR_AGAIN:
    case ERR_MOVING:
    case ERR_WRONG_SHARD:
    case ERR_SHUTTING_DOWN: return !x->api->quiet; /* it may be the leader's */
    default: return false;
    }
}

void *etcd_task_new(struct etcd_exchange *x, size_t bytes)
{
    struct etcd_task *t = mem_zalloc(bytes);
    t->x = x;
    x->handler = t;
    buf_init(&t->steps, TXN_BYTES_MAX);
    buf_init(&t->reply, ETCD_TASK_REPLY_BYTES);
    return t;
}

/* ---- calls ---- */

static bool done(struct api_call *call, const struct api_response *response)
{
    struct etcd_task *t = (struct etcd_task *)call;
    ASSERT(t->calling);
    t->calling = false;
    if (!response->error)
        t->failing_us = 0;
    t->answered(t, response);
    return true;
}

static bool gone(const struct api_call *call)
{
    const struct etcd_task *t = (const struct etcd_task *)call;
    return !t->persistent && etcd_gone(t->x);
}

struct api_request *etcd_task_prepare(struct etcd_task *t, enum api_op op)
{
    static const struct api_responder responder = {.done = done, .gone = gone};
    etcd_call_init(&t->call, t->x, op, &responder);
    return &t->call.request;
}

struct api_request *etcd_task_prepare_txn(struct etcd_task *t)
{
    struct api_request *q = etcd_task_prepare(t, API_TXN);
    q->txn.encoded = slice_of(t->steps.data, t->steps.len);
    if (txn_only_reads(q->txn.encoded))
        q->read.consistency = server_strong_consistency(t->x->api->server);
    return q;
}

void etcd_task_submit(struct etcd_task *t, etcd_task_answer *answered)
{
    ASSERT(!t->calling);
    t->answered = answered;
    t->calling = true;
    server_submit(t->x->api->server, &t->call);
}

void etcd_task_acknowledge(struct etcd_task *t, const struct api_response *response)
{
    if (response->error)
        etcd_task_fail_error(t, response->error);
    else
        etcd_task_reply(t, response->index);
}

/* ---- steps ---- */

static void step_due(void *task)
{
    struct etcd_task *t = task;
    etcd_task_step *next = t->next;
    LIST_REMOVE(t, link);
    t->next = nullptr;
    next(t);
}

static void step_at(struct etcd_task *t, etcd_task_step *next, uint64_t when_us)
{
    if (t->x->api->quiet) { /* the loop may never run again */
        etcd_task_refuse(t, ETCD_STOPPED);
        return;
    }
    if (!t->timer)
        t->timer = loop_timer_new(t->x->api->loop, step_due, t);
    if (!t->next)
        LIST_INSERT_HEAD(&t->x->api->paused, t, link);
    t->next = next;
    loop_timer_at(t->timer, when_us);
}

void etcd_task_continue(struct etcd_task *t, etcd_task_step *next)
{
    step_at(t, next, 0);
}

bool etcd_task_retry(struct etcd_task *t, const struct api_error *e, etcd_task_step *again)
{
    uint64_t now_us = clock_now_us();
    if (t->failing_us == 0)
        t->failing_us = now_us;
    if (!etcd_error_passes(t->x, e) || now_us > t->failing_us + ETCD_TASK_PATIENCE_US)
        return false;
    uint64_t pause_us = PAUSE_MIN_US + (now_us - t->failing_us) / 4;
    step_at(t, again, now_us + (pause_us < PAUSE_MAX_US ? pause_us : PAUSE_MAX_US));
    return true;
}

/* ---- the end ---- */

static void task_free(struct etcd_task *t)
{
    ASSERT(!t->calling);
    if (t->release)
        t->release(t);
    if (t->next)
        LIST_REMOVE(t, link);
    loop_timer_free(t->timer);
    buf_release(&t->steps);
    buf_release(&t->reply);
    mem_free(t);
}

void etcd_tasks_stop(struct etcd_api *api)
{
    for (struct etcd_task *t = LIST_FIRST(&api->paused), *next; t; t = next) {
        next = LIST_NEXT(t, link);
        etcd_task_refuse(t, ETCD_STOPPED);
    }
}

void etcd_task_reply(struct etcd_task *t, kv_version revision)
{
    if (etcd_header(t->x->api, revision, &t->reply) != 0) {
        etcd_task_fail(t, GRPC_RESOURCE_EXHAUSTED, "the response is larger than 64 MiB");
        return;
    }
    etcd_reply(t->x, &t->reply);
    task_free(t);
}

void etcd_task_fail(struct etcd_task *t, enum grpc_status status, const char *text)
{
    etcd_fail(t->x, status, text);
    task_free(t);
}

void etcd_task_refuse(struct etcd_task *t, enum etcd_error error)
{
    etcd_refuse(t->x, error);
    task_free(t);
}

void etcd_task_fail_error(struct etcd_task *t, const struct api_error *e)
{
    etcd_fail_error(t->x, e);
    task_free(t);
}

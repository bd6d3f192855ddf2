/*
 * Lock and Campaign, which both wait until their key is the first of a queue (queue_internal.h).
 *
 *   [grant] --> enter --> look --it is first--> confirm --> reply
 *                         ^  |
 *        a key is deleted |  | another is ahead       the client leaves, or a stage fails
 *                         |  v                                         |
 *                         watch                                     withdraw
 *
 * A contender watches only its own key and the one before it, so a release wakes one contender. A stage
 * is repeated after a passing failure. If the node stops, or the failures last, the key remains, so that
 * a call with the same lease at another node keeps its place.
 */
#include <inttypes.h>
#include <stdio.h>

#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/queue_internal.h"
#include "lib/base/prng.h"
#include "lib/server/watch/watch.h"

struct contender;

typedef void contender_stage(struct contender *c);

/* The watch of one key. */
struct sentry {
    struct api_call call; /* must be the first field */
    struct api_watch watch;
    struct contender *contender;
    bool open, deleted;
};

struct contender {
    struct etcd_task task;
    contender_stage *stage; /* the next one */
    bool campaigns;
    struct etcd_queue queue;
    uint64_t lease;
    struct buf value, key;
    struct buf ahead;           /* the key before this one */
    struct api_session session; /* keeps a late attempt to enter from creating the key again */
    bool doubt;                 /* it is unknown whether it has entered */
    kv_version entered;         /* the version that it has written; 0: none yet */
    kv_version created;         /* of its key; 0: not known yet */
    kv_version seen;            /* the version of the last look */
    /* The key existed before, and has not been seen behind another, so an earlier call with the same
     * lease may hold the lock through it. */
    bool may_hold;
    struct sentry sentries[2];
    bool leaving;
    struct api_error failure; /* with which a contender that leaves ends */
};

static contender_stage enter, look, withdraw;

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

/* ---- from one stage to the next ---- */

static void close_sentries(struct contender *c)
{
    for (size_t i = 0; i < 2; i++) {
        if (c->sentries[i].open) {
            c->sentries[i].open = false;
            server_watch_cancel(&c->sentries[i].watch);
        }
    }
}

static void advance(struct etcd_task *t)
{
    struct contender *c = (struct contender *)t;
    close_sentries(c);
    if (c->leaving && !c->doubt)
        withdraw(c);
    else
        c->stage(c);
}

static void go(struct contender *c, contender_stage *stage)
{
    c->stage = stage;
    etcd_task_continue(&c->task, advance);
}

static void leave(struct contender *c, const struct api_error *e)
{
    c->failure = *e;
    c->leaving = true;
    go(c, withdraw);
}

static void time_out(struct contender *c)
{
    etcd_task_refuse(&c->task, ETCD_TIMED_OUT);
}

static void failed(struct contender *c, const struct api_error *e, contender_stage *again)
{
    c->stage = again;
    if (etcd_task_retry(&c->task, e, advance))
        return;
    if (c->doubt || etcd_error_passes(c->task.x, e)) {
        c->leaving = false;
        go(c, time_out);
    } else {
        leave(c, e);
    }
}

/* ---- leaving ---- */

static void withdrawn(struct etcd_task *t, const struct api_response *response)
{
    if (!response->error || !etcd_task_retry(t, response->error, advance))
        etcd_task_fail_error(t, &((struct contender *)t)->failure);
}

/* A later call with the same lease has written the key again, so this cannot take its lock away. */
static void withdraw(struct contender *c)
{
    struct etcd_task *t = &c->task;
    const struct txn_step own = {
        .part = TXN_IF, .kind = TXN_VERSION, .key = bytes_of(&c->key), .number = c->entered};
    if (c->entered == 0 || c->may_hold) {
        etcd_task_fail_error(t, &c->failure);
        return;
    }
    buf_clear(&t->steps);
    txn_step_append(&t->steps, &own);
    txn_step_append(&t->steps,
                    &(struct txn_step){.part = TXN_THEN, .kind = TXN_DELETE, .key = own.key});
    etcd_task_prepare_txn(t);
    etcd_task_submit(t, withdrawn);
}

static void left(struct etcd_exchange *x)
{
    struct contender *c = x->handler;
    c->leaving = true;
    api_error_set(&c->failure, ERR_SHUTTING_DOWN, OUTCOME_NONE, "the call has ended");
    if (!c->task.calling)
        etcd_task_continue(&c->task, advance);
}

static void expired(struct contender *c)
{
    etcd_task_fail(&c->task, GRPC_UNKNOWN,
                   c->campaigns ? "election: session is expired" : "mutex: session is expired");
}

/* ---- at the head of the queue ---- */

static void reply(struct contender *c)
{
    struct etcd_task *t = &c->task;
    const struct etcd_lock_response lock = {.key = bytes_of(&c->key)};
    const struct etcd_leader_key leader = {.name = c->queue.name,
                                           .key = lock.key,
                                           .rev = (int64_t)c->created,
                                           .lease = (int64_t)c->lease};
    if (c->campaigns)
        protobuf_put(ETCD_CAMPAIGN_LEADER, &etcd_leader_key_message, &leader, &t->reply);
    else
        protobuf_encode(&etcd_lock_response_message, &lock, &t->reply);
    etcd_task_reply(t, c->campaigns ? c->entered : c->seen);
}

static void confirmed(struct etcd_task *t, const struct api_response *response)
{
    struct contender *c = (struct contender *)t;
    if (c->leaving)
        go(c, withdraw);
    else if (!response->error)
        reply(c);
    else if (response->error->code == ERR_LEASE_UNKNOWN)
        expired(c);
    else
        failed(c, response->error, look);
}

/* The key alone is no proof, because the keys of a large lease outlast it for a few entries. */
static void confirm(struct contender *c)
{
    struct api_request *q = etcd_task_prepare(&c->task, API_LEASE_SHOW);
    q->lease = c->lease;
    q->read.consistency = server_strong_consistency(c->task.x->api->server);
    q->scan.limit = 1;
    etcd_task_submit(&c->task, confirmed);
}

/* ---- waiting ---- */

static bool sentry_event(struct api_call *call, const struct api_watch_event *event)
{
    ((struct sentry *)call)->deleted |= event->deleted;
    return true;
}

static enum api_watch_demand sentry_flush(struct api_call *call, enum api_watch_flush)
{
    return ((struct sentry *)call)->deleted ? API_WATCH_END : API_WATCH_MORE;
}

static bool sentry_done(struct api_call *call, const struct api_response *response)
{
    struct sentry *s = (struct sentry *)call;
    const struct api_error *e = response->error;
    if (!s->open) /* close_sentries has cancelled it */
        return true;
    s->open = false;
    if (!e || e->code == ERR_COMPACTED)
        go(s->contender, look);
    else if (e->code ==
             ERR_OVERLOADED) /* the node has too many watches; a retry would be polling */
        leave(s->contender, e);
    else
        failed(s->contender, e, look);
    return true;
}

static bool sentry_gone(const struct api_call *)
{
    return false; /* `left` reports that */
}

static void watch(struct contender *c)
{
    static const struct api_responder responder = {.done = sentry_done, .gone = sentry_gone};
    static const struct api_watch_sink sink = {.event = sentry_event, .flush = sentry_flush};
    for (size_t i = 0; i < 2; i++) {
        struct sentry *s = &c->sentries[i];
        *s = (struct sentry){.contender = c, .open = true};
        etcd_call_init(&s->call, c->task.x, API_WATCH, &responder);
        etcd_queue_watch_init(&s->call.request, &s->watch, &sink, c->seen + 1);
        s->watch.key = bytes_of(i == 0 ? &c->ahead : &c->key);
        server_submit(c->task.x->api->server, &s->call);
    }
}

/* ---- looking ---- */

static void looked(struct etcd_task *t, const struct api_response *response)
{
    struct contender *c = (struct contender *)t;
    struct slice results = response->results;
    struct row own, ahead;
    if (response->error) {
        failed(c, response->error, look);
        return;
    }
    c->seen = response->written->version;
    if (!etcd_queue_next_row(&results, &own) || own.created > c->entered) {
        expired(c);
    } else if (c->created == 0) {
        c->created = own.created;
        go(c, look);
    } else if (etcd_queue_next_row(&results, &ahead)) {
        c->may_hold = false;
        buf_clear(&c->ahead);
        buf_append(&c->ahead, ahead.key.data, ahead.key.len);
        go(c, watch);
    } else {
        go(c, confirm);
    }
}

static void look(struct contender *c)
{
    struct etcd_task *t = &c->task;
    const struct range_query own = {.span.key = bytes_of(&c->key), .keys_only = true};
    const struct range_query ahead = {.span = c->queue.keys,
                                      .limit = 1,
                                      .max_created = (int64_t)c->created - 1,
                                      .order = FIELD_CREATED,
                                      .descending = true,
                                      .keys_only = true};
    buf_clear(&t->steps);
    txn_range_append(&t->steps, TXN_THEN, &own);
    if (c->created != 0)
        txn_range_append(&t->steps, TXN_THEN, &ahead);
    etcd_task_prepare_txn(t);
    etcd_task_submit(t, looked);
}

/* ---- entering ---- */

static void entered(struct etcd_task *t, const struct api_response *response)
{
    struct contender *c = (struct contender *)t;
    const struct api_error *e = response->error;
    if (e) {
        c->doubt = (c->doubt || e->outcome == OUTCOME_UNKNOWN) && e->code != ERR_LEASE_UNKNOWN;
        failed(c, e, enter);
        return;
    }
    bool was_absent = response->written->existed; /* the condition has held */
    c->doubt = false;
    c->entered = response->written->version;
    c->created = was_absent ? c->entered : 0;
    c->may_hold = !was_absent;
    go(c, look);
}

/* A key that exists is written too, and keeps its place; see withdraw. */
static void enter(struct contender *c)
{
    struct etcd_task *t = &c->task;
    buf_clear(&c->key);
    buf_append(&c->key, c->queue.keys.key.data, c->queue.keys.key.len);
    const bool negative = c->lease > INT64_MAX; /* Go prints its sign */
    if (buf_printf(&c->key, "%s%" PRIx64, negative ? "-" : "", negative ? -c->lease : c->lease) !=
        0) {
        etcd_task_fail(t, GRPC_INVALID_ARGUMENT, "the name is too long for a negative lease ID");
        return;
    }
    struct txn_step put = {.part = TXN_THEN,
                           .kind = TXN_PUT,
                           .key = bytes_of(&c->key),
                           .value = bytes_of(&c->value),
                           .lease = c->lease};
    buf_clear(&t->steps);
    txn_step_append(&t->steps,
                    &(struct txn_step){.part = TXN_IF, .kind = TXN_VERSION, .key = put.key});
    txn_step_append(&t->steps, &put);
    put.part = TXN_ELSE;
    txn_step_append(&t->steps, &put);
    etcd_task_prepare_txn(t)->session = c->session;
    etcd_task_submit(t, entered);
}

static contender_stage grant;

static void granted(struct etcd_task *t, const struct api_response *response)
{
    struct contender *c = (struct contender *)t;
    if (response->error) {
        failed(c, response->error, grant);
    } else if (!response->first) {
        time_out(c);
    } else {
        c->lease = response->first->row.lease;
        go(c, enter);
    }
}

static void grant(struct contender *c)
{
    struct api_request *q = etcd_task_prepare(&c->task, API_LEASE_GRANT);
    q->key = c->queue.keys.key;
    q->ttl_ms = etcd_queue_ttl_ms;
    etcd_task_submit(&c->task, granted);
}

/* ---- the calls ---- */

static void release(struct etcd_task *t)
{
    struct contender *c = (struct contender *)t;
    close_sentries(c);
    etcd_queue_release(&c->queue);
    buf_release(&c->value);
    buf_release(&c->key);
    buf_release(&c->ahead);
}

static void contend(struct etcd_exchange *x, const struct etcd_campaign_request *r, bool campaigns)
{
    static const struct etcd_follower follower = {.left = left};
    char id[HEX64_BYTES];
    if (!etcd_queue_name_fits(x, r->name))
        return;
    if (r->value.len > x->api->settings.request_bytes || r->value.len > LIMIT_VALUE_BYTES_CEILING) {
        etcd_refuse(x, ETCD_REQUEST_TOO_LARGE);
        return;
    }
    struct contender *c = etcd_task_new(x, sizeof(*c));
    x->follower = &follower;
    c->task.release = release;
    c->task.persistent = true;
    c->campaigns = campaigns;
    c->lease = (uint64_t)r->lease;
    c->session.seq = 1;
    snprintf(c->session.client, sizeof(c->session.client), "lock-%s", hex64(random_id(), id));
    etcd_queue_init(&c->queue, r->name);
    buf_init(&c->key, LIMIT_KEY_BYTES);
    buf_init(&c->ahead, LIMIT_KEY_BYTES);
    buf_init(&c->value, r->value.len);
    buf_append(&c->value, r->value.data, r->value.len);
    if (c->lease == 0)
        grant(c);
    else
        enter(c);
}

void etcd_lock(struct etcd_exchange *x, struct slice request)
{
    struct etcd_lock_request r = {};
    if (etcd_decoded(x, request, &etcd_lock_request_message, &r))
        contend(x, &(struct etcd_campaign_request){.name = r.name, .lease = r.lease}, false);
}

void etcd_campaign(struct etcd_exchange *x, struct slice request)
{
    struct etcd_campaign_request r = {};
    if (etcd_decoded(x, request, &etcd_campaign_request_message, &r))
        contend(x, &r, true);
}

void etcd_unlock(struct etcd_exchange *x, struct slice request)
{
    struct etcd_unlock_request r = {};
    if (!etcd_decoded(x, request, &etcd_unlock_request_message, &r) ||
        !etcd_queue_key_fits(x, r.key))
        return;
    struct etcd_task *t = etcd_task_new(x, sizeof(*t));
    txn_step_append(&t->steps,
                    &(struct txn_step){.part = TXN_THEN, .kind = TXN_DELETE, .key = r.key});
    etcd_task_prepare_txn(t);
    etcd_task_submit(t, etcd_task_acknowledge);
}

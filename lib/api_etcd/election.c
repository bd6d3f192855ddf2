/* etcd's Election service, apart from Campaign, which is in contender.c. */
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/kv_messages.h"
#include "lib/api_etcd/queue_internal.h"
#include "lib/server/watch/watch.h"

/* ---- Proclaim and Resign ---- */

static bool leader_decoded(struct etcd_exchange *x, struct slice leader,
                           struct etcd_leader_key *out)
{
    if (leader.data) {
        return etcd_decoded(x, leader, &etcd_leader_key_message, out) &&
               etcd_queue_key_fits(x, out->key);
    }
    etcd_fail(x, GRPC_UNKNOWN, "\"leader\" field must be provided");
    return false;
}

/* Applies the operation if the key is still the one that the campaign has created. */
static void act_as(struct etcd_exchange *x, const struct etcd_leader_key *leader,
                   const struct txn_step *operation, etcd_task_answer *answered)
{
    struct etcd_task *t = etcd_task_new(x, sizeof(*t));
    txn_step_append(&t->steps, &(struct txn_step){.part = TXN_IF,
                                                  .kind = TXN_COMPARE,
                                                  .key = leader->key,
                                                  .field = FIELD_CREATED,
                                                  .relation = TXN_EQUAL,
                                                  .number = (uint64_t)leader->rev});
    txn_step_append(&t->steps, operation);
    txn_step_append(&t->steps, &(struct txn_step){.part = TXN_ELSE, .kind = TXN_NOTHING});
    etcd_task_prepare_txn(t);
    etcd_task_submit(t, answered);
}

static void proclaimed(struct etcd_task *t, const struct api_response *response)
{
    if (!response->error && !response->written->existed)
        etcd_task_fail(t, GRPC_UNKNOWN, "election: not leader");
    else
        etcd_task_acknowledge(t, response);
}

void etcd_proclaim(struct etcd_exchange *x, struct slice request)
{
    struct etcd_proclaim_request r = {};
    struct etcd_leader_key leader = {};
    if (!etcd_decoded(x, request, &etcd_proclaim_request_message, &r) ||
        !leader_decoded(x, r.leader, &leader))
        return;
    if (r.value.len > x->api->settings.request_bytes || r.value.len > LIMIT_VALUE_BYTES_CEILING) {
        etcd_refuse(x, ETCD_REQUEST_TOO_LARGE);
        return;
    }
    const struct txn_step put = {.part = TXN_THEN,
                                 .kind = TXN_PUT,
                                 .key = leader.key,
                                 .value = r.value,
                                 .lease = (uint64_t)leader.lease,
                                 .ttl_ms = leader.lease == 0 ? etcd_queue_ttl_ms : 0};
    act_as(x, &leader, &put, proclaimed);
}

void etcd_resign(struct etcd_exchange *x, struct slice request)
{
    struct etcd_resign_request r = {};
    struct etcd_leader_key leader = {};
    if (!etcd_decoded(x, request, &etcd_resign_request_message, &r) ||
        !leader_decoded(x, r.leader, &leader))
        return;
    const struct txn_step delete = {.part = TXN_THEN, .kind = TXN_DELETE, .key = leader.key};
    act_as(x, &leader, &delete, etcd_task_acknowledge);
}

/* ---- Leader ---- */

static_assert((int)ETCD_RANGE_KVS == (int)ETCD_LEADER_KV, "a range's row is a LeaderResponse");

struct inquiry {
    struct etcd_task task;
    struct etcd_queue queue; /* the call's request points into it */
};

/* This is no transaction, because the values of all candidates could exceed what one may read. */
static void find_leader(struct etcd_task *t, const struct etcd_queue *queue,
                        etcd_task_answer *answered)
{
    struct api_request *q = etcd_task_prepare(t, API_RANGE);
    t->call.rows = &etcd_range_rows;
    q->range = (struct range_query){.span = queue->keys, .limit = 1, .order = FIELD_CREATED};
    q->read.consistency = server_strong_consistency(t->x->api->server);
    etcd_task_submit(t, answered);
}

static void leader_found(struct etcd_task *t, const struct api_response *response)
{
    if (response->error) {
        etcd_task_fail_error(t, response->error);
    } else if (response->range.count > 0) {
        buf_append(&t->reply, response->range.rows->data, response->range.rows->len);
        etcd_task_reply(t, response->index);
    } else {
        etcd_task_fail(t, GRPC_UNKNOWN, "election: no leader");
    }
}

static void release_inquiry(struct etcd_task *t)
{
    etcd_queue_release(&((struct inquiry *)t)->queue);
}

void etcd_leader(struct etcd_exchange *x, struct slice request)
{
    struct etcd_leader_request r = {};
    if (!etcd_decoded(x, request, &etcd_leader_request_message, &r) ||
        !etcd_queue_name_fits(x, r.name))
        return;
    struct inquiry *i = etcd_task_new(x, sizeof(*i));
    i->task.release = release_inquiry;
    etcd_queue_init(&i->queue, r.name);
    find_leader(&i->task, &i->queue, leader_found);
}

/*
 * ---- Observe ----
 *
 * An observer reads the leader, and then watches the whole queue. It passes on each write of the
 * leader's key, or takes the first key that is written if there is no leader. When the leader's key is
 * deleted, it reads again.
 */

struct observer {
    struct etcd_task task; /* its call is also that of the watch */
    struct etcd_queue queue;
    struct api_watch watch;
    struct buf leader; /* its key; empty: there is none */
    kv_version from;   /* where the watch continues */
    bool watching, deposed, full, leaving;
};

static etcd_task_step read_leader, watch_queue;

static void tell(struct observer *o, kv_version version)
{
    etcd_header(o->task.x->api, version, &o->task.reply);
    etcd_send(o->task.x, &o->task.reply);
}

static struct slice key_of(struct slice event)
{
    struct etcd_leader_response response = {};
    struct etcd_key_value kv = {};
    protobuf_decode(event, &etcd_leader_response_message, &response, nullptr);
    protobuf_decode(response.kv, &etcd_key_value_message, &kv, nullptr);
    return kv.key;
}

static bool take_event(struct api_call *call, const struct api_watch_event *event)
{
    struct observer *o = (struct observer *)call;
    const struct slice key = key_of(event->encoded);
    o->full = etcd_buffered(o->task.x) > server_watch_share(&o->watch);
    if (o->full)
        return false;
    if (o->leader.len == 0 && !event->deleted)
        buf_append(&o->leader, key.data, key.len);
    if (o->deposed || slice_compare(key, slice_of(o->leader.data, o->leader.len)) != 0)
        return true;
    o->deposed = event->deleted;
    o->from = event->version + 1;
    if (!event->deleted) {
        buf_append(&o->task.reply, event->encoded.data, event->encoded.len);
        tell(o, event->version);
    }
    return true;
}

static enum api_watch_demand flush(struct api_call *call, enum api_watch_flush)
{
    const struct observer *o = (struct observer *)call;
    return o->deposed ? API_WATCH_END : o->full ? API_WATCH_PAUSE : API_WATCH_MORE;
}

static void watch_ended(struct etcd_task *t, const struct api_response *response)
{
    struct observer *o = (struct observer *)t;
    const struct api_error *e = response->error;
    o->watching = false;
    if (o->watch.position.next > o->from)
        o->from = o->watch.position.next;
    if (o->leaving)
        etcd_task_refuse(t, ETCD_STOPPED);
    else if (!e || o->deposed || e->code == ERR_COMPACTED)
        etcd_task_continue(t, read_leader);
    else if (e->code == ERR_OVERLOADED || e->code == ERR_WRONG_SHARD ||
             !etcd_task_retry(t, e, watch_queue))
        etcd_task_fail_error(t, e);
}

static void watch_queue(struct etcd_task *t)
{
    static const struct api_watch_sink sink = {.event = take_event, .flush = flush};
    struct observer *o = (struct observer *)t;
    etcd_queue_watch_init(etcd_task_prepare(t, API_WATCH), &o->watch, &sink, o->from);
    o->watch.prefix = o->queue.keys.key;
    o->watch.values = true;
    o->watching = true;
    o->deposed = o->full = false;
    etcd_task_submit(t, watch_ended);
}

static void leader_read(struct etcd_task *t, const struct api_response *response)
{
    struct observer *o = (struct observer *)t;
    if (o->leaving) {
        etcd_task_refuse(t, ETCD_STOPPED);
        return;
    }
    if (response->error) {
        if (!etcd_task_retry(t, response->error, read_leader))
            etcd_task_fail_error(t, response->error);
        return;
    }
    o->from = response->index + 1;
    buf_clear(&o->leader);
    if (response->range.count > 0) {
        const struct buf *row = response->range.rows;
        const struct slice key = key_of(slice_of(row->data, row->len));
        buf_append(&o->leader, key.data, key.len);
        buf_append(&t->reply, row->data, row->len);
        tell(o, response->index);
    }
    etcd_task_continue(t, watch_queue);
}

static void read_leader(struct etcd_task *t)
{
    find_leader(t, &((struct observer *)t)->queue, leader_read);
}

static void drained(struct etcd_exchange *x)
{
    struct observer *o = x->handler;
    o->full = false;
    if (o->watching)
        server_watch_resume(&o->watch);
}

static void left(struct etcd_exchange *x)
{
    struct observer *o = x->handler;
    o->leaving = true;
    if (o->watching)
        server_watch_cancel(&o->watch);
    else if (!o->task.calling)
        etcd_task_refuse(&o->task, ETCD_STOPPED);
}

static void release(struct etcd_task *t)
{
    struct observer *o = (struct observer *)t;
    etcd_queue_release(&o->queue);
    buf_release(&o->leader);
}

void etcd_observe(struct etcd_exchange *x, struct slice request)
{
    static const struct etcd_follower follower = {.drained = drained, .left = left};
    struct etcd_leader_request r = {};
    if (!etcd_decoded(x, request, &etcd_leader_request_message, &r) ||
        !etcd_queue_name_fits(x, r.name))
        return;
    struct observer *o = etcd_task_new(x, sizeof(*o));
    x->follower = &follower;
    o->task.release = release;
    o->task.persistent = true; /* `left` ends it */
    etcd_queue_init(&o->queue, r.name);
    buf_init(&o->leader, LIMIT_KEY_BYTES);
    read_leader(&o->task);
}

/*
 * Get and scan. The replica decides when a read may be evaluated. The read cache or the state
 * machine then produces the result, which the replica may still reject if a read lease has expired.
 */
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/server/server_internal.h"

enum {
    READ_BODY_MAX = 160 << 20, /* a page of 1 MiB, or a value of 16 MiB, with every byte escaped */
    READ_CACHE_TURN_BYTES = 16 << 20, /* most bytes copied from the cache in one loop iteration */
};

static struct slice key_of(const struct kv_read *r)
{
    return slice_of(r->key, r->key_len);
}

static void read_free(struct kv_read *r)
{
    buf_release(&r->body);
    scan_free(r->scan);
    mem_free(r->err);
    mem_free(r);
}

/* ---- the cache ---- */

static bool cacheable(struct server *s, const struct kv_read *r)
{
    if (r->scan)
        return false;
    if (!s->cached_form)
        s->cached_form = r->encoder->item;
    return !r->encoder->item || r->encoder->item == s->cached_form;
}

/* All pending reads may become ready in one loop iteration, and each needs a copy of its value.
 * To bound that memory, reads beyond READ_CACHE_TURN_BYTES go to the state machine, which
 * answers only a few at a time. */
static bool cache_get(struct server *s, struct kv_read *r)
{
    struct read_answer a = {.raw = !r->encoder->item};
    if (!cacheable(s, r) || s->cache_hit_bytes >= READ_CACHE_TURN_BYTES)
        return false;
    buf_clear(&r->body);
    if (!read_cache_find(s->cache, key_of(r), &a, &r->body))
        return false;
    s->cache_hit_bytes += r->body.len;
    r->code = 0;
    r->version = a.version;
    r->timestamp_ms = a.timestamp_ms;
    r->index = a.index;
    return true;
}

static void cache_put(struct server *s, const struct kv_read *r)
{
    const struct read_answer a = {.raw = !r->encoder->item,
                                  .version = r->version,
                                  .timestamp_ms = r->timestamp_ms,
                                  .index = r->index};
    if (r->code == 0 && !r->cached && cacheable(s, r))
        read_cache_keep(s->cache, key_of(r), &a, slice_of(r->body.data, r->body.len));
}

/* ---- the result ---- */

/* A missing key is reported at the index of the read, because it may exist by now. */
static void respond(struct server *s, struct kv_read *r)
{
    static const struct api_error absent = {.code = ERR_NOT_FOUND, .message = "no such key"};
    struct api_call *call = r->request.call;
    struct api_response response = {.index = r->index};
    struct api_timings timings = {0};
    struct api_error e;
    uint64_t now_us = clock_now_us();
    if (call->request.timings) {
        api_timing_set(&timings, API_TIMING_QUEUE, r->handed_us - call->request.received_us);
        api_timing_set(&timings, API_TIMING_READ, now_us - r->handed_us);
        response.timings = &timings;
    }
    if (r->code == ERR_NOT_FOUND) {
        response.error = &absent;
    } else if (r->code != 0) {
        api_error_set(&e, r->code, OUTCOME_NONE, "%s", r->err ? r->err->text : "");
        response = (struct api_response){.error = &e};
    } else if (r->scan) {
        response.page = &r->body;
    } else {
        response.item.version = r->version;
        response.item.timestamp_ms = r->timestamp_ms;
        response.item.encoded = &r->body;
    }
    server_finish_here(s, call, &response, now_us);
}

static void evaluated(struct work *w)
{
    struct kv_read *r = (struct kv_read *)((char *)w - offsetof(struct kv_read, work.work));
    struct server *s = r->request.server;
    struct replica *replica = member_replica(s->member);
    watchdog_remove(r);
    if (r->work.skipped && r->request.call) {
        kv_read_abandon(r, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else if (replica && !replica_read_done(replica, &r->request.replica, clock_now_us())) {
        return; /* the replica has taken the read back, and will have it evaluated again */
    } else if (r->request.call) {
        cache_put(s, r);
        respond(s, r);
    }
    read_free(r);
}

void kv_read_ready(void *server, struct replica_request *request)
{
    struct server *s = server;
    struct kv_read *r = (struct kv_read *)request;
    r->work.work.done = evaluated;
    r->handed_us = r->request.call && r->request.call->request.timings ? clock_now_us() : 0;
    r->cached = cache_get(s, r);
    if (r->cached) { /* deferred, because the replica cannot be called from its own callback */
        STAILQ_INSERT_TAIL(&s->cache_hits, &r->work.work, link);
        return;
    }
    r->work.owner = s;
    r->work.request = request;
    r->work.evaluate = read_evaluate;
    watchdog_add(r);
    machine_post_read(member_machine(s->member), &r->work);
}

void kv_read_turn(struct server *s)
{
    struct work *w;
    while ((w = STAILQ_FIRST(&s->cache_hits)) != NULL) {
        STAILQ_REMOVE_HEAD(&s->cache_hits, link);
        w->done(w);
    }
    s->cache_hit_bytes = 0;
}

void kv_read_refused(struct kv_read *r, const struct replica_answer *a)
{
    struct api_error e;
    if (r->request.call) {
        error_from_answer(&e, a);
        server_fail_here(r->request.server, r->request.call, &e);
    }
    read_free(r);
}

void kv_read_abandon(struct kv_read *r, int code, const char *why)
{
    struct api_error e = {.code = code, .retryable = true};
    snprintf(e.message, sizeof(e.message), "%s", why);
    server_fail_here(r->request.server, r->request.call, &e);
    r->request.call = NULL;
    __atomic_store_n(&r->work.late, true, __ATOMIC_RELAXED);
}

/* ---- the request ---- */

static enum replica_read_mode mode_of(const struct server *s, const struct api_request *q)
{
    static const enum replica_read_mode modes[] = {[API_LINEARIZABLE] = REPLICA_LINEARIZABLE,
                                                   [API_READ_LEASE] = REPLICA_READ_LEASE,
                                                   [API_STALE] = REPLICA_STALE};
    return modes[q->read.consistency ? q->read.consistency : s->options.read_mode];
}

static int check_options(const struct server *s, const struct api_request *q, struct err *err)
{
    const struct kv_restored *restored = member_restored(s->member);
    bool stale = mode_of(s, q) == REPLICA_STALE;
    /* A restored cluster has higher indexes than the former one, but lacks the writes after the
     * backup, so it must not satisfy a min_index from that range. */
    if (q->read.min_index > restored->after && q->read.min_index < restored->begins) {
        return err_set(err, ERR_WRONG_CLUSTER,
                       "min_index=%llu: this cluster was restored from an earlier state, and lacks "
                       "the writes after index %llu",
                       (unsigned long long)q->read.min_index, (unsigned long long)restored->after);
    }
    if (q->read.max_stale_ms > 0 && !stale)
        return err_set(err, ERR_BAD_REQUEST, "max_stale_ms requires consistency=stale");
    if (q->op == API_SCAN && q->scan.diverged_too && !stale)
        return err_set(err, ERR_BAD_REQUEST, "the parameter 'fenced' requires consistency=stale");
    return 0;
}

static void refuse(struct server *s, struct api_call *call, const struct err *err)
{
    struct api_error e;
    api_error_from(&e, err, OUTCOME_NONE);
    server_fail_here(s, call, &e);
}

/* Takes ownership of `scan`, which is NULL for a get. */
static void submit(struct server *s, struct api_call *call, struct scan *scan)
{
    const struct api_request *q = &call->request;
    const struct member_address *leader = q->redirect ? member_leader(s->member) : NULL;
    enum replica_read_mode mode = mode_of(s, q);
    if (leader && leader->id != member_id(s->member) && mode != REPLICA_STALE) {
        scan_free(scan);
        server_redirect(s, call, leader);
        return;
    }
    struct kv_read *r = mem_zalloc(sizeof(*r) + q->key.len);
    struct replica_request *request = &r->request.replica;
    uint64_t now_us = clock_now_us();
    r->request.server = s;
    r->request.call = call;
    r->encoder = call->rows;
    r->scan = scan;
    buf_init(&r->body, READ_BODY_MAX);
    if (!scan) {
        r->key_len = q->key.len;
        memcpy(r->key, q->key.data, q->key.len);
        read_cache_expect(s->cache, q->key);
    }
    request->mode = mode;
    request->min_index = q->read.min_index;
    request->max_stale_us = q->read.max_stale_ms * 1000;
    request->diverged_too = scan && q->scan.diverged_too;
    request->received_us = q->received_us;
    request->deadline_us = now_us + q->timeout_ms * 1000;
    replica_read_request(member_replica(s->member), request, now_us);
}

void kv_get(struct server *s, struct api_call *call)
{
    struct err err;
    if (check_options(s, &call->request, &err) != 0)
        refuse(s, call, &err);
    else
        submit(s, call, NULL);
}

void kv_scan(struct server *s, struct api_call *call)
{
    struct scan *scan;
    struct err err;
    if (check_options(s, &call->request, &err) != 0 ||
        scan_new(&call->request.scan, member_restored(s->member)->begins, &scan, &err) != 0)
        refuse(s, call, &err);
    else
        submit(s, call, scan);
}

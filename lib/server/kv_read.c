/*
 * Reads. The replica decides when a read may be evaluated. The read cache or the state
 * machine then produces the result, which the replica may still reject if a read lease has expired.
 */
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/gaps.h"
#include "lib/member/states.h"
#include "lib/server/shard/shard_internal.h"
#include "lib/server/txn/write_queue_internal.h"

enum {
    READ_BODY_MAX = 160 << 20, /* a page of 1 MiB, or a value of 16 MiB, with every byte escaped */
    READ_CACHE_ITERATION_BYTES = 16
                                 << 20, /* most bytes copied from the cache in one loop iteration */
};

static struct slice key_of(const struct kv_read *r)
{
    return slice_of(r->key, r->key_len);
}

static const struct state_header *header_of(const struct server *s)
{
    static const struct state_header none;
    const struct replica *replica = member_replica(s->member);
    return replica ? replica_header(replica) : &none;
}

static void read_free(struct kv_read *r)
{
    buf_release(&r->body);
    if (r->query)
        r->kind->release(r->query);
    mem_free(r->err);
    mem_free(r->segment);
    mem_free(r);
}

/* ---- the cache ---- */

static bool cacheable(struct server *s, const struct kv_read *r)
{
    if (!r->kind->cached || r->key_len == 0 || r->has_at)
        return false;
    if (!s->cached_form)
        s->cached_form = r->encoder->item;
    return !r->encoder->item || r->encoder->item == s->cached_form;
}

/* All pending reads may become ready in one loop iteration, and each needs a copy of its value.
 * To bound that memory, reads beyond READ_CACHE_ITERATION_BYTES go to the state machine, which
 * answers only a few at a time. */
static bool cache_get(struct server *s, struct kv_read *r)
{
    if (!cacheable(s, r) || s->cache_hit_bytes >= budget_scaled(READ_CACHE_ITERATION_BYTES))
        return false;
    /* A dense version is known only up to the applied index. The answer holds from there on. */
    const struct replica *replica = member_replica(s->member);
    bool dense = server_is_dense(s);
    if (dense && r->request.replica.index > replica_applied_index(replica))
        return false;
    struct read_answer a = {.raw = !r->encoder->item};
    buf_clear(&r->body);
    if (!read_cache_find(s->cache, key_of(r), &a, &r->body))
        return false;
    s->cache_hit_bytes += r->body.len;
    r->code = 0;
    r->row = (struct row){.version = a.version,
                          .timestamp_ms = a.timestamp_ms,
                          .created = a.created,
                          .writes = a.writes};
    r->seen = dense ? replica_applied_version(replica) : a.index + header_of(s)->shift;
    return true;
}

static void cache_put(struct server *s, const struct kv_read *r)
{
    if (r->code != 0 || r->cached || r->held || !cacheable(s, r))
        return;
    const struct read_answer a = {.raw = !r->encoder->item,
                                  .leased = r->row.lease != 0,
                                  .version = r->row.version,
                                  .timestamp_ms = r->row.timestamp_ms,
                                  .created = r->row.created,
                                  .writes = r->row.writes,
                                  .index = r->index};
    read_cache_keep(s->cache, key_of(r), &a, slice_of(r->body.data, r->body.len));
}

/* ---- the result ---- */

/* Answers a read that has been evaluated. A missing key is reported at the index of the read,
 * because it may exist by now. */
static void respond(struct server *s, struct kv_read *r)
{
    static const struct api_error absent = {.code = ERR_NOT_FOUND, .message = "no such key"};
    struct api_call *call = r->request.call;
    struct api_response response = {.index = r->seen};
    struct api_timings timings = {};
    struct api_error e;
    uint64_t now_us = clock_now_us();
    if (call->request.timings) {
        api_timing_set(&timings, API_TIMING_QUEUE, r->handed_us - call->request.received_us);
        api_timing_set(&timings, API_TIMING_READ, now_us - r->handed_us);
        response.timings = &timings;
    }
    if (r->code == ERR_NOT_FOUND && !r->err) {
        response.error = &absent;
    } else if (r->code != 0) {
        api_error_set(&e, r->code, OUTCOME_NONE, "%s", r->err ? r->err->text : "");
        e.cause = r->err && r->err->cause == CAUSE_STATE_DAMAGED ? CAUSE_STATE_DAMAGED : e.cause;
        e.has_oldest = r->code == ERR_COMPACTED;
        e.oldest = r->oldest;
        response = (struct api_response){.error = &e};
    } else {
        if (r->segment)
            response.segment_end = shard_key(&r->segment->end);
        r->kind->respond(r, &response);
    }
    server_finish_here(s, call, &response, now_us);
}

/* Submits the rest of a read, and returns false if the call has ended instead. The read's version is
 * fixed by now, and every node has the same state at that version, so it needs no read index. */
static bool resume(struct server *s, struct kv_read *r)
{
    struct replica_request *request = &r->request.replica;
    uint64_t now_us = clock_now_us();
    if (!member_has_replica(s->member)) {
        kv_read_abandon(r, ERR_SHUTTING_DOWN, "this node is shutting down");
        return false;
    }
    if (request->deadline_us <= now_us) {
        s->timeouts++;
        kv_read_abandon(r, ERR_TIMEOUT, READ_TOO_LONG);
        return false;
    }
    r->continued |= r->rest == READ_CONTINUES;
    request->mode = REPLICA_STALE;
    request->max_stale_us = 0;
    request->min_version = r->seen;
    watchdog_note_wait(s);
    replica_read_request(member_replica(s->member), request, now_us);
    return true;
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
    } else if (r->request.call && r->rest != READ_DONE) {
        if (resume(s, r))
            return;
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
    if (watches_read_ready(s->watches, request))
        return;
    r->work.work.done = evaluated;
    r->handed_us = r->request.call && r->request.call->request.timings ? clock_now_us() : 0;
    r->origin = *member_restored(s->member);
    r->cached = !gaps_may_hold(header_of(s), r->origin, r->min_version) && cache_get(s, r);
    if (r->cached) { /* deferred, because the replica cannot be called from its own callback */
        STAILQ_INSERT_TAIL(&s->cache_hits, &r->work.work, link);
        return;
    }
    r->work.owner = s;
    r->work.request = request;
    r->work.evaluate = read_evaluate;
    r->work.restartable = r->kind->restartable && !r->continued;
    watchdog_add(r);
    machine_post_read(member_machine(s->member), &r->work);
}

void kv_read_iterate(struct server *s)
{
    struct work *w;
    while ((w = STAILQ_FIRST(&s->cache_hits)) != nullptr) {
        STAILQ_REMOVE_HEAD(&s->cache_hits, link);
        w->done(w);
    }
    s->cache_hit_bytes = 0;
}

/* Explains the timeout of a read that was waiting for the version that `at` names. */
static void describe_future(const struct kv_read *r, struct api_error *e)
{
    const struct server *s = r->request.server;
    const struct replica *replica = member_replica(s->member);
    kv_version version = replica ? s->site->applied(s->site) : r->seen;
    if (version < r->seen) {
        snprintf(e->message, sizeof(e->message),
                 "version %llu does not exist yet on this node, which is at version %llu",
                 (unsigned long long)r->seen, (unsigned long long)version);
    }
}

void kv_read_refused(struct kv_read *r, const struct replica_answer *a)
{
    struct api_error e;
    if (r->request.call) {
        error_from_answer(&e, a);
        if (e.code == ERR_TIMEOUT && r->rest == READ_WAITS)
            describe_future(r, &e);
        server_fail_here(r->request.server, r->request.call, &e);
    }
    read_free(r);
}

void kv_read_abandon(struct kv_read *r, int code, const char *why)
{
    struct api_error e = {.code = code, .retryable = true};
    snprintf(e.message, sizeof(e.message), "%s", why);
    server_fail_here(r->request.server, r->request.call, &e);
    r->request.call = nullptr;
    __atomic_store_n(&r->work.late, true, __ATOMIC_RELAXED);
}

/* ---- the request ---- */

enum replica_read_mode kv_read_mode(const struct server *s, const struct api_request *q)
{
    static const enum replica_read_mode modes[] = {[API_LINEARIZABLE] = REPLICA_LINEARIZABLE,
                                                   [API_READ_LEASE] = REPLICA_READ_LEASE,
                                                   [API_STALE] = REPLICA_STALE};
    return modes[q->read.consistency ? q->read.consistency : s->options.read_mode];
}

enum api_consistency server_strong_consistency(const struct server *s)
{
    return s->options.read_mode == API_READ_LEASE ? API_READ_LEASE : API_LINEARIZABLE;
}

enum api_consistency server_consistency_at(const struct server *s, enum api_consistency wanted,
                                           kv_version at)
{
    return at > s->site->applied(s->site) ? server_strong_consistency(s) : wanted;
}

uint64_t server_format(const struct server *s)
{
    return state_format(header_of(s));
}

bool server_is_dense(const struct server *s)
{
    return state_is_dense(header_of(s));
}

/* Leases and indexes change without a dense version, so the state at `min_index` may lack the client's write. */
static bool version_may_mislead(const struct server *s, const struct api_request *q)
{
    enum api_op op = operation_of(q);
    bool reads_keys = op == API_GET || op == API_SCAN || op == API_COUNT || op == API_TXN;
    return q->read.min_index > 0 && !reads_keys && server_is_dense(s) &&
           q->read.min_index >= s->site->applied(s->site);
}

static bool scans(const struct api_request *q)
{
    return q->op == API_SCAN || q->op == API_COUNT;
}

static int check_options(const struct server *s, const struct api_request *q, struct err *err)
{
    bool stale = kv_read_mode(s, q) == REPLICA_STALE;
    bool timed =
        q->read.has_at && history_point_is_time(q->read.at) && (q->op == API_GET || scans(q));
    char now[HISTORY_POINT_TEXT_BYTES];
    if (q->read.max_stale_ms > 0 && !stale)
        return err_set(err, ERR_BAD_REQUEST, "max_stale_ms requires consistency=stale");
    if (q->read.has_at && q->read.at > API_NUMBER_MAX && q->read.at != API_AT_NOW && !timed)
        return err_set(err, ERR_BAD_REQUEST, "'at' must be below 2^53");
    if (timed && history_point_ms(q->read.at) > clock_wall_ms() + READ_SKEW_MS)
        return err_set(err, ERR_BAD_REQUEST,
                       "that time lies in the future; this node's clock says %s",
                       history_point_text(HISTORY_POINT_TIME | clock_wall_ms(), now));
    if (scans(q) && q->scan.allow_diverged && !stale)
        return err_set(err, ERR_BAD_REQUEST, "the parameter 'fenced' requires consistency=stale");
    return 0;
}

void kv_read_reject(struct server *s, struct api_call *call, const struct err *err)
{
    struct api_error e;
    api_error_from(&e, err, OUTCOME_NONE);
    server_fail_here(s, call, &e);
}

/* Refuses or redirects a read that this node will not serve. Returns whether the call has ended. */
static bool turn_away(struct server *s, struct api_call *call)
{
    const struct api_request *q = &call->request;
    const struct member_address *leader = q->redirect ? member_leader(s->member) : nullptr;
    struct err err;
    if (check_options(s, q, &err) != 0)
        kv_read_reject(s, call, &err);
    else if (!member_has_replica(s->member))
        api_refuse(call, ERR_SHUTTING_DOWN, "this node is shutting down");
    else if (leader && leader->id != member_id(s->member) && kv_read_mode(s, q) != REPLICA_STALE)
        server_redirect(s, call, leader);
    else
        return false;
    return true;
}

void kv_read_submit(struct server *s, struct api_call *call, const struct read_kind *kind,
                    void *query)
{
    const struct api_request *q = &call->request;
    if (turn_away(s, call)) {
        if (query)
            kind->release(query);
        return;
    }
    struct kv_read *r = mem_zalloc(sizeof(*r) + q->key.len);
    struct replica_request *request = &r->request.replica;
    uint64_t now_us = clock_now_us();
    r->request.server = s;
    r->request.call = call;
    r->encoder = call->rows;
    r->kind = kind;
    r->query = query;
    r->work.bulky = write_class_of(q) == WRITE_SCAN;
    r->at = kind->version ? kind->version(query) : q->read.at;
    r->has_at = kind->version ? r->at > 0 : q->read.has_at;
    r->by_cursor = scans(q) && q->scan.cursor.data;
    buf_init(&r->body, READ_BODY_MAX);
    if (kind->keyed) {
        r->key_len = q->key.len;
        memcpy(r->key, q->key.data, q->key.len);
    }
    if (kind->cached)
        read_cache_expect(s->cache, q->key);
    if (q->segment.given && operation_of(q) != API_SCAN && operation_of(q) != API_COUNT) {
        r->segment = mem_zalloc(sizeof(*r->segment));
        shard_border_set(&r->segment->start, q->segment.start);
    }
    r->from_shard = q->caller.shard;
    r->of_whole_store = shards_would_walk(call);
    request->mode = kv_read_mode(s, q);
    r->stale = request->mode == REPLICA_STALE && q->read.max_stale_ms == 0;
    if ((r->stale && q->read.monotonic && monotonic_reads_need_index(s)) ||
        (request->mode == REPLICA_STALE && version_may_mislead(s, q)))
        request->mode =
            s->options.read_mode == API_READ_LEASE ? REPLICA_READ_LEASE : REPLICA_LINEARIZABLE;
    r->min_version = request->min_version = q->read.min_index;
    if (request->min_version > 0)
        watchdog_note_wait(s);
    request->max_stale_us = q->read.max_stale_ms * 1000;
    request->allow_diverged = scans(q) && q->scan.allow_diverged;
    request->received_us = q->received_us;
    request->deadline_us = now_us + q->timeout_ms * 1000;
    replica_read_request(member_replica(s->member), request, now_us);
}

static int read_nothing(struct kv_read *, struct state *, struct err *)
{
    return 0;
}

static void respond_nothing(struct kv_read *, struct api_response *)
{
}

void kv_read_barrier(struct server *s, struct api_call *call)
{
    static const struct read_kind barrier = {read_nothing, respond_nothing, .any_role = true};
    call->request.read = (struct api_read_options){.consistency = server_strong_consistency(s)};
    kv_read_submit(s, call, &barrier, nullptr);
}

/* ---- get, scan and count ---- */

static void respond_item(struct kv_read *r, struct api_response *response)
{
    response->item.version = r->row.version;
    response->item.timestamp_ms = r->row.timestamp_ms;
    response->item.created = r->row.created;
    response->item.writes = r->row.writes;
    response->item.lease = r->row.lease;
    response->item.encoded = &r->body;
}

static void respond_page(struct kv_read *r, struct api_response *response)
{
    response->page = &r->body;
    response->segment_end = shard_key(&((const struct scan *)r->query)->border);
}

static void respond_count(struct kv_read *r, struct api_response *response)
{
    response->count = ((const struct scan *)r->query)->end.rows;
    response->segment_end = shard_key(&((const struct scan *)r->query)->border);
}

static bool get_touches(const struct kv_read *r, const struct gap *gap)
{
    return key_range_has(gap->keys, key_of(r));
}

static bool scan_touches(const struct kv_read *r, const struct gap *gap)
{
    struct scan_bounds bounds;
    scan_bounds_set(&bounds, &((const struct scan *)r->query)->range);
    return gap_touches(gap, bounds.range);
}

void kv_get(struct server *s, struct api_call *call)
{
    static const struct read_kind get = {
        read_get,       respond_item,        .keyed = true,
        .cached = true, .restartable = true, .touches = get_touches};
    kv_read_submit(s, call, &get, nullptr);
}

void kv_scan(struct server *s, struct api_call *call)
{
    static const struct read_kind page = {read_page, respond_page, scan_free, .restartable = true,
                                          .touches = scan_touches};
    static const struct read_kind count = {read_count, respond_count, scan_free,
                                           .touches = scan_touches};
    struct scan *scan;
    struct err err;
    if (scan_new(&call->request, server_cursor_salt(s), &scan, &err) != 0) {
        kv_read_reject(s, call, &err);
        return;
    }
    if (call->request.op == API_COUNT)
        scan->count = count_new(ranges_tallies(s->ranges));
    kv_read_submit(s, call, scan->count ? &count : &page, scan);
}

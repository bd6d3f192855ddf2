/*
 * Calls that need several shards. A walk asks the owner of the lowest key, whose answer names the border at which its
 * range ends, and goes on from there. Each part of the key space is thus answered by a cluster that owned it at that
 * time, however ranges move meanwhile. The parts are not from one moment.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/server/auth/auth_call_internal.h"
#include "lib/server/shard/shard_internal.h"

enum {
    RETRY_US = 10000,
    /* A shard that is down holds up a login, or the search for a lease, this long. */
    ASK_US = 1000000,
    LEASES_DEFAULT_ROWS = 1000,
};

struct walk {
    struct shards *shards;
    struct api_call *call;
    bool uncertain;
    struct scan_bounds bounds;
    struct shard_border next; /* the start of the segment, unless it is the first */
    uint64_t lease;           /* the one that it looks for */
    uint64_t count;
    bool has_token;         /* the response in `kept` has one */
    struct api_error error; /* of a segment that has failed, if the code is not 0 */
    struct buf kept;
    void (*found)(struct walk *w,
                  const struct buf *home); /* `home` is NULL if no shard has the lease */
};

static struct walk *walk_new(struct shards *h, struct api_call *call)
{
    struct walk *w = mem_zalloc(sizeof(*w));
    w->shards = h;
    w->call = call;
    w->lease = call->request.lease;
    buf_init(&w->kept, SHARD_CALL_BYTES_MAX);
    return w;
}

/* Ends the walk with this response. Only a write's own refusal is more certain than the walk so
 * far. */
static void end(void *walk, const struct api_response *response, struct digest owner)
{
    struct walk *w = walk;
    struct api_response stated = *response;
    struct api_error e;
    if (response->error && response->error->outcome == OUTCOME_NONE &&
        !auth_revoked_unlisted(response->error)) {
        e = *response->error;
        e.outcome = w->uncertain ? OUTCOME_UNKNOWN : w->call->refused_outcome;
        stated.error = &e;
    }
    trip_relay(w->call, &stated, owner);
    buf_release(&w->kept);
    mem_free(w);
}

static void end_with(struct walk *w, struct api_response response)
{
    end(w, &response, (struct digest){});
}

static struct slice position(const struct walk *w)
{
    return w->next.len > 0 ? shard_key(&w->next) : w->bounds.range.low;
}

/* Returns false after the last segment. */
static bool advance(struct walk *w, const struct api_response *response)
{
    shard_border_set(&w->next, response->segment_end);
    return w->next.len > 0;
}

/* The same by this node's own map, for a segment that has no answer. */
static bool skip(struct walk *w)
{
    const struct shard_map *map = w->shards->map;
    return advance(w, &(struct api_response){
                          .segment_end = shard_run_of(map, shard_row_of(map, position(w))).high});
}

static void ask(struct walk *w, struct api_request q, uint64_t until_us, trip_ended *ended)
{
    q.segment = (struct api_segment){true, shard_key(&w->next)};
    trip_begin(w->shards, w->call, &q,
               &(struct trip_plan){.key = position(w), .until_us = until_us}, ended, w);
}

/* The client may lack the right to what the walk itself needs to know. */
static struct api_request own_request(const struct walk *w, enum api_op op)
{
    return (struct api_request){
        .op = op,
        .caller = {.credentials.proof = API_ASSERTED, .who.user = AUTH_MEMBER},
        .read.consistency = server_strong_consistency(w->shards->server)};
}

/* ---- counts ---- */

static void count_next(struct walk *w);

static void counted(void *walk, const struct api_response *response, struct digest owner)
{
    struct walk *w = walk;
    w->count += response->error ? 0 : response->count;
    if (response->error)
        end(w, response, owner);
    else if (advance(w, response))
        count_next(w);
    else
        end_with(w, (struct api_response){.count = w->count});
}

static void count_next(struct walk *w)
{
    struct api_request q = w->call->request;
    q.scan.start = position(w);
    ask(w, q, 0, counted);
}

void walk_count(struct shards *h, struct api_call *call)
{
    struct walk *w = walk_new(h, call);
    shard_bounds_of(h->server, &call->request, &w->bounds);
    count_next(w);
}

/* ---- range deletes: each request deletes in the first shard that has keys in the range ---- */

/* A shard always reports more keys in a range that is not all its own. */
static void deleted_last(void *walk, const struct api_response *response, struct digest owner)
{
    struct api_response last = *response;
    struct txn_result result;
    if (!response->error && response->first && response->first->number == 0) {
        result = *response->first;
        result.flag = false;
        last.first = &result;
    }
    end(walk, &last, owner);
}

static void probe_next(struct walk *w);

static void probed(void *walk, const struct api_response *response, struct digest owner)
{
    struct walk *w = walk;
    struct trip_plan plan = {.key = position(w)};
    struct api_page_end page;
    struct slice rows = {nullptr, 0};
    if (response->error) {
        end(w, response, owner);
        return;
    }
    shard_page_split(slice_of(response->page->data, response->page->len), &rows, &page);
    if (rows.len > 0) {
        trip_begin(w->shards, w->call, &w->call->request, &plan, end, w);
    } else if (advance(w, response)) {
        probe_next(w);
    } else {
        plan.key = w->bounds.range.low;
        trip_begin(w->shards, w->call, &w->call->request, &plan, deleted_last, w);
    }
}

static void probe_next(struct walk *w)
{
    struct api_request q = own_request(w, API_SCAN);
    q.scan = (struct api_scan){
        .start = position(w), .end = w->bounds.range.high, .keys_only = API_YES, .limit = 1};
    ask(w, q, 0, probed);
}

void walk_delete_range(struct shards *h, struct api_call *call)
{
    struct walk *w = walk_new(h, call);
    shard_bounds_of(h->server, &call->request, &w->bounds);
    probe_next(w);
}

/* ---- finding a lease ---- */

static struct api_request find_request(const struct walk *w)
{
    struct api_request q = own_request(w, API_LEASE_FIND);
    q.lease = w->lease;
    return q;
}

static void asked_shard(void *walk, const struct api_response *response, struct digest)
{
    struct walk *w = walk;
    if (response->error)
        w->error = (struct api_error){
            ERR_NO_LEADER, "a shard that may have the lease does not answer", .retryable = true};
    if (!response->error && response->page)
        w->found(w, response->page);
    else if (response->error ? skip(w) : advance(w, response))
        ask(w, find_request(w), clock_now_us() + ASK_US, asked_shard);
    else if (w->error.code != 0)
        end_with(w, (struct api_response){.error = &w->error});
    else
        w->found(w, nullptr);
}

static void asked_here(void *walk, const struct api_response *response, struct digest)
{
    struct walk *w = walk;
    if (!response->error && response->page)
        w->found(w, response->page);
    else
        ask(w, find_request(w), clock_now_us() + ASK_US, asked_shard);
}

/* Begins the search for the shard that has the lease. This cluster is asked first, because a client
 * usually talks to the shard of its lease. A renewal must not wait for this member's disk, so it
 * first tries the home that the member knows. */
static void find(struct walk *w, uint64_t after_us)
{
    struct api_request q = find_request(w);
    if (after_us == 0 && w->call->request.op == API_LEASE_RENEW)
        q.read.consistency = API_STALE;
    w->next.len = 0;
    w->error.code = 0;
    trip_begin(w->shards, w->call, &q,
               &(struct trip_plan){
                   .here = true, .after_us = after_us, .until_us = clock_now_us() + ASK_US},
               asked_here, w);
}

/* ---- calls on a lease ---- */

static bool has_code(const struct api_response *response, int code)
{
    return response->error && response->error->code == code;
}

static void send_once(struct walk *w, struct slice key, trip_ended *ended)
{
    trip_begin(w->shards, w->call, &w->call->request,
               &(struct trip_plan){.key = key, .once = true, .uncertain = w->uncertain}, ended, w);
}

static void served_at_home(void *walk, const struct api_response *response, struct digest owner)
{
    struct walk *w = walk;
    bool shows = w->call->request.op == API_LEASE_SHOW;
    if (!has_code(response, ERR_WRONG_SHARD) && !(shows && has_code(response, ERR_LEASE_UNKNOWN))) {
        end(w, response, owner);
        return;
    }
    w->uncertain |= response->error->outcome == OUTCOME_UNKNOWN;
    find(w, clock_now_us() + RETRY_US);
}

static void end_unknown(struct walk *w)
{
    api_error_set(&w->error, ERR_LEASE_UNKNOWN, OUTCOME_NONE,
                  "lease %" PRIu64 " does not exist, or has ended", w->lease);
    end_with(w, (struct api_response){.error = &w->error});
}

/* A shard without the lease does not judge the session, so it may have had the result and forgotten it. */
static void looked_for_result(void *walk, const struct api_response *response, struct digest owner)
{
    struct walk *w = walk;
    if (!has_code(response, ERR_WRONG_SHARD)) {
        end(w, response, owner);
    } else if (skip(w)) {
        send_once(w, position(w), looked_for_result);
    } else {
        w->uncertain = true;
        end_unknown(w);
    }
}

/* If the lease is gone, an earlier attempt may have ended it, and then some shard has that result. */
static void serve_lease(struct walk *w, const struct buf *home)
{
    w->next.len = 0;
    if (home)
        send_once(w, slice_of(home->data, home->len), served_at_home);
    else if (w->call->request.session.seq > 0)
        send_once(w, position(w), looked_for_result);
    else
        end_unknown(w);
}

void walk_lease(struct shards *h, struct api_call *call)
{
    struct walk *w = walk_new(h, call);
    w->found = serve_lease;
    find(w, 0);
}

static void explain_lease(struct walk *w, const struct buf *home)
{
    if (!home) {
        end_unknown(w);
        return;
    }
    api_error_set(&w->error, ERR_CROSS_SHARD, OUTCOME_NONE,
                  "lease %" PRIu64 " belongs to another shard than the key; %s", w->lease,
                  w->call->request.via_etcd ? "grant the lease at a node of the key's shard"
                                            : "name the key when you grant the lease");
    end_with(w, (struct api_response){.error = &w->error});
}

void walk_unknown_lease(struct shards *h, struct api_call *call, uint64_t lease,
                        const struct api_error *e)
{
    struct walk *w = walk_new(h, call);
    w->uncertain = e->outcome == OUTCOME_UNKNOWN;
    w->lease = lease;
    w->found = explain_lease;
    find(w, 0);
}

/* A second lease with the same id would get the renewals that are meant for the first. */
static void grant_lease(struct walk *w, const struct buf *home)
{
    const struct api_request *q = &w->call->request;
    if (!home) {
        trip_begin(w->shards, w->call, q, &(struct trip_plan){.key = q->key}, end, w);
        return;
    }
    api_error_set(&w->error, ERR_LEASE_EXISTS, OUTCOME_NONE, "a lease with this id exists already");
    end_with(w, (struct api_response){.error = &w->error});
}

void walk_lease_grant(struct shards *h, struct api_call *call)
{
    struct walk *w = walk_new(h, call);
    w->found = grant_lease;
    find(w, 0);
}

/* ---- the list of leases ---- */

static int by_id(const void *one, const void *other)
{
    const struct api_lease *a = one, *b = other;
    return a->id < b->id ? -1 : a->id > b->id;
}

/* Keeps the first leases up to the id `count`, beyond which some shard has not been listed. A shard with several
 * ranges lists its leases several times. */
static size_t merge_leases(struct walk *w, const struct api_leases *page)
{
    uint64_t limit =
        w->call->request.scan.limit ? w->call->request.scan.limit : LEASES_DEFAULT_ROWS;
    uint64_t reached = page->next ? strtoull(page->next, nullptr, 10) : UINT64_MAX;
    size_t kept = 0;
    w->count = reached < w->count ? reached : w->count;
    if (page->count > 0)
        buf_append(&w->kept, page->leases, page->count * sizeof(*page->leases));
    struct api_lease *all = (void *)w->kept.data;
    size_t count = w->kept.len / sizeof(*all);
    if (count > 1)
        qsort(all, count, sizeof(*all), by_id);
    for (size_t i = 0; i < count && all[i].id <= w->count; i++) {
        if (kept > 0 && all[kept - 1].id == all[i].id)
            continue;
        if (kept == limit)
            w->count = all[kept - 1].id;
        else
            all[kept++] = all[i];
    }
    w->kept.len = kept * sizeof(*all);
    return kept;
}

static void listed_leases(void *walk, const struct api_response *response, struct digest owner)
{
    struct walk *w = walk;
    char cursor[DECIMAL_BYTES];
    if (response->error) {
        end(w, response, owner);
        return;
    }
    struct api_leases page = {.count = merge_leases(w, response->leases)};
    page.leases = (void *)w->kept.data;
    decimal(w->count, cursor);
    page.next = w->count < UINT64_MAX ? cursor : nullptr;
    if (advance(w, response))
        ask(w, w->call->request, 0, listed_leases);
    else
        end_with(w, (struct api_response){.leases = &page});
}

void walk_lease_list(struct shards *h, struct api_call *call)
{
    struct walk *w = walk_new(h, call);
    w->count = UINT64_MAX;
    ask(w, call->request, 0, listed_leases);
}

/* ---- changes of the catalog ---- */

/* A token is shown only once, so its response must not be withheld. */
static void end_change(struct walk *w)
{
    const struct api_request *q = &w->call->request;
    struct decoded_response d;
    shard_response_decode(q, slice_of(w->kept.data, w->kept.len), &d);
    if (w->error.code == 0 || w->has_token)
        end_with(w, d.response);
    else
        end_with(w, (struct api_response){.error = &w->error});
    shard_response_release(&d);
}

static void sync_next(struct walk *w);

static void synced(void *walk, const struct api_response *response, struct digest owner)
{
    struct walk *w = walk;
    const struct shard_cluster *c = shard_cluster_of(w->shards->map, owner);
    if (response->error && w->error.code == 0) {
        api_error_set(&w->error, ERR_TIMEOUT, OUTCOME_UNKNOWN,
                      "the change was made, but is not known to be in force at the shard %.200s "
                      "and those after "
                      "it; each will fetch it when it can",
                      c ? c->urls : "that has not answered");
    }
    if (response->error ? w->has_token && skip(w) : advance(w, response))
        sync_next(w);
    else
        end_change(w);
}

static void sync_next(struct walk *w)
{
    struct api_request q = own_request(w, API_SHARD_SYNC);
    q.version = w->count;
    ask(w, q, w->has_token ? clock_now_us() + ASK_US : 0, synced);
}

static void changed(void *walk, const struct api_response *response, struct digest owner)
{
    struct walk *w = walk;
    const struct api_request *q = &w->call->request;
    const struct api_error *e = response->error;
    if (e && !auth_revoked_unlisted(e)) {
        end(w, response, owner);
        return;
    }
    w->count = e                          ? e->version
               : q->op == API_AUTH_CHANGE ? response->auth_change.version
                                          : response->written->version;
    w->has_token = !e && q->op == API_AUTH_CHANGE && response->auth_change.token;
    shard_response_encode(q, response, slice_of(nullptr, 0), &w->kept);
    sync_next(w);
}

void walk_catalog_change(struct shards *h, struct api_call *call)
{
    trip_begin(h, call, &call->request, &(struct trip_plan){}, changed, walk_new(h, call));
}

/*
 * The list of leases, and one lease with its keys.
 *
 * Deadlines are in cluster time, which only the leader's clock follows between entries. A follower
 * therefore asks the leader for that time first. For a stale read, or if the leader does not answer,
 * it uses the time of its last entry, so that the time left is an upper bound.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/kv/lease/lease.h"
#include "lib/server/server_internal.h"

enum { LEASES_DEFAULT_ROWS = 1000 };

struct lease_query {
    struct inner_call clock; /* must be the first field */
    uint64_t id;             /* 0: list the leases */
    struct identity who;
    bool without_keys;
    uint32_t limit;
    uint64_t after_id;
    struct scan_cursor after_key;
    raft_index restored;
    uint64_t clock_ms, asked_us; /* the leader's cluster time, or 0, and when it was asked for */

    /* The result. The bytes of the keys are in the body of the read. */
    uint64_t now_ms;
    struct api_leases page;
    struct api_lease *leases;
    struct api_lease_key *keys;
    struct buf *key_bytes, cursor;
    bool full;
};

static void query_free(void *argument)
{
    struct lease_query *query = argument;
    scan_cursor_release(&query->after_key);
    buf_release(&query->cursor);
    mem_free(query->leases);
    mem_free(query->keys);
    mem_free(query);
}

/* ---- on the state machine thread ---- */

static void take_lease(void *argument, const struct lease *lease)
{
    struct lease_query *query = argument;
    uint64_t left_ms = lease->deadline_ms > query->now_ms ? lease->deadline_ms - query->now_ms : 0;
    query->leases[query->page.count++] = (struct api_lease){
        lease->id, lease->ttl_ms, left_ms < lease->ttl_ms ? left_ms : lease->ttl_ms};
}

static void take_key(void *argument, struct slice key)
{
    struct lease_query *query = argument;
    query->full |= query->key_bytes->len + key.len > API_PAGE_BYTES;
    if (query->full)
        return;
    buf_append(query->key_bytes, key.data, key.len);
    query->keys[query->page.key_count++] = (struct api_lease_key){.key.len = key.len};
}

static int list_leases(struct lease_query *query, struct state *state, struct err *err)
{
    bool more = false;
    int code = state_leases(state, query->after_id, query->limit, take_lease, query, &more, err);
    if (code == 0 && more && query->page.count > 0)
        buf_printf(&query->cursor, "%" PRIu64, query->leases[query->page.count - 1].id);
    size_t shown = 0;
    for (size_t i = 0; code == 0 && i < query->page.count; i++) {
        code = state_check_lease(state, query->who, AUTH_READ, query->leases[i].id, err);
        if (code == 0)
            query->leases[shown++] = query->leases[i];
        code = code == ERR_FORBIDDEN ? 0 : code;
    }
    query->page.count = shown;
    return code;
}

static int show_lease(struct lease_query *query, struct state *state, struct err *err)
{
    const struct slice after = slice_of(query->after_key.after.data, query->after_key.after.len);
    struct lease lease;
    struct buf next;
    int code =
        query->without_keys ? 0 : state_check_lease(state, query->who, AUTH_READ, query->id, err);
    code = code ? code : state_lease(state, query->id, &lease, err);
    if (code == ERR_LEASE_UNKNOWN)
        return err_set(err, code, "lease %" PRIu64 " does not exist, or has ended", query->id);
    if (code != 0)
        return code;
    take_lease(query, &lease);
    if (query->without_keys)
        return 0;
    buf_init(&next, LIMIT_KEY_BYTES);
    code = state_lease_keys(state, query->id, after, query->limit, take_key, query, &next, err);
    size_t at = 0, count = query->page.key_count;
    for (size_t i = 0; code == 0 && i < count; i++) {
        struct api_lease_key *k = &query->keys[i];
        struct lock_queue queue = {};
        k->key.data = query->key_bytes->data + at;
        at += k->key.len;
        if (state_header(state)->waiters > 0)
            code = state_lock_queue(state, k->key, &queue, err);
        k->waiters = queue.length;
    }
    struct slice last =
        query->full && count > 0 ? query->keys[count - 1].key : slice_of(next.data, next.len);
    if (code == 0 && last.len > 0)
        code = scan_cursor_encode(&(struct state_scan){}, query->restored, last, &query->cursor);
    buf_release(&next);
    return code;
}

static int evaluate(struct kv_read *r, struct state *state, struct err *err)
{
    struct lease_query *query = r->query;
    uint64_t leader_ms =
        query->clock_ms ? query->clock_ms + (clock_now_us() - query->asked_us) / 1000 : 0;
    uint64_t applied_ms = state_cluster_time_ms(state);
    if (!query->leases) { /* allocated late, because many reads may be waiting */
        query->leases = mem_calloc(query->id ? 1 : query->limit, sizeof(*query->leases));
        query->keys = mem_calloc(query->id ? query->limit : 1, sizeof(*query->keys));
    }
    query->now_ms = leader_ms > applied_ms ? leader_ms : applied_ms;
    query->page = (struct api_leases){.leases = query->leases, .keys = query->keys};
    query->key_bytes = &r->body;
    query->full = false;
    buf_clear(&query->cursor);
    return query->id ? show_lease(query, state, err) : list_leases(query, state, err);
}

/* ---- on the loop's thread ---- */

static void respond(struct kv_read *r, struct api_response *response)
{
    struct lease_query *query = r->query;
    query->page.next = query->cursor.len > 0 ? (const char *)query->cursor.data : nullptr;
    response->leases = &query->page;
}

static void clock_known(void *server, struct api_call *inner, struct api_response *response)
{
    static const struct read_kind kind = {evaluate, respond, .release = query_free};
    struct lease_query *query = (struct lease_query *)inner;
    query->clock_ms = response->error ? 0 : response->cluster_time_ms;
    kv_read_submit(server, query->clock.outer, &kind, query);
}

void lease_clock(struct server *s, struct api_call *call)
{
    const struct replica *replica = member_replica(s->member);
    struct api_response response = {.cluster_time_ms = 0};
    if (replica && raft_state(replica_raft(replica)) == RAFT_LEADER)
        response.cluster_time_ms = replica_cluster_time_ms(replica, clock_now_us());
    api_finish(call, &response);
}

static int take_arguments(struct lease_query *query, const struct api_request *q, struct err *err)
{
    const struct slice cursor = q->scan.cursor;
    char digits[DECIMAL_BYTES] = "";
    query->id = q->op == API_LEASE_SHOW ? q->lease : 0;
    query->without_keys = q->scan.without_keys;
    query->limit = q->scan.limit ? (uint32_t)q->scan.limit : LEASES_DEFAULT_ROWS;
    if (q->op == API_LEASE_SHOW && q->lease == 0)
        return err_set(err, ERR_BAD_REQUEST, "'lease' must be the id of a lease");
    if (q->scan.limit > LIMIT_PAGE_ITEMS)
        return err_set(err, ERR_BAD_REQUEST, "'limit' must be at most %d", LIMIT_PAGE_ITEMS);
    if (!cursor.data)
        return 0;
    if (query->id)
        return scan_cursor_decode(cursor, query->restored, &query->after_key, err);
    if (cursor.len < sizeof(digits))
        memcpy(digits, cursor.data, cursor.len);
    if (strlen(digits) != cursor.len || opt_parse_uint(digits, &query->after_id) != 0)
        return err_set(err, ERR_BAD_REQUEST, "parameter 'cursor' is not valid");
    return 0;
}

void lease_read(struct server *s, struct api_call *call)
{
    struct lease_query *query = mem_zalloc(sizeof(*query));
    struct err err;
    buf_init(&query->cursor, LIMIT_CURSOR_BYTES);
    query->who = call->request.caller.who;
    query->restored = server_cursor_salt(s);
    if (take_arguments(query, &call->request, &err) != 0) {
        query_free(query);
        kv_read_reject(s, call, &err);
        return;
    }
    query->asked_us = clock_now_us();
    inner_call_init(&query->clock, s, call, API_CLOCK, clock_known);
    if (kv_read_mode(s, &call->request) == REPLICA_STALE)
        lease_clock(s, &query->clock.call);
    else
        server_route_to_best(s, &query->clock.call);
}

/*
 * Decides by this node's map where a call goes. A call that seems to belong here is served as in a store of one
 * cluster, and is taken back if the state machine disagrees. A transaction goes by its first key, and only the owner
 * of that decides whether it spans shards, because it may be a retry from before a split.
 */
#include <stdio.h>
#include <string.h>

#include "lib/api/steps.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/server/shard/shard_internal.h"

#define SHARD_IS_JOINING "this cluster is joining a sharded store, and does not have its users yet"

/* ---- the keys of a request ---- */

void scan_bounds_set(struct scan_bounds *out, const struct state_scan *scan)
{
    uint8_t space[LIMIT_KEY_BYTES];
    const struct slice ends[] = {prefix_end(scan->prefix, space), scan->end,
                                 scan->reverse ? scan->after : slice_of(nullptr, 0)};
    struct slice low = slice_compare(scan->prefix, scan->start) > 0 ? scan->prefix : scan->start,
                 high = {};
    bool after = !scan->reverse && scan->after.len > 0 && slice_compare(scan->after, low) >= 0;
    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++)
        if (ends[i].len > 0 && (high.len == 0 || slice_compare(ends[i], high) < 0))
            high = ends[i];
    low = after ? scan->after : low;
    if (low.len > 0)
        memcpy(out->low, low.data, low.len);
    if (high.len > 0)
        memcpy(out->high, high.data, high.len);
    out->low[low.len] = 0; /* with this byte it is the next possible key */
    out->range =
        (struct key_range){slice_of(out->low, low.len + after), slice_of(out->high, high.len)};
    out->reverse = scan->reverse;
    out->keys_only = scan->keys_only;
}

bool shard_bounds_of(const struct server *s, const struct api_request *q, struct scan_bounds *out)
{
    struct api_request copy = *q;
    struct scan *scan;
    if (scan_new(&copy, server_cursor_salt(s), &scan, nullptr) != 0)
        return false;
    scan_bounds_set(out, &scan->range);
    scan_free(scan);
    return true;
}

enum way {
    WAY_HERE,    /* it does not depend on the keys, or its arguments are invalid */
    WAY_KEY,     /* to the owner of one key */
    WAY_WALK,    /* through several shards */
    WAY_REFUSED, /* it would have to span shards, and cannot */
};

struct route {
    enum way way;
    struct trip_plan plan;
    struct scan_bounds bounds;
    struct buf steps; /* of a transaction that the client has not encoded */
    bool only_reads;
};

static bool is_in_one_shard(const struct shard_map *map, struct key_range range)
{
    const struct slice end = shard_run_of(map, shard_row_of(map, range.low)).high;
    return end.len == 0 || (range.high.len > 0 && slice_compare(range.high, end) <= 0);
}

static enum way route_page(const struct server *s, const struct api_request *q, struct route *r)
{
    if (!shard_bounds_of(s, q, &r->bounds))
        return WAY_HERE;
    r->plan.below = r->bounds.reverse;
    r->plan.key = r->plan.below ? r->bounds.range.high : r->bounds.range.low;
    return WAY_KEY;
}

static enum way route_range(const struct server *s, const struct api_request *q, struct route *r)
{
    /* Another shard's range delete is meant for this one's part of the range. An invalid one is refused here. */
    if ((q->op == API_DELETE_RANGE && (q->caller.shard || !api_range_is_explicit(&q->scan))) ||
        route_page(s, q, r) == WAY_HERE)
        return WAY_HERE;
    if (q->segment.given || is_in_one_shard(s->shards->map, r->bounds.range))
        return WAY_KEY;
    return q->fence_count > 0 ? WAY_KEY : api_reads_version(&q->read) ? WAY_REFUSED : WAY_WALK;
}

static enum way route_txn(const struct server *s, const struct api_request *q, struct route *r)
{
    struct slice steps = q->txn.encoded;
    struct api_error e;
    if (steps.data ? txn_check(steps, nullptr) != 0
                   : api_steps_build(q, value_limit(s, q), &r->steps, &e) != 0)
        return WAY_HERE;
    steps = steps.data ? steps : slice_of(r->steps.data, r->steps.len);
    r->plan.key = shard_key_of_steps(steps);
    r->only_reads = txn_only_reads(steps);
    return WAY_KEY;
}

static struct slice first_key_of(struct slice writes)
{
    struct command_write first = {};
    command_write_next(&writes, &first);
    return first.key;
}

static enum way route_of(const struct server *s, const struct api_request *q, struct route *r)
{
    r->plan.key = q->segment.given ? q->segment.start : q->key;
    switch (operations[operation_of(q)].shard.route) {
    case BY_NOTHING:
    case BY_RECEIVER: break;
    case BY_KEY: return WAY_KEY;
    case BY_BATCH: r->plan.key = first_key_of(q->batch.writes); return WAY_KEY;
    case BY_TXN: return route_txn(s, q, r);
    case BY_SPAN: r->plan.key = q->range.span.key; return WAY_KEY;
    case BY_PAGE: return route_page(s, q, r);
    case BY_RANGE: return route_range(s, q, r);
    case BY_SEGMENT: return q->segment.given ? WAY_KEY : WAY_WALK;
    case BY_LEASE: return q->caller.shard || q->lease == 0 ? WAY_HERE : WAY_WALK;
    case BY_NEW_LEASE: return q->lease == 0 || q->caller.shard ? WAY_KEY : WAY_WALK;
    case BY_CATALOG:
        r->plan.key = slice_of(nullptr, 0);
        return q->caller.shard ? WAY_KEY : WAY_WALK;
    }
    return WAY_HERE;
}

/* ---- calls that leave this cluster, or wait ---- */

static const struct shard_row *row_of(const struct shard_map *map, const struct trip_plan *plan)
{
    return (plan->below ? shard_row_below : shard_row_of)(map, plan->key);
}

/* Returns the lease to which a write could not attach a key, or 0. */
static uint64_t unknown_lease_of(const struct api_request *q, const struct api_response *response)
{
    struct slice steps = q->txn.encoded;
    struct buf built = {};
    struct txn_step step = {};
    struct api_error e;
    if (!response->error || response->error->code != ERR_LEASE_UNKNOWN)
        return 0;
    if (q->op != API_TXN)
        return q->key.len > 0 ? q->lease : 0;
    if (!response->written)
        return 0;
    if (!steps.data && api_steps_build(q, LIMIT_VALUE_BYTES_CEILING, &built, &e) == 0)
        steps = slice_of(built.data, built.len);
    uint32_t position = txn_refused_step(response->written), passed = 0;
    while (passed <= position && txn_step_next(&steps, &step))
        passed++;
    buf_release(&built);
    return passed > position ? step.lease : 0;
}

static void arrived(void *argument, const struct api_response *response, struct digest owner)
{
    struct api_call *call = argument;
    uint64_t lease = unknown_lease_of(&call->request, response);
    if (lease != 0)
        walk_unknown_lease(((struct server *)call->server)->shards, call, lease, response->error);
    else
        trip_relay(call, response, owner);
}

static void walk(struct shards *h, struct api_call *call)
{
    enum shard_walk kind = operations[operation_of(&call->request)].shard.walk;
    ASSERT(kind > WALK_NONE);
    switch (kind) {
    case WALK_NONE: break;
    case WALK_COUNT: walk_count(h, call); break;
    case WALK_DELETE_RANGE: walk_delete_range(h, call); break;
    case WALK_LEASE: walk_lease(h, call); break;
    case WALK_LEASE_GRANT: walk_lease_grant(h, call); break;
    case WALK_LEASE_LIST: walk_lease_list(h, call); break;
    case WALK_LOOKUP: walk_lookup(h, call); break;
    case WALK_INDEX_LIST: walk_index_list(h, call); break;
    case WALK_CATALOG_CHANGE: walk_catalog_change(h, call); break;
    }
}

static void refuse_misdirected(struct shards *h, struct api_call *call, const struct shard_row *row)
{
    struct api_owner owner;
    struct api_error e;
    shard_misdirected(h, row, call->refused_outcome, &owner, &e);
    api_finish_error(call, &e);
}

/* The node that has the client does all the waiting, so another shard's call ends at once. */
static void take_over(struct shards *h, struct api_call *call, struct route *r)
{
    const struct api_request *q = &call->request;
    call->routed = true;
    call->guard.reads |= r->only_reads;
    if (q->read.monotonic) /* another node does not know what this one has shown */
        call->request.read.consistency = server_strong_consistency(h->server);
    r->plan.direct = q->caller.direct;
    if (r->way == WAY_REFUSED)
        api_refuse(call, ERR_CROSS_SHARD, SHARD_PAST_SPANS);
    else if (q->caller.shard)
        refuse_misdirected(h, call, row_of(h->map, &r->plan));
    else if (h->trip_count >= MEMBER_PENDING_WRITES)
        api_refuse(call, ERR_OVERLOADED, "too many requests are waiting for other shards");
    else if (r->way == WAY_WALK)
        walk(h, call);
    else
        trip_begin(h, call, q, &r->plan, arrived, call);
}

static bool concerns_keys(const struct api_request *q)
{
    return operations[q->op].shard.route != BY_NOTHING;
}

static bool may_be_routed(const struct api_call *call)
{
    return concerns_keys(&call->request) && !call->routed && !call->request.caller.member;
}

bool shards_would_walk(const struct api_call *call)
{
    const struct api_request *q = &call->request;
    unsigned route = operations[q->op].shard.route;
    return (route == BY_LEASE || route == BY_SEGMENT) && may_be_routed(call) && !q->caller.shard &&
           !q->segment.given;
}

static bool is_routable(const struct server *s, const struct api_call *call)
{
    return shards_header(s->shards)->shard_revision > 0 && may_be_routed(call);
}

static void map_read(void *argument, const struct api_response *response, struct digest)
{
    struct api_call *call = argument;
    const struct api_error *e = response->error;
    if (e)
        api_refuse_as(call, e);
    else
        server_execute(call->server, call);
}

/* A node reads its first map shortly after it has started, or after the first move has begun. */
static void await_map(struct shards *h, struct api_call *call)
{
    static const struct api_request status = {.op = API_SHARDS};
    trip_begin(h, call, &status, &(struct trip_plan){.here = true}, map_read, call);
}

bool shards_lack_users(const struct server *s)
{
    const struct state_header *header = shards_header(s->shards);
    return header->lacks_users && !header->detached;
}

/* A move would pass the outdated users on to its target. */
static bool needs_users(const struct server *s, const struct api_call *call)
{
    const struct api_request *q = &call->request;
    return is_routable(s, call) || q->op == API_WATCH ||
           (q->op == API_SHARD_CHANGE && q->shard_change.kind == SHARD_OFFER);
}

/* The credentials may be newer than the backup, so the client is to try again, or elsewhere. */
bool shards_leave_to_others(const struct server *s, const struct api_request *q,
                            const struct api_error *e, struct api_error *out)
{
    const struct state_header *header = shards_header(s->shards);
    bool only_from_shards = q->op == API_SHARD_SYNC || q->op == API_LEASE_FIND;
    bool others_serve = (concerns_keys(q) && !only_from_shards) || q->op == API_WATCH ||
                        (q->op == API_ADMIT && q->needs == 0);
    if (!(header->lacks_users || header->detached) || !others_serve || !guard_is_refusal(e->code) ||
        q->caller.credentials.proof == API_NO_PROOF)
        return false;
    if (header->detached)
        api_error_set(out, ERR_REMOVED, e->outcome, SHARD_IS_DETACHED);
    else
        api_error_set(out, ERR_MOVING, e->outcome, SHARD_LACKS_USERS);
    out->retryable |= !header->detached;
    return true;
}

/* Until a cluster that has joined a store has the store's users, the identities that it finds mean nothing there. */
bool shards_route(struct server *s, struct api_call *call)
{
    if (shards_lack_users(s) && needs_users(s, call)) {
        api_refuse(call, ERR_MOVING, SHARD_LACKS_USERS);
        return true;
    }
    if (!is_routable(s, call))
        return false;
    const struct state_header *header = shards_header(s->shards);
    const struct shard_map *map = s->shards->map;
    struct route r = {.way = WAY_HERE};
    if (map->revision == 0) {
        await_map(s->shards, call);
        return true;
    }
    r.way = route_of(s, &call->request, &r);
    bool leaves =
        r.way != WAY_HERE && !(r.way == WAY_KEY && shard_owns_row(map, row_of(map, &r.plan)));
    bool early = header->catalog_version == 0 &&
                 (leaves || operations[call->request.op].shard.route == BY_RECEIVER);
    if (leaves && header->detached)
        api_refuse(call, ERR_REMOVED, SHARD_IS_DETACHED);
    else if (early)
        api_refuse(call, ERR_MOVING, SHARD_IS_JOINING);
    else if (leaves)
        take_over(s->shards, call, &r);
    buf_release(&r.steps);
    return leaves || early;
}

static bool refuse_early(struct server *s, struct api_call *call)
{
    if (call->request.caller.shard)
        return false;
    api_refuse(call, ERR_MOVING, "%s",
               shards_lack_users(s)                            ? SHARD_LACKS_USERS
               : shards_header(s->shards)->shard_revision == 0 ? SHARD_MOVING
                                                               : SHARD_IS_JOINING);
    return true;
}

/* The cluster became a shard while the call waited, and cannot forward it yet. The client has not asked for
 * wrong_shard, so it is treated like one that arrives now. */
static bool take_back_early(struct server *s, struct api_call *call)
{
    if (s->shards->map->revision > 0)
        return refuse_early(s, call);
    await_map(s->shards, call);
    return true;
}

bool shards_take_back(struct server *s, struct api_call *call, const struct api_response *response)
{
    const struct api_error *e = response->error;
    const struct api_request *q = &call->request;
    if (!e || !call->guard.passed || !may_be_routed(call) || s->shards->stopped)
        return false;
    bool uncertain = e->outcome == OUTCOME_UNKNOWN;
    if (shards_header(s->shards)->shard_revision == 0) /* the leader may be ahead of this member */
        return e->code == ERR_WRONG_SHARD && !uncertain && refuse_early(s, call);
    if (s->shards->map->revision == 0 || shards_header(s->shards)->catalog_version == 0 ||
        shards_lack_users(s))
        return e->code == ERR_WRONG_SHARD && !uncertain && take_back_early(s, call);
    bool moves = e->code == ERR_WRONG_SHARD || (e->code == ERR_MOVING && !q->caller.shard);
    uint64_t lease = q->caller.shard ? 0 : unknown_lease_of(q, response);
    if (lease != 0) {
        call->routed = true;
        walk_unknown_lease(s->shards, call, lease, e);
        return true;
    }
    struct route r = {.way = WAY_HERE};
    if (moves && !uncertain)
        r.way = route_of(s, q, &r);
    /* A count that the map took for one shard's has met a border. */
    if (r.way == WAY_KEY && operation_of(q) == API_COUNT && !q->caller.shard && !q->caller.direct &&
        !api_reads_version(&q->read))
        r.way = WAY_WALK;
    if (r.way != WAY_HERE)
        take_over(s->shards, call, &r);
    buf_release(&r.steps);
    return r.way != WAY_HERE;
}

/* ---- writes ---- */

int shards_admit_write(const struct server *s, const struct command *c, uint64_t *served_revision)
{
    const struct shard_map *map = s->shards->map;
    struct shard_reach r = {.map = map};
    *served_revision = 0;
    if (map->revision == 0 || map->revision != shards_header(s->shards)->shard_revision)
        return 0;
    shard_reach_command(&r, c);
    int verdict = shard_verdict(&r, true);
    *served_revision = verdict == 0 ? map->revision : 0;
    return verdict == ERR_MOVING ? verdict : 0;
}

bool shards_explain(const struct server *s, const struct api_error *e, struct api_error *out)
{
    bool moves = e->code == ERR_MOVING || e->code == ERR_WRONG_SHARD;
    bool session = e->code == ERR_SESSION_UNKNOWN;
    if (shards_header(s->shards)->shard_revision == 0 ||
        (!moves && !session && e->code != ERR_CROSS_SHARD))
        return false;
    *out = *e;
    out->retryable = moves;
    if (session)
        snprintf(
            out->message, sizeof(out->message),
            "the shard that owns the key does not have this session, or cannot continue it. If "
            "this write was sent before, its outcome is no longer known; otherwise send it in a "
            "session with a new id, and with the RaftKV-Index of this reply");
    else if (out->message[0] == '\0')
        snprintf(out->message, sizeof(out->message), moves ? SHARD_MOVING : SHARD_SPANS);
    return true;
}

raft_index server_cursor_salt(const struct server *s)
{
    return shards_header(s->shards)->shard_revision > 0 ? 0 : member_restored(s->member)->begins;
}

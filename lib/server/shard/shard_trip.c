/*
 * Takes a request to the owner of a key. The node that has the client follows the hints itself, so a request is
 * never passed along a chain. Every attempt begins in the timer's callback, because a response may arrive within a
 * callback of the replica.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/server/shard/shard_internal.h"

enum {
    CONNECTIONS = 4096, /* to one node; each waiter for a lock takes one */
    CONNECT_MS = 1000,
    PAUSE_MIN_US = 2000,
    PAUSE_MAX_US = 32000,
    LOOK_US = 200000, /* between two checks whether the client of a waiting lock has gone */
    /* A page that is still arriving after 1/N of the time is asked for again, smaller. */
    PAGE_SHARE = 3,
    PAGE_MIN_BYTES = 4 << 10,
    REPLY_MARGIN_MS = 200, /* the owner's own timeout is to arrive before the request's */
};

struct trip {
    struct inner_call local; /* must be the first field; an attempt in this cluster */
    TAILQ_ENTRY(trip) link;
    struct shards *shards;
    struct api_call *outer;
    struct api_request request;
    struct trip_plan plan;
    trip_ended *ended;
    void *argument;

    uint64_t deadline_us;
    uint64_t due_us; /* UINT64_MAX while an attempt needs no attention */
    uint64_t pause_us;
    uint32_t failures; /* of the target's members, in a row */
    struct link_call post;
    /* When the page that was asked for should have come, or 0 for other requests. */
    uint64_t page_due_us;
    bool page_cut; /* one attempt has been abandoned for a smaller page */
    /* The owner of the last attempt, or a later one of which that has told. */
    struct digest target;
    kv_version epoch;
    char urls[SHARD_URLS_BYTES];
    char url[LIMIT_URL_BYTES + 1]; /* of the member that got the last attempt */
    char delay[ERR_TEXT_BYTES];    /* why another shard has put the last attempt off, or "" */
    uint8_t key[];
};

static bool writes(const struct trip *t)
{
    return server_access(t->request.op) & API_WRITES;
}

static void schedule(struct trip *t, uint64_t due_us)
{
    struct shards *h = t->shards;
    t->due_us = due_us;
    if (due_us < h->trip_us) {
        h->trip_us = due_us;
        loop_timer_at(h->trip_timer, due_us);
    }
}

static void try_later(struct trip *t)
{
    schedule(t, clock_now_us() + t->pause_us);
    t->pause_us *= t->pause_us < PAUSE_MAX_US ? 2 : 1;
}

/* ---- the end ---- */

/* Only a result of the state machine settles an earlier attempt, because the session has led to it. */
static void conclude(struct trip *t, const struct api_response *response)
{
    struct api_response stated = *response;
    const struct api_error *e = response->error;
    struct api_error unknown;
    if (e && t->plan.uncertain && (!response->written || guard_is_refusal(e->code))) {
        unknown = *e;
        unknown.outcome = OUTCOME_UNKNOWN;
        stated.error = &unknown;
    }
    TAILQ_REMOVE(&t->shards->trips, t, link);
    t->shards->trip_count--;
    ASSERT(TAILQ_EMPTY(&t->shards->trips) == (t->shards->trip_count == 0));
    t->ended(t->argument, &stated, t->target);
    mem_free(t);
}

static void fail(struct trip *t, int code, const char *why)
{
    struct api_error e;
    api_error_set(&e, code, t->outer->refused_outcome, "%s", why);
    e.retryable = !t->plan.uncertain || t->request.session.seq > 0;
    conclude(t, &(struct api_response){.error = &e});
}

static void shard_owner_of(const struct shard_map *map, const struct shard_row *row,
                           struct api_owner *out)
{
    const struct key_range range = shard_row_range(map, row);
    *out = (struct api_owner){range.low, range.high, row->owner, row->epoch,
                              slice_str(shard_cluster_of(map, row->owner)->urls)};
}

void shard_misdirected(const struct shards *h, const struct shard_row *row, enum outcome outcome,
                       struct api_owner *owner, struct api_error *e)
{
    shard_owner_of(h->map, row, owner);
    api_error_set(e, ERR_WRONG_SHARD, outcome,
                  "another shard owns the key; its members are at %.*s", (int)owner->urls.len,
                  (const char *)owner->urls.data);
    e->owner = owner;
}

/* ---- responses ---- */

static void aim(struct trip *t, const struct api_owner *owner)
{
    t->failures = digest_equal(t->target, owner->cluster) ? t->failures : 0;
    t->target = owner->cluster;
    t->epoch = owner->epoch;
    snprintf(t->urls, sizeof(t->urls), "%.*s", (int)owner->urls.len,
             (const char *)owner->urls.data);
}

/* A hint that is not newer than the one that has led here shows that the owner has not opened yet. */
static void take_response(struct trip *t, const struct api_response *response)
{
    const struct api_error *e = response->error;
    bool moves = e && (e->code == ERR_MOVING || (e->code == ERR_WRONG_SHARD && !t->plan.once));
    if (!moves || e->outcome == OUTCOME_UNKNOWN) {
        conclude(t, response);
        return;
    }
    if (e->owner && e->owner->epoch > t->epoch) {
        aim(t, e->owner);
        schedule(t, 0);
    } else {
        try_later(t);
    }
}

static void served_here(void *, struct api_call *call, struct api_response *response)
{
    take_response((struct trip *)call, response);
}

/* Returns whether another member of the target is to be tried. */
static bool tries_another(struct trip *t)
{
    struct shard_peer *peer = shards_peer(t->shards, t->target);
    if (peer)
        link_give_up(&peer->choice, t->url);
    if (++t->failures > link_url_count(slice_str(t->urls)))
        return false;
    schedule(t, 0);
    return true;
}

static bool is_unavailable(const struct api_error *e)
{
    return e && e->outcome != OUTCOME_UNKNOWN &&
           (e->code == ERR_NO_LEADER || e->code == ERR_SHUTTING_DOWN || e->code == ERR_REMOVED);
}

static void take_reply(struct trip *t, const struct decoded_response *d)
{
    struct shard_peer *peer = shards_peer(t->shards, t->target);
    const struct api_error *e = d->response.error;
    if (is_unavailable(e) && tries_another(t))
        return;
    if (peer && d->leader.len > 0 && !peer->asking)
        link_prefer(&peer->choice, d->leader);
    /* A member that has been removed or cut off would refuse by its obsolete map and users for ever. It is kept
     * while it serves stale reads, because the others may hang. */
    if (peer && d->leader.len == 0 && e &&
        (e->code == ERR_MOVING || e->code == ERR_WRONG_SHARD || guard_is_refusal(e->code)))
        link_give_up(&peer->choice, t->url);
    t->failures = 0;
    if (peer && !e && !t->page_cut && clock_now_us() < t->page_due_us)
        peer->page_bytes =
            peer->page_bytes < API_PAGE_BYTES ? peer->page_bytes + peer->page_bytes / 8 : 0;
    if (e)
        snprintf(t->delay, sizeof(t->delay), "%s", e->code == ERR_MOVING ? e->message : "");
    take_response(t, &d->response);
}

static void take_failure(struct trip *t, const struct api_error *e)
{
    bool unknown = writes(t) && e->outcome == OUTCOME_UNKNOWN;
    char why[ERR_TEXT_BYTES];
    if (unknown) {
        MARK(SHARD_REPLY_LOST);
        t->plan.uncertain = true;
    }
    if (!(unknown && t->request.session.seq == 0) && tries_another(t) &&
        clock_now_us() < t->deadline_us)
        return;
    snprintf(why, sizeof(why), "the shard at %.200s did not serve the request: %.200s", t->urls,
             e->message);
    fail(t,
         unknown                                               ? ERR_TIMEOUT
         : e->code == ERR_TIMEOUT || e->code == ERR_OVERLOADED ? e->code
                                                               : ERR_NO_LEADER,
         why);
}

static void replied(void *trip, const struct link_reply *reply)
{
    static const struct api_error malformed = {ERR_UNKNOWN, "its reply is malformed",
                                               .outcome = OUTCOME_UNKNOWN};
    struct trip *t = trip;
    struct decoded_response d = {};
    struct api_error e;
    if (!link_served(reply, &e)) {
        take_failure(t, &e);
    } else if (shard_response_decode(&t->request, reply->body, &d)) {
        if (d.error.cause == CAUSE_NONE)
            d.error.cause = cause_by_name(link_reply_header(reply, CAUSE_HEADER));
        take_reply(t, &d);
    } else {
        take_failure(t, &malformed);
    }
    shard_response_release(&d);
}

/* ---- attempts ---- */

/* A wait above the limit counts as none. It must be passed on unchanged, so that it is refused. */
static uint64_t wait_of(const struct api_request *q)
{
    return q->op == API_LOCK && q->wait_ms <= API_LOCK_WAIT_MAX_MS ? q->wait_ms : 0;
}

uint64_t trip_deadline_us(const struct api_request *q)
{
    return q->received_us + (q->timeout_ms + wait_of(q)) * 1000;
}

/* Returns the request with the time that is left. */
static struct api_request remainder_of(const struct trip *t, uint64_t now_us)
{
    struct api_request q = t->request;
    uint64_t left_ms = (t->deadline_us - now_us + 999) / 1000,
             patience_ms = t->outer->request.timeout_ms;
    q.received_us = now_us;
    q.timeout_ms = left_ms < patience_ms ? left_ms : patience_ms;
    if (wait_of(&q) > 0)
        q.wait_ms = left_ms > q.timeout_ms ? left_ms - q.timeout_ms : 1;
    q.redirect = q.timings = false;
    return q;
}

static void serve_here(struct trip *t, uint64_t now_us)
{
    struct server *s = t->shards->server;
    inner_call_init(&t->local, s, t->outer, t->request.op, served_here);
    t->local.call.request = remainder_of(t, now_us);
    t->local.call.rows = &shard_rows;
    t->local.call.refused_outcome = writes(t) ? OUTCOME_NOT_APPLIED : OUTCOME_NONE;
    t->local.call.routed = true;
    server_execute(s, &t->local.call);
}

static void post(struct trip *t, const struct api_request *q, struct buf *body, uint64_t now_us)
{
    struct shards *h = t->shards;
    const struct member *me = h->server->member;
    struct shard_peer *peer = t->plan.to_leader ? nullptr : shards_peer(h, t->target);
    struct link_choice own = {.next = t->failures};
    const uint8_t *client = api_client_of(&t->outer->request.caller);
    char cluster[HEX128_BYTES], clients[API_CLIENTS_TEXT_BYTES];
    memcpy(t->url,
           link_choose(peer ? &peer->choice : &own, slice_str(t->urls), !member_tls_flaw(me)),
           sizeof(t->url));
    const struct link_request request = {
        .method = LINK_POST,
        .url = t->url,
        .path = "/forward/shard",
        .cluster = hex128(t->target, cluster),
        .forwarded_by = member_id(me),
        .headers = {{API_CLIENTS_HEADER, api_clients_text(client, 1, clients)}},
        .content_type = LINK_BINARY,
        .body_take = body,
        .timeout_ms = (uint32_t)(q->timeout_ms + q->wait_ms + REPLY_MARGIN_MS),
        .reply_max = SHARD_CALL_BYTES_MAX,
        .budgeted = true,
        .idempotent = !writes(t)};
    h->forwarded++;
    if (q->op == API_LOCK)
        schedule(t, now_us + LOOK_US);
    t->page_due_us = q->op == API_SCAN ? now_us + q->timeout_ms * 1000 / PAGE_SHARE : 0;
    if (t->page_due_us != 0 && !t->page_cut)
        schedule(t, t->page_due_us);
    link_send(h->link, &t->post, &request, replied, t); /* this may end the trip */
}

/* Sends the request to the trip's target. A request that cannot be encoded has invalid arguments,
 * which any shard can describe. */
static void send_away(struct trip *t, uint64_t now_us)
{
    struct api_request q = remainder_of(t, now_us);
    struct shards *h = t->shards;
    const struct shard_peer *peer = q.op == API_SCAN && !q.scan.digest && !t->plan.to_leader
                                        ? shards_peer(h, t->target)
                                        : nullptr;
    struct buf body;
    struct err err;
    if (peer && peer->page_bytes > 0 &&
        peer->page_bytes < (q.scan.max_bytes ? q.scan.max_bytes : API_PAGE_BYTES) &&
        q.scan.max_bytes <= API_PAGE_BYTES)
        q.scan.max_bytes = peer->page_bytes;
    buf_init(&body, LIMIT_ENTRY_BYTES);
    if (link_open(&h->link, h->server->loop, CONNECTIONS, CONNECT_MS, TLS_LANE_MEMBER, &err) != 0)
        fail(t, ERR_INTERNAL, err.text);
    else if (shard_request_encode(&q, &body))
        post(t, &q, &body, now_us);
    else
        serve_here(t, now_us);
    buf_release(&body);
}

/* Returns whether the search for a lease is sent to the leader. A stalled member cannot read its
 * latest state, but can forward the renewal of a lease. */
static bool asks_leader(const struct trip *t)
{
    const struct member *member = t->shards->server->member;
    const struct member_address *leader = member_leader(member);
    return t->request.op == API_LEASE_FIND && leader && leader->id != member_id(member) &&
           replica_stalled(member_replica(member));
}

static void send_to_leader(struct trip *t, uint64_t now_us)
{
    const struct member *member = t->shards->server->member;
    aim(t, &(struct api_owner){.cluster = member_cluster(member),
                               .urls = slice_str(member_leader(member)->url)});
    send_away(t, now_us);
}

static void attempt_by_key(struct trip *t, uint64_t now_us)
{
    const struct shard_map *map = t->shards->map;
    const struct shard_row *row =
        (t->plan.below ? shard_row_below : shard_row_of)(map, t->plan.key);
    struct api_owner owner;
    struct api_error e;
    shard_owner_of(map, row, &owner);
    if (owner.epoch >= t->epoch)
        aim(t, &owner);
    if (digest_equal(t->target, map->self) && asks_leader(t)) {
        send_to_leader(t, now_us);
    } else if (digest_equal(t->target, map->self)) {
        serve_here(t, now_us);
    } else if (t->plan.direct) {
        shard_misdirected(t->shards, row, t->outer->refused_outcome, &owner, &e);
        conclude(t, &(struct api_response){.error = &e});
    } else {
        send_away(t, now_us);
    }
}

static void attempt(struct trip *t, uint64_t now_us)
{
    struct shards *h = t->shards;
    const struct member *member = h->server->member;
    const struct member_address *leader = member_leader(member);
    const bool escapes = asks_leader(t);
    t->due_us = UINT64_MAX;
    if (h->stopped || member_stopping(member)) {
        fail(t, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else if (now_us >= t->deadline_us || guard_unwanted(t->outer)) {
        fail(t, ERR_MOVING, t->delay[0] ? t->delay : SHARD_MOVING);
    } else if ((t->plan.here && !escapes) ||
               (t->plan.to_leader ? !leader || leader->id == member_id(member)
                                  : shards_header(h)->shard_revision == 0)) {
        t->target = h->map->self;
        serve_here(t, now_us);
    } else if (t->plan.to_leader || (t->plan.here && escapes)) {
        send_to_leader(t, now_us);
    } else if (shards_header(h)->detached) {
        fail(t, ERR_REMOVED, SHARD_IS_DETACHED);
    } else if (h->map->revision == 0) {
        try_later(t);
    } else {
        attempt_by_key(t, now_us);
    }
}

static void look_at(struct trip *t, uint64_t now_us)
{
    if (t->outer->responder->gone(t->outer) || member_stopping(t->shards->server->member)) {
        t->due_us = UINT64_MAX;
        link_shorten(&t->post, now_us);
    } else {
        schedule(t, now_us + LOOK_US);
    }
}

/* Cuts off a page that arrives too slowly, so that a smaller one is requested. The client hears
 * nothing while its page crosses the link between the shards, so the page must fit into its
 * timeout. */
static void shrink_page(struct trip *t, uint64_t now_us)
{
    struct shard_peer *peer = t->plan.to_leader ? nullptr : shards_peer(t->shards, t->target);
    const size_t received = link_received(&t->post);
    t->due_us = UINT64_MAX;
    if (!peer || received == 0)
        return;
    peer->page_bytes = received / 2 > PAGE_MIN_BYTES ? received / 2 : PAGE_MIN_BYTES;
    t->page_cut = true;
    link_shorten(&t->post, now_us);
}

/* An attempt ends only its own trip, and new ones are appended. */
void trips_run(void *shards)
{
    struct shards *h = shards;
    uint64_t now_us = clock_now_us();
    h->trip_us = UINT64_MAX;
    for (struct trip *t = TAILQ_FIRST(&h->trips), *next; t; t = next) {
        next = TAILQ_NEXT(t, link);
        if (t->due_us > now_us)
            schedule(t, t->due_us);
        else if (!t->post.pending)
            attempt(t, now_us);
        else
            (t->page_due_us != 0 ? shrink_page : look_at)(t, now_us);
    }
}

void trip_begin(struct shards *h, struct api_call *outer, const struct api_request *q,
                const struct trip_plan *plan, trip_ended *ended, void *argument)
{
    struct trip *t = mem_alloc(sizeof(*t) + plan->key.len);
    uint64_t deadline_us = trip_deadline_us(&outer->request);
    *t = (struct trip){.shards = h,
                       .outer = outer,
                       .request = *q,
                       .plan = *plan,
                       .ended = ended,
                       .argument = argument,
                       .deadline_us = plan->until_us > 0 && plan->until_us < deadline_us
                                          ? plan->until_us
                                          : deadline_us,
                       .pause_us = PAUSE_MIN_US};
    if (plan->key.len > 0)
        t->plan.key.data = memcpy(t->key, plan->key.data, plan->key.len);
    TAILQ_INSERT_TAIL(&h->trips, t, link);
    h->trip_count++;
    schedule(t, plan->after_us);
}

void trips_hurry(struct shards *h)
{
    for (struct trip *t = TAILQ_FIRST(&h->trips); t; t = TAILQ_NEXT(t, link))
        if (t->due_us != UINT64_MAX && !t->post.pending)
            schedule(t, 0);
}

/* A trip that ends may begin the next one of its walk, which then fails too. */
void trips_stop(struct shards *h)
{
    h->stopped = true;
    link_close(&h->link);
    for (struct trip *t = TAILQ_FIRST(&h->trips), *next; t; t = next) {
        bool waits = t->due_us != UINT64_MAX;
        if (waits)
            attempt(t, 0);
        next = waits ? TAILQ_FIRST(&h->trips) : TAILQ_NEXT(t, link);
    }
}

/*
 * Sends a call that has a key to the shard that owns it. The client learns the owners only from refusals
 * with wrong_shard, so a store of one cluster costs it nothing. What it has learnt is a hint, because
 * the owner checks each request.
 */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/client/hints.h"
#include "lib/client/retry_internal.h"
#include "lib/json/api_shards.h"
#include "lib/json/client_replies.h"
#include "lib/net/url.h"

enum {
    /* How long the given endpoints forward the calls for an owner that the client could not reach. */
    RELAY_US = 10 * 1000 * 1000,
    URLS_MAX = 16 * SHARD_CLUSTERS_MAX,
};

/* Owners and URLs last as long as the client. */
struct client_shards {
    size_t owner_count, url_count;
    struct owner *owners[SHARD_CLUSTERS_MAX];
    char *urls[URLS_MAX];
    struct hints hints; /* an owner of NULL is the cluster of the client's endpoints */
};

void client_shards_free(struct client_shards *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < s->owner_count; i++)
        mem_free(s->owners[i]);
    for (size_t i = 0; i < s->url_count; i++)
        mem_free(s->urls[i]);
    mem_free(s);
}

/* ---- owners ---- */

/* The next refusal then tells the owner's present URLs, or its successor. */
static void forget_lost_owners(struct client_shards *s)
{
    for (size_t k = 0; k < s->owner_count; k++) {
        struct owner *o = s->owners[k];
        if (o->lost_us == 0 || clock_now_us() - o->lost_us < RELAY_US)
            continue;
        o->lost_us = 0;
        hints_forget(&s->hints, o);
    }
}

/* Returns the stored copy of a URL, which is added if it is new, or NULL if there are too many. */
static char *keep_url(struct client_shards *s, const char *url)
{
    for (size_t i = 0; i < s->url_count; i++)
        if (strcmp(s->urls[i], url) == 0)
            return s->urls[i];
    return s->url_count < URLS_MAX ? s->urls[s->url_count++] = mem_strdup(url) : nullptr;
}

static bool requires_tls(const struct client *c)
{
    for (size_t i = 0; i < c->endpoint_count; i++)
        if (url_is_tls(c->endpoints[i].url))
            return true;
    return false;
}

/* Sets the owner's endpoints to the usable ones among `urls`, which is overwritten. */
static void set_endpoints(const struct client *c, struct owner *o, char *urls)
{
    char *rest = nullptr;
    o->endpoint_count = 0;
    for (const char *url = strtok_r(urls, ",", &rest); url && o->endpoint_count < LIMIT_ENDPOINTS;
         url = strtok_r(nullptr, ",", &rest)) {
        bool usable = url_valid(url, nullptr) && (url_is_tls(url) || !requires_tls(c)) &&
                      !credentials_would_leak(&c->credentials, url);
        char *kept = usable ? keep_url(c->shards, url) : nullptr;
        if (kept)
            o->endpoints[o->endpoint_count++] = (struct endpoint){.url = kept};
    }
    o->at = o->at < o->endpoint_count ? o->at : 0;
}

/* Returns the owner with that id, which is added if it is new, or NULL if there are too many. */
static struct owner *owner_of(struct client_shards *s, const char id[HEX128_BYTES])
{
    for (size_t i = 0; i < s->owner_count; i++)
        if (strcmp(s->owners[i]->cluster, id) == 0)
            return s->owners[i];
    if (s->owner_count == SHARD_CLUSTERS_MAX)
        return nullptr;
    struct owner *o = s->owners[s->owner_count++] = mem_zalloc(sizeof(*o));
    memcpy(o->cluster, id, sizeof(o->cluster));
    o->session.broken = true;
    return o;
}

/* ---- one call ---- */

/* No border is longer than this part of the key, so the rest cannot matter. */
void routing_key_set(struct shard_border *out, struct slice key)
{
    shard_border_set(out,
                     slice_of(key.data, key.len < sizeof(out->data) ? key.len : sizeof(out->data)));
}

/* A fence belongs to the same shard as its write. */
static bool is_fenced(const struct retry *t)
{
    return call_is_fenced(t->call) && t->c->fences.len > 0;
}

static void find_key(struct retry *t)
{
    const struct call *call = t->call;
    struct buf first = {};
    if (call->key.data || call->home.data)
        routing_key_set(&t->key, call->key.data ? call->key : call->home);
    else if (is_fenced(t))
        t->key = t->c->fence_key;
    else if (request_first_key(call->body, &first))
        routing_key_set(&t->key, slice_of(first.data, first.len));
    buf_release(&first);
}

/* The owner has the sessions of its predecessors, so a write that may have been applied stays in its own.
 * Its RaftKV-Since must not be ahead of the owner's versions, which the epoch never is. */
static void change_session(struct retry *t, struct client_session *next, kv_version epoch)
{
    uint64_t reached = next->seen > epoch ? next->seen : epoch;
    if (!t->direct)
        next->seen = reached; /* the owner cannot be asked for its version */
    if (!call_has_session(t->call))
        return;
    if (t->maybe_applied || t->call->resumes) {
        t->since = t->since < reached ? t->since : reached;
    } else if (t->session != next || (next->seq == 1 && t->since == 0)) {
        if (t->session)
            t->session->broken = true;
        retry_take_session(t, next);
    }
}

/* Returns whether the next attempt takes another way than the last. */
static bool aim(struct retry *t)
{
    const struct hint *h = hints_find(&t->c->shards->hints, shard_key(&t->key));
    struct owner *o = h ? h->owner : nullptr, *former = t->owner;
    bool was_direct = t->direct;
    t->direct = !o || (o->lost_us == 0 && o->endpoint_count > 0);
    t->owner = t->direct ? o : nullptr;
    change_session(t, o ? &o->session : &t->c->session, h ? h->epoch : 0);
    if (t->owner == former && t->direct == was_direct)
        return false;
    t->unanswered = t->tls_failures = t->turns = 0;
    t->backoff_ms = LIMIT_CLIENT_BACKOFF_MIN_MS;
    return true;
}

void retry_aim(struct retry *t)
{
    const struct call *call = t->call;
    t->has_key = t->c->protocol == CLIENT_HTTP && !call->pinned &&
                 (call->key.data || call->home.data || call->keys_in_body || is_fenced(t));
    t->direct = t->has_key;
    if (!t->direct || !t->c->shards)
        return;
    forget_lost_owners(t->c->shards);
    find_key(t);
    aim(t);
}

/* Returns whether the refusal says something new. If it does not, its sender lags behind the client. */
static bool learn(struct retry *t)
{
    struct client *c = t->c;
    struct api_move_storage told;
    struct api_owner named;
    char id[HEX128_BYTES];
    if (!api_error_owner_decode(reply_body(t->reply), &named, &told))
        return false;
    if (!c->shards) {
        c->shards = mem_zalloc(sizeof(*c->shards));
        find_key(t);
    }
    struct hint fresh = {.start = told.start, .end = told.end, .epoch = named.epoch};
    if (!hint_has(&fresh, shard_key(&t->key)))
        t->key = told.start; /* the node has judged the request by another of its keys */
    const struct hint *known = hints_find(&c->shards->hints, shard_key(&t->key));
    if (!t->owner)
        memcpy(t->referrer, t->reply->cluster, sizeof(t->referrer));
    if (known && known->epoch >= fresh.epoch)
        return known->owner != t->owner;
    hex128(named.cluster, id);
    if (strcmp(id, c->cluster) != 0 && strcmp(id, t->referrer) != 0) {
        fresh.owner = owner_of(c->shards, id);
        if (!fresh.owner)
            return false;
        set_endpoints(c, fresh.owner, told.urls);
    }
    hints_add(&c->shards->hints, &fresh);
    return true;
}

/* The client has not reached the owner in a round, or it has never done so and has waited for an address. */
static bool owner_is_lost(const struct retry *t)
{
    return t->unanswered >= retry_node_count(t) ||
           (t->unanswered > 0 && !t->owner->reached &&
            clock_now_us() - t->start_us >= (uint64_t)t->c->timeout_ms * 1000 / 10);
}

bool retry_reroute(struct retry *t)
{
    bool refused = t->direct && t->verdict.answered && t->verdict.code == ERR_WRONG_SHARD;
    if (refused && learn(t))
        return aim(t);
    bool stuck = refused && t->backoff_ms == LIMIT_CLIENT_BACKOFF_MAX_MS;
    if (t->owner && (stuck || owner_is_lost(t))) {
        t->owner->lost_us = clock_now_us();
        return aim(t);
    }
    t->direct &= !stuck;
    return stuck;
}

void retry_end_round(struct retry *t)
{
    const struct client_shards *s = t->c->shards;
    if (!s || !t->has_key || t->direct || t->unanswered < retry_node_count(t))
        return;
    const struct hint *h = hints_find(&s->hints, shard_key(&t->key));
    struct owner *o = h ? h->owner : nullptr;
    if (o) {
        uint32_t backoff_ms = t->backoff_ms;
        o->lost_us = 0;
        aim(t);
        t->backoff_ms = backoff_ms;
    }
}

/*
 * Sends each request to the shard that owns its key. Each thread learns the owners from refusals with
 * wrong_shard. A request that cannot go directly is sent to the targets, which forward it.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/bench/bench_internal.h"
#include "lib/client/hints.h"
#include "lib/json/api_shards.h"
#include "lib/net/url.h"

enum { RELAY_US = 10 * 1000 * 1000 }; /* how long an owner that cannot be reached is avoided */

struct bench_owner {
    char cluster[HEX128_BYTES];
    char urls[RAFT_MEMBERS_MAX][LIMIT_URL_BYTES + 1];
    unsigned url_count;
    unsigned turn;     /* shifts the clients' choice of a URL */
    unsigned failures; /* consecutive URLs at which it was not reached */
    uint64_t lost_us;  /* when all of them had failed; 0 if they have not */
};

struct bench_shards {
    unsigned owner_count;
    struct bench_owner *owners[SHARD_CLUSTERS_MAX];
    struct hints hints; /* an owner of NULL is the cluster of the targets */
};

void bench_shards_free(struct bench_shards *s)
{
    for (unsigned i = 0; s && i < s->owner_count; i++)
        mem_free(s->owners[i]);
    mem_free(s);
}

static const struct hint *hint_for(const struct bench_client *c)
{
    return hints_find(&c->worker->shards->hints, slice_of(c->key.data, c->key.len));
}

void bench_shards_aim(struct bench_client *c, struct channel_request *request)
{
    struct bench_shards *s = c->worker->shards;
    const struct hint *h = s && !c->relayed ? hint_for(c) : nullptr;
    struct bench_owner *o = h ? h->owner : nullptr;
    c->owner = nullptr;
    if (o && o->lost_us > 0 && clock_now_us() - o->lost_us >= RELAY_US) {
        hints_forget(&s->hints, o); /* the next refusal tells its present URLs */
    } else if (o && o->lost_us > 0) {
        c->relayed = true;
    } else if (o) {
        unsigned spread = c->worker->phase->targets->leader_only ? 0 : c->number;
        c->owner = o;
        c->owner_turn = o->turn;
        request->node = o->urls[(spread + o->turn) % o->url_count];
        request->cluster = o->cluster;
    }
    request->relayed = c->relayed;
}

/* ---- replies ---- */

static bool requires_tls(const struct targets *t)
{
    for (unsigned i = 0; i < t->count; i++)
        if (url_is_tls(t->list[i].url))
            return true;
    return false;
}

/* Records the URLs of the shard `id`, and returns its entry, or NULL if there are too many shards.
 * `urls` is overwritten. */
static struct bench_owner *take_owner(struct worker *w, const char id[HEX128_BYTES], char *urls)
{
    struct bench_shards *s = w->shards;
    unsigned at = 0;
    char *rest = nullptr;
    while (at < s->owner_count && strcmp(s->owners[at]->cluster, id) != 0)
        at++;
    if (at == SHARD_CLUSTERS_MAX)
        return nullptr;
    if (at == s->owner_count) {
        s->owners[s->owner_count++] = mem_alloc(sizeof(struct bench_owner));
        channel_set_clusters(w->channel, s->owner_count + 1);
    }
    struct bench_owner *o = memset(s->owners[at], 0, sizeof(*o));
    memcpy(o->cluster, id, sizeof(o->cluster));
    for (const char *url = strtok_r(urls, ",", &rest); url && o->url_count < RAFT_MEMBERS_MAX;
         url = strtok_r(nullptr, ",", &rest))
        if (url_valid(url, nullptr) && (url_is_tls(url) || !requires_tls(w->phase->targets)) &&
            !credentials_would_leak(&credentials_usual, url))
            snprintf(o->urls[o->url_count++], sizeof(o->urls[0]), "%s", url);
    o->lost_us = o->url_count > 0 ? 0 : clock_now_us();
    return o;
}

/* Returns whether the thread now knows another owner of the key than the one that has refused. */
static bool learn(struct bench_client *c, struct slice refusal)
{
    struct worker *w = c->worker;
    struct api_move_storage told;
    struct api_owner named;
    char id[HEX128_BYTES];
    if (!api_error_owner_decode(refusal, &named, &told))
        return false;
    if (!w->shards)
        w->shards = mem_zalloc(sizeof(*w->shards));
    struct hint fresh = {.start = told.start, .end = told.end, .epoch = named.epoch};
    const struct hint *known = hint_for(c);
    if (!hint_has(&fresh, slice_of(c->key.data, c->key.len)))
        return false;
    if (known && known->epoch >= fresh.epoch)
        return known->owner != c->owner;
    hex128(named.cluster, id);
    if (strcmp(id, w->phase->targets->cluster) != 0) {
        fresh.owner = take_owner(w, id, told.urls);
        if (!fresh.owner)
            return false;
    }
    hints_add(&w->shards->hints, &fresh);
    return true;
}

/* The first client that fails at a URL, or finds no leader there, moves all clients to the next. */
static void judge_url(const struct bench_client *c, const struct channel_reply *reply, bool reached,
                      bool failed)
{
    struct bench_owner *o = c->owner;
    bool seeks = c->worker->phase->targets->leader_only && strcmp(reply->node, reply->leader) != 0;
    if (c->owner_turn != o->turn)
        return;
    o->turn += failed || seeks;
    o->failures = reached ? 0 : o->failures + 1;
    if (o->failures >= o->url_count)
        o->lost_us = clock_now_us();
}

bool bench_shards_follow(struct bench_client *c, const struct channel_reply *reply,
                         const struct bench_stats_end *end)
{
    bool refused = end->code == ERR_WRONG_SHARD;
    bool missed = c->owner && (!reply->sent || end->code == ERR_WRONG_CLUSTER);
    if (c->owner)
        judge_url(c, reply, reply->from_node && !missed, end->code != 0 && !refused);
    bool again = (refused || missed) && !end->unknown && !c->relayed;
    c->relayed = again && !(refused && learn(c, reply->body));
    if (again)
        bench_client_send(c, c->step);
    return again;
}

/*
 * The messages between the leaders of shards. Each leader sends its side to every cluster in its map, and gets
 * theirs in return. Only a reply has a page or a catalog, so a cluster that hears of news asks for them.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_disable.h"
#include "lib/member/states.h"
#include "lib/net/transfer.h"
#include "lib/server/shard/shard_internal.h"

enum {
    /* The time between two messages to a cluster. A target that is behind does not pause. */
    PAUSE_US = 2000000,
    PAUSE_MOVE_US = 100000,
    PAUSE_FAILED_US = 100000,
    WARN_AGAIN_US = 10000000,
    UNEXPECTED_US = 30000000, /* an operator has this long to tell the target of a move */
};

/* One message of another cluster, and this cluster's side. A read may outlive its call, so it has copies. */
struct exchange {
    struct api_call call; /* must be the first field; used only when this node asks */
    struct shard_peer *peer;
    struct side_copy mine;
    struct shard_map *their_map;
    struct shard_message theirs, reply;
    struct shard_failure failure; /* why this source cannot continue its move */
    struct shard_page_limits limits;
    uint64_t asked_us;
    struct link_call link_call;
    char url[LIMIT_URL_BYTES + 1];   /* of the member that is asked */
    char own_urls[SHARD_URLS_BYTES]; /* used only when this node answers */
};

static struct exchange *exchange_new(void)
{
    struct exchange *x = mem_zalloc(sizeof(*x));
    x->mine.map = shard_map_new();
    x->their_map = shard_map_new();
    return x;
}

static void exchange_free(void *exchange)
{
    struct exchange *x = exchange;
    mem_free(x->mine.map);
    mem_free(x->their_map);
    mem_free(x);
}

static bool is_partner(const struct shard_map *map, struct digest cluster)
{
    return map->move.state != MOVE_IDLE && map->move.state != MOVE_PURGING &&
           digest_equal(map->move.partner, cluster);
}

static bool is_same_store(const struct shard_map *mine, const struct shard_message *theirs)
{
    const struct shard_map *map = theirs->side.map;
    return mine->revision > 0 && map->revision > 0 && !mine->detached && !map->detached &&
           digest_equal(mine->store, map->store) && digest_equal(map->self, theirs->cluster);
}

/* ---- what another cluster says ---- */

/* A target that has got no page since the last seal was given up would miss the next one too. */
static bool may_seal(const struct shard_watch *w, uint64_t now_us)
{
    return now_us >= w->seal_us && w->pages > w->thawed_pages;
}

/* Returns whether it has proposed a step. */
static bool follow_partner(struct shards *h, struct exchange *x)
{
    const struct shard_side *mine = &x->mine.side, *theirs = &x->theirs.side;
    struct shard_step step = shard_next(mine, theirs);
    enum move_outcome *failure = &x->failure.outcome;
    bool offers = mine->map->move.state == MOVE_OFFERED || mine->map->move.state == MOVE_SEALED;
    bool feeds = shard_feeds(mine, theirs);
    uint64_t now_us = clock_now_us();
    /* A late request may have a position that the target has left long ago. */
    if (feeds && x->theirs.position.pages < h->watch.pages)
        return false;
    if (feeds) {
        h->watch.pages = x->theirs.position.pages;
        h->watch.since_us = now_us;
        *failure = *failure != MOVE_OPEN ? *failure : x->theirs.failure;
    } else if (offers && now_us > h->watch.since_us + UNEXPECTED_US) {
        *failure = MOVE_UNEXPECTED;
    }
    if (*failure != MOVE_OPEN)
        step = shard_failure_step(&mine->map->move, &x->failure);
    if (step.kind == SHARD_NO_STEP || (step.kind == SHARD_SEAL && !may_seal(&h->watch, now_us)))
        return x->peer && shards_reclaim(h, mine->map, theirs->map); /* only upon a reply */
    shards_step(h, &step, nullptr, nullptr);
    return true;
}

/* Proposes what the other shard's map adds to this one's. A step carries only the hints that it
 * needs to, so the merge is tried on the copy first. */
static void learn(struct shards *h, struct exchange *x)
{
    struct buf encoded;
    if (shard_map_learn(x->mine.map, x->their_map)) {
        buf_init(&encoded, SHARD_MAP_BYTES_MAX);
        shard_map_append(&encoded, x->their_map);
        shards_step(h,
                    &(struct shard_step){SHARD_LEARN, .data = slice_of(encoded.data, encoded.len)},
                    nullptr, nullptr);
        buf_release(&encoded);
    }
}

static void hear(struct shards *h, struct exchange *x)
{
    const struct shard_side *mine = &x->mine.side, *theirs = &x->theirs.side;
    struct shard_peer *peer = shards_peer(h, x->theirs.cluster);
    if (h->term == 0 || !x->theirs.leads || mine->map->revision == 0 || mine->map->detached)
        return;
    if (shard_feeds(mine, theirs) && x->theirs.position.pages > 0)
        replica_standby_has(member_replica(h->server->member),
                            shard_position_version(&x->theirs.position));
    if (peer && is_same_store(mine->map, &x->theirs) && theirs->catalog > peer->catalog) {
        peer->catalog = theirs->catalog;
        peer->ask_us = theirs->catalog > mine->catalog ? 0 : peer->ask_us;
    }
    shards_wake(h, 0);
    if (h->steps > 0 || mine->map->revision < shards_header(h)->shard_revision)
        return;
    if (!(is_partner(mine->map, x->theirs.cluster) && follow_partner(h, x)) &&
        is_same_store(mine->map, &x->theirs))
        learn(h, x);
}

/* ---- answering ---- */

static int append_data(struct exchange *x, struct state *state, struct buf *out, struct err *err)
{
    if (x->reply.kind == SHARD_CATALOG)
        return state_shard_catalog(
            state, x->theirs.wants_whole_catalog ? 0 : x->theirs.side.catalog, out, err);
    return state_shard_export(state, &x->theirs.position, &x->limits, out, &x->failure, err);
}

/* Returns false, and appends nothing, unless the caller belongs to a store that has ended in this cluster. */
static bool append_final_map(struct exchange *x, const struct state *state, struct buf *out)
{
    struct shard_map *map = shard_map_new();
    const bool has_ended = x->their_map->revision > 0 &&
                           shard_final_map(state_header(state), x->mine.map, x->reply.cluster,
                                           slice_str(x->own_urls), x->their_map->store, map);
    struct shard_message reply = x->reply;
    reply.side = (struct shard_side){map, x->mine.side.version, .catalog = x->theirs.side.catalog};
    if (has_ended)
        shard_message_append(out, &reply);
    mem_free(map);
    return has_ended;
}

/* The data is the end of the message, so it is made in place. The target of a move gets a page after each catalog,
 * so that frequent logins do not hold the move up. */
static int evaluate(struct kv_read *r, struct state *state, struct err *err)
{
    struct exchange *x = r->query;
    const struct shard_side *mine = &x->mine.side, *theirs = &x->theirs.side;
    int code = side_copy_read(&x->mine, state, err);
    if (code != 0 || append_final_map(x, state, &r->body))
        return code;
    bool lags = is_same_store(mine->map, &x->theirs) && theirs->catalog < mine->catalog;
    bool feeds = shard_feeds(mine, theirs) && !(lags && x->theirs.kind != SHARD_CATALOG);
    x->reply.side = *mine;
    x->reply.position = x->mine.position;
    x->failure.outcome = MOVE_OPEN;
    x->reply.kind = feeds ? SHARD_IMPORT : lags ? SHARD_CATALOG : SHARD_NO_STEP;
    shard_message_append(&r->body, &x->reply);
    return x->reply.kind != SHARD_NO_STEP ? append_data(x, state, &r->body, err) : 0;
}

static void respond(struct kv_read *r, struct api_response *response)
{
    struct exchange *x = r->query;
    struct shards *h = r->request.server->shards;
    const struct shard_move *move = &x->their_map->move;
    struct shard_peer *peer = shards_peer(h, x->theirs.cluster);
    shards_take_map(h, x->mine.map);
    /* The source has sealed, so the target fetches the last page at once. */
    if (peer && x->their_map->revision > 0 && shard_feeds(&x->theirs.side, &x->mine.side) &&
        move->state == MOVE_SEALED && x->mine.side.sealed != move->sealed)
        peer->ask_us = 0;
    hear(h, x);
    response->page = &r->body;
}

/* The read is linearizable, because the target may have pages from a later state than a former leader's. */
void shard_exchange_serve(struct server *s, struct api_call *call)
{
    static const struct read_kind kind = {evaluate, respond, exchange_free, .any_role = true};
    const struct member_address *leader = member_leader(s->member);
    struct exchange *x = exchange_new();
    struct buf body;
    x->limits = shard_page_limits_default;
    x->limits.with_gaps = format_has(call->request.partner_format, FEATURE_GAPS);
    x->reply = (struct shard_message){.cluster = member_cluster(s->member),
                                      .leads = leader && leader->id == member_id(s->member)};
    if (!shard_message_decode(call->request.value, &x->theirs, x->their_map) ||
        x->theirs.data.len > 0) {
        api_refuse(call, ERR_BAD_REQUEST, "the body is not a request of a shard");
    } else if (x->reply.leads) {
        char space[MIRROR_URLS_BYTES];
        const struct slice urls = shards_own_urls(s->shards, space);
        memcpy(x->own_urls, urls.data, urls.len);
        call->request.read.consistency = API_LINEARIZABLE;
        kv_read_submit(s, call, &kind, x);
        return;
    } else {
        x->reply.leader = slice_str(leader ? leader->url : "");
        buf_init(&body, SHARD_MESSAGE_BYTES_MAX);
        shard_message_append(&body, &x->reply);
        api_finish(call, &(struct api_response){.page = &body});
        buf_release(&body);
    }
    exchange_free(x);
}

/* ---- asking ---- */

static void note_trouble(struct shard_peer *p, const char *what, const char *why)
{
    struct shards *h = p->shards;
    char cluster[HEX128_BYTES], quoted[2 * ERR_TEXT_BYTES];
    if (is_partner(h->map, p->id))
        snprintf(h->watch.trouble, sizeof(h->watch.trouble), "%s: %.240s", what, why);
    if (!shards_lack_users(h->server) || clock_now_us() < p->warn_us)
        return;
    p->warn_us = clock_now_us() + WARN_AGAIN_US;
    log_warn("shard lacks users", "cluster=%s what=%s", hex128(p->id, cluster),
             log_quote(why, quoted, sizeof(quoted)));
}

/* A cluster that has retired stays in the map for the sake of its history. */
static bool is_awaited(const struct shard_map *map, struct digest cluster)
{
    return is_partner(map, cluster) || shard_is_owner(map, cluster);
}

static void failed(const struct exchange *x, const char *why)
{
    struct shard_peer *p = x->peer;
    note_trouble(p, x->url, why);
    p->claims.silent_us = p->claims.silent_us > 0 ? p->claims.silent_us : clock_now_us();
    link_give_up(&p->choice, x->url);
    p->ask_us = clock_now_us() + (is_awaited(p->shards->map, p->id) ? PAUSE_FAILED_US : PAUSE_US);
}

/* The peer counts as being asked until its data has been stored. */
static void stored(struct shards *h, enum shard_refusal refusal, const struct api_error *e,
                   void *peer)
{
    struct shard_peer *p = peer;
    p->asking = false;
    if (p->got == SHARD_CATALOG && !e)
        h->wants_whole_catalog = refusal == SHARD_BAD_DATA;
    if (refusal == SHARD_LEASE_TAKEN)
        h->watch.failure = MOVE_LEASE_TAKEN;
    if (e || refusal == SHARD_BAD_DATA)
        note_trouble(p, "the data could not be stored",
                     e ? e->message : shard_refusal_texts[refusal]);
    /* A catalog may have to wait until indexes have been dropped. */
    if (e || refusal == SHARD_BAD_DATA ||
        (p->got == SHARD_CATALOG &&
         shards_header(h)->catalog_version < shards_header(h)->catalog_users_version))
        p->ask_us = clock_now_us() + PAUSE_FAILED_US;
}

/* A target whose copy is current keeps up at leisure until the source has sealed. */
static void take_data(struct exchange *x)
{
    struct shard_peer *p = x->peer;
    const struct shard_message *m = &x->theirs;
    const struct shard_position *at = &x->mine.position;
    bool waits =
        m->kind == SHARD_IMPORT && at->current &&
        (m->side.map->move.state == MOVE_OFFERED || at->sealed == m->side.map->move.sealed);
    bool late = m->kind == SHARD_IMPORT &&
                !shard_feeds(&m->side, &(struct shard_side){.map = p->shards->map});
    p->got = m->kind;
    if (m->data.len == 0 || late || (waits && m->side.map->move.state == MOVE_SEALED))
        return;
    if (!waits)
        p->ask_us = 0;
    p->asking = true;
    shards_step(p->shards,
                &(struct shard_step){m->kind, .id = x->mine.map->move.id, .partner = p->id,
                                     .data = m->data},
                stored, p);
}

static void take_reply(struct exchange *x, struct slice body)
{
    struct shard_peer *p = x->peer;
    const struct shard_message *m = &x->theirs;
    if (!shard_message_decode(body, &x->theirs, x->their_map)) {
        failed(x, "the reply is not a message of a shard");
    } else if (!digest_equal(m->cluster, p->id)) {
        failed(x, "the node there belongs to another cluster");
    } else if (m->leads) {
        if (is_partner(p->shards->map, p->id))
            p->shards->watch.trouble[0] = '\0';
        p->choice.redirected = false;
        p->slow_pages &= clock_now_us() - x->asked_us > TRANSFER_SILENCE_MS * 1000 / 2;
        shards_note_claims(p, x->mine.map, x->their_map, x->asked_us);
        hear(p->shards, x);
        take_data(x);
    } else if (!link_redirect(&p->choice, m->leader)) {
        failed(x, "the node there is not the leader of its cluster");
    } else {
        p->ask_us = 0;
    }
}

/* Only a page or a catalog can take long to read. */
static bool expects_data(const struct exchange *x)
{
    const struct shard_map *map = x->mine.map;
    return (map->move.state == MOVE_INCOMING && is_partner(map, x->peer->id)) ||
           x->peer->catalog > x->mine.side.catalog;
}

static void answered(void *exchange, const struct link_reply *reply)
{
    struct exchange *x = exchange;
    struct shard_peer *p = x->peer;
    struct shards *h = p->shards;
    struct api_error e;
    p->asking = false;
    if (reply->code == ERR_TIMEOUT)
        p->slow_pages = expects_data(x);
    if (h->term > 0 && member_has_replica(h->server->member)) {
        shards_wake(h, 0);
        if (link_served(reply, &e))
            take_reply(x, reply->body);
        else
            failed(x, e.message);
    }
    exchange_free(x);
}

static void keep_side(struct kv_read *r, struct api_response *)
{
    struct exchange *x = (struct exchange *)r->request.call;
    const struct side_copy *read = r->query;
    shard_map_copy(x->mine.map, read->map);
    x->mine.position = read->position;
    x->mine.side = read->side;
    x->mine.side.map = x->mine.map;
}

static void send_side(void *server, struct api_call *call, struct api_response *response)
{
    struct server *s = server;
    struct exchange *x = (struct exchange *)call;
    struct shard_peer *p = x->peer;
    const struct shard_cluster *known =
        response->error ? nullptr : shard_cluster_of(x->mine.map, p->id);
    char cluster[HEX128_BYTES];
    struct buf body;
    if (!known || s->shards->term == 0) {
        p->asking = false;
        shards_wake(s->shards, p->ask_us);
        exchange_free(x);
        return;
    }
    snprintf(x->url, sizeof(x->url), "%s",
             link_choose(&p->choice, slice_str(known->urls), !member_tls_flaw(s->member)));
    buf_init(&body, SHARD_MESSAGE_BYTES_MAX);
    shard_message_append(
        &body, &(struct shard_message){.cluster = member_cluster(s->member),
                                       .leads = true,
                                       .side = x->mine.side,
                                       .position = x->mine.position,
                                       .failure = s->shards->watch.failure,
                                       .wants_whole_catalog = s->shards->wants_whole_catalog,
                                       .kind = x->mine.side.catalog > 0 ? p->got : SHARD_NO_STEP});
    x->asked_us = clock_now_us();
    const struct link_request message = {.method = LINK_POST,
                                         .url = x->url,
                                         .path = "/raft/shard",
                                         .cluster = hex128(p->id, cluster),
                                         .data_format = member_data_format(s->member),
                                         .content_type = LINK_BINARY,
                                         .body_take = &body,
                                         .silence_ms = p->slow_pages ? TRANSFER_DISK_SILENCE_MS
                                                                     : TRANSFER_SILENCE_MS,
                                         .reply_max = SHARD_MESSAGE_BYTES_MAX,
                                         .idempotent = true};
    link_send(member_link(s->member), &x->link_call, &message, answered, x);
}

/* The read is linearizable, because a new leader may not have applied the pages that its cluster has reported. */
void shards_ask(struct shards *h, uint64_t now_us)
{
    for (uint32_t i = 0; i < h->map->cluster_count; i++) {
        const struct digest id = h->map->clusters[i].id;
        struct shard_peer *p = digest_equal(id, h->map->self) ? nullptr : shards_peer(h, id);
        if (!p || p->asking)
            continue;
        if (now_us >= p->ask_us) {
            struct exchange *x = exchange_new();
            x->call = shards_own_call(h, API_SHARDS, send_side);
            x->peer = p;
            p->asking = true;
            p->ask_us = now_us + (is_partner(h->map, id) ? PAUSE_MOVE_US : PAUSE_US);
            shards_read(h->server, &x->call, API_LINEARIZABLE, keep_side);
            shards_wake(h, 0); /* the replica has already run in this iteration */
        }
        shards_wake(h, p->ask_us);
    }
}

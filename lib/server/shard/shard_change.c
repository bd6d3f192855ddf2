/* GET /shards, and the steps that an operator asks for. */
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/kv/watch/join.h"
#include "lib/net/url.h"
#include "lib/server/shard/shard_internal.h"

#define TLS_ADVICE "all members of both clusters must use TLS with --tls-ca, or none"

/* ---- the status ---- */

static void describe_unsharded(const struct shards *h, struct shard_map *map)
{
    char space[MIRROR_URLS_BYTES];
    const struct slice urls = shards_own_urls(h, space);
    map->store = map->self = member_cluster(h->server->member);
    map->row_count = map->cluster_count = 1;
    map->rows[0] = (struct shard_row){.owner = map->self};
    map->clusters[0] = (struct shard_cluster){.id = map->self};
    memcpy(map->clusters[0].urls, urls.data, urls.len);
}

static void respond(struct kv_read *r, struct api_response *response)
{
    struct shards *h = r->request.server->shards;
    const struct side_copy *read = r->query;
    if (read->map->revision == 0)
        describe_unsharded(h, read->map);
    h->described = (struct api_shards){.map = read->map,
                                       .version = read->side.version,
                                       .catalog = read->side.catalog,
                                       .crossings = read->side.crossings,
                                       .copied = read->position.copied,
                                       .whole = read->position.whole,
                                       .adoption = read->adoption};
    if (h->term > 0 && read->map->move.state != MOVE_IDLE)
        memcpy(h->described.trouble, h->watch.trouble, sizeof(h->described.trouble));
    response->shards = &h->described;
}

void shards_serve(struct server *s, struct api_call *call)
{
    const enum api_consistency asked = call->request.read.consistency;
    if (replica_membership(member_replica(s->member))->configuration.count == 0)
        api_refuse(call, ERR_NO_LEADER, "this new member has not received the cluster's state yet");
    else
        shards_read(s, call, asked == API_CONSISTENCY_DEFAULT ? API_STALE : asked, respond);
}

/* ---- TLS ---- */

/* Returns whether one of the URLs has the other scheme, and copies that one. */
static bool has_other_scheme(struct slice urls, bool tls, char url[LIMIT_URL_BYTES + 1])
{
    for (uint32_t i = 0; i < link_url_count(urls); i++)
        if (url_is_tls(link_url_at(urls, i, url)) != tls)
            return true;
    return false;
}

/* Fails if the two clusters of a move differ in their use of TLS. A cluster with TLS and one
 * without cannot reach each other. One that is on its way to TLS would stop working when it
 * receives the users of its store, because its members would then refuse each other. */
static int judge_tls(const struct server *s, const struct shard_step *step, struct err *err)
{
    bool tls = member_options(s->member)->tls != nullptr;
    const char *flaw = tls ? member_tls_flaw(s->member) : nullptr;
    char url[LIMIT_URL_BYTES + 1];
    if (step->kind != SHARD_OFFER && step->kind != SHARD_EXPECT)
        return 0;
    if (flaw)
        return err_set(err, ERR_CONFLICT, "%s %s; " TLS_ADVICE, s->site->name, flaw);
    if (has_other_scheme(step->urls, tls, url) || has_other_scheme(step->own_urls, tls, url))
        return err_set(err, ERR_CONFLICT,
                       "%s %s TLS, but a member's address is %.255s; " TLS_ADVICE, s->site->name,
                       tls ? "uses" : "does not use", url);
    return 0;
}

/* The map also has clusters that have left the store. */
static bool is_other_shard(const struct shard_map *map, struct digest id)
{
    bool takes_part = map->move.state != MOVE_IDLE && digest_equal(id, map->move.partner);
    return (takes_part || shard_is_owner(map, id)) && !digest_equal(id, map->self);
}

int shards_judge_authentication(const struct server *s, struct err *err)
{
    const struct shard_map *map = s->shards->map;
    char url[LIMIT_URL_BYTES + 1];
    for (const struct shard_cluster *c = map->clusters; c < map->clusters + map->cluster_count; c++)
        if (is_other_shard(map, c->id) && has_other_scheme(slice_str(c->urls), true, url))
            return err_set(err, ERR_CONFLICT,
                           "not enabled: a member of another shard has the address %.255s; move "
                           "that shard to TLS first",
                           url);
    return 0;
}

/* ---- changes ---- */

static void describe(void *call, const struct api_response *response, struct digest)
{
    struct api_call *c = call;
    if (response->error)
        api_finish_error(c, &(struct api_error){
                                ERR_TIMEOUT, "the change was made, but its result cannot be read",
                                OUTCOME_UNKNOWN, .retryable = true});
    else
        api_finish(c, &(struct api_response){.shards = response->shards});
}

static void taken(struct shards *h, enum shard_refusal refusal, const struct api_error *e,
                  void *argument)
{
    static const struct api_request status = {.op = API_SHARDS};
    struct api_call *call = argument;
    struct api_error refused;
    if (refusal == SHARD_LATE && call->request.shard_change.kind == SHARD_ADOPT)
        refusal = SHARD_NOT_DETACHED;
    api_error_set(&refused, ERR_CONFLICT, call->refused_outcome, "%s",
                  shard_refusal_texts[refusal]);
    refused.retryable = refusal == SHARD_BUSY || refusal == SHARD_UNFINISHED;
    refused.cause = refusal == SHARD_OUTDATED ? CAUSE_MAP_OUTDATED : CAUSE_NONE;
    if (e || refusal != SHARD_TAKEN)
        api_finish_error(call, e ? e : &refused);
    else
        trip_begin(h, call, &status, &(struct trip_plan){.here = true}, describe, call);
}

static const char *flaw_of(const struct shard_step *step, struct digest named)
{
    if (step->kind == SHARD_ADOPT && !digest_equal(named, step->self))
        return "'cluster' must be the present id of this cluster; see GET /status";
    if (shard_step_valid(step) && (step->kind <= SHARD_CANCEL || step->kind == SHARD_DISABLE))
        return nullptr;
    if (digest_equal(step->self, step->partner))
        return "the source and the target are the same cluster";
    return "'end' must be above 'start', and 'id' must be that of the source's move";
}

static void refuse_for_good(struct api_call *call, const struct err *err)
{
    struct api_error e;
    api_error_from(&e, err, OUTCOME_NOT_APPLIED);
    e.retryable = false;
    api_finish_error(call, &e);
}

/* A shard that serves takes the map of an adoption as hints. It cannot get them from the adopted cluster if it
 * recognizes other shards by the hosts in its own map. */
static void propose(struct shards *h, const struct shard_step *step, struct api_call *call)
{
    const struct shard_step hints = {SHARD_LEARN, .data = step->data, .revision = step->revision,
                                     .stage = step->stage};
    bool learns = step->kind == SHARD_ADOPT && !step->forced && !shards_header(h)->detached;
    shards_step(h, learns ? &hints : step, taken, call);
}

void shard_change_serve(struct server *s, struct api_call *call)
{
    const struct member_address *leader = member_leader(s->member);
    struct shard_step step = call->request.shard_change;
    char space[MIRROR_URLS_BYTES];
    struct err err;
    step.self = member_cluster(s->member);
    step.own_urls = shards_own_urls(s->shards, space);
    const char *flaw = flaw_of(&step, call->request.shard_change.self);
    if (flaw)
        api_refuse(call, ERR_BAD_REQUEST, "%s", flaw);
    else if (judge_tls(s, &step, &err) != 0)
        refuse_for_good(call, &err);
    else if (leader && leader->id != member_id(s->member) && !call->request.caller.shard)
        trip_begin(s->shards, call, &call->request, &(struct trip_plan){.to_leader = true},
                   trip_relay, call);
    else if (step.kind == SHARD_EXPECT && join_judge(shards_header(s->shards), &err) != 0)
        refuse_for_good(call, &err);
    else
        propose(s->shards, &step, call);
}

/* GET /shards, and the steps that an operator asks for. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/server/shard_internal.h"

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
                                       .whole = read->position.whole};
    if (h->term > 0 && read->map->move.state != MOVE_IDLE)
        memcpy(h->described.trouble, h->watch.trouble, sizeof(h->described.trouble));
    response->shards = &h->described;
}

void shards_serve(struct server *s, struct api_call *call)
{
    shards_read(s, call, respond);
}

/* ---- changes ---- */

static void describe(void *call, const struct api_response *response, struct digest owner)
{
    struct api_call *c = call;
    (void)owner;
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
    api_error_set(&refused, ERR_CONFLICT, call->refused_outcome, "%s",
                  shard_refusal_texts[refusal]);
    refused.retryable = refusal == SHARD_BUSY;
    if (e || refusal != SHARD_TAKEN)
        api_finish_error(call, e ? e : &refused);
    else
        trip_begin(h, call, &status, &(struct trip_plan){.here = true}, describe, call);
}

static const char *flaw_of(const struct shard_step *step, struct digest named)
{
    if (step->kind == SHARD_ADOPT && !digest_equal(named, step->self))
        return "'cluster' must be the present id of this cluster; see GET /status";
    if (shard_step_valid(step) && step->kind <= SHARD_CANCEL)
        return NULL;
    if (digest_equal(step->self, step->partner))
        return "the source and the target are the same cluster";
    return "'end' must be above 'start', and 'id' must be that of the source's move";
}

void shard_change_serve(struct server *s, struct api_call *call)
{
    const struct member_address *leader = member_leader(s->member);
    struct shard_step step = call->request.shard_change;
    char space[MIRROR_URLS_BYTES];
    step.self = member_cluster(s->member);
    step.own_urls = shards_own_urls(s->shards, space);
    const char *flaw = flaw_of(&step, call->request.shard_change.self);
    if (flaw)
        api_refuse(call, ERR_BAD_REQUEST, "%s", flaw);
    else if (leader && leader->id != member_id(s->member) && !call->request.caller.shard)
        trip_begin(s->shards, call, &call->request, &(struct trip_plan){.to_leader = true},
                   trip_relay, call);
    else
        shards_step(s->shards, &step, taken, call);
}

/* The node's copy of the map, the proposal of steps, and the work that is due; see shard_internal.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_adopt.h"
#include "lib/net/transfer.h"
#include "lib/server/shard/shard_internal.h"

enum {
    STEP_TIMEOUT_MS = 10000,
    PAUSE_US = 100000,
    SEAL_US = 2000000,      /* a source takes writes again if it could not give in this time */
    RESEAL_US = 5000000,    /* and does not seal again for this long */
    PURGE_PAUSE_US = 10000, /* clients get their turn between two steps of a purge */
};

void shards_wake(struct shards *h, uint64_t at_us)
{
    if (at_us < h->timer_us) {
        h->timer_us = at_us;
        loop_timer_at(h->timer, at_us);
    }
}

const struct state_header *shards_header(const struct shards *h)
{
    static const struct state_header none;
    const struct replica *replica = member_replica(h->server->member);
    return replica ? replica_header(replica) : &none;
}

const struct shard_map *server_shards(const struct server *s)
{
    return s->shards->map;
}

static bool never_gone(const struct api_call *)
{
    return false;
}

struct api_call shards_own_call(struct shards *h, enum api_op op, api_finisher *ended)
{
    static const struct api_responder responder = {.gone = never_gone};
    return (struct api_call){
        .request = {.op = op, .received_us = clock_now_us(), .timeout_ms = STEP_TIMEOUT_MS},
        .responder = &responder,
        .finish = ended,
        .server = h->server};
}

/* ---- other clusters ---- */

/* Returns the record of another shard, or NULL. A place is taken over only once no message to its
 * former cluster is in flight. */
struct shard_peer *shards_peer(struct shards *h, struct digest id)
{
    struct shard_peer *unused = nullptr;
    if (h->map->revision == 0 || !shard_cluster_of(h->map, id))
        return nullptr;
    for (struct shard_peer *p = h->peers; p < h->peers + SHARD_CLUSTERS_MAX; p++) {
        if (digest_equal(p->id, id))
            return p;
        if (!unused && !p->asking && !shard_cluster_of(h->map, p->id))
            unused = p;
    }
    if (unused)
        *unused = (struct shard_peer){.shards = h, .id = id};
    return unused;
}

struct slice shards_own_urls(const struct shards *h, char space[MIRROR_URLS_BYTES])
{
    const struct member *member = h->server->member;
    const struct membership *all = replica_membership(member_replica(member));
    size_t len = 0;
    for (uint32_t i = 0; i < all->configuration.count; i++) {
        const struct member_address *one = member_address_of(member, all->addresses[i].id);
        len += (size_t)snprintf(space + len, MIRROR_URLS_BYTES - len, "%s%s", i > 0 ? "," : "",
                                (one ? one : &all->addresses[i])->url);
    }
    return shard_urls_cut(slice_of(space, len));
}

static void tell_everybody(struct shards *h)
{
    for (struct shard_peer *p = h->peers; p < h->peers + SHARD_CLUSTERS_MAX; p++)
        p->ask_us = 0;
    shards_wake(h, 0);
}

/* ---- the map ---- */

void shards_take_map(struct shards *h, const struct shard_map *map)
{
    const struct shard_move before = h->map->move, *move = &map->move;
    uint64_t now_us = clock_now_us();
    char partner[HEX128_BYTES];
    if (map->revision <= h->map->revision ||
        map->revision <= shards_header(h)->ended_shard_revision)
        return;
    if (map->detached && !h->map->detached)
        log_warn("shard detached", "what=\"%s\"", shard_refusal_texts[SHARD_DETACHED]);
    shard_map_copy(h->map, map);
    member_shards(h->server->member, map);
    for (uint32_t i = 0; i < map->cluster_count; i++)
        link_look_up(slice_str(map->clusters[i].urls));
    trips_hurry(h);
    tell_everybody(h);
    if (move->id != before.id || !digest_equal(move->partner, before.partner))
        h->watch = (struct shard_watch){.since_us = now_us};
    else if (move->state == before.state)
        return;
    h->watch.sealed_us = h->state_us = now_us;
    log_info("move", "id=%" PRIu64 " role=%s state=%s outcome=%s partner=%s", move->id,
             move->gives ? "source" : "target", move_state_names[move->state],
             move_outcome_names[move->outcome], hex128(move->partner, partner));
}

/* The cluster has ceased to be a shard. Requests that are on their way still need the rows of the copy. */
static void drop_map(struct shards *h)
{
    h->term = 0;
    if (h->map->revision == 0 || h->map->revision > shards_header(h)->ended_shard_revision ||
        h->trip_count > 0)
        return;
    log_info("sharding disabled", "revision=%" PRIu64, h->map->revision);
    memset(h->map, 0, sizeof(*h->map));
    member_shards(h->server->member, h->map);
}

int side_copy_read(struct side_copy *copy, struct state *state, struct err *err)
{
    int code = state_shard_side(state, &copy->side, &copy->position, err);
    if (code == 0)
        shard_map_copy(copy->map, copy->side.map);
    copy->side.map = copy->map;
    copy->adoption = shard_adoption_of(state_header(state));
    return code;
}

struct side_read {
    struct side_copy copy; /* must be the first field */
    void (*respond)(struct kv_read *r, struct api_response *response);
};

/* The map is allocated late, because many reads may be waiting. */
static int evaluate_side(struct kv_read *r, struct state *state, struct err *err)
{
    struct side_copy *copy = r->query;
    if (!copy->map)
        copy->map = shard_map_new();
    return side_copy_read(copy, state, err);
}

static void respond_side(struct kv_read *r, struct api_response *response)
{
    const struct side_read *read = r->query;
    shards_take_map(r->request.server->shards, read->copy.map);
    if (read->respond)
        read->respond(r, response);
}

static void release_side(void *read)
{
    mem_free(((struct side_read *)read)->copy.map);
    mem_free(read);
}

void shards_read(struct server *s, struct api_call *call, enum api_consistency consistency,
                 void (*respond)(struct kv_read *r, struct api_response *response))
{
    static const struct read_kind kind = {evaluate_side, respond_side, release_side,
                                          .any_role = true};
    struct side_read *read = mem_zalloc(sizeof(*read));
    read->respond = respond;
    call->request.read = (struct api_read_options){.consistency = consistency};
    kv_read_submit(s, call, &kind, read);
}

static void loaded(void *server, struct api_call *call, struct api_response *response)
{
    struct shards *h = ((struct server *)server)->shards;
    h->loading = false;
    h->load_us = response->error ? clock_now_us() + PAUSE_US : 0;
    mem_free(call);
}

static void load(struct shards *h, uint64_t now_us)
{
    if (h->loading)
        return;
    shards_wake(h, h->load_us);
    if (now_us < h->load_us)
        return;
    const struct api_call call = shards_own_call(h, API_SHARDS, loaded);
    h->loading = true;
    shards_read(h->server, mem_dup(&call, sizeof(call)), API_STALE, nullptr);
}

/* ---- steps ---- */

struct step_call {
    struct api_call call; /* must be the first field */
    shard_step_ended *ended;
    void *argument;
};

static void step_ended(void *server, struct api_call *call, struct api_response *response)
{
    struct shards *h = ((struct server *)server)->shards;
    struct step_call *c = (struct step_call *)call;
    const struct apply_result *result = response->written;
    bool judged = result && (result->status == 0 || result->status == ERR_CONFLICT);
    ASSERT(judged || response->error);
    h->steps--;
    if (!judged)
        h->step_us = clock_now_us() + PAUSE_US;
    if (c->ended)
        c->ended(h, judged ? (enum shard_refusal)result->batch_existed[0] : SHARD_LATE,
                 judged ? nullptr : response->error, c->argument);
    shards_wake(h, 0);
    mem_free(c);
}

/* Returns whether the step may be proposed. Only the steps that change many rows are refused for
 * load or for the disk's reserve. A source must be able to thaw, and a revocation of rights must
 * arrive, whatever the clients do. */
static bool is_admitted(struct replica *replica, const struct shard_step *step,
                        struct command *command, const uint64_t *cost_bytes,
                        struct replica_answer *refusal)
{
    raft_id leader;
    bool routed =
        replica_route_write(replica, command_encoded_bytes(command), command_need(command), true,
                            &leader, refusal) == REPLICA_HERE;
    if (step->kind == SHARD_IMPORT || step->kind == SHARD_PURGE)
        return (routed && replica_admits(replica, command, refusal)) ||
               (cost_bytes && refusal->code == ERR_DISK_FULL &&
                replica_admits_step(replica, command, *cost_bytes, true, refusal));
    return routed || refusal->code == ERR_OVERLOADED || refusal->code == ERR_DISK_FULL;
}

/* `cost_bytes` is NULL unless the step has been measured. */
static void propose(struct shards *h, const struct shard_step *step, const uint64_t *cost_bytes,
                    shard_step_ended *ended, void *argument)
{
    struct step_call *c = mem_alloc(sizeof(*c));
    struct replica_answer refusal;
    struct api_error e;
    struct buf encoded;
    *c = (struct step_call){shards_own_call(h, API_SHARD_CHANGE, step_ended), ended, argument};
    buf_init(&encoded, SHARD_PAGE_BYTES_MAX + 256);
    int code = shard_step_append(&encoded, step);
    c->call.request.timeout_ms += encoded.len / TRANSFER_STORED_BYTES_A_MS;
    struct command command = {.op = COMMAND_SHARD, .shard = slice_of(encoded.data, encoded.len)};
    h->steps++;
    if (code != 0 || command_flaw(&command)) {
        api_error_set(&e, ERR_BAD_REQUEST, OUTCOME_NOT_APPLIED, "the step is not valid");
        api_finish_error(&c->call, &e);
    } else if (is_admitted(member_replica(h->server->member), step, &command, cost_bytes,
                           &refusal)) {
        kv_write_propose(h->server, &c->call, &command);
        shards_wake(h, 0); /* the replica may have already run in this iteration */
    } else {
        error_from_answer(&e, &refusal);
        api_finish_error(&c->call, &e);
    }
    buf_release(&encoded);
}

void shards_step(struct shards *h, const struct shard_step *step, shard_step_ended *ended,
                 void *argument)
{
    propose(h, step, nullptr, ended, argument);
}

/* ---- purging ---- */

static void purged(struct shards *h, enum shard_refusal, const struct api_error *e, void *)
{
    snprintf(h->watch.trouble, sizeof(h->watch.trouble), "%s", e ? e->message : "");
    if (!e)
        h->step_us = clock_now_us() + PURGE_PAUSE_US;
    else if (e->code == ERR_DISK_FULL)
        h->watch.measures_purge = true;
}

static int evaluate_cost(struct kv_read *r, struct state *state, struct err *err)
{
    return state_purge_cost(state, r->query, err);
}

static void respond_cost(struct kv_read *r, struct api_response *)
{
    struct shards *h = r->request.server->shards;
    if (!h->stopped && h->map->move.state == MOVE_PURGING)
        propose(h, &(struct shard_step){.kind = SHARD_PURGE}, r->query, purged, nullptr);
}

static void measured(void *server, struct api_call *call, struct api_response *response)
{
    struct shards *h = ((struct server *)server)->shards;
    h->steps--;
    if (response->error)
        h->step_us = clock_now_us() + PAUSE_US;
    shards_wake(h, 0);
    mem_free(call);
}

/* Proposes the next step of a purge. Once the worst case of a step has not fitted on the disk, each
 * step is measured first. */
static void purge(struct shards *h)
{
    static const struct read_kind kind = {evaluate_cost, respond_cost, mem_free, .any_role = true};
    if (!h->watch.measures_purge) {
        shards_step(h, &(struct shard_step){.kind = SHARD_PURGE}, purged, nullptr);
        return;
    }
    struct api_call call = shards_own_call(h, API_SHARDS, measured);
    call.request.read.consistency = API_STALE;
    h->steps++;
    kv_read_submit(h->server, mem_dup(&call, sizeof(call)), &kind, mem_zalloc(sizeof(uint64_t)));
    shards_wake(h, 0); /* the replica has already run in this iteration */
}

/* ---- each loop iteration ---- */

/* Writes this cluster's addresses into the map if they have changed. The map must have this
 * cluster's addresses even while no other shard answers, because an adoption copies them. */
static void record_addresses(struct shards *h, uint64_t now_us)
{
    char space[MIRROR_URLS_BYTES];
    const struct slice urls = shards_own_urls(h, space);
    if (h->steps > 0 ||
        slice_compare(urls, slice_str(shard_cluster_of(h->map, h->map->self)->urls)) == 0)
        return;
    if (now_us < h->step_us)
        shards_wake(h, h->step_us);
    else
        shards_step(h, &(struct shard_step){SHARD_ADDRESS, .own_urls = urls}, nullptr, nullptr);
}

/* Takes the steps of a move that need no message from another cluster. */
static void take_own_step(struct shards *h, uint64_t now_us)
{
    const struct shard_move *move = &h->map->move;
    uint64_t due_us = move->state == MOVE_SEALED ? h->watch.sealed_us + SEAL_US : 0;
    if (h->steps > 0 || (move->state != MOVE_SEALED && move->state != MOVE_PURGING))
        return;
    due_us = due_us > h->step_us ? due_us : h->step_us;
    if (now_us < due_us) {
        shards_wake(h, due_us);
    } else if (move->state == MOVE_PURGING) {
        purge(h);
    } else {
        h->watch.seal_us = now_us + RESEAL_US;
        h->watch.thawed_pages = h->watch.pages;
        shards_step(h, &(struct shard_step){SHARD_THAW, .id = move->id, .sealed = move->sealed},
                    nullptr, nullptr);
    }
}

void shards_iterate(struct server *s, uint64_t now_us)
{
    struct shards *h = s->shards;
    const struct state_header *header = shards_header(h);
    if (header->shard_revision == 0) {
        drop_map(h);
        return;
    }
    const struct raft *raft = replica_raft(member_replica(s->member));
    raft_term term = raft_state(raft) == RAFT_LEADER && !member_stopping(s->member)
                         ? raft_term_current(raft)
                         : 0;
    if (term != h->term) {
        h->term = term;
        h->watch = (struct shard_watch){.since_us = now_us, .sealed_us = now_us};
        h->announced = 0;
        for (struct shard_peer *p = h->peers; p < h->peers + SHARD_CLUSTERS_MAX; p++)
            p->claims = (struct shard_claims){};
        h->due = true;
    }
    h->due |= h->configuration != raft_configuration_latest(raft)->index;
    h->configuration = raft_configuration_latest(raft)->index;
    if (h->map->revision < header->shard_revision) {
        load(h, now_us);
    } else if (term > 0 && !h->map->detached &&
               (h->due || h->announced != header->catalog_version)) {
        if (h->announced != header->catalog_version)
            tell_everybody(h);
        h->announced = header->catalog_version;
        h->due = false;
        record_addresses(h, now_us);
        take_own_step(h, now_us);
        shards_ask(h, now_us);
    }
}

/* ---- life cycle ---- */

static void woken(void *shards)
{
    struct shards *h = shards;
    h->timer_us = UINT64_MAX;
    h->due = true;
}

struct shards *shards_new(struct server *s)
{
    struct shards *h = mem_zalloc(sizeof(*h));
    h->server = s;
    h->map = shard_map_new();
    h->timer = loop_timer_new(s->loop, woken, h);
    h->trip_timer = loop_timer_new(s->loop, trips_run, h);
    h->timer_us = h->trip_us = UINT64_MAX;
    TAILQ_INIT(&h->trips);
    return h;
}

void shards_stop(struct shards *h)
{
    h->term = 0;
    trips_stop(h);
}

void shards_free(struct shards *h)
{
    ASSERT(h->trip_count > 0 || h->questions == 0);
    loop_timer_free(h->timer);
    loop_timer_free(h->trip_timer);
    mem_free(h->map);
    mem_free(h);
}

/* The operations behind etcd's Snapshot, HashKV and Defragment. Each concerns only this node. */
#include <bsd/sys/endian.h>

#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/member/maintenance.h"
#include "lib/server/server_internal.h"

enum {
    DEFRAGMENT_CATCH_UP_MS = 1000,
    HASH_SLICE_BYTES = 256 << 10,
};

/* ---- exports and defragmentation ---- */

static void catch_up(struct server *s, struct api_call *call, uint64_t timeout_ms,
                     api_finisher *ended)
{
    struct inner_call *inner = mem_alloc(sizeof(*inner));
    inner_call_init(inner, s, call, API_ADMIT, ended);
    inner->call.request.redirect = false;
    inner->call.request.timeout_ms = timeout_ms;
    kv_read_barrier(s, &inner->call);
}

static int authorize_export(const struct api_call *call, struct err *err)
{
    return guard_check_again(call->server, call, err);
}

static void export_caught_up(void *server, struct api_call *inner, struct api_response *response)
{
    struct api_call *call = ((struct inner_call *)inner)->outer;
    if (response->error)
        api_refuse_as(call, response->error);
    else
        member_export(((struct server *)server)->member, call, 0, 0, authorize_export);
    mem_free(inner);
}

/* Returns the last entry that this node may have told a client of. Of the time before its start, only its log tells. */
static raft_index acknowledged_index(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    bool unknown =
        s->shown.recent == SERVER_SHOWN_UNKNOWN || s->shown.requested == SERVER_SHOWN_UNKNOWN;
    raft_index logged = replica && unknown ? raft_last_index(replica_raft(replica)) : 0;
    return s->shown.index > logged ? s->shown.index : logged;
}

void export_serve(struct server *s, struct api_call *call)
{
    if (call->request.read.consistency == API_STALE)
        member_export(s->member, call, server_present(s), acknowledged_index(s), authorize_export);
    else
        catch_up(s, call, call->request.timeout_ms, export_caught_up);
}

static void defragment_caught_up(void *server, struct api_call *inner, struct api_response *)
{
    struct server *s = server;
    struct api_call *call = ((struct inner_call *)inner)->outer;
    struct err err;
    if (guard_check_again(s, call, &err) != 0)
        api_refuse_err(call, &err);
    else
        member_defragment(s->member, call);
    mem_free(inner);
}

/* The node should know of the deletes and the compaction before the call, but needs no leader. Catching up
 * may also show it that authentication has been enabled. */
void defragment_serve(struct server *s, struct api_call *call)
{
    catch_up(s, call, DEFRAGMENT_CATCH_UP_MS, defragment_caught_up);
}

static void compaction_awaited(void *, struct api_call *call, struct api_response *response)
{
    call->responder->done(call, response);
}

void server_await_compaction(struct server *s, struct api_call *call)
{
    call->finish = compaction_awaited;
    member_await_compaction(s->member, call);
}

/* ---- the hash of the keys at one version ---- */

struct hash {
    kv_version at; /* 0: the present */
    /* The progress, which is written on the state machine thread. */
    kv_version present, compacted;
    uint32_t crc;
    struct buf visited;       /* the next slice begins after this key */
    struct shard_border from; /* in a shard: the range of the map that it has reached */
};

/* Members of different releases must agree, so this encoding cannot change. */
static int hash_row(void *hash, const struct row *row)
{
    struct hash *h = hash;
    const uint64_t numbers[] = {row->key.len, row->value.len, row->version,
                                row->created, row->writes,    row->lease};
    uint8_t head[sizeof(numbers)];
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        le64enc(head + 8 * i, numbers[i]);
    h->crc = crc32c(h->crc, head, sizeof(head));
    h->crc = crc32c(h->crc, row->key.data, row->key.len);
    h->crc = crc32c(h->crc, row->value.data, row->value.len);
    return 0;
}

static int hash_begin(struct hash *h, struct kv_read *r, const struct state *state, struct err *err)
{
    const struct state_header *header = state_header(state);
    kv_version compacted = state_readable(header);
    h->present = state_version(state);
    h->compacted = compacted > STATE_FIRST_VERSION || header->compacted > 0 ? compacted : 0;
    h->crc = 0;
    buf_clear(&h->visited);
    h->from.len = 0;
    r->seen = h->at ? h->at : h->present;
    if (r->seen > h->present)
        return err_set(err, ERR_FUTURE_VERSION, "version %llu does not exist yet",
                       (unsigned long long)r->seen);
    return h->at && h->at < compacted ? ERR_COMPACTED : 0;
}

/* Keys come to a shard without their history. Each slice checks all ranges, because a read that fails in a later
 * slice begins again, and must then fail in its first. */
static bool precedes_arrival(const struct shard_map *map, kv_version at)
{
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++)
        if (at < row->epoch && shard_owns_row(map, row))
            return true;
    return false;
}

/* A shard also holds keys that it does not own. The hash therefore covers one range of the map at a time. Returns
 * ERR_WRONG_SHARD if that is another shard's. */
static int clip_to_range(struct hash *h, struct state *state, struct state_scan *scan,
                         struct err *err)
{
    if (state_header(state)->shard_revision == 0)
        return 0;
    const struct shard_map *map = state_shards(state, err);
    if (!map)
        return err->code;
    const struct shard_row *row = shard_row_of(map, shard_key(&h->from));
    scan->start = shard_key(&h->from);
    scan->end = shard_row_range(map, row).high;
    if (precedes_arrival(map, scan->at))
        return ERR_COMPACTED;
    return shard_owns_row(map, row) ? 0 : ERR_WRONG_SHARD;
}

static int hash_evaluate(struct kv_read *r, struct state *state, struct err *err)
{
    struct hash *h = r->query;
    struct buf visited;
    bool more = false;
    int code = r->continued ? 0 : hash_begin(h, r, state, err);
    if (code != 0)
        return code;
    buf_init(&visited, LIMIT_KEY_BYTES);
    struct state_scan scan = {.after = slice_of(h->visited.data, h->visited.len),
                              .limit = tuning_default.hash_slice_rows,
                              .bytes_max = HASH_SLICE_BYTES,
                              .at = r->seen,
                              .visited = &visited};
    code = clip_to_range(h, state, &scan, err);
    if (code != 0 && code != ERR_WRONG_SHARD)
        return code;
    struct shard_border end;
    shard_border_set(&end, scan.end);
    scan.end = shard_key(&end);
    code = code ? 0 : state_scan(state, &scan, hash_row, h, &more, err);
    buf_release(&h->visited);
    h->visited = visited;
    h->from = more ? h->from : end;
    if (code == 0 && (more || end.len > 0))
        r->rest = READ_CONTINUES;
    return code;
}

static void hash_respond(struct kv_read *r, struct api_response *response)
{
    const struct hash *h = r->query;
    response->index = h->present;
    response->hash.crc = h->crc;
    response->hash.at = r->seen;
    response->hash.compacted = h->compacted;
}

static void hash_release(void *hash)
{
    buf_release(&((struct hash *)hash)->visited);
    mem_free(hash);
}

void hash_serve(struct server *s, struct api_call *call)
{
    static const struct read_kind kind = {hash_evaluate, hash_respond, .release = hash_release};
    struct api_request *q = &call->request;
    struct hash *h = mem_zalloc(sizeof(*h));
    h->at = q->version;
    buf_init(&h->visited, LIMIT_KEY_BYTES);
    q->read = (struct api_read_options){.consistency = server_consistency_at(s, API_STALE, h->at),
                                        .monotonic = true};
    kv_read_submit(s, call, &kind, h);
}

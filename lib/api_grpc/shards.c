/* The response of GetShards. */
#include "lib/api_grpc/grpc_internal.h"
#include "lib/kv/shard/shard_adopt.h"

enum { MAP_RANGES = 7, MAP_CLUSTERS = 8, MAP_MOVE = 9, CLUSTER_URLS = 2 };

struct map {
    struct slice store, cluster, adoption;
    uint64_t revision, version, catalog;
    bool detached;
};
static const struct protobuf_field map_fields[] = {
    PROTOBUF_FIELD(1, STRING, map, store),    PROTOBUF_FIELD(2, STRING, map, cluster),
    PROTOBUF_FIELD(3, UINT, map, revision),   PROTOBUF_FIELD(4, BOOL, map, detached),
    PROTOBUF_FIELD(5, UINT, map, version),    PROTOBUF_FIELD(6, UINT, map, catalog),
    PROTOBUF_FIELD(10, STRING, map, adoption)};

struct range {
    struct slice start, end, owner, former;
    uint64_t epoch, former_epoch;
};
static const struct protobuf_field range_fields[] = {
    PROTOBUF_FIELD(1, BYTES, range, start),   PROTOBUF_FIELD(2, BYTES, range, end),
    PROTOBUF_FIELD(3, STRING, range, owner),  PROTOBUF_FIELD(4, UINT, range, epoch),
    PROTOBUF_FIELD(5, STRING, range, former), PROTOBUF_FIELD(6, UINT, range, former_epoch)};

struct cluster {
    struct slice id;
    uint64_t stamp;
};
static const struct protobuf_field cluster_fields[] = {PROTOBUF_FIELD(1, STRING, cluster, id),
                                                       PROTOBUF_FIELD(3, UINT, cluster, stamp)};

struct move {
    struct slice role, state, outcome, partner, start, end, problem;
    uint64_t id, crossings, copied;
    bool force, whole;
};
static const struct protobuf_field move_fields[] = {
    PROTOBUF_FIELD(1, UINT, move, id),        PROTOBUF_FIELD(2, STRING, move, role),
    PROTOBUF_FIELD(3, STRING, move, state),   PROTOBUF_FIELD(4, STRING, move, outcome),
    PROTOBUF_FIELD(5, STRING, move, partner), PROTOBUF_FIELD(6, BYTES, move, start),
    PROTOBUF_FIELD(7, BYTES, move, end),      PROTOBUF_FIELD(8, BOOL, move, force),
    PROTOBUF_FIELD(9, UINT, move, crossings), PROTOBUF_FIELD(10, UINT, move, copied),
    PROTOBUF_FIELD(11, BOOL, move, whole),    PROTOBUF_FIELD(12, STRING, move, problem)};

static const struct protobuf_message map_message = PROTOBUF_MESSAGE(map_fields),
                                     range_message = PROTOBUF_MESSAGE(range_fields),
                                     cluster_message = PROTOBUF_MESSAGE(cluster_fields),
                                     move_message = PROTOBUF_MESSAGE(move_fields);

static int put_row(const struct shard_map *map, const struct shard_row *row, struct buf *out)
{
    const struct key_range range = shard_row_range(map, row);
    char owner[HEX128_BYTES], former[HEX128_BYTES];
    const struct range m = {.start = range.low,
                            .end = range.high,
                            .owner = grpc_cluster_id(row->owner, owner),
                            .epoch = row->epoch,
                            .former = grpc_cluster_id(row->former, former),
                            .former_epoch = row->former_epoch};
    return protobuf_put(MAP_RANGES, &range_message, &m, out);
}

static int put_cluster(const struct shard_cluster *c, struct buf *out)
{
    char id[HEX128_BYTES];
    const struct cluster m = {grpc_cluster_id(c->id, id), c->stamp};
    size_t mark;
    int code = protobuf_open(MAP_CLUSTERS, &mark, out);
    code = code ? code : protobuf_encode(&cluster_message, &m, out);
    code = code ? code : grpc_put_urls(CLUSTER_URLS, c->urls, out);
    if (code == 0)
        protobuf_close(mark, out);
    return code;
}

static int put_move(const struct api_shards *shards, struct buf *out)
{
    const struct shard_move *move = &shards->map->move;
    char partner[HEX128_BYTES];
    const struct move m = {.id = move->id,
                           .role = slice_str(move->gives ? "source" : "target"),
                           .state = slice_str(move_state_names[move->state]),
                           .outcome = slice_str(move_outcome_names[move->outcome]),
                           .partner = grpc_cluster_id(move->partner, partner),
                           .start = shard_key(&move->start),
                           .end = shard_key(&move->end),
                           .force = move->forced,
                           .crossings = shards->crossings,
                           .copied = shards->copied,
                           .whole = shards->whole,
                           .problem = slice_str(shards->trouble)};
    return protobuf_put(MAP_MOVE, &move_message, &m, out);
}

int grpc_encode_shards(const struct grpc_exchange *, const struct api_response *response,
                       struct buf *out)
{
    const struct api_shards *shards = response->shards;
    const struct shard_map *map = shards->map;
    char store[HEX128_BYTES], self[HEX128_BYTES];
    const struct map m = {.store = grpc_cluster_id(map->store, store),
                          .cluster = grpc_cluster_id(map->self, self),
                          .revision = map->revision,
                          .detached = map->detached,
                          .version = shards->version,
                          .catalog = shards->catalog,
                          .adoption = slice_str(shard_adoption_names[shards->adoption])};
    int code = protobuf_encode(&map_message, &m, out);
    for (uint32_t i = 0; code == 0 && i < map->row_count; i++)
        code = put_row(map, &map->rows[i], out);
    for (uint32_t i = 0; code == 0 && i < map->cluster_count; i++)
        code = put_cluster(&map->clusters[i], out);
    if (code == 0 && (map->move.id > 0 || map->move.state != MOVE_IDLE))
        code = put_move(shards, out);
    return code;
}

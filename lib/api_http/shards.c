/* The routes under /shards and /moves, and the two that shards use between themselves. */
#include <string.h>

#include "lib/api_http/decode_internal.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api_shards.h"

static int decode_options(struct http_exchange *x, bool *force, struct err *err)
{
    struct query_parameter p[] = {{.name = "timeout"}, {.name = "force"}};
    size_t count = force ? 2 : 1;
    int code = query_parse(x->http->query, p, count, err);
    code = code ? code : query_timeout(&p[0], &x->call.request.timeout_ms, err);
    if (code == 0 && force)
        code = query_flag(&p[1], force, err);
    query_release(p, count);
    return code;
}

static int decode_move(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct shard_step *step = &x->call.request.shard_change;
    struct api_move_storage *storage = x->arguments = mem_alloc(sizeof(*storage));
    (void)argument;
    int code = decode_options(x, NULL, err);
    code = code ? code : api_move_decode(x->http->body, step, storage, err);
    code = code ? code : complete_urls(storage->urls, &x->bytes, err);
    step->urls = shard_urls_cut(slice_of(x->bytes.data, x->bytes.len));
    return code;
}

static int decode_cancel(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct shard_step *step = &x->call.request.shard_change;
    char digits[DECIMAL_BYTES] = "";
    *step = (struct shard_step){SHARD_CANCEL, MOVE_CANCELLED, .forced = false};
    if (argument.len < sizeof(digits))
        memcpy(digits, argument.data, argument.len);
    if (opt_parse_uint(digits, &step->id) != 0 || step->id == 0 || step->id > API_NUMBER_MAX)
        return err_set(err, ERR_BAD_REQUEST,
                       "the id of a move is a positive number; see GET /shards");
    return decode_options(x, &step->forced, err);
}

static int decode_retire(struct http_exchange *x, struct slice argument, struct err *err)
{
    (void)argument;
    x->call.request.shard_change.kind = SHARD_RETIRE;
    int code = decode_options(x, NULL, err);
    return code ? code : api_empty_request_decode(x->http->body, err);
}

static int decode_adopt(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct shard_map *map = shard_map_new();
    struct api_shards given = {0};
    bool force = false;
    (void)argument;
    int code = decode_options(x, &force, err);
    code = code ? code : api_shards_decode(x->http->body, &given, map, err);
    buf_init(&x->bytes, SHARD_MAP_BYTES_MAX);
    map->revision = 1;
    map->move = (struct shard_move){0};
    if (code == 0)
        shard_map_append(&x->bytes, map);
    x->call.request.shard_change =
        (struct shard_step){.kind = SHARD_ADOPT,
                            .forced = force,
                            .epoch = given.catalog,
                            .self = map->self,
                            .data = slice_of(x->bytes.data, x->bytes.len)};
    mem_free(map);
    return code;
}

static void encode_shards(const struct http_exchange *x, const struct api_response *response,
                          struct reply *reply)
{
    (void)x;
    api_shards_encode(response->shards, reply->body);
}

const struct operation_route shard_routes[] = {
    {API_SHARD_CALL, HTTP_POST, "/forward/shard", BODY_COMMAND, decode_exchange, encode_exchange},
    {API_SHARD_EXCHANGE, HTTP_POST, "/raft/shard", BODY_COMMAND, decode_exchange, encode_exchange},
    {API_SHARDS, HTTP_GET, "/shards", BODY_NONE, decode_nothing, encode_shards},
    {API_SHARD_CHANGE, HTTP_POST, "/shards/retire", BODY_SMALL, decode_retire, encode_shards},
    {API_SHARD_CHANGE, HTTP_POST, "/shards/adopt", BODY_BATCH, decode_adopt, encode_shards},
    {API_SHARD_CHANGE, HTTP_POST, "/moves", BODY_SMALL, decode_move, encode_shards},
    {API_SHARD_CHANGE, HTTP_DELETE, "/moves/{id}", BODY_NONE, decode_cancel, encode_shards},
};
const size_t shard_route_count = sizeof(shard_routes) / sizeof(shard_routes[0]);

/* The routes under /shards and /moves, and the two that shards use between themselves. */
#include <string.h>

#include "lib/api_http/decode_internal.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api_shards.h"

/* Each route takes the parameters up to one of these. */
enum parameter { TIMEOUT, IF_REVISION, FORCE, STAGE };

static int decode_stage(const struct query_parameter *p, enum shard_stage *stage, struct err *err)
{
    const struct slice word = given_bytes(p);
    if (slice_compare(word, slice_str("begin")) == 0)
        *stage = SHARD_STAGE_BEGIN;
    else if (slice_compare(word, slice_str("end")) == 0)
        *stage = SHARD_STAGE_END;
    else if (p->seen)
        return err_set(err, ERR_BAD_REQUEST, "parameter 'stage' must be begin or end");
    return 0;
}

static int decode_options(struct http_exchange *x, enum parameter last, struct err *err)
{
    struct query_parameter p[] = {
        {.name = "timeout"}, {.name = "if_revision"}, {.name = "force"}, {.name = "stage"}};
    struct shard_step *step = &x->call.request.shard_change;
    const size_t count = (size_t)last + 1;
    int code = query_parse(x->http->query, p, count, err);
    code = code ? code : query_timeout(&p[TIMEOUT], &x->call.request.timeout_ms, err);
    code = code ? code : query_number(&p[IF_REVISION], API_NUMBER_MAX, &step->revision, err);
    code = code ? code : query_flag(&p[FORCE], &step->forced, err);
    code = code ? code : decode_stage(&p[STAGE], &step->stage, err);
    if (code == 0 && p[IF_REVISION].seen && step->revision == 0)
        code = err_set(err, ERR_BAD_REQUEST, "parameter 'if_revision' must be at least 1");
    query_release(p, count);
    return code;
}

static int decode_map_read(struct http_exchange *x, struct slice, struct err *err)
{
    struct query_parameter p = {.name = "consistency"};
    int code = query_parse(x->http->query, &p, 1, err);
    code = code ? code : parse_consistency(&p, &x->call.request.read.consistency, err);
    query_release(&p, 1);
    return code;
}

static int decode_move(struct http_exchange *x, struct slice, struct err *err)
{
    struct shard_step *step = &x->call.request.shard_change;
    struct api_move_storage *storage = x->arguments = mem_alloc(sizeof(*storage));
    int code = decode_options(x, TIMEOUT, err);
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
    return decode_options(x, FORCE, err);
}

static int decode_empty_step(struct http_exchange *x, enum shard_step_kind kind, struct err *err)
{
    x->call.request.shard_change.kind = kind;
    int code = decode_options(x, IF_REVISION, err);
    return code ? code : api_empty_request_decode(x->http->body, err);
}

static int decode_retire(struct http_exchange *x, struct slice, struct err *err)
{
    return decode_empty_step(x, SHARD_RETIRE, err);
}

static int decode_disable(struct http_exchange *x, struct slice, struct err *err)
{
    return decode_empty_step(x, SHARD_DISABLE, err);
}

static int decode_adopt(struct http_exchange *x, struct slice, struct err *err)
{
    struct shard_map *map = shard_map_new();
    struct api_shards given = {};
    struct shard_step *step = &x->call.request.shard_change;
    int code = decode_options(x, STAGE, err);
    code = code ? code : api_shards_decode(x->http->body, &given, map, err);
    buf_init(&x->bytes, SHARD_MAP_BYTES_MAX);
    map->revision = 1;
    map->move = (struct shard_move){};
    if (code == 0)
        shard_map_append(&x->bytes, map);
    step->kind = SHARD_ADOPT;
    step->epoch = given.catalog;
    step->self = map->self;
    step->data = slice_of(x->bytes.data, x->bytes.len);
    mem_free(map);
    return code;
}

static void encode_shards(const struct http_exchange *, const struct api_response *response,
                          struct reply *reply)
{
    api_shards_encode(response->shards, reply->body);
}

const struct operation_route shard_routes[] = {
    {API_SHARD_CALL, HTTP_POST, "/forward/shard", BODY_COMMAND, decode_exchange, encode_exchange},
    {API_SHARD_EXCHANGE, HTTP_POST, "/raft/shard", BODY_COMMAND, decode_exchange, encode_exchange},
    {API_SHARDS, HTTP_GET, "/shards", BODY_NONE, decode_map_read, encode_shards},
    {API_SHARD_CHANGE, HTTP_POST, "/shards/retire", BODY_SMALL, decode_retire, encode_shards},
    {API_SHARD_CHANGE, HTTP_POST, "/shards/disable", BODY_SMALL, decode_disable, encode_shards},
    {API_SHARD_CHANGE, HTTP_POST, "/shards/adopt", BODY_BATCH, decode_adopt, encode_shards},
    {API_SHARD_CHANGE, HTTP_POST, "/moves", BODY_SMALL, decode_move, encode_shards},
    {API_SHARD_CHANGE, HTTP_DELETE, "/moves/{id}", BODY_NONE, decode_cancel, encode_shards},
};
const size_t shard_route_count = sizeof(shard_routes) / sizeof(shard_routes[0]);

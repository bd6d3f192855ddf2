/* Range. A plain read of one key is a get, so that the read cache can answer it. */
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/kv_messages.h"
#include "lib/base/mem.h"

enum { ENVELOPE_BYTES = 128 }; /* holds a response's header and numbers */

struct range_call {
    struct api_call call; /* must be the first field */
    struct etcd_exchange *exchange;
};

static bool gone(const struct api_call *call)
{
    return etcd_gone(((const struct range_call *)call)->exchange);
}

/* Completes a response whose rows are in `out`. A large one is not copied. */
static void reply(struct etcd_exchange *x, kv_version revision, uint64_t count, bool more,
                  struct buf *out)
{
    const struct etcd_range_response response = {.count = (int64_t)count, .more = more};
    out->max = out->len + ENVELOPE_BYTES > out->cap ? out->len + ENVELOPE_BYTES : out->cap;
    x->api->operations[TXN_RANGE]++;
    etcd_header(x->api, revision, out);
    protobuf_encode(&etcd_range_response_message, &response, out);
    etcd_reply(x, out);
}

static bool range_done(struct api_call *call, const struct api_response *response)
{
    struct etcd_exchange *x = ((struct range_call *)call)->exchange;
    if (response->error)
        etcd_fail_error(x, response->error);
    else
        reply(x, response->index, response->range.count, response->range.more,
              response->range.rows);
    mem_free(call);
    return true;
}

static void reply_item(struct etcd_exchange *x, struct slice key,
                       const struct api_response *response)
{
    const struct buf *value = response->item.encoded;
    const struct row row = {.key = key,
                            .value = slice_of(value->data, value->len),
                            .version = response->item.version,
                            .created = response->item.created,
                            .writes = response->item.writes,
                            .lease = response->item.lease};
    struct buf out;
    buf_init(&out, key.len + value->len + (size_t)2 * ENVELOPE_BYTES);
    buf_reserve(&out, out.max);
    etcd_key_value(ETCD_RANGE_KVS, &row, &out);
    reply(x, response->index, 1, false, &out);
}

static bool get_done(struct api_call *call, const struct api_response *response)
{
    struct etcd_exchange *x = ((struct range_call *)call)->exchange;
    struct buf none;
    buf_init(&none, 0);
    if (!response->error)
        reply_item(x, call->request.key, response);
    else if (response->error->code == ERR_NOT_FOUND)
        reply(x, response->index, 0, false, &none);
    else
        etcd_fail_error(x, response->error);
    mem_free(call);
    return true;
}

static bool is_get(const struct range_query *q)
{
    return q->span.end.len == 0 && q->span.key.len <= LIMIT_KEY_BYTES && q->at == 0 &&
           !q->keys_only && !q->count_only &&
           (q->min_version | q->max_version | q->min_created | q->max_created) == 0;
}

void etcd_range(struct etcd_exchange *x, struct slice request)
{
    static const struct api_responder get = {.done = get_done, .gone = gone};
    static const struct api_responder range = {.done = range_done, .gone = gone};
    static const struct api_row_encoder bare_value = {};
    struct server *server = x->api->server;
    struct range_query query;
    bool serializable;
    struct err err;
    if (etcd_range_query(request, &query, &serializable, &err) != 0) {
        etcd_fail(x, GRPC_INVALID_ARGUMENT, err.text);
        return;
    }
    struct range_call *c = mem_alloc(sizeof(*c));
    struct api_request *q = &c->call.request;
    c->exchange = x;
    if (is_get(&query)) {
        etcd_call_init(&c->call, x, API_GET, &get);
        c->call.rows = &bare_value;
        q->key = query.span.key;
    } else {
        etcd_call_init(&c->call, x, API_RANGE, &range);
        c->call.rows = &etcd_range_rows;
        q->range = query;
        if (x->timeout_ms == 0 && query.span.end.len > 0) /* it may be large */
            q->timeout_ms = API_TIMEOUT_MAX_MS;
    }
    q->read.consistency = serializable ? API_STALE : server_strong_consistency(server);
    q->read.monotonic = true;
    server_submit(server, &c->call);
}

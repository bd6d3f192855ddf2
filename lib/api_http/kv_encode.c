/* Encodes the responses to requests for keys. */
#include "lib/api_http/http_internal.h"

/* ---- rows, on the state machine's thread ---- */

static int json_item(const struct row *row, struct buf *out)
{
    return api_item_encode(row, true, out);
}

static int json_page_end(const struct api_page_end *end, struct buf *out)
{
    return api_page_end(out, end->next, end->index);
}

static int digest_page_end(const struct api_page_end *end, struct buf *out)
{
    const struct api_page_sum sum = {.digest = end->digest,
                                     .keys = end->rows,
                                     .next = (char *)(uintptr_t)end->next,
                                     .index = end->index};
    return api_page_sum_encode(&sum, out);
}

const struct api_row_encoder rows_as_json = {.item = json_item,
                                             .page_begin = api_page_begin,
                                             .page_row = api_page_row,
                                             .page_end = json_page_end};
const struct api_row_encoder rows_as_bytes = {.item = nullptr};
const struct api_row_encoder rows_as_digest = {.page_end = digest_page_end};

/* ---- responses ---- */

void encode_get(const struct http_exchange *x, const struct api_response *response,
                struct reply *reply)
{
    reply->body = response->item.encoded;
    reply->etag = response->item.version;
    reply->by_accept = x->by_accept;
    reply_header(reply, "Vary", "Accept");
    if (x->call.rows == &rows_as_bytes) {
        reply->content_type = "application/octet-stream";
        reply_header(reply, "Content-Security-Policy", "sandbox");
        if (response->item.lease != 0) {
            decimal(response->item.lease, x->api->lease_header);
            reply_header(reply, "RaftKV-Lease", x->api->lease_header);
        }
    }
    /* A 304 has the same headers, including the length, because a cache applies them to its copy.
     * The listener omits the body. */
    if (client_has_version(x, response->item.version))
        reply->status = 304;
}

void encode_scan(const struct http_exchange *x, const struct api_response *response,
                 struct reply *reply)
{
    if (x->call.request.op == API_COUNT)
        api_count_encode(response->count, response->index, reply->body);
    else
        reply->body = response->page;
}

void encode_put(const struct http_exchange *x, const struct api_response *response,
                struct reply *reply)
{
    const struct row row = {.key = x->call.request.key,
                            .version = response->written->version,
                            .timestamp_ms = response->written->timestamp_ms,
                            .lease = response->first ? response->first->row.lease : 0};
    reply->etag = row.version;
    api_item_encode(&row, false, reply->body);
}

void encode_delete(const struct http_exchange *x, const struct api_response *response,
                   struct reply *reply)
{
    api_deleted_encode(x->call.request.key, response->written->existed, response->written->version,
                       reply->body);
}

void encode_batch(const struct http_exchange *x, const struct api_response *response,
                  struct reply *reply)
{
    api_batch_reply_encode(x->call.request.batch.writes, response->written, reply->body);
}

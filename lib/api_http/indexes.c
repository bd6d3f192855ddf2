/* The requests and responses of /indexes. A lookup is decoded as a scan. */
#include "lib/api_http/decode_internal.h"
#include "lib/base/mem.h"
#include "lib/json/api_index.h"

/* The server checks the name. */
static int decode_name(struct http_exchange *x, struct slice segment, struct err *err)
{
    struct buf text;
    if (segment.len == 0)
        return 0;
    buf_init(&text, segment.len);
    int code = target_decode(segment, false, &text, err);
    if (code == 0) {
        x->arguments = mem_dup(text.data, text.len);
        x->call.request.index.name = slice_of(x->arguments, text.len);
    }
    buf_release(&text);
    return code;
}

int decode_index_change(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct api_request *q = &x->call.request;
    int code = decode_write_parameters(x, err);
    code = code ? code : decode_write_headers(x, err);
    code = code ? code : decode_name(x, argument, err);
    if (code != 0 || q->op == API_INDEX_DROP)
        return code;
    return api_index_decode(x->http->body, &q->index, &x->bytes, err);
}

int decode_index_read(struct http_exchange *x, struct slice argument, struct err *err)
{
    static const struct query_parameter names[P_READ_COUNT] = {READ_PARAMETERS};
    int code = keep_parameters(x, names, P_READ_COUNT, err);
    code = code ? code : decode_read_options(&x->call.request, x->parameters, err);
    return code ? code : decode_name(x, argument, err);
}

void encode_index_change(const struct http_exchange *x, const struct api_response *response,
                         struct reply *reply)
{
    if (x->call.request.op == API_INDEX_DROP) {
        api_version_encode(response->written->version, reply->body);
        return;
    }
    reply->status = response->first->flag ? 201 : 200;
    api_index_created_encode(response->written->version, response->first->flag, reply->body);
}

void encode_indexes(const struct http_exchange *x, const struct api_response *response,
                    struct reply *reply)
{
    if (x->call.request.index.name.len > 0)
        api_index_encode(response->indexes.list, reply->body);
    else
        api_index_list_encode(response->indexes.list, response->indexes.count, response->index,
                              reply->body);
}

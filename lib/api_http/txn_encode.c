/* Encodes the responses to transactions, additions, range deletes and the calls on leases. */
#include "lib/api_http/http_internal.h"

void encode_txn(const struct http_exchange *x, const struct api_response *response,
                struct reply *reply)
{
    (void)x;
    api_txn_reply_encode(response, reply->body);
}

void encode_add(const struct http_exchange *x, const struct api_response *response,
                struct reply *reply)
{
    (void)x;
    reply->etag = response->written->version;
    api_item_encode(&response->first->row, true, reply->body);
}

void encode_result(const struct http_exchange *x, const struct api_response *response,
                   struct reply *reply)
{
    if (x->call.request.op == API_LEASE_GRANT)
        reply->status = 201;
    api_result_encode(response->first, response->written->version, reply->body);
}

void encode_leases(const struct http_exchange *x, const struct api_response *response,
                   struct reply *reply)
{
    if (x->call.request.op == API_LEASE_LIST)
        api_lease_list_encode(response->leases, response->index, reply->body);
    else
        api_lease_encode(response->leases, response->index, reply->body);
}

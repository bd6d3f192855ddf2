/* Encodes the responses to transactions, additions, range deletes and the calls on leases. */
#include "lib/api_http/http_internal.h"

void encode_txn(const struct http_exchange *, const struct api_response *response,
                struct reply *reply)
{
    api_txn_reply_encode(response, reply->body);
}

static bool only_reads(const struct api_request *q)
{
    for (size_t i = 0; q->op == API_TXN && i < q->txn.count; i++)
        if (q->txn.steps[i].kind > TXN_GET)
            return false;
    return q->op == API_TXN;
}

/* Only gets make a reply much larger than its request. A write that was applied cannot be refused. */
struct api_response txn_without_results(const struct api_request *q,
                                        const struct api_response *response, struct api_error *e)
{
    struct api_response out = *response;
    if (only_reads(q)) {
        api_error_set(e, ERR_OVERLOADED, OUTCOME_NOT_APPLIED,
                      "too many large replies are waiting to be read by their clients");
        out.error = e;
    } else if (q->op == API_TXN || q->op == API_COMMAND) {
        out.results = (struct slice){};
        out.results_gone = true;
    }
    return out;
}

void encode_add(const struct http_exchange *, const struct api_response *response,
                struct reply *reply)
{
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

void encode_advance(const struct http_exchange *, const struct api_response *response,
                    struct reply *reply)
{
    api_version_encode(response->written->version, reply->body);
}

void encode_leases(const struct http_exchange *x, const struct api_response *response,
                   struct reply *reply)
{
    if (x->call.request.op == API_LEASE_LIST)
        api_lease_list_encode(response->leases, response->index, reply->body);
    else
        api_lease_encode(response->leases, response->index, reply->body);
}

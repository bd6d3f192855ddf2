/* Decodes transactions, range deletes and the calls on leases. */
#include "lib/api_http/decode_internal.h"

int decode_txn(struct http_exchange *x, struct slice, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct query_parameter p[P_READ_COUNT] = {READ_PARAMETERS};
    struct api_txn txn;
    int code = query_parse(x->http->query, p, P_READ_COUNT, err);
    code = code ? code : decode_read_options(q, p, err);
    query_release(p, P_READ_COUNT);
    code = code ? code : decode_write_headers(x, err);
    if (code != 0)
        return code;
    code = api_txn_decode(x->http->body, &txn, err);
    x->bytes = txn.bytes;
    x->arguments = txn.steps;
    q->txn.steps = txn.steps;
    q->txn.count = txn.count;
    return code;
}

int decode_delete_range(struct http_exchange *x, struct slice, struct err *err)
{
    enum { R_PREFIX = P_WRITE_COUNT, R_START, R_END, R_COUNT };
    static const struct query_parameter names[R_COUNT] = {
        WRITE_PARAMETERS, [R_PREFIX] = {.name = "prefix"}, [R_START] = {.name = "start"},
        [R_END] = {.name = "end"}};
    struct api_request *q = &x->call.request;
    int code = keep_parameters(x, names, R_COUNT, err);
    const struct query_parameter *p = x->parameters;
    q->scan.prefix = given_bytes(&p[R_PREFIX]);
    q->scan.start = given_bytes(&p[R_START]);
    q->scan.end = given_bytes(&p[R_END]);
    code = code ? code : decode_common(q, p, err);
    code = code ? code : decode_conditions(x, err);
    return code ? code : decode_write_headers(x, err);
}

int decode_advance(struct http_exchange *x, struct slice, struct err *err)
{
    int code = decode_write_parameters(x, err);
    code = code ? code : decode_write_headers(x, err);
    return code ? code : api_advance_decode(x->http->body, &x->call.request.version, err);
}

/* ---- leases ---- */

static int decode_lease_id(struct http_exchange *x, struct slice id, struct err *err)
{
    const char *flaw = api_lease_parse(id, &x->call.request.lease);
    return flaw ? err_set(err, ERR_BAD_REQUEST, "/leases/%.*s: %s", id.len < 40 ? (int)id.len : 40,
                          (const char *)id.data, flaw)
                : 0;
}

int decode_lease_write(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct api_request *q = &x->call.request;
    int code = decode_write_parameters(x, err);
    code = code ? code : decode_write_headers(x, err);
    if (q->op == API_LEASE_GRANT) {
        code = code ? code : api_grant_decode(x->http->body, &q->ttl_ms, &x->bytes, err);
        q->key = slice_of(x->bytes.data, x->bytes.len);
        return code;
    }
    code = code ? code : decode_lease_id(x, argument, err);
    return code ? code : api_empty_request_decode(x->http->body, err);
}

int decode_lease_read(struct http_exchange *x, struct slice argument, struct err *err)
{
    enum { L_LIMIT = P_READ_COUNT, L_CURSOR, L_COUNT };
    static const struct query_parameter names[L_COUNT] = {
        READ_PARAMETERS, [L_LIMIT] = {.name = "limit"}, [L_CURSOR] = {.name = "cursor"}};
    struct api_request *q = &x->call.request;
    int code = keep_parameters(x, names, L_COUNT, err);
    const struct query_parameter *p = x->parameters;
    q->scan.cursor = given_bytes(&p[L_CURSOR]);
    code = code ? code : decode_read_options(q, p, err);
    code = code ? code : query_number(&p[L_LIMIT], LIMIT_PAGE_ITEMS, &q->scan.limit, err);
    if (code == 0 && p[L_LIMIT].seen && q->scan.limit == 0)
        return parameter_flaw(&p[L_LIMIT], "must be at least 1", err);
    return code || q->op == API_LEASE_LIST ? code : decode_lease_id(x, argument, err);
}

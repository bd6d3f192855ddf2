/* The responses to transactions, counts, range deletes and calls on leases. */
#include "lib/json/api.h"
#include "lib/json/api_txn.h"
#include "lib/json/api_write.h"
#include "lib/json/json_internal.h"

static void put_operation(struct json_writer *w, const struct txn_result *r)
{
    const struct row *row = &r->row;
    if (r->kind == TXN_PUT) {
        json_write_object(w, "op", "put", "key", json_bytes(row->key), "version", row->version,
                          "lease", JSON_IF(row->lease, json_decimal(row->lease)));
    } else if (r->kind == TXN_DELETE) {
        json_write_object(w, "op", "delete", "key", json_bytes(row->key), "deleted", r->flag);
    } else if (r->kind == TXN_GET && !r->flag) {
        json_write_object(w, "op", "get", "key", json_bytes(row->key), "found", false);
    } else {
        json_begin(w, "op", r->kind == TXN_GET ? "get" : "add", "found",
                   JSON_IF_TRUE(r->kind == TXN_GET));
        api_item_fields(w, row, true);
        json_end(w);
    }
}

int api_txn_reply_encode(const struct api_response *response, struct buf *out)
{
    struct slice rest = response->results;
    struct txn_result result;
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "succeeded", response->written->existed, "version", response->written->version);
    if (response->results_gone)
        json_fields(w, "results_gone", true);
    else
        json_fields(w, "results", JSON_OPEN_ARRAY);
    while (!response->results_gone && txn_result_next(&rest, &result))
        put_operation(w, &result);
    return json_finish(w);
}

int api_result_encode(const struct txn_result *result, kv_version version, struct buf *out)
{
    const struct json_value lease =
        JSON_IF(result->kind != TXN_DELETE_RANGE, json_decimal(result->row.lease));
    if (result->kind == TXN_GRANT || result->kind == TXN_RENEW)
        return json_write_object(API_JSON_TO(out), "lease", lease, "ttl_ms", result->number);
    return json_write_object(API_JSON_TO(out), "lease", lease, "deleted", result->number, "more",
                             result->flag, "version", version);
}

int api_results_gone_encode(const struct apply_result *written, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "version", written->version, "timestamp",
                             written->timestamp_ms, "results_gone", true);
}

int api_version_encode(kv_version version, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "version", version);
}

int api_count_encode(uint64_t count, kv_version index, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "count", count, "index", index);
}

/* ---- leases ---- */

static void begin_lease(struct json_writer *w, const struct api_lease *lease)
{
    json_begin(w, "lease", json_decimal(lease->id), "ttl_ms", lease->ttl_ms, "remaining_ms",
               lease->remaining_ms);
}

int api_lease_list_encode(const struct api_leases *page, kv_version index, struct buf *out)
{
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "leases", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < page->count; i++) {
        begin_lease(w, &page->leases[i]);
        json_end(w);
    }
    return w->code ? w->code : api_page_end(out, page->next, index);
}

int api_lease_encode(const struct api_leases *page, kv_version index, struct buf *out)
{
    struct json_writer *w = API_JSON_TO(out);
    begin_lease(w, &page->leases[0]);
    json_fields(w, "keys", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < page->key_count; i++)
        json_write_object(w, "key", json_bytes(page->keys[i].key), "waiters",
                          page->keys[i].waiters);
    return w->code ? w->code : api_page_end(out, page->next, index);
}

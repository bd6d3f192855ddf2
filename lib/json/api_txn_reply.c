/* The responses to transactions, counts, range deletes and calls on leases. */
#include "lib/json/api.h"
#include "lib/json/api_txn.h"
#include "lib/json/json_internal.h"

static int finish(struct buf *out, int code)
{
    return code ? code : buf_append_byte(out, '}');
}

static int put_key_after(struct buf *out, const char *lead, struct slice key)
{
    int code = buf_append_str(out, lead);
    return code ? code : json_bytes_member("key", key, out);
}

static int put_operation(struct buf *out, const struct txn_result *r)
{
    int code;
    if (r->kind == TXN_PUT) {
        code = put_key_after(out, "{\"op\":\"put\",", r->row.key);
        code = code ? code : json_put_u64_after(out, ",\"version\":", r->row.version);
        if (code == 0 && r->row.lease != 0)
            code = json_put_lease_after(out, ",\"lease\":", r->row.lease);
    } else if (r->kind == TXN_DELETE) {
        code = put_key_after(out, "{\"op\":\"delete\",", r->row.key);
        code = code ? code : json_put_bool_after(out, ",\"deleted\":", r->flag);
    } else if (r->kind == TXN_GET && !r->flag) {
        code = put_key_after(out, "{\"op\":\"get\",", r->row.key);
        code = code ? code : buf_append_str(out, ",\"found\":false");
    } else {
        code = buf_append_str(out, r->kind == TXN_GET ? "{\"op\":\"get\",\"found\":true,"
                                                      : "{\"op\":\"add\",");
        code = code ? code : json_put_item_fields(out, &r->row, true);
    }
    return finish(out, code);
}

int api_txn_reply_encode(const struct api_response *response, struct buf *out)
{
    struct slice rest = response->results;
    struct txn_result result;
    int code = json_put_bool_after(out, "{\"succeeded\":", response->written->existed);
    code = code ? code : json_put_u64_after(out, ",\"version\":", response->written->version);
    if (response->results_gone)
        return code ? code : buf_append_str(out, ",\"results_gone\":true}");
    code = code ? code : buf_append_str(out, ",\"results\":[");
    for (bool first = true; code == 0 && txn_result_next(&rest, &result); first = false) {
        code = first ? 0 : buf_append_byte(out, ',');
        code = code ? code : put_operation(out, &result);
    }
    return code ? code : buf_append_str(out, "]}");
}

int api_result_encode(const struct txn_result *result, kv_version version, struct buf *out)
{
    bool of_lease = result->kind != TXN_DELETE_RANGE;
    int code = of_lease ? json_put_lease_after(out, "{\"lease\":", result->row.lease) : 0;
    code = code ? code : buf_append_byte(out, of_lease ? ',' : '{');
    if (result->kind == TXN_GRANT || result->kind == TXN_RENEW)
        return finish(out, code ? code : json_put_u64_after(out, "\"ttl_ms\":", result->number));
    code = code ? code : json_put_u64_after(out, "\"deleted\":", result->number);
    code = code ? code : json_put_bool_after(out, ",\"more\":", result->flag);
    return finish(out, code ? code : json_put_u64_after(out, ",\"version\":", version));
}

int api_results_gone_encode(const struct apply_result *written, struct buf *out)
{
    int code = json_put_u64_after(out, "{\"version\":", written->version);
    code = code ? code : json_put_u64_after(out, ",\"timestamp\":", written->timestamp_ms);
    return code ? code : buf_append_str(out, ",\"results_gone\":true}");
}

int api_version_encode(kv_version version, struct buf *out)
{
    return finish(out, json_put_u64_after(out, "{\"version\":", version));
}

int api_count_encode(uint64_t count, kv_version index, struct buf *out)
{
    int code = json_put_u64_after(out, "{\"count\":", count);
    return finish(out, code ? code : json_put_u64_after(out, ",\"index\":", index));
}

/* ---- leases ---- */

/* The object is left open. */
static int put_lease(struct buf *out, const struct api_lease *lease)
{
    int code = json_put_lease_after(out, "{\"lease\":", lease->id);
    code = code ? code : json_put_u64_after(out, ",\"ttl_ms\":", lease->ttl_ms);
    return code ? code : json_put_u64_after(out, ",\"remaining_ms\":", lease->remaining_ms);
}

int api_lease_list_encode(const struct api_leases *page, kv_version index, struct buf *out)
{
    int code = buf_append_str(out, "{\"leases\":[");
    for (size_t i = 0; code == 0 && i < page->count; i++) {
        code = i == 0 ? 0 : buf_append_byte(out, ',');
        code = finish(out, code ? code : put_lease(out, &page->leases[i]));
    }
    return code ? code : api_page_end(out, page->next, index);
}

int api_lease_encode(const struct api_leases *page, kv_version index, struct buf *out)
{
    int code = put_lease(out, &page->leases[0]);
    code = code ? code : buf_append_str(out, ",\"keys\":[");
    for (size_t i = 0; code == 0 && i < page->key_count; i++) {
        code = put_key_after(out, i == 0 ? "{" : ",{", page->keys[i].key);
        code = code ? code : json_put_u64_after(out, ",\"waiters\":", page->keys[i].waiters);
        code = finish(out, code);
    }
    return code ? code : api_page_end(out, page->next, index);
}

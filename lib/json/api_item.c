/* Items and scan pages: the responses to reads and writes of keys. client_items.c decodes them. */
#include "lib/base/opt.h"
#include "lib/json/api.h"
#include "lib/json/json_internal.h"

/* ---- writing, without jansson because this is a hot path ---- */

int json_put_lease_after(struct buf *out, const char *lead, uint64_t id)
{
    char digits[DECIMAL_BYTES];
    decimal(id, digits);
    return json_put_text_after(out, lead, digits);
}

int json_put_item_fields(struct buf *out, const struct row *row, bool with_value)
{
    int code = json_bytes_member("key", row->key, out);
    if (code == 0 && with_value) {
        code = buf_append_byte(out, ',');
        if (code == 0)
            code = json_bytes_member("value", row->value, out);
    }
    if (code == 0)
        code = json_put_u64_after(out, ",\"version\":", row->version);
    if (code == 0)
        code = json_put_u64_after(out, ",\"timestamp\":", row->timestamp_ms);
    if (code == 0 && row->created != 0)
        code = json_put_u64_after(out, ",\"created\":", row->created);
    if (code == 0 && row->writes != 0)
        code = json_put_u64_after(out, ",\"writes\":", row->writes);
    if (code == 0 && row->lease != 0)
        code = json_put_lease_after(out, ",\"lease\":", row->lease);
    return code;
}

static int put_item(struct buf *out, const struct row *row, bool with_value)
{
    int code = buf_append_byte(out, '{');
    if (code == 0)
        code = json_put_item_fields(out, row, with_value);
    return code < 0 ? code : buf_append_byte(out, '}');
}

int api_item_encode(const struct row *row, bool with_value, struct buf *out)
{
    return put_item(out, row, with_value);
}

int api_deleted_encode(struct slice key, bool deleted, uint64_t version, struct buf *out)
{
    int code = buf_append_byte(out, '{');
    if (code == 0)
        code = json_bytes_member("key", key, out);
    if (code == 0)
        code = json_put_bool_after(out, ",\"deleted\":", deleted);
    if (code == 0)
        code = json_put_u64_after(out, ",\"version\":", version);
    return code < 0 ? code : buf_append_byte(out, '}');
}

int api_page_begin(struct buf *out)
{
    return buf_append_str(out, "{\"items\":[");
}

int api_page_row(struct buf *out, const struct row *row, bool keys_only, bool first)
{
    int code = first ? 0 : buf_append_byte(out, ',');
    if (code < 0 || row->version > 0)
        return code < 0 ? code : put_item(out, row, !keys_only);
    code = buf_append_byte(out, '{');
    code = code < 0 ? code : json_bytes_member("key", row->key, out);
    return code < 0 ? code : buf_append_str(out, ",\"folder\":true}");
}

static int page_tail(const char *next, uint64_t index, struct buf *out)
{
    int code = buf_append_str(out, ",\"next\":");
    if (code == 0)
        code = next ? json_put_text(out, next) : buf_append_str(out, "null");
    if (code == 0)
        code = json_put_u64_after(out, ",\"index\":", index);
    return code < 0 ? code : buf_append_byte(out, '}');
}

int api_page_end(struct buf *out, const char *next, uint64_t index)
{
    int code = buf_append_byte(out, ']');
    return code < 0 ? code : page_tail(next, index, out);
}

int api_page_sum_encode(const struct api_page_sum *p, struct buf *out)
{
    int code = buf_append_str(out, "{\"digest\":");
    if (code == 0)
        code = json_put_hex128(out, p->digest);
    if (code == 0)
        code = json_put_u64_after(out, ",\"keys\":", p->keys);
    return code < 0 ? code : page_tail(p->next, p->index, out);
}

/* ---- reading ---- */

bool json_read_lease(struct json_reader *r, const char *name, bool required, uint64_t *out)
{
    char digits[DECIMAL_BYTES];
    *out = 0;
    if (!json_read_text(r, name, required, digits, sizeof(digits)))
        return false;
    if (opt_parse_uint(digits, out) == 0)
        return true;
    *out = 0;
    json_reader_fail(r, name, "must be the id of a lease");
    return false;
}

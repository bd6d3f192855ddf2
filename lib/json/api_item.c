/* Items and scan pages: the responses to reads and writes of keys. */
#include "lib/base/mem.h"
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

static void item_init(struct api_item *i)
{
    *i = (struct api_item){};
    buf_init(&i->key, LIMIT_KEY_BYTES);
    buf_init(&i->value, LIMIT_VALUE_BYTES_CEILING);
}

void api_item_release(struct api_item *i)
{
    buf_release(&i->key);
    buf_release(&i->value);
}

static void read_item(struct json_reader *r, struct api_item *i)
{
    json_read_bytes(r, "key", "key_base64", true, LIMIT_KEY_BYTES, &i->key);
    i->has_value =
        json_read_bytes(r, "value", "value_base64", false, LIMIT_VALUE_BYTES_CEILING, &i->value);
    i->has_deleted = json_read_bool(r, "deleted", false, &i->deleted);
    json_read_bool(r, "folder", false, &i->folder);
    json_read_u64(r, "version", !i->folder, &i->version);
    json_read_u64(r, "timestamp", false, &i->timestamp_ms);
    json_read_u64(r, "created", false, &i->created);
    json_read_u64(r, "writes", false, &i->writes);
    json_read_lease(r, "lease", false, &i->lease);
}

int api_item_decode(struct slice body, struct api_item *i, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct api_item found;
    item_init(&found);
    struct json_reader r;
    json_reader_init(&r, root, err);
    read_item(&r, &found);
    code = json_reader_end(&r, MEMBERS_MORE);
    if (code == 0)
        *i = found;
    else
        api_item_release(&found);
    json_decref(root);
    return code;
}

void api_page_release(struct api_page *p)
{
    for (size_t i = 0; i < p->count; i++)
        api_item_release(&p->items[i]);
    mem_free(p->items);
    mem_free(p->next);
    *p = (struct api_page){};
}

static void read_page_tail(struct json_reader *r, char **cursor, uint64_t *index)
{
    const json_t *next = json_read(r, "next", true);
    if (json_is_string(next) && json_string_length(next) <= LIMIT_CURSOR_BYTES)
        *cursor = mem_strdup(json_string_value(next));
    else if (next && !json_is_null(next))
        json_reader_fail(r, "next", "must be a cursor or null");
    json_read_u64(r, "index", true, index);
}

static void read_page(struct json_reader *r, struct api_page *p)
{
    const json_t *items = json_read_array(r, "items", true);
    size_t count = items ? json_array_size(items) : 0;
    if (count > LIMIT_PAGE_ITEMS) {
        json_reader_fail(r, "items", "has more than %d elements", LIMIT_PAGE_ITEMS);
        return;
    }
    p->items = count ? mem_calloc(count, sizeof(*p->items)) : nullptr;
    for (; p->count < count; p->count++) {
        struct json_reader inner;
        if (!json_read_element(r, "items", items, p->count, &inner))
            return;
        item_init(&p->items[p->count]);
        read_item(&inner, &p->items[p->count]);
        json_read_close(r, &inner, MEMBERS_MORE);
    }
    read_page_tail(r, &p->next, &p->index);
}

int api_page_decode(struct slice body, struct api_page *p, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct api_page found = {};
    struct json_reader r;
    json_reader_init(&r, root, err);
    read_page(&r, &found);
    code = json_reader_end(&r, MEMBERS_MORE);
    if (code == 0)
        *p = found;
    else
        api_page_release(&found);
    json_decref(root);
    return code;
}

void api_page_sum_release(struct api_page_sum *p)
{
    mem_free(p->next);
    *p = (struct api_page_sum){};
}

int api_page_sum_decode(struct slice body, struct api_page_sum *p, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct api_page_sum found = {};
    struct json_reader r;
    json_reader_init(&r, root, err);
    json_read_hex128(&r, "digest", true, &found.digest);
    json_read_u64(&r, "keys", true, &found.keys);
    read_page_tail(&r, &found.next, &found.index);
    code = json_reader_end(&r, MEMBERS_MORE);
    if (code == 0)
        *p = found;
    else
        api_page_sum_release(&found);
    json_decref(root);
    return code;
}

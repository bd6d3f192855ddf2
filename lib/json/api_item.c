/* Items and scan pages: the responses to reads and writes of keys. client_items.c decodes them. */
#include "lib/base/opt.h"
#include "lib/json/api.h"
#include "lib/json/api_write.h"
#include "lib/json/json_internal.h"

/* ---- writing, without jansson because this is a hot path ---- */

void api_item_fields(struct json_writer *w, const struct row *row, bool with_value)
{
    json_fields(w, "key", json_bytes(row->key), "value",
                JSON_IF(with_value, json_bytes(row->value)), "version", row->version, "timestamp",
                row->timestamp_ms, "created", JSON_IF_NONZERO(row->created), "writes",
                JSON_IF_NONZERO(row->writes), "lease",
                JSON_IF(row->lease, json_decimal(row->lease)));
}

static int put_item(struct json_writer *w, const struct row *row, bool with_value)
{
    json_write(w, JSON_OPEN_OBJECT);
    api_item_fields(w, row, with_value);
    return json_end(w);
}

int api_item_encode(const struct row *row, bool with_value, struct buf *out)
{
    return put_item(API_JSON_TO(out), row, with_value);
}

int api_deleted_encode(struct slice key, bool deleted, uint64_t version, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "key", json_bytes(key), "deleted", deleted,
                             "version", version);
}

int api_page_begin(struct buf *out)
{
    return json_begin(JSON_TO(out), "items", JSON_OPEN_ARRAY);
}

int api_page_row(struct buf *out, const struct row *row, bool keys_only, bool first)
{
    struct json_writer *w = JSON_TO(out, .exact = true, .follows = !first);
    return row->version > 0 ? put_item(w, row, !keys_only)
                            : json_write_object(w, "key", json_bytes(row->key), "folder", true);
}

int api_page_end(struct buf *out, const char *next, uint64_t index)
{
    struct json_writer *w = json_resume(API_JSON_TO(out), "{[");
    json_end(w);
    json_fields(w, "next", next, "index", index);
    return json_end(w);
}

int api_page_sum_encode(const struct api_page_sum *p, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "digest", p->digest, "keys", p->keys, "next",
                             p->next, "index", p->index);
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

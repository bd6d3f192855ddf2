/* Decoders for the replies without items; client_items.c has the others of client_replies.h. */
#include "lib/json/client_replies.h"

#include <inttypes.h>
#include <string.h>

#include "lib/base/json_text.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api.h"
#include "lib/json/api_write.h"
#include "lib/json/client_internal.h"

const char *const reply_op_names[] = {
    [REPLY_PUT] = "put", [REPLY_DELETE] = "delete", [REPLY_ADD] = "add", [REPLY_GET] = "get"};

int reply_decode(struct slice body, object_reader *read, void *out, struct err *err)
{
    json_t *root = nullptr;
    struct json_reader r;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code != 0)
        return code;
    json_reader_init(&r, root, err);
    read(&r, out);
    code = json_reader_end(&r, MEMBERS_MORE);
    json_decref(root);
    return code;
}

static bool read_inner(struct json_reader *r, const char *name, object_reader *read, void *out)
{
    struct json_reader inner;
    if (!json_read_object(r, name, false, &inner))
        return false;
    read(&inner, out);
    json_read_close(r, &inner, MEMBERS_MORE);
    return true;
}

void *reply_read_list(struct json_reader *r, const char *name, bool required, object_reader *read,
                      size_t size, size_t *count)
{
    const json_t *array = json_read_array(r, name, required);
    size_t total = array ? json_array_size(array) : 0;
    char *list = nullptr;
    struct json_reader inner;
    *count = 0;
    /* The memory grows with the valid elements, which are far longer in JSON than invalid ones. */
    for (size_t space = 0; *count < total && json_read_element(r, name, array, *count, &inner);) {
        if (*count == space) {
            space = space * 2 + 4;
            list = mem_realloc(list, space * size);
        }
        read(&inner, memset(list + (*count)++ * size, 0, size));
        json_read_close(r, &inner, MEMBERS_MORE);
        if (r->code != 0)
            break;
    }
    return list;
}

static char *read_cursor(struct json_reader *r)
{
    const json_t *next = json_read(r, "next", true);
    if (json_is_string(next) && json_string_length(next) <= LIMIT_CURSOR_BYTES)
        return mem_strdup(json_string_value(next));
    if (next && !json_is_null(next))
        json_reader_fail(r, "next", "must be a cursor or null");
    return nullptr;
}

/* ---- items and numbers ---- */

void reply_item_fields(struct json_writer *w, const struct reply_item *item)
{
    json_fields(w, "key", json_bytes(json_contents(&item->key)), "value",
                JSON_IF(item->has_value, json_bytes(json_contents(&item->value))), "version",
                JSON_IF_NONZERO(item->version), "timestamp", JSON_IF_NONZERO(item->timestamp_ms),
                "created", JSON_IF_NONZERO(item->created), "writes", JSON_IF_NONZERO(item->writes),
                "lease", JSON_IF(item->lease, json_decimal(item->lease)));
}

bool reply_integer(struct slice text, int64_t *out)
{
    char digits[24];
    uint64_t size;
    bool negative = text.len > 0 && text.data[0] == '-';
    size_t len = text.len - negative;
    if (len == 0 || len >= sizeof(digits) || memchr(text.data, '\0', text.len))
        return false;
    memcpy(digits, text.data + negative, len);
    digits[len] = '\0';
    if (opt_parse_uint(digits, &size) != 0 || size > (uint64_t)INT64_MAX + negative)
        return false;
    *out = negative && size > 0 ? -(int64_t)(size - 1) - 1 : (int64_t)size;
    return true;
}

static void read_count(struct json_reader *r, void *out)
{
    json_read_u64(r, "count", true, out);
}

int reply_count_decode(struct slice body, uint64_t *count, struct err *err)
{
    return reply_decode(body, read_count, count, err);
}

struct deleted {
    uint64_t count, version;
    bool more;
};

static void read_deleted(struct json_reader *r, void *out)
{
    struct deleted *d = out;
    json_read_u64(r, "deleted", true, &d->count);
    json_read_bool(r, "more", true, &d->more);
    json_read_u64(r, "version", true, &d->version);
}

int reply_deleted_decode(struct slice body, uint64_t *count, bool *more, uint64_t *version,
                         struct err *err)
{
    struct deleted d = {};
    int code = reply_decode(body, read_deleted, &d, err);
    *count = d.count;
    *more = d.more;
    *version = d.version;
    return code;
}

/* ---- transactions ---- */

static bool take_version(void *version, struct json_text *t, struct slice name)
{
    return json_text_is(name, "version") ? json_text_u64(t, JSON_INTEGER_MAX, version)
                                         : json_text_skip(t);
}

int reply_txn_version(struct slice body, uint64_t *version, struct err *err)
{
    struct json_text t;
    struct buf scratch;
    *version = 0;
    buf_init(&scratch, body.len);
    json_text_init(&t, body, &scratch);
    bool valid = json_text_object(&t, take_version, version) && json_text_end(&t) &&
                 (*version > 0 || json_text_fail(&t, "the field 'version' is missing"));
    buf_release(&scratch);
    return valid ? 0 : err_set(err, ERR_BAD_REQUEST, "%s", t.why);
}

static bool branch_writes(const json_t *branch)
{
    for (size_t i = 0; i < json_array_size(branch); i++) {
        const char *op = json_string_value(json_object_get(json_array_get(branch, i), "op"));
        if (!op || strcmp(op, reply_op_names[REPLY_GET]) != 0)
            return true;
    }
    return false;
}

bool request_txn_writes(struct slice body)
{
    json_t *root = nullptr;
    if (json_parse_object(body, LIMIT_JSON_DEPTH, &root, nullptr) != 0)
        return true;
    bool writes = branch_writes(json_object_get(root, "then")) ||
                  branch_writes(json_object_get(root, "else"));
    json_decref(root);
    return writes;
}

bool request_first_key(struct slice body, struct buf *key)
{
    json_t *root = nullptr;
    bool found = false;
    if (json_parse_object(body, LIMIT_JSON_DEPTH, &root, nullptr) != 0)
        return false;
    for (void *at = json_object_iter(root); at && !found; at = json_object_iter_next(root, at)) {
        json_t *first = json_array_get(json_object_iter_value(at), 0);
        struct json_reader r;
        if (!json_is_object(first))
            continue;
        buf_release(key);
        json_reader_init(&r, first, nullptr);
        found = json_read_bytes(&r, "key", "key_base64", false, LIMIT_KEY_BYTES, key);
    }
    json_decref(root);
    return found;
}

static void read_condition(struct json_reader *r, void *out)
{
    struct reply_condition *c = out;
    json_read_bytes(r, "key", "key_base64", true, LIMIT_KEY_BYTES, &c->key);
    json_read_u64(r, "version", true, &c->version);
    json_read_bool(r, "held", true, &c->held);
    json_read_bool(r, "fence", false, &c->fence);
}

static void read_found(struct json_reader *r, void *out)
{
    struct reply_found *f = out;
    f->conditions =
        reply_read_list(r, "found", false, read_condition, sizeof(*f->conditions), &f->count);
}

static void read_error_found(struct json_reader *r, void *out)
{
    read_inner(r, "error", read_found, out);
}

void reply_found_release(struct reply_found *found)
{
    for (size_t i = 0; i < found->count; i++)
        buf_release(&found->conditions[i].key);
    mem_free(found->conditions);
    *found = (struct reply_found){};
}

int reply_found_decode(struct slice body, struct reply_found *found, struct err *err)
{
    *found = (struct reply_found){};
    int code = reply_decode(body, read_error_found, found, err);
    if (code != 0)
        reply_found_release(found);
    return code;
}

bool reply_fence_failed(struct slice body)
{
    struct reply_found found;
    bool failed = false;
    if (reply_found_decode(body, &found, nullptr) != 0)
        return false;
    for (size_t i = 0; i < found.count; i++)
        failed |= found.conditions[i].fence && !found.conditions[i].held;
    reply_found_release(&found);
    return failed;
}

/* ---- leases ---- */

static void read_lease(struct json_reader *r, void *out)
{
    struct reply_lease *lease = out;
    json_read_lease(r, "lease", true, &lease->id);
    json_read_u64(r, "ttl_ms", true, &lease->ttl_ms);
    json_read_u64(r, "remaining_ms", false, &lease->remaining_ms);
}

int reply_lease_decode(struct slice body, uint64_t *lease, uint64_t *ttl_ms, struct err *err)
{
    struct reply_lease found = {};
    int code = reply_decode(body, read_lease, &found, err);
    *lease = found.id;
    *ttl_ms = found.ttl_ms;
    return code;
}

static void read_lease_key(struct json_reader *r, void *out)
{
    struct reply_lease_key *k = out;
    json_read_bytes(r, "key", "key_base64", true, LIMIT_KEY_BYTES, &k->key);
    json_read_u64(r, "waiters", false, &k->waiters);
}

static void read_leases(struct json_reader *r, void *out)
{
    struct reply_leases *p = out;
    if (json_read(r, "leases", false)) {
        p->leases = reply_read_list(r, "leases", true, read_lease, sizeof(*p->leases), &p->count);
    } else {
        p->leases = mem_zalloc(sizeof(*p->leases));
        p->count = 1;
        read_lease(r, p->leases);
        p->keys = reply_read_list(r, "keys", true, read_lease_key, sizeof(*p->keys), &p->key_count);
    }
    p->next = read_cursor(r);
}

void reply_leases_release(struct reply_leases *page)
{
    for (size_t i = 0; i < page->key_count; i++)
        buf_release(&page->keys[i].key);
    mem_free(page->keys);
    mem_free(page->leases);
    mem_free(page->next);
    *page = (struct reply_leases){};
}

int reply_leases_decode(struct slice body, struct reply_leases *page, struct err *err)
{
    *page = (struct reply_leases){};
    int code = reply_decode(body, read_leases, page, err);
    if (code != 0)
        reply_leases_release(page);
    return code;
}

/* Decoders for the replies that format 3 added; see client_replies.h. */
#include "lib/json/client_replies.h"

#include <inttypes.h>
#include <string.h>

#include "lib/base/json_text.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api.h"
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

static void read_lease_id(struct json_reader *r, bool required, uint64_t *id)
{
    char text[24];
    if (json_read_text(r, "lease", required, text, sizeof(text)) && opt_parse_uint(text, id) != 0)
        json_reader_fail(r, "lease", "must be a decimal number");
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

static void read_item(struct json_reader *r, void *out)
{
    struct reply_item *i = out;
    json_read_bytes(r, "key", "key_base64", true, LIMIT_KEY_BYTES, &i->key);
    i->has_value =
        json_read_bytes(r, "value", "value_base64", false, LIMIT_VALUE_BYTES_CEILING, &i->value);
    json_read_u64(r, "version", false, &i->version);
    json_read_u64(r, "timestamp", false, &i->timestamp_ms);
    json_read_u64(r, "created", false, &i->created);
    json_read_u64(r, "writes", false, &i->writes);
    read_lease_id(r, false, &i->lease);
}

void reply_item_release(struct reply_item *item)
{
    buf_release(&item->key);
    buf_release(&item->value);
}

int reply_item_decode(struct slice body, struct reply_item *item, struct err *err)
{
    *item = (struct reply_item){};
    int code = reply_decode(body, read_item, item, err);
    if (code == 0 && item->version == 0)
        code = err_set(err, ERR_BAD_REQUEST, "field 'version' is missing");
    if (code != 0)
        reply_item_release(item);
    return code;
}

static void read_dump_line(struct json_reader *r, void *out)
{
    struct reply_item *item = out;
    read_item(r, item);
    if (item->key.len == 0)
        json_reader_fail(r, "key", "must not be empty");
    if (!item->has_value)
        json_reader_fail(r, "value", "is missing");
}

int dump_line_decode(struct slice line, struct reply_item *item, struct err *err)
{
    *item = (struct reply_item){};
    int code = reply_decode(line, read_dump_line, item, err);
    if (code != 0)
        reply_item_release(item);
    return code;
}

int reply_item_encode(const struct reply_item *item, struct buf *out)
{
    const struct {
        const char *lead;
        uint64_t value;
    } numbers[] = {{",\"version\":", item->version},
                   {",\"timestamp\":", item->timestamp_ms},
                   {",\"created\":", item->created},
                   {",\"writes\":", item->writes}};
    int code = json_bytes_member("key", slice_of(item->key.data, item->key.len), out);
    if (code == 0 && item->has_value)
        code = buf_append_byte(out, ',');
    if (code == 0 && item->has_value)
        code = json_bytes_member("value", slice_of(item->value.data, item->value.len), out);
    for (size_t i = 0; code == 0 && i < sizeof(numbers) / sizeof(numbers[0]); i++)
        if (numbers[i].value > 0)
            code = json_put_u64_after(out, numbers[i].lead, numbers[i].value);
    if (code == 0 && item->lease > 0)
        code = buf_printf(out, ",\"lease\":\"%" PRIu64 "\"", item->lease);
    return code;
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

/* Accepts the operations up to `last`. */
static enum reply_op read_op(struct json_reader *r, enum reply_op last)
{
    struct slice name;
    if (json_read_string(r, "op", true, &name)) {
        for (enum reply_op op = REPLY_PUT; op <= last; op++)
            if (json_text_is(name, reply_op_names[op]))
                return op;
        json_reader_fail(r, "op", "is not a known operation");
    }
    return REPLY_PUT;
}

static void read_result(struct json_reader *r, void *out)
{
    struct reply_result *result = out;
    result->op = read_op(r, REPLY_GET);
    if (result->op == REPLY_GET || result->op == REPLY_DELETE)
        json_read_bool(r, result->op == REPLY_GET ? "found" : "deleted", true, &result->existed);
    read_item(r, &result->item);
}

static void read_txn(struct json_reader *r, void *out)
{
    struct reply_txn *txn = out;
    json_read_bool(r, "succeeded", true, &txn->succeeded);
    json_read_u64(r, "version", true, &txn->version);
    json_read_bool(r, "results_gone", false, &txn->results_gone);
    txn->results = reply_read_list(r, "results", !txn->results_gone, read_result,
                                   sizeof(*txn->results), &txn->count);
}

void reply_txn_release(struct reply_txn *txn)
{
    for (size_t i = 0; i < txn->count; i++)
        reply_item_release(&txn->results[i].item);
    mem_free(txn->results);
    *txn = (struct reply_txn){};
}

int reply_txn_decode(struct slice body, struct reply_txn *txn, struct err *err)
{
    *txn = (struct reply_txn){};
    int code = reply_decode(body, read_txn, txn, err);
    if (code != 0)
        reply_txn_release(txn);
    return code;
}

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
    read_lease_id(r, true, &lease->id);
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

/* ---- watches ---- */

static void read_event(struct json_reader *r, void *out)
{
    struct reply_event *e = out;
    e->deleted = read_op(r, REPLY_DELETE) == REPLY_DELETE;
    json_read_bool(r, "expired", false, &e->expired);
    read_item(r, &e->item);
    e->has_before = read_inner(r, "before", read_item, &e->before);
}

static void read_events(struct json_reader *r, void *out)
{
    struct reply_events *line = out;
    uint64_t version, timestamp_ms;
    line->ended = json_read(r, "error", false) != nullptr;
    line->events =
        reply_read_list(r, "events", false, read_event, sizeof(*line->events), &line->count);
    json_read_u64(r, "version", line->count > 0, &version);
    json_read_u64(r, "timestamp", false, &timestamp_ms);
    json_read_u64(r, "next", !line->ended, &line->next);
    json_read_u64(r, "index", false, &line->index);
    for (size_t i = 0; i < line->count; i++) {
        line->events[i].item.version = version;
        line->events[i].item.timestamp_ms = timestamp_ms;
    }
}

void reply_events_release(struct reply_events *events)
{
    for (size_t i = 0; i < events->count; i++) {
        reply_item_release(&events->events[i].item);
        reply_item_release(&events->events[i].before);
    }
    mem_free(events->events);
    *events = (struct reply_events){};
}

int reply_events_decode(struct slice line, struct reply_events *events, struct err *err)
{
    *events = (struct reply_events){};
    int code = reply_decode(line, read_events, events, err);
    if (code == 0 && events->ended)
        code = api_error_decode(line, &events->error, err);
    if (code != 0)
        reply_events_release(events);
    return code;
}

struct page {
    struct reply_events *events;
    char *cursor;
};

static void read_row(struct json_reader *r, void *out)
{
    read_item(r, &((struct reply_event *)out)->item);
}

static void read_page(struct json_reader *r, void *out)
{
    struct page *p = out;
    struct reply_events *e = p->events;
    e->events = reply_read_list(r, "items", true, read_row, sizeof(*e->events), &e->count);
    json_read_u64(r, "index", true, &e->index);
    p->cursor = read_cursor(r);
}

int reply_page_decode(struct slice body, struct reply_events *events, char **cursor,
                      struct err *err)
{
    *events = (struct reply_events){.initial = true};
    struct page page = {events, nullptr};
    int code = reply_decode(body, read_page, &page, err);
    if (code != 0) {
        reply_events_release(events);
        mem_free(page.cursor);
        return code;
    }
    *cursor = page.cursor;
    return 0;
}

/* ---- mirrors ---- */

static void read_lost(struct json_reader *r, void *out)
{
    struct reply_lost *page = out;
    struct reply_events *all = &page->events;
    all->events = reply_read_list(r, "events", true, read_event, sizeof(*all->events), &all->count);
    json_read_bool(r, "complete", true, &page->complete);
    json_read_bool(r, "users_lost", false, &page->users_lost);
    page->next = read_cursor(r);
}

int reply_lost_decode(struct slice body, struct reply_lost *page, struct err *err)
{
    *page = (struct reply_lost){};
    int code = reply_decode(body, read_lost, page, err);
    if (code != 0) {
        reply_events_release(&page->events);
        mem_free(page->next);
    }
    return code;
}

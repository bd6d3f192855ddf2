/* Decodes the replies that have items: those for one key, pages, transactions and the lines of a watch. */
#include "lib/json/client_items.h"

#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/json_internal.h"

/* ---- values ---- */

static bool read_lease(struct field_stream *s, void *id)
{
    char digits[DECIMAL_BYTES] = "";
    struct slice text;
    const bool valid = field_read_string(s, &text);
    if (text.len > 0 && text.len < sizeof(digits))
        memcpy(digits, text.data, text.len);
    if (strlen(digits) != text.len || opt_parse_uint(digits, id) != 0)
        field_fail(s, nullptr, "must be the id of a lease");
    return valid;
}

static bool read_op(struct field_stream *s, void *out)
{
    enum reply_op *op = out;
    struct slice name;
    const bool valid = field_read_string(s, &name);
    for (*op = REPLY_PUT; *op < REPLY_GET && !json_text_is(name, reply_op_names[*op]);)
        ++*op;
    if (!json_text_is(name, reply_op_names[*op]))
        field_fail(s, nullptr, "is not a known operation");
    return valid;
}

static bool read_cursor(struct field_stream *s, void *out)
{
    char **cursor = out;
    struct slice text;
    if (json_text_null(&s->text))
        return true;
    const bool valid = field_read_string(s, &text);
    if (text.data && text.len <= LIMIT_CURSOR_BYTES)
        *cursor = memcpy(mem_zalloc(text.len + 1), text.data, text.len);
    else
        field_fail(s, nullptr, "must be a cursor or null");
    return valid;
}

/* Returns an array of `count` elements with space for another. Its size is a power of two. */
static void *grow(void *array, size_t count, size_t size)
{
    return (count & (count - 1)) == 0 ? mem_realloc(array, (count > 0 ? 2 * count : 1) * size)
                                      : array;
}

/* ---- items ---- */

/* An item with the fields that it has as an event, or as the result of an operation. */
struct extended_item {
    struct api_item item; /* must be the first field */
    enum reply_op op;
    bool found, expired;
    struct reply_item before; /* zeroed if there is none */
};

enum item_field : uint8_t {
    KEY,
    VALUE,
    VERSION,
    TIMESTAMP,
    CREATED,
    WRITES,
    LEASE,
    KEY_BASE64,
    VALUE_BASE64,
    DELETED,
    FOLDER,
    OP, /* the first field that a plain item lacks */
    FOUND,
    EXPIRED,
    BEFORE,
    ITEM_FIELDS
};

static field_reader read_before;

static const struct field item_fields[ITEM_FIELDS] = {
    [KEY] = FIELD("key", field_read_bytes, struct api_item, key),
    [VALUE] = FIELD("value", field_read_bytes, struct api_item, value),
    [VERSION] = FIELD("version", field_read_u64, struct api_item, version),
    [TIMESTAMP] = FIELD("timestamp", field_read_u64, struct api_item, timestamp_ms),
    [CREATED] = FIELD("created", field_read_u64, struct api_item, created),
    [WRITES] = FIELD("writes", field_read_u64, struct api_item, writes),
    [LEASE] = FIELD("lease", read_lease, struct api_item, lease),
    [KEY_BASE64] = FIELD("key_base64", field_read_base64, struct api_item, key),
    [VALUE_BASE64] = FIELD("value_base64", field_read_base64, struct api_item, value),
    [DELETED] = FIELD("deleted", field_read_bool, struct api_item, deleted),
    [FOLDER] = FIELD("folder", field_read_bool, struct api_item, folder),
    [OP] = FIELD("op", read_op, struct extended_item, op),
    [FOUND] = FIELD("found", field_read_bool, struct extended_item, found),
    [EXPIRED] = FIELD("expired", field_read_bool, struct extended_item, expired),
    [BEFORE] = FIELD("before", read_before, struct extended_item, before),
};

static bool has_bytes(struct field_stream *s, const struct field_object *o, enum item_field plain,
                      enum item_field base64)
{
    if (field_is_present(o, plain) && field_is_present(o, base64))
        field_fail(s, item_fields[plain].name, "cannot be combined with '%s'",
                   item_fields[base64].name);
    return field_is_present(o, plain) || field_is_present(o, base64);
}

static void check_item(struct field_stream *s, const struct field_object *o)
{
    struct api_item *item = o->out;
    if (!has_bytes(s, o, KEY, KEY_BASE64))
        field_require(s, o, 1U << KEY);
    item->has_value = has_bytes(s, o, VALUE, VALUE_BASE64);
    item->has_deleted = field_is_present(o, DELETED);
}

/* Reads the first `count` fields of the table. Those from OP on need `item` to be part of a struct extended_item. */
static bool read_fields(struct field_stream *s, struct api_item *item, size_t count,
                        void (*check)(struct field_stream *s, const struct field_object *o))
{
    *item = (struct api_item){};
    buf_init(&item->key, LIMIT_KEY_BYTES);
    buf_init(&item->value, LIMIT_VALUE_BYTES_CEILING);
    return field_read_object(
        s,
        &(struct field_object){.fields = item_fields, .count = count, .out = item, .check = check});
}

static void check_stored(struct field_stream *s, const struct field_object *o)
{
    const struct api_item *item = o->out;
    check_item(s, o);
    if (!item->folder)
        field_require(s, o, 1U << VERSION);
}

static bool read_stored(struct field_stream *s, void *item)
{
    return read_fields(s, item, OP, check_stored);
}

void api_item_release(struct api_item *i)
{
    buf_release(&i->key);
    buf_release(&i->value);
}

int api_item_decode(struct slice body, struct api_item *i, struct err *err)
{
    struct api_item found = {};
    const int code = field_stream_decode(body, read_stored, &found, err);
    if (code == 0)
        *i = found;
    else
        api_item_release(&found);
    return code;
}

struct reply_item reply_item_of(const struct api_item *item)
{
    return (struct reply_item){item->key,          item->value,   item->has_value, item->version,
                               item->timestamp_ms, item->created, item->writes,    item->lease};
}

void reply_item_release(struct reply_item *item)
{
    buf_release(&item->key);
    buf_release(&item->value);
}

int reply_item_decode(struct slice body, struct reply_item *item, struct err *err)
{
    struct api_item found = {};
    int code = api_item_decode(body, &found, err);
    *item = reply_item_of(&found);
    if (code == 0 && item->version == 0)
        code = err_set(err, ERR_BAD_REQUEST, "field 'version' is missing");
    if (code != 0)
        reply_item_release(item);
    return code;
}

static void check_dump_line(struct field_stream *s, const struct field_object *o)
{
    const struct api_item *item = o->out;
    check_item(s, o);
    if (item->key.len == 0)
        field_fail(s, "key", "must not be empty");
    if (!item->has_value)
        field_require(s, o, 1U << VALUE);
}

bool dump_line_read(struct field_stream *s, void *out)
{
    struct api_item item;
    const bool valid = read_fields(s, &item, OP, check_dump_line);
    *(struct reply_item *)out = reply_item_of(&item);
    return valid;
}

/* ---- pages ---- */

static bool read_page_item(struct field_stream *s, void *page)
{
    struct api_page *p = page;
    p->items = grow(p->items, p->count, sizeof(*p->items));
    if (p->count == LIMIT_PAGE_ITEMS)
        field_fail(s, "items", "has more than %d elements", LIMIT_PAGE_ITEMS);
    return read_stored(s, &p->items[p->count++]);
}

static bool read_page_items(struct field_stream *s, void *page)
{
    return field_read_array(s, read_page_item, page);
}

static bool read_page(struct field_stream *s, void *page)
{
    static const struct field fields[] = {
        FIELD_OF_ALL("items", read_page_items),
        FIELD("next", read_cursor, struct api_page, next),
        FIELD("index", field_read_u64, struct api_page, index),
    };
    return field_read_object(s, &(struct field_object){FIELDS(fields), page, .required = 3});
}

void api_page_release(struct api_page *p)
{
    for (size_t i = 0; i < p->count; i++)
        api_item_release(&p->items[i]);
    mem_free(p->items);
    mem_free(p->next);
    *p = (struct api_page){};
}

int api_page_decode(struct slice body, struct api_page *p, struct err *err)
{
    struct api_page found = {};
    const int code = field_stream_decode(body, read_page, &found, err);
    if (code == 0)
        *p = found;
    else
        api_page_release(&found);
    return code;
}

static bool read_digest(struct field_stream *s, void *digest)
{
    struct slice text;
    const bool valid = field_read_string(s, &text);
    if (!text.data || hex128_parse((const char *)text.data, text.len, digest) < 0)
        field_fail(s, nullptr, "must be 32 hex digits");
    return valid;
}

static bool read_page_sum(struct field_stream *s, void *sum)
{
    static const struct field fields[] = {
        FIELD("digest", read_digest, struct api_page_sum, digest),
        FIELD("keys", field_read_u64, struct api_page_sum, keys),
        FIELD("next", read_cursor, struct api_page_sum, next),
        FIELD("index", field_read_u64, struct api_page_sum, index),
    };
    return field_read_object(s, &(struct field_object){FIELDS(fields), sum, .required = 4});
}

void api_page_sum_release(struct api_page_sum *p)
{
    mem_free(p->next);
    *p = (struct api_page_sum){};
}

int api_page_sum_decode(struct slice body, struct api_page_sum *p, struct err *err)
{
    struct api_page_sum found = {};
    const int code = field_stream_decode(body, read_page_sum, &found, err);
    if (code == 0)
        *p = found;
    else
        api_page_sum_release(&found);
    return code;
}

/* ---- transactions ---- */

static void check_result(struct field_stream *s, const struct field_object *o)
{
    const struct extended_item *e = o->out;
    field_require(s, o, 1U << OP);
    if (e->op == REPLY_GET || e->op == REPLY_DELETE)
        field_require(s, o, 1U << (e->op == REPLY_GET ? FOUND : DELETED));
    check_item(s, o);
}

static bool read_result(struct field_stream *s, void *out)
{
    struct reply_txn *txn = out;
    struct extended_item e = {};
    txn->results = grow(txn->results, txn->count, sizeof(*txn->results));
    const bool valid = read_fields(s, &e.item, FOUND + 1, check_result);
    const bool existed = e.op == REPLY_GET ? e.found : e.op == REPLY_DELETE && e.item.deleted;
    txn->results[txn->count++] = (struct reply_result){e.op, existed, reply_item_of(&e.item)};
    return valid;
}

static bool read_results(struct field_stream *s, void *txn)
{
    return field_read_array(s, read_result, txn);
}

enum txn_field : uint8_t { TXN_SUCCEEDED, TXN_VERSION, TXN_RESULTS };

static void check_txn(struct field_stream *s, const struct field_object *o)
{
    const struct reply_txn *txn = o->out;
    field_require(s, o, 1U << TXN_SUCCEEDED | 1U << TXN_VERSION);
    if (!txn->results_gone)
        field_require(s, o, 1U << TXN_RESULTS);
}

static bool read_txn(struct field_stream *s, void *txn)
{
    static const struct field fields[] = {
        [TXN_SUCCEEDED] = FIELD("succeeded", field_read_bool, struct reply_txn, succeeded),
        [TXN_VERSION] = FIELD("version", field_read_u64, struct reply_txn, version),
        [TXN_RESULTS] = FIELD_OF_ALL("results", read_results),
        FIELD("results_gone", field_read_bool, struct reply_txn, results_gone),
    };
    return field_read_object(s, &(struct field_object){FIELDS(fields), txn, .check = check_txn});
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
    const int code = field_stream_decode(body, read_txn, txn, err);
    if (code != 0)
        reply_txn_release(txn);
    return code;
}

/* ---- events ---- */

static bool read_before(struct field_stream *s, void *out)
{
    struct api_item item;
    if (json_text_null(&s->text))
        return true;
    const bool valid = read_fields(s, &item, OP, check_item);
    *(struct reply_item *)out = reply_item_of(&item);
    return valid;
}

static void check_event(struct field_stream *s, const struct field_object *o)
{
    const struct extended_item *e = o->out;
    field_require(s, o, 1U << OP);
    if (e->op != REPLY_PUT && e->op != REPLY_DELETE)
        field_fail(s, "op", "is not a known operation");
    check_item(s, o);
}

static bool read_event(struct field_stream *s, void *events)
{
    struct reply_events *all = events;
    struct extended_item e = {};
    all->events = grow(all->events, all->count, sizeof(*all->events));
    const bool valid = read_fields(s, &e.item, ITEM_FIELDS, check_event);
    all->events[all->count++] = (struct reply_event){.deleted = e.op == REPLY_DELETE,
                                                     .expired = e.expired,
                                                     .item = reply_item_of(&e.item),
                                                     .has_before = e.before.key.data != nullptr,
                                                     .before = e.before};
    return valid;
}

static bool read_events(struct field_stream *s, void *events)
{
    return field_read_array(s, read_event, events);
}

struct line {
    struct reply_events events;
    uint64_t version, timestamp_ms;
};

enum line_field : uint8_t { LINE_VERSION, LINE_NEXT, LINE_ERROR };

static void check_line(struct field_stream *s, const struct field_object *o)
{
    struct line *line = o->out;
    line->events.ended = field_is_present(o, LINE_ERROR);
    if (line->events.count > 0)
        field_require(s, o, 1U << LINE_VERSION);
    if (!line->events.ended)
        field_require(s, o, 1U << LINE_NEXT);
}

static bool read_line(struct field_stream *s, void *line)
{
    static const struct field fields[] = {
        [LINE_VERSION] = FIELD("version", field_read_u64, struct line, version),
        [LINE_NEXT] = FIELD("next", field_read_u64, struct line, events.next),
        [LINE_ERROR] = FIELD_OF_ALL("error", field_skip),
        FIELD("timestamp", field_read_u64, struct line, timestamp_ms),
        FIELD("events", read_events, struct line, events),
        FIELD("index", field_read_u64, struct line, events.index),
    };
    return field_read_object(s, &(struct field_object){FIELDS(fields), line, .check = check_line});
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
    struct line found = {};
    int code = field_stream_decode(line, read_line, &found, err);
    *events = found.events;
    for (size_t i = 0; i < events->count; i++) {
        events->events[i].item.version = found.version;
        events->events[i].item.timestamp_ms = found.timestamp_ms;
    }
    if (code == 0 && events->ended)
        code = api_error_decode(line, &events->error, err);
    if (code != 0)
        reply_events_release(events);
    return code;
}

void reply_events_take_page(struct reply_events *events, struct api_page *page)
{
    *events = (struct reply_events){.initial = true, .index = page->index};
    events->events = page->count > 0 ? mem_calloc(page->count, sizeof(*events->events)) : nullptr;
    for (; events->count < page->count; events->count++)
        events->events[events->count].item = reply_item_of(&page->items[events->count]);
    mem_free(page->items);
    *page = (struct api_page){.next = page->next};
}

static bool read_lost(struct field_stream *s, void *page)
{
    static const struct field fields[] = {
        FIELD("events", read_events, struct reply_lost, events),
        FIELD("complete", field_read_bool, struct reply_lost, complete),
        FIELD("next", read_cursor, struct reply_lost, next),
        FIELD("users_lost", field_read_bool, struct reply_lost, users_lost),
    };
    return field_read_object(s, &(struct field_object){FIELDS(fields), page, .required = 3});
}

int reply_lost_decode(struct slice body, struct reply_lost *page, struct err *err)
{
    *page = (struct reply_lost){};
    const int code = field_stream_decode(body, read_lost, page, err);
    if (code != 0) {
        reply_events_release(&page->events);
        mem_free(page->next);
    }
    return code;
}

/*
 * Parses histories of JSON lines, the format that raftkv-bench and raftkv-check write:
 *
 *     {"process":3,"type":"invoke","op":"put","key":"k","value":"v","time":123}
 *     {"process":3,"type":"ok","op":"put","version":42,"time":456}
 *
 * The objects may also span lines or be elements of an array, as other programs print them.
 * Unknown fields are ignored, but fields that would change the meaning of a scan are rejected.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/json_text.h"
#include "lib/base/mem.h"
#include "lib/check/history/parse/parse_internal.h"

#define JSON_INTEGER_MAX ((UINT64_C(1) << 53) - 1)

struct line {
    struct history_parser *parser;
    struct history_event event;
    struct history_item item; /* the array element that is being read */
    uint32_t prefix;
    uint32_t seen, item_seen;        /* one bit for each field that has been read */
    uint8_t item_kind;               /* the operation of an element of "ops" */
    const char *scan_only_by_prefix; /* a field that was present and that a scan must not have */
};

/* ---- values ---- */

bool parse_json_bytes(struct json_text *t, struct intern *in, bool base64, uint32_t *id)
{
    struct slice text;
    if (!json_text_string(t, &text))
        return false;
    if (!base64) {
        *id = intern_add(in, text);
        return true;
    }
    uint8_t *bytes = mem_alloc(text.len / 4 * 3 + 1);
    size_t len = 0;
    bool good =
        text.len % 4 == 0 &&
        (text.len == 0 || base64_decode(bytes, &len, (const char *)text.data, text.len) == 0);
    if (good)
        *id = intern_add(in, slice_of(bytes, len));
    mem_free(bytes);
    return good || json_text_fail(t, "expected base64 with padding");
}

static bool read_value(struct line *l, struct json_text *t, bool base64, uint32_t *id)
{
    if (!base64 && json_text_null(t)) {
        *id = 0;
        return true;
    }
    return parse_json_bytes(t, &l->parser->history->values, base64, id);
}

static bool read_key(struct line *l, struct json_text *t, bool base64, uint32_t *id)
{
    return parse_json_bytes(t, &l->parser->history->keys, base64, id);
}

static bool read_kind(struct json_text *t, uint8_t *kind)
{
    static const uint8_t kinds[] = {HISTORY_PUT,    HISTORY_GET,  HISTORY_CAS,  HISTORY_DELETE,
                                    HISTORY_APPEND, HISTORY_SCAN, HISTORY_BATCH};
    struct slice word;
    if (!json_text_string(t, &word))
        return false;
    for (size_t i = 0; i < sizeof(kinds); i++)
        if (slice_is(word, history_kind_name(kinds[i]))) {
            *kind = kinds[i];
            return true;
        }
    return json_text_fail(t, "\"op\" must be one of put, get, delete, scan, batch, cas, append");
}

/* ---- elements of "items" and "ops" ---- */

enum { ITEM_KEY = 1, ITEM_VALUE = 2, ITEM_VERSION = 4, ITEM_OP = 8 };

static bool seen_twice(struct json_text *t, uint32_t *seen, uint32_t bit, struct slice name)
{
    if (*seen & bit)
        return !json_text_fail(t, "'%.*s' is given twice", (int)name.len, (const char *)name.data);
    *seen |= bit;
    return false;
}

static bool item_member(void *argument, struct json_text *t, struct slice name)
{
    struct line *l = argument;
    static const struct {
        const char *name;
        uint32_t bit;
        bool base64;
    } members[] = {
        {"key", ITEM_KEY, false},         {"value", ITEM_VALUE, false},
        {"version", ITEM_VERSION, false}, {"op", ITEM_OP, false},
        {"key_base64", ITEM_KEY, true},   {"value_base64", ITEM_VALUE, true},
    };
    for (size_t i = 0; i < sizeof(members) / sizeof(members[0]); i++) {
        if (!slice_is(name, members[i].name))
            continue;
        if (seen_twice(t, &l->item_seen, members[i].bit, name))
            return false;
        switch (members[i].bit) {
        case ITEM_KEY: return read_key(l, t, members[i].base64, &l->item.key);
        case ITEM_VALUE: return read_value(l, t, members[i].base64, &l->item.value);
        case ITEM_OP: return read_kind(t, &l->item_kind);
        default: return json_text_u64(t, JSON_INTEGER_MAX, &l->item.version);
        }
    }
    return json_text_skip(t);
}

static bool read_item(struct line *l, struct json_text *t)
{
    l->item = (struct history_item){};
    l->item_seen = 0;
    if (!json_text_object(t, item_member, l))
        return false;
    if (!(l->item_seen & ITEM_KEY))
        return json_text_fail(t, "'key' is missing in an element");
    return true;
}

static bool keep_item(struct line *l)
{
    history_add_item(l->parser->history, l->item);
    l->event.item_count++;
    return true;
}

static bool scanned_item(void *argument, struct json_text *t)
{
    struct line *l = argument;
    if (!read_item(l, t))
        return false;
    if (l->item.value == 0)
        return json_text_fail(t, "'value' is missing in an item");
    return keep_item(l);
}

static bool batched_item(void *argument, struct json_text *t)
{
    struct line *l = argument;
    if (!read_item(l, t))
        return false;
    if (!(l->item_seen & ITEM_OP) ||
        (l->item_kind != HISTORY_PUT && l->item_kind != HISTORY_DELETE))
        return json_text_fail(t, "'op' of an element must be put or delete");
    if ((l->item_kind == HISTORY_PUT) != (l->item.value != 0))
        return json_text_fail(t, "a put must have a 'value', and a delete must not");
    return keep_item(l);
}

static int item_order(const void *a, const void *b)
{
    const struct history_item *x = a, *y = b;
    return (x->key > y->key) - (x->key < y->key);
}

/* Reads the operations of a batch, and sorts them to detect a duplicate key. */
static bool read_batch(struct line *l, struct json_text *t)
{
    if (!json_text_array(t, batched_item, l))
        return false;
    if (l->event.item_count == 0)
        return json_text_fail(t, "'ops' is empty");
    struct history_item *items = l->parser->history->items + l->event.items;
    qsort(items, l->event.item_count, sizeof(*items), item_order);
    for (uint32_t i = 1; i < l->event.item_count; i++)
        if (items[i].key == items[i - 1].key)
            return json_text_fail(t, "a key appears twice in the batch");
    return true;
}

/* ---- fields of a line ---- */

enum member {
    MEMBER_PROCESS,
    MEMBER_TYPE,
    MEMBER_OP,
    MEMBER_KEY,
    MEMBER_VALUE,
    MEMBER_EXPECT,
    MEMBER_PREFIX,
    MEMBER_ITEMS,
    MEMBER_OPS,
    MEMBER_VERSION,
    MEMBER_INDEX,
    MEMBER_TIME,
    MEMBER_DELETED,
    MEMBER_SHARDED,
    MEMBER_OF_SCAN,
};

/* Each of up to millions of lines looks up about seven names here. Comparing lengths first rules
 * out most rows. */
#define MEMBER(name, member, base64) {name, sizeof(name) - 1, member, base64}
static const struct member_row {
    const char *name;
    size_t len;
    enum member member;
    bool base64;
} member_rows[] = {
    MEMBER("process", MEMBER_PROCESS, false),
    MEMBER("type", MEMBER_TYPE, false),
    MEMBER("op", MEMBER_OP, false),
    MEMBER("key", MEMBER_KEY, false),
    MEMBER("value", MEMBER_VALUE, false),
    MEMBER("time", MEMBER_TIME, false),
    MEMBER("version", MEMBER_VERSION, false),
    MEMBER("index", MEMBER_INDEX, false),
    MEMBER("expect", MEMBER_EXPECT, false),
    MEMBER("prefix", MEMBER_PREFIX, false),
    MEMBER("items", MEMBER_ITEMS, false),
    MEMBER("ops", MEMBER_OPS, false),
    MEMBER("deleted", MEMBER_DELETED, false),
    MEMBER("sharded", MEMBER_SHARDED, false),
    MEMBER("key_base64", MEMBER_KEY, true),
    MEMBER("value_base64", MEMBER_VALUE, true),
    MEMBER("expect_base64", MEMBER_EXPECT, true),
    MEMBER("prefix_base64", MEMBER_PREFIX, true),
    MEMBER("start", MEMBER_OF_SCAN, false),
    MEMBER("end", MEMBER_OF_SCAN, false),
    MEMBER("limit", MEMBER_OF_SCAN, false),
    MEMBER("cursor", MEMBER_OF_SCAN, false),
    MEMBER("max_bytes", MEMBER_OF_SCAN, false),
    MEMBER("keys_only", MEMBER_OF_SCAN, false),
};

static bool read_type(struct line *l, struct json_text *t)
{
    struct slice word;
    if (!json_text_string(t, &word))
        return false;
    return parse_type(word, &l->event.type) ||
           json_text_fail(t, "\"type\" must be one of invoke, ok, fail, info");
}

static bool read_process(struct line *l, struct json_text *t)
{
    uint64_t n;
    if (!json_text_u64(t, UINT32_MAX - 1, &n))
        return false;
    l->event.process = (uint32_t)n;
    return true;
}

static bool read_deleted(struct line *l, struct json_text *t)
{
    bool deleted;
    if (!json_text_bool(t, &deleted))
        return false;
    l->event.existed = deleted ? HISTORY_EXISTED : HISTORY_WAS_ABSENT;
    return true;
}

static bool read_sharded(struct line *l, struct json_text *t)
{
    bool sharded;
    if (!json_text_bool(t, &sharded))
        return false;
    l->parser->history->sharded |= sharded;
    return true;
}

static bool read_items(struct line *l, struct json_text *t, bool batch)
{
    if (l->event.has_items)
        return json_text_fail(t, "'items' and 'ops' cannot be combined");
    l->event.has_items = true;
    l->event.items = l->parser->history->item_count;
    return batch ? read_batch(l, t) : json_text_array(t, scanned_item, l);
}

static bool read_member(struct line *l, struct json_text *t, const struct member_row *row)
{
    struct history_event *e = &l->event;
    switch (row->member) {
    case MEMBER_PROCESS: return read_process(l, t);
    case MEMBER_TYPE: return read_type(l, t);
    case MEMBER_OP: e->has_kind = true; return read_kind(t, &e->kind);
    case MEMBER_KEY: return read_key(l, t, row->base64, &e->key);
    case MEMBER_VALUE: return read_value(l, t, row->base64, &e->value);
    case MEMBER_EXPECT: return read_value(l, t, row->base64, &e->expect);
    case MEMBER_PREFIX: return read_key(l, t, row->base64, &l->prefix);
    case MEMBER_ITEMS: return read_items(l, t, false);
    case MEMBER_OPS: return read_items(l, t, true);
    case MEMBER_VERSION: return json_text_u64(t, JSON_INTEGER_MAX, &e->version);
    case MEMBER_INDEX: return json_text_u64(t, JSON_INTEGER_MAX, &e->index);
    case MEMBER_TIME: e->has_ns = true; return json_text_u64(t, JSON_INTEGER_MAX, &e->ns);
    case MEMBER_DELETED: return read_deleted(l, t);
    case MEMBER_SHARDED: return read_sharded(l, t);
    case MEMBER_OF_SCAN: l->scan_only_by_prefix = row->name; return json_text_skip(t);
    }
    return false;
}

static bool line_member(void *argument, struct json_text *t, struct slice name)
{
    struct line *l = argument;
    for (size_t i = 0; i < sizeof(member_rows) / sizeof(member_rows[0]); i++) {
        const struct member_row *row = &member_rows[i];
        if (name.len != row->len || memcmp(name.data, row->name, row->len) != 0)
            continue;
        if (row->member != MEMBER_OF_SCAN && seen_twice(t, &l->seen, 1U << row->member, name))
            return false;
        return read_member(l, t, row);
    }
    return json_text_skip(t);
}

static const char *wrong_with(struct line *l)
{
    struct history_event *e = &l->event;
    if (!(l->seen & 1U << MEMBER_PROCESS))
        return "'process' is missing";
    if (!(l->seen & 1U << MEMBER_TYPE))
        return "'type' is missing";
    if (!e->has_kind && e->type == HISTORY_INVOKE)
        return "'op' is missing";
    if (e->has_kind && e->kind == HISTORY_SCAN) {
        if (l->scan_only_by_prefix)
            return "only scans by 'prefix' can be checked; start, end, limit, max_bytes, cursor "
                   "and keys_only are not supported";
        e->key = l->prefix;
    }
    return nullptr;
}

static int read_object(struct history_parser *p, struct slice text, uint32_t number, bool ends,
                       struct err *err)
{
    struct line line = {.parser = p, .prefix = HISTORY_NO_ID};
    struct json_text t;
    if (p->history->ledger ||
        (p->history->event_count == 0 && !p->jepsen_objects && parse_is_ledger_object(p, text)))
        return parse_ledger_object(p, text, number, ends, err);
    if (p->history->event_count == 0 && !p->jepsen_objects)
        p->jepsen_objects = parse_is_jepsen_object(p, text);
    if (p->jepsen_objects)
        return parse_jepsen_object(p, text, number, err);
    history_event_init(&line.event);
    line.event.line = number;
    json_text_init(&t, text, &p->scratch);
    if (!json_text_object(&t, line_member, &line) || !json_text_end(&t))
        return parse_fail(p, number, err, "%s%s", t.why,
                          ends ? " (the file ends in this line)" : "");
    const char *wrong = wrong_with(&line);
    if (wrong)
        return parse_fail(p, number, err, "%s", wrong);
    return parse_event(p, &line.event, err);
}

/* ---- objects that span lines or are in an array ---- */

static size_t skip_blanks(struct slice bytes)
{
    size_t at = 0;
    while (at < bytes.len && (parse_is_blank(bytes.data[at]) || bytes.data[at] == ','))
        at++;
    return at;
}

/* Returns true if the input begins with "[", or with a line that has only "{". */
static bool is_spread(struct slice bytes)
{
    size_t at = skip_blanks(bytes);
    if (at == bytes.len || bytes.data[at] != '{')
        return at < bytes.len && bytes.data[at] == '[';
    while (++at < bytes.len && parse_is_blank(bytes.data[at]))
        if (bytes.data[at] == '\n')
            return true;
    return false;
}

/* Returns the length of the first object, including its closing brace, or 0 if it is incomplete. */
static size_t object_bytes(struct slice bytes)
{
    uint32_t depth = 0;
    bool in_string = false;
    for (size_t i = 0; i < bytes.len; i++) {
        uint8_t c = bytes.data[i];
        if (c == '"')
            in_string = !in_string;
        else if (in_string)
            i += c == '\\';
        else if (c == '{')
            depth++;
        else if (c == '}' && --depth == 0)
            return i + 1;
    }
    return 0;
}

static int parse_spread(struct history_parser *p, struct slice bytes, bool last, size_t *used,
                        struct err *err)
{
    size_t at = skip_blanks(bytes);
    *used = at;
    if (at == bytes.len)
        return 0;
    uint32_t line = p->line + parse_count_lines(slice_of(bytes.data, at));
    if (bytes.data[at] == '[' || bytes.data[at] == ']') {
        ++*used;
        return parse_bracket(p, bytes.data[at], line, err);
    }
    if (bytes.data[at] != '{')
        return parse_fail(p, line, err, "expected an object {…}");
    struct slice rest = slice_of(bytes.data + at, bytes.len - at);
    size_t len = object_bytes(rest);
    if (len == 0 && last)
        return parse_fail(p, line, err, "the file ends in the object that begins here");
    *used = len > 0 ? at + len : 0;
    return len > 0 ? read_object(p, slice_of(rest.data, len), line, false, err) : 0;
}

int history_parse_json(struct history_parser *p, struct slice bytes, bool last, size_t *used,
                       struct err *err)
{
    struct slice text;
    if (p->history->event_count == 0 && !p->jepsen_objects && !p->spread)
        p->spread = is_spread(bytes);
    if (p->spread)
        return parse_spread(p, bytes, last, used, err);
    if (!parse_line(bytes, last, &text, used) || text.len == 0)
        return 0;
    return read_object(p, text, p->line, *used == text.len, err);
}

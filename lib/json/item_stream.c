/* The splitter only counts brackets. The decoder validates each item, and the frame that is left around the items. */
#include "lib/json/item_stream.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/json_text.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/client_items.h"

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

/* ---- the fields of an object ---- */

enum kind : uint8_t {
    KEY,
    VALUE,
    FLAGS,
    NAMESPACE,
    PARTITION,
    KEY_BASE64,
    LEASE,
    CREATED,
    MODIFIED,
    HEADER,
    ITEMS,
    MORE,
    NEXT,
    TTL,
    TTL_MS,
    EXPIRES,
    OTHER
};
static_assert(OTHER + 1 == ITEM_FIELD_KINDS);
enum {
    OF_ITEM = 1 << KEY | 1 << KEY_BASE64,
    OF_CONSUL = (1 << (PARTITION + 1)) - 1,
    OF_TTL = 1 << TTL | 1 << TTL_MS,
    OF_ETCD = 1 << CREATED | 1 << MODIFIED
};

/* The origins whose items may have a field. An export may have been decoded, and then keeps its other fields. */
enum : uint8_t {
    IN_NO_ITEM = 0,
    IN_DUMP = 1 << ITEM_OF_DUMP,
    IN_CONSUL = 1 << ITEM_OF_CONSUL,
    IN_ANY = IN_DUMP | IN_CONSUL | 1 << ITEM_OF_ETCD
};

static const struct field_name {
    char name[16];
    enum kind kind;
    uint8_t origins;
} field_names[] = {
    {"key", KEY, IN_ANY},
    {"value", VALUE, IN_ANY},
    {"version", OTHER, IN_ANY},
    {"timestamp", OTHER, IN_ANY},
    {"created", OTHER, IN_ANY},
    {"writes", OTHER, IN_ANY},
    {"lease", LEASE, IN_ANY},
    {"expires", EXPIRES, IN_ANY},
    {"key_base64", KEY_BASE64, IN_DUMP},
    {"value_base64", OTHER, IN_DUMP},
    {"ttl", TTL, IN_ANY},
    {"TTL", TTL, IN_ANY}, /* as in etcd */
    {"ttl_ms", TTL_MS, IN_ANY},
    {"create_revision", CREATED, IN_ANY},
    {"mod_revision", MODIFIED, IN_ANY},
    /* consul kv export */
    {"flags", FLAGS, IN_ANY},
    {"namespace", NAMESPACE, IN_ANY},
    {"partition", PARTITION, IN_ANY},
    /* Consul's GET /v1/kv */
    {"Key", KEY, IN_CONSUL},
    {"Value", VALUE, IN_CONSUL},
    {"Flags", FLAGS, IN_CONSUL},
    {"Namespace", NAMESPACE, IN_CONSUL},
    {"Partition", PARTITION, IN_CONSUL},
    {"Session", LEASE, IN_CONSUL},
    {"LockIndex", OTHER, IN_CONSUL},
    {"CreateIndex", OTHER, IN_CONSUL},
    {"ModifyIndex", OTHER, IN_CONSUL},
    /* the objects around items */
    {"header", HEADER, IN_NO_ITEM},
    {"items", ITEMS, IN_NO_ITEM},
    {"more", MORE, IN_NO_ITEM},
    {"next", NEXT, IN_NO_ITEM},
};

constexpr size_t FIELD_NAMES = sizeof(field_names) / sizeof(field_names[0]);
static_assert(FIELD_NAMES < 64);

/* Returns the position of the name in `field_names`, or FIELD_NAMES if it is unknown. */
static size_t find_name(struct slice name)
{
    if (name.len == 0 || name.len >= sizeof(field_names[0].name))
        return FIELD_NAMES;
    size_t i = 0;
    for (const struct field_name *n = field_names; i < FIELD_NAMES; i++, n++)
        if ((uint8_t)n->name[0] == name.data[0] && n->name[name.len] == '\0' &&
            memcmp(n->name, name.data, name.len) == 0)
            break;
    return i;
}

static void note_unknown(struct item_fields *f, struct slice name, unsigned origins)
{
    for (unsigned origin = 0; origin < ITEM_OF_NOTHING; origin++) {
        if ((origins | f->excluded) & 1U << origin)
            continue;
        f->excluded |= 1U << origin;
        for (size_t i = 0; i < name.len && i + 1 < sizeof(f->unknown[origin]); i++)
            f->unknown[origin][i] =
                name.data[i] >= ' ' && name.data[i] <= '~' ? (char)name.data[i] : '?';
    }
}

static struct slice *note_field(void *fields, struct slice name)
{
    static const struct field_name unknown = {.kind = OTHER, .origins = IN_NO_ITEM};
    struct item_fields *f = fields;
    const size_t i = find_name(name);
    const struct field_name *known = i < FIELD_NAMES ? &field_names[i] : &unknown;
    note_unknown(f, name, known->origins);
    if (i < FIELD_NAMES && (f->names >> i & 1))
        f->repeated = known->name;
    f->names |= UINT64_C(1) << i;
    f->present |= 1U << known->kind;
    return &f->text[known->kind];
}

/* The origin is known only after the last field, so the item is decoded as a line of a dump meanwhile. */
int item_stream_parse(struct slice text, struct item_fields *f, struct err *err)
{
    struct field_stream s = {.err = &f->flaw, .locate = note_field, .argument = f};
    *f = (struct item_fields){};
    const int code = field_stream_read(&s, text, dump_line_read, &f->line, err);
    if (code != 0)
        item_fields_release(f);
    else if (f->repeated)
        err_set(&f->flaw, ERR_BAD_REQUEST, "field '%s' has a duplicate", f->repeated);
    return code;
}

void item_fields_release(struct item_fields *f)
{
    reply_item_release(&f->line);
}

/* ---- splitting ---- */

void item_stream_init(struct item_stream *s, size_t item_bytes_max)
{
    *s = (struct item_stream){.line = 1, .item_line = 1};
    buf_init(&s->text, item_bytes_max);
    buf_init(&s->frame, item_bytes_max);
}

void item_stream_release(struct item_stream *s)
{
    buf_release(&s->text);
    buf_release(&s->frame);
}

/* Returns the length of the text without the blanks at its end, and without `last`, or 0 if it does not end with that. */
static size_t length_before(const struct buf *text, size_t end, const char *last)
{
    const size_t len = strlen(last);
    while (end > 0 && is_blank(text->data[end - 1]))
        end--;
    return end > len && text->data[end - len - 1] != '\\' &&
                   memcmp(text->data + end - len, last, len) == 0
               ? end - len
               : 0;
}

/* Returns where the array begins, if the text ends with the beginning of an array of items, and otherwise 0. */
static size_t array_of_items(const struct item_stream *s)
{
    const size_t array = length_before(&s->text, s->text.len, "["),
                 colon = length_before(&s->text, array, ":");
    return s->place == STREAM_OUTSIDE && s->depth == 2 && !s->is_item &&
                   (length_before(&s->text, colon, "\"items\"") ||
                    length_before(&s->text, colon, "\"kvs\""))
               ? array
               : 0;
}

static void swap_buffers(struct item_stream *s)
{
    const struct buf text = s->text;
    s->text = s->frame;
    s->frame = text;
}

static void begin_array(struct item_stream *s, size_t frame_len)
{
    s->text.len = frame_len;
    swap_buffers(s);
    s->depth = 0;
    s->place = STREAM_IN_ARRAY;
    s->is_nested = true;
}

static bool says_more_follow(const struct item_fields *f)
{
    return slice_has_prefix(f->text[MORE], slice_str("true")) ||
           slice_has_prefix(f->text[NEXT], slice_str("\""));
}

static int check_frame(struct item_stream *s, struct err *err)
{
    struct item_fields f;
    int code = item_stream_parse(slice_of(s->text.data, s->text.len), &f, err);
    item_fields_release(&f);
    s->is_partial = says_more_follow(&f);
    if (code == 0 && (f.present & OF_ITEM))
        return err_set(err, ERR_BAD_REQUEST, "the object has both a key and a list of items");
    return code;
}

static int add_bytes(struct item_stream *s, struct slice bytes, struct err *err)
{
    return buf_append(&s->text, bytes.data, bytes.len) == 0
               ? 0
               : err_set(err, ERR_TOO_LARGE, "it is longer than any key and value");
}

static int add(struct item_stream *s, uint8_t c, struct err *err)
{
    return add_bytes(s, (struct slice){&c, 1}, err);
}

/* Takes a byte that lies in no item, and in no object around items. */
static int take_between(struct item_stream *s, uint8_t c, struct err *err)
{
    if (is_blank(c))
        return 0;
    s->item_line = s->line;
    if (c == '{' && s->place != STREAM_AFTER_ITEM) {
        s->depth = 1;
        s->is_item = false;
        return add(s, c, err);
    }
    if (c == ',' && s->place == STREAM_AFTER_ITEM) {
        s->place = STREAM_IN_ARRAY;
        return 0;
    }
    if (c != ']' || s->place == STREAM_OUTSIDE)
        return err_set(err, ERR_BAD_REQUEST, "bad JSON: expected %s",
                       s->place == STREAM_AFTER_ITEM ? "',' or ']'" : "an object");
    swap_buffers(s);
    s->depth = s->text.len > 0;
    s->place = s->depth > 0 ? STREAM_AFTER_ARRAY : STREAM_OUTSIDE;
    return s->depth > 0 ? add(s, '0', err) : 0; /* in place of the array */
}

static int take_byte(struct item_stream *s, uint8_t c, struct err *err)
{
    if (s->in_string) {
        s->in_string = s->escaped || c != '"';
        s->escaped = !s->escaped && c == '\\';
        return c == '\n' ? err_set(err, ERR_BAD_REQUEST, "bad JSON: a string does not end")
                         : add(s, c, err);
    }
    if (c == '[' && s->depth == 0 && s->place == STREAM_OUTSIDE) {
        begin_array(s, 0);
        return 0;
    }
    if (c == '{' && array_of_items(s) > 0)
        begin_array(s, array_of_items(s));
    if (s->depth == 0)
        return take_between(s, c, err);
    if (c == ':' && s->depth == 1)
        s->is_item |= length_before(&s->text, s->text.len, "\"key\"") ||
                      length_before(&s->text, s->text.len, "\"key_base64\"");
    s->in_string = c == '"';
    s->depth += c == '{' || c == '[';
    s->depth -= c == '}' || c == ']';
    return add(s, c, err);
}

/* Consumes a run of bytes within an object in which take_byte would only track the strings. At
 * least one byte is left in `rest`. */
static int take_run(struct item_stream *s, struct slice *rest, struct err *err)
{
    static const bool matters[256] = {['"'] = true, ['\\'] = true, ['\n'] = true, [':'] = true,
                                      ['{'] = true, ['}'] = true,  ['['] = true,  [']'] = true};
    const uint8_t *at = rest->data, *last = at + rest->len - 1;
    bool in_string = s->in_string;
    for (; at < last; at++) {
        for (size_t plain = 8; in_string && plain == 8 && last - at > 8; at += plain)
            plain = json_text_plain_bytes(at);
        if (!matters[*at])
            continue;
        if (*at == '"')
            in_string = !in_string;
        else if (*at == '\\' && in_string && at + 1 < last && at[1] != '\n')
            at++;
        else if (*at == '\\' || *at == '\n' || (!in_string && (*at != ':' || !s->is_item)))
            break;
    }
    const struct slice run = {rest->data, (size_t)(at - rest->data)};
    s->in_string = in_string;
    *rest = (struct slice){at, rest->len - run.len};
    return add_bytes(s, run, err);
}

static void count_marks(struct item_stream *s, uint8_t c)
{
    const struct slice blanks = slice_of(s->blanks, s->blanks_len);
    if (c == '\n' && s->depth == 0 && s->place == STREAM_OUTSIDE) {
        s->dumps_begun += slice_compare(blanks, slice_str(DUMP_FIRST_MARK)) == 0;
        s->dumps_ended += slice_compare(blanks, slice_str(DUMP_LAST_MARK)) == 0;
    }
    if (c != ' ' && c != '\t' && c != '\r')
        s->blanks_len = 0;
    else if (c != '\r' && s->blanks_len < sizeof(s->blanks))
        s->blanks[s->blanks_len++] = (char)c;
}

int item_stream_next(struct item_stream *s, struct slice *rest, struct slice *item, struct err *err)
{
    *item = slice_of(nullptr, 0);
    while (rest->len > 0) {
        if (s->depth > 0 && !s->escaped && take_run(s, rest, err) != 0)
            return ERR_TOO_LARGE;
        if (s->depth == 0)
            buf_clear(&s->text);
        const uint8_t c = rest->data[0];
        int code = take_byte(s, c, err);
        *rest = slice_of(rest->data + 1, rest->len - 1);
        s->line += c == '\n';
        count_marks(s, c);
        if (code != 0)
            return code;
        if (s->depth > 0 || s->text.len == 0)
            continue;
        if (s->place != STREAM_AFTER_ARRAY) {
            s->place = s->place == STREAM_IN_ARRAY ? STREAM_AFTER_ITEM : STREAM_OUTSIDE;
            *item = slice_of(s->text.data, s->text.len);
            return 0;
        }
        s->place = STREAM_OUTSIDE;
        if (check_frame(s, err) != 0)
            return ERR_BAD_REQUEST;
    }
    return 0;
}

int item_stream_end(struct item_stream *s, struct err *err)
{
    count_marks(s, '\n');
    if (s->depth == 0 && s->place == STREAM_OUTSIDE)
        return 0;
    return err_set(err, ERR_BAD_REQUEST, "bad JSON: the input ends within %s",
                   s->depth > 0 ? "the object that begins here" : "an array");
}

/* ---- decoding ---- */

enum item_origin item_stream_origin(const struct item_fields *f)
{
    if (f->text[FLAGS].len > 0 && !(f->excluded & IN_CONSUL))
        return ITEM_OF_CONSUL;
    if ((f->present & OF_ETCD) == OF_ETCD)
        return ITEM_OF_ETCD;
    const bool is_frame =
        f->present == 1 << HEADER || slice_compare(f->text[ITEMS], slice_str("[]")) == 0;
    return is_frame && !(f->present & OF_ITEM) ? ITEM_OF_NOTHING : ITEM_OF_DUMP;
}

static bool is_given(struct slice text)
{
    return text.len > 0 && slice_compare(text, slice_str("null")) != 0;
}

/* Returns whether a number or an id is other than 0, in quotes or not. Consul's ids are hexadecimal. */
static bool is_set(struct slice text)
{
    size_t zeros = 0;
    while (zeros < text.len && (text.data[zeros] == '0' || text.data[zeros] == '"'))
        zeros++;
    return is_given(text) && zeros < text.len;
}

/* Like base64_decode, but ignores line breaks, which base64(1) inserts. `out` needs room for text.len bytes. */
static int decode_wrapped(uint8_t *out, size_t *out_len, struct slice text)
{
    char *joined = mem_alloc(text.len + 1);
    size_t len = 0;
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] != '\r' && text.data[i] != '\n')
            joined[len++] = (char)text.data[i];
    const int code = base64_decode(out, out_len, joined, len);
    mem_free(joined);
    return code;
}

/* Decodes a string field into `out`, from base64 if `encoded`. A field that is missing or null is
 * empty. */
static int take_bytes(struct json_text *t, struct slice text, const char *name, bool encoded,
                      size_t max, struct buf *out, struct err *err)
{
    struct slice string = {};
    json_text_init(t, text, t->scratch);
    if (text.len > 0 && !json_text_null(t) && !json_text_string(t, &string))
        return err_set(err, ERR_BAD_REQUEST, "field '%s' must be a string", name);
    buf_init(out, string.len + 1);
    buf_reserve(out, string.len + 1);
    if (!encoded)
        buf_append(out, string.data, string.len);
    else if (decode_wrapped(out->data, &out->len, string) != 0)
        return err_set(err, ERR_BAD_REQUEST, "field '%s' must be base64", name);
    return out->len <= max
               ? 0
               : err_set(err, ERR_TOO_LARGE, "field '%s' has more than %zu bytes", name, max);
}

static int decode_foreign(struct json_text *t, const struct item_fields *f, enum item_origin origin,
                          struct reply_item *item, struct err *err)
{
    int code = take_bytes(t, f->text[KEY], "key", origin == ITEM_OF_ETCD, LIMIT_KEY_BYTES,
                          &item->key, err);
    code = code ? code
                : take_bytes(t, f->text[VALUE], "value", true, LIMIT_VALUE_BYTES_CEILING,
                             &item->value, err);
    if (code == 0 && item->key.len == 0)
        code = err_set(err, ERR_BAD_REQUEST, "field 'key' must not be empty");
    item->has_value = is_given(f->text[VALUE]);
    item->lease = is_set(f->text[LEASE]);
    if (code == 0)
        return 0;
    reply_item_release(item);
    return err_prefix(err, "it has the fields of an export of %s",
                      origin == ITEM_OF_ETCD ? "etcd" : "Consul");
}

int item_stream_decode(struct item_fields *f, enum item_origin origin, struct reply_item *item,
                       struct err *err)
{
    struct buf scratch;
    *item = (struct reply_item){};
    if (f->excluded & 1U << origin)
        return err_set(err, ERR_BAD_REQUEST, "field '%s' is unknown; %s", f->unknown[origin],
                       f->excluded & IN_CONSUL ? "correct it, or remove it with jq"
                                               : "if the file is Consul's, give --format consul");
    if (origin == ITEM_OF_DUMP && f->flaw.code != 0)
        return err_copy(err, f->flaw.code, &f->flaw);
    if (origin == ITEM_OF_DUMP) {
        *item = f->line;
        f->line = (struct reply_item){};
        return 0;
    }
    buf_init(&scratch, f->text[KEY].len + f->text[VALUE].len);
    const int code = decode_foreign(&(struct json_text){.scratch = &scratch}, f, origin, item, err);
    buf_release(&scratch);
    return code;
}

/* Reads a number of `unit`, or a string with a duration. Redis writes -1 for a key that does not expire. */
static bool parse_ttl(struct slice text, const char *unit, uint64_t *ttl_ms)
{
    char duration[40];
    if (text.len + sizeof("ms") > sizeof(duration))
        return false;
    if (slice_compare(text, slice_str("-1")) == 0)
        return true;
    const size_t quotes = text.data[0] == '"';
    snprintf(duration, sizeof(duration), "%.*s", (int)(text.len - 2 * quotes),
             (const char *)text.data + quotes);
    const size_t digits = strspn(duration, "0123456789");
    if (!duration[digits])
        snprintf(duration + digits, sizeof(duration) - digits, "%s", unit);
    return opt_parse_duration(duration, ttl_ms) == 0;
}

static bool parse_number(struct slice text, uint64_t *number)
{
    char digits[24];
    if (text.len >= sizeof(digits))
        return false;
    snprintf(digits, sizeof(digits), "%.*s", (int)text.len, (const char *)text.data);
    return opt_parse_uint(digits, number) == 0;
}

int item_stream_details(const struct item_fields *f, struct item_details *details, struct err *err)
{
    const bool in_ms = is_given(f->text[TTL_MS]);
    const struct slice ttl = f->text[in_ms ? TTL_MS : TTL];
    *details = (struct item_details){
        .has_flags = is_set(f->text[FLAGS]),
        .fits_consul = (f->present & ~(unsigned)(OF_CONSUL | OF_TTL)) == 0,
        .is_partial = says_more_follow(f),
    };
    if (is_given(ttl) && !parse_ttl(ttl, in_ms ? "ms" : "s", &details->ttl_ms))
        return err_set(err, ERR_BAD_REQUEST,
                       "field '%s' must be a whole number, or a duration such as \"90s\"",
                       in_ms ? "ttl_ms" : "ttl");
    /* The least time that is accepted. A time in seconds, or a duration, would seem long past, and
     * the key would be left out. */
    constexpr uint64_t earliest_ms = 100'000'000'000;
    if (is_given(f->text[EXPIRES]) && (!parse_number(f->text[EXPIRES], &details->expires_ms) ||
                                       details->expires_ms < earliest_ms))
        return err_set(err, ERR_BAD_REQUEST,
                       "field 'expires' must be a time in milliseconds since 1970; for a duration, "
                       "use 'ttl'");
    return 0;
}

enum item_look item_stream_look(struct slice value)
{
    constexpr size_t word_bytes_max = 12;
    if (value.len == 0)
        return LOOKS_EITHER;
    uint8_t *bytes = mem_zalloc(value.len);
    size_t len = 0;
    const bool is_valid = decode_wrapped(bytes, &len, value) == 0;
    const bool is_text = is_valid && utf8_valid(bytes, len);
    mem_free(bytes);
    if (!is_valid)
        return LOOKS_PLAIN;
    return is_text || value.len > word_bytes_max || value.data[value.len - 1] == '=' ? LOOKS_BASE64
                                                                                     : LOOKS_EITHER;
}

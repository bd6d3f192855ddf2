/* Finds and encodes the fields of a value, by the rules in index.h. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/json_text.h"
#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/kv/index/index_internal.h"
#include "lib/kv/wire_internal.h"

enum {
    NEGATIVE = 1,
    ZERO = 2,
    POSITIVE = 3,
    EXPONENT_BIAS = 0x8000,
    /* No value has enough digits to bring a larger exponent back into range. */
    EXPONENT_CEILING = 1000000000,
    LONG_STRING = 0xff,
    LEN_BYTES = 2,
    LIST_BYTES = 1 + INDEX_ELEMENTS_MAX * (LEN_BYTES + INDEX_FIELD_BYTES),
};
static_assert(1 + 2 + INDEX_DIGITS_MAX + 1 <= INDEX_FIELD_BYTES, "a number fits");

/* ---- one field ---- */

void index_string_field(struct slice text, struct index_field *out)
{
    bool whole = text.len <= INDEX_STRING_BYTES;
    out->len = whole ? text.len : INDEX_STRING_BYTES;
    for (size_t i = 0; i < out->len; i++)
        out->data[i] = (uint8_t)(text.data[i] + 1);
    out->data[out->len++] = whole ? 0 : LONG_STRING;
    if (whole)
        return;
    uint8_t digest[SECRET_HASH_BYTES];
    secret_hash(text.data, text.len, digest);
    memcpy(out->data + out->len, digest, INDEX_HASH_BYTES);
    out->len += INDEX_HASH_BYTES;
}

struct number {
    bool negative;
    struct slice whole, fraction; /* the digits before and after the point */
    int64_t exponent;
};

static bool take_byte(struct slice *rest, uint8_t one, uint8_t other)
{
    if (rest->len == 0 || (rest->data[0] != one && rest->data[0] != other))
        return false;
    *rest = slice_of(rest->data + 1, rest->len - 1);
    return true;
}

static bool take_digits(struct slice *rest, struct slice *digits)
{
    size_t len = 0;
    while (len < rest->len && rest->data[len] >= '0' && rest->data[len] <= '9')
        len++;
    *digits = slice_of(rest->data, len);
    if (len > 0)
        *rest = slice_of(rest->data + len, rest->len - len);
    return len > 0;
}

static bool take_number(struct slice *rest, struct number *n)
{
    struct slice digits;
    *n = (struct number){.negative = take_byte(rest, '-', '-')};
    if (!take_digits(rest, &n->whole) || (n->whole.len > 1 && n->whole.data[0] == '0') ||
        (take_byte(rest, '.', '.') && !take_digits(rest, &n->fraction)))
        return false;
    if (!take_byte(rest, 'e', 'E'))
        return true;
    bool negative = rest->len > 0 && rest->data[0] == '-';
    take_byte(rest, '+', '-');
    if (!take_digits(rest, &digits))
        return false;
    for (size_t i = 0; i < digits.len && n->exponent < EXPONENT_CEILING; i++)
        n->exponent = n->exponent * 10 + (digits.data[i] - '0');
    n->exponent = negative ? -n->exponent : n->exponent;
    return true;
}

static uint8_t digit_at(const struct number *n, size_t i)
{
    return i < n->whole.len ? n->whole.data[i] : n->fraction.data[i - n->whole.len];
}

static bool number_field(const struct number *n, struct index_field *out)
{
    size_t first = 0, end = n->whole.len + n->fraction.len;
    while (first < end && digit_at(n, first) == '0')
        first++;
    while (first < end && digit_at(n, end - 1) == '0')
        end--;
    out->data[0] = first == end ? ZERO : n->negative ? NEGATIVE : POSITIVE;
    out->len = 1;
    if (first == end)
        return true;
    int64_t exponent = n->exponent + (int64_t)n->whole.len - (int64_t)first - 1;
    if (end - first > INDEX_DIGITS_MAX || exponent > INDEX_EXPONENT_MAX ||
        exponent < -INDEX_EXPONENT_MAX)
        return false;
    be16enc(out->data + 1, (uint16_t)(exponent + EXPONENT_BIAS));
    for (out->len = 3; first < end; first++)
        out->data[out->len++] = digit_at(n, first);
    out->data[out->len++] = 0;
    for (size_t i = 1; n->negative && i < out->len; i++)
        out->data[i] = (uint8_t)~out->data[i];
    return true;
}

bool index_number_field(struct slice text, struct index_field *out)
{
    struct number n;
    return take_number(&text, &n) && text.len == 0 && number_field(&n, out);
}

/* ---- JSON Pointers ---- */

bool index_path_valid(struct slice path)
{
    if (path.len == 0)
        return true;
    if (path.len > INDEX_PATH_BYTES || path.data[0] != '/' || !utf8_valid(path.data, path.len))
        return false;
    for (size_t i = 0; i < path.len; i++)
        if (path.data[i] == '~' &&
            (i + 1 == path.len || (path.data[i + 1] != '0' && path.data[i + 1] != '1')))
            return false;
    return true;
}

/* Returns the character at `*at` of a valid path, and advances past it. */
static uint8_t path_take(struct slice path, size_t *at)
{
    uint8_t c = path.data[(*at)++];
    return c != '~' ? c : path.data[(*at)++] == '0' ? '~' : '/';
}

/* Returns whether the first token of a valid path is `name`, and if so sets `*rest` to the others. */
static bool path_enters(struct slice path, struct slice name, struct slice *rest)
{
    size_t at = 1, matched = 0;
    while (at < path.len && path.data[at] != '/')
        if (matched == name.len || name.data[matched++] != path_take(path, &at))
            return false;
    *rest = slice_of(path.data + at, path.len - at);
    return matched == name.len;
}

/* A tag is a short hash of a name. Comparing tags first spares most comparisons of names with paths. */
static uint8_t tag_with(uint8_t tag, uint8_t c)
{
    return (uint8_t)(tag * 37 + c);
}

/* Stores the tag of each token of a valid path at the position of the slash before it. */
static void path_tags(struct slice path, uint8_t tags[INDEX_PATH_BYTES + 1])
{
    for (size_t at = 0; at < path.len;) {
        uint8_t *tag = &tags[at++];
        for (*tag = 0; at < path.len && path.data[at] != '/';)
            *tag = tag_with(*tag, path_take(path, &at));
    }
    tags[path.len] = 0;
}

/* ---- the fields of a value ---- */

/* What one pass over a value finds for one path and type. */
struct index_search {
    const struct index_definition *definition;
    uint8_t tags[INDEX_PATH_BYTES + 1];
    bool truncated;
    uint32_t count;
    struct buf fields;
    struct slice found[INDEX_ELEMENTS_MAX]; /* in ascending order; they point into `fields` */
    struct index_field lowest;              /* the lowest field in the parser's `wanted` range */
};

static_assert(INDEXES_MAX <= 32, "a set of searches is a uint32_t");

/* How a JSON value relates to the pointers. For a search in neither set, it is only checked. */
struct place {
    struct index_parser *parser;
    uint32_t on_path; /* the searches whose pointer names it, or passes through it */
    uint32_t named;   /* those that name it, or the array of which it is an element */
    /* For the searches in `on_path`: the bytes of the pointer that lead here. */
    uint16_t passed[INDEXES_MAX];
    uint8_t tags[INDEXES_MAX]; /* and the tag of its next token */
    unsigned depth;            /* the arrays and objects around it */
    uint32_t elements;         /* if it is an array: those that have been read */
};

static unsigned take_lowest(uint32_t *set)
{
    unsigned lowest = (unsigned)__builtin_ctz(*set);
    *set &= *set - 1;
    return lowest;
}

static void note_field(struct index_search *s, const struct index_field *field)
{
    const struct slice bytes = slice_of(field->data, field->len);
    struct buf *fields = &s->fields;
    uint32_t low = 0, high = s->count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        int order = slice_compare(s->found[middle], bytes);
        if (order == 0)
            return;
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    s->truncated |= s->count == INDEX_ELEMENTS_MAX;
    if (s->truncated)
        return;
    memmove(s->found + low + 1, s->found + low, (s->count++ - low) * sizeof(s->found[0]));
    s->found[low] = slice_of(fields->data + fields->len, bytes.len);
    buf_append(fields, bytes.data, bytes.len);
}

static void note_lowest(struct index_search *s, struct key_range wanted,
                        const struct index_field *field)
{
    const struct slice bytes = slice_of(field->data, field->len);
    if (s->lowest.len > 0)
        wanted.high = slice_of(s->lowest.data, s->lowest.len);
    if (key_range_has(wanted, bytes))
        s->lowest = *field;
}

static void forget_fields(struct index_search *s)
{
    s->lowest.len = 0;
    s->count = 0;
    s->truncated = false;
    buf_clear(&s->fields);
}

static void reach(struct place *p, unsigned i, size_t passed)
{
    struct index_search *s = p->parser->searches[i];
    p->on_path |= 1U << i;
    p->named |= (uint32_t)(passed == s->definition->path.len) << i;
    p->passed[i] = (uint16_t)passed;
    p->tags[i] = s->tags[passed];
    forget_fields(s); /* those of an earlier member of the same name */
}

static void enter(const struct place *p, struct slice name, struct place *inner)
{
    uint32_t set = p->on_path & ~p->named;
    uint8_t tag = 0;
    for (size_t i = 0; set != 0 && i < name.len; i++)
        tag = tag_with(tag, name.data[i]);
    if (set == 0 || !memchr(p->tags, tag, sizeof(p->tags)))
        return;
    while (set != 0) {
        unsigned i = take_lowest(&set);
        if (p->tags[i] != tag)
            continue;
        const struct slice path = p->parser->searches[i]->definition->path;
        struct slice rest = slice_of(path.data + p->passed[i], path.len - p->passed[i]);
        if (path_enters(rest, name, &rest))
            reach(inner, i, path.len - rest.len);
    }
}

static bool read_value(struct place *p, struct json_text *t);

static bool read_member(void *object, struct json_text *t, struct slice name)
{
    const struct place *p = object;
    struct place member = {.parser = p->parser, .depth = p->depth + 1};
    enter(p, name, &member);
    return read_value(&member, t);
}

static bool read_element(void *array, struct json_text *t)
{
    struct place *p = array;
    struct place element = {
        .parser = p->parser, .named = p->on_path & p->named, .depth = p->depth + 1};
    if (p->on_path & ~p->named) {
        uint8_t digits[10], *end = digits + sizeof(digits), *first = end;
        for (uint32_t n = p->elements++; first == end || n > 0; n /= 10)
            *--first = (uint8_t)('0' + n % 10);
        enter(p, slice_of(first, (size_t)(end - first)), &element);
    }
    return read_value(&element, t);
}

/* Checks a string or number, and notes it where it is a field. */
static bool read_scalar(const struct place *p, struct json_text *t, enum index_type type)
{
    struct slice text = slice_of(t->at, (size_t)(t->end - t->at));
    struct index_field field;
    struct number n;
    if (type == INDEX_STRING ? !json_text_string(t, &text) : !take_number(&text, &n))
        return false;
    if (type == INDEX_NUMBER)
        t->at = text.data;
    for (uint32_t set = p->named; set != 0;) {
        struct index_search *s = p->parser->searches[take_lowest(&set)];
        if (s->definition->type != type || (s->truncated && !p->parser->wanted))
            continue;
        if (type == INDEX_STRING)
            index_string_field(text, &field);
        else if (!number_field(&n, &field))
            continue;
        if (!s->truncated)
            note_field(s, &field);
        if (p->parser->wanted)
            note_lowest(s, *p->parser->wanted, &field);
    }
    return true;
}

static bool read_value(struct place *p, struct json_text *t)
{
    bool ignored;
    if (json_text_null(t)) /* this also passes white space */
        return true;
    switch (t->at < t->end ? *t->at : 0) {
    case '{': return p->depth < INDEX_DEPTH_MAX && json_text_object(t, read_member, p);
    case '[': return p->depth < INDEX_DEPTH_MAX && json_text_array(t, read_element, p);
    case '"': return read_scalar(p, t, INDEX_STRING);
    case 't':
    case 'f': return json_text_bool(t, &ignored);
    default: return read_scalar(p, t, INDEX_NUMBER);
    }
}

void index_parser_init(struct index_parser *p)
{
    *p = (struct index_parser){};
    buf_init(&p->text, LIMIT_VALUE_BYTES_CEILING);
    buf_init(&p->list, LIST_BYTES);
}

void index_parser_release(struct index_parser *p)
{
    buf_release(&p->text);
    buf_release(&p->list);
    for (unsigned i = 0; i < INDEXES_MAX && p->searches[i]; i++) {
        buf_release(&p->searches[i]->fields);
        mem_free(p->searches[i]);
        p->searches[i] = nullptr;
    }
}

static struct index_search *search_new(void)
{
    struct index_search *s = mem_alloc(sizeof(*s));
    buf_init(&s->fields, LIST_BYTES);
    int code = buf_reserve(&s->fields, LIST_BYTES); /* so that it never moves */
    ASSERT(code == 0);
    return s;
}

/* Definitions with the same path and type share a search, so each scalar is a field of at most two. */
static unsigned search_for(struct place *root, const struct index_definition *definition)
{
    struct index_search **searches = root->parser->searches;
    unsigned i = 0;
    for (; root->on_path >> i & 1; i++)
        if (searches[i]->definition->type == definition->type &&
            slice_compare(searches[i]->definition->path, definition->path) == 0)
            return i;
    if (!searches[i])
        searches[i] = search_new();
    searches[i]->definition = definition;
    path_tags(definition->path, searches[i]->tags);
    reach(root, i, 0);
    return i;
}

void index_parse(struct index_parser *p, const struct index_definition *const *definitions,
                 uint32_t count, struct slice value)
{
    static const uint8_t mark[] = {0xef, 0xbb, 0xbf};
    struct place root = {.parser = p};
    struct json_text t;
    ASSERT(count <= INDEXES_MAX);
    p->valid = false;
    if (value.len == 0 || count == 0)
        return;
    if (value.len >= sizeof(mark) && memcmp(value.data, mark, sizeof(mark)) == 0)
        value = slice_of(value.data + sizeof(mark), value.len - sizeof(mark));
    for (uint32_t i = 0; i < count; i++)
        p->search_of[i] = (uint8_t)search_for(&root, definitions[i]);
    json_text_init(&t, value, &p->text);
    p->valid = read_value(&root, &t) && json_text_end(&t);
}

struct slice index_parsed_list(struct index_parser *p, uint32_t definition)
{
    const struct index_search *s = p->valid ? p->searches[p->search_of[definition]] : nullptr;
    if (!s || s->count == 0)
        return slice_of(nullptr, 0);
    buf_clear(&p->list);
    buf_append_byte(&p->list, s->truncated);
    for (uint32_t i = 0; i < s->count; i++) {
        uint8_t len[LEN_BYTES];
        le16enc(len, (uint16_t)s->found[i].len);
        buf_append(&p->list, len, sizeof(len));
        buf_append(&p->list, s->found[i].data, s->found[i].len);
    }
    return slice_of(p->list.data, p->list.len);
}

struct slice index_list_of(struct index_parser *p, const struct index_definition *definition,
                           struct slice value)
{
    index_parse(p, &definition, 1, value);
    return index_parsed_list(p, 0);
}

struct slice index_lowest_field(struct index_parser *p, const struct index_definition *definition,
                                struct slice value, struct key_range range, bool *truncated)
{
    p->wanted = &range;
    index_parse(p, &definition, 1, value);
    p->wanted = nullptr;
    const struct index_search *s = p->valid ? p->searches[0] : nullptr;
    *truncated = s && s->truncated;
    return s ? slice_of(s->lowest.data, s->lowest.len) : slice_of(nullptr, 0);
}

/* ---- lists ---- */

struct index_list index_list_read(struct slice list)
{
    if (list.len == 0)
        return (struct index_list){.rest = list};
    struct index_list l = {slice_of(list.data + 1, list.len - 1), list.data[0] != 0, false};
    l.single = l.rest.len >= LEN_BYTES && l.rest.len - LEN_BYTES == le16dec(l.rest.data);
    return l;
}

bool index_list_next(struct index_list *list, struct slice *field)
{
    struct reader r = reader_of(list->rest);
    *field = reader_bytes(&r, reader_u16(&r));
    if (r.failed || field->len == 0 || field->len > INDEX_FIELD_BYTES)
        return false;
    list->rest = slice_of(r.at, r.left);
    return true;
}

/* A reader for EDN; see edn_internal.h. */
#include <string.h>

#include "lib/check/history/parse/edn_internal.h"
#include "lib/check/history/parse/parse_internal.h"

enum { DEPTH_MAX = 32 };

struct edn_text edn_text_of(struct slice text)
{
    return (struct edn_text){text.data, text.data + text.len, nullptr};
}

bool edn_fail(struct edn_text *t, const char *why)
{
    t->why = why;
    return false;
}

static bool next(struct edn_text *t, struct edn_form *f, int depth);

static bool skip(struct edn_text *t, int depth)
{
    struct edn_form dropped;
    while (t->at < t->end) {
        if (*t->at == ';') {
            const uint8_t *end = memchr(t->at, '\n', (size_t)(t->end - t->at));
            t->at = end ? end : t->end;
        } else if (parse_is_blank(*t->at) || *t->at == ',') {
            t->at++;
        } else if (*t->at == '#' && t->end - t->at > 1 && t->at[1] == '_') {
            t->at += 2;
            if (!next(t, &dropped, depth + 1))
                return false;
        } else {
            break;
        }
    }
    return true;
}

static bool ends_token(uint8_t c)
{
    return parse_is_blank(c) || memchr(",;\"()[]{}", c, 9) != nullptr;
}

static bool read_string(struct edn_text *t, struct edn_form *f)
{
    const uint8_t *from = ++t->at;
    while (t->at < t->end && *t->at != '"')
        t->at += *t->at == '\\' && t->end - t->at > 1 ? 2 : 1;
    if (t->at == t->end)
        return false;
    *f = (struct edn_form){EDN_STRING, slice_of(from, (size_t)(t->at - from))};
    t->at++;
    return true;
}

static bool read_collection(struct edn_text *t, struct edn_form *f, int depth)
{
    uint8_t open = *t->at, close = open == '(' ? ')' : open == '[' ? ']' : '}';
    const uint8_t *from = ++t->at;
    struct edn_form inner;
    while (skip(t, depth) && t->at < t->end && *t->at != close)
        if (!next(t, &inner, depth + 1))
            return false;
    if (t->why || t->at == t->end)
        return false;
    *f = (struct edn_form){open == '['   ? EDN_VECTOR
                           : open == '{' ? EDN_MAP
                                         : EDN_OTHER,
                           slice_of(from, (size_t)(t->at - from))};
    t->at++;
    return true;
}

/* Reads "#{…}" as a set, and "#tag form" as the form without its tag. */
static bool read_tagged(struct edn_text *t, struct edn_form *f, int depth)
{
    const uint8_t *tag = ++t->at;
    while (t->at < t->end && !ends_token(*t->at))
        t->at++;
    bool is_set = t->at == tag;
    if (!next(t, f, depth + 1))
        return false;
    if (is_set)
        f->type = EDN_OTHER;
    return true;
}

/* "##Inf" and the variable "#'a/b" are complete forms, not tags of the next form. */
static bool is_hash_token(const struct edn_text *t)
{
    return t->end - t->at > 1 && (t->at[1] == '#' || t->at[1] == '\'');
}

static bool read_token(struct edn_text *t, struct edn_form *f)
{
    const uint8_t *from = t->at;
    if (*from == '\\' && t->end - from > 1)
        t->at += 2; /* a character literal, which may be a delimiter such as \] */
    while (t->at < t->end && (t->at == from || !ends_token(*t->at)))
        t->at++;
    f->text = slice_of(from, (size_t)(t->at - from));
    f->type = EDN_SYMBOL;
    if (*from == ':') {
        f->type = EDN_KEYWORD;
        f->text = slice_of(from + 1, f->text.len - 1);
    } else if (*from == '-' || (*from >= '0' && *from <= '9')) {
        f->type = EDN_NUMBER;
    }
    return true;
}

static bool next(struct edn_text *t, struct edn_form *f, int depth)
{
    if (depth > DEPTH_MAX)
        return edn_fail(t, "nested too deeply");
    if (!skip(t, depth) || t->at == t->end)
        return false;
    switch (*t->at) {
    case '"': return read_string(t, f);
    case '(':
    case '[':
    case '{': return read_collection(t, f, depth);
    case ')':
    case ']':
    case '}': return edn_fail(t, "an unmatched closing bracket");
    case '#': return is_hash_token(t) ? read_token(t, f) : read_tagged(t, f, depth);
    default: return read_token(t, f);
    }
}

bool edn_skip(struct edn_text *t)
{
    return skip(t, 0);
}

bool edn_next(struct edn_text *t, struct edn_form *f)
{
    return next(t, f, 0);
}

/* ---- decoding strings and numbers ---- */

bool edn_unescape(struct slice s, uint8_t *out, size_t *len)
{
    static const char from[] = "\"\\nrtbf", to[] = "\"\\\n\r\t\b\f";
    *len = 0;
    for (size_t i = 0; i < s.len; i++) {
        uint8_t c = s.data[i];
        if (c == '\\') {
            const char *found = ++i < s.len && s.data[i] ? strchr(from, s.data[i]) : nullptr;
            if (!found)
                return false;
            c = (uint8_t)to[found - from];
        }
        out[(*len)++] = c;
    }
    return true;
}

struct slice edn_number(struct slice s)
{
    size_t len = s.len, point = 0;
    if (len > 1 && (s.data[len - 1] == 'N' || s.data[len - 1] == 'M'))
        len--;
    for (size_t i = s.data[0] == '-'; i < len; i++) {
        if (s.data[i] == '.' && point == 0 && i > 0)
            point = i;
        else if (s.data[i] < '0' || s.data[i] > '9')
            return s; /* forms such as 1e3, 1/2 and 0x1f are left unchanged */
    }
    while (point > 0 && len > point && (s.data[len - 1] == '0' || len - 1 == point))
        len--;
    return slice_of(s.data, len);
}

/* Translates JSON into Protocol Buffers; see transcode.h. */
#include <ctype.h>
#include <string.h>

#include "lib/api_etcd/transcode.h"
#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/json_text.h"

struct reader {
    struct buf *out;
    struct buf normalized, decoded; /* of the current bytes field */
    unsigned depth;
    bool full;         /* `out` is */
    const char *fault; /* the innermost field that could not be read */
};

struct object {
    struct reader *reader;
    const struct protobuf_message *message;
    const struct protobuf_field *field;  /* the one that is being read */
    const struct protobuf_field *chosen; /* the member of the oneof */
    uint32_t seen;                       /* a bit for each row of the table */
};

static bool appended(struct reader *r, int code)
{
    r->full = code != 0;
    return code == 0;
}

/* White space must have been skipped. */
static bool comes(const struct json_text *t, uint8_t c)
{
    return t->at < t->end && *t->at == c;
}

/* ---- numbers ---- */

/* A negative result is in two's complement. `max` must be 2^n - 1. */
static bool read_bare(struct json_text *t, bool has_sign, uint64_t max, uint64_t *out)
{
    bool negative = has_sign && comes(t, '-');
    t->at += negative;
    if (t->at == t->end || !isdigit(*t->at) || !json_text_u64(t, max + negative, out))
        return false;
    *out = negative ? 0 - *out : *out;
    return true;
}

static bool read_integer(struct json_text *t, bool has_sign, uint64_t *out)
{
    uint64_t max = has_sign ? INT64_MAX : UINT64_MAX;
    bool good;
    if (comes(t, '"')) {
        struct json_text inner;
        struct slice digits;
        if (!json_text_string(t, &digits))
            return false;
        json_text_init(&inner, digits, nullptr);
        good = read_bare(&inner, has_sign, max, out) && inner.at == inner.end;
    } else {
        good = read_bare(t, has_sign, max, out);
    }
    return good ||
           json_text_fail(t, "expected %s 64-bit integer", has_sign ? "a signed" : "an unsigned");
}

static bool read_enum(struct json_text *t, const char *const *values, uint64_t *out)
{
    struct slice name;
    if (!comes(t, '"'))
        return read_bare(t, true, INT32_MAX, out) ||
               json_text_fail(t, "expected a name such as \"%s\", or a 32-bit integer", values[0]);
    if (!json_text_string(t, &name))
        return false;
    for (*out = 0; values[*out]; ++*out)
        if (slice_compare(name, slice_str(values[*out])) == 0)
            return true;
    return json_text_fail(t, "unknown name; expected one such as \"%s\"", values[0]);
}

/* ---- bytes ---- */

/* Rewrites the other forms of base64 that etcd accepts into the strict one. They may have line breaks,
 * the alphabet for URLs, no padding, or unused bits that are set. */
static struct slice normalize_base64(struct slice text, struct buf *out)
{
    static const char alphabet[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    size_t len = 0, padding = 0;
    buf_clear(out);
    ASSERT(buf_reserve(out, text.len + 3) == 0);
    uint8_t *to = out->data;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c != '\r' && c != '\n')
            to[len++] = c == '-' ? '+' : c == '_' ? '/' : c;
    }
    while (len % 4 == 0 && padding < 2 && padding < len && to[len - 1 - padding] == '=')
        padding++;
    len -= padding;
    if (len % 4 >= 2) {
        const char *last = memchr(alphabet, to[len - 1], sizeof(alphabet) - 1);
        if (!last)
            return text;
        to[len - 1] = (uint8_t)alphabet[(last - alphabet) & (len % 4 == 2 ? 0x30 : 0x3c)];
        while (len % 4)
            to[len++] = '=';
    }
    return slice_of(to, len);
}

static bool decode_base64(struct slice text, struct buf *space, struct slice *out)
{
    buf_clear(space);
    ASSERT(buf_reserve(space, text.len + 1) == 0);
    out->data = space->data;
    return base64_decode(space->data, &out->len, (const char *)text.data, text.len) == 0;
}

static bool read_bytes(struct reader *r, struct json_text *t, struct slice *out)
{
    struct slice text;
    if (!json_text_string(t, &text))
        return false;
    return decode_base64(text, &r->decoded, out) ||
           decode_base64(normalize_base64(text, &r->normalized), &r->decoded, out) ||
           json_text_fail(t, "expected base64");
}

/* ---- messages ---- */

static bool read_message(struct reader *r, struct json_text *t, const struct protobuf_message *m);

/* Reads the value of the object's current field, or one element of it. */
static bool read_value(void *object, struct json_text *t)
{
    const struct object *o = object;
    const struct protobuf_field *f = o->field;
    struct reader *r = o->reader;
    struct slice bytes = {};
    uint64_t number = 0;
    size_t mark;
    bool flag = false, good = false;
    if (json_text_null(t))
        return json_text_fail(t, "an element must not be null");
    switch (f->kind) {
    case PROTOBUF_UINT:
    case PROTOBUF_OPTIONAL:
    case PROTOBUF_INT: good = read_integer(t, f->kind == PROTOBUF_INT, &number); break;
    case PROTOBUF_ENUM:
    case PROTOBUF_ENUM_SET: good = read_enum(t, f->values, &number); break;
    case PROTOBUF_BOOL:
        good = json_text_bool(t, &flag);
        number = flag;
        break;
    case PROTOBUF_BYTES:
    case PROTOBUF_REPEATED_BYTES: good = read_bytes(r, t, &bytes); break;
    case PROTOBUF_STRING:
    case PROTOBUF_REPEATED_STRING: good = json_text_string(t, &bytes); break;
    case PROTOBUF_NESTED:
    case PROTOBUF_REPEATED:
        if (!appended(r, protobuf_open(f->number, &mark, r->out)) ||
            !read_message(r, t, f->message))
            return false;
        protobuf_close(mark, r->out);
        return true;
    }
    if (!good || (number == 0 && bytes.len == 0 && !protobuf_keeps_default(f)))
        return good;
    return appended(r, f->kind >= PROTOBUF_BYTES ? protobuf_nest(f->number, bytes, r->out)
                                                 : protobuf_put_number(f->number, number, r->out));
}

static bool is_camel_case_of(struct slice given, const char *name)
{
    size_t i = 0;
    for (const char *c = name; *c; c++, i++) {
        int wanted = *c == '_' ? toupper((unsigned char)*++c) : *c;
        if (i == given.len || given.data[i] != wanted)
            return false;
    }
    return i == given.len;
}

static const struct protobuf_field *field_named(const struct protobuf_message *m, struct slice name)
{
    for (size_t i = 0; i < m->field_count && name.len > 0; i++) {
        const char *own = m->fields[i].name;
        if (name.data[0] == (uint8_t)own[0] &&
            (slice_compare(name, slice_str(own)) == 0 || is_camel_case_of(name, own)))
            return &m->fields[i];
    }
    return nullptr;
}

static bool read_field(struct object *o, struct json_text *t)
{
    const struct protobuf_field *f = o->field;
    uint32_t bit = UINT32_C(1) << (f - o->message->fields);
    if (o->seen & bit)
        return json_text_fail(t, "the field occurs twice");
    if (f->oneof && o->chosen)
        return json_text_fail(t, "the field cannot be combined with %s", o->chosen->name);
    o->seen |= bit;
    if (f->oneof)
        o->chosen = f;
    return protobuf_is_repeated(f) ? json_text_array(t, read_value, o) : read_value(o, t);
}

static bool read_member(void *object, struct json_text *t, struct slice name)
{
    struct object *o = object;
    o->field = field_named(o->message, name);
    if (!o->field)
        return json_text_skip(t);
    if (json_text_null(t) || read_field(o, t))
        return true;
    if (!o->reader->fault)
        o->reader->fault = o->field->name;
    return false;
}

static bool read_message(struct reader *r, struct json_text *t, const struct protobuf_message *m)
{
    struct object o = {.reader = r, .message = m};
    ASSERT(m->field_count <= TRANSCODE_FIELDS_MAX);
    if (r->depth == TRANSCODE_DEPTH_MAX)
        return json_text_fail(t, "messages are nested deeper than %d", TRANSCODE_DEPTH_MAX);
    r->depth++;
    bool good = json_text_object(t, read_member, &o);
    r->depth--;
    return good;
}

bool transcode_at_end(struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (!text.data[i] || !strchr(" \t\r\n", text.data[i]))
            return false;
    return true;
}

int transcode_from_json(struct slice *text, const struct protobuf_message *m, struct buf *out,
                        struct err *err)
{
    struct reader r = {.out = out};
    struct json_text t;
    struct buf unescaped;
    buf_init(&unescaped, text->len);
    buf_init(&r.normalized, text->len + 4);
    buf_init(&r.decoded, text->len + 4);
    json_text_init(&t, text->len ? *text : slice_str(""), &unescaped);
    bool good = read_message(&r, &t, m);
    *text = slice_of(t.at, (size_t)(t.end - t.at));
    buf_release(&unescaped);
    buf_release(&r.normalized);
    buf_release(&r.decoded);
    if (r.full)
        return err_set(err, ERR_TOO_LARGE, "the message is larger than %zu bytes", out->max);
    if (good)
        return 0;
    if (r.fault)
        return err_set(err, ERR_BAD_REQUEST, "invalid JSON in field %s, at %s", r.fault, t.why);
    return err_set(err, ERR_BAD_REQUEST, "invalid JSON at %s", t.why);
}

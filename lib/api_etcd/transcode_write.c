/* Translates Protocol Buffers into JSON; see transcode.h. */
#include <string.h>

#include "lib/api_etcd/transcode.h"
#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/json_writer.h"

/* After the first error nothing more is written. */
struct writer {
    struct buf *out;
    struct err *err;
    unsigned depth;
    int code;
};

/* What a message holds of one field. The fields of a message may come in any order, and the elements
 * of a repeated field need not be adjacent. */
struct found {
    struct protobuf_value last; /* its `field` is NULL if there is none */
    struct slice span;          /* from the first occurrence to the end of the last */
};

int transcode_quote(struct json_writer *w, struct slice text)
{
    if (utf8_valid(text.data, text.len))
        return json_write(w, text);
    struct buf ascii;
    buf_init(&ascii, text.len);
    for (size_t i = 0; i < text.len; i++)
        buf_append_byte(&ascii, text.data[i] < 0x80 ? text.data[i] : '?');
    json_write(w, json_contents(&ascii));
    buf_release(&ascii);
    return w->code;
}

static void put(struct writer *w, const char *text)
{
    if (w->code == 0)
        w->code = buf_append_str(w->out, text);
}

/* Puts a comma before all but the first member of an object or array. */
static void separate(struct writer *w)
{
    if (w->code == 0 && !strchr("{[", w->out->data[w->out->len - 1]))
        put(w, ",");
}

static void put_integer(struct writer *w, uint64_t value, bool has_sign, const char *quote)
{
    char digits[DECIMAL_BYTES];
    bool negative = has_sign && value > INT64_MAX;
    decimal(negative ? 0 - value : value, digits);
    put(w, quote);
    if (negative)
        put(w, "-");
    put(w, digits);
    put(w, quote);
}

/* A value without a name is written as a number. */
static void put_enum(struct writer *w, const char *const *values, uint64_t value)
{
    for (uint32_t i = 0; values[i] && w->code == 0; i++) {
        if (i == (uint32_t)value) {
            w->code = transcode_quote(JSON_TO(w->out), slice_str(values[i]));
            return;
        }
    }
    put_integer(w, (uint64_t)(int64_t)(int32_t)value, true, "");
}

static void put_base64(struct writer *w, struct slice bytes)
{
    size_t len = base64_encoded_len(bytes.len);
    put(w, "\"");
    if (w->code == 0)
        w->code = buf_reserve(w->out, len + 1);
    if (w->code != 0)
        return;
    base64_encode((char *)w->out->data + w->out->len, bytes.data, bytes.len);
    w->out->len += len;
    put(w, "\"");
}

static void put_name(struct writer *w, const struct protobuf_field *f)
{
    separate(w);
    put(w, "\"");
    put(w, f->name);
    put(w, "\":");
}

static void put_members(struct writer *w, struct slice in, const struct protobuf_message *m);

static void put_value(struct writer *w, const struct protobuf_value *v)
{
    const struct protobuf_field *f = v->field;
    if (w->code != 0)
        return;
    switch (f->kind) {
    case PROTOBUF_UINT:
    case PROTOBUF_OPTIONAL:
    case PROTOBUF_INT: put_integer(w, v->number, f->kind == PROTOBUF_INT, "\""); break;
    case PROTOBUF_ENUM:
    case PROTOBUF_ENUM_SET: put_enum(w, f->values, v->number); break;
    case PROTOBUF_BOOL: put(w, v->number ? "true" : "false"); break;
    case PROTOBUF_BYTES:
    case PROTOBUF_REPEATED_BYTES: put_base64(w, v->bytes); break;
    case PROTOBUF_STRING:
    case PROTOBUF_REPEATED_STRING: w->code = transcode_quote(JSON_TO(w->out), v->bytes); break;
    case PROTOBUF_NESTED:
    case PROTOBUF_REPEATED:
        put(w, "{");
        put_members(w, v->bytes, f->message);
        break;
    }
}

static void put_elements(struct writer *w, struct slice span, const struct protobuf_message *m,
                         const struct protobuf_field *f)
{
    put(w, "[");
    while (span.len > 0 && w->code == 0) {
        struct protobuf_value v;
        w->code = protobuf_take(&span, m, &v, w->err);
        if (v.field != f)
            continue;
        bool packed = f->kind == PROTOBUF_ENUM_SET && v.bytes.data;
        for (bool first = true; packed ? protobuf_take_varint(&v.bytes, &v.number) : first;
             first = false) {
            separate(w);
            put_value(w, &v);
        }
    }
    put(w, "]");
}

/* The number of a value with bytes is their length. */
static bool is_default(const struct protobuf_value *v)
{
    const struct protobuf_field *f = v->field;
    if (protobuf_keeps_default(f))
        return false;
    return f->kind == PROTOBUF_ENUM ? (uint32_t)v->number == 0 : v->number == 0;
}

static int find_fields(struct slice in, const struct protobuf_message *m, struct found *found,
                       struct err *err)
{
    struct found *chosen = nullptr;
    for (size_t i = 0; i < m->field_count; i++)
        found[i] = (struct found){.span = {}};
    while (in.len > 0) {
        const uint8_t *from = in.data;
        struct protobuf_value v;
        int code = protobuf_take(&in, m, &v, err);
        if (code != 0)
            return code;
        if (!v.field || (v.field->kind == PROTOBUF_ENUM_SET && v.bytes.data && v.bytes.len == 0))
            continue;
        struct found *f = &found[v.field - m->fields];
        if (v.field->oneof) {
            if (chosen)
                chosen->last.field = nullptr;
            chosen = f;
        }
        from = f->span.data ? f->span.data : from;
        *f = (struct found){v, slice_of(from, (size_t)(in.data - from))};
    }
    return 0;
}

/* Writes the members of an object that has been opened, and closes it. */
static void put_members(struct writer *w, struct slice in, const struct protobuf_message *m)
{
    struct found found[TRANSCODE_FIELDS_MAX];
    ASSERT(m->field_count <= TRANSCODE_FIELDS_MAX);
    if (w->code != 0)
        return;
    if (w->depth == TRANSCODE_DEPTH_MAX) {
        w->code = err_set(w->err, ERR_BAD_REQUEST, "messages are nested deeper than %d",
                          TRANSCODE_DEPTH_MAX);
        return;
    }
    w->code = find_fields(in, m, found, w->err);
    w->depth++;
    for (size_t i = 0; i < m->field_count && w->code == 0; i++) {
        const struct protobuf_field *f = found[i].last.field;
        if (!f || is_default(&found[i].last))
            continue;
        put_name(w, f);
        if (protobuf_is_repeated(f))
            put_elements(w, found[i].span, m, f);
        else
            put_value(w, &found[i].last);
    }
    put(w, "}");
    w->depth--;
}

static int result_of(const struct writer *w)
{
    if (w->code == ERR_TOO_LARGE)
        return err_set(w->err, w->code, "the message is larger than %zu bytes in JSON",
                       w->out->max);
    return w->code;
}

int transcode_to_json(struct slice message, const struct protobuf_message *m, struct buf *out,
                      struct err *err)
{
    struct writer w = {.out = out, .err = err};
    put(&w, "{");
    put_members(&w, message, m);
    return result_of(&w);
}

int transcode_step(struct transcode_steps *s, size_t bytes, struct buf *out, struct err *err)
{
    struct writer w = {.out = out, .err = err, .depth = 1};
    size_t until = s->rest.len > bytes ? s->rest.len - bytes : 0;
    while (s->rest.len > until && w.code == 0) {
        const uint8_t *from = s->rest.data;
        struct protobuf_value v;
        w.code = protobuf_take(&s->rest, s->message, &v, err);
        if (w.code == 0 && v.field != s->bulk)
            w.code = buf_append(&s->others, from, (size_t)(s->rest.data - from));
        if (v.field != s->bulk)
            continue;
        put(&w, s->begun ? "," : "{");
        if (!s->begun) {
            put_name(&w, s->bulk);
            put(&w, "[");
        }
        s->begun = true;
        put_value(&w, &v);
    }
    if (s->rest.len == 0) {
        w.depth = 0;
        put(&w, s->begun ? "]" : "{");
        put_members(&w, slice_of(s->others.data, s->others.len), s->message);
    }
    return result_of(&w);
}

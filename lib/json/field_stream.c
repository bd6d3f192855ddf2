#include "lib/json/field_stream.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/json/json_internal.h"

/* ---- errors ---- */

/* Appends the path of the value that `o` is reading. The depth is bounded by LIMIT_JSON_DEPTH. */
static void put_path(const struct field_object *o, struct buf *path)
{
    if (!o)
        return;
    put_path(o->outer, path);
    buf_printf(path, "%s%s", o->outer ? "." : "", o->fields[o->current].name);
    if (o->element > 0)
        buf_printf(path, "[%zu]", o->element - 1);
}

void field_fail(struct field_stream *s, const char *name, const char *fmt, ...)
{
    if (s->code != 0)
        return;
    char what[ERR_TEXT_BYTES];
    struct buf path;
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(what, sizeof(what), fmt, ap);
    va_end(ap);
    buf_init(&path, ERR_TEXT_BYTES);
    put_path(name ? s->object->outer : s->object, &path);
    s->code = err_set(s->err, ERR_BAD_REQUEST, "field '%s%s%s' %s", (const char *)path.data,
                      name && path.len > 0 ? "." : "", name ? name : "", what);
    buf_release(&path);
}

void field_require(struct field_stream *s, const struct field_object *o, uint32_t fields)
{
    const uint32_t missing = fields & ~o->present;
    if (missing != 0)
        field_fail(s, o->fields[__builtin_ctz(missing)].name, "is missing");
}

static bool refuse_type(struct field_stream *s, const char *wanted)
{
    field_fail(s, nullptr, "must be %s", wanted);
    return field_skip(s, nullptr);
}

/* ---- objects and arrays ---- */

/* Skips white space, and returns the next byte, or 0 at the end. */
static uint8_t peek(struct field_stream *s)
{
    struct json_text *t = &s->text;
    for (; t->at < t->end; t->at++)
        if (*t->at > ' ' || (*t->at != ' ' && *t->at != '\t' && *t->at != '\r' && *t->at != '\n'))
            return *t->at;
    return 0;
}

static bool descend(struct field_stream *s)
{
    return ++s->depth <= LIMIT_JSON_DEPTH ||
           json_text_fail(&s->text, "nested deeper than %d", LIMIT_JSON_DEPTH);
}

/* Returns the field of that name, or NULL. The search begins at the previous field, so it is short
 * if the text has the order of the table. */
static const struct field *find_field(struct field_object *o, struct slice name)
{
    for (size_t tried = 0, i = o->current; tried < o->count; tried++) {
        const struct field *f = &o->fields[i];
        if (f->name_len == name.len && (uint8_t)f->name[0] == name.data[0] &&
            memcmp(f->name, name.data, name.len) == 0) {
            o->current = i;
            return f;
        }
        i = i + 1 < o->count ? i + 1 : 0;
    }
    return nullptr;
}

static bool read_value(struct field_stream *s, struct slice name)
{
    struct field_object *o = s->object;
    const struct field *f = find_field(o, name);
    if (!f)
        return memchr(name.data, '\0', name.len)
                   ? json_text_fail(&s->text, "the name of a field contains a NUL")
                   : field_skip(s, nullptr);
    if (field_is_present(o, (unsigned)o->current)) {
        field_fail(s, nullptr, "has a duplicate");
        return field_skip(s, nullptr);
    }
    o->present |= UINT32_C(1) << o->current;
    return f->read(s, (char *)o->out + f->offset);
}

static bool take_member(void *stream, struct json_text *t, struct slice name)
{
    struct field_stream *s = stream;
    if (!s->locate || s->depth > 1)
        return read_value(s, name);
    struct slice *text = s->locate(s->argument, name);
    peek(s);
    const uint8_t *from = t->at;
    const bool valid = read_value(s, name);
    *text = slice_of(from, (size_t)(t->at - from));
    return valid;
}

bool field_read_object(struct field_stream *s, struct field_object *o)
{
    if (peek(s) != '{')
        return refuse_type(s, "an object");
    o->outer = s->object;
    s->object = o;
    const bool valid = descend(s) && json_text_object(&s->text, take_member, s);
    if (valid)
        field_require(s, o, (UINT32_C(1) << o->required) - 1);
    if (valid && o->check)
        o->check(s, o);
    s->object = o->outer;
    s->depth--;
    return valid;
}

struct array {
    struct field_stream *stream;
    field_reader *element;
    void *out;
};

static bool take_element(void *array, struct json_text *)
{
    const struct array *a = array;
    struct field_stream *s = a->stream;
    s->object->element++;
    return s->code == 0 ? a->element(s, a->out) : field_skip(s, nullptr);
}

bool field_read_array(struct field_stream *s, field_reader *element, void *out)
{
    if (peek(s) != '[')
        return refuse_type(s, "an array");
    const bool valid =
        descend(s) && json_text_array(&s->text, take_element, &(struct array){s, element, out});
    s->object->element = 0;
    s->depth--;
    return valid;
}

/* json_text_skip alone would count the depth from here, and would accept a leading zero. */
bool field_skip(struct field_stream *s, void *)
{
    struct json_text *t = &s->text;
    const uint8_t first = peek(s);
    if (first == '{')
        return field_read_object(s, &(struct field_object){});
    if (first == '[')
        return field_read_array(s, field_skip, nullptr);
    const uint8_t *digits = t->at + (first == '-');
    if (t->end - digits > 1 && digits[0] == '0' && isdigit(digits[1]))
        return json_text_fail(t, "a number must not begin with 0");
    return json_text_skip(t);
}

/* ---- scalars ---- */

bool field_read_u64(struct field_stream *s, void *out)
{
    struct json_text *t = &s->text;
    const uint8_t *from = t->at;
    /* json_text_u64 also takes 1.0, which then ends with a zero. */
    if (json_text_u64(t, JSON_INTEGER_MAX, out) &&
        (t->at[-1] != '0' || !memchr(from, '.', (size_t)(t->at - from))))
        return true;
    t->at = from;
    field_fail(s, nullptr, "must be a whole number from 0 to %" PRIu64, JSON_INTEGER_MAX);
    return field_skip(s, nullptr);
}

bool field_read_bool(struct field_stream *s, void *out)
{
    return json_text_bool(&s->text, out) || refuse_type(s, "true or false");
}

bool field_read_string(struct field_stream *s, struct slice *out)
{
    *out = (struct slice){};
    return peek(s) == '"' ? json_text_string(&s->text, out) : refuse_type(s, "a string");
}

bool field_read_bytes(struct field_stream *s, void *out)
{
    struct buf *bytes = out;
    struct slice text;
    const bool valid = field_read_string(s, &text);
    if (buf_append(bytes, text.data, text.len) != 0)
        field_fail(s, nullptr, "is longer than %zu bytes", bytes->max);
    return valid;
}

bool field_read_base64(struct field_stream *s, void *out)
{
    struct buf *bytes = out;
    struct slice text;
    const bool valid = field_read_string(s, &text);
    if (text.len == 0)
        return valid;
    const size_t padding = text.len < 4 || text.data[text.len - 1] != '=' ? 0
                           : text.data[text.len - 2] != '='               ? 1
                                                                          : 2;
    if (buf_reserve(bytes, text.len / 4 * 3 - padding) != 0)
        field_fail(s, nullptr, "is longer than %zu bytes", bytes->max);
    else if (base64_decode(bytes->data, &bytes->len, (const char *)text.data, text.len) != 0)
        field_fail(s, nullptr, "must be base64 with padding");
    else
        bytes->data[bytes->len] = 0;
    return valid;
}

/* ---- a whole text ---- */

int field_stream_read(struct field_stream *s, struct slice text, field_reader *read, void *out,
                      struct err *err)
{
    struct buf scratch;
    if (text.len == 0)
        return err_set(err, ERR_BAD_REQUEST, "bad JSON: the body is empty");
    buf_init(&scratch, text.len);
    json_text_init(&s->text, text, &scratch);
    const bool valid = (peek(s) == '{' || json_text_fail(&s->text, "must be an object")) &&
                       read(s, out) && json_text_end(&s->text);
    buf_release(&scratch);
    s->text.scratch = nullptr;
    return valid ? 0 : err_set(err, ERR_BAD_REQUEST, "bad JSON: %s", s->text.why);
}

int field_stream_decode(struct slice text, field_reader *read, void *out, struct err *err)
{
    struct field_stream s = {.err = err};
    const int code = field_stream_read(&s, text, read, out, err);
    return code != 0 ? code : s.code;
}

/* The JSON writer; see json_writer.h. */
#include "lib/base/json_writer.h"

#include <math.h>
#include <stdarg.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/err.h"
#include "lib/base/json_text.h"

constexpr size_t PIECE_BYTES = 512;
constexpr size_t ESCAPE_BYTES_MAX = 6;
constexpr size_t NAME_BYTES = 32; /* of a usual field, with the comma and the opening quote */
constexpr size_t USUAL_FIELD_BYTES = NAME_BYTES + 2 + DECIMAL_BYTES;
constexpr size_t FIXED_BYTES = 310 + 1 + UINT8_MAX + 1; /* DBL_MAX with a sign and all places */

/* ---- output ---- */

static void fail(struct json_writer *w, int code)
{
    if (w->code == 0)
        w->code = code;
}

static void put_slowly(struct json_writer *w, const void *data, size_t len)
{
    if (w->out)
        w->code = buf_append(w->out, data, len);
    else if (w->write(data, 1, len, w->file) != len)
        w->code = ERR_IO;
}

/* Rows and Raft messages pass through here, so a buffer that has space is filled without a call. */
static inline void put(struct json_writer *w, const void *data, size_t len)
{
    struct buf *out = w->out;
    if (w->code != 0 || len == 0)
        return;
    if (!out || len > out->cap - out->len) {
        put_slowly(w, data, len);
        return;
    }
    uint8_t *to = out->data + out->len;
    memcpy(to, data, len);
    to[len] = 0;
    out->len += len;
}

static inline void put_byte(struct json_writer *w, char byte)
{
    put(w, &byte, 1);
}

static void put_word(struct json_writer *w, const char *word)
{
    put(w, word, strlen(word));
}

/* ---- strings ---- */

/* How each byte is written in a string (RFC 8259, section 7): 0 means unchanged, 'u' means
 * \u00XX, and any other character is written after a backslash. */
static const char escapes[256] = {
    ['"'] = '"',  ['\\'] = '\\', [0] = 'u',  [1] = 'u',    [2] = 'u',    [3] = 'u',    [4] = 'u',
    [5] = 'u',    [6] = 'u',     [7] = 'u',  ['\b'] = 'b', ['\t'] = 't', ['\n'] = 'n', [11] = 'u',
    ['\f'] = 'f', ['\r'] = 'r',  [14] = 'u', [15] = 'u',   [16] = 'u',   [17] = 'u',   [18] = 'u',
    [19] = 'u',   [20] = 'u',    [21] = 'u', [22] = 'u',   [23] = 'u',   [24] = 'u',   [25] = 'u',
    [26] = 'u',   [27] = 'u',    [28] = 'u', [29] = 'u',   [30] = 'u',   [31] = 'u',
};

static inline uint8_t *write_code(uint8_t *to, uint8_t byte)
{
    static const char digits[] = "0123456789abcdef";
    return mempcpy(to, (char[]){'\\', 'u', '0', '0', digits[byte >> 4], digits[byte & 15]},
                   ESCAPE_BYTES_MAX);
}

static inline uint8_t *write_byte(uint8_t *to, uint8_t byte)
{
    const char escape = escapes[byte];
    if (!escape)
        return mempcpy(to, &byte, 1);
    return escape == 'u' ? write_code(to, byte) : mempcpy(to, (char[]){'\\', escape}, 2);
}

/* Writes valid UTF-8 with escapes, but without the enclosing quotes. A value that is itself JSON has an escape every few
 * bytes, so the text is gathered in pieces, which need no test for space. */
static void put_escaped(struct json_writer *w, const uint8_t *at, size_t len)
{
    uint8_t piece[PIECE_BYTES * ESCAPE_BYTES_MAX];
    for (size_t done = 0; w->code == 0 && done < len;) {
        const size_t end = MIN(len, done + PIECE_BYTES);
        uint8_t *to = piece;
        while (end - done >= 8) {
            const size_t plain = json_text_plain_bytes(at + done);
            memcpy(to, at + done, 8);
            to += plain;
            done += plain;
            if (plain < 8)
                to = write_byte(to, at[done++]);
        }
        while (done < end)
            to = write_byte(to, at[done++]);
        put(w, piece, (size_t)(to - piece));
    }
}

/* Like put_escaped, for any bytes. An error message may quote arbitrary input, or be truncated inside a character. */
static void put_repaired(struct json_writer *w, struct slice text)
{
    if (utf8_valid(text.data, text.len)) {
        put_escaped(w, text.data, text.len);
        return;
    }
    for (const uint8_t *at = text.data, *end = at + text.len; at < end;) {
        size_t size = 1, left = (size_t)(end - at);
        while (size <= 4 && size <= left && !utf8_valid(at, size))
            size++;
        const bool whole = size <= 4 && size <= left;
        if (whole)
            put_escaped(w, at, size);
        else
            put_word(w, "\xef\xbf\xbd");
        at += whole ? size : 1;
    }
}

static void put_printable(struct json_writer *w, struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t piece[ESCAPE_BYTES_MAX], byte = text.data[i];
        const bool high = byte == 0xc2 && text.data[i + 1] < 0xa0;
        const uint8_t *end = high                         ? write_code(piece, text.data[++i])
                             : byte < ' ' || byte == 0x7f ? write_code(piece, byte)
                                                          : write_byte(piece, byte);
        put(w, piece, (size_t)(end - piece));
    }
}

static void put_base64(struct json_writer *w, struct slice bytes)
{
    char piece[4 * PIECE_BYTES];
    for (size_t done = 0; w->code == 0 && done < bytes.len; done += 3 * PIECE_BYTES) {
        const size_t len = MIN(bytes.len - done, 3 * PIECE_BYTES);
        base64_encode(piece, bytes.data + done, len);
        put(w, piece, base64_encoded_len(len));
    }
}

/* The forms JSON_FORM_BYTES and JSON_FORM_PRINTABLE arrive here only with valid UTF-8. */
static void put_string(struct json_writer *w, enum json_form form, const struct json_value *v)
{
    char digits[HEX128_BYTES];
    if (form == JSON_FORM_UTF8 && !utf8_valid(v->bytes.data, v->bytes.len))
        fail(w, ERR_BAD_REQUEST);
    put_byte(w, '"');
    switch (form) {
    case JSON_FORM_DECIMAL: put(w, digits, decimal(v->number, digits)); break;
    case JSON_FORM_HEX64: put(w, hex64(v->number, digits), HEX64_BYTES - 1); break;
    case JSON_FORM_DIGEST: put(w, hex128(v->digest, digits), HEX128_BYTES - 1); break;
    case JSON_FORM_TEXT: put_repaired(w, slice_str(v->text)); break;
    case JSON_FORM_PRINTABLE: put_printable(w, v->bytes); break;
    case JSON_FORM_BASE64: put_base64(w, v->bytes); break;
    default: put_escaped(w, v->bytes.data, v->bytes.len); break;
    }
    put_byte(w, '"');
}

/* ---- numbers ---- */

static void put_integer(struct json_writer *w, bool negative, uint64_t magnitude)
{
    char digits[DECIMAL_BYTES];
    if (w->exact && magnitude > JSON_INTEGER_MAX)
        fail(w, ERR_INTERNAL);
    if (negative)
        put_byte(w, '-');
    put(w, digits, decimal(magnitude, digits));
}

static void put_fixed(struct json_writer *w, double v, int places)
{
    char digits[FIXED_BYTES] = "null";
    if (isfinite(v))
        snprintf(digits, sizeof(digits), "%.*f", places, v);
    put_word(w, digits);
}

/* ---- structure ---- */

static void put_blank(struct json_writer *w)
{
    if (w->blank)
        put_word(w, w->blank);
    w->blank = nullptr;
}

static inline void separate(struct json_writer *w)
{
    if (w->follows)
        put_byte(w, ',');
    if (w->blank)
        put_blank(w);
    else if (w->follows && w->spaced)
        put_byte(w, ' ');
    w->follows = false;
}

static void push(struct json_writer *w, char bracket)
{
    ASSERT(w->depth < JSON_WRITER_DEPTH_MAX);
    w->closers[w->depth++] = bracket == '{' ? '}' : ']';
}

static void put_open(struct json_writer *w, char bracket)
{
    separate(w);
    push(w, bracket);
    put_byte(w, bracket);
}

static inline void put_colon(struct json_writer *w)
{
    put(w, "\":", 2);
    if (w->spaced)
        put_byte(w, ' ');
}

static void put_name(struct json_writer *w, const char *name, bool is_base64)
{
    separate(w);
    put_byte(w, '"');
    put_repaired(w, slice_str(name));
    if (is_base64)
        put_word(w, "_base64");
    put_colon(w);
}

static void put_value(struct json_writer *w, const char *name, const struct json_value *v);
static void put_form(struct json_writer *w, enum json_form form, const struct json_value *v);

/* Returns whether the value is bytes that must be written in base64. */
static bool is_binary(const struct json_value *v)
{
    return (v->form == JSON_FORM_BYTES || v->form == JSON_FORM_PRINTABLE) &&
           !utf8_valid(v->bytes.data, v->bytes.len);
}

/* Writes the usual field, whose name is short and needs no escapes, with one test for space. Returns false if the field
 * or the writer is of another kind, and has then written nothing. */
static bool put_usual_field(struct json_writer *w, const char *name, const struct json_value *v)
{
    struct buf *out = w->out;
    const bool is_number = v->form == JSON_FORM_UNSIGNED && v->number <= JSON_INTEGER_MAX;
    if (!out || out->cap - out->len < USUAL_FIELD_BYTES || w->code != 0 || w->spaced || w->blank ||
        v->form == JSON_FORM_RAW || is_binary(v))
        return false;
    char *const start = (char *)out->data + out->len, *to = start;
    *to = ',';
    to += w->follows;
    *to++ = '"';
    for (; to < start + NAME_BYTES && (uint8_t)*name < 0x80 && !escapes[(uint8_t)*name]; name++)
        *to++ = *name;
    if (*name) {
        *start = 0;
        return false;
    }
    *to++ = '"';
    *to++ = ':';
    *to = 0;
    out->len += (size_t)(to - start) + (is_number ? decimal(v->number, to) : 0);
    w->follows = is_number;
    if (!is_number)
        put_form(w, v->form, v);
    return true;
}

static void put_fields(struct json_writer *w, const struct json_value *object)
{
    for (size_t i = 0; i < object->count; i++) {
        const struct json_field *f = &object->fields[i];
        if (f->value.form != JSON_FORM_ABSENT && !put_usual_field(w, f->name, &f->value))
            put_value(w, f->name, &f->value);
    }
}

static void put_split(struct json_writer *w, struct slice text)
{
    for (size_t at = 0; at < text.len;) {
        const uint8_t *comma = memchr(text.data + at, ',', text.len - at);
        const size_t end = comma ? (size_t)(comma - text.data) : text.len;
        json_write(w, slice_of(text.data + at, end - at));
        at = end + 1;
    }
}

static void put_container(struct json_writer *w, const struct json_value *v)
{
    put_open(w, v->form == JSON_FORM_OBJECT ? '{' : '[');
    if (v->form == JSON_FORM_OBJECT)
        put_fields(w, v);
    else if (v->form == JSON_FORM_SPLIT)
        put_split(w, v->bytes);
    for (size_t i = 0; v->form == JSON_FORM_ARRAY && i < v->count; i++)
        put_value(w, nullptr, &v->elements[i]);
    json_end(w);
}

static void put_form(struct json_writer *w, enum json_form form, const struct json_value *v)
{
    switch (form) {
    case JSON_FORM_OPEN: put_open(w, (char)v->number); return;
    case JSON_FORM_OBJECT:
    case JSON_FORM_ARRAY:
    case JSON_FORM_SPLIT: put_container(w, v); break;
    case JSON_FORM_BOOL: put_word(w, v->number ? "true" : "false"); break;
    case JSON_FORM_UNSIGNED: put_integer(w, false, v->number); break;
    case JSON_FORM_SIGNED:
        put_integer(w, v->integer < 0, v->integer < 0 ? -v->number : v->number);
        break;
    case JSON_FORM_FIXED: put_fixed(w, v->real, v->count); break;
    case JSON_FORM_RAW: put(w, v->bytes.data, v->bytes.len); break;
    default:
        if (form == JSON_FORM_TEXT && !v->text)
            put_word(w, "null");
        else
            put_string(w, form, v);
        break;
    }
    w->follows = true;
}

/* Writes a field, or only the value if `name` is NULL. */
static void put_value(struct json_writer *w, const char *name, const struct json_value *v)
{
    if (v->form == JSON_FORM_ABSENT || (v->form == JSON_FORM_RAW && v->bytes.len == 0))
        return;
    const bool is_base64 = is_binary(v);
    if (name)
        put_name(w, name, is_base64);
    else if (is_base64)
        fail(w, ERR_BAD_REQUEST); /* only a name can tell the reader that the text is base64 */
    separate(w);
    put_form(w, is_base64 ? JSON_FORM_BASE64 : v->form, v);
}

/* ---- the interface ---- */

struct json_writer *json_resume(struct json_writer *w, const char *open)
{
    const struct buf *out = w->out;
    w->follows = out->len > 0 && out->data[out->len - 1] != '{' && out->data[out->len - 1] != '[';
    for (; *open; open++)
        push(w, *open);
    return w;
}

int json_write_value(struct json_writer *w, struct json_value v)
{
    put_value(w, nullptr, &v);
    return w->code;
}

int json_write_fields(struct json_writer *w, bool opens, struct json_value object)
{
    if (opens)
        put_open(w, '{');
    put_fields(w, &object);
    return w->code;
}

int json_name(struct json_writer *w, struct slice name)
{
    if (!utf8_valid(name.data, name.len))
        fail(w, ERR_BAD_REQUEST);
    separate(w);
    put_byte(w, '"');
    put_escaped(w, name.data, name.len);
    put_colon(w);
    return w->code;
}

int json_end(struct json_writer *w)
{
    ASSERT(w->depth > 0);
    put_blank(w);
    put_byte(w, w->closers[--w->depth]);
    w->follows = true;
    return w->code;
}

static int end_line(struct json_writer *w)
{
    put_byte(w, '\n');
    w->follows = w->depth > 0;
    return w->code;
}

int json_end_line(struct json_writer *w)
{
    json_end(w);
    return end_line(w);
}

int json_finish(struct json_writer *w)
{
    while (w->depth > 0)
        json_end(w);
    return w->code;
}

int json_finish_line(struct json_writer *w)
{
    json_finish(w);
    return end_line(w);
}

int json_write_line(struct json_writer *w, struct json_value v)
{
    put_value(w, nullptr, &v);
    return end_line(w);
}

const char *json_write_text(char *text, size_t bytes, struct json_value v)
{
    /* A buffer whose capacity is its maximum never allocates. */
    struct buf fixed = {.data = (uint8_t *)text, .cap = bytes - 1, .max = bytes - 1};
    ASSERT(json_write_value(JSON_TO(&fixed), v) == 0);
    return text;
}

const char *json_format(char text[JSON_FORMAT_BYTES], const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    const int len = vsnprintf(text, JSON_FORMAT_BYTES, fmt, ap);
    va_end(ap);
    ASSERT(len >= 0 && len < JSON_FORMAT_BYTES);
    return text;
}

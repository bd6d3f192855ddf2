/*
 * The JSON (RFC 8259) writer. It writes to a buffer or a stream, builds no tree, and places all
 * quotes, commas and escapes:
 *
 *     struct json_writer *w = JSON_TO(out);
 *     json_begin(w, "term", term, "zone", JSON_IF(zone[0], zone), "members", JSON_OPEN_ARRAY);
 *     for (size_t i = 0; i < count; i++)
 *         json_write_object(w, "name", members[i].name, "id", json_hex64(members[i].id));
 *     return json_finish(w);
 *
 * A writer keeps its first error and writes nothing after it. Every call returns that error, so an
 * encoder checks only the last call, and discards the output after a failure.
 *
 * The C type of a value determines its form:
 *
 *     bool, nullptr         true, false, null
 *     an integer type       a number. A plain int does not compile, because a comparison has that
 *                           type too; cast it to bool or int64_t.
 *     const char *          a string in which invalid UTF-8 becomes U+FFFD, or null
 *     struct slice          a string; invalid UTF-8 is ERR_BAD_REQUEST
 *     struct digest         a string of 32 hexadecimal digits
 *     struct json_value     one of the forms under "values" below
 *
 * The macros in capitals make compound literals, which live until the end of the enclosing block.
 */
#ifndef RAFTKV_BASE_JSON_WRITER_H
#define RAFTKV_BASE_JSON_WRITER_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "lib/base/buf.h"
#include "lib/base/hash.h"

/* The largest integer that a double represents exactly (RFC 7493, section 2.2). */
#define JSON_INTEGER_MAX ((UINT64_C(1) << 53) - 1)

enum { JSON_WRITER_DEPTH_MAX = 16, JSON_FORMAT_BYTES = 256, JSON_SHORT_BYTES = 2048 };

struct json_writer {
    struct buf *out;       /* exceeding its maximum is ERR_TOO_LARGE */
    FILE *file;            /* used if `out` is NULL; a failed write is ERR_IO */
    typeof(fwrite) *write; /* a pointer, so that libraftkv links no function that can print */
    int code;              /* the first error */
    bool exact;            /* an integer above JSON_INTEGER_MAX is ERR_INTERNAL */
    bool spaced;           /* a space follows each comma and colon */
    const char *blank; /* white space to write once, before the next element or closing bracket */
    bool follows;      /* the next field or element needs a comma */
    uint8_t depth;
    char closers[JSON_WRITER_DEPTH_MAX]; /* the bracket that ends each open object or array */
};

/* A new writer to a buffer or a stream. Further arguments set its options, as in `.spaced = true`. */
#define JSON_TO(to, ...)                                                                           \
    (&(struct json_writer){.out = _Generic((to), struct buf *: (to), FILE *: nullptr),             \
                           .file = _Generic((to), struct buf *: nullptr, FILE *: (to)),            \
                           .write = _Generic((to), struct buf *: nullptr, FILE *: fwrite),         \
                           __VA_ARGS__})
/* A writer that continues the unfinished text in a buffer. `open` has the brackets that this
 * writer is to close, such as "{[". */
#define JSON_INSIDE(buf, open) json_resume(JSON_TO(buf), open)
struct json_writer *json_resume(struct json_writer *w, const char *open);

/* ---- values ---- */

enum json_form : uint8_t {
    JSON_FORM_ABSENT,
    JSON_FORM_BOOL,
    JSON_FORM_UNSIGNED,
    JSON_FORM_SIGNED,
    JSON_FORM_FIXED,
    JSON_FORM_DECIMAL,
    JSON_FORM_HEX64,
    JSON_FORM_DIGEST,
    JSON_FORM_TEXT,
    JSON_FORM_UTF8,
    JSON_FORM_PRINTABLE,
    JSON_FORM_BYTES,
    JSON_FORM_BASE64,
    JSON_FORM_SPLIT,
    JSON_FORM_RAW,
    JSON_FORM_OBJECT,
    JSON_FORM_ARRAY,
    JSON_FORM_OPEN,
};

struct json_value {
    enum json_form form;
    uint8_t count; /* of fields, elements or decimal places */
    union {
        uint64_t number;
        int64_t integer;
        double real;
        struct digest digest;
        const char *text;
        struct slice bytes;
        const struct json_field *fields;
        const struct json_value *elements;
    };
};

struct json_field {
    const char *name;
    struct json_value value;
};

#define JSON_DEFINE_FORM(function, type, FORM, member)                                             \
    static inline struct json_value function(type v)                                               \
    {                                                                                              \
        return (struct json_value){.form = JSON_FORM_##FORM, .member = v};                         \
    }
/* A number as a string, for ids that a double cannot hold. */
JSON_DEFINE_FORM(json_decimal, uint64_t, DECIMAL, number)
/* A string of 16 hexadecimal digits. */
JSON_DEFINE_FORM(json_hex64, uint64_t, HEX64, number)
JSON_DEFINE_FORM(json_base64, struct slice, BASE64, bytes)
/* A string if the bytes are UTF-8. Otherwise base64, and "_base64" is added to the field's name. */
JSON_DEFINE_FORM(json_bytes, struct slice, BYTES, bytes)
/* Like json_bytes, but \u00XX stands for every control character, DEL and U+0080 to U+009F
 * included, because a terminal may obey them. */
JSON_DEFINE_FORM(json_printable, struct slice, PRINTABLE, bytes)
/* An array of the strings that commas separate in the text. */
JSON_DEFINE_FORM(json_split, struct slice, SPLIT, bytes)
/* Text that is JSON already: a value, or several elements or fields. Empty text is left out. */
JSON_DEFINE_FORM(json_raw, struct slice, RAW, bytes)

/* A number with a fixed count of decimal places, or null if it is not finite. */
static inline struct json_value json_fixed(double v, uint8_t places)
{
    return (struct json_value){.form = JSON_FORM_FIXED, .count = places, .real = v};
}

static inline struct slice json_contents(const struct buf *b)
{
    return (struct slice){b->data, b->len};
}

/* If the condition is false, the value is not evaluated, and the field or element is left out. */
#define JSON_IF(condition, v) ((condition) ? JSON_VALUE(v) : (struct json_value){})
#define JSON_IF_TRUE(flag)    JSON_IF(flag, true)
#define JSON_IF_NONZERO(v)    JSON_IF((v) != 0, v)
/* If the condition is false, the value is not evaluated, and null is written. */
#define JSON_OR_NULL(condition, v) ((condition) ? JSON_VALUE(v) : json_of_text(nullptr))
/* A whole object of names and values, and a whole array of values. */
#define JSON_OBJECT_OF(...)                                                                        \
    json_of_fields(JSON_COUNTED(struct json_field, JSON_SCAN(JSON_FIELDS(__VA_ARGS__))))
#define JSON_ARRAY_OF(...)                                                                         \
    json_of_elements(JSON_COUNTED(struct json_value, JSON_SCAN(JSON_ELEMENTS(__VA_ARGS__))))
/* An object or array that stays open, and takes all that follows until json_end. */
#define JSON_OPEN_OBJECT ((struct json_value){.form = JSON_FORM_OPEN, .number = '{'})
#define JSON_OPEN_ARRAY  ((struct json_value){.form = JSON_FORM_OPEN, .number = '['})
/* The text of a printf format, as a name or a value. It must fit into JSON_FORMAT_BYTES. */
#define JSON_FORMAT(...) json_format((char[JSON_FORMAT_BYTES]){}, __VA_ARGS__)

/* ---- writing ---- */

/* Writes a value: a whole document, the next element of an array, or the value after json_name. */
#define json_write(w, v)          json_write_value(w, JSON_VALUE(v))
#define json_write_object(w, ...) json_write_value(w, JSON_OBJECT_OF(__VA_ARGS__))
/* Writes names and values into the open object. */
#define json_fields(w, ...) json_write_fields(w, false, JSON_OBJECT_OF(__VA_ARGS__))
/* Opens an object, and writes its first fields. */
#define json_begin(w, ...) json_write_fields(w, true, JSON_OBJECT_OF(__VA_ARGS__))
int json_name(struct json_writer *w, struct slice name);
int json_end(struct json_writer *w);      /* closes the innermost object or array */
int json_end_line(struct json_writer *w); /* the same, followed by a line feed */
int json_finish(struct json_writer *w);   /* closes all that are open */
int json_finish_line(struct json_writer *w);

/* Writes one object and a line feed to a buffer or a stream. */
#define json_line(to, ...) json_write_line(JSON_TO(to), JSON_OBJECT_OF(__VA_ARGS__))
/* Adds fields to the unfinished object in a buffer. */
#define json_append(buf, ...) json_fields(JSON_INSIDE(buf, ""), __VA_ARGS__)
/* Writes one object, which must fit, into an array of characters, and returns the array. */
#define json_into(text, bytes, ...) json_write_text(text, bytes, JSON_OBJECT_OF(__VA_ARGS__))
#define JSON_SHORT(...) json_into((char[JSON_SHORT_BYTES]){}, JSON_SHORT_BYTES, __VA_ARGS__)

/* ---- what the macros expand to ---- */

int json_write_value(struct json_writer *w, struct json_value v);
int json_write_fields(struct json_writer *w, bool opens, struct json_value object);
int json_write_line(struct json_writer *w, struct json_value v);
const char *json_write_text(char *text, size_t bytes, struct json_value v);
[[gnu::format(printf, 2, 3)]] const char *json_format(char text[JSON_FORMAT_BYTES], const char *fmt,
                                                      ...);

JSON_DEFINE_FORM(json_of_bool, bool, BOOL, number)
JSON_DEFINE_FORM(json_of_unsigned, uint64_t, UNSIGNED, number)
JSON_DEFINE_FORM(json_of_signed, int64_t, SIGNED, integer)
JSON_DEFINE_FORM(json_of_digest, struct digest, DIGEST, digest)
JSON_DEFINE_FORM(json_of_text, const char *, TEXT, text)
JSON_DEFINE_FORM(json_of_slice, struct slice, UTF8, bytes)

static inline struct json_value json_of_value(struct json_value v)
{
    return v;
}

static inline struct json_value json_of_fields(const struct json_field *fields, uint8_t count)
{
    return (struct json_value){.form = JSON_FORM_OBJECT, .count = count, .fields = fields};
}

static inline struct json_value json_of_elements(const struct json_value *elements, uint8_t count)
{
    return (struct json_value){.form = JSON_FORM_ARRAY, .count = count, .elements = elements};
}

#define JSON_VALUE(v)                                                                              \
    _Generic((v),                                                                                  \
        bool: json_of_bool,                                                                        \
        unsigned char: json_of_unsigned,                                                           \
        unsigned short: json_of_unsigned,                                                          \
        unsigned: json_of_unsigned,                                                                \
        unsigned long: json_of_unsigned,                                                           \
        unsigned long long: json_of_unsigned,                                                      \
        long: json_of_signed,                                                                      \
        long long: json_of_signed,                                                                 \
        char *: json_of_text,                                                                      \
        const char *: json_of_text,                                                                \
        nullptr_t: json_of_text,                                                                   \
        struct slice: json_of_slice,                                                               \
        struct digest: json_of_digest,                                                             \
        struct json_value: json_of_value)(v)

/* The preprocessor does not recurse, so each scan of JSON_SCAN expands one more field or element.
 * That allows 22 of them in one call; more do not compile. */
#define JSON_COUNTED(type, ...) (type[]){__VA_ARGS__}, sizeof((type[]){__VA_ARGS__}) / sizeof(type)
#define JSON_SCAN(...)          JSON_SCAN4(JSON_SCAN4(JSON_SCAN4(JSON_SCAN4(__VA_ARGS__))))
#define JSON_SCAN4(...)         JSON_SCAN1(JSON_SCAN1(JSON_SCAN1(JSON_SCAN1(__VA_ARGS__))))
#define JSON_SCAN1(...)         __VA_ARGS__
#define JSON_CALL               ()
#define JSON_FIELDS(name, v, ...)                                                                  \
    {name, JSON_VALUE(v)}, __VA_OPT__(JSON_MORE_FIELDS JSON_CALL(__VA_ARGS__))
#define JSON_ELEMENTS(v, ...) JSON_VALUE(v), __VA_OPT__(JSON_MORE_ELEMENTS JSON_CALL(__VA_ARGS__))
#define JSON_MORE_FIELDS()    JSON_FIELDS
#define JSON_MORE_ELEMENTS()  JSON_ELEMENTS

#endif

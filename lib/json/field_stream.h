/*
 * Reads a response in one pass, by a table of each object's fields, and builds no tree.
 *
 * A reader returns false only for text that is not JSON. If a field is missing or has a wrong value, the stream remembers
 * the first such error and goes on, so a decoder checks once, at the end. Fields that are not in the table are skipped.
 */
#ifndef RAFTKV_JSON_FIELD_STREAM_H
#define RAFTKV_JSON_FIELD_STREAM_H

#include "lib/base/err.h"
#include "lib/base/json_text.h"

struct field_stream;

/* Consumes one value, and stores it at `out`. */
typedef bool field_reader(struct field_stream *s, void *out);

struct field {
    const char *name;
    size_t name_len;
    field_reader *read;
    size_t offset; /* of its result within the object's */
};
#define FIELD(name, read, type, member) {(name), sizeof(name) - 1, (read), offsetof(type, member)}
/* A field whose reader gets the whole result of the object. */
#define FIELD_OF_ALL(name, read) {(name), sizeof(name) - 1, (read), 0}
/* The first two fields of a struct field_object. */
#define FIELDS(table) (table), sizeof(table) / sizeof((table)[0])

/* An object that is being read. Set the fields up to `required`, and leave the others 0. */
struct field_object {
    const struct field *fields; /* at most 32, best in the order in which a node writes them */
    size_t count;
    void *out;
    /* Optional. Checks the rules that concern several fields, after the last one was read. */
    void (*check)(struct field_stream *s, const struct field_object *o);
    uint32_t required; /* the number of fields at the start of the table that must be present */
    uint32_t present;  /* bit i stands for fields[i] */
    size_t current;    /* the field that is being read */
    size_t element;    /* the position within that field's array, from 1; 0 outside an array */
    struct field_object *outer;
};

/* A text that is being read. Set `err`, and `locate` if it is wanted, and leave the other fields
 * 0. */
struct field_stream {
    struct err *err; /* for the first error of a field; may be NULL */
    /* Gets the name of each field of the outermost object, and returns where to store the text of its value. */
    struct slice *(*locate)(void *argument, struct slice name);
    void *argument;
    int code; /* of that error */
    struct json_text text;
    struct field_object *object; /* the innermost */
    unsigned depth;
};

/* Reads a text that is one object. Returns ERR_BAD_REQUEST only if it is not; errors of fields are in `s`. */
[[nodiscard]] int field_stream_read(struct field_stream *s, struct slice text, field_reader *read,
                                    void *out, struct err *err);
/* The same, but an error of a field is returned too. The caller releases `out` in any case. */
[[nodiscard]] int field_stream_decode(struct slice text, field_reader *read, void *out,
                                      struct err *err);

/* Records "field 'PATH' …", unless there is an earlier error. `name` is a field of the innermost object, or NULL for the value
 * that is being read. */
[[gnu::format(printf, 3, 4)]] void field_fail(struct field_stream *s, const char *name,
                                              const char *fmt, ...);
/* Records an error if a field is absent whose bit is set in `fields`. */
void field_require(struct field_stream *s, const struct field_object *o, uint32_t fields);

static inline bool field_is_present(const struct field_object *o, unsigned field)
{
    return o->present >> field & 1;
}

bool field_read_object(struct field_stream *s, struct field_object *o);
/* Calls `element` for each element. After an error, the elements are only skipped. */
bool field_read_array(struct field_stream *s, field_reader *element, void *out);
/* The result is valid until the next value is read. Its data is NULL after an error. */
bool field_read_string(struct field_stream *s, struct slice *out);

field_reader field_skip;
field_reader field_read_u64, field_read_bool;
/* These fill an empty struct buf, whose maximum is the limit. */
field_reader field_read_bytes, field_read_base64;

#endif

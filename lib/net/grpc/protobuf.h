/*
 * A table-driven codec for Protocol Buffers (proto3) messages. Each row gives a field's number, its
 * kind and its offset in a C struct. As proto3 specifies, fields with default values are not
 * written.
 *
 * The decoder handles one level at a time and allocates nothing: bytes, strings and nested messages
 * are slices of the input. It skips unknown fields, uses the last value of a field that occurs twice,
 * and returns ERR_BAD_REQUEST for truncated or malformed input.
 *
 * Fields may appear in any order, so a message can be built by several calls that append to one
 * buffer. The functions that append return ERR_TOO_LARGE if the buffer is full.
 */
#ifndef RAFTKV_NET_PROTOBUF_H
#define RAFTKV_NET_PROTOBUF_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"

/* The comments give the type of the struct's member. */
enum protobuf_kind {
    PROTOBUF_UINT,     /* uint64_t; on the wire uint32, uint64, int64 and enums */
    PROTOBUF_INT,      /* int64_t */
    PROTOBUF_ENUM,     /* int64_t: any 32-bit value, also one without a name */
    PROTOBUF_OPTIONAL, /* struct protobuf_optional: `optional uint64`, written also when it is 0 */
    PROTOBUF_BOOL,     /* bool */
    PROTOBUF_ENUM_SET, /* uint64_t: a repeated enum, with a bit for each of the values 0 to 63 */
    PROTOBUF_BYTES,    /* struct slice; its data is not NULL if the field is present */
    PROTOBUF_STRING,   /* struct slice: UTF-8 */
    PROTOBUF_NESTED,   /* struct slice: an encoded message, present if its data is not NULL */
    /* uint64_t: the number of elements. protobuf_next reads them. protobuf_encode does not write
     * them; append each with protobuf_put or protobuf_nest. */
    PROTOBUF_REPEATED, /* messages */
    PROTOBUF_REPEATED_BYTES,
    PROTOBUF_REPEATED_STRING,
};

struct protobuf_optional {
    uint64_t value;
    bool has;
};

struct protobuf_field {
    uint32_t number;
    enum protobuf_kind kind;
    size_t offset;
    const char *name;                       /* as in the protocol's definition */
    const struct protobuf_message *message; /* of a nested or repeated message */
    const char *const *values;              /* an enum's names, from 0 on, followed by NULL */
    /* The field belongs to the message's oneof. The struct must then begin with `uint32_t which`, the
     * number of the member that is set, or 0. Only that member is written, also if it is 0 or empty,
     * and the decoder leaves all others 0. */
    bool oneof;
};

static inline bool protobuf_is_repeated(const struct protobuf_field *f)
{
    return f->kind == PROTOBUF_ENUM_SET || f->kind >= PROTOBUF_REPEATED;
}

/* Returns whether a value that is 0 or empty differs from no value. */
static inline bool protobuf_keeps_default(const struct protobuf_field *f)
{
    return f->oneof || f->kind == PROTOBUF_OPTIONAL || f->kind == PROTOBUF_NESTED ||
           protobuf_is_repeated(f);
}

/* Describes a message. `fields` must be sorted by field number. */
struct protobuf_message {
    const struct protobuf_field *fields;
    size_t field_count;
};

/* Examples: PROTOBUF_FIELD(1, BYTES, put_request, key) and PROTOBUF_MESSAGE(put_request_fields). */
#define PROTOBUF_FIELD(n, k, type, member) PROTOBUF_FIELD_WITH(n, k, type, member, .name = #member)
#define PROTOBUF_FIELD_WITH(n, k, type, member, ...)                                               \
    {.number = (n), .kind = PROTOBUF_##k, .offset = offsetof(struct type, member), __VA_ARGS__}
#define PROTOBUF_MESSAGE(fields) {fields, sizeof(fields) / sizeof((fields)[0])}

/* ---- reading ---- */

/* `out` must be zeroed. */
int protobuf_decode(struct slice in, const struct protobuf_message *m, void *out, struct err *err);
/* Iterates over the elements of the repeated field `number`. Initialise `rest` to the enclosing
 * message; each call advances it past the element that it returns. Returns false at the end. */
bool protobuf_next(struct slice *rest, uint32_t number, struct slice *message);

/* One occurrence of a field. */
struct protobuf_value {
    const struct protobuf_field *field; /* NULL if the table does not have it */
    uint64_t number;
    struct slice bytes; /* `data` is NULL for a varint */
};
/* Consumes the first field of `in`, which must not be empty. */
int protobuf_take(struct slice *in, const struct protobuf_message *m, struct protobuf_value *out,
                  struct err *err);
bool protobuf_take_varint(struct slice *in, uint64_t *out); /* an element of a packed field */

/* ---- writing ---- */

int protobuf_encode(const struct protobuf_message *m, const void *in, struct buf *out);
size_t protobuf_size(const struct protobuf_message *m, const void *in); /* of what that appends */
/* Appends the struct `in` as a nested message in field `number`, without an intermediate copy. */
int protobuf_put(uint32_t number, const struct protobuf_message *m, const void *in,
                 struct buf *out);
/* Appends an already encoded message, or any other bytes, as field `number`. */
int protobuf_nest(uint32_t number, struct slice message, struct buf *out);
int protobuf_put_number(uint32_t number, uint64_t value, struct buf *out); /* also if it is 0 */
/* What is appended between these two calls becomes a nested message in field `number`. Pairs may
 * nest. A long message is not moved, but gets a length with leading zeros, which is valid. */
int protobuf_open(uint32_t number, size_t *mark, struct buf *out);
void protobuf_close(size_t mark, struct buf *out);
/* Appends a number in a form whose length does not depend on its value, so that the length of a
 * message can be announced before its last fields are known. The field number must be below 16. */
enum { PROTOBUF_PADDED_BYTES = 11 };
int protobuf_put_padded(uint32_t number, uint64_t value, struct buf *out);

#endif

/*
 * A table-driven codec for flat Protocol Buffers (proto3) messages. Each row gives a field's
 * number, its kind and its offset in a C struct. As proto3 specifies, fields with default values
 * are not written.
 *
 * The decoder skips unknown fields, uses the last value of a field that occurs twice, and
 * returns ERR_BAD_REQUEST for truncated or malformed input. Decoded bytes and strings point into
 * the input.
 */
#ifndef RAFTKV_NET_PROTOBUF_H
#define RAFTKV_NET_PROTOBUF_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"

enum protobuf_kind {
    PROTOBUF_UINT,     /* uint64_t; on the wire uint32, uint64, int64 and enums */
    PROTOBUF_OPTIONAL, /* struct protobuf_optional: `optional uint64`, written also when it is 0 */
    PROTOBUF_BOOL,     /* bool */
    PROTOBUF_BYTES,    /* struct slice; its data is not NULL if the field is present */
    PROTOBUF_STRING,   /* struct slice: UTF-8 */
    PROTOBUF_REPEATED, /* uint64_t: the number of messages, for protobuf_next; it is not written */
};

struct protobuf_optional {
    uint64_t value;
    bool has;
};

struct protobuf_field {
    uint32_t number;
    enum protobuf_kind kind;
    size_t offset;
    const char *name;
};

/* Describes a message. `fields` must be sorted by field number. */
struct protobuf_message {
    const struct protobuf_field *fields;
    size_t field_count;
};

/* Examples: PROTOBUF_FIELD(1, BYTES, put_request, key) and PROTOBUF_MESSAGE(put_request_fields). */
#define PROTOBUF_FIELD(number, kind, type, member)                                                 \
    {                                                                                              \
        number, PROTOBUF_##kind, offsetof(struct type, member), #member                            \
    }
#define PROTOBUF_MESSAGE(fields)                                                                   \
    {                                                                                              \
        fields, sizeof(fields) / sizeof((fields)[0])                                               \
    }

int protobuf_decode(struct slice in, const struct protobuf_message *m, void *out, struct err *err);
/* Iterates over the messages in the repeated field `number`. Initialise `rest` to the enclosing
 * message; each call advances it past the element that it returns. Returns false at the end. */
bool protobuf_next(struct slice *rest, uint32_t number, struct slice *message);
/* Returns ERR_TOO_LARGE if the message does not fit into `out`. */
int protobuf_encode(const struct protobuf_message *m, const void *in, struct buf *out);
/* Appends an already encoded message as field `number`. */
int protobuf_nest(uint32_t number, struct slice message, struct buf *out);
/* Appends a number in a form whose length does not depend on its value, so that the length of a
 * message can be announced before its last fields are known. The field number must be below 16. */
enum { PROTOBUF_PADDED_BYTES = 11 };
int protobuf_put_padded(uint32_t number, uint64_t value, struct buf *out);

#endif

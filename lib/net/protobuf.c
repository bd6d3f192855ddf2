#include "lib/net/protobuf.h"

#include <string.h>

/* https://protobuf.dev/programming-guides/encoding/ */
enum wire { WIRE_VARINT, WIRE_FIXED64, WIRE_BYTES, WIRE_GROUP, WIRE_GROUP_END, WIRE_FIXED32 };

enum { VARINT_BYTES = 10, GROUP_DEPTH_MAX = 100 /* as in protobuf's own parsers */ };

/* ---- reading ---- */

static bool take_varint(struct slice *in, uint64_t *out)
{
    *out = 0;
    for (unsigned i = 0; i < VARINT_BYTES && i < in->len; i++) {
        *out |= (uint64_t)(in->data[i] & 0x7f) << (7 * i);
        if (!(in->data[i] & 0x80)) {
            *in = slice_of(in->data + i + 1, in->len - i - 1);
            return true;
        }
    }
    return false;
}

static bool take_bytes(struct slice *in, uint64_t len, struct slice *out)
{
    if (len > in->len)
        return false;
    *out = slice_of(in->data, (size_t)len);
    *in = slice_of(in->data + len, in->len - (size_t)len);
    return true;
}

static bool take_tag(struct slice *in, uint64_t *tag)
{
    return take_varint(in, tag) && *tag >> 3 != 0 && *tag <= UINT32_MAX;
}

static bool skip_group(struct slice *in, uint64_t start_tag, unsigned depth);

/* Consumes the value of any field, known or not, as a number or as bytes. `depth` counts the
 * groups that enclose the field. */
static bool take_value(struct slice *in, uint64_t tag, unsigned depth, uint64_t *number,
                       struct slice *bytes)
{
    switch (tag & 7) {
    case WIRE_VARINT: return take_varint(in, number);
    case WIRE_FIXED64: return take_bytes(in, 8, bytes);
    case WIRE_FIXED32: return take_bytes(in, 4, bytes);
    case WIRE_BYTES: return take_varint(in, number) && take_bytes(in, *number, bytes);
    case WIRE_GROUP: return depth < GROUP_DEPTH_MAX && skip_group(in, tag, depth + 1);
    default: return false;
    }
}

/* None of our messages has a group, but an unknown field may be one. Its fields are followed by an
 * end tag with the group's field number. */
static bool skip_group(struct slice *in, uint64_t start_tag, unsigned depth)
{
    uint64_t tag, number;
    struct slice bytes;
    while (take_tag(in, &tag)) {
        if ((tag & 7) == WIRE_GROUP_END)
            return tag >> 3 == start_tag >> 3;
        if (!take_value(in, tag, depth, &number, &bytes))
            return false;
    }
    return false;
}

static bool is_of(enum protobuf_kind kind, enum wire wire)
{
    return wire == (kind >= PROTOBUF_BYTES ? WIRE_BYTES : WIRE_VARINT);
}

static void assign(const struct protobuf_field *f, void *out, uint64_t number, struct slice bytes)
{
    char *at = (char *)out + f->offset;
    switch (f->kind) {
    case PROTOBUF_UINT: memcpy(at, &number, sizeof(number)); break;
    case PROTOBUF_OPTIONAL:
        memcpy(at, &(struct protobuf_optional){number, true}, sizeof(struct protobuf_optional));
        break;
    case PROTOBUF_BOOL: *(bool *)(void *)at = number != 0; break;
    case PROTOBUF_BYTES:
    case PROTOBUF_STRING: memcpy(at, &bytes, sizeof(bytes)); break;
    case PROTOBUF_REPEATED: ++*(uint64_t *)(void *)at; break;
    }
}

int protobuf_decode(struct slice in, const struct protobuf_message *m, void *out, struct err *err)
{
    while (in.len > 0) {
        uint64_t tag, number = 0;
        struct slice bytes = {0};
        if (!take_tag(&in, &tag))
            return err_set(err, ERR_BAD_REQUEST, "the message is not valid protobuf: bad tag");
        enum wire wire = (enum wire)(tag & 7);
        if (!take_value(&in, tag, 0, &number, &bytes))
            return err_set(err, ERR_BAD_REQUEST,
                           "the message is truncated or malformed in field %u",
                           (unsigned)(tag >> 3));
        for (size_t i = 0; i < m->field_count; i++) {
            const struct protobuf_field *f = &m->fields[i];
            if (f->number != tag >> 3)
                continue;
            if (!is_of(f->kind, wire))
                return err_set(err, ERR_BAD_REQUEST, "field %u (%s) has the wrong wire type",
                               f->number, f->name);
            assign(f, out, number, bytes);
        }
    }
    return 0;
}

bool protobuf_next(struct slice *rest, uint32_t number, struct slice *message)
{
    uint64_t tag, value;
    while (take_varint(rest, &tag)) {
        if (!take_value(rest, tag, 0, &value, message))
            return false;
        if (tag == ((uint64_t)number << 3 | WIRE_BYTES))
            return true;
    }
    return false;
}

/* ---- writing ---- */

/* Writes a varint, and returns its length. */
static size_t put_varint(uint64_t v, uint8_t *bytes)
{
    size_t len = 0;
    while (v >= 0x80) {
        bytes[len++] = (uint8_t)(v | 0x80);
        v >>= 7;
    }
    bytes[len++] = (uint8_t)v;
    return len;
}

/* Appends a field's tag, followed by its value or its length. */
static int put_tagged(uint32_t number, enum wire wire, uint64_t v, struct buf *out)
{
    uint8_t bytes[2 * VARINT_BYTES];
    size_t len = put_varint((uint64_t)number << 3 | wire, bytes);
    len += put_varint(v, bytes + len);
    return buf_append(out, bytes, len);
}

static int put_number(uint32_t number, uint64_t v, struct buf *out)
{
    return put_tagged(number, WIRE_VARINT, v, out);
}

int protobuf_nest(uint32_t number, struct slice message, struct buf *out)
{
    int code = put_tagged(number, WIRE_BYTES, message.len, out);
    return code ? code : buf_append(out, message.data, message.len);
}

int protobuf_put_padded(uint32_t number, uint64_t value, struct buf *out)
{
    uint8_t bytes[PROTOBUF_PADDED_BYTES] = {(uint8_t)(number << 3 | WIRE_VARINT)};
    for (unsigned i = 1; i <= VARINT_BYTES; i++, value >>= 7)
        bytes[i] = (uint8_t)(i < VARINT_BYTES ? value | 0x80 : value);
    return buf_append(out, bytes, sizeof(bytes));
}

static int put_field(const struct protobuf_field *f, const void *in, struct buf *out)
{
    const char *at = (const char *)in + f->offset;
    uint64_t number;
    struct protobuf_optional optional;
    struct slice bytes;
    switch (f->kind) {
    case PROTOBUF_UINT:
        memcpy(&number, at, sizeof(number));
        return number ? put_number(f->number, number, out) : 0;
    case PROTOBUF_OPTIONAL:
        memcpy(&optional, at, sizeof(optional));
        return optional.has ? put_number(f->number, optional.value, out) : 0;
    case PROTOBUF_BOOL: return *(const bool *)(const void *)at ? put_number(f->number, 1, out) : 0;
    case PROTOBUF_BYTES:
    case PROTOBUF_STRING:
        memcpy(&bytes, at, sizeof(bytes));
        return bytes.len ? protobuf_nest(f->number, bytes, out) : 0;
    case PROTOBUF_REPEATED: break;
    }
    return 0;
}

int protobuf_encode(const struct protobuf_message *m, const void *in, struct buf *out)
{
    int code = 0;
    for (size_t i = 0; i < m->field_count && code == 0; i++)
        code = put_field(&m->fields[i], in, out);
    return code;
}

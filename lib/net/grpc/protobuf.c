#include "lib/net/grpc/protobuf.h"

#include <string.h>

/* https://protobuf.dev/programming-guides/encoding/ */
enum wire { WIRE_VARINT, WIRE_FIXED64, WIRE_BYTES, WIRE_GROUP, WIRE_GROUP_END, WIRE_FIXED32 };

enum {
    VARINT_BYTES = 10,
    GROUP_DEPTH_MAX = 100,   /* as in protobuf's own parsers */
    LENGTH_BYTES = 5,        /* the longest form of a length that all parsers accept */
    MOVED_BYTES_MAX = 16383, /* protobuf_close moves a message up to this size */
    SET_BITS = 64,
};

/* ---- reading ---- */

bool protobuf_take_varint(struct slice *in, uint64_t *out)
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
    return protobuf_take_varint(in, tag) && *tag >> 3 != 0 && *tag <= UINT32_MAX;
}

static bool skip_group(struct slice *in, uint64_t start_tag, unsigned depth);

/* Consumes the value of any field, known or not, as a number or as bytes. `depth` counts the
 * groups that enclose the field. */
static bool take_value(struct slice *in, uint64_t tag, unsigned depth, uint64_t *number,
                       struct slice *bytes)
{
    switch (tag & 7) {
    case WIRE_VARINT: return protobuf_take_varint(in, number);
    case WIRE_FIXED64: return take_bytes(in, 8, bytes);
    case WIRE_FIXED32: return take_bytes(in, 4, bytes);
    case WIRE_BYTES: return protobuf_take_varint(in, number) && take_bytes(in, *number, bytes);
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
    if (kind == PROTOBUF_ENUM_SET && wire == WIRE_BYTES)
        return true; /* packed */
    return wire == (kind >= PROTOBUF_BYTES ? WIRE_BYTES : WIRE_VARINT);
}

static const struct protobuf_field *field_of(const struct protobuf_message *m, uint64_t number)
{
    /* Most messages number their fields from 1 without a gap. */
    if (number - 1 < m->field_count && m->fields[number - 1].number == number)
        return &m->fields[number - 1];
    for (size_t i = 0; i < m->field_count; i++)
        if (m->fields[i].number == number)
            return &m->fields[i];
    return nullptr;
}

static bool is_packed(struct slice in)
{
    uint64_t element;
    while (protobuf_take_varint(&in, &element))
        continue;
    return in.len == 0;
}

int protobuf_take(struct slice *in, const struct protobuf_message *m, struct protobuf_value *out,
                  struct err *err)
{
    uint64_t tag;
    *out = (struct protobuf_value){};
    if (!take_tag(in, &tag))
        return err_set(err, ERR_BAD_REQUEST, "the message is not valid protobuf: bad tag");
    const struct protobuf_field *f = field_of(m, tag >> 3);
    if (!take_value(in, tag, 0, &out->number, &out->bytes) ||
        (f && f->kind == PROTOBUF_ENUM_SET && !is_packed(out->bytes)))
        return err_set(err, ERR_BAD_REQUEST, "the message is truncated or malformed in field %u",
                       (unsigned)(tag >> 3));
    if (f && !is_of(f->kind, (enum wire)(tag & 7)))
        return err_set(err, ERR_BAD_REQUEST, "field %u (%s) has the wrong wire type", f->number,
                       f->name);
    out->field = f;
    return 0;
}

static uint64_t bit_of(uint64_t value)
{
    return (uint32_t)value < SET_BITS ? UINT64_C(1) << (uint32_t)value : 0;
}

static uint64_t set_of(struct protobuf_value v)
{
    uint64_t set = v.bytes.data ? 0 : bit_of(v.number);
    while (protobuf_take_varint(&v.bytes, &v.number))
        set |= bit_of(v.number);
    return set;
}

static void assign(struct protobuf_value v, void *out)
{
    void *at = (char *)out + v.field->offset;
    switch (v.field->kind) {
    case PROTOBUF_UINT:
    case PROTOBUF_INT: *(uint64_t *)at = v.number; break;
    case PROTOBUF_ENUM: *(int64_t *)at = (int32_t)v.number; break;
    case PROTOBUF_OPTIONAL:
        *(struct protobuf_optional *)at = (struct protobuf_optional){v.number, true};
        break;
    case PROTOBUF_BOOL: *(bool *)at = v.number != 0; break;
    case PROTOBUF_ENUM_SET: *(uint64_t *)at |= set_of(v); break;
    case PROTOBUF_BYTES:
    case PROTOBUF_STRING:
    case PROTOBUF_NESTED: *(struct slice *)at = v.bytes; break;
    case PROTOBUF_REPEATED:
    case PROTOBUF_REPEATED_BYTES:
    case PROTOBUF_REPEATED_STRING: ++*(uint64_t *)at; break;
    }
}

/* Makes `f` the member of the oneof that is set, and clears the one that was set before. */
static void choose(const struct protobuf_message *m, const struct protobuf_field *f, void *out)
{
    uint32_t *which = out;
    const struct protobuf_field *before = field_of(m, *which);
    if (before)
        assign((struct protobuf_value){.field = before}, out);
    *which = f->number;
}

int protobuf_decode(struct slice in, const struct protobuf_message *m, void *out, struct err *err)
{
    while (in.len > 0) {
        struct protobuf_value v;
        int code = protobuf_take(&in, m, &v, err);
        if (code)
            return code;
        if (v.field && v.field->oneof)
            choose(m, v.field, out);
        if (v.field)
            assign(v, out);
    }
    return 0;
}

bool protobuf_next(struct slice *rest, uint32_t number, struct slice *message)
{
    uint64_t tag, value;
    while (protobuf_take_varint(rest, &tag)) {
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

int protobuf_put_number(uint32_t number, uint64_t value, struct buf *out)
{
    return put_tagged(number, WIRE_VARINT, value, out);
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

int protobuf_open(uint32_t number, size_t *mark, struct buf *out)
{
    uint8_t bytes[VARINT_BYTES + LENGTH_BYTES] = {};
    size_t len = put_varint((uint64_t)number << 3 | WIRE_BYTES, bytes);
    *mark = out->len + len;
    return buf_append(out, bytes, len + LENGTH_BYTES);
}

void protobuf_close(size_t mark, struct buf *out)
{
    uint8_t *at = out->data + mark;
    size_t len = out->len - mark - LENGTH_BYTES;
    if (len > MOVED_BYTES_MAX) {
        for (unsigned i = 1; i <= LENGTH_BYTES; i++, len >>= 7)
            *at++ = (uint8_t)(i < LENGTH_BYTES ? len | 0x80 : len);
        return;
    }
    size_t used = put_varint(len, at);
    memmove(at + used, at + LENGTH_BYTES, len + 1); /* with the buffer's NUL */
    out->len -= LENGTH_BYTES - used;
}

/* A field as it is written: a tag, a number and, if the number is a length, that many bytes. */
struct written {
    enum wire wire;
    uint64_t number;
    const uint8_t *bytes;
    uint8_t packed[SET_BITS];
};

/* Returns false if the field is not written. */
static bool prepare(const struct protobuf_field *f, const void *in, struct written *w)
{
    const void *at = (const char *)in + f->offset;
    bool present = false;
    w->wire = f->kind >= PROTOBUF_ENUM_SET ? WIRE_BYTES : WIRE_VARINT;
    w->number = 0;
    w->bytes = w->packed;
    switch (f->kind) {
    case PROTOBUF_UINT:
    case PROTOBUF_INT:
    case PROTOBUF_ENUM: w->number = *(const uint64_t *)at; break;
    case PROTOBUF_OPTIONAL:
        w->number = ((const struct protobuf_optional *)at)->value;
        return ((const struct protobuf_optional *)at)->has;
    case PROTOBUF_BOOL: w->number = *(const bool *)at; break;
    case PROTOBUF_ENUM_SET:
        for (uint64_t set = *(const uint64_t *)at; set; set &= set - 1)
            w->packed[w->number++] = (uint8_t)__builtin_ctzll(set);
        break;
    case PROTOBUF_BYTES:
    case PROTOBUF_STRING:
    case PROTOBUF_NESTED:
        w->number = ((const struct slice *)at)->len;
        w->bytes = ((const struct slice *)at)->data;
        present = f->kind == PROTOBUF_NESTED && w->bytes;
        break;
    case PROTOBUF_REPEATED:
    case PROTOBUF_REPEATED_BYTES:
    case PROTOBUF_REPEATED_STRING: break;
    }
    return f->oneof ? *(const uint32_t *)in == f->number : present || w->number != 0;
}

int protobuf_encode(const struct protobuf_message *m, const void *in, struct buf *out)
{
    int code = 0;
    for (size_t i = 0; i < m->field_count && code == 0; i++) {
        struct written w;
        if (!prepare(&m->fields[i], in, &w))
            continue;
        code = put_tagged(m->fields[i].number, w.wire, w.number, out);
        if (code == 0 && w.wire == WIRE_BYTES)
            code = buf_append(out, w.bytes, (size_t)w.number);
    }
    return code;
}

static size_t varint_size(uint64_t v)
{
    return (size_t)(63 - __builtin_clzll(v | 1)) / 7 + 1;
}

size_t protobuf_size(const struct protobuf_message *m, const void *in)
{
    size_t size = 0;
    for (size_t i = 0; i < m->field_count; i++) {
        struct written w;
        if (prepare(&m->fields[i], in, &w))
            size += varint_size((uint64_t)m->fields[i].number << 3) + varint_size(w.number) +
                    (w.wire == WIRE_BYTES ? (size_t)w.number : 0);
    }
    return size;
}

int protobuf_put(uint32_t number, const struct protobuf_message *m, const void *in, struct buf *out)
{
    int code = put_tagged(number, WIRE_BYTES, protobuf_size(m, in), out);
    return code ? code : protobuf_encode(m, in, out);
}

/* Protobuf by tables: known bytes, what comes back is what went in, and what is no message. */
#include <string.h>

#include "lib/base/prng.h"
#include "lib/net/grpc/etcd_proto.h"
#include "tests/unit/tap.h"

struct sample {
    uint64_t number;
    struct protobuf_optional optional;
    bool flag;
    struct slice bytes, text;
};
static const struct protobuf_field fields[] = {
    PROTOBUF_FIELD(1, UINT, sample, number), PROTOBUF_FIELD(2, OPTIONAL, sample, optional),
    PROTOBUF_FIELD(3, BOOL, sample, flag), PROTOBUF_FIELD(16, BYTES, sample, bytes),
    PROTOBUF_FIELD(200, STRING, sample, text)};
static const struct protobuf_message message = PROTOBUF_MESSAGE(fields);

static void test_known(void)
{
    static const uint8_t want[] = {0x08, 0x96, 0x01, 0x10, 0x00, 0x18, 0x01, 0x82,
                                   0x01, 0x02, 0x00, 0xff, 0xc2, 0x0c, 0x01, 'x'};
    struct sample s = {.number = 150,
                       .optional = {0, true},
                       .flag = true,
                       .bytes = slice_of((const uint8_t *)"\0\xff", 2),
                       .text = slice_str("x")};
    struct buf out;
    buf_init(&out, 100);
    is_i64(protobuf_encode(&message, &s, &out), 0, "a message");
    ok(slice_compare(slice_of(out.data, out.len), slice_of(want, sizeof(want))) == 0,
       "has the bytes of the format");
    buf_clear(&out);
    s = (struct sample){};
    must(protobuf_encode(&message, &s, &out) == 0);
    is_u64(out.len, 0, "what is not set is not written");
    buf_release(&out);
    buf_init(&out, 4);
    s.text = slice_str("too long");
    is_i64(protobuf_encode(&message, &s, &out), ERR_TOO_LARGE, "no room");
    buf_release(&out);
}

static int decode_nested_groups(size_t depth)
{
    uint8_t bytes[256];
    struct sample s = {};
    memset(bytes, 0x23, depth);
    memset(bytes + depth, 0x24, depth);
    return protobuf_decode(slice_of(bytes, 2 * depth), &message, &s, nullptr);
}

static void test_group_depth(void)
{
    is_i64(decode_nested_groups(100), 0, "groups nested up to the limit");
    is_i64(decode_nested_groups(101), ERR_BAD_REQUEST, "groups nested beyond the limit");
}

static void test_foreign(void)
{
    static const struct {
        const char *name, *bytes;
        size_t len;
        int code;
        uint64_t number;
    } table[] = {
        {"nothing", "", 0, 0, 0},
        {"the last one counts", "\x08\x01\x08\x02", 4, 0, 2},
        {"unknown fields of all kinds",
         "\x20\x05\x29"
         "12345678\x32\x02zz\x3d"
         "1234\x08\x07",
         22, 0, 7},
        {"a number of ten bytes", "\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", 11, 0,
         UINT64_MAX},
        {"cut in a tag", "\xff", 1, ERR_BAD_REQUEST, 0},
        {"cut in a number", "\x08\x80", 2, ERR_BAD_REQUEST, 0},
        {"a number without an end", "\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", 12,
         ERR_BAD_REQUEST, 0},
        {"bytes longer than the message", "\x82\x01\x03zz", 5, ERR_BAD_REQUEST, 0},
        {"a length that wraps", "\x82\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01zz", 14,
         ERR_BAD_REQUEST, 0},
        {"field 0", "\x00\x01", 2, ERR_BAD_REQUEST, 0},
        {"a known field as a group", "\x0b\x0c", 2, ERR_BAD_REQUEST, 0},
        {"unknown groups hide their fields", "\x08\x07\x23\x08\x01\x2b\x08\x02\x2c\x24", 10, 0, 7},
        {"a group without an end", "\x23\x08\x01", 3, ERR_BAD_REQUEST, 0},
        {"a group with the end of another", "\x23\x2c", 2, ERR_BAD_REQUEST, 0},
        {"an end without a group", "\x24", 1, ERR_BAD_REQUEST, 0},
        {"another type", "\x0a\x01z", 3, ERR_BAD_REQUEST, 0},
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        struct sample s = {};
        struct err err = {};
        int code = protobuf_decode(slice_of((const uint8_t *)table[i].bytes, table[i].len),
                                   &message, &s, &err);
        is_i64(code, table[i].code, "%s", table[i].name);
        if (code == 0)
            is_u64(s.number, table[i].number, "%s: its value", table[i].name);
        else
            ok(err.text[0] != '\0', "%s: says why", table[i].name);
    }
}

static void test_round_trips(void)
{
    struct prng p;
    static uint8_t bytes[3000];
    bool same = true;
    prng_seed(&p, 1);
    for (int i = 0; i < 20000 && same; i++) {
        size_t len = prng_below(&p, 300), other = prng_below(&p, 3) ? 0 : prng_below(&p, 2000);
        struct sample in = {.number = prng_next(&p) >> prng_below(&p, 64),
                            .optional = {prng_below(&p, 3), prng_chance(&p, 1, 2)},
                            .flag = prng_chance(&p, 1, 2),
                            .bytes = slice_of(bytes, len),
                            .text = slice_of(bytes + 1, other)},
                      out = {};
        struct buf b;
        prng_fill(&p, bytes, sizeof(bytes));
        buf_init(&b, 1 << 16);
        must(protobuf_encode(&message, &in, &b) == 0);
        same = protobuf_decode(slice_of(b.data, b.len), &message, &out, nullptr) == 0 &&
               in.number == out.number && in.flag == out.flag &&
               in.optional.has == out.optional.has &&
               (!in.optional.has || in.optional.value == out.optional.value) &&
               slice_compare(in.bytes, out.bytes) == 0 && slice_compare(in.text, out.text) == 0;
        buf_release(&b);
    }
    ok(same, "what is read is what was written");
}

static void test_repeated(void)
{
    static const char bytes[] = "\x3a\x01"
                                "a\x08\x07\x3a\x00\x42\x01x\x3a\x02zz\x3a\x09z";
    struct slice rest = slice_of((const uint8_t *)bytes, sizeof(bytes) - 1), one;
    ok(protobuf_next(&rest, 7, &one) && slice_compare(one, slice_str("a")) == 0, "the first");
    ok(protobuf_next(&rest, 7, &one) && one.len == 0, "an empty one");
    ok(protobuf_next(&rest, 7, &one) && slice_compare(one, slice_str("zz")) == 0, "the last");
    ok(!protobuf_next(&rest, 7, &one), "none where one is cut off");
    rest = slice_of(nullptr, 0);
    ok(!protobuf_next(&rest, 7, &one), "none in nothing");
}

static void test_oneof(void)
{
    struct etcd_compare c = {};
    struct buf out;
    buf_init(&out, 100);
    must(protobuf_decode(slice_of("\x3a\1v\x30\7\x20\0", 7), &etcd_compare_message, &c, nullptr) ==
         0);
    ok(c.which == 4 && !c.value.data && c.mod_revision == 0, "a oneof keeps only its last member");
    c.lease = 9;
    c.result = -1;
    must(protobuf_put(2, &etcd_compare_message, &c, &out) == 0);
    is_mem(out.data, out.len, "\x12\x0d\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\1\x20\0", 15,
           "only that member is written, although it is 0; a negative enum has ten bytes");
    buf_release(&out);
}

static void test_enum_set(void)
{
    const struct protobuf_message *m = &etcd_watch_create_request_message;
    struct etcd_watch_create_request w = {};
    struct buf out;
    buf_init(&out, 100);
    must(protobuf_decode(slice_of("\x2a\2\3\x40\x28\0", 6), m, &w, nullptr) == 0);
    is_u64(w.filters, 9, "packed and unpacked enums form a set, without those above 63");
    must(protobuf_encode(m, &w, &out) == 0);
    is_mem(out.data, out.len, "\x2a\2\0\3", 4, "which is written packed");
    is_i64(protobuf_decode(slice_of("\x2a\1\x80", 3), m, &w, nullptr), ERR_BAD_REQUEST,
           "a truncated element");
    buf_release(&out);
}

static void test_open_and_close(void)
{
    static const size_t sizes[][2] = {{0, 2}, {127, 2}, {128, 3}, {16383, 3}, {16384, 6}};
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct slice inner = {};
        struct buf out;
        size_t mark, len = sizes[i][0];
        buf_init(&out, 1 << 16);
        must(protobuf_open(3, &mark, &out) == 0);
        for (size_t k = 1; k <= len; k++)
            buf_append_byte(&out, k == 1 || k == len ? 'x' : '.');
        protobuf_close(mark, &out);
        struct slice rest = slice_of(out.data, out.len);
        ok(out.len == len + sizes[i][1] && protobuf_next(&rest, 3, &inner) && inner.len == len &&
               (len == 0 || (inner.data[0] == 'x' && inner.data[len - 1] == 'x')),
           "a message of %zu bytes that is nested in place", len);
        buf_release(&out);
    }
}

int main(void)
{
    test_repeated();
    test_known();
    test_foreign();
    test_group_depth();
    test_round_trips();
    test_oneof();
    test_enum_set();
    test_open_and_close();
    return done();
}

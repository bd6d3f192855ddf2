/* The rules in index.h that decide what the fields of a value are, and how fields are encoded. Both are
 * part of the data format, so a change that makes one of these tests fail also breaks stored indexes. */
#include <stdio.h>
#include <string.h>

#include "lib/base/prng.h"
#include "lib/kv/index/index_internal.h"
#include "tests/unit/tap.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static struct index_parser parser;
static struct buf text;

static struct slice list_of(enum index_type type, const char *path, struct slice value)
{
    return index_list_of(&parser, &(struct index_definition){.path = slice_str(path), .type = type},
                         value);
}

/* Returns `before`, `count` times `part`, and `after`. The result is valid until the next call. */
static struct slice repeated(const char *before, const char *part, size_t count, const char *after)
{
    buf_clear(&text);
    buf_append_str(&text, before);
    while (count-- > 0)
        buf_append_str(&text, part);
    must(buf_append_str(&text, after) == 0);
    return slice_of(text.data, text.len);
}

static bool field_of(enum index_type type, struct slice plain, struct index_field *field)
{
    if (type == INDEX_STRING)
        index_string_field(plain, field);
    return type == INDEX_STRING || index_number_field(plain, field);
}

static int order_of(const struct index_field *a, const struct index_field *b)
{
    int order = memcmp(a->data, b->data, a->len < b->len ? a->len : b->len);
    must(order != 0 || a->len == b->len); /* no field is a prefix of another */
    return (order > 0) - (order < 0);
}

/* ---- the fields of values ---- */

struct rule {
    const char *path, *value;
    const char *fields[4]; /* in ascending order */
};

static const struct rule strings[] = {
    {"/f", "{\"f\":\"a\"}", {"a"}},
    {"/f", " \t\r\n{ \"g\" : [ null , true , false , -1.5e+3 ] , \"f\" : \"a\" }\n", {"a"}},
    {"/f", "{\"f\":\"\"}", {""}},
    {"", "\"a\"", {"a"}},
    /* Nothing is converted. */
    {"/f", "{\"f\":1}", {}},
    {"/f", "{\"f\":null}", {}},
    {"/f", "{\"f\":true}", {}},
    {"/f", "{\"f\":{\"f\":\"a\"}}", {}},
    {"/f", "{\"F\":\"a\",\"ff\":\"b\",\"\":\"c\",\"g\":{\"f\":\"d\"}}", {}},
    /* The whole value must be JSON. */
    {"", "", {}},
    {"", " ", {}},
    {"", "a", {}},
    {"", "\"a", {}},
    {"", "\"a\" \"b\"", {}},
    {"", "'a'", {}},
    {"", "[\"a\",]", {}},
    {"", "[\"a\"", {}},
    {"", "[\"a\",01]", {}},
    {"", "[\"a\",1.]", {}},
    {"", "[\"a\",-]", {}},
    {"", "[\"a\",NaN]", {}},
    {"", "[\"a\",nul]", {}},
    {"", "[\"a\",truer]", {}},
    {"", "[\"a\"]/**/", {}},
    {"", "\f\"a\"", {}},
    {"/f", "{\"f\":\"a\",}", {}},
    {"/f", "{\"f\":\"a\",g:1}", {}},
    {"", "[\"a\",1e99999999999999999999]", {"a"}}, /* this is JSON, although it is no field */
    /* It must be UTF-8, also outside of the field. */
    {"", "[\"a\",\"\xff\"]", {}},
    {"", "[\"a\",\"\xc0\xaf\"]", {}},
    {"", "[\"a\",\"\xed\xa0\x80\"]", {}},
    {"", "[\"a\",\"\xf4\x90\x80\x80\"]", {}},
    {"", "[\"a\",\"\xc3\\u00a9\"]", {}},
    {"/f", "{\"f\":\"a\",\"\xc3\":1}", {}},
    {"", "\"\xf4\x8f\xbf\xbf\"", {"\xf4\x8f\xbf\xbf"}},
    /* One byte order mark is ignored. */
    {"/f", "\xef\xbb\xbf{\"f\":\"a\"}", {"a"}},
    {"", "\xef\xbb\xbf", {}},
    {"", "\xef\xbb\xbf\xef\xbb\xbf\"a\"", {}},
    {"", " \xef\xbb\xbf\"a\"", {}},
    {"", "\"\xef\xbb\xbf\"", {"\xef\xbb\xbf"}},
    /* Escapes are decoded, and nothing is normalized. */
    {"", "\"\\\"\\\\\\/\\b\\f\\n\\r\\t\"", {"\"\\/\b\f\n\r\t"}},
    {"", "[\"\\u00e9\",\"\\u00E9\",\"é\",\"e\\u0301\"]", {"e\xcc\x81", "é"}},
    {"", "[\"\\ud83d\\ude00\",\"\\uffff\"]", {"\xef\xbf\xbf", "\xf0\x9f\x98\x80"}},
    {"", "[\"a\",\"\\ud83d\"]", {}},
    {"", "[\"a\",\"\\ude00\"]", {}},
    {"", "[\"a\",\"\\ud83d\\u0041\"]", {}},
    {"", "[\"a\",\"\\x41\"]", {}},
    {"", "[\"a\",\"\\u41\"]", {}},
    {"", "[\"a\",\"\n\"]", {}},
    {"/f", "{\"\\u0066\":\"\\u0061\"}", {"a"}},
    {"/f", "{\"f\\u0000\":\"a\"}", {}},
    /* The last member of a name counts. */
    {"/f", "{\"f\":\"a\",\"f\":\"b\"}", {"b"}},
    {"/f", "{\"f\":[\"a\",\"b\"],\"\\u0066\":\"c\"}", {"c"}},
    {"/f", "{\"f\":\"a\",\"f\":null}", {}},
    {"/f/g", "{\"f\":{\"g\":\"a\"},\"f\":{}}", {}},
    {"/f/g", "{\"f\":{\"g\":\"a\"},\"h\":{\"g\":\"b\",\"f\":1}}", {"a"}},
    /* Arrays give their distinct elements of the type, and are not flattened. */
    {"/f", "{\"f\":[\"b\",1,\"B\",null,\"a\",\"b\"]}", {"B", "a", "b"}},
    {"/f", "{\"f\":[]}", {}},
    {"/f", "{\"f\":[[\"a\"],{\"f\":\"b\"},\"c\"]}", {"c"}},
    {"/f/g", "{\"f\":[{\"g\":\"a\"}]}", {}},
    /* These follow RFC 6901. */
    {"/", "{\"\":\"a\"}", {"a"}},
    {"/f/", "{\"f\":\"a\"}", {}},
    {"//", "{\"\":{\"\":\"a\"}}", {"a"}},
    {"/a~1b/m~0n", "{\"a/b\":{\"m~n\":\"a\"}}", {"a"}},
    {"/~01", "{\"~1\":\"a\",\"/\":\"b\"}", {"a"}},
    {"/c%d é", "{\"c%d \\u00e9\":\"a\"}", {"a"}},
    {"/ab", "{\"ab\":\"a\",\"b=\":\"b\"}", {"a"}}, /* the two names have the same tag */
    {"/0", "[\"a\",\"b\"]", {"a"}},
    {"/0", "{\"0\":\"a\"}", {"a"}},
    {"/1/f", "[{\"f\":\"a\"},{\"f\":[\"b\",\"c\"]},{\"f\":\"d\"}]", {"b", "c"}},
    {"/10", "[0,\"a\",2,3,4,5,6,7,8,9,\"b\"]", {"b"}},
    {"/01", "[\"a\",\"b\"]", {}},
    {"/2", "[\"a\",\"b\"]", {}},
    {"/-", "[\"a\",\"b\"]", {}},
    {"/", "[\"a\"]", {}},
};

static const struct rule numbers[] = {
    {"/f", "{\"f\":-1.5}", {"-1.5"}},
    {"", " 7\n", {"7"}},
    {"", "\"1\"", {}},
    {"", "[1,1.0,10e-1,0.01E+2,1e0,1e-00]", {"1"}},
    {"", "[0,-0,0.000,-0e7,0e99999999999999999999]", {"0"}},
    {"", "[10,9,-10,\"8\",-9]", {"-10", "-9", "9", "10"}},
    {"", "[9007199254740993,9007199254740992]", {"9007199254740992", "9007199254740993"}},
    {"", "[18446744073709551617,1]", {"1", "18446744073709551617"}},
    {"", "[0.10000000000000000001,0.1]", {"0.1", "0.10000000000000000001"}},
    {"", "[9.9e9999,1e-9999,-1e9999]", {"-1e9999", "1e-9999", "9.9e9999"}},
    {"", "[0.1e10000,10e-10000]", {"1e-9999", "1e9999"}},
    {"", "[1e10000,10e9999,1e-10000,0.9e-9999,2]", {"2"}},
    {"", "[1e65536,1e4294967296,1e18446744073709551616,1e-18446744073709551616]", {}},
    {"", "1e000000000000000000000000000001", {"10"}},
    {"", "+1", {}},
    {"", "01", {}},
    {"", "-01", {}},
    {"", ".5", {}},
    {"", "1e", {}},
    {"", "1e+-1", {}},
    {"", "0x10", {}},
    {"", "1 2", {}},
    {"", "[1,\"\\ud800\"]", {}},
};

static void check_rules(enum index_type type, const struct rule *rules, size_t count)
{
    for (const struct rule *r = rules; r < rules + count; r++) {
        struct index_list list = index_list_read(list_of(type, r->path, slice_str(r->value)));
        bool same = !list.truncated && list.single == (r->fields[0] && !r->fields[1]);
        struct index_field wanted;
        struct slice got;
        for (size_t i = 0; i < COUNT(r->fields) && r->fields[i]; i++)
            same = same && index_list_next(&list, &got) &&
                   field_of(type, slice_str(r->fields[i]), &wanted) &&
                   slice_compare(got, slice_of(wanted.data, wanted.len)) == 0;
        if (!ok(same && list.rest.len == 0, "rule %td for a %s", r - rules, index_type_names[type]))
            diag("'%s' in %s", r->path, r->value);
    }
}

static void check_paths(void)
{
    static const char *const invalid[] = {"f", "#/f", "/~", "/~2", "/f~/g", "/\xff"};
    for (size_t i = 0; i < COUNT(invalid); i++)
        ok(!index_path_valid(slice_str(invalid[i])), "invalid path %zu", i);
    ok(index_path_valid(repeated("/", "p", 255, "")), "a path may have 256 bytes");
    ok(!index_path_valid(repeated("/", "p", 256, "")), "a path must not have 257 bytes");
}

/* ---- encodings ---- */

static const char *hex(struct slice bytes)
{
    static char out[1024];
    out[0] = '\0';
    for (size_t i = 0; i < bytes.len && 2 * i + 2 < sizeof(out); i++)
        snprintf(out + 2 * i, 3, "%02x", bytes.data[i]);
    return out;
}

static void check_encodings(void)
{
    static const struct {
        enum index_type type;
        const char *value, *list;
    } pinned[] = {
        {INDEX_STRING, "\"\"", "00010000"},
        {INDEX_STRING, "\"a\\u0000é\"", "0005006201c4aa00"},
        {INDEX_STRING, "[\"b\",\"a\"]", "000200620002006300"},
        {INDEX_NUMBER, "-0.0", "00010002"},
        {INDEX_NUMBER, "1200", "000600038003313200"},
        {INDEX_NUMBER, "0.05", "000500037ffe3500"},
        {INDEX_NUMBER, "-10.5", "000700017ffececfcaff"},
        {INDEX_NUMBER, "1e9999", "00050003a70f3100"},
    };
    for (size_t i = 0; i < COUNT(pinned); i++)
        is_str(hex(list_of(pinned[i].type, "", slice_str(pinned[i].value))), pinned[i].list,
               "the list of %s", pinned[i].value);
    /* The hash is the one that FIPS 180-2 gives for a million times "a". */
    const struct slice list = list_of(INDEX_STRING, "", repeated("\"", "a", 1000000, "\""));
    must(list.len == 3 + 273);
    is_str(hex(slice_of(list.data + 3 + 255, 18)), "62ffcdc76e5c9914fb9281a1c7e284d73e67",
           "the end of a long string");
}

/* ---- limits ---- */

static void check_depth(const char *open, const char *close, size_t levels, bool indexed)
{
    repeated("[\"a\",", open, levels - 1, "1");
    for (size_t i = 1; i < levels; i++)
        buf_append_str(&text, close);
    must(buf_append_str(&text, "]") == 0);
    is_i64(list_of(INDEX_STRING, "", slice_of(text.data, text.len)).len > 0, indexed,
           "%zu levels of %s", levels, open);
}

static void check_digits(void)
{
    struct index_field field;
    ok(index_number_field(repeated("-", "9", 256, ""), &field), "256 digits are a field");
    ok(!index_number_field(repeated("1.", "0", 255, "1"), &field), "257 digits are not");
    ok(index_number_field(repeated("1", "0", 9999, ".000"), &field), "trailing zeros do not count");
    ok(!index_number_field(repeated("1", "0", 10000, ""), &field), "except towards the exponent");
    is_str(hex(list_of(INDEX_NUMBER, "", repeated("0.", "0", 99999, "1e100000"))),
           "0005000380003100", "leading zeros and an exponent cancel each other");
    ok(!index_number_field(slice_str(" 1"), &field) &&
           !index_number_field(slice_str("1 "), &field) &&
           !index_number_field(slice_str(""), &field),
       "a bound has no white space, and is not empty");
}

static void check_long_strings(void)
{
    /* In ascending order. The SHA-256 of the fourth is below that of the fifth. */
    static const struct {
        size_t count;
        const char *end;
    } sorted[] = {{255, ""}, {255, "Azzz"}, {256, ""}, {256, "b"}, {256, "a"}, {255, "b"}};
    struct index_field before, field;
    for (size_t i = 0; i < COUNT(sorted); i++) {
        index_string_field(repeated("", "a", sorted[i].count, sorted[i].end), &field);
        if (i > 0)
            is_i64(order_of(&before, &field), -1, "long string %zu follows the one before it", i);
        before = field;
    }
    index_string_field(repeated("a", "é", 200, ""), &field);
    const struct slice list = list_of(INDEX_STRING, "", repeated("\"a", "\\u00e9", 200, "\""));
    is_mem(list.data + 3, list.len - 3, field.data, field.len,
           "a long string is decoded before it is cut and hashed");
}

/* The array counts down from `distinct` to 1, and has each number twice. */
static void check_elements(int distinct, const char *more, int lowest, bool truncated)
{
    struct index_field wanted;
    struct slice got;
    char number[16];
    repeated("{\"f\":[\"other\",1e10000", "", 0, "");
    for (int i = distinct; i > 0; i--)
        buf_printf(&text, ",%d,%d.0", i, distinct);
    must(buf_printf(&text, "]%s}", more) == 0);
    struct index_list list =
        index_list_read(list_of(INDEX_NUMBER, "/f", slice_of(text.data, text.len)));
    bool same = list.truncated == truncated;
    for (int i = lowest; i <= distinct; i++) {
        snprintf(number, sizeof(number), "%d", i);
        same = same && index_list_next(&list, &got) &&
               index_number_field(slice_str(number), &wanted) &&
               slice_compare(got, slice_of(wanted.data, wanted.len)) == 0;
    }
    ok(same && list.rest.len == 0, "an array of %d distinct numbers%s", distinct, more);
}

static void check_largest_list(void)
{
    repeated("[0", "", 0, "");
    for (int i = 0; i < 300; i++)
        buf_printf(&text, ",\"%0300d\"", i);
    must(buf_append_str(&text, "]") == 0);
    const struct slice list = list_of(INDEX_STRING, "", slice_of(text.data, text.len));
    ok(list.len == 1 + 256 * (2 + 273) && list.data[0] == 1, "the largest list");
    is_u64(
        list_of(INDEX_STRING, "", repeated("\"\\n", "a", LIMIT_VALUE_BYTES_CEILING - 4, "\"")).len,
        3 + 273, "the largest value, with an escape");
}

/* ---- the order of numbers ---- */

/* Writes `units` times ten to the power `scale`, with the point at a random place. */
static void spell(struct prng *p, int64_t units, int scale, struct index_field *field)
{
    int places = (int)prng_below(p, 19), zeros = (int)prng_below(p, 3);
    uint64_t size = (uint64_t)(units < 0 ? -units : units), unit = 1;
    for (int i = 0; i < places; i++)
        unit *= 10;
    buf_clear(&text);
    buf_printf(&text, "%s%ju", units < 0 || (units == 0 && zeros > 0) ? "-" : "",
               (uintmax_t)(size / unit));
    if (places > 0)
        buf_printf(&text, ".%0*ju%.*s", places, (uintmax_t)(size % unit), zeros, "00");
    if (scale + places != 0)
        buf_printf(&text, zeros > 0 ? "e%d" : "E%+05d", scale + places);
    must(index_number_field(slice_of(text.data, text.len), field));
}

static int64_t random_units(struct prng *p)
{
    int64_t units = (int64_t)(prng_next(p) >> (14 + prng_below(p, 50)));
    for (uint64_t zeros = prng_below(p, 4); zeros > 0; zeros--)
        units *= 10;
    return prng_chance(p, 1, 2) ? units : -units;
}

static void check_number_order(void)
{
    struct index_field a, b;
    struct prng p;
    unsigned wrong = 0;
    prng_seed(&p, test_seed());
    for (int round = 0; round < 20000; round++) {
        int scale = prng_chance(&p, 1, 2) ? (int)prng_below(&p, 19900) - 9950 : -round % 20;
        int64_t x = random_units(&p);
        int64_t y = prng_chance(&p, 1, 2) ? random_units(&p) : x + (int64_t)prng_below(&p, 3) - 1;
        spell(&p, x, scale, &a);
        spell(&p, y, scale, &b);
        if (order_of(&a, &b) != (x > y) - (x < y) && wrong++ == 0)
            diag("%jd and %jd, times 1e%d", (intmax_t)x, (intmax_t)y, scale);
    }
    is_u64(wrong, 0, "numbers are ordered by their value, however they are written");
}

/* Each value is parsed for the paths of sixteen rules in both types, some of which are equal. */
static void check_one_pass(const struct rule *rules, size_t count)
{
    struct index_definition definitions[INDEXES_MAX];
    const struct index_definition *all[INDEXES_MAX];
    struct index_parser joint;
    unsigned wrong = 0, found = 0;
    index_parser_init(&joint);
    for (size_t r = 0; r < count; r++) {
        const struct slice value = slice_str(rules[r].value);
        for (uint32_t i = 0; i < INDEXES_MAX; i++) {
            definitions[i] = (struct index_definition){
                .path = slice_str(rules[(r + count * 8 - 8 + i / 2) % count].path), .type = i % 2};
            all[i] = &definitions[i];
        }
        index_parse(&joint, all, INDEXES_MAX, value);
        for (uint32_t i = 0; i < INDEXES_MAX; i++) {
            const struct slice alone = index_list_of(&parser, all[i], value);
            wrong += slice_compare(index_parsed_list(&joint, i), alone) != 0;
            found += alone.len > 0;
        }
    }
    index_parser_release(&joint);
    ok(wrong == 0 && found > count, "one pass for many indexes finds what a pass for each finds");
}

int main(void)
{
    index_parser_init(&parser);
    buf_init(&text, LIMIT_VALUE_BYTES_CEILING);
    check_rules(INDEX_STRING, strings, COUNT(strings));
    check_rules(INDEX_NUMBER, numbers, COUNT(numbers));
    check_one_pass(strings, COUNT(strings));
    check_one_pass(numbers, COUNT(numbers));
    check_paths();
    check_encodings();
    check_depth("[", "]", 128, true);
    check_depth("[", "]", 129, false);
    check_depth("{\"f\":", "}", 128, true);
    check_depth("{\"f\":", "}", 129, false);
    check_depth("[", "]", 100000, false);
    check_digits();
    check_long_strings();
    check_elements(256, "", 1, false);
    check_elements(257, "", 2, true);
    check_elements(300, ",\"f\":300", 300, false);
    check_elements(300, ",", 301, false); /* the rest of the value is still checked */
    check_largest_list();
    check_number_order();
    buf_release(&text);
    index_parser_release(&parser);
    return done();
}

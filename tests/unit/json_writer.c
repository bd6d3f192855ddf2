/* The JSON writer: each form of value, errors, and random documents that jansson writes too. */
#include "lib/base/json_writer.h"

#include <jansson.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/err.h"
#include "lib/base/prng.h"
#include "tests/unit/tap.h"

enum { DOCUMENTS = 2000, DEPTH_MAX = 5, OUT_BYTES = 16 << 20, LONG_TEXT = 1500 };

static struct buf out;

static struct json_writer *fresh(void)
{
    static struct json_writer w;
    buf_clear(&out);
    w = (struct json_writer){.out = &out};
    return &w;
}

static const char *written(void)
{
    return (const char *)out.data;
}

static void test_values(void)
{
    const struct slice binary = slice_of("\xff\x00", 2);
    const char *none = nullptr;
    is_str(
        JSON_SHORT("a", UINT64_MAX, "b", INT64_MIN, "c", true, "d", nullptr, "e", none),
        "{\"a\":18446744073709551615,\"b\":-9223372036854775808,\"c\":true,\"d\":null,\"e\":null}",
        "the type of a value chooses its form");
    is_str(JSON_SHORT("a", JSON_IF(none, strlen(none)), "b", JSON_OR_NULL(none, strlen(none)), "c",
                      JSON_IF_NONZERO(0U), "d", JSON_IF_TRUE(false), "e", json_raw(slice_str(""))),
           "{\"b\":null}", "a field that is left out is not evaluated, and leaves no comma");
    is_str(JSON_SHORT("a", json_decimal(7), "b", json_hex64(255), "c", json_fixed(0.126, 2), "d",
                      json_fixed(NAN, 1)),
           "{\"a\":\"7\",\"b\":\"00000000000000ff\",\"c\":0.13,\"d\":null}",
           "numbers in other forms");
    is_str(JSON_SHORT("a", json_bytes(binary), "b", json_bytes(slice_of("\0", 1)), "c",
                      json_printable(binary), "d",
                      json_printable(slice_str("\n\x7f\xc2\x9b\xc2\xa0\""))),
           "{\"a_base64\":\"/wA=\",\"b\":\"\\u0000\",\"c_base64\":\"/wA=\","
           "\"d\":\"\\u000a\\u007f\\u009b\xc2\xa0\\\"\"}",
           "bytes are text where they can be");
    is_str(JSON_SHORT("a\"\xff", "b\xe2\x82", "c", JSON_FORMAT("%s%d", "\"", 1)),
           "{\"a\\\"\xef\xbf\xbd\":\"b\xef\xbf\xbd\xef\xbf\xbd\",\"c\":\"\\\"1\"}",
           "names and formatted texts are escaped and repaired");
    is_str(JSON_SHORT("a", JSON_ARRAY_OF(JSON_OBJECT_OF("b", json_split(slice_str("x,y"))),
                                         json_raw(slice_str("1,2")), json_split(slice_str("")))),
           "{\"a\":[{\"b\":[\"x\",\"y\"]},1,2,[]]}", "values nest");
}

static void test_layout(void)
{
    struct json_writer *w = fresh();
    w->spaced = true;
    json_begin(w, "a", 1U, "b", JSON_OPEN_ARRAY);
    for (unsigned i = 0; i < 2; i++) {
        w->blank = "\n ";
        json_write(w, i);
    }
    w->blank = "\n";
    json_finish_line(w);
    json_write(w, false);
    is_str(written(), "{\"a\": 1, \"b\": [\n 0,\n 1\n]}\nfalse",
           "white space, and a second document");

    json_write(fresh(), JSON_OPEN_OBJECT);
    json_append(&out, "a", JSON_OPEN_ARRAY);
    json_write(JSON_INSIDE(&out, ""), "[");
    w = JSON_INSIDE(&out, "{[");
    json_write(w, 1U);
    json_finish(w);
    is_str(written(), "{\"a\":[\"[\",1]}", "other writers continue a document");
}

static void test_errors(void)
{
    const struct slice binary = slice_of("\xff", 1);
    struct json_writer *w = fresh();
    w->exact = true;
    is_i64(json_begin(w, "a", JSON_INTEGER_MAX), 0, "the largest exact integer is written");
    is_i64(json_fields(w, "b", JSON_INTEGER_MAX + 1), ERR_INTERNAL, "the next one is not");
    const size_t len = out.len;
    json_fields(w, "c", binary);
    ok(json_finish(w) == ERR_INTERNAL && out.len == len,
       "the first error stays, and ends the output");
    is_i64(json_name(fresh(), binary), ERR_BAD_REQUEST, "a name must be UTF-8");
    is_i64(json_write(fresh(), json_bytes(binary)), ERR_BAD_REQUEST, "base64 needs a name");

    FILE *full = fopen("/dev/full", "w");
    must(full && setvbuf(full, nullptr, _IONBF, 0) == 0);
    is_i64(json_line(full, "a", true), ERR_IO, "a stream that fails");
    fclose(full);
}

static void draw_text(struct prng *p, struct buf *text)
{
    static const char *const wide[] = {"\xc3\xa9", "\xe2\x82\xac", "\xf0\x9f\x98\x80"};
    buf_init(text, OUT_BYTES);
    for (uint64_t left = prng_below(p, prng_chance(p, 1, 30) ? LONG_TEXT : 60); left > 0; left--) {
        if (prng_chance(p, 1, 20))
            buf_append_str(text, wide[prng_below(p, 3)]);
        else
            buf_append_byte(text, prng_chance(p, 1, 8) ? (uint8_t)prng_below(p, 128) : 'a');
    }
}

static json_t *draw_value(struct prng *p, struct json_writer *w, unsigned depth);

static json_t *draw_object(struct prng *p, struct json_writer *w, unsigned depth)
{
    json_t *object = json_object();
    json_write(w, JSON_OPEN_OBJECT);
    for (uint64_t left = prng_below(p, 5); left > 0; left--) {
        struct buf name;
        draw_text(p, &name);
        buf_append_byte(&name, (uint8_t)('0' + left));
        const char *text = (const char *)name.data;
        const bool is_string = strlen(text) == name.len && prng_chance(p, 1, 2);
        if (is_string)
            json_fields(w, text, text);
        else
            json_name(w, json_contents(&name));
        json_t *value = is_string ? json_string(text) : draw_value(p, w, depth + 1);
        must(json_object_setn_new(object, text, name.len, value) == 0);
        buf_release(&name);
    }
    json_end(w);
    return object;
}

/* Writes a random value, and returns the same value as a tree. */
static json_t *draw_value(struct prng *p, struct json_writer *w, unsigned depth)
{
    const int64_t number = (int64_t)prng_next(p) / (INT64_C(1) << prng_below(p, 63));
    struct buf text;
    json_t *tree;
    switch (prng_below(p, depth < DEPTH_MAX ? 8 : 4)) {
    case 0: json_write(w, nullptr); return json_null();
    case 1: json_write(w, (bool)(number > 0)); return json_boolean(number > 0);
    case 2: json_write(w, number); return json_integer(number);
    case 3:
        draw_text(p, &text);
        json_write(w, json_contents(&text));
        tree = json_stringn((const char *)text.data, text.len);
        buf_release(&text);
        return tree;
    case 4:
    case 5: return draw_object(p, w, depth);
    default:
        tree = json_array();
        json_write(w, JSON_OPEN_ARRAY);
        for (uint64_t left = prng_below(p, 5); left > 0; left--)
            json_array_append_new(tree, draw_value(p, w, depth + 1));
        json_end(w);
        return tree;
    }
}

/* Returns whether the document of this seed is what jansson writes, and needs exactly its length. */
static bool agrees(uint64_t seed, bool spaced)
{
    struct prng p;
    struct json_writer *w = fresh();
    w->spaced = spaced;
    prng_seed(&p, seed);
    json_t *tree = draw_value(&p, w, 0);
    char *want = json_dumps(tree, JSON_ENCODE_ANY | (spaced ? 0 : JSON_COMPACT)), *streamed;
    /* jansson writes the digits of an escape in upper case. */
    for (char *at = want; (at = strchr(at, '\\')); at += 2)
        if (at[1] == 'u' && at[5] >= 'A')
            at[5] = (char)(at[5] - 'A' + 'a');
    bool same = w->code == 0 && strcmp(written(), want) == 0;

    size_t len;
    FILE *stream = open_memstream(&streamed, &len);
    prng_seed(&p, seed);
    json_decref(draw_value(&p, JSON_TO(stream, .spaced = spaced), 0));
    same = fclose(stream) == 0 && same && strcmp(streamed, want) == 0;

    for (size_t missing = 0; missing < 2; missing++) {
        struct buf tight;
        buf_init(&tight, out.len - missing);
        w = JSON_TO(&tight, .spaced = spaced);
        prng_seed(&p, seed);
        json_decref(draw_value(&p, w, 0));
        same = same && w->code == (missing ? ERR_TOO_LARGE : 0);
        buf_release(&tight);
    }
    free(streamed);
    free(want);
    json_decref(tree);
    return same;
}

int main(void)
{
    buf_init(&out, OUT_BYTES);
    test_values();
    test_layout();
    test_errors();
    const uint64_t seed = test_seed();
    uint64_t agreed = 0;
    while (agreed < DOCUMENTS && agrees(seed + agreed, agreed % 2 == 1))
        agreed++;
    is_u64(agreed, DOCUMENTS, "random documents equal jansson's, in buffers and in streams");
    buf_release(&out);
    return done();
}

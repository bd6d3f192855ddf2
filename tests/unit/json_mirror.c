/* The JSON of mirrors, and the cursor of lost writes. */
#include <string.h>

#include "lib/json/api_mirror.h"
#include "lib/kv/watch/history.h"
#include "tests/unit/tap.h"

#define ID "\"cluster\":\"00000000000000010000000000000002\""

static struct buf out;

static struct slice written(void)
{
    return slice_of(out.data, out.len);
}

static void status(void)
{
    struct api_mirror m = {.cluster = {1, 2}}, back;
    buf_clear(&out);
    must(api_mirror_encode(&m, &out) == 0);
    has_str((const char *)out.data,
            "\"partner\":null,\"urls\":[],\"epoch\":0,\"version\":0,\"copied\":0,\"parted\":null,"
            "\"partner_role\":null,\"partner_version\":null,",
            "what is not known is null");
    must(api_mirror_decode(written(), &back, nullptr) == 0);
    ok(back.side.role == MIRROR_NONE && !back.partner_heard && !back.urls[0] && !back.problem[0],
       "and is decoded as absent");

    m = (struct api_mirror){.cluster = {1, 2},
                            .side = {{3, 4}, MIRROR_DEPOSED, .epoch = 5, .version = 6, .parted = 7},
                            .urls = "http://a:1,https://[::1]:2",
                            .copied = 8,
                            .partner_heard = true,
                            .partner_role = MIRROR_PROMOTED,
                            .partner_version = 9,
                            .silent_ms = 10,
                            .lag_known = true,
                            .lag_ms = 11,
                            .broken = true,
                            .problem = "a \"quoted\" cause"};
    buf_clear(&out);
    must(api_mirror_encode(&m, &out) == 0);
    must(api_mirror_decode(written(), &back, nullptr) == 0);
    struct buf again;
    buf_init(&again, out.len);
    must(api_mirror_encode(&back, &again) == 0);
    is_str((const char *)again.data, (const char *)out.data, "every field survives a relay");
    buf_release(&again);
}

static int decode_partner(const char *body, struct err *err)
{
    struct mirror_step step = {};
    char urls[MIRROR_URLS_BYTES];
    return api_mirror_partner_decode(slice_str(body), &step, urls, err);
}

static int decode_urls(int count, int bytes, struct err *err)
{
    buf_clear(&out);
    buf_append_str(&out, "{" ID ",\"urls\":[");
    for (int i = 0; i < count; i++)
        buf_printf(&out, "%s\"%0*d\"", i > 0 ? "," : "", bytes, i);
    buf_append_str(&out, "]}");
    return decode_partner((const char *)out.data, err);
}

static void partner(void)
{
    static const struct {
        const char *body, *cause;
    } bad[] = {
        {"{\"urls\":[\"a\"]}", "'cluster'"},
        {"{\"cluster\":\"00000000000000000000000000000000\",\"urls\":[\"a\"]}", "other cluster"},
        {"{" ID "}", "'urls'"},
        {"{" ID ",\"urls\":[]}", "at least one"},
        {"{" ID ",\"urls\":[1]}", "one URL"},
        {"{" ID ",\"urls\":[\"\"]}", "one URL"},
        {"{" ID ",\"urls\":[\"a,b\"]}", "one URL"},
        {"{" ID ",\"urls\":[\"a\\r\\nb\"]}", "one URL"},
        {"{" ID ",\"urls\":[\"a\\u0000\"]}", "one URL"},
        {"{" ID ",\"urls\":[\"a\"],\"fix\":true}", "fix"},
    };
    const struct mirror_step step = {.partner = {1, 2}, .urls = slice_str("a,b"), .fixed = true};
    struct mirror_step back = {};
    char urls[MIRROR_URLS_BYTES];
    struct err err;
    buf_clear(&out);
    must(api_mirror_partner_encode(&step, &out) == 0);
    must(api_mirror_partner_decode(written(), &back, urls, nullptr) == 0);
    ok(digest_equal(back.partner, step.partner) && slice_compare(back.urls, step.urls) == 0 &&
           back.fixed,
       "a partner survives a relay");
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        if (is_i64(decode_partner(bad[i].body, &err), ERR_BAD_REQUEST, "%s is refused",
                   bad[i].body))
            has_str(err.text, bad[i].cause, "with its cause");
    }
    is_i64(decode_urls(RAFT_MEMBERS_MAX, LIMIT_URL_BYTES, &err), 0, "the longest list fits");
    is_i64(decode_urls(RAFT_MEMBERS_MAX + 1, 2, &err), ERR_BAD_REQUEST, "one more URL does not");
    is_i64(decode_urls(1, LIMIT_URL_BYTES + 1, &err), ERR_BAD_REQUEST, "nor does one more byte");
}

static void primary(void)
{
    struct api_error e = {.code = ERR_STANDBY};
    char urls[MIRROR_URLS_BYTES];
    buf_clear(&out);
    must(api_error_encode(&e, &out) == 0);
    ok(!api_error_primary_decode(written(), urls), "an error need not name the primary");
    e.primary = "http://a:1,http://b:2";
    buf_clear(&out);
    must(api_error_encode(&e, &out) == 0);
    has_str((const char *)out.data, "\"primary\":[\"http://a:1\",\"http://b:2\"]", "it is a list");
    must(api_error_primary_decode(written(), urls));
    is_str(urls, e.primary, "which a client can read");
}

static void cursor(void)
{
    struct event_position at = {.version = UINT64_C(1) << 52, .key_len = LIMIT_KEY_BYTES}, back;
    memset(at.key, 0xff, sizeof(at.key));
    buf_clear(&out);
    must(event_cursor_encode(&at, 7, &out) == 0);
    must(event_cursor_decode(written(), 7, &back, nullptr) == 0);
    is_u64(back.version, at.version, "a cursor keeps its version");
    is_mem(back.key, back.key_len, at.key, at.key_len, "and the longest key");
    is_i64(event_cursor_decode(written(), 8, &back, nullptr), ERR_BAD_REQUEST,
           "that of another promotion is refused");
    buf_clear(&out);
    must(scan_cursor_encode(&(struct state_scan){}, 7, slice_str("key"), &out) == 0);
    is_i64(event_cursor_decode(written(), 7, &back, nullptr), ERR_BAD_REQUEST,
           "as is that of a scan");
}

int main(void)
{
    buf_init(&out, 1 << 16);
    status();
    partner();
    primary();
    cursor();
    buf_release(&out);
    return done();
}

/* Tokens, and the parsing of an Authorization header. */
#include <string.h>

#include "lib/api/caller.h"
#include "lib/base/hash.h"
#include "lib/base/secret.h"
#include "tests/unit/tap.h"

#define SECRET "0123456789012345678901234567890123456789_-A"

static void test_headers(void)
{
    static const char sha256sum[] =
        "\xcb\x54\x64\x34\x70\xa3\x2c\xfa\xe0\x6b\x9a\xd5\x8b\x95\x82\x73"
        "\x0e\xa7\x07\xa1\xfb\x66\x89\xfa\x34\x08\x57\x0f\xe7\xf8\x3e\x82";
    static const struct {
        const char *header;
        bool bare;
        enum api_proof proof;
        uint64_t token;
        const char *name, *password;
    } rows[] = {
        {"Bearer rkv_7_" SECRET, false, API_TOKEN, .token = 7},
        {"bEARER   rkv_18446744073709551615_" SECRET, true, API_TOKEN, .token = UINT64_MAX},
        {"rkv_70_" SECRET, true, API_TOKEN, .token = 70},
        {"rkv_7_" SECRET, .proof = API_MALFORMED},
        {"Bearerrkv_7_" SECRET, true, .proof = API_MALFORMED},
        {"Bearer rkv_18446744073709551616_" SECRET, .proof = API_MALFORMED},
        {"Bearer rkv_07_" SECRET, .proof = API_MALFORMED},
        {"Bearer rkv_-7_" SECRET, .proof = API_MALFORMED},
        {"Bearer rkv__" SECRET, .proof = API_MALFORMED},
        {"Bearer rkv_7_" SECRET "A", .proof = API_MALFORMED},
        {"Bearer ", true, .proof = API_MALFORMED},
        {"", true, .proof = API_MALFORMED},
        {"Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==", false, API_PASSWORD, 0, "Aladdin", "open sesame"},
        {"basic YTpiOmM=", true, API_PASSWORD, 0, "a", "b:c"},
        {"Basic YTo=", false, API_PASSWORD, 0, "a", ""},
        {"Basic YWJj", .proof = API_MALFORMED},     /* no colon */
        {"Basic OmI=", .proof = API_MALFORMED},     /* no name */
        {"Basic YQBiOmM=", .proof = API_MALFORMED}, /* a NUL in the name */
        {"Basic /zpi", .proof = API_MALFORMED},     /* a name that is not UTF-8 */
        {"Basic YTo", .proof = API_MALFORMED},
        {"Digest YTpi", true, .proof = API_MALFORMED},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct api_credentials c;
        api_credentials_parse(slice_str(rows[i].header), rows[i].bare, &c);
        if (!is_i64(c.proof, rows[i].proof, "'%s'", rows[i].header))
            continue;
        if (c.proof == API_TOKEN) {
            is_u64(c.token, rows[i].token, "its id");
            is_mem(c.secret, c.secret_len, sha256sum, SECRET_HASH_BYTES, "its hash");
        } else if (rows[i].name) {
            is_str(c.name, rows[i].name, "its name");
            is_mem(c.secret, c.secret_len, rows[i].password, strlen(rows[i].password),
                   "its password");
        }
    }
}

static enum api_proof basic_of(size_t name_len, size_t password_len)
{
    char plain[600], header[1000] = "Basic ";
    struct api_credentials c;
    memset(plain, 'x', sizeof(plain));
    plain[name_len] = ':';
    base64_encode(header + strlen(header), plain, name_len + 1 + password_len);
    api_credentials_parse(slice_str(header), false, &c);
    return c.proof;
}

static void test_lengths(void)
{
    is_i64(basic_of(AUTH_NAME_BYTES, API_PASSWORD_BYTES), API_PASSWORD, "the longest of both");
    is_i64(basic_of(AUTH_NAME_BYTES + 1, 1), API_MALFORMED, "a longer name");
    is_i64(basic_of(1, API_PASSWORD_BYTES + 1), API_MALFORMED, "a longer password");
    is_i64(basic_of(250, 250), API_MALFORMED, "a longer header");
}

static void test_new_tokens(void)
{
    struct secret_token t, previous = {.text = ""};
    char text[SECRET_TOKEN_BYTES];
    bool fresh = true, safe = true, same = true;
    for (uint64_t id = UINT64_MAX; id > 0; id /= 2) {
        struct api_credentials c;
        secret_token_init(&t);
        secret_token_format(&t, id, text);
        api_credentials_parse(slice_str(text), true, &c);
        fresh &= !secret_equal(t.hash, previous.hash, sizeof(t.hash));
        safe &= !strpbrk(text, "+/=");
        same &=
            c.proof == API_TOKEN && c.token == id && secret_equal(c.secret, t.hash, sizeof(t.hash));
        previous = t;
    }
    ok(fresh, "new tokens differ");
    ok(safe, "they are in base64url");
    ok(same, "they are parsed to their id and hash");
}

int main(void)
{
    test_headers();
    test_lengths();
    test_new_tokens();
    return done();
}

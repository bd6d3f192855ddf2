/* The value of an Authorization header. The first byte says whether a bare token is accepted. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/api/caller.h"
#include "lib/base/hash.h"
#include "lib/base/secret.h"
#include "tests/fuzz/fuzz.h"

static void check_ending(struct slice header, const char *text, size_t len, size_t before_end)
{
    FUZZ_CHECK(header.len >= len + before_end);
    FUZZ_CHECK(memcmp(header.data + header.len - before_end - len, text, len) == 0);
}

static void check_password(struct slice header, const struct api_credentials *c)
{
    char plain[sizeof(c->name) + sizeof(c->secret)], text[2 * sizeof(plain)];
    size_t len = strlen(c->name);
    FUZZ_CHECK(auth_name_valid(slice_str(c->name)) && utf8_valid(c->name, len));
    FUZZ_CHECK(!strchr(c->name, ':'));
    memcpy(plain, c->name, len);
    plain[len++] = ':';
    memcpy(plain + len, c->secret, c->secret_len);
    len += c->secret_len;
    base64_encode(text, plain, len);
    check_ending(header, text, base64_encoded_len(len), 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    bool bare = fuzz_choose(&data, &size) == 'b';
    const struct slice header = slice_of(data, size);
    struct api_credentials c;
    char id[32];
    api_credentials_parse(header, bare, &c);
    if (c.proof == API_PASSWORD) {
        check_password(header, &c);
    } else if (c.proof == API_TOKEN) {
        size_t len = (size_t)snprintf(id, sizeof(id), "rkv_%" PRIu64 "_", c.token);
        check_ending(header, id, len, SECRET_TEXT_BYTES);
        FUZZ_CHECK(c.token > 0 && (bare || size > len + SECRET_TEXT_BYTES));
    } else {
        FUZZ_CHECK(c.proof == API_MALFORMED);
    }
    return 0;
}

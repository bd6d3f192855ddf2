#include "lib/base/secret.h"

#include <errno.h>
#include <inttypes.h>
#include <nettle/base64.h>
#include <nettle/hmac.h>
#include <nettle/memops.h>
#include <nettle/sha2.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "lib/base/check.h"

#define TOKEN_PREFIX "rkv_"

enum { TOKEN_PREFIX_BYTES = sizeof(TOKEN_PREFIX) - 1, TOKEN_RANDOM_BYTES = 32 };

bool secret_equal(const void *a, const void *b, size_t len)
{
    return memeql_sec(a, b, len) != 0;
}

void secret_wipe(void *data, size_t len)
{
    explicit_bzero(data, len);
}

void secret_random(void *out, size_t len)
{
    ssize_t n;
    /* A request of up to 256 bytes is never partial. Until the entropy pool is ready, a signal can
     * interrupt it. */
    do
        n = getrandom(out, len, 0);
    while (n < 0 && errno == EINTR);
    ASSERT(n == (ssize_t)len);
}

void secret_hash(const void *data, size_t len, uint8_t out[SECRET_HASH_BYTES])
{
    struct sha256_ctx context;
    sha256_init(&context);
    sha256_update(&context, len, data);
    sha256_digest(&context, SECRET_HASH_BYTES, out);
    secret_wipe(&context, sizeof(context));
}

void secret_keyed_hash(const uint8_t key[SECRET_KEY_BYTES], const void *data, size_t len,
                       uint8_t out[SECRET_HASH_BYTES])
{
    struct hmac_sha256_ctx context;
    hmac_sha256_set_key(&context, SECRET_KEY_BYTES, key);
    hmac_sha256_update(&context, len, data);
    hmac_sha256_digest(&context, SECRET_HASH_BYTES, out);
    secret_wipe(&context, sizeof(context));
}

/* ---- tokens ---- */

void secret_token_init(struct secret_token *t)
{
    struct {
        uint8_t random[TOKEN_RANDOM_BYTES];
        char padded[BASE64_ENCODE_LENGTH(TOKEN_RANDOM_BYTES) + BASE64_ENCODE_FINAL_LENGTH];
        struct base64_encode_ctx encoder;
    } work;
    secret_random(work.random, sizeof(work.random));
    base64url_encode_init(&work.encoder);
    size_t len = base64_encode_update(&work.encoder, work.padded, sizeof(work.random), work.random);
    base64_encode_final(&work.encoder, work.padded + len);
    memcpy(t->text, work.padded, sizeof(t->text));
    secret_hash(t->text, SECRET_TEXT_BYTES, t->hash);
    secret_wipe(&work, sizeof(work));
}

void secret_token_format(const struct secret_token *t, uint64_t id, char out[SECRET_TOKEN_BYTES])
{
    snprintf(out, SECRET_TOKEN_BYTES, TOKEN_PREFIX "%" PRIu64 "_%.*s", id, SECRET_TEXT_BYTES,
             t->text);
}

/* The characters of SECRET are not examined: with a wrong one, the hash is no token's. */
bool secret_token_parse(const char *text, size_t len, uint64_t *id, uint8_t hash[SECRET_HASH_BYTES])
{
    if (len < TOKEN_PREFIX_BYTES + 2 + SECRET_TEXT_BYTES ||
        memcmp(text, TOKEN_PREFIX, TOKEN_PREFIX_BYTES) != 0)
        return false;
    const char *digit = text + TOKEN_PREFIX_BYTES, *separator = text + len - SECRET_TEXT_BYTES - 1;
    if (*digit == '0' || *separator != '_')
        return false;
    for (*id = 0; digit < separator; digit++) {
        if (*digit < '0' || *digit > '9' || ckd_mul(id, *id, 10) || ckd_add(id, *id, *digit - '0'))
            return false;
    }
    secret_hash(separator + 1, SECRET_TEXT_BYTES, hash);
    return true;
}

size_t secret_token_find(const void *text, size_t len)
{
    const char *chars = text;
    for (size_t i = 0; i + TOKEN_PREFIX_BYTES + 2 + SECRET_TEXT_BYTES <= len; i++) {
        size_t id = i + TOKEN_PREFIX_BYTES, end = id;
        if (memcmp(chars + i, TOKEN_PREFIX, TOKEN_PREFIX_BYTES) != 0)
            continue;
        while (end < len && chars[end] >= '0' && chars[end] <= '9')
            end++;
        if (end > id && len - end > SECRET_TEXT_BYTES && chars[end] == '_')
            return end + 1;
    }
    return len;
}

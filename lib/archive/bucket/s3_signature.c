/* AWS Signature Version 4; see s3_signature.h. */
#include "lib/archive/bucket/s3_signature.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/secret.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/url.h"

#define ALGORITHM "AWS4-HMAC-SHA256"

enum { HEX_BYTES = 2 * SECRET_HASH_BYTES + 1, DAY_DIGITS = 8, CANONICAL_BYTES_MAX = 64 << 10 };
enum { NAMES_BYTES = 128 + S3_HEADERS_MAX * S3_HEADER_NAME_BYTES };

struct signer {
    struct curl_slist *headers;
    struct buf canonical;    /* the form of the request that is signed */
    char names[NAMES_BYTES]; /* of the headers, each after a semicolon */
    char time[sizeof("20260501T093000Z")];
};

static void format_hex(const uint8_t hash[SECRET_HASH_BYTES], char out[HEX_BYTES])
{
    for (size_t i = 0; i < SECRET_HASH_BYTES; i++)
        snprintf(out + 2 * i, 3, "%02x", hash[i]);
}

static void hash_to_hex(struct slice data, char out[HEX_BYTES])
{
    uint8_t hash[SECRET_HASH_BYTES];
    secret_hash(data.data, data.len, hash);
    format_hex(hash, out);
}

/* The headers must be added in alphabetical order. */
static void add_header(struct signer *s, const char *name, struct slice value)
{
    char line[S3_WORD_BYTES + S3_SESSION_TOKEN_BYTES];
    size_t used = strlen(s->names);
    snprintf(s->names + used, sizeof(s->names) - used, ";%s", name);
    snprintf(line, sizeof(line), "%s: %.*s", name, (int)value.len, (const char *)value.data);
    s->headers = curl_setup_append(s->headers, line);
    ASSERT(buf_printf(&s->canonical, "%s:%s\n", name, line + strlen(name) + 2) == 0);
}

/* Object Lock requires the checksum. It protects no secret, so FIPS mode need not apply. */
static void add_content_headers(struct signer *s, struct slice body)
{
    uint8_t md5[EVP_MAX_MD_SIZE];
    char text[2 * EVP_MAX_MD_SIZE];
    size_t len;
    if (EVP_Q_digest(nullptr, "MD5", "-fips", body.data, body.len, md5, &len)) {
        base64_encode(text, md5, len);
        add_header(s, "content-md5", slice_of(text, base64_encoded_len(len)));
    }
    add_header(s, "content-type", slice_str("application/octet-stream"));
}

/* Returns the host. It lacks a default port, which a proxy might remove after the signing. */
static struct slice add_target(struct signer *s, const char *method, const char *url)
{
    const char *host = url + url_scheme_bytes(url), *path = host + strcspn(host, "/?");
    const char *query = strchrnul(path, '?'), *port = url_is_tls(url) ? ":443" : ":80";
    const char *tail = path - strlen(port);
    ASSERT(buf_printf(&s->canonical, "%s\n%s%.*s\n%s\n", method, path == query ? "/" : "",
                      (int)(query - path), path, query[0] ? query + 1 : "") == 0);
    return slice_of(host, (size_t)((strncmp(tail, port, strlen(port)) == 0 ? tail : path) - host));
}

/* The secret is the key of the HMAC of the day, and each result is the key for the next text. */
static void add_authorization(struct signer *s, const struct s3_config *config)
{
    char scope[2 * S3_WORD_BYTES], hex[HEX_BYTES], text[2 * S3_KEY_BYTES + NAMES_BYTES];
    const char *const steps[] = {config->region, "s3", "aws4_request", text};
    enum { STEPS = sizeof(steps) / sizeof(*steps) };
    uint8_t keys[STEPS + 1][SECRET_HASH_BYTES];
    int len = snprintf(text, sizeof(text), "AWS4%s", config->credentials.secret);
    ASSERT(HMAC(EVP_sha256(), text, len, (const uint8_t *)s->time, DAY_DIGITS, keys[0], nullptr));
    secret_wipe(text, sizeof(text));

    snprintf(scope, sizeof(scope), "%.*s/%s/s3/aws4_request", DAY_DIGITS, s->time, config->region);
    hash_to_hex(slice_of(s->canonical.data, s->canonical.len), hex);
    snprintf(text, sizeof(text), ALGORITHM "\n%s\n%s\n%s", s->time, scope, hex);
    for (size_t i = 0; i < STEPS; i++)
        secret_keyed_hash(keys[i], steps[i], strlen(steps[i]), keys[i + 1]);
    format_hex(keys[STEPS], hex);
    secret_wipe(keys, sizeof(keys));

    snprintf(text, sizeof(text),
             "Authorization: " ALGORITHM " Credential=%s/%s, SignedHeaders=%s, Signature=%s",
             config->credentials.key_id, scope, s->names + 1, hex);
    s->headers = curl_setup_append(s->headers, text);
}

struct curl_slist *s3_signature_headers(const struct s3_config *config, const char *method,
                                        const char *url, struct slice body, time_t now)
{
    struct signer s = {};
    struct tm utc;
    char body_hash[HEX_BYTES];
    buf_init(&s.canonical, CANONICAL_BYTES_MAX);
    strftime(s.time, sizeof(s.time), "%Y%m%dT%H%M%SZ", gmtime_r(&now, &utc));
    hash_to_hex(body, body_hash);

    struct slice host = add_target(&s, method, url);
    bool is_upload = strcmp(method, "PUT") == 0;
    if (is_upload)
        add_content_headers(&s, body);
    add_header(&s, "host", host);
    add_header(&s, "x-amz-content-sha256", slice_str(body_hash));
    add_header(&s, "x-amz-date", slice_str(s.time));
    if (config->credentials.token[0])
        add_header(&s, "x-amz-security-token", slice_str(config->credentials.token));
    for (size_t i = 0; is_upload && i < config->upload_headers.count; i++) {
        const struct s3_header *h = &config->upload_headers.list[i];
        add_header(&s, h->name, slice_str(h->value));
    }
    ASSERT(buf_printf(&s.canonical, "\n%s\n%s", s.names + 1, body_hash) == 0);
    add_authorization(&s, config);
    buf_release(&s.canonical);
    return s.headers;
}

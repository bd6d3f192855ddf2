#include "lib/archive/envelope.h"

#include <bsd/sys/endian.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <string.h>
#include <zstd.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

enum { LENGTH_AT = 4, SALT_AT = 8, SALT_BYTES = 32, HEADER_BYTES = 40, TAG_BYTES = 16 };
enum { COMPRESSION_LEVEL = 1 };
enum direction { DECRYPT = 0, ENCRYPT = 1 }; /* as EVP_CipherInit_ex numbers them */

static const uint8_t magic[LENGTH_AT] = {'R', 'K', 'V', 'A'};

static_assert(HEADER_BYTES + ZSTD_COMPRESSBOUND(ENVELOPE_CONTENTS_MAX) + TAG_BYTES <=
                  ENVELOPE_BYTES_MAX,
              "contents that do not compress must fit");

static void derive_key(const struct archive_key *key, const uint8_t *salt,
                       uint8_t out[SECRET_KEY_BYTES])
{
    static const uint8_t info[] = "raftkv archive object";
    size_t len = SECRET_KEY_BYTES;
    EVP_PKEY_CTX *hkdf = EVP_PKEY_CTX_new_id(EVP_PKEY_HKDF, nullptr);
    ASSERT(hkdf && EVP_PKEY_derive_init(hkdf) > 0 &&
           EVP_PKEY_CTX_set_hkdf_md(hkdf, EVP_sha256()) > 0 &&
           EVP_PKEY_CTX_set1_hkdf_salt(hkdf, salt, SALT_BYTES) > 0 &&
           EVP_PKEY_CTX_set1_hkdf_key(hkdf, key->secret, SECRET_KEY_BYTES) > 0 &&
           EVP_PKEY_CTX_add1_hkdf_info(hkdf, info, sizeof(info) - 1) > 0 &&
           EVP_PKEY_derive(hkdf, out, &len) > 0);
    EVP_PKEY_CTX_free(hkdf);
}

/* Transforms the frame of a whole envelope in place, and writes or verifies the tag. Returns false for a wrong tag. */
static bool run_cipher(const struct archive_key *key, const char *name, struct buf *envelope,
                       enum direction direction)
{
    static const uint8_t nonce[12];
    uint8_t secret[SECRET_KEY_BYTES];
    uint8_t *frame = envelope->data + HEADER_BYTES;
    uint8_t *tag = envelope->data + envelope->len - TAG_BYTES;
    EVP_CIPHER_CTX *gcm = EVP_CIPHER_CTX_new();
    int len;
    derive_key(key, envelope->data + SALT_AT, secret);
    ASSERT(gcm &&
           EVP_CipherInit_ex(gcm, EVP_aes_256_gcm(), nullptr, secret, nonce, (int)direction) &&
           EVP_CipherUpdate(gcm, nullptr, &len, envelope->data, HEADER_BYTES) &&
           EVP_CipherUpdate(gcm, nullptr, &len, (const uint8_t *)name, (int)strlen(name)) &&
           EVP_CipherUpdate(gcm, frame, &len, frame, (int)(tag - frame)));
    if (direction == DECRYPT)
        ASSERT(EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_SET_TAG, TAG_BYTES, tag) > 0);
    const bool authentic = EVP_CipherFinal_ex(gcm, tag, &len) > 0;
    if (direction == ENCRYPT)
        ASSERT(EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_GET_TAG, TAG_BYTES, tag) > 0);
    EVP_CIPHER_CTX_free(gcm);
    secret_wipe(secret, sizeof(secret));
    return authentic;
}

void envelope_seal_frame(const struct archive_key *key, const char *name, struct slice frame,
                         uint32_t contents_len, struct buf *out)
{
    static const uint8_t no_tag[TAG_BYTES];
    uint8_t header[HEADER_BYTES];
    memcpy(header, magic, sizeof(magic));
    le32enc(header + LENGTH_AT, contents_len);
    secret_random(header + SALT_AT, SALT_BYTES);
    buf_clear(out);
    ASSERT(buf_reserve(out, HEADER_BYTES + frame.len + TAG_BYTES) == 0);
    buf_append(out, header, sizeof(header));
    buf_append(out, frame.data, frame.len);
    buf_append(out, no_tag, sizeof(no_tag));
    ASSERT(run_cipher(key, name, out, ENCRYPT));
}

void envelope_seal(const struct archive_key *key, const char *name, struct slice contents,
                   struct buf *out)
{
    ASSERT(contents.len <= ENVELOPE_CONTENTS_MAX);
    const size_t bound = ZSTD_compressBound(contents.len);
    uint8_t *frame = mem_alloc(bound);
    const size_t len = ZSTD_compress(frame, bound, contents.data, contents.len, COMPRESSION_LEVEL);
    ASSERT(!ZSTD_isError(len));
    envelope_seal_frame(key, name, slice_of(frame, len), (uint32_t)contents.len, out);
    mem_free(frame);
}

int envelope_open(const struct archive_key *key, const char *name, struct buf *sealed,
                  struct buf *out, struct err *err)
{
    buf_clear(out);
    if (sealed->len < HEADER_BYTES + TAG_BYTES || memcmp(sealed->data, magic, sizeof(magic)) != 0)
        return err_set(err, ERR_CORRUPT, "it does not begin like an object of an archive");
    if (!run_cipher(key, name, sealed, DECRYPT))
        return err_set(err, ERR_CORRUPT, "it has been altered or renamed");
    const size_t len = le32dec(sealed->data + LENGTH_AT);
    if (len == 0 || len > ENVELOPE_CONTENTS_MAX)
        return err_set(err, ERR_CORRUPT, "it declares %zu bytes, and may have 1 to %d", len,
                       ENVELOPE_CONTENTS_MAX);
    ASSERT(buf_reserve(out, len) == 0);
    /* The frames of zstd's releases before 0.8 have other decoders, which no archive needs. */
    const struct slice frame = {sealed->data + HEADER_BYTES,
                                sealed->len - HEADER_BYTES - TAG_BYTES};
    if (frame.len < sizeof(uint32_t) || le32dec(frame.data) != ZSTD_MAGICNUMBER ||
        ZSTD_findFrameCompressedSize(frame.data, frame.len) != frame.len ||
        ZSTD_decompress(out->data, len, frame.data, frame.len) != len)
        return err_set(err, ERR_CORRUPT, "it does not hold the %zu bytes that it declares", len);
    out->len = len;
    out->data[len] = 0;
    return 0;
}

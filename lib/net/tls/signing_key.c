#include "lib/net/tls/signing_key.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"

enum { KEY_FILE_BYTES = 1 << 16 };

struct key_file {
    size_t len;
    uint8_t data[KEY_FILE_BYTES + 1];
};

static const struct method {
    const char *name;
    const char *type; /* in OpenSSL's notation; NULL: the file is a shared secret */
} methods[] = {
    {"RS256", "RSA"},   {"RS384", "RSA"},     {"RS512", "RSA"},   {"PS256", "RSA"},
    {"PS384", "RSA"},   {"PS512", "RSA"},     {"ES256", "EC"},    {"ES384", "EC"},
    {"ES512", "EC"},    {"EdDSA", "ED25519"}, {"HS256", nullptr}, {"HS384", nullptr},
    {"HS512", nullptr},
};

/* A shared secret need not be text, so the bytes are taken as they are. */
static int read_file(const char *option, const char *path, struct key_file *out, struct err *err)
{
    int code = 0;
    FILE *file = fopen(path, "re");
    out->len = file ? fread(out->data, 1, sizeof(out->data), file) : 0;
    if (!file || ferror(file))
        code = err_errno(err, ERR_USAGE, errno, "--auth-token: cannot read %s %s", option, path);
    else if (out->len > KEY_FILE_BYTES)
        code = err_set(err, ERR_USAGE, "--auth-token: %s %s is larger than 64 KiB", option, path);
    if (file)
        fclose(file);
    return code;
}

/* Returns the private key in the file, or NULL. The empty passphrase keeps OpenSSL from prompting
 * for one. */
static EVP_PKEY *parse_private(const struct key_file *f)
{
    BIO *in = BIO_new_mem_buf(f->data, (int)f->len);
    EVP_PKEY *key = in ? PEM_read_bio_PrivateKey(in, nullptr, nullptr, (char[]){""}) : nullptr;
    BIO_free(in);
    return key;
}

/* Returns whether the file has the public half of `key`. As in etcd, a certificate may stand for
 * its key. */
static bool has_public_half(const struct key_file *f, const EVP_PKEY *key)
{
    BIO *in = BIO_new_mem_buf(f->data, (int)f->len);
    X509 *certificate = in ? PEM_read_bio_X509(in, nullptr, nullptr, (char[]){""}) : nullptr;
    EVP_PKEY *half = certificate ? X509_get_pubkey(certificate) : nullptr;
    if (in && !half && BIO_reset(in) == 1)
        half = PEM_read_bio_PUBKEY(in, nullptr, nullptr, (char[]){""});
    bool same = half && EVP_PKEY_eq(half, key) == 1;
    EVP_PKEY_free(half);
    X509_free(certificate);
    BIO_free(in);
    return same;
}

static int hash_pair(const struct signing_key *k, const char *type, const struct key_file files[2],
                     uint8_t out[SECRET_HASH_BYTES], struct err *err)
{
    EVP_PKEY *key = parse_private(&files[0]);
    uint8_t *encoded = nullptr;
    int code = 0, len = key && EVP_PKEY_is_a(key, type) ? i2d_PUBKEY(key, &encoded) : 0;
    if (len <= 0)
        code = err_set(err, ERR_USAGE,
                       "--auth-token: %s needs an unencrypted private %s key in PEM format, and "
                       "priv-key %s has none",
                       k->method, type, k->private_path);
    else if (files[1].len > 0 && !has_public_half(&files[1], key))
        code = err_set(err, ERR_USAGE, "--auth-token: pub-key %s does not belong to priv-key %s",
                       k->public_path, k->private_path);
    else
        secret_hash(encoded, (size_t)len, out);
    OPENSSL_free(encoded);
    EVP_PKEY_free(key);
    ERR_clear_error();
    return code;
}

static const struct method *method_named(const char *name)
{
    for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]); i++)
        if (strcmp(methods[i].name, name) == 0)
            return &methods[i];
    return nullptr;
}

int signing_key_digest(const struct signing_key *k, uint8_t out[SECRET_KEY_BYTES], struct err *err)
{
    const struct method *m = method_named(k->method);
    uint8_t hash[SECRET_HASH_BYTES] = {};
    if (!m)
        return err_set(err, ERR_USAGE,
                       "--auth-token=jwt needs a sign-method such as RS256, PS256, ES256, EdDSA or "
                       "HS256");
    struct key_file *files = mem_calloc(2, sizeof(*files));
    int code = read_file("priv-key", k->private_path, &files[0], err);
    if (code == 0 && k->public_path[0])
        code = read_file("pub-key", k->public_path, &files[1], err);
    if (code == 0 && files[0].len == 0)
        code = err_set(err, ERR_USAGE, "--auth-token: priv-key %s is empty", k->private_path);
    else if (code == 0 && m->type)
        code = hash_pair(k, m->type, files, hash, err);
    else if (code == 0)
        secret_hash(files[0].data, files[0].len, hash);
    secret_keyed_hash(hash, m->name, strlen(m->name), out);
    secret_wipe(files, 2 * sizeof(*files));
    mem_free(files);
    return code;
}

/* Reads the PEM files of a program, and checks that they are valid and belong together. */
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/mem.h"
#include "lib/base/text_file.h"
#include "lib/net/tls/tls_internal.h"

enum { TLS_FILE_BYTES_MAX = 4 << 20 };

const char *tls_option(const struct tls *t, enum tls_file file)
{
    static const char *const options[TLS_FILES] = {[TLS_CERT] = "--tls-cert",
                                                   [TLS_CA] = "--tls-ca",
                                                   [TLS_CLIENT_CA] = "--tls-client-ca",
                                                   [TLS_KEY] = "--tls-key"};
    return (t && t->rules.options ? t->rules.options : options)[file];
}

void tls_rename_options(const struct tls *t, char *text, size_t size)
{
    for (enum tls_file file = 0; file < TLS_FILES; file++) {
        const char *usual = tls_option(nullptr, file);
        char *found = strstr(text, usual);
        if (!found)
            continue;
        char *rest = mem_strdup(found + strlen(usual));
        snprintf(found, size - (size_t)(found - text), "%s%s", tls_option(t, file), rest);
        mem_free(rest);
    }
}

static int refuse(const struct tls *t, enum tls_file file, const char *why, struct err *err)
{
    return err_set(err, ERR_USAGE, "%s %s: %s", tls_option(t, file), t->paths[file], why);
}

/* ---- reading ---- */

static int read_file(const struct tls *t, enum tls_file file, const struct tls_set *before,
                     struct buf *out, struct err *err)
{
    const char *path = before && !t->serves ? t->lasting_paths[file] : t->paths[file];
    struct err detail;
    if (before && (!path || strcmp(path, "-") == 0 || text_file_is_pipe(path))) {
        buf_init(out, TLS_FILE_BYTES_MAX);
        return buf_append(out, before->text[file].data, before->text[file].len);
    }
    if (text_file_whole(path, TLS_FILE_BYTES_MAX, out, &detail) != 0) {
        const bool binary = out->len > 0 && memchr(out->data, 0, out->len);
        return err_reword(err, ERR_USAGE, &detail, "%s: %s%s", tls_option(t, file), detail.text,
                          binary ? "; if it is DER, convert it to PEM format" : "");
    }
    return out->len > 0 ? 0 : refuse(t, file, "the file is empty", err);
}

int tls_set_read(const struct tls *t, const struct tls_set *before, struct tls_set **out,
                 struct err *err)
{
    struct tls_set *set = *out = mem_zalloc(sizeof(*set));
    int code = 0;
    atomic_init(&set->references, 1);
    for (enum tls_file file = 0; code == 0 && file < TLS_FILES; file++)
        if (t->paths[file])
            code = read_file(t, file, before, &set->text[file], err);
    return code;
}

void tls_set_release(struct tls_set *set)
{
    if (!set || atomic_fetch_sub(&set->references, 1) > 1)
        return;
    SSL_CTX_free(set->server);
    X509_free(set->certificate);
    sk_X509_pop_free(set->chain, X509_free);
    EVP_PKEY_free(set->key);
    for (int file = 0; file < TLS_CERTIFICATE_FILES; file++)
        X509_STORE_free(set->authorities[file]);
    for (int file = 0; file < TLS_FILES; file++)
        buf_release(&set->text[file]);
    mem_free(set);
}

/* ---- validity ---- */

static int64_t seconds_of(const ASN1_TIME *time)
{
    struct tm parts;
    return ASN1_TIME_to_tm(time, &parts) == 1 ? (int64_t)timegm(&parts) : 0;
}

struct tls_validity tls_validity_of(const STACK_OF(X509) * certificates)
{
    struct tls_validity first = {.until_s = INT64_MAX};
    for (int i = 0; i < sk_X509_num(certificates); i++) {
        const X509 *c = sk_X509_value(certificates, i);
        int64_t until_s = seconds_of(X509_get0_notAfter(c));
        if (until_s < first.until_s)
            first = (struct tls_validity){seconds_of(X509_get0_notBefore(c)), until_s};
    }
    return first;
}

const char *tls_time(int64_t time_s, char out[TLS_TIME_BYTES])
{
    struct tm parts;
    if (!gmtime_r(&(time_t){(time_t)time_s}, &parts) ||
        strftime(out, TLS_TIME_BYTES, "%Y-%m-%dT%H:%M:%SZ", &parts) == 0)
        out[0] = '\0';
    return out;
}

/* ---- parsing ---- */

/* Replaces OpenSSL's prompt on the terminal, and records that a passphrase was wanted. */
static int no_passphrase(char *out, int bytes, int, void *wanted)
{
    if (bytes > 0)
        out[0] = '\0';
    *(bool *)wanted = true;
    return -1;
}

static BIO *reader_of(const struct tls_set *set, enum tls_file file)
{
    return BIO_new_mem_buf(set->text[file].data, (int)set->text[file].len);
}

/* OpenSSL skips an incomplete first line of a block like any other text, so a file that is being
 * written could otherwise pass for a shorter one. */
static bool ends_in_marker(const struct buf *text)
{
    size_t end = text->len, start;
    while (end > 0 && text->data[end - 1] <= ' ')
        end--;
    for (start = end; start > 0 && text->data[start - 1] != '\n';)
        start--;
    size_t len = end - start < 10 ? end - start : 10;
    return len > 0 && memcmp(text->data + start, "-----BEGIN", len) == 0;
}

/* Parses the certificates of a file. The caller frees `out` even after an error. Blocks of other
 * kinds, such as a key, are skipped. */
static int parse_certificates(const struct tls *t, struct tls_set *set, enum tls_file file,
                              STACK_OF(X509) * *out, struct err *err)
{
    BIO *in = reader_of(set, file);
    bool wanted = false;
    *out = sk_X509_new_null();
    ERR_clear_error();
    for (X509 *c;
         in && (c = PEM_read_bio_X509_AUX(in, nullptr, no_passphrase, &wanted)) != nullptr;)
        if (sk_X509_push(*out, c) <= 0)
            X509_free(c);
    BIO_free(in);
    if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE ||
        ends_in_marker(&set->text[file]))
        return refuse(t, file, "a certificate in the file is damaged or incomplete", err);
    /* OpenSSL parses the extensions at their first use. Do that before threads share them. */
    for (int i = 0; i < sk_X509_num(*out); i++)
        X509_check_purpose(sk_X509_value(*out, i), -1, 0);
    if (sk_X509_num(*out) <= 0) {
        return refuse(t, file,
                      "the file has no certificate in PEM format, which begins with the line "
                      "-----BEGIN CERTIFICATE-----",
                      err);
    }
    set->validity[file] = tls_validity_of(*out);
    return 0;
}

/* Builds the store of authorities for a file. Every certificate of the file is trusted, even one
 * that another authority has issued. */
static int parse_authorities(const struct tls *t, struct tls_set *set, enum tls_file file,
                             struct err *err)
{
    STACK_OF(X509) * list;
    int code = parse_certificates(t, set, file, &list, err);
    X509_STORE *store = set->authorities[file] = X509_STORE_new();
    bool stored = store && X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN) == 1;
    for (int i = 0; stored && i < sk_X509_num(list); i++)
        stored = X509_STORE_add_cert(store, sk_X509_value(list, i)) == 1;
    sk_X509_pop_free(list, X509_free);
    return code || stored ? code : refuse(t, file, "OpenSSL cannot store the authorities", err);
}

static int trust_system(struct tls_set *set, struct err *err)
{
    X509_STORE *store = set->authorities[TLS_CA] = X509_STORE_new();
    if (store && X509_STORE_set_default_paths(store) == 1)
        return 0;
    return err_set(err, ERR_USAGE, "the system's authorities cannot be read; give --tls-ca");
}

static int parse_key(const struct tls *t, struct tls_set *set, struct err *err)
{
    BIO *in = reader_of(set, TLS_KEY);
    bool encrypted = false;
    set->key = in ? PEM_read_bio_PrivateKey(in, nullptr, no_passphrase, &encrypted) : nullptr;
    BIO_free(in);
    if (!set->key) {
        return refuse(t, TLS_KEY,
                      encrypted
                          ? "the key is encrypted, and passphrases are not supported; decrypt "
                            "it with: openssl pkey -in FILE -out NEW"
                          : "the file has no complete private key in PEM format",
                      err);
    }
    if (X509_check_private_key(set->certificate, set->key) != 1) {
        return err_set(err, ERR_USAGE,
                       "%s %s: the key does not belong to the first certificate in %s",
                       tls_option(t, TLS_KEY), t->paths[TLS_KEY], t->paths[TLS_CERT]);
    }
    return 0;
}

/* Checks that a node can use its own certificate. A node with a certificate that its own
 * authorities reject would be rejected by all members. Dates are ignored, so that a wrong clock
 * does not keep a node from starting. */
static int check_serves(struct tls *t, const struct tls_set *set, struct err *err)
{
    struct tls_finding found = {};
    if (!tls_may_serve(t, set->certificate)) {
        tls_flaw_cause(X509_V_ERR_INVALID_PURPOSE, set->certificate, true, found.cause);
        return err_set(err, ERR_USAGE,
                       "%s %s: wrong usage: the certificate is not valid for server "
                       "authentication%s; a node cannot use a client's certificate",
                       tls_option(t, TLS_CERT), t->paths[TLS_CERT], found.cause);
    }
    int result = !set->authorities[TLS_CA]
                     ? X509_V_OK
                     : tls_verify(t, set, TLS_CA, set->certificate, set->chain,
                                  X509_V_FLAG_NO_CHECK_TIME, &found);
    if (result == X509_V_OK)
        return 0;
    if (result == X509_V_ERR_CERT_REVOKED)
        return refuse(t, TLS_CERT, "the certificate or its authority is revoked; issue a new one",
                      err);
    if (result == TLS_V_ERR_SUBJECT) {
        return err_set(
            err, ERR_USAGE,
            "%s %s: wrong subject: the certificate is not a member's; issue one with a "
            "member's subject (%.200s), or list its own in --tls-member-subjects on every node",
            tls_option(t, TLS_CERT), t->paths[TLS_CERT], tls_member_subjects(t));
    }
    return err_set(err, ERR_USAGE,
                   "%s %s: the authorities in --tls-ca %s do not accept the certificate "
                   "(%s)%s; add its authority there first, and put any intermediate certificates "
                   "after it in its own file",
                   tls_option(t, TLS_CERT), t->paths[TLS_CERT], t->paths[TLS_CA],
                   tls_flaw_text(result), found.cause);
}

int tls_set_parse_chain(const struct tls *t, struct tls_set *set, struct err *err)
{
    int code = parse_certificates(t, set, TLS_CERT, &set->chain, err);
    if (code == 0)
        set->certificate = sk_X509_shift(set->chain);
    return code;
}

int tls_set_parse(struct tls *t, struct tls_set *set, struct err *err)
{
    int code = 0;
    for (enum tls_file file = TLS_CA; code == 0 && file <= TLS_CLIENT_CA; file++)
        if (t->paths[file])
            code = parse_authorities(t, set, file, err);
    if (code == 0 && !t->paths[TLS_CA] && !t->serves)
        code = trust_system(set, err);
    if (code != 0 || !t->paths[TLS_CERT])
        return code;
    code = tls_set_parse_chain(t, set, err);
    code = code ? code : parse_key(t, set, err);
    return code == 0 && t->serves ? check_serves(t, set, err) : code;
}

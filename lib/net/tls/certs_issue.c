/* Creates keys and certificates, as RFC 5280 describes them; see certs_internal.h. */
#include <arpa/inet.h>
#include <ctype.h>
#include <inttypes.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "lib/base/buf.h"
#include "lib/base/check.h"
#include "lib/base/prng.h"
#include "lib/net/tls/certs_internal.h"
#include "lib/net/tls/tls.h"
#include "lib/net/url.h"

enum {
    DAY_S = 86400,
    BACKDATE_S = 3600, /* a machine whose clock is behind accepts a new certificate too */
    SERIAL_BITS = 127,
    HOST_BYTES = 253,
    LABEL_BYTES = 63,
};

/* ---- names ---- */

#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

static bool is_address(const char *host)
{
    struct in6_addr address;
    return inet_pton(AF_INET, host, &address) == 1 || inet_pton(AF_INET6, host, &address) == 1;
}

/* A last label of digits means a mistyped IP address. */
static bool is_host_name(const char *host)
{
    for (const char *label = host + (strncmp(host, "*.", 2) == 0 ? 2 : 0);;) {
        size_t len = strspn(label, ALPHANUMERIC "-_");
        if (len == 0 || len > LABEL_BYTES || label[0] == '-' || label[len - 1] == '-')
            return false;
        if (label[len] != '.')
            return label[len] == '\0' && strspn(label, "0123456789") < len;
        label += len + 1;
    }
}

/* Converts a list of hosts to OpenSSL's notation for alternative names. Initialises `out`. */
static int alternative_names(const char *hosts, struct buf *out, struct err *err)
{
    buf_init(out, (strlen(hosts) + 1) * sizeof("DNS:"));
    for (const char *at = hosts;; at++) {
        char host[HOST_BYTES + 1];
        size_t len = strcspn(at, ",");
        size_t bracket = len > 2 && at[0] == '[' && at[len - 1] == ']';
        snprintf(host, sizeof(host), "%.*s", (int)(url_name_bytes(at, len) - 2 * bracket),
                 at + bracket);
        if (len > HOST_BYTES || !(is_address(host) || (!bracket && is_host_name(host))))
            return err_set(err, ERR_USAGE,
                           "'%.80s' is not a host name or IP address; give it without a scheme or "
                           "a port",
                           host);
        ASSERT(buf_printf(out, "%s%s:%s", out->len ? "," : "", is_address(host) ? "IP" : "DNS",
                          host) == 0);
        at += len;
        if (*at == '\0')
            return 0;
    }
}

bool certs_host_valid(const char *host)
{
    return strlen(host) <= HOST_BYTES && (is_address(host) || is_host_name(host));
}

int certs_subject_check(const struct certs_subject *subject, struct err *err)
{
    const char *name = subject->name;
    size_t len = strspn(name, ALPHANUMERIC "._-");
    struct buf names;
    if (!isalnum((unsigned char)name[0]) || name[len] != '\0' || len > CERTS_NAME_BYTES)
        return err_set(err, ERR_USAGE,
                       "'%.80s' is not a valid name; use up to %d letters, digits, dots, dashes "
                       "and underscores, beginning with a letter or digit",
                       name, CERTS_NAME_BYTES);
    if (strcasecmp(name, CERTS_AUTHORITY) == 0)
        return err_set(err, ERR_USAGE, "the name '%s' belongs to the authority; choose another",
                       name);
    if (!subject->hosts)
        return 0;
    int code = alternative_names(subject->hosts, &names, err);
    buf_release(&names);
    return code;
}

/* ---- certificates ---- */

struct extension {
    int nid; /* 0 ends a list */
    const char *value;
};

void certs_pair_release(struct certs_pair *pair)
{
    EVP_PKEY_free(pair->key);
    X509_free(pair->certificate);
    *pair = (struct certs_pair){};
}

static bool set_serial(X509 *certificate)
{
    BIGNUM *number = BN_new();
    bool good = number && BN_rand(number, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1 &&
                BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate));
    BN_free(number);
    return good;
}

static bool extend(X509 *certificate, X509 *issuer, const struct extension *list)
{
    X509V3_CTX context = {};
    bool good = true;
    X509V3_set_ctx(&context, issuer, certificate, nullptr, nullptr, 0);
    for (; good && list->nid; list++) {
        X509_EXTENSION *made = X509V3_EXT_conf_nid(nullptr, &context, list->nid, list->value);
        good = made && X509_add_ext(certificate, made, -1) == 1;
        X509_EXTENSION_free(made);
    }
    return good;
}

static bool add_to_subject(X509 *certificate, int nid, const char *value)
{
    return X509_NAME_add_entry_by_NID(X509_get_subject_name(certificate), nid, MBSTRING_ASC,
                                      (const unsigned char *)value, -1, -1, 0) == 1;
}

/* Makes a key and its certificate. `issuer` may be `out`, which makes the certificate self-signed.
 * `unit` may be NULL. */
static int make(const struct certs_pair *issuer, const char *unit, const char *name,
                int64_t until_s, const struct extension *extensions, struct certs_pair *out,
                struct err *err)
{
    static const struct extension identifiers[] = {
        {NID_subject_key_identifier, "hash"}, {NID_authority_key_identifier, "keyid,issuer"}, {}};
    X509 *c = out->certificate = X509_new();
    out->key = EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256");
    if (c && out->key && X509_set_version(c, X509_VERSION_3) == 1 && set_serial(c) &&
        (!unit || add_to_subject(c, NID_organizationalUnitName, unit)) &&
        add_to_subject(c, NID_commonName, name) &&
        X509_set_issuer_name(c, X509_get_subject_name(issuer->certificate)) == 1 &&
        ASN1_TIME_set(X509_getm_notBefore(c), time(nullptr) - BACKDATE_S) &&
        ASN1_TIME_set(X509_getm_notAfter(c), (time_t)until_s) &&
        X509_set_pubkey(c, out->key) == 1 && extend(c, issuer->certificate, extensions) &&
        extend(c, issuer->certificate, identifiers) &&
        X509_sign(c, issuer->key, nullptr) > 0) /* with the usual hash for the type of key */
        return 0;
    const char *reason = ERR_reason_error_string(ERR_peek_error());
    ERR_clear_error();
    return err_set(err, ERR_INTERNAL, "OpenSSL cannot make the certificate of %s: %s", name,
                   reason ? reason : "unknown error");
}

int certs_issue(const struct certs_pair *authority, const struct certs_subject *subject,
                int64_t until_s, struct certs_pair *out, struct err *err)
{
    struct buf names;
    buf_init(&names, 1);
    int code = subject->hosts ? alternative_names(subject->hosts, &names, err) : 0;
    const struct extension extensions[] = {
        {NID_basic_constraints, "critical,CA:FALSE"},
        {NID_key_usage, "critical,digitalSignature"},
        {NID_ext_key_usage, subject->hosts ? "serverAuth,clientAuth" : "clientAuth"},
        {subject->hosts ? NID_subject_alt_name : 0, (const char *)names.data},
        {},
    };
    if (code == 0)
        code = make(authority, subject->hosts ? TLS_MEMBER_UNIT : nullptr, subject->name, until_s,
                    extensions, out, err);
    buf_release(&names);
    return code;
}

/* ---- the authority ---- */

/* The authority's name has a random part, so that messages can tell the authorities of two clusters
 * apart. */
int certs_authority_new(struct certs_pair *out, struct err *err)
{
    static const struct extension extensions[] = {
        {NID_basic_constraints, "critical,CA:TRUE,pathlen:0"},
        {NID_key_usage, "critical,keyCertSign,cRLSign"},
        {},
    };
    char name[CERTS_NAME_BYTES + 1];
    snprintf(name, sizeof(name), "RaftKV authority %08" PRIx32, (uint32_t)random_id());
    return make(out, TLS_AUTHORITY_UNIT, name, time(nullptr) + (int64_t)CERTS_DAYS_MAX * DAY_S,
                extensions, out, err);
}

int certs_authority_read(FILE *certificates, FILE *key, struct certs_pair *out, struct err *err)
{
    char no_passphrase[] = ""; /* without it, OpenSSL would ask at the terminal */
    const char *fault = nullptr;
    out->key = PEM_read_PrivateKey(key, nullptr, nullptr, no_passphrase);
    while (out->key &&
           (out->certificate = PEM_read_X509(certificates, nullptr, nullptr, no_passphrase)) &&
           X509_check_private_key(out->certificate, out->key) != 1)
        X509_free(out->certificate);
    if (!out->key)
        fault = "ca.key is not an unencrypted private key in PEM format";
    else if (!out->certificate)
        fault = "ca.crt has no certificate in PEM format that belongs to ca.key";
    else if (X509_check_ca(out->certificate) == 0)
        fault = "ca.crt is not the certificate of an authority";
    else if (certs_until(out, 1) <= time(nullptr))
        fault = "ca.crt has expired; create a new authority in another directory";
    ERR_clear_error();
    return fault ? err_set(err, ERR_USAGE, "%s", fault) : 0;
}

int64_t certs_until(const struct certs_pair *authority, unsigned days)
{
    struct tm end;
    if (ASN1_TIME_to_tm(X509_get0_notAfter(authority->certificate), &end) != 1)
        return 0;
    int64_t wanted_s = time(nullptr) + (int64_t)days * DAY_S, end_s = timegm(&end);
    return wanted_s < end_s ? wanted_s : end_s;
}

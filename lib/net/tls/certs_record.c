/* What an authority's directory records about its certificates: which it has issued, and which it has revoked. */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <time.h>

#include "lib/base/durable_file.h"
#include "lib/net/tls/certs_internal.h"

static constexpr char ISSUED[] = "issued.pem";
static constexpr time_t BACKDATE_S = 3600;

static FILE *open_file(const char *dir, const char *name, const char *suffix, const char *mode)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/%s%s", dir, name, suffix);
    return fopen(path, mode);
}

static X509 *read_certificate(const char *dir, const char *name)
{
    FILE *file = open_file(dir, name, ".crt", "re");
    X509 *certificate = file ? PEM_read_X509(file, nullptr, nullptr, nullptr) : nullptr;
    if (file)
        fclose(file);
    ERR_clear_error();
    return certificate;
}

/* ---- issued certificates ---- */

int certs_record(const char *dir, const char *name, X509 *certificate, struct err *err)
{
    X509 *former = read_certificate(dir, name); /* another tool may have issued it */
    FILE *file = open_file(dir, ISSUED, "", "ae");
    /* The line end separates these from a certificate that a crash has cut. */
    bool good = file && fputc('\n', file) != EOF &&
                (!former || PEM_write_X509(file, former) == 1) &&
                PEM_write_X509(file, certificate) == 1 && fflush(file) == 0 &&
                durable_sync_file(fileno(file));
    good = (!file || fclose(file) == 0) && good;
    const int errnum = errno;
    X509_free(former);
    return good ? 0
                : err_errno(err, errnum == EACCES || errnum == EROFS ? ERR_USAGE : ERR_IO, errnum,
                            "cannot write %s/%s", dir, ISSUED);
}

static void put_host(const GENERAL_NAME *name, struct buf *out)
{
    char address[INET6_ADDRSTRLEN];
    const char *comma = out->len > 0 ? "," : "";
    if (name->type == GEN_DNS)
        buf_printf(out, "%s%.*s", comma, name->d.dNSName->length, name->d.dNSName->data);
    else if (name->type == GEN_IPADD && (name->d.ip->length == 4 || name->d.ip->length == 16) &&
             inet_ntop(name->d.ip->length == 4 ? AF_INET : AF_INET6, name->d.ip->data, address,
                       sizeof(address)))
        buf_printf(out, "%s%s", comma, address);
}

void certs_hosts(const char *dir, const char *name, struct buf *out)
{
    X509 *certificate = read_certificate(dir, name);
    GENERAL_NAMES *names =
        certificate ? X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)
                    : nullptr;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++)
        put_host(sk_GENERAL_NAME_value(names, i), out);
    GENERAL_NAMES_free(names);
    X509_free(certificate);
}

/* ---- the revocation list ---- */

/* Reads the authority's revocation list, or sets `*out` to NULL if there is none. A list that
 * cannot be read is never replaced, because that would restore the rights of its certificates. */
static int read_list(const char *dir, const struct certs_pair *authority, X509_CRL **out,
                     struct err *err)
{
    FILE *file = open_file(dir, CERTS_REVOKED, "", "re");
    *out = nullptr;
    if (!file)
        return errno == ENOENT
                   ? 0
                   : err_errno(err, ERR_USAGE, errno, "cannot read %s/" CERTS_REVOKED, dir);
    *out = PEM_read_X509_CRL(file, nullptr, nullptr, nullptr);
    X509_CRL *second = PEM_read_X509_CRL(file, nullptr, nullptr, nullptr);
    const bool good = *out && !second && X509_CRL_verify(*out, authority->key) == 1;
    X509_CRL_free(second);
    fclose(file);
    ERR_clear_error();
    return good ? 0
                : err_set(err, ERR_USAGE,
                          "%s/" CERTS_REVOKED " is not one revocation list of this authority in "
                          "PEM format",
                          dir);
}

static bool is_listed(X509_CRL *list, X509 *certificate)
{
    return list && X509_CRL_get0_by_serial(list, nullptr, X509_get0_serialNumber(certificate)) > 0;
}

bool certs_is_usable(const char *dir, const struct certs_pair *authority, const char *name,
                     X509 *model)
{
    char no_passphrase[] = "";
    X509_CRL *list = nullptr;
    X509 *c = read_certificate(dir, name);
    FILE *file = open_file(dir, name, ".key", "re");
    EVP_PKEY *key = file ? PEM_read_PrivateKey(file, nullptr, nullptr, no_passphrase) : nullptr;
    X509_EXTENSION *hosts =
        c ? X509_get_ext(c, X509_get_ext_by_NID(c, NID_subject_alt_name, -1)) : nullptr;
    X509_EXTENSION *wanted =
        X509_get_ext(model, X509_get_ext_by_NID(model, NID_subject_alt_name, -1));
    const bool usable =
        key && hosts && wanted && X509_check_private_key(c, key) == 1 &&
        ASN1_STRING_cmp(X509_EXTENSION_get_data(hosts), X509_EXTENSION_get_data(wanted)) == 0 &&
        X509_cmp_current_time(X509_get0_notAfter(c)) > 0 &&
        read_list(dir, authority, &list, nullptr) == 0 && !is_listed(list, c);
    if (file)
        fclose(file);
    EVP_PKEY_free(key);
    X509_CRL_free(list);
    X509_free(c);
    ERR_clear_error();
    return usable;
}

struct revocation {
    const struct certs_pair *authority;
    const char *name;
    X509_CRL *list;
    ASN1_TIME *now;
    size_t found, added;
    bool failed;
};

static void revoke_take(struct revocation *r, X509 *c)
{
    char name[CERTS_NAME_BYTES + 2] = "";
    X509_NAME_get_text_by_NID(X509_get_subject_name(c), NID_commonName, name, sizeof(name));
    const bool matches = strcmp(name, r->name) == 0 && X509_verify(c, r->authority->key) == 1;
    r->found += matches;
    if (matches && !is_listed(r->list, c)) {
        X509_REVOKED *entry = X509_REVOKED_new();
        r->added++;
        if (!entry || X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(c)) != 1 ||
            X509_REVOKED_set_revocationDate(entry, r->now) != 1 ||
            X509_CRL_add0_revoked(r->list, entry) != 1) {
            X509_REVOKED_free(entry);
            r->failed = true;
        }
    }
    X509_free(c);
}

static int revoke_all(const char *dir, struct revocation *r, struct err *err)
{
    X509 *c = read_certificate(dir, r->name);
    if (c)
        revoke_take(r, c);
    FILE *file = open_file(dir, ISSUED, "", "re");
    if (!file)
        return errno == ENOENT ? 0
                               : err_errno(err, ERR_USAGE, errno, "cannot read %s/%s", dir, ISSUED);
    /* A certificate that was cut has never been published. OpenSSL skips it, or fails and resumes behind it. */
    while (!feof(file) && !ferror(file))
        if ((c = PEM_read_X509(file, nullptr, nullptr, nullptr)) != nullptr)
            revoke_take(r, c);
    const int code = ferror(file) ? err_set(err, ERR_IO, "cannot read %s/%s", dir, ISSUED) : 0;
    fclose(file);
    return code;
}

static int write_list(const char *dir, const struct revocation *r, struct err *err)
{
    char path[PATH_MAX], temporary[PATH_MAX + 8], *text = nullptr;
    X509 *issuer = r->authority->certificate;
    BIO *pem = BIO_new(BIO_s_mem());
    if (r->failed || !pem || X509_CRL_set_version(r->list, X509_CRL_VERSION_2) != 1 ||
        X509_CRL_set_issuer_name(r->list, X509_get_subject_name(issuer)) != 1 ||
        X509_CRL_set1_lastUpdate(r->list, r->now) != 1 ||
        X509_CRL_set1_nextUpdate(r->list, X509_get0_notAfter(issuer)) != 1 ||
        X509_CRL_sort(r->list) != 1 || X509_CRL_sign(r->list, r->authority->key, nullptr) <= 0 ||
        PEM_write_bio_X509_CRL(pem, r->list) != 1) {
        BIO_free(pem);
        return err_set(err, ERR_INTERNAL, "OpenSSL cannot make the revocation list");
    }
    const size_t len = (size_t)BIO_get_mem_data(pem, &text);
    snprintf(path, sizeof(path), "%s/" CERTS_REVOKED, dir);
    snprintf(temporary, sizeof(temporary), "%s.new", path);
    const int fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0644);
    const int code = durable_publish(fd, slice_of(text, len), temporary, path)
                         ? 0
                         : err_errno(err, ERR_IO, errno, "cannot write %s", path);
    BIO_free(pem);
    return code;
}

int certs_update_list(const char *dir, const struct certs_pair *authority, const char *name,
                      size_t *found, struct err *err)
{
    struct revocation r = {.authority = authority, .name = name};
    int code = read_list(dir, authority, &r.list, err);
    const bool is_new = !r.list;
    r.list = is_new ? X509_CRL_new() : r.list;
    r.now = ASN1_TIME_set(nullptr, time(nullptr) - BACKDATE_S);
    if (code == 0 && (!r.list || !r.now))
        code = err_set(err, ERR_INTERNAL, "OpenSSL cannot make the revocation list");
    if (code == 0 && name)
        code = revoke_all(dir, &r, err);
    if (code == 0 && (r.added > 0 || (is_new && !name)))
        code = write_list(dir, &r, err);
    *found = r.found;
    ASN1_TIME_free(r.now);
    X509_CRL_free(r.list);
    ERR_clear_error();
    return code;
}

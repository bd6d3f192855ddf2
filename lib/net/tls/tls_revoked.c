/*
 * Revocation lists, with etcd's meaning: a certificate is revoked if its serial number is listed. The
 * operator vouches for the file, so its issuer, signature and dates are not examined.
 *
 * The lists are reloaded apart from the other files, whose flaws must not delay a revocation.
 */
#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/net/tls/tls_internal.h"

enum { REVOCATIONS_BYTES_MAX = 32 << 20, READ_BYTES = 16 << 10 };

/* ---- parsing ---- */

static int compare_serials(const ASN1_INTEGER *const *a, const ASN1_INTEGER *const *b)
{
    return ASN1_INTEGER_cmp(*a, *b);
}

static bool add_list(STACK_OF(ASN1_INTEGER) * serials, const uint8_t *der, long len)
{
    const uint8_t *at = der;
    X509_CRL *list = d2i_X509_CRL(nullptr, &at, len);
    STACK_OF(X509_REVOKED) *entries = list ? X509_CRL_get_REVOKED(list) : nullptr;
    bool good = list && at == der + len;
    for (int i = 0; good && i < sk_X509_REVOKED_num(entries); i++) {
        ASN1_INTEGER *serial =
            ASN1_INTEGER_dup(X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(entries, i)));
        good = serial && sk_ASN1_INTEGER_push(serials, serial) > 0;
        if (!good)
            ASN1_INTEGER_free(serial);
    }
    X509_CRL_free(list);
    return good;
}

/* Blocks of other kinds, such as the authority's certificate, are skipped. */
static bool add_blocks(STACK_OF(ASN1_INTEGER) * serials, struct slice text)
{
    BIO *in = BIO_new_mem_buf(text.data, (int)text.len);
    char *kind, *header;
    uint8_t *der;
    long len;
    bool good = true, any = false;
    ERR_clear_error();
    while (in && good && PEM_read_bio(in, &kind, &header, &der, &len) == 1) {
        if (strcmp(kind, PEM_STRING_X509_CRL) == 0)
            any = good = add_list(serials, der, len);
        OPENSSL_free(kind);
        OPENSSL_free(header);
        OPENSSL_free(der);
    }
    BIO_free(in);
    return any && ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
}

STACK_OF(ASN1_INTEGER) * tls_revoked_parse(struct slice text)
{
    STACK_OF(ASN1_INTEGER) *serials = sk_ASN1_INTEGER_new(compare_serials);
    bool good = serials && text.len > 0 &&
                (add_list(serials, text.data, (long)text.len) || add_blocks(serials, text));
    ERR_clear_error();
    if (!good) {
        tls_revoked_free(serials);
        return nullptr;
    }
    sk_ASN1_INTEGER_sort(serials);
    return serials;
}

void tls_revoked_free(STACK_OF(ASN1_INTEGER) * serials)
{
    sk_ASN1_INTEGER_pop_free(serials, ASN1_INTEGER_free);
}

/* ---- the file ---- */

static int read_bytes(const struct tls_rules *r, struct buf *out, struct err *err)
{
    uint8_t piece[READ_BYTES];
    int fd = open(r->revocations, O_RDONLY | O_CLOEXEC | O_NONBLOCK), code = 0;
    ssize_t n = -1;
    while (fd >= 0 && code == 0 && (n = read(fd, piece, sizeof(piece))) > 0)
        if (buf_append(out, piece, (size_t)n) != 0)
            code = err_set(err, ERR_USAGE, "%s %s: the file has more than %d MiB",
                           r->revocations_option, r->revocations, REVOCATIONS_BYTES_MAX >> 20);
    if (n < 0)
        code = err_errno(err, ERR_USAGE, errno, "%s: cannot read %s", r->revocations_option,
                         r->revocations);
    if (fd >= 0)
        close(fd);
    return code;
}

/* Open connections are judged again, and outgoing ones are replaced. */
static void install(struct tls *t, STACK_OF(ASN1_INTEGER) * serials)
{
    pthread_mutex_lock(&t->mutex);
    STACK_OF(ASN1_INTEGER) *former = t->revoked;
    t->revoked = serials;
    if (former) {
        t->reloads++;
        atomic_fetch_add(&t->authorities_version, 1);
        atomic_store(&t->reloaded_us, clock_now_us());
    }
    pthread_mutex_unlock(&t->mutex);
    tls_revoked_free(former);
}

int tls_revoked_read(struct tls *t, struct err *err)
{
    struct buf text, *known = &t->revocations_text;
    if (!t->rules.revocations)
        return 0;
    buf_init(&text, REVOCATIONS_BYTES_MAX);
    int code = read_bytes(&t->rules, &text, err);
    const struct slice fresh = slice_of(text.data, text.len);
    if (code != 0 || (t->revoked && slice_compare(fresh, slice_of(known->data, known->len)) == 0)) {
        buf_release(&text);
        return code;
    }
    STACK_OF(ASN1_INTEGER) *serials = tls_revoked_parse(fresh);
    if (!serials) {
        buf_release(&text);
        return err_set(err, ERR_USAGE,
                       "%s %s: the file has no complete revocation list in PEM or DER format",
                       t->rules.revocations_option, t->rules.revocations);
    }
    install(t, serials);
    buf_release(known);
    *known = text;
    return 0;
}

/* A failure counts when it is seen twice, because the file may just be being written. */
void tls_revoked_reload(struct tls *t, bool asked)
{
    struct err failure = {};
    char quoted[2 * ERR_TEXT_BYTES];
    const uint64_t reloaded_us = tls_reloaded_us(t);
    bool failed = tls_revoked_read(t, &failure) != 0, confirmed = asked || t->revocations_suspected;
    /* libraftkv reaches tls_revoked_read, which therefore must not log. */
    if (tls_reloaded_us(t) != reloaded_us)
        log_info("tls revocations reloaded", "option=%s revoked=%d", t->rules.revocations_option,
                 sk_ASN1_INTEGER_num(t->revoked));
    t->revocations_suspected = failed;
    if (failed && !confirmed)
        return;
    pthread_mutex_lock(&t->mutex);
    bool news = strcmp(t->revocations_failure.text, failure.text) != 0;
    t->revocations_failure = failure;
    t->reload_failures += news && failed;
    if (news)
        atomic_fetch_add(&t->authorities_version, 1);
    pthread_mutex_unlock(&t->mutex);
    if (failed && (news || asked) && t->serves)
        log_warn("tls reload failed",
                 "why=%s what=\"new connections are refused until the file is repaired\"",
                 log_quote(failure.text, quoted, sizeof(quoted)));
}

/* ---- verdicts ---- */

bool tls_revoked_any(struct tls *t, X509 *certificate, const STACK_OF(X509) * chain)
{
    if (!t->rules.revocations)
        return false;
    pthread_mutex_lock(&t->mutex);
    bool found = sk_ASN1_INTEGER_find(t->revoked, X509_get_serialNumber(certificate)) >= 0;
    for (int i = 0; !found && i < sk_X509_num(chain); i++)
        found =
            sk_ASN1_INTEGER_find(t->revoked, X509_get_serialNumber(sk_X509_value(chain, i))) >= 0;
    pthread_mutex_unlock(&t->mutex);
    return found;
}

bool tls_revoked_unknown(struct tls *t)
{
    if (!t->rules.revocations)
        return false;
    pthread_mutex_lock(&t->mutex);
    bool unknown = t->revocations_failure.code != 0;
    pthread_mutex_unlock(&t->mutex);
    return unknown;
}

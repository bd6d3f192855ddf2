/*
 * Revocation lists. A certificate is revoked if a list of its issuer has its serial number (RFC 5280, 4.1.2.2). With
 * etcd's flags, the issuer is ignored, as in etcd. The operator vouches for the file, so its signatures and dates are
 * not examined.
 *
 * The lists are reloaded apart from the other files, whose flaws must not delay a revocation.
 */
#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/log.h"
#include "lib/net/tls/tls_internal.h"

enum { REVOCATIONS_BYTES_MAX = 32 << 20, READ_BYTES = 16 << 10 };

/* ---- parsing ---- */

static bool add_list(STACK_OF(X509_CRL) * lists, const uint8_t *der, long len)
{
    const uint8_t *at = der;
    X509_CRL *list = d2i_X509_CRL(nullptr, &at, len);
    const bool good = list && at == der + len && sk_X509_CRL_push(lists, list) > 0;
    if (good) /* sort now, or the first handshake would have to */
        sk_X509_REVOKED_sort(X509_CRL_get_REVOKED(list));
    else
        X509_CRL_free(list);
    return good;
}

/* Adds the revocation lists in a PEM text. Blocks of other kinds, such as the authority's
 * certificate, are skipped. */
static bool add_blocks(STACK_OF(X509_CRL) * lists, struct slice text)
{
    BIO *in = BIO_new_mem_buf(text.data, (int)text.len);
    char *kind, *header;
    uint8_t *der;
    long len;
    bool good = true, any = false;
    ERR_clear_error();
    while (in && good && PEM_read_bio(in, &kind, &header, &der, &len) == 1) {
        if (strcmp(kind, PEM_STRING_X509_CRL) == 0)
            any = good = add_list(lists, der, len);
        OPENSSL_free(kind);
        OPENSSL_free(header);
        OPENSSL_free(der);
    }
    BIO_free(in);
    return any && ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
}

STACK_OF(X509_CRL) * tls_revoked_parse(struct slice text)
{
    STACK_OF(X509_CRL) *lists = sk_X509_CRL_new_null();
    bool good = lists && text.len > 0 &&
                (add_list(lists, text.data, (long)text.len) || add_blocks(lists, text));
    ERR_clear_error();
    if (!good) {
        tls_revoked_free(lists);
        return nullptr;
    }
    return lists;
}

void tls_revoked_free(STACK_OF(X509_CRL) * lists)
{
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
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

/* Puts new lists into use. Open connections are judged again, and outgoing ones are replaced. */
static void install(struct tls *t, STACK_OF(X509_CRL) * lists, uint64_t hash)
{
    pthread_mutex_lock(&t->mutex);
    t->revoked_hash = hash;
    STACK_OF(X509_CRL) *former = t->revoked;
    t->revoked = lists;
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
    STACK_OF(X509_CRL) *lists = tls_revoked_parse(fresh);
    if (!lists) {
        buf_release(&text);
        return err_set(err, ERR_USAGE,
                       "%s %s: the file has no complete revocation list in PEM or DER format",
                       t->rules.revocations_option, t->rules.revocations);
    }
    install(t, lists, hash64(fresh.data, fresh.len, 0));
    buf_release(known);
    *known = text;
    return 0;
}

static int count_entries(const STACK_OF(X509_CRL) * lists)
{
    int count = 0;
    for (int i = 0; i < sk_X509_CRL_num(lists); i++) {
        const STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(sk_X509_CRL_value(lists, i));
        count += entries ? sk_X509_REVOKED_num(entries) : 0;
    }
    return count;
}

/* Logs an error if this node's own chain is revoked, once for each state of the files. The other
 * members refuse such a node, and it would otherwise log only their refusals. */
static void check_own_chain(struct tls *t)
{
    struct tls_finding found = {};
    if (!t->revoked || !t->paths[TLS_CA] || t->own_chain_checked_us > tls_reloaded_us(t))
        return;
    t->own_chain_checked_us = clock_now_us();
    struct tls_set *set = tls_current(t);
    if (tls_verify(t, set, TLS_CA, set->certificate, set->chain, X509_V_FLAG_NO_CHECK_TIME,
                   &found) == X509_V_ERR_CERT_REVOKED)
        log_error("tls revoked",
                  "what=\"%s revokes this node's certificate or its authority, so the members "
                  "refuse it; issue a new certificate\"",
                  t->rules.revocations_option);
    tls_set_release(set);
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
                 count_entries(t->revoked));
    if (t->serves && !failed)
        check_own_chain(t);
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

static bool is_listed(const struct tls *t, X509 *certificate)
{
    enum { LISTED = 1 }; /* 2 stands for an entry that ends a suspension */
    for (int i = 0; i < sk_X509_CRL_num(t->revoked); i++) {
        X509_CRL *list = sk_X509_CRL_value(t->revoked, i);
        X509_REVOKED *entry;
        if (t->rules.options
                ? X509_CRL_get0_by_serial(list, &entry, X509_get0_serialNumber(certificate)) > 0
                : X509_CRL_get0_by_cert(list, &entry, certificate) == LISTED)
            return true;
    }
    return false;
}

/* A root is skipped, because it often has the serial number of the first certificate that it has issued. */
bool tls_revoked_any(struct tls *t, const STACK_OF(X509) * verified)
{
    bool found = false;
    if (!t->rules.revocations)
        return false;
    pthread_mutex_lock(&t->mutex);
    for (int i = 0; !found && i < sk_X509_num(verified); i++) {
        X509 *c = sk_X509_value(verified, i);
        found = is_listed(t, c) && (i == 0 || X509_self_signed(c, 1) != 1);
    }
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

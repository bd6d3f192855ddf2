/* Tries out a set of certificates, and so finds the flaws that no check of the files foresees. */
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "lib/net/tls/tls_internal.h"

enum { ROUNDS_MAX = 32 }; /* each carries up to 17 KiB in both directions */

static bool shake_hands(SSL *client, SSL *server)
{
    BIO *near, *far;
    if (BIO_new_bio_pair(&near, 0, &far, 0) != 1)
        return false;
    SSL_set_bio(client, near, near);
    SSL_set_bio(server, far, far);
    for (int round = 0; round < ROUNDS_MAX; round++) {
        int connected = SSL_connect(client);
        if (connected != 1 && SSL_get_error(client, connected) == SSL_ERROR_SSL)
            return false;
        int accepted = SSL_accept(server);
        if (accepted != 1 && SSL_get_error(server, accepted) == SSL_ERROR_SSL)
            return false;
        if (connected == 1 && accepted == 1)
            return true;
    }
    return false;
}

int tls_self_test_handshake(const struct tls *t, const struct tls_set *set, struct err *err)
{
    if (!set->certificate)
        return 0;
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL *client = context && tls_configure(t, context, set) ? SSL_new(context) : nullptr;
    SSL *server = SSL_new(set->server);
    ERR_clear_error();
    bool done = client && server && shake_hands(client, server);
    const char *reason = ERR_reason_error_string(ERR_peek_error());
    SSL_free(client);
    SSL_free(server);
    SSL_CTX_free(context);
    ERR_clear_error();
    if (done)
        return 0;
    return err_set(err, ERR_USAGE,
                   "%s %s: a handshake with the certificate fails (%s); use an RSA key or an "
                   "EC key on P-256, P-384 or P-521, and a chain of less than 32 KiB",
                   tls_option(t, TLS_CERT), t->paths[TLS_CERT], reason ? reason : "unknown error");
}

/* Verifies a certificate whose authority is unknown. The trust anchors are the other certificates
 * in its file or, if there are none, the certificate itself. */
static int verify_alone(const struct tls *t, const struct tls_set *set)
{
    STACK_OF(X509) *trusted = sk_X509_dup(set->chain);
    X509_STORE_CTX *context = X509_STORE_CTX_new();
    int result = X509_V_ERR_OUT_OF_MEM;
    if (trusted && context &&
        (sk_X509_num(trusted) > 0 || sk_X509_push(trusted, set->certificate) > 0) &&
        X509_STORE_CTX_init(context, nullptr, set->certificate, nullptr) == 1) {
        X509_STORE_CTX_set0_trusted_stack(context, trusted);
        X509_STORE_CTX_set_flags(context, X509_V_FLAG_PARTIAL_CHAIN);
        result = tls_verify_chain(t, context, X509_PURPOSE_ANY) ? X509_V_OK
                                                                : X509_STORE_CTX_get_error(context);
    }
    X509_STORE_CTX_free(context);
    sk_X509_free(trusted);
    return result;
}

static bool has_valid_authority(X509_STORE *store)
{
    STACK_OF(X509) *all = X509_STORE_get1_all_certs(store);
    bool found = false;
    for (int i = 0; !found && i < sk_X509_num(all); i++)
        found = X509_cmp_timeframe(nullptr, X509_get0_notBefore(sk_X509_value(all, i)),
                                   X509_get0_notAfter(sk_X509_value(all, i))) == 0;
    sk_X509_pop_free(all, X509_free);
    return found;
}

int tls_self_test_verify(struct tls *t, const struct tls_set *set, enum tls_file file,
                         struct err *err)
{
    struct tls_finding found = {};
    if (!t->paths[file] || (file != TLS_CERT && has_valid_authority(set->authorities[file])))
        return 0;
    if (file != TLS_CERT)
        return err_set(err, ERR_USAGE, "%s %s: each authority has expired or is not valid yet",
                       tls_option(t, file), t->paths[file]);
    int result = t->serves && t->paths[TLS_CA]
                     ? tls_verify(t, set, TLS_CA, set->certificate, set->chain, 0, &found)
                     : verify_alone(t, set);
    ERR_clear_error();
    if (result == X509_V_OK)
        return 0;
    if (!found.cause[0])
        tls_flaw_cause(result, nullptr, true, found.cause);
    return err_set(err, ERR_USAGE, "%s %s: the certificate's chain cannot be verified now (%s)%s",
                   tls_option(t, TLS_CERT), t->paths[TLS_CERT], tls_flaw_text(result), found.cause);
}

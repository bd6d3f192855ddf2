/* The limit on TLS records without application data; see tls_records.h. */
#include "lib/net/tls/tls_records.h"

#include <openssl/ssl.h>

/* Counts the records that arrive, and stops the reading beyond the limit. A record is counted
 * before its content is known, so one more is allowed than the limit says. The callback cannot fail
 * the call. But once the peer counts as having shut down, OpenSSL stops at the next record that the
 * caller has not asked for, even if it is already buffered. */
static void count_record(int writing, int, int type, const void *, size_t, SSL *ssl, void *records)
{
    struct tls_records *r = records;
    r->rekeyed |= !writing && type == SSL3_RT_HANDSHAKE;
    if (writing || type != SSL3_RT_HEADER || r->left-- >= 0)
        return;
    r->exceeded = true;
    SSL_set_shutdown(ssl, SSL_get_shutdown(ssl) | SSL_RECEIVED_SHUTDOWN);
}

/* Refuses a read from the socket once the limit is exceeded. A handshake does ask for its
 * fragments, so it is stopped at its next read from the socket. */
static long allow_read(BIO *socket, int operation, const char *, size_t, int, long, int result,
                       size_t *)
{
    struct tls_records *r = (void *)BIO_get_callback_arg(socket);
    r->rekeyed &= operation != BIO_CB_READ;
    return operation == BIO_CB_READ && r->exceeded ? -1 : result;
}

void tls_records_watch(struct tls_records *r, struct ssl_st *ssl)
{
    *r = (struct tls_records){.left = TLS_HANDSHAKE_RECORDS};
    SSL_clear_mode(ssl, SSL_MODE_AUTO_RETRY);
    SSL_set_msg_callback(ssl, count_record);
    SSL_set_msg_callback_arg(ssl, r);
    BIO_set_callback_arg(SSL_get_rbio(ssl), (char *)r);
    BIO_set_callback_ex(SSL_get_rbio(ssl), allow_read);
}

void tls_records_renew(struct tls_records *r, uint64_t now_us)
{
    if (now_us < r->renew_us)
        return;
    r->renew_us = now_us + 1000000;
    r->left = TLS_RECORDS_A_SECOND;
}

/* A record that is read in several pieces is credited several times, hence the ceiling. */
void tls_records_credit(struct tls_records *r)
{
    r->left += r->left < TLS_RECORDS_A_SECOND;
}

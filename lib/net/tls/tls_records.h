/*
 * Limits the TLS records without application data that a client may send: key updates, requests to
 * renegotiate, alerts, empty records, and the fragments of a handshake.
 *
 * OpenSSL consumes such records inside one call for as long as they arrive, and the window of a
 * connection does not count them. All records are counted here, whatever their type, and those that
 * yield data are credited afterwards.
 */
#ifndef RAFTKV_NET_TLS_RECORDS_H
#define RAFTKV_NET_TLS_RECORDS_H

#include <stdint.h>

struct ssl_st;

enum {
    TLS_HANDSHAKE_RECORDS = 128, /* enough for the longest chain in the smallest usual fragments */
    TLS_RECORDS_A_SECOND = 16,   /* after the handshake */
};

struct tls_records {
    uint64_t renew_us;
    int left;
    bool exceeded; /* OpenSSL reads no further, and the connection must be closed */
    /* The keys may have changed since OpenSSL last read the socket. Version 3.5 then holds what it has read
     * ahead where SSL_has_pending does not see it. */
    bool rekeyed;
};

/* Starts counting. `ssl` must have its socket, and `r` must outlive it. */
void tls_records_watch(struct tls_records *r, struct ssl_st *ssl);
/* Call this before reading application data, */
void tls_records_renew(struct tls_records *r, uint64_t now_us);
/* and this after each SSL_read that has returned some. */
void tls_records_credit(struct tls_records *r);

#endif

/*
 * The bytes of a connection that a client has opened, with or without TLS. No function blocks or raises a signal, and
 * only a connection with TLS calls OpenSSL.
 */
#ifndef RAFTKV_NET_CLIENT_SOCKET_H
#define RAFTKV_NET_CLIENT_SOCKET_H

#include "lib/base/buf.h"
#include "lib/net/tls/tls_client.h"

/* A client's connection. Initialize it with zeros and a connected, non-blocking `fd`. The struct
 * must not move. */
struct client_socket {
    int fd;
    uint64_t moved; /* the bytes that the kernel has taken or delivered */
    bool is_full;   /* the kernel has refused the last write */
    int error;      /* errno of the last transfer that has failed */
    struct ssl_st *ssl;
    struct bio_method_st *method;
    /* These describe the last SOCKET_FAILED. */
    enum tls_failure tls_failure;
    char detail[TLS_DETAIL_BYTES];
};

enum socket_result {
    SOCKET_DONE,
    SOCKET_AGAIN, /* wait until it is readable or, if `is_full`, writable */
    SOCKET_ENDED, /* the server has closed it in good order */
    SOCKET_FAILED,
};

/* Begins or continues the handshake. `tls` may be NULL. ALPN offers only `protocol`, such as "h2". */
enum socket_result client_socket_handshake(struct client_socket *s, struct tls *tls,
                                           const char *host, const char *protocol);
/* Sends a part of `*bytes`, and removes it from them. After SOCKET_AGAIN, the same bytes must be offered again. */
enum socket_result client_socket_send(struct client_socket *s, struct slice *bytes);
enum socket_result client_socket_receive(struct client_socket *s, uint8_t *out, size_t size,
                                         size_t *len);
/* Returns the number of sent bytes that the server has not acknowledged, or 0 if that is
 * unknown. */
size_t client_socket_unacknowledged(const struct client_socket *s);
void client_socket_close(struct client_socket *s);

#endif

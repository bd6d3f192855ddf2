/*
 * TLS with OpenSSL: a program's certificate, key and authorities, and the identity of its peers.
 *
 * The files are read into memory together, and are used only if all of them are valid. A reload
 * replaces them for new connections, and leaves open connections alone. Any thread may call these
 * functions, except where a comment says otherwise.
 *
 * A server asks for a client certificate but completes the handshake with any, or with none. The
 * certificate is judged afterwards, so that a refusal can name its cause in an ordinary response.
 * Sessions are never resumed, because resuming would skip that judgement.
 */
#ifndef RAFTKV_NET_TLS_H
#define RAFTKV_NET_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"

struct ssl_st;
struct ssl_ctx_st;
struct tls;
struct tls_peer;

/* Paths of PEM files. NULL means that the option was not given. */
struct tls_files {
    const char *cert, *key; /* this program's certificate chain and private key */
    const char *ca;         /* the authorities of servers and members; NULL: the system's */
    const char *client_ca;  /* the authorities of clients */
};

/* Reads and checks the files. The error names the file and what is wrong with it. */
int tls_new(const struct tls_files *files, struct tls **out, struct err *err);
void tls_free(struct tls *t);

/* Creates the server's side of a connection, without a socket. `protocol` is the one protocol that
 * ALPN may select: "http/1.1" or "h2". The caller frees the result with SSL_free. Returns NULL if
 * OpenSSL fails. */
struct ssl_st *tls_accept(struct tls *t, const char *protocol);
/* Logs why a server's handshake with `address` has just failed, from this thread's OpenSSL error
 * queue, and clears the queue. Repeated failures are logged only now and then. */
void tls_handshake_failed(struct tls *t, const char *address);

/* Judges the certificate that the client presented in a completed handshake. Returns NULL if it
 * presented none. The result is independent of `ssl`, and belongs to one thread at a time. */
struct tls_peer *tls_peer_new(struct tls *t, struct ssl_st *ssl);
void tls_peer_free(struct tls_peer *p); /* `p` may be NULL */

/* Gives a client's context, which libcurl has made for one connection, the current certificate, key
 * and authorities. Returns false if OpenSSL fails. */
bool tls_connect(struct tls *t, struct ssl_ctx_st *context);

#endif

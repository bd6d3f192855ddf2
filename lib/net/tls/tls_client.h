/*
 * What every client of TLS shares, whether libcurl or client_socket.h makes its connections: the check of a server's
 * name, and the explanation of failures. All programs thus accept the same servers, and report failures in the same words.
 */
#ifndef RAFTKV_NET_TLS_CLIENT_H
#define RAFTKV_NET_TLS_CLIENT_H

#include "lib/net/tls/tls.h"

enum { TLS_DETAIL_BYTES = 256 };

/* Prepares the context of one connection. `t` is NULL if the program has no TLS files. The server's certificate must
 * have `host` as a subject alternative name: its common name does not count, because clients are identified by that. */
bool tls_client_prepare(struct tls *t, struct ssl_ctx_st *context, const char *host);

/* The failures that a retry would meet again. A handshake that was cut off or timed out is none of them. */
enum tls_failure {
    TLS_FAILURE_NONE,
    TLS_FAILURE_HANDSHAKE,
    /* A server such as a proxy refused our certificate. In TLS 1.3 a client learns that only after it has sent its
     * request, but the server has not read that copy. */
    TLS_FAILURE_REFUSED,
};

/* Writes the cause and the cure of an X509_V_* or TLS_V_* code, unless that names no cause. */
void tls_client_explain_certificate(long result, const char *host, char detail[TLS_DETAIL_BYTES]);
/* Examines a text that quotes OpenSSL's reason. If that is such a failure, replaces it by the cause and the cure. */
enum tls_failure tls_client_explain(bool in_handshake, char detail[TLS_DETAIL_BYTES]);

#endif

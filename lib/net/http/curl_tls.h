/*
 * What libcurl needs in order to use TLS: the check of a server's name, the explanation of failed
 * handshakes, and the end of idle connections. The node, the client library and the benchmark all
 * use these functions, so they accept the same servers and report failures in the same words.
 */
#ifndef RAFTKV_NET_CURL_TLS_H
#define RAFTKV_NET_CURL_TLS_H

#include <curl/curl.h>

/* The CURLOPT_SSL_CTX_FUNCTION of every handle. `tls` is a struct tls, or NULL if the process has
 * no TLS files. The server's certificate must have the URL's host as a subject alternative name.
 * libcurl alone would also accept the common name, by which clients are identified. */
CURLcode curl_tls_prepare(CURL *easy, void *context, void *tls);
/* The same, but ALPN offers only HTTP/2, as gRPC clients do. A port that also serves HTTP/1.1 may prefer that. */
CURLcode curl_tls_prepare_http2(CURL *easy, void *context, void *tls);

enum curl_tls_failure {
    CURL_TLS_NONE,
    /* The handshake failed. An earlier connection may have carried the request, if the handle's
     * `sending` callback was called. */
    CURL_TLS_HANDSHAKE,
    /* A server such as a proxy refused our certificate. In TLS 1.3 a client learns that only after
     * it has sent its request, but the server has not read that copy. */
    CURL_TLS_REFUSED,
};

/* Examines a transfer that ended with `code`. `detail` is the handle's error buffer. If TLS failed
 * for a reason that a retry would meet again, `detail` is replaced by the cause and its cure. A
 * handshake that was cut off or timed out is not such a failure. */
enum curl_tls_failure curl_tls_explain(CURL *easy, CURLcode code, char detail[CURL_ERROR_SIZE]);

/* Ends an idle connection if its socket has something to read, so that libcurl does not reuse it.
 * libcurl 7.88 takes the alert with which a server closes a TLS connection for a sign of life. It
 * would send the next request there, and the outcome of that request would be unknown. */
void curl_tls_check_idle(curl_socket_t fd);

#endif

/* Applies tls_client.h to the handles of libcurl, and ends their idle connections. */
#ifndef RAFTKV_NET_CURL_TLS_H
#define RAFTKV_NET_CURL_TLS_H

#include <curl/curl.h>

#include "lib/net/tls/tls_client.h"

/* The CURLOPT_SSL_CTX_FUNCTION of every handle. `tls` is a struct tls, or NULL if the process has no TLS files. */
CURLcode curl_tls_prepare(CURL *easy, void *context, void *tls);
/* The same, but ALPN offers only HTTP/2, as gRPC clients do. A port that also serves HTTP/1.1 may prefer that. */
CURLcode curl_tls_prepare_http2(CURL *easy, void *context, void *tls);

/* Examines a transfer that ended with `code`. `detail` is the handle's error buffer. After a failed handshake, an earlier
 * connection may have carried the request, if the handle's `sending` callback was called. */
enum tls_failure curl_tls_explain(CURL *easy, CURLcode code, char detail[CURL_ERROR_SIZE]);

/* Ends an idle connection if its socket has something to read, so that libcurl does not reuse it.
 * libcurl 7.88 takes the alert with which a server closes a TLS connection for a sign of life. It
 * would send the next request there, and the outcome of that request would be unknown. */
void curl_tls_check_idle(curl_socket_t fd);

#endif

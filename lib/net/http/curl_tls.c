/* TLS for libcurl's handles; see curl_tls.h. */
#include "lib/net/http/curl_tls.h"

#include <openssl/ssl.h>
#include <string.h>
#include <sys/socket.h>

#include "lib/net/url.h"

/* ---- a new connection ---- */

static bool host_of(CURL *easy, char host[LIMIT_URL_BYTES + 1])
{
    const char *url = nullptr;
    return curl_easy_getinfo(easy, CURLINFO_EFFECTIVE_URL, &url) == CURLE_OK && url &&
           url_host(url, host);
}

CURLcode curl_tls_prepare(CURL *easy, void *context, void *tls)
{
    char host[LIMIT_URL_BYTES + 1];
    return host_of(easy, host) && tls_client_prepare(tls, context, host) ? CURLE_OK
                                                                         : CURLE_SSL_CERTPROBLEM;
}

CURLcode curl_tls_prepare_http2(CURL *easy, void *context, void *tls)
{
    static const unsigned char offer[] = {2, 'h', '2'};
    return SSL_CTX_set_alpn_protos(context, offer, sizeof(offer)) == 0
               ? curl_tls_prepare(easy, context, tls)
               : CURLE_OUT_OF_MEMORY;
}

/* ---- failures ---- */

static_assert(CURL_ERROR_SIZE >= TLS_DETAIL_BYTES);

enum tls_failure curl_tls_explain(CURL *easy, CURLcode code, char detail[CURL_ERROR_SIZE])
{
    if (code == CURLE_PEER_FAILED_VERIFICATION) {
        char host[LIMIT_URL_BYTES + 1] = "";
        long result = X509_V_ERR_UNSPECIFIED;
        curl_easy_getinfo(easy, CURLINFO_SSL_VERIFYRESULT, &result);
        host_of(easy, host);
        /* Recent versions of libcurl check the name themselves before they store OpenSSL's result. */
        if (strstr(detail, "certificate subject name") &&
            (result == X509_V_OK || result == X509_V_ERR_UNSPECIFIED))
            result = X509_V_ERR_HOSTNAME_MISMATCH;
        tls_client_explain_certificate(result, host, detail);
        return TLS_FAILURE_HANDSHAKE;
    }
    const bool in_handshake = code == CURLE_SSL_CONNECT_ERROR || code == CURLE_SSL_CLIENTCERT;
    return in_handshake || code == CURLE_RECV_ERROR ? tls_client_explain(in_handshake, detail)
                                                    : TLS_FAILURE_NONE;
}

/* ---- idle connections ---- */

void curl_tls_check_idle(curl_socket_t fd)
{
    char unwanted[4096];
    /* libcurl recognises the end of the stream only when no data precedes it. */
    if (recv(fd, unwanted, sizeof(unwanted), MSG_DONTWAIT) > 0)
        shutdown(fd, SHUT_RDWR);
}

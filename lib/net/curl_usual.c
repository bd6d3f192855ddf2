/* libcurl's options that all requests share. */
#include "lib/net/curl_usual.h"

#include "lib/base/check.h"
#include "lib/net/url.h"

#define SET(option, value) ASSERT(curl_easy_setopt(easy, option, value) == CURLE_OK)

void curl_usual(CURL *easy)
{
    SET(CURLOPT_PATH_AS_IS, 1L);
    SET(CURLOPT_PROXY, "");
    SET(CURLOPT_NOPROXY, "*");
    SET(CURLOPT_NOSIGNAL, 1L);
    SET(CURLOPT_QUICK_EXIT, 1L);
    SET(CURLOPT_FOLLOWLOCATION, 0L);
    SET(CURLOPT_PROTOCOLS_STR, URL_SCHEME);
    SET(CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    SET(CURLOPT_NETRC, (long)CURL_NETRC_IGNORED);
    SET(CURLOPT_TCP_NODELAY, 1L);
}

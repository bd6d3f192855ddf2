/*
 * A libcurl handle, together with the request for which it is configured.
 *
 * Most of the cost of a small request is libcurl's parsing and formatting of text. The node, the
 * method and the headers are therefore set only if they differ from the handle's previous
 * request. The path is sent verbatim.
 */
#ifndef RAFTKV_NET_CURL_REQUEST_H
#define RAFTKV_NET_CURL_REQUEST_H

#include <curl/curl.h>
#include <stddef.h>

#include "lib/net/http/curl_setup.h"
#include "lib/net/http/http_client.h"

struct curl_request {
    CURL *easy;
    CURLU *node;     /* the URL up to its path, parsed */
    char *node_text; /* the same as text; NULL: the scheme is unknown */
    size_t node_len; /* the length of node_text; 0: libcurl parses the whole URL */
    struct curl_slist *headers;
    struct curl_slist *addresses; /* the resolved addresses of the host name */
    size_t header_count;          /* how many of `headers` the caller supplied */
    enum http_method method;
    bool sends_body;
};

void curl_request_init(struct curl_request *r, const struct curl_setup_receiver *receiver);
void curl_request_release(struct curl_request *r);
/* Returns whether the previous request went to the same node as this URL. */
bool curl_request_is_to(const struct curl_request *r, const char *url);
void curl_request_set_url(struct curl_request *r, const char *url);
/* Sets the URL, method, headers and body length from `wanted`. `body` is borrowed until the
 * request ends. If `user_agent` is NULL, no User-Agent header is sent. */
void curl_request_set(struct curl_request *r, const struct http_call *wanted, const void *body,
                      const char *user_agent);
/* Sets the addresses of a host name, in the format of CURLOPT_RESOLVE. All handles of the client
 * use them from the next request on. */
void curl_request_addresses(struct curl_request *r, const char *line);

#endif

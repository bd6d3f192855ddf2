/*
 * A handle of libcurl, and the request that it is set to.
 *
 * Most of what a small request costs is libcurl's taking apart and writing of text. So what is as
 * it was in the handle's last request is not set again: the node, the method, the headers. The path
 * goes out as it stands.
 */
#ifndef RAFTKV_NET_CURL_REQUEST_H
#define RAFTKV_NET_CURL_REQUEST_H

#include <curl/curl.h>
#include <stdbool.h>
#include <stddef.h>

#include "lib/net/curl_usual.h"
#include "lib/net/http_client.h"

struct curl_request {
    CURL *easy;
    CURLU *node;     /* what the URL says before its path … */
    char *node_text; /* … and as text; NULL: no known scheme */
    size_t node_len; /* 0: none, libcurl takes the whole URL apart */
    struct curl_slist *headers;
    struct curl_slist *addresses; /* of a name */
    size_t header_count;          /* of the caller among them */
    enum http_method method;
    bool sends_body;
};

void curl_request_init(struct curl_request *r, const struct curl_usual_receiver *receiver);
void curl_request_release(struct curl_request *r);
/* The last one went to the node of this URL. */
bool curl_request_is_to(const struct curl_request *r, const char *url);
/* Takes URL, method, headers and body_len from `wanted`. `body` is borrowed until the request is
 * over. `user_agent` NULL: none. */
void curl_request_set(struct curl_request *r, const struct http_call *wanted, const void *body,
                      const char *user_agent);
/* As CURLOPT_RESOLVE wants them. All handles of a client use them from the next request on. */
void curl_request_addresses(struct curl_request *r, const char *line);

#endif

#ifndef RAFTKV_API_HTTP_WATCH_INTERNAL_H
#define RAFTKV_API_HTTP_WATCH_INTERNAL_H

#include "lib/api_http/http_internal.h"

/* The handler of GET /watch. It is no operation_route, because its reply may be a stream. */
void serve_watch(void *api, struct http_request *r, struct slice none);

#endif

/* GET /openapi.json. The document is written by hand; tests/e2e/openapi.bats compares it with the node. */
#include "lib/api_http/http_internal.h"

static const unsigned char openapi_json[] = {
#embed "openapi.json"
};

void serve_openapi(void *self, struct http_request *r, struct slice)
{
    const struct http_api *api = self;
    struct buf body;
    if (!query_none(api->site, r))
        return;
    buf_init(&body, sizeof(openapi_json));
    buf_append(&body, openapi_json, sizeof(openapi_json));
    reply_send(api->site, r,
               &(struct reply){.status = 200, .content_type = "application/json", .body = &body});
}

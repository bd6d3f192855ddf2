/* GET /openapi.json. The document is written by hand; tests/e2e/openapi.bats compares it with the node. */
#include <string.h>

#include "lib/api_http/http_internal.h"
#include "lib/base/embed.h"

EMBED(openapi_json, "lib/api_http/openapi.json");

void serve_openapi(void *self, struct http_request *r, struct slice)
{
    const struct http_api *api = self;
    size_t len = strlen(openapi_json);
    struct buf body;
    if (!query_none(api->site, r))
        return;
    buf_init(&body, len);
    buf_append(&body, openapi_json, len);
    reply_send(api->site, r,
               &(struct reply){.status = 200, .content_type = "application/json", .body = &body});
}

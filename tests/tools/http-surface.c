/*
 * Prints what a node's HTTP API consists of, from the tables that the node uses:
 *
 *     route METHOD PATH
 *     error CODE STATUS     without the internal codes, which no response has
 */
#include <stdio.h>

#include "lib/api_http/http_internal.h"
#include "lib/page/page.h"

/* Both private headers have a tag of this name. */
#define operation_route server_operation_route
#include "lib/server/server_internal.h"
#undef operation_route

static void print_routes(void)
{
    static const char *const methods[] = {
        [HTTP_GET] = "GET",   [HTTP_HEAD] = "HEAD",     [HTTP_PUT] = "PUT",
        [HTTP_POST] = "POST", [HTTP_DELETE] = "DELETE", [HTTP_OTHER] = "OTHER"};
    static struct server server; /* nothing is served, so it can be empty */
    struct http_api *api = http_api_new(NULL, &server, &(struct http_api_options){0});
    struct http_routes routes;
    member_routes(NULL, &routes);
    http_api_mount(api, &routes);
    page_routes(NULL, &routes);
    http_api_mount(api, &routes);
    for (size_t i = 0; i < api->entry_count; i++)
        printf("route %s %s\n", methods[api->entries[i].route.method], api->entries[i].route.path);
    http_api_free(api);
}

/* A code is public if a client that decodes its error gets the same code. */
static void print_error(int code)
{
    struct api_error decoded = {0};
    struct buf body;
    buf_init(&body, 1024);
    api_error_encode(&(struct api_error){.code = code}, &body);
    api_error_decode(slice_of(body.data, body.len), &decoded, NULL);
    if (decoded.code == code)
        printf("error %s %d\n", err_name(code), err_http_status(code));
    buf_release(&body);
}

int main(void)
{
    print_routes();
#define PRINT_ERROR(id, name, http, exit) print_error(ERR_##id);
    ERR_TABLE(PRINT_ERROR)
    return 0;
}

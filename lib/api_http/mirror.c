/* The routes under /mirror. */
#include <string.h>

#include "lib/api_http/decode_internal.h"
#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/json/api_mirror.h"
#include "lib/net/url.h"

int complete_urls(char *list, struct buf *out, struct err *err)
{
    char url[LIMIT_URL_BYTES + 1];
    buf_init(out, MIRROR_URLS_BYTES);
    for (const char *text; (text = strsep(&list, ",")) != nullptr;) {
        if (url_complete(text, URL_PORT, url, err) != 0)
            return ERR_BAD_REQUEST;
        buf_printf(out, "%s%s", out->len > 0 ? "," : "", url);
    }
    return 0;
}

static int decode_partner(struct http_exchange *x, struct err *err)
{
    struct mirror_step *step = &x->call.request.mirror;
    char urls[MIRROR_URLS_BYTES];
    int code = api_mirror_partner_decode(x->http->body, step, urls, err);
    code = code ? code : complete_urls(urls, &x->bytes, err);
    step->urls = slice_of(x->bytes.data, x->bytes.len);
    return code;
}

static bool names_partner(enum mirror_step_kind kind)
{
    return kind == MIRROR_FOLLOW || kind == MIRROR_OFFER;
}

static int decode_change(struct http_exchange *x, struct slice, struct err *err)
{
    struct query_parameter p[] = {{.name = "timeout"}, {.name = "redirect"}};
    struct api_request *q = &x->call.request;
    q->mirror.kind = ((const struct mirror_route *)x->route)->kind;
    int code = query_parse(x->http->query, p, 2, err);
    code = code ? code : query_timeout(&p[0], &q->timeout_ms, err);
    code = code ? code : query_flag(&p[1], &q->redirect, err);
    query_release(p, 2);
    if (code != 0)
        return code;
    if (q->mirror.kind == MIRROR_SEAL && q->timeout_ms == 0)
        q->timeout_ms = API_SWITCH_TIMEOUT_DEFAULT_MS;
    if (q->mirror.kind == MIRROR_PROMOTE)
        return api_mirror_promotion_decode(x->http->body, &q->mirror.above, err);
    return names_partner(q->mirror.kind) ? decode_partner(x, err)
                                         : api_empty_request_decode(x->http->body, err);
}

static void encode_mirror(const struct http_exchange *, const struct api_response *response,
                          struct reply *reply)
{
    api_mirror_encode(response->mirror, reply->body);
    if (response->mirror->cause != CAUSE_NONE)
        reply_header(reply, CAUSE_HEADER, cause_name(response->mirror->cause));
}

static int decode_lost(struct http_exchange *x, struct slice, struct err *err)
{
    enum { L_TIMEOUT, L_LIMIT, L_CURSOR, L_COUNT };
    static const struct query_parameter names[L_COUNT] = {[L_TIMEOUT] = {.name = "timeout"},
                                                          [L_LIMIT] = {.name = "limit"},
                                                          [L_CURSOR] = {.name = "cursor"}};
    static const struct api_row_encoder events = {.page_begin = api_lost_begin,
                                                  .page_event = api_lost_event};
    struct api_request *q = &x->call.request;
    int code = keep_parameters(x, names, L_COUNT, err);
    const struct query_parameter *p = x->parameters;
    x->call.rows = &events;
    q->scan.cursor = given_bytes(&p[L_CURSOR]);
    code = code ? code : query_timeout(&p[L_TIMEOUT], &q->timeout_ms, err);
    code = code ? code : query_number(&p[L_LIMIT], LIMIT_PAGE_ITEMS, &q->scan.limit, err);
    if (code == 0 && p[L_LIMIT].seen && q->scan.limit == 0)
        return parameter_flaw(&p[L_LIMIT], "must be at least 1", err);
    return code;
}

static void encode_lost(const struct http_exchange *, const struct api_response *response,
                        struct reply *reply)
{
    reply->body = response->lost->events;
    api_lost_end(response->lost, reply->body);
}

#define CHANGE(method, path, body)                                                                 \
    {API_MIRROR_CHANGE, method, path, body, decode_change, encode_mirror}

const struct mirror_route mirror_routes[] = {
    {{API_MIRROR_STATUS, HTTP_GET, "/mirror", BODY_NONE, decode_nothing, encode_mirror},
     MIRROR_NO_STEP},
    {{API_MIRROR_LOST, HTTP_GET, "/mirror/lost", BODY_NONE, decode_lost, encode_lost},
     MIRROR_NO_STEP},
    {CHANGE(HTTP_POST, "/mirror/follow", BODY_SMALL), MIRROR_FOLLOW},
    {CHANGE(HTTP_POST, "/mirror/offer", BODY_SMALL), MIRROR_OFFER},
    {CHANGE(HTTP_POST, "/mirror/switch", BODY_SMALL), MIRROR_SEAL},
    {CHANGE(HTTP_POST, "/mirror/promote", BODY_SMALL), MIRROR_PROMOTE},
    {CHANGE(HTTP_DELETE, "/mirror", BODY_NONE), MIRROR_STOP},
};
const size_t mirror_route_count = sizeof(mirror_routes) / sizeof(mirror_routes[0]);

const struct operation_route *mirror_route_of(const struct api_request *q)
{
    enum mirror_step_kind kind = q->op == API_MIRROR_CHANGE ? q->mirror.kind : MIRROR_NO_STEP;
    const struct operation_route *route = nullptr;
    for (size_t i = 0; i < mirror_route_count && !route; i++)
        if (mirror_routes[i].route.op == q->op && mirror_routes[i].kind == kind)
            route = &mirror_routes[i].route;
    ASSERT(route);
    return route;
}

void mirror_change_encode(const struct mirror_step *step, struct buf *body)
{
    if (names_partner(step->kind))
        api_mirror_partner_encode(step, body);
    else if (step->above > 0)
        api_mirror_promotion_encode(step->above, body);
}

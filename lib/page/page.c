/*
 * The console and the table of its routes. The page is assembled from the files in this
 * directory. Its scripts form one program, which starts in main.js.
 */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/page/page_internal.h"

/* The compiler finds the folder "codemirror" in the Makefile's JAVASCRIPT_DIR. */
static const unsigned char codemirror_js[] = {
#embed "codemirror/lib/codemirror.js" suffix(, )
    0};
static const unsigned char codemirror_json[] = {
#embed "codemirror/mode/javascript/javascript.js" suffix(, )
    0};
static const unsigned char codemirror_yaml[] = {
#embed "codemirror/mode/yaml/yaml.js" suffix(, )
    0};
static const unsigned char codemirror_brackets[] = {
#embed "codemirror/addon/edit/matchbrackets.js" suffix(, )
    0};
static const unsigned char *const libraries[] = {codemirror_js, codemirror_json, codemirror_yaml,
                                                 codemirror_brackets};

static const unsigned char styles[] = {
#embed "codemirror/lib/codemirror.css" suffix(, )
#embed "../base/page.css" suffix(, )
#embed "live.css" suffix(, )
    0};

static const unsigned char live_html[] = {
#embed "live.html" suffix(, )
    0};

static const unsigned char scripts[] = {
#embed "dom.js" suffix(, )
#embed "bytes.js" suffix(, )
#embed "api.js" suffix(, )
#embed "once.js" suffix(, )
#embed "session.js" suffix(, )
#embed "route.js" suffix(, )
#embed "story.js" suffix(, )
#embed "recording.js" suffix(, )
#embed "members.js" suffix(, )
#embed "logs.js" suffix(, )
#embed "curves.js" suffix(, )
#embed "status.js" suffix(, )
#embed "overview.js" suffix(, )
#embed "timings.js" suffix(, )
#embed "writers.js" suffix(, )
#embed "cluster.js" suffix(, )
#embed "faults.js" suffix(, )
#embed "browse.js" suffix(, )
#embed "field.js" suffix(, )
#embed "keys.js" suffix(, )
#embed "save.js" suffix(, )
#embed "drafts.js" suffix(, )
#embed "export.js" suffix(, )
#embed "follow.js" suffix(, )
#embed "diff.js" suffix(, )
#embed "merge.js" suffix(, )
#embed "conflict.js" suffix(, )
#embed "moment.js" suffix(, )
#embed "history.js" suffix(, )
#embed "undo.js" suffix(, )
#embed "choice.js" suffix(, )
#embed "past.js" suffix(, )
#embed "lookup.js" suffix(, )
#embed "leases.js" suffix(, )
#embed "users.js" suffix(, )
#embed "mirror.js" suffix(, )
#embed "shards.js" suffix(, )
#embed "main.js" suffix(, )
    0};

/* The Content-Security-Policy. Whatever a key contains, the browser runs only our scripts, never
 * parses a string as markup, and connects only to this node. Other pages may not frame this one,
 * which would let them trick a user into pressing its buttons. */
#define POLICY                                                                                     \
    "default-src 'none'; script-src 'nonce-%s'; style-src 'nonce-%s'; connect-src 'self'; "        \
    "img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "                 \
    "require-trusted-types-for 'script'"

/* Tells the script whether to ask for a login, so that it need not find out through a refusal. */
static const char *auth_state(const struct live_page *page, const struct http_request *r)
{
    if (!server_auth_enabled(page->server))
        return "disabled";
    return r->caller->credentials.proof == API_NO_PROOF ? "anonymous" : "credentials";
}

static void serve_page(void *self, struct http_request *r, struct slice)
{
    const struct live_page *page = self;
    char nonce[HEX128_BYTES], policy[sizeof(POLICY) + 2 * sizeof(nonce)];
    struct buf body;
    struct reply reply = {.status = 200,
                          .content_type = "text/html; charset=utf-8",
                          .body = &body,
                          .extra = {{"Content-Security-Policy", policy}},
                          .extra_count = 1};
    hex128((struct digest){random_id(), random_id()}, nonce);
    snprintf(policy, sizeof(policy), POLICY, nonce, nonce);
    buf_init(&body, API_REPORT_BYTES);
    buf_printf(&body,
               "<!DOCTYPE html>\n<html lang=\"en\" data-value-limit=\"%" PRIu64
               "\" data-auth=\"%s\">\n"
               "<meta charset=\"utf-8\">\n<style nonce=\"%s\">\n%s</style>\n%s",
               server_value_bytes_max(page->server), auth_state(page, r), nonce, styles, live_html);
    for (size_t i = 0; i < sizeof(libraries) / sizeof(libraries[0]); i++)
        buf_printf(&body, "<script nonce=\"%s\">\n%s</script>\n", nonce, libraries[i]);
    buf_printf(&body, "<script nonce=\"%s\">\n'use strict';\n", nonce);
    buf_append(&body, scripts, sizeof(scripts) - 1);
    buf_append_str(&body, "</script>\n</html>\n");
    reply_send(page->site, r, &reply);
}

enum {
    OBSERVE = API_BEFORE_CLUSTER | API_WHILE_PAUSED,
    RELAY = API_WHILE_PAUSED | API_NEEDS_FAULTS,
};

static const struct http_route routes[] = {
    {HTTP_GET, "/", BODY_NONE, OBSERVE, serve_page, ROUTE_OPEN},
    {HTTP_GET, "/debug/raft", BODY_NONE, OBSERVE, serve_debug_raft, ROUTE_ADMIN},
    {HTTP_GET, "/debug/log", BODY_NONE, OBSERVE, serve_debug_log, ROUTE_ADMIN},
    {HTTP_GET, "/debug/trace", BODY_NONE, OBSERVE, serve_debug_trace, ROUTE_ADMIN},
    {HTTP_GET, "/debug/cluster", BODY_NONE, OBSERVE, serve_survey_raft, ROUTE_ADMIN},
    {HTTP_GET, "/debug/cluster/trace", BODY_NONE, OBSERVE, serve_survey_trace, ROUTE_ADMIN},
    {HTTP_GET, "/debug/shards/{id}/shards", BODY_NONE, API_WHILE_PAUSED, serve_survey_shard,
     ROUTE_ADMIN},
    {HTTP_GET, "/debug/shards/{id}/debug/cluster", BODY_NONE, API_WHILE_PAUSED, serve_survey_shard,
     ROUTE_ADMIN},
    {HTTP_GET, "/debug/shards/{id}/watch", BODY_NONE, API_READS, serve_survey_watch, ROUTE_USER},
    {HTTP_GET, "/debug/members/{id}/kv", BODY_NONE, RELAY, serve_survey_relay, ROUTE_ADMIN},
    {HTTP_PUT, "/debug/members/{id}/debug/kv", BODY_VALUE, RELAY | API_WRITES, serve_survey_relay,
     ROUTE_ADMIN},
    {HTTP_DELETE, "/debug/members/{id}/debug/kv", BODY_NONE, RELAY | API_WRITES, serve_survey_relay,
     ROUTE_ADMIN},
    {HTTP_POST, "/debug/members/{id}/batch", BODY_BATCH, RELAY | API_WRITES, serve_survey_relay,
     ROUTE_ADMIN},
    {HTTP_POST, "/debug/members/{id}/faults", BODY_SMALL, RELAY | API_WRITES, serve_survey_relay,
     ROUTE_ADMIN},
    {HTTP_DELETE, "/debug/members/{id}/faults", BODY_NONE, RELAY | API_WRITES, serve_survey_relay,
     ROUTE_ADMIN},
};

void page_routes(struct live_page *page, struct http_routes *out)
{
    *out = (struct http_routes){
        .table = routes, .count = sizeof(routes) / sizeof(routes[0]), .self = page};
}

struct live_page *page_new(struct loop *loop, struct member *member, struct server *server)
{
    struct live_page *page = mem_alloc(sizeof(*page));
    *page = (struct live_page){
        .loop = loop, .member = member, .server = server, .site = member_site(member)};
    return page;
}

void page_free(struct live_page *page)
{
    mem_free(page);
}

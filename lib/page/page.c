/*
 * The console and the table of its routes. The page is assembled from the files in this
 * directory. Its scripts form one program, which starts in main.js.
 */
#include <stdio.h>

#include "lib/base/embed.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/page/page_internal.h"

/* These paths are relative to the Makefile's JAVASCRIPT_DIR. */
EMBED(codemirror_css, "codemirror/lib/codemirror.css");
EMBED(codemirror_js, "codemirror/lib/codemirror.js");
EMBED(codemirror_json, "codemirror/mode/javascript/javascript.js");
EMBED(codemirror_yaml, "codemirror/mode/yaml/yaml.js");
EMBED(codemirror_brackets, "codemirror/addon/edit/matchbrackets.js");

EMBED(common_css, "lib/base/page.css");
EMBED(live_css, "lib/page/live.css");
EMBED(live_html, "lib/page/live.html");
EMBED(dom_js, "lib/page/dom.js");
EMBED(bytes_js, "lib/page/bytes.js");
EMBED(api_js, "lib/page/api.js");
EMBED(session_js, "lib/page/session.js");
EMBED(route_js, "lib/page/route.js");
EMBED(story_js, "lib/page/story.js");
EMBED(recording_js, "lib/page/recording.js");
EMBED(members_js, "lib/page/members.js");
EMBED(logs_js, "lib/page/logs.js");
EMBED(curves_js, "lib/page/curves.js");
EMBED(status_js, "lib/page/status.js");
EMBED(overview_js, "lib/page/overview.js");
EMBED(timings_js, "lib/page/timings.js");
EMBED(writers_js, "lib/page/writers.js");
EMBED(cluster_js, "lib/page/cluster.js");
EMBED(faults_js, "lib/page/faults.js");
EMBED(browse_js, "lib/page/browse.js");
EMBED(field_js, "lib/page/field.js");
EMBED(keys_js, "lib/page/keys.js");
EMBED(drafts_js, "lib/page/drafts.js");
EMBED(export_js, "lib/page/export.js");
EMBED(follow_js, "lib/page/follow.js");
EMBED(diff_js, "lib/page/diff.js");
EMBED(conflict_js, "lib/page/conflict.js");
EMBED(moment_js, "lib/page/moment.js");
EMBED(history_js, "lib/page/history.js");
EMBED(undo_js, "lib/page/undo.js");
EMBED(lookup_js, "lib/page/lookup.js");
EMBED(leases_js, "lib/page/leases.js");
EMBED(users_js, "lib/page/users.js");
EMBED(mirror_js, "lib/page/mirror.js");
EMBED(shards_js, "lib/page/shards.js");
EMBED(main_js, "lib/page/main.js");

static const char *const scripts[] = {
    dom_js,     bytes_js,  api_js,      session_js, route_js,    story_js,   recording_js,
    members_js, logs_js,   curves_js,   status_js,  overview_js, timings_js, writers_js,
    cluster_js, faults_js, browse_js,   field_js,   keys_js,     drafts_js,  export_js,
    follow_js,  diff_js,   conflict_js, moment_js,  history_js,  undo_js,    lookup_js,
    leases_js,  users_js,  mirror_js,   shards_js,  main_js};

static const char *const libraries[] = {codemirror_js, codemirror_json, codemirror_yaml,
                                        codemirror_brackets};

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
               "<!DOCTYPE html>\n<html lang=\"en\" data-auth=\"%s\">\n<meta charset=\"utf-8\">\n"
               "<style nonce=\"%s\">\n%s%s%s</style>\n%s",
               auth_state(page, r), nonce, codemirror_css, common_css, live_css, live_html);
    for (size_t i = 0; i < sizeof(libraries) / sizeof(libraries[0]); i++)
        buf_printf(&body, "<script nonce=\"%s\">\n%s</script>\n", nonce, libraries[i]);
    buf_printf(&body, "<script nonce=\"%s\">\n'use strict';\n", nonce);
    for (size_t i = 0; i < sizeof(scripts) / sizeof(scripts[0]); i++)
        buf_append_str(&body, scripts[i]);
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

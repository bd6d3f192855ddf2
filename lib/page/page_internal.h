/*
 * The private state of the console.
 *
 *   page.c    the routes, and the page itself
 *   debug.c   /debug: the internal state of this member
 *   survey.c  /debug/cluster, /debug/members and /debug/shards: the same for all members, and for other shards
 */
#ifndef RAFTKV_PAGE_PAGE_INTERNAL_H
#define RAFTKV_PAGE_PAGE_INTERNAL_H

#include "lib/base/json_writer.h"
#include "lib/json/api.h"
#include "lib/member/member.h"
#include "lib/net/http/http_route.h"
#include "lib/page/page.h"
#include "lib/server/server.h"

struct live_page {
    struct loop *loop;
    struct member *member;
    struct server *server;
    struct api_site *site;
    struct survey *survey; /* NULL until it is first used */
};

/* ---- debug.c ---- */
typedef void debug_view(struct json_writer *w, struct live_page *page); /* writes an object */
debug_view debug_raft, debug_trace;
void serve_debug_raft(void *page, struct http_request *r, struct slice none);
void serve_debug_log(void *page, struct http_request *r, struct slice none);
void serve_debug_trace(void *page, struct http_request *r, struct slice none);

/* ---- survey.c ---- */
void serve_survey_raft(void *page, struct http_request *r, struct slice none);
void serve_survey_trace(void *page, struct http_request *r, struct slice none);
void serve_survey_relay(void *self, struct http_request *r, struct slice member);
void serve_survey_shard(void *self, struct http_request *r, struct slice cluster);
void serve_survey_watch(void *self, struct http_request *r, struct slice cluster);

#endif

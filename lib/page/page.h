/*
 * The live page and the /debug routes behind it. They exist to show Raft at work, so unlike the
 * protocol front ends they may look into the replica. They never change it. Loop thread only.
 */
#ifndef RAFTKV_PAGE_PAGE_H
#define RAFTKV_PAGE_PAGE_H

struct http_routes;
struct live_page;
struct loop;
struct member;
struct server;

struct live_page *page_new(struct loop *loop, struct member *member, struct server *server);
void page_routes(struct live_page *page, struct http_routes *out);
/* Answers the requests that wait for other members. Precedes member_leave(). */
void page_stop(struct live_page *page);
void page_free(struct live_page *page);

#endif

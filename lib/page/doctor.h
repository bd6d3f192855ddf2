/* GET /debug/doctor. All functions run on the event loop thread. */
#ifndef RAFTKV_PAGE_DOCTOR_H
#define RAFTKV_PAGE_DOCTOR_H

struct http_routes;
struct loop;
struct member;
struct page_doctor;
struct server;

struct page_doctor *page_doctor_new(struct loop *loop, struct member *member,
                                    struct server *server);
void page_doctor_routes(struct page_doctor *p, struct http_routes *out);
/* Ends the examination that is running, and answers the requests that wait for it. */
void page_doctor_stop(struct page_doctor *p);
void page_doctor_free(struct page_doctor *p);

#endif

/*
 * /debug/doctor runs lib/doctor on a thread of its own, because its requests block. There is one
 * examination at a time, and all viewers share its report.
 *
 * The requests are marked as forwarded, so they have the rights of the viewer who began the
 * examination, and not those of this node's certificate. They read only what every monitor may read.
 */
#include "lib/page/doctor.h"

#include <stdatomic.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/doctor/doctor.h"
#include "lib/member/member.h"
#include "lib/member/states.h"
#include "lib/net/http/http_route.h"
#include "lib/net/url.h"
#include "lib/server/server.h"
#include "lib/threads/work.h"

enum {
    DOCTOR_FRESH_US = 2000000, /* how long a report is reused */
    DOCTOR_TIMEOUT_MS = 1500,  /* of each request */
    DOCTOR_POLL_US = 50000,    /* how soon an examination ends when the node stops */
    DOCTOR_WAITERS = 256,
};

/* The thread owns this while there are waiters. */
struct examination {
    struct work work;
    struct doctor_inside inside;
    struct buf endpoints, headers, report;
    struct err failure;
};

struct page_doctor {
    struct examination examination; /* must be the first field */
    struct loop *loop;
    struct member *member;
    struct server *server;
    struct api_site *site;
    struct done_queue *done; /* these two are NULL until the first request */
    struct worker *worker;
    struct loop_timer *poll;
    atomic_bool stopped;
    struct http_request *waiters[DOCTOR_WAITERS];
    size_t waiter_count;
    uint64_t fresh_until_us;
};

/* ---- on the thread ---- */

static bool is_stopped(void *self)
{
    struct page_doctor *p = self;
    return atomic_load(&p->stopped);
}

static bool examine(void *self, struct work_list *list)
{
    struct page_doctor *p = self;
    struct examination *e = &p->examination;
    struct doctor_options options = {
        .how = {.endpoints = (const char *)e->endpoints.data,
                .timeout_ms = DOCTOR_TIMEOUT_MS,
                .read_headers = slice_of(e->headers.data, e->headers.len),
                .stop = is_stopped,
                .argument = p},
        .json = true,
        .inside = &e->inside};
    struct doctor_verdict verdict;
    int code = client_new(&options.how, &options.endpoints, &e->failure);
    e->failure.code = code ? code : doctor_run(&options, &e->report, &verdict, &e->failure);
    client_free(options.endpoints);
    secret_wipe(e->headers.data, e->headers.len);
    done_post(p->done, list);
    return false;
}

/* ---- on the event loop ---- */

static void answer(struct page_doctor *p, struct http_request *r)
{
    const struct examination *e = &p->examination;
    struct buf body;
    if (is_stopped(p)) {
        reply_failure(p->site, r, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else if (e->failure.code != 0) { /* a refusal must not make every viewer log in again */
        reply_failure(p->site, r, ERR_NO_LEADER, "%s", e->failure.text);
    } else {
        buf_init(&body, DOCTOR_REPORT_BYTES + 1);
        buf_append(&body, e->report.data, e->report.len);
        reply_send(p->site, r, &(struct reply){.status = 200, .body = &body});
    }
}

static void examined(struct work *work)
{
    struct page_doctor *p = (struct page_doctor *)work;
    loop_timer_at(p->poll, UINT64_MAX);
    p->fresh_until_us = clock_now_us() + DOCTOR_FRESH_US;
    while (p->waiter_count > 0)
        answer(p, p->waiters[--p->waiter_count]);
}

/* A node that stops waits for its requests, so it must not wait for members that hang. */
static void poll_stopping(void *self)
{
    struct page_doctor *p = self;
    if (member_stopping(p->member))
        atomic_store(&p->stopped, true);
    else
        loop_timer_at(p->poll, clock_now_us() + DOCTOR_POLL_US);
}

static const char *own_url(const struct page_doctor *p)
{
    const struct member_address *self = member_has_replica(p->member)
                                            ? member_address_of(p->member, member_id(p->member))
                                            : nullptr;
    return self ? self->url : member_options(p->member)->advertise;
}

static void list_members(struct page_doctor *p)
{
    const struct replica *replica = member_replica(p->member);
    const struct membership *m = replica ? replica_membership(replica) : nullptr;
    struct examination *e = &p->examination;
    buf_append_str(&e->endpoints, own_url(p));
    for (uint32_t i = 0; m && i < m->configuration.count; i++) {
        const struct member_address *a = member_address_of(p->member, m->addresses[i].id);
        e->inside.addresses[e->inside.address_count++] = *a;
        if (a->id != member_id(p->member))
            buf_printf(&e->endpoints, ",%s", a->url);
    }
}

static void add_header(struct buf *headers, const char *name, const char *value)
{
    if (!value)
        return;
    buf_printf(headers, "%s: %s", name, value);
    buf_append_byte(headers, '\0');
}

/* Adds the headers with which the examination acts as the viewer. With users but without TLS,
 * raftkv-node accepts no forwarded request, not even its own. */
static void name_viewer(struct page_doctor *p, const struct http_request *r)
{
    struct examination *e = &p->examination;
    char id[HEX64_BYTES], user[ROUTE_USER_BYTES];
    if (e->inside.auth_enabled && !server_replaces_etcd(p->server) && !url_is_tls(own_url(p))) {
        const char *credentials = http_request_header(r, "Authorization", nullptr);
        add_header(&e->headers, "Authorization", credentials ? credentials : "None");
        return;
    }
    add_header(&e->headers, "RaftKV-Forwarded", hex64(member_id(p->member), id));
    add_header(&e->headers, "RaftKV-User", route_user(r->caller->who, user));
}

static void begin(struct page_doctor *p, const struct http_request *r)
{
    struct examination *e = &p->examination;
    buf_clear(&e->endpoints);
    buf_clear(&e->headers);
    buf_clear(&e->report);
    e->inside = (struct doctor_inside){.auth_enabled = server_auth_enabled(p->server)};
    list_members(p);
    name_viewer(p, r);
    poll_stopping(p);
    worker_post(p->worker, &e->work);
    worker_flush(p->worker);
}

static int admit(struct page_doctor *p, struct err *err)
{
    const struct member_options *o = member_options(p->member);
    const struct worker_options thread = {.name = "raftkv-doctor", .batch = examine, .self = p};
    if (member_stopping(p->member) || is_stopped(p))
        return err_set(err, ERR_SHUTTING_DOWN, "this node is shutting down");
    if (o->tls && !o->tls_members && url_is_tls(own_url(p)))
        return err_set(err, ERR_CONFLICT,
                       "this node has no --tls-ca, so it cannot connect to itself; run raftkv-ctl "
                       "doctor instead");
    if (p->waiter_count == DOCTOR_WAITERS)
        return err_set(err, ERR_OVERLOADED, "%d requests are already waiting for this answer",
                       DOCTOR_WAITERS);
    if ((!p->done && done_queue_new(p->loop, &p->done, err) != 0) ||
        (!p->worker && worker_start(&thread, &p->worker, err) != 0))
        return err->code = ERR_INTERNAL;
    return 0;
}

static void serve_doctor(void *self, struct http_request *r, struct slice)
{
    struct page_doctor *p = self;
    struct err err;
    if (!query_none(p->site, r))
        return;
    if (admit(p, &err) != 0) {
        reply_err(p->site, r, &err, OUTCOME_NONE);
    } else if (p->waiter_count == 0 && clock_now_us() < p->fresh_until_us) {
        answer(p, r);
    } else {
        p->waiters[p->waiter_count++] = r;
        if (p->waiter_count == 1)
            begin(p, r);
    }
}

/* ---- life cycle ---- */

void page_doctor_routes(struct page_doctor *p, struct http_routes *out)
{
    static const struct http_route route = {HTTP_GET,     "/debug/doctor",
                                            BODY_NONE,    API_BEFORE_CLUSTER | API_WHILE_PAUSED,
                                            serve_doctor, ROUTE_MONITOR};
    *out = (struct http_routes){.table = &route, .count = 1, .self = p};
}

struct page_doctor *page_doctor_new(struct loop *loop, struct member *member, struct server *server)
{
    struct page_doctor *p = mem_zalloc(sizeof(*p));
    struct examination *e = &p->examination;
    p->loop = loop;
    p->member = member;
    p->server = server;
    p->site = member_site(member);
    p->poll = loop_timer_new(loop, poll_stopping, p);
    e->work.done = examined;
    buf_init(&e->endpoints, (size_t)(RAFT_MEMBERS_MAX + 1) * (LIMIT_URL_BYTES + 1));
    buf_init(&e->headers, LIMIT_HTTP_HEAD_BYTES);
    buf_init(&e->report, DOCTOR_REPORT_BYTES);
    return p;
}

void page_doctor_stop(struct page_doctor *p)
{
    atomic_store(&p->stopped, true);
    worker_stop(p->worker);
    done_queue_free(p->done);
}

void page_doctor_free(struct page_doctor *p)
{
    loop_timer_free(p->poll);
    buf_release(&p->examination.endpoints);
    buf_release(&p->examination.headers);
    buf_release(&p->examination.report);
    mem_free(p);
}

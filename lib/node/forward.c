/*
 * Forwards requests to the leader over HTTP, in one hop. lib/policy/forwarder.h makes every
 * decision; this file encodes the calls, describes their results and relays the replies.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/node/node_internal.h"
#include "lib/policy/forward_window.h"
#include "lib/policy/forwarder.h"

enum {
    FORWARD_REPLY_MAX = 64 << 20,
    FORWARD_TIMING_MAX = 512,
};

_Static_assert(NODE_PENDING_WRITES / FORWARD_WINDOW_RATE < NODE_TIMEOUT_DEFAULT_MS / 1000,
               "a full queue can be forwarded within the default timeout");

struct forward {
    struct forward_item item; /* first, so that a pointer to it is a pointer to the whole */
    struct node *node;
    struct http_request *request;
    struct http_pending *call;       /* the attempt in flight */
    char name[LIMIT_NAME_BYTES + 1]; /* of the member that it was sent to */
    void (*fallback)(struct node *, struct http_request *);
    char target[];
};

struct forwards {
    struct forwarder *forwarder;
    struct loop_timer *timer;
};

/* Headers of the request that mean something to the leader, and of its reply that mean something to
 * the client. */
static const char *const there[] = {"If-Match",   "If-None-Match", "RaftKV-Client",
                                    "RaftKV-Seq", "Content-Type",  "Accept"};
static const char *const back[] = {"ETag", "RaftKV-Replayed", "Retry-After"};

/* What the leader says of its stages, and the way there and back; NULL if it says nothing. */
static const char *forwarded_timing(const struct forward *f, const struct http_result *result,
                                    struct buf *out)
{
    const char *stages = http_result_header(result, "Server-Timing");
    if (!stages || buf_append_str(out, stages) != 0)
        return NULL;
    timing_put(out, "forward", clock_now_us() - f->item.submitted_us);
    return (const char *)out->data;
}

bool request_forwarded(const struct http_request *r)
{
    return http_request_header(r, "RaftKV-Forwarded", NULL) != NULL;
}

static struct forward_view view_of(const struct node *n, uint64_t now_us)
{
    const struct member_address *leader = node_leader(n);
    struct forward_view view = {.now_us = now_us};
    if (leader) {
        view.leader = leader->id;
        view.members = raft_configuration_latest(replica_raft(n->replica))->count;
    }
    return view;
}

/* ---- answering the client ---- */

static void fail(void *self, struct forward_item *item, const struct replica_answer *answer,
                 bool timed_out)
{
    struct node *n = self;
    struct forward *f = (struct forward *)item;
    struct http_request *r = f->request;
    void (*fallback)(struct node *, struct http_request *) = f->fallback;

    n->meters.forward_failed++;
    n->meters.timeouts += timed_out;
    mem_free(f);
    if (fallback)
        fallback(n, r);
    else
        reply_answer(n, r, answer);
}

static void relay(void *self, struct forward_item *item, const struct forward_result *ended)
{
    struct node *n = self;
    struct forward *f = (struct forward *)item;
    const struct http_result *result = ended->reply;
    struct http_request *r = f->request;
    struct buf body, timing;
    struct reply reply = {.status = result->status, .body = &body};
    const char *index, *timings;
    buf_init(&body, FORWARD_REPLY_MAX);
    buf_append(&body, result->body.data, result->body.len);
    reply.content_type = http_result_header(result, "Content-Type");
    for (size_t i = 0; i < sizeof(back) / sizeof(back[0]); i++) {
        const char *value = http_result_header(result, back[i]);
        if (value)
            reply.extra[reply.extra_count++] = (struct http_header){back[i], value};
    }
    buf_init(&timing, FORWARD_TIMING_MAX);
    timings = forwarded_timing(f, result, &timing);
    if (timings)
        reply.extra[reply.extra_count++] = (struct http_header){"Server-Timing", timings};
    index = http_result_header(result, "RaftKV-Index");
    if (index)
        reply.facts.index = strtoull(index, NULL, 10);
    mem_free(f);
    reply_send(n, r, &reply);
    buf_release(&timing);
}

static bool abandoned(void *self, const struct forward_item *item)
{
    (void)self;
    return http_request_gone(((const struct forward *)item)->request);
}

/* ---- calling the leader ---- */

/* Refused before anybody read the request, by a node that has no connection left for it. Another
 * program that stands between may know less: that such a request had no effect is believed only of
 * a node's own words, or of the bare refusal that nothing but a node sends without a date. */
static bool refused_unread(const struct http_result *result)
{
    struct api_error e;
    if (result->code != 0 || (result->status != 503 && result->status != 429))
        return false;
    if (result->body.len == 0)
        return !http_result_header(result, "Date") && !http_result_header(result, "Server");
    return api_error_decode(result->body, &e, NULL) == 0 && e.code == ERR_OVERLOADED &&
           e.outcome == OUTCOME_NOT_APPLIED;
}

/* The status alone is ambiguous: 412 is a failed condition, and also a node of another cluster. */
static int reply_code(const struct http_result *result)
{
    struct api_error e;
    if (result->status == 200)
        return 0;
    return api_error_decode(result->body, &e, NULL) == 0 && e.code != 0 ? e.code : ERR_UNKNOWN;
}

static enum forward_responder responder_of(const struct forward *f,
                                           const struct http_result *result)
{
    if (result->code != 0)
        return FORWARD_NO_REPLY;
    const char *name = http_result_header(result, "RaftKV-Node");
    if (!name)
        return FORWARD_BY_FOREIGN;
    return strcmp(name, f->name) == 0 ? FORWARD_BY_EXPECTED : FORWARD_BY_OTHER_MEMBER;
}

static void call_done(void *argument, const struct http_result *result)
{
    struct forward *f = argument;
    struct node *n = f->node;
    struct forward_view view = view_of(n, clock_now_us());
    struct forward_result ended = {
        .responder = responder_of(f, result), .sent = result->sent, .reply = result};

    f->call = NULL;
    if (ended.responder != FORWARD_BY_EXPECTED)
        http_result_misdirected(result);
    if (ended.responder == FORWARD_BY_FOREIGN)
        ended.refused_unread = refused_unread(result);
    else if (ended.responder != FORWARD_NO_REPLY && f->item.in_doubt)
        ended.code = reply_code(result);
    forwarder_done(n->forwards->forwarder, &f->item, &ended, &view);
}

static void call_leader(void *self, struct forward_item *item,
                        const struct forward_attempt *attempt)
{
    struct node *n = self;
    struct forward *f = (struct forward *)item;
    const struct member_address *leader = node_address(n, attempt->leader);
    struct http_request *r = f->request;
    struct http_header headers[8];
    struct buf url;
    char id[HEX64_BYTES];
    struct http_call call = {
        .method = r->method == HTTP_HEAD ? HTTP_GET : r->method, /* the answer has its length */
        .headers = headers,
        .body = r->body.data,
        .body_len = r->body.len,
        .timeout_ms = attempt->timeout_ms,
        .reply_max = FORWARD_REPLY_MAX,
        .idempotent = attempt->transport_may_resend,
    };
    for (size_t i = 0; i < sizeof(there) / sizeof(there[0]); i++) {
        const char *value = http_request_header(r, there[i], NULL);
        if (value)
            headers[call.header_count++] = (struct http_header){there[i], value};
    }
    headers[call.header_count++] = (struct http_header){"RaftKV-Forwarded", hex64(n->id, id)};
    headers[call.header_count++] = (struct http_header){"RaftKV-Cluster", n->header_cluster};
    buf_init(&url, LIMIT_URL_BYTES + 3 * LIMIT_KEY_BYTES + LIMIT_QUERY_BYTES + 64);
    buf_printf(&url, "%s%s", leader->url, f->target);
    if (item->kind != FORWARD_QUERY)
        buf_printf(&url, "%ctimeout=%ums", strchr(f->target, '?') ? '&' : '?',
                   attempt->leader_timeout_ms);
    call.url = (const char *)url.data;
    snprintf(f->name, sizeof(f->name), "%s", leader->name);
    f->call = http_client_call(n->client, &call, call_done, f);
    buf_release(&url);
}

static bool was_sent(void *self, const struct forward_item *item)
{
    (void)self;
    return http_client_sent(((const struct forward *)item)->call);
}

static void shorten(void *self, struct forward_item *item, uint64_t until_us)
{
    (void)self;
    http_client_until(((struct forward *)item)->call, until_us);
}

void forward_request(struct node *n, struct http_request *r, const char *target,
                     uint32_t timeout_ms, bool repeatable,
                     void (*fallback)(struct node *, struct http_request *))
{
    size_t target_bytes = strlen(target) + 1;
    struct forward *f = mem_alloc(sizeof(*f) + target_bytes);
    struct forward_view view = view_of(n, clock_now_us());
    enum forward_kind write = repeatable ? FORWARD_IDEMPOTENT_WRITE : FORWARD_WRITE;
    struct forward_request request = {
        .kind = fallback ? FORWARD_QUERY : write, .bytes = r->body.len, .timeout_ms = timeout_ms};
    struct err err;

    *f = (struct forward){.node = n, .request = r, .fallback = fallback};
    memcpy(f->target, target, target_bytes);
    if (forwarder_submit(n->forwards->forwarder, &f->item, &request, &view, &err) != 0) {
        mem_free(f);
        reply_failure(n, r, err.code, "%s", err.text);
        return;
    }
    n->meters.forwarded++;
}

/* ---- life cycle ---- */

static void wake_at(void *self, uint64_t at_us)
{
    struct node *n = self;
    loop_timer_at(n->forwards->timer, at_us);
}

static void timer_fired(void *argument)
{
    struct node *n = argument;
    forwarder_expire(n->forwards->forwarder, clock_now_us());
}

void forward_turn(struct node *n, uint64_t now_us)
{
    struct forward_view view = view_of(n, now_us);
    forwarder_poll(n->forwards->forwarder, &view);
}

void forward_start(struct node *n)
{
    struct forwarder_options options = {
        .items_max = NODE_PENDING_WRITES,
        .bytes_max = NODE_PENDING_BYTES,
        .connections_max = n->options.connections_max,
    };
    struct forwarder_io io = {
        .self = n,
        .send = call_leader,
        .was_sent = was_sent,
        .shorten = shorten,
        .abandoned = abandoned,
        .wake_at = wake_at,
        .relay = relay,
        .fail = fail,
    };
    n->forwards = mem_zalloc(sizeof(*n->forwards));
    n->forwards->forwarder = forwarder_new(&options, &io);
    n->forwards->timer = loop_timer_new(n->loop, timer_fired, n);
}

void forward_stop(struct node *n)
{
    if (!n->forwards)
        return;
    forwarder_free(n->forwards->forwarder, clock_now_us());
    loop_timer_free(n->forwards->timer);
    mem_free(n->forwards);
    n->forwards = NULL;
}

bool forward_redirect(struct node *n, struct http_request *r, const struct member_address *leader)
{
    struct reply reply = {.status = 307};
    struct buf location;
    buf_init(&location, LIMIT_URL_BYTES + 3 * LIMIT_KEY_BYTES + LIMIT_QUERY_BYTES + 64);
    buf_printf(&location, "%s%.*s", leader->url, (int)r->path.len, (const char *)r->path.data);
    if (r->query.data)
        buf_printf(&location, "?%.*s", (int)r->query.len, (const char *)r->query.data);
    reply.extra[reply.extra_count++] =
        (struct http_header){"Location", (const char *)location.data};
    n->meters.redirected++;
    reply_send(n, r, &reply);
    buf_release(&location);
    return true;
}

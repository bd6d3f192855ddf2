/* One attempt of a call: its time limits, its request and its exchange. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/client/etcd_internal.h"
#include "lib/client/grpc_internal.h"
#include "lib/client/retry_internal.h"

enum {
    CONNECT_TIMEOUT_MS = 1000, /* applies only if there are other nodes to try */
    /* If there are other nodes, a silent node is abandoned after half of the remaining time,
     * provided that this half is at least SILENCE_MIN_MS. */
    SILENCE_MIN_MS = 400,
    /* The node's timeout is shorter than ours by this much, or by a fifth if that is less, so
     * that its "timeout" reply arrives in time. A node that forwards needs up to 250 ms extra. */
    REPLY_MARGIN_MS = 400,
    CHECK_EVERY_MS = 1000,        /* how often a node is checked while a request waits there */
    WAIT_MAX_MS = 10 * 60 * 1000, /* of one request */
};

bool client_is_stopped(const struct client *c)
{
    return c->stop && c->stop(c->argument);
}

uint32_t retry_left_ms(const struct retry *t)
{
    uint64_t now_us = clock_now_us();
    if (client_is_stopped(t->c) || now_us >= t->deadline_us)
        return 0;
    uint64_t ms = (t->deadline_us - now_us + 999) / 1000;
    return ms < UINT32_MAX ? (uint32_t)ms : UINT32_MAX;
}

static void add_header(struct wire_request *request, const char *name, const char *value)
{
    ASSERT(request->header_count < WIRE_HEADERS_MAX);
    int len = snprintf(request->headers[request->header_count++], WIRE_HEADER_BYTES, "%s: %s", name,
                       value);
    ASSERT(len > 0 && len < WIRE_HEADER_BYTES);
}

static void add_number(struct wire_request *request, const char *name, uint64_t value)
{
    char text[24];
    snprintf(text, sizeof(text), "%" PRIu64, value);
    add_header(request, name, text);
}

static size_t count_nodes(const struct endpoint *endpoints, size_t endpoint_count)
{
    size_t count = 0;
    for (size_t i = 0; i < endpoint_count; i++)
        count += wire_name_nodes(&endpoints[i].name);
    return count;
}

size_t client_node_count(const struct client *c)
{
    return count_nodes(c->endpoints, c->endpoint_count);
}

size_t retry_node_count(const struct retry *t)
{
    const struct owner *o = t->owner;
    return o ? count_nodes(o->endpoints, o->endpoint_count) : client_node_count(t->c);
}

struct endpoint *retry_endpoint(const struct retry *t)
{
    return t->owner ? &t->owner->endpoints[t->owner->at] : &t->c->endpoints[t->c->at];
}

/* The client's own endpoints are an alternative to any owner. */
static bool has_other_nodes(const struct retry *t)
{
    return t->owner || client_node_count(t->c) > 1;
}

uint32_t retry_wait_ms(const struct retry *t)
{
    uint64_t passed_ms = (clock_now_us() - t->start_us) / 1000;
    uint64_t ms = passed_ms < t->call->wait_ms ? t->call->wait_ms - passed_ms : 0;
    return ms < WAIT_MAX_MS ? (uint32_t)ms : WAIT_MAX_MS;
}

static void set_times(const struct retry *t, struct wire_request *request)
{
    const struct call *call = t->call;
    bool others = has_other_nodes(t) && !call->pinned;
    uint32_t left = retry_left_ms(t);
    if (left > t->c->timeout_ms) /* add_wait adds the rest */
        left = t->c->timeout_ms;
    request->timeout_ms = left > 0 ? left : 1;
    request->silence_ms = request->timeout_ms;
    request->follows_progress = t->c->follows_progress;
    /* A paused node accepts connections but never replies, so leave time to try another. */
    if (others && call->kind != CALL_CHANGE && left / 2 >= SILENCE_MIN_MS)
        request->silence_ms = left / 2 < t->silence_ms ? left / 2 : t->silence_ms;
    request->stop = t->c->stop;
    request->argument = t->c->argument;
    request->connect_timeout_ms = request->silence_ms;
    if (others && request->connect_timeout_ms > CONNECT_TIMEOUT_MS)
        request->connect_timeout_ms = CONNECT_TIMEOUT_MS;
}

/* The timeout to send to the node. It is shorter than ours, so that the node's "timeout" reply
 * arrives while we are still waiting. */
static uint32_t node_timeout_ms(const struct wire_request *request)
{
    uint32_t margin = request->silence_ms / 5;
    return request->silence_ms - (margin < REPLY_MARGIN_MS ? margin : REPLY_MARGIN_MS);
}

static void add_condition(struct wire_request *request, const struct call *call)
{
    char etag[32];
    if (call->condition == CONDITION_ABSENT)
        add_header(request, "If-None-Match", "*");
    if (call->condition != CONDITION_VERSION)
        return;
    snprintf(etag, sizeof(etag), "\"%" PRIu64 "\"", call->expected);
    add_header(request, "If-Match", etag);
}

static void note_index(const struct retry *t, const struct wire_reply *wire)
{
    if (wire->has_index && (!t->cluster[0] || strcmp(t->cluster, wire->cluster) == 0))
        (t->owner ? &t->owner->session : &t->c->session)->seen = wire->index;
}

static bool sends_since(const struct retry *t)
{
    return t->session && t->session->seq == 1 && (!t->omits_since || t->maybe_applied);
}

static void make_grpc(struct wire_request *request, struct slice message)
{
    request->method = "POST";
    request->grpc = true;
    request->body = message;
    add_header(request, "Content-Type", "application/grpc");
    add_header(request, "TE", "trailers");
}

static bool ask_path(const struct retry *t, struct wire *w, const char *path,
                     const struct wire_request *like, struct wire_reply *wire)
{
    static const char empty_message[5] = {};
    const struct client *c = t->c;
    char url[LIMIT_URL_BYTES + 64];
    bool grpc = c->protocol == CLIENT_GRPC;
    snprintf(url, sizeof(url), "%s%s", retry_endpoint(t)->url, path);
    struct wire_request request = {.method = "GET",
                                   .url = url,
                                   .send_again = true,
                                   .authorization = c->authorization,
                                   .timeout_ms = like->timeout_ms,
                                   .connect_timeout_ms = like->connect_timeout_ms,
                                   .silence_ms = like->silence_ms,
                                   .stop = c->stop,
                                   .argument = c->argument,
                                   .name = like->name};
    if (grpc)
        make_grpc(&request, slice_of(empty_message, sizeof(empty_message)));
    wire_exchange(w, &request, wire);
    if (grpc)
        grpc_told_index(wire);
    return wire->exchange.end == EXCHANGE_REPLIED;
}

/* Sends GET /livez, or GetIndex, to the current endpoint, with the times and the address of `like`. A node
 * answers it at once in any state and for any user, with its index. */
static bool ask_livez(const struct retry *t, struct wire *w, const struct wire_request *like,
                      struct wire_reply *wire)
{
    const bool grpc = t->c->protocol == CLIENT_GRPC;
    return ask_path(t, w, grpc ? "/raftkv.v1.RaftKVService/GetIndex" : "/livez", like, wire);
}

/* Returns whether a waiting request should end, because the client is stopped or the node is hung.
 * Such a request gets no bytes, whether its node is alive or hung, and sending it again could cost
 * its place in the queue. The node is therefore checked over a second connection. */
static bool waiting_ends(void *retry)
{
    struct retry *t = retry;
    struct client *c = t->c;
    struct wire_reply wire;
    if (client_is_stopped(c))
        return true;
    if (clock_now_us() - t->checked_us < (uint64_t)CHECK_EVERY_MS * 1000)
        return false;
    if (!c->side_wire)
        c->side_wire = wire_new(c->tls);
    struct wire_name name = retry_endpoint(t)->name;
    struct wire_request like = {.timeout_ms = t->silence_ms,
                                .connect_timeout_ms = t->silence_ms,
                                .silence_ms = t->silence_ms,
                                .name = &name};
    uint64_t asked_us = clock_now_us();
    bool answered = ask_livez(t, c->side_wire, &like, &wire);
    t->checked_us = clock_now_us();
    /* A node that refuses the connection is not hung: it is stopping, or has too many clients. */
    return !answered && t->checked_us - asked_us >= (uint64_t)t->silence_ms * 1000 * 9 / 10;
}

static void add_wait(struct retry *t, struct wire_request *request)
{
    uint32_t wait = retry_wait_ms(t);
    ASSERT(buf_printf(&t->url, "&wait=%" PRIu32 "ms", wait) == 0);
    request->timeout_ms += wait;
    request->silence_ms += wait;
    if (has_other_nodes(t)) {
        t->checked_us = clock_now_us();
        request->stop = waiting_ends;
        request->argument = t;
    }
}

static void fill_http(struct retry *t, struct wire_request *request)
{
    struct client *c = t->c;
    const struct call *call = t->call;
    request->method = call->method;
    request->body = call->body;
    ASSERT(buf_printf(&t->url, "%s%s", retry_endpoint(t)->url, call->target) == 0);
    if (call->pass_timeout)
        ASSERT(buf_printf(&t->url, "%ctimeout=%" PRIu32 "ms", strchr(call->target, '?') ? '&' : '?',
                          node_timeout_ms(request)) == 0);
    /* A proxy may take the whole body at once, and pass it on at 50 kB/s. */
    if (request->follows_progress)
        request->silence_ms += (uint32_t)(call->body.len / 50);
    if (call->waits)
        add_wait(t, request);
    request->stream = call->stream;
    add_header(request, "Accept",
               call->stream ? "application/x-ndjson"
               : call->raw  ? "application/octet-stream"
                            : "application/json");
    if (call->body.data)
        add_header(request, "Content-Type", call->content_type);
    if (t->cluster[0] && !call->pinned)
        add_header(request, "RaftKV-Cluster", t->cluster);
    if (t->direct)
        add_header(request, "RaftKV-Direct", "1");
    add_condition(request, call);
    if (call_is_fenced(call))
        request->long_headers = slice_of(c->fences.data, c->fences.len);
    else if (call->kind == CALL_READ)
        request->long_headers = c->read_headers;
    if (t->session) {
        add_header(request, "RaftKV-Client", t->session->id);
        add_number(request, "RaftKV-Seq", t->session->seq);
        if (sends_since(t))
            add_number(request, "RaftKV-Since", t->since);
    }
}

static void add_deadline(struct wire_request *request)
{
    char timeout[16];
    snprintf(timeout, sizeof(timeout), "%" PRIu32 "m", node_timeout_ms(request));
    add_header(request, "grpc-timeout", timeout);
}

static void fill_grpc(struct retry *t, struct wire_request *request)
{
    struct client *c = t->c;
    const struct client_session *s = t->session;
    const char *path = grpc_ask(t->call, c->consistency, s ? s->id : nullptr, s ? s->seq : 0,
                                sends_since(t) ? t->since : 0, &t->message);
    make_grpc(request, slice_of(t->message.data, t->message.len));
    ASSERT(buf_printf(&t->url, "%s%s", retry_endpoint(t)->url, path) == 0);
    add_deadline(request);
}

/* With "hasleader", a member without a leader refuses a write instead of letting it time out. */
static void fill_etcd(struct retry *t, struct wire_request *request)
{
    struct client *c = t->c;
    bool stale = t->call->kind == CALL_READ && etcd_rpc_serializable(c->consistency);
    const char *path = etcd_rpc_path(etcd_ask(t->call, stale, &t->message));
    make_grpc(request, slice_of(t->message.data, t->message.len));
    ASSERT(buf_printf(&t->url, "%s%s", retry_endpoint(t)->url, path) == 0);
    request->stream = t->call->stream;
    if (!request->stream)
        add_deadline(request);
    if (!stale)
        add_header(request, "hasleader", "true");
}

static void fill_request(struct retry *t, struct wire_request *request)
{
    struct client *c = t->c;
    memset(request, 0, sizeof(*request));
    set_times(t, request);
    request->authorization = c->authorization;
    request->name = !t->call->pinned     ? &retry_endpoint(t)->name
                    : t->c->pin.known[0] ? &t->c->pin
                                         : nullptr;
    /* If the wire resent a write, we would not learn that the first copy may have been applied. */
    request->send_again = t->call->kind == CALL_READ;
    buf_clear(&t->url);
    if (c->protocol == CLIENT_GRPC)
        fill_grpc(t, request);
    else if (c->protocol == CLIENT_ETCD)
        fill_etcd(t, request);
    else
        fill_http(t, request);
    request->url = (const char *)t->url.data;
}

/* Whether the request opens a session, and no version is known for its RaftKV-Since yet. */
static bool needs_since(const struct retry *t)
{
    return sends_since(t) && t->since == 0 && !t->maybe_applied;
}

/* The host name is resolved first, because the time allowed for each node depends on how many
 * nodes there are. */
void retry_attempt(struct retry *t, struct wire_reply *wire)
{
    struct wire *w = t->c->wire;
    struct wire_request request;
    if (credentials_would_leak(&t->c->credentials, retry_endpoint(t)->url)) {
        *wire = (struct wire_reply){.exchange = {.end = EXCHANGE_NOT_SENT,
                                                 .detail = CREDENTIALS_WITHHELD,
                                                 .tls_failed = true}};
        return;
    }
    fill_request(t, &request);
    if (request.name && request.name->ipv4 + request.name->ipv6 == 0) {
        if (!wire_look_up(w, &request, wire))
            return;
        fill_request(t, &request);
    }
    if (needs_since(t)) {
        struct wire_request like = {.name = request.name};
        set_times(t, &like);
        if (!ask_livez(t, w, &like, wire)) {
            wire->exchange.end = EXCHANGE_NOT_SENT; /* as far as the write is concerned */
            wire->sends = 0;
            return;
        }
        note_index(t, wire);
        t->since = t->session->seen;
        fill_request(t, &request);
    }
    /* With a session, the reply may be the stored result of the first attempt. */
    t->reply->sent_us = call_has_session(t->call) ? t->start_us : clock_now_us();
    wire_exchange(w, &request, wire);
    /* A reply that was forwarded may have the version of another shard. */
    if (!t->call->pinned && (t->direct || !t->c->shards))
        note_index(t, wire);
    if (t->c->protocol == CLIENT_GRPC)
        grpc_told(t->call, wire, &t->message);
    if (t->c->protocol == CLIENT_ETCD)
        etcd_told(t->call, t->c->etcd_cluster, wire, &t->message);
    if (request.grpc && wire->exchange.from_node) /* gRPC replies do not name the node */
        snprintf(wire->node, sizeof(wire->node), "%s", retry_endpoint(t)->url);
}

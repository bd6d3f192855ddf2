/*
 * libcurl on epoll; see channel_internal.h.
 *
 * libcurl asks for a socket to be watched and then unwatched for every request. This file
 * instead keeps a connection's descriptor registered for reading until it is closed, which
 * removes it from the epoll set automatically. A request therefore needs no call to epoll_ctl.
 */
#include "lib/bench/channel_internal.h"

#include <bsd/string.h>
#include <curl/curl.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/epoll.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/bench/lane_internal.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/http/curl_tls.h"
#include "lib/net/url.h"

enum {
    EVENTS = 256,          /* events per call to epoll */
    CONNECT_MS_MAX = 2000, /* connect timeout, within the request's timeout */
    HEAD_BYTES_MAX = 1 << 20,
    REPLY_BYTES_MAX = 64 << 20,
};

struct channel_call {
    struct lane_call plain; /* must be the first field */
    struct channel *channel;
    struct channel_call *next; /* list of all calls */
    CURL *easy;
    void *owner;
    channel_done *done;
    channel_bytes *bytes; /* NULL unless the call is a stream */
    struct buf body;
    struct channel_reply reply;
    enum channel_method method; /* the handle's current method */
    struct curl_slist *headers; /* headers of this request alone; NULL: the shared ones */
    CURLU *url;                 /* parsed form of `node`, the handle's current URL */
    char node[LIMIT_URL_BYTES + 1];
    char detail[CURL_ERROR_SIZE];
    unsigned sendings;
    bool first;     /* no request has been sent yet */
    bool fresh;     /* the handle is set to open a new connection */
    bool reuses;    /* the request can be sent only over an open connection; see set_http2 */
    bool misplaced; /* libcurl found none, and the request was held back */
};

struct watch {
    uint32_t events; /* events registered with epoll; 0: not registered */
    bool ours;       /* a connection's socket, opened by on_open */
    bool wanted;
};

struct channel {
    CURLM *multi;
    struct lane *lane;
    struct channel_options options;
    int epoll;
    struct watch *watches; /* indexed by descriptor */
    size_t watch_count;
    uint64_t due_us; /* libcurl's timer */
    struct channel_call *calls;
    struct curl_slist *headers[2]; /* for requests without a body, and with one */
    char cluster[HEX128_BYTES];
    unsigned pending;
    unsigned opening; /* calls that were made to open a new connection */
    bool fine_waits;  /* the kernel has epoll_pwait2 */
};

/* ---- sockets ---- */

static struct watch *watch_of(struct channel *c, int fd)
{
    size_t at = (size_t)fd;
    if (at >= c->watch_count) {
        size_t count = at + 64;
        c->watches = mem_realloc(c->watches, count * sizeof(c->watches[0]));
        memset(c->watches + c->watch_count, 0, (count - c->watch_count) * sizeof(c->watches[0]));
        c->watch_count = count;
    }
    return &c->watches[at];
}

static curl_socket_t on_open(void *channel, curlsocktype, struct curl_sockaddr *address)
{
    int fd = socket(address->family, address->socktype | SOCK_CLOEXEC | SOCK_NONBLOCK,
                    address->protocol);
    if (fd < 0)
        return CURL_SOCKET_BAD;
    *watch_of(channel, fd) = (struct watch){.ours = true};
    return fd;
}

static int on_close(void *channel, curl_socket_t fd)
{
    *watch_of(channel, fd) = (struct watch){};
    return close(fd);
}

static int set_events(struct channel *c, int fd, uint32_t events)
{
    struct watch *w = watch_of(c, fd);
    struct epoll_event e = {.events = events, .data.u64 = (uint64_t)fd};
    if (w->events == events)
        return 0;
    int op = events == 0 ? EPOLL_CTL_DEL : w->events == 0 ? EPOLL_CTL_ADD : EPOLL_CTL_MOD;
    int code = epoll_ctl(c->epoll, op, fd, &e);
    /* libcurl may have closed and reopened the descriptor without telling us. In that case the
     * other one of ADD and MOD is needed. */
    if (code != 0 && (errno == EEXIST || errno == ENOENT) && op != EPOLL_CTL_DEL)
        code = epoll_ctl(c->epoll, errno == EEXIST ? EPOLL_CTL_MOD : EPOLL_CTL_ADD, fd, &e);
    w->events = events;
    return op == EPOLL_CTL_DEL ? 0 : code;
}

static int on_want(CURL *, curl_socket_t fd, int what, void *channel, void *)
{
    struct channel *c = channel;
    struct watch *w = watch_of(c, fd);
    w->wanted = what != CURL_POLL_REMOVE;
    if (!w->wanted)
        return w->ours ? 0 : set_events(c, fd, 0);
    return set_events(c, fd, EPOLLIN | (what & CURL_POLL_OUT ? (uint32_t)EPOLLOUT : 0));
}

static int on_timeout(CURLM *, long timeout_ms, void *channel)
{
    struct channel *c = channel;
    c->due_us = timeout_ms < 0 ? UINT64_MAX : clock_now_us() + (uint64_t)timeout_ms * 1000;
    if (timeout_ms == 0)
        c->due_us = 0;
    return 0;
}

static void act_on(struct channel *c, const struct epoll_event *e)
{
    if (lane_act_on(c->lane, e->data.u64, e->events))
        return;
    int fd = (int)e->data.u64, running;
    const struct watch *w = watch_of(c, fd);
    if (!w->wanted) {
        /* An idle connection was closed or has failed. libcurl checks it before reusing it. Any
         * other descriptor may have been closed since the event, and belong to another thread. */
        if (w->ours && w->events == EPOLLIN)
            curl_tls_check_idle(fd);
        set_events(c, fd, 0);
        return;
    }
    int bits = (e->events & EPOLLIN ? CURL_CSELECT_IN : 0) |
               (e->events & EPOLLOUT ? CURL_CSELECT_OUT : 0) |
               (e->events & (EPOLLERR | EPOLLHUP) ? CURL_CSELECT_ERR : 0);
    curl_multi_socket_action(c->multi, fd, bits, &running);
}

/* ---- a request ---- */

static size_t on_body(char *data, size_t size, size_t count, void *argument)
{
    struct channel_call *call = argument;
    long status = 0;
    if (call->bytes && curl_easy_getinfo(call->easy, CURLINFO_RESPONSE_CODE, &status) == CURLE_OK &&
        status == 200) {
        call->bytes(call->owner, slice_of(data, size * count));
        return size * count;
    }
    return buf_append(&call->body, data, size * count) == 0 ? size * count : 0;
}

/* Parses the number in a header's value, which may be quoted. */
static uint64_t number_in(const char *value)
{
    while (*value == ' ' || *value == '"')
        value++;
    return strtoull(value, nullptr, 10);
}

static void take_header(struct channel_reply *r, const char *name, const char *value)
{
    const int len = (int)strcspn(value, "\r\n");
    if (strcasecmp(name, "ETag") == 0) {
        r->has_version = true;
        r->version = number_in(value);
    } else if (strcasecmp(name, "RaftKV-Node") == 0) {
        r->from_node = true;
        strlcpy(r->node, value, MIN((size_t)len + 1, sizeof(r->node)));
    } else if (strcasecmp(name, "RaftKV-Index") == 0) {
        r->has_index = true;
        r->index = number_in(value);
    } else if (strcasecmp(name, "RaftKV-Leader") == 0) {
        strlcpy(r->leader, value, MIN((size_t)len + 1, sizeof(r->leader)));
    } else if (strcasecmp(name, "grpc-status") == 0) {
        r->grpc_status = (int)(number_in(value) & INT32_MAX);
    } else if (strcasecmp(name, "grpc-message") == 0) {
        strlcpy(r->grpc_message, value, MIN((size_t)len + 1, sizeof(r->grpc_message)));
    }
}

/* libcurl's callback for one header line, which it terminates with a NUL. */
static size_t on_header(char *line, size_t size, size_t count, void *argument)
{
    struct channel_call *call = argument;
    char name[32];
    const size_t len = strcspn(line, ":");
    if (line[len] == ':' && len < sizeof(name)) {
        strlcpy(name, line, len + 1);
        take_header(&call->reply, name, line + len + 1 + strspn(line + len + 1, " "));
    }
    return size * count;
}

static int on_sending(void *argument, char *, char *, int, int)
{
    struct channel_call *call = argument;
    long opened = 0;
    if (curl_setup_drop_closed(call->easy))
        return CURL_PREREQFUNC_OK;
    if (call->reuses && call->sendings == 0)
        curl_easy_getinfo(call->easy, CURLINFO_NUM_CONNECTS, &opened);
    call->misplaced = opened > 0;
    return call->misplaced || call->sendings++ > 0 ? CURL_PREREQFUNC_ABORT : CURL_PREREQFUNC_OK;
}

static void set_constants(struct channel_call *call)
{
    CURL *e = call->easy;
    struct channel *c = call->channel;
    curl_easy_setopt(e, CURLOPT_TIMEOUT_MS, (long)c->options.timeout_ms);
    curl_easy_setopt(e, CURLOPT_CONNECTTIMEOUT_MS,
                     (long)MIN(c->options.timeout_ms, CONNECT_MS_MAX));
    curl_easy_setopt(e, CURLOPT_CURLU, call->url);
    curl_easy_setopt(e, CURLOPT_OPENSOCKETFUNCTION, on_open);
    curl_easy_setopt(e, CURLOPT_OPENSOCKETDATA, c);
    curl_easy_setopt(e, CURLOPT_CLOSESOCKETFUNCTION, on_close);
    curl_easy_setopt(e, CURLOPT_CLOSESOCKETDATA, c);
}

struct channel_call *channel_call_new(struct channel *c, void *owner)
{
    struct channel_call *call = mem_zalloc(sizeof(*call));
    call->channel = c;
    call->owner = owner;
    call->done = c->options.done;
    call->first = true;
    call->easy = curl_setup_easy(&(struct curl_setup_receiver){.self = call,
                                                               .sending = on_sending,
                                                               .header = on_header,
                                                               .body = on_body,
                                                               .detail = call->detail});
    call->url = curl_url();
    ASSERT(call->url);
    buf_init(&call->body, REPLY_BYTES_MAX);
    buf_init(&call->plain.head, HEAD_BYTES_MAX);
    call->plain.reply = &call->reply;
    call->plain.reply_body = &call->body;
    set_constants(call);
    call->next = c->calls;
    c->calls = call;
    return call;
}

struct channel_call *channel_stream_new(struct channel *c, void *owner, channel_bytes *bytes,
                                        channel_done *done)
{
    struct channel_call *call = channel_call_new(c, owner);
    call->bytes = bytes;
    call->done = done;
    curl_easy_setopt(call->easy, CURLOPT_TIMEOUT_MS, 0L);
    return call;
}

static bool has_body(enum channel_method method)
{
    return method == CHANNEL_PUT || method == CHANNEL_POST;
}

/* Returns as few headers as possible, because libcurl scans the list a dozen times per request
 * and formats it byte by byte. An entry "Name:" suppresses a header that libcurl would add. */
static struct curl_slist *usual_headers(const struct channel *c, const char *cluster, bool body,
                                        bool relayed)
{
    struct curl_slist *list = curl_setup_append(nullptr, "Accept:");
    char line[sizeof("RaftKV-Cluster: ") + HEX128_BYTES];
    if (cluster[0]) {
        snprintf(line, sizeof(line), "RaftKV-Cluster: %s", cluster);
        list = curl_setup_append(list, line);
    }
    if (!relayed && !c->options.grpc)
        list = curl_setup_append(list, "RaftKV-Direct: 1");
    if (c->options.authorization && c->options.authorization[0])
        list = curl_setup_append(list, c->options.authorization);
    if (body) {
        list = curl_setup_append(list, "Expect:");
        list = curl_setup_append(list, c->options.grpc ? "Content-Type: application/grpc"
                                                       : "Content-Type:");
    }
    if (c->options.grpc)
        list = curl_setup_append(list, "TE: trailers");
    return list;
}

static void set_node(struct channel_call *call, const char *node)
{
    if (strcmp(call->node, node) == 0)
        return;
    snprintf(call->node, sizeof(call->node), "%s", node);
    CURLUcode code = curl_url_set(call->url, CURLUPART_URL, node, 0);
    ASSERT(code == CURLUE_OK);
}

static void set_method(struct channel_call *call, enum channel_method method)
{
    if (call->method == method)
        return;
    CURL *e = call->easy;
    call->method = method;
    if (has_body(method)) {
        curl_easy_setopt(e, CURLOPT_POST, 1L); /* POST mode takes the body from memory */
        curl_easy_setopt(e, CURLOPT_CUSTOMREQUEST, method == CHANNEL_PUT ? "PUT" : nullptr);
        return;
    }
    curl_easy_setopt(e, CURLOPT_HTTPGET, 1L);
    curl_easy_setopt(e, CURLOPT_CUSTOMREQUEST, method == CHANNEL_DELETE ? "DELETE" : nullptr);
}

static struct curl_slist *choose_headers(struct channel_call *call,
                                         const struct channel_request *request)
{
    const struct channel *c = call->channel;
    const bool relayed = request->relayed || call->bytes, body = has_body(request->method);
    curl_slist_free_all(call->headers);
    call->headers = nullptr;
    if (!request->condition && !request->cluster && !relayed)
        return c->headers[body];
    call->headers =
        usual_headers(c, request->cluster ? request->cluster : c->cluster, body, relayed);
    if (request->condition)
        call->headers = curl_setup_append(call->headers, request->condition);
    return call->headers;
}

/* Makes each client's first request open a new connection, up to the connection limit. Otherwise
 * libcurl would reuse any idle connection, and clients that are waiting for this thread rather
 * than for the node would share only a few. */
static bool wants_fresh(struct channel_call *call)
{
    struct channel *c = call->channel;
    const bool fresh = call->first && c->opening < c->options.connections;
    call->first = false;
    c->opening += fresh;
    return fresh;
}

static void set_fresh(struct channel_call *call)
{
    const bool fresh = wants_fresh(call);
    if (fresh != call->fresh)
        curl_easy_setopt(call->easy, CURLOPT_FRESH_CONNECT, fresh ? 1L : 0L);
    call->fresh = fresh;
}

/* libcurl before 8.0 cannot reuse a connection for a request that asks for HTTP/2 by prior knowledge
 * (https://github.com/curl/curl/issues/10634). Only a request that opens its connection asks for that.
 * If any other finds no open connection, it would be sent as HTTP/1.1, so it begins again as a fresh one. */
static void set_http2(struct channel_call *call)
{
    call->reuses = !call->fresh && !url_is_tls(call->node);
    if (url_is_tls(call->node)) {
        curl_setup_http2(call->easy, call->node);
        return;
    }
    curl_easy_setopt(call->easy, CURLOPT_FRESH_CONNECT, call->fresh ? 1L : 0L);
    curl_easy_setopt(call->easy, CURLOPT_HTTP_VERSION,
                     call->fresh ? (long)CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE
                                 : (long)CURL_HTTP_VERSION_2_0);
}

static void begin_again(struct channel_call *call)
{
    struct channel *c = call->channel;
    curl_multi_remove_handle(c->multi, call->easy);
    call->misplaced = false;
    call->fresh = true;
    set_http2(call);
    CURLMcode code = curl_multi_add_handle(c->multi, call->easy);
    ASSERT(code == CURLM_OK);
    c->due_us = 0;
}

static void append_all(struct buf *out, const char *const *texts)
{
    for (; *texts; texts++)
        buf_append_str(out, *texts);
}

static void send_plain(struct channel_call *call, const struct channel_request *request)
{
    static const char *const methods[] = {[CHANNEL_GET] = "GET ",
                                          [CHANNEL_PUT] = "PUT ",
                                          [CHANNEL_DELETE] = "DELETE ",
                                          [CHANNEL_POST] = "POST "};
    struct buf *head = &call->plain.head;
    const struct curl_slist *headers = choose_headers(call, request);
    buf_clear(head);
    append_all(head,
               (const char *[]){methods[request->method], request->target, " HTTP/1.1\r\nHost: ",
                                call->node + url_scheme_bytes(call->node), "\r\n", nullptr});
    for (; headers; headers = headers->next)
        if (strchr(headers->data, ':')[1])
            append_all(head, (const char *[]){headers->data, "\r\n", nullptr});
    if (has_body(request->method))
        buf_printf(head, "Content-Length: %zu\r\n", request->body.len);
    buf_append_str(head, "\r\n");
    call->plain.node = call->node;
    call->plain.body = has_body(request->method) ? request->body : (struct slice){};
    call->plain.fresh = wants_fresh(call);
    lane_send(call->channel->lane, &call->plain);
}

static void send_by_curl(struct channel_call *call, const struct channel_request *request)
{
    struct channel *c = call->channel;
    CURL *e = call->easy;
    set_fresh(call);
    if (c->options.grpc)
        set_http2(call);
    set_method(call, request->method);
    curl_easy_setopt(e, CURLOPT_HTTPHEADER, choose_headers(call, request));
    if (has_body(request->method)) {
        curl_easy_setopt(e, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.len);
        curl_easy_setopt(e, CURLOPT_POSTFIELDS,
                         request->body.len ? request->body.data : (const uint8_t *)"");
    }
    curl_easy_setopt(e, CURLOPT_REQUEST_TARGET, request->target);
    call->sendings = 0;
    CURLMcode code = curl_multi_add_handle(c->multi, e);
    ASSERT(code == CURLM_OK);
    c->due_us = 0;
}

void channel_send(struct channel_call *call, const struct channel_request *request)
{
    struct channel *c = call->channel;
    set_node(call, request->node);
    buf_clear(&call->body);
    call->reply = (struct channel_reply){.grpc_status = -1};
    c->pending += !call->bytes;
    if (c->options.grpc || call->bytes || !lane_reaches(c->lane, call->node))
        send_by_curl(call, request);
    else
        send_plain(call, request);
}

/* ---- replies ---- */

static void finish(struct channel_call *call)
{
    call->reply.body = slice_of(call->body.data, call->body.len);
    call->channel->pending -= !call->bytes;
    call->done(call->owner, &call->reply);
}

static void finish_plain(struct channel_call *call)
{
    const struct reply_reader *r = &call->plain.reader;
    for (size_t i = 0; r->status != 0 && i < r->head.header_count; i++)
        take_header(&call->reply, r->headers[i].name, r->headers[i].value);
    finish(call);
}

static void finish_by_curl(struct channel_call *call, CURLcode code)
{
    struct channel *c = call->channel;
    struct channel_reply *r = &call->reply;
    long status = 0;
    enum tls_failure tls = curl_tls_explain(call->easy, code, call->detail);
    r->tls_failure = tls == TLS_FAILURE_NONE ? nullptr : call->detail;
    r->sent = call->sendings > 0 && tls != TLS_FAILURE_REFUSED;
    if (code == CURLE_OK) {
        curl_easy_getinfo(call->easy, CURLINFO_RESPONSE_CODE, &status);
        r->status = (int)status;
    } else if (!r->sent) {
        r->code = ERR_UNREACHABLE;
    } else {
        r->code = code == CURLE_OPERATION_TIMEDOUT ? ERR_TIMEOUT : ERR_UNKNOWN;
    }
    curl_multi_remove_handle(c->multi, call->easy);
    finish(call);
}

static void hand_out(struct channel *c)
{
    int left;
    CURLMsg *m;
    /* A call that fails at once and is sent again must not keep the others waiting. */
    struct lane_call *plain;
    for (unsigned n = c->pending; n > 0 && (plain = lane_take(c->lane)); n--)
        finish_plain((struct channel_call *)plain);
    while ((m = curl_multi_info_read(c->multi, &left))) {
        if (m->msg != CURLMSG_DONE)
            continue;
        char *self;
        curl_easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, &self);
        struct channel_call *call = (void *)self;
        if (call->misplaced)
            begin_again(call);
        else
            finish_by_curl(call, m->data.result);
    }
}

/* ---- waiting ---- */

static int wait_events(struct channel *c, struct epoll_event *events, uint64_t until_us)
{
    uint64_t now = clock_now_us();
    until_us = MIN(until_us, MIN(c->due_us, lane_due_us(c->lane)));
    uint64_t left_us = until_us > now ? until_us - now : 0;
    if (until_us == UINT64_MAX)
        left_us = 1000000;
    if (c->fine_waits) {
        struct timespec left = {(time_t)(left_us / 1000000), (long)(left_us % 1000000) * 1000};
        int count = epoll_pwait2(c->epoll, events, EVENTS, &left, nullptr);
        if (count >= 0 || errno != ENOSYS)
            return count;
        c->fine_waits = false;
    }
    return epoll_wait(c->epoll, events, EVENTS, (int)((left_us + 999) / 1000));
}

static void run_timer(struct channel *c)
{
    int running;
    if (c->due_us == UINT64_MAX || (c->due_us > 0 && c->due_us > clock_now_us()))
        return;
    c->due_us = UINT64_MAX;
    curl_multi_socket_action(c->multi, CURL_SOCKET_TIMEOUT, 0, &running);
}

void channel_iterate(struct channel *c, uint64_t until_us)
{
    struct epoll_event events[EVENTS];
    run_timer(c);
    hand_out(c);
    int count = wait_events(c, events, until_us);
    for (int i = 0; i < count; i++)
        act_on(c, &events[i]);
    run_timer(c);
    hand_out(c);
}

/* ---- life cycle ---- */

int channel_new(const struct channel_options *options, struct channel **out, struct err *err)
{
    ASSERT(options->connections > 0 && options->timeout_ms > 0);
    struct channel *c = mem_zalloc(sizeof(*c));
    c->options = *options;
    c->due_us = UINT64_MAX;
    c->fine_waits = true;
    c->epoll = epoll_create1(EPOLL_CLOEXEC);
    const struct curl_setup_pool pool = {.total_max = options->connections,
                                         .kept_max = options->connections};
    int code = c->epoll < 0 ? err_errno(err, ERR_IO, errno, "epoll")
                            : curl_setup_multi(&pool, &c->multi, err);
    if (code != 0) {
        channel_free(c);
        return code;
    }
    c->lane = lane_new(c->epoll, options->connections, options->timeout_ms,
                       MIN(options->timeout_ms, CONNECT_MS_MAX));
    if (options->cluster && options->cluster[0])
        snprintf(c->cluster, sizeof(c->cluster), "%s", options->cluster);
    c->headers[0] = usual_headers(c, c->cluster, false, false);
    c->headers[1] = usual_headers(c, c->cluster, true, false);
    curl_multi_setopt(c->multi, CURLMOPT_SOCKETFUNCTION, on_want);
    curl_multi_setopt(c->multi, CURLMOPT_SOCKETDATA, c);
    curl_multi_setopt(c->multi, CURLMOPT_TIMERFUNCTION, on_timeout);
    curl_multi_setopt(c->multi, CURLMOPT_TIMERDATA, c);
    *out = c;
    return 0;
}

void channel_set_clusters(struct channel *c, unsigned count)
{
    const long each = c->options.connections;
    lane_set_connections(c->lane, c->options.connections * count);
    curl_multi_setopt(c->multi, CURLMOPT_MAX_HOST_CONNECTIONS, each);
    curl_multi_setopt(c->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, each * count);
    curl_multi_setopt(c->multi, CURLMOPT_MAXCONNECTS, each * count);
}

void channel_free(struct channel *c)
{
    if (!c)
        return;
    for (struct channel_call *call = c->calls, *next; call; call = next) {
        next = call->next;
        curl_multi_remove_handle(c->multi, call->easy);
        curl_easy_cleanup(call->easy);
        curl_slist_free_all(call->headers);
        curl_url_cleanup(call->url);
        buf_release(&call->body);
        buf_release(&call->plain.head);
        reply_reader_release(&call->plain.reader);
        mem_free(call);
    }
    curl_multi_cleanup(c->multi);
    lane_free(c->lane);
    curl_slist_free_all(c->headers[0]);
    curl_slist_free_all(c->headers[1]);
    if (c->epoll >= 0)
        close(c->epoll);
    mem_free(c->watches);
    mem_free(c);
}

unsigned channel_pending(const struct channel *c)
{
    return c->pending;
}

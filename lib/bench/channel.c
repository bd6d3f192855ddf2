/*
 * libcurl on epoll; see channel_internal.h.
 *
 * libcurl asks for a socket to be watched and then unwatched for every request. This file
 * instead keeps a connection's descriptor registered for reading until it is closed, which
 * removes it from the epoll set automatically. A request therefore needs no call to epoll_ctl.
 */
#include "lib/bench/channel_internal.h"

#include <curl/curl.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/http/curl_tls.h"
#include "lib/net/url.h"

enum {
    EVENTS = 256,          /* events per call to epoll */
    CONNECT_MS_MAX = 2000, /* connect timeout, within the request's timeout */
    REPLY_BYTES_MAX = 64 << 20,
};

struct channel_call {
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
    struct epoll_event e = {.events = events, .data.fd = fd};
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
    int fd = e->data.fd, running;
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

static struct slice trimmed(const char *value, size_t len)
{
    while (len > 0 && *value == ' ')
        value++, len--;
    while (len > 0 && strchr("\r\n ", value[len - 1]))
        len--;
    return slice_of(value, len);
}

static void take_name(char out[LIMIT_NAME_BYTES + 1], struct slice name)
{
    if (name.len > LIMIT_NAME_BYTES)
        return;
    memcpy(out, name.data, name.len);
    out[name.len] = '\0';
}

static void take_grpc(struct channel_reply *r, const char *line, size_t len)
{
    if (len > 12 && strncasecmp(line, "grpc-status:", 12) == 0) {
        r->grpc_status = (int)(number_in(line + 12) & INT32_MAX);
    } else if (len > 13 && strncasecmp(line, "grpc-message:", 13) == 0) {
        const struct slice text = trimmed(line + 13, len - 13);
        snprintf(r->grpc_message, sizeof(r->grpc_message), "%.*s", (int)text.len,
                 (const char *)text.data);
    }
}

static size_t on_header(char *line, size_t size, size_t count, void *argument)
{
    struct channel_call *call = argument;
    size_t len = size * count; /* libcurl terminates the line with a NUL */
    if (len > 5 && strncasecmp(line, "ETag:", 5) == 0) {
        call->reply.has_version = true;
        call->reply.version = number_in(line + 5);
    } else if (len > 7 && strncasecmp(line, "RaftKV-", 7) == 0) {
        if (len > 12 && strncasecmp(line + 7, "Node:", 5) == 0) {
            call->reply.from_node = true;
            take_name(call->reply.node, trimmed(line + 12, len - 12));
        } else if (len > 13 && strncasecmp(line + 7, "Index:", 6) == 0) {
            call->reply.has_index = true;
            call->reply.index = number_in(line + 13);
        } else if (len > 14 && strncasecmp(line + 7, "Leader:", 7) == 0) {
            take_name(call->reply.leader, trimmed(line + 14, len - 14));
        }
    } else if (call->channel->options.grpc) {
        take_grpc(&call->reply, line, len);
    }
    return len;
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
    uint32_t connect_ms =
        c->options.timeout_ms < CONNECT_MS_MAX ? c->options.timeout_ms : CONNECT_MS_MAX;
    curl_easy_setopt(e, CURLOPT_TIMEOUT_MS, (long)c->options.timeout_ms);
    curl_easy_setopt(e, CURLOPT_CONNECTTIMEOUT_MS, (long)connect_ms);
    curl_easy_setopt(e, CURLOPT_HTTPHEADER, c->headers[0]);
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
    curl_easy_setopt(e, CURLOPT_HTTPHEADER, call->channel->headers[has_body(method)]);
    if (has_body(method)) {
        curl_easy_setopt(e, CURLOPT_POST, 1L); /* POST mode takes the body from memory */
        curl_easy_setopt(e, CURLOPT_CUSTOMREQUEST, method == CHANNEL_PUT ? "PUT" : nullptr);
        return;
    }
    curl_easy_setopt(e, CURLOPT_HTTPGET, 1L);
    curl_easy_setopt(e, CURLOPT_CUSTOMREQUEST, method == CHANNEL_DELETE ? "DELETE" : nullptr);
}

static void set_headers(struct channel_call *call, const struct channel_request *request)
{
    const struct channel *c = call->channel;
    bool relayed = request->relayed || call->bytes;
    bool own = request->condition || request->cluster || relayed;
    if (!own && !call->headers)
        return;
    struct curl_slist *old = call->headers;
    bool body = has_body(call->method);
    call->headers =
        own ? usual_headers(c, request->cluster ? request->cluster : c->cluster, body, relayed)
            : nullptr;
    if (request->condition)
        call->headers = curl_setup_append(call->headers, request->condition);
    curl_easy_setopt(call->easy, CURLOPT_HTTPHEADER, own ? call->headers : c->headers[body]);
    curl_slist_free_all(old);
}

/* Makes each client's first request open a new connection, up to the connection limit. Otherwise
 * libcurl would reuse any idle connection, and clients that are waiting for this thread rather
 * than for the node would share only a few. */
static void set_fresh(struct channel_call *call)
{
    struct channel *c = call->channel;
    bool fresh = call->first && c->opening < c->options.connections;
    call->first = false;
    c->opening += fresh;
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

void channel_send(struct channel_call *call, const struct channel_request *request)
{
    struct channel *c = call->channel;
    CURL *e = call->easy;
    set_fresh(call);
    set_node(call, request->node);
    if (c->options.grpc)
        set_http2(call);
    set_method(call, request->method);
    set_headers(call, request);
    if (has_body(request->method)) {
        curl_easy_setopt(e, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.len);
        curl_easy_setopt(e, CURLOPT_POSTFIELDS,
                         request->body.len ? request->body.data : (const uint8_t *)"");
    }
    curl_easy_setopt(e, CURLOPT_REQUEST_TARGET, request->target);
    buf_clear(&call->body);
    memset(&call->reply, 0, sizeof(call->reply));
    call->reply.grpc_status = -1;
    call->sendings = 0;
    CURLMcode code = curl_multi_add_handle(c->multi, e);
    ASSERT(code == CURLM_OK);
    c->pending += !call->bytes;
    c->due_us = 0;
}

/* ---- replies ---- */

static void finish(struct channel_call *call, CURLcode code)
{
    struct channel *c = call->channel;
    struct channel_reply *r = &call->reply;
    long status = 0;
    enum curl_tls_failure tls = curl_tls_explain(call->easy, code, call->detail);
    r->tls_failure = tls == CURL_TLS_NONE ? nullptr : call->detail;
    r->sent = call->sendings > 0 && tls != CURL_TLS_REFUSED;
    if (code == CURLE_OK) {
        curl_easy_getinfo(call->easy, CURLINFO_RESPONSE_CODE, &status);
        r->status = (int)status;
    } else if (!r->sent) {
        r->code = ERR_UNREACHABLE;
    } else {
        r->code = code == CURLE_OPERATION_TIMEDOUT ? ERR_TIMEOUT : ERR_UNKNOWN;
    }
    r->body = slice_of(call->body.data, call->body.len);
    curl_multi_remove_handle(c->multi, call->easy);
    c->pending -= !call->bytes;
    call->done(call->owner, r);
}

static void hand_out(struct channel *c)
{
    int left;
    CURLMsg *m;
    while ((m = curl_multi_info_read(c->multi, &left))) {
        if (m->msg != CURLMSG_DONE)
            continue;
        char *self;
        curl_easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, &self);
        struct channel_call *call = (void *)self;
        if (call->misplaced)
            begin_again(call);
        else
            finish(call, m->data.result);
    }
}

/* ---- waiting ---- */

static int wait_events(struct channel *c, struct epoll_event *events, uint64_t until_us)
{
    uint64_t now = clock_now_us();
    if (c->due_us < until_us)
        until_us = c->due_us;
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

void channel_turn(struct channel *c, uint64_t until_us)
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
        mem_free(call);
    }
    curl_multi_cleanup(c->multi);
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

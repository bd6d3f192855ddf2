/*
 * The asynchronous HTTP client; see http_client.h.
 *
 * Results are delivered in the first stage of each loop iteration. Calls that were made during
 * an iteration are started in its last stage.
 *
 * Host names are resolved by net/names.c, because libcurl would delay each call for a lookup, and
 * start a thread for each.
 */
#include "lib/net/http/http_client.h"

#include <curl/curl.h>
#include <errno.h>
#include <string.h>
#include <sys/socket.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/net/http/client_internal.h"
#include "lib/net/http/curl_tls.h"
#include "lib/net/net_internal.h"
#include "lib/net/tls/tls.h"

/* ---- time ---- */

static int on_timeout_wanted(CURLM *, long timeout_ms, void *client)
{
    struct http_client *c = client;
    uint64_t when_us = UINT64_MAX;
    if (timeout_ms > 0)
        when_us = loop_now_us(c->loop) + (uint64_t)timeout_ms * 1000;
    else if (timeout_ms == 0)
        c->kick = true; /* deferred to the last stage, because libcurl is not reentrant */
    if (c->kick)
        loop_reach(c->loop, LOOP_LAST);
    loop_timer_at(c->timer, when_us);
    return 0;
}

static void on_timer(void *client)
{
    struct http_client *c = client;
    int running;
    curl_multi_socket_action(c->multi, CURL_SOCKET_TIMEOUT, 0, &running);
    c->handing = true;
}

/* ---- one call ---- */

/* Returns the call of a handle, or NULL. libcurl's internal handles have no call. */
static struct http_pending *call_of(CURL *easy)
{
    char *call = nullptr;
    curl_easy_getinfo(easy, CURLINFO_PRIVATE, &call);
    return (struct http_pending *)(void *)call;
}

bool call_take_body(struct http_pending *call, struct slice piece)
{
    call->no_memory = call->budgeted && !budget_allows_message(call->reply.len, call->reply.len);
    call->too_large = !call->no_memory && buf_append(&call->reply, piece.data, piece.len) != 0;
    return !call->no_memory && !call->too_large;
}

static size_t on_reply_body(char *data, size_t size, size_t count, void *call)
{
    return call_take_body(call, slice_of(data, size * count)) ? size * count : 0;
}

static size_t on_reply_head(char *line, size_t size, size_t count, void *argument)
{
    struct http_pending *call = argument;
    call->has_head = size * count <= 2 && (*line == '\r' || *line == '\n');
    return size * count;
}

/* libcurl calls this before each transmission. It resends a request by itself when a reused
 * connection dies before the first byte of the reply, although the first transmission may have
 * taken effect. Only idempotent calls are allowed to be resent. */
static int on_sending(void *argument, char *, char *, int, int)
{
    struct http_pending *call = argument;
    if (curl_setup_drop_closed(call->request.easy))
        return CURL_PREREQFUNC_OK;
    if (call->sendings++ && !call->idempotent)
        return CURL_PREREQFUNC_ABORT;
    return CURL_PREREQFUNC_OK;
}

/* Sets the options that are the same for all calls, and that persist when the handle is reused. */
static void set_constants(struct http_pending *call)
{
    CURL *e = call->request.easy;
    struct http_client *c = call->client;
    curl_easy_setopt(e, CURLOPT_MAXAGE_CONN, (long)LIMIT_HTTP_CLIENT_IDLE_S);
    curl_setup_lane(e, c->options.lane);
    curl_sockets_use(c->sockets, e);
}

/* Returns an unused call whose handle was last used for the same node, if there is one. */
static struct http_pending *take_unused(struct http_client *c, const char *url)
{
    struct http_pending **at = &c->unused;
    while (*at && !curl_request_is_to(&(*at)->request, url))
        at = &(*at)->next;
    if (!*at && c->unused_count >= LIMIT_HTTP_CLIENT_UNUSED)
        at = &c->unused; /* the pool is full, so reuse any handle */
    struct http_pending *call = *at;
    if (!call)
        return nullptr;
    *at = call->next;
    c->unused_count--;
    call->too_large = call->has_head = call->nameless = call->held = call->lost = false;
    call->sendings = 0;
    if (!curl_request_is_to(&call->request, url))
        call->names_version = 0; /* libcurl keeps addresses for each port */
    call->detail[0] = '\0';
    return call;
}

static struct http_pending *call_new(struct http_client *c, const char *url)
{
    struct http_pending *call = take_unused(c, url);
    if (!call) {
        call = mem_zalloc(sizeof(*call));
        call->client = c;
        const struct curl_setup_receiver receiver = {
            .self = call,
            .sending = on_sending,
            .header = on_reply_head,
            .body = on_reply_body,
            .detail = call->detail,
        };
        curl_request_init(&call->request, &receiver);
        set_constants(call);
    }
    call->prev = nullptr;
    call->next = c->running;
    if (call->next)
        call->next->prev = call;
    c->running = call;
    c->pending++;
    return call;
}

static void call_destroy(struct http_pending *call)
{
    if (call->direct)
        direct_release(call);
    curl_request_release(&call->request);
    mem_free(call);
}

/* Removes a call from the running list, frees its buffers, and keeps its handle for reuse. */
static void call_recycle(struct http_pending *call)
{
    struct http_client *c = call->client;
    *(call->prev ? &call->prev->next : &c->running) = call->next;
    if (call->next)
        call->next->prev = call->prev;
    c->pending--;
    mem_free(call->body);
    call->body = nullptr;
    buf_release(&call->reply);
    if (c->unused_count >= LIMIT_HTTP_CLIENT_UNUSED || c->finishing) {
        call_destroy(call);
        return;
    }
    call->next = c->unused;
    c->unused = call;
    c->unused_count++;
}

void call_add_handle(struct http_pending *call)
{
    struct http_client *c = call->client;
    curl_easy_setopt(call->request.easy, CURLOPT_CONNECTTIMEOUT_MS,
                     (long)c->options.connect_timeout_ms);
    CURLMcode code = curl_multi_add_handle(c->multi, call->request.easy);
    ASSERT(code == CURLM_OK);
    c->kick = true;
    loop_reach(c->loop, LOOP_LAST);
}

void call_send(struct http_pending *call)
{
    if (call->direct) {
        direct_send(call);
        return;
    }
    curl_setup_renew(call->request.easy);
    call_add_handle(call);
}

/* ---- starting a call ---- */

struct http_pending *http_client_call(struct http_client *c, const struct http_call *wanted,
                                      http_done *done, void *argument)
{
    ASSERT(wanted->method != HTTP_OTHER && !c->finishing);
    ASSERT(wanted->timeout_ms > 0 || wanted->silence_ms > 0);
    struct http_pending *call = call_new(c, wanted->url);
    union {
        const void *in;
        void *out;
    } body = {.in = wanted->body};
    call->done = done;
    call->argument = argument;
    call->idempotent = wanted->idempotent;
    call->budgeted = wanted->budgeted;
    call->no_memory = false;
    call->body_len = wanted->body_len;
    if (wanted->body_take)
        call->body = body.out;
    else if (wanted->body_len)
        call->body = mem_dup(wanted->body, wanted->body_len);
    buf_init(&call->reply, wanted->reply_max);
    if (c->options.direct)
        direct_prepare(call, wanted);
    else
        curl_request_set(&call->request, wanted, call->body, c->user_agent);
    call->fd = -1;
    waiting_begin(call, wanted);
    return call;
}

/* ---- results ---- */

static int result_code(const struct http_pending *call, CURLcode code)
{
    if (code == CURLE_OK && call->has_head) /* libcurl reports truncated headers as success */
        return 0;
    if (call->sendings == 0)
        return ERR_UNREACHABLE;
    if (call->no_memory)
        return ERR_OVERLOADED;
    if (call->too_large)
        return ERR_TOO_LARGE;
    return code == CURLE_OPERATION_TIMEDOUT ? ERR_TIMEOUT : ERR_UNKNOWN;
}

static enum http_trouble trouble_of(const struct http_pending *call, CURLcode code)
{
    long error = 0;
    if (code == CURLE_COULDNT_RESOLVE_HOST || call->nameless)
        return HTTP_NO_NAME;
    if (code == CURLE_COULDNT_CONNECT)
        curl_easy_getinfo(call->request.easy, CURLINFO_OS_ERRNO, &error);
    switch (error) {
    case ECONNREFUSED: return HTTP_CLOSED;
    case EHOSTUNREACH:
    case ENETUNREACH: return HTTP_NO_ROUTE;
    default: return HTTP_SILENT;
    }
}

void call_finish(struct http_pending *call, CURLcode code)
{
    struct http_client *c = call->client;
    long status = 0;
    enum tls_failure tls = curl_tls_explain(call->request.easy, code, call->detail);
    if (tls != TLS_FAILURE_NONE)
        tls_rename_options(curl_setup_tls_of(nullptr), call->detail, sizeof(call->detail));
    if (tls == TLS_FAILURE_REFUSED && call->sendings == 1)
        call->sendings = 0;
    const char *detail = call->detail[0] ? call->detail : curl_easy_strerror(code);
    if (call->sendings > 1 && !call->idempotent)
        detail = "the connection was closed before the reply";
    else if (call->no_memory)
        detail = "this node's memory limit leaves no room for the reply";
    else if (call->too_large)
        detail = "the reply is too large";
    else if (code == CURLE_OK)
        detail = "the connection was closed in the middle of the reply's headers";
    else if (c->finishing)
        detail = "the request was cancelled";
    struct http_result result = {
        .code = result_code(call, code),
        .sent = call->sendings > 0,
        .resent = call->sendings > 1,
        .body = slice_of(call->reply.data, call->reply.len),
        .detail = detail,
        .opaque = call,
    };
    if (result.code == 0) {
        curl_easy_getinfo(call->request.easy, CURLINFO_RESPONSE_CODE, &status);
        result.status = call->direct ? direct_status(call) : (int)status;
        result.detail = "";
    } else {
        result.trouble = tls == TLS_FAILURE_NONE ? trouble_of(call, code) : HTTP_TLS;
    }
    call->failed = result.code != 0;
    c->traffic.sent += call->sendings * call->body_len;
    c->traffic.received += call->reply.len;
    if (call->held)
        c->held--; /* happens only in http_client_free */
    if (call->nameless)
        c->nameless--;
    call->done(call->argument, &result); /* the handle is still attached to its connection */
    if (call->failed && !c->finishing)
        waiting_look_up(call);
    if (call->direct)
        direct_finish(call);
    else
        curl_multi_remove_handle(c->multi, call->request.easy);
    call_recycle(call);
}

void call_ended(struct http_pending *call, CURLcode code)
{
    call->outcome = code;
    STAILQ_INSERT_TAIL(&call->client->ended, call, ended_link);
    call->client->handing = true;
}

const char *http_result_header(const struct http_result *r, const char *name)
{
    const struct http_pending *call = r->opaque;
    struct curl_header *header;
    if (call->direct)
        return direct_header(call, name);
    if (curl_easy_header(call->request.easy, name, 0, CURLH_HEADER, -1, &header) != CURLHE_OK)
        return nullptr;
    return header->value;
}

void http_result_misdirected(const struct http_result *r)
{
    curl_socket_t fd = CURL_SOCKET_BAD;
    struct http_pending *call = r->opaque;
    if (r->code != 0)
        return;
    /* libcurl checks that a connection is alive before reusing it, so shutting it down is
     * enough. */
    if (curl_easy_getinfo(call->request.easy, CURLINFO_ACTIVESOCKET, &fd) == CURLE_OK &&
        fd != CURL_SOCKET_BAD)
        shutdown(fd, SHUT_RDWR);
    call->failed = true;
}

/* Delivers results, in the first stage of a loop iteration. */
static void hand_out(void *client)
{
    struct http_client *c = client;
    int left;
    CURLMsg *m;
    if (!c->handing)
        return;
    c->handing = false;
    waiting_poll(c);
    while ((m = curl_multi_info_read(c->multi, &left))) {
        if (m->msg != CURLMSG_DONE)
            continue;
        struct http_pending *call = call_of(m->easy_handle);
        CURLcode code = m->data.result;
        if (!call->direct || code != CURLE_OK || (code = direct_connected(call)) != CURLE_OK)
            call_finish(call, code);
    }
    for (struct http_pending *call; (call = STAILQ_FIRST(&c->ended)) != nullptr;) {
        STAILQ_REMOVE_HEAD(&c->ended, ended_link);
        call_finish(call, call->outcome);
    }
    waiting_overdue(c);
}

/* Starts the new calls, in the last stage of a loop iteration. */
static void start_added(void *client)
{
    struct http_client *c = client;
    int running;
    if (!c->kick)
        return;
    c->kick = false;
    curl_multi_socket_action(c->multi, CURL_SOCKET_TIMEOUT, 0, &running);
    c->handing = true;
    /* Some calls may have ended, or have connected, at once. */
    if ((unsigned)running + c->held + c->nameless < c->pending)
        loop_again(c->loop);
}

/* ---- callbacks from curl_sockets.c ---- */

static void moved(void *client)
{
    struct http_client *c = client;
    c->handing = true;
}

static void watched(CURL *easy, int fd)
{
    struct http_pending *call = call_of(easy);
    if (call)
        call->fd = fd;
}

static void unwatched(void *client, CURL *easy)
{
    struct http_client *c = client;
    struct http_pending *call = call_of(easy);
    if (call)
        http_client_until(call, loop_now_us(c->loop));
}

/* ---- life cycle ---- */

int http_client_new(struct loop *l, const struct http_client_options *options,
                    struct http_client **out, struct err *err)
{
    ASSERT(options->connections_per_host > 0 && options->connect_timeout_ms > 0);
    const struct curl_setup_pool pool = {.per_host_max =
                                             options->direct ? 0 : options->connections_per_host,
                                         .kept_max = LIMIT_HTTP_CLIENT_KEPT};
    CURLM *multi;
    int code = curl_setup_multi(&pool, &multi, err);
    if (code != 0)
        return code;
    struct http_client *c = mem_zalloc(sizeof(*c));
    c->loop = l;
    c->options = *options;
    c->multi = multi;
    STAILQ_INIT(&c->ended);
    c->timer = loop_timer_new(l, on_timer, c);
    waiting_init(c);
    c->sockets = curl_sockets_new(
        l, c->multi,
        &(struct curl_sockets_events){
            .self = c, .moved = moved, .watched = watched, .unwatched = unwatched});
    curl_multi_setopt(c->multi, CURLMOPT_TIMERFUNCTION, on_timeout_wanted);
    curl_multi_setopt(c->multi, CURLMOPT_TIMERDATA, c);
    loop_hook_add(l, LOOP_FIRST, hand_out, c);
    loop_hook_add(l, LOOP_LAST, start_added, c);
    *out = c;
    return 0;
}

void http_client_free(struct http_client *c)
{
    if (!c)
        return;
    c->finishing = true;
    while (c->running)
        call_finish(c->running, CURLE_ABORTED_BY_CALLBACK);
    loop_hook_remove(c->loop, LOOP_FIRST, hand_out, c);
    loop_hook_remove(c->loop, LOOP_LAST, start_added, c);
    for (struct http_pending *call = c->unused, *next; call; call = next) {
        next = call->next;
        call_destroy(call);
    }
    curl_multi_cleanup(c->multi);
    curl_sockets_free(c->sockets);
    waiting_release(c);
    loop_timer_free(c->timer);
    mem_free(c->user_agent);
    mem_free(c);
}

void http_client_connect_timeout(struct http_client *c, unsigned timeout_ms)
{
    c->options.connect_timeout_ms = timeout_ms;
}

void http_client_user_agent(struct http_client *c, const char *text)
{
    mem_free(c->user_agent);
    c->user_agent = mem_strdup(text);
}

struct http_traffic http_client_traffic(const struct http_client *c)
{
    return c->traffic;
}

unsigned http_client_pending(const struct http_client *c)
{
    return c->pending;
}

/*
 * The life of an HTTP request, from its headers to its reply.
 *
 * libmicrohttpd calls request_step after the headers, once for each piece of the body, and at
 * the end of the request. It accepts a reply in the first call, after which it closes the
 * connection, and in the last call or later. It accepts none while a body is arriving. If the
 * reply's headers do not fit into the connection's memory pool beside those of the request, it
 * drops the reply and the connection. A request that is refused before its end is therefore
 * answered directly on the socket, and libmicrohttpd is told to close the connection.
 *
 * Until there is a reply, libmicrohttpd calls request_step again each time that it runs.
 * Suspending the connection avoids that, but costs two epoll_ctl calls and a recv, because a
 * resumed connection is assumed to be readable. That is a fifth of the loop's work for a GET, so
 * a connection is suspended only when its reply takes long.
 *
 * The request target is copied before libmicrohttpd decodes it, because the result would be a C
 * string, which cannot hold a NUL.
 */
#include "lib/net/http_server.h"

#include <string.h>
#include <strings.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/net/server_internal.h"
#include "lib/net/url.h"

enum {
    LOOKS_MAX = 16, /* polls of a waiting request before its connection is suspended, at most */
    /* One poll is allowed for this many waiting requests. A few would otherwise keep the loop
     * spinning only to be polled. */
    LOOKS_FOR = 4,
    /* The space that libmicrohttpd's pool uses for each header, query argument or cookie. */
    RECORD_BYTES = 64,
};

static const char bodies_full[] = "this node is receiving too much request data; try again later";
static const char replies_full[] =
    "too many bytes of responses are waiting for clients to read them; try again later";

static struct request *request_of(struct http_request *r)
{
    return (struct request *)r; /* `pub` is its first field */
}

/* ---- replies ---- */

static void body_forget(struct request *r)
{
    r->server->body_bytes[r->member] -= r->body_counted;
    r->body_counted = 0;
}

/* Accounts for a large reply, which stays in memory until the client has read it. Over the limit
 * only a GET is refused, because a refusal would misreport a write that has been applied. */
static bool has_space_for(struct request *r, const struct http_reply *reply)
{
    struct http_server *s = r->server;
    if (reply->body_len < LIMIT_HTTP_PACE_BYTES || r->member)
        return true;
    if (r->pub.method == HTTP_GET && s->reply_bytes > 0 &&
        s->reply_bytes + reply->body_len > LIMIT_HTTP_REPLIES_BYTES)
        return false;
    r->reply_counted = reply->body_len;
    s->reply_bytes += reply->body_len;
    connection_pace(r->connection);
    return true;
}

static void request_free(struct request *r)
{
    body_forget(r);
    r->server->reply_bytes -= r->reply_counted;
    response_give_back(r->server, r->kept);
    buf_release(&r->body);
    if (r->target != r->target_small)
        mem_free(r->target);
    mem_free(r);
}

void http_request_drop_body(struct http_request *request)
{
    buf_release(&request_of(request)->body);
    request->body = (struct slice){0};
}

static void refuse(struct request *r, int status, const char *why, uint64_t limit, uint64_t actual)
{
    struct http_server *s = r->server;
    r->refusing = true;
    if (s->options.refusal)
        s->options.refusal(s->options.self, &r->pub, status, why, limit, actual);
    else
        http_reply(&r->pub, &(struct http_reply){.status = status});
    s->refused++;
}

bool http_reply(struct http_request *request, const struct http_reply *reply)
{
    struct request *r = request_of(request);
    struct http_server *s = r->server;
    struct connection *c = r->connection;
    ASSERT(r->state == REQUEST_HANDED || r->refusing);
    if (r->state == REQUEST_HANDED) {
        *(r->prev ? &r->prev->next : &s->handed) = r->next;
        if (r->next)
            r->next->prev = r->prev;
        s->pending--;
        r->state = REQUEST_ANSWERED;
    }
    if (r->direct) {
        response_send(r, reply);
        return true;
    }
    if (!c) {
        http_reply_drop(reply); /* the client has disconnected */
        request_free(r);
        return true;
    }
    if (!has_space_for(r, reply)) {
        http_reply_drop(reply);
        refuse(r, 429, replies_full, 0, 0);
        return false;
    }
    struct MHD_Connection *suspended = r->suspended ? r->mhd : NULL;
    struct buf body = r->body; /* the reply may point into it */
    buf_init(&r->body, 0);
    s->answered = true; /* no descriptor signals this, so the daemon must be run */
    r->state = REQUEST_ANSWERED;
    connection_phase(c, PHASE_REPLY);
    /* Outside the handler's callback, this call can end and free the request. */
    if (!response_queue(r, reply, reply->close || r->close || s->listen_fd < 0))
        request_refuse(r, 431, "the request headers leave no space for the response headers", 0, 0);
    buf_release(&body);
    if (suspended)
        MHD_resume_connection(suspended);
    return true;
}

/* From now on the reply bypasses libmicrohttpd, which is only told to close the connection. */
static void answer_directly(struct request *r)
{
    r->direct = true;
    r->fd = r->connection->fd;
    r->state = REQUEST_ANSWERED;
}

enum MHD_Result request_refuse(struct request *r, int status, const char *why, uint64_t limit,
                               uint64_t actual)
{
    answer_directly(r);
    refuse(r, status, why, limit, actual);
    body_forget(r);
    buf_release(&r->body);
    connection_told(r->connection);
    return MHD_NO;
}

void request_refuse_socket(struct http_server *s, int fd, int status, const char *why)
{
    struct request r;
    memset(&r, 0, offsetof(struct request, target_small));
    r.header_count = 0;
    r.server = s;
    r.direct = true;
    r.fd = fd;
    r.pub.method = HTTP_OTHER;
    r.pub.path = slice_str("");
    refuse(&r, status, why, 0, 0);
}

void request_refuse_handed(struct http_server *s, int status, const char *why)
{
    while (s->handed) {
        s->handed->close = true;
        refuse(s->handed, status, why, 0, 0);
    }
}

/* ---- the request line and headers ---- */

struct head {
    struct request *request;
    unsigned hosts, lengths, encodings;
    const char *length, *encoding;
    size_t pool; /* the space used in libmicrohttpd's pool, in addition to the text */
    bool malformed, too_many;
};

static bool token(const char *name, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (name[i] <= ' ' || name[i] == 0x7f || name[i] == '"' || name[i] == '(' || name[i] == ')')
            return false;
    return len > 0;
}

/* Returns whether the value directly follows its name in memory, which is not so for a folded
 * header. libmicrohttpd 0.9.75 appends the continuation line to the header's name, so a
 * condition could be lost. Folded headers are therefore refused (RFC 9112 §5.2). */
static bool is_behind(const char *value, const char *name, size_t name_len)
{
    const char *at = name + name_len + 1;
    while (at < value && (*at == ' ' || *at == '\t'))
        at++;
    return at == value;
}

/* Trailing white space is not part of a value (RFC 9110 §5.5). It can be removed in place,
 * because the value is in the connection's pool, where libmicrohttpd has itself terminated it
 * with a NUL. */
static const char *without_blanks(const char *value, size_t len)
{
    union {
        const char *in;
        char *out;
    } text = {.in = value};
    while (len > 0 && (value[len - 1] == ' ' || value[len - 1] == '\t'))
        text.out[--len] = '\0';
    return value;
}

static enum MHD_Result on_header(void *argument, enum MHD_ValueKind kind, const char *name,
                                 size_t name_len, const char *value, size_t value_len)
{
    struct head *h = argument;
    struct request *r = h->request;
    h->pool += RECORD_BYTES;
    if (kind != MHD_HEADER_KIND)
        return MHD_YES;
    /* Refuse forms such as "Host : x", which another server may interpret differently (RFC 9112
     * §5.1). */
    if (!token(name, name_len) || (value && !is_behind(value, name, name_len)))
        h->malformed = true;
    else if (value)
        value = without_blanks(value, value_len);
    if (r->header_count == LIMIT_HTTP_HEADERS) {
        h->too_many = true;
        return MHD_NO;
    }
    r->headers[r->header_count++] = (struct http_header){name, value ? value : ""};
    if (name_len == 4 && strcasecmp(name, "Host") == 0) {
        h->hosts++;
    } else if (name_len == 14 && strcasecmp(name, "Content-Length") == 0) {
        h->lengths++;
        h->length = value;
    } else if (name_len == 17 && strcasecmp(name, "Transfer-Encoding") == 0) {
        h->encodings++;
        h->encoding = value;
    } else if (name_len == 6 && strcasecmp(name, "Cookie") == 0) {
        h->pool += value_len + RECORD_BYTES; /* libmicrohttpd copies it */
    }
    return MHD_YES;
}

static enum http_method method_of(const char *name)
{
    static const struct {
        const char *name;
        enum http_method method;
    } table[] = {{"GET", HTTP_GET},
                 {"PUT", HTTP_PUT},
                 {"POST", HTTP_POST},
                 {"DELETE", HTTP_DELETE},
                 {"HEAD", HTTP_HEAD}};
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++)
        if (strcmp(table[i].name, name) == 0)
            return table[i].method;
    return HTTP_OTHER;
}

/* Returns what is wrong with the request line or the headers, or NULL. */
static const char *head_fault(const struct head *h, const char *version)
{
    const struct request *r = h->request;
    /* The version must begin one byte after the target. Otherwise the target contains a NUL. */
    if ((size_t)(version - r->raw) != r->target_len + 1)
        return "NUL byte in the request line";
    if (r->pub.path.len == 0 || r->pub.path.data[0] != '/')
        return "the request path must begin with a slash";
    for (size_t i = 0; i < r->target_len; i++)
        if ((unsigned char)r->target[i] < ' ' || r->target[i] == 0x7f)
            return "control character in the request line";
    if (h->malformed)
        return "malformed header name";
    /* The health checks of load balancers use HTTP/1.0 without a Host header. Allowing that is
     * safe against DNS rebinding, because browsers always send the header. */
    bool only_looks = strcmp(version, "HTTP/1.0") == 0 &&
                      (r->pub.method == HTTP_GET || r->pub.method == HTTP_HEAD);
    if (h->hosts != 1 && !(h->hosts == 0 && only_looks))
        return h->hosts ? "more than one Host header" : "no Host header";
    if (h->lengths > 1)
        return "more than one Content-Length header";
    if (h->encodings > 1 || (h->encodings && strcasecmp(h->encoding, "chunked") != 0))
        return "the only supported Transfer-Encoding is 'chunked'";
    if (h->encodings && h->lengths)
        return "Content-Length and Transfer-Encoding cannot be combined";
    if (h->encodings && strcmp(version, "HTTP/1.0") == 0)
        return "Transfer-Encoding is not allowed in HTTP/1.0";
    return NULL;
}

/* Returns the space that the request leaves in libmicrohttpd's pool for the headers of its
 * reply. */
static size_t space_left(const struct request *r, const struct head *h)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(r->mhd, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE);
    size_t used = h->pool + (info ? info->header_size : 0);
    return used < LIMIT_HTTP_CONNECTION_BYTES ? LIMIT_HTTP_CONNECTION_BYTES - used : 0;
}

/* Prepares to receive the body, if there is one, or refuses the request if the body is not
 * allowed. */
static enum MHD_Result look_at_body(struct request *r, const struct head *h)
{
    struct connection *c = r->connection;
    struct http_server *s = c->server;
    uint64_t length = 0;
    for (const char *d = h->length; d && *d; d++) /* libmicrohttpd has checked digits and range */
        length = length * 10 + (uint64_t)(*d - '0');
    if (length == 0 && !h->encodings)
        return MHD_YES;
    struct http_reply refusal = {.status = 0};
    if (s->options.body_max)
        r->body_max = s->options.body_max(s->options.self, &r->pub, &refusal);
    if (refusal.status) {
        s->refused++;
        answer_directly(r);
        response_send(r, &refusal);
        connection_told(c);
        return MHD_NO;
    }
    if (length > r->body_max)
        return request_refuse(r, 413, "the body is too large", r->body_max, length);
    if (s->body_bytes[r->member] + length > s->options.bodies_max)
        return request_refuse(r, 429, bodies_full, 0, 0);
    r->body_length = length;
    buf_init(&r->body, length > 0 ? (size_t)length : r->body_max);
    /* Members get more memory in advance. Appends arrive in parallel, and would otherwise all
     * outgrow their buffers in the same loop iteration. */
    size_t step =
        c->place == PLACE_MEMBER ? LIMIT_HTTP_MEMBER_STEP_BYTES : LIMIT_HTTP_BODY_STEP_BYTES;
    buf_reserve(&r->body, length < step ? (size_t)length : 0);
    connection_phase(c, PHASE_BODY);
    return MHD_YES;
}

/* Returns the length of the "http://HOST" that proxies may put before the path (RFC 9112
 * §3.2.2). It can be skipped, because the Host header has the same information. */
static size_t authority_bytes(const char *target)
{
    static const char scheme[] = URL_PREFIX;
    size_t len = sizeof(scheme) - 1;
    return strncasecmp(target, scheme, len) == 0 ? len + strcspn(target + len, "/?") : 0;
}

static enum MHD_Result on_head(struct request *r, const char *method, const char *version)
{
    struct http_server *s = r->server;
    struct head h = {.request = r};
    MHD_get_connection_values_n(r->mhd, MHD_HEADER_KIND | MHD_COOKIE_KIND | MHD_GET_ARGUMENT_KIND,
                                on_header, &h);
    const char *path = r->target + authority_bytes(r->target), *end = r->target + r->target_len;
    const char *query = memchr(path, '?', (size_t)(end - path));
    r->pub.method = method_of(method);
    r->pub.path = slice_of(path, (size_t)((query ? query : end) - path));
    if (query)
        r->pub.query = slice_of(query + 1, (size_t)(end - query) - 1);
    r->space = space_left(r, &h);
    if (h.too_many) /* the checks below could depend on headers that were not examined */
        return request_refuse(r, 431, "too many headers", 0, 0);
    const char *fault = head_fault(&h, version);
    if (fault)
        return request_refuse(r, 400, fault, 0, 0);
    if (r->space < LIMIT_HTTP_REPLY_HEAD_BYTES)
        return request_refuse(r, 431, "the request line and headers are too large", 0, 0);
    if (r->pub.method == HTTP_OTHER)
        return request_refuse(r, 405, "unknown method", 0, 0);
    r->member = s->options.member && s->options.member(s->options.self, &r->pub);
    if (!connection_admit(r->connection, r->member)) {
        /* Probes may use only half of the overflow slots, because members need those too. */
        if (!s->options.probe || s->taken[PLACE_DOOR] > LIMIT_HTTP_DOOR / 2 ||
            !s->options.probe(s->options.self, &r->pub))
            return request_refuse(r, 429, connections_full, 0, 0);
        r->close = true;
    }
    r->state = REQUEST_BODY;
    return look_at_body(r, &h);
}

/* ---- body and end ---- */

static enum MHD_Result on_body(struct request *r, const char *data, size_t *len)
{
    struct http_server *s = r->server;
    size_t n = *len;
    *len = 0; /* all of the data is consumed */
    r->body_seen += n;
    if (r->body_too_large || buf_append(&r->body, data, n) < 0) {
        /* A chunked body has exceeded the limit. Discard the rest and refuse it at its end,
         * because the client may not read a reply before then. */
        body_forget(r);
        buf_release(&r->body);
        r->body_too_large = true;
        return r->body_seen > LIMIT_HTTP_DRAIN_BYTES ? MHD_NO : MHD_YES;
    }
    r->body_counted += n;
    s->body_bytes[r->member] += n;
    if (s->body_bytes[r->member] > s->options.bodies_max)
        return request_refuse(r, 429, bodies_full, 0, 0);
    if (s->options.part && r->body_seen < r->body_length)
        s->options.part(s->options.self, &r->pub);
    return MHD_YES;
}

/* A leader's appends arrive in parallel and may complete together. Decoding all of them in one
 * loop iteration would delay clients, so large ones wait for the next iteration. Small messages
 * never wait. */
static bool waits_a_turn(const struct request *r)
{
    return r->member && r->body.len > LIMIT_HTTP_BODY_STEP_BYTES &&
           r->server->turn_bytes > LIMIT_HTTP_TURN_BYTES && !r->server->stopping;
}

static enum MHD_Result on_end(struct request *r)
{
    struct connection *c = r->connection;
    struct http_server *s = c->server;
    if (r->state != REQUEST_BODY)
        return MHD_NO; /* its reply could not be queued */
    if (waits_a_turn(r))
        return MHD_YES; /* libmicrohttpd calls again, as it does while a reply is pending */
    s->turn_bytes += r->member ? r->body.len : 0;
    body_forget(r);
    if (r->body_too_large) {
        refuse(r, 413, "the body is too large", r->body_max, r->body_seen);
        return MHD_YES;
    }
    if (s->stopping) {
        refuse(r, 503, "the server is shutting down", 0, 0);
        return MHD_YES;
    }
    r->pub.body = slice_of(r->body.data, r->body.len);
    r->state = REQUEST_HANDED;
    r->next = s->handed;
    if (r->next)
        r->next->prev = r;
    s->handed = r;
    s->pending++;
    s->handled++;
    connection_phase(c, PHASE_BUSY);
    s->options.handle(s->options.self, &r->pub);
    return MHD_YES;
}

static enum MHD_Result on_poll(struct request *r)
{
    unsigned looks = r->server->pending / LOOKS_FOR;
    if (++r->looks >= (looks < LOOKS_MAX ? looks : LOOKS_MAX)) {
        r->suspended = true;
        MHD_suspend_connection(r->mhd);
    }
    return MHD_YES;
}

enum MHD_Result request_step(void *server, struct MHD_Connection *mhd, const char *url,
                             const char *method, const char *version, const char *data, size_t *len,
                             void **context)
{
    struct request *r = *context;
    (void)server;
    (void)url;
    (void)mhd;
    if (r->direct || (r->state == REQUEST_HEAD && r->connection->told))
        return MHD_NO;
    if (r->state == REQUEST_HEAD)
        return on_head(r, method, version);
    if (r->state == REQUEST_HANDED)
        return on_poll(r);
    return *len ? on_body(r, data, len) : on_end(r);
}

/* The first callback for a request. It receives the target before that is decoded in place. */
void *request_begin(void *server, const char *uri, struct MHD_Connection *mhd)
{
    struct http_server *s = server;
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    struct connection *c = info->socket_context;
    struct request *r = mem_alloc(sizeof(*r));
    memset(r, 0, offsetof(struct request, target_small));
    r->header_count = 0;
    buf_init(&r->body, 0);
    r->server = s;
    r->connection = c;
    r->mhd = mhd;
    r->raw = uri;
    r->target_len = uri ? strlen(uri) : 0;
    r->target =
        r->target_len < sizeof(r->target_small) ? r->target_small : mem_alloc(r->target_len + 1);
    if (uri)
        memcpy(r->target, uri, r->target_len);
    r->target[r->target_len] = '\0';
    r->pub.received_us = loop_now_us(s->loop);
    c->request = r;
    r->direct = c->told;
    /* For a new connection, the header timeout has been running since it was accepted. */
    if (c->phase != PHASE_HEAD && c->phase != PHASE_DOOR)
        connection_phase(c, PHASE_HEAD);
    return r;
}

void request_end(void *server, struct MHD_Connection *mhd, void **context,
                 enum MHD_RequestTerminationCode code)
{
    struct request *r = *context;
    (void)server;
    (void)mhd;
    (void)code;
    if (!r)
        return;
    *context = NULL;
    r->connection->request = NULL;
    connection_phase(r->connection, PHASE_IDLE);
    if (r->state != REQUEST_HANDED) {
        request_free(r);
        return;
    }
    /* The client disconnected while it was waiting, and the handler still has the request. */
    ASSERT(!r->suspended);
    r->connection = NULL;
    r->header_count = 0; /* the headers were in libmicrohttpd's memory */
}

bool http_request_handed(const struct http_request *request)
{
    return ((const struct request *)request)->state == REQUEST_HANDED;
}

bool http_request_gone(const struct http_request *request)
{
    return !((const struct request *)request)->connection;
}

/* Compares the first letter first. Each request is searched for a dozen headers that it does not
 * have, and this rejects most of them cheaply. */
static bool same_name(const char *a, const char *b)
{
    return (a[0] | 0x20) == (b[0] | 0x20) && strcasecmp(a, b) == 0;
}

const char *http_request_header(const struct http_request *request, const char *name,
                                unsigned *count)
{
    const struct request *r = (const struct request *)request;
    const char *value = NULL;
    unsigned seen = 0;
    for (unsigned i = 0; i < r->header_count; i++)
        if (same_name(r->headers[i].name, name)) {
            if (seen++ == 0)
                value = r->headers[i].value;
            if (!count)
                break;
        }
    if (count)
        *count = seen;
    return value;
}

/* One HTTP exchange through libcurl; see wire_internal.h. */
#include "lib/client/wire_internal.h"

#include <arpa/inet.h>
#include <curl/curl.h>
#include <linux/sockios.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/version.h"
#include "lib/client/grpc_internal.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/http/curl_tls.h"
#include "lib/net/transfer.h"
#include "lib/net/url.h"

/* Interval for polling the socket's send queue, because no event signals that it has shrunk. */
enum { LOOK_MS = 50 };
enum { KNOWN_US = 1000000 }; /* how long the result of wire_look_up is used */

/* A reply that is read line by line. Its unread bytes are in wire.body. */
struct stream {
    uint64_t id; /* 0 if none is open */
    bool ended;  /* no more bytes will arrive */
    size_t read; /* the bytes of wire.body that were returned */
    size_t seen; /* the bytes that were searched for the end of the next line */
    uint64_t heard_us;
    struct curl_slist *headers;
    struct wire_request request;
    struct wire_reply reply;
};

struct wire {
    CURLM *multi;
    CURL *curl;
    struct curl_setup_receiver receiver;
    struct buf body;
    const struct wire_request *request; /* set while an exchange is in progress */
    struct wire_reply *reply;
    bool over_limit, out_of_memory, silent;
    bool passed_over;                    /* an address was skipped in the last libcurl call */
    char address[WIRE_ADDRESS_BYTES];    /* the address that the request was sent to */
    char opened[WIRE_ADDRESS_BYTES];     /* the address for which the last socket was opened */
    curl_socket_t kept[LIMIT_ENDPOINTS]; /* the TLS connections that libcurl keeps for reuse */
    size_t kept_count;
    struct curl_slist *known; /* for CURLOPT_RESOLVE */
    struct stream stream;
    uint64_t streams; /* the number of streams so far */
    char detail[CURL_ERROR_SIZE + 64];
};

/* Called before each transmission of the request, including libcurl's automatic resend on a new
 * connection. */
static int on_send(void *argument, char *remote, char *, int, int)
{
    struct wire *w = argument;
    if (curl_setup_drop_closed(w->curl))
        return CURL_PREREQFUNC_OK;
    snprintf(w->address, sizeof(w->address), "%s", remote);
    if (w->reply->sends > 0 && !w->request->send_again)
        return CURL_PREREQFUNC_ABORT;
    w->reply->sends++;
    return CURL_PREREQFUNC_OK;
}

/* It must return to libcurl even without memory, because libraftkv continues after that failure. */
static size_t on_body(char *data, size_t size, size_t count, void *argument)
{
    struct wire *w = argument;
    int code = buf_try_reserve(&w->body, size * count);
    if (code != 0) {
        w->over_limit = code == ERR_TOO_LARGE;
        w->out_of_memory = !w->over_limit;
        return 0;
    }
    buf_append(&w->body, data, size * count);
    if (w->request->stream)
        w->stream.heard_us = clock_now_us();
    return size * count;
}

/* If `line` is the header `name`, copies its value without surrounding whitespace and returns
 * true. */
static bool header_value(const char *line, size_t len, const char *name, char *out, size_t space)
{
    size_t name_len = strlen(name);
    if (len <= name_len || strncasecmp(line, name, name_len) != 0 || line[name_len] != ':')
        return false;
    const char *from = line + name_len + 1;
    const char *to = line + len;
    while (from < to && (*from == ' ' || *from == '\t'))
        from++;
    while (to > from && strchr(" \t\r\n", to[-1]))
        to--;
    size_t n = (size_t)(to - from);
    if (n >= space || memchr(from, '\0', n))
        return false;
    memcpy(out, from, n);
    out[n] = '\0';
    return true;
}

static void parse_etag(char *value, struct wire_reply *reply)
{
    size_t len = strlen(value);
    if (len < 3 || value[0] != '"' || value[len - 1] != '"')
        return;
    value[len - 1] = '\0';
    reply->has_version = opt_parse_uint(value + 1, &reply->version) == 0;
}

/* Parses one gRPC trailer. A long grpc-message is truncated, which is harmless because only
 * people read it. */
static void grpc_trailer(const char *line, size_t len, struct wire_grpc *g)
{
    char value[WIRE_HEADER_BYTES];
    uint64_t number;
    if (header_value(line, len, "grpc-status", value, sizeof(value))) {
        if (opt_parse_uint(value, &number) == 0 && number < INT32_MAX)
            g->status = (int)number;
    } else if (header_value(line, len < sizeof(g->message) ? len : sizeof(g->message),
                            "grpc-message", g->message, sizeof(g->message))) {
        return;
    } else if (header_value(line, len, "raftkv-error", g->error, sizeof(g->error)) ||
               header_value(line, len, "raftkv-outcome", g->outcome, sizeof(g->outcome))) {
        return;
    } else if (header_value(line, len, "raftkv-version", value, sizeof(value))) {
        g->has_version = opt_parse_uint(value, &g->version) == 0;
    }
}

static size_t on_header(char *line, size_t size, size_t count, void *argument)
{
    struct wire *w = argument;
    struct wire_reply *reply = w->reply;
    size_t len = size * count;
    char value[WIRE_HEADER_BYTES], causes[32 * CLIENT_CAUSES_MAX];
    uint64_t number;
    if (len > 5 && memcmp(line, "HTTP/", 5) == 0) {
        /* A new response begins, so discard the headers of any 1xx response before it. */
        reply->has_version = reply->has_index = reply->replayed = false;
        reply->leader[0] = reply->node[0] = reply->cluster[0] = reply->partner[0] = '\0';
        reply->exchange.retry_after_s = 0;
        reply->exchange.cause = CAUSE_NONE;
        memset(reply->causes, CAUSE_NONE, sizeof(reply->causes));
    } else if (header_value(line, len, "RaftKV-Leader", reply->leader, sizeof(reply->leader))) {
        return len;
    } else if (header_value(line, len, "RaftKV-Node", reply->node, sizeof(reply->node))) {
        return len;
    } else if (header_value(line, len, "RaftKV-Cluster", reply->cluster, sizeof(reply->cluster))) {
        return len;
    } else if (header_value(line, len, "RaftKV-Partner", reply->partner, sizeof(reply->partner))) {
        return len;
    } else if (header_value(line, len, "ETag", value, sizeof(value))) {
        parse_etag(value, reply);
    } else if (header_value(line, len, "RaftKV-Index", value, sizeof(value))) {
        reply->has_index = opt_parse_uint(value, &reply->index) == 0;
    } else if (header_value(line, len, "RaftKV-Replayed", value, sizeof(value))) {
        reply->replayed = strcmp(value, "1") == 0;
    } else if (header_value(line, len, "Retry-After", value, sizeof(value))) {
        if (opt_parse_uint(value, &number) == 0)
            reply->exchange.retry_after_s = number < 86400 ? (uint32_t)number : 86400;
    } else if (header_value(line, len, CAUSE_HEADER, causes,
                            sizeof(causes))) { /* or gRPC's trailer */
        cause_read_list(causes, reply->causes, CLIENT_CAUSES_MAX);
        reply->exchange.cause = reply->causes[0];
    } else if (w->request->grpc) {
        grpc_trailer(line, len, &reply->grpc);
    }
    return len;
}

static const struct curl_setup_pool pool = {.multiplex = true};

int wire_new(struct tls *tls, struct wire **out, struct err *err)
{
    CURLM *multi;
    int code = curl_setup_multi(&pool, &multi, err);
    if (code != 0)
        return code;
    struct wire *w = mem_zalloc(sizeof(*w));
    w->multi = multi;
    w->receiver = (struct curl_setup_receiver){
        .self = w,
        .sending = on_send,
        .header = on_header,
        .body = on_body,
        .detail = w->detail,
        .tls = tls,
        .large_replies = true, /* fewer, larger reads, because each read also costs a poll */
    };
    w->curl = curl_setup_easy(&w->receiver);
    buf_init(&w->body, LIMIT_CLIENT_REPLY_BYTES);
    *out = w;
    return 0;
}

void wire_free(struct wire *w)
{
    if (!w)
        return;
    wire_stream_close(w);
    curl_easy_cleanup(w->curl);
    curl_multi_cleanup(w->multi);
    curl_slist_free_all(w->known);
    buf_release(&w->body);
    mem_free(w);
}

bool wire_disconnect(struct wire *w)
{
    CURLM *multi;
    if (curl_setup_multi(&pool, &multi, nullptr) != 0)
        return false;
    wire_stream_close(w);
    curl_multi_cleanup(w->multi);
    w->multi = multi;
    return true;
}

#define SET(option, value) curl_setup_check(curl_easy_setopt(w->curl, option, value))

/* ---- addresses ---- */

static void address_text(const struct curl_sockaddr *address, char out[WIRE_ADDRESS_BYTES])
{
    const void *at = address->family == AF_INET6
                         ? (const void *)&((const struct sockaddr_in6 *)&address->addr)->sin6_addr
                         : (const void *)&((const struct sockaddr_in *)&address->addr)->sin_addr;
    if (!inet_ntop(address->family, at, out, WIRE_ADDRESS_BYTES))
        out[0] = '\0';
}

/* A partial list would hide nodes, and libcurl's list cannot give the scope of a link-local address.
 * In both cases nothing is remembered, so each connection asks the resolver. */
static void remember_address(struct wire_name *name, const struct curl_sockaddr *address)
{
    char text[WIRE_ADDRESS_BYTES];
    bool first = name->ipv4 + name->ipv6 == 0;
    size_t len = first ? 0 : strlen(name->known);
    address_text(address, text);
    if (len + 1 + sizeof(text) > sizeof(name->known) || strncmp(text, "fe80:", 5) == 0)
        name->known[0] = '\0';
    else if (first || len > 0)
        snprintf(name->known + len, sizeof(name->known) - len, "%s%s", first ? "" : ",", text);
}

static curl_socket_t count_address(void *argument, curlsocktype, struct curl_sockaddr *address)
{
    struct wire *w = argument;
    struct wire_name *name = w->request->name;
    remember_address(name, address);
    w->passed_over = true;
    if (address->family == AF_INET6)
        name->ipv6++;
    else
        name->ipv4++;
    return CURL_SOCKET_BAD; /* makes libcurl go on to the next address */
}

static curl_socket_t open_socket(void *argument, curlsocktype, struct curl_sockaddr *address)
{
    struct wire *w = argument;
    const struct wire_name *name = w->request->name;
    char text[WIRE_ADDRESS_BYTES];
    address_text(address, text);
    for (unsigned i = 0; i < name->passed_count; i++)
        if (strcmp(name->passed[i], text) == 0) {
            w->passed_over = true;
            return CURL_SOCKET_BAD;
        }
    memcpy(w->opened, text, sizeof(text));
    return socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
}

/* Puts the known addresses into libcurl's cache. The next request that does not do so drops them. */
static void use_known(struct wire *w, const char *url, const struct wire_name *name)
{
    char host[LIMIT_URL_BYTES + 1], line[sizeof(host) + sizeof(name->known) + 32];
    if (!url_host(url, host) || strchr(host, ':') || strcmp(host, name->known) == 0)
        return;
    const char *port = url + url_scheme_bytes(url) + strlen(host);
    snprintf(line, sizeof(line), "+%s:%lu:%s", host,
             *port == ':' ? strtoul(port + 1, nullptr, 10) : url_scheme_port(url), name->known);
    struct curl_slist *list = curl_setup_append(nullptr, line);
    curl_slist_free_all(w->known);
    w->known = list;
    SET(CURLOPT_RESOLVE, w->known);
    SET(CURLOPT_DNS_CACHE_TIMEOUT, -1L);
}

static void look_up_again(struct wire_name *name)
{
    name->ipv4 = name->ipv6 = name->passed_count = 0;
    name->known_until_us = 0;
}

unsigned wire_name_nodes(const struct wire_name *name)
{
    unsigned addresses = name->ipv4 > name->ipv6 ? name->ipv4 : name->ipv6;
    return addresses > 1 ? addresses : 1;
}

void wire_pass_over(const struct wire *w, struct wire_name *name)
{
    if (!w->address[0] || wire_name_nodes(name) == 1)
        return;
    if (name->passed_count + 1 >= name->ipv4 + name->ipv6 || name->passed_count == WIRE_PASSED_MAX)
        name->passed_count = 0;
    else
        memcpy(name->passed[name->passed_count++], w->address, sizeof(w->address));
}

/* ---- idle TLS connections, which need curl_tls_check_idle ---- */

static size_t kept_place(const struct wire *w, curl_socket_t fd)
{
    size_t at = 0;
    while (at < w->kept_count && w->kept[at] != fd)
        at++;
    return at;
}

static void note_kept(struct wire *w)
{
    curl_socket_t fd = CURL_SOCKET_BAD;
    curl_easy_getinfo(w->curl, CURLINFO_ACTIVESOCKET, &fd);
    if (fd != CURL_SOCKET_BAD && kept_place(w, fd) == w->kept_count &&
        w->kept_count < LIMIT_ENDPOINTS)
        w->kept[w->kept_count++] = fd;
}

static int close_socket(void *argument, curl_socket_t fd)
{
    struct wire *w = argument;
    size_t at = kept_place(w, fd);
    if (at < w->kept_count)
        w->kept[at] = w->kept[--w->kept_count];
    return close(fd);
}

/* ---- an exchange ---- */

static void set_up(struct wire *w, const struct wire_request *request, struct curl_slist *headers)
{
    curl_setup_reset(w->curl, &w->receiver);
    SET(CURLOPT_USERAGENT, "raftkv/" RAFTKV_VERSION);
    SET(CURLOPT_TIMEOUT_MS,
        request->stream || request->follows_progress ? 0L : (long)request->timeout_ms);
    SET(CURLOPT_CONNECTTIMEOUT_MS, (long)request->connect_timeout_ms);
    SET(CURLOPT_HTTPHEADER, headers);
    SET(CURLOPT_URL, request->url);
    SET(CURLOPT_CLOSESOCKETFUNCTION, close_socket);
    SET(CURLOPT_CLOSESOCKETDATA, w);
    if (request->body.data) {
        SET(CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.len);
        SET(CURLOPT_POSTFIELDS, (const char *)request->body.data);
    }
    SET(CURLOPT_CUSTOMREQUEST, request->method);
    if (request->grpc)
        curl_setup_http2(w->curl, request->url);
    if (request->name) {
        SET(CURLOPT_OPENSOCKETFUNCTION, open_socket);
        SET(CURLOPT_OPENSOCKETDATA, w);
        /* The cached connection may lead to an address that must be skipped. */
        SET(CURLOPT_FRESH_CONNECT, request->name->passed_count > 0 ? 1L : 0L);
        if (clock_now_us() < request->name->known_until_us)
            use_known(w, request->url, request->name);
    }
}

/* Returns the descriptor of the exchange's only connection, or -1 if libcurl does not report it. */
static int socket_of(const struct wire *w)
{
#if CURL_AT_LEAST_VERSION(8, 8, 0)
    /* Here curl_multi_fdset also lists connections that are being shut down, and overruns the sets with a high
     * descriptor (curl pull request 19439). Those connections come last. */
    struct curl_waitfd all[64];
    unsigned count = 0;
    CURLMcode code = curl_multi_waitfds(w->multi, all, sizeof(all) / sizeof(all[0]), &count);
    return code == CURLM_OK && count > 0 ? all[0].fd : -1;
#else
    fd_set in, out, other;
    int fd = -1;
    FD_ZERO(&in);
    FD_ZERO(&out);
    FD_ZERO(&other);
    return curl_multi_fdset(w->multi, &in, &out, &other, &fd) == CURLM_OK ? fd : -1;
#endif
}

/* Returns the number of request bytes still in the kernel's send queue. If that is unknown, all count as sent. */
static int64_t bytes_waiting(const struct wire *w)
{
    int fd = w->reply->sends > 0 ? socket_of(w) : -1, waiting = 0;
    return fd >= 0 && ioctl(fd, SIOCOUTQ, &waiting) == 0 ? waiting : 0;
}

static int64_t bytes_handed(const struct wire *w)
{
    curl_off_t up = 0, down = 0;
    long request = 0, head = 0;
    curl_easy_getinfo(w->curl, CURLINFO_SIZE_UPLOAD_T, &up);
    curl_easy_getinfo(w->curl, CURLINFO_SIZE_DOWNLOAD_T, &down);
    curl_easy_getinfo(w->curl, CURLINFO_REQUEST_SIZE, &request);
    curl_easy_getinfo(w->curl, CURLINFO_HEADER_SIZE, &head);
    return up + down + request + head;
}

static CURLcode result_of(struct wire *w)
{
    int left;
    const CURLMsg *message = curl_multi_info_read(w->multi, &left);
    return message ? message->data.result : CURLE_FAILED_INIT;
}

/* Returns whether the reply is a stream with a complete line, whose newline is then at `seen`.
 * In gRPC a line is a frame, which then ends at `seen`. */
static bool has_line(struct wire *w)
{
    struct stream *s = &w->stream;
    long status = 0;
    if (!w->request->stream || s->read == w->body.len)
        return false;
    curl_easy_getinfo(w->curl, CURLINFO_RESPONSE_CODE, &status);
    if (w->request->grpc) {
        s->seen =
            s->read + grpc_frame_bytes(slice_of(w->body.data + s->read, w->body.len - s->read));
        return s->seen > s->read && status == 200;
    }
    const uint8_t *end = memchr(w->body.data + s->seen, '\n', w->body.len - s->seen);
    s->seen = end ? (size_t)(end - w->body.data) : w->body.len;
    return end && status == 200;
}

/* Like curl_easy_perform, but also times out after `silence_ms` without progress, and returns as
 * soon as a stream has a line. */
static CURLcode perform(struct wire *w)
{
    struct transfer_meter transfer = transfer_begin(w->request->silence_ms, clock_now_us());
    for (;;) {
        int running;
        w->passed_over = false;
        if (curl_multi_perform(w->multi, &running) != CURLM_OK)
            return CURLE_FAILED_INIT;
        if (w->out_of_memory)
            mem_exhausted();
        w->stream.ended = running == 0;
        if (has_line(w))
            return CURLE_OK;
        if (running == 0)
            return result_of(w);
        if (w->passed_over) /* libcurl tries the next address only when it is called again */
            continue;
        uint64_t now_us = clock_now_us();
        int64_t waiting = bytes_waiting(w), so_far = bytes_handed(w) - waiting;
        if (so_far > (int64_t)transfer.bytes)
            transfer_note(&transfer, &(struct transfer_sample){.bytes = (uint64_t)so_far}, now_us);
        bool stopped = w->request->stop && w->request->stop(w->request->argument);
        if (stopped || now_us >= transfer.deadline_us) {
            w->silent = true;
            return CURLE_OPERATION_TIMEDOUT;
        }
        uint64_t wait_ms = (transfer.deadline_us - now_us + 999) / 1000;
        /* libcurl 7.88 ends an HTTP/2 stream from a timer, which it loses if another one has just expired. */
        if ((waiting > 0 || w->request->stop || w->request->grpc) && wait_ms > LOOK_MS)
            wait_ms = LOOK_MS;
        curl_multi_poll(w->multi, nullptr, 0, (int)wait_ms, nullptr);
    }
}

static enum exchange_end end_of(const struct wire *w, CURLcode code)
{
    if (code == CURLE_OK)
        return EXCHANGE_REPLIED;
    if (w->reply->sends == 0)
        return EXCHANGE_NOT_SENT;
    if (w->over_limit)
        return EXCHANGE_OVER_LIMIT;
    return code == CURLE_OPERATION_TIMEDOUT ? EXCHANGE_TIMED_OUT : EXCHANGE_BROKEN;
}

static void describe(struct wire *w, CURLcode code)
{
    if (w->over_limit)
        snprintf(w->detail, sizeof(w->detail), "the reply exceeds the limit of %d bytes",
                 LIMIT_CLIENT_REPLY_BYTES);
    else if (code == CURLE_ABORTED_BY_CALLBACK)
        snprintf(w->detail, sizeof(w->detail), "the connection was closed without a reply");
    else if (code == CURLE_UNSUPPORTED_PROTOCOL && w->reply->sends > 0 && !w->request->grpc)
        snprintf(w->detail, sizeof(w->detail),
                 "the reply is not HTTP/1.1; if this is a node's gRPC port, use its HTTP port "
                 "(--port) instead");
    else if (w->silent && w->reply->sends > 0 && w->request->silence_ms < w->request->timeout_ms)
        snprintf(w->detail, sizeof(w->detail), "no reply: the connection was silent for %u ms",
                 w->request->silence_ms);
    else if (w->silent && w->request->follows_progress && w->body.len > 0)
        snprintf(w->detail, sizeof(w->detail),
                 "the reply stopped, or came at less than 1 kB/s, after %zu bytes", w->body.len);
    else if (code == CURLE_OPERATION_TIMEDOUT && w->reply->sends > 0)
        snprintf(w->detail, sizeof(w->detail), "no reply within %u ms", w->request->timeout_ms);
    else if (w->detail[0] == '\0')
        snprintf(w->detail, sizeof(w->detail), "%s", curl_easy_strerror(code));
}

static void begin(struct wire *w, const struct wire_request *request, struct wire_reply *reply)
{
    wire_stream_close(w);
    memset(reply, 0, sizeof(*reply));
    reply->grpc.status = -1;
    w->request = request;
    w->reply = reply;
    w->over_limit = w->silent = false;
    w->address[0] = w->opened[0] = '\0';
    buf_clear(&w->body);
}

static bool is_unresolved(const struct wire *w, CURLcode code)
{
    char host[LIMIT_URL_BYTES + 1];
    struct in_addr address;
    curl_off_t resolved_us = 0;
    if (code != CURLE_OPERATION_TIMEDOUT || w->reply->sends > 0)
        return code == CURLE_COULDNT_RESOLVE_HOST;
    curl_easy_getinfo(w->curl, CURLINFO_NAMELOOKUP_TIME_T, &resolved_us);
    return resolved_us == 0 && url_host(w->request->url, host) && !strchr(host, ':') &&
           inet_pton(AF_INET, host, &address) != 1;
}

static void end(struct wire *w, CURLcode code)
{
    struct wire_reply *reply = w->reply;
    enum curl_tls_failure tls = curl_tls_explain(w->curl, code, w->detail);
    if (tls == CURL_TLS_REFUSED && reply->sends > 0)
        reply->sends--;
    reply->exchange.tls_failed = tls != CURL_TLS_NONE;
    reply->exchange.unresolved = is_unresolved(w, code);
    reply->exchange.end = end_of(w, code);
    if (code != CURLE_OK)
        describe(w, code);
    reply->exchange.detail = w->detail;
}

static CURLcode run(struct wire *w)
{
    w->detail[0] = '\0';
    if (curl_multi_add_handle(w->multi, w->curl) != CURLM_OK)
        return CURLE_FAILED_INIT;
    CURLcode code = perform(w);
    if (code == CURLE_OK && has_line(w)) {
        w->stream.id = ++w->streams;
        return code;
    }
    if (code == CURLE_OK && url_is_tls(w->request->url))
        note_kept(w); /* the socket is known only until the handle is removed */
    curl_multi_remove_handle(w->multi, w->curl);
    return code;
}

static bool count_addresses(struct wire *w, const struct wire_request *request,
                            struct wire_reply *reply)
{
    begin(w, request, reply);
    set_up(w, request, nullptr);
    SET(CURLOPT_FRESH_CONNECT, 1L);
    SET(CURLOPT_OPENSOCKETFUNCTION, count_address);
    CURLcode code = run(w);
    bool found = request->name->ipv4 + request->name->ipv6 > 0;
    if (!found)
        end(w, code);
    if (request->name->known[0])
        request->name->known_until_us = clock_now_us() + KNOWN_US;
    return found;
}

/* If the resolver fails, the second count uses the last addresses, so that its outage costs no lock. */
bool wire_look_up(struct wire *w, const struct wire_request *request, struct wire_reply *reply)
{
    look_up_again(request->name);
    if (count_addresses(w, request, reply))
        return true;
    return request->name->known[0] && count_addresses(w, request, reply);
}

/* If a TLS handshake has failed or stalled, libcurl would choose the same address again, so that
 * address must be passed over. After any other failure, the name is resolved again. */
static void note_not_sent(struct wire *w, CURLcode code)
{
    if (url_is_tls(w->request->url) && w->opened[0] && code != CURLE_COULDNT_CONNECT)
        memcpy(w->address, w->opened, sizeof(w->address));
    else
        look_up_again(w->request->name);
}

void wire_exchange(struct wire *w, const struct wire_request *request, struct wire_reply *reply)
{
    struct curl_slist *headers = curl_setup_append(nullptr, "Expect:");
    for (unsigned i = 0; i < request->header_count; i++)
        headers = curl_setup_append(headers, request->headers[i]);
    if (request->authorization && request->authorization[0])
        headers = curl_setup_append(headers, request->authorization);
    for (size_t at = 0; at < request->long_headers.len;) {
        const char *header = (const char *)request->long_headers.data + at;
        headers = curl_setup_append(headers, header);
        at += strlen(header) + 1;
    }
    begin(w, request, reply);
    set_up(w, request, headers);
    for (size_t i = 0; i < w->kept_count; i++)
        curl_tls_check_idle(w->kept[i]);

    CURLcode code = run(w);
    long status = 0;
    curl_easy_getinfo(w->curl, CURLINFO_RESPONSE_CODE, &status);
    reply->exchange.status = (int)status;
    reply->exchange.from_node = reply->node[0] != '\0';
    if (code == CURLE_OK)
        reply->exchange.body = slice_of(w->body.data, w->body.len);
    end(w, code);
    if (request->name && reply->exchange.end == EXCHANGE_NOT_SENT)
        note_not_sent(w, code);
    w->stream.headers = headers;
    if (w->stream.id == 0) {
        wire_stream_close(w);
        return;
    }
    w->stream.request = *request;
    w->stream.reply = *reply;
    w->request = &w->stream.request;
    w->reply = &w->stream.reply;
}

/* ---- a stream ---- */

uint64_t wire_stream(const struct wire *w)
{
    return w->stream.id;
}

int wire_stream_line(struct wire *w, uint32_t silence_ms, struct slice *line)
{
    struct stream *s = &w->stream;
    ASSERT(s->id != 0);
    if (!has_line(w)) {
        buf_consume(&w->body, s->read);
        s->seen -= s->read;
        s->read = 0;
        s->request.silence_ms = silence_ms;
        w->silent = false;
        if (s->ended || perform(w) != CURLE_OK || !has_line(w))
            return w->over_limit ? ERR_TOO_LARGE : w->silent ? ERR_TIMEOUT : ERR_UNREACHABLE;
    }
    *line = slice_of(w->body.data + s->read, s->seen - s->read);
    s->seen += !s->request.grpc;
    s->read = s->seen;
    return 0;
}

uint64_t wire_stream_heard_us(const struct wire *w)
{
    return w->stream.heard_us;
}

void wire_stream_close(struct wire *w)
{
    if (w->stream.id != 0)
        curl_multi_remove_handle(w->multi, w->curl);
    curl_slist_free_all(w->stream.headers);
    w->stream.headers = nullptr;
    w->stream.id = 0;
    w->stream.read = w->stream.seen = 0;
    w->request = nullptr;
    w->reply = nullptr;
}

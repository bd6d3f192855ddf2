/*
 * The HTTP server against raw sockets. The loop runs in the main thread, the client of a case in
 * one of its own; when the client has said and heard all it wants, the loop ends.
 */
#include "lib/net/http/http_server.h"

#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/net/io_threads.h"
#include "tests/support/http.h"
#include "tests/unit/tap.h"

enum { BODY_MAX = 1 << 20, HELD_MAX = 4096, CROWD = 2000 };

struct fixture {
    struct loop *loop;
    struct http_server *server;
    unsigned thread_count;
    struct loop_timer *later;
    struct loop_wake *finished, *release_wake;
    struct http_request *held[HELD_MAX];
    unsigned held_count;
    struct http_request *delayed[HELD_MAX];
    unsigned delayed_count;
    struct http_server_options options;
    uint16_t port;
    void (*client)(void);
    pthread_mutex_t lock;
    pthread_cond_t changed;
    unsigned handled; /* under lock, as are the next two */
    unsigned held_seen;
    unsigned parts;
    bool client_went;
    struct http_request *stream;
    uint64_t streamed, stream_goal; /* bytes; the first is under lock, as are the next two */
    unsigned stream_pauses, streams_gone;
};

static struct fixture f = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

/* ---- the handler ---- */

static void reply_text(struct http_request *r, int status, const char *text)
{
    struct http_reply reply = {
        .status = status, .content_type = "text/plain", .body = text, .body_len = strlen(text)};
    http_reply(r, &reply);
}

static bool path_is(const struct http_request *r, const char *path)
{
    return r->path.len == strlen(path) && memcmp(r->path.data, path, r->path.len) == 0;
}

static bool is_query(const struct http_request *r, const char *query)
{
    return r->query.len == strlen(query) && memcmp(r->query.data, query, r->query.len) == 0;
}

/* Says back what arrived. */
static void echo(struct http_request *r)
{
    struct buf text;
    unsigned count;
    const char *value = http_request_header(r, "x-test", &count);
    buf_init(&text, 4 << 20);
    buf_printf(&text, "%d|%.*s|%s|%.*s|%s/%u|", (int)r->method, (int)r->path.len,
               (const char *)r->path.data, r->query.data ? "?" : "", (int)r->query.len,
               r->query.data ? (const char *)r->query.data : "", value ? value : "-", count);
    buf_append(&text, r->body.data, r->body.len);
    struct http_header header = {"X-Echo", "yes"};
    struct http_reply reply = {
        .status = 200, .content_type = "text/plain", .headers = &header, .header_count = 1};
    reply.body = buf_take(&text, &reply.body_len);
    reply.body_take = true;
    http_reply(r, &reply);
}

/* Lengths, names and values that come again and again, in another company each time. */
static void varied(struct http_request *r)
{
    char number[16], body[32];
    unsigned n = (unsigned)strtoul((const char *)r->query.data, nullptr, 10);
    snprintf(number, sizeof(number), "%u", n);
    struct http_header headers[] = {
        {"X-Always", "same"}, {"X-Number", number}, {"X-Third", number}};
    struct http_reply reply = {
        .status = 200, .headers = headers, .header_count = n % 3 ? 2 : 3, .body = body};
    reply.body_len = (size_t)snprintf(body, sizeof(body), "%0*u", 4 + (int)(n / 7 % 3), n);
    http_reply(r, &reply);
}

enum { STREAM_PIECE = 1000 };

/* Writes numbered lines until the server accepts no more. */
static void stream_on(void *)
{
    char piece[STREAM_PIECE + 1];
    pthread_mutex_lock(&f.lock);
    for (; f.streamed < f.stream_goal; f.streamed += STREAM_PIECE) {
        snprintf(piece, sizeof(piece), "%0*u\n", STREAM_PIECE - 1,
                 (unsigned)(f.streamed / STREAM_PIECE));
        if (!http_stream_write(f.stream, slice_of(piece, STREAM_PIECE)))
            break;
    }
    f.stream_pauses += f.streamed < f.stream_goal;
    if (f.streamed == f.stream_goal && f.stream_goal > 0)
        http_stream_end(f.stream);
    pthread_mutex_unlock(&f.lock);
}

static void stream_gone(void *)
{
    pthread_mutex_lock(&f.lock);
    f.streams_gone++;
    pthread_cond_broadcast(&f.changed);
    pthread_mutex_unlock(&f.lock);
}

/* The query is the number of lines. With 0 the stream stays open and silent. */
static void stream(struct http_request *r)
{
    pthread_mutex_lock(&f.lock);
    f.stream_goal = strtoull((const char *)r->query.data, nullptr, 10) * STREAM_PIECE;
    f.streamed = f.stream_pauses = 0;
    pthread_mutex_unlock(&f.lock);
    f.stream = r;
    if (http_stream_begin(r, &(struct http_reply){.status = 200, .content_type = "text/plain"},
                          &(struct http_stream){.ready = stream_on, .gone = stream_gone}))
        stream_on(nullptr);
}

static void handle(void *, struct http_request *r)
{
    pthread_mutex_lock(&f.lock);
    f.handled++;
    if (path_is(r, "/hold")) {
        must(f.held_count < HELD_MAX);
        f.held[f.held_count++] = r;
        f.held_seen = f.held_count;
    }
    pthread_cond_broadcast(&f.changed);
    /* The loop stands still: when it goes on, the end of the client is the first that it sees. */
    while (path_is(r, "/hold") && is_query(r, "until=gone") && !f.client_went)
        pthread_cond_wait(&f.changed, &f.lock);
    f.client_went = false;
    pthread_mutex_unlock(&f.lock);
    if (path_is(r, "/hold"))
        return;
    if (path_is(r, "/later")) {
        f.delayed[f.delayed_count++] = r;
        loop_timer_at(f.later, clock_now_us() + 5000);
    } else if (path_is(r, "/big")) {
        struct http_reply reply = {.status = 200, .body_len = 64 << 20, .body_take = true};
        reply.body = mem_zalloc(reply.body_len);
        http_reply(r, &reply);
    } else if (path_is(r, "/stream")) {
        stream(r);
    } else if (path_is(r, "/split")) {
        struct http_header split = {"X-Split", "a\r\nX-Second: b"};
        http_reply(r, &(struct http_reply){.status = 200, .headers = &split, .header_count = 1});
    } else if (path_is(r, "/varied")) {
        varied(r);
    } else if (path_is(r, "/bare")) {
        http_reply(r, &(struct http_reply){.status = 204});
    } else if (path_is(r, "/count")) {
        char text[16];
        snprintf(text, sizeof(text), "%u", http_server_connections(f.server));
        reply_text(r, 200, text);
    } else if (path_is(r, "/location")) {
        struct http_header location = {"Location", (const char *)r->query.data};
        http_reply(r, &(struct http_reply){.status = 307, .headers = &location, .header_count = 1});
    } else if (path_is(r, "/bye")) {
        http_reply(r,
                   &(struct http_reply){.status = 200, .body = "{}", .body_len = 2, .close = true});
    } else {
        echo(r);
    }
}

static void on_later(void *)
{
    unsigned count = f.delayed_count;
    f.delayed_count = 0;
    for (unsigned i = 0; i < count; i++)
        reply_text(f.delayed[i], 200, "later");
}

/* The client asked that what is held be answered. */
static void on_release(void *)
{
    unsigned count = f.held_count;
    f.held_count = 0;
    for (unsigned i = 0; i < count; i++)
        reply_text(f.held[i], 200, "released");
}

static size_t body_max(void *, const struct http_request *head, struct http_reply *refuse)
{
    if (path_is(head, "/nobody"))
        return 0;
    if (path_is(head, "/refused"))
        *refuse = (struct http_reply){.status = 404, .body = "{\"no\":1}", .body_len = 8};
    return path_is(head, "/bare") ? 4 * BODY_MAX : BODY_MAX;
}

static bool member(void *, const struct http_request *head)
{
    return path_is(head, "/member");
}

static bool probe(void *, const struct http_request *head)
{
    return path_is(head, "/probe");
}

static void part(void *, const struct http_request *head)
{
    pthread_mutex_lock(&f.lock);
    f.parts += path_is(head, "/echo");
    pthread_cond_broadcast(&f.changed);
    pthread_mutex_unlock(&f.lock);
}

static void refusal(void *, struct http_request *r, int status, const char *why, uint64_t limit,
                    uint64_t actual)
{
    char text[200];
    struct http_header path = {"X-Path", "none"};
    struct http_reply reply = {.status = status, .headers = &path, .header_count = 1, .body = text};
    if (path_is(r, "/elsewhere")) {
        reply.status = 404;
        path.value = "/elsewhere";
    }
    reply.body_len = (size_t)snprintf(
        text, sizeof(text), "{\"status\":%d,\"why\":\"%s\",\"limit\":%llu,\"actual\":%llu}", status,
        why, (unsigned long long)limit, (unsigned long long)actual);
    http_reply(r, &reply);
}

/* ---- running a case ---- */

static void wait_held(unsigned count)
{
    pthread_mutex_lock(&f.lock);
    while (f.held_seen < count)
        pthread_cond_wait(&f.changed, &f.lock);
    pthread_mutex_unlock(&f.lock);
}

static void release_held(void)
{
    loop_wake_send(f.release_wake);
}

static void on_finished(void *)
{
    loop_stop(f.loop);
}

static void *run_client(void *)
{
    f.client();
    loop_wake_send(f.finished);
    return nullptr;
}

static void begin(void)
{
    must(loop_new(&f.loop, nullptr) == 0);
    f.options = (struct http_server_options){
        .host = "127.0.0.1",
        .connections_max = 4096,
        .header_timeout_ms = 10000,
        .body_timeout_ms = 10000,
        .idle_timeout_ms = 10000,
        .member = member,
        .probe = probe,
        .body_max = body_max,
        .part = part,
        .handle = handle,
        .refusal = refusal,
    };
    must(io_threads_new(f.loop, f.thread_count, &f.options.threads, nullptr) == 0);
    f.server = nullptr;
    f.streams_gone = f.held_count = f.delayed_count = f.handled = f.held_seen = f.parts = 0;
    f.later = loop_timer_new(f.loop, on_later, nullptr);
    f.finished = loop_wake_new(f.loop, on_finished, nullptr);
    f.release_wake = loop_wake_new(f.loop, on_release, nullptr);
}

static void serve(void (*client)(void))
{
    pthread_t thread;
    struct err err;
    if (!f.server && http_server_start(f.loop, &f.options, &f.server, &err) < 0) {
        diag("%s", err.text);
        must(f.server);
    }
    f.port = http_server_port(f.server);
    f.client = client;
    must(pthread_create(&thread, nullptr, run_client, nullptr) == 0);
    loop_run(f.loop);
    pthread_join(thread, nullptr);
}

static void end(void)
{
    http_server_stop(f.server);
    io_threads_free(f.options.threads);
    loop_timer_free(f.later);
    loop_wake_free(f.finished);
    loop_wake_free(f.release_wake);
    loop_free(f.loop);
}

static void whole_case(void (*client)(void))
{
    begin();
    serve(client);
    end();
}

/* One exchange on a connection of its own. */
static struct http_heard ask(const char *text)
{
    int fd = http_dial(f.port);
    must(fd >= 0);
    http_say(fd, text);
    struct http_heard h = http_hear(fd, false);
    close(fd);
    return h;
}

static void asked(const char *text, int status, const char *part, const char *what)
{
    struct http_heard h = ask(text);
    is_i64(h.status, status, "%s", what);
    if (part)
        has_str(h.body ? h.body : "", part, "%s: reply", what);
    http_forget(&h);
}

/* ---- ordinary requests ---- */

static void client_echo(void)
{
    int fd = http_dial(f.port);
    struct http_heard h;
    http_say(fd, "GET /kv/a%00b%2F../c+d?x=%2F&y HTTP/1.1\r\nHost: a\r\nX-Test: one\r\n\r\n");
    h = http_hear(fd, false);
    is_i64(h.status, 200, "GET");
    is_str(h.body, "0|/kv/a%00b%2F../c+d|?|x=%2F&y|one/1|", "path and query arrive as sent");
    is_str(http_heard_header(&h, "Content-Type"), "text/plain", "content type");
    is_str(http_heard_header(&h, "X-Echo"), "yes", "header of the reply");
    ok(strstr(http_heard_header(&h, "Date"), " GMT") != nullptr, "Date");
    http_forget(&h);
    http_say(fd, "HEAD /kv/a HTTP/1.1\r\nHost: a\r\n\r\n");
    h = http_hear(fd, true);
    is_i64(h.status, 200, "HEAD on the same connection");
    is_str(http_heard_header(&h, "Content-Length"), "14", "length of what GET would bring");
    http_forget(&h);
    http_say(fd, "PUT /kv/b HTTP/1.1\r\nHost: a\r\nX-Test: 1\r\nx-test: 2\r\n"
                 "Content-Length: 5\r\n\r\nva\nue");
    h = http_hear(fd, false);
    is_str(h.body, "2|/kv/b|||1/2|va\nue", "PUT; the first of two headers, and their number");
    http_forget(&h);
    http_say(fd, "PUT /kv/b HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n");
    h = http_hear(fd, false);
    is_str(h.body, "2|/kv/b|||-/0|", "empty body");
    http_forget(&h);
    http_say(fd, "POST /x? HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
                 "3\r\nabc\r\nA;ext=1\r\n0123456789\r\n0\r\n\r\n");
    h = http_hear(fd, false);
    is_str(h.body, "3|/x|?||-/0|abc0123456789", "chunked body, empty query");
    http_forget(&h);
    http_say(fd, "DELETE /kv/b HTTP/1.1\r\nHost: a\r\n\r\n");
    h = http_hear(fd, false);
    is_str(h.body, "4|/kv/b|||-/0|", "DELETE");
    http_forget(&h);
    http_say(fd, "GET /bare HTTP/1.1\r\nHost: a\r\n\r\n");
    h = http_hear(fd, true);
    is_i64(h.status, 204, "reply without a body");
    is_str(http_heard_header(&h, "Content-Type"), "", "and without a type");
    http_forget(&h);
    http_say(fd, "GET /bye HTTP/1.1\r\nHost: a\r\n\r\n");
    h = http_hear(fd, false);
    is_str(http_heard_header(&h, "Connection"), "close", "a reply may close");
    is_str(http_heard_header(&h, "Content-Type"), "application/json", "type when none is given");
    ok(http_closed(fd), "and it closes");
    http_forget(&h);
    close(fd);
}

static void client_sizes(void)
{
    /* The longest key, each byte escaped, with headers enough for any client. */
    static char text[64 << 10];
    size_t at = (size_t)snprintf(text, sizeof(text), "GET /kv/");
    for (int i = 0; i < LIMIT_KEY_BYTES; i++)
        at += (size_t)snprintf(text + at, sizeof(text) - at, "%%e4");
    at += (size_t)snprintf(text + at, sizeof(text) - at, " HTTP/1.1\r\nHost: a\r\n");
    for (int i = 0; i < 20; i++)
        at += (size_t)snprintf(text + at, sizeof(text) - at, "X-H%d: %0100d\r\n", i, i);
    snprintf(text + at, sizeof(text) - at, "\r\n");
    struct http_heard h = ask(text);
    is_i64(h.status, 200, "the longest key");
    is_u64(h.body_len, strlen("0|/kv/|||-/0|") + 3 * LIMIT_KEY_BYTES, "and all of it");
    http_forget(&h);
    snprintf(text, sizeof(text), "GET /kv?cursor=%0*d HTTP/1.1\r\nHost: a\r\n\r\n",
             LIMIT_QUERY_BYTES - 7, 1);
    asked(text, 200, nullptr, "the longest query");
    snprintf(text, sizeof(text), "GET /kv/%040000d HTTP/1.1\r\nHost: a\r\n\r\n", 1);
    h = ask(text);
    is_i64(h.status, 414, "a longer target is refused");
    http_forget(&h);
    snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nHost: a\r\nX: %040000d\r\n\r\n", 1);
    h = ask(text);
    is_i64(h.status, 431, "a huge header is refused");
    http_forget(&h);

    static char value[BODY_MAX];
    for (size_t i = 0; i < sizeof(value); i++)
        value[i] = (char)(i * 7 + i / 251);
    int fd = http_dial(f.port);
    http_say(fd, "PUT /kv/x HTTP/1.1\r\nHost: a\r\nContent-Length: 1048576\r\n\r\n");
    http_say_bytes(fd, value, sizeof(value));
    h = http_hear(fd, false);
    size_t head = strlen("2|/kv/x|||-/0|");
    ok(h.status == 200 && h.body_len == head + sizeof(value) &&
           memcmp(h.body + head, value, sizeof(value)) == 0,
       "the largest body arrives and comes back");
    http_forget(&h);
    close(fd);
}

static void client_later(void)
{
    int fd = http_dial(f.port);
    struct http_heard h;
    http_say(fd, "PUT /later HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx");
    h = http_hear(fd, false);
    is_str(h.body, "later", "a reply from a timer");
    http_forget(&h);
    http_say(fd, "GET /1 HTTP/1.1\r\nHost: a\r\n\r\nGET /later HTTP/1.1\r\nHost: a\r\n\r\n"
                 "PUT /2 HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi"
                 "GET /later HTTP/1.1\r\nHost: a\r\n\r\nGET /3 HTTP/1.1\r\nHost: a\r\n\r\n");
    static const char *const want[] = {"0|/1|||-/0|", "later", "2|/2|||-/0|hi", "later",
                                       "0|/3|||-/0|"};
    for (int i = 0; i < 5; i++) {
        h = http_hear(fd, false);
        is_str(h.body ? h.body : "", want[i], "pipelined request %d is answered in order", i);
        http_forget(&h);
    }
    shutdown(fd, SHUT_WR);
    ok(http_closed(fd), "closed after the client's end");
    close(fd);
    fd = http_dial(f.port);
    http_say(fd, "GET /1 HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    h = http_hear(fd, false);
    ok(h.status == 200 && http_closed(fd), "Connection: close is honoured");
    http_forget(&h);
    close(fd);
    fd = http_dial(f.port);
    http_say(fd, "GET /1 HTTP/1.0\r\nHost: a\r\n\r\n");
    h = http_hear(fd, false);
    ok(h.status == 200 && http_closed(fd), "HTTP/1.0 closes");
    http_forget(&h);
    close(fd);
}

/* ---- what is refused ---- */

static void client_refusals(void)
{
    asked("GET / HTTP/1.1\r\n\r\n", 400, nullptr, "no Host");
    asked("GET / HTTP/1.0\r\n\r\n", 200, "0|/|", "no Host in HTTP/1.0: who only looks may");
    asked("PUT / HTTP/1.0\r\nContent-Length: 1\r\n\r\nx", 400, "no Host", "who writes may not");
    asked("GET / HTTP/1.1\r\nHost: a\r\nX-Test:\r\n folded\r\n\r\n", 400, nullptr,
          "a folded header");
    asked("GET / HTTP/1.1\r\nX-Test: a\r\n\tb\r\nHost: a\r\n\r\n", 400, nullptr,
          "a header folded in its value");
    asked("GET / HTTP/1.1\r\nHost:a \t \r\nX-Test:\t one \t\r\n\r\n", 200, "|one/1|",
          "blanks around a value");
    asked("GET / HTTP/1.1\r\nHost: a\r\nhost: b\r\n\r\n", 400, "more than one Host", "two Hosts");
    asked("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\nx", 400,
          "Content-Length", "two lengths");
    asked("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n"
          "0\r\n\r\n",
          400, "cannot be combined", "a length beside chunks");
    asked("PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n"
          "0\r\n\r\n",
          400, "cannot be combined", "chunks beside a length");
    asked("PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", 400,
          "chunked", "another encoding");
    asked("PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n"
          "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
          400, "chunked", "two encodings");
    asked("PUT / HTTP/1.0\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, nullptr,
          "chunks in HTTP/1.0");
    asked("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 5x\r\n\r\nhello", 400, nullptr,
          "bad length");
    asked("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: -5\r\n\r\nhello", 400, nullptr,
          "negative length");
    asked("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 99999999999999999999999\r\n\r\n", 413,
          nullptr, "length beyond 64 bits");
    asked("PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", 400, nullptr,
          "bad chunk");
    asked("PUT / HTTP/1.1\r\nHost : a\r\nContent-Length: 1\r\n\r\nx", 400, nullptr,
          "blank before the colon");
    asked("GET / HTTP/1.1\r\nHost: a\r\nno colon\r\n\r\n", 400, nullptr, "header without a colon");
    asked("GET / HTTP/1.1\r\nHost: a\r\nX Y: 1\r\n\r\n", 400, "header name", "blank in a name");
    asked("BREW / HTTP/1.1\r\nHost: a\r\n\r\n", 405, "unknown method", "unknown method");
    struct http_heard h = ask("BREW /elsewhere HTTP/1.1\r\nHost: a\r\n\r\n");
    is_i64(h.status, 404, "the user has the last word on a refusal");
    is_str(http_heard_header(&h, "X-Path"), "/elsewhere", "and knows what is refused");
    is_str(http_heard_header(&h, "Connection"), "close", "the connection is closed all the same");
    http_forget(&h);
    asked("get / HTTP/1.1\r\nHost: a\r\n\r\n", 405, nullptr, "methods are case-sensitive");
    asked("OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n", 400, "slash", "no slash");
    asked("GET http://a/x HTTP/1.1\r\nHost: a\r\n\r\n", 200, "0|/x|", "absolute target");
    asked("GET http://a HTTP/1.1\r\nHost: a\r\n\r\n", 200, "0|/|",
          "absolute target without a path");
    asked("GET /a\tb HTTP/1.1\r\nHost: a\r\n\r\n", 400, "control", "control character");
    asked("GET / HTTP/2.0\r\nHost: a\r\n\r\n", 505, nullptr, "another version");
    asked("GET /a b HTTP/1.1\r\nHost: a\r\n\r\n", 400, "%20", "blank in the target");
    asked("\x16\x03\x01\x02garbage\r\n\r\n", 400, "does not use TLS", "a TLS handshake");
    asked("\x01", 400, "not an HTTP request", "garbage is refused at its first byte");
    h = ask("GET /split HTTP/1.1\r\nHost: a\r\n\r\n");
    is_str(http_heard_header(&h, "X-Second"), "", "a header's value cannot add a header");
    http_forget(&h);
    static const char nul[] = "GET /a\0b HTTP/1.1\r\nHost: a\r\n\r\n";
    int fd = http_dial(f.port);
    http_say_bytes(fd, nul, sizeof(nul) - 1);
    h = http_hear(fd, false);
    is_i64(h.status, 400, "NUL in the target");
    http_forget(&h);
    close(fd);
    char many[4096];
    size_t at = (size_t)snprintf(many, sizeof(many), "GET / HTTP/1.1\r\nHost: a\r\n");
    for (int i = 0; i < LIMIT_HTTP_HEADERS; i++)
        at += (size_t)snprintf(many + at, sizeof(many) - at, "X-%d: y\r\n", i);
    snprintf(many + at, sizeof(many) - at, "\r\n");
    asked(many, 431, "too many headers", "one header too many");
}

static void client_too_large(void)
{
    struct http_heard h;
    int fd = http_dial(f.port);
    http_say(fd, "PUT /kv/x HTTP/1.1\r\nHost: a\r\nContent-Length: 10000000\r\n\r\n");
    h = http_hear(fd, false);
    is_i64(h.status, 413, "a large body is refused before any of it was sent");
    has_str(h.body, "\"limit\":1048576,\"actual\":10000000", "limit and actual");
    http_forget(&h);
    static char waste[1 << 20];
    bool taken = true;
    for (int i = 0; i < 8; i++)
        taken = taken && http_say_bytes(fd, waste, sizeof(waste));
    ok(taken, "what still comes is swallowed, so that the refusal is not lost");
    shutdown(fd, SHUT_WR);
    ok(http_closed(fd), "then closed");
    close(fd);

    fd = http_dial(f.port);
    http_say(fd, "PUT /x HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\n");
    h = http_hear(fd, false);
    is_i64(h.status, 100, "continue");
    http_forget(&h);
    http_say(fd, "abc");
    h = http_hear(fd, false);
    is_i64(h.status, 200, "and done");
    http_forget(&h);
    http_say(fd, "PUT /x HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\n"
                 "Content-Length: 3000000\r\n\r\n");
    h = http_hear(fd, false);
    is_i64(h.status, 413, "no continue for what is refused");
    http_forget(&h);
    close(fd);

    fd = http_dial(f.port);
    http_say(fd, "PUT /x HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n");
    for (int i = 0; i < 3; i++) {
        http_say(fd, "100000\r\n");
        http_say_bytes(fd, waste, sizeof(waste));
        http_say(fd, "\r\n");
    }
    http_say(fd, "0\r\n\r\n");
    h = http_hear(fd, false);
    is_i64(h.status, 413, "a chunked body over the limit, at its end");
    has_str(h.body ? h.body : "", "\"limit\":1048576", "with its limit");
    http_forget(&h);
    close(fd);

    asked("PUT /nobody HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx", 413, "\"limit\":0",
          "no body is allowed here");
    asked("PUT /nobody HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n", 200, nullptr,
          "an empty one is none");
    asked("PUT /refused HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx", 404, "{\"no\":1}",
          "a refusal of the user's own");
    is_u64(f.handled, 2, "nothing of that was handed over but what was good");
}

/* Good requests with bytes changed, cut, doubled: whatever is answered, the server lives on. */
static void client_fuzz(void)
{
    static const char *const seeds[] = {
        "GET /kv/a%00b?x=%2F&y HTTP/1.1\r\nHost: a\r\nX-Test: one\r\n\r\n",
        "PUT /kv/b HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\nvalue",
        "POST /later HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
        "3\r\nabc\r\nA;ext=1\r\n0123456789\r\n0\r\nTrailer: x\r\n\r\n",
        "GET /later HTTP/1.0\r\nHost: a\r\nConnection: keep-alive\r\nX: 1\r\n  folded\r\n\r\n"
        "DELETE /bare HTTP/1.1\r\nHost: a\r\nCookie: a=b; c=\"d\"\r\n\r\n",
    };
    static const char special[] = "\r\n\0 \t:;/?%&=+\"\xff\x7f";
    struct prng random;
    prng_seed(&random, test_seed());
    for (int round = 0; round < 1500; round++) {
        char text[1024];
        const char *seed = seeds[prng_below(&random, sizeof(seeds) / sizeof(seeds[0]))];
        size_t len = strlen(seed);
        memcpy(text, seed, len);
        for (uint64_t n = 1 + prng_below(&random, 4); n > 0 && len > 1; n--) {
            size_t at = prng_below(&random, len);
            size_t run = prng_below(&random, len - at < 20 ? len - at : 20);
            switch (prng_below(&random, 4)) {
            case 0: text[at] = (char)prng_next(&random); break;
            case 1: text[at] = special[prng_below(&random, sizeof(special) - 1)]; break;
            case 2: /* a run is left out */
                memmove(text + at, text + at + run, len - at - run);
                len -= run;
                break;
            default: /* or doubled */
                if (len + run > sizeof(text))
                    break;
                memmove(text + at + run, text + at, len - at);
                len += run;
                break;
            }
        }
        int fd = http_dial(f.port);
        must(fd >= 0);
        http_say_bytes(fd, text, len);
        if (round % 2)
            shutdown(fd, SHUT_WR);
        close(fd);
        if (round % 100 == 99)
            asked("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 200, nullptr,
                  "served after broken requests");
    }
}

/* ---- deadlines ---- */

/* Sends a byte now and then, so never idle, until the other end closes; how long that took. */
static uint64_t drip(const char *text, size_t repeat)
{
    uint64_t from_us = clock_now_us(); /* the server's deadline begins with the connection */
    int fd = http_dial(f.port);
    size_t len = strlen(text), sent = 0;
    struct pollfd p = {.fd = fd, .events = POLLIN};
    http_say_bytes(fd, text, len - repeat);
    while (poll(&p, 1, 20) == 0 && clock_now_us() - from_us < 10000000)
        http_say_bytes(fd, text + len - repeat + sent++ % repeat, 1);
    ok(http_closed(fd), "closed");
    close(fd);
    return (clock_now_us() - from_us) / 1000;
}

/* Large bodies on slow lines: longer on their way than the time for one, and never still. */
static void client_steady(void)
{
    static uint8_t piece[2 * LIMIT_HTTP_PACE_BYTES];
    int fd = http_dial(f.port), small = 64 << 10;
    struct pollfd p = {.fd = fd, .events = POLLIN};
    http_say(fd, "PUT /bare HTTP/1.1\r\nHost: a\r\nContent-Length: 2097152\r\n\r\n");
    const int of_member = http_dial(f.port);
    http_say(of_member, "PUT /member HTTP/1.1\r\nHost: a\r\nContent-Length: 65536\r\n\r\n");
    for (int i = 0; i < 16 && poll(&p, 1, 150) == 0; i++) {
        http_say_bytes(fd, piece, sizeof(piece));
        http_say_bytes(of_member, piece, 4096);
    }
    struct http_heard h = http_hear(of_member, false);
    is_i64(h.status, 200, "a member's body needs only its share of the pace");
    http_forget(&h);
    close(of_member);
    h = http_hear(fd, false);
    is_i64(h.status, 204, "a large body has the time again for each part of it");
    http_forget(&h);
    close(fd);
    fd = http_dial(f.port);
    setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof(small));
    http_say(fd, "GET /big HTTP/1.1\r\nHost: a\r\n\r\n");
    uint64_t from_us = clock_now_us();
    bool open = true;
    while (open && clock_now_us() - from_us < 2500000) {
        for (size_t got = 0; open && got < sizeof(piece);) {
            ssize_t n = recv(fd, piece, sizeof(piece) - got, 0);
            open = n > 0;
            got += (size_t)n;
        }
        poll(nullptr, 0, 100);
    }
    ok(open, "so has a large reply");
    close(fd);
}

static void test_steady(void)
{
    begin();
    f.options.body_timeout_ms = 1000;
    serve(client_steady);
    end();
}

static void client_slow(void)
{
    uint64_t took_ms = drip("GET / HTTP/1.1\r\nX: aaaa", 4);
    ok(took_ms >= 290 && took_ms < 5000, "slow headers end at the deadline (%d ms)", (int)took_ms);
    took_ms = drip("G", 1);
    ok(took_ms >= 290 && took_ms < 5000, "so does a slow request line (%d ms)", (int)took_ms);
    took_ms = drip("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 9999\r\n\r\nab", 2);
    ok(took_ms >= 290 && took_ms < 5000, "so does a slow body (%d ms)", (int)took_ms);
    int fd = http_dial(f.port);
    ok(http_closed(fd), "a client that says nothing is closed");
    close(fd);
    asked("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 9999\r\n\r\nab", 408, "timed out",
          "a body that stands still");
    fd = http_dial(f.port);
    uint64_t from_us = clock_now_us(); /* the idle time begins before the reply is read */
    http_say(fd, "GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    struct http_heard h = http_hear(fd, false);
    is_i64(h.status, 200, "a quick one is served");
    http_forget(&h);
    ok(http_closed(fd), "idle, it is closed");
    took_ms = (clock_now_us() - from_us) / 1000;
    ok(took_ms >= 190 && took_ms < 5000, "after the idle time (%d ms)", (int)took_ms);
    close(fd);
    fd = http_dial(f.port);
    http_say(fd, "GET /big HTTP/1.1\r\nHost: a\r\n\r\n");
    struct pollfd p = {.fd = fd, .events = POLLRDHUP};
    is_i64(poll(&p, 1, 10000), 1, "a client that does not read its reply is cut off");
    close(fd);
    fd = http_dial(f.port);
    http_say(fd, "GET /hold HTTP/1.1\r\nHost: a\r\n\r\n");
    wait_held(1);
    struct pollfd quiet = {.fd = fd, .events = POLLIN};
    is_i64(poll(&quiet, 1, 600), 0, "a request that waits for its answer has no deadline here");
    release_held();
    h = http_hear(fd, false);
    is_str(h.body, "released", "and is answered");
    http_forget(&h);
    close(fd);
}

static void test_slow(void)
{
    begin();
    f.options.header_timeout_ms = 300;
    f.options.body_timeout_ms = 300;
    f.options.idle_timeout_ms = 200;
    serve(client_slow);
    ok(http_server_refused(f.server) >= 5, "counted");
    end();
}

/* ---- clients that go, many clients ---- */

static void client_gone(void)
{
    for (int i = 0; i < 20; i++) {
        int fd = http_dial(f.port);
        http_say(fd, "PUT /hold HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc");
        wait_held((unsigned)i + 1);
        if (i % 2) { /* a reset */
            struct linger now = {.l_onoff = 1};
            setsockopt(fd, SOL_SOCKET, SO_LINGER, &now, sizeof(now));
        }
        close(fd);
    }
    release_held();
    asked("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 200, nullptr, "served after replies to nobody");
    int fd = http_dial(f.port);
    http_say(fd, "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\na");
    close(fd);
    fd = http_dial(f.port);
    http_say(fd, "PUT / HT");
    close(fd);
    asked("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 200, nullptr, "served after half requests");
}

static void went(int fd, bool reset)
{
    struct linger now = {.l_onoff = 1};
    if (reset)
        setsockopt(fd, SOL_SOCKET, SO_LINGER, &now, sizeof(now));
    close(fd);
    pthread_mutex_lock(&f.lock);
    f.client_went = true;
    pthread_cond_broadcast(&f.changed);
    pthread_mutex_unlock(&f.lock);
}

enum { GONE_COMPANY = 48, GONE = 10 };
static int company[GONE_COMPANY];

/* A connection ends while the handler has its request, which stays the handler's. */
static void client_gone_at_once(void)
{
    for (unsigned i = 0; i < GONE_COMPANY; i++) {
        company[i] = http_dial(f.port);
        http_say(company[i], "GET /hold HTTP/1.1\r\nHost: a\r\n\r\n");
        wait_held(i + 1);
    }
    for (unsigned i = 0; i < GONE; i++) {
        int fd = http_dial(f.port);
        http_say(fd, "PUT /hold?until=gone HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc");
        wait_held(GONE_COMPANY + i + 1);
        went(fd, i % 2 == 0);
    }
    asked("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 200, nullptr, "served beside requests of nobody");
}

static void client_released(void)
{
    release_held();
    asked("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 200, nullptr, "served after replies to nobody");
}

static void test_gone_at_once(void)
{
    begin();
    serve(client_gone_at_once);
    is_u64(http_server_pending(f.server), GONE_COMPANY + GONE,
           "what nobody waits for is still with the handler");
    const struct http_request *first = f.held[GONE_COMPANY];
    ok(http_request_gone(first), "which learns of a reset");
    is_str(http_request_header(first, "Host", nullptr), "a", "its headers are there");
    is_u64(first->body.len, 3, "its body is there");
    f.held_count -= GONE / 2; /* the others are left to the server's end */
    serve(client_released);
    is_u64(http_server_pending(f.server), GONE / 2, "answered, they are no more");
    f.held_count = 0;
    end();
    struct http_heard h = http_hear(company[0], false);
    is_str(h.body ? h.body : "", "released", "who had waited with them was answered");
    http_forget(&h);
    for (unsigned i = 0; i < GONE_COMPANY; i++)
        close(company[i]);
}

/* It has said all that it has to say, and listens. */
static void client_half(void)
{
    int fd = http_dial(f.port);
    http_say(fd, "GET /hold HTTP/1.1\r\nHost: a\r\n\r\n");
    shutdown(fd, SHUT_WR);
    wait_held(1);
    release_held();
    struct http_heard h = http_hear(fd, false);
    is_str(h.body ? h.body : "", "released", "a client that has ended its side is answered");
    http_forget(&h);
    close(fd);
}

/* Whoever waits for a large body learns that it is on its way. */
static void client_parts(void)
{
    int fd = http_dial(f.port);
    http_say(fd, "POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nab");
    pthread_mutex_lock(&f.lock);
    while (f.parts == 0)
        pthread_cond_wait(&f.changed, &f.lock);
    ok(f.handled == 0, "a part of a body is told before the rest has come");
    pthread_mutex_unlock(&f.lock);
    http_say(fd, "cd");
    struct http_heard h = http_hear(fd, false);
    ok(h.status == 200 && f.parts == 1, "its last part is the request, and told as that");
    http_forget(&h);
    close(fd);
}

static void client_crowd(void)
{
    static int fds[CROWD];
    static const char text[] = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    static const char held[] = "PUT /hold HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx";
    unsigned good = 0;
    for (int i = 0; i < CROWD; i++)
        must((fds[i] = http_dial(f.port)) >= 0);
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < CROWD; i++)
            http_say(fds[i], round == 1 ? held : text);
        if (round == 1) {
            wait_held(CROWD);
            release_held();
        }
        for (int i = 0; i < CROWD; i++) {
            struct http_heard h = http_hear(fds[i], false);
            good += h.status == 200;
            http_forget(&h);
        }
    }
    is_u64(good, 3 * CROWD, "all of %d connections are served, three times", CROWD);
    for (int i = 0; i < CROWD; i++)
        close(fds[i]);
}

static void test_crowd(void)
{
    begin();
    serve(client_crowd);
    ok(http_server_connections(f.server) <= CROWD, "counted");
    end();
}

/* No response may contain anything of another one. */
static void client_varied(void)
{
    enum { CLIENTS = 100, ROUNDS = 20 };
    int fds[CLIENTS];
    unsigned good = 0;
    char text[80], number[16];
    for (int i = 0; i < CLIENTS; i++)
        fds[i] = http_dial(f.port);
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned i = 0; i < CLIENTS; i++) {
            snprintf(text, sizeof(text), "GET /varied?%u HTTP/1.1\r\nHost: a\r\n\r\n",
                     round * CLIENTS + i);
            http_say(fds[i], text);
        }
        for (unsigned i = 0; i < CLIENTS; i++) {
            struct http_heard h = http_hear(fds[i], false);
            unsigned n = round * CLIENTS + i;
            snprintf(number, sizeof(number), "%u", n);
            snprintf(text, sizeof(text), "%0*u", 4 + (int)(n / 7 % 3), n);
            good += h.status == 200 && strcmp(h.body, text) == 0 &&
                    strcmp(http_heard_header(&h, "X-Always"), "same") == 0 &&
                    strcmp(http_heard_header(&h, "X-Number"), number) == 0 &&
                    strcmp(http_heard_header(&h, "X-Third"), n % 3 ? "" : number) == 0;
            http_forget(&h);
        }
    }
    is_u64(good, CLIENTS * ROUNDS, "every reply has its own body and headers");
    for (int i = 0; i < CLIENTS; i++)
        close(fds[i]);
}

static bool served(int fd, const char *path)
{
    char text[100];
    snprintf(text, sizeof(text), "GET %s HTTP/1.1\r\nHost: a\r\n\r\n", path);
    http_say(fd, text);
    struct http_heard h = http_hear(fd, false);
    http_forget(&h);
    return h.status == 200;
}

static void client_limit(void)
{
    int fds[4];
    for (int i = 0; i < 4; i++) {
        fds[i] = http_dial(f.port);
        http_say(fds[i], "GET /hold HTTP/1.1\r\nHost: a\r\n\r\n");
        wait_held((unsigned)i + 1);
    }
    asked("", 429, "too many connections", "over the limit while all are busy: silent");
    static char put[300 << 10];
    int over = http_dial(f.port);
    http_say(over, "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 307200\r\n\r\n");
    ok(http_say_bytes(over, put, sizeof(put)), "a request over the limit is sent whole");
    struct http_heard told = http_hear(over, false);
    is_i64(told.status, 429, "and refused in words: no reset takes them away");
    has_str(told.body ? told.body : "", "too many connections", "reason");
    http_forget(&told);
    close(over);
    release_held();
    for (int i = 0; i < 4; i++) {
        struct http_heard h = http_hear(fds[i], false);
        is_i64(h.status, 200, "those that were there are served");
        http_forget(&h);
    }
    asked("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 429, "too many connections",
          "who was served a moment ago is not idle");
    asked("GET /probe HTTP/1.1\r\nHost: a\r\n\r\n", 200, nullptr, "who only looks is answered");
    int next = http_dial(f.port);
    for (uint64_t until = clock_now_us() + 10000000;
         !served(next, "/") && clock_now_us() < until;) {
        close(next);
        next = http_dial(f.port);
    }
    ok(served(next, "/"), "an idle one makes room");
    close(next);
    ok(http_closed(fds[0]) || http_closed(fds[1]), "the one that was idle longest");
    for (int i = 0; i < 4; i++)
        close(fds[i]);
}

static void test_limit(void)
{
    begin();
    f.options.connections_max = 4;
    serve(client_limit);
    end();
}

/* Clients hold all their places, and more of them come than may wait at the door. */
static void client_members(void)
{
    enum { SILENT = 2 * LIMIT_HTTP_DOOR };
    int busy[4], silent[SILENT], kept = http_dial(f.port), late[8];
    unsigned good = 0;
    ok(served(kept, "/member"), "a member is served");
    for (unsigned i = 0; i < 4; i++) {
        busy[i] = http_dial(f.port);
        http_say(busy[i], "GET /hold HTTP/1.1\r\nHost: a\r\n\r\n");
        wait_held(i + 1);
    }
    for (int i = 0; i < SILENT; i++)
        silent[i] = http_dial(f.port);
    for (int i = 0; i < 8; i++)
        good += served(late[i] = http_dial(f.port), "/member");
    is_u64(good, 8, "members get in over the limit, and past a crowd that says nothing");
    asked("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 429, "too many connections", "a client does not");
    ok(served(kept, "/member"), "a member's idle connection was not closed for a client");
    for (int i = 0; i < 8; i++)
        close(late[i]);
    for (int i = 0; i < SILENT; i++)
        close(silent[i]);
    release_held();
    for (int i = 0; i < 4; i++) {
        struct http_heard h = http_hear(busy[i], false);
        http_forget(&h);
        close(busy[i]);
    }
    close(kept);
}

/* Whoever pretends to be a member has their places at most, and no member is kept out for it. */
static void client_pretenders(void)
{
    enum { MANY = LIMIT_HTTP_MEMBERS + 4 };
    int fds[MANY];
    unsigned good = 0;
    for (int i = 0; i < MANY; i++)
        good += served(fds[i] = http_dial(f.port), "/member");
    is_u64(good, MANY, "as many as members may be, and clients");
    int fd = http_dial(f.port);
    ok(served(fd, "/member"), "one more is served: who was idle for longest has gone");
    close(fd);
    for (int i = 0; i < MANY; i++)
        close(fds[i]);
}

static void test_members(void)
{
    begin();
    f.options.connections_max = 4;
    serve(client_members);
    end();
    begin();
    f.options.connections_max = 4;
    serve(client_pretenders);
    end();
}

/* However long a head is: an answer, or nothing was done. */
static void client_long_heads(void)
{
    static char text[64 << 10];
    unsigned silent = 0, refused = 0;
    for (int bytes = LIMIT_HTTP_HEAD_BYTES - 100; bytes < LIMIT_HTTP_HEAD_BYTES; bytes++) {
        unsigned before = f.handled;
        snprintf(text, sizeof(text),
                 "PUT / HTTP/1.1\r\nHost: a\r\nCookie: %0*d\r\nContent-Length: 1\r\n\r\nx", bytes,
                 1);
        struct http_heard h = ask(text);
        silent += h.status != 200 && f.handled != before;
        refused += h.status == 431;
        http_forget(&h);
    }
    is_u64(silent, 0, "nothing is done without an answer");
    ok(refused > 0, "what exceeds the limit is refused (%u)", refused);
    snprintf(text, sizeof(text), "GET /location?%0*d HTTP/1.1\r\nHost: a\r\n\r\n",
             3 * LIMIT_KEY_BYTES, 1);
    int fd = http_dial(f.port);
    http_say(fd, text);
    is_i64(recv(fd, text, 12, MSG_WAITALL), 12, "a reply whose head names the longest key");
    ok(memcmp(text, "HTTP/1.1 307", 12) == 0, "has room");
    close(fd);
}

/* Nothing but the end of their streams tells of them: no deadline comes in time. */
static void client_ends(void)
{
    static const char *const texts[] = {
        "GET / HTTP/1.1\r\nHost: a\r\n\r\n", "GET / HT",
        "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nabc"};
    for (int i = 0; i < 60; i++) {
        int fd = http_dial(f.port);
        http_say(fd, texts[i % 3]);
        shutdown(fd, SHUT_WR);
        if (i % 3 == 0) {
            struct http_heard h = http_hear(fd, false);
            must(h.status == 200);
            http_forget(&h);
        }
        close(fd);
    }
    uint64_t from_us = clock_now_us();
    bool alone = false;
    int fd = http_dial(f.port);
    while (!alone && clock_now_us() - from_us < 8000000) {
        http_say(fd, "GET /count HTTP/1.1\r\nHost: a\r\n\r\n");
        struct http_heard h = http_hear(fd, false);
        alone = strcmp(h.body, "1") == 0;
        http_forget(&h);
        poll(nullptr, 0, alone ? 0 : 20);
    }
    ok(alone, "clients that have gone are noticed (%d ms)",
       (int)((clock_now_us() - from_us) / 1000));
    close(fd);
}

static void test_ends(void)
{
    begin();
    f.options.header_timeout_ms = f.options.body_timeout_ms = f.options.idle_timeout_ms = 60000;
    serve(client_ends);
    end();
}

/* Bodies that lack their last byte fill what there is for them. */
static void client_bodies(void)
{
    static const char head[] = "PUT %s HTTP/1.1\r\nHost: a\r\nContent-Length: 1048576\r\n\r\n";
    static char value[BODY_MAX], text[100];
    int fds[4];
    snprintf(text, sizeof(text), head, "/echo");
    for (unsigned i = 0; i < 4; i++) {
        fds[i] = http_dial(f.port);
        http_say(fds[i], text);
        http_say_bytes(fds[i], value, sizeof(value) - 1);
    }
    struct pollfd p = {.fd = -1, .events = POLLIN};
    for (int i = 0; i < 100 && (p.fd < 0 || poll(&p, 1, 100) == 0); i++) {
        close(p.fd); /* taken, since the others had not arrived whole */
        p.fd = http_dial(f.port);
        http_say(p.fd, text);
    }
    struct http_heard h = http_hear(p.fd, false);
    is_i64(h.status, 429, "one more is refused before it is sent");
    http_forget(&h);
    close(p.fd);
    snprintf(text, sizeof(text), head, "/member");
    int fd = http_dial(f.port);
    http_say(fd, text);
    http_say_bytes(fd, value, sizeof(value));
    h = http_hear(fd, false);
    is_i64(h.status, 200, "a member's is taken all the same");
    http_forget(&h);
    close(fd);
    for (int i = 0; i < 4; i++) {
        http_say(fds[i], "x");
        h = http_hear(fds[i], false);
        is_i64(h.status, 200, "the others are done when they are whole");
        http_forget(&h);
        close(fds[i]);
    }
    asked("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx", 200, nullptr,
          "and there is room again");
}

static void test_bodies(void)
{
    begin();
    f.options.bodies_max = 4 * BODY_MAX;
    serve(client_bodies);
    end();
}

/* No descriptors left: the connection is refused, not left waiting, and the loop does not spin. */
static void client_descriptors(void)
{
    struct rlimit old, none;
    int spare = dup(0);
    must(spare >= 0 && getrlimit(RLIMIT_NOFILE, &old) == 0);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    must(fd >= 0);
    int second = http_dial(f.port);
    asked("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 200, nullptr, "before");
    none = old;
    int lowest = dup(0);
    close(lowest);
    none.rlim_cur = (rlim_t)lowest; /* everything below it is in use */
    must(setrlimit(RLIMIT_NOFILE, &none) == 0);
    struct sockaddr_in address;
    socklen_t len = sizeof(address);
    must(getpeername(second, (struct sockaddr *)&address, &len) == 0);
    must(connect(fd, (struct sockaddr *)&address, len) == 0);
    struct http_heard h = http_hear(fd, false);
    ok(h.status == 429 || h.status == 0, "refused without a descriptor (%d)", h.status);
    http_forget(&h);
    must(setrlimit(RLIMIT_NOFILE, &old) == 0);
    asked("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 200, nullptr, "and afterwards all is well");
    close(second);
    close(fd);
    close(spare);
}

/* ---- streams ---- */

static int open_stream(const char *method, unsigned lines, const char *version)
{
    char text[100];
    int fd = http_dial(f.port);
    snprintf(text, sizeof(text), "%s /stream?%u HTTP/%s\r\nHost: a\r\n\r\n", method, lines,
             version);
    http_say(fd, text);
    return fd;
}

/* Returns the body, with its framing, once the connection has ended. */
static const char *read_stream(int fd, struct buf *all)
{
    char piece[4096];
    buf_init(all, 64 << 20);
    for (ssize_t n; (n = recv(fd, piece, sizeof(piece), 0)) > 0;)
        buf_append(all, piece, (size_t)n);
    close(fd);
    return strstr((const char *)all->data, "\r\n\r\n") + 4;
}

static void await_streams_gone(unsigned count)
{
    pthread_mutex_lock(&f.lock);
    while (f.streams_gone < count)
        pthread_cond_wait(&f.changed, &f.lock);
    pthread_mutex_unlock(&f.lock);
}

static int silent_stream;

static void client_streams(void)
{
    enum { LINES = 20000 };
    struct buf all;
    unsigned line = 0;
    const char *at = read_stream(open_stream("GET", LINES, "1.1"), &all);
    for (; strncmp(at, "3e8\r\n", 5) == 0 && strtoul(at + 5, nullptr, 10) == line; line++)
        at += 5 + STREAM_PIECE + 2;
    is_u64(line, LINES, "a stream arrives whole and in order, in chunks");
    is_str(at, "0\r\n\r\n", "and ends with the last chunk");
    buf_release(&all);
    pthread_mutex_lock(&f.lock);
    ok(f.stream_pauses >= LINES * STREAM_PIECE / (LIMIT_HTTP_STREAM_BYTES + STREAM_PIECE) - 1,
       "it paused whenever its buffer was full");
    pthread_mutex_unlock(&f.lock);
    is_u64(strlen(read_stream(open_stream("GET", 3, "1.0"), &all)), 3 * STREAM_PIECE,
           "HTTP/1.0 gets it without chunks");
    buf_release(&all);
    is_str(read_stream(open_stream("HEAD", 3, "1.1"), &all), "", "HEAD gets no body");
    buf_release(&all);

    int fd = open_stream("GET", 0, "1.1");
    char first;
    must(recv(fd, &first, 1, 0) == 1);
    shutdown(fd, SHUT_WR);
    await_streams_gone(1);
    is_u64(f.streams_gone, 1, "a silent stream learns that its client has gone");
    close(fd);

    fd = open_stream("GET", 1000000000, "1.1");
    await_streams_gone(2);
    pthread_mutex_lock(&f.lock);
    ok(f.streamed < 64 << 20, "a client that does not read holds up its stream, and is cut off");
    pthread_mutex_unlock(&f.lock);
    close(fd);
    silent_stream = open_stream("GET", 0, "1.1");
    must(recv(silent_stream, &first, 1, 0) == 1);
}

static void test_streams(void)
{
    begin();
    f.options.body_timeout_ms = 500;
    serve(client_streams);
    is_u64(http_server_pending(f.server), 0, "an open stream does not hold up a stop");
    end();
    is_u64(f.streams_gone, 3, "and learns of it");
    close(silent_stream);
}

/* ---- life ---- */

static int stop_fds[3];

static void client_stop(void)
{
    for (int i = 0; i < 3; i++) {
        stop_fds[i] = http_dial(f.port);
        http_say(stop_fds[i], "GET /hold HTTP/1.1\r\nHost: a\r\n\r\n");
        wait_held((unsigned)i + 1);
    }
}

static void client_after_quiesce(void)
{
    is_i64(http_dial(f.port), -1, "no new connections");
    release_held();
    struct http_heard h = http_hear(stop_fds[0], false);
    is_str(h.body, "released", "what is open goes on");
    is_str(http_heard_header(&h, "Connection"), "close", "and is told to go elsewhere");
    http_forget(&h);
}

static void test_stop(void)
{
    begin();
    serve(client_stop);
    is_u64(http_server_pending(f.server), 3, "three wait for an answer");
    f.held_count = 1; /* the others are left to the server */
    http_server_quiesce(f.server);
    serve(client_after_quiesce);
    is_u64(http_server_pending(f.server), 2, "two still wait");
    f.held_count = 0;
    end();
    for (int i = 1; i < 3; i++) {
        struct http_heard h = http_hear(stop_fds[i], false);
        is_i64(h.status, 503, "stopping answers what is pending");
        has_str(h.body ? h.body : "", "the server is shutting down", "and says why");
        http_forget(&h);
        ok(http_closed(stop_fds[i]), "and closes");
    }
    for (int i = 0; i < 3; i++)
        close(stop_fds[i]);
}

static void test_start(void)
{
    begin();
    struct http_server *second = nullptr;
    struct err err = {.code = 0};
    must(http_server_start(f.loop, &f.options, &f.server, &err) == 0);
    f.options.port = http_server_port(f.server);
    ok(f.options.port != 0, "port 0 is any free one");
    char name[32];
    snprintf(name, sizeof(name), "127.0.0.1:%u", f.options.port);
    is_i64(http_server_start(f.loop, &f.options, &second, &err), ERR_IO, "a taken port");
    has_str(err.text, name, "named");
    has_str(err.text, "in use", "with the reason");
    f.options.port = 0;
    f.options.host = "localhost";
    is_i64(http_server_start(f.loop, &f.options, &second, &err), ERR_IO, "a name is no address");
    f.options.host = "8.8.8.8";
    is_i64(http_server_start(f.loop, &f.options, &second, &err), ERR_IO, "somebody else's address");
    has_str(err.text, "8.8.8.8", "named");
    f.options.host = "0.0.0.0";
    is_i64(http_server_start(f.loop, &f.options, &second, &err), 0, "all addresses");
    http_server_stop(second);
    f.options.host = "::1";
    if (http_server_start(f.loop, &f.options, &second, &err) == 0) {
        ok(http_server_port(second) != 0, "IPv6");
        http_server_stop(second);
    } else {
        skip("IPv6", "there is none here");
    }
    http_server_stop(nullptr);
    end();
}

static void test_with_threads(unsigned count, rlim_t descriptors)
{
    diag("%u I/O threads", count);
    f.thread_count = count;
    test_start();
    test_streams();
    whole_case(client_echo);
    whole_case(client_sizes);
    whole_case(client_later);
    whole_case(client_varied);
    whole_case(client_refusals);
    whole_case(client_too_large);
    whole_case(client_fuzz);
    test_steady();
    test_slow();
    whole_case(client_gone);
    test_gone_at_once();
    whole_case(client_half);
    whole_case(client_parts);
    test_limit();
    test_members();
    whole_case(client_long_heads);
    test_ends();
    test_bodies();
    whole_case(client_descriptors);
    test_stop();
    if (descriptors >= 2 * CROWD + 100)
        test_crowd();
    else
        skip("many connections", "too few descriptors");
}

/* An argument chooses one number of I/O threads. */
int main(int argc, char **argv)
{
    struct rlimit files;
    must(getrlimit(RLIMIT_NOFILE, &files) == 0);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    if (argc == 1)
        test_with_threads(0, files.rlim_max);
    test_with_threads(argc > 1 ? (unsigned)strtoul(argv[1], nullptr, 10) : 1, files.rlim_max);
    return done();
}

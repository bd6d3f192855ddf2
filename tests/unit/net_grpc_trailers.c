/* The trailers of a gRPC error reach a client that is as strict about HTTP/2 as nghttp2. */
#include <arpa/inet.h>
#include <nghttp2/nghttp2.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/net/grpc/grpc_server_internal.h"
#include "tests/support/cases.h"

enum { TEXT_BYTES = 4096 };

struct trial {
    struct grpc_answer answer;
    uint16_t port;
    struct loop_wake *done;

    /* What the client has seen. */
    char message[TEXT_BYTES], detail[TEXT_BYTES];
    bool closed;
    uint32_t reset_code;
};

/* ---- the client ---- */

static int on_header(nghttp2_session *, const nghttp2_frame *, const uint8_t *name, size_t,
                     const uint8_t *value, size_t len, uint8_t, void *trial)
{
    struct trial *t = trial;
    if (strcmp((const char *)name, "grpc-message") == 0)
        snprintf(t->message, TEXT_BYTES, "%.*s", (int)len, (const char *)value);
    if (strcmp((const char *)name, "detail") == 0)
        snprintf(t->detail, TEXT_BYTES, "%.*s", (int)len, (const char *)value);
    return 0;
}

static int on_close(nghttp2_session *, int32_t, uint32_t code, void *trial)
{
    struct trial *t = trial;
    t->closed = true;
    t->reset_code = code;
    return 0;
}

static void exchange(struct trial *t, nghttp2_session *session, int fd)
{
    uint8_t in[TEXT_BYTES];
    const uint8_t *out;
    for (;;) {
        for (ssize_t len; (len = nghttp2_session_mem_send(session, &out)) > 0;)
            if (send(fd, out, (size_t)len, MSG_NOSIGNAL) != len)
                return;
        ssize_t len = t->closed ? 0 : recv(fd, in, sizeof(in), 0);
        if (len <= 0 || nghttp2_session_mem_recv(session, in, (size_t)len) < 0)
            return;
    }
}

static void *call_once(void *trial)
{
    static char fields[][2][20] = {{":method", "POST"},
                                   {":scheme", "http"},
                                   {":authority", "127.0.0.1"},
                                   {":path", "/test/Fail"},
                                   {"content-type", "application/grpc"}};
    enum { FIELDS = sizeof(fields) / sizeof(fields[0]) };
    struct trial *t = trial;
    nghttp2_nv head[FIELDS];
    nghttp2_session_callbacks *callbacks;
    nghttp2_session *session;
    for (size_t i = 0; i < FIELDS; i++)
        head[i] = (nghttp2_nv){(uint8_t *)fields[i][0], (uint8_t *)fields[i][1],
                               strlen(fields[i][0]), strlen(fields[i][1]), NGHTTP2_NV_FLAG_NONE};
    nghttp2_session_callbacks_new(&callbacks);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
    nghttp2_session_client_new(&session, callbacks, t);
    nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, nullptr, 0);
    nghttp2_submit_request(session, nullptr, head, FIELDS, nullptr, nullptr);
    struct sockaddr_in to = {
        .sin_family = AF_INET, .sin_port = htons(t->port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    if (fd >= 0) {
        if (connect(fd, (struct sockaddr *)&to, sizeof(to)) == 0)
            exchange(t, session, fd);
        close(fd);
    }
    nghttp2_session_del(session);
    nghttp2_session_callbacks_del(callbacks);
    loop_wake_send(t->done);
    return nullptr;
}

/* ---- the server ---- */

/* A streamed call reaches the handler without a request message. */
static bool streams(const char *)
{
    return true;
}

static void handle(void *trial, struct grpc_call *call)
{
    grpc_reply(call, &((struct trial *)trial)->answer);
}

static void stop(void *loop)
{
    loop_stop(loop);
}

/* Fails one call with this message, and with this value of the trailer "detail". */
static struct trial fail_call(const char *message, const char *detail)
{
    const struct grpc_trailer trailer = {"detail", detail};
    struct trial t = {
        .answer = {GRPC_NOT_FOUND, message, .trailers = &trailer, .trailer_count = 1}};
    const struct grpc_server_options options = {.host = "127.0.0.1",
                                                .connections_max = 10,
                                                .message_max = TEXT_BYTES,
                                                .streams = streams,
                                                .handle = handle,
                                                .self = &t};
    struct loop *loop;
    struct grpc_server *server;
    pthread_t client;
    REQUIRE(loop_new(&loop, nullptr) == 0);
    REQUIRE(grpc_server_start(loop, &options, &server, nullptr) == 0);
    t.port = grpc_server_port(server);
    t.done = loop_wake_new(loop, stop, loop);
    REQUIRE(t.done);
    REQUIRE(pthread_create(&client, nullptr, call_once, &t) == 0);
    loop_run(loop);
    pthread_join(client, nullptr);
    grpc_server_stop(server);
    loop_wake_free(t.done);
    loop_free(loop);
    CHECK(t.closed);
    CHECK_EQ(t.reset_code, NGHTTP2_NO_ERROR);
    t.answer = (struct grpc_answer){};
    return t;
}

/* ---- the cases ---- */

/* RFC 9113 §8.2.1 */
static void outer_spaces_are_replaced(void)
{
    struct trial t = fail_call(" no such key ", " a b ");
    CHECK(strcmp(t.message, "%20no such key%20") == 0);
    CHECK(strcmp(t.detail, "?a b?") == 0);
}

static void cut_leaves_no_space(void)
{
    char text[TEXT_BYTES] = "";
    memset(text, 'x', sizeof(text) - 1);
    text[MESSAGE_SHOWN - 1] = text[GRPC_TRAILER_BYTES - 1] = ' ';
    struct trial t = fail_call(text, text);
    CHECK(strcmp(t.message + MESSAGE_SHOWN - 2, "x%20") == 0);
    CHECK(strcmp(t.detail + GRPC_TRAILER_BYTES - 2, "x?") == 0);
}

static const struct test_case cases[] = {
    {"no trailer begins or ends with a space", outer_spaces_are_replaced},
    {"… even if it is cut after a word", cut_leaves_no_space},
};
CASES_MAIN(cases)

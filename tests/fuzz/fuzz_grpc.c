/*
 * The gRPC server, as a client that sends anything sees it. The first byte chooses: 1, the
 * connection begins as HTTP/2 wants it; 2, calls are answered when their client has gone; 4, their
 * requests are streamed. No connection and no call may be left.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/net/grpc/grpc_server.h"
#include "lib/net/loop.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/grpc_call.h"

enum { HELD_MAX = 1000, MESSAGE_MAX = 32 };

static struct loop *loop;
static struct loop_wake *again;
static struct grpc_server *server;
static struct grpc_call *held[HELD_MAX];
static size_t held_count;
static bool holds, streamed, came, handled;
static unsigned delivered;

static void answer(struct grpc_call *call)
{
    struct buf body;
    buf_init(&body, call->message.len);
    buf_append(&body, call->message.data, call->message.len);
    if (call->message.len % 2) {
        grpc_reply(call, &(struct grpc_answer){.status = GRPC_OK, .body = &body});
    } else {
        buf_release(&body);
        grpc_reply(call, &(struct grpc_answer){.status = GRPC_NOT_FOUND, .message = call->method});
    }
}

static bool has(const char *method)
{
    return !strchr(method, '?');
}

/* ---- streamed requests ---- */

static bool streams(const char *)
{
    return streamed;
}

/* `user` is set while the call is held. */
static void hold(struct grpc_call *call, bool on)
{
    call->user = on ? call : nullptr;
    grpc_hold(call, on);
}

static void on_drained(struct grpc_call *call)
{
    FUZZ_CHECK(!grpc_gone(call) && grpc_buffered(call) == 0);
    hold(call, false);
}

static void on_gone(struct grpc_call *call)
{
    FUZZ_CHECK(grpc_gone(call));
    if (holds && held_count < HELD_MAX)
        held[held_count++] = call;
    else
        answer(call);
}

/* Each message is echoed, and its first byte chooses what else happens. */
static void on_message(struct grpc_call *call, struct slice message)
{
    struct buf body;
    FUZZ_CHECK(!call->user && !grpc_gone(call) && message.len <= MESSAGE_MAX);
    delivered++;
    buf_init(&body, message.len);
    buf_append(&body, message.data, message.len);
    grpc_queue(call, &body);
    switch (message.len > 0 ? message.data[0] : 0) {
    case 'h': hold(call, true); break;
    case 'r': answer(call); break;
    case 'c':
        grpc_cut(call, GRPC_UNAVAILABLE, call->metadata[0]);
        on_gone(call);
        break;
    default: break;
    }
}

static void on_half_closed(struct grpc_call *call)
{
    FUZZ_CHECK(!call->user && !grpc_gone(call));
    if (!holds)
        answer(call);
}

/* ---- the server ---- */

static void handle(void *, struct grpc_call *call)
{
    static const struct grpc_flow flow = {.drained = on_drained,
                                          .gone = on_gone,
                                          .message = on_message,
                                          .half_closed = on_half_closed};
    handled = true;
    if (streamed) {
        if (grpc_keep(call))
            grpc_follow(call, &flow);
        return;
    }
    if (call->message.len % 3 == 2) {
        struct buf empty;
        if (!grpc_keep(call))
            return;
        buf_init(&empty, 0);
        FUZZ_CHECK(grpc_send(call, &empty));
    }
    if (holds && held_count < HELD_MAX)
        held[held_count++] = call;
    else
        answer(call);
}

static void ignore(void *)
{
}

/* The server ends connections behind this: another iteration tells. */
static void look(void *)
{
    came |= grpc_server_connections(server) > 0;
    if (came && grpc_server_connections(server) == 0)
        loop_stop(loop);
    else
        loop_wake_send(again);
}

static void start(void)
{
    struct grpc_server_options options = {.host = "127.0.0.1",
                                          .connections_max = 10,
                                          .message_max = MESSAGE_MAX,
                                          .metadata = {"m"},
                                          .streams = streams,
                                          .has = has,
                                          .handle = handle};
    FUZZ_CHECK(loop_new(&loop, nullptr) == 0);
    FUZZ_CHECK(grpc_server_start(loop, &options, &server, nullptr) == 0);
    FUZZ_CHECK((again = loop_wake_new(loop, ignore, nullptr)) != nullptr);
    loop_every_iteration(loop, look, nullptr);
}

static void say(int fd, const void *bytes, size_t len)
{
    FUZZ_CHECK(send(fd, bytes, len, MSG_NOSIGNAL) == (ssize_t)len);
}

static void visit(const uint8_t *data, size_t size)
{
    static const char beginning[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0";
    uint8_t choice = fuzz_choose(&data, &size);
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_port = htons(grpc_server_port(server)),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    FUZZ_CHECK(fd >= 0);
    /* The timer of libFuzzer can interrupt the call, and the connection is then made all the same. */
    FUZZ_CHECK(connect(fd, (struct sockaddr *)&to, sizeof(to)) == 0 || errno == EINTR);
    holds = choice & 2;
    streamed = choice & 4;
    came = false;
    if (choice & 1)
        say(fd, beginning, sizeof(beginning) - 1);
    say(fd, data, size);
    shutdown(fd, SHUT_WR);
    loop_run(loop);
    while (held_count > 0)
        answer(held[--held_count]);
    FUZZ_CHECK(grpc_server_pending(server) == 0 && grpc_server_connections(server) == 0);
    close(fd);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (!loop) {
        static const uint8_t seed[] = "\1" GRPC_CALL("\6", "\1", "x"),
                             stream[] = "\5" GRPC_STREAM("x"), compressed[] = "\1" GRPC_COMPRESSED;
        start();
        visit(seed, sizeof(seed) - 1);
        FUZZ_CHECK(handled); /* else nothing behind nghttp2 is tested */
        visit(stream, sizeof(stream) - 1);
        FUZZ_CHECK(delivered > 0);
        handled = false;
        for (int i = 0; i < 10 && !handled; i++) /* a stall can outlast the connection */
            visit(compressed, sizeof(compressed) - 1);
        FUZZ_CHECK(handled);
    }
    visit(data, size);
    return 0;
}

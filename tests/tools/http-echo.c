/* An HTTP server that answers each request with what it has parsed: the method's number, the target, the
 * X-Test header and the body, on four lines. It prints its port, and serves until it is killed. */
#include <stdio.h>

#include "lib/net/http/http_server.h"

enum { BODY_MAX = 1 << 20, TIMEOUT_MS = 60000 };

static size_t body_max(void *, const struct http_request *, struct http_reply *)
{
    return BODY_MAX;
}

static void echo(void *, struct http_request *r)
{
    const char *header = http_request_header(r, "X-Test", nullptr);
    struct http_reply reply = {.status = 200, .body_take = true};
    struct buf text;
    buf_init(&text, 2 * BODY_MAX);
    buf_printf(&text, "%d\n", (int)r->method);
    buf_append(&text, r->path.data, r->path.len);
    buf_append_str(&text, r->query.data ? "?" : "");
    buf_append(&text, r->query.data, r->query.len);
    buf_printf(&text, "\n%s\n", header ? header : "");
    buf_append(&text, r->body.data, r->body.len);
    reply.body = buf_take(&text, &reply.body_len);
    http_reply(r, &reply);
}

int main(void)
{
    const struct http_server_options options = {.host = "127.0.0.1",
                                                .connections_max = 100,
                                                .header_timeout_ms = TIMEOUT_MS,
                                                .body_timeout_ms = TIMEOUT_MS,
                                                .idle_timeout_ms = TIMEOUT_MS,
                                                .body_max = body_max,
                                                .handle = echo};
    struct http_server *server;
    struct loop *loop;
    struct err err;
    if (loop_new(&loop, &err) != 0 || http_server_start(loop, &options, &server, &err) != 0) {
        fprintf(stderr, "http-echo: %s\n", err.text);
        return 1;
    }
    printf("%u\n", http_server_port(server));
    fflush(stdout);
    loop_run(loop);
    return 0;
}

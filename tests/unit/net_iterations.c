/* Bodies that end together: how many of them the server hands over in one iteration of the loop. They are
 * all sent before the loop runs, so it reads them side by side. */
#include <stdio.h>
#include <unistd.h>

#include "lib/base/limits.h"
#include "lib/net/decode_budget.h"
#include "lib/net/http/http_server.h"
#include "lib/net/net_internal.h"
#include "tests/support/http.h"
#include "tests/unit/tap.h"

enum { BODIES = 8, SMALL = LIMIT_HTTP_BODY_STEP_BYTES, LARGE = SMALL + 1 };

struct scene {
    const char *what;
    bool member;
    size_t bytes;
    unsigned until; /* so many are handed over, and the server stops */
    unsigned most;  /* in one iteration */
};

struct stage {
    const struct scene *scene;
    struct loop *loop;
    unsigned handed, in_turn, most;
};

static void handle(void *self, struct http_request *r)
{
    struct stage *s = self;
    s->handed += r->body.len == s->scene->bytes;
    s->in_turn++;
    usleep(DECODE_BUDGET_ITERATION_US); /* each is as costly as a whole iteration may be */
    http_reply(r, &(struct http_reply){.status = 200});
}

static bool member(void *self, const struct http_request *)
{
    const struct stage *s = self;
    return s->scene->member;
}

static size_t body_max(void *, const struct http_request *, struct http_reply *)
{
    return LARGE;
}

static void iteration_ends(void *self)
{
    struct stage *s = self;
    s->most = s->in_turn > s->most ? s->in_turn : s->most;
    s->in_turn = 0;
    if (s->handed >= s->scene->until)
        loop_stop(s->loop);
}

static int send_body(uint16_t port, size_t bytes)
{
    static const char body[LARGE];
    char head[100];
    int fd = http_dial(port);
    snprintf(head, sizeof(head), "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: %zu\r\n\r\n", bytes);
    must(fd >= 0 && http_say(fd, head) && http_say_bytes(fd, body, bytes));
    return fd;
}

static void play(const struct scene *scene)
{
    struct stage s = {.scene = scene};
    const struct http_server_options options = {
        .host = "127.0.0.1",
        .connections_max = BODIES,
        .header_timeout_ms = 60000,
        .body_timeout_ms = 60000,
        .idle_timeout_ms = 60000,
        .self = &s,
        .member = member,
        .body_max = body_max,
        .handle = handle,
    };
    struct http_server *server;
    int fds[BODIES];
    unsigned served = 0, refused = 0;
    must(loop_new(&s.loop, nullptr) == 0 &&
         http_server_start(s.loop, &options, &server, nullptr) == 0);
    loop_hook_add(s.loop, LOOP_LAST, iteration_ends, &s); /* after the server's */
    for (int i = 0; i < BODIES; i++)
        fds[i] = send_body(http_server_port(server), scene->bytes);
    loop_run(s.loop);
    http_server_stop(server);
    for (int i = 0; i < BODIES; i++) {
        struct http_heard h = http_hear(fds[i], false);
        served += h.status == 200;
        refused += h.status == 503;
        http_forget(&h);
        close(fds[i]);
    }
    /* The turn of clients is limited in time, so a busy machine fits fewer into it. */
    ok(scene->member ? s.most == scene->most : s.most <= scene->most, "%s: %u in one iteration",
       scene->what, s.most);
    is_u64(served, scene->until, "%s: served", scene->what);
    is_u64(refused, BODIES - scene->until, "%s: told of the stop", scene->what);
    loop_free(s.loop);
}

int main(void)
{
    enum { FIT = LIMIT_HTTP_ITERATION_BYTES / LARGE + 1 };
    static const struct scene scenes[] = {
        {"large ones of members", true, LARGE, BODIES, FIT},
        {"a stop while they wait", true, LARGE, FIT, FIT},
        {"small ones of members", true, SMALL, BODIES, BODIES},
        {"large ones of clients", false, DECODE_BUDGET_FREE_BYTES, BODIES, 2},
        {"small ones of clients", false, DECODE_BUDGET_FREE_BYTES - 1, BODIES, 5},
    };
    alarm(60); /* a body that is never handed over keeps the loop waiting */
    for (size_t i = 0; i < sizeof(scenes) / sizeof(scenes[0]); i++)
        play(&scenes[i]);
    struct decode_budget spent = {.until_us = 1};
    ok(decode_budget_allows(&spent, DECODE_BUDGET_FREE_BYTES - 1),
       "a small one does not wait for large ones");
    return done();
}

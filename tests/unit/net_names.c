/*
 * Names whose resolver is slow, silent or has something new to say, and the calls that go there.
 * The resolver is this file's.
 */
#include "lib/net/http/http_client.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <pthread.h>
#include <resolv.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/http/http_server.h"
#include "tests/unit/tap.h"

enum { CALLS = 40 };

static struct {
    pthread_mutex_t mutex;
    pthread_cond_t changed;
    const char *address; /* NULL: there is none */
    bool silent;
    unsigned asked, asking;
} resolver = {.mutex = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

/* Before libc's, also for libcurl. */
int getaddrinfo(const char *, const char *, const struct addrinfo *, struct addrinfo **out)
{
    pthread_mutex_lock(&resolver.mutex);
    resolver.asked++;
    resolver.asking++;
    while (resolver.silent)
        pthread_cond_wait(&resolver.changed, &resolver.mutex);
    const char *address = resolver.address;
    resolver.asking--;
    pthread_cond_broadcast(&resolver.changed);
    pthread_mutex_unlock(&resolver.mutex);
    if (!address)
        return EAI_NONAME;
    struct sockaddr_in *in = mem_zalloc(sizeof(*in));
    in->sin_family = AF_INET;
    inet_pton(AF_INET, address, &in->sin_addr);
    *out = mem_zalloc(sizeof(**out));
    **out = (struct addrinfo){.ai_family = AF_INET,
                              .ai_socktype = SOCK_STREAM,
                              .ai_addr = (struct sockaddr *)in,
                              .ai_addrlen = sizeof(*in)};
    return 0;
}

int res_search(const char *, int, int, unsigned char *, int)
{
    h_errno = HOST_NOT_FOUND;
    return -1;
}

int res_querydomain(const char *name, const char *, int class, int type, unsigned char *answer,
                    int anslen)
{
    return res_search(name, class, type, answer, anslen);
}

void freeaddrinfo(struct addrinfo *a)
{
    if (a)
        mem_free(a->ai_addr);
    mem_free(a);
}

static void resolver_says(const char *address, bool silent)
{
    pthread_mutex_lock(&resolver.mutex);
    resolver.address = address;
    resolver.silent = silent;
    pthread_cond_broadcast(&resolver.changed);
    while (!silent && resolver.asking > 0)
        pthread_cond_wait(&resolver.changed, &resolver.mutex);
    pthread_mutex_unlock(&resolver.mutex);
}

static unsigned resolver_asked(void)
{
    pthread_mutex_lock(&resolver.mutex);
    unsigned asked = resolver.asked;
    pthread_mutex_unlock(&resolver.mutex);
    return asked;
}

/* ---- calls ---- */

static struct loop *loop;
static struct http_client *client;
static struct http_server *server;
static unsigned left, good, unsent, nameless;

static void on_done(void *, const struct http_result *r)
{
    good += r->code == 0 && r->status == 200;
    unsent += r->code != 0 && !r->sent;
    nameless += r->trouble == HTTP_NO_NAME;
    if (--left == 0)
        loop_stop(loop);
}

/* Returns how long they took. */
static uint64_t calls_ms(const char *name, unsigned count, uint32_t timeout_ms)
{
    char url[128];
    snprintf(url, sizeof(url), "http://%s:%u/x", name, http_server_port(server));
    struct http_call c = {
        .method = HTTP_PUT, .url = url, .timeout_ms = timeout_ms, .reply_max = 1000};
    uint64_t from_us = clock_now_us();
    good = unsent = nameless = 0;
    left = count;
    for (unsigned i = 0; i < count; i++)
        http_client_call(client, &c, on_done, nullptr);
    loop_run(loop);
    return (clock_now_us() - from_us) / 1000;
}

static void handle(void *, struct http_request *r)
{
    struct http_reply reply = {.status = 200, .body = "ok", .body_len = 2, .close = true};
    http_reply(r, &reply);
}

static void begin(void)
{
    struct http_client_options options = {.connections_per_host = 8, .connect_timeout_ms = 2000};
    struct http_server_options server_options = {.host = "127.0.0.1",
                                                 .connections_max = 100,
                                                 .header_timeout_ms = 10000,
                                                 .body_timeout_ms = 10000,
                                                 .idle_timeout_ms = 10000,
                                                 .handle = handle};
    must(loop_new(&loop, nullptr) == 0);
    must(http_client_new(loop, &options, &client, nullptr) == 0);
    must(http_server_start(loop, &server_options, &server, nullptr) == 0);
}

static void end(void)
{
    http_client_free(client);
    http_server_stop(server);
    loop_free(loop);
}

/* ---- tests: each call needs a connection of its own ---- */

static void known_and_silent(void)
{
    begin();
    resolver_says("127.0.0.1", false);
    calls_ms("one.test", CALLS, 10000);
    is_u64(good, CALLS, "a name that is found");
    is_u64(resolver_asked(), 1, "is looked up once for all");
    resolver_says(nullptr, true);
    calls_ms("one.test", CALLS, 10000);
    is_u64(good, CALLS, "who was found is reached while the resolver is silent");
    unsigned before = resolver_asked();
    ok(calls_ms("two.test", CALLS, 300) < 5000, "who was not is given up in time");
    ok(unsent == CALLS && nameless == CALLS, "and nothing was sent (%u, %u)", unsent, nameless);
    is_u64(resolver_asked(), before + 1, "one look-up waits for all of them");
    calls_ms("one.test", 1, 10000);
    is_u64(good, 1, "others are not held up");
    end(); /* does not wait for the resolver */
    begin();
    calls_ms("one.test", 1, 10000);
    is_u64(good, 1, "another client reaches another port of that host without the resolver");
    end();
    resolver_says(nullptr, false);
}

static void looked_up_ahead(void)
{
    char url[64];
    begin();
    resolver_says("127.0.0.1", false);
    snprintf(url, sizeof(url), "http://ahead.test:%u", http_server_port(server));
    unsigned before = resolver_asked();
    http_client_look_up(url, true);
    while (resolver_asked() == before)
        sched_yield();
    resolver_says(nullptr, true); /* it has answered */
    calls_ms("ahead.test", 1, 10000);
    is_u64(good, 1, "who was looked up ahead is reached while the resolver is silent");
    end();
    resolver_says(nullptr, false);
}

static void moved(void)
{
    begin();
    resolver_says("127.0.0.2", false); /* nobody listens there */
    calls_ms("moved.test", 1, 10000);
    is_u64(unsent, 1, "an address of the past");
    resolver_says("127.0.0.1", false);
    uint64_t from_us = clock_now_us();
    for (good = 0; good == 0 && clock_now_us() - from_us < 20000000;)
        calls_ms("moved.test", 1, 10000);
    ok(clock_now_us() - from_us < 5000000, "the new one is found behind a call that failed");
    end();
}

static void unknown(void)
{
    begin();
    resolver_says(nullptr, false);
    calls_ms("nobody.test", CALLS, 10000);
    is_u64(nameless, CALLS, "a name that nobody has");
    calls_ms("nobody.test", 1, 10000);
    is_u64(nameless, 1, "still");
    end();
}

int main(void)
{
    known_and_silent();
    looked_up_ahead();
    moved();
    unknown();
    return done();
}

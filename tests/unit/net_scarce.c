/*
 * The system gives no socket, or does not let one be watched: that costs the calls that need it,
 * and later ones are served. A system without IPv6 costs nothing.
 */
#include "lib/net/http/http_client.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/net/http/http_server.h"
#include "tests/unit/tap.h"

enum { CALLS = 20 };

static bool no_watch, no_socket;

/* Before libc's, also for libuv. */
int epoll_ctl(int epfd, int op, int fd, struct epoll_event *event)
{
    struct sockaddr_storage peer;
    socklen_t len = sizeof(peer);
    if (no_watch && op == EPOLL_CTL_ADD && getsockname(fd, (struct sockaddr *)&peer, &len) == 0) {
        errno = ENOSPC;
        return -1;
    }
    return (int)syscall(SYS_epoll_ctl, epfd, op, fd, event);
}

int socket(int domain, int type, int protocol)
{
    if (no_socket || domain == AF_INET6) {
        errno = no_socket ? EMFILE : EAFNOSUPPORT;
        return -1;
    }
    return (int)syscall(SYS_socket, domain, type, protocol);
}

static struct loop *loop;
static struct http_client *client;
static struct http_server *server;
static unsigned left, good;

static void on_done(void *, const struct http_result *r)
{
    good += r->code == 0 && r->status == 200;
    if (--left == 0)
        loop_stop(loop);
}

static unsigned served(void)
{
    char url[64];
    snprintf(url, sizeof(url), "http://127.0.0.1:%u/x", http_server_port(server));
    struct http_call c = {.method = HTTP_PUT, .url = url, .timeout_ms = 10000, .reply_max = 1000};
    good = 0;
    left = CALLS;
    for (unsigned i = 0; i < CALLS; i++)
        http_client_call(client, &c, on_done, nullptr);
    loop_run(loop);
    return good;
}

static void handle(void *, struct http_request *r)
{
    struct http_reply reply = {.status = 200, .body = "ok", .body_len = 2, .close = true};
    http_reply(r, &reply);
}

int main(void)
{
    struct http_client_options options = {.connections_per_host = 8, .connect_timeout_ms = 2000};
    struct http_server_options server_options = {.host = "::",
                                                 .connections_max = 100,
                                                 .header_timeout_ms = 10000,
                                                 .body_timeout_ms = 10000,
                                                 .idle_timeout_ms = 10000,
                                                 .handle = handle};
    must(loop_new(&loop, nullptr) == 0);
    must(http_client_new(loop, &options, &client, nullptr) == 0);
    must(http_server_start(loop, &server_options, &server, nullptr) == 0);
    is_u64(served(), CALLS, "without IPv6, :: stands for IPv4");
    no_watch = true;
    is_u64(served(), 0, "a socket that cannot be watched serves nobody");
    no_watch = false;
    is_u64(served(), CALLS, "served again");
    no_socket = true;
    is_u64(served(), 0, "nor does one that is not there");
    no_socket = false;
    is_u64(served(), CALLS, "served again");
    http_client_free(client);
    http_server_stop(server);
    loop_free(loop);
    return done();
}

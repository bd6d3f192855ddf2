/*
 * libcurl asks to start and stop watching its socket for every request. To save that work, a
 * connected socket keeps its watch until it is closed. The watch is disabled only if something
 * arrives while the connection is unused.
 *
 * A socket that is not yet connected loses its watch as soon as libcurl asks. libcurl 7.88
 * closes an abandoned connection attempt without calling the close callback, and the loop must
 * not watch a descriptor that is closed or has been reused.
 */
#include "lib/net/http/curl_sockets.h"

#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/net/http/curl_tls.h"
#include "lib/net/net_internal.h"
#include "lib/net/transfer.h"

struct socket_watch {
    struct loop_poll *poll;
    struct curl_sockets *all;
    int fd;
    bool ours;      /* on_open created the socket */
    bool connected; /* it has connected, so libcurl will report its closing */
    bool wanted;    /* libcurl is waiting for an event on it */
    bool reads;     /* it would read; it does not once it has a whole reply and is still sending */
};

struct curl_sockets {
    struct loop *loop;
    CURLM *multi;
    struct curl_sockets_events events;
    struct socket_watch **watches; /* indexed by descriptor */
    size_t watch_count;
};

static void on_socket_event(void *argument, int events)
{
    struct socket_watch *w = argument;
    struct curl_sockets *s = w->all;
    if (!w->wanted) {
        /* An unused connection was closed or received stray data. libcurl closes it when it
         * next looks for a connection to reuse. */
        curl_tls_check_idle(w->fd);
        loop_poll_set(w->poll, 0);
        return;
    }
    /* A reply may precede the error, for example if the server refused the request without
     * reading it. libcurl would not read after an error event, so report the socket as readable
     * until it has seen both the reply and the error. If it only sends, it must meet the error there. */
    if (events & POLL_ERROR) {
        loop_poll_set(w->poll, w->reads ? POLL_READ : POLL_WRITE);
        events |= w->reads ? POLL_READ : POLL_WRITE;
    }
    int bits =
        (events & POLL_READ ? CURL_CSELECT_IN : 0) | (events & POLL_WRITE ? CURL_CSELECT_OUT : 0);
    int running;
    curl_multi_socket_action(s->multi, w->fd, bits, &running);
    s->events.moved(s->events.self);
}

static struct socket_watch *watch_of(struct curl_sockets *s, int fd)
{
    size_t at = (size_t)fd;
    if (at >= s->watch_count) {
        size_t count = at + 64;
        s->watches = mem_realloc(s->watches, count * sizeof(s->watches[0]));
        memset(s->watches + s->watch_count, 0, (count - s->watch_count) * sizeof(s->watches[0]));
        s->watch_count = count;
    }
    if (!s->watches[at]) {
        struct socket_watch *w = mem_zalloc(sizeof(*w));
        w->all = s;
        w->fd = fd;
        s->watches[at] = w;
    }
    return s->watches[at];
}

static void unwatch(struct curl_sockets *s, int fd)
{
    size_t at = (size_t)fd;
    if (at >= s->watch_count || !s->watches[at])
        return;
    loop_poll_free(s->watches[at]->poll);
    mem_free(s->watches[at]);
    s->watches[at] = nullptr;
}

static curl_socket_t on_open(void *all, curlsocktype, struct curl_sockaddr *address)
{
    int fd = socket(address->family, address->socktype | SOCK_CLOEXEC | SOCK_NONBLOCK,
                    address->protocol);
    if (fd < 0)
        return CURL_SOCKET_BAD;
    struct socket_watch *w = watch_of(all, fd);
    w->ours = true;
    if (w->poll) { /* left from a just closed socket with this number; libcurl may not ask again */
        int events = loop_poll_events(w->poll);
        loop_poll_free(w->poll);
        w->poll = nullptr;
        w->connected = false;
        if (w->wanted &&
            loop_poll_new(w->all->loop, fd, on_socket_event, w, &w->poll, nullptr) < 0) {
            unwatch(all, fd);
            close(fd);
            return CURL_SOCKET_BAD;
        }
        if (w->wanted)
            loop_poll_set(w->poll, events);
    }
    return fd;
}

static bool is_connected(struct socket_watch *w)
{
    struct sockaddr_storage peer;
    socklen_t len = sizeof(peer);
    if (!w->connected && getpeername(w->fd, (struct sockaddr *)&peer, &len) == 0) {
        w->connected = true;
        transfer_pace_if_distant(w->fd);
    }
    return w->connected;
}

static int on_close(void *all, curl_socket_t fd)
{
    unwatch(all, fd);
    return close(fd);
}

static int on_want(CURL *easy, curl_socket_t fd, int what, void *all, void *)
{
    struct curl_sockets *s = all;
    struct socket_watch *w = watch_of(s, fd);
    w->wanted = what != CURL_POLL_REMOVE;
    s->events.watched(easy, w->wanted ? fd : -1);
    if (!w->wanted) {
        if (!w->ours || !is_connected(w)) /* libcurl and its resolver close these silently */
            unwatch(s, fd);
        return 0;
    }
    if (!w->poll && loop_poll_new(s->loop, fd, on_socket_event, w, &w->poll, nullptr) < 0) {
        s->events.unwatched(s->events.self, easy);
        return 0;
    }
    w->reads = what != CURL_POLL_OUT;
    loop_poll_set(w->poll, (w->reads ? POLL_READ : 0) | (what & CURL_POLL_OUT ? POLL_WRITE : 0));
    return 0;
}

/* ---- life cycle ---- */

struct curl_sockets *curl_sockets_new(struct loop *l, CURLM *multi,
                                      const struct curl_sockets_events *events)
{
    struct curl_sockets *s = mem_zalloc(sizeof(*s));
    s->loop = l;
    s->multi = multi;
    s->events = *events;
    curl_multi_setopt(multi, CURLMOPT_SOCKETFUNCTION, on_want);
    curl_multi_setopt(multi, CURLMOPT_SOCKETDATA, s);
    return s;
}

void curl_sockets_use(struct curl_sockets *s, CURL *easy)
{
    curl_easy_setopt(easy, CURLOPT_OPENSOCKETFUNCTION, on_open);
    curl_easy_setopt(easy, CURLOPT_OPENSOCKETDATA, s);
    curl_easy_setopt(easy, CURLOPT_CLOSESOCKETFUNCTION, on_close);
    curl_easy_setopt(easy, CURLOPT_CLOSESOCKETDATA, s);
}

void curl_sockets_give_up(struct curl_sockets *s, int fd)
{
    unwatch(s, fd);
}

void curl_sockets_free(struct curl_sockets *s)
{
    for (size_t i = 0; i < s->watch_count; i++)
        unwatch(s, (int)i);
    mem_free(s->watches);
    mem_free(s);
}

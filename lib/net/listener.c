/* A listening TCP or Unix socket; see listener.h. */
#include "lib/net/listener.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "lib/base/limit_hit.h"
#include "lib/base/limits.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/net/net_internal.h"
#include "lib/net/transfer.h"

enum { ERROR_PAUSE_US = 100000, CLOSING_PAUSE_US = 1000 };

struct listener {
    struct loop *loop;
    struct listener_options options;
    int fd;
    int spare_fd; /* closed to accept and refuse a connection when descriptors have run out */
    uint16_t port;
    bool has_file; /* it has created the file of a Unix socket */
    struct loop_poll *poll;
    struct loop_timer *pause;
};

union address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static void resume(void *listener)
{
    struct listener *l = listener;
    if (l->spare_fd < 0)
        l->spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    loop_poll_set(l->poll, POLL_READ);
}

/* The socket stays readable, so the loop would spin if it were still watched. */
static void pause_for(struct listener *l, uint64_t pause_us)
{
    loop_poll_set(l->poll, 0);
    loop_timer_at(l->pause, loop_now_us(l->loop) + pause_us);
}

static void refuse_one(struct listener *l)
{
    char waste[4096];
    close(l->spare_fd);
    l->spare_fd = -1;
    int fd = accept4(l->fd, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
        limit_hit(HIT_DESCRIPTORS);
        if (l->options.refused)
            l->options.refused(l->options.self, fd);
        shutdown(fd, SHUT_WR);
        /* Closing with unread input would reset the connection. */
        for (int i = 0; i < 16 && recv(fd, waste, sizeof(waste), 0) == (ssize_t)sizeof(waste); i++)
            continue;
        close(fd);
    }
    resume(l);
}

static void on_ready(void *listener, int)
{
    struct listener *l = listener;
    for (int i = 0; i < LIMIT_HTTP_ACCEPTS; i++) {
        if (io_threads_closing(l->options.threads) >= LIMIT_HTTP_ACCEPTS) {
            pause_for(l, CLOSING_PAUSE_US);
            return;
        }
        int fd = accept4(l->fd, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0) {
            transfer_pace_if_distant(fd);
            l->options.accepted(l->options.self, fd, l->options.rules);
        } else if (errno == EAGAIN) {
            return;
        } else if ((errno == EMFILE || errno == ENFILE) && l->spare_fd >= 0) {
            refuse_one(l); /* only one, since Linux reports this even if no connection waits */
            return;
        } else if (errno != ECONNABORTED && errno != EINTR) {
            pause_for(l, ERROR_PAUSE_US);
            return;
        }
    }
}

/* Accepted sockets inherit these options. SO_REUSEADDR ignores old connections on the port, but
 * binding still fails if the port has a listener. */
static bool set_options(int fd)
{
    static const struct {
        int level, name, value;
    } options[] = {
        {SOL_SOCKET, SO_REUSEADDR, 1},    {IPPROTO_TCP, TCP_NODELAY, 1},
        {SOL_SOCKET, SO_KEEPALIVE, 1},    {IPPROTO_TCP, TCP_KEEPIDLE, 60},
        {IPPROTO_TCP, TCP_KEEPINTVL, 10}, {IPPROTO_TCP, TCP_KEEPCNT, 3},
    };
    for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++)
        if (setsockopt(fd, options[i].level, options[i].name, &options[i].value, sizeof(int)) < 0)
            return false;
    return true;
}

/* Returns the address to bind, and may open the socket for it. "::" covers both families, or IPv4
 * alone on a system without IPv6. As in Go, so does "0.0.0.0" for a struct port. */
static const char *open_for_both(struct listener *l)
{
    const char *host = l->options.host;
    if (strcmp(host, "::") != 0 && !(l->options.rules && strcmp(host, "0.0.0.0") == 0))
        return host;
    l->fd = socket(AF_INET6, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (l->fd < 0)
        return "0.0.0.0";
    setsockopt(l->fd, IPPROTO_IPV6, IPV6_V6ONLY, &(int){}, sizeof(int));
    return "::";
}

static int open_socket(struct listener *l, struct err *err)
{
    const char *host = open_for_both(l);
    bool six = strchr(host, ':');
    union address a;
    memset(&a, 0, sizeof(a));
    a.any.sa_family = six ? AF_INET6 : AF_INET;
    socklen_t len = six ? sizeof(a.v6) : sizeof(a.v4);
    in_port_t *port = six ? &a.v6.sin6_port : &a.v4.sin_port;
    if (inet_pton(a.any.sa_family, host, six ? (void *)&a.v6.sin6_addr : &a.v4.sin_addr) != 1)
        return err_set(err, ERR_IO, "cannot listen on '%s': not a numeric IP address", host);
    *port = htons(l->options.port);
    if (l->fd < 0)
        l->fd = socket(a.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (l->fd < 0 || !set_options(l->fd) || bind(l->fd, &a.any, len) < 0 ||
        listen(l->fd, LIMIT_HTTP_BACKLOG) < 0 || getsockname(l->fd, &a.any, &len) < 0)
        return err_errno(err, ERR_IO, errno,
                         six ? "cannot listen on [%s]:%u" : "cannot listen on %s:%u", host,
                         l->options.port);
    l->port = ntohs(*port);
    if (l->options.rules && l->options.port == 0) {
        l->options.rules->number = l->port;
        log_info("port chosen", "host=%s port=%u", l->options.host, l->port);
    }
    return loop_poll_new(l->loop, l->fd, on_ready, l, &l->poll, err);
}

/* A process that is killed leaves the file of its socket behind. Any other file is not ours to delete. */
static bool is_abandoned(const struct sockaddr_un *a)
{
    struct stat st;
    if (lstat(a->sun_path, &st) != 0 || !S_ISSOCK(st.st_mode))
        return false;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    bool refused = connect(fd, (const struct sockaddr *)a, sizeof(*a)) < 0 && errno == ECONNREFUSED;
    close(fd);
    return refused;
}

static int open_unix_socket(struct listener *l, struct err *err)
{
    struct sockaddr_un a = {.sun_family = AF_UNIX};
    static_assert(sizeof(a.sun_path) == PORT_HOST_BYTES, "every path fits");
    memcpy(a.sun_path, l->options.rules->host, sizeof(a.sun_path));
    if (is_abandoned(&a) && unlink(a.sun_path) != 0)
        return err_errno(err, ERR_IO, errno, "cannot delete the unused socket %s", a.sun_path);
    l->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    l->has_file = l->fd >= 0 && bind(l->fd, (const struct sockaddr *)&a, sizeof(a)) == 0;
    if (!l->has_file || listen(l->fd, LIMIT_HTTP_BACKLOG) < 0)
        return err_errno(err, ERR_IO, errno, "cannot listen on the socket %s", a.sun_path);
    return loop_poll_new(l->loop, l->fd, on_ready, l, &l->poll, err);
}

int listener_new(struct loop *loop, const struct listener_options *options, struct listener **out,
                 struct err *err)
{
    struct listener *l = mem_alloc(sizeof(*l));
    *l = (struct listener){.loop = loop, .options = *options, .fd = -1, .spare_fd = -1};
    if (options->rules) {
        l->options.host = options->rules->host;
        l->options.port = options->rules->number;
    }
    l->pause = loop_timer_new(loop, resume, l);
    int code = options->rules && options->rules->is_socket ? open_unix_socket(l, err)
                                                           : open_socket(l, err);
    if (code != 0) {
        listener_free(l);
        return code;
    }
    resume(l);
    *out = l;
    return 0;
}

uint16_t listener_port(const struct listener *l)
{
    return l->port;
}

void listener_free(struct listener *l)
{
    if (!l)
        return;
    loop_timer_free(l->pause);
    loop_poll_free(l->poll);
    if (l->has_file)
        unlink(l->options.host);
    if (l->fd >= 0)
        close(l->fd);
    if (l->spare_fd >= 0)
        close(l->spare_fd);
    mem_free(l);
}

/* ---- several listeners ---- */

int listeners_add(struct listeners *all, struct loop *l, const struct listener_options *options,
                  struct err *err)
{
    int code = listener_new(l, options, &all->list[all->count], err);
    all->count += code == 0;
    return code;
}

int listeners_open(struct listeners *all, struct loop *l, struct listener_options options,
                   struct port *ports, unsigned count, enum port_role role, struct err *err)
{
    int code = 0;
    for (unsigned i = 0; code == 0 && i < count; i++) {
        options.rules = &ports[i];
        code = ports[i].role == role ? listeners_add(all, l, &options, err) : 0;
    }
    return code;
}

void listeners_release(struct listeners *all)
{
    while (all->count > 0)
        listener_free(all->list[--all->count]);
}

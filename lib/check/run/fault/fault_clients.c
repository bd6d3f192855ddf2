/*
 * The fault "connections": imitates connection pools that occupy every connection slot of a node
 * with idle connections; see fault.h.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/check/run/fault/fault.h"

enum { MORE_THAN_FULL = 32, FILES_BESIDE = 512 };

static unsigned per_member(const struct fault_run *f)
{
    return f->fleet->connections + MORE_THAN_FULL;
}

/* Opens a connection on which nothing will be sent. */
static int dial(uint16_t port)
{
    struct sockaddr_in to = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, (struct sockaddr *)&to, sizeof(to)) != 0 && errno != EINPROGRESS) {
        close(fd);
        return -1;
    }
    return fd;
}

static bool is_closed(int fd)
{
    char byte;
    ssize_t got = recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT);
    return got >= 0 || (errno != EAGAIN && errno != ENOTCONN);
}

/* Opens the connections, and reopens those that the node has refused or evicted. */
static void fill(struct fault_run *f)
{
    for (unsigned i = 0; i < f->socket_count; i++) {
        const struct fleet_member *m = &f->fleet->members[i / per_member(f)];
        if (f->sockets[i] >= 0 && is_closed(f->sockets[i])) {
            close(f->sockets[i]);
            f->sockets[i] = -1;
        }
        if (f->sockets[i] < 0 && f->targets >> m->place & 1 && fleet_member_answers(m))
            f->sockets[i] = dial(m->port);
    }
}

static void begin_connections(struct fault_run *f)
{
    struct rlimit files;
    int leader = fault_leader(f);
    f->targets = fault_candidates(f);
    if (leader >= 0 && prng_chance(&f->prng, 2, 3))
        f->targets &= ~(1U << leader); /* the leader must keep serving its clients */
    fault_say_members(f, f->targets);
    f->socket_count = f->fleet->count * per_member(f);
    f->sockets = mem_alloc(f->socket_count * sizeof(f->sockets[0]));
    memset(f->sockets, -1, f->socket_count * sizeof(f->sockets[0]));
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < f->socket_count + FILES_BESIDE) {
        files.rlim_cur = f->socket_count + FILES_BESIDE;
        if (files.rlim_cur > files.rlim_max)
            files.rlim_cur = files.rlim_max;
        setrlimit(RLIMIT_NOFILE, &files);
    }
    fill(f);
}

static void end_connections(struct fault_run *f)
{
    for (unsigned i = 0; i < f->socket_count; i++)
        if (f->sockets[i] >= 0)
            close(f->sockets[i]);
    mem_free(f->sockets);
}

const struct fault fault_connections = {
    "connections",
    "fill every client connection slot of the followers, or of all nodes",
    FAULT_OF_CLIENTS,
    begin_connections,
    fill,
    end_connections};

/* See port_marks.h. */
#include "lib/member/port_marks.h"

#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/net/url.h"

/* Returns 0 unless the URL is on loopback and names a port. */
static unsigned port_of(const char *url)
{
    return url_is_loopback(url) ? (unsigned)strtoul(strrchr(url, ':') + 1, nullptr, 10) : 0;
}

/* Returns the descriptor, or -1. A socket that is not shared conflicts with every other one. */
static int bind_port(unsigned port, int shared)
{
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons((uint16_t)port),
                                        .sin_addr = {htonl(INADDR_LOOPBACK)}};
    const int fd = port == 0 ? -1 : socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &shared, sizeof(shared)) == 0 &&
                   bind(fd, (const struct sockaddr *)&address, sizeof(address)) == 0))
        return fd;
    close(fd);
    return -1;
}

void port_marks_hold(struct port_marks *marks, const struct member_address *members, uint32_t count,
                     raft_id self)
{
    const struct port_marks former = *marks;
    bool changes = false;
    unsigned ports[RAFT_MEMBERS_MAX] = {};
    for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        ports[i] = i < count && members[i].id != self ? port_of(members[i].url) : 0;
        changes |= ports[i] != former.items[i].port;
    }
    if (!changes)
        return;
    /* The new sockets come first, so that a mark that stays is never absent. */
    for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        const int fd = bind_port(ports[i], true);
        marks->items[i] = (struct port_mark){fd < 0 ? 0 : ports[i], fd};
    }
    for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (former.items[i].port != 0)
            close(former.items[i].fd);
}

bool port_marks_absent(const char *url)
{
    const int fd = bind_port(port_of(url), false);
    return fd >= 0 && close(fd) == 0;
}

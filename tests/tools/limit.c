/*
 * The limit of a machine: an HTTP server that parses nothing, stores nothing and has one reply.
 *
 *     limit PORT FILE [MEMBERS DIRECTORY]
 *
 * It sends the bytes of FILE, a whole reply as `curl -si` prints it, for whatever arrives at 127.0.0.1:PORT at one time on
 * one connection. That takes two system calls, and no server that speaks HTTP over TCP needs fewer.
 *
 * With MEMBERS, which is 1 or 3, a request is first made durable at the least possible cost. The requests that have
 * gathered are written and synced as one batch, in a file of DIRECTORY whose blocks exist already. With three members,
 * the batch is also sent over TCP to one follower, which syncs it too, because that makes a majority.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    EVENTS = 256,
    MESSAGE_BYTES = 65536,
    WAITING_MAX = 4096,
    ENTRY_BYTES = 168, /* what the log holds for a PUT of 100 bytes */
    BATCH_BYTES = 1 << 20,
    LOG_BYTES = 8 << 20,
    SECTOR_BYTES = 512,
    PAGE_BYTES = 4096,
};

struct log {
    int fd;
    uint64_t sector_bytes;
};

static alignas(PAGE_BYTES) char filler[BATCH_BYTES];
static char reply[MESSAGE_BYTES];
static size_t reply_len;
static unsigned members;

/* Requests are numbered in the order of their arrival. `waiting` has their connections, or -1 for a closed one. */
static int waiting[WAITING_MAX];
static uint64_t arrived, answered, replicated, proposed_before;
static _Atomic uint64_t proposed, synced;
static sem_t proposals;
static int synced_fd = -1, to_follower = -1, to_leader = -1;

static void require(bool succeeded, const char *what)
{
    if (succeeded)
        return;
    perror(what);
    _exit(EXIT_FAILURE);
}

/* ---- the logs ---- */

/* A file system without direct writes gets ordinary ones. */
static struct log log_create(const char *directory, const char *name)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/%s", directory, name);
    struct log l = {open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600), SECTOR_BYTES};
    require(l.fd >= 0 && unlink(path) == 0, path);
    require(fcntl(l.fd, F_SETFL, O_DIRECT) == 0 || errno == EINVAL, path);
    for (off_t at = 0; at < LOG_BYTES + BATCH_BYTES; at += BATCH_BYTES)
        require(pwrite(l.fd, filler, BATCH_BYTES, at) == BATCH_BYTES, path);
    if (pwrite(l.fd, filler, SECTOR_BYTES, 0) != SECTOR_BYTES)
        l.sector_bytes = PAGE_BYTES;
    require(fsync(l.fd) == 0, path);
    return l;
}

static void log_append(const struct log *l, uint64_t offset, uint64_t bytes)
{
    uint64_t before = offset % l->sector_bytes;
    size_t len = (before + bytes + l->sector_bytes - 1) / l->sector_bytes * l->sector_bytes;
    require(pwrite(l->fd, filler, len, (off_t)(offset % LOG_BYTES - before)) == (ssize_t)len &&
                fdatasync(l->fd) == 0,
            "write");
}

static void *sync_proposals(void *log)
{
    while (sem_wait(&proposals) == 0) {
        uint64_t first = synced, end = proposed;
        if (end == first)
            continue;
        log_append(log, first * ENTRY_BYTES, (end - first) * ENTRY_BYTES);
        synced = end;
        require(eventfd_write(synced_fd, 1) == 0, "eventfd");
    }
    return nullptr;
}

static void *follow(void *log)
{
    static char batch[WAITING_MAX * ENTRY_BYTES];
    uint64_t bytes = 0;
    for (ssize_t len; (len = recv(to_leader, batch, sizeof(batch), 0)) > 0;) {
        log_append(log, bytes, (uint64_t)len);
        bytes += (uint64_t)len;
        require(send(to_leader, &bytes, sizeof(bytes), 0) == sizeof(bytes), "send");
    }
    return nullptr;
}

/* ---- the leader ---- */

static int without_delay(int fd)
{
    int on = 1;
    require(fd >= 0 && setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0, "socket");
    return fd;
}

static void watch(int epoll, int fd, uint32_t flags)
{
    struct epoll_event event = {.events = EPOLLIN | flags, .data.fd = fd};
    require(epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event) == 0, "epoll");
}

static int listen_at(struct sockaddr_in *address, uint16_t port)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;
    socklen_t len = sizeof(*address);
    *address = (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    require(fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
                bind(fd, (struct sockaddr *)address, len) == 0 && listen(fd, SOMAXCONN) == 0 &&
                getsockname(fd, (struct sockaddr *)address, &len) == 0,
            "listen");
    return fd;
}

static void start_members(int epoll, const char *directory)
{
    static struct log leader, follower;
    struct sockaddr_in address;
    pthread_t thread;
    memset(filler, 'x', sizeof(filler));
    leader = log_create(directory, "limit-leader");
    synced_fd = eventfd(0, EFD_CLOEXEC);
    watch(epoll, synced_fd, EPOLLET);
    require(sem_init(&proposals, 0, 0) == 0 &&
                pthread_create(&thread, nullptr, sync_proposals, &leader) == 0,
            "thread");
    if (members == 1)
        return;
    follower = log_create(directory, "limit-follower");
    int listener = listen_at(&address, 0);
    to_leader = without_delay(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    require(connect(to_leader, (struct sockaddr *)&address, sizeof(address)) == 0, "connect");
    to_follower = without_delay(accept(listener, nullptr, nullptr));
    close(listener);
    watch(epoll, to_follower, 0);
    require(pthread_create(&thread, nullptr, follow, &follower) == 0, "thread");
}

static void take_request(int fd)
{
    static char request[MESSAGE_BYTES];
    if (recv(fd, request, sizeof(request), MSG_DONTWAIT) > 0 && arrived - answered < WAITING_MAX) {
        waiting[arrived++ % WAITING_MAX] = fd;
        return;
    }
    for (uint64_t i = answered; i < arrived; i++)
        if (waiting[i % WAITING_MAX] == fd)
            waiting[i % WAITING_MAX] = -1;
    close(fd);
}

static void take_acknowledgement(void)
{
    uint64_t bytes;
    require(recv(to_follower, &bytes, sizeof(bytes), MSG_WAITALL) == sizeof(bytes), "recv");
    replicated = bytes / ENTRY_BYTES;
}

static uint64_t committed(void)
{
    uint64_t durable = members == 0 ? arrived : synced;
    return members > 1 && replicated < durable ? replicated : durable;
}

/* A second batch follows an uncommitted one once it is as large, which gives the highest rate. */
static void propose(uint64_t commit)
{
    uint64_t count = arrived - proposed;
    if (members == 0 || count == 0 || commit < proposed_before || count < proposed - commit)
        return;
    require(members == 1 || send(to_follower, filler, count * ENTRY_BYTES, 0) > 0, "send");
    proposed_before = proposed;
    proposed = arrived;
    sem_post(&proposals);
}

/* A client that has gone is noticed when its connection is next read. */
static void answer(uint64_t commit)
{
    for (; answered < commit; answered++)
        if (waiting[answered % WAITING_MAX] >= 0)
            send(waiting[answered % WAITING_MAX], reply, reply_len, MSG_DONTWAIT | MSG_NOSIGNAL);
}

int main(int argc, char **argv)
{
    struct epoll_event events[EVENTS];
    struct sockaddr_in address;
    members = argc == 5 ? (unsigned)strtoul(argv[3], nullptr, 10) : 0;
    if (argc != 3 && members != 1 && members != 3) {
        fprintf(stderr, "usage: limit PORT FILE [1|3 DIRECTORY]\n");
        return 2;
    }
    FILE *file = fopen(argv[2], "re");
    require(file && (reply_len = fread(reply, 1, sizeof(reply), file)) > 0, argv[2]);
    fclose(file);
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    if (members > 0)
        start_members(epoll, argv[4]);
    int listener = listen_at(&address, (uint16_t)strtoul(argv[1], nullptr, 10));
    watch(epoll, listener, 0);
    for (;;) {
        int count = epoll_wait(epoll, events, EVENTS, -1);
        require(count >= 0 || errno == EINTR, "epoll");
        for (int i = 0; i < count; i++) {
            int fd = events[i].data.fd;
            if (fd == listener)
                watch(epoll, without_delay(accept(listener, nullptr, nullptr)), 0);
            else if (fd == to_follower)
                take_acknowledgement();
            else if (fd != synced_fd)
                take_request(fd);
        }
        uint64_t commit = committed();
        propose(commit);
        answer(commit);
    }
}

/* Slow disks for child processes; see sync_delay.h and seccomp_unotify(2). */
#include "lib/check/run/fault/sync_delay.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"

enum { HELD_MAX = 256 }; /* further syncs are not delayed */

struct held_sync {
    unsigned place;
    uint64_t id, due_us;
};

struct sync_delay {
    pthread_t thread;
    int sockets[2]; /* the children send their filters' descriptors from the second to the first */
    atomic_uint delay_ms[SYNC_DELAY_PLACES];
    /* The rest belongs to the thread. */
    int filters[SYNC_DELAY_PLACES];
    struct held_sync held[HELD_MAX];
    unsigned held_count;
};

/* A message that has a place, and a descriptor as its ancillary data. */
struct envelope {
    struct msghdr message;
    struct iovec part;
    unsigned place;
    alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
};

static void envelope_init(struct envelope *e, unsigned place)
{
    memset(e, 0, sizeof(*e));
    e->place = place;
    e->part = (struct iovec){.iov_base = &e->place, .iov_len = sizeof(e->place)};
    e->message.msg_iov = &e->part;
    e->message.msg_iovlen = 1;
    e->message.msg_control = e->control;
    e->message.msg_controllen = sizeof(e->control);
}

/* ---- in a child ---- */

bool sync_delay_enter(const struct sync_delay *d, unsigned place)
{
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    const struct sock_fprog program = {.len = sizeof(steps) / sizeof(steps[0]), .filter = steps};
    struct envelope e;
    if (prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) != 0)
        return false;
    int filter = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                              SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
    if (filter < 0)
        return false;
    envelope_init(&e, place);
    const struct cmsghdr header = {
        .cmsg_len = CMSG_LEN(sizeof(filter)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(e.control, &header, sizeof(header));
    memcpy(e.control + CMSG_LEN(0), &filter, sizeof(filter));
    return sendmsg(d->sockets[1], &e.message, MSG_NOSIGNAL) > 0 && close(filter) == 0;
}

/* ---- the thread ---- */

/* The call may have been interrupted, or its process killed; then there is nothing to do. */
static void resume(const struct sync_delay *d, const struct held_sync *s)
{
    struct seccomp_notif_resp reply = {.id = s->id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    if (ioctl(d->filters[s->place], SECCOMP_IOCTL_NOTIF_SEND, &reply) == 0 || errno != EINVAL)
        return;
    reply = (struct seccomp_notif_resp){.id = s->id, .error = -ENOSYS}; /* before Linux 5.5 */
    ioctl(d->filters[s->place], SECCOMP_IOCTL_NOTIF_SEND, &reply);
}

static void hold(struct sync_delay *d, unsigned place)
{
    struct seccomp_notif call = {};
    if (ioctl(d->filters[place], SECCOMP_IOCTL_NOTIF_RECV, &call) != 0)
        return;
    const struct held_sync s = {place, call.id,
                                clock_now_us() + d->delay_ms[place] * UINT64_C(1000)};
    if (d->held_count < HELD_MAX)
        d->held[d->held_count++] = s;
    else
        resume(d, &s);
}

/* Returns the time until the next sync is due, or -1 if none is held. */
static int resume_due(struct sync_delay *d)
{
    uint64_t now = clock_now_us(), next = UINT64_MAX;
    for (unsigned i = d->held_count; i-- > 0;) {
        if (d->held[i].due_us > now) {
            next = d->held[i].due_us < next ? d->held[i].due_us : next;
            continue;
        }
        resume(d, &d->held[i]);
        d->held[i] = d->held[--d->held_count];
    }
    return next == UINT64_MAX ? -1 : (int)((next - now + 999) / 1000);
}

static void close_filter(struct sync_delay *d, unsigned place)
{
    if (d->filters[place] >= 0)
        close(d->filters[place]);
    d->filters[place] = -1;
}

/* Returns false once the socket has been shut down. */
static bool receive_filter(struct sync_delay *d)
{
    struct envelope e;
    envelope_init(&e, 0);
    ssize_t got = recvmsg(d->sockets[0], &e.message, MSG_CMSG_CLOEXEC);
    if (got <= 0 || e.message.msg_controllen == 0)
        return got != 0;
    ASSERT(e.place < SYNC_DELAY_PLACES);
    close_filter(d, e.place);
    memcpy(&d->filters[e.place], e.control + CMSG_LEN(0), sizeof(d->filters[0]));
    return true;
}

static void *run_delays(void *argument)
{
    struct sync_delay *d = argument;
    struct pollfd polls[SYNC_DELAY_PLACES + 1];
    do {
        for (unsigned i = 0; i <= SYNC_DELAY_PLACES; i++)
            polls[i] = (struct pollfd){.fd = i < SYNC_DELAY_PLACES ? d->filters[i] : d->sockets[0],
                                       .events = POLLIN};
        poll(polls, SYNC_DELAY_PLACES + 1, resume_due(d));
        for (unsigned i = 0; i < SYNC_DELAY_PLACES; i++)
            if (polls[i].revents & POLLIN)
                hold(d, i);
            else if (polls[i].revents)
                close_filter(d, i);
    } while (!polls[SYNC_DELAY_PLACES].revents || receive_filter(d));
    return nullptr;
}

/* ---- life cycle ---- */

/* Lets a child make one sync, which only the kernel answers with EBADF. Returns 0 or an errno. */
static int try_filter(const struct sync_delay *d)
{
    int status = 0;
    signal(SIGCHLD, SIG_DFL); /* if inherited as ignored, the exit status would be lost */
    pid_t pid = fork();
    if (pid == 0)
        _exit(sync_delay_enter(d, 0) && syscall(SYS_fsync, -1) != 0 && errno == EBADF ? 0 : errno);
    if (pid < 0)
        return errno;
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
        continue;
    return WIFEXITED(status) ? WEXITSTATUS(status) : EPERM;
}

static void release(struct sync_delay *d)
{
    for (unsigned i = 0; i < SYNC_DELAY_PLACES; i++)
        close_filter(d, i);
    close(d->sockets[0]);
    close(d->sockets[1]);
    mem_free(d);
}

int sync_delay_new(struct sync_delay **out, struct err *err)
{
    struct sync_delay *d = mem_zalloc(sizeof(*d));
    memset(d->filters, -1, sizeof(d->filters));
    memset(d->sockets, -1, sizeof(d->sockets));
    int errnum = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, d->sockets) != 0
                     ? errno
                     : pthread_create(&d->thread, nullptr, run_delays, d);
    if (errnum != 0) {
        release(d);
        return err_errno(err, ERR_IO, errnum, "cannot start the thread that delays syncs");
    }
    errnum = try_filter(d);
    if (errnum != 0) {
        sync_delay_free(d);
        return err_errno(err, ERR_IO, errnum,
                         "slow disks need the user notifications of seccomp, which this system "
                         "refuses");
    }
    *out = d;
    return 0;
}

void sync_delay_free(struct sync_delay *d)
{
    if (!d)
        return;
    shutdown(d->sockets[1], SHUT_WR);
    pthread_join(d->thread, nullptr);
    release(d);
}

void sync_delay_set(struct sync_delay *d, unsigned place, uint32_t delay_ms)
{
    ASSERT(place < SYNC_DELAY_PLACES);
    d->delay_ms[place] = delay_ms;
}

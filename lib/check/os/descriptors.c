/* The calls that take any kind of descriptor, and the variants that _FORTIFY_SOURCE substitutes. */
#include <fcntl.h>
#include <poll.h>
#include <stdarg.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/check/os/disk_internal.h"

/* The C library declares these only for fortified programs. */
// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-redundant-declaration)
ssize_t __read_chk(int fd, void *out, size_t size, size_t space);
ssize_t __recv_chk(int fd, void *out, size_t size, size_t space, int flags);
int __poll_chk(struct pollfd *fds, nfds_t count, int timeout_ms, size_t space);
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-redundant-declaration)

extern typeof(recv) replace_recv __asm__("recv");

REPLACE(ssize_t, read, int fd, void *out, size_t size)
{
    if (os.current && fd >= OS_FIRST_FD)
        return replace_recv(fd, out, size, 0);
    const ssize_t readable = disk_sectors_limit(fd, -1, size);
    return readable < 0 ? -1 : syscall(SYS_read, fd, out, readable);
}

REPLACE(ssize_t, write, int fd, const void *data, size_t len)
{
    if (os.current && fd >= OS_FIRST_FD)
        return send(fd, data, len, 0);
    if (!os.current || !os_process()->command.output || fd < STDOUT_FILENO || fd > STDERR_FILENO)
        return syscall(SYS_write, fd, data, len);
    process_print(fd, data, len);
    return (ssize_t)len;
}

/* A simulated descriptor never blocks, and has no other flags. */
REPLACE(int, fcntl, int fd, int command, ...)
{
    va_list ap;
    va_start(ap, command);
    void *argument = va_arg(ap, void *);
    va_end(ap);
    return os.current && fd >= OS_FIRST_FD ? 0 : (int)syscall(SYS_fcntl, fd, command, argument);
}

/* A real descriptor, such as the one with which libcurl could be woken, never has input. */
REPLACE(int, poll, struct pollfd *fds, nfds_t count, int timeout_ms)
{
    if (!os.current) {
        struct timespec timeout = {timeout_ms / 1000, timeout_ms % 1000 * 1000000L};
        return (int)syscall(SYS_ppoll, fds, count, timeout_ms < 0 ? nullptr : &timeout, nullptr, 0);
    }
    uint64_t until = timeout_ms < 0 ? OS_NEVER : clock_after((uint64_t)timeout_ms * OS_MS);
    for (;;) {
        uint64_t next = until;
        int ready = 0;
        for (struct pollfd *f = fds; f < fds + count; f++) {
            f->revents = f->fd >= 0 ? f->events & POLLOUT : 0;
            if (f->fd >= OS_FIRST_FD)
                next = os_earlier(next,
                                  socket_ready_at(f->fd, f->events, &f->revents, timeout_ms != 0));
            ready += f->revents != 0;
        }
        if (ready > 0 || os.now >= until) {
            os.now++; /* a caller that spins must still reach its deadline */
            return ready;
        }
        thread_block(next);
    }
}

REPLACE(ssize_t, __read_chk, int fd, void *out, size_t size, size_t)
{
    return replace_read(fd, out, size);
}

REPLACE(ssize_t, __recv_chk, int fd, void *out, size_t size, size_t, int flags)
{
    return replace_recv(fd, out, size, flags);
}

REPLACE(int, __poll_chk, struct pollfd *fds, nfds_t count, int timeout_ms, size_t)
{
    return replace_poll(fds, count, timeout_ms);
}

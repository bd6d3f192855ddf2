/*
 * Unreadable sectors. As on a real disk, one stays so until it is overwritten as a whole, or its file gives it up. Only the
 * processes of its host meet it, so the supervisor still reads what lies beneath.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/check/os/disk_internal.h"

enum { UNREADABLE_BYTES = 4096 };

struct sector {
    LIST_ENTRY(sector) link;
    ino_t inode;
    int fd; /* keeps the file, and so its number, after it is deleted */
    off_t offset;
};

static LIST_HEAD(, sector) sectors[OS_HOSTS_MAX];

void (*os_disk_read_failed)(void);

static void attach(struct sector *s, int fd)
{
    struct stat st;
    s->fd = fd;
    ASSERT(fd >= 0 && fstat(fd, &st) == 0);
    s->inode = st.st_ino;
}

void os_disk_spoil(const struct os_host *h, const char *path, uint64_t offset)
{
    struct sector *s = os_alloc(sizeof(*s));
    attach(s, disk_open(AT_FDCWD, path, O_PATH, 0));
    s->offset = (off_t)(offset - offset % UNREADABLE_BYTES);
    LIST_INSERT_HEAD(&sectors[h->number], s, link);
}

void disk_sectors_move(const struct os_host *h, ino_t from, const char *path)
{
    for (struct sector *s = LIST_FIRST(&sectors[h->number]); s; s = LIST_NEXT(s, link)) {
        if (s->inode != from)
            continue;
        close(s->fd);
        attach(s, disk_open(AT_FDCWD, path, O_PATH, 0));
    }
}

/* Returns the first sector of the calling process's host, unless `fd` is no file. */
static struct sector *first_for(int fd, struct stat *st)
{
    struct sector *s = os.current ? LIST_FIRST(&sectors[os_host()->number]) : nullptr;
    return s && fstat(fd, st) == 0 && S_ISREG(st->st_mode) ? s : nullptr;
}

void disk_sectors_replace(int fd, off_t offset, off_t end)
{
    struct stat st;
    for (struct sector *s = first_for(fd, &st), *next; s; s = next) {
        next = LIST_NEXT(s, link);
        if (s->inode != st.st_ino || offset > s->offset ||
            (end >= 0 && end < s->offset + UNREADABLE_BYTES))
            continue;
        LIST_REMOVE(s, link);
        close(s->fd);
        free(s);
    }
}

ssize_t disk_sectors_limit(int fd, off_t offset, size_t len)
{
    struct stat st;
    for (const struct sector *s = first_for(fd, &st); s; s = LIST_NEXT(s, link)) {
        const off_t at = offset >= 0 ? offset : lseek(fd, 0, SEEK_CUR);
        if (s->inode != st.st_ino || at >= st.st_size || s->offset >= st.st_size ||
            at >= s->offset + UNREADABLE_BYTES || at + (off_t)len <= s->offset)
            continue;
        if (at < s->offset) {
            len = (size_t)(s->offset - at);
            continue;
        }
        if (os_disk_read_failed)
            os_disk_read_failed();
        errno = EIO;
        return -1;
    }
    return (ssize_t)len;
}

REPLACE(ssize_t, pread, int fd, void *out, size_t len, off_t offset)
{
    const ssize_t readable = disk_sectors_limit(fd, offset, len);
    return readable < 0 ? -1 : syscall(SYS_pread64, fd, out, readable, offset);
}

REPLACE(ssize_t, pread64, int fd, void *out, size_t len, off64_t offset)
{
    return replace_pread(fd, out, len, offset);
}

/* Simulates a read with RWF_NOWAIT. A random share of the reads fails as if it needed the disk,
 * because the real page cache must not decide a run. */
REPLACE(ssize_t, preadv2, int fd, const struct iovec *parts, int count, off_t offset, int flags)
{
    enum { COLD_ONE_IN = 4 };
    ASSERT(count == 1 && flags == RWF_NOWAIT);
    if (!os.current || prng_below(&os.current->prng, COLD_ONE_IN) > 0)
        return replace_pread(fd, parts->iov_base, parts->iov_len, offset);
    errno = EAGAIN;
    return -1;
}

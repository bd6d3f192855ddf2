/*
 * The disks of hosts. Files are real ones in the host's directory, but no sync reaches the real disk. A sync takes
 * virtual time, and what it would make durable is recorded, so that a power loss can undo the rest.
 * disk_names.c does the same for the entries of directories.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/check/os/disk_internal.h"

enum { SECTOR_BYTES = 512, CROWDED_FILES = 32 };

/* The bytes that a write or truncation has replaced. */
struct undo {
    SLIST_ENTRY(undo) link;
    off_t offset;
    size_t len;
    bool truncates;
    uint8_t old[];
};

/* A file that has changed since its last sync. */
struct dirty {
    LIST_ENTRY(dirty) link;
    ino_t inode;
    int fd; /* keeps the file, and so its number, after it is deleted */
    off_t synced_size;
    SLIST_HEAD(, undo) undos; /* newest first */
};

static LIST_HEAD(, dirty) dirty_files[OS_HOSTS_MAX];
static const struct os_process *lockers[OS_FIRST_FD]; /* the last one of each descriptor */

void (*os_disk_crowded)(void);
void (*os_disk_renaming)(const char *name);

bool disk_is_recorded(void)
{
    return os.options.power_fails && os_owner();
}

static struct stat status_of(int fd)
{
    struct stat st;
    ASSERT(fstat(fd, &st) == 0);
    return st;
}

/* A dead process keeps its real descriptors, and so would keep its locks. Only a shared host needs any, and disk_end releases them. */
WRAP(int, flock, int fd, int operation)
{
    if (!os.current || !os_host()->shared)
        return 0;
    ASSERT(operation & (LOCK_NB | LOCK_UN));
    lockers[fd] = os_process();
    return real_flock(fd, operation);
}

/* ---- changes ---- */

static struct dirty *dirty_of(const struct os_host *h, ino_t inode)
{
    struct dirty *d;
    LIST_FOREACH(d, &dirty_files[h->number], link)
    if (d->inode == inode)
        break;
    return d;
}

static void forget(struct dirty *d)
{
    if (!d)
        return;
    for (struct undo *u; (u = SLIST_FIRST(&d->undos)) != nullptr; free(u))
        SLIST_REMOVE_HEAD(&d->undos, link);
    LIST_REMOVE(d, link);
    close(d->fd);
    free(d);
}

void disk_forget_writes(const struct os_host *h, int fd)
{
    forget(dirty_of(h, status_of(fd).st_ino));
}

/* The process may have opened the file only for writing, or for appending. */
static int reopen(int fd)
{
    char link[32];
    if ((fcntl(fd, F_GETFL) & (O_ACCMODE | O_APPEND)) == O_RDWR)
        return dup(fd);
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    return disk_open(AT_FDCWD, link, O_RDWR, 0);
}

/* Records the bytes from `offset` to `end`, or to the end of the file if that is negative. */
static void record(int fd, const struct stat *st, off_t offset, off_t end)
{
    struct dirty *d = dirty_of(os_host(), st->st_ino);
    if (!d && disk_is_temporary(fd))
        return;
    if (!d) {
        d = os_alloc(sizeof(*d));
        *d = (struct dirty){.inode = st->st_ino, .fd = reopen(fd), .synced_size = st->st_size};
        ASSERT(d->fd >= 0);
        LIST_INSERT_HEAD(&dirty_files[os_host()->number], d, link);
    }
    if (end < 0 && (offset >= st->st_size || st->st_blocks == 0))
        return;
    size_t len = (size_t)((end < 0 ? st->st_size : end) - offset);
    struct undo *u = os_alloc(sizeof(*u) + len);
    u->offset = offset;
    u->len = len;
    u->truncates = end < 0;
    ASSERT(offset >= st->st_size || syscall(SYS_pread64, d->fd, u->old, len, offset) >= 0);
    SLIST_INSERT_HEAD(&d->undos, u, link);
}

/* Prepares a change of those bytes, after which the file has at least `size`. */
static bool prepare(int fd, off_t offset, off_t end, off_t size)
{
    if (!disk_is_recorded() && !disk_is_limited())
        return true;
    const struct stat st = status_of(fd);
    if (!disk_space_take(st.st_size, size)) {
        errno = ENOSPC;
        return false;
    }
    if (disk_is_recorded())
        record(fd, &st, offset, end);
    return true;
}

WRAP(ssize_t, write, int fd, const void *data, size_t len)
{
    struct stat st;
    if (fd > STDERR_FILENO && fd < OS_FIRST_FD && disk_is_recorded() && fstat(fd, &st) == 0 &&
        S_ISREG(st.st_mode)) {
        off_t offset = fcntl(fd, F_GETFL) & O_APPEND ? st.st_size : lseek(fd, 0, SEEK_CUR);
        record(fd, &st, offset, offset + (off_t)len);
    }
    return real_write(fd, data, len);
}

static ssize_t stream_write(void *fd, const char *data, size_t len)
{
    return wrap_write(*(int *)fd, data, len);
}

static int stream_close(void *fd)
{
    int code = close(*(int *)fd);
    free(fd);
    return code;
}

/* stdio does not call write through its public name. */
WRAP(FILE *, fdopen, int fd, const char *mode)
{
    if (*mode == 'r' || !disk_is_recorded())
        return real_fdopen(fd, mode);
    int *cookie = os_alloc(sizeof(*cookie));
    *cookie = fd;
    return fopencookie(cookie, mode,
                       (cookie_io_functions_t){.write = stream_write, .close = stream_close});
}

REPLACE(ssize_t, pwrite, int fd, const void *data, size_t len, off_t offset)
{
    off_t end = offset + (off_t)len;
    if (!prepare(fd, offset, end, end))
        return -1;
    disk_sectors_replace(fd, offset, end);
    return syscall(SYS_pwrite64, fd, data, len, offset);
}

REPLACE(ssize_t, pwrite64, int fd, const void *data, size_t len, off64_t offset)
{
    return replace_pwrite(fd, data, len, offset);
}

REPLACE(int, ftruncate, int fd, off_t size)
{
    if (!prepare(fd, size, -1, size))
        return -1;
    disk_sectors_replace(fd, size, -1);
    return (int)syscall(SYS_ftruncate, fd, size);
}

REPLACE(int, ftruncate64, int fd, off64_t size)
{
    return replace_ftruncate(fd, size);
}

/* The space counts as used, but the file stays sparse. Holes are not counted, so a limited disk refuses them. */
WRAP(int, fallocate, int fd, int mode, off_t offset, off_t len)
{
    if (mode & FALLOC_FL_PUNCH_HOLE && disk_is_limited()) {
        errno = EOPNOTSUPP;
        return -1;
    }
    bool grows = mode == 0 && offset + len > status_of(fd).st_size;
    return grows ? replace_ftruncate(fd, offset + len) : 0;
}

/* ---- syncs ---- */

/* This is the only place in which a thread yields within SQLite, which then holds no mutex. */
static void wait_for_disk(void)
{
    const struct os_host *h = os_host();
    uint64_t us = os.options.sync_us / 2 + os_draw(os.options.sync_us);
    os_sleep(us + (os.now < h->slow_until ? h->slow_min_us + os_draw(h->slow_us) : 0));
    while (os.now < h->stall_until)
        os_sleep_until(h->stall_until);
}

static void count_file(void *count, const char *, const struct stat *st)
{
    *(unsigned *)count += S_ISREG(st->st_mode);
}

REPLACE(int, fsync, int fd)
{
    if (!os.current)
        return (int)syscall(SYS_fsync, fd);
    struct os_host *h = os_host();
    const char *renamed = disk_names_renamed(h);
    if (renamed && os_disk_renaming)
        os_disk_renaming(renamed);
    wait_for_disk();
    if (h->sync_fails) {
        h->sync_failed = true;
        errno = EIO;
        return -1;
    }
    const struct stat st = status_of(fd);
    if (!S_ISDIR(st.st_mode)) {
        forget(dirty_of(h, st.st_ino));
        return 0;
    }
    unsigned files = 0;
    disk_names_sync(h, fd);
    if (!h->shared)
        disk_walk(h->directory, count_file, &files);
    if (files >= CROWDED_FILES && os_disk_crowded)
        os_disk_crowded();
    return 0;
}

void os_disk_write_back(const struct os_host *h)
{
    disk_names_sync(h, -1);
    for (struct dirty *d = LIST_FIRST(&dirty_files[h->number]), *next; d; d = next) {
        next = LIST_NEXT(d, link);
        forget(d);
    }
}

REPLACE(int, fdatasync, int fd)
{
    return replace_fsync(fd);
}

WRAP(int, sync_file_range, int, off64_t, off64_t, unsigned)
{
    wait_for_disk();
    return 0;
}

/* ---- the end of a process ---- */

/* Each sector keeps what it had at the last sync, or at any later time. A file system frees blocks only together
 * with the change of the size, so a truncation is undone as a whole or not at all. */
static void undo_writes(const struct dirty *d, bool all)
{
    const int fd = d->fd;
    const struct undo *u;
    const bool resizes = all || os_draw(1);
    off_t size = resizes ? d->synced_size : status_of(fd).st_size;
    SLIST_FOREACH(u, &d->undos, link)
    {
        for (size_t at = 0, part; at < u->len; at += part) {
            off_t offset = u->offset + (off_t)at;
            part = all ? u->len
                       : os_earlier(u->len - at, SECTOR_BYTES - (size_t)offset % SECTOR_BYTES);
            if (u->truncates ? resizes : all || os_draw(1))
                ASSERT(syscall(SYS_pwrite64, fd, u->old + at, part, offset) == (long)part);
        }
    }
    ASSERT(syscall(SYS_ftruncate, fd, size) == 0);
}

/* The writes to one file say nothing about those to another, or about the names. */
void disk_lose_power(const struct os_host *h)
{
    const struct dirty *d;
    bool all = os_draw(3) == 0;
    LIST_FOREACH(d, &dirty_files[h->number], link)
    if (all || os_draw(2) > 0)
        undo_writes(d, all || os_draw(2) == 0);
    disk_names_lose(h, all);
    os_disk_write_back(h);
}

int disk_copy(int from, const char *path)
{
    const struct stat st = status_of(from);
    int to = disk_open(AT_FDCWD, path, O_RDWR | O_CREAT | O_EXCL, st.st_mode & 0777);
    off_t offset = 0;
    ASSERT(to >= 0);
    while (st.st_blocks > 0 && offset < st.st_size)
        ASSERT(copy_file_range(from, &offset, to, nullptr, (size_t)st.st_size, 0) > 0);
    ASSERT(syscall(SYS_ftruncate, to, st.st_size) == 0);
    return to;
}

static void replace_by_copy(void *host, const char *path, const struct stat *st)
{
    if (!S_ISREG(st->st_mode))
        return;
    struct dirty *d = dirty_of(host, st->st_ino);
    int from = disk_open(AT_FDCWD, path, O_RDONLY, 0);
    ASSERT(from >= 0 && syscall(SYS_unlinkat, AT_FDCWD, path, 0) == 0);
    int to = disk_copy(from, path);
    disk_sectors_move(host, st->st_ino, path);
    if (d) {
        d->inode = status_of(to).st_ino;
        ASSERT(dup2(to, d->fd) == d->fd);
    }
    close(to);
    close(from);
}

struct tree_copy {
    const char *from, *to;
};

static void copy_entry(void *copy, const char *path, const struct stat *st)
{
    const struct tree_copy *c = copy;
    char target[PATH_MAX];
    snprintf(target, sizeof(target), "%s%s%s", c->to, path + strlen(c->from),
             S_ISDIR(st->st_mode) ? "/" : "");
    for (char *slash = target + strlen(c->to); (slash = strchr(slash + 1, '/')); *slash = '/') {
        *slash = '\0';
        mkdir(target, 0700);
    }
    if (!S_ISREG(st->st_mode))
        return;
    int from = disk_open(AT_FDCWD, path, O_RDONLY, 0);
    close(disk_copy(from, target));
    close(from);
}

void os_disk_copy(const char *from, const char *to)
{
    os_disk_erase(to);
    mkdir(to, 0700);
    disk_walk(from, copy_entry, &(struct tree_copy){from, to});
}

/* The dead process keeps its files open, and SQLite remembers their locks by inode. The next process therefore gets
 * copies. What was not synced stays at risk. */
void disk_end(const struct os_process *p)
{
    for (int fd = 0; fd < OS_FIRST_FD; fd++)
        if (lockers[fd] == p)
            real_flock(fd, LOCK_UN);
    if (!p->returned && !p->command.host->shared)
        disk_walk(p->command.host->directory, replace_by_copy, p->command.host);
}

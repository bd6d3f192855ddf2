/*
 * Replaces, through LD_PRELOAD, the functions of libc with which a node and SQLite change files. Each
 * reports to the journal, and then calls the kernel.
 *
 * A change through any other function would count as durable at once. The test notices that for the
 * databases and their WALs, because it requires losses in each of them.
 */
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "tests/power/journal.h"

/* A sync takes some time, so that other threads and nodes can run ahead of it. */
enum { SYNC_NS = 300000 };

ssize_t pwrite(int fd, const void *data, size_t len, off_t offset)
{
    struct journal_file file;
    if (!journal_find_open(fd, &file))
        return syscall(SYS_pwrite64, fd, data, len, offset);
    journal_begin(JOURNAL_WRITE, &file, len);
    journal_note_contents(JOURNAL_WRITE, fd, offset, (off_t)len);
    return journal_end(syscall(SYS_pwrite64, fd, data, len, offset));
}

ssize_t write(int fd, const void *data, size_t len)
{
    struct journal_file file;
    if (!journal_find_open(fd, &file))
        return syscall(SYS_write, fd, data, len);
    journal_begin(JOURNAL_WRITE, &file, len);
    const off_t offset = lseek(fd, 0, fcntl(fd, F_GETFL) & O_APPEND ? SEEK_END : SEEK_CUR);
    journal_note_contents(JOURNAL_WRITE, fd, offset, (off_t)len);
    return journal_end(syscall(SYS_write, fd, data, len));
}

int ftruncate(int fd, off_t size)
{
    struct journal_file file;
    if (!journal_find_open(fd, &file))
        return (int)syscall(SYS_ftruncate, fd, size);
    journal_begin(JOURNAL_RESIZE, &file, 0);
    journal_note_contents(JOURNAL_RESIZE, fd, size, 0);
    return (int)journal_end(syscall(SYS_ftruncate, fd, size));
}

/* Punching a hole is a write of zeros. An allocation changes only the size. */
int fallocate(int fd, int mode, off_t offset, off_t len)
{
    struct journal_file file;
    if (!journal_find_open(fd, &file))
        return (int)syscall(SYS_fallocate, fd, mode, offset, len);
    journal_begin(JOURNAL_WRITE, &file, 0);
    journal_note_contents(JOURNAL_WRITE, fd, offset, mode & FALLOC_FL_PUNCH_HOLE ? len : 0);
    return (int)journal_end(syscall(SYS_fallocate, fd, mode, offset, len));
}

/* The real disk is not asked, because only the journal decides what survives. */
int fsync(int fd)
{
    struct journal_file file;
    if (!journal_find_open(fd, &file))
        return 0;
    nanosleep(&(struct timespec){.tv_nsec = SYNC_NS}, nullptr);
    const enum journal_kind kind = strcmp(file.name, ".") == 0 ? JOURNAL_SYNC_NAMES : JOURNAL_SYNC;
    journal_begin(kind, &file, 0);
    journal_note_names(kind, fd, &file, nullptr);
    return (int)journal_end(0);
}

static bool exists(int dir, const char *path)
{
    return faccessat(dir, path, F_OK, 0) == 0;
}

static int open_file(int dir, const char *path, int flags, va_list rest)
{
    const bool has_mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE;
    const mode_t mode = has_mode ? va_arg(rest, mode_t) : 0;
    struct journal_file file;
    if (!(flags & (O_CREAT | O_TRUNC)) || !journal_find_path(dir, path, &file))
        return (int)syscall(SYS_openat, dir, path, flags, mode);
    if (exists(dir, path)) {
        const int fd = (int)syscall(SYS_openat, dir, path, flags & ~O_TRUNC, mode);
        if (fd < 0 || !(flags & O_TRUNC) || ftruncate(fd, 0) == 0)
            return fd;
        close(fd);
        return -1;
    }
    journal_begin(JOURNAL_CREATE, &file, 0);
    const int fd = (int)syscall(SYS_openat, dir, path, flags, mode);
    if (fd >= 0)
        journal_note_names(JOURNAL_CREATE, fd, &file, nullptr);
    return (int)journal_end(fd);
}

int openat(int dir, const char *path, int flags, ...)
{
    va_list rest;
    va_start(rest, flags);
    const int fd = open_file(dir, path, flags, rest);
    va_end(rest);
    return fd;
}

int open(const char *path, int flags, ...)
{
    va_list rest;
    va_start(rest, flags);
    const int fd = open_file(AT_FDCWD, path, flags, rest);
    va_end(rest);
    return fd;
}

/* A change of names is recorded after it has succeeded. If the process is killed in between, the
 * change counts as lost, which it may be. */
int unlinkat(int dir, const char *path, int flags)
{
    struct journal_file file;
    if (!journal_find_path(dir, path, &file) || !exists(dir, path))
        return (int)syscall(SYS_unlinkat, dir, path, flags);
    journal_begin(JOURNAL_UNLINK, &file, 0);
    journal_keep(&file);
    const long result = syscall(SYS_unlinkat, dir, path, flags);
    if (result == 0)
        journal_note_names(JOURNAL_UNLINK, -1, &file, nullptr);
    return (int)journal_end(result);
}

int renameat2(int from_dir, const char *from, int to_dir, const char *to, unsigned flags)
{
    struct journal_file source, target;
    if (!journal_find_path(from_dir, from, &source) || !journal_find_path(to_dir, to, &target))
        return (int)syscall(SYS_renameat2, from_dir, from, to_dir, to, flags);
    journal_begin(JOURNAL_RENAME, &source, 0);
    journal_keep(&target);
    const long result = syscall(SYS_renameat2, from_dir, from, to_dir, to, flags);
    if (result == 0)
        journal_note_names(JOURNAL_RENAME, -1, &source, &target);
    return (int)journal_end(result);
}

int renameat(int from_dir, const char *from, int to_dir, const char *to)
{
    return renameat2(from_dir, from, to_dir, to, 0);
}

int unlink(const char *path)
{
    return unlinkat(AT_FDCWD, path, 0);
}

int fdatasync(int fd)
{
    return fsync(fd);
}

/* SQLite uses the names for large files. */
[[gnu::alias("open")]] int open64(const char *path, int flags, ...);
[[gnu::alias("ftruncate")]] int ftruncate64(int fd, off64_t size);
[[gnu::alias("pwrite")]] ssize_t pwrite64(int fd, const void *data, size_t len, off64_t offset);

/*
 * The disks of hosts. Files are real ones in the host's directory, but no sync reaches the real disk. A sync takes
 * virtual time, and what it would make durable is recorded, so that a power loss can undo the rest.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/check/os/os_internal.h"

enum { SECTOR_BYTES = 512, NAMES_MAX = 64 };

/* The bytes that a write or truncation has replaced. */
struct undo {
    SLIST_ENTRY(undo) link;
    off_t offset;
    size_t len;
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

struct listing {
    size_t count;
    struct {
        char name[NAME_MAX + 1];
        int fd;
    } files[NAMES_MAX];
};

static struct disk {
    LIST_HEAD(, dirty) dirty;
    struct listing *synced; /* the directory at its last sync, or at the host's start */
} disks[OS_HOSTS_MAX];

void (*os_disk_crowded)(void);

/* ---- directories ---- */

static struct listing *list(const struct os_host *h)
{
    struct listing *l = os_alloc(sizeof(*l));
    struct dirent **entries;
    int dir = open(h->name, O_RDONLY | O_DIRECTORY),
        count = scandir(h->name, &entries, NULL, alphasort);
    for (int i = 0; i < count; i++) {
        if (entries[i]->d_type == DT_REG) {
            ASSERT(l->count < NAMES_MAX);
            snprintf(l->files[l->count].name, NAME_MAX + 1, "%s", entries[i]->d_name);
            l->files[l->count++].fd = openat(dir, entries[i]->d_name, O_RDONLY);
        }
        free(entries[i]);
    }
    if (count >= 0) {
        free(entries);
        close(dir);
    }
    return l;
}

static void listing_free(struct listing *l)
{
    for (size_t i = 0; l && i < l->count; i++)
        close(l->files[i].fd);
    free(l);
}

static struct stat status_of(int fd)
{
    struct stat st;
    ASSERT(fstat(fd, &st) == 0);
    return st;
}

/* A dead process keeps its real descriptors, and so would keep its locks. */
WRAP(int, flock, int fd UNUSED, int operation UNUSED)
{
    return 0;
}

/* ---- changes ---- */

static struct dirty *dirty_of(const struct os_host *h, ino_t inode)
{
    struct dirty *d;
    LIST_FOREACH(d, &disks[h->number].dirty, link)
    if (d->inode == inode)
        break;
    return d;
}

static void forget(struct dirty *d)
{
    if (!d)
        return;
    for (struct undo *u; (u = SLIST_FIRST(&d->undos)) != NULL; free(u))
        SLIST_REMOVE_HEAD(&d->undos, link);
    LIST_REMOVE(d, link);
    close(d->fd);
    free(d);
}

/* Prepares a change of the bytes from `offset` to `end`, after which the file has at least `size`. */
static bool prepare(int fd, off_t offset, off_t end, off_t size)
{
    if (!os.current || (!os.options.power_fails && !disk_is_limited()))
        return true;
    const struct stat st = status_of(fd);
    if (!disk_space_take(st.st_size, size)) {
        errno = ENOSPC;
        return false;
    }
    if (!os.options.power_fails)
        return true;
    struct dirty *d = dirty_of(os_host(), st.st_ino);
    if (!d) {
        d = os_alloc(sizeof(*d));
        *d = (struct dirty){.inode = st.st_ino, .fd = dup(fd), .synced_size = st.st_size};
        LIST_INSERT_HEAD(&disks[os_host()->number].dirty, d, link);
    }
    size_t len = (size_t)((end < 0 ? st.st_size : end) - offset);
    if (end < 0 && (offset >= st.st_size || st.st_blocks == 0))
        return true;
    struct undo *u = os_alloc(sizeof(*u) + len);
    u->offset = offset;
    u->len = len;
    if (offset >= st.st_size || pread(fd, u->old, len, offset) >= 0)
        SLIST_INSERT_HEAD(&d->undos, u, link);
    else
        free(u); /* the file is open only for writing */
    return true;
}

REPLACE(ssize_t, pwrite, int fd, const void *data, size_t len, off_t offset)
{
    off_t end = offset + (off_t)len;
    return prepare(fd, offset, end, end) ? syscall(SYS_pwrite64, fd, data, len, offset) : -1;
}

REPLACE(ssize_t, pwrite64, int fd, const void *data, size_t len, off64_t offset)
{
    return replace_pwrite(fd, data, len, offset);
}

REPLACE(int, ftruncate, int fd, off_t size)
{
    return prepare(fd, size, -1, size) ? (int)syscall(SYS_ftruncate, fd, size) : -1;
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
    os_sleep(us + (os.now < h->slow_until ? os_draw(h->slow_us) : 0));
    while (os.now < h->stall_until)
        os_sleep_until(h->stall_until);
}

REPLACE(int, fsync, int fd)
{
    if (!os.current)
        return (int)syscall(SYS_fsync, fd);
    struct os_host *h = os_host();
    struct disk *disk = &disks[h->number];
    wait_for_disk();
    if (h->sync_fails) {
        h->sync_failed = true;
        errno = EIO;
        return -1;
    }
    struct stat st = status_of(fd), own;
    if (!S_ISDIR(st.st_mode) && os.options.power_fails) {
        forget(dirty_of(h, st.st_ino));
    } else if (S_ISDIR(st.st_mode) && stat(h->name, &own) == 0 && own.st_ino == st.st_ino) {
        listing_free(disk->synced);
        disk->synced = list(h);
        if (disk->synced->count >= NAMES_MAX / 2 && os_disk_crowded)
            os_disk_crowded();
    }
    return 0;
}

REPLACE(int, fdatasync, int fd)
{
    return replace_fsync(fd);
}

WRAP(int, sync_file_range, int fd UNUSED, off64_t offset UNUSED, off64_t len UNUSED,
     unsigned flags UNUSED)
{
    wait_for_disk();
    return 0;
}

/* ---- the end of a process ---- */

/* Each sector keeps what it had at the last sync, or at any later time. */
static void undo_writes(int fd, const struct dirty *d, bool all)
{
    const struct undo *u;
    off_t size = all || os_draw(1) ? d->synced_size : status_of(fd).st_size;
    SLIST_FOREACH(u, &d->undos, link)
    {
        for (size_t at = 0, part; at < u->len; at += part) {
            off_t offset = u->offset + (off_t)at;
            part = all ? u->len
                       : os_earlier(u->len - at, SECTOR_BYTES - (size_t)offset % SECTOR_BYTES);
            if (all || os_draw(1))
                ASSERT(syscall(SYS_pwrite64, fd, u->old + at, part, offset) == (long)part);
        }
    }
    ASSERT(syscall(SYS_ftruncate, fd, size) == 0);
}

static int copy(int from, int dir, const char *name)
{
    const struct stat st = status_of(from);
    int to = openat(dir, name, O_RDWR | O_CREAT | O_EXCL, st.st_mode & 0777);
    off_t offset = 0;
    ASSERT(to >= 0);
    while (st.st_blocks > 0 && offset < st.st_size)
        ASSERT(copy_file_range(from, &offset, to, NULL, (size_t)st.st_size, 0) > 0);
    ASSERT(syscall(SYS_ftruncate, to, st.st_size) == 0);
    return to;
}

/* The dead process keeps its files open, and SQLite remembers their locks by inode. The next process therefore gets
 * copies. What was not synced stays at risk, unless it is lost now. */
void disk_end(const struct os_process *p, bool power_lost)
{
    const struct os_host *h = p->command.host;
    struct disk *disk = &disks[h->number];
    int dir = p->returned ? -1 : open(h->name, O_RDONLY | O_DIRECTORY);
    if (dir < 0)
        return;
    bool all = os_draw(1);
    struct listing *present = list(h);
    struct listing *kept = power_lost && disk->synced && all ? disk->synced : present;
    for (size_t i = 0; i < present->count; i++)
        ASSERT(unlinkat(dir, present->files[i].name, 0) == 0);
    for (size_t i = 0; i < kept->count; i++) {
        int fd = copy(kept->files[i].fd, dir, kept->files[i].name);
        struct dirty *d = dirty_of(h, status_of(kept->files[i].fd).st_ino);
        if (d && power_lost)
            undo_writes(fd, d, all);
        if (d) {
            d->inode = status_of(fd).st_ino;
            ASSERT(dup2(fd, d->fd) == d->fd);
        }
        close(fd);
    }
    for (struct dirty *d = LIST_FIRST(&disk->dirty), *next; power_lost && d; d = next) {
        next = LIST_NEXT(d, link);
        forget(d);
    }
    listing_free(present);
    listing_free(disk->synced);
    disk->synced = os.options.power_fails ? list(h) : NULL;
    close(dir);
}

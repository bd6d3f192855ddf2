/*
 * The entries of directories. Each creation, rename and deletion is recorded until its directory is synced, so that a
 * power loss can undo it. A rename is atomic, and the changes of one name reach the disk in their order. All others
 * are independent, and the sync of a file says nothing about its name.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/check/os/disk_internal.h"

/* The paths are absolute. A creation has no `from`, and a deletion no `to`. */
struct name_change {
    LIST_ENTRY(name_change) link;
    char *from, *to;
    int removed; /* a descriptor of the file that it has deleted or replaced, or -1 */
    bool kept;   /* by the power loss */
};

static LIST_HEAD(, name_change) changes[OS_HOSTS_MAX]; /* newest first */

/* ---- paths ---- */

int disk_open(int dir, const char *path, int flags, unsigned mode)
{
    return (int)syscall(SYS_openat, dir, path, flags, mode);
}

void disk_walk(const char *directory, disk_visit *visit, void *argument)
{
    struct dirent **entries;
    int count = scandir(directory, &entries, nullptr, alphasort);
    for (int i = 0; i < count; i++) {
        char path[PATH_MAX];
        struct stat st;
        snprintf(path, sizeof(path), "%s/%s", directory, entries[i]->d_name);
        if (entries[i]->d_name[0] != '.' && lstat(path, &st) == 0) {
            if (S_ISDIR(st.st_mode))
                disk_walk(path, visit, argument);
            visit(argument, path, &st);
        }
        free(entries[i]);
    }
    if (count >= 0)
        free(entries);
}

static void path_of(int fd, char out[PATH_MAX])
{
    char link[32];
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    ssize_t len = readlink(link, out, PATH_MAX - 1);
    ASSERT(len > 0);
    out[len] = '\0';
}

/* The name need not exist any more, but its directory must. */
static char *absolute(int dir, const char *path)
{
    char parent[PATH_MAX], *whole;
    size_t len = strlen(path), start;
    while (len > 1 && path[len - 1] == '/')
        len--;
    for (start = len; start > 0 && path[start - 1] != '/';)
        start--;
    snprintf(parent, sizeof(parent), "%.*s.", (int)start, path);
    int fd = disk_open(dir, parent, O_PATH, 0);
    path_of(fd, parent);
    close(fd);
    ASSERT(asprintf(&whole, "%s/%.*s", parent, (int)(len - start), path + start) > 0);
    return whole;
}

static bool is_in(const char *path, const char *directory)
{
    size_t len = strlen(directory);
    return path && strncmp(path, directory, len) == 0 && strrchr(path, '/') == path + len;
}

static bool is_temporary(const char *path)
{
    if (!path || !os_host()->shared)
        return false;
    char *directory = absolute(AT_FDCWD, os_host()->directory);
    const size_t len = strlen(directory);
    const bool below = strncmp(path, directory, len) == 0 && path[len] == '/';
    free(directory);
    return !below;
}

bool disk_is_temporary(int fd)
{
    char path[PATH_MAX];
    if (!os_host()->shared)
        return false;
    path_of(fd, path);
    return is_temporary(path);
}

/* ---- listings; the real order depends on the file system ---- */

struct listing {
    LIST_ENTRY(listing) link;
    DIR *dir;
    struct dirent **entries;
    int count, next;
};

static LIST_HEAD(, listing) listings;

static struct listing *listing_of(const DIR *dir)
{
    struct listing *l = LIST_FIRST(&listings);
    while (l && l->dir != dir)
        l = LIST_NEXT(l, link);
    return l;
}

WRAP(DIR *, opendir, const char *path)
{
    DIR *dir = real_opendir(path);
    if (!dir || !os.current)
        return dir;
    struct listing *l = os_alloc(sizeof(*l));
    l->dir = dir;
    l->count = scandir(path, &l->entries, nullptr, alphasort);
    ASSERT(l->count >= 0);
    LIST_INSERT_HEAD(&listings, l, link);
    return dir;
}

WRAP(struct dirent *, readdir, DIR *dir)
{
    struct listing *l = listing_of(dir);
    return !l ? real_readdir(dir) : l->next < l->count ? l->entries[l->next++] : nullptr;
}

WRAP(int, closedir, DIR *dir)
{
    struct listing *l = listing_of(dir);
    if (l) {
        while (l->count > 0)
            free(l->entries[--l->count]);
        LIST_REMOVE(l, link);
        free(l->entries);
        free(l);
    }
    return real_closedir(dir);
}

/* ---- changes ---- */

static void forget(const struct os_host *h, struct name_change *c)
{
    if (c->removed >= 0) {
        disk_forget_writes(h, c->removed);
        close(c->removed);
    }
    LIST_REMOVE(c, link);
    free(c->from);
    free(c->to);
    free(c);
}

static void record(int from_dir, const char *from, int to_dir, const char *to, int removed)
{
    if (!disk_is_recorded())
        return;
    struct name_change *c = os_alloc(sizeof(*c));
    c->from = from ? absolute(from_dir, from) : nullptr;
    c->to = to ? absolute(to_dir, to) : nullptr;
    c->removed = removed;
    LIST_INSERT_HEAD(&changes[os_host()->number], c, link);
    if (is_temporary(to ? c->to : c->from))
        forget(os_host(), c);
}

static int open_file(int dir, const char *path, int flags, va_list more)
{
    unsigned mode =
        flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(more, unsigned) : 0;
    if (!(flags & (O_CREAT | O_TRUNC)) || !disk_is_recorded())
        return disk_open(dir, path, flags, mode);
    struct stat st;
    bool existed = fstatat(dir, path, &st, 0) == 0,
         empties = existed && flags & O_TRUNC && S_ISREG(st.st_mode);
    int fd = disk_open(dir, path, flags & ~O_TRUNC, mode);
    if (fd >= 0 && !existed)
        record(0, nullptr, dir, path, -1);
    if (fd >= 0 && empties)
        ASSERT(ftruncate(fd, 0) == 0);
    return fd;
}

#define OPEN_FILE(dir)                                                                             \
    va_list more;                                                                                  \
    va_start(more, flags);                                                                         \
    int fd = open_file(dir, path, flags, more);                                                    \
    va_end(more);                                                                                  \
    return fd

REPLACE(int, open, const char *path, int flags, ...)
{
    OPEN_FILE(AT_FDCWD);
}

REPLACE(int, open64, const char *path, int flags, ...)
{
    OPEN_FILE(AT_FDCWD);
}

REPLACE(int, openat, int dir, const char *path, int flags, ...)
{
    OPEN_FILE(dir);
}

WRAP(int, mkdir, const char *path, mode_t mode)
{
    int code = real_mkdir(path, mode);
    if (code == 0)
        record(0, nullptr, AT_FDCWD, path, -1);
    return code;
}

/* With `to` NULL, this deletes the file. */
static int move(int from_dir, const char *from, int to_dir, const char *to)
{
    int dir = to ? to_dir : from_dir;
    const char *name = to ? to : from;
    struct stat st;
    bool removes = (disk_is_recorded() || disk_is_limited()) &&
                   fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode);
    int removed = removes && disk_is_recorded() ? disk_open(dir, name, O_RDONLY, 0) : -1;
    long code = to ? syscall(SYS_renameat2, from_dir, from, to_dir, to, 0)
                   : syscall(SYS_unlinkat, from_dir, from, 0);
    if (code != 0) {
        int errnum = errno;
        if (removed >= 0)
            close(removed);
        errno = errnum;
        return -1;
    }
    if (to || removes)
        record(from_dir, from, to_dir, to, removed);
    if (removes && disk_is_limited())
        disk_space_delete(&st);
    return 0;
}

WRAP(int, unlinkat, int dir, const char *path, int flags)
{
    return flags ? real_unlinkat(dir, path, flags) : move(dir, path, 0, nullptr);
}

REPLACE(int, unlink, const char *path)
{
    return move(AT_FDCWD, path, 0, nullptr);
}

WRAP(int, renameat, int from_dir, const char *from, int to_dir, const char *to)
{
    return move(from_dir, from, to_dir, to);
}

WRAP(int, rename, const char *from, const char *to)
{
    return move(AT_FDCWD, from, AT_FDCWD, to);
}

/* ---- syncs ---- */

const char *disk_names_renamed(const struct os_host *h)
{
    const struct name_change *c;
    LIST_FOREACH(c, &changes[h->number], link)
    if (c->from && c->to)
        return strrchr(c->from, '/') + 1;
    return nullptr;
}

void disk_names_sync(const struct os_host *h, int fd)
{
    char directory[PATH_MAX];
    struct name_change *c = LIST_FIRST(&changes[h->number]);
    if (c && fd >= 0)
        path_of(fd, directory);
    for (struct name_change *next; c; c = next) {
        next = LIST_NEXT(c, link);
        if (fd < 0 || is_in(c->from, directory) || is_in(c->to, directory))
            forget(h, c);
    }
}

/* ---- power losses ---- */

static void delete_entry(void *, const char *path, const struct stat *)
{
    remove(path);
}

void os_disk_erase(const char *path)
{
    disk_walk(path, delete_entry, nullptr);
    remove(path);
}

static bool concerns(const struct name_change *c, const char *path)
{
    return path && ((c->from && strcmp(c->from, path) == 0) || (c->to && strcmp(c->to, path) == 0));
}

static bool precedes_kept(const struct os_host *h, const struct name_change *c)
{
    for (const struct name_change *later = LIST_FIRST(&changes[h->number]); later != c;
         later = LIST_NEXT(later, link))
        if (later->kept && (concerns(later, c->from) || concerns(later, c->to)))
            return true;
    return false;
}

/* A directory that is lost takes its files with it. */
static void undo(const struct name_change *c)
{
    if (!c->from)
        os_disk_erase(c->to);
    else if (c->to)
        syscall(SYS_renameat2, AT_FDCWD, c->to, AT_FDCWD, c->from, 0);
    if (c->removed >= 0)
        close(disk_copy(c->removed, c->to ? c->to : c->from));
}

void disk_names_lose(const struct os_host *h, bool all)
{
    struct name_change *c;
    LIST_FOREACH(c, &changes[h->number], link)
    {
        c->kept = !all && (os_draw(1) || precedes_kept(h, c));
        if (!c->kept)
            undo(c);
    }
}

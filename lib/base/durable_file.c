#include "lib/base/durable_file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Returns whether both the work and the close have succeeded. The first failure sets errno. */
static bool close_after(int fd, bool done)
{
    const int errnum = errno;
    const bool closed = close(fd) == 0;
    if (!done)
        errno = errnum;
    return done && closed;
}

static bool remove_failed(const char *path, int flags)
{
    const int errnum = errno;
    unlinkat(AT_FDCWD, path, flags);
    errno = errnum;
    return false;
}

static const char *parent_of(const char *path, char space[PATH_MAX])
{
    if (snprintf(space, PATH_MAX, "%s", path) < PATH_MAX)
        return dirname(space);
    errno = ENAMETOOLONG;
    return nullptr;
}

bool durable_sync_file(int fd)
{
    return fsync(fd) == 0;
}

bool durable_write(int fd, struct slice data)
{
    for (size_t done = 0; done < data.len;) {
        const ssize_t n = write(fd, data.data + done, data.len - done);
        if (n < 0 && errno != EINTR)
            return false;
        done += n > 0 ? (size_t)n : 0;
    }
    return true;
}

bool durable_rename(int dir, const char *from, const char *to, bool replace)
{
    if (!replace && renameat2(dir, from, dir, to, RENAME_NOREPLACE) == 0)
        return true;
    return (replace || errno == EINVAL) && renameat(dir, from, dir, to) == 0;
}

bool durable_sync_directory(const char *path)
{
    const int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd >= 0 && close_after(fd, fsync(fd) == 0 || errno == EINVAL || errno == EOPNOTSUPP ||
                                          errno == ENOSYS);
}

bool durable_sync_name(const char *path)
{
    char space[PATH_MAX];
    const char *parent = parent_of(path, space);
    if (parent && durable_sync_directory(parent))
        return true;
    if (errno != EACCES)
        return false;
    const int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    return fd >= 0 && close_after(fd, syncfs(fd) == 0);
}

bool durable_publish(int fd, struct slice rest, const char *temporary, const char *path)
{
    if (fd < 0)
        return false;
    if (!close_after(fd, durable_write(fd, rest) && durable_sync_file(fd)) ||
        !durable_rename(AT_FDCWD, temporary, path, true))
        return remove_failed(temporary, 0);
    return durable_sync_name(path);
}

bool durable_mkdir(const char *path, mode_t mode)
{
    return mkdir(path, mode) == 0 && (durable_sync_name(path) || remove_failed(path, AT_REMOVEDIR));
}

/* A process that has made the directory at the same moment may not have synced it yet. */
bool durable_mkdir_all(const char *path)
{
    char space[PATH_MAX];
    if (access(path, F_OK) == 0)
        return true;
    const char *parent = parent_of(path, space);
    if (!parent || (strcmp(parent, path) != 0 && !durable_mkdir_all(parent)))
        return false;
    return durable_mkdir(path, 0700) || (errno == EEXIST && durable_sync_name(path));
}

bool durable_sync_file_system(int fd)
{
    return syncfs(fd) == 0;
}

/*
 * The ballast file reserves disk space that can be released when the disk is full. That space
 * may be needed at startup, when the databases grow by the contents of their WALs, and in an
 * election, because a node must write a new term before it can lead. If raft.db is a symbolic
 * link, its disk gets a second ballast file.
 */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/store_internal.h"

static const char name[] = BALLAST_NAME;

/* Returns the path of the second ballast file (free it with mem_free), or NULL if raft.db is not
 * a link. */
static char *beside_log(const struct data_dir *d)
{
    struct stat st;
    bool linked = fstatat(d->fd, "raft.db", &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISLNK(st.st_mode);
    char *path = nullptr;
    if (linked)
        data_dir_resolve(d, "raft.db", "-ballast", &path, nullptr);
    return path;
}

static int make(struct data_dir *d, const char *path, uint64_t bytes)
{
    bool made = faccessat(d->fd, path, F_OK, 0) != 0;
    int fd = openat(d->fd, path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd >= 0 && made)
        data_dir_share_new(d, fd);
    int code = fd >= 0 && fallocate(fd, 0, 0, (off_t)bytes) == 0 ? 0
               : errno == ENOSPC || errno == EDQUOT              ? ERR_DISK_FULL
                                                                 : ERR_IO;
    if (fd >= 0)
        close(fd);
    if (code)
        unlinkat(d->fd, path, 0);
    return code;
}

int data_dir_ballast_make(struct data_dir *d, uint64_t bytes)
{
    char *second = beside_log(d);
    int code = make(d, name, bytes);
    if (second && code != ERR_DISK_FULL)
        code = make(d, second, bytes);
    mem_free(second);
    return code;
}

uint64_t data_dir_ballast_bytes(const struct data_dir *d)
{
    return data_dir_file_bytes(d, name);
}

bool data_dir_ballast_drop(struct data_dir *d)
{
    char *second = beside_log(d);
    bool dropped = unlinkat(d->fd, name, 0) == 0;
    if (second && unlinkat(d->fd, second, 0) == 0)
        dropped = true;
    mem_free(second);
    return dropped;
}

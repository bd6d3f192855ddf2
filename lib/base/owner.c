#include "lib/base/owner.h"

#include <fcntl.h>
#include <stdbool.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

void owner_inherit(int dir, const char *name)
{
    const bool itself = strcmp(name, ".") == 0;
    struct stat parent, entry;
    if (geteuid() != 0 || fstatat(dir, itself ? ".." : ".", &parent, 0) != 0 ||
        parent.st_uid == 0 || (parent.st_mode & S_IWOTH))
        return;
    /* The directory's owner can replace the entry, so it is checked and changed through one descriptor. */
    int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return;
    if (fstat(fd, &entry) == 0 && entry.st_uid == 0 &&
        (itself || (S_ISREG(entry.st_mode) && entry.st_nlink == 1)) &&
        fchown(fd, parent.st_uid, parent.st_gid) == 0)
        (void)fsync(fd);
    close(fd);
}

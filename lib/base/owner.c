#include "lib/base/owner.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* The directory's owner can replace the entry, so it is checked and changed through one descriptor. */
static void give(int dir, const char *name, const struct stat *to, mode_t more_rights)
{
    struct stat entry;
    int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return;
    if (fstat(fd, &entry) == 0 && entry.st_uid == 0 &&
        (strcmp(name, ".") == 0 || (S_ISREG(entry.st_mode) && entry.st_nlink == 1)) &&
        fchown(fd, to->st_uid, to->st_gid) == 0 &&
        fchmod(fd, (entry.st_mode & ALLPERMS) | more_rights) == 0)
        (void)fsync(fd);
    close(fd);
}

void owner_inherit(int dir, const char *name)
{
    struct stat parent;
    if (geteuid() == 0 && fstatat(dir, strcmp(name, ".") == 0 ? ".." : ".", &parent, 0) == 0 &&
        parent.st_uid != 0 && !(parent.st_mode & S_IWOTH))
        give(dir, name, &parent, 0);
}

void owner_keep(int dir, const char *name, const struct stat *replaced)
{
    struct stat parent;
    if (geteuid() == 0 && S_ISREG(replaced->st_mode) && fstat(dir, &parent) == 0 &&
        !(parent.st_mode & S_IWOTH))
        give(dir, name, replaced, replaced->st_mode & S_IRGRP);
}

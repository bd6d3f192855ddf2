/* Hides what would tell a process about the real machine, or let it change the real process. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netdb.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "lib/check/os/os_internal.h"

static const char cwd[] = "/proc/self/cwd";

static bool hidden(const char *path)
{
    if (!os.current || (strncmp(path, "/proc/", 6) != 0 && strncmp(path, "/sys/", 5) != 0) ||
        strncmp(path, "/proc/self/fd/", 14) == 0 || strncmp(path, cwd, strlen(cwd)) == 0)
        return false;
    errno = ENOENT;
    return true;
}

WRAP(FILE *, fopen, const char *path, const char *mode)
{
    return hidden(path) ? nullptr : real_fopen(path, mode);
}

WRAP(int, open, const char *path, int flags, ...)
{
    va_list ap;
    va_start(ap, flags);
    unsigned mode = flags & (O_CREAT | O_TMPFILE) ? va_arg(ap, unsigned) : 0;
    va_end(ap);
    return hidden(path) ? -1 : real_open(path, flags, mode);
}

/* A path can become part of a message, whose length must not depend on the directory of the run. It must
 * be absolute all the same, because programs pass it to openat. */
static void hide_directory(char *path)
{
    char here[PATH_MAX];
    size_t len = os.current && getcwd(here, sizeof(here)) ? strlen(here) : 0;
    if (len >= strlen(cwd) && strncmp(path, here, len) == 0 && path[len] == '/') {
        memmove(path + strlen(cwd), path + len, strlen(path + len) + 1);
        memcpy(path, cwd, sizeof(cwd) - 1);
    }
}

WRAP(char *, realpath, const char *path, char *out)
{
    char own[PATH_MAX], *real = real_realpath(path, out ? out : own);
    if (real)
        hide_directory(real);
    return real == own ? strdup(own) : real;
}

static int (*system_full_path)(sqlite3_vfs *vfs, const char *path, int size, char *out);

static int full_path(sqlite3_vfs *vfs, const char *path, int size, char *out)
{
    int code = system_full_path(vfs, path, size, out);
    if ((code & 0xff) == SQLITE_OK)
        hide_directory(out);
    return code;
}

/* SQLite resolves paths by itself. Its own VFSs share that method, and the others are copies of them. */
WRAP(sqlite3_vfs *, sqlite3_vfs_find, const char *name)
{
    sqlite3_vfs *vfs = real_sqlite3_vfs_find(name);
    if (vfs && vfs->xFullPathname != full_path) {
        system_full_path = vfs->xFullPathname;
        vfs->xFullPathname = full_path;
    }
    return vfs;
}

/* Hosts have no names. */
WRAP(int, getaddrinfo, const char *, const char *, const struct addrinfo *, struct addrinfo **)
{
    return EAI_NONAME;
}

WRAP(int, gethostname, char *out, size_t size)
{
    snprintf(out, size, "%s", os_host()->name);
    return 0;
}

WRAP(pid_t, getpid, void)
{
    return os.current ? 1 : real_getpid();
}

WRAP(int, getrlimit, __rlimit_resource_t resource, struct rlimit *out)
{
    if (!os.current)
        return real_getrlimit(resource, out);
    *out = (struct rlimit){RLIM_INFINITY, RLIM_INFINITY};
    return 0;
}

WRAP(int, setpriority, __priority_which_t, id_t, int)
{
    return 0;
}

WRAP(int, pthread_sigmask, int how, const sigset_t *set, sigset_t *former)
{
    return real_pthread_sigmask(how, os.current ? nullptr : set, former);
}

WRAP(int, isatty, int fd)
{
    return !os.current && real_isatty(fd);
}

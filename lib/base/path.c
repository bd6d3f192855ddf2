/* Paths that lead through symbolic links; see path.h. */
#include "lib/base/path.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { LINKS_MAX = 40 }; /* as in Linux */

/* Also finds out whether a link, such as /proc/self/fd/3, stands for a file that this process has open. */
static bool follow(const char *path, char out[PATH_MAX], bool *descriptor)
{
    char target[PATH_MAX];
    struct stat st, proc;
    size_t kept = 0;
    if (stat(path, &st) != 0 && errno != ENOENT) /* also a link that the kernel refuses to follow */
        return false;
    for (unsigned links = 0; links <= LINKS_MAX; links++) {
        if (kept + strlen(path) >= PATH_MAX) {
            errno = ENAMETOOLONG;
            return false;
        }
        memcpy(out + kept, path, strlen(path) + 1);
        ssize_t len = readlink(out, target, sizeof(target) - 1);
        if (len < 0)
            return errno == EINVAL || errno == ENOENT;
        target[len] = '\0';
        if (lstat(out, &st) == 0 && stat("/proc/self", &proc) == 0 && st.st_dev == proc.st_dev)
            *descriptor = true;
        const char *slash = strrchr(out, '/');
        kept = slash && target[0] != '/' ? (size_t)(slash + 1 - out) : 0;
        path = target;
    }
    errno = ELOOP;
    return false;
}

bool path_final(const char *path, char out[PATH_MAX])
{
    bool descriptor = false;
    return follow(path, out, &descriptor);
}

/* Unlike getcwd, get_current_dir_name keeps the links by which a shell has entered the directory. */
static bool make_absolute(const char *path, char out[PATH_MAX])
{
    if (path[0] == '/')
        return snprintf(out, PATH_MAX, "%s", path) < PATH_MAX;
    char *directory = get_current_dir_name();
    bool made = directory && snprintf(out, PATH_MAX, "%s/%s", directory, path) < PATH_MAX;
    free(directory);
    return made;
}

bool path_lasting(const char *path, char out[PATH_MAX])
{
    struct stat st;
    bool descriptor = false;
    if (strcmp(path, "-") != 0 && follow(path, out, &descriptor) &&
        (descriptor || make_absolute(path, out)) && stat(out, &st) == 0 && S_ISREG(st.st_mode))
        return true;
    out[0] = '\0';
    return false;
}

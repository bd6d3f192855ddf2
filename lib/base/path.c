/* Paths that lead through symbolic links; see path.h. */
#include "lib/base/path.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

bool path_is_descriptor(const char *link)
{
    struct stat st, proc;
    return lstat(link, &st) == 0 && S_ISLNK(st.st_mode) && stat("/proc/self", &proc) == 0 &&
           st.st_dev == proc.st_dev;
}

bool path_follow_link(char path[PATH_MAX])
{
    char target[PATH_MAX];
    const ssize_t len = readlink(path, target, sizeof(target) - 1);
    if (len < 0)
        return false;
    target[len] = '\0';
    const char *slash = strrchr(path, '/');
    const int kept = slash && target[0] != '/' ? (int)(slash + 1 - path) : 0;
    if (snprintf(path + kept, (size_t)(PATH_MAX - kept), "%s", target) < PATH_MAX - kept)
        return true;
    errno = ENAMETOOLONG;
    return false;
}

/* Also finds out whether one of the links is that of a descriptor. */
static bool follow(const char *path, char out[PATH_MAX], bool *descriptor)
{
    struct stat st;
    if (stat(path, &st) != 0 && errno != ENOENT) /* also a link that the kernel refuses to follow */
        return false;
    snprintf(out, PATH_MAX, "%s", path); /* stat has refused a longer one */
    for (unsigned links = 0; links <= PATH_LINKS_MAX; links++) {
        *descriptor |= path_is_descriptor(out);
        if (!path_follow_link(out))
            return errno == EINVAL || errno == ENOENT;
    }
    errno = ELOOP;
    return false;
}

bool path_reaches_descriptor(const char *path)
{
    char final[PATH_MAX];
    bool descriptor = false;
    follow(path, final, &descriptor);
    return descriptor;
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

#include "lib/base/temp_dir.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/prng.h"

const char *temp_dir_parent(const char *chosen)
{
    const char *parent = chosen && *chosen ? chosen : getenv("TMPDIR");
    return parent && *parent ? parent : "/tmp";
}

/* Unlike mkdtemp, random_id follows the seed in a simulation. */
int temp_dir_make(const char *parent, const char *prefix, char *out, size_t bytes, struct err *err)
{
    parent = temp_dir_parent(parent);
    const bool fits =
        snprintf(out, bytes, "%s/%s%016" PRIx64, parent, prefix, random_id()) < (int)bytes;
    if (fits && mkdir(out, 0700) == 0)
        return 0;
    out[0] = '\0';
    return err_errno(err, fits ? ERR_IO : ERR_USAGE, fits ? errno : ENAMETOOLONG,
                     "cannot create a temporary directory in %s", parent);
}

int temp_dir_erase(const char *path, struct err *err)
{
    char inner[PATH_MAX];
    struct stat st;
    const bool is_directory = lstat(path, &st) == 0 && S_ISDIR(st.st_mode);
    DIR *dir = is_directory ? opendir(path) : nullptr;
    int code = 0;
    for (const struct dirent *e; dir && (e = readdir(dir)) != nullptr;)
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0 &&
            snprintf(inner, sizeof(inner), "%s/%s", path, e->d_name) < PATH_MAX &&
            temp_dir_erase(inner, err) != 0)
            code = ERR_IO;
    if (dir)
        closedir(dir);
    if (code == 0 && (is_directory ? rmdir(path) : unlink(path)) != 0 && errno != ENOENT)
        code = err_errno(err, ERR_IO, errno, "%s: cannot delete", path);
    return code;
}

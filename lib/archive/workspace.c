#include "lib/archive/workspace.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/temp_dir.h"
#include "lib/base/text_file.h"
#include "lib/store/state/kv_store.h"

#define WORKSPACE_PREFIX ".raftkv-archive."

/* The lock file gets its text after it is locked, so a directory that is just being made is left alone. */
static void delete_if_abandoned(const char *parent, const char *name)
{
    char path[PATH_MAX], lock[PATH_MAX + sizeof("/lock")];
    struct data_dir *dir;
    struct stat st;
    struct err ignored;
    snprintf(path, sizeof(path), "%s/%s", parent, name);
    snprintf(lock, sizeof(lock), "%s/lock", path);
    if (lstat(path, &st) != 0 || !S_ISDIR(st.st_mode) || st.st_uid != geteuid() ||
        !text_file_filled(lock) || data_dir_open(path, &dir, &ignored) != 0)
        return;
    temp_dir_erase(path, &ignored);
    data_dir_close(dir);
}

static void delete_abandoned(const char *parent)
{
    DIR *listing = opendir(parent);
    if (!listing)
        return;
    for (const struct dirent *e; (e = readdir(listing));)
        if (slice_has_prefix(slice_str(e->d_name), slice_str(WORKSPACE_PREFIX)))
            delete_if_abandoned(parent, e->d_name);
    closedir(listing);
}

int workspace_open(struct workspace *w, const char *parent, struct err *err)
{
    char path[PATH_MAX - NAME_MAX];
    struct err why;
    w->dir = nullptr;
    delete_abandoned(parent);
    if (temp_dir_make(parent, WORKSPACE_PREFIX, path, sizeof(path), &why) != 0)
        return err_copy(
            err, why.errnum == ENOSPC || why.errnum == EDQUOT ? ERR_DISK_FULL : ERR_USAGE, &why);
    snprintf(w->state, sizeof(w->state), "%s/kv.%d.db", path, WORKSPACE_GENERATION);
    int code = data_dir_open(path, &w->dir, err);
    if (code != 0)
        temp_dir_erase(path, nullptr);
    return code;
}

void workspace_close(struct workspace *w)
{
    if (w->dir)
        temp_dir_erase(data_dir_path(w->dir), nullptr);
    data_dir_close(w->dir);
    w->dir = nullptr;
}

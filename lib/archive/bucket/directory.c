/*
 * A bucket in a directory. An object is written to a temporary file in its folder, synced and renamed. The name of that
 * file contains the time of its creation, by which a later writer recognizes what a killed one has left.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/base/clock.h"
#include "lib/base/durable_file.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"

#define TEMPORARY_PREFIX "raftkv_partial_" /* no object's name has an underscore */

enum {
    ROOT_BYTES = PATH_MAX - 2 * (BUCKET_NAME_BYTES + NAME_MAX),
    TEMPORARY_AGE_MS_MAX = 3600 * 1000,
    CREATE_ATTEMPTS = 3,
};

struct directory {
    struct bucket bucket;
    char root[ROOT_BYTES];
    bool was_mount_point;
    bool has_put; /* a process that only reads deletes no temporary files */
};

struct walk {
    const struct directory *directory;
    bucket_visitor *visit;
    void *self;
};

static int report_errno(const char *action, const char *path, struct err *err)
{
    int errnum = errno, code = ERR_IO;
    if (errnum == ENOSPC || errnum == EDQUOT)
        code = ERR_DISK_FULL;
    else if (errnum == EACCES || errnum == EPERM || errnum == EROFS)
        code = ERR_FORBIDDEN;
    return err_errno(err, code, errnum, "cannot %s %s", action, path);
}

static void format_path(const struct directory *d, const char *name, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/%.*s", d->root, BUCKET_NAME_BYTES + NAME_MAX, name);
}

/* Removes the last component of a path below the root. */
static void to_parent(char *path)
{
    *strrchr(path, '/') = '\0';
}

static bool is_mount_point(const struct directory *d)
{
    char parent[PATH_MAX];
    struct stat own, above;
    format_path(d, "..", parent);
    return stat(d->root, &own) == 0 && stat(parent, &above) == 0 && own.st_dev != above.st_dev;
}

/* An unmounted volume must not look like an empty archive, nor may objects go to the disk beneath it. */
static int check_root(const struct directory *d, struct err *err)
{
    struct stat st;
    if (stat(d->root, &st) != 0)
        return errno == ENOENT || errno == ENOTDIR
                   ? err_set(err, ERR_USAGE, "the directory %s does not exist", d->root)
                   : report_errno("open", d->root, err);
    if (!S_ISDIR(st.st_mode))
        return err_set(err, ERR_USAGE, "%s is not a directory", d->root);
    if (d->was_mount_point && !is_mount_point(d))
        return err_set(err, ERR_USAGE, "the volume at %s is no longer mounted", d->root);
    return 0;
}

/* ---- writing ---- */

static bool make_folders(const struct directory *d, char *path)
{
    for (char *slash = path + strlen(d->root); (slash = strchr(slash + 1, '/'));) {
        *slash = '\0';
        bool exists = mkdir(path, 0700) == 0 || errno == EEXIST;
        *slash = '/';
        if (!exists)
            return false;
    }
    return true;
}

/* Returns a descriptor, or -1. A deletion by another process can remove a new folder while it is still empty. */
static int create_temporary(const struct directory *d, const char *name, char path[PATH_MAX])
{
    format_path(d, name, path);
    snprintf(strrchr(path, '/') + 1, NAME_MAX, TEMPORARY_PREFIX "%" PRIu64 "_%016" PRIx64,
             clock_wall_ms(), random_id());
    for (unsigned attempt = 0;; attempt++) {
        int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        if (fd >= 0 || errno != ENOENT || attempt == CREATE_ATTEMPTS)
            return fd;
        if (!make_folders(d, path) && errno != ENOENT)
            return -1;
    }
}

static bool write_and_sync(int fd, struct slice data)
{
    for (size_t done = 0; done < data.len;) {
        ssize_t n = pwrite(fd, data.data + done, data.len - done, (off_t)done);
        if (n < 0 && errno != EINTR)
            return false;
        if (n > 0)
            done += (size_t)n;
    }
    return durable_sync_file(fd);
}

static int directory_put(struct bucket *b, const char *name, struct slice data, struct err *err)
{
    struct directory *d = (struct directory *)b;
    char path[PATH_MAX], temporary[PATH_MAX];
    int code = check_root(d, err);
    if (code)
        return code;
    d->has_put = true;
    format_path(d, name, path);
    int fd = create_temporary(d, name, temporary);
    if (fd < 0)
        return report_errno("create", path, err);
    if (!write_and_sync(fd, data))
        code = report_errno("write", path, err);
    if (close(fd) != 0 && !code)
        code = report_errno("write", path, err);
    if (!code && !durable_rename(AT_FDCWD, temporary, path, true))
        code = report_errno("create", path, err);
    if (code)
        unlink(temporary);
    /* Existing folders are synced too, because the process that made them may have been killed before its sync.
     * Another process may have emptied and removed a folder. */
    for (; !code && strcmp(path, d->root) != 0; to_parent(path))
        if (!durable_sync_name(path) && errno != ENOENT)
            code = report_errno("sync the folder of", path, err);
    return code ? code : check_root(d, err);
}

static int directory_delete(struct bucket *b, const char *name, struct err *err)
{
    const struct directory *d = (struct directory *)b;
    char path[PATH_MAX];
    int code = check_root(d, err);
    if (code)
        return code;
    format_path(d, name, path);
    if (unlink(path) != 0 && errno != ENOENT)
        return report_errno("delete", path, err);
    to_parent(path);
    if (!durable_sync_directory(path) && errno != ENOENT)
        code = report_errno("sync", path, err);
    while (!code && strcmp(path, d->root) != 0 && unlinkat(AT_FDCWD, path, AT_REMOVEDIR) == 0)
        to_parent(path);
    return code;
}

/* ---- reading ---- */

static int read_file(int fd, const char *path, struct buf *out, struct err *err)
{
    struct stat st;
    if (fstat(fd, &st) != 0)
        return report_errno("read", path, err);
    if (!S_ISREG(st.st_mode))
        return err_set(err, ERR_IO, "%s is not a regular file", path);
    if ((uint64_t)st.st_size > out->max || buf_reserve(out, (size_t)st.st_size))
        return err_set(err, ERR_TOO_LARGE, "%s has more than %zu bytes", path, out->max);
    while (out->len < (size_t)st.st_size) {
        ssize_t n = read(fd, out->data + out->len, (size_t)st.st_size - out->len);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return report_errno("read", path, err);
        if (n == 0)
            return err_set(err, ERR_IO, "%s was truncated while it was read", path);
        out->len += (size_t)n;
        out->data[out->len] = '\0';
    }
    return 0;
}

static int directory_get(struct bucket *b, const char *name, struct buf *out, struct err *err)
{
    const struct directory *d = (struct directory *)b;
    char path[PATH_MAX];
    format_path(d, name, path);
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC); /* a FIFO would block */
    if (fd < 0 && errno != ENOENT)
        return report_errno("open", path, err);
    if (fd < 0) {
        int code = check_root(d, err);
        return code ? code : err_set(err, ERR_NOT_FOUND, "%s does not exist", path);
    }
    int code = read_file(fd, path, out, err);
    close(fd);
    return code;
}

static bool is_abandoned(const char *file)
{
    if (!slice_has_prefix(slice_str(file), slice_str(TEMPORARY_PREFIX)))
        return false;
    uint64_t created_ms = strtoull(file + strlen(TEMPORARY_PREFIX), nullptr, 10);
    uint64_t now_ms = clock_wall_ms();
    return now_ms > created_ms && now_ms - created_ms > TEMPORARY_AGE_MS_MAX;
}

/* The length of a valid name bounds the recursion. An entry may be deleted at any moment. */
static int walk_folder(const struct walk *w, const char *folder, struct err *err)
{
    char path[PATH_MAX], name[BUCKET_NAME_BYTES + NAME_MAX + 2];
    format_path(w->directory, folder, path);
    DIR *dir = opendir(path);
    if (!dir)
        return errno == ENOENT ? 0 : report_errno("list", path, err);
    int code = 0;
    while (!code) {
        struct stat st;
        format_path(w->directory, folder, path);
        errno = 0;
        const struct dirent *entry = readdir(dir);
        if (!entry) {
            code = errno ? report_errno("list", path, err) : 0;
            break;
        }
        snprintf(name, sizeof(name), "%.*s%s", BUCKET_NAME_BYTES, folder, entry->d_name);
        format_path(w->directory, name, path);
        if (w->directory->has_put && is_abandoned(entry->d_name))
            unlink(path);
        if (!bucket_name_is_valid(name)) /* also lost+found */
            continue;
        if (stat(path, &st) != 0) {
            code = errno == ENOENT ? 0 : report_errno("examine", path, err);
        } else if (S_ISDIR(st.st_mode)) {
            memcpy(name + strlen(name), "/", 2);
            code = walk_folder(w, name, err);
        } else if (S_ISREG(st.st_mode)) {
            code = w->visit(w->self, name, (uint64_t)st.st_size, err);
        }
    }
    closedir(dir);
    return code;
}

static int directory_list(struct bucket *b, const char *folder, bucket_visitor *visit, void *self,
                          struct err *err)
{
    struct walk w = {.directory = (struct directory *)b, .visit = visit, .self = self};
    int code = walk_folder(&w, folder, err);
    return code ? code : check_root(w.directory, err);
}

/* ---- opening ---- */

static void directory_close(struct bucket *b)
{
    mem_free(b);
}

static int create_root(const struct directory *d, struct err *err)
{
    if (durable_mkdir(d->root, 0700))
        return 0;
    if (errno == ENOENT || errno == ENOTDIR)
        return err_set(err, ERR_USAGE, "cannot create %s: its parent directory does not exist",
                       d->root);
    if (errno != EEXIST)
        return report_errno("create", d->root, err);
    /* Its creator may have been killed before the sync. */
    (void)durable_sync_name(d->root);
    return 0;
}

int bucket_directory_open(const struct bucket_options *options, struct bucket **out,
                          struct err *err)
{
    size_t len = strlen(options->location);
    while (len > 1 && options->location[len - 1] == '/')
        len--;
    if (len >= ROOT_BYTES)
        return err_set(err, ERR_USAGE, "the path of the archive's directory is too long");
    struct directory *d = mem_zalloc(sizeof(*d));
    d->bucket = (struct bucket){
        directory_put, directory_get, directory_delete, directory_list, directory_close, 0, false};
    memcpy(d->root, options->location, len);
    int code = options->creates ? create_root(d, err) : 0;
    if (!code)
        code = check_root(d, err);
    if (code) {
        mem_free(d);
        return code;
    }
    d->was_mount_point = is_mount_point(d);
    *out = &d->bucket;
    return 0;
}

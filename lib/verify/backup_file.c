/* The file that a backup is written to before it gets its name; see backup.h. */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/verify/backup.h"
#include "lib/verify/write_behind_internal.h"

static int fail(const struct backup_file *f, const char *what, struct err *err)
{
    int code = errno == ENOSPC || errno == EDQUOT ? ERR_DISK_FULL : ERR_IO;
    return err_errno(err, code, errno, "%s: cannot %s", f->path, what);
}

/* Whoever had it before may have given it its name. */
static bool is_still_there(const struct backup_file *f)
{
    struct stat open, there;
    return fstat(f->fd, &open) == 0 && stat(f->path, &there) == 0 && open.st_ino == there.st_ino &&
           open.st_dev == there.st_dev;
}

static int lock(struct backup_file *f, struct err *err)
{
    do {
        if (f->fd >= 0)
            close(f->fd);
        f->fd = open(f->path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
        if (f->fd < 0)
            return fail(f, "open", err);
        if (flock(f->fd, LOCK_EX | LOCK_NB) != 0) {
            int code =
                errno == EWOULDBLOCK
                    ? err_set(err, ERR_LOCKED, "%s: another backup is being written there", f->path)
                    : fail(f, "lock", err);
            close(f->fd);
            f->fd = -1;
            return code;
        }
    } while (!is_still_there(f));
    return 0;
}

int backup_file_open(struct backup_file *f, const char *path, bool is_directory, struct err *err)
{
    static const char in_directory[] = "/backup", part[] = ".raftkv-part";
    struct stat st;
    bool exists = stat(path, &st) == 0;
    *f = (struct backup_file){.fd = -1};
    if (!*path || strcmp(path, "-") == 0)
        return err_set(err, ERR_USAGE,
                       "want the name of a file: a backup is read again to prove it");
    if (is_directory && !exists)
        return err_errno(err, ERR_USAGE, errno, "%s", path);
    if (is_directory && !S_ISDIR(st.st_mode))
        return err_set(err, ERR_USAGE, "%s: not a directory", path);
    if (!is_directory && exists && !S_ISREG(st.st_mode))
        return err_set(err, ERR_USAGE, "%s: %s", path,
                       S_ISDIR(st.st_mode) ? "a directory; --keep N makes names in it"
                                           : "not a file");
    if (!is_directory && backup_refuse_name(path, err) != 0)
        return ERR_USAGE;
    size_t room = strlen(path) + sizeof(in_directory) + sizeof(part);
    f->path = mem_alloc(room);
    snprintf(f->path, room, "%s%s%s", path, is_directory ? in_directory : "", part);
    f->final = is_directory ? NULL : mem_strdup(path);
    int code = lock(f, err);
    if (code)
        backup_file_close(f);
    return code;
}

static int end_writer(struct backup_file *f, struct err *err)
{
    errno = write_behind_end(f->writer);
    f->writer = NULL;
    return errno == 0 ? 0 : fail(f, "write", err);
}

/* Better now than after hours that there is no room; some file systems cannot tell. */
int backup_file_begin(struct backup_file *f, uint64_t bytes, struct err *err)
{
    int code = end_writer(f, err);
    if (code)
        return code;
    f->written = 0;
    if (ftruncate(f->fd, 0) != 0)
        return fail(f, "empty", err);
    if (fallocate(f->fd, FALLOC_FL_KEEP_SIZE, 0, (off_t)bytes) != 0 &&
        (errno == ENOSPC || errno == EDQUOT))
        return fail(f, "get room", err);
    return write_behind_start(f->fd, &f->writer, err);
}

int backup_file_write(struct backup_file *f, struct buf *bytes, struct err *err)
{
    f->written += bytes->len;
    errno = write_behind_add(f->writer, bytes);
    return errno == 0 ? 0 : fail(f, "write", err);
}

int backup_file_sync(struct backup_file *f, struct err *err)
{
    int code = end_writer(f, err);
    return code || fsync(f->fd) == 0 ? code : fail(f, "sync", err);
}

static int sync_directory(const char *path, struct err *err)
{
    char *copy = mem_strdup(path);
    int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int code = fd >= 0 && fsync(fd) == 0
                   ? 0
                   : err_errno(err, ERR_IO, errno, "%s: cannot sync its directory", path);
    if (fd >= 0)
        close(fd);
    mem_free(copy);
    return code;
}

int backup_file_finish(struct backup_file *f, struct err *err)
{
    if (rename(f->path, f->final) != 0)
        return fail(f, "rename", err);
    mem_free(f->path);
    f->path = NULL;
    return sync_directory(f->final, err);
}

void backup_file_close(struct backup_file *f)
{
    write_behind_end(f->writer);
    if (f->fd >= 0) {
        if (f->path)
            unlink(f->path);
        close(f->fd);
    }
    mem_free(f->path);
    mem_free(f->final);
    *f = (struct backup_file){.fd = -1};
}

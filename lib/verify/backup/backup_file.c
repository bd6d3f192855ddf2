/* The file that a backup is written to before it is delivered; see backup_internal.h. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/durable_file.h"
#include "lib/base/mem.h"
#include "lib/base/path.h"
#include "lib/base/temp_dir.h"
#include "lib/verify/backup/backup_internal.h"
#include "lib/verify/backup/write_behind_internal.h"
#include "lib/verify/scratch_internal.h"

#define PART ".raftkv-part"

enum { CREATE_TRIES = 8 };

static int fail(const struct backup_file *f, const char *what, struct err *err)
{
    int code = errno == ENOSPC || errno == EDQUOT ? ERR_DISK_FULL : ERR_IO;
    return err_errno(err, code, errno, "%s: cannot %s", f->path, what);
}

/* ---- the temporary file ---- */

/* The process that had the lock before may have renamed or deleted the file. */
static bool is_still_there(int fd, const char *path)
{
    struct stat open, there;
    return fstat(fd, &open) == 0 && stat(path, &there) == 0 && open.st_ino == there.st_ino &&
           open.st_dev == there.st_dev;
}

/* Returns 0 or an errno. The lock covers one byte that no backup reaches: on SMB shares locks are
 * mandatory, and one on the whole file would keep the verification from reading it (flock(2)). */
static int lock(int fd)
{
    struct flock byte = {.l_type = F_WRLCK, .l_start = (off_t)1 << 62, .l_len = 1};
    if (fcntl(fd, F_OFD_SETLK, &byte) == 0)
        return 0;
    return errno == EACCES ? EAGAIN : errno;
}

static int in_use(const struct backup_file *f, struct err *err)
{
    return err_set(err, ERR_LOCKED, "%s: another backup is being written there", f->path);
}

/* Removes what a killed backup has left. The file is never written into, since it may have a mode
 * or other names that the backup must not inherit. */
static int remove_left_over(const struct backup_file *f, struct err *err)
{
    struct stat st;
    if (lstat(f->path, &st) == 0 && !S_ISREG(st.st_mode))
        return err_set(err, ERR_USAGE,
                       "%s: the backup needs this name for its temporary file; move it away",
                       f->path);
    int fd = open(f->path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return errno == ENOENT ? 0 : fail(f, "open", err);
    int code = 0, errnum = lock(fd);
    if (errnum == EAGAIN)
        code = in_use(f, err);
    else if (errnum)
        code = err_errno(err, ERR_LOCKED, errnum,
                         "%s: remove this file unless another backup is writing it; it cannot be "
                         "locked",
                         f->path);
    else if (is_still_there(fd, f->path) && unlink(f->path) != 0)
        code = fail(f, "delete", err);
    close(fd);
    return code;
}

/* On a file system without locks, the exclusive creation alone keeps other backups out. */
static int create_locked(struct backup_file *f, struct err *err)
{
    for (unsigned tries = 0; tries < CREATE_TRIES; tries++) {
        int fd = open(f->path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        if (fd >= 0 && lock(fd) != EAGAIN && is_still_there(fd, f->path)) {
            f->fd = fd;
            return 0;
        }
        int code = 0;
        if (fd >= 0)
            close(fd);
        else if (errno == EEXIST)
            code = remove_left_over(f, err);
        else if (errno == ENOENT)
            code = err_set(err, ERR_USAGE, "%s: its directory does not exist",
                           f->final ? f->final : f->path);
        else
            code = fail(f, "open", err);
        if (code)
            return code;
    }
    return in_use(f, err);
}

/* ---- where the backup goes ---- */

static char *concatenate(const char *first, const char *second)
{
    size_t space = strlen(first) + strlen(second) + 1;
    char *both = mem_alloc(space);
    snprintf(both, space, "%s%s", first, second);
    return both;
}

/* A mistake in the path itself is reported as a usage error. */
static int fail_path(const char *path, const char *what, struct err *err)
{
    bool mistyped = errno == ENOENT || errno == ENOTDIR || errno == ELOOP || errno == ENAMETOOLONG;
    bool full = errno == ENOSPC || errno == EDQUOT;
    int code = mistyped ? ERR_USAGE : full ? ERR_DISK_FULL : ERR_IO;
    return err_errno(err, code, errno, "%s: cannot %s", path, what);
}

/* A rename would replace a symbolic link, so the backup goes to the link's final target, even if
 * that does not exist yet. No name along the chain may be that of a node's file. */
static int follow_links(struct backup_file *f, struct err *err)
{
    for (unsigned links = 0; links <= PATH_LINKS_MAX; links++) {
        if (backup_refuse_name(f->final, err) != 0)
            return ERR_USAGE;
        if (path_is_descriptor(f->final))
            return err_set(err, ERR_USAGE,
                           "%s: this names a file descriptor; give - and redirect "
                           "standard output instead",
                           f->options->path);
        if (!path_follow_link(f->final))
            return errno == EINVAL || errno == ENOENT ? 0
                                                      : fail_path(f->final, "access the path", err);
    }
    return err_errno(err, ERR_USAGE, ELOOP, "%s", f->options->path);
}

static void note_uncompressed(const struct backup_options *o)
{
    static const char *const suffixes[] = {".gz", ".zst", ".xz", ".bz2", ".lz4", ".zip"};
    const char *suffix = strrchr(o->path, '.');
    struct err what;
    for (size_t i = 0; suffix && i < sizeof(suffixes) / sizeof(suffixes[0]); i++) {
        if (strcmp(suffix, suffixes[i]) != 0)
            continue;
        err_set(&what, 0,
                "%s will not be compressed, despite its name; to compress a backup, give - as the "
                "file and pipe it into a program such as gzip",
                o->path);
        o->note(o->self, &what);
    }
}

static int open_for_file(struct backup_file *f, const char *path, struct err *err)
{
    struct stat st;
    bool exists = stat(path, &st) == 0;
    if (!exists && errno != ENOENT) /* also a link that the kernel refuses to follow */
        return fail_path(path, "access the path", err);
    if (exists && !S_ISREG(st.st_mode))
        return err_set(
            err, ERR_USAGE, "%s: %s", path,
            S_ISDIR(st.st_mode)
                ? "is a directory; give a file name, or use --keep N to keep dated backups in it"
                : "not a regular file");
    f->final = mem_alloc(PATH_MAX);
    snprintf(f->final, PATH_MAX, "%s", path);
    int code = follow_links(f, err);
    if (code)
        return code;
    note_uncompressed(f->options);
    f->path = concatenate(f->final, PART);
    return create_locked(f, err);
}

/* Only the last component is created: a missing parent may be a disk that is not mounted. */
static int open_for_directory(struct backup_file *f, const char *path, struct err *err)
{
    struct stat st;
    if (strcmp(path, "-") == 0)
        return err_set(err, ERR_USAGE, "--keep needs a directory, not standard output");
    f->made_directory = durable_mkdir(path, 0700);
    if (!f->made_directory && errno != EEXIST)
        return fail_path(path, "create the directory", err);
    if (stat(path, &st) != 0)
        return fail_path(path, "access the path", err);
    if (!S_ISDIR(st.st_mode))
        return err_set(err, ERR_USAGE, "%s: not a directory", path);
    f->path = concatenate(path, "/backup" PART);
    return create_locked(f, err);
}

static int open_for_stream(struct backup_file *f, const char *path, struct err *err)
{
    const char *directory = temp_dir_parent(f->options->temp_dir);
    int code = backup_output_open(path, &f->stream, err);
    if (code)
        return code;
    f->path = concatenate(directory, "/raftkv-backup-XXXXXX");
    f->fd = mkostemp(f->path, O_CLOEXEC);
    return f->fd >= 0 ? 0 : fail_path(directory, "create a temporary file (see --temp-dir)", err);
}

int backup_file_open(struct backup_file *f, const struct backup_options *options, struct err *err)
{
    const char *path = options->path;
    *f = (struct backup_file){.options = options, .fd = -1, .stream = -1};
    if (!*path)
        return err_set(err, ERR_USAGE, "the name is empty; give a file, or - for standard output");
    if (options->is_directory)
        return open_for_directory(f, path, err);
    return backup_goes_to_stream(path) ? open_for_stream(f, path, err)
                                       : open_for_file(f, path, err);
}

/* ---- writing ---- */

static int end_writer(struct backup_file *f, struct err *err)
{
    errno = write_behind_end(f->writer);
    f->writer = nullptr;
    return errno == 0 ? 0 : fail(f, "write", err);
}

/* Disk space is reserved first, so that a full disk is noticed now and not after hours. Some
 * file systems do not support that. */
int backup_file_begin(struct backup_file *f, uint64_t bytes, struct err *err)
{
    int code = end_writer(f, err);
    if (code)
        return code;
    f->written = 0;
    if (ftruncate(f->fd, 0) != 0)
        return fail(f, "truncate", err);
    if (fallocate(f->fd, FALLOC_FL_KEEP_SIZE, 0, (off_t)bytes) != 0 &&
        (errno == ENOSPC || errno == EDQUOT))
        return fail(f, "reserve disk space", err);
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
    return code || durable_sync_file(f->fd) ? code : fail(f, "sync", err);
}

/* The expanded file is locked before it takes the place of the fetched one. Its name has the same
 * length, so it cannot be too long. */
int backup_file_expand(struct backup_file *f, struct backup_facts *facts, struct err *err)
{
    struct backup_file spare = {.path = mem_strdup(f->path), .fd = -1, .stream = -1};
    spare.path[strlen(spare.path) - 1] = '~';
    int code = create_locked(&spare, err);
    code = code ? code : backup_expand(f->path, spare.path, facts, err);
    if (code == 0 && is_still_there(spare.fd, f->path)) {
        close(f->fd);
        f->fd = spare.fd;
        f->written = facts->bytes;
        spare.fd = -1;
    }
    backup_file_close(&spare);
    return code;
}

/* ---- delivering ---- */

/* Returns whether `path` has a file that must not be replaced. Only an equivalent backup may be
 * replaced. A backup of another cluster or log can have the same time and index, and thus the same
 * name. */
static bool is_taken(const char *path, const struct backup_facts *ours)
{
    struct backup_facts theirs;
    struct stat st;
    return lstat(path, &st) == 0 &&
           (!S_ISREG(st.st_mode) || backup_read(path, &theirs, nullptr) != 0 ||
            !digest_equal(theirs.cluster_id, ours->cluster_id) || theirs.index != ours->index ||
            !digest_equal(theirs.digest, ours->digest));
}

static void choose_name(struct backup_file *f, const struct backup_facts *facts)
{
    char name[BACKUP_NAME_BYTES];
    uint64_t wall_ms = clock_wall_ms();
    do {
        backup_name(wall_ms, facts->index, name);
        mem_free(f->final);
        f->final = path_join(f->options->path, name);
        wall_ms += 1000;
    } while (is_taken(f->final, facts));
}

int backup_file_finish(struct backup_file *f, const struct backup_facts *facts, struct err *err)
{
    bool to_stream = f->stream >= 0;
    if (f->options->is_directory)
        choose_name(f, facts);
    else if (!to_stream &&
             backup_refuse_replacing(f->final, f->path, facts, facts->index, err) != 0)
        return ERR_USAGE;
    if (!is_still_there(f->fd, f->path))
        return err_set(err, ERR_IO, "%s: another process has removed or replaced it", f->path);
    if (to_stream ? unlink(f->path) != 0 : !durable_rename(AT_FDCWD, f->path, f->final, true))
        return fail(f, to_stream ? "delete" : "rename", err);
    mem_free(f->path);
    f->path = nullptr;
    f->made_directory = false;
    if (to_stream)
        return backup_output_copy(f, err);
    return durable_sync_name(f->final)
               ? 0
               : err_errno(err, ERR_IO, errno, "%s: cannot sync its directory", f->final);
}

void backup_file_close(struct backup_file *f)
{
    write_behind_end(f->writer);
    if (f->fd >= 0) {
        if (f->path && is_still_there(f->fd, f->path))
            unlink(f->path);
        close(f->fd);
    }
    if (f->stream >= 0)
        close(f->stream);
    if (f->made_directory)
        rmdir(f->options->path);
    mem_free(f->path);
    mem_free(f->final);
    *f = (struct backup_file){.fd = -1, .stream = -1};
}

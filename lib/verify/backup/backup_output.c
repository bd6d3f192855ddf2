/*
 * Writes a backup to standard output or a pipe. The backup is first verified in a temporary
 * file, so the reader never receives any part of a bad one.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/durable_file.h"
#include "lib/base/mem.h"
#include "lib/base/path.h"
#include "lib/verify/backup/backup_internal.h"

enum {
    BLOCK_BYTES = 256 << 10,
    READER_WAIT_US = 2000000, /* how long to wait for a reader to open a named pipe */
};

/* A file that is given by its own name is replaced, even if standard output is redirected to it. */
bool backup_goes_to_stdout(const char *path)
{
    struct stat named, out;
    if (strcmp(path, "-") == 0)
        return true;
    return stat(path, &named) == 0 && fstat(STDOUT_FILENO, &out) == 0 &&
           named.st_dev == out.st_dev && named.st_ino == out.st_ino &&
           (S_ISFIFO(named.st_mode) || path_reaches_descriptor(path));
}

bool backup_goes_to_stream(const char *path)
{
    struct stat st;
    return backup_goes_to_stdout(path) || (stat(path, &st) == 0 && S_ISFIFO(st.st_mode));
}

static const char *name_of(const char *path)
{
    return strcmp(path, "-") == 0 ? "standard output" : path;
}

static int open_pipe(const char *path, int *fd, struct err *err)
{
    uint64_t until_us = clock_now_us() + READER_WAIT_US;
    while ((*fd = open(path, O_WRONLY | O_NONBLOCK | O_CLOEXEC)) < 0) {
        if (errno != ENXIO)
            return err_errno(err, ERR_IO, errno, "%s: cannot open", path);
        if (clock_now_us() > until_us)
            return err_set(err, ERR_USAGE, "%s: no process reads from this pipe", path);
        replicas_pause();
    }
    return 0;
}

int backup_output_open(const char *path, int *fd, struct err *err)
{
    struct stat out;
    if (!backup_goes_to_stdout(path))
        return open_pipe(path, fd, err);
    if (isatty(STDOUT_FILENO))
        return err_set(err, ERR_USAGE,
                       "standard output is a terminal; redirect it to a file or a pipe");
    if (fstat(STDOUT_FILENO, &out) == 0 && S_ISREG(out.st_mode) && out.st_size > 0)
        return err_set(err, ERR_USAGE,
                       "standard output is a file that already has contents, and a backup must be "
                       "the only thing in its file; redirect with > instead of >>");
    *fd = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
    return *fd >= 0 ? 0 : err_errno(err, ERR_IO, errno, "%s: cannot open", name_of(path));
}

/* Returns 0 or an errno. */
static int write_block(const struct backup_file *f, const uint8_t *block, size_t len,
                       uint64_t *copied)
{
    const struct backup_options *o = f->options;
    for (size_t done = 0; done < len;) {
        if (o->stop && o->stop(o->self))
            return EINTR;
        ssize_t n = write(f->stream, block + done, len - done);
        if (n < 0 && errno == EAGAIN)
            (void)poll(&(struct pollfd){.fd = f->stream, .events = POLLOUT}, 1, -1);
        else if (n < 0 && errno != EINTR)
            return errno;
        done += n > 0 ? (size_t)n : 0;
        *copied += n > 0 ? (uint64_t)n : 0;
    }
    return 0;
}

/* Returns 0 or an errno. A network file system may report a failed write only now. */
static int close_stream(struct backup_file *f)
{
    struct stat st;
    bool on_disk = fstat(f->stream, &st) == 0 && (S_ISREG(st.st_mode) || S_ISBLK(st.st_mode));
    int errnum = on_disk && !durable_sync_file(f->stream) ? errno : 0;
    if (close(f->stream) != 0 && errnum == 0)
        errnum = errno;
    f->stream = -1;
    return errnum;
}

int backup_output_copy(struct backup_file *f, struct err *err)
{
    uint8_t *block = mem_alloc(BLOCK_BYTES);
    uint64_t copied = 0;
    int errnum = 0;
    while (errnum == 0 && copied < f->written) {
        ssize_t len = pread(f->fd, block, BLOCK_BYTES, (off_t)copied);
        errnum = len > 0 ? write_block(f, block, (size_t)len, &copied) : len < 0 ? errno : EIO;
    }
    mem_free(block);
    if (errnum == 0)
        errnum = close_stream(f);
    if (errnum == 0)
        return 0;
    return err_errno(err, errnum == ENOSPC || errnum == EDQUOT ? ERR_DISK_FULL : ERR_IO, errnum,
                     "%s: the output is not a usable backup; writing failed after %" PRIu64
                     " of %" PRIu64 " bytes",
                     name_of(f->options->path), copied, f->written);
}

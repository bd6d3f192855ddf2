/* The queue of a watch's unhandled events; see backlog.h. */
#include "cmd/raftkv-ctl/watch/backlog.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"

enum { LIMITED_BYTES_MAX = 1 << 30, HOLE_BYTES = 1 << 20 };

struct frame {
    size_t bytes, limited_bytes;
};

struct backlog {
    const char *directory;
    struct buf oldest;       /* it precedes the file's records; empty if there is none */
    int fd;                  /* -1 until a record has to wait */
    off_t freed, start, end; /* the records are between the last two */
    size_t limited_bytes;
    bool closed, warned;
    pthread_mutex_t mutex;
    pthread_cond_t changed;
};

struct backlog *backlog_new(const char *directory)
{
    struct backlog *b = mem_zalloc(sizeof(*b));
    *b = (struct backlog){.directory = directory,
                          .fd = -1,
                          .mutex = PTHREAD_MUTEX_INITIALIZER,
                          .changed = PTHREAD_COND_INITIALIZER};
    return b;
}

void backlog_free(struct backlog *b)
{
    if (b->fd >= 0)
        close(b->fd);
    buf_release(&b->oldest);
    mem_free(b);
}

static bool open_file(struct backlog *b)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/raftkv-watch-XXXXXX", b->directory);
    b->fd = mkostemp(path, O_CLOEXEC);
    if (b->fd >= 0)
        unlink(path);
    return b->fd >= 0;
}

static bool write_at(int fd, const void *data, size_t bytes, off_t at)
{
    for (size_t done = 0; done < bytes;) {
        ssize_t n = pwrite(fd, (const char *)data + done, bytes - done, at + (off_t)done);
        if (n < 0)
            return false;
        done += (size_t)n;
    }
    return true;
}

static bool append(struct backlog *b, const struct buf *record, bool limited)
{
    const struct frame frame = {record->len, limited ? record->len : 0};
    if ((b->fd >= 0 || open_file(b)) && write_at(b->fd, &frame, sizeof(frame), b->end) &&
        write_at(b->fd, record->data, record->len, b->end + (off_t)sizeof(frame))) {
        b->end += (off_t)(sizeof(frame) + record->len);
        b->limited_bytes += frame.limited_bytes;
        return true;
    }
    if (!b->warned)
        ctl_note("watch: cannot keep waiting events in %s: %s; the watch fails if it falls behind "
                 "the history, so set TMPDIR to another directory",
                 b->directory, strerror(errno));
    b->warned = true;
    return false;
}

static bool try_put(struct backlog *b, struct buf *record, bool limited)
{
    if (b->oldest.len > 0 || b->start < b->end)
        return (!limited || b->limited_bytes < LIMITED_BYTES_MAX) && append(b, record, limited);
    b->oldest = *record;
    *record = (struct buf){};
    return true;
}

void backlog_put_take(struct backlog *b, struct buf *record, bool limited)
{
    ASSERT(record->len > 0);
    pthread_mutex_lock(&b->mutex);
    while (!b->closed && !try_put(b, record, limited))
        pthread_cond_wait(&b->changed, &b->mutex);
    pthread_cond_broadcast(&b->changed);
    pthread_mutex_unlock(&b->mutex);
    buf_release(record);
}

/* Not every file system can punch holes, but each can truncate the file once it is empty. */
static void free_space(struct backlog *b)
{
    if (b->start == b->end && ftruncate(b->fd, 0) == 0) {
        b->freed = b->start = b->end = 0;
    } else if (b->start - b->freed >= HOLE_BYTES) {
        fallocate(b->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, b->start);
        b->freed = b->start;
    }
}

static int read_first(struct backlog *b, struct buf *record, struct err *err)
{
    struct frame frame;
    errno = EIO; /* for a short read */
    bool whole = pread(b->fd, &frame, sizeof(frame), b->start) == (ssize_t)sizeof(frame);
    if (whole) {
        buf_init(record, frame.bytes);
        whole = buf_reserve(record, frame.bytes) == 0 &&
                pread(b->fd, record->data, frame.bytes, b->start + (off_t)sizeof(frame)) ==
                    (ssize_t)frame.bytes;
    }
    if (!whole)
        return err_errno(err, ERR_IO, errno, "cannot read the waiting events in %s", b->directory);
    record->len = frame.bytes;
    b->start += (off_t)(sizeof(frame) + frame.bytes);
    b->limited_bytes -= frame.limited_bytes;
    free_space(b);
    return 0;
}

int backlog_get(struct backlog *b, struct buf *record, struct err *err)
{
    pthread_mutex_lock(&b->mutex);
    while (!b->closed && b->oldest.len == 0 && b->start == b->end)
        pthread_cond_wait(&b->changed, &b->mutex);
    *record = b->oldest;
    b->oldest = (struct buf){};
    int code = record->len == 0 && b->start < b->end ? read_first(b, record, err) : 0;
    pthread_cond_broadcast(&b->changed);
    pthread_mutex_unlock(&b->mutex);
    return code;
}

void backlog_close(struct backlog *b)
{
    pthread_mutex_lock(&b->mutex);
    b->closed = true;
    pthread_cond_broadcast(&b->changed);
    pthread_mutex_unlock(&b->mutex);
}

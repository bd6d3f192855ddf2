#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/threads/work.h"
#include "lib/verify/backup/write_behind_internal.h"

enum { PIECES = 4 };

struct piece {
    struct work work;
    struct buf bytes;
};

struct write_behind {
    struct worker *worker;
    struct piece pieces[PIECES]; /* a ring of buffers */
    unsigned next;
    sem_t unused; /* counts the free pieces */
    atomic_int errnum;
    int fd;
    uint64_t written; /* used only by the worker */
};

/* ---- the worker's thread ---- */

/* Starts the write-back of this part, and waits for that of the previous one. The kernel reports
 * a write error to this wait instead of the later sync, so it must be returned here. */
static int write_out(int fd, uint64_t part)
{
    off_t at = (off_t)(part * WRITE_BACK_BYTES);
    if ((part + 1) % WRITE_BACKS_A_SYNC == 0)
        return fsync(fd) == 0 ? 0 : errno;
    int errnum = at > 0 ? write_back(fd, at - WRITE_BACK_BYTES, WRITE_BACK_BYTES) : 0;
    if (errnum == 0)
        sync_file_range(fd, at, WRITE_BACK_BYTES, SYNC_FILE_RANGE_WRITE);
    return errnum;
}

static int write_piece(struct write_behind *w, const struct buf *bytes)
{
    uint64_t part = w->written / WRITE_BACK_BYTES;
    int errnum = 0;
    for (size_t done = 0; done < bytes->len;) {
        ssize_t n = pwrite(w->fd, bytes->data + done, bytes->len - done, (off_t)w->written);
        if (n < 0 && errno != EINTR)
            return errno;
        done += n > 0 ? (size_t)n : 0;
        w->written += n > 0 ? (uint64_t)n : 0;
    }
    for (; errnum == 0 && part < w->written / WRITE_BACK_BYTES; part++)
        errnum = write_out(w->fd, part);
    return errnum;
}

static bool write_pieces(void *self, struct work_list *list)
{
    struct write_behind *w = self;
    struct work *work;
    while ((work = STAILQ_FIRST(list)) != nullptr) {
        STAILQ_REMOVE_HEAD(list, link);
        if (w->errnum == 0)
            w->errnum = write_piece(w, &((struct piece *)work)->bytes);
        sem_post(&w->unused);
    }
    return false;
}

/* ---- the caller's thread ---- */

int write_behind_start(int fd, struct write_behind **out, struct err *err)
{
    struct write_behind *w = mem_zalloc(sizeof(*w));
    const struct worker_options options = {
        .name = "raftkv-write", .batch = write_pieces, .self = w};
    w->fd = fd;
    int code = worker_start(&options, &w->worker, err);
    if (code) {
        mem_free(w);
        return code;
    }
    sem_init(&w->unused, 0, PIECES);
    *out = w;
    return 0;
}

int write_behind_add(struct write_behind *w, struct buf *bytes)
{
    while (sem_wait(&w->unused) != 0) /* interrupted by a signal */
        continue;
    struct piece *p = &w->pieces[w->next++ % PIECES];
    struct buf spent = p->bytes;
    p->bytes = *bytes;
    if (spent.cap == 0)
        buf_init(&spent, bytes->max);
    *bytes = spent;
    buf_clear(bytes);
    worker_post(w->worker, &p->work);
    worker_flush(w->worker);
    return w->errnum;
}

int write_behind_end(struct write_behind *w)
{
    if (!w)
        return 0;
    worker_stop(w->worker);
    int errnum = w->errnum;
    for (size_t i = 0; i < PIECES; i++)
        buf_release(&w->pieces[i].bytes);
    sem_destroy(&w->unused);
    mem_free(w);
    return errnum;
}

/*
 * A step of the scrub of kv.db. It runs on the writer's thread, between checkpoints, so no page changes meanwhile.
 *
 * The pages are read past the page cache, which may hold an intact copy of a damaged one. That takes a descriptor of its
 * own. Closing it releases SQLite's locks on the file, so it stays open for as long as the writer's connection does.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/sectors.h"
#include "lib/store/state/kv_link.h"
#include "lib/store/state/kv_writer_internal.h"

enum { STEP_PAGES = SCRUB_STEP_BYTES / PAGE_BYTES };

void writer_scrub_close(struct kv_writer *w)
{
    if (w->scrub_fd >= 0)
        close(w->scrub_fd);
    w->scrub_fd = -1;
}

static int file_open(struct kv_writer *w, const char *path, struct err *err)
{
    if (faccessat(w->dir->fd, w->name, F_OK, 0) != 0 && errno == ENOENT)
        return kv_link_report_missing(w->dir, w->name, err);
    if (w->scrub_fd < 0)
        w->scrub_fd = openat(w->dir->fd, w->name, O_RDONLY | O_CLOEXEC);
    if (w->scrub_fd < 0) /* descriptors are short, or the file's mode has been changed */
        return err_errno(err, ERR_IO, errno, "%s: cannot open", path);
    (void)fcntl(w->scrub_fd, F_SETFL, O_DIRECT);
    return 0;
}

/* What lies beyond the end of the file is read as zeros, and so is an unreadable page. */
static int pages_read(int fd, uint64_t first, uint64_t count, uint8_t *out, struct sectors *got)
{
    const size_t len = count * PAGE_BYTES;
    int errnum = sectors_read(fd, first * PAGE_BYTES, out, len, got);
    if (errnum == EINVAL) { /* the file system has no direct reads of such blocks */
        (void)fcntl(fd, F_SETFL, 0);
        errnum = sectors_read(fd, first * PAGE_BYTES, out, len, got);
    }
    memset(out + got->len, 0, len - got->len);
    return errnum;
}

/* A wrong page is read again, because the first read may have gone wrong on its way from the disk. */
static int page_check(struct kv_writer *w, const char *path, uint8_t *page, uint64_t number,
                      struct err *err)
{
    struct sectors got;
    if (number == PAGE_NEVER_WRITTEN || page_sum_is_current(w->db, page, number) ||
        (pages_read(w->scrub_fd, number - 1, 1, page, &got) == 0 &&
         page_sum_is_current(w->db, page, number)))
        return 0;
    return got.unreadable ? page_sum_fail_unreadable(path, number, err)
                          : page_sum_fail(path, number, err);
}

static int pages_check(struct kv_writer *w, const char *path, uint64_t first, uint64_t count,
                       struct err *err)
{
    uint8_t *space = mem_alloc((count + 1) * PAGE_BYTES);
    uint8_t *pages = space + (PAGE_BYTES - (uintptr_t)space % PAGE_BYTES);
    struct sectors got;
    int errnum = pages_read(w->scrub_fd, first, count, pages, &got);
    int code = errnum == 0 ? 0
                           : err_errno(err, ERR_IO, errnum,
                                       "%s: cannot read the pages from %" PRIu64, path, first + 1);
    for (uint64_t i = 0; code == 0 && i < count; i++)
        code = page_check(w, path, pages + i * PAGE_BYTES, first + i + 1, err);
    mem_free(space);
    return code;
}

int kv_writer_scrub(struct kv_writer *w, struct scrub_step *step, struct err *err)
{
    step->bytes = 0;
    if (w->wal_frames > 0 || w->backlog || w->shrink.stage != SHRINK_IDLE || writer_is_damaged(w) ||
        writer_usable(w, nullptr) != 0)
        return err_set(err, ERR_AGAIN, "%s is being written", w->name);
    const char *path = sqlite3_db_filename(w->db, "main");
    step->end = w->pages;
    const uint64_t left = step->end > step->next ? step->end - step->next : 0;
    const uint64_t count = left < STEP_PAGES ? left : STEP_PAGES;
    int code = file_open(w, path, err);
    code = code ? code : pages_check(w, path, step->next, count, err);
    if (code == ERR_IO)
        return code;
    step->next += count;
    step->bytes = count * PAGE_BYTES;
    if (code)
        kv_store_outlives(w->dir, err);
    return code;
}

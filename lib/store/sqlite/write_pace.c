#include "lib/store/sqlite/write_pace.h"

#include <errno.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <time.h>
#include <unistd.h>

#include "lib/store/store_internal.h"

enum {
    SLICE_PAGES = 64,
    KERNEL_PAGE_BYTES = 4096,
    /* All members flush at the same index. With pauses as long as a few commits of the log, most requests meet no slice. */
    PAUSE_NS = 4000000,
};

typedef ssize_t (*pwrite_call)(int fd, const void *data, size_t len, off_t offset);

static pwrite_call real_pwrite;

/* The range that this thread has written to one file since its last write-back. */
static thread_local struct {
    bool on;
    int fd;
    const atomic_bool *throttled;
    size_t pages;
    off_t first, end;
    off_t last_page; /* the kernel page in which the last write ended */
} pace;

int write_back(int fd, off_t first, off_t bytes)
{
    int errnum = fault_write_back(fd);
    if (errnum == 0 && sync_file_range(fd, first, bytes,
                                       SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |
                                           SYNC_FILE_RANGE_WAIT_AFTER) != 0)
        errnum = errno;
    /* If the kernel or the file does not support this call, the final sync writes everything and
     * reports any error. */
    return errnum == ENOSYS || errnum == EINVAL || errnum == ESPIPE ? 0 : errnum;
}

static int slice_out(void)
{
    const struct timespec pause = {.tv_nsec = PAUSE_NS};
    int errnum = write_back(pace.fd, pace.first, pace.end - pace.first);
    pace.pages = 0;
    if (errnum == 0 && pace.throttled && atomic_load(pace.throttled))
        nanosleep(&pause, nullptr);
    return errnum;
}

/* Counts kernel pages rather than bytes, because a page is written back whole however little of
 * it has changed. This matters when a transaction changes a page that has left SQLite's cache:
 * the commit then rewrites the header of every later WAL frame, which is 24 bytes in each of
 * thousands of pages (walRewriteChecksums). */
static void count_pages(off_t offset, off_t end)
{
    off_t first = offset / KERNEL_PAGE_BYTES, last = (end - 1) / KERNEL_PAGE_BYTES;
    bool counted = pace.pages > 0 && first == pace.last_page;
    pace.pages += (size_t)(last - first) + !counted;
    pace.last_page = last;
}

static ssize_t paced_pwrite(int fd, const void *data, size_t len, off_t offset)
{
    ssize_t n = real_pwrite(fd, data, len, offset);
    /* SQLite recognizes a full disk only by ENOSPC, so report an exhausted quota as that too. */
    if (n < 0 && errno == EDQUOT)
        errno = ENOSPC;
    if (!pace.on || n <= 0)
        return n;
    off_t end = offset + (off_t)n;
    if (pace.pages > 0 && pace.fd != fd)
        pace.pages = 0; /* the small remainder of the previous file is left to its sync */
    if (pace.pages == 0) {
        pace.fd = fd;
        pace.first = offset;
        pace.end = end;
    }
    if (offset < pace.first)
        pace.first = offset;
    if (end > pace.end)
        pace.end = end;
    count_pages(offset, end);
    /* Report a failed write-back as a failure of this write. Never use ENOSPC, which would be
     * retried: pages that failed to reach the disk after a successful write are lost. */
    if (pace.pages >= SLICE_PAGES && slice_out() != 0) {
        errno = EIO;
        return -1;
    }
    return n;
}

void write_pace_install(void)
{
    sqlite3_vfs *unix_vfs = sqlite3_vfs_find("unix");
    if (!unix_vfs || unix_vfs->iVersion < 3 || !unix_vfs->xGetSystemCall ||
        !unix_vfs->xSetSystemCall)
        return;
    /* off_t has 64 bits here, so both names refer to the same function. */
    static const char *const names[] = {"pwrite64", "pwrite"};
    static_assert(sizeof(off_t) == 8, "pwrite is pwrite64");
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        sqlite3_syscall_ptr own = unix_vfs->xGetSystemCall(unix_vfs, names[i]);
        if (!own)
            continue;
        real_pwrite = (pwrite_call)own;
        unix_vfs->xSetSystemCall(unix_vfs, names[i], (sqlite3_syscall_ptr)paced_pwrite);
        return;
    }
}

void write_pace_begin(const atomic_bool *throttled)
{
    pace.on = true;
    pace.pages = 0;
    pace.throttled = throttled;
}

void write_pace_end(void)
{
    pace.on = false;
}

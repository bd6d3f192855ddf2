#include "lib/store/sqlite/cold_read.h"

#include <errno.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <sys/param.h>
#include <sys/uio.h>
#include <unistd.h>

#include "lib/base/progress.h"
#include "lib/store/sectors.h"
#include "lib/store/sqlite/page_sum.h"

static thread_local struct cold_watch *watch;

void cold_read_watch(struct cold_watch *w)
{
    watch = w;
}

/* Replaces SQLite's pread, and notes a cold read in the thread's watch. SQLite asks for the rest
 * after a short read. Every other doubtful result is left to a plain read, including 0, which Linux
 * 5.9 and 5.10 may return before the end of the file (readv(2)). */
static ssize_t watched_pread(int fd, void *out, size_t len, off_t offset)
{
    struct cold_watch *w = watch;
    if (!w || w->unsupported)
        return sectors_pread(fd, out, len, offset);
    const ssize_t n = preadv2(fd, &(struct iovec){out, len}, 1, offset, RWF_NOWAIT);
    if (n > 0) {
        progress_note();
        return n;
    }
    const bool cold = n < 0 && errno == EAGAIN;
    w->unsupported = n < 0 && (errno == EOPNOTSUPP || errno == ENOSYS || errno == EPERM);
    if (cold) {
        w->met = true;
        w->range = (struct cold_range){fd, offset, len};
    }
    if (!cold || !w->yields)
        return sectors_pread(fd, out, len, offset);
    (void)posix_fadvise(fd, offset, (off_t)len, POSIX_FADV_WILLNEED);
    errno = EAGAIN;
    return -1;
}

int cold_read_result(int code)
{
    return code == SQLITE_IOERR_READ && watch && watch->yields && watch->met ? SQLITE_INTERRUPT
                                                                             : code;
}

bool cold_read_await(struct cold_range range)
{
    uint8_t page[PAGE_BYTES];
    return pread(range.fd, page, MIN(range.len, sizeof(page)), range.offset) > 0;
}

/* SQLite calls either pread64 or pread, and accepts a replacement under both names. */
void cold_read_install(void)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find("unix");
    if (!vfs || vfs->iVersion < 3 || !vfs->xSetSystemCall)
        return;
    vfs->xSetSystemCall(vfs, "pread64", (sqlite3_syscall_ptr)watched_pread);
    vfs->xSetSystemCall(vfs, "pread", (sqlite3_syscall_ptr)watched_pread);
}

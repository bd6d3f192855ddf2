#include "lib/store/sectors.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/progress.h"

ssize_t sectors_pread(int fd, void *out, size_t len, off_t offset)
{
    const ssize_t n = pread(fd, out, len, offset);
    progress_note();
    return n < 0 && errno == EIO ? pread(fd, out, len, offset) : n;
}

/* Returns how many bytes it has replaced, or -1. */
static ssize_t fill_with_zeros(int fd, uint8_t *out, size_t len, uint64_t offset)
{
    struct stat st;
    if (fstat(fd, &st) != 0)
        return -1;
    len = (uint64_t)st.st_size > offset ? MIN(len, (uint64_t)st.st_size - offset) : 0;
    memset(out, 0, len);
    return (ssize_t)len;
}

/* One sector may fail a long read as a whole, so the rest is then read in units. */
int sectors_read(int fd, uint64_t offset, void *out, size_t len, struct sectors *got)
{
    *got = (struct sectors){};
    for (bool in_units = false; got->len < len;) {
        uint8_t *to = (uint8_t *)out + got->len;
        const uint64_t at = offset + got->len;
        const size_t left = len - got->len,
                     unit = MIN(left, SECTORS_UNIT_BYTES - at % SECTORS_UNIT_BYTES);
        ssize_t n =
            in_units ? sectors_pread(fd, to, unit, (off_t)at) : pread(fd, to, left, (off_t)at);
        progress_note();
        if (n < 0 && errno == EIO && !in_units) {
            in_units = true;
            continue;
        }
        if (n < 0 && errno == EIO) {
            got->unreadable = true;
            n = fill_with_zeros(fd, to, unit, at);
        }
        if (n < 0 && errno != EINTR)
            return errno;
        if (n == 0)
            break;
        got->len += n > 0 ? (size_t)n : 0;
    }
    return 0;
}

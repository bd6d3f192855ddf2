/*
 * The space on the disks of hosts. A disk holds the files below its host's directory, and those that have been deleted
 * but are still open. Space is counted only while it is limited.
 */
#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "lib/check/os/disk_internal.h"

enum { BLOCK_BYTES = 4096 };
#define DISK_BYTES (UINT64_C(100) << 30)

/* For each real descriptor of a deleted file, the host on whose disk that file is. */
static struct {
    const struct os_host *host;
    ino_t inode;
} deleted[OS_FIRST_FD];

/* Only a measurement lowers these, so that most writes need none. 0: there is none yet. */
static uint64_t used_at_most[OS_HOSTS_MAX];

bool disk_is_limited(void)
{
    return os.current && os.now < os_host()->full_until;
}

static uint64_t in_blocks(off_t size)
{
    return ((uint64_t)size + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
}

/* ---- files that are deleted but open ---- */

/* The simulator keeps files open too, but only its descriptors lack FD_CLOEXEC. */
void disk_space_delete(const struct stat *file)
{
    struct stat st;
    for (int fd = 0; fd < OS_FIRST_FD; fd++) {
        if (fcntl(fd, F_GETFD) == FD_CLOEXEC && fstat(fd, &st) == 0 && st.st_nlink == 0 &&
            st.st_ino == file->st_ino && st.st_dev == file->st_dev) {
            deleted[fd].host = os_host();
            deleted[fd].inode = st.st_ino;
        }
    }
}

void disk_space_close(int fd)
{
    if (fd >= 0 && fd < OS_FIRST_FD)
        deleted[fd].host = nullptr;
}

void disk_space_end(const struct os_host *h)
{
    for (int fd = 0; fd < OS_FIRST_FD; fd++)
        if (deleted[fd].host == h)
            disk_space_close(fd);
    used_at_most[h->number] = 0;
}

static uint64_t deleted_bytes(const struct os_host *h)
{
    uint64_t bytes = 0;
    struct stat st;
    for (int fd = 0; fd < OS_FIRST_FD; fd++) {
        bool counts = deleted[fd].host == h;
        for (int other = 0; counts && other < fd; other++)
            counts = deleted[other].host != h || deleted[other].inode != deleted[fd].inode;
        if (counts && fstat(fd, &st) == 0)
            bytes += in_blocks(st.st_size);
    }
    return bytes;
}

/* ---- measurements ---- */

static void add_file(void *used, const char *, const struct stat *st)
{
    *(uint64_t *)used += S_ISREG(st->st_mode) ? in_blocks(st->st_size) : 0;
}

uint64_t os_disk_used(const struct os_host *h)
{
    uint64_t used = deleted_bytes(h);
    disk_walk(h->directory, add_file, &used);
    return used;
}

void os_disk_limit(struct os_host *h, uint64_t bytes, uint64_t until)
{
    h->disk_bytes = bytes;
    h->full_until = until;
    used_at_most[h->number] = 0;
}

static uint64_t free_bytes(void)
{
    const struct os_host *h = os_host();
    if (!disk_is_limited())
        return DISK_BYTES;
    used_at_most[h->number] = os_disk_used(h);
    return h->disk_bytes - os_earlier(h->disk_bytes, used_at_most[h->number]);
}

bool disk_space_take(off_t size, off_t new_size)
{
    if (!disk_is_limited() || in_blocks(new_size) <= in_blocks(size))
        return true;
    const struct os_host *h = os_host();
    uint64_t more = in_blocks(new_size) - in_blocks(size), *used = &used_at_most[h->number];
    if ((*used == 0 || *used + more > h->disk_bytes) && more > free_bytes())
        return false;
    *used += more;
    return true;
}

WRAP(int, fstatvfs, int, struct statvfs *out)
{
    *out = (struct statvfs){.f_bsize = BLOCK_BYTES,
                            .f_frsize = BLOCK_BYTES,
                            .f_blocks = DISK_BYTES / BLOCK_BYTES,
                            .f_bavail = free_bytes() / BLOCK_BYTES};
    out->f_bfree = out->f_bavail;
    return 0;
}

WRAP(int, statvfs, const char *, struct statvfs *out)
{
    return wrap_fstatvfs(-1, out);
}

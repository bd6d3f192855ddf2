/* The end mark. It bypasses the injection of faults, because no result depends on its writes. */
#include "lib/store/log/log_end.h"

#include <endian.h>
#include <fcntl.h>
#include <unistd.h>

#include "lib/store/store_internal.h"

enum { OPEN_FLAGS = O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK };

struct stored {
    uint64_t term, index, sum;
};

static uint64_t sum_of(const struct stored *mark, raft_id member)
{
    return htole64(hash64(mark, offsetof(struct stored, sum), member));
}

void log_end_note(struct data_dir *dir, int *fd, struct log_end synced)
{
    struct stored mark = {.term = htole64(synced.term), .index = htole64(synced.index)};
    mark.sum = sum_of(&mark, synced.member);
    if (*fd < 0) {
        *fd = openat(dir->fd, LOG_END_NAME, O_WRONLY | O_CREAT | OPEN_FLAGS, 0600);
        if (*fd < 0)
            return;
        data_dir_share_new(dir, *fd);
    }
    ssize_t written = pwrite(*fd, &mark, sizeof(mark), 0);
    (void)written;
}

raft_index log_end_lost(const struct data_dir *dir, struct log_end found)
{
    struct stored mark;
    int fd = openat(dir->fd, LOG_END_NAME, O_RDONLY | OPEN_FLAGS);
    if (fd < 0)
        return 0;
    ssize_t len = pread(fd, &mark, sizeof(mark), 0);
    close(fd);
    if (len != sizeof(mark) || mark.sum != sum_of(&mark, found.member))
        return 0;
    raft_term term = le64toh(mark.term);
    raft_index index = le64toh(mark.index);
    return found.term < term || (found.term == term && found.index < index) ? index : 0;
}

void log_end_delete(struct data_dir *dir)
{
    (void)unlinkat(dir->fd, LOG_END_NAME, 0);
}

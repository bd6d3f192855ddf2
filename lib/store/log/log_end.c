/* The end mark. It bypasses the injection of faults, because no result depends on its writes. */
#include "lib/store/log/log_end.h"

#include <endian.h>
#include <fcntl.h>
#include <unistd.h>

#include "lib/store/store_internal.h"

enum { OPEN_FLAGS = O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK };

enum record { RECORD_ENTRY, RECORD_VOTE, RECORD_COMMIT };

struct stored {
    uint64_t term, value, sum;
};

static uint64_t sum_of(const struct stored *mark, raft_id member)
{
    return htole64(hash64(mark, offsetof(struct stored, sum), member));
}

static void store(struct data_dir *dir, int *fd, enum record record, raft_id member, raft_term term,
                  uint64_t value)
{
    struct stored mark = {.term = htole64(term), .value = htole64(value)};
    mark.sum = sum_of(&mark, member);
    if (*fd < 0) {
        *fd = openat(dir->fd, LOG_END_NAME, O_WRONLY | O_CREAT | OPEN_FLAGS, 0600);
        if (*fd < 0)
            return;
        data_dir_share_new(dir, *fd);
    }
    ssize_t written = pwrite(*fd, &mark, sizeof(mark), (off_t)(record * sizeof(mark)));
    (void)written;
}

/* A record that is missing or damaged has only zeros. */
static struct stored load(const struct data_dir *dir, enum record record, raft_id member)
{
    struct stored mark;
    int fd = openat(dir->fd, LOG_END_NAME, O_RDONLY | OPEN_FLAGS);
    if (fd < 0)
        return (struct stored){};
    ssize_t len = pread(fd, &mark, sizeof(mark), (off_t)(record * sizeof(mark)));
    close(fd);
    if (len != sizeof(mark) || mark.sum != sum_of(&mark, member))
        return (struct stored){};
    return (struct stored){.term = le64toh(mark.term), .value = le64toh(mark.value)};
}

void log_end_note(struct data_dir *dir, int *fd, struct log_end synced)
{
    store(dir, fd, RECORD_ENTRY, synced.member, synced.term, synced.index);
}

void log_end_note_vote(struct data_dir *dir, int *fd, raft_id member, struct raft_hard_state synced)
{
    store(dir, fd, RECORD_VOTE, member, synced.term, synced.vote);
}

void log_end_note_commit(struct data_dir *dir, int *fd, raft_id member, struct log_commit commit)
{
    store(dir, fd, RECORD_COMMIT, member, commit.term, commit.index);
}

struct log_commit log_end_commit(const struct data_dir *dir, raft_id member)
{
    const struct stored mark = load(dir, RECORD_COMMIT, member);
    return (struct log_commit){.index = mark.value, .term = mark.term};
}

raft_index log_end_lost(const struct data_dir *dir, struct log_end found)
{
    const struct stored mark = load(dir, RECORD_ENTRY, found.member);
    bool lost = found.term < mark.term || (found.term == mark.term && found.index < mark.value);
    return lost ? mark.value : 0;
}

raft_term log_end_lost_vote(const struct data_dir *dir, raft_id member,
                            struct raft_hard_state found)
{
    const struct stored mark = load(dir, RECORD_VOTE, member);
    bool lost = found.term < mark.term || (found.term == mark.term && found.vote != mark.value);
    return lost ? mark.term : 0;
}

void log_end_delete(struct data_dir *dir)
{
    (void)unlinkat(dir->fd, LOG_END_NAME, 0);
}

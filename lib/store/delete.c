/*
 * Deletes files that may be gigabytes in size.
 *
 * The file system frees all blocks of a file at once, which takes a quarter of a second per
 * gigabyte, and a sync of raft.db has to wait for that. A large file is therefore truncated in
 * steps before it is unlinked.
 */
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "lib/base/clock.h"
#include "lib/store/backup/snapshot_internal.h"
#include "lib/store/state/kv_file_internal.h"
#include "lib/store/state/kv_link.h"

enum { SMALL_BYTES = 32 << 20, STEP_BYTES = 4 << 20 };

/* Pauses for as long as the last step took, to leave the disk to other users. */
static void rest(uint64_t since_us)
{
    uint64_t us = clock_now_us() - since_us;
    const struct timespec pause = {.tv_sec = (time_t)(us / 1000000),
                                   .tv_nsec = (long)(us % 1000000) * 1000};
    nanosleep(&pause, nullptr);
}

int store_empty(struct plain_file *f, const volatile bool *cancelled, struct err *err)
{
    uint64_t bytes;
    int code = plain_size(f, &bytes, err);
    while (code == 0 && bytes > 0) {
        uint64_t begin_us = clock_now_us();
        if (snapshot_is_set(cancelled))
            return err_set(err, ERR_AGAIN, "%s: deletion was cancelled", f->path);
        bytes = bytes > STEP_BYTES ? bytes - STEP_BYTES : 0;
        code = plain_truncate(f, bytes, err);
        rest(begin_us);
    }
    return code;
}

/* A file with another hard link is a user's copy, so it must not be truncated. */
static bool is_ours_alone(const struct data_dir *dir, const char *name)
{
    struct stat st;
    return fstatat(dir->fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode) &&
           st.st_nlink == 1;
}

/* A large file is renamed first, so that a partly truncated file never has a meaningful name. */
int store_delete(struct data_dir *dir, const char *name, const volatile bool *cancelled,
                 struct err *err)
{
    int code = kv_link_exists(dir, name) ? kv_link_delete_target(dir, name, false, err) : 0;
    if (code || data_dir_file_bytes(dir, name) <= SMALL_BYTES || !is_ours_alone(dir, name))
        return code ? code : data_dir_unlink(dir, name, err);
    struct plain_file f = {.fd = -1};
    if (strcmp(name, SNAPSHOT_TEMPORARY) != 0) {
        code = store_delete(dir, SNAPSHOT_TEMPORARY, cancelled, err);
        if (code == 0)
            code = data_dir_rename(dir, name, SNAPSHOT_TEMPORARY, err);
    }
    if (code == 0)
        code = plain_open(&f, dir, SNAPSHOT_TEMPORARY, true, err);
    if (code == 0)
        code = store_empty(&f, cancelled, err);
    plain_close(&f);
    return code ? code : data_dir_unlink(dir, SNAPSHOT_TEMPORARY, err);
}

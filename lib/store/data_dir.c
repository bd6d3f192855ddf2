/* The data directory: its lock, free space, operations on names, and I/O on plain files. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/quota.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/durable_file.h"
#include "lib/base/mem.h"
#include "lib/base/progress.h"
#include "lib/store/fault/fault_vfs.h"
#include "lib/store/inspect.h"
#include "lib/store/sectors.h"
#include "lib/store/sqlite/sum_list.h"
#include "lib/store/sqlite/sync_clock.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/store_internal.h"

/* An exhausted quota is treated as a full disk. */
static int code_of(int errnum)
{
    return errnum == ENOSPC || errnum == EDQUOT ? ERR_DISK_FULL : ERR_IO;
}

static int parent_sync(const char *path, struct err *err)
{
    int errnum = fault_directory_sync();
    if (!errnum && !durable_sync_name(path))
        errnum = errno;
    return errnum ? err_errno(err, ERR_IO, errnum, "%s: cannot sync the directory above it", path)
                  : 0;
}

/* If the directory is readable by its group and closed to others, its owner evidently wants the
 * group to read new files too. Failure is ignored, because some file systems have no modes. */
void data_dir_share_new(const struct data_dir *d, int fd)
{
    enum { GROUP_READS = 0050, OTHERS = 0007 };
    struct stat st;
    if (fstat(d->fd, &st) == 0 && (st.st_mode & GROUP_READS) == GROUP_READS &&
        !(st.st_mode & OTHERS))
        (void)fchmod(fd, 0640);
}

static int lock_take(struct data_dir *d, struct err *err)
{
    bool made = faccessat(d->fd, "lock", F_OK, 0) != 0;
    d->lock_fd = openat(d->fd, "lock", O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (d->lock_fd < 0)
        return err_errno(err, ERR_IO, errno, "%s/lock: cannot create", d->path);
    if (made)
        data_dir_share_new(d, d->lock_fd);
    if (flock(d->lock_fd, LOCK_EX | LOCK_NB) != 0) {
        if (errno != EWOULDBLOCK)
            return err_errno(err, ERR_IO, errno, "%s/lock: cannot lock", d->path);
        char pid[32] = "";
        ssize_t n = pread(d->lock_fd, pid, sizeof(pid) - 1, 0);
        pid[n > 0 ? strspn(pid, "0123456789") : 0] = '\0';
        return err_set(err, ERR_LOCKED, "%s: process %s is using this data directory", d->path,
                       *pid ? pid : "(unknown)");
    }
    char pid[32];
    int len = snprintf(pid, sizeof(pid), "%ld\n", (long)getpid());
    if (ftruncate(d->lock_fd, 0) != 0 || pwrite(d->lock_fd, pid, (size_t)len, 0) != len)
        return err_errno(err, code_of(errno), errno, "%s/lock: cannot write", d->path);
    return 0;
}

int data_dir_open(const char *path, struct data_dir **out, struct err *err)
{
    struct data_dir *d = mem_zalloc(sizeof(*d));
    int code = 0;
    d->fd = d->lock_fd = -1;
    atomic_init(&d->quota_left, UINT64_MAX);
    atomic_init(&d->log_quota_left, UINT64_MAX);
    bool made = mkdir(path, 0700) == 0;
    if (!made && errno != EEXIST) {
        code =
            err_errno(err, ERR_IO, errno, "%s: cannot create the data directory%s", path,
                      errno == ENOENT
                          ? ", because its parent directory is missing; mount or create that first"
                          : "");
        goto out;
    }
    d->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->fd < 0) {
        code = err_errno(err, ERR_IO, errno, "%s: cannot use as data directory", path);
        goto out;
    }
    char *absolute = realpath(path, nullptr);
    if (!absolute) {
        code = err_errno(err, ERR_IO, errno, "%s: cannot use as data directory", path);
        goto out;
    }
    d->path = mem_strdup(absolute);
    free(absolute);
    if (made)
        code = parent_sync(d->path, err);
    if (code == 0)
        code = data_dir_refuse_other_store(d->path, err);
    if (code == 0)
        code = data_dir_refuse_foreign(d->path, ERR_CORRUPT, err);
    if (code == 0)
        code = lock_take(d, err);
out:
    if (code) {
        data_dir_close(d);
        return code;
    }
    *out = d;
    return 0;
}

void data_dir_close(struct data_dir *d)
{
    if (!d)
        return;
    /* Closing the descriptor releases the lock. The file stays, because removing it would race
     * with another process that is locking it. */
    if (d->lock_fd >= 0)
        close(d->lock_fd);
    if (d->fd >= 0)
        close(d->fd);
    mem_free(d->path);
    mem_free(d);
}

const char *data_dir_path(const struct data_dir *d)
{
    return d->path;
}

void data_dir_log_deletions(struct data_dir *d)
{
    d->logs_deletions = true;
}

/* Returns the bytes left in the quota of user or group `id`. statvfs reflects only directory
 * quotas. */
static uint64_t quota_left(int fd, int type, unsigned id)
{
    enum { BLOCK_BYTES = 1024 };
    struct dqblk q;
    if (syscall(SYS_quotactl_fd, fd, QCMD((unsigned)Q_GETQUOTA, type), id, &q) != 0 ||
        q.dqb_bhardlimit == 0)
        return UINT64_MAX; /* no quota */
    uint64_t limit = q.dqb_bhardlimit * BLOCK_BYTES;
    return limit > q.dqb_curspace ? limit - q.dqb_curspace : 0;
}

static uint64_t quotas_left(int fd)
{
    uint64_t user = quota_left(fd, USRQUOTA, geteuid());
    uint64_t group = quota_left(fd, GRPQUOTA, getegid());
    return user < group ? user : group;
}

/* A seccomp filter may kill a process that queries quotas, so a child process tries the call
 * first. The child passes an invalid descriptor, and therefore never waits for a disk. */
static bool survives_asking(void)
{
    int status = -1;
    if (prctl(PR_GET_SECCOMP) == 0)
        return true;
    /* If SIGCHLD was inherited as ignored, the child's exit status would be lost. */
    signal(SIGCHLD, SIG_DFL);
    pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_DUMPABLE, 0UL);
        (void)quotas_left(-1);
        _exit(0);
    }
    while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR) {
    }
    return status == 0;
}

void data_dir_ask_quota(struct data_dir *d)
{
    if (d->quota_call == QUOTA_UNTRIED)
        d->quota_call = survives_asking() ? QUOTA_SAFE : QUOTA_DEADLY;
    if (d->quota_call == QUOTA_DEADLY)
        return;
    /* Use O_PATH, because closing any other kind of descriptor would release SQLite's locks. */
    int log_fd = openat(d->fd, "raft.db", O_PATH | O_CLOEXEC);
    atomic_store(&d->quota_left, quotas_left(d->fd));
    if (log_fd >= 0) {
        atomic_store(&d->log_quota_left, quotas_left(log_fd));
        close(log_fd);
    }
}

static uint64_t free_under(const struct statvfs *v, uint64_t quota)
{
    uint64_t bytes = (uint64_t)v->f_bavail * v->f_frsize;
    return bytes < quota ? bytes : quota;
}

int data_dir_free_bytes(const struct data_dir *d, uint64_t *bytes, struct err *err)
{
    struct statvfs v;
    if (fstatvfs(d->fd, &v) != 0)
        return err_errno(err, ERR_IO, errno, "%s: cannot get the free disk space", d->path);
    *bytes = free_under(&v, atomic_load(&d->quota_left)) + atomic_load(&d->yielding_bytes);
    *bytes = fault_rules_full() ? 0 : *bytes;
    return 0;
}

uint64_t data_dir_log_free_bytes(const struct data_dir *d)
{
    struct statvfs v;
    char *path = data_dir_join(d, "raft.db");
    bool there = statvfs(path, &v) == 0;
    uint64_t yielding = atomic_load(&d->yielding_bytes);
    struct stat log, own;
    if (yielding > 0 &&
        (stat(path, &log) != 0 || fstat(d->fd, &own) != 0 || log.st_dev != own.st_dev))
        yielding = 0;
    mem_free(path);
    return there ? free_under(&v, atomic_load(&d->log_quota_left)) + yielding : UINT64_MAX / 2;
}

uint64_t data_dir_disk_bytes(const struct data_dir *d)
{
    struct statvfs v;
    return fstatvfs(d->fd, &v) == 0 ? (uint64_t)v.f_blocks * v.f_frsize : UINT64_MAX;
}

char *data_dir_join(const struct data_dir *d, const char *name)
{
    if (*name == '/')
        return mem_strdup(name);
    size_t len = strlen(d->path) + strlen(name) + 2;
    char *path = mem_alloc(len);
    snprintf(path, len, "%s/%s", d->path, name);
    return path;
}

/* Returns where a missing file would be, and frees `path`. A link to raft.db has no target during a roll. */
static char *link_follow_take(char *path)
{
    enum { LINKS_MAX = 8 };
    char target[PATH_MAX];
    ssize_t len;
    for (int i = 0; i < LINKS_MAX && (len = readlink(path, target, sizeof(target))) > 0; i++) {
        int kept = *target == '/' ? 0 : (int)(strrchr(path, '/') + 1 - path);
        size_t space = (size_t)(kept + len + 1);
        char *next = mem_alloc(space);
        snprintf(next, space, "%.*s%.*s", kept, path, (int)len, target);
        mem_free(path);
        path = next;
    }
    return path;
}

int data_dir_resolve(const struct data_dir *d, const char *name, const char *suffix, char **out,
                     struct err *err)
{
    char *path = data_dir_join(d, name), *real = realpath(path, nullptr);
    int code =
        real || errno == ENOENT ? 0 : err_errno(err, ERR_IO, errno, "%s: cannot resolve", path);
    if (!real)
        path = link_follow_take(path);
    size_t len = strlen(real ? real : path) + strlen(suffix) + 1;
    *out = code == 0 ? mem_alloc(len) : nullptr;
    if (*out)
        snprintf(*out, len, "%s%s", real ? real : path, suffix);
    free(real);
    mem_free(path);
    return code;
}

int data_dir_check_link(const struct data_dir *d, const char *name, struct err *err)
{
    struct stat file = {}, here = {}, there = {};
    char *wal, beside[NAME_MAX + 1];
    snprintf(beside, sizeof(beside), "%s-wal", name);
    int code = data_dir_resolve(d, name, "-wal", &wal, err);
    if (wal)
        code = file_stat(d->fd, name, AT_SYMLINK_NOFOLLOW, &file, err);
    if (S_ISLNK(file.st_mode))
        code = file_stat(d->fd, beside, 0, &here, err);
    if (here.st_size > 0)
        code = file_stat(d->fd, wal, 0, &there, err);
    if (code == 0 && here.st_size > 0 &&
        (there.st_ino != here.st_ino || there.st_dev != here.st_dev))
        code = err_caused(err, ERR_CORRUPT, CAUSE_MISPLACED,
                          "%s/%s is a symbolic link, but its WAL, which has the newest writes, was "
                          "left behind: move %s/%s to %s",
                          d->path, name, d->path, beside, wal);
    mem_free(wal);
    return code;
}

int data_dir_sync(struct data_dir *d, struct err *err)
{
    int errnum = fault_directory_sync();
    if (!errnum && fsync(d->fd) != 0)
        errnum = errno;
    if (errnum)
        return err_errno(err, ERR_IO, errnum, "%s: cannot sync the directory", d->path);
    fault_directory_synced(d->path);
    sync_clock_note();
    return 0;
}

int data_dir_sync_beside(const char *path, struct err *err)
{
    struct data_dir parent = {.path = mem_strdup(path)};
    char *slash = strrchr(parent.path, '/');
    slash[slash == parent.path] = '\0';
    parent.fd = open(parent.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int code = parent.fd < 0 ? err_errno(err, ERR_IO, errno, "%s: cannot open", parent.path)
                             : data_dir_sync(&parent, err);
    if (parent.fd >= 0)
        close(parent.fd);
    mem_free(parent.path);
    return code;
}

int data_dir_rename(struct data_dir *d, const char *from, const char *to, struct err *err)
{
    char *from_path = data_dir_join(d, from), *to_path = data_dir_join(d, to);
    int errnum = fault_plain_rename(from_path, to_path);
    mem_free(from_path);
    mem_free(to_path);
    if (!errnum && renameat(d->fd, from, d->fd, to) != 0)
        errnum = errno;
    if (errnum)
        return err_errno(err, code_of(errnum), errnum, "%s/%s: cannot rename to %s", d->path, from,
                         to);
    return 0;
}

int data_dir_unlink(struct data_dir *d, const char *name, struct err *err)
{
    char *path = data_dir_join(d, name);
    bool gone;
    int errnum = fault_plain_unlink(path, &gone);
    mem_free(path);
    if (!errnum && !gone && unlinkat(d->fd, name, 0) != 0)
        errnum = errno;
    if (errnum && errnum != ENOENT)
        return err_errno(err, ERR_IO, errnum, "%s/%s: cannot delete", d->path, name);
    return 0;
}

int data_dir_each(struct data_dir *d, int (*visit)(void *, const char *), void *argument,
                  struct err *err)
{
    DIR *stream = opendir(d->path);
    if (!stream)
        return err_errno(err, ERR_IO, errno, "%s: cannot list", d->path);
    int code = 0;
    while (code == 0) {
        errno = 0;
        struct dirent *entry = readdir(stream);
        if (!entry && errno)
            code = err_errno(err, ERR_IO, errno, "%s: cannot list", d->path);
        if (!entry)
            break;
        code = visit(argument, entry->d_name);
    }
    closedir(stream);
    return code;
}

int file_stat(int at, const char *name, int flags, struct stat *st, struct err *err)
{
    if (fstatat(at, name, st, flags) == 0)
        return 0;
    *st = (struct stat){};
    return errno == ENOENT ? 0 : err_errno(err, ERR_IO, errno, "%s: cannot stat", name);
}

uint64_t data_dir_file_bytes(const struct data_dir *d, const char *name)
{
    struct stat st;
    return fstatat(d->fd, name, &st, 0) == 0 ? (uint64_t)st.st_size : 0;
}

/* Parses "kv.7.db-wal" into 7 and "-wal". Names that a node would not use are rejected, because
 * they may be a user's copies, which must be left alone. */
bool kv_file_parse(const char *name, uint64_t *generation, const char **suffix)
{
    static const char *const suffixes[] = {"",         "-wal",          "-shm",
                                           "-journal", SUM_LIST_SUFFIX, KV_REPACK_SUFFIX};
    if (strncmp(name, "kv.", 3) != 0 || name[3] < '1' || name[3] > '9')
        return false;
    char *end;
    errno = 0;
    unsigned long long v = strtoull(name + 3, &end, 10);
    if (errno || strncmp(end, ".db", 3) != 0)
        return false;
    *generation = v;
    *suffix = end + 3;
    for (size_t i = 0; i < sizeof(suffixes) / sizeof(suffixes[0]); i++) {
        if (strcmp(*suffix, suffixes[i]) == 0)
            return true;
    }
    return false;
}

bool data_dir_name_is(const char *name, const char *pattern)
{
    for (; *pattern; pattern++) {
        const char *digits = *pattern == '#'   ? "0123456789"
                             : *pattern == '@' ? "0123456789abcdef"
                                               : nullptr;
        size_t len = digits ? strspn(name, digits) : *name == *pattern;
        if (len == 0)
            return false;
        name += len;
    }
    return *name == '\0';
}

/* ---- plain files ---- */

static int plain_fail(const struct plain_file *f, int errnum, const char *what, struct err *err)
{
    return err_errno(err, code_of(errnum), errnum, "%s: cannot %s", f->path, what);
}

int plain_open(struct plain_file *f, struct data_dir *d, const char *name, bool create,
               struct err *err)
{
    *f = (struct plain_file){.fd = -1, .path = data_dir_join(d, name)};
    bool made = create && faccessat(d->fd, name, F_OK, 0) != 0;
    int errnum = fault_plain_open(f->path, made);
    if (!errnum) {
        f->fd = openat(d->fd, name, (create ? O_RDWR | O_CREAT : O_RDONLY) | O_CLOEXEC, 0600);
        errnum = f->fd < 0 ? errno : 0;
    }
    if (!errnum && made)
        data_dir_share_new(d, f->fd);
    if (!errnum)
        return 0;
    int code = errnum == ENOENT ? err_set(err, ERR_NOT_FOUND, "%s: there is no such file", f->path)
                                : plain_fail(f, errnum, "open", err);
    plain_close(f);
    return code;
}

void plain_close(struct plain_file *f)
{
    if (f->fd >= 0)
        close(f->fd);
    mem_free(f->path);
    *f = (struct plain_file){.fd = -1};
}

int plain_create(struct data_dir *d, const char *name, struct err *err)
{
    struct plain_file f;
    int code = plain_open(&f, d, name, true, err);
    if (code == 0)
        plain_close(&f);
    return code;
}

int plain_size(const struct plain_file *f, uint64_t *bytes, struct err *err)
{
    struct stat st;
    if (fstat(f->fd, &st) != 0)
        return plain_fail(f, errno, "stat", err);
    *bytes = (uint64_t)st.st_size;
    return 0;
}

int plain_write(struct plain_file *f, uint64_t offset, const void *data, size_t len,
                struct err *err)
{
    int errnum = fault_plain_write(f->path, f->fd, offset, data, len);
    if (errnum)
        return plain_fail(f, errnum, "write", err);
    for (size_t done = 0; done < len;) {
        ssize_t n = pwrite(f->fd, (const char *)data + done, len - done, (off_t)(offset + done));
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return plain_fail(f, errno, "write", err);
        done += (size_t)n;
        progress_note();
    }
    return 0;
}

int plain_truncate(struct plain_file *f, uint64_t bytes, struct err *err)
{
    int errnum = fault_plain_truncate(f->path, f->fd, bytes);
    if (errnum)
        return plain_fail(f, errnum, "truncate", err);
    if (ftruncate(f->fd, (off_t)bytes) != 0)
        return plain_fail(f, errno, "truncate", err);
    progress_note();
    if (bytes == 0)
        f->lost = 0;
    return 0;
}

int plain_sync(struct plain_file *f, struct err *err)
{
    if (!f->lost)
        f->lost = fault_plain_sync(f->path);
    if (!f->lost && fsync(f->fd) != 0)
        f->lost = errno;
    if (f->lost)
        return plain_fail(f, f->lost, "sync", err);
    fault_plain_synced(f->path);
    return 0;
}

void plain_write_back(struct plain_file *f)
{
    if (++f->write_backs % WRITE_BACKS_A_SYNC == 0)
        plain_sync(f, nullptr);
    else if (!f->lost)
        f->lost = write_back(f->fd, 0, 0);
}

static int read_sectors(struct plain_file *f, uint64_t offset, void *out, size_t len,
                        struct sectors *got, struct err *err)
{
    int errnum = fault_plain_read(f->path);
    *got = (struct sectors){};
    errnum = errnum ? errnum : sectors_read(f->fd, offset, out, len, got);
    return errnum ? plain_fail(f, errnum, "read", err) : 0;
}

int plain_read_lossy(struct plain_file *f, uint64_t offset, void *out, size_t *len, struct err *err)
{
    struct sectors got;
    int code = read_sectors(f, offset, out, *len, &got, err);
    *len = got.len;
    return code;
}

int plain_read(struct plain_file *f, uint64_t offset, void *out, size_t *len, struct err *err)
{
    struct sectors got;
    int code = read_sectors(f, offset, out, *len, &got, err);
    *len = got.len;
    if (code == 0 && got.unreadable)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: a sector is damaged: " SECTORS_UNREADABLE, f->path);
    return code;
}

int plain_copy(struct plain_file *in, struct data_dir *to, const char *name, struct err *err)
{
    enum { BLOCK_BYTES = 1 << 18 };
    struct plain_file out = {.fd = -1};
    uint8_t *block = mem_alloc(BLOCK_BYTES);
    uint64_t at = 0;
    size_t len = BLOCK_BYTES;
    int code = plain_open(&out, to, name, true, err);
    while (code == 0 && len > 0) {
        len = BLOCK_BYTES;
        code = plain_read(in, at, block, &len, err);
        if (code == 0 && len > 0)
            code = plain_write(&out, at, block, len, err);
        at += len;
    }
    plain_close(in);
    plain_close(&out);
    mem_free(block);
    return code;
}

/* Zeros must not replace an unreadable sector, because it may become readable again, and would then be missed. */
static int write_anew(struct plain_file *f, struct err *err)
{
    enum { CHUNK = 1 << 18 };
    uint8_t *chunk = mem_alloc(CHUNK);
    struct sectors got = {.len = CHUNK};
    size_t step = CHUNK;
    int code = 0;
    for (uint64_t at = 0; code == 0 && got.len >= step;) {
        code = read_sectors(f, at, chunk, step, &got, err);
        if (got.unreadable && step == CHUNK) {
            step = got.len = SECTORS_UNIT_BYTES;
            continue;
        }
        if (code == 0 && got.len > 0 && !got.unreadable)
            code = plain_write(f, at, chunk, got.len, err);
        at += got.len;
    }
    mem_free(chunk);
    return code ? code : plain_sync(f, err);
}

int data_dir_keep_wal(struct data_dir *d, const char *name, struct err *err)
{
    struct plain_file f = {.fd = -1};
    struct stat st = {};
    char *wal;
    int code = data_dir_resolve(d, name, "-wal", &wal, err);
    if (wal)
        code = file_stat(d->fd, wal, 0, &st, err);
    if (st.st_size > 0)
        code = plain_open(&f, d, wal, true, err);
    if (f.fd >= 0)
        code = write_anew(&f, err);
    plain_close(&f);
    mem_free(wal);
    return code;
}

/*
 * Writes the journal, and ends the process when its power fails. This file calls the kernel directly
 * wherever intercept.c has replaced the function of libc.
 */
#include "tests/power/journal.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { PATTERN_BYTES = 64, FD_PATH_BYTES = 32 };

/* switch.py has the same layout. The first three fields have one bit for each node. */
struct power_switch {
    _Atomic int64_t off;         /* the nodes that have no power */
    _Atomic int64_t watched;     /* the node whose operations count */
    int64_t victims;             /* the nodes that lose power at the end of the countdown */
    int64_t kinds;               /* one bit for each kind of operation that counts */
    int64_t counts_bytes;        /* whether the countdown is in bytes instead of operations */
    int64_t countdown;           /* only the watched node changes it, under its mutex */
    char pattern[PATTERN_BYTES]; /* the names of the files that count */
};

/* The head of a record. The former contents, or the names, follow it. */
struct record {
    int64_t kind, inode, offset, bytes, former_size, data_bytes;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct power_switch *power;
static const char *directory;
static int journal_fd, directory_fd, kept_fd;
static int64_t own_bit;

/* An incomplete journal would make the test pass or fail for no reason of the node's. */
static void require(bool condition, const char *what)
{
    if (condition)
        return;
    fprintf(stderr, "power journal: cannot %s: %s\n", what, strerror(errno));
    abort();
}

static const char *setting(const char *name)
{
    const char *value = getenv(name);
    if (!value)
        abort();
    return value;
}

static int open_directly(const char *path, int flags)
{
    const int fd = (int)syscall(SYS_openat, AT_FDCWD, path, flags | O_CLOEXEC, 0600);
    require(fd >= 0, "open a file");
    return fd;
}

[[gnu::constructor]] static void journal_init(void)
{
    /* The node must not outlive a test that is killed. */
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    const int fd = open_directly(setting("POWER_SWITCH"), O_RDWR);
    power = mmap(nullptr, sizeof(*power), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    require(power != MAP_FAILED, "map the switch");
    close(fd);
    own_bit = INT64_C(1) << strtol(setting("POWER_NODE"), nullptr, 10);
    journal_fd = open_directly(setting("POWER_JOURNAL"), O_WRONLY | O_APPEND | O_CREAT);
    kept_fd = open_directly(setting("POWER_KEPT"), O_PATH);
    directory_fd = open_directly(setting("POWER_DIRECTORY"), O_PATH);
    directory = setting("POWER_DIRECTORY");
}

static const char *fd_path(int fd, char out[FD_PATH_BYTES])
{
    snprintf(out, FD_PATH_BYTES, "/proc/self/fd/%d", fd);
    return out;
}

static bool find_absolute(const char *path, struct journal_file *out)
{
    if (!directory || strncmp(path, directory, strlen(directory)) != 0)
        return false;
    const char *rest = path + strlen(directory);
    if (rest[0] != '\0' && rest[0] != '/')
        return false;
    const char *name = rest[0] == '\0' ? "." : rest + 1;
    return snprintf(out->name, sizeof(out->name), "%s", name) < (int)sizeof(out->name);
}

bool journal_find_open(int fd, struct journal_file *out)
{
    char link[FD_PATH_BYTES], path[PATH_MAX];
    struct stat st;
    if (fstat(fd, &st) != 0 || !(S_ISREG(st.st_mode) || S_ISDIR(st.st_mode)))
        return false;
    const ssize_t len = readlink(fd_path(fd, link), path, sizeof(path) - 1);
    require(len > 0, "find the path of a descriptor");
    path[len] = '\0';
    return find_absolute(path, out);
}

bool journal_find_path(int dir, const char *path, struct journal_file *out)
{
    if (path[0] == '/')
        return find_absolute(path, out);
    if (!journal_find_open(dir, out) || strcmp(out->name, ".") != 0)
        return false;
    return snprintf(out->name, sizeof(out->name), "%s", path) < (int)sizeof(out->name);
}

void journal_begin(enum journal_kind kind, const struct journal_file *file, size_t bytes)
{
    pthread_mutex_lock(&mutex);
    if ((power->watched & own_bit) && (power->kinds >> kind & 1) &&
        fnmatch(power->pattern, file->name, 0) == 0) {
        power->countdown -= power->counts_bytes ? (int64_t)bytes : 1;
        if (power->countdown <= 0)
            power->off = power->victims;
    }
    if (power->off & own_bit)
        raise(SIGKILL);
}

long journal_end(long result)
{
    const int errnum = errno;
    pthread_mutex_unlock(&mutex);
    errno = errnum;
    return result;
}

static void append(struct record *r, void *data)
{
    const struct iovec parts[] = {{r, sizeof(*r)}, {data, (size_t)r->data_bytes}};
    require(writev(journal_fd, parts, 2) == (ssize_t)sizeof(*r) + r->data_bytes, "append a record");
}

/* Closing a descriptor drops the process's locks on that file, so a second one is opened only for a
 * file that cannot be read otherwise. */
static void read_former(int fd, void *out, size_t len, off_t offset)
{
    char link[FD_PATH_BYTES];
    const bool readable = (fcntl(fd, F_GETFL) & O_ACCMODE) != O_WRONLY;
    const int source = readable ? fd : open_directly(fd_path(fd, link), O_RDONLY);
    require(pread(source, out, len, offset) == (ssize_t)len, "read the former contents");
    if (!readable)
        close(source);
}

void journal_note_contents(enum journal_kind kind, int fd, off_t offset, off_t bytes)
{
    struct stat st;
    require(fstat(fd, &st) == 0, "examine a file");
    const off_t behind = offset < st.st_size ? st.st_size - offset : 0;
    if (kind == JOURNAL_RESIZE)
        bytes = behind;
    struct record r = {.kind = kind,
                       .inode = (int64_t)st.st_ino,
                       .offset = offset,
                       .bytes = bytes,
                       .former_size = st.st_size,
                       .data_bytes = bytes < behind ? bytes : behind};
    void *former = malloc((size_t)r.data_bytes + 1);
    require(former != nullptr, "allocate a record");
    read_former(fd, former, (size_t)r.data_bytes, offset);
    append(&r, former);
    free(former);
}

void journal_note_names(enum journal_kind kind, int fd, const struct journal_file *file,
                        const struct journal_file *to)
{
    char names[2 * sizeof(file->name)];
    struct stat st = {};
    require(fd < 0 || fstat(fd, &st) == 0, "examine a file");
    const int len = snprintf(names, sizeof(names), "%s\n%s", file->name, to ? to->name : "");
    append(&(struct record){.kind = kind, .inode = (int64_t)st.st_ino, .data_bytes = len}, names);
}

void journal_keep(const struct journal_file *file)
{
    char name[FD_PATH_BYTES];
    struct stat st;
    if (fstatat(directory_fd, file->name, &st, AT_SYMLINK_NOFOLLOW) != 0)
        return;
    snprintf(name, sizeof(name), "%ju", (uintmax_t)st.st_ino);
    require(linkat(directory_fd, file->name, kept_fd, name, 0) == 0 || errno == EEXIST,
            "keep a file");
}

#include "lib/store/log/log_dir.h"

#include <bsd/sys/endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"

static const char infix[] = "-segment-";

int log_dir_open(const struct data_dir *d, struct log_dir *h, struct err *err)
{
    *h = (struct log_dir){.dir = {.fd = -1, .lock_fd = -1}};
    int code = data_dir_resolve(d, "raft.db", "", &h->dir.path, err);
    if (code)
        return code;
    char *slash = strrchr(h->dir.path, '/');
    snprintf(h->name, sizeof(h->name), "%s", slash + 1);
    slash[slash == h->dir.path] = '\0';
    h->dir.fd = open(h->dir.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (h->dir.fd >= 0)
        return 0;
    return err_errno(err, ERR_IO, errno, "%s/raft.db: cannot open its directory %s", d->path,
                     h->dir.path);
}

void log_dir_close(struct log_dir *h)
{
    if (h->dir.path && h->dir.fd >= 0)
        close(h->dir.fd);
    mem_free(h->dir.path);
}

/* ---- names ---- */

const char *log_segment_name(const struct log_dir *h, uint64_t id, const char *suffix,
                             char out[LOG_NAME_BYTES])
{
    snprintf(out, LOG_NAME_BYTES, "%s%s%" PRIu64 "%s", h->name, infix, id, suffix);
    return out;
}

uint64_t log_segment_parse(const char *base, const char *name, const char **suffix)
{
    enum { DIGITS_MAX = 18 };
    size_t len = strlen(base);
    if (strncmp(name, base, len) != 0 || strncmp(name + len, infix, sizeof(infix) - 1) != 0)
        return 0;
    const char *digits = name + len + sizeof(infix) - 1;
    *suffix = digits + strspn(digits, "0123456789");
    if (*digits == '0' || *suffix - digits > DIGITS_MAX ||
        (**suffix && strcmp(*suffix, "-wal") != 0 && strcmp(*suffix, "-next") != 0))
        return 0;
    return *suffix > digits ? strtoull(digits, nullptr, 10) : 0;
}

/* ---- page sizes ---- */

/* Returns 0 if the bytes cannot be read. */
static uint32_t number_at(const struct data_dir *d, const char *name, off_t offset)
{
    uint8_t bytes[2] = {};
    int fd = openat(d->fd, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0)
        return 0;
    const bool whole = pread(fd, bytes, sizeof(bytes), offset) == sizeof(bytes);
    close(fd);
    return whole ? be16dec(bytes) : 0;
}

/* The offsets are those of https://www.sqlite.org/fileformat2.html. A large first page is empty in its middle, where a
 * file with small pages has the root of table meta. */
uint32_t log_file_page_bytes(struct data_dir *d, const char *name)
{
    enum { IN_DATABASE = 16, IN_WAL = 10, INDEX_INNER = 2, INDEX_LEAF = 10 };
    char wal[LOG_NAME_BYTES + sizeof("-wal")];
    snprintf(wal, sizeof(wal), "%s-wal", name);
    uint32_t bytes = number_at(d, name, IN_DATABASE);
    if (bytes != LOG_PAGE_SMALL && bytes != LOG_PAGE_LARGE)
        bytes = number_at(d, wal, IN_WAL);
    if (bytes == LOG_PAGE_SMALL || bytes == LOG_PAGE_LARGE)
        return bytes;
    const uint32_t type = number_at(d, name, (off_t)2 * LOG_PAGE_SMALL) >> 8;
    return type == INDEX_INNER || type == INDEX_LEAF ? LOG_PAGE_SMALL : LOG_PAGE_LARGE;
}

/* ---- rolls ---- */

static int exists(const struct log_dir *h, const char *name, bool *there, struct err *err)
{
    struct stat st;
    int code = file_stat(h->dir.fd, name, AT_SYMLINK_NOFOLLOW, &st, err);
    *there = st.st_mode != 0;
    return code;
}

/* As long as the next file has its name, raft.db and its WAL are the former ones. */
static int move_aside(struct log_dir *h, uint64_t id, const char *suffix, struct err *err)
{
    char from[LOG_NAME_BYTES], to[LOG_NAME_BYTES];
    bool there, taken = false;
    snprintf(from, sizeof(from), "%s%s", h->name, suffix);
    int code = exists(h, from, &there, err);
    if (code == 0 && there)
        code = exists(h, log_segment_name(h, id, suffix, to), &taken, err);
    if (code == 0 && taken)
        return err_set(err, ERR_CORRUPT, "%s: only one of %s and %s can belong to the log",
                       h->dir.path, from, to);
    return code == 0 && there ? data_dir_rename(&h->dir, from, to, err) : code;
}

int log_dir_roll(struct log_dir *h, uint64_t id, struct err *err)
{
    char next[LOG_NAME_BYTES];
    bool pending;
    int code = exists(h, log_segment_name(h, id, "-next", next), &pending, err);
    if (code || !pending)
        return code;
    code = move_aside(h, id, "", err);
    if (code == 0)
        code = move_aside(h, id, "-wal", err);
    if (code == 0)
        code = data_dir_sync(&h->dir, err);
    if (code == 0)
        code = data_dir_rename(&h->dir, next, h->name, err);
    return code ? code : data_dir_sync(&h->dir, err);
}

struct search {
    const struct log_dir *home;
    uint64_t id;
};

static int find_next(void *search, const char *name)
{
    struct search *s = search;
    const char *suffix;
    uint64_t id = log_segment_parse(s->home->name, name, &suffix);
    if (id > s->id && strcmp(suffix, "-next") == 0)
        s->id = id;
    return 0;
}

int log_dir_settle(struct log_dir *h, struct err *err)
{
    struct search s = {.home = h};
    char name[LOG_NAME_BYTES];
    bool decided = false;
    int code = data_dir_each(&h->dir, find_next, &s, err);
    if (code || s.id == 0)
        return code;
    code = exists(h, log_segment_name(h, s.id, "", name), &decided, err);
    if (code == 0 && !decided)
        code = exists(h, log_segment_name(h, s.id, "-wal", name), &decided, err);
    if (code)
        return code;
    return decided ? log_dir_roll(h, s.id, err)
                   : data_dir_unlink(&h->dir, log_segment_name(h, s.id, "-next", name), err);
}

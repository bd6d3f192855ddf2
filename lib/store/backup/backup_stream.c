/*
 * Backups that SQLite cannot read in place: standard input, pipes and gzipped files. They are
 * unpacked into a file, which is then verified like any other backup.
 *
 * The space that this takes is bounded. The first page says how long the backup is, that size must
 * fit on the disk, and unpacking stops at the first page that has a wrong checksum or lies beyond
 * that size.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/backup/backup_internal.h"
#include "lib/store/inspect.h"
#include "lib/store/store_internal.h"

enum {
    BLOCK_BYTES = 64 * PAGE_BYTES,
    WRITER_WAIT_MS = 2000, /* how long to wait for a writer to open a named pipe */
};

struct backup_stream {
    const char *name; /* for messages */
    bool named_pipe;
    gzFile in; /* zlib passes data through unchanged if it is not gzipped */
    struct backup_header header;
    size_t len; /* number of bytes in `block` */
    uint8_t block[BLOCK_BYTES];
};

/* ---- formats ---- */

static const struct compression {
    const char *magic, *name, *command;
} compressions[] = {
    {"\x1f\x8b", "gzip", "gzip -dc"}, /* reported only for a file that was gzipped twice */
    {"\x28\xb5\x2f\xfd", "zstd", "zstd -dc"},
    {"\xfd\x37\x7a\x58\x5a", "xz", "xz -dc"},
    {"BZh", "bzip2", "bzip2 -dc"},
    {"\x04\x22\x4d\x18", "lz4", "lz4 -dc"},
    {"PK\x03\x04", "zip", "unzip -p"},
};

static const struct compression *compression_of(const uint8_t *bytes, size_t len)
{
    for (size_t i = 0; i < sizeof(compressions) / sizeof(compressions[0]); i++) {
        const char *magic = compressions[i].magic;
        if (len >= strlen(magic) && memcmp(bytes, magic, strlen(magic)) == 0)
            return &compressions[i];
    }
    return nullptr;
}

bool backup_is_compressed(struct slice beginning)
{
    return compression_of(beginning.data, beginning.len) != nullptr;
}

const char *backup_input_name(const char *path)
{
    return strcmp(path, "-") == 0 ? "standard input" : path;
}

/* ---- reading ---- */

/* A named pipe that gets no writer reads as empty, instead of blocking for ever. */
static int open_input(const char *path)
{
    if (strcmp(path, "-") == 0)
        return fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0);
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd >= 0) {
        (void)poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, WRITER_WAIT_MS);
        (void)fcntl(fd, F_SETFL, 0);
    }
    return fd;
}

/* Reads `wanted` bytes into the block; fewer only at the end of the stream. */
static int read_block(struct backup_stream *s, unsigned wanted, struct err *err)
{
    int status, len = gzread(s->in, s->block, wanted), errnum = errno;
    (void)gzerror(s->in, &status);
    s->len = len > 0 ? (size_t)len : 0;
    switch (status) {
    case Z_OK: return 0;
    case Z_MEM_ERROR: check_failed("out of memory", __FILE__, __LINE__);
    case Z_ERRNO: return err_errno(err, ERR_IO, errnum, "%s: cannot read", s->name);
    case Z_BUF_ERROR:
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s: its gzip data is truncated",
                          s->name);
    default:
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s: its gzip data is damaged", s->name);
    }
}

static int read_header(struct backup_stream *s, struct err *err)
{
    int code = read_block(s, PAGE_BYTES, err);
    if (code)
        return code;
    if (s->len == 0)
        return err_set(err, ERR_CORRUPT, "%s: %s", s->name,
                       s->named_pipe ? "no process writes to this pipe" : "it is empty");
    const struct compression *other = compression_of(s->block, s->len);
    if (other)
        return err_set(err, ERR_USAGE,
                       "%s: its contents are compressed with %s; unpack it first, or pipe the "
                       "output of '%s' into this command and give - as the file",
                       s->name, other->name, other->command);
    code = backup_header_read(s->name, s->block, s->len, &s->header, err);
    return code == 0 && s->header.of_member ? backup_refuse_member(s->name, err) : code;
}

int backup_stream_open(const char *path, struct backup_stream **out, struct err *err)
{
    const char *name = backup_input_name(path);
    int fd = open_input(path);
    if (fd < 0)
        return err_errno(err, ERR_IO, errno, "%s: cannot open", name);
    if (isatty(fd)) {
        close(fd);
        return err_set(err, ERR_USAGE, "%s is a terminal; redirect it from a backup", name);
    }
    struct backup_stream *s = mem_zalloc(sizeof(*s));
    struct stat st;
    s->name = name;
    s->named_pipe = strcmp(path, "-") != 0 && fstat(fd, &st) == 0 && S_ISFIFO(st.st_mode);
    s->in = gzdopen(fd, "rb");
    ASSERT(s->in); /* it fails only for lack of memory */
    (void)gzbuffer(s->in, BLOCK_BYTES / 2);
    int code = read_header(s, err);
    if (code) {
        backup_stream_close(s);
        return code;
    }
    *out = s;
    return 0;
}

void backup_stream_close(struct backup_stream *s)
{
    if (s)
        (void)gzclose(s->in);
    mem_free(s);
}

/* ---- unpacking ---- */

static int check_space(const struct backup_stream *s, const struct data_dir *dir, struct err *err)
{
    uint64_t free_bytes = 0;
    int code = data_dir_free_bytes(dir, &free_bytes, err);
    if (code == 0 && s->header.bytes > free_bytes)
        code =
            err_set(err, ERR_DISK_FULL,
                    "%s: unpacking it takes %" PRIu64 " bytes, but only %" PRIu64 " are free in %s",
                    s->name, s->header.bytes, free_bytes, dir->path);
    return code;
}

/* The block begins `offset` bytes into the backup. The first page was checked as the header. */
static int check_block(const struct backup_stream *s, uint64_t offset, struct err *err)
{
    if (offset + s->len > s->header.bytes)
        return err_set(err, ERR_CORRUPT,
                       "%s: it is longer than the %" PRIu64 " bytes that its header gives", s->name,
                       s->header.bytes);
    for (size_t at = 0; at + PAGE_BYTES <= s->len; at += PAGE_BYTES) {
        uint64_t number = (offset + at) / PAGE_BYTES + 1;
        if (number == 1 || number == PAGE_NEVER_WRITTEN || page_sum_is_right(s->block + at, number))
            continue;
        if (!s->header.sqlite_copy)
            return backup_page_damaged(s->name, number, err);
        return err_set(err, ERR_USAGE,
                       "%s: it is a copy made by SQLite in which page %" PRIu64 " has no valid "
                       "checksum; unpack it into a file, and name that file instead",
                       s->name, number);
    }
    return 0;
}

static int write_file(struct backup_stream *s, struct data_dir *dir, const char *name,
                      struct err *err)
{
    struct plain_file file;
    uint64_t offset = 0;
    int code = plain_open(&file, dir, name, true, err);
    while (code == 0 && s->len > 0) {
        code = check_block(s, offset, err);
        if (code == 0)
            code = plain_write(&file, offset, s->block, s->len, err);
        offset += s->len;
        if (code == 0)
            code = read_block(s, BLOCK_BYTES, err);
    }
    plain_close(&file);
    return code;
}

int backup_stream_unpack(struct backup_stream *s, struct data_dir *dir, const char *name,
                         struct backup_facts *out, struct err *err)
{
    char *path = data_dir_join(dir, name);
    int code = check_space(s, dir, err);
    if (code == 0)
        code = write_file(s, dir, name, err);
    if (code == 0 && (code = backup_prove(path, out, err)) != 0)
        inspect_name_original(err, path, s->name);
    if (code)
        data_dir_unlink(dir, name, nullptr);
    mem_free(path);
    return code;
}

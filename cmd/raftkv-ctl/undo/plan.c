#include "cmd/raftkv-ctl/undo/plan.h"

#include <bsd/sys/endian.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/durable_file.h"
#include "lib/kv/range.h"

static const char magic[] = "RKVplan2";

enum {
    MAGIC_BYTES = sizeof(magic) - 1,
    NUMBERS = sizeof(struct plan_progress) / sizeof(uint64_t),
    NUMBERS_AT = MAGIC_BYTES + HEX128_BYTES - 1,
    CRC_AT = NUMBERS_AT + NUMBERS * 8,
    HEAD_BYTES = CRC_AT + 4,
    CHUNK_HEAD_BYTES = 8,
    /* A chunk ends when it has the first size, or before it would exceed a batch; see series.h. */
    CHUNK_BYTES = 1 << 20,
    CHUNK_BYTES_MAX = LIMIT_BATCH_BYTES - LIMIT_KEY_BYTES,
};

static const int ending_signals[] = {SIGINT, SIGTERM, SIGHUP, SIGPIPE};
static const char *volatile unkept, *volatile kept;

static void remove_and_end(int number)
{
    if (unkept)
        unlink(unkept);
    if (kept && number != SIGPIPE) {
        const char *const parts[] = {"\nraftkv-ctl: interrupted; continue with --resume ", kept,
                                     ", or delete that file\n"};
        for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
            if (write(STDERR_FILENO, parts[i], strlen(parts[i])) < 0)
                break;
    }
    signal(number, SIG_DFL);
    raise(number);
}

static void catch_signals(void)
{
    for (size_t i = 0; i < sizeof(ending_signals) / sizeof(ending_signals[0]); i++)
        if (signal(ending_signals[i], remove_and_end) == SIG_IGN)
            signal(ending_signals[i], SIG_IGN);
}

static int write_at(const struct plan *p, const uint8_t *data, size_t len, uint64_t offset,
                    struct err *err)
{
    for (size_t done = 0; done < len;) {
        ssize_t n = pwrite(p->fd, data + done, len - done, (off_t)(offset + done));
        if (n < 0)
            return err_errno(err, errno == ENOSPC || errno == EDQUOT ? ERR_DISK_FULL : ERR_IO,
                             errno, "cannot write the plan %s, whose directory TMPDIR chooses",
                             p->path);
        done += (size_t)n;
    }
    return 0;
}

static int write_head(const struct plan *p, struct err *err)
{
    uint8_t head[HEAD_BYTES];
    uint64_t numbers[NUMBERS];
    memcpy(head, magic, MAGIC_BYTES);
    memcpy(head + MAGIC_BYTES, p->cluster, HEX128_BYTES - 1);
    memcpy(numbers, &p->at, sizeof(numbers));
    for (size_t i = 0; i < NUMBERS; i++)
        le64enc(head + NUMBERS_AT + 8 * i, numbers[i]);
    le32enc(head + CRC_AT, crc32c(0, head, CRC_AT));
    return write_at(p, head, sizeof(head), 0, err);
}

/* ---- making it ---- */

int plan_create(struct plan *p, const char *directory, struct err *err)
{
    *p = (struct plan){.at = {.next = HEAD_BYTES, .end = HEAD_BYTES}};
    buf_init(&p->chunk, LIMIT_ENTRY_BYTES);
    snprintf(p->path, sizeof(p->path), "%s/raftkv-revert-XXXXXX", directory);
    p->fd = mkostemp(p->path, O_CLOEXEC);
    if (p->fd < 0 || flock(p->fd, LOCK_EX) != 0)
        return err_errno(err, ERR_USAGE, errno, "cannot create a plan in %s, which TMPDIR chooses",
                         directory);
    unkept = p->path;
    catch_signals();
    return 0;
}

static int write_chunk(struct plan *p, struct err *err)
{
    uint8_t head[CHUNK_HEAD_BYTES];
    le32enc(head, (uint32_t)p->chunk.len);
    le32enc(head + 4, crc32c(0, p->chunk.data, p->chunk.len));
    int code = write_at(p, head, sizeof(head), p->at.end, err);
    code = code ? code : write_at(p, p->chunk.data, p->chunk.len, p->at.end + sizeof(head), err);
    p->at.end += sizeof(head) + p->chunk.len;
    p->chunks++;
    p->chunk_steps = 0;
    buf_clear(&p->chunk);
    return code;
}

int plan_add(struct plan *p, const struct row *step, struct err *err)
{
    bool full = p->chunk_steps == LIMIT_BATCH_WRITES || p->chunk.len >= CHUNK_BYTES ||
                p->chunk.len + step->value.len > CHUNK_BYTES_MAX;
    int code = full && p->chunk_steps > 0 ? write_chunk(p, err) : 0;
    ASSERT(row_append(&p->chunk, step) == 0);
    p->chunk_steps++;
    p->at.steps++;
    return code;
}

int plan_finish(struct plan *p, const char *cluster, struct err *err)
{
    snprintf(p->cluster, sizeof(p->cluster), "%s", cluster);
    int code = p->chunk_steps > 0 ? write_chunk(p, err) : 0;
    return code ? code : write_head(p, err);
}

int plan_keep(struct plan *p, struct err *err)
{
    unkept = nullptr;
    kept = p->path;
    catch_signals();
    return durable_sync_file(p->fd) && durable_sync_name(p->path)
               ? 0
               : err_errno(err, ERR_IO, errno, "cannot write the plan %s", p->path);
}

/* ---- carrying it out ---- */

static int damaged(const struct plan *p, struct err *err)
{
    return err_set(err, ERR_USAGE, "%s is not the plan of a revert, or is damaged", p->path);
}

int plan_open(struct plan *p, const char *path, struct err *err)
{
    uint8_t head[HEAD_BYTES];
    uint64_t numbers[NUMBERS];
    *p = (struct plan){.fd = open(path, O_RDWR | O_CLOEXEC)};
    buf_init(&p->chunk, LIMIT_ENTRY_BYTES);
    if (p->fd < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot open %s", path);
    snprintf(p->path, sizeof(p->path), "%s", path);
    if (flock(p->fd, LOCK_EX | LOCK_NB) != 0)
        return err_set(err, ERR_USAGE, "another revert is using %s", path);
    if (pread(p->fd, head, sizeof(head), 0) != sizeof(head) ||
        memcmp(head, magic, MAGIC_BYTES) != 0 || le32dec(head + CRC_AT) != crc32c(0, head, CRC_AT))
        return damaged(p, err);
    memcpy(p->cluster, head + MAGIC_BYTES, HEX128_BYTES - 1);
    for (size_t i = 0; i < NUMBERS; i++)
        numbers[i] = le64dec(head + NUMBERS_AT + 8 * i);
    memcpy(&p->at, numbers, sizeof(numbers));
    return 0;
}

int plan_read(struct plan *p, struct err *err)
{
    uint8_t head[CHUNK_HEAD_BYTES];
    struct row step;
    buf_clear(&p->chunk);
    if (pread(p->fd, head, sizeof(head), (off_t)p->at.next) != sizeof(head))
        return damaged(p, err);
    const size_t len = le32dec(head);
    if (len == 0 || buf_reserve(&p->chunk, len) != 0 ||
        pread(p->fd, p->chunk.data, len, (off_t)(p->at.next + sizeof(head))) != (ssize_t)len ||
        le32dec(head + 4) != crc32c(0, p->chunk.data, len))
        return damaged(p, err);
    p->chunk.len = len;
    struct slice rest = slice_of(p->chunk.data, len);
    for (p->chunk_steps = 0; p->chunk_steps < LIMIT_BATCH_WRITES && row_next(&rest, &step);)
        p->chunk_steps++;
    return rest.len == 0 ? 0 : damaged(p, err);
}

int plan_advance(struct plan *p, struct err *err)
{
    p->at.next += CHUNK_HEAD_BYTES + p->chunk.len;
    return write_head(p, err);
}

void plan_close(struct plan *p, bool remove)
{
    if (p->fd >= 0 && remove)
        unlink(p->path);
    if (p->fd >= 0)
        close(p->fd);
    unkept = kept = nullptr;
    buf_release(&p->chunk);
}

/*
 * The plan file of raftkv-ctl revert. The input is one chunk and a list of changes: the length of the chunk in a byte, its
 * bytes, and then pairs of a position in the file and a new byte. The checksums are computed after the changes, so
 * that these reach the code behind them. The reader must refuse the file by name, or yield whole steps and end.
 */
#include <bsd/sys/endian.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/undo/plan.h"
#include "lib/kv/range.h"
#include "tests/fuzz/fuzz.h"

enum {
    NUMBERS_AT = 8 + 32,
    CRC_AT = NUMBERS_AT + sizeof(struct plan_progress),
    HEAD_BYTES = CRC_AT + 4,
    STEPS_AT = HEAD_BYTES + 8,
};

static void seal(uint8_t *file, size_t len)
{
    const size_t steps_len = le32dec(file + HEAD_BYTES);
    le32enc(file + CRC_AT, crc32c(0, file, CRC_AT));
    if (steps_len <= len - STEPS_AT)
        le32enc(file + HEAD_BYTES + 4, crc32c(0, file + STEPS_AT, steps_len));
}

static void check_chunk(const struct plan *p)
{
    struct slice rest = slice_of(p->chunk.data, p->chunk.len);
    struct row step;
    FUZZ_CHECK(p->chunk_steps > 0 && p->chunk_steps <= LIMIT_BATCH_WRITES);
    for (uint32_t i = 0; i < p->chunk_steps; i++)
        FUZZ_CHECK(row_next(&rest, &step));
    FUZZ_CHECK(rest.len == 0);
}

static void read_plan(const uint8_t *file, size_t len)
{
    char path[64];
    struct plan p;
    struct err err = {};
    int fd = memfd_create("plan", MFD_CLOEXEC);
    FUZZ_CHECK(fd >= 0 && write(fd, file, len) == (ssize_t)len);
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    int code = plan_open(&p, path, &err);
    while (code == 0 && p.at.next < p.at.end && (code = plan_read(&p, &err)) == 0) {
        const uint64_t before = p.at.next;
        check_chunk(&p);
        FUZZ_CHECK(plan_advance(&p, &err) == 0 && p.at.next > before && p.at.next <= len);
    }
    if (code != 0)
        fuzz_check_error(code, ERR_USAGE, &err);
    plan_close(&p, false);
    close(fd);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t file[STEPS_AT + UINT8_MAX] = "RKVplan2";
    size_t steps_len = fuzz_choose(&data, &size);
    steps_len = steps_len < size ? steps_len : size;
    const size_t len = STEPS_AT + steps_len;
    le64enc(file + NUMBERS_AT, HEAD_BYTES);
    le64enc(file + NUMBERS_AT + 8, len);
    le32enc(file + HEAD_BYTES, (uint32_t)steps_len);
    if (steps_len > 0)
        memcpy(file + STEPS_AT, data, steps_len);
    for (size_t i = steps_len; i + 1 < size; i += 2)
        file[data[i]] = data[i + 1];
    seal(file, len);
    read_plan(file, len);
    return 0;
}

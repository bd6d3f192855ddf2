/* The format of the WAL is described in https://www.sqlite.org/fileformat2.html, section 4. */
#include <bsd/sys/endian.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/log/log_dir.h"
#include "lib/store/salvage/pages.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/sqlite/wal_seal.h"

enum {
    AT_COMMIT = 4, /* in a frame's header: the number of pages after a commit, or 0 */
    AT_SALTS = 8,
    SALTS_BYTES = 8,
    AT_PAGE_COUNT = 28, /* in page 1 */
    AT_COOKIE = 40,
    PAGES_MAX = 1 << 28,
    /* A search for a flipped bit takes milliseconds, so it is given up after this many failures. */
    FAILED_SEARCHES_MAX = 256,
};

static bool read_at(struct pages *p, struct plain_file *f, uint64_t offset, uint8_t *out,
                    size_t len)
{
    size_t got = len;
    memset(out, 0, len);
    if (p->code != 0 || f->fd < 0)
        return false;
    p->code = plain_read(f, offset, out, &got, p->err);
    return p->code == 0 && got == len;
}

static uint64_t frame_bytes(const struct pages *p)
{
    return WAL_FRAME_HEADER_BYTES + (uint64_t)p->page_bytes;
}

static uint64_t frame_offset(const struct pages *p, uint64_t frame)
{
    return WAL_HEADER_BYTES + frame * frame_bytes(p);
}

/* Returns the size of the file, which is 0 if it is missing. */
static uint64_t open_if_present(struct pages *p, struct plain_file *f, struct data_dir *dir,
                                const char *name)
{
    struct stat st = {};
    if (p->code == 0)
        p->code = file_stat(dir->fd, name, 0, &st, p->err);
    if (p->code == 0 && st.st_size > 0)
        p->code = plain_open(f, dir, name, true, p->err);
    return (uint64_t)st.st_size;
}

/* Frames of earlier generations may follow the present ones, and have other salts. The WAL's header
 * may be damaged, so the salts are those of the first frame that two readings agree on. */
static void salts_find(struct pages *p, uint64_t frames, uint8_t salts[SALTS_BYTES])
{
    enum { AT_HEADER_SALTS = 16 };
    uint8_t next[SALTS_BYTES];
    read_at(p, &p->wal, AT_HEADER_SALTS, salts, SALTS_BYTES);
    for (uint64_t i = 0; i < frames; i++) {
        read_at(p, &p->wal, frame_offset(p, i) + AT_SALTS, next, sizeof(next));
        if (be64dec(next) != 0 && memcmp(next, salts, sizeof(next)) == 0)
            return;
        memcpy(salts, next, sizeof(next));
    }
}

/* A reused WAL that has lost its header may have only the frames of a former file of the log, whose schema cookie is lower. */
static bool is_of_former_file(struct pages *p, uint64_t frames, const uint8_t salts[SALTS_BYTES])
{
    uint8_t own[sizeof(uint32_t)], frame[WAL_FRAME_HEADER_BYTES + AT_COOKIE + sizeof(own)];
    static const char magic[] = "SQLite format 3";
    bool found = false;
    if (p->summed || !p->wal_damaged || !read_at(p, &p->file, 0, frame, sizeof(magic)) ||
        memcmp(frame, magic, sizeof(magic)) != 0 ||
        !read_at(p, &p->file, AT_COOKIE, own, sizeof(own)))
        return false;
    for (uint64_t i = 0; i < frames; i++) {
        read_at(p, &p->wal, frame_offset(p, i), frame, sizeof(frame));
        if (be32dec(frame) != 1 || memcmp(frame + AT_SALTS, salts, SALTS_BYTES) != 0)
            continue;
        if (be32dec(frame + WAL_FRAME_HEADER_BYTES + AT_COOKIE) >= be32dec(own))
            return false;
        found = true;
    }
    return found;
}

/* Takes the first `valid` frames, and of the others up to `frames` those that seem to belong to a commit. */
static void wal_index(struct pages *p, uint64_t valid, uint64_t frames)
{
    uint8_t head[WAL_FRAME_HEADER_BYTES], salts[SALTS_BYTES];
    salts_find(p, frames, salts);
    if (is_of_former_file(p, frames, salts))
        frames = 0;
    for (; frames > 0; frames--) {
        read_at(p, &p->wal, frame_offset(p, frames - 1), head, sizeof(head));
        if (be32dec(head + AT_COMMIT) != 0 && memcmp(head + AT_SALTS, salts, sizeof(salts)) == 0)
            break;
    }
    if (frames > 0)
        p->count = frames == valid ? be32dec(head + AT_COMMIT) : p->count + (uint32_t)frames;
    p->in_wal = mem_calloc((size_t)p->count + 1, sizeof(*p->in_wal));
    for (uint64_t i = 0; i < frames; i++) {
        read_at(p, &p->wal, frame_offset(p, i), head, sizeof(head));
        if (be32dec(head) <= p->count && memcmp(head + AT_SALTS, salts, sizeof(salts)) == 0)
            p->in_wal[be32dec(head)] = frame_offset(p, i) + WAL_FRAME_HEADER_BYTES;
    }
}

int pages_open(struct pages *p, struct data_dir *dir, const char *name, bool summed,
               enum wal_use use, struct err *err)
{
    char wal[LOG_NAME_BYTES + sizeof("-wal")];
    uint8_t first[PAGE_BYTES];
    struct wal_scan scan = {};
    struct err why;
    *p = (struct pages){.file.fd = -1, .wal.fd = -1, .summed = summed, .err = err};
    snprintf(wal, sizeof(wal), "%s-wal", name);
    p->page_bytes = summed ? PAGE_BYTES : log_file_page_bytes(dir, name);
    p->count =
        (uint32_t)((open_if_present(p, &p->file, dir, name) + p->page_bytes - 1) / p->page_bytes);
    /* The pages that a cut file has lost still count, because others may name them as their parents. */
    if (summed && read_at(p, &p->file, 0, first, PAGE_BYTES) && page_sum_is_right(first, 1) &&
        be32dec(first + AT_PAGE_COUNT) > p->count && be32dec(first + AT_PAGE_COUNT) < PAGES_MAX)
        p->count = be32dec(first + AT_PAGE_COUNT);
    uint64_t bytes = use == WAL_IGNORED ? 0 : open_if_present(p, &p->wal, dir, wal);
    int code = p->wal.fd >= 0 ? wal_scan(p->wal.path, p->page_bytes, &scan, &why) : 0;
    p->wal_damaged = code == ERR_CORRUPT;
    if (code != 0 && !p->wal_damaged)
        p->code = err_copy(err, code, &why);
    wal_index(p, scan.committed,
              p->wal_damaged && use == WAL_ALL ? bytes / frame_bytes(p) : scan.committed);
    return p->code;
}

void pages_close(struct pages *p)
{
    plain_close(&p->file);
    plain_close(&p->wal);
    mem_free(p->in_wal);
    p->in_wal = nullptr;
}

bool pages_read(struct pages *p, uint64_t number, uint8_t out[PAGE_BYTES])
{
    memset(out, 0, PAGE_BYTES);
    if (number == 0 || number > p->count)
        return false;
    if (p->in_wal[number] != 0)
        return read_at(p, &p->wal, p->in_wal[number], out, p->page_bytes);
    return read_at(p, &p->file, (number - 1) * p->page_bytes, out, p->page_bytes) &&
           (!p->summed || page_sum_is_right(out, number));
}

/* The checksum has 64 bits, so the chance that a wrong bit satisfies it is 2^-49. */
static bool bit_correct(uint8_t page[PAGE_BYTES], uint64_t number)
{
    for (size_t bit = 0; bit < (size_t)PAGE_BYTES * 8; bit++) {
        page[bit / 8] ^= (uint8_t)(1U << bit % 8);
        if (page_sum_is_right(page, number))
            return true;
        page[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    return false;
}

uint64_t pages_correct(struct pages *p)
{
    uint64_t corrected = 0;
    uint8_t page[PAGE_BYTES];
    for (uint64_t number = 1, failed = 0; number <= p->count && p->code == 0; number++) {
        if (number == PAGE_NEVER_WRITTEN || pages_read(p, number, page))
            continue;
        bool searches = failed < FAILED_SEARCHES_MAX && p->code == 0 &&
                        be64dec(page + PAGE_BYTES - PAGE_SUM_BYTES) != 0;
        if (searches && bit_correct(page, number)) {
            p->code = plain_write(&p->file, (number - 1) * PAGE_BYTES, page, PAGE_BYTES, p->err);
            corrected++;
        } else {
            failed += searches;
        }
    }
    return corrected;
}

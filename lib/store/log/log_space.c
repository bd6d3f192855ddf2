/*
 * Returns the free pages of raft.db to the file system by punching holes in the file. No page is
 * moved, so this works on a full disk. Only a large file that awaits its roll has enough of them (log_roll.c).
 *
 * SQLite's freelist is a chain of trunk pages, each of which lists about a thousand leaf pages.
 * SQLite adds and removes pages at the head of the chain, and never reads a free leaf before
 * rewriting it. The tail of the chain is therefore stable, and `given` counts the pages at the
 * tail that have been punched. The pages at the head keep their blocks, because the next writes
 * will reuse them.
 *
 * The freelist is read from the database file without its WAL, so a complete checkpoint must
 * come first.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/store/log/log_store_internal.h"

enum {
    SPACE_WORTH_SHARE = 4, /* fewer pages than this part of the kept ones are not worth a slice */
    /* The time limit of a slice, during which writes wait. One hole takes microseconds, or tens
     * of milliseconds on a busy disk. */
    SPACE_SLICE_US = 10000,
    /* The delay before a retry. Failure can be temporary, because a hole may need a new block
     * for the file's extents. */
    SPACE_AGAIN_US = 1000000,
    TRUNK_LEAVES_MAX = LOG_PAGE_LARGE / 4 - 2,
    AT_FIRST_TRUNK = 32, /* offset in the file header; the number of free pages follows */
};

static uint32_t get_be32(const uint8_t *p)
{
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

static int compare_pages(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;
    return (x > y) - (x < y);
}

void log_space_poll(struct log_store *s)
{
    struct log_space *r = &s->space;
    if (r->pages < tuning_default.log_kept_pages || sq_row(s->free_pages, nullptr))
        return;
    r->free = (uint32_t)sq_column_u64(s->free_pages, 0);
    sqlite3_reset(s->free_pages);
    /* SQLite may have reused pages that were already punched. */
    r->given = r->given < r->free ? r->given : r->free;
    r->top = r->top < r->free ? r->top : r->free;
    r->resume = r->resume < r->free ? r->resume : r->free;
}

bool log_store_has_space(const struct log_store *s)
{
    const struct log_space *r = &s->space;
    const uint32_t kept = tuning_default.log_kept_pages;
    return !s->failed && r->free > kept + kept / SPACE_WORTH_SHARE + r->given &&
           (r->failed_us == 0 || clock_now_us() > r->failed_us + SPACE_AGAIN_US);
}

/* Punches the leaves of one trunk, starting at `r->leaf`, with one hole for each run of adjacent
 * pages. It makes one hole, and more while time remains. */
static bool punch(struct log_space *r, uint32_t page_bytes, uint32_t *pages, uint32_t count,
                  uint64_t until_us)
{
    qsort(pages, count, sizeof(pages[0]), compare_pages);
    while (r->leaf < count) {
        uint32_t first = pages[r->leaf], n = 1;
        while (r->leaf + n < count && pages[r->leaf + n] == first + n)
            n++;
        if (fallocate(r->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                      (off_t)(first - 1) * page_bytes, (off_t)n * page_bytes) != 0)
            return false;
        r->leaf += n;
        if (clock_now_us() >= until_us)
            break;
    }
    return true;
}

/* Punches one slice, moving towards the tail of the chain. It resumes where the last slice
 * ended, or else starts after the pages that are kept. `left` is the number of pages from the
 * current trunk to the tail. */
static bool give(struct log_space *r, uint32_t page_bytes)
{
    uint8_t page[LOG_PAGE_LARGE];
    uint32_t leaves[TRUNK_LEAVES_MAX];
    errno = EBADMSG; /* reported unless a failing call sets errno */
    if (pread(r->fd, page, page_bytes, 0) != (ssize_t)page_bytes)
        return false;
    uint32_t trunk = get_be32(page + AT_FIRST_TRUNK), left = get_be32(page + AT_FIRST_TRUNK + 4);
    uint32_t kept = left > tuning_default.log_kept_pages ? left - tuning_default.log_kept_pages : 0;
    if (r->resume == 0 || r->resume > kept) {
        r->resume = r->top = kept;
        r->leaf = 0;
    }
    uint64_t until_us = clock_now_us() + SPACE_SLICE_US;
    for (bool late = false; trunk && left > r->given && !late;) {
        if (pread(r->fd, page, page_bytes, (off_t)(trunk - 1) * page_bytes) != (ssize_t)page_bytes)
            return false;
        uint32_t count = get_be32(page + 4);
        if (count > page_bytes / 4 - 2 || count >= left)
            return false; /* corruption, which the next startup reports */
        if (left <= r->resume) {
            if (r->resume == r->top)
                r->top = left; /* align the start of the pass with a trunk */
            for (uint32_t i = 0; i < count; i++)
                leaves[i] = get_be32(page + 8 + (size_t)4 * i);
            r->resume = left;
            if (!punch(r, page_bytes, leaves, count, until_us))
                return false;
            if (r->leaf < count)
                return true;
            late = clock_now_us() >= until_us;
            r->leaf = 0;
            r->resume = left - count - 1;
        }
        left -= count + 1;
        trunk = get_be32(page);
    }
    if (!trunk || left <= r->given) {
        r->given = r->top;
        r->resume = 0;
    }
    return true;
}

int log_store_give_space(struct log_store *s, struct err *err)
{
    struct log_space *r = &s->space;
    bool done = true;
    int code = s->wal_frames ? log_store_checkpoint(s, &done, err) : 0;
    if (code || !done)
        return code;
    /* This descriptor stays open until SQLite has closed its own, because closing any descriptor
     * releases all of the process's POSIX locks on the file. */
    if (r->fd < 0)
        r->fd = open(sqlite3_db_filename(s->db, "main"), O_RDWR | O_CLOEXEC);
    bool given = r->fd >= 0 && give(r, s->page_bytes);
    if (!given && r->failed_us == 0)
        log_warn("no holes",
                 "file=raft.db what=\"free pages cannot be returned to the file system, but will "
                 "be reused: %s\"",
                 strerror(errno));
    r->failed_us = given ? 0 : clock_now_us();
    log_space_poll(s);
    log_store_show(s);
    return 0;
}

void log_space_close(struct log_store *s)
{
    if (s->space.fd >= 0)
        close(s->space.fd);
    s->space = (struct log_space){.fd = -1};
}
